//! Describes and parses the parameters of built-in resource types.
//!
//! The daemon validates parameters when the cluster configuration is applied. They are validated again here, because
//! a daemon of another version or a test client may send anything, and must get an error in response.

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

/// Reads a duration such as `10s`.
pub(super) fn duration(instance: &Instance, name: &str, default: Duration) -> Result<Duration, Outcome> {
    match optional_string(instance, name)? {
        None => Ok(default),
        Some(text) => {
            parse_duration(text).ok_or_else(|| invalid_parameter(name, "must be a duration, such as \"10s\""))
        }
    }
}

/// Reads a non-negative integer.
pub(super) fn number(instance: &Instance, name: &str, default: u32) -> Result<u32, Outcome> {
    match instance.parameters.get(name) {
        None => Ok(default),
        Some(Value::Number(number)) => {
            u32::try_from(*number).map_err(|_| invalid_parameter(name, "is out of range"))
        }
        Some(_) => Err(invalid_parameter(name, "must be an integer")),
    }
}
