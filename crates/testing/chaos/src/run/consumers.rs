//! Checks the physical slot and the logical subscriber after each recovery, and the backup at the end.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Run;
use crate::consumers::{Consumers, PHYSICAL_SLOT, Server};
use crate::error::{Context as _, Error};
use crate::oracle::{Violation, writes};

/// The time for a subscriber to catch up, for a slot to be copied, and for the archiver.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(90);
const RESTORE_TIMEOUT: Duration = Duration::from_secs(600);

/// The copies of a physical slot advance by whole segments.
const WAL_SEGMENT_BYTES: u64 = 16 << 20;

/// The copy of a logical slot becomes usable when the slot passes such a snapshot, which the server logs only every 15 s.
const LOG_STANDBY_SNAPSHOT: &str = "SELECT pg_log_standby_snapshot()";

impl Run<'_> {
    fn acknowledged_records(&self) -> BTreeSet<u64> {
        writes::select_durable(&self.client.all_writes(0), None)
    }

    /// Repeats `check` after each poll of the statuses until it succeeds. Returns its last error at the timeout.
    pub(super) fn await_success<T>(
        &mut self,
        timeout: Duration,
        check: impl Fn(&Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let deadline = self.timeline.now() + timeout;
        loop {
            let examined = self.statuses_polled;
            match check(self) {
                Err(_) if examined < deadline => self.wait_until(|run| Ok(run.statuses_polled > examined))?,
                result => return result,
            }
        }
    }

    /// The cluster has recovered.
    pub(super) fn check_consumers(&mut self) -> Result<(), Error> {
        self.check_physical_slot()?;
        self.check_subscriber()
    }

    /// The primary must have the slot, and every copy must release the WAL that the original releases.
    fn check_physical_slot(&mut self) -> Result<(), Error> {
        let cluster = self.cluster;
        let Some(consumers) = &cluster.consumers else { return Ok(()) };
        let slot =
            format!("pg_replication_slots WHERE slot_name = '{PHYSICAL_SLOT}' AND wal_status <> 'lost'");
        let advance = "pg_replication_slot_advance(slot_name, pg_current_wal_flush_lsn())";
        let offset = consumers.query(
            cluster,
            Server::Primary,
            &format!("SELECT ({advance}).end_lsn - '0/0' FROM {slot}"),
        )?;
        if offset.is_empty() {
            let text = format!("the physical slot {PHYSICAL_SLOT} has not followed the primary");
            return Err(Violation::WrongReaction(text).into());
        }
        let offset: u64 = offset.parse().context("parse the position of the physical slot")?;
        let segment_start = offset - offset % WAL_SEGMENT_BYTES;
        let sql = format!("SELECT restart_lsn - '0/0' >= {segment_start} FROM {slot}");
        self.await_success(CATCH_UP_TIMEOUT, |_| {
            cluster.topology.nodes().iter().try_for_each(|&node| {
                let problem = match consumers.query(cluster, Server::Instance(node), &sql)?.as_str() {
                    "t" => return Ok(()),
                    "" => "is missing",
                    _ => "retains WAL that the original has released",
                };
                Err(Violation::NotRecovered(format!("the copy of the physical slot on {node} {problem}"))
                    .into())
            })
        })
    }

    /// The subscriber must have no record that the primary lacks, and must get all others. Its slot may be lost only
    /// after a warning.
    pub(super) fn check_subscriber(&mut self) -> Result<(), Error> {
        let cluster = self.cluster;
        let Some(consumers) = cluster.consumers.as_ref().filter(|it| it.has_subscriber) else {
            return Ok(());
        };
        let received = consumers.read_records(cluster, Server::Subscriber)?;
        let stored = consumers.read_records(cluster, Server::Primary)?;
        writes::check_stored("compared with its subscriber, the service", &received, &stored)?;
        let sql = "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'records' AND invalidation_reason IS NULL";
        if consumers.query(cluster, Server::Primary, sql)? == "0" {
            self.slots.check_loss()?;
            self.timeline.print("  the subscriber's slot was lost, as the status had warned");
            consumers.resubscribe(cluster)?;
            self.await_copies_of_new_slot(consumers)?;
        }
        let acknowledged = self.acknowledged_records();
        self.await_success(CATCH_UP_TIMEOUT, |run| {
            writes::check_stored(
                "the subscriber",
                &acknowledged,
                &consumers.read_records(cluster, Server::Subscriber)?,
            )?;
            consumers.query(cluster, Server::Primary, LOG_STANDBY_SNAPSHOT)?;
            let is_copied =
                run.statuses.values().all(|status| status.replicas().all(|it| it.missing_slots.is_empty()));
            is_copied.then_some(()).ok_or_else(|| {
                Violation::NotRecovered("a replica lacks the subscriber's slot".to_owned()).into()
            })
        })?;
        self.slots = Default::default();
        Ok(())
    }

    /// Asks the instances, because the status misses no copy of a slot until the primary's next check has found that slot.
    fn await_copies_of_new_slot(&mut self, consumers: &Consumers) -> Result<(), Error> {
        let cluster = self.cluster;
        let sql = "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'records' AND NOT temporary";
        self.await_success(CATCH_UP_TIMEOUT, |_| {
            consumers.query(cluster, Server::Primary, LOG_STANDBY_SNAPSHOT)?;
            for &node in cluster.topology.nodes() {
                if consumers.query(cluster, Server::Instance(node), sql)? == "0" {
                    let text = format!("{node} has no copy of the subscriber's new slot");
                    return Err(Violation::NotRecovered(text).into());
                }
            }
            Ok(())
        })
    }

    /// Restores the first backup from the archive. It must have every acknowledged record.
    pub(super) fn check_backup(&mut self) -> Result<(), Error> {
        let cluster = self.cluster;
        let Some(consumers) = &cluster.consumers else { return Ok(()) };
        let acknowledged = self.acknowledged_records();
        let last =
            consumers.query(cluster, Server::Primary, "SELECT pg_walfile_name(pg_switch_wal() - 1)")?;
        self.await_success(CATCH_UP_TIMEOUT, |_| match Consumers::is_archived(cluster, &last) {
            true => Ok(()),
            false => Err(Violation::NotRecovered(format!("{last} is not archived")).into()),
        })?;
        consumers.restore_backup(cluster)?;
        self.await_success(RESTORE_TIMEOUT, |_| {
            consumers.query(cluster, Server::Restored, "SELECT").map(drop)
        })?;
        writes::check_stored(
            "the restored backup",
            &acknowledged,
            &consumers.read_records(cluster, Server::Restored)?,
        )?;
        self.timeline
            .print(format_args!("the first backup restores all {} acknowledged records", acknowledged.len()));
        Ok(())
    }
}
