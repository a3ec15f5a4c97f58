//! Kernel lifetimes of virtual IPs, a second protection behind the gate. They are extended while the lease is valid.
//!
//! Changing an address needs the kernel's network configuration lock (RTNL), which other processes occasionally hold
//! for seconds. The updates therefore run apart from all work that has deadlines, and pending updates of an address
//! are coalesced into the latest.

use crate::node::Node;
use model::Moment;
use node_data::clock;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, watch};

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
    /// A pass is writing lifetimes to the kernel.
    busy: bool,
}

impl Lifetimes {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues an extension of the addresses' lifetimes to `until`.
    pub(super) fn extend(&self, addresses: &[IpAddr], until: Moment) {
        if !addresses.is_empty() {
            self.lock().pending.extend(addresses.iter().map(|address| (*address, until)));
            self.0.wakeup.notify_one();
        }
    }

    /// Discards the queued extensions before a resource is stopped. Once the returned future completes, no earlier
    /// extension is still in progress. Extending a just-removed address would add it again, on a node that has
    /// released it. The remaining addresses are extended by the next renewal.
    pub(super) fn cancel_extensions(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut state = self.lock();
        state.pending.clear();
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
pub async fn apply_extensions(node: Arc<Node>) {
    let lifetimes = node.running.lifetimes();
    drop(node);
    loop {
        lifetimes.0.wakeup.notified().await;
        let pass = lifetimes.clone();
        let result = tokio::task::spawn_blocking(move || {
            set_lifetimes(&pass.begin_pass());
            pass.finish_pass();
        });
        if result.await.is_err() {
            lifetimes.finish_pass();
        }
    }
}

/// Sets the lifetimes of addresses in the kernel.
fn set_lifetimes(deadlines: &BTreeMap<IpAddr, Moment>) {
    for (address, until) in deadlines {
        let remaining = until.since(clock::moment());
        if !remaining.is_zero() {
            // Failure is expected if the address is not configured yet, or was not added by the cluster.
            let _ = lease_gate::set_lifetime(*address, remaining);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 99, 0, 100));

    fn until(secs: u64) -> Moment {
        Moment(Duration::from_secs(secs))
    }

    #[tokio::test]
    async fn latest_deadline_wins_and_cancel_discards_pending() {
        let lifetimes = Lifetimes::default();
        lifetimes.extend(&[ADDRESS], until(1));
        lifetimes.extend(&[ADDRESS], until(2));
        assert_eq!(lifetimes.begin_pass(), [(ADDRESS, until(2))].into());
        lifetimes.finish_pass();
        lifetimes.extend(&[ADDRESS], until(3));
        lifetimes.cancel_extensions().await;
        assert!(lifetimes.begin_pass().is_empty());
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
