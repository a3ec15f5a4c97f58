//! The types that the desired state registers to libraries, and a monitor for each library.

use super::library::{self, Library};
use super::slot::Slot;
use super::{Monitors, Program, QUIT_TIMEOUT, RuntimeDirs, TypeAvailabilityMap, TypeProblem};
use crate::MonitorRequestError::{self, NotRunning};
use model::desired::TypeSpec;
use model::{AbsolutePath, TypeName};
use monitor_client::Monitor;
use resource_api::TypeDescription;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};
use tokio::task::JoinHandle;

/// The registered types, and their libraries.
#[derive(Default)]
pub(super) struct PluginRegistry {
    types: BTreeMap<TypeName, AbsolutePath>,
    libraries: BTreeMap<AbsolutePath, SupervisedSlot>,
}

/// A slot and the task that keeps its monitor running.
struct SupervisedSlot {
    slot: Arc<Slot>,
    task: JoinHandle<()>,
}

impl PluginRegistry {
    /// The monitor of a type's library.
    pub(super) fn slot(&self, kind: &TypeName) -> Option<Arc<Slot>> {
        self.library(self.types.get(kind)?)
    }

    /// The monitor of a library.
    pub(super) fn library(&self, library: &AbsolutePath) -> Option<Arc<Slot>> {
        self.libraries.get(library).map(|entry| entry.slot.clone())
    }

    pub(super) fn slots(&self) -> Vec<Arc<Slot>> {
        self.libraries.values().map(|entry| entry.slot.clone()).collect()
    }

    /// All registered types with their availability; `None` while the library is still being loaded.
    pub(super) fn type_availability(&self) -> Vec<(TypeName, Option<Result<(), TypeProblem>>)> {
        let known = |(kind, library): (&TypeName, &AbsolutePath)| {
            let slot = self.libraries.get(library)?;
            let availability = slot.slot.availability().of_type(kind, &library.to_string());
            Some((kind.clone(), availability))
        };
        self.types.iter().filter_map(known).collect()
    }
}

