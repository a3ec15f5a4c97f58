//! On the leader: reconciles the Raft membership with the members in the database, and chooses the voters.

use super::Reconciler;
use crate::member::{LocalMember, NodeEngine};
use crate::tiebreaker;
use crate::vote_state::is_fence;
use membership::voters::{self, Member, Tiebreaker};
use model::stored::{Actor, ClusterState, Command, ProtocolRange, SoftwareVersion};
use model::{NodeId, NodeName};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::engine::{RaftStatus, Role};

/// The poll interval. A join takes about three polls.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The timeout of one membership change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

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
    let desired: BTreeSet<NodeId> = state.members().map(|(id, _)| id).collect();
    let present: BTreeSet<NodeId> = raft_status.voters.union(&raft_status.learners).copied().collect();
    if let Some(removed) = present.difference(&desired).next() {
        log_failure("remove a node", engine.remove_member(*removed, CHANGE_TIMEOUT).await);
        return;
    }
    if let Some(missing) = desired.difference(&present).next() {
        log_failure("add a learner", engine.add_learner(*missing, CHANGE_TIMEOUT).await);
        return;
    }
    let chosen = choose_voters(reconciler, raft_status, state);
    if chosen != raft_status.voters || raft_status.changing {
        if !tiebreaker::prepare_voter_change(node, engine, raft_status, state, &chosen).await {
            return;
        }
        let changed = engine.change_voters(chosen.clone(), CHANGE_TIMEOUT).await;
        if changed.is_ok() {
            raise_changes(node, &raft_status.voters, &chosen);
        }
        log_failure("change the voters", changed);
        return;
    }
    for (id, record) in state.members() {
        // The voters are final at this point, so a member that has caught up is confirmed even as a learner.
        if !record.confirmed && node.is_up(id) && raft_status.is_caught_up(id) {
            write_or_log(node, &record.name, Command::Confirm { node: id }).await;
            if record.software != SoftwareVersion::current() {
                let (theirs, ours) = (record.software.clone(), SoftwareVersion::current());
                node.log.raise(events::VersionDiffers { node: record.name.clone(), theirs, ours });
            }
        }
    }
    record_witness(reconciler, state).await;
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

fn choose_voters(
    reconciler: &Reconciler,
    raft_status: &RaftStatus,
    state: &ClusterState,
) -> BTreeSet<NodeId> {
    let is_available = |id: NodeId| {
        reconciler.node.is_up(id)
            && !reconciler.leading.is_unreachable(id)
            && tiebreaker::is_responsive(&reconciler.node, raft_status, state, id)
    };
    let members: Vec<Member> = state
        .members()
        // An incomplete join must not turn a two-node cluster into a three-node cluster.
        .filter(|(id, record)| {
            record.confirmed
                || raft_status.voters.contains(id)
                || raft_status.is_caught_up(*id)
                || state.witnesses.contains_key(id)
        })
        .map(|(id, record)| Member {
            id,
            domain: state.spec.failure_domain(&record.name).cloned(),
            votes: raft_status.voters.contains(&id),
            // A tiebreaker without a process has no log to catch up on.
            ready: is_available(id) && (record.place.is_some() || raft_status.is_caught_up(id)),
            // A node that is shutting down gives up its vote first.
            up: is_available(id) && !reconciler.leading.is_leaving(id),
            witness: state.witnesses.contains_key(&id),
        })
        .collect();
    if state.supports_protocol(2) {
        voters::choose(&members, raft_status.node, tiebreaker_kind(state))
    } else {
        voters::choose_for_first_protocol(&members)
    }
}

fn tiebreaker_kind(state: &ClusterState) -> Tiebreaker {
    match state.vote_place() {
        // A protocol 2 leader would remove the vote again, even while the majority depends on it.
        _ if !state.supports_protocol(3) => Tiebreaker::PairOnly,
        Some((_, place)) if is_fence(place) => Tiebreaker::PairOnly,
        Some(_) => Tiebreaker::Storage,
        None => Tiebreaker::Witness,
    }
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
