//! The end of the fault phase: the administrator reverts all commands, but keeps the edited configuration.
//!
//! The oracle "available" requires that exactly the configured assets then run, each group on one node. The oracle
//! "status" requires at all times that a resource that the leader shows as online is running.

use super::admin::host_name;
use super::asset::{Asset, Kind};
use super::config::Config;
use super::operations::BROKEN_REASON;
use super::statistics::{Situation, Statistics};
use crate::tests::cluster::specification::{group_name, index};
use crate::tests::cluster::world::{Shared, World};
use execution::shutdown::ShutdownPhase;
use futures::channel::mpsc::UnboundedReceiver;
use model::stored::{Command, GroupChange, NodeIntent};
use planner::State;
use std::collections::BTreeSet;

/// The time within which the cluster must recover. It allows for several takeovers with the profile `patient`, and for
/// the deadline of a database that makes no progress.
const RECOVERY_TIMEOUT_US: u64 = 180_000_000;

/// The time without any start, stop or change of role after which the cluster counts as recovered.
const STABLE_US: u64 = 1_500_000;

/// The time after the last fault for which the administrator clears failures, which may be recorded late.
const CLEARING_US: u64 = 20_000_000;

/// The time without a primary after which the administrator promotes one, if the oracle permits that.
const PROMOTION_DELAY_US: u64 = 4_000_000;

/// The time for which status may lag while a node and the leader are healthy: a health check, a lost report (2 s), and
/// the longest delays of two messages (2 s each), with a margin.
const STATUS_LAG_US: u64 = 10_000_000;

const POLL_INTERVAL_US: u64 = 250_000;

/// Runs until the cluster has recovered. Returns its leader, or `None` after a violation.
pub(super) async fn await_recovery(world: &Shared, wakeups: &mut UnboundedReceiver<()>) -> Option<usize> {
    let began_us = world.lock().now_us;
    loop {
        let poll_us = world.lock().now_us + POLL_INTERVAL_US;
        world.run_until(wakeups, poll_us).await;
        let mut world = world.lock();
        if !world.has_no_violations() {
            return None;
        }
        match world.check_recovery(began_us) {
            Ok(leader) => return Some(leader),
            Err(problem) if world.now_us > began_us + RECOVERY_TIMEOUT_US => {
                world.fail("available", &problem);
            }
            Err(_) => {}
        }
    }
}

impl World {
    /// Takes the administrator's next step. Returns the leader if the cluster has recovered, or else what is wrong.
    fn check_recovery(&mut self, began_us: u64) -> Result<usize, String> {
        let is_healthy = |node: usize| {
            self.is_daemon_awake(node) && self.swarm.nodes[node].shutdown.phase == ShutdownPhase::Running
        };
        let unhealthy = self.current_members().find(|node| !is_healthy(*node));
        if let Some(node) = unhealthy {
            // A node that resumes may still have to stop what it ran.
            self.extend_disturbance(self.now_us + POLL_INTERVAL_US);
            self.swarm.changed_us = self.now_us;
            return Err(format!("the daemon of {} does not stay up", self.node_name(node)));
        }
        if self.swarm.is_procedure_running {
            self.extend_disturbance(self.now_us);
            return Err("a change of membership does not finish".to_owned());
        }
        let leader = self.established_leader().ok_or_else(|| {
            let engines = self.current_members().filter_map(|node| self.daemons[node].engine.as_ref());
            format!("there is no leader: {:?}", engines.map(|it| it.raft_status()).collect::<Vec<_>>())
        })?;
        let config = self.config_of(leader).ok_or("there is no configuration")?.clone();
        self.repair_databases(leader, began_us);
        let is_command =
            |command: &Command| matches!(command, Command::IfUnchanged { .. } | Command::Configure { .. });
        if self.now_us < self.swarm.disturbed_until_us
            || self.current_nodes().any(|node| self.daemons[node].is_writing(is_command))
            || self.revert_next_command(leader, &config)
        {
            self.swarm.changed_us = self.now_us;
            return Err("the administrator's commands do not take effect".to_owned());
        }
        self.help_if_permitted(leader, &config);
        self.check_assets(&config)?;
        self.check_replicas()?;
        let state = &self.daemons[leader].state;
        let mut removed = state.groups.iter().filter(|(name, _)| state.spec.group(name).is_none());
        if let Some((name, record)) = removed.find(|(_, record)| !record.ownerships.is_empty()) {
            return Err(format!("the removed group {name} still has the owners {:?}", record.ownerships));
        }
        // Such a resource still serves clients, until its termination is retried. Its group may have been removed.
        let has_unstopped = |node: &usize| {
            let groups = self.daemons[*node].runner.report(0).groups;
            let mut resources = groups.values().flat_map(|group| group.resources.values());
            resources.any(|it| matches!(it.state, State::Stopping | State::StopFailed))
        };
        if let Some(node) = self.current_nodes().find(has_unstopped) {
            return Err(format!("a resource cannot be stopped on {}", self.node_name(node)));
        }
        match self.now_us >= self.swarm.changed_us.max(began_us) + STABLE_US {
            true => Ok(leader),
            false => Err("resources keep starting and stopping".to_owned()),
        }
    }

