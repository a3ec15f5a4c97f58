//! Tests when a node may open a gate and when it must close one.

use super::*;
use crate::testing::{DEFAULT_CONFIG, at, group_generation, ms};
use test_support::assert_panics;

const NODE: NodeId = NodeId(2);
const INCARNATION: Incarnation = Incarnation([1; 8]);

/// The leader's clock is 50 s ahead of the node's.
fn grant(request: LeaseRequest, as_of: u64, arrived_ms: u64) -> LeaseGrant {
    let clock_ns = (50_000 + arrived_ms) * 1_000_000;
    let as_of = Revision(as_of);
    LeaseGrant { request, leader: NodeId(1), as_of, lease_ns: 1_400_000_000, clock_ns }
}

struct Node(LeaseHolder);

impl Node {
    fn new() -> Self {
        Self(LeaseHolder::new(NODE, INCARNATION, Settings::new(DEFAULT_CONFIG).unwrap()))
    }

    fn apply(&mut self, revision: u64, owned: &[GroupGeneration]) {
        let owned = owned.iter().map(|ownership| (ownership.group.clone(), ownership.generation)).collect();
        self.0.apply_ownerships(Revision(revision), owned);
    }

    /// Sends a request and processes its grant 5 ms later.
    fn renew(&mut self, now_ms: u64, as_of: u64) -> GrantOutcome {
        let request = self.0.create_request(at(now_ms));
        self.0.handle_grant(at(now_ms + 5), &grant(request, as_of, now_ms + 2))
    }
}

/// Returns a node that owns `web` in generation 7 and opened it at 1,005 ms, with a lease until 2,400 ms.
fn running_node() -> Node {
    let mut node = Node::new();
    node.apply(20, &[group_generation("web", 7)]);
    node.renew(1_000, 20);
    assert_eq!(node.0.open(at(1_005), &group_generation("web", 7)), Ok(at(2_400)));
    node
}

#[test]
fn lease_starts_before_request_is_sent() {
    let mut node = Node::new();
    node.apply(20, &[]);
    let request = node.0.create_request(at(1_000));
    let granted = node.0.handle_grant(at(1_900), &grant(request, 20, 1_500));
    assert_eq!(granted, GrantOutcome::ValidUntil(at(2_400)));
    assert_eq!(node.0.remaining(at(2_000)), ms(400));
    assert_eq!(node.0.remaining(at(3_000)), ms(0));
}

#[test]
fn open_requires_valid_lease() {
    let mut node = Node::new();
    node.apply(20, &[group_generation("web", 7)]);
    let refused = node.0.open(at(1_000), &group_generation("web", 7)).unwrap_err();
    assert_eq!(
        refused,
        GateOpenError::NotOwned(group_generation("web", 7)),
        "the applied state may be stale"
    );
    node.renew(1_000, 20);
    let refused = node.0.open(at(2_400), &group_generation("web", 7)).unwrap_err();
    assert_eq!(
        refused,
        GateOpenError::NoLease(group_generation("web", 7)),
        "the lease is invalid at its deadline"
    );
    assert_eq!(
        refused.to_string(),
        "cannot start web in generation 7: this node has no valid lease, and a lease requires a leader with a quorum"
    );
}

#[test]
fn open_requires_ownership_of_generation() {
    let mut node = running_node();
    for other in [group_generation("db", 1), group_generation("web", 6), group_generation("web", 8)] {
        assert_eq!(node.0.open(at(1_010), &other), Err(GateOpenError::NotOwned(other)));
    }
    assert_eq!(node.0.open(at(1_010), &group_generation("web", 7)), Ok(at(2_400)), "opening is idempotent");
}

#[test]
fn renewal_extends_open_gates() {
    let mut node = running_node();
    node.renew(1_100, 20);
    assert_eq!(node.0.extend_deadlines(at(1_105)), [(group_generation("web", 7), at(2_500))]);
    assert_eq!(node.0.mark_for_closing(at(2_499)), []);
    assert_eq!(node.0.mark_for_closing(at(2_500)), [group_generation("web", 7)]);
}

