//! Lets the location of local data and the replica records follow their resources through an edit.
//!
//! A replica record is moved and never copied, so that a data set has one record. The records of data that no resource
//! uses are kept in [`ClusterState::removed_data`].

use crate::data_matching::{DataUser, match_data};
use crate::likeness::{Likeness, holds_data};
use crate::name_map::NameMap;
use model::desired::{ClusterSpec, GroupSpec, ReplicaTracking, ResourceSpec};
use model::stored::{ClusterState, GroupRecord, OwnershipStage, Rejection, RemovedData, ReplicaRecord};
use model::{GroupName, NodeId, NodeName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The number of removed data sets that are remembered. The oldest are forgotten first.
const REMOVED_DATA_MAX: usize = 1_000;

/// A resource that used data before the edit, with its records.
struct Source<'s> {
    user: DataUser<'s>,
    /// The node on which the resource last ran.
    data_node: Option<NodeId>,
    /// No other node has the data.
    is_local: bool,
    /// The record of a replicated resource. It is the default if the data has never had a primary.
    replicas: Option<ReplicaRecord>,
}

/// Updates the records of `state`, which has the new configuration. `before` has the new names.
pub(crate) fn follow_resources(
    state: &mut ClusterState,
    before: &ClusterSpec,
    renames: &NameMap,
) -> Result<(), Rejection> {
    let (after, removed) = (state.spec.clone(), state.removed_data.clone());
    let mut sources: Vec<Source<'_>> = removed.iter().map(removed_source).collect();
    for group in edited_groups(before, &after) {
        sources.extend(take_sources(state, group));
    }
    let edited: Vec<&GroupSpec> = edited_groups(&after, before).collect();
    let targets: Vec<DataUser<'_>> = edited.iter().flat_map(|group| data_users(group, renames)).collect();
    follow_replicas(state, &mut sources, &targets)?;
    let locations = follow_locations(&mut sources, &targets, &after);
    for group in edited {
        set_data_node(
            state,
            group,
            before.group(&group.name),
            locations.get(&group.name).map_or(&[], Vec::as_slice),
        )?;
    }
    let mut left: Vec<RemovedData> =
        sources.into_iter().filter_map(|source| to_removed(source, &targets)).collect();
    left.drain(..left.len().saturating_sub(REMOVED_DATA_MAX));
    state.removed_data = Arc::new(left);
    Ok(())
}

/// The groups of `spec` that `other` lacks, or has with other resources or instances.
fn edited_groups<'s>(spec: &'s ClusterSpec, other: &'s ClusterSpec) -> impl Iterator<Item = &'s GroupSpec> {
    let is_alike = |one: &GroupSpec, other: &GroupSpec| {
        one.resources == other.resources && one.policy.clones == other.policy.clones
    };
    spec.groups
        .iter()
        .filter(move |group| other.group(&group.name).is_none_or(|other| !is_alike(group, other)))
}

fn data_users<'s>(group: &'s GroupSpec, renames: &NameMap) -> Vec<DataUser<'s>> {
    let to_user = |spec: &'s ResourceSpec| {
        let mut user = DataUser::new(&group.name, spec);
        user.moved_from = spec.policy.renamed_from.as_ref().and_then(|former| {
            let group = former.group.as_ref()?;
            Some((renames.map_group(group), renames.map_resource(group, &former.resource)))
        });
        user
    };
    group.resources.iter().filter(|spec| holds_data(spec)).map(to_user).collect()
}

fn removed_source(data: &RemovedData) -> Source<'_> {
    let mut user = DataUser::new(&data.group, &data.spec);
    user.is_removed = true;
    Source { user, data_node: data.data_node, is_local: true, replicas: data.replicas.clone() }
}

/// The node on which the group's only instance or its primary runs, or ran when the node was lost.
fn writing_node(record: &GroupRecord) -> Option<NodeId> {
    let mut writers =
        record.ownerships.iter().filter(|(_, copy)| copy.primary || record.ownerships.len() == 1);
    writers.next().map(|(node, _)| *node)
}

/// The data users of a group before the edit. Takes the group's replica record out of the database.
fn take_sources<'s>(state: &mut ClusterState, group: &'s GroupSpec) -> Vec<Source<'s>> {
    let record = state.groups.get(&group.name);
    let (data_node, owner) = (record.and_then(|record| record.data_node), record.and_then(writing_node));
    let to_source = |spec: &'s ResourceSpec| {
        let is_local = group.has_local_data(spec);
        let is_replicated = group.replicated_resource().is_some_and(|(own, _)| own.name == spec.name);
        Source {
            user: DataUser::new(&group.name, spec),
            data_node: if is_local { data_node.or(owner) } else { owner.or(data_node) },
            is_local,
            replicas: is_replicated.then(|| state.replicas.remove(&group.name).unwrap_or_default()),
        }
    };
    group.resources.iter().filter(|spec| holds_data(spec)).map(to_source).collect()
}

