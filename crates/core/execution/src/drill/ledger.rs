//! A node's results of drills and static checks, and when each group is due again. Groups have their runtime names.

use super::faults::{Fault, FaultKind, Faults, NoteKind, summarize_faults};
use super::plan::{check_drillable, definition_hash};
use super::verdict::{Comparison, Progress};
use super::{Finding, StandbyReport, StandbyVerdict};
use crate::files::published_files;
use model::desired::{ClusterSpec, GroupSpec};
use model::stored::{ClusterState, FileSet};
use model::{GroupName, Moment, NodeId, Timestamp};
use resource_api::drill::Footprint;
use resource_api::listener::{Listener, Transport};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The delay of the first drill after a boot, an edit or a move, during which the cluster settles.
const FIRST_DELAY: Duration = Duration::from_secs(10);

/// The delay after a change of files, in which the rest of the change arrives.
const CHANGE_DELAY: Duration = Duration::from_secs(2);

/// The interval without a change of files.
const INTERVAL: Duration = Duration::from_secs(24 * 3_600);

/// The interval after a failure. The repair may be a file that the drill could not open, and so does not watch.
const FAILED_INTERVAL: Duration = Duration::from_secs(30);

/// The interval after a drill that proved nothing. It doubles each time, up to [`INTERVAL`].
const UNPROVEN_INTERVAL: Duration = Duration::from_secs(120);

/// The delay after the cluster has interrupted a drill.
const INTERRUPTED_DELAY: Duration = Duration::from_secs(3);

/// How long the controls of a failure stay valid, while the drill keeps failing at the same step.
const COMPARISON_AGE_MAX: Duration = Duration::from_secs(300);

/// A group is considered to read changing data after this many drills in a row that were outdated within this period.
const BUSY_STREAK: (u32, Duration) = (8, Duration::from_secs(60));

/// The interval of such a group.
const BUSY_INTERVAL: Duration = Duration::from_secs(900);

/// Drills use at most one part in this many of one CPU, after a burst of this much CPU time.
const CPU_BUDGET: (u32, Duration) = (33, Duration::from_secs(20));

/// The additional CPU time for groups whose files have changed, so that routine drills do not delay an alarm. It covers
/// 20 groups that break at once, each with two drills and a control.
const CHANGE_RESERVE: Duration = Duration::from_secs(60);

/// Each result also costs CPU time outside the drill, for each configured group: the node updates and saves this ledger,
/// and the leader plans again. With 1,000 groups, that is as much as the drill of a small program.
const OVERHEAD_PER_GROUP: Duration = Duration::from_micros(100);

/// The facts about a group that a node keeps across restarts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GroupHistory {
    /// The [`definition_hash`] to which `best` and `before_change` apply.
    pub definition: u64,
    /// The furthest that a drill has come.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub best: Option<Progress>,
    /// When a drill last came that far.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub best_at: Option<Timestamp>,
    /// How far the drill came before a rollout changed this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_change: Option<Progress>,
    /// Whether a start has taken longer than that of a first attempt may, and has succeeded.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_slow: bool,
    /// When the group last started on this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_start: Option<Timestamp>,
    /// When a start last failed on this node, unless one has succeeded since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_start: Option<Timestamp>,
    /// The latest failed start in the database that has been taken into account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub known_failure: Option<Timestamp>,
    /// The faults of the static checks that a drill, a real start or an administrator has accepted.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub accepted: BTreeSet<String>,
    /// The accepted findings of the comparison with the owner. They are kept while a finding is absent, because the
    /// owner's footprint is incomplete after each boot and move.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub accepted_differences: BTreeSet<String>,
}

impl GroupHistory {
    /// Forgets the facts that hold only for the previous definition.
    fn with_definition(self, definition: u64) -> Self {
        let Self { last_start, failed_start, known_failure, accepted, .. } = self;
        Self { definition, last_start, failed_start, known_failure, accepted, ..Self::default() }
    }
}

/// A drill that ran to its end.
#[derive(Debug, Clone)]
pub struct Completed {
    /// How far it came.
    pub progress: Progress,
    /// The parts of the node that the result depends on.
    pub footprint: Arc<Footprint>,
    /// The owner's listeners, as they were known when it began.
    pub awaited_listeners: BTreeSet<Listener>,
}

/// The published files and the secrets with which a drill starts a group.
#[derive(Debug, Default)]
struct Input {
    published: Option<FileSet>,
    /// Counts the changes of both.
    version: u64,
}

