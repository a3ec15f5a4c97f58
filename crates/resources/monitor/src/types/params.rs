//! Describes and parses the parameters of built-in resource types.
//!
//! The daemon validates parameters when the cluster configuration is applied. They are validated again here, because
//! a daemon of another version or a test client may send anything, and must get an error in response. Defaults and
//! ranges come from the catalogue.

use crate::kind::Future;
use model::catalogue::{self, OnChange};
use model::desired::{Value, parse_duration};
use resource_api::{Failure, Instance, Kind, Outcome, Parameter, TypeDescription, Verb};
use std::time::Duration;

/// The verbs that every built-in type implements.
pub(super) const VERBS: [Verb; 7] = [
    Verb::Validate,
    Verb::Probe,
    Verb::Online,
    Verb::Offline,
    Verb::Terminate,
    Verb::LooksAlive,
    Verb::IsAlive,
];

/// Builds the description of a built-in type.
pub(super) fn type_description(name: &str, summary: &str, parameters: Vec<Parameter>) -> TypeDescription {
    TypeDescription {
        name: name.to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        summary: summary.to_owned(),
        description: String::new(),
        parameters,
        verbs: VERBS.into_iter().map(|verb| (verb, None)).collect(),
        promotable: false,
        unanswered: Vec::new(),
    }
}

/// Builds the description of a built-in type from its entry in the catalogue.
pub(super) fn describe(name: &str) -> Future<Result<TypeDescription, String>> {
    let description = catalogue::resource_type(name).map(|entry| {
        let parameters = entry.parameters.iter().map(describe_parameter).collect();
        let mut description = type_description(name, entry.summary, parameters);
        if entry.parameters.iter().any(|parameter| parameter.on_change == OnChange::Reload) {
            description.verbs.insert(Verb::Reload, None);
        }
        if entry.facts.replica_tracking.is_some() {
            description.verbs.extend([(Verb::Promote, None), (Verb::Demote, None)]);
            description.promotable = true;
        }
        description
    });
    Box::pin(std::future::ready(description.ok_or_else(|| format!("type `{name}` is not in the catalogue"))))
}

fn describe_parameter(parameter: &catalogue::Parameter) -> Parameter {
    Parameter {
        name: parameter.name.to_owned(),
        kind: match parameter.kind {
            catalogue::Kind::Flag => Kind::Flag,
            catalogue::Kind::Number { .. } => Kind::Number,
            catalogue::Kind::Duration { .. } => Kind::Duration,
            catalogue::Kind::OneOf { words } => {
                Kind::OneOf { words: words.iter().map(|word| (*word).to_owned()).collect() }
            }
            _ => Kind::Text,
        },
        required: parameter.required,
        default: parameter.default.map(str::to_owned),
        unique: parameter.is_unique,
        reloadable: parameter.on_change != OnChange::Restart,
        summary: parameter.description.to_owned(),
        replaced_by: None,
    }
}

/// Returns the failure for a parameter that is invalid on every node. `why` follows the name in the message.
pub(super) fn invalid_parameter(name: &str, why: &str) -> Outcome {
    Outcome::failed(Failure::NotConfigured, format!("`{name}` {why}"))
}

/// Reads an optional string parameter, which must not be empty or contain NUL.
pub(super) fn optional_string<'a>(instance: &'a Instance, name: &str) -> Result<Option<&'a str>, Outcome> {
    match instance.parameters.get(name) {
        None => Ok(None),
        Some(Value::Text(text)) if !text.is_empty() && !text.contains('\0') => Ok(Some(text)),
        Some(_) => Err(invalid_parameter(name, "must be a non-empty string")),
    }
}

/// Reads a required string parameter.
pub(super) fn required_string<'a>(instance: &'a Instance, name: &str) -> Result<&'a str, Outcome> {
    optional_string(instance, name)?.ok_or_else(|| invalid_parameter(name, "is missing"))
}

/// Reads a list of strings. The list is empty if the parameter is not set.
pub(super) fn string_list<'a>(instance: &'a Instance, name: &str) -> Result<&'a [String], Outcome> {
    match instance.parameters.get(name) {
        None => Ok(&[]),
        Some(Value::List(list)) if list.iter().all(|text| !text.contains('\0')) => Ok(list),
        Some(_) => {
            Err(invalid_parameter(name, "must be a list of strings, such as [\"/usr/bin/sleep\", \"60\"]"))
        }
    }
}

