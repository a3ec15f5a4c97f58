//! `steadfast node`: manages the members of the cluster.

use super::Format;
use super::outage::OutageOptions;
use super::waiting::{WaitOptions, dry_run, wait};
use crate::context::{Context, require_cluster};
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use crate::render::groups::lacks_primary;
use crate::render::nodes;
use api::{GroupState, GroupStatus};
use model::NodeName;
use planner::request::Request;

const AFTER_EVICTION: &str = "if you no longer trust this machine, revoke the credentials that it knew \
                              (`steadfast credential list`), then run `steadfast cluster rotate-keys`";

/// The `node` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the nodes
    List(Format),
    /// Show a node
    Show {
        /// Node name
        #[arg(value_name = "NODE")]
        name: NodeName,
        #[command(flatten)]
        format: Format,
    },
    /// Move all groups off a node and stop placing groups on it
    ///
    /// A group that no other node can run is stopped. In an interactive shell, the command lists such groups and asks for
    /// confirmation first.
    Drain {
        /// Node name
        #[arg(value_name = "NODE")]
        name: NodeName,
        #[command(flatten)]
        options: WaitOptions,
        #[command(flatten)]
        outage: OutageOptions,
    },
    /// Stop placing groups on a node, but leave its current groups running
    Pause {
        /// Node name
        #[arg(value_name = "NODE")]
        name: NodeName,
        #[command(flatten)]
        options: WaitOptions,
    },
    /// Return a drained or paused node to service
    Resume {
        /// Node name
        #[arg(value_name = "NODE")]
        name: NodeName,
        #[command(flatten)]
        options: WaitOptions,
        #[command(flatten)]
        outage: OutageOptions,
    },
    /// Confirm that a node is down, so that its groups can fail over immediately
    ///
    /// Use this command when a lost node owns a group that no gate, watchdog or fence device protects. First make
    /// sure that the node is powered off or disconnected from its disks and networks. If it is still running, its
    /// groups may run on two nodes at once (split brain). If an evicted node of this name still holds groups, the
    /// command applies to that node, even if a new node has joined under the same name. After `steadfast restore`, it
    /// likewise applies to the old node of this name. The command fails while any reachable node or witness receives
    /// heartbeats from the node.
    ConfirmDown {
        /// Node name
        #[arg(value_name = "NODE")]
        name: NodeName,
        #[command(flatten)]
        format: Format,
    },
    /// Find the other members after the addresses of all nodes have changed
    ///
    /// Run this command on one node, after the daemons have started with their new addresses. It needs no quorum.
    /// The members are identified by their certificates, and learn each other's addresses from this node. The command
    /// fails if no connection is established at one of the addresses, and is safe to repeat.
    Discover {
        /// One new address of each other node and of the witness: IP or IP:PORT
        #[arg(value_name = "ADDRESS", required = true, value_parser = crate::settings::parse_address)]
        addresses: Vec<model::Endpoint>,
        #[command(flatten)]
        format: Format,
    },
    /// Test a fence device: drain its node, fence it, verify the reboot, and resume the node
    ///
    /// Run this command on a node other than NODE. The node loses power without a graceful shutdown. A device that
    /// fails to reboot the node is marked as untrusted until a reboot is verified. The operation continues if this
    /// command is interrupted.
    Fence {
        /// Node name
        #[arg(value_name = "NODE")]
        name: NodeName,
        /// Configuration file of the fence device to test [default: the node's first device]
        #[arg(long, value_name = "FILE")]
        device: Option<model::AbsolutePath>,
        /// Maximum time to wait for the node to return
        #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = super::duration)]
        timeout: std::time::Duration,
        #[command(flatten)]
        format: Format,
        #[command(flatten)]
        outage: OutageOptions,
    },
    /// Permanently remove a node from the cluster
    ///
    /// An evicted node can neither vote nor run groups, and its certificate is permanently rejected. To rejoin, it
    /// needs a new join token; `steadfast join` moves its old files aside. The node still knows the cluster's keys,
    /// until `steadfast cluster rotate-keys` replaces them.
    Evict {
        /// Node name
        #[arg(value_name = "NODE")]
        name: NodeName,
        #[command(flatten)]
        format: Format,
        #[command(flatten)]
        outage: OutageOptions,
    },
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let client = context.client()?;
    let width = context.out.width();
    match command {
        Command::List(Format { json: true }) => context.out.json(&client.nodes().await?)?,
        Command::List(_) => context.out.data(&nodes::list(&client.nodes().await?, None, width))?,
        Command::Show { name, format } => {
            let node = client.node(&name).await?;
            if format.json {
                context.out.json(&node)?;
            } else {
                context.out.data(&nodes::show(&node, width))?;
            }
        }
        Command::Drain { name, options, .. } => {
            return change_availability(&name, AvailabilityChange::Drain, options, context).await;
        }
        Command::Pause { name, options } => {
            return change_availability(&name, AvailabilityChange::Pause, options, context).await;
        }
        Command::Resume { name, options, .. } => {
            return change_availability(&name, AvailabilityChange::Resume, options, context).await;
        }
        Command::ConfirmDown { name, format } => {
            let done = client.confirm_down(&name).await?;
            format.print_change(&done, context.out)?;
        }
        Command::Discover { addresses, format } => {
            return discover_members(&addresses, format, context).await;
        }
        Command::Fence { name, device, timeout, format, .. } => {
            let (device, timeout_s) = (device.map(|path| path.to_string()), Some(timeout.as_secs()));
            context.out.message(&format!(
                "requesting a fence test of {name}; a successful test includes its reboot"
            ));
            let done = client.fence_node(&name, &api::FenceRequest { device, timeout_s }).await?;
            format.print_change(&done, context.out)?;
        }
        Command::Evict { name, format, .. } => {
            let done = client.evict(&name).await?;
            format.print_change(&done, context.out)?;
            if !format.json {
                context.out.message(AFTER_EVICTION);
            }
        }
    }
    Ok(Exit::Done)
}

