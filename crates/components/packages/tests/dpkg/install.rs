//! Tests of running dpkg unattended.

use crate::root::{Package, Root, eventually, run_checked};
use packages::install::{InstallError, install};
use packages::lock::{try_lock, unfinished_packages};
use std::path::Path;
use std::time::Duration;

pub(crate) const INSTALL_TIMEOUT: Duration = Duration::from_secs(120);

const FILES: &[(&str, &str, u32)] =
    &[("/usr/bin/helped", "four", 0o755), ("/etc/helped.conf", "as it came", 0o644)];

#[test]
#[ignore = "cargo xtask test"]
fn reinstall_restores_files_and_keeps_configuration() {
    let Some(root) = Root::or_skip("reinstall_restores_files_and_keeps_configuration") else { return };
    let configuration = "/etc/helped.conf";
    let file = root.install(&Package { files: FILES, configuration, ..Package::default() });
    let newer = [FILES[0], ("/etc/helped.conf", "as it comes now", 0o644)];
    let newer = root.make(&Package { version: "5.0-1", files: &newer, configuration, ..Package::default() });
    std::fs::write(root.path("/usr/bin/helped"), "broken").unwrap();
    std::fs::write(root.path("/etc/helped.conf"), "edited").unwrap();
    let mut lock = try_lock(root.root()).unwrap().unwrap();
    install(&mut lock, std::slice::from_ref(&file), INSTALL_TIMEOUT).unwrap();
    assert_eq!(root.read("/usr/bin/helped"), "four");
    assert_eq!(root.read("/etc/helped.conf"), "edited");
    // Upgrade and downgrade again without any prompt.
    install(&mut lock, &[newer], INSTALL_TIMEOUT).unwrap();
    install(&mut lock, &[file], INSTALL_TIMEOUT).unwrap();
    assert_eq!(root.read("/etc/helped.conf"), "edited");
    assert!(try_lock(root.root()).unwrap().is_none(), "the lock is still held");
}

#[test]
#[ignore = "cargo xtask test"]
fn error_quotes_failing_script() {
    let Some(root) = Root::or_skip("error_quotes_failing_script") else { return };
    let postinst = "echo no licence for this host >&2; exit 3";
    let file = root.make(&Package { postinst, ..Package::default() });
    let mut lock = try_lock(root.root()).unwrap().unwrap();
    let error = install(&mut lock, &[file], INSTALL_TIMEOUT).unwrap_err().to_string();
    for part in ["helped-4.0-1.deb", "exit status: 1", "no licence for this host", "dpkg --audit"] {
        assert!(error.contains(part), "{part}: {error}");
    }
    assert_eq!(unfinished_packages(root.root()).unwrap(), ["helped"]);
    let gone = install(&mut lock, &["/none.deb; touch /tmp/x".into()], INSTALL_TIMEOUT).unwrap_err();
    assert!(matches!(gone, InstallError::Failed { .. }), "{gone}");
}

#[test]
#[ignore = "cargo xtask test"]
fn hung_maintainer_script_is_killed_and_recorded() {
    let Some(root) = Root::or_skip("hung_maintainer_script_is_killed_and_recorded") else { return };
    let postinst = "echo waiting for an answer; echo $$ > /pid; sleep 1000";
    let file = root.make(&Package { postinst, ..Package::default() });
    let mut lock = try_lock(root.root()).unwrap().unwrap();
    let error = install(&mut lock, &[file], Duration::from_secs(3)).unwrap_err();
    assert!(matches!(error, InstallError::TimedOut { .. }), "{error}");
    // dpkg had time to record the failure.
    for part in ["waiting for an answer", "after 3 s", "post-installation script", "dpkg --configure -a"] {
        assert!(error.to_string().contains(part), "{part}: {error}");
    }
    let pid = root.read("/pid");
    eventually("the script to exit", || !Path::new("/proc").join(pid.trim()).exists());
    assert_eq!(unfinished_packages(root.root()).unwrap(), ["helped"]);
    let fixed = root.make(&Package::default());
    install(&mut lock, &[fixed], INSTALL_TIMEOUT).unwrap();
    assert!(unfinished_packages(root.root()).unwrap().is_empty());
}

#[test]
#[ignore = "cargo xtask test"]
fn background_service_does_not_block_install() {
    let Some(root) = Root::or_skip("background_service_does_not_block_install") else { return };
    let postinst = "(while test ! -e /enough; do echo words; sleep 0.05; done; echo > /ended) &";
    let file = root.make(&Package { postinst, ..Package::default() });
    let mut lock = try_lock(root.root()).unwrap().unwrap();
    install(&mut lock, &[file], INSTALL_TIMEOUT).unwrap();
    std::fs::write(root.path("enough"), "").unwrap();
    eventually("the service to exit normally, without SIGPIPE", || root.path("ended").exists());
    run_checked(root.dpkg().arg("--audit"));
}
