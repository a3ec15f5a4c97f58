//! `steadfast preview`: the effect of a change, as the web console shows it.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use crate::render::wrap;
use api::verb::{VERBS, Verb};
use api::{Intent, json_name};

/// Preview the effect of an operation, and print the command that performs it
///
/// Nothing is changed. The printed command includes --if-revision, so it is rejected if the cluster is changed first.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Operation to preview, such as move, drain, confirm-down, evict, restart or maintenance-off
    #[arg(value_name = "OPERATION", value_parser = parse_verb)]
    verb: Verb,
    /// Group, GROUP/RESOURCE or node to which the operation applies
    subject: Option<String>,
    /// Target node of a move or promotion [default for a move: the best node]
    #[arg(long, value_name = "NODE")]
    to: Option<String>,
    #[command(flatten)]
    format: Format,
}

fn parse_verb(text: &str) -> Result<Verb, String> {
    let verbs = || VERBS.iter().map(|entry| entry.verb);
    let all = || verbs().map(json_name).collect::<Vec<_>>().join(", ");
    verbs().find(|verb| json_name(verb) == text).ok_or_else(|| format!("expected one of {}", all()))
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let (subject, to) = (args.subject.unwrap_or_default(), args.to.unwrap_or_default());
    let intent = Intent { verb: args.verb, subject, to, reason: String::new(), credentials: String::new() };
    let preview = context.client()?.preview(&intent).await?;
    if args.format.json {
        context.out.json(&preview)?;
        return Ok(Exit::Done);
    }
    if let Some(refusal) = &preview.refusal {
        return Err(
            CliError::new(format!("the operation would be rejected: {refusal}")).next("steadfast status")
        );
    }
    let mut lines = vec![format!("{}. {}", preview.title, preview.meaning)];
    lines.extend(preview.groups.iter().map(|effect| format!("* {} {}", effect.group, effect.describe())));
    lines.extend(preview.groups.is_empty().then(|| "* no group moves or stops now".to_owned()));
    lines.extend(preview.outages.iter().map(|outage| format!("* outage: {outage}")));
    lines.extend(preview.notes.iter().map(|note| format!("* {note}")));
    let width = context.out.width();
    let text: String = lines.iter().map(|line| wrap(&sanitize(line), width, 2) + "\n").collect();
    context.out.data(&format!(
        "{text}\n{} --if-revision {}\n",
        sanitize(&preview.command),
        preview.revision
    ))?;
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;

    #[test]
    fn command_of_every_verb_parses() {
        for entry in &VERBS {
            let subject = if entry.verb == Verb::Waive { "/usr/lib/libweb.so" } else { "web" };
            let reason = if entry.verb.needs_reason() { "--reason why" } else { "" };
            let node = if entry.verb == Verb::Promote { "--on n2" } else { "" };
            let command = entry.command.replace("{subject}", subject);
            let line = format!("steadfast {command} {reason} {node} --if-revision 7");
            let parsed = crate::args::Cli::try_parse_from(line.split_whitespace());
            assert!(parsed.is_ok(), "{line}: {parsed:?}");
        }
    }
}
