//! `steadfast doctor --fix`: runs the safe resolutions in this process, as if an administrator had typed them.
//!
//! The cluster is examined again after each command, because one resolution often resolves several articles. No
//! command runs twice, so the loop terminates whatever the commands do.

use super::{Args, Examination, examine, show};
use crate::args::Cli;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::render::doctor as render;
use ::articles::Command;
use ::doctor::report::ExecutedCommand;
use api::{GroupState, RolloutState};
use clap::Parser;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time allowed for a fix to take effect: a group has to start, and nodes scan their files every two seconds
/// and exchange the results. Commands that take longer wait for completion themselves.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The interval between examinations.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(
    args: &Args,
    mut found: Examination,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let mut ran: Vec<ExecutedCommand> = Vec::new();
    if !args.format.json {
        show(&found, &ran, args.format, context)?;
    }
    while let Some((article, command)) = next_safe_command(&found, &ran) {
        context.out.message(&render::running(&command));
        let exit = match execute(&command, context).await {
            Ok(exit) => exit,
            Err(failure) => context.out.report_error(&failure),
        };
        ran.push(ExecutedCommand { command: command.to_string(), exit: exit.code(), article });
        found = wait_until_settled(args, &ran, context).await?;
    }
    if args.format.json {
        show(&found, &ran, args.format, context)?;
    }
    if let Some(silence) = found.connection_error {
        return Err(silence.into());
    }
    context.out.message(&render::outcome(&found.matches, !ran.is_empty()));
    let has_failed = ran.iter().any(|done| done.exit != Exit::Done.code());
    Ok(match () {
        () if found.matches.is_empty() => Exit::Done,
        () if has_failed => Exit::Failed,
        () => Exit::WouldChange,
    })
}

/// Returns the first command that needs no administrator's decision and has not been run yet, with its article ID.
fn next_safe_command(found: &Examination, ran: &[ExecutedCommand]) -> Option<(&'static str, Command)> {
    let safe_command = |diagnosis: &articles::Diagnosis| {
        let safe = diagnosis.actions.iter().filter(|action| !action.needs_decision);
        let mut commands = safe.flat_map(|action| action.commands.clone());
        let command = commands.find(|command| ran.iter().all(|done| done.command != command.to_string()))?;
        Some((diagnosis.article.id.as_str(), command))
    };
    found.matches.iter().find_map(safe_command)
}

/// Parses and runs `command` as if it had been typed.
async fn execute(command: &Command, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let line = ["steadfast"].into_iter().chain(command.0.iter().map(String::as_str));
    let cli = Cli::try_parse_from(line).map_err(|error| {
        let why = error.to_string();
        CliError::new(format!("this version does not support `{command}`"))
            .because(why.lines().next().unwrap_or_default())
    })?;
    // Boxed, because `dispatch` is recursive here and a future cannot contain itself.
    Box::pin(crate::commands::dispatch(cli.command, context)).await
}

/// Polls until no group is pending and the fixed articles no longer match, or until `SETTLE_TIMEOUT` expires.
/// A running rollout suspends the timeout, because it either finishes or stops with a reason.
async fn wait_until_settled(
    args: &Args,
    ran: &[ExecutedCommand],
    context: &Context<'_>,
) -> Result<Examination, CliError> {
    let (mut started, mut was_settled) = (Instant::now(), false);
    loop {
        if context
            .client()?
            .rollout()
            .await
            .is_ok_and(|rollout| rollout.is_some_and(|current| current.state == RolloutState::Running))
        {
            started = Instant::now();
            sleep(POLL_INTERVAL).await;
            continue;
        }
        let found = examine(args.only, context).await?;
        let groups = found.status.iter().flat_map(|status| &status.groups);
        let is_moving = groups.into_iter().any(|group| group.state == GroupState::Pending);
        let treated = |id: &str| ran.iter().any(|done| done.exit == Exit::Done.code() && done.article == id);
        let still_matches = found.matches.iter().any(|diagnosis| treated(&diagnosis.article.id));
        // Between a fix and the leader's next plan, a group is offline but not pending yet, so one poll proves nothing.
        let is_settled = !(is_moving || still_matches);
        if std::mem::replace(&mut was_settled, is_settled) && is_settled || started.elapsed() > SETTLE_TIMEOUT
        {
            return Ok(found);
        }
        sleep(POLL_INTERVAL).await;
    }
}
