//! Tests with synthetic databases, and a comparison with `dpkg-query` on this machine's database.

use super::{Dpkg, Package};
use crate::DatabaseError;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Creates a root directory in which `/lib` is a symlink to `/usr/lib`.
fn root(files: &[(&str, &str)]) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(root.path().join("usr/lib")).unwrap();
    std::os::unix::fs::symlink("usr/lib", root.path().join("lib")).unwrap();
    for (name, text) in files {
        let path = root.path().join("var/lib/dpkg").join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    root
}

const STATUS: &str = "\
Package: libhelper4
Status: install ok installed
Architecture: amd64
Multi-Arch: same
Version: 4.2-1
Description: helps
 and goes on: over lines
 .

Package: optionpack
Status: install ok unpacked
Architecture: all
Version: 1:3.0

Package: gone
Status: deinstall ok config-files
Architecture: all
Version: 9
";

fn read(root: &tempfile::TempDir) -> Dpkg {
    Dpkg::read(root.path()).unwrap().unwrap()
}

/// Formats the owners of a path.
fn owners(dpkg: &Dpkg, path: &str) -> String {
    let path = PathBuf::from(path);
    let found = dpkg.owners(&BTreeSet::from([path.clone()])).unwrap();
    let describe = |package: &&Package| format!("{} {}", package.name, package.version);
    found.get(&path).map(|all| all.iter().map(describe).collect::<Vec<_>>().join(", ")).unwrap_or_default()
}

#[test]
fn former_name_is_both_replaced_and_provided_at_the_same_version() {
    let status = "Package: liba2\nStatus: install ok installed\nVersion: 2-1\n\
                  Replaces: liba (<< 2), libb, libc, libd\nProvides: liba (= 2-1), libb, libc (= 1), libe (= 2-1)\n";
    let root = root(&[("status", status)]);
    assert_eq!(read(&root).packages()[0].former_names, ["liba"]);
    let (packages, _) = crate::Packages::read(root.path());
    let renamed = packages.renamed(&["liba", "libb"].into());
    assert_eq!(Vec::from_iter(renamed.iter().map(|(old, new)| (&**old, &*new.name))), [("liba", "liba2")]);
}

#[test]
fn owner_is_found_with_or_without_root_link() {
    let root = root(&[
        ("status", STATUS),
        ("info/libhelper4:amd64.list", "/.\n/lib\n/lib/libhelper.so.4\n"),
        ("info/optionpack.list", "/.\n/usr/share/optionpack\n"),
    ]);
    let dpkg = read(&root);
    assert_eq!(dpkg.packages().len(), 2, "removed packages are excluded: {:?}", dpkg.packages());
    assert!(
        dpkg.packages().iter().any(|package| package.name == "optionpack" && !package.is_fully_installed)
    );
    for path in ["/lib/libhelper.so.4", "/usr/lib/libhelper.so.4"] {
        assert_eq!(owners(&dpkg, path), "libhelper4 4.2-1", "{path}");
    }
    assert_eq!(owners(&dpkg, "/usr/lib/libhelper.so.40"), "");
    assert_eq!(owners(&dpkg, "/library/libhelper.so.4"), "");
}

#[test]
fn missing_file_list_is_treated_as_empty() {
    let dpkg = root(&[("status", STATUS), ("info/libhelper4:amd64.list", "/usr/lib/libhelper.so.4\n")]);
    assert_eq!(owners(&read(&dpkg), "/usr/lib/libhelper.so.4"), "libhelper4 4.2-1");
    assert_eq!(owners(&read(&dpkg), "/usr/share/optionpack/x"), "");
}

#[test]
fn force_overwritten_file_has_both_owners() {
    let list = "/usr/lib/libhelper.so.4\n";
    let lists = [("status", STATUS), ("info/libhelper4:amd64.list", list), ("info/optionpack.list", list)];
    assert_eq!(owners(&read(&root(&lists)), "/usr/lib/libhelper.so.4"), "libhelper4 4.2-1, optionpack 1:3.0");
}

