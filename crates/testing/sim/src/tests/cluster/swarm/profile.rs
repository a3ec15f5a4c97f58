//! Changes of profile: drives `membership::profile`.

use crate::tests::cluster::specification::id;
use crate::tests::cluster::world::World;
use membership::profile::{ProfileSettlement, TimerTransition, changed_timers};
use membership::timers::Timers;
use model::stored::Command;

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
        // Until the first configuration is applied, the members keep the profile of the seed.
        changed_timers(state, &self.daemons[node].timers).filter(|_| !state.declaration.is_empty())
    }

    /// Adopts the timers of the cluster's profile, while the engine is stopped.
    pub(crate) fn switch_timers(&mut self, node: usize) {
        let Some(timers) = self.changed_timers(node) else { return };
        let (now, settings) = (self.now(node), self.lease_settings(&timers));
        let daemon = &mut self.daemons[node];
        daemon.transition = TimerTransition::new(now, std::mem::replace(&mut daemon.timers, timers));
        daemon.peers.restart_timeouts(now);
        daemon.runner.set_settings(settings);
        self.timers = timers;
    }

    pub(crate) fn heartbeat_timers(&self, node: usize) -> Timers {
        let daemon = &self.daemons[node];
        daemon.transition.heartbeat_timers(self.now(node), daemon.timers)
    }

    /// On the leader: completes a change of profile once the leases of the former one have expired.
    pub(crate) fn settle_profile(&mut self, node: usize) {
        let now = self.now(node);
        let is_pending =
            self.daemons[node].is_writing(|command| matches!(command, Command::SettleProfile { .. }));
        if is_pending || now < self.daemons[node].next_settlement_poll {
            return;
        }
        let (is_leader, daemon) = (self.leads_with_majority(node), &mut self.daemons[node]);
        daemon.next_settlement_poll = now.plus(ProfileSettlement::POLL_INTERVAL);
        if let Some(command) = daemon.settlement.next_command(now, &daemon.state, is_leader) {
            self.queue_write(node, command, None);
        }
    }
}
