//! The History page, and the history on a group's page: availability, timelines and incidents.

use crate::formatting::{build_url, date_and_time, precise_time, render_inline_code};
use crate::frame::{Frame, Section, card, name_link, table};
use crate::marks::Mark;
use api::{GroupHistory, History, HistoryPeriod, HistoryQuery, Incident, PeriodKind};
use maud::{Html, html};
use model::{HumanDuration, Timestamp};
use serde::Deserialize;
use std::ops::Range;

/// The number of groups on a page.
const GROUPS_PER_PAGE: usize = 50;

/// The number of state changes that are listed for one group.
const CHANGES_MAX: usize = 50;

/// The minimum width of an outage in a timeline, in percent, so that a short one is visible.
const OUTAGE_WIDTH_MIN: f64 = 0.4;

/// The page of the list of groups.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
pub struct GroupPage {
    group_page: Option<u32>,
}

impl GroupPage {
    fn number(self) -> u32 {
        self.group_page.unwrap_or(1).max(1)
    }

    /// The positions of the groups on the page.
    pub fn positions(self) -> Range<usize> {
        let first = (self.number() as usize - 1).saturating_mul(GROUPS_PER_PAGE);
        first..first.saturating_add(GROUPS_PER_PAGE)
    }
}

/// Renders the History page. The groups of `group_page` must have their timelines.
pub fn page(frame: &Frame, query: &HistoryQuery, group_page: GroupPage, history: &History) -> Html {
    let title =
        query.group.as_ref().map_or_else(|| "History".to_owned(), |group| format!("History of {group}"));
    let groups = history.groups.iter().skip(group_page.positions().start).take(GROUPS_PER_PAGE);
    let incident_page = query.page.unwrap_or(1);
    let incident_pages = history.incident_count.div_ceil(u64::from(HistoryQuery::DEFAULT_LIMIT));
    let group_pages = history.groups.len().div_ceil(GROUPS_PER_PAGE) as u64;
    let main = html! {
        h1 { (title) }
        p .lead { "From " (date_and_time(&history.since)) " to " (date_and_time(&history.until)) "." }
        form .search method="get" action="/console/history" {
            label { "Group " input name="group" size="10" value=[&query.group]; }
            (period_fields(query.since.as_deref(), query.until.as_deref()))
            button type="submit" { "Show" }
            @for (since, label) in [("1h", "Last hour"), ("1d", "Last day"), ("7d", "Last week")] {
                @let group = query.group.as_deref().unwrap_or_default();
                a href=(build_url("/console/history", &[("group", group), ("since", since)])) { (label) }
            }
        }
        (card("Availability", &html! {
            (availability_table(history, query, groups))
            (page_links("groups", group_page.number(), group_pages, |page| page_url(query, incident_page, page)))
        }))
        (card("Incidents", &html! {
            (incident_table(&history.incidents))
            (page_links("incidents", incident_page, incident_pages, |page| page_url(query, page, group_page.number())))
        }))
        @if let Some(group) = history.groups.first().filter(|_| query.group.is_some()) {
            (card("Latest state changes", &change_table(&group.timeline)))
        }
    };
    frame.live_page(Some(Section::History), &title, &main)
}

/// Renders the form fields for the bounds of a period. The script converts local times.
pub(crate) fn period_fields(since: Option<&str>, until: Option<&str>) -> Html {
    html! { @for (name, label, value) in [("since", "From ", since), ("until", "To ", until)] {
        label { (label) input name=(name) size="21" data-time placeholder="2h or 2026-11-22 18:30" value=[value]; }
    } }
}

/// Renders the virtual IPs of the only group in `history`, and since when it has been in its state.
pub(crate) fn current_state(history: &History) -> Html {
    html! { @if let Some(group) = history.groups.first() {
        p .verbs {
            @for address in &group.addresses { span { "Address " code { (address) } } }
            @if let Some(current) = &group.current {
                span {
                    (period_mark(current.kind).with_label(current.kind.state_name()))
                    " since " (precise_time(&current.start))
                }
            }
        }
    } }
}

/// Renders the timeline and the incidents of the only group in `history`.
pub(crate) fn group_card(name: &str, history: &History) -> Html {
    let content = html! {
        (availability_table(history, &HistoryQuery::default(), history.groups.iter()))
        @if !history.incidents.is_empty() { (incident_table(&history.incidents)) }
        p { a href=(build_url("/console/history", &[("group", name)])) { "Full history" } }
    };
    card("Last 30 days", &content)
}

fn page_url(query: &HistoryQuery, incident_page: u32, group_page: u32) -> String {
    let url = api::client::with_query(
        "/console/history",
        &HistoryQuery { page: Some(incident_page), ..query.clone() },
    );
    format!("{url}&group_page={group_page}")
}