#[test]
fn diverting_package_owns_original_path() {
    let list = "/usr/lib/libhelper.so.4\n";
    let with = |by: &str, theirs: &str| {
        let diversion = format!("/usr/lib/libhelper.so.4\n/usr/lib/libhelper.so.4.real\n{by}\n");
        root(&[
            ("status", STATUS),
            ("info/libhelper4:amd64.list", list),
            ("info/optionpack.list", theirs),
            ("diversions", &diversion),
        ])
    };
    let (with_a_package, with_none) = (with("optionpack", list), with(":", ""));
    let by_a_package = read(&with_a_package);
    assert_eq!(owners(&by_a_package, "/usr/lib/libhelper.so.4"), "optionpack 1:3.0");
    assert_eq!(owners(&by_a_package, "/usr/lib/libhelper.so.4.real"), "libhelper4 4.2-1");
    let by_hand = read(&with_none);
    assert_eq!(owners(&by_hand, "/usr/lib/libhelper.so.4"), "");
    assert_eq!(owners(&by_hand, "/usr/lib/libhelper.so.4.real"), "libhelper4 4.2-1");
}

#[test]
fn updates_of_interrupted_run_override_status() {
    let root = root(&[
        ("status", STATUS),
        ("updates/0000", &STATUS.replace("4.2-1", "3.0-1").replace("ok installed", "ok half-installed")),
        ("updates/tmp.i", "rubbish"),
        ("info/libhelper4:amd64.list", "/usr/lib/libhelper.so.4\n"),
        ("info/optionpack.list", ""),
    ]);
    let dpkg = read(&root);
    assert_eq!(owners(&dpkg, "/usr/lib/libhelper.so.4"), "libhelper4 3.0-1");
    assert!(!dpkg.packages()[0].is_fully_installed);
}

#[test]
fn stamp_changes_with_database() {
    let root = root(&[("status", STATUS)]);
    let dpkg = read(&root);
    assert_eq!(*dpkg.stamp(), dpkg.current_stamp());
    std::fs::create_dir(root.path().join("var/lib/dpkg/updates")).unwrap();
    assert_ne!(*dpkg.stamp(), dpkg.current_stamp());
}

#[test]
fn errors_name_unreadable_or_damaged_file() {
    let none = tempfile::tempdir().unwrap();
    assert!(Dpkg::read(none.path()).unwrap().is_none(), "this system has no dpkg");
    let message = |files: &[(&str, &str)]| Dpkg::read(root(files).path()).unwrap_err().to_string();
    for (files, words) in [
        (vec![("status", "Package: a\nrubbish\n")], "status is damaged at line 2: not a field"),
        (vec![("status", "Version: 1\n")], "no valid package name"),
        (vec![("status", "Package: ../../etc\n")], "no valid package name"),
        (vec![("status", ""), ("diversions", "/a\n/b\n")], "diversions is damaged at line 1: a diversion"),
    ] {
        let message = message(&files);
        assert!(message.contains(words), "{message}");
    }
    let unreadable = root(&[("status", STATUS), ("info/libhelper4:amd64.list/folder", "")]);
    let error = read(&unreadable).owners(&BTreeSet::from([PathBuf::from("/a")])).unwrap_err();
    assert!(matches!(error, DatabaseError::Unreadable { .. }), "{error}");
    let odd = root(&[
        ("status", STATUS),
        ("info/libhelper4:amd64.list", "/.\nrubbish\n"),
        ("info/optionpack.list", ""),
    ]);
    let error = read(&odd).owners(&BTreeSet::from([PathBuf::from("/a")])).unwrap_err().to_string();
    assert!(error.contains("libhelper4:amd64.list is damaged at line 2"), "{error}");
}

