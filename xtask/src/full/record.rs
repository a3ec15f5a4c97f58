//! The result of the latest run of a part, and its file format.
//!
//! ```text
//! source 39965012…
//! seconds 1260
//! passed 41
//! failed steadfast::all e2e::redis::replica_takes_over
//! skipped e2e::mariadb::fails_over: mariadbd is not installed
//! outcome failed exit status: 100
//! ```
//!
//! The outcome is the last line, so that a truncated file is invalid.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::counts::TestCounts;
use super::source::Source;

/// The state of a run. `Running` is written before the part starts, and is replaced by one of the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Running,
    /// The runner was killed during the part.
    Interrupted,
    Passed,
    /// With the reason.
    Failed(String),
    /// The machine cannot run the part, for this reason.
    Skipped(String),
    /// The part succeeded, but the source was edited meanwhile, so it is unknown what was tested.
    Invalidated,
}

impl Outcome {
    pub(super) fn as_word(&self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Interrupted => "interrupted",
            Self::Passed => "passed",
            Self::Failed(_) => "failed",
            Self::Skipped(_) => "skipped",
            Self::Invalidated => "invalidated",
        }
    }

    fn from_line(line: &str) -> Option<Self> {
        match line.split_once(' ') {
            Some(("failed", reason)) => Some(Self::Failed(reason.to_owned())),
            Some(("skipped", reason)) => Some(Self::Skipped(reason.to_owned())),
            _ => [Self::Running, Self::Interrupted, Self::Passed, Self::Invalidated]
                .into_iter()
                .find(|outcome| outcome.as_word() == line),
        }
    }
}

/// One run of a part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    /// The source when the part started.
    pub(super) source: Source,
    /// Zero until the part has finished.
    pub(super) duration: Duration,
    pub(super) tests: TestCounts,
    pub(super) outcome: Outcome,
}

impl Record {
    pub(super) fn has_passed_on(&self, source: &Source) -> bool {
        self.outcome == Outcome::Passed && self.source == *source
    }
}

impl fmt::Display for Record {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "source {}", self.source.0)?;
        writeln!(formatter, "seconds {}", self.duration.as_secs())?;
        writeln!(formatter, "passed {}", self.tests.passed)?;
        self.tests.failed.iter().try_for_each(|test| writeln!(formatter, "failed {test}"))?;
        self.tests.skipped.iter().try_for_each(|test| writeln!(formatter, "skipped {test}"))?;
        write!(formatter, "outcome {}", self.outcome.as_word())?;
        if let Outcome::Failed(reason) | Outcome::Skipped(reason) = &self.outcome {
            write!(formatter, " {}", reason.replace('\n', " "))?;
        }
        writeln!(formatter)
    }
}

impl FromStr for Record {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut lines = text.lines().peekable();
        let mut take = |key: &str| {
            let value = lines.peek().copied()?.strip_prefix(key)?.strip_prefix(' ')?;
            lines.next().map(|_| value.to_owned())
        };
        let invalid = |key: &str| format!("the line `{key}` is missing or invalid");
        let source = Source(take("source").ok_or_else(|| invalid("source"))?);
        let seconds: u32 =
            take("seconds").and_then(|text| text.parse().ok()).ok_or_else(|| invalid("seconds"))?;
        let passed = take("passed").and_then(|text| text.parse().ok()).ok_or_else(|| invalid("passed"))?;
        let failed = std::iter::from_fn(|| take("failed")).collect();
        let skipped = std::iter::from_fn(|| take("skipped")).collect();
        let outcome =
            take("outcome").and_then(|line| Outcome::from_line(&line)).ok_or_else(|| invalid("outcome"))?;
        if lines.next().is_some() || !text.ends_with('\n') {
            return Err("the file does not end with the complete line `outcome`".to_owned());
        }
        let duration = Duration::from_secs(seconds.into());
        Ok(Self { source, duration, tests: TestCounts { passed, failed, skipped }, outcome })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_survives_a_round_trip_and_no_prefix_of_it_is_valid() {
        let record = Record {
            source: Source("abc+def".to_owned()),
            duration: Duration::from_secs(61),
            tests: TestCounts {
                passed: 2,
                failed: vec!["a b".into(), "c".into()],
                skipped: vec!["d: e".into()],
            },
            outcome: Outcome::Failed("exit status: 1".to_owned()),
        };
        let text = record.to_string();
        assert_eq!(text.parse(), Ok(record));
        for length in 0..text.len() {
            assert!(text[..length].parse::<Record>().is_err(), "{:?}", &text[..length]);
        }
    }
}
