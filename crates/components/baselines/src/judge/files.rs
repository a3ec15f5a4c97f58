//! Evaluates individual files against the baseline.

use super::{Class, Finding, Question};
use crate::compare::{self, Relation};
use crate::inventory::{PathContent, Seen};
use model::AbsolutePath;
use model::stored::{Component, Content, KnownContent, Subject, Waiver};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// A finding that does not yet have its path and affected resources.
pub(super) struct Difference {
    class: Class,
    expected: String,
    found: String,
}

impl Difference {
    /// Returns whether the difference excludes the affected resources from the node.
    pub(super) fn excludes(&self) -> bool {
        self.class.excludes()
    }

    pub(super) fn on(self, path: &AbsolutePath, resources: &BTreeSet<String>) -> Finding {
        let Self { class, expected, found } = self;
        Finding { class, what: path.to_string(), expected, found, resources: resources.clone() }
    }
}

/// Returns how a baseline file differs on the node; `None` if it matches or the difference is waived.
pub(super) fn of_file(input: &Question<'_>, path: &AbsolutePath) -> Option<Difference> {
    let expected = input.baseline.components.get(path)?;
    let found = input.inventory.files.get(path).unwrap_or(&PathContent::Missing);
    if is_waived(input, path, found.content()) {
        return None;
    }
    let (class, description) = match found {
        PathContent::Missing => (missing(input, path, expected)?, "nothing".to_owned()),
        PathContent::Unreadable(reason) => (Class::Unreadable, format!("an unreadable file ({reason})")),
        PathContent::There(seen) => {
            (content(input, path, expected, seen)?, shown(input, path, expected, seen))
        }
    };
    // While the package manager is running, the file's state does not indicate the final result.
    let is_underway = input.installing && expected.package.is_some() && class.excludes();
    let class = if is_underway { Class::Installing } else { class };
    Some(Difference { class, expected: said(input, expected, class), found: description })
}

fn is_waived(input: &Question<'_>, path: &AbsolutePath, content: Option<&Content>) -> bool {
    let applies = |waiver: &Waiver| {
        waiver.path == *path
            && input.now < waiver.until
            && waiver.node.as_ref().is_none_or(|node| node == input.node)
            && waiver.content.as_ref().is_none_or(|wanted| Some(wanted) == content)
    };
    input.baseline.waivers.iter().any(applies)
}

/// Classifies a file that does not exist. It is `Missing` unless it is optional, or its package was upgraded and no
/// subject depends on the file any longer.
fn missing(input: &Question<'_>, path: &AbsolutePath, expected: &Component) -> Option<Class> {
    let subjects = || {
        let used = input.resources.values().filter_map(|name| {
            Some((name, input.baseline.subjects.get(name)?)).filter(|(_, subject)| subject.files.contains(path))
        });
        used.collect::<Vec<(&String, &Subject)>>()
    };
    if subjects().iter().all(|(_, subject)| subject.optional.contains(path)) {
        return None;
    }
    let is_newer = expected.package.as_ref().is_some_and(|was| {
        let is = input.inventory.packages.get(&was.name);
        is.and_then(|is| compare::packages(was, is)) == Some(Ordering::Greater)
    });
    let needs_file = |name: &String| {
        input.inventory.resolutions.get(name).is_none_or(|resolution| resolution.files.contains(path))
    };
    let is_needed = subjects().iter().any(|(name, _)| needs_file(name));
    Some(if is_newer && !is_needed { Class::Newer } else { Class::Missing })
}

fn content(input: &Question<'_>, path: &AbsolutePath, expected: &Component, seen: &Seen) -> Option<Class> {
    if is_below_floor(input, seen) {
        return Some(Class::BelowFloor);
    }
    let relation = compare::relation(expected, seen);
    if relation == Relation::Same {
        return permissions(expected, &seen.component);
    }
    if let Some(known) = known_content(input, path, seen) {
        let later = match (&expected.package, &known.package) {
            (Some(was), Some(is)) if was.name == is.name => compare::packages(was, is),
            _ => None,
        };
        let is_withdrawn = later == Some(Ordering::Greater);
        return Some(if is_withdrawn { Class::Withdrawn } else { Class::Older });
    }
    Some(match relation {
        Relation::Older => Class::Older,
        Relation::Newer => Class::Newer,
        Relation::Same | Relation::Foreign => Class::Foreign,
    })
}

/// Looks up the file's current content in the history of earlier baselines.
fn known_content<'a>(input: &Question<'a>, path: &AbsolutePath, seen: &Seen) -> Option<&'a KnownContent> {
    let known = input.baseline.known.get(path)?;
    known.iter().find(|known| known.content == seen.component.content)
}

