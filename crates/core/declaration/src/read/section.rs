//! A TOML table with typed accessors that report errors.

use crate::findings::Findings;
use crate::invisible::{describe_invisible, strip_invisible};
use crate::keys::headers_for_key;
use crate::place::{Located, Span, excerpt};
use crate::value::{TomlValue, describe_type, in_quotes};
use std::fmt::Display;
use std::str::FromStr;
use toml::de::{DeTable, DeValue};

/// A table with its location and its name in messages.
pub(crate) struct Section<'a> {
    table: &'a DeTable<'a>,
    /// The span of the header.
    pub(crate) span: Span,
    /// The name of the section in messages, such as "group `web`".
    pub(crate) label: String,
}

impl<'a> Section<'a> {
    pub(crate) fn new(table: &'a DeTable<'a>, span: Span, label: String) -> Self {
        Self { table, span, label }
    }

    /// Creates a section that is labelled with its kind and, if present, the value of its `name` key.
    pub(crate) fn named(table: &'a DeTable<'a>, span: Span, kind: &str) -> Self {
        let name = table.get("name").and_then(|name| name.get_ref().as_str());
        let label = name.map_or(format!("this {kind}"), |name| format!("{kind} `{}`", excerpt(name)));
        Self { table, span, label }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&'a TomlValue<'a>> {
        self.table.get(key)
    }

    /// Returns all keys and values in file order.
    pub(crate) fn entries(&self) -> Vec<(Located<&'a str>, &'a TomlValue<'a>)> {
        let mut all: Vec<_> = self
            .table
            .iter()
            .map(|(key, value)| (Located { value: key.get_ref().as_ref(), span: key.span() }, value))
            .collect();
        all.sort_by_key(|(key, _)| key.span.start);
        all
    }

    /// Reports every key that is not among `known`.
    pub(crate) fn check_keys(&self, known: &[&str], findings: &mut Findings<'_>) {
        self.check_keys_with_label(&self.label, known, findings);
    }

    /// Like [`Self::check_keys`], but with a different label for the section.
    pub(crate) fn check_keys_with_label(&self, label: &str, known: &[&str], findings: &mut Findings<'_>) {
        for (key, _) in self.entries() {
            if known.contains(&key.value) {
                continue;
            }
            match headers_for_key(key.value) {
                Some(headers) => report_wrong_header(label, &key, &headers, findings),
                None => self.report_unknown_key(label, &key, known, findings),
            }
        }
    }

    /// Reports an unknown key, suggesting the closest valid key that the section does not already have.
    pub(crate) fn report_unknown_key(
        &self,
        label: &str,
        key: &Located<&str>,
        known: &[&str],
        findings: &mut Findings<'_>,
    ) {
        let (given, known_list) = (excerpt(key.value), known.join(", "));
        let message = format!("unknown key `{given}` in {label}; expected one of: {known_list}");
        findings.error_near(&key.span, message, key.value, self.unset_keys(known));
    }

    /// Returns the keys in `known` that the section does not set.
    pub(super) fn unset_keys<'k>(&self, known: &[&'k str]) -> impl Iterator<Item = &'k str> {
        known.iter().copied().filter(|known| self.get(known).is_none())
    }

    /// Reads a string value.
    pub(crate) fn text(&self, key: &str, findings: &mut Findings<'_>) -> Option<Located<&'a str>> {
        self.text_with_hint(key, |_| true, findings)
    }

    /// Reads a string value. For a value of another type, suggests quoting it if the result satisfies `is_valid`.
    pub(crate) fn text_with_hint(
        &self,
        key: &str,
        is_valid: impl Fn(&str) -> bool,
        findings: &mut Findings<'_>,
    ) -> Option<Located<&'a str>> {
        let value = self.get(key)?;
        match value.get_ref() {
            DeValue::String(text) => Some(Located { value: text.as_ref(), span: value.span() }),
            other => {
                let suggestion = in_quotes(other).filter(|text| is_valid(text.trim_matches('"')));
                self.wrong_type(key, "a quoted string", value, suggestion, findings);
                None
            }
        }
    }

    /// Reads a string value and parses it as `T`. The parse error of `T` becomes the message.
    pub(crate) fn parsed<T>(&self, key: &str, findings: &mut Findings<'_>) -> Option<Located<T>>
    where
        T: FromStr<Err: Display>,
    {
        let text = self.text_with_hint(key, |text| text.parse::<T>().is_ok(), findings)?;
        parse_or_report(&text, findings)
    }

    /// Like [`Self::parsed`], but reports an error if the key is missing.
    pub(crate) fn required<T>(
        &self,
        key: &str,
        example: &str,
        findings: &mut Findings<'_>,
    ) -> Option<Located<T>>
    where
        T: FromStr<Err: Display>,
    {
        self.require_key(key, example, findings);
        self.parsed(key, findings)
    }

    /// Reads a required string value.
    pub(crate) fn required_text(
        &self,
        key: &str,
        example: &str,
        findings: &mut Findings<'_>,
    ) -> Option<Located<&'a str>> {
        self.require_key(key, example, findings);
        self.text(key, findings)
    }

    pub(crate) fn require_key(&self, key: &str, example: &str, findings: &mut Findings<'_>) {
        if self.get(key).is_none() {
            findings.error(&self.span, format!("{} is missing `{key}`: expected {example}", self.label));
        }
    }

    /// Reads a string that must be one of `words`, and returns the associated value.
    pub(crate) fn one_of<T: Copy>(
        &self,
        key: &str,
        words: &[(&'static str, T)],
        findings: &mut Findings<'_>,
    ) -> Option<T> {
        let is_word = |text: &str| words.iter().any(|(word, _)| *word == text);
        let text = self.text_with_hint(key, is_word, findings)?;
        if let Some((_, value)) = words.iter().find(|(word, _)| *word == text.value) {
            return Some(*value);
        }
        let valid: Vec<String> = words.iter().map(|(word, _)| format!("\"{word}\"")).collect();
        let message = format!(
            "`{key}` of {} cannot be `{}`; expected one of: {}",
            self.label,
            excerpt(text.value),
            valid.join(", ")
        );
        findings.error_near(&text.span, message, text.value, words.iter().map(|(word, _)| *word));
        None
    }

    /// Reads a table that is written as `[header]`.
    pub(crate) fn table(
        &self,
        key: &str,
        header: &str,
        findings: &mut Findings<'_>,
    ) -> Option<(&'a DeTable<'a>, Span)> {
        let value = self.get(key)?;
        match value.get_ref() {
            DeValue::Table(table) => Some((table, value.span())),
            other => {
                let suggestion = other.is_array().then(|| format!("[{header}]"));
                let expected = format!("a single section, written as `[{header}]`");
                self.wrong_type(key, &expected, value, suggestion, findings);
                None
            }
        }
    }

    /// Reads an array of tables, each written as `[[header]]`.
    pub(crate) fn tables(
        &self,
        key: &str,
        header: &str,
        findings: &mut Findings<'_>,
    ) -> Vec<(&'a DeTable<'a>, Span)> {
        let Some(value) = self.get(key) else { return Vec::new() };
        let expected = format!("sections written as `[[{header}]]`, with double brackets");
        let DeValue::Array(items) = value.get_ref() else {
            let suggestion = value.get_ref().is_table().then(|| format!("[[{header}]]"));
            self.wrong_type(key, &expected, value, suggestion, findings);
            return Vec::new();
        };
        let mut tables = Vec::new();
        for item in items {
            match item.get_ref() {
                DeValue::Table(table) => tables.push((table, item.span())),
                _ => self.wrong_type(key, &expected, item, None, findings),
            }
        }
        tables
    }

    pub(crate) fn wrong_type(
        &self,
        key: &str,
        expected: &str,
        found: &TomlValue<'_>,
        suggestion: Option<String>,
        findings: &mut Findings<'_>,
    ) {
        let message =
            format!("`{key}` of {} must be {expected}, not {}", self.label, describe_type(found.get_ref()));
        findings.error_with(&found.span(), message, suggestion);
    }
}

/// Reports a key that belongs under a different header.
pub(super) fn report_wrong_header(
    label: &str,
    key: &Located<&str>,
    headers: &str,
    findings: &mut Findings<'_>,
) {
    let message = format!(
        "`{}` is a key of {headers}, not of {label}: move it directly under that header, before the next one",
        excerpt(key.value)
    );
    findings.error(&key.span, message);
}

pub(super) fn parse_or_report<T: FromStr<Err: Display>>(
    text: &Located<&str>,
    findings: &mut Findings<'_>,
) -> Option<Located<T>> {
    match text.value.parse() {
        Ok(value) => Some(Located { value, span: text.span.clone() }),
        Err(error) => {
            let unseen = describe_invisible(text.value).map(|unseen| format!("; the value {unseen}"));
            let message = format!("{error}{}", unseen.unwrap_or_default());
            findings.error_with(&text.span, message, suggest_name::<T>(text.value));
            None
        }
    }
}

/// Suggests a valid form of `text`: first without invisible characters, then also in lower case and with
/// hyphens in place of characters that names cannot contain.
pub(super) fn suggest_name<T: FromStr>(text: &str) -> Option<String> {
    let text = strip_invisible(text);
    if text.parse::<T>().is_ok() {
        return Some(text);
    }
    // In a value such as `db:primray`, the mistake is not an invalid character.
    if text.contains(':') {
        return None;
    }
    let dashed = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let candidate: String = text.chars().map(dashed).collect();
    let candidate = candidate.trim_matches('-').to_owned();
    candidate.parse::<T>().is_ok().then_some(candidate)
}
