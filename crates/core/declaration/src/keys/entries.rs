//! Formats values in the file's notation, as the entries that a diff compares. An absent or empty value has no entry.

use super::{Key, Table};
use model::desired::AnyOf;
use std::fmt::Display;

/// Keys with their values, in display order.
pub(crate) type Entries = Vec<(String, String)>;

impl Key {
    /// The entry for a value that displays itself in the file's notation.
    pub(super) fn raw_entry(&self, value: Option<impl Display>) -> Entries {
        value.map(|value| vec![(self.name.to_owned(), value.to_string())]).unwrap_or_default()
    }

    pub(super) fn quoted_entry(&self, value: Option<impl Display>) -> Entries {
        self.raw_entry(value.map(|value| quoted(&value)))
    }

    pub(super) fn list_entry(&self, items: &[impl Display]) -> Entries {
        self.raw_entry((!items.is_empty()).then(|| quoted_list(items)))
    }

    pub(super) fn alternatives_entry(&self, items: &[AnyOf<impl Display>]) -> Entries {
        let formatted = items.iter().map(|item| match item {
            AnyOf::One(name) => quoted(name),
            AnyOf::Any(names) => quoted_list(names),
        });
        self.raw_entry((!items.is_empty()).then(|| bracketed(formatted)))
    }

    /// One entry `KEY.NAME` for each item of a table.
    pub(super) fn dotted_entries(
        &self,
        items: impl IntoIterator<Item = (impl Display, impl Display)>,
    ) -> Entries {
        let items = items.into_iter();
        items.map(|(name, value)| (format!("{}.{}", self.name, key_text(&name)), value.to_string())).collect()
    }

    /// One entry `KEY NUMBER` for each section without a name. Users refer to such sections by position.
    pub(super) fn numbered_entries<S>(&self, table: &Table<S>, sections: &[S]) -> Entries {
        let entry =
            |(number, spec)| (format!("{} {number}", self.name), inline_table(table.diff_entries(spec)));
        (1..).zip(sections).map(entry).collect()
    }
}

pub(super) fn inline_table(entries: impl IntoIterator<Item = (String, String)>) -> String {
    let pairs: Vec<String> = entries.into_iter().map(|(key, value)| format!("{key} = {value}")).collect();
    format!("{{ {} }}", pairs.join(", "))
}

/// Formats a TOML key, with quotes if needed: `db` or `"db:primary"`.
pub(super) fn key_text(name: &impl Display) -> String {
    let name = name.to_string();
    let is_bare = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'));
    if is_bare { name } else { quoted(&name) }
}

pub(super) fn quoted_list(items: &[impl Display]) -> String {
    bracketed(items.iter().map(quoted))
}

pub(super) fn bracketed(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.collect::<Vec<_>>().join(", "))
}

pub(super) fn quoted(value: &impl Display) -> String {
    format!("{:?}", value.to_string())
}
