//! Tests that a lab is removed completely, however its process exits.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use lab::Lab;

const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);

/// Lists what remains of lab `id`: processes in its cgroup or in `namespaces`, cgroups, mounts
/// and files.
fn find_leftovers(id: &str, namespaces: &BTreeSet<PathBuf>) -> Vec<String> {
    let mut found = Vec::new();
    let mark = format!("steadfast-lab-{id}");
    for line in fs::read_to_string("/proc/self/mounts").expect("readable").lines() {
        let mut fields = line.split(' ').skip(1);
        let (point, kind) = (fields.next().unwrap_or_default(), fields.next());
        if point.contains(&format!("steadfast-lab/{id}")) {
            found.push(format!("mount {point}"));
        }
        if kind == Some("cgroup2") {
            let groups = fs::read_dir(point).expect("readable").flatten().map(|entry| entry.path());
            let ours = groups.filter(|path| path.to_string_lossy().contains(&mark));
            found.extend(ours.map(|path| format!("control group {}", path.display())));
        }
    }
    for entry in fs::read_dir("/var/lib/steadfast-lab").into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(id) {
            found.push(format!("file {}", entry.path().display()));
        }
    }
    for process in fs::read_dir("/proc").expect("readable").flatten().map(|entry| entry.path()) {
        // A zombie has no executable; it is only waiting to be reaped by its parent.
        let is_alive = fs::read_link(process.join("exe")).is_ok();
        let group = fs::read_to_string(process.join("cgroup")).unwrap_or_default();
        // The kernel reuses the number of a destroyed namespace, for example for another lab.
        let has_escaped =
            !group.contains("steadfast-lab-") && !namespaces_of(&process).is_disjoint(namespaces);
        if is_alive && (group.contains(&mark) || has_escaped) {
            found.push(format!("process {}", process.display()));
        }
    }
    found
}

/// The namespaces of a process, as `/proc/PID/ns` names them.
fn namespaces_of(process: &Path) -> BTreeSet<PathBuf> {
    let kinds = ["net", "mnt", "pid", "uts", "ipc", "cgroup"];
    kinds.iter().filter_map(|kind| fs::read_link(process.join("ns").join(kind)).ok()).collect()
}

/// Returns the namespaces of the lab's hosts that this process is not in.
fn own_namespaces(lab: &Lab) -> BTreeSet<PathBuf> {
    let ours = namespaces_of(Path::new("/proc/self"));
    let pids = lab.hosts().iter().filter_map(lab::Host::pid);
    pids.flat_map(|pid| namespaces_of(Path::new(&format!("/proc/{pid}"))))
        .filter(|n| !ours.contains(n))
        .collect()
}

#[test]
#[ignore = "cargo xtask test"]
fn dropped_lab_leaves_nothing() {
    let Some(lab) = lab::or_skip("dropped_lab_leaves_nothing", 2) else { return };
    // A daemon that is hard to kill: it has its own session, ignores signals and is frozen.
    let stubborn = "trap '' HUP INT TERM; setsid sleep 1000 & sleep 1000";
    lab.hosts()[0].command("sh").args(["-c", stubborn]).start_daemon("stubborn").expect("spawn");
    lab.hosts()[0].freeze().expect("freeze");
    let namespaces = own_namespaces(&lab);
    assert_eq!(namespaces.len(), 2 * 6, "two hosts with six namespaces each: {namespaces:?}");
    let id = lab.id().to_owned();
    assert!(!find_leftovers(&id, &namespaces).is_empty(), "the test can see a lab");
    drop(lab);
    // A namespace is destroyed shortly after its last process exits.
    lab::eventually("nothing left", CLEANUP_TIMEOUT, || find_leftovers(&id, &namespaces).is_empty());
}

/// The test re-executes itself. The child process creates a lab and is then killed.
#[test]
#[ignore = "cargo xtask test"]
fn a_lab_whose_process_is_killed_leaves_nothing() {
    const DOOMED: &str = "STEADFAST_LAB_TEST_DOOMED";
    let name = "a_lab_whose_process_is_killed_leaves_nothing";
    let Some(lab) = lab::or_skip(name, 2) else { return };
    if env::var_os(DOOMED).is_some() {
        lab.hosts()[0].command("sleep").arg("1000").start_daemon("sleeper").expect("spawn");
        for namespace in own_namespaces(&lab) {
            println!("namespace {}", namespace.display());
        }
        println!("lab {}", lab.id());
        loop {
            std::thread::park();
        }
    }

    let mut child = Command::new(env::current_exe().expect("test executable path"))
        .args(["--exact", &format!("cleanup::{name}"), "--ignored", "--nocapture"])
        .env(DOOMED, "1")
        .stdout(Stdio::piped())
        .spawn()
        .expect("spawn");
    let mut namespaces = BTreeSet::new();
    let mut id = None;
    let mut lines = BufReader::new(child.stdout.take().expect("piped stdout")).lines();
    while id.is_none() {
        let line = lines.next().expect("the child prints its lab ID").expect("valid UTF-8");
        namespaces.extend(line.strip_prefix("namespace ").map(PathBuf::from));
        id = line.strip_prefix("lab ").map(str::to_owned);
    }
    let id = id.expect("the loop sets the ID");
    assert_eq!(namespaces.len(), 2 * 6, "the child process has a lab: {namespaces:?}");
    assert!(!find_leftovers(&id, &namespaces).is_empty(), "the child's lab is visible");

    child.kill().expect("own child process");
    child.wait().expect("own child process");
    lab::eventually("removal of the child's lab", CLEANUP_TIMEOUT, || {
        find_leftovers(&id, &namespaces).is_empty()
    });

    // The parent's lab is unaffected.
    assert!(lab.hosts()[1].command("true").status().expect("spawn").success());
}

#[test]
#[ignore = "cargo xtask test"]
fn sweep_removes_only_abandoned_labs() {
    let name = "sweep_removes_only_abandoned_labs";
    let Some(lab) = lab::or_skip(name, 1) else { return };
    let base = Path::new("/var/lib/steadfast-lab");
    // Simulate a killed creator and reaper: the files exist, but the lock is not held.
    let (dir, lock) = (base.join("0-1"), base.join("0-1.lock"));
    fs::create_dir_all(dir.join("n1/layers")).expect("running as root");
    fs::write(&lock, "").expect("running as root");
    Lab::sweep().expect("sweep");
    lab::eventually("the leftovers are gone", CLEANUP_TIMEOUT, || !dir.exists() && !lock.exists());
    assert!(lab.hosts()[0].command("true").status().expect("spawn").success());
}
