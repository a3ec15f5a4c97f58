//! The form fields: the configuration keys that each form edits, with their help texts.

use api::ParameterInfo;
use declaration::Kind;
use declaration::edit::{Section, Shape};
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

/// The key, the value's shape, the space-separated choices, and the help text.
type FieldSpec = (&'static str, Shape, &'static str, &'static str);

const NAME_FIELD: FieldSpec = ("name", Shape::Text, "", "Letters, digits and hyphens.");

/// Keys of `[cluster]`.
const CLUSTER_FIELDS: [FieldSpec; 3] = [
    (
        "profile",
        Shape::Text,
        "default fast patient dedicated",
        "A node is considered lost after 1.4 s, 0.3 s, 10 s or 70 ms without a heartbeat, respectively.",
    ),
    (
        "when_none_ready",
        Shape::Text,
        "best_effort stay",
        "Whether a group starts if no node has its validated components.",
    ),
    ("assume_pause_below", Shape::Text, "", "The longest expected pause of a virtual machine, such as `5s`."),
];

/// Keys of `[[node]]`.
const NODE_FIELDS: [FieldSpec; 2] = [
    ("fence", Shape::Lines, "", "The files of the node's fence devices, created by root on the other nodes."),
    ("failure_domain", Shape::Text, "", "The rack, room or hypervisor whose failure takes this node down."),
];

/// Keys of `[[group]]`.
const GROUP_FIELDS: [FieldSpec; 9] = [
    ("description", Shape::Text, "", "A one-line description of the group."),
    ("preferred_owners", Shape::Names, "", "The preferred nodes, most preferred first."),
    ("possible_owners", Shape::Names, "", "The only nodes that may run the group. Default: all."),
    (
        "failback",
        Shape::Text,
        "",
        "When the group returns to a preferred node: `never`, `immediate`, or hours such as `22-04`.",
    ),
    ("priority", Shape::Literal, "", "Groups with a higher priority are placed first."),
    ("runs_with", Shape::Names, "", "Groups that must run on the same node."),
    ("never_with", Shape::Names, "", "Groups that must not run on the same node."),
    ("start_after", Shape::Names, "", "Groups that must be online first; `a or b` accepts either."),
    ("restarts", Shape::Text, "", "Restarts on the same node before a failover. Default: `3 in 15m`."),
];

/// Keys of every `[[group.resource]]`.
const RESOURCE_FIELDS: [FieldSpec; 5] = [
    (
        "depends_on",
        Shape::Names,
        "",
        "Resources in the same group that must start first. Default: the disks and addresses.",
    ),
    ("on_fail", Shape::Text, "restart failover demote ignore stop block drain", "The action on failure."),
    ("optional", Shape::Literal, "true false", "Whether the group keeps running without this resource."),
    ("online_within", Shape::Text, "", "The start timeout. Default: `3m`."),
    ("offline_within", Shape::Text, "", "The stop timeout. Default: `1m`."),
];

fn field_from_spec(&(key, shape, choices, help): &FieldSpec) -> Field {
    let choices = choices.split_whitespace().collect();
    Field {
        key: key.to_owned(),
        shape,
        value: String::new(),
        help: help.to_owned(),
        choices,
        is_required: key == NAME_FIELD.0,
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
    let (shape, choices) = match parameter.kind {
        Kind::Texts | Kind::Variables | Kind::Command | Kind::Arguments => (Shape::Lines, Vec::new()),
        Kind::Number { .. } => (Shape::Literal, Vec::new()),
        Kind::Flag => (Shape::Literal, vec!["true", "false"]),
        Kind::OneOf { words } => (Shape::Text, words.to_vec()),
        _ => (Shape::Text, Vec::new()),
    };
    let help = help_with_default(parameter.description, parameter.default);
    Field {
        key: parameter.name.to_owned(),
        shape,
        value: String::new(),
        help,
        choices,
        is_required: parameter.required,
    }
}

fn agent_field(parameter: &ParameterInfo) -> Field {
    let help = help_with_default(&parameter.summary, parameter.default.as_deref());
    let is_required = parameter.required && parameter.default.is_none();
    Field { key: format!("parameters.{}", parameter.name), help, is_required, ..field_from_spec(&NAME_FIELD) }
}

/// Returns the fields of a form, without values. `described` lists the parameters of an agent or a plug-in.
pub fn fields(target: &Target, described: &[ParameterInfo]) -> Vec<Field> {
    let mut fields: Vec<Field> = target.is_new().then(|| field_from_spec(&NAME_FIELD)).into_iter().collect();
    match declaration::resource_type(&target.kind) {
        Some(built_in) => fields.extend(built_in.parameters.iter().map(built_in_field)),
        None => fields
            .extend(described.iter().filter(|parameter| parameter.replaced_by.is_none()).map(agent_field)),
    }
    let rows: &[FieldSpec] = match target.section {
        SectionKind::Cluster => &CLUSTER_FIELDS,
        SectionKind::Node => &NODE_FIELDS,
        SectionKind::Group => &GROUP_FIELDS,
        SectionKind::Resource => &RESOURCE_FIELDS,
    };
    fields.extend(rows.iter().map(field_from_spec));
    fields
}
