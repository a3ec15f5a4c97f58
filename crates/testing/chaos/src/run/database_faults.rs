//! Carries out the procedures of `database_fault`, and makes the WAL archive hang.

use std::io::{self, ErrorKind};
use std::time::Duration;

use super::Run;
use crate::cluster::CommandError;
use crate::condition::Condition;
use crate::consumers::{AccessRules, Consumers, Server};
use crate::database_fault::{DatabaseFault, Effect, Operation, RECLONE, REJECTED_USER, Remedy, Target};
use crate::error::{Context as _, Error};
use crate::oracle::Violation;
use crate::postgresql;
use crate::status::{ReplicaStatus, Status};
use crate::topology::{CLIENT_HOST, HostId};

const GROUP_DEGRADED_EVENT: u32 = 20951;

/// The time for a reload, for a replica to leave the in-sync set or to rejoin, and for a copy of the subscriber's slot.
const REACTION_TIMEOUT: Duration = Duration::from_secs(90);

impl<'a> Run<'a> {
    /// The schedule has this step only while no condition is active.
    pub(super) fn inject_database_fault(&mut self, step: u32, fault: DatabaseFault) -> Result<(), Error> {
        let procedure = fault.to_procedure();
        self.require_healthy_cluster()?;
        let before =
            self.client.last_write().ok_or("no write was acknowledged").context("find the primary")?;
        let target = match procedure.target {
            Target::Primary => before.instance.node,
            Target::InSyncReplica => self.await_in_sync_replica(before.instance.node)?,
        };
        self.timeline.print(format_args!("step {step}: {} {target}", procedure.description));
        for &operation in procedure.operations {
            if procedure.effect == Effect::Failure {
                self.episode.first_resource_failure.get_or_insert(self.timeline.now());
            }
            self.timeline.log(format_args!("  next operation: {operation:?}"));
            self.perform_operation(operation, step, target)?;
            self.last_action = self.timeline.now();
        }
        self.await_recovery()?;
        let other =
            self.client.writes_since(before.sent).into_iter().find(|it| it.instance != before.instance);
        match other.filter(|_| procedure.effect == Effect::KeepsRunning) {
            Some(other) => {
                let text =
                    format!("in step {step}, {} replaced the primary {}", other.instance, before.instance);
                Err(Violation::NeedlessInterruption(text).into())
            }
            None => Ok(()),
        }
    }

    /// Waits for a recovery, unless nothing has disturbed the cluster since the last one. No condition may be active.
    pub(super) fn require_healthy_cluster(&mut self) -> Result<(), Error> {
        if self.is_undisturbed() && self.find_problem().is_none() { Ok(()) } else { self.await_recovery() }
    }

    fn perform_operation(&mut self, operation: Operation, step: u32, target: HostId) -> Result<(), Error> {
        match operation {
            Operation::Run(script) => self.run_script(step, target, script),
            Operation::Verify { promise, script } => {
                let broken = |error| Violation::WrongReaction(format!("expected that {promise}: {error}"));
                self.run_on_target(step, target, script)?.map_err(broken)?;
                self.timeline.print(format_args!("  {promise}"));
                Ok(())
            }
            Operation::PowerOff => self.cut_power(target),
            Operation::Boot => self.cluster.boot(target),
            Operation::DamageOffline(script) => self.damage_offline(step, target, script),
            Operation::MoveToTarget => self.switch_over(target),
            Operation::MoveFromTarget => {
                let replica = self.await_in_sync_replica(target)?;
                self.switch_over(replica)
            }
            Operation::RejectUser => self.reject_user(),
            Operation::RestoreConfiguration => {
                self.check_rejected_user()?;
                self.apply_access_rules(AccessRules::Original)
            }
            Operation::AwaitAlarm(text) => self.await_report(&format!("\"{text}\" for {target}"), |status| {
                alarms_about(status, target).any(|alarm| alarm.contains(text))
            }),
            Operation::AwaitProblem(text) => {
                self.await_instance(target, &format!("report \"{text}\""), |instance| {
                    instance.and_then(|it| it.problem.as_ref()).is_some_and(|problem| problem.contains(text))
                })
            }
            Operation::AwaitFailover => {
                self.await_primary(&format!("no replica has taken over from {target}"), |node| node != target)
            }
            Operation::AwaitRecovery => self.await_healthy_cluster(),
            Operation::FollowRemedy(remedy) => {
                self.await_report(&format!("a remedy for {target}"), |status| {
                    find_remedy(status, target, remedy).is_some()
                })?;
                self.run_remedy(step, target, remedy)
            }
            Operation::RecloneUnlessRejoined => self.reclone_unless_rejoined(step, target),
        }
    }

