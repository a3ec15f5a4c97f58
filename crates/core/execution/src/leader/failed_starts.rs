//! Clears the failed starts of a resource on a node once it has started there and kept running. They would otherwise
//! count against that node until they expire, although their cause is gone.
//!
//! The leader must observe the whole period itself, so a change of leader begins it again.

use model::desired::{OnFail, ResourceSpec};
use model::stored::{ClusterState, Command};
use model::{GroupName, Moment, NodeId, ResourceName, Timestamp};
use planner::{GroupView, InstanceView, View};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long the resource must run without a failure. Most services that cannot work exit within this time, and a later
/// exit is a failure of its own.
const HEALTHY_PERIOD: Duration = Duration::from_secs(10);

/// The delay before a request that had no effect is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The resources that run on a node where they have failed to start.
#[derive(Debug, Default)]
pub(super) struct FailedStarts(BTreeMap<(GroupName, ResourceName, NodeId), HealthyRun>);

#[derive(Debug, Clone, Copy)]
struct HealthyRun {
    last_failure: Timestamp,
    clear_at: Moment,
}

impl FailedStarts {
    /// Begins the period of each resource that runs, and begins it again after a further failure.
    pub(super) fn update(&mut self, state: &ClusterState, view: &View, now: Moment) {
        let before = std::mem::take(&mut self.0);
        if !state.supports_protocol(5) {
            return;
        }
        for (name, known) in
            view.groups.iter().filter(|(_, known)| known.failures.iter().any(|it| it.at_start))
        {
            let Some(group) = state.spec.group(name) else { continue };
            let is_available = |instance: &&InstanceView| {
                view.nodes.iter().any(|node| node.name == instance.node && node.availability.is_available())
            };
            for instance in known.instances.iter().filter(is_available).filter(|it| it.is_running(group)) {
                let Some((node, _)) = state.node_named(&instance.node) else { continue };
                for resource in &group.resources {
                    let Some(last_failure) = last_failure_if_recovered(known, instance, resource) else {
                        continue;
                    };
                    let key = (name.clone(), resource.name.clone(), node);
                    let continued = before.get(&key).copied().filter(|run| run.last_failure == last_failure);
                    let run =
                        continued.unwrap_or(HealthyRun { last_failure, clear_at: now.plus(HEALTHY_PERIOD) });
                    self.0.insert(key, run);
                }
            }
        }
    }

    /// The commands that are due.
    pub(super) fn due_commands(&mut self, now: Moment) -> Vec<Command> {
        let mut due = Vec::new();
        for ((group, resource, node), run) in self.0.iter_mut().filter(|(_, run)| run.clear_at <= now) {
            run.clear_at = now.plus(RETRY_DELAY);
            let (group, resource) = (group.clone(), resource.clone());
            due.push(Command::ClearFailedStarts { group, resource, node: *node, until: run.last_failure });
        }
        due
    }
}

/// The time of the latest failure of a resource that runs in this instance, if it has failed to start there. The failures
/// that wait for an administrator are left to one.
fn last_failure_if_recovered(
    known: &GroupView,
    instance: &InstanceView,
    resource: &ResourceSpec,
) -> Option<Timestamp> {
    let failures =
        known.failures.iter().filter(|it| it.node == instance.node && it.resource == resource.name);
    let has_recovered = instance.resources.get(&resource.name).is_some_and(|state| state.is_serving())
        && !matches!(resource.policy.on_fail, OnFail::Stop | OnFail::Block)
        && failures.clone().any(|failure| failure.at_start);
    failures.map(|failure| Timestamp::from_unix_ms(failure.at_ms)).max().filter(|_| has_recovered)
}

#[cfg(test)]
mod tests {
    use super::*;
    use planner::{Failure, NodeAvailability, NodeView, State, Takeover};
    use serde_json::json;

    /// `web/r` runs on n1, where it has failed to start, as it has on n2.
    struct Observed {
        state: ClusterState,
        view: View,
        starts: FailedStarts,
    }

