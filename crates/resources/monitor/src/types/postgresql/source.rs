//! Follows a primary outside the cluster, until an administrator promotes one of the instances.
//!
//! Each instance clones that primary and streams from it. A promotion loses nothing only if the primary has shut down
//! cleanly and has not been started again. An instance that has merely lost its connection can tell neither.

use super::config::CONNECTION_TIMEOUTS;
use super::generated::{quote_option, update_file};
use super::host::{Host, TOOL_TIMEOUT, run_tool};
use super::operation::OperationResult;
use super::server::Server;
use super::spec::Source;
use crate::types::connect::connect_to_host;
use model::desired::PostgresqlServer;
use replica_supervision::SourceSighting;
use std::io::ErrorKind;
use std::time::Duration;

const PASSWORD_FILE: &str = "source.pgpass";
/// The time in which a server must accept or refuse a connection. It covers one retransmission.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The time in which a server must complete a replication connection.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(8);
/// The errors of libpq for a standby, for a server that starts or stops, and for one that has just exited.
const NO_PRIMARY_ERRORS: [&str; 3] = ["in hot standby mode", "the database system is", "Connection refused"];
/// A server that begins to shut down ends a login with any error, so a failed login is repeated after this delay.
const LOGIN_RETRY_DELAY: Duration = Duration::from_millis(300);

impl Source {
    /// The connection string for whichever server is the primary. `node` is the name of this node.
    ///
    /// A WAL receiver ignores `connect_timeout`, so only `tcp_user_timeout` makes it skip a host that is down.
    pub(super) fn connection_string(&self, host: &Host, node: &str) -> String {
        let list =
            |of: fn(&PostgresqlServer) -> String| self.servers.iter().map(of).collect::<Vec<_>>().join(",");
        format!(
            "host={} port={} user={} dbname=postgres passfile={} application_name=steadfast_{node} \
             target_session_attrs=primary tcp_user_timeout=5000 {CONNECTION_TIMEOUTS}",
            list(|server| server.host.clone()),
            list(|server| server.port.to_string()),
            quote_option(&self.user),
            quote_option(&host.files_dir.join(PASSWORD_FILE).to_string_lossy()),
        )
    }

    /// Fails unless a primary admits a replication connection. It may allow no other kind.
    pub(super) async fn connect_to_primary(&self, server: &Server) -> OperationResult<()> {
        self.write_password(&server.host)?;
        let connection =
            format!("{} replication=true", self.connection_string(&server.host, server.node_name()));
        let job = server.host.tool_job("psql").arg("-XAtwc").arg("IDENTIFY_SYSTEM").arg("-d").arg(connection);
        run_tool(&job, LOGIN_TIMEOUT).await.map(drop)
    }

    pub(super) fn write_password(&self, host: &Host) -> OperationResult<()> {
        let password = self.password.expose_secret().replace('\\', "\\\\").replace(':', "\\:");
        update_file(host, PASSWORD_FILE, &format!("*:*:*:*:{password}\n")).map(drop)
    }
}

/// The state of an outside server that does not refuse connections, the most telling first. Each has a clause.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Presence {
    Primary(String),
    Unknown(String),
    Unreachable(String),
    NoPrimary(String),
}

/// `None` if the host refuses a connection, which shows that no server runs there now.
async fn probe_server(server: &Server, source: &Source, outside: &PostgresqlServer) -> Option<Presence> {
    let PostgresqlServer { host, port } = outside;
    let place = format!("port {port} of {host}");
    match tokio::time::timeout(PROBE_TIMEOUT, connect_to_host(host, *port)).await {
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return None,
        Ok(Ok(_)) => {}
        _ => {
            let text = format!("{place} is unreachable, so the outside primary may be running there");
            return Some(Presence::Unreachable(text));
        }
    }
    let only = Source { servers: vec![outside.clone()], ..source.clone() };
    Some(match only.connect_to_primary(server).await {
        Ok(()) => Presence::Primary(format!(
            "the outside primary on {place} answers, but sends no WAL{}; if it has removed that WAL, or has failed \
             over to an earlier position, run `steadfast group reclone {} --on {}`",
            find_receiver_error(&server.program.log_tail()),
            server.group_name(),
            server.node_name()
        )),
        Err(error) if NO_PRIMARY_ERRORS.iter().any(|words| error.output.contains(words)) => {
            Presence::NoPrimary(format!("the server on {place} still runs, but is no primary"))
        }
        Err(error) => Presence::Unknown(format!("the outside server admits no replication: {}", error.text)),
    })
}

