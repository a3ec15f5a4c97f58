//! The logical replication slots of subscribers.
//!
//! From version 17 on, the replicas copy the slots that were created with `failover`, and the primary sends their
//! subscribers only what the whole in-sync set has flushed. Every instance reports its slots, so that the status can name
//! those that a promotion would lose.

use super::instance::Supervised;
use super::slots::RETENTION_SLOT;
use super::{Attempt, config};
use model::NodeId;
use resource_api::replication::ReplicationView;

/// The first version that synchronizes slots.
const SYNC_VERSION_MIN: u32 = 17;
/// The node attribute with the epoch in which a primary has slots with `failover`.
const ATTRIBUTE: &str = "failover-slots";
const USABLE_SLOTS: &str = "pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary AND wal_status IS DISTINCT FROM 'lost'";

/// The settings of a standby that copies slots.
pub(super) const SYNC_SETTINGS: [&str; 2] = ["sync_replication_slots", "hot_standby_feedback"];

impl Supervised {
    /// The setting that makes subscribers wait for these replicas, as commits do. With `None`, they wait indefinitely.
    pub(super) fn subscriber_wait(&self, replicas: Option<&[NodeId]>) -> Vec<(&'static str, String)> {
        const NAME: &str = "synchronized_standby_slots";
        if self.host.major < SYNC_VERSION_MIN || self.spec.config.has_setting(NAME) {
            return Vec::new();
        }
        // Before 17.7, a name that no slot has breaks parallel queries. Nothing streams from the retention slot.
        let names = replicas.map_or(vec![RETENTION_SLOT.to_owned()], |ids| {
            ids.iter().copied().map(config::slot_name).collect()
        });
        vec![(NAME, names.join(","))]
    }

    /// On the primary: lists its slots, and tells the replicas whether there are any to copy.
    pub(super) async fn announce_logical_slots(&mut self, view: &ReplicationView) -> Attempt<()> {
        let sql = match self.host.major >= SYNC_VERSION_MIN {
            true => format!(
                "SELECT slot_name, failover FROM {USABLE_SLOTS} AND invalidation_reason IS NULL ORDER BY 1"
            ),
            false => format!("SELECT slot_name FROM {USABLE_SLOTS} ORDER BY 1"),
        };
        let slots = self.query_rows(&sql).await?;
        self.logical_slots = slots.iter().map(|slot| slot.text_at(0).to_owned()).collect();
        let epoch = slots.iter().any(|slot| slot.is_true(1)).then_some(view.record.epoch);
        self.set_attribute(ATTRIBUTE, epoch.map_or("none".to_owned(), |epoch| epoch.to_string()));
        Ok(())
    }

    /// On a standby: lists the copies that are complete, and decides whether the server must copy slots.
    pub(super) async fn follow_logical_slots(&mut self, view: &ReplicationView) -> Attempt<()> {
        if self.host.major < SYNC_VERSION_MIN {
            return Ok(());
        }
        let announced = view.source().and_then(|primary| self.read_attribute(&primary.name, ATTRIBUTE));
        let has_slots_to_copy = announced == Some(view.record.epoch.to_string());
        if has_slots_to_copy && self.standby.is_streaming() {
            // The originals of a former primary have the names that their copies need.
            let originals = "pg_replication_slots WHERE failover AND NOT synced AND NOT active";
            self.query_rows(&format!("SELECT pg_drop_replication_slot(slot_name) FROM {originals}")).await?;
        }
        let sql = format!(
            "SELECT current_setting('wal_level') = 'logical', EXISTS (SELECT FROM pg_replication_slots WHERE synced); \
             SELECT slot_name FROM {USABLE_SLOTS} AND synced AND invalidation_reason IS NULL ORDER BY 1"
        );
        let mut rows = self.query_rows(&sql).await?.into_iter();
        let own = rows.next().unwrap_or_default();
        // Only the synchronization can drop the copy of a slot that the primary has dropped.
        self.standby.copies_slots = own.is_true(0) && (has_slots_to_copy || own.is_true(1));
        self.logical_slots = rows.map(|slot| slot.text_at(0).to_owned()).collect();
        Ok(())
    }
}
