//! The groups, as `status` shows them.
//!
//! Whose they are is in the database, on every node. What runs, nodes tell their leader; so another node asks
//! the leader for this part, and where no leader answers, says what it knows of itself.

use crate::forecast::{self, to_api};
use crate::leading::concerns;
use crate::node::Node;
use crate::planning::view;
use api::{Alarm, GroupShown, ResourceShown};
use execution::forecast::{Forecast, GroupForecast};
use execution::{CopyReport, Report, Reports, ResourceReport, protection, takeover_wait};
use lease::bound::Protection;
use model::desired::GroupSpec;
use model::stored::{ClusterState, CopyRecord, GroupRecord};
use model::{GroupName, NodeId};
use peer_network::paths;
use planner::{Action, GroupReport, Plan, Standing, State, Step};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long the leader may take to say what runs. `status` answers in any case.
const LIMIT: Duration = Duration::from_millis(500);

/// Instead of a plan's reason, where none is known.
const NO_PLAN: &str = "no leader with a plan is in reach: shown is what this node knows by itself";

/// The groups as one node knows them, as it is sent to others.
#[derive(Debug, Serialize, Deserialize)]
pub struct ClusterGroups {
    /// All of them.
    pub groups: Vec<GroupShown>,
    /// Those that wait for a person. Only a leader knows of any.
    pub alarms: Vec<Alarm>,
}

/// The groups as the leader knows them; where no leader answers, as this node does.
pub async fn cluster_groups(node: &Arc<Node>) -> ClusterGroups {
    let leader = node.quorum().leader.filter(|leader| Some(*leader) != node.id());
    if let Some(leader) = leader
        && let Ok(known) = node.call_json(leader, paths::GROUPS, &(), LIMIT).await
    {
        return known;
    }
    groups_here(node).await
}

/// The groups and alarms as this node knows them. Of a thousand groups that takes longer than a heartbeat may be late, so
/// it is put together on another thread.
pub async fn groups_here(node: &Arc<Node>) -> ClusterGroups {
    let here = node.clone();
    let shown = scheduling::run_below_real_time(move || {
        let leads = crate::planning::leads(&here);
        let mut alarms = if leads { super::alarms::not_safe(&here) } else { Vec::new() };
        alarms.extend(super::alarms::slow_witness(&here));
        alarms.extend(crate::leading::reachability::alarms(&here));
        let forecast = forecast::current(&here).unwrap_or_default();
        let groups = shown_groups(&here, &forecast);
        alarms.extend(forecast_alarms(&here, &forecast, &groups));
        ClusterGroups { groups, alarms }
    });
    match shown.await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(shown) => shown,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // Nobody cancels it but the end of the runtime.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// The inputs of what is shown of groups. A cluster may have a thousand, and each is looked up.
struct Known<'k> {
    node: &'k Node,
    state: &'k ClusterState,
    plan: Option<&'k Plan>,
    /// The reports of nodes that are there.
    reports: Vec<&'k Report>,
    planned: BTreeMap<&'k GroupName, &'k GroupReport>,
    /// Groups of which something will be done soon.
    moving: BTreeSet<&'k GroupName>,
}

