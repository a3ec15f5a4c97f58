//! Graceful shutdowns: drives `execution::shutdown` in a task of the daemon's process.

use super::membership::{wait_for, with_world};
use super::statistics::Situation;
use crate::runtime::FaultRuntime;
use crate::tests::cluster::database::{SimEngine, spawn};
use crate::tests::cluster::specification::id;
use crate::tests::cluster::world::{Handle, World};
use execution::shutdown::evacuation::{self, Environment, Evacuation, EvacuationStep, Ownerships};
use execution::shutdown::{
    Connectivity, EXIT_POLL_INTERVAL, ExitDecision, ExitDelay, ShutdownPhase, ShutdownStatus, VoteRelease,
    decide_exit,
};
use membership::reconcile::CHANGE_TIMEOUT;
use model::NodeId;
use openraft::async_runtime::AsyncRuntime;
use std::collections::BTreeMap;

/// The progress of a graceful shutdown.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Shutdown {
    pub(super) phase: ShutdownPhase,
    reboots: bool,
    may_exit: bool,
}

struct NodeEnvironment<'w> {
    world: &'w World,
    node: usize,
}

impl Environment for NodeEnvironment<'_> {
    fn connectivity(&self) -> Connectivity {
        self.world.connectivity(self.node)
    }

    fn open_in_maintenance(&self) -> Ownerships {
        self.world.daemons[self.node].runner.open_in_maintenance()
    }

    fn is_all_closed_except(&self, exempt: &Ownerships) -> bool {
        self.world.daemons[self.node].runner.is_all_closed_except(exempt)
    }

    fn is_stopping(&self) -> bool {
        self.world.daemons[self.node].runner.is_stopping()
    }

    fn held_instances(&self) -> Ownerships {
        let state = &self.world.daemons[self.node].state;
        let held = state.held_instances(id(self.node)).into_iter();
        held.map(|(group, generation)| (state.runtime_names.runtime_group(&group).clone(), generation))
            .collect()
    }
}

impl World {
    pub(super) fn begin_shutdown(&mut self, node: usize, reboots: bool) -> Option<()> {
        let shutdown = &mut self.swarm.nodes[node].shutdown;
        if shutdown.phase != ShutdownPhase::Running {
            return None;
        }
        *shutdown = Shutdown { phase: ShutdownPhase::Evacuating, reboots, may_exit: false };
        self.record(node, "ADMIN the daemon begins to shut down".to_owned());
        self.with_runner(node, execution::Runner::begin_shutdown);
        let handle = self.handle();
        self.process(node).enter(|| {
            spawn(async move {
                shut_down(&handle, node, reboots).await;
            });
        });
        Some(())
    }

    /// Ends the daemon's process if its shutdown is complete.
    pub(crate) fn exit_after_shutdown(&mut self, node: usize) {
        let Shutdown { may_exit: true, reboots, .. } = self.swarm.nodes[node].shutdown else { return };
        if reboots {
            return self.kill_machine(node);
        }
        if self.daemons[node].runner.runs_only_under_lease(self.clock(node)) {
            // The daemon disarms the watchdog.
            self.daemons[node].has_fed = false;
            self.machines[node].feed_count += 1;
        }
        self.kill_daemon(node);
    }

    fn other_up_nodes(&self, node: usize) -> impl Iterator<Item = usize> {
        self.current_nodes().filter(move |other| self.daemons[node].peers.is_up(id(*other)))
    }

    fn connectivity(&self, node: usize) -> Connectivity {
        let voters = self.voters(node);
        let present = voters.iter().filter(|voter| self.sees_as_up(node, **voter)).count();
        Connectivity {
            has_quorum: self.has_majority(node),
            is_quorum_reachable: present > voters.len() / 2,
            is_other_node_up: self.other_up_nodes(node).next().is_some(),
        }
    }

    /// Returns the status of the other nodes that are up, with `None` for a node that would not respond.
    fn query_shutdowns(&self, node: usize) -> BTreeMap<NodeId, Option<ShutdownStatus>> {
        let query = |other: usize| {
            let responds = self.is_daemon_awake(other)
                && self.net.can_request(node, other)
                && self.accepts_peer(other, node);
            let phase = self.swarm.nodes[other].shutdown.phase;
            responds.then(|| ShutdownStatus { phase, is_stopping: self.daemons[other].runner.is_stopping() })
        };
        self.other_up_nodes(node).map(|other| (id(other), query(other))).collect()
    }

