//! `steadfast node fence`: tests a power device by draining its node, fencing it, and verifying that it has rebooted.
//!
//! The node that receives the request runs the agent, so it cannot be the target. The groups are moved before the
//! fence, so the node is never confirmed down and a device that falsely reports success cannot harm them.

use crate::fence_devices::error::FencingError;
use crate::fence_devices::power::{self, AfterFence, PoweredOff};
use crate::fence_devices::{self, FenceDevices, STORAGE_ONLY, live_incarnation, records};
use crate::member::LocalMember;
use crate::peer_endpoints;
use crate::problems::{rejected, require_old_nodes_down};
use crate::status::StatusSources;
use crate::status::groups::cluster_groups;
use crate::vote_state::is_fence;
use api::{Changed, GroupState, Problem, ProblemKind};
use execution::fencing::{POLL_INTERVAL, POWER_OFF_CONFIRM_TIMEOUT};
use model::stored::{Actor, ClusterState, Command, FencingChange, NodeIntent, Rejection};
use model::{AbsolutePath, Incarnation, NodeId, NodeName};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long the target may take to give up the leadership and its vote, and to report its boot.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(20);

const DRAIN_TIMEOUT: Duration = Duration::from_secs(3600);

/// A drain has failed if it is incomplete and no group has been pending for this long.
const DRAIN_IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Executes `steadfast node fence`.
pub struct FenceTests {
    node: Arc<LocalMember>,
    fences: Arc<FenceDevices>,
    overview: Arc<StatusSources>,
}

impl FenceTests {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        fences: &Arc<FenceDevices>,
        overview: &Arc<StatusSources>,
    ) -> Arc<Self> {
        Arc::new(Self { node: node.clone(), fences: fences.clone(), overview: overview.clone() })
    }
}

/// A request to fence a node that has passed validation.
#[derive(Debug)]
pub struct ManualFence {
    id: NodeId,
    name: NodeName,
    path: AbsolutePath,
    /// The node's intent before the drain.
    intent: NodeIntent,
    /// The groups that were online before the drain.
    online: Vec<String>,
}

fn conflict_problem(text: String, next: impl Into<String>) -> Problem {
    Problem::new(ProblemKind::Conflict, text).next(next)
}

