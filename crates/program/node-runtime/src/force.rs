//! Forcing a quorum, where the majority is lost for good, and what keeps a node that was lost from going on as well.
//!
//! The rules are those of the model `membership/tests/forced_quorum.rs`:
//!
//! * A machine that boots with the only vote waits until another member confirms that nobody has replaced it.
//! * Forcing first tells the witness, which confirms and elects nobody any more. Where the witness cannot be told, or the
//!   lost nodes are a majority without it, they are fenced and left off, or somebody promises that their data is wiped
//!   before they start again.
//! * The lost nodes are evicted, so that the forced one confirms none of them.
//!
//! Other nodes may survive too ([`survivors`]). They follow the forced node, and get their votes back from it.

pub mod survivors;

use crate::node::Node;
use crate::problems::internal;
use crate::third_vote::fence_vote::{is_fence, switch_off};
use api::{Problem, ProblemKind, QuorumForce};
use model::stored::{Actor, ClusterState, Command, Identity};
use model::{NodeId, NodeName, Revision};
use node_data::clock;
use peer_network::paths;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use store::engine::{DedicatedThread, IfMissing, WitnessLog, force_quorum, open_file};
use survivors::{OtherNodes, names};

/// How long the witness may take to retire.
const RETIRE: Duration = Duration::from_secs(5);

/// For so long the request for its log is retried: just after its start, a node has not greeted it yet.
const WITNESS_RETRY_PERIOD: Duration = Duration::from_secs(5);

/// How long a witness whose heartbeats do not arrive may take to send its log.
const SILENT_WITNESS_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the forced node may take until it leads.
const LEADS: Duration = Duration::from_secs(30);

/// Whether a node with the only vote may use it.
#[derive(Debug, Default)]
pub struct Confirmation {
    /// A member has confirmed this life, or an administrator has forced it.
    pub is_given: AtomicBool,
    /// This node has the only vote, and waits.
    pub is_awaited: AtomicBool,
    /// Held while the database is rewritten: nobody opens it then.
    pub rewriting: tokio::sync::Mutex<()>,
}

/// A file that is there if this machine has had a quorum since it was booted.
pub(crate) fn quorum_mark(node: &Node, identity: &Identity) -> PathBuf {
    node.monitors.run_dir().join(format!("quorum-{}-{}", identity.cluster, identity.node))
}

/// Whether a node with the only vote has others that could have replaced it.
pub(crate) fn could_be_replaced(state: &ClusterState) -> bool {
    state.members().filter(|(_, member)| member.confirmed).count() > 1
}

