//! `steadfast session`: the browsers that are signed in to the web console.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use crate::table::table;

/// The `session` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the sessions that may still be active
    List(Format),
    /// End all sessions, which signs out every browser
    EndAll(Format),
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let (client, width) = (context.client()?, context.out.width());
    match command {
        Command::List(Format { json: true }) => context.out.json(&client.sessions().await?)?,
        Command::List(_) => {
            let sessions = client.sessions().await?;
            let rows = sessions.iter().map(|session| {
                [&session.user, &session.from, &session.node, &session.began]
                    .map(|text| sanitize(text))
                    .to_vec()
            });
            context.out.data(&table(&["USER", "FROM", "NODE", "SINCE"], rows.collect(), width))?;
        }
        Command::EndAll(format) => {
            let done = client.end_sessions().await?;
            format.print_change(&done, context.out)?;
        }
    }
    Ok(Exit::Done)
}
