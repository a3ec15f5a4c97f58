//! Runs this node's turn in a rollout, stage by stage. Every stage can be restarted.
//!
//! | Stage | Action | Possible failures |
//! |---|---|---|
//! | preparing | waits for running installations, and fetches missing files | no node has a file |
//! | draining | waits for the groups to move away | a group does not stop |
//! | applying | replaces files, and rescans all components | a mount, a full disk |
//! | restarting | replaces resource monitors that still use old files | |
//! | probing | loads the resource types that were unusable, and drills the groups | a plug-in cannot be loaded, or a drill no longer passes |
//! | rolling back | restores the previous files | as for applying |
//!
//! The leader then decides whether the node is verified, because it sees the results of the groups it starts there.

mod os_update;

use super::{fetch, journal, open_store, package_files, packages, repair, stale_processes};
use crate::Node;
use crate::components::{Observation, VerifiedBaseline, verified_baseline};
use ::packages::lock::{self, DpkgLock};
use baselines::evaluation::FileRepair;
use model::stored::{
    Actor, ClusterState, Command, Content, GroupRecord, RolloutChange, RolloutFailure, RolloutRecord,
    RolloutStage, RolloutTurn,
};
use model::{AbsolutePath, GroupName, NodeId, TypeName};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The interval between checks of whether it is this node's turn.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The time that a newly started daemon has to determine which files its resources depend on.
const OBSERVER_STARTUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The time that groups have to leave this node. Some databases need minutes to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(900);

/// One repair can reveal another difference, such as the dependencies of a shadowed library or a replaced script.
const REPAIR_ROUNDS_MAX: usize = 4;

/// The time that unusable resource types have to become usable.
const PROBE_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of a stage.
enum StageResult {
    /// The stage is complete.
    Passed { tries: BTreeSet<GroupName>, remarks: BTreeSet<String> },
    /// This node needs no changes.
    Skipped,
    /// The stage must be retried later, for this reason.
    Waiting(String),
    /// The stage failed for this reason.
    Failed(String),
}

impl StageResult {
    fn passed() -> Self {
        Self::Passed { tries: BTreeSet::new(), remarks: BTreeSet::new() }
    }
}

/// A stage of this node's turn.
struct Turn {
    node: Node,
    state: Arc<ClusterState>,
    id: NodeId,
    rollout: RolloutRecord,
    stage: RolloutStage,
    since: Instant,
}

/// Runs this node's turns in rollouts. Never returns.
pub async fn take_turns(node: Node) {
    let mut begun: Option<(RolloutTurn, Instant)> = None;
    loop {
        super::wait_for_next_check(&node, POLL_INTERVAL).await;
        let Ok(state) = node.state() else { continue };
        let Some((id, rollout, turn)) = own_turn(&node, &state) else {
            begun = None;
            node.rollouts.set_turn(None);
            continue;
        };
        if !node.can_write() {
            node.rollouts.set_turn(Some("waiting for quorum".to_owned()));
            continue;
        }
        let since = match &begun {
            Some((known, since)) if *known == turn => *since,
            _ => begun.insert((turn.clone(), Instant::now())).1,
        };
        let turn = Turn { node: node.clone(), state, id, rollout, stage: turn.stage, since };
        let result = turn.run().await;
        turn.record_result(result).await;
    }
}

/// Returns the current turn if it belongs to this node and the node has work to do in it.
fn own_turn(node: &Node, state: &ClusterState) -> Option<(NodeId, RolloutRecord, RolloutTurn)> {
    let id = node.id()?;
    let rollout = state.rollout.as_ref().filter(|rollout| !rollout.has_ended())?;
    let turn = rollout
        .turn
        .as_ref()
        .filter(|turn| turn.node == id && !rollout.is_completed_by_leader(turn.stage))?;
    // A failed rollback or OS update is retried only when an administrator resumes the rollout.
    let is_stuck = matches!(rollout.state, model::stored::RolloutState::Failed { .. });
    (!is_stuck).then(|| (id, rollout.clone(), turn.clone()))
}

