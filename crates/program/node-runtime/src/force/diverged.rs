//! `quorum force` on a node whose database has diverged: keeps this node's data, and evicts all other members.
//!
//! Each other node must have stopped because of a divergence too, or be off. A diverged node stays stopped, even after a
//! restart, so it may keep running. It does not report its state while the command runs on it, so that at least one of
//! two concurrent commands fails.

use super::survivors::comma_separated;
use super::{QuorumForcing, evict_lost_members, rewrite_database};
use crate::member::{LocalMember, divergence};
use crate::problems::internal;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::AnyIncarnation;
use api::{Problem, ProblemKind, QuorumForce};
use membership::force::procedure::{ForceOptions, ForceProcedure, OtherNodes};
use model::Revision;
use model::stored::{Actor, Command};
use peer_network::links::CallError;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::engine::WitnessLog;

const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

fn refusal(reason: &str) -> Problem {
    Problem::new(ProblemKind::Conflict, format!("quorum was not forced: {reason}"))
}

/// The caller holds `Bootstrap::lock`.
pub(super) async fn recover(
    node: &LocalMember,
    actor: Actor,
    request: &QuorumForce,
) -> Result<Revision, Problem> {
    let own = node.id().ok_or_else(|| refusal("this node is not a member"))?;
    let others =
        OtherNodes::new(node.other_nodes().into_iter().map(|it| (it.id, it.name)).collect(), |_| false);
    require_stopped(node, &others, request).await?;
    // The other side may have promoted another replica, or reserved a disk.
    rewrite_database(node, own, WitnessLog::default(), Some(Command::DistrustReplicas {})).await?;
    node.confirmation.is_given.store(true, Ordering::Relaxed);
    divergence::clear(node).map_err(|error| internal("cannot remove the divergence marker", &error))?;
    node.engine_wakeup.notify_one();
    if !crate::enter::wait_until(|| node.quorum().has, crate::enter::COMPLETION_TIMEOUT).await {
        let text = format!(
            "this node is now the only voter, but has no quorum yet: {}",
            node.unavailable_reason().0
        );
        return Err(Problem::new(ProblemKind::Unavailable, text).next("steadfast status"));
    }
    node.read_barrier().await?;
    let lost = comma_separated(&others.lost).replace(',', ", ");
    node.log.raise(events::QuorumForced { node: node.name().clone(), lost });
    let (state, options) =
        (node.state()?, ForceOptions { lost: &request.lost, will_be_wiped: &[], fence: false });
    let commands = ForceProcedure::<()>::new(&state, &others, options).eviction_commands(own);
    evict_lost_members(node, actor, commands).await
}

/// Checks that the request lists all other nodes, and that none of them can run a group.
async fn require_stopped(
    node: &LocalMember,
    others: &OtherNodes,
    request: &QuorumForce,
) -> Result<(), Problem> {
    let all = comma_separated(&others.lost);
    let command = format!("steadfast quorum force --lost {all}");
    if request.fence {
        return Err(refusal("a node whose database has diverged cannot use the fence devices").next(command));
    }
    if others.check_lost_list(&request.lost).is_err() {
        let reason = "this node's database has diverged, so --lost must list exactly the other nodes";
        return Err(refusal(reason).next(command));
    }
    let responses = node.call_all(others.lost_ids(), HAS_DIVERGED, &(), QUERY_TIMEOUT).await;
    for ((id, name), (_, response)) in others.lost.iter().zip(responses) {
        let is_off =
            !node.is_up(*id) && matches!(response, Err(CallError::NoResponse(_) | CallError::NoAddress));
        let reason = match response {
            Ok(true) => continue,
            _ if is_off && request.will_be_wiped.iter().any(|it| it == name.as_str()) => continue,
            _ if is_off => format!("{name} does not respond, and may be running the groups"),
            Ok(false) => format!("{name} is running, and its database has not diverged"),
            Err(error) => format!("{name} is running, and its state is unknown ({error})"),
        };
        return Err(refusal(&reason).next(format!(
            "to keep this node's data, power off {name}, then: {command} --will-be-wiped {all}; to keep the data of \
             {name}, run `steadfast status` there"
        )));
    }
    Ok(())
}

/// This node's response to [`HAS_DIVERGED`]. Fails while the command is running here.
pub fn has_diverged(forcing: &QuorumForcing) -> Result<bool, Problem> {
    let Ok(_not_being_forced) = forcing.bootstrap.lock.try_lock() else {
        let text =
            format!("`steadfast quorum force` or `steadfast join` is running on {}", forcing.node.name());
        return Err(Problem::new(ProblemKind::Conflict, text));
    };
    let is_marked = divergence::is_marked(&forcing.node);
    is_marked.map_err(|error| internal("cannot read the divergence marker", &error))
}

/// Whether the peer has stopped permanently, because its database has diverged. Daemons of protocol 4 do not serve it.
pub const HAS_DIVERGED: PeerEndpoint<AnyIncarnation, (), bool> = PeerEndpoint::new("/peer/v1/has-diverged");
