//! Follows a primary outside the cluster, until an administrator promotes one of the instances.
//!
//! Each instance clones that primary and streams from it. A promotion loses nothing only if the primary has shut down
//! cleanly and has not been started again. An instance that has merely lost its connection can tell neither.

use super::attempt::{Attempt, failed};
use super::config::CONNECTION_TIMEOUTS;
use super::generated::{quote_option, update_file};
use super::host::{Host, TOOL_TIMEOUT, run_tool};
use super::server::Server;
use super::spec::Source;
use crate::types::connect::connect_to_host;
use model::desired::PostgresqlServer;
use std::io::ErrorKind;
use std::time::Duration;

const PASSWORD_FILE: &str = "source.pgpass";
/// The time in which a server must accept or refuse a connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

impl Source {
    /// The connection string for whichever server is the primary. `node` is the name of this node.
    pub(super) fn connection_string(&self, host: &Host, node: &str) -> String {
        let list =
            |of: fn(&PostgresqlServer) -> String| self.servers.iter().map(of).collect::<Vec<_>>().join(",");
        format!(
            "host={} port={} user={} dbname=postgres passfile={} application_name=steadfast_{node} \
             target_session_attrs=primary {CONNECTION_TIMEOUTS}",
            list(|server| server.host.clone()),
            list(|server| server.port.to_string()),
            quote_option(&self.user),
            quote_option(&host.files_dir.join(PASSWORD_FILE).to_string_lossy()),
        )
    }

    pub(super) fn write_password(&self, host: &Host) -> Attempt<()> {
        let password = self.password.expose_secret().replace('\\', "\\\\").replace(':', "\\:");
        update_file(host, PASSWORD_FILE, &format!("*:*:*:*:{password}\n")).map(drop)
    }
}

/// Fails unless the host of `server` refuses a connection, which shows that no server runs there now.
async fn check_stopped(server: &PostgresqlServer, last_error: &str) -> Attempt<()> {
    let PostgresqlServer { host, port } = server;
    let connecting = connect_to_host(host, *port);
    match tokio::time::timeout(PROBE_TIMEOUT, connecting).await {
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Ok(()),
        Ok(Ok(_)) => {
            Err(failed(format!("a server runs on port {port} of {host}, but sends no WAL{last_error}")))
        }
        _ => Err(failed(format!(
            "port {port} of {host} is unreachable, so the outside primary may be running there"
        ))),
    }
}

/// The last error of the WAL receiver in the server's log, as the end of a sentence.
fn find_receiver_error(log: &str) -> String {
    let is_about_wal = |text: &&str| ["primary", "WAL", "timeline"].iter().any(|word| text.contains(word));
    let errors = log.lines().rev().filter_map(|line| Some(line.split_once("FATAL:")?.1.trim()));
    errors.take(1).find(is_about_wal).map_or_else(String::new, |error| match error.contains("already been removed") {
        true => format!(" ({error}); raise its `wal_keep_size`, stop this node's daemon, and move the data directory away"),
        false => format!(" ({error})"),
    })
}

/// Whether the output of `pg_waldump` has one record, which is a shutdown checkpoint.
fn is_shutdown_only(output: &str) -> bool {
    let records: Vec<&str> = output.lines().filter(|line| line.starts_with("rmgr:")).collect();
    matches!(records[..], [only] if only.contains("desc: CHECKPOINT_SHUTDOWN"))
}

/// Finds out why a standby does not stream. Fails unless the primary is stopped.
/// `was_stopped` if that was the previous result, and nothing has been replayed since.
pub(super) async fn examine_source(server: &mut Server, source: &Source, was_stopped: bool) -> Attempt<()> {
    let last_error = find_receiver_error(&server.program.log_tail());
    for outside in &source.servers {
        check_stopped(outside, &last_error).await?;
    }
    if !was_stopped && !ends_with_shutdown(server).await? {
        return Err(failed(
            "the outside primary is not running, but its shutdown checkpoint has not arrived; start it, and shut it \
                 down cleanly once this instance streams",
        ));
    }

    Ok(())
}

/// Whether the last record that the standby has received is a shutdown checkpoint, and has been replayed.
async fn ends_with_shutdown(server: &mut Server) -> Attempt<bool> {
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
