//! Tests of saving installed packages and restoring them.

use crate::install::INSTALL_TIMEOUT;
use crate::root::{Package, Root, run_checked};
use packages::install::install;
use packages::lock::try_lock;
use packages::repack::{RepackError, repack};
use std::path::Path;

const LONG_NAME: &str = "/usr/lib/helped/a-folder-of-a-name-that-has-no-room-in-the-header-of-an-archive/\
                         nor-has-the-one-of-the-file-that-is-in-it-but-there-is-a-way";

const FOUR: Package<'_> = Package {
    name: "helped",
    version: "1:4.0-1",
    more: "Section: libs\nPriority: optional\n",
    files: &[
        ("/usr/bin/helped", "four", 0o4755),
        ("/usr/lib/helped/libhelper.so.4.0", "library", 0o644),
        ("/usr/lib/helped/libhelper.so.4", "-> libhelper.so.4.0", 0),
        ("/usr/lib/helped/$(touch pwned) ;\\x2d", "a name", 0o644),
        ("/lib/helped-data/secret", "", 0o600),
        (LONG_NAME, "long", 0o644),
        ("/etc/helped.conf", "as it came", 0o640),
    ],
    configuration: "/etc/helped.conf",
    postinst: "echo configured $1 > /var/lib/helped-ran",
};

const THREE: Package<'_> = Package {
    version: "1:3.0-1",
    files: &[("/usr/bin/helped", "three", 0o755), ("/usr/lib/helped/libhelper.so.3", "old", 0o644)],
    configuration: "",
    ..FOUR
};

#[test]
#[ignore = "cargo xtask test"]
fn repacked_package_is_restored_exactly() {
    let Some(root) = Root::or_skip("repacked_package_is_restored_exactly") else { return };
    root.install(&FOUR);
    let listed = root.read("/var/lib/dpkg/info/helped.list");
    let before = root.snapshot();
    let repacked = repack(root.root(), "helped", &root.path("out")).unwrap();
    assert_eq!((repacked.name.as_str(), repacked.version.as_str()), ("helped", "1:4.0-1"));
    assert_eq!(repacked.file, root.path("out/helped_1%3a4.0-1_all.deb"));
    run_checked(root.dpkg().args(["--purge", "helped"]));
    assert!(!root.path("/usr/bin/helped").exists());
    let mut lock = try_lock(root.root()).unwrap().unwrap();
    install(&mut lock, &[repacked.file], INSTALL_TIMEOUT).unwrap();
    assert_eq!(root.snapshot(), before);
    assert_eq!(root.read("/var/lib/dpkg/info/helped.list"), listed);
    assert_eq!(run_checked(root.dpkg().arg("--verify")), "");
    assert!(run_checked(root.dpkg().args(["--status", "helped"])).contains("Description: helps\n with much"));
}

#[test]
#[ignore = "cargo xtask test"]
fn repacked_versions_downgrade_and_upgrade() {
    let Some(root) = Root::or_skip("repacked_versions_downgrade_and_upgrade") else { return };
    let keep = || repack(root.root(), "helped", &root.path("out")).unwrap().file;
    root.install(&THREE);
    let (three, with_three) = (keep(), root.snapshot());
    root.install(&FOUR);
    let (four, with_four) = (keep(), root.snapshot());
    let mut lock = try_lock(root.root()).unwrap().unwrap();
    install(&mut lock, std::slice::from_ref(&three), INSTALL_TIMEOUT).unwrap();
    let mut back = root.snapshot();
    // dpkg keeps configuration files until the package is purged.
    back.remove(&root.path("/etc/helped.conf"));
    assert_eq!(back, with_three);
    install(&mut lock, &[four], INSTALL_TIMEOUT).unwrap();
    assert_eq!(root.snapshot(), with_four);
    assert_eq!(run_checked(root.dpkg().arg("--verify")), "");
}

#[test]
#[ignore = "cargo xtask test"]
fn damaged_package_is_not_repacked() {
    let Some(root) = Root::or_skip("damaged_package_is_not_repacked") else { return };
    root.install(&FOUR);
    let refused = || repack(root.root(), "helped", &root.path("out")).unwrap_err();
    let library = root.path("/usr/lib/helped/libhelper.so.4.0");
    std::fs::write(&library, "LIBRARY").unwrap();
    let error = refused().to_string();
    let words = format!("{} does not match its recorded checksum", library.display());
    assert!(error.contains(&words) && error.contains("reinstall helped 1:4.0-1"), "{error}");
    std::fs::remove_file(&library).unwrap();
    assert!(refused().to_string().contains("is missing"));
    std::os::unix::fs::symlink("helped", &library).unwrap();
    assert!(refused().to_string().contains("is no longer a regular file"));
    let left = std::fs::read_dir(root.path("out")).unwrap().count();
    assert_eq!(left, 1, "only the original package file remains");
    let unknown = repack(root.root(), "helped; touch pwned", Path::new("/")).unwrap_err();
    assert!(matches!(unknown, RepackError::NotInstalled { .. }), "{unknown}");
}

#[test]
#[ignore = "cargo xtask test"]
fn modified_configuration_survives_later_upgrade() {
    let Some(root) = Root::or_skip("modified_configuration_survives_later_upgrade") else { return };
    root.install(&FOUR);
    std::fs::write(root.path("/etc/helped.conf"), "edited").unwrap();
    let repacked = repack(root.root(), "helped", &root.path("out")).unwrap();
    let mut lock = try_lock(root.root()).unwrap().unwrap();
    install(&mut lock, &[repacked.file], INSTALL_TIMEOUT).unwrap();
    // An upgrade with a new version of the file does not overwrite it.
    let files = &[("/etc/helped.conf", "as it comes now", 0o640)];
    let five = root.make(&Package { version: "1:5.0-1", files, ..FOUR });
    install(&mut lock, &[five], INSTALL_TIMEOUT).unwrap();
    assert_eq!(root.read("/etc/helped.conf"), "edited");
}

#[test]
#[ignore = "cargo xtask test"]
fn diverted_file_is_packed_from_its_destination() {
    let Some(root) = Root::or_skip("diverted_file_is_packed_from_its_destination") else { return };
    root.install(&FOUR);
    let divert = ["--local", "--rename", "--divert", "/usr/bin/helped.real", "--add", "/usr/bin/helped"];
    run_checked(std::process::Command::new("dpkg-divert").arg("--root").arg(root.root()).args(divert));
    std::fs::write(root.path("/usr/bin/helped"), "a wrapper").unwrap();
    let repacked = repack(root.root(), "helped", &root.path("out")).unwrap();
    std::fs::write(root.path("/usr/bin/helped.real"), "broken").unwrap();
    let mut lock = try_lock(root.root()).unwrap().unwrap();
    install(&mut lock, &[repacked.file], INSTALL_TIMEOUT).unwrap();
    assert_eq!(root.read("/usr/bin/helped.real"), "four");
    assert_eq!(root.read("/usr/bin/helped"), "a wrapper");
}