#[test]
fn late_repeated_and_reordered_grants_are_harmless() {
    let mut node = running_node();
    let (second, third) = (node.0.create_request(at(1_100)), node.0.create_request(at(1_200)));
    let (second, third) = (grant(second, 20, 1_102), grant(third, 20, 1_202));
    assert_eq!(node.0.handle_grant(at(1_205), &third), GrantOutcome::ValidUntil(at(2_600)));
    assert_eq!(node.0.handle_grant(at(1_206), &second), GrantOutcome::Ignored);
    assert_eq!(node.0.handle_grant(at(1_207), &third), GrantOutcome::Ignored);
    assert_eq!(node.0.extend_deadlines(at(1_300)), [(group_generation("web", 7), at(2_600))]);
    let fourth = node.0.create_request(at(1_300));
    assert_eq!(
        node.0.handle_grant(at(2_700), &grant(fourth, 20, 1_302)),
        GrantOutcome::Ignored,
        "the lease expired before the grant arrived"
    );
}

#[test]
fn grant_for_other_incarnation_or_node_is_ignored() {
    let mut node = running_node();
    let mut request = node.0.create_request(at(1_100));
    request.incarnation = Incarnation([9; 8]);
    assert_eq!(node.0.handle_grant(at(1_105), &grant(request, 20, 1_102)), GrantOutcome::Ignored);
    let other = LeaseRequest { node: NodeId(3), incarnation: INCARNATION, ..request };
    assert_eq!(node.0.handle_grant(at(1_105), &grant(other, 20, 1_102)), GrantOutcome::Ignored);
}

#[test]
fn grant_is_deferred_until_its_revision_is_applied() {
    let mut node = running_node();
    assert_eq!(node.renew(1_100, 21), GrantOutcome::AwaitsRevision(Revision(21)));
    assert_eq!(node.renew(1_200, 22), GrantOutcome::AwaitsRevision(Revision(22)));
    assert_eq!(
        node.0.extend_deadlines(at(1_210)),
        [(group_generation("web", 7), at(2_400))],
        "the old lease still applies"
    );
    node.apply(21, &[group_generation("web", 7)]);
    assert_eq!(node.0.extend_deadlines(at(1_220)), [(group_generation("web", 7), at(2_500))]);
    node.apply(22, &[]);
    assert_eq!(node.0.extend_deadlines(at(1_230)), [], "the node has a lease but owns no group");
    assert_eq!(node.0.remaining(at(1_230)), ms(1_370));
}

#[test]
fn revoked_group_is_closed_despite_valid_lease() {
    let mut node = running_node();
    node.apply(21, &[]);
    assert_eq!(node.0.mark_for_closing(at(1_100)), [group_generation("web", 7)]);
    assert_eq!(node.0.extend_deadlines(at(1_100)), []);
    assert_eq!(node.0.overdue_ownerships(at(1_100)).count(), 0, "the watchdog may be fed until the deadline");
    assert_eq!(node.0.overdue_ownerships(at(2_400)).collect::<Vec<_>>(), [&group_generation("web", 7)]);
    node.0.confirm_closed(&group_generation("web", 7));
    assert_eq!(node.0.mark_for_closing(at(2_400)), []);
    assert_eq!(node.0.overdue_ownerships(at(2_400)).count(), 0);
}

#[test]
fn new_ownership_needs_no_new_grant() {
    let mut node = running_node();
    node.apply(21, &[group_generation("web", 7), group_generation("db", 1)]);
    assert_eq!(node.0.open(at(1_100), &group_generation("db", 1)), Ok(at(2_400)));
}

#[test]
fn stale_state_does_not_restore_ownership() {
    let mut node = running_node();
    node.apply(21, &[]);
    node.apply(20, &[group_generation("web", 7)]);
    assert_eq!(node.0.mark_for_closing(at(1_100)), [group_generation("web", 7)]);
}

