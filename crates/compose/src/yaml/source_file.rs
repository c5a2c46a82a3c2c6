//! The files given by the caller, and their conversion to text.

use crate::diagnostics::{DiagnosticLog, Location};
use crate::limits::MAX_COMPOSE_BYTES;
use std::borrow::Cow;

/// A file given by the caller, before any check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceFile {
    /// File name for messages.
    pub name: String,
    /// Contents of any size and encoding.
    pub bytes: Vec<u8>,
}

impl SourceFile {
    /// Returns the contents as text, without a byte order mark. The encoding is UTF-8, or UTF-16 if the mark says so.
    /// Invalid bytes become U+FFFD.
    pub fn text(&self) -> Cow<'_, str> {
        let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
            let units = bytes.chunks(2).map(|pair| pair.try_into().map_or(0xFFFD, unit));
            Cow::Owned(String::from_utf16_lossy(&units.collect::<Vec<_>>()))
        };
        match &self.bytes[..] {
            [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes),
            [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes),
            [0xEF, 0xBB, 0xBF, rest @ ..] | rest => String::from_utf8_lossy(rest),
        }
    }

    /// Returns the text, or logs an error if the file is too large. `number` is the file's number in the log.
    pub(crate) fn limited_text(
        &self,
        number: u16,
        log: &mut DiagnosticLog,
    ) -> Option<Cow<'_, str>> {
        if self.bytes.len() > MAX_COMPOSE_BYTES {
            let (size, max) = (self.bytes.len() >> 20, MAX_COMPOSE_BYTES >> 20);
            let message = format!("the file is too large: {size} MiB (maximum {max} MiB)");
            log.error(Location::whole_file(number), message);
            return None;
        }
        Some(self.text())
    }

    /// Like `limited_text`, but invalid bytes are an error too.
    pub(crate) fn valid_text(&self, number: u16, log: &mut DiagnosticLog) -> Option<Cow<'_, str>> {
        let text = self.limited_text(number, log)?;
        // A borrowed text is valid UTF-8, even if it contains U+FFFD.
        let was_converted = matches!(text, Cow::Owned(_));
        let Some(end) = text.find(char::REPLACEMENT_CHARACTER).filter(|_| was_converted) else {
            return Some(text);
        };
        let before = &text[..end];
        let line = u32::try_from(before.matches('\n').count() + 1).unwrap_or(u32::MAX);
        let column = before.rsplit('\n').next().map_or(0, |l| l.chars().count()) + 1;
        let column = u32::try_from(column).unwrap_or(u32::MAX);
        let at = Location { file: number, line, column, length: 1 };
        log.error_with_help(at, "the file is not valid UTF-8", "save it with the encoding UTF-8");
        None
    }
}
