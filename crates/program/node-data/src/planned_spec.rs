//! The part of the cluster configuration that the daemon implements.

use model::desired::ClusterSpec;
use std::borrow::Cow;

/// Returns the cluster configuration without `live_migration`, which this version does not implement. Everything that
/// the daemon plans with, shows or records passes through this function, so that plans and actions agree.
///
/// During a live migration, two nodes would own a resource for a while, but ownership belongs to one node. A plan with
/// such a step would never complete. Without it, the resource is stopped and started like any other. Offline plans
/// made from files alone still include the step.
pub fn spec_without_live_migration(spec: &ClusterSpec) -> Cow<'_, ClusterSpec> {
    let resources = spec.groups.iter().flat_map(|group| &group.resources);
    if !resources.into_iter().any(|resource| resource.policy.live_migration) {
        // The common case, which avoids copying a large configuration for each plan.
        return Cow::Borrowed(spec);
    }
    let mut spec = spec.clone();
    for resource in spec.groups.iter_mut().flat_map(|group| &mut group.resources) {
        resource.policy.live_migration = false;
    }
    Cow::Owned(spec)
}

#[cfg(test)]
mod tests {
    use super::*;
    use planner::{Action, GroupView, InstanceView, NodeAvailability, NodeView, State, Takeover, View};
    use std::collections::BTreeMap;

    #[test]
    fn live_migration_is_planned_as_stop_and_start() {
        let text =
            r#"{"name": "vm", "resources": [{"name": "guest", "type": "dummy", "exclusive": "none"}]}"#;
        let mut spec =
            ClusterSpec { groups: vec![serde_json::from_str(text).unwrap()], ..Default::default() };
        assert!(matches!(spec_without_live_migration(&spec), Cow::Borrowed(_)), "nothing to remove");
        spec.groups[0].resources[0].policy.live_migration = true;
        let node = |name: &str, availability| NodeView::new(name.parse().unwrap(), availability);
        let here = InstanceView {
            node: "n1".parse().unwrap(),
            owned: true,
            takeover: Takeover::Now,
            primary: false,
            chosen: false,
            promotion: None,
            resources: BTreeMap::from([("guest".parse().unwrap(), State::Online)]),
        };
        let known = GroupView { copies: vec![here], ..GroupView::default() };
        let view = View {
            nodes: vec![node("n1", NodeAvailability::Draining), node("n2", NodeAvailability::Up)],
            groups: BTreeMap::from([("vm".parse().unwrap(), known)]),
            ..View::default()
        };
        let actions = |spec: &ClusterSpec| -> Vec<Action> {
            planner::plan(spec, &view).steps.iter().map(|step| step.action).collect()
        };
        assert!(actions(&spec).contains(&Action::Migrate), "the unmodified configuration migrates");
        assert_eq!(
            actions(&spec_without_live_migration(&spec)),
            [Action::Stop, Action::Release, Action::Acquire, Action::Start]
        );
    }
}
