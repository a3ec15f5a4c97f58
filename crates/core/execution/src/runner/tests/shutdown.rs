//! The runner of a daemon that is shutting down.

use super::*;

#[test]
fn exit_during_shutdown_is_not_failure() {
    let spec = spec(&[("d", "dummy")]);
    let mut node = TestNode::running(&spec);
    node.runner.begin_shutdown();
    let id = ResourceId { group: group("web"), resource: resource("d") };
    node.runner.on_monitor_event(node.clock, &id, &Outcome::not_running());
    node.execute_effects();
    assert_eq!(node.actions, [""; 0]);
    assert_eq!(node.state("d"), State::Offline);
}

#[test]
fn nothing_is_started_during_shutdown() {
    let mut node = TestNode::running(&spec(&[("d", "dummy")]));
    node.runner.begin_shutdown();
    let generation = node.runner.ownerships.generation(&group("web")).unwrap().0;
    node.order(Action::Stop, Some("d"), generation).unwrap();
    assert!(node.runner.is_stopping());
    node.finish_call(&Outcome::done());
    assert!(!node.runner.is_stopping());
    let refusal = node.order(Action::Start, Some("d"), generation).unwrap_err();
    assert!(refusal.to_string().contains("shutting down") && node.calls.is_empty(), "{refusal}");
}