/// Polls until `holds` is true, and returns whether that happened in time.
async fn wait_until(timeout: Duration, holds: impl Fn() -> bool) -> bool {
    let started = Instant::now();
    while !holds() {
        if started.elapsed() > timeout {
            return false;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    true
}

/// The device to test: `wanted`, or the node's first one.
fn choose_device(
    state: &ClusterState,
    name: &NodeName,
    requested: Option<AbsolutePath>,
) -> Result<AbsolutePath, Problem> {
    let paths = state.spec.fence_devices(name);
    let Some(first) = paths.first() else {
        let next = format!(
            "add `fence = [\"/etc/steadfast/fence-{name}\"]` to its [[node]], then: steadfast apply -f FILE"
        );
        return Err(conflict_problem(format!("{name} has no fence device"), next));
    };
    let path = requested.unwrap_or_else(|| first.clone());
    if !paths.contains(&path) {
        let next = format!("steadfast node fence {name} --device {first}");
        return Err(conflict_problem(format!("{path} is not a fence device of {name}"), next));
    }
    Ok(path)
}

impl ManualFence {
    /// Checks that this node can fence `name` with the device. Changes nothing.
    pub async fn validate(
        fence_tests: &Arc<FenceTests>,
        name: NodeName,
        device: Option<AbsolutePath>,
    ) -> Result<Self, Problem> {
        let node = &fence_tests.node;
        let (me, state) = (node.member_id()?, node.state()?);
        let unknown = || rejected(&Rejection::UnknownNode { name: name.to_string() });
        let (id, record) = state.node_named(&name).ok_or_else(unknown)?;
        let path = choose_device(&state, &name, device)?;
        require_old_nodes_down(&state, "the fence devices")?;
        if id == me {
            let next = format!("on another node: steadfast node fence {name}");
            return Err(conflict_problem(format!("{name} cannot fence itself"), next));
        }
        if !node.is_up(id) {
            let next = format!("start it; or, if it is certainly off: steadfast node confirm-down {name}");
            return Err(conflict_problem(
                format!("{name} is down, so its reboot could not be verified"),
                next,
            ));
        }
        if !state.supports_protocol(3) {
            let text = "fencing cannot be verified until all nodes are upgraded".to_owned();
            return Err(conflict_problem(text, "steadfast cluster upgrade"));
        }
        if state.nodes.len() == 2 && state.vote_place().is_some_and(|(_, place)| is_fence(place)) {
            let text =
                "the fence devices are the tiebreaker, so fencing would interrupt all groups".to_owned();
            let next =
                format!("steadfast quorum clear; steadfast node fence {name}; steadfast quorum set fence");
            return Err(conflict_problem(text, next));
        }
        let next =
            format!("correct the device or its file on {}, then: steadfast node fence {name}", node.name());
        let device = fence_devices::load_and_check(&fence_tests.fences, &name, &path)
            .await
            .map_err(|error| conflict_problem(error.to_string(), next))?;
        if device.needs_unfencing().await {
            return Err(conflict_problem(
                format!("{path}: {STORAGE_ONLY}"),
                format!("steadfast node fence {name} --device FILE"),
            ));
        }
        Ok(Self { id, name, path, intent: record.intent, online: Vec::new() })
    }

    /// Moves the leadership away from the node, and starts its drain.
    ///
    /// # Errors
    /// [`Problem`]: the cluster would lose its majority with the node.
    pub async fn start(&mut self, fence_tests: &Arc<FenceTests>, actor: Actor) -> Result<(), Problem> {
        self.require_majority(&fence_tests.node).await?;
        let groups = cluster_groups(&fence_tests.overview).await?.groups.into_iter();
        self.online =
            groups.filter(|group| group.state == GroupState::Online).map(|group| group.name).collect();
        self.set_intent(&fence_tests.node, actor, NodeIntent::Draining).await
    }

    /// Waits for the drain, fences the node, and waits up to `boot_timeout` for it to return. If the node is up at the
    /// end, its previous intent is restored, even after a failure.
    pub async fn finish(
        self,
        fence_tests: &Arc<FenceTests>,
        actor: Actor,
        boot_timeout: Duration,
    ) -> Result<Changed, Problem> {
        let node = &fence_tests.node;
        let result = self.drain_and_fence(fence_tests, &actor, boot_timeout).await;
        // An administrator may have resumed or paused the node in the meantime.
        let is_draining = node.last_known_state().is_ok_and(|state| {
            state.nodes.get(&self.id).is_some_and(|record| record.intent == NodeIntent::Draining)
        });
        let resumed = match is_draining && node.is_up(self.id) {
            true => self.set_intent(node, actor, self.intent).await,
            false => Ok(()),
        };
        let text = result?;
        resumed.map_err(|problem| {
            conflict_problem(
                format!("{text}, but the node is still drained: {problem}"),
                format!("steadfast node resume {}", self.name),
            )
        })?;
        Ok(Changed { revision: node.last_revision().0, text })
    }

    async fn set_intent(&self, node: &LocalMember, actor: Actor, intent: NodeIntent) -> Result<(), Problem> {
        let written = node.write(actor, Command::SetNodeIntent { node: self.name.clone(), intent }).await?;
        node.catch_up(written.revision).await;
        Ok(())
    }

    /// Ensures that another node is the leader, and has a majority without the target.
    async fn require_majority(&self, node: &LocalMember) -> Result<(), Problem> {
        if node.leader() == Some(self.id) {
            // The wait below detects whether the request succeeded.
            let _ = node.call(self.id, peer_endpoints::PREPARE_FENCE, &(), PREPARE_TIMEOUT).await;
        }
        let can_be_spared = || {
            let (quorum, Some(raft_status)) = (node.quorum(), node.raft_status()) else { return false };
            let needs_its_vote = raft_status.voters.contains(&self.id) && !quorum.can_lose_one();
            quorum.leader.is_some_and(|leader| leader != self.id) && !raft_status.changing && !needs_its_vote
        };
        if wait_until(PREPARE_TIMEOUT, can_be_spared).await {
            return Ok(());
        }
        Err(conflict_problem(
            format!("{} was not fenced: the cluster would lose its majority", self.name),
            "steadfast status",
        ))
    }

    async fn wait_for_drain(&self, fence_tests: &Arc<FenceTests>) -> Result<(), Problem> {
        let (started, mut last_pending) = (Instant::now(), Instant::now());
        loop {
            let (groups, state) =
                (cluster_groups(&fence_tests.overview).await?.groups, fence_tests.node.state()?);
            let remaining = state.groups.iter().find(|(_, record)| record.ownerships.contains_key(&self.id));
            let not_back = groups
                .iter()
                .find(|group| self.online.contains(&group.name) && group.state != GroupState::Online);
            let blocker =
                remaining.map(|(name, _)| name.to_string()).or(not_back.map(|group| group.name.clone()));
            let Some(group) = blocker else { return Ok(()) };
            if groups.iter().any(|group| group.state == GroupState::Pending) {
                last_pending = Instant::now();
            }
            if last_pending.elapsed() > DRAIN_IDLE_TIMEOUT || started.elapsed() > DRAIN_TIMEOUT {
                let text =
                    format!("{} was not fenced: group {group} is not online on another node", self.name);
                return Err(conflict_problem(text, format!("steadfast explain {group}")));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The last checks before the power is cut.
    async fn require_ready(&self, node: &LocalMember) -> Result<(), Problem> {
        self.require_majority(node).await?;
        let is_ready = || {
            let Ok(state) = node.state() else { return false };
            let boot = state.fencing.get(&self.id).and_then(|record| record.boot.as_ref());
            let is_drained =
                state.nodes.get(&self.id).is_some_and(|record| record.intent == NodeIntent::Draining);
            let is_current = boot.is_some_and(|boot| {
                boot.boot_id.is_some() && Some(boot.incarnation) == live_incarnation(node, self.id)
            });
            is_current && is_drained && state.held_instances(self.id).is_empty()
        };
        if wait_until(PREPARE_TIMEOUT, is_ready).await {
            return Ok(());
        }
        let text =
            format!("{} was not fenced: it was resumed, is down, or has not reported its boot", self.name);
        Err(conflict_problem(text, "steadfast status"))
    }

    /// Cuts the power while the node stays drained and no other member is lost. Returns the incarnation before that.
    async fn power_off(
        &self,
        fence_tests: &FenceTests,
    ) -> Result<(Option<Incarnation>, PoweredOff), Problem> {
        let (node, fences, Self { id, name, path, .. }) = (&fence_tests.node, &fence_tests.fences, self);
        let failed = |problem: FencingError| {
            node.log.raise(events::FenceFailed { node: name.clone(), problem: problem.to_string() });
            conflict_problem(format!("{name} was not fenced: {problem}"), self.retry_advice())
        };
        // The drain may have taken an hour, so the device is checked again.
        choose_device(&*node.state()?, name, Some(path.clone()))?;
        let device = fence_devices::load_and_check(fences, name, path).await.map_err(failed)?;
        self.require_ready(node).await?;
        let before = live_incarnation(node, *id);
        let mut others = node.other_members();
        others.retain(|member| member.id != *id && node.is_up(member.id));
        let is_wanted = || {
            let Ok(state) = node.last_known_state() else { return false };
            state.nodes.get(id).is_some_and(|record| record.intent == NodeIntent::Draining)
                && others.iter().all(|member| node.is_up(member.id))
        };
        let fence = power::power_off(fences, *id, path, device, AfterFence::Boot);
        let Some(fenced) = power::run_while(is_wanted, fence).await else {
            let reason = "the node was resumed, or another member was lost";
            node.log.raise(events::FenceCancelled { node: name.clone(), reason: reason.to_owned() });
            return Err(conflict_problem(
                format!("the fence of {name} was cancelled: {reason}"),
                "steadfast status",
            ));
        };
        Ok((before, fenced.map_err(failed)?))
    }

    async fn drain_and_fence(
        &self,
        fence_tests: &Arc<FenceTests>,
        actor: &Actor,
        boot_timeout: Duration,
    ) -> Result<String, Problem> {
        let node = &fence_tests.node;
        let Self { id, name, path, .. } = self;
        self.wait_for_drain(fence_tests).await?;
        let (before, off) = self.power_off(fence_tests).await?;
        let has_ended = wait_until(POWER_OFF_CONFIRM_TIMEOUT, || live_incarnation(node, *id) != before).await;
        if has_ended {
            off.log_fenced(node, &format!("requested by {actor}"));
        }
        let change = off
            .to_change()
            .filter(|_| has_ended)
            .unwrap_or(FencingChange::StillRunning { device: path.clone() });
        let (recorded, stays_off) =
            (records::record_change(&fence_tests.fences, *id, change).await, off.stays_off());
        let powered_on = off.restore_power(&fence_tests.fences).await;
        let resume = format!("power it on, then: steadfast node resume {name}");
        recorded.map_err(|problem| {
            conflict_problem(format!("could not record that {name} was fenced: {problem}"), &resume)
        })?;
        if has_ended {
            powered_on.map_err(|problem| {
                conflict_problem(
                    format!("{name} was powered off and could not be powered on: {problem}"),
                    &resume,
                )
            })?;
            if stays_off {
                return Ok(format!("node {name} was fenced and stays off, as {path} requires; {resume}"));
            }
        }
        self.verify_reboot(fence_tests, boot_timeout).await
    }

    async fn verify_reboot(
        &self,
        fence_tests: &FenceTests,
        boot_timeout: Duration,
    ) -> Result<String, Problem> {
        let Self { id, name, path, .. } = self;
        let device =
            || fence_tests.node.state().map(|state| fence_tests.fences.device_record(&state, *id, path));
        let is_back =
            || device().is_ok_and(|device| device.unverified.is_none()) && fence_tests.node.is_up(*id);
        if !wait_until(boot_timeout, is_back).await {
            let text =
                format!("{name} was fenced and is not back after {}", model::HumanDuration(boot_timeout));
            return Err(conflict_problem(text, format!("when it is back: steadfast node resume {name}")));
        }
        match device()?.distrusted {
            None => Ok(format!("node {name} was fenced by {path} and has rebooted")),
            Some(reason) => {
                Err(conflict_problem(format!("{path} is no longer used: {reason}"), self.retry_advice()))
            }
        }
    }

    fn retry_advice(&self) -> String {
        format!(
            "correct the file on all nodes, then: steadfast node fence {} --device {}",
            self.name, self.path
        )
    }
}
