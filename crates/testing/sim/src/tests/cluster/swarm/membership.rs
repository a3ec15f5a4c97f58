//! Changes of membership: forming, joining, eviction, forced quorum and the restore of a backup.
//!
//! A host that joins again gets a new node ID and an empty cluster database, so it is simulated as a new machine with
//! the same name and the same data directories. One procedure runs at a time, while faults and edits continue.

use super::Node;
use super::admin::{Action, host_name};
use super::asset::Kind;
use super::force::force_quorum;
use super::statistics::Situation;
use crate::rng::SharedRng;
use crate::runtime::FaultRuntime;
use crate::tests::cluster::daemon::Daemon;
use crate::tests::cluster::database::{SimEngine, sleep_us, spawn};
use crate::tests::cluster::equipment::{Equipment, SharedStorage};
use crate::tests::cluster::machine::Machine;
use crate::tests::cluster::specification::{cluster_record, id};
use crate::tests::cluster::world::{Handle, World};
use execution::former_members::held_groups;
use execution::leader::reachability::Reach;
use futures::future::{Either, select};
use membership::reconcile::{CHANGE_TIMEOUT, LeaderView, MemberStatus, MembershipStep};
use model::stored::{Command, NewNode, Outcome, PROTOCOL, ProtocolRange, SoftwareVersion};
use model::{NodeId, Timestamp, TokenId};
use openraft::async_runtime::AsyncRuntime;
use std::pin::pin;
use std::time::Duration;
use store::engine::RaftStatus;

/// The timeout of a write.
const TIMEOUT: Duration = Duration::from_secs(2);

const POLL_INTERVAL_US: u64 = 50_000;

impl World {
    /// Returns the machines that are current members, including the witness.
    pub(super) fn current_members(&self) -> impl Iterator<Item = usize> {
        (0..self.machines.len()).filter(|node| !self.machines[*node].is_retired)
    }

    pub(super) fn current_nodes(&self) -> impl Iterator<Item = usize> {
        self.current_members().filter(|node| !self.machines[*node].is_witness)
    }

    pub(super) fn established_leader(&self) -> Option<usize> {
        self.current_nodes().find(|node| self.is_daemon_awake(*node) && self.is_established_leader(*node))
    }

    pub(super) fn is_daemon_awake(&self, node: usize) -> bool {
        let daemon = &self.daemons[node];
        daemon.up && daemon.frozen_until_us.max(self.machines[node].stalled_until_us) <= self.now_us
    }

    /// Boots a host with an empty cluster database. The host after the last node is the witness.
    fn add_machine(&mut self, host: usize) -> usize {
        let (node, features) = (self.machines.len(), &self.swarm.features);
        let disk_rng = SharedRng::new(self.rng.next_u64());
        let mut machine = Machine::new(&mut self.rng, &disk_rng, node, &self.spec);
        machine.is_witness = host == features.hosts;
        let disk = features.kinds.contains(&Kind::Volume).then_some(SharedStorage::Disk);
        let mount = features.hosts_with_mount.contains(&host).then_some(SharedStorage::Mount);
        let has_watchdog = features.has_watchdog && !machine.is_witness;
        machine.equipment = Equipment::with_storage(has_watchdog, disk.into_iter().chain(mount).collect());
        self.machines.push(machine);
        self.swarm.nodes.push(Node::new(host));
        self.net.add_node();
        self.daemons
            .iter_mut()
            .enumerate()
            .for_each(|(other, daemon)| daemon.set_member_count(other, node + 1));
        let daemon = Daemon::new(node, node + 1, self.timers, self);
        self.daemons.push(daemon);
        self.record(node, format!("boots with node ID {}", id(node)));
        self.start_database(node);
        self.init_daemon(node);
        node
    }

    /// Powers a machine off, and wipes its identity.
    fn retire_machine(&mut self, node: usize) {
        self.machines[node].is_retired = true;
        self.cut_power(node);
    }

    /// Describes the member that the next machine becomes.
    fn next_member(&self, host: usize, protocol: u32) -> NewNode {
        let endpoint = |network| format!("10.99.{network}.{}:7400", host + 1).parse().unwrap();
        NewNode {
            name: host_name(host),
            endpoints: vec![endpoint(0), endpoint(1)],
            certificate: format!("{:02}", self.machines.len()),
            protocol: ProtocolRange { min: protocol, ..PROTOCOL },
            software: SoftwareVersion::current(),
        }
    }

