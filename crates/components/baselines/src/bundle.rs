//! Computes the next baseline from the current baseline and the contents of a bundle, or refuses the bundle.
//!
//! The cluster of 1999 broke because a bundle, installed in the wrong order, overwrote newer files with older ones.
//! These checks detect that before any part of the bundle is installed on a node:
//!
//! | Error | Condition |
//! |---|---|
//! | [`BundleRuleError::OtherCluster`] | The bundle was built for another cluster. |
//! | [`BundleRuleError::TooEarly`] | The bundle requires a later baseline. |
//! | [`BundleRuleError::Replayed`] | The same or a later version of the bundle is already installed. |
//! | [`BundleRuleError::OutOfOrder`] | A bundle or package that must come later is already installed. |
//! | [`BundleRuleError::BelowFloor`] | A package in the bundle is older than its floor. |
//! | [`BundleRuleError::Downgrade`] | A file or package is older than the validated one and is not in `lowers`. |
//!
//! Files without a version order (scripts, local builds) are accepted, because the signer has reviewed them.

use crate::capture::{self, Provenance};
use crate::change::{self, Direction};
use crate::compare;
use crate::version::{Scheme, Version};
use model::stored::{Baseline, BaselineOrigin, Bundle, Component, Content, Floor, PackageVersion, Subject};
use model::{AbsolutePath, BaselineGeneration, ClusterId};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of downgrades listed in an error; the rest are only counted.
const LISTED_DOWNGRADES_MAX: usize = 5;

/// A file in a bundle, as it will appear on the nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncomingFile {
    /// The file's content and metadata.
    pub component: Component,
    /// Names of the shared libraries that the file needs.
    pub needs: BTreeSet<String>,
}

/// The parsed contents of a bundle.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contents {
    /// The files that the bundle contains outside any package.
    pub files: BTreeMap<AbsolutePath, IncomingFile>,
    /// The packages in installation order, with their files. Configuration files are excluded, because package
    /// managers do not overwrite them.
    pub packages: Vec<(PackageVersion, BTreeMap<AbsolutePath, IncomingFile>)>,
}

/// The reason why a bundle cannot be installed over the current baseline.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BundleRuleError {
    /// The bundle is for another cluster.
    #[error("the bundle was built for cluster {given}, but this is cluster {here}")]
    OtherCluster {
        /// The cluster named in the bundle.
        given: ClusterId,
        here: ClusterId,
    },
    /// The bundle requires a later baseline.
    #[error("the bundle requires baseline {requires} or later, but the current baseline is {present}")]
    TooEarly {
        /// The minimum generation that the bundle requires.
        requires: BaselineGeneration,
        /// The current generation.
        present: BaselineGeneration,
    },
    /// The same or a later version of the bundle is already installed.
    #[error(
        "{name} {installed} is already installed, and {version} is {}",
        if *.is_older { "older" } else { "not newer" }
    )]
    Replayed {
        /// Name of the bundle.
        name: String,
        /// Version of the bundle.
        version: String,
        /// The installed version.
        installed: String,
        /// Whether `version` is older than `installed`.
        is_older: bool,
    },
    /// A bundle or package that must be installed later is already installed.
    #[error(
        "{first} must be installed before {then}, but {then} {installed} is already installed and its files \
         would be overwritten"
    )]
    OutOfOrder {
        /// This bundle, or a package in it.
        first: String,
        /// The bundle or package that must be installed after `first`.
        then: String,
        /// The installed version of `then`.
        installed: String,
    },
    /// An order rule of the bundle contradicts another rule.
    #[error(
        "the bundle requires {first} to be installed before {then}, which conflicts with another order rule"
    )]
    ConflictingRule {
        /// The name that the bundle's rule puts first.
        first: String,
        /// The name that the bundle's rule puts second.
        then: String,
    },
    /// A package is older than its floor.
    #[error(
        "package {package} {version} is below the floor {floor}{}",
        .reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default()
    )]
    BelowFloor {
        /// Name of the package.
        package: String,
        /// Version of the package in the bundle.
        version: String,
        /// The minimum allowed version.
        floor: String,
        /// The reason that was recorded with the floor.
        reason: Option<String>,
    },
    /// The bundle would downgrade validated files or packages.
    #[error(
        "the bundle would downgrade validated components: {}{}",
        .listed.join("; "),
        if *.more > 0 { format!("; and {} more", .more) } else { String::new() }
    )]
    Downgrade {
        /// Descriptions of the first few downgrades.
        listed: Vec<String>,
        /// Number of further downgrades.
        more: usize,
    },
}

