//! Decides what a failed drill means. The isolation itself can cause a failure, so a result is compared with a control.

use super::StandbyVerdict;
use model::Timestamp;
use resource_api::drill::{DrillPlan, DrillResult};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// An alarm quotes this many lines of a program's output, each up to this many characters.
const QUOTED_LINES_MAX: usize = 4;
const QUOTED_CHARS_MAX: usize = 240;

/// An alarm names this many files that differ.
const FILES_NAMED_MAX: usize = 3;

/// How far a drill came.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The number of steps that passed.
    pub steps: usize,
    /// Whether the isolation refused a connection.
    pub has_refusals: bool,
}

impl Progress {
    /// The progress of a result.
    pub fn of(plan: &DrillPlan, result: &DrillResult) -> Self {
        let steps = result.failure.as_ref().map_or(plan.steps.len(), |failure| failure.step);
        Self { steps, has_refusals: result.has_refusals }
    }

    /// Whether an earlier drill on the same node came further, and the isolation has refused nothing new since.
    pub fn is_regression_from(self, earlier: Self) -> bool {
        self.steps < earlier.steps && (earlier.has_refusals || !self.has_refusals)
    }
}

/// The drill of the same group on another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Control {
    pub node: String,
    /// The number of steps that passed.
    pub steps: usize,
    /// The hashes of the files that it read.
    pub digests: BTreeMap<PathBuf, String>,
    /// The failure and the output of the step that failed. Absent if all passed, and before protocol 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// When the node started the group's services, if they are online, and the files that the drill has read are not
    /// newer. Since protocol 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub real_start: Option<Timestamp>,
}

impl Control {
    /// Whether the service has really started since this node's last good drill, although its own drill fails. A
    /// release then needs something that the isolation hides, such as a local cache server.
    pub fn refutes_regression(&self, last_good_drill: Option<Timestamp>) -> bool {
        self.real_start > last_good_drill
    }
}

/// The verdict on a failed step, and the clause that justifies it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Comparison {
    pub verdict: StandbyVerdict,
    pub clause: String,
}

/// The evidence about a drill in which a step failed.
#[derive(Clone, Copy)]
pub struct FailedDrill<'a> {
    /// How far it came.
    pub progress: Progress,
    /// The hashes of the files that it read.
    pub digests: &'a BTreeMap<PathBuf, String>,
    /// The failure and the output of the step that failed.
    pub error: &'a str,
    /// The control that came furthest; `None` if no other node could run one.
    pub control: Option<&'a Control>,
    /// The furthest that this node has come with the same definition.
    pub best: Option<Progress>,
}

impl FailedDrill<'_> {
    /// Judges the failure. `exists` tells whether this node has a file.
    pub fn judge(self, exists: impl Fn(&Path) -> bool) -> Comparison {
        let unproven =
            if self.progress.steps > 0 { StandbyVerdict::Partial } else { StandbyVerdict::Inconclusive };
        let has_regressed = self.best.is_some_and(|best| self.progress.is_regression_from(best));
        let (verdict, clause) = match self.control {
            Some(control) if control.steps > self.progress.steps => (
                StandbyVerdict::Failed,
                format!("it starts on {}{}", control.node, self.differences(control, exists)),
            ),
            Some(control) if let Some(path) = self.find_missing_cause(control, &exists) => (
                StandbyVerdict::Failed,
                format!("it comes further on {}; here {} is missing", control.node, path.display()),
            ),
            Some(control) if has_regressed => (
                StandbyVerdict::Failed,
                format!("it started in an earlier drill, and would now not start on {} either", control.node),
            ),
            None if has_regressed => (StandbyVerdict::Failed, "it started in an earlier drill".to_owned()),
            Some(control) => {
                (unproven, format!("it fails on {} too, so the isolation may be the cause", control.node))
            }
            None => (
                unproven,
                "no other node could repeat the drill, so the isolation may be the cause".to_owned(),
            ),
        };
        Comparison { verdict, clause }
    }

    /// A file or directory that the control has read, that this node lacks, and that only this node's error names. A service
    /// that needs a backend fails in every drill, but not with the same error. Either difference alone is common: logs
    /// contain host names, and libraries have their version in their file name.
    fn find_missing_cause(self, control: &Control, exists: impl Fn(&Path) -> bool) -> Option<&Path> {
        let other_error = control.error.as_deref().filter(|_| control.steps == self.progress.steps)?;
        let mentions = |error: &str, stem: &str| {
            error.split(|c: char| !c.is_alphanumeric() && !"_-".contains(c)).any(|word| word == stem)
        };
        let unread = control.digests.keys().filter(|path| !self.digests.contains_key(*path));
        let mut missing = unread.filter_map(|path| path.ancestors().take_while(|it| !exists(it)).last());
        missing.find(|path| {
            let stem = path.file_name().and_then(|name| name.to_str()?.split('.').next());
            stem.is_some_and(|stem| {
                stem.len() > 1 && mentions(self.error, stem) && !mentions(other_error, stem)
            })
        })
    }

    fn differences(self, control: &Control, exists: impl Fn(&Path) -> bool) -> String {
        let describe = |(path, digest): (&PathBuf, &String)| match self.digests.get(path) {
            Some(own) => (own != digest).then(|| format!("{} differs", path.display())),
            None => (!exists(path)).then(|| format!("{} is missing", path.display())),
        };
        let mut found: Vec<String> = control.digests.iter().filter_map(describe).collect();
        let more = found.split_off(found.len().min(FILES_NAMED_MAX)).len();
        found.extend((more > 0).then(|| format!("and {more} more")));
        if found.is_empty() { String::new() } else { format!("; here {}", found.join(", ")) }
    }
}

/// The failure of a drill and its output, for the comparison with another drill; `None` if all steps passed.
pub fn error_text(result: &DrillResult) -> Option<String> {
    result.failure.as_ref().map(|failure| format!("{}\n{}", failure.reason, result.output))
}

/// One line with the reason of a failure and the last lines of the program's output.
pub fn quote_error(reason: &str, output: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for line in output.lines().rev().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")) {
        let line: String = line.chars().filter(|c| !c.is_control()).take(QUOTED_CHARS_MAX).collect();
        // A repeated message differs only in its time and its counters. The size limit may have cut off its beginning.
        let words = |text: &str| text.replace(|c: char| c.is_ascii_digit(), "");
        let is_repeated = lines.iter().any(|later| words(later).ends_with(&words(&line)));
        let is_new = line.chars().any(char::is_alphanumeric) && !is_repeated && !reason.contains(&line);
        if is_new && lines.len() < QUOTED_LINES_MAX {
            lines.insert(0, line);
        }
    }
    let reason: String = reason.chars().filter(|c| !c.is_control()).take(QUOTED_CHARS_MAX * 2).collect();
    if lines.is_empty() { reason } else { format!("{reason}: \"{}\"", lines.join(" / ")) }
}

#[cfg(test)]
crate::golden::formats!("drill-verdict": Progress, Control);
