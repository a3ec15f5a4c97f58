//! Tests ownership with random commands, including late, repeated and conflicting ones, and those of unknown nodes. An
//! independent checker verifies the invariants. It sees only the command and the states before and after it, and shares
//! no logic with the state machine.

#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use model::desired::ClusterSpec;
use model::stored::{
    Actor, ClusterRecord, ClusterState, Command, GroupChange, GroupRecord, NewNode, NewOwner, Outcome,
    OwnershipRecord, OwnershipStage, Proposal, ProtocolRange, SoftwareVersion,
};
use model::{
    ClusterId, Generation, GroupName, Incarnation, NodeId, NodeName, RequestId, ResourceName, Secret,
    Timestamp, TokenId,
};
use std::collections::{BTreeMap, BTreeSet};
use store::machine::apply;
use test_support::Rng;

/// A group with a single owner, and a clone with three instances and one primary.
const GROUPS: [&str; 2] = ["single", "copies"];
const NODES: u64 = 3;

fn group(name: &str) -> GroupName {
    name.parse().unwrap()
}

fn node_name(number: u64) -> NodeName {
    format!("n{number}").parse().unwrap()
}

fn new_node(number: u64) -> NewNode {
    NewNode {
        name: node_name(number),
        endpoints: vec![format!("10.0.0.{number}:7400").parse().unwrap()],
        certificate: format!("certificate {number}"),
        protocol: ProtocolRange { min: 1, max: 1 },
        software: SoftwareVersion("1.0".to_owned()),
    }
}

fn spec() -> ClusterSpec {
    let groups = serde_json::json!([
        { "name": "single", "resources": [{ "name": "ip", "type": "dummy", "exclusive": "gate" }] },
        { "name": "copies", "resources": [{ "name": "db", "type": "dummy", "exclusive": "none" }] },
    ]);
    let mut spec = ClusterSpec { groups: serde_json::from_value(groups).unwrap(), ..Default::default() };
    let clones = serde_json::json!({ "max": 3, "primaries": 1 });
    let mut ownerships = serde_json::to_value(&spec.groups[1]).unwrap();
    ownerships["policy"]["clones"] = clones;
    if let Ok(group) = serde_json::from_value(ownerships) {
        spec.groups[1] = group;
    }
    assert!(spec.groups[1].policy.clones.is_some_and(|clones| clones.primaries == 1), "the group is a clone");
    spec
}

/// Forms a cluster of three confirmed members, and configures both groups.
fn form_cluster(database: &mut TestDatabase) {
    let cluster = ClusterRecord {
        id: ClusterId([1; 16]),
        name: "shop".parse().unwrap(),
        formed: Timestamp::from_unix_ms(0),
        ca_certificate: String::new(),
        ca_key: Secret::new(""),
        heartbeat_key: Secret::new(""),
    };
    database.apply_ok(Command::Form { cluster, node: new_node(1) });
    for number in 2..=NODES {
        let token = TokenId([u8::try_from(number).unwrap(); 8]);
        let (secret_hash, expires) = ("right".to_owned(), Timestamp::from_unix_ms(u64::from(u32::MAX)));
        database.apply_ok(Command::CreateToken {
            token,
            secret_hash: secret_hash.clone(),
            node: None,
            expires,
            witness: false,
        });
        database.apply_ok(Command::Admit { token, secret_hash, node: new_node(number) });
        database.apply_ok(Command::Confirm { node: NodeId(number) });
    }
    database.apply_ok(Command::Configure {
        cluster: "shop".parse().unwrap(),
        spec: spec(),
        text: String::new(),
        if_revision: None,
    });
}

struct TestDatabase {
    state: ClusterState,
    at_ms: u64,
    requests: u64,
    /// Every generation that has been assigned, in any group.
    given: BTreeSet<Generation>,
    /// The revoked ownerships, by group and generation. They must never be held again.
    revoked: BTreeSet<(GroupName, Generation)>,
    owned: usize,
    refused: usize,
}

