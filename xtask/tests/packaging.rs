//! The packaged unit of systemd has the settings that nodes depend on, and systemd understands all of them.

// needs-packages: systemd

use crate::common::{read, root};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

const UNIT: &str = "packaging/steadfast.service";

/// All values of each setting, by its section and name.
fn settings(unit: &str) -> BTreeMap<String, Vec<&str>> {
    let (mut all, mut section) = (BTreeMap::<_, Vec<_>>::new(), "");
    for line in unit.lines().filter(|line| !line.starts_with('#')) {
        if let Some((name, value)) = line.split_once('=') {
            all.entry(format!("{section}{name}")).or_default().extend(value.split(' '));
        } else if !line.is_empty() {
            section = line;
        }
    }
    all
}

#[test]
fn the_unit_has_the_settings_that_nodes_depend_on() {
    let unit = read(Path::new(UNIT));
    let settings = settings(&unit);
    for (name, values, why) in [
        (
            "[Unit]After",
            &["local-fs.target", "remote-fs.target", "resource-agents-deps.target", "multipathd.service"][..],
            "at a shutdown, groups stop before their volumes",
        ),
        ("[Unit]After", &["nss-user-lookup.target"], "users from a directory service exist at boot"),
        ("[Unit]After", &["drbd-graceful-shutdown.service"], "at a shutdown, groups stop before DRBD does"),
        ("[Unit]StartLimitIntervalSec", &["0"], "systemd does not give the daemon up"),
        ("[Service]Restart", &["always"], "a daemon that ends comes back"),
        ("[Service]KillMode", &["process"], "services outlive the daemon"),
        ("[Service]Delegate", &["yes"], "each resource has a cgroup"),
        ("[Service]TasksMax", &["infinity"], "the services of all groups count as tasks of this unit"),
        ("[Service]LimitMEMLOCK", &["infinity"], "Linux 5.10 has a gate"),
        ("[Service]OOMScoreAdjust", &["-900"], "the kernel ends others first"),
    ] {
        let found = settings.get(name).map(Vec::as_slice).unwrap_or_default();
        assert!(
            values.iter().all(|value| found.contains(value)),
            "{name}={values:?}: {why}; it is {found:?}"
        );
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn systemd_understands_the_unit() {
    let unit = read(Path::new(UNIT)).replace("/usr/bin/steadfast", "/bin/true");
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("steadfast.service");
    std::fs::write(&file, unit.replace("Documentation=man:steadfast(1)\n", "")).expect("written");
    let output = Command::new("systemd-analyze").args(["verify", "--man=no"]).arg(&file).output();
    let output = output.expect("systemd-analyze is installed");
    let stderr = String::from_utf8_lossy(&output.stderr);
    // It also reports problems in this machine's own units.
    let complaints: Vec<_> = stderr.lines().filter(|line| line.contains("steadfast.service")).collect();
    assert_eq!(complaints, Vec::<&str>::new(), "in {}", root().join(UNIT).display());
}
