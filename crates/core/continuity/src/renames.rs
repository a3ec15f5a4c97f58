//! Recognizes the groups and resources that an edit renames.
//!
//! The same rules apply to the groups of a configuration, and to the resources of a group:
//!
//! 1. `renamed_from` decides. It has no effect once it is applied, so it can stay in the file.
//! 2. An edit that removes such a key together with its rename, as a rollback does, is the reverse rename, unless one of
//!    the two objects has a closer counterpart.
//! 3. Otherwise an object that keeps its name is the same object.
//! 4. A removed and an added object are the same if they are defined alike, or else control the same thing, and
//!    neither has another such counterpart.

use crate::likeness::{Subject, definition_of, subjects_of};
use crate::name_map::{NameMap, unused_name};
use model::desired::{ClusterSpec, GroupSpec, ResourceSpec};
use model::{GroupName, ResourceName};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::str::FromStr;

/// The renames between two configurations.
#[derive(Debug, Clone, Default)]
pub struct Renames {
    groups: BTreeMap<GroupName, GroupName>,
    /// By the former name of the group.
    resources: BTreeMap<GroupName, BTreeMap<ResourceName, ResourceName>>,
    name_map: NameMap,
}

impl Renames {
    /// Finds the renames that lead from `before` to `after`.
    pub fn find(before: &ClusterSpec, after: &ClusterSpec) -> Self {
        let groups = pair_objects(&before.groups, &after.groups);
        let group_names = with_displaced(&groups, &before.groups, &after.groups);
        let (mut resources, mut resource_names) = (BTreeMap::new(), Vec::new());
        for old in &before.groups {
            let Some(new) = after.group(group_names.get(&old.name).unwrap_or(&old.name)) else { continue };
            let pairs = pair_objects(&old.resources, &new.resources);
            if !pairs.is_empty() {
                resource_names
                    .push((old.name.clone(), with_displaced(&pairs, &old.resources, &new.resources)));
                resources.insert(old.name.clone(), pairs);
            }
        }
        Self { groups, resources, name_map: NameMap::new(group_names, resource_names) }
    }

    /// The former and the new name of each renamed group.
    pub fn renamed_groups(&self) -> impl Iterator<Item = (&GroupName, &GroupName)> {
        self.groups.iter()
    }

    /// For each renamed resource: the new name of its group, its former name and its new name.
    pub fn renamed_resources(&self) -> impl Iterator<Item = (&GroupName, &ResourceName, &ResourceName)> {
        self.resources.iter().flat_map(|(group, pairs)| {
            let group = self.groups.get(group).unwrap_or(group);
            pairs.iter().map(move |(old, new)| (group, old, new))
        })
    }

    /// The mapping from former to new names. A removed object whose name another one takes is mapped to an unused name.
    pub fn name_map(&self) -> &NameMap {
        &self.name_map
    }
}

/// A group or a resource.
trait Object: PartialEq {
    type Name: Ord + Clone + Display + FromStr;

    fn name(&self) -> &Self::Name;

    fn renamed_from(&self) -> Option<&Self::Name>;

    /// The resource itself, or the resources of the group.
    fn resources(&self) -> &[ResourceSpec];

    /// Settings that distinguish objects with the same resources.
    fn details(&self) -> String;
}

impl Object for GroupSpec {
    type Name = GroupName;

    fn name(&self) -> &GroupName {
        &self.name
    }

    fn renamed_from(&self) -> Option<&GroupName> {
        self.policy.renamed_from.as_ref()
    }

    fn resources(&self) -> &[ResourceSpec] {
        &self.resources
    }

    fn details(&self) -> String {
        let names: Vec<_> = self.resources.iter().map(|resource| &resource.name).collect();
        format!("{names:?} {:?} {:?} {:?}", self.description, self.preferred_owners, self.possible_owners)
    }
}

impl Object for ResourceSpec {
    type Name = ResourceName;

    fn name(&self) -> &ResourceName {
        &self.name
    }

    fn renamed_from(&self) -> Option<&ResourceName> {
        let former = self.policy.renamed_from.as_ref()?;
        former.group.is_none().then_some(&former.resource)
    }

    fn resources(&self) -> &[ResourceSpec] {
        std::slice::from_ref(self)
    }

    fn details(&self) -> String {
        format!("{:?}", self.policy.instance_name)
    }
}

fn definitions(object: &impl Object) -> Vec<String> {
    let mut all: Vec<String> = object.resources().iter().map(definition_of).collect();
    all.sort();
    all
}

fn subjects(object: &impl Object) -> Vec<Subject> {
    object.resources().iter().flat_map(subjects_of).collect()
}

/// The number of definitions and subjects that two objects share.
fn count_common<O: Object>(one: &O, other: &O) -> usize {
    fn count_shared<T: Ord>(one: Vec<T>, other: Vec<T>) -> usize {
        BTreeSet::from_iter(one).intersection(&BTreeSet::from_iter(other)).count()
    }
    count_shared(definitions(one), definitions(other)) + count_shared(subjects(one), subjects(other))
}

/// The new name of each renamed object.
fn pair_objects<O: Object>(before: &[O], after: &[O]) -> BTreeMap<O::Name, O::Name> {
    if before == after {
        return BTreeMap::new();
    }
    let (old, new) = (index_by_name(before), index_by_name(after));
    let mut pairs = pair_by_key(&old, &new);
    pair_rest(&mut pairs, &old, &new, |object| vec![(definitions(object), object.details())]);
    pair_rest(&mut pairs, &old, &new, |object| vec![definitions(object)]);
    pair_rest(&mut pairs, &old, &new, subjects);
    pairs
}

type Index<'o, O> = BTreeMap<&'o <O as Object>::Name, &'o O>;

