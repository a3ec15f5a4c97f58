//! The rule syntax, and the matching of rules against facts.
//!
//! ```toml
//! [[when]]                                  # the article matches if any rule matches
//! fact = "event"                            # the kind of fact
//! is = { id = [1146] }                      # the field has one of these values
//! within = "1h"                             # the maximum age
//! each = ["monitor"]                        # count per node and per value of these fields
//! times = 3                                 # the minimum count
//! quiet = "10m"                             # the maximum age of the latest one
//! ```
//!
//! The other keys are `has` (a field contains a substring), `lasts` (the minimum duration), `differs` (the matching
//! facts disagree on a field), `given` (another fact came first), `while` and `unless` (another fact exists, or does
//! not), `undone` (a later event cancels the fact) and `quiet` (the failure has not recurred). There are no other
//! operators, and rules are unordered. A condition that cannot be expressed with these keys should become a new fact.
//!
//! An event stays in the log after its cause is gone, so a rule over events must have a way to end: see
//! [`Rule::ends_with_its_cause`].

use crate::facts::{Fact, Facts, Kind};
use model::Timestamp;
use serde::{Deserialize, Deserializer};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest time for which a failure that has stopped recurring may still be reported.
const QUIET_MAX: Duration = Duration::from_secs(600);

/// Selects facts by kind and field values.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Condition {
    /// The kind of fact.
    pub fact: Kind,
    /// Each of these fields must have one of the listed values.
    #[serde(default, deserialize_with = "values")]
    pub is: BTreeMap<String, BTreeSet<String>>,
    /// Each of these fields must contain the given substring.
    #[serde(default)]
    pub has: BTreeMap<String, String>,
    /// The fields that must equal those of the rule's fact. If empty, the two facts must concern the same node.
    #[serde(default)]
    pub same: Vec<String>,
}

/// A detection rule of an article.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// The kind of fact.
    pub fact: Kind,
    /// Each of these fields must have one of the listed values.
    #[serde(default, deserialize_with = "values")]
    pub is: BTreeMap<String, BTreeSet<String>>,
    /// Each of these fields must contain the given substring.
    #[serde(default)]
    pub has: BTreeMap<String, String>,
    /// The maximum age of the fact.
    #[serde(default, deserialize_with = "duration")]
    pub within: Option<Duration>,
    /// The minimum age of the fact. A fact without a start time satisfies it.
    #[serde(default, deserialize_with = "duration")]
    pub lasts: Option<Duration>,
    /// Requires a related fact that did not begin later.
    #[serde(default)]
    pub given: Option<Condition>,
    /// Requires a related fact, which shows that the cause is still present.
    #[serde(default, rename = "while")]
    pub as_long_as: Option<Condition>,
    /// Requires that no related fact matches this condition.
    #[serde(default)]
    pub unless: Option<Condition>,
    /// The later events that each cancel the fact.
    #[serde(default)]
    pub undone: Vec<Undone>,
    /// The maximum age of the latest fact of a group, for failures whose end shows only in that they do not recur.
    #[serde(default, deserialize_with = "duration")]
    pub quiet: Option<Duration>,
    /// Requires that the matching facts have at least two different values in this field.
    #[serde(default)]
    pub differs: Option<String>,
    /// Groups the facts of one node by the values of these fields. If empty, facts are grouped by their text.
    #[serde(default)]
    pub each: Vec<String>,
    /// The minimum number of facts in a group.
    #[serde(default = "once")]
    pub times: usize,
}

/// A later event, from the same node or cluster-wide, that cancels an earlier fact.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Undone {
    /// The event id.
    pub by: u32,
    /// The fields that must be equal in the event and the fact.
    #[serde(default)]
    pub same: Vec<String>,
}

/// A group of facts that matched a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Evidence {
    /// The latest fact of the group.
    pub fact: Fact,
    /// The start time of the first fact.
    pub since: Option<Timestamp>,
    /// The number of facts in the group.
    pub times: usize,
}

impl Condition {
    /// The matching facts that are related to `fact`.
    fn related_facts<'a>(&'a self, fact: &'a Fact, facts: &'a Facts) -> impl Iterator<Item = &'a Fact> {
        let is_related = move |other: &&Fact| match &self.same[..] {
            [] => other.node == fact.node,
            fields => fields.iter().all(|field| field_value(other, field) == field_value(fact, field)),
        };
        facts
            .all
            .iter()
            .filter(|other| matches_fields(self.fact, &self.is, &self.has, other))
            .filter(is_related)
    }
}

impl Rule {
    /// Whether the rule stops matching once the failure is resolved. All facts but events are present states. A rule
    /// over events needs a present state, an event that reports the end, or a short period without a recurrence.
    pub fn ends_with_its_cause(&self) -> bool {
        self.fact != Kind::Event
            || self.as_long_as.as_ref().is_some_and(|condition| condition.fact != Kind::Event)
            || !self.undone.is_empty()
            || self.quiet.is_some_and(|quiet| quiet <= QUIET_MAX)
    }

