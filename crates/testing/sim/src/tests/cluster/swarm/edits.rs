//! Generates random cluster configurations, and random edits of them.

use super::asset::{Asset, Kind};
use super::config::{Config, GROUP_NAMES, Group, Name, RESOURCE_NAMES, Resource};
use super::features::Choices as _;
use super::features::Features;
use super::statistics::counted_enum;
use test_support::Rng;

/// The number of attempts to find an edit that yields a valid configuration.
const ATTEMPTS: usize = 12;

counted_enum! {
    /// A change of the cluster configuration. One `apply` may combine several.
    Edit {
        RenameGroup,
        RenameGroupWithKey,
        RenameResource,
        RenameResourceWithKey,
        SwapGroupNames,
        SwapGroupNamesWithKeys,
        SwapResourceNames,
        SwapResourceNamesWithKeys,
        MoveResource,
        /// Two resources exchange their volumes, addresses, units, programs or data directories.
        SwapAssets,
        /// A resource gets an unused asset. Its previous one may go to another group.
        ReplaceAsset,
        ChangeParameter,
        AddResource,
        RemoveResource,
        AddGroup,
        RemoveGroup,
        /// A group of an earlier configuration is added again.
        RestoreGroup,
        Rollback,
        ChangeRunsWith,
        ChangePreferredOwner,
        ChangeProfile,
    }
}

impl Edit {
    pub(super) fn is_rename(self) -> bool {
        self.renames_group()
            || self.sets_key()
            || matches!(self, Self::RenameResource | Self::SwapResourceNames)
    }

    fn renames_group(self) -> bool {
        use Edit::{RenameGroup, RenameGroupWithKey, SwapGroupNames, SwapGroupNamesWithKeys};
        matches!(self, RenameGroup | RenameGroupWithKey | SwapGroupNames | SwapGroupNamesWithKeys)
    }

    /// Returns whether the edit sets `renamed_from`.
    fn sets_key(self) -> bool {
        matches!(self, Self::RenameGroupWithKey | Self::RenameResourceWithKey)
            || matches!(self, Self::SwapGroupNamesWithKeys | Self::SwapResourceNamesWithKeys)
    }

    /// Returns whether every asset keeps its names. Only such edits are safe before protocol 4.
    pub(super) fn keeps_names(self) -> bool {
        matches!(self, Self::ChangeRunsWith | Self::ChangePreferredOwner | Self::ChangeProfile)
    }
}

pub(super) struct Editor<'e> {
    pub(super) rng: &'e mut Rng,
    pub(super) features: &'e Features,
    /// The configurations that were submitted earlier, oldest first.
    pub(super) history: &'e [Config],
    /// The asset that was edited last.
    pub(super) focus: &'e mut Option<Asset>,
}

