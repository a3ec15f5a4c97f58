//! Translates colocation constraints, and reads the resource sets that order constraints use too.

use super::Translation;
use super::cib::{INFINITY, ROLES, add_scores, is_promoted, is_unpromoted, parse_flag, parse_score};
use super::order::ACTIONS;
use crate::draft::quoted;
use crate::report::Origin;
use crate::xml::Element;
use std::collections::BTreeSet;

/// Sets relate every member to every other one, so their size is bounded.
pub(super) const MEMBERS_MAX: usize = 200;

/// A group in a constraint, with its role or action.
#[derive(Clone, Copy)]
pub(super) struct Member<'c> {
    pub(super) group: usize,
    pub(super) id: &'c str,
    pub(super) qualifier: &'c str,
}

pub(super) struct Set<'c> {
    pub(super) members: Vec<Member<'c>>,
    pub(super) is_sequential: bool,
    pub(super) requires_all: bool,
    score: Option<i64>,
}

impl<'c> Translation<'c> {
    pub(super) fn members(&mut self, id: &'c str, qualifier: &'c str, origin: &Origin) -> Vec<Member<'c>> {
        let groups = self.groups_of(id, origin);
        let needs_primary =
            is_promoted(qualifier) || is_unpromoted(qualifier) || ["promote", "demote"].contains(&qualifier);
        if needs_primary
            && !groups.is_empty()
            && !groups.iter().any(|group| self.groups[*group].has_primaries)
        {
            self.report
                .differs(origin, format!("`{id}` has no primary, so `{qualifier}` does not apply to it"));
        }
        groups.into_iter().map(|group| Member { group, id, qualifier }).collect()
    }

    /// Returns the sets of a constraint. A plain one gets a set for each of `ends`: an ID with a role or action.
    pub(super) fn sets(
        &mut self,
        constraint: &'c Element,
        ends: [(&'c str, &'c str); 2],
        qualifier: &str,
    ) -> Result<Vec<Set<'c>>, String> {
        let (origin, mut sets) = (constraint.origin(), Vec::new());
        for set in constraint.children_named("resource_set") {
            let set = self.cib.resolve(set)?;
            let is_order = qualifier == "action";
            let value = set
                .get_keyword(qualifier, if is_order { &ACTIONS[..] } else { &ROLES[..] })
                .unwrap_or_default();
            let members =
                set.children.iter().flat_map(|child| self.members(child.text("id"), value, &origin));
            sets.push(Set {
                members: members.take(MEMBERS_MAX + 1).collect(),
                is_sequential: set.get_as("sequential", parse_flag) != Some(false),
                requires_all: !is_order || set.get_as("require-all", parse_flag) != Some(false),
                score: if is_order { None } else { set.get_as("score", parse_score) },
            });
        }
        if sets.is_empty() {
            sets.extend(ends.map(|(id, role_or_action)| Set {
                members: self.members(id, role_or_action, &origin),
                is_sequential: false,
                requires_all: true,
                score: None,
            }));
        }
        if sets.iter().map(|set| set.members.len()).sum::<usize>() > MEMBERS_MAX {
            return Err(format!("the constraint has more than {MEMBERS_MAX} resources; split it"));
        }
        Ok(sets)
    }

    pub(super) fn target_name(&self, member: Member<'_>, is_primary: bool) -> String {
        let group = &self.groups[member.group];
        if is_primary && group.has_primaries { format!("{}:primary", group.name) } else { group.name.clone() }
    }

    /// Whether every node has a different value of the attribute, so that the same value means the same node.
    fn identifies_nodes(&self, attribute: &str) -> bool {
        let values: BTreeSet<_> =
            self.nodes.iter().filter_map(|node| node.attributes.get(attribute)).collect();
        attribute == "#uname" || !values.is_empty() && values.len() == self.nodes.len()
    }

    pub(super) fn add_colocation(&mut self, constraint: &'c Element) -> Result<(), String> {
        let origin = constraint.origin();
        if !self.identifies_nodes(constraint.get("node-attribute").unwrap_or("#uname")) {
            return Err(
                "colocation is by node, not an attribute; see `apart_by` and `possible_owners`".to_owned()
            );
        }
        let ends = [("rsc", "rsc-role"), ("with-rsc", "with-rsc-role")].map(|(id, role)| {
            (constraint.text(id), constraint.get_keyword(role, &ROLES).unwrap_or_default())
        });
        if ends.iter().all(|(id, _)| self.cib.find("template", id).or(self.cib.find("tag", id)).is_some()) {
            self.report
                .differs(&origin, "omitted: it names two templates or tags, so Pacemaker ignored it too");
            constraint.mark_omitted();
            return Ok(());
        }
        let sets = self.sets(constraint, ends, "role")?;
        let score =
            constraint.get_as("score", parse_score).or(sets[0].score).ok_or("the score is not a number")?;
        // In a set each member follows the one before it. Of two sets, the first follows the second.
        for set in sets.iter().filter(|set| set.is_sequential) {
            let score = set.score.unwrap_or(score);
            for (index, member) in set.members.iter().enumerate().skip(1) {
                let earlier = &set.members[if score < 0 { 0 } else { index - 1 }..index];
                earlier.iter().for_each(|with| self.colocate(*member, *with, score, &origin));
            }
        }
        for pair in sets.windows(2) {
            let count = |set: &Set<'_>| if set.is_sequential { 1 } else { MEMBERS_MAX };
            for member in pair[0].members.iter().take(count(&pair[0])) {
                pair[1]
                    .members
                    .iter()
                    .rev()
                    .take(count(&pair[1]))
                    .for_each(|with| self.colocate(*member, *with, score, &origin));
            }
        }
        Ok(())
    }

    fn colocate(&mut self, member: Member<'c>, with: Member<'c>, score: i64, origin: &Origin) {
        if score == 0 || (member.group == with.group && score > 0) || self.skips_constraint(member, origin) {
            return;
        }
        let has_role = |end: Member<'_>, role: fn(&str) -> bool| {
            role(end.qualifier) && self.groups[end.group].has_primaries
        };
        if has_role(member, is_unpromoted) {
            return self.report.no_equivalent(
                origin,
                "replicas cannot be placed independently; make the other group follow them",
            );
        }
        if has_role(member, is_promoted) {
            return self.colocate_primary(member, with, score, origin);
        }
        if is_promoted(with.qualifier) && !has_role(with, is_promoted) {
            return self
                .report
                .differs(origin, format!("the constraint had no effect: `{}` is never promoted", with.id));
        }
        if has_role(with, is_unpromoted) {
            if score == -INFINITY {
                self.report.differs(origin, "the group avoids the replicas, but joins one as a last resort");
            }
            // A replica is an instance that is not the primary.
            let score = score.max(1 - INFINITY);
            self.add_relation(member.group, Member { qualifier: "", ..with }, score, origin);
            return self.add_relation(member.group, Member { qualifier: "Promoted", ..with }, -score, origin);
        }
        self.add_relation(member.group, with, score, origin);
    }

    fn colocate_primary(&mut self, member: Member<'c>, with: Member<'c>, score: i64, origin: &Origin) {
        if score == INFINITY && self.cannot_run(with.group, with.id) {
            self.groups[member.group].forbid(true, "the group that its primary followed was stopped");
        }
        if self.groups[with.group].clones.is_some() {
            return self.report.no_equivalent(
                origin,
                "a primary cannot follow another clone; put both resources into one group",
            );
        }
        if score == INFINITY && self.cannot_run(member.group, member.id) {
            let text = format!(
                "`{}` would have to follow the primary of `{}`, which cannot run",
                with.id, member.id
            );
            return self.report.no_equivalent(origin, text);
        }
        if score == INFINITY {
            self.groups[member.group].primary_follows.push(with.group);
        } else if let Some(node) = self.usual_node(with.group) {
            let text = format!(
                "the score applies to {}, which `{}` prefers, even while it runs elsewhere",
                self.nodes[node].name, with.id
            );
            self.report.differs(origin, text);
            self.add_primary_score(member.group, node, score.max(1 - INFINITY), origin);
            if score > -INFINITY {
                return;
            }
        }
        let text =
            format!("the constraint is reversed: `{}` follows the primary of `{}`", with.id, member.id);
        self.report.differs(origin, text);
        self.colocate(with, member, score, origin);
    }

    /// The node to which a group always returns, because its score there outweighs the others and the stickiness.
    fn usual_node(&self, index: usize) -> Option<usize> {
        let group = &self.groups[index];
        let possible = (0..self.nodes.len()).filter(|node| group.is_possible_owner(*node, self.is_opt_in()));
        let mut ranked: Vec<_> =
            possible.map(|node| (group.scores.get(&node).copied().unwrap_or(0), node)).collect();
        ranked.sort_unstable();
        let (best, node) =
            ranked.pop().filter(|_| !group.is_forbidden && group.attribute_scores.is_empty())?;
        ranked.last().is_none_or(|(second, _)| best > add_scores(*second, group.stickiness)).then_some(node)
    }

    /// A stopped member is omitted from its group. The groups that depended on it must not start as a result.
    pub(super) fn forbid_if_stopped(&mut self, dependent: usize, needed: Member<'c>, origin: &Origin) {
        if self.groups[needed.group].is_partly_stopped(needed.id) {
            self.groups[dependent].forbid(false, "the group depends on a resource that was stopped");
            self.report.differs(
                origin,
                "a required resource was stopped, so a generated rule bans the dependent group from every node",
            );
        }
    }

    /// Reports a dependency on a member that Pacemaker can run without the later members of its group.
    pub(super) fn report_required_member(&mut self, needed: Member<'c>, origin: &Origin) {
        let group = &self.groups[needed.group];
        let tagged = self.cib.find("tag", needed.id).into_iter().flat_map(|tag| &tag.children);
        let ids: Vec<_> = tagged.map(|reference| reference.peek_text("id")).chain([needed.id]).collect();
        let Some(position) = group.members.iter().rposition(|id| ids.contains(&id.as_str())) else { return };
        if group.members[position + 1..].iter().any(|id| !group.has_omitted(id)) {
            let text = format!(
                "the constraint now requires the whole group {}, including the members after `{}`",
                group.name, group.members[position]
            );
            self.report.differs(origin, text);
        }
    }

    /// A resource runs with its `container`, and starts after it.
    pub(super) fn add_containers(&mut self) {
        for (id, pair) in std::mem::take(&mut self.contained) {
            let origin = pair.origin();
            self.report.differs(&origin, "a failure of the resource does not restart its container");
            for (inner, outer) in
                self.members(id, "", &origin).into_iter().zip(self.members(pair.text("value"), "", &origin))
            {
                self.colocate(inner, outer, INFINITY, &origin);
                self.order(outer, inner, super::order::Strength::MANDATORY, &origin);
            }
        }
    }

    fn add_relation(&mut self, dependent: usize, with: Member<'c>, score: i64, origin: &Origin) {
        let target = self.target_name(with, is_promoted(with.qualifier));
        if score == INFINITY {
            self.forbid_if_stopped(dependent, with, origin);
            self.report_required_member(with, origin);
        }
        let group = &mut self.groups[dependent];
        if score == INFINITY {
            group.follows.push((with.group, target.clone(), origin.clone()));
        } else if score == -INFINITY {
            group.yields_to.push(with.group);
        }
        match score {
            // `cycles` writes these.
            INFINITY => {}
            _ if score == -INFINITY => group.section.push("never_with", quoted(&target), origin),
            _ => {
                let (sum, _) = group.near.entry(target).or_insert((0, origin.clone()));
                *sum = add_scores(*sum, score);
            }
        }
    }
}
