//! The choice of the primary of a promotable clone.
//!
//! Pacemaker promotes the instance with the highest sum of its promotion score, its location scores, and the scores and
//! stickiness of the resources that run with the primary. The clone's own stickiness does not count. The planner has no
//! stickiness for a primary: `failback` either keeps it or lets it follow the scores.

use super::cib::{INFINITY, add_scores};
use super::location::rule_section;
use super::rules::Alternative;
use super::{Group, Translation};
use crate::compare::OldNode;
use planner::{NodeAvailability, State};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A running instance that can be promoted.
struct Candidate {
    /// The index in [`Translation::nodes`].
    node: usize,
    /// The score that the agent has reported.
    reported: i64,
    /// The reported score plus the configured scores.
    total: i64,
    is_primary: bool,
    status_position: usize,
}

impl Translation<'_> {
    /// Decides for each promotable clone whether its primary fails back, and keeps Pacemaker's choice of the primary.
    /// Call this after the stickiness of followers has been added up.
    pub(super) fn add_promotion_policies(&mut self) {
        let mut followers: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (index, group) in self.groups.iter().enumerate() {
            let links = group.follows.iter().filter(|_| !group.is_forbidden && group.clones.is_none());
            for (clone, ..) in links.filter(|(clone, target, _)| *target != self.groups[*clone].name) {
                followers.entry(*clone).or_default().push(index);
            }
        }
        for index in 0..self.groups.len() {
            let clone = &self.groups[index];
            if !clone.has_primaries || clone.is_split || clone.is_forbidden {
                continue;
            }
            let followers: Vec<_> =
                followers.get(&index).into_iter().flatten().map(|ix| &self.groups[*ix]).collect();
            let candidates = self.candidates(clone, &followers);
            let stickiness = followers.iter().map(|group| group.stickiness).fold(0, add_scores);
            let keeps_primary = self.keeps_primary(clone, &followers, stickiness, &candidates);
            self.groups[index].keeps_primary = keeps_primary;
            if keeps_primary && stickiness < INFINITY {
                self.report.differs(
                    &self.groups[index].section.origin(),
                    "the primary does not fail back, because the stickiness of the groups that run with it outweighed \
                     the scores; it now also stays if the agent lowers its promotion score",
                );
            }
            self.prefer_primary(index, &candidates);
        }
    }

    /// The configured score of a node for the primary, with the rules that `applies` selects.
    fn promotion_preference(
        clone: &Group,
        followers: &[&Group],
        node: usize,
        applies: impl Fn(&Alternative) -> bool,
    ) -> i64 {
        let rules =
            clone.primary_scores.iter().chain(followers.iter().flat_map(|group| &group.attribute_scores));
        let of_rules = rules.filter(|(rule, _)| applies(rule)).map(|(_, score)| *score);
        of_rules
            .chain(followers.iter().filter_map(|group| group.scores.get(&node).copied()))
            .fold(0, add_scores)
    }

    fn candidates(&self, clone: &Group, followers: &[&Group]) -> Vec<Candidate> {
        let candidate = |old: &OldNode| {
            let node = self.nodes.iter().position(|node| node.name == old.name)?;
            let (state, is_primary) = *old.resources.get(clone.members.first()?)?;
            let reported = i64::from(old.promotion_score(&clone.members)?);
            let applies = |rule: &Alternative| rule.time.is_empty() && rule.holds_for(&old.attributes);
            let total = add_scores(reported, Self::promotion_preference(clone, followers, node, applies));
            let is_eligible = old.availability == NodeAvailability::Up
                && state == State::Online
                && reported.min(total) >= 0
                && clone.is_possible_owner(node, self.is_opt_in());
            is_eligible.then_some(Candidate {
                node,
                reported,
                total,
                is_primary,
                status_position: old.status_position,
            })
        };
        self.state.iter().flat_map(|state| &state.nodes).filter_map(candidate).collect()
    }

    /// Whether the `stickiness` of the followers outweighs everything that is known to attract the primary.
    fn keeps_primary(
        &self,
        clone: &Group,
        followers: &[&Group],
        stickiness: i64,
        candidates: &[Candidate],
    ) -> bool {
        let fixed = self.nodes.iter().enumerate().map(|(index, node)| {
            Self::promotion_preference(clone, followers, index, |rule| {
                rule.is_static() && rule.holds_for(&node.attributes)
            })
        });
        let fixed: Vec<i64> = fixed.filter(|score| *score > -INFINITY).collect();
        let spread = fixed.iter().max().zip(fixed.iter().min()).map_or(0, |(max, min)| max - min);
        let rules =
            clone.primary_scores.iter().chain(followers.iter().flat_map(|group| &group.attribute_scores));
        let variable = rules.filter(|(rule, score)| !rule.is_static() && *score > -INFINITY);
        let configured = spread + variable.map(|(_, score)| score.abs()).sum::<i64>();
        if !clone.primary_follows.is_empty() {
            // Promotion scores do not move the group that the primary follows.
            return stickiness == INFINITY || stickiness > configured;
        }
        let best = candidates.iter().map(|candidate| candidate.reported).max();
        let current =
            candidates.iter().find(|candidate| candidate.is_primary).map(|primary| primary.reported);
        let attraction = configured + best.zip(current).map_or(0, |(best, current)| best - current);
        // While nothing attracts the primary, let the agent move it, unless its scores are too low for that.
        stickiness == INFINITY
            || stickiness > attraction && (attraction > 0 || best.is_some_and(|best| stickiness > best))
    }

    /// Adds a rule for the node on which Pacemaker would promote, if the planner could choose another one.
    fn prefer_primary(&mut self, index: usize, candidates: &[Candidate]) {
        let clone = &mut self.groups[index];
        let chosen = match clone.primary_node {
            _ if clone.keeps_primary && candidates.iter().any(|candidate| candidate.is_primary) => None,
            Some(node) => candidates.iter().find(|candidate| candidate.node == node),
            // A score that breaks a tie would otherwise make the primary fail back, which it does not in Pacemaker.
            None if clone.keeps_primary => candidates
                .iter()
                .max_by_key(|candidate| (candidate.total, Reverse(candidate.status_position))),
            None => None,
        };
        let Some(chosen) = chosen else { return };
        let rivals = candidates.iter().filter(|candidate| candidate.node != chosen.node);
        let lead = rivals.map(|rival| rival.total - chosen.total + i64::from(!chosen.is_primary)).max();
        let Some(score @ 1..INFINITY) = lead else { return };
        let (node, origin) = (&self.nodes[chosen.node], clone.section.origin());
        clone.rules.extend(rule_section(
            &Alternative::of_attribute("#uname", &node.old_name),
            true,
            score,
            &origin,
        ));
        self.needs_uname = true;
        let text =
            format!("Pacemaker chose {} for the primary; a rule adds {score} to keep that choice", node.name);
        self.report.differs(&origin, text);
    }
}
