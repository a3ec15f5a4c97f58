//! Waiting and dry runs for the commands that change placement.
//!
//! Once the node has responded, the request is in the cluster database and the cluster carries it out whether or
//! not a client is waiting. Waiting therefore only polls the groups, several times a second, until they reach the
//! requested state or progress stalls. Ctrl-C stops the polling, not the operation.

use super::{Format, migrations, plan};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::offline::{InitialState, Scenario};
use crate::render::groups::{lacks_primary, owners_with_roles};
use crate::render::plan::plans as render;
use api::client::Client;
use api::{Changed, EventQuery, GroupState, GroupStatus, PlanInputsQuery, ReplicaState, ReplicaStatus};
use model::desired::{ClusterSpec, GroupSpec};
use model::stored::EventRecord;
use model::{GroupName, NodeName};
use planner::json_output::PlanOutput;
use planner::request::Request;
use planner::{Action, GroupView, View};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The interval between status requests.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// An incomplete operation is reported as failed after this long without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The time allowed for the requested primary to get a promotion score, which agents set in an early health check.
const PROMOTION_SCORE_TIMEOUT: Duration = Duration::from_secs(60);

/// The options shared by the commands that change placement.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct WaitOptions {
    /// Do not wait for the operation to finish
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) no_wait: bool,
    /// Show the planned steps and their reasons without making changes; exit with code 3 if there are any
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) format: Format,
}

/// Fails if the group or node that a dry run names does not exist.
fn ensure_subject_exists(request: &Request, spec: &ClusterSpec, view: &View) -> Result<(), CliError> {
    let (kind, name, known): (_, _, Vec<_>) = match request {
        Request::Move(name, _)
        | Request::Promote(name, _)
        | Request::Online(name)
        | Request::Offline(name) => {
            ("group", name.as_str(), spec.groups.iter().map(|group| group.name.as_str()).collect())
        }
        Request::Drain(name) | Request::Pause(name) | Request::Resume(name) => {
            ("node", name.as_str(), view.nodes.iter().map(|node| node.name.as_str()).collect())
        }
        _ => return Ok(()),
    };
    if known.contains(&name) {
        return Ok(());
    }
    Err(super::not_found(kind, name, known.into_iter(), &format!("steadfast {kind} list")))
}

/// Prints the plan that would result from `request`. Fails if its subject does not exist.
pub(crate) async fn dry_run(
    context: &mut Context<'_>,
    request: &Request,
    format: Format,
) -> Result<Exit, CliError> {
    let inputs = context.client()?.plan_inputs(&PlanInputsQuery::default()).await?;
    ensure_subject_exists(request, &inputs.spec, &inputs.view)?;
    let mut view = inputs.view;
    request.apply(&inputs.spec, &mut view);
    let description = format!("the cluster at revision {} with this request applied", inputs.revision);
    let (start, suppose) = (InitialState::FromNode(description), Vec::new());
    let scenario = Scenario { spec: inputs.spec, view, start, hypotheses: suppose, remarks: String::new() };
    let plans = plan::compute_plans(&scenario);
    let width = context.out.width();
    match format.json {
        true => context.out.json(&PlanOutput::new(&scenario.spec, &plans))?,
        false => context.out.data(&render(&scenario, &plans, width))?,
    }
    let changes = plans.iter().any(|plan| !plan.steps.is_empty());
    Ok(if changes { Exit::WouldChange } else { Exit::Done })
}

