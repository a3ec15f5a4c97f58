//! Tests the decisions of the leader and of the node in a rolling OS update.

use super::command::{self, CommandFacts, CommandStep, InvalidUpdate};
use super::reboot::{self, RebootCheck, RebootFacts, RebootStep};
use super::*;
use RolloutStage::{Applying, Draining, Preparing, Probing, Restarting, Soaking};
use model::desired::Value;
use model::stored::{
    FailureRecord, OsUpdateAttempt, OwnershipRecord, OwnershipStage, RebootPolicy, RolloutPurpose,
};
use model::{Generation, RolloutId};
use std::collections::BTreeSet;

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);

fn second(seconds: u64) -> Timestamp {
    Timestamp::from_unix_ms(seconds * 1000)
}

fn text(text: &str) -> Option<String> {
    Some(text).filter(|text| !text.is_empty()).map(str::to_owned)
}

fn update(command: &[&str]) -> OsUpdate {
    let command = command.iter().map(ToString::to_string).collect();
    OsUpdate { command, reboot: RebootPolicy::IfRequired, timeout_s: 100, reboot_timeout_s: 50 }
}

/// Two nodes, of which n1 is updated first.
struct Scene {
    rollout: RolloutRecord,
    members: BTreeMap<NodeId, RolloutMember>,
    facts: ClusterFacts,
}

impl Scene {
    fn new(stage: Option<RolloutStage>) -> Self {
        let turn = stage.map(|stage| RolloutTurn {
            node: N1,
            stage,
            since: second(0),
            tries: BTreeSet::new(),
            failed: None,
        });
        let rollout = RolloutRecord {
            id: RolloutId(1),
            purpose: RolloutPurpose::OsUpdate(update(&["update"])),
            target: None,
            started: second(0),
            by: "root on n1".to_owned(),
            order: vec![N1, N2],
            soak_s: 5,
            done: BTreeSet::new(),
            turn,
            state: RolloutState::Running,
            remarks: BTreeSet::new(),
        };
        let member = |id: NodeId| {
            (
                id,
                RolloutMember {
                    name: format!("n{}", id.0),
                    up: true,
                    reports_target: true,
                    ..RolloutMember::default()
                },
            )
        };
        Self { rollout, members: [N1, N2].map(member).into(), facts: ClusterFacts::default() }
    }

    fn member(&mut self, id: NodeId) -> &mut RolloutMember {
        self.members.get_mut(&id).unwrap()
    }

    fn decide(&self, now_s: u64) -> RolloutDecision {
        decide_next(
            &self.rollout,
            self.rollout.os_update().unwrap(),
            &self.members,
            &self.facts,
            second(now_s),
        )
    }

    #[track_caller]
    fn assert_waits(&self, now_s: u64, expected: &str) {
        let decision = self.decide(now_s);
        assert!(matches!(&decision, RolloutDecision::Wait(why) if why.contains(expected)), "{decision:?}");
    }

    #[track_caller]
    fn assert_fails(&self, now_s: u64, expected: &str) {
        let (decision, stage) = (self.decide(now_s), self.rollout.turn.as_ref().unwrap().stage);
        let is_expected =
            |failure: &RolloutFailure| failure.stage == stage && failure.reason.contains(expected);
        assert!(
            matches!(&decision, RolloutDecision::Failed(N1, failure) if is_expected(failure)),
            "{decision:?}"
        );
    }
}

#[test]
fn node_begins_only_while_the_cluster_can_do_without_it() {
    let waits = |expected: &str, change: fn(&mut Scene)| {
        let mut scene = Scene::new(None);
        change(&mut scene);
        scene.assert_waits(0, expected);
    };
    waits("n2 is down", |scene| scene.member(N2).up = false);
    waits("n2 is down", |scene| (scene.member(N2).up, scene.member(N2).maintenance) = (false, true));
    waits("witness w is down", |scene| scene.facts.down_witness = text("w"));
    waits("behind", |scene| scene.facts.unsettled = text("behind"));
    waits("group offline db", |scene| scene.facts.failed_group = text("db"));
    waits("db is unmanaged", |scene| {
        scene.facts.drain_obstacle = [(N1, "db is unmanaged".to_owned())].into();
    });
    let mut scene = Scene::new(None);
    scene.member(N2).drained = true;
    assert_eq!(scene.decide(0), RolloutDecision::Begin(N1), "a drained node blocks no other");
    scene.rollout.done.insert(N2);
    scene.member(N1).irreplaceable_groups.push("db".to_owned());
    scene.assert_waits(0, "no other node is ready for group db");
}

