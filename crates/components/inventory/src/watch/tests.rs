//! Tests of fanotify notifications on this machine's file system.

// needs-packages-full: btrfs-progs

use super::*;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

/// Creates a watch, or reports the test as skipped, for example in a container without the required privileges.
fn watch_or_skip(test: &str) -> Option<Watch> {
    match Watch::new() {
        Ok(watch) => Some(watch),
        Err(error) => {
            lab::skip(test, &error.to_string());
            None
        }
    }
}

/// Returns a descriptor that never becomes readable.
fn idle_fd() -> OwnedFd {
    let (reader, writer) = rustix::pipe::pipe().unwrap();
    std::mem::forget(writer);
    reader
}

/// Runs `act` and returns the file names in the resulting events; `?` stands for an event without a name.
fn changed_names(watch: &mut Watch, act: impl FnOnce()) -> BTreeSet<String> {
    let other = idle_fd();
    act();
    let mut names = BTreeSet::new();
    for _ in 0..100 {
        for event in watch.wait(Duration::from_millis(100), &other).unwrap() {
            match event {
                WatchEvent::Change(change) => {
                    let name = change.name.map(|name| name.to_string_lossy().into_owned());
                    names.insert(name.unwrap_or_else(|| "?".to_owned()));
                }
                WatchEvent::Overflow => drop(names.insert("overflow".to_owned())),
                WatchEvent::Mounts => {}
            }
        }
        if !names.is_empty() {
            break;
        }
    }
    names
}

#[test]
#[ignore = "cargo xtask test"]
fn directory_changes_are_reported_by_name() {
    let Some(mut watch) = watch_or_skip("directory_changes_are_reported_by_name") else { return };
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    fs::write(at("there"), "1").unwrap();
    watch.add([dir.path()], []);
    assert!(changed_names(&mut watch, || fs::write(at("new"), "1").unwrap()).contains("new"));
    assert!(changed_names(&mut watch, || fs::write(at("there"), "2").unwrap()).contains("there"));
    assert!(changed_names(&mut watch, || fs::rename(at("new"), at("there")).unwrap()).contains("there"));
    let mode = fs::Permissions::from_mode(0o600);
    assert!(changed_names(&mut watch, || fs::set_permissions(at("there"), mode).unwrap()).contains("there"));
    let link = || std::os::unix::fs::symlink("there", at("link")).unwrap();
    assert!(changed_names(&mut watch, link).contains("link"));
    assert!(changed_names(&mut watch, || fs::remove_file(at("there")).unwrap()).contains("there"));
}

#[test]
#[ignore = "cargo xtask test"]
fn missing_paths_do_not_make_watch_partial() {
    let Some(mut watch) = watch_or_skip("missing_paths_do_not_make_watch_partial") else { return };
    let dir = tempfile::tempdir().unwrap();
    watch.add([dir.path(), Path::new("/nowhere")], [dir.path().join("none").as_path()]);
    assert!(!watch.is_partial());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn unsupported_file_system_makes_watch_partial() {
    let Some(mut watch) = watch_or_skip("unsupported_file_system_makes_watch_partial") else { return };
    let Some(disk) = Subvolume::or_skip("unsupported_file_system_makes_watch_partial") else { return };
    // Since Linux 6.8, the kernel refuses a subvolume only if another file system is watched as well.
    watch.add([disk.0.path()], []);
    watch.add([disk.0.path().join("mounted/inner").as_path()], []);
    assert!(watch.is_partial());
}

/// A btrfs file system at `mounted`, with the subvolume `inner`.
struct Subvolume(tempfile::TempDir);

impl Subvolume {
    /// Creates the file system, or reports the test as skipped without root, btrfs-progs or kernel support.
    fn or_skip(test: &str) -> Option<Self> {
        if !rustix::process::geteuid().is_root() {
            lab::skip(test, "mounting a file system requires root");
            return None;
        }
        let disk = Self(tempfile::tempdir().unwrap());
        let script = "truncate -s 200M image && mkfs.btrfs -q image && mkdir mounted && \
                      mount -o loop image mounted && btrfs subvolume create mounted/inner";
        let output = disk.sh(script);
        if !output.status.success() {
            if fs::read_to_string("/proc/filesystems").unwrap().contains("btrfs") {
                lab::skip(test, &String::from_utf8_lossy(&output.stderr));
            } else {
                lab::kernel_lacks(test, "btrfs");
            }
            return None;
        }
        Some(disk)
    }

    fn sh(&self, script: &str) -> std::process::Output {
        let mut command = std::process::Command::new("sh");
        command.args(["-c", script]).current_dir(self.0.path()).output().unwrap()
    }
}

impl Drop for Subvolume {
    fn drop(&mut self) {
        self.sh("umount mounted");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn write_through_hard_link_is_reported() {
    let Some(mut watch) = watch_or_skip("write_through_hard_link_is_reported") else { return };
    let (dir, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (file, link) = (dir.path().join("file"), elsewhere.path().join("link"));
    fs::write(&file, "1").unwrap();
    fs::hard_link(&file, &link).unwrap();
    watch.add([dir.path()], [file.as_path()]);
    assert!(
        changed_names(&mut watch, || fs::write(&link, "2").unwrap()).contains("link"),
        "the event has the name of the link"
    );
}

#[test]
#[ignore = "cargo xtask test"]
fn events_carry_pid_and_exclude_unwatched_paths() {
    let Some(mut watch) = watch_or_skip("events_carry_pid_and_exclude_unwatched_paths") else { return };
    let (dir, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    watch.add([dir.path()], []);
    for number in 0..1_000 {
        fs::write(elsewhere.path().join(number.to_string()), "x").unwrap();
    }
    let other = idle_fd();
    assert_eq!(watch.wait(Duration::from_millis(50), &other).unwrap(), []);
    fs::write(dir.path().join("a"), "x").unwrap();
    let events = watch.wait(Duration::from_secs(10), &other).unwrap();
    let own = i32::try_from(std::process::id()).unwrap();
    assert!(matches!(&events[0], WatchEvent::Change(change) if change.process == own), "{events:?}");
}

#[test]
#[ignore = "cargo xtask test"]
fn queue_overflow_is_reported() {
    let Some(mut watch) = watch_or_skip("queue_overflow_is_reported") else { return };
    let limit = fs::read_to_string("/proc/sys/fs/fanotify/max_queued_events").unwrap();
    let limit: usize = limit.trim().parse().unwrap();
    if limit > 100_000 {
        return lab::machine_lacks("queue_overflow_is_reported", "fanotify queue of at most 100,000 events");
    }
    let dir = tempfile::tempdir().unwrap();
    watch.add([dir.path()], []);
    for number in 0..=limit {
        fs::write(dir.path().join(number.to_string()), "").unwrap();
    }
    assert!(changed_names(&mut watch, || {}).contains("overflow"));
}
