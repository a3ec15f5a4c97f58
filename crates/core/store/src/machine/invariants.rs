//! The ownership invariants, which builds with debug assertions check after each command.
//!
//! They constrain changes, not states: a valid state may have two owners of a group that is no longer a clone, or more
//! primaries than a lowered limit. An ownership is identified by its node and generation, not by its group's name.
//! It begins as held, may be revoked, and ends with its removal from either stage.

use super::ownership::is_full_member;
use model::stored::{ClusterState, GroupRecord, OwnershipRecord, OwnershipStage};
use model::{Generation, GroupName, NodeId, Revision};
use std::collections::BTreeSet;

type OwnershipId = (NodeId, Generation);

/// The ownerships before a command.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Ownerships {
    /// It advances to the new revision whenever `held` or `primaries` changes.
    owned_as_of: Revision,
    /// It never decreases, and every new ownership has a higher generation.
    last_generation: Generation,
    /// A node that leaves holds no ownership afterwards.
    members: BTreeSet<NodeId>,
    /// An ownership enters only when it is assigned, to a full member and without a rival.
    held: BTreeSet<OwnershipId>,
    /// An ownership enters only from `held`.
    revoked: BTreeSet<OwnershipId>,
    /// An ownership enters only while it is held, within the group's limit or as the successor of a revoked primary on
    /// the same node.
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
        let has_advanced = state.owned_as_of == state.revision && state.owned_as_of != self.owned_as_of;
        if has_changed && !has_advanced {
            return Err("the ownerships have changed, but `owned_as_of` has not advanced".to_owned());
        }
        for (group, record, node, copy) in ownerships(state) {
            let result = match copy.stage {
                OwnershipStage::Held => self.check_held(state, (group, record), node, copy),
                OwnershipStage::Revoked => self.check_revoked(state, group, node, copy),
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
        let id = (node, copy.generation);
        let is_new = !self.held.contains(&id);
        if is_new {
            self.check_assignment(state, (group, record), id)?;
        }
        let has_left = self.members.contains(&node) && !state.nodes.contains_key(&node);
        require(!has_left, "is held by a node that is not a member")?;
        if !copy.primary || self.primaries.contains(&id) {
            return Ok(());
        }
        let is_revoked_primary = |earlier: &OwnershipId| earlier.0 == node && self.revoked.contains(earlier);
        let regains_role = is_new && self.primaries.iter().any(is_revoked_primary);
        let primaries = record.ownerships.values().filter(|other| other.primary).count();
        let clones = state.spec.group(group).and_then(|spec| spec.policy.clones);
        let is_within_limit = primaries <= clones.map_or(0, |clones| clones.primaries as usize);
        require(regains_role || is_within_limit, "became a primary beyond the limit")
    }

    /// Checks an ownership that was not held before the command.
    fn check_assignment(
        &self,
        state: &ClusterState,
        (group, record): (&GroupName, &GroupRecord),
        (node, generation): OwnershipId,
    ) -> Result<(), &'static str> {
        let is_clone = state.spec.group(group).is_some_and(|spec| spec.policy.clones.is_some());
        let migration = record.migration.as_ref();
        let source = migration.filter(|migration| migration.target == node).map(|migration| migration.source);
        let has_rival = record.ownerships.keys().any(|other| *other != node && Some(*other) != source);
        require(is_full_member(state, node), "was assigned to a node that is not a full member")?;
        require(
            generation > self.last_generation,
            "is held again, or was assigned without a new generation",
        )?;
        require(generation <= state.last_generation, "is above the last generation of the cluster")?;
        require(is_clone || !has_rival, "was assigned while another node owns the group")?;
        require(generation == record.generation, "is not the latest generation of its group")?;
        require(migration.is_none() || source.is_some(), "was assigned during a migration")
    }

    fn check_revoked(
        &self,
        state: &ClusterState,
        group: &GroupName,
        node: NodeId,
        copy: &OwnershipRecord,
    ) -> Result<(), &'static str> {
        let id = (node, copy.generation);
        require(!copy.primary || self.primaries.contains(&id), "became a primary although it is revoked")?;
        if self.revoked.contains(&id) {
            return Ok(());
        }
        require(self.held.contains(&id), "is revoked, but was not held")?;
        // A revoked owner that only a reservation keeps from writing must be recorded as a former owner of the disk.
        let mut records = state.reservations.records.get(group).into_iter().flatten();
        let has_reserved_disk = records.any(|(_, record)| record.finished_in == Some(copy.generation));
        let needs_record = has_reserved_disk && state.supports_protocol(4);
        let mut former_owners = state.reservations.former_owners.iter();
        require(
            !needs_record || former_owners.any(|former| (former.node, former.generation) == id),
            "was revoked without recording a former disk owner",
        )
    }
}

fn require(holds: bool, violation: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(violation) }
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

    fn take_over_web(state: &mut Value) {
        state["groups"]["web"] = json!({"generation": 3, "copies": {"1": ownership(3, "held")}});
    }

    #[test]
    fn each_invalid_assignment_is_detected() {
        let migration =
            json!({"resource": "vm", "source": 1, "target": 2, "generation": 2, "stage": "aborted"});
        for (expected, (object, field), value) in [
            ("not a full member", ("/nodes/1", "confirmed"), json!(false)),
            ("above the last generation", ("", "last_generation"), json!(2)),
            ("not the latest generation", ("/groups/web", "generation"), json!(2)),
            ("during a migration", ("/groups/web", "migration"), migration),
        ] {
            let result = check(|state| {
                take_over_web(state);
                state.pointer_mut(object).unwrap()[field] = value;
            });
            assert!(result.as_ref().is_err_and(|violation| violation.contains(expected)), "{result:?}");
        }
    }

    #[test]
    fn takeover_is_accepted_and_each_violation_is_detected() {
        assert_eq!(check(take_over_web), Ok(()));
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
        assert_detected("although", |state| state["groups"]["web"]["copies"]["2"]["primary"] = json!(true));
        assert_detected("not held", |state| state["groups"]["web"]["copies"]["1"] = ownership(3, "revoked"));
        assert_detected("former disk", |state| {
            state["groups"]["db"]["copies"]["1"] = ownership(1, "revoked");
        });
    }
}