/// Computes the baseline that results from installing a bundle.
pub fn next_baseline(
    current: &Baseline,
    bundle: &Bundle,
    contents: &Contents,
    mut provenance: Provenance,
) -> Result<Baseline, BundleRuleError> {
    check_applicable(current, bundle)?;
    let floors = merge_floors(current, bundle)?;
    let order = merge_order_rules(current, bundle)?;
    check_package_downgrades(current, bundle, contents)?;
    let (components, subjects) = merge_components(current, contents);
    check_file_downgrades(current, bundle, &components)?;
    let origin = BaselineOrigin::Bundle { name: bundle.name.clone(), version: bundle.version.clone() };
    provenance.reason.get_or_insert_with(|| bundle.reason.clone());
    let mut next = capture::build_next(Some(current), provenance, origin, components, subjects);
    (next.floors, next.order) = (floors, order);
    next.bundles.insert(bundle.name.clone(), bundle.version.clone());
    Ok(next)
}

/// Checks that a bundle applies to this cluster and its current baseline.
///
/// Fails if the bundle is for another cluster, requires a later baseline, or is not newer than the installed version.
pub fn check_applicable(current: &Baseline, bundle: &Bundle) -> Result<(), BundleRuleError> {
    if let Some(given) = bundle.cluster.filter(|given| *given != current.cluster) {
        return Err(BundleRuleError::OtherCluster { given, here: current.cluster });
    }
    if current.generation < bundle.requires {
        return Err(BundleRuleError::TooEarly { requires: bundle.requires, present: current.generation });
    }
    let Some(installed) = current.bundles.get(&bundle.name) else { return Ok(()) };
    match compare_versions(&bundle.version, installed) {
        Some(Ordering::Greater) => Ok(()),
        order => Err(BundleRuleError::Replayed {
            name: bundle.name.clone(),
            version: bundle.version.clone(),
            installed: installed.clone(),
            is_older: order == Some(Ordering::Less),
        }),
    }
}

/// Compares two bundle versions: as semantic versions if both are valid as such, otherwise by dpkg's rules, which
/// order any version that begins with a digit.
pub fn compare_versions(left: &str, right: &str) -> Option<Ordering> {
    let order = |scheme| Version::parse(scheme, left).ok()?.compare(&Version::parse(scheme, right).ok()?);
    order(Scheme::Semver).or_else(|| order(Scheme::Dpkg))
}

/// Returns whether `text` is a valid bundle version.
pub fn is_version(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit()) && Version::parse(Scheme::Dpkg, text).is_ok()
}

/// Merges the bundle's floors into the current ones and checks its packages against them. Never lowers a floor.
fn merge_floors(current: &Baseline, bundle: &Bundle) -> Result<BTreeMap<String, Floor>, BundleRuleError> {
    let mut floors = current.floors.clone();
    for (package, floor) in &bundle.floors {
        // A bundle without the package can only guess its scheme.
        let bundled = bundle.packages.iter().map(|archive| (&archive.package.name, archive.package.scheme));
        let validated = current.components.values().filter_map(|file| file.package.as_ref());
        let mut known = bundled.chain(validated.map(|validated| (&validated.name, validated.scheme)));
        let scheme = known.find(|(name, _)| *name == package).map_or(floor.scheme, |(_, scheme)| scheme);
        let floor = Floor { scheme, ..floor.clone() };
        let is_raised = floors.get(package).is_none_or(|existing| {
            match compare::compare_with_floor(&floor.version, scheme, existing) {
                Some(Ordering::Greater) => true,
                Some(Ordering::Equal) | None => existing.scheme != scheme,
                Some(Ordering::Less) => false,
            }
        });
        if is_raised {
            floors.insert(package.clone(), floor);
        }
    }
    for package in bundle.packages.iter().map(|archive| archive.package.package_version()) {
        let Some(floor) = floors.get(&package.name) else { continue };
        let order = compare::compare_with_floor(&package.version, package.scheme, floor);
        if !matches!(order, Some(Ordering::Equal | Ordering::Greater)) {
            let reason = (!floor.reason.is_empty()).then(|| floor.reason.clone());
            let PackageVersion { name, version, .. } = package;
            return Err(BundleRuleError::BelowFloor {
                package: name,
                version,
                floor: floor.version.clone(),
                reason,
            });
        }
    }
    Ok(floors)
}

