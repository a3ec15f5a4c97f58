//! Checks the side effects of a command that changes placement, before the command sends its request.

use super::outage::{self, OutageOptions, OutagePolicy};
use super::waiting::WaitOptions;
use super::{cluster, group, node, resource, working_dir};
use crate::args::Command;
use crate::context::Context;
use crate::failure::CliError;
use api::MoveRequest;
use planner::request::Request;

/// The checks that apply to a command.
struct Checks {
    is_dry_run: bool,
    outage: OutagePolicy,
}

/// Fails if the command would unmount its own working directory, or cause an outage that is not accepted.
pub(super) async fn check_command(command: &Command, context: &mut Context<'_>) -> Result<(), CliError> {
    let Some(checks) = select_checks(command, context) else { return Ok(()) };
    let dirs = if checks.is_dry_run { Vec::new() } else { working_dir::find_working_dirs() };
    if dirs.is_empty() && checks.outage == OutagePolicy::Proceed {
        return Ok(());
    }
    let Some(request) = to_request(command, context).await? else { return Ok(()) };
    working_dir::check_requests(&dirs, |_| vec![request.clone()], context).await?;
    outage::check_request(&request, checks.outage, context).await
}

fn select_checks(command: &Command, context: &Context<'_>) -> Option<Checks> {
    let with_outage = |outage: &OutageOptions, format, is_dry_run| {
        Some(Checks { is_dry_run, outage: outage.select_policy(format, is_dry_run, context) })
    };
    let without_outage = |is_dry_run| Some(Checks { is_dry_run, outage: OutagePolicy::Proceed });
    match command {
        Command::Node(
            node::Command::Drain { options, outage, .. } | node::Command::Resume { options, outage, .. },
        )
        | Command::Group(
            group::Command::Offline { options, outage, .. }
            | group::Command::Online { options, outage, .. }
            | group::Command::Move { options, outage, .. },
        ) => with_outage(outage, options.format, options.dry_run),
        Command::Node(
            node::Command::Evict { format, outage, .. } | node::Command::Fence { format, outage, .. },
        ) => with_outage(outage, *format, false),
        Command::Cluster(cluster::Command::Stop(WaitOptions { dry_run, .. }))
        | Command::Group(group::Command::Promote {
            accept_data_loss: true,
            options: WaitOptions { dry_run, .. },
            ..
        }) => without_outage(*dry_run),
        Command::Resource(resource::Command::Restart { .. } | resource::Command::Fail { .. }) => {
            without_outage(false)
        }
        _ => None,
    }
}

/// The request that the command will send. The daemon is queried for a target or a group that the command omits.
async fn to_request(command: &Command, context: &Context<'_>) -> Result<Option<Request>, CliError> {
    Ok(Some(match command {
        Command::Cluster(cluster::Command::Stop(_)) => Request::StopCluster,
        Command::Node(node::Command::Drain { name, .. } | node::Command::Fence { name, .. }) => {
            Request::Drain(name.clone())
        }
        Command::Node(node::Command::Resume { name, .. }) => Request::Resume(name.clone()),
        Command::Node(node::Command::Evict { name, .. }) => Request::Evict(name.clone()),
        Command::Group(group::Command::Online { name, .. }) => Request::Online(name.clone()),
        Command::Group(group::Command::Offline { name, .. }) => Request::Offline(name.clone()),
        Command::Group(group::Command::Promote { name, on, .. }) => {
            Request::Promote(name.clone(), on.clone())
        }
        Command::Group(group::Command::Move { name, to, cancel: false, .. }) => {
            let query = MoveRequest { to: to.clone(), dry_run: true, ..MoveRequest::default() };
            let response = context.client()?.group_move(name, &query).await?;
            Request::Move(name.clone(), group::move_target(&response)?)
        }
        Command::Resource(resource::Command::Restart { name, .. }) => {
            let (group, resource) = resource::resolve_name(name, context).await?;
            Request::Restart(group, resource)
        }
        Command::Resource(resource::Command::Fail { name, .. }) => {
            let (group, resource) = resource::resolve_name(name, context).await?;
            Request::Fail(group, resource)
        }
        _ => return Ok(None),
    }))
}
