//! Validation of values against the parameters of the built-in types, which [`model::catalogue`] defines.

mod kind;

pub(crate) use kind::{ReadValue, ValueError, format_list, is_variable};
pub use model::catalogue::{Kind, Parameter, ResourceType, resource_type, types};

#[cfg(test)]
mod tests {
    use super::*;
    use model::TypeName;
    use model::desired::Exclusive;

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
                let common = crate::keys::RESOURCE.has_key(parameter.name);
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
        let default = |name: &str| resource_type(name).unwrap().facts.default_exclusive;
        assert_eq!(default("ip-address"), Exclusive::Gate);
        assert_eq!(default("dummy"), Exclusive::None);
        assert_eq!(default("web-site"), Exclusive::None);
        assert_eq!(default("process"), Exclusive::Process);
    }
}
