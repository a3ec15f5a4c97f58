//! Compares Pacemaker's placement (from `crm_simulate` or the CIB status) with the planner's for the imported file.

use crate::words::valid_name;
use model::desired::{ClusterSpec, GroupSpec};
use planner::{
    Degree, GroupView, InstanceView, NodeAvailability, NodeView, NotReady, Now, State, Takeover, View,
};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The number of planning rounds for a cluster to converge: instances start, are promoted, and dependent groups follow
/// along a short chain.
const PLANNING_ROUNDS_MAX: usize = 6;

/// For each running primitive: its nodes, sorted and by their original names, each with whether it is primary there.
pub type Placement = BTreeMap<String, Vec<(String, bool)>>;

#[derive(Debug, Clone)]
pub(crate) struct OldNode {
    pub(crate) old_name: String,
    pub(crate) name: String,
    pub(crate) availability: NodeAvailability,
    /// The position in the status section, which determines the numbers of anonymous clone instances.
    pub(crate) status_position: usize,
    pub(crate) attributes: BTreeMap<String, String>,
    /// The primitives that are not stopped here, each with whether it is primary.
    pub(crate) resources: BTreeMap<String, (State, bool)>,
    pub(crate) failures: BTreeMap<String, i64>,
}

#[derive(Debug, Clone)]
pub(crate) struct OldGroup {
    pub(crate) name: String,
    pub(crate) members: Vec<String>,
    pub(crate) failures_max: i64,
}

/// The state of the old cluster.
#[derive(Debug, Clone)]
pub struct OldState {
    pub(crate) nodes: Vec<OldNode>,
    pub(crate) groups: Vec<OldGroup>,
    pub(crate) primitives: BTreeMap<String, Vec<String>>,
    pub(crate) fences: BTreeSet<String>,
    /// The execution date recorded in the CIB, in milliseconds since the Unix epoch.
    pub unix_ms: Option<u64>,
}

/// The old cluster after one failure.
#[derive(Debug)]
pub struct Failure {
    /// A description of the failure.
    pub title: String,
    /// The `crm_simulate` option that injects the failure.
    pub option: String,
    /// The state after the failure.
    pub state: OldState,
}

/// A primitive that the two clusters would place differently.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// The ID of the primitive.
    pub resource: String,
    /// Its nodes under Pacemaker, such as `n1 (primary)`.
    pub old: Vec<String>,
    /// Its nodes under Steadfast.
    pub new: Vec<String>,
}

pub(crate) fn without_instance_number(id: &str) -> &str {
    id.split(':').next().unwrap_or(id)
}

/// The primitives whose nodes or roles differ.
pub fn differences(old: &Placement, new: &Placement) -> Vec<Difference> {
    let places = |placement: &Placement, id: &String| {
        let all = placement.get(id).into_iter().flatten();
        let mut all: Vec<_> = all
            .map(|(node, is_primary)| format!("{node}{}", if *is_primary { " (primary)" } else { "" }))
            .collect();
        all.sort();
        all
    };
    let ids: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let all = ids.into_iter().map(|id| Difference {
        resource: id.clone(),
        old: places(old, id),
        new: places(new, id),
    });
    all.filter(|difference| difference.old != difference.new).collect()
}

impl OldState {
    /// Enumerates the loss of each node, and the permanent failure of each running primitive on its node.
    pub fn single_failures(&self) -> impl Iterator<Item = Failure> {
        let up =
            || self.nodes.iter().enumerate().filter(|(_, node)| node.availability != NodeAvailability::Down);
        let of_nodes = up().map(|(index, OldNode { old_name, .. })| {
            let mut state = self.clone();
            (state.nodes[index].availability, state.nodes[index].resources) =
                (NodeAvailability::Down, BTreeMap::new());
            Failure { title: format!("{old_name} is lost"), option: format!("--node-down={old_name}"), state }
        });
        let running =
            up().flat_map(|(index, node)| node.resources.keys().map(move |id| (index, &node.old_name, id)));
        let imported = running.filter(|(.., id)| {
            self.primitives.get(without_instance_number(id)).is_some_and(|ids| !ids.is_empty())
        });
        of_nodes.chain(imported.map(|(index, node, id)| {
            let mut state = self.clone();
            state.nodes[index].failures.insert(id.clone(), i64::MAX);
            // 4 is an error that bans the resource from this node. Unlike a monitor, `asyncmon` needs no configured interval.
            Failure {
                title: format!("{id} fails on {node}"),
                option: format!("--op-inject={id}_asyncmon_0@{node}=4"),
                state,
            }
        }))
    }

