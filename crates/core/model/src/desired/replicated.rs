//! Resources that replicate data, and the rules for the parameters of the type `postgresql`.

use super::{GroupSpec, ResourceSpec, Value};
use crate::catalogue::OnChange;

/// PostgreSQL settings on which replication depends, or that have a parameter of their own.
const MANAGED_SETTINGS: [&str; 19] = [
    "config_file",
    "data_directory",
    "external_pid_file",
    "fsync",
    "full_page_writes",
    "hba_file",
    "hot_standby",
    "ident_file",
    "include",
    "include_dir",
    "include_if_exists",
    "port",
    "primary_conninfo",
    "primary_slot_name",
    "promote_trigger_file",
    "recovery_min_apply_delay",
    "synchronous_standby_names",
    "unix_socket_directories",
    "wal_log_hints",
];

/// How the cluster tracks which replicas of a resource are current.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaTracking {
    /// The resource monitor reports the state of the data, and the cluster alone decides about promotion.
    BuiltIn,
    /// The cluster vetoes stale replicas, and the agent's promotion scores decide among the others.
    Agent,
}

impl ResourceSpec {
    /// How the resource's replicas are tracked; `None` if the cluster cannot see their replication state.
    pub fn replica_tracking(&self) -> Option<ReplicaTracking> {
        self.kind.facts().replica_tracking
    }

    /// The parameters that can change only with a restart of the resource.
    pub fn restart_parameters(&self) -> impl Iterator<Item = (&String, &Value)> {
        let known = self.kind.built_in().map_or(&[][..], |entry| entry.parameters);
        let is_live =
            move |name: &str| known.iter().any(|it| it.on_change == OnChange::Live && it.name == name);
        self.parameters.iter().filter(move |(name, _)| !is_live(name))
    }
}

impl GroupSpec {
    /// The resource whose replicas the cluster tracks: the only such resource of a clone with one primary.
    pub fn replicated_resource(&self) -> Option<(&ResourceSpec, ReplicaTracking)> {
        self.policy.clones.filter(|clones| clones.primaries == 1)?;
        let mut all = self.resources.iter().filter_map(|spec| Some((spec, spec.replica_tracking()?)));
        all.next().filter(|_| all.next().is_none())
    }

    /// Whether the group is configured to keep no replica in sync.
    pub fn is_asynchronous(&self) -> bool {
        self.replicated_resource()
            .is_some_and(|(spec, _)| spec.parameters.get("synchronous_replicas") == Some(&Value::Number(0)))
    }

    /// Whether a replica that lacks acknowledged writes is promoted if no current one is available.
    pub fn promotes_stale(&self) -> bool {
        self.policy.clones.is_some_and(|clones| clones.promote_stale)
    }
}

/// An item of the parameter `settings`: `name = value`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PostgresqlSetting {
    /// The name, in lower case.
    pub name: String,
    /// The value, without enclosing quotes.
    pub value: String,
}

/// The reason why an item of `settings` is invalid. The message follows the item.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    /// The item has no `=`, or an invalid name or value.
    #[error("is not a setting; expected NAME = VALUE, such as \"max_connections = 200\"")]
    Syntax,
    /// The cluster sets it.
    #[error("is managed by the cluster and cannot be changed; remove it")]
    Managed,
    /// The value would break replication or its guarantee.
    #[error("would break replication; the allowed values are {0}")]
    Unsafe(&'static str),
}

impl std::str::FromStr for PostgresqlSetting {
    type Err = SettingError;

    fn from_str(text: &str) -> Result<Self, SettingError> {
        let (name, value) = text.split_once('=').ok_or(SettingError::Syntax)?;
        let (name, value) = (name.trim().to_ascii_lowercase(), value.trim());
        let unquoted = value.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
        let value = unquoted.map_or_else(|| value.to_owned(), |inner| inner.replace("''", "'"));
        let is_word = |word: &str| {
            word.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
                && word.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
        };
        if !name.split('.').all(is_word) || value.chars().any(char::is_control) {
            return Err(SettingError::Syntax);
        }
        match (name.as_str(), value.to_ascii_lowercase().as_str()) {
            (name, _) if MANAGED_SETTINGS.contains(&name) => Err(SettingError::Managed),
            (name, _) if name.starts_with("recovery_target") || name.starts_with("steadfast.") => {
                Err(SettingError::Managed)
            }
            ("synchronous_commit", "on" | "remote_apply") | ("wal_level", "replica" | "logical") => {
                Ok(Self { name, value })
            }
            ("synchronous_commit", _) => Err(SettingError::Unsafe("on and remote_apply")),
            ("wal_level", _) => Err(SettingError::Unsafe("replica and logical")),
            _ => Ok(Self { name, value }),
        }
    }
}

/// The directories in which distributions install the programs of PostgreSQL `major`, most specific first.
pub fn postgresql_bin_dirs(major: u32) -> [String; 6] {
    [
        format!("/usr/lib/postgresql/{major}/bin"),
        format!("/usr/pgsql-{major}/bin"),
        format!("/usr/lib/postgresql{major}/bin"),
        format!("/usr/libexec/postgresql{major}"),
        "/usr/local/pgsql/bin".to_owned(),
        "/usr/bin".to_owned(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_parsed_with_or_without_quotes() {
        let parse = |text: &str| text.parse::<PostgresqlSetting>().map(|found| (found.name, found.value));
        assert_eq!(parse("Work_Mem=8MB"), Ok(("work_mem".into(), "8MB".into())));
        assert_eq!(parse("a.b = 'it''s = x'"), Ok(("a.b".into(), "it's = x".into())));
        assert_eq!(parse("search_path = "), Ok(("search_path".into(), String::new())));
        for text in ["work_mem", "= 1", "a b = 1", "a. = 1", "1a = 1", "a = x\ny"] {
            assert_eq!(parse(text), Err(SettingError::Syntax), "{text}");
        }
    }

    #[test]
    fn settings_that_break_replication_are_rejected() {
        let parse = |text: &str| text.parse::<PostgresqlSetting>().map(drop);
        for text in ["FSYNC = off", "recovery_target_time = now", "include = /etc/x", "port = 1"] {
            assert_eq!(parse(text), Err(SettingError::Managed), "{text}");
        }
        for text in ["synchronous_commit = off", "synchronous_commit = remote_write", "wal_level = minimal"] {
            assert!(matches!(parse(text), Err(SettingError::Unsafe(_))), "{text}");
        }
        assert_eq!(parse("synchronous_commit = 'remote_apply'"), Ok(()));
    }
}
