//! The leader's decision to fence, as a state machine.
//!
//! A node is fenced if it has a [`Cause`] that outlasts its grace period, and only if fencing would let another node
//! start a group ([`has_purpose`]). Each node has its own attempt, so a device that hangs delays no other node:
//!
//! ```text
//!   CheckPurpose --> Fence --> wait for silence --> ConfirmDown --> PowerOn
//!        ^-- next device --'
//! ```
//!
//! The caller runs each [`Operation`], passes its result to [`Fencer::finish`], and calls [`Fencer::poll`] again.
//! Groups are released only after a device has confirmed the fence and the node's heartbeats have stopped, and only for
//! the incarnation that was recorded before the device was used. Leases and watchdogs work independently of fencing, so
//! a failing device does not delay a takeover.
//!
//! A running agent is [cancelled](Effect::Cancel) when its cause ends, and then counts for nothing. [`power_watch`]
//! handles the command that it may have sent.

mod cause;
pub mod power_watch;

pub use cause::{Cause, has_purpose, lost_cause, stop_failed_cause};

use model::{AbsolutePath, Incarnation, Moment, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::discriminant;
use std::time::Duration;

/// The interval at which [`Fencer::poll`] must be called.
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long heartbeats may still arrive after a device has confirmed the fence. Longer than the time after which any
/// profile considers a silent node down.
pub const POWER_OFF_CONFIRM_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a node must be lost before it is fenced.
pub const FENCE_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// How long a failed stop is retried before its node is fenced.
const STOP_FAILED_GRACE_PERIOD: Duration = Duration::from_secs(20);

/// The minimum interval between two fences of a node for failed stops. Without it, the node could reboot in a loop.
const STOP_FAILED_FENCE_INTERVAL: Duration = Duration::from_secs(3600);

const FENCE_RETRY_DELAY: Duration = Duration::from_secs(30);

/// The interval at which the purpose of a deferred or running fence is checked.
pub const PURPOSE_RECHECK_DELAY: Duration = Duration::from_secs(2);

/// After a power failure, nodes boot at different speeds. A node from which this machine has received no heartbeat since
/// it booted is not fenced until this long after the first poll in that boot.
pub const COLD_START_GRACE_PERIOD: Duration = Duration::from_secs(300);

/// A longer gap between two polls means that this process stalled, so other nodes may only appear to be lost.
const STALL_THRESHOLD: Duration = POLL_INTERVAL.saturating_mul(3);

/// A node that has fence devices, as this node sees it now.
#[derive(Debug, Clone)]
pub struct Target {
    /// The node's fence devices, in the order in which they are tried.
    pub devices: Vec<AbsolutePath>,
    /// The node's incarnation in the database.
    pub recorded: Option<Incarnation>,
    /// The incarnation whose heartbeats arrive, if any do.
    pub heard: Option<Incarnation>,
    /// Whether this daemon has ever received a heartbeat from the node.
    pub was_seen: bool,
    /// Why the node needs fencing. Always `None` unless this node is the leader.
    pub cause: Option<Cause>,
}

/// An asynchronous operation. A node has at most one in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Evaluate [`has_purpose`].
    CheckPurpose(Cause),
    /// Fence the node with this device.
    Fence(AbsolutePath),
    /// Write `ConfirmDown` for this incarnation.
    ConfirmDown(Option<Incarnation>),
    /// Restore power with the device that has just powered the node off.
    PowerOn(AbsolutePath),
}

/// The result of an [`Operation`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The operation succeeded. For `CheckPurpose`, fencing has a purpose; for `Fence`, the device confirms power-off.
    Succeeded,
    /// A storage fence has cut the node off and released its groups. The node keeps running.
    StorageFenced,
    /// The caller has ended a `Fence` operation, because the fence no longer has a purpose or was cancelled.
    Cancelled,
    /// The operation failed, or its result is unknown.
    Failed,
}

/// An output of the state machine for one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Start an operation.
    Run(Operation),
    /// End the running `Fence` operation, whose cause has ended. Its outcome is still due, and is ignored.
    Cancel,
    /// The node to fence is the leader itself. Transfer leadership, so that the next leader fences it.
    HandOver(Cause),
    /// Log that the node is not fenced, because no other node would start its groups.
    Deferred(Cause),
    /// Log and record that the last `Fence` operation stopped the node.
    Fenced(Cause),
    /// Stop trusting this device: the node is still running although the device confirmed the fence.
    StillRunning(AbsolutePath),
}

