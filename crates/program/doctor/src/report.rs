//! What `doctor --json` prints: a promise to scripts, as docs/contract.md describes it.

use api::Status;
use articles::{Action, Article, Diagnosis, Evidence};
use serde::Serialize;
use std::collections::BTreeMap;

/// A command that was run.
#[derive(Debug, Clone, Serialize)]
pub struct Ran {
    /// It, as a person would type it.
    pub command: String,
    /// What it exited with.
    pub exit: u8,
    /// For which article.
    pub article: &'static str,
}

/// Everything that was found.
#[derive(Serialize)]
pub struct Report<'a> {
    /// The node that was asked; null: none answered.
    node: Option<&'a str>,
    /// When, by its clock.
    as_of: Option<&'a str>,
    /// The articles that match.
    matches: Vec<Match<'a>>,
    /// What could not be seen, in sentences.
    unseen: &'a [String],
    /// What `--fix` has run.
    ran: &'a [Ran],
}

#[derive(Serialize)]
struct Match<'a> {
    #[serde(flatten)]
    article: Listed,
    cause: &'static str,
    evidence: Vec<Seen<'a>>,
    resolution: Vec<Step>,
}

/// An article in a line.
#[derive(Serialize)]
pub struct Listed {
    article: &'static str,
    title: &'static str,
    microsoft: Option<&'static str>,
    events: &'static [u32],
}

#[derive(Serialize)]
struct Seen<'a> {
    node: Option<&'a str>,
    since: Option<String>,
    times: usize,
    text: &'a str,
    about: &'a BTreeMap<String, String>,
}

#[derive(Serialize)]
struct Step {
    text: &'static str,
    commands: Vec<String>,
    /// Whether `--fix` runs them.
    fix: bool,
}

impl<'a> Report<'a> {
    /// `status` is none if no node answered.
    pub fn new(
        status: Option<&'a Status>,
        matches: &'a [Diagnosis],
        unseen: &'a [String],
        ran: &'a [Ran],
    ) -> Self {
        Self {
            node: status.map(|status| status.node.as_str()),
            as_of: status.map(|status| status.as_of.as_str()),
            matches: matches.iter().map(Match::new).collect(),
            unseen,
            ran,
        }
    }
}

impl<'a> Match<'a> {
    fn new(found: &'a Diagnosis) -> Self {
        Self {
            article: Listed::new(found.article),
            cause: &found.article.cause,
            evidence: found.evidence.iter().map(seen).collect(),
            resolution: found.actions.iter().map(step).collect(),
        }
    }
}

impl Listed {
    /// The line of an article.
    pub fn new(article: &'static Article) -> Self {
        let Article { id, title, microsoft, events, .. } = article;
        Self { article: id, title, microsoft: microsoft.as_deref(), events }
    }
}

fn seen(evidence: &Evidence) -> Seen<'_> {
    Seen {
        node: evidence.fact.node.as_deref(),
        since: evidence.since.map(|since| since.to_string()),
        times: evidence.times,
        text: &evidence.fact.text,
        about: &evidence.fact.words,
    }
}

fn step(action: &Action) -> Step {
    let commands: Vec<String> = action.commands.iter().map(ToString::to_string).collect();
    Step { text: action.text, fix: !action.decide && !commands.is_empty(), commands }
}