impl TestDatabase {
    fn new() -> Self {
        let (state, given, revoked) = (ClusterState::default(), BTreeSet::new(), BTreeSet::new());
        let mut database = Self { state, at_ms: 0, requests: 0, given, revoked, owned: 0, refused: 0 };
        form_cluster(&mut database);
        database
    }

    fn proposal(&mut self, command: Command) -> Proposal {
        self.requests += 1;
        self.at_ms += 10;
        let mut request = [0; 16];
        request[..8].copy_from_slice(&self.requests.to_be_bytes());
        let actor = Actor::Local { node: node_name(1), uid: 0 };
        Proposal { request: RequestId(request), at: Timestamp::from_unix_ms(self.at_ms), actor, command }
    }

    fn apply_ok(&mut self, command: Command) {
        let proposal = self.proposal(command);
        let (outcome, _) = apply(&mut self.state, &proposal);
        assert!(matches!(outcome, Outcome::Done { .. }), "{:?}: {outcome}", proposal.command);
    }

    /// Applies a proposal twice, applies it to a replica that was restored from JSON, and checks the invariants.
    fn propose(&mut self, proposal: &Proposal, when: &str) {
        let before = self.state.clone();
        let mut replica: ClusterState =
            serde_json::from_slice(&serde_json::to_vec(&before).unwrap()).unwrap();
        let (outcome, _) = apply(&mut self.state, proposal);
        assert_eq!(apply(&mut replica, proposal).0, outcome, "{when}: a replica returns the same outcome");
        assert_eq!(replica, self.state, "{when}: a replica reaches the same state");
        let once = self.state.clone();
        assert_eq!(apply(&mut self.state, proposal).0, outcome, "{when}: a retry returns the same outcome");
        assert_eq!(self.state, once, "{when}: a retry is not applied again");
        self.check_invariants(&before, proposal, &outcome, when);
    }

    fn check_invariants(
        &mut self,
        before: &ClusterState,
        proposal: &Proposal,
        outcome: &Outcome,
        when: &str,
    ) {
        let accepted = matches!(outcome, Outcome::Done { .. });
        self.refused += usize::from(!accepted);
        if !accepted {
            assert_eq!(before.groups, self.state.groups, "{when}: a rejection changes nothing");
        }
        if let Command::OwnAll { owners } = &proposal.command {
            let alone = apply_individually(before, proposal, owners);
            assert_eq!(alone.is_some(), accepted, "{when}: a batch is accepted only if each part is");
            assert!(alone.is_none_or(|groups| groups == self.state.groups), "{when}: batch result differs");
        }
        let last = self.given.last().copied();
        for name in GROUPS.map(group) {
            let (was, is) = (ownerships(before, &name), ownerships(&self.state, &name));
            let held: Vec<&NodeId> =
                is.iter().filter(|(_, copy)| copy.stage == OwnershipStage::Held).map(|(id, _)| id).collect();
            assert!(name.as_str() != "single" || held.len() <= 1, "{when}: {name} is held by {held:?}");
            let primaries = is.values().filter(|copy| copy.primary).count();
            assert!(primaries <= 1, "{when}: {primaries} primaries of {name}");
            for (id, copy) in &is {
                self.check_instance(&name, *id, copy, (was.get(id), last), proposal, when);
            }
            for (id, copy) in was.iter().filter(|(id, _)| !is.contains_key(id)) {
                self.check_removal(&name, *id, copy, proposal, when);
            }
        }
    }

