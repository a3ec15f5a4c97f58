//! Computes the takeover wait: how long the leader waits before another node may start a revoked group.
//!
//! | Symbol | Meaning |
//! |---|---|
//! | D | takeover wait |
//! | L | lease duration |
//! | ρ | maximum clock drift |
//! | ε | maximum time for which an effect, such as a packet, stays in flight |
//! | W, δ | watchdog timeout and granularity |
//! | X | `assume_below` of the stall policy |
//! | P | `assume_pause_below` |
//!
//! The leader measures D on its own clock, from the arrival of the last request that it granted. The holder measures L
//! on its own clock, from an earlier point in time: just before it sent that request.
//!
//! ```text
//! gate (absolute deadline)    D ≥ (1+ρ) · [  L/(1−ρ)                + ε ]
//! gate (nftables)             D ≥ (1+ρ) · [ 2L/(1−ρ)                + ε ]
//! process, with a watchdog    D ≥ (1+ρ) · [  L/(1−ρ) + 3(W+δ)/(1−ρ) + ε ]
//! process, by assumption      D ≥ (1+ρ) · [  L/(1−ρ) + 2X/(1−ρ)     + ε ]
//! during a daemon restart     as above, with  L + G  for L, where G is the restart grace period
//! on a virtual machine        as above, with  + P  inside the brackets
//! reservation                 as for a gate with an absolute deadline
//! not exclusive               D ≥ 0
//! all other cases             no automatic takeover
//! ```
//!
//! W counts three times. The daemon can stall between checking its lease and feeding the watchdog, and can then be
//! killed. That closes the device, and the kernel feeds a watchdog once more if it is closed without being disarmed.
//!
//! The arithmetic uses whole nanoseconds and every division rounds up, so the wait is never too short. The wait of a
//! group is the maximum over its resources.
//!
//! The wait depends on the protection that the *holder* last recorded in the cluster database, because the holder is
//! unreachable when the wait is needed. A node that loses a gate must record that before it continues without it.
//!
//! Each bound stores its terms and is computed from them, so `explain` prints the formula that is actually used.

mod formatting;
mod remedies;

pub use remedies::Remedy;

use crate::settings::{LeaseConfig, Settings, Watchdog};
use model::ResourceName;
use model::desired::{Exclusive, StallPolicy};
use std::time::Duration;

/// The mechanism on the holder that prevents a resource from having any effect after the lease expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Enforcement {
    /// A gate that the kernel closes at an absolute deadline (eBPF).
    Gate,
    /// An nftables gate, whose set elements have relative timeouts. A write that opens or renews the gate is rejected
    /// if it reaches the kernel more than one lease after it was decided.
    NftablesGate,
    /// A disk reservation, which the new owner preempts before any other access. The holder has committed that it does
    /// not register again.
    Reservation,
    /// No mechanism.
    None,
}

/// The properties of a resource that determine its takeover wait.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProtectionNeed {
    /// The resource that needs the protection.
    pub resource: ResourceName,
    /// The kind of exclusivity that the resource requires.
    pub exclusive: Exclusive,
    /// The mechanism that is in place for the resource on its node.
    pub enforcement: Enforcement,
}

/// The properties of the holder that affect the takeover wait of all its resources.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FencingCapabilities {
    /// The node's watchdog, if one is armed.
    pub watchdog: Option<Watchdog>,
    /// Whether the node is a virtual machine, whose clocks the hypervisor can stop.
    pub guest: bool,
}

/// The protection that the takeover wait of a resource relies on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protection {
    /// The eBPF gate blocks the resource at its absolute deadline.
    Gate,
    /// The nftables gate blocks the resource when its set elements time out.
    NftablesGate,
    /// The watchdog resets the node.
    Watchdog(Watchdog),
    /// The administrator asserts that no node stalls for longer than this.
    StallAssumption(Duration),
    /// The new owner preempts the disk reservation.
    Reservation,
    /// The resource may safely run on two nodes at once.
    NotNeeded,
    /// The resource is unprotected, for this reason.
    None(MissingProtection),
}

