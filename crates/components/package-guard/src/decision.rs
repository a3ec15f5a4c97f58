//! Decides whether an installation may proceed, and formats the decision for the user.

use crate::Change;
use crate::guard_dir::{GuardDir, Policy, PolicyError};
use crate::offers;
use baselines::guard::{self, Offer, Refusal, RefusalReason};
use model::Timestamp;
use model::stored::{Baseline, GuardDeed, GuardNote, PackageVersion, Permit};
use std::fmt::Write as _;
use std::path::Path;

/// The guard's decision on one installer run.
#[derive(Debug, Default)]
pub struct GuardDecision {
    /// The packages that must not be installed.
    pub refused: Vec<Refusal>,
    /// The packages that would be refused but have a permit, each with that permit.
    pub permitted: Vec<(PackageVersion, Permit)>,
    /// Errors that prevented a check. They do not block the installation.
    pub problems: Vec<String>,
    policy: Option<Policy>,
}

/// Checks `changes` against the node's policy and permits. Allows everything if there is no usable policy.
pub fn decide(dir: &GuardDir, changes: &[Change], root: &Path, now: Timestamp) -> GuardDecision {
    if changes.is_empty() {
        return GuardDecision::default();
    }
    decide_offers(dir, root, now, |baseline| offers::from_changes(baseline, changes, root))
}

/// Like [`decide`], for the offers that `find_offers` returns together with the errors that occurred.
pub(crate) fn decide_offers(
    dir: &GuardDir,
    root: &Path,
    now: Timestamp,
    find_offers: impl FnOnce(&Baseline) -> (Vec<Offer>, Vec<String>),
) -> GuardDecision {
    let mut decision = GuardDecision::default();
    let policy = match dir.policy() {
        Ok(policy) => policy,
        Err(PolicyError::None) => return decision,
        Err(error) => {
            decision.problems.push(error.to_string());
            return decision;
        }
    };
    let (mut offers, problems) = find_offers(&policy.baseline);
    for offer in &mut offers {
        offers::correct_installed_version(&policy.baseline, offer, root);
    }
    let permits = dir.permits();
    let refused = guard::refusals(&policy.baseline, &offers, &[], now);
    for refusal in refused {
        match permits.iter().find(|permit| guard::permit_covers(permit, &refusal.package, now)) {
            Some(permit) => decision.permitted.push((refusal.package, permit.clone())),
            None => decision.refused.push(refusal),
        }
    }
    (decision.problems, decision.policy) = (problems, Some(policy));
    decision
}

impl GuardDecision {
    /// Records refusals and used permits in notes, which the daemon reports as events.
    pub fn write_notes(&mut self, dir: &GuardDir, installer: &str, now: Timestamp) {
        let mut actions = Vec::new();
        let generation = self.generation();
        if !self.refused.is_empty() {
            actions.push(GuardDeed::Refused {
                packages: self.refused.iter().map(|refusal| refusal.package.clone()).collect(),
                reasons: self.refused.iter().map(|refusal| refusal.message(generation)).collect(),
            });
        }
        if !self.permitted.is_empty() {
            let by = |(_, permit): &(PackageVersion, Permit)| format!("{}: {}", permit.by, permit.reason);
            actions.push(GuardDeed::Permitted {
                packages: self.permitted.iter().map(|(package, _)| package.clone()).collect(),
                by: self.permitted.iter().map(by).collect(),
            });
        }
        for what in actions {
            let note = GuardNote { at: now, installer: installer.to_owned(), what };
            if let Err(error) = dir.write_note(&note) {
                self.problems.push(format!("{}: {error}", dir.path().display()));
            }
        }
    }

    fn generation(&self) -> u64 {
        self.policy.as_ref().map_or(0, |policy| policy.baseline.generation.0)
    }

    /// Formats the decision for the installer's terminal or log. Empty if there is nothing to report.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for problem in &self.problems {
            let _ = writeln!(text, "steadfast: not checked: {problem}");
        }
        for (package, permit) in &self.permitted {
            let PackageVersion { name, version, .. } = package;
            let Permit { by, reason, .. } = permit;
            let _ = writeln!(text, "steadfast: {name} {version} is allowed by a permit from {by} ({reason})");
        }
        let Some(policy) = self.policy.as_ref().filter(|_| !self.refused.is_empty()) else { return text };
        for refusal in &self.refused {
            self.write_refusal(&mut text, refusal, policy);
        }
        // The CLI replaces the first sentence verbatim when it prints this text as a warning.
        let _ = writeln!(text, "Nothing was changed. For details, run: steadfast explain 21030");
        text
    }

    fn write_refusal(&self, text: &mut String, refusal: &Refusal, policy: &Policy) {
        let Policy { cluster, node, baseline } = policy;
        let PackageVersion { name, version, .. } = &refusal.package;
        let _ = writeln!(text, "steadfast: refused: {}", refusal.message(baseline.generation.0));
        let mut line = |what: &str, value: &str| {
            let _ = writeln!(text, "  {what:<10} {value}");
        };
        let source = if refusal.source.is_empty() { String::new() } else { format!(" ({})", refusal.source) };
        line("package", &format!("{name}{source}"));
        if let Some(file) = &refusal.file {
            let dependents = match refusal.subjects.as_slice() {
                [] => String::new(),
                [first] => format!(" ({first} depends on it)"),
                [first, rest @ ..] => format!(" ({first} and {} more depend on it)", rest.len()),
            };
            line("file", &format!("{file}{dependents}"));
        }
        line("installed", refusal.installed.as_deref().unwrap_or("none"));
        line("offered", version);
        let validated = match &refusal.reason {
            RefusalReason::Older { validated } | RefusalReason::Withdrawn { validated } => {
                format!(" has {name} {validated}")
            }
            RefusalReason::OlderFile { validated, .. } => format!(" has {validated}"),
            RefusalReason::BelowFloor { floor, .. } => format!(" requires {name} {floor} or later"),
        };
        line("validated", &format!("baseline {} of cluster {cluster}{validated}", baseline.generation.0));
        line("override", &format!("root on {node}: steadfast guard allow {name}={version} --reason WHY"));
    }
}

#[cfg(test)]
pub(crate) mod tests;