#[test]
fn expired_gate_must_be_closed_before_reopening() {
    let mut node = running_node();
    assert_eq!(node.renew(2_500, 20), GrantOutcome::ValidUntil(at(3_900)));
    assert_eq!(node.0.extend_deadlines(at(2_510)), [], "an expired gate is not extended");
    let requested = group_generation("web", 7);
    let refused = GateOpenError::NotClosed { requested: requested.clone(), first: requested.clone() };
    assert_eq!(node.0.open(at(2_510), &requested), Err(refused));
    assert_eq!(node.0.mark_for_closing(at(2_510)), [group_generation("web", 7)]);
    node.0.confirm_closed(&requested);
    assert_eq!(node.0.open(at(2_520), &requested), Ok(at(3_900)));
}

#[test]
fn new_generation_waits_until_old_one_is_closed() {
    let mut node = running_node();
    node.apply(22, &[group_generation("web", 8)]);
    let refused = node.0.open(at(1_100), &group_generation("web", 8)).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "cannot start web in generation 8: web in generation 7 must be stopped first"
    );
    assert_eq!(node.0.mark_for_closing(at(1_100)), [group_generation("web", 7)]);
    node.0.confirm_closed(&group_generation("web", 7));
    assert_eq!(node.0.open(at(1_110), &group_generation("web", 8)), Ok(at(2_400)));
}

#[test]
fn adopted_gate_is_extended_only_by_grant_for_new_incarnation() {
    let mut node = Node::new();
    node.apply(19, &[]);
    node.0.adopt_gate(at(1_500), group_generation("web", 7), at(2_400));
    node.0.adopt_gate(at(1_500), group_generation("db", 1), at(2_400));
    assert_eq!(node.0.mark_for_closing(at(1_510)), [], "the applied state may be stale");
    assert_eq!(node.0.extend_deadlines(at(1_510)), []);
    assert_eq!(node.renew(1_520, 20), GrantOutcome::AwaitsRevision(Revision(20)));
    node.apply(20, &[group_generation("web", 7), group_generation("db", 2)]);
    assert_eq!(node.0.extend_deadlines(at(1_530)), [(group_generation("web", 7), at(2_920))]);
    assert_eq!(
        node.0.mark_for_closing(at(1_530)),
        [group_generation("db", 1)],
        "the adopted generation is no longer owned"
    );
}

#[test]
fn adopted_gate_is_not_extended_while_an_older_generation_is_closing() {
    let mut node = Node::new();
    let (older, newer) = (group_generation("db", 1), group_generation("db", 2));
    node.0.adopt_gate(at(1_500), older.clone(), at(2_400));
    node.0.adopt_gate(at(1_510), newer.clone(), at(2_400));
    node.apply(20, std::slice::from_ref(&newer));
    node.renew(1_520, 20);
    assert_eq!(node.0.extend_deadlines(at(1_530)), []);
    node.0.confirm_closed(&older);
    assert_eq!(node.0.extend_deadlines(at(1_540)), [(newer, at(2_920))]);
}

#[test]
fn adopted_gate_expires_at_its_deadline() {
    let mut node = Node::new();
    node.0.adopt_gate(at(1_500), group_generation("web", 7), at(2_400));
    assert_eq!(node.0.mark_for_closing(at(2_400)), [group_generation("web", 7)]);
}

#[test]
fn adopted_gate_with_implausible_deadline_is_closed() {
    let mut node = Node::new();
    node.0.adopt_gate(at(70_000), group_generation("past", 1), at(69_000));
    node.0.adopt_gate(at(70_000), group_generation("nonsense", 1), at(131_000));
    node.0.adopt_gate(at(70_000), group_generation("web", 1), at(71_000));
    assert_eq!(
        node.0.mark_for_closing(at(70_000)),
        [group_generation("nonsense", 1), group_generation("past", 1)]
    );
}

