//! Tests the order of the steps of `quorum force`, and the point at which each refusal occurs.

use super::ForceStep::{
    CompareLogs, EvictLostMembers, Fence, GatherEvidence, RetireTiebreaker, RewriteDatabase,
};
use super::*;
use crate::fixtures::{WITNESS, cluster_with_tiebreaker, node_ids};
use test_support::assert_panics;

const COMPARE: ForceStep = CompareLogs { witness: None };

/// The circumstances on `n1`, which has lost `n2` and has a witness.
#[derive(Default)]
struct Scenario {
    fence: bool,
    will_be_wiped: Vec<String>,
    sighting: Option<()>,
    witness_is_down: bool,
    retirement_fails: bool,
    /// The number of steps after which the node has quorum.
    quorum_after: Option<usize>,
}

fn lost_partner() -> OtherNodes {
    OtherNodes::new(vec![(NodeId(2), "n2".parse().unwrap())], |_| false)
}

impl Scenario {
    /// Each step takes ten seconds.
    fn run(self) -> (Vec<ForceStep>, Option<ForceError<()>>) {
        let (state, others, lost) = (cluster_with_tiebreaker(2, None), lost_partner(), ["n2".to_owned()]);
        let options = ForceOptions { lost: &lost, will_be_wiped: &self.will_be_wiped, fence: self.fence };
        let (mut procedure, mut steps) = (ForceProcedure::new(&state, &others, options), Vec::new());
        let silent_at = node_ids(if self.witness_is_down { &[1] } else { &[1, 9] });
        loop {
            let now = Moment::from_ms(steps.len() as u64 * 10_000);
            let step = procedure.next_step(now, self.quorum_after == Some(steps.len()), &node_ids(&[2]));
            steps.extend(step.clone());
            match step {
                Ok(GatherEvidence) => procedure.record_evidence(self.sighting, &silent_at),
                Ok(RetireTiebreaker) => procedure.record_retirement(!self.retirement_fails),
                Ok(EvictLostMembers) | Err(_) => return (steps, step.err()),
                Ok(_) => {}
            }
        }
    }
}

#[test]
fn logs_are_compared_before_and_after_the_irreversible_steps() {
    let steps =
        vec![GatherEvidence, COMPARE, Fence, RetireTiebreaker, COMPARE, RewriteDatabase, EvictLostMembers];
    assert_eq!(Scenario { fence: true, quorum_after: Some(6), ..Scenario::default() }.run(), (steps, None));
}

#[test]
fn refusals_precede_the_irreversible_steps() {
    let with_quorum = |steps| Scenario { quorum_after: Some(steps), ..Scenario::default() };
    assert_eq!(with_quorum(0).run(), (Vec::new(), Some(ForceError::HasQuorum)));
    assert_eq!(with_quorum(1).run(), (vec![GatherEvidence], Some(ForceError::HasQuorum)));
    for (scenario, risk) in [
        (Scenario { fence: true, sighting: Some(()), ..Scenario::default() }, SplitBrainRisk::Alive(())),
        (Scenario { witness_is_down: true, ..Scenario::default() }, SplitBrainRisk::MayBeRunning),
    ] {
        assert_eq!(scenario.run(), (vec![GatherEvidence], Some(ForceError::SplitBrain(risk))));
    }
}

#[test]
fn witness_that_is_not_retired_requires_a_promise_and_counts_as_an_elector() {
    let failing = || Scenario { retirement_fails: true, ..Scenario::default() };
    let refusal = ForceError::SplitBrain(SplitBrainRisk::TiebreakerNotRetired);
    assert_eq!(failing().run(), (vec![GatherEvidence, COMPARE, RetireTiebreaker], Some(refusal)));
    let (steps, _) = Scenario { will_be_wiped: vec!["n2".to_owned()], ..failing() }.run();
    assert_eq!(steps[3..5], [CompareLogs { witness: Some(WITNESS) }, RewriteDatabase]);
}

#[test]
fn leadership_timeout_begins_after_the_rewrite() {
    let (steps, error) = Scenario::default().run();
    assert_eq!(steps[5..], [ForceStep::Sleep(LEADERSHIP_POLL_INTERVAL); 4]);
    assert_eq!(error, Some(ForceError::NotElected));
}

#[test]
fn confirmations_precede_the_evictions() {
    let commands = |state: &ClusterState, fence| {
        let options = ForceOptions { lost: &[], will_be_wiped: &[], fence };
        ForceProcedure::<()>::new(state, &lost_partner(), options).eviction_commands(NodeId(1))
    };
    let mut state = cluster_with_tiebreaker(2, None);
    let evictions = ["w1", "n2"].map(|name| Command::Evict { node: name.parse().unwrap() });
    assert_eq!(commands(&state, false), evictions);
    state.nodes.get_mut(&NodeId(1)).unwrap().confirmed = false;
    let down = Command::ConfirmDown { node: "n2".parse().unwrap(), incarnation: None };
    assert_eq!(commands(&state, true), [[Command::Confirm { node: NodeId(1) }, down], evictions].concat());
}

#[test]
fn unsafe_or_misplaced_step_panics() {
    let (state, others) = (cluster_with_tiebreaker(2, None), lost_partner());
    let options = ForceOptions { lost: &[], will_be_wiped: &[], fence: false };
    let compared = |sighting: Option<()>| ForceProcedure {
        stage: Stage::LogsCompared,
        sighting,
        ..ForceProcedure::new(&state, &others, options)
    };
    let rewritten = Stage::Rewritten { deadline: None };
    assert_panics("is alive", || compared(Some(())).next_step(Moment::default(), false, &node_ids(&[2])));
    assert_panics("on request", || compared(None).begin_step(Fence, Stage::Fenced));
    assert_panics("cannot become", || compared(None).begin_step(RewriteDatabase, rewritten));
    assert_panics("evidence is recorded", || compared(None).record_evidence(None, &BTreeSet::new()));
    assert_panics("retirement is recorded", || compared(None).record_retirement(true));
}