#[test]
fn unchanged_node_returns_to_service_when_another_member_is_lost() {
    for stage in [Preparing, Draining, Applying, Restarting, Probing] {
        let mut scene = Scene::new(Some(stage));
        scene.member(N2).up = false;
        let expected =
            if stage <= Draining { RolloutDecision::Postpone(N1) } else { RolloutDecision::NodeWorking };
        assert_eq!(scene.decide(1), expected);
    }
}

#[test]
fn command_waits_until_the_groups_run_elsewhere() {
    let mut scene = Scene::new(Some(Draining));
    scene.facts.owned_group.insert(N1, "db".to_owned());
    scene.assert_waits(900, "db has not left");
    scene.assert_fails(901, "db has not left");
    scene.facts =
        ClusterFacts { unsettled: text("starting"), failed_group: text("db"), ..ClusterFacts::default() };
    scene.assert_waits(1, "starting");
    scene.facts.unsettled = None;
    scene.assert_fails(1, "db failed on another node");
    scene.facts.failed_group = None;
    assert_eq!(scene.decide(1), RolloutDecision::Passed(N1));
}

#[test]
fn node_that_does_not_return_or_reboot_stops_the_update() {
    for (stage, limit_s) in [(Applying, 150), (Restarting, 50), (Probing, 50), (Soaking, 50)] {
        let mut scene = Scene::new(Some(stage));
        scene.member(N1).up = false;
        scene.assert_waits(limit_s, "n1");
        scene.assert_fails(limit_s + 1, "n1 did not");
    }
    let mut scene = Scene::new(Some(Restarting));
    assert_eq!(scene.decide(50), RolloutDecision::NodeWorking);
    scene.assert_fails(51, "did not reboot");
    let failure = RolloutFailure { stage: Restarting, reason: String::new() };
    scene.rollout.state = RolloutState::Failed { node: N1, failure, at: second(51) };
    scene.assert_waits(52, "stopped");
}

#[test]
fn updated_node_is_done_when_its_replicas_have_caught_up() {
    let mut scene = Scene::new(Some(Soaking));
    scene.facts.unsettled = text("behind");
    scene.assert_waits(3605, "behind");
    scene.assert_fails(3606, "behind");
    scene.facts.unsettled = None;
    scene.assert_waits(4, "monitoring");
    assert_eq!(scene.decide(5), RolloutDecision::Passed(N1));
    scene.member(N1).failures.push("db/data failed".to_owned());
    scene.assert_fails(5, "db/data failed");
}

#[test]
fn command_runs_once_per_attempt_and_never_after_a_success() {
    let attempt = OsUpdateAttempt {
        stage_since: second(10),
        started: second(11),
        boot_id: "a".to_owned(),
        reboot_requested: None,
    };
    let base = CommandFacts {
        attempt: Some(&attempt),
        is_running: false,
        status: None,
        boot_id: "a",
        now: second(20),
    };
    let decide =
        |since_s, facts: CommandFacts<'_>| command::decide(&update(&["update"]), second(since_s), &facts);
    assert_eq!(decide(10, CommandFacts { attempt: None, ..base }), CommandStep::Start);
    assert_eq!(decide(10, CommandFacts { attempt: None, is_running: true, ..base }), CommandStep::Wait);
    for since_s in [9, 10, 30] {
        assert_eq!(decide(since_s, CommandFacts { is_running: true, ..base }), CommandStep::Wait);
        assert_eq!(decide(since_s, CommandFacts { status: Some(0), ..base }), CommandStep::Succeeded);
    }
    for (facts, expected) in [
        (CommandFacts { status: Some(102), ..base }, "exited with status 102"),
        (CommandFacts { boot_id: "b", now: second(500), ..base }, "by a reboot"),
        (CommandFacts { now: second(111), ..base }, "timed out"),
        (base, "was interrupted"),
    ] {
        for since_s in [9, 10] {
            assert!(
                matches!(decide(since_s, facts), CommandStep::Failed(how) if how.contains(expected)),
                "{expected}"
            );
        }
        assert_eq!(decide(30, facts), CommandStep::Start, "the rollout was resumed");
    }
    let zypper = CommandFacts { status: Some(102), ..base };
    assert_eq!(
        command::decide(&update(&["/usr/bin/zypper", "patch"]), second(10), &zypper),
        CommandStep::Succeeded
    );
}

