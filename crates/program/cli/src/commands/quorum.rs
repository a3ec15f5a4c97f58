//! `steadfast quorum`: the third vote of two nodes, and what to do when the majority is lost for good.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use api::{QuorumForce, ThirdVoteRequest};
use model::NodeName;

/// What to do about the quorum.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Give a directory, an object or a shared disk the third vote, so that of two nodes either can fail
    ///
    /// For those who have no third machine for `steadfast witness run`. Every node tries the place out first, and it is
    /// measured against the cluster's profile. PLACE is a directory that all nodes mount from the same server
    /// (dir:/mnt/nas/steadfast), an object in an S3-compatible store that keeps conditional writes
    /// (s3:https://HOST/BUCKET/KEY?region=NAME), or an empty shared disk of its own that supports the SCSI command COMPARE
    /// AND WRITE (disk:/dev/disk/by-id/...). If each node has a fence device, the devices can have the vote instead: fence.
    Set {
        /// The place
        place: String,
        /// For an object: a file on every node, mode 0600, with the lines `access_key = …` and `secret_key = …`
        #[arg(long, value_name = "FILE")]
        credentials: Option<String>,
    },
    /// Show the place with the third vote, and whether it answers
    Show(Format),
    /// Take the third vote from its place
    Clear,
    /// Go on with the surviving nodes, because the majority is lost for good
    ///
    /// Only for disasters: changes that none but the lost nodes had are lost. Switch the lost nodes off, start all others,
    /// and run this on one of them. If another survivor has newer changes, the command names it and changes nothing. The
    /// lost nodes are evicted; if they start again, they have to join again. The witness, if it can be reached, contributes
    /// what it has, and retires. Afterwards let new nodes and a new witness join.
    Force {
        /// Every node that is lost for good and switched off
        #[arg(long, value_name = "NODES", value_delimiter = ',')]
        lost: Vec<NodeName>,
        /// Those whose data directory will be wiped before they start again; asked for where no witness would stop them
        #[arg(long, value_name = "NODES", value_delimiter = ',')]
        will_be_wiped: Vec<NodeName>,
        /// Switch the lost nodes off by their fence devices, and leave them off; instead of --will-be-wiped
        #[arg(long)]
        fence: bool,
    },
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let done = match command {
        Command::Force { lost, will_be_wiped, fence } => {
            let names = |nodes: Vec<NodeName>| nodes.into_iter().map(Into::into).collect();
            let request = QuorumForce { lost: names(lost), will_be_wiped: names(will_be_wiped), fence };
            context.client()?.quorum_force(&request).await?
        }
        Command::Set { place, credentials } => {
            context.client()?.third_vote_set(&ThirdVoteRequest { place, credentials }).await?
        }
        Command::Clear => context.client()?.third_vote_clear().await?,
        Command::Show(format) => return show(context, format).await,
    };
    context.out.say(&format!("{} (revision {})", done.text, done.revision));
    Ok(Exit::Done)
}

async fn show(context: &mut Context<'_>, Format { json }: Format) -> Result<Exit, Failure> {
    let shown = context.client()?.third_vote().await?;
    if json {
        context.out.json(&shown)?;
        return Ok(Exit::Done);
    }
    let Some(third) = shown else {
        context.out.say("no place has a third vote; `steadfast status` shows a witness, if there is one");
        return Ok(Exit::Done);
    };
    let vote = if third.votes { "votes when it is needed" } else { "rests: its vote is not needed now" };
    let answer = match (third.answered_in_ms, third.problem) {
        (Some(ms), _) => format!("answered in {ms} ms"),
        (None, problem) => format!("cannot be relied on: {}", problem.unwrap_or_default()),
    };
    context.out.say(&format!("{}: {vote}; {answer}", third.place));
    Ok(Exit::Done)
}
