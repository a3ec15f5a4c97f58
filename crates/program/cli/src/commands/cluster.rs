//! `steadfast cluster`: operations on all members.

use super::waiting::WaitOptions;
use super::{Format, cluster_stop, protocol_features, rotate_keys, update_os, working_dir};
use crate::context::{Context, require_cluster};
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use api::client::{Client, ClientError};
use api::{GroupStatus, ProtectionMechanism};
use api::{NodeProgram, ProblemKind, RestartRequest};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time in which the owners observe their services, and report the result.
const FIRST_OBSERVATION_DELAY: std::time::Duration = std::time::Duration::from_secs(5);

/// The time allowed for the cluster to settle, and again for a node to stop its groups and restart.
const RESTART_TIMEOUT: Duration = Duration::from_secs(300);

/// The interval between status requests.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The `cluster` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Stop all groups in dependency order, and keep them offline until `steadfast cluster start`
    ///
    /// The command returns when no group runs. The nodes can then be powered off in any order. The daemons keep
    /// running, and the groups stay offline after a reboot. Unmanaged groups and groups in maintenance mode are not
    /// stopped.
    Stop(WaitOptions),
    /// Start the groups again after `steadfast cluster stop`
    ///
    /// The command returns when the groups are online. Groups that were taken offline individually stay offline.
    Start(WaitOptions),
    /// Perform a rolling restart of the nodes that have a new version installed, and finish the upgrade
    ///
    /// A node is restarted only while all other nodes are up, have caught up, and are ready to run its groups. The
    /// last step raises the protocol version. Until then, nodes store and send only data that the previous version
    /// understands, and each node can be downgraded. Afterwards, nodes with the previous version cannot participate
    /// in the cluster. The command is safe to repeat.
    Upgrade {
        /// Restart the nodes but keep the protocol version, so that a downgrade remains possible
        #[arg(long)]
        keep_protocol: bool,
        /// Also restart nodes whose groups cannot run elsewhere; these groups are down during the restart
        #[arg(long)]
        interrupt: bool,
        #[command(flatten)]
        format: Format,
    },
    UpdateOs(update_os::Args),
    RotateKeys(rotate_keys::Args),
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    match command {
        Command::Stop(options) => cluster_stop::run(true, options, context).await,
        Command::Start(options) => cluster_stop::run(false, options, context).await,
        Command::UpdateOs(args) => update_os::run(args, context).await,
        Command::RotateKeys(args) => rotate_keys::run(args, context).await,
        Command::Upgrade { keep_protocol, interrupt, format } => {
            upgrade(keep_protocol, interrupt, format, context).await
        }
    }
}

async fn upgrade(
    keep_protocol: bool,
    interrupt: bool,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let client = context.client()?;
    let programs = match client.node_programs().await {
        Err(ClientError::Problem(problem)) if problem.kind == ProblemKind::NotFound => {
            let what = "the connected daemon cannot restart itself: it is a witness or runs version 0.1.0";
            let next = "run `systemctl restart steadfast` on one node at a time, then `steadfast cluster upgrade` \
                        on any node";
            return Err(CliError::new(what).next(next));
        }
        response => response?,
    };
    for program in programs.iter().filter(|program| program.replaced) {
        working_dir::check_drain(std::slice::from_ref(&program.node), context).await?;
        request_restart(&client, &program.node, interrupt, context).await?;
        wait_for_return(&client, &program.node).await?;
        context.out.message(&format!("{} is running the installed version", sanitize(&program.node)));
    }
    report_unchecked_nodes(&client, &programs, context).await?;
    if keep_protocol {
        context.out.message("the protocol version is unchanged; to finish, run `steadfast cluster upgrade`");
        let restarted = programs.iter().filter(|program| program.replaced).map(|program| &program.node);
        format
            .print_if_json(&serde_json::json!({ "restarted": restarted.collect::<Vec<_>>() }), context.out)?;
        return Ok(Exit::Done);
    }
    let before = client.status().await?.groups;
    let upgraded = client.upgrade().await?;
    if format.json {
        context.out.json(&upgraded)?;
    } else {
        context.out.message(&format!("{} (revision {})", upgraded.text, upgraded.revision));
        for line in protocol_features::describe(upgraded.before, upgraded.version) {
            context.out.message(&line);
        }
        if (upgraded.before + 1..=upgraded.version).contains(&model::stored::OBSERVATION_PROTOCOL) {
            report_waiting_groups(&client, &before, context).await?;
        }
    }
    Ok(Exit::Done)
}

/// Lists the groups whose gate the first observation of their services has disproved.
async fn report_waiting_groups(
    client: &Client,
    before: &[GroupStatus],
    context: &mut Context<'_>,
) -> Result<(), CliError> {
    let gated = before.iter().filter(|group| group.protected_by == Some(ProtectionMechanism::Gate));
    let gated: BTreeSet<&str> = gated.map(|group| group.name.as_str()).collect();
    if gated.is_empty() {
        return Ok(());
    }
    tokio::time::sleep(FIRST_OBSERVATION_DELAY).await;
    for group in client.status().await?.groups {
        if gated.contains(group.name.as_str()) && group.protected_by != Some(ProtectionMechanism::Gate) {
            let name = sanitize(&group.name);
            context.out.message(&format!(
                "a takeover of {name} now waits for a watchdog, a fence device or a confirmation, because a service \
                 escapes its gate; see `steadfast explain {name}`"
            ));
        }
    }
    Ok(())
}

/// Reports the nodes that were not checked. Otherwise "nothing to upgrade" would seem to cover all nodes.
async fn report_unchecked_nodes(
    client: &Client,
    programs: &[NodeProgram],
    context: &mut Context<'_>,
) -> Result<(), CliError> {
    for node in require_cluster(client.status().await?)?.nodes {
        if programs.iter().all(|program| program.node != node.name) {
            let name = sanitize(&node.name);
            context
                .out
                .message(&format!("{name} was not checked: it is not responding or runs version 0.1.0"));
        }
    }
    Ok(())
}

/// Requests the restart of `node`, retrying while the cluster has not settled.
async fn request_restart(
    client: &Client,
    node: &str,
    interrupt: bool,
    context: &mut Context<'_>,
) -> Result<(), CliError> {
    let (deadline, mut last_message) = (Instant::now() + RESTART_TIMEOUT, String::new());
    loop {
        match client.restart_node(node, &RestartRequest { interrupt }).await {
            Err(ClientError::Problem(problem))
                if problem.kind == ProblemKind::Unavailable && Instant::now() < deadline =>
            {
                if std::mem::replace(&mut last_message, problem.message.clone()) != problem.message {
                    context.out.message(&format!("waiting: {}", sanitize(&last_message)));
                }
            }
            response => {
                context.out.message(&sanitize(&response?.text));
                return Ok(());
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits for `node` to run the new version. Errors are retried, because the connected node may be the one restarting.
async fn wait_for_return(client: &Client, node: &str) -> Result<(), CliError> {
    let deadline = Instant::now() + RESTART_TIMEOUT;
    while !client
        .node_programs()
        .await
        .is_ok_and(|all| all.iter().any(|program| program.node == node && program.ready && !program.replaced))
    {
        if Instant::now() > deadline {
            return Err(CliError::new(format!(
                "{node} did not return within 5 minutes; no further nodes will be restarted"
            ))
            .next(format!(
                "run `journalctl -u steadfast` on {node}; the previous version can still be reinstalled there"
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
