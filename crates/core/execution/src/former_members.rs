//! Evicted nodes that still hold groups: how they are named, and which member `confirm-down` applies to.
//!
//! A name can be reused after an eviction, while the evicted machine may still run its groups. Plans, alarms and
//! commands identify nodes by name, so such a former member is called `NAME-former-NUMBER`.

use model::stored::{ClusterState, OwnershipRecord};
use model::{Generation, GroupName, NodeId, NodeName};

/// The maximum length of a node name, which is a DNS label.
const NAME_LEN_MAX: usize = 63;

/// The member to which `confirm-down` applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DownMember {
    /// The current member with this name.
    Current(NodeName),
    /// An evicted member.
    Former(NodeId),
}

/// The reason why `confirm-down` is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfirmDownError {
    /// No node has or had the name.
    Unknown,
    /// The current member with this name is up.
    IsUp(NodeName),
    /// Several machines with the name hold groups. Each of these names selects one.
    Ambiguous(Vec<NodeName>),
}

fn with_suffix(name: &NodeName, suffix: &str) -> Option<NodeName> {
    let stem: String = name.as_str().chars().take(NAME_LEN_MAX - suffix.len()).collect();
    format!("{stem}{suffix}").parse().ok()
}

fn former_alias(state: &ClusterState, id: NodeId) -> Option<NodeName> {
    with_suffix(&state.evicted.get(&id)?.name, &format!("-former-{}", id.0))
}

fn current_alias(name: &NodeName) -> Option<NodeName> {
    with_suffix(name, "-current")
}

fn instances_on(state: &ClusterState, id: NodeId) -> impl Iterator<Item = (&GroupName, &OwnershipRecord)> {
    state.groups.iter().filter_map(move |(group, record)| Some((group, record.ownerships.get(&id)?)))
}

/// The groups that a member holds, revoked ones included.
pub fn held_groups(state: &ClusterState, id: NodeId) -> Vec<(GroupName, Generation)> {
    instances_on(state, id).map(|(group, copy)| (group.clone(), copy.generation)).collect()
}

/// The former members with this name that hold groups or, after a restore, may run any group.
fn former_holders(state: &ClusterState, name: &NodeName) -> Vec<NodeId> {
    let named =
        state.evicted.iter().filter(|(_, evicted_node)| evicted_node.name == *name).map(|(id, _)| *id);
    let is_unconfirmed = |id: &NodeId| state.unconfirmed_old_nodes().any(|old| old == *id);
    let may_write = |id: &NodeId| !lost_disk_groups(state, *id).is_empty() || state.awaits_withdrawal_on(*id);
    named
        .filter(|id| is_unconfirmed(id) || may_write(id) || instances_on(state, *id).next().is_some())
        .collect()
}

/// The revoked ownerships under which only a reservation keeps a member from writing.
pub fn lost_disk_groups(state: &ClusterState, id: NodeId) -> Vec<(GroupName, Generation)> {
    let lost = state.reservations.former_owners.iter().filter(|former| former.node == id);
    lost.map(|former| (former.group.clone(), former.generation)).collect()
}

/// The display names of the old nodes that a restored cluster waits for.
pub fn unconfirmed_old_nodes(state: &ClusterState) -> Vec<NodeName> {
    state.unconfirmed_old_nodes().filter_map(|id| display_name(state, id)).collect()
}

/// The name under which a former member is shown: its own name, or an alias if that name is ambiguous.
pub fn display_name(state: &ClusterState, id: NodeId) -> Option<NodeName> {
    let name = &state.evicted.get(&id)?.name;
    let is_reused =
        state.node_named(name).is_some() || former_holders(state, name).iter().any(|other| *other != id);
    if is_reused { former_alias(state, id) } else { Some(name.clone()) }
}

