//! `steadfast plan`: shows the actions that the cluster would take, with reasons.

mod history;

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::offline::{InitialState, Scenario, ScenarioOptions};
use crate::render::plan::plans as render;
use planner::Plan;
use planner::json_output::PlanOutput;

/// The maximum number of successive plans shown for a cold start. Each further plan results from a group that
/// waits for another group's primary; longer chains can be inspected only on a running cluster.
const PLANS_MAX: usize = 8;

/// Show the actions that the cluster would take and why, without changing anything
///
/// Runs the cluster's planner on the leader's view of the cluster. The output lists the placement of each group with
/// its reason, then each step with the steps that it depends on. With --at, the command replays an earlier plan to
/// explain a past decision. With --file, it needs no daemon and plans from a cluster configuration and, optionally,
/// the saved output of `steadfast status --json`. The exit code is 3 if there are any steps, otherwise 0.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) given: ScenarioOptions,
    /// List earlier plans with their numbers and the change that triggered each
    #[arg(long, conflicts_with_all = ["file", "suppose", "at_time", "at"])]
    history: bool,
    /// With --history, the number of most recent plans to show, 1 to 10000 [default: 100]
    #[arg(short = 'n', long, value_name = "NUMBER", requires = "history",
        value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: Option<u32>,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: &Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    if args.history {
        return history::run(args.limit, args.format, context).await;
    }
    let scenario = Scenario::load(&args.given, context).await?;
    let plans = compute_plans(&scenario);
    let out = &mut *context.out;
    out.message_block(&scenario.remarks);
    if args.format.json {
        out.json(&PlanOutput::new(&scenario.spec, &plans))?;
    } else {
        let width = out.width();
        out.data(&render(&scenario, &plans, width))?;
    }
    let changes = plans.iter().any(|plan| !plan.steps.is_empty());
    Ok(if changes { Exit::WouldChange } else { Exit::Done })
}

/// Computes the plan and, for a cold start, the plans that follow it. An instance must be running before it can
/// be promoted, and groups that depend on the primary start only after that.
pub(crate) fn compute_plans(scenario: &Scenario) -> Vec<Plan> {
    let spec = &scenario.spec;
    let mut plans = vec![planner::plan(spec, &scenario.view)];
    let mut view = scenario.view.clone();
    while scenario.start == InitialState::Nothing && plans.len() < PLANS_MAX {
        view = planner::foresight::settled_with_scores(spec, &view);
        let next = planner::plan(spec, &view);
        if next.steps.is_empty() {
            break;
        }
        plans.push(next);
    }
    plans
}
