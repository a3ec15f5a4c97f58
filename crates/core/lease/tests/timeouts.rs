//! An exhaustive model check of the nftables gate, whose timeouts are relative to the time of the write. It explores
//! every interleaving of writer steps, grants and stalls, in whole ticks. The gate must be closed two lease periods
//! after the start of the last granted lease, which is when a takeover may begin (`lease::bound`).
//!
//! The writer follows the steps of `lease_gate::nft`. To show that the check can fail, each of the writer's rules is
//! broken once and must produce a counterexample.

use std::collections::BTreeSet;

/// The lease duration in ticks.
const LEASE: u64 = 3;

/// The last tick at which a grant can arrive.
const LAST_GRANT: u64 = 3;

/// The last tick. Later than any effect of a grant.
const END: u64 = 16;

/// A mutation that breaks one rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mutation {
    None,
    /// The gate is opened without an announcement.
    NotAnnounced,
    /// The opening uses the remaining time that was computed before the announcement.
    NotReadAgain,
    /// A renewal does not require the previous element to exist.
    RenewsExpiredElement,
    /// The takeover waits for only one lease period.
    OneLease,
}

/// The writer's next step. The fields were computed earlier and may be arbitrarily stale.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Writer {
    Idle,
    /// About to write the announcement.
    Announces {
        until: u64,
        left: u64,
    },
    /// The announcement is written; about to read the clock again.
    Announced {
        until: u64,
        before: u64,
    },
    /// About to replace the announcement with the element that opens the gate.
    Opens {
        left: u64,
    },
    /// About to replace the previous element.
    Renews {
        left: u64,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    now: u64,
    /// The start of the last granted lease.
    granted: u64,
    /// The expiry time of the announcement in the kernel. `open` is that of the element that opens the gate.
    announced: u64,
    open: u64,
    writer: Writer,
    /// Whether the writer has opened the gate and not closed it.
    opened: bool,
}

impl State {
    /// Returns all successor states.
    fn successors(self, mutation: Mutation) -> Vec<Self> {
        let mut all = vec![self.step_writer(mutation)];
        if self.now < END {
            all.push(Self { now: self.now + 1, ..self });
        }
        if self.now <= LAST_GRANT {
            all.push(Self { granted: self.now, ..self });
        }
        if self.writer == Writer::Idle {
            all.push(Self { announced: 0, open: 0, opened: false, ..self });
        }
        // The writer is killed, and the next daemon adopts the gate if it is still open.
        all.push(Self { writer: Writer::Idle, opened: self.open > self.now, ..self });
        all
    }

    fn step_writer(mut self, mutation: Mutation) -> Self {
        let until = self.granted + LEASE;
        self.writer = match self.writer {
            Writer::Idle if until <= self.now => Writer::Idle,
            Writer::Idle if self.opened => Writer::Renews { left: until - self.now },
            Writer::Idle if mutation == Mutation::NotAnnounced => Writer::Opens { left: until - self.now },
            Writer::Idle => Writer::Announces { until, left: until - self.now },
            Writer::Announces { until, left } => {
                self.announced = self.now + left;
                Writer::Announced { until, before: left }
            }
            Writer::Announced { before, .. } if mutation == Mutation::NotReadAgain => {
                Writer::Opens { left: before }
            }
            Writer::Announced { until, .. } if until <= self.now => Writer::Idle,
            Writer::Announced { until, .. } => Writer::Opens { left: until - self.now },
            Writer::Opens { left } => {
                if self.announced > self.now || mutation == Mutation::NotAnnounced {
                    (self.announced, self.open, self.opened) = (0, self.now + left, true);
                }
                Writer::Idle
            }
            Writer::Renews { left } => {
                if self.open > self.now || mutation == Mutation::RenewsExpiredElement {
                    self.open = self.now + left;
                }
                Writer::Idle
            }
        };
        self
    }

    /// Returns whether the gate is open, or will still be open, when a takeover may begin.
    fn is_open_at_takeover(self, mutation: Mutation) -> bool {
        let leases = if mutation == Mutation::OneLease { 1 } else { 2 };
        self.open > self.now && self.open > self.granted + leases * LEASE
    }
}

/// Explores all reachable states, and returns the first one that violates safety.
fn find_counterexample(mutation: Mutation) -> Option<State> {
    let first = State { now: 0, granted: 0, announced: 0, open: 0, writer: Writer::Idle, opened: false };
    let mut seen = BTreeSet::from([first]);
    let mut pending = vec![first];
    while let Some(state) = pending.pop() {
        if state.is_open_at_takeover(mutation) {
            return Some(state);
        }
        pending.extend(state.successors(mutation).into_iter().filter(|next| seen.insert(*next)));
    }
    assert!(seen.len() > 1_000, "only {} states were explored", seen.len());
    None
}

#[test]
fn relative_timeout_gate_is_closed_two_leases_after_last_grant() {
    assert_eq!(find_counterexample(Mutation::None), None);
}

#[test]
fn each_writer_rule_is_needed() {
    for mutation in
        [Mutation::NotAnnounced, Mutation::NotReadAgain, Mutation::RenewsExpiredElement, Mutation::OneLease]
    {
        assert!(find_counterexample(mutation).is_some(), "{mutation:?} was not detected");
    }
}
