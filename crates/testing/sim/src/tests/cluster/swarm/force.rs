//! Forced quorum: drives `membership::force::procedure` on the only surviving node.

use super::membership::{commit, join_remaining_hosts, wait_for, with_world};
use super::statistics::Situation;
use crate::runtime::FaultRuntime;
use crate::tests::cluster::specification::id;
use crate::tests::cluster::world::{Handle, World};
use membership::force::procedure::{
    ForceError, ForceOptions, ForceProcedure, ForceStep, OtherNodes, first_command,
};
use model::stored::Proposal;
use openraft::async_runtime::AsyncRuntime;

/// A rewrite that takes place when the node next opens its database.
#[derive(Debug, Clone)]
pub(crate) struct PendingRewrite {
    node: usize,
    pub(crate) first_change: Option<Proposal>,
}

impl World {
    pub(crate) fn pending_rewrite(&self, node: usize) -> Option<PendingRewrite> {
        self.swarm.rewrite.clone().filter(|rewrite| rewrite.node == node)
    }

    pub(crate) fn on_quorum_forced(&mut self, node: usize) {
        self.record(node, "quorum is forced".to_owned());
        self.swarm.statistics.count(Situation::QuorumForced);
        self.swarm.rewrite = None;
    }

    fn begin_rewrite(&mut self, node: usize) {
        let (command, at) = (first_command(&self.applied_state(node).0), self.clock(node).wall);
        let first_change = command.map(|command| (*self.proposal(node, command, at)).clone());
        self.swarm.rewrite = Some(PendingRewrite { node, first_change });
        self.kill_daemon(node);
    }

    fn serves_commands(&self, node: usize) -> bool {
        self.is_daemon_awake(node) && self.daemons[node].engine.is_some()
    }
}

/// Loses all other members permanently, runs `quorum force --fence` on the survivor, and joins the other hosts again.
pub(super) async fn force_quorum(handle: &Handle, survivor: usize) -> Option<()> {
    let (state, nodes) = with_world(handle, |world| {
        let others = world.current_nodes().filter(|node| *node != survivor);
        let nodes: Vec<_> = others.map(|node| (id(node), world.node_name(node))).collect();
        world.lose_members(Some(survivor));
        (world.daemons[survivor].state.clone(), nodes)
    })?;
    let lost: Vec<String> = nodes.iter().map(|(_, name)| name.to_string()).collect();
    let others = wait_for(handle, |world| {
        let is_alone = world.daemons[survivor].peers.up_nodes().next().is_none();
        is_alone.then(|| OtherNodes::new(nodes.clone(), |other| world.sees_as_up(survivor, other)))
    })
    .await?;
    let options = ForceOptions { lost: &lost, will_be_wiped: &[], fence: true };
    let mut procedure = ForceProcedure::new(&state, &others, options);
    match execute_steps(handle, survivor, &mut procedure).await? {
        // If the survivor was the only voter already, or is elected late, the administrator evicts the lost members.
        Ok(()) | Err(ForceError::HasQuorum | ForceError::NotElected) => {}
        Err(error) => {
            return with_world(handle, |world| world.fail("available", &format!("quorum force: {error:?}")));
        }
    }
    for command in procedure.eviction_commands(id(survivor)) {
        commit(handle, command).await?;
    }
    join_remaining_hosts(handle).await
}

/// Executes the steps before the evictions.
async fn execute_steps(
    handle: &Handle,
    node: usize,
    procedure: &mut ForceProcedure<'_, ()>,
) -> Option<Result<(), ForceError<()>>> {
    loop {
        let observe = |world: &mut World| {
            world
                .serves_commands(node)
                .then(|| (world.now(node), world.has_majority(node), world.voters(node)))
        };
        let (now, has_quorum, voters) = wait_for(handle, observe).await?;
        match procedure.next_step(now, has_quorum, &voters) {
            // All other members, including the witness, are powered off.
            Ok(ForceStep::GatherEvidence) => procedure.record_evidence(None, &[id(node)].into()),
            Ok(ForceStep::RetireTiebreaker) => procedure.record_retirement(false),
            Ok(ForceStep::CompareLogs { .. } | ForceStep::Fence) => {}
            Ok(ForceStep::RewriteDatabase) => {
                with_world(handle, |world| world.begin_rewrite(node))?;
                wait_for(handle, |world| world.swarm.rewrite.is_none().then_some(())).await?;
            }
            Ok(ForceStep::Sleep(pause)) => FaultRuntime::sleep(pause).await,
            Ok(ForceStep::EvictLostMembers) => return Some(Ok(())),
            Err(error) => return Some(Err(error)),
        }
    }
}
