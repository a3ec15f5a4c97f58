//! Evaluates individual files against the baseline.

use super::{EvaluationInput, Finding, FindingClass};
use crate::compare::{self, Relation};
use crate::inventory::{FoundFile, PathContent};
use model::AbsolutePath;
use model::stored::{Component, Content, KnownContent, PackageVersion, Subject, Waiver};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// A finding that does not yet have its path and affected resources.
pub(super) struct Difference {
    class: FindingClass,
    expected: String,
    found: String,
}

impl Difference {
    /// Returns whether the difference excludes the affected resources from the node.
    pub(super) fn excludes(&self) -> bool {
        self.class.excludes()
    }

    pub(super) fn into_finding(self, path: &AbsolutePath, resources: &BTreeSet<String>) -> Finding {
        let Self { class, expected, found } = self;
        Finding { class, what: path.to_string(), expected, found, resources: resources.clone() }
    }
}

/// Returns how a baseline file differs on the node; `None` if it matches or the difference is waived.
pub(super) fn check_file(input: &EvaluationInput<'_>, path: &AbsolutePath) -> Option<Difference> {
    let expected = input.baseline.components.get(path)?;
    let found = input.inventory.files.get(path).unwrap_or(&PathContent::Missing);
    if is_waived(input, path, found.content()) {
        return None;
    }
    let (class, description) = match found {
        PathContent::Missing => (classify_missing(input, path, expected)?, "nothing".to_owned()),
        PathContent::Unreadable(reason) => {
            (FindingClass::Unreadable, format!("an unreadable file ({reason})"))
        }
        PathContent::Present(found_file) => (
            classify_content(input, path, expected, found_file)?,
            describe_found(input, path, expected, found_file),
        ),
    };
    // While the package manager is running, the file's state does not indicate the final result.
    let is_underway = input.installing && expected.package.is_some() && class.excludes();
    let class = if is_underway { FindingClass::Installing } else { class };
    Some(Difference { class, expected: describe_expected(input, expected, class), found: description })
}

fn is_waived(input: &EvaluationInput<'_>, path: &AbsolutePath, content: Option<&Content>) -> bool {
    let applies = |waiver: &Waiver| {
        waiver.path == *path
            && input.now < waiver.until
            && waiver.node.as_ref().is_none_or(|node| node == input.node)
            && waiver.content.as_ref().is_none_or(|waived| Some(waived) == content)
    };
    input.baseline.waivers.iter().any(applies)
}

/// Classifies a file that does not exist. It is `Missing` unless it is optional, or an upgrade has removed it and no
/// subject depends on the file any longer.
fn classify_missing(
    input: &EvaluationInput<'_>,
    path: &AbsolutePath,
    expected: &Component,
) -> Option<FindingClass> {
    let subjects = || {
        let used = input.resources.values().filter_map(|name| {
            Some((name, input.baseline.subjects.get(name)?))
                .filter(|(_, subject)| subject.files.contains(path))
        });
        used.collect::<Vec<(&String, &Subject)>>()
    };
    if subjects().iter().all(|(_, subject)| subject.optional.contains(path)) {
        return None;
    }
    let is_newer = expected.package.as_ref().is_some_and(|was| match installed_version(input, was) {
        Some(_) => is_upgraded(input, was),
        // A library with a new soname comes in a new package, and the former one is removed once it is unused.
        None => subjects().iter().all(|(name, subject)| is_intact_after_upgrade(input, name, subject)),
    });
    let needs_file = |name: &String| {
        input.inventory.resolutions.get(name).is_none_or(|resolution| resolution.files.contains(path))
    };
    let is_needed = subjects().iter().any(|(name, _)| needs_file(name));
    Some(if is_newer && !is_needed { FindingClass::Newer } else { FindingClass::Missing })
}

/// The installed version of a package, under its own name or a new one.
fn installed_version<'a>(
    input: &EvaluationInput<'a>,
    package: &PackageVersion,
) -> Option<&'a PackageVersion> {
    input.inventory.packages.get(&package.name).or_else(|| input.inventory.renamed.get(&package.name))
}