/// The reason why a node that needs fencing is not fenced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FencingObstacle {
    /// No other node would start its groups.
    NoPurpose,
    /// Every device has failed in the last attempt.
    DevicesFailed,
    /// The node may still be booting after a cold start.
    ColdStart,
}

/// The state that distinguishes a cold start from a restart of the daemon. The caller keeps it until the machine reboots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColdStart {
    /// The time of the first poll, on the boot clock.
    since_ms: Option<u64>,
    /// The nodes that have been seen since then.
    seen: BTreeSet<NodeId>,
}

/// The fencing attempts of one daemon.
#[derive(Debug, Default)]
pub struct Fencer {
    cold_start: ColdStart,
    last_poll: Option<Moment>,
    nodes: BTreeMap<NodeId, NodeFencing>,
}

#[derive(Debug, Default)]
struct NodeFencing {
    /// The current cause, and the time since which a cause of its kind has been present.
    cause: Option<(Cause, Moment)>,
    retry_at: Moment,
    stop_failed_retry_at: Moment,
    obstacle: Option<FencingObstacle>,
    attempt: Option<Attempt>,
}

#[derive(Debug)]
struct Attempt {
    cause: Cause,
    untried: VecDeque<AbsolutePath>,
    /// The node's incarnation before the current device was used, according to the database and to its heartbeats.
    recorded: Option<Incarnation>,
    heard: Option<Incarnation>,
    phase: Phase,
    /// The result of the phase's operation, until the next poll.
    outcome: Option<Outcome>,
}

#[derive(Debug, Clone)]
enum Phase {
    CheckingPurpose,
    Fencing(AbsolutePath),
    Cancelling,
    AwaitingSilence {
        device: AbsolutePath,
        deadline: Moment,
    },
    Confirming(AbsolutePath),
    PoweringOn,
    /// The device powered off a different machine. Power is restored before the next device is tried.
    Reverting,
}

impl Fencer {
    /// Continues with the [`Self::cold_start`] of an earlier daemon in the same boot.
    pub fn resume(cold_start: ColdStart) -> Self {
        Self { cold_start, ..Self::default() }
    }

    /// The state to pass to the next daemon in this boot.
    pub fn cold_start(&self) -> &ColdStart {
        &self.cold_start
    }

    /// Advances every attempt, and starts those that are due. An attempt that a device has confirmed continues after
    /// this node loses leadership, so that the node is powered on again.
    pub fn poll(
        &mut self,
        now: Moment,
        me: NodeId,
        targets: &BTreeMap<NodeId, Target>,
    ) -> Vec<(NodeId, Effect)> {
        let first_poll = Moment::from_ms(*self.cold_start.since_ms.get_or_insert(whole_ms(now)));
        let is_warm = now.since(first_poll) > COLD_START_GRACE_PERIOD;
        self.cold_start.seen.extend(targets.iter().filter(|(_, target)| target.was_seen).map(|(id, _)| *id));
        let was_stalled = self.last_poll.replace(now).is_some_and(|last| now.since(last) > STALL_THRESHOLD);
        self.nodes.retain(|id, progress| targets.contains_key(id) || progress.attempt.is_some());
        for id in targets.keys() {
            self.nodes.entry(*id).or_default();
        }
        let removed =
            Target { devices: Vec::new(), recorded: None, heard: None, was_seen: false, cause: None };
        let mut effects = Vec::new();
        for (id, progress) in &mut self.nodes {
            let target = targets.get(id).unwrap_or(&removed);
            let may_be_booting = !is_warm && !self.cold_start.seen.contains(id);
            progress.update_cause(now, target.cause.as_ref().filter(|_| !may_be_booting), was_stalled);
            if may_be_booting && target.cause.is_some() {
                progress.obstacle = Some(FencingObstacle::ColdStart);
            }
            effects.extend(progress.advance(now, target, *id == me).into_iter().map(|effect| (*id, effect)));
        }
        effects
    }

    /// Records the result of the operation that is in progress for `node`.
    pub fn finish(&mut self, node: NodeId, outcome: Outcome) {
        if let Some(attempt) = self.nodes.get_mut(&node).and_then(|progress| progress.attempt.as_mut()) {
            attempt.outcome = Some(outcome);
        }
    }