#[derive(Debug, Default)]
struct Entry {
    history: GroupHistory,
    input: Input,
    is_owner: bool,
    is_standby: bool,
    /// A start has exceeded its whole timeout, and neither the result nor the input has changed since.
    is_hung: bool,
    faults: Faults,
    /// The listeners that a drill must open.
    owner_listeners: BTreeSet<Listener>,
    /// The group has started here since the last static check, which disproves whatever the next one finds.
    has_just_started: bool,
    finding: Option<Finding>,
    /// The latest drill, until a path that it used changes.
    current: Option<Completed>,
    comparison: Option<(Moment, Progress, Comparison)>,
    /// `None` while the group is not drilled automatically.
    due: Option<Moment>,
    drilled: Moment,
    /// When a drill became due because its input had changed.
    changed: Option<Moment>,
    outdated_streak: u32,
    unproven_streak: u32,
}

/// The drills of one node.
#[derive(Debug, Default)]
pub struct Ledger {
    groups: BTreeMap<GroupName, Entry>,
    spec: Option<Arc<ClusterSpec>>,
    /// When the CPU time of all past drills will have been earned.
    paid_until: Moment,
}

/// Whether a node may own a group.
pub fn is_possible_owner(state: &ClusterState, group: &GroupSpec, node: NodeId) -> bool {
    let is_listed = |name| group.possible_owners.is_empty() || group.possible_owners.contains(name);
    state.nodes.get(&node).is_some_and(|member| member.confirmed && is_listed(&member.name))
}

/// In maintenance mode, an administrator may be changing the service, or running it by hand.
fn is_owned_and_managed(state: &ClusterState, group: &GroupName) -> bool {
    let is_managed = !(state.maintenance || state.spec.maintenance);
    is_managed
        && state.groups.get(group).is_some_and(|record| !record.ownerships.is_empty() && !record.maintenance)
}

impl Ledger {
    /// Creates the ledger from its [stored part](Self::history).
    pub fn new(history: BTreeMap<GroupName, GroupHistory>) -> Self {
        let entries =
            history.into_iter().map(|(name, history)| (name, Entry { history, ..Entry::default() }));
        Self { groups: entries.collect(), ..Self::default() }
    }

    /// The part that must survive a restart.
    pub fn history(&self) -> BTreeMap<GroupName, GroupHistory> {
        let known = self.groups.iter().filter(|(_, it)| {
            it.history != GroupHistory { definition: it.history.definition, ..Default::default() }
        });
        known.map(|(name, entry)| (name.clone(), entry.history.clone())).collect()
    }

    /// Follows the database. `is_online` tells whether all resources of a group run on this node.
    pub fn follow(
        &mut self,
        now: Moment,
        state: &ClusterState,
        me: NodeId,
        is_online: impl Fn(&GroupSpec) -> bool,
    ) {
        let is_edited =
            self.spec.replace(state.spec.clone()).is_none_or(|known| !Arc::ptr_eq(&known, &state.spec));
        let mut previous = std::mem::take(&mut self.groups);
        for group in &state.spec.groups {
            let mut entry = previous.remove(&group.name).unwrap_or_default();
            let definition = if is_edited { definition_hash(group) } else { entry.history.definition };
            let record = state.groups.get(&group.name);
            let own = record.and_then(|record| record.ownerships.get(&me));
            let failures = record.into_iter().flat_map(|record| &record.failures);
            let failed_start = failures.filter(|it| it.node == me && it.at_start).map(|it| it.at).max();
            if definition != entry.history.definition {
                entry.history = entry.history.with_definition(definition);
                entry = entry.without_drills();
            }
            if let Some(own) = own.filter(|_| is_online(group)) {
                // A real start replaces the verdict.
                if entry.history.last_start.replace(own.since) != Some(own.since) {
                    entry.accept(|fault| fault.kind == FaultKind::Requirement);
                    entry.has_just_started = true;
                }
                entry = entry.without_drills();
                (entry.history.failed_start, entry.history.known_failure) = (None, failed_start);
            }
            // The database does not know an owner that has taken the group without quorum.
            let runs_unrecorded = own.is_none() && group.runs_without_quorum() && is_online(group);
            if runs_unrecorded {
                entry = entry.without_drills();
            }
            entry.record_failed_start(now, failed_start);
            entry.follow_published_files(now, published_files(state, group));

            let is_standby = own.is_none()
                && !runs_unrecorded
                && is_owned_and_managed(state, &group.name)
                && is_possible_owner(state, group, me);
            let is_drillable = check_drillable(group).is_ok();
            (entry.is_owner, entry.is_standby) = (own.is_some(), is_standby);
            entry.due = (is_standby && is_drillable).then(|| entry.due.unwrap_or(now.plus(FIRST_DELAY)));
            entry.finding = entry.finding.filter(|_| is_drillable);
            self.groups.insert(group.name.clone(), entry);
        }
    }

