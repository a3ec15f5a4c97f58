//! Preserves Pacemaker's choice between nodes with equal scores.
//!
//! Pacemaker assigns resources in the order of their priority and position, each to the best node with the fewest
//! resources so far. Fence devices, group members and clone instances all count. Without stickiness it also moves running
//! resources to restore that distribution. The planner counts groups and never rebalances, so the node that Pacemaker
//! chooses in the recorded state gets one more point. A single point decides ties only.
//!
//! A `placement-strategy` changes both the order of the resources and the choice among equal nodes.

use super::cib::{INFINITY, add_scores, parse_score};
use super::rules::{Alternative, expand_rule};
use super::{Group, Translation};
use crate::compare::{OldNode, OldState};
use crate::xml::Element;
use planner::NodeAvailability;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The longest chain of colocations that is followed.
const CHAIN_MAX: usize = 16;

/// The score of each eligible node, by its index in [`OldState::nodes`].
type Scores = BTreeMap<usize, i64>;

/// Amounts of capacity by name.
type Amounts = BTreeMap<String, u64>;

/// A group or a fence resource that needs nodes.
struct Request {
    scores: Scores,
    /// The nodes on which it runs now.
    current: BTreeSet<usize>,
    /// The number of primitives in an instance.
    size: usize,
    /// The number of instances; `None` unless it is a clone.
    instances: Option<usize>,
    /// The capacity that an instance consumes.
    uses: Amounts,
}

struct Assignment<'a> {
    translation: &'a Translation<'a>,
    nodes: &'a [OldNode],
    /// The number of primitives assigned to each node.
    load: Vec<usize>,
    /// The remaining capacity of each node.
    free: Vec<Amounts>,
    /// The nodes of each group whose assignment has begun.
    chosen: BTreeMap<usize, Vec<usize>>,
    /// The groups that follow each group.
    followers: BTreeMap<usize, Vec<usize>>,
    /// The groups that avoid or prefer each group, with the score, unless the file already has their influence.
    dependents: BTreeMap<usize, Vec<(usize, i64)>>,
    /// The groups for which a chosen node has the same score as another node.
    tied: BTreeSet<usize>,
}

impl<'c> Translation<'c> {
    /// Sets `home_nodes` of the groups that Pacemaker places by the number of resources on each node.
    pub(super) fn add_home_nodes(&mut self, configuration: &'c Element, state: &OldState) {
        let (chosen, tied) = Assignment::new(self, &state.nodes).run(configuration);
        for group in &mut self.groups {
            let node = group.primary_follows.first().and_then(|followed| chosen.get(followed)?.first());
            group.primary_node = node
                .and_then(|node| self.nodes.iter().position(|known| known.name == state.nodes[*node].name));
        }
        for (index, nodes) in chosen.into_iter().filter(|(index, _)| tied.contains(index)) {
            let group = &mut self.groups[index];
            let names: Vec<_> = nodes.iter().map(|node| state.nodes[*node].name.as_str()).collect();
            let text = format!(
                "Pacemaker chose among equal nodes by their load; the score of {} is raised by 1 to \
                 keep that choice, and groups are not rebalanced otherwise",
                names.join(", ")
            );
            self.report.differs(&group.section.origin(), text);
            group.home_nodes = (0..self.nodes.len())
                .filter(|node| names.contains(&self.nodes[*node].name.as_str()))
                .collect();
        }
    }
}

/// The groups in the `near` of a group, with their scores.
fn affinities(translation: &Translation<'_>, group: &Group) -> Vec<(usize, i64)> {
    let index = |name: &str| translation.groups.iter().position(|other| other.name == name);
    group.near.iter().filter_map(|(name, (score, _))| Some((index(name)?, *score))).collect()
}

/// Keeps the nodes that are suitable, unless none is.
fn retain_if_any(scores: &mut Scores, is_suitable: impl Fn(usize) -> bool) {
    if scores.keys().any(|node| is_suitable(*node)) {
        scores.retain(|node, _| is_suitable(*node));
    }
}

impl<'a> Assignment<'a> {
    fn new(translation: &'a Translation<'a>, nodes: &'a [OldNode]) -> Self {
        let mut followers: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        let mut dependents: BTreeMap<usize, Vec<(usize, i64)>> = BTreeMap::new();
        for (index, group) in translation.groups.iter().enumerate().filter(|(_, group)| !group.is_forbidden) {
            group
                .follows
                .iter()
                .for_each(|(followed, ..)| followers.entry(*followed).or_default().push(index));
            let avoided = group.yields_to.iter().filter(|_| !group.has_fixed_influence());
            for (other, score) in
                avoided.map(|other| (*other, -INFINITY)).chain(affinities(translation, group))
            {
                dependents.entry(other).or_default().push((index, score));
            }
        }
        let capacity = |old: &OldNode| {
            let node = translation.nodes.iter().find(|node| node.name == old.name);
            node.map(|node| node.capacity.clone()).unwrap_or_default()
        };
        let (load, free) = (vec![0; nodes.len()], nodes.iter().map(capacity).collect());
        Self {
            translation,
            nodes,
            load,
            free,
            chosen: BTreeMap::new(),
            followers,
            dependents,
            tied: BTreeSet::new(),
        }
    }

