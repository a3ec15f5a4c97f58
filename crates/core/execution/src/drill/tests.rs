//! Tests of the plan, the verdict and the schedule of drills.

use super::faults::{Fault, FaultKind, NoteKind};
use super::ledger::{Completed, Ledger};
use super::plan::{Undrillable, check_drillable, definition_hash, plan_drill};
use super::requirements::GroupChecks;
use super::verdict::{Control, FailedDrill, Progress, quote_error};
use super::{Finding, StandbyReport, StandbyVerdict};
use model::desired::{ClusterSpec, GroupSpec};
use model::stored::{ClusterState, OwnershipRecord, OwnershipStage};
use model::{Generation, Moment, NodeId, Timestamp};
use resource_api::drill::{DrillStep, Footprint, Requirement};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const OWNER: NodeId = NodeId(1);
const STANDBY: NodeId = NodeId(2);

fn group(name: &str, resources: &[(&str, &str)]) -> GroupSpec {
    let resource =
        |(name, kind): &(&str, &str)| json!({ "name": name, "type": kind, "exclusive": "process" });
    let resources: Vec<_> = resources.iter().map(resource).collect();
    serde_json::from_value(json!({ "name": name, "resources": resources })).unwrap()
}

fn control(steps: usize) -> Control {
    Control { node: "n1".into(), steps, digests: BTreeMap::new(), error: None, real_start: None }
}

fn progress(steps: usize, has_refusals: bool) -> Progress {
    Progress { steps, has_refusals }
}

#[test]
fn health_checks_follow_the_services_and_addresses_are_provided() {
    let mut web =
        group("web", &[("check", "health-check"), ("ip", "ip-address"), ("proxy", "systemd:haproxy")]);
    web.resources[1].parameters.insert("address".into(), model::desired::Value::Text("10.0.0.9/24".into()));
    let plan = plan_drill(&ClusterSpec::default(), &web).unwrap();
    let name = |step: &DrillStep| match step {
        DrillStep::Resource { instance, .. } => instance.id.resource.to_string(),
        _ => unreachable!(),
    };
    assert_eq!(plan.steps.iter().map(name).collect::<Vec<_>>(), ["proxy", "check"]);
    assert_eq!(plan.addresses, ["10.0.0.9".parse().unwrap()].into());
}

#[test]
fn group_with_storage_or_an_unknown_agent_is_not_drilled() {
    for kind in ["physical-disk", "ocf:heartbeat:awseip", "systemd:docker", "systemd:srv.mount", "my-plugin"]
    {
        let refused = check_drillable(&group("web", &[("app", "process"), ("other", kind)]));
        assert!(matches!(refused, Err(Undrillable::Resource(name, _)) if name.as_str() == "other"), "{kind}");
    }
    assert_eq!(check_drillable(&group("web", &[("ip", "ip-address")])), Err(Undrillable::NoService));
}

#[test]
fn definition_survives_a_rename_but_not_another_type() {
    let hash = |name, kind| definition_hash(&group(name, &[(name, kind)]));
    assert_eq!(hash("web", "process"), hash("shop", "process"));
    assert_ne!(hash("web", "process"), hash("web", "web-site"));
}

#[test]
fn failure_on_both_nodes_counts_if_only_this_one_complains_of_a_file_that_it_lacks() {
    let judge = |error, missing: &'static str| {
        let read = ["/usr/lib/python3/psycopg2/__init__.py", "/usr/lib/libpq.so.5.15"];
        let digests = read.map(|path| (path.into(), String::new())).into();
        let control = Control { digests, error: Some("libpq: no route".into()), ..control(0) };
        FailedDrill {
            progress: progress(0, false),
            error,
            digests: &BTreeMap::new(),
            control: Some(&control),
            best: None,
        }
        .judge(|path| !path.starts_with(missing))
    };
    let found = judge("No module named 'psycopg2'", "/usr/lib/python3/psycopg2");
    assert_eq!(found.verdict, StandbyVerdict::Failed);
    assert_eq!(found.clause, "it comes further on n1; here /usr/lib/python3/psycopg2 is missing");
    assert_eq!(judge("n2 libpq: no route", "/usr/lib/libpq.so.5.15").verdict, StandbyVerdict::Inconclusive);
    assert_eq!(judge("psycopg2: timeout", "/none").verdict, StandbyVerdict::Inconclusive);
}

