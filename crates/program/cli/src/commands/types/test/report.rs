//! The results of a test's steps.

use crate::failure::CliError;
use crate::out::Out;
use crate::paint::{Tone, sanitize, tone};
use crate::render::wrap;
use serde::Serialize;
use std::time::Duration;

/// The result of one step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Step {
    /// The description of the check.
    step: String,
    /// Whether the check passed.
    result: StepResult,
    /// The reason for a failure or skip; for a passed step, any note from the type.
    #[serde(skip_serializing_if = "String::is_empty")]
    reason: String,
    /// The tail of the type's output, if the step failed.
    #[serde(skip_serializing_if = "String::is_empty")]
    output: String,
    took_ms: u64,
}

/// The verdict of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum StepResult {
    Passed,
    Failed,
    Skipped,
}

/// The steps completed so far.
pub(super) struct Report {
    json: bool,
    steps: Vec<Step>,
}

impl Report {
    pub(super) fn new(json: bool) -> Self {
        Self { json, steps: Vec::new() }
    }

    pub(super) fn failed_count(&self) -> usize {
        self.count(StepResult::Failed)
    }

    fn count(&self, result: StepResult) -> usize {
        self.steps.iter().filter(|step| step.result == result).count()
    }

    pub(super) fn add_pass(&mut self, out: &mut Out, what: &str, took: Duration) -> Result<(), CliError> {
        self.add(out, what, StepResult::Passed, String::new(), String::new(), took)
    }

    /// Records a passed step with a note.
    pub(super) fn add_note(
        &mut self,
        out: &mut Out,
        what: &str,
        note: &str,
        took: Duration,
    ) -> Result<(), CliError> {
        self.add(out, what, StepResult::Passed, note.to_owned(), String::new(), took)
    }

    pub(super) fn add_skip(&mut self, out: &mut Out, what: &str, why: &str) -> Result<(), CliError> {
        self.add(out, what, StepResult::Skipped, why.to_owned(), String::new(), Duration::ZERO)
    }

    pub(super) fn add_failure(
        &mut self,
        out: &mut Out,
        what: &str,
        reason: String,
        output: String,
        took: Duration,
    ) -> Result<(), CliError> {
        self.add(out, what, StepResult::Failed, reason, output, took)
    }

    fn add(
        &mut self,
        out: &mut Out,
        what: &str,
        result: StepResult,
        reason: String,
        output: String,
        took: Duration,
    ) -> Result<(), CliError> {
        let took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        let step = Step { step: what.to_owned(), result, reason, output, took_ms };
        if !self.json {
            out.data(&render_step(&step, out.width()))?;
        }
        self.steps.push(step);
        Ok(())
    }

    /// Prints the totals, or the JSON document.
    pub(super) fn finish(&self, out: &mut Out) -> Result<(), CliError> {
        if self.json {
            return out.json(&self.steps);
        }
        let [passed, failed, skipped] =
            [StepResult::Passed, StepResult::Failed, StepResult::Skipped].map(|result| self.count(result));
        out.message(&format!("{passed} passed, {failed} failed, {skipped} skipped"));
        Ok(())
    }
}

/// The column at which the text of a step starts.
const TEXT_INDENT: usize = 7;

fn render_step(step: &Step, width: Option<u16>) -> String {
    let word = match step.result {
        StepResult::Passed => tone("ok    ", Tone::Good),
        StepResult::Failed => tone("FAILED", Tone::Bad),
        StepResult::Skipped => tone("-     ", Tone::Warning),
    };
    let mut summary = sanitize(&step.step);
    if !step.reason.is_empty() {
        summary.push_str(&format!(": {}", sanitize(&step.reason)));
    }
    let mut text = format!("{word} {}\n", wrap(&summary, width, TEXT_INDENT));
    // The type's output is indented but not wrapped.
    for printed in step.output.lines() {
        text.push_str(&format!("       | {}\n", sanitize(printed)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::paint::paint;

    #[test]
    fn step_text_wraps_but_output_does_not() {
        let printed = "x".repeat(60);
        let step = Step {
            step: "its parameters are valid here".to_owned(),
            result: StepResult::Failed,
            reason: "`command` is no list".to_owned(),
            output: printed.clone(),
            took_ms: 1,
        };
        let folded = "FAILED its parameters are valid here:\n       `command` is no list\n";
        assert_eq!(paint(&render_step(&step, Some(40)), false), format!("{folded}       | {printed}\n"));
        assert_eq!(paint(&render_step(&step, None), false).lines().count(), 2);
    }
}
