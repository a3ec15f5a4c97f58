//! Reads resource parameters. Those of a built-in type are keys of the resource itself and are validated
//! against the type's table. Those of an agent or plug-in are in `[group.resource.parameters]`, are free-form,
//! and are validated later against the type's metadata. systemd units have no parameters.

use super::secrets;
use super::section::{Section, report_wrong_header};
use crate::findings::Findings;
use crate::invisible::{describe_invisible, strip_invisible};
use crate::keys::{GROUP, PARAMETERS, RESOURCE};
use crate::nearest::nearest;
use crate::place::{Located, excerpt};
use crate::types::ReadValue as _;
use crate::types::{Parameter, ResourceType, ValueError};
use crate::value::{TomlValue, describe_type, in_quotes, to_i64};
use model::catalogue::{ParameterCheck, ParameterError, TlsParameters};
use model::desired::Value;
use model::desired::device_path;
use model::{AbsolutePath, Network, TypeName};
use std::net::{IpAddr, SocketAddr};
use toml::de::DeValue;

/// Parameters with the spans of their values.
pub(super) type Parameters = Vec<(String, Located<Value>)>;

/// Free-form parameters with the spans of their names and values.
pub(crate) type AgentParameters = Vec<(Located<String>, Located<Value>)>;

pub(super) fn read_builtin(
    section: &Section<'_>,
    kind: &ResourceType,
    findings: &mut Findings<'_>,
) -> Parameters {
    let known: Vec<&str> =
        RESOURCE.key_names().into_iter().chain(kind.parameters.iter().map(|own| own.name)).collect();
    let label = format!("{} (type `{}`)", section.label, kind.name);
    if let Some((key, _)) = section.entries().into_iter().find(|(key, _)| key.value == "parameters") {
        // The parameters are misplaced, so do not also report them as missing.
        let message = format!(
            "{label} cannot have `[group.resource.parameters]`: the parameters of a built-in type belong next to \
             `type`; remove this header"
        );
        findings.error(&key.span, message);
        return Vec::new();
    }
    section.check_keys_with_label(&label, &known, findings);
    let mut parameters = Vec::new();
    for parameter in kind.parameters {
        match section.get(parameter.name).map(|value| (value, read_value(parameter, value))) {
            None if parameter.required => {
                let message = format!("{label} is missing `{}`: expected {}", parameter.name, parameter.kind);
                findings.error(&section.span, message);
            }
            None => {}
            Some((value, _)) if secrets::has_reference(value) => {
                let read = secrets::read_builtin_parameter(parameter, value, &section.label, findings);
                let located = read.map(|read| Located { value: read, span: value.span() });
                parameters.extend(located.map(|read| (parameter.name.to_owned(), read)));
            }
            Some((value, Ok(read))) => {
                if !VERBATIM_PARAMETERS.contains(&parameter.name) {
                    reject_invisible(parameter.name, &section.label, value, findings);
                }
                parameters.push((parameter.name.to_owned(), Located { value: read, span: value.span() }));
            }
            Some((_, Err(error))) => {
                let (name, expected, found) = (parameter.name, parameter.kind, error.found);
                let message = format!("`{name}` of {} must be {expected}, not {found}", section.label);
                findings.error_with(&error.span, message, error.suggestion);
            }
        }
    }
    check_combinations(section, kind, &parameters, findings);
    parameters
}

/// Checks the rules that involve several parameters of a built-in type.
fn check_combinations(
    section: &Section<'_>,
    kind: &ResourceType,
    parameters: &Parameters,
    findings: &mut Findings<'_>,
) {
    check_exactly_one(section, kind, findings);
    if let Some(keys) = kind.facts.tls {
        check_tls_parameters(section, keys, findings);
    }
    let given: Vec<_> = parameters.iter().map(|(name, located)| (name.as_str(), &located.value)).collect();
    let span_of = |parameter: &str| {
        let located = parameters.iter().find(|(name, _)| name == parameter);
        located.map_or(&section.span, |(_, value)| &value.span)
    };
    let run =
        |check: Option<ParameterCheck>| check.map_or_else(Vec::new, |check| check(&section.label, &given));
    for ParameterError { parameter, message } in run(kind.facts.check_parameters) {
        findings.error(span_of(&parameter), message);
    }
    for ParameterError { parameter, message } in run(kind.facts.find_suspect_parameters) {
        findings.warning(span_of(&parameter), message);
    }
}

