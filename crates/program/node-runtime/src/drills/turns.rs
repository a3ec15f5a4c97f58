//! Runs one drill at a time, and ends it when production needs the node (rules D5 and D6).

use super::off_thread;
use crate::node::Node;
use drill::{DrillError, Sandbox};
use model::TypeName;
use node_data::clock;
use resource_api::drill::{DrillPlan, DrillResult, DrillStep};
use resource_api::{ResourceId, Verb};
use std::sync::Arc;
use tokio::sync::{Mutex, oneshot, watch};

/// The origin of a drill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    /// The schedule of this or another node.
    Background,
    /// An administrator. A drill in the background is ended for it.
    Requested,
}

#[derive(Default)]
pub(super) struct Turns {
    queue: Mutex<()>,
    activity: watch::Sender<Activity>,
}

#[derive(Default)]
struct Activity {
    /// The calls in progress that must not overlap a drill.
    exclusive_calls: usize,
    /// The requested drills that wait or run.
    requests: usize,
    /// Increases with each call that ends the current drill.
    interruptions: u64,
    is_drilling: bool,
}

impl Activity {
    fn allows(&self, urgency: Urgency) -> bool {
        self.exclusive_calls == 0 && (urgency == Urgency::Requested || self.requests == 0)
    }
}

/// Increments a counter of [`Activity`] until it is dropped.
pub(crate) struct Claim {
    activity: watch::Sender<Activity>,
    counter: fn(&mut Activity) -> &mut usize,
}

impl Claim {
    fn new(turns: &Turns, counter: fn(&mut Activity) -> &mut usize) -> Self {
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
pub(crate) async fn make_way(node: &Node, id: &ResourceId, verb: Verb) -> Option<Claim> {
    let turns = &node.running.drills.turns;
    if verb == Verb::Validate {
        return None;
    }
    if node.monitors.kind_of(id).is_some_and(|kind| ignores_drills(&kind)) {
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

/// Runs a drill when its turn comes. Dropping the future ends it. Secrets are resolved in the plan, and masked in the
/// result.
pub(super) async fn run_drill(
    node: &Arc<Node>,
    mut plan: DrillPlan,
    urgency: Urgency,
) -> Result<DrillResult, DrillError> {
    let _request = (urgency == Urgency::Requested)
        .then(|| Claim::new(&node.running.drills.turns, |it| &mut it.requests));
    for step in &mut plan.steps {
        if let DrillStep::Resource { instance, .. } = step {
            *instance = node.monitors.resolve_secrets(instance.clone());
        }
    }
    let (sender, receiver) = oneshot::channel();
    // The task cleans up even if the caller has gone.
    scheduling::spawn(take_turn(node.clone(), plan, urgency, sender));
    let mut result = receiver.await.unwrap_or(Err(DrillError::Interrupted))?;
    result.output = node.monitors.mask_secrets(&result.output);
    result
        .failure
        .iter_mut()
        .for_each(|failure| failure.reason = node.monitors.mask_secrets(&failure.reason));
    Ok(result)
}

async fn take_turn(
    node: Arc<Node>,
    plan: DrillPlan,
    urgency: Urgency,
    mut response: oneshot::Sender<Result<DrillResult, DrillError>>,
) {
    let turns = &node.running.drills.turns;
    let (mut changes, mut began) = (turns.activity.subscribe(), None);
    let _turn = loop {
        let _ = changes.wait_for(|activity| activity.allows(urgency)).await;
        let turn = turns.queue.lock().await;
        if response.is_closed() {
            return;
        }
        turns.activity.send_modify(|activity| {
            activity.is_drilling = activity.allows(urgency);
            began = activity.is_drilling.then_some(activity.interruptions);
        });
        if began.is_some() {
            break turn;
        }
    };
    let interrupted = async {
        let must_end =
            |activity: &Activity| !activity.allows(urgency) || Some(activity.interruptions) != began;
        tokio::select! {
            _ = changes.wait_for(must_end) => {}
            () = response.closed() => {}
        }
    };
    let result = run_in_sandbox(&node, plan, urgency, interrupted).await;
    let _ = response.send(result);
}

async fn run_in_sandbox(
    node: &Node,
    plan: DrillPlan,
    urgency: Urgency,
    interrupted: impl Future<Output = ()>,
) -> Result<DrillResult, DrillError> {
    let end_drill =
        || node.running.drills.turns.activity.send_modify(|activity| activity.is_drilling = false);
    let (run_dir, name) = (node.monitors.run_dir().to_owned(), node.name().to_string());
    let sandbox =
        off_thread(move || Sandbox::create(&run_dir, name, plan)).await.inspect_err(|_| end_drill())?;
    let result = tokio::select! {
        biased;
        () = interrupted => Err(DrillError::Interrupted),
        result = sandbox.run() => result,
    };
    let cpu_time = sandbox.kill().await;
    end_drill();
    off_thread(move || drop(sandbox)).await;
    if urgency == Urgency::Background {
        node.running.drills.books.lock().await.ledger.charge(clock::moment(), cpu_time);
    }
    result
}
