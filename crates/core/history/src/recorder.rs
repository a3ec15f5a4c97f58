//! Decides which observations a node adds.
//!
//! Apart from the transitions of its own instances, the recorder is level-triggered: it compares the history with the
//! current situation, and adds the observations that are missing. A restart or a change of leader therefore loses none.

use crate::observation::{Fact, Instance, Loss, StopCause};
use crate::past_outage::PendingOutages;
use crate::periods::is_recorded_as_wanted;
use crate::spans::{SLACK_MS, Span, build_spans};
use crate::store::Store;
use crate::tracker::{Change, Transition, is_wanted_offline};
use crate::{ms_after, to_ms};
use execution::{protection, takeover_wait};
use model::stored::{ClusterState, FailureRecord, OwnershipRecord, RestartGrace};
use model::{Generation, GroupName, NodeName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

/// The time, in addition to two leases, that a new daemon has to adopt the groups that were left running.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(5);

/// The end of the previous daemon on this node.
#[derive(Debug, Clone, Copy, Default)]
pub struct PreviousDaemon {
    /// The last time at which it is known to have run.
    pub alive_until: Option<Timestamp>,
    /// It left resources running, and the machine has not rebooted since.
    pub left_resources: bool,
}

/// A node whose heartbeats have stopped.
#[derive(Debug, Clone, Copy)]
pub struct Silence {
    /// The arrival of the last heartbeat.
    pub last_heartbeat: Timestamp,
    /// When the node was marked down.
    pub detected: Timestamp,
    /// Its kernel still responded then, so its addresses worked until the lease expired.
    pub machine_responds: bool,
}

impl Silence {
    /// The silence of a node whose advertisements have outlasted its heartbeats, because only those were blocked.
    fn shorten_to(self, advertised: Option<Timestamp>, lease: Duration) -> Self {
        let later = advertised.filter(|at| *at > self.detected);
        later.map_or(self, |at| Self {
            last_heartbeat: at,
            detected: at.plus(lease),
            machine_responds: false,
        })
    }
}

/// The current view of one node.
#[derive(Debug)]
pub struct Situation<'s> {
    /// The wall clock, read before `state`.
    pub now: Timestamp,
    /// The time since the daemon started.
    pub uptime: Duration,
    /// The cluster database.
    pub state: &'s ClusterState,
    /// The name of this node.
    pub me: &'s NodeName,
    /// The end of the previous daemon.
    pub previous: PreviousDaemon,
    pub lease: Duration,
    /// Whether this node had a lease before the transitions were taken from the tracker.
    pub has_lease: bool,
    /// Whether packets have arrived on the networks of the local virtual IPs since lease renewals began to fail.
    pub is_reachable: bool,
    /// Whether this node has quorum.
    pub has_quorum: bool,
    /// Whether this node records losses of other nodes: it is the leader or, without one, the first node that is up.
    pub records_losses: bool,
    /// The other nodes that are up.
    pub up: &'s BTreeSet<NodeName>,
    /// The nodes that this daemon has seen go down.
    pub silent: &'s BTreeMap<NodeName, Silence>,
    /// The last time at which each node advertised that it serves each group without quorum.
    pub advertised: &'s BTreeMap<(NodeName, GroupName), Timestamp>,
}

/// The state of the recording on one node.
#[derive(Debug, Default)]
pub struct Recorder {
    /// The local instances that serve, and since when.
    serving: BTreeMap<GroupName, (Generation, Timestamp)>,
    /// The instances of silent nodes whose loss this node has recorded, and whether it had quorum then.
    recorded_losses: BTreeSet<(Instance, GroupName, bool)>,
    /// The failures of each group in the database at the previous call, and the number of failures so far.
    failures: BTreeMap<GroupName, (Vec<FailureRecord>, u64)>,
    /// The past outages of the groups that do not serve. Until a new daemon has adopted or started a group, it is
    /// unknown how far the span of the previous daemon reaches.
    pending_outages: PendingOutages,
    /// An observation will be due when more time has passed.
    is_waiting: bool,
}

