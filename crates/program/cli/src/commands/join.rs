//! `steadfast join`: adds this node to a cluster.

use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::files;
use crate::paint::{Tone, clean, tone};
use crate::settings;
use api::client::{Client, ClientError};
use api::{JoinCommand, JoinDone};
use model::Endpoint;
use std::io::IsTerminal;
use std::time::Duration;

/// Longer than any token, but short enough to detect the wrong input file.
const TOKEN_BYTES_MAX: u64 = 4096;

/// The interval between progress updates on a terminal.
const PROGRESS: Duration = Duration::from_secs(1);

/// Join this node to an existing cluster
///
/// The daemon must be running. The command exits with code 0 when the node is a full member: it has a complete
/// replica of the cluster database and is a voter if the cluster needs one. A failed join does not use up the token.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Address of a cluster member; the default port is 7400
    #[arg(value_name = "ADDRESS", value_parser = settings::address)]
    address: Endpoint,
    /// Join token, or `-` to read it from standard input, which keeps it out of the process list
    #[arg(long, value_name = "TOKEN", allow_hyphen_values = true)]
    token: String,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let client = context.client()?;
    let token = token(args.token, context)?;
    let command = JoinCommand { address: args.address.to_string(), token };
    let done = wait(&client, &command, context).await?;
    let out = &mut *context.out;
    let votes = if done.voter { "votes" } else { "does not vote; `steadfast status` shows the voters" };
    out.say(&format!("{} is a member of {} and {votes}", done.node, done.cluster));
    for warning in &done.warnings {
        out.say(&format!("{} {}", tone("warning:", Tone::Doubt), clean(warning)));
    }
    Ok(Exit::Done)
}

fn token(given: String, context: &mut Context<'_>) -> Result<String, Failure> {
    if given != "-" {
        return Ok(given);
    }
    if std::io::stdin().is_terminal() {
        context.out.say("paste the join token:");
    }
    let token = files::read_stdin_line("the join token", TOKEN_BYTES_MAX)?;
    let token = token.trim();
    if token.is_empty() {
        return Err(Failure::usage("no join token was found on standard input")
            .next("run `steadfast token create` on a cluster member to get a token"));
    }
    Ok(token.to_owned())
}

/// Waits for the join to finish. On a terminal, also prints the progress that the daemon reports.
async fn wait(
    client: &Client,
    command: &JoinCommand,
    context: &mut Context<'_>,
) -> Result<JoinDone, ClientError> {
    let mut join = std::pin::pin!(client.join(command));
    if !context.out.talks_to_terminal() {
        return join.await;
    }
    context.out.say(&format!("joining through {}", command.address));
    let mut last_progress = String::new();
    loop {
        tokio::select! {
            done = &mut join => return done,
            () = tokio::time::sleep(PROGRESS) => {}
        }
        let response = tokio::select! {
            done = &mut join => return done,
            response = client.status() => response,
        };
        if let Ok(status) = response
            && status.standing.text != last_progress
        {
            last_progress = status.standing.text;
            context.out.say(&tone(&clean(&last_progress), Tone::Faint));
        }
    }
}