    /// Assigns all resources. Returns the nodes of each group, and the groups that had a tie.
    fn run(mut self, configuration: &'a Element) -> (BTreeMap<usize, Vec<usize>>, BTreeSet<usize>) {
        let translation = self.translation;
        let groups_of = |top: &Element| translation.by_id.get(top.text("id")).into_iter().flatten().copied();
        let tops = configuration.grandchildren("resources").filter(|top| top.name != "template");
        let mut tops: Vec<_> = tops.collect();
        tops.sort_by_cached_key(|top| {
            let first = groups_of(top).next();
            let precedence = first.filter(|_| translation.counts_utilization()).map(|ix| self.precedence(ix));
            Reverse((first.map_or(0, |ix| translation.groups[ix].priority), precedence))
        });
        for top in tops {
            if translation.fences.contains(top.text("id")) {
                self.choose(&self.fence_request(top, configuration));
            }
            groups_of(top).for_each(|index| self.assign(index, 0));
        }
        (self.chosen, self.tied)
    }

    /// With a `placement-strategy`, the score on the current node and then those on all nodes order equal priorities.
    fn precedence(&self, index: usize) -> (Option<i64>, Vec<Option<i64>>) {
        let scores = self.combined_scores(index);
        let current = self.current_nodes(&self.translation.groups[index].members);
        let score = |node: usize| scores.get(&node).copied();
        (current.first().copied().and_then(score), (0..self.nodes.len()).map(score).collect())
    }

    /// Assigns a group, after the groups that it is colocated with.
    fn assign(&mut self, index: usize, depth: usize) {
        if depth > CHAIN_MAX || self.chosen.contains_key(&index) {
            return;
        }
        self.chosen.insert(index, Vec::new());
        let groups = &self.translation.groups;
        let group = &groups[index];
        // Unmanaged groups, and those on a node in maintenance mode, stay as they are.
        let current = self.current_nodes(&group.members);
        let is_paused = |node: &usize| self.nodes[*node].availability == NodeAvailability::Paused;
        if group.is_unmanaged || group.clones.is_none() && current.iter().any(is_paused) {
            let scores = current.iter().map(|node| (*node, 0)).collect();
            let (size, instances, uses) = (group.members.len(), Some(current.len()), group.uses.clone());
            let nodes = self.choose(&Request { scores, current, size, instances, uses });
            self.chosen.insert(index, nodes);
            return;
        }
        let planned = self.colocated_scores(index, depth);
        let mut scores = planned.clone();
        self.add_influences(index, &mut scores);
        self.exclude_full_nodes(index, &mut scores);
        let nodes = self.choose(&Request {
            scores,
            current: current.clone(),
            size: group.members.len() - group.stopped_members.len(),
            instances: group.clones.as_ref().map(|_| group.instances_max.unwrap_or(self.nodes.len())),
            uses: group.uses.clone(),
        });
        let last = nodes.last().and_then(|node| planned.get(node));
        let is_tied = planned.iter().any(|(node, score)| !nodes.contains(node) && Some(score) == last);
        // Pacemaker starts a group where its followers already run. The planner does not consider that.
        let joins_follower = current.is_empty()
            && self.all_followers(index).into_iter().any(|follower| {
                nodes.iter().any(|node| self.current_nodes(&groups[follower].members).contains(node))
            });
        // The planner chooses the primary, and the scores of its followers would influence that choice.
        if (is_tied || joins_follower)
            && !group.follows.iter().any(|(other, ..)| groups[*other].has_primaries)
        {
            self.tied.insert(index);
        }
        self.chosen.insert(index, nodes);
    }

