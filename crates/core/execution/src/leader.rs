//! The leader's loop as a state machine: when to plan, and which steps of the plan to dispatch.
//!
//! The daemon and the simulation drive the same code. They supply [`view::Inputs`], send the dispatched requests, and
//! return the results with [`Leader::step_finished`].
//!
//! * [`view`]: builds the planner's input.
//! * [`grants`]: grants leases, and computes when the groups of a lost node may be taken over.
//! * [`reachability`]: finds nodes that send heartbeats but cannot be used.
//! * `corrections`: clears the failures of groups whose configuration has changed.
//! * `destinations`: keeps the node that a plan has chosen for a group that cannot start yet.
//! * `edits`: detects which groups an edit of the configuration affects.
//! * `first_probes`: tracks the groups whose new resources some node has yet to probe.
//! * `failed_starts`: clears the failed starts of resources that have since run on the same node.
//! * `lease_revisions`: the revision that each node must have applied to use a grant.
//! * `failback`: tracks the delays of groups with `failback_delay`.

mod corrections;
mod destinations;
mod edits;
mod failback;
mod failed_starts;
mod first_probes;
pub mod grants;
mod lease_revisions;
pub mod reachability;
pub mod view;

use crate::executor::ExecutorInputs;
use crate::{Clock, Dispatch, Executor, Report, ReportAck, Reports, RequestKey};
use corrections::Corrections;
use destinations::Destinations;
use first_probes::FirstProbes;
use model::stored::{ClusterState, Command, OwnershipStage};
use model::{GroupName, Incarnation, Moment, NodeId, Revision};
use planner::{NodeAvailability, Plan, Step, Takeover, View};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use view::Inputs;

/// The maximum interval between two polls. Not every input change wakes the loop.
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a node may take to accept an order. It may have to wait for the database first.
pub const ORDER_TIMEOUT: Duration = Duration::from_secs(3);

/// The boot clock and the wall clock are slewed alike. If they diverge by more than this, the wall clock was stepped.
const CLOCK_STEP_TOLERANCE_MS: u64 = 100;

/// The most frequent cause of a plan.
const CAUSE_REPORT: &str = "a node reported a state change";

/// The latest reports of all nodes, with a counter of their changes.
#[derive(Debug, Clone, Default)]
pub struct Inbox {
    pub reports: Reports,
    /// Increases with every change. Increasing it forces a new plan.
    pub version: u64,
    /// The Raft term in which the reports were received.
    term: u64,
}

impl Inbox {
    /// Discards the reports of earlier Raft terms. Call it before a report is stored, and before the reports are read.
    ///
    /// Nodes keep reporting to a leader that has lost its quorum. Another leader may promote or start an instance after
    /// that, which those reports would show as not running when this node leads again.
    pub fn enter_term(&mut self, term: u64) {
        if term > self.term {
            *self = Self { reports: Reports::default(), version: self.version + 1, term };
        }
    }

    /// Stores a report, and returns the acknowledgement for its sender.
    pub fn receive(&mut self, report: Report) -> ReportAck {
        let node = report.node;
        let latest = |reports: &Reports| reports.latest(node).map(|known| (known.incarnation, known.number));
        let before = latest(&self.reports);
        let sequel = self.reports.merge(report);
        self.version += u64::from(latest(&self.reports) != before);
        sequel
    }
}

/// The result of a dispatched step.
#[derive(Debug, Clone, Copy)]
pub enum StepResult {
    /// The step was committed to the database at this revision.
    Done(Revision),
    /// The node accepted the order. Its reports show the progress from this incarnation and number on.
    Ordered(Incarnation, u64),
    /// The node or the database refused the step, or the node did not respond.
    Refused,
    /// The step was not committed; there may be no quorum.
    NotWritten,
}

/// The output of one poll.
#[derive(Debug)]
pub struct Decisions {
    /// The commands that clear failures. The results need not be returned: a lost request is repeated.
    pub clear_failures: Vec<Command>,
    /// The new plan, if one was made.
    pub planned: Option<Planned>,
}

/// A plan, its input, and the steps that are due.
#[derive(Debug)]
pub struct Planned {
    /// The planner's input.
    pub view: View,
    pub plan: Plan,
    /// Why the plan was made; `None` if it is not worth recording.
    pub cause: Option<String>,
    /// The requests to send. Each needs a call of [`Leader::step_finished`].
    pub dispatches: Vec<(RequestKey, Dispatch)>,
}

/// The state of the leader's loop. Every node has one.
#[derive(Debug, Default)]
pub struct Leader {
    last: Option<LastPlan>,
    destinations: Destinations,
    executor: Executor,
    edits: edits::EditDetector,
    corrections: Corrections,
    first_probes: FirstProbes,
    failbacks: failback::FailbackTimers,
    failed_starts: failed_starts::FailedStarts,
}

impl Leader {
    /// Tracks changes of the configuration. Followers call it, so that the next leader knows of them.
    pub fn observe_database(&mut self, state: &ClusterState, clock: Clock) {
        let edit = self.edits.observe(state);
        self.corrections.record_changes(edit.changed, clock.boot, clock.wall);
        self.first_probes.record_additions(edit.extended, state);
    }

