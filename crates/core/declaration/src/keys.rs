//! The table of configuration keys: one row for each key of the cluster configuration and the node configuration.
//!
//! The parser's key checks and hints, the reading of scalar values, the diff, the protocol check, the JSON Schema, the
//! console's forms and `docs/configuration-reference.md` derive from the rows. Checks across keys are code, and so is
//! the reading of values with a syntax of their own or with spans that those checks need.
//!
//! To add a scalar key, add its field to `model` and a row that ends in `.bind(field!(…))`. Then regenerate the schema
//! and the reference with `UPDATE_GOLDEN=1 cargo test -p declaration keys::`.

mod cluster;
mod entries;
mod group;
mod hints;
mod hooks;
mod node_config;
mod resource;
mod scalars;
#[cfg(test)]
mod tests;

pub(crate) use cluster::{AMOUNT_RANGE, DEFAULTS, GROUP_DEFAULTS, RESOURCE_DEFAULTS, TOP_LEVEL, TYPE};
pub use cluster::{CLUSTER, NODE};
pub(crate) use entries::Entries;
pub use group::GROUP;
pub(crate) use group::{CLONES, DRILL, RULE, SCORE_RANGE};
pub(crate) use hints::{headers_for_key, intended_header, is_flag, is_repeated_section};
pub(crate) use hooks::{CHECK, EVENT_ID, HOOK, LEVELS, NOTIFY};
pub(crate) use node_config::NODE_CONFIG;
pub use resource::RESOURCE;
pub(crate) use resource::{PARAMETERS, SECRET_REFERENCE, VARIABLE_NAME};
pub(crate) use scalars::Keyword;

