//! Components and baselines for the tests of this crate.

use crate::inventory::{FoundFile, Inventory, PathContent, Resolution};
use model::stored::{Baseline, BaselineOrigin, Component, Content, PackageScheme, PackageVersion, Subject};
use model::{AbsolutePath, BaselineGeneration, ClusterId, ContentHash, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) fn path(text: &str) -> AbsolutePath {
    text.parse().unwrap()
}

pub(crate) fn at(ms: u64) -> Timestamp {
    Timestamp::from_unix_ms(ms)
}

pub(crate) fn package(version: &str) -> PackageVersion {
    PackageVersion { name: "helper".to_owned(), version: version.to_owned(), scheme: PackageScheme::Dpkg }
}

/// Returns an unpackaged file whose content hash consists of `byte`.
pub(crate) fn file(byte: u8) -> Component {
    Component {
        content: Content::Blake3(ContentHash([byte; 32])),
        mode: 0o755,
        uid: 0,
        gid: 0,
        package: None,
        defines: Vec::new(),
        symbols: None,
    }
}

pub(crate) fn link(target: &str) -> Component {
    Component { content: Content::Link(target.to_owned()), mode: 0, ..file(0) }
}

/// Returns a file of the package `helper` in the given version.
pub(crate) fn packaged(byte: u8, version: &str) -> Component {
    Component { package: Some(package(version)), ..file(byte) }
}

pub(crate) fn library(byte: u8, symbols: &[&str]) -> Component {
    Component { symbols: crate::symbols::build_set(symbols.iter().copied()), ..file(byte) }
}

pub(crate) fn found_file(component: Component) -> FoundFile {
    FoundFile { component, as_packaged: None }
}

pub(crate) fn present_file(component: Component) -> PathContent {
    PathContent::Present(Box::new(found_file(component)))
}

/// Returns a baseline with the given components, all of which the subject `disk` depends on.
pub(crate) fn baseline(components: &[(&str, Component)]) -> Baseline {
    let components: BTreeMap<_, _> =
        components.iter().map(|(at, component)| (path(at), component.clone())).collect();
    let files: BTreeSet<_> = components.keys().cloned().collect();
    Baseline {
        cluster: ClusterId([5; 16]),
        generation: BaselineGeneration(3),
        made: at(1_000),
        by: "root on n1".to_owned(),
        origin: BaselineOrigin::Rules,
        reason: None,
        expires: None,
        components,
        subjects: BTreeMap::from([("disk".to_owned(), Subject { files, ..Subject::default() })]),
        known: BTreeMap::new(),
        floors: BTreeMap::new(),
        order: Vec::new(),
        waivers: Vec::new(),
        bundles: BTreeMap::new(),
    }
}

/// Returns the inventory of a node that matches `baseline` exactly.
pub(crate) fn matching_inventory(baseline: &Baseline) -> Inventory {
    let files = baseline
        .components
        .iter()
        .map(|(path, component)| (path.clone(), present_file(component.clone())))
        .collect();
    let resolution = |(name, subject): (&String, &Subject)| {
        (name.clone(), Resolution { files: subject.files.clone(), ..Resolution::default() })
    };
    let packages = baseline.components.values().filter_map(|component| component.package.clone());
    Inventory {
        files,
        resolutions: baseline.subjects.iter().map(resolution).collect(),
        packages: packages.map(|package| (package.name.clone(), package)).collect(),
        renamed: BTreeMap::new(),
        installed: BTreeMap::new(),
    }
}
