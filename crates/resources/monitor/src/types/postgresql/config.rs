//! The generated configuration files. They are in `/run`, so that a full data disk cannot prevent a change.
//!
//! In increasing precedence, the server reads: the cluster's certificate, the administrator's `postgresql.conf`, the
//! cluster's defaults, the parameter `settings`, the replication settings of its role, `ALTER SYSTEM`, and its
//! command line.

use super::data_dir::{read_config_file, setting_name};
use super::host::Host;
use super::spec::Spec;
use super::{Attempt, failed, tls};
use model::NodeId;
use model::desired::PostgresqlSetting;
use resource_api::replication::{Peer, ReplicationView};
use std::fmt::Write as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The database role with which replicas connect.
pub(super) const REPLICATION_ROLE: &str = "steadfast_replication";

/// The file from which libpq reads the password of that role.
pub(super) const PASSWORD_FILE: &str = "pgpass";
/// A standby name that no replica has, so that no commit is acknowledged.
pub(super) const BLOCKED_NAME: &str = "steadfast_blocked";
/// The generated file that resets the recovery targets.
pub(super) const TARGETS_FILE: &str = "targets.conf";
/// Marks the records of `pg_hba` in the text of a [`UserConfig`], where the server reads them as comments.
const HBA_PREFIX: &str = "#pg_hba ";
/// The maximum WAL that slots retain by default. On a small disk, the limit is a quarter of its size.
const SLOT_WAL_MAX_MIB: u64 = 16 << 10;

/// The options with which a connection to a primary notices its loss.
pub(super) const CONNECTION_TIMEOUTS: &str =
    "connect_timeout=3 keepalives_idle=5 keepalives_interval=2 keepalives_count=3";

/// The socket directory that the distributions' clients use.
const DEFAULT_SOCKET_DIR: &str = "/var/run/postgresql";

/// The parameters `settings` and `pg_hba`, in the syntax of `postgresql.conf`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct UserConfig(pub(super) String);

impl UserConfig {
    pub(super) fn new(settings: &[PostgresqlSetting], hba: &[String]) -> Self {
        let settings =
            settings.iter().map(|setting| format!("{} = {}\n", setting.name, quote_value(&setting.value)));
        Self(settings.chain(hba.iter().map(|record| format!("{HBA_PREFIX}{record}\n"))).collect())
    }

    pub(super) fn has_setting(&self, name: &str) -> bool {
        self.0.lines().any(|line| setting_name(line) == name)
    }

    /// The last value of a numeric setting.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.0.lines().rfind(|line| setting_name(line) == name)?.split('\'').nth(1)?.parse().ok()
    }

    pub(super) fn fingerprint(&self) -> String {
        blake3::hash(self.0.as_bytes()).to_hex()[..16].to_owned()
    }
}

/// Quotes a value for `postgresql.conf`.
pub(super) fn quote_value(value: &str) -> String {
    format!("'{}'", value.replace('\\', "\\\\").replace('\'', "''"))
}

pub(super) fn quote_path(path: &Path) -> String {
    quote_value(&path.to_string_lossy())
}

/// The name under which a replica connects. It contains the epoch, so a replica counts only after it has compared its
/// log with the history of this primary.
pub(super) fn standby_name(node: NodeId, epoch: u64) -> String {
    format!("steadfast_{node}_{epoch}")
}

pub(super) fn slot_name(node: NodeId) -> String {
    format!("steadfast_{node}")
}

/// The connection string for the primary, through its own addresses.
pub(super) fn connection_string(host: &Host, source: &Peer, port: u16, name: &str) -> String {
    let addresses: Vec<String> = source.addresses.iter().map(ToString::to_string).collect();
    let passfile = quote_option(&host.files_dir.join(PASSWORD_FILE).to_string_lossy());
    format!(
        "host={} port={port} user={REPLICATION_ROLE} dbname=postgres passfile={passfile} application_name={name} \
         {CONNECTION_TIMEOUTS}",
        addresses.join(",")
    )
}

