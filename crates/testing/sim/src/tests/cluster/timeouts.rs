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
pub(crate) struct Write {
    target: Target,
    /// The intended deadline.
    until: Moment,
    /// The time that remained until the deadline when the clock was read.
    left: Duration,
    /// The expiry time of the element that this write replaces.
    over: Moment,
    /// Set for an opening, whose result is reported to the runner.
    opens: Option<GroupGeneration>,
}

impl World {
    /// Opens a gate, or adopts one that is still open.
    pub(crate) fn opens_in_time(
        &mut self,
        node: usize,
        ownership: &GroupGeneration,
        target: &Target,
        until: Moment,
        found_running: bool,
    ) {
        let now = self.now(node);
        let open_until =
            self.gate_until(node, target).filter(|replaced_expires| found_running && *replaced_expires > now);
        if open_until.is_none() {
            self.close_gate(node, target);
        }
        let remaining = until.since(now);
        let replaced_expires = open_until.unwrap_or(now.plus(remaining));
        let write = Write {
            target: target.clone(),
            until,
            left: remaining,
            over: replaced_expires,
            opens: Some(ownership.clone()),
        };
        // The most critical case is a group found running behind an expired gate, because its resources may still run.
        let per_mille = if found_running && open_until.is_none() { 500 } else { 60 };
        self.writes_in_time(node, write, per_mille);
    }

    pub(crate) fn renews_in_time(&mut self, node: usize, target: &Target, until: Moment) {
        let now = self.now(node);
        let replaced_expires = self.gate_until(node, target).unwrap_or(now);
        let write = Write {
            target: target.clone(),
            until,
            left: until.since(now),
            over: replaced_expires,
            opens: None,
        };
        self.writes_in_time(node, write, 2);
    }

    /// Executes a write, or freezes the daemon first with a probability of `per_mille` / 1000.
    fn writes_in_time(&mut self, node: usize, write: Write, per_mille: u64) {
        if self.is_bad() && self.dice.per_mille(per_mille) {
            let max_us = self.healed_us.saturating_sub(self.now_us).clamp(10_000, 6_000_000);
            let freeze = self.dice.within(1_000, max_us);
            self.freeze(node, freeze);
            let resumes_us = self.daemons[node].frozen_until_us;
            self.push_daemon(resumes_us, node, Event::Written(write));
        } else if let Some((ownership, opened)) = self.write(node, write) {
            let clock = self.clock(node);
            self.daemons[node].runner.on_gate_opened(clock, &ownership, opened);
        }
    }

    /// Executes a write after the daemon has resumed.
    pub(crate) fn written_late(&mut self, node: usize, write: Write) {
        if let Some((ownership, opened)) = self.write(node, write) {
            let clock = self.clock(node);
            self.with(node, |runner| runner.on_gate_opened(clock, &ownership, opened));
        }
    }

    /// Writes to the gate. For an opening, returns the result for the runner.
    fn write(&mut self, node: usize, write: Write) -> Option<(GroupGeneration, Result<(), String>)> {
        let Write { target, until, left: remaining, over: replaced_expires, opens } = write;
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
