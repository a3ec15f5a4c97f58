//! The report of an import.

use serde::Serialize;
use std::collections::BTreeSet;

/// The result of importing one part of the old configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// The part has no equivalent and is not in the file.
    NoEquivalent,
    /// The part is in the file, but behaves differently or needs a manual step.
    Differs,
    /// The part is in the file with the same meaning.
    Same,
}

/// A line of the report.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Finding {
    /// The line number in the input, starting at 1.
    pub line: u32,
    /// The name of the part.
    pub subject: String,
    /// The result of the import.
    pub verdict: Verdict,
    /// The difference or the suggested alternative; empty if the meaning is the same.
    pub text: String,
}

/// The input cannot be parsed. The error never quotes the input, which may contain passwords.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParseError {
    /// The line number, starting at 1.
    pub line: u32,
    /// The reason.
    pub reason: &'static str,
}

impl ParseError {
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

    /// Records an exact translation. Any other finding for the same part overrides it.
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
        findings.dedup_by(|finding, before| {
            finding.verdict == Verdict::Same
                && (finding.line, &finding.subject) == (before.line, &before.subject)
        });
        findings
    }
}
