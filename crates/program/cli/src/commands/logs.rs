//! `steadfast logs`: shows the output of a group's resources on all nodes.

use super::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::out::Out;
use crate::paint::{Tone, sanitize, tone};
use api::client::{Client, ClientError};
use api::{LogLine, LogQuery, Logs};
use model::{GroupName, NodeName, ResourceName};
use std::collections::BTreeSet;
use std::time::Duration;

/// The interval between requests with `--follow`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The number of consecutive rejections that `--follow` tolerates. A daemon that has just started does not know the
/// group until it has loaded the cluster database.
const REJECTIONS_MAX: u32 = 3;

/// Show the output of a group's resources on all nodes
///
/// Programs (the types process, container, postgresql, web-site and file-share), OCF agents and systemd units have a
/// log. The lines are ordered by node and resource, with the group's current owners last. The command requires the operator
/// role. For root on the node, it works without quorum.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Group, or one of its resources
    #[arg(value_name = "GROUP[/RESOURCE]", value_parser = parse_subject)]
    subject: Subject,
    /// Keep printing new lines until interrupted, also after the group moves
    #[arg(short, long)]
    follow: bool,
    /// Number of most recent lines for each resource and node, 0 to 5000 [default: 100, or 10 with --follow]
    #[arg(short = 'n', long, value_name = "NUMBER",
        value_parser = clap::value_parser!(u32).range(0..=i64::from(LogQuery::LINES_MAX)))]
    lines: Option<u32>,
    /// Show only the output on this node
    #[arg(long, value_name = "NODE")]
    node: Option<NodeName>,
    #[command(flatten)]
    format: Format,
}

#[derive(Debug, Clone)]
struct Subject {
    group: GroupName,
    resource: Option<ResourceName>,
}

fn parse_subject(text: &str) -> Result<Subject, Box<dyn std::error::Error + Send + Sync>> {
    Ok(match text.split_once('/') {
        Some((group, resource)) => Subject { group: group.parse()?, resource: Some(resource.parse()?) },
        None => Subject { group: text.parse()?, resource: None },
    })
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let (client, Subject { group, resource }) = (context.client()?, args.subject);
    let query = LogQuery {
        resource: resource.map(Into::into),
        node: args.node.map(Into::into),
        lines: args.lines.or(args.follow.then_some(10)),
        cursor: None,
    };
    let logs = client.logs(&group, &query).await?;
    let out = &mut *context.out;
    if args.follow {
        return follow_logs(&client, &group, query, logs, args.format, out).await;
    }
    match args.format.json {
        true => out.json(&logs)?,
        false => out.data(&logs.lines.iter().map(render_line).collect::<String>())?,
    }
    if logs.lines.is_empty() && query.lines != Some(0) {
        out.message(&format!(
            "no output was found; for state changes, run `steadfast events --group {group}`"
        ));
    }
    print_new_warnings(warnings_of(&logs), &mut BTreeSet::new(), out);
    Ok(Exit::Done)
}

/// Prints `logs`, and then polls for new lines. A node that stops responding is retried, because it may be restarting.
async fn follow_logs(
    client: &Client,
    group: &GroupName,
    mut query: LogQuery,
    logs: Logs,
    format: Format,
    out: &mut Out,
) -> Result<Exit, CliError> {
    let (mut response, mut shown, mut rejections) = (Ok(logs), BTreeSet::new(), 0);
    loop {
        match response {
            Ok(logs) => {
                match format.json {
                    true => logs.lines.iter().try_for_each(|line| out.json_line(line))?,
                    false => out.data(&logs.lines.iter().map(render_line).collect::<String>())?,
                }
                print_new_warnings(warnings_of(&logs), &mut shown, out);
                (query.cursor, rejections) = (Some(logs.cursor), 0);
            }
            Err(error @ ClientError::Problem(_)) if rejections == REJECTIONS_MAX => return Err(error.into()),
            Err(ClientError::Problem(_)) => rejections += 1,
            Err(_) => print_new_warnings(["connection lost; retrying".to_owned()].into(), &mut shown, out),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        response = client.logs(group, &query).await;
    }
}

fn warnings_of(logs: &Logs) -> BTreeSet<String> {
    let silent =
        logs.silent.iter().map(|node| format!("the logs of {} are missing: {}", node.node, node.reason));
    silent.chain(logs.warnings.iter().cloned()).collect()
}

/// Prints the warnings that the previous response did not have.
fn print_new_warnings(current: BTreeSet<String>, previous: &mut BTreeSet<String>, out: &mut Out) {
    for warning in current.difference(previous) {
        out.message(&format!("{} {}", tone("warning:", Tone::Warning), sanitize(warning)));
    }
    *previous = current;
}

fn render_line(line: &LogLine) -> String {
    let time = line.time.as_ref().map_or_else(String::new, |time| format!(" {time}"));
    let source = sanitize(&format!("{} {}{time}:", line.node, line.resource));
    format!("{} {}\n", tone(&source, Tone::Faint), sanitize(&line.text))
}
