//! `steadfast drill`: starts services on their standbys in isolation, and reports the results.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::{Tone, sanitize, tone};
use crate::render::wrap;
use api::{DrillOutcome, DrillRequest, DrillVerdict};
use model::{GroupName, NodeName};
use std::collections::BTreeSet;

/// Start services on their standbys, in isolation, to verify that a failover would work
///
/// Each standby starts the group's services in a disposable copy of itself, and runs their health checks. The running
/// service is not affected. The exit code is 3 if a drill or a static check fails, and 1 if no drill passes.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Group to drill [default: all groups]
    group: Option<GroupName>,
    /// Drill on this node, which may be the owner [default: every standby that is up]
    #[arg(long, value_name = "NODE")]
    node: Option<NodeName>,
    /// Accept the static checks that fail now, such as an intended downgrade, so that they raise no alarm
    #[arg(long, requires_all = ["group", "node"])]
    accept: bool,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let client = context.client()?;
    let groups = match &args.group {
        Some(group) => vec![group.to_string()],
        None => client.groups().await?.into_iter().map(|group| group.name).collect(),
    };
    let mut outcomes = Vec::new();
    for group in groups {
        let request =
            DrillRequest { group, node: args.node.as_ref().map(ToString::to_string), accept: args.accept };
        for outcome in client.drill(&request).await? {
            if !args.format.json {
                let text = render(&outcome, args.group.is_some(), context.out.width());
                context.out.data(&text)?;
            }
            outcomes.push(outcome);
        }
    }
    if outcomes.is_empty() {
        context.out.message("the cluster configuration has no groups");
    }
    let warnings: BTreeSet<_> = outcomes.iter().filter_map(|outcome| outcome.stale_read.as_ref()).collect();
    for warning in warnings {
        context.out.print_warning(warning);
    }
    args.format.print_if_json(&outcomes, context.out)?;
    Ok(exit_code(&outcomes, args.accept))
}

fn exit_code(outcomes: &[DrillOutcome], accepts: bool) -> Exit {
    let has = |verdict| outcomes.iter().any(|outcome| outcome.verdict == verdict);
    match () {
        () if has(DrillVerdict::Failed) => Exit::WouldChange,
        () if accepts && has(DrillVerdict::Skipped) => Exit::Done,
        () if has(DrillVerdict::Passed) || has(DrillVerdict::Partial) => Exit::Done,
        () => Exit::Failed,
    }
}

/// The output of a drill that passed is shown only if its group was named.
fn render(outcome: &DrillOutcome, is_named: bool, width: Option<u16>) -> String {
    let verdict = match &outcome.verdict {
        DrillVerdict::Passed => tone("passed", Tone::Good),
        DrillVerdict::Partial => tone("passed in part", Tone::Good),
        DrillVerdict::Failed => tone("failed", Tone::Bad),
        other => tone(&sanitize(other.as_str()), Tone::Warning),
    };
    let place = outcome.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
    let reason =
        if outcome.reason.is_empty() { String::new() } else { format!(": {}", sanitize(&outcome.reason)) };
    let head = format!("{}: {verdict}{reason}", sanitize(&format!("{}{place}", outcome.group)));
    let output = outcome.output.lines().filter(|_| is_named || outcome.verdict != DrillVerdict::Passed);
    output.fold(wrap(&head, width, 2) + "\n", |text, line| format!("{text}  | {}\n", sanitize(line)))
}
