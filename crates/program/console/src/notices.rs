//! Notices for matching articles and for alarms, with buttons that fix them, and the article page.

use crate::Snapshot;
use crate::formatting::{date_and_time, join_names, render_inline_code};
use crate::frame::{Frame, Section, card, notice};
use crate::marks::Mark;
use api::verb::{VERBS, Verb};
use articles::{Article, Diagnosis, Evidence, Kind};
use maud::{Html, html};

/// The number of notices that are visible; the others are collapsed.
const VISIBLE_NOTICES_MAX: usize = 3;

/// Renders all notices of the overview.
pub(crate) fn notices(frame: &Frame, snapshot: &Snapshot) -> Html {
    let status = &snapshot.status;
    let mut all = Vec::new();
    if let Some(next) = &status.membership.next {
        all.push(notice(Mark::Bad, &status.membership.text, &format!("Next: {next}"), &html! {}));
    }
    if status.stopped {
        let start = frame.button(Verb::ClusterStart, "", "Start the cluster");
        all.push(notice(
            Mark::Warning,
            "The cluster is stopped",
            "No group is started, even after a reboot.",
            &start,
        ));
    }
    if snapshot.in_maintenance {
        let end = frame.button(Verb::MaintenanceOff, "", "End maintenance");
        all.push(notice(
            Mark::Warning,
            "The cluster is in maintenance mode",
            "Nothing is started, moved or taken over.",
            &end,
        ));
    }
    all.extend(snapshot.diagnoses.iter().map(|diagnosis| diagnosis_notice(frame, snapshot, diagnosis)));
    let is_explained =
        |event| snapshot.diagnoses.iter().any(|diagnosis| diagnosis.article.events.contains(&event));
    for alarm in status.alarms.iter().filter(|alarm| !is_explained(alarm.event)).take(50) {
        let more = html! { a href={ "/console/events/" (alarm.event) } { "Cause and remedy" } };
        all.push(notice(Mark::Warning, &format!("Alarm for {}", alarm.node), &alarm.text, &more));
    }
    let (open, collapsed) = all.split_at(all.len().min(VISIBLE_NOTICES_MAX));
    html! {
        @for notice in open { (notice) }
        @if !collapsed.is_empty() { details { summary { (collapsed.len()) " more" } @for notice in collapsed { (notice) } } }
    }
}

fn evidence_line(evidence: &Evidence) -> String {
    let node = evidence.fact.node.as_ref().map(|node| format!("{node}: ")).unwrap_or_default();
    format!("{node}{}", evidence.fact.text)
}

/// For a file that differs from the baseline, returns a sentence with the groups that its node is not ready for.
fn consequence(snapshot: &Snapshot, evidence: &Evidence) -> Option<String> {
    let name = evidence.fact.node.as_ref().filter(|_| evidence.fact.kind == Kind::Finding)?;
    let node = snapshot.status.nodes.iter().find(|node| node.name == *name)?;
    let mut groups: Vec<&str> = node.not_ready.iter().filter_map(|entry| entry.group.as_deref()).collect();
    groups.dedup();
    (!groups.is_empty()).then(|| format!("{name} is not ready for {}.", join_names(&groups)))
}

fn diagnosis_notice(frame: &Frame, snapshot: &Snapshot, diagnosis: &Diagnosis) -> Html {
    // Versions and checksums are on the article's page.
    let brief = |evidence: &Evidence| match evidence.fact.kind {
        Kind::Finding => evidence_line(evidence).split(": ").take(2).collect::<Vec<_>>().join(": "),
        _ => evidence_line(evidence),
    };
    let consequence = diagnosis.evidence.iter().find_map(|evidence| consequence(snapshot, evidence));
    let mut lines: Vec<String> =
        consequence.into_iter().chain(diagnosis.evidence.iter().take(2).map(brief)).collect();
    lines
        .extend((diagnosis.evidence.len() > 2).then(|| format!("and {} more", diagnosis.evidence.len() - 2)));
    // Offer only the first step. Later steps apply to other cases and need their explanation.
    let fix = diagnosis.actions.first().and_then(|action| action.commands.first());
    let actions = html! {
        @if let Some(command) = fix { (command_button(frame, &command.0.join(" "))) }
        a href={ "/console/article/" (diagnosis.article.id) } { "Cause and remedy" }
    };
    notice(Mark::Warning, &diagnosis.article.title, &lines.join("\n"), &actions)
}

/// Renders the button that is equivalent to these `steadfast` arguments, if there is one.
fn command_button(frame: &Frame, arguments: &str) -> Html {
    let arguments = arguments.trim_end_matches(" --reason WHY");
    let found = VERBS.iter().find_map(|entry| {
        let verb = entry.command.trim_end_matches(" {subject}").trim_end_matches(" --node");
        let subject = arguments.strip_prefix(verb)?.trim_start_matches(" --node").trim_start();
        (subject != "NODE").then_some((entry, subject))
    });
    let Some((entry, subject)) = found else { return html! {} };
    let label = entry.title.replace("{subject}", if subject.is_empty() { "the cluster" } else { subject });
    frame.button(entry.verb, subject, &label)
}

/// Renders an article, with the evidence and the resolution if it currently matches.
pub fn article_page(frame: &Frame, snapshot: &Snapshot, article: &Article) -> Html {
    let diagnosis = snapshot.diagnoses.iter().find(|diagnosis| diagnosis.article.id == article.id);
    let main = html! {
        h1 { (article.title) }
        p .lead { "Known failure " (article.id) @if diagnosis.is_none() { ". It is not currently detected." } }
        (card("Cause", &html! { p { (render_inline_code(&article.cause)) } }))
        @if let Some(diagnosis) = diagnosis {
            (card("Evidence", &html! { ul .plain { @for evidence in diagnosis.evidence.iter().take(50) { li {
                (render_inline_code(&evidence_line(evidence)))
                @if let Some(since) = evidence.since { span .quiet { " since " (date_and_time(&since.to_string())) } }
            } } } }))
            (card("Resolution", &html! { @for action in &diagnosis.actions {
                p { (render_inline_code(action.text)) }
                @for command in &action.commands { p .verbs { code { (command) } (command_button(frame, &command.0.join(" "))) } }
            } }))
        }
    };
    frame.live_page(Some(Section::Overview), &article.title, &main)
}
