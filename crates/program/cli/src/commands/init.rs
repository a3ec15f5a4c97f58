//! `steadfast init`: creates a cluster on its first node.

use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use api::InitRequest;
use model::ClusterName;

/// Create a new cluster with this node as its first member
///
/// The daemon must be running. The command for joining another node is printed on standard output. It contains a
/// join token that is valid for one node.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Cluster name: 1 to 63 lower-case letters, digits and hyphens
    #[arg(long, value_name = "CLUSTER")]
    name: ClusterName,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let done = context.client()?.init(&InitRequest { name: args.name.into() }).await?;
    let out = &mut *context.out;
    out.message(&format!("created cluster {} with {} as its first node", done.cluster, done.node));
    out.message(
        "`join --token -` reads the token from standard input, which keeps it out of the process list",
    );
    out.message(&format!(
        "start the daemon on the next node and run this there before {}:",
        done.token_expires
    ));
    out.data(&format!("steadfast join {} --token {}\n", done.address, done.token))?;
    Ok(Exit::Done)
}
