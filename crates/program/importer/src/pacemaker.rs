//! Translates a Pacemaker configuration. Each top-level resource, group or clone becomes a group.

mod attributes;
mod balance;
mod blocked;
mod cib;
mod cluster;
mod comparison;
mod cycles;
mod defaults;
mod fencing;
mod health;
mod implied;
mod load_balancer_probes;
mod location;
mod operations;
mod order;
mod primitive;
mod promotion;
mod relations;
mod resources;
mod rules;
mod status;
mod unique_clones;
mod unread;

pub use fencing::FenceFile;

use crate::compare::OldState;
use crate::draft::{Draft, Section, quoted_list};
use crate::limits;
use crate::report::{Origin, ParseError, Report};
use crate::xml::Element;
use cib::{Cib, INFINITY, Pairs, parse_score};
use std::collections::{BTreeMap, BTreeSet};

/// The results of a translation besides the cluster configuration.
#[derive(Default)]
pub(crate) struct Extras {
    pub(crate) state: Option<OldState>,
    pub(crate) fence_files: Vec<FenceFile>,
}

/// A relation to another group: its index, the name that is written for it, and the constraint.
type Link = (usize, String, Origin);

struct Node {
    old_name: String,
    name: String,
    /// The permanent attributes, with `#uname`, `#id` and `#kind`.
    attributes: BTreeMap<String, String>,
    /// The permanent attributes that belong into the file.
    exported: Vec<attributes::Attribute>,
    capacity: BTreeMap<String, u64>,
    section: Section,
}

#[derive(Default)]
struct Group {
    name: String,
    section: Section,
    /// The original IDs of its resources, in order.
    members: Vec<String>,
    clones: Option<Section>,
    /// `clone-max`, which may exceed the number of nodes.
    instances_max: Option<usize>,
    has_primaries: bool,
    /// Whether the primary stays where it is, regardless of the scores.
    keeps_primary: bool,
    /// The scores of the rules for the primary.
    primary_scores: Vec<(rules::Alternative, i64)>,
    /// The groups that the primary followed. In the new file, they follow the primary.
    primary_follows: Vec<usize>,
    /// The index of the node on which Pacemaker places the first of `primary_follows`.
    primary_node: Option<usize>,
    is_interleaved: bool,
    /// `interleave` of each clone that starts after this clone, with the order constraint.
    later_clones: Vec<(bool, Origin)>,
    /// Whether the group is one instance of a unique clone.
    is_split: bool,
    /// Whether the cluster neither starts nor stops the group.
    is_unmanaged: bool,
    /// The number of failures after which Pacemaker bans the group from a node.
    failures_max: i64,
    /// The scores by node index. In an opt-in cluster, a node without a score is not a possible owner.
    scores: BTreeMap<usize, i64>,
    /// The scores of the rules that are evaluated at run time, except those for the primary.
    attribute_scores: Vec<(rules::Alternative, i64)>,
    /// The indexes of the nodes with a negative score on which stickiness keeps the group running.
    tolerated_nodes: BTreeSet<usize>,
    /// The indexes of the nodes that win a tie.
    home_nodes: Vec<usize>,
    stickiness: i64,
    near: BTreeMap<String, (i64, Origin)>,
    rules: Vec<Section>,
    priority: i64,
    /// The groups in its `runs_with`.
    follows: Vec<Link>,
    /// The groups in its `prefer_after`.
    prefers_after: Vec<Link>,
    /// The groups that are alternatives in its `start_after`.
    waits_for_any: Vec<usize>,
    has_only_addresses: bool,
    /// `allow-unhealthy-nodes`.
    ignores_health: bool,
    /// The groups of its `never_with`.
    yields_to: Vec<usize>,
    /// Whether a rule bans the group from every node.
    is_forbidden: bool,
    /// The ids of the members that were stopped while the group ran.
    stopped_members: Vec<String>,
    /// `clone-min`.
    instances_min: usize,
    /// The groups that its `start_after` requires.
    waits_for: Vec<usize>,
    uses: BTreeMap<String, u64>,
}