/// Compares the results with those of `dpkg-query`.
#[test]
#[ignore = "cargo xtask test --full"]
fn file_owners_match_dpkg_query() {
    let Some(dpkg) = Dpkg::read(Path::new("/")).unwrap() else {
        return lab::machine_lacks("file_owners_match_dpkg_query", "dpkg database");
    };
    let all = std::fs::read_dir("/usr/bin").unwrap().flatten().map(|entry| entry.path());
    let paths: BTreeSet<PathBuf> = all.take(60).collect();
    let owners = dpkg.owners(&paths).unwrap();
    for path in paths {
        // `dpkg-query` matches paths as listed, so pass both forms of the directory.
        let listed = [path.clone(), Path::new("/").join(path.strip_prefix("/usr").unwrap())];
        let output = Command::new("dpkg-query").args(["--search", "--"]).args(listed).output().unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        let is_plain = |line: &&str| !line.starts_with("diversion ");
        let names = stdout.lines().filter(is_plain).filter_map(|line| line.rsplit_once(": "));
        let theirs: BTreeSet<&str> = names
            .flat_map(|(names, _)| names.split(", "))
            .map(|name| name.split(':').next().unwrap_or(name))
            .collect();
        let ours: BTreeSet<&str> =
            owners.get(&path).into_iter().flatten().map(|package| package.name.as_str()).collect();
        // For a diverted file, dpkg reports every package that lists it.
        assert!(ours == theirs || stdout.contains("diversion "), "{}: {ours:?} {stdout}", path.display());
    }
}

#[test]
fn checksum_detects_overwritten_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("lib");
    std::fs::write(&file, "four").unwrap();
    let listed = file.to_str().unwrap().trim_start_matches('/');
    // The format of md5sum(1).
    let sums = format!("8cbad96aced40b3838dd9f07f6ef5772  {listed}\n");
    let root = root(&[
        ("status", STATUS),
        ("info/optionpack.list", &format!("/.\n/{listed}\n")),
        ("info/optionpack.md5sums", &sums),
    ]);
    let dpkg = read(&root);
    let package = dpkg.packages().iter().find(|package| package.name == "optionpack").unwrap();
    assert_eq!(dpkg.matches_checksum(&file, package), Some(true));
    std::fs::write(&file, "three").unwrap();
    assert_eq!(dpkg.matches_checksum(&file, package), Some(false));
    assert_eq!(dpkg.matches_checksum(Path::new("/elsewhere"), package), None, "no checksum is recorded");
    assert!(dpkg.unpack_time(package).is_some());
}

#[test]
fn diversion_is_found_with_or_without_root_link() {
    let root = root(&[
        ("status", STATUS),
        ("info/libhelper4:amd64.list", "/lib/libhelper.so.4\n"),
        ("info/optionpack.list", "/lib/libhelper.so.4\n"),
        ("diversions", "/lib/libhelper.so.4\n/lib/libhelper.so.4.real\noptionpack\n"),
    ]);
    let dpkg = read(&root);
    assert_eq!(owners(&dpkg, "/usr/lib/libhelper.so.4"), "optionpack 1:3.0");
    assert_eq!(owners(&dpkg, "/usr/lib/libhelper.so.4.real"), "libhelper4 4.2-1");
}

#[test]
fn database_is_readable_during_concurrent_updates() {
    let root = root(&[("status", STATUS), ("updates/0000", "")]);
    let dir = root.path().join("var/lib/dpkg/updates");
    std::thread::scope(|scope| {
        let (stop, writes) = std::sync::mpsc::channel::<()>();
        scope.spawn(move || {
            while writes.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty) {
                for number in 1..50 {
                    std::fs::write(dir.join(format!("{number:04}")), "").unwrap();
                }
                for number in 1..50 {
                    std::fs::remove_file(dir.join(format!("{number:04}"))).unwrap();
                }
            }
        });
        for _ in 0..500 {
            assert!(!read(&root).packages().is_empty());
        }
        drop(stop);
    });
}