    /// The nodes that need fencing and are not about to be fenced.
    pub fn obstacles(&self) -> BTreeMap<NodeId, FencingObstacle> {
        self.nodes.iter().filter_map(|(id, progress)| Some((*id, progress.obstacle?))).collect()
    }

    /// The nodes that are being fenced, or will be at the next retry.
    pub fn wanted_off(&self) -> BTreeSet<NodeId> {
        let is_wanted = |progress: &NodeFencing| {
            progress.cause.is_some() && progress.obstacle != Some(FencingObstacle::NoPurpose)
        };
        self.nodes.iter().filter(|(_, progress)| is_wanted(progress)).map(|(id, _)| *id).collect()
    }
}

fn whole_ms(moment: Moment) -> u64 {
    u64::try_from(moment.0.as_millis()).unwrap_or(u64::MAX)
}

impl NodeFencing {
    fn update_cause(&mut self, now: Moment, cause: Option<&Cause>, was_stalled: bool) {
        let is_same = |(known, _): &(Cause, Moment)| cause.map(discriminant) == Some(discriminant(known));
        let since = self.cause.take().filter(is_same).map(|(_, since)| since);
        if since.is_none() {
            (self.retry_at, self.obstacle) = (Moment::default(), None);
        }
        self.cause = cause.map(|cause| (cause.clone(), since.filter(|_| !was_stalled).unwrap_or(now)));
    }

    /// The current cause, once it has outlasted its grace period.
    fn due_cause(&self, now: Moment) -> Option<Cause> {
        let (cause, since) = self.cause.as_ref()?;
        let due = match cause {
            Cause::Lost { .. } => since.plus(FENCE_GRACE_PERIOD),
            Cause::StopFailed { .. } => since.plus(STOP_FAILED_GRACE_PERIOD).max(self.stop_failed_retry_at),
        };
        (now >= due.max(self.retry_at)).then(|| cause.clone())
    }

    fn advance(&mut self, now: Moment, target: &Target, is_self: bool) -> Vec<Effect> {
        let Some(mut attempt) = self.attempt.take() else {
            return self.check_purpose(now, target.devices.iter().cloned().collect());
        };
        match (attempt.phase.clone(), attempt.outcome.take()) {
            (Phase::AwaitingSilence { device, deadline }, _) => {
                self.await_silence(attempt, target, device, now > deadline)
            }
            (_, None) => self.continue_or_cancel(now, attempt, target),
            (Phase::Cancelling, Some(_)) | (Phase::Fencing(_), Some(Outcome::Cancelled)) => Vec::new(),
            (Phase::CheckingPurpose, Some(Outcome::Failed)) => {
                self.retry_at = now.plus(PURPOSE_RECHECK_DELAY);
                let is_new =
                    self.obstacle.replace(FencingObstacle::NoPurpose) != Some(FencingObstacle::NoPurpose);
                is_new.then_some(Effect::Deferred(attempt.cause)).into_iter().collect()
            }
            (Phase::CheckingPurpose, Some(_)) if is_self => {
                self.retry_at = now.plus(STOP_FAILED_GRACE_PERIOD);
                vec![Effect::HandOver(attempt.cause)]
            }
            (Phase::CheckingPurpose, Some(_)) => {
                self.obstacle.take_if(|obstacle| *obstacle == FencingObstacle::NoPurpose);
                self.try_next_device(now, attempt, target)
            }
            (Phase::Fencing(device), Some(Outcome::Succeeded)) => {
                let deadline = now.plus(POWER_OFF_CONFIRM_TIMEOUT);
                attempt.phase = Phase::AwaitingSilence { device: device.clone(), deadline };
                self.await_silence(attempt, target, device, false)
            }
            (Phase::Fencing(_), Some(Outcome::Failed)) | (Phase::Reverting, Some(_)) => {
                self.check_purpose(now, attempt.untried)
            }
            // Even if the write failed: the node releases its groups itself when it returns, or is fenced again.
            (Phase::Confirming(device), Some(_)) => {
                self.start_operation(attempt, Phase::PoweringOn, Operation::PowerOn(device))
            }
            (Phase::Fencing(_), Some(Outcome::StorageFenced)) | (Phase::PoweringOn, Some(_)) => {
                (self.retry_at, self.obstacle) = (now.plus(FENCE_RETRY_DELAY), None);
                if matches!(attempt.cause, Cause::StopFailed { .. }) {
                    self.stop_failed_retry_at = now.plus(STOP_FAILED_FENCE_INTERVAL);
                }
                Vec::new()
            }
        }
    }

