//! Applies the runner's effects to the gates, the watchdog and the monitors.

use super::gates::Gates;
use super::service_log::track_instances;
use super::unfencing::unfence;
use super::writes::{propose_once, record_failure, release_ownership};
use super::{Inner, LocalResources, enforcement, notes, notify, now, start_notes, strays};
use crate::drill_turns::make_way;
use crate::member::LocalMember;
use execution::{Effect, Notice, Runner};
use model::{GroupName, Moment};
use node_data::clock;
use resource_api::{ResourceId, Verb};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::AbortHandle;

/// The longest wait for the calls of one batch, so that slow agents do not hold up the others.
const BATCH_WAIT_MAX: Duration = Duration::from_millis(50);

const BATCH_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Applies the effects that a large edit has deferred. Never returns.
pub(crate) async fn drain_backlog(running: Arc<LocalResources>) {
    loop {
        while running.lock().backlog.is_empty() {
            running.has_backlog.notified().await;
        }
        let began = Instant::now();
        let earlier_calls = {
            let mut inner = running.lock();
            let (batch, calls) = (inner.backlog.next_batch(), inner.calls.len());
            apply_effects(&running, &mut inner, batch);
            calls
        };
        while running.lock().calls.len() > earlier_calls && began.elapsed() < BATCH_WAIT_MAX {
            tokio::time::sleep(BATCH_POLL_INTERVAL).await;
        }
        // Calls run at real-time priority, and must leave time to the threads below it.
        tokio::time::sleep(began.elapsed().min(BATCH_WAIT_MAX) / 4).await;
    }
}

/// Applies `effects`, and then those of the runner.
pub(super) fn apply_effects(running: &Arc<LocalResources>, inner: &mut Inner, mut effects: Vec<Effect>) {
    let Some(runner) = inner.runner.as_mut() else { return };
    let mut renewed = BTreeMap::new();
    loop {
        // Update the watchdog deadline first: groups that the effects open depend on it.
        running.watchdog.update_deadline(|| runner.watchdog_deadline(&inner.gates.capabilities()));
        let admitted = inner.backlog.admit(runner.take_effects(), runner);
        if effects.is_empty() && admitted.is_empty() {
            break;
        }
        for effect in effects.drain(..).chain(admitted) {
            apply_effect(running, runner, &mut inner.gates, &mut inner.calls, &mut renewed, effect);
        }
    }
    // All groups share the node's lease, so one message renews any number of them.
    for (until, groups) in renewed {
        running.monitors.renew_leases(groups, until, clock::moment());
    }
    let clock = now();
    running.node.set_lease_expiry(clock.boot.plus(runner.lease_remaining(clock)));
    let number = runner.report_number();
    track_instances(running, runner);
    running.changes.send_if_modified(|known| std::mem::replace(known, number) != number);
}

