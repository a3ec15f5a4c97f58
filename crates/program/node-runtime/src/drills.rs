//! Drills the groups for which this node is a standby. `execution::drill` makes the decisions, and the crate `drill`
//! provides the isolation.
//!
//! * `turns`: runs one drill at a time, and ends it when production needs the node.
//! * `examination`: repeats a failed drill, asks other nodes for `controls`, and records the verdict.
//! * `changes`: drills before and after an edit or a rollout. `files`: before a publication.
//! * `checks`: the static checks, which also cover the groups that cannot be drilled.
//! * `comparison`, `probes`: compare the files and the network access of this node with those of the owners.
//! * `evidence`: what `status` shows.

pub mod changes;
pub mod checks;
mod comparison;
pub mod controls;
pub(crate) mod evidence;
pub mod examination;
pub(crate) mod files;
pub mod probes;
pub(crate) mod turns;

use crate::drill_turns::{DrillTurns, Urgency};
use crate::member::LocalMember;
use crate::running::{LocalResources, with_runner};
use crate::shutdown_progress::ShutdownProgress;
use crate::tasks::off_thread;
use execution::drill::DRILL_PROTOCOL;
use execution::drill::ledger::{GroupHistory, Ledger};
use model::desired::GroupSpec;
use model::stored::{ClusterState, Secrets};
use model::{GroupName, NodeId};
use monitor_supervisor::Monitors;
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, OwnedMutexGuard};

/// The interval at which the database and the schedule are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The files that the drills used are scanned at every this many polls.
const POLLS_PER_SCAN: u32 = 3;

/// The files of their images, which are many, are included in every this many scans.
const SCANS_PER_IMAGE_SCAN: u32 = 8;

/// The drills of this node.
pub struct Drills {
    node: Arc<LocalMember>,
    monitors: Arc<Monitors>,
    shutdown: Arc<ShutdownProgress>,
    turns: Arc<DrillTurns>,
    running: Arc<LocalResources>,
    books: Arc<Mutex<Books>>,
    checks: checks::Checks,
}

impl Drills {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        monitors: &Arc<Monitors>,
        shutdown: &Arc<ShutdownProgress>,
        turns: &Arc<DrillTurns>,
        running: &Arc<LocalResources>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            monitors: monitors.clone(),
            shutdown: shutdown.clone(),
            turns: turns.clone(),
            running: running.clone(),
            books: Arc::default(),
            checks: checks::Checks::default(),
        })
    }
}

#[derive(Default)]
struct Books {
    ledger: Ledger,
    /// The content of the history file; `None` until it has been read.
    saved: Option<BTreeMap<GroupName, GroupHistory>>,
    /// The database and the number of the runner's report that the ledger has followed.
    followed: Option<(Arc<ClusterState>, u64)>,
}

/// Locks the ledger, after bringing it up to date. Call [`publish`] after changing a result.
async fn open_books(drills: &Arc<Drills>) -> OwnedMutexGuard<Books> {
    let mut books = drills.books.clone().lock_owned().await;
    let (Ok(state), number) = (drills.node.state(), *drills.running.changes.borrow()) else { return books };
    let is_known = |known: &(Arc<ClusterState>, u64)| known.0.revision == state.revision && known.1 == number;
    let is_needed = state.supports_protocol(DRILL_PROTOCOL) && !books.followed.as_ref().is_some_and(is_known);
    let Some(me) = drills.node.id().filter(|_| is_needed) else { return books };
    // A thread of normal priority must not hold the lock of the runner.
    let (here, online) =
        (drills.clone(), with_runner(&drills.running, |runner| runner.online_groups()).unwrap_or_default());
    let books = off_thread(move || {
        let secrets = books.followed.replace((state, number)).map(|(known, _)| known.secrets.clone());
        books.follow(&here.node, me, &online, secrets.as_deref());
        books
    });
    publish(drills, books.await).await
}

impl Books {
    fn follow(
        &mut self,
        node: &LocalMember,
        me: NodeId,
        online: &BTreeSet<GroupName>,
        previous_secrets: Option<&Secrets>,
    ) {
        if self.saved.is_none() {
            // Without the file, a failure on all nodes is inconclusive until a drill has passed again.
            let stored = std::fs::read(node.dir.drill_history()).ok();
            let history = stored.and_then(|bytes| serde_json::from_slice(&bytes).ok());
            self.ledger = Ledger::new(self.saved.insert(history.unwrap_or_default()).clone());
        }
        let (now, Ok(state)) = (clock::moment(), node.last_known_runtime_state()) else { return };
        let is_online = |group: &GroupSpec| online.contains(&group.name);
        self.ledger.follow(now, &state, me, is_online);
        let is_changed =
            |name| previous_secrets.is_some_and(|known| known.get(name) != state.secrets.get(name));
        for group in &state.spec.groups {
            let values = group.resources.iter().flat_map(|resource| resource.parameters.values());
            if values.flat_map(|value| value.secret_names()).any(is_changed) {
                self.ledger.record_new_secret(now, &group.name);
            }
        }
    }