/// Merges the bundle's order rules into the current ones and checks that the installation obeys them.
fn merge_order_rules(
    current: &Baseline,
    bundle: &Bundle,
) -> Result<Vec<model::stored::OrderRule>, BundleRuleError> {
    let mut rules = current.order.clone();
    for rule in &bundle.order {
        if rules.iter().any(|other| (&other.first, &other.then) == (&rule.then, &rule.first)) {
            return Err(BundleRuleError::ConflictingRule {
                first: rule.first.clone(),
                then: rule.then.clone(),
            });
        }
        if !rules.contains(rule) {
            rules.push(rule.clone());
        }
    }
    let mut installed = current.bundles.clone();
    let of_files = current.components.values().filter_map(|component| component.package.as_ref());
    installed.extend(of_files.map(|package| (package.name.clone(), package.version.clone())));
    // Packages are installed first; the bundle's own files are then written over them.
    let packages = bundle.packages.iter().map(|archive| archive.package.name.as_str());
    let incoming_names: Vec<&str> = packages.chain([bundle.name.as_str()]).collect();
    let position = |name: &str| incoming_names.iter().rposition(|other| *other == name);
    for rule in &rules {
        let Some(first) = position(&rule.first) else { continue };
        let version = match position(&rule.then) {
            Some(then) if then > first => continue,
            Some(_) => "(from this bundle)",
            None => match installed.get(&rule.then) {
                Some(version) => version,
                None => continue,
            },
        };
        let (first, then) = (rule.first.clone(), rule.then.clone());
        return Err(BundleRuleError::OutOfOrder { first, then, installed: version.to_owned() });
    }
    Ok(rules)
}

fn refuse_downgrades(downgrades: Vec<String>) -> Result<(), BundleRuleError> {
    if downgrades.is_empty() {
        return Ok(());
    }
    let more = downgrades.len().saturating_sub(LISTED_DOWNGRADES_MAX);
    Err(BundleRuleError::Downgrade {
        listed: downgrades.into_iter().take(LISTED_DOWNGRADES_MAX).collect(),
        more,
    })
}

/// Checks the bundle's packages against the validated versions and the withdrawn versions.
fn check_package_downgrades(
    current: &Baseline,
    bundle: &Bundle,
    contents: &Contents,
) -> Result<(), BundleRuleError> {
    let validated = crate::guard::minimum_versions(current);
    let withdrawn = crate::guard::withdrawn_versions(current);
    let bad = contents.packages.iter().filter_map(|(package, _)| {
        let (name, version) = (&package.name, &package.version);
        if bundle.lowers.contains(name) {
            return None;
        }
        if withdrawn.get(name).is_some_and(|versions| versions.contains(version)) {
            return Some(format!("{name} {version} was withdrawn by a rollback"));
        }
        let minimum = validated.get(name)?;
        let is_older = compare::compare_packages(minimum, package) == Some(Ordering::Less);
        is_older.then(|| format!("{name} {version} would replace {}", minimum.version))
    });
    refuse_downgrades(bad.collect())
}

/// Checks the resulting files against the validated files and their contents in earlier baselines.
fn check_file_downgrades(
    current: &Baseline,
    bundle: &Bundle,
    next: &BTreeMap<AbsolutePath, Component>,
) -> Result<(), BundleRuleError> {
    let is_intended = |path: &AbsolutePath| {
        let package = next.get(path).and_then(|component| component.package.as_ref());
        bundle.lowers.contains(&path.to_string())
            || package.is_some_and(|package| bundle.lowers.contains(&package.name))
    };
    let changes = change::between(&current.components, next).into_iter();
    let bad = changes.filter(|change| !is_intended(&change.path)).filter_map(|change| {
        let now = next.get(&change.path)?;
        let known = current.known.get(&change.path).into_iter().flatten();
        let before = known.into_iter().find(|known| known.content == now.content);
        match (change.direction, before) {
            (Direction::Access | Direction::Added | Direction::Removed, _) => None,
            (Direction::Lowered, _) => {
                Some(format!("{} would change from {} to {}", change.path, change.from, change.to))
            }
            (_, Some(before)) => Some(format!(
                "{} would revert to {}, as in baseline {}",
                change.path, change.to, before.generation
            )),
            _ => None,
        }
    });
    refuse_downgrades(bad.collect())
}

