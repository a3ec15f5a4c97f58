//! Reads lists of names, including lists whose entries may be sets of alternatives.
//!
//! A duplicate name is a warning. An empty list is an error, because it could mean either "nowhere" or
//! "anywhere".

use super::Section;
use super::section::{parse_or_report, suggest_name};
use crate::findings::Findings;
use crate::place::{Located, excerpt};
use crate::types::format_list;
use crate::value::{TomlValue, in_quotes};
use model::desired::AnyOf;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::str::FromStr;
use toml::de::DeValue;

const EXPECTED_NAMES: &str = "a list of quoted names";

impl<'a> Section<'a> {
    /// Reads a list of names. Invalid entries are reported and skipped.
    pub(crate) fn names<T>(&self, key: &str, findings: &mut Findings<'_>) -> Vec<Located<T>>
    where
        T: FromStr<Err: Display>,
    {
        let Some(items) = self.list(key, EXPECTED_NAMES, suggest_list::<T>, findings) else {
            return Vec::new();
        };
        self.parse_names(key, items, EXPECTED_NAMES, findings)
    }

    /// Reads a list of absolute paths. Invalid entries are reported and skipped.
    pub(crate) fn absolute_paths(
        &self,
        key: &str,
        findings: &mut Findings<'_>,
    ) -> Vec<Located<model::AbsolutePath>> {
        let expected = "a list of absolute paths, such as [\"/var/lib/shop\"]";
        let items = self.list(key, expected, suggest_list::<model::AbsolutePath>, findings);
        self.parse_names(key, items.unwrap_or_default(), expected, findings)
    }

    /// Reads a list whose entries are names or lists of alternatives. Every entry is required, and any one
    /// alternative satisfies its entry. A list with a single alternative is treated as a plain name.
    pub(crate) fn choices<T>(&self, key: &str, findings: &mut Findings<'_>) -> Vec<AnyOf<Located<T>>>
    where
        T: FromStr<Err: Display>,
    {
        let expected = "a list of quoted names, or of lists of alternative names";
        let mut choices = Vec::new();
        let mut alone = BTreeSet::new();
        for item in self.list(key, expected, suggest_list::<T>, findings).unwrap_or_default() {
            if let DeValue::Array(items) = item.get_ref() {
                self.require_non_empty(key, item, findings);
                let mut any = self.parse_names(key, items, EXPECTED_NAMES, findings);
                match any.len() {
                    0 => {}
                    1 => choices.extend(any.pop().map(AnyOf::One)),
                    _ => choices.push(AnyOf::Any(any)),
                }
            } else if let Some(text) =
                self.item_text(key, item, expected, |text| text.parse::<T>().is_ok(), &mut alone, findings)
            {
                choices.extend(parse_or_report(&text, findings).map(AnyOf::One));
            }
        }
        choices
    }

    /// Reads a list of lists of names.
    pub(crate) fn lists<T>(&self, key: &str, findings: &mut Findings<'_>) -> Vec<Vec<Located<T>>>
    where
        T: FromStr<Err: Display>,
    {
        let expected = "a list of lists of names, such as [[\"a\", \"b\"]]";
        let mut lists = Vec::new();
        let names = |text: &str| suggest_list::<T>(text).map(|list| format!("[{list}]"));
        for item in self.list(key, expected, names, findings).unwrap_or_default() {
            match item.get_ref() {
                DeValue::Array(items) => {
                    self.require_non_empty(key, item, findings);
                    lists.push(self.parse_names(key, items, EXPECTED_NAMES, findings));
                }
                other => {
                    let suggestion = other.as_str().and_then(suggest_list::<T>);
                    self.wrong_type(key, expected, item, suggestion, findings);
                }
            }
        }
        lists
    }

    /// Returns the items of a list, and reports an empty one. If the value is a string, `suggest` proposes a list.
    pub(super) fn list(
        &self,
        key: &str,
        expected: &str,
        suggest: impl Fn(&str) -> Option<String>,
        findings: &mut Findings<'_>,
    ) -> Option<&'a [TomlValue<'a>]> {
        let value = self.get(key)?;
        let DeValue::Array(items) = value.get_ref() else {
            let suggestion = value.get_ref().as_str().and_then(suggest);
            self.wrong_type(key, expected, value, suggestion, findings);
            return None;
        };
        self.require_non_empty(key, value, findings);
        Some(items)
    }

    fn require_non_empty(&self, key: &str, value: &TomlValue<'_>, findings: &mut Findings<'_>) {
        if value.get_ref().as_array().is_some_and(|items| items.is_empty()) {
            let message =
                format!("`{key}` of {} must not be an empty list: omit the key instead", self.label);
            findings.error(&value.span(), message);
        }
    }

    fn parse_names<T>(
        &self,
        key: &str,
        items: &'a [TomlValue<'a>],
        expected: &str,
        findings: &mut Findings<'_>,
    ) -> Vec<Located<T>>
    where
        T: FromStr<Err: Display>,
    {
        let mut names = Vec::new();
        let mut seen = BTreeSet::new();
        for item in items {
            let is_valid = |text: &str| text.parse::<T>().is_ok();
            if let Some(text) = self.item_text(key, item, expected, is_valid, &mut seen, findings) {
                names.extend(parse_or_report(&text, findings));
            }
        }
        names
    }

    /// Returns a list item as a string, unless it is a duplicate. For an item of another type, suggests quoting
    /// it if the result would satisfy `is_valid`.
    pub(super) fn item_text(
        &self,
        key: &str,
        item: &'a TomlValue<'a>,
        expected: &str,
        is_valid: impl Fn(&str) -> bool,
        seen: &mut BTreeSet<&'a str>,
        findings: &mut Findings<'_>,
    ) -> Option<Located<&'a str>> {
        let Some(text) = item.get_ref().as_str() else {
            let suggestion = in_quotes(item.get_ref()).filter(|text| is_valid(text.trim_matches('"')));
            self.wrong_type(key, expected, item, suggestion, findings);
            return None;
        };
        if !seen.insert(text) {
            findings.warning(&item.span(), format!("`{}` is listed twice in `{key}`", excerpt(text)));
            return None;
        }
        Some(Located { value: text, span: item.span() })
    }
}

/// Converts a string of names such as `n1, n2` to a TOML list, for use as a suggestion.
fn suggest_list<T: FromStr>(text: &str) -> Option<String> {
    let names = text.split([',', ';', ' ']).filter(|name| !name.is_empty());
    let names = names.map(suggest_name::<T>).collect::<Option<Vec<_>>>()?;
    format_list(names.iter().map(String::as_str))
}
