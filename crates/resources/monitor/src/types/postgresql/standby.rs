//! Configures whom a standby follows, and reads its status.

use super::children::StartupWatch;
use super::config::{self, BLOCKED_NAME, RoleSettings};
use super::logical_slots::{SYNC_SETTINGS, subscriber_wait};
use super::operation::OperationResult;
use super::server::Server;
use super::{names, tls};
use model::stored::LogPosition;
use replica_supervision::{Activity, StandbyStatus, Stream, Upstream};
use resource_api::replication::ReplicationView;

/// The startup process waits in this state when it has found no more WAL. It must be read before the positions.
const STATUS_QUERY: &str = "SELECT \
    (SELECT wait_event = 'RecoveryRetrieveRetryInterval' FROM pg_stat_activity WHERE backend_type = 'startup'), \
    pg_last_wal_replay_lsn() - '0/0', pg_last_wal_receive_lsn() - '0/0', current_setting('primary_conninfo') = '', \
    status, received_tli, latest_end_lsn - '0/0' FROM (SELECT) AS one LEFT JOIN pg_stat_wal_receiver ON true";

/// The smallest WAL page with which PostgreSQL can be built. A primary ends each message either with a record or with a page.
const WAL_PAGE_BYTES_MIN: u64 = 1_024;

/// Whether a WAL receiver with this status receives nothing. One that has reached the end of a timeline stays in the
/// state `waiting` indefinitely if `primary_conninfo` is cleared at that moment.
fn is_receiver_idle(status: &str) -> bool {
    matches!(status, "" | "stopped" | "waiting")
}

/// The connection string for the current primary, without its TLS options.
pub(super) fn find_upstream(server: &Server, view: &ReplicationView) -> Option<Upstream> {
    if let Some(source) = server.outside_source(view) {
        return Some(Upstream(source.connection_string(&server.host, server.node_name())));
    }
    let name = names::standby_name(view.me, view.record.epoch);
    let connection = config::connection_string(&server.host, view.source()?, server.spec.port, &name);
    // A WAL sender that is terminated while it cannot send would keep its slot, and block checkpoints, for as long
    // as TCP retransmits.
    let mut options = "-c tcp_user_timeout=10s".to_owned();
    // The primary's own setting also applies to its logical consumers.
    if !server.spec.config.has_setting("wal_sender_timeout") {
        options.push_str(" -c wal_sender_timeout=10s");
    }
    Some(Upstream(format!("{connection} options='{options}'")))
}

/// The primary that a previous monitor has connected the standby to.
pub(super) async fn read_upstream(server: &mut Server) -> OperationResult<Option<Upstream>> {
    let configured = server.query_row("SHOW primary_conninfo").await?;
    let connection = tls::without_options(configured.text_at(0));
    Ok((!connection.is_empty()).then(|| Upstream(connection.to_owned())))
}

/// The settings with which a server follows no primary and acknowledges nothing.
pub(super) fn blocked_settings(server: &Server) -> RoleSettings {
    RoleSettings {
        standby_names: BLOCKED_NAME.to_owned(),
        others: subscriber_wait(server, None),
        ..RoleSettings::default()
    }
}

pub(super) fn standby_settings(
    server: &Server,
    view: &ReplicationView,
    upstream: Option<&Upstream>,
    copies_slots: bool,
) -> RoleSettings {
    let mut settings = blocked_settings(server);
    let Some(Upstream(connection)) = upstream else { return settings };
    let enabled: &[&str] = match view.source() {
        Some(primary) => {
            settings.connection = format!("{connection}{}", tls::tls_options(server, primary));
            settings.slot = names::slot_name(view.me);
            if copies_slots { &SYNC_SETTINGS } else { &[] }
        }
        // The manager of an outside primary may drop a permanent slot.
        None => {
            connection.clone_into(&mut settings.connection);
            &["wal_receiver_create_temp_slot"]
        }
    };
    settings.others.extend(enabled.iter().map(|name| (*name, "on".to_owned())));
    settings
}

pub(super) async fn read_status(
    server: &mut Server,
    startup: &mut StartupWatch,
) -> OperationResult<StandbyStatus> {
    let status = server.poll_row(STATUS_QUERY).await?;
    let stream = (status.text_at(4) == "streaming")
        .then(|| Stream { timeline: status.number_at(5), primary_end: status.number_at(6) });
    let activity = if stream.is_some() { Activity::Working } else { startup.sample(&server.program) };
    let received = status.number_at(2).unwrap_or(0);
    Ok(StandbyStatus {
        replayed: status.number_at(1).unwrap_or(0),
        received,
        is_record_complete: !received.is_multiple_of(WAL_PAGE_BYTES_MIN),
        stream,
        activity,
        is_drained: (status.is_true(0) || activity == Activity::Retrying)
            && status.is_true(3)
            && is_receiver_idle(status.text_at(4)),
    })
}

/// The end of a standby's WAL. If the server refuses a new connection, the open session and the timeline of the `known`
/// position suffice.
pub(super) async fn find_position(
    server: &mut Server,
    known: Option<LogPosition>,
) -> OperationResult<LogPosition> {
    match (server.identify_system().await, known) {
        (Err(_), Some(known)) => {
            let sql = "SELECT greatest(pg_last_wal_replay_lsn(), pg_last_wal_receive_lsn()) - '0/0'";
            let offset = server.query_row(sql).await?.number_at(0).unwrap_or(known.offset);
            Ok(LogPosition { offset, ..known })
        }
        (position, _) => position,
    }
}
