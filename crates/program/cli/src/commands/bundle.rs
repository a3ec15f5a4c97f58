//! `steadfast bundle`: signed archives of files and packages for all nodes.
//!
//! Building and verifying a bundle need a node only for the cluster ID and the signers. Options can supply both.

mod build;
mod inspect;
pub(crate) mod install;

use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;

/// The `bundle` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    Build(build::Args),
    Inspect(inspect::Inspect),
    Verify(inspect::Verify),
    Install(install::Args),
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    match command {
        Command::Build(args) => build::run(args, context).await,
        Command::Inspect(args) => inspect::inspect(&args, context),
        Command::Verify(args) => inspect::verify(args, context).await,
        Command::Install(args) => install::run(args, context).await,
    }
}
