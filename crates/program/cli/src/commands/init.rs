//! `steadfast init`: creates a cluster on its first node.

use super::Format;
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
    /// Succeed without a change if this node is already a member of a cluster of this name
    #[arg(long)]
    if_not_member: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let request = InitRequest { name: args.name.into(), if_not_member: args.if_not_member };
    let done = context.client()?.init(&request).await?;
    let out = &mut *context.out;
    if args.format.json {
        return out.json(&done).map(|()| Exit::Done);
    }
    let Some((token, expires)) = done.token.zip(done.token_expires) else {
        out.message(&format!(
            "{} is already a member of cluster {}; nothing was changed",
            done.node, done.cluster
        ));
        return Ok(Exit::Done);
    };
    out.message(&format!("created cluster {} with {} as its first node", done.cluster, done.node));
    out.message(
        "`join --token -` reads the token from standard input, which keeps it out of the process list",
    );
    out.message(&format!("start the daemon on the next node and run this there before {expires}:"));
    out.data(&format!("steadfast join {} --token {token}\n", done.address))?;
    Ok(Exit::Done)
}