struct Translation<'c> {
    root: &'c Element,
    configuration: &'c Element,
    /// The transient node attributes in the status.
    transient_attributes: Vec<&'c Element>,
    /// The status, once the resources have been translated.
    state: Option<OldState>,
    cib: Cib<'c>,
    report: &'c mut Report,
    properties: Pairs<'c>,
    resource_defaults: Pairs<'c>,
    cluster: Section,
    nodes: Vec<Node>,
    groups: Vec<Group>,
    /// The groups that each resource, template or tag ID refers to.
    by_id: BTreeMap<String, Vec<usize>>,
    /// The ids of fence resources and of their clones and groups.
    fences: BTreeSet<String>,
    fence_devices: Vec<fencing::Device<'c>>,
    /// The health attributes that the imported agents set.
    health_attributes: BTreeSet<String>,
    /// The IDs that other resources depend on through a constraint.
    needed_ids: BTreeSet<&'c str>,
    /// The node attributes that rules test.
    tested_attributes: BTreeSet<String>,
    /// The IDs of the primitives with an OCF agent.
    agent_ids: Vec<&'c str>,
    /// The `first` and `then` of each asymmetrical order, and whether it orders starts.
    one_way_orders: BTreeSet<(&'c str, &'c str, bool)>,
    /// The primitives below each id.
    primitives: BTreeMap<String, Vec<String>>,
    /// `failure-timeout` by primitive ID.
    failure_timeouts_ms: BTreeMap<String, u64>,
    /// The IDs of the primitives with `on_fail = "ignore"`.
    ignored_failures: BTreeSet<&'c str>,
    /// Primitives with the meta attribute `container`.
    contained: Vec<(&'c str, &'c Element)>,
    /// Whether a rule tests the node name, which is then written as a node attribute.
    needs_uname: bool,
    /// The size of the sections of all resources so far.
    resource_bytes: usize,
}

/// Translates `<cib>` or `<configuration>`.
pub(crate) fn translate(root: &Element, report: &mut Report) -> Result<(Draft, Extras), ParseError> {
    let configuration =
        root.children_named("configuration").next().or((root.name == "configuration").then_some(root));
    let configuration = configuration.ok_or(ParseError::new(
        root.line,
        "the XML has no <configuration> element; use `cibadmin -Q` to print the whole CIB",
    ))?;
    check_limits(configuration)?;
    let mut translation = Translation::new(root, configuration, report);
    translation.add_nodes(configuration);
    translation.add_properties();
    configuration.grandchildren("resources").try_for_each(|resource| translation.add_resource(resource))?;
    translation.add_other_sections(configuration);
    translation.state = translation.old_state();
    translation.add_constraints(configuration);
    translation.add_containers();
    translation.add_health_rules();
    translation.add_node_attributes();
    let extras =
        Extras { fence_files: translation.add_fencing(configuration), state: translation.state.clone() };
    translation.add_avoided_preferences();
    extras.state.iter().for_each(|state| translation.add_home_nodes(configuration, state));
    let draft = translation.into_draft();
    unread::report_unread(configuration, report);
    Ok((draft, extras))
}

/// Rejects more groups or resources than a cluster can have. Fence devices become neither.
fn check_limits(configuration: &Element) -> Result<(), ParseError> {
    let tops = || configuration.grandchildren("resources");
    let is_counted = |part: &&Element| part.name != "template" && part.peek("class") != Some("stonith");
    limits::check_groups(tops().filter(is_counted).map(|top| top.line))?;
    let primitives = tops().flat_map(Element::descendants).filter(|part| part.name == "primitive");
    limits::check_resources(primitives.filter(is_counted).map(|primitive| primitive.line))
}

impl<'c> Translation<'c> {
    fn new(root: &'c Element, configuration: &'c Element, report: &'c mut Report) -> Self {
        let cib = Cib::new(configuration);
        let properties =
            cib.pairs(configuration.children_named("crm_config"), "cluster_property_set", report);
        let mut defaults = |section| {
            cib.pairs_for(
                configuration.children_named(section),
                "meta_attributes",
                Some(defaults::Subject::default()),
                report,
            )
        };
        // This reports the sets whose rules cannot be evaluated. Each operation looks up its own defaults.
        defaults("op_defaults");
        let sets = root.grandchildren("status").flat_map(|node| node.grandchildren("transient_attributes"));
        Self {
            root,
            configuration,
            transient_attributes: sets.flat_map(|set| &set.children).collect(),
            state: None,
            properties,
            resource_defaults: defaults("rsc_defaults"),
            cluster: Section::new("[cluster]", &configuration.origin()),
            nodes: Vec::new(),
            groups: Vec::new(),
            by_id: BTreeMap::new(),
            fences: BTreeSet::new(),
            fence_devices: Vec::new(),
            health_attributes: BTreeSet::new(),
            needed_ids: unique_clones::needed_ids(configuration),
            tested_attributes: BTreeSet::new(),
            agent_ids: Vec::new(),
            one_way_orders: order::one_way_orders(configuration),
            primitives: BTreeMap::new(),
            failure_timeouts_ms: BTreeMap::new(),
            ignored_failures: BTreeSet::new(),
            contained: Vec::new(),
            needs_uname: false,
            resource_bytes: 0,
            cib,
            report,
        }
    }