impl Recorder {
    /// Adds the observations that are due. Returns whether to call again even if nothing changes.
    pub fn record_situation(
        &mut self,
        store: &mut Store,
        transitions: Vec<Transition>,
        here: &Situation<'_>,
    ) -> bool {
        self.is_waiting = false;
        self.count_failures(here);
        // Older daemons record nothing, so their groups would appear to be down.
        let is_enabled = here.state.supports_protocol(3);
        for transition in transitions {
            self.follow_transition(&transition);
            if is_enabled {
                let group = transition.group.clone();
                record_transition(store, transition, here);
                if self.serving.contains_key(&group) {
                    for downtime in self.pending_outages.take_required(&group, &here.state.spec) {
                        downtime.insert(store, &group, here.me);
                    }
                }
            }
        }
        if !is_enabled {
            return false;
        }
        self.recorded_losses.retain(|(instance, ..)| !here.up.contains(&instance.node));
        let configured = here.state.spec.groups.iter().map(|spec| &spec.name);
        let groups: BTreeSet<GroupName> = store.group_names().chain(configured).cloned().collect();
        // These accept no writes until an administrator promotes them, which is no outage.
        let mut standbys = here.state.groups_awaiting_promotion();
        let configured = here.state.spec.groups.iter();
        standbys.extend(configured.filter(|spec| here.state.follows_source(spec)).map(|spec| &spec.name));
        for group in &groups {
            for (at, fact) in self.missing_facts(store, group, here) {
                store.add_own(Some(group), at, fact);
            }
            let online = !is_wanted_offline(here.state, group) && !standbys.contains(group);
            record_desired_state(store, group, online, here);
        }
        store.enforce_limits(here.now);
        self.is_waiting
    }

    /// Records that the cluster has regained quorum under the leadership of this node.
    pub fn record_quorum(store: &mut Store, lost: Timestamp, restored: Timestamp) {
        store.add_own(None, restored, Fact::QuorumRestored { after_ms: to_ms(restored.since(lost)) });
    }

    /// The virtual IPs of the groups that this node serves.
    pub fn served_addresses(&self, state: &ClusterState) -> Vec<IpAddr> {
        self.serving.keys().flat_map(|group| crate::view::group_addresses(state, group)).collect()
    }

    /// The counters of all configured groups since the daemon started.
    pub fn group_counters(
        &self,
        store: &mut Store,
        state: &ClusterState,
        now: Timestamp,
    ) -> Vec<api::GroupCounters> {
        let counters = state.spec.groups.iter().map(|spec| {
            let totals = store.report_totals(&spec.name, now);
            api::GroupCounters {
                group: spec.name.to_string(),
                failovers: totals.failovers,
                failures: self.failures.get(&spec.name).map_or(0, |(_, count)| *count),
                downtime_ms: totals.downtime_ms,
            }
        });
        counters.collect()
    }

    /// Updates the state of the local instances.
    fn follow_transition(&mut self, Transition { group, at, change }: &Transition) {
        match change {
            Change::Serving { generation, .. } => _ = self.serving.insert(group.clone(), (*generation, *at)),
            Change::Stopped { .. } => _ = self.serving.remove(group),
            Change::Failed { .. } => {}
            Change::WasDown(resource, downtime) => self.pending_outages.add(group, resource, downtime),
        }
    }

    fn count_failures(&mut self, here: &Situation<'_>) {
        let started = crate::ms_before(here.now, to_ms(here.uptime));
        for (group, record) in here.state.groups.iter().filter(|(_, record)| !record.failures.is_empty()) {
            let (known, count) = self.failures.entry(group.clone()).or_default();
            let is_new = |failure: &&FailureRecord| failure.at >= started && !known.contains(failure);
            *count += record.failures.iter().filter(is_new).count() as u64;
            known.clone_from(&record.failures);
        }
    }

    /// The facts about the instances of a group that its history lacks.
    fn missing_facts(
        &mut self,
        store: &Store,
        group: &GroupName,
        here: &Situation<'_>,
    ) -> Vec<(Timestamp, Fact)> {
        let serving = self.serving.get(group).copied();
        let (mut facts, mut is_recorded) = (Vec::new(), false);
        for span in
            build_spans(store.observations_of(Some(group))).iter().filter(|span| span.stopped.is_none())
        {
            let generation = span.instance.generation;
            if span.instance.node != *here.me {
                facts.extend(self.missing_loss(group, span, here));
            } else if serving.is_some_and(|(current, _)| current == generation) {
                is_recorded = true;
                let is_doubted =
                    span.lost.is_some() || (span.instance.is_arbitrated() && span.superseded.is_some());
                if is_doubted && here.has_lease {
                    facts.push((here.now, serving_fact(group, generation, 0, here)));
                }
                self.is_waiting |= is_doubted;
            } else if may_be_adopted(group, span.instance, here) {
                self.is_waiting = true;
            } else {
                facts.push(crash_fact(group, span.instance.clone(), here));
            }
        }
        let unrecorded = serving.filter(|_| !is_recorded);
        facts.extend(unrecorded.map(|(generation, since)| (since, serving_fact(group, generation, 0, here))));
        facts
    }