    /// Runs the periodic work of a witness process.
    pub(crate) fn tick_witness(&mut self, node: usize) {
        let Some(engine) = self.daemons[node].engine.clone() else { return };
        let nodes: Vec<NodeId> = self.current_nodes().map(id).collect();
        self.spawn_membership_task(node, async move {
            engine.run_witness_election().await;
            engine.compact_witness_log(&nodes).await;
        });
    }

    /// Runs a task in the process of a member, unless the previous one is still running.
    pub(super) fn spawn_membership_task(
        &mut self,
        node: usize,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        if std::mem::replace(&mut self.swarm.nodes[node].is_changing_members, true) {
            return;
        }
        let handle = self.handle();
        self.process(node).enter(|| {
            spawn(async move {
                task.await;
                with_world(&handle, |world| world.swarm.nodes[node].is_changing_members = false);
            });
        });
    }

    /// On the leader: adapts the Raft membership to the database.
    pub(crate) fn reconcile_members(&mut self, node: usize) {
        if self.leading_term(node).is_none() || !self.has_quorum(node) {
            return;
        }
        let daemon = &self.daemons[node];
        let Some(engine) = daemon.engine.clone().filter(|_| daemon.state.cluster.is_some()) else { return };
        let status = engine.raft_status();
        // A change that fails is repeated at a later heartbeat.
        match self.next_membership_step(node, &status) {
            MembershipStep::Remove(member) => self.spawn_membership_task(node, async move {
                drop(engine.remove_member(member, CHANGE_TIMEOUT).await);
            }),
            MembershipStep::AddLearner(member) => self.spawn_membership_task(node, async move {
                drop(engine.add_learner(member, CHANGE_TIMEOUT).await);
            }),
            MembershipStep::SetVoters(voters) => {
                self.log(node, || format!("chooses the voters {voters:?}"));
                self.spawn_membership_task(node, async move {
                    drop(engine.change_voters(voters, CHANGE_TIMEOUT).await);
                });
            }
            MembershipStep::Confirm(joined) => {
                let is_pending = daemon.is_writing(|command| matches!(command, Command::Confirm { .. }));
                if let Some(&(member, _)) = joined.first().filter(|_| !is_pending) {
                    self.queue_write(node, Command::Confirm { node: member }, None);
                }
            }
        }
    }

    fn next_membership_step<'a>(&'a self, node: usize, status: &'a RaftStatus) -> MembershipStep<'a> {
        let Daemon { state, timers, leading, .. } = &self.daemons[node];
        let RaftStatus { voters, learners, .. } = status;
        let view = LeaderView {
            state,
            timers: *timers,
            leader: id(node),
            voters,
            learners,
            is_changing: status.changing,
        };
        let verdicts = leading.reachability.verdicts();
        view.next_step(&|member| MemberStatus {
            is_up: self.sees_as_up(node, member),
            is_unreachable: matches!(verdicts.get(&member), Some(Reach::Lost(_))),
            is_leaving: leading.is_leaving(member),
            is_caught_up: status.is_caught_up(member),
            response_age: status.peers.get(&member).and_then(|peer| peer.response_age),
        })
    }

    /// Returns whether the leader has confirmed every member, and has no change of voters to make.
    fn is_membership_settled(&self) -> bool {
        self.established_leader().is_some_and(|leader| {
            let Daemon { engine, state, .. } = &self.daemons[leader];
            let is_confirmed = |node| state.members().any(|(member, it)| member == id(node) && it.confirmed);
            self.current_members().all(is_confirmed)
                && engine.as_ref().is_some_and(|engine| {
                    let status = engine.raft_status();
                    matches!(self.next_membership_step(leader, &status), MembershipStep::Confirm(_))
                })
        })
    }

