//! The configured score of a node for a group: preferred owners, scores and rules.
//!
//! Scores are computed on demand. Most groups stay in place and need the score of one node only, so a table for all
//! groups and nodes would be larger than the rest of the planner's input.

use super::{Group, Problem, times};
use crate::ids::NodeIx;
use model::desired::{Condition, Effect, Rule, SCORE_MAX, Score};

/// The score difference between consecutive preferred owners, and between the last of them and any other node. It is
/// larger than typical configured scores, and small enough for 64 preferred owners to fit into the score range.
const PREFERRED_OWNER_SCORE_STEP: i64 = 10_000;

/// The setting in the cluster configuration that excludes a node for a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConfigExclusion {
    /// The node is not a possible owner.
    NotPossibleOwner,
    /// The rule with this index: a `never` rule that matches the node, or an `only` rule that does not.
    Rule(usize),
}

impl Problem<'_> {
    /// The setting that excludes a node for a group, if there is one.
    pub(crate) fn config_exclusion(&self, group: &Group<'_>, node: NodeIx) -> Option<ConfigExclusion> {
        let (spec, name) = (group.spec, self.nodes[node].name);
        if !spec.possible_owners.is_empty() && !spec.possible_owners.contains(name) {
            return Some(ConfigExclusion::NotPossibleOwner);
        }
        self.excluding_rule(group, node, false).map(ConfigExclusion::Rule)
    }

    /// The configured score of an eligible node for a group.
    pub(crate) fn configured_score(&self, group: &Group<'_>, node: NodeIx) -> Score {
        let (spec, name) = (group.spec, self.nodes[node].name);
        let position = spec.preferred_owners.iter().position(|owner| owner == name);
        let steps = position.map_or(0, |position| spec.preferred_owners.len() - position);
        let score = spec.policy.scores.get(name).copied().unwrap_or(0);
        self.add_rule_scores(group, node, false, PREFERRED_OWNER_SCORE_STEP * steps as i64 + i64::from(score))
    }

    /// The additional score of a node for the group's primary; `None` if a rule excludes the primary from the node.
    pub(crate) fn primary_score(&self, group: &Group<'_>, node: NodeIx) -> Option<Score> {
        self.excluding_rule(group, node, true).is_none().then(|| self.add_rule_scores(group, node, true, 0))
    }

    /// The index of the first active rule that excludes a node for a group, or for its primary.
    fn excluding_rule(&self, group: &Group<'_>, node: NodeIx, primary: bool) -> Option<usize> {
        self.active_rules(group, node, primary).find_map(|(ix, rule, matches_node)| match rule.then {
            Effect::Never => matches_node.then_some(ix),
            Effect::Only => (!matches_node).then_some(ix),
            Effect::Score(_) => None,
        })
    }

    fn add_rule_scores(&self, group: &Group<'_>, node: NodeIx, primary: bool, score: i64) -> Score {
        let bonus = self.active_rules(group, node, primary).map(|(_, rule, matches_node)| match rule.then {
            Effect::Score(bonus) if matches_node => i64::from(bonus),
            _ => 0,
        });
        let max = i64::from(SCORE_MAX);
        Score::try_from((score + bonus.sum::<i64>()).clamp(-max, max)).unwrap_or(SCORE_MAX)
    }

    /// The active rules of a group, or of its primary, each with its index and whether it matches the node. A rule that
    /// tests a check without a result is not active.
    fn active_rules<'r>(
        &'r self,
        group: &'r Group<'_>,
        node: NodeIx,
        primary: bool,
    ) -> impl Iterator<Item = (usize, &'r Rule, bool)> {
        let attributes = &self.nodes[node].attributes;
        let rules = group.spec.policy.rules.iter().enumerate();
        let is_active = move |rule: &Rule| {
            rule.primary == primary
                && times::is_window_active(&rule.when, &self.now)
                && self.pending_check_of_rule(rule, node).is_none()
        };
        rules.filter(move |(_, rule)| is_active(rule)).map(|(ix, rule)| {
            let satisfies =
                |(key, condition): (&String, &Condition)| condition.matches(attributes.get(&**key).copied());
            (ix, rule, rule.node.iter().all(satisfies))
        })
    }
}