/// Parameters in which leading or trailing spaces may be intentional: text to search for in a response.
const VERBATIM_PARAMETERS: [&str; 1] = ["health_text"];

/// Reads the value of a parameter. A `device` may also use `fstab` notation.
fn read_value(parameter: &Parameter, value: &TomlValue<'_>) -> Result<Value, ValueError> {
    let device = value.get_ref().as_str().filter(|_| parameter.name == "device").and_then(device_path);
    match device.filter(|path| path.parse::<AbsolutePath>().is_ok()) {
        Some(path) => Ok(Value::Text(path)),
        None => parameter.kind.read(value),
    }
}

/// Reports an error if a string has leading or trailing whitespace or contains invisible characters.
fn reject_invisible(name: &str, label: &str, value: &TomlValue<'_>, findings: &mut Findings<'_>) {
    if let Some(text) = value.get_ref().as_str()
        && let Some(unseen) = describe_invisible(text)
    {
        let message = format!("`{}` of {label} {unseen}: `{}`", excerpt(name), excerpt(text));
        findings.error_with(
            &value.span(),
            message,
            Some(strip_invisible(text)).filter(|text| !text.is_empty()),
        );
    }
}

fn check_exactly_one(section: &Section<'_>, kind: &ResourceType, findings: &mut Findings<'_>) {
    let given: Vec<&str> =
        kind.exactly_one.iter().copied().filter(|name| section.get(name).is_some()).collect();
    if !kind.exactly_one.is_empty() && given.len() != 1 {
        let found = if given.is_empty() { "none".to_owned() } else { given.join(" and ") };
        let message = format!(
            "{} (type `{}`) requires exactly one of {}, but has {found}",
            section.label,
            kind.name,
            kind.exactly_one.join(", ")
        );
        findings.error(&section.span, message);
    }
}

/// Reports TLS parameters that would have no effect.
fn check_tls_parameters(section: &Section<'_>, keys: TlsParameters, findings: &mut Findings<'_>) {
    let url = section.get(keys.url).and_then(|url| url.get_ref().as_str());
    // The scheme of a URL that contains a secret is checked by the monitor.
    let is_https = url.is_some_and(|url| url.starts_with("https://"))
        || section.get(keys.url).is_some_and(secrets::is_reference);
    let is_unverified = section.get(keys.verify).and_then(|verify| verify.get_ref().as_bool()) == Some(false);
    for name in [keys.ca_file, keys.verify] {
        let Some(value) = section.get(name) else { continue };
        let problem = if !is_https {
            format!("requires a `{}` that starts with https://", keys.url)
        } else if name == keys.ca_file && is_unverified {
            format!("cannot be combined with `{} = false`", keys.verify)
        } else {
            continue;
        };
        findings.error(&value.span(), format!("`{name}` of {} {problem}", section.label));
    }
}

pub(super) fn read_agent(
    section: &Section<'_>,
    kind: &TypeName,
    findings: &mut Findings<'_>,
) -> AgentParameters {
    check_agent_keys(section, kind, findings);
    let Some((table, span)) = section.table("parameters", "group.resource.parameters", findings) else {
        return Vec::new();
    };
    let free = Section::new(table, span, format!("the parameters of {}", section.label));
    let mut parameters = Vec::new();
    for (key, value) in free.entries() {
        if kind.unit().is_some() {
            let name = Located { value: key.value.to_owned(), span: key.span.clone() };
            reject_unit_parameter(&section.label, &name, findings);
            continue;
        }
        if !is_parameter_name(key.value) {
            let message = format!(
                "invalid parameter name `{}`: expected 1 to 64 letters, digits, `_`, `-` or `.`, not beginning \
                 with a digit",
                excerpt(key.value)
            );
            findings.error(&key.span, message);
        }
        let read = match secrets::is_reference(value) {
            true => Ok(secrets::read_agent_parameter(key.value, value, &section.label, findings)),
            false => read_free_form_value(value).map(Some),
        };
        match read {
            Ok(read) => {
                check_invisible_characters(&key, &section.label, value, findings);
                let name = Located { value: key.value.to_owned(), span: key.span };
                parameters.extend(read.map(|read| (name, Located { value: read, span: value.span() })));
            }
            Err((at, suggestion)) => {
                let message = format!(
                    "`{}` of {} must be a string, a whole number, true, false, or a list of strings, not {}",
                    excerpt(key.value),
                    free.label,
                    describe_type(at.get_ref())
                );
                findings.error_with(&at.span(), message, suggestion);
            }
        }
    }
    parameters
}

