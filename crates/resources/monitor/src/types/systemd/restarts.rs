//! Reports the time for which a unit was down during a restart that the cluster did not order.
//!
//! Such a restart leaves no failed state behind if it was requested, or if it ended before the monitor looked. The times
//! come from systemd, so they do not depend on when the monitor runs. systemd keeps only those of the latest restart.

use super::bus::{BusError, SERVICE, UNIT};
use super::watch::UnitWatch;
use crate::deadlines;
use crate::kind::MonitorContext;
use resource_api::message::{PastOutage, RestartCause};
use resource_api::{FromMonitor, ResourceId};
use rustix::time::{ClockId, clock_gettime};
use std::sync::Arc;
use std::time::Duration;

/// The latest start of a unit. The times are on CLOCK_MONOTONIC, and zero if the change has never happened.
#[derive(Debug, Clone, Copy)]
pub(super) struct Activation {
    /// When the unit last became active.
    entered: Duration,
    /// When the unit last stopped being active.
    exited: Duration,
    /// `Restart=` enqueues the same job as `systemctl restart`, but also increments this counter. A requested start
    /// resets it.
    automatic_restarts: i32,
}

impl Activation {
    pub(super) async fn read(watch: &UnitWatch) -> Result<Self, BusError> {
        // In this order, a restart between the requests cannot pair a new start with the exit before an older one.
        let entered = watch.optional_property(UNIT, "ActiveEnterTimestampMonotonic").await?;
        let exited = watch.optional_property(UNIT, "ActiveExitTimestampMonotonic").await?;
        Ok(Self {
            entered: Duration::from_micros(entered),
            exited: Duration::from_micros(exited),
            automatic_restarts: watch.optional_property(SERVICE, "NRestarts").await?,
        })
    }

    /// Whether systemd has restarted the unit, or is restarting it, because it failed after `known`.
    pub(super) fn has_failed_since(&self, known: &Self) -> bool {
        self.automatic_restarts > known.automatic_restarts
    }

    /// The cause of this start, if it has ended an outage that `known` does not include.
    fn restart_cause(&self, known: Option<&Self>) -> Option<RestartCause> {
        let has_ended_outage = !self.exited.is_zero() && self.exited < self.entered;
        if !has_ended_outage || known.is_some_and(|known| known.entered == self.entered) {
            return None;
        }
        match (self.automatic_restarts, known) {
            (1.., _) => Some(RestartCause::Failure),
            (_, Some(_)) => Some(RestartCause::Request),
            // The first start that a watch finds is usually the cluster's own.
            (_, None) => None,
        }
    }
}

/// Sends the restarts of one resource to the daemon.
pub(super) struct RestartReporter {
    id: ResourceId,
    context: Arc<MonitorContext>,
}

impl RestartReporter {
    pub(super) fn new(id: ResourceId, context: Arc<MonitorContext>) -> Self {
        Self { id, context }
    }

    /// Reports the outage before `latest`, if it is news. `known` is the previous result of the same watch.
    pub(super) fn report(&self, unit: &str, known: Option<&Activation>, latest: &Activation) {
        let Some(cause) = latest.restart_cause(known) else { return };
        let text = match cause {
            RestartCause::Failure => {
                format!("{unit} exited, and systemd restarted it (Restart=); see `journalctl -u {unit}`")
            }
            RestartCause::Request => format!("{unit} was restarted outside the cluster"),
        };
        let (began_boot_ns, ended_boot_ns) = (to_boot_ns(latest.exited), to_boot_ns(latest.entered));
        let outage = PastOutage { id: self.id.clone(), began_boot_ns, ended_boot_ns, cause, text };
        self.context.send(FromMonitor::PastOutage { outage });
    }
}

/// Converts a past time on CLOCK_MONOTONIC to CLOCK_BOOTTIME.
fn to_boot_ns(monotonic: Duration) -> u64 {
    let now = Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default();
    let age_ns = u64::try_from(now.saturating_sub(monotonic).as_nanos()).unwrap_or(u64::MAX);
    deadlines::now_ns().saturating_sub(age_ns)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn activation(exited_secs: u64, entered_secs: u64, automatic_restarts: i32) -> Activation {
        let (exited, entered) = (Duration::from_secs(exited_secs), Duration::from_secs(entered_secs));
        Activation { entered, exited, automatic_restarts }
    }

    #[test]
    fn only_a_finished_restart_outside_the_cluster_is_an_outage() {
        let (first, crashed) = (activation(0, 1, 0), activation(5, 6, 1));
        for (known, latest, cause) in [
            (None, first, None),
            (None, activation(5, 6, 0), None),
            (None, crashed, Some(RestartCause::Failure)),
            (Some(first), crashed, Some(RestartCause::Failure)),
            (Some(crashed), crashed, None),
            (Some(crashed), activation(8, 9, 0), Some(RestartCause::Request)),
            (Some(first), activation(5, 1, 1), None),
            (None, activation(0, 6, 1), None),
        ] {
            assert_eq!(latest.restart_cause(known.as_ref()), cause, "{known:?}, {latest:?}");
        }
    }
}
