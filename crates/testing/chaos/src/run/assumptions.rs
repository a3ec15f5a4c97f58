//! Breaks what a green status assumes: a MAC address, the MTU, the data files, and that a service stays up.
//!
//! In an otherwise healthy cluster, each of these faults must be harmless or raise its own alarm.

use std::time::Duration;

use lab::Network;

use super::Run;
use crate::client::OUTAGE_THRESHOLD;
use crate::error::{Context as _, Error};
use crate::oracle::Violation;
use crate::schedule::{BrokenAssumption, Role, Step};
use crate::status::Status;
use crate::topology::{CLIENT_HOST, HostId, MEMBERS};

const DATA_FILES_LOST_EVENT: u32 = 20310;
const PATH_PROBE_FAILED_EVENT: u32 = 20430;

/// Several rounds of the slowest probe, which runs every 20 s.
const DETECTION_DEADLINE: Duration = Duration::from_secs(90);

/// Longer than the interval of 10 s at which a virtual IP is announced.
const ANNOUNCEMENT_WATCH_TIME: Duration = Duration::from_secs(12);

/// The failures after which a resource counts as unstable (docs/failures.md).
const CRASHES: usize = 3;
const CRASH_INTERVAL: Duration = Duration::from_secs(4);

const IDENTITY_FILE: &str = "/var/lib/steadfast/identity.json";

/// Drops the large packets of the cluster's own port. A reboot removes the rule.
const DROP_LARGE_PACKETS: &str = "nft 'add table inet mtu; add chain inet mtu input { type filter hook input priority 0; }; \
     add rule inet mtu input th dport 7400 meta length > 1400 drop; \
     add rule inet mtu input th sport 7400 meta length > 1400 drop'";

