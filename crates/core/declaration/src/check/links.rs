//! Resolves references between groups and reports references to unknown groups.
//!
//! The other checks between groups use the result, in which each name is replaced by the group's index in
//! the file.

use crate::findings::Findings;
use crate::place::{Located, Span};
use crate::read::LocatedGroup;
use model::GroupName;
use model::desired::Target;
use std::collections::BTreeMap;

/// A reference from a group to another.
pub(super) struct Link<'g> {
    /// The index of the referenced group.
    pub(super) to: usize,
    /// Whether the reference is to the group's primary.
    pub(super) primary: bool,
    /// The span of the reference.
    pub(super) span: &'g Span,
}

/// All references between groups. Each field is a configuration key, indexed by the referring group.
#[derive(Default)]
pub(super) struct Links<'g> {
    pub(super) anti_affinity: Vec<Vec<Link<'g>>>,
    pub(super) runs_with: Vec<Vec<Link<'g>>>,
    pub(super) reads_from: Vec<Vec<Link<'g>>>,
    pub(super) never_with: Vec<Vec<Link<'g>>>,
    pub(super) near: Vec<Vec<Link<'g>>>,
    pub(super) start_after: Vec<Vec<Link<'g>>>,
    pub(super) prefer_after: Vec<Vec<Link<'g>>>,
}

/// A map from group names to indexes.
pub(super) struct GroupIndex<'g> {
    index_of: BTreeMap<&'g GroupName, usize>,
    /// Whether every group has a valid name.
    pub(super) all_known: bool,
}

impl<'g> GroupIndex<'g> {
    pub(super) fn new(groups: &'g [LocatedGroup]) -> Self {
        let mut index_of = BTreeMap::new();
        for (index, name) in
            groups.iter().enumerate().filter_map(|(at, group)| Some((at, group.name.as_ref()?)))
        {
            index_of.entry(&name.value).or_insert(index);
        }
        Self { index_of, all_known: groups.iter().all(|group| group.name.is_some()) }
    }

    pub(super) fn position_of(&self, name: &GroupName) -> Option<usize> {
        self.index_of.get(name).copied()
    }

    /// Returns the index of the group that `referrer` names in `key`. Reports an error if there is none.
    pub(super) fn find(
        &self,
        referrer: &str,
        key: &str,
        name: &GroupName,
        span: &Span,
        findings: &mut Findings<'_>,
    ) -> Option<usize> {
        let found = self.position_of(name);
        // If a group has an invalid name, the reference may be to that group.
        if found.is_none() && self.all_known {
            let message =
                format!("`{key}` of {referrer} refers to `{name}`, but there is no such group in the file");
            let valid = self.index_of.keys().map(|name| name.as_str());
            findings.error_near(span, message, name.as_str(), valid);
        }
        found
    }
}

/// Resolves all references. A reference from a group to itself is an error and produces no link.
pub(super) fn resolve_links<'g>(groups: &'g [LocatedGroup], findings: &mut Findings<'_>) -> Links<'g> {
    let names = GroupIndex::new(groups);
    let mut links = Links::default();
    for (index, group) in groups.iter().enumerate() {
        let mut reader = LinkResolver { names: &names, groups, group, index, findings };
        let policy = &group.policy;
        links.anti_affinity.push(reader.resolve_names(
            "anti_affinity",
            "have anti-affinity with itself",
            &group.anti_affinity,
        ));
        links.runs_with.push(reader.targets("runs_with", "run with itself", &policy.runs_with));
        links.reads_from.push(reader.resolve_names(
            "reads_from",
            "read from itself",
            policy.reads_from.as_slice(),
        ));
        links.never_with.push(reader.targets("never_with", "exclude itself", &policy.never_with));
        links.near.push(reader.targets("near", "be near itself", &policy.near));
        let start_after = policy.start_after.iter().flat_map(|entry| entry.names());
        links.start_after.push(reader.targets("start_after", "start after itself", start_after));
        links.prefer_after.push(reader.resolve_names(
            "prefer_after",
            "start after itself",
            &policy.prefer_after,
        ));
    }
    links
}

/// Resolves the references of one group.
struct LinkResolver<'r, 'g, 't> {
    names: &'r GroupIndex<'g>,
    groups: &'g [LocatedGroup],
    group: &'g LocatedGroup,
    index: usize,
    findings: &'r mut Findings<'t>,
}

impl<'g> LinkResolver<'_, 'g, '_> {
    fn resolve_names(
        &mut self,
        key: &str,
        self_reference: &str,
        named: &'g [Located<GroupName>],
    ) -> Vec<Link<'g>> {
        named.iter().filter_map(|at| self.resolve(key, self_reference, &at.value, false, &at.span)).collect()
    }

    fn targets(
        &mut self,
        key: &str,
        self_reference: &str,
        named: impl IntoIterator<Item = &'g Located<Target>>,
    ) -> Vec<Link<'g>> {
        let resolve = |at: &'g Located<Target>| {
            self.resolve(key, self_reference, &at.value.group, at.value.primary, &at.span)
        };
        named.into_iter().filter_map(resolve).collect()
    }

    fn resolve(
        &mut self,
        key: &str,
        self_reference: &str,
        name: &GroupName,
        primary: bool,
        span: &'g Span,
    ) -> Option<Link<'g>> {
        let referrer = self.group.label();
        if self.group.name.as_ref().is_some_and(|own| own.value == *name) {
            self.findings.error(span, format!("{referrer} cannot {self_reference}"));
            return None;
        }
        let to = self.names.find(&referrer, key, name, span, self.findings)?;
        if to == self.index {
            return None;
        }
        let clones = self.groups[to].policy.clones.as_ref();
        if primary && clones.is_none_or(|clones| clones.value.primaries == 0) {
            let message = format!(
                "`{key}` of {referrer} refers to `{name}:primary`, but group `{name}` has no primary: set `primaries` \
                 in its `[group.clones]`"
            );
            self.findings.error_with(span, message, Some(name.to_string()));
        }
        Some(Link { to, primary, span })
    }
}
