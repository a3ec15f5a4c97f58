//! New resources that may be removed ones in another form.
//!
//! If an edit moves a resource to another group and changes its parameters, nothing shows that it is the same one. A
//! resource that the same edit adds, and that runs the same software, therefore waits until the removed one has stopped.

use crate::likeness::{DataTraits, Likeness, software_of, subjects_of};
use model::desired::{ClusterSpec, Exclusive, ResourceSpec};
use model::stored::{ClusterState, FormerResource, GroupRecord};
use model::{GroupName, ResourceName};
use std::collections::{BTreeMap, BTreeSet};

/// Whether the configuration does not show what the resource controls, and it must not run twice.
fn has_unknown_subject(spec: &ResourceSpec) -> bool {
    spec.exclusive != Exclusive::None && spec.exclusive_claim().is_none()
}

/// The resources of `spec` whose names `other` lacks.
fn resources_only_in<'s>(
    spec: &'s ClusterSpec,
    other: &'s ClusterSpec,
) -> impl Iterator<Item = (&'s GroupName, &'s ResourceSpec)> {
    spec.groups.iter().flat_map(|group| {
        let known = other.group(&group.name).map_or(&[][..], |known| &known.resources);
        let own =
            group.resources.iter().filter(|resource| known.iter().all(|known| known.name != resource.name));
        own.map(|resource| (&group.name, resource))
    })
}

/// Marks the added resources that may replace a removed one, and removes the marks that have served their purpose.
pub(crate) fn mark_replacements(state: &mut ClusterState, before: &ClusterSpec) {
    let (after, revision) = (state.spec.clone(), state.revision.next());
    let pending: BTreeSet<_> =
        state.groups.values().flat_map(|record| &record.former).map(|former| former.as_of).collect();
    state.groups.values_mut().for_each(|record| record.replacements.retain(|_, at| pending.contains(at)));
    let is_owned =
        |group: &GroupName| state.groups.get(group).is_some_and(|record| !record.ownerships.is_empty());
    let removed = resources_only_in(before, &after).filter(|(group, _)| is_owned(group));
    let removed: BTreeSet<String> =
        removed.filter(|(_, spec)| has_unknown_subject(spec)).map(|(_, spec)| software_of(spec)).collect();
    for (group, spec) in resources_only_in(&after, before) {
        let is_moved = spec.policy.renamed_from.as_ref().is_some_and(|former| former.group.is_some());
        if is_moved
            || (!removed.is_empty() && has_unknown_subject(spec) && removed.contains(&software_of(spec)))
        {
            state.groups.entry(group.clone()).or_default().replacements.insert(spec.name.clone(), revision);
        }
    }
}

/// Whether `resource`, whose group has `record`, may be `former` in another form.
pub fn may_replace(record: &GroupRecord, resource: &ResourceSpec, former: &FormerResource) -> bool {
    let is_named =
        resource.policy.renamed_from.as_ref().is_some_and(|name| name.resource == former.spec.name);
    let is_alike =
        || DataTraits::new(resource).compare_with(&DataTraits::new(&former.spec)) == Likeness::Possible;
    record.replacements.get(&resource.name) == Some(&former.as_of)
        && (is_named || (has_unknown_subject(&former.spec) && is_alike()))
}

/// The group that acquires each removed resource, by the resource's former group and name.
pub fn find_moves<'s>(
    before: &'s ClusterSpec,
    after: &'s ClusterSpec,
) -> BTreeMap<(&'s GroupName, &'s ResourceName), &'s GroupName> {
    let added = resources_only_in(after, before);
    let users: BTreeMap<_, _> =
        added.flat_map(|(group, spec)| subjects_of(spec).map(move |it| (it, group))).collect();
    let moves = resources_only_in(before, after).filter_map(|(group, spec)| {
        let target = subjects_of(spec).find_map(|subject| users.get(&subject).copied())?;
        (target != group).then_some(((group, &spec.name), target))
    });
    moves.collect()
}
