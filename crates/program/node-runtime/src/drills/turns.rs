//! Runs one drill at a time, and ends it when production needs the node (rules D5 and D6).

use super::{Drills, off_thread};
use crate::drill_turns::{Activity, Claim, Urgency};
use drill::{DrillError, Sandbox};
use model::SecretMask;
use node_data::clock;
use resource_api::drill::{DrillPlan, DrillResult, DrillStep};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Runs a drill when its turn comes. Dropping the future ends it. Secrets are resolved in the plan, and masked in the
/// result.
pub(super) async fn run_drill(
    drills: &Arc<Drills>,
    mut plan: DrillPlan,
    urgency: Urgency,
) -> Result<DrillResult, DrillError> {
    if !drills.node.config.platform.owns_machine() {
        return Err(DrillError::Isolation("it shares its process with other nodes".to_owned()));
    }
    if plan.image_store.is_none() && has_container(&plan) {
        plan.image_store = Some(wait_for_image_store(drills).await?);
    }
    let _request = (urgency == Urgency::Requested).then(|| Claim::new(&drills.turns, |it| &mut it.requests));
    // The plan may come from a configuration that has not been applied yet.
    let mut mask = SecretMask::clone(&drills.node.secret_mask());
    for step in &mut plan.steps {
        match step {
            DrillStep::Resource { instance, .. } => {
                mask = mask.with_parameters(&instance.parameters);
                *instance = drills.monitors.resolve_secrets(instance.clone());
            }
            DrillStep::Command(command) => mask = mask.with_arguments(command),
            DrillStep::Listeners(_) => {}
        }
    }
    let (sender, receiver) = oneshot::channel();
    // The task cleans up even if the caller has gone.
    scheduling::spawn(take_turn(drills.clone(), plan, urgency, sender));
    let mut result = receiver.await.unwrap_or(Err(DrillError::Interrupted))?;
    let reason = result.failure.as_mut().map(|failure| &mut failure.reason);
    for text in reason.into_iter().chain(&mut result.hidden_obstacle).chain([&mut result.output]) {
        *text = mask.apply(text);
    }
    Ok(result)
}

fn has_container(plan: &DrillPlan) -> bool {
    plan.steps.iter().any(|step| {
        matches!(step, DrillStep::Resource { instance, .. } if instance.kind.facts().container.is_some())
    })
}

/// The node asks Podman for the location of its images only once a container is configured.
async fn wait_for_image_store(drills: &Drills) -> Result<resource_api::drill::ImageStore, DrillError> {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);
    let mut store = drills.running.image_store.subscribe();
    let found =
        tokio::time::timeout(TIMEOUT, async { store.wait_for(Option::is_some).await.ok()?.clone() }).await;
    let unknown = || DrillError::Isolation("the image store is unknown; check `podman info`".to_owned());
    found.ok().flatten().ok_or_else(unknown)
}

async fn take_turn(
    drills: Arc<Drills>,
    plan: DrillPlan,
    urgency: Urgency,
    mut response: oneshot::Sender<Result<DrillResult, DrillError>>,
) {
    let turns = &drills.turns;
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
    let result = run_in_sandbox(&drills, plan, urgency, interrupted).await;
    let _ = response.send(result);
}

async fn run_in_sandbox(
    drills: &Drills,
    plan: DrillPlan,
    urgency: Urgency,
    interrupted: impl Future<Output = ()>,
) -> Result<DrillResult, DrillError> {
    let end_drill = || drills.turns.activity.send_modify(|activity| activity.is_drilling = false);
    let (run_dir, name) = (drills.node.run_dir().to_owned(), drills.node.name().to_string());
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
        drills.books.lock().await.ledger.charge(clock::moment(), cpu_time);
    }
    result
}
