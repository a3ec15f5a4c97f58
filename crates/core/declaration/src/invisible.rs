//! Detects invisible characters in values: leading or trailing whitespace, and zero-width characters.
//!
//! They are typically pasted from a web page or a chat, and are never part of a name, path or address.

/// Returns whether `c` is a zero-width character that has no meaning in a name, path or address.
fn is_zero_width(c: char) -> bool {
    matches!(
        c,
        '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
    )
}

/// Returns whether `c` is invalid at either end of a value. The two joiners are meaningful only between letters.
fn is_blank(c: char) -> bool {
    c.is_whitespace() || is_zero_width(c) || matches!(c, '\u{200c}' | '\u{200d}')
}

/// Returns whether `c` looks like a space or is invisible, but is not whitespace in TOML.
pub(crate) fn is_invalid_whitespace(c: char) -> bool {
    is_blank(c) && !matches!(c, ' ' | '\t' | '\n' | '\r')
}

/// Returns `text` with its invisible characters removed.
pub(crate) fn strip_invisible(text: &str) -> String {
    text.trim_matches(is_blank).chars().filter(|c| !is_zero_width(*c)).collect()
}

/// Describes an invisible character in `text` as a verb phrase, such as "ends with a space".
pub(crate) fn describe_invisible(text: &str) -> Option<String> {
    if let Some(last) = text.chars().next_back().filter(|c| is_blank(*c)) {
        return Some(format!("ends with {}", char_name(last)));
    }
    if let Some(first) = text.chars().next().filter(|c| is_blank(*c)) {
        return Some(format!("begins with {}", char_name(first)));
    }
    text.chars().find(|c| is_zero_width(*c)).map(|c| format!("contains {}", char_name(c)))
}

/// Returns the name of an invisible character for messages.
pub(crate) fn char_name(c: char) -> String {
    match c {
        ' ' => "a space".to_owned(),
        '\t' => "a tab".to_owned(),
        '\n' | '\r' => "a line break".to_owned(),
        '\u{a0}' | '\u{202f}' => format!("a no-break space (U+{:04X})", u32::from(c)),
        c if c.is_whitespace() => format!("an unusual space (U+{:04X})", u32::from(c)),
        c => format!("an invisible character (U+{:04X})", u32::from(c)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invisible_characters_are_described_and_stripped() {
        for (text, description) in [
            ("/srv/x ", "ends with a space"),
            ("\t/srv/x", "begins with a tab"),
            ("/srv/x\n", "ends with a line break"),
            ("/srv/x\u{a0}", "ends with a no-break space (U+00A0)"),
            ("\u{feff}/srv/x", "begins with an invisible character (U+FEFF)"),
            ("/srv\u{200b}/x", "contains an invisible character (U+200B)"),
        ] {
            assert_eq!(describe_invisible(text).as_deref(), Some(description));
            assert_eq!(strip_invisible(text), "/srv/x");
        }
        for plain in ["", "/srv/a b", "/srv/می\u{200c}خواهم"] {
            assert_eq!(describe_invisible(plain), None);
            assert_eq!(strip_invisible(plain), plain);
        }
    }
}
