//! Derives the report of a step from the state of the supervisor.

use super::Supervisor;
use crate::context::Context;
use crate::decision::{Decision, require_fact};
use crate::primary::create_primary_report;
use crate::query::Query;
use crate::service::ALARM_DELAY;
use crate::state::State;
use model::stored::{ReplicationReport, ReplicationState, SourceState};

pub(super) fn create_step_report(supervisor: &Supervisor, cx: &Context<'_>) -> Decision<ReplicationReport> {
    let Supervisor { step, standby, launch, .. } = supervisor;
    let ReplicationReport { identity, logical_slots, .. } = supervisor.create_report(ReplicationState::Empty);
    let mut report = ReplicationReport { identity, logical_slots, ..describe_role(supervisor, cx) };
    if report.state == ReplicationState::Disconnected
        && let Some(gap) = require_fact(&step.facts.markers, Query::Markers)?.gap
    {
        // The leader does not promote an idle instance by itself.
        report.state = ReplicationState::Idle;
        report.problem = Some(gap.describe().to_owned());
    }
    report.source = cx.follows_outside_source().then_some(match report.state {
        ReplicationState::Streaming => SourceState::Running,
        ReplicationState::Disconnected if standby.source.is_stopped(cx.now) => SourceState::Stopped,
        _ => SourceState::Unknown,
    });
    add_service_failure(supervisor, cx, &mut report);
    if supervisor.state.is_ready() {
        add_findings(supervisor, cx, &mut report);
    } else if report.state == ReplicationState::Recovering
        && let Some(problem) = launch.describe_problem(cx)
    {
        report.state = ReplicationState::Blocked;
        report.problem = Some(problem);
    }
    Ok(report)
}

fn describe_role(supervisor: &Supervisor, cx: &Context<'_>) -> ReplicationReport {
    let Supervisor { step, standby, recovery, .. } = supervisor;
    let with_state = |state| ReplicationReport { state, ..ReplicationReport::default() };
    if let Some((state, problem)) = step.verdict.clone() {
        return ReplicationReport { problem, ..with_state(state) };
    }
    match (supervisor.state, &step.facts.primary, recovery) {
        (State::Primary, Some(status), _) => create_primary_report(cx, status),
        (state, ..) if state.is_primary() => with_state(ReplicationState::Primary),
        (_, _, Some(recovery)) => recovery.create_report(cx.now, standby),
        (State::Standby, ..) => standby.create_report(cx.now, step.facts.standby.as_ref()),
        _ => with_state(ReplicationState::Recovering),
    }
}

fn add_service_failure(supervisor: &Supervisor, cx: &Context<'_>, report: &mut ReplicationReport) {
    let is_restarting = matches!(supervisor.state, State::PrimaryStopped | State::PrimaryStarting);
    let delay = if is_restarting { cx.settings.service_timeout } else { ALARM_DELAY };
    let Some(cause) = supervisor.service.find_failure(cx.now, delay) else { return };
    report.cannot_serve = true;
    // Missing files explain a failed connection.
    let problem = cx.vitals.disk_failure.clone().unwrap_or_else(|| match supervisor.state.is_primary() {
        true => cause.to_owned(),
        false => cx.with_clone_remedy(cause.to_owned()),
    });
    report.problem.get_or_insert(problem);
}

/// Adds the most important problem of a server that has accepted a connection.
fn add_findings(supervisor: &Supervisor, cx: &Context<'_>, report: &mut ReplicationReport) {
    let (upkeep, vitals) = (&supervisor.upkeep, cx.vitals);
    let disk_problem = vitals.disk_failure.as_deref().or(upkeep.findings.lack_of_space.as_deref());
    let problems = [
        report.problem.as_deref(),
        disk_problem,
        supervisor.service.find_blockage(cx),
        upkeep.replay_problem.as_deref().filter(|_| supervisor.state == State::Standby),
        upkeep.findings.problem.as_deref(),
        vitals.refusal.as_deref(),
        vitals.rejection.as_deref(),
        upkeep.restart_obstacle.as_deref(),
        upkeep.findings.risk.as_deref(),
    ];
    let problem = problems.into_iter().flatten().next().map(str::to_owned);
    report.problem = problem;
    // Another problem may be the cause of the rejection, and may pass.
    report.rejects_parameters = vitals.rejection.is_some() && report.problem == vitals.rejection;
    if disk_problem.is_some() && report.state != ReplicationState::Primary {
        report.state = ReplicationState::Blocked;
    }
}
