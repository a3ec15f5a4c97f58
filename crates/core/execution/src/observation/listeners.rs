//! Decides whether a running service listens and accepts connections.
//!
//! Any listener is enough. A reload may change the ports, and many servers open some only for a while.

use super::Unavailability;
use model::{HumanDuration, Moment};
use resource_api::listener::{Listener, Transport};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A listener is a usual one once it has been open for this long.
const LEARNING_DELAY: Duration = Duration::from_secs(5);

/// How long a service may have no listener, as during a reload.
const LOSS_DELAY: Duration = Duration::from_secs(10);

/// How long connections must wait for a service that does no work.
const HANG_DELAY: Duration = Duration::from_secs(30);

/// A service does no work while it uses less than one part in this many of a CPU. Timers and garbage collection use less.
const IDLE_CPU_DIVISOR: u32 = 100;

/// The listeners that are tracked for one service.
const LISTENERS_MAX: usize = 32;

/// Connections that a service has not accepted yet, or datagrams that it has not read.
#[derive(Debug, Clone, Copy)]
pub struct WaitingConnections {
    pub listener: Listener,
    /// The CPU time that the service has used so far.
    pub cpu_time: Duration,
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    /// The service is not known to have listeners.
    Unknown,
    /// It has had this listener in an earlier run, and has had none since it started at this time.
    Starting(Listener, Moment),
    Listening(Listener),
    /// It has had no listener since this time.
    Closed(Listener, Moment),
}

/// The listeners of one run of a service.
#[derive(Debug)]
pub struct ListenerWatch {
    phase: Phase,
    start_timeout: Duration,
    /// The open listeners, each with the time at which it was first seen.
    opened: BTreeMap<Listener, Moment>,
    /// The beginning of the period in which connections have waited and the service has done nothing.
    stall: Option<(Moment, WaitingConnections)>,
}

impl ListenerWatch {
    /// `usual` is a listener of an earlier run, on any node.
    pub fn new(now: Moment, usual: Option<Listener>, start_timeout: Duration) -> Self {
        let phase = usual.map_or(Phase::Unknown, |listener| Phase::Starting(listener, now));
        Self { phase, start_timeout, opened: BTreeMap::new(), stall: None }
    }

    /// Whether it would be a problem if the service had no listener.
    pub fn expects_listeners(&self) -> bool {
        !matches!(self.phase, Phase::Unknown)
    }

    /// Gives the service the time for a start, because systemd has restarted it.
    pub fn record_restart(&mut self, now: Moment) {
        if let Phase::Listening(usual) | Phase::Closed(usual, _) = self.phase {
            self.phase = Phase::Starting(usual, now);
        }
    }

    /// Records the listeners that are open now.
    pub fn record_listeners(&mut self, now: Moment, open: &BTreeSet<Listener>) {
        let with_time = |listener: &Listener| (*listener, self.opened.get(listener).copied().unwrap_or(now));
        self.opened = open.iter().take(LISTENERS_MAX).map(with_time).collect();
        let settled = self.usual_listeners(now).next();
        self.phase = match (self.phase, open.first()) {
            (Phase::Unknown, _) => settled.map_or(Phase::Unknown, Phase::Listening),
            (_, Some(listener)) => Phase::Listening(*listener),
            (Phase::Listening(last), None) => Phase::Closed(last, now),
            (phase, None) => phase,
        };
    }

    /// The listeners that have been open for some time.
    pub fn usual_listeners(&self, now: Moment) -> impl Iterator<Item = Listener> {
        let settled = self.opened.iter().filter(move |(_, since)| now.since(**since) >= LEARNING_DELAY);
        settled.map(|(listener, _)| *listener)
    }

    /// Records the connections that wait now. `is_at_limit` tells whether the service is busy with the clients that it
    /// has accepted. That is expensive to find out, so it is called only for a service that appears to do nothing.
    pub fn record_queue(
        &mut self,
        now: Moment,
        waiting: Option<WaitingConnections>,
        is_at_limit: impl FnOnce() -> bool,
    ) {
        let continued = self.stall.zip(waiting).filter(|((since, first), latest)| {
            latest.cpu_time.saturating_sub(first.cpu_time) <= now.since(*since) / IDLE_CPU_DIVISOR
        });
        self.stall = match continued {
            Some((stall, _)) if !is_at_limit() => Some(stall),
            _ => waiting.map(|waiting| (now, waiting)),
        };
    }

