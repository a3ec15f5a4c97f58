//! Plans for live migrations that begin, are in progress, have failed or were aborted.

use crate::support::{Case, parse_case};
use planner::hypothesis::Hypothesis;
use planner::impact::{Baseline, Impact};
use planner::{Migration, NodeAvailability, Outcome, Plan, Step};

const CLONE: &str = "[group.clones]\n[[group.resource]]\nname = \"mount\"\ntype = \"dummy\"";
const DISK: &str = "[[group.resource]]\nname = \"mount\"\ntype = \"physical-disk\"\ndevice = \"/dev/sdb\"\nmount_point = \"/srv\"";

/// A guest that needs the group `storage` on its node, a group `agent` that follows the guest, and a group `client` that
/// depends on it from n3.
fn case(storage: &str, view: &str, migration: Option<Migration>) -> Case {
    let dummy = "[[group.resource]]\nname = \"d\"\ntype = \"dummy\"";
    let mut case = parse_case(&format!(
        "[[group]]\nname = \"storage\"\npossible_owners = [\"n1\", \"n2\"]\n{storage}\n\
         [[group]]\nname = \"vm\"\nruns_with = [\"storage\"]\nstart_after = [\"storage\"]\n\
         [[group.resource]]\nname = \"guest\"\ntype = \"ocf:heartbeat:VirtualDomain\"\nlive_migration = true\n\
         [[group]]\nname = \"agent\"\nruns_with = [\"vm\"]\nstart_after = [\"vm\"]\n{dummy}\n\
         [[group]]\nname = \"client\"\nstart_after = [\"vm\"]\n{dummy}\n\
         --- view\nnodes n1 n2 n3\nstorage on n1\nvm on n1\nagent on n1\nclient on n3\n{view}\n"
    ));
    case.view.groups.get_mut(&"vm".parse().unwrap()).unwrap().migration = migration;
    case
}

fn plan(storage: &str, view: &str, migration: Option<Migration>) -> Plan {
    let case = case(storage, view, migration);
    let plan = planner::plan(&case.spec, &case.view);
    assert_eq!(planner::check::check_plan(&case.spec, &case.view, &plan), [""; 0]);
    plan
}

fn steps_of(plan: &Plan, group: &str) -> Vec<String> {
    plan.steps.iter().filter(|step| step.group.as_str() == group).map(Step::summary).collect()
}

fn waits_for(plan: &Plan, then: &str, first: &str) -> bool {
    let step = plan.steps.iter().find(|step| step.summary() == then).unwrap();
    step.after
        .iter()
        .map(|id| plan.steps[*id].summary())
        .any(|other| other == first || waits_for(plan, &other, first))
}

fn in_progress() -> Option<Migration> {
    Some(Migration::InProgress { from: "n1".parse().unwrap(), to: "n2".parse().unwrap() })
}

fn failed() -> Option<Migration> {
    Some(Migration::Failed { to: "n2".parse().unwrap(), reason: "no route".to_owned() })
}

const DRAIN: &str = "storage on n2\nnode n1 draining";
const MIGRATE: &str = "migrate vm/guest on n1 to n2";

#[test]
fn storage_and_followers_wait_for_migration_and_dependents_keep_running() {
    let has_begun = format!("{DRAIN}\nvm on n2: guest offline\nvm asked n1\nvm maintenance");
    for plan in [plan(CLONE, DRAIN, None), plan(CLONE, &has_begun, in_progress())] {
        assert_eq!(steps_of(&plan, "vm")[..2], [MIGRATE, "release vm on n1"]);
        assert!(waits_for(&plan, "stop storage/mount on n1", MIGRATE));
        assert!(waits_for(&plan, "start agent/d on n2", MIGRATE));
        assert_eq!(steps_of(&plan, "client"), [""; 0]);
        assert_eq!(plan.report.group(&"vm".parse().unwrap()).unwrap().outcome, Outcome::Moves);
    }
}

#[test]
fn guest_is_restarted_on_exclusive_disk_or_when_migration_is_unavailable() {
    for plan in [plan(DISK, "node n1 draining", None), plan(CLONE, DRAIN, Some(Migration::Unavailable))] {
        assert_eq!(steps_of(&plan, "vm")[0], "stop vm/guest on n1");
        assert_eq!(steps_of(&plan, "client"), ["stop client/d on n3", "start client/d on n3"]);
    }
}

#[test]
fn unprobed_node_delays_migration_and_does_not_restart_guest() {
    let plan = plan(CLONE, &format!("{DRAIN}\nvm strays n2: guest unknown"), None);
    assert_eq!(steps_of(&plan, "vm")[..2], ["probe vm/guest on n2", MIGRATE]);
    assert!(waits_for(&plan, MIGRATE, "probe vm/guest on n2"));
}

#[test]
fn failed_migration_keeps_guest_and_its_storage_on_drained_node_until_retried() {
    let kept = plan(CLONE, DRAIN, failed());
    assert_eq!(kept.steps, []);
    assert!(kept.report.group(&"vm".parse().unwrap()).unwrap().reason.contains("to n2 failed (no route)"));
    assert_eq!(steps_of(&plan(CLONE, &format!("{DRAIN}\nvm asked n2"), failed()), "vm")[0], MIGRATE);
}

#[test]
fn forecast_during_migration_shows_interruption_for_both_nodes_only() {
    let mut case = case(CLONE, "storage on n2\nvm on n2: guest offline", in_progress());
    let vm = "vm".parse().unwrap();
    case.view
        .conditions
        .takeover_waits_ms
        .insert("vm".parse().unwrap(), [("n1".parse().unwrap(), 9_000)].into());
    let baseline = Baseline::new(&case.spec, &case.view);
    let impact = |node: &str| {
        let loss = Hypothesis::Node(node.parse().unwrap(), NodeAvailability::Down);
        baseline.simulate(&[loss]).unwrap().impacts.remove(&vm)
    };
    assert_eq!(impact("n1"), Some(Impact::Interrupted { after_ms: 9_000 }));
    assert!(matches!(impact("n2"), Some(Impact::Takeover { to, .. }) if to.as_str() == "n1"));
    assert_eq!(impact("n3"), None);
}
