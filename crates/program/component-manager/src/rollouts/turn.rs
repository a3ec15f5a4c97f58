//! This node's turn: one stage after the other, each of which can be begun again.
//!
//! | Stage | What is done | What may fail |
//! |---|---|---|
//! | preparing | files that this node lacks are fetched; nobody may be installing | nobody has a file |
//! | draining | what runs here moves away | a group does not stop |
//! | applying | files are put in place, and everything is read again | a mount, a full disk |
//! | restarting | monitors that go on with replaced files are replaced | |
//! | probing | what was not usable is loaded, and has to be usable | a plug-in that still cannot be loaded |
//! | rolling back | what was there before is put back | as applying |
//!
//! Whether the node has proven itself after that is its leader's to say, who sees what becomes of what it starts.

use super::{fetch, journal, package_files, packages, repair, stale_processes, store};
use crate::Node;
use crate::components::{Observation, VerifiedBaseline, verified_baseline};
use ::packages::lock::{self, Held};
use baselines::judge::Mend;
use model::stored::{
    Actor, ClusterState, Command, Content, GroupRecord, RolloutChange, RolloutFailure, RolloutRecord,
    RolloutStage, RolloutTurn,
};
use model::{AbsolutePath, GroupName, NodeId, TypeName};
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Between two looks at whether it is this node's turn.
const LOOK: Duration = Duration::from_millis(200);

/// A daemon that has just been started knows after this time which files its resources need.
const LEARNS_WITHIN: Duration = Duration::from_secs(10);

/// So long what runs here may take to leave: some databases need minutes to stop.
const DRAIN_MAX: Duration = Duration::from_secs(900);

/// Mending one thing may show another: what a shadowed library hid, what a replaced script calls.
const ROUNDS: usize = 4;

/// So long what was not usable may take until it is.
const USABLE_MAX: Duration = Duration::from_secs(60);

/// The result of a stage.
enum StageResult {
    /// It is done.
    Passed { tries: BTreeSet<GroupName>, remarks: BTreeSet<String> },
    /// There is nothing to be done on this node.
    Nothing,
    /// It is looked at again; why not now.
    Waits(String),
    /// It cannot be done; why.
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

/// Takes this node's turns, for ever.
pub async fn take_turns(node: Node) {
    let mut begun: Option<(RolloutTurn, Instant)> = None;
    loop {
        clock::beat(LOOK).await;
        let state = node.state();
        let Some((id, rollout, turn)) = own_turn(&node, &state) else {
            begun = None;
            node.rollouts.set_turn(None);
            continue;
        };
        if !node.can_write() {
            node.rollouts.set_turn(Some("it waits for a majority".to_owned()));
            continue;
        }
        let since = match &begun {
            Some((known, since)) if *known == turn => *since,
            _ => begun.insert((turn.clone(), Instant::now())).1,
        };
        let turn = Turn { node: node.clone(), state, id, rollout, stage: turn.stage, since };
        let result = turn.run().await;
        turn.record(result).await;
    }
}

/// The turn of this node, if it has one, and has something to do in it.
fn own_turn(node: &Node, state: &ClusterState) -> Option<(NodeId, RolloutRecord, RolloutTurn)> {
    let id = node.id()?;
    let rollout = state.rollout.as_ref().filter(|rollout| !rollout.is_over())?;
    let turn = rollout.turn.as_ref().filter(|turn| turn.node == id && turn.stage != RolloutStage::Soaking)?;
    // A failed step back is tried again when a person resumes the rollout.
    let is_stuck = matches!(rollout.state, model::stored::RolloutState::Failed { .. });
    (!is_stuck).then(|| (id, rollout.clone(), turn.clone()))
}

impl Turn {
    async fn run(&self) -> StageResult {
        let done = match self.stage {
            RolloutStage::Preparing => self.prepare().await,
            RolloutStage::Draining => Ok(self.drain()),
            RolloutStage::Applying => self.apply().await,
            RolloutStage::Restarting => Ok(self.restart().await),
            RolloutStage::Probing => self.probe().await,
            RolloutStage::RollingBack => self.go_back().await,
            RolloutStage::Soaking => Ok(StageResult::passed()),
        };
        done.unwrap_or_else(StageResult::Failed)
    }

    async fn record(&self, result: StageResult) {
        let (node, stage) = (self.id, self.stage);
        let change = match result {
            StageResult::Waits(why) => return self.node.rollouts.set_turn(Some(why)),
            StageResult::Passed { tries, remarks } => RolloutChange::Pass { node, stage, tries, remarks },
            StageResult::Nothing => RolloutChange::Skip { node },
            StageResult::Failed(reason) => {
                RolloutChange::Fail { node, failure: RolloutFailure { stage, reason } }
            }
        };
        // The activity of this stage is over, and must not be shown beside the next one.
        self.node.rollouts.set_turn(None);
        let command = Command::AdvanceRollout { rollout: self.rollout.id, change };
        if let Err(problem) = self.node.write(Actor::Node(self.node.name().clone()), command).await {
            // The stage is begun again, or somebody has decided otherwise.
            tracing::warn!(%problem, %stage, "the result of a stage could not be recorded");
            sleep(LOOK).await;
        }
    }

