//! Placements that must wait: for the first result of a check, or for the end of a failback delay.

use super::{Group, Problem};
use crate::ids::NodeIx;
use crate::view::View;
use model::desired::Rule;

impl Problem<'_> {
    /// A check that the rule tests and that has no result on the node yet.
    pub(super) fn pending_check_of_rule(&self, rule: &Rule, node: NodeIx) -> Option<&str> {
        self.nodes[node].pending_checks.iter().find(|name| rule.node.contains_key(*name)).map(String::as_str)
    }

    /// A check without a result that decides whether the node may run the group, or its primary.
    pub(crate) fn pending_check(&self, group: &Group<'_>, node: NodeIx, primary: bool) -> Option<&str> {
        let rules = group.spec.policy.rules.iter();
        rules.filter(|rule| rule.primary == primary).find_map(|rule| self.pending_check_of_rule(rule, node))
    }

    /// Whether a group stays although its failback policy allows a move: its delay has not elapsed, or the score of its
    /// node is not known yet.
    pub(super) fn is_failback_postponed(&self, group: &Group<'_>, view: &View) -> bool {
        let is_delayed =
            group.spec.policy.failback_delay_ms.is_some() && !view.failback_due.contains(group.name());
        let is_pending = |node: NodeIx| {
            self.nodes[node].availability.is_available()
                && group.spec.policy.rules.iter().any(|rule| self.pending_check_of_rule(rule, node).is_some())
        };
        is_delayed || group.instances.iter().any(|instance| instance.view.owned && is_pending(instance.node))
    }
}
