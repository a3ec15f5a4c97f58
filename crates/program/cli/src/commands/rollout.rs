//! `steadfast rollout`: starts, shows, follows, pauses, resumes and aborts rollouts.

use super::bundle::install;
use super::{Format, duration};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use crate::render::rollout as render;
use api::{RolloutState, RolloutStatus};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The interval between status requests.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The time for which failed requests are retried. The connected node may be the one that is being updated.
const NO_RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// The same time during an OS update, in which the connected node may reboot.
const OS_UPDATE_NO_RESPONSE_TIMEOUT: Duration = Duration::from_secs(1800);

/// The `rollout` subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Install a bundle on all nodes; the same as `steadfast bundle install`
    Start(install::Args),
    /// Show the progress of the current rollout, or the result of the last one
    Status {
        /// Keep showing progress until the rollout ends
        #[arg(long, conflicts_with = "json")]
        follow: bool,
        #[command(flatten)]
        format: Format,
    },
    /// Pause the rollout after the current node is finished
    Pause(Format),
    /// Resume the rollout, and retry a node that failed
    Resume {
        /// Do not wait for the rollout to finish
        #[arg(long)]
        no_wait: bool,
        #[command(flatten)]
        format: Format,
    },
    /// Abort the rollout and restore the previous files on the current node; an OS update completes that node instead
    Abort(Format),
}

/// The options for starting a rollout.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct RolloutOptions {
    /// Time to observe each node before continuing with the next
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "5s")]
    pub(crate) soak: Duration,
    /// Do not wait for the rollout to finish
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) no_wait: bool,
    /// Show which nodes would change, and in what order, without changing them; exit with code 3 if there are any
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) format: Format,
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let width = context.out.width();
    match command {
        Command::Start(args) => return install::run(args, context).await,
        Command::Status { follow: true, .. } => return follow(context).await,
        Command::Status { format, .. } => {
            let rollout = context.client()?.rollout().await?;
            match (format.json, rollout) {
                (true, rollout) => context.out.json(&rollout)?,
                (false, Some(rollout)) => context.out.data(&render::show(&rollout, width))?,
                (false, None) => context.out.message("no rollout has been started yet"),
            }
        }
        Command::Pause(format) => send_control("pause", format, context).await?,
        Command::Abort(format) => send_control("abort", format, context).await?,
        Command::Resume { no_wait, format } => {
            send_control("resume", format, context).await?;
            if !no_wait {
                return follow(context).await;
            }
        }
    }
    Ok(Exit::Done)
}

async fn send_control(verb: &str, format: Format, context: &mut Context<'_>) -> Result<(), CliError> {
    let changed = context.client()?.rollout_control(verb, &()).await?;
    context.out.message(&sanitize(&changed.text));
    format.print_if_json(&changed, context.out)
}

/// Prints progress until the rollout ends.
pub(crate) async fn follow(context: &mut Context<'_>) -> Result<Exit, CliError> {
    let client = context.client()?;
    let (mut last_line, mut last_response) = (String::new(), Instant::now());
    let mut timeout = NO_RESPONSE_TIMEOUT;
    loop {
        let response = tokio::select! {
            rollout = client.rollout() => rollout,
            _ = tokio::signal::ctrl_c() => {
                context.out.message("interrupted; the rollout continues. To abort: `steadfast rollout abort`");
                return Ok(Exit::Failed);
            }
        };
        match response {
            Ok(Some(rollout)) => {
                last_response = Instant::now();
                if rollout.command.is_some() {
                    timeout = OS_UPDATE_NO_RESPONSE_TIMEOUT;
                }
                let line = render::progress_line(&rollout);
                if line != last_line {
                    context.out.message(&line);
                    last_line = line;
                }
                if let Some(end) = final_result(&rollout) {
                    for remark in &rollout.remarks {
                        context.out.message(&format!("action required: {}", sanitize(remark)));
                    }
                    return end;
                }
            }
            Ok(None) => return Ok(Exit::Done),
            Err(error) if last_response.elapsed() > timeout => return Err(error.into()),
            Err(_) => {}
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn final_result(rollout: &RolloutStatus) -> Option<Result<Exit, CliError>> {
    let reason = || sanitize(rollout.reason.as_deref().unwrap_or("no reason was recorded"));
    match rollout.state {
        RolloutState::Finished => Some(Ok(Exit::Done)),
        RolloutState::Aborted => {
            Some(Err(CliError::new(format!("rollout {} was aborted", rollout.id)).because(reason())))
        }
        RolloutState::Failed => Some(Err(CliError::new(format!(
            "rollout {} stopped; no further nodes will be changed",
            rollout.id
        ))
        .because(reason())
        .next("remove the cause and run `steadfast rollout resume`, or run `steadfast rollout abort`"))),
        _ => None,
    }
}
