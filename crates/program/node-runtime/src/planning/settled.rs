//! Checks whether all groups run where they should and their replicas have caught up. A rolling OS update waits for
//! this before it changes a node.

use model::desired::{ClusterSpec, GroupSpec};
use planner::{GroupView, InstanceView, State, View};

/// The groups that should be online and that the cluster manages.
fn managed_groups<'a>(
    spec: &'a ClusterSpec,
    view: &'a View,
) -> impl Iterator<Item = (&'a GroupSpec, &'a GroupView)> {
    let groups = spec.groups.iter().filter_map(|group| Some((group, view.groups.get(&group.name)?)));
    groups.filter(|(group, known)| {
        !(view.stopped
            || spec.maintenance
            || known.wanted_offline
            || known.maintenance
            || group.policy.unmanaged)
    })
}

/// Describes a group that is about to change or is changing, or whose replicas have not caught up.
pub fn describe_unsettled(spec: &ClusterSpec, view: &View) -> Option<String> {
    let of_group = |(group, known): (&GroupSpec, &GroupView)| {
        let has_roles = group.policy.clones.is_some_and(|clones| clones.primaries > 0);
        let why = describe_transition(known)
            .or_else(|| describe_replicas(known, group.is_asynchronous()).filter(|_| has_roles))?;
        Some(format!("group {}: {why}", group.name))
    };
    managed_groups(spec, view).find_map(of_group).or_else(|| {
        let plan = planner::plan(spec, view);
        plan.steps.first().map(|step| format!("group {}: an action is pending on {}", step.group, step.node))
    })
}

/// Returns a group that should be online, but has failed and runs nowhere.
pub fn find_failed_group(spec: &ClusterSpec, view: &View) -> Option<String> {
    let has_failed = |(group, known): &(&GroupSpec, &GroupView)| {
        !known.failures.is_empty() && !known.instances.iter().any(|instance| instance.is_running(group))
    };
    managed_groups(spec, view).find(has_failed).map(|(group, _)| group.name.to_string())
}

fn describe_transition(group: &GroupView) -> Option<String> {
    let is_changing = |instance: &&InstanceView| {
        instance.resources.values().any(|state| matches!(state, State::Starting | State::Stopping))
    };
    let instance = group.instances.iter().find(is_changing)?;
    Some(format!("a resource is starting or stopping on {}", instance.node))
}

/// Requires a primary, that every replica replicates, and that one of them can be promoted. Not all of them need to be
/// promotable, because the in-sync set may be smaller than the group, and has no replica if replication is
/// asynchronous.
fn describe_replicas(group: &GroupView, is_asynchronous: bool) -> Option<String> {
    let (primaries, replicas): (Vec<&InstanceView>, Vec<&InstanceView>) =
        group.instances.iter().filter(|instance| instance.owned).partition(|instance| instance.primary);
    let facts = &group.replication;
    if replicas.is_empty() {
        return None;
    }
    if primaries.is_empty() {
        return Some("no instance is primary yet".to_owned());
    }
    let stalled = facts.vetoes.iter().find(|(node, _)| !facts.catching_up.contains(*node));
    if let Some(why) = facts.problems.first().or(stalled.map(|(_, why)| why)) {
        return Some(why.clone());
    }
    let has_successor = replicas.iter().any(|instance| instance.promotion >= Some(0));
    (!has_successor && !is_asynchronous).then(|| "no replica has caught up yet".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn instance(node: &str, primary: bool, promotion: Option<i32>) -> Value {
        json!({"node": node, "owned": true, "primary": primary, "promotion": promotion, "resources": {"db": "online"}})
    }

    fn describe(instances: &[Value], replication: &Value) -> Option<String> {
        let group = json!({"copies": instances, "replication": replication});
        describe_replicas(&serde_json::from_value(group).unwrap(), false)
    }

    #[test]
    fn every_replica_must_replicate_and_one_must_be_promotable() {
        let (primary, current, behind) =
            (instance("n1", true, Some(5)), instance("n2", false, Some(5)), instance("n3", false, None));
        let streaming = json!({"vetoes": {"n3": "n3 is not in sync"}, "catching_up": ["n3"]});
        let cloning = json!({"vetoes": {"n3": "n3 is being cloned"}});
        let all = [primary.clone(), current.clone(), behind.clone()];
        assert_eq!(describe(&all[..1], &json!({})), None, "the only replica's node is drained");
        assert_eq!(describe(&all[..2], &json!({})), None);
        assert_eq!(describe(&all, &streaming), None);
        assert_eq!(describe(&all, &cloning).unwrap(), "n3 is being cloned");
        assert_eq!(describe(&all[..2], &json!({"problems": ["no connection"]})).unwrap(), "no connection");
        assert_eq!(describe(&[primary, behind], &streaming).unwrap(), "no replica has caught up yet");
        assert_eq!(describe(&[current], &json!({})).unwrap(), "no instance is primary yet");
    }

    #[test]
    fn starting_or_stopping_resource_is_a_transition() {
        for (state, is_transition) in
            [("starting", true), ("stopping", true), ("online", false), ("failed", false)]
        {
            let group = json!({"copies": [{"node": "n1", "owned": true, "resources": {"db": state}}]});
            assert_eq!(describe_transition(&serde_json::from_value(group).unwrap()).is_some(), is_transition);
        }
    }
}