    impl Observed {
        fn new() -> Self {
            let resources = json!([{"name": "r", "type": "dummy", "exclusive": "none"}]);
            let spec = serde_json::from_value(json!({"groups": [{"name": "web", "resources": resources}]}));
            let mut state =
                ClusterState { spec: std::sync::Arc::new(spec.unwrap()), ..ClusterState::default() };
            let member = json!({"name": "n1", "endpoints": [], "certificate": "", "protocol": {"min": 5, "max": 5},
                "software": "", "joined": Timestamp::default(), "confirmed": true});
            state.nodes.insert(NodeId(1), serde_json::from_value(member).unwrap());
            let instance = InstanceView {
                node: "n1".parse().unwrap(),
                owned: true,
                takeover: Takeover::Now,
                primary: false,
                chosen: false,
                promotion: None,
                resources: [("r".parse().unwrap(), State::Online)].into(),
            };
            let nodes = vec![NodeView::new(instance.node.clone(), NodeAvailability::Up)];
            let failures = vec![failure("n1", 500, true), failure("n2", 600, true)];
            let web = GroupView { instances: vec![instance], failures, ..GroupView::default() };
            let view = View { nodes, groups: [("web".parse().unwrap(), web)].into(), ..View::default() };
            Self { state, view, starts: FailedStarts::default() }
        }

        fn web(&mut self) -> &mut GroupView {
            self.view.groups.values_mut().next().unwrap()
        }

        fn set_state(&mut self, state: State) {
            self.web().instances[0].resources.insert("r".parse().unwrap(), state);
        }

        /// The `until` of each command that is due at this second.
        fn poll(&mut self, second: u64) -> Vec<u64> {
            let now = Moment::from_ms(second * 1_000);
            self.starts.update(&self.state, &self.view, now);
            let until = |command| match command {
                Command::ClearFailedStarts { node: NodeId(1), until, .. } => until.unix_ms(),
                other => panic!("{other:?}"),
            };
            self.starts.due_commands(now).into_iter().map(until).collect()
        }
    }

    fn failure(node: &str, at_ms: u64, at_start: bool) -> Failure {
        Failure { resource: "r".parse().unwrap(), node: node.parse().unwrap(), at_ms, at_start }
    }

    #[test]
    fn failed_starts_are_cleared_only_after_an_uninterrupted_run_on_that_node() {
        let mut observed = Observed::new();
        assert!(observed.poll(0).is_empty());
        observed.set_state(State::Starting);
        assert!(observed.poll(20).is_empty());
        observed.set_state(State::Online);
        assert!(observed.poll(21).is_empty() && observed.poll(30).is_empty());
        // The leader has missed the restart, but not the failure.
        observed.web().failures.push(failure("n1", 700, false));
        assert!(observed.poll(31).is_empty() && observed.poll(40).is_empty());
        assert_eq!([41, 42, 43].map(|second| observed.poll(second)), [vec![700], vec![], vec![700]]);
        observed.web().failures.remove(0);
        assert!(observed.poll(44).is_empty() && observed.poll(100).is_empty());
    }

    #[test]
    fn lost_node_blocking_policy_or_older_member_prevents_the_clearing() {
        let obstacles: [fn(&mut Observed); 3] = [
            |it| it.view.nodes[0].availability = NodeAvailability::Down,
            |it| {
                std::sync::Arc::make_mut(&mut it.state.spec).groups[0].resources[0].policy.on_fail =
                    OnFail::Block;
            },
            |it| it.state.nodes.values_mut().for_each(|member| member.protocol.min = 4),
        ];
        for (index, add_obstacle) in obstacles.into_iter().enumerate() {
            let mut observed = Observed::new();
            add_obstacle(&mut observed);
            assert!(observed.poll(0).is_empty() && observed.poll(100).is_empty(), "{index}");
        }
    }
}
