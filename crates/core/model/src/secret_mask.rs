//! [`SecretMask`]: the one masker for the output of programs and agents, wherever that output is shown.
//!
//! It replaces the values given to `steadfast secret set`, the passwords that `literals` finds in the cluster
//! configuration, and lines of keys in PEM format. Apply it where the output enters the daemon, before the text is
//! truncated or quoted. A mask that does not know the secrets withholds the whole text.

pub(crate) mod literals;
#[cfg(test)]
mod tests;

use crate::desired::Value;
use crate::stored::{ClusterState, EventRecord, SECRET_BYTES_MIN};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The text that replaces a value.
const REPLACEMENT: &str = "(secret)";

/// The number of values that stay masked after the cluster has dropped them. Processes that were started earlier, and
/// their logs, still have them.
const FORMER_VALUES_MAX: usize = 256;

/// A key of 256 bits has 43 characters in base64.
const KEY_LINE_LENGTH_MIN: usize = 40;

/// The fields of events that can quote a program. The others are names, by which events are filtered and routed.
const QUOTING_FIELDS: [&str; 5] = ["output", "printed", "problem", "reason", "command"];

/// The minimum length of a part of a value that is masked by itself. Shorter parts occur in ordinary text.
const PART_BYTES_MIN: usize = 8;

/// Replaces secrets in text.
#[derive(Clone)]
pub struct SecretMask(Knowledge);

#[derive(Clone)]
enum Knowledge {
    /// Any text may contain a secret.
    Unknown,
    Known(Patterns),
}

/// The strings that reveal secrets, indexed so that a text is scanned once however many there are.
#[derive(Clone, Default)]
struct Patterns {
    /// The values from which the patterns are derived, current ones first.
    values: Vec<String>,
    by_prefix: BTreeMap<[u8; SECRET_BYTES_MIN], Vec<String>>,
}

impl fmt::Debug for SecretMask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretMask")
    }
}

impl SecretMask {
    /// The text that replaces output if the secrets are unknown.
    pub const WITHHELD: &str = "(withheld, because secrets cannot be masked without the cluster database)";

    /// The mask of a node that has not read the cluster database. It withholds every text.
    pub fn unknown() -> Self {
        Self(Knowledge::Unknown)
    }

    /// The mask for a program that has received none of the cluster's secrets.
    pub fn without_secrets() -> Self {
        Self(Knowledge::Known(Patterns::default()))
    }

    /// The mask for the secrets of a cluster. It is [unknown](Self::unknown) for a state without a cluster.
    pub fn for_state(state: &ClusterState) -> Self {
        Self::unknown().updated(state)
    }

    /// The mask for `state`, which also covers the latest values that only this mask has.
    #[must_use]
    pub fn updated(&self, state: &ClusterState) -> Self {
        if state.cluster.is_none() {
            return self.clone();
        }
        let stored = state.secrets.values().flat_map(|record| record.previous.iter().chain([&record.value]));
        let mut current: BTreeSet<String> = stored.map(|value| value.expose_secret().to_owned()).collect();
        current.extend(literals::secrets_in_spec(&state.spec));
        let known = self.patterns().into_iter().flat_map(|patterns| &patterns.values);
        let former = known.filter(|value| !current.contains(*value)).take(FORMER_VALUES_MAX);
        Self::without_secrets().with_values(current.iter().chain(former))
    }

    /// Adds the passwords in the parameters of a resource, which need not be in the cluster database yet.
    #[must_use]
    pub fn with_parameters(self, parameters: &BTreeMap<String, Value>) -> Self {
        self.with_values(&literals::secrets_in_parameters(parameters))
    }

    /// Adds the passwords in a command line, or in a list of `NAME=VALUE`.
    #[must_use]
    pub fn with_arguments(self, arguments: &[String]) -> Self {
        self.with_values(&literals::secrets_in_arguments(arguments))
    }