    fn set_activity(&self, activity: impl Into<String>) {
        self.node.rollouts.set_turn(Some(activity.into()));
    }

    /// The baseline that this node is brought to.
    fn target(&self) -> Result<Arc<VerifiedBaseline>, String> {
        let signed = self.rollout.target.as_ref().or(self.state.baselines.last());
        verified_baseline(&self.state, signed.ok_or("nothing was validated")?)
    }

    /// The repairs that are needed now.
    async fn mends(&self, target: &VerifiedBaseline) -> Result<BTreeMap<AbsolutePath, Mend>, String> {
        // From applying on the node is measured by the target, and what only that has is looked at a moment later.
        let generation = Some(target.baseline.generation.0);
        while self.stage > RolloutStage::Draining && self.node.components.baseline_generation() != generation
        {
            sleep(LOOK).await;
        }
        let seen = self.everything_read().await.ok_or("nobody looks after components here")?;
        // A node in maintenance has to agree in all files.
        let record = self.state.nodes.get(&self.id);
        let everything = record.is_some_and(|record| record.readiness.maintenance);
        Ok(seen.mends(&target.baseline, self.node.name(), everything))
    }

    /// Has everything read anew. A daemon that has just been started learns within moments which files there are.
    async fn everything_read(&self) -> Option<Arc<Observation>> {
        for _ in 0..LEARNS_WITHIN.as_millis() / LOOK.as_millis() {
            if let Some(seen) = self.node.components.rescan().await {
                return Some(seen);
            }
            sleep(LOOK).await;
        }
        None
    }

    async fn prepare(&self) -> Result<StageResult, String> {
        if let Some(who) = blocking(|| lock::holder(Path::new("/"))).await? {
            return Ok(StageResult::Waits(format!("it waits for {who} to finish installing")));
        }
        let unfinished = blocking(|| lock::interrupted(Path::new("/"))).await?;
        if let Some(package) = unfinished.map_err(|error| error.to_string())?.first() {
            return Err(format!(
                "an installation was broken off: {package} is not complete; on {}: `dpkg --configure -a`",
                self.node.name()
            ));
        }
        let target = self.target()?;
        let mends = self.mends(&target).await?;
        if mends.is_empty() {
            return Ok(StageResult::Nothing);
        }
        let store = store(&self.node).map_err(|error| error.to_string())?;
        let wanted = mends.iter().filter_map(|(path, mend)| match &mend.put.as_ref()?.content {
            Content::Blake3(hash) => Some((path, *hash)),
            Content::Link(_) => None,
        });
        let lacking: Vec<_> = wanted.filter(|(_, hash)| !store.has(hash)).collect();
        for (at, (path, hash)) in lacking.iter().enumerate() {
            self.set_activity(format!("it fetches file {} of {}: {path}", at + 1, lacking.len()));
            fetch::fetch(&self.node, *hash).await.map_err(|why| {
                format!("{path} cannot be had: {why}; install its package on one node, then `steadfast rollout resume`")
            })?;
        }
        let node = self.node.clone();
        for package in blocking(move || package_files::lacking(&node, &mends)).await? {
            self.set_activity(format!("it fetches the package {} {}", package.name, package.version));
            // Its files are there, and matter more: a wrong version in the package database is reported at the end.
            if let Err(why) = packages::fetch_package(&self.node, &package).await {
                tracing::info!(%why, package = package.name, "no node has kept a package");
            }
        }
        Ok(StageResult::passed())
    }

    fn drain(&self) -> StageResult {
        if self.node.is_idle() {
            return StageResult::passed();
        }
        let has = |(name, group): (&GroupName, &GroupRecord)| {
            group.copies.contains_key(&self.id).then(|| name.clone())
        };
        let Some(group) = self.state.groups.iter().find_map(has) else {
            return StageResult::Waits("what runs here moves away".to_owned());
        };
        if self.since.elapsed() > DRAIN_MAX {
            let minutes = DRAIN_MAX.as_secs() / 60;
            return StageResult::Failed(format!(
                "group {group} has not left within {minutes} minutes; `steadfast explain {group}` says why"
            ));
        }
        StageResult::Waits(format!("group {group} moves away"))
    }

