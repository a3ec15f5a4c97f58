//! The supervisor of this node's resource monitors.
//!
//! A monitor runs what the daemon must never run itself: agents, and other people's code. Each is a
//! process, and this module sees to it that it is there, and that it can be lost:
//!
//! * [`Monitors`] is the handle: it knows which monitor looks after which resource, and everything that
//!   a monitor has to be told again after its end.
//! * `slot` keeps one monitor running. After an end, which is event 1146, it is started again, at once
//!   the first time and later and later if it goes on ending; all its resources are opened again,
//!   probed, and watched as before.
//! * `library` looks at the files of a plug-in's library, and `trouble` says what is wrong with them.
//!   While something is, its types are lost on this node and everything else goes on.
//! * `changes` passes on what a monitor notices, and `failures` makes events of resources that fail;
//!   `flapping` sees to it that one that fails endlessly does not fill the log.
//! * `runtime_dirs` has the folder and the cgroups in which monitors run.
//!
//! There is one monitor for the built-in types, agents and units, and one for each library of plug-ins
//! that the desired state [registers](Monitors::register). A type that is registered to a library is
//! served by it alone, whether it can be loaded or not.
//!
//! Whoever asks for something during an outage waits for the successor, as long as the call's own
//! deadline lets it. What changes, unasked or found at an adoption, is told to all who
//! [listen](Monitors::news).
//!
//! Deliberately absent: what should run. That is the executor's, which is the user of all this.

mod changes;
mod failures;
mod flapping;
mod library;
mod registered;
mod runtime_dirs;
mod slot;
mod standing;
mod trouble;

pub use monitor_client::Program;
pub use runtime_dirs::RuntimeDirs;
pub use standing::{Standings, TypeProblem};

use crate::registered::Registered;
use crate::slot::Slot;
use model::{AbsolutePath, GroupName, Moment, ResourceName, TypeName};
use monitor_client::News;
use resource_api::message::{DuplicateAddress, NoticedBy, TypeStanding};
use resource_api::{Cluster, Failure, Instance, Note, Notes, Outcome, ResourceId, TypeDescription, Verb};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{broadcast, watch};
use tokio::time::{Instant, timeout};

/// How long a monitor may take to list its types: it reads some folders.
const LIST_MAX: Duration = Duration::from_secs(10);

/// How long it may take to describe one: an agent is run for it.
const DESCRIBE_MAX: Duration = Duration::from_secs(15);

/// How long monitors are waited for when the daemon stops. They have nothing to finish.
const QUIT_MAX: Duration = Duration::from_secs(2);

/// So many changes are kept for whoever is slow to hear them. Who missed some has to look at everything
/// anew, which is right however many there were.
const NEWS_KEPT: usize = 4096;

/// A change that a monitor noticed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// A watched resource is not any more as it was.
    Changed {
        /// Which.
        id: ResourceId,
        /// How it is now.
        outcome: Outcome,
        /// Who noticed.
        noticed_by: NoticedBy,
        /// How many changes before this one nobody has heard of, because it overtook them.
        left_out: u64,
    },
    /// Its monitor has just been started, for the first time or after an end, and has probed it.
    Adopted {
        /// Which.
        id: ResourceId,
        /// What was found.
        outcome: Outcome,
    },
    /// An agent noted something: how well it would do as the primary, or an attribute of a node.
    Noted(Note),
    /// Another host uses the address of a resource.
    DuplicateAddress(DuplicateAddress),
}

impl From<News> for Change {
    fn from(news: News) -> Self {
        match news {
            News::Changed { id, outcome, noticed_by, left_out } => {
                Self::Changed { id, outcome, noticed_by, left_out }
            }
            News::Noted(note) => Self::Noted(note),
            News::DuplicateAddress(found) => Self::DuplicateAddress(found),
        }
    }
}

/// Raises an event.
type Raise = Arc<dyn Fn(events::Draft) + Send + Sync>;

/// This node's resource monitors. Clones are the same.
#[derive(Clone)]
pub struct Monitors(Arc<Inner>);

struct Inner {
    built_in: Arc<Slot>,
    /// The program that loads plug-ins.
    host: Program,
    registered: Mutex<Registered>,
    /// Which monitor looks after a resource.
    resources: Mutex<BTreeMap<ResourceId, Arc<Slot>>>,
    shared: Arc<Shared>,
}

/// The state that all slots share.
struct Shared {
    dirs: RuntimeDirs,
    raise: Raise,
    news: broadcast::Sender<Change>,
    /// What agents noted, for the successors of the monitors that told it.
    notes: Mutex<Notes>,
    /// Counts the changes of what can be used.
    changed: watch::Sender<u64>,
}

impl Shared {
    /// Keeps what an agent noted; whether it says something new.
    fn note(&self, note: &Note) -> Result<bool, resource_api::notes::TooMuch> {
        self.notes.lock().unwrap_or_else(PoisonError::into_inner).take(note.clone())
    }
}

