//! Translates order constraints.

use super::Translation;
use super::cib::{parse_flag, parse_score};
use super::relations::{MEMBERS_MAX, Member, Set};
use crate::draft::{quoted, quoted_list};
use crate::report::Origin;
use crate::xml::Element;
use std::collections::BTreeSet;

pub(super) const ACTIONS: [&str; 4] = ["start", "stop", "promote", "demote"];

/// The options of an order constraint.
#[derive(Clone, Copy)]
pub(super) struct Strength {
    is_mandatory: bool,
    /// Whether the opposite actions are ordered too, in reverse.
    is_symmetrical: bool,
}

impl Strength {
    pub(super) const MANDATORY: Self = Self { is_mandatory: true, is_symmetrical: true };
}

pub(super) fn is_optional(constraint: &Element) -> bool {
    match read_kind(constraint) {
        Some(kind) => kind == "optional",
        None => constraint.get_as("score", parse_score) == Some(0),
    }
}

fn read_kind(constraint: &Element) -> Option<&'static str> {
    constraint.get_keyword("kind", &["mandatory", "optional", "serialize"])
}

/// The actions of `first` and `then`; empty if they are not set.
fn read_actions(constraint: &Element) -> (&'static str, &'static str) {
    let first = constraint.get_keyword("first-action", &ACTIONS).unwrap_or_default();
    (first, constraint.get_keyword("then-action", &ACTIONS).unwrap_or(first))
}

fn is_symmetrical(constraint: &Element) -> bool {
    constraint.get_as("symmetrical", parse_flag) != Some(false)
}

fn is_start(action: &str) -> bool {
    ["", "start", "promote"].contains(&action)
}

/// Whether `then` runs only while `first` does.
pub(super) fn is_start_requirement(constraint: &Element) -> bool {
    let (first, then) = read_actions(constraint);
    is_start(first)
        && ["", "start"].contains(&then)
        && is_symmetrical(constraint)
        && !is_optional(constraint)
        && read_kind(constraint) != Some("serialize")
}

/// Returns the `first` and `then` of each asymmetrical order, and whether it orders starts.
pub(super) fn one_way_orders(configuration: &Element) -> BTreeSet<(&str, &str, bool)> {
    let orders =
        configuration.grandchildren("constraints").filter(|constraint| constraint.name == "rsc_order");
    orders
        .filter(|order| !is_symmetrical(order))
        .map(|order| (order.text("first"), order.text("then"), is_start(read_actions(order).0)))
        .collect()
}

impl<'c> Translation<'c> {
    pub(super) fn add_order(&mut self, constraint: &'c Element) -> Result<(), String> {
        let origin = constraint.origin();
        let (first, then) = read_actions(constraint);
        let ends = [(constraint.text("first"), first), (constraint.text("then"), then)];
        let sets = self.sets(constraint, ends, "action")?;
        if read_kind(constraint) == Some("serialize") {
            let members = sets.iter().flat_map(|set| &set.members);
            let names: Vec<_> = members.map(|member| self.target_name(*member, false)).collect();
            self.cluster.push("one_at_a_time", quoted_list(&names), &origin);
            return Ok(());
        }
        let strength =
            Strength { is_mandatory: !is_optional(constraint), is_symmetrical: is_symmetrical(constraint) };
        for pair in sets.iter().filter(|set| set.is_sequential).flat_map(|set| set.members.windows(2)) {
            self.order(pair[0], pair[1], strength, &origin);
        }
        sets.windows(2).for_each(|pair| self.order_sets(&pair[0], &pair[1], strength, &origin));
        if constraint.get_as("require-all", parse_flag) == Some(false) {
            // One instance of the first clone, on any node, is sufficient.
            for first in &sets[0].members {
                let later = self.groups[first.group].later_clones.iter_mut();
                later
                    .filter(|(_, order)| *order == origin)
                    .for_each(|(is_interleaved, _)| *is_interleaved = false);
            }
        }
        Ok(())
    }

    /// In Pacemaker the later clone of an order decides about interleaving, and in Steadfast the earlier one.
    pub(super) fn add_interleaving(&mut self) {
        for group in &mut self.groups {
            let Some(clones) = &mut group.clones else { continue };
            let wanted: BTreeSet<bool> =
                group.later_clones.iter().map(|(is_interleaved, _)| *is_interleaved).collect();
            let is_interleaved =
                if wanted.len() == 1 { wanted.contains(&true) } else { group.is_interleaved };
            if is_interleaved {
                clones.set("interleave", true);
            }
            for (_, origin) in group.later_clones.iter().filter(|(wanted, _)| *wanted != is_interleaved) {
                self.report.differs(
                    origin,
                    "`interleave` of the earlier clone applies, not that of the later clone",
                );
            }
        }
    }