fn is_upgraded(input: &EvaluationInput<'_>, was: &PackageVersion) -> bool {
    installed_version(input, was).and_then(|is| compare::compare_packages(was, is)) == Some(Ordering::Greater)
}

/// Whether one of a subject's packages was upgraded, and all its dependencies still resolve.
fn is_intact_after_upgrade(input: &EvaluationInput<'_>, name: &str, subject: &Subject) -> bool {
    let mut packages =
        subject.files.iter().filter_map(|path| input.baseline.components.get(path)?.package.as_ref());
    input.inventory.resolutions.get(name).is_some_and(|now| now.problems.is_subset(&subject.problems))
        && packages.any(|package| is_upgraded(input, package))
}

/// Returns a file whose package has succeeded the expected one as if it had the expected package's name.
fn with_former_name(
    input: &EvaluationInput<'_>,
    expected: &Component,
    found: &FoundFile,
) -> Option<FoundFile> {
    let (was, is) = (expected.package.as_ref()?, found.component.package.as_ref()?);
    (input.inventory.renamed.get(&was.name) == Some(is)).then(|| {
        let package = Some(PackageVersion { name: was.name.clone(), ..is.clone() });
        FoundFile { component: Component { package, ..found.component.clone() }, ..*found }
    })
}

fn classify_content(
    input: &EvaluationInput<'_>,
    path: &AbsolutePath,
    expected: &Component,
    found_file: &FoundFile,
) -> Option<FindingClass> {
    let renamed = with_former_name(input, expected, found_file);
    if renamed.iter().chain([found_file]).any(|file| is_below_floor(input, file)) {
        return Some(FindingClass::BelowFloor);
    }
    // Any package can claim to be a successor, so a file that lacks symbols stays older.
    let relation = match (compare::relation(expected, found_file), &renamed) {
        (Relation::Foreign, Some(renamed)) => compare::relation(expected, renamed),
        (relation, _) => relation,
    };
    if relation == Relation::Same {
        return classify_permissions(expected, &found_file.component);
    }
    if let Some(known) = known_content(input, path, found_file) {
        let later = match (&expected.package, &known.package) {
            (Some(was), Some(is)) if was.name == is.name => compare::compare_packages(was, is),
            _ => None,
        };
        let is_withdrawn = later == Some(Ordering::Greater);
        return Some(if is_withdrawn { FindingClass::Withdrawn } else { FindingClass::Older });
    }
    Some(match relation {
        Relation::Older => FindingClass::Older,
        Relation::Newer => FindingClass::Newer,
        Relation::Same | Relation::Foreign => FindingClass::Foreign,
    })
}

/// Looks up the file's current content in the history of earlier baselines.
fn known_content<'a>(
    input: &EvaluationInput<'a>,
    path: &AbsolutePath,
    found_file: &FoundFile,
) -> Option<&'a KnownContent> {
    let known = input.baseline.known.get(path)?;
    known.iter().find(|known| known.content == found_file.component.content)
}

fn is_below_floor(input: &EvaluationInput<'_>, found_file: &FoundFile) -> bool {
    let Some(package) = &found_file.component.package else { return false };
    let Some(floor) = input.baseline.floors.get(&package.name) else { return false };
    compare::compare_with_floor(&package.version, package.scheme, floor) == Some(Ordering::Less)
}

/// A lost permission can break a resource. An additional permission may be a mistake or an attack, but does not
/// cause failures.
fn classify_permissions(expected: &Component, found: &Component) -> Option<FindingClass> {
    if found.mode & expected.mode != expected.mode {
        return Some(FindingClass::PermissionLost);
    }
    let same = (expected.mode, expected.uid, expected.gid) == (found.mode, found.uid, found.gid);
    (!same).then_some(FindingClass::PermissionChanged)
}

fn describe_expected(input: &EvaluationInput<'_>, expected: &Component, class: FindingClass) -> String {
    match class {
        FindingClass::PermissionLost | FindingClass::PermissionChanged => describe_access(expected),
        FindingClass::BelowFloor => {
            let floor =
                expected.package.as_ref().and_then(|package| input.baseline.floors.get(&package.name));
            floor.map_or_else(
                || compare::describe_component(expected),
                |floor| format!("{} or later", floor.version),
            )
        }
        _ => compare::describe_component(expected),
    }
}