fn index_by_name<O: Object>(objects: &[O]) -> Index<'_, O> {
    objects.iter().map(|object| (object.name(), object)).collect()
}

/// Rules 1 and 2.
fn pair_by_key<O: Object>(old: &Index<'_, O>, new: &Index<'_, O>) -> BTreeMap<O::Name, O::Name> {
    let forward = new.values().filter_map(|object| {
        let former = old.get(object.renamed_from()?)?;
        let is_applied = old.get(object.name()).is_some_and(|namesake| {
            namesake.renamed_from() == object.renamed_from()
                || count_common(*namesake, object) > count_common(*former, object)
        });
        // The object was renamed again, and the key of its earlier rename now names another object.
        let is_left_over = old.values().any(|other| {
            other.renamed_from() == object.renamed_from()
                && !new.contains_key(other.name())
                && count_common(*other, object) > count_common(*former, object)
        });
        (!is_applied && !is_left_over).then_some((former.name(), object.name()))
    });
    let reverse = old.values().filter_map(|object| {
        let restored = new.get(object.renamed_from()?)?;
        let (own, rival) = (new.get(object.name()), old.get(restored.name()));
        let common = count_common(*object, restored);
        let is_reversed = own.is_none_or(|own| {
            own.renamed_from() != object.renamed_from() && count_common(*object, own) < common
        }) && rival.is_none_or(|rival| count_common(*rival, restored) < common);
        let is_diverted = || {
            has_closer_counterpart(*object, common, new, old)
                || has_closer_counterpart(*restored, common, old, new)
        };
        // The search is linear, and a plain rollback does not need it.
        let is_certain = || definitions(*object) == definitions(*restored) || !is_diverted();
        (is_reversed && is_certain()).then_some((object.name(), restored.name()))
    });
    let (mut pairs, mut targets) = (BTreeMap::new(), BTreeSet::new());
    for (from, to) in forward.chain(reverse) {
        if from != to && !pairs.contains_key(from) && targets.insert(to) {
            pairs.insert(from.clone(), to.clone());
        }
    }
    pairs
}

/// Whether an object that only `others` names has more than `common` in common with `object`, which is one of `own`.
fn has_closer_counterpart<O: Object>(
    object: &O,
    common: usize,
    others: &Index<'_, O>,
    own: &Index<'_, O>,
) -> bool {
    others.values().any(|other| !own.contains_key(other.name()) && count_common(object, other) > common)
}

/// Rule 4: pairs the removed and added objects that share a key only with each other.
fn pair_rest<O: Object, K: Ord>(
    pairs: &mut BTreeMap<O::Name, O::Name>,
    old: &Index<'_, O>,
    new: &Index<'_, O>,
    keys_of: impl Fn(&O) -> Vec<K>,
) {
    let targets: BTreeSet<O::Name> = pairs.values().cloned().collect();
    let is_free = |name: &O::Name| !new.contains_key(name) || targets.contains(name);
    let removed: Vec<&O> =
        old.values().copied().filter(|it| !pairs.contains_key(it.name()) && is_free(it.name())).collect();
    let is_new = |name: &O::Name| !old.contains_key(name) || pairs.contains_key(name);
    let added: Vec<&O> =
        new.values().copied().filter(|it| !targets.contains(it.name()) && is_new(it.name())).collect();
    if removed.is_empty() || added.is_empty() {
        return;
    }
    let (removed, added) = (KeyIndex::new(&removed, &keys_of), KeyIndex::new(&added, &keys_of));
    for from in removed.keys.keys() {
        let to = removed.only_counterpart(from, &added);
        if let Some(to) = to.filter(|to| added.only_counterpart(to, &removed) == Some(from)) {
            pairs.insert(from.clone(), to.clone());
        }
    }
}

/// The keys of objects, and the objects with each key.
struct KeyIndex<N, K> {
    keys: BTreeMap<N, Vec<K>>,
    objects: BTreeMap<K, BTreeSet<N>>,
}

impl<N: Ord + Clone, K: Ord> KeyIndex<N, K> {
    fn new<O: Object<Name = N>>(objects: &[&O], keys_of: impl Fn(&O) -> Vec<K>) -> Self {
        let mut index = Self { keys: BTreeMap::new(), objects: BTreeMap::new() };
        for object in objects.iter().filter(|object| !object.resources().is_empty()) {
            index.keys.insert(object.name().clone(), keys_of(object));
            for key in keys_of(object) {
                index.objects.entry(key).or_default().insert(object.name().clone());
            }
        }
        index
    }

    /// The object in `other` that shares a key with `name`, if there is exactly one.
    fn only_counterpart<'o>(&self, name: &N, other: &'o Self) -> Option<&'o N> {
        let mut all = self.keys.get(name)?.iter().filter_map(|key| other.objects.get(key)).flatten();
        let first = all.next()?;
        all.all(|next| next == first).then_some(first)
    }
}

/// Adds an unused name for each removed object whose name a renamed one takes. It may still be running.
fn with_displaced<O: Object>(
    pairs: &BTreeMap<O::Name, O::Name>,
    before: &[O],
    after: &[O],
) -> BTreeMap<O::Name, O::Name> {
    let mut all = pairs.clone();
    let old: BTreeSet<&O::Name> = before.iter().map(O::name).collect();
    let mut taken: BTreeSet<O::Name> =
        before.iter().chain(after).map(|object| object.name().clone()).collect();
    for name in pairs.values().filter(|name| old.contains(name) && !pairs.contains_key(*name)) {
        let unused = unused_name(name, "removed", |candidate| taken.contains(candidate));
        taken.insert(unused.clone());
        all.insert(name.clone(), unused);
    }
    all
}
