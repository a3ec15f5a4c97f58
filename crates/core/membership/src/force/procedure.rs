//! The steps of `quorum force`, and the checks between them.
//!
//! Fencing and retiring the tiebreaker are irreversible, so all checks run before them, on the assumption that the
//! tiebreaker will retire. They are repeated afterwards with the actual result.

use super::{LostNodes, SplitBrainRisk, TiebreakerEvidence, check_lost};
use model::stored::{ClusterState, Command};
use model::{Moment, NodeId, NodeName};
use std::collections::BTreeSet;
use std::time::Duration;

/// The time that the forced node may take to become the leader.
const LEADERSHIP_TIMEOUT: Duration = Duration::from_secs(30);

const LEADERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The other nodes of the cluster, without witnesses.
#[derive(Debug)]
pub struct OtherNodes {
    pub lost: Vec<(NodeId, NodeName)>,
    pub survivors: Vec<(NodeId, NodeName)>,
}

/// The reason why the administrator's list is not exactly the nodes that are down.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LostListError {
    /// This listed node is up.
    NodeIsUp(String),
    AllNodesAreUp,
    /// This listed name is not that of another node.
    UnknownNode(String),
    /// A node that is down is not listed.
    Incomplete,
}

impl OtherNodes {
    pub fn new(others: Vec<(NodeId, NodeName)>, is_up: impl Fn(NodeId) -> bool) -> Self {
        let (survivors, lost) = others.into_iter().partition(|(id, _)| is_up(*id));
        Self { lost, survivors }
    }

    pub fn lost_ids(&self) -> Vec<NodeId> {
        self.lost.iter().map(|(id, _)| *id).collect()
    }

    /// Checks that `listed` has exactly the names of the lost nodes.
    pub fn check_lost_list(&self, listed: &[String]) -> Result<(), LostListError> {
        let is_among = |nodes: &[(NodeId, NodeName)], name: &str| {
            nodes.iter().any(|(_, member)| member.as_str() == name)
        };
        if let Some(up) = listed.iter().find(|name| is_among(&self.survivors, name)) {
            return Err(LostListError::NodeIsUp(up.clone()));
        }
        if self.lost.is_empty() && !self.survivors.is_empty() {
            return Err(LostListError::AllNodesAreUp);
        }
        if let Some(unknown) = listed.iter().find(|name| !is_among(&self.lost, name)) {
            return Err(LostListError::UnknownNode(unknown.clone()));
        }
        if self.are_all_lost_in(listed) { Ok(()) } else { Err(LostListError::Incomplete) }
    }

    fn are_all_lost_in(&self, names: &[String]) -> bool {
        self.lost.iter().all(|(_, lost)| names.iter().any(|name| name == lost.as_str()))
    }
}

/// The options of the command.
#[derive(Debug, Clone, Copy)]
pub struct ForceOptions<'a> {
    pub lost: &'a [String],
    pub will_be_wiped: &'a [String],
    pub fence: bool,
}

/// A step that the caller completes before it requests the next one. A step that fails ends the procedure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForceStep {
    /// Query the members and the tiebreaker about the lost nodes, and call [`ForceProcedure::record_evidence`].
    GatherEvidence,
    /// Query the logs of the survivors, and pass them to [`super::check`] with this witness.
    CompareLogs {
        witness: Option<NodeId>,
    },
    /// Power off the lost nodes, and leave them off.
    Fence,
    /// Try to fetch the witness's log and to retire the tiebreaker, and call [`ForceProcedure::record_retirement`].
    RetireTiebreaker,
    /// Make this node the only voter, with [`first_command`] as the next entry, and let it stand for election.
    RewriteDatabase,
    Sleep(Duration),
    /// Commit [`ForceProcedure::eviction_commands`]. This is the last step.
    EvictLostMembers,
}

/// The reason why the procedure ends early.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForceError<S> {
    HasQuorum,
    LostList(LostListError),
    SplitBrain(SplitBrainRisk<S>),
    /// The database was rewritten, but this node was not elected in time.
    NotElected,
}

