//! The steps of the primary: it keeps the in-sync set (rules 2 to 5).

use super::archive::ArchiveState;
use super::checkpoints::Checkpoints;
use super::config::{self, BLOCKED_NAME, REPLICATION_ROLE, RoleSettings};
use super::connection::{Connection, Row};
use super::data_dir::PROTECTED_SETTINGS;
use super::flush_watch::WAITERS_QUERY;
use super::instance::Supervised;
use super::switchover::PendingMove;
use super::{Attempt, failed, start_guard, timelines};
use model::stored::{Lineage, LogPosition, ReplicaChange, ReplicationReport, ReplicationState};
use model::{Moment, NodeId};
use replication::selection::{Replica, Selector};
use replication::sync_set::{Awaited, Observation, Step, SyncSet};
use resource_api::replication::ReplicationView;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::Instant;

/// The standby name with which a strict primary blocks commits while it has no replica.
const NO_REPLICA_NAME: &str = "steadfast_no_replica";
/// The minimum interval between records of the position. A rollback by less than this goes unnoticed.
const POSITION_INTERVAL: Duration = Duration::from_secs(5);
/// The number of empty commits with which the primary tests that commits wait, and the time for the test.
const PROBE_COMMITS: usize = 20;
const PROBE_TIMEOUT: Duration = Duration::from_millis(750);
/// The size of a WAL page and of its longest header, in bytes.
const WAL_PAGE_BYTES: u64 = 8192;
const WAL_HEADER_MAX_BYTES: u64 = 40;

/// The state of a primary since its server was started or promoted.
#[derive(Debug, Default)]
pub(super) struct PrimaryState {
    pub(super) sync: SyncSet,
    selector: Selector,
    /// Set once the role and the slots exist.
    pub(super) lineage: Option<Lineage>,
    /// The end of a WAL record that some member has not flushed yet, and the latest one that all have.
    pending_offset: Option<u64>,
    pub(super) durable_offset: Option<u64>,
    position_sent_at: Option<Instant>,
    /// Commits may have been acknowledged without the replicas, so all of them must leave the set and join again.
    must_rebuild: bool,
    /// The value of `synchronous_standby_names` under which the waiting commits were last examined.
    released_under: String,
    pub(super) checkpoints: Checkpoints,
    pub(super) pending_move: Option<PendingMove>,
    /// The logical slots that the replicas copy.
    pub(super) failover_slots: Vec<String>,
    pub(super) archive: ArchiveState,
}