#[test]
fn failure_counts_only_if_a_control_or_an_earlier_drill_came_further() {
    let judge = |own, control_steps: Option<usize>, best| {
        let control = control_steps.map(control);
        FailedDrill { progress: own, error: "", digests: &BTreeMap::new(), control: control.as_ref(), best }
            .judge(|_| true)
            .verdict
    };
    assert_eq!(judge(progress(0, true), Some(1), None), StandbyVerdict::Failed);
    assert_eq!(judge(progress(0, false), Some(0), None), StandbyVerdict::Inconclusive);
    assert_eq!(judge(progress(0, false), None, None), StandbyVerdict::Inconclusive);
    assert_eq!(judge(progress(1, true), Some(1), Some(progress(1, true))), StandbyVerdict::Partial);
    assert_eq!(judge(progress(0, false), Some(0), Some(progress(1, true))), StandbyVerdict::Failed);
    assert_eq!(judge(progress(0, false), None, Some(progress(1, false))), StandbyVerdict::Failed);
    assert_eq!(judge(progress(0, true), Some(0), Some(progress(1, false))), StandbyVerdict::Inconclusive);
}

#[test]
fn error_quotes_the_last_distinct_lines_without_control_characters() {
    let output = "one\ntwo\nthree\n\x1b[1mfour\n  ^^^\nfive\nfive\n";
    assert_eq!(quote_error("exit code 1", output), "exit code 1: \"two / three / [1mfour / five\"");
    assert_eq!(quote_error("403", "10:01 forbidden\n10:02 forbidden\n"), "403: \"10:02 forbidden\"");
    assert_eq!(quote_error("403", "bidden\n10:02 forbidden\n"), "403: \"10:02 forbidden\"");
    assert_eq!(quote_error("exit code 1: five", "five\n"), "exit code 1: five");
}

/// The ledger of a standby for one running group, at second 0.
struct Standby {
    ledger: Ledger,
    state: ClusterState,
    web: GroupSpec,
}

impl Standby {
    fn new() -> Self {
        let web = group("web", &[("app", "process")]);
        let mut state = ClusterState::default();
        Arc::make_mut(&mut state.spec).groups.push(web.clone());
        let member = json!({
            "name": "n2", "endpoints": [], "certificate": "", "protocol": { "min": 4, "max": 4 }, "software": "0.4.0",
            "joined": Timestamp::default(), "confirmed": true,
        });
        state.nodes.insert(STANDBY, serde_json::from_value(member).unwrap());
        let mut standby = Self { ledger: Ledger::default(), state, web };
        standby.set_owner(0, OWNER);
        standby
    }

    fn set_owner(&mut self, second: u64, owner: NodeId) {
        let (generation, stage, since) =
            (Generation(1), OwnershipStage::Held, Timestamp::from_unix_ms(second));
        let copy =
            OwnershipRecord { generation, stage, primary: false, needs: Vec::new(), since, follows: false };
        self.state.groups.entry(self.web.name.clone()).or_default().ownerships = [(owner, copy)].into();
        self.ledger.follow(at(second), &self.state, STANDBY, |_| true);
    }

    fn record(&mut self, second: u64, verdict: StandbyVerdict) -> Arc<Footprint> {
        let completed = Completed {
            progress: progress(1, false),
            footprint: Arc::default(),
            awaited_listeners: [].into(),
        };
        let finding = Finding { verdict, at: Timestamp::default(), reason: String::new() };
        self.ledger.record(at(second), &self.web, finding, Some(completed.clone()));
        completed.footprint
    }

    /// Runs the static checks, which find these faults, and returns the report.
    fn check(&mut self, second: u64, texts: &[&str], step: Option<usize>) -> Option<String> {
        self.check_kind(second, texts, FaultKind::Requirement, step).fault
    }

    fn check_kind(
        &mut self,
        second: u64,
        texts: &[&str],
        kind: FaultKind,
        step: Option<usize>,
    ) -> StandbyReport {
        let fault =
            |text: &&str| Fault { resource: "app".parse().unwrap(), kind, text: (*text).to_owned(), step };
        let is_standby = self.ledger.is_standby(&self.web.name);
        self.ledger.record_faults(at(second), &self.web.name, texts.iter().map(fault).collect(), is_standby);
        self.ledger.reports().next().unwrap().1.unwrap_or_default()
    }

    fn due_second(&self) -> Option<u64> {
        (0..100_000).find(|second| self.ledger.next_due(at(*second)).is_some())
    }

    fn verdict(&self) -> Option<StandbyVerdict> {
        Some(self.ledger.reports().next()?.1?.finding?.verdict)
    }
}

