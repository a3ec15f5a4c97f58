//! A change of group and resource names, and its application to everything in the database that contains a name.

use model::desired::{AnyOf, ClusterSpec, GroupSpec, Target};
use model::stored::{ClusterState, Command, GroupRecord, Reservations};
use model::{GroupName, ResourceName};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::str::FromStr;

/// A one-to-one mapping of all names. Only the names that change are listed.
#[derive(Debug, Clone)]
struct Permutation<N>(BTreeMap<N, N>);

impl<N> Default for Permutation<N> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<N: Ord + Clone> Permutation<N> {
    /// Completes a mapping whose targets are distinct: a target that is not mapped itself gets the name that was vacated.
    fn complete(mut pairs: BTreeMap<N, N>) -> Self {
        pairs.retain(|from, to| from != to);
        let sources: BTreeMap<N, N> = pairs.iter().map(|(from, to)| (to.clone(), from.clone())).collect();
        for target in sources.keys() {
            if !pairs.contains_key(target) {
                let chain = std::iter::successors(Some(target), |name| sources.get(*name));
                pairs.extend(chain.last().map(|vacated| (target.clone(), vacated.clone())));
            }
        }
        Self(pairs)
    }

    fn map_name<'n>(&'n self, name: &'n N) -> &'n N {
        self.0.get(name).unwrap_or(name)
    }

    fn to_inverse(&self) -> Self {
        Self(self.0.iter().map(|(from, to)| (to.clone(), from.clone())).collect())
    }
}

/// Returns `NAME-SUFFIX`, with a number if `is_taken` rejects that. The name is shortened to make room.
pub(crate) fn unused_name<N: Display + FromStr>(name: &N, suffix: &str, is_taken: impl Fn(&N) -> bool) -> N {
    /// Leaves room for the suffix and the number within the 64 characters of a name.
    const STEM_CHARS_MAX: usize = 40;
    let stem: String = name.to_string().chars().take(STEM_CHARS_MAX).collect();
    let numbered = (2_u64..).map(|number| format!("{stem}-{suffix}{number}"));
    let candidates = [format!("{stem}-{suffix}")].into_iter().chain(numbered);
    let mut valid = candidates.filter_map(|candidate| candidate.parse().ok());
    valid.find(|candidate| !is_taken(candidate)).expect("only a finite number of names is taken")
}

/// Maps group and resource names. No two names map to the same one, so applying it never merges or loses a record.
#[derive(Debug, Clone, Default)]
pub struct NameMap {
    groups: Permutation<GroupName>,
    /// By the group's name before the mapping.
    resources: BTreeMap<GroupName, Permutation<ResourceName>>,
}

impl NameMap {
    /// `resources` is indexed by the group's name before the mapping. The targets of each mapping must be distinct.
    pub(crate) fn new(
        groups: BTreeMap<GroupName, GroupName>,
        resources: impl IntoIterator<Item = (GroupName, BTreeMap<ResourceName, ResourceName>)>,
    ) -> Self {
        let resources = resources.into_iter().map(|(group, pairs)| (group, Permutation::complete(pairs)));
        let resources = resources.filter(|(_, names)| !names.0.is_empty()).collect();
        Self { groups: Permutation::complete(groups), resources }
    }

    /// Whether no name changes.
    pub fn is_empty(&self) -> bool {
        self.groups.0.is_empty() && self.resources.is_empty()
    }

    /// Whether the name of the group or of one of its resources changes.
    pub fn affects_group(&self, group: &GroupName) -> bool {
        self.groups.0.contains_key(group) || self.resources.contains_key(group)
    }

    /// The mapping that undoes this one.
    #[must_use]
    pub fn to_inverse(&self) -> Self {
        let resources =
            self.resources.iter().map(|(group, names)| (self.map_group(group), names.to_inverse()));
        Self { groups: self.groups.to_inverse(), resources: resources.collect() }
    }

    /// The new name of a group.
    pub fn map_group(&self, group: &GroupName) -> GroupName {
        self.groups.map_name(group).clone()
    }

    /// The new name of a resource. `group` is the name before the mapping.
    pub fn map_resource(&self, group: &GroupName, resource: &ResourceName) -> ResourceName {
        self.resources.get(group).map_or(resource, |names| names.map_name(resource)).clone()
    }

    /// Maps a name of the form `GROUP/RESOURCE`. Any other text is returned unchanged.
    pub fn map_path(&self, path: &str) -> String {
        let names = path.split_once('/').and_then(|(group, name)| group.parse().ok().zip(name.parse().ok()));
        names.map_or_else(
            || path.to_owned(),
            |(group, name)| format!("{}/{}", self.map_group(&group), self.map_resource(&group, &name)),
        )
    }

    /// Renames the keys of a map by group.
    pub fn rename_groups<V>(&self, map: &mut BTreeMap<GroupName, V>) {
        let moved: Vec<_> =
            self.groups.0.iter().filter_map(|(from, to)| Some((to.clone(), map.remove(from)?))).collect();
        map.extend(moved);
    }

