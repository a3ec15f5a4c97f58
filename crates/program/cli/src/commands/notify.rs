//! `steadfast notify`: tests the delivery of event notifications.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;

/// The `notify` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Send a test event from every node
    Test {
        /// Name of the recipient in the cluster configuration
        name: model::HookName,
        #[command(flatten)]
        format: Format,
    },
}

pub(crate) async fn run(
    Command::Test { name, format }: Command,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let sent = context.client()?.test_notification(&name).await?;
    context.out.message(&sanitize(&sent.text));
    format.print_if_json(&sent, context.out)?;
    Ok(Exit::Done)
}
