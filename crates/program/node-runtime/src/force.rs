//! Forcing quorum after the permanent loss of the majority, and preventing split brain if a lost node returns.
//!
//! The rules are those of the model in `membership/tests/forced_quorum.rs`:
//!
//! * A machine that boots as the sole voter waits until another member confirms that it has not been replaced.
//! * Forcing is refused while a member or the tiebreaker's record shows that a lost node is alive ([`liveness`]).
//! * It is also refused while the cluster rejects this node, or a lost node's address responds with a refusal.
//! * Forcing first retires the witness, which then no longer confirms or votes for any node. If the witness cannot
//!   show that the lost nodes are silent, or they are a majority without it, they must be fenced and left powered off,
//!   or the administrator must promise to wipe their data before they start again.
//! * The lost nodes are evicted, so that the forced node never confirms one of them.
//!
//! Other nodes may survive too ([`survivors`]). They follow the forced node, which makes them voters again.
//! [`ForceProcedure`] decides the steps, and this module executes them. [`diverged`] has the rules for a node whose
//! database has diverged.

pub mod diverged;
pub mod survivors;

use crate::enter::Bootstrap;
use crate::liveness;
use crate::member::sightings::Sighting;
use crate::member::{LocalMember, divergence};
use crate::peer_endpoints;
use crate::problems::internal;
use crate::tiebreaker::Tiebreaker;
use crate::tiebreaker::fence_vote::power_off_permanently;
use crate::vote_state::is_fence;
use api::{Problem, ProblemKind, QuorumForce};
use membership::force::SplitBrainRisk;
use membership::force::procedure::{
    ForceError, ForceOptions, ForceProcedure, ForceStep, OtherNodes, first_command,
};
use model::stored::{Actor, ClusterState, Command};
use model::{NodeId, NodeName, Revision};
use node_data::clock;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::engine::{DedicatedThread, IfMissing, WitnessLog, force_quorum, open_file};
use survivors::{check_survivors, comma_separated, lost_list_problem};

/// The timeout for retiring the witness.
const RETIRE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the request for the witness's log is retried: a node that has just started has not sent its hello yet.
const WITNESS_RETRY_PERIOD: Duration = Duration::from_secs(5);

/// How long a witness whose heartbeats do not arrive may take to send its log.
const SILENT_WITNESS_TIMEOUT: Duration = Duration::from_secs(3);

/// Executes `steadfast quorum force`.
pub struct QuorumForcing {
    node: Arc<LocalMember>,
    bootstrap: Arc<Bootstrap>,
    tiebreaker: Arc<Tiebreaker>,
}

impl QuorumForcing {
    pub(crate) fn new(
        node: &Arc<LocalMember>,
        bootstrap: &Arc<Bootstrap>,
        tiebreaker: &Arc<Tiebreaker>,
    ) -> Arc<Self> {
        Arc::new(Self { node: node.clone(), bootstrap: bootstrap.clone(), tiebreaker: tiebreaker.clone() })
    }
}

