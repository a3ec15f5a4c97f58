//! The Events page, event lists for other pages, and the page with an event's cause and remedy.

use crate::Snapshot;
use crate::formatting::{build_url, date_and_time, render_inline_code, time_of_day};
use crate::frame::{Frame, Section, card};
use crate::marks::Mark;
use api::{EventQuery, Events, PlanSummary};
use events::Entry;
use maud::{Html, html};
use model::stored::EventRecord;

/// The number of recent events at the bottom of other pages.
const RECENT_EVENTS_MAX: usize = 6;

/// Renders the Events page with the results of a query.
pub fn page(frame: &Frame, query: &EventQuery, found: &Events) -> Html {
    let page_url = |before: Option<String>| {
        api::client::with_query("/console/events", &EventQuery { before, limit: None, ..query.clone() })
    };
    let main = html! {
        h1 { "Events" }
        form .search method="get" action="/console/events" {
            label { "Level " select name="level" {
                @for (value, word) in LEVELS { option value=(value) selected[query.level.as_deref() == Some(value)] { (word) } }
            } }
            label { "Group " input name="group" size="10" value=[&query.group]; }
            label { "About node " input name="about" size="10" value=[&query.about]; }
            label { "Logged by " input name="node" size="10" value=[&query.node]; }
            label { "Text " input name="text" size="20" maxlength="200" value=[&query.text]; }
            (crate::history::period_fields(query.since.as_deref(), query.until.as_deref()))
            button type="submit" { "Show" }
        }
        div { @for silent in &found.silent {
            p .quiet { (silent.node) " is unreachable; its latest events are missing." }
        } }
        @if found.events.is_empty() { p { "No matching events." } } @else { (event_rows(found.events.iter().rev())) }
        p .verbs {
            @if query.before.is_some() { a href=(page_url(None)) { "Newest events" } }
            @if found.older.is_some() { a href=(page_url(found.older.clone())) { "Older events" } }
        }
    };
    // A search may read the whole log of every node, so it is not repeated at each change.
    match [&query.text, &query.about, &query.since, &query.until, &query.before]
        .iter()
        .any(|field| field.is_some())
    {
        true => frame.static_page(Some(Section::Events), "Events", &main),
        false => frame.live_page(Some(Section::Events), "Events", &main),
    }
}

/// Renders the most recent events that satisfy `wanted`, and a link to the full list at `all`.
pub(crate) fn recent_events(snapshot: &Snapshot, include: impl Fn(&&EventRecord) -> bool, all: &str) -> Html {
    // Skip consecutive duplicates: every node reports the loss of a peer with the same text.
    let mut newer = "";
    let events = snapshot
        .events
        .iter()
        .rev()
        .filter(include)
        .filter(|event| std::mem::replace(&mut newer, &event.text) != event.text)
        .take(RECENT_EVENTS_MAX);
    html! { section { h2 { "Recent events" } (event_rows(events)) p { a href=(all) { "All events" } } } }
}

const LEVELS: [(&str, &str); 4] = [
    ("information", "all"),
    ("warning", "warning and above"),
    ("error", "error and above"),
    ("critical", "critical only"),
];

/// Renders one row per event, with the date above the first event of each day.
pub(crate) fn event_rows<'e>(events: impl Iterator<Item = &'e EventRecord>) -> Html {
    let mut day = String::new();
    html! {
        ol .events { @for event in events {
            @let time = event.time.to_string();
            @let date = time.get(..10).unwrap_or_default();
            @if std::mem::replace(&mut day, date.to_owned()) != date { li .day { (date) } }
            @let about = event.group().map_or([("", ""); 2], |group| [("group", group), ("time", &time)]);
            li id={ "event-" (event.node) "-" (event.seq) } {
                (time_of_day(&time))
                (level_mark(&event.level).icon())
                span {
                    span .unseen { (event.level) ": " } (render_inline_code(&event.text))
                    @if event.revision.is_none() { " " span .tag { (event.node) } }
                }
                a href=(build_url(&format!("/console/events/{}", event.id), &about)) { (event.id) }
            }
        } }
    }
}

fn level_mark(level: &str) -> Mark {
    match level {
        "critical" | "error" => Mark::Bad,
        "warning" => Mark::Warning,
        _ => Mark::Neutral,
    }
}

/// Renders the page that explains an event id. For a group event, `plan` is the plan that caused it, with its steps.
pub fn explanation_page(
    frame: &Frame,
    snapshot: &Snapshot,
    entry: &Entry,
    plan: Option<&(PlanSummary, Vec<String>)>,
) -> Html {
    let title = format!("Event {}", entry.id);
    let main = html! {
        h1 { (title) }
        p .lead { (entry.name) ", " (entry.level.as_str()) }
        (card("Cause", &html! { p { (render_inline_code(entry.cause)) } h2 { "Remedy" } p { (render_inline_code(entry.remedy)) } }))
        @if let Some((plan, steps)) = plan {
            (card("Plan at the time of the event", &html! {
                p { "Computed by " (plan.node) " at " (date_and_time(&plan.time)) ": " (render_inline_code(&plan.cause)) }
                ol { @for step in steps { li { (render_inline_code(step)) } } }
                pre { "steadfast plan --history" }
            }))
        }
        (recent_events(snapshot, |event| event.id == entry.id, "/console/events"))
    };
    frame.static_page(Some(Section::Events), &title, &main)
}
