//! The status section of a CIB: which nodes are up, and what runs where.

use super::cib::{parse_flag, parse_score};
use super::{Node, Translation};
use crate::compare::{OldGroup, OldNode, OldState, without_instance_number};
use crate::xml::Element;
use planner::{NodeAvailability, State};
use std::collections::{BTreeMap, BTreeSet};

impl Translation<'_> {
    /// Reads the state of the old cluster; `None` if the CIB has no status.
    pub(super) fn old_state(&self) -> Option<OldState> {
        let members = self.groups.iter().flat_map(|group| &group.members);
        self.read_status(&members.map(String::as_str).filter(|id| id.contains(':')).collect())
    }

    /// Like [`Self::old_state`], but keeps the instance numbers of the IDs in `numbered`.
    pub(super) fn read_status(&self, numbered: &BTreeSet<&str>) -> Option<OldState> {
        let root = self.root;
        root.grandchildren("status").next()?;
        let has_quorum = parse_flag(root.text("have-quorum")) == Some(true);
        let without_quorum = self.properties.get("no-quorum-policy").unwrap_or("stop");
        let unix_ms =
            root.text("execution-date").parse::<u32>().ok().map(|seconds| u64::from(seconds) * 1000);
        let node = |node: &Node| {
            let matches_node = |entry: &&Element| {
                entry.get("id") == node.attributes.get("#id").map(String::as_str)
                    || entry.text("uname") == node.old_name
            };
            let mut old = old_node(
                node,
                root.grandchildren("status").find(matches_node).unwrap_or(&Element::default()),
                numbered,
                |id, operation| self.is_failure_void(id, operation, unix_ms),
            );
            old.status_position =
                root.grandchildren("status").position(|entry| matches_node(&entry)).unwrap_or(usize::MAX);
            self.clear_expired_failures(&mut old, unix_ms);
            // With `ignore`, assume that the advice in the report was followed and a tiebreaker exists.
            if !has_quorum && without_quorum != "ignore" && old.availability != NodeAvailability::Down {
                old.availability = NodeAvailability::Isolated;
            }
            old
        };
        let mut nodes: Vec<OldNode> = self.nodes.iter().map(node).collect();
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        let groups = self.groups.iter().map(|group| OldGroup {
            name: group.name.clone(),
            members: group.members.clone(),
            failures_max: group.failures_max,
        });
        Some(OldState {
            nodes,
            groups: groups.collect(),
            primitives: self.primitives.clone(),
            fences: self.fences.clone(),
            unix_ms,
        })
    }

    /// Whether a failure of this operation no longer counts, because it is ignored or has expired.
    fn is_failure_void(&self, id: &str, operation: &Element, now_ms: Option<u64>) -> bool {
        let id = without_instance_number(id);
        let is_recurring = operation.text("operation") == "monitor" && operation.text("interval") != "0";
        let at_ms = operation.text("last-rc-change").parse::<u32>().map(|seconds| u64::from(seconds) * 1000);
        let has_expired =
            self.failure_timeouts_ms.get(id).zip(at_ms.ok()).is_some_and(|(timeout_ms, at_ms)| {
                now_ms.is_none_or(|now_ms| now_ms.saturating_sub(at_ms) > *timeout_ms)
            });
        // Status 7 means that the agent is missing, which `on-fail` cannot ignore.
        has_expired
            || is_recurring && operation.text("op-status") != "7" && self.ignored_failures.contains(id)
    }

    /// Clears failures older than their `failure-timeout`. Without an execution date, every timeout has expired.
    fn clear_expired_failures(&self, node: &mut OldNode, now_ms: Option<u64>) {
        let mut last_failures_ms: BTreeMap<&str, u64> = BTreeMap::new();
        for (name, seconds) in &node.attributes {
            let id = name.strip_prefix("last-failure-").and_then(|rest| rest.split(['#', ':']).next());
            let Some((id, seconds)) = id.zip(seconds.parse::<u32>().ok()) else { continue };
            let last_ms = last_failures_ms.entry(id).or_default();
            *last_ms = (u64::from(seconds) * 1000).max(*last_ms);
        }
        for (id, last_ms) in last_failures_ms {
            let Some(timeout_ms) = self.failure_timeouts_ms.get(id) else { continue };
            if now_ms.is_none_or(|now_ms| now_ms.saturating_sub(last_ms) > *timeout_ms) {
                node.failures.remove(id);
                node.resources.entry(id.to_owned()).and_modify(|(state, _)| *state = State::Online);
            }
        }
    }
}