/// Makes this node the only voter, and evicts the permanently lost nodes.
///
/// Fails if the cluster has quorum, a named node is not lost, another survivor must be forced instead, or `--fence` or
/// `--will-be-wiped` is required and missing.
pub async fn force(
    forcing: &Arc<QuorumForcing>,
    actor: Actor,
    request: &QuorumForce,
) -> Result<Revision, Problem> {
    let node = &forcing.node;
    let _guard = forcing.bootstrap.lock.lock().await;
    let _overruled = node.vote.overruled.write().await;
    if divergence::has_diverged(node) {
        return diverged::recover(node, actor, request).await;
    }
    let own = node.member_id()?;
    crate::refusals::require_no_refusal(node, "quorum was not forced").await?;
    let state = node.state()?;
    let others = node.other_nodes().into_iter().map(|other| (other.id, other.name)).collect();
    let others = OtherNodes::new(others, |id| node.is_up(id));
    let options =
        ForceOptions { lost: &request.lost, will_be_wiped: &request.will_be_wiped, fence: request.fence };
    let mut procedure = ForceProcedure::new(&state, &others, options);
    let mut witness_log = WitnessLog::default();
    loop {
        let voters = node.raft_status().map(|raft_status| raft_status.voters).unwrap_or_default();
        let step = procedure.next_step(clock::moment(), node.quorum().has, &voters);
        match step.map_err(|error| force_problem(node, &state, &others, error))? {
            ForceStep::GatherEvidence => {
                let evidence = liveness::query_members_and_record(node, &others.lost_ids()).await;
                procedure.record_evidence(evidence.sightings.first().copied(), &evidence.silent_at);
            }
            ForceStep::CompareLogs { witness } => check_survivors(node, &others, witness).await?,
            ForceStep::Fence => power_off_all(&forcing.tiebreaker, &state, &others.lost).await?,
            ForceStep::RetireTiebreaker => {
                let (log, is_retired) = retire_tiebreaker(node, &state).await;
                witness_log = log;
                procedure.record_retirement(is_retired);
            }
            ForceStep::RewriteDatabase => {
                rewrite_database(node, own, std::mem::take(&mut witness_log), first_command(&*node.state()?))
                    .await?;
                node.confirmation.is_given.store(true, Ordering::Relaxed);
                node.engine_wakeup.notify_one();
            }
            ForceStep::Sleep(pause) => tokio::time::sleep(pause).await,
            ForceStep::EvictLostMembers => break,
        }
    }
    let lost = comma_separated(&others.lost).replace(',', ", ");
    node.log.raise(events::QuorumForced { node: node.name().clone(), lost });
    evict_lost_members(node, actor, procedure.eviction_commands(own)).await
}

fn force_problem(
    node: &LocalMember,
    state: &ClusterState,
    others: &OtherNodes,
    error: ForceError<Sighting>,
) -> Problem {
    match error {
        ForceError::HasQuorum => {
            Problem::new(ProblemKind::Conflict, "the cluster has quorum, so there is nothing to force")
                .next("to remove a lost node: steadfast node evict NODE")
        }
        ForceError::LostList(error) => lost_list_problem(others, error),
        ForceError::SplitBrain(risk) => split_brain_problem(node, state, &others.lost, risk),
        ForceError::NotElected => {
            let text = "this node is now the only voter but is not the leader yet; still retrying";
            Problem::new(ProblemKind::Unavailable, text).next("steadfast status")
        }
    }
}

async fn evict_lost_members(
    node: &LocalMember,
    actor: Actor,
    commands: Vec<Command>,
) -> Result<Revision, Problem> {
    let mut revision = node.state()?.revision;
    for command in commands {
        match node.write(actor.clone(), command).await.map_err(Problem::from) {
            Ok(written) => revision = written.revision,
            // The member was evicted by an entry that this node had not applied before quorum was forced.
            Err(problem) if problem.kind == ProblemKind::NotFound => {}
            Err(problem) => return Err(problem),
        }
    }
    Ok(revision)
}

/// Powers off the lost nodes with their fence devices, and leaves them off.
async fn power_off_all(
    tiebreaker: &Tiebreaker,
    state: &ClusterState,
    lost: &[(NodeId, NodeName)],
) -> Result<(), Problem> {
    let refusal = |name: &NodeName, reason: &str| {
        let text = format!("quorum was not forced: could not power off node {name} because {reason}");
        Problem::new(ProblemKind::Conflict, text)
            .next("power the node off manually, then run the command without --fence")
    };
    // Checked first, so that a refusal that can be foreseen powers off no node.
    if let Some((_, name)) = lost.iter().find(|(id, _)| !state.has_fence_device(*id)) {
        return Err(refusal(name, "it has no fence device"));
    }
    for (id, name) in lost {
        let Some(is_off) = power_off_permanently(tiebreaker, state, *id, name).await else {
            let text = format!("quorum was not forced: node {name} or the quorum returned during the fence");
            return Err(Problem::new(ProblemKind::Conflict, text).next("steadfast status"));
        };
        if !is_off {
            return Err(refusal(name, "no fence device confirmed the power-off (event 20919)"));
        }
    }
    Ok(())
}

