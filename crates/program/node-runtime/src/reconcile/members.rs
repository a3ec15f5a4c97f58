//! On the leader: reconciles the Raft membership with the members in the database, as [`LeaderView`] decides.

use super::Reconciler;
use crate::member::{LocalMember, NodeEngine};
use crate::tiebreaker;
use membership::reconcile::{CHANGE_TIMEOUT, LeaderView, MemberStatus, MembershipStep};
use model::stored::{Actor, ClusterState, Command, ProtocolRange, SoftwareVersion};
use model::{NodeId, NodeName};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::engine::{RaftStatus, Role};

/// The poll interval. A join takes about three polls.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Reconciles the membership while this node is the leader. Never returns.
pub(crate) async fn reconcile_members(reconciler: Arc<Reconciler>) {
    let node = &reconciler.node;
    loop {
        node.idle.next_poll(POLL_INTERVAL).await;
        let Some(engine) = node.engine() else { continue };
        let raft_status = engine.raft_status();
        let leads =
            raft_status.role == Role::Leader && raft_status.has_quorum_within(node.timers().election_max * 2);
        if leads && engine.state().cluster.is_some() {
            let _guard = node.membership_lock.lock().await;
            reconcile_once(&reconciler, &engine, &engine.raft_status(), &engine.state()).await;
        }
    }
}

async fn reconcile_once(
    reconciler: &Reconciler,
    engine: &NodeEngine,
    raft_status: &RaftStatus,
    state: &ClusterState,
) {
    let node = &reconciler.node;
    match next_step(reconciler, raft_status, state) {
        MembershipStep::Remove(id) => {
            log_failure("remove a node", engine.remove_member(id, CHANGE_TIMEOUT).await);
        }
        MembershipStep::AddLearner(id) => {
            log_failure("add a learner", engine.add_learner(id, CHANGE_TIMEOUT).await);
        }
        MembershipStep::SetVoters(chosen) => {
            if !tiebreaker::prepare_voter_change(node, engine, raft_status, state, &chosen).await {
                return;
            }
            let changed = engine.change_voters(chosen.clone(), CHANGE_TIMEOUT).await;
            if changed.is_ok() {
                raise_changes(node, &raft_status.voters, &chosen);
            }
            log_failure("change the voters", changed);
        }
        MembershipStep::Confirm(joined) => {
            for (id, record) in joined {
                write_or_log(node, &record.name, Command::Confirm { node: id }).await;
                if record.software != SoftwareVersion::current() {
                    let (theirs, ours) = (record.software.clone(), SoftwareVersion::current());
                    node.log.raise(events::VersionDiffers { node: record.name.clone(), theirs, ours });
                }
            }
            record_witness(reconciler, state).await;
        }
    }
}

/// Updates the record of the witness, which does not write to the database itself.
async fn record_witness(reconciler: &Reconciler, state: &ClusterState) {
    let Some(hello) = reconciler.hellos.of_witness.borrow().clone() else { return };
    let Some(record) = state.witnesses.get(&hello.node) else { return };
    let protocol = ProtocolRange { max: hello.protocol.max, ..record.protocol };
    let same = record.endpoints == hello.endpoints
        && record.protocol == protocol
        && record.software == hello.software
        && record.incarnation == Some(hello.incarnation);
    if !same {
        let command = Command::UpdateNode {
            node: hello.node,
            endpoints: hello.endpoints,
            protocol,
            software: hello.software,
            incarnation: hello.incarnation,
        };
        write_or_log(&reconciler.node, &record.name, command).await;
    }
}

async fn write_or_log(node: &LocalMember, about: &NodeName, command: Command) {
    let verb = command.verb();
    if let Err(problem) = node.write(Actor::Node(node.name().clone()), command).await {
        tracing::info!(%problem, node = %about, "could not {verb}; retrying");
    }
}

fn next_step<'a>(
    reconciler: &Reconciler,
    raft_status: &'a RaftStatus,
    state: &'a ClusterState,
) -> MembershipStep<'a> {
    let view = LeaderView {
        state,
        timers: reconciler.node.timers(),
        leader: raft_status.node,
        voters: &raft_status.voters,
        learners: &raft_status.learners,
        is_changing: raft_status.changing,
    };
    view.next_step(&|id| MemberStatus {
        is_up: reconciler.node.is_up(id),
        is_unreachable: reconciler.leading.is_unreachable(id),
        is_leaving: reconciler.leading.is_leaving(id),
        is_caught_up: raft_status.is_caught_up(id),
        response_age: raft_status.peers.get(&id).and_then(|peer| peer.response_age),
    })
}

fn raise_changes(node: &LocalMember, before: &BTreeSet<NodeId>, after: &BTreeSet<NodeId>) {
    let voters = after.len() as u64;
    for id in after.difference(before) {
        if let Some(member) = node.members.member(*id) {
            node.log.raise(events::VoterPromoted { node: member.name, voters });
        }
    }
}

fn log_failure<E: std::fmt::Display>(action: &str, result: Result<(), E>) {
    if let Err(error) = result {
        tracing::info!(%error, "could not {action}; retrying");
    }
}
