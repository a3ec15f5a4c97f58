//! Runs one step of the tracker: applies the inputs, lists the connections, sends tickles and encodes the requests.
//!
//! A step runs on a blocking thread at normal priority, and takes no lock.

use super::Input;
use super::activity::{ActivityFilter, read_counters};
use super::message::Message;
use super::peer::PeerStatus;
use super::tracker::Tracker;
use lease_gate::GateError;
use model::{Moment, NodeId};
use node_data::clock;
use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;
use tokio::sync::oneshot;

/// The minimum interval between two warnings, because a missing privilege or kernel feature fails every attempt.
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct Worker {
    tracker: Tracker,
    activity: ActivityFilter,
    flushes: Vec<oneshot::Sender<()>>,
    next_warning_at: Option<Moment>,
}

/// The work that a step leaves to the real-time thread.
pub(super) struct StepOutput {
    pub(super) requests: Vec<(NodeId, Vec<u8>)>,
    /// The flushes that are complete.
    pub(super) flushed: Vec<oneshot::Sender<()>>,
    /// The time until the next step; `None` if only an input can create work.
    pub(super) delay: Option<Duration>,
}

impl Worker {
    pub(super) fn run_step(&mut self, peers: &[PeerStatus], inputs: Vec<Input>) -> StepOutput {
        self.tracker.set_peers(peers);
        for input in inputs {
            // An input may change the addresses or their lists, so the next scan is not skipped.
            self.activity = ActivityFilter::default();
            self.apply_input(input);
        }
        // Scan first: connections that exist on this node need no tickle.
        self.scan_if_due();
        for (address, connections) in self.tracker.take_tickles(clock::moment()) {
            if let Err(error) = lease_gate::send_tickles(address, &connections) {
                self.log_failure(&error);
            }
        }
        let messages = self.tracker.take_messages(clock::moment());
        let requests = messages.iter().map(|(peer, message)| (*peer, message.encode())).collect();
        let flushed = if self.tracker.is_sending() { Vec::new() } else { std::mem::take(&mut self.flushes) };
        StepOutput { requests, flushed, delay: self.tracker.next_delay(clock::moment()) }
    }

    fn apply_input(&mut self, input: Input) {
        match input {
            Input::Addresses(addresses) => self.tracker.set_addresses(addresses),
            Input::Destroyed(address, connections) => self.tracker.add_destroyed(address, connections),
            Input::Request(peer, body) => match Message::decode(&body) {
                Ok(message) => {
                    for list in &message.lists {
                        let (address, count) = (list.address, list.connections.len());
                        tracing::debug!(%address, count, %peer, "received connections of a virtual IP");
                    }
                    self.tracker.receive_message(peer, message);
                }
                Err(error) => tracing::warn!(%peer, %error, "ignored an invalid list of connections"),
            },
            Input::Response { peer, is_delivered } => {
                self.tracker.record_response(clock::moment(), peer, is_delivered);
            }
            Input::Flush(done) => self.flushes.push(done),
        }
    }

    fn scan_if_due(&mut self) {
        let Some(addresses) = self.tracker.begin_scan(clock::moment()) else { return };
        if !self.activity.admit_scan(clock::moment(), read_counters()) {
            return self.tracker.finish_scan(clock::moment(), Duration::ZERO);
        }
        let started = thread_cpu_time();
        match lease_gate::list_tcp_connections(&addresses) {
            Ok(mut found) => {
                for address in addresses {
                    self.tracker.record_scan(address, found.remove(&address).unwrap_or_default());
                }
            }
            Err(error) => {
                self.activity = ActivityFilter::default();
                self.log_failure(&error);
            }
        }
        self.tracker.finish_scan(clock::moment(), thread_cpu_time().saturating_sub(started));
    }

    fn log_failure(&mut self, error: &GateError) {
        let now = clock::moment();
        if self.next_warning_at.is_none_or(|at| at <= now) {
            self.next_warning_at = Some(now.plus(WARNING_INTERVAL));
            tracing::warn!(%error, "clients of a virtual IP may wait for their own timeout after a failover");
        }
    }
}

fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
