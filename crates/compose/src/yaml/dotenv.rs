//! Parser for `.env` and `env_file` files: comments, `export`, quotes, values over several lines, and
//! variables.
//!
//! Values may be secrets, so no message quotes one.

use crate::diagnostics::{DiagnosticLog, Location, is_unprintable};
use crate::yaml::interpolation::{Variables, interpolate_text};
use crate::yaml::source_file::SourceFile;
use std::collections::BTreeMap;

/// A line of the file that names a variable.
pub(crate) struct Assignment {
    pub(crate) at: Location,
    pub(crate) name: String,
    /// `None` for a name without `=`.
    pub(crate) value: Option<String>,
}

/// The variables that values in a file can refer to.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'v> {
    /// Variables that take precedence over those of the file, such as the shell's.
    pub(crate) outer: &'v BTreeMap<String, String>,
    /// Variables of earlier files, which the file can override.
    pub(crate) earlier: &'v BTreeMap<String, String>,
}

/// Parses a file and logs its problems. Without a scope, values are taken literally, including quotes and `$`.
pub(crate) fn parse(
    file: &SourceFile,
    scope: Option<Scope<'_>>,
    log: &mut DiagnosticLog,
) -> Vec<Assignment> {
    let number = log.add_file(&file.name);
    let Some(text) = file.limited_text(number, log) else { return Vec::new() };
    let visible = scope.map(|scope| scope.earlier.iter().chain(scope.outer));
    let mut parser = Parser {
        lines: text.lines().enumerate(),
        variables: visible.map(|all| all.map(|(k, v)| (k.clone(), v.clone())).collect()),
        at: Location { file: number, line: 1, column: 1, length: 1 },
        rest_of_line: None,
        log,
    };
    let mut assignments = Vec::new();
    while let Some(statement) = parser.next_statement() {
        match parser.parse_assignment(statement) {
            Ok(assignment) => {
                if let (Some(variables), Some(value)) = (&mut parser.variables, &assignment.value)
                    && scope.is_some_and(|scope| !scope.outer.contains_key(&assignment.name))
                {
                    variables.insert(assignment.name.clone(), value.clone());
                }
                assignments.push(assignment);
            }
            Err(reason) => parser.log.error(parser.at, reason),
        }
    }
    assignments
}

/// Returns the variables of several files and of `outer`, which takes precedence. Later files override earlier ones.
pub(crate) fn load_variables(
    files: &[SourceFile],
    outer: &BTreeMap<String, String>,
    log: &mut DiagnosticLog,
) -> BTreeMap<String, String> {
    let mut variables = BTreeMap::new();
    for file in files {
        let assignments = parse(file, Some(Scope { outer, earlier: &variables }), log);
        variables.extend(assignments.into_iter().filter_map(|a| Some((a.name, a.value?))));
    }
    variables.extend(outer.iter().map(|(k, v)| (k.clone(), v.clone())));
    variables
}

/// Whether `name` can name an environment variable and is readable.
pub(crate) fn is_valid_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= crate::limits::MAX_KEY_BYTES
        && !name.ends_with(char::is_whitespace)
        && !name.contains(|c: char| c == '=' || is_unprintable(c))
}

struct Parser<'t> {
    lines: std::iter::Enumerate<std::str::Lines<'t>>,
    /// `None` if values are taken literally.
    variables: Option<BTreeMap<String, String>>,
    /// Start of the current statement.
    at: Location,
    /// Another assignment behind a closing quote.
    rest_of_line: Option<&'t str>,
    log: &'t mut DiagnosticLog,
}

impl<'t> Parser<'t> {
    fn next_statement(&mut self) -> Option<&'t str> {
        if let Some(rest) = self.rest_of_line.take() {
            return Some(rest);
        }
        let mut lines = self.lines.by_ref().map(|(index, line)| (index, line.trim_start()));
        let (index, line) = lines.find(|(_, line)| !line.is_empty() && !line.starts_with('#'))?;
        self.at.line = u32::try_from(index + 1).unwrap_or(u32::MAX);
        Some(line)
    }

    fn parse_assignment(&mut self, line: &'t str) -> Result<Assignment, String> {
        let exported = line.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t']));
        let line = exported.unwrap_or(line);
        let (name, value) = match line.split_once(['=', ':']) {
            Some((name, value)) => (name.trim(), Some(value)),
            None => (line.trim(), None),
        };
        if !is_valid_name(name) || name.contains(char::is_whitespace) {
            return Err("expected `NAME=value`".to_owned());
        }
        let value = value.map(|value| self.parse_value(value)).transpose()?;
        if value.as_ref().is_some_and(|value| value.contains('\0')) {
            return Err("the value contains a NUL character".to_owned());
        }
        if value.as_ref().is_some_and(|value| value.contains(char::REPLACEMENT_CHARACTER)) {
            self.log
                .warn(self.at, "the value is not valid UTF-8; save the file with that encoding");
        }
        Ok(Assignment { at: self.at, name: name.to_owned(), value })
    }

    fn parse_value(&mut self, value: &'t str) -> Result<String, String> {
        if self.variables.is_none() {
            return Ok(value.to_owned());
        }
        if let Some(rest) = value.trim_start().strip_prefix('\'') {
            return Ok(self.read_quoted('\'', rest)?.replace("\\'", "'"));
        }
        if let Some(rest) = value.trim_start().strip_prefix('"') {
            let text = unescape(&self.read_quoted('"', rest)?);
            return self.interpolate(&text);
        }
        self.interpolate(value.split_once(" #").map_or(value, |(before, _)| before).trim())
    }

    fn interpolate(&mut self, text: &str) -> Result<String, String> {
        let Some(variables) = &self.variables else { return Ok(text.to_owned()) };
        let mut unset = Vec::new();
        let value = interpolate_text(text, Variables::Known(variables), &mut unset);
        for name in unset {
            let message = format!("variable `{name}` is not set; defaulting to an empty string");
            self.log.warn(self.at, message);
        }
        value
    }

    /// Returns the text up to the next unescaped quote, which may be several lines below.
    fn read_quoted(&mut self, quote: char, first: &'t str) -> Result<String, String> {
        let mut text = String::new();
        let mut line = first;
        loop {
            let mut escape = false;
            for (i, c) in line.char_indices() {
                if c == quote && !escape {
                    text.push_str(&line[..i]);
                    self.keep_rest_of_line(line[i + quote.len_utf8()..].trim_start());
                    return Ok(text);
                }
                escape = c == '\\' && !escape;
            }
            text.push_str(line);
            text.push('\n');
            line = self.lines.next().ok_or("missing closing quote")?.1;
        }
    }

    fn keep_rest_of_line(&mut self, rest: &'t str) {
        if rest.is_empty() || rest.starts_with('#') {
            return;
        }
        if rest.contains('=') {
            self.rest_of_line = Some(rest);
        } else {
            self.log.warn(self.at, "the text after the closing quote is ignored");
        }
    }
}

