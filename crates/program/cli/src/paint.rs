//! Colours that do not affect layout.
//!
//! Tables need the display width of their text, and escape sequences would distort it. During layout, text
//! therefore carries zero-width markers (unused variation selectors). [`paint`] then converts the markers to colours
//! or removes them. Untrusted text first passes through [`sanitize`], which escapes the markers and all characters
//! that a terminal would interpret.

use anstyle::{AnsiColor, Style};

/// The emphasis of a piece of text. The words must convey the meaning without colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    /// A healthy state.
    Good,
    /// A state that needs an administrator.
    Bad,
    /// A transitional state or a warning.
    Warning,
    /// A heading or an important item.
    Strong,
    /// A less important item.
    Faint,
}

const END: char = '\u{E0100}';
const TONES: [(Tone, char, Style); 5] = [
    (Tone::Good, '\u{E0101}', AnsiColor::Green.on_default()),
    (Tone::Bad, '\u{E0102}', AnsiColor::Red.on_default().bold()),
    (Tone::Warning, '\u{E0103}', AnsiColor::Yellow.on_default()),
    (Tone::Strong, '\u{E0104}', Style::new().bold()),
    (Tone::Faint, '\u{E0105}', Style::new().dimmed()),
];

/// Wraps `text` in the markers for `tone`.
pub(crate) fn tone(text: &str, tone: Tone) -> String {
    let mark = TONES.iter().find(|(known, ..)| *known == tone).map_or(END, |(_, mark, _)| *mark);
    format!("{mark}{text}{END}")
}

/// Converts the markers to ANSI colours, or removes them if `colour` is false.
pub(crate) fn paint(text: &str, colour: bool) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match TONES.iter().find(|(_, mark, _)| *mark == c) {
            Some((.., style)) if colour => out.push_str(&style.render().to_string()),
            None if c == END && colour => out.push_str(&anstyle::Reset.render().to_string()),
            None if c != END => out.push(c),
            _ => {}
        }
    }
    out
}

/// Makes untrusted text safe to print as one line. Newlines and tabs become spaces. Control characters,
/// bidirectional controls and tone markers become visible escapes.
pub(crate) fn sanitize(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\n' | '\t' => out.push(' '),
            // Part of a line ending.
            '\r' if matches!(chars.peek(), None | Some('\n')) => {}
            '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}' => {
                out.extend(c.escape_unicode());
            }
            '\u{E0000}'..='\u{E0FFF}' => out.extend(c.escape_unicode()),
            c if c.is_control() => out.extend(c.escape_unicode()),
            c => out.push(c),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tone_becomes_colour_or_is_removed() {
        let text = format!("n1 is {}", tone("up", Tone::Good));
        assert_eq!(paint(&text, false), "n1 is up");
        assert_eq!(paint(&text, true), "n1 is \u{1b}[32mup\u{1b}[0m");
    }

    #[test]
    fn untrusted_text_is_escaped() {
        assert_eq!(sanitize("a\r\nb\tc"), "a b c");
        assert_eq!(sanitize("cr\rX\r"), "cr\\u{d}X");
        assert_eq!(sanitize("\u{1b}]0;x\u{7}"), "\\u{1b}]0;x\\u{7}");
        assert_eq!(paint(&sanitize(&tone("up", Tone::Good)), true), "\\u{e0101}up\\u{e0100}");
        assert_eq!(sanitize("Grüße, 東京"), "Grüße, 東京");
    }
}