/// The last error of the WAL receiver in the server's log, in parentheses.
fn find_receiver_error(log: &str) -> String {
    let is_about_wal = |text: &&str| ["primary", "WAL", "timeline"].iter().any(|word| text.contains(word));
    let errors = log.lines().rev().filter_map(|line| Some(line.split_once("FATAL:")?.1.trim()));
    errors.take(1).find(is_about_wal).map_or_else(String::new, |error| format!(" ({error})"))
}

/// Whether the output of `pg_waldump` has one record, which is a shutdown checkpoint.
fn is_shutdown_only(output: &str) -> bool {
    let records: Vec<&str> = output.lines().filter(|line| line.starts_with("rmgr:")).collect();
    matches!(records[..], [only] if only.contains("desc: CHECKPOINT_SHUTDOWN"))
}

/// Finds out why a standby does not stream. Unless all servers are stopped, the error has the sighting and a clause.
/// `was_stopped` if that was the previous result, and nothing has been replayed since.
pub(super) async fn examine_source(
    server: &mut Server,
    source: &Source,
    was_stopped: bool,
) -> Result<(), (SourceSighting, String)> {
    let mut found = Vec::new();
    for outside in &source.servers {
        let mut presence = probe_server(server, source, outside).await;
        if matches!(presence, Some(Presence::Unknown(_))) {
            tokio::time::sleep(LOGIN_RETRY_DELAY).await;
            presence = probe_server(server, source, outside).await;
        }
        found.extend(presence);
    }
    let problem = match found.into_iter().min() {
        Some(Presence::Primary(text) | Presence::Unknown(text) | Presence::Unreachable(text)) => {
            return Err((SourceSighting::PossiblePrimary, text));
        }
        Some(Presence::NoPrimary(text)) => text,
        None if was_stopped => return Ok(()),
        None => match ends_with_shutdown(server).await {
            Ok(true) => return Ok(()),
            Ok(false) => {
                "the outside primary is not running, but its shutdown checkpoint has not arrived; start it, \
                          and shut it down cleanly once this instance streams"
                    .to_owned()
            }
            Err(error) => error.text,
        },
    };
    Err((SourceSighting::NoPrimary, problem))
}

/// Whether the last record that the standby has received is a shutdown checkpoint, and has been replayed.
async fn ends_with_shutdown(server: &mut Server) -> OperationResult<bool> {
    // The restartpoint makes the control file name the last checkpoint that was replayed.
    let sql = "CHECKPOINT; SELECT timeline_id, checkpoint_lsn, pg_last_wal_replay_lsn(), \
                   pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn() FROM pg_control_checkpoint()";
    let end = server.query_row(sql).await?;
    let job = server
        .host
        .tool_job("pg_waldump")
        .arg("-p")
        .arg(server.host.data_dir.join("pg_wal"))
        .arg("--limit=2");
    let job = job.arg("-t").arg(end.text_at(0)).arg("-s").arg(end.text_at(1)).arg("-e").arg(end.text_at(2));
    Ok(!end.is_true(3) && is_shutdown_only(&run_tool(&job, TOOL_TIMEOUT).await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shutdown_checkpoint_counts_only_as_the_last_record() {
        let record =
            |kind: &str| format!("rmgr: XLOG len (rec/tot): 114/ 114, tx: 0, desc: {kind} redo 0/28\n");
        assert!(is_shutdown_only(&record("CHECKPOINT_SHUTDOWN")));
        assert!(!is_shutdown_only(&record("CHECKPOINT_ONLINE")));
        assert!(!is_shutdown_only(&(record("CHECKPOINT_SHUTDOWN") + &record("PARAMETER_CHANGE"))));
        assert!(!is_shutdown_only(""));
    }
}