    /// Whether Pacemaker stops a resource rather than violate the constraint. An unknown score counts as mandatory.
    fn is_mandatory(&self, constraint: &'c Element) -> bool {
        let parts = constraint.children.iter().map(|part| self.cib.resolve(part).unwrap_or(part));
        let scores = [constraint].into_iter().chain(parts).filter_map(|part| part.peek("score"));
        let scores: Vec<_> = scores.map(parse_score).collect();
        let are_finite = !scores.is_empty()
            && scores.iter().all(|score| score.is_some_and(|score| score.abs() < INFINITY));
        match constraint.name.as_str() {
            "rsc_order" => !order::is_optional(constraint),
            // A negative score bans a node, and in an opt-in cluster any other score admits one.
            "rsc_location" => {
                self.is_opt_in()
                    || scores.iter().any(|score| score.is_none_or(|score| score < 0))
                    || scores.is_empty()
            }
            _ => !are_finite,
        }
    }

    /// Whether a resource runs only on the nodes that a location constraint admits.
    fn is_opt_in(&self) -> bool {
        self.properties.flag("symmetric-cluster") == Some(false)
    }

    /// The translation of a colocation depends on the locations, and that of an order on both.
    fn add_constraints(&mut self, configuration: &'c Element) {
        let (locations, mut others): (Vec<_>, Vec<_>) = configuration
            .grandchildren("constraints")
            .partition(|constraint| constraint.name == "rsc_location");
        self.omit_banned_members(&locations);
        locations.into_iter().for_each(|constraint| self.add_constraint(constraint));
        self.tolerate_current_nodes();
        self.omit_blocked_members(&others);
        others.sort_by_key(|constraint| constraint.name == "rsc_order");
        others.into_iter().for_each(|constraint| self.add_constraint(constraint));
    }

    /// The indexes of the nodes on which a group runs in the recorded state.
    fn current_nodes(&self, group: &Group) -> Vec<usize> {
        let nodes = self.state.iter().flat_map(|state| &state.nodes);
        let running = nodes.filter(|old| group.members.iter().any(|id| old.resources.contains_key(id)));
        running.filter_map(|old| self.nodes.iter().position(|node| node.name == old.name)).collect()
    }

    fn add_constraint(&mut self, constraint: &'c Element) {
        let origin = constraint.origin();
        if self.is_mandatory(constraint) {
            self.report.mark_mandatory(&origin);
        }
        let added = match constraint.name.as_str() {
            _ if constraint.children_named("lifetime").next().is_some() => {
                Err("`lifetime` is not supported; use a rule with `until`".to_owned())
            }
            "rsc_location" => self.add_location(constraint),
            "rsc_colocation" => self.add_colocation(constraint),
            "rsc_order" => self.add_order(constraint),
            "rsc_ticket" => {
                Err("tickets are not supported; run one cluster across two sites with a witness instead"
                    .to_owned())
            }
            other => Err(format!("unknown constraint type <{other}>")),
        };
        match added {
            Ok(()) => self.report.same(&origin),
            Err(why) => {
                constraint.mark_omitted();
                self.report.no_equivalent(&origin, why);
            }
        }
    }

    /// Returns the groups that an ID in a constraint refers to. Reports an ID that was not imported.
    fn groups_of(&mut self, id: &str, origin: &Origin) -> Vec<usize> {
        let found = self.by_id.get(id).cloned().unwrap_or_default();
        match found.as_slice() {
            [] if self.fences.contains(id) => self
                .report
                .differs(origin, "fence devices are not placed or ordered: every node can use them"),
            [] => self.report.no_equivalent(origin, format!("`{id}` is referenced but was not imported")),
            [index] if self.groups[*index].has_omitted(id) => {}
            [index] if self.groups[*index].members.iter().skip(1).any(|member| member == id) => {
                self.report.differs(
                    origin,
                    format!(
                        "the constraint applies to the whole group {}, not only to `{id}` and later members",
                        self.groups[*index].name
                    ),
                );
            }
            _ => {}
        }
        found
    }

