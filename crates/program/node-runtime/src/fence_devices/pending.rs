//! Drives `execution::fencing::power_watch`: undoes each `off` that an attempt has left unconfirmed, and tells the
//! leader which nodes may still lose power.
//!
//! Every agent that runs `off` does so under a [`SentOff`]. However the attempt ends, dropping it starts the watch.

use super::{FenceDevices, notes, records};
use execution::fencing::power_watch::{
    OffId, Outlets, PendingOff, PowerWatch, Undo, WatchEffect, WatchedNode,
};
use fencing::Device;
use model::stored::{ClusterState, FencingChange};
use model::{AbsolutePath, ClusterId, NodeId};
use node_data::clock;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

const NOTES_FILE: &str = "fence-pending";

/// The start of the names of the agents' PID files in the runtime directory.
const PID_FILE_PREFIX: &str = "fence-agent-";

/// The watch, and the commands as they were last saved for the next daemon.
#[derive(Debug, Default)]
pub(super) struct SavedWatch {
    membership: Option<(ClusterId, NodeId)>,
    watch: PowerWatch,
    saved: Vec<PendingOff>,
}

/// An `off` whose agent is running, or whose attempt will restore power itself.
pub(crate) struct SentOff {
    fences: Arc<FenceDevices>,
    id: OffId,
}

impl SentOff {
    /// Records an `off` for `node`. Returns the device with which to send it.
    pub(crate) async fn begin(
        fences: &Arc<FenceDevices>,
        node: NodeId,
        path: &AbsolutePath,
        device: Device,
    ) -> (Self, Device) {
        let undo = match (device.can_power_on().await, device.stays_off()) {
            (false, _) => Undo::Never,
            (true, true) => Undo::PowerOnIfHeard,
            (true, false) => Undo::PowerOn,
        };
        let lands_by = clock::moment().plus(device.timeout());
        let id = fences.with_watch(|watch| watch.begin(node, path.clone(), lands_by, undo));
        let name = format!("{}{}", own_pid_file_prefix(fences), u64::from_be_bytes(clock::random()));
        (Self { fences: fences.clone(), id }, device.with_pid_file(fences.node.run_dir().join(name)))
    }

    /// Ends the command: the device has confirmed it, and nothing remains to be undone.
    pub(crate) fn settle(self) {
        self.fences.with_watch(|watch| watch.settle(self.id));
    }
}

impl Drop for SentOff {
    fn drop(&mut self) {
        self.fences.with_watch(|watch| watch.abandon(clock::moment(), self.id));
    }
}

impl FenceDevices {
    /// Changes the watch, and saves it for the next daemon.
    pub(crate) fn with_watch<R>(&self, change: impl FnOnce(&mut PowerWatch) -> R) -> R {
        let membership = self.node.membership();
        let mut known = self.pending.lock();
        if known.membership != membership {
            *known = SavedWatch {
                membership,
                saved: notes::load(&self.node, NOTES_FILE),
                ..SavedWatch::default()
            };
            let saved = known.saved.clone();
            known.watch.resume(clock::moment(), saved);
        }
        let result = change(&mut known.watch);
        let pending = known.watch.pending();
        if pending != known.saved {
            notes::save(&self.node, NOTES_FILE, &pending);
            known.saved = pending;
        }
        result
    }

    /// The nodes that an `off` of any node may still power off.
    pub(crate) fn endangered(&self, state: &ClusterState) -> BTreeSet<NodeId> {
        let mut nodes = self.pending.lock().watch.endangered(clock::moment());
        nodes.extend(state.fencing.keys().copied().filter(|id| self.is_fenced_by_other(state, *id)));
        nodes
    }

    fn is_fenced_by_other(&self, state: &ClusterState, id: NodeId) -> bool {
        let mut senders = state.fencing.get(&id).into_iter().flat_map(|record| &record.pending_offs);
        senders.any(|by| Some(*by) != self.node.id())
    }
}

fn own_pid_file_prefix(fences: &FenceDevices) -> String {
    format!("{PID_FILE_PREFIX}{}-", fences.node.incarnation())
}

/// Watches the outlets of abandoned commands, and keeps their records in the database current. Never returns.
pub(crate) async fn run(fences: Arc<FenceDevices>) {
    kill_orphaned_agents(&fences).await;
    let watching = async {
        loop {
            poll_watch(&fences);
            clock::next_tick(POLL_INTERVAL).await;
        }
    };
    let recording = async {
        loop {
            clock::next_tick(POLL_INTERVAL).await;
            update_records(&fences).await;
        }
    };
    tokio::join!(watching, recording);
}