    /// Resets the state because this node is not the leader or has no quorum. Returns whether it led until now; the
    /// caller then discards its [`Inbox`].
    pub fn step_down(&mut self) -> bool {
        self.executor = Executor::default();
        self.first_probes.step_down();
        self.failbacks = failback::FailbackTimers::default();
        self.failed_starts = failed_starts::FailedStarts::default();
        self.last.take().is_some()
    }

    /// Records the result of a dispatched step.
    pub fn step_finished(&mut self, now: Moment, key: &RequestKey, result: StepResult) {
        if self.last.is_none() {
            // The step was dispatched before this node stepped down.
            return;
        }
        match result {
            StepResult::Done(revision) => self.executor.record_committed(key, revision),
            StepResult::Ordered(incarnation, number) => {
                self.executor.record_accepted(now, key, incarnation, number);
            }
            StepResult::Refused | StepResult::NotWritten => self.executor.record_refused(now, key),
        }
    }

    /// How long the caller may wait before the next poll, unless an input changes.
    pub fn poll_delay(&self, clock: Clock) -> Duration {
        self.next_step_delay(clock).map_or(POLL_INTERVAL, |delay| delay.min(POLL_INTERVAL))
    }

    /// The time until a retry or a planned step is due, if there is one.
    pub fn next_step_delay(&self, clock: Clock) -> Option<Duration> {
        let retry = self.executor.next_wakeup().map(|next| next.since(clock.boot));
        // A step that waits for the end of a lease is dispatched at that moment, not at a later poll.
        // That moment may have passed while the plan was being made.
        let planned = self.last.as_ref().and_then(|last| {
            let next_ms = last.next_ms.filter(|next_ms| *next_ms >= last.fingerprint.clock.wall.unix_ms())?;
            Some(next_ms.saturating_sub(clock.wall.unix_ms()))
        });
        let delays = retry.into_iter().chain(planned.map(Duration::from_millis));
        delays.min().map(|delay| delay.max(Duration::from_millis(1)))
    }

    /// Plans if an input has changed or a step is due. `inbox_version` belongs to `inputs.reports`.
    ///
    /// Call it only while this node leads with a quorum and [`grants::Grantor::known_term`] is the current term.
    pub fn poll(&mut self, inputs: &Inputs<'_>, inbox_version: u64) -> Decisions {
        let clock = inputs.environment.clock();
        self.observe_database(inputs.state, clock);
        let corrected = self.corrections.groups_to_clear(inputs.state, clock.boot);
        let (standings, impaired) = (inputs.node_availabilities(), inputs.observed.impaired_nodes());
        let working_nodes = list_working_nodes(&standings, &impaired);
        self.first_probes.record_reports(inputs.state, inputs.reports, &working_nodes);
        let fingerprint = Fingerprint {
            revision: inputs.state.revision,
            inbox_version,
            standings,
            impaired,
            unprobed: self.first_probes.count_pending(),
            occupied: inputs.blocked_resources().len(),
            clock,
        };
        let cause = match &self.last {
            _ if self.failbacks.has_elapsed(clock.boot) => Some("a failback delay elapsed".to_owned()),
            None => Some("a node assumed leadership".to_owned()),
            Some(last) => last.cause_to_replan(&fingerprint, inputs.state, inputs.reports),
        };
        let is_due = self.executor.next_wakeup().is_some_and(|next| next <= clock.boot);
        let planned = (cause.is_some() || is_due).then(|| self.make_plan(inputs, fingerprint, cause));
        let clear_all = |group| Command::ClearFailures { group, resource: None, node: None };
        let clear_failures =
            corrected.into_iter().map(clear_all).chain(self.failed_starts.due_commands(clock.boot)).collect();
        Decisions { clear_failures, planned }
    }

    fn make_plan(&mut self, inputs: &Inputs<'_>, fingerprint: Fingerprint, cause: Option<String>) -> Planned {
        let mut view = inputs.build_view();
        // A node that has become available may be a better choice.
        if self.last.as_ref().is_none_or(|last| last.fingerprint.standings != fingerprint.standings) {
            self.destinations = Destinations::Unknown;
        }
        self.destinations.add_to_view(&inputs.state.spec, &mut view);
        self.failbacks.update(&inputs.state.spec, &mut view, fingerprint.clock.boot);
        self.failed_starts.update(inputs.state, &view, fingerprint.clock.boot);
        let plan = self.destinations.make_plan(&inputs.state.spec, &mut view, |name| {
            inputs
                .state
                .node_named(name)
                .is_some_and(|(id, _)| inputs.environment.will_fence(inputs.state, id))
        });
        debug_assert_eq!(
            planner::check::check_plan(&inputs.state.spec, &view, &plan),
            [""; 0],
            "the plan is invalid: {:?} for {view:?}",
            plan.steps
        );
        let may_take =
            |group: &GroupName, owner: NodeId| inputs.earliest_takeover(group, owner) == Takeover::Now;
        let awaits_probes =
            |group: &GroupName| self.first_probes.is_pending(inputs.state.runtime_names.runtime_group(group));
        // Planning a large cluster takes time, so the clock is read again.
        let clock = inputs.environment.clock();
        let situation = ExecutorInputs {
            now: clock.boot,
            wall_ms: clock.wall.unix_ms(),
            state: inputs.state,
            reports: inputs.reports,
            availabilities: &fingerprint.standings,
            may_take_over: &may_take,
            awaits_probes: &awaits_probes,
        };
        let dispatches = self.executor.next_dispatches(&situation, &plan);
        let has_new_steps = self.last.as_ref().is_none_or(|last| last.steps != plan.steps);
        let (next_ms, awaited_reports) =
            (plan.report.next_ms, list_awaited_reports(inputs.state, inputs.reports));
        self.last = Some(LastPlan { fingerprint, next_ms, steps: plan.steps.clone(), awaited_reports });
        let cause = cause.filter(|cause| has_new_steps || cause != CAUSE_REPORT);
        Planned { view, plan, cause, dispatches }
    }
}