    /// Reverts one earlier command. Returns `false` if there is none.
    fn revert_next_command(&mut self, leader: usize, config: &Config) -> bool {
        let state = self.daemons[leader].state.clone();
        let is_clearing = self.now_us < self.swarm.disturbed_until_us + CLEARING_US;
        let of_groups = config.groups.iter().filter_map(|group| {
            let (group, record) = state.groups.get_key_value(&group_name(group.name))?;
            let is_cleared = |reason: &str| self.swarm.broken.is_none() || !reason.contains(BROKEN_REASON);
            let change = match record {
                _ if record.maintenance => GroupChange::Maintenance(false),
                _ if record.wanted_offline => GroupChange::Online,
                _ if record.move_target.is_some() => GroupChange::Move(None),
                _ if is_clearing && record.failures.iter().any(|failure| is_cleared(&failure.reason)) => {
                    return Some(Command::ClearFailures { group: group.clone(), resource: None, node: None });
                }
                _ => return None,
            };
            Some(Command::SetGroup { group: group.clone(), change })
        });
        let inactive = state.nodes.values().filter(|node| node.intent != NodeIntent::Active);
        let mut commands = inactive
            .map(|node| Command::SetNodeIntent { node: node.name.clone(), intent: NodeIntent::Active })
            .chain(state.maintenance.then_some(Command::SetMaintenance { on: false }))
            .chain(state.stopped.then_some(Command::SetStopped { stopped: false }))
            .chain(self.upgrade_command(leader))
            .chain(of_groups);
        let next = commands.next();
        next.map(|command| self.submit(leader, command, Statistics::default())).is_some()
    }

    /// Takes the manual steps that the product is documented to need.
    fn help_if_permitted(&mut self, leader: usize, config: &Config) {
        if self.now_us < self.swarm.changed_us + PROMOTION_DELAY_US {
            return;
        }
        if self.swarm.broken.is_some_and(|(host, asset)| self.must_stay(leader, config, host, asset)) {
            self.repair_service();
        }
        let is_down = |asset: &Asset| asset.kind == Kind::Replicated && self.serving_node(*asset).is_none();
        // A data set that has never acknowledged a write may not exist yet. A host that has joined again is not in the
        // in-sync set, and the record is distrusted after a forced quorum or a restore. If a resource gets another
        // data directory, the cluster assumes that the data was moved by hand, and the record moves with it.
        let may_promote = |asset: &Asset| {
            !self.swarm.data.acknowledged.contains_key(asset)
                || self.swarm.data.replaced.contains(asset)
                || self.machines.iter().any(|it| it.is_retired)
        };
        let Some(asset) = config.assets().filter(is_down).find(may_promote) else { return };
        let position = |node: &usize| {
            self.directory(*node, asset).filter(|it| !it.is_half_rewound).map(|it| (it.end(), !it.is_damaged))
        };
        if let Some(best) = self.current_nodes().max_by_key(position) {
            let (group, host) = (config.group_of(asset).unwrap().name, self.swarm.nodes[best].host);
            // This is no consent: the most advanced replica must have every acknowledged write.
            let command = Command::AllowPromotion { group: group_name(group), node: host_name(host) };
            self.submit(leader, command, Statistics::default());
        }
    }

