//! Derives the list of problems from a status, with each problem once and the worst first.
//!
//! A status reports one fault in several places: a group's state, its forecast, the evidence of a standby, and alarms.
//! The problems are taken from the fields, because alarms are delayed. An alarm that quotes the cause of a problem is
//! attached to it. Every other alarm is a problem itself, so none is hidden.

use crate::render::{groups::lacks_primary, nodes, protection::subject};
use api::{
    Alarm, DatabaseState, Evidence, EvidenceBasis, GroupState, GroupStatus, Phase, Protection,
    ProtectionState, ResourceState, Status,
};
use events::Level;
use std::collections::BTreeMap;

/// The maximum number of problems that are listed, and with which an alarm is compared.
pub(super) const PROBLEMS_MAX: usize = 50;

/// The alarms that mean that a group does not serve its clients.
const OUTAGE_EVENTS: [u32; 5] = [
    events::GroupDown::ENTRY.id,
    events::GroupFailed::ENTRY.id,
    events::TakeoverNotSafe::ENTRY.id,
    events::OldNodeUnconfirmed::ENTRY.id,
    events::GroupBlockedWithoutQuorum::ENTRY.id,
];

/// The worst comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// The queried node does not take part in the cluster, so the rest of its status may be outdated.
    Excluded,
    /// A group is down.
    Outage,
    /// A node, a device or a part of a group has failed.
    Fault,
    /// A further fault would cause an outage.
    Risk,
    /// Any other alarm.
    Warning,
}

/// Something that needs an administrator. Its texts are not sanitized.
#[derive(Debug)]
pub(super) struct Problem<'s> {
    pub(super) severity: Severity,
    /// A short statement, such as `web is degraded`.
    pub(super) title: String,
    pub(super) causes: Vec<String>,
    /// `None` if a cause has the command.
    pub(super) next: Option<String>,
    pub(super) groups: Vec<&'s str>,
    /// The event IDs of the attached alarms.
    pub(super) alarms: Vec<u32>,
    restatements: Vec<Restatement<'s>>,
}

/// Matches the alarms that say nothing beyond a problem.
#[derive(Debug)]
struct Restatement<'s> {
    /// `None` matches any event.
    event: Option<u32>,
    /// `None` matches any node.
    node: Option<&'s str>,
    quote: String,
}

impl Restatement<'_> {
    fn matches(&self, alarm: &Alarm) -> bool {
        self.event.is_none_or(|event| event == alarm.event)
            && self.node.is_none_or(|node| node == alarm.node)
            && !self.quote.is_empty()
            && alarm.text.contains(&self.quote)
    }
}

impl<'s> Problem<'s> {
    /// `command` is the next step, unless the cause names one.
    fn new(severity: Severity, title: &str, cause: &str, command: &str) -> Self {
        let next = (!cause.contains("`steadfast ")).then(|| format!("`steadfast {command}`"));
        let (groups, alarms, restatements) = Default::default();
        Self {
            severity,
            title: title.to_owned(),
            causes: vec![cause.to_owned()],
            next,
            groups,
            alarms,
            restatements,
        }
    }

    fn restated_by(mut self, event: Option<u32>, node: Option<&'s str>, quote: &str) -> Self {
        self.restatements.push(Restatement { event, node, quote: quote.to_owned() });
        self
    }
}

/// Lists all problems, the worst first.
pub(super) fn collect(status: &Status) -> Vec<Problem<'_>> {
    let mut problems = Vec::from_iter(membership_problem(status));
    problems.extend(readiness_problems(status));
    problems.extend(group_problems(status));
    problems.sort_by_key(|problem| problem.severity);
    let mut others = Vec::new();
    for alarm in &status.alarms {
        let mut listed = problems.iter_mut().take(PROBLEMS_MAX);
        match listed.find(|problem| problem.restatements.iter().any(|it| it.matches(alarm))) {
            Some(problem) if problem.alarms.contains(&alarm.event) => {}
            Some(problem) => problem.alarms.push(alarm.event),
            None => others.push(alarm_problem(alarm)),
        }
    }
    // A lost node comes before the groups that it degrades.
    others.extend(problems);
    others.sort_by_key(|problem| problem.severity);
    others
}