    /// Why the service serves no clients. The text does not change while its cause lasts.
    pub fn unavailability(&self, now: Moment) -> Option<Unavailability> {
        const ADVICE: &str = "if that is intended, take the group offline and online again";
        let reason = match (self.phase, self.stall) {
            (Phase::Starting(_, since), _) if now.since(since) < self.start_timeout => {
                return Some(Unavailability::Starting);
            }
            (Phase::Starting(usual, _), _) => {
                format!("it has not opened {usual} within {}; {ADVICE}", HumanDuration(self.start_timeout))
            }
            (Phase::Closed(last, since), _) if now.since(since) >= LOSS_DELAY => {
                format!("it no longer listens on {last} or on any other; {ADVICE}")
            }
            (_, Some((since, waiting))) if now.since(since) >= HANG_DELAY => {
                let requests =
                    if waiting.listener.transport == Transport::Tcp { "connections" } else { "datagrams" };
                format!("it hangs: {requests} wait on {}, and it does no work", waiting.listener)
            }
            _ => return None,
        };
        Some(Unavailability::Degraded(reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_TIMEOUT: Duration = Duration::from_secs(180);

    fn at(seconds: u64) -> Moment {
        Moment::from_ms(seconds * 1_000)
    }

    fn port(number: u16) -> Listener {
        Listener::from_tcp_address(([0, 0, 0, 0], number).into())
    }

    /// The unavailability after each sample of the open ports.
    fn follow_ports(usual: Option<u16>, samples: &[(u64, &[u16])]) -> Vec<String> {
        let mut watch = ListenerWatch::new(at(0), usual.map(port), START_TIMEOUT);
        let describe = |(second, ports): &(u64, &[u16])| {
            watch.record_listeners(at(*second), &ports.iter().copied().map(port).collect());
            match watch.unavailability(at(*second)) {
                None => String::new(),
                Some(Unavailability::Starting) => "starting".to_owned(),
                Some(Unavailability::Degraded(reason)) => reason.split(" TCP").next().unwrap().to_owned(),
            }
        };
        samples.iter().map(describe).collect()
    }

    #[test]
    fn service_is_starting_until_it_listens_or_its_start_timeout_expires() {
        assert_eq!(
            follow_ports(Some(80), &[(0, &[]), (32, &[]), (33, &[8080])]),
            ["starting", "starting", ""]
        );
        assert_eq!(
            follow_ports(Some(80), &[(179, &[]), (180, &[]), (181, &[80])]),
            ["starting", "it has not opened", ""]
        );
    }

    #[test]
    fn only_the_lasting_loss_of_all_usual_listeners_degrades_a_service() {
        let samples: [(u64, &[u16]); 7] =
            [(0, &[80]), (5, &[80]), (6, &[]), (15, &[81]), (16, &[]), (26, &[]), (27, &[80])];
        assert_eq!(follow_ports(None, &samples), ["", "", "", "", "", "it no longer listens on", ""]);
        assert_eq!(follow_ports(None, &[(0, &[80]), (4, &[80]), (6, &[]), (600, &[])]), [""; 4]);
    }

    #[test]
    fn restart_by_systemd_is_a_start_and_no_loss() {
        let mut watch = ListenerWatch::new(at(0), Some(port(80)), START_TIMEOUT);
        watch.record_listeners(at(1), &[port(80)].into());
        watch.record_restart(at(500));
        watch.record_listeners(at(530), &BTreeSet::new());
        assert_eq!(watch.unavailability(at(560)), Some(Unavailability::Starting));
    }

    #[test]
    fn overload_and_a_connection_limit_are_no_hang() {
        let first_alarm = |cpu_ms_per_second: u64, is_at_limit, empty_at| {
            let mut watch = ListenerWatch::new(at(0), None, START_TIMEOUT);
            (0..100).step_by(2).find(|second| {
                let cpu_time = Duration::from_millis(second * cpu_ms_per_second);
                let waiting =
                    (*second != empty_at).then_some(WaitingConnections { listener: port(80), cpu_time });
                watch.record_queue(at(*second), waiting, || is_at_limit);
                watch.unavailability(at(*second)).is_some()
            })
        };
        assert_eq!(first_alarm(3, false, 1_000), Some(30));
        assert_eq!(first_alarm(3, false, 20), Some(52));
        assert_eq!(first_alarm(50, false, 1_000), None);
        assert_eq!(first_alarm(0, true, 1_000), None);
    }
}