    /// Begins an eviction of `node`, a forced quorum on it, or a restore.
    pub(super) fn begin_procedure(&mut self, node: usize, action: Action) -> Option<()> {
        let (swarm, handle) = (&self.swarm, self.handle());
        let is_possible = match action {
            // The product hands the leadership over before it evicts the leader.
            Action::EvictAndJoin => !swarm.features.has_witness && self.established_leader()? != node,
            // A node ID that the survivor or the backup does not know yet would be assigned twice.
            Action::ForceQuorum => self.daemons[node].state.last_node == id(self.machines.len() - 1),
            _ => swarm.backup.as_ref()?.state.last_node == id(self.machines.len() - 1),
        };
        if !is_possible || swarm.is_procedure_running || swarm.has_lost_records {
            return None;
        }
        self.record(node, format!("ADMIN {action:?}"));
        self.swarm.statistics.count(action);
        self.swarm.is_procedure_running = true;
        spawn(async move {
            match action {
                Action::EvictAndJoin => evict_and_join(&handle, node).await,
                Action::ForceQuorum => force_quorum(&handle, node).await,
                _ => restore_backup(&handle).await,
            };
            with_world(&handle, |world| world.swarm.is_procedure_running = false);
        });
        Some(())
    }

    /// Destroys all members except the survivor. The administrator accepts the loss of any write.
    pub(super) fn lose_members(&mut self, survivor: Option<usize>) {
        let lost: Vec<usize> = self.current_members().filter(|node| Some(*node) != survivor).collect();
        lost.iter().for_each(|node| self.retire_machine(*node));
        self.swarm.data.acknowledged.clear();
        self.swarm.has_lost_records = true;
    }
}

/// Calls `access` with the world locked. Returns `None` if the run has ended.
pub(super) fn with_world<R>(handle: &Handle, access: impl FnOnce(&mut World) -> R) -> Option<R> {
    let world = handle.get()?;
    let mut world = world.lock();
    Some(access(&mut world))
}

/// Polls `query` until it returns a value.
pub(super) async fn wait_for<R>(handle: &Handle, query: impl Fn(&mut World) -> Option<R>) -> Option<R> {
    loop {
        if let Some(result) = with_world(handle, &query)? {
            return Some(result);
        }
        sleep_us(POLL_INTERVAL_US).await;
    }
}

/// Repeats a command on the leader until it has an outcome, which must be a success.
pub(super) async fn commit(handle: &Handle, command: Command) -> Option<()> {
    let proposal = with_world(handle, |world| world.proposal(0, command, Timestamp::from_unix_ms(1_000)))?;
    let leader_engine = |world: &mut World| -> Option<SimEngine> {
        let leader = world.current_nodes().find(|node| {
            world.is_daemon_awake(*node) && world.has_majority(*node) && world.leading_term(*node).is_some()
        })?;
        world.daemons[leader].engine.clone()
    };
    loop {
        match wait_for(handle, leader_engine).await?.propose((*proposal).clone(), TIMEOUT).await {
            Ok(Outcome::Done { .. }) => return Some(()),
            Ok(outcome) => {
                return with_world(handle, |world| {
                    world.fail("available", &format!("{proposal}: {outcome}"));
                });
            }
            Err(_) => sleep_us(POLL_INTERVAL_US).await,
        }
    }
}

/// Forms a cluster on the first host with this command.
async fn found_cluster(handle: &Handle, command: Command) -> Option<()> {
    let node = with_world(handle, |world| world.add_machine(0))?;
    // A power loss can undo the initialization, and a killed engine never responds. The next daemon repeats it.
    loop {
        let engine = wait_for(handle, |world| world.daemons[node].engine.clone()).await?;
        let timeout = pin!(FaultRuntime::sleep(TIMEOUT));
        let is_initialized =
            matches!(select(pin!(engine.initialize()), timeout).await, Either::Left((Ok(_), _)));
        if is_initialized && with_world(handle, |world| world.leading_term(node).is_some())? {
            break;
        }
        sleep_us(POLL_INTERVAL_US).await;
    }
    commit(handle, command).await
}