/// The value of `synchronous_standby_names` for these replicas. All of them must confirm a commit.
fn render_standby_names(replicas: &[NodeId], epoch: u64, is_strict: bool) -> String {
    let names: Vec<String> = replicas.iter().map(|id| config::standby_name(*id, epoch)).collect();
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

fn current_moment() -> Moment {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    Moment(ORIGIN.elapsed())
}

/// The state that one step reads from the server and from the generated file.
struct Status {
    flushed: u64,
    inserted: u64,
    /// `synchronous_standby_names` in the file, and in the loop's session.
    configured: String,
    applied: String,
    /// Each WAL sender's application name, flush offset if it is streaming, and priority.
    senders: Vec<Row>,
    replicas: BTreeMap<NodeId, u64>,
}

impl Status {
    /// Whether the loop's session and all WAL senders have applied the configured standby names.
    fn is_applied(&self, epoch: u64) -> bool {
        let order = parse_standby_names(&self.configured);
        let has_applied = |sender: &Row| {
            let index = order.iter().position(|id| config::standby_name(*id, epoch) == sender.text_at(0));
            sender.number_at(2) == Some(index.map_or(0, |index| index as u64 + 1))
        };
        self.applied == self.configured && self.senders.iter().all(has_applied)
    }
}

impl Supervised {
    async fn read_status(&mut self, view: &ReplicationView) -> Attempt<Status> {
        let sql = format!(
            "SELECT pg_current_wal_flush_lsn() - '0/0', pg_current_wal_insert_lsn() - '0/0', \
             current_setting('synchronous_standby_names'); \
             SELECT application_name, CASE state WHEN 'streaming' THEN flush_lsn - '0/0' END, sync_priority \
             FROM pg_stat_replication WHERE usename = '{REPLICATION_ROLE}' AND state IN ('catchup', 'streaming')"
        );
        let mut rows = self.poll_rows(&sql).await?.into_iter();
        let (own, senders) = (rows.next().unwrap_or_default(), rows.collect::<Vec<Row>>());
        let flushed_by = |id: NodeId| {
            let name = config::standby_name(id, view.record.epoch);
            Some((id, senders.iter().find(|sender| sender.text_at(0) == name)?.number_at(1)?))
        };
        Ok(Status {
            flushed: own.number_at(0).ok_or_else(|| failed("the server reported no WAL position"))?,
            inserted: own.number_at(1).unwrap_or(0),
            configured: config::read_standby_names(&self.host)?.unwrap_or_else(|| BLOCKED_NAME.to_owned()),
            applied: own.text_at(2).to_owned(),
            replicas: view.peers.iter().filter_map(|peer| flushed_by(peer.id)).collect(),
            senders,
        })
    }

    pub(super) async fn step_primary(&mut self, view: &ReplicationView) -> Attempt<ReplicationReport> {
        let lineage = match self.primary.lineage.clone() {
            Some(lineage) => lineage,
            None => self.prepare_for_replicas(view).await?,
        };
        let status = self.read_status(view).await?;
        let is_pending =
            !self.observed.flush.record_position(status.flushed) && status.inserted > status.flushed;
        let has_waiters = is_pending && self.poll_row(WAITERS_QUERY).await?.is_true(0);
        self.observed.flush.record_waiters(has_waiters);
        if status.applied != status.configured {
            self.primary.must_rebuild |= self.reset_overrides().await?;
            self.reload_server();
        }
        if self.primary.released_under != status.configured && status.is_applied(view.record.epoch) {
            // Waiting commits are released only when a replica responds, and one that has all WAL is silent.
            self.query_rows("SELECT pg_logical_emit_message(true, 'steadfast', '')").await?;
            self.primary.released_under.clone_from(&status.configured);
        }
        // After an edit, the record describes other data until this server has been restarted.
        if view.is_primary() && view.record.identity == self.identity {
            self.track_position(view, &status);
            self.advance_sync_set(view, &status, &lineage).await?;
        }
        let lag = |(id, flushed): (&NodeId, &u64)| (*id, status.flushed.saturating_sub(*flushed));
        let is_blocked = status.configured == NO_REPLICA_NAME;
        Ok(ReplicationReport {
            position: Some(LogPosition { timeline: lineage.timeline, offset: status.flushed }),
            is_verified: true,
            delays_move: self.prepare_switchover(view),
            replicas: status.replicas.iter().map(lag).collect(),
            problem: is_blocked.then(|| {
                "commits are blocked, because no replica is in sync (`synchronous_strict`)".to_owned()
            }),
            ..self.create_report(ReplicationState::Primary)
        })
    }

    fn select_replicas(&mut self, view: &ReplicationView, status: &Status) -> BTreeSet<NodeId> {
        let replica = |peer: &resource_api::replication::Peer| Replica {
            node: peer.id,
            is_up: peer.is_up,
            is_fit: peer.is_fit,
            is_move_target: peer.is_move_target,
            flushed: status.replicas.get(&peer.id).copied(),
        };
        let replicas: Vec<Replica> = view.peers.iter().map(replica).collect();
        let count = if self.spec.is_strict {
            self.spec.synchronous_replicas.max(1)
        } else {
            self.spec.synchronous_replicas
        };
        let members = &view.record.in_sync;
        let selected = self.primary.selector.select_replicas(
            current_moment(),
            status.flushed,
            &replicas,
            members,
            count,
        );
        if self.primary.must_rebuild { BTreeSet::new() } else { selected }
    }

    async fn advance_sync_set(
        &mut self,
        view: &ReplicationView,
        status: &Status,
        lineage: &Lineage,
    ) -> Attempt<()> {
        let (desired, order) = (self.select_replicas(view, status), parse_standby_names(&status.configured));
        let is_blocked = status.configured == BLOCKED_NAME;
        let awaited =
            if is_blocked { Awaited::Blocked } else { Awaited::Replicas(order.iter().copied().collect()) };
        let (me, record) = (view.me, &view.record);
        let seen = Observation {
            me,
            record,
            awaited: &awaited,
            flushed: status.flushed,
            replicas: &status.replicas,
        };
        let step = self.primary.sync.next_step(&seen, &desired);
        let position =
            self.primary.durable_offset.map(|offset| LogPosition { timeline: lineage.timeline, offset });
        let is_position_due = position > record.position
            && self.primary.position_sent_at.is_none_or(|at| at.elapsed() >= POSITION_INTERVAL);
        let replicas = match step {
            Step::Commit(replicas) => replicas,
            Step::Await(replicas) => return self.await_replicas(view, &order, &replicas),
            Step::Confirm if self.is_in_effect(view, status).await? => {
                self.primary.sync.record_in_effect();
                self.expect_transition();
                return Ok(());
            }
            Step::Settled
                if status.configured != render_standby_names(&order, record.epoch, self.spec.is_strict) =>
            {
                return self.await_replicas(view, &order, &desired);
            }
            Step::Settled if is_position_due && !self.primary.must_rebuild => desired,
            Step::Settled | Step::Confirm | Step::Pending => {
                self.primary.must_rebuild &= step != Step::Settled;
                return Ok(());
            }
        };
        self.primary.position_sent_at = Some(Instant::now());
        let change = ReplicaChange::Update { replicas, position, lineage: lineage.clone() };
        let token = self.channel.send_request(record.version, change);
        self.primary.sync.record_request(token);
        Ok(())
    }

    /// New replicas are listed first. That changes the priority of every other one, which shows that its WAL sender has
    /// applied the setting.
    fn await_replicas(
        &mut self,
        view: &ReplicationView,
        before: &[NodeId],
        replicas: &BTreeSet<NodeId>,
    ) -> Attempt<()> {
        let new = replicas.iter().filter(|id| !before.contains(id));
        let order: Vec<NodeId> =
            new.chain(before.iter().filter(|id| replicas.contains(id))).copied().collect();
        let standby_names = render_standby_names(&order, view.record.epoch, self.spec.is_strict);
        RoleSettings { standby_names, others: self.subscriber_wait(Some(&order)), ..RoleSettings::default() }
            .write(&self.host)?;
        self.reload_server();
        self.expect_transition();
        Ok(())
    }

    /// Whether commits wait for the configured replicas. Each WAL sender releases commits by its own copy of the
    /// setting, and commits wait at all only once the checkpointer has applied it. The proof of the latter is a session
    /// that is seen waiting.
    async fn is_in_effect(&mut self, view: &ReplicationView, status: &Status) -> Attempt<bool> {
        if !status.is_applied(view.record.epoch) {
            return Ok(false);
        }
        let (socket, user) = (self.socket_path(), self.spec.user.clone());
        let commit = "BEGIN; SET LOCAL synchronous_commit = on; SELECT pg_logical_emit_message(true, 'steadfast', ''); COMMIT;";
        let probe = async {
            Connection::open(&socket, &user, false).await?.run_query(&commit.repeat(PROBE_COMMITS)).await
        };
        let mut probe = std::pin::pin!(tokio::time::timeout(PROBE_TIMEOUT, probe));
        let watch = async {
            let sql = "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep')";
            while !self.query_row(sql).await?.is_true(0) {}
            Ok(true)
        };
        tokio::select! {
            seen = watch => seen,
            _ = &mut probe => Ok(false),
        }
    }

    /// Finds a position that every member has flushed. It must be the end of a record, because a restarted member
    /// reports the end of its last complete record. The insert position is one, unless it follows a page header.
    fn track_position(&mut self, view: &ReplicationView, status: &Status) {
        let state = &mut self.primary;
        let replicas = view.record.in_sync.iter().copied().filter(|id| *id != view.me);
        let replicas = replicas.chain(parse_standby_names(&status.configured));
        let flushed =
            replicas.map(|id| status.replicas.get(&id).copied().unwrap_or(0)).fold(status.flushed, u64::min);
        if let Some(offset) = state.pending_offset.take_if(|offset| *offset <= flushed) {
            state.durable_offset = Some(offset);
        }
        if status.inserted % WAL_PAGE_BYTES > WAL_HEADER_MAX_BYTES {
            state.pending_offset.get_or_insert(status.inserted);
        }
    }

    /// Undoes `ALTER SYSTEM` for the replication settings. Returns whether there was anything to undo.
    pub(super) async fn reset_overrides(&mut self) -> Attempt<bool> {
        let sql = "SELECT lower(name) FROM pg_file_settings WHERE sourcefile LIKE '%/postgresql.auto.conf'";
        let rows = self.poll_rows(sql).await?;
        let mut has_reset = false;
        for name in
            PROTECTED_SETTINGS.into_iter().filter(|name| rows.iter().any(|row| row.text_at(0) == *name))
        {
            tracing::warn!(id = %self.spec.id, name, "undoing ALTER SYSTEM for a setting that the cluster manages");
            self.query_rows(&format!("ALTER SYSTEM RESET {name}")).await?;
            self.reload_server();
            has_reset = true;
        }
        Ok(has_reset)
    }

    async fn prepare_for_replicas(&mut self, view: &ReplicationView) -> Attempt<Lineage> {
        let row = self.query_row("SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)").await?;
        let timeline =
            u64::from_str_radix(row.text_at(0), 16).map_err(|_| failed("the server reported no timeline"))?;
        let lineage = self
            .host
            .with_data_dir(move |dir| timelines::read_lineage(&dir.join("pg_wal"), timeline))
            .await?;
        // Writes must not depend on these. The upkeep repeats them, and reports a failure.
        drop(self.ensure_replica_slots(view).await);
        drop(self.ensure_replication_role(view).await);
        Ok(self.primary.lineage.insert(lineage).clone())
    }

    /// Runs every part of the upkeep, and returns the first problem.
    pub(super) async fn maintain_primary(&mut self, view: &ReplicationView) -> Attempt<()> {
        let own_role = self.ensure_own_role().await;
        self.primary.must_rebuild |=
            self.reset_overrides().await.map_err(|error| own_role.clone().err().unwrap_or(error))?;
        let status = self.read_status(view).await?;
        let is_rejoining =
            view.peers.iter().any(|peer| peer.is_up && !status.replicas.contains_key(&peer.id));
        let results = [
            own_role,
            self.host.with_data_dir(start_guard::prevent_start).await,
            self.ensure_replica_slots(view).await,
            self.ensure_replication_role(view).await,
            self.lend_reserved_connections(is_rejoining).await,
            self.maintain_checkpoint(status.flushed, is_rejoining).await,
            self.announce_logical_slots(view).await,
            self.release_absent_replicas(view).await,
            match self.primary.lineage.clone() {
                Some(lineage) => self.maintain_archive(view, &lineage, status.flushed).await,
                None => Ok(()),
            },
        ];
        results.into_iter().collect()
    }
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
