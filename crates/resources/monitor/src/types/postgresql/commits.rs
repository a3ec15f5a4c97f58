//! Configures the replicas that a primary's commits wait for, and observes whether they do (rules 2 to 5).

use super::config::{self, BLOCKED_NAME, RoleSettings};
use super::connection::{Connection, Row};
use super::data_dir::PROTECTED_SETTINGS;
use super::logical_slots::subscriber_wait;
use super::names::{REPLICATION_ROLE, standby_name};
use super::operation::{OperationResult, failed};
use super::server::Server;
use model::NodeId;
use resource_api::replication::ReplicationView;
use std::collections::BTreeMap;
use std::time::Duration;

/// The standby name with which a strict primary blocks commits while it has no replica.
const NO_REPLICA_NAME: &str = "steadfast_no_replica";
/// The number of empty commits with which the primary tests that commits wait, and the time for the test.
const PROBE_COMMITS: usize = 20;
const PROBE_TIMEOUT: Duration = Duration::from_millis(750);

/// The value of `synchronous_standby_names` for these replicas. All of them must confirm a commit.
fn render_standby_names(replicas: &[NodeId], epoch: u64, is_strict: bool) -> String {
    let names: Vec<String> = replicas.iter().map(|id| standby_name(*id, epoch)).collect();
    match names.len() {
        0 if is_strict => NO_REPLICA_NAME.to_owned(),
        0 => String::new(),
        count => format!("FIRST {count} ({})", names.join(", ")),
    }
}

/// The replicas in a value that [`render_standby_names`] returned, in order.
fn parse_standby_names(value: &str) -> Vec<NodeId> {
    value
        .split("steadfast_")
        .skip(1)
        .filter_map(|name| name.split('_').next()?.parse().ok())
        .map(NodeId)
        .collect()
}

/// The state that one step reads from the server and from the generated file.
pub(super) struct Status {
    pub(super) flushed: u64,
    pub(super) inserted: u64,
    /// `synchronous_standby_names` in the file, and in the loop's session.
    pub(super) configured: String,
    pub(super) applied: String,
    /// Each WAL sender's application name, flush offset if it is streaming, and priority.
    senders: Vec<Row>,
    pub(super) replicas: BTreeMap<NodeId, u64>,
}

impl Status {
    /// The replicas in the file, in order; `None` while all commits are blocked.
    pub(super) fn awaited_replicas(&self) -> Option<Vec<NodeId>> {
        (self.configured != BLOCKED_NAME).then(|| parse_standby_names(&self.configured))
    }

    /// Whether the file names its replicas for another epoch or strictness.
    pub(super) fn is_outdated(&self, epoch: u64, is_strict: bool) -> bool {
        self.configured != render_standby_names(&parse_standby_names(&self.configured), epoch, is_strict)
    }

    /// Whether the loop's session and all WAL senders have applied the configured standby names.
    pub(super) fn is_applied(&self, epoch: u64) -> bool {
        let order = parse_standby_names(&self.configured);
        let has_applied = |sender: &Row| {
            let index = order.iter().position(|id| standby_name(*id, epoch) == sender.text_at(0));
            sender.number_at(2) == Some(index.map_or(0, |index| index as u64 + 1))
        };
        self.applied == self.configured && self.senders.iter().all(has_applied)
    }
}

pub(super) async fn read_status(server: &mut Server, view: &ReplicationView) -> OperationResult<Status> {
    let sql = format!(
        "SELECT pg_current_wal_flush_lsn() - '0/0', pg_current_wal_insert_lsn() - '0/0', \
             current_setting('synchronous_standby_names'); \
             SELECT application_name, CASE state WHEN 'streaming' THEN flush_lsn - '0/0' END, sync_priority \
             FROM pg_stat_replication WHERE usename = '{REPLICATION_ROLE}' AND state IN ('catchup', 'streaming')"
    );
    let mut rows = server.poll_rows(&sql).await?.into_iter();
    let (own, senders) = (rows.next().unwrap_or_default(), rows.collect::<Vec<Row>>());
    let flushed_by = |id: NodeId| {
        let name = standby_name(id, view.record.epoch);
        Some((id, senders.iter().find(|sender| sender.text_at(0) == name)?.number_at(1)?))
    };
    Ok(Status {
        flushed: own.number_at(0).ok_or_else(|| failed("the server reported no WAL position"))?,
        inserted: own.number_at(1).unwrap_or(0),
        configured: config::read_standby_names(&server.host)?.unwrap_or_else(|| BLOCKED_NAME.to_owned()),
        applied: own.text_at(2).to_owned(),
        replicas: view.peers.iter().filter_map(|peer| flushed_by(peer.id)).collect(),
        senders,
    })
}

pub(super) fn await_replicas(server: &Server, epoch: u64, order: &[NodeId]) -> OperationResult<()> {
    let standby_names = render_standby_names(order, epoch, server.spec.is_strict);
    RoleSettings { standby_names, others: subscriber_wait(server, Some(order)), ..RoleSettings::default() }
        .write(&server.host)?;
    server.reload_server();
    Ok(())
}

/// Whether commits wait at all, which they do only once the checkpointer has applied the setting. The proof is a session
/// that is seen waiting.
pub(super) async fn do_commits_wait(server: &mut Server) -> OperationResult<bool> {
    let (socket, user) = (server.socket_path(), server.spec.user.clone());
    let commit = "BEGIN; SET LOCAL synchronous_commit = on; SELECT pg_logical_emit_message(true, 'steadfast', ''); COMMIT;";
    let probe = async {
        Connection::open(&socket, &user, false).await?.run_query(&commit.repeat(PROBE_COMMITS)).await
    };
    let mut probe = std::pin::pin!(tokio::time::timeout(PROBE_TIMEOUT, probe));
    let watch = async {
        let sql = "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep')";
        while !server.query_row(sql).await?.is_true(0) {}
        Ok(true)
    };
    tokio::select! {
        seen = watch => seen,
        _ = &mut probe => Ok(false),
    }
}

/// Undoes `ALTER SYSTEM` for the replication settings. Sets `was_overridden` first, because the call may be cancelled.
pub(super) async fn reset_overrides(server: &mut Server, was_overridden: &mut bool) -> OperationResult<()> {
    let sql = "SELECT lower(name) FROM pg_file_settings WHERE sourcefile LIKE '%/postgresql.auto.conf'";
    let rows = server.poll_rows(sql).await?;
    for name in PROTECTED_SETTINGS.into_iter().filter(|name| rows.iter().any(|row| row.text_at(0) == *name)) {
        tracing::warn!(id = %server.spec.id, name, "undoing ALTER SYSTEM for a setting that the cluster manages");
        *was_overridden = true;
        server.query_rows(&format!("ALTER SYSTEM RESET {name}")).await?;
        server.reload_server();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standby_names_keep_their_order() {
        let order = [NodeId(12), NodeId(3)];
        assert_eq!(render_standby_names(&order, 7, false), "FIRST 2 (steadfast_12_7, steadfast_3_7)");
        assert_eq!(parse_standby_names(&render_standby_names(&order, 7, true)), order);
        assert_eq!(render_standby_names(&[], 7, false), "");
        assert_eq!(parse_standby_names(&render_standby_names(&[], 7, true)), []);
        assert_eq!(parse_standby_names(BLOCKED_NAME), []);
    }
}