/// An agent survives a crash of its daemon, and would then run without a timeout and without a reason.
async fn kill_orphaned_agents(fences: &FenceDevices) {
    let own = own_pid_file_prefix(fences);
    let is_orphan = |name: &str| name.starts_with(PID_FILE_PREFIX) && !name.starts_with(&own);
    let entries = match std::fs::read_dir(fences.node.run_dir()) {
        Ok(entries) => entries.flatten().filter(|entry| is_orphan(&entry.file_name().to_string_lossy())),
        Err(error) => return tracing::warn!(%error, "could not search for orphaned fence agents"),
    };
    for pid_file in entries.map(|entry| entry.path()).collect::<Vec<_>>() {
        if let Err(error) = fencing::kill_orphaned_agent(pid_file).await {
            tracing::warn!(%error, "could not kill an orphaned fence agent");
        }
    }
}

fn poll_watch(fences: &Arc<FenceDevices>) {
    let node = &fences.node;
    let Ok(state) = node.last_known_state() else { return };
    if fences.with_watch(|watch| watch.pending()).is_empty() {
        return;
    }
    let fences_vote = state.vote_place().is_some_and(|(_, place)| crate::vote_state::is_fence(place));
    // With fence devices as the tiebreaker, a node that has rebooted cannot continue alone.
    let may_be_forced_out = !fences_vote && !node.quorum().has;
    let (has_vote, wanted_off) = (node.vote.locations.fence.is_held(), fences.lock().wanted_off.clone());
    let up: BTreeSet<NodeId> = state.nodes.keys().copied().filter(|id| node.is_up(*id)).collect();
    // A node without quorum cannot tell whether the record of another node's fence is still current.
    let by_others: BTreeSet<NodeId> = match node.quorum().has {
        true => state.nodes.keys().copied().filter(|id| fences.is_fenced_by_other(&state, *id)).collect(),
        false => BTreeSet::new(),
    };
    let observe = |id: NodeId| {
        let is_wanted_off = has_vote || wanted_off.contains(&id) || by_others.contains(&id);
        state.nodes.contains_key(&id).then(|| WatchedNode {
            is_up: up.contains(&id),
            is_wanted_off,
            may_be_forced_out,
        })
    };
    for (id, off, effect) in fences.with_watch(|watch| watch.poll(clock::moment(), observe)) {
        let fences = fences.clone();
        scheduling::spawn(async move {
            let outlets = run_effect(&fences, id, off, effect).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "could not verify that a node has power after an incomplete fence");
                Outlets::Unknown
            });
            fences.with_watch(|watch| watch.finish(clock::moment(), id, outlets));
        });
    }
}

async fn run_effect(
    fences: &Arc<FenceDevices>,
    id: OffId,
    off: PendingOff,
    effect: WatchEffect,
) -> Result<Outlets, fencing::FenceError> {
    let node = &fences.node;
    match effect {
        WatchEffect::Query => {
            let is_off = Device::read(off.device.as_path()).await?.has_outlet_off().await?;
            return Ok(if is_off { Outlets::SomeOff } else { Outlets::AllOn });
        }
        WatchEffect::PowerOn => {
            let device = Device::read(off.device.as_path()).await?;
            let _guard = fences.powering_on.read().await;
            let name = node
                .last_known_state()
                .ok()
                .and_then(|state| execution::overview::node_name(&state, off.node));
            if let Some(name) = name.filter(|_| fences.with_watch(|watch| watch.is_watching(id))) {
                device.switch_on().await?;
                node.log.raise(events::PowerRestored { node: name, device: off.device.to_string() });
            }
        }
        WatchEffect::GiveUp => {
            let problem =
                "the device did not confirm that the power is on after an incomplete fence".to_owned();
            records::record_eventually(
                fences,
                off.node,
                FencingChange::PowerOnFailed { device: off.device, problem },
            );
        }
    }
    Ok(Outlets::Unknown)
}

/// Records this node's pending commands. The leader also removes those of nodes that can no longer do so.
async fn update_records(fences: &FenceDevices) {
    let (node, now) = (&fences.node, clock::moment());
    let Ok(state) = node.state() else { return };
    let Some(me) = node.id().filter(|_| state.supports_protocol(5)) else { return };
    let own = fences.with_watch(|watch| watch.endangered(now));
    let mut changes = Vec::new();
    for id in state.nodes.keys() {
        let recorded = state.fencing.get(id).map(|record| record.pending_offs.clone()).unwrap_or_default();
        if own.contains(id) != recorded.contains(&me) {
            changes.push((*id, FencingChange::PendingOff { by: me, is_pending: own.contains(id) }));
        }
        let has_expired = |by: &NodeId| {
            let silence = node.last_seen(*by).unwrap_or_else(|| now.since(node.liveness.started));
            !node.is_up(*by) && silence > fences.total_timeout(&state, *id) && node.is_leader()
        };
        let expired = recorded.into_iter().filter(has_expired);
        changes.extend(expired.map(|by| (*id, FencingChange::PendingOff { by, is_pending: false })));
    }
    for (id, change) in changes {
        // A failed write is repeated at the next poll.
        if node.quorum().has
            && let Err(error) = records::record_change(fences, id, change).await
        {
            tracing::debug!(%error, "could not record a pending power-off");
        }
    }
}
