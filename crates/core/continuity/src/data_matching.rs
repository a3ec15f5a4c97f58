//! Finds, for each resource of a new configuration, the earlier resources whose data it uses.
//!
//! The rules are applied in order, each to the resources that the earlier ones have left:
//!
//! 1. The resource has the same name and the same data.
//! 2. Its `renamed_from` names the earlier resource.
//! 3. It has the same data, in any group, even if an earlier edit has removed that resource.
//! 4. It has the same name. The data may have been moved by hand.
//! 5. The cautious reading: the edit removes a resource of the same group or with the same software, and the two do
//!    not name different data.

use crate::likeness::{DataTraits, Likeness};
use model::desired::ResourceSpec;
use model::{GroupName, ResourceName};
use std::collections::{BTreeMap, BTreeSet};

/// A resource that uses data.
#[derive(Debug)]
pub(crate) struct DataUser<'s> {
    pub(crate) group: &'s GroupName,
    pub(crate) spec: &'s ResourceSpec,
    /// An earlier edit has removed the resource.
    pub(crate) is_removed: bool,
    /// The resource that its `renamed_from` names, after the renames of this edit.
    pub(crate) moved_from: Option<(GroupName, ResourceName)>,
    traits: DataTraits,
}

impl<'s> DataUser<'s> {
    pub(crate) fn new(group: &'s GroupName, spec: &'s ResourceSpec) -> Self {
        Self { group, spec, is_removed: false, moved_from: None, traits: DataTraits::new(spec) }
    }

    pub(crate) fn likeness_to(&self, other: &Self) -> Likeness {
        self.traits.compare_with(&other.traits)
    }

    pub(crate) fn has_name_of(&self, other: &Self) -> bool {
        self.group == other.group && self.spec.name == other.spec.name
    }
}

/// For each of `targets`, the indexes of the `sources` whose data it may use. Removed sources are ordered oldest first.
pub(crate) fn match_data(sources: &[&DataUser<'_>], targets: &[&DataUser<'_>]) -> Vec<Vec<usize>> {
    let mut matching = Matching {
        sources,
        targets,
        free: (0..sources.len()).collect(),
        found: vec![Vec::new(); targets.len()],
    };
    let configured = sources.iter().enumerate().filter(|(_, source)| !source.is_removed);
    let by_name: BTreeMap<_, _> =
        configured.map(|(at, source)| ((source.group, &source.spec.name), at)).collect();
    let namesake = |target: &DataUser<'_>| by_name.get(&(target.group, &target.spec.name)).copied();
    matching.apply_rule(|_, target| {
        Vec::from_iter(namesake(target).filter(|at| sources[*at].likeness_to(target) == Likeness::Same))
    });
    matching.apply_rule(|matching, target| {
        let Some((group, name)) = &target.moved_from else { return Vec::new() };
        let named = matching.free_sources(|source| source.group == group && source.spec.name == *name);
        Vec::from_iter(named.iter().copied().max_by_key(|at| !sources[*at].is_removed))
    });
    matching.apply_rule(Matching::with_same_data);
    matching.apply_rule(|matching, target| {
        let restored = || {
            let is_alike = |source: &DataUser<'_>| source.likeness_to(target) != Likeness::Different;
            matching.free_sources(|source| source.has_name_of(target) && is_alike(source)).pop()
        };
        Vec::from_iter(namesake(target).filter(|at| matching.free.contains(at)).or_else(restored))
    });
    matching.apply_rule(|matching, target| {
        matching.free_sources(|source| match source.likeness_to(target) {
            _ if source.is_removed => false,
            Likeness::Same | Likeness::Possible => true,
            Likeness::Unlikely => source.group == target.group,
            Likeness::Different => false,
        })
    });
    matching.found
}

struct Matching<'m, 's> {
    sources: &'m [&'m DataUser<'s>],
    targets: &'m [&'m DataUser<'s>],
    /// The sources that no earlier rule has matched.
    free: BTreeSet<usize>,
    found: Vec<Vec<usize>>,
}

impl<'s> Matching<'_, 's> {
    /// Applies a rule to the targets without a match. Several of them may match the same source.
    fn apply_rule(&mut self, rule: impl Fn(&Self, &DataUser<'s>) -> Vec<usize>) {
        for (at, target) in self.targets.iter().enumerate() {
            if self.found[at].is_empty() {
                self.found[at] = rule(self, target);
            }
        }
        for source in self.found.iter().flatten() {
            self.free.remove(source);
        }
    }

    fn free_sources(&self, is_wanted: impl Fn(&DataUser<'s>) -> bool) -> Vec<usize> {
        self.free.iter().copied().filter(|at| is_wanted(self.sources[*at])).collect()
    }

    /// Rule 3. Groups on different nodes can use the same path, so the most similar resources are selected.
    fn with_same_data(&self, target: &DataUser<'s>) -> Vec<usize> {
        let mut found = self.free_sources(|source| source.likeness_to(target) == Likeness::Same);
        let rank = |at: &usize| {
            let source = self.sources[*at];
            let is_defined_alike = source.traits.definition == target.traits.definition;
            (
                !source.is_removed,
                source.has_name_of(target),
                is_defined_alike,
                source.spec.name == target.spec.name,
            )
        };
        let best = found.iter().map(rank).max();
        found.retain(|at| Some(rank(at)) == best);
        match found.last() {
            // A resource that this edit removes may have continued with the data of the removed one.
            Some(&latest) if self.sources[latest].is_removed => {
                let may_have_continued = |source: &DataUser<'s>| {
                    !source.is_removed
                        && source.likeness_to(target) == Likeness::Possible
                        && !self.targets.iter().any(|other| {
                            other.has_name_of(source) || other.likeness_to(source) == Likeness::Same
                        })
                };
                [latest].into_iter().chain(self.free_sources(may_have_continued)).collect()
            }
            _ => found,
        }
    }
}
