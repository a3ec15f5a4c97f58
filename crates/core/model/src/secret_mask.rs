//! Removes the values of secrets from text that programs have printed.

use crate::stored::{SECRET_BYTES_MIN, Secrets};
use std::collections::BTreeMap;
use std::fmt;

/// The text that replaces a value.
const REPLACEMENT: &str = "(secret)";

/// The minimum length of a part of a value that is masked by itself. Shorter parts occur in ordinary text.
const PART_BYTES_MIN: usize = 8;

/// The strings that reveal secrets, indexed so that a text is scanned once however many there are.
#[derive(Clone, Default)]
pub struct SecretMask {
    by_prefix: BTreeMap<[u8; SECRET_BYTES_MIN], Vec<String>>,
}

impl fmt::Debug for SecretMask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretMask")
    }
}

impl SecretMask {
    /// Creates the mask for the current and the previous value of each secret.
    pub fn new(secrets: &Secrets) -> Self {
        let mut mask = Self::default();
        for value in secrets.values().flat_map(|record| record.previous.iter().chain([&record.value])) {
            mask.add_value(value.expose_secret());
        }
        mask
    }

    /// Adds a value to the mask. A value shorter than [`SECRET_BYTES_MIN`] is ignored.
    pub fn add_value(&mut self, value: &str) {
        if value.len() < SECRET_BYTES_MIN {
            return;
        }
        // Logs are processed line by line, and HTTP errors often name only the path of a URL.
        let path = value.split_once("://").and_then(|(_, rest)| rest.get(rest.find('/')?..));
        let parts = value.lines().map(str::trim).chain(path).filter(|part| part.len() >= PART_BYTES_MIN);
        for part in parts.chain([value]) {
            self.add_pattern(part);
            let json = serde_json::Value::from(part).to_string();
            self.add_pattern(&json[1..json.len() - 1]);
        }
    }

    /// Whether there is no value to mask.
    pub fn is_empty(&self) -> bool {
        self.by_prefix.is_empty()
    }

    fn add_pattern(&mut self, pattern: &str) {
        let Some(prefix) = pattern.as_bytes().first_chunk() else { return };
        let patterns = self.by_prefix.entry(*prefix).or_default();
        if !patterns.iter().any(|known| known == pattern) {
            patterns.push(pattern.to_owned());
        }
    }

    /// Replaces each value in `text` with `(secret)`, whether it is literal or escaped as in a JSON string. Apply it
    /// before truncating the text. Other encodings, such as base64, are not recognized.
    pub fn apply(&self, text: &str) -> String {
        self.apply_and_hide_from(text, text.len())
    }

    /// Like [`Self::apply`], for a text that may end within a value. The beginning of a value at the end of the text is
    /// replaced too, if it has at least [`SECRET_BYTES_MIN`] bytes.
    pub fn apply_to_incomplete(&self, bytes: &[u8]) -> String {
        let (text, length) = (String::from_utf8_lossy(bytes), self.incomplete_value_length(bytes));
        if length < SECRET_BYTES_MIN {
            return self.apply(&text);
        }
        self.apply_and_hide_from(&text, String::from_utf8_lossy(&bytes[..bytes.len() - length]).len())
    }

    /// Returns the length of the longest suffix of `bytes` that further bytes could complete to a value, or 0.
    pub fn incomplete_value_length(&self, bytes: &[u8]) -> usize {
        let longest_prefix = |pattern: &String| {
            (1..pattern.len()).rev().find(|length| bytes.ends_with(&pattern.as_bytes()[..*length]))
        };
        self.by_prefix.values().flatten().filter_map(longest_prefix).max().unwrap_or(0)
    }

    /// Replaces each value, and the rest of the text from index `rest`.
    fn apply_and_hide_from(&self, text: &str, rest: usize) -> String {
        if self.is_empty() {
            return text.to_owned();
        }
        let (mut masked, mut hidden_until) = (String::with_capacity(text.len()), 0);
        for (start, character) in text.char_indices() {
            let is_hidden = start < hidden_until;
            match (start == rest).then_some(text.len() - rest).or_else(|| self.longest_match(&text[start..]))
            {
                // Overlapping values are replaced together, so that no part of either remains.
                Some(length) => {
                    masked.push_str(if is_hidden { "" } else { REPLACEMENT });
                    hidden_until = hidden_until.max(start + length);
                }
                None if is_hidden => {}
                None => masked.push(character),
            }
        }
        masked
    }

    fn longest_match(&self, text: &str) -> Option<usize> {
        let patterns = self.by_prefix.get(text.as_bytes().first_chunk::<SECRET_BYTES_MIN>()?)?;
        patterns.iter().filter(|pattern| text.starts_with(pattern.as_str())).map(String::len).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stored::SecretRecord;
    use crate::{Secret, Timestamp};

    fn mask(values: &[&str], text: &str) -> String {
        let record = |value: &&str| SecretRecord {
            value: Secret::new(*value),
            previous: Some(Secret::new("former")),
            changed: Timestamp::default(),
            by: String::new(),
        };
        let names = (0..).map(|number| format!("s{number}").parse().unwrap());
        SecretMask::new(&names.zip(values.iter().map(record)).collect()).apply(text)
    }

    #[test]
    fn current_and_previous_values_are_masked_and_other_text_is_kept() {
        assert_eq!(mask(&["pässword"], "ä pässword, former, päss"), "ä (secret), (secret), päss");
        assert_eq!(mask(&[], "former"), "former");
    }

    #[test]
    fn overlapping_and_nested_values_leave_no_part() {
        assert_eq!(mask(&["abcd", "abcdef", "efgh"], "<abcdefgh>"), "<(secret)>");
        assert_eq!(mask(&["secret"], "secret"), "(secret)", "the replacement is not scanned again");
    }

    #[test]
    fn beginning_of_a_value_is_masked_at_the_end_of_an_incomplete_text() {
        let mut mask = SecretMask::default();
        mask.add_value("abcd-abcd");
        mask.add_value("key-€uro");
        assert_eq!(
            ["x", "x a", "x abcd-ab"].map(|text| mask.incomplete_value_length(text.as_bytes())),
            [0, 1, 7]
        );
        assert_eq!(mask.apply_to_incomplete(b"data"), "data");
        assert_eq!(mask.apply_to_incomplete(b"x abcd-abcd"), "x (secret)");
        assert_eq!(mask.apply_to_incomplete(b"\xff key-\xe2"), "\u{fffd} (secret)");
    }

    #[test]
    fn json_form_single_lines_and_url_paths_are_masked() {
        assert_eq!(mask(&["a\"b\\c"], r#"{"x": "a\"b\\c"}"#), r#"{"x": "(secret)"}"#);
        assert_eq!(mask(&["first line\nsecond line\n}"], "log: second line }"), "log: (secret) }");
        assert_eq!(mask(&["https://chat.example/hooks/abc"], "GET /hooks/abc"), "GET (secret)");
    }
}
