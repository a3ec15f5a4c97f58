//! This node's stages in a rolling OS update. `baselines::os_update` makes the decisions.
//!
//! | Stage | Action |
//! |---|---|
//! | preparing | checks that the command can run, and waits for running installations |
//! | applying | runs the command, at most once |
//! | restarting | reboots if required; otherwise replaces resource monitors that still use old files |
//! | probing | rescans the components, and checks that the node is ready for its groups |
//!
//! The leader completes the draining and soaking stages, because they depend on the groups of other nodes.

use super::{StageResult, Turn, run_blocking};
use crate::rollouts::os_update_unit::{self as unit, UpdateDir};
use crate::rollouts::{reboot_signs, stale_processes};
use baselines::os_update::command::{self, CommandFacts, CommandStep};
use baselines::os_update::reboot::{self, RebootStep};
use model::desired::{GroupSpec, ResourceSpec};
use model::stored::{
    Actor, Command, OsUpdate, OsUpdateAttempt, ReadinessDegree, RolloutChange, RolloutStage,
};
use model::{AbsolutePath, Timestamp};
use node_data::clock;
use packages::lock;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

/// The delay between checks that run a program, such as `systemctl`.
const COMMAND_POLL_INTERVAL: Duration = Duration::from_millis(800);

/// The number of characters of the latest output line that are shown as the activity.
const ACTIVITY_CHARS_MAX: usize = 200;

/// The number of programs that a remark about replaced files names.
const STALE_PROGRAMS_MAX: usize = 8;

impl Turn {
    pub(super) async fn run_os_update(&self, update: &OsUpdate) -> Result<StageResult, String> {
        match self.stage {
            RolloutStage::Preparing => self.prepare_update(update).await,
            RolloutStage::Applying => self.run_command(update).await,
            RolloutStage::Restarting => self.reboot_if_required(update).await,
            RolloutStage::Probing => self.verify_update().await,
            RolloutStage::Draining | RolloutStage::Soaking | RolloutStage::RollingBack => {
                Ok(StageResult::Waiting("waiting for the leader".to_owned()))
            }
        }
    }

    fn update_dir(&self) -> UpdateDir {
        UpdateDir::new(self.node.dir.path(), &self.rollout)
    }

    fn stage_since(&self) -> Timestamp {
        self.rollout.turn.as_ref().map_or(self.rollout.started, |turn| turn.since)
    }

    /// Shows the activity, and delays the next check.
    async fn wait(&self, activity: String) -> StageResult {
        self.set_activity(activity.clone());
        sleep(COMMAND_POLL_INTERVAL).await;
        StageResult::Waiting(activity)
    }

    /// Also records the groups whose resource types are usable now, because they must be usable afterwards.
    async fn prepare_update(&self, update: &OsUpdate) -> Result<StageResult, String> {
        let owned = update.clone();
        run_blocking(move || unit::check_node(&owned)).await??;
        if let Some(waiting) = self.check_installations().await? {
            return Ok(waiting);
        }
        let record = self.state.nodes.get(&self.id);
        let is_usable = |resource: &ResourceSpec| {
            record.is_some_and(|record| record.type_problem(&resource.kind).is_none())
        };
        let can_run = |group: &&GroupSpec| group.resources.iter().all(is_usable);
        let tries = self.state.spec.groups.iter().filter(can_run).map(|group| group.name.clone()).collect();
        self.drill_before_change().await;
        Ok(StageResult::Passed { tries, remarks: BTreeSet::new() })
    }

    /// Returns the reason to wait before an action that cannot be undone. The local database may be outdated, for
    /// example after a restart, so the stage is confirmed through the replicated log.
    async fn find_obstacle(&self) -> Option<String> {
        if !self.node.is_idle() {
            return Some("waiting for resources to leave the node".to_owned());
        }
        if let Some(holder) = run_blocking(|| lock::find_holder(Path::new("/"))).await.ok().flatten() {
            return Some(format!("waiting for {holder} to finish installing"));
        }
        let change = RolloutChange::Confirm { node: self.id, stage: self.stage, since: self.stage_since() };
        let command = Command::AdvanceRollout { rollout: self.rollout.id, change };
        let confirmed = self.node.write(Actor::Node(self.node.name().clone()), command).await;
        confirmed.err().map(|error| error.to_string())
    }

    async fn run_command(&self, update: &OsUpdate) -> Result<StageResult, String> {
        // The unit is queried first: once it has stopped, the exit status is final.
        let is_running = match unit::is_running().await {
            Ok(is_running) => is_running,
            // systemd does not respond while the update makes it execute its new version.
            Err(why) => return Ok(StageResult::Waiting(why)),
        };
        let (dir, boot_id) = (self.update_dir(), read_boot_id()?);
        let (attempt, status, output) =
            run_blocking(move || (dir.read_attempt(), dir.read_status(), dir.read_output())).await?;
        let mask = model::SecretMask::clone(&self.node.log.mask.current()).with_arguments(&update.command);
        let (attempt, output) = (attempt?, mask.apply(&output));
        let facts = CommandFacts {
            attempt: attempt.as_ref(),
            is_running,
            status,
            boot_id: &boot_id,
            now: clock::wall(),
        };
        match command::decide(update, self.stage_since(), &facts) {
            CommandStep::Start => self.start_command(update, boot_id).await,
            CommandStep::Wait => {
                let line = command::last_lines(&output).next();
                let line = line.unwrap_or_else(|| "running the update command".to_owned());
                Ok(self.wait(line.chars().take(ACTIVITY_CHARS_MAX).collect()).await)
            }
            CommandStep::Succeeded => {
                let (rollout, node) = (self.rollout.id.0, self.node.name().to_string());
                let output = self.describe_output(&output);
                self.node.log.raise(events::OsUpdateCommandSucceeded { rollout, node, output });
                Ok(StageResult::passed())
            }
            CommandStep::Failed(how) => {
                Err(format!("the update command {how}; {}", self.describe_output(&output)))
            }
        }
    }

