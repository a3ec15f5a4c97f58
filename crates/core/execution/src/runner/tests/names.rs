//! Tests of renames, and of orders that were planned before an edit.

use super::reconfiguration::database;
use super::*;
use model::stored::{ClusterState, ConfigVersion};

/// The database of protocol 4 after the edit from `before` to `after`, in revision 4.
fn edited(before: &ClusterSpec, after: &ClusterSpec) -> ClusterState {
    let mut state = database(3, before, before);
    state.nodes.values_mut().for_each(|member| member.protocol = model::stored::PROTOCOL.newest());
    let (next, _) = continuity::follow_edit(&state, after).unwrap();
    let version = ConfigVersion { revision: Revision(4), ..ConfigVersion::default() };
    ClusterState { revision: Revision(4), config_versions: vec![version.into()].into(), ..next }
}

impl TestNode {
    fn apply_edit(&mut self, state: &ClusterState) {
        self.log.clear();
        crate::member::apply_database(&mut self.runner, self.clock, NodeId(1), state);
        self.execute_effects();
    }
}

#[test]
fn rename_only_renews_the_lease_and_the_database_gets_the_new_names() {
    let (before, mut after) = (spec(&[("ip", "ip-address")]), spec(&[("vip", "ip-address")]));
    after.groups[0].name = group("shop");
    let (mut node, state) = (TestNode::running(&before), edited(&before, &after));
    node.apply_edit(&state);
    assert!(node.log.iter().all(|effect| matches!(effect, Effect::ExtendDeadline { .. })), "{:?}", node.log);

    let id = ResourceId { group: group("web"), resource: resource("ip") };
    node.runner.fail_on_demand(node.clock, &id, "a test".to_owned()).unwrap();
    let effects = node.runner.take_effects();
    let Some(Effect::RecordFailure(name, failure)) = effects.last() else { panic!("{effects:?}") };
    assert_eq!((name, &failure.resource), (&group("shop"), &resource("vip")));
    let mut reports = crate::Reports::default();
    reports.merge(node.runner.report(0));
    let reports = reports.with_configured_names(&state);
    let reported = &reports.latest(NodeId(1)).unwrap().groups[name];
    assert_eq!(
        (reported.resources[&resource("vip")].state, &reported.failures[..]),
        (State::Failed, std::slice::from_ref(failure))
    );
    node.runner.on_failure_recorded(name, failure);
    assert_eq!(node.runner.report(0).groups[&id.group].failures, []);
}

#[test]
fn start_that_was_planned_before_an_edit_is_refused() {
    let (before, after) = (spec(&[("d", "dummy")]), spec(&[("d", "ip-address")]));
    let mut node = TestNode::running(&before);
    node.order(Action::Stop, Some("d"), 1).unwrap();
    node.finish_call(&Outcome::done());
    node.apply_edit(&edited(&before, &after));
    let refused = node.order(Action::Start, Some("d"), 1).unwrap_err().to_string();
    assert_eq!(refused, "the start was planned for an earlier configuration");
}

#[test]
fn start_is_refused_until_the_node_has_the_revision_that_it_was_planned_for() {
    let mut node = TestNode::running(&spec(&[("d", "dummy")]));
    node.order(Action::Stop, Some("d"), 1).unwrap();
    node.finish_call(&Outcome::done());
    let order = crate::Order {
        revision: node.runner.revision().next(),
        ..super::order_for_web(Action::Start, Some("d"), 1)
    };
    let refused = node.runner.execute_order(node.clock, &order).unwrap_err().to_string();
    assert!(refused.contains("has not applied revision"), "{refused}");
}
