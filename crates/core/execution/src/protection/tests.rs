//! Tests of which protection applies to which resource.

use super::*;
use model::stored::StorageReach;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn settings(pause: Option<Duration>) -> Settings {
    let figures = lease_config(ms(100), ms(300), ms(1_400), ms(50), StallPolicy::Strict, pause);
    Settings::new(figures).unwrap()
}

fn demand(exclusive: Exclusive, gate: GateScope) -> Requirement {
    Requirement {
        resource: "r".parse().unwrap(),
        exclusive,
        gate,
        gap: None,
        writes_to_disks: false,
        is_reserved: false,
    }
}

fn wait_of(settings: &Settings, capabilities: &NodeCapabilities, demand: Requirement) -> Option<u64> {
    wait_ms(bound_for_node(settings, capabilities, std::iter::once(demand)).takeover_wait())
}

#[test]
fn nftables_gate_needs_two_leases_for_addresses_and_does_not_cover_processes() {
    let waits = |kind, gate| {
        let capabilities = NodeCapabilities { gate: kind, ..NodeCapabilities::default() };
        wait_of(&settings(None), &capabilities, demand(Exclusive::Gate, gate))
    };
    assert_eq!(waits(Some(GateKind::Bpf), GateScope::Address), Some(1_453));
    assert_eq!(waits(Some(GateKind::Nftables), GateScope::Address), Some(2_856));
    assert_eq!(waits(Some(GateKind::Nftables), GateScope::Processes), None);
    assert_eq!(waits(Some(GateKind::Nftables), GateScope::Port), Some(2_856));
    assert_eq!(waits(None, GateScope::Port), None);
    assert_eq!(waits(None, GateScope::Address), None);
}

#[test]
fn wait_for_guest_includes_assumed_pause() {
    let capabilities =
        |guest| NodeCapabilities { gate: Some(GateKind::Bpf), guest, ..NodeCapabilities::default() };
    let waits = |pause, guest| {
        wait_of(&settings(pause), &capabilities(guest), demand(Exclusive::Gate, GateScope::Address))
    };
    let without = waits(None, false);
    assert_eq!(waits(None, true), without, "event 20910 reports the remaining risk");
    assert_eq!(waits(Some(ms(1_000)), false), without, "no hypervisor, no pause");
    let longer = waits(Some(ms(1_000)), true).unwrap() - without.unwrap();
    assert!((1_000..=1_002).contains(&longer), "{longer} ms longer");
}

#[test]
fn gate_is_recommended_only_where_it_would_help() {
    let capabilities =
        NodeCapabilities { gate: Some(GateKind::Bpf), cgroup_gate: true, ..NodeCapabilities::default() };
    let remedies = |gate| {
        let demand = demand(Exclusive::Process, gate);
        let bound = bound_for_node(&settings(None), &capabilities, std::iter::once(demand));
        bound.resources[0].remedies.clone()
    };
    assert_eq!(remedies(GateScope::Processes)[0], Remedy::DeclareGate);
    assert_eq!(remedies(GateScope::Nothing)[0], Remedy::Watchdog, "the resource cannot be gated");
}

/// The bound for a process on the first of two nodes that have this storage.
fn bound_with_storage(storage: [Option<StorageReach>; 2], default_exclusive: bool) -> Bound {
    let mut state = ClusterState::default();
    for (number, storage) in (1..).zip(storage) {
        let text = format!(
            r#"{{"name": "n{number}", "endpoints": [], "certificate": "", "protocol": {{"min": 2, "max": 2}},
                "software": "1.0.0", "joined": "2026-01-01T00:00:00.000Z", "confirmed": true}}"#
        );
        let mut member: model::stored::NodeRecord = serde_json::from_str(&text).unwrap();
        member.capabilities = NodeCapabilities {
            gate: Some(GateKind::Bpf),
            cgroup_gate: true,
            storage,
            ..NodeCapabilities::default()
        };
        state.nodes.insert(NodeId(number), member);
    }
    let spec = format!(
        r#"{{"name": "app", "type": "process", "exclusive": "process", "policy": {{"default_exclusive": {default_exclusive}}},
            "parameters": {{"command": ["/usr/bin/shop"]}}}}"#
    );
    let spec: ResourceSpec = serde_json::from_str(&spec).unwrap();
    let copy = r#"{"generation": 1, "stage": "held", "since": "2026-01-01T00:00:00.000Z", "needs": [{"resource": "app", "exclusive": "process"}]}"#;
    let copy: OwnershipRecord = serde_json::from_str(copy).unwrap();
    compute_takeover_bound(&settings(None), &state, NodeId(1), &"shop".parse().unwrap(), &copy, |_| {
        Some(&spec)
    })
}