#[test]
fn invalid_commands_and_timeouts_are_rejected() {
    let validate = |command: &[&str]| command::validate(&update(command));
    assert_eq!(validate(&["/opt/my tools/update", "", "a\nb"]), Ok(()));
    assert_eq!((validate(&[]), validate(&[""])), (Err(InvalidUpdate::Empty), Err(InvalidUpdate::Empty)));
    for program in ["apt update && apt upgrade", "./update", "-c"] {
        assert_eq!(validate(&[program]), Err(InvalidUpdate::NotAProgram(program.to_owned())));
    }
    assert_eq!(validate(&["sh", "a\0"]), Err(InvalidUpdate::Nul));
    assert_eq!(validate(&["sh", &"a".repeat(5000)]), Err(InvalidUpdate::TooLong));
    for (timeout_s, reboot_timeout_s) in [(0, 1), (1, 0), (u64::MAX, 1), (1, u64::MAX)] {
        let update = OsUpdate { timeout_s, reboot_timeout_s, ..update(&["true"]) };
        assert_eq!(command::validate(&update), Err(InvalidUpdate::Timeout));
    }
}

#[test]
fn output_tail_is_short_and_has_no_control_characters() {
    assert_eq!(command::output_tail("10%\r90%\r\n\n\x1b[1mE: full\n"), "10% | 90% | [1mE: full");
    assert_eq!(command::output_tail(&"a\n".repeat(100)).matches('a').count(), 8);
    let long = command::output_tail(&format!("{}end", "ä".repeat(5000)));
    assert!(long.starts_with('…') && long.ends_with("end") && long.chars().count() == 701);
}

#[test]
fn reboot_follows_the_policy_and_never_costs_the_quorum() {
    let required = RebootFacts { flag_file: text("/run/x"), has_other_node: true, ..RebootFacts::default() };
    let reason = || "/run/x exists".to_owned();
    let decide = |facts| reboot::decide(RebootPolicy::IfRequired, facts);
    assert_eq!(decide(RebootFacts::default()), RebootStep::Continue);
    assert_eq!(decide(required.clone()), RebootStep::Reboot(reason()));
    assert!(matches!(
        decide(RebootFacts { new_kernel: text("k"), ..RebootFacts::default() }),
        RebootStep::Reboot(_)
    ));
    assert!(matches!(reboot::decide(RebootPolicy::Always, RebootFacts::default()), RebootStep::Reboot(_)));
    assert_eq!(reboot::decide(RebootPolicy::Never, required.clone()), RebootStep::Postpone(reason()));
    assert_eq!(reboot::decide(RebootPolicy::Never, RebootFacts::default()), RebootStep::Continue);
    let degraded = RebootFacts { down_member: text("n3"), ..required };
    assert_eq!(decide(degraded.clone()), RebootStep::WaitFor("n3".to_owned()));
    assert_eq!(decide(RebootFacts { has_other_node: false, ..degraded }), RebootStep::Postpone(reason()));
}

#[test]
fn failed_check_of_the_package_manager_counts_as_a_required_reboot() {
    for (check, status, output, expected) in [
        (RebootCheck::Dnf, Some(0), "Reboot should not be necessary.", ""),
        (RebootCheck::Dnf, Some(1), "Reboot is required to fully utilize these updates.", "is required"),
        (RebootCheck::Dnf, Some(1), "No such command: needs-restarting.", "may be required"),
        (RebootCheck::Zypper, Some(0), "", ""),
        (RebootCheck::Zypper, Some(102), "", "is required"),
        (RebootCheck::Zypper, None, "", "may be required"),
    ] {
        let reason = check.interpret(status, output);
        assert_eq!(reason.is_none(), expected.is_empty());
        assert!(reason.unwrap_or_default().ends_with(expected), "{check:?} {status:?}");
    }
}

