//! The article file format, with parsing and validation.

use crate::facts::Kind;
use crate::rule::{Condition, Rule};
use serde::{Deserialize, Deserializer};

/// A known failure.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Article {
    /// The article id, such as `SF-0001`. Ids are never reused.
    pub id: String,
    /// A one-line summary of the failure.
    pub title: String,
    /// The Microsoft article about the same failure in Microsoft's cluster server, such as `Q218922`.
    #[serde(default)]
    pub microsoft: Option<String>,
    /// The clusters, nodes or resources that can be affected.
    pub applies_to: String,
    /// The symptoms that an administrator observes.
    pub symptoms: Vec<String>,
    /// The cause of the failure.
    #[serde(deserialize_with = "flowing")]
    pub cause: String,
    /// The ids of the related events.
    #[serde(default)]
    pub events: Vec<u32>,
    /// The detection rules. The article matches if any rule matches.
    pub when: Vec<Rule>,
    /// The steps that resolve the failure, in order.
    pub resolution: Vec<Step>,
}

/// A step of a resolution.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// The instruction for the administrator. It ends with a colon if a command follows.
    #[serde(deserialize_with = "flowing")]
    pub text: String,
    /// A command that is safe to run whenever the article matches, without the leading `steadfast`. `{field}` is
    /// replaced by that field of the evidence, and `{node}` by its node. The command runs once per distinct result.
    #[serde(default)]
    pub run: Option<String>,
    /// Like `run`, for a command that needs an administrator's decision. It is printed, but never run.
    #[serde(default)]
    pub decide: Option<String>,
}

/// An error in an article file.
#[derive(Debug, thiserror::Error)]
pub enum InvalidArticleError {
    /// The file is not valid TOML, or does not follow the article format.
    #[error("{0}")]
    Syntax(#[from] toml::de::Error),
    /// A rule refers to a field that facts of its kind do not have.
    #[error("a fact of kind {kind:?} has no field `{word}`; valid fields: {known}")]
    UnknownField {
        /// The kind of fact.
        kind: Kind,
        /// The unknown field.
        word: String,
        /// The valid fields, separated by commas.
        known: String,
    },
    /// The article refers to an event that is not in the catalogue.
    #[error("unknown event {0}")]
    UnknownEvent(String),
    /// A rule would keep matching after the failure is resolved.
    #[error("a rule over events must end with its cause; add `while`, `undone`, or `quiet` of at most 10m")]
    NeverEnds,
}

impl Article {
    /// Parses and validates an article.
    pub fn parse(text: &str) -> Result<Self, InvalidArticleError> {
        let article: Self = toml::from_str(text)?;
        for id in &article.events {
            check_event_exists(&id.to_string())?;
        }
        for rule in &article.when {
            rule.validate()?;
        }
        Ok(article)
    }
}

impl Rule {
    fn validate(&self) -> Result<(), InvalidArticleError> {
        let condition =
            Condition { fact: self.fact, is: self.is.clone(), has: self.has.clone(), same: Vec::new() };
        condition.validate()?;
        let related = [&self.given, &self.as_long_as, &self.unless].into_iter().flatten();
        for other in related.clone() {
            other.validate()?;
        }
        for undone in &self.undone {
            let by = undone.by.to_string();
            check_event_exists(&by)?;
            undone
                .same
                .iter()
                .try_for_each(|word| check_field_exists(Kind::Event, std::slice::from_ref(&by), word))?;
        }
        let field_names =
            self.each.iter().chain(&self.differs).chain(self.undone.iter().flat_map(|undone| &undone.same));
        let (ids, mut field_names) =
            (condition.event_ids(), field_names.chain(related.flat_map(|it| &it.same)));
        field_names.try_for_each(|word| check_field_exists(self.fact, &ids, word))?;
        if self.ends_with_its_cause() { Ok(()) } else { Err(InvalidArticleError::NeverEnds) }
    }
}

impl Condition {
    /// The event ids that the condition selects.
    fn event_ids(&self) -> Vec<String> {
        self.is.get("id").into_iter().flatten().cloned().collect()
    }

    fn validate(&self) -> Result<(), InvalidArticleError> {
        let ids = self.event_ids();
        let named = if self.fact == Kind::Alarm { self.is.get("event") } else { self.is.get("id") };
        named.into_iter().flatten().try_for_each(|id| check_event_exists(id))?;
        self.is
            .keys()
            .chain(self.has.keys())
            .chain(&self.same)
            .try_for_each(|word| check_field_exists(self.fact, &ids, word))
    }
}

/// Deserializes a string and collapses all whitespace, including line breaks, into single spaces.
fn flowing<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let text = String::deserialize(deserializer)?;
    Ok(text.split_whitespace().collect::<Vec<_>>().join(" "))
}

fn check_event_exists(id: &str) -> Result<(), InvalidArticleError> {
    let entry = id.parse().ok().and_then(events::entry);
    entry.map(|_| ()).ok_or_else(|| InvalidArticleError::UnknownEvent(id.to_owned()))
}

/// Checks that facts of this kind have the field. For events, every event in `ids` must have it.
fn check_field_exists(kind: Kind, ids: &[String], word: &str) -> Result<(), InvalidArticleError> {
    if kind.field_names().contains(&word) {
        return Ok(());
    }
    let fields = |id: &String| -> Vec<&'static str> {
        let entry = id.parse().ok().and_then(events::entry);
        entry.map(|entry| entry.fields.iter().map(|field| field.name).collect()).unwrap_or_default()
    };
    if kind == Kind::Event && !ids.is_empty() && ids.iter().all(|id| fields(id).contains(&word)) {
        return Ok(());
    }
    let known: Vec<&str> = kind.field_names().iter().copied().chain(ids.iter().flat_map(fields)).collect();
    Err(InvalidArticleError::UnknownField { kind, word: word.to_owned(), known: known.join(", ") })
}