/// Resolves `name` to the member that is confirmed down. `needs_confirmation` is true for an ownership that is never
/// taken over automatically.
///
/// Fails if the name is unknown or ambiguous, or if the member is up.
pub fn resolve_down_member(
    state: &ClusterState,
    name: &NodeName,
    is_up: impl Fn(NodeId) -> bool,
    needs_confirmation: impl Fn(&GroupName, NodeId, &OwnershipRecord) -> bool,
) -> Result<DownMember, ConfirmDownError> {
    let if_down = |id: NodeId, name: &NodeName| match is_up(id) {
        true => Err(ConfirmDownError::IsUp(name.clone())),
        false => Ok(DownMember::Current(name.clone())),
    };
    let current = state.node_named(name).map(|(id, _)| id);
    let current_holds = current.is_some_and(|id| !is_up(id) && instances_on(state, id).next().is_some());
    let mut former = former_holders(state, name);
    if current_holds {
        // An old ownership that blocks no takeover must not make the plain name ambiguous.
        former
            .retain(|id| instances_on(state, *id).any(|(group, copy)| needs_confirmation(group, *id, copy)));
    }
    match (former.as_slice(), current) {
        ([], Some(id)) => if_down(id, name),
        ([], None) => {
            let mut evicted = state.evicted.iter().rev();
            let is_meant =
                |id: NodeId, own: &NodeName| own == name || former_alias(state, id).as_ref() == Some(name);
            if let Some((id, _)) = evicted.find(|(id, evicted_node)| is_meant(**id, &evicted_node.name)) {
                return Ok(DownMember::Former(*id));
            }
            let mut aliased =
                state.nodes.iter().filter(|(_, node)| current_alias(&node.name).as_ref() == Some(name));
            match (aliased.next(), aliased.next()) {
                (Some((id, record)), None) => if_down(*id, &record.name),
                _ => Err(ConfirmDownError::Unknown),
            }
        }
        ([id], _) if !current_holds => Ok(DownMember::Former(*id)),
        (former, _) => {
            let aliases = former.iter().filter_map(|id| former_alias(state, *id));
            Err(ConfirmDownError::Ambiguous(
                aliases.chain(current_alias(name).filter(|_| current_holds)).collect(),
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Timestamp;
    use model::stored::OwnershipStage;
    use serde_json::json;

    /// Members 2 and 3 were evicted, and member 5 is current if `is_rejoined`. All have this name.
    fn state_with(name: &str, is_rejoined: bool, holders: &[u64]) -> ClusterState {
        let (mut state, at) = (ClusterState::default(), Timestamp::default());
        for id in [2, 3] {
            let evicted_node = json!({ "name": name, "certificate": "", "at": at, "by": "" });
            state.evicted.insert(NodeId(id), serde_json::from_value(evicted_node).unwrap());
        }
        let current = json!({
            "name": name, "endpoints": [], "certificate": "", "protocol": { "min": 2, "max": 2 }, "software": "1",
            "joined": at, "confirmed": true,
        });
        state.nodes.extend(is_rejoined.then(|| (NodeId(5), serde_json::from_value(current).unwrap())));
        for id in holders {
            let copy = json!({ "generation": id, "stage": OwnershipStage::Revoked, "since": at });
            let record = state.groups.entry(format!("g{id}").parse().unwrap()).or_default();
            record.ownerships.insert(NodeId(*id), serde_json::from_value(copy).unwrap());
        }
        state
    }

    fn name(text: &str) -> NodeName {
        text.parse().unwrap()
    }

    fn find(state: &ClusterState, text: &str, is_up: bool) -> Result<DownMember, ConfirmDownError> {
        resolve_down_member(state, &name(text), |_| is_up, |_, _, _| true)
    }

    #[test]
    fn name_resolves_to_former_member_that_holds_groups() {
        let former = Ok(DownMember::Former(NodeId(3)));
        assert_eq!(find(&state_with("n2", false, &[3]), "n2", false), former);
        assert_eq!(find(&state_with("n2", true, &[3]), "n2", false), former);
        assert_eq!(find(&state_with("n2", true, &[3, 5]), "n2", true), former);
        assert_eq!(find(&state_with("n2", false, &[2]), "n2", false), Ok(DownMember::Former(NodeId(2))));
    }

    #[test]
    fn running_member_is_never_confirmed_down() {
        let state = state_with("n2", true, &[5]);
        for text in ["n2", "n2-current"] {
            assert_eq!(find(&state, text, true), Err(ConfirmDownError::IsUp(name("n2"))));
            assert_eq!(find(&state, text, false), Ok(DownMember::Current(name("n2"))));
        }
        for text in ["n9", "n2-former-5", "n2-former", "n9-former-2", "n9-current"] {
            assert_eq!(find(&state, text, false), Err(ConfirmDownError::Unknown), "{text}");
        }
    }

    #[test]
    fn several_machines_that_hold_groups_are_confirmed_one_by_one() {
        let both = |first, second| Err(ConfirmDownError::Ambiguous(vec![name(first), name(second)]));
        assert_eq!(find(&state_with("n2", false, &[2, 3]), "n2", false), both("n2-former-2", "n2-former-3"));
        let state = state_with("n2", true, &[3, 5]);
        assert_eq!(find(&state, "n2", false), both("n2-former-3", "n2-current"));
        assert_eq!(find(&state, "n2-former-3", false), Ok(DownMember::Former(NodeId(3))));
        let blocks_nothing = resolve_down_member(&state, &name("n2"), |_| false, |_, _, _| false);
        assert_eq!(blocks_nothing, Ok(DownMember::Current(name("n2"))));
    }

    #[test]
    fn display_name_of_former_member_resolves_to_it() {
        assert_eq!(display_name(&state_with("n2", false, &[3]), NodeId(3)), Some(name("n2")));
        for text in ["n2", &"n".repeat(NAME_LEN_MAX)] {
            let state = state_with(text, true, &[3, 5]);
            let display_name = crate::overview::node_name(&state, NodeId(3)).unwrap();
            assert_ne!(
                display_name,
                name(text),
                "the planner would take its groups for those of the new member"
            );
            assert_eq!(find(&state, display_name.as_str(), false), Ok(DownMember::Former(NodeId(3))));
        }
    }
}
