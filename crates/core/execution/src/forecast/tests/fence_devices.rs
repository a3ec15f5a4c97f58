//! Tests of the effect of fence devices that lose power with their nodes, and of cancelled fences.

use super::*;
use crate::leader::view::Observations;
use planner::SharedPower;

fn share_power(cluster: &mut Cluster, node: &str, shared: SharedPower) {
    let spec = serde_json::from_value(json!({"name": node, "fence": ["/etc/steadfast/fence"]})).unwrap();
    Arc::make_mut(&mut cluster.state.spec).nodes.push(spec);
    let members = cluster.state.nodes.values().map(|member| &member.name);
    cluster.view.conditions.add_shared_power(&name(node), shared, members);
}

#[test]
fn device_that_loses_power_with_its_node_does_not_protect() {
    let mut cluster = Cluster::new(3, &[disk()]);
    share_power(&mut cluster, "n1", SharedPower::AllDevices);
    let loss =
        cluster.expect(ProtectionState::ByDesign, "a power cut of n1 would also disable its fence device");
    assert_eq!(loss.next_command.unwrap(), "steadfast node confirm-down n1");
    assert!(loss.remedy.unwrap().contains("independent_power=true"));
    let watchdog = Some(WatchdogRecord { timeout_ms: 5_000, granularity_ms: 1_000 });
    cluster.state.nodes.get_mut(&NodeId(1)).unwrap().capabilities.watchdog = watchdog;
    cluster.expect(ProtectionState::Protected, "n2 takes over after");

    let mut cluster = Cluster::new(3, &[disk()]);
    share_power(&mut cluster, "n1", SharedPower::WorkingDevices);
    cluster.expect(ProtectionState::Unprotected, "its remaining fence device");
}

#[test]
fn power_cut_of_either_node_stops_the_service_if_such_devices_are_the_tiebreaker() {
    let mut cluster = Cluster::new(2, &[address()]).with_witness();
    cluster.view.conditions.fences_vote = true;
    cluster.expect(ProtectionState::Protected, "n2 takes over");
    share_power(&mut cluster, "n2", SharedPower::AllDevices);
    let loss =
        cluster.expect(ProtectionState::ByDesign, "a power cut of n2 would also disable its fence device");
    assert_eq!(loss.next_command.unwrap(), "steadfast node confirm-down n2");
    assert!(loss.remedy.unwrap().contains("steadfast quorum set PLACE"));
    share_power(&mut cluster, "n1", SharedPower::AllDevices);
    let web = cluster.forecast_for("web");
    assert_eq!(web.protection, ProtectionState::ByDesign);
    assert_eq!(web.losses.iter().filter(|loss| loss.is_fatal).count(), 2);
}

#[test]
fn node_that_may_lose_power_is_paused_unless_no_other_node_is_left() {
    let state = Cluster::new(2, &[address()]).state;
    let availability = |endangered: &[u64], others: &[u64]| {
        let observed = Observations {
            me: Some(NodeId(2)),
            has_quorum: true,
            heartbeat_networks: others.iter().map(|id| (NodeId(*id), [0].into())).collect(),
            endangered: endangered.iter().copied().map(NodeId).collect(),
            ..Observations::default()
        };
        observed.node_availability(&state, &crate::Reports::default(), NodeId(2), &state.nodes[&NodeId(2)])
    };
    assert_eq!(availability(&[2], &[1]), NodeAvailability::Paused);
    for (endangered, others) in [(&[1][..], &[1][..]), (&[2], &[]), (&[1, 2], &[1])] {
        assert_eq!(availability(endangered, others), NodeAvailability::Up);
    }
}
