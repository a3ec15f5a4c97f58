//! The settings, servers and installations that the parameters of the type `postgresql` name.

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

/// The other settings that have the context `postmaster` in one of the versions 14 to 18.
const RESTART_SETTINGS: &str = "\
    archive_mode autovacuum_freeze_max_age autovacuum_max_workers autovacuum_multixact_freeze_max_age \
    autovacuum_worker_slots bonjour bonjour_name cluster_name commit_timestamp_buffers data_sync_retry \
    debug_io_direct dynamic_shared_memory_type event_source huge_page_size huge_pages ignore_invalid_pages \
    io_max_combine_limit io_max_concurrency io_method jit_provider listen_addresses logging_collector \
    max_active_replication_origins max_connections max_files_per_process max_locks_per_transaction \
    max_logical_replication_workers max_notify_queue_pages max_pred_locks_per_transaction \
    max_prepared_transactions max_replication_slots max_wal_senders max_worker_processes \
    min_dynamic_shared_memory multixact_member_buffers multixact_offset_buffers notify_buffers \
    old_snapshot_threshold reserved_connections serializable_buffers shared_buffers shared_memory_type \
    shared_preload_libraries subtransaction_buffers superuser_reserved_connections track_activity_query_size \
    track_commit_timestamp transaction_buffers unix_socket_group unix_socket_permissions wal_buffers \
    wal_decode_buffer_size wal_level";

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

impl PostgresqlSetting {
    /// Whether a supported version applies a new value only at its start. The settings of extensions are unknown.
    pub fn needs_restart(&self) -> bool {
        RESTART_SETTINGS.split(' ').any(|name| name == self.name)
    }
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
            ("max_wal_senders" | "max_replication_slots", number) if number.parse() == Ok(0_i64) => {
                Err(SettingError::Unsafe("positive"))
            }
            _ => Ok(Self { name, value }),
        }
    }
}

/// An item of the parameter `source`: `HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PostgresqlServer {
    /// A host name, or an IP address without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

/// An item of `source` is invalid. The message follows the item.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("is not a server; expected HOST:PORT, such as \"10.0.0.11:5432\" or \"[fd00::11]:5432\"")]
pub struct ServerSyntaxError;

impl std::str::FromStr for PostgresqlServer {
    type Err = ServerSyntaxError;

    fn from_str(text: &str) -> Result<Self, ServerSyntaxError> {
        let (host, port) = text.rsplit_once(':').ok_or(ServerSyntaxError)?;
        let port = port.parse().ok().filter(|port| *port > 0).ok_or(ServerSyntaxError)?;
        let is_name = host.starts_with(|c: char| c.is_ascii_alphanumeric())
            && host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-'));
        match text.parse::<std::net::SocketAddr>() {
            Ok(address) => Ok(Self { host: address.ip().to_string(), port }),
            Err(_) if is_name => Ok(Self { host: host.to_owned(), port }),
            Err(_) => Err(ServerSyntaxError),
        }
    }
}

/// The directories in which distributions install the programs of PostgreSQL `major`, most specific first.
pub fn postgresql_bin_dirs(major: u32) -> Vec<String> {
    vec![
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
    fn server_is_a_host_and_a_port() {
        let parse = |text: &str| text.parse::<PostgresqlServer>().ok().map(|found| (found.host, found.port));
        assert_eq!(parse("db-1.example.org:5433"), Some(("db-1.example.org".into(), 5433)));
        assert_eq!(parse("[fd00::1]:1"), Some(("fd00::1".into(), 1)));
        for text in
            ["db", "db:0", "db:65536", ":5432", "fd00::1", "/tmp:5432", "a,b:5432", "a sslmode=disable:1"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn settings_that_break_replication_are_rejected() {
        let parse = |text: &str| text.parse::<PostgresqlSetting>().map(drop);
        for text in ["FSYNC = off", "recovery_target_time = now", "include = /etc/x", "port = 1"] {
            assert_eq!(parse(text), Err(SettingError::Managed), "{text}");
        }
        for text in [
            "synchronous_commit = off",
            "synchronous_commit = remote_write",
            "wal_level = minimal",
            "max_wal_senders = 0",
            "max_replication_slots = '00'",
        ] {
            assert!(matches!(parse(text), Err(SettingError::Unsafe(_))), "{text}");
        }
        assert_eq!(parse("synchronous_commit = 'remote_apply'"), Ok(()));
    }
}
