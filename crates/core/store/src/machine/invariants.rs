//! The ownership invariants, which builds with debug assertions check after each command.
//!
//! They constrain changes, not states: a valid state may have two owners of a group that is no longer a clone, or more
//! primaries than a lowered limit. An ownership is identified by its node and generation, not by its group's name.

use model::stored::{ClusterState, GroupRecord, OwnershipRecord, OwnershipStage};
use model::{Generation, GroupName, NodeId, Revision};
use std::collections::BTreeSet;

type OwnershipId = (NodeId, Generation);

/// The ownerships before a command.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Ownerships {
    owned_as_of: Revision,
    last_generation: Generation,
    members: BTreeSet<NodeId>,
    held: BTreeSet<OwnershipId>,
    revoked: BTreeSet<OwnershipId>,
    primaries: BTreeSet<OwnershipId>,
}

fn ownerships(
    state: &ClusterState,
) -> impl Iterator<Item = (&GroupName, &GroupRecord, NodeId, &OwnershipRecord)> {
    let groups = state.groups.iter();
    groups.flat_map(|(name, record)| {
        record.ownerships.iter().map(move |(node, copy)| (name, record, *node, copy))
    })
}

impl Ownerships {
    pub(super) fn of(state: &ClusterState) -> Self {
        let select = |is_selected: fn(&OwnershipRecord) -> bool| {
            let selected = ownerships(state).filter(|(.., copy)| is_selected(copy));
            selected.map(|(.., node, copy)| (node, copy.generation)).collect()
        };
        Self {
            owned_as_of: state.owned_as_of,
            last_generation: state.last_generation,
            members: state.nodes.keys().copied().collect(),
            held: select(|copy| copy.stage == OwnershipStage::Held),
            revoked: select(|copy| copy.stage == OwnershipStage::Revoked),
            primaries: select(|copy| copy.primary),
        }
    }

    /// Describes the first invariant that the change to `state` violates.
    pub(super) fn check_change(&self, state: &ClusterState) -> Result<(), String> {
        let after = Self::of(state);
        if after == *self {
            return Ok(());
        }
        if after.last_generation < self.last_generation {
            return Err("the last generation has decreased".to_owned());
        }
        // A lease covers the ownerships as of `owned_as_of`, so a node must not keep one that has ended since.
        let has_changed = (&after.held, &after.primaries) != (&self.held, &self.primaries);
        if has_changed && (state.owned_as_of != state.revision || state.owned_as_of == self.owned_as_of) {
            return Err("the ownerships have changed, but `owned_as_of` has not advanced".to_owned());
        }
        for (group, record, node, copy) in ownerships(state) {
            let result = match copy.stage {
                OwnershipStage::Held => self.check_held(state, (group, record), node, copy),
                OwnershipStage::Revoked => self.check_revoked(state, group, (node, copy.generation)),
            };
            result.map_err(|why| {
                format!("generation {} of group {group} on node number {node} {why}", copy.generation)
            })?;
        }
        Ok(())
    }

    fn check_held(
        &self,
        state: &ClusterState,
        (group, record): (&GroupName, &GroupRecord),
        node: NodeId,
        copy: &OwnershipRecord,
    ) -> Result<(), &'static str> {
        let (id, clones) = ((node, copy.generation), || state.spec.group(group)?.policy.clones);
        let is_new = !self.held.contains(&id);
        if (is_new || self.members.contains(&node)) && !state.nodes.contains_key(&node) {
            return Err("is held by a node that is not a member");
        }
        if is_new && (copy.generation <= self.last_generation || copy.generation > state.last_generation) {
            return Err("is held again, or was assigned without a new generation");
        }
        let is_source = |other: NodeId| {
            record.migration.as_ref().is_some_and(|known| (known.source, known.target) == (other, node))
        };
        if is_new
            && clones().is_none()
            && record.ownerships.keys().any(|other| *other != node && !is_source(*other))
        {
            return Err("was assigned while another node owns the group");
        }
        let primaries = || record.ownerships.values().filter(|other| other.primary).count();
        let limit = || clones().map_or(0, |clones| clones.primaries as usize);
        let was_primary = self.primaries.contains(&id)
            || (is_new
                && self.primaries.iter().any(|earlier| earlier.0 == node && self.revoked.contains(earlier)));
        if copy.primary && !was_primary && primaries() > limit() {
            return Err("became a primary beyond the limit");
        }
        Ok(())
    }

    /// A revoked owner that only a reservation keeps from writing must be recorded as a former owner of the disk.
    fn check_revoked(
        &self,
        state: &ClusterState,
        group: &GroupName,
        id: OwnershipId,
    ) -> Result<(), &'static str> {
        let mut records = state.reservations.records.get(group).into_iter().flatten();
        let mut former_owners = state.reservations.former_owners.iter();
        let is_unrecorded = !self.revoked.contains(&id)
            && state.supports_protocol(4)
            && records.any(|(_, record)| record.finished_in == Some(id.1))
            && !former_owners.any(|former| (former.node, former.generation) == id);
        if is_unrecorded { Err("was revoked without recording a former disk owner") } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, from_value, json};

    const AT: &str = "2026-01-01T00:00:00.000Z";

    fn ownership(generation: u64, stage: &str) -> Value {
        json!({"generation": generation, "stage": stage, "since": AT})
    }

    /// Checks a change of a cluster in which n1 holds `db` on a reserved disk, and n2's ownership of `web` is revoked.
    fn check(change: impl FnOnce(&mut Value)) -> Result<(), String> {
        let member = |name: &str| {
            json!({"name": name, "endpoints": [], "certificate": "", "protocol": {"min": 4, "max": 4},
                "software": "1", "joined": AT, "confirmed": true})
        };
        let mut state = json!({
            "revision": 8, "owned_as_of": 8, "last_generation": 2, "nodes": {"1": member("n1"), "2": member("n2")},
            "groups": {"db": {"copies": {"1": ownership(1, "held")}}, "web": {"copies": {"2": ownership(2, "revoked")}}},
            "reservations": {"records": {"db": {"disk": {"finished_in": 1, "disks": ["lun"]}}}},
        });
        let before = Ownerships::of(&from_value(state.clone()).unwrap());
        (state["revision"], state["owned_as_of"], state["last_generation"]) = (json!(9), json!(9), json!(3));
        change(&mut state);
        before.check_change(&from_value(state).unwrap())
    }

    #[test]
    fn takeover_is_accepted_and_each_violation_is_detected() {
        assert_eq!(
            check(|state| state["groups"]["web"]["copies"] = json!({"1": ownership(3, "held")})),
            Ok(())
        );
        let assert_detected = |expected: &str, change: fn(&mut Value)| {
            let violation = check(change).unwrap_err();
            assert!(violation.contains(expected), "{violation}");
        };
        assert_detected("decreased", |state| state["last_generation"] = json!(1));
        assert_detected("not advanced", |state| {
            (state["groups"], state["owned_as_of"]) = (json!({}), json!(8));
        });
        assert_detected("not a member", |state| state["nodes"] = json!({}));
        assert_detected("held again", |state| state["groups"]["web"]["copies"]["2"]["stage"] = json!("held"));
        assert_detected("another node", |state| state["groups"]["db"]["copies"]["2"] = ownership(3, "held"));
        assert_detected("the limit", |state| state["groups"]["db"]["copies"]["1"]["primary"] = json!(true));
        assert_detected("former disk", |state| {
            state["groups"]["db"]["copies"]["1"] = ownership(1, "revoked");
        });
    }
}
