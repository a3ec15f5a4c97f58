//! `steadfast check`: which single failure would leave a group down.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::offline::{Given, Question};
use crate::render::check::check;
use planner::resilience::{CheckResult, check_failures};

/// Say which single failure would leave a group down
///
/// Lets every node, every resource, every resource type on every node, and every network fail, one after the
/// other, and says which groups would be down then, and why; and which would be out of reach over a network
/// that failed. Exit code 3 if any would be, or is
/// down already; 0 if every failure is survived. The loss of each failure domain is reported too, and changes the
/// exit code only with --domains.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) given: Given,
    /// Also let every two of them happen together, up to 150,000 pairs, those with whole nodes and networks
    /// first; told is what neither of the two does alone
    #[arg(long)]
    pairs: bool,
    /// Also exit with 3 if the loss of a whole failure domain would leave a group down
    #[arg(long)]
    domains: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: &Args, context: &mut Context<'_>) -> Result<Exit, Failure> {
    let question = Question::ask(&args.given, context).await?.settled();
    context.out.say_block(&question.remarks);
    let talks = context.out.talks_to_terminal();
    let found = find(&question, args.pairs, &mut |tried, of| {
        if talks {
            context.out.progress(&format!("{tried} of {of} pairs tried"));
        }
    });
    if talks && args.pairs {
        context.out.progress("");
    }
    if args.format.json {
        context.out.json(&found)?;
    } else {
        let width = context.out.width();
        context.out.data(&check(&question, &found, width))?;
    }
    let survives = found.losses.is_empty()
        && found.down_already.is_empty()
        && (!args.domains || found.domain_losses.is_empty());
    Ok(if survives { Exit::Done } else { Exit::WouldChange })
}

/// Tries everything, and tells of the pairs how many of how many were tried.
pub(crate) fn find(question: &Question, with_pairs: bool, tell: &mut dyn FnMut(usize, usize)) -> CheckResult {
    check_failures(&question.spec, &question.view, with_pairs, tell)
}
