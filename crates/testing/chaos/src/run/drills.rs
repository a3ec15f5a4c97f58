//! Breaks the service on a standby, and checks that an alarm reports it.

use std::time::Duration;

use super::Run;
use crate::error::Error;
use crate::oracle::Violation;
use crate::topology::Gate;
use crate::topology::HostId;

/// Invalid in HAProxy's configuration and in Python.
const TYPO: &str = "lisen 80";

const DRILL_FAILED_EVENT: u32 = 20954;
const UNPUBLISHED_CHANGES_EVENT: u32 = 21082;

const DETECTION_DEADLINE: Duration = Duration::from_secs(60);

impl Run<'_> {
    /// Waits for the alarm only if nothing else has happened since the cluster was last healthy.
    pub(super) fn break_service(&mut self, node: HostId) -> Result<(), Error> {
        let file = self.cluster.workload.drilled_file.unwrap_or_default();
        self.report(self.cluster.shell(node, &format!("echo '{TYPO}' >>{file}; sync {file}")));
        let began = self.timeline.now();
        self.episode.first_resource_failure.get_or_insert(began);
        if self.episode.conditions.len() > 1 || self.episode.service_stopped || self.active.len() > 1 {
            return Ok(());
        }
        // A takeover replaces an edit of a published file, so the drill uses the published version and passes.
        let event = if self.has_files() { UNPUBLISHED_CHANGES_EVENT } else { DRILL_FAILED_EVENT };
        if event == DRILL_FAILED_EVENT && self.cluster.gate == Gate::Nftables {
            self.timeline.print(format_args!("  no alarm is expected, because drills need CAP_SYS_ADMIN"));
            return Ok(());
        }
        self.wait_until(|run| {
            let mut alarms = run.leader().into_iter().flat_map(|(_, status)| &status.alarms);
            let is_reported = alarms.any(|it| it.event == event && it.node == node.to_string());
            if !is_reported && run.timeline.now() > began + DETECTION_DEADLINE {
                return Err(
                    Violation::MissingAlarm(format!("no alarm {event} reports the typo on {node}")).into()
                );
            }
            Ok(is_reported)
        })?;
        self.timeline
            .print(format_args!("  alarm {event} reported it after {:.1?}", self.timeline.now() - began));
        Ok(())
    }

    /// Returns whether the node could be reached.
    pub(super) fn repair_service(&mut self, node: HostId) -> bool {
        let file = self.cluster.workload.drilled_file.unwrap_or_default();
        let is_repaired = self.is_running(node)
            && self.cluster.shell(node, &format!("sed -i '/^{TYPO}$/d' {file}; sync")).is_ok();
        if is_repaired {
            self.past_failures.service_repairs.insert(node, self.timeline.now());
        }
        is_repaired
    }
}