/// A summary of the inputs that is cheap to compare.
#[derive(Debug)]
struct Fingerprint {
    revision: Revision,
    inbox_version: u64,
    standings: BTreeMap<NodeId, NodeAvailability>,
    impaired: Vec<NodeId>,
    /// The number of groups that await probes. The report that ends a wait need not advance [`Inbox::version`].
    unprobed: usize,
    /// The number of resources that wait for a disk or an address that another group still holds.
    occupied: usize,
    clock: Clock,
}

#[derive(Debug)]
struct LastPlan {
    fingerprint: Fingerprint,
    next_ms: Option<u64>,
    steps: Vec<Step>,
    /// The nodes whose revoked ownerships cannot be released before they report a newer revision. Such a report need not
    /// contain a change, so it does not advance [`Inbox::version`].
    awaited_reports: BTreeSet<NodeId>,
}

/// The nodes that are available and have no fault.
fn list_working_nodes(standings: &BTreeMap<NodeId, NodeAvailability>, impaired: &[NodeId]) -> Vec<NodeId> {
    let available = standings.iter().filter(|(_, availability)| availability.is_available());
    available.map(|(node, _)| *node).filter(|node| !impaired.contains(node)).collect()
}

fn list_awaited_reports(state: &ClusterState, reports: &Reports) -> BTreeSet<NodeId> {
    let ownerships = state.groups.values().flat_map(|group| &group.ownerships);
    let revoked = ownerships.filter(|(_, it)| it.stage == OwnershipStage::Revoked).map(|(node, _)| *node);
    revoked.filter(|node| reports.as_of(*node, state.owned_as_of).is_none()).collect()
}

impl LastPlan {
    /// Why this plan is out of date; `None` if it is not.
    fn cause_to_replan(
        &self,
        current: &Fingerprint,
        state: &ClusterState,
        reports: &Reports,
    ) -> Option<String> {
        let last = &self.fingerprint;
        let changed = current.standings.iter().filter(|(id, now)| last.standings.get(*id) != Some(*now));
        let mut causes: Vec<String> = changed
            .filter_map(|(id, availability)| {
                Some(format!("{} is {}", state.nodes.get(id)?.name, availability.as_str()))
            })
            .collect();
        if current.impaired != last.impaired {
            causes.push("the reachability of a node changed".to_owned());
        }
        if current.revision != last.revision {
            causes.push(format!("the cluster database is at revision {}", current.revision.0));
        }
        if current.occupied < last.occupied {
            causes.push("a disk or an address was released".to_owned());
        }
        let has_caught_up = |node: &NodeId| reports.as_of(*node, state.owned_as_of).is_some();
        if current.inbox_version != last.inbox_version
            || current.unprobed < last.unprobed
            || self.awaited_reports.iter().any(has_caught_up)
        {
            causes.push(CAUSE_REPORT.to_owned());
        }
        let moments = self.steps.iter().filter_map(|step| step.not_before_ms).chain(self.next_ms);
        if moments.min().is_some_and(|next_ms| current.clock.wall.unix_ms() >= next_ms) {
            causes.push("a wait in the previous plan elapsed".to_owned());
        }
        if wall_clock_was_stepped(last.clock, current.clock) {
            causes.push("the wall clock was stepped".to_owned());
        }
        (!causes.is_empty()).then(|| causes.join("; "))
    }
}

/// Detects a step of the wall clock. Plans state their waits in wall-clock time, so without a new plan the wait for a
/// lease could be extended by the size of the step.
fn wall_clock_was_stepped(earlier: Clock, now: Clock) -> bool {
    let elapsed_ms = u64::try_from(now.boot.since(earlier.boot).as_millis()).unwrap_or(u64::MAX);
    now.wall.unix_ms().abs_diff(elapsed_ms.saturating_add(earlier.wall.unix_ms())) > CLOCK_STEP_TOLERANCE_MS
}

#[cfg(test)]
mod tests;