    /// The imported primitives that run on no node. [`Self::single_failures`] has no failure for them.
    pub fn stopped_resources(&self) -> Vec<&str> {
        let members = self.groups.iter().flat_map(|group| &group.members).map(String::as_str);
        members.filter(|id| self.nodes.iter().all(|node| !node.resources.contains_key(*id))).collect()
    }

    /// The placement that the CIB's status records.
    pub fn recorded_placement(&self) -> Placement {
        let mut placement = Placement::new();
        for node in &self.nodes {
            for (id, (_, is_primary)) in node.resources.iter().filter(|(id, _)| !self.fences.contains(*id)) {
                placement
                    .entry(without_instance_number(id).to_owned())
                    .or_default()
                    .push((node.old_name.clone(), *is_primary));
            }
        }
        placement
    }

    /// Parses the final placement in the output of `crm_simulate --simulate`; `None` if the output has none.
    pub fn simulated_placement(&self, output: &str) -> Option<Placement> {
        let start = output.to_ascii_lowercase().find("revised cluster status")?;
        let (mut placement, mut cloned) = (Placement::new(), "");
        for line in output[start..].lines() {
            let words: Vec<&str> = line
                .split(|c: char| c.is_whitespace() || "*[]".contains(c))
                .filter(|word| !word.is_empty())
                .collect();
            let (id, rest) = match words.as_slice() {
                [_, "Set:", _, child, ..] => {
                    cloned = child;
                    continue;
                }
                ["Started:" | "Promoted:" | "Unpromoted:" | "Masters:" | "Slaves:", ..] => {
                    (cloned, &words[..])
                }
                [id, agent, rest @ ..] if agent.starts_with('(') => {
                    (id.split(':').next().unwrap_or(id), rest)
                }
                _ => continue,
            };
            let is_primary =
                rest.iter().any(|word| word.starts_with("Promoted") || word.starts_with("Master"));
            // Pacemaker lists the resources of a lost node until the node is fenced, although they serve nobody.
            let nodes = self.nodes.iter().filter(|node| node.availability != NodeAvailability::Down);
            let places = rest.iter().filter(|word| nodes.clone().any(|node| node.old_name == **word));
            // Primitives that were not imported count too. Orphans are skipped because they are no longer configured.
            let Some(members) = self.primitives.get(id).filter(|_| !self.fences.contains(id)) else {
                continue;
            };
            for member in members.iter().map(String::as_str).chain(members.is_empty().then_some(id)) {
                placement
                    .entry(member.to_owned())
                    .or_default()
                    .extend(places.clone().map(|node| ((*node).to_owned(), is_primary)));
            }
        }
        remove_vacated_nodes(&mut placement, output);
        Some(placement)
    }

    /// Returns the placement that the imported cluster converges to from this state.
    pub fn planned_placement(&self, spec: &ClusterSpec, now: Now) -> Placement {
        let (mut state, first_view) = (self.clone(), self.view(spec, now));
        for _ in 0..PLANNING_ROUNDS_MAX {
            let mut view = state.view(spec, now);
            for (group, known) in &mut view.groups {
                known.failures =
                    first_view.groups.get(group).map(|first| first.failures.clone()).unwrap_or_default();
            }
            let report = planner::plan(spec, &view).report;
            let before: Vec<_> =
                state.nodes.iter_mut().map(|node| std::mem::take(&mut node.resources)).collect();
            for (old, group) in self.imported_groups(spec) {
                let Some(planned) = report.group(&group.name) else { continue };
                for (node, before) in state.nodes.iter_mut().zip(&before) {
                    let place = planned.places.iter().find(|place| place.node.as_str() == node.name);
                    for (id, resource) in member_resources(old, group) {
                        let is_unmanaged =
                            planned.outcome == planner::Outcome::Frozen || resource.policy.unmanaged;
                        let then = if is_unmanaged {
                            before.get(id).copied()
                        } else {
                            place.map(|place| (State::Online, place.primary))
                        };
                        node.resources.extend(then.map(|then| (id.clone(), then)));
                    }
                }
            }
            if state.nodes.iter().map(|node| &node.resources).eq(&before) {
                break;
            }
        }
        state.recorded_placement()
    }

