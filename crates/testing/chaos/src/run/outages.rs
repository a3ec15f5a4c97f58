//! Compares what the client saw with what it should have seen, and with the outage history.

use std::ops::Range;
use std::time::Duration;

use serde::Deserialize;

use super::Run;
use crate::client::Instance;
use crate::error::{Context as _, Error};
use crate::names;
use crate::oracle::forecast::WATCH_TIME;
use crate::oracle::{Violation, history, interruption};
use crate::topology::HostId;

/// [`history::Record::tolerance`] for a stateless workload, and for the others.
const STATELESS_TOLERANCE: Duration = Duration::from_secs(10);
const STATEFUL_TOLERANCE: Duration = Duration::from_secs(25);

/// The maximum of `history --limit`.
const INCIDENTS_PER_PAGE: usize = 1_000;

/// The part of `steadfast history --json` that the oracles read.
#[derive(Deserialize)]
struct History {
    incidents: Vec<Incident>,
}

#[derive(Deserialize)]
struct Incident {
    group: String,
    start: String,
    duration_ms: u64,
}

/// The state before a step that must not interrupt the service.
pub(super) struct Watch {
    instance: Instance,
    since: Duration,
    referee_time: Duration,
}

impl Run<'_> {
    /// `None` unless the state is stable, so that nothing but the next step can interrupt the service.
    pub(super) fn begin_watch(&self) -> Option<Watch> {
        let instance = self.client.last_write().filter(|_| self.is_stable())?.instance;
        Some(Watch { instance, since: self.timeline.now(), referee_time: self.referee.elapsed() })
    }

    /// Watches the service for several leases after `cause`.
    pub(super) fn check_uninterrupted(&mut self, watch: &Watch, cause: &str) -> Result<(), Error> {
        let end = self.timeline.now() + WATCH_TIME;
        let violation = |what: &str| Violation::NeedlessInterruption(format!("after {cause}, {what}")).into();
        self.wait_until(|run| {
            let (writes, outage) =
                (run.client.writes_since(watch.since), run.address_outage_since(watch.referee_time));
            if let Some(what) = interruption::find(&watch.instance, &writes, outage) {
                return Err(violation(&what));
            }
            let is_served = run.is_served_since(end);
            if !is_served && run.timeline.now() > end + WATCH_TIME {
                return Err(violation("the service is down"));
            }
            Ok(is_served)
        })?;
        self.timeline.print(format_args!("  {cause} interrupted nothing"));
        self.harmless_steps += 1;
        Ok(())
    }

    /// Checks that the history of each node has every outage since the start of the run, whatever has been renamed since.
    pub(super) fn verify_history(&self) -> Result<(), Error> {
        // The history and the forecast were introduced by the same release.
        if !self.statuses.values().flat_map(|status| &status.groups).any(|group| group.protection.is_some()) {
            return Ok(());
        }
        let writes = self.client.writes_since(Duration::ZERO);
        let is_stateless = self.cluster.workload.is_stateless();
        let tolerance = if is_stateless { STATELESS_TOLERANCE } else { STATEFUL_TOLERANCE };
        for &node in self.cluster.topology.nodes() {
            let incidents = self.read_incidents(node)?;
            let record =
                history::Record { incidents: &incidents, undetectable: &self.undetectable, tolerance };
            history::check(node, &writes, &record)?;
        }
        Ok(())
    }

    /// The incidents of the groups that the service needs.
    fn read_incidents(&self, node: HostId) -> Result<Vec<Range<Duration>>, Error> {
        let action = format!("read the history on {node}");
        let groups = [self.cluster.workload.group, self.cluster.workload.leading_group()];
        let mut periods = Vec::new();
        for page in 1_u32.. {
            let command = format!("history --json --limit {INCIDENTS_PER_PAGE} --page {page}");
            let json = self.cluster.steadfast(node, &command).context(&action)?;
            let History { incidents } = serde_json::from_str(&json).context(&action)?;
            for incident in incidents
                .iter()
                .filter(|incident| groups.contains(&names::original(&incident.group).as_str()))
            {
                let start = incident.start.parse::<jiff::Timestamp>().context(&action)?;
                let start = self.timeline.since_start(start.try_into().context(&action)?);
                periods.push(start..start + Duration::from_millis(incident.duration_ms));
            }
            if incidents.len() < INCIDENTS_PER_PAGE {
                break;
            }
        }
        Ok(periods)
    }
}
