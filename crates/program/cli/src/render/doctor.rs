//! Renders matching articles with their evidence, cause and resolution.

use super::wrap;
use crate::paint::{Tone, sanitize, tone};
use crate::table::table;
use ::articles::{Action, Article, Command, Diagnosis, Evidence};
use std::collections::BTreeSet;

/// The width used when none is known: that of a standard terminal.
const DEFAULT_WIDTH: u16 = 80;

/// The maximum number of evidence lines per article. One installation can change many files.
const EVIDENCE_MAX: usize = 8;

/// The no-break space that temporarily replaces spaces at which a line must not wrap.
const NO_BREAK_SPACE: char = '\u{a0}';

/// Renders all matching articles.
pub(crate) fn matches(all: &[Diagnosis], width: Option<u16>) -> String {
    let width = Some(width.unwrap_or(DEFAULT_WIDTH));
    all.iter().map(|found| diagnosis(found, width)).collect::<Vec<_>>().join("\n")
}

fn diagnosis(found: &Diagnosis, width: Option<u16>) -> String {
    let article = found.article;
    let mut out = format!("{}  {}\n", tone(&article.id, Tone::Bad), tone(&article.title, Tone::Strong));
    for evidence in found.evidence.iter().take(EVIDENCE_MAX) {
        out.push_str(&format!("  - {}\n", wrap(&format_evidence(evidence), width, 4)));
    }
    if let Some(more) = found.evidence.len().checked_sub(EVIDENCE_MAX).filter(|more| *more > 0) {
        out.push_str(&format!("  - and {more} more: `steadfast doctor {} --json`\n", article.id));
    }
    out.push_str(&format!(
        "  {} {}\n",
        tone("Cause:", Tone::Strong),
        wrap_article_text(&article.cause, width, 9)
    ));
    for (number, action) in (1..).zip(&found.actions) {
        out.push_str(&step(number, action, width));
    }
    out
}

/// Formats one piece of evidence: the node, the fact, the number of occurrences and the start time.
fn format_evidence(evidence: &Evidence) -> String {
    let node = evidence.fact.node.as_ref().map_or_else(String::new, |node| format!("{node}: "));
    let since = match (evidence.times, evidence.since) {
        (1, Some(since)) => format!(" (since {since})"),
        (times, Some(since)) if times > 1 => format!(" ({times} times since {since})"),
        _ => String::new(),
    };
    sanitize(&format!("{node}{}{since}", evidence.fact.text))
}

fn step(number: usize, action: &Action, width: Option<u16>) -> String {
    let mut out = format!("  {number}. {}\n", wrap_article_text(action.text, width, 5));
    for command in &action.commands {
        out.push_str(&format!("       {}\n", sanitize(&command.to_string())));
    }
    out
}

/// Wraps article text. Text in backticks is not broken, so that it can be copied.
fn wrap_article_text(text: &str, width: Option<u16>, indent: usize) -> String {
    let mut quoted = false;
    let keep = |c: char| {
        quoted ^= c == '`';
        if c == ' ' && quoted { NO_BREAK_SPACE } else { c }
    };
    wrap(&text.chars().map(keep).collect::<String>(), width, indent).replace(NO_BREAK_SPACE, " ")
}

/// Renders the list of all articles.
pub(crate) fn list(all: &[Article], width: Option<u16>) -> String {
    let row = |article: &Article| {
        vec![article.id.clone(), super::or_dash(article.microsoft.as_deref()), article.title.clone()]
    };
    table(&["ARTICLE", "MICROSOFT", "TITLE"], all.iter().map(row).collect(), width)
}

/// Summarizes the matches and the commands that `--fix` would run.
pub(crate) fn advice(all: &[Diagnosis], dry_run: bool) -> String {
    let safe = all.iter().flat_map(|found| &found.actions).filter(|action| !action.needs_decision);
    let commands: BTreeSet<String> =
        safe.flat_map(|action| &action.commands).map(ToString::to_string).collect();
    let commands: Vec<String> = commands.into_iter().collect();
    let count = format_match_count(all.len());
    let text = match (commands.is_empty(), dry_run) {
        (true, _) => format!("{count}; the resolution requires an administrator's decision"),
        (false, true) => format!("{count}; --fix would run: {}", commands.join("; ")),
        (false, false) => format!("{count}; `steadfast doctor --fix` runs: {}", commands.join("; ")),
    };
    sanitize(&text)
}

/// Formats the line that is printed before a command runs.
pub(crate) fn running(command: &Command) -> String {
    format!("{} {}", tone("running:", Tone::Strong), sanitize(&command.to_string()))
}

/// Summarizes the articles that still match after all safe commands have run.
pub(crate) fn outcome(remaining: &[Diagnosis], has_run: bool) -> String {
    match (remaining, has_run) {
        ([], true) => "resolved: no article matches any more".to_owned(),
        ([], false) => "no article matches".to_owned(),
        _ => {
            let ids: Vec<&str> = remaining.iter().map(|found| found.article.id.as_str()).collect();
            format!("{}; manual action is required: {}", format_match_count(remaining.len()), ids.join(", "))
        }
    }
}

fn format_match_count(matches: usize) -> String {
    if matches == 1 { "1 article matches".to_owned() } else { format!("{matches} articles match") }
}
