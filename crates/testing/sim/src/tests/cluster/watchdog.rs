//! The watchdog of a machine, and the daemon thread that feeds it.
//!
//! The device keeps counting while the daemon is frozen or dead or the machine is stalled, and may expire as late
//! as its granularity allows. The thread freezes with its daemon, possibly between checking the deadline and feeding.

use crate::tests::cluster::mutations::Mutation;
use crate::tests::cluster::world::{Event, Scope, World};
use execution::WatchdogDeadline;
use model::Moment;
use std::time::Duration;

/// The timeout W and the granularity δ. Both are short, to keep runs short.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(1_000);
pub(crate) const GRANULARITY: Duration = Duration::from_millis(100);

/// The interval between two feedings.
const FEED_INTERVAL_US: u64 = 100_000;

impl World {
    /// Starts the feeding thread. The database records a watchdog, but this incarnation has not armed it yet.
    pub(crate) fn begin_feeding(&mut self, node: usize) {
        if self.machines[node].equipment.has_watchdog {
            self.daemons[node].runner.set_protection_matches_record(false);
            self.daemons[node].fed_until = Moment::default();
            self.daemons[node].has_fed = false;
            let first = self.now_us + self.rng.within(100, 20_000);
            self.push_daemon(first, node, Event::CheckWatchdog);
        }
    }

    /// Updates the feeding deadline. Must be called before the runner's effects are executed.
    pub(crate) fn update_feeding_deadline(&mut self, node: usize) {
        if !self.machines[node].equipment.has_watchdog {
            return;
        }
        let capabilities = self.capabilities(node);
        let feeding = self.daemons[node].runner.watchdog_deadline(&capabilities);
        self.daemons[node].fed_until = match self.mutation {
            Mutation::WatchdogFedWhenOverdue if feeding.group.is_some() => WatchdogDeadline::UNLIMITED.until,
            _ => feeding.until,
        };
    }

    /// Checks the feeding deadline, and schedules a feeding if it has not passed.
    pub(crate) fn check_feeding_deadline(&mut self, node: usize) {
        if self.now(node) >= self.daemons[node].fed_until {
            self.push_daemon(self.now_us + FEED_INTERVAL_US, node, Event::CheckWatchdog);
            return;
        }
        // A freeze is most critical after the last check before the deadline.
        let is_last_check =
            self.daemons[node].fed_until.since(self.now(node)) < Duration::from_micros(FEED_INTERVAL_US);
        if self.is_fault_phase() && self.rng.per_mille(if is_last_check { 500 } else { 5 }) {
            let freeze = self.rng.within(1_000, if is_last_check { 1_100_000 } else { 3_000_000 });
            self.freeze(node, freeze);
        }
        self.push_daemon(self.now_us.max(self.daemons[node].frozen_until_us), node, Event::FeedWatchdog);
    }

    /// Feeds the watchdog. The first feeding of an incarnation arms it.
    pub(crate) fn feed_watchdog(&mut self, node: usize) {
        self.feed_device(node);
        self.push_daemon(self.now_us + FEED_INTERVAL_US, node, Event::CheckWatchdog);
        // If nodes report their capabilities, the next report updates the runner instead.
        if !std::mem::replace(&mut self.daemons[node].has_fed, true) && !self.default_gate {
            self.with_runner(node, |runner| runner.set_protection_matches_record(true));
        }
    }

    /// Closes the device because the daemon was killed. The kernel then feeds the watchdog once more.
    pub(crate) fn close_watchdog(&mut self, node: usize) {
        if std::mem::take(&mut self.daemons[node].has_fed) {
            self.feed_device(node);
        }
    }

    fn feed_device(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        machine.feed_count += 1;
        let expiry = Event::WatchdogTimeout { boot: machine.boot, fed: machine.feed_count };
        let span = |span: Duration| u64::try_from(span.as_micros()).unwrap();
        let at = self.now_us + span(TIMEOUT) + self.rng.within(0, span(GRANULARITY));
        self.push(at, node, Scope::World, expiry);
    }

    /// Resets the machine, unless it has rebooted or the watchdog was fed again since this timeout started.
    pub(crate) fn on_watchdog_timeout(&mut self, node: usize, boot: u64, feed_count: u64) {
        let machine = &self.machines[node];
        if machine.up && (machine.boot, machine.feed_count) == (boot, feed_count) {
            self.log(node, || "reset by its watchdog".to_owned());
            self.watchdog_resets += 1;
            self.kill_machine(node);
        }
    }
}