    fn imported_groups<'s>(
        &'s self,
        spec: &'s ClusterSpec,
    ) -> impl Iterator<Item = (&'s OldGroup, &'s GroupSpec)> {
        self.groups.iter().filter_map(|old| Some((old, spec.group(&old.name.parse().ok()?)?)))
    }

    fn view(&self, spec: &ClusterSpec, now: Now) -> View {
        let mut view = View { now, ..View::default() };
        for node in &self.nodes {
            let Ok(name) = node.name.parse() else { continue };
            let mut node_view =
                NodeView { attributes: node.attributes.clone(), ..NodeView::new(name, node.availability) };
            for (old, group) in self.imported_groups(spec) {
                let known: &mut GroupView = view.groups.entry(group.name.clone()).or_default();
                let copy = instance_on(node, &node_view, old, group);
                known.maintenance |= copy.is_some()
                    && node.availability == NodeAvailability::Paused
                    && group.policy.clones.is_none();
                let failed = copy
                    .iter()
                    .flat_map(|copy| &copy.resources)
                    .filter(|(_, state)| **state == State::Failed);
                known.failures.extend(failed.map(|(resource, _)| planner::Failure {
                    resource: resource.clone(),
                    node: node_view.name.clone(),
                    at_ms: now.unix_ms,
                    at_start: false,
                }));
                known.instances.extend(copy);
                for (_, resource) in
                    member_resources(old, group).filter(|(id, _)| node.has_banned(id, old.failures_max))
                {
                    let (kind, resource) =
                        (resource.kind.clone(), Some(format!("{}/{}", group.name, resource.name)));
                    node_view.not_ready.push(NotReady {
                        kind,
                        resource,
                        reason: String::new(),
                        degree: Degree::Unable,
                    });
                }
            }
            view.nodes.push(node_view);
        }
        view
    }
}

/// Removes pending starts that remain in the revised status although the transition has stopped or moved the resource.
fn remove_vacated_nodes(placement: &mut Placement, output: &str) {
    for line in output.lines().filter(|line| !line.contains("blocked")) {
        let words: Vec<&str> = line.split_whitespace().collect();
        if let ["*", "Move" | "Stop", id, "(", node, ..] = words[..]
            && let Some(places) = placement.get_mut(id)
        {
            places.retain(|(place, _)| place != node);
        }
    }
}

impl OldNode {
    /// The highest promotion score that the agents of these primitives have reported.
    pub(crate) fn promotion_score(&self, ids: &[String]) -> Option<i32> {
        let is_score = |name: &str| {
            let Some(of) = name.strip_prefix("master-") else { return false };
            ids.iter()
                .any(|id| id == of || id == without_instance_number(of) || without_instance_number(id) == of)
        };
        let scores = self.attributes.iter().filter(|(name, _)| is_score(name));
        scores.filter_map(|(_, value)| value.replace("INFINITY", "1000000").parse().ok()).max()
    }

    pub(crate) fn has_banned(&self, id: &str, failures_max: i64) -> bool {
        self.failures.get(id).is_some_and(|count| *count >= failures_max)
    }
}

/// Returns the original IDs of a group's resources, each with the resource that it was translated to.
fn member_resources<'g>(
    old: &'g OldGroup,
    group: &'g GroupSpec,
) -> impl Iterator<Item = (&'g String, &'g model::desired::ResourceSpec)> {
    old.members.iter().filter_map(|id| {
        let name = valid_name(without_instance_number(id));
        Some((id, group.resources.iter().find(|resource| resource.name.as_str() == name)?))
    })
}

fn instance_on(
    node: &OldNode,
    node_view: &NodeView,
    old: &OldGroup,
    group: &GroupSpec,
) -> Option<InstanceView> {
    let (_, primary) = *old.members.iter().find_map(|id| node.resources.get(id))?;
    let state = |id: &String| match node.resources.get(id) {
        Some((State::Online, _)) if node.has_banned(id, old.failures_max) => State::Failed,
        Some((state, _)) => *state,
        None => State::Offline,
    };
    Some(InstanceView {
        node: node_view.name.clone(),
        owned: true,
        takeover: Takeover::Now,
        primary,
        chosen: false,
        promotion: node.promotion_score(&old.members),
        resources: member_resources(old, group)
            .map(|(id, resource)| (resource.name.clone(), state(id)))
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promotion_score_of_a_numbered_instance_is_its_own_or_that_of_its_primitive() {
        let score = |attribute: &str, id: &str| {
            let node = OldNode {
                old_name: "n1".to_owned(),
                name: "n1".to_owned(),
                availability: NodeAvailability::Up,
                status_position: 0,
                attributes: [(attribute.to_owned(), "5".to_owned())].into(),
                resources: BTreeMap::new(),
                failures: BTreeMap::new(),
            };
            node.promotion_score(&[id.to_owned()])
        };
        for (attribute, id) in [("master-db:0", "db"), ("master-db:0", "db:0"), ("master-db", "db:0")] {
            assert_eq!(score(attribute, id), Some(5), "{attribute} for {id}");
        }
        assert_eq!(score("master-db:1", "db:0"), None);
    }
}
