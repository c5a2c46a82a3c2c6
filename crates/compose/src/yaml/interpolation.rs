//! Interpolation of variables into values: `$V`, `${V}`, the operators `:-`, `-`, `:?`, `?`, `:+` and `+`,
//! nesting, and `$$`. A `$` that starts none of these stays as it is.
//!
//! The value of a variable is inserted as it is and never interpolated again, and no command is run. Start
//! with [`interpolate`].

use crate::diagnostics::{DiagnosticLog, sanitize};
use crate::limits::{MAX_INTERPOLATED_BYTES, MAX_VARIABLE_DEPTH};
use crate::yaml::tree::{Node, Value};
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// Source of the values.
#[derive(Clone, Copy)]
pub(crate) enum Variables<'v> {
    /// The deployer's variables.
    Known(&'v BTreeMap<String, String>),
    /// A canonical document: it has no variables, and only `$$` is special.
    Canonical,
}

/// Interpolates every value below `node`. Keys stay as they are.
///
/// `expanded_bytes` counts the bytes of interpolated values over all files of a project.
pub(crate) fn interpolate(
    node: &mut Node,
    variables: Variables<'_>,
    log: &mut DiagnosticLog,
    expanded_bytes: &mut usize,
) {
    walk(node, variables, log, expanded_bytes);
}

fn walk(
    node: &mut Node,
    variables: Variables<'_>,
    log: &mut DiagnosticLog,
    expanded_bytes: &mut usize,
) {
    match &mut node.value {
        Value::Scalar(text) if text.contains('$') => {
            let mut unset = Vec::new();
            match interpolate_text(text, variables, &mut unset) {
                Ok(new) => *text = new,
                Err(reason) => log.invalid_value(node.at, reason),
            }
            for name in unset {
                log.warn(
                    node.at,
                    format!("variable `{name}` is not set; defaulting to an empty string"),
                );
            }
            *expanded_bytes += text.len();
            if *expanded_bytes > MAX_INTERPOLATED_BYTES {
                log.error(
                    node.at,
                    format!(
                        "values exceed {} MiB after interpolation",
                        MAX_INTERPOLATED_BYTES >> 20
                    ),
                );
                *text = String::new();
            }
        }
        Value::List(items) => {
            for item in items {
                walk(item, variables, log, expanded_bytes);
            }
        }
        Value::Map(entries) => {
            for entry in entries {
                walk(&mut entry.node, variables, log, expanded_bytes);
            }
        }
        Value::Null | Value::Scalar(_) => {}
    }
}

/// Interpolates one text. Names of variables without a value are added to `unset`.
pub(crate) fn interpolate_text(
    text: &str,
    variables: Variables<'_>,
    unset: &mut Vec<String>,
) -> Result<String, String> {
    let mut interpolator =
        Interpolator { chars: text.chars().peekable(), variables, unset, has_paired_braces: true };
    interpolator.expand_until(None, true, 0)
}

struct Interpolator<'t> {
    chars: Peekable<Chars<'t>>,
    variables: Variables<'t>,
    unset: &'t mut Vec<String>,
    /// Braces within an operand, as in `${A:-{"b":1}}`, come in pairs. Otherwise the first `}` ends the operand.
    has_paired_braces: bool,
}

impl<'t> Interpolator<'t> {
    /// Interpolates up to `end`, or to the end of the text. If `evaluated` is false, the text is not used and
    /// only its syntax is checked.
    fn expand_until(
        &mut self,
        end: Option<char>,
        evaluated: bool,
        depth: usize,
    ) -> Result<String, String> {
        let mut out = String::new();
        let mut open_braces = 0_usize;
        while let Some(c) = self.chars.next() {
            match c {
                '{' if self.has_paired_braces => {
                    open_braces += 1;
                    out.push(c);
                }
                '}' if open_braces > 0 => {
                    open_braces -= 1;
                    out.push(c);
                }
                c if Some(c) == end => return Ok(out),
                '$' => out.push_str(&self.expand_dollar(evaluated, depth)?),
                c => out.push(c),
            }
            if out.len() > MAX_INTERPOLATED_BYTES {
                return Err(format!(
                    "the value exceeds {} MiB after interpolation",
                    MAX_INTERPOLATED_BYTES >> 20
                ));
            }
        }
        if end.is_some() { Err("missing `}` after `${`".to_owned()) } else { Ok(out) }
    }

    fn expand_dollar(&mut self, evaluated: bool, depth: usize) -> Result<String, String> {
        let next = self.chars.peek().copied();
        if next == Some('$') {
            self.chars.next();
            return Ok("$".to_owned());
        }
        if matches!(self.variables, Variables::Canonical) {
            return Err("a canonical document cannot use variables; write `$` as `$$`".to_owned());
        }
        match next {
            Some('{') => {
                self.chars.next();
                self.expand_braces(evaluated, depth)
            }
            Some(c) if c.is_ascii_alphabetic() || c == '_' => {
                let name = self.name();
                Ok(self.value(&name, evaluated))
            }
            _ => Ok("$".to_owned()),
        }
    }

    /// Whether the current operand has an end if each `{` in it needs a `}` of its own.
    fn operand_has_paired_braces(&self) -> bool {
        let mut open_braces = 1_usize;
        self.chars.clone().any(|c| {
            open_braces = open_braces + usize::from(c == '{') - usize::from(c == '}');
            open_braces == 0
        })
    }

    fn name(&mut self) -> String {
        let mut name = String::new();
        while let Some(c) = self.chars.next_if(|c| c.is_ascii_alphanumeric() || *c == '_') {
            name.push(c);
        }
        name
    }