fn page_links(list: &str, page: u32, pages: u64, url: impl Fn(u32) -> String) -> Html {
    let last = u32::try_from(pages.max(1)).unwrap_or(u32::MAX);
    html! { @if page > last {
        p .verbs {
            span .quiet { "There is no page " (page) "." }
            a href=(url(last)) { "Last page of " (list) }
        }
    } @else if pages > 1 {
        p .verbs {
            @if page > 1 { a href=(url(page - 1)) { "Previous " (list) } }
            span .quiet { "Page " (page) " of " (pages) }
            @if u64::from(page) < pages { a href=(url(page.saturating_add(1))) { "Next " (list) } }
        }
    } }
}

fn availability_table<'g>(
    history: &History,
    query: &HistoryQuery,
    groups: impl Iterator<Item = &'g GroupHistory>,
) -> Html {
    let row = |group: &GroupHistory| {
        let only_group = HistoryQuery { group: Some(group.name.clone()), ..query.clone() };
        vec![
            html! { a .name href=(page_url(&only_group, 1, 1)) { (group.name) } },
            timeline(history, group),
            html! { (group.describe_availability()) },
            html! { (HumanDuration::from_ms(group.downtime_ms).to_string()) },
            html! { (group.incidents) },
        ]
    };
    html! {
        @if !history.is_recording { p { "Outages are recorded after " code { "steadfast cluster upgrade" } "." } }
        (table(&["Group", "Timeline", "Availability", "Downtime", "Incidents"], groups.map(row)))
    }
}

fn period_mark(kind: PeriodKind) -> Mark {
    match kind {
        PeriodKind::Down => Mark::Bad,
        _ if kind.is_online() => Mark::Good,
        _ => Mark::Neutral,
    }
}

/// Draws the periods of a group to scale. Outages are drawn last, and higher than the rest.
fn timeline(history: &History, group: &GroupHistory) -> Html {
    let unix_ms = |time: &str| time.parse::<Timestamp>().unwrap_or_default().unix_ms() as f64;
    let (since, until) = (unix_ms(&history.since), unix_ms(&history.until));
    let percent = |time: &str| ((unix_ms(time) - since) * 100.0 / (until - since).max(1.0)).clamp(0.0, 100.0);
    let bar = |period: &HistoryPeriod| {
        let is_down = period.kind == PeriodKind::Down;
        let start = percent(&period.start);
        let width = (period.end.as_deref().map_or(100.0, percent) - start).max(OUTAGE_WIDTH_MIN);
        let (y, height) = if is_down { (0, 24) } else { (6, 12) };
        let (x, width) = (format!("{:.2}%", start.min(100.0 - width)), format!("{width:.2}%"));
        html! { rect class=(period_mark(period.kind).class()) x=(x) y=(y) width=(width) height=(height) {
            title {
                (period.kind.state_name()) " for " (HumanDuration::from_ms(period.duration_ms).to_string())
                @if let Some(node) = &period.node { " on " (node) }
            }
        } }
    };
    let (outages, others): (Vec<&HistoryPeriod>, Vec<&HistoryPeriod>) =
        group.timeline.iter().partition(|period| period.kind == PeriodKind::Down);
    html! {
        svg .timeline role="img" aria-label={ "Timeline of " (group.name) "; outages: " (outages.len()) } {
            rect .unknown x="0" y="11" width="100%" height="2" {}
            @for period in others.iter().chain(&outages) { (bar(period)) }
        }
    }
}

fn incident_table(incidents: &[Incident]) -> Html {
    let row = |incident: &Incident| {
        // The events from ten seconds before the outage to ten seconds after it.
        let shift = |time: &str, ms: i64| {
            let time = time.parse::<Timestamp>().unwrap_or_default();
            Timestamp::from_unix_ms(time.unix_ms().saturating_add_signed(ms)).to_string()
        };
        let since = shift(&incident.start, -10_000);
        let until = incident.end.as_deref().map(|end| shift(end, 10_000)).unwrap_or_default();
        let events = build_url("/console/events", &[("since", since.as_str()), ("until", until.as_str())]);
        vec![
            html! { a href=(events) title="Show the events at that time" { (precise_time(&incident.start)) } },
            name_link("group", &incident.group),
            html! {
                (HumanDuration::from_ms(incident.duration_ms).to_string())
                span .quiet { (incident.describe_phases()) }
            },
            render_inline_code(&incident.reason),
            html! { (incident.describe_outcome()) },
        ]
    };
    table(&["Start", "Group", "Duration", "Cause", "Outcome"], incidents.iter().map(row))
}

fn change_table(timeline: &[HistoryPeriod]) -> Html {
    let row = |period: &HistoryPeriod| {
        vec![
            precise_time(&period.start),
            period_mark(period.kind).with_label(period.kind.as_str()),
            html! { @if let Some(node) = &period.node { (name_link("node", node)) } },
            html! { (HumanDuration::from_ms(period.duration_ms).to_string()) },
        ]
    };
    table(&["Time", "Change", "Node", "Duration"], timeline.iter().rev().take(CHANGES_MAX).map(row))
}
