//! Splits a clone with several instances per node into one group for each instance.
//!
//! A node runs at most one instance of a Steadfast clone. Separate groups can share a node, and a capacity enforces
//! `clone-node-max`. In a promotable clone, `promoted-max` of these groups have a primary.

use super::primitive::Primitive;
use super::{Group, Translation};
use crate::draft::Section;
use crate::words::valid_name;
use crate::xml::Element;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The largest clone that is split. Each instance repeats all resources in the file.
const INSTANCES_MAX: u64 = 100;

/// An instance that becomes a group.
#[derive(Clone, Copy)]
pub(super) struct CloneInstance {
    /// The instance number, starting at 0.
    pub(super) number: u64,
    count: u64,
    per_node: u64,
    /// `promoted-max`; 0 unless the clone is promotable.
    primaries: u64,
    can_be_promoted: bool,
}

/// The name of the capacity that enforces `promoted-node-max`.
fn primary_capacity(top: &Element) -> String {
    valid_name(&format!("primary-{}", top.text("id")))
}

impl CloneInstance {
    /// Makes a group an instance of the clone `top`.
    pub(super) fn configure(self, group: &mut Group, top: &Element) {
        group.is_split = true;
        group.uses.insert(valid_name(top.text("id")), 1);
        if self.can_be_promoted {
            let mut clones = Section::new("[group.clones]", &group.section.origin());
            clones.set("primaries", 1);
            (group.clones, group.instances_max, group.has_primaries) = (Some(clones), Some(1), true);
            group.uses.insert(primary_capacity(top), 1);
            // After the loss of its node, it displaces an instance that cannot be promoted.
            group.priority += 1;
        }
    }

    /// Adds the meta attributes from which an agent learns its instance number.
    pub(super) fn add_parameters(self, parameters: &mut Section) {
        for (name, value) in
            [("clone", self.number), ("clone_max", self.count), ("clone_node_max", self.per_node)]
        {
            parameters.set_text(&format!("CRM_meta_{name}"), &value.to_string());
        }
        parameters.set_text("CRM_meta_globally_unique", "true");
        for name in
            ["CRM_meta_promoted_max", "CRM_meta_master_max"].into_iter().filter(|_| self.primaries > 0)
        {
            parameters.set_text(name, &self.primaries.to_string());
        }
    }
}

/// The IDs that a constraint may require. Any instance of a clone satisfies it, which separate groups cannot express.
pub(super) fn needed_ids(configuration: &Element) -> BTreeSet<&str> {
    let constraints = || {
        let all = configuration.grandchildren("constraints");
        all.filter(|constraint| constraint.name != "rsc_order" || !super::order::is_optional(constraint))
    };
    let plain = constraints()
        .flat_map(|constraint| [constraint.peek_text("with-rsc"), constraint.peek_text("first")]);
    let relations = constraints().filter(|constraint| constraint.name != "rsc_location");
    let in_sets = relations.flat_map(|constraint| constraint.grandchildren("resource_set"));
    let in_tags = configuration.grandchildren("tags").flat_map(|tag| &tag.children);
    plain.chain(in_sets.chain(in_tags).map(|reference| reference.text("id"))).collect()
}