/// Waits until `done` holds for the groups, and prints the progress of those that `watched` selects. `undo` is
/// the command that reverts the request, if there is one.
pub(crate) async fn wait(
    context: &mut Context<'_>,
    changed: &Changed,
    watched: impl Fn(&GroupStatus) -> bool,
    done: impl Fn(&[GroupStatus]) -> bool,
    undo: Option<&str>,
) -> Result<Exit, CliError> {
    let undo_hint = |lead: &str| undo.map_or_else(String::new, |undo| format!("{lead}: `{undo}`"));
    let client = context.client()?;
    let mut known: BTreeMap<String, String> = BTreeMap::new();
    let began = Instant::now();
    let (mut changed_at, mut was_idle) = (began, false);
    loop {
        let response = tokio::select! {
            groups = client.groups() => Some(groups),
            _ = tokio::signal::ctrl_c() => None,
        };
        let Some(groups) = response else {
            context.out.message(&format!("interrupted; the operation continues{}", undo_hint(". To undo")));
            return Ok(Exit::Failed);
        };
        // Errors are tolerated for a while, because a leader election finishes quickly.
        if let Ok(groups) = groups {
            for group in groups.iter().filter(|group| watched(group)) {
                let now = progress_line(group);
                if known.insert(group.name.clone(), now.clone()).as_ref() != Some(&now) {
                    show_progress(context, &now);
                    changed_at = Instant::now();
                }
            }
            if done(&groups) {
                migrations::warn_of_aborts(context, &client, changed, began.elapsed()).await;
                return Ok(Exit::Done);
            }
            let pending = groups.iter().any(|group| watched(group) && is_in_transition(group));
            let idle = changed_at.elapsed();
            let is_idle = !pending && idle > STALL_TIMEOUT && !roles_pending(&client, &known, idle).await?;
            // A promotion may finish between the two requests, so the groups are read once more before giving up.
            if std::mem::replace(&mut was_idle, is_idle) && is_idle {
                migrations::ensure_none_failed(groups.iter().filter(|group| watched(group)), changed)?;
                let failed = recent_failures(&client, began.elapsed()).await;
                return Err(stall_error(&groups, &watched, changed, &failed)
                    .because(format!("the request may still apply{}", undo_hint("; to undo it"))));
            }
        } else if changed_at.elapsed() > STALL_TIMEOUT * 10 {
            return Err(unconfirmed_error(changed));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether the group is changing by itself. A database without a primary may still be replaying its log.
fn is_in_transition(group: &GroupStatus) -> bool {
    let is_starting = |replica: &ReplicaStatus| replica.state == ReplicaState::Recovering;
    group.state == GroupState::Pending
        || migrations::is_migrating(group)
        || (lacks_primary(group) && group.replication.iter().flatten().any(is_starting))
}

fn show_progress(context: &mut Context<'_>, line: &str) {
    match context.out.stderr_is_terminal() {
        true => context.out.progress(line),
        false => context.out.message(line),
    }
}

/// Returns whether an instance is being promoted or demoted, or one in a watched group soon may be. A role change
/// can take minutes without any visible change in the group's status. Fails if a demotion was refused and undone.
async fn roles_pending(
    client: &Client,
    watched: &BTreeMap<String, String>,
    idle_for: Duration,
) -> Result<bool, CliError> {
    let Ok(inputs) = client.plan_inputs(&PlanInputsQuery::default()).await else { return Ok(false) };
    let replicas: Vec<_> =
        watched.keys().filter_map(|name| inputs.spec.volume_replicas_of(&name.parse().ok()?)).collect();
    let is_watched =
        |name: &GroupName| watched.contains_key(name.as_str()) || replicas.iter().any(|it| it.name == *name);
    let awaits_score = |(name, group): (&GroupName, &GroupView)| {
        let move_target = group.instances.iter().find(|copy| group.move_target.as_ref() == Some(&copy.node));
        let lacks_primary = !group.instances.is_empty()
            && !inputs.view.is_wanted_offline(name)
            && group.instances.iter().all(|copy| !copy.primary);
        is_watched(name)
            && inputs.spec.group(name).is_some_and(GroupSpec::has_primaries)
            && (lacks_primary || move_target.is_some_and(|copy| !copy.primary && copy.promotion < Some(0)))
    };
    if idle_for < PROMOTION_SCORE_TIMEOUT && inputs.view.groups.iter().any(awaits_score) {
        return Ok(true);
    }
    // The primary adds the target of a move to the in-sync set once it has caught up, which takes as long as its lag.
    let is_catching_up = |(name, group): (&GroupName, &GroupView)| {
        is_watched(name)
            && group.move_target.as_ref().is_some_and(|target| group.replication.catching_up.contains(target))
    };
    if inputs.view.groups.iter().any(is_catching_up) {
        return Ok(true);
    }
    let plan = planner::plan(&inputs.spec, &inputs.view);
    if plan.steps.iter().any(|step| matches!(step.action, Action::Demote | Action::Promote)) {
        return Ok(true);
    }
    let mut groups = inputs.view.groups.iter().filter(|(name, _)| is_watched(name));
    let held = groups.find_map(|(name, group)| Some((name, group.replication.describe_held_primary()?)));
    held.map_or(Ok(false), |(name, why)| Err(held_primary_error(&inputs.view, name, &why)))
}

fn held_primary_error(view: &View, name: &GroupName, why: &str) -> CliError {
    let (text, next) = match view.is_wanted_offline(name) {
        true => (
            format!("group {name} cannot be stopped yet"),
            "release the device; the stop then continues, see: steadfast status".to_owned(),
        ),
        false => (
            format!("the switchover of group {name} was undone"),
            "release the device; a drain then continues, and a move must be repeated".to_owned(),
        ),
    };
    CliError::new(text).because(crate::paint::sanitize(why)).next(next)
}

/// Formats the current state of a group as one line.
fn progress_line(group: &GroupStatus) -> String {
    let owner = owners_with_roles(group).map_or_else(String::new, |owner| format!(" on {owner}"));
    let parts: Vec<String> =
        group.resources.iter().map(|resource| format!("{} {}", resource.name, resource.state)).collect();
    let stale = group.replication.iter().flatten().filter(|replica| replica.in_sync == Some(false));
    let stale: Vec<&str> = stale.map(|replica| replica.node.as_str()).collect();
    let stale = if stale.is_empty() { String::new() } else { format!("; not in sync: {}", stale.join(", ")) };
    let migration = group.migration.as_ref().map_or_else(String::new, |migration| {
        format!("; live migration to {}: {}", migration.target, migration.state)
    });
    format!("{}: {}{owner} ({}){stale}{migration}", group.name, group.state, parts.join(", "))
}

/// Returns the latest resource failure (full resource name, problem) on each node during the last `elapsed`.
/// If the events cannot be retrieved, the request is not retried.
async fn recent_failures(client: &Client, elapsed: Duration) -> BTreeMap<NodeName, (String, String)> {
    let since = Some(format!("{}s", elapsed.as_secs() + 1));
    let query = EventQuery { since, id: Some(events::ResourceFailed::ENTRY.id), ..EventQuery::default() };
    let failures = client.events(&query).await.unwrap_or_default().events;
    let failure = |event: EventRecord| {
        let field = |name: &str| event.fields.get(name).and_then(|value| value.as_str()).map(str::to_owned);
        Some((event.node.clone(), (field("resource")?, field("problem")?)))
    };
    failures.into_iter().filter_map(failure).collect()
}

fn unconfirmed_error(changed: &Changed) -> CliError {
    CliError::new(format!("{}, but no node confirmed completion", changed.text)).next("steadfast status")
}

fn stall_error(
    groups: &[GroupStatus],
    watched: &impl Fn(&GroupStatus) -> bool,
    changed: &Changed,
    failed: &BTreeMap<NodeName, (String, String)>,
) -> CliError {
    let failure = CliError::new(format!("{}, but the operation has stalled", changed.text));
    let mut first = None;
    let failure = groups.iter().filter(|group| watched(group)).fold(failure, |failure, group| {
        first.get_or_insert_with(|| group.name.clone());
        let state =
            if lacks_primary(group) { "has no primary".to_owned() } else { format!("is {}", group.state) };
        let failure = failure.because(format!("{} {state}: {}", group.name, group.reason));
        let in_group = |resource: &str| resource.split('/').next() == Some(group.name.as_str());
        let in_group = failed.iter().filter(|(_, (resource, _))| in_group(resource));
        in_group.fold(failure, |failure, (node, (resource, problem))| {
            failure.because(format!("{resource} failed on {node}: {problem}"))
        })
    });
    match first {
        Some(group) => failure.next(format!("steadfast explain {group}")),
        None => failure.next("steadfast status"),
    }
}

/// Finds a group by name.
pub(crate) fn find_group<'g>(groups: &'g [GroupStatus], name: &GroupName) -> Option<&'g GroupStatus> {
    groups.iter().find(|group| group.name == name.as_str())
}
