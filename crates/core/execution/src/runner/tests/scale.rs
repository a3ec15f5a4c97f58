//! Tests of the work that the runner avoids or defers, which matters with many groups.

use super::*;

#[test]
fn deadlines_are_written_once_per_heartbeat_with_or_without_grants() {
    let mut node = TestNode::new();
    node.apply_ownership(1, &spec(&[("app", "process")]), Some(1));
    node.heartbeat(1);
    node.finish_call(&Outcome::running());
    node.heartbeat(1);
    let writes = |node: &mut TestNode| {
        node.log.drain(..).filter(|effect| matches!(effect, Effect::ExtendDeadline { .. })).count()
    };
    writes(&mut node);
    (0..5).for_each(|_| node.heartbeat(1));
    assert_eq!(writes(&mut node), 5);
    (0..5).for_each(|_| node.heartbeat_without_grant());
    assert_eq!(writes(&mut node), 4, "the first of these follows a grant");
}

#[test]
fn validation_on_a_standby_is_reported_only_if_it_changes_something() {
    let mut node = TestNode::new();
    node.apply_ownership(1, &spec(&[("app", "process")]), None);
    node.finish_call(&Outcome::not_running());
    node.advance_ms(1_000);
    node.heartbeat_without_grant();
    let missing = Outcome::failed(Failure::NotInstalled, "no program");
    let reported = [Outcome::done(), missing, Outcome::done(), Outcome::done()].map(|outcome| {
        let before = node.runner.report_number();
        node.advance_ms(20_000);
        node.heartbeat_without_grant();
        assert_eq!(node.finish_call(&outcome), "validate app");
        node.runner.report(before).groups.len()
    });
    assert_eq!(reported, [0, 1, 1, 0]);
}

/// A node that has just received 1,000 groups, named from `g1000` on. Its log holds the effects.
fn node_with_many_groups() -> TestNode {
    let (mut node, web) = (TestNode::new(), spec(&[("app", "dummy")]).groups.remove(0));
    let groups = (1_000..2_000).map(|number| GroupSpec { name: group(&format!("g{number}")), ..web.clone() });
    node.log.clear();
    node.apply_ownership(1, &ClusterSpec { groups: groups.collect(), ..ClusterSpec::default() }, None);
    node
}

fn drain(backlog: &mut Backlog) -> Vec<Effect> {
    std::iter::from_fn(|| (!backlog.is_empty()).then(|| backlog.next_batch())).flatten().collect()
}

fn count_calls(effects: &[Effect], wanted: Verb) -> usize {
    effects.iter().filter(|effect| matches!(effect, Effect::Call { verb, .. } if *verb == wanted)).count()
}

#[test]
fn backlog_loses_no_effect_and_keeps_the_order_within_a_group() {
    let (mut node, mut backlog) = (node_with_many_groups(), Backlog::default());
    let mut executed = backlog.admit(node.log.clone(), &node.runner);
    assert_eq!((executed.len(), node.log.len()), (500, 2_000));

    let removal = Effect::UnregisterResource(ResourceId { group: group("g1999"), resource: resource("app") });
    node.log.push(removal.clone());
    assert_eq!(backlog.admit(vec![removal], &node.runner), node.log.split_off(1_998));
    executed.extend(drain(&mut backlog));
    assert_eq!(executed, node.log);
}

#[test]
fn backlog_defers_the_stops_of_removed_groups_only() {
    let (mut node, mut backlog) = (node_with_many_groups(), Backlog::default());
    let configured = node_with_many_groups().runner;
    while !node.calls.is_empty() {
        node.finish_call(&Outcome::running());
    }
    node.log.clear();
    node.apply_ownership(2, &ClusterSpec::default(), None);
    assert_eq!(backlog.admit(node.log.clone(), &configured), node.log);

    let immediate = backlog.admit(node.log.clone(), &node.runner);
    assert_eq!((immediate.len(), count_calls(&immediate, Verb::Offline)), (500, 166));
    assert_eq!([immediate, drain(&mut backlog)].concat(), node.log);
}

#[test]
fn backlog_drops_a_call_that_is_cancelled_while_it_waits() {
    let (mut node, mut backlog) = (node_with_many_groups(), Backlog::default());
    let mut executed = backlog.admit(std::mem::take(&mut node.log), &node.runner);
    node.apply_ownership(2, &ClusterSpec::default(), None);
    executed.extend(backlog.admit(node.log.clone(), &node.runner));
    executed.extend(drain(&mut backlog));
    let cancelled = executed.iter().filter(|effect| matches!(effect, Effect::CancelCall(_))).count();
    assert_eq!([count_calls(&executed, Verb::Probe), cancelled], [250, 250]);
    assert_eq!(count_calls(&executed, Verb::Offline), 1_000);
}
