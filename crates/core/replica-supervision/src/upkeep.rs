//! Schedules the checks that are not urgent, keeps their findings, and decides whose turn it is in a rolling restart.

use crate::action::{Action, Urgency};
use crate::context::Context;
use crate::decision::{Decision, Need, take_action};
use crate::query::{Duty, Facts, Findings, Query};
use model::Moment;
use resource_api::replication::Peer;
use std::time::Duration;

const UPKEEP_INTERVAL: Duration = Duration::from_secs(2);

/// The latest upkeep. Its problems outlast a restart of the server.
#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    pub(crate) findings: Findings,
    /// The reason why a standby does not replay.
    pub(crate) replay_problem: Option<String>,
    /// The reason why a restart is pending.
    pub(crate) restart_obstacle: Option<String>,
    due: Moment,
}

impl Upkeep {
    /// Runs the upkeep if it is due, and returns whether it has run in this step.
    pub(crate) fn run_if_due(&mut self, cx: &Context<'_>, facts: &Facts, duty: Duty) -> Decision<bool> {
        let is_due = !cx.vitals.is_sluggish && (cx.now >= self.due || cx.vitals.has_new_parameters);
        if facts.upkeep.is_none() && is_due {
            self.due = cx.now.plus(UPKEEP_INTERVAL);
            return Err(Need::Observe(Query::Upkeep(duty)));
        }
        Ok(facts.upkeep.is_some())
    }

    /// Stops the server once the instances before it have restarted: the replicas by their IDs, and the primary last.
    pub(crate) fn restart_in_turn(&mut self, cx: &Context<'_>, is_primary: bool) -> Decision {
        self.restart_obstacle = None;
        let (Some(restart), view) = (&self.findings.restart, cx.view) else { return Ok(()) };
        let is_earlier = |peer: &&Peer| is_primary || (peer.id < view.me && view.designated != Some(peer.id));
        let mut earlier = view.peers.iter().filter(|peer| peer.is_up).filter(is_earlier);
        let cause = match earlier.find(|peer| !restart.finished.contains(&peer.id)) {
            _ if view.is_frozen => "the end of maintenance mode".to_owned(),
            Some(peer) => format!("the instance on {}", peer.name),
            None => return take_action(Action::Stop(Urgency::Orderly)),
        };
        self.restart_obstacle = Some(format!("{} waits for {cause}", restart.subject));
        Ok(())
    }
}
