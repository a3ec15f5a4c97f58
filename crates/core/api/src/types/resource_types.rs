//! Resource types, and where they can be used.

use super::UnresponsiveNode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Query parameters for listing resource types.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub struct TypeQuery {
    /// Include the parameters and other metadata. This runs every agent, which takes several seconds if there
    /// are many.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub described: Option<bool>,
}

/// The resource types of all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Types {
    /// The types, sorted by name.
    pub types: Vec<ResourceTypeInfo>,
    /// The nodes that did not respond. The types that they can run are unknown.
    pub silent: Vec<UnresponsiveNode>,
}

/// A resource type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = TypeShown)]
pub struct ResourceTypeInfo {
    /// The type name.
    pub name: String,
    /// The availability of the type, keyed by node.
    pub nodes: BTreeMap<String, TypeOnNode>,
    /// The parameters; null if metadata was not requested or is unavailable.
    pub parameters: Option<Vec<ParameterInfo>>,
    /// A one-line description; null if metadata was not requested or is unavailable.
    pub summary: Option<String>,
    /// The full description; null if metadata was not requested or is unavailable.
    pub description: Option<String>,
    /// The version of the type; null if metadata was not requested or is unavailable.
    pub version: Option<String>,
    /// The supported operations, each with its suggested timeout in milliseconds, if it has one.
    pub verbs: BTreeMap<String, Option<u64>>,
    /// Whether instances have primary and replica roles.
    pub promotable: bool,
}

/// The availability of a resource type on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TypeOnNode {
    /// Whether the node can use the type. For a node that did not respond, this is the last reported value.
    /// Null if unknown.
    pub loadable: Option<bool>,
    /// The reason why the type is unavailable, or why its availability is unknown or uncertain.
    pub reason: Option<String>,
}

/// A parameter of a type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ParameterShown)]
pub struct ParameterInfo {
    /// The parameter name.
    pub name: String,
    /// The value type: `text`, `number`, `flag`, `duration`, or `one of` followed by the allowed values.
    pub kind: String,
    /// Whether the parameter is required.
    pub required: bool,
    /// The default value.
    pub default: Option<String>,
    /// Whether two resources with the same value would conflict.
    pub unique: bool,
    /// A one-line description.
    pub summary: String,
    /// A newer parameter to use instead of it.
    pub replaced_by: Option<String>,
}

#[cfg(test)]
crate::golden::formats!("resource-types": TypeQuery);
