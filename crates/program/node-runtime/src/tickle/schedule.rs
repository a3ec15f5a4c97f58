//! The tickle ACKs that remain to be sent: their repetitions and their rate limit.

use lease_gate::TcpConnection;
use model::Moment;
use std::collections::HashSet;
use std::net::IpAddr;
use std::time::Duration;

/// The delays between the rounds for one connection. Linux responds to an invalid ACK only once in 500 ms
/// (`tcp_invalid_ratelimit`). The last two rounds follow repeated announcements of the address, in case a client or
/// router missed the first.
pub(super) const REPEAT_DELAYS: [Duration; 3] =
    [Duration::from_millis(600), Duration::from_millis(900), Duration::from_secs(3)];

/// The maximum number of packets in one burst: half of the default queue length of an interface.
pub(super) const BURST_LEN_MAX: usize = 500;

/// The minimum interval between two bursts, which limits the rate to 50,000 packets per second.
pub(super) const BURST_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct TickleSchedule {
    batches: Vec<Batch>,
    next_burst_at: Option<Moment>,
}

/// Connections of one address that were scheduled together.
struct Batch {
    address: IpAddr,
    /// The connections that have not been tickled in the current round.
    remaining: Vec<TcpConnection>,
    /// The connections that have.
    done: Vec<TcpConnection>,
    /// The number of completed rounds.
    round: usize,
    /// The start of the current round. The first starts immediately.
    due_at: Option<Moment>,
}

impl TickleSchedule {
    pub(super) fn add_batch(&mut self, address: IpAddr, connections: Vec<TcpConnection>) {
        if !connections.is_empty() {
            self.batches.push(Batch {
                address,
                remaining: connections,
                done: Vec::new(),
                round: 0,
                due_at: None,
            });
        }
    }

    pub(super) fn has_address(&self, address: IpAddr) -> bool {
        self.batches.iter().any(|batch| batch.address == address)
    }

    pub(super) fn cancel_address(&mut self, address: IpAddr) {
        self.batches.retain(|batch| batch.address != address);
    }

    pub(super) fn cancel_connections(&mut self, address: IpAddr, connections: &[TcpConnection]) {
        if !self.has_address(address) {
            return;
        }
        let cancelled: HashSet<_> = connections.iter().collect();
        for batch in self.batches.iter_mut().filter(|batch| batch.address == address) {
            batch.remaining.retain(|connection| !cancelled.contains(connection));
            batch.done.retain(|connection| !cancelled.contains(connection));
        }
        self.batches.retain(|batch| !batch.remaining.is_empty() || !batch.done.is_empty());
    }

    /// Returns the tickles to send now. First rounds take precedence over repetitions.
    pub(super) fn take_burst(&mut self, now: Moment) -> Vec<(IpAddr, Vec<TcpConnection>)> {
        if self.next_delay(now) != Some(Duration::ZERO) {
            return Vec::new();
        }
        self.next_burst_at = Some(now.plus(BURST_INTERVAL));
        self.batches.sort_by_key(|batch| batch.round);
        let (mut burst, mut room) = (Vec::new(), BURST_LEN_MAX);
        for batch in self.batches.iter_mut().filter(|batch| batch.due_at.is_none_or(|at| at <= now)) {
            let connections = batch.remaining.split_off(batch.remaining.len().saturating_sub(room));
            room -= connections.len();
            batch.done.extend(&connections);
            if batch.remaining.is_empty() {
                // Bursts are taken from the end, so this keeps their order in the next round.
                batch.remaining = batch.done.drain(..).rev().collect();
                batch.due_at = REPEAT_DELAYS.get(batch.round).map(|delay| now.plus(*delay));
                batch.round += 1;
            }
            if !connections.is_empty() {
                burst.push((batch.address, connections));
            }
        }
        self.batches.retain(|batch| batch.round <= REPEAT_DELAYS.len());
        burst
    }

    /// The time until the next burst; `None` if nothing is scheduled.
    pub(super) fn next_delay(&self, now: Moment) -> Option<Duration> {
        let due_at = self.batches.iter().map(|batch| batch.due_at).min()?;
        Some(due_at.max(self.next_burst_at).map_or(Duration::ZERO, |at| at.since(now)))
    }
}
