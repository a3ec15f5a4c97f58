//! Tests that the invariant checks detect planted faults.

use super::*;

fn ownership() -> GroupGeneration {
    GroupGeneration { group: group("web"), generation: Generation(1) }
}

fn assert_detected(expected: &str, fault: impl FnOnce(&mut Runner, Clock)) {
    let mut node = TestNode::running(&spec(&[("d", "dummy")]));
    fault(&mut node.runner, node.clock);
    node.runner.mark_changed(&group("web"));
    let violation = node.runner.check_invariants().unwrap_err();
    assert!(violation.contains(expected), "{violation}");
}

fn web(runner: &mut Runner) -> &mut LocalGroup {
    runner.local_group(&group("web")).unwrap()
}

fn set_state(runner: &mut Runner, state: State) {
    runner.resource_mut(&group("web"), &resource("d")).unwrap().state = state;
}

#[test]
fn faults_in_opening_and_releasing_are_detected() {
    assert_detected("before its group is open", |runner, _| {
        web(runner).opened = None;
        runner.call_monitor(&group("web"), &resource("d"), Verb::Online);
    });
    assert_detected("released while d is Online", |runner, _| runner.close_and_release(&ownership()));
    assert_detected("before it is closed", |runner, _| runner.effects.push(Effect::Release(ownership())));
    assert_detected("opened after its release", |runner, clock| {
        set_state(runner, State::Offline);
        runner.close_and_release(&ownership());
        runner.released_generations.clear();
        runner.open_group(clock, &ownership(), false).unwrap();
    });
    assert_detected("previous incarnation", |runner, _| runner.inherited = Some(runner.held.clone()));
    assert_detected("not held", |runner, _| runner.held.clear());
}

#[test]
fn faults_in_stopping_are_detected() {
    assert_detected("past its deadline", |runner, clock| {
        runner.checker.record_heartbeat(clock.boot.plus(Duration::from_secs(60)));
    });
    assert_detected("none of its resources", |runner, clock| {
        web(runner).opened = Some(OpenOwnership { generation: Generation(1), phase: Phase::Closing });
        runner.checker.record_heartbeat(clock.boot);
    });
    assert_detected("while `promote` is in progress", |runner, _| {
        runner.call_monitor(&group("web"), &resource("d"), Verb::Promote);
        runner.call_monitor(&group("web"), &resource("d"), Verb::Offline);
    });
    assert_detected("neither a stop", |runner, _| set_state(runner, State::Stopping));
    assert_detected("not retried", |runner, _| set_state(runner, State::StopFailed));
}
