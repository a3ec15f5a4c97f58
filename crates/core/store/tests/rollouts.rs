//! Tests rollouts with directed and random commands, including late and repeated ones, and those of evicted nodes. An
//! independent checker verifies the invariants. It sees only the command and the records before and after it, and
//! shares no logic with the state machine.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use model::stored::{
    Actor, Baseline, BaselineOrigin, ClusterRecord, ClusterState, Command, NewNode, Outcome, Proposal,
    ProtocolRange, Rejection, RolloutChange, RolloutControl, RolloutFailure, RolloutPurpose, RolloutRecord,
    RolloutStage, RolloutState, SignedBaseline, SoftwareVersion, Versioned,
};
use model::{
    BaselineGeneration, ClusterId, NodeId, NodeName, RequestId, RolloutId, Secret, Timestamp, TokenId,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::machine::apply;
use test_support::Rng;

mod os_updates;

const NODES: u64 = 3;
const STAGES: [RolloutStage; 7] = [
    RolloutStage::Preparing,
    RolloutStage::Draining,
    RolloutStage::Applying,
    RolloutStage::Restarting,
    RolloutStage::Probing,
    RolloutStage::Soaking,
    RolloutStage::RollingBack,
];

fn random_node(rng: &mut Rng) -> NodeId {
    NodeId(1 + rng.below(NODES + 1))
}

fn new_node(number: u64) -> NewNode {
    NewNode {
        name: format!("n{number}").parse().unwrap(),
        endpoints: vec![format!("10.0.0.{number}:7400").parse().unwrap()],
        certificate: format!("certificate {number}"),
        protocol: ProtocolRange { min: 1, max: 1 },
        software: SoftwareVersion("1.0".to_owned()),
    }
}

fn cluster() -> ClusterId {
    ClusterId([1; 16])
}

fn baseline(generation: u64) -> Arc<SignedBaseline> {
    let baseline = Baseline {
        cluster: cluster(),
        generation: BaselineGeneration(generation),
        made: Timestamp::from_unix_ms(0),
        by: "root on n1".to_owned(),
        origin: BaselineOrigin::Rules,
        reason: None,
        expires: None,
        components: BTreeMap::new(),
        subjects: BTreeMap::new(),
        known: BTreeMap::new(),
        floors: BTreeMap::new(),
        order: Vec::new(),
        waivers: Vec::new(),
        bundles: BTreeMap::new(),
    };
    let text = String::from_utf8(Versioned::encode(&baseline)).unwrap();
    Arc::new(SignedBaseline { text, signatures: Vec::new() })
}

struct TestDatabase {
    state: ClusterState,
    requests: u64,
}

impl TestDatabase {
    /// Creates a cluster with the members 1 to 3 and a baseline.
    fn new() -> Self {
        let mut database = Self { state: ClusterState::default(), requests: 0 };
        let record = ClusterRecord {
            id: cluster(),
            name: "shop".parse().unwrap(),
            formed: Timestamp::from_unix_ms(0),
            ca_certificate: String::new(),
            ca_key: Secret::new(""),
            heartbeat_key: Secret::new(""),
        };
        database.apply_ok(Command::Form { cluster: record, node: new_node(1) });
        for number in 2..=NODES {
            database.join(number);
        }
        database.apply_ok(Command::InstallBaseline { baseline: baseline(1) });
        database
    }

    fn join(&mut self, number: u64) {
        let token = TokenId([u8::try_from(number).unwrap(); 8]);
        let expires = Timestamp::from_unix_ms(u64::MAX);
        let secret_hash = "hash".to_owned();
        self.apply_ok(Command::CreateToken {
            token,
            secret_hash: secret_hash.clone(),
            node: None,
            expires,
            witness: false,
        });
        self.apply_ok(Command::Admit { token, secret_hash, node: new_node(number) });
        self.apply_ok(Command::Confirm { node: NodeId(number) });
    }

    fn try_apply(&mut self, command: Command) -> Result<(), Rejection> {
        self.requests += 1;
        let mut request = [0; 16];
        request[..8].copy_from_slice(&self.requests.to_le_bytes());
        let actor = Actor::Local { node: "n1".parse::<NodeName>().unwrap(), uid: 0 };
        let at = Timestamp::from_unix_ms(1_000 * self.requests);
        let proposal = Proposal { request: RequestId(request), at, actor, command };
        match apply(&mut self.state, &proposal).0 {
            Outcome::Done { .. } => Ok(()),
            Outcome::Refused(rejection) => Err(rejection),
            Outcome::Nothing => unreachable!("only the engine's internal entries have no outcome"),
        }
    }

    #[track_caller]
    fn apply_ok(&mut self, command: Command) {
        self.try_apply(command).unwrap();
    }

    fn start(&mut self, target: Option<Arc<SignedBaseline>>) -> Result<(), Rejection> {
        let order = self.state.nodes.keys().copied().collect();
        self.try_apply(Command::StartRollout { purpose: RolloutPurpose::Repair, target, order, soak_s: 0 })
    }

    fn change(&mut self, change: RolloutChange) -> Result<(), Rejection> {
        let rollout = self.rollout().id;
        self.try_apply(Command::AdvanceRollout { rollout, change })
    }

    fn control(&mut self, control: RolloutControl) -> Result<(), Rejection> {
        self.try_apply(Command::ControlRollout { control })
    }

    fn rollout(&self) -> &RolloutRecord {
        self.state.rollout.as_ref().unwrap()
    }

    fn pass(&mut self, node: u64, stage: RolloutStage) -> Result<(), Rejection> {
        self.change(RolloutChange::Pass {
            node: NodeId(node),
            stage,
            tries: BTreeSet::new(),
            remarks: BTreeSet::new(),
        })
    }

    fn fail(&mut self, node: u64, stage: RolloutStage) -> Result<(), Rejection> {
        let failure = RolloutFailure { stage, reason: "it broke".to_owned() };
        self.change(RolloutChange::Fail { node: NodeId(node), failure })
    }

    fn run_turn_until(&mut self, node: u64, until: RolloutStage) {
        self.change(RolloutChange::Begin { node: NodeId(node) }).unwrap();
        for stage in STAGES.iter().take_while(|stage| **stage != until) {
            self.pass(node, *stage).unwrap();
        }
    }
}

#[test]
fn target_becomes_current_baseline_after_all_nodes() {
    let mut database = TestDatabase::new();
    database.start(Some(baseline(2))).unwrap();
    for node in 1..=NODES {
        assert!(database.change(RolloutChange::Finish).is_err());
        database.run_turn_until(node, RolloutStage::RollingBack);
        let target = database.state.baseline_of(NodeId(node)).unwrap().baseline().unwrap();
        assert_eq!(target.generation.0, 2, "an updated node is compared with the target baseline");
    }
    assert_eq!(database.state.baselines.len(), 1);
    database.change(RolloutChange::Finish).unwrap();
    assert_eq!(database.state.baselines.len(), 2);
    assert!(matches!(database.rollout().state, RolloutState::Finished { .. }));
    database.start(None).unwrap();
    assert_eq!(database.rollout().id, RolloutId(2));
}

#[test]
fn second_rollout_is_rejected_and_error_names_first() {
    let mut database = TestDatabase::new();
    database.start(None).unwrap();
    let refused = database.start(None).unwrap_err().to_string();
    assert!(refused.contains("rollout 1") && refused.contains("root on n1"), "{refused}");
    // A baseline cannot be installed during a rollout either.
    database.control(RolloutControl::Abort).unwrap();
    database.start(Some(baseline(2))).unwrap();
    assert!(database.try_apply(Command::InstallBaseline { baseline: baseline(2) }).is_err());
}

#[test]
fn failure_rolls_back_node_and_halts_until_resumed() {
    let mut database = TestDatabase::new();
    database.start(Some(baseline(2))).unwrap();
    database.run_turn_until(1, RolloutStage::RollingBack);
    database.run_turn_until(2, RolloutStage::Probing);
    database.fail(2, RolloutStage::Probing).unwrap();
    assert_eq!(database.rollout().turn.as_ref().unwrap().stage, RolloutStage::RollingBack);
    assert_eq!(database.state.baseline_of(NodeId(2)).unwrap().baseline().unwrap().generation.0, 1);
    database.pass(2, RolloutStage::RollingBack).unwrap();
    assert!(matches!(&database.rollout().state, RolloutState::Failed { node: NodeId(2), failure, .. }
        if failure.stage == RolloutStage::Probing));
    assert!(database.change(RolloutChange::Begin { node: NodeId(3) }).is_err());
    database.control(RolloutControl::Resume).unwrap();
    database.run_turn_until(2, RolloutStage::RollingBack);
    assert_eq!(database.rollout().done, BTreeSet::from([NodeId(1), NodeId(2)]));
}

#[test]
fn failed_repair_is_not_rolled_back() {
    let mut database = TestDatabase::new();
    database.start(None).unwrap();
    database.run_turn_until(1, RolloutStage::Probing);
    database.fail(1, RolloutStage::Probing).unwrap();
    assert!(
        database.rollout().turn.is_none() && matches!(database.rollout().state, RolloutState::Failed { .. })
    );
    assert!(!database.rollout().drains(NodeId(1)));
}

#[test]
fn node_stays_drained_until_rollback_succeeds() {
    let mut database = TestDatabase::new();
    database.start(Some(baseline(2))).unwrap();
    database.run_turn_until(1, RolloutStage::Restarting);
    database.control(RolloutControl::Abort).unwrap();
    database.fail(1, RolloutStage::RollingBack).unwrap();
    assert!(database.rollout().drains(NodeId(1)), "{:?}", database.rollout());
    database.control(RolloutControl::Abort).unwrap();
    database.pass(1, RolloutStage::RollingBack).unwrap();
    assert!(database.rollout().has_ended() && !database.rollout().drains(NodeId(1)));
}

#[test]
fn evicted_node_is_skipped() {
    let mut database = TestDatabase::new();
    database.start(None).unwrap();
    database.run_turn_until(3, RolloutStage::Applying);
    database.try_apply(Command::Evict { node: "n3".parse().unwrap() }).unwrap();
    for node in [1, 2] {
        database.run_turn_until(node, RolloutStage::RollingBack);
    }
    database.change(RolloutChange::Finish).unwrap();
}

#[test]
fn abort_completes_when_rolling_back_node_is_evicted() {
    let mut database = TestDatabase::new();
    database.start(Some(baseline(2))).unwrap();
    database.run_turn_until(3, RolloutStage::Restarting);
    database.control(RolloutControl::Abort).unwrap();
    assert!(!database.rollout().has_ended(), "n3 must roll back first");
    database.try_apply(Command::Evict { node: "n3".parse().unwrap() }).unwrap();
    assert!(database.rollout().has_ended());
    database.start(None).unwrap();
}

/// Checks one transition against an independent specification of the allowed transitions.
fn check_transition(before: Option<&RolloutRecord>, after: &RolloutRecord, command: &Command) {
    let Some(before) = before.filter(|before| before.id == after.id) else {
        assert!(after.turn.is_none() && after.done.is_empty() && after.state == RolloutState::Running);
        return;
    };
    assert!(!before.has_ended() || before == after, "an ended rollout never changes");
    assert!(before.order.len() >= after.order.len(), "no node is added");
    let turn_position = |rollout: &RolloutRecord| rollout.turn.as_ref().map(|turn| (turn.node, turn.stage));
    match (turn_position(before), turn_position(after)) {
        (None, Some((node, stage))) => {
            assert_eq!(stage, RolloutStage::Preparing);
            assert!(before.state == RolloutState::Running && !before.done.contains(&node), "{command:?}");
        }
        (Some((was, from)), Some((is, to))) => {
            assert_eq!(was, is, "a node's turn began before the previous turn had ended: {command:?}");
            let place = |stage| STAGES.iter().position(|candidate| *candidate == stage).unwrap();
            let rolls_back = to == RolloutStage::RollingBack && (after.target.is_some() || from == to);
            assert!(from == to || rolls_back || place(to) == place(from) + 1, "{from} to {to}");
        }
        (Some((node, from)), None) => {
            let is_done = after.done.contains(&node);
            let skipped = Command::AdvanceRollout { rollout: after.id, change: RolloutChange::Skip { node } };
            let skips = from == RolloutStage::Preparing && *command == skipped;
            assert!(!is_done || from == RolloutStage::Soaking || skips, "done at {from}");
            // Files that were changed for a target must be rolled back before the turn ends unsuccessfully.
            let changed = !matches!(from, RolloutStage::Preparing | RolloutStage::Draining);
            let evicted = matches!(command, Command::Evict { .. });
            assert!(
                is_done || evicted || !changed || after.target.is_none() || from == RolloutStage::RollingBack
            );
        }
        (None, None) => {}
    }
    if matches!(after.state, RolloutState::Finished { .. }) && before.state != after.state {
        assert!(after.order.iter().all(|node| after.done.contains(node)));
    }
    let is_abort_stuck = after.turn.is_none() && matches!(after.state, RolloutState::Aborting { .. });
    assert!(!is_abort_stuck, "the abort could never complete: {command:?}");
    assert!(before.done.is_subset(&after.done) || matches!(command, Command::Evict { .. }));
}

#[test]
fn random_commands_change_one_node_at_a_time() {
    for seed in 0..2_000 {
        let mut rng = Rng(seed);
        let mut database = TestDatabase::new();
        for _ in 0..80 {
            let before = database.state.rollout.clone();
            let rollout =
                RolloutId(before.as_ref().map_or(1, |record| record.id.0).saturating_sub(rng.below(8) / 7));
            // Usually match the current turn, so that the rollout makes progress.
            let fits = before.as_ref().and_then(|record| record.turn.clone()).filter(|_| rng.below(4) > 0);
            let (node, stage) = match fits {
                Some(turn) => (turn.node, turn.stage),
                None => (random_node(&mut rng), *rng.pick(&STAGES)),
            };
            let failure = RolloutFailure { stage, reason: "it broke".to_owned() };
            let generation = database.state.baselines.len() as u64 + 1;
            let advance = |change| Command::AdvanceRollout { rollout, change };
            let command = match rng.below(16) {
                0 => Command::StartRollout {
                    purpose: RolloutPurpose::Repair,
                    target: (rng.below(2) == 0).then(|| baseline(generation)),
                    order: database.state.nodes.keys().copied().collect(),
                    soak_s: 0,
                },
                1 => Command::ControlRollout { control: RolloutControl::Pause },
                2 => Command::ControlRollout { control: RolloutControl::Resume },
                3 if rng.below(3) == 0 => Command::ControlRollout { control: RolloutControl::Abort },
                4 if rng.below(10) == 0 => Command::Evict { node: format!("n{}", node.0).parse().unwrap() },
                5 => advance(RolloutChange::Fail { node, failure }),
                6 => advance(RolloutChange::Finish),
                7..=9 => advance(RolloutChange::Begin { node: random_node(&mut rng) }),
                10 => advance(RolloutChange::Skip { node }),
                _ => advance(RolloutChange::Pass {
                    node,
                    stage,
                    tries: BTreeSet::new(),
                    remarks: BTreeSet::new(),
                }),
            };
            let refused = database.try_apply(command.clone()).is_err();
            if refused {
                assert_eq!(before, database.state.rollout, "a refused {command:?} changed something");
            }
            if let Some(after) = &database.state.rollout {
                check_transition(before.as_ref(), after, &command);
            }
        }
    }
}
