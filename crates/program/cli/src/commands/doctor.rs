//! `steadfast doctor`: which known failures are here, by what they are recognised, and what mends them.

mod fix;

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::render::doctor as render;
use ::articles::{Article, Diagnosis, Facts, diagnose};
use ::doctor::facts::{self, Answers};
use ::doctor::report::{self, Ran, Report};
use api::client::{Client, ClientError};
use api::{EventQuery, PlanInputsQuery, Status};

/// Say which known failures are here, why, and what mends them
///
/// Each is an article: symptoms, cause and resolution (docs/articles.md). The node is asked what it knows of the
/// cluster, with the events of the last day from every node, and every article that matches is named with its
/// evidence. Exit code 3 if any does, 0 if none, or if --fix has resolved them all.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Only this article: its number, such as SF-0001, or that of Microsoft's, such as Q218922
    #[arg(value_name = "ARTICLE", value_parser = article)]
    only: Option<&'static Article>,
    /// Run the resolutions that are safe, one after the other; what needs somebody who decides is only shown
    #[arg(long)]
    fix: bool,
    /// Only say what --fix would run
    #[arg(long)]
    dry_run: bool,
    /// List all articles; asks nobody
    #[arg(long, conflicts_with_all = ["only", "fix", "dry_run"])]
    list: bool,
    #[command(flatten)]
    format: Format,
}

/// What was found when the cluster was looked at.
struct Examination {
    /// What matches.
    matches: Vec<Diagnosis>,
    /// The node that was asked; none if none answered.
    status: Option<Status>,
    /// What could not be seen, in sentences.
    unseen: Vec<String>,
    /// Why no node answered.
    silence: Option<ClientError>,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, Failure> {
    if args.list {
        return list(args.format, context);
    }
    let found = look(args.only, context).await?;
    if args.fix && !args.dry_run && found.status.is_some() {
        return fix::run(&args, found, context).await;
    }
    show(&found, &[], args.format, context)?;
    if let Some(silence) = found.silence {
        return Err(silence.into());
    }
    if found.matches.is_empty() {
        context.out.say("no article matches");
        return Ok(Exit::Done);
    }
    context.out.say(&render::advice(&found.matches, args.dry_run));
    Ok(Exit::WouldChange)
}

/// Asks a node for everything that articles speak of. What one question is not answered with is only missing.
async fn look(only: Option<&'static Article>, context: &Context<'_>) -> Result<Examination, Failure> {
    let client = context.client()?;
    let status = match client.status().await {
        Ok(status) => status,
        Err(ClientError::Problem(problem)) => return Err(ClientError::Problem(problem).into()),
        Err(silence) => {
            let matches = matching(&facts::silence(&silence), only);
            return Ok(Examination { matches, status: None, unseen: Vec::new(), silence: Some(silence) });
        }
    };
    let mut unseen = Vec::new();
    let answers = ask(&client, &status, &mut unseen).await;
    let matches = matching(&facts::facts(&status, &answers), only);
    Ok(Examination { matches, status: Some(status), unseen, silence: None })
}

async fn ask(client: &Client, status: &Status, unseen: &mut Vec<String>) -> Answers {
    let mut missing = |what: &str, why: String| unseen.push(format!("{what} could not be seen: {why}"));
    let query =
        EventQuery { since: Some("1d".to_owned()), limit: Some(facts::EVENTS_MAX), ..EventQuery::default() };
    let events = client.events(&query).await.map_err(|error| missing("events", error.to_string())).ok();
    for silent in events.iter().flat_map(|events| &events.silent) {
        missing(&format!("the events of {}", silent.node), silent.reason.clone());
    }
    if status.cluster.is_none() {
        return Answers { events, ..Answers::default() };
    }
    let components =
        client.components(false).await.map_err(|error| missing("components", error.to_string())).ok();
    for silent in components.iter().flat_map(|components| &components.silent) {
        missing(&format!("the components of {}", silent.node), silent.reason.clone());
    }
    let inputs = client.plan_inputs(&PlanInputsQuery::default()).await;
    let inputs = inputs.map_err(|error| missing("what is wanted of groups", error.to_string())).ok();
    Answers { events, events_begin: None, components, inputs }
}

fn matching(facts: &Facts, only: Option<&'static Article>) -> Vec<Diagnosis> {
    let mut matches = diagnose(facts);
    matches.retain(|found| only.is_none_or(|only| only.id == found.article.id));
    matches
}

/// Prints what matches, and what was done about it.
fn show(found: &Examination, ran: &[Ran], format: Format, context: &mut Context<'_>) -> Result<(), Failure> {
    if format.json {
        context.out.json(&Report::new(found.status.as_ref(), &found.matches, &found.unseen, ran))?;
    } else {
        let width = context.out.width();
        context.out.data(&render::matches(&found.matches, width))?;
    }
    for unseen in &found.unseen {
        context.out.say(&crate::paint::clean(unseen));
    }
    Ok(())
}

fn list(format: Format, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let all = ::articles::all();
    if format.json {
        context.out.json(&all.iter().map(report::Listed::new).collect::<Vec<_>>())?;
    } else {
        let width = context.out.width();
        context.out.data(&render::list(all, width))?;
    }
    Ok(Exit::Done)
}

fn article(text: &str) -> Result<&'static Article, String> {
    ::articles::find(text)
        .ok_or_else(|| "there is no such article: `steadfast doctor --list` shows all".to_owned())
}

#[cfg(test)]
mod tests;