fn describe_found(
    input: &EvaluationInput<'_>,
    path: &AbsolutePath,
    expected: &Component,
    found_file: &FoundFile,
) -> String {
    if expected.content == found_file.component.content && !is_below_floor(input, found_file) {
        return describe_access(&found_file.component);
    }
    let mut text = compare::describe_component(&found_file.component);
    if let Some(known) = known_content(input, path, found_file) {
        let version = known.package.as_ref().map(|package| format!(", {} {}", package.name, package.version));
        text.push_str(&format!(", as in baseline {}{}", known.generation, version.unwrap_or_default()));
    } else if found_file.as_packaged == Some(false) {
        text.push_str(", which does not match the package's checksum");
    }
    text
}

fn describe_access(component: &Component) -> String {
    format!("mode {:04o}, owner {}:{}", component.mode, component.uid, component.gid)
}

/// Reports the unpackaged files that a subject has come to depend on since validation, as shadowing a validated file
/// or as foreign. New packaged files are part of an update, which is reported through the package's other files.
pub(super) fn check_unexpected_files(
    input: &EvaluationInput<'_>,
    name: &str,
    subject: &Subject,
) -> Vec<(AbsolutePath, Difference)> {
    let difference = |path: AbsolutePath| {
        let Some(PathContent::Present(found_file)) = input.inventory.files.get(&path) else { return None };
        let file_name = path.as_path().file_name();
        let same_name = |other: &&AbsolutePath| other.as_path().file_name() == file_name;
        let description = format!("{path}, {}", compare::describe_component(&found_file.component));
        Some(match subject.files.iter().find(same_name) {
            Some(hidden) => {
                let expected = input.baseline.components.get(hidden);
                let expected = expected.map(compare::describe_component).unwrap_or_default();
                (hidden.clone(), Difference { class: FindingClass::Shadowed, expected, found: description })
            }
            None => {
                let expected = "no file at this path".to_owned();
                (path, Difference { class: FindingClass::Foreign, expected, found: description })
            }
        })
    };
    unexpected_files(input, name, subject).into_iter().filter_map(difference).collect()
}

/// Returns the unpackaged, unwaived files that a subject depends on now but did not when it was validated.
pub(super) fn unexpected_files(
    input: &EvaluationInput<'_>,
    name: &str,
    subject: &Subject,
) -> Vec<AbsolutePath> {
    let Some(resolution) = input.inventory.resolutions.get(name) else { return Vec::new() };
    let is_unexpected = |path: &&AbsolutePath| match input.inventory.files.get(*path) {
        Some(PathContent::Present(found_file)) => {
            found_file.component.package.is_none()
                && !is_waived(input, path, Some(&found_file.component.content))
        }
        _ => false,
    };
    resolution.files.difference(&subject.files).filter(is_unexpected).cloned().collect()
}

/// Reports packages that were installed in violation of an order rule.
pub(super) fn check_install_order(
    input: &EvaluationInput<'_>,
    files: &BTreeMap<&AbsolutePath, BTreeSet<String>>,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    for rule in &input.baseline.order {
        let when = |package: &String| input.inventory.installed.get(package);
        let (Some(first), Some(then)) = (when(&rule.first), when(&rule.then)) else { continue };
        if first <= then {
            continue;
        }
        let is_in_package = |path: &&AbsolutePath| {
            let component = input.baseline.components.get(*path);
            component
                .and_then(|component| component.package.as_ref())
                .is_some_and(|package| package.name == rule.then)
        };
        let paths = files.iter().filter(|(path, _)| is_in_package(path));
        let resources: BTreeSet<String> =
            paths.flat_map(|(_, resources)| resources.iter().cloned()).collect();
        if !resources.is_empty() {
            findings.push(Finding {
                class: FindingClass::OutOfOrder,
                what: format!("package {}", rule.then),
                expected: format!("{} first, then {}", rule.first, rule.then),
                found: format!("{} installed after {} (reinstall {})", rule.first, rule.then, rule.then),
                resources,
            });
        }
    }
    findings
}
