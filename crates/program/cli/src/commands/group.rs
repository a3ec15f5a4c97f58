//! `steadfast group`: groups of resources, which move as a unit.

use super::outage::OutageOptions;
use super::waiting::{WaitOptions, dry_run, find_group, wait};
use super::{Format, not_found};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::render::groups;
use api::{Changed, GroupState, GroupStatus, MoveRequest, PromoteRequest, RecloneRequest};
use model::{GroupName, NodeName};
use planner::request::Request;

/// The `group` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the groups
    List(Format),
    /// Show a group and its resources
    Show {
        /// Group name
        #[arg(value_name = "GROUP")]
        name: GroupName,
        #[command(flatten)]
        format: Format,
    },
    /// Move a group to another node
    ///
    /// The command returns when the group is online on the target node. The group stays there until another request
    /// replaces this one or the node can no longer run it. For a clone with roles, the instance on the target node
    /// becomes the primary.
    Move {
        /// Group name
        #[arg(value_name = "GROUP")]
        name: GroupName,
        /// Target node [default: the best node other than the current owner]
        #[arg(long, value_name = "NODE")]
        to: Option<NodeName>,
        /// Cancel an earlier move request and return the group to normal placement
        #[arg(long, conflicts_with_all = ["to", "dry_run", "no_outage"])]
        cancel: bool,
        #[command(flatten)]
        options: WaitOptions,
        #[command(flatten)]
        outage: OutageOptions,
    },
    /// Promote a replica that may lack acknowledged writes
    ///
    /// The cluster promotes only a replica that is in sync. If none is left, the group has no primary until one
    /// returns or you accept the loss with this command. Without `--accept-data-loss`, the command describes the loss
    /// and changes nothing. To change the primary of a healthy group, use `steadfast group move`.
    ///
    /// A `postgresql` group that follows an outside primary needs no option once that primary has shut down cleanly.
    Promote {
        /// Group name
        #[arg(value_name = "GROUP")]
        name: GroupName,
        /// Node whose instance becomes the primary
        #[arg(long, value_name = "NODE")]
        on: NodeName,
        /// Accept the loss of the writes that this instance has not received
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        options: WaitOptions,
    },
    /// Replace the data of a replica of PostgreSQL or of a volume with a new clone of the primary
    ///
    /// Use this if the replica's data is damaged. PostgreSQL's former data directory is kept under another name until you
    /// remove it. The replica of a volume is deleted. The command does not wait for the clone; `steadfast group show` shows its progress.
    Reclone {
        /// Group name
        #[arg(value_name = "GROUP")]
        name: GroupName,
        /// Node of the replica
        #[arg(long, value_name = "NODE")]
        on: NodeName,
        #[command(flatten)]
        format: Format,
    },
    /// Bring a group online
    Online {
        /// Group name
        #[arg(value_name = "GROUP")]
        name: GroupName,
        #[command(flatten)]
        options: WaitOptions,
        #[command(flatten)]
        outage: OutageOptions,
    },
    /// Take a group offline until `steadfast group online` is run
    Offline {
        /// Group name
        #[arg(value_name = "GROUP")]
        name: GroupName,
        #[command(flatten)]
        options: WaitOptions,
        #[command(flatten)]
        outage: OutageOptions,
    },
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    match command {
        Command::Move { name, cancel: true, options, .. } => {
            let request = MoveRequest { cancel: true, ..MoveRequest::default() };
            let done = context.client()?.group_move(&name, &request).await?;
            options.format.print_change(&done, context.out)?;
            Ok(Exit::Done)
        }
        Command::Move { name, to, options, .. } => move_group(&name, to, options, context).await,
        Command::Promote { name, on, accept_data_loss, options } => {
            let request = PromoteRequest { on, accept_data_loss, dry_run: options.dry_run };
            promote_instance(&name, &request, options, context).await
        }
        Command::Reclone { name, on, format } => {
            let changed = context.client()?.reclone_replica(&name, &RecloneRequest { on }).await?;
            format.print_change(&changed, context.out)?;
            Ok(Exit::Done)
        }
        Command::Online { name, options, .. } => set_desired_state(&name, true, options, context).await,
        Command::Offline { name, options, .. } => set_desired_state(&name, false, options, context).await,
        Command::List(format) => list(format, context).await,
        Command::Show { name, format } => show(&name, format, context).await,
    }
}

/// The failed drill or check of a group on a node, which does not forbid a move there.
fn describe_doubt(view: &planner::View, group: &GroupName, to: &NodeName) -> Option<String> {
    let (node, prefix) = (view.nodes.iter().find(|node| node.name == *to)?, format!("{group}/"));
    let doubt = node.not_ready.iter().find(|entry| {
        entry.degree == planner::Degree::Doubtful
            && entry.resource.as_ref().is_some_and(|it| it.starts_with(&prefix))
    })?;
    Some(format!("{group} will probably not start on {to}: {}", crate::paint::sanitize(&doubt.reason)))
}

