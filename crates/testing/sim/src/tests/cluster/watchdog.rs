//! The watchdog of a machine, and the daemon thread that feeds it.
//!
//! The device keeps counting while the daemon is frozen or dead or the machine is stalled, and may expire as late
//! as its granularity allows. The thread freezes with its daemon, possibly between checking the deadline and feeding.

use crate::tests::cluster::broken::Broken;
use crate::tests::cluster::world::{Event, Of, World};
use execution::WatchdogDeadline;
use model::Moment;
use std::time::Duration;

/// The timeout W and the granularity δ. Both are short, to keep runs short.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(1_000);
pub(crate) const GRANULARITY: Duration = Duration::from_millis(100);

/// The interval between two feedings.
const EVERY_US: u64 = 100_000;

impl World {
    /// Starts the feeding thread. The database records a watchdog, but this incarnation has not armed it yet.
    pub(crate) fn begin_feeding(&mut self, node: usize) {
        if self.machines[node].equipment.has_watchdog {
            self.daemons[node].runner.set_protection_matches_record(false);
            self.daemons[node].fed_until = Moment::default();
            self.daemons[node].has_fed = false;
            let first = self.now_us + self.dice.within(100, 20_000);
            self.push_daemon(first, node, Event::Feed);
        }
    }

    /// Updates the feeding deadline. Must be called before the runner's effects are executed.
    pub(crate) fn follow(&mut self, node: usize) {
        if !self.machines[node].equipment.has_watchdog {
            return;
        }
        let capabilities = self.means(node);
        let feeding = self.daemons[node].runner.watchdog_deadline(&capabilities);
        self.daemons[node].fed_until = match self.broken {
            Broken::FedWhatIsOverdue if feeding.group.is_some() => WatchdogDeadline::UNLIMITED.until,
            _ => feeding.until,
        };
    }

    /// Checks the feeding deadline, and schedules a feeding if it has not passed.
    pub(crate) fn feed(&mut self, node: usize) {
        if self.now(node) >= self.daemons[node].fed_until {
            self.push_daemon(self.now_us + EVERY_US, node, Event::Feed);
            return;
        }
        // A freeze is most critical after the last check before the deadline.
        let is_last_check =
            self.daemons[node].fed_until.since(self.now(node)) < Duration::from_micros(EVERY_US);
        if self.is_bad() && self.dice.per_mille(if is_last_check { 500 } else { 5 }) {
            let freeze = self.dice.within(1_000, if is_last_check { 1_100_000 } else { 3_000_000 });
            self.freeze(node, freeze);
        }
        self.push_daemon(self.now_us.max(self.daemons[node].frozen_until_us), node, Event::Fed);
    }

    /// Feeds the watchdog. The first feeding of an incarnation arms it.
    pub(crate) fn fed(&mut self, node: usize) {
        self.feed_device(node);
        self.push_daemon(self.now_us + EVERY_US, node, Event::Feed);
        // If nodes report their capabilities, the next report updates the runner instead.
        if !std::mem::replace(&mut self.daemons[node].has_fed, true) && !self.default_gate {
            self.with(node, |runner| runner.set_protection_matches_record(true));
        }
    }

    /// Closes the device because the daemon was killed. The kernel then feeds the watchdog once more.
    pub(crate) fn close_device(&mut self, node: usize) {
        if std::mem::take(&mut self.daemons[node].has_fed) {
            self.feed_device(node);
        }
    }

    fn feed_device(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        machine.fed += 1;
        let expiry = Event::Bite { boot: machine.boot, fed: machine.fed };
        let span = |span: Duration| u64::try_from(span.as_micros()).unwrap();
        let at = self.now_us + span(TIMEOUT) + self.dice.within(0, span(GRANULARITY));
        self.push(at, node, Of::World, expiry);
    }

    /// Resets the machine, unless it has rebooted or the watchdog was fed again since this timeout started.
    pub(crate) fn bite(&mut self, node: usize, boot: u64, feed_count: u64) {
        let machine = &self.machines[node];
        if machine.up && (machine.boot, machine.fed) == (boot, feed_count) {
            self.tell_people(node, || "reset by its watchdog".to_owned());
            self.bites += 1;
            self.kill_machine(node);
        }
    }
}