    /// This node's report about each group.
    pub fn reports(&self) -> impl Iterator<Item = (&GroupName, Option<StandbyReport>)> {
        self.groups.iter().map(|(name, entry)| {
            let (finding, GroupHistory { last_start, failed_start, .. }) =
                (entry.finding.clone(), &entry.history);
            let notes = entry.faults.notes();
            let report = match entry.is_owner {
                true => StandbyReport { notes, ..StandbyReport::default() },
                false => StandbyReport {
                    finding,
                    fault: entry.fault(),
                    last_start: *last_start,
                    failed_start: *failed_start,
                    notes,
                },
            };
            (name, Some(report).filter(|report| *report != StandbyReport::default()))
        })
    }

    /// The group to drill now. One whose result has changed comes before those that await their first.
    pub fn next_due(&self, now: Moment) -> Option<&GroupName> {
        let (divisor, burst) = CPU_BUDGET;
        let debt = self.paid_until.since(now);
        let due = self.groups.iter().filter_map(|(name, entry)| {
            let is_affordable = debt < entry.changed.map_or(burst, |_| burst + CHANGE_RESERVE) * divisor;
            Some((entry.changed.is_none(), entry.due.filter(|due| *due <= now && is_affordable)?, name))
        });
        due.min().map(|(.., name)| name)
    }

    /// Counts the CPU time of a drill and of processing its result against the budget.
    pub fn charge(&mut self, now: Moment, cpu_time: Duration) {
        let overhead = OVERHEAD_PER_GROUP * u32::try_from(self.groups.len()).unwrap_or(u32::MAX);
        self.paid_until = self.paid_until.max(now).plus((cpu_time + overhead) * CPU_BUDGET.0);
    }

    /// The history of a group, if it has this definition.
    pub fn history_of(&mut self, group: &GroupSpec) -> Option<&mut GroupHistory> {
        self.entry(group).map(|entry| &mut entry.history)
    }

    fn entry(&mut self, group: &GroupSpec) -> Option<&mut Entry> {
        self.groups.get_mut(&group.name).filter(|entry| entry.history.definition == definition_hash(group))
    }

    /// The latest drill of a group, unless a path that it used has changed.
    pub fn current(&mut self, group: &GroupSpec) -> Option<Completed> {
        self.entry(group)?.current.clone()
    }

    /// The comparison of a recent failure at the same step, which makes new controls unnecessary.
    pub fn recent_comparison(
        &mut self,
        now: Moment,
        group: &GroupSpec,
        progress: Progress,
    ) -> Option<Comparison> {
        let entry = self.entry(group).filter(|entry| entry.current.is_some())?;
        let (at, compared, comparison) = entry.comparison.as_ref()?;
        let is_valid = now.since(*at) < COMPARISON_AGE_MAX && comparison.verdict == StandbyVerdict::Failed;
        (is_valid && *compared == progress).then(|| comparison.clone())
    }

    /// Keeps a comparison for [`Self::recent_comparison`].
    pub fn record_comparison(
        &mut self,
        now: Moment,
        group: &GroupSpec,
        progress: Progress,
        result: Comparison,
    ) {
        if let Some(entry) = self.entry(group) {
            entry.comparison = Some((now, progress, result));
        }
    }

    /// Records a drill, and returns the previous verdict. `completed` is `None` if the drill has no result.
    pub fn record(
        &mut self,
        now: Moment,
        group: &GroupSpec,
        finding: Finding,
        completed: Option<Completed>,
    ) -> Option<StandbyVerdict> {
        let entry = self.entry(group)?;
        let progress = completed.as_ref().map(|completed| completed.progress);
        // Of equal results the later is kept, because its refusals are the current ones.
        entry.history.best = entry.history.best.into_iter().chain(progress).max_by_key(|it| it.steps);
        let passed_steps = progress.map_or(0, |progress| progress.steps);
        if passed_steps > 0 && entry.history.best == progress && finding.verdict != StandbyVerdict::Failed {
            entry.history.best_at = Some(finding.at);
        }
        entry.accept(|fault| fault.step.is_some_and(|step| step < passed_steps));
        entry.faults.report_now();
        let is_unproven = matches!(finding.verdict, StandbyVerdict::Inconclusive | StandbyVerdict::Partial);
        let interval = match finding.verdict {
            StandbyVerdict::Failed => FAILED_INTERVAL,
            _ if is_unproven => (UNPROVEN_INTERVAL * (1 << entry.unproven_streak.min(16))).min(INTERVAL),
            _ => INTERVAL,
        };
        entry.is_hung &= finding.verdict == StandbyVerdict::Failed;
        entry.unproven_streak = if is_unproven { entry.unproven_streak + 1 } else { 0 };
        entry.due = entry.due.map(|_| now.plus(interval));
        (entry.drilled, entry.current, entry.changed) = (now, completed, None);
        entry.finding.replace(finding).map(|previous| previous.verdict)
    }

