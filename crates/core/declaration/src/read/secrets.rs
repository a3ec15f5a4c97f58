//! Reads references to secrets: `{ secret = "NAME" }`, with an optional `prefix` and `suffix`.

use super::Section;
use crate::findings::Findings;
use crate::keys::{SECRET_REFERENCE, VARIABLE_NAME};
use crate::place::excerpt;
use crate::types::{Kind, Parameter, is_variable};
use crate::value::TomlValue;
use model::SecretName;
use model::desired::{PLACEMENT_PARAMETERS, SecretReference, TextOrSecret, Value};

/// Whether a value is written as a reference. Other tables are reported as values of the wrong type.
pub(super) fn is_reference(value: &TomlValue<'_>) -> bool {
    value.get_ref().as_table().is_some_and(|table| table.get("secret").is_some())
}

/// Whether a value is a reference, or a list that contains one.
pub(super) fn has_reference(value: &TomlValue<'_>) -> bool {
    is_reference(value) || value.get_ref().as_array().is_some_and(|items| items.iter().any(is_reference))
}

/// Reads a value for which [`is_reference`] holds. `label` names the key that it belongs to.
pub(super) fn read_reference(
    value: &TomlValue<'_>,
    label: &str,
    findings: &mut Findings<'_>,
) -> Option<SecretReference> {
    read_reference_keys(&reference_section(value, label)?, &[], findings)
}

fn reference_section<'a>(value: &'a TomlValue<'a>, label: &str) -> Option<Section<'a>> {
    Some(Section::new(value.get_ref().as_table()?, value.span(), format!("the secret reference in {label}")))
}

fn read_reference_keys(
    section: &Section<'_>,
    additional_keys: &[&str],
    findings: &mut Findings<'_>,
) -> Option<SecretReference> {
    section.check_keys(&[additional_keys, &SECRET_REFERENCE.key_names()].concat(), findings);
    let [prefix, suffix] = ["prefix", "suffix"].map(|key| {
        let text = section.text(key, findings)?;
        if text.value.contains('\0') {
            findings.error(&text.span, format!("`{key}` of {} contains a NUL character", section.label));
        }
        Some(text.value.to_owned())
    });
    let name = section.parsed::<SecretName>("secret", findings)?;
    findings.secrets.push(name.clone());
    Some(SecretReference {
        secret: name.value,
        prefix: prefix.unwrap_or_default(),
        suffix: suffix.unwrap_or_default(),
    })
}

/// Reads a parameter of a built-in type for which [`has_reference`] holds.
pub(super) fn read_builtin_parameter(
    parameter: &Parameter,
    value: &TomlValue<'_>,
    resource: &str,
    findings: &mut Findings<'_>,
) -> Option<Value> {
    let label = format!("`{}` of {resource}", parameter.name);
    let problem = match (parameter.kind, value.get_ref().as_array()) {
        (Kind::Url | Kind::Password, None) => {
            return read_reference(value, &label, findings).map(Value::Secret);
        }
        (Kind::Variables, Some(items)) => {
            let items = items.iter().filter_map(|item| read_variable(item, &label, findings));
            return Some(Value::ListWithSecrets(items.collect()));
        }
        (Kind::Variables, None) => "must be a list, such as [{ name = \"PASSWORD\", secret = \"db\" }]",
        (Kind::Command | Kind::Arguments, _) => {
            "cannot refer to a secret, because every user can read the arguments of a process"
        }
        _ => {
            "cannot refer to a secret; only `environment`, `url`, passwords and the parameters of agents and plug-ins can"
        }
    };
    findings.error(&value.span(), format!("{label} {problem}"));
    None
}

fn read_variable(item: &TomlValue<'_>, label: &str, findings: &mut Findings<'_>) -> Option<TextOrSecret> {
    if let Some(text) = item.get_ref().as_str().filter(|text| is_variable(text)) {
        return Some(TextOrSecret::Text(text.to_owned()));
    }
    let Some(section) = reference_section(item, label).filter(|_| is_reference(item)) else {
        let expected = "\"NAME=value\" or { name = \"NAME\", secret = \"SECRET\" }";
        findings.error(&item.span(), format!("each item in {label} must be {expected}"));
        return None;
    };
    let reference = read_reference_keys(&section, &[VARIABLE_NAME.name], findings);
    let name = section.required_text("name", "the variable's name, such as name = \"PASSWORD\"", findings)?;
    let assignment = format!("{}=", name.value);
    if name.value.contains('=') || !is_variable(&assignment) {
        let rule = "letters, digits and `_`, not beginning with a digit";
        findings
            .error(&name.span, format!("invalid variable name `{}`: expected {rule}", excerpt(name.value)));
    }
    let reference = reference?;
    Some(TextOrSecret::Secret(SecretReference { prefix: assignment + &reference.prefix, ..reference }))
}

/// Reads a parameter of an agent or plug-in for which [`is_reference`] holds.
pub(super) fn read_agent_parameter(
    name: &str,
    value: &TomlValue<'_>,
    resource: &str,
    findings: &mut Findings<'_>,
) -> Option<Value> {
    let label = format!("`{}` of {resource}", excerpt(name));
    if PLACEMENT_PARAMETERS.contains(&name) {
        let why = "the cluster reads it to place and protect the resource";
        findings.error(&value.span(), format!("{label} cannot refer to a secret, because {why}"));
        return None;
    }
    read_reference(value, &label, findings).map(Value::Secret)
}
