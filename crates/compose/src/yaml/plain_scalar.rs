//! Scalars without quotes that Docker Compose reads as numbers or booleans. Where it needs a text, such as for an
//! environment variable, it prints the number again: `1.10` becomes `1.1`, and `022` becomes `18`.

/// Returns the value of a whole number in decimal, hexadecimal (`0x`), octal (`0o` or `0`) or binary (`0b`) notation.
pub(crate) fn integer(text: &str) -> Option<i128> {
    let (sign, digits) = split_sign(text)?;
    let (radix, digits) = match digits.get(..2).map(str::to_ascii_lowercase).as_deref() {
        Some("0x") => (16, &digits[2..]),
        Some("0o") => (8, &digits[2..]),
        Some("0b") => (2, &digits[2..]),
        _ if digits.starts_with('0') => (8, &digits[..]),
        _ => (10, &digits[..]),
    };
    let magnitude = u64::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'))?;
    Some(i128::from(sign) * i128::from(magnitude))
}

/// Returns the text that Docker Compose prints for a number, or `None` if the scalar is not a number.
pub(crate) fn number_text(text: &str) -> Option<String> {
    if let Some(number) = integer(text) {
        return Some(number.to_string());
    }
    let (sign, digits) = split_sign(text)?;
    let number = f64::from(sign) * digits.parse::<f64>().ok().filter(|n| n.is_finite())?;
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e')?;
    let exponent: i32 = exponent.parse().ok()?;
    Some(match exponent {
        -4..=5 => number.to_string(),
        _ => format!("{mantissa}e{exponent:+03}"),
    })
}

/// Returns the sign of a scalar that starts like a number, and the rest without `_`.
fn split_sign(text: &str) -> Option<(i8, String)> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let sign = if text.starts_with('-') { -1 } else { 1 };
    digits
        .starts_with(|c: char| c.is_ascii_digit() || c == '.')
        .then(|| (sign, digits.replace('_', "")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_printed_as_docker_compose_does() {
        for (text, expected) in [
            ("1.10", "1.1"),
            ("022", "18"),
            ("089", "89"),
            ("0x1f", "31"),
            ("1_000", "1000"),
            ("-0", "0"),
            (".5", "0.5"),
            ("1e3", "1000"),
            ("1000000.0", "1e+06"),
            ("0.00001", "1e-05"),
            ("18446744073709551615", "18446744073709551615"),
        ] {
            assert_eq!(number_text(text).as_deref(), Some(expected), "{text}");
        }
        for text in ["", "-", ".", "1.2.3", "22:22", "12e45678", "0x", "0x+1", "inf", "_1", "1é"] {
            assert_eq!(number_text(text), None, "{text}");
        }
    }
}
