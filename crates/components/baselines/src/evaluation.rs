//! Evaluates a node's inventory against a baseline: finds the differences and derives the node's readiness for each
//! resource.
//!
//! Only a known fault excludes a resource from a node: a file that is missing, older, below its floor, withdrawn,
//! foreign, shadowed, lacking a required permission, or incompatible with its dependencies. A file that is merely
//! not yet validated only lowers the node's preference. Otherwise a routine update of all nodes would leave no node
//! ready.

mod class;
mod files;
mod repairs;

pub use class::FindingClass;
pub use repairs::{FileRepair, plan_access_changes, plan_repairs, unreferenced_files};

use crate::inventory::{Inventory, PathContent};
use crate::root;
use model::stored::{Baseline, FindingRecord, ReadinessDegree, ReadinessVerdict, Subject};
use model::{AbsolutePath, ContentHash, NodeName, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// The input of an evaluation.
#[derive(Debug, Clone, Copy)]
pub struct EvaluationInput<'a> {
    /// The baseline to compare with.
    pub baseline: &'a Baseline,
    /// The node's inventory.
    pub inventory: &'a Inventory,
    /// Maps each resource that can run on the node (`GROUP/RESOURCE`) to the subject that it depends on. Subjects
    /// that the baseline does not contain are ignored.
    pub resources: &'a BTreeMap<String, String>,
    /// The node being evaluated.
    pub node: &'a NodeName,
    /// The current time.
    pub now: Timestamp,
    /// Whether a package manager is running. Its intermediate states do not indicate the final result.
    pub installing: bool,
}

/// A difference between a node and the baseline.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The class of the difference, which determines its severity.
    pub class: FindingClass,
    /// The path of the file, the subject (for unresolved dependencies), or the package (for a wrong order).
    pub what: String,
    /// Description of the validated state.
    pub expected: String,
    /// Description of the current state.
    pub found: String,
    /// The affected resources, as `GROUP/RESOURCE`.
    pub resources: BTreeSet<String>,
}

/// The result of an evaluation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Evaluation {
    /// The differences, most severe first.
    pub findings: Vec<Finding>,
    /// The resources for which the node is not fully ready.
    pub resources: BTreeMap<String, ReadinessVerdict>,
    /// The root hash of the baseline files needed by the resources that can run on the node.
    pub expected: ContentHash,
    /// The root hash of the same files on the node; equal to `expected` if nothing differs.
    pub root: ContentHash,
}

/// Evaluates a node's inventory against a baseline.
pub fn evaluate(input: &EvaluationInput<'_>) -> Evaluation {
    let dependents = collect_dependents(input);
    let mut findings: Vec<Finding> = Vec::new();
    for (path, resources) in dependents.files() {
        findings.extend(files::check_file(input, path).map(|found| found.into_finding(path, &resources)));
    }
    for (name, (subject, resources)) in &dependents.subjects {
        findings.extend(
            files::check_unexpected_files(input, name, subject)
                .into_iter()
                .map(|(path, found)| found.into_finding(&path, resources)),
        );
        findings.extend(check_resolution(input, name, subject, resources));
    }
    findings.extend(files::check_install_order(input, &dependents.files()));
    // Several subjects can produce the same finding.
    let mut merged: BTreeMap<(FindingClass, String, String, String), BTreeSet<String>> = BTreeMap::new();
    for finding in findings {
        merged
            .entry((finding.class, finding.what, finding.expected, finding.found))
            .or_default()
            .extend(finding.resources);
    }
    let findings: Vec<Finding> = merged
        .into_iter()
        .map(|((class, what, expected, found), resources)| Finding {
            class,
            what,
            expected,
            found,
            resources,
        })
        .collect();
    let resources = derive_verdicts(input.baseline, &findings);
    let (expected, root) = root_hashes(input, &dependents);
    Evaluation { findings, resources, expected, root }
}

/// The subjects in use on the node, each with the resources that depend on it.
struct Dependents<'a> {
    subjects: BTreeMap<&'a str, (&'a Subject, BTreeSet<String>)>,
}

impl<'a> Dependents<'a> {
    fn files(&self) -> BTreeMap<&'a AbsolutePath, BTreeSet<String>> {
        let mut files: BTreeMap<&AbsolutePath, BTreeSet<String>> = BTreeMap::new();
        for (subject, resources) in self.subjects.values() {
            for path in &subject.files {
                files.entry(path).or_default().extend(resources.iter().cloned());
            }
        }
        files
    }
}

