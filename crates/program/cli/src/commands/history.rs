//! `steadfast history`: shows the availability and the outages of groups.

use super::Format;
use super::events::parse_since;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::render::history::render_history;
use api::HistoryQuery;
use model::GroupName;

/// Show the outages and the availability of groups
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Show only this group, with its state changes
    #[arg(value_name = "GROUP")]
    group: Option<GroupName>,
    /// Start of the period: an RFC 3339 timestamp, a date (midnight UTC), or a duration before now such as 7d
    /// [default: 30 days before its end]
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    since: Option<String>,
    /// End of the period, in the same form [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse_since)]
    until: Option<String>,
    /// Number of incidents on a page, 1 to 1000
    #[arg(short = 'n', long, value_name = "NUMBER", default_value_t = HistoryQuery::DEFAULT_LIMIT,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(HistoryQuery::LIMIT_MAX)))]
    limit: u32,
    /// Page of incidents; page 1 has the newest
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    page: u32,
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: Args, context: &mut Context<'_>) -> Result<Exit, CliError> {
    let query = HistoryQuery {
        group: args.group.map(Into::into),
        since: args.since,
        until: args.until,
        limit: Some(args.limit),
        page: Some(args.page),
    };
    let history = context.client()?.outage_history(&query).await?;
    if args.format.json {
        context.out.json(&history)?;
    } else {
        let text = render_history(&history, args.page, args.limit, context.out.width());
        context.out.data(&text)?;
    }
    if !history.is_recording {
        context
            .out
            .message("outages are not recorded yet: upgrade all nodes, then run `steadfast cluster upgrade`");
    }
    Ok(Exit::Done)
}
