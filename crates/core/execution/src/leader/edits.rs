//! Detects edits of the cluster configuration.
//!
//! Every node tracks them, so that the next leader knows them if the current one is lost at that moment.

use continuity::NameMap;
use model::desired::{ClusterSpec, GroupSpec};
use model::stored::{ClusterState, RuntimeNames};
use model::{Generation, GroupName, Revision};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The groups that an edit affects, by runtime name. A rename affects none.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Edit {
    /// The existing groups whose resources or policy differ.
    pub(super) changed: Vec<GroupName>,
    /// The groups that are new or have a new resource.
    pub(super) extended: Vec<GroupName>,
}

/// Compares each configuration with the previous one.
#[derive(Debug, Default)]
pub(super) struct EditDetector {
    known: Option<Configuration>,
}

#[derive(Debug)]
struct Configuration {
    /// [`ClusterState::requested`], which every edit advances.
    requested: Revision,
    spec: Arc<ClusterSpec>,
    names: Arc<RuntimeNames>,
}

impl Configuration {
    fn of(state: &ClusterState) -> Self {
        Self { requested: state.requested, spec: state.spec.clone(), names: state.runtime_names.clone() }
    }

    fn runtime_spec(&self) -> ClusterSpec {
        NameMap::to_runtime(&self.names).rename_spec(&self.spec).without_former_names()
    }
}

impl EditDetector {
    /// The edits since the previous call. In the first state, the groups that have never had an owner count as new.
    pub(super) fn observe(&mut self, state: &ClusterState) -> Edit {
        if self.known.as_ref().is_some_and(|known| known.requested == state.requested) {
            return Edit::default();
        }
        match self.known.replace(Configuration::of(state)) {
            None => Edit { changed: Vec::new(), extended: list_never_owned(state) },
            Some(before) if Arc::ptr_eq(&before.spec, &state.spec) => Edit::default(),
            Some(before) => compare(&before.runtime_spec(), &Configuration::of(state).runtime_spec()),
        }
    }
}

fn list_never_owned(state: &ClusterState) -> Vec<GroupName> {
    let is_new = |name: &&GroupName| state.groups.get(*name).is_none_or(|it| it.generation == Generation(0));
    let names = state.spec.groups.iter().map(|group| &group.name).filter(is_new);
    names.map(|name| state.runtime_names.runtime_group(name).clone()).collect()
}

fn compare(before: &ClusterSpec, after: &ClusterSpec) -> Edit {
    let earlier: BTreeMap<&GroupName, &GroupSpec> = before.groups.iter().map(|it| (&it.name, it)).collect();
    let mut edit = Edit::default();
    for group in &after.groups {
        let previous = earlier.get(&group.name);
        if previous.is_some_and(|it| it.resources != group.resources || it.policy != group.policy) {
            edit.changed.push(group.name.clone());
        }
        if previous.is_none_or(|previous| has_new_resource(previous, group)) {
            edit.extended.push(group.name.clone());
        }
    }
    edit
}

fn has_new_resource(before: &GroupSpec, after: &GroupSpec) -> bool {
    after.resources.iter().any(|resource| before.resources.iter().all(|it| it.name != resource.name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Each group has the resources `r0`, `r1` and so on, with these values of a parameter.
    fn state(requested: u64, groups: &[(&str, &[u32])]) -> ClusterState {
        let resource = |(index, value): (usize, &u32)| {
            let name = format!("r{index}");
            json!({"name": name, "type": "dummy", "exclusive": "none", "parameters": {"n": value}})
        };
        let group = |(name, values): &(&str, &[u32])| {
            let resources = Vec::from_iter(values.iter().enumerate().map(resource));
            serde_json::from_value(json!({"name": name, "resources": resources})).unwrap()
        };
        let spec = ClusterSpec { groups: groups.iter().map(group).collect(), ..ClusterSpec::default() };
        ClusterState { requested: Revision(requested), spec: spec.into(), ..ClusterState::default() }
    }

    fn edit(changed: &[&str], extended: &[&str]) -> Edit {
        let parse = |names: &[&str]| names.iter().map(|name| name.parse().unwrap()).collect();
        Edit { changed: parse(changed), extended: parse(extended) }
    }

    #[test]
    fn changed_groups_are_distinguished_from_groups_with_new_resources() {
        let mut detector = EditDetector::default();
        detector.observe(&state(1, &[("web", &[1])]));
        assert_eq!(detector.observe(&state(2, &[("web", &[1])])), edit(&[], &[]));
        assert_eq!(detector.observe(&state(3, &[("web", &[2])])), edit(&["web"], &[]));
        assert_eq!(detector.observe(&state(4, &[("web", &[2]), ("db", &[1])])), edit(&[], &["db"]));
        assert_eq!(detector.observe(&state(5, &[("web", &[2, 1]), ("db", &[1])])), edit(&["web"], &["web"]));
        assert_eq!(detector.observe(&state(6, &[("web", &[2])])), edit(&["web"], &[]));
    }

    #[test]
    fn restarted_daemon_treats_groups_that_never_had_an_owner_as_new() {
        let mut first = state(1, &[("web", &[1]), ("db", &[1])]);
        first.groups.entry("web".parse().unwrap()).or_default().generation = Generation(1);
        assert_eq!(EditDetector::default().observe(&first), edit(&[], &["db"]));
    }
}
