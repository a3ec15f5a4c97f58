//! Tests of the recovery of failed instances of promotable agents.

use super::*;
use crate::order::RECOVERY_ARGUMENT;

fn data() -> ResourceId {
    ResourceId { group: group("web"), resource: resource("data") }
}

impl TestNode {
    /// A node whose only resource has failed with `failure`, in the given role.
    fn with_failed_instance(kind: &str, is_primary: bool, failure: Failure) -> Self {
        let mut spec = spec(&[("data", kind)]);
        spec.groups[0].policy.clones = Some(model::desired::Clones { primaries: 1, ..Default::default() });
        let mut node = Self::running(&spec);
        node.runner.set_promotion_score(&data(), Some(1001));
        if is_primary {
            node.order(Action::Promote, None, 1).unwrap();
            node.finish_call(&Outcome::done());
        }
        node.runner.on_monitor_event(node.clock, &data(), &Outcome::failed(failure, "crashed"));
        node.execute_effects();
        if !node.calls.is_empty() {
            assert_eq!(node.finish_call(&Outcome::done()), "validate data");
        }
        node
    }

    /// A node that has begun to recover its crashed primary.
    fn recovering() -> Self {
        let mut node = Self::with_failed_instance("ocf:heartbeat:pgsqlms", true, Failure::FailedPrimary);
        node.order_demotion(true);
        node
    }

    fn order_demotion(&mut self, stays_primary: bool) {
        let order = Order { stays_primary, ..order_for_web(Action::Demote, None, 1) };
        self.runner.execute_order(self.clock, &order).unwrap();
        self.execute_effects();
    }

    /// Completes all calls successfully, and returns their verbs. `*` marks a call with the recovery argument.
    fn finish_all_calls(&mut self) -> String {
        let mut verbs = Vec::new();
        while let Some((pending, _, verb)) = self.calls.first().cloned() {
            let is_marked = self.log.iter().any(|effect| {
                matches!(effect, Effect::Call { call, arguments, .. }
                    if *call == pending && arguments.contains_key(RECOVERY_ARGUMENT))
            });
            verbs.push(format!("{verb}{}", if is_marked { "*" } else { "" }));
            self.finish_call(&Outcome::done());
        }
        verbs.join(" ")
    }

    fn is_primary(&self) -> bool {
        self.runner.report(0).groups[&group("web")].primary
    }
}

#[test]
fn failed_primary_is_demoted_stopped_started_and_promoted() {
    let mut node = TestNode::recovering();
    assert_eq!(node.finish_all_calls(), "demote* offline online");
    assert!(node.state("data") == State::Online && !node.is_primary());
    node.order(Action::Promote, None, 1).unwrap();
    assert_eq!(node.finish_all_calls(), "promote*");
    node.order_demotion(false);
    node.finish_all_calls();
    node.order(Action::Promote, None, 1).unwrap();
    assert_eq!(node.finish_all_calls(), "promote");
}

#[test]
fn recovering_instance_stays_primary_and_ignores_repeated_orders() {
    let mut node = TestNode::recovering();
    for expected in ["demote data", "offline data", "online data"] {
        node.order_demotion(true);
        assert!(node.is_primary() && node.calls.len() == 1, "before {expected}");
        assert_eq!(node.finish_call(&Outcome::done()), expected);
    }
}

#[test]
fn failed_primary_is_only_stopped_if_it_cannot_be_recovered() {
    for (kind, failure, stays_primary) in [
        ("ocf:heartbeat:pgsqlms", Failure::FailedPrimary, false),
        ("ocf:heartbeat:pgsqlms", Failure::TimedOut, true),
        ("dummy", Failure::FailedPrimary, true),
    ] {
        let mut node = TestNode::with_failed_instance(kind, true, failure);
        node.order_demotion(stays_primary);
        assert_eq!(node.finish_all_calls(), "offline", "{kind} {failure:?}");
        assert!(!node.is_primary());
    }
}

#[test]
fn recovery_ends_with_the_stop_if_the_demotion_fails_or_the_score_is_withdrawn() {
    let mut node = TestNode::recovering();
    node.finish_call(&Outcome::failed(Failure::Generic, "still crashed"));
    assert_eq!(node.finish_all_calls(), "offline");
    assert!(!node.is_primary());

    for score in [None, Some(-1)] {
        let mut node = TestNode::recovering();
        node.runner.set_promotion_score(&data(), score);
        assert_eq!(node.finish_all_calls(), "demote* offline");
        assert!(!node.is_primary());
    }
}

#[test]
fn recovery_ends_when_the_plan_changes_or_the_lease_expires() {
    let mut node = TestNode::recovering();
    node.finish_call(&Outcome::done());
    node.order_demotion(false);
    assert_eq!(node.finish_all_calls(), "offline");
    assert!(!node.is_primary());

    let mut node = TestNode::recovering();
    node.finish_call(&Outcome::done());
    node.advance_ms(1_500);
    assert_eq!(node.finish_all_calls(), "offline");
    assert!(!node.is_primary());
}

#[test]
fn promotion_after_a_withdrawn_designation_is_no_recovery() {
    let mut node = TestNode::recovering();
    node.finish_all_calls();
    node.runner.cancel_recoveries_unless(|_| false);
    node.order(Action::Promote, None, 1).unwrap();
    assert_eq!(node.finish_all_calls(), "promote");
}