impl std::fmt::Debug for Monitors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Monitors")
    }
}

impl Monitors {
    /// Monitors that work there, with this program for the built-in types, agents and units, and that one
    /// for plug-ins, which is told the library as its last argument. None runs before
    /// [`Self::supervise_built_in`] and [`Self::register`].
    #[must_use]
    pub fn new(
        dirs: RuntimeDirs,
        built_in: Program,
        host: Program,
        raise: impl Fn(events::Draft) + Send + Sync + 'static,
    ) -> Self {
        let (news, changed) = (broadcast::Sender::new(NEWS_KEPT), watch::Sender::new(0));
        let shared =
            Arc::new(Shared { dirs, raise: Arc::new(raise), news, notes: Mutex::default(), changed });
        let built_in = Slot::new(built_in, None, shared.clone());
        let (registered, resources) = (Mutex::default(), Mutex::default());
        Self(Arc::new(Inner { built_in, host, registered, resources, shared }))
    }

    /// Keeps the monitor of the built-in types, agents and units running, until [`Self::stop`].
    pub async fn supervise_built_in(&self) {
        self.0.built_in.supervise().await;
    }

    /// A folder for what concerns this boot of the machine alone.
    #[must_use]
    pub fn run_dir(&self) -> &std::path::Path {
        self.0.shared.dirs.run_dir()
    }

    /// The folder below which each resource has its cgroup, where there are any.
    #[must_use]
    pub fn resources_cgroup(&self) -> Option<std::path::PathBuf> {
        self.0.shared.dirs.resources_cgroup()
    }

    /// Which monitor looks after resources of that type.
    fn slot_of(&self, kind: &TypeName) -> Arc<Slot> {
        self.registered().slot(kind).unwrap_or_else(|| self.0.built_in.clone())
    }

    /// From now on this resource may be asked for; of one that is known: with these parameters. A
    /// successor of its monitor will be told.
    pub fn open(&self, instance: Instance) {
        // Held first, so that no other library takes over the type between the two lines.
        let mut resources = self.0.resources.lock().unwrap_or_else(PoisonError::into_inner);
        let slot = self.slot_of(&instance.kind);
        if let Some(before) = resources.insert(instance.id.clone(), slot.clone())
            && !Arc::ptr_eq(&before, &slot)
        {
            let _ = before.close(&instance.id);
        }
        slot.open(instance);
    }

    /// Forgets a resource. What runs goes on running.
    pub fn close(&self, id: &ResourceId) {
        let slot = self.0.resources.lock().unwrap_or_else(PoisonError::into_inner).remove(id);
        if let Some(slot) = slot {
            let _ = slot.close(id);
        }
        self.0.shared.notes.lock().unwrap_or_else(PoisonError::into_inner).forget(id);
    }

    /// Looks after a resource, or stops doing so. A successor of its monitor will do the same.
    pub fn watch(&self, id: &ResourceId, on: bool) {
        if let Some(slot) = self.slot(id) {
            slot.watch(id, on);
        }
    }

    /// A group may run here until then, on CLOCK_BOOTTIME. When that has passed, the monitor of the built-in
    /// types, agents and units stops what is its of it, whatever became of this process. `stops` is what goes
    /// first. Monitors of plug-ins are not told: foreign code may hold them up for as long as it likes.
    pub fn lease(&self, group: &GroupName, until: Moment, stops: &[Vec<ResourceName>]) {
        self.0.built_in.lease(group, until, stops);
    }

    /// Groups that are leased may run until then.
    pub fn renew(&self, groups: Vec<GroupName>, until: Moment) {
        self.0.built_in.renew(groups, until);
    }

    /// Nothing of a group runs here any more.
    pub fn unlease(&self, group: &GroupName) {
        self.0.built_in.unlease(group);
    }

    /// Takes up what an agent on another node noted.
    pub fn note(&self, note: &Note) {
        // More than is sensible is not kept.
        if self.0.shared.note(note).is_ok_and(|is_new| is_new) {
            self.0.built_in.note(note.clone());
        }
    }

    /// The notes of agents, here or elsewhere.
    #[must_use]
    pub fn notes(&self) -> Vec<Note> {
        self.0.shared.notes.lock().unwrap_or_else(PoisonError::into_inner).iter().collect()
    }

    /// How the cluster is, for agents that ask.
    pub fn cluster(&self, cluster: Cluster) {
        self.0.built_in.cluster(cluster);
    }

    fn slot(&self, id: &ResourceId) -> Option<Arc<Slot>> {
        self.0.resources.lock().unwrap_or_else(PoisonError::into_inner).get(id).cloned()
    }

