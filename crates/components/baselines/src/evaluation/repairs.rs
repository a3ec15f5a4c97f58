//! Plans repairs: the file changes that restore a node to the validated baseline.
//!
//! Newer files are kept, because otherwise a repair would undo security updates. Only a newly joined node in
//! maintenance mode is made to match exactly, because it cannot run groups until it does.

use super::{EvaluationInput, collect_dependents, files};
use crate::inventory::PathContent;
use model::AbsolutePath;
use model::stored::{Baseline, Component};
use std::collections::{BTreeMap, BTreeSet};

/// The change that repairs one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileRepair {
    /// The component to install. `None` means remove the file, because it shadows a validated file or is foreign.
    pub replacement: Option<Component>,
    /// The resources that depend on the file, as `GROUP/RESOURCE`.
    pub resources: BTreeSet<String>,
}

/// Returns the required repairs, by path. With `exact_match`, also repairs files that are newer or that differ only
/// in owner or permissions.
pub fn plan_repairs(input: &EvaluationInput<'_>, exact_match: bool) -> BTreeMap<AbsolutePath, FileRepair> {
    let dependents = collect_dependents(input);
    let mut repairs = BTreeMap::new();
    for (path, resources) in dependents.files() {
        let differs =
            files::check_file(input, path).is_some_and(|difference| exact_match || difference.excludes());
        let expected = input.baseline.components.get(path).filter(|_| differs);
        if let Some(component) = expected {
            repairs.insert(path.clone(), FileRepair { replacement: Some(component.clone()), resources });
        }
    }
    for path in unreferenced_files(input.baseline) {
        let (Some(component), None) = (input.baseline.components.get(path), repairs.get(path)) else {
            continue;
        };
        let is_missing = input.inventory.files.get(path).is_none_or(|found| *found == PathContent::Missing);
        if is_missing
            || files::check_file(input, path).is_some_and(|difference| exact_match || difference.excludes())
        {
            repairs.insert(
                path.clone(),
                FileRepair { replacement: Some(component.clone()), resources: BTreeSet::new() },
            );
        }
    }
    for (name, (subject, resources)) in &dependents.subjects {
        for path in files::unexpected_files(input, name, subject) {
            let repair = repairs
                .entry(path)
                .or_insert_with(|| FileRepair { replacement: None, resources: BTreeSet::new() });
            repair.resources.extend(resources.iter().cloned());
        }
    }
    repairs
}

/// Returns the repairs of files that have the right content, but not the owner or mode that is new in this baseline
/// compared with `before`. [`plan_repairs`] tolerates another owner or an additional permission.
pub fn plan_access_changes(
    input: &EvaluationInput<'_>,
    before: &Baseline,
) -> BTreeMap<AbsolutePath, FileRepair> {
    let access = |component: &Component| (component.mode, component.uid, component.gid);
    let mut repairs = plan_repairs(input, true);
    repairs.retain(|path, repair| {
        repair.replacement.as_ref().is_some_and(|expected| {
            input.inventory.files.get(path).and_then(PathContent::content) == Some(&expected.content)
                && before.components.get(path).map(access) != Some(access(expected))
        })
    });
    repairs
}

/// Returns the baseline files that no subject depends on. Only bundles add such files.
pub fn unreferenced_files(baseline: &Baseline) -> Vec<&AbsolutePath> {
    // Fast path, because this runs on every scan: without bundles there are no such files.
    if baseline.bundles.is_empty() {
        return Vec::new();
    }
    let used: BTreeSet<&AbsolutePath> =
        baseline.subjects.values().flat_map(|subject| &subject.files).collect();
    baseline.components.keys().filter(|path| !used.contains(path)).collect()
}