    /// Renames the keys of a map by resource. `group` is the name before the mapping.
    pub fn rename_resources<V>(&self, group: &GroupName, map: &mut BTreeMap<ResourceName, V>) {
        let pairs = self.resources.get(group).into_iter().flat_map(|names| &names.0);
        let moved: Vec<_> = pairs.filter_map(|(from, to)| Some((to.clone(), map.remove(from)?))).collect();
        map.extend(moved);
    }

    /// The new names of these resources. `group` is the name before the mapping.
    pub fn map_resources(&self, group: &GroupName, names: &BTreeSet<ResourceName>) -> BTreeSet<ResourceName> {
        names.iter().map(|name| self.map_resource(group, name)).collect()
    }

    /// Returns the configuration with the new names, in references too. `renamed_from` is not changed.
    pub fn rename_spec(&self, spec: &ClusterSpec) -> ClusterSpec {
        let mut spec = spec.clone();
        spec.groups.iter_mut().for_each(|group| self.rename_group_spec(group));
        let notified = spec.notify.iter_mut().flat_map(|recipient| &mut recipient.groups);
        spec.one_at_a_time.iter_mut().flatten().chain(notified).for_each(|name| *name = self.map_group(name));
        spec
    }

    fn rename_group_spec(&self, group: &mut GroupSpec) {
        for resource in &mut group.resources {
            let needed = resource.depends_on.iter_mut().flat_map(AnyOf::names_mut);
            needed.chain([&mut resource.name]).for_each(|name| *name = self.map_resource(&group.name, name));
        }
        let policy = &mut group.policy;
        let near = std::mem::take(&mut policy.near).into_iter();
        policy.near = near
            .map(|(target, score)| (Target { group: self.map_group(&target.group), ..target }, score))
            .collect();
        let awaited = policy.start_after.iter_mut().flat_map(AnyOf::names_mut);
        let targets = awaited.chain(&mut policy.runs_with).chain(&mut policy.never_with);
        let names = targets.map(|target| &mut target.group).chain(&mut policy.prefer_after);
        for name in
            names.chain(&mut policy.reads_from).chain(&mut group.anti_affinity).chain([&mut group.name])
        {
            *name = self.map_group(name);
        }
    }

    /// Moves all records to the new names. The configuration is not changed.
    pub fn rename_records(&self, state: &mut ClusterState) {
        if self.is_empty() {
            return;
        }
        for group in self.resources.keys() {
            state.groups.get_mut(group).into_iter().for_each(|record| self.rename_in_record(group, record));
        }
        self.rename_groups(&mut state.groups);
        self.rename_groups(&mut state.replicas);
        self.rename_groups(&mut state.files);
        self.rename_reservations(&mut state.reservations);
        for member in state.nodes.values_mut() {
            let verdicts = std::mem::take(&mut member.readiness.resources).into_iter();
            member.readiness.resources =
                verdicts.map(|(path, verdict)| (self.map_path(&path), verdict)).collect();
        }
        if let Some(turn) = state.rollout.as_mut().and_then(|rollout| rollout.turn.as_mut()) {
            turn.tries = turn.tries.iter().map(|group| self.map_group(group)).collect();
        }
    }

    fn rename_in_record(&self, group: &GroupName, record: &mut GroupRecord) {
        let needs =
            record.ownerships.values_mut().flat_map(|copy| &mut copy.needs).map(|need| &mut need.resource);
        let names = needs
            .chain(record.failures.iter_mut().map(|failure| &mut failure.resource))
            .chain(record.former.iter_mut().map(|former| &mut former.spec.name))
            .chain(record.migration.iter_mut().map(|migration| &mut migration.resource));
        names.for_each(|name| *name = self.map_resource(group, name));
        self.rename_resources(group, &mut record.replacements);
    }

    fn rename_reservations(&self, reservations: &mut Reservations) {
        reservations.records.iter_mut().for_each(|(group, records)| self.rename_resources(group, records));
        self.rename_groups(&mut reservations.records);
        for former in &mut reservations.former_owners {
            former.resource = self.map_resource(&former.group, &former.resource);
            former.group = self.map_group(&former.group);
        }
    }

    /// Renames the groups and resources in a command that a node proposes about its own instances.
    pub fn rename_command(&self, command: &mut Command) {
        let groups: Vec<&mut GroupName> = match command {
            Command::Release { ownerships, .. }
            | Command::ConfirmConfiguration { ownerships, .. }
            | Command::ConfirmStopped { ownerships, .. }
            | Command::BeginRestartGrace { ownerships, .. } => {
                ownerships.iter_mut().map(|(group, _)| group).collect()
            }
            Command::EndRestartGrace { groups, .. } => groups.iter_mut().map(|(group, _)| group).collect(),
            Command::AdvanceMigration { group, .. } | Command::ChangeReplicas { group, .. } => vec![group],
            Command::ChangeReservation { group, resource, .. }
            | Command::RecordFailure { group, resource, .. } => {
                *resource = self.map_resource(group, resource);
                vec![group]
            }
            _ => Vec::new(),
        };
        groups.into_iter().for_each(|group| *group = self.map_group(group));
    }
}
