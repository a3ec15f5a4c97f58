//! Tests the inequality of each protection, and the fallbacks between protections.

use super::*;
use crate::testing::{DEFAULT_CONFIG, ms};

const NS: Duration = Duration::from_nanos(1);

fn settings(config: LeaseConfig) -> Settings {
    Settings::new(config).unwrap()
}

fn need(exclusive: Exclusive, guard: Enforcement) -> ProtectionNeed {
    ProtectionNeed { resource: "ip".parse().unwrap(), exclusive, enforcement: guard }
}

fn bound(
    config: LeaseConfig,
    capabilities: FencingCapabilities,
    exclusive: Exclusive,
    guard: Enforcement,
) -> ResourceBound {
    Bound::new(&settings(config), capabilities, &[need(exclusive, guard)]).resources.remove(0)
}

const GUEST: FencingCapabilities = FencingCapabilities { watchdog: None, guest: true };

fn with_watchdog() -> FencingCapabilities {
    FencingCapabilities {
        watchdog: Some(settings(DEFAULT_CONFIG).validate_watchdog(ms(10_000), ms(1_000)).unwrap()),
        guest: false,
    }
}

/// Asserts that the wait is the smallest whole number of nanoseconds that is at least
/// `(1+ρ) · [ by_holder/(1−ρ) + in_true ]`, with ρ = 0.001. The inequality is multiplied out to avoid division:
/// `wait · 1000 · 999 ≥ 1001 · [ by_holder · 1000 + in_true · 999 ]`. Rounding the inner division up may add one
/// nanosecond.
fn assert_minimal_wait(found: &ResourceBound, protection: Protection, by_holder_ms: u128, in_true_ms: u128) {
    assert_eq!(found.protection, protection);
    let Wait::For(wait) = found.wait else { panic!("{:?}", found.wait) };
    let needed = 1_001 * (by_holder_ms * 1_000_000 * 1_000 + in_true_ms * 1_000_000 * 999);
    let scaled = |wait: Duration| wait.as_nanos() * 1_000 * 999;
    assert!(scaled(wait) >= needed, "{wait:?} is too short");
    assert!(scaled(wait - 2 * NS) < needed, "{wait:?} is longer than necessary");
}

#[test]
fn each_protection_satisfies_its_inequality() {
    let of = |capabilities, exclusive, guard| bound(DEFAULT_CONFIG, capabilities, exclusive, guard);
    let bare = FencingCapabilities::default();
    assert_minimal_wait(&of(bare, Exclusive::Gate, Enforcement::Gate), Protection::Gate, 1_400, 50);
    assert_minimal_wait(
        &of(bare, Exclusive::Gate, Enforcement::NftablesGate),
        Protection::NftablesGate,
        2_800,
        50,
    );
    let watchdog = with_watchdog().watchdog.unwrap();
    assert_minimal_wait(
        &of(with_watchdog(), Exclusive::Process, Enforcement::None),
        Protection::Watchdog(watchdog),
        34_400,
        50,
    );
    let assume = LeaseConfig { stall_policy: StallPolicy::AssumeBelow(ms(10_000)), ..DEFAULT_CONFIG };
    let found = bound(assume, bare, Exclusive::Process, Enforcement::None);
    assert_minimal_wait(&found, Protection::StallAssumption(ms(10_000)), 21_400, 50);
}

#[test]
fn default_profile_waits_1453_ms_for_virtual_ip() {
    let found = bound(DEFAULT_CONFIG, FencingCapabilities::default(), Exclusive::Gate, Enforcement::Gate);
    assert_eq!(found.wait, Wait::For(Duration::from_nanos(1_452_852_804)));
}

#[test]
fn non_exclusive_resource_needs_no_wait() {
    let found = bound(DEFAULT_CONFIG, GUEST, Exclusive::None, Enforcement::None);
    assert_eq!((found.protection, found.wait), (Protection::NotNeeded, Wait::For(Duration::ZERO)));
    assert!(found.terms.is_empty() && found.remedies.is_empty());
}

#[test]
fn reserved_disk_waits_for_the_lease_even_with_a_watchdog() {
    let found = bound(DEFAULT_CONFIG, with_watchdog(), Exclusive::Process, Enforcement::Reservation);
    assert_minimal_wait(&found, Protection::Reservation, 1_400, 50);
}

#[test]
fn strict_policy_forbids_takeover_without_protection() {
    let found = bound(DEFAULT_CONFIG, FencingCapabilities::default(), Exclusive::Process, Enforcement::None);
    assert_eq!(found.wait, Wait::Never(MissingProtection::Enforcement));
    assert_eq!(
        found.remedies,
        [Remedy::DeclareGate, Remedy::Watchdog, Remedy::StallPolicy, Remedy::Fence],
        "the remedies are listed"
    );
}

#[test]
fn process_bound_applies_if_node_has_no_gate() {
    let found = bound(DEFAULT_CONFIG, FencingCapabilities::default(), Exclusive::Gate, Enforcement::None);
    assert_eq!(found.wait, Wait::Never(MissingProtection::Enforcement));
    assert_eq!(found.remedies[0], Remedy::Gate);
    let found = bound(DEFAULT_CONFIG, with_watchdog(), Exclusive::Gate, Enforcement::None);
    assert_eq!(found.protection.as_str(), "watchdog");
}