#[test]
fn node_is_not_drained_if_that_would_block_or_lose_a_primary() {
    let instance = |primary| OwnershipRecord {
        generation: Generation(1),
        stage: OwnershipStage::Held,
        primary,
        needs: Vec::new(),
        since: second(0),
        follows: false,
    };
    let pair = GroupRecord {
        ownerships: [(N1, instance(true)), (N2, instance(false))].into(),
        ..GroupRecord::default()
    };
    let group = |key: &str, value: Value| -> GroupSpec {
        let resource = serde_json::json!({"name": "server", "type": "postgresql", "exclusive": "none"});
        let group = serde_json::json!({"name": "db", "policy": {"clones": {"primaries": 1}}, "resources": [resource]});
        let mut group: GroupSpec = serde_json::from_value(group).unwrap();
        group.resources[0].parameters.insert(key.to_owned(), value);
        group
    };
    let default = group("synchronous_replicas", Value::Number(1));
    assert_eq!(drain_obstacle(&default, &pair, N1, false), None);
    assert!(drain_obstacle(&default, &pair, N1, true).unwrap().contains("maintenance"));
    assert_eq!(drain_obstacle(&default, &pair, NodeId(3), true), None);
    let asynchronous = group("synchronous_replicas", Value::Number(0));
    assert!(drain_obstacle(&asynchronous, &pair, N1, false).unwrap().contains("group move db"));
    assert_eq!(drain_obstacle(&asynchronous, &pair, N2, false), None);
    let (strict, mut three) = (group("synchronous_strict", Value::Flag(true)), pair.clone());
    three.ownerships.insert(NodeId(3), instance(false));
    assert!(drain_obstacle(&strict, &pair, N2, false).unwrap().contains("synchronous_strict"));
    assert_eq!(drain_obstacle(&strict, &three, N2, false), None);
}

#[test]
fn moved_group_must_run_for_some_seconds_without_a_failure_on_its_new_node() {
    let instance = OwnershipRecord {
        generation: Generation(1),
        stage: OwnershipStage::Held,
        primary: false,
        needs: Vec::new(),
        since: second(20),
        follows: false,
    };
    let check = |failure: Option<(NodeId, u64)>, drain_s, now_s| {
        let failure = failure.map(|(node, at_s)| FailureRecord {
            resource: "data".parse().unwrap(),
            node,
            at: second(at_s),
            at_start: false,
            reason: String::new(),
        });
        let record = GroupRecord {
            ownerships: [(N2, instance.clone())].into(),
            failures: failure.into_iter().collect(),
            ..GroupRecord::default()
        };
        let mut facts = ClusterFacts::default();
        facts.add_moved_instances("db", &record, second(drain_s), second(now_s));
        (facts.unsettled.is_some(), facts.failed_group.is_some())
    };
    assert_eq!(check(None, 10, 24), (true, false));
    assert_eq!(check(Some((N2, 21)), 10, 24), (false, true));
    for (failure, drain_s) in [(None, 10), (Some((N1, 21)), 10), (Some((N2, 5)), 10), (Some((N2, 23)), 22)] {
        assert_eq!(check(failure, drain_s, 25), (false, false));
    }
}

#[test]
fn group_without_a_successor_leads_to_the_advice_to_resume_the_drained_node() {
    let mut scene = Scene::new(None);
    scene.rollout.done.insert(N1);
    scene.members.get_mut(&N1).unwrap().drained = true;
    scene.members.get_mut(&N2).unwrap().irreplaceable_groups = vec!["web".to_owned()];
    scene.assert_waits(0, "n1 is out of service; run `steadfast node resume n1`");
    scene.rollout.state = RolloutState::Paused { by: "root on n1".to_owned() };
    let decision = decide_next(&scene.rollout, &update(&["update"]), &scene.members, &scene.facts, second(0));
    assert_eq!(decision, RolloutDecision::Wait("the rollout was paused by root on n1".to_owned()));
}