    fn save(&mut self, path: &Path) {
        let history = self.ledger.history();
        if self.saved.as_ref().is_some_and(|saved| *saved != history) {
            let written = serde_json::to_vec(&history).map_err(std::io::Error::other);
            match written.and_then(|bytes| node_data::write_atomic(path, &bytes)) {
                Ok(()) => self.saved = Some(history),
                Err(error) => tracing::warn!(%error, "could not save the results of the drills"),
            }
        }
    }
}

/// Passes the results to the runner, which reports them to the leader, and saves them.
async fn publish(drills: &Arc<Drills>, mut books: OwnedMutexGuard<Books>) -> OwnedMutexGuard<Books> {
    with_runner(&drills.running, |runner| runner.set_standby_reports(books.ledger.reports()));
    let path = drills.node.dir.drill_history();
    off_thread(move || {
        books.save(&path);
        books
    })
    .await
}

/// Runs the drills that are due. Never returns.
pub(crate) async fn run_due_drills(drills: Arc<Drills>) {
    loop {
        let due = open_books(&drills).await.ledger.next_due(clock::moment()).cloned();
        let group = due.and_then(|name| drills.node.runtime_state().ok()?.spec.group(&name).cloned());
        match group {
            Some(group) if !is_being_changed(&drills).await => {
                examination::examine(&drills, &group, Urgency::Background).await;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            _ => clock::next_tick(POLL_INTERVAL).await,
        }
    }
}

/// Whether a package manager or a rollout is replacing files, or the daemon is shutting down.
async fn is_being_changed(drills: &Drills) -> bool {
    // Without the database, a rollout may be replacing this node's files.
    let Ok(state) = drills.node.state() else { return true };
    let turn = state.rollout.as_ref().filter(|rollout| !rollout.has_ended()).and_then(|it| it.turn.as_ref());
    let is_replacing = |turn: &model::stored::RolloutTurn| {
        Some(turn.node) == drills.node.id() && turn.stage != model::stored::RolloutStage::Soaking
    };
    turn.is_some_and(is_replacing)
        || drills.shutdown.is_leaving.load(std::sync::atomic::Ordering::Relaxed)
        || off_thread(|| packages::lock::find_holder(Path::new("/")).is_some()).await
}

/// Voids the results whose files have changed, also while a slow drill runs. Never returns.
pub(crate) async fn watch_footprints(drills: Arc<Drills>) {
    loop {
        for _ in 0..SCANS_PER_IMAGE_SCAN {
            clock::next_tick(POLL_INTERVAL * POLLS_PER_SCAN).await;
            scan_footprints(&drills).await;
        }
        scan_images(&drills).await;
    }
}

async fn scan_images(drills: &Arc<Drills>) {
    let mut footprints = open_books(drills).await.ledger.footprints();
    let damaged = off_thread(move || {
        let mut stamps = BTreeMap::new();
        footprints.retain(|(_, footprint)| {
            let layers = &footprint.image_layers;
            *stamps.entry(layers.clone()).or_insert_with(|| drill::stamp_layers(layers))
                != footprint.image_stamp
        });
        footprints
    })
    .await;
    if !damaged.is_empty() {
        let mut books = open_books(drills).await;
        for (group, footprint) in &damaged {
            books.ledger.observe(clock::moment(), group, footprint, !footprint.stamp);
        }
        publish(drills, books).await;
    }
}

async fn scan_footprints(drills: &Arc<Drills>) {
    let footprints = open_books(drills).await.ledger.footprints();
    if footprints.is_empty() {
        return;
    }
    let changed: Vec<_> = off_thread(move || {
        let mut scan = drill::Scan::default();
        let stamped =
            footprints.into_iter().map(|(group, footprint)| (scan.stamp(&footprint), group, footprint));
        stamped.filter(|(stamp, _, footprint)| *stamp != footprint.stamp).collect()
    })
    .await;
    if !changed.is_empty() {
        let mut books = open_books(drills).await;
        for (stamp, group, footprint) in &changed {
            books.ledger.observe(clock::moment(), group, footprint, *stamp);
        }
        publish(drills, books).await;
    }
}