impl<'c> Translation<'c> {
    /// Returns the instances of a clone that is to be split, and gives the nodes its capacity. `ids` are those of the
    /// clone and its parts.
    pub(super) fn split_clone(
        &mut self,
        top: &'c Element,
        primitives: &[Primitive<'c>],
        ids: &[&str],
    ) -> Vec<CloneInstance> {
        if ["primitive", "group"].contains(&top.name.as_str()) {
            return Vec::new();
        }
        let meta =
            self.cib.pairs([top], "meta_attributes", self.report).with_defaults(&self.resource_defaults);
        let number = |name: &str| meta.get_as(name, |text| text.parse::<u64>().ok());
        let (count, per_node) =
            (number("clone-max").unwrap_or(self.nodes.len() as u64), number("clone-node-max").unwrap_or(1));
        let is_promotable = top.name != "clone" || meta.flag("promotable") == Some(true);
        let is_split = per_node > 1
            && (2..=INSTANCES_MAX).contains(&count)
            && !(is_promotable && self.depends_on_others(ids))
            && meta.flag("globally-unique") != Some(false)
            && !self.nodes.is_empty()
            && !primitives
                .iter()
                .any(|primitive| primitive.is_address() || !primitive.kind.starts_with("ocf:"))
            && !ids.iter().any(|id| self.needed_ids.contains(id));
        let origin = top.origin();
        if !is_split {
            if meta.flag("globally-unique") == Some(true) || per_node > 1 {
                let text = "instances are identical, and a node runs one at most, regardless of `globally-unique` and \
                            `clone-node-max`; use separate groups if they differ";
                self.report.differs(&origin, text);
            }
            return Vec::new();
        }
        self.report.differs(
            &origin,
            "each instance is a separate group, and a capacity limits their number on a node; instances get no \
             notifications, and running ones are not rebalanced",
        );
        self.add_capacity(top, &valid_name(top.text("id")), per_node);
        let primaries = if is_promotable { number("promoted-max").unwrap_or(1) } else { 0 };
        let instance = |number| CloneInstance { number, count, per_node, primaries, can_be_promoted: false };
        let mut instances: Vec<_> = (0..count).map(instance).collect();
        if primaries > 0 {
            self.choose_promotable(top, primitives, number("promoted-node-max").unwrap_or(1), &mut instances);
        }
        instances
    }

    /// Whether a colocation or an order makes one of these IDs depend on another resource.
    fn depends_on_others(&self, ids: &[&str]) -> bool {
        let constraints = self.configuration.grandchildren("constraints");
        let mut relations = constraints.filter(|constraint| constraint.name != "rsc_location");
        relations.any(|constraint| ["rsc", "then"].iter().any(|key| ids.contains(&constraint.peek_text(key))))
    }

    fn add_capacity(&mut self, top: &Element, name: &str, amount: u64) {
        for node in &mut self.nodes {
            node.section.insert("capacity", name, amount, &top.origin());
            node.capacity.insert(name.to_owned(), amount);
        }
    }

    /// Marks the current primaries as promotable, and then the instances with the highest promotion scores.
    fn choose_promotable(
        &mut self,
        top: &Element,
        primitives: &[Primitive<'c>],
        per_node: u64,
        instances: &mut [CloneInstance],
    ) {
        let id = primitives.first().map_or("", |primitive| primitive.id);
        let ids: Vec<_> = instances.iter().map(|instance| format!("{id}:{}", instance.number)).collect();
        let state = self.read_status(&ids.iter().map(String::as_str).collect());
        let nodes = state.map(|state| state.nodes).unwrap_or_default();
        let rank = |(index, id): (usize, &String)| {
            let node = nodes.iter().position(|node| node.resources.contains_key(id));
            let is_primary = node.is_some_and(|node| nodes[node].resources[id].1);
            let score = nodes.iter().filter_map(|node| node.promotion_score(std::slice::from_ref(id))).max();
            (Reverse((is_primary, score)), index, node)
        };
        let mut ranked: Vec<_> = ids.iter().enumerate().map(rank).collect();
        ranked.sort_unstable();
        // Prefer instances that need not move to satisfy `promoted-node-max`.
        let mut counts = vec![0; nodes.len()];
        let (staying, moving): (Vec<_>, Vec<_>) = ranked.into_iter().partition(|(.., node)| {
            node.is_none_or(|node| {
                counts[node] += 1;
                counts[node] <= per_node
            })
        });
        let places = 0..per_node.saturating_mul(self.nodes.len() as u64);
        for (place, (_, index, _)) in places.zip(staying.into_iter().chain(moving)) {
            instances[index].can_be_promoted = place < instances[index].primaries;
        }
        self.add_capacity(top, &primary_capacity(top), per_node);
        self.report.differs(
            &top.origin(),
            "only the instances with `primaries` are promoted; after a failure they move, and no other instance takes \
             their role",
        );
    }
}
