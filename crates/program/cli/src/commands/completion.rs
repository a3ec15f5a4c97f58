//! `steadfast completion`: generates shell completion scripts.

use crate::args::Cli;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use clap::CommandFactory;
use clap_complete::Shell;

/// Print a shell completion script
///
/// For example: steadfast completion bash > /etc/bash_completion.d/steadfast
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Shell for which to generate the script
    #[arg(value_name = "SHELL")]
    shell: Shell,
}

pub(crate) fn run(args: &Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "steadfast", &mut script);
    context.out.bytes(&script)?;
    Ok(Exit::Done)
}
