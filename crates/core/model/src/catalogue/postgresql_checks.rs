//! The rules for the parameters of the type `postgresql`, and for changes to its settings.

use super::RestartSettings;
use super::parameter_check::{GivenParameters, ParameterError, find_value};
use crate::desired::{PostgresqlServer, PostgresqlSetting, ResourceSpec, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The first words that a record in `pg_hba.conf` can have.
const HBA_TYPES: [&str; 6] = ["local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc"];

/// Reports each invalid item of a list, and overlapping directories.
pub(super) fn check_parameters(label: &str, parameters: &GivenParameters<'_>) -> Vec<ParameterError> {
    let mut errors = Vec::new();
    for &(name, value) in parameters {
        let Value::List(items) = value else { continue };
        let error_in =
            |item: &String| Some(ParameterError::in_item(label, name, item, &item_problem(name, item)?));
        errors.extend(items.iter().filter_map(error_in));
    }
    errors.extend(check_wal_directory(label, parameters));
    errors
}

/// The data directory is renamed when it is replaced, and backups copy all that it contains.
fn check_wal_directory(label: &str, parameters: &GivenParameters<'_>) -> Option<ParameterError> {
    let path_of = |key: &str| match find_value(parameters, key)? {
        Value::Text(text) => Some(Path::new(text)),
        _ => None,
    };
    let (wal, data) = (path_of("wal_directory")?, path_of("data_directory")?);
    (wal.starts_with(data) || data.starts_with(wal)).then(|| ParameterError {
        parameter: "wal_directory".to_owned(),
        message: format!(
            "`wal_directory` and `data_directory` of {label} overlap; use two separate directories"
        ),
    })
}

fn item_problem(parameter: &str, item: &str) -> Option<String> {
    match parameter {
        "settings" => item.parse::<PostgresqlSetting>().err().map(|error| error.to_string()),
        "source" => item.parse::<PostgresqlServer>().err().map(|error| error.to_string()),
        "pg_hba" if !is_hba_record(item) => {
            Some("is not a record such as \"host all all 10.0.0.0/24 scram-sha-256\"".to_owned())
        }
        _ => None,
    }
}

/// Reports each valid setting that would mean something else in `postgresql.conf`.
pub(super) fn find_ambiguous_settings(label: &str, parameters: &GivenParameters<'_>) -> Vec<ParameterError> {
    let Some(Value::List(items)) = find_value(parameters, "settings") else { return Vec::new() };
    let valid = items.iter().filter(|item| item.parse::<PostgresqlSetting>().is_ok());
    let describe =
        |item: &String| Some(ParameterError::in_item(label, "settings", item, find_ambiguous_syntax(item)?));
    valid.filter_map(describe).collect()
}

/// Describes syntax that has a meaning in `postgresql.conf`, but would become a part of the value here.
///
/// This is not a part of [`PostgresqlSetting`], because a stored configuration must keep its meaning.
fn find_ambiguous_syntax(setting: &str) -> Option<&'static str> {
    let value = setting.split_once('=')?.1.trim();
    if let Some(rest) = value.strip_prefix('\'') {
        return match rest.replace("''", "").split_once('\'') {
            Some((inner, _)) if inner.contains('\\') => Some(
                "has a backslash between quotes, which is not an escape here; write the value without the quotes",
            ),
            Some((_, "")) => None,
            Some(_) => {
                Some("has text after the closing quote; remove it, or write a quote inside the value as ''")
            }
            None => Some("has no closing quote"),
        };
    }
    let in_double_quotes = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    if value.contains('#') {
        Some("contains `#`; remove the comment, or enclose the value in single quotes")
    } else if value.ends_with(';') && !value.ends_with("\\;") {
        Some("ends with `;`; remove it, or enclose the value in single quotes")
    } else if in_double_quotes.is_some_and(|inner| !inner.contains('"')) {
        Some("has double quotes, which would be a part of the value; enclose the value in single quotes")
    } else {
        None
    }
}

/// Checks only the shape of a record. The server checks the rest before it uses it.
fn is_hba_record(line: &str) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    let words_min = if words.first() == Some(&"local") { 4 } else { 5 };
    words.len() >= words_min && HBA_TYPES.contains(&words[0]) && !line.ends_with('\\')
}

/// The name of an extension's setting contains a dot. Whether it needs a restart is unknown here.
pub(super) fn find_restart_settings(old: &ResourceSpec, new: &ResourceSpec) -> Option<RestartSettings> {
    let settings_of = |resource: &ResourceSpec| -> BTreeMap<String, PostgresqlSetting> {
        let Some(Value::List(items)) = resource.parameters.get("settings") else { return BTreeMap::new() };
        let settings = items.iter().filter_map(|item| item.parse::<PostgresqlSetting>().ok());
        settings.map(|setting| (setting.name.clone(), setting)).collect()
    };
    let (before, after) = (settings_of(old), settings_of(new));
    let changed = |is_listed: fn(&PostgresqlSetting) -> bool| {
        let listed = before.values().chain(after.values()).filter(|setting| is_listed(setting));
        let names = listed.map(|setting| &setting.name).filter(|name| before.get(*name) != after.get(*name));
        let names: BTreeSet<String> = names.cloned().collect();
        (!names.is_empty()).then(|| Vec::from_iter(names))
    };
    let certain = changed(PostgresqlSetting::needs_restart).map(RestartSettings::Certain);
    certain.or_else(|| changed(|setting| setting.name.contains('.')).map(RestartSettings::Possible))
}