/// Quotes a value for a connection string.
pub(super) fn quote_option(value: &str) -> String {
    format!("'{}'", value.replace('\\', "\\\\").replace('\'', "\\'"))
}

/// Writes a file atomically, readable only by the server's user.
pub(super) fn write_file(host: &Host, name: &str, text: &str) -> Attempt<PathBuf> {
    let path = host.files_dir.join(name);
    let write = || {
        let temporary = path.with_added_extension("tmp");
        let mut file =
            fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        io::Write::write_all(&mut file, text.as_bytes())?;
        chown(&temporary, Some(host.account.ids.uid), None)?;
        fs::rename(temporary, &path)
    };
    write().map_err(|error| failed(format!("cannot write {}: {error}", path.display())))?;
    Ok(path)
}

pub(super) fn read_file(host: &Host, name: &str) -> Option<String> {
    fs::read_to_string(host.files_dir.join(name)).ok()
}

/// Creates the directories and the password file.
pub(super) fn create_files_dir(host: &Host, view: &ReplicationView) -> Attempt<()> {
    let sockets = host.files_dir.join("socket");
    let create = || {
        fs::create_dir_all(&sockets)?;
        let parent = host.files_dir.parent().filter(|_| rustix::process::geteuid().is_root());
        for dir in parent.into_iter().chain([host.files_dir.as_path()]) {
            fs::set_permissions(dir, fs::Permissions::from_mode(0o755))?;
        }
        fs::set_permissions(&sockets, fs::Permissions::from_mode(0o700))?;
        chown(&sockets, Some(host.account.ids.uid), None)
    };
    create().map_err(|error| failed(format!("cannot create {}: {error}", sockets.display())))?;
    write_file(host, PASSWORD_FILE, &render_password_file(view)).map(drop)
}

pub(super) fn render_password_file(view: &ReplicationView) -> String {
    format!("*:*:*:{REPLICATION_ROLE}:{}\n", view.password.expose_secret())
}