    fn describe_output(&self, output: &str) -> String {
        match command::output_tail(output) {
            tail if tail.is_empty() => "it printed nothing".to_owned(),
            tail => format!("{} ends with: {tail}", self.update_dir().output_path().display()),
        }
    }

    async fn start_command(&self, update: &OsUpdate, boot_id: String) -> Result<StageResult, String> {
        if let Some(why) = self.find_obstacle().await {
            return Ok(StageResult::Waiting(why));
        }
        let attempt = OsUpdateAttempt {
            stage_since: self.stage_since(),
            started: clock::wall(),
            boot_id,
            reboot_requested: None,
        };
        let (dir, owned) = (self.update_dir(), update.clone());
        run_blocking(move || dir.prepare(&owned, &attempt)).await??;
        unit::start(&self.update_dir(), update).await?;
        Ok(StageResult::Waiting("running the update command".to_owned()))
    }

    async fn reboot_if_required(&self, update: &OsUpdate) -> Result<StageResult, String> {
        let dir = self.update_dir();
        let (attempt, status) = run_blocking(move || (dir.read_attempt(), dir.read_status())).await?;
        let attempt =
            attempt?.ok_or("the record of the update command was removed from the data directory")?;
        // One reboot is enough, even if the operating system still requests another.
        if attempt.boot_id != read_boot_id()? {
            return Ok(StageResult::passed());
        }
        if attempt.reboot_requested >= Some(self.stage_since()) {
            return Ok(StageResult::Waiting("rebooting".to_owned()));
        }
        let mut facts = reboot_signs::collect().await;
        if command::requests_reboot(update, status) {
            facts.package_manager = Some("zypper reported that a reboot is required".to_owned());
        }
        let down = self.state.members().find(|(id, _)| !self.node.is_up(*id));
        facts.down_member = down.map(|(_, member)| member.name.to_string());
        facts.has_other_node = self.state.nodes.keys().any(|id| *id != self.id && self.node.is_up(*id));
        let postponed = match reboot::decide(update.reboot, facts) {
            RebootStep::Reboot(reason) => return self.request_reboot(attempt, reason).await,
            RebootStep::WaitFor(member) => {
                return Ok(self.wait(format!("the reboot waits for {member}, which is down")).await);
            }
            RebootStep::Postpone(reason) => {
                Some(format!("{} needs a reboot, because {reason}", self.node.name()))
            }
            RebootStep::Continue => None,
        };
        let stale = self.replace_stale_monitors().await;
        let upgraded = process::is_program_replaced().then(|| {
            "the update has replaced the Steadfast program; run `steadfast cluster upgrade`".to_owned()
        });
        let remarks = postponed.or(stale).into_iter().chain(upgraded).collect();
        Ok(StageResult::Passed { tries: BTreeSet::new(), remarks })
    }

    async fn request_reboot(&self, attempt: OsUpdateAttempt, reason: String) -> Result<StageResult, String> {
        if let Some(why) = self.find_obstacle().await {
            return Ok(self.wait(why).await);
        }
        let (rollout, node) = (self.rollout.id.0, self.node.name().to_string());
        self.node.log.raise(events::OsUpdateRebooting { rollout, node, reason });
        unit::reboot().await?;
        let (dir, attempt) =
            (self.update_dir(), OsUpdateAttempt { reboot_requested: Some(self.stage_since()), ..attempt });
        run_blocking(move || dir.write_attempt(&attempt)).await??;
        Ok(StageResult::Waiting("rebooting".to_owned()))
    }

    /// Replaces the resource monitors that use replaced components. Returns a remark about other such processes.
    async fn replace_stale_monitors(&self) -> Option<String> {
        let observation = self.node.components.observation()?;
        let paths: BTreeSet<AbsolutePath> = observation.inventory.files.keys().cloned().collect();
        let found = run_blocking(move || stale_processes::find(&paths)).await.ok()?;
        let own = self.node.replace_monitors(found.iter().map(|stale| stale.process).collect()).await;
        let others = found.iter().filter(|stale| !own.contains(&stale.process));
        let names: BTreeSet<String> = others.map(|stale| stale.name.clone()).collect();
        let more = if names.len() > STALE_PROGRAMS_MAX { " and others" } else { "" };
        let names: Vec<String> = names.into_iter().take(STALE_PROGRAMS_MAX).collect();
        (!names.is_empty()).then(|| {
            let (names, node) = (names.join(", "), self.node.name());
            format!(
                "programs on {node} still use replaced files ({names}{more}); restart them, or reboot {node}"
            )
        })
    }

    /// Files that are merely newer than the baseline do not make the node unready.
    async fn verify_update(&self) -> Result<StageResult, String> {
        if let Some(waiting) = self.check_installations().await? {
            return Ok(waiting);
        }
        self.node.components.wait_for_revision(self.state.revision, super::OBSERVER_STARTUP_TIMEOUT).await;
        let observation = self.node.components.rescan().await;
        let evaluation = observation.as_ref().and_then(|observation| observation.judgement.as_ref());
        let mut verdicts = evaluation.into_iter().flat_map(|evaluation| &evaluation.resources);
        if let Some((resource, verdict)) =
            verdicts.find(|(_, verdict)| verdict.degree > ReadinessDegree::Lowered)
        {
            return Err(format!("the node is not ready for {resource}: {}", verdict.reason));
        }
        self.probe().await
    }
}

fn read_boot_id() -> Result<String, String> {
    node_data::boot::read_boot_id().ok_or_else(|| "cannot read the boot ID from /proc".to_owned())
}