    fn with_values<'v>(mut self, values: impl IntoIterator<Item = &'v String>) -> Self {
        if let Knowledge::Known(patterns) = &mut self.0 {
            values.into_iter().for_each(|value| patterns.add_value(value));
        }
        self
    }

    fn patterns(&self) -> Option<&Patterns> {
        match &self.0 {
            Knowledge::Unknown => None,
            Knowledge::Known(patterns) => Some(patterns),
        }
    }

    /// Whether the mask knows the secrets, of which there may be none.
    pub fn is_known(&self) -> bool {
        self.patterns().is_some()
    }

    /// Replaces each value in `text` with `(secret)`, whether it is literal or escaped as in a JSON string. Other
    /// encodings, such as base64, are not recognized. Masking a text again does not change it.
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

    /// Masks every string in a JSON document.
    pub fn apply_to_json(&self, value: &mut serde_json::Value) {
        match value {
            serde_json::Value::String(text) => *text = self.apply(text),
            serde_json::Value::Array(items) => items.iter_mut().for_each(|item| self.apply_to_json(item)),
            serde_json::Value::Object(fields) => {
                fields.values_mut().for_each(|field| self.apply_to_json(field));
            }
            _ => {}
        }
    }

    /// Masks the fields of an event that can quote a program. Returns whether one of them had a secret.
    pub fn apply_to_event_fields(&self, fields: &mut serde_json::Map<String, serde_json::Value>) -> bool {
        let mut has_changed = false;
        for name in QUOTING_FIELDS {
            if let Some(serde_json::Value::String(text)) = fields.get_mut(name) {
                let masked = self.apply(text);
                has_changed |= masked != *text;
                *text = masked;
            }
        }
        has_changed
    }

    /// Masks the fields of an event that can quote a program, and its message if they have a secret.
    pub fn apply_to_event(&self, event: &mut EventRecord) {
        if self.apply_to_event_fields(&mut event.fields) {
            event.text = self.apply(&event.text);
        }
    }

    /// Returns the words of a command without the passwords that they contain.
    pub fn mask_arguments(arguments: &[String]) -> Vec<String> {
        let mask = Self::without_secrets().with_arguments(arguments);
        arguments.iter().map(|argument| mask.apply(argument)).collect()
    }

    /// Returns the contents of `/proc/PID/cmdline` as words separated by spaces, without passwords.
    pub fn mask_command_line(cmdline: &[u8]) -> String {
        let arguments: Vec<String> =
            String::from_utf8_lossy(cmdline).split('\0').map(str::to_owned).collect();
        Self::mask_arguments(&arguments).join(" ")
    }

    /// Returns the length of the longest suffix of `bytes` that further bytes could complete to a value, or 0.
    pub fn incomplete_value_length(&self, bytes: &[u8]) -> usize {
        let longest_prefix = |pattern: &String| {
            (1..pattern.len()).rev().find(|length| bytes.ends_with(&pattern.as_bytes()[..*length]))
        };
        let patterns = self.patterns().into_iter().flat_map(|patterns| patterns.by_prefix.values().flatten());
        patterns.filter_map(longest_prefix).max().unwrap_or(0)
    }

    fn apply_and_hide_from(&self, text: &str, rest: usize) -> String {
        match self.patterns() {
            _ if text.is_empty() => String::new(),
            Some(patterns) => mask_key_lines(patterns.replace_values(text, rest)),
            None => Self::WITHHELD.to_owned(),
        }
    }
}

/// Masks the lines of a PEM file, which a parser quotes if a private key is in the wrong place. Paths and hashes use the
/// same characters, but not as many capitals.
fn mask_key_lines(text: String) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '+' | '/');
    let is_key = |word: &str| {
        word.len() >= KEY_LINE_LENGTH_MIN
            && word.matches(char::is_uppercase).count() * 5 > word.len()
            && word.contains(char::is_lowercase)
    };
    if !text.split(is_separator).any(is_key) {
        return text;
    }
    let parts = text.split_inclusive(is_separator).flat_map(|part| {
        let word = part.trim_end_matches(is_separator);
        [if is_key(word) { REPLACEMENT } else { word }, &part[word.len()..]]
    });
    parts.collect()
}

impl Patterns {
    /// Adds a value to the mask. A value shorter than [`SECRET_BYTES_MIN`] is ignored.
    fn add_value(&mut self, value: &str) {
        if value.len() < SECRET_BYTES_MIN {
            return;
        }
        self.values.push(value.to_owned());
        // Logs are processed line by line, and HTTP errors often name only the path of a URL.
        let path = value.split_once("://").and_then(|(_, rest)| rest.get(rest.find('/')?..));
        let parts = value.lines().map(str::trim).chain(path).filter(|part| part.len() >= PART_BYTES_MIN);
        for part in parts.chain([value]) {
            self.add_pattern(part);
            let json = serde_json::Value::from(part).to_string();
            self.add_pattern(&json[1..json.len() - 1]);
        }
    }

    fn add_pattern(&mut self, pattern: &str) {
        let Some(prefix) = pattern.as_bytes().first_chunk() else { return };
        let patterns = self.by_prefix.entry(*prefix).or_default();
        if !patterns.iter().any(|known| known == pattern) {
            patterns.push(pattern.to_owned());
        }
    }

    /// Replaces each value, and the rest of the text from index `rest`.
    fn replace_values(&self, text: &str, rest: usize) -> String {
        if self.by_prefix.is_empty() {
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

    /// An earlier replacement matches as a whole, so that a value such as `secret` is not found within it.
    fn longest_match(&self, text: &str) -> Option<usize> {
        let patterns = self.by_prefix.get(text.as_bytes().first_chunk::<SECRET_BYTES_MIN>()?);
        let candidates = patterns.into_iter().flatten().map(String::as_str).chain([REPLACEMENT]);
        candidates.filter(|pattern| text.starts_with(pattern)).map(str::len).max()
    }
}
