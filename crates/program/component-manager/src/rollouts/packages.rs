//! Distributes the files and packages of a bundle before a node's turn, so that it is not out of service meanwhile.
//!
//! In a node's turn, the package managers install the validated versions from the retained package files (`dpkg`,
//! `rpm`). This module adds a bundle's packages to those files. dpkg or rpm installs them non-interactively, and the
//! previous versions are retained.

use super::{fetch, open_store, package_files};
use crate::{Node, peer_endpoints};
use file_store::{EntryContent, StoreError};
use model::stored::{BundledPackage, PackageScheme, PackageVersion, RolloutPurpose};
use model::{ContentHash, RolloutId};
use packages::archive::{Archive, file_name};
use packages::has_database;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The interval between checks for a bundle rollout.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The time that another node has to read one of its package files, which can be hundreds of MiB.
const PACKAGE_REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The files and packages that a node must fetch.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Provision {
    /// The content hashes of new files.
    pub contents: Vec<ContentHash>,
    /// The packages of the bundle.
    pub packages: Vec<BundledPackage>,
    /// The package formats that the node must be able to install. They are checked before there is anything to fetch.
    #[serde(default)]
    pub schemes: BTreeSet<PackageScheme>,
}

/// The reason why a node cannot obtain a [`Provision`].
#[derive(Debug, thiserror::Error)]
pub enum ProvisionError {
    /// The node cannot install packages in one of the formats.
    #[error("{0}")]
    UnsupportedFormat(String),
    /// A file could not be fetched.
    #[error("{0}")]
    File(String),
    #[error("could not fetch package {package}: {why}")]
    Package { package: String, why: String },
    /// The task that stores a package did not finish.
    #[error("{0}")]
    Interrupted(String),
}

