//! `steadfast man`: generates the manual pages.

use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use std::path::PathBuf;

/// Write the manual pages, one per command, to a directory
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Output directory; created if it does not exist
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

pub(crate) fn run(args: &Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    std::fs::create_dir_all(&args.dir)
        .and_then(|()| clap_mangen::generate_to(crate::help::command(), &args.dir))
        .map_err(|error| {
            CliError::new(format!("cannot write the manual pages to {}", args.dir.display())).because(error)
        })?;
    context.out.message(&format!("wrote the manual pages to {}", args.dir.display()));
    Ok(Exit::Done)
}