    fn into_draft(mut self) -> Draft {
        implied::add_stickiness_of_followers(&mut self.groups);
        self.add_interleaving();
        self.add_promotion_policies();
        cycles::add_colocations(&mut self.groups, self.report);
        cycles::add_optional_orders(&mut self.groups, self.report);
        implied::expand_colocation_chains(&mut self.groups);
        implied::lower_yielding_groups(&mut self.groups, self.report);
        let is_opt_in = self.is_opt_in();
        implied::forbid_unrunnable_groups(&mut self.groups, &self.nodes, is_opt_in, self.report);
        let groups: Vec<Section> =
            self.groups.into_iter().map(|group| group.into_section(&self.nodes, is_opt_in)).collect();
        for node in self.nodes.iter_mut().filter(|_| self.needs_uname) {
            node.section.insert(
                "attributes",
                rules::UNAME,
                crate::draft::quoted(&node.old_name),
                &node.section.origin(),
            );
        }
        let nodes = self.nodes.into_iter().map(|node| node.section);
        // The addresses remain OCF agents, which cannot be arbitrated.
        let without_quorum = model::desired::WithoutQuorum::Stop;
        Draft { sections: [self.cluster].into_iter().chain(nodes).chain(groups).collect(), without_quorum }
    }
}

impl Group {
    /// Adds a rule that bans the group, or only its primary, from every node.
    fn forbid(&mut self, only_primary: bool, why: &str) {
        if self.is_forbidden {
            return;
        }
        let mut rule = Section::new(&format!("[[group.rule]]  # {why}"), &self.section.origin());
        if only_primary {
            rule.set("primary", true);
        }
        rule.set_text("from", "2000-01-01");
        rule.set_text("then", "never");
        self.is_forbidden |= !only_primary;
        self.rules.push(rule);
    }

    /// Pacemaker runs nothing on a node whose scores add up to less than zero.
    fn is_possible_owner(&self, node: usize, is_opt_in: bool) -> bool {
        self.scores.get(&node).map_or(!is_opt_in, |score| *score >= 0) || self.tolerated_nodes.contains(&node)
    }

    fn possible_nodes<'n>(&self, nodes: &'n [Node], is_opt_in: bool) -> Vec<&'n Node> {
        (0..nodes.len())
            .filter(|node| self.is_possible_owner(*node, is_opt_in))
            .map(|node| &nodes[node])
            .collect()
    }

    /// Whether the member with this ID was stopped. For any other ID, whether any member of the group was stopped.
    fn is_partly_stopped(&self, id: &str) -> bool {
        let has = |ids: &[String]| ids.iter().any(|member| member == id);
        has(&self.stopped_members) || !self.stopped_members.is_empty() && !has(&self.members)
    }

    fn into_section(mut self, nodes: &[Node], is_opt_in: bool) -> Section {
        let origin = self.section.origin();
        let fails_back = if self.has_primaries && !self.is_split {
            !self.keeps_primary
        } else {
            self.stickiness < INFINITY
        };
        if fails_back {
            self.section.set_text("failback", "immediate");
        }
        if self.stickiness % INFINITY != 0 || fails_back && self.stickiness == INFINITY {
            self.section.set("stickiness", self.stickiness);
        }
        for node in &self.home_nodes {
            let score = self.scores.entry(*node).or_default();
            *score += i64::from(*score >= 0);
        }
        if self.priority != 0 {
            self.section.set("priority", self.priority);
        }
        let possible: Vec<&str> =
            self.possible_nodes(nodes, is_opt_in).iter().map(|node| node.name.as_str()).collect();
        if possible.is_empty() && (is_opt_in || !nodes.is_empty()) {
            self.forbid(false, "no node was allowed");
        } else if is_opt_in || possible.len() < nodes.len() {
            self.section.set("possible_owners", quoted_list(&possible));
        }
        for (index, score) in
            self.scores.iter().filter(|(node, score)| **score > 0 || self.tolerated_nodes.contains(node))
        {
            self.section.insert("scores", &nodes[*index].name, score.min(&INFINITY), &origin);
        }
        for (target, (score, origin)) in &self.near {
            self.section.insert("near", target, score, origin);
        }
        if let (Some(clones), Some(max)) = (&mut self.clones, self.instances_max) {
            clones.set("max", if possible.is_empty() { max } else { max.min(possible.len()) });
        }
        self.section.children.splice(..0, self.clones.into_iter().chain(self.rules));
        self.section
    }
}
