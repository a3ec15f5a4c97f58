//! Asks for confirmation before a command takes a group down as a side effect, or refuses the command.

use super::Format;
use crate::context::Context;
use crate::failure::CliError;
use crate::files;
use crate::invocation::is_started_by_interactive_shell;
use crate::paint::{Tone, sanitize, tone};
use api::PlanInputsQuery;
use planner::foresight::AffectedGroup;
use planner::request::Request;
use std::io::{self, IsTerminal as _};

/// The maximum length of the answer to the prompt.
const ANSWER_BYTES_MAX: u64 = 256;

/// The options of the commands that can take a group down as a side effect.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct OutageOptions {
    /// Do not ask for confirmation if a group would be left down as a side effect
    #[arg(long, short = 'y')]
    yes: bool,
    /// Change nothing and exit with code 1 if a group would be left down as a side effect
    #[arg(long, conflicts_with = "yes")]
    no_outage: bool,
}

/// The reaction to a request that causes an outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OutagePolicy {
    Proceed,
    Ask,
    Refuse,
}

impl OutageOptions {
    /// The policy for a command with these options. A dry run changes nothing, so it never asks.
    pub(super) fn select_policy(
        self,
        format: Format,
        is_dry_run: bool,
        context: &Context<'_>,
    ) -> OutagePolicy {
        if self.no_outage {
            OutagePolicy::Refuse
        } else if self.yes || is_dry_run || format.json || !is_interactive(context) {
            OutagePolicy::Proceed
        } else {
            OutagePolicy::Ask
        }
    }
}

/// Whether a user has typed the command, and can answer. If the caller is unknown, it may be a script, which must not wait.
fn is_interactive(context: &Context<'_>) -> bool {
    io::stdin().is_terminal()
        && context.out.is_terminal()
        && context.out.stderr_is_terminal()
        && is_started_by_interactive_shell().unwrap_or(false)
}

/// Fails unless `request` causes no outage, or the outage is accepted.
///
/// After a prompt, and with `--no-outage`, the command's change is conditional on the revision that was checked.
/// Otherwise two concurrent drains could each rely on the node of the other.
pub(super) async fn check_request(
    request: &Request,
    policy: OutagePolicy,
    context: &mut Context<'_>,
) -> Result<(), CliError> {
    if policy == OutagePolicy::Proceed {
        return Ok(());
    }
    let inputs = context.client()?.plan_inputs(&PlanInputsQuery::default()).await?;
    // Only the leader knows which groups are running.
    if !inputs.leads && policy == OutagePolicy::Refuse {
        return Err(CliError::new(
            "cannot determine whether the command causes an outage; nothing was changed",
        )
        .because("the leader did not respond, or the cluster has no quorum")
        .next("steadfast status"));
    }
    let outages = request.find_outages(&inputs.spec, &inputs.view);
    match (outages.first(), policy) {
        (None, OutagePolicy::Ask) => return Ok(()),
        (None, _) => {}
        (Some(_), OutagePolicy::Ask) => confirm_outages(&outages, context)?,
        (Some(first), _) => {
            let error = CliError::new("the command would cause an outage; nothing was changed");
            let next = format!("steadfast explain {}; to accept the outage, omit --no-outage", first.group);
            return Err(outages.iter().map(describe).fold(error, CliError::because).next(next));
        }
    }
    context.require_revision(inputs.revision);
    Ok(())
}

fn describe(outage: &AffectedGroup) -> String {
    sanitize(&format!("group {} would be down: {}", outage.group, outage.reason))
}

fn confirm_outages(outages: &[AffectedGroup], context: &mut Context<'_>) -> Result<(), CliError> {
    for outage in outages {
        context.out.message(&format!("{} {}", tone("warning:", Tone::Warning), describe(outage)));
    }
    context.out.message_block("Continue? [y/N] ");
    let answer = files::read_stdin_line("the answer", ANSWER_BYTES_MAX)?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::new("cancelled; nothing was changed").next("to accept the outage, add --yes")),
    }
}
