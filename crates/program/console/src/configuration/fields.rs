//! The form fields: the configuration keys and parameters that each form edits.

use api::ParameterInfo;
use declaration::Kind;
use declaration::edit::{Section, Shape};
use declaration::keys::{self, KeyTable, ValueKind};
use serde::Deserialize;

/// The kind of section that a form edits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SectionKind {
    /// `[cluster]`.
    Cluster,
    /// `[[node]]`.
    Node,
    /// `[[group]]`.
    Group,
    /// `[[group.resource]]`.
    Resource,
}

/// The configuration section that a form edits, parsed from the query string.
#[derive(Debug, Clone, Deserialize)]
pub struct Target {
    /// The kind of section.
    pub section: SectionKind,
    /// The group of a resource.
    #[serde(default)]
    pub group: String,
    /// The section's name; empty for a new section.
    #[serde(default)]
    pub name: String,
    /// The type of a resource.
    #[serde(default, rename = "type")]
    pub kind: String,
}

impl Target {
    /// Whether the form adds the section.
    pub fn is_new(&self) -> bool {
        self.name.is_empty() && self.section != SectionKind::Cluster
    }

    /// Returns the section of this kind with the given name.
    pub fn section_named<'n>(&'n self, name: &'n str) -> Section<'n> {
        match self.section {
            SectionKind::Cluster => Section::Cluster,
            SectionKind::Node => Section::Node(name),
            SectionKind::Group => Section::Group(name),
            SectionKind::Resource => Section::Resource(&self.group, name),
        }
    }
}

/// A field of a form.
#[derive(Debug, Clone)]
pub struct Field {
    /// The key in the file; `parameters.NAME` for a parameter of an agent.
    pub key: String,
    /// The type of the value.
    pub shape: Shape,
    /// The current value, as text.
    pub value: String,
    pub(super) help: String,
    /// The allowed values; empty for free-form input.
    pub(super) choices: Vec<&'static str>,
    pub(super) is_required: bool,
}

impl Field {
    /// Creates a field without a value.
    fn new(key: &str, kind: ValueKind, help: &str, is_required: bool) -> Self {
        let (shape, choices) = match kind {
            ValueKind::Plain(Kind::Texts | Kind::Variables | Kind::Command | Kind::Arguments) => {
                (Shape::Lines, Vec::new())
            }
            ValueKind::Plain(Kind::Number { .. }) => (Shape::Literal, Vec::new()),
            ValueKind::Plain(Kind::Flag) => (Shape::Literal, vec!["true", "false"]),
            ValueKind::Plain(Kind::OneOf { words }) => (Shape::Text, words.to_vec()),
            ValueKind::OneOf(words) => (Shape::Text, words()),
            ValueKind::Names | ValueKind::Alternatives => (Shape::Names, Vec::new()),
            _ => (Shape::Text, Vec::new()),
        };
        Self { key: key.to_owned(), shape, value: String::new(), help: help.to_owned(), choices, is_required }
    }
}

fn help_with_default(help: &str, default: Option<&str>) -> String {
    let default = default
        .filter(|value| !value.is_empty())
        .map(|value| format!(" Default: `{value}`."))
        .unwrap_or_default();
    format!("{}.{default}", help.trim_end_matches('.'))
}

fn built_in_field(parameter: &declaration::Parameter) -> Field {
    let help = help_with_default(parameter.description, parameter.default);
    Field::new(parameter.name, ValueKind::Plain(parameter.kind), &help, parameter.required)
}

fn agent_field(parameter: &ParameterInfo) -> Field {
    let help = help_with_default(&parameter.summary, parameter.default.as_deref());
    let is_required = parameter.required && parameter.default.is_none();
    Field::new(&format!("parameters.{}", parameter.name), ValueKind::Text, &help, is_required)
}

/// Returns the fields of a form, without values. `described` lists the parameters of an agent or a plug-in.
pub fn fields(target: &Target, described: &[ParameterInfo]) -> Vec<Field> {
    let name = || Field::new("name", ValueKind::Text, "Letters, digits and hyphens.", true);
    let mut fields: Vec<Field> = target.is_new().then(name).into_iter().collect();
    match declaration::resource_type(&target.kind) {
        Some(built_in) => fields.extend(built_in.parameters.iter().map(built_in_field)),
        None => fields
            .extend(described.iter().filter(|parameter| parameter.replaced_by.is_none()).map(agent_field)),
    }
    let keys = match target.section {
        SectionKind::Cluster => keys::CLUSTER.keys(),
        SectionKind::Node => keys::NODE.keys(),
        SectionKind::Group => keys::GROUP.keys(),
        SectionKind::Resource => keys::RESOURCE.keys(),
    };
    let mut in_form: Vec<_> = keys.into_iter().filter_map(|key| Some((key, key.form?))).collect();
    in_form.sort_by_key(|(_, form)| form.position);
    fields
        .extend(in_form.iter().map(|(key, form)| Field::new(key.name, key.kind, form.help, key.is_required)));
    fields
}