    /// Records the result of a drill with the full timeouts, after a start has outlasted the first attempt.
    pub fn record_long_start(&mut self, group: &GroupSpec, has_started: bool) {
        if let Some(entry) = self.entry(group) {
            (entry.history.is_slow, entry.is_hung) = (has_started, !has_started);
        }
    }

    /// Whether waiting for the whole timeout is known to be useless.
    pub fn is_hung(&mut self, group: &GroupSpec) -> bool {
        self.entry(group).is_some_and(|entry| entry.is_hung)
    }

    /// Whether this node is a standby of a group that runs.
    pub fn is_standby(&self, group: &GroupName) -> bool {
        self.groups.get(group).is_some_and(|entry| entry.is_standby)
    }

    /// Records the result of the static checks. `is_complete` is false if those of a standby were omitted.
    pub fn record_faults(&mut self, now: Moment, group: &GroupName, found: Vec<Fault>, is_complete: bool) {
        let Some(entry) = self.groups.get_mut(group) else { return };
        if is_complete {
            entry.history.accepted.retain(|text| found.iter().any(|fault| fault.text == *text));
        }
        let GroupHistory { accepted, accepted_differences, .. } = &entry.history;
        let is_open =
            |fault: &Fault| !accepted.contains(&fault.text) && !accepted_differences.contains(&fault.text);
        if entry.faults.update(now, found.into_iter().filter(is_open)) {
            entry.void_pass(now.plus(CHANGE_DELAY));
        }
        // A fault that appears together with the loss of the group may be its cause.
        if std::mem::take(&mut entry.has_just_started) && entry.is_owner {
            entry.accept(|fault| fault.kind == FaultKind::Requirement);
        }
    }

    /// The failed static checks of a group, if this node is its standby.
    pub fn fault(&self, group: &GroupName) -> Option<String> {
        self.groups.get(group)?.fault()
    }

    /// The findings about a group that do not prevent a takeover.
    pub fn notes(&self, group: &GroupName) -> BTreeMap<NoteKind, String> {
        self.groups.get(group).map(|entry| entry.faults.notes()).unwrap_or_default()
    }

    /// Sets the listeners that a group has on its owner. Returns whether that voids the latest drill.
    pub fn set_owner_listeners(
        &mut self,
        now: Moment,
        group: &GroupName,
        listeners: BTreeSet<Listener>,
    ) -> bool {
        let Some(entry) = self.groups.get_mut(group) else { return false };
        let is_void = entry.current.as_ref().zip(entry.finding.as_ref()).is_some_and(|(drill, finding)| {
            // A drill records only its TCP listeners.
            let mut new =
                listeners.difference(&drill.awaited_listeners).filter(|it| it.transport == Transport::Tcp);
            match finding.verdict {
                StandbyVerdict::Passed => {
                    new.any(|new| !drill.footprint.listeners.iter().any(|it| it.can_replace(new)))
                }
                StandbyVerdict::Partial => {
                    !listeners.is_empty() && !drill.awaited_listeners.is_subset(&listeners)
                }
                _ => false,
            }
        });
        entry.owner_listeners = listeners;
        if is_void {
            entry.invalidate(now);
        }
        is_void
    }

    /// The listeners that a drill of a group must open.
    pub fn owner_listeners(&self, group: &GroupName) -> BTreeSet<Listener> {
        self.groups.get(group).map(|entry| entry.owner_listeners.clone()).unwrap_or_default()
    }

    /// Ends the delay of a group's faults, and accepts them if asked. Returns them.
    pub fn settle_faults(&mut self, group: &GroupName, accept: bool) -> Option<String> {
        let entry = self.groups.get_mut(group)?;
        entry.faults.report_now();
        let is_standby = entry.is_standby;
        let is_acceptable = |fault: &Fault| match fault.kind {
            FaultKind::Note(kind) => kind != NoteKind::Unknown,
            _ => is_standby,
        };
        if accept { entry.accept(is_acceptable) } else { entry.fault() }
    }