impl Turn {
    async fn run(&self) -> StageResult {
        if let Some(update) = self.rollout.os_update() {
            return self.run_os_update(update).await.unwrap_or_else(StageResult::Failed);
        }
        let done = match self.stage {
            RolloutStage::Preparing => self.prepare().await,
            RolloutStage::Draining => Ok(self.drain()),
            RolloutStage::Applying => self.apply().await,
            RolloutStage::Restarting => self.restart().await,
            RolloutStage::Probing => self.probe().await,
            RolloutStage::RollingBack => self.roll_back().await,
            RolloutStage::Soaking => Ok(StageResult::passed()),
        };
        done.unwrap_or_else(StageResult::Failed)
    }

    async fn record_result(&self, result: StageResult) {
        let (node, stage) = (self.id, self.stage);
        let change = match result {
            StageResult::Waiting(why) => return self.node.rollouts.set_turn(Some(why)),
            StageResult::Passed { tries, remarks } => RolloutChange::Pass { node, stage, tries, remarks },
            StageResult::Skipped => RolloutChange::Skip { node },
            StageResult::Failed(reason) => {
                RolloutChange::Fail { node, failure: RolloutFailure { stage, reason } }
            }
        };
        // Clear the activity, so that it is not shown with the next stage.
        self.node.rollouts.set_turn(None);
        let command = Command::AdvanceRollout { rollout: self.rollout.id, change };
        if let Err(problem) = self.node.write(Actor::Node(self.node.name().clone()), command).await {
            // Either the stage runs again, or the rollout has been changed in the meantime.
            tracing::warn!(%problem, %stage, "could not record the result of a rollout stage");
            sleep(POLL_INTERVAL).await;
        }
    }

    fn set_activity(&self, activity: impl Into<String>) {
        self.node.rollouts.set_turn(Some(activity.into()));
    }

    /// Returns the target baseline of the rollout.
    fn target_baseline(&self) -> Result<Arc<VerifiedBaseline>, String> {
        let signed = self.rollout.target.as_ref().or(self.state.baselines.last());
        verified_baseline(&self.state, signed.ok_or("no baseline has been captured")?)
    }

    /// Rescans the components, and returns the repairs that are still needed.
    async fn pending_repairs(
        &self,
        target: &VerifiedBaseline,
    ) -> Result<BTreeMap<AbsolutePath, FileRepair>, String> {
        // From the applying stage on, the node is compared with the target. Wait until the observer has switched to
        // it, so that files that occur only in the target are scanned too.
        let generation = Some(target.baseline.generation.0);
        while self.stage > RolloutStage::Draining && self.node.components.baseline_generation() != generation
        {
            sleep(POLL_INTERVAL).await;
        }
        let observation =
            self.rescan_components().await.ok_or("components are not monitored on this node")?;
        // A node in maintenance must match the baseline in every file.
        let record = self.state.nodes.get(&self.id);
        let everything = record.is_some_and(|record| record.readiness.maintenance);
        let before = self.rollout.target.as_ref().and_then(|_| self.state.baselines.last()?.baseline().ok());
        Ok(observation.plan_repairs(&target.baseline, before.as_ref(), self.node.name(), everything))
    }

