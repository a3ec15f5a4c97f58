//! `steadfast explain`: explains the placement of a group, an event, or an article.

mod article;
mod event;
mod group;

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::offline::ScenarioOptions;
use model::GroupName;

/// Explain the placement of a group, the cause and remedy of an event, or an article
///
/// For a group, the command plans as `steadfast plan` does, and shows the verdict for each node and the
/// dependencies of each step. The event catalogue and the articles are built in, so they do not require a daemon.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Group name, event ID or symbolic name, or article ID (such as SF-0001 or Q218922)
    #[arg(value_name = "GROUP|EVENT|ARTICLE")]
    what: String,
    #[command(flatten)]
    pub(crate) given: ScenarioOptions,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: &Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    if !args.given.is_any_set() && article::is_article_id(&args.what) {
        return article::run(&args.what, args.format, context);
    }
    if !args.given.is_any_set() && is_event(&args.what) {
        return event::run(&args.what, args.format, context);
    }
    match group::run(&args.what, &args.given, args.format, context).await {
        // Without a daemon the group cannot be looked up, but the name is known not to be an event. Report that.
        Err(failure) if failure.exit() == Exit::NoResponse && !args.given.is_any_set() => {
            event::run(&args.what, args.format, context)
        }
        done => done,
    }
}

/// Returns whether `name` refers to an event: a number, a catalogue name, or an invalid group name such as
/// `NODE_DOWN`. To explain a group that is named like an event, add `--at-time now`.
fn is_event(name: &str) -> bool {
    let is_number = name.bytes().all(|byte| byte.is_ascii_digit());
    is_number || name.parse::<GroupName>().is_err() || ::events::find(name).is_ok()
}