    /// The faults that are accepted for every group that has them.
    pub fn accepted_faults(&self) -> BTreeSet<String> {
        let pending: BTreeSet<&String> =
            self.groups.values().flat_map(|entry| entry.faults.texts()).collect();
        let accepted = self.groups.values().flat_map(|entry| &entry.history.accepted);
        accepted.filter(|text| !pending.contains(text)).cloned().collect()
    }

    /// Schedules another attempt after an interruption. The previous verdict stays.
    pub fn postpone(&mut self, now: Moment, group: &GroupName) {
        if let Some(due) = self.groups.get_mut(group).and_then(|entry| entry.due.as_mut()) {
            *due = now.plus(INTERRUPTED_DELAY);
        }
    }

    /// The footprints that must be scanned for changes.
    pub fn footprints(&self) -> Vec<(GroupName, Arc<Footprint>)> {
        let watched = self.groups.iter().filter_map(|(name, entry)| Some((name, entry.current.as_ref()?)));
        watched.map(|(name, current)| (name.clone(), current.footprint.clone())).collect()
    }

    /// Processes a scan of the footprint. A change voids a pass at once.
    pub fn observe(&mut self, now: Moment, group: &GroupName, scanned: &Arc<Footprint>, stamp: u64) {
        let Some(entry) = self.groups.get_mut(group).filter(|_| stamp != scanned.stamp) else { return };
        if entry.current.take_if(|current| Arc::ptr_eq(&current.footprint, scanned)).is_some() {
            let (streak_max, period) = BUSY_STREAK;
            entry.outdated_streak =
                if now.since(entry.drilled) < period { entry.outdated_streak + 1 } else { 0 };
            entry.void_pass(now.plus(if entry.outdated_streak > streak_max {
                BUSY_INTERVAL
            } else {
                CHANGE_DELAY
            }));
        }
    }

    /// Voids the result of a group, and the drill that is running, because one of its secrets has changed.
    pub fn record_new_secret(&mut self, now: Moment, group: &GroupName) {
        if let Some(entry) = self.groups.get_mut(group) {
            entry.input.version += 1;
            entry.invalidate(now);
        }
    }

    /// Changes with a group's published files and secrets. A drill that spans a change proves nothing: its control, and
    /// a takeover, would use the new ones.
    pub fn input_version(&self, group: &GroupName) -> Option<u64> {
        self.groups.get(group).map(|entry| entry.input.version)
    }
}

impl Entry {
    fn without_drills(self) -> Self {
        let Self { history, input, faults, has_just_started, .. } = self;
        Self { history, input, faults, has_just_started, ..Self::default() }
    }

    fn follow_published_files(&mut self, now: Moment, published: Option<FileSet>) {
        if self.input.published != published {
            self.input = Input { published, version: self.input.version + 1 };
            if self.finding.is_some() {
                self.invalidate(now.plus(CHANGE_DELAY));
            }
        }
    }

    fn invalidate(&mut self, due: Moment) {
        self.void_pass(due);
        self.current = None;
    }

    /// A failure disproves the accepted findings, and calls a drill that passed into question.
    fn record_failed_start(&mut self, now: Moment, at: Option<Timestamp>) {
        if at > self.history.known_failure {
            (self.history.failed_start, self.history.known_failure) = (at, at);
            self.history.accepted.clear();
            self.history.accepted_differences.clear();
            self.void_pass(now);
        }
    }

    /// Returns a summary of the faults that it has accepted.
    fn accept(&mut self, is_disproved: impl Fn(&Fault) -> bool) -> Option<String> {
        let faults = self.faults.accept(is_disproved);
        for Fault { kind, text, .. } in &faults {
            match kind {
                FaultKind::Requirement => self.history.accepted.insert(text.clone()),
                _ => self.history.accepted_differences.insert(text.clone()),
            };
        }
        summarize_faults(faults.iter())
    }

    fn fault(&self) -> Option<String> {
        self.faults.reason().filter(|_| self.is_standby)
    }

    fn void_pass(&mut self, due: Moment) {
        self.due = self.due.map(|known| known.min(due));
        self.changed.get_or_insert(due);
        self.is_hung = false;
        if let Some(pass) = self
            .finding
            .as_mut()
            .filter(|it| matches!(it.verdict, StandbyVerdict::Passed | StandbyVerdict::Partial))
        {
            pass.verdict = StandbyVerdict::Outdated;
        }
    }
}

#[cfg(test)]
crate::golden::formats!("drill-ledger": GroupHistory);