    fn order_sets(&mut self, earlier: &Set<'c>, later: &Set<'c>, strength: Strength, origin: &Origin) {
        let count = |set: &Set<'_>| if set.is_sequential { 1 } else { MEMBERS_MAX };
        for then in later.members.iter().take(count(later)) {
            if earlier.requires_all || !strength.is_mandatory || earlier.members.len() < 2 {
                for first in earlier.members.iter().rev().take(count(earlier)) {
                    self.order(*first, *then, strength, origin);
                }
            } else {
                earlier.members.iter().for_each(|first| self.report_required_member(*first, origin));
                let choice: Vec<_> = earlier
                    .members
                    .iter()
                    .map(|member| self.target_name(*member, member.qualifier == "promote"))
                    .collect();
                let group = &mut self.groups[then.group];
                group.section.push("start_after", quoted_list(&choice), origin);
                group.waits_for_any.extend(earlier.members.iter().map(|member| member.group));
            }
        }
    }

    pub(super) fn order(&mut self, first: Member<'c>, then: Member<'c>, strength: Strength, origin: &Origin) {
        if !strength.is_symmetrical && self.is_stop_after_demotion(first, then) {
            if !self.groups[then.group].has_only_addresses {
                let text =
                    "only addresses stay until the demotion is over; the other resources stop before it";
                self.report.differs(origin, text);
            }
            return;
        }
        let (first, then) = match (is_start(first.qualifier), is_start(then.qualifier)) {
            (true, true) => (first, then),
            (false, false) => (then, first),
            _ => {
                let text = "a start cannot wait for a stop, or a stop for a start; see `never_with`";
                return self.report.no_equivalent(origin, text);
            }
        };
        if self.skips_constraint(then, origin) {
            return;
        }
        if first.group == then.group {
            return self.order_within_group(first, then, origin);
        }
        // An asymmetrical order does not stop a running resource, and one of stops does not prevent a start.
        if strength.is_mandatory
            && !strength.is_symmetrical
            && self.cannot_run(first.group, first.id)
            && (!is_start(then.qualifier) || self.stays_running(then.group))
        {
            let text = format!(
                "the order is optional now, because `start_after` would stop `{}` while `{}` cannot run",
                then.id, first.id
            );
            self.report.no_equivalent(origin, text);
            return self.order_starts(first, then, false, origin);
        }
        if !strength.is_symmetrical && !self.has_both_directions(first, then) {
            let effect = if strength.is_mandatory { "stops with" } else { "is stopped before" };
            self.report.differs(
                origin,
                format!("the order is symmetrical now: the later group {effect} the earlier one"),
            );
        }
        self.order_starts(first, then, strength.is_mandatory, origin);
    }

    /// Whether a group that runs with a primary is to stop after the demotion. For addresses, `runs_with` implies that.
    fn is_stop_after_demotion(&self, first: Member<'c>, then: Member<'c>) -> bool {
        let primary = self.target_name(first, true);
        (first.qualifier, then.qualifier) == ("demote", "stop")
            && self.groups[first.group].has_primaries
            && self.groups[then.group].follows.iter().any(|(_, target, _)| *target == primary)
    }

    /// Whether asymmetrical orders define both the start and the stop sequence of two resources.
    fn has_both_directions(&self, first: Member<'c>, then: Member<'c>) -> bool {
        let has = |first: Member<'c>, then: Member<'c>, is_start| {
            self.one_way_orders.contains(&(first.id, then.id, is_start))
        };
        let follows = self.groups[then.group].follows.iter().any(|(followed, ..)| *followed == first.group);
        has(first, then, true) && (has(then, first, false) || follows && has(first, then, false))
    }

    fn order_within_group(&mut self, first: Member<'c>, then: Member<'c>, origin: &Origin) {
        let position =
            |member: Member<'_>| self.groups[member.group].members.iter().position(|id| id == member.id);
        if position(first).zip(position(then)).is_some_and(|(first, then)| first > then) {
            self.report.no_equivalent(origin, "the order contradicts that of the group; change `depends_on`");
        } else {
            self.report.differs(
                origin,
                "both resources are in one group, where `depends_on` sets the order; check it",
            );
        }
    }

    fn order_starts(&mut self, first: Member<'c>, then: Member<'c>, is_mandatory: bool, origin: &Origin) {
        let [is_after_promotion, is_promotion] = [first, then].map(|member| {
            ["promote", "demote"].contains(&member.qualifier) && self.groups[member.group].has_primaries
        });
        if is_promotion && is_mandatory && self.cannot_run(first.group, first.id) {
            self.groups[then.group].forbid(true, "the promotion waited for a resource that cannot run");
        }
        if is_promotion {
            self.report.no_equivalent(
                origin,
                "a promotion cannot wait for another group; only the starts are ordered",
            );
        }
        if is_mandatory
            && !is_promotion
            && [first, then].iter().all(|member| self.groups[member.group].clones.is_some())
        {
            // With `clone-min`, the number of instances counts, wherever they run.
            let is_interleaved =
                self.groups[then.group].is_interleaved && self.groups[first.group].instances_min == 0;
            self.groups[first.group].later_clones.push((is_interleaved, origin.clone()));
        }
        if is_promotion || !is_mandatory {
            let target = self.target_name(first, false);
            return self.groups[then.group].prefers_after.push((first.group, target, origin.clone()));
        }
        let target = self.target_name(first, is_after_promotion);
        self.forbid_if_stopped(then.group, first, origin);
        self.report_required_member(first, origin);
        self.groups[then.group].waits_for.push(first.group);
        self.groups[then.group].section.push("start_after", quoted(&target), origin);
    }
}
