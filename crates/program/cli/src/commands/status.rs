//! `steadfast status`: shows the cluster as the connected node sees it.

use super::{Format, watch};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::render::status::status;

/// Show the cluster status as this node sees it; works without quorum
///
/// Exits with 1 if the node is a member but its database is not open. With --json, `nodes` is then empty instead.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    format: Format,
    /// Refresh the status on every change until interrupted; with --json, print one line per change
    #[arg(long)]
    watch: bool,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let client = context.client()?;
    if args.watch {
        return watch::run(&client, args.format, context.out).await;
    }
    let found = client.status().await?;
    if args.format.json {
        // Scripts read `standing.phase` to find a node that must join again, so the exit code does not depend on it.
        context.out.json(&found)?;
        return Ok(Exit::Done);
    }
    let width = context.out.width();
    context.out.data(&status(&found, width))?;
    Ok(if found.knows_cluster() { Exit::Done } else { Exit::Failed })
}
