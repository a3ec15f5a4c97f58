//! The rules for groups with a resource of type `postgresql`.

use super::{LocatedClones, LocatedGroup, LocatedResource, placing::LocatedGroupPolicy};
use crate::findings::Findings;
use crate::place::{Located, excerpt};
use model::catalogue::Feature;
use model::catalogue::POSTGRESQL;
use model::desired::{Clones, PostgresqlServer, PostgresqlSetting, Value};

/// The first words that a record in `pg_hba.conf` can have.
const HBA_TYPES: [&str; 6] = ["local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc"];

/// Makes a group with such a resource a clone with one primary, and checks the resource's lists.
pub(super) fn complete_group(
    policy: &mut LocatedGroupPolicy,
    resources: &[LocatedResource],
    findings: &mut Findings<'_>,
) {
    let is_server = |resource: &&LocatedResource| {
        resource.spec.as_ref().is_some_and(|spec| spec.kind.has(Feature::Postgresql))
    };
    let Some(server) = resources.iter().find(is_server) else { return };
    let is_replicated =
        |other: &&LocatedResource| other.spec.iter().any(|spec| spec.replica_tracking().is_some());
    for other in resources.iter().filter(is_replicated).filter(|other| other.span != server.span) {
        let message = format!(
            "{} and {} are both replicated databases, but a group can have only one; move one to its own group",
            server.label(),
            other.label()
        );
        findings.error(&other.span, message);
    }
    let clones = policy.clones.get_or_insert_with(|| LocatedClones {
        span: server.span.clone(),
        min: None,
        max: None,
        primaries: None,
        interleave: None,
        value: Clones::default(),
    });
    if let Some(span) = clones.primaries.as_ref().filter(|_| clones.value.primaries != 1) {
        let message = format!("`primaries` must be 1, because {} has type `{POSTGRESQL}`", server.label());
        findings.error_with(span, message, Some("1".to_owned()));
    }
    clones.value.primaries = 1;
    policy.value.clones = Some(clones.value);
    check_lists(server, findings);
    check_wal_directory(server, findings);
}

/// The values of `synchronous_replicas`, each with the index of its group.
pub(crate) fn find_synchronous_replicas(groups: &[LocatedGroup]) -> Vec<(usize, Located<Value>)> {
    let find_value = |(index, group): (usize, &LocatedGroup)| {
        let is_server =
            |resource: &&LocatedResource| resource.spec.iter().any(|spec| spec.kind.has(Feature::Postgresql));
        let server = group.resources.iter().find(is_server)?;
        let (_, value) = server.parameters.iter().find(|(name, _)| name == "synchronous_replicas")?;
        Some((index, value.clone()))
    };
    groups.iter().enumerate().filter_map(find_value).collect()
}

/// The data directory is renamed when it is replaced, and backups copy all that it contains.
fn check_wal_directory(server: &LocatedResource, findings: &mut Findings<'_>) {
    let path_of = |key: &str| match server.parameters.iter().find(|(name, _)| name == key)? {
        (_, Located { value: Value::Text(text), span }) => Some((std::path::Path::new(text), span)),
        _ => None,
    };
    if let Some(((wal, span), (data, _))) = path_of("wal_directory").zip(path_of("data_directory"))
        && (wal.starts_with(data) || data.starts_with(wal))
    {
        let label = server.label();
        findings.error(
            span,
            format!("`wal_directory` and `data_directory` of {label} overlap; use two separate directories"),
        );
    }
}

fn check_lists(server: &LocatedResource, findings: &mut Findings<'_>) {
    for (name, list) in &server.parameters {
        let Value::List(items) = &list.value else { continue };
        for item in items {
            let problem = match name.as_str() {
                "settings" => match item.parse::<PostgresqlSetting>() {
                    Ok(_) => find_ambiguous_syntax(item).map(str::to_owned),
                    Err(error) => Some(error.to_string()),
                },
                "source" => item.parse::<PostgresqlServer>().err().map(|error| error.to_string()),
                "pg_hba" if !is_hba_record(item) => {
                    Some("is not a record such as \"host all all 10.0.0.0/24 scram-sha-256\"".to_owned())
                }
                _ => None,
            };
            if let Some(problem) = problem {
                findings.error(
                    &list.span,
                    format!("`{}` in `{name}` of {} {problem}", excerpt(item), server.label()),
                );
            }
        }
    }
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
