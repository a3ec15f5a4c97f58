//! Translates location constraints: node names become scores and possible owners; attributes and times become rules.

use super::cib::{INFINITY, ROLES, add_scores, is_promoted, is_unpromoted, parse_score};
use super::rules::{Alternative, IDENTITY_ATTRIBUTES, UNAME, expand_rule};
use super::{Node, Translation};
use crate::draft::{Section, quoted};
use crate::report::Origin;
use crate::xml::Element;
use std::collections::BTreeSet;

/// The score for an attribute set by an agent, such as `pingd`, if its values are unknown.
const ATTRIBUTE_SCORE: i64 = 1_000;

/// The prefix of the IDs of the constraints that DRBD's `crm-fence-peer` handlers create.
const DRBD_BAN_PREFIX: &str = "drbd-fence-by-handler";

/// A score for the nodes that meet any of the alternatives.
struct Preference {
    any_of: Vec<Alternative>,
    score: i64,
}

impl<'c> Translation<'c> {
    pub(super) fn add_location(&mut self, constraint: &'c Element) -> Result<(), String> {
        let origin = constraint.origin();
        if constraint.text("id").starts_with(DRBD_BAN_PREFIX) {
            self.report.differs(
                &origin,
                "DRBD's fence-peer handler set this temporary ban because a replica is out of date, and here it is a \
                 permanent rule; wait until the resync has finished and the handler has removed the ban, then import \
                 again",
            );
        }
        let groups = self.located_groups(constraint)?;
        let mut all = Vec::new();
        if let Some(node) = constraint.get("node") {
            if !self.nodes.iter().any(|known| known.old_name.eq_ignore_ascii_case(node)) {
                return Err(format!("node `{node}` is referenced but was not imported"));
            }
            let score = parse_score(constraint.text("score")).ok_or("the score is not a number")?;
            all.push((None, Preference { any_of: vec![Alternative::of_attribute("#uname", node)], score }));
        }
        for rule in constraint.children_named("rule") {
            let rule = self.cib.resolve(rule)?;
            let role = rule.get_keyword("role", &ROLES);
            all.extend(self.preferences(rule, &origin)?.into_iter().map(|preference| (role, preference)));
        }
        if all.is_empty() || groups.is_empty() && constraint.get("rsc").is_none() {
            return Err("the constraint matches no node or no resource".to_owned());
        }
        for (group, role) in groups {
            for (of_rule, preference) in &all {
                let role = of_rule.unwrap_or(role);
                if self.groups[group].is_split {
                    // A preference for the primary places the instances that can be promoted.
                    if !is_promoted(role) || self.groups[group].has_primaries {
                        self.apply_preference(group, "", preference, &origin);
                    }
                    continue;
                }
                self.apply_preference(group, role, preference, &origin);
                // Pacemaker adds the score of an instance's node to its promotion score. The planner does not.
                let has_role = is_promoted(role) || is_unpromoted(role);
                if self.groups[group].has_primaries && !has_role && preference.score > 0 {
                    self.apply_preference(group, "Promoted", preference, &origin);
                }
            }
        }
        Ok(())
    }

    /// A negative score prevents a start, but stickiness can outweigh it for a group that is already on the node.
    pub(super) fn tolerate_current_nodes(&mut self) {
        for index in 0..self.groups.len() {
            for node in self.current_nodes(&self.groups[index]) {
                let group = &mut self.groups[index];
                if group
                    .scores
                    .get(&node)
                    .is_some_and(|score| *score < 0 && add_scores(*score, group.stickiness) >= 0)
                {
                    group.tolerated_nodes.insert(node);
                    let text = format!(
                        "stickiness outweighs the negative score of {}, so the node remains a possible owner; the \
                         group can now also start there as a last resort",
                        self.nodes[node].name
                    );
                    self.report.differs(&group.section.origin(), text);
                }
            }
        }
    }

    /// Adds a score for the primary of a clone on one node.
    pub(super) fn add_primary_score(&mut self, clone: usize, node: usize, score: i64, origin: &Origin) {
        let any_of = vec![Alternative::of_attribute("#uname", &self.nodes[node].old_name)];
        self.apply_preference(clone, "Promoted", &Preference { any_of, score }, origin);
    }

