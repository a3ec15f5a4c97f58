//! `steadfast quorum`: the tiebreaker of a two-node cluster, and recovery from a permanent loss of the majority.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use api::{QuorumForce, TiebreakerRequest};
use model::NodeName;

/// The `quorum` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Configure a tiebreaker, so that a two-node cluster survives the loss of either node
    ///
    /// Use this command if there is no third machine for `steadfast witness run`. Every node first tests the location,
    /// and its latency is checked against the cluster's profile. LOCATION is one of the following. A file share
    /// witness is a directory that all nodes mount from the same server (dir:/mnt/nas/steadfast). A cloud witness is
    /// an object in an S3-compatible store that supports conditional writes (s3:https://HOST/BUCKET/KEY?region=NAME).
    /// A disk witness is an empty, dedicated shared disk that supports the SCSI command COMPARE AND WRITE
    /// (disk:/dev/disk/by-id/...). If each node has a fence device, `fence` uses those devices as the tiebreaker.
    Set {
        /// Location of the tiebreaker: dir:PATH, s3:URL, disk:DEVICE or fence
        #[arg(value_name = "LOCATION")]
        place: String,
        /// For a cloud witness, a file on every node (mode 0600) with the lines `access_key = …` and `secret_key = …`
        #[arg(long, value_name = "FILE")]
        credentials: Option<String>,
        #[command(flatten)]
        format: Format,
    },
    /// Show the tiebreaker and whether it is responding
    Show(Format),
    /// Remove the tiebreaker
    Clear(Format),
    /// Force quorum on the surviving nodes after a permanent loss of the majority
    ///
    /// Use this command only for disaster recovery: changes that were stored only on the lost nodes are lost. Power
    /// off the lost nodes, start all other nodes, and run the command on one of them. If another survivor has newer
    /// changes, the command names that node and changes nothing. The lost nodes are evicted and must join again if
    /// they return. If the witness is reachable, it contributes its changes and is then retired. Afterwards, join new
    /// nodes and a new witness. The command fails while a surviving node, the witness or the tiebreaker's record shows
    /// that a lost node is alive. If the databases of all nodes have diverged, run the command on the node whose data
    /// you want to keep, and list all other nodes as lost; they may keep running.
    Force {
        /// Comma-separated list of all nodes that are permanently lost and powered off
        #[arg(long, value_name = "NODES", value_delimiter = ',')]
        lost: Vec<NodeName>,
        /// Lost nodes whose data directories will be wiped before they restart; required if no witness would stop them
        #[arg(long, value_name = "NODES", value_delimiter = ',')]
        will_be_wiped: Vec<NodeName>,
        /// Power off the lost nodes with their fence devices and leave them off; an alternative to --will-be-wiped
        #[arg(long)]
        fence: bool,
        #[command(flatten)]
        format: Format,
    },
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let (done, format) = match command {
        Command::Force { lost, will_be_wiped, fence, format } => {
            let names = |nodes: Vec<NodeName>| nodes.into_iter().map(Into::into).collect();
            let request = QuorumForce { lost: names(lost), will_be_wiped: names(will_be_wiped), fence };
            (context.client()?.quorum_force(&request).await?, format)
        }
        Command::Set { place, credentials, format } => {
            (context.client()?.set_tiebreaker(&TiebreakerRequest { place, credentials }).await?, format)
        }
        Command::Clear(format) => (context.client()?.clear_tiebreaker().await?, format),
        Command::Show(format) => return show(context, format).await,
    };
    format.print_change(&done, context.out)?;
    Ok(Exit::Done)
}

async fn show(context: &mut Context<'_>, Format { json }: Format) -> Result<Exit, CliError> {
    let response = context.client()?.tiebreaker().await?;
    if json {
        context.out.json(&response)?;
        return Ok(Exit::Done);
    }
    let Some(tiebreaker) = response else {
        context
            .out
            .message("no tiebreaker is configured; `steadfast status` shows the witness process, if any");
        return Ok(Exit::Done);
    };
    let vote = if tiebreaker.votes { "votes when needed" } else { "standby (its vote is not needed now)" };
    let health = match (tiebreaker.answered_in_ms, tiebreaker.problem) {
        (Some(ms), _) => format!("responded in {ms} ms"),
        (None, problem) => format!("unreliable: {}", problem.unwrap_or_default()),
    };
    context.out.message(&format!("{}: {vote}; {health}", tiebreaker.place));
    Ok(Exit::Done)
}
