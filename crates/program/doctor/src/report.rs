//! The output of `doctor --json`, a stable interface for scripts that docs/contract.md describes.

use api::Status;
use articles::{Action, Article, Diagnosis, Evidence};
use serde::Serialize;
use std::collections::BTreeMap;

/// A command that `--fix` ran.
#[derive(Debug, Clone, Serialize)]
pub struct ExecutedCommand {
    /// The command line.
    pub command: String,
    /// The exit code.
    pub exit: u8,
    /// The id of the article that the command belongs to.
    pub article: &'static str,
}

/// The result of a diagnosis.
#[derive(Serialize)]
pub struct Report<'a> {
    /// The queried node; null if no node responded.
    node: Option<&'a str>,
    /// The time of the response, by that node's clock.
    as_of: Option<&'a str>,
    /// The articles that match.
    matches: Vec<Match<'a>>,
    /// One sentence for each piece of information that could not be retrieved.
    unseen: &'a [String],
    /// The commands that `--fix` ran.
    ran: &'a [ExecutedCommand],
}

#[derive(Serialize)]
struct Match<'a> {
    #[serde(flatten)]
    article: ArticleSummary,
    cause: &'static str,
    evidence: Vec<EvidenceReport<'a>>,
    resolution: Vec<Step>,
}

/// The summary of an article.
#[derive(Serialize)]
pub struct ArticleSummary {
    article: &'static str,
    title: &'static str,
    microsoft: Option<&'static str>,
    events: &'static [u32],
}

#[derive(Serialize)]
struct EvidenceReport<'a> {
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
    /// Whether `--fix` runs the commands.
    fix: bool,
}

impl<'a> Report<'a> {
    /// Builds the report. `status` is `None` if no node responded.
    pub fn new(
        status: Option<&'a Status>,
        matches: &'a [Diagnosis],
        unseen: &'a [String],
        ran: &'a [ExecutedCommand],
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
            article: ArticleSummary::new(found.article),
            cause: &found.article.cause,
            evidence: found.evidence.iter().map(evidence_report).collect(),
            resolution: found.actions.iter().map(step_report).collect(),
        }
    }
}

impl ArticleSummary {
    /// Summarizes an article.
    pub fn new(article: &'static Article) -> Self {
        let Article { id, title, microsoft, events, .. } = article;
        Self { article: id, title, microsoft: microsoft.as_deref(), events }
    }
}

fn evidence_report(evidence: &Evidence) -> EvidenceReport<'_> {
    EvidenceReport {
        node: evidence.fact.node.as_deref(),
        since: evidence.since.map(|since| since.to_string()),
        times: evidence.times,
        text: &evidence.fact.text,
        about: &evidence.fact.fields,
    }
}

fn step_report(action: &Action) -> Step {
    let commands: Vec<String> = action.commands.iter().map(ToString::to_string).collect();
    Step { text: action.text, fix: !action.needs_decision && !commands.is_empty(), commands }
}