    /// Checks an existing instance. A new one must result from an assignment and have the highest generation so far. A
    /// revoked one must not be held again or promoted.
    fn check_instance(
        &mut self,
        group: &GroupName,
        id: NodeId,
        copy: &OwnershipRecord,
        (was, last): (Option<&OwnershipRecord>, Option<Generation>),
        proposal: &Proposal,
        when: &str,
    ) {
        match was.filter(|was| was.generation == copy.generation) {
            None => {
                let owns = owners(&proposal.command).contains(&(group.clone(), id));
                assert!(owns, "{when}: node {id} acquired {group} without an assignment");
                let above = last.is_none_or(|last| copy.generation > last);
                assert!(above, "{when}: generation {} after {last:?}", copy.generation);
                assert!(
                    was.is_none_or(|was| was.stage != OwnershipStage::Held),
                    "{when}: an ownership that node {id} held was reassigned"
                );
                assert!(self.given.insert(copy.generation), "{when}: generation {} twice", copy.generation);
                self.owned += 1;
            }
            Some(was) => {
                let revived = was.stage == OwnershipStage::Revoked && copy.stage == OwnershipStage::Held;
                assert!(!revived, "{when}: {group} of node {id} was revoked");
                let promoted = copy.primary && !was.primary;
                assert!(!promoted || copy.stage == OwnershipStage::Held, "{when}: revoked instance promoted");
            }
        }
        let key = (group.clone(), copy.generation);
        match copy.stage {
            OwnershipStage::Held => assert!(!self.revoked.contains(&key), "{when}: {key:?} was revoked"),
            OwnershipStage::Revoked => drop(self.revoked.insert(key)),
        }
    }

    /// Checks a removed instance. Its node must have released it in that generation or been confirmed down, or the
    /// group must have been taken over after a revocation.
    fn check_removal(
        &self,
        group: &GroupName,
        id: NodeId,
        copy: &OwnershipRecord,
        proposal: &Proposal,
        when: &str,
    ) {
        let is_justified = match &proposal.command {
            Command::Release { node, ownerships } => {
                *node == id && ownerships.contains(&(group.clone(), copy.generation))
            }
            Command::ConfirmDown { node, .. } => *node == node_name(id.0),
            command => {
                let taken = owners(command).iter().any(|(of, _)| of == group);
                taken && copy.stage == OwnershipStage::Revoked
            }
        };
        assert!(is_justified, "{when}: node {id} lost {group} ({:?}) by {:?}", copy.stage, proposal.command);
    }
}

/// Applies each assignment as a separate command, and returns the resulting groups, or `None` if one is rejected.
fn apply_individually(
    before: &ClusterState,
    proposal: &Proposal,
    owners: &[NewOwner],
) -> Option<BTreeMap<GroupName, GroupRecord>> {
    let mut state = before.clone();
    for (number, owner) in owners.iter().enumerate() {
        let NewOwner { group, node, if_generation, failover } = owner.clone();
        let mut request = proposal.request;
        request.0[15] = u8::try_from(number + 1).unwrap();
        let command = Command::Own { group, node, if_generation, failover };
        let (outcome, _) = apply(&mut state, &Proposal { request, command, ..proposal.clone() });
        matches!(outcome, Outcome::Done { .. }).then_some(())?;
    }
    Some(state.groups)
}

/// Returns the groups that a command assigns, each with its new owner.
fn owners(command: &Command) -> Vec<(GroupName, NodeId)> {
    match command {
        Command::Own { group, node, .. } => vec![(group.clone(), *node)],
        Command::OwnAll { owners } => owners.iter().map(|owner| (owner.group.clone(), owner.node)).collect(),
        _ => Vec::new(),
    }
}

fn ownerships(state: &ClusterState, group: &GroupName) -> BTreeMap<NodeId, OwnershipRecord> {
    state.groups.get(group).map(|record| record.ownerships.clone()).unwrap_or_default()
}