/// Shows each group of the file as this node knows it.
fn show_each<R>(node: &Node, show: impl Fn(&Known<'_>, &GroupSpec, &GroupRecord) -> R) -> Vec<R> {
    let (mut reports, _) = node.leading.reports();
    if let Some(report) = node.running.report(0) {
        reports.take(report);
    }
    let (state, plan) = (node.state(), node.leading.plan());
    let down = view::standings(node, &state).filter(|(.., standing)| *standing == Standing::Down);
    let down: BTreeSet<NodeId> = down.map(|(id, ..)| id).collect();
    let steps = plan.iter().flat_map(|plan| &plan.steps);
    let known = Known {
        node,
        state: &state,
        plan: plan.as_deref(),
        reports: reports
            .iter()
            .filter(|report| state.nodes.contains_key(&report.node) && !down.contains(&report.node))
            .collect(),
        planned: plan
            .iter()
            .flat_map(|plan| &plan.report.groups)
            .map(|report| (&report.group, report))
            .collect(),
        moving: steps.filter(|step| !waits_to_start(&reports, step)).map(|step| &step.group).collect(),
    };
    let nothing = GroupRecord::default();
    let record = |spec: &GroupSpec| state.groups.get(&spec.name).unwrap_or(&nothing);
    state.spec.groups.iter().map(|spec| show(&known, spec, record(spec))).collect()
}

fn shown_groups(node: &Node, forecast: &Forecast) -> Vec<GroupShown> {
    show_each(node, |known, spec, record| known.group(spec, record, forecast.get(&spec.name)))
}

/// The alarms from the forecast. A group that has failed, or waits for a confirmation, has a more specific one already.
fn forecast_alarms(node: &Node, forecast: &Forecast, groups: &[GroupShown]) -> Vec<Alarm> {
    let waiting = concerns::not_safe(node, &node.state());
    let failed = groups.iter().filter(|group| matches!(group.state.as_str(), "failed" | "partial"));
    let with_alarm: BTreeSet<&str> =
        failed.map(|group| group.name.as_str()).chain(waiting.iter().map(|it| it.0.as_str())).collect();
    forecast::alarms(node, forecast, |group| with_alarm.contains(group.as_str()))
}

/// The state of each group in a word, and the reason.
pub fn group_states(node: &Node) -> Vec<(GroupName, &'static str, String)> {
    show_each(node, |known, spec, record| {
        let resources = known.resources(spec);
        (spec.name.clone(), known.group_state(spec, record, &resources), known.reason(spec))
    })
}

impl Known<'_> {
    fn reason(&self, spec: &GroupSpec) -> String {
        match self.plan {
            Some(_) => self.planned.get(&spec.name).map_or_else(String::new, |report| report.reason.clone()),
            None => NO_PLAN.to_owned(),
        }
    }

    fn group_state(
        &self,
        spec: &GroupSpec,
        record: &GroupRecord,
        resources: &[ResourceShown],
    ) -> &'static str {
        // Without a plan nobody can say that nothing more will be done.
        let is_moving = self.plan.map_or(!record.wanted_offline, |_| self.moving.contains(&spec.name));
        group_state(spec, record, resources, is_moving)
    }

    fn resources(&self, spec: &GroupSpec) -> Vec<ResourceShown> {
        let copies: Vec<&CopyReport> =
            self.reports.iter().filter_map(|report| report.groups.get(&spec.name)).collect();
        let shown = spec.resources.iter().map(|one| {
            let told = copies.iter().filter_map(|copy| copy.resources.get(&one.name));
            let told = told.max_by_key(|report| rank(shown_state(report)));
            let state = told.map_or("offline", shown_state);
            ResourceShown {
                name: one.name.to_string(),
                kind: one.kind.to_string(),
                state: state.to_owned(),
                reason: told.map(|report| report.text.clone()).filter(|text| !text.is_empty()),
            }
        });
        shown.collect()
    }

    fn group(&self, spec: &GroupSpec, record: &GroupRecord, forecast: Option<&GroupForecast>) -> GroupShown {
        let (node, state) = (self.node, self.state);
        let resources = self.resources(spec);
        let owner = record.copies.iter().next();
        let bound =
            owner.map(|(id, copy)| takeover_wait::bound(state, state.spec.profile, &spec.name, *id, copy));
        let home = execution::overview::home(state, spec, record);
        let wait = owner.filter(|_| home.is_none());
        let wait = wait
            .and_then(|(id, copy)| protection::wait_ms(takeover_wait::wait(state, &spec.name, *id, copy)));
        let generation = record.copies.values().map(|copy| copy.generation.0).max();
        GroupShown {
            name: spec.name.to_string(),
            state: self.group_state(spec, record, &resources).to_owned(),
            owner: owners(state, spec, record),
            generation: generation.unwrap_or(record.generation.0),
            reason: self.reason(spec),
            protected_by: bound.as_ref().map(protected_by),
            takeover_bound_ms: wait,
            takeover: bound.map(|bound| {
                if let Some(home) = home {
                    return stays_with_its_data(spec, &home);
                }
                let guest =
                    owner.and_then(|(id, _)| state.nodes.get(id)).is_some_and(|member| member.means.guest);
                let vouched = state.spec.assume_pause_below_ms.map(Duration::from_millis);
                let limit = vouched.unwrap_or(node.timers().in_flight);
                match guest {
                    true => format!(
                        "{bound}\n  its node is a virtual machine: pauses beyond {limit:?} are not covered"
                    ),
                    false => bound.to_string(),
                }
            }),
            if_lost: forecast.and_then(|forecast| to_api::expected_takeover(&spec.name, forecast)),
            protection: forecast.map(to_api::protection),
            degraded: forecast.and_then(|forecast| forecast.health.degradation()).map(str::to_owned),
            primaries: self.primaries(spec),
            resources,
        }
    }

    fn primaries(&self, spec: &GroupSpec) -> Option<Vec<String>> {
        spec.policy.clones.filter(|clones| clones.primaries > 0)?;
        let promoted = self
            .reports
            .iter()
            .filter(|report| report.groups.get(&spec.name).is_some_and(|copy| copy.primary));
        Some(promoted.map(|report| self.node.book.name(report.node)).collect())
    }
}

