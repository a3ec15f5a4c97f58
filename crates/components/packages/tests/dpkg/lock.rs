//! Tests of the locks of dpkg and zypper.

// needs-packages-full: zypper

use crate::root::{Package, Root, eventually};
use packages::lock::{find_holder, try_lock, unfinished_packages};
use std::path::Path;

#[test]
#[ignore = "cargo xtask test"]
fn lock_holder_is_identified() {
    let Some(root) = Root::or_skip("lock_holder_is_identified") else { return };
    let postinst = "echo > /waits; while test -e /waits; do sleep 0.05; done";
    let file = root.make(&Package { postinst, ..Package::default() });
    let mut dpkg = root.dpkg().arg("--install").arg(&file).spawn().unwrap();
    eventually("the maintainer script to wait", || root.path("waits").exists());
    assert!(try_lock(root.root()).unwrap().is_none());
    let by = find_holder(root.root()).unwrap();
    assert_eq!(by.pid, i32::try_from(dpkg.id()).ok());
    assert!(by.command.starts_with("dpkg --root") && by.command.ends_with("helped-4.0-1.deb"), "{by}");
    assert_eq!(unfinished_packages(root.root()).unwrap(), ["helped"]);
    std::fs::remove_file(root.path("waits")).unwrap();
    assert!(dpkg.wait().unwrap().success());
    assert_eq!(find_holder(root.root()), None);
    assert!(unfinished_packages(root.root()).unwrap().is_empty());
    assert!(try_lock(root.root()).unwrap().is_some());
}

#[test]
#[ignore = "cargo xtask test"]
fn lock_excludes_installers_and_survives_reopening() {
    let Some(root) = Root::or_skip("lock_excludes_installers_and_survives_reopening") else { return };
    let file = root.make(&Package::default());
    let lock = try_lock(root.root()).unwrap().unwrap();
    assert!(try_lock(root.root()).unwrap().is_none(), "the lock also excludes this process");
    assert_eq!(find_holder(root.root()).unwrap().pid, i32::try_from(std::process::id()).ok());
    // Closing the file would release a process-associated lock.
    drop(std::fs::File::open(root.path("var/lib/dpkg/lock-frontend")).unwrap());
    let refused = root.dpkg().arg("--install").arg(&file).output().unwrap();
    assert!(String::from_utf8_lossy(&refused.stderr).contains("lock"), "{refused:?}");
    assert!(!refused.status.success());
    drop(lock);
    assert!(root.dpkg().arg("--install").arg(&file).status().unwrap().success());
}

#[test]
fn error_without_dpkg_names_lock_path() {
    let error = try_lock(Path::new("/proc/self/fdinfo")).unwrap_err().to_string();
    assert!(error.contains("/var/lib/dpkg/lock-frontend"), "{error}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn running_zypper_is_a_lock_holder_until_it_is_killed() {
    use std::io::Write as _;
    use std::process::{Command, Stdio};
    let Some(root) = Root::or_skip("running_zypper_is_a_lock_holder_until_it_is_killed") else { return };
    let mut command = Command::new("zypper");
    command.arg("--root").arg(root.root()).arg("shell").env("ZYPP_LOGFILE", "/dev/null");
    let mut zypper =
        command.env("HOME", root.root()).stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    zypper.stdin.as_mut().unwrap().write_all(b"repos\n").unwrap();
    eventually("zypper to take its lock", || find_holder(root.root()).is_some());
    assert_eq!(find_holder(root.root()).unwrap().pid, i32::try_from(zypper.id()).ok());
    zypper.kill().unwrap();
    zypper.wait().unwrap();
    assert_eq!(find_holder(root.root()), None);
}