    /// The loss of an instance on another node, if this node has to record it.
    fn missing_loss(
        &mut self,
        group: &GroupName,
        span: &Span<'_>,
        here: &Situation<'_>,
    ) -> Option<(Timestamp, Fact)> {
        let key = (span.instance.clone(), group.clone(), here.has_quorum);
        if !here.records_losses || here.up.contains(&key.0.node) || self.recorded_losses.contains(&key) {
            return None;
        }
        let advertised = here
            .advertised
            .get(&(key.0.node.clone(), group.clone()))
            .copied()
            .filter(|_| key.0.is_arbitrated());
        if advertised.is_some_and(|at| here.now.since(at) < here.lease) {
            self.is_waiting = true;
            return None;
        }
        let silence = here.silent.get(&key.0.node).map(|it| it.shorten_to(advertised, here.lease));
        let silence = silence.as_ref();
        let alive = silence.map(|silence| silence.last_heartbeat);
        if span
            .superseded
            .is_some_and(|superseded| alive.map_or(span.lost.is_some(), |alive| superseded < alive))
        {
            return None;
        }
        let known = span.lost.filter(|(at, loss)| {
            alive.is_none_or(|alive| !loss.is_estimate && alive <= ms_after(*at, SLACK_MS))
        });
        let (at, loss) = match known {
            Some((_, loss)) if loss.has_quorum || !here.has_quorum => return None,
            Some((at, loss)) => (at, Loss { has_quorum: true, ..loss.clone() }),
            None => describe_loss(group, span.instance, silence, here),
        };
        // A new daemon has not heard from all nodes yet.
        if at > ms_after(here.now, SLACK_MS) || (silence.is_none() && here.uptime < here.lease * 2) {
            self.is_waiting = true;
            return None;
        }
        self.recorded_losses.insert(key);
        Some((at, Fact::Lost(loss)))
    }
}

fn record_transition(store: &mut Store, transition: Transition, here: &Situation<'_>) {
    let Transition { group, at, change } = transition;
    let own_instance = |generation| Instance { generation, node: here.me.clone() };
    let fact = match change {
        Change::Serving { generation, start_ms } => {
            let instance = own_instance(generation);
            let spans = build_spans(store.observations_of(Some(&group)));
            let is_open = spans.iter().any(|span| *span.instance == instance && span.stopped.is_none());
            // The previous daemon left the span open, and the instance had to be started again.
            if is_open && start_ms.is_some() {
                let (crashed, fact) = crash_fact(&group, instance, here);
                store.add_own(Some(&group), crashed.min(crate::ms_before(at, 1)), fact);
            }
            serving_fact(&group, generation, start_ms.unwrap_or(0), here)
        }
        Change::Stopped { generation, cause, detail } => {
            let was_reachable = cause == StopCause::LeaseExpired && here.is_reachable;
            let cause = if was_reachable { StopCause::LeaseExpiredWhileReachable } else { cause };
            Fact::Stopped { instance: own_instance(generation), cause, detail }
        }
        Change::WasDown(..) => return,
        Change::Failed { .. } if has_recorded_failure(store, &group, here.me) => return,
        Change::Failed { start_ms, detail } => Fact::Failed { node: here.me.clone(), start_ms, detail },
    };
    store.add_own(Some(&group), at, fact);
}

/// Whether a node has recorded a failure since the last change of the group. An incident shows only its first failure,
/// and endless retries must not displace the observation with which it began.
fn has_recorded_failure(store: &Store, group: &GroupName, me: &NodeName) -> bool {
    let newest_first = store.observations_of(Some(group)).iter().rev();
    let mut nodes = newest_first.map_while(|observation| match &observation.fact {
        Fact::Failed { node, .. } => Some(node),
        _ => None,
    });
    nodes.any(|node| node == me)
}