/// A takeover wait. `Never` compares greater than every finite wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// The takeover is safe this long after the last renewal.
    For(Duration),
    /// No wait is long enough: the node must be confirmed down, or must release the group itself.
    Never(MissingProtection),
}

/// The reason why an automatic takeover is never safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MissingProtection {
    /// The node is a virtual machine, and `assume_pause_below` is not set.
    PauseLimit,
    /// Nothing stops the resource's processes on a stalled node.
    Enforcement,
    /// The resource's data is on the node's local disk.
    SharedData,
}

/// The quantity that a term of the formula represents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TermKind {
    /// The lease (L).
    Lease,
    /// The grace period of a daemon restart (G).
    RestartGrace,
    /// The watchdog timeout plus its granularity (W+δ).
    Watchdog,
    /// `assume_below` (X).
    Stall,
    /// `assume_pause_below` (P).
    Pause,
    /// The maximum time for which an effect stays in flight (ε).
    InFlight,
}

/// One term of the formula for a takeover wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BoundTerm {
    /// The quantity that the term represents.
    pub kind: TermKind,
    /// The multiplier of the duration.
    pub factor: u32,
    /// The duration before multiplication.
    pub duration: Duration,
    /// Whether the holder's clock measures the duration. That clock may run slow, so the term is divided by (1−ρ).
    pub on_holder_clock: bool,
}

/// The takeover wait of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceBound {
    /// The resource that the bound is for.
    pub resource: ResourceName,
    /// The protection that the wait relies on.
    pub protection: Protection,
    /// The terms from which `wait` is computed. Empty if the wait is zero or unbounded.
    pub terms: Vec<BoundTerm>,
    /// The required wait.
    pub wait: Wait,
    /// Changes that would shorten the wait, most effective first.
    pub remedies: Vec<Remedy>,
    /// The reason why the resource's process gate is insufficient, if it has one.
    pub gate_gap: Option<String>,
}

/// The takeover wait of a group: the maximum over its resources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bound {
    /// The bound of each resource, in input order.
    pub resources: Vec<ResourceBound>,
    drift_ppm: u32,
}

impl Bound {
    /// Computes the bound for a group with the given resources on a node with the given capabilities.
    pub fn new(settings: &Settings, capabilities: FencingCapabilities, needs: &[ProtectionNeed]) -> Self {
        let config = settings.config();
        let resources = needs.iter().map(|need| compute_resource_bound(config, capabilities, need)).collect();
        Self { resources, drift_ppm: config.drift_ppm }
    }

    /// Extends the bound for an instance whose deadlines may exceed the lease by `grace`.
    #[must_use]
    pub fn with_restart_grace(mut self, grace: Duration) -> Self {
        for resource in &mut self.resources {
            if let Some(lease) = resource.terms.iter().find(|term| term.kind == TermKind::Lease) {
                resource.terms.push(BoundTerm { kind: TermKind::RestartGrace, duration: grace, ..*lease });
                resource.wait = Wait::For(evaluate_terms(&resource.terms, self.drift_ppm));
            }
        }
        self
    }

    /// Returns the takeover wait of the group.
    pub fn takeover_wait(&self) -> Wait {
        self.decisive_resource().map_or(Wait::For(Duration::ZERO), |resource| resource.wait)
    }

    /// Returns the first resource with the longest wait, or `None` if no resource requires a wait.
    pub fn decisive_resource(&self) -> Option<&ResourceBound> {
        let waited_for = |resource: &&ResourceBound| resource.wait > Wait::For(Duration::ZERO);
        self.resources.iter().filter(waited_for).rev().max_by_key(|resource| resource.wait)
    }
}

fn compute_resource_bound(
    config: &LeaseConfig,
    capabilities: FencingCapabilities,
    need: &ProtectionNeed,
) -> ResourceBound {
    let protection = select_protection(config, capabilities, need);
    let terms = build_terms(config, capabilities, protection);
    let wait = match protection {
        Protection::None(lack) => Wait::Never(lack),
        _ => Wait::For(evaluate_terms(&terms, config.drift_ppm)),
    };
    let shorter = remedies::possible_remedies(protection, capabilities, need);
    ResourceBound {
        resource: need.resource.clone(),
        protection,
        terms,
        wait,
        remedies: shorter,
        gate_gap: None,
    }
}