/// Reads a string parameter whose default in the catalogue is a value, not a description.
pub(super) fn string_or_default<'a>(instance: &'a Instance, name: &str) -> Result<&'a str, Outcome> {
    let text = optional_string(instance, name)?.or_else(|| instance.kind.find_parameter(name)?.default);
    text.ok_or_else(|| invalid_parameter(name, "is missing"))
}

/// Reads a duration such as `10s`, or its default.
pub(super) fn duration(instance: &Instance, name: &str) -> Result<Duration, Outcome> {
    parse_duration(string_or_default(instance, name)?)
        .ok_or_else(|| invalid_parameter(name, "must be a duration, such as \"10s\""))
}

/// Reads a flag, or its default. It is `false` if it has neither.
pub(super) fn flag(instance: &Instance, name: &str) -> Result<bool, Outcome> {
    match instance.parameters.get(name) {
        None => Ok(default_value(instance, name)),
        Some(Value::Flag(flag)) => Ok(*flag),
        Some(_) => Err(invalid_parameter(name, "must be true or false")),
    }
}

/// Reads a non-negative integer, or its default. It is 0 if it has neither.
pub(super) fn number(instance: &Instance, name: &str) -> Result<u32, Outcome> {
    match instance.parameters.get(name) {
        None => Ok(default_value(instance, name)),
        Some(Value::Number(number)) => {
            u32::try_from(*number).map_err(|_| invalid_parameter(name, "is out of range"))
        }
        Some(_) => Err(invalid_parameter(name, "must be an integer")),
    }
}

/// Reads a [`number`] and checks its minimum, for parameters whose maximum the monitor does not rely on.
pub(super) fn number_with_minimum(instance: &Instance, name: &str) -> Result<u32, Outcome> {
    let (min, _) = number_range(instance, name);
    match number(instance, name)? {
        number if i64::from(number) < min => Err(invalid_parameter(name, &format!("must be at least {min}"))),
        number => Ok(number),
    }
}

/// Checks a number against the range of its parameter. In the message, the range follows `why`.
pub(super) fn check_range<T: TryFrom<u32>>(
    instance: &Instance,
    name: &str,
    number: u32,
    why: &str,
) -> Result<T, Outcome> {
    let (min, max) = number_range(instance, name);
    let valid = T::try_from(number).ok().filter(|_| (min..=max).contains(&i64::from(number)));
    valid.ok_or_else(|| invalid_parameter(name, &format!("{why} from {min} to {max}")))
}

fn default_value<T: std::str::FromStr + Default>(instance: &Instance, name: &str) -> T {
    let parameter = instance.kind.find_parameter(name);
    debug_assert!(parameter.is_some(), "the entry of `{}` has no `{name}`", instance.kind);
    parameter.and_then(catalogue::Parameter::parse_default).unwrap_or_default()
}

fn number_range(instance: &Instance, name: &str) -> (i64, i64) {
    match instance.kind.find_parameter(name).map(|parameter| parameter.kind) {
        Some(catalogue::Kind::Number { min, max }) => (min, max),
        _ => (0, u32::MAX.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use resource_api::ResourceId;

    fn instance(kind: &str) -> Instance {
        Instance {
            id: ResourceId { group: "g".parse().unwrap(), resource: "r".parse().unwrap() },
            kind: kind.parse().unwrap(),
            parameters: Default::default(),
            checks: Default::default(),
            reserved: false,
        }
    }

    #[test]
    fn omitted_parameters_have_the_defaults_of_their_type() {
        assert_eq!(duration(&instance("process"), "stop_timeout"), Ok(Duration::from_secs(30)));
        assert_eq!(duration(&instance("container"), "stop_timeout"), Ok(Duration::from_secs(10)));
        assert_eq!(string_or_default(&instance("postgresql"), "user"), Ok("postgres"));
        assert_eq!(number(&instance("postgresql"), "port"), Ok(5432));
        assert_eq!(number(&instance("web-site"), "health_status"), Ok(0));
        assert_eq!(flag(&instance("physical-disk"), "check"), Ok(true));
        assert_eq!(flag(&instance("container"), "stay_with_volumes"), Ok(true));
    }

    #[test]
    fn ranges_include_their_bounds() {
        let check = |status| check_range::<u16>(&instance("web-site"), "health_status", status, "must be");
        assert_eq!((check(100), check(599)), (Ok(100), Ok(599)));
        for status in [99, 600, 65_736] {
            assert_eq!(check(status), Err(invalid_parameter("health_status", "must be from 100 to 599")));
        }
    }
}