/// Removes the instance number from an ID, unless it is in `numbered`: the instances that became separate groups.
fn member_id<'i>(id: &'i str, numbered: &BTreeSet<&str>) -> &'i str {
    if numbered.contains(id) { id } else { without_instance_number(id) }
}

fn old_node(
    node: &Node,
    state: &Element,
    numbered: &BTreeSet<&str>,
    is_void: impl Fn(&str, &Element) -> bool,
) -> OldNode {
    let transient = state.grandchildren("transient_attributes").flat_map(|set| &set.children);
    let mut attributes = node.attributes.clone();
    attributes.extend(transient.map(|pair| (pair.text("name").to_owned(), pair.text("value").to_owned())));
    // Newer Pacemaker versions write a timestamp instead of a boolean.
    let is_set =
        |text: &str| text == "online" || parse_flag(text).unwrap_or_else(|| text.parse::<u64>().is_ok());
    let has = |name: &str| attributes.get(name).is_some_and(|value| is_set(value));
    let availability = match () {
        // Resources keep running on a node in maintenance mode, even if Pacemaker has stopped there.
        () if has("maintenance") => NodeAvailability::Paused,
        () if !is_set(state.text("in_ccm"))
            || !is_set(state.text("crmd"))
            || state.text("join") != "member" =>
        {
            NodeAvailability::Down
        }
        () if has("standby") || has("shutdown") => NodeAvailability::Draining,
        () => NodeAvailability::Up,
    };
    let mut old = OldNode {
        old_name: node.old_name.clone(),
        name: node.name.clone(),
        availability,
        status_position: 0,
        attributes,
        resources: BTreeMap::new(),
        failures: BTreeMap::new(),
    };
    for (name, value) in &old.attributes {
        if let Some(id) = name.strip_prefix("fail-count-").and_then(|rest| rest.split('#').next()) {
            *old.failures.entry(member_id(id, numbered).to_owned()).or_default() +=
                parse_score(value).unwrap_or(0);
        }
    }
    for resource in state
        .grandchildren("lrm")
        .flat_map(|all| &all.children)
        .filter(|_| availability != NodeAvailability::Down)
    {
        replay_history(&mut old, resource, member_id(resource.text("id"), numbered).to_owned(), &is_void);
    }
    old
}

/// Replays the recorded operations of a resource on a node to determine its current state.
fn replay_history(
    node: &mut OldNode,
    resource: &Element,
    id: String,
    is_void: impl Fn(&str, &Element) -> bool,
) {
    let mut operations: Vec<&Element> = resource.children.iter().collect();
    // A pending operation has the call ID -1, and is sorted last.
    operations.sort_by_key(|operation| operation.text("call-id").parse::<u64>().unwrap_or(u64::MAX));
    let (mut state, mut is_primary) = (State::Offline, false);
    for operation in operations {
        let is_probe = operation.text("interval") == "0";
        // The third field of the key is the expected exit code.
        let expects_stopped = operation.text("transition-key").split(':').nth(2) == Some("7");
        let code = operation.text("rc-code");
        // Invalid arguments, no permission, not installed, not configured; unimplemented, unless the operation recurs.
        if (["2", "4", "5", "6"].contains(&code) || code == "3" && is_probe) && !is_void(&id, operation) {
            node.failures.insert(id.clone(), super::cib::INFINITY);
        }
        (state, is_primary) = match (operation.text("operation"), code) {
            ("start", _) if operation.text("op-status") == "-1" => (State::Online, false),
            _ if operation.text("op-status") == "-1" => continue,
            ("notify" | "cancel" | "reload", _) => continue,
            ("stop" | "migrate_to", "0") => (State::Offline, false),
            ("monitor", "7" | "5" | "2") if is_probe || expects_stopped => (State::Offline, false),
            ("promote", "0") | (_, "8" | "191") => (State::Online, true),
            // A failure persists until the resource has been recovered.
            ("monitor", "0") if state == State::Failed && !is_probe => continue,
            ("monitor", "0" | "190") => (State::Online, is_primary),
            (_, "0") => (State::Online, false),
            ("stop", _) => (State::StopFailed, false),
            _ => (State::Failed, is_primary),
        };
    }
    if state != State::Offline {
        // Old versions keep a promotion score for each instance that ever ran here.
        let (own, of_any) = (format!("master-{}", resource.text("id")), format!("master-{id}:"));
        if node.attributes.contains_key(&own) {
            node.attributes.retain(|name, _| *name == own || !name.starts_with(&of_any));
        }
        node.resources.insert(id, (state, is_primary));
    }
}
