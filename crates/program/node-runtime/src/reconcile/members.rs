//! On the leader: reconciles the Raft membership with the members in the database, and chooses the voters.

use crate::node::{Node, TheEngine};
use crate::third_vote;
use membership::voters::{self, Member, Tiebreaker};
use model::stored::{Actor, ClusterState, Command, ProtocolRange, SoftwareVersion};
use model::{NodeId, NodeName};
use node_data::clock;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::engine::{Role, Standing};

/// The poll interval. A join takes about three polls.
const LOOK: Duration = Duration::from_millis(100);

/// The timeout of one membership change.
const STEP: Duration = Duration::from_secs(5);

/// Reconciles the membership while this node is the leader. Never returns.
pub(crate) async fn keep_members(node: Arc<Node>) {
    loop {
        clock::beat(LOOK).await;
        let Some(engine) = node.engine() else { continue };
        let standing = engine.standing();
        let leads = standing.role == Role::Leader && standing.quorum_within(node.timers().election_max * 2);
        if leads && engine.state().cluster.is_some() {
            let _one_at_a_time = node.changing_members.lock().await;
            step(&node, &engine, &engine.standing(), &engine.state()).await;
        }
    }
}

async fn step(node: &Node, engine: &TheEngine, standing: &Standing, state: &ClusterState) {
    let wanted: BTreeSet<NodeId> = state.members().map(|(id, _)| id).collect();
    let present: BTreeSet<NodeId> = standing.voters.union(&standing.learners).copied().collect();
    if let Some(removed) = present.difference(&wanted).next() {
        note("remove a node", engine.remove(*removed, STEP).await);
        return;
    }
    if let Some(missing) = wanted.difference(&present).next() {
        note("add a learner", engine.add_learner(*missing, STEP).await);
        return;
    }
    let chosen = choose(node, standing, state);
    if chosen != standing.voters || standing.changing {
        if !third_vote::prepare(node, engine, standing, state, &chosen).await {
            return;
        }
        let changed = engine.change_voters(chosen.clone(), STEP).await;
        if changed.is_ok() {
            raise_changes(node, &standing.voters, &chosen);
        }
        note("change the voters", changed);
        return;
    }
    for (id, record) in state.members() {
        // The voters are final at this point, so a member that has caught up is confirmed even as a learner.
        if !record.confirmed && node.is_up(id) && standing.caught_up(id) {
            write(node, &record.name, Command::Confirm { node: id }).await;
            if record.software != SoftwareVersion::current() {
                let (theirs, ours) = (record.software.clone(), SoftwareVersion::current());
                node.log.raise(events::VersionDiffers { node: record.name.clone(), theirs, ours });
            }
        }
    }
    record_witness(node, state).await;
}

/// Updates the record of the witness, which does not write to the database itself.
async fn record_witness(node: &Node, state: &ClusterState) {
    let Some(hello) = node.witness_hello.borrow().clone() else { return };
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
        write(node, &record.name, command).await;
    }
}

async fn write(node: &Node, about: &NodeName, command: Command) {
    let verb = command.verb();
    if let Err(problem) = node.write(Actor::Node(node.name().clone()), command).await {
        tracing::info!(%problem, node = %about, "could not {verb}; retrying");
    }
}

fn choose(node: &Node, standing: &Standing, state: &ClusterState) -> BTreeSet<NodeId> {
    let is_available = |id: NodeId| {
        node.is_up(id)
            && !node.leading.is_unreachable(id)
            && third_vote::is_answering(node, standing, state, id)
    };
    let members: Vec<Member> = state
        .members()
        // An incomplete join must not turn a two-node cluster into a three-node cluster.
        .filter(|(id, record)| {
            record.confirmed
                || standing.voters.contains(id)
                || standing.caught_up(*id)
                || state.witnesses.contains_key(id)
        })
        .map(|(id, record)| Member {
            id,
            domain: state.spec.failure_domain(&record.name).cloned(),
            votes: standing.voters.contains(&id),
            // A tiebreaker without a process has no log to catch up on.
            ready: is_available(id) && (record.place.is_some() || standing.caught_up(id)),
            // A node that is shutting down gives up its vote first.
            up: is_available(id) && !node.leading.is_leaving(id),
            witness: state.witnesses.contains_key(&id),
        })
        .collect();
    if state.speaks(2) {
        voters::choose(&members, standing.node, tiebreaker(state))
    } else {
        voters::choose_for_first_protocol(&members)
    }
}

fn tiebreaker(state: &ClusterState) -> Tiebreaker {
    match state.vote_place() {
        // A protocol 2 leader would remove the vote again, even while the majority depends on it.
        _ if !state.speaks(3) => Tiebreaker::PairOnly,
        Some((_, place)) if third_vote::fence_vote::is_fence(place) => Tiebreaker::PairOnly,
        Some(_) => Tiebreaker::Place,
        None => Tiebreaker::Witness,
    }
}

fn raise_changes(node: &Node, before: &BTreeSet<NodeId>, after: &BTreeSet<NodeId>) {
    let voters = after.len() as u64;
    for id in after.difference(before) {
        if let Some(member) = node.book.member(*id) {
            node.log.raise(events::VoterPromoted { node: member.name, voters });
        }
    }
}

fn note<E: std::fmt::Display>(action: &str, result: Result<(), E>) {
    if let Err(error) = result {
        tracing::info!(%error, "could not {action}; retrying");
    }
}
