//! `steadfast events`: shows the event logs of all nodes.

use super::{Format, follow};
use crate::context::{Context, require_cluster};
use crate::exit::Exit;
use crate::failure::CliError;
use crate::out::Out;
use crate::paint::{Tone, sanitize, tone};
use crate::render::events::line;
use api::client::Client;
use api::{EventQuery, Events};
use model::{NodeName, Timestamp};

/// Show the events of all nodes
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Keep printing new events until interrupted
    #[arg(short, long)]
    follow: bool,
    /// Show events since this time: an RFC 3339 timestamp, a date (midnight UTC), or a duration before now such as 15m
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    since: Option<String>,
    /// Show events until this time, in the same form
    #[arg(long, value_name = "TIME", value_parser = parse_since, conflicts_with = "follow")]
    until: Option<String>,
    /// Show only events whose message or symbolic name contains this text, ignoring case
    #[arg(long, value_name = "TEXT")]
    text: Option<String>,
    /// Show only events about this node, regardless of the node that logged them
    #[arg(long, value_name = "NODE")]
    about: Option<NodeName>,
    /// Show the page before this cursor: the TIME,NODE,SEQ of the oldest event of the previous page
    #[arg(long, value_name = "CURSOR", conflicts_with = "follow")]
    before: Option<String>,
    /// Show only events with this numeric ID or symbolic name
    #[arg(long, value_name = "ID", value_parser = parse_event_id)]
    id: Option<u32>,
    /// Show only events from this node
    #[arg(long, value_name = "NODE")]
    node: Option<NodeName>,
    /// Show only events about this group and its resources
    #[arg(long, value_name = "GROUP")]
    group: Option<model::GroupName>,
    /// Show only events of this severity or higher
    #[arg(long, value_name = "LEVEL", value_parser = LEVELS)]
    level: Option<String>,
    /// Number of most recent events to show, 1 to 10000 [default: 1000, or 10 with --follow and no --since]
    #[arg(short = 'n', long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: Option<u32>,
    #[command(flatten)]
    format: Format,
}

const LEVELS: [&str; 4] = ["information", "warning", "error", "critical"];

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let client = context.client()?;
    let query = EventQuery {
        since: args.since,
        until: args.until,
        text: args.text,
        about: args.about.map(Into::into),
        before: args.before,
        id: args.id,
        group: args.group.map(Into::into),
        node: args.node.map(Into::into),
        level: args.level,
        limit: args.limit,
        after: None,
    };
    if args.follow {
        return follow::run(&client, query, args.format, context.out).await;
    }
    let found = client.events(&query).await?;
    if args.format.json {
        // Print a plain array. Warnings about unresponsive nodes go to standard error so as not to break scripts.
        context.out.json(&found.events)?;
    } else {
        let lines: String = found.events.iter().map(line).collect();
        context.out.data(&lines)?;
    }
    warn_unresponsive(&found, context.out);
    if found.events.is_empty() {
        note_unknown_names(&client, &query, context.out).await;
    }
    // A script that asks only for the latest events expects nothing on standard error.
    if let Some(cursor) = found.older.filter(|_| query.before.is_some() || context.out.stderr_is_terminal()) {
        context.out.message(&format!("for older events, add `--before {}`", sanitize(&cursor)));
    }
    Ok(Exit::Done)
}

/// Prints a warning for each node whose events are missing.
pub(super) fn warn_unresponsive(found: &Events, out: &mut Out) {
    for silent in &found.silent {
        let prefix = tone("warning:", Tone::Warning);
        let text = format!(
            "the events of {} are missing because it did not respond: {}",
            silent.node, silent.reason
        );
        out.message(&format!("{prefix} {}", sanitize(&text)));
    }
}

/// Explains an empty result if the query names a node or a group that the cluster does not have. This is not an error,
/// because the events of removed nodes and groups remain searchable.
pub(super) async fn note_unknown_names(client: &Client, query: &EventQuery, out: &mut Out) {
    if query.node.is_none() && query.about.is_none() && query.group.is_none() {
        return;
    }
    let Ok(Ok(status)) = client.status().await.map(require_cluster) else { return };
    let mut note = |kind: &str, name: &str| {
        out.message(&format!(
            "note: no events match, and the cluster has no {kind} named `{name}`; `steadfast status` lists the {kind}s"
        ));
    };
    let about = query.about.iter().filter(|about| query.node.as_ref() != Some(*about));
    for name in query.node.iter().chain(about) {
        if *name != status.node && !status.nodes.iter().any(|node| node.name == *name) {
            note("node", name);
        }
    }
    if let Some(name) =
        query.group.as_ref().filter(|name| !status.groups.iter().any(|group| group.name == **name))
    {
        note("group", name);
    }
}

/// Validates `--since` or `--until` so that a typo is a usage error. The daemon interprets the value using its own clock.
pub(super) fn parse_since(text: &str) -> Result<String, String> {
    if super::duration(text).is_ok() || text.parse::<Timestamp>().is_ok() {
        return Ok(text.to_owned());
    }
    // Older daemons do not accept a date.
    let midnight = format!("{text}T00:00:00Z");
    if midnight.parse::<Timestamp>().is_ok() {
        return Ok(midnight);
    }
    Err("expected a duration such as 15m, a date such as 2026-11-22, or a time such as 2026-11-22T18:30:00Z"
        .to_owned())
}

fn parse_event_id(text: &str) -> Result<u32, String> {
    // A numeric ID need not be in the catalogue: a newer node may log events that this version does not know.
    text.parse().or_else(|_| ::events::find(text).map(|entry| entry.id).map_err(|error| error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_cover_event_catalogue() {
        for entry in ::events::entries() {
            assert!(LEVELS.contains(&entry.level.as_str()), "{}", entry.level);
        }
    }

    #[test]
    fn filters_are_validated_locally() {
        assert!(parse_since("15m").is_ok() && parse_since("2026-11-22T18:30:00+01:00").is_ok());
        assert!(parse_since("yesterday").is_err() && parse_since("0s").is_err());
        assert_eq!(parse_since("2026-12-26").unwrap(), "2026-12-26T00:00:00Z");
        assert!(parse_since("2026-02-30").is_err() && parse_since("2026-12").is_err());
        assert_eq!(parse_event_id("node_evicted").unwrap(), 1011);
        assert_eq!(parse_event_id("39999").unwrap(), 39999);
        assert!(parse_event_id("node_evictde").unwrap_err().contains("NODE_EVICTED"));
    }
}
