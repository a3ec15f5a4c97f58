//! Every node fetches the files and packages of a bundle before its turn comes: so none is out of use meanwhile.
//!
//! In a node's turn the package managers install the validated versions from the package files that the node has kept
//! (`dpkg`, `rpm`). Those of a bundle are among them from here on. They are installed by dpkg or rpm itself, unattended,
//! and the versions before them are kept.

use super::{fetch, package_files, store};
use crate::{Node, peer_requests};
use file_store::Holds;
use model::stored::{BundledPackage, PackageScheme, PackageVersion, RolloutPurpose};
use model::{ContentHash, RolloutId};
use node_data::clock;
use packages::archive::{Archive, file_name};
use packages::has_database;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::time::Duration;

/// Between two looks at whether there is a bundle.
const LOOK: Duration = Duration::from_millis(500);

/// So long another node may take to read one of its package files: some have hundreds of MiB.
const ASK_MAX: Duration = Duration::from_secs(30);

/// The files and packages that a node is to fetch.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Provision {
    /// The contents of new files.
    pub contents: Vec<ContentHash>,
    /// Packages.
    pub packages: Vec<BundledPackage>,
    /// Kinds of packages that it must be able to install, asked before there is anything to fetch.
    #[serde(default)]
    pub schemes: BTreeSet<PackageScheme>,
}

/// Checks that this node can install packages of these kinds.
///
/// # Errors
/// It has no database of one of them, and what to do instead.
pub(crate) fn check_package_managers(schemes: impl IntoIterator<Item = PackageScheme>) -> Result<(), String> {
    let lacking = schemes.into_iter().find(|scheme| !has_database(Path::new("/"), *scheme));
    let (kind, other) = match lacking {
        None => return Ok(()),
        Some(PackageScheme::Rpm) => ("rpm", ".rpm"),
        Some(PackageScheme::Dpkg) => ("dpkg", ".deb"),
    };
    Err(format!(
        "it has no database of {kind}, so no {other} can be installed there; put what the package brings into `files/` \
         of the bundle instead, and build it anew"
    ))
}

/// Fetches the contents and packages that are not here, and keeps the packages beside those that were validated.
///
/// # Errors
/// No node has one of them, or the disk is full.
pub async fn provide(node: &Node, wanted: &Provision) -> Result<(), String> {
    check_package_managers(
        wanted.schemes.iter().copied().chain(wanted.packages.iter().map(|package| package.scheme)),
    )?;
    for content in &wanted.contents {
        fetch::fetch(node, *content).await?;
    }
    for package in &wanted.packages {
        let lacking = |why| format!("the package {} {}: {why}", package.name, package.version);
        fetch::fetch(node, package.blake3).await.map_err(lacking)?;
        let (here, one) = (node.clone(), package.clone());
        let kept = scheduling::run_ordinary(move || save_bundled_package(&here, &one)).await;
        kept.map_err(|error| error.to_string())?.map_err(lacking)?;
    }
    Ok(())
}

/// The hash of a package's file that is kept here; from now on the file can be asked for like any content.
///
/// # Errors
/// It is not kept here.
pub fn kept_package(node: &Node, wanted: &PackageVersion) -> Result<ContentHash, String> {
    let path = package_files::file_of(node.dir.path(), wanted).ok_or("it is not kept here")?;
    let said = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let Holds::File(hash) = file_store::look(&path).map_err(|error| said(&error))?.holds else {
        return Err(said(&"no file"));
    };
    let store = store(node).map_err(|error| error.to_string())?;
    if !store.has(&hash) {
        let mut file = File::open(&path).map_err(|error| said(&error))?;
        store.put(&hash, &mut file).map_err(|error| said(&error))?;
    }
    Ok(hash)
}

/// Asks others for a package that was changed here before it was kept.
///
/// # Errors
/// No node has it.
pub(super) async fn fetch_package(node: &Node, package: &PackageVersion) -> Result<(), String> {
    let mut said = vec!["it is not kept here".to_owned()];
    for other in node.others().into_iter().filter(|other| node.is_up(other.id)) {
        match node.call_json(other.id, peer_requests::PACKAGE, package, ASK_MAX).await {
            Ok(blake3) => {
                let PackageVersion { name, version, scheme } = package.clone();
                let packages = vec![BundledPackage { name, version, scheme, blake3 }];
                return provide(node, &Provision { packages, ..Provision::default() }).await;
            }
            Err(error) => said.push(format!("{}: {error}", other.name)),
        }
    }
    Err(said.join("; "))
}

fn save_bundled_package(node: &Node, package: &BundledPackage) -> Result<(), String> {
    let store = store(node).map_err(|error| error.to_string())?;
    let mut file = store.open_file(&package.blake3).map_err(|error| error.to_string())?;
    let archive = Archive::read(&mut file).map_err(|error| error.to_string())?;
    let folder = package_files::folder(node.dir.path());
    let path = folder.join(file_name(&archive.package(), archive.architecture()));
    if path.exists() {
        return Ok(());
    }
    let said = |path: &Path, error: std::io::Error| format!("{}: {error}", path.display());
    DirBuilder::new().recursive(true).mode(0o700).create(&folder).map_err(|error| said(&folder, error))?;
    let fresh = path.with_extension("part");
    let mut to = File::create(&fresh).map_err(|error| said(&fresh, error))?;
    store.read(&package.blake3, &mut to).map_err(|error| error.to_string())?;
    to.sync_all().map_err(|error| said(&fresh, error))?;
    std::fs::rename(&fresh, &path).map_err(|error| said(&path, error))?;
    file_store::sync_folder(&folder).map_err(|error| said(&folder, error))
}

/// Fetches the packages of every bundle that is being rolled out, for ever: this node may have been away when that was
/// begun.
pub async fn fetch_bundles(node: Node) {
    let mut provided: Option<RolloutId> = None;
    loop {
        clock::beat(LOOK).await;
        let state = node.state();
        let Some(rollout) = state.rollout.as_ref().filter(|rollout| !rollout.is_over()) else { continue };
        let RolloutPurpose::Bundle { packages, .. } = &rollout.purpose else { continue };
        if provided == Some(rollout.id) {
            continue;
        }
        let wanted = Provision { packages: packages.clone(), ..Provision::default() };
        match provide(&node, &wanted).await {
            Ok(()) => provided = Some(rollout.id),
            Err(why) => {
                tracing::warn!(%why, "packages of a bundle are not here yet");
                tokio::time::sleep(LOOK * 10).await;
            }
        }
    }
}
