//! Runtime names: the names under which nodes run groups and resources.
//!
//! Cgroups, systemd slices, containers and the state files of agents are named after their resource, and cannot be
//! renamed while it runs. So a rename keeps the runtime name, and each node works on a copy of the database in which
//! the runtime names replace the configured ones.

use crate::name_map::{NameMap, unused_name};
use model::desired::ClusterSpec;
use model::stored::{ClusterState, RuntimeGroup, RuntimeNames};
use model::{GroupName, ResourceName};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

impl NameMap {
    /// The mapping from configured to runtime names.
    pub fn to_runtime(names: &RuntimeNames) -> Self {
        let groups = names.0.iter().map(|(name, runtime)| (name.clone(), runtime.name.clone())).collect();
        Self::new(groups, names.0.iter().map(|(name, runtime)| (name.clone(), runtime.resources.clone())))
    }

    /// The mapping from runtime to configured names.
    pub fn to_configured(names: &RuntimeNames) -> Self {
        Self::to_runtime(names).to_inverse()
    }
}

/// Translates states of the database into runtime names. It keeps what does not change between revisions, and is cheap
/// to clone.
#[derive(Debug, Clone, Default)]
pub struct Translator {
    names: Arc<RuntimeNames>,
    to_runtime: Arc<NameMap>,
    to_configured: Arc<NameMap>,
    /// The configuration that was translated last, and the result.
    spec: Option<(Arc<ClusterSpec>, Arc<ClusterSpec>)>,
}

impl Translator {
    /// Returns `state` with runtime names. The configuration is the same `Arc` for as long as that of `state` is.
    pub fn runtime_state<'s>(&mut self, state: &'s ClusterState) -> Cow<'s, ClusterState> {
        if self.names != state.runtime_names {
            let to_runtime = Arc::new(NameMap::to_runtime(&state.runtime_names));
            let to_configured = Arc::new(to_runtime.to_inverse());
            *self = Self { names: state.runtime_names.clone(), to_runtime, to_configured, spec: None };
        }
        if self.names.is_empty() {
            return Cow::Borrowed(state);
        }
        self.spec.take_if(|(source, _)| !Arc::ptr_eq(source, &state.spec));
        let translate = || {
            (state.spec.clone(), Arc::new(self.to_runtime.rename_spec(&state.spec).without_former_names()))
        };
        let spec = self.spec.get_or_insert_with(translate).1.clone();
        let mut runtime = ClusterState { spec, runtime_names: Arc::default(), ..state.clone() };
        self.to_runtime.rename_records(&mut runtime);
        Cow::Owned(runtime)
    }

    /// The mapping from runtime to configured names, for the state that was translated last.
    pub fn configured_names(&self) -> &NameMap {
        &self.to_configured
    }
}

/// The runtime names after an edit. `state` is the database before it.
pub(crate) fn follow_renames(state: &ClusterState, renames: &NameMap, after: &ClusterSpec) -> RuntimeNames {
    let known = &state.runtime_names.0;
    if renames.is_empty() && known.is_empty() {
        return RuntimeNames::default();
    }
    let former_owners = state.reservations.former_owners.iter().map(|former| &former.group);
    let configured = state.spec.groups.iter().map(|group| &group.name);
    let existing: BTreeMap<GroupName, GroupName> =
        (configured.chain(state.groups.keys()).chain(former_owners))
            .map(|name| (name.clone(), renames.map_group(name)))
            .collect();
    let previous = known.iter().map(|(name, runtime)| (name.clone(), runtime.name.clone())).collect();
    let groups = assign_names(&previous, &existing, after.groups.iter().map(|group| &group.name));
    let former_names: BTreeMap<&GroupName, &GroupName> =
        existing.iter().map(|(old, new)| (new, old)).collect();
    let entries = groups.into_iter().filter_map(|(name, runtime)| {
        // A group that is restored under its last name gets the runtime names of its resources back.
        let is_restored = known.get(&name).is_some_and(|group| group.name == runtime);
        let old = former_names.get(&name).copied().or(is_restored.then_some(&name));
        let resources =
            old.map(|old| follow_resource_renames(state, renames, old, after, &name)).unwrap_or_default();
        (name != runtime || !resources.is_empty())
            .then_some((name, RuntimeGroup { name: runtime, resources }))
    });
    RuntimeNames(entries.collect())
}

/// The runtime names that differ, for the resources of the group whose name changes from `old` to `new`.
fn follow_resource_renames(
    state: &ClusterState,
    renames: &NameMap,
    old: &GroupName,
    after: &ClusterSpec,
    new: &GroupName,
) -> BTreeMap<ResourceName, ResourceName> {
    let previous = state.runtime_names.0.get(old).map(|group| group.resources.clone()).unwrap_or_default();
    if previous.is_empty() && !renames.affects_group(old) {
        return previous;
    }
    let configured = state.spec.group(old).into_iter().flat_map(|group| &group.resources);
    let ownerships = state.groups.get(old).into_iter().flat_map(|record| record.ownerships.values());
    // The needs of an ownership include the removed resources that may still run.
    let running = ownerships.flat_map(|copy| &copy.needs).map(|need| &need.resource);
    let existing = configured.map(|resource| &resource.name).chain(running);
    let existing = existing.map(|name| (name.clone(), renames.map_resource(old, name))).collect();
    let wanted =
        after.group(new).into_iter().flat_map(|group| &group.resources).map(|resource| &resource.name);
    let mut names = assign_names(&previous, &existing, wanted);
    names.retain(|name, runtime| name != runtime);
    names
}

/// Assigns a distinct runtime name to each new name.
///
/// `previous` has the runtime names before the edit, and `existing` maps the former names of all objects that may be
/// running to their new names. These keep their runtime names. An added object gets the runtime name that its name last
/// had, or else its own name, or else an unused one. The runtime names of removed objects are kept until they are needed.
fn assign_names<'n, N: Ord + Clone + Display + FromStr + 'n>(
    previous: &BTreeMap<N, N>,
    existing: &BTreeMap<N, N>,
    configured: impl Iterator<Item = &'n N>,
) -> BTreeMap<N, N> {
    let kept = existing.iter().map(|(old, new)| (new.clone(), previous.get(old).unwrap_or(old).clone()));
    let mut names: BTreeMap<N, N> = kept.collect();
    let mut taken: BTreeSet<N> = names.values().cloned().collect();
    let configured: BTreeSet<&N> = configured.collect();
    let added: Vec<&N> = configured.iter().copied().filter(|name| !names.contains_key(name)).collect();
    for name in added {
        let last = previous.get(name).filter(|_| !existing.contains_key(name));
        let free = last.into_iter().chain([name]).find(|candidate| !taken.contains(*candidate)).cloned();
        let is_taken = |candidate: &N| taken.contains(candidate) || configured.contains(candidate);
        let runtime = free.unwrap_or_else(|| unused_name(name, "new", is_taken));
        taken.insert(runtime.clone());
        names.insert(name.clone(), runtime);
    }
    for (name, runtime) in previous.iter().filter(|(name, _)| !existing.contains_key(*name)) {
        if !names.contains_key(name) && taken.insert(runtime.clone()) {
            names.insert(name.clone(), runtime.clone());
        }
    }
    names
}
