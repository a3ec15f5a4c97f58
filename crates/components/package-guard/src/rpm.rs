//! Checks a transaction of rpm, dnf or zypper, which the rpm plug-in (`packaging/rpm-plugin`) sends.
//!
//! The transaction lists the name, version and paths of each package. That settles most packages. A package file is
//! read only if it contains a baseline file that it does not own, and the rpm database only before a refusal.

mod protocol;

pub use protocol::{Connection, Element, Transaction};

use crate::decision::{self, GuardDecision};
use crate::guard_dir::GuardDir;
use crate::offers::{self, WatchedFiles};
use baselines::guard::{self, Offer};
use model::stored::{Baseline, Component, PackageVersion};
use model::{AbsolutePath, Timestamp};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ffi::OsStr;
use std::io::{BufRead, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

/// The installed plug-in, and the macro file that enables it.
pub const PLUGIN_FILES: [&str; 2] =
    ["/usr/lib64/rpm-plugins/steadfast.so", "/usr/lib/rpm/macros.d/macros.steadfast"];

/// Checks a transaction against the node's policy and permits. Allows everything if there is no usable policy.
pub fn decide(
    dir: &GuardDir,
    transaction: &Transaction,
    plugin: &mut Connection<impl BufRead, impl Write>,
    root: &Path,
    now: Timestamp,
) -> GuardDecision {
    decision::decide_offers(dir, root, now, |baseline| {
        refusable_offers(baseline, transaction, plugin, root, now)
    })
}

/// Returns the offers that may be refused, and the errors that occurred.
fn refusable_offers(
    baseline: &Baseline,
    transaction: &Transaction,
    plugin: &mut Connection<impl BufRead, impl Write>,
    root: &Path,
    now: Timestamp,
) -> (Vec<Offer>, Vec<String>) {
    let (mut refusable, mut problems) = (Vec::new(), Vec::new());
    let watched = WatchedFiles::new(baseline, root);
    // A large upgrade has 100,000 paths. The file name rules out almost all of them without an allocation.
    let file_names: HashSet<&[u8]> =
        baseline.components.keys().map(|path| file_name(path.as_path().as_os_str().as_bytes())).collect();
    for element in &transaction.packages {
        let candidates = element.paths().filter(|path| file_names.contains(file_name(path)));
        let foreign: BTreeSet<PathBuf> = candidates
            .filter_map(|path| {
                watched.foreign_path(Path::new(OsStr::from_bytes(path)), &element.package.name)
            })
            .collect();
        let files = read_files(&watched, element, &foreign, plugin).unwrap_or_else(|why| {
            problems.push(format!("{}: {why}", element.label));
            BTreeMap::new()
        });
        let (package, source) = (element.package.clone(), element.label.clone());
        let mut offer = Offer { package, installed: None, files, source };
        // An installed version can only lift a refusal, so it is not needed for an offer that passes without one.
        if guard::refusals(baseline, std::slice::from_ref(&offer), &[], now).is_empty() {
            continue;
        }
        match plugin.installed_versions(element) {
            Ok(versions) => {
                let with_version = |version| PackageVersion { version, ..element.package.clone() };
                offer.installed = offers::latest_version(versions.into_iter().map(with_version));
                refusable.push(offer);
            }
            Err(error) => problems.push(format!("{}: {error}", element.label)),
        }
    }
    (refusable, problems)
}

fn file_name(path: &[u8]) -> &[u8] {
    path.rsplit(|byte| *byte == b'/').next().unwrap_or(path)
}

/// Reads the `requested` files from the element's package file.
fn read_files(
    watched: &WatchedFiles<'_>,
    element: &Element,
    requested: &BTreeSet<PathBuf>,
    plugin: &mut Connection<impl BufRead, impl Write>,
) -> Result<BTreeMap<AbsolutePath, Component>, String> {
    if requested.is_empty() {
        return Ok(BTreeMap::new());
    }
    let path = plugin.package_file(element).map_err(|error| error.to_string())?;
    let path = path.ok_or("the package manager did not provide the package file")?;
    let (archive, mut file) =
        offers::open_package(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    watched.extract(&archive, &mut file, requested)
}

#[cfg(test)]
mod tests;