/// The last completed step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Requested,
    EvidenceGathered,
    LogsCompared,
    Fenced,
    RetirementAttempted,
    LogsComparedAgain,
    Rewritten { deadline: Option<Moment> },
}

impl Stage {
    /// Only the fence is optional.
    fn allows_transition(self, next: Self) -> bool {
        matches!(
            (self, next),
            (Self::Requested, Self::EvidenceGathered)
                | (Self::EvidenceGathered, Self::LogsCompared)
                | (Self::LogsCompared, Self::Fenced)
                | (Self::LogsCompared | Self::Fenced, Self::RetirementAttempted)
                | (Self::RetirementAttempted, Self::LogsComparedAgain)
                | (Self::LogsComparedAgain | Self::Rewritten { .. }, Self::Rewritten { .. })
        )
    }
}

/// One execution of `quorum force`. `S` describes evidence that a lost node is alive.
#[derive(Debug)]
pub struct ForceProcedure<'a, S> {
    state: &'a ClusterState,
    others: &'a OtherNodes,
    options: ForceOptions<'a>,
    stage: Stage,
    /// Recorded in [`Stage::EvidenceGathered`]. If it is present, the procedure ends in that stage.
    sighting: Option<S>,
    /// Recorded with `sighting`.
    tiebreaker_shows_silence: bool,
    /// Recorded in [`Stage::RetirementAttempted`].
    is_retired: bool,
}

impl<'a, S: Copy> ForceProcedure<'a, S> {
    pub fn new(state: &'a ClusterState, others: &'a OtherNodes, options: ForceOptions<'a>) -> Self {
        Self {
            state,
            others,
            options,
            stage: Stage::Requested,
            sighting: None,
            tiebreaker_shows_silence: false,
            is_retired: false,
        }
    }

    /// Returns the next step, given this node's current view of the quorum and the voters.
    pub fn next_step(
        &mut self,
        now: Moment,
        has_quorum: bool,
        voters: &BTreeSet<NodeId>,
    ) -> Result<ForceStep, ForceError<S>> {
        let (step, stage) = match self.stage {
            Stage::Requested if has_quorum => return Err(ForceError::HasQuorum),
            Stage::Requested => {
                self.others.check_lost_list(self.options.lost).map_err(ForceError::LostList)?;
                (ForceStep::GatherEvidence, Stage::EvidenceGathered)
            }
            Stage::EvidenceGathered => {
                self.check_split_brain(voters, true)?;
                // Gathering the evidence can take seconds.
                if has_quorum {
                    return Err(ForceError::HasQuorum);
                }
                (ForceStep::CompareLogs { witness: None }, Stage::LogsCompared)
            }
            Stage::LogsCompared if self.options.fence => (ForceStep::Fence, Stage::Fenced),
            Stage::LogsCompared | Stage::Fenced => (ForceStep::RetireTiebreaker, Stage::RetirementAttempted),
            Stage::RetirementAttempted => {
                self.check_split_brain(voters, self.is_retired)?;
                let witness = self.tiebreaker_id().filter(|_| !self.is_retired);
                (ForceStep::CompareLogs { witness }, Stage::LogsComparedAgain)
            }
            Stage::LogsComparedAgain => (ForceStep::RewriteDatabase, Stage::Rewritten { deadline: None }),
            Stage::Rewritten { .. } if has_quorum => (ForceStep::EvictLostMembers, self.stage),
            Stage::Rewritten { deadline: Some(deadline) } if now > deadline => {
                return Err(ForceError::NotElected);
            }
            Stage::Rewritten { deadline } => {
                let deadline = deadline.or(Some(now.plus(LEADERSHIP_TIMEOUT)));
                (ForceStep::Sleep(LEADERSHIP_POLL_INTERVAL), Stage::Rewritten { deadline })
            }
        };
        self.begin_step(step, stage);
        Ok(step)
    }