fn record_desired_state(store: &mut Store, group: &GroupName, online: bool, here: &Situation<'_>) {
    if !(here.records_losses && here.has_quorum) {
        return;
    }
    // The cluster never starts these groups, so their history begins when they are found running.
    let is_passive =
        here.state.spec.group(group).is_some_and(|spec| spec.resources.is_empty() || spec.policy.unmanaged);
    if online != is_recorded_as_wanted(store.observations_of(Some(group))) && !(online && is_passive) {
        store.add_own(Some(group), here.now, Fact::Wanted { online });
    }
}

fn serving_fact(group: &GroupName, generation: Generation, start_ms: u64, here: &Situation<'_>) -> Fact {
    let clones = here.state.spec.group(group).and_then(|spec| spec.policy.clones);
    Fact::Serving {
        instance: Instance { generation, node: here.me.clone() },
        start_ms,
        primary: clones.is_some_and(|clones| clones.primaries > 0),
        exclusive: clones.is_none_or(|clones| clones.primaries == 1),
    }
}

/// The ownership of an instance in the database.
fn find_ownership<'s>(
    state: &'s ClusterState,
    group: &GroupName,
    instance: &Instance,
) -> Option<(model::NodeId, &'s OwnershipRecord)> {
    let (id, _) = state.node_named(&instance.node)?;
    let copy = state.groups.get(group)?.ownerships.get(&id)?;
    (copy.generation == instance.generation).then_some((id, copy))
}

/// The end of the grace period in which an instance may run without its daemon.
fn grace_end(state: &ClusterState, group: &GroupName, instance: &Instance) -> Option<Timestamp> {
    let (id, _) = state.node_named(&instance.node)?;
    let grace = state.groups.get(group)?.restart_grace_of(id, instance.generation)?;
    Some(grace.since.plus(RestartGrace::PERIOD))
}

/// Whether an instance of the previous daemon may still be running, so that this daemon may yet adopt it.
fn may_be_adopted(group: &GroupName, instance: &Instance, here: &Situation<'_>) -> bool {
    let is_released =
        here.has_lease && !instance.is_arbitrated() && find_ownership(here.state, group, instance).is_none();
    let has_time = here.uptime < here.lease * 2 + ADOPTION_TIMEOUT
        || grace_end(here.state, group, instance).is_some_and(|end| here.now < end);
    here.previous.left_resources && !is_released && has_time
}

/// The end of an instance that the previous daemon did not record.
fn crash_fact(group: &GroupName, instance: Instance, here: &Situation<'_>) -> (Timestamp, Fact) {
    let alive = here.previous.alive_until.unwrap_or_default();
    let at = match here.previous.left_resources {
        true => grace_end(here.state, group, &instance).unwrap_or(alive.plus(here.lease)),
        false => alive,
    };
    // No deadline has stopped it yet, so it was already down when this daemon probed it.
    let at = if at > here.now { crate::ms_before(here.now, to_ms(here.uptime)) } else { at };
    (at, Fact::Stopped { instance, cause: StopCause::Crash, detail: String::new() })
}

fn describe_loss(
    group: &GroupName,
    instance: &Instance,
    silence: Option<&Silence>,
    here: &Situation<'_>,
) -> (Timestamp, Loss) {
    let at = match silence {
        Some(silence) if silence.machine_responds => {
            grace_end(here.state, group, instance).unwrap_or(silence.last_heartbeat.plus(here.lease))
        }
        Some(silence) => silence.last_heartbeat,
        None => here.previous.alive_until.unwrap_or(here.now),
    };
    // The ownership is gone if the takeover has already happened.
    let wait_ms = find_ownership(here.state, group, instance)
        .map_or(Some(to_ms(here.lease)), |(id, copy)| {
            protection::wait_ms(takeover_wait::compute_takeover_wait(here.state, group, id, copy))
        });
    let loss = Loss {
        instance: instance.clone(),
        detection_ms: silence.map_or(0, |silence| to_ms(silence.detected.since(at))),
        lease_ms: to_ms(here.lease),
        wait_ms,
        has_quorum: here.has_quorum,
        is_estimate: silence.is_none(),
    };
    (at, loss)
}