#[test]
fn process_is_taken_over_after_lease_without_shared_storage() {
    let own = || Some(StorageReach::default());
    let disk =
        |disk: &str| Some(StorageReach { unused: [disk.to_owned()].into(), ..StorageReach::default() });
    assert_eq!(wait_ms(bound_with_storage([own(), own()], true).takeover_wait()), Some(1_453));
    assert_eq!(wait_ms(bound_with_storage([disk("a"), disk("b")], true).takeover_wait()), Some(1_453));
    let never = |storage, default_exclusive, why: &str| {
        let bound = bound_with_storage(storage, default_exclusive);
        assert_eq!(wait_ms(bound.takeover_wait()), None);
        assert_eq!(bound.resources[0].gate_gap.as_deref(), Some(why));
    };
    never([own(), own()], false, "`exclusive = \"process\"` requires all processes to have exited");
    never([disk("a"), disk("a")], true, "n2 also has access to disk a");
    never([own(), None], true, "n2 has not reported its storage yet");
    let nfs = StorageReach { shared: ["/srv (nfs4)".to_owned()].into(), ..StorageReach::default() };
    never([Some(nfs), own()], true, "other machines can also write to /srv (nfs4)");
}

/// A resource `r` of the group `web`. `exclusive` is empty for the default.
fn resource(kind: &str, exclusive: &str) -> ResourceSpec {
    let is_default = exclusive.is_empty();
    let json = serde_json::json!({
        "name": "r", "type": kind, "exclusive": if is_default { "process" } else { exclusive },
        "policy": {"default_exclusive": is_default}, "parameters": {"command": ["/usr/bin/shop"]},
    });
    serde_json::from_value(json).unwrap()
}

/// A cluster of one node with all gates, which owns `web` with this resource.
fn cluster_running(spec: &ResourceSpec) -> ClusterState {
    let time = "2026-01-01T00:00:00.000Z";
    let capabilities = serde_json::json!({"gate": "bpf", "cgroup_gate": true, "storage": {}, "units": []});
    let copy = serde_json::json!({
        "generation": 1, "stage": "held", "since": time, "needs": [{"resource": "r", "exclusive": spec.exclusive}],
    });
    let json = serde_json::json!({
        "nodes": {"1": {"name": "n1", "endpoints": [], "certificate": "", "protocol": {"min": 3, "max": 3},
            "software": "1.0.0", "joined": time, "confirmed": true, "means": capabilities}},
        "spec": {"groups": [{"name": "web", "resources": [spec]}]},
        "groups": {"web": {"copies": {"1": copy}}},
    });
    serde_json::from_value(json).unwrap()
}

fn web() -> GroupName {
    "web".parse().unwrap()
}

/// The wait in milliseconds and the remedies for the instance of `web`.
fn wait_and_remedies(state: &ClusterState) -> (Option<u64>, Vec<Remedy>) {
    let copy = &state.groups[&web()].ownerships[&NodeId(1)];
    let bound = compute_takeover_bound(&settings(None), state, NodeId(1), &web(), copy, |_| {
        state.spec.groups[0].resources.first()
    });
    (wait_ms(bound.takeover_wait()), bound.resources[0].remedies.clone())
}

fn node(state: &mut ClusterState) -> &mut model::stored::NodeRecord {
    state.nodes.get_mut(&NodeId(1)).unwrap()
}

#[test]
fn fence_or_watchdog_is_recommended_for_resources_that_write_to_disks() {
    let agents = ["LVM-activate", "Filesystem", "ZFS", "VirtualDomain", "mdraid", "iSCSITarget", "podman"];
    let others = ["ocf:linbit:drbd", "physical-disk", "systemd:drbd@r0", "systemd:docker"].map(String::from);
    for kind in agents.map(|agent| format!("ocf:heartbeat:{agent}")).into_iter().chain(others) {
        let mut state = cluster_running(&resource(&kind, ""));
        node(&mut state).capabilities.units = Some(["web/r".to_owned()].into());
        assert_eq!(
            wait_and_remedies(&state),
            (None, vec![Remedy::FenceOrWatchdog, Remedy::StallPolicy]),
            "{kind}"
        );
    }
}

