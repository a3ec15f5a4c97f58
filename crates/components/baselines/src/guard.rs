//! Decides whether an installer's change is allowed or refused.
//!
//! The guard refuses the kind of change that broke clusters in 1999 and still does: a downgrade of a validated
//! component. It also refuses versions that are below their floor or withdrawn. It refuses nothing else, because
//! security updates must not be blocked, and administrators disable a guard that raises false alarms. Changes that
//! cannot be ordered are therefore allowed, and [`crate::evaluation`] detects them afterwards.
//!
//! | Reason | Condition |
//! |---|---|
//! | [`RefusalReason::Older`] | The version is older than the validated version and any installed version. |
//! | [`RefusalReason::BelowFloor`] | The version is older than the package's floor. |
//! | [`RefusalReason::Withdrawn`] | The cluster was rolled back from this version. |
//! | [`RefusalReason::OlderFile`] | The package contains an older copy of a baseline file that it does not own. |
//!
//! A package that is covered by a [`Permit`] is not checked.

use crate::compare::{self, Relation};
use crate::inventory::FoundFile;
use model::stored::{Baseline, Component, KnownContent, PackageVersion, Permit};
use model::{AbsolutePath, Timestamp};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// The change that an installer is about to make to one package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// The package, with the version to be installed.
    pub package: PackageVersion,
    /// The currently installed version, if any.
    pub installed: Option<String>,
    /// The baseline files that the package would install, if known.
    pub files: BTreeMap<AbsolutePath, Component>,
    /// The source of the package, for display.
    pub source: String,
}

/// The reason for a refusal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RefusalReason {
    /// The version is older than the validated version.
    Older {
        /// The validated version.
        validated: String,
    },
    /// The version is older than the package's floor.
    BelowFloor {
        /// The minimum allowed version.
        floor: String,
        /// The reason that was recorded with the floor.
        reason: String,
    },
    /// The cluster was rolled back from this version.
    Withdrawn {
        /// The validated version.
        validated: String,
    },
    /// The package contains an older copy of a validated file that belongs to another package or to no package.
    OlderFile {
        /// Description of the file in the package.
        incoming: String,
        /// Description of the validated file.
        validated: String,
    },
}

/// A package that must not be installed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The refused package.
    pub package: PackageVersion,
    /// The currently installed version, if any.
    pub installed: Option<String>,
    /// The source of the package, for display.
    pub source: String,
    /// An affected baseline file, if one is known.
    pub file: Option<AbsolutePath>,
    /// The subjects (kinds of resources) that depend on `file`.
    pub subjects: Vec<String>,
    /// The reason for the refusal.
    pub reason: RefusalReason,
}

/// Returns a refusal for each offer that the installer must not carry out.
pub fn refusals(baseline: &Baseline, offers: &[Offer], permits: &[Permit], now: Timestamp) -> Vec<Refusal> {
    let is_permitted =
        |offer: &Offer| permits.iter().any(|permit| permit_covers(permit, &offer.package, now));
    offers
        .iter()
        .filter(|offer| !is_permitted(offer))
        .filter_map(|offer| check_offer(baseline, offer))
        .collect()
}

/// Returns whether `permit` covers this package version and has not expired.
pub fn permit_covers(permit: &Permit, package: &PackageVersion, now: Timestamp) -> bool {
    permit.package == package.name
        && now < permit.until
        && permit.version.as_ref().is_none_or(|version| *version == package.version)
}

fn check_offer(baseline: &Baseline, offer: &Offer) -> Option<Refusal> {
    let (file, cause) = check_version(baseline, offer).or_else(|| check_files(baseline, offer))?;
    let depends_on_file =
        |subject: &&model::stored::Subject| file.as_ref().is_some_and(|path| subject.files.contains(path));
    let subjects = baseline.subjects.iter().filter(|(_, subject)| depends_on_file(subject));
    Some(Refusal {
        package: offer.package.clone(),
        installed: offer.installed.clone(),
        source: offer.source.clone(),
        subjects: subjects.map(|(name, _)| name.clone()).collect(),
        file,
        reason: cause,
    })
}

/// Checks the package version against the floor, the validated version and the withdrawn versions.
fn check_version(baseline: &Baseline, offer: &Offer) -> Option<(Option<AbsolutePath>, RefusalReason)> {
    let validated = validated_version(baseline, &offer.package);
    let file = validated.map(|(path, _)| path.clone());
    if let Some(floor) = baseline.floors.get(&offer.package.name)
        && compare::compare_with_floor(&offer.package.version, offer.package.scheme, floor)
            == Some(Ordering::Less)
    {
        let (floor, reason) = (floor.version.clone(), floor.reason.clone());
        return Some((file, RefusalReason::BelowFloor { floor, reason }));
    }
    let (_, validated) = validated?;
    let is_later_than_installed = offer.installed.as_ref().is_some_and(|installed| {
        let installed = PackageVersion { version: installed.clone(), ..offer.package.clone() };
        compare_versions(&offer.package, &installed) != Some(Ordering::Less)
    });
    match compare_versions(&offer.package, validated)? {
        // Upgrading an even older installed version moves towards the validated version, so it is allowed.
        Ordering::Less if !is_later_than_installed => {
            Some((file, RefusalReason::Older { validated: validated.version.clone() }))
        }
        Ordering::Greater if is_withdrawn(baseline, &offer.package) => {
            Some((file, RefusalReason::Withdrawn { validated: validated.version.clone() }))
        }
        _ => None,
    }
}

