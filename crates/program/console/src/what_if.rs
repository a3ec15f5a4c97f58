//! The What if page: where each group would run after simulated failures. The URL holds the whole scenario.

use crate::Snapshot;
use crate::formatting::{join_names, render_inline_code};
use crate::frame::{Frame, Section, card, notice, table};
use crate::marks::Mark;
use crate::matrix::matrix;
use api::forecast::Prospect;
use api::{GroupState, NodeState};
use maud::{Html, html};
use planner::NodeAvailability;
use planner::foresight::{self, FailureLoss};
use planner::hypothesis::Hypothesis;

/// Limits the work per page. Each simulated failure costs one plan, so the number of failures that are simulated is
/// this value divided by the number of groups.
const GROUP_PLANS_MAX: usize = 30_000;

/// Returns the URL of the page with one more simulated failure.
pub(crate) fn url_with_failure(supposed: &[String], further: &str) -> String {
    let all: Vec<&str> = supposed.iter().map(String::as_str).chain([further]).collect();
    format!("/console/what-if?if={}", all.join(","))
}

/// Renders the page. `supposed` lists the simultaneous failures to simulate, such as `node:n1=down`.
pub fn page(frame: &Frame, snapshot: &Snapshot, supposed: &[String]) -> Html {
    let main = html! {
        @if supposed.is_empty() {
            h1 { "What if something fails?" }
            p .lead { "Choose a failure to see where each group would run. The simulation changes nothing." }
            (further_failures(snapshot, supposed))
        } @else {
            @match simulate_failures(snapshot, supposed) {
                Ok(then) => (outcome(frame, snapshot, &then, supposed)),
                Err(problem) => { h1 { "This failure cannot be simulated." } (notice(Mark::Bad, &problem, "", &html! {})) }
            }
            p { a href="/console/what-if" { "Start over" } }
        }
    };
    frame.live_page(Some(Section::WhatIf), "What if", &main)
}

/// Simulates the failures, and returns the cluster's state once it has settled.
fn simulate_failures(snapshot: &Snapshot, supposed: &[String]) -> Result<Snapshot, String> {
    let (mut status, mut inputs) = (snapshot.status.clone(), snapshot.inputs.clone());
    let mut view = foresight::settled_view(&inputs.spec, &inputs.view);
    for text in supposed {
        let failure = text.parse::<Hypothesis>().map_err(|error| error.to_string())?;
        failure.apply(&inputs.spec, &mut view).map_err(|error| error.to_string())?;
    }
    for report in planner::plan(&inputs.spec, &view).report.groups {
        let Some(group) = status.groups.iter_mut().find(|candidate| candidate.name == report.group.as_str())
        else {
            continue;
        };
        // A group in maintenance mode stays assigned to a lost node.
        let is_available =
            |name| view.nodes.iter().any(|node| node.name == name && node.availability.is_available());
        let needs_primary = inputs.spec.group(&report.group).is_some_and(|spec| spec.has_primaries());
        let serves = !needs_primary || report.places.iter().any(|place| place.primary);
        let places = report.places.iter().filter(|place| serves && is_available(place.node.clone()));
        let places: Vec<String> = places.map(|place| place.node.to_string()).collect();
        (group.protection, group.degraded) = (None, None);
        group.state = if places.is_empty() { GroupState::Offline } else { GroupState::Online };
        group.set_owners(places);
        group.reason = report.reason;
    }
    for (node, simulated) in status.nodes.iter_mut().zip(&view.nodes) {
        node.state = match simulated.availability {
            NodeAvailability::Down => NodeState::Down,
            NodeAvailability::Isolated => NodeState::Isolated,
            NodeAvailability::Draining => NodeState::Draining,
            _ => node.state,
        };
        node.networks.clear();
    }
    (status.leader, inputs.view) = (None, foresight::settled_view(&inputs.spec, &view));
    Ok(Snapshot::new(status, inputs, snapshot.components.clone()))
}

fn outcome(frame: &Frame, now: &Snapshot, after: &Snapshot, supposed: &[String]) -> Html {
    let groups = || after.status.groups.iter().filter(|group| !after.is_wanted_offline(group));
    let down: Vec<&str> =
        groups().filter(|group| group.owner.is_none()).map(|group| group.name.as_str()).collect();
    let has_moved = |group: &&api::GroupStatus| {
        group.owner.is_some()
            && now
                .status
                .groups
                .iter()
                .any(|current| current.name == group.name && current.owner != group.owner)
    };
    let moved: Vec<&str> = groups().filter(has_moved).map(|group| group.name.as_str()).collect();
    let mut doubtful = doubtful_takeovers(now, supposed);
    doubtful.retain(|(group, _)| !down.contains(group));
    let verdict = match (down.as_slice(), doubtful.iter().map(|(group, _)| *group).collect::<Vec<_>>()) {
        ([], groups) if groups.is_empty() => "nothing would".to_owned(),
        ([], groups) => format!("{} may", join_names(&groups)),
        (down, _) => format!("{} would", join_names(down)),
    };
    html! {
        h1 { "If " (describe_failures(supposed)) ", " (verdict) " stay down." }
        p .lead { @if moved.is_empty() { "Nothing" } @else { (join_names(&moved)) } " would move. This is a forecast: nothing was changed." }
        @for group in groups().filter(|group| group.owner.is_none()).take(3) { (notice(Mark::Bad, &group.name, &group.reason, &html! {})) }
        @for (group, reason) in doubtful.iter().take(3) { (notice(Mark::Warning, group, reason, &html! {})) }
        (card("Resulting group placement", &matrix(frame, after, &after.verdicts, supposed)))
        (further_failures(after, supposed))
    }
}

