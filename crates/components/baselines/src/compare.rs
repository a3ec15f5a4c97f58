//! Classifies a file relative to its expected content: same, older, newer, or foreign (no version order exists).
//!
//! An unrecognized file never counts as newer. A file is newer only in these cases:
//!
//! 1. Both files belong to the same package, the package version is later by the package manager's rules, and the
//!    package manager's recorded checksum does not contradict the file.
//! 2. Neither file belongs to a package, and the file is a library that defines a strict superset of the symbols.
//! 3. Neither file belongs to a package, and the file is a symlink to a later version of the same name
//!    (`libx.so.4.1` instead of `libx.so.4.0`).
//!
//! The test for *older* is less strict, because *older* and *foreign* have the same effect on readiness. A library
//! that lacks symbols, or a symlink to an earlier version, is older even if it now belongs to another package or to
//! no package.

use crate::inventory::FoundFile;
use crate::symbols;
use crate::version::{Scheme, Version};
use model::stored::{Component, Content, Floor, PackageScheme, PackageVersion};
use std::cmp::Ordering;

/// The relation of a file to its expected content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Relation {
    /// The content is identical.
    Same,
    /// The file is older than expected.
    Older,
    /// The file is newer than expected.
    Newer,
    /// The content differs and cannot be ordered.
    Foreign,
}

/// Compares the component that was found with the expected one.
pub fn relation(expected: &Component, found_file: &FoundFile) -> Relation {
    let found = &found_file.component;
    if expected.content == found.content {
        return Relation::Same;
    }
    match (&expected.package, &found.package) {
        (Some(was), Some(is)) if was.name == is.name => match compare_packages(was, is) {
            Some(Ordering::Less) => return Relation::Older,
            Some(Ordering::Greater) if found_file.as_packaged != Some(false) => return Relation::Newer,
            _ => {}
        },
        _ => {}
    }
    let by_content =
        compare_symbols(expected, found).or_else(|| compare_links(&expected.content, &found.content));
    let is_unpackaged = expected.package.is_none() && found.package.is_none();
    match by_content {
        Some(Ordering::Less) => Relation::Older,
        Some(Ordering::Greater) if is_unpackaged => Relation::Newer,
        _ => Relation::Foreign,
    }
}

/// Compares two package versions. Returns `Less` if the second argument is older than the first.
pub fn compare_packages(was: &PackageVersion, is: &PackageVersion) -> Option<Ordering> {
    parse_version(is)?.compare(&parse_version(was)?)
}

/// Compares `version` with a floor by the rules of `scheme`. Returns `None` if either is invalid in that scheme.
///
/// The floor's own scheme is ignored, because it is a guess if neither its bundle nor the baseline had the package.
pub fn compare_with_floor(version: &str, scheme: PackageScheme, floor: &Floor) -> Option<Ordering> {
    let parse = |text| Version::parse(version_scheme(scheme), text).ok();
    parse(version)?.compare(&parse(&floor.version)?)
}

/// Parses a package's version. Returns `None` if it is invalid in the package's scheme.
pub fn parse_version(package: &PackageVersion) -> Option<Version> {
    Version::parse(version_scheme(package.scheme), &package.version).ok()
}

/// Returns the version scheme of a package manager.
pub fn version_scheme(package_scheme: PackageScheme) -> Scheme {
    match package_scheme {
        PackageScheme::Dpkg => Scheme::Dpkg,
        PackageScheme::Rpm => Scheme::Rpm,
    }
}

fn compare_symbols(expected: &Component, found: &Component) -> Option<Ordering> {
    let by_sets = match (&expected.symbols, &found.symbols) {
        (Some(was), Some(is)) => symbols::compare_sets(is, was),
        _ => None,
    };
    // Equal symbols or symbol versions give no information about the order of two different builds.
    let is_decisive = |order: &Ordering| *order != Ordering::Equal;
    by_sets.filter(is_decisive).or_else(|| {
        let read = |component: &Component| Version::parse(Scheme::Symbols, &component.defines.join(" ")).ok();
        read(found)?.compare(&read(expected)?).filter(is_decisive)
    })
}

/// Compares two symlinks whose targets are numbered versions of the same name.
fn compare_links(expected: &Content, found: &Content) -> Option<Ordering> {
    let (Content::Link(was), Content::Link(is)) = (expected, found) else { return None };
    let ((stem, was), (other, is)) = (split_version_suffix(was)?, split_version_suffix(is)?);
    (stem == other).then(|| is.cmp(&was)).filter(|order| *order != Ordering::Equal)
}

/// Splits `libx.so.4.0` into `libx.so` and `[4, 0]`.
fn split_version_suffix(target: &str) -> Option<(&str, Vec<u64>)> {
    let is_number = |part: &&str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let count = target.rsplit('.').take_while(is_number).count();
    let mut parts: Vec<&str> = target.rsplitn(count + 1, '.').collect();
    let stem = parts.pop()?;
    if parts.is_empty() {
        return None;
    }
    let numbers: Result<Vec<u64>, _> = parts.into_iter().rev().map(str::parse).collect();
    Some((stem, numbers.ok()?))
}

/// Describes a component briefly: by package and version if it has a package, and by content.
pub fn describe_component(component: &Component) -> String {
    let content = describe_content(component);
    match (&component.package, &component.content) {
        (Some(package), _) => format!("{} {} ({content})", package.name, package.version),
        (None, Content::Link(_)) => content,
        (None, Content::Blake3(_)) => format!("an unpackaged file ({content})"),
    }
}

/// Describes a component by its content alone.
pub(crate) fn describe_content(component: &Component) -> String {
    match &component.content {
        Content::Link(target) => format!("a link to {target}"),
        Content::Blake3(hash) => {
            let hash = hash.to_string();
            let defines = component.defines.last().map(|last| format!("defines {last}, "));
            format!("{}content {}", defines.unwrap_or_default(), &hash[..12])
        }
    }
}

#[cfg(test)]
mod tests;