fn is_below_floor(input: &Question<'_>, seen: &Seen) -> bool {
    let Some(package) = &seen.component.package else { return false };
    let Some(floor) = input.baseline.floors.get(&package.name) else { return false };
    let floor = crate::version::Version::parse(compare::scheme(floor.scheme), &floor.version).ok();
    let order = |floor: &crate::version::Version| compare::version(package)?.order(floor);
    floor.as_ref().and_then(order) == Some(Ordering::Less)
}

/// A lost permission can break a resource. An additional permission may be a mistake or an attack, but does not
/// cause failures.
fn permissions(expected: &Component, found: &Component) -> Option<Class> {
    if found.mode & expected.mode != expected.mode {
        return Some(Class::PermissionLost);
    }
    let same = (expected.mode, expected.uid, expected.gid) == (found.mode, found.uid, found.gid);
    (!same).then_some(Class::PermissionChanged)
}

fn said(input: &Question<'_>, expected: &Component, class: Class) -> String {
    match class {
        Class::PermissionLost | Class::PermissionChanged => access(expected),
        Class::BelowFloor => {
            let floor = expected.package.as_ref().and_then(|package| input.baseline.floors.get(&package.name));
            floor.map_or_else(|| compare::described(expected), |floor| format!("{} or later", floor.version))
        }
        _ => compare::described(expected),
    }
}

fn shown(input: &Question<'_>, path: &AbsolutePath, expected: &Component, seen: &Seen) -> String {
    if expected.content == seen.component.content && !is_below_floor(input, seen) {
        return access(&seen.component);
    }
    let mut text = compare::described(&seen.component);
    if let Some(known) = known_content(input, path, seen) {
        let version = known.package.as_ref().map(|package| format!(", {} {}", package.name, package.version));
        text.push_str(&format!(", as in baseline {}{}", known.generation, version.unwrap_or_default()));
    } else if seen.as_packaged == Some(false) {
        text.push_str(", which does not match the package's checksum");
    }
    text
}

fn access(component: &Component) -> String {
    format!("mode {:04o}, owner {}:{}", component.mode, component.uid, component.gid)
}

/// Reports the unpackaged files that a subject has come to depend on since validation, as shadowing a validated file
/// or as foreign. New packaged files are part of an update, which is reported through the package's other files.
pub(super) fn beside(
    input: &Question<'_>,
    name: &str,
    subject: &Subject,
) -> Vec<(AbsolutePath, Difference)> {
    let difference = |path: AbsolutePath| {
        let Some(PathContent::There(seen)) = input.inventory.files.get(&path) else { return None };
        let file_name = path.as_path().file_name();
        let same_name = |other: &&AbsolutePath| other.as_path().file_name() == file_name;
        let description = format!("{path}, {}", compare::described(&seen.component));
        Some(match subject.files.iter().find(same_name) {
            Some(hidden) => {
                let expected = input.baseline.components.get(hidden);
                let expected = expected.map(compare::described).unwrap_or_default();
                (hidden.clone(), Difference { class: Class::Shadowed, expected, found: description })
            }
            None => {
                let expected = "no file at this path".to_owned();
                (path, Difference { class: Class::Foreign, expected, found: description })
            }
        })
    };
    intruders(input, name, subject).into_iter().filter_map(difference).collect()
}

/// Returns the unpackaged, unwaived files that a subject depends on now but did not when it was validated.
pub(super) fn intruders(input: &Question<'_>, name: &str, subject: &Subject) -> Vec<AbsolutePath> {
    let Some(resolution) = input.inventory.resolutions.get(name) else { return Vec::new() };
    let is_unexpected = |path: &&AbsolutePath| match input.inventory.files.get(*path) {
        Some(PathContent::There(seen)) => {
            seen.component.package.is_none() && !is_waived(input, path, Some(&seen.component.content))
        }
        _ => false,
    };
    resolution.files.difference(&subject.files).filter(is_unexpected).cloned().collect()
}

/// Reports packages that were installed in violation of an order rule.
pub(super) fn out_of_order(
    input: &Question<'_>,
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
            component.and_then(|component| component.package.as_ref()).is_some_and(|package| package.name == rule.then)
        };
        let paths = files.iter().filter(|(path, _)| is_in_package(path));
        let resources: BTreeSet<String> =
            paths.flat_map(|(_, resources)| resources.iter().cloned()).collect();
        if !resources.is_empty() {
            findings.push(Finding {
                class: Class::OutOfOrder,
                what: format!("package {}", rule.then),
                expected: format!("{} first, then {}", rule.first, rule.then),
                found: format!("{} installed after {} (reinstall {})", rule.first, rule.then, rule.then),
                resources,
            });
        }
    }
    findings
}
