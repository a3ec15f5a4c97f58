//! Determines which disks of an instance are fenced by a reservation, and whether its programs can write to other
//! shared storage. `docs/design/reservations.md` gives the reasons.

use super::GateGap;
use model::desired::{ExclusiveClaim, ResourceSpec};
use model::stored::{ClusterState, ReservationRecord};
use model::{Generation, GroupName, NodeId, ResourceName};

/// The reservations of one instance. Generation 0 stands for an instance that a node would start.
#[derive(Clone, Copy)]
pub(super) struct InstanceReservations<'s> {
    pub(super) state: &'s ClusterState,
    pub(super) group: &'s GroupName,
    pub(super) generation: Generation,
}

impl InstanceReservations<'_> {
    /// Whether a successor that preempts the resource's disks excludes this instance from them permanently.
    pub(super) fn is_fence(self, resource: &ResourceName) -> bool {
        let record = self.state.reservations.record(self.group, resource);
        record.is_some_and(|record| self.is_finished(record) && self.other_group_on(record).is_none())
    }

    fn is_finished(self, record: &ReservationRecord) -> bool {
        match self.generation {
            // Disks that were reserved before are expected to be reserved again.
            Generation(0) => !record.disks.is_empty(),
            generation => record.finished_in == Some(generation),
        }
    }

    /// Another group that reserves one of the same disks. Its registrations would let this instance write again.
    fn other_group_on(self, record: &ReservationRecord) -> Option<GroupName> {
        let mut others = self.state.reservations.iter().filter(|(group, ..)| *group != self.group);
        others.find(|(.., other)| !other.disks.is_disjoint(&record.disks)).map(|(group, ..)| group.clone())
    }

    /// Describes the shared storage of `owner` that the instance's programs could write to after a takeover.
    ///
    /// A disk of another group does not count: that group's own takeover excludes the node from it.
    pub(super) fn unfenced_storage(self, owner: NodeId) -> Option<String> {
        let mut own = self.state.reservations.records.get(self.group).into_iter().flatten();
        let has_fence = own.any(|(resource, _)| self.is_fence(resource));
        self.state.shared_storage_except(owner, |disk| {
            has_fence && self.state.reservations.iter().any(|(.., record)| record.disks.contains(disk))
        })
    }

    /// The reason why the reservation of a disk is not a fence; `None` if the resource is not meant to have one.
    pub(super) fn gap(self, spec: &ResourceSpec) -> Option<GateGap> {
        let is_off = spec.text_parameter(spec.kind.facts().reservation?) == Some("off");
        let is_device = matches!(spec.exclusive_claim(), Some((_, ExclusiveClaim::Disk(path))) if path.starts_with("/dev/"));
        if is_off || !is_device {
            return None;
        }
        let record = self.state.reservations.record(self.group, &spec.name);
        Some(GateGap::Reservation(match record.and_then(|record| self.other_group_on(record)) {
            Some(other) => format!("group {other} reserves the same disk"),
            None if !self.state.supports_protocol(3) => {
                "a reservation is a fence only after `steadfast cluster upgrade`".to_owned()
            }
            None => "the disk is not yet confirmed to be reserved; its owner confirms that after the mount"
                .to_owned(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use crate::protection::wait_ms;
    use crate::takeover_wait::bound_for_profile;
    use model::desired::Profile;
    use model::stored::ClusterState;
    use model::{Generation, GroupName, NodeId};
    use serde_json::{Value, json};

    const LEASE_WAIT_MS: Option<u64> = Some(1_453);

    /// n1 runs `shop`, a program on the reserved disk `lun`, without a watchdog.
    fn cluster() -> Value {
        let time = "2026-01-01T00:00:00.000Z";
        let node = |name: &str, storage: Value| {
            json!({"name": name, "endpoints": [], "certificate": "", "protocol": {"min": 3, "max": 3},
                "software": "1.0.0", "joined": time, "confirmed": true,
                "means": {"gate": "bpf", "cgroup_gate": true, "storage": storage}})
        };
        let resource = |name: &str, kind: &str, parameters: Value| {
            json!({"name": name, "type": kind, "exclusive": "process", "policy": {"default_exclusive": true},
                "parameters": parameters})
        };
        let resources = [
            resource("disk", "physical-disk", json!({"device": "/dev/mapper/shop"})),
            resource("app", "process", json!({"command": ["/usr/bin/shop"]})),
        ];
        let needs = ["disk", "app"].map(|name| json!({"resource": name, "exclusive": "process"}));
        json!({
            "nodes": {"1": node("n1", json!({"used": ["lun"]})), "2": node("n2", json!({"unused": ["lun"]}))},
            "spec": {"groups": [{"name": "shop", "resources": resources}]},
            "groups": {"shop": {"copies": {"1": {"generation": 4, "stage": "held", "since": time, "needs": needs}}}},
            "reservations": {"records": {"shop": {"disk": {"finished_in": 4, "disks": ["lun"]}}}},
        })
    }

    /// The wait, and the gap of the resource that determines it.
    fn wait_in(generation: u64, change: impl Fn(&mut Value)) -> (Option<u64>, String) {
        let mut json = cluster();
        change(&mut json);
        let (state, shop): (ClusterState, GroupName) =
            (serde_json::from_value(json).unwrap(), "shop".parse().unwrap());
        let mut copy = state.groups[&shop].ownerships[&NodeId(1)].clone();
        copy.generation = Generation(generation);
        let bound = bound_for_profile(&state, Profile::Default, &shop, NodeId(1), &copy);
        let gap = bound.decisive_resource().unwrap().gate_gap.clone();
        (wait_ms(bound.takeover_wait()), gap.unwrap_or_default())
    }

    fn wait(change: impl Fn(&mut Value)) -> (Option<u64>, String) {
        wait_in(4, change)
    }

    fn add_common_disk(state: &mut Value) {
        state["nodes"]["1"]["means"]["storage"]["unused"] = json!(["other"]);
        state["nodes"]["2"]["means"]["storage"]["used"] = json!(["other"]);
    }

    #[test]
    fn reservation_is_a_fence_only_in_the_ownership_that_finished_it() {
        let unconfirmed = (
            None,
            "the disk is not yet confirmed to be reserved; its owner confirms that after the mount"
                .to_owned(),
        );
        assert_eq!(wait(|_| {}), (LEASE_WAIT_MS, String::new()));
        assert_eq!(wait_in(5, |_| {}), unconfirmed);
        let withdraw = |state: &mut Value| {
            state["reservations"]["records"]["shop"]["disk"]["finished_in"] = Value::Null;
        };
        assert_eq!(wait(withdraw), unconfirmed);
        assert_eq!(wait_in(0, withdraw).0, LEASE_WAIT_MS, "a new instance reserves the disk again");
        assert_eq!(wait_in(0, |state| state["reservations"] = json!({})), unconfirmed);
    }

    #[test]
    fn shared_storage_that_no_group_reserves_prevents_the_short_wait() {
        assert_eq!(wait(add_common_disk), (None, "n2 also has access to disk other".to_owned()));
        let nfs = wait(|state| state["nodes"]["1"]["means"]["storage"]["shared"] = json!(["/srv (nfs4)"]));
        assert_eq!(nfs, (None, "other machines can also write to /srv (nfs4)".to_owned()));
        let of_other_group = wait(|state| {
            add_common_disk(state);
            state["reservations"]["records"]["mail"] = json!({"disk": {"disks": ["other"]}});
        });
        assert_eq!(of_other_group.0, LEASE_WAIT_MS);
    }

    #[test]
    fn disk_that_two_groups_reserve_is_no_fence() {
        let both =
            wait(|state| state["reservations"]["records"]["mail"] = json!({"disk": {"disks": ["lun"]}}));
        assert_eq!(both, (None, "group mail reserves the same disk".to_owned()));
    }

    #[test]
    fn every_other_resource_must_be_gated() {
        assert_eq!(wait(|state| state["nodes"]["1"]["means"]["cgroup_gate"] = json!(false)).0, None);
        for kind in ["ocf:heartbeat:Filesystem", "ocf:heartbeat:podman", "ocf:custom:shop", "file-share"] {
            let changed = wait(|state| state["spec"]["groups"][0]["resources"][1]["type"] = json!(kind));
            assert_eq!(changed.0, None, "{kind}");
        }
    }

    #[test]
    fn disk_of_an_earlier_configuration_is_not_covered() {
        let (wait, gap) = wait(|state| {
            let mut spec = state["spec"]["groups"][0]["resources"][0].clone();
            spec["parameters"]["device"] = json!("/dev/sdz");
            state["groups"]["shop"]["former"] = json!([{"spec": spec, "as_of": 3}]);
        });
        assert_eq!(
            (wait, gap.as_str()),
            (None, "the resource may still be running with its old configuration")
        );
    }
}