    /// Rescans all components. Retries while a newly started daemon is still determining which files to monitor.
    async fn rescan_components(&self) -> Option<Arc<Observation>> {
        for _ in 0..OBSERVER_STARTUP_TIMEOUT.as_millis() / POLL_INTERVAL.as_millis() {
            if let Some(observation) = self.node.components.rescan().await {
                return Some(observation);
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }

    /// Returns the reason to wait if a package manager is running. Fails if one was interrupted.
    async fn check_installations(&self) -> Result<Option<StageResult>, String> {
        if let Some(holder) = run_blocking(|| lock::find_holder(Path::new("/"))).await? {
            return Ok(Some(StageResult::Waiting(format!("waiting for {holder} to finish installing"))));
        }
        let unfinished = run_blocking(|| lock::unfinished_packages(Path::new("/"))).await?;
        if let Some(package) = unfinished.map_err(|error| error.to_string())?.first() {
            return Err(format!(
                "the installation of {package} was interrupted; run `dpkg --configure -a` on {}",
                self.node.name()
            ));
        }
        Ok(None)
    }

    async fn prepare(&self) -> Result<StageResult, String> {
        if let Some(waiting) = self.check_installations().await? {
            return Ok(waiting);
        }
        let target = self.target_baseline()?;
        let repairs = self.pending_repairs(&target).await?;
        if repairs.is_empty() {
            return Ok(StageResult::Skipped);
        }
        let store = open_store(&self.node).map_err(|error| error.to_string())?;
        let desired =
            repairs.iter().filter_map(|(path, change)| match &change.replacement.as_ref()?.content {
                Content::Blake3(hash) => Some((path, *hash)),
                Content::Link(_) => None,
            });
        let lacking: Vec<_> = desired.filter(|(_, hash)| !store.has(hash)).collect();
        for (index, (path, hash)) in lacking.iter().enumerate() {
            self.set_activity(format!("fetching file {} of {}: {path}", index + 1, lacking.len()));
            fetch::fetch_content(&self.node, *hash).await.map_err(|why| {
                format!(
                    "could not fetch {path}: {why}; install its package on one node, then run \
                     `steadfast rollout resume`"
                )
            })?;
        }
        let node = self.node.clone();
        for package in run_blocking(move || package_files::missing_packages(&node, &repairs)).await? {
            self.set_activity(format!("fetching package {} {}", package.name, package.version));
            // Not fatal: the files are available. A wrong version in the package database is reported at the end.
            if let Err(why) = packages::fetch_package(&self.node, &package).await {
                tracing::info!(%why, package = package.name, "no node has the package file");
            }
        }
        self.drill_before_change().await;
        Ok(StageResult::passed())
    }

    async fn drill_before_change(&self) {
        self.set_activity("drilling the groups before the change");
        self.node.drill_before_change().await;
    }

    fn drain(&self) -> StageResult {
        if self.node.is_idle() {
            return StageResult::passed();
        }
        let owned_here = |(name, group): (&GroupName, &GroupRecord)| {
            group.ownerships.contains_key(&self.id).then(|| name.clone())
        };
        let Some(group) = self.state.groups.iter().find_map(owned_here) else {
            return StageResult::Waiting("waiting for resources to leave the node".to_owned());
        };
        if self.since.elapsed() > DRAIN_TIMEOUT {
            let minutes = DRAIN_TIMEOUT.as_secs() / 60;
            return StageResult::Failed(format!(
                "group {group} did not leave the node within {minutes} minutes; run `steadfast explain {group}`"
            ));
        }
        StageResult::Waiting(format!("waiting for group {group} to leave the node"))
    }

    /// Takes the dpkg lock, which excludes package managers. The inner `Err` means that one is running.
    async fn lock_package_managers(&self) -> Result<Result<Option<DpkgLock>, StageResult>, String> {
        if let Some(holder) = run_blocking(|| lock::find_rpm_holder(Path::new("/"))).await? {
            return Ok(Err(StageResult::Waiting(format!("waiting for {holder} to finish installing"))));
        }
        if !optional_fs::may_exist("/var/lib/dpkg") {
            return Ok(Ok(None));
        }
        let taken =
            run_blocking(|| lock::try_lock(Path::new("/"))).await?.map_err(|error| error.to_string())?;
        if let Some(held) = taken {
            return Ok(Ok(Some(held)));
        }
        let holder = run_blocking(|| lock::find_holder(Path::new("/"))).await?;
        let holder = holder.map_or_else(|| "a package manager".to_owned(), |holder| holder.to_string());
        Ok(Err(StageResult::Waiting(format!("waiting for {holder} to finish installing"))))
    }

    async fn apply(&self) -> Result<StageResult, String> {
        let target = self.target_baseline()?;
        let mut held = match self.lock_package_managers().await? {
            Ok(held) => held,
            Err(waits) => return Ok(waits),
        };
        let (mut tries, mut remarks) = (BTreeSet::new(), BTreeSet::new());
        for _ in 0..REPAIR_ROUNDS_MAX {
            self.set_activity("scanning components");
            let repairs = self.pending_repairs(&target).await?;
            if repairs.is_empty() {
                tries.extend(self.affected_groups(&target)?);
                return Ok(StageResult::Passed { tries, remarks });
            }
            self.set_activity(match repairs.len() {
                1 => "replacing 1 file".to_owned(),
                count => format!("replacing {count} files"),
            });
            let resources = repairs.values().flat_map(|change| &change.resources);
            tries.extend(resources.filter_map(|path| path.split_once('/')?.0.parse::<GroupName>().ok()));
            let (node, rollout) = (self.node.clone(), self.rollout.id);
            let (lock, done) = run_blocking(move || {
                let done = repair::repair_files(&node, held.as_mut(), rollout, &repairs);
                (held, done)
            })
            .await?;
            held = lock;
            remarks.extend(done?);
        }
        let repairs = self.pending_repairs(&target).await?;
        let path = repairs.keys().next().map_or_else(String::new, ToString::to_string);
        Err(format!("{path} still differs from the baseline after repair; another process is changing it"))
    }

    /// Returns the groups that depend on files replaced here by this rollout, including by earlier incarnations.
    fn affected_groups(&self, target: &VerifiedBaseline) -> Result<BTreeSet<GroupName>, String> {
        let journal = journal::load(self.node.dir.path(), self.rollout.id)?;
        let Some(known) = self.node.components.observation() else { return Ok(BTreeSet::new()) };
        let is_affected = |(_, subject): &(&String, &String)| {
            let subject = target.baseline.subjects.get(*subject);
            subject.is_some_and(|subject| subject.files.iter().any(|path| journal.files.contains_key(path)))
        };
        let resources = known.job.resources.iter().filter(is_affected);
        Ok(resources.filter_map(|(path, _)| path.split_once('/')?.0.parse().ok()).collect())
    }

    async fn restart(&self) -> Result<StageResult, String> {
        let replaced: BTreeSet<AbsolutePath> =
            journal::load(self.node.dir.path(), self.rollout.id)?.files.into_keys().collect();
        let paths = replaced.clone();
        let found = run_blocking(move || stale_processes::find(&paths)).await?;
        let own = self.node.replace_monitors(found.iter().map(|stale| stale.process).collect()).await;
        let others: Vec<inventory::StaleMapping> =
            found.into_iter().filter(|stale| !own.contains(&stale.process)).collect();
        Ok(StageResult::Passed {
            tries: BTreeSet::new(),
            remarks: stale_processes::remarks(&self.node, &others),
        })
    }

    async fn probe(&self) -> Result<StageResult, String> {
        let turn = self.rollout.turn.as_ref();
        let tries = turn.map(|turn| turn.tries.clone()).unwrap_or_default();
        let groups = self.state.spec.groups.iter().filter(|group| tries.contains(&group.name));
        let kinds: BTreeSet<TypeName> =
            groups.flat_map(|group| &group.resources).map(|resource| resource.kind.clone()).collect();
        let Some(why) = self.node.unusable_type(kinds).await else {
            self.set_activity("drilling the groups");
            return self.node.find_drill_regression().await.map_or_else(|| Ok(StageResult::passed()), Err);
        };
        if self.since.elapsed() > PROBE_TIMEOUT {
            return Err(why);
        }
        Ok(StageResult::Waiting(why))
    }

    async fn roll_back(&self) -> Result<StageResult, String> {
        let mut held = match self.lock_package_managers().await? {
            Ok(held) => held,
            Err(waits) => return Ok(waits),
        };
        self.set_activity("restoring the previous files");
        let (node, rollout) = (self.node.clone(), self.rollout.id);
        let remarks = run_blocking(move || repair::restore_files(&node, held.as_mut(), rollout)).await??;
        Ok(StageResult::Passed { tries: BTreeSet::new(), remarks })
    }
}

/// Runs work that can block on disk I/O on a separate thread.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    scheduling::run_at_normal_priority(work).await.map_err(|error| format!("internal error: {error}"))
}