#[test]
fn failed_replica_is_notified_before_its_stop_unless_the_lease_has_expired() {
    let mut node = TestNode::with_failed_instance("ocf:heartbeat:pgsqlms", false, Failure::Generic);
    node.order(Action::Stop, Some("data"), 1).unwrap();
    assert_eq!(node.finish_all_calls(), "offline*");

    let mut node = TestNode::with_failed_instance("ocf:heartbeat:pgsqlms", false, Failure::Generic);
    node.advance_ms(1_500);
    node.heartbeat_without_grant();
    assert_eq!(node.finish_all_calls(), "offline");
}

#[test]
fn running_instance_of_a_promotable_agent_is_not_probed_for_a_new_leader() {
    let mut node = TestNode::recovering();
    node.finish_all_calls();
    node.order(Action::Probe, Some("data"), 1).unwrap();
    assert_eq!(node.finish_all_calls(), "");
}

/// A restarted daemon that has the group in generation 1 or not at all, while node 2 is its primary.
fn restarted_beside_a_primary(is_owner: bool) -> TestNode {
    let mut spec = spec(&[("helper", "dummy"), ("data", "ocf:heartbeat:Stateful")]);
    spec.groups[0].policy.clones = Some(model::desired::Clones { primaries: 1, ..Default::default() });
    let mut state = super::reconfiguration::database(1, &spec, &spec);
    let ownerships = &mut state.groups.get_mut(&group("web")).unwrap().ownerships;
    let primary = model::stored::OwnershipRecord { primary: true, ..ownerships[&NodeId(1)].clone() };
    ownerships.insert(NodeId(2), primary);
    ownerships.retain(|node, _| is_owner || *node == NodeId(2));
    let mut node = TestNode::restarted();
    node.apply_database(&state);
    assert_eq!(node.finish_call(&Outcome::running()), "probe helper");
    node.heartbeat(1);
    node
}

fn running_as(role: resource_api::Role) -> Outcome {
    Outcome::new(resource_api::CallVerdict::Running { role })
}

#[test]
fn primary_that_was_replaced_is_stopped_behind_its_closed_gate() {
    let mut node = restarted_beside_a_primary(true);
    node.finish_call(&running_as(resource_api::Role::Primary));
    node.heartbeat(1);
    assert_eq!(node.finish_all_calls(), "offline offline");
    assert_eq!(node.actions, ["close gate", "closed", "release 1"]);
    assert!(!node.log.iter().any(|it| matches!(it, Effect::OpenGate { .. } | Effect::ExtendDeadline { .. })));
}

#[test]
fn replica_beside_a_primary_is_opened_once_its_role_is_known() {
    let mut node = restarted_beside_a_primary(true);
    assert_eq!(node.actions, [""; 0]);
    node.finish_call(&running_as(resource_api::Role::Replica));
    node.heartbeat(1);
    assert!(node.actions[0].starts_with("open 1"), "{:?}", node.actions);
}

#[test]
fn primary_without_an_ownership_can_be_demoted() {
    let mut node = restarted_beside_a_primary(false);
    node.finish_call(&running_as(resource_api::Role::Primary));
    node.order(Action::Demote, None, 0).unwrap();
    assert_eq!(node.finish_all_calls(), "demote demote");
    assert!(!node.is_primary());
}

#[test]
fn refused_demotion_leaves_a_healthy_primary() {
    let mut node = TestNode::recovering();
    node.finish_all_calls();
    node.order(Action::Promote, None, 1).unwrap();
    node.finish_all_calls();
    node.order_demotion(false);
    node.finish_call(&Outcome::new(resource_api::CallVerdict::Running {
        role: resource_api::outcome::Role::Primary,
    }));
    assert!(node.state("data") == State::Online && node.is_primary());
}

#[test]
fn group_does_not_start_beside_a_primary_that_is_being_demoted() {
    let (mut all, mut follower) = (spec(&[("data", "dummy")]), spec(&[("disk", "dummy")]).groups.remove(0));
    all.groups[0].policy.clones = Some(model::desired::Clones { primaries: 1, ..Default::default() });
    let mut node = TestNode::running(&all);
    node.order(Action::Promote, None, 1).unwrap();
    node.finish_all_calls();
    follower.name = group("app");
    follower.policy.runs_with = vec![model::desired::Target { group: group("web"), primary: true }];
    all.groups.push(follower);
    let held = [(group("web"), Generation(1)), (group("app"), Generation(2))].into();
    node.runner.apply_revision(node.clock, Revision(3), &all.into(), held, BTreeSet::new());
    node.heartbeat(3);
    assert_eq!(node.finish_call(&Outcome::not_running()), "probe disk");

    node.order_demotion(false);
    let start = Order { group: group("app"), ..order_for_web(Action::Start, Some("disk"), 2) };
    let refusal = node.runner.execute_order(node.clock, &start).unwrap_err();
    assert_eq!(refusal.to_string(), "the primary of web is being demoted");
    node.finish_all_calls();
    node.runner.execute_order(node.clock, &start).unwrap();
}