/// Reports a resource key that is misplaced among the agent's parameters.
pub(crate) fn report_key_under_parameters(label: &str, key: &Located<String>, findings: &mut Findings<'_>) {
    let statement = findings.statement(&key.span);
    let message = format!(
        "`{}` of {label} is not a parameter but appears under `[group.resource.parameters]`: move `{statement}` \
         above that header, next to `type`",
        excerpt(&key.value)
    );
    findings.error(&key.span, message);
}

fn reject_unit_parameter(label: &str, key: &Located<String>, findings: &mut Findings<'_>) {
    if RESOURCE.has_key(&key.value) {
        return report_key_under_parameters(label, key, findings);
    }
    let message = format!(
        "`{}` cannot be a parameter of {label}: systemd units have no parameters; configure the unit in its unit file",
        excerpt(&key.value)
    );
    findings.error(&key.span, message);
}

/// Reports unknown keys in the section of an agent resource. These are usually misplaced agent parameters.
fn check_agent_keys(section: &Section<'_>, kind: &TypeName, findings: &mut Findings<'_>) {
    let label = format!("{} (type `{kind}`)", section.label);
    let known: Vec<&str> = RESOURCE.key_names().into_iter().chain([PARAMETERS.name]).collect();
    for (key, _) in section.entries().into_iter().filter(|(key, _)| !known.contains(&key.value)) {
        if GROUP.has_key(key.value) {
            report_wrong_header(&label, &key, "`[[group]]`", findings);
        } else if nearest(key.value, section.unset_keys(&known)).is_some() || kind.unit().is_some() {
            section.report_unknown_key(&label, &key, &known, findings);
        } else {
            let message = format!(
                "unknown key `{}` in {label}: if it is a parameter of that type, move it under \
                 `[group.resource.parameters]`, after all other keys of the resource",
                excerpt(key.value)
            );
            findings.error(&key.span, message);
        }
    }
}

/// Reports invisible characters in the value of an agent parameter. In a path or address they are an error.
/// Elsewhere they are a warning, because only the agent knows whether they are intended.
fn check_invisible_characters(
    key: &Located<&str>,
    label: &str,
    value: &TomlValue<'_>,
    findings: &mut Findings<'_>,
) {
    let items = value.get_ref().as_array().map_or(std::slice::from_ref(value), |items| items.as_ref());
    for item in items {
        let Some(text) = item.get_ref().as_str() else { continue };
        let (stripped, Some(unseen)) = (strip_invisible(text), describe_invisible(text)) else { continue };
        if is_path_or_address(&stripped) {
            reject_invisible(key.value, label, item, findings);
        } else if !stripped.is_empty() && !text.contains('\n') {
            let message = format!("`{}` of {label} {unseen}: `{}`", excerpt(key.value), excerpt(text));
            findings.warning_with(&item.span(), message, Some(stripped));
        }
    }
}

fn is_path_or_address(text: &str) -> bool {
    let is_path = text.starts_with('/') && !text.contains(char::is_whitespace);
    let is_url = text.contains("://") && !text.contains(char::is_whitespace);
    let is_address = text.parse::<IpAddr>().is_ok() || text.parse::<SocketAddr>().is_ok();
    is_path || is_url || is_address || text.parse::<Network>().is_ok() || device_path(text).is_some()
}

/// Validates a parameter name, which becomes part of the name of an environment variable for the agent.
fn is_parameter_name(name: &str) -> bool {
    let letter = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.');
    (1..=64).contains(&name.len())
        && name.bytes().all(letter)
        && name.bytes().next().is_some_and(|byte| byte.is_ascii_alphabetic() || byte == b'_')
}

/// Reads the value of a free-form parameter. On failure, returns the invalid value and a suggested replacement.
fn read_free_form_value<'a>(value: &'a TomlValue<'a>) -> Result<Value, (&'a TomlValue<'a>, Option<String>)> {
    let text = |node: &'a TomlValue<'a>| match node.get_ref() {
        DeValue::String(text) if !text.contains('\0') => Ok(text.as_ref().to_owned()),
        other => Err((node, in_quotes(other))),
    };
    match value.get_ref() {
        DeValue::Boolean(flag) => Ok(Value::Flag(*flag)),
        DeValue::Integer(number) => to_i64(number).map(Value::Number).ok_or((value, None)),
        DeValue::Array(items) => items.iter().map(text).collect::<Result<_, _>>().map(Value::List),
        _ => text(value).map(Value::Text),
    }
}
