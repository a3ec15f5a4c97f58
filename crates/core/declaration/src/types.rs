//! Tables of the built-in resource types and their parameters. The parser validates against them, and
//! `steadfast type list` prints them.
//!
//! The tables define only what the file may contain. The behavior of each type is in the resource monitor.

mod builtin;
mod kind;

pub use kind::Kind;
pub(crate) use kind::{ValueError, format_list, is_variable};

use model::TypeName;
use model::desired::Exclusive;
use serde::Serialize;

/// A built-in resource type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ResourceType {
    /// The type name used in the file.
    pub name: &'static str,
    /// A one-sentence description.
    pub summary: &'static str,
    /// The parameters, required ones first.
    pub parameters: &'static [Parameter],
    /// Parameters of which exactly one must be set; empty if there is no such constraint.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub exactly_one: &'static [&'static str],
}

impl ResourceType {
    /// Returns the default value of `exclusive` for resources of this type.
    pub fn default_exclusive(&self) -> Exclusive {
        // A test ensures that all names in the tables are valid. The fallback is the strictest mode.
        TypeName::new(self.name).map_or(Exclusive::Process, |name| Exclusive::default_for(&name))
    }
}

/// A parameter of a built-in type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Parameter {
    /// The key in the file.
    pub name: &'static str,
    /// The type of the value.
    pub kind: Kind,
    /// Whether the parameter is required.
    pub required: bool,
    /// The default, either as a value in the file's notation or as a description.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default: Option<&'static str>,
    /// A one-sentence description.
    pub description: &'static str,
}

/// Returns all built-in types, sorted by name.
pub fn types() -> &'static [ResourceType] {
    builtin::TYPES
}

/// Returns the built-in type with this name.
pub fn resource_type(name: &str) -> Option<&'static ResourceType> {
    types().iter().find(|known| known.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_sorted_and_complete() {
        let names: Vec<&str> = types().iter().map(|kind| kind.name).collect();
        assert!(names.is_sorted(), "{names:?}");
        for kind in types() {
            assert!(TypeName::new(kind.name).is_ok(), "{}", kind.name);
            assert!(kind.summary.ends_with('.'), "{}", kind.name);
            for name in kind.exactly_one {
                assert!(kind.parameters.iter().any(|parameter| parameter.name == *name), "{name}");
            }
            for parameter in kind.parameters {
                let which = format!("{}.{}", kind.name, parameter.name);
                assert!(parameter.description.ends_with('.'), "{which}");
                assert!(
                    !parameter.required || parameter.default.is_none(),
                    "{which}: required, but has a default"
                );
                let common = crate::read::common_keys().any(|key| key == parameter.name);
                assert!(!common, "{which}: every resource has a key of this name");
            }
            assert!(kind.parameters.is_sorted_by_key(|parameter| !parameter.required), "{}", kind.name);
        }
    }

    #[test]
    fn tables_serialize_to_json() {
        let json = serde_json::to_value(resource_type("ip-address").unwrap()).unwrap();
        assert_eq!(json["parameters"][0]["name"], "address");
        assert_eq!(json["parameters"][0]["kind"]["is"], "network");
        assert_eq!(json["parameters"][0]["required"], true);
        assert!(serde_json::to_string(types()).unwrap().contains(r#"{"is":"one-of","words":["nfs","smb"]}"#));
    }

    #[test]
    fn exclusive_defaults_match_contract() {
        let default = |name: &str| resource_type(name).unwrap().default_exclusive();
        assert_eq!(default("ip-address"), Exclusive::Gate);
        assert_eq!(default("dummy"), Exclusive::None);
        assert_eq!(default("web-site"), Exclusive::None);
        assert_eq!(default("process"), Exclusive::Process);
    }
}