impl Run<'_> {
    /// Carries out a step of this module. Only the change of a MAC address overlaps with other faults.
    pub(super) fn break_assumption(&mut self, step: &Step, fault: BrokenAssumption) -> Result<(), Error> {
        let timeline = self.timeline;
        let announce = |text: &str| timeline.print(format_args!("step {}: {text}", step.number));
        if self.active.is_empty() {
            self.await_recovery()?;
        }
        let nodes = self.running(self.cluster.topology.nodes());
        let role = match fault {
            BrokenAssumption::ChangeMacAddress(role) | BrokenAssumption::LoseIdentityFile(role) => role,
            _ => Role::Owner,
        };
        match (fault, self.resolve(role, &nodes)) {
            (BrokenAssumption::ChangeMacAddress(_), Some(node))
                if self.cluster.host(node).has_own_kernel() =>
            {
                announce(
                    "skipped, because user-mode Linux cannot change the MAC address of a running interface",
                );
                Ok(())
            }
            (BrokenAssumption::ChangeMacAddress(_), Some(node)) => {
                announce(&format!("change the MAC address of {node}"));
                self.change_mac_address(node, step)
            }
            (BrokenAssumption::LoseIdentityFile(_), Some(node)) if self.is_undisturbed() => {
                announce(&format!("move the identity file of {node} away"));
                self.lose_identity_file(node)
            }
            (BrokenAssumption::CrashLoop, Some(_))
                if self.is_undisturbed() && self.cluster.workload.is_stateless() =>
            {
                announce("kill the service repeatedly");
                self.crash_repeatedly()
            }
            (BrokenAssumption::PublishOverEdit, Some(owner)) if self.is_undisturbed() && self.has_files() => {
                announce(&format!("publish from a standby over an edit on {owner}"));
                self.publish_over_edit(owner, step.number)
            }
            _ => {
                announce("skipped, because a condition is in force, or the workload does not have this step");
                Ok(())
            }
        }
    }

    /// Whether nothing has happened since the cluster was last seen fully recovered.
    pub(super) fn is_undisturbed(&self) -> bool {
        self.episode.conditions.is_empty() && !self.episode.service_stopped && self.active.is_empty()
    }

    /// Waits until the leader's status satisfies `is_reported`.
    pub(super) fn await_report(
        &mut self,
        fault: &str,
        is_reported: impl Fn(&Status) -> bool,
    ) -> Result<(), Error> {
        let began = self.timeline.now();
        self.wait_until(|run| {
            let is_found =
                run.statuses_polled > began && run.leader().is_some_and(|(_, status)| is_reported(status));
            if !is_found && run.timeline.now() > began + DETECTION_DEADLINE {
                return Err(Violation::MissingAlarm(format!("no alarm reports {fault}")).into());
            }
            Ok(is_found)
        })?;
        self.timeline.print(format_args!("  an alarm reported it after {:.1?}", self.timeline.now() - began));
        Ok(())
    }

    /// The last byte stays, because the referee identifies a host by it.
    ///
    /// The kernel is told to announce the host's IPv6 addresses, to which the host names resolve. A replica could
    /// otherwise send to the old MAC address for longer than the recovery deadline. IPv4 addresses are not announced,
    /// because that is the daemon's job for the virtual IP.
    ///
    /// The record store drops its ARP entry for the host's own address. It would otherwise depend on the host's next ARP
    /// broadcast, which Linux ignores for an entry that changed in the last second (`locktime`).
    pub(super) fn change_mac_address(&mut self, node: HostId, step: &Step) -> Result<(), Error> {
        let is_watched = step.settle && self.is_undisturbed();
        let (interface, variant) = (Network::First.interface(), step.number % 255 + 1);
        let command = format!(
            "echo 1 >/proc/sys/net/ipv6/conf/{interface}/ndisc_notify
             ip link set dev {interface} address 02:99:00:{variant:02x}:00:{:02x}",
            node.0
        );
        self.report(self.cluster.shell(node, &command));
        self.report(self.cluster.shell(CLIENT_HOST, &format!("ip neigh flush to {}", node.address())));
        if !is_watched {
            return Ok(());
        }
        // A request that was in flight during the change may time out.
        let from = self.timeline.now() + OUTAGE_THRESHOLD * 2;
        self.wait_until(|run| {
            let now = run.timeline.now();
            if now > from && !run.is_served_since(Duration::ZERO) {
                let text = format!("after the change of the MAC address of {node}, the service is down");
                return Err(Violation::NeedlessInterruption(text).into());
            }
            Ok(now > from + ANNOUNCEMENT_WATCH_TIME)
        })?;
        self.harmless_steps += 1;
        Ok(())
    }

    /// The condition is in `active` already.
    pub(super) fn reduce_mtu(&mut self, member: HostId) -> Result<(), Error> {
        // Virtual interfaces pass many segments as one packet, which a wire does not.
        for host in self.running(&MEMBERS) {
            let commands =
                Network::ALL.map(|it| format!("ip link set dev {} gso_max_segs 1", it.interface()));
            self.report(self.cluster.shell(host, &commands.join("; ")));
        }
        self.report(self.cluster.shell(member, DROP_LARGE_PACKETS));
        if self.episode.conditions.len() > 1 || self.episode.service_stopped || self.active.len() > 1 {
            return Ok(());
        }
        self.await_report(&format!("the MTU towards {member}"), |status| {
            status
                .alarms
                .iter()
                .any(|alarm| alarm.event == PATH_PROBE_FAILED_EVENT && alarm.text.contains("MTU"))
        })
    }

    /// Returns whether the member could be reached.
    pub(super) fn restore_mtu(&self, member: HostId) -> bool {
        self.is_running(member)
            && self.cluster.shell(member, "nft 'add table inet mtu; delete table inet mtu'").is_ok()
    }

    /// A daemon that started without the file would belong to no cluster, so no other step overlaps with this one.
    pub(super) fn lose_identity_file(&mut self, node: HostId) -> Result<(), Error> {
        let rename = |run: &Self, from: &str, to: &str| {
            let command = format!("mv {IDENTITY_FILE}{from} {IDENTITY_FILE}{to}");
            run.cluster.shell(node, &command).map(drop).context(format!("move the identity file of {node}"))
        };
        rename(self, "", ".away")?;
        self.await_report(&format!("the lost identity file of {node}"), |status| {
            status
                .alarms
                .iter()
                .any(|alarm| alarm.event == DATA_FILES_LOST_EVENT && alarm.node == node.to_string())
        })?;
        rename(self, ".away", "")?;
        self.last_action = self.timeline.now();
        self.await_recovery()
    }

    /// Kills the service each time that it has come back. The alarm must stay while the service runs.
    pub(super) fn crash_repeatedly(&mut self) -> Result<(), Error> {
        // This clears the failures of earlier steps, which would lengthen the backoff beyond the deadline of this one.
        self.report(self.administer(&format!("group online {}", self.leading_group_name())));
        self.last_action = self.timeline.now();
        self.await_recovery()?;
        self.episode.service_stopped = true;
        self.episode.first_resource_failure.get_or_insert(self.timeline.now());
        for _ in 0..CRASHES {
            let Some(owner) = self.resolve(Role::Owner, self.cluster.topology.nodes()) else { break };
            self.report(self.cluster.shell(owner, self.cluster.workload.kill_command));
            let killed = self.timeline.now();
            self.wait_until(|run| {
                run.episode.check_deadline(killed, run.timeline.now(), "the killed service is down")?;
                Ok(run.is_served_since(killed + CRASH_INTERVAL))
            })?;
        }
        self.await_report("the crash loop", |status| status.has_unstable_resource)
    }
}
