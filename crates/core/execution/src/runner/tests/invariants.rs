//! Tests that the invariant checks detect planted faults.

use super::*;
use crate::runner::admission::AdmissionEvent;
use crate::runner::lifecycle::{Phase, Transition};
use crate::runner::local_group::LocalGroup;

fn ownership() -> GroupGeneration {
    GroupGeneration { group: group("web"), generation: Generation(1) }
}

fn assert_detected(expected: &str, fault: impl FnOnce(&mut Runner, Clock)) {
    let mut node = TestNode::running(&spec(&[("d", "dummy")]));
    fault(&mut node.runner, node.clock);
    node.runner.groups.mark_changed(&group("web"));
    let violation = node.runner.check_invariants().unwrap_err();
    assert!(violation.contains(expected), "{violation}");
}

fn web(runner: &mut Runner) -> &mut LocalGroup {
    runner.require_group(&group("web")).unwrap()
}

fn apply(runner: &mut Runner, transition: Transition) {
    runner.control(&group("web"), &resource("d")).unwrap().transition(transition);
}

/// Keeps the ownership, as if the daemon had restarted.
fn forget_releases(runner: &mut Runner) {
    runner.ownerships = Default::default();
    runner.ownerships.apply([(group("web"), Generation(1))].into(), BTreeSet::new());
}

#[test]
fn faults_in_opening_and_releasing_are_detected() {
    assert_detected("before its group is open", |runner, _| {
        web(runner).close(&mut crate::runner::effects::Outbox::default());
        runner.call_monitor(&group("web"), &resource("d"), Verb::Online);
    });
    assert_detected("released while d is Online", |runner, _| runner.close_and_release(&ownership()));
    assert_detected("before it is closed", |runner, _| runner.outbox.push(Effect::Release(ownership())));
    assert_detected("opened after its release", |runner, clock| {
        apply(runner, Transition::ConfirmStopped);
        runner.close_and_release(&ownership());
        forget_releases(runner);
        runner.open_group(clock, &ownership(), false).unwrap();
    });
    assert_detected("previous incarnation", |runner, _| forget_releases(runner));
    assert_detected("not held", |runner, _| runner.ownerships = Default::default());
}

#[test]
fn faults_in_stopping_are_detected() {
    assert_detected("past its deadline", |runner, clock| {
        runner.checker.record_heartbeat(clock.boot.plus(Duration::from_secs(60)));
    });
    assert_detected("none of its resources", |runner, clock| {
        web(runner).lifecycle.enter(Phase::Closing(Generation(1)));
        runner.checker.record_heartbeat(clock.boot);
    });
    assert_detected("while `promote` is in progress", |runner, _| {
        runner.call_monitor(&group("web"), &resource("d"), Verb::Promote);
        runner.call_monitor(&group("web"), &resource("d"), Verb::Offline);
    });
    assert_detected("neither a stop", |runner, _| apply(runner, Transition::Stop));
    assert_detected("still a newcomer", |runner, _| {
        web(runner)
            .resources
            .values_mut()
            .for_each(|it| it.admission.apply(AdmissionEvent::StoppedInRunningGroup));
    });
}