impl Monitors {
    pub(super) fn registered(&self) -> MutexGuard<'_, PluginRegistry> {
        self.0.registered.lock()
    }

    /// Replaces the mapping from types to libraries. Starts a monitor for each new library, and stops the monitor of
    /// each library that is no longer named. A type stays until a call finds no open resource of it, because only its
    /// library can stop those. Idempotent. Must be called within a Tokio runtime.
    pub fn register(&self, types: &[TypeSpec]) {
        let mut types: BTreeMap<TypeName, AbsolutePath> =
            types.iter().map(|spec| (spec.name.clone(), spec.library.clone())).collect();
        let mut removed = self.registered().types.clone();
        removed.retain(|kind, _| !types.contains_key(kind) && self.has_open_resource(kind));
        types.append(&mut removed);
        let mut registered = self.registered();
        let has_dead_task = registered.libraries.values().any(|entry| entry.task.is_finished());
        if registered.types == types && !has_dead_task {
            return;
        }
        let mut types_by_library: BTreeMap<&AbsolutePath, BTreeSet<TypeName>> = BTreeMap::new();
        for (name, library) in &types {
            types_by_library.entry(library).or_default().insert(name.clone());
        }
        let mut libraries = std::mem::take(&mut registered.libraries);
        for (library, names) in types_by_library {
            let before = libraries.remove(library).filter(|entry| !entry.task.is_finished());
            let entry = before.unwrap_or_else(|| self.spawn_library_slot(library, names.clone()));
            entry.slot.set_types(names);
            registered.libraries.insert(library.clone(), entry);
        }
        registered.types = types;
        drop(registered);
        self.move_resources();
        for (_, SupervisedSlot { slot, task: keeper }) in libraries {
            scheduling::spawn(async move {
                slot.stop(QUIT_TIMEOUT).await;
                keeper.abort();
            });
        }
        self.0.shared.availability_changed.send_modify(|changes| *changes += 1);
    }

    fn has_open_resource(&self, kind: &TypeName) -> bool {
        let resources = self.0.resources.lock();
        resources.iter().any(|(id, slot)| slot.kind_of(id).as_ref() == Some(kind))
    }

    fn spawn_library_slot(&self, library: &AbsolutePath, types: BTreeSet<TypeName>) -> SupervisedSlot {
        let program = self.0.host.clone().with_library(library.as_path());
        let checked_library = Library::new(library.as_path(), &program.path);
        let slot = Slot::new(program, Some(checked_library), self.0.shared.clone());
        // Set first, because events about the library name its types.
        slot.set_types(types);
        let supervised = slot.clone();
        SupervisedSlot { slot, task: scheduling::spawn(async move { supervised.supervise().await }) }
    }

    /// Moves each resource whose type is now served by another monitor to that monitor.
    fn move_resources(&self) {
        let mut resources = self.0.resources.lock();
        for (id, slot) in resources.iter_mut() {
            let Some(kind) = slot.kind_of(id) else { continue };
            let next = self.slot_of(&kind);
            if !Arc::ptr_eq(slot, &next)
                && let Some(resource) = slot.close(id)
            {
                next.take_over(resource);
                *slot = next;
            }
        }
    }

    /// The availability of the registered types on this node. Omits the types of a library that is still being loaded.
    pub fn type_availability(&self) -> TypeAvailabilityMap {
        let known = self.registered().type_availability();
        known.into_iter().filter_map(|(name, availability)| Some((name, availability?))).collect()
    }

    /// Returns those of the given unregistered types that cannot be used on this node. If their monitor is not running,
    /// that is all of them.
    pub async fn unusable_types(&self, types: &BTreeSet<TypeName>) -> TypeAvailabilityMap {
        if types.is_empty() {
            return TypeAvailabilityMap::new();
        }
        let lost = |name: &TypeName, reason| (name.clone(), Err(TypeProblem { reason, event: None }));
        let listed = match self.types().await {
            Ok(listed) => listed,
            Err(why) => return types.iter().map(|name| lost(name, why.to_string())).collect(),
        };
        let problem_of: BTreeMap<_, _> =
            listed.into_iter().map(|entry| (entry.name, entry.problem)).collect();
        let mut unusable = TypeAvailabilityMap::new();
        for name in types {
            let problem = match problem_of.get(name) {
                Some(problem) => problem.clone(),
                // The list is not exhaustive, because there are too many systemd units to list. Describing the type
                // shows whether it exists, and if not, why.
                None => self.describe(name).await.err().map(|error| error.to_string()),
            };
            unusable.extend(problem.map(|reason| lost(name, reason)));
        }
        unusable
    }
}

/// Describes a type of a library, using a temporary monitor process.
pub(super) async fn describe_once(
    host: &Program,
    dirs: &RuntimeDirs,
    kind: &TypeName,
    library: &AbsolutePath,
) -> Result<TypeDescription, MonitorRequestError> {
    let program = host.clone().with_library(library.as_path());
    let (path, with) = (library.to_path_buf(), program.path.clone());
    let checked = scheduling::run_at_normal_priority(move || library::check(&path, &with)).await;
    checked.map_err(|error| NotRunning(error.to_string()))?.map_err(NotRunning)?;
    let place = dirs.create().map_err(|error| NotRunning(error.to_string()))?;
    let (sender, _) = monitor_client::event_channel();
    let monitor = Monitor::start(&program, place, dirs.monitors_cgroup().as_deref(), sender).await;
    let monitor = monitor.map_err(|error| NotRunning(error.to_string()))?;
    let described = monitor.describe(kind, super::DESCRIBE_TIMEOUT).await;
    let Ok(described) = described else {
        let end = monitor.wait_for_exit().await;
        let why = end.load_failure.as_ref().map(|why| why.problems.join("; "));
        return Err(NotRunning(
            why.unwrap_or_else(|| format!("the plug-in process {} while loading", end.reason)),
        ));
    };
    monitor.quit(QUIT_TIMEOUT).await;
    Ok(described?)
}
