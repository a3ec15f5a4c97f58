//! Reading a CIB: references, sets of name-value pairs, scores and flags.

use super::defaults::Subject;
use crate::report::Report;
use crate::xml::Element;
use std::collections::BTreeMap;

/// Pacemaker's `INFINITY`.
pub(super) const INFINITY: i64 = 1_000_000;

/// The roles of a running resource.
pub(super) const ROLES: [&str; 5] = ["started", "promoted", "master", "unpromoted", "slave"];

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

/// The effective `<nvpair>` for each name.
#[derive(Debug, Clone, Default)]
pub(super) struct Pairs<'c>(pub(super) BTreeMap<String, &'c Element>);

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

    /// Collects the pairs in all sets of a kind. Earlier parents take precedence, then sets with higher scores.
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
        for parent in parents {
            let sets = parent.children_named(kind).filter_map(|set| self.resolve_or_report(set, report));
            let mut sets: Vec<_> =
                sets.map(|set| (set.get_as("score", parse_score).unwrap_or(0), set)).collect();
            sets.sort_by_key(|(score, _)| -score);
            for (_, set) in sets {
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
                // Heartbeat wrapped them in <attributes>, and wrote options with underscores.
                for written in set.children_named("nvpair").chain(set.grandchildren("attributes")) {
                    let Some(pair) = self.resolve_or_report(written, report) else { continue };
                    let name = written.get("name").unwrap_or(pair.text("name"));
                    let is_option = ["meta_attributes", "cluster_property_set"].contains(&kind);
                    let name = if is_option {
                        name.replace('_', "-").replace("master-", "promoted-")
                    } else {
                        name.to_owned()
                    };
                    pairs.0.entry(name).or_insert(pair);
                }
            }
        }
        pairs
    }
}
