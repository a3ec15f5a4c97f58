//! Renders groups and resources.

use super::{colour_state, labelled_lines, or_dash, protection, replication, wrap};
use crate::commands::resource::ResourceEntry;
use crate::paint::{Tone, sanitize, tone};
use crate::table::table;
use api::{GroupState, GroupStatus, ResourceStatus};

/// The maximum number of failures that are listed.
const FAILURES_LISTED_MAX: usize = 5;

const NO_LISTENER_YET: &str = "the service runs, but does not listen yet";

/// Renders the groups, one per row.
pub(crate) fn list(groups: &[GroupStatus], width: Option<u16>) -> String {
    if groups.is_empty() {
        return "no groups\n".to_owned();
    }
    let row = |group: &GroupStatus| {
        let resources = group.resources.len().to_string();
        let owner = or_dash(owners_with_roles(group).as_deref());
        vec![sanitize(&group.name), group_state(group), owner, resources, sanitize(select_reason(group))]
    };
    table(&["GROUP", "STATE", "OWNER", "RESOURCES", "REASON"], groups.iter().map(row).collect(), width)
}

/// The text that best explains the group's state.
pub(super) fn select_reason(group: &GroupStatus) -> &str {
    match &group.degraded {
        None if group.is_starting() => NO_LISTENER_YET,
        Some(reason) if !group.state.is_failed_or_partial() => reason,
        _ => &group.reason,
    }
}

/// Renders the group's state as one coloured word or two.
pub(super) fn group_state(group: &GroupStatus) -> String {
    match group.degraded {
        _ if group.state == GroupState::Online && lacks_primary(group) => tone("no primary", Tone::Bad),
        Some(_) if group.state == GroupState::Online => tone("degraded", Tone::Warning),
        None if group.state == GroupState::Online && is_standby(group) => tone("standby", Tone::Good),
        _ if group.state == GroupState::Online && group.is_starting() => tone("starting", Tone::Warning),
        _ => colour_state(&group.state),
    }
}

/// Whether the group streams from a primary outside the cluster.
fn is_standby(group: &GroupStatus) -> bool {
    group.replication.iter().flatten().any(|replica| replica.source == Some(api::SourceStatus::Running))
}

/// Whether the group is a replicated database that accepts no writes, because neither an instance nor an outside server
/// is the primary.
pub(crate) fn lacks_primary(group: &GroupStatus) -> bool {
    let is_tracked = group.replication.iter().flatten().any(|replica| replica.in_sync.is_some());
    is_tracked && !is_standby(group) && group.primaries.as_ref().is_some_and(Vec::is_empty)
}

/// Renders the details of one group.
pub(crate) fn show(group: &GroupStatus, width: Option<u16>) -> String {
    let mut lines = vec![
        ("group", sanitize(&group.name)),
        ("state", group_state(group)),
        ("owner", or_dash(owners_with_roles(group).as_deref())),
        ("generation", group.generation.to_string()),
        ("reason", sanitize(&group.reason)),
    ];
    if let Some(reason) = &group.degraded {
        lines.push(("degraded", tone(&sanitize(reason), Tone::Warning)));
    }
    if let Some(guard) = &group.protected_by {
        lines.push(("protected by", sanitize(guard.as_str())));
    }
    if let Some(ms) = group.takeover_bound_ms.filter(|_| !group.stays_down_if_owner_is_lost()) {
        lines.push(("takeover", format!("within {}", model::HumanDuration::from_ms(ms))));
    }
    let mut text = labelled_lines(&lines, width);
    text.push_str(&takeover(group, width));
    text.push_str(&forecast(group, width));
    text.push_str(&replication::details(group, width));
    if !group.resources.is_empty() {
        let row = |resource: &ResourceStatus| {
            let reason = or_dash(resource.reason.as_deref());
            vec![sanitize(&resource.name), sanitize(&resource.kind), resource_state(resource), reason]
        };
        let rows = group.resources.iter().map(row).collect();
        text.push('\n');
        text.push_str(&table(&["RESOURCE", "TYPE", "STATE", "REASON"], rows, width));
    }
    text + &failures(std::slice::from_ref(group), width)
        + &state_left_behind(std::slice::from_ref(group), width)
}

/// Renders the state that each group would leave behind as a paragraph; empty if there is none.
pub(crate) fn state_left_behind(groups: &[GroupStatus], width: Option<u16>) -> String {
    let notes = groups.iter().filter_map(GroupStatus::describe_state_left_behind);
    let text: String = notes.map(|note| format!("{}\n", wrap(&sanitize(&note), width, 2))).collect();
    if text.is_empty() { text } else { format!("\n{text}") }
}

