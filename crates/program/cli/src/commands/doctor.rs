//! `steadfast doctor`: diagnoses known problems, shows the evidence, and suggests fixes.

mod fix;

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::render::doctor as render;
use ::articles::{Article, Diagnosis, Facts, diagnose};
use ::doctor::facts::{self, Responses};
use ::doctor::report::{self, ExecutedCommand, Report};
use api::client::{Client, ClientError};
use api::{EventQuery, PlanInputsQuery, Status};

/// Diagnose known problems and suggest fixes
///
/// Each known problem is described by an article with symptoms, cause and resolution (docs/articles.md). The
/// command collects the cluster state and the last day's events from every node, and reports each matching article
/// with its evidence. The exit code is 3 if any article matches, and 0 if none does or --fix resolved them all.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Check only this article, given by its ID (such as SF-0001) or its Microsoft ID (such as Q218922)
    #[arg(value_name = "ARTICLE", value_parser = parse_article)]
    only: Option<&'static Article>,
    /// Run the safe resolutions one at a time; those that need an administrator's decision are only shown
    #[arg(long)]
    fix: bool,
    /// Show the commands that --fix would run, without running them
    #[arg(long)]
    dry_run: bool,
    /// List all articles without contacting a node
    #[arg(long, conflicts_with_all = ["only", "fix", "dry_run"])]
    list: bool,
    #[command(flatten)]
    format: Format,
}

/// The result of examining the cluster.
struct Examination {
    /// The matching articles.
    matches: Vec<Diagnosis>,
    /// The status of the connected node, or `None` if no node responded.
    status: Option<Status>,
    /// One message for each piece of information that could not be retrieved.
    unavailable: Vec<String>,
    /// The suggestion to validate components, if some are in no baseline.
    baseline_hint: Option<&'static str>,
    /// The connection error, if no node responded.
    connection_error: Option<ClientError>,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    if args.list {
        return list(args.format, context);
    }
    let found = examine(args.only, context).await?;
    if args.fix && !args.dry_run && found.status.is_some() {
        return fix::run(&args, found, context).await;
    }
    show(&found, &[], args.format, context)?;
    if let Some(silence) = found.connection_error {
        return Err(silence.into());
    }
    found.baseline_hint.into_iter().for_each(|hint| context.out.message(hint));
    if found.matches.is_empty() {
        context.out.message("no article matches");
        return Ok(Exit::Done);
    }
    context.out.message(&render::advice(&found.matches, args.dry_run));
    Ok(Exit::WouldChange)
}

/// Collects all facts that articles refer to. A failed request after the status request only leaves its facts out.
async fn examine(only: Option<&'static Article>, context: &Context<'_>) -> Result<Examination, CliError> {
    let client = context.client()?;
    let status = match client.status().await {
        Ok(status) => status,
        Err(ClientError::Problem(problem)) => return Err(ClientError::Problem(problem).into()),
        Err(silence) => {
            let matches = matching_articles(&facts::unreachable_facts(&silence), only);
            return Ok(Examination {
                matches,
                baseline_hint: None,
                status: None,
                unavailable: Vec::new(),
                connection_error: Some(silence),
            });
        }
    };
    let mut unseen = Vec::new();
    let responses = collect_responses(&client, &status, &mut unseen).await;
    let matches = matching_articles(&facts::collect_facts(&status, &responses), only);
    let baseline_hint = responses.components.as_ref().and_then(baseline_hint).filter(|_| only.is_none());
    Ok(Examination {
        matches,
        baseline_hint,
        status: Some(status),
        unavailable: unseen,
        connection_error: None,
    })
}

/// A missing baseline is no failure, so it matches no article and leaves the exit code unchanged.
fn baseline_hint(components: &api::Components) -> Option<&'static str> {
    let hint = match components.baseline {
        None => {
            "there is no baseline, so `repair` and the package guard cannot protect the files of the services; once \
                 everything works, run `steadfast baseline capture`"
        }
        Some(_) => {
            "some services are not in the baseline (`steadfast component diff`); once they work, run \
                    `steadfast baseline raise`"
        }
    };
    components.nodes.iter().any(|node| !node.unvalidated.is_empty()).then_some(hint)
}

async fn collect_responses(client: &Client, status: &Status, unseen: &mut Vec<String>) -> Responses {
    let mut missing = |what: &str, why: String| unseen.push(format!("could not retrieve {what}: {why}"));
    let query =
        EventQuery { since: Some("1d".to_owned()), limit: Some(facts::EVENTS_MAX), ..EventQuery::default() };
    let events = client.events(&query).await.map_err(|error| missing("events", error.to_string())).ok();
    for silent in events.iter().flat_map(|events| &events.silent) {
        missing(&format!("the events of {}", silent.node), silent.reason.clone());
    }
    if status.cluster.is_none() {
        return Responses { events, ..Responses::default() };
    }
    let components = client
        .components(&api::ComponentsQuery { fresh: Some(false) })
        .await
        .map_err(|error| missing("components", error.to_string()))
        .ok();
    for silent in components.iter().flat_map(|components| &components.silent) {
        missing(&format!("the components of {}", silent.node), silent.reason.clone());
    }
    let inputs = client.plan_inputs(&PlanInputsQuery::default()).await;
    let inputs = inputs.map_err(|error| missing("the desired state", error.to_string())).ok();
    Responses { events, events_begin: None, components, inputs }
}

fn matching_articles(facts: &Facts, only: Option<&'static Article>) -> Vec<Diagnosis> {
    let mut matches = diagnose(facts);
    matches.retain(|found| only.is_none_or(|only| only.id == found.article.id));
    matches
}

/// Prints the matching articles and, in JSON, the commands that were run.
fn show(
    found: &Examination,
    ran: &[ExecutedCommand],
    format: Format,
    context: &mut Context<'_>,
) -> Result<(), CliError> {
    if format.json {
        context.out.json(&Report::new(found.status.as_ref(), &found.matches, &found.unavailable, ran))?;
    } else {
        let width = context.out.width();
        context.out.data(&render::matches(&found.matches, width))?;
    }
    for unseen in &found.unavailable {
        context.out.message(&crate::paint::sanitize(unseen));
    }
    Ok(())
}

fn list(format: Format, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let all = ::articles::all();
    if format.json {
        context.out.json(&all.iter().map(report::ArticleSummary::new).collect::<Vec<_>>())?;
    } else {
        let width = context.out.width();
        context.out.data(&render::list(all, width))?;
    }
    Ok(Exit::Done)
}

fn parse_article(text: &str) -> Result<&'static Article, String> {
    ::articles::find(text)
        .ok_or_else(|| "unknown article; run `steadfast doctor --list` to list all articles".to_owned())
}

#[cfg(test)]
mod tests;
