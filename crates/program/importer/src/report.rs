//! The report of an import.

use serde::Serialize;
use std::collections::BTreeSet;

/// The result of importing one part of the old configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fidelity {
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
    pub verdict: Fidelity,
    /// The difference or the suggested alternative; empty if the meaning is the same.
    pub text: String,
    /// Whether a resource or a mandatory constraint is missing in the file as a result.
    pub is_lost: bool,
}

/// The input cannot be parsed. The error never quotes the input, which may contain passwords.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParseError {
    /// The line number, starting at 1.
    pub line: u32,
    /// `FILE:LINE`, if the error is in a file that the line includes.
    pub included: Option<String>,
    pub reason: &'static str,
    /// Whether the input is too large, rather than malformed.
    pub exceeds_limit: bool,
}

impl ParseError {
    pub(crate) fn new(line: u32, reason: &'static str) -> Self {
        Self { line, included: None, reason, exceeds_limit: false }
    }

    pub(crate) fn over_limit(line: u32, reason: &'static str) -> Self {
        Self { exceeds_limit: true, ..Self::new(line, reason) }
    }
}

/// A part of the input.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    pub(crate) line: u32,
    pub(crate) subject: String,
}

#[derive(Debug, Default)]
pub(crate) struct Report {
    findings: BTreeSet<Finding>,
    mandatory: BTreeSet<Origin>,
}

impl Report {
    fn add(&mut self, origin: &Origin, verdict: Fidelity, text: String) {
        let is_lost = verdict == Fidelity::NoEquivalent && self.mandatory.contains(origin);
        self.findings.insert(Finding {
            line: origin.line,
            subject: origin.subject.clone(),
            verdict,
            text,
            is_lost,
        });
    }

    /// Declares a part as a mandatory constraint. From now on, anything in it that has no equivalent is a loss.
    pub(crate) fn mark_mandatory(&mut self, origin: &Origin) {
        self.mandatory.insert(origin.clone());
    }

    /// Records that a resource or a mandatory constraint is not in the file.
    pub(crate) fn lost(&mut self, origin: &Origin, text: impl Into<String>) {
        let (line, subject) = (origin.line, origin.subject.clone());
        self.findings.insert(Finding {
            line,
            subject,
            verdict: Fidelity::NoEquivalent,
            text: text.into(),
            is_lost: true,
        });
    }

    /// Records an exact translation. Any other finding for the same part overrides it.
    pub(crate) fn same(&mut self, origin: &Origin) {
        self.add(origin, Fidelity::Same, String::new());
    }

    pub(crate) fn differs(&mut self, origin: &Origin, text: impl Into<String>) {
        self.add(origin, Fidelity::Differs, text.into());
    }

    pub(crate) fn no_equivalent(&mut self, origin: &Origin, text: impl Into<String>) {
        self.add(origin, Fidelity::NoEquivalent, text.into());
    }

    /// The parts that have a finding other than [`Fidelity::Same`].
    pub(crate) fn remarked_parts(&self) -> BTreeSet<Origin> {
        let remarks = self.findings.iter().filter(|finding| finding.verdict != Fidelity::Same);
        remarks.map(|finding| Origin { line: finding.line, subject: finding.subject.clone() }).collect()
    }

    pub(crate) fn into_findings(self) -> Vec<Finding> {
        let mut findings: Vec<Finding> = self.findings.into_iter().collect();
        findings.dedup_by(|finding, before| {
            finding.verdict == Fidelity::Same
                && (finding.line, &finding.subject) == (before.line, &before.subject)
        });
        findings
    }
}

/// Lists the parts that were lost, each once, as `SUBJECT (line N)`.
pub fn lost_parts(findings: &[Finding]) -> Vec<String> {
    let lost = findings.iter().filter(|finding| finding.is_lost);
    let mut parts: Vec<String> =
        lost.map(|finding| format!("{} (line {})", finding.subject, finding.line)).collect();
    parts.dedup();
    parts
}
