//! Observes the other nodes and the quorum, and runs the recorder when something has changed.

use super::{OutageHistory, traffic, with_history};
use crate::member::LocalMember;
use history::{PreviousDaemon, Recorder, Silence, Situation};
use model::{Moment, NodeId, NodeName, Revision, Timestamp};
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The interval between two checks. The recorded times do not depend on it, except for the end of a loss of quorum.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The time in which the kernel of a silent node must accept or refuse a connection.
const MACHINE_PROBE_TIMEOUT: Duration = Duration::from_millis(200);

/// The lease renewals count as failing once this many in a row are missing.
const MISSED_RENEWALS_MIN: u32 = 4;

/// The inputs whose change makes the recorder run.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Trigger {
    revision: Revision,
    history_changes: u64,
    up: BTreeSet<NodeName>,
    leader: Option<NodeId>,
    has_quorum: bool,
    has_lease: bool,
}

/// The state of the recording task.
#[derive(Default)]
pub(super) struct Observer {
    started: Option<(Moment, Timestamp)>,
    /// The nodes that are up, with the arrival of their last heartbeat.
    up: BTreeMap<NodeName, (NodeId, Timestamp)>,
    silent: BTreeMap<NodeName, Silence>,
    /// The last time at which this daemon had quorum.
    last_quorum: Option<Timestamp>,
    had_quorum: bool,
    /// Too few voters were up at some time since `last_quorum`.
    lacked_votes: bool,
    /// The addresses that this node served when its lease renewals began to fail, and the packets received until then.
    packets: Option<(Vec<IpAddr>, u64)>,
    /// The inputs of the last run; `None` if the recorder must run again regardless.
    trigger: Option<Trigger>,
}

/// Records until the daemon exits.
pub(crate) async fn run(outages: Arc<OutageHistory>) {
    loop {
        record_once(&outages).await;
        outages.node.idle.next_poll(POLL_INTERVAL).await;
    }
}

pub(super) async fn record_once(outages: &Arc<OutageHistory>) {
    let mut observer = outages.observer.lock().await;
    observer.started.get_or_insert((clock::moment(), clock::wall()));
    observer.observe_quorum(outages).await;
    observer.observe_peers(&outages.node).await;
    observer.run_recorder(outages).await;
}

impl Observer {
    async fn observe_quorum(&mut self, outages: &Arc<OutageHistory>) {
        let (now, quorum, last) = (clock::wall(), outages.node.quorum(), self.last_quorum);
        let started = self.started.map_or(now, |(_, started)| started);
        let since_ms = if quorum.has { 0 } else { last.unwrap_or(started).unix_ms() };
        outages.no_quorum_since_ms.store(since_ms, Ordering::Relaxed);
        let is_restored = !std::mem::replace(&mut self.had_quorum, quorum.has) && quorum.has;
        self.last_quorum = quorum.has.then_some(now).or(last);
        // An election is not a loss of quorum.
        let was_lost =
            self.lacked_votes || last.is_none_or(|last| now.since(last) > outages.node.timers().silence);
        self.lacked_votes = !quorum.has && (self.lacked_votes || !quorum.is_reachable());
        if is_restored && was_lost && quorum.leader == outages.node.id() && outages.node.supports_protocol(3)
        {
            with_history(outages, move |loaded| {
                let lost = last.or(loaded.previous_alive).unwrap_or(started);
                Recorder::record_quorum(&mut loaded.store, lost, now);
            })
            .await;
        }
    }

    async fn observe_peers(&mut self, node: &LocalMember) {
        let now = clock::wall();
        let last_heartbeat = |id| {
            let age_ms = u64::try_from(node.last_seen(id)?.as_millis()).ok()?;
            Some(Timestamp::from_unix_ms(now.unix_ms().saturating_sub(age_ms)))
        };
        let up = node.other_nodes().into_iter().filter(|other| node.is_up(other.id));
        let up = up.map(|other| (other.name, (other.id, last_heartbeat(other.id).unwrap_or(now))));
        let mut lost = std::mem::replace(&mut self.up, up.collect());
        lost.retain(|name, _| !self.up.contains_key(name));
        self.silent.retain(|name, _| !self.up.contains_key(name));
        let silences = lost.into_iter().map(|(name, (id, known))| {
            let last_heartbeat = last_heartbeat(id).unwrap_or(known);
            let detected = now.min(last_heartbeat.plus(node.timers().silence));
            async move {
                (
                    name,
                    Silence { last_heartbeat, detected, machine_responds: machine_responds(node, id).await },
                )
            }
        });
        self.silent.extend(futures::future::join_all(silences).await);
    }

