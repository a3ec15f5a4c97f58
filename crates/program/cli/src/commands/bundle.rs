//! `steadfast bundle`: signed archives of files and packages for all nodes.
//!
//! Building and verifying a bundle need a node only for the cluster ID and the signers. Options can supply both.

mod build;
pub(crate) mod install;
mod look;

use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;

/// The `bundle` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    Build(build::Args),
    Inspect(look::Inspect),
    Verify(look::Verify),
    Install(install::Args),
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, Failure> {
    match command {
        Command::Build(args) => build::run(args, context).await,
        Command::Inspect(args) => look::inspect(&args, context),
        Command::Verify(args) => look::verify(args, context).await,
        Command::Install(args) => install::run(args, context).await,
    }
}