fn at(second: u64) -> Moment {
    Moment::from_ms(second * 1_000)
}

#[test]
fn pass_lasts_a_day_unless_a_file_changes_and_a_failure_is_retried_soon() {
    let mut standby = Standby::new();
    assert_eq!(standby.due_second(), Some(10));
    let footprint = standby.record(10, StandbyVerdict::Passed);
    standby.ledger.observe(at(100), &standby.web.name, &footprint, footprint.stamp);
    assert_eq!((standby.verdict(), standby.due_second()), (Some(StandbyVerdict::Passed), Some(86_410)));
    standby.ledger.observe(at(200), &standby.web.name, &footprint, !footprint.stamp);
    assert_eq!((standby.verdict(), standby.due_second()), (Some(StandbyVerdict::Outdated), Some(202)));
    standby.record(203, StandbyVerdict::Failed);
    assert_eq!(standby.due_second(), Some(233));
}

#[test]
fn file_that_changes_all_the_time_causes_no_loop() {
    let (mut standby, mut second, mut drills) = (Standby::new(), 10, 0);
    while second < 3_600 {
        let footprint = standby.record(second, StandbyVerdict::Passed);
        standby.ledger.observe(at(second + 5), &standby.web.name, &footprint, !footprint.stamp);
        (second, drills) = (standby.due_second().unwrap(), drills + 1);
    }
    assert_eq!(drills, 12);
}

#[test]
fn drills_wait_once_they_have_used_their_share_of_the_cpu() {
    let mut standby = Standby::new();
    standby.ledger.charge(at(0), Duration::from_secs(30));
    assert_eq!(standby.due_second(), Some(331));
    let footprint = standby.record(20, StandbyVerdict::Failed);
    standby.ledger.observe(at(25), &standby.web.name, &footprint, 1);
    assert_eq!(standby.due_second(), Some(27), "a change may use the reserve");
}

#[test]
fn processing_the_results_of_many_groups_counts_against_the_budget() {
    let mut standby = Standby::new();
    let others = (1..1_000)
        .map(|number| GroupSpec { name: format!("g{number}").parse().unwrap(), ..standby.web.clone() });
    std::sync::Arc::make_mut(&mut standby.state.spec).groups.extend(others);
    standby.set_owner(0, OWNER);
    (0..300).for_each(|_| standby.ledger.charge(at(0), Duration::ZERO));
    assert_eq!(standby.due_second(), Some(331));
}

#[test]
fn real_start_replaces_the_verdict_and_maintenance_mode_suspends_drills() {
    let mut standby = Standby::new();
    standby.record(10, StandbyVerdict::Failed);
    standby.set_owner(20, STANDBY);
    assert_eq!(standby.due_second(), None);
    standby.set_owner(30, OWNER);
    assert_eq!((standby.verdict(), standby.due_second()), (None, Some(40)));
    assert_eq!(standby.ledger.history()[&standby.web.name].last_start, Some(Timestamp::from_unix_ms(20)));
    standby.state.maintenance = true;
    standby.set_owner(35, OWNER);
    assert_eq!(standby.due_second(), None);
}

#[test]
fn fault_is_reported_from_the_second_check_until_it_is_gone() {
    let mut standby = Standby::new();
    assert_eq!(standby.check(6, &["a", "b"], None), None);
    assert_eq!(standby.check(12, &["a", "b"], None).unwrap(), "app: a (and 1 more)");
    standby.record(13, StandbyVerdict::Passed);
    assert_eq!(standby.check(18, &["b"], None).unwrap(), "app: b", "the drill does not cover it");
    assert_eq!(standby.check(24, &[], None), None);
}

#[test]
fn new_fault_voids_a_pass_and_only_a_later_pass_of_its_step_accepts_it() {
    let mut standby = Standby::new();
    standby.record(10, StandbyVerdict::Passed);
    assert_eq!(standby.check(12, &["older"], Some(0)), None);
    assert_eq!((standby.verdict(), standby.due_second()), (Some(StandbyVerdict::Outdated), Some(14)));
    assert!(standby.check(42, &["older"], Some(0)).is_some());
    standby.record(43, StandbyVerdict::Passed);
    assert_eq!(standby.check(48, &["older"], Some(0)), None);
    assert_eq!(standby.ledger.accepted_faults(), ["older".to_owned()].into());
    standby.check(54, &["second step"], Some(1));
    standby.record(55, StandbyVerdict::Partial);
    assert!(standby.check(60, &["second step"], Some(1)).is_some());
}

