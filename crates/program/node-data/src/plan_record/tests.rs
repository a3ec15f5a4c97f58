//! Tests of the plan record: plans are reproducible, the oldest are removed first, and damage is reported.

use super::*;
use model::desired::{ClusterSpec, GroupSpec};
use model::stored::SoftwareVersion;

const SMALL: Bounds = Bounds { plans: 3, bytes: 1 << 20 };

fn group(name: &str) -> GroupSpec {
    let text = format!(r#"{{"name":"{name}"}}"#);
    serde_json::from_str(&text).unwrap()
}

/// A plan of a cluster with these groups.
fn sample_plan(cause: &str, groups: &[&str]) -> MadePlan {
    let spec =
        ClusterSpec { groups: groups.iter().map(|name| group(name)).collect(), ..ClusterSpec::default() };
    let n1 = planner::NodeView::new(NodeName::new("n1").unwrap(), planner::NodeAvailability::Up);
    let view = View { nodes: vec![n1], ..View::default() };
    let plan = planner::plan(&spec, &view);
    MadePlan {
        time: crate::clock::wall(),
        cause: cause.to_owned(),
        revision: Revision(7),
        version: SoftwareVersion::current(),
        state: Arc::new(ClusterState { spec: spec.into(), ..ClusterState::default() }),
        view,
        plan,
    }
}

struct Fixture {
    dir: tempfile::TempDir,
    log: EventLog,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let log = EventLog::open(&dir.path().join("events.redb"), NodeName::new("n1").unwrap()).unwrap();
        Self { dir, log }
    }

    fn open(&self, bounds: Bounds) -> PlanRecord {
        let path = self.dir.path().join("plans.redb");
        PlanRecord::open(&path, NodeName::new("n1").unwrap(), bounds, self.log.clone()).unwrap()
    }
}

#[tokio::test]
async fn recorded_plan_is_reproducible_from_inputs() {
    let fixture = Fixture::new();
    let record = fixture.open(Bounds::default());
    let entry = sample_plan("n2 is down", &["web", "db"]);
    let (plan, view, spec) = (entry.plan.clone(), entry.view.clone(), entry.state.spec.clone());
    record.add(entry);
    record.flush();
    let stored = record.inputs(1).unwrap().unwrap();
    assert_eq!((&stored.view, &stored.spec), (&view, &*spec));
    let replanned = planner::plan(&stored.spec, &stored.view);
    assert_eq!(replanned, plan);
    assert_eq!(replanned.steps.iter().map(planner::Step::summary).collect::<Vec<_>>(), stored.steps);
    let line = stored.made.unwrap();
    assert_eq!((line.seq, line.cause.as_str(), line.revision), (1, "n2 is down", 7));
    assert_eq!(line.groups, ["db", "web"]);
    assert_eq!(record.inputs(2).unwrap(), None);
}

#[tokio::test]
async fn oldest_plans_are_removed_and_referenced_specs_retained() {
    let fixture = Fixture::new();
    let record = fixture.open(SMALL);
    for (round, groups) in [["a"], ["b"], ["a"], ["b"], ["b"], ["b"]].iter().enumerate() {
        record.add(sample_plan(&format!("round {round}"), groups));
        record.flush();
    }
    let seqs: Vec<u64> = record.latest(100).unwrap().iter().map(|line| line.seq).collect();
    assert_eq!(seqs, [4, 5, 6]);
    assert_eq!(record.latest(1).unwrap()[0].seq, 6);
    assert_eq!(record.inputs(1).unwrap(), None);
    assert_eq!(record.inputs(4).unwrap().unwrap().spec.groups[0].name.as_str(), "b");
    record.add(sample_plan("again", &["a"]));
    record.flush();
    assert_eq!(record.inputs(7).unwrap().unwrap().spec.groups[0].name.as_str(), "a");
}

#[tokio::test]
async fn size_limit_retains_latest_plan() {
    let fixture = Fixture::new();
    let record = fixture.open(Bounds { plans: 100, bytes: 1 });
    for _ in 0..3 {
        record.add(sample_plan("c", &["a", "b"]));
        record.flush();
    }
    let seqs: Vec<u64> = record.latest(100).unwrap().iter().map(|line| line.seq).collect();
    assert_eq!(seqs, [3]);
}

#[tokio::test]
async fn sequence_numbers_continue_after_restart() {
    let fixture = Fixture::new();
    let record = fixture.open(SMALL);
    record.add(sample_plan("c", &["a"]));
    record.flush();
    *record.disk.lock() = Err("closed".to_owned());
    assert!(record.latest(1).unwrap_err().to_string().contains("closed"));
    drop(record);
    let record = fixture.open(SMALL);
    record.add(sample_plan("c", &["a"]));
    record.flush();
    assert_eq!(record.latest(1).unwrap()[0].seq, 2);
}

#[tokio::test]
async fn damaged_record_is_renamed_and_write_failure_reported_once() {
    let fixture = Fixture::new();
    let path = fixture.dir.path().join("plans.redb");
    std::fs::write(&path, vec![7; 10_000]).unwrap();
    let record = fixture.open(SMALL);
    record.add(sample_plan("c", &["a"]));
    record.flush();
    assert_eq!(record.latest(9).unwrap().len(), 1);
    *record.disk.lock() = Err("the disk is gone".to_owned());
    for _ in 0..3 {
        record.add(sample_plan("c", &["a"]));
        record.flush();
    }
    fixture.log.flush().await;
    let logged = fixture.log.query(0, 100, |_| true).unwrap();
    let names: Vec<&str> = logged.iter().map(|event| event.name.as_str()).collect();
    assert_eq!(names, ["PLAN_RECORD_DAMAGED", "PLANS_NOT_RECORDED"]);
    assert!(logged[1].text.contains("the disk is gone"), "{}", logged[1].text);
}
