//! The metadata that a resource type provides about itself.

use crate::verb::Verb;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The description of a type, with its parameters and verbs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeDescription {
    /// The type name in the cluster configuration.
    pub name: String,
    /// The version that the type reports.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub version: String,
    /// A one-line summary.
    #[serde(default)]
    pub summary: String,
    /// The full description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// The parameters, in the order in which the type lists them.
    #[serde(default)]
    pub parameters: Vec<Parameter>,
    /// The supported verbs, each with its recommended timeout in milliseconds, if any.
    #[serde(default)]
    pub verbs: BTreeMap<Verb, Option<u64>>,
    /// Whether its instances have primary and replica roles.
    #[serde(default)]
    pub promotable: bool,
    /// The cluster queries that the type makes but that are not supported. If there are any, the type cannot be used.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unanswered: Vec<String>,
}

/// A parameter of a type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parameter {
    /// The parameter name.
    pub name: String,
    /// The kind of value.
    pub kind: Kind,
    /// Whether the parameter is required.
    #[serde(default)]
    pub required: bool,
    /// The default value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<String>,
    /// Whether two instances with the same value would conflict.
    #[serde(default)]
    pub unique: bool,
    /// Whether [`Verb::Reload`] can apply a change while the resource runs.
    #[serde(default)]
    pub reloadable: bool,
    /// A one-line summary.
    #[serde(default)]
    pub summary: String,
    /// The parameter that replaces this deprecated one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<String>,
}

/// The kind of a parameter's value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "kebab-case")]
pub enum Kind {
    /// Any string.
    Text,
    /// An integer.
    Number,
    /// `true` or `false`, or a synonym that agents accept.
    Flag,
    /// A duration. A number without a unit means seconds.
    Duration,
    /// An enumeration.
    OneOf {
        /// The allowed values.
        words: Vec<String>,
    },
}

#[cfg(test)]
crate::golden::formats!("metadata": TypeDescription, Parameter, Kind);
