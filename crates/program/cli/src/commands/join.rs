//! `steadfast join`: adds this node to a cluster.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files;
use crate::paint::{Tone, sanitize, tone};
use crate::settings;
use api::client::{Client, ClientError};
use api::{JoinCommand, JoinResponse};
use model::Endpoint;
use std::io::IsTerminal;
use std::time::Duration;

/// Longer than any token, but short enough to detect the wrong input file.
const TOKEN_BYTES_MAX: u64 = 4096;

/// The interval between progress updates on a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Join this node to an existing cluster
///
/// The daemon must be running. The command exits with code 0 when the node is a full member: it has a complete
/// replica of the cluster database and is a voter if the cluster needs one. A failed join does not use up the token.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Address of a cluster member; the default port is 7400
    #[arg(value_name = "ADDRESS", value_parser = settings::parse_address)]
    address: Endpoint,
    /// Join token, or `-` to read it from standard input, which keeps it out of the process list
    #[arg(long, value_name = "TOKEN", allow_hyphen_values = true)]
    token: String,
    /// Succeed without a change if this node is already a member of the cluster that issued the token, which may then
    /// be used or expired
    #[arg(long)]
    if_not_member: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let client = context.client()?;
    let token = resolve_token(args.token, context)?;
    let command = JoinCommand { address: args.address.to_string(), token, if_not_member: args.if_not_member };
    let done = wait_for_join(&client, &command, context).await?;
    let out = &mut *context.out;
    args.format.print_if_json(&done, out)?;
    if !done.changed {
        out.message(&format!(
            "{} is already a member of cluster {}; nothing was changed",
            done.node, done.cluster
        ));
        return Ok(Exit::Done);
    }
    let role = if done.voter {
        "as a voter"
    } else {
        "as a learner; `steadfast status` shows which nodes vote (at most seven)"
    };
    out.message(&format!("{} joined cluster {} {role}", done.node, done.cluster));
    for warning in &done.warnings {
        out.message(&format!("{} {}", tone("warning:", Tone::Warning), sanitize(warning)));
    }
    Ok(Exit::Done)
}

fn resolve_token(given: String, context: &mut Context<'_>) -> Result<String, CliError> {
    if given != "-" {
        return Ok(given);
    }
    if std::io::stdin().is_terminal() {
        context.out.message("paste the join token:");
    }
    let token = files::read_stdin_line("the join token", TOKEN_BYTES_MAX)?;
    let token = token.trim();
    if token.is_empty() {
        return Err(CliError::usage("no join token was found on standard input")
            .next("run `steadfast token create` on a cluster member to get a token"));
    }
    Ok(token.to_owned())
}

/// Waits for the join to finish. On a terminal, also prints the progress that the daemon reports.
async fn wait_for_join(
    client: &Client,
    command: &JoinCommand,
    context: &mut Context<'_>,
) -> Result<JoinResponse, ClientError> {
    let mut join = std::pin::pin!(client.join(command));
    if !context.out.stderr_is_terminal() {
        return join.await;
    }
    context.out.message(&format!("joining through {}", command.address));
    let mut last_progress = String::new();
    loop {
        tokio::select! {
            done = &mut join => return done,
            () = tokio::time::sleep(PROGRESS_INTERVAL) => {}
        }
        let response = tokio::select! {
            done = &mut join => return done,
            response = client.status() => response,
        };
        if let Ok(status) = response
            && status.membership.text != last_progress
        {
            last_progress = status.membership.text;
            context.out.message(&tone(&sanitize(&last_progress), Tone::Faint));
        }
    }
}