    /// Returns the groups of a constraint, each with the role that the constraint applies to.
    fn located_groups(&mut self, constraint: &'c Element) -> Result<BTreeSet<(usize, &'c str)>, String> {
        let (origin, role) =
            (constraint.origin(), constraint.get_keyword("role", &ROLES).unwrap_or_default());
        let mut ids: Vec<_> = constraint.get("rsc").map(|id| (id, role)).into_iter().collect();
        for set in constraint.children_named("resource_set") {
            let set = self.cib.resolve(set)?;
            let role = set.get_keyword("role", &ROLES).unwrap_or(role);
            ids.extend(set.children.iter().map(|child| (child.text("id"), role)));
        }
        let mut groups = BTreeSet::new();
        for (id, role) in ids {
            for member in self.members(id, role, &origin) {
                groups.extend((!self.skips_constraint(member, &origin)).then_some((member.group, role)));
            }
        }
        if let Some(text) = constraint.get("rsc-pattern") {
            let pattern = regex_lite::Regex::new(text.trim_start_matches('!'))
                .map_err(|_| "the pattern is not a valid regular expression")?;
            let matching = self
                .groups
                .iter()
                .enumerate()
                .filter(|(_, group)| pattern.is_match(&group.name) != text.starts_with('!'));
            groups.extend(matching.map(|(index, _)| (index, role)));
            self.report.differs(
                &origin,
                "the pattern was applied to the existing groups, and does not apply to groups added later",
            );
        }
        Ok(groups)
    }

    fn preferences(&mut self, rule: &'c Element, origin: &Origin) -> Result<Vec<Preference>, String> {
        let mut remarks = Vec::new();
        let any_of = expand_rule(self, rule, &mut remarks)?;
        remarks.into_iter().for_each(|remark| self.report.differs(origin, remark));
        self.check_tested_nodes(&any_of, origin)?;
        let Some(attribute) = rule.get("score-attribute") else {
            return Ok(vec![Preference {
                any_of,
                score: parse_score(rule.text("score")).ok_or("the score is not a number")?,
            }]);
        };
        let matching =
            self.nodes.iter().filter(|node| any_of.iter().any(|option| option.holds_for(&node.attributes)));
        let of_nodes = matching.filter_map(|node| {
            let score = parse_score(node.attributes.get(attribute)?)?;
            Some(Preference { any_of: vec![Alternative::of_attribute("#uname", &node.old_name)], score })
        });
        let of_nodes: Vec<_> = of_nodes.collect();
        if !of_nodes.is_empty() {
            self.report.differs(origin, format!("the current values of `{attribute}` became fixed scores"));
            return Ok(of_nodes);
        }
        Ok(self.score_steps(attribute, &any_of, origin))
    }

    /// A rule on the identity of a node is evaluated for the imported nodes, so it cannot hold for any other.
    fn check_tested_nodes(&mut self, any_of: &[Alternative], origin: &Origin) -> Result<(), String> {
        let conditions = any_of.iter().flat_map(|option| &option.node);
        for (attribute, condition) in
            conditions.filter(|(name, _)| IDENTITY_ATTRIBUTES.contains(&name.as_str()))
        {
            if self.nodes.is_empty() {
                return Err(format!(
                    "the rule tests `{attribute}`, but the input lists no nodes; add a `node` statement for each"
                ));
            }
            let name = condition.trim_start_matches("!= ");
            let is_known = |node: &Node| node.old_name.eq_ignore_ascii_case(name);
            if attribute == "#uname"
                && !name.contains(' ')
                && name != "set"
                && !self.nodes.iter().any(is_known)
            {
                self.report
                    .no_equivalent(origin, format!("node `{name}` is referenced but was not imported"));
            }
        }
        let matches = |node: &Node| any_of.iter().any(|option| option.holds_for(&node.attributes));
        if any_of.iter().all(Alternative::is_static) && !self.nodes.iter().any(matches) {
            self.report.differs(origin, "a rule is omitted because it matches none of the imported nodes");
        }
        Ok(())
    }