#[test]
fn real_start_accepts_earlier_faults_but_not_those_that_arise_while_the_group_runs() {
    let mut standby = Standby::new();
    standby.check(6, &["earlier"], None);
    standby.set_owner(7, STANDBY);
    standby.check(12, &[], None);
    assert_eq!(standby.check(18, &["later"], None), None, "an owner reports nothing");
    standby.set_owner(19, OWNER);
    assert_eq!(standby.check(24, &["earlier", "later"], None).unwrap(), "app: later");
}

#[test]
fn accepted_fault_survives_a_restart_but_counts_again_after_it_was_gone() {
    let mut standby = Standby::new();
    standby.check(6, &["a"], None);
    assert_eq!(standby.ledger.settle_faults(&standby.web.name, true).unwrap(), "app: a");
    standby.ledger = Ledger::new(standby.ledger.history());
    standby.set_owner(7, OWNER);
    assert_eq!([12, 18].map(|second| standby.check(second, &["a"], None)), [None, None]);
    standby.check(24, &[], None);
    standby.check(30, &["a"], None);
    assert!(standby.check(36, &["a"], None).is_some());
}

#[test]
fn requirements_omit_what_the_group_may_provide() {
    let checks = |other: &str| {
        let mut web = group("web", &[("app", "process"), ("ip", "ip-address"), ("other", other)]);
        web.resources[0].parameters =
            serde_json::from_value(json!({ "command": ["/srv/my app", "-v"], "user": "shop" })).unwrap();
        web.resources[1].parameters = serde_json::from_value(json!({ "interface": "vlan7" })).unwrap();
        let checks = GroupChecks::of(&ClusterSpec::default(), &web);
        let all = checks.resources.iter().flat_map(|resource| resource.requirements.clone());
        all.filter(|requirement| checks.applies(requirement)).collect::<Vec<_>>()
    };
    let (program, user) = (Requirement::Program("/srv/my app".into()), Requirement::User("shop".into()));
    let interface = Requirement::Interface("vlan7".into());
    assert_eq!(checks("ocf:heartbeat:LVM-activate"), [program.clone(), user.clone(), interface.clone()]);
    assert_eq!(checks("systemd:srv.mount"), [user.clone(), interface]);
    assert_eq!(checks("ocf:heartbeat:iface-vlan"), [program, user]);
}

#[test]
fn failed_start_revokes_accepted_faults_and_is_remembered_until_a_start_succeeds() {
    let mut standby = Standby::new();
    standby.check(6, &["a"], None);
    standby.ledger.settle_faults(&standby.web.name, true);
    let failure = json!({ "resource": "app", "node": 2, "at": Timestamp::from_unix_ms(7), "at_start": true, "reason": "" });
    let set_failures = |standby: &mut Standby, failures| {
        standby.state.groups.get_mut(&standby.web.name).unwrap().failures =
            serde_json::from_value(failures).unwrap();
        standby.set_owner(8, OWNER);
        standby.ledger.reports().next().unwrap().1.unwrap().failed_start
    };
    assert!(set_failures(&mut standby, json!([failure])).is_some());
    assert!(set_failures(&mut standby, json!([])).is_some(), "`resource clear` is no evidence");
    assert_eq!([12, 18].map(|second| standby.check(second, &["a"], None).is_some()), [false, true]);
    standby.set_owner(20, STANDBY);
    assert_eq!(set_failures(&mut standby, json!([])), None);
}

#[test]
fn start_does_not_excuse_a_fault_that_is_first_found_after_the_group_has_left() {
    let mut standby = Standby::new();
    standby.set_owner(1, STANDBY);
    standby.set_owner(3, OWNER);
    assert_eq!([6, 12].map(|second| standby.check(second, &["link"], None).is_some()), [false, true]);
}

#[test]
fn start_that_hung_gets_its_whole_timeout_again_after_a_change() {
    let mut standby = Standby::new();
    standby.ledger.record_long_start(&standby.web, false);
    let footprint = standby.record(200, StandbyVerdict::Failed);
    assert!(standby.ledger.is_hung(&standby.web));
    standby.ledger.observe(at(210), &standby.web.name, &footprint, 1);
    assert!(!standby.ledger.is_hung(&standby.web));
}

