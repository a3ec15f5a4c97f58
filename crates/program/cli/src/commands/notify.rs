//! `steadfast notify`: the recipients of events.

use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::paint::clean;

/// What to do with notifications.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Send a test event from every node
    Test {
        /// The name of the recipient in the declarative file
        name: model::HookName,
    },
}

pub(crate) async fn run(Command::Test { name }: Command, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let sent = context.client()?.test_notification(&name).await?;
    context.out.say(&clean(&sent.text));
    Ok(Exit::Done)
}
