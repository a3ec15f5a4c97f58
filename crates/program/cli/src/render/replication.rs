//! Renders the replication state of the instances of groups with primaries.

use super::{or_dash, wrap};
use crate::paint::{Tone, sanitize, tone};
use crate::table::table;
use api::{GroupStatus, ReplicaRole, ReplicaState, ReplicaStatus};

/// Renders one line for each group whose replicas the cluster tracks. The list of groups shows the roles of the others.
pub(crate) fn summary<'a>(groups: impl IntoIterator<Item = &'a GroupStatus>, width: Option<u16>) -> String {
    let line = |group: &GroupStatus| {
        let tracked = group.replication.iter().flatten().filter(|replica| replica.in_sync.is_some());
        let parts: Vec<String> = tracked.map(summarize_replica).collect();
        let text = format!("replication of {}: {}", sanitize(&group.name), parts.join("; "));
        (!parts.is_empty()).then(|| format!("{}\n{}", wrap(&text, width, 2), slot_warnings(group, width)))
    };
    groups.into_iter().filter_map(line).collect()
}

fn slot_warnings(group: &GroupStatus, width: Option<u16>) -> String {
    let line = |warning: String| {
        format!(
            "{}\n",
            wrap(&format!("{} {}", tone("warning:", Tone::Warning), sanitize(&warning)), width, 2)
        )
    };
    group.replication.iter().flatten().filter_map(ReplicaStatus::describe_missing_slots).map(line).collect()
}

fn summarize_replica(replica: &ReplicaStatus) -> String {
    let state = if replica.role == ReplicaRole::Down { colour_role(replica) } else { colour_state(replica) };
    let mut parts = vec![format!("{} {state}", sanitize(&replica.node))];
    if replica.state != ReplicaState::Primary {
        parts.push(if replica.in_sync == Some(true) { "in sync" } else { "not in sync" }.to_owned());
    }
    parts.extend(replica.describe_progress().as_deref().map(sanitize));
    parts.join(", ")
}

/// Renders a table of the group's instances as a paragraph; empty if it has none.
pub(crate) fn details(group: &GroupStatus, width: Option<u16>) -> String {
    let row = |replica: &ReplicaStatus| {
        let in_sync = or_dash(replica.in_sync.map(|in_sync| if in_sync { "yes" } else { "no" }));
        let detail = or_dash(replica.problem.clone().or_else(|| replica.describe_progress()).as_deref());
        vec![sanitize(&replica.node), colour_role(replica), colour_state(replica), in_sync, detail]
    };
    let rows: Vec<_> = group.replication.iter().flatten().map(row).collect();
    match rows.is_empty() {
        true => String::new(),
        false => {
            let table = table(&["NODE", "ROLE", "REPLICATION", "IN SYNC", "DETAIL"], rows, width);
            format!("\n{table}{}", slot_warnings(group, width))
        }
    }
}

fn colour_role(replica: &ReplicaStatus) -> String {
    let word = sanitize(replica.role.as_str());
    if replica.role == ReplicaRole::Down { tone(&word, Tone::Bad) } else { word }
}

fn colour_state(replica: &ReplicaStatus) -> String {
    let word = sanitize(replica.state.as_str());
    match replica.state {
        ReplicaState::Primary | ReplicaState::Streaming => tone(&word, Tone::Good),
        ReplicaState::Blocked => tone(&word, Tone::Bad),
        ReplicaState::Unknown => word,
        _ => tone(&word, Tone::Warning),
    }
}

#[cfg(test)]
mod tests {
    use crate::golden::check_screen;
    use crate::paint::paint;
    use crate::render::{groups, samples, status};
    use api::Status;
    use serde_json::{Value, from_value, json};

    fn status_with(replication: Value) -> Status {
        let mut sample = samples::three_nodes();
        let group = json!({
            "name": "db", "state": "online", "owner": "n1, n2, n3", "generation": 7, "reason": "runs on every node",
            "resources": [{"name": "server", "type": "postgresql", "state": "online"}], "primaries": ["n1"],
        });
        sample.groups = vec![from_value(group).unwrap()];
        sample.groups[0].replication = from_value(replication).unwrap();
        sample
    }

    #[test]
    fn status_and_group_show_replication_state() {
        let mut sample = status_with(json!([
            {"node": "n1", "role": "primary", "state": "primary", "in_sync": true, "position": "0/5 on timeline 2"},
            {"node": "n2", "role": "replica", "state": "streaming", "in_sync": true, "lag_bytes": 16_384},
            {"node": "n3", "role": "replica", "state": "cloning", "in_sync": false, "percent_done": 42,
             "missing_slots": ["orders"]},
        ]));
        check_screen("status_replication.txt", &status::status(&sample, Some(80)));
        sample = status_with(json!([
            {"node": "n1", "role": "down", "state": "unknown", "in_sync": true},
            {"node": "n2", "role": "replica", "state": "disconnected", "in_sync": false,
             "position": "0/3000060 on timeline 2"},
            {"node": "n3", "role": "replica", "state": "blocked", "in_sync": false, "problem": "the disk is full"},
        ]));
        sample.groups[0].primaries = Some(Vec::new());
        let text =
            super::summary(&sample.groups, Some(80)) + "\n" + &groups::show(&sample.groups[0], Some(80));
        sample.quorum.has = false;
        assert!(!status::status(&sample, None).contains("in sync"), "the set may be outdated");
        check_screen("group_without_primary.txt", &text);
    }

    #[test]
    fn untracked_replica_is_never_shown_as_in_sync() {
        let sample = status_with(json!([{"node": "n2", "role": "replica", "state": "unknown"}]));
        assert_eq!(super::summary(&sample.groups, None), "");
        let table = paint(&super::details(&sample.groups[0], None), false);
        assert!(table.ends_with("n2    replica  unknown      -        -\n"), "{table}");
    }
}
