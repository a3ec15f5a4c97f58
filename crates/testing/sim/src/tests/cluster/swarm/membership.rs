//! Changes of membership: forming, joining, eviction, forced quorum and the restore of a backup.
//!
//! A host that joins again gets a new node ID and an empty cluster database, so it is simulated as a new machine with
//! the same name and the same data directories. One procedure runs at a time, while faults and edits continue.

use super::Node;
use super::admin::{Action, host_name};
use super::asset::Kind;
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
use futures::future::{Either, select};
use membership::voters::{Member, Tiebreaker, choose};
use model::stored::{Command, NewNode, Outcome, PROTOCOL, Proposal, ProtocolRange, SoftwareVersion};
use model::{NodeId, Timestamp, TokenId};
use openraft::async_runtime::AsyncRuntime;
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;
use store::engine::RaftStatus;

/// The timeout of a write or of a change of the Raft membership.
const TIMEOUT: Duration = Duration::from_secs(2);

const POLL_INTERVAL_US: u64 = 50_000;

/// The next change of the Raft membership.
#[derive(Debug)]
enum Change {
    Remove(NodeId),
    AddLearner(NodeId),
    SetVoters(BTreeSet<NodeId>),
}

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
        let disk_rng = SharedRng::new(self.rng.next());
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
    fn spawn_membership_task(&mut self, node: usize, task: impl Future<Output = ()> + Send + 'static) {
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

    /// On the leader: adapts the Raft membership to the database, as `node_runtime::reconcile::members` does.
    pub(crate) fn reconcile_members(&mut self, node: usize) {
        if self.leading_term(node).is_none() || !self.has_quorum(node) {
            return;
        }
        let daemon = &self.daemons[node];
        let Some(engine) = daemon.engine.clone().filter(|_| daemon.state.cluster.is_some()) else { return };
        let status = engine.raft_status();
        let Some(change) = self.next_change(node, &status) else {
            let is_ready =
                |id: NodeId| (id == status.node || daemon.peers.is_up(id)) && status.is_caught_up(id);
            let joined = daemon.state.members().find(|(id, record)| !record.confirmed && is_ready(*id));
            let is_pending = daemon.is_writing(|command| matches!(command, Command::Confirm { .. }));
            if let Some((joined, _)) = joined.filter(|_| !is_pending) {
                self.queue_write(node, Command::Confirm { node: joined }, None);
            }
            return;
        };
        self.log(node, || format!("{change:?}"));
        // A change that fails is repeated at a later heartbeat.
        self.spawn_membership_task(node, async move {
            drop(match change {
                Change::Remove(member) => engine.remove_member(member, TIMEOUT).await,
                Change::AddLearner(member) => engine.add_learner(member, TIMEOUT).await,
                Change::SetVoters(voters) => engine.change_voters(voters, TIMEOUT).await,
            });
        });
    }

    fn next_change(&self, node: usize, status: &RaftStatus) -> Option<Change> {
        let (daemon, state) = (&self.daemons[node], &self.daemons[node].state);
        let desired: BTreeSet<NodeId> = state.members().map(|(id, _)| id).collect();
        let present = &status.voters | &status.learners;
        if let Some(removed) = present.difference(&desired).next() {
            return Some(Change::Remove(*removed));
        }
        if let Some(missing) = desired.difference(&present).next() {
            return Some(Change::AddLearner(*missing));
        }
        let member = |(id, record): (NodeId, &model::stored::NodeRecord)| {
            let (votes, witness) = (status.voters.contains(&id), state.witnesses.contains_key(&id));
            let up = id == status.node || daemon.peers.is_up(id);
            let member =
                Member { id, domain: None, votes, ready: up && status.is_caught_up(id), up, witness };
            (record.confirmed || votes || witness || status.is_caught_up(id)).then_some(member)
        };
        let members: Vec<Member> = state.members().filter_map(member).collect();
        let chosen = choose(&members, status.node, Tiebreaker::Witness);
        (chosen != status.voters || status.changing).then_some(Change::SetVoters(chosen))
    }

    /// Returns whether the leader has confirmed every member, and has no change of voters to make.
    fn is_membership_settled(&self) -> bool {
        self.established_leader().is_some_and(|leader| {
            let Daemon { engine, state, .. } = &self.daemons[leader];
            let is_confirmed = |node| state.members().any(|(member, it)| member == id(node) && it.confirmed);
            self.current_members().all(is_confirmed)
                && engine.as_ref().is_some_and(|it| self.next_change(leader, &it.raft_status()).is_none())
        })
    }

    /// Returns the first change of the database after `quorum force`, if the command is waiting for this node.
    pub(crate) fn pending_forced_quorum(&self, node: usize) -> Option<Proposal> {
        self.swarm.forced.clone().filter(|(forced, _)| *forced == node).map(|it| it.1)
    }

    pub(crate) fn on_quorum_forced(&mut self, node: usize) {
        self.record(node, "quorum is forced".to_owned());
        self.swarm.forced = None;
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

    /// Destroys all members except the survivor, and returns them. The administrator accepts the loss of any write.
    fn lose_members(&mut self, survivor: Option<usize>) -> Vec<usize> {
        let lost: Vec<usize> = self.current_members().filter(|node| Some(*node) != survivor).collect();
        lost.iter().for_each(|node| self.retire_machine(*node));
        self.swarm.data.acknowledged.clear();
        self.swarm.has_lost_records = true;
        lost
    }
}

/// Calls `access` with the world locked. Returns `None` if the run has ended.
fn with_world<R>(handle: &Handle, access: impl FnOnce(&mut World) -> R) -> Option<R> {
    let world = handle.get()?;
    let mut world = world.lock();
    Some(access(&mut world))
}

/// Polls `query` until it returns a value.
async fn wait_for<R>(handle: &Handle, query: impl Fn(&mut World) -> Option<R>) -> Option<R> {
    loop {
        if let Some(result) = with_world(handle, &query)? {
            return Some(result);
        }
        sleep_us(POLL_INTERVAL_US).await;
    }
}

/// Repeats a command on the leader until it has an outcome, which must be a success.
async fn commit(handle: &Handle, command: Command) -> Option<()> {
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
async fn join_remaining_hosts(handle: &Handle) -> Option<()> {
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

/// Loses all other members permanently, and runs `quorum force --will-be-wiped` on the survivor.
async fn force_quorum(handle: &Handle, survivor: usize) -> Option<()> {
    let lost = with_world(handle, |world| {
        let lost = world.lose_members(Some(survivor));
        let distrust = world.proposal(survivor, Command::DistrustReplicas {}, world.clock(survivor).wall);
        world.swarm.forced = Some((survivor, (*distrust).clone()));
        world.kill_daemon(survivor);
        lost.into_iter()
            .map(|node| (world.node_name(node), world.machines[node].is_witness))
            .collect::<Vec<_>>()
    })?;
    wait_for(handle, |world| world.swarm.forced.is_none().then_some(())).await?;
    commit(handle, Command::Confirm { node: id(survivor) }).await?;
    for (node, is_witness) in lost {
        if !is_witness {
            commit(handle, Command::ConfirmDown { node: node.clone(), incarnation: None }).await?;
        }
        commit(handle, Command::Evict { node }).await?;
    }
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