#[test]
fn gate_is_recommended_for_database_only_without_shared_storage_and_disks() {
    let database = resource("ocf:heartbeat:pgsql", "");
    let mut state = cluster_running(&database);
    assert_eq!(wait_and_remedies(&state).1[0], Remedy::DeclareGate);
    let demands = [&database, &resource("physical-disk", "")]
        .map(|spec| Requirement::new(spec, spec.exclusive, |_| None));
    let with_disk = bound_for_node(&settings(None), &node(&mut state).capabilities, demands.into_iter());
    assert_eq!(with_disk.decisive_resource().unwrap().remedies[0], Remedy::FenceOrWatchdog);
    node(&mut state).capabilities.storage.as_mut().unwrap().shared.insert("/srv (nfs4)".to_owned());
    assert_eq!(wait_and_remedies(&state).1[0], Remedy::FenceOrWatchdog);
}

#[test]
fn resource_counts_as_former_type_until_node_confirms_change() {
    let mut state = cluster_running(&resource("process", ""));
    let spec = resource("physical-disk", "");
    let former = model::stored::FormerResource { spec, as_of: model::Revision(1), stopped_on: [].into() };
    state.groups.get_mut(&web()).unwrap().former.push(former);
    assert_eq!(wait_and_remedies(&state).0, None, "the disk may still be mounted");
    state.groups.get_mut(&web()).unwrap().former[0].stopped_on.insert(NodeId(1));
    assert_eq!(wait_and_remedies(&state).0, Some(1_453));
}

#[test]
fn upgrade_is_recommended_if_lowered_setting_cannot_be_confirmed() {
    let mut state = cluster_running(&resource("ocf:custom:Cache", ""));
    std::sync::Arc::make_mut(&mut state.spec).groups[0].resources[0] = resource("ocf:custom:Cache", "gate");
    assert_eq!(wait_and_remedies(&state).1[0], Remedy::Watchdog, "the gate is declared already");
    node(&mut state).protocol.min = 2;
    assert_eq!(wait_and_remedies(&state).1[0], Remedy::UpgradeProtocol(web()));
}

#[test]
fn restart_is_recommended_for_ungated_service_only_if_it_would_help() {
    for exclusive in ["", "gate"] {
        let mut state = cluster_running(&resource("systemd:haproxy", exclusive));
        let (wait, remedies) = wait_and_remedies(&state);
        assert!(wait.is_none() && remedies[0].to_string().ends_with("(`steadfast resource restart web/r`)"));
        assert!(!remedies.contains(&Remedy::DeclareGate));
        node(&mut state).capabilities.socket_units.insert("web/r".to_owned());
        assert_eq!(wait_and_remedies(&state).1[0], Remedy::Watchdog);
        node(&mut state).capabilities = NodeCapabilities::default();
        assert_eq!(wait_and_remedies(&state).1[0], Remedy::Watchdog, "the node has no gate");
    }
}

#[test]
fn gate_counts_for_redis_only_after_its_node_has_confirmed_the_server() {
    let mut state = cluster_running(&resource("ocf:heartbeat:redis", ""));
    let (wait, remedies) = wait_and_remedies(&state);
    assert!(wait.is_none() && matches!(remedies[0], Remedy::RestartResource(..)));
    assert!(!remedies.contains(&Remedy::DeclareGate), "the server may be in a login session");
    node(&mut state).protocol.min = 2;
    assert_eq!(wait_and_remedies(&state).1[0], Remedy::Watchdog, "a restart by 0.2.0 would not help");
    node(&mut state).capabilities.units = Some(["web/r".to_owned()].into());
    assert_eq!(wait_and_remedies(&state).0, Some(1_453));
    node(&mut state).capabilities.storage.as_mut().unwrap().shared.insert("/srv (nfs4)".to_owned());
    assert_eq!(wait_and_remedies(&state).0, None);
}

#[test]
fn restart_grace_period_counts_like_lease() {
    let mut state = cluster_running(&resource("ip-address", "gate"));
    let grace = |generation| RestartGrace {
        generation: model::Generation(generation),
        incarnation: model::Incarnation([1; 8]),
        since: model::Timestamp::default(),
    };
    state.groups.get_mut(&web()).unwrap().restart_grace.insert(NodeId(1), grace(2));
    assert_eq!(wait_and_remedies(&state).0, Some(1_453), "the grace period belongs to another generation");
    state.groups.get_mut(&web()).unwrap().restart_grace.insert(NodeId(1), grace(1));
    assert_eq!(wait_and_remedies(&state).0, Some(46_543));
    node(&mut state).capabilities.gate = Some(GateKind::Nftables);
    assert_eq!(wait_and_remedies(&state).0, Some(93_036));
}
