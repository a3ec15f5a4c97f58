//! Tests of restoring files that an "option pack" has taken over.

use crate::install::INSTALL_TIMEOUT;
use crate::root::{Package, Root, run_checked};
use packages::install::install;
use packages::lock::try_lock;
use packages::reown::{Diversion, diversions, reown};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

const LIBRARY: &str = "/usr/lib/helped/libhelper.so.4";

#[test]
#[ignore = "cargo xtask test"]
fn replaced_file_returns_to_original_owner() {
    let Some(root) = Root::or_skip("replaced_file_returns_to_original_owner") else { return };
    let other = ("/usr/share/helped", "x", 0o644);
    let file = root.install(&Package { files: &[(LIBRARY, "four", 0o644), other], ..Package::default() });
    root.install(&Package {
        name: "option-pack",
        more: "Replaces: helped\n",
        // Use the path through the `/lib` symlink.
        files: &[(&LIBRARY[4..], "three", 0o644), ("/usr/bin/option", "x", 0o755)],
        ..Package::default()
    });
    assert_eq!(root.owner(&LIBRARY[4..]), "option-pack");
    let files = BTreeMap::from([(PathBuf::from(LIBRARY), "helped".to_owned())]);
    let mut lock = try_lock(root.root()).unwrap().unwrap();
    let had = reown(&lock, &files).unwrap();
    assert_eq!(had, BTreeMap::from([(PathBuf::from(LIBRARY), vec!["option-pack".to_owned()])]));
    assert!(reown(&lock, &files).unwrap().is_empty(), "reown is idempotent");
    install(&mut lock, &[file], INSTALL_TIMEOUT).unwrap();
    assert_eq!(root.read(LIBRARY), "four");
    assert_eq!(root.owner(LIBRARY), "helped");
    assert_eq!(run_checked(root.dpkg().arg("--verify")), "");
    assert!(!root.read("/var/lib/dpkg/info/option-pack.md5sums").contains("libhelper"));
    // The package keeps its other files.
    assert_eq!(root.owner("/usr/bin/option"), "option-pack");
    drop(lock);
    run_checked(root.dpkg().args(["--purge", "option-pack"]));
    assert_eq!(root.read(LIBRARY), "four", "purging the former owner does not remove the file");
}

/// Shows why `reown` must precede the installation.
#[test]
#[ignore = "cargo xtask test"]
fn without_reown_dpkg_silently_skips_file() {
    let Some(root) = Root::or_skip("without_reown_dpkg_silently_skips_file") else { return };
    let file = root.install(&Package { files: &[(LIBRARY, "four", 0o644)], ..Package::default() });
    let files = &[(LIBRARY, "three", 0o644)];
    root.install(&Package { name: "option-pack", more: "Replaces: helped\n", files, ..Package::default() });
    let mut lock = try_lock(root.root()).unwrap().unwrap();
    install(&mut lock, &[file], INSTALL_TIMEOUT).unwrap();
    assert_eq!(root.read(LIBRARY), "three");
}

#[test]
#[ignore = "cargo xtask test"]
fn diversions_are_reported_and_kept() {
    let Some(root) = Root::or_skip("diversions_are_reported_and_kept") else { return };
    root.install(&Package { files: &[(LIBRARY, "four", 0o644)], ..Package::default() });
    let (by_its_link, to) = (&LIBRARY[4..], "/usr/lib/helped/elsewhere");
    let divert = ["--package", "option-pack", "--rename", "--divert", to, "--add", LIBRARY];
    run_checked(std::process::Command::new("dpkg-divert").arg("--root").arg(root.root()).args(divert));
    let found = diversions(root.root(), &BTreeSet::from([LIBRARY.into(), "/etc/other".into()])).unwrap();
    let only = Diversion { path: LIBRARY.into(), to: to.into(), by: Some("option-pack".to_owned()) };
    assert_eq!(found, [only]);
    let found = diversions(root.root(), &BTreeSet::from([by_its_link.into()])).unwrap();
    assert_eq!(found.len(), 1, "both forms of the path are found");
    assert_eq!(root.read(to), "four");
}