/// Computes the components, and the subjects that depend on them, after the bundle is installed.
fn merge_components(
    current: &Baseline,
    contents: &Contents,
) -> (BTreeMap<AbsolutePath, Component>, BTreeMap<String, Subject>) {
    let mut next = current.components.clone();
    // All incoming files by path, including package files outside the baseline, which may become dependencies.
    let mut incoming_files: BTreeMap<&AbsolutePath, IncomingFile> = BTreeMap::new();
    for (package, files) in &contents.packages {
        let is_gone = |path: &AbsolutePath, component: &Component| {
            component.package.as_ref().is_some_and(|owner| owner.name == package.name)
                && !files.contains_key(path)
                && !is_configuration(path)
        };
        next.retain(|path, component| !is_gone(path, component));
        for (path, file) in files {
            let component = Component { package: Some(package.clone()), ..file.component.clone() };
            if next.contains_key(path) {
                next.insert(path.clone(), component.clone());
            }
            incoming_files.insert(path, IncomingFile { component, needs: file.needs.clone() });
        }
    }
    for (path, file) in &contents.files {
        // The package database determines the owner of a file, regardless of what installed the file.
        let of_package = incoming_files.get(path).map(|incoming| &incoming.component).or(next.get(path));
        let package =
            of_package.and_then(|component| component.package.clone()).or(file.component.package.clone());
        let component = Component { package, ..file.component.clone() };
        next.insert(path.clone(), component.clone());
        incoming_files.insert(path, IncomingFile { component, needs: file.needs.clone() });
    }
    let mut subjects = current.subjects.clone();
    for subject in subjects.values_mut() {
        subject.files.retain(|path| next.contains_key(path));
        subject.optional.retain(|path| next.contains_key(path));
        add_dependencies(subject, &incoming_files);
    }
    // Also include the dependencies of the bundle's own files, even if no subject depends on those files yet.
    let mut own = Subject { files: contents.files.keys().cloned().collect(), ..Subject::default() };
    add_dependencies(&mut own, &incoming_files);
    for path in subjects.values().flat_map(|subject| &subject.files).chain(&own.files) {
        if let Some(file) = incoming_files.get(path) {
            next.entry(path.clone()).or_insert_with(|| file.component.clone());
        }
    }
    add_unused_packages(contents, &mut next);
    (next, subjects)
}

/// Adds one representative file for each package that nothing depends on yet, so that the baseline records the
/// package's version and the guard enforces it.
fn add_unused_packages(contents: &Contents, next: &mut BTreeMap<AbsolutePath, Component>) {
    for (package, files) in &contents.packages {
        let is_known = |component: &Component| {
            component.package.as_ref().is_some_and(|owner| owner.name == package.name)
        };
        if next.values().any(is_known) {
            continue;
        }
        if let Some((path, file)) =
            files.iter().min_by_key(|(path, file)| representative_rank(path, &file.component))
        {
            let component = Component { package: Some(package.clone()), ..file.component.clone() };
            next.insert(path.clone(), component);
        }
    }
}

/// Sort key for choosing the representative file of a package; lower is better. Minimal systems omit documentation.
fn representative_rank(path: &AbsolutePath, component: &Component) -> (bool, bool, bool) {
    let is_link = matches!(component.content, Content::Link(_));
    (is_link, component.mode & 0o111 == 0, path.as_path().starts_with("/usr/share"))
}

/// Returns whether `path` is a configuration file. Package managers do not restore these.
fn is_configuration(path: &AbsolutePath) -> bool {
    path.as_path().starts_with("/etc")
}

/// Adds to `subject` the transitive dependencies of its files (libraries, symlink targets) that the bundle provides.
fn add_dependencies(subject: &mut Subject, incoming_files: &BTreeMap<&AbsolutePath, IncomingFile>) {
    let mut by_name: BTreeMap<&str, Vec<&AbsolutePath>> = BTreeMap::new();
    for path in incoming_files.keys() {
        let name = path.as_path().file_name().and_then(|name| name.to_str());
        by_name.entry(name.unwrap_or_default()).or_default().push(path);
    }
    let mut pending: Vec<AbsolutePath> = subject.files.iter().cloned().collect();
    while let Some(path) = pending.pop() {
        let Some(file) = incoming_files.get(&path) else { continue };
        let linked = match &file.component.content {
            Content::Link(target) => resolve_link_target(&path, target),
            Content::Blake3(_) => None,
        };
        let has = |name: &String| subject.files.iter().any(|path| path.as_path().ends_with(name));
        let needed =
            file.needs.iter().filter(|name| !has(name)).filter_map(|name| by_name.get(name.as_str()));
        let needed =
            needed.flatten().copied().cloned().chain(linked.filter(|path| incoming_files.contains_key(path)));
        for path in needed.collect::<Vec<_>>() {
            if subject.files.insert(path.clone()) {
                pending.push(path);
            }
        }
    }
}

/// Resolves the target of the symlink at `path` lexically. Returns `None` if the target escapes the root directory.
pub fn resolve_link_target(path: &AbsolutePath, target: &str) -> Option<AbsolutePath> {
    let mut parts: Vec<&str> = match target.starts_with('/') {
        true => Vec::new(),
        false => path.as_path().parent()?.to_str()?.split('/').filter(|part| !part.is_empty()).collect(),
    };
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()?),
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/")).parse().ok()
}

#[cfg(test)]
mod tests;