    /// Assigns the groups that a group is colocated with, and returns its resulting scores.
    fn colocated_scores(&mut self, index: usize, depth: usize) -> Scores {
        let translation = self.translation;
        let (groups, group) = (&translation.groups, &translation.groups[index]);
        let mut scores = self.combined_scores(index);
        let (reversed, follows): (Vec<_>, Vec<_>) =
            group.follows.iter().partition(|(other, ..)| groups[*other].primary_follows.contains(&index));
        for (clone, ..) in reversed {
            let theirs = self.own_scores(&groups[*clone]);
            retain_if_any(&mut scores, |node| theirs.contains_key(&node));
        }
        let avoided = group.yields_to.iter().map(|other| (*other, -INFINITY));
        let mandatory = follows.iter().map(|(other, ..)| (*other, INFINITY)).chain(avoided);
        for (other, score) in mandatory.chain(affinities(translation, group)) {
            self.assign(other, depth + 1);
            let is_there = |node: &usize| self.chosen.get(&other).is_some_and(|nodes| nodes.contains(node));
            if score.abs() == INFINITY {
                scores.retain(|node, _| is_there(node) == (score > 0));
            } else {
                scores.iter_mut().filter(|(node, _)| is_there(node)).for_each(|(_, sum)| *sum += score);
            }
        }
        for (other, ..) in follows.iter().filter(|(other, target, _)| *target != groups[*other].name) {
            let primary = self.likely_primary(&groups[*other], &scores);
            scores.retain(|node, _| Some(*node) == primary);
        }
        scores
    }

    /// Adds the scores of the groups that avoid or prefer a group, in proportion to the score of the colocation.
    fn add_influences(&self, index: usize, scores: &mut Scores) {
        let groups = &self.translation.groups;
        let dependents = self.dependents.get(&index).filter(|_| groups[index].clones.is_none());
        for (dependent, weight) in dependents.into_iter().flatten() {
            for (node, score) in self.combined_scores(*dependent) {
                let product = score * weight;
                let share = product.signum() * (product.abs() / INFINITY).max(1);
                scores.entry(node).and_modify(|sum| *sum += share);
            }
        }
    }

    /// Excludes the nodes without capacity for a group, and if possible those without capacity for its followers too.
    fn exclude_full_nodes(&self, index: usize, scores: &mut Scores) {
        let groups = &self.translation.groups;
        let fits = |node: usize, uses: &Amounts| {
            uses.iter().all(|(name, amount)| self.free[node].get(name).is_none_or(|free| amount <= free))
        };
        let mut uses = groups[index].uses.clone();
        scores.retain(|node, _| fits(*node, &uses));
        for (name, amount) in
            self.all_followers(index).into_iter().flat_map(|follower| &groups[follower].uses)
        {
            *uses.entry(name.clone()).or_default() += amount;
        }
        retain_if_any(scores, |node| fits(node, &uses));
    }

    /// Returns the best nodes, the best first, and adds the resources to their load.
    fn choose(&mut self, request: &Request) -> Vec<usize> {
        let strategy = self.translation.properties.get("placement-strategy");
        let mut ranked: Vec<usize> = request.scores.keys().copied().collect();
        ranked.sort_by_cached_key(|node| {
            let (score, is_current) = (request.scores[node], request.current.contains(node));
            // With a positive score, the current node wins a tie regardless of its load.
            let stays = is_current && (score > 0 || request.instances.is_some());
            let room =
                if strategy == Some("balanced") { self.capacity_rank(*node, &request.scores) } else { 0 };
            let load = if strategy == Some("minimal") { 0 } else { self.load[*node] };
            (Reverse(score), !stays, Reverse(room), load, !is_current, &self.nodes[*node].old_name)
        });
        ranked.truncate(request.instances.unwrap_or(1));
        for node in &ranked {
            self.load[*node] += request.size;
            for (name, amount) in &request.uses {
                self.free[*node].entry(name.clone()).and_modify(|free| *free = free.saturating_sub(*amount));
            }
        }
        ranked
    }

    /// The number of candidates with less free capacity than a node. Of two nodes, the one that leads in more kinds of
    /// capacity has more.
    fn capacity_rank(&self, node: usize, candidates: &Scores) -> usize {
        let leads = |a: usize, b: usize| {
            self.free[a].iter().filter(|(name, free)| *free > self.free[b].get(*name).unwrap_or(&0)).count()
        };
        candidates.keys().filter(|other| leads(node, **other) > leads(**other, node)).count()
    }

    /// The candidate that has the primary of a clone, or else the highest promotion score.
    fn likely_primary(&self, clone: &Group, candidates: &Scores) -> Option<usize> {
        let rank = |index: &usize| {
            let node = &self.nodes[*index];
            let is_primary =
                clone.members.iter().any(|id| node.resources.get(id).is_some_and(|(_, role)| *role));
            let score = node.promotion_score(&clone.members).filter(|score| *score >= 0);
            (is_primary || score.is_some()).then_some((is_primary, score, Reverse(*index)))
        };
        candidates.keys().filter_map(rank).max().map(|(.., Reverse(index))| index)
    }