/// The reason why a node cannot offer a package file to other nodes.
#[derive(Debug, thiserror::Error)]
pub enum SharePackageError {
    #[error("the package file is not stored")]
    NotStored,
    #[error("{}: {why}", path.display())]
    File { path: PathBuf, why: String },
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Checks that this node can install packages in these formats.
///
/// # Errors
/// The node has no package database for one of the formats. The message suggests an alternative.
pub(crate) fn check_package_managers(schemes: impl IntoIterator<Item = PackageScheme>) -> Result<(), String> {
    let lacking = schemes.into_iter().find(|scheme| !has_database(Path::new("/"), *scheme));
    let (kind, extension) = match lacking {
        None => return Ok(()),
        Some(PackageScheme::Rpm) => ("rpm", ".rpm"),
        Some(PackageScheme::Dpkg) => ("dpkg", ".deb"),
    };
    Err(format!(
        "the node has no {kind} database and cannot install {extension} packages; put the package's files into \
         `files/` of the bundle instead, and rebuild the bundle"
    ))
}

/// Fetches missing files and packages, and retains the packages together with the validated ones.
pub async fn provide(node: &Node, provision: &Provision) -> Result<(), ProvisionError> {
    check_package_managers(
        provision.schemes.iter().copied().chain(provision.packages.iter().map(|package| package.scheme)),
    )
    .map_err(ProvisionError::UnsupportedFormat)?;
    for content in &provision.contents {
        fetch::fetch_content(node, *content).await.map_err(ProvisionError::File)?;
    }
    for package in &provision.packages {
        let lacking =
            |why| ProvisionError::Package { package: format!("{} {}", package.name, package.version), why };
        fetch::fetch_content(node, package.blake3).await.map_err(lacking)?;
        let (here, bundled) = (node.clone(), package.clone());
        let stored = scheduling::run_at_normal_priority(move || save_bundled_package(&here, &bundled)).await;
        stored.map_err(|error| ProvisionError::Interrupted(error.to_string()))?.map_err(lacking)?;
    }
    Ok(())
}

/// Adds a retained package file to the file store, so that other nodes can fetch it. Returns its content hash.
pub fn share_package(node: &Node, requested: &PackageVersion) -> Result<ContentHash, SharePackageError> {
    let path = package_files::file_of(node.dir.path(), requested).ok_or(SharePackageError::NotStored)?;
    let with_path = |error: &dyn std::fmt::Display| SharePackageError::File {
        path: path.clone(),
        why: error.to_string(),
    };
    let EntryContent::File(hash) =
        file_store::read_path_state(&path).map_err(|error| with_path(&error))?.content
    else {
        return Err(with_path(&"not a regular file"));
    };
    let store = open_store(node)?;
    if !store.has(&hash) {
        let mut file = File::open(&path).map_err(|error| with_path(&error))?;
        store.put(&hash, &mut file).map_err(|error| with_path(&error))?;
    }
    Ok(hash)
}

/// Fetches a package from another node. This is needed if the package was changed here before it could be retained.
pub(super) async fn fetch_package(node: &Node, package: &PackageVersion) -> Result<(), String> {
    let mut errors = vec!["the package file is not stored on this node".to_owned()];
    for other in node.others().into_iter().filter(|other| node.is_up(other.id)) {
        match node.call(other.id, peer_endpoints::PACKAGE, package, PACKAGE_REQUEST_TIMEOUT).await {
            Ok(blake3) => {
                let PackageVersion { name, version, scheme } = package.clone();
                let packages = vec![BundledPackage { name, version, scheme, blake3 }];
                return provide(node, &Provision { packages, ..Provision::default() })
                    .await
                    .map_err(|error| error.to_string());
            }
            Err(error) => errors.push(format!("{}: {error}", other.name)),
        }
    }
    Err(errors.join("; "))
}

fn save_bundled_package(node: &Node, package: &BundledPackage) -> Result<(), String> {
    let store = open_store(node).map_err(|error| error.to_string())?;
    let mut file = store.open_file(&package.blake3).map_err(|error| error.to_string())?;
    let archive = Archive::read(&mut file).map_err(|error| error.to_string())?;
    let dir = package_files::package_dir(node.dir.path());
    let path = dir.join(file_name(&archive.package(), archive.architecture()));
    if path.exists() {
        return Ok(());
    }
    let with_path = |path: &Path, error: std::io::Error| format!("{}: {error}", path.display());
    DirBuilder::new().recursive(true).mode(0o700).create(&dir).map_err(|error| with_path(&dir, error))?;
    let partial = path.with_extension("part");
    let mut to = File::create(&partial).map_err(|error| with_path(&partial, error))?;
    store.read(&package.blake3, &mut to).map_err(|error| error.to_string())?;
    to.sync_all().map_err(|error| with_path(&partial, error))?;
    std::fs::rename(&partial, &path).map_err(|error| with_path(&path, error))?;
    file_store::sync_dir(&dir).map_err(|error| with_path(&dir, error))
}

/// Fetches the packages of each bundle that is being rolled out, because this node may have been down when the rollout
/// started. Never returns.
pub async fn fetch_bundles(node: Node) {
    let mut provided: Option<RolloutId> = None;
    loop {
        node.idle.next_poll(POLL_INTERVAL).await;
        let Ok(state) = node.state() else { continue };
        let Some(rollout) = state.rollout.as_ref().filter(|rollout| !rollout.has_ended()) else { continue };
        let RolloutPurpose::Bundle { packages, .. } = &rollout.purpose else { continue };
        if provided == Some(rollout.id) {
            continue;
        }
        let provision = Provision { packages: packages.clone(), ..Provision::default() };
        match provide(&node, &provision).await {
            Ok(()) => provided = Some(rollout.id),
            Err(why) => {
                tracing::warn!(%why, "could not fetch the packages of a bundle; retrying");
                tokio::time::sleep(POLL_INTERVAL * 10).await;
            }
        }
    }
}

#[cfg(test)]
crate::golden::formats!("rollouts-packages": Provision);