fn collect_dependents<'a>(input: &EvaluationInput<'a>) -> Dependents<'a> {
    let mut subjects: BTreeMap<&str, (&Subject, BTreeSet<String>)> = BTreeMap::new();
    for (resource, name) in input.resources {
        if let Some((name, subject)) = input.baseline.subjects.get_key_value(name) {
            let entry = subjects.entry(name).or_insert_with(|| (subject, BTreeSet::new()));
            entry.1.insert(resource.clone());
        }
    }
    Dependents { subjects }
}

/// Reports the dependency problems of a subject that did not exist when it was validated.
fn check_resolution(
    input: &EvaluationInput<'_>,
    name: &str,
    subject: &Subject,
    resources: &BTreeSet<String>,
) -> Option<Finding> {
    let resolution = input.inventory.resolutions.get(name)?;
    let new: Vec<&str> = resolution.problems.difference(&subject.problems).map(String::as_str).collect();
    let first = new.first()?;
    let more = match new.len() {
        1 => String::new(),
        count => format!("; and {} more", count - 1),
    };
    Some(Finding {
        class: if input.installing { FindingClass::Installing } else { FindingClass::Broken },
        what: name.to_owned(),
        expected: "compatible dependencies".to_owned(),
        found: format!("{first}{more}"),
        resources: resources.clone(),
    })
}

fn derive_verdicts(baseline: &Baseline, findings: &[Finding]) -> BTreeMap<String, ReadinessVerdict> {
    let mut worst: BTreeMap<&String, (ReadinessDegree, &Finding, usize)> = BTreeMap::new();
    for finding in findings {
        let Some(degree) = finding.class.degree() else { continue };
        for resource in &finding.resources {
            let entry = worst.entry(resource).or_insert((degree, finding, 0));
            entry.2 += 1;
            if degree > entry.0 {
                (entry.0, entry.1) = (degree, finding);
            }
        }
    }
    let verdict = |(resource, (degree, finding, count)): (&String, (ReadinessDegree, &Finding, usize))| {
        let more = if count > 1 { format!(" (and {} more)", count - 1) } else { String::new() };
        let reason = format!("{}{more}", finding.message(baseline.generation.0));
        (resource.clone(), ReadinessVerdict { degree, reason })
    };
    worst.into_iter().map(verdict).collect()
}

fn root_hashes(input: &EvaluationInput<'_>, dependents: &Dependents<'_>) -> (ContentHash, ContentHash) {
    let nothing = PathContent::Missing;
    let is_optional = |path: &AbsolutePath| {
        dependents.subjects.values().any(|(subject, _)| subject.optional.contains(path))
    };
    // An optional file is included only if the node has it.
    let has = |path: &AbsolutePath| {
        input.inventory.files.get(path).is_some_and(|content| *content != PathContent::Missing)
    };
    let files: Vec<&AbsolutePath> =
        dependents.files().into_keys().filter(|path| !is_optional(path) || has(path)).collect();
    let of_baseline = |path: &&AbsolutePath| input.baseline.components.get_key_value(*path);
    let expected = root::hash_expected(files.iter().filter_map(of_baseline));
    let of_node = |path: &AbsolutePath| input.inventory.files.get(path).unwrap_or(&nothing);
    let found: BTreeMap<&AbsolutePath, &PathContent> =
        files.iter().filter(|path| of_baseline(path).is_some()).map(|path| (*path, of_node(path))).collect();
    (expected, root::hash_found(&found))
}

impl Finding {
    /// Formats the finding for display, as a sentence without a full stop. The console strips the prefix
    /// `{what} is {class}: `, so keep that form.
    pub fn message(&self, generation: u64) -> String {
        let Self { class, what, expected, found, .. } = self;
        match class {
            FindingClass::Broken => format!("{what} cannot be started: {found}"),
            _ => format!("{what} is {class}: baseline {generation} expects {expected}; found {found}"),
        }
    }

    /// Converts the finding to its stored form.
    pub fn to_record(&self, generation: u64) -> FindingRecord {
        let class = self.class.to_string();
        FindingRecord { what: self.what.clone(), class, text: self.message(generation) }
    }
}

#[cfg(test)]
mod tests;
