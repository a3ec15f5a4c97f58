//! The physical slots of other programs, such as Barman or `pg_receivewal`. They follow the primary.
//!
//! The primary announces them in a node attribute. Each replica keeps a copy, and advances it as the original advances.
//! The original thus becomes a copy when its primary is demoted, and retains no WAL that the program has received.

use super::operation::OperationResult;
use super::server::Server;
use resource_api::replication::ReplicationView;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Its value is `EPOCH;NAME=OFFSET,…`.
const ATTRIBUTE: &str = "physical-slots";
/// The attribute has room for this many.
const SLOTS_MAX: usize = 40;
/// Offsets are rounded down to this, because each change of an attribute is sent to all nodes.
const OFFSET_UNIT_BYTES: u64 = 16 << 20;
/// The file in the data directory that lists the slots of the latest primary. A standby can have its own, too.
const NAMES_FILE: &str = "steadfast.physical-slots";
const FOREIGN_SLOTS: &str =
    "pg_replication_slots WHERE slot_type = 'physical' AND NOT temporary AND slot_name !~ '^steadfast_'";

/// The offset from which each slot retains WAL; 0 if it has never been used.
type Slots = BTreeMap<String, u64>;

fn render_announcement(epoch: u64, slots: &Slots) -> String {
    let slots: Vec<String> = slots.iter().map(|(name, offset)| format!("{name}={offset}")).collect();
    format!("{epoch};{}", slots.join(","))
}

fn parse_announcement(text: &str, epoch: u64) -> Option<Slots> {
    let parse_slot = |slot: &str| {
        let (name, offset) = slot.split_once('=').filter(|(name, _)| is_slot_name(name))?;
        Some((name.to_owned(), offset.parse().ok()?))
    };
    text.strip_prefix(&format!("{epoch};"))?.split_terminator(',').map(parse_slot).collect()
}

fn is_slot_name(name: &str) -> bool {
    !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_')
}

/// The slots of one instance.
#[derive(Debug, Default)]
pub(super) struct PhysicalSlots {
    /// The content of [`NAMES_FILE`]; `None` until it has been read.
    names: Option<BTreeSet<String>>,
}

impl PhysicalSlots {
    async fn read_names(&mut self, server: &Server) -> OperationResult<BTreeSet<String>> {
        if let Some(names) = &self.names {
            return Ok(names.clone());
        }
        let text = server.host.with_data_dir(|dir| optional_fs::read_text(dir.join(NAMES_FILE))).await?;
        let names = text.iter().flat_map(|text| text.split(',')).filter(|name| is_slot_name(name));
        Ok(self.names.insert(names.map(str::to_owned).collect()).clone())
    }

    async fn save_names(&mut self, server: &Server, slots: &Slots) -> OperationResult<()> {
        if !self.read_names(server).await?.iter().eq(slots.keys()) {
            self.names = None;
            let text = slots.keys().map(String::as_str).collect::<Vec<_>>().join(",");
            let save = move |dir: &Path| file_store::write_atomic(&dir.join(NAMES_FILE), text.as_bytes());
            server.host.with_data_dir(save).await?;
        }
        Ok(())
    }

    /// On the primary.
    pub(super) async fn announce_slots(&mut self, server: &mut Server, epoch: u64) -> OperationResult<()> {
        let sql = format!(
            "SELECT slot_name, restart_lsn - '0/0' FROM {FOREIGN_SLOTS} AND wal_status IS DISTINCT FROM 'lost' \
             ORDER BY 1 LIMIT {SLOTS_MAX}"
        );
        let rows = server.poll_rows(&sql).await?;
        let round = |offset: u64| (offset - offset % OFFSET_UNIT_BYTES).max(1);
        let slots: Slots =
            rows.iter().map(|row| (row.text_at(0).to_owned(), row.number_at(1).map_or(0, round))).collect();
        server.attributes.announce_value(ATTRIBUTE, render_announcement(epoch, &slots));
        self.save_names(server, &slots).await
    }

    /// On a streaming standby that has replayed up to `replayed`.
    pub(super) async fn follow_slots(
        &mut self,
        server: &mut Server,
        view: &ReplicationView,
        replayed: u64,
    ) -> OperationResult<()> {
        let announced =
            view.source().and_then(|primary| server.attributes.read_value(&primary.name, ATTRIBUTE));
        let Some(slots) = announced.and_then(|text| parse_announcement(&text, view.record.epoch)) else {
            return Ok(());
        };
        let select_idle = |name: &str| format!("{FOREIGN_SLOTS} AND slot_name = '{name}' AND NOT active");
        for dropped in self.read_names(server).await?.iter().filter(|name| !slots.contains_key(*name)) {
            server
                .query_rows(&format!(
                    "SELECT pg_drop_replication_slot(slot_name) FROM {}",
                    select_idle(dropped)
                ))
                .await?;
        }
        self.save_names(server, &slots).await?;
        for (name, offset) in &slots {
            let (idle, is_used) = (select_idle(name), *offset > 0);
            let position = format!("'0/0'::pg_lsn + {}", replayed.min(*offset));
            // A slot that retains no WAL cannot be advanced.
            let sql = format!(
                "SELECT pg_drop_replication_slot(slot_name) FROM {idle} AND {is_used} AND (restart_lsn IS NULL OR wal_status = 'lost'); \
                 SELECT pg_create_physical_replication_slot('{name}', {is_used}) \
                 WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '{name}'); \
                 SELECT pg_replication_slot_advance(slot_name, {position}) FROM {idle} AND restart_lsn < {position}"
            );
            server.query_rows(&sql).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announcement_counts_only_in_its_epoch_and_with_valid_names() {
        let slots = Slots::from([("barman".to_owned(), 7), ("unused".to_owned(), 0)]);
        assert_eq!(parse_announcement(&render_announcement(3, &slots), 3), Some(slots.clone()));
        assert_eq!(parse_announcement(&render_announcement(3, &Slots::new()), 3), Some(Slots::new()));
        assert_eq!(parse_announcement(&render_announcement(3, &slots), 4), None);
        for bad in ["", "3;a", "3;a=x", "3;a'=1", "3;=1"] {
            assert_eq!(parse_announcement(bad, 3), None, "{bad}");
        }
    }
}
