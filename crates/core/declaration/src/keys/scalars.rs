//! Reads and formats the types of fields that a row can be bound to.

use super::entries::{quoted, quoted_list};
use super::{Key, ValueKind};
use crate::findings::Findings;
use crate::read::{Section, read_list, read_stall_policy, read_text};
use crate::types::Kind;
use model::desired::{
    Day, Exclusive, FailureLimit, FormerName, HookState, MultipleActivePolicy, OnFail, OnPublish, Profile,
    SeparationScope, StallPolicy, WebhookFormat, WhenNoneReady, WithoutQuorum,
};
use model::{AbsolutePath, ConfigDuration, GroupName};

/// A field that holds the value of one key.
pub(super) trait Field {
    /// Stores the value of `key`. Returns `false` if it is absent, or invalid and therefore reported.
    fn read_from(&mut self, section: &Section<'_>, key: &Key, findings: &mut Findings<'_>) -> bool;
    fn is_default(&self) -> bool;
    fn to_toml(&self) -> String;
}

impl<T: FieldValue + Default + PartialEq> Field for T {
    fn read_from(&mut self, section: &Section<'_>, key: &Key, findings: &mut Findings<'_>) -> bool {
        T::read_value(section, key, findings).map(|value| *self = value).is_some()
    }

    fn is_default(&self) -> bool {
        *self == T::default()
    }

    fn to_toml(&self) -> String {
        self.format_value()
    }
}

/// The conversion of a type from and to the file's notation. A test checks that each row's kind fits its field.
pub(super) trait FieldValue: Sized {
    fn read_value(section: &Section<'_>, key: &Key, findings: &mut Findings<'_>) -> Option<Self>;
    fn format_value(&self) -> String;
}

impl<T: FieldValue> FieldValue for Option<T> {
    fn read_value(section: &Section<'_>, key: &Key, findings: &mut Findings<'_>) -> Option<Self> {
        T::read_value(section, key, findings).map(Some)
    }

    fn format_value(&self) -> String {
        self.as_ref().map(T::format_value).unwrap_or_default()
    }
}

/// Implements `FieldValue` for the listed types with a formatting function and a reading expression.
macro_rules! field_value {
    ([$($type:ty),+], $format:expr, |$section:ident, $key:ident, $findings:ident| $read:expr) => {$(
        impl FieldValue for $type {
            fn read_value($section: &Section<'_>, $key: &Key, $findings: &mut Findings<'_>) -> Option<Self> {
                $read
            }

            fn format_value(&self) -> String {
                $format(self)
            }
        }
    )+};
}

field_value!([bool], Self::to_string, |section, key, findings| Some(section.flag(key.name, findings)?.value));
field_value!([i32, u32], Self::to_string, |section, key, findings| {
    let ValueKind::Plain(Kind::Number { min, max }) = key.kind else { return None };
    Some(section.number(key.name, min..=max, findings)?.value)
});
// A `u64` is a duration in milliseconds.
field_value!([u64], |ms: &u64| quoted(&ConfigDuration(*ms)), |section, key, findings| {
    let ValueKind::Plain(Kind::Duration { min_ms, max_ms }) = key.kind else { return None };
    Some(section.duration(key.name, min_ms..=max_ms, findings)?.value)
});
field_value!([String], quoted, |section, key, findings| {
    let ValueKind::Plain(kind) = key.kind else { return None };
    read_text(section, key.name, kind, findings)
});
field_value!([Vec<String>], quoted_list, |section, key, findings| {
    let ValueKind::Plain(kind) = key.kind else { return None };
    read_list(section, key.name, kind, findings)
});
field_value!([FailureLimit], quoted, |section, key, findings| Some(section.limit(key.name, findings)?.value));
field_value!([StallPolicy], quoted, |section, key, findings| read_stall_policy(section, key.name, findings));
field_value!([AbsolutePath, FormerName, GroupName], quoted, |section, key, findings| {
    Some(section.parsed(key.name, findings)?.value)
});

/// An enumeration that is written as one of a fixed set of strings.
pub(crate) trait Keyword: Copy + PartialEq {
    /// The strings with their values, in the order in which messages list them.
    fn keyword_values() -> Vec<(&'static str, Self)>;

    fn keywords() -> Vec<&'static str> {
        Self::keyword_values().into_iter().map(|(word, _)| word).collect()
    }
}

impl<T: Keyword> FieldValue for T {
    fn read_value(section: &Section<'_>, key: &Key, findings: &mut Findings<'_>) -> Option<Self> {
        section.one_of(key.name, &T::keyword_values(), findings)
    }

    fn format_value(&self) -> String {
        let found = T::keyword_values().into_iter().find(|(_, value)| value == self);
        found.map(|(word, _)| quoted(&word)).unwrap_or_default()
    }
}

macro_rules! keywords {
    ([$($type:ty),+], $values:expr) => {$(
        impl Keyword for $type {
            fn keyword_values() -> Vec<(&'static str, Self)> {
                $values.to_vec()
            }
        }
    )+};
}

keywords!(
    [Day, HookState, OnFail, OnPublish, Profile, WebhookFormat, WhenNoneReady, WithoutQuorum],
    Self::ALL.map(|value| (value.as_str(), value))
);
keywords!([Exclusive], [Self::Gate, Self::Process, Self::None].map(|value| (value.as_str(), value)));
keywords!([SeparationScope], [("node", Self::Node), ("failure_domain", Self::FailureDomain)]);
keywords!(
    [MultipleActivePolicy],
    [("stop_all", Self::StopAll), ("keep_owner", Self::KeepOwner), ("block", Self::Block)]
);
