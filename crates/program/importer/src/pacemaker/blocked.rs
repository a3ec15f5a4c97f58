//! Resources that the configuration prevents from running, and the group members that are blocked by them.
//!
//! Pacemaker runs the members of a group up to the first one that cannot run. A Steadfast group runs completely or not
//! at all, so a blocked member and those after it are commented out.

use super::cib::{INFINITY, parse_score};
use super::relations::Member;
use super::{Group, Translation, order};
use crate::report::{Origin, Report};
use crate::xml::Element;
use planner::{NodeAvailability, State};
use std::collections::{BTreeMap, BTreeSet};

/// The longest chain of blocked members that is followed.
const CHAIN_MAX: usize = 16;

impl Group {
    /// Comments out the members from the position `first` on.
    pub(super) fn omit_members(&mut self, first: usize, why: &str, report: &mut Report) {
        let members = self.members.iter().zip(&mut self.section.children).skip(first);
        for (id, section) in members.filter(|(_, section)| !section.is_disabled) {
            section.is_disabled = true;
            self.stopped_members.push(crate::compare::without_instance_number(id).to_owned());
            report.lost(&section.origin(), format!("{why}, so it is commented out in the new file"));
        }
    }

    pub(super) fn has_omitted(&self, id: &str) -> bool {
        self.stopped_members.iter().any(|member| member == id)
    }
}

/// The dependent and the required ID of a mandatory constraint between two started resources.
fn requirement(constraint: &Element) -> Option<(&str, &str)> {
    match constraint.name.as_str() {
        "rsc_colocation" => (parse_score(constraint.text("score")) == Some(INFINITY)
            && ["", "Started"].contains(&constraint.text("rsc-role")))
        .then(|| (constraint.text("rsc"), constraint.text("with-rsc"))),
        "rsc_order" => order::is_start_requirement(constraint)
            .then(|| (constraint.text("then"), constraint.text("first"))),
        _ => None,
    }
}

impl<'c> Translation<'c> {
    /// Whether the configuration keeps a resource stopped. Call this after the locations have been translated.
    pub(super) fn cannot_run(&self, index: usize, id: &str) -> bool {
        let group = &self.groups[index];
        let has_no_node =
            !self.nodes.is_empty() && group.possible_nodes(&self.nodes, self.is_opt_in()).is_empty();
        !group.is_unmanaged && (group.is_forbidden || group.is_partly_stopped(id) || has_no_node)
    }

    /// Whether a group is healthy in the recorded state, on a node where it can stay.
    pub(super) fn stays_running(&self, index: usize) -> bool {
        let group = &self.groups[index];
        let owners = group.possible_nodes(&self.nodes, self.is_opt_in());
        self.state.iter().flat_map(|state| &state.nodes).any(|old| {
            let is_online = |id: &String| matches!(old.resources.get(id), Some((State::Online, _)));
            matches!(old.availability, NodeAvailability::Up | NodeAvailability::Paused)
                && owners.iter().any(|node| node.name == old.name)
                && group.members.iter().filter(|id| !group.has_omitted(id)).all(is_online)
        })
    }

    /// Whether the dependent resource of a constraint is commented out. The constraint must not affect its group then.
    pub(super) fn skips_constraint(&mut self, dependent: Member<'c>, origin: &Origin) -> bool {
        let is_omitted = self.groups[dependent.group].has_omitted(dependent.id);
        if is_omitted {
            let text =
                format!("omitted for `{}`, which is commented out; restore both together", dependent.id);
            self.report.differs(origin, text);
        }
        is_omitted
    }

    /// Omits the members that location constraints ban from every node.
    pub(super) fn omit_banned_members(&mut self, locations: &[&'c Element]) {
        let mut bans: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for location in locations.iter().filter(|location| location.peek("role").is_none()) {
            if parse_score(location.peek_text("score")) == Some(-INFINITY) {
                bans.entry(location.text("rsc")).or_default().insert(location.text("node"));
            }
        }
        for (id, nodes) in bans {
            if !self.nodes.is_empty() && self.nodes.iter().all(|node| nodes.contains(node.old_name.as_str()))
            {
                self.omit_member(
                    id,
                    "the resource, or one before it in its group, was banned from every node",
                );
            }
        }
    }

    /// Omits the members that require a resource that cannot run.
    pub(super) fn omit_blocked_members(&mut self, constraints: &[&'c Element]) {
        let requirements: Vec<_> = constraints.iter().copied().filter_map(requirement).collect();
        for _ in 0..CHAIN_MAX {
            let mut has_changed = false;
            for (dependent, required) in &requirements {
                let groups = self.by_id.get(*required).map(Vec::as_slice);
                if matches!(groups, Some([index]) if self.cannot_run(*index, required)) {
                    let why =
                        "the resource, or one before it in its group, required a resource that cannot run";
                    has_changed |= self.omit_member(dependent, why);
                }
            }
            if !has_changed {
                break;
            }
        }
    }

    /// Omits a member and those after it, unless it is the first of its group. Returns whether anything changed.
    fn omit_member(&mut self, id: &str, why: &str) -> bool {
        let Some([index]) = self.by_id.get(id).map(Vec::as_slice) else { return false };
        let group = &mut self.groups[*index];
        let position = group.members.iter().position(|member| member == id).unwrap_or(0);
        let is_omitted = position > 0 && !group.is_unmanaged && !group.is_forbidden && !group.has_omitted(id);
        if is_omitted {
            group.omit_members(position, why, self.report);
        }
        is_omitted
    }
}
