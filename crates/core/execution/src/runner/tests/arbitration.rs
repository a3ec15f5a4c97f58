//! Tests of an arbitrated group that a restarted daemon finds running. The database still names this node as its owner,
//! but another node may have won the arbitration.

use super::reconfiguration::database;
use super::*;
use crate::arbitrated::ArbitrationReport;
use model::desired::WithoutQuorum;
use model::stored::{ClusterState, Withdrawal};

fn database_with(without_quorum: WithoutQuorum) -> ClusterState {
    let mut spec = spec(&[("ip", "ip-address")]);
    spec.groups[0].policy.without_quorum = without_quorum;
    database(1, &spec, &spec)
}

/// A restarted node that has found the group running, and then has received leases from the leader.
fn adopt_group(state: &ClusterState) -> TestNode {
    let mut node = TestNode::restarted();
    node.apply_database(state);
    assert_eq!(node.finish_call(&Outcome::running()), "probe ip");
    renew_node_lease(&mut node);
    node
}

fn renew_node_lease(node: &mut TestNode) {
    for _ in 0..3 {
        node.advance_ms(100);
        node.heartbeat(1);
    }
}

fn arbitrate(node: &mut TestNode, lease: Option<Moment>) {
    let results = [(group("web"), (lease, ArbitrationReport::default()))].into();
    node.runner.apply_arbitration(node.clock, &results);
    node.execute_effects();
}

/// The latest of all deadlines that were sent to the gate or the monitors.
fn latest_deadline(node: &TestNode) -> Option<Moment> {
    let deadlines = node.log.iter().filter_map(|effect| match effect {
        Effect::OpenGate { until, .. }
        | Effect::ExtendDeadline { until, .. }
        | Effect::UpdateStopOrder { until, .. } => Some(*until),
        _ => None,
    });
    deadlines.max()
}

#[test]
fn node_lease_does_not_extend_adopted_group_without_arbitrated_lease() {
    let mut withdrawn = database_with(WithoutQuorum::Stop);
    assert!(latest_deadline(&adopt_group(&withdrawn)).is_some(), "it extends an ordinary group");
    let withdrawal = Withdrawal { nodes: [NodeId(2)].into(), ..Withdrawal::default() };
    withdrawn.withdrawals.insert(group("web"), withdrawal);
    for state in [database_with(WithoutQuorum::Run), database_with(WithoutQuorum::RunUnchecked), withdrawn] {
        let mut node = adopt_group(&state);
        assert_eq!(latest_deadline(&node), None, "before the first arbitration");
        arbitrate(&mut node, None);
        renew_node_lease(&mut node);
        assert_eq!(latest_deadline(&node), None, "after a lost arbitration");
    }
}

#[test]
fn adopted_group_is_opened_only_until_its_arbitrated_lease_expires() {
    let mut node = adopt_group(&database_with(WithoutQuorum::Run));
    // Shorter than the lease of the node.
    let lease = node.clock.boot.plus(Duration::from_millis(500));
    arbitrate(&mut node, Some(lease));
    renew_node_lease(&mut node);
    assert_eq!(node.state("ip"), State::Online);
    assert_eq!(latest_deadline(&node), Some(lease));
    renew_node_lease(&mut node);
    assert_eq!(node.finish_call(&Outcome::done()), "offline ip");
    assert_eq!(latest_deadline(&node), Some(lease));
}
