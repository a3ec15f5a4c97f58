//! Kernel lifetimes of virtual IPs, a second protection behind the gate. They are extended while the lease is valid.
//!
//! Changing an address needs the kernel's network configuration lock (RTNL), which other processes occasionally hold
//! for seconds. The updates therefore run apart from all work that has deadlines, and pending updates of an address
//! are coalesced into the latest.
//!
//! Each update also shows whether the address still exists, and so whether the kernel has removed it on its own.

use super::LocalResources;
use model::Moment;
use node_data::clock;
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// An extension reaches this far beyond the lease, so that the renewals in that time need no further system calls.
const EXTENSION_MARGIN: Duration = Duration::from_millis(500);

/// The time after a late update in which the monitor may still report that the kernel had removed the address.
const LATE_REPORT_DELAY: Duration = Duration::from_secs(1);

/// The deadline of each address.
#[derive(Debug, Clone, Default)]
pub struct Lifetimes(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    wakeup: Notify,
    /// The number of completed update passes.
    passes: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct State {
    pending: BTreeMap<IpAddr, Moment>,
    /// The deadlines that were last queued, including the margin.
    queued: BTreeMap<IpAddr, Moment>,
    /// A pass is writing lifetimes to the kernel.
    busy: bool,
    written: BTreeMap<IpAddr, WrittenLifetime>,
    /// The addresses that an update found missing after the end of their lifetime, and when.
    expired: BTreeMap<IpAddr, Moment>,
}

/// The lifetime that the kernel holds for an address.
#[derive(Debug, Clone, Copy)]
struct WrittenLifetime {
    /// The kernel keeps the address at least until this time.
    until: Moment,
    /// When an update last finished after the end of the previous lifetime.
    late_update: Option<Moment>,
}

impl Lifetimes {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    /// Queues an extension of the addresses' lifetimes, unless an earlier one already covers `until`.
    pub(super) fn extend(&self, addresses: &[IpAddr], until: Moment) {
        let mut state = self.lock();
        for address in addresses {
            let extended = until.plus(EXTENSION_MARGIN);
            // A deadline moves back when a restart grace period ends.
            if !state.queued.get(address).is_some_and(|queued| (until..=extended).contains(queued)) {
                state.queued.insert(*address, extended);
                state.pending.insert(*address, extended);
                self.0.wakeup.notify_one();
            }
        }
    }

    /// Discards the queued extensions before a resource is stopped. Once the returned future completes, no earlier
    /// extension is still in progress. Extending a just-removed address would add it again, on a node that has
    /// released it. The remaining addresses are extended by the next renewal.
    pub(super) fn cancel_extensions(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut state = self.lock();
        state.pending.clear();
        state.queued.clear();
        let pass = state.busy.then(|| self.0.passes.subscribe());
        drop(state);
        async move {
            if let Some(mut pass) = pass {
                let _ended_at_least_once = pass.changed().await;
            }
        }
    }

    /// Waits until the currently queued extensions have been written to the kernel.
    pub(super) async fn flush(&self) {
        let mut passes = self.0.passes.subscribe();
        let pending = {
            let state = self.lock();
            u64::from(state.busy) + u64::from(!state.pending.is_empty())
        };
        let last = *passes.borrow_and_update() + pending;
        let is_idle = || {
            let state = self.lock();
            !state.busy && state.pending.is_empty()
        };
        while *passes.borrow_and_update() < last && !is_idle() && passes.changed().await.is_ok() {}
    }

    /// Whether the lifetime of an address explains that it is missing.
    pub(super) fn is_overdue(&self, address: IpAddr, now: Moment) -> bool {
        self.lock().written.get(&address).is_some_and(|written| {
            written.until <= now || written.late_update.is_some_and(|at| now.since(at) < LATE_REPORT_DELAY)
        })
    }

    /// Takes the addresses that were found missing after the end of their lifetime, each with the time of that finding.
    pub(super) fn take_expired(&self) -> BTreeMap<IpAddr, Moment> {
        std::mem::take(&mut self.lock().expired)
    }

    /// Forgets an address that this node has given up.
    pub(super) fn forget(&self, address: IpAddr) {
        self.lock().written.remove(&address);
    }

    /// Records an update until `until` that finished at `now`.
    fn record_update(&self, address: IpAddr, until: Moment, now: Moment, is_present: bool) {
        let mut state = self.lock();
        let previous = state.written.get(&address).copied();
        let is_late = previous.is_some_and(|written| written.until <= now);
        if is_present {
            let late_update =
                if is_late { Some(now) } else { previous.and_then(|written| written.late_update) };
            state.written.insert(address, WrittenLifetime { until, late_update });
            state.expired.remove(&address);
        } else if is_late {
            state.expired.entry(address).or_insert(now);
        } else {
            // Another program has removed the address. The monitor restores it or reports a failure.
            state.written.remove(&address);
        }
    }

    /// Writes the queued extensions to the kernel.
    fn run_pass(&self) {
        for (address, until) in self.begin_pass() {
            let remaining = until.since(clock::moment());
            if remaining.is_zero() {
                continue;
            }
            // After an error, the lifetime becomes overdue unless a later update succeeds.
            if let Ok(interfaces) = lease_gate::set_lifetime(address, remaining) {
                self.record_update(address, until, clock::moment(), interfaces > 0);
            }
        }
        self.finish_pass();
    }

    fn begin_pass(&self) -> BTreeMap<IpAddr, Moment> {
        let mut state = self.lock();
        state.busy = !state.pending.is_empty();
        std::mem::take(&mut state.pending)
    }

    fn finish_pass(&self) {
        let mut state = self.lock();
        state.busy = false;
        self.0.passes.send_modify(|passes| *passes += 1);
    }
}

/// Writes queued extensions to the kernel. Never returns.
pub async fn apply_extensions(running: Arc<LocalResources>) {
    let lifetimes = running.lifetimes();
    loop {
        lifetimes.0.wakeup.notified().await;
        let pass = lifetimes.clone();
        let result = scheduling::spawn_blocking(move || pass.run_pass());
        if result.await.is_err() {
            lifetimes.finish_pass();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 99, 0, 100));

    fn until(secs: u64) -> Moment {
        Moment(Duration::from_secs(secs))
    }

    #[tokio::test]
    async fn latest_deadline_wins_and_cancel_discards_pending() {
        let lifetimes = Lifetimes::default();
        lifetimes.extend(&[ADDRESS], until(1));
        lifetimes.extend(&[ADDRESS], until(2));
        assert_eq!(lifetimes.begin_pass(), [(ADDRESS, until(2).plus(EXTENSION_MARGIN))].into());
        lifetimes.finish_pass();
        lifetimes.extend(&[ADDRESS], until(3));
        lifetimes.cancel_extensions().await;
        assert!(lifetimes.begin_pass().is_empty());
    }

    #[tokio::test]
    async fn renewal_within_margin_is_skipped_unless_resource_was_stopped() {
        let lifetimes = Lifetimes::default();
        let is_written = |ms| {
            lifetimes.extend(&[ADDRESS], Moment::from_ms(ms));
            let pass = lifetimes.begin_pass();
            lifetimes.finish_pass();
            !pass.is_empty()
        };
        assert_eq!([1_000, 1_500, 1_501, 1_600, 1_400].map(is_written), [true, false, true, false, true]);
        lifetimes.cancel_extensions().await;
        assert!(is_written(1_400));
    }

    #[test]
    fn missing_address_has_expired_only_if_its_lifetime_had_ended() {
        let lifetimes = Lifetimes::default();
        lifetimes.record_update(ADDRESS, until(2), until(0), true);
        lifetimes.record_update(ADDRESS, until(3), until(1), false);
        lifetimes.record_update(ADDRESS, until(6), until(4), false);
        assert!(lifetimes.take_expired().is_empty() && !lifetimes.is_overdue(ADDRESS, until(4)));

        lifetimes.record_update(ADDRESS, until(7), until(5), true);
        assert!(!lifetimes.is_overdue(ADDRESS, until(6)) && lifetimes.is_overdue(ADDRESS, until(7)));
        lifetimes.record_update(ADDRESS, until(11), until(9), false);
        assert_eq!(lifetimes.take_expired(), [(ADDRESS, until(9))].into());

        lifetimes.record_update(ADDRESS, until(12), until(10), true);
        assert!(lifetimes.is_overdue(ADDRESS, until(10)), "the update may have added the address again");
        assert!(!lifetimes.is_overdue(ADDRESS, until(11)));
    }

    #[tokio::test]
    async fn cancel_waits_for_pass_in_progress() {
        let lifetimes = Lifetimes::default();
        lifetimes.extend(&[ADDRESS], until(1));
        lifetimes.begin_pass();
        let mut waits = Box::pin(lifetimes.cancel_extensions());
        let pending = std::future::poll_fn(|cx| std::task::Poll::Ready(waits.as_mut().poll(cx).is_pending()));
        assert!(pending.await);
        lifetimes.finish_pass();
        waits.await;
    }
}