impl Editor<'_> {
    pub(super) fn initial_config(&mut self) -> Config {
        let mut config = Config { profile: self.features.profile, groups: Vec::new() };
        let (groups, resources) =
            (self.rng.within(2, 5) + u64::from(self.features.chain_per_mille > 500), self.rng.within(0, 4));
        let additions = (0..groups).map(|_| Edit::AddGroup).chain((0..resources).map(|_| Edit::AddResource));
        for edit in additions {
            config = self.apply_valid(&config, edit).unwrap_or(config);
        }
        config
    }

    /// Applies one to three of the `allowed` edits. Returns the result, and the edits that were made.
    pub(super) fn edit(&mut self, before: &Config, allowed: &[Edit]) -> Option<(Config, Vec<Edit>)> {
        let (mut config, mut made) = (before.clone(), Vec::new());
        // Administrators sometimes leave `renamed_from` in the file.
        if self.rng.per_mille(700) || allowed.iter().all(|edit| edit.is_rename()) {
            config.remove_rename_keys();
        }
        let count = self.rng.one_of([1, 1, 2, 3]);
        for _ in 0..ATTEMPTS {
            let edit = self.rng.choose(allowed)?;
            // After another rename, the key would name a group or resource that the cluster has never seen.
            let conflicts =
                |other: &Edit| other.is_rename() && edit.is_rename() && (other.sets_key() || edit.sets_key());
            if made.len() < count
                && !made.iter().any(conflicts)
                && let Some(next) = self.apply_valid(&config, edit)
            {
                config = next;
                made.push(edit);
            }
        }
        (!made.is_empty() && config != *before).then_some((config, made))
    }

    fn apply_valid(&mut self, before: &Config, edit: Edit) -> Option<Config> {
        (0..ATTEMPTS).find_map(|_| {
            let mut config = before.clone();
            self.apply(&mut config, edit)?;
            remove_empty_groups(&mut config);
            let is_valid = config != *before && config.is_satisfiable();
            (is_valid && declaration::parse(&config.to_toml()).is_ok()).then_some(config)
        })
    }

    fn apply(&mut self, config: &mut Config, edit: Edit) -> Option<()> {
        if edit == Edit::AddGroup {
            let resource = self.new_resource(config)?;
            return self.add_group(config, &resource);
        }
        let ((group, index), (other_group, other_index)) = (self.subject(config)?, self.position(config)?);
        match edit {
            _ if edit.is_rename() => self.rename(config, edit, (group, index), other_group)?,
            Edit::MoveResource => {
                let resource = config.groups[group].resources.remove(index);
                match other_group == group {
                    true => self.add_group(config, &resource)?,
                    false => self.insert(&mut config.groups[other_group], &resource)?,
                }
            }
            Edit::SwapAssets => {
                let other = config.groups[other_group].resources[other_index].asset;
                let own = std::mem::replace(&mut config.groups[group].resources[index].asset, other);
                config.groups[other_group].resources[other_index].asset = own;
                (own.kind == other.kind).then_some(())?;
            }
            Edit::ReplaceAsset => {
                let old = config.groups[group].resources[index].clone();
                config.groups[group].resources[index].asset = self.unused_asset(config, old.asset.kind)?;
                if other_group != group && self.rng.per_mille(600) {
                    self.insert(&mut config.groups[other_group], &old)?;
                }
            }
            Edit::ChangeParameter => {
                let resource = &mut config.groups[group].resources[index];
                resource.is_variant ^= resource.asset.kind.has_variants();
            }
            Edit::AddResource => {
                let resource = self.new_resource(config)?;
                self.insert(&mut config.groups[group], &resource)?;
            }
            Edit::RemoveResource => drop(config.groups[group].resources.remove(index)),
            Edit::RemoveGroup => config.groups[group].resources.clear(),
            Edit::RestoreGroup => {
                let earlier = self.rng.choose(self.history)?;
                config
                    .groups
                    .push(self.rng.choose(&earlier.groups).filter(|old| config.group(old.name).is_none())?);
            }
            Edit::Rollback => {
                let steps = self.rng.one_of([2, 2, 3, 4]);
                *config = self.history.get(self.history.len().checked_sub(steps)?)?.clone();
            }
            Edit::ChangeRunsWith => {
                config.groups[group].follows =
                    (other_group != group).then_some(config.groups[other_group].name);
            }
            Edit::ChangePreferredOwner => config.groups[group].preferred_host = self.preferred_host(),
            _ => config.profile = self.rng.profile(),
        }
        Some(())
    }

    fn rename(
        &mut self,
        config: &mut Config,
        edit: Edit,
        at: (usize, usize),
        other_group: usize,
    ) -> Option<()> {
        let (group, index) = at;
        if edit.renames_group() {
            let old = config.groups[group].name;
            let new = match edit {
                Edit::SwapGroupNames | Edit::SwapGroupNamesWithKeys => config.groups[other_group].name,
                _ => self.unused_name(&GROUP_NAMES, |name| config.group(name).is_some())?,
            };
            let names = config.groups.iter_mut().flat_map(|it| it.follows.iter_mut().chain([&mut it.name]));
            swap_names(names, old, new);
            config.groups.iter_mut().for_each(|it| set_key(edit, it.name, &mut it.renamed_from, [old, new]));
            return (old != new).then_some(());
        }
        let resources = &mut config.groups[group].resources;
        let old = resources[index].name;
        let new = match edit {
            Edit::SwapResourceNames | Edit::SwapResourceNamesWithKeys => self.rng.choose(resources)?.name,
            _ => self.unused_name(&RESOURCE_NAMES, |name| resources.iter().any(|it| it.name == name))?,
        };
        swap_names(resources.iter_mut().map(|resource| &mut resource.name), old, new);
        resources.iter_mut().for_each(|it| set_key(edit, it.name, &mut it.renamed_from, [old, new]));
        (old != new).then_some(())
    }

    /// Returns the indexes of a random group and one of its resources.
    fn position(&mut self, config: &Config) -> Option<(usize, usize)> {
        let group = (!config.groups.is_empty()).then(|| self.rng.index(config.groups.len()))?;
        Some((group, self.rng.index(config.groups[group].resources.len())))
    }

    /// Returns the position of the resource to edit: that of the previous edit, or a random one.
    fn subject(&mut self, config: &Config) -> Option<(usize, usize)> {
        let focus = self.focus.filter(|_| self.rng.per_mille(self.features.focus_per_mille));
        let mut groups = config.groups.iter().enumerate();
        let focused =
            groups.find_map(|(at, group)| Some((at, group.assets().position(|it| Some(it) == focus)?)));
        let (group, index) = focused.or_else(|| self.position(config))?;
        *self.focus = Some(config.groups[group].resources[index].asset);
        Some((group, index))
    }

    fn unused_name(&mut self, names: &[Name], is_used: impl Fn(Name) -> bool) -> Option<Name> {
        self.rng.choose(&names.iter().copied().filter(|name| !is_used(name)).collect::<Vec<_>>())
    }

    fn unused_asset(&mut self, config: &Config, kind: Kind) -> Option<Asset> {
        self.rng.choose(&kind.assets().filter(|asset| config.group_of(*asset).is_none()).collect::<Vec<_>>())
    }

    fn preferred_host(&mut self) -> Option<usize> {
        self.rng.per_mille(400).then(|| self.rng.index(self.features.hosts))
    }

    fn new_resource(&mut self, config: &Config) -> Option<Resource> {
        // Only the first group can be the root of a chain that includes all groups.
        let prefers_clone = config.groups.is_empty() && self.rng.per_mille(self.features.chain_per_mille);
        let clone = self.features.kinds.iter().copied().find(|kind| prefers_clone && kind.is_clone());
        let kind = clone.or_else(|| self.rng.choose(&self.features.kinds))?;
        let (name, asset) = (self.rng.one_of(RESOURCE_NAMES), self.unused_asset(config, kind)?);
        Some(Resource { name, renamed_from: None, asset, is_variant: false })
    }

    fn add_group(&mut self, config: &mut Config, resource: &Resource) -> Option<()> {
        let name = self.unused_name(&GROUP_NAMES, |name| config.group(name).is_some())?;
        let previous = config.groups.last().filter(|_| self.rng.per_mille(self.features.chain_per_mille));
        let (follows, preferred_host) = (previous.map(|group| group.name), self.preferred_host());
        let resources = vec![Resource { renamed_from: None, ..*resource }];
        config.groups.push(Group { name, renamed_from: None, follows, preferred_host, resources });
        Some(())
    }

    /// Adds a resource to a group, under another name if its own is taken.
    fn insert(&mut self, group: &mut Group, resource: &Resource) -> Option<()> {
        let is_used = |name: Name| group.resources.iter().any(|other| other.name == name);
        let name =
            if is_used(resource.name) { self.unused_name(&RESOURCE_NAMES, is_used)? } else { resource.name };
        group.resources.push(Resource { name, renamed_from: None, ..*resource });
        Some(())
    }
}

fn swap_names<'n>(names: impl Iterator<Item = &'n mut Name>, one: Name, other: Name) {
    for name in names.filter(|name| [one, other].contains(name)) {
        *name = if *name == one { other } else { one };
    }
}

/// Sets or removes the `renamed_from` of an object, if its `name` is one of the two that were exchanged.
fn set_key(edit: Edit, name: Name, key: &mut Option<Name>, exchanged: [Name; 2]) {
    if exchanged.contains(&name) {
        *key = exchanged.into_iter().find(|other| *other != name).filter(|_| edit.sets_key());
    }
}

/// Removes the groups without resources, and the references to groups that do not exist.
fn remove_empty_groups(config: &mut Config) {
    config.groups.retain(|group| !group.resources.is_empty());
    let names: Vec<Name> = config.groups.iter().map(|group| group.name).collect();
    for group in &mut config.groups {
        group.follows.take_if(|name| !names.contains(name));
    }
}
