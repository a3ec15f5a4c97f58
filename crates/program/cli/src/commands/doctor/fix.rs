//! Runs the resolutions that are safe: the same commands that a person would type, in this process.
//!
//! After each one the cluster is looked at again, because one resolution often does for several articles. Nothing is
//! run twice, so it comes to an end whatever the commands do.

use super::{Args, Examination, look, show};
use crate::args::Cli;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::render::doctor as render;
use ::articles::Command;
use ::doctor::report::Ran;
use clap::Parser;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long what was treated may take to be well: a group is started, and nodes look at their files every two seconds
/// and tell each other. A command that takes longer waits by itself.
const SETTLED_MAX: Duration = Duration::from_secs(30);

/// Between two looks.
const LOOK: Duration = Duration::from_millis(500);

pub(super) async fn run(
    args: &Args,
    mut found: Examination,
    context: &mut Context<'_>,
) -> Result<Exit, Failure> {
    let mut ran: Vec<Ran> = Vec::new();
    if !args.format.json {
        show(&found, &ran, args.format, context)?;
    }
    while let Some((article, command)) = next(&found, &ran) {
        context.out.say(&render::running(&command));
        let exit = match execute(&command, context).await {
            Ok(exit) => exit,
            Err(failure) => context.out.fail(&failure),
        };
        ran.push(Ran { command: command.to_string(), exit: exit.code(), article });
        found = settled(args, &ran, context).await?;
    }
    if args.format.json {
        show(&found, &ran, args.format, context)?;
    }
    if let Some(silence) = found.silence {
        return Err(silence.into());
    }
    context.out.say(&render::outcome(&found.matches, !ran.is_empty()));
    let has_failed = ran.iter().any(|one| one.exit != Exit::Done.code());
    Ok(match () {
        () if found.matches.is_empty() => Exit::Done,
        () if has_failed => Exit::Failed,
        () => Exit::WouldChange,
    })
}

/// The first command that nobody has to decide on, and that was not run yet.
fn next(found: &Examination, ran: &[Ran]) -> Option<(&'static str, Command)> {
    let of = |one: &articles::Diagnosis| {
        let safe = one.actions.iter().filter(|action| !action.decide);
        let mut commands = safe.flat_map(|action| action.commands.clone());
        let command = commands.find(|command| ran.iter().all(|one| one.command != command.to_string()))?;
        Some((one.article.id.as_str(), command))
    };
    found.matches.iter().find_map(of)
}

/// Does what the line says, as if somebody had typed it.
async fn execute(command: &Command, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let line = ["steadfast"].into_iter().chain(command.0.iter().map(String::as_str));
    let cli = Cli::try_parse_from(line).map_err(|error| {
        let why = error.to_string();
        Failure::new(format!("this version cannot do `{command}`"))
            .because(why.lines().next().unwrap_or_default())
    })?;
    // In a box, because a command may not contain itself.
    Box::pin(crate::commands::dispatch(cli.command, context)).await
}

/// Looks until nothing is on its way, and what was treated is well or has had its time. A rollout that goes on has all
/// the time that it takes: it ends by itself, or stops and says why.
async fn settled(args: &Args, ran: &[Ran], context: &Context<'_>) -> Result<Examination, Failure> {
    let mut began = Instant::now();
    loop {
        if context
            .client()?
            .rollout()
            .await
            .is_ok_and(|rollout| rollout.is_some_and(|it| it.state == "running"))
        {
            began = Instant::now();
            sleep(LOOK).await;
            continue;
        }
        let found = look(args.only, context).await?;
        let groups = found.status.iter().flat_map(|status| &status.groups);
        let is_moving = groups.into_iter().any(|group| group.state == "pending");
        let treated = |id: &str| ran.iter().any(|one| one.exit == Exit::Done.code() && one.article == id);
        let is_ill = found.matches.iter().any(|one| treated(&one.article.id));
        if !(is_moving || is_ill) || began.elapsed() > SETTLED_MAX {
            return Ok(found);
        }
        sleep(LOOK).await;
    }
}
