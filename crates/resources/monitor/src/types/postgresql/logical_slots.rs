//! The logical replication slots of subscribers.
//!
//! From version 17 on, the replicas copy the slots that were created with `failover`, and the primary sends their
//! subscribers only what the whole in-sync set has flushed. Every instance reports its slots, so that the status can name
//! those that a promotion would lose.

use super::names::slot_name;
use super::operation::OperationResult;
use super::server::Server;
use super::slots::RETENTION_SLOT;
use crate::types::record_channel::RecordChannel;
use model::NodeId;
use resource_api::replication::{Peer, ReplicationMessage, ReplicationView};
use std::path::Path;

/// The first version that synchronizes slots.
const SYNC_VERSION_MIN: u32 = 17;
/// The node attribute with the epoch in which a primary has slots with `failover`.
const ATTRIBUTE: &str = "failover-slots";
/// The node attribute with the slots that an instance reports. It has room for this many.
const NAMES_ATTRIBUTE: &str = "logical-slots";
const ANNOUNCED_NAMES_MAX: usize = 60;
/// The file in the data directory that lists the slots of its latest time as primary. A standby can have its own, too.
const PRIMARY_SLOTS_FILE: &str = "steadfast.primary-slots";
const USABLE_SLOTS: &str = "pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary AND wal_status IS DISTINCT FROM 'lost'";

/// The settings of a standby that copies slots.
pub(super) const SYNC_SETTINGS: [&str; 2] = ["sync_replication_slots", "hot_standby_feedback"];

/// The setting that makes subscribers wait for these replicas, as commits do. With `None`, they wait indefinitely.
pub(super) fn subscriber_wait(server: &Server, replicas: Option<&[NodeId]>) -> Vec<(&'static str, String)> {
    const NAME: &str = "synchronized_standby_slots";
    if server.host.major < SYNC_VERSION_MIN || server.spec.config.has_setting(NAME) {
        return Vec::new();
    }
    // Before 17.7, a name that no slot has breaks parallel queries. Nothing streams from the retention slot.
    let names =
        replicas.map_or(vec![RETENTION_SLOT.to_owned()], |ids| ids.iter().copied().map(slot_name).collect());
    vec![(NAME, names.join(","))]
}

fn announced_slots(server: &Server, peer: &Peer) -> Vec<String> {
    let names = server.attributes.read_value(&peer.name, NAMES_ATTRIBUTE).unwrap_or_default();
    names.split_terminator(',').map(str::to_owned).collect()
}

/// The slots with `failover` have the names that their copies need. Through `hot_standby_feedback`, the others would
/// keep the primary from vacuuming its catalogs.
async fn drop_slots_of_former_primary(server: &mut Server) -> OperationResult<()> {
    let read = |dir: &Path| Ok(optional_fs::read_text(dir.join(PRIMARY_SLOTS_FILE))?.unwrap_or_default());
    let mut names = server.host.with_data_dir(read).await?;
    names.retain(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | ','));
    let sql = format!(
        "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_type = 'logical' \
             AND NOT synced AND NOT active AND (failover OR slot_name::text = ANY (string_to_array('{names}', ',')))"
    );
    server.query_rows(&sql).await?;
    server.host.with_data_dir(|dir| optional_fs::remove_if_present(dir.join(PRIMARY_SLOTS_FILE))).await
}

/// The slots of one instance.
#[derive(Debug, Default)]
pub(super) struct LogicalSlots {
    /// The slots that it would have as the primary.
    pub(super) names: Vec<String>,
    /// On a primary: those that the replicas copy.
    failover: Vec<String>,
    /// On a standby: the server must copy the primary's slots.
    pub(super) is_copying: bool,
    /// The slots of the primary that it has followed last.
    of_primary: Vec<String>,
}

impl LogicalSlots {
    /// Forgets what was known about the previous server process.
    pub(super) fn forget_server(&mut self) {
        *self = Self { of_primary: std::mem::take(&mut self.of_primary), ..Self::default() };
    }

    pub(super) fn has_failover_slots(&self) -> bool {
        !self.failover.is_empty()
    }