/// Fetches the log of the witness and retires the tiebreaker. Returns the log, and whether the tiebreaker has retired.
async fn retire_tiebreaker(node: &LocalMember, state: &ClusterState) -> (WitnessLog, bool) {
    let (Some((id, _)), Some(engine)) = (state.witnesses.first_key_value(), node.engine()) else {
        return (WitnessLog::default(), false);
    };
    if let Some((_, place)) = state.vote_place() {
        // A lost node that restarts cannot get the fence devices' vote before it has contacted this node.
        if is_fence(place) {
            return (WitnessLog::default(), true);
        }
        let retired = engine.retire_vote_place(place, RETIRE_TIMEOUT).await;
        if let Err(problem) = &retired {
            tracing::warn!(%problem, "could not retire the tiebreaker");
        }
        return (WitnessLog::default(), retired.is_ok());
    }
    let deadline = tokio::time::Instant::now() + WITNESS_RETRY_PERIOD;
    while tokio::time::Instant::now() < deadline {
        // A request to a powered-off machine would otherwise hang for the timeout that a large log needs.
        let limit = if node.is_up(*id) { Duration::MAX } else { SILENT_WITNESS_TIMEOUT };
        let log = tokio::time::timeout(limit, engine.fetch_witness_log(*id)).await;
        match log {
            Ok(Ok(log)) => {
                let retired = node.call(*id, peer_endpoints::RETIRE, &(), RETIRE_TIMEOUT).await;
                return (log, retired.is_ok());
            }
            Ok(Err(error)) => tracing::warn!(%error, "could not fetch the log of the witness"),
            Err(error) => tracing::warn!(%error, "could not fetch the log of the witness"),
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    (WitnessLog::default(), false)
}

fn split_brain_problem(
    node: &LocalMember,
    state: &ClusterState,
    lost: &[(NodeId, NodeName)],
    risk: SplitBrainRisk<Sighting>,
) -> Problem {
    let names = comma_separated(lost);
    let witness = state.witnesses.values().next().map_or("", |record| record.name.as_str());
    let reason = match risk {
        SplitBrainRisk::Alive(sighting) => return sighting.to_problem(node, "quorum was not forced"),
        SplitBrainRisk::MayBeRunning => {
            format!("is still running, and {}", explain_missing_evidence(state, witness))
        }
        SplitBrainRisk::TiebreakerNotRetired => {
            format!("restarts with its data, because witness {witness} could not be retired")
        }
        SplitBrainRisk::MayRestart => {
            "restarts with its data, because no witness would prevent it".to_owned()
        }
    };
    let text = format!(
        "risk of split brain: two clusters run the same groups if a lost node ({names}) {reason}. Power off the lost \
         nodes, and wipe their `data_dir` before they start again"
    );
    let mut next =
        format!("after powering them off: steadfast quorum force --lost {names} --will-be-wiped {names}");
    if lost.iter().all(|(id, _)| state.has_fence_device(*id)) {
        next.push_str(&format!("; or to fence them now: steadfast quorum force --lost {names} --fence"));
    }
    Problem::new(ProblemKind::Conflict, text).next(next)
}

/// The reason why the tiebreaker does not show that the lost node is silent.
fn explain_missing_evidence(state: &ClusterState, witness: &str) -> String {
    if state.vote_place().is_some_and(|(_, place)| is_fence(place)) {
        "the fence devices do not show that it is off".to_owned()
    } else if state.supports_protocol(4) {
        format!("witness {witness} did not respond to the query about it")
    } else {
        format!("witness {witness} cannot be queried about it before protocol 4")
    }
}

/// Backs up the database, and rewrites it with this node as the only voter.
async fn rewrite_database(
    node: &LocalMember,
    own: NodeId,
    log: WitnessLog,
    first: Option<Command>,
) -> Result<(), Problem> {
    let failed = |error: &dyn std::fmt::Display| internal("cannot rewrite the cluster database", error);
    let first_change = first.map(|command| model::stored::Proposal {
        request: model::RequestId(clock::random()),
        at: clock::wall(),
        actor: Actor::Node(node.name().clone()),
        command,
    });
    let _rewrite_guard = node.confirmation.rewriting.lock().await;
    crate::engine::stop(node).await;
    let (path, backup) =
        (node.dir.database(), node.dir.path().join(format!("before-force-{}.redb", clock::wall().unix_ms())));
    let opened = scheduling::spawn_blocking(move || {
        std::fs::copy(&path, backup).map_err(|error| failed(&error))?;
        open_file(&path, own, IfMissing::Refuse).map_err(|error| failed(&error))
    });
    let store = opened.await.map_err(|error| failed(&error))??;
    force_quorum(store, log, first_change, Arc::new(DedicatedThread)).await.map_err(|error| failed(&error))
}
