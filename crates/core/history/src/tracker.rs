//! Turns the states of the local instances into timestamped transitions.
//!
//! The tracker runs whenever the runner changes, so that it misses no transition and its times are exact.

use crate::observation::StopCause;
use crate::past_outage::Downtime;
use crate::{ms_before, to_ms};
use execution::runner::{Clock, Interruption, ServiceStatus};
use model::stored::ClusterState;
use model::{Generation, GroupName, Moment, ResourceName, Timestamp};
use resource_api::message::{PastOutage, RestartCause};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The maximum number of queued transitions. Beyond it, the oldest are dropped.
const QUEUE_LEN_MAX: usize = 20_000;

/// The maximum length of the cause of a stop, in bytes.
const DETAIL_BYTES_MAX: usize = 300;

/// The start or the end of the service of a local instance, a failure while it does not serve, or a past outage.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transition {
    pub(crate) group: GroupName,
    pub(crate) at: Timestamp,
    pub(crate) change: Change,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// `start_ms` is `None` if the instance was found running.
    Serving {
        generation: Generation,
        start_ms: Option<u64>,
    },
    Stopped {
        generation: Generation,
        cause: StopCause,
        detail: String,
    },
    /// `start_ms` is `None` if no start or promotion was in progress.
    Failed {
        start_ms: Option<u64>,
        detail: String,
    },
    WasDown(ResourceName, Downtime),
}

/// The last known state of each local instance.
#[derive(Debug, Default)]
pub struct Tracker {
    serving: BTreeMap<GroupName, Generation>,
    /// When the current attempt to start or promote began.
    starting: BTreeMap<GroupName, Timestamp>,
    /// The instances whose current failure has been processed.
    failed: BTreeSet<GroupName>,
    queue: VecDeque<Transition>,
}

impl Tracker {
    /// Processes the current state of an instance.
    pub fn observe_status(&mut self, now: Timestamp, state: &ClusterState, status: ServiceStatus) {
        let ServiceStatus { group, serving, is_starting, interruption } = status;
        self.observe_failure(now, &group, interruption.as_ref());
        if let Some(generation) = self.serving.get(&group).copied() {
            if serving == Some(generation) {
                return;
            }
            self.serving.remove(&group);
            // An edit of `without_quorum` changes the generation, and the service continues as after a live migration.
            let is_renumbered =
                serving.is_some_and(|next| [generation, next].contains(&Generation::ARBITRATED));
            let why = if is_renumbered { Some(&Interruption::Migrated) } else { interruption.as_ref() };
            let (at, change) = describe_stop(now, generation, is_wanted_offline(state, &group), why);
            self.enqueue(Transition { group: group.clone(), at, change });
        }
        if let Some(generation) = serving {
            let start_ms = self.starting.remove(&group).map(|since| to_ms(now.since(since)));
            self.serving.insert(group.clone(), generation);
            self.enqueue(Transition { group, at: now, change: Change::Serving { generation, start_ms } });
        } else if interruption.is_some() {
            self.starting.remove(&group);
        } else if is_starting {
            self.starting.entry(group).or_insert(now);
        }
    }

    /// Processes an outage of a resource that has already ended.
    pub fn observe_past_outage(&mut self, now: Clock, outage: &PastOutage) {
        let (group, name) = (&outage.id.group, &outage.id.resource);
        let to_wall = |ns| ms_before(now.wall, to_ms(now.boot.since(Moment(Duration::from_nanos(ns)))));
        let downtime = Downtime {
            began: to_wall(outage.began_boot_ns),
            ended: to_wall(outage.ended_boot_ns),
            cause: match outage.cause {
                RestartCause::Failure => StopCause::Failure,
                RestartCause::Request => StopCause::Ordered,
            },
            detail: truncate_detail(&format!("{name}: {}", outage.text)),
        };
        let change = Change::WasDown(name.clone(), downtime);
        self.enqueue(Transition { group: group.clone(), at: now.wall, change });
    }

    /// Queues a new failure, unless it ends the service: the stop then has it as its cause.
    fn observe_failure(&mut self, now: Timestamp, group: &GroupName, interruption: Option<&Interruption>) {
        let Some(Interruption::Failure(detail)) = interruption else {
            self.failed.remove(group);
            return;
        };
        if self.failed.insert(group.clone()) && !self.serving.contains_key(group) {
            let start_ms = self.starting.get(group).map(|since| to_ms(now.since(*since)));
            let change = Change::Failed { start_ms, detail: truncate_detail(detail) };
            self.enqueue(Transition { group: group.clone(), at: now, change });
        }
    }

    fn enqueue(&mut self, transition: Transition) {
        if self.queue.len() >= QUEUE_LEN_MAX {
            self.queue.pop_front();
        }
        self.queue.push_back(transition);
    }

    /// Returns the transitions since the previous call, oldest first.
    pub fn take_transitions(&mut self) -> Vec<Transition> {
        std::mem::take(&mut self.queue).into()
    }
}

/// Whether a group was set offline or is not configured.
pub(crate) fn is_wanted_offline(state: &ClusterState, group: &GroupName) -> bool {
    // The state is empty while the database is closed.
    let is_removed = state.cluster.is_some() && state.spec.group(group).is_none();
    is_removed || state.is_wanted_offline(group)
}

fn describe_stop(
    now: Timestamp,
    generation: Generation,
    is_offline: bool,
    why: Option<&Interruption>,
) -> (Timestamp, Change) {
    let enforcer;
    let (at, cause, detail) = match why {
        _ if is_offline => (now, StopCause::Offline, ""),
        Some(Interruption::LeaseExpired(ago)) => (ms_before(now, to_ms(*ago)), StopCause::LeaseExpired, ""),
        Some(Interruption::DeadlineMissed(ago, by)) => {
            enforcer = by.to_string();
            (ms_before(now, to_ms(*ago)), StopCause::LeaseExpired, enforcer.as_str())
        }
        Some(Interruption::Failure(detail)) => (now, StopCause::Failure, detail.as_str()),
        Some(Interruption::Migrated) => (now, StopCause::Migrated, ""),
        Some(Interruption::Shutdown) => (now, StopCause::Shutdown, ""),
        Some(Interruption::Ordered(detail)) => (now, StopCause::Ordered, detail.as_str()),
        None => (now, StopCause::Ordered, ""),
    };
    (at, Change::Stopped { generation, cause, detail: truncate_detail(detail) })
}

fn truncate_detail(detail: &str) -> String {
    detail[..detail.floor_char_boundary(DETAIL_BYTES_MAX)].to_owned()
}