    fn damage_offline(&mut self, step: u32, target: HostId, script: &str) -> Result<(), Error> {
        self.cut_power(target)?;
        self.await_instance(target, "leave the in-sync set", |instance| {
            instance.is_none_or(|it| !it.in_sync && !it.is_streaming())
        })?;
        self.cluster.host(target).start()?;
        self.run_script(step, target, script)?;
        self.cluster.start_daemon(target)
    }

    fn reclone_unless_rejoined(&mut self, step: u32, target: HostId) -> Result<(), Error> {
        self.await_success(REACTION_TIMEOUT, |run| {
            let is_named = run.leader().is_some_and(|(_, it)| find_remedy(it, target, RECLONE).is_some());
            let text = format!("{target} does not stream, and no alarm names `group reclone`");
            (is_named || run.is_streaming(target)).then_some(()).ok_or(Violation::MissingAlarm(text).into())
        })?;
        if !self.is_streaming(target) {
            return self.run_remedy(step, target, RECLONE);
        }
        self.timeline.print(format_args!("  {target} streams again without a new clone"));
        Ok(())
    }

    fn run_script(&self, step: u32, target: HostId, script: &str) -> Result<(), Error> {
        self.run_on_target(step, target, script)?.map(drop).context(format!("run `{script}` on {target}"))
    }