    /// Lets the running operation continue, unless it is a fence whose cause has ended or whose device was removed.
    fn continue_or_cancel(&mut self, now: Moment, mut attempt: Attempt, target: &Target) -> Vec<Effect> {
        let has_cause = match (&attempt.cause, &self.cause) {
            (_, None) | (Cause::Lost { .. }, Some((Cause::StopFailed { .. }, _))) => false,
            // A node with a failed stop is lost as soon as the device cuts its power.
            (_, Some(_)) => true,
        };
        let is_obsolete = matches!(&attempt.phase, Phase::Fencing(device) if !has_cause || !target.devices.contains(device));
        if is_obsolete {
            attempt.phase = Phase::Cancelling;
            // The device has probably cut the power, so the limit on reboots applies.
            if matches!(attempt.cause, Cause::StopFailed { .. }) && target.heard.is_none() {
                self.stop_failed_retry_at = now.plus(STOP_FAILED_FENCE_INTERVAL);
            }
        }
        self.attempt = Some(attempt);
        is_obsolete.then_some(Effect::Cancel).into_iter().collect()
    }

    /// Checks the purpose before each device is used, because the previous device may have taken minutes.
    fn check_purpose(&mut self, now: Moment, untried: VecDeque<AbsolutePath>) -> Vec<Effect> {
        let Some(cause) = self.due_cause(now) else { return Vec::new() };
        if untried.is_empty() {
            (self.retry_at, self.obstacle) =
                (now.plus(FENCE_RETRY_DELAY), Some(FencingObstacle::DevicesFailed));
            return Vec::new();
        }
        let phase = Phase::CheckingPurpose;
        self.attempt = Some(Attempt {
            cause: cause.clone(),
            untried,
            recorded: None,
            heard: None,
            phase,
            outcome: None,
        });
        vec![Effect::Run(Operation::CheckPurpose(cause))]
    }

    fn start_operation(&mut self, attempt: Attempt, phase: Phase, operation: Operation) -> Vec<Effect> {
        self.attempt = Some(Attempt { phase, ..attempt });
        vec![Effect::Run(operation)]
    }

    /// Fences with the next device. Ends the attempt if its cause disappeared during the purpose check.
    fn try_next_device(&mut self, now: Moment, mut attempt: Attempt, target: &Target) -> Vec<Effect> {
        if self.due_cause(now).is_none_or(|cause| discriminant(&cause) != discriminant(&attempt.cause)) {
            return Vec::new();
        }
        attempt.untried.retain(|device| target.devices.contains(device));
        let Some(device) = attempt.untried.pop_front() else { return Vec::new() };
        (attempt.recorded, attempt.heard) = (target.recorded, target.heard);
        self.start_operation(attempt, Phase::Fencing(device.clone()), Operation::Fence(device))
    }

    fn await_silence(
        &mut self,
        attempt: Attempt,
        target: &Target,
        device: AbsolutePath,
        expired: bool,
    ) -> Vec<Effect> {
        let fenced = Effect::Fenced(attempt.cause.clone());
        let is_former = target.heard == attempt.recorded || target.heard == attempt.heard;
        let (effect, phase, operation) = match target.heard {
            None => (fenced, Phase::Confirming(device), Operation::ConfirmDown(attempt.recorded)),
            Some(_) if !expired => {
                self.attempt = Some(attempt);
                return Vec::new();
            }
            Some(_) if is_former => {
                (Effect::StillRunning(device.clone()), Phase::Reverting, Operation::PowerOn(device))
            }
            // The node was reset and has returned. It may own groups again, and releases its earlier ownerships itself.
            Some(_) => (fenced, Phase::PoweringOn, Operation::PowerOn(device)),
        };
        std::iter::once(effect).chain(self.start_operation(attempt, phase, operation)).collect()
    }
}

#[cfg(test)]
crate::golden::formats!("fencing": ColdStart);

#[cfg(test)]
mod tests;
