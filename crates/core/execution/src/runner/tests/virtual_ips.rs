//! The state of virtual IPs, as reported to the tracking of connections.

use super::*;
use VirtualIpState::{InTransition, Offline, Online};

fn address_states(node: &TestNode) -> Vec<VirtualIpState> {
    node.runner.virtual_ips().into_values().collect()
}

#[test]
fn address_is_in_transition_until_it_is_removed() {
    let mut node = TestNode::running(&spec(&[("ip", "ip-address"), ("app", "dummy")]));
    assert_eq!(node.runner.virtual_ips(), [("10.0.0.9".parse().unwrap(), Online)].into());
    node.order(Action::Stop, Some("ip"), 1).unwrap();
    assert_eq!(address_states(&node), [InTransition]);
    node.finish_call(&Outcome::done());
    assert_eq!(address_states(&node), [Offline]);
}

#[test]
fn address_is_not_online_after_the_lease_expires() {
    let mut node = TestNode::running(&spec(&[("ip", "ip-address"), ("app", "dummy")]));
    node.advance_ms(1_500);
    node.heartbeat_without_grant();
    assert_eq!((node.state("ip"), address_states(&node)), (State::Online, vec![InTransition]));
}

#[test]
fn stray_address_is_offline() {
    let mut node = TestNode::new();
    node.apply_ownership(1, &spec(&[("ip", "ip-address")]), None);
    node.finish_call(&Outcome::running());
    assert_eq!((node.state("ip"), address_states(&node)), (State::Online, vec![Offline]));
}