fn membership_problem(status: &Status) -> Option<Problem<'_>> {
    let (own, database) = (&status.membership, &status.database);
    let database_cause = database.reason.as_ref().filter(|_| database.state != DatabaseState::None);
    let (title, cause) = match own.phase {
        Phase::Member | Phase::Witness | Phase::NoCluster | Phase::Joining => {
            (format!("the database of {} is {}", status.node, database.state), database_cause?)
        }
        _ => (format!("{} cannot take part in the cluster", status.node), &own.text),
    };
    let mut problem = Problem::new(Severity::Excluded, &title, cause, "doctor");
    problem.causes.extend(database_cause.filter(|more| !cause.contains(*more)).cloned());
    problem.next = own.next.clone().or(problem.next);
    // The alarm for lost quorum has the counts, which the heading shows, and may add an obstacle as a second sentence.
    let is_quoted = |alarm: &&Alarm| {
        let is_count = alarm.event == events::QuorumLost::ENTRY.id;
        let detail = if is_count { alarm.text.split_once(". ").unwrap_or_default().1 } else { &alarm.text };
        problem.causes.iter().any(|cause| cause.contains(detail))
    };
    let quoted: Vec<_> = status.alarms.iter().filter(is_quoted).collect();
    Some(
        quoted
            .iter()
            .fold(problem, |it, alarm| it.restated_by(Some(alarm.event), Some(&status.node), &alarm.text)),
    )
}

fn readiness_problems(status: &Status) -> impl Iterator<Item = Problem<'_>> {
    status.nodes.iter().flat_map(|node| {
        node.not_ready.iter().map(|entry| {
            let title = format!("{} is not ready for {}", node.name, nodes::readiness_subject(entry));
            // The alarm counts the further differences of the whole node, and the entry those of its resources.
            let first_difference =
                entry.reason.rsplit_once(" (and ").map_or(entry.reason.as_str(), |(first, _)| first);
            Problem::new(Severity::Risk, &title, &entry.reason, "doctor").restated_by(
                None,
                Some(&node.name),
                first_difference,
            )
        })
    })
}

/// Groups with the same problem share an entry.
fn group_problems(status: &Status) -> Vec<Problem<'_>> {
    let outages: Vec<_> =
        status.alarms.iter().filter(|it| OUTAGE_EVENTS.contains(&it.event)).take(PROBLEMS_MAX).collect();
    let (mut problems, mut positions) = (Vec::<Problem<'_>>::new(), BTreeMap::new());
    for group in &status.groups {
        for mut found in health_problems(group, &outages).into_iter().chain(protection_problems(group)) {
            let position =
                *positions.entry((found.title.clone(), found.causes.clone())).or_insert(problems.len());
            match problems.get_mut(position) {
                Some(same) if same.restatements.len() < PROBLEMS_MAX => {
                    same.restatements.append(&mut found.restatements);
                }
                Some(_) => {}
                None => problems.push(found),
            }
            problems[position].groups.push(&group.name);
        }
    }
    for problem in &mut problems {
        problem.title = format!("{} {}", subject(&problem.groups), problem.title);
    }
    problems
}

/// The title lacks its subject. With an older leader or none, only an alarm among `outages` shows that a stopped
/// group should be running.
fn outage_problem<'s>(group: &'s GroupStatus, outages: &[&Alarm]) -> Option<Problem<'s>> {
    if group.state.is_failed_or_partial() {
        return Some(failure_problem(group));
    }
    let has_no_primary = group.state == GroupState::Online && lacks_primary(group);
    let cause =
        group.degraded.as_ref().filter(|_| has_no_primary).or(group.down.as_ref()).unwrap_or(&group.reason);
    let mut outage = Problem::new(Severity::Outage, "down", cause, &format!("explain {}", group.name))
        .restated_by(Some(events::GroupDown::ENTRY.id), None, cause)
        .restated_by(Some(events::GroupDown::ENTRY.id), None, &group.reason)
        .restated_by(Some(events::GroupDegraded::ENTRY.id), None, cause)
        .restated_by(
            Some(events::TakeoverNotSafe::ENTRY.id),
            None,
            &format!("group {} stays down", group.name),
        );
    let blocked = format!("no known node runs group {}, ", group.name);
    for alarm in outages.iter().filter(|alarm| alarm.event == events::GroupBlockedWithoutQuorum::ENTRY.id) {
        if alarm.text.starts_with(&blocked) {
            outage.causes.push(alarm.text.clone());
            outage = outage.restated_by(Some(alarm.event), None, &alarm.text);
        }
    }
    let has_alarm = outages.iter().any(|alarm| outage.restatements.iter().any(|it| it.matches(alarm)));
    let is_down = group.state != GroupState::Online && (group.down.is_some() || has_alarm);
    (has_no_primary || is_down).then_some(outage)
}

