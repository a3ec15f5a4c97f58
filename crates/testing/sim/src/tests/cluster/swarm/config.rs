//! The cluster configuration as an administrator edits it, and its text. The product sees only the text.

use super::asset::{Asset, Kind};
use model::desired::Profile;
use std::collections::BTreeSet;
use std::fmt::Write as _;

/// The start and stop timeouts of every resource, in seconds.
const START_TIMEOUT_S: u64 = 9;
const STOP_TIMEOUT_S: u64 = 7;

/// A name in the configuration.
pub(super) type Name = &'static str;

/// There are few names, so that edits often reuse them.
pub(super) const GROUP_NAMES: [Name; 6] = ["a", "b", "c", "d", "e", "f"];
pub(super) const RESOURCE_NAMES: [Name; 4] = ["p", "q", "r", "s"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Resource {
    pub(super) name: Name,
    pub(super) renamed_from: Option<Name>,
    pub(super) asset: Asset,
    /// Selects the value of a parameter that does not identify the asset.
    pub(super) is_variant: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) name: Name,
    pub(super) renamed_from: Option<Name>,
    /// The group that this one runs with and starts after; for a clone, its primary.
    pub(super) follows: Option<Name>,
    /// The index of the preferred host.
    pub(super) preferred_host: Option<usize>,
    pub(super) resources: Vec<Resource>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Config {
    pub(super) profile: Profile,
    pub(super) groups: Vec<Group>,
}

impl Group {
    pub(super) fn assets(&self) -> impl Iterator<Item = Asset> {
        self.resources.iter().map(|resource| resource.asset)
    }

    pub(super) fn count(&self, kind: Kind) -> usize {
        self.assets().filter(|asset| asset.kind == kind).count()
    }

    pub(super) fn is_clone(&self) -> bool {
        self.assets().any(|asset| asset.kind.is_clone())
    }
}

impl Config {
    pub(super) fn assets(&self) -> impl Iterator<Item = Asset> {
        self.groups.iter().flat_map(Group::assets)
    }

    pub(super) fn group(&self, name: &str) -> Option<&Group> {
        self.groups.iter().find(|group| group.name == name)
    }

    pub(super) fn group_of(&self, asset: Asset) -> Option<&Group> {
        self.groups.iter().find(|group| group.assets().any(|own| own == asset))
    }

    /// Returns `group`, followed by the groups that it runs with, directly or transitively.
    pub(super) fn chain<'c>(&'c self, group: &'c Group) -> impl Iterator<Item = &'c Group> {
        std::iter::successors(Some(group), |group| self.group(group.follows?)).take(self.groups.len() + 1)
    }

    /// Returns the group at the end of the chain of the asset's group.
    pub(super) fn root_of(&self, asset: Asset) -> Option<&Group> {
        self.chain(self.group_of(asset)?).last()
    }

    /// Returns whether all groups can run at once, and the configuration shows where all data is. A database in a group
    /// with a volume would declare its data to be on that volume.
    pub(super) fn is_satisfiable(&self) -> bool {
        let is_valid = |group: &Group| {
            let has_local_data = self.chain(group).any(|group| group.count(Kind::Database) > 0);
            let is_valid_clone = group.resources.len() == 1 && group.follows.is_none();
            !group.resources.is_empty()
                && (!group.is_clone() || is_valid_clone)
                && self.chain(group).last().is_some_and(|root| root.follows.is_none())
                && !(has_local_data && group.follows.is_some())
                && (!has_local_data || group.count(Kind::Database) + group.count(Kind::Volume) == 1)
        };
        let distinct: BTreeSet<Asset> = self.assets().collect();
        !self.groups.is_empty() && distinct.len() == self.assets().count() && self.groups.iter().all(is_valid)
    }

    pub(super) fn remove_rename_keys(&mut self) {
        for group in &mut self.groups {
            group.renamed_from = None;
            group.resources.iter_mut().for_each(|resource| resource.renamed_from = None);
        }
    }

    pub(super) fn to_toml(&self) -> String {
        let mut text = format!("[cluster]\nname = 'c'\nprofile = '{}'\n", self.profile);
        let mut line = |line: String| writeln!(text, "{line}").unwrap();
        for group in &self.groups {
            line(format!("[[group]]\nname = '{}'\nfailovers = '50 in 1h'", group.name));
            group.renamed_from.inspect(|old| line(format!("renamed_from = '{old}'")));
            group.preferred_host.inspect(|host| line(format!("preferred_owners = ['n{}']", host + 1)));
            if let Some(other) = group.follows.and_then(|name| self.group(name)) {
                let target = format!("{}{}", other.name, if other.is_clone() { ":primary" } else { "" });
                line(format!("runs_with = ['{target}']\nstart_after = ['{target}']"));
            }
            if group.is_clone() {
                line("[group.clones]\nprimaries = 1".to_owned());
            }
            for resource in &group.resources {
                line(format!("[[group.resource]]\nname = '{}'\nrestarts = '2 in 1h'", resource.name));
                line(format!("online_within = '{START_TIMEOUT_S}s'\noffline_within = '{STOP_TIMEOUT_S}s'"));
                resource.renamed_from.inspect(|old| line(format!("renamed_from = '{old}'")));
                line(resource.asset.definition(resource.is_variant));
            }
        }
        text
    }

    /// Returns a one-line summary, such as `default: a<b(p=Address0 q=Program1) with c; c(p=Replicated0')`. `<` marks
    /// `renamed_from`, and `'` the other value of a parameter.
    pub(super) fn summary(&self) -> String {
        let name = |name: Name, old: Option<Name>| old.map_or(name.to_owned(), |old| format!("{name}<{old}"));
        let resource = |it: &Resource| {
            format!("{}={}{}", name(it.name, it.renamed_from), it.asset, if it.is_variant { "'" } else { "" })
        };
        let group = |it: &Group| {
            let resources: Vec<String> = it.resources.iter().map(resource).collect();
            let follows = it.follows.map(|other| format!(" with {other}")).unwrap_or_default();
            let prefers = it.preferred_host.map(|host| format!(" prefers n{}", host + 1)).unwrap_or_default();
            format!("{}({}){follows}{prefers}", name(it.name, it.renamed_from), resources.join(" "))
        };
        format!("{}: {}", self.profile, self.groups.iter().map(group).collect::<Vec<_>>().join("; "))
    }
}