/// Generates a command for few groups and nodes, so that most commands conflict. Generations are current or stale.
fn command(rng: &mut Rng, state: &ClusterState) -> Command {
    let name = group(GROUPS[usize::try_from(rng.below(2)).unwrap()]);
    let node = NodeId(rng.below(NODES + 1) + 1);
    let latest = state.groups.get(&name).map_or(Generation(0), |record| record.generation);
    let own = ownerships(state, &name).get(&node).map_or(latest, |copy| copy.generation);
    let mut near = |generation: Generation| match rng.below(4) {
        0 => Generation(generation.0.saturating_sub(rng.below(3))),
        _ => generation,
    };
    let (latest, own) = (near(latest), near(own));
    let resource: ResourceName = if name.as_str() == "single" { "ip" } else { "db" }.parse().unwrap();
    match rng.below(12) {
        0..4 => Command::Own { group: name, node, if_generation: latest, failover: rng.below(2) == 0 },
        4 => {
            // Sometimes names the same group twice. Both assignments are rarely valid.
            let other = group(GROUPS[usize::try_from(rng.below(2)).unwrap()]);
            let others = state.groups.get(&other).map_or(Generation(0), |record| record.generation);
            let new_owner =
                |group, node, if_generation| NewOwner { group, node, if_generation, failover: false };
            let next = NodeId(node.0 % NODES + 1);
            Command::OwnAll { owners: vec![new_owner(name, node, latest), new_owner(other, next, others)] }
        }
        5 | 6 => Command::Release { node, ownerships: vec![(name, own)] },
        7 => Command::Revoke { node, ownerships: vec![(name, own)] },
        8 | 9 => Command::SetPrimary { group: name, node, generation: own, primary: rng.below(3) > 0 },
        10 if rng.below(4) == 0 => Command::ConfirmDown { node: node_name(node.0), incarnation: None },
        10 => {
            let reason = "it failed".to_owned();
            Command::RecordFailure { group: name, resource, node, at_start: false, reason }
        }
        _ if rng.below(2) == 0 => Command::SetGroup { group: name, change: GroupChange::Offline },
        _ => Command::SetGroup { group: name, change: GroupChange::Online },
    }
}

#[test]
fn random_commands_never_give_group_two_owners() {
    let (mut owned, mut refused, mut together) = (0, 0, 0);
    for seed in 0..12 {
        let (mut rng, mut database) = (Rng(seed), TestDatabase::new());
        let mut late: Vec<Proposal> = Vec::new();
        for step in 0..400 {
            let next = command(&mut rng, &database.state);
            let proposal = database.proposal(next);
            // Some proposals take the delayed path, as if they arrived after the state had changed.
            let now = match rng.below(5) {
                0 => {
                    late.push(proposal);
                    let count = u64::try_from(late.len()).unwrap();
                    late.swap_remove(usize::try_from(rng.below(count)).unwrap())
                }
                _ => proposal,
            };
            let before = database.owned;
            database.propose(&now, &format!("seed {seed}, step {step}, {:?}", now.command));
            together += usize::from(database.owned == before + 2);
        }
        owned += database.owned;
        refused += database.refused;
    }
    assert!(together > 5, "only {together} batches assigned two groups");
    assert!(owned > 300 && refused > 300, "too little coverage: {owned} assigned, {refused} rejected");
}

#[test]
fn fence_of_old_incarnation_keeps_current_ownerships() {
    let mut database = TestDatabase::new();
    let start_incarnation = |database: &mut TestDatabase, incarnation: u8| {
        database.apply_ok(Command::UpdateNode {
            node: NodeId(2),
            endpoints: new_node(2).endpoints,
            protocol: new_node(2).protocol,
            software: new_node(2).software,
            incarnation: Incarnation([incarnation; 8]),
        });
    };
    let fenced = |incarnation: u8| Command::ConfirmDown {
        node: node_name(2),
        incarnation: Some(Incarnation([incarnation; 8])),
    };
    let own = |database: &TestDatabase| {
        let if_generation =
            database.state.groups.get(&group("single")).map_or(Generation(0), |record| record.generation);
        Command::Own { group: group("single"), node: NodeId(2), if_generation, failover: false }
    };
    start_incarnation(&mut database, 1);
    database.apply_ok(own(&database));
    database.apply_ok(fenced(1));
    assert!(ownerships(&database.state, &group("single")).is_empty());
    start_incarnation(&mut database, 2);
    database.apply_ok(own(&database));
    database.apply_ok(fenced(1));
    assert_eq!(
        ownerships(&database.state, &group("single")).len(),
        1,
        "a fence of an old incarnation is ignored"
    );
}