    /// Approximates the score of an attribute that an agent sets, with one rule for each of its current values.
    fn score_steps(&mut self, attribute: &str, any_of: &[Alternative], origin: &Origin) -> Vec<Preference> {
        let pairs = self.transient_attributes.iter().filter(|pair| pair.text("name") == attribute);
        let mut values: BTreeSet<i64> =
            pairs.filter_map(|pair| parse_score(pair.text("value"))).filter(|value| *value > 0).collect();
        if values.is_empty() {
            values.insert(ATTRIBUTE_SCORE);
        }
        let list = values.iter().map(i64::to_string).collect::<Vec<_>>().join(" or ");
        self.report.differs(origin, format!("every value of `{attribute}` above 0 counts as {list}"));
        let step = |(below, value): (&i64, &i64)| {
            let mut any_of = any_of.to_vec();
            any_of
                .iter_mut()
                .for_each(|option| option.node.push((attribute.to_owned(), format!("> {below}"))));
            Preference { any_of, score: value - below }
        };
        [0].iter().chain(&values).zip(&values).map(step).collect()
    }

    fn apply_preference(
        &mut self,
        index: usize,
        role: &str,
        Preference { any_of, score }: &Preference,
        origin: &Origin,
    ) {
        let (group, is_primary) = (&mut self.groups[index], is_promoted(role));
        let nodes = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, node)| any_of.iter().any(|option| option.holds_for(&node.attributes)));
        let is_static = any_of.iter().all(Alternative::is_static);
        if is_unpromoted(role) {
            self.report.differs(origin, "the constraint applies to all instances, including the primary");
        }
        if (1 - INFINITY..0).contains(score) && !is_primary {
            self.report.differs(origin, negative_score_remark(*score, is_static));
        }
        // In an opt-in cluster, a rule also admits the nodes that currently satisfy it.
        for (node, _) in nodes.clone().filter(|_| !is_primary && (is_static || *score >= 0)) {
            let sum = group.scores.entry(node).or_default();
            *sum = add_scores(*sum, if is_static { *score } else { 0 });
        }
        if is_static && !is_primary {
            return;
        }
        if !is_static && any_of.len() > 1 && score.abs() < INFINITY {
            self.report.differs(origin, "the score is added once for each alternative that matches");
        }
        let by_name: Vec<_> =
            nodes.map(|(_, node)| Alternative::of_attribute("#uname", &node.old_name)).collect();
        for alternative in if is_static { &by_name } else { any_of } {
            self.needs_uname |= alternative.node.iter().any(|(attribute, _)| attribute == "#uname");
            self.tested_attributes.extend(alternative.node.iter().map(|(attribute, _)| attribute.clone()));
            let scores = if is_primary { &mut group.primary_scores } else { &mut group.attribute_scores };
            scores.push((alternative.clone(), *score));
            match rule_section(alternative, is_primary, *score, origin) {
                Some(rule) => group.rules.push(rule),
                None => self
                    .report
                    .no_equivalent(origin, "a rule allows only one condition per attribute and kind of time"),
            }
        }
    }
}

fn negative_score_remark(score: i64, is_static: bool) -> String {
    let effect = if is_static {
        "a node with a negative total score is not a possible owner, unless stickiness keeps the group there now"
    } else {
        "a negative score only makes a node the last choice"
    };
    format!("the score is {score}: {effect}")
}

pub(super) fn rule_section(
    alternative: &Alternative,
    is_primary: bool,
    score: i64,
    origin: &Origin,
) -> Option<Section> {
    let (mut rule, mut seen) = (Section::new("[[group.rule]]", origin), BTreeSet::new());
    for (attribute, condition) in &alternative.node {
        let implies_set = |(other, test): &(String, String)| {
            other == attribute && !test.ends_with("set") && !test.starts_with("!=")
        };
        if condition != "set" || !alternative.node.iter().any(implies_set) {
            seen.insert((true, attribute.as_str())).then_some(())?;
            rule.insert(
                "node",
                if attribute == "#uname" { UNAME } else { attribute },
                quoted(condition),
                origin,
            );
        }
    }
    for (key, value) in &alternative.time {
        seen.insert((false, key)).then_some(())?;
        rule.set(key, value);
    }
    if is_primary {
        rule.set("primary", true);
    }
    rule.set("then", if score == -INFINITY { quoted("never") } else { score.to_string() });
    Some(rule)
}
