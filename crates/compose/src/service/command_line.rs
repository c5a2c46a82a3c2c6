//! Splits command lines into words, without a shell.

/// The words of a command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CommandLine {
    pub(crate) words: Vec<String>,
    /// The shell operator at which the command ends. The rest of the line is lost.
    pub(crate) operator: Option<char>,
}

/// Splits a command line into words as Docker Compose does, without a shell.
///
/// Blanks separate words, except within quotes, backticks and `$(...)`. A backslash keeps the next character, except
/// within single quotes. `Err` names what is not closed.
pub(crate) fn split(line: &str) -> Result<CommandLine, &'static str> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    // The character that ends the current quotes or command substitution.
    let mut closing: Option<char> = None;
    let mut operator = None;
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match (closing, c) {
            (None, ' ' | '\t' | '\n' | '\r') => words.extend(word.take()),
            (None, ';' | '&' | '|' | '<' | '>') => {
                // The number in `2>` belongs to the operator.
                word.take_if(|word| c == '>' && word.starts_with(|c: char| c.is_ascii_digit()));
                operator = Some(c);
                break;
            }
            (None, '\'' | '"') => {
                word.get_or_insert_default();
                closing = Some(c);
            }
            (Some(quote @ ('\'' | '"')), _) if c == quote => closing = None,
            (_, '\\') if closing != Some('\'') => {
                word.get_or_insert_default().push(chars.next().ok_or("an escape")?);
            }
            _ => {
                let word = word.get_or_insert_default();
                closing = match (closing, c) {
                    (None, '`') => Some('`'),
                    (None, '(') if word.ends_with('$') => Some(')'),
                    _ => closing.filter(|closing| *closing != c),
                };
                word.push(c);
            }
        }
    }
    words.extend(word);
    match closing {
        None => Ok(CommandLine { words, operator }),
        Some('\'') => Err("a single quote"),
        Some('"') => Err("a double quote"),
        Some(_) => Err("a command substitution"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attack_15_a_command_line_is_split_without_a_shell() {
        let split = |s| split(s).map(|line| line.words.join("|"));
        assert_eq!(split("nginx -g 'daemon off;'"), Ok("nginx|-g|daemon off;".into()));
        assert_eq!(split(r#"sh -c "echo \"$HOME\" \n""#), Ok(r#"sh|-c|echo "$HOME" n"#.into()));
        assert_eq!(split(r"a\ b '' '\c'"), Ok(r"a b||\c".into()));
        assert_eq!(split("echo $(id -u) `id -g`"), Ok("echo|$(id -u)|`id -g`".into()));
        assert_eq!(split("  "), Ok(String::new()));
        assert_eq!(split("echo 'x"), Err("a single quote"));
        assert_eq!(split("echo \"x"), Err("a double quote"));
    }

    #[test]
    fn a_command_ends_at_a_shell_operator() {
        for (line, operator) in [("a b; c", ';'), ("a b && c", '&'), ("a b 2>log", '>')] {
            let words = vec!["a".to_owned(), "b".to_owned()];
            assert_eq!(split(line), Ok(CommandLine { words, operator: Some(operator) }), "{line}");
        }
    }
}