    fn begin_step(&mut self, step: ForceStep, next: Stage) {
        // Also in a release: these steps cannot be undone, and a panic only ends the command.
        if matches!(step, ForceStep::Fence | ForceStep::RetireTiebreaker | ForceStep::RewriteDatabase) {
            assert!(self.sighting.is_none(), "quorum is never forced while a lost node is alive");
            assert!(step != ForceStep::Fence || self.options.fence, "nodes are fenced only on request");
        }
        debug_assert!(self.stage.allows_transition(next), "{:?} cannot become {next:?}", self.stage);
        self.stage = next;
    }

    /// `silent_at` has the members and tiebreakers that show all lost nodes to be silent.
    pub fn record_evidence(&mut self, sighting: Option<S>, silent_at: &BTreeSet<NodeId>) {
        debug_assert_eq!(self.stage, Stage::EvidenceGathered, "evidence is recorded before it is checked");
        self.sighting = sighting;
        self.tiebreaker_shows_silence = self.tiebreaker_id().is_some_and(|id| silent_at.contains(&id));
    }

    pub fn record_retirement(&mut self, is_retired: bool) {
        debug_assert_eq!(
            self.stage,
            Stage::RetirementAttempted,
            "a retirement is recorded after its attempt"
        );
        self.is_retired = is_retired;
    }

    /// The commands with which node `me` evicts the witness and the lost nodes. The groups of fenced nodes are released
    /// first.
    pub fn eviction_commands(&self, me: NodeId) -> Vec<Command> {
        let lost = || self.others.lost.iter().map(|(_, name)| name.clone());
        // The last confirmed node cannot be evicted, and the confirmation of a node that had just joined may be lost.
        let is_unconfirmed = self.state.nodes.get(&me).is_some_and(|record| !record.confirmed);
        let confirmation = is_unconfirmed.then_some(Command::Confirm { node: me });
        let fenced = lost()
            .filter(|_| self.options.fence)
            .map(|node| Command::ConfirmDown { node, incarnation: None });
        let witnesses = self.state.witnesses.values().map(|witness| witness.name.clone());
        let evictions = witnesses.chain(lost()).map(|node| Command::Evict { node });
        confirmation.into_iter().chain(fenced).chain(evictions).collect()
    }

    fn tiebreaker_id(&self) -> Option<NodeId> {
        self.state.witnesses.keys().next().copied()
    }

    /// Refuses if a lost node is alive. Requires `--fence` or `--will-be-wiped`, unless the tiebreaker shows that the lost
    /// node is silent and, once retired, keeps it from gaining quorum.
    fn check_split_brain(&self, voters: &BTreeSet<NodeId>, is_retired: bool) -> Result<(), ForceError<S>> {
        let OtherNodes { lost, survivors } = self.others;
        let votes = lost.iter().filter(|(id, _)| voters.contains(id)).count();
        // A lost sole voter is no danger: it waits for a confirmation that no member will give.
        let are_majority = voters.len() > 1 && votes * 2 > voters.len();
        let is_only_other_node = lost.len() == 1 && survivors.is_empty();
        let checked = check_lost(LostNodes {
            sighting: self.sighting,
            are_disabled: self.options.fence || self.others.are_all_lost_in(self.options.will_be_wiped),
            depend_on_tiebreaker: is_only_other_node && !are_majority,
            tiebreaker: match self.tiebreaker_id() {
                None => TiebreakerEvidence::Absent,
                Some(_) if !self.tiebreaker_shows_silence => TiebreakerEvidence::Unknown,
                Some(_) if !is_retired => TiebreakerEvidence::NotRetired,
                Some(_) => TiebreakerEvidence::Silent,
            },
        });
        checked.map_err(ForceError::SplitBrain)
    }
}

/// The first change of the rewritten database, which may lack the latest changes of the replica and reservation records.
pub fn first_command(state: &ClusterState) -> Option<Command> {
    let is_replicated = state.spec.groups.iter().any(|group| group.replicated_resource().is_some());
    let has_reservations = !state.reservations.records.is_empty();
    ((is_replicated || has_reservations) && state.supports_protocol(3))
        .then_some(Command::DistrustReplicas {})
}

#[cfg(test)]
mod tests;
