//! Changes of profile and graceful shutdowns, modeled on `node_runtime::engine` and `node_runtime::running::shutdown`.

use crate::tests::cluster::specification::id;
use crate::tests::cluster::world::World;
use membership::timers::{TRANSITION_PERIOD, Timers};
use model::stored::Command;

/// The time for which a daemon waits for the leader to move its groups, with and without quorum.
const DRAIN_TIMEOUT_US: (u64, u64) = (10_000_000, 2_000_000);

/// The time for which a daemon waits for its releases to be committed.
const RELEASE_TIMEOUT_US: u64 = 2_000_000;

/// A graceful shutdown in progress.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shutdown {
    /// The last time at which a resource was being stopped.
    active_us: u64,
    reboots: bool,
}

impl World {
    /// Returns the timers of the cluster's profile, if this member uses others.
    pub(crate) fn changed_timers(&self, node: usize) -> Option<Timers> {
        // A witness learns the profile from the nodes.
        let informants = self.current_nodes().filter(|other| self.daemons[node].peers.is_up(id(*other)));
        let source = match self.machines[node].is_witness {
            true => informants.max_by_key(|other| self.daemons[*other].state.revision)?,
            false => node,
        };
        let state = &self.daemons[source].state;
        let timers = Timers::for_profile(state.spec.profile);
        (!state.declaration.is_empty() && timers != self.daemons[node].timers).then_some(timers)
    }

    /// Adopts the timers of the cluster's profile, while the engine is stopped.
    pub(crate) fn switch_timers(&mut self, node: usize) {
        let Some(timers) = self.changed_timers(node) else { return };
        let (now, settings) = (self.now(node), self.lease_settings(&timers));
        let daemon = &mut self.daemons[node];
        daemon.previous_timers =
            Some((std::mem::replace(&mut daemon.timers, timers), now.plus(TRANSITION_PERIOD)));
        daemon.peers.restart_timeouts(now);
        daemon.runner.set_settings(settings);
        self.timers = timers;
    }

    pub(crate) fn heartbeat_timers(&self, node: usize) -> Timers {
        let daemon = &self.daemons[node];
        let previous = daemon.previous_timers.filter(|(_, until)| self.now(node) < *until);
        previous.map_or(daemon.timers, |(previous, _)| daemon.timers.during_transition_from(&previous))
    }

    /// On the leader: completes a change of profile once the leases of the former one have expired.
    pub(crate) fn settle_profile(&mut self, node: usize) {
        let (state, now) = (self.daemons[node].state.clone(), self.now(node));
        let longest = state.longest_profile.filter(|_| self.is_established_leader(node));
        let since = &mut self.swarm.nodes[node].profile_since;
        *since =
            longest.map(|longest| since.filter(|(known, _)| *known == longest).unwrap_or((longest, now)));
        if since
            .take_if(|(longest, began)| now.since(*began) > Timers::for_profile(*longest).lease * 2)
            .is_some()
        {
            self.queue_write(node, Command::SettleProfile { profile: state.spec.profile }, None);
        }
    }

    pub(super) fn begin_shutdown(&mut self, node: usize, reboots: bool) -> Option<()> {
        let shutdown = &mut self.swarm.nodes[node].shutdown;
        shutdown.is_none().then(|| *shutdown = Some(Shutdown { active_us: self.now_us, reboots }))?;
        self.record(node, "ADMIN the daemon begins to shut down".to_owned());
        self.with_runner(node, execution::Runner::begin_shutdown);
        Some(())
    }

    pub(crate) fn continue_shutdown(&mut self, node: usize) {
        let Some(shutdown) = &mut self.swarm.nodes[node].shutdown else { return };
        let runner = &self.daemons[node].runner;
        if runner.is_stopping() {
            shutdown.active_us = self.now_us;
        }
        let (idle_us, reboots) = (self.now_us - shutdown.active_us, shutdown.reboots);
        if !runner.is_all_closed() {
            if idle_us > if self.has_majority(node) { DRAIN_TIMEOUT_US.0 } else { DRAIN_TIMEOUT_US.1 } {
                let clock = self.clock(node);
                self.with_runner(node, |runner| runner.close_all(clock));
            }
        } else if runner.owns_nothing() || idle_us > RELEASE_TIMEOUT_US {
            if reboots {
                return self.kill_machine(node);
            }
            if runner.runs_only_under_lease(self.clock(node)) {
                // The daemon disarms the watchdog.
                self.daemons[node].has_fed = false;
                self.machines[node].feed_count += 1;
            }
            self.kill_daemon(node);
        }
    }
}
