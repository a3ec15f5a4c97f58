//! `steadfast rollout`: starts, shows, follows, pauses, resumes and aborts rollouts.

use super::bundle::install;
use super::{Format, duration};
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::paint::clean;
use crate::render::rollout as render;
use api::RolloutShown;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The interval between status requests.
const LOOK: Duration = Duration::from_millis(200);

/// The time for which failed requests are retried. The connected node may be the one that is being updated.
const SILENT_MAX: Duration = Duration::from_secs(120);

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
    Pause,
    /// Resume the rollout, and retry a node that failed
    Resume {
        /// Do not wait for the rollout to finish
        #[arg(long)]
        no_wait: bool,
    },
    /// Abort the rollout and restore the previous files on the current node
    Abort,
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
}

pub(crate) async fn run(command: Command, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let width = context.out.width();
    match command {
        Command::Start(args) => return install::run(args, context).await,
        Command::Status { follow: true, .. } => return follow(context).await,
        Command::Status { format, .. } => {
            let rollout = context.client()?.rollout().await?;
            match (format.json, rollout) {
                (true, rollout) => context.out.json(&rollout)?,
                (false, Some(rollout)) => context.out.data(&render::show(&rollout, width))?,
                (false, None) => context.out.say("no rollout has been started yet"),
            }
        }
        Command::Pause => control("pause", context).await?,
        Command::Abort => control("abort", context).await?,
        Command::Resume { no_wait } => {
            control("resume", context).await?;
            if !no_wait {
                return follow(context).await;
            }
        }
    }
    Ok(Exit::Done)
}

async fn control(verb: &str, context: &mut Context<'_>) -> Result<(), Failure> {
    let changed = context.client()?.rollout_control(verb).await?;
    context.out.say(&clean(&changed.text));
    Ok(())
}

/// Prints progress until the rollout ends.
pub(crate) async fn follow(context: &mut Context<'_>) -> Result<Exit, Failure> {
    let client = context.client()?;
    let (mut last_line, mut last_response) = (String::new(), Instant::now());
    loop {
        let response = tokio::select! {
            rollout = client.rollout() => rollout,
            _ = tokio::signal::ctrl_c() => {
                context.out.say("interrupted; the rollout continues. To abort: `steadfast rollout abort`");
                return Ok(Exit::Failed);
            }
        };
        match response {
            Ok(Some(rollout)) => {
                last_response = Instant::now();
                let line = render::line(&rollout);
                if line != last_line {
                    context.out.say(&line);
                    last_line = line;
                }
                if let Some(end) = end(&rollout) {
                    for remark in &rollout.remarks {
                        context.out.say(&format!("action required: {}", clean(remark)));
                    }
                    return end;
                }
            }
            Ok(None) => return Ok(Exit::Done),
            Err(error) if last_response.elapsed() > SILENT_MAX => return Err(error.into()),
            Err(_) => {}
        }
        sleep(LOOK).await;
    }
}

fn end(rollout: &RolloutShown) -> Option<Result<Exit, Failure>> {
    let reason = || clean(rollout.reason.as_deref().unwrap_or("no reason was recorded"));
    match rollout.state.as_str() {
        "finished" => Some(Ok(Exit::Done)),
        "aborted" => Some(Err(Failure::new(format!("rollout {} was aborted", rollout.id)).because(reason()))),
        "failed" => {
            Some(Err(Failure::new(format!("rollout {} stopped; no further nodes will be changed", rollout.id))
                .because(reason())
                .next("steadfast rollout resume")))
        }
        _ => None,
    }
}