/// Why nobody takes over a database whose data only one node has.
fn stays_with_its_data(spec: &GroupSpec, home: &model::NodeName) -> String {
    format!(
        "no other node has it by itself: its data is on the own disk of {home}\n  `steadfast group move {} --to NODE` starts \
         it with what that node has\n  taken over by itself with {}",
        spec.name,
        lease::bound::Remedy::SameData
    )
}

/// The owner of a group; of a clone all, the primary first.
fn owners(state: &ClusterState, spec: &GroupSpec, record: &GroupRecord) -> Option<String> {
    let mut owners: Vec<(&NodeId, &CopyRecord)> = record.copies.iter().collect();
    owners.sort_by_key(|(id, copy)| (!copy.primary, **id));
    let names = owners.iter().filter_map(|(id, _)| execution::overview::name(state, **id));
    let names: Vec<String> = names.map(|name| name.to_string()).collect();
    match spec.policy.clones {
        None => names.into_iter().next(),
        Some(_) => (!names.is_empty()).then(|| names.join(", ")),
    }
}

/// Whether a step starts a resource that failed to start, and waits for its next try.
fn waits_to_start(reports: &Reports, step: &Step) -> bool {
    let copies = reports.iter().filter_map(|report| report.groups.get(&step.group));
    let of_step = |copy: &CopyReport| step.resource.as_ref().and_then(|one| copy.resources.get(one)).cloned();
    step.action == Action::Start && copies.filter_map(of_step).any(|one| one.waits_to_start())
}

fn shown_state(report: &ResourceReport) -> &'static str {
    match report.state {
        State::Starting if report.waits_to_start() => "failed",
        State::Offline => "offline",
        State::Online | State::Changed => "online",
        State::Starting | State::Stopping | State::Unknown => "pending",
        State::Failed | State::StopFailed => "failed",
    }
}

/// Of several copies, the word that matters most is shown.
fn rank(word: &str) -> u8 {
    match word {
        "failed" => 3,
        "pending" => 2,
        "online" => 1,
        _ => 0,
    }
}

fn group_state(
    spec: &GroupSpec,
    record: &GroupRecord,
    resources: &[ResourceShown],
    is_moving: bool,
) -> &'static str {
    let count = |word: &str| resources.iter().filter(|one| one.state == word).count();
    let optional = |one: &ResourceShown| {
        spec.resources.iter().any(|it| it.name.as_str() == one.name && it.policy.optional)
    };
    let needed = resources.iter().filter(|one| !optional(one));
    let all_online = needed.clone().all(|one| one.state == "online") && count("online") > 0;
    match () {
        () if all_online || (resources.is_empty() && !record.copies.is_empty()) => "online",
        // Failures do not matter here: something is being done about them.
        () if count("pending") > 0 || is_moving => "pending",
        () if count("online") > 0 => "partial",
        () if count("failed") > 0 => "failed",
        // It is wanted, and nobody has it.
        () if !record.wanted_offline && !record.failures.is_empty() => "failed",
        () => "offline",
    }
}

/// The protection from which a wait follows, in a word.
fn protected_by(bound: &lease::Bound) -> String {
    let decisive = bound.decisive().map(|resource| resource.protection);
    decisive.unwrap_or(Protection::Tolerance).as_str().to_owned()
}
