//! `steadfast baseline`: the validated components that nodes are compared with, and their signers.

mod keys;
mod make;

pub(crate) use keys::SignerKey;

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::render::baseline;
use api::{BaselineDiffQuery, BaselineQuery};

/// The `baseline` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    Capture(make::Capture),
    Raise(make::Raise),
    Rollback(make::Rollback),
    Waive(make::Waive),
    /// Show a baseline
    Show {
        /// Baseline number [default: the current baseline]
        #[arg(value_name = "NUMBER")]
        generation: Option<u64>,
        /// Print the signed text and its signatures in the format that `raise --file` accepts
        #[arg(long, conflicts_with = "json")]
        signed: bool,
        #[command(flatten)]
        format: Format,
    },
    /// Show the differences between two baselines
    Diff {
        /// Baseline number to compare from [default: the baseline before TO]
        #[arg(value_name = "FROM")]
        from: Option<u64>,
        /// Baseline number to compare to [default: the current baseline]
        #[arg(value_name = "TO")]
        to: Option<u64>,
        #[command(flatten)]
        format: Format,
    },
    /// List the retained baselines
    History(Format),
    Sign(make::Sign),
    /// Manage baseline signers and their keys
    #[command(subcommand)]
    Signer(keys::Command),
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let width = context.out.width();
    match command {
        Command::Capture(args) => return make::capture(args, context).await,
        Command::Raise(args) => return make::raise(args, context).await,
        Command::Rollback(args) => return make::rollback(args, context).await,
        Command::Waive(args) => return make::waive(args, context).await,
        Command::Sign(args) => return make::sign(&args, context),
        Command::Signer(command) => return keys::run(command, context).await,
        Command::Show { generation, signed, format } => {
            let details = context.client()?.baseline(&BaselineQuery { generation }).await?;
            if signed {
                context.out.json(&details.signed)?;
            } else if format.json {
                context.out.json(&details)?;
            } else {
                context.out.data(&baseline::show(&details, width))?;
            }
        }
        Command::Diff { from, to, format } => {
            let diff = context.client()?.baseline_diff(&BaselineDiffQuery { from, to }).await?;
            if format.json {
                context.out.json(&diff)?;
            } else {
                context.out.data(&baseline::diff(&diff, width))?;
            }
        }
        Command::History(format) => {
            let history = context.client()?.baseline_history().await?;
            if format.json {
                context.out.json(&history)?;
            } else {
                context.out.data(&baseline::history(&history, width))?;
            }
        }
    }
    Ok(Exit::Done)
}
