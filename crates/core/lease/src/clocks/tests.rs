//! Tests how clock jumps and delayed heartbeats affect the confirmation of a wait.

use super::*;
use test_support::assert_panics;

const OTHER: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);
const INCARNATION: Incarnation = Incarnation([1; 8]);
const WAIT: Duration = Duration::from_millis(1_500);

fn ms(ms: u64) -> Moment {
    Moment(Duration::from_millis(ms))
}

/// Delivers a heartbeat every 100 ms. The peer's clock is 5 s ahead, and the transit time is 1 ms.
fn deliver_heartbeats(clocks: &mut PeerClocks, node: NodeId, from: u64, until: u64) {
    for at in (from..until).step_by(100) {
        clocks.record_heartbeat(ms(at + 1), node, INCARNATION, ms(at + 5_000));
    }
}

#[test]
fn first_heartbeat_after_wait_confirms_it() {
    let mut clocks = PeerClocks::default();
    deliver_heartbeats(&mut clocks, OTHER, 0, 11_500);
    assert!(!clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER]), "the last heartbeat arrived before the end");
    clocks.record_heartbeat(ms(11_501), OTHER, INCARNATION, ms(16_500));
    assert!(clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER]));
}

#[test]
fn forward_jump_does_not_shorten_wait() {
    let mut clocks = PeerClocks::default();
    deliver_heartbeats(&mut clocks, OTHER, 0, 10_500);
    // At 10,500 ms the local clock jumps ahead by 10 s.
    let after = |at: u64| (ms(at + 10_001), ms(at + 5_000));
    for at in (10_500..11_500).step_by(100) {
        let (arrived, sent) = after(at);
        clocks.record_heartbeat(arrived, OTHER, INCARNATION, sent);
        assert!(!clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER]), "only {} ms have passed", at - 10_000);
    }
    let (arrived, sent) = after(11_501);
    clocks.record_heartbeat(arrived, OTHER, INCARNATION, sent);
    assert!(clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER]));
}

#[test]
fn jump_just_before_wait_delays_it_by_seconds_at_most() {
    for (jump, until) in [(2_000, 14_100), (31_536_000_000, 12_100)] {
        let mut clocks = PeerClocks::default();
        deliver_heartbeats(&mut clocks, OTHER, 0, 9_900);
        for at in (9_900..=until).step_by(100) {
            let over = clocks.confirms_elapsed(ms(jump + 10_000), Duration::from_secs(2), [OTHER]);
            assert!(!over || at > until - 100, "{jump}: {at}");
            clocks.record_heartbeat(ms(at + jump + 1), OTHER, INCARNATION, ms(at + 5_000));
        }
        assert!(clocks.confirms_elapsed(ms(jump + 10_000), Duration::from_secs(2), [OTHER]), "{jump}");
    }
}

#[test]
fn late_heartbeat_delays_confirmation_until_next_one() {
    let mut clocks = PeerClocks::default();
    deliver_heartbeats(&mut clocks, OTHER, 0, 11_500);
    clocks.record_heartbeat(ms(11_600), OTHER, INCARNATION, ms(16_300));
    assert!(
        !clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER]),
        "a delay of 300 ms is indistinguishable from a clock jump"
    );
    clocks.record_heartbeat(ms(11_601), OTHER, INCARNATION, ms(16_600));
    assert!(clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER]));
}

#[test]
fn one_peer_suffices_and_none_is_needed_if_none_is_known() {
    let mut clocks = PeerClocks::default();
    assert!(clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER, THIRD]));
    deliver_heartbeats(&mut clocks, OTHER, 0, 10_100);
    deliver_heartbeats(&mut clocks, THIRD, 0, 12_000);
    assert!(clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER, THIRD]));
    assert!(!clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER]), "a lost peer confirms nothing");
}

#[test]
fn time_before_first_heartbeat_is_not_counted() {
    let mut clocks = PeerClocks::default();
    deliver_heartbeats(&mut clocks, OTHER, 10_900, 12_000);
    assert!(!clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER]));
    deliver_heartbeats(&mut clocks, OTHER, 12_000, 13_500);
    assert!(clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER]));
    // Heartbeats of a previous incarnation are discarded too, because the peer's clock may have been reset.
    clocks.record_heartbeat(ms(13_600), OTHER, Incarnation([2; 8]), ms(100));
    assert!(!clocks.confirms_elapsed(ms(10_000), WAIT, [OTHER]));
}

#[test]
fn wait_longer_than_history_is_confirmed() {
    let mut clocks = PeerClocks::default();
    deliver_heartbeats(&mut clocks, OTHER, 0, 400_000);
    assert!(clocks.confirms_elapsed(ms(1_000), Duration::from_secs(300), [OTHER]));
    assert!(!clocks.confirms_elapsed(ms(200_000), Duration::from_secs(300), [OTHER]));
}

#[test]
fn drift_delays_confirmation_by_its_amount() {
    let mut clocks = PeerClocks::default();
    // The peer's clock is 500 ppm slower.
    for at in (0..11_600).step_by(100) {
        clocks.record_heartbeat(
            ms(at + 1),
            OTHER,
            INCARNATION,
            Moment(Duration::from_micros(at * 1_000 - at / 2)),
        );
    }
    assert!(!clocks.confirms_elapsed(ms(10_000), Duration::from_millis(1_501), [OTHER]), "drift adds 0.8 ms");
    assert!(clocks.confirms_elapsed(ms(10_000), Duration::from_millis(1_490), [OTHER]));
}

#[test]
fn report_is_credible_after_delay_but_not_after_jump() {
    let mut clocks = PeerClocks::default();
    let since = ms(9_000);
    deliver_heartbeats(&mut clocks, OTHER, 0, 10_000);
    assert!(
        !clocks.is_report_credible(OTHER, since, ms(10_000)),
        "no heartbeat has arrived since the report"
    );
    clocks.record_heartbeat(ms(10_400), OTHER, INCARNATION, ms(15_000));
    assert!(clocks.is_report_credible(OTHER, since, ms(10_000)));
    deliver_heartbeats(&mut clocks, OTHER, 10_500, 11_000);
    assert!(clocks.is_report_credible(OTHER, since, ms(10_000)));
    // The peer's clock jumps ahead by 300 ms.
    clocks.record_heartbeat(ms(11_101), OTHER, INCARNATION, ms(16_400));
    assert!(!clocks.is_report_credible(OTHER, since, ms(10_000)));
    assert!(clocks.is_report_credible(THIRD, since, ms(10_000)), "a peer without heartbeats is trusted");
}

#[test]
fn corrupted_history_is_detected() {
    let check = |corrupt: fn(&mut Peer)| {
        let mut clocks = PeerClocks::default();
        deliver_heartbeats(&mut clocks, OTHER, 0, 2_000);
        let mut peer = clocks.peers[&OTHER].clone();
        corrupt(&mut peer);
        peer.assert_invariants();
    };
    assert_panics("bounded", || check(|peer| peer.buckets = [peer.buckets[0]; BUCKETS_MAX + 1].into()));
    assert_panics("truncated", || check(|peer| peer.is_truncated = true));
    assert_panics("latest heartbeat", || check(|peer| peer.latest.ns -= 1));
    assert_panics("overlap", || check(|peer| peer.buckets.swap(0, 1)));
}