    fn exit_decision(&self, node: usize) -> ExitDecision {
        if !self.connectivity(node).is_quorum_reachable {
            return ExitDecision::Exit;
        }
        let statuses = self.query_shutdowns(node).into_iter();
        let phases = statuses.map(|(id, status)| (id, status.map(|status| status.phase))).collect();
        decide_exit(&self.daemons[node].state, id(node), &self.voters(node), &phases)
    }

    /// Executes the next step of an evacuation. Returns whether it has finished.
    fn continue_evacuation(&mut self, node: usize, evacuation: &mut Evacuation) -> bool {
        // The daemon may freeze during any step.
        while self.is_daemon_awake(node) {
            let clock = self.clock(node);
            match evacuation.next_step(clock.boot, &NodeEnvironment { world: self, node }) {
                EvacuationStep::Wait => break,
                EvacuationStep::QueryPeers => {
                    self.record(node, "the drain times out".to_owned());
                    let mut statuses = self.query_shutdowns(node).into_values().flatten();
                    evacuation.record_peer_activity(statuses.any(|status| status.is_stopping));
                }
                EvacuationStep::CloseAllExcept(exempt) => {
                    self.with_runner(node, |runner| runner.close_all_except(clock, &exempt));
                }
                // The restart grace period is not simulated, so the request fails.
                EvacuationStep::LeaveRunning(_) => {}
                EvacuationStep::Finished => {
                    self.record(node, "is evacuated".to_owned());
                    self.swarm.nodes[node].shutdown.phase = ShutdownPhase::Evacuated;
                    return true;
                }
            }
        }
        false
    }

    fn awaits_vote_release(&self, node: usize, release: VoteRelease) -> bool {
        let daemon = &self.daemons[node];
        daemon.engine.as_ref().map(SimEngine::raft_status).is_some_and(|raft| {
            release.must_wait(
                self.now(node),
                &daemon.state,
                &raft.voters,
                raft.changing,
                self.connectivity(node),
            )
        })
    }
}

async fn shut_down(handle: &Handle, node: usize, reboots: bool) -> Option<()> {
    let mut evacuation = Evacuation::default();
    while !with_world(handle, |world| world.continue_evacuation(node, &mut evacuation))? {
        FaultRuntime::sleep(evacuation::POLL_INTERVAL).await;
    }
    wait_for_evacuations(handle, node).await?;
    hand_over(handle, node).await;
    let release = with_world(handle, |world| VoteRelease::new(world.now(node), id(node)))?;
    while with_world(handle, |world| world.awaits_vote_release(node, release))? {
        FaultRuntime::sleep(VoteRelease::POLL_INTERVAL).await;
    }
    let mut delay = ExitDelay::new(reboots);
    while wait_for_evacuations(handle, node).await? != ExitDecision::Exit
        && let Some(pause) = delay.next_pause()
    {
        FaultRuntime::sleep(pause).await;
    }
    with_world(handle, |world| world.swarm.nodes[node].shutdown.may_exit = true)
}

async fn wait_for_evacuations(handle: &Handle, node: usize) -> Option<ExitDecision> {
    loop {
        match with_world(handle, |world| world.exit_decision(node))? {
            ExitDecision::WaitForEvacuation(_) => FaultRuntime::sleep(EXIT_POLL_INTERVAL).await,
            decision => return Some(decision),
        }
        with_world(handle, |world| world.swarm.statistics.count(Situation::VoteKeptForEvacuation))?;
    }
}

/// On the leader: makes one attempt to transfer the leadership to a node that is not shutting down.
async fn hand_over(handle: &Handle, node: usize) -> Option<()> {
    wait_for(handle, |world| (!world.swarm.nodes[node].is_changing_members).then_some(())).await?;
    with_world(handle, |world| {
        let daemon = &world.daemons[node];
        let engine = daemon.engine.clone().filter(|_| world.leads_with_majority(node))?;
        let successor =
            world.other_up_nodes(node).map(id).find(|other| !daemon.leading.is_leaving(*other))?;
        let election_time = daemon.timers.election_max;
        world.spawn_membership_task(node, async move {
            if engine.raft_status().voters.len() == 1 {
                engine.promote_partner(CHANGE_TIMEOUT).await;
            }
            if engine.transfer_leadership(successor).await.is_ok() {
                FaultRuntime::sleep(election_time).await;
            }
        });
        Some(())
    })??;
    wait_for(handle, |world| (!world.swarm.nodes[node].is_changing_members).then_some(())).await
}
