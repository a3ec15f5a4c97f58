//! The replication slots: one for each replica on the primary, and one on every instance for the WAL that a rewind or
//! the archive may still need. `max_slot_wal_keep_size` limits all of them.

use super::connection::Connection;
use super::names;
use super::operation::OperationResult;
use super::server::Server;
use resource_api::replication::ReplicationView;

pub(super) const RETENTION_SLOT: &str = "steadfast_retention";
const IS_REPLICA_SLOT: &str = "slot_name ~ '^steadfast_[0-9]+$'";

/// Creates a slot for each peer. Drops those of former peers, and those that have exceeded the retention limit.
pub(super) async fn ensure_replica_slots(server: &mut Server, view: &ReplicationView) -> OperationResult<()> {
    let names: Vec<String> = view.peers.iter().map(|peer| names::slot_name(peer.id)).collect();
    let names = format!("'{{{}}}'::name[]", names.join(","));
    let sql = format!(
        "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots \
             WHERE {IS_REPLICA_SLOT} AND NOT active AND (slot_name <> ALL ({names}) OR wal_status = 'lost'); \
             SELECT pg_create_physical_replication_slot(wanted, true) FROM unnest({names}) AS wanted \
             WHERE wanted NOT IN (SELECT slot_name FROM pg_replication_slots)"
    );
    server.poll_rows(&sql).await.map(drop)
}

/// Keeps the last feedback of a replica that has left from blocking `VACUUM`.
pub(super) async fn release_absent_replicas(
    server: &mut Server,
    view: &ReplicationView,
) -> OperationResult<()> {
    let sql = format!(
        "SELECT slot_name, pg_current_wal_flush_lsn() FROM pg_replication_slots \
             WHERE {IS_REPLICA_SLOT} AND NOT active AND coalesce(xmin, catalog_xmin) IS NOT NULL"
    );
    let members: Vec<String> = view.record.in_sync.iter().copied().map(names::slot_name).collect();
    for slot in
        server.poll_rows(&sql).await?.iter().filter(|slot| members.iter().all(|it| it != slot.text_at(0)))
    {
        // The next upkeep repeats an attempt that fails.
        if let Ok(session) = Connection::open(&server.socket_path(), &server.spec.user, true).await {
            drop(session.clear_slot_xmin(slot.text_at(0), slot.text_at(1)).await);
        }
    }
    Ok(())
}

/// Drops the slots of an earlier time as primary.
pub(super) async fn drop_replica_slots(server: &mut Server) -> OperationResult<()> {
    let unused = format!("pg_replication_slots WHERE {IS_REPLICA_SLOT} AND NOT active");
    server.poll_rows(&format!("SELECT pg_drop_replication_slot(slot_name) FROM {unused}")).await.map(drop)
}

/// Lets the server remove the WAL before `offset`. The slot never moves back.
pub(super) async fn retain_wal_from(server: &mut Server, offset: u64) -> OperationResult<()> {
    let (own, position) = (
        format!("pg_replication_slots WHERE slot_name = '{RETENTION_SLOT}'"),
        format!("'0/0'::pg_lsn + {offset}"),
    );
    let sql = format!(
        "SELECT pg_drop_replication_slot(slot_name) FROM {own} AND wal_status = 'lost'; \
             SELECT pg_create_physical_replication_slot('{RETENTION_SLOT}', true) WHERE NOT EXISTS (SELECT FROM {own}); \
             SELECT pg_replication_slot_advance(slot_name, {position}) FROM {own} AND restart_lsn < {position}"
    );
    server.query_rows(&sql).await.map(drop)
}