fn is_replicated(spec: &ClusterSpec, user: &DataUser<'_>) -> bool {
    let replicated = spec.group(user.group).and_then(GroupSpec::replicated_resource);
    replicated.is_some_and(|(own, _)| own.name == user.spec.name)
}

/// Moves each replica record to the group that now replicates its data.
fn follow_replicas(
    state: &mut ClusterState,
    sources: &mut [Source<'_>],
    targets: &[DataUser<'_>],
) -> Result<(), Rejection> {
    let mut sources: Vec<&mut Source<'_>> =
        sources.iter_mut().filter(|source| source.replicas.is_some()).collect();
    let targets: Vec<&DataUser<'_>> =
        targets.iter().filter(|user| is_replicated(&state.spec, user)).collect();
    let found = match_data(&sources.iter().map(|source| &source.user).collect::<Vec<_>>(), &targets);
    let versions: BTreeMap<GroupName, u64> = (sources.iter().filter(|source| !source.user.is_removed))
        .filter_map(|source| Some((source.user.group.clone(), source.replicas.as_ref()?.version)))
        .collect();
    let is_blank = |source: &&mut Source<'_>| source.replicas == Some(ReplicaRecord::default());
    let blank: BTreeSet<usize> = (0..sources.len()).filter(|at| is_blank(&sources[*at])).collect();
    blank.iter().for_each(|at| sources[*at].replicas = None);
    for (target, mut found) in targets.into_iter().zip(found) {
        // Data without a record is matched too, so that its successor does not take the record of other data.
        found.retain(|at| !blank.contains(at));
        let record = match found[..] {
            [] => continue,
            [only] => sources[only].replicas.take(),
            _ => None,
        };
        let Some(mut record) = record else {
            let names: Vec<String> = found.iter().map(|at| path_of(&sources[*at].user)).collect();
            let why = format!(
                "it is unclear whether `{}` continues {}; set `renamed_from = \"GROUP/RESOURCE\"` on the resource \
                 that does, or remove and add resources in separate changes",
                target.spec.name,
                names.join(" or ")
            );
            return Err(Rejection::DataConflict { group: target.group.clone(), why });
        };
        let source = &sources[found[0]].user;
        let is_moved = source.is_removed || source.group != target.group;
        if let Some(replaced) = versions.get(target.group).filter(|_| is_moved) {
            // A request for the group's previous record may be in flight, and must not match this one.
            record.version = record.version.max(replaced + 1);
        }
        state.replicas.insert(target.group.clone(), record);
    }
    Ok(())
}

fn path_of(user: &DataUser<'_>) -> String {
    format!("{}/{}", user.group, user.spec.name)
}

/// Local data that a group needs.
struct DataLocation {
    node: NodeId,
    /// The resource that used the data before the edit.
    path: String,
    /// The group did not depend on this data before the edit.
    is_new: bool,
}

/// Returns the local data of each group, and takes it from the sources that have a certain successor.
fn follow_locations(
    sources: &mut [Source<'_>],
    targets: &[DataUser<'_>],
    after: &ClusterSpec,
) -> BTreeMap<GroupName, Vec<DataLocation>> {
    let known = sources.iter_mut().filter(|source| !source.user.is_removed || source.data_node.is_some());
    let mut sources: Vec<&mut Source<'_>> = known.collect();
    let users: Vec<&DataUser<'_>> = sources.iter().map(|source| &source.user).collect();
    let found = match_data(&users, &targets.iter().collect::<Vec<_>>());
    let (mut locations, mut continued) = (BTreeMap::<GroupName, Vec<DataLocation>>::new(), BTreeSet::new());
    for (target, at) in
        targets.iter().zip(found).flat_map(|(user, all)| all.into_iter().map(move |at| (user, at)))
    {
        let Source { user, data_node, is_local, .. } = &*sources[at];
        let is_continued = match user.likeness_to(target) {
            Likeness::Same => true,
            Likeness::Possible | Likeness::Unlikely => {
                user.has_name_of(target) || target.moved_from.is_some()
            }
            Likeness::Different => false,
        };
        continued.extend(is_continued.then_some(at));
        if let Some(node) = *data_node
            && after.group(target.group).is_some_and(|group| group.has_local_data(target.spec))
        {
            let is_new = user.is_removed || !is_local || user.group != target.group;
            locations.entry(target.group.clone()).or_default().push(DataLocation {
                node,
                path: path_of(user),
                is_new,
            });
        }
    }
    continued.into_iter().for_each(|at| sources[at].data_node = None);
    locations
}

fn machine_name(state: &ClusterState, node: NodeId) -> Option<&NodeName> {
    let former = || state.evicted.get(&node).map(|evicted| &evicted.name);
    state.nodes.get(&node).map(|member| &member.name).or_else(former)
}

/// Whether two node IDs have the same name. A machine that has rejoined under its name still has its data.
pub fn is_same_machine(state: &ClusterState, one: NodeId, other: NodeId) -> bool {
    one == other || machine_name(state, one).is_some_and(|name| machine_name(state, other) == Some(name))
}

/// Records where an edited group has its local data. New data will be on the node that runs the group.
fn set_data_node(
    state: &mut ClusterState,
    group: &GroupSpec,
    before: Option<&GroupSpec>,
    locations: &[DataLocation],
) -> Result<(), Rejection> {
    if locations.iter().any(|location| !is_same_machine(state, location.node, locations[0].node)) {
        return Err(describe_conflict(state, group, locations));
    }
    if group.local_database().is_none() {
        if !group.resources.iter().any(|spec| holds_data(spec) || spec.is_container()) {
            state.groups.get_mut(&group.name).into_iter().for_each(|record| record.data_node = None);
        }
        return Ok(());
    }
    let ownerships = state.groups.get(&group.name).into_iter().flat_map(|record| &record.ownerships);
    let owner =
        ownerships.filter(|(_, copy)| copy.stage == OwnershipStage::Held).map(|(node, _)| *node).next();
    let Some(data_node) = locations.first().map(|location| location.node).or(owner) else {
        state.groups.get_mut(&group.name).into_iter().for_each(|record| record.data_node = None);
        return Ok(());
    };
    let record = state.groups.entry(group.name.clone()).or_default();
    record.data_node = Some(data_node);
    // A move request is consent to leave the data behind, but only the data that the group had at the time.
    if before.and_then(GroupSpec::local_database).is_none()
        || locations.iter().any(|location| location.is_new)
    {
        record.move_target.take_if(|target| *target != data_node);
    }
    Ok(())
}

fn describe_conflict(state: &ClusterState, group: &GroupSpec, locations: &[DataLocation]) -> Rejection {
    let describe = |location: &DataLocation| {
        let node =
            machine_name(state, location.node).map_or_else(|| location.node.to_string(), ToString::to_string);
        format!("that of {} on {node}", location.path)
    };
    let places: BTreeSet<String> = locations.iter().map(describe).collect();
    let why = format!(
        "it would need local data from several nodes ({}); keep the resources in separate groups until `steadfast \
         group move` has brought them to one node, or name the resource that is continued with `renamed_from`",
        Vec::from_iter(places).join(", ")
    );
    Rejection::DataConflict { group: group.name.clone(), why }
}

/// The records of a source that no resource has taken over.
fn to_removed(source: Source<'_>, targets: &[DataUser<'_>]) -> Option<RemovedData> {
    let Source { user, data_node, is_local, mut replicas } = source;
    // A resource that uses the data without the record may write to any replica.
    let uses_data = |target: &DataUser<'_>| match target.likeness_to(&user) {
        Likeness::Same => true,
        Likeness::Possible | Likeness::Unlikely => target.has_name_of(&user),
        Likeness::Different => false,
    };
    if let Some(record) = replicas.as_mut().filter(|_| targets.iter().any(uses_data)) {
        distrust_once(record);
    }
    let (group, spec, data_node) = (user.group.clone(), user.spec.clone(), data_node.filter(|_| is_local));
    (data_node.is_some() || replicas.is_some()).then_some(RemovedData { group, spec, data_node, replicas })
}

fn distrust_once(record: &mut ReplicaRecord) {
    if !record.is_distrusted {
        replication::record::distrust(record);
    }
}

/// Corrects the records that were written before protocol 4, when they did not follow edits.
///
/// The location of data that was added to a running group is recorded. A replica record is distrusted if its data may
/// have been written under another group name: it has no group, or such a record has a later epoch of the same data.
pub fn adopt_earlier_records(state: &mut ClusterState) {
    let ClusterState { spec, groups, replicas, .. } = state;
    for (name, record) in groups.iter_mut().filter(|(_, record)| record.data_node.is_none()) {
        record.data_node =
            spec.group(name).and_then(GroupSpec::local_database).and_then(|_| writing_node(record));
    }
    let tracking = |name: &GroupName| Some(spec.group(name)?.replicated_resource()?.1);
    let orphans = replicas.iter().filter(|(name, _)| tracking(name).is_none());
    let orphans: Vec<_> = orphans.map(|(_, record)| (record.identity.clone(), record.epoch)).collect();
    for (name, record) in replicas {
        let has_primary =
            groups.get(name).is_some_and(|group| group.ownerships.values().any(|copy| copy.primary));
        let later =
            orphans.iter().filter(|(identity, epoch)| *identity == record.identity && *epoch > record.epoch);
        // The replicas of agents have no identity of their own.
        let later =
            later.map(|(_, epoch)| *epoch).max().filter(|_| tracking(name) == Some(ReplicaTracking::BuiltIn));
        if tracking(name).is_none() || (later.is_some() && !has_primary) {
            record.epoch = later.unwrap_or(record.epoch);
            distrust_once(record);
        }
    }
}