    /// Asks for something to be done with a resource that was opened. There is an answer in any case,
    /// soon after the deadline at the latest; dropping the future cancels the call.
    pub async fn call(
        &self,
        id: &ResourceId,
        verb: Verb,
        deadline: Duration,
        arguments: BTreeMap<String, String>,
    ) -> Outcome {
        let Some(slot) = self.slot(id) else {
            return Outcome::failed(Failure::Undefined, format!("{id} was not opened"));
        };
        let began = Instant::now();
        let monitor = match slot.monitor(deadline).await {
            Ok(monitor) => monitor,
            Err(why) => return Outcome::failed(Failure::NotLoadable, why),
        };
        let left = deadline.saturating_sub(began.elapsed());
        let outcome = monitor.call(id, verb, left, arguments).await;
        if let Some((occasion, kind)) = failures::call_occasion(verb).zip(slot.kind_of(id))
            && let Some(event) = failures::failure_event(id, &kind, occasion, &outcome)
        {
            (self.0.shared.raise)(event);
        }
        outcome
    }

    /// The types that there are on this node, those of plug-ins included.
    ///
    /// # Errors
    /// The monitor of the built-in types does not run; why.
    pub async fn types(&self) -> Result<Vec<TypeStanding>, String> {
        let monitor = self.0.built_in.monitor(LIST_MAX).await?;
        let built_in = monitor.types(LIST_MAX).await.map_err(|lost| lost.to_string())?;
        let mut types: BTreeMap<TypeName, Option<String>> =
            built_in.into_iter().map(|standing| (standing.name, standing.problem)).collect();
        for (name, standing) in self.registered().standings() {
            let problem = match standing {
                None => Some("it is being loaded".to_owned()),
                Some(standing) => standing.err().map(|problem| problem.reason),
            };
            types.insert(name, problem);
        }
        Ok(types.into_iter().map(|(name, problem)| TypeStanding { name, problem }).collect())
    }

    /// The description of a type.
    ///
    /// # Errors
    /// Why it does not say: it is not there, it is broken, or the monitor does not run.
    pub async fn describe(&self, kind: &TypeName) -> Result<TypeDescription, String> {
        let monitor = self.slot_of(kind).monitor(DESCRIBE_MAX).await?;
        monitor.describe(kind, DESCRIBE_MAX).await.map_err(|lost| lost.to_string())?
    }

    /// The description of a type in this library, whether or not it is registered. For a library that is not, a
    /// process is started and ended again.
    ///
    /// # Errors
    /// Why it does not say: the library cannot be loaded, or has no such type.
    pub async fn describe_in(
        &self,
        kind: &TypeName,
        library: &AbsolutePath,
    ) -> Result<TypeDescription, String> {
        let known = self.registered().library(library);
        if let Some(slot) = known {
            let monitor = slot.monitor(DESCRIBE_MAX).await?;
            return monitor.describe(kind, DESCRIBE_MAX).await.map_err(|lost| lost.to_string())?;
        }
        let described = registered::describe_once(&self.0.host, &self.0.shared.dirs, kind, library);
        timeout(DESCRIBE_MAX, described)
            .await
            .unwrap_or_else(|_| Err(format!("it was not loaded within {} s", DESCRIBE_MAX.as_secs())))
    }

    /// The changes that are noticed from now on.
    #[must_use]
    pub fn news(&self) -> broadcast::Receiver<Change> {
        self.0.shared.news.subscribe()
    }

    /// Counts the changes of what can be used on this node, so that they can be waited for.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.shared.changed.subscribe()
    }

    /// Has monitors replaced whose process is one of those; which were. What runs goes on running.
    pub async fn replace(&self, is_one: impl Fn(u32) -> bool) -> BTreeSet<u32> {
        let slots = self.registered().slots().into_iter().chain([self.0.built_in.clone()]);
        let monitors: Vec<_> =
            slots.filter_map(|slot| slot.running()).filter(|it| is_one(it.pid())).collect();
        futures::future::join_all(monitors.iter().map(|monitor| monitor.quit(QUIT_MAX))).await;
        monitors.iter().map(monitor_client::Monitor::pid).collect()
    }

    /// Lets the monitor that enforces deadlines outlive this process. Use it instead of [`Self::stop`].
    ///
    /// # Errors
    /// That monitor does not run or respond, so it may not know the latest deadlines.
    pub async fn detach(&self) -> Result<(), String> {
        let monitor = self.0.built_in.monitor(LIST_MAX).await?;
        monitor.detach(LIST_MAX).await.map_err(|lost| lost.to_string())
    }

    /// Asks all monitors to end, and waits for that. What runs goes on running.
    pub async fn stop(&self) {
        let plugins = self.registered().slots();
        let all = plugins.iter().chain([&self.0.built_in]).map(|slot| slot.stop(QUIT_MAX));
        futures::future::join_all(all).await;
        self.0.shared.dirs.remove_empty_cgroups();
    }
}
