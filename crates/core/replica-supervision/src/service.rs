//! Decides whether an instance serves clients, and when a primary that does not gives up its role (rules 10 and 12).

use crate::context::{Context, Probe, Serving};
use crate::decision::{Decision, fail_resource};
use crate::progress::Progress;
use model::{HumanDuration, Moment};
use resource_api::replication::Peer;
use std::time::Duration;

/// A failure is reported once it has lasted this long. The restart after the crash of a session is usually shorter.
pub(crate) const ALARM_DELAY: Duration = Duration::from_secs(3);

/// How long the successor of a failed primary must serve before it may give up its role for the same reason.
const PROBATION: Duration = Duration::from_secs(600);

/// The result of the probes of one instance.
#[derive(Debug, Default)]
pub(crate) struct Service {
    probe: Probe,
    /// Since when the probe has had this kind of result.
    since: Moment,
    /// It stalls only while a primary refuses connections.
    work: Progress,
    /// The latest primary that this instance has followed did not serve, and this one has not served for long since.
    succeeds_failed_primary: bool,
}

impl Service {
    pub(crate) fn record_probe(&mut self, now: Moment, probe: Probe, work: Option<u64>) {
        if std::mem::discriminant(&probe) != std::mem::discriminant(&self.probe) {
            self.since = now;
        }
        self.probe = probe;
        self.work.record_counter(now, work);
    }

    /// On a replica: remembers the state of its primary.
    pub(crate) fn watch_primary(&mut self, cx: &Context<'_>) {
        match cx.view.source().map(|primary| cx.peer_serving(primary.id)) {
            Some(Serving::Yes) => self.succeeds_failed_primary = false,
            Some(Serving::No) => self.succeeds_failed_primary = true,
            Some(Serving::Unknown) | None => {}
        }
    }

    pub(crate) fn to_announcement(&self) -> Serving {
        match self.probe {
            Probe::Passed => Serving::Yes,
            Probe::Failed(_) => Serving::No,
            Probe::Pending | Probe::Blocked(_) => Serving::Unknown,
        }
    }

    /// The cause, if clients have been refused for at least `delay`.
    pub(crate) fn find_failure(&self, now: Moment, delay: Duration) -> Option<&str> {
        match &self.probe {
            Probe::Failed(cause) if now.since(self.since) >= delay => Some(cause),
            _ => None,
        }
    }

    /// The cause, if clients have been waiting for the whole timeout.
    pub(crate) fn find_blockage(&self, cx: &Context<'_>) -> Option<&str> {
        match &self.probe {
            Probe::Blocked(cause) if cx.now.since(self.since) >= cx.settings.service_timeout => Some(cause),
            _ => None,
        }
    }

    /// Fails a primary that serves no clients if a replica would, or if its recovery makes no progress.
    pub(crate) fn judge_primary(&mut self, cx: &Context<'_>) -> Decision {
        if self.probe == Probe::Passed && cx.now.since(self.since) >= PROBATION {
            self.succeeds_failed_primary = false;
        }
        let timeout = cx.settings.service_timeout;
        let Some(cause) = self.find_failure(cx.now, timeout).filter(|_| !cx.view.is_frozen) else {
            return Ok(());
        };
        let is_successor = |peer: &Peer| {
            peer.is_up
                && cx.view.record.in_sync.contains(&peer.id)
                && cx.peer_serving(peer.id) == Serving::Yes
        };
        let has_successor = cx.view.is_primary() && cx.view.peers.iter().any(is_successor);
        if has_successor && !self.succeeds_failed_primary {
            fail_resource(format!("for {}, {cause}", HumanDuration(timeout)))
        } else if self.work.stall_duration(cx.now) >= cx.progress_timeout() {
            let waited = HumanDuration(cx.progress_timeout());
            fail_resource(format!("its recovery has made no progress for {waited}, and {cause}"))
        } else {
            Ok(())
        }
    }
}
