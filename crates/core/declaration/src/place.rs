//! Locations in the text, and their conversion to lines and columns.

pub(crate) use model::catalogue::excerpt;
use std::ops::Range;

/// A half-open range of byte offsets in the text.
pub(crate) type Span = Range<usize>;

/// A value with its span in the text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Located<T> {
    pub(crate) value: T,
    pub(crate) span: Span,
}

/// An index of line start offsets, for converting byte offsets to lines and columns.
pub(crate) struct LineIndex<'t> {
    text: &'t str,
    starts: Vec<usize>,
}

/// A location as a line and a character column, both starting at 1.
pub(crate) struct Position {
    pub(crate) line: u32,
    pub(crate) column: u32,
    pub(crate) length: u32,
    pub(crate) source_line: String,
}

/// The maximum number of characters shown from a source line. Lines with lists can be long, but a diagnostic
/// must not quote a megabyte.
const LINE_CHARS_MAX: usize = 500;

impl<'t> LineIndex<'t> {
    pub(crate) fn new(text: &'t str) -> Self {
        // A byte order mark does not count as a column of the first line.
        let first = text.len() - text.trim_start_matches('\u{feff}').len();
        let starts = std::iter::once(first).chain(text.match_indices('\n').map(|(at, _)| at + 1));
        Self { starts: starts.collect(), text }
    }

    pub(crate) fn line(&self, byte: usize) -> usize {
        self.starts.partition_point(|start| *start <= byte).max(1)
    }

    pub(crate) fn begins_with_bracket(&self, byte: usize) -> bool {
        self.text.as_bytes().get(byte) == Some(&b'[')
    }

    /// Returns the rest of the line if the key begins it, and otherwise only the key.
    pub(crate) fn statement(&self, key: &Span) -> &'t str {
        let start = self.starts[self.line(key.start) - 1].min(key.start);
        let is_first = self.text.get(start..key.start).is_some_and(|before| before.trim().is_empty());
        let end = if is_first { self.text.len() } else { key.end };
        self.text.get(key.start..end).and_then(|rest| rest.lines().next()).unwrap_or_default()
    }

    pub(crate) fn position(&self, span: &Span) -> Position {
        let line = self.line(span.start);
        let start = self.starts[line - 1];
        let whole = &self.text[start..];
        let whole = whole.split('\n').next().unwrap_or_default().trim_end_matches('\r');
        let within = |byte: usize| byte.saturating_sub(start).min(whole.len());
        let chars = |from: usize, to: usize| {
            whole.as_bytes()[from..to].iter().filter(|byte| (**byte as i8) >= -0x40).count()
        };
        let from = within(span.start);
        let to = within(span.end).max(from);
        let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        Position {
            line: number(line),
            column: number(chars(0, from) + 1),
            length: number(chars(from, to).max(1)),
            source_line: whole.chars().take(LINE_CHARS_MAX).map(printable).collect(),
        }
    }
}

/// Replaces a character that is unsafe to print with exactly one safe character, so that carets stay aligned.
pub(crate) fn printable(c: char) -> char {
    match c {
        '\t' => ' ',
        c if c.is_control() => '\u{fffd}',
        '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}' => {
            '\u{fffd}'
        }
        c => c,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_count_characters_not_bytes() {
        let lines = LineIndex::new("ä = 1\r\nöö = \"x\"\r\n");
        let at = lines.position(&(8..12));
        assert_eq!((at.line, at.column, at.length), (2, 1, 2));
        assert_eq!(at.source_line, "öö = \"x\"");
    }

    #[test]
    fn spans_at_or_past_end_have_valid_positions() {
        for text in ["", "a", "a\n", "\u{feff}", "\u{feff}a\n\n"] {
            for from in 0..=text.len() + 2 {
                let at = LineIndex::new(text).position(&(from..from + 3));
                assert!(at.line >= 1 && at.column >= 1 && at.length >= 1, "{text:?} {from}");
            }
        }
        assert_eq!(LineIndex::new("\u{feff}a=1").position(&(3..4)).column, 1);
    }
}
