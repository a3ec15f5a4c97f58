//! openraft's state machine interface, implemented on top of [`crate::machine`].
//!
//! The state is kept in memory and shared as an `Arc`. The disk holds only the log and a periodic snapshot. After a
//! restart, the state is rebuilt from the snapshot and the log up to the stored commit pointer. Later entries are
//! applied once a leader reports them as committed.

use super::BoxFuture;
use super::disk::{Disk, Write};
use super::executor::{DedicatedThread, DiskExecutor, configuration_bytes, run_sized};
use super::open::{INITIAL_FORMAT, Marker};
use super::record::{self, RecordName};
use super::sealing::Sealing;
use super::types::{LogId, Snapshot, SnapshotData, SnapshotMeta, StoredMembership, Types};
use super::verify::StoredSnapshot;
use crate::machine;
use events::Draft;
use futures::{Stream, TryStreamExt};
use model::stored::Outcome;
use model::{NodeId, Revision, Timestamp};
use nonpoison::Mutex;
use openraft::alias::WatchSenderOf;
use openraft::async_runtime::{AsyncRuntime, WatchSender};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use std::io;
use std::sync::Arc;

/// Receives the events of every accepted change, in order, on every node.
///
/// The events of changes that were applied before a restart can be delivered again, with the same revision. No events
/// are delivered for changes that reached this node as part of a snapshot.
pub trait NoticeSink: Send + Sync + 'static {
    /// Delivers the events of the change that produced `revision` and was proposed at `at`. Called before the change is
    /// acknowledged. Must not block.
    fn deliver(&self, revision: Revision, at: Timestamp, notices: Vec<Draft>);

    /// Completes when all events delivered so far are durable. Awaited before a snapshot replaces the log entries from
    /// which the events could otherwise be delivered again.
    fn wait_until_durable(&self) -> BoxFuture<()>;
}

/// An in-memory copy of the latest snapshot. A snapshot is small, and peers request it.
pub(crate) type LatestSnapshot = Arc<Mutex<Option<(SnapshotMeta, SnapshotData)>>>;

/// An applied state and the term of its last entry.
#[derive(Debug, Clone, Default)]
pub(crate) struct AppliedState {
    pub(crate) state: SnapshotData,
    pub(crate) term: Option<u64>,
}

impl AppliedState {
    pub(crate) fn new(state: &SnapshotData, applied: Option<LogId>) -> Self {
        Self { state: Arc::clone(state), term: applied.map(|id| id.leader_id.term) }
    }
}

/// The state machine of one node.
pub(crate) struct MachineStore<R: AsyncRuntime> {
    node: NodeId,
    /// The format marker of the file.
    format: u32,
    state: SnapshotData,
    applied: Option<LogId>,
    membership: StoredMembership,
    /// The mutex exists only because openraft requires `Sync`, which not every runtime's sender implements.
    readers: Mutex<WatchSenderOf<Types<R>, AppliedState>>,
    sink: Arc<dyn NoticeSink>,
    disk: Arc<Disk>,
    newest: LatestSnapshot,
    executor: Arc<dyn DiskExecutor>,
    sealing: Sealing,
    /// On a witness, the snapshot most recently fetched from a data node. A witness applies no commands, so it cannot
    /// build a snapshot itself.
    fetched: Option<LatestSnapshot>,
}

impl<R: AsyncRuntime> MachineStore<R> {
    /// Creates a state machine from `snapshot`. Every later state is published to `readers`.
    pub(crate) fn new(
        node: NodeId,
        disk: Arc<Disk>,
        snapshot: Option<(SnapshotMeta, SnapshotData)>,
        readers: WatchSenderOf<Types<R>, AppliedState>,
        sink: Arc<dyn NoticeSink>,
    ) -> Self {
        let (meta, state) = snapshot.clone().unwrap_or_default();
        Self {
            node,
            format: INITIAL_FORMAT,
            state,
            applied: meta.last_log_id,
            membership: meta.last_membership,
            readers: Mutex::new(readers),
            sink,
            disk,
            newest: Arc::new(Mutex::new(snapshot)),
            sealing: Sealing::default(),
            fetched: None,
            executor: Arc::new(DedicatedThread),
        }
    }

    /// Sets the format that the file is marked with, so that replaying older entries does not lower the marker.
    pub(crate) fn with_format(self, format: u32) -> Self {
        Self { format, ..self }
    }

    pub(crate) fn with_executor(self, executor: Arc<dyn DiskExecutor>) -> Self {
        Self { executor, ..self }
    }

    /// Sets the shared sealing key. `fetched` is `Some` only on a witness.
    pub(crate) fn with_sealing(self, sealing: Sealing, fetched: Option<LatestSnapshot>) -> Self {
        Self { sealing, fetched, ..self }
    }