    fn look_up(&self, name: &str) -> Option<&'t str> {
        match self.variables {
            Variables::Known(map) => map.get(name).map(String::as_str),
            Variables::Canonical => None,
        }
    }

    /// Returns the variable's value. A variable without one is noted as unset and counts as empty.
    fn value(&mut self, name: &str, evaluated: bool) -> String {
        let value = self.look_up(name);
        if value.is_none() && evaluated {
            self.unset.push(name.to_owned());
        }
        value.unwrap_or_default().to_owned()
    }

    /// Interpolates the rest of an expression after `${`.
    fn expand_braces(&mut self, evaluated: bool, depth: usize) -> Result<String, String> {
        if depth == MAX_VARIABLE_DEPTH {
            return Err(format!("variables nested more than {MAX_VARIABLE_DEPTH} levels deep"));
        }
        let name = self.name();
        if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) {
            return Err("`${` must be followed by a variable name".to_owned());
        }
        let colon = self.chars.next_if_eq(&':').is_some();
        match self.chars.next() {
            Some('}') if !colon => Ok(self.value(&name, evaluated)),
            Some(operator @ ('-' | '+' | '?')) => {
                self.expand_operator(&name, operator, colon, evaluated, depth)
            }
            Some(other) => {
                let operator = sanitize(&other.to_string());
                Err(format!(
                    "unexpected `{operator}` after `${{{name}`: expected `}}`, `:-`, `-`, `:?`, `?`, `:+` or `+`"
                ))
            }
            None => Err("missing `}` after `${`".to_owned()),
        }
    }

    fn expand_operator(
        &mut self,
        name: &str,
        operator: char,
        colon: bool,
        evaluated: bool,
        depth: usize,
    ) -> Result<String, String> {
        let value = self.look_up(name).filter(|v| !(colon && v.is_empty()));
        let uses_operand = match operator {
            '+' => value.is_some(),
            _ => value.is_none(),
        };
        self.has_paired_braces = self.has_paired_braces && self.operand_has_paired_braces();
        let operand = self.expand_until(Some('}'), evaluated && uses_operand, depth + 1)?;
        match (operator, value) {
            ('+', Some(_)) | ('-', None) => Ok(operand),
            ('+', None) => Ok(String::new()),
            (_, Some(value)) => Ok(value.to_owned()),
            (_, None) if !evaluated => Ok(String::new()),
            (_, None) if operand.is_empty() => Err(format!("variable `{name}` must be set")),
            (_, None) => Err(format!("variable `{name}` must be set: {}", sanitize(&operand))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(text: &str) -> (Result<String, String>, Vec<String>) {
        let variables: BTreeMap<String, String> =
            [("A", "one"), ("EMPTY", ""), ("HOSTILE", "${A} $(reboot) $$")]
                .map(|(k, v)| (k.to_owned(), v.to_owned()))
                .into();
        let mut unset = Vec::new();
        (interpolate_text(text, Variables::Known(&variables), &mut unset), unset)
    }

    #[test]
    fn attack_14_expands_every_form_once() {
        for (text, expected) in [
            ("$A-${A}!", "one-one!"),
            ("$$A $${A}", "$A ${A}"),
            ("${A:-x}${A-x}", "oneone"),
            ("${EMPTY:-x}|${EMPTY-x}", "x|"),
            ("${NO:-x}|${NO-x}", "x|x"),
            ("${A:+x}|${A+x}|${EMPTY:+x}|${EMPTY+x}|${NO:+x}|${NO+x}", "x|x||x||"),
            ("${A:?why}${A?why}${EMPTY?why}", "oneone"),
            ("${NO:-${NEITHER:-$A}}", "one"),
            ("${NO:-a{b}", "a{b"),
            ("${A:-{\"b\":{}}}|${NO:-{\"b\":{}}}", "one|{\"b\":{}}"),
            ("${A:-{b}}c}", "onec}"),
            ("$(reboot) $1 5$", "$(reboot) $1 5$"),
            ("${NO:-$$5}", "$5"),
            ("${A:-${NO:?not reached}}", "one"),
            ("$HOSTILE", "${A} $(reboot) $$"),
            ("${NO-http://x:80/?q}", "http://x:80/?q"),
            ("é$A", "éone"),
        ] {
            assert_eq!(expand(text), (Ok(expected.to_owned()), vec![]), "{text}");
        }
    }

    #[test]
    fn reports_an_unset_variable_and_uses_an_empty_string() {
        assert_eq!(
            expand("x${NO}y$NEITHER"),
            (Ok("xy".into()), vec!["NO".into(), "NEITHER".into()])
        );
    }

    #[test]
    fn attack_14_refuses_malformed_and_missing_variables() {
        for (text, part) in [
            ("${NO:?tell me}", "must be set: tell me"),
            ("${EMPTY:?}", "must be set"),
            ("${NO?}", "must be set"),
            ("${}", "followed by a variable name"),
            ("${1}", "followed by a variable name"),
            ("${A", "missing `}`"),
            ("${A:-x", "missing `}`"),
            ("${A:x}", "expected"),
            ("${A:}", "expected"),
            ("${A B}", "expected"),
            ("${A!}", "expected"),
        ] {
            let error = expand(text).0.expect_err(text);
            assert!(error.contains(part), "{text}: {error}");
        }
        let deep = format!("{}x{}", "${N:-".repeat(40), "}".repeat(40));
        assert!(expand(&deep).0.is_err());
    }
}
