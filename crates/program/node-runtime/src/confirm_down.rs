//! `steadfast node confirm-down`: releases the groups of a current or evicted member that is known to be powered off.

use crate::liveness;
use crate::member::LocalMember;
use crate::problems::rejected;
use api::{Changed, Problem, ProblemKind};
use execution::former_members::{self, ConfirmDownError, DownMember};
use execution::takeover_wait::compute_takeover_wait;
use lease::Wait;
use model::stored::{Actor, ClusterState, Command, Rejection};
use model::{NodeId, NodeName};

/// Resolves `name` to a member, and returns the member with its display name.
fn resolve_member(
    node: &LocalMember,
    state: &ClusterState,
    name: &NodeName,
) -> Result<(DownMember, NodeName), Problem> {
    let found = former_members::resolve_down_member(
        state,
        name,
        |id| node.is_up(id),
        |group, id, copy| matches!(compute_takeover_wait(state, group, id, copy), Wait::Never(_)),
    );
    let member = found.map_err(|refusal| match refusal {
        ConfirmDownError::Unknown => rejected(&Rejection::UnknownNode { name: name.to_string() }),
        ConfirmDownError::IsUp(name) => {
            Problem::new(ProblemKind::Conflict, format!("node {name} is not down: it is sending heartbeats"))
                .next(format!("steadfast node drain {name}"))
        }
        ConfirmDownError::Ambiguous(names) => {
            let text =
                format!("several current or former members named {name} own groups; no group was released");
            let commands: Vec<_> =
                names.iter().map(|name| format!("steadfast node confirm-down {name}")).collect();
            Problem::new(ProblemKind::Conflict, text)
                .next(format!("for each one that is powered off: {}", commands.join("; ")))
        }
    })?;
    let display_name = match &member {
        DownMember::Current(name) => name.clone(),
        DownMember::Former(id) => former_members::display_name(state, *id).unwrap_or_else(|| name.clone()),
    };
    Ok((member, display_name))
}

/// The member that [`confirm_down`] would apply to, under the name that plans use.
///
/// # Errors
/// [`Problem`]: the name is unknown or ambiguous, or the member is up.
pub fn resolve_target(node: &LocalMember, name: &NodeName) -> Result<NodeName, Problem> {
    Ok(resolve_member(node, &*node.state()?, name)?.1)
}

/// Checks that [`confirm_down`] would accept `name`.
///
/// # Errors
/// [`Problem`]: as for [`resolve_target`], or another member receives heartbeats from the node.
pub async fn check_target(node: &LocalMember, name: &NodeName) -> Result<(), Problem> {
    let state = node.state()?;
    require_silence(node, &state, &resolve_member(node, &state, name)?.0).await
}

/// Fails if any reachable member receives heartbeats from `member`. Only its link to this node may have failed.
/// Also fails while the leader counts `member` as up, because it would assign the released groups to it again.
async fn require_silence(
    node: &LocalMember,
    state: &ClusterState,
    member: &DownMember,
) -> Result<(), Problem> {
    crate::refusals::require_no_refusal(node, "no group was released").await?;
    let id = match member {
        DownMember::Current(name) => state.node_named(name).map(|(id, _)| id),
        DownMember::Former(id) => Some(*id),
    };
    let evidence = liveness::query_members(node, id.as_slice()).await;
    match (evidence.sightings.first(), member) {
        (Some(sighting), _) => Err(sighting.to_problem(node, "no group was released")),
        (None, DownMember::Current(name)) if evidence.is_up_at_leader => {
            let text = format!("the leader has not noticed the loss of {name} yet; no group was released");
            Err(Problem::new(ProblemKind::Conflict, text).next(format!("steadfast node confirm-down {name}")))
        }
        (None, _) => Ok(()),
    }
}

/// Releases the groups of the member with this name.
///
/// # Errors
/// [`Problem`]: as for [`check_target`], or the change was not written.
pub async fn confirm_down(node: &LocalMember, actor: Actor, name: &NodeName) -> Result<Changed, Problem> {
    let state = node.state()?;
    let (member, display_name) = resolve_member(node, &state, name)?;
    require_silence(node, &state, &member).await?;
    let DownMember::Former(id) = member else {
        crate::tiebreaker::fence_vote::confirm_off(node, &display_name).await?;
        if let Some((id, _)) = state.node_named(&display_name) {
            confirm_withdrawals(node, &actor, &state, id).await?;
        }
        let text = format!("node {display_name} is confirmed down; its groups are released");
        let written =
            node.write(actor, Command::ConfirmDown { node: display_name, incarnation: None }).await?;
        return Ok(Changed { revision: written.revision.0, text });
    };
    if state.unconfirmed_old_nodes().any(|old| old == id) {
        return confirm_old_node(node, actor, id, &display_name).await;
    }
    confirm_withdrawals(node, &actor, &state, id).await?;
    // `ConfirmDown` selects a member by name. `Release` selects it by ID, and means the same in every protocol.
    let ownerships = former_members::held_groups(&state, id);
    let groups: Vec<&str> = ownerships.iter().map(|(group, _)| group.as_str()).collect();
    let groups = if groups.is_empty() { "none".to_owned() } else { groups.join(", ") };
    let by = actor.to_string();
    let lost = former_members::lost_disk_groups(&state, id);
    if !lost.is_empty() {
        node.write(actor.clone(), Command::ConfirmStopped { node: id, ownerships: lost }).await?;
    }
    let written = node.write(actor, Command::Release { node: id, ownerships }).await?;
    node.catch_up(written.revision).await;
    let text = format!("evicted node {display_name} is confirmed down; released groups: {groups}");
    node.log.raise(events::NodeConfirmedDown { node: display_name, groups, by });
    Ok(Changed { revision: written.revision.0, text })
}

/// Ends the wait of the withdrawals for a member. A fence does not do that, because the node may boot again.
async fn confirm_withdrawals(
    node: &LocalMember,
    actor: &Actor,
    state: &ClusterState,
    id: NodeId,
) -> Result<(), Problem> {
    if state.awaits_withdrawal_on(id) {
        node.write(actor.clone(), Command::ConfirmWithdrawals { node: id, as_of: state.revision }).await?;
    }
    Ok(())
}

/// Confirms that a node of the cluster from which this one was restored is down.
async fn confirm_old_node(
    node: &LocalMember,
    actor: Actor,
    id: NodeId,
    name: &NodeName,
) -> Result<Changed, Problem> {
    let revision = node.write(actor, Command::ConfirmOldNodeDown { node: id }).await?.revision;
    node.catch_up(revision).await;
    let remaining: Vec<String> =
        former_members::unconfirmed_old_nodes(&*node.state()?).into_iter().map(Into::into).collect();
    let outcome = match remaining.is_empty() {
        true => "the restored cluster may now start its groups".to_owned(),
        false => format!("the restored cluster still waits for {}", remaining.join(", ")),
    };
    Ok(Changed { revision: revision.0, text: format!("old node {name} is confirmed down; {outcome}") })
}