    /// Returns the evidence for this rule, ordered by node and then in the order of the facts.
    pub fn find_evidence(&self, facts: &Facts) -> Vec<Evidence> {
        let found =
            facts.all.iter().enumerate().filter(|(index, fact)| self.matches_fact(*index, fact, facts));
        let found: Vec<&Fact> = found.map(|(_, fact)| fact).collect();
        if let Some(field) = &self.differs {
            let values: BTreeSet<_> = found.iter().map(|fact| fact.fields.get(field)).collect();
            if values.len() < 2 {
                return Vec::new();
            }
        }
        let mut groups: Vec<(Vec<&str>, Evidence)> = Vec::new();
        for fact in found {
            let key = self.grouping_key(fact);
            match groups.iter_mut().find(|(known, _)| *known == key) {
                Some((_, evidence)) => {
                    evidence.times += 1;
                    evidence.fact = fact.clone();
                }
                None => {
                    groups.push((key, Evidence { fact: fact.clone(), since: fact.since, times: 1 }));
                }
            }
        }
        let mut all: Vec<Evidence> = groups.into_iter().map(|(_, evidence)| evidence).collect();
        let is_recent =
            |fact: &Fact| self.quiet.is_none_or(|max| age_of(fact, facts).is_some_and(|age| age <= max));
        all.retain(|evidence| evidence.times >= self.times && is_recent(&evidence.fact));
        all.sort_by(|left, right| left.fact.node.cmp(&right.fact.node));
        all
    }

    fn grouping_key<'f>(&self, fact: &'f Fact) -> Vec<&'f str> {
        let mut key = vec![fact.node.as_deref().unwrap_or_default()];
        match &self.each[..] {
            [] => key.push(&fact.text),
            words => key.extend(words.iter().map(|field| field_value(fact, field))),
        }
        key
    }

    fn matches_fact(&self, index: usize, fact: &Fact, facts: &Facts) -> bool {
        let age = |fact: &Fact| age_of(fact, facts);
        let before = |other: &Fact| match (other.since, fact.since) {
            (Some(other), Some(this)) => other <= this,
            _ => true,
        };
        matches_fields(self.fact, &self.is, &self.has, fact)
            && self.within.is_none_or(|max_age| age(fact).is_some_and(|age| age <= max_age))
            && self.lasts.is_none_or(|min_age| age(fact).is_none_or(|age| age >= min_age))
            && self.given.as_ref().is_none_or(|given| given.related_facts(fact, facts).any(before))
            && self.as_long_as.as_ref().is_none_or(|state| state.related_facts(fact, facts).next().is_some())
            && self.unless.as_ref().is_none_or(|unless| unless.related_facts(fact, facts).next().is_none())
            && !self
                .undone
                .iter()
                .any(|undone| facts.all[index..].iter().any(|later| undone.undoes(later, fact)))
    }
}

fn age_of(fact: &Fact, facts: &Facts) -> Option<Duration> {
    Some(facts.now?.since(fact.since?))
}

impl Undone {
    fn undoes(&self, later: &Fact, fact: &Fact) -> bool {
        later.kind == Kind::Event
            && (later.node.is_none() || later.node == fact.node)
            && field_value(later, "id").parse() == Ok(self.by)
            && self.same.iter().all(|field| field_value(later, field) == field_value(fact, field))
    }
}

fn field_value<'f>(fact: &'f Fact, field: &str) -> &'f str {
    fact.fields.get(field).map_or("", String::as_str)
}

fn matches_fields(
    kind: Kind,
    is: &BTreeMap<String, BTreeSet<String>>,
    has: &BTreeMap<String, String>,
    fact: &Fact,
) -> bool {
    fact.kind == kind
        && is.iter().all(|(field, values)| values.contains(field_value(fact, field)))
        && has.iter().all(|(field, text)| field_value(fact, field).contains(text.as_str()))
}

fn once() -> usize {
    1
}

/// Deserializes a table of `field = 1`, `field = "a"` or `field = ["a", "b"]`.
fn values<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, BTreeSet<String>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum One {
        Number(u32),
        Text(String),
    }
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Values {
        One(One),
        Several(Vec<One>),
    }
    let text = |scalar: One| match scalar {
        One::Number(number) => number.to_string(),
        One::Text(text) => text,
    };
    let all = BTreeMap::<String, Values>::deserialize(deserializer)?;
    let read = |(field, values)| match values {
        Values::One(scalar) => (field, BTreeSet::from([text(scalar)])),
        Values::Several(several) => (field, several.into_iter().map(text).collect()),
    };
    Ok(all.into_iter().map(read).collect())
}

fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(deserializer)?;
    let invalid = || {
        serde::de::Error::custom(format!("invalid duration `{text}`; use a value such as 90s, 15m, 1h or 7d"))
    };
    model::desired::parse_duration(&text).map(Some).ok_or_else(invalid)
}