fn select_protection(
    config: &LeaseConfig,
    capabilities: FencingCapabilities,
    need: &ProtectionNeed,
) -> Protection {
    let gate = match (need.exclusive, need.enforcement) {
        (Exclusive::None, _) => return Protection::NotNeeded,
        (_, Enforcement::Reservation) => return Protection::Reservation,
        (Exclusive::Gate, Enforcement::Gate) => Some(Protection::Gate),
        (Exclusive::Gate, Enforcement::NftablesGate) => Some(Protection::NftablesGate),
        _ => None,
    };
    // A hypervisor pause stops the clock of the gate and that of an emulated watchdog.
    let by_clock = gate.or(capabilities.watchdog.map(Protection::Watchdog));
    let pauses_known = !capabilities.guest || config.assume_pause_below.is_some();
    match (by_clock, config.stall_policy) {
        (Some(protection), _) if pauses_known => protection,
        // `assume_below` covers every cause of a stall, including a hypervisor pause.
        (_, StallPolicy::AssumeBelow(stall)) => Protection::StallAssumption(stall),
        (Some(_), StallPolicy::Strict) => Protection::None(MissingProtection::PauseLimit),
        (None, StallPolicy::Strict) => Protection::None(MissingProtection::Enforcement),
    }
}

fn build_terms(
    config: &LeaseConfig,
    capabilities: FencingCapabilities,
    protection: Protection,
) -> Vec<BoundTerm> {
    let by_holder = |counted, times, span| BoundTerm {
        kind: counted,
        factor: times,
        duration: span,
        on_holder_clock: true,
    };
    let lease = |times| by_holder(TermKind::Lease, times, config.lease);
    let mut terms = match protection {
        // Waiting for the lease lets an owner that is only partitioned stop before its writes begin to fail.
        Protection::Gate | Protection::Reservation => vec![lease(1)],
        Protection::NftablesGate => vec![lease(2)],
        Protection::Watchdog(watchdog) => {
            let span = watchdog.timeout.saturating_add(watchdog.granularity);
            vec![lease(1), by_holder(TermKind::Watchdog, 3, span)]
        }
        Protection::StallAssumption(stall) => vec![lease(1), by_holder(TermKind::Stall, 2, stall)],
        Protection::NotNeeded | Protection::None(_) => return Vec::new(),
    };
    let in_real_time =
        |counted, span| BoundTerm { kind: counted, factor: 1, duration: span, on_holder_clock: false };
    if let Some(pause) = config.assume_pause_below.filter(|_| capabilities.guest) {
        terms.push(in_real_time(TermKind::Pause, pause));
    }
    terms.push(in_real_time(TermKind::InFlight, config.in_flight));
    terms
}

/// Evaluates `(1+ρ) · [ Σ terms on the holder's clock / (1−ρ) + Σ terms in real time ]`. Each division rounds up.
fn evaluate_terms(terms: &[BoundTerm], drift_ppm: u32) -> Duration {
    const MILLION: u128 = 1_000_000;
    let drift = u128::from(drift_ppm);
    let total = |by_holder| -> u128 {
        let counted = terms.iter().filter(|term| term.on_holder_clock == by_holder);
        counted.map(|term| term.duration.as_nanos() * u128::from(term.factor)).sum()
    };
    let real_ns = (total(true) * MILLION).div_ceil(MILLION - drift) + total(false);
    let ns = (real_ns * (MILLION + drift)).div_ceil(MILLION);
    // Saturate if the seconds overflow `u64`, which is more than 500 billion years.
    u64::try_from(ns / 1_000_000_000).map_or(Duration::MAX, |secs| {
        Duration::new(secs, u32::try_from(ns % 1_000_000_000).unwrap_or_default())
    })
}

#[cfg(test)]
mod tests;