fn describe_lost_slots(groups: &[GroupStatus], group: &GroupName, to: &NodeName) -> Option<String> {
    let target = find_group(groups, group)?
        .replication
        .iter()
        .flatten()
        .find(|replica| replica.node == to.as_str())?;
    target.describe_missing_slots().as_deref().map(crate::paint::sanitize)
}

async fn move_group(
    name: &GroupName,
    to: Option<NodeName>,
    options: WaitOptions,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let client = context.client()?;
    let request = MoveRequest { to, dry_run: options.dry_run, ..MoveRequest::default() };
    // Read first, because the move changes it. If the read fails, so does the move, with a more specific error.
    let inputs = client.plan_inputs(&api::PlanInputsQuery::default()).await.ok();
    let groups = context.groups().await.unwrap_or_default();
    let changed = client.group_move(name, &request).await?;
    let to = move_target(&changed)?;
    let request = Request::Move(name.clone(), to.clone());
    let warnings =
        inputs.map(|it| [request.describe_data_left_behind(&it.view), describe_doubt(&it.view, name, &to)]);
    let leaving = find_group(&groups, name).filter(|group| !group.is_owned_by(to.as_str()));
    let state =
        leaving.and_then(GroupStatus::describe_state_left_behind).as_deref().map(crate::paint::sanitize);
    for warning in
        warnings.into_iter().flatten().chain([describe_lost_slots(&groups, name, &to), state]).flatten()
    {
        context
            .out
            .message(&format!("{} {warning}", crate::paint::tone("warning:", crate::paint::Tone::Warning)));
    }
    if options.dry_run {
        return dry_run(context, &request, options.format).await;
    }
    let changed = Changed { text: format!("group {name} will move to {to}"), ..changed };
    options.format.print_change(&changed, context.out)?;
    if options.no_wait {
        return Ok(Exit::Done);
    }
    let has_moved = |groups: &[GroupStatus]| {
        find_group(groups, name).is_some_and(|group| {
            let is_primary =
                group.primaries.as_ref().is_none_or(|all| all.iter().any(|node| node == to.as_str()));
            let is_settled = group.state == GroupState::Online && !super::migrations::is_migrating(group);
            is_primary && group.is_owned_by(to.as_str()) && is_settled
        })
    };
    let undo = format!("steadfast group move {name} --cancel");
    wait(context, &changed, |group| group.name == name.as_str(), has_moved, Some(&undo)).await
}

/// The target node in the response to a move request.
pub(super) fn move_target(response: &Changed) -> Result<NodeName, CliError> {
    response.text.parse().map_err(|_| CliError::new("the response has no valid target node"))
}

async fn promote_instance(
    name: &GroupName,
    request: &PromoteRequest,
    options: WaitOptions,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let changed = context.client()?.promote_group(name, request).await?;
    if options.dry_run {
        context.out.message(&changed.text);
        return dry_run(context, &Request::Promote(name.clone(), request.on.clone()), options.format).await;
    }
    options.format.print_change(&changed, context.out)?;
    if options.no_wait {
        return Ok(Exit::Done);
    }
    let is_promoted = |groups: &[GroupStatus]| {
        let primaries =
            find_group(groups, name).map(|group| group.primaries.as_ref().unwrap_or(&group.owners));
        primaries.is_some_and(|all| all.iter().any(|node| node == request.on.as_str()))
    };
    wait(context, &changed, |group| group.name == name.as_str(), is_promoted, None).await
}

async fn set_desired_state(
    name: &GroupName,
    online: bool,
    options: WaitOptions,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    if options.dry_run {
        let request = if online { Request::Online } else { Request::Offline };
        return dry_run(context, &request(name.clone()), options.format).await;
    }
    let client = context.client()?;
    let changed = if online { client.group_online(name).await? } else { client.group_offline(name).await? };
    options.format.print_change(&changed, context.out)?;
    if options.no_wait {
        return Ok(Exit::Done);
    }
    let desired = if online { GroupState::Online } else { GroupState::Offline };
    let has_desired_state = |groups: &[GroupStatus]| {
        find_group(groups, name).is_some_and(|group| {
            group.state == desired
                && if online { !groups::lacks_primary(group) } else { group.owner.is_none() }
        })
    };
    let other = if online { "offline" } else { "online" };
    let undo = format!("steadfast group {other} {name}");
    wait(context, &changed, |group| group.name == name.as_str(), has_desired_state, Some(&undo)).await
}

async fn list(format: Format, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let groups = context.groups().await?;
    let width = context.out.width();
    match format.json {
        true => context.out.json(&groups)?,
        false => context.out.data(&groups::list(&groups, width))?,
    }
    Ok(Exit::Done)
}

async fn show(name: &GroupName, format: Format, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let groups = context.groups().await?;
    let width = context.out.width();
    let names = groups.iter().map(|group| group.name.as_str());
    let group = find_group(&groups, name)
        .ok_or_else(|| not_found("group", name.as_str(), names, "steadfast group list"))?;
    match format.json {
        true => context.out.json(group)?,
        false => context.out.data(&groups::show(group, width))?,
    }
    Ok(Exit::Done)
}