fn resource_state(resource: &ResourceStatus) -> String {
    if resource.starting { tone("starting", Tone::Warning) } else { colour_state(&resource.state) }
}

/// Renders the latest failure of each resource as a paragraph; empty if there is none.
pub(crate) fn failures<'a>(groups: impl IntoIterator<Item = &'a GroupStatus>, width: Option<u16>) -> String {
    let mut lines = groups.into_iter().flat_map(|group| {
        group.resources.iter().filter_map(move |resource| {
            let line = format!("{}/{} {}", group.name, resource.name, resource.last_failure.as_ref()?);
            Some(format!("{}\n", wrap(&sanitize(&line), width, 2)))
        })
    });
    let mut text: String = lines.by_ref().take(FAILURES_LISTED_MAX).collect();
    match lines.count() {
        0 => {}
        more => text.push_str(&format!("and {more} more; see `steadfast events --id 1069`\n")),
    }
    if text.is_empty() { text } else { format!("\n{text}") }
}

/// Renders the group's forecast as a paragraph; empty if the group is not running.
pub(crate) fn forecast(group: &GroupStatus, width: Option<u16>) -> String {
    let details = group.current_forecast().map(|forecast| protection::details(&group.name, forecast, width));
    details.map(|text| format!("\n{text}")).unwrap_or_default()
}

/// Renders the breakdown of the takeover delay, preserving its indentation.
pub(crate) fn takeover(group: &GroupStatus, width: Option<u16>) -> String {
    let lines = group.takeover.iter().flat_map(|text| text.lines());
    lines.fold(String::new(), |mut text, line| {
        let depth = line.len() - line.trim_start().len();
        text.push_str(&" ".repeat(depth));
        text.push_str(&wrap(&sanitize(line.trim_start()), width, depth + 2));
        text.push('\n');
        text
    })
}

/// Renders the resources of all groups, one per row.
pub(crate) fn resources(all: &[ResourceEntry<'_>], width: Option<u16>) -> String {
    if all.is_empty() {
        return "no resources\n".to_owned();
    }
    let row = |entry: &ResourceEntry<'_>| {
        let ResourceStatus { name, kind, .. } = entry.resource;
        vec![
            sanitize(entry.group),
            sanitize(name),
            sanitize(kind),
            resource_state(entry.resource),
            or_dash(entry.owner),
        ]
    };
    table(&["GROUP", "RESOURCE", "TYPE", "STATE", "OWNER"], all.iter().map(row).collect(), width)
}

/// Renders the details of one resource.
pub(crate) fn resource(entry: &ResourceEntry<'_>, width: Option<u16>) -> String {
    let lines = [
        ("resource", sanitize(&entry.resource.name)),
        ("type", sanitize(&entry.resource.kind)),
        ("state", resource_state(entry.resource)),
        ("group", sanitize(entry.group)),
        ("owner", or_dash(entry.owner)),
        ("reason", or_dash(entry.resource.reason.as_deref())),
    ];
    let failure = entry.resource.last_failure.iter().map(|failure| ("last failure", sanitize(failure)));
    labelled_lines(&lines.into_iter().chain(failure).collect::<Vec<_>>(), width)
}

/// Formats the owners: `n1`, or `n2 (primary), n1` for a clone with roles.
pub(crate) fn owners_with_roles(group: &GroupStatus) -> Option<String> {
    let with_role = |node: &String| match group.primaries.iter().flatten().any(|primary| primary == node) {
        true => format!("{node} (primary)"),
        false => node.clone(),
    };
    GroupStatus::join_owners(&group.owners.iter().map(with_role).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::render::samples;

    #[test]
    fn primaries_are_marked_among_the_owners() {
        let mut group = samples::three_nodes().groups.remove(0);
        group.set_owners(vec!["n10".to_owned(), "n1".to_owned()]);
        group.primaries = Some(Vec::new());
        assert_eq!(owners_with_roles(&group).unwrap(), "n10, n1");
        group.primaries = Some(vec!["n10".to_owned()]);
        assert!(list(&[group], None).contains("n10 (primary), n1 "));
    }

    #[test]
    fn takeover_breakdown_keeps_indentation_when_wrapped() {
        let mut group = samples::three_nodes().groups.remove(0);
        group.takeover =
            Some("after 1.4s\n  ip: the kernel closes its gate\n    shorter with a fence".to_owned());
        let narrow =
            "after 1.4s\n  ip: the kernel\n    closes its\n    gate\n    shorter with\n      a fence\n";
        assert_eq!(takeover(&group, Some(18)), narrow);
        assert_eq!(takeover(&group, None).lines().count(), 3);
    }
}
