//! Carries out the steps: injects and removes faults, and runs the administrator's commands.
//!
//! A command may be refused or time out, for example without quorum. That is no failure, but its outcome is
//! unknown, so the undo of an administrative state is repeated until the cluster acknowledges it.

use std::time::Duration;

use lab::Traffic;

use super::Run;
use crate::cluster::CommandError;
use crate::condition::{Condition, Direction, Edit, Partition, Process, Scope};
use crate::configuration::Configuration;
use crate::consumers::Consumers;
use crate::error::{Context as _, Error};
use crate::oracle::writes::may_erase;
use crate::schedule::{Action, Role, Step};
use crate::topology::{HostId, MEMBERS};

/// The ID of the event that a node logs when it pauses itself.
const PAUSED_AFTER_RESETS: &str = "20916";

/// A full disk stops the database only when a write needs a new block.
const WRITES_ON_FULL_DISK: usize = 20;

/// `TimeoutStopSec=` of the packaged unit, after which systemd kills the daemon, and a margin.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(190);

const COMMAND_RETRY_DELAY: Duration = Duration::from_secs(2);

const ROTATE_KEYS_IN_BACKGROUND: &str = "setsid steadfast cluster rotate-keys >/dev/null 2>&1 </dev/null &";

impl Run<'_> {
    pub(super) fn perform(&mut self, step: &Step) -> Result<(), Error> {
        let timeline = self.timeline;
        let announce = |text: String| timeline.print(format_args!("step {}: {text}", step.number));
        let skip = |reason: &str| {
            announce(format!("skipped, because {reason}"));
            Ok(())
        };
        let (role, candidates) = match step.action {
            Action::End(number) => {
                let Some(condition) = self.active.remove(&number) else {
                    return skip(&format!("step {number} was skipped"));
                };
                announce(format!("end the {condition}"));
                return self.end(condition);
            }
            Action::Begin(condition) => {
                return match self.resolve_condition(condition) {
                    Some(condition) => self.perform_beginning(step, condition),
                    None => skip("no running member has its target"),
                };
            }
            Action::BriefStall(process, role, time) => return self.stall_briefly(step, process, role, time),
            Action::Publish(role, is_broken) => return self.publish_files(step, role, is_broken),
            Action::RotateKeys => {
                self.rotate_keys(step);
                return Ok(());
            }
            Action::Break(fault) => return self.break_assumption(step, fault),
            Action::BreakDatabase(fault) => return self.inject_database_fault(step.number, fault),
            Action::Rename(rename) => return self.rename(step, Some(rename)),
            Action::RollBackRename => return self.rename(step, None),
            Action::TestForecast(role) => {
                announce("wait for a stable state, to test the forecast".to_owned());
                self.await_stable_state()?;
                (role, self.running(&MEMBERS))
            }
            Action::KillService => (Role::Owner, self.running(self.cluster.topology.nodes())),
            Action::PressMemory(role) => (role, self.running(self.cluster.topology.nodes())),
            Action::MoveGroup(role) => (role, self.cluster.topology.nodes().to_vec()),
            Action::KillDaemon(role)
            | Action::RestartDaemon(role)
            | Action::Reboot(role)
            | Action::Replace(role) => (role, self.running(&MEMBERS)),
        };
        let Some(host) = self.resolve(role, &candidates) else { return skip("no member is running") };
        if matches!(step.action, Action::Replace(_)) && !self.may_replace(host)? {
            return skip(&format!("{host} cannot be replaced safely now"));
        }
        self.perform_on(host, step, announce)
    }

    fn rotate_keys(&self, step: &Step) {
        self.timeline.print(format_args!("step {}: rotate the keys", step.number));
        self.report(self.cluster.shell(self.admin_node(), ROTATE_KEYS_IN_BACKGROUND));
    }

    fn perform_beginning(&mut self, step: &Step, condition: Condition<HostId>) -> Result<(), Error> {
        if condition == Condition::HungArchive {
            // The next step must find a replica to promote.
            self.require_healthy_cluster()?;
        }
        self.timeline.print(format_args!("step {}: begin the {condition}", step.number));
        self.watch_if_harmless(step, condition, |run| run.begin(step.number, condition))
    }

    /// Runs `begin`. In a healthy cluster, a fault in something that the service does not need must not interrupt it.
    pub(super) fn watch_if_harmless(
        &mut self,
        step: &Step,
        condition: Condition<HostId>,
        begin: impl FnOnce(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let is_harmless = match condition {
            Condition::Stall(Process::PluginHost | Process::GateKeeper, _) | Condition::BrokenService(_) => {
                true
            }
            Condition::Stall(Process::Daemon, host) => self.cluster.topology.is_witness(host),
            _ => false,
        };
        let watch = self.begin_watch().filter(|_| step.settle && is_harmless && self.is_undisturbed());
        begin(self)?;
        watch.map_or(Ok(()), |watch| self.check_uninterrupted(&watch, &format!("the {condition}")))
    }

    fn perform_on(&mut self, host: HostId, step: &Step, announce: impl Fn(String)) -> Result<(), Error> {
        let was_undisturbed = self.is_undisturbed();
        match step.action {
            Action::KillService | Action::MoveGroup(_) => self.episode.service_stopped = true,
            Action::TestForecast(_) => {}
            _ => self.episode.conditions.push(Condition::PowerLoss(host)),
        }
        match step.action {
            Action::PressMemory(_) => {
                announce(format!("put the memory of {host} under pressure"));
                match self.cluster.shell(host, crate::storage::PRESS_MEMORY) {
                    Err(error) if was_undisturbed => return Err(error).context("cause memory pressure"),
                    result => self.report(result),
                }
            }
            Action::TestForecast(_) => self.test_forecast(step.number, host)?,
            Action::KillService => {
                announce(format!("kill the service on {host}"));
                self.episode.first_resource_failure.get_or_insert(self.timeline.now());
                self.report(self.cluster.shell(host, self.cluster.workload.kill_command));
            }
            Action::KillDaemon(_) => {
                announce(format!("kill the daemon on {host}"));
                self.report(self.cluster.systemctl(host, "kill --kill-who=main --signal=KILL"));
            }
            Action::RestartDaemon(_) => {
                announce(format!("restart the daemon on {host}"));
                self.stop_daemon(host)?;
                self.report(self.cluster.systemctl(host, "start --no-block"));
            }
            Action::Reboot(_) => {
                announce(format!("reboot {host}"));
                self.stop_daemon(host)?;
                self.cluster.power_off(host)?;
                self.boot(host)?;
            }
            Action::MoveGroup(_) => {
                announce(format!("move the group to {host}"));
                let group = self.leading_group_name();
                self.report(self.administer(&format!("group move {group} --to {host} --no-wait")));
            }
            Action::Replace(_) => {
                announce(format!("replace {host}"));
                self.replace(host)?;
            }
            _ => unreachable!("`perform` handles the steps without a host"),
        }
        Ok(())
    }

    pub(super) fn begin(&mut self, step: u32, condition: Condition<HostId>) -> Result<(), Error> {
        let cluster = self.cluster;
        self.active.insert(step, condition);
        self.pending_undo.retain(|pending| *pending != condition);
        self.episode.conditions.push(condition);
        match condition {
            Condition::PowerLoss(host) => cluster.power_off(host)?,
            Condition::HostFrozen(host) => cluster.host(host).freeze()?,
            Condition::Stall(process, host) => self.stall(process, host),
            Condition::Partition(partition) => {
                self.traffic(partition).into_iter().try_for_each(|traffic| cluster.lab.cut(traffic))?;
            }
            Condition::CarrierLoss(host, network) => cluster.lab.link_down(cluster.host(host), network)?,
            Condition::FullDisk(host) => {
                self.report(cluster.set_disk_full(host, true)?);
                let _acknowledged = (0..WRITES_ON_FULL_DISK).take_while(|_| self.write_database()).count();
            }
            Condition::ReadOnlyDisk(host) => {
                self.report(cluster.set_disk_read_only(host, true));
                self.write_database();
            }
            Condition::BrokenService(node) => self.break_service(node)?,
            Condition::SmallMtu(host) => self.reduce_mtu(host)?,
            Condition::HungArchive => self.block_archive()?,
            Condition::Drain(node) => self.report(self.administer(&format!("node drain {node} --no-wait"))),
            Condition::Maintenance(scope) => self.report(self.set_maintenance(scope, "on")),
            Condition::Edit(edit) => {
                if matches!(edit, Edit::MissingDisk | Edit::FailingProcess) {
                    self.episode.first_resource_failure.get_or_insert(self.timeline.now());
                }
                let applied = self.apply_configuration(self.admin_node())?;
                self.report(applied);
            }
        }
        Ok(())
    }

    /// Removes the cause of a condition that is no longer in `active`.
    pub(super) fn end(&mut self, condition: Condition<HostId>) -> Result<(), Error> {
        let cluster = self.cluster;
        match condition {
            Condition::PowerLoss(host) => self.boot(host)?,
            Condition::HostFrozen(host) => {
                cluster.host(host).thaw()?;
                self.resume_thawed(host);
            }
            Condition::Stall(process, host) => self.resume(process, host),
            Condition::Partition(partition) => {
                self.traffic(partition).iter().try_for_each(|traffic| cluster.lab.restore(traffic))?;
            }
            Condition::CarrierLoss(host, _) if !cluster.host(host).is_up() => {}
            Condition::CarrierLoss(host, network) => cluster.lab.link_up(cluster.host(host), network)?,
            Condition::HungArchive => Consumers::unblock_archive(cluster)?,
            Condition::FullDisk(_)
            | Condition::ReadOnlyDisk(_)
            | Condition::BrokenService(_)
            | Condition::SmallMtu(_)
            | Condition::Drain(_)
            | Condition::Maintenance(_)
            | Condition::Edit(_) => {
                self.pending_undo.push(condition);
                self.retry_undo()?;
            }
        }
        Ok(())
    }

    pub(super) fn retry_undo(&mut self) -> Result<(), Error> {
        // The disk of a host with its own kernel can be restored only while that host is running.
        for condition in self.pending_undo.clone() {
            let is_undone = match condition {
                Condition::FullDisk(host) => self.cluster.set_disk_full(host, false)?.is_ok(),
                Condition::ReadOnlyDisk(host) => self.cluster.set_disk_read_only(host, false).is_ok(),
                Condition::BrokenService(node) => self.repair_service(node),
                Condition::SmallMtu(host) => self.restore_mtu(host),
                _ => false,
            };
            if is_undone {
                self.pending_undo.retain(|pending| *pending != condition);
                self.last_action = self.timeline.now();
            }
        }
        if !self.statuses.values().any(crate::status::Status::is_quorate) {
            return Ok(());
        }
        if let Err(error) = self.repeat_rename() {
            self.timeline.log(format_args!("  the rename is not acknowledged yet: {error}"));
        }
        let is_administrative = |condition: &Condition<HostId>| condition.impaired_hosts().is_empty();
        let Some(index) = self.pending_undo.iter().position(is_administrative) else { return Ok(()) };
        let condition = self.pending_undo[index];
        let result = match condition {
            Condition::Drain(node) => self.administer(&format!("node resume {node} --no-wait")),
            Condition::Maintenance(scope) => self.set_maintenance(scope, "off"),
            _ => self.apply_configuration(self.admin_node())?,
        };
        match result {
            Ok(_) => {
                self.timeline.log(format_args!("  the {condition} is undone"));
                self.pending_undo.remove(index);
                self.last_action = self.timeline.now();
            }
            Err(error) => self.timeline.log(format_args!("  the {condition} is not undone yet: {error}")),
        }
        Ok(())
    }

    /// Applies the workload with the active edits. The outer error is the test's, the inner one the product's.
    pub(super) fn apply_configuration(
        &mut self,
        node: HostId,
    ) -> Result<Result<String, CommandError>, Error> {
        let text = self.configuration_text()?;
        Ok(self.repeat_rename().and_then(|()| self.apply_text(node, &text)))
    }

    pub(super) fn configuration_text(&self) -> Result<String, Error> {
        let edits = self.active.values().filter_map(|condition| match condition {
            Condition::Edit(edit) => Some(*edit),
            _ => None,
        });
        let (names, gate, has_plugin) = (self.renames.names, self.cluster.gate, self.cluster.has_plugin);
        let text = Configuration {
            edits: edits.collect(),
            names,
            gate,
            has_plugin,
            without_quorum: self.cluster.without_quorum,
        }
        .text(self.cluster.workload)?;
        Ok(self
            .cluster
            .consumers
            .iter()
            .fold(text, |text, consumers| consumers.adapt_configuration(&text, self.access_rules)))
    }

    pub(super) fn apply_text(&mut self, node: HostId, text: &str) -> Result<String, CommandError> {
        let result = self.cluster.steadfast(node, &format!("apply --json --file - <<'END'\n{text}END"));
        self.configurations.record(text.to_owned(), result.is_ok());
        result
    }

    /// Makes a change that no later one overwrites and that affects no group. Returns whether it was acknowledged.
    pub(super) fn write_database(&mut self) -> bool {
        self.database_write_attempts += 1;
        let name = format!("write-{}", self.database_write_attempts);
        let has_quorum = self.statuses.values().any(crate::status::Status::is_quorate);
        has_quorum
            && self.administer(&format!("credential create {name} --role viewer")).is_ok()
            && self.database_writes.insert(name)
    }

    /// A replacement needs the other members, and must not erase the last current copy of any data.
    fn may_replace(&mut self, member: HostId) -> Result<bool, Error> {
        self.poll_statuses()?;
        let Some((_, leader)) = self.leader() else { return Ok(false) };
        let has_fault = self.active.values().any(|condition| !condition.impaired_hosts().is_empty());
        let current = self
            .statuses
            .iter()
            .filter(|(_, status)| status.is_quorate() && status.revision >= leader.revision);
        // A node that was asked after the leader may have a later in-sync set.
        let latest = self.statuses.values().max_by_key(|status| status.revision).unwrap_or(leader);
        let copies = [current.map(|(node, _)| *node).collect(), self.cluster.workload.current_copies(latest)];
        Ok(!has_fault && leader.quorum.present == MEMBERS.len() && may_erase(member, &copies))
    }

    /// Follows "A node is permanently lost" in docs/operations.md.
    fn replace(&mut self, member: HostId) -> Result<(), Error> {
        self.cluster.power_off(member)?;
        self.statuses.remove(&member);
        let has_disk = self.episode.had_disk() || self.cluster.workload.storage.is_some();
        if has_disk && !self.cluster.topology.is_witness(member) {
            self.repeat_command("confirm-down", |run| {
                run.administer(&format!("node confirm-down {member}"))
            })?;
        }
        // The acknowledged eviction also proves that the remaining members have the whole database.
        self.repeat_command("evict", |run| run.administer(&format!("node evict {member}")))?;
        self.cluster.erase_data(member)?;
        if self.cluster.without_quorum && !self.cluster.topology.is_witness(member) {
            self.repeat_command("confirm-down", |run| {
                run.administer(&format!("node confirm-down {member}"))
            })?;
        }
        self.boot(member)?;
        self.cluster.erase_replica(member)?;
        self.repeat_command("join", |run| {
            run.cluster.systemctl(member, "start")?;
            run.cluster.join(member, run.admin_node())
        })
    }

    /// Repeats a command that a cluster with a healthy majority must accept.
    fn repeat_command(
        &mut self,
        name: &str,
        command: impl Fn(&Self) -> Result<String, CommandError>,
    ) -> Result<(), Error> {
        let start = self.timeline.now();
        while let Err(error) = command(self) {
            let failed = self.timeline.now();
            let problem = format!("`{name}` fails: {error}");
            self.timeline.log(format_args!("  {problem}"));
            self.episode.check_deadline(start, failed, &problem)?;
            self.wait_until(|run| Ok(run.timeline.now() >= failed + COMMAND_RETRY_DELAY))?;
        }
        Ok(())
    }

    fn stop_daemon(&mut self, member: HostId) -> Result<(), Error> {
        self.report(self.cluster.systemctl(member, "stop --no-block"));
        let deadline = self.timeline.now() + SHUTDOWN_TIMEOUT;
        self.wait_until(|run| {
            let is_stopped =
                run.cluster.systemctl(member, "show --value -p MainPID").is_ok_and(|pid| pid.trim() == "0");
            Ok(is_stopped || run.timeline.now() > deadline)
        })
    }

    fn boot(&self, member: HostId) -> Result<(), Error> {
        self.cluster.boot(member)?;
        // A host boots with its cables plugged in.
        for condition in self.active.values() {
            if let Condition::CarrierLoss(host, network) = *condition
                && host == member
            {
                self.cluster.lab.link_down(self.cluster.host(host), network)?;
            }
        }
        Ok(())
    }

    fn set_maintenance(&self, scope: Scope, switch: &str) -> Result<String, CommandError> {
        let group = if scope == Scope::Group { self.leading_group_name() } else { String::new() };
        self.administer(&format!("maintenance {switch} {group}"))
    }

    /// Resumes a node that has paused itself after repeated watchdog resets, as the manual tells the administrator to.
    /// Each pause needs a new event, so a node that is paused for any other reason still fails the recovery check.
    pub(super) fn resume_after_watchdog_resets(&mut self) {
        for &node in self.cluster.topology.nodes() {
            let mut members = self.statuses.get(&node).into_iter().flat_map(|status| &status.nodes);
            if !members.any(|member| member.name == node.to_string() && member.state == "paused") {
                continue;
            }
            let query = format!("events --id {PAUSED_AFTER_RESETS} --json");
            let Ok(pauses) = self.cluster.steadfast(node, &query) else { continue };
            let is_new =
                pauses.contains(PAUSED_AFTER_RESETS) && self.resumed_pauses.get(&node) != Some(&pauses);
            if is_new && self.administer(&format!("node resume {node} --no-wait")).is_ok() {
                self.timeline
                    .print(format_args!("  {node} was paused after two watchdog resets, and is resumed"));
                self.resumed_pauses.insert(node, pauses);
                // Only once, so that a node that keeps resetting cannot postpone the deadline indefinitely.
                if self.episode.resumed_nodes.insert(node) {
                    self.last_action = self.timeline.now();
                }
            }
        }
    }

    pub(super) fn administer(&self, args: &str) -> Result<String, CommandError> {
        self.cluster.steadfast(self.admin_node(), args)
    }

    /// The node on which the administrator works: a running one, preferably with quorum and without a fault.
    pub(super) fn admin_node(&self) -> HostId {
        let rank = |node: &&HostId| {
            let is_quorate = self.statuses.get(node).is_some_and(|status| status.is_quorate());
            let is_impaired = self.active.values().any(|condition| condition.impaired_hosts().contains(node));
            (self.is_running(**node), is_quorate, !is_impaired)
        };
        self.cluster.topology.nodes().iter().max_by_key(rank).copied().unwrap_or(MEMBERS[0])
    }

    pub(super) fn report(&self, result: Result<String, CommandError>) {
        result
            .err()
            .into_iter()
            .for_each(|error| self.timeline.print(format_args!("  the command failed: {error}")));
    }

    pub(super) fn running(&self, members: &[HostId]) -> Vec<HostId> {
        members.iter().copied().filter(|member| self.is_running(*member)).collect()
    }

    pub(super) fn resolve(&self, role: Role, candidates: &[HostId]) -> Option<HostId> {
        let owner = self.client.last_write().map_or(MEMBERS[0], |write| write.instance.node);
        role.resolve(owner, self.leader().map_or(owner, |(leader, _)| leader), candidates)
    }

    fn resolve_condition(&self, condition: Condition<Role>) -> Option<Condition<HostId>> {
        let running = |role| self.resolve(role, &self.running(&MEMBERS));
        Some(match condition {
            Condition::PowerLoss(role) => Condition::PowerLoss(running(role)?),
            Condition::HostFrozen(role) => Condition::HostFrozen(running(role)?),
            Condition::Stall(process, role) => Condition::Stall(process, self.resolve_stall(process, role)?),
            Condition::CarrierLoss(role, network) => Condition::CarrierLoss(running(role)?, network),
            Condition::SmallMtu(role) => {
                Condition::SmallMtu(running(role).filter(|host| !self.cluster.host(*host).has_own_kernel())?)
            }
            Condition::FullDisk(role) => Condition::FullDisk(running(role)?),
            Condition::ReadOnlyDisk(role) => Condition::ReadOnlyDisk(running(role)?),
            Condition::BrokenService(role) => {
                self.cluster.workload.drilled_file?;
                Condition::BrokenService(self.resolve(role, &self.running(self.cluster.topology.nodes()))?)
            }
            Condition::Drain(role) => Condition::Drain(self.resolve(role, self.cluster.topology.nodes())?),
            Condition::Maintenance(scope) => Condition::Maintenance(scope),
            Condition::HungArchive => Condition::HungArchive,
            Condition::Edit(edit) => Condition::Edit(edit),
            Condition::Partition(Partition { host, peer, direction, protocol }) => {
                let host = running(host)?;
                let others: Vec<_> = MEMBERS.into_iter().filter(|member| *member != host).collect();
                let peer = peer.and_then(|role| self.resolve(role, &others));
                Condition::Partition(Partition { host, peer, direction, protocol })
            }
        })
    }

    fn traffic(&self, partition: Partition<HostId>) -> Vec<Traffic> {
        let is_peer =
            |member: &HostId| partition.peer.map_or(*member != partition.host, |peer| peer == *member);
        let host = self.cluster.host(partition.host);
        let traffic = |peer| {
            let traffic = match partition.direction {
                Direction::Both => Traffic::between(host, peer),
                Direction::Inbound => Traffic::one_way(peer, host),
                Direction::Outbound => Traffic::one_way(host, peer),
            };
            partition.protocol.into_iter().fold(traffic, Traffic::only)
        };
        MEMBERS.into_iter().filter(is_peer).map(|peer| traffic(self.cluster.host(peer))).collect()
    }
}