/// Makes this node the only voter, without the nodes that are lost for good.
///
/// # Errors
/// [`Problem`]: there is a quorum, a node is not lost, another survivor has to be forced instead, or nobody has promised
/// what has to be promised.
pub async fn force(node: &Arc<Node>, actor: Actor, request: &QuorumForce) -> Result<Revision, Problem> {
    let _one_at_a_time = node.entering.lock().await;
    node.member_id()?;
    if node.quorum().has {
        return Err(Problem::new(
            ProblemKind::Conflict,
            "the cluster has a quorum: there is nothing to force",
        )
        .next("steadfast node evict NODE removes a lost node"));
    }
    let state = node.state();
    let others = node.others().into_iter().map(|other| (other.id, other.name)).collect();
    let others = OtherNodes::divide(others, |id| node.is_up(id), &request.lost)?;
    let witness = state.witnesses.keys().next().copied();
    // Retiring the witness cannot be undone, and its log is gone afterwards, so whatever can be refused is refused first.
    must_be_promised(node, &state, &others, witness.is_some(), request)?;
    others.check_survivors(node, None).await?;
    if request.fence {
        switch_all_off(node, &state, &others.lost).await?;
    }
    let (log, told) = tell_witness(node, &state).await;
    must_be_promised(node, &state, &others, told, request)?;
    others.check_survivors(node, witness.filter(|_| !told)).await?;
    rewrite(node, log).await?;
    node.confirmation.is_given.store(true, Ordering::Relaxed);
    node.engine_wanted.notify_one();
    let until = tokio::time::Instant::now() + LEADS;
    while !node.quorum().has {
        if tokio::time::Instant::now() > until {
            let text = "this node has the only vote now, and does not lead yet; it goes on trying";
            return Err(Problem::new(ProblemKind::Unavailable, text).next("steadfast status"));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let lost = names(&others.lost).replace(',', ", ");
    node.log.raise(events::QuorumForced { node: node.name().clone(), lost });
    evict(node, actor, &state, &others.lost, request.fence).await
}

/// Evicts the witness and the lost nodes. The groups of nodes that were fenced are freed first.
async fn evict(
    node: &Node,
    actor: Actor,
    state: &ClusterState,
    lost: &[(NodeId, NodeName)],
    are_fenced: bool,
) -> Result<Revision, Problem> {
    let lost = || lost.iter().map(|(_, name)| name.clone());
    let fenced = lost().filter(|_| are_fenced).map(|node| Command::ConfirmDown { node, incarnation: None });
    let witnesses = state.witnesses.values().map(|witness| witness.name.clone());
    let commands: Vec<Command> =
        fenced.chain(witnesses.chain(lost()).map(|node| Command::Evict { node })).collect();
    let mut revision = node.state().revision;
    for command in commands {
        match node.write(actor.clone(), command).await {
            Ok(written) => revision = written.revision,
            // It was evicted by an entry that this node had not applied before it was forced.
            Err(problem) if problem.kind == ProblemKind::NotFound => {}
            Err(problem) => return Err(problem),
        }
    }
    Ok(revision)
}

/// Switches the lost nodes off by their fence devices. Nobody switches them on again.
async fn switch_all_off(
    node: &Node,
    state: &ClusterState,
    lost: &[(NodeId, NodeName)],
) -> Result<(), Problem> {
    for (id, name) in lost {
        if switch_off(node, state, name).await.is_none() {
            let why = if state.has_fence(*id) {
                "no device has confirmed it (event 20919)"
            } else {
                "it has no fence device"
            };
            let text = format!("node {name} was not switched off: {why}; nothing was forced");
            return Err(Problem::new(ProblemKind::Conflict, text)
                .next("switch it off yourself, and leave out --fence"));
        }
    }
    Ok(())
}

/// What the witness has, and whether it has retired.
async fn tell_witness(node: &Node, state: &ClusterState) -> (WitnessLog, bool) {
    let (Some((id, _)), Some(engine)) = (state.witnesses.first_key_value(), node.engine()) else {
        return (WitnessLog::default(), false);
    };
    if let Some((_, place)) = state.vote_place() {
        // A lost node that starts again has no vote of its fence devices before it has met this one.
        if is_fence(place) {
            return (WitnessLog::default(), true);
        }
        let retired = engine.retire_vote_place(place, RETIRE).await;
        if let Err(problem) = &retired {
            tracing::warn!(%problem, "the third vote cannot be ended");
        }
        return (WitnessLog::default(), retired.is_ok());
    }
    let deadline = tokio::time::Instant::now() + WITNESS_RETRY_PERIOD;
    while tokio::time::Instant::now() < deadline {
        // A connection to a machine that is off would hold the request for as long as a large log may take.
        let limit = if node.is_up(*id) { Duration::MAX } else { SILENT_WITNESS_TIMEOUT };
        let log = tokio::time::timeout(limit, engine.witness_log(*id)).await;
        match log.unwrap_or_else(|elapsed| Err(elapsed.to_string())) {
            Ok(log) => {
                let retired = node.call_json::<()>(*id, paths::RETIRE, &(), RETIRE).await;
                return (log, retired.is_ok());
            }
            Err(error) => tracing::warn!(%error, "the witness does not say what it has"),
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    (WitnessLog::default(), false)
}

fn must_be_promised(
    node: &Node,
    state: &ClusterState,
    OtherNodes { lost, survivors }: &OtherNodes,
    told: bool,
    request: &QuorumForce,
) -> Result<(), Problem> {
    let voters = node.standing().map(|standing| standing.voters).unwrap_or_default();
    let votes = lost.iter().filter(|(id, _)| voters.contains(id)).count();
    // With the only vote they wait for a confirmation, which nobody gives them.
    let are_majority = voters.len() > 1 && votes * 2 > voters.len();
    let is_promised = lost.iter().all(|(_, name)| request.will_be_wiped.iter().any(|it| it == name.as_str()));
    // In a larger cluster a lost node could be confirmed or elected by another lost node, or by a survivor.
    let is_pair = lost.len() == 1 && survivors.is_empty();
    if request.fence || is_promised || (told && is_pair && !are_majority) {
        return Ok(());
    }
    let names = names(lost);
    let why = match state.witnesses.values().next() {
        Some(witness) if !told => format!("the witness {} cannot be told", witness.name),
        _ => "no witness would stop them".to_owned(),
    };
    let text = format!(
        "two clusters would run the same groups if a lost node started again with its data ({names}): {why}. Switch the \
         lost nodes off, and wipe their `data_dir` before they start again"
    );
    let mut next =
        format!("once they are off: steadfast quorum force --lost {names} --will-be-wiped {names}");
    if lost.iter().all(|(id, _)| state.has_fence(*id)) {
        next.push_str(&format!("; or switch them off now: steadfast quorum force --lost {names} --fence"));
    }
    Err(Problem::new(ProblemKind::Conflict, text).next(next))
}

/// Keeps a copy of the database, and writes the change of voters.
async fn rewrite(node: &Arc<Node>, log: WitnessLog) -> Result<(), Problem> {
    let failed = |error: &dyn std::fmt::Display| internal("the database cannot be forced", error);
    let own = node.member_id()?;
    let _nobody_starts_it = node.confirmation.rewriting.lock().await;
    crate::engine::stop(node).await;
    let (path, aside) =
        (node.dir.database(), node.dir.path().join(format!("before-force-{}.redb", clock::wall().unix_ms())));
    let opened = tokio::task::spawn_blocking(move || {
        std::fs::copy(&path, aside).map_err(|error| error.to_string())?;
        open_file(&path, own, IfMissing::Refuse).map_err(|error| error.to_string())
    });
    let store = opened.await.map_err(|error| failed(&error))?.map_err(|error| failed(&error))?;
    force_quorum(store, log, Arc::new(DedicatedThread)).await.map_err(|error| failed(&error))
}