    /// Raises the file's format marker to the active protocol version. Software that does not support that version must
    /// reject the file as too new, because it would otherwise drop unknown fields or report them as corruption.
    async fn raise_format_marker(&mut self) -> io::Result<()> {
        let format = self.state.version();
        if format <= self.format {
            return Ok(());
        }
        self.format = format;
        let marker = record::encode(RecordName::Marker, &Marker { format, node: self.node });
        Ok(self.disk.write(vec![Write::Single(RecordName::Marker, marker)]).await?)
    }

    fn publish(&self) {
        let readers = self.readers.lock();
        // This fails only if there are no receivers.
        let _ = readers.send(AppliedState::new(&self.state, self.applied));
    }
}

impl<R: AsyncRuntime> RaftStateMachine<Types<R>> for MachineStore<R> {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types<R>>>> + Unpin + OptionalSend,
    {
        let mut responses = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied = Some(entry.log_id);
            let outcome = match entry.payload {
                EntryPayload::Blank => Outcome::Nothing,
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    Outcome::Nothing
                }
                EntryPayload::Normal(_) if self.fetched.is_some() => Outcome::Nothing,
                EntryPayload::Normal(proposal) => {
                    let state = Arc::make_mut(&mut self.state);
                    let size = configuration_bytes(&proposal.command);
                    let (outcome, notices) =
                        run_sized(&*self.executor, size, || machine::apply(state, &proposal));
                    if !notices.is_empty() {
                        let with_revision = |draft: Draft| draft.at_revision(state.revision);
                        self.sink.deliver(
                            state.revision,
                            proposal.at,
                            notices.into_iter().map(with_revision).collect(),
                        );
                    }
                    outcome
                }
            };
            responses.extend(responder.map(|responder| (responder, outcome)));
        }
        self.raise_format_marker().await?;
        // Publish before responding, so that a client can read its own write.
        self.publish();
        for (responder, outcome) in responses {
            responder.send(outcome);
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<SnapshotBuilder> {
        let mut builder = <Self as RaftStateMachine<Types<R>>>::get_snapshot_builder(self).await;
        if let Some(fetched) = &self.fetched {
            let mut fetched = fetched.lock();
            (builder.meta, builder.state) = fetched.take_if(|(meta, _)| meta.last_log_id <= self.applied)?;
        }
        Some(builder)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            meta: SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() },
            state: Arc::clone(&self.state),
            sink: Arc::clone(&self.sink),
            disk: Arc::clone(&self.disk),
            newest: Arc::clone(&self.newest),
            executor: Arc::clone(&self.executor),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, state: SnapshotData) -> io::Result<()> {
        self.sealing.derive_keys_from_state(&state);
        write_snapshot(&*self.executor, &self.disk, &self.newest, meta, &state).await?;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.state = state;
        self.raise_format_marker().await?;
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let newest = self.newest.lock();
        Ok(newest.clone().map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

/// The state as of one log entry. It is written as a snapshot while the state machine continues to apply entries.
pub(crate) struct SnapshotBuilder {
    meta: SnapshotMeta,
    state: SnapshotData,
    sink: Arc<dyn NoticeSink>,
    disk: Arc<Disk>,
    newest: LatestSnapshot,
    executor: Arc<dyn DiskExecutor>,
}

impl<R: AsyncRuntime> RaftSnapshotBuilder<Types<R>> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.sink.wait_until_durable().await;
        write_snapshot(&*self.executor, &self.disk, &self.newest, &self.meta, &self.state).await?;
        Ok(Snapshot { meta: self.meta.clone(), snapshot: Arc::clone(&self.state) })
    }
}

/// Writes a snapshot unless an equal or newer one exists. If a snapshot from the leader is installed while a local one
/// is being built, the local one must not restore a state whose subsequent log entries have been purged.
async fn write_snapshot(
    executor: &dyn DiskExecutor,
    disk: &Disk,
    newest: &LatestSnapshot,
    meta: &SnapshotMeta,
    state: &SnapshotData,
) -> io::Result<()> {
    let document = StoredSnapshot { meta: meta.clone(), state: state.as_ref() };
    let bytes =
        run_sized(executor, state.declaration.len(), || record::encode(RecordName::Snapshot, &document));
    let written = {
        // Compare and queue under one lock, so that snapshots are queued in log order.
        let mut newest = newest.lock();
        if newest.as_ref().is_some_and(|(existing, _)| existing.last_log_id >= meta.last_log_id) {
            return Ok(());
        }
        *newest = Some((meta.clone(), Arc::clone(state)));
        disk.write(vec![Write::Single(RecordName::Snapshot, bytes)])
    };
    Ok(written.await?)
}
