//! `steadfast check`: finds the single failures that would leave a group down.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::offline::{Scenario, ScenarioOptions};
use crate::render::check::check;
use planner::resilience::{CheckResult, check_failures};

/// Find the single failures that would leave a group down
///
/// Simulates the failure of each node, each resource, each resource type on each node, and each network. Reports
/// the groups that would be down, with the reason, and the groups that a network failure would make unreachable.
/// The exit code is 3 if any group would be affected or is already down, and 0 if the cluster survives every
/// failure. The loss of each failure domain is also reported, but affects the exit code only with --domains.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) given: ScenarioOptions,
    /// Also simulate pairs of failures (up to 150,000, node and network failures first), and report the outages
    /// that neither failure causes alone
    #[arg(long)]
    pairs: bool,
    /// Also exit with code 3 if the loss of a failure domain would leave a group down
    #[arg(long)]
    domains: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: &Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let scenario = Scenario::load(&args.given, context).await?.into_settled();
    context.out.message_block(&scenario.remarks);
    let show_progress = context.out.stderr_is_terminal();
    let result = simulate_failures(&scenario, args.pairs, &mut |tried, total| {
        if show_progress {
            context.out.progress(&format!("{tried} of {total} pairs checked"));
        }
    });
    if show_progress && args.pairs {
        context.out.progress("");
    }
    if args.format.json {
        context.out.json(&result)?;
    } else {
        let width = context.out.width();
        context.out.data(&check(&scenario, &result, width))?;
    }
    let survives = result.losses.is_empty()
        && result.down_already.is_empty()
        && (!args.domains || result.domain_losses.is_empty());
    Ok(if survives { Exit::Done } else { Exit::WouldChange })
}

/// Simulates all failures. `on_progress` receives the number of pairs checked so far and the total.
pub(crate) fn simulate_failures(
    scenario: &Scenario,
    with_pairs: bool,
    on_progress: &mut dyn FnMut(usize, usize),
) -> CheckResult {
    check_failures(&scenario.spec, &scenario.view, with_pairs, on_progress)
}