    fn set_names(&mut self, server: &Server, names: Vec<String>) {
        server
            .attributes
            .announce_value(NAMES_ATTRIBUTE, names[..names.len().min(ANNOUNCED_NAMES_MAX)].join(","));
        self.names = names;
    }

    /// On a streaming standby: remembers the slots that its promotion could lose. Attributes end with their node.
    pub(super) fn remember_primary_slots(&mut self, server: &Server, view: &ReplicationView) {
        if let Some(primary) = view.source().filter(|primary| primary.is_up) {
            self.of_primary = announced_slots(server, primary);
        }
    }

    /// Whether `replica` has yet to copy a slot of this primary.
    pub(super) fn lacks_copies(&self, server: &Server, replica: &Peer) -> bool {
        let copies = announced_slots(server, replica);
        self.failover.iter().any(|slot| !copies.contains(slot))
    }

    /// On the primary: lists its slots, and tells the replicas whether there are any to copy.
    pub(super) async fn announce_logical_slots(
        &mut self,
        server: &mut Server,
        channel: &RecordChannel,
        view: &ReplicationView,
    ) -> OperationResult<()> {
        let sql = match server.host.major >= SYNC_VERSION_MIN {
            true => format!(
                "SELECT slot_name, failover FROM {USABLE_SLOTS} AND invalidation_reason IS NULL ORDER BY 1"
            ),
            false => format!("SELECT slot_name FROM {USABLE_SLOTS} ORDER BY 1"),
        };
        let slots = server.poll_rows(&sql).await?;
        let names: Vec<String> = slots.iter().map(|slot| slot.text_at(0).to_owned()).collect();
        if server.host.major >= SYNC_VERSION_MIN && names != self.names {
            let text = names.join(",");
            server
                .host
                .with_data_dir(move |dir| {
                    file_store::write_atomic(&dir.join(PRIMARY_SLOTS_FILE), text.as_bytes())
                })
                .await?;
        }
        let mut lost = std::mem::take(&mut self.of_primary);
        lost.retain(|name| !names.contains(name));
        if !lost.is_empty() {
            channel.send_message(ReplicationMessage::SlotsLost(lost));
        }
        self.failover = slots
            .iter()
            .take(ANNOUNCED_NAMES_MAX)
            .filter(|slot| slot.is_true(1))
            .map(|slot| slot.text_at(0).to_owned())
            .collect();
        self.set_names(server, names);
        if view.peers.iter().any(|peer| peer.is_up && peer.is_move_target && self.lacks_copies(server, peer))
        {
            // A copy becomes usable when its slot passes such a snapshot, which the server logs only every 15 s.
            server.query_rows("SELECT pg_log_standby_snapshot()").await?;
        }
        let epoch = slots.iter().any(|slot| slot.is_true(1)).then_some(view.record.epoch);
        server
            .attributes
            .announce_value(ATTRIBUTE, epoch.map_or("none".to_owned(), |epoch| epoch.to_string()));
        Ok(())
    }

    /// On a standby: lists the copies that are complete, and decides whether the server must copy slots.
    pub(super) async fn follow_logical_slots(
        &mut self,
        server: &mut Server,
        view: &ReplicationView,
        is_streaming: bool,
    ) -> OperationResult<()> {
        if server.host.major < SYNC_VERSION_MIN {
            return Ok(());
        }
        let announced =
            view.source().and_then(|primary| server.attributes.read_value(&primary.name, ATTRIBUTE));
        let has_slots_to_copy = announced == Some(view.record.epoch.to_string());
        if has_slots_to_copy && is_streaming {
            drop_slots_of_former_primary(server).await?;
        }
        let sql = format!(
            "SELECT current_setting('wal_level') = 'logical', EXISTS (SELECT FROM pg_replication_slots WHERE synced); \
             SELECT slot_name FROM {USABLE_SLOTS} AND synced AND invalidation_reason IS NULL ORDER BY 1"
        );
        let mut rows = server.poll_rows(&sql).await?.into_iter();
        let own = rows.next().unwrap_or_default();
        // Only the synchronization can drop the copy of a slot that the primary has dropped.
        self.is_copying = own.is_true(0) && (has_slots_to_copy || own.is_true(1));
        self.set_names(server, rows.map(|slot| slot.text_at(0).to_owned()).collect());
        Ok(())
    }
}