/// Resolves the escapes of double quotes. `\$` becomes `$$`, which interpolation turns into a single `$`.
fn unescape(text: &str) -> String {
    let mut out = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        match chars.next() {
            Some('a') => out.push('\x07'),
            Some('b') => out.push('\x08'),
            Some('f') => out.push('\x0c'),
            Some('n') => out.push('\n'),
            Some('r') => out.push('\r'),
            Some('t') => out.push('\t'),
            Some('v') => out.push('\x0b'),
            Some('$') => out.push_str("$$"),
            Some(c @ ('"' | '\\')) => out.push(c),
            Some('0') => {
                match chars.as_str().get(..3).and_then(|d| u8::from_str_radix(d, 8).ok()) {
                    Some(code) => {
                        out.push(char::from(code));
                        chars.nth(2);
                    }
                    None => out.push_str("\\0"),
                }
            }
            Some(c) => out.extend(['\\', c]),
            None => out.push('\\'),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the assignments of a file, followed by its diagnostics.
    fn assignments(text: &str, raw: bool) -> Vec<String> {
        let outer = [("SHELL_SAYS".to_owned(), "outer".to_owned())].into();
        let earlier = [("A".to_owned(), "earlier".to_owned())].into();
        let scope = (!raw).then_some(Scope { outer: &outer, earlier: &earlier });
        let mut log = DiagnosticLog::default();
        let file = SourceFile { name: ".env".to_owned(), bytes: text.into() };
        let parsed = parse(&file, scope, &mut log).into_iter().map(|a| match a.value {
            Some(value) => format!("{}={value}", a.name),
            None => a.name,
        });
        let diagnostics = log.finish().0.into_iter().map(|d| format!("{}: {}", d.line, d.message));
        parsed.chain(diagnostics).collect()
    }

    #[test]
    fn parses_every_form_of_a_value() {
        let text = "# comment\n\n A=1 # one\nexport B = two words \nC='single $A # kept'\nD=\"double $A\\n\\$A\" # c\n\
                    E=\nF=a#b\nG=\"two\nlines\"\nH\nI=${A:-x}${SHELL_SAYS}\nJ='it\\'s'\nK=#fff\nL= # none\n\
                    M: yaml\nN='a' O=\"\\0101\"\n";
        assert_eq!(
            assignments(text, false),
            [
                "A=1",
                "B=two words",
                "C=single $A # kept",
                "D=double 1\n$A",
                "E=",
                "F=a#b",
                "G=two\nlines",
                "H",
                "I=1outer",
                "J=it's",
                "K=#fff",
                "L=",
                "M=yaml",
                "N=a",
                "O=A"
            ]
        );
    }

    #[test]
    fn the_shell_overrides_the_file_and_the_file_overrides_earlier_ones() {
        let parsed = assignments("B=$A\nA=own\nSHELL_SAYS=own\nC=$A $SHELL_SAYS", false);
        assert_eq!(parsed, ["B=earlier", "A=own", "SHELL_SAYS=own", "C=own outer"]);
    }

    #[test]
    fn raw_values_are_taken_literally() {
        assert_eq!(assignments("A='x' # y\nB=$A", true), ["A='x' # y", "B=$A"]);
    }

    #[test]
    fn diagnostics_name_the_line_but_not_the_value() {
        assert_eq!(
            assignments("B C=s3cret\nD=\"a\" s3cret\n=s3cret\nF='s3cret", false),
            [
                "D=a",
                "1: expected `NAME=value`",
                "2: the text after the closing quote is ignored",
                "3: expected `NAME=value`",
                "4: missing closing quote"
            ]
        );
    }
}
