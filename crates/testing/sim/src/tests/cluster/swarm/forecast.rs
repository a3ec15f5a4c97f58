//! The oracle "forecast": on a healthy cluster, an edit interrupts exactly the assets that `apply` has announced, and a
//! pure rename interrupts nothing.

use super::asset::Asset;
use super::config::{Config, Name};
use super::edits::Edit;
use super::recovery::await_recovery;
use super::statistics::Situation;
use crate::tests::cluster::world::{Shared, World};
use futures::channel::mpsc::UnboundedReceiver;
use std::collections::{BTreeMap, BTreeSet};

/// Applies a random edit to a recovered cluster, and checks its effects. Returns the leader, or `None` after a violation.
pub(super) async fn check_edit(
    world: &Shared,
    wakeups: &mut UnboundedReceiver<()>,
    leader: usize,
) -> Option<usize> {
    let Some(forecast) = world.lock().submit_forecast_edit(leader) else { return Some(leader) };
    let leader = await_recovery(world, wakeups).await?;
    let mut world = world.lock();
    world.compare_forecast(leader, &forecast);
    world.has_no_violations().then_some(leader)
}

struct Forecast {
    before: Config,
    after: Config,
    is_pure_rename: bool,
    /// The assets that `apply` lists, each with whether it calls the interruption certain.
    announced: BTreeMap<Asset, bool>,
    nodes: BTreeMap<Asset, Option<usize>>,
}

/// Returns whether every name that passes to another group or resource does so with a new `renamed_from`. Otherwise an
/// object that keeps its name is the same one (docs/renaming.md).
fn is_unambiguous_rename(before: &Config, after: &Config) -> bool {
    // `namesake_key` is the key of the object that had the new name, if there was one.
    let is_clear = |old: Name, new: Name, key: Option<Name>, namesake_key: Option<Option<Name>>| {
        old == new || namesake_key.is_none_or(|earlier| key == Some(old) && earlier != key)
    };
    before.groups.iter().zip(&after.groups).all(|(old, new)| {
        let namesake_key = |name| old.resources.iter().find(|it| it.name == name).map(|it| it.renamed_from);
        let mut resources = old.resources.iter().zip(&new.resources);
        is_clear(old.name, new.name, new.renamed_from, before.group(new.name).map(|it| it.renamed_from))
            && resources
                .all(|(old, new)| is_clear(old.name, new.name, new.renamed_from, namesake_key(new.name)))
    })
}

impl World {
    fn submit_forecast_edit(&mut self, leader: usize) -> Option<Forecast> {
        let only_renames = self.rng.per_mille(400);
        let allowed: Vec<Edit> =
            Edit::ALL.iter().copied().filter(|edit| !only_renames || edit.is_rename()).collect();
        let before = self.config_of(leader)?.clone();
        let (after, edits) = self.generate_edit(leader, &allowed)?;
        let spec = declaration::parse(&after.to_toml()).unwrap().spec;
        // `apply` rejects an edit that would need local data from two nodes.
        let (next, edit) = continuity::follow_edit(&self.daemons[leader].state, &spec).ok()?;
        let mut lines = declaration::interruptions(&edit.before, &spec);
        lines.extend(execution::config_change::describe_moves_to_data(&next));
        let mut announced = BTreeMap::new();
        for group in &edit.before.groups {
            for resource in &group.resources {
                let path = format!("{}/{} ", group.name, resource.name);
                let text = lines.iter().find_map(|line| line.strip_prefix(&path));
                announced.extend(text.map(|text| (Asset::of_spec(resource), !text.starts_with("may be"))));
            }
        }
        self.submit_edit(leader, after.clone(), &edits);
        self.record(leader, format!("FORECAST {lines:?}"));
        self.swarm.interrupted.clear();
        let nodes = before.assets().map(|asset| (asset, self.serving_node(asset))).collect();
        let is_pure_rename = only_renames && is_unambiguous_rename(&before, &after);
        Some(Forecast { before, after, is_pure_rename, announced, nodes })
    }

    fn compare_forecast(&mut self, leader: usize, forecast: &Forecast) {
        let Forecast { before, after, is_pure_rename, announced, nodes } = forecast;
        if self.config_of(leader) != Some(after) {
            return self.fail("forecast", "a valid configuration was not applied");
        }
        // `plan` announces moves. A move interrupts the group and all groups that run with it.
        let root = |asset: &Asset| after.root_of(*asset).map(|group| group.name);
        let moved =
            nodes.iter().filter(|(asset, node)| !is_pure_rename && self.serving_node(**asset) != **node);
        let moved_roots: BTreeSet<_> = moved.filter_map(|(asset, _)| root(asset)).collect();
        let problem = before.assets().find_map(|asset| {
            let has_moved = root(&asset).is_some_and(|root| moved_roots.contains(root));
            match (self.swarm.interrupted.contains(&asset), announced.get(&asset)) {
                (true, _) if *is_pure_rename => Some(format!("a pure rename has interrupted {asset}")),
                (true, None) if !has_moved => {
                    Some(format!("{asset} was interrupted without an announcement"))
                }
                (false, Some(true)) => Some(format!("the announced interruption of {asset} did not occur")),
                _ => None,
            }
        });
        match problem {
            Some(problem) => self.fail("forecast", &problem),
            None if *is_pure_rename => self.swarm.statistics.count(Situation::PureRenameChecked),
            None => self.swarm.statistics.count(Situation::ForecastChecked),
        }
    }
}
