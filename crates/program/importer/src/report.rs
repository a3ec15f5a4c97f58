//! The report of an import.

use serde::Serialize;
use std::collections::BTreeSet;

/// The fate of a part of the old configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// It has no equivalent, and is not in the file.
    NoEquivalent,
    /// It is in the file and behaves otherwise, or needs a step by hand.
    Differs,
    /// It is in the file with the same meaning.
    Same,
}

/// A line of the report.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Finding {
    /// The line of the input, from 1.
    pub line: u32,
    /// The name of the part.
    pub subject: String,
    /// Its fate.
    pub verdict: Verdict,
    /// How it differs, or what to do instead; empty if it is the same.
    pub text: String,
}

/// The input cannot be read as a whole. It is never quoted, because it may hold passwords.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unreadable {
    /// The line, from 1.
    pub line: u32,
    /// The reason.
    pub reason: &'static str,
}

impl Unreadable {
    pub(crate) fn new(line: u32, reason: &'static str) -> Self {
        Self { line, reason }
    }
}

/// A part of the input.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) line: u32,
    pub(crate) subject: String,
}

#[derive(Debug, Default)]
pub(crate) struct Report(BTreeSet<Finding>);

impl Report {
    fn add(&mut self, origin: &Origin, verdict: Verdict, text: String) {
        self.0.insert(Finding { line: origin.line, subject: origin.subject.clone(), verdict, text });
    }

    /// Holds unless something else is said of the same part.
    pub(crate) fn same(&mut self, origin: &Origin) {
        self.add(origin, Verdict::Same, String::new());
    }

    pub(crate) fn differs(&mut self, origin: &Origin, text: impl Into<String>) {
        self.add(origin, Verdict::Differs, text.into());
    }

    pub(crate) fn no_equivalent(&mut self, origin: &Origin, text: impl Into<String>) {
        self.add(origin, Verdict::NoEquivalent, text.into());
    }

    pub(crate) fn into_findings(self) -> Vec<Finding> {
        let mut findings: Vec<Finding> = self.0.into_iter().collect();
        findings.dedup_by(|it, before| {
            it.verdict == Verdict::Same && (it.line, &it.subject) == (before.line, &before.subject)
        });
        findings
    }
}