/// Returns the validated version of a package and one of its baseline files. If its files have different versions,
/// returns the latest.
fn validated_version<'a>(
    baseline: &'a Baseline,
    package: &PackageVersion,
) -> Option<(&'a AbsolutePath, &'a PackageVersion)> {
    let packaged =
        baseline.components.iter().filter_map(|(path, component)| Some((path, component.package.as_ref()?)));
    packaged.filter(|(_, owner)| owner.name == package.name && owner.scheme == package.scheme).reduce(
        |latest, other| {
            if compare_versions(other.1, latest.1) == Some(Ordering::Greater) { other } else { latest }
        },
    )
}

/// Returns whether an earlier baseline contained this version. If the version is also newer than the validated one,
/// an administrator has deliberately rolled it back.
fn is_withdrawn(baseline: &Baseline, package: &PackageVersion) -> bool {
    let has_version = |known: &KnownContent| known.package.as_ref() == Some(package);
    baseline.known.values().flatten().any(has_version)
}

/// Checks the files that the package would overwrite but does not own.
fn check_files(baseline: &Baseline, offer: &Offer) -> Option<(Option<AbsolutePath>, RefusalReason)> {
    offer.files.iter().find_map(|(path, incoming)| {
        let validated = baseline.components.get(path)?;
        // The package's own files are covered by the version check.
        if validated.package.as_ref().is_some_and(|package| package.name == offer.package.name) {
            return None;
        }
        let known = baseline.known.get(path).into_iter().flatten();
        let was_before = known.into_iter().any(|known| known.content == incoming.content);
        let found_file = FoundFile { component: incoming.clone(), as_packaged: None };
        let is_older = was_before || compare::relation(validated, &found_file) == Relation::Older;
        is_older.then(|| {
            // The message already names the incoming package, so describe only the content.
            let (incoming, validated) =
                (compare::describe_content(incoming), compare::describe_component(validated));
            (Some(path.clone()), RefusalReason::OlderFile { incoming, validated })
        })
    })
}

fn compare_versions(left: &PackageVersion, right: &PackageVersion) -> Option<Ordering> {
    compare::compare_packages(right, left)
}

/// Returns the minimum version that the guard allows for each package of a baseline.
pub fn minimum_versions(baseline: &Baseline) -> BTreeMap<String, PackageVersion> {
    let mut minimums: BTreeMap<String, PackageVersion> = BTreeMap::new();
    let of_files = baseline.components.values().filter_map(|component| component.package.clone());
    let of_floors = baseline.floors.iter().map(|(name, floor)| PackageVersion {
        name: name.clone(),
        version: floor.version.clone(),
        scheme: floor.scheme,
    });
    for package in of_files.chain(of_floors) {
        // A floor may have been stored with another scheme than that of the validated package.
        let scheme = minimums.get(&package.name).map_or(package.scheme, |existing| existing.scheme);
        let package = PackageVersion { scheme, ..package };
        match minimums.get(&package.name) {
            Some(existing) if compare_versions(&package, existing) != Some(Ordering::Greater) => {}
            _ => drop(minimums.insert(package.name.clone(), package)),
        }
    }
    minimums
}

/// Returns the versions that the cluster was rolled back from, by package name.
pub fn withdrawn_versions(baseline: &Baseline) -> BTreeMap<String, Vec<String>> {
    let mut withdrawn: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for package in baseline.known.values().flatten().filter_map(|known| known.package.as_ref()) {
        let is_later = validated_version(baseline, package)
            .is_some_and(|(_, validated)| compare_versions(package, validated) == Some(Ordering::Greater));
        let versions = withdrawn.entry(package.name.clone()).or_default();
        if is_later && !versions.contains(&package.version) {
            versions.push(package.version.clone());
        }
    }
    withdrawn.retain(|_, versions| !versions.is_empty());
    withdrawn
}

impl Refusal {
    /// Formats the refusal for display, as a sentence without a full stop.
    pub fn message(&self, generation: u64) -> String {
        let PackageVersion { name, version, .. } = &self.package;
        let installed = match &self.installed {
            Some(installed) => format!("the installed version is {installed}"),
            None => "the package is not installed".to_owned(),
        };
        let cause = match &self.reason {
            RefusalReason::Older { validated } => {
                format!("is older than {validated}, which baseline {generation} validated; {installed}")
            }
            RefusalReason::BelowFloor { floor, reason } if reason.is_empty() => {
                format!("is below the floor {floor} of baseline {generation}; {installed}")
            }
            RefusalReason::BelowFloor { floor, reason } => {
                format!("is below the floor {floor} of baseline {generation} ({reason}); {installed}")
            }
            RefusalReason::Withdrawn { validated } => format!(
                "was withdrawn by a rollback, and baseline {generation} validated {validated}; {installed}"
            ),
            RefusalReason::OlderFile { incoming, validated } => {
                let path = self.file.as_ref().map(ToString::to_string).unwrap_or_default();
                format!(
                    "would replace the validated {path} with an older file ({incoming}); baseline {generation} has \
                     {validated}"
                )
            }
        };
        format!("{name} {version} {cause}")
    }
}

#[cfg(test)]
mod tests;
