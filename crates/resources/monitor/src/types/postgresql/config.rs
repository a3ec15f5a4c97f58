//! The generated configuration files.
//!
//! In increasing precedence, the server reads: the cluster's certificate, the administrator's `postgresql.conf`, the
//! cluster's defaults, the parameter `settings`, the replication settings of its role, `ALTER SYSTEM`, and its
//! command line.

use super::access::write_access_files;
use super::certificate;
use super::files::read_config_file;
use super::generated::{quote_option, quote_path, update_file, write_file};
use super::host::Host;
use super::names::REPLICATION_ROLE;
use super::operation::{OperationResult, failed};
use super::spec::Spec;
use super::user_config::{UserConfig, quote_value};
use resource_api::replication::{Peer, ReplicationView};
use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;

/// The file from which libpq reads the password of that role.
pub(super) const PASSWORD_FILE: &str = "pgpass";
/// A standby name that no replica has, so that no commit is acknowledged.
pub(super) const BLOCKED_NAME: &str = "steadfast_blocked";
/// The generated file that resets the recovery targets.
pub(super) const TARGETS_FILE: &str = "targets.conf";
/// The maximum WAL that slots retain by default. On a small disk, the limit is a quarter of its size.
const SLOT_WAL_MAX_MIB: u64 = 16 << 10;

/// The options with which a connection to a primary notices its loss.
pub(super) const CONNECTION_TIMEOUTS: &str =
    "connect_timeout=3 keepalives_idle=5 keepalives_interval=2 keepalives_count=3";

/// The socket directory that the distributions' clients use.
const DEFAULT_SOCKET_DIR: &str = "/var/run/postgresql";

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

/// Creates the directories and the password file.
pub(super) fn create_files_dir(host: &Host, view: &ReplicationView) -> OperationResult<()> {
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
    pub(super) fn write(self, host: &Host) -> OperationResult<bool> {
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

/// The value of `synchronous_standby_names` in the file.
pub(super) fn read_standby_names(host: &Host) -> OperationResult<Option<String>> {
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
pub(super) async fn render_main(spec: &Spec, host: &Host, user: &UserConfig) -> OperationResult<String> {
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
    let mut text = format!("{}include {}\n", certificate::default_settings(host).await?, quote_path(&base));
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

/// Writes all files that depend on the parameters.
pub(super) async fn write_user_files(spec: &Spec, host: &Host, user: &UserConfig) -> OperationResult<()> {
    write_file(host, "postgresql.conf", &render_main(spec, host, user).await?)?;
    write_access_files(spec, host, user).await?;
    write_file(host, "parameters", &user.0).map(drop)
}
