//! The timers of `failback_delay`: a group fails back only after the same placement has been better for that long.
//!
//! The planner has no memory, so the leader asks it where the groups would run without their delays, and keeps the time
//! at which each answer last changed. The timers are not replicated: a new leader starts them again.

use model::desired::{ClusterSpec, Failback};
use model::{GroupName, Moment, NodeName};
use planner::View;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The nodes of a group, each with whether its instance is a primary.
type Placement = BTreeSet<(NodeName, bool)>;

/// The running timers, by group.
#[derive(Debug, Default)]
pub(super) struct FailbackTimers(BTreeMap<GroupName, Timer>);

#[derive(Debug)]
struct Timer {
    target: Placement,
    since: Moment,
    delay: Duration,
    /// The planner has been told that the delay is over.
    is_due: bool,
}

impl FailbackTimers {
    /// Whether a delay has elapsed since the last update.
    pub(super) fn has_elapsed(&self, now: Moment) -> bool {
        self.0.values().any(|timer| !timer.is_due && now.since(timer.since) >= timer.delay)
    }

    /// Starts and cancels timers, and sets [`View::failback_due`].
    pub(super) fn update(&mut self, spec: &ClusterSpec, view: &mut View, now: Moment) {
        let groups = spec.groups.iter().filter(|group| group.failback != Failback::Never);
        let delays: BTreeMap<&GroupName, u64> =
            groups.filter_map(|group| Some((&group.name, group.policy.failback_delay_ms?))).collect();
        let previous = std::mem::take(&mut self.0);
        if delays.is_empty() {
            return;
        }
        view.failback_due = delays.keys().map(|name| (*name).clone()).collect();
        for report in planner::plan(spec, view).report.groups {
            let Some(delay) = delays.get(&report.group).copied().map(Duration::from_millis) else { continue };
            let target: Placement = report.places.into_iter().map(|at| (at.node, at.primary)).collect();
            if current_placement(view, &report.group).is_some_and(|current| current != target) {
                let running = previous.get(&report.group).filter(|timer| timer.target == target);
                let since = running.map_or(now, |timer| timer.since);
                self.0
                    .insert(report.group, Timer { target, since, delay, is_due: now.since(since) >= delay });
            }
        }
        view.failback_due.retain(|name| self.0.get(name).is_some_and(|timer| timer.is_due));
    }
}

/// The placement of a group; `None` if no node owns it.
fn current_placement(view: &View, group: &GroupName) -> Option<Placement> {
    let owned = view.groups.get(group)?.instances.iter().filter(|instance| instance.owned);
    let placement: Placement = owned.map(|instance| (instance.node.clone(), instance.primary)).collect();
    Some(placement).filter(|placement| !placement.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::desired::{Effect, Exclusive, GroupPolicy, GroupSpec, ResourceSpec, Rule};
    use planner::{NodeAvailability, NodeView};

    /// A group that prefers n1 and runs only where the check `alive` passes.
    fn spec(failback_delay_ms: Option<u64>) -> ClusterSpec {
        let node = [("alive".to_owned(), "ok".parse().unwrap())].into();
        let rules = vec![Rule { node, when: Default::default(), primary: false, then: Effect::Only }];
        let resource = ResourceSpec {
            name: "app".parse().unwrap(),
            kind: "dummy".parse().unwrap(),
            depends_on: Vec::new(),
            exclusive: Exclusive::None,
            policy: Default::default(),
            parameters: BTreeMap::new(),
        };
        let group = GroupSpec {
            name: "web".parse().unwrap(),
            description: None,
            preferred_owners: vec!["n1".parse().unwrap()],
            possible_owners: Vec::new(),
            anti_affinity: Vec::new(),
            failback: Failback::Immediate,
            policy: GroupPolicy { rules, failback_delay_ms, ..GroupPolicy::default() },
            resources: vec![resource],
        };
        ClusterSpec { groups: vec![group], ..ClusterSpec::default() }
    }

    /// The group runs on n2, and the nodes have these results; an empty one is pending.
    fn view(results: [&str; 2]) -> View {
        let with_results = |results: [&str; 2]| -> Vec<NodeView> {
            let node = |(name, result): (&str, &str)| {
                let mut node = NodeView::new(name.parse().unwrap(), NodeAvailability::Up);
                match result {
                    "" => node.pending_checks.push("alive".to_owned()),
                    _ => node.attributes.extend([("alive".to_owned(), result.to_owned())]),
                }
                node
            };
            ["n1", "n2"].into_iter().zip(results).map(node).collect()
        };
        let start = View { nodes: with_results(["failed", "ok"]), ..View::default() };
        View { nodes: with_results(results), ..planner::foresight::settled_view(&spec(None), &start) }
    }

    fn owner(spec: &ClusterSpec, view: &View) -> String {
        planner::plan(spec, view).report.groups[0].places[0].node.to_string()
    }

    #[test]
    fn group_fails_back_only_after_an_uninterrupted_delay() {
        let (spec, mut timers) = (spec(Some(10_000)), FailbackTimers::default());
        for (ms, result, has_elapsed, expected) in [
            (0, "ok", false, "n2"),
            (9_000, "failed", false, "n2"),
            (11_000, "ok", false, "n2"),
            (20_999, "ok", false, "n2"),
            (21_000, "ok", true, "n1"),
            (21_100, "ok", false, "n1"),
        ] {
            let (mut view, now) = (view([result, "ok"]), Moment::from_ms(ms));
            assert_eq!(timers.has_elapsed(now), has_elapsed, "{ms}");
            timers.update(&spec, &mut view, now);
            assert_eq!(owner(&spec, &view), expected, "{ms}");
        }
    }

    #[test]
    fn delay_does_not_postpone_a_failover() {
        let (spec, mut view) = (spec(Some(10_000)), view(["ok", "failed"]));
        FailbackTimers::default().update(&spec, &mut view, Moment::from_ms(0));
        assert_eq!(owner(&spec, &view), "n1");
    }

    #[test]
    fn pending_check_neither_attracts_nor_evicts_a_group() {
        let mut spec = spec(None);
        assert_eq!(owner(&spec, &view(["ok", ""])), "n2");
        assert_eq!(owner(&spec, &view(["ok", "ok"])), "n1");
        spec.groups[0].policy.rules[0].then = Effect::Score(1);
        assert_eq!(owner(&spec, &view(["", "ok"])), "n2");
    }
}
