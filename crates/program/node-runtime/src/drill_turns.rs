//! Keeps drills and the calls about real resources apart (rules D5 and D6).

use model::TypeName;
use resource_api::{ResourceId, Verb};
use tokio::sync::{Mutex, watch};

/// The origin of a drill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// The schedule of this or another node.
    Background,
    /// An administrator. A drill in the background is ended for it.
    Requested,
}

#[derive(Default)]
pub(crate) struct DrillTurns {
    pub(crate) queue: Mutex<()>,
    pub(crate) activity: watch::Sender<Activity>,
}

#[derive(Default)]
pub(crate) struct Activity {
    /// The calls in progress that must not overlap a drill.
    exclusive_calls: usize,
    /// The requested drills that wait or run.
    pub(crate) requests: usize,
    /// Increases with each call that ends the current drill.
    pub(crate) interruptions: u64,
    pub(crate) is_drilling: bool,
}

impl Activity {
    pub(crate) fn allows(&self, urgency: Urgency) -> bool {
        self.exclusive_calls == 0 && (urgency == Urgency::Requested || self.requests == 0)
    }
}

/// Increments a counter of [`Activity`] until it is dropped.
pub(crate) struct Claim {
    pub(crate) activity: watch::Sender<Activity>,
    counter: fn(&mut Activity) -> &mut usize,
}

impl Claim {
    pub(crate) fn new(turns: &DrillTurns, counter: fn(&mut Activity) -> &mut usize) -> Self {
        turns.activity.send_modify(|activity| *counter(activity) += 1);
        Self { activity: turns.activity.clone(), counter }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.activity.send_modify(|activity| *(self.counter)(activity) -= 1);
    }
}

/// Whether a type finds its resources without a list of the node's processes, and unmounts nothing.
fn ignores_drills(kind: &TypeName) -> bool {
    kind.facts().ignores_drills
}

/// Ends the current drill before a call about a real resource. Waits for its processes to exit only if the call could
/// see them, and no drill then starts until the claim is dropped.
pub(crate) async fn make_way(
    turns: &DrillTurns,
    monitors: &monitor_supervisor::Monitors,
    id: &ResourceId,
    verb: Verb,
) -> Option<Claim> {
    // These calls are periodic, so no drill would finish.
    if matches!(verb, Verb::Validate | Verb::IsAlive) {
        return None;
    }
    if monitors.kind_of(id).is_some_and(|kind| ignores_drills(&kind)) {
        if verb != Verb::Probe {
            turns.activity.send_modify(|activity| activity.interruptions += 1);
        }
        return None;
    }
    let claim = Claim::new(turns, |activity| &mut activity.exclusive_calls);
    // `turns` owns the sender, so the wait cannot fail.
    let _ = turns.activity.subscribe().wait_for(|activity| !activity.is_drilling).await;
    Some(claim)
}