/// The outage of a group, and its degradation unless that is the cause of the outage.
fn health_problems<'s>(group: &'s GroupStatus, outages: &[&Alarm]) -> Vec<Problem<'s>> {
    let outage = outage_problem(group, outages);
    let cause = group.degraded.as_ref().filter(|cause| outage.iter().all(|it| !it.causes.contains(cause)));
    let degradation = cause.map(|cause| {
        Problem::new(Severity::Fault, "degraded", cause, &format!("explain {}", group.name))
            .restated_by(Some(events::GroupDegraded::ENTRY.id), None, cause)
            .restated_by(Some(events::OwnerBlocked::ENTRY.id), None, cause)
    });
    outage.into_iter().chain(degradation).collect()
}

fn failure_problem(group: &GroupStatus) -> Problem<'_> {
    let title = if group.state == GroupState::Failed { "down" } else { "only partly online" };
    let mut problem = Problem::new(Severity::Outage, title, &group.reason, "");
    problem.next = Some(format!("`steadfast logs {}`", group.name));
    // A resource that is online has recovered from its last failure.
    for resource in group.resources.iter().filter(|resource| resource.state != ResourceState::Online) {
        let path = format!("{}/{}", group.name, resource.name);
        problem.causes.extend(resource.last_failure.iter().map(|failure| format!("{path} {failure}")));
        let is_new = |reason: &&String| problem.causes.iter().all(|cause| !cause.contains(*reason));
        let reason =
            resource.reason.as_ref().filter(|_| resource.state == ResourceState::Failed).filter(is_new);
        problem.causes.extend(reason.map(|reason| format!("{path}: {reason}")));
    }
    problem.restated_by(Some(events::GroupFailed::ENTRY.id), None, &format!("group {} ", group.name))
}

/// One problem for each standby that cannot start the group, and one for the forecast unless a standby is its cause.
fn protection_problems(group: &GroupStatus) -> Vec<Problem<'_>> {
    let Some(forecast) = group.current_forecast() else { return Vec::new() };
    let mut unexplained = (forecast.state == ProtectionState::Unprotected).then_some(forecast);
    let unprotected = Some(events::GroupUnprotected::ENTRY.id);
    let mut problems = Vec::new();
    for evidence in &forecast.evidence {
        let (event, test) = match evidence.basis {
            EvidenceBasis::FailedDrill => (events::DrillFailed::ENTRY.id, "the drill"),
            EvidenceBasis::FailedCheck => (events::StandbyCheckFailed::ENTRY.id, "a static check"),
            _ => continue,
        };
        let (node, explained) =
            (&evidence.node, unexplained.take_if(|forecast| is_caused_by(forecast, evidence)));
        let state = if explained.is_some() { "unprotected" } else { "short of a standby" };
        let mut problem = Problem::new(
            Severity::Risk,
            &format!("{state}, because {test} failed on {node}"),
            &evidence.reason,
            "",
        )
        .restated_by(Some(event), Some(node), &evidence.reason)
        .restated_by(unprotected, None, explained.map_or("", |forecast| &forecast.reason));
        problem.next = Some(match evidence.basis {
            EvidenceBasis::FailedDrill => {
                format!("correct that on {node}, then run `steadfast drill {} --node {node}`", group.name)
            }
            _ => format!("correct that on {node}; `steadfast explain {}` shows the latest check", group.name),
        });
        problems.push(problem);
    }
    problems.extend(unexplained.map(|forecast| {
        let problem =
            Problem::new(Severity::Risk, "unprotected", &forecast.reason, &format!("explain {}", group.name));
        Problem { next: forecast.remedy.clone().or(problem.next), ..problem }.restated_by(
            unprotected,
            None,
            &forecast.reason,
        )
    }));
    problems
}

/// Both texts end in the same error, after different introductions.
fn is_caused_by(forecast: &Protection, evidence: &Evidence) -> bool {
    forecast.reason.rsplit_once(": ").is_some_and(|(_, error)| evidence.reason.contains(error))
}

fn alarm_problem(alarm: &Alarm) -> Problem<'_> {
    let is_node_down = alarm.event == events::NodeDown::ENTRY.id;
    let severity = match events::entry(alarm.event).map(|entry| entry.level) {
        _ if OUTAGE_EVENTS.contains(&alarm.event) => Severity::Outage,
        Some(Level::Information | Level::Warning) if !is_node_down => Severity::Warning,
        _ => Severity::Fault,
    };
    let title =
        if is_node_down { format!("{} is unreachable", alarm.node) } else { format!("on {}", alarm.node) };
    let command = match ::articles::for_event(alarm.event).next() {
        Some(_) => "doctor".to_owned(),
        None => format!("explain {}", alarm.event),
    };
    Problem { alarms: vec![alarm.event], ..Problem::new(severity, &title, &alarm.text, &command) }
}