    /// The package managers are kept out as long as this is held.
    async fn lock(&self) -> Result<Result<Option<Held>, StageResult>, String> {
        if let Some(who) = blocking(|| lock::holder_of_rpm(Path::new("/"))).await? {
            return Ok(Err(StageResult::Waits(format!("it waits for {who} to finish installing"))));
        }
        if !Path::new("/var/lib/dpkg").exists() {
            return Ok(Ok(None));
        }
        let taken = blocking(|| lock::try_take(Path::new("/"))).await?.map_err(|error| error.to_string())?;
        if let Some(held) = taken {
            return Ok(Ok(Some(held)));
        }
        let who = blocking(|| lock::holder(Path::new("/"))).await?;
        let who = who.map_or_else(|| "a package manager".to_owned(), |who| who.to_string());
        Ok(Err(StageResult::Waits(format!("it waits for {who} to finish installing"))))
    }

    async fn apply(&self) -> Result<StageResult, String> {
        let target = self.target()?;
        let mut held = match self.lock().await? {
            Ok(held) => held,
            Err(waits) => return Ok(waits),
        };
        let (mut tries, mut remarks) = (BTreeSet::new(), BTreeSet::new());
        for _ in 0..ROUNDS {
            self.set_activity("it reads its components");
            let mends = self.mends(&target).await?;
            if mends.is_empty() {
                tries.extend(self.touched(&target));
                return Ok(StageResult::Passed { tries, remarks });
            }
            self.set_activity(match mends.len() {
                1 => "it puts a file in place".to_owned(),
                count => format!("it puts {count} files in place"),
            });
            let resources = mends.values().flat_map(|mend| &mend.resources);
            tries.extend(resources.filter_map(|it| it.split_once('/')?.0.parse::<GroupName>().ok()));
            let (node, rollout) = (self.node.clone(), self.rollout.id);
            let (lock, done) = blocking(move || {
                let done = repair::repair(&node, held.as_mut(), rollout, &mends);
                (held, done)
            })
            .await?;
            held = lock;
            remarks.extend(done?);
        }
        let mends = self.mends(&target).await?;
        let still = mends.keys().next().map_or_else(String::new, ToString::to_string);
        Err(format!("{still} does not stay as it was validated; something else changes it"))
    }

    /// The groups that stand on what this rollout has replaced here, also before this life of the daemon.
    fn touched(&self, target: &VerifiedBaseline) -> BTreeSet<GroupName> {
        let journal = journal::load(self.node.dir.path(), self.rollout.id);
        let Some(known) = self.node.components.observation() else { return BTreeSet::new() };
        let stands_on_it = |(_, subject): &(&String, &String)| {
            let subject = target.baseline.subjects.get(*subject);
            subject.is_some_and(|subject| subject.files.iter().any(|path| journal.files.contains_key(path)))
        };
        let resources = known.job.resources.iter().filter(stands_on_it);
        resources.filter_map(|(path, _)| path.split_once('/')?.0.parse().ok()).collect()
    }

    async fn restart(&self) -> StageResult {
        let replaced: BTreeSet<AbsolutePath> =
            journal::load(self.node.dir.path(), self.rollout.id).files.into_keys().collect();
        let look = replaced.clone();
        let Ok(found) = blocking(move || stale_processes::find(&look)).await else {
            return StageResult::passed();
        };
        let own = self.node.replace_monitors(found.iter().map(|stale| stale.process).collect()).await;
        let others: Vec<inventory::Stale> =
            found.into_iter().filter(|it| !own.contains(&it.process)).collect();
        StageResult::Passed { tries: BTreeSet::new(), remarks: stale_processes::remarks(&self.node, &others) }
    }

    async fn probe(&self) -> Result<StageResult, String> {
        let turn = self.rollout.turn.as_ref();
        let tries = turn.map(|turn| turn.tries.clone()).unwrap_or_default();
        let groups = self.state.spec.groups.iter().filter(|group| tries.contains(&group.name));
        let kinds: BTreeSet<TypeName> =
            groups.flat_map(|it| &it.resources).map(|it| it.kind.clone()).collect();
        let Some(why) = self.node.unusable_type(kinds).await else { return Ok(StageResult::passed()) };
        if self.since.elapsed() > USABLE_MAX {
            return Err(why);
        }
        Ok(StageResult::Waits(why))
    }

    async fn go_back(&self) -> Result<StageResult, String> {
        let mut held = match self.lock().await? {
            Ok(held) => held,
            Err(waits) => return Ok(waits),
        };
        self.set_activity("it puts back what was there before");
        let (node, rollout) = (self.node.clone(), self.rollout.id);
        let remarks = blocking(move || repair::put_back(&node, held.as_mut(), rollout)).await??;
        Ok(StageResult::Passed { tries: BTreeSet::new(), remarks })
    }
}

/// Runs work that may wait for a disk on a thread of its own.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    scheduling::run_ordinary(work).await.map_err(|error| format!("a defect: {error}"))
}
