//! Parses `--set NAME=VALUE` and validates it against the parameters of the type.

use crate::failure::CliError;
use model::desired::Value;
use resource_api::{Kind, TypeDescription};
use std::collections::BTreeMap;

/// Parses `NAME=VALUE`.
pub(super) fn parse_assignment(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE, such as ip=10.0.0.100".to_owned()),
    }
}

/// Converts the `--set` options to typed parameters and validates them.
pub(super) fn parse_parameters(
    set: &[(String, String)],
    description: &TypeDescription,
) -> Result<BTreeMap<String, Value>, CliError> {
    let mut given = BTreeMap::new();
    for (name, text) in set {
        let kind = description.parameters.iter().find(|known| known.name == *name).map(|known| &known.kind);
        if given.insert(name.clone(), parse_value(text, kind)).is_some() {
            return Err(CliError::usage(format!("`{name}` is set twice")));
        }
    }
    let problems = description.check(&given);
    if problems.is_empty() {
        return Ok(given);
    }
    let failure = CliError::usage(format!("invalid parameters for {}", description.name));
    let failure = problems.into_iter().fold(failure, CliError::because);
    Err(failure.next(format!("steadfast type show {}, which lists its parameters", description.name)))
}

/// Types a value as the cluster configuration would: a list if it is written as one, a number or a flag if the
/// parameter has that kind, otherwise text.
fn parse_value(text: &str, kind: Option<&Kind>) -> Value {
    #[derive(serde::Deserialize)]
    struct Line {
        list: Vec<String>,
    }
    if text.starts_with('[')
        && let Ok(Line { list }) = toml::from_str(&format!("list = {text}"))
    {
        return Value::List(list);
    }
    match (kind, text.parse(), text.parse()) {
        (Some(Kind::Number), Ok(number), _) => Value::Number(number),
        (Some(Kind::Flag), _, Ok(flag)) => Value::Flag(flag),
        _ => Value::Text(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::Parameter;

    #[test]
    fn values_are_typed_as_in_cluster_configuration() {
        assert_eq!(
            parse_value("[\"a\", \"b c\"]", Some(&Kind::Text)),
            Value::List(vec!["a".into(), "b c".into()])
        );
        assert_eq!(parse_value("[fe80::1]", Some(&Kind::Text)), Value::Text("[fe80::1]".into()));
        assert_eq!(parse_value("24", Some(&Kind::Number)), Value::Number(24));
        assert_eq!(parse_value("24", Some(&Kind::Text)), Value::Text("24".into()));
        assert_eq!(parse_value("true", Some(&Kind::Flag)), Value::Flag(true));
        assert_eq!(parse_value("yes", Some(&Kind::Flag)), Value::Text("yes".into()));
    }

    #[test]
    fn invalid_parameter_is_usage_error_with_suggestion() {
        let parameter = Parameter {
            name: "cidr_netmask".to_owned(),
            kind: Kind::Number,
            required: false,
            default: None,
            unique: false,
            reloadable: false,
            summary: String::new(),
            replaced_by: None,
        };
        let description = TypeDescription {
            name: "t".to_owned(),
            version: String::new(),
            summary: String::new(),
            description: String::new(),
            parameters: vec![parameter],
            verbs: BTreeMap::new(),
            promotable: false,
            unanswered: Vec::new(),
        };
        let refused = |name: &str, value: &str| {
            let failure = parse_parameters(&[(name.to_owned(), value.to_owned())], &description).unwrap_err();
            assert_eq!(failure.exit(), crate::exit::Exit::Usage);
            failure.render()
        };
        assert!(refused("cidr_netmsk", "24").contains("`cidr_netmask`"));
        assert!(refused("cidr_netmask", "wide").contains("must be an integer"));
        assert!(parse_assignment("ip").is_err() && parse_assignment("=x").is_err());
        assert_eq!(parse_assignment("a=b=c").unwrap(), ("a".to_owned(), "b=c".to_owned()));
    }
}