#[test]
fn difference_is_named_at_once_and_is_an_alarm_after_an_hour_unless_it_is_accepted() {
    let mut standby = Standby::new();
    let check = |standby: &mut Standby, second, texts: &[&str]| {
        let report = standby.check_kind(second, texts, FaultKind::Note(NoteKind::Difference), None);
        assert_eq!(report.fault, None);
        report.notes.into_keys().collect::<Vec<_>>()
    };
    assert_eq!(check(&mut standby, 6, &["a"]), [NoteKind::Difference]);
    standby.record(10, StandbyVerdict::Passed);
    assert_eq!(standby.ledger.settle_faults(&standby.web.name, false), None);
    assert_eq!(check(&mut standby, 3_605, &["a"]), [NoteKind::Difference]);
    assert_eq!(check(&mut standby, 3_606, &["a"]), [NoteKind::LastingDifference]);
    assert_eq!(standby.ledger.settle_faults(&standby.web.name, true).unwrap(), "app: a");
    // After a boot or a move, the owner's files are unknown for a while.
    assert_eq!(check(&mut standby, 3_612, &[]), []);
    assert_eq!(check(&mut standby, 3_618, &["a"]), []);
}

#[test]
fn real_start_does_not_disprove_a_mismatch_with_the_owner() {
    let mut standby = Standby::new();
    standby.check_kind(6, &["filtered"], FaultKind::Mismatch, None);
    standby.set_owner(7, STANDBY);
    standby.check_kind(12, &["filtered"], FaultKind::Mismatch, None);
    standby.set_owner(13, OWNER);
    assert_eq!(
        standby.check_kind(18, &["filtered"], FaultKind::Mismatch, None).fault.unwrap(),
        "app: filtered"
    );
}

#[test]
fn only_a_real_start_after_the_last_good_drill_refutes_a_regression() {
    let refutes = |start: Option<u64>| {
        let control = Control { real_start: start.map(Timestamp::from_unix_ms), ..control(0) };
        control.refutes_regression(Some(Timestamp::from_unix_ms(5)))
    };
    assert_eq!([None, Some(4), Some(6)].map(refutes), [false, false, true]);
}

#[test]
fn new_port_of_the_owner_voids_a_pass_that_did_not_open_it() {
    let mut standby = Standby::new();
    standby.record(10, StandbyVerdict::Passed);
    let listener = resource_api::listener::Listener::from_tcp_address(([0; 4], 80).into());
    standby.ledger.set_owner_listeners(at(20), &standby.web.name, [listener].into());
    assert_eq!((standby.verdict(), standby.due_second()), (Some(StandbyVerdict::Outdated), Some(20)));
    // This drill had begun before the port was known.
    standby.record(21, StandbyVerdict::Passed);
    assert!(standby.ledger.set_owner_listeners(at(26), &standby.web.name, [listener].into()));
    let finding =
        Finding { verdict: StandbyVerdict::Passed, at: Timestamp::default(), reason: String::new() };
    let drill = Completed {
        progress: progress(1, false),
        footprint: Arc::default(),
        awaited_listeners: [listener].into(),
    };
    standby.ledger.record(at(28), &standby.web, finding, Some(drill));
    assert!(!standby.ledger.set_owner_listeners(at(32), &standby.web.name, [listener].into()));
}

#[test]
fn publication_and_new_secret_void_a_pass_and_the_drill_that_is_running() {
    let mut standby = Standby::new();
    let name = standby.web.name.clone();
    standby.record(10, StandbyVerdict::Passed);
    let first = standby.ledger.input_version(&name);
    standby.set_owner(20, OWNER);
    assert_eq!(standby.ledger.input_version(&name), first);

    Arc::make_mut(&mut standby.state.spec).groups[0].policy.files = vec!["/etc/a".parse().unwrap()];
    let contents =
        json!({"files": {"archive": "00".repeat(32), "scope": ["/etc/a"]}, "bytes": 1, "summary": ""});
    let record =
        json!({"versions": [{"number": 1, "at": Timestamp::default(), "by": "", "contents": contents}]});
    standby.state.files.insert(name.clone(), serde_json::from_value(record).unwrap());
    standby.set_owner(30, OWNER);
    let second = standby.ledger.input_version(&name);
    assert_eq!((standby.verdict(), standby.due_second()), (Some(StandbyVerdict::Outdated), Some(32)));

    standby.record(32, StandbyVerdict::Passed);
    standby.ledger.record_new_secret(at(40), &name);
    assert_eq!((standby.verdict(), standby.due_second()), (Some(StandbyVerdict::Outdated), Some(40)));
    assert!(first < second && second < standby.ledger.input_version(&name));
}