async fn discover_members(
    addresses: &[model::Endpoint],
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let request = api::DiscoverRequest { addresses: addresses.iter().map(ToString::to_string).collect() };
    let results = context.client()?.discover_members(&request).await?;
    if format.json {
        context.out.json(&results)?;
    } else {
        for api::DiscoveredAddress { address, member, problem } in &results {
            let member = member.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
            let line = format!("{address}{member}: {}", problem.as_deref().unwrap_or("connected"));
            context.out.message(&crate::paint::sanitize(&line));
        }
    }
    Ok(if results.iter().all(|result| result.problem.is_none()) { Exit::Done } else { Exit::Failed })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum AvailabilityChange {
    Drain,
    Pause,
    Resume,
}

async fn change_availability(
    name: &NodeName,
    change: AvailabilityChange,
    options: WaitOptions,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    if options.dry_run {
        let request = match change {
            AvailabilityChange::Drain => Request::Drain,
            AvailabilityChange::Pause => Request::Pause,
            AvailabilityChange::Resume => Request::Resume,
        };
        return dry_run(context, &request(name.clone()), options.format).await;
    }
    let is_drain = change == AvailabilityChange::Drain;
    let served = if is_drain { context.groups().await.unwrap_or_default() } else { Vec::new() };
    let client = context.client()?;
    let changed = match change {
        AvailabilityChange::Drain => client.drain_node(name).await?,
        AvailabilityChange::Pause => client.pause_node(name).await?,
        AvailabilityChange::Resume => client.resume_node(name).await?,
    };
    options.format.print_change(&changed, context.out)?;
    if options.no_wait || !is_drain {
        return Ok(Exit::Done);
    }
    let is_on_node = |group: &GroupStatus| {
        let is_target = group.migration.as_ref().is_some_and(|migration| migration.target == name.as_str());
        group.is_owned_by(name.as_str()) || (is_target && super::migrations::is_migrating(group))
    };
    // Groups that left the node must also have finished starting elsewhere.
    let is_drained = |groups: &[GroupStatus]| {
        !groups.iter().any(|group| is_on_node(group) || group.state == GroupState::Pending)
    };
    let undo = format!("steadfast node resume {name}");
    let watched = |group: &GroupStatus| is_on_node(group) || group.state == GroupState::Pending;
    let exit = wait(context, &changed, watched, is_drained, Some(&undo)).await?;
    let current = context.groups().await.unwrap_or_default();
    for group in current.iter().filter(|group| exit == Exit::Done && was_stopped_by_drain(&served, group)) {
        let reason = sanitize(&group.reason);
        context.out.message(&format!("warning: group {} is down: {reason}. To undo: `{undo}`", group.name));
    }
    if exit == Exit::Done {
        check_no_unstopped_resource(name, context).await?;
    }
    Ok(exit)
}

/// Fails if a resource that is in no group any more may still be running on the node.
async fn check_no_unstopped_resource(name: &NodeName, context: &Context<'_>) -> Result<(), CliError> {
    let status = context.client()?.status().await.map_err(|error| {
        CliError::new(format!("cannot determine whether {name} is drained completely"))
            .because(error)
            .next("steadfast status")
    })?;
    let status = require_cluster(status)?;
    let mut alarms = status.alarms.iter().filter(|alarm| alarm.node == name.as_str());
    match alarms.find(|alarm| alarm.event == events::ResourceFailed::ENTRY.id) {
        Some(alarm) => Err(CliError::new(format!("{name} is not drained completely"))
            .because(sanitize(&alarm.text))
            .next("steadfast events --id 1069")),
        None => Ok(()),
    }
}

/// Whether a group provided its service before the drain, and no longer does.
fn was_stopped_by_drain(before: &[GroupStatus], group: &GroupStatus) -> bool {
    let is_serving = |group: &GroupStatus| group.state == GroupState::Online && !lacks_primary(group);
    !is_serving(group) && before.iter().any(|old| old.name == group.name && is_serving(old))
}