async fn join(handle: &Handle, host: usize) -> Option<()> {
    let (node, token, witness) = wait_for(handle, |world| {
        let protocol = world.daemons[world.established_leader()?].state.version();
        let token = TokenId([u8::try_from(world.machines.len()).unwrap(); 8]);
        Some((world.next_member(host, protocol), token, host == world.swarm.features.hosts))
    })
    .await?;
    let (secret_hash, expires) = ("00".to_owned(), Timestamp::from_unix_ms(u64::MAX / 2));
    commit(
        handle,
        Command::CreateToken { token, secret_hash: secret_hash.clone(), node: None, expires, witness },
    )
    .await?;
    let admit = match witness {
        true => Command::AdmitWitness { token, secret_hash, witness: node },
        false => Command::Admit { token, secret_hash, node },
    };
    commit(handle, admit).await?;
    with_world(handle, |world| world.add_machine(host))?;
    wait_for(handle, |world| world.is_membership_settled().then_some(())).await?;
    with_world(handle, |world| witness.then(|| world.swarm.statistics.count(Situation::WitnessJoined)))
        .map(drop)
}

/// Joins all hosts that are not members.
pub(super) async fn join_remaining_hosts(handle: &Handle) -> Option<()> {
    let missing = with_world(handle, |world| {
        let hosts = world.swarm.features.hosts + usize::from(world.swarm.features.has_witness);
        let is_member =
            |host: &usize| world.current_members().any(|node| world.swarm.nodes[node].host == *host);
        (0..hosts).filter(|host| !is_member(host)).collect::<Vec<_>>()
    })?;
    for host in missing {
        join(handle, host).await?;
    }
    Some(())
}

/// Forms the cluster, and joins all hosts.
pub(super) async fn form_cluster(handle: Handle) {
    let first = |world: &mut World| {
        world.next_member(0, PROTOCOL.max - u32::from(world.swarm.features.needs_upgrade))
    };
    let Some(node) = with_world(&handle, first) else { return };
    found_cluster(&handle, Command::Form { cluster: cluster_record(7), node }).await;
    join_remaining_hosts(&handle).await;
    with_world(&handle, |world| world.swarm.is_procedure_running = false);
}

/// Evicts a node that may keep running for a while, confirms that it is down, and joins its host again.
async fn evict_and_join(handle: &Handle, node: usize) -> Option<()> {
    let (name, delay_us) =
        with_world(handle, |world| (world.node_name(node), world.rng.within(0, 4_000_000)))?;
    commit(handle, Command::Evict { node: name }).await?;
    sleep_us(delay_us).await;
    // One of two voters is needed for its own removal.
    let is_dispensable = |world: &mut World| {
        let status = world.daemons[world.established_leader()?].engine.as_ref()?.raft_status();
        (!status.changing && (status.voters.len() > 2 || !status.voters.contains(&id(node)))).then_some(())
    };
    wait_for(handle, is_dispensable).await?;
    with_world(handle, |world| world.retire_machine(node))?;
    // As `node confirm-down` does for an evicted node, whose name may have had several IDs.
    let held = |world: &mut World| {
        let state = &world.daemons[world.established_leader()?].state;
        state.evicted.contains_key(&id(node)).then(|| held_groups(state, id(node)))
    };
    let ownerships = wait_for(handle, held).await?;
    commit(handle, Command::Release { node: id(node), ownerships }).await?;
    // A confirmation that succeeds must release everything, whatever was edited in the meantime.
    wait_for(handle, |world| held(world)?.is_empty().then_some(())).await?;
    join_remaining_hosts(handle).await
}

/// Loses all members permanently, and forms a cluster from the latest backup on the same hosts.
async fn restore_backup(handle: &Handle) -> Option<()> {
    let (node, backup) = with_world(handle, |world| {
        world.lose_members(None);
        let backup = world.swarm.backup.take().unwrap();
        (world.next_member(0, backup.protocol), Box::new(backup))
    })?;
    found_cluster(handle, Command::Restore { cluster: cluster_record(8), node, backup }).await?;
    let old_nodes = wait_for(handle, |world| {
        let state = &world.daemons[world.established_leader()?].state;
        state.cluster.is_some().then(|| state.unconfirmed_old_nodes().collect::<Vec<_>>())
    })
    .await?;
    // No group starts before the confirmations, so each can start on the host that has its data.
    join_remaining_hosts(handle).await?;
    for node in old_nodes {
        commit(handle, Command::ConfirmOldNodeDown { node }).await?;
    }
    Some(())
}