    fn consumers(&self) -> Result<&'a Consumers, Error> {
        self.cluster.consumers.as_ref().ok_or("the workload has no such database").context("inject the fault")
    }

    /// The outer error is the test's, the inner one the script's.
    fn run_on_target(
        &self,
        step: u32,
        node: HostId,
        script: &str,
    ) -> Result<Result<String, CommandError>, Error> {
        let (environment, group) = (self.consumers()?.node_environment(), self.leading_group_name());
        let script = format!("set -e; export {environment} GROUP={group} NODE={node} STEP={step}\n{script}");
        Ok(self.cluster.shell(node, &script))
    }

    /// Runs the command that the leader's latest status names.
    fn run_remedy(&self, step: u32, node: HostId, remedy: Remedy) -> Result<(), Error> {
        let command = self.leader().and_then(|(_, status)| find_remedy(status, node, remedy));
        let command = command.ok_or("no alarm names it").context("find the remedy")?;
        self.timeline.print(format_args!("  run `{command}`, as the alarm advises"));
        let script = format!("{} '{}'", remedy.interpreter, command.replace('\'', r"'\''"));
        let failed = |error| Violation::WrongReaction(format!("the remedy `{command}` fails: {error}"));
        Ok(self.run_on_target(step, node, &script)?.map(drop).map_err(failed)?)
    }

    fn cut_power(&mut self, node: HostId) -> Result<(), Error> {
        self.episode.conditions.push(Condition::PowerLoss(node));
        self.statuses.remove(&node);
        self.cluster.power_off(node)
    }

    fn is_streaming(&self, node: HostId) -> bool {
        self.leader()
            .and_then(|(_, status)| status.instance_on(node))
            .is_some_and(ReplicaStatus::is_streaming)
    }

    /// Waits until the leader's status satisfies `is_done`. `goal` completes "does not …".
    fn await_instance(
        &mut self,
        node: HostId,
        goal: &str,
        is_done: impl Fn(Option<&ReplicaStatus>) -> bool,
    ) -> Result<(), Error> {
        self.await_success(REACTION_TIMEOUT, |run| {
            match run.leader().is_some_and(|(_, status)| is_done(status.instance_on(node))) {
                true => Ok(()),
                false => {
                    Err(Violation::NotRecovered(format!("the instance on {node} does not {goal}")).into())
                }
            }
        })
    }

    fn await_in_sync_replica(&mut self, primary: HostId) -> Result<HostId, Error> {
        self.await_success(REACTION_TIMEOUT, |run| {
            let copies = run.leader().map(|(_, status)| run.cluster.workload.current_copies(status));
            let replica = copies.into_iter().flatten().find(|node| *node != primary);
            replica.ok_or_else(|| Violation::NotRecovered("no replica is in sync".to_owned()).into())
        })
    }

    /// Waits for a new write that a node with `is_expected` acknowledges.
    fn await_primary(&mut self, problem: &str, is_expected: impl Fn(HostId) -> bool) -> Result<(), Error> {
        let began = self.timeline.now();
        self.wait_until(|run| {
            run.episode.check_deadline(began, run.timeline.now(), problem)?;
            Ok(run.client.last_write().is_some_and(|it| it.sent >= began && is_expected(it.instance.node)))
        })
    }

    fn switch_over(&mut self, node: HostId) -> Result<(), Error> {
        self.poll_statuses()?;
        self.await_instance(node, "stream", |instance| instance.is_some_and(ReplicaStatus::is_streaming))?;
        // The move would wait for the copy of the subscriber's slot.
        self.check_subscriber()?;
        self.episode.service_stopped = true;
        self.timeline.print(format_args!("  move the group to {node}"));
        let command = format!("group move {} --to {node} --no-wait", self.leading_group_name());
        let refused = |error| Violation::WrongReaction(format!("the move to {node} fails: {error}"));
        self.administer(&command).map_err(refused)?;
        self.await_primary(&format!("the group has not moved to {node}"), |primary| primary == node)
    }

    fn apply_access_rules(&mut self, rules: AccessRules) -> Result<(), Error> {
        self.access_rules = rules;
        let refused =
            |error| Violation::WrongReaction(format!("`apply` fails in a cluster with quorum: {error}"));
        Ok(self.apply_configuration(self.admin_node())?.map(drop).map_err(refused)?)
    }

    fn log_in(&self, node: HostId) -> Result<io::Result<()>, Error> {
        Ok(self.cluster.host(CLIENT_HOST).within(|| postgresql::log_in(node.address(), REJECTED_USER))?)
    }

    fn reject_user(&mut self) -> Result<(), Error> {
        self.await_logins("admit", |result| result.is_ok())?;
        self.apply_access_rules(AccessRules::Applied)?;
        self.await_logins("reject", |result| {
            result.is_err_and(|it| it.kind() == ErrorKind::PermissionDenied)
        })?;
        self.access_rules = AccessRules::Enforced;
        self.timeline.print(format_args!("  every node rejects {REJECTED_USER}"));
        Ok(())
    }

    /// Waits until the login has the expected result on every node.
    fn await_logins(
        &mut self,
        verb: &str,
        is_expected: impl Fn(io::Result<()>) -> bool,
    ) -> Result<(), Error> {
        self.await_success(REACTION_TIMEOUT, |run| {
            run.cluster.topology.nodes().iter().try_for_each(|&node| match is_expected(run.log_in(node)?) {
                true => Ok(()),
                false => {
                    Err(Violation::WrongReaction(format!("{node} does not {verb} {REJECTED_USER}")).into())
                }
            })
        })
    }

    /// Once every node has enforced the `reject` rule, none may admit the user until the rule is removed.
    pub(super) fn check_rejected_user(&self) -> Result<(), Error> {
        if self.access_rules != AccessRules::Enforced {
            return Ok(());
        }
        for &node in self.cluster.topology.nodes() {
            if self.log_in(node)?.is_ok() {
                let text = format!("{REJECTED_USER} has logged in on {node} in spite of a `reject` rule");
                return Err(Violation::ForbiddenLogin(text).into());
            }
        }
        Ok(())
    }

    /// Blocks both archive commands, and gives the archiver a segment. The cluster is healthy.
    pub(super) fn block_archive(&self) -> Result<(), Error> {
        Consumers::block_archive(self.cluster)?;
        self.consumers()?.query(self.cluster, Server::Primary, "SELECT pg_switch_wal()").map(drop)
    }
}

/// The texts of the alarms about a degraded group that name `node`.
fn alarms_about(status: &Status, node: HostId) -> impl Iterator<Item = &str> {
    let degraded = status.alarms.iter().filter(|alarm| alarm.event == GROUP_DEGRADED_EVENT);
    degraded.map(|alarm| alarm.text.as_str()).filter(move |text| text.contains(&format!("on {node}")))
}

fn find_remedy(status: &Status, node: HostId, remedy: Remedy) -> Option<&str> {
    alarms_about(status, node).find_map(|alarm| remedy.find_in(alarm))
}
