//! Reading a CIB: references, sets of name-value pairs, scores and flags.

use super::defaults::Subject;
use crate::report::Report;
use crate::xml::Element;
use std::collections::{BTreeMap, BTreeSet};

/// Pacemaker's `INFINITY`.
pub(super) const INFINITY: i64 = 1_000_000;

/// The roles of a running resource.
pub(super) const ROLES: [&str; 5] = ["started", "promoted", "master", "unpromoted", "slave"];

/// The set of cluster properties that takes precedence regardless of scores.
const BOOTSTRAP_SET_ID: &str = "cib-bootstrap-options";

/// The cluster options that Pacemaker also accepts with underscores, or renames when it upgrades the schema.
const UNDERSCORE_OPTIONS: &str = "cluster_recheck_interval dc_deadtime default_action_timeout \
    default_migration_threshold default_resource_failure_stickiness default_resource_stickiness election_timeout \
    is_managed_default no_quorum_policy remove_after_stop shutdown_escalation startup_fencing stonith_action \
    stonith_enabled stop_orphan_actions stop_orphan_resources symmetric_cluster transition_idle_timeout";

pub(super) fn parse_score(text: &str) -> Option<i64> {
    match text.trim().to_lowercase().trim_start_matches('+') {
        "infinity" | "inf" => Some(INFINITY),
        "-infinity" | "-inf" => Some(-INFINITY),
        // Pacemaker ignores a fraction.
        number => number.split('.').next()?.parse::<i64>().ok().map(|score| score.clamp(-INFINITY, INFINITY)),
    }
}

/// Adds scores as Pacemaker does: `-INFINITY` overrides `INFINITY`, which overrides every finite score.
pub(super) fn add_scores(a: i64, b: i64) -> i64 {
    match (a.min(b), a.max(b)) {
        (least, _) if least <= -INFINITY => -INFINITY,
        (_, INFINITY) => INFINITY,
        _ => (a + b).clamp(-INFINITY, INFINITY),
    }
}

pub(super) fn parse_flag(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "true" | "yes" | "on" | "y" | "1" => Some(true),
        "false" | "no" | "off" | "n" | "0" => Some(false),
        _ => None,
    }
}

pub(super) fn is_promoted(role: &str) -> bool {
    ["promoted", "master"].contains(&role.to_lowercase().as_str())
}

pub(super) fn is_unpromoted(role: &str) -> bool {
    ["unpromoted", "slave"].contains(&role.to_lowercase().as_str())
}

/// The current name of a setting in a set of this kind. Heartbeat wrote all options with underscores.
fn current_name(name: &str, kind: &str, is_heartbeat: bool) -> String {
    match kind {
        "meta_attributes" if is_heartbeat => name.replace('_', "-").replace("master-", "promoted-"),
        "meta_attributes" => name.replace("master-", "promoted-"),
        "cluster_property_set"
            if is_heartbeat || UNDERSCORE_OPTIONS.split_whitespace().any(|option| option == name) =>
        {
            name.replace('_', "-")
        }
        _ => name.to_owned(),
    }
}

/// The effective `<nvpair>` for each name, and the names that the value `#default` has reset.
#[derive(Debug, Clone, Default)]
pub(super) struct Pairs<'c>(pub(super) BTreeMap<String, &'c Element>, BTreeSet<String>);

