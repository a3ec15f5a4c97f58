//! `steadfast apply`: applies a cluster configuration.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::files;
use crate::render::apply::{diff, interruptions, render_errors, warnings};
use crate::render::protection;
use api::client::ClientError;
use api::{ApplyRequest, ApplyResponse};
use std::path::PathBuf;

/// Apply a cluster configuration file
///
/// The file is validated against the current cluster and applied atomically. The command returns when the change
/// is committed. Anything that the file omits is removed from the cluster, as the printed diff shows. The command
/// does not ask for confirmation.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Cluster configuration file, or `-` for standard input
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,
    /// Show the changes without applying them; exit with code 3 if there are any
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let (text, name) = files::read_cluster_config(&args.file)?;
    let request = ApplyRequest { text, dry_run: args.dry_run, if_revision: context.if_revision() };
    let response = match context.client()?.if_revision(None).apply(&request).await {
        Ok(response) => response,
        Err(error) => return Err(rejection_error(error, &name)),
    };
    let out = &mut *context.out;
    out.message_block(&warnings(&name, &response.warnings));
    if args.format.json {
        out.json(&response)?;
    } else {
        out.data(&diff(&response.diff))?;
        out.data(&interruptions(&response.interrupts))?;
        if response.changed {
            let width = out.width();
            let groups = response.protection.iter().map(|(name, protection)| (name.as_str(), protection));
            let forecast = protection::summary(groups, width);
            if !forecast.is_empty() {
                out.message_block(&format!("Forecast, once the groups have started:\n{forecast}"));
            }
        }
        out.message_block(&summary(&args, &response));
    }
    Ok(if args.dry_run && response.changed { Exit::WouldChange } else { Exit::Done })
}

/// Converts a client error. Diagnostics replace the server's message, which would only repeat them.
fn rejection_error(error: ClientError, name: &str) -> CliError {
    match error {
        ClientError::Problem(problem) if !problem.diagnostics.is_empty() => {
            let errors = match problem.diagnostics.len() {
                1 => "1 error".to_owned(),
                several => format!("{several} errors"),
            };
            let failure = CliError::new(format!("{name} has {errors}; nothing was changed"));
            let failure = failure.with_diagnostics(render_errors(name, &problem.diagnostics));
            problem.next.into_iter().fold(failure, CliError::next)
        }
        error => error.into(),
    }
}

fn summary(args: &Args, response: &ApplyResponse) -> String {
    let revision = response.revision;
    match (response.changed, args.dry_run) {
        (true, true) => format!("nothing was changed: the cluster is at revision {revision}\n"),
        (true, false) => format!("applied: the cluster is at revision {revision}\n"),
        // The printed diff is sufficient in this case.
        (false, _) if !response.diff.is_empty() => String::new(),
        (false, _) => {
            format!("nothing to change: the cluster matches the file at revision {revision}\n")
        }
    }
}