fn apply_effect(
    running: &Arc<LocalResources>,
    runner: &mut Runner,
    gates: &mut Gates,
    calls: &mut BTreeMap<u64, AbortHandle>,
    renewed: &mut BTreeMap<Moment, Vec<GroupName>>,
    effect: Effect,
) {
    match effect {
        Effect::RegisterResource(instance) => {
            // The same configuration change may have registered the type, and a resource fails if no monitor serves
            // its type. `types::availability` registers types too, but later.
            if let Ok(state) = running.node.last_known_state() {
                running.monitors.register(&state.spec.types);
            }
            let id = instance.id.clone();
            running.monitors.open(instance);
            if let Some(score) = notes::promotion_score(running, &id) {
                runner.set_promotion_score(&id, Some(score));
            }
        }
        Effect::UnregisterResource(id) => running.monitors.close(&id),
        Effect::SaveStartNote(id, note) => start_notes::write(&running.node, &id, *note),
        Effect::DeleteStartNote(id) => start_notes::remove(&running.node, &id),
        Effect::SaveEstablishedResources(group, names) => {
            start_notes::write_established(&running.node, group, names);
        }
        Effect::StrayAddress(id, address) => strays::report_stray_address(&running.node, id, address),
        Effect::SetHealthChecks(id, on) => running.monitors.watch(&id, on),
        Effect::Call { call, id, verb, timeout: within, arguments } => {
            let is_stopping = matches!(verb, Verb::Offline | Verb::Terminate | Verb::Demote);
            let cancelled = is_stopping.then(|| gates.lifetimes().cancel_extensions());
            let running = running.clone();
            let task = scheduling::spawn(async move {
                if let Some(cancelled) = cancelled {
                    cancelled.await;
                }
                call_monitor(&running, call, &id, verb, within, arguments).await;
            });
            calls.insert(call, task.abort_handle());
        }
        Effect::CancelCall(call) => {
            if let Some(task) = calls.remove(&call) {
                task.abort();
            }
        }
        Effect::OpenGate { ownership, targets, until, found_running: found, stop_order: order } => {
            running.monitors.set_lease(
                &ownership.group,
                until,
                &order,
                &runner.killed_at_deadline(&ownership.group),
            );
            if found && gates.has_closed_gate(&targets) {
                runner.on_adopted_after_deadline(now(), &ownership.group);
            }
            let opened = gates.open_targets(&targets, until, found).map_err(|error| error.to_string());
            runner.on_gate_opened(now(), &ownership, opened);
        }
        Effect::ExtendDeadline { group, targets, addresses_up: up, until } => {
            if !(targets.is_empty() && up.is_empty())
                && let Some(enforcement) = gates.renew(&targets, &up, until)
            {
                runner.on_deadline_enforced(now(), &group, enforcement);
            }
            renewed.entry(until).or_default().push(group);
        }
        Effect::CloseGate(targets) => gates.close(&targets),
        Effect::GroupClosed { group, targets } => {
            gates.remove(&targets);
            running.monitors.remove_lease(&group);
        }
        Effect::UpdateStopOrder { group, until, stop_order: stops } => {
            running.monitors.set_lease(&group, until, &stops, &runner.killed_at_deadline(&group));
        }
        Effect::RemoveGates(targets) => gates.remove(&targets),
        Effect::Release(ownership) => release_ownership(running, ownership),
        Effect::RecordFailure(group, failure) => record_failure(running, group, failure),
        Effect::Propose(command) => propose_once(&running.node, *command),
        Effect::Notify(notice) => raise_notice(&running.node, notice),
    }
}

async fn call_monitor(
    running: &Arc<LocalResources>,
    call: u64,
    id: &ResourceId,
    verb: Verb,
    within: Duration,
    arguments: BTreeMap<String, String>,
) {
    // The target of a live migration needs its disks before the source sends anything.
    let is_preparation =
        verb == Verb::Validate && arguments.contains_key(execution::runner::MIGRATION_TARGET_ARGUMENT);
    let unfenced = if verb == Verb::Online || is_preparation { unfence(running).await } else { Ok(()) };
    let prepared = match unfenced {
        Ok(()) if matches!(verb, Verb::Online | Verb::MigrateFrom) => {
            running.files.prepare_start(id, |group| running.may_use_files(group)).await
        }
        Ok(()) => Ok(None),
        Err(error) => Err(error.to_string()),
    };
    let _no_drill = make_way(&running.turns, &running.monitors, id, verb).await;
    let outcome = match &prepared {
        Ok(_no_installation) => notify::call_with_notifications(running, id, verb, within, arguments).await,
        Err(why) => resource_api::Outcome::failed(resource_api::Failure::Generic, why.clone()),
    };
    tracing::debug!(%id, %verb, %outcome, "monitor call finished");
    if super::replication::is_refused_demotion(verb, &outcome) {
        super::replication::handle_refused_demotion(&running.node, id);
    }
    running.lock().calls.remove(&call);
    enforcement::deliver_outcome(running, id, &outcome, |runner| {
        runner.on_call_finished(now(), call, &outcome);
    });
}

fn raise_notice(node: &LocalMember, notice: Notice) {
    match notice {
        Notice::Restarting(ResourceId { group, resource }, reason) => {
            node.log.raise(events::ResourceRestarting { group, resource, reason });
        }
        Notice::LeaseExpired(group) => node.log.raise(events::GroupLeaseExpired { group }),
        Notice::DeadlineMissed(group, by) => {
            node.log.raise(events::GroupDeadlineMissed { group, reason: by.to_string() });
        }
        Notice::StoppedWithoutDaemon(ResourceId { group, resource }) => {
            node.log.raise(events::ResourceStoppedWithoutDaemon { group, resource });
        }
    }
}