impl<'c> Pairs<'c> {
    pub(super) fn get(&self, name: &str) -> Option<&'c str> {
        self.0.get(name).map(|pair| pair.text("value"))
    }

    pub(super) fn flag(&self, name: &str) -> Option<bool> {
        self.get_as(name, parse_flag)
    }

    pub(super) fn score(&self, name: &str) -> Option<i64> {
        self.get_as(name, parse_score)
    }

    /// See [`Element::get_as`].
    pub(super) fn get_as<T>(&self, name: &str, parse: impl FnOnce(&'c str) -> Option<T>) -> Option<T> {
        self.0.get(name).copied()?.get_as("value", parse)
    }

    /// See [`Element::get_keyword`].
    pub(super) fn get_keyword(&self, name: &str, keywords: &[&'static str]) -> Option<&'static str> {
        self.0.get(name)?.get_keyword("value", keywords)
    }

    /// See [`Element::peek_as`].
    pub(super) fn peek_as<T>(&self, name: &str, parse: impl FnOnce(&'c str) -> Option<T>) -> Option<T> {
        self.0.get(name).copied()?.peek_as("value", parse)
    }

    pub(super) fn mark_read(&self, name: &str) {
        self.0.get(name).into_iter().for_each(|pair| pair.mark_read("value"));
    }

    /// The value of `target-role`, in lower case.
    pub(super) fn target_role(&self) -> Option<&'static str> {
        self.get_keyword("target-role", &[&ROLES[..], &["stopped"]].concat())
    }

    /// Adds a pair unless its name is set. `#default` instead removes the value that is set.
    fn add(&mut self, name: String, pair: &'c Element) {
        if pair.peek_text("value").eq_ignore_ascii_case("#default") {
            pair.mark_read("value");
            self.0.remove(&name);
            self.1.insert(name);
        } else {
            self.0.entry(name).or_insert(pair);
        }
    }

    /// Inherits from `rsc_defaults`. A `#default` there also removes the resource's own value; one in a group does not.
    pub(super) fn with_defaults(mut self, defaults: &Self) -> Self {
        self.0.retain(|name, _| !defaults.1.contains(name));
        self.inheriting(defaults)
    }

    /// Adds the names that are not set here.
    pub(super) fn inheriting(mut self, parent: &Self) -> Self {
        for (name, pair) in &parent.0 {
            self.0.entry(name.clone()).or_insert(pair);
        }
        self
    }
}

/// The elements of a configuration by their kinds and ids.
pub(super) struct Cib<'c>(BTreeMap<(&'c str, &'c str), &'c Element>);

impl<'c> Cib<'c> {
    pub(super) fn new(configuration: &'c Element) -> Self {
        let entry = |element: &'c Element| Some(((element.name.as_str(), element.peek("id")?), element));
        Self(configuration.descendants().filter_map(entry).collect())
    }

    pub(super) fn find(&self, kind: &'c str, id: &'c str) -> Option<&'c Element> {
        self.0.get(&(kind, id)).copied()
    }

    /// The element, or the one that its `id-ref` names.
    pub(super) fn resolve(&self, element: &'c Element) -> Result<&'c Element, String> {
        let Some(id) = element.get("id-ref") else { return Ok(element) };
        self.find(&element.name, id).ok_or_else(|| format!("the referenced element `{id}` does not exist"))
    }

    pub(super) fn resolve_or_report(&self, element: &'c Element, report: &mut Report) -> Option<&'c Element> {
        self.resolve(element).map_err(|why| report.no_equivalent(&element.origin(), why)).ok()
    }

    /// The sets of an element and of its template, each with its parent, in order of precedence: the bootstrap set,
    /// higher scores, the element before its template, and later sets before earlier ones.
    fn sorted_sets(
        &self,
        parents: &[&'c Element],
        kind: &'static str,
        report: &mut Report,
    ) -> Vec<(&'c Element, &'c Element)> {
        let mut sets = Vec::new();
        for parent in parents.iter().copied().rev() {
            let resolved = parent.children_named(kind).filter_map(|set| self.resolve_or_report(set, report));
            sets.extend(resolved.map(|set| {
                let is_bootstrap = kind == "cluster_property_set" && set.peek("id") == Some(BOOTSTRAP_SET_ID);
                ((is_bootstrap, set.get_as("score", parse_score).unwrap_or(0)), parent, set)
            }));
        }
        sets.sort_by_key(|(rank, ..)| *rank);
        sets.into_iter().rev().map(|(_, parent, set)| (parent, set)).collect()
    }

    /// Collects the pairs in all sets of a kind. Earlier parents take precedence, but a template counts as a part of
    /// the primitive before it.
    pub(super) fn pairs(
        &self,
        parents: impl IntoIterator<Item = &'c Element>,
        kind: &'static str,
        report: &mut Report,
    ) -> Pairs<'c> {
        self.pairs_for(parents, kind, None, report)
    }

    /// Like [`Self::pairs`], but includes the sets whose rule the subject satisfies.
    pub(super) fn pairs_for(
        &self,
        parents: impl IntoIterator<Item = &'c Element>,
        kind: &'static str,
        subject: Option<Subject<'_>>,
        report: &mut Report,
    ) -> Pairs<'c> {
        let mut pairs = Pairs::default();
        let parents: Vec<_> = parents.into_iter().collect();
        for merged in parents.chunk_by(|_, next| next.name == "template") {
            for (parent, set) in self.sorted_sets(merged, kind, report) {
                let applies = set
                    .children_named("rule")
                    .next()
                    .map_or(Some(true), |rule| subject?.satisfies(self.resolve(rule).ok()?));
                if applies.is_none() {
                    set.mark_omitted();
                    report.no_equivalent(
                        &if parent.get("id").is_some() { parent.origin() } else { set.origin() },
                        "settings cannot depend on a rule; write the values into each resource",
                    );
                }
                if applies != Some(true) {
                    continue;
                }
                // Heartbeat wrapped the pairs in <attributes>.
                let is_heartbeat = set.children_named("attributes").next().is_some();
                for written in set.children_named("nvpair").chain(set.grandchildren("attributes")) {
                    let Some(pair) = self.resolve_or_report(written, report) else { continue };
                    let name = written.get("name").unwrap_or(pair.text("name"));
                    pairs.add(current_name(name, kind, is_heartbeat), pair);
                }
            }
        }
        pairs
    }
}