    /// Returns whether a service that is broken on `host` is not expected to move away.
    fn must_stay(&self, leader: usize, config: &Config, host: usize, asset: Asset) -> bool {
        let Some((group, root)) = config.group_of(asset).zip(config.root_of(asset)) else { return false };
        let record = self.daemons[leader].state.groups.get(&group_name(group.name));
        // The failure of a resource that is new in a running group does not move the group. Only an edit makes one new.
        let is_edited = (self.swarm.configs.values().map(|other| other.group_of(asset))).any(|other| {
            other.is_none_or(|other| other.name != group.name || other.resources != group.resources)
        });
        let mut failures = record.into_iter().flat_map(|record| &record.failures);
        let has_other_replica = |data: Asset| {
            let mut others = self.current_nodes().filter(|node| self.swarm.nodes[*node].host != host);
            others.any(|node| self.stream_source(node, data).is_some() || self.is_serving(node, data))
        };
        (is_edited && failures.any(|failure| execution::order::is_newcomer_failure(&failure.reason)))
            || group.count(Kind::Database) > 0
            || root.assets().any(|data| data.kind == Kind::Replicated && !has_other_replica(data))
    }

    /// Repairs the broken service, if there is one. The administrator then clears its failures.
    pub(super) fn repair_service(&mut self) {
        if let Some((host, asset)) = self.swarm.broken.take() {
            self.swarm.timeline.push((self.now_us, host, format!("ADMIN repairs {asset}")));
            self.extend_disturbance(self.now_us);
        }
    }

    fn check_assets(&self, config: &Config) -> Result<(), String> {
        for group in &config.groups {
            let mut nodes = BTreeSet::new();
            for asset in config.chain(group).flat_map(|group| group.assets()) {
                nodes.insert(
                    self.serving_node(asset).ok_or_else(|| format!("{asset} serves clients on no node"))?,
                );
            }
            if nodes.len() > 1 {
                return Err(format!(
                    "group {} and the groups that it runs with are on several nodes",
                    group.name
                ));
            }
        }
        for node in self.current_nodes() {
            let is_stray = |asset: &Asset| {
                config.group_of(*asset).is_none() || !asset.kind.is_clone() && !self.is_serving(node, *asset)
            };
            if let Some(asset) =
                self.swarm.nodes[node].kernel.activations.iter().map(|it| it.asset).find(is_stray)
            {
                return Err(format!("{asset} is left behind on {}", self.node_name(node)));
            }
        }
        Ok(())
    }

    /// Counts a recovery in which a chain of groups behind a primary runs although a service is broken.
    pub(super) fn count_moved_chain(&mut self, leader: usize) {
        let is_far_from_primary = |(_, asset): (usize, Asset)| {
            let config = self.config_of(leader)?;
            config.chain(config.group_of(asset)?).skip(2).find(|group| group.is_clone())
        };
        if self.swarm.broken.and_then(is_far_from_primary).is_some() {
            self.swarm.statistics.count(Situation::ChainLeftBrokenNode);
        }
    }

    /// Returns whether nothing keeps the leader from knowing the state of a node.
    fn can_report(&self, node: usize, leader: usize) -> bool {
        let state = &self.swarm.nodes[node];
        let is_prompt = |monitor| {
            self.is_monitor_awake(node, monitor) && state.monitors[&monitor].lags_until_us < self.now_us
        };
        self.is_daemon_awake(node)
            && state.supervisor.monitor.is_some_and(is_prompt)
            && self.net.can_request(node, leader)
            && self.leader(node) == Some(leader)
            && self.daemons[node].state.declaration == self.daemons[leader].state.declaration
    }

    pub(super) fn check_status(&mut self) {
        let previous = std::mem::take(&mut self.swarm.wrongly_online);
        let Some(leader) = self.established_leader() else { return };
        let (state, view) =
            (self.daemons[leader].state.clone(), self.with_inputs(leader, |inputs| inputs.build_view()));
        for group in &state.spec.groups {
            for instance in &view.groups[&group.name].instances {
                let Some(node) = state.node_named(&instance.node).map(|(id, _)| index(id)) else { continue };
                let online = group
                    .resources
                    .iter()
                    .filter(|it| instance.resources.get(&it.name) == Some(&State::Online));
                for asset in online.map(Asset::of_spec) {
                    if self.is_running(node, asset) || !self.can_report(node, leader) {
                        continue;
                    }
                    let since_us = previous.get(&(node, asset)).copied().unwrap_or(self.now_us);
                    self.swarm.wrongly_online.insert((node, asset), since_us);
                    if self.now_us > since_us + STATUS_LAG_US {
                        self.fail(
                            "status",
                            &format!("{asset} is shown as online on {}, but is not running", instance.node),
                        );
                    }
                }
            }
        }
    }
}
