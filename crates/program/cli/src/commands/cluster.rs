//! `steadfast cluster`: what concerns all members at once.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::paint::clean;
use api::client::{Client, ClientError};
use api::{NodeProgram, ProblemKind, RestartRequest};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the cluster may take to come to rest, and a node to stop its groups and come back.
const PATIENCE: Duration = Duration::from_secs(300);

/// Between two looks.
const LOOK: Duration = Duration::from_millis(200);

/// What to do with the cluster.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Restart the nodes on which a new version is installed, one at a time, and finish the upgrade
    ///
    /// A node is restarted only while all others are up, have caught up, and are ready for its groups. Last, the protocol
    /// is raised. Until then the nodes store and send only what the version before understands, and each can be taken
    /// back. Afterwards a node with that version cannot take part. Repeating the command does no harm.
    Upgrade {
        /// Only restart the nodes, so that the version before can still be installed again
        #[arg(long, conflicts_with = "json")]
        keep_protocol: bool,
        /// Also restart nodes with groups that no other node can take; these are down meanwhile
        #[arg(long)]
        interrupt: bool,
        #[command(flatten)]
        format: Format,
    },
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let Command::Upgrade { keep_protocol, interrupt, format } = command;
    let client = context.client()?;
    let programs = match client.node_programs().await {
        Err(ClientError::Problem(problem)) if problem.kind == ProblemKind::NotFound => {
            return Err(Failure::new("the daemon that was asked is a witness or of the first release, and cannot restart itself")
                .next("on one node after the other: systemctl restart steadfast; then on a node: steadfast cluster upgrade"));
        }
        answer => answer?,
    };
    for program in programs.iter().filter(|program| program.replaced) {
        restart(&client, &program.node, interrupt, context).await?;
        wait_for_return(&client, &program.node).await?;
        context.out.say(&format!("{} runs the installed program", clean(&program.node)));
    }
    name_silent_nodes(&client, &programs, context).await?;
    if keep_protocol {
        context.out.say("the protocol stays as it is; to finish: steadfast cluster upgrade");
        return Ok(Exit::Done);
    }
    let upgraded = client.upgrade().await?;
    if format.json {
        context.out.json(&upgraded)?;
    } else {
        context.out.say(&format!("{} (revision {})", upgraded.text, upgraded.revision));
    }
    Ok(Exit::Done)
}

/// Without this, "nothing to upgrade" would read as a statement about all nodes.
async fn name_silent_nodes(
    client: &Client,
    programs: &[NodeProgram],
    context: &mut Context<'_>,
) -> Result<(), Failure> {
    for node in client.status().await?.nodes {
        if programs.iter().all(|program| program.node != node.name) {
            let name = clean(&node.name);
            context
                .out
                .say(&format!("{name} was not checked: it does not answer, or runs the first release"));
        }
    }
    Ok(())
}

/// Asks for the restart until the cluster is at rest.
async fn restart(
    client: &Client,
    node: &str,
    interrupt: bool,
    context: &mut Context<'_>,
) -> Result<(), Failure> {
    let (until, mut told) = (Instant::now() + PATIENCE, String::new());
    loop {
        match client.restart_node(node, &RestartRequest { interrupt }).await {
            Err(ClientError::Problem(problem))
                if problem.kind == ProblemKind::Unavailable && Instant::now() < until =>
            {
                if std::mem::replace(&mut told, problem.message.clone()) != problem.message {
                    context.out.say(&format!("waiting: {}", clean(&told)));
                }
            }
            answer => {
                context.out.say(&clean(&answer?.text));
                return Ok(());
            }
        }
        sleep(LOOK).await;
    }
}

/// The node that is asked may be the one that restarts, so errors are waited out.
async fn wait_for_return(client: &Client, node: &str) -> Result<(), Failure> {
    let until = Instant::now() + PATIENCE;
    while !client
        .node_programs()
        .await
        .is_ok_and(|all| all.iter().any(|it| it.node == node && it.ready && !it.replaced))
    {
        if Instant::now() > until {
            return Err(Failure::new(format!(
                "{node} has not come back within 5 minutes; no other node is restarted"
            ))
            .next(format!(
                "on {node}: journalctl -u steadfast; the version before can be installed there again"
            )));
        }
        sleep(LOOK).await;
    }
    Ok(())
}