#[test]
fn undeclared_gate_is_not_relied_on() {
    let found = bound(DEFAULT_CONFIG, with_watchdog(), Exclusive::Process, Enforcement::Gate);
    assert_eq!(found.protection.as_str(), "watchdog");
}

#[test]
fn guest_needs_pause_limit_for_gate_and_watchdog() {
    let guest = FencingCapabilities { guest: true, ..with_watchdog() };
    for (capabilities, exclusive, guard) in [
        (GUEST, Exclusive::Gate, Enforcement::Gate),
        (GUEST, Exclusive::Gate, Enforcement::NftablesGate),
        (guest, Exclusive::Process, Enforcement::None),
    ] {
        let found = bound(DEFAULT_CONFIG, capabilities, exclusive, guard);
        assert_eq!(found.wait, Wait::Never(MissingProtection::PauseLimit));
        assert_eq!(found.remedies, [Remedy::PauseLimit, Remedy::Fence]);
    }
    let limited = LeaseConfig { assume_pause_below: Some(ms(2_000)), ..DEFAULT_CONFIG };
    assert_minimal_wait(
        &bound(limited, GUEST, Exclusive::Gate, Enforcement::Gate),
        Protection::Gate,
        1_400,
        2_050,
    );
    let found = bound(limited, guest, Exclusive::Process, Enforcement::None);
    assert_minimal_wait(&found, Protection::Watchdog(guest.watchdog.unwrap()), 34_400, 2_050);
    assert_minimal_wait(
        &bound(limited, FencingCapabilities::default(), Exclusive::Gate, Enforcement::Gate),
        Protection::Gate,
        1_400,
        50,
    );
}

#[test]
fn stall_assumption_replaces_gate_on_guest() {
    let assume = LeaseConfig { stall_policy: StallPolicy::AssumeBelow(ms(3_000)), ..DEFAULT_CONFIG };
    let found = bound(assume, GUEST, Exclusive::Gate, Enforcement::Gate);
    assert_minimal_wait(&found, Protection::StallAssumption(ms(3_000)), 7_400, 50);
}

#[test]
fn group_wait_is_maximum_over_resources() {
    let group = |needs: &[ProtectionNeed]| Bound::new(&settings(DEFAULT_CONFIG), with_watchdog(), needs);
    let gate = need(Exclusive::Gate, Enforcement::Gate);
    let both = group(&[
        need(Exclusive::None, Enforcement::None),
        gate.clone(),
        need(Exclusive::Process, Enforcement::None),
    ]);
    assert_eq!(both.takeover_wait(), both.resources[2].wait);
    assert_eq!(both.decisive_resource(), Some(&both.resources[2]));
    let equals = group(&[gate.clone(), gate]);
    assert!(std::ptr::eq(equals.decisive_resource().unwrap(), &raw const equals.resources[0]));
    let nothing = group(&[need(Exclusive::None, Enforcement::None)]);
    assert_eq!((nothing.takeover_wait(), nothing.decisive_resource()), (Wait::For(Duration::ZERO), None));
    assert_eq!(group(&[]).takeover_wait(), Wait::For(Duration::ZERO));
    assert!(
        Wait::Never(MissingProtection::PauseLimit) > Wait::For(Duration::MAX),
        "`Never` is the longest wait"
    );
}

#[test]
fn display_shows_protection_formula_and_remedies() {
    let needs = [need(Exclusive::Gate, Enforcement::Gate), need(Exclusive::None, Enforcement::None)];
    let text = Bound::new(&settings(DEFAULT_CONFIG), FencingCapabilities::default(), &needs).to_string();
    assert_eq!(
        text,
        "another node can take over after 1.5 s\n  \
         ip: takeover after 1.5 s; the kernel closes its gate when the lease expires\n    \
         (1 + 0.001) × [ (1.4 s lease) / (1 − 0.001) + 50 ms in flight ] = 1.453 s\n    \
         shorter with a fence device (a confirmed fence ends the wait)\n    \
         shorter with a profile that has a shorter lease\n  \
         ip: immediate takeover; the resource can safely run on two nodes at once"
    );
    let text = Bound::new(
        &settings(DEFAULT_CONFIG),
        with_watchdog(),
        &[need(Exclusive::Process, Enforcement::None)],
    )
    .to_string();
    assert!(text.contains("(1.4 s lease + 3 × 11 s watchdog) / (1 − 0.001) + 50 ms in flight"), "{text}");
    let text = Bound::new(&settings(DEFAULT_CONFIG), GUEST, &needs[..1]).to_string();
    assert!(text.starts_with("the group is not taken over automatically\n"), "{text}");
    assert!(text.contains("ip: no automatic takeover, because the node is a virtual machine"), "{text}");
    assert!(text.contains("automatic with `assume_pause_below"), "{text}");
}

#[test]
fn huge_durations_saturate() {
    let huge = LeaseConfig { stall_policy: StallPolicy::AssumeBelow(Duration::MAX), ..DEFAULT_CONFIG };
    let found = bound(huge, FencingCapabilities::default(), Exclusive::Process, Enforcement::None);
    assert_eq!(found.wait, Wait::For(Duration::MAX));
}
