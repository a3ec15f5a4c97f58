//! The nftables gate. Its timeouts are relative to the time of the write, and its writer may freeze just before it.
//!
//! Each write replaces an element that has its own timeout: a renewal replaces the previous element, and an opening
//! replaces its announcement. If that element has already expired, nothing is written (`lease_gate::nft`).

use crate::tests::cluster::world::{Event, World};
use execution::Target;
use lease::GroupGeneration;
use model::Moment;
use std::time::Duration;

/// A prepared write to a gate.
#[derive(Debug, Clone)]
pub(crate) struct GateWrite {
    target: Target,
    /// The intended deadline.
    until: Moment,
    /// The time that remained until the deadline when the clock was read.
    remaining: Duration,
    /// The expiry time of the element that this write replaces.
    replaced_expires: Moment,
    /// Set for an opening, whose result is reported to the runner.
    opens: Option<GroupGeneration>,
}

impl World {
    /// Opens a gate, or adopts one that is still open.
    pub(crate) fn open_nft_gate(
        &mut self,
        node: usize,
        ownership: &GroupGeneration,
        target: &Target,
        until: Moment,
        found_running: bool,
    ) {
        let now = self.now(node);
        let open_until = self
            .gate_deadline(node, target)
            .filter(|replaced_expires| found_running && *replaced_expires > now);
        if open_until.is_none() {
            self.close_gate(node, target);
        }
        let remaining = until.since(now);
        let replaced_expires = open_until.unwrap_or(now.plus(remaining));
        let write = GateWrite {
            target: target.clone(),
            until,
            remaining,
            replaced_expires,
            opens: Some(ownership.clone()),
        };
        // The most critical case is a group found running behind an expired gate, because its resources may still run.
        let per_mille = if found_running && open_until.is_none() { 500 } else { 60 };
        self.write_or_freeze(node, write, per_mille);
    }

    pub(crate) fn renew_nft_gate(&mut self, node: usize, target: &Target, until: Moment) {
        let now = self.now(node);
        let replaced_expires = self.gate_deadline(node, target).unwrap_or(now);
        let write = GateWrite {
            target: target.clone(),
            until,
            remaining: until.since(now),
            replaced_expires,
            opens: None,
        };
        self.write_or_freeze(node, write, 2);
    }

    /// Executes a write, or freezes the daemon first with a probability of `per_mille` / 1000.
    fn write_or_freeze(&mut self, node: usize, write: GateWrite, per_mille: u64) {
        if self.is_fault_phase() && self.rng.per_mille(per_mille) {
            let max_us = self.healed_us.saturating_sub(self.now_us).clamp(10_000, 6_000_000);
            let freeze = self.rng.within(1_000, max_us);
            self.freeze(node, freeze);
            let resumes_us = self.daemons[node].frozen_until_us;
            self.push_daemon(resumes_us, node, Event::WriteGate(write));
        } else if let Some((ownership, opened)) = self.write_nft_gate(node, write) {
            let clock = self.clock(node);
            self.daemons[node].runner.on_gate_opened(clock, &ownership, opened);
        }
    }

    /// Executes a write after the daemon has resumed.
    pub(crate) fn write_after_freeze(&mut self, node: usize, write: GateWrite) {
        if let Some((ownership, opened)) = self.write_nft_gate(node, write) {
            let clock = self.clock(node);
            self.with_runner(node, |runner| runner.on_gate_opened(clock, &ownership, opened));
        }
    }

    /// Writes to the gate. For an opening, returns the result for the runner.
    fn write_nft_gate(
        &mut self,
        node: usize,
        write: GateWrite,
    ) -> Option<(GroupGeneration, Result<(), String>)> {
        let GateWrite { target, until, remaining, replaced_expires, opens } = write;
        let now = self.now(node);
        let in_time = replaced_expires > now && !remaining.is_zero();
        if in_time {
            self.open_gate(node, &target, now.plus(remaining));
        } else if opens.is_none() {
            // A late renewal is handled as a new opening.
            self.open_gate(node, &target, until);
        }
        let opened = if in_time { Ok(()) } else { Err("it had closed before that was written".to_owned()) };
        opens.map(|ownership| (ownership, opened))
    }
}