    fn current_nodes(&self, ids: &[String]) -> BTreeSet<usize> {
        let runs = |node: &usize| ids.iter().any(|id| self.nodes[*node].resources.contains_key(id));
        (0..self.nodes.len()).filter(runs).collect()
    }

    /// The groups that move with a group, directly or through others. None moves with an instance of a clone.
    fn all_followers(&self, index: usize) -> Vec<usize> {
        let (mut all, mut seen) = (Vec::new(), BTreeSet::from([index]));
        let mut left = Vec::from_iter(self.translation.groups[index].clones.is_none().then_some(index));
        while let Some(followed) = left.pop().filter(|_| seen.len() <= CHAIN_MAX) {
            for follower in self.followers.get(&followed).into_iter().flatten().filter(|ix| seen.insert(**ix))
            {
                all.push(*follower);
                left.push(*follower);
            }
        }
        all
    }

    /// The scores of a group plus those of its followers, unless no node suits a follower.
    fn combined_scores(&self, index: usize) -> Scores {
        let groups = &self.translation.groups;
        let mut scores = self.own_scores(&groups[index]);
        for follower in self.all_followers(index) {
            let theirs = self.own_scores(&groups[follower]);
            let sum = |(node, score): (&usize, &i64)| Some((*node, add_scores(*score, *theirs.get(node)?)));
            let both: Scores = scores.iter().filter_map(sum).collect();
            if !both.is_empty() {
                scores = both;
            }
        }
        scores
    }

    fn own_scores(&self, group: &Group) -> Scores {
        let translation = self.translation;
        let default = (!translation.is_opt_in()).then_some(0);
        let configured = |node: &OldNode| {
            let index = translation.nodes.iter().position(|known| known.name == node.name)?;
            let has_failed = group.members.iter().any(|id| node.has_banned(id, group.failures_max));
            group.scores.get(&index).copied().or(default).filter(|_| !group.is_forbidden && !has_failed)
        };
        self.scores(
            configured,
            &group.attribute_scores,
            group.stickiness,
            &self.current_nodes(&group.members),
        )
    }

    /// Adds the matching rules and the stickiness to the `configured` score of each available node.
    fn scores(
        &self,
        configured: impl Fn(&OldNode) -> Option<i64>,
        rules: &[(Alternative, i64)],
        stickiness: i64,
        current: &BTreeSet<usize>,
    ) -> Scores {
        let up = self.nodes.iter().enumerate().filter(|(_, node)| node.availability == NodeAvailability::Up);
        let score = |(index, node): (usize, &OldNode)| {
            let matching =
                rules.iter().filter(|(rule, _)| rule.time.is_empty() && rule.holds_for(&node.attributes));
            let extra =
                matching.map(|(_, score)| *score).chain(current.contains(&index).then_some(stickiness));
            Some((index, extra.fold(configured(node)?, add_scores))).filter(|(_, score)| *score >= 0)
        };
        up.filter_map(score).collect()
    }

    /// Fence resources are not imported as groups, but they are load in Pacemaker.
    fn fence_request(&self, top: &'a Element, configuration: &'a Element) -> Request {
        let translation = self.translation;
        let (mut ids, mut left) = (Vec::new(), vec![top]);
        while let Some(element) = left.pop() {
            ids.extend((element.name == "primitive").then(|| element.text("id").to_owned()));
            left.extend(&element.children);
        }
        let mut rules = Vec::new();
        let locations = configuration.grandchildren("constraints").filter(|part| part.name == "rsc_location");
        for location in locations.filter(|location| location.get("rsc") == top.get("id")) {
            let node = location.get("node").map(|node| Alternative::of_attribute("#uname", node));
            rules.extend(node.zip(parse_score(location.text("score"))));
            for rule in location.children_named("rule") {
                let any_of = expand_rule(translation, rule, &mut Vec::new()).unwrap_or_default();
                let score = parse_score(rule.text("score")).unwrap_or(0);
                rules.extend(any_of.into_iter().map(|alternative| (alternative, score)));
            }
        }
        let meta = translation.cib.pairs([top], "meta_attributes", &mut crate::report::Report::default());
        let meta = meta.with_defaults(&translation.resource_defaults);
        let is_stopped = meta.get("target-role").is_some_and(|role| role.eq_ignore_ascii_case("stopped"));
        let (current, stickiness) =
            (self.current_nodes(&ids), meta.score("resource-stickiness").unwrap_or(0));
        let instances = meta.get("clone-max").and_then(|max| max.parse().ok()).unwrap_or(self.nodes.len());
        Request {
            scores: self.scores(|_| (!is_stopped).then_some(0), &rules, stickiness, &current),
            current,
            size: ids.len(),
            instances: (top.name == "clone").then_some(instances),
            uses: Amounts::new(),
        }
    }
}