/// The groups whose takeover from one of the failed nodes may fail, each with the forecast's reason.
fn doubtful_takeovers<'s>(now: &'s Snapshot, supposed: &[String]) -> Vec<(&'s str, &'s str)> {
    let of_group = |group: &'s api::GroupStatus| {
        let (loss, _) = group.current_forecast()?.prospects().find(|(_, it)| *it == Prospect::MayStayDown)?;
        supposed
            .contains(&format!("node:{}=down", loss.node))
            .then_some((group.name.as_str(), loss.reason.as_str()))
    };
    now.status.groups.iter().filter_map(of_group).collect()
}

fn further_failures(snapshot: &Snapshot, supposed: &[String]) -> Html {
    let (spec, view) = (&snapshot.inputs.spec, &snapshot.inputs.view);
    let mut all = foresight::single_failures(spec, view);
    all.extend(foresight::domain_failures(spec, view));
    all.retain(|failure| !supposed.contains(&failure.to_string()));
    all.sort_by_key(|failure| {
        !matches!(failure, Hypothesis::Node(..) | Hypothesis::Network(_) | Hypothesis::Domain(_))
    });
    let tried: Vec<_> = all
        .iter()
        .take(GROUP_PLANS_MAX / spec.groups.len().max(1))
        .map(|failure| vec![failure.clone()])
        .collect();
    let losses = foresight::find_losses(spec, view, &tried);
    let link = |text: &str| html! { a href=(url_with_failure(supposed, text)) { (describe_failure(text)) } };
    let row = |loss: &FailureLoss| {
        let lost = || loss.down.iter().chain(&loss.unreachable);
        let names: Vec<&str> = lost().map(|entry| entry.group.as_str()).collect();
        vec![
            link(&loss.failures.concat()),
            Mark::Bad.with_label(&join_names(&names)),
            render_inline_code(lost().next().map_or("", |entry| &entry.reason)),
        ]
    };
    let survived = tried
        .iter()
        .flatten()
        .map(ToString::to_string)
        .filter(|failure| !losses.iter().any(|loss| loss.failures.contains(failure)));
    let which = if supposed.is_empty() { "Single" } else { "Further" };
    html! {
        (card(&format!("{which} failures that leave a group down"), &table(
            &["Failure", "Groups down", "Reason"],
            losses.iter().map(row),
        )))
        (card(&format!("{which} failures that the running groups survive"), &html! {
            ul .plain.columns { @for text in survived { li { (link(&text)) } } }
        }))
        @if tried.len() < all.len() {
            p {
                (tried.len()) " of " (all.len()) " failures were simulated. "
                code { "steadfast check" } " simulates all of them."
            }
        }
    }
}

fn describe_failures(supposed: &[String]) -> String {
    let all: Vec<String> = supposed.iter().map(|failure| describe_failure(failure)).collect();
    join_names(&all.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Describes a simulated failure, such as `n1 is lost` for `node:n1=down`.
fn describe_failure(text: &str) -> String {
    let Some((subject, becomes)) = text.rsplit_once('=') else { return text.to_owned() };
    match (subject.split_once(':'), becomes) {
        (Some(("node", name)), "down") => format!("{name} is lost"),
        (Some(("node", name)), _) => format!("{name} is {becomes}"),
        (Some(("network", name)), _) => format!("network {name} is lost"),
        (Some(("domain", name)), _) => format!("failure domain {name} is lost"),
        (Some(("resource", name)), _) => format!("{name} fails"),
        (Some(("type", name)), _) => match name.rsplit_once('@') {
            Some((kind, node)) => format!("{kind} does not work on {node}"),
            None => format!("{name} does not work"),
        },
        _ => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_described_in_words() {
        for (text, expect) in [
            ("node:n1=down", "n1 is lost"),
            ("node:n1=drained", "n1 is drained"),
            ("type:ip-address@n2=broken", "ip-address does not work on n2"),
            ("resource:web/ip=failed", "web/ip fails"),
            ("network:2=down", "network 2 is lost"),
            ("nonsense", "nonsense"),
        ] {
            assert_eq!(describe_failure(text), expect);
        }
    }
}
