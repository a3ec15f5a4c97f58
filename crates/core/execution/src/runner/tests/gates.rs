//! Tests of the gate of an address that an edit gives to another group on the same node.

use super::*;

/// Gives the running address of `web` to the open group `other`, and revokes the ownership of `web`.
fn move_address() -> TestNode {
    let configure = |web: &[(&str, &str)], other: &[(&str, &str)]| {
        let mut both = spec(web);
        both.groups.push(GroupSpec { name: group("other"), ..spec(other).groups.remove(0) });
        Arc::new(both)
    };
    let (dummy, address) = (("d", "dummy"), ("ip", "ip-address"));
    let mut node = TestNode::running(&spec(&[address]));
    let held = BTreeMap::from([(group("web"), Generation(1)), (group("other"), Generation(2))]);
    node.runner.apply_revision(
        node.clock,
        Revision(3),
        &configure(&[address], &[dummy]),
        held,
        BTreeSet::new(),
    );
    node.heartbeat(3);
    assert_eq!(node.finish_call(&Outcome::done()), "probe d");
    node.heartbeat(3);
    assert_eq!(node.runner.groups.phase(&group("other")), lifecycle::Phase::Open(Generation(2)));

    let held = BTreeMap::from([(group("other"), Generation(2))]);
    node.runner.apply_revision(
        node.clock,
        Revision(4),
        &configure(&[], &[dummy, address]),
        held,
        BTreeSet::new(),
    );
    node.execute_effects();
    assert!(node.actions.contains(&"close gate".to_owned()), "{:?}", node.actions);
    node.log.clear();
    node
}

/// The names of the effects that have concerned the gate of an address since the last call.
fn take_address_effects(node: &mut TestNode) -> BTreeSet<&'static str> {
    let effects = node.log.drain(..).filter_map(|effect| match effect {
        Effect::OpenGate { targets, .. } | Effect::ExtendDeadline { targets, .. } => Some(("open", targets)),
        Effect::RemoveGates(targets) | Effect::GroupClosed { targets, .. } => Some(("remove", targets)),
        _ => None,
    });
    let has_address = |targets: &[Target]| targets.iter().any(|target| matches!(target, Target::Address(_)));
    effects.filter(|(_, targets)| has_address(targets)).map(|(name, _)| name).collect()
}

/// Completes the pending call `verb` of a resource of `name`.
fn finish(node: &mut TestNode, name: &str, verb: Verb, outcome: &Outcome) {
    let index = node.calls.iter().position(|call| (&call.1.group, call.2) == (&group(name), verb)).unwrap();
    node.calls.swap(0, index);
    node.finish_call(outcome);
}

#[test]
fn new_group_renews_the_gate_only_after_the_former_one_has_stopped_the_address() {
    let mut node = move_address();
    node.advance_ms(100);
    node.heartbeat(4);
    assert_eq!(take_address_effects(&mut node), [].into());
    finish(&mut node, "web", Verb::Offline, &Outcome::done());
    assert_eq!(take_address_effects(&mut node), ["remove"].into());
    node.advance_ms(100);
    node.heartbeat(4);
    assert_eq!(take_address_effects(&mut node), ["open"].into());
}

#[test]
fn new_group_does_not_remove_the_gate_when_it_is_closed_first() {
    let mut node = move_address();
    finish(&mut node, "other", Verb::Probe, &Outcome::not_running());
    node.runner.close_all(node.clock);
    node.execute_effects();
    finish(&mut node, "other", Verb::Offline, &Outcome::done());
    assert!(node.actions.contains(&"release 2".to_owned()), "{:?}", node.actions);
    assert_eq!(take_address_effects(&mut node), [].into());
    finish(&mut node, "web", Verb::Offline, &Outcome::done());
    assert_eq!(take_address_effects(&mut node), ["remove"].into());
}

#[test]
fn resource_that_was_found_failed_is_stopped_before_a_gate_error_releases_its_group() {
    let spec = spec(&[("disk", "dummy"), ("ip", "ip-address")]);
    let mut node = TestNode::restarted();
    node.runner.load_saved_state(TestNode::running(&spec).notes, BTreeMap::new());
    node.apply_ownership(2, &spec, Some(1));
    assert_eq!(node.finish_call(&Outcome::failed(Failure::Generic, "read-only")), "probe disk");
    assert_eq!(node.finish_call(&Outcome::running()), "probe ip");
    let request = node.runner.on_heartbeat(node.clock);
    let grant =
        LeaseGrant { request, leader: NodeId(2), as_of: Revision(2), lease_ns: 1_400_000_000, clock_ns: 0 };
    node.runner.on_lease_granted(node.clock, &grant);
    assert!(node.runner.take_effects().iter().any(|effect| matches!(effect, Effect::OpenGate { .. })));

    let ownership = GroupGeneration { group: group("web"), generation: Generation(1) };
    node.runner.on_gate_opened(node.clock, &ownership, Err("no room".to_owned()));
    node.execute_effects();
    assert_eq!(node.finish_call(&Outcome::done()), "offline ip");
    assert!(node.actions.is_empty(), "{:?}", node.actions);
    assert_eq!(node.finish_call(&Outcome::done()), "offline disk");
    assert_eq!(node.actions, ["closed", "release 1"]);
}