#[test]
fn clock_pause_closes_all_gates() {
    let mut node = running_node();
    let request = node.0.create_request(at(1_100));
    // The leader's clock advanced 800 ms more than the local clock.
    let GrantOutcome::Paused(paused) = node.0.handle_grant(at(1_105), &grant(request, 20, 1_902)) else {
        panic!("the pause was not detected")
    };
    assert!(paused > ms(790) && paused <= ms(800), "{paused:?}");
    assert_eq!(node.0.mark_for_closing(at(1_105)), [group_generation("web", 7)]);
    assert_eq!(node.0.extend_deadlines(at(1_105)), []);
    assert_eq!(node.0.remaining(at(1_105)), ms(0));
    assert_eq!(node.0.overdue_ownerships(at(1_105)).count(), 1);
    assert!(node.0.open(at(1_105), &group_generation("web", 7)).is_err());
    node.0.confirm_closed(&group_generation("web", 7));
    let request = node.0.create_request(at(1_200));
    assert_eq!(
        node.0.handle_grant(at(1_205), &grant(request, 20, 2_002)),
        GrantOutcome::ValidUntil(at(2_600))
    );
    assert_eq!(
        node.0.open(at(1_205), &group_generation("web", 7)),
        Ok(at(2_600)),
        "a lease after the pause is valid"
    );
}

#[test]
fn grants_for_requests_before_pause_are_ignored() {
    let mut node = running_node();
    let (first, second) = (node.0.create_request(at(1_100)), node.0.create_request(at(1_101)));
    assert!(matches!(node.0.handle_grant(at(1_105), &grant(first, 20, 1_902)), GrantOutcome::Paused(_)));
    assert_eq!(node.0.handle_grant(at(1_106), &grant(second, 20, 1_903)), GrantOutcome::Ignored);
}

#[test]
fn pause_below_assumed_limit_is_tolerated() {
    let mut node = running_node();
    let config = crate::LeaseConfig { assume_pause_below: Some(ms(1_000)), ..DEFAULT_CONFIG };
    node.0.set_settings(Settings::new(config).unwrap());
    let request = node.0.create_request(at(1_100));
    assert_eq!(
        node.0.handle_grant(at(1_105), &grant(request, 20, 1_902)),
        GrantOutcome::ValidUntil(at(2_500))
    );
}

#[test]
fn unanswered_requests_are_discarded() {
    let mut node = running_node();
    for second in 2..1_000 {
        node.0.create_request(at(second * 1_000));
    }
    assert!(node.0.outstanding_requests.len() <= 61);
}

#[test]
fn grant_is_capped_at_maximum_lease() {
    let mut node = running_node();
    let request = node.0.create_request(at(1_100));
    let endless = LeaseGrant { lease_ns: u64::MAX, ..grant(request, 20, 1_102) };
    assert_eq!(node.0.handle_grant(at(1_105), &endless), GrantOutcome::ValidUntil(at(61_100)));
}

#[test]
fn extension_of_expired_or_closing_gate_panics() {
    let extend = |state, now_ms| OpenGate { deadline: at(2_400), state }.extend_to(at(now_ms), at(3_000));
    assert_eq!(extend(GateState::Open, 2_399), at(3_000));
    assert_panics("an expired gate", || extend(GateState::Open, 2_400));
    assert_panics("a closing gate", || extend(GateState::Closing, 2_000));
}

#[test]
fn corrupted_state_is_detected_at_the_next_input() {
    let request_after = |corrupt: fn(&mut LeaseHolder)| {
        let mut holder = running_node().0;
        corrupt(&mut holder);
        holder.create_request(at(1_100))
    };
    assert_panics("never reused", || {
        request_after(|holder| holder.outstanding_requests = [(9, at(0))].into())
    });
    assert_panics("deferred", || request_after(|holder| holder.deferred_grants.push((Revision(20), at(0)))));
    assert_panics("applied ownerships", || request_after(|holder| holder.owned = None));
}

#[test]
fn lease_change_that_contradicts_the_outcome_is_detected() {
    let holder = running_node().0;
    let check = |previous_ms, outcome| holder.assert_lease_change(at(1_100), Some(at(previous_ms)), outcome);
    assert_panics("never shortens", || check(2_500, GrantOutcome::ValidUntil(at(2_400))));
    assert_panics("only a valid grant", || check(2_300, GrantOutcome::AwaitsRevision(Revision(21))));
    assert_panics("a clock pause", || check(2_400, GrantOutcome::Paused(ms(500))));
}