use crate::findings::Findings;
use crate::place::Span;
use crate::read::Section;
use crate::types::Kind;
use scalars::Field;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The type and range of a key's value.
#[derive(Clone, Copy)]
pub enum ValueKind {
    /// A kind that parameters of resource types also have.
    Plain(Kind),
    /// A string whose syntax the reader of the key checks.
    Text,
    /// A string, or a reference to a secret.
    TextOrSecret,
    /// One of the returned strings.
    OneOf(fn() -> Vec<&'static str>),
    /// A string, an integer or a boolean.
    Scalar,
    /// A list of names.
    Names,
    /// A list of names and of lists of alternative names.
    Alternatives,
    List(&'static ValueKind),
    /// A table with user-defined keys.
    Map(&'static ValueKind),
    Either(&'static ValueKind, &'static ValueKind),
    /// A table whose keys the resource type defines.
    Parameters,
    /// A single section.
    Subsection(&'static dyn KeyTable),
    /// An array of sections.
    Subsections(&'static dyn KeyTable),
    /// A section with default values for the named keys of another table.
    DefaultsOf(&'static dyn KeyTable, &'static [&'static str]),
}

const FLAG: ValueKind = ValueKind::Plain(Kind::Flag);
const COMMAND: ValueKind = ValueKind::Plain(Kind::Command);

const fn integer_in(range: RangeInclusive<i64>) -> ValueKind {
    ValueKind::Plain(Kind::Number { min: *range.start(), max: *range.end() })
}

const fn duration_in(range_ms: RangeInclusive<u64>) -> ValueKind {
    ValueKind::Plain(Kind::Duration { min_ms: *range_ms.start(), max_ms: *range_ms.end() })
}

/// The description of a configuration key.
#[derive(Clone, Copy)]
pub struct Key {
    pub name: &'static str,
    pub kind: ValueKind,
    /// One sentence, for the schema and the reference.
    pub summary: &'static str,
    /// Markdown that follows the summary in the reference. Links are relative to `docs/`.
    pub details: &'static str,
    /// The default as Markdown, for the reference.
    pub default: &'static str,
    pub is_required: bool,
    /// The protocol version below which `apply` rejects the key.
    pub protocol_min: Option<u32>,
    /// Present if the console's form for the section has the key.
    pub form: Option<FormField>,
    /// The key that this one follows in a diff, if that differs from the order of the table.
    diff_after: Option<&'static str>,
    /// Whether a diff lists a bound field even if it has its default value.
    is_always_in_diff: bool,
    /// Whether the row only adds entries to a diff, for a key that is declared elsewhere.
    is_diff_only: bool,
}

/// The presentation of a key in a form of the console.
#[derive(Debug, Clone, Copy)]
pub struct FormField {
    /// Fields appear in ascending order of this number.
    pub position: u8,
    /// The help text. It describes the form's notation, which has no quotes or brackets.
    pub help: &'static str,
}

impl Key {
    const fn new(name: &'static str, kind: ValueKind, summary: &'static str) -> Self {
        Self {
            name,
            kind,
            summary,
            details: "",
            default: "none",
            is_required: false,
            protocol_min: None,
            form: None,
            diff_after: None,
            is_always_in_diff: false,
            is_diff_only: false,
        }
    }

    const fn diff_only(name: &'static str) -> Self {
        Self { is_diff_only: true, ..Self::new(name, ValueKind::Text, "") }
    }

    const fn details(self, details: &'static str) -> Self {
        Self { details, ..self }
    }

    const fn defaults_to(self, default: &'static str) -> Self {
        Self { default, ..self }
    }

    const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    const fn requires_protocol(self, version: u32) -> Self {
        Self { protocol_min: Some(version), ..self }
    }

    /// Adds the key to the form, with the summary as its help text.
    const fn in_form(self, position: u8) -> Self {
        self.in_form_with(position, self.summary)
    }

    const fn in_form_with(self, position: u8, help: &'static str) -> Self {
        Self { form: Some(FormField { position, help }), ..self }
    }

    const fn diff_after(self, other: &'static str) -> Self {
        Self { diff_after: Some(other), ..self }
    }

    const fn always_in_diff(self) -> Self {
        Self { is_always_in_diff: true, ..self }
    }

    /// Completes a row whose value the table reads into a field, and lists in diffs.
    const fn bind<S, D>(self, accessor: Accessor<S, D>) -> Row<S, D> {
        Row { key: self, binding: Binding::Field(accessor) }
    }

    /// Completes a row whose value the reader of the section reads. `entries` lists the value for diffs.
    const fn diff_with<S, D>(self, entries: fn(&S, &Key) -> Entries) -> Row<S, D> {
        Row { key: self, binding: Binding::Custom(entries) }
    }

    /// Completes a row that has no entry of its own in diffs, such as the name that identifies a section.
    const fn without_diff<S, D>(self) -> Row<S, D> {
        self.diff_with(|_, _| Entries::new())
    }
}

/// The location of a key's value in the specification `S` and in the parser's destination `D`.
struct Accessor<S, D> {
    get: fn(&S) -> &dyn Field,
    get_mut: fn(&mut D) -> &mut dyn Field,
}

/// Creates the accessor of a field of the specification, or of its `policy`.
macro_rules! field {
    (policy.$name:ident) => {
        super::Accessor { get: |spec| &spec.policy.$name, get_mut: |policy| &mut policy.$name }
    };
    ($name:ident) => {
        super::Accessor { get: |spec| &spec.$name, get_mut: |spec| &mut spec.$name }
    };
}
use field;

enum Binding<S, D> {
    Field(Accessor<S, D>),
    Custom(fn(&S, &Key) -> Entries),
}

struct Row<S, D> {
    key: Key,
    binding: Binding<S, D>,
}

impl<S, D> Row<S, D> {
    fn diff_entries(&self, spec: &S) -> Entries {
        match &self.binding {
            Binding::Custom(entries) => entries(spec, &self.key),
            Binding::Field(accessor) => {
                let field = (accessor.get)(spec);
                self.key
                    .raw_entry((self.key.is_always_in_diff || !field.is_default()).then(|| field.to_toml()))
            }
        }
    }
}

/// The keys of one kind of section, in the order in which messages list them.
///
/// `S` is the specification that the section describes, and `D` is the part of it that bound fields are read into. They
/// differ for groups and resources, whose policy is also checked if an invalid name leaves them without a specification.
pub struct Table<S: 'static, D: 'static = S> {
    header: &'static str,
    rows: &'static [Row<S, D>],
}

/// A [`Table`] without the types of its accessors.
pub trait KeyTable: Sync {
    /// The section header with its brackets; empty for the top level of a file and for inline tables.
    fn header(&self) -> &'static str;
    fn keys(&self) -> Vec<&'static Key>;
}

impl<S, D> KeyTable for Table<S, D> {
    fn header(&self) -> &'static str {
        self.header
    }

    fn keys(&self) -> Vec<&'static Key> {
        self.rows.iter().map(|row| &row.key).filter(|key| !key.is_diff_only).collect()
    }
}

impl<S, D> Table<S, D> {
    pub(crate) fn key_names(&self) -> Vec<&'static str> {
        self.keys().into_iter().map(|key| key.name).collect()
    }

    pub(crate) fn has_key(&self, name: &str) -> bool {
        self.rows.iter().any(|row| row.key.name == name && !row.key.is_diff_only)
    }

    /// Reads all bound fields, and returns the spans of the valid values by key. A field whose key is absent or invalid
    /// keeps its value.
    pub(crate) fn read_fields(
        &self,
        section: &Section<'_>,
        destination: &mut D,
        findings: &mut Findings<'_>,
    ) -> BTreeMap<&'static str, Span> {
        let mut spans = BTreeMap::new();
        for Row { key, binding } in self.rows {
            if let Binding::Field(accessor) = binding
                && let Some(value) = section.get(key.name)
                && (accessor.get_mut)(destination).read_from(section, key, findings)
            {
                spans.insert(key.name, value.span());
            }
        }
        spans
    }

    /// Lists the keys and values of `spec`. Different specifications must have different entries, or a change would not
    /// be reported.
    pub(crate) fn diff_entries(&self, spec: &S) -> Entries {
        let mut ranked = Vec::new();
        for (index, row) in self.rows.iter().enumerate() {
            for entry in row.diff_entries(spec) {
                let position_of = |name| self.rows.iter().position(|other| other.key.name == name);
                let anchor = row.key.diff_after.and_then(position_of);
                ranked.push(((anchor.unwrap_or(index), anchor.is_some()), entry));
            }
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, entry)| entry).collect()
    }

    /// Returns the keys that one of `specs` sets and protocol `version` lacks, each with the version that it requires.
    pub(crate) fn unsupported_keys<'s>(
        &self,
        specs: &(impl Iterator<Item = &'s S> + Clone),
        version: u32,
    ) -> Vec<(&'static Key, u32)> {
        let unsupported = self.rows.iter().filter_map(|row| {
            let required = row.key.protocol_min.filter(|required| version < *required)?;
            specs.clone().any(|spec| !row.diff_entries(spec).is_empty()).then_some((&row.key, required))
        });
        unsupported.collect()
    }
}
