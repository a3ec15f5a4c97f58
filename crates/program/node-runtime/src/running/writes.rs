//! The database writes that the runner requests: releases, failures and other records of this node.

use super::{LocalResources, with_runner};
use crate::member::LocalMember;
use execution::ObservedFailure;
use model::stored::{Actor, Command, Proposal};
use model::{GroupName, RequestId};
use node_data::clock;
use std::sync::Arc;
use std::time::Duration;

/// The delay before a failed write about this node is retried, for example while there is no quorum.
const WRITE_RETRY_DELAY: Duration = Duration::from_millis(500);

pub(super) fn release_ownership(running: &Arc<LocalResources>, ownership: ::lease::GroupGeneration) {
    let Some(id) = running.node.id() else { return };
    let mut pending = running.pending_releases.lock();
    pending.push((ownership.group, ownership.generation));
    if pending.len() == 1 {
        let (running, at) = (running.clone(), clock::wall());
        scheduling::spawn(async move {
            drop(running.write_permits.acquire().await);
            let ownerships = std::mem::take(&mut *running.pending_releases.lock());
            write_with_retry(&running, at, Command::Release { node: id, ownerships }, |_| {});
        });
    }
}

pub(super) fn record_failure(running: &Arc<LocalResources>, group: GroupName, failure: ObservedFailure) {
    let Some(id) = running.node.id() else { return };
    let ObservedFailure { resource, at, at_start, reason } = failure.clone();
    let command = Command::RecordFailure { group: group.clone(), resource, node: id, at_start, reason };
    write_with_retry(running, at, command, move |running| {
        with_runner(running, |runner| runner.on_failure_recorded(&group, &failure));
    });
}

pub(super) fn propose_once(node: &Arc<LocalMember>, command: Command) {
    let node = node.clone();
    scheduling::spawn(async move {
        if matches!(command, Command::ConfirmWithdrawals { .. }) {
            // This node promises that it has the edit even after a power loss.
            let Some(engine) = node.engine() else { return };
            if !engine.sync_applied_state().await {
                return;
            }
        }
        if let Err(problem) = node.write(Actor::Node(node.name().clone()), command).await {
            tracing::debug!(%problem, "could not update a record of this node; the runner will retry");
        }
    });
}

/// Writes a command in the background, retrying until it has an outcome, and then calls `then`.
pub(super) fn write_with_retry(
    running: &Arc<LocalResources>,
    at: model::Timestamp,
    command: Command,
    then: impl FnOnce(&Arc<LocalResources>) + Send + 'static,
) {
    let running = running.clone();
    let (request, actor) = (RequestId(clock::random()), Actor::Node(running.node.name().clone()));
    let proposal = Proposal { request, at, actor, command };
    let membership = running.node.membership();
    scheduling::spawn(async move {
        while running.node.membership() == membership
            && running.propose_with_permit(proposal.clone()).await.is_err()
        {
            tokio::time::sleep(WRITE_RETRY_DELAY).await;
        }
        then(&running);
    });
}
