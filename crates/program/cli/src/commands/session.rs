//! `steadfast session`: the browsers that are signed in to the web console.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::paint::clean;
use crate::table::table;

/// What to do with sessions.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the sign-ins whose sessions may still be open
    List(Format),
    /// Sign all browsers out
    EndAll,
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let (client, width) = (context.client()?, context.out.width());
    match command {
        Command::List(Format { json: true }) => context.out.json(&client.sessions().await?)?,
        Command::List(_) => {
            let sessions = client.sessions().await?;
            let rows = sessions
                .iter()
                .map(|it| [&it.user, &it.from, &it.node, &it.began].map(|text| clean(text)).to_vec());
            context.out.data(&table(&["USER", "FROM", "NODE", "SINCE"], rows.collect(), width))?;
        }
        Command::EndAll => {
            let done = client.end_sessions().await?;
            context.out.say(&format!("{} (revision {})", clean(&done.text), done.revision));
        }
    }
    Ok(Exit::Done)
}