    async fn update_packet_sample(
        &mut self,
        outages: &Arc<OutageHistory>,
        has_lease: bool,
        is_renewing: bool,
    ) {
        if is_renewing {
            self.packets = None;
        } else if has_lease && self.packets.is_none() && !outages.running.is_empty() {
            self.packets = sample_packets(outages).await;
        }
    }

    async fn run_recorder(&mut self, outages: &Arc<OutageHistory>) {
        let (now, state, timers, quorum) =
            (clock::wall(), outages.node.runtime_state(), outages.node.timers(), outages.node.quorum());
        // A leader that is cut off may see the other nodes go down before it steps down.
        let (leader, has_quorum) = (quorum.leader, quorum.leader.is_some() && quorum.is_reachable());
        let (Some(left_resources), Ok(state)) =
            (outages.running.service_log.left_resources.get().copied(), state)
        else {
            return;
        };
        let remaining = outages.running.lease_remaining().unwrap_or_default();
        let is_renewing = remaining + timers.heartbeat * MISSED_RENEWALS_MIN > timers.lease;
        let has_lease = !remaining.is_zero();
        let transitions = outages.running.service_log.tracker.lock().0.take_transitions();
        let (up, history_changes) = (self.up.keys().cloned().collect(), outages.change_count());
        let trigger =
            Trigger { revision: state.revision, history_changes, up, leader, has_quorum, has_lease };
        let packets = self.packets.clone();
        self.update_packet_sample(outages, has_lease, is_renewing).await;
        if transitions.is_empty() && self.trigger.as_ref() == Some(&trigger) {
            return;
        }
        let is_first = self.up.values().all(|(id, _)| Some(*id) > outages.node.id());
        let records_losses = if leader.is_some() { leader == outages.node.id() } else { is_first };
        let uptime = self.started.map_or(Duration::ZERO, |(started, _)| clock::moment().since(started));
        let (me, up, silent) = (outages.node.name().clone(), trigger.up.clone(), self.silent.clone());
        let advertised = list_advertisements(outages, now);
        let is_waiting = with_history(outages, move |loaded| {
            let here = Situation {
                now,
                uptime,
                state: &state,
                me: &me,
                previous: PreviousDaemon { alive_until: loaded.previous_alive, left_resources },
                lease: timers.lease,
                has_lease,
                is_reachable: packets
                    .is_some_and(|(addresses, count)| traffic::received_packets(&addresses) > count),
                has_quorum,
                records_losses,
                up: &up,
                silent: &silent,
                advertised: &advertised,
            };
            loaded.recorder.record_situation(&mut loaded.store, transitions, &here)
        });
        self.trigger = (is_waiting.await == Some(false)).then_some(trigger);
    }
}

/// See [`Situation::advertised`].
fn list_advertisements(
    outages: &OutageHistory,
    now: Timestamp,
) -> BTreeMap<(NodeName, model::GroupName), Timestamp> {
    let (node, mut advertised) = (&outages.node, BTreeMap::new());
    let Ok(state) = node.runtime_state() else { return advertised };
    let all_arrivals = node.liveness.advertisements.lock().clone();
    for (id, arrivals) in all_arrivals {
        advertised.extend(state.spec.groups_without_quorum().filter_map(|group| {
            let at = arrivals.serving.get(&arbitration::GroupKey::new(&group.name))?;
            let age_ms = u64::try_from(clock::moment().since(*at).as_millis()).ok()?;
            let instance = (node.members.member(id)?.name, group.name.clone());
            Some((instance, Timestamp::from_unix_ms(now.unix_ms().saturating_sub(age_ms))))
        }));
    }
    advertised
}

async fn sample_packets(outages: &Arc<OutageHistory>) -> Option<(Vec<IpAddr>, u64)> {
    let state = outages.node.runtime_state().ok()?;
    with_history(outages, move |loaded| {
        let addresses = loaded.recorder.served_addresses(&state);
        let count = traffic::received_packets(&addresses);
        (addresses, count)
    })
    .await
}

/// Whether the kernel of a node accepts or refuses a connection to the daemon's port.
async fn machine_responds(node: &LocalMember, id: NodeId) -> bool {
    let network = &node.config.platform.peer_network();
    let attempts = node.members.endpoints(id).into_iter().map(|endpoint| async move {
        match tokio::time::timeout(MACHINE_PROBE_TIMEOUT, network.connect_to(endpoint.0, None)).await {
            Ok(Ok(_)) => true,
            Ok(Err(error)) => error.kind() == ErrorKind::ConnectionRefused,
            Err(_) => false,
        }
    });
    futures::future::join_all(attempts).await.contains(&true)
}