/// The settings of a role.
#[derive(Debug, Default)]
pub(super) struct RoleSettings {
    pub(super) standby_names: String,
    /// The connection string and the slot of a standby that follows a primary.
    pub(super) connection: String,
    pub(super) slot: String,
    /// The settings that not every version has, or that only some instances need.
    pub(super) others: Vec<(&'static str, String)>,
}

impl RoleSettings {
    /// Returns whether the file has changed.
    pub(super) fn write(self, host: &Host) -> Attempt<bool> {
        let common = [
            ("synchronous_standby_names", self.standby_names),
            ("primary_conninfo", self.connection),
            ("primary_slot_name", self.slot),
            ("recovery_min_apply_delay", "0".to_owned()),
        ];
        let all = common.into_iter().chain(self.others);
        let text: String = all.map(|(name, value)| format!("{name} = {}\n", quote_value(&value))).collect();
        update_file(host, "replication.conf", &text)
    }
}

/// Writes a file unless it has this text already. Returns whether it has changed.
pub(super) fn update_file(host: &Host, name: &str, text: &str) -> Attempt<bool> {
    match read_file(host, name).as_deref() == Some(text) {
        true => Ok(false),
        false => write_file(host, name, text).map(|_| true),
    }
}

/// The value of `synchronous_standby_names` in the file.
pub(super) fn read_standby_names(host: &Host) -> Attempt<Option<String>> {
    let text = read_config_file(&host.files_dir.join("replication.conf"))
        .map_err(|error| failed(error.to_string()))?;
    Ok(text.split('\'').nth(1).map(str::to_owned))
}

/// The settings that nothing may override. They are passed on the command line. The main file repeats them, because
/// each reload would otherwise report the administrator's values as changes that need a restart.
pub(super) fn fixed_settings(spec: &Spec, host: &Host) -> Vec<(&'static str, String)> {
    let is_own = Path::new(DEFAULT_SOCKET_DIR).metadata().is_ok_and(|dir| dir.uid() == host.account.ids.uid);
    let public = if is_own { DEFAULT_SOCKET_DIR } else { "/tmp" };
    let file = |name: &str| host.files_dir.join(name).display().to_string();
    let mut settings = vec![
        ("data_directory", host.data_dir.display().to_string()),
        ("hba_file", file("pg_hba.conf")),
        ("ident_file", file("pg_ident.conf")),
        ("external_pid_file", file("socket/postmaster.pid")),
        ("unix_socket_directories", format!("{public},\"{}\"", file("socket"))),
        ("port", spec.port.to_string()),
    ];
    settings.extend(
        ["hot_standby", "wal_log_hints", "fsync", "full_page_writes"].map(|name| (name, "on".to_owned())),
    );
    // Version 16 has removed this setting.
    settings.extend((host.major < 16).then(|| ("promote_trigger_file", String::new())));
    settings
}

/// Renders the main configuration file.
pub(super) async fn render_main(spec: &Spec, host: &Host, user: &UserConfig) -> Attempt<String> {
    let base = host.config_dir().join("postgresql.conf");
    let path = base.clone();
    let (has_base, usage) =
        host.with_data_dir(move |dir| Ok((path.exists(), rustix::fs::statvfs(dir.join("pg_wal"))?))).await?;
    if !has_base {
        return Err(failed(format!(
            "{} is missing; for a database in Debian's layout, copy its directory in /etc/postgresql from the primary, and \
             set `data_directory` there to this resource's",
            base.display()
        )));
    }
    let slot_mib = (usage.f_blocks.saturating_mul(usage.f_frsize) >> 22).clamp(64, SLOT_WAL_MAX_MIB);
    let mut text = format!("{}include {}\n", tls::default_settings(host).await?, quote_path(&base));
    let _ = writeln!(
        text,
        "max_slot_wal_keep_size = '{slot_mib}MB'\nwal_keep_size = '{}MB'",
        (slot_mib / 4).min(256)
    );
    text.push_str(
        "listen_addresses = '*'\nsynchronous_commit = on\nwal_receiver_timeout = '10s'\n\
         wal_retrieve_retry_interval = '500ms'\n",
    );
    if host.major == 14 {
        // Debian's directory is in /run, where only its own start script creates it.
        text.push_str("stats_temp_directory = 'pg_stat_tmp'\n");
    }
    for (name, value) in fixed_settings(spec, host) {
        let _ = writeln!(text, "{name} = {}", quote_value(&value));
    }
    let _ = writeln!(
        text,
        "{}steadfast.config = '{}'\ninclude 'replication.conf'\ninclude_if_exists '{TARGETS_FILE}'",
        user.0,
        user.fingerprint()
    );
    Ok(text)
}

/// Makes the relative paths in an access file absolute, because the server reads a copy in another directory. They
/// follow `include`, `include_if_exists`, `include_dir` or `@`.
fn resolve_includes(text: &str, dir: &Path) -> String {
    let resolve = |path: &str| format!("\"{}\"", dir.join(path.replace('"', "")).display());
    let resolve_line = |line: &str| {
        let (mut resolved, mut rest, mut is_include) = (String::new(), line, false);
        while !rest.is_empty() && !rest.starts_with('#') {
            let mut is_quoted = false;
            let is_separator = |c: char| {
                is_quoted ^= c == '"';
                !is_quoted && (c.is_ascii_whitespace() || c == ',' || c == '#')
            };
            let (token, after) =
                rest.split_at(rest.find(is_separator).unwrap_or(rest.len()).max(rest.ceil_char_boundary(1)));
            let is_first = resolved.trim().is_empty();
            match token.strip_prefix('@').filter(|path| !path.is_empty()) {
                _ if token.starts_with([' ', '\t', '\r', '\n', ',']) => resolved.push_str(token),
                _ if is_include => resolved.push_str(&resolve(token)),
                Some(path) => resolved.push_str(&format!("@{}", resolve(path))),
                None => resolved.push_str(token),
            }
            is_include |= is_first && matches!(token, "include" | "include_if_exists" | "include_dir");
            rest = after;
        }
        resolved + rest
    };
    text.split_inclusive('\n').map(resolve_line).collect()
}

/// Reads the administrator's `pg_hba.conf` and `pg_ident.conf` as the server's user. A missing file has no records.
pub(super) async fn read_access_files(host: &Host) -> Attempt<(String, String)> {
    let (dir, user) = (host.config_dir().to_owned(), host.account.name.clone());
    let read = move |name: &str| -> Attempt<String> {
        let path = dir.join(name);
        let text = read_config_file(&path).map_err(|error| {
            let remedy = match error.kind() {
                io::ErrorKind::PermissionDenied => {
                    format!("; run `chown {user} {0}; chmod u+r {0}`", path.display())
                }
                _ => String::new(),
            };
            failed(format!("user `{user}` {error}{remedy}"))
        })?;
        Ok(resolve_includes(&text, &dir))
    };
    let (hba, ident) = host.with_data_dir(move |_| Ok((read("pg_hba.conf"), read("pg_ident.conf")))).await?;
    Ok((hba?, ident?))
}

/// Writes `pg_hba.conf` and `pg_ident.conf`: the cluster's records, then the administrator's. Returns whether either
/// has changed.
pub(super) async fn write_access_files(spec: &Spec, host: &Host, user: &UserConfig) -> Attempt<bool> {
    let (base_hba, base_ident) = read_access_files(host).await?;
    let (name, records) = (&spec.user, user.0.lines().filter_map(|line| line.strip_prefix(HBA_PREFIX)));
    let hba = format!(
        "local postgres,replication \"{name}\" peer map=steadfast\n\
         host postgres,replication {REPLICATION_ROLE} all scram-sha-256\n{}\n{base_hba}",
        records.collect::<Vec<_>>().join("\n")
    );
    let ident = format!("steadfast root \"{name}\"\nsteadfast \"{name}\" \"{name}\"\n{base_ident}");
    Ok(update_file(host, "pg_hba.conf", &hba)? | update_file(host, "pg_ident.conf", &ident)?)
}

/// Writes all files that depend on the parameters.
pub(super) async fn write_user_files(spec: &Spec, host: &Host, user: &UserConfig) -> Attempt<()> {
    write_file(host, "postgresql.conf", &render_main(spec, host, user).await?)?;
    write_access_files(spec, host, user).await?;
    write_file(host, "parameters", &user.0).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_includes_of_access_files_are_resolved() {
        let resolve = |text| resolve_includes(text, Path::new("/etc/pg"));
        assert_eq!(
            resolve("include_dir hba.d # x\n include \"a b\"\n"),
            "include_dir \"/etc/pg/hba.d\" # x\n include \"/etc/pg/a b\"\n"
        );
        assert_eq!(
            resolve("host db,@dbs @/etc/users all md5"),
            "host db,@\"/etc/pg/dbs\" @\"/etc/users\" all md5"
        );
        let unchanged =
            "# @file\nhost include \"@x\" all ldap ldapsuffix=@example.net\r\nmäp /^(.*)@x$ \\1\n";
        assert_eq!(resolve(unchanged), unchanged);
    }

    #[test]
    fn values_cannot_escape_their_quotes() {
        let setting = PostgresqlSetting { name: "a.b".to_owned(), value: "x\\' fsync = 'off".to_owned() };
        let config = UserConfig::new(&[setting], &["host all all all md5".to_owned()]);
        assert_eq!(config.0, "a.b = 'x\\\\'' fsync = ''off'\n#pg_hba host all all all md5\n");
    }
}
