//! Output of Pacemaker's tools before and after a downgrade.
//!
//! To decide objectively whether Pacemaker detected anything, each query runs twice, and any difference in its
//! output counts as a sign. Only lines with timestamps are ignored.

use super::peer::{LOG, Peer};
use crate::problem::BenchError;
use lab::Host;
use std::fmt::Write as _;

/// Queries available to an administrator. The fourth simulates the failure of `n1`. The fifth makes the agent
/// validate its prerequisites on the queried host.
const QUESTIONS: [&[&str]; 5] = [
    &["crm_mon", "-1", "--inactive", "--failcounts"],
    &["crm_verify", "-L", "-V"],
    &["crm_simulate", "-sL"],
    &["crm_simulate", "-SL", "--node-down", "n1"],
    &["crm_resource", "--validate", "--resource", "service"],
];

/// A query and its output.
pub(super) struct Answer {
    question: String,
    answer: String,
}

/// Queries after the failure of `n1`. `-R` prints the planned actions.
const QUESTIONS_AFTERWARDS: [&[&str]; 2] =
    [&["crm_mon", "-1", "--inactive", "--failcounts"], &["crm_simulate", "-RsL"]];

/// Runs all queries on one host, and counts warnings and errors in the logs of all hosts.
pub(super) fn ask(peer: &Peer, asked: &Host) -> Result<Vec<Answer>, BenchError> {
    let mut all = QUESTIONS.iter().map(|question| ask_one(asked, question)).collect::<Result<Vec<_>, _>>()?;
    for host in peer.hosts() {
        all.push(ask_one(host, &["grep", "-cE", " (warning|error|critical): ", LOG])?);
    }
    Ok(all)
}

/// Runs the post-failover queries on one host.
pub(super) fn ask_afterwards(asked: &Host) -> Result<Vec<Answer>, BenchError> {
    QUESTIONS_AFTERWARDS.iter().map(|question| ask_one(asked, question)).collect()
}

/// Runs one query.
fn ask_one(host: &Host, question: &[&str]) -> Result<Answer, BenchError> {
    let (program, arguments) = question.split_first().unwrap_or((&"true", &[]));
    let output = host.command(program).args(arguments).output()?;
    let mut answer = String::from_utf8_lossy(&output.stdout).into_owned();
    answer += &String::from_utf8_lossy(&output.stderr);
    let code = output.status.code().unwrap_or(-1);
    // Ignoring: writing to a string cannot fail.
    let _ = writeln!(answer, "(exit code {code})");
    Ok(Answer { question: format!("{}$ {}", host.name(), question.join(" ")), answer })
}

/// Returns the queries whose output has changed.
pub(super) fn signs<'s>(before: &[Answer], after: &'s [Answer]) -> Vec<&'s str> {
    let pairs = before.iter().zip(after);
    let changed = pairs.filter(|(before, after)| stable_lines(&before.answer) != stable_lines(&after.answer));
    changed.map(|(_, after)| after.question.as_str()).collect()
}

/// Returns the lines that contain no timestamp.
fn stable_lines(answer: &str) -> Vec<&str> {
    let is_of_now = |line: &&str| {
        let line = line.to_lowercase();
        line.contains("last updated") || line.contains("last change:")
    };
    answer.lines().filter(|line| !is_of_now(line)).collect()
}

/// Returns the actions that `crm_simulate` plans for the service; `None` if no output contains a plan.
pub(super) fn planned(all: &[Answer]) -> Option<String> {
    let summaries = all.iter().filter_map(|said| said.answer.split_once("Transition Summary:"));
    let summaries: Vec<_> =
        summaries.map(|(_, rest)| rest.split("\nExecuting").next().unwrap_or(rest)).collect();
    let actions: Vec<_> = summaries.iter().flat_map(|text| text.lines()).filter_map(action).collect();
    let nothing = || (!summaries.is_empty()).then(|| "nothing".to_owned());
    if actions.is_empty() { nothing() } else { Some(actions.join(", ")) }
}

/// A line of a transition's summary: `  * Start      service     ( n2 )`.
fn action(line: &str) -> Option<String> {
    let words: Vec<_> = line.trim().strip_prefix("* ")?.split_whitespace().collect();
    let done = ["Start", "Stop", "Move", "Recover", "Restart"];
    (done.contains(words.first()?) && words.get(1) == Some(&"service")).then(|| words.join(" "))
}

/// Returns the reason for the first failed start, as reported by `crm_mon`.
pub(super) fn failure(all: &[Answer]) -> Option<String> {
    let lines = all.iter().flat_map(|said| said.answer.lines());
    let line = lines.map(str::trim).find(|line| line.starts_with("* service start on "))?;
    let reason = line.split_once('(').map_or(line, |(_, reason)| reason);
    Some(reason.split_once(')').map_or(reason, |(reason, _)| reason).to_owned())
}

/// Appends the queries and their output to a human-readable transcript.
pub(super) fn record(record: &mut String, title: &str, all: &[Answer]) {
    // Ignoring: writing to a string cannot fail.
    let _ = writeln!(record, "== {title}\n");
    for said in all {
        let _ = writeln!(record, "{}\n{}", said.question, said.answer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(question: &str, answer: &str) -> Answer {
        Answer { question: question.to_owned(), answer: answer.to_owned() }
    }

    #[test]
    fn only_timestamp_changes_are_ignored() {
        let mon = |time, state| {
            said(
                "n2$ crm_mon",
                &format!(
                    "Status (last updated {time})\n  * Last change:  {time}\nNode List:\n  * {state}: [ n2 ]\n"
                ),
            )
        };
        assert!(signs(&[mon("12:00", "Online")], &[mon("12:01", "Online")]).is_empty());
        assert_eq!(signs(&[mon("12:00", "Online")], &[mon("12:00", "OFFLINE")]), ["n2$ crm_mon"]);
    }

    #[test]
    fn plans_and_failures_are_parsed() {
        let plan = said("n2$ crm_simulate -L", "Transition Summary:\n  * Start      service     ( n2 )\n");
        assert_eq!(planned(&[plan]).as_deref(), Some("Start service ( n2 )"));
        let no_plan = said("n2$ crm_simulate -L", "Transition Summary:\n\n");
        assert_eq!(planned(&[no_plan]).as_deref(), Some("nothing"));
        assert_eq!(planned(&[]), None);
        let failed = "  * service start on n2 returned 'error' (x: undefined symbol: y) at Mon\n";
        assert_eq!(failure(&[said("n2$ crm_mon", failed)]).as_deref(), Some("x: undefined symbol: y"));
    }
}
