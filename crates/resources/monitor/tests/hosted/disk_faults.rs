//! `physical-disk` under faults: manual unmounts, I/O errors, hangs and corruption.

// needs-packages: bindfs, e2fsprogs
// needs-packages-full: xfsprogs, btrfs-progs

use crate::client::{Client, TEST_TIMEOUT, run_on, text};
use crate::physical_disk::{
    IMAGE, LoopDevice, MOUNT_POINT, check_done, check_failed, lab, make_image, open, start_monitor,
};
use lab::Host;
use model::desired::Value;
use resource_api::message::NoticedBy;
use resource_api::{CallVerdict, Failure, Outcome, Verb};
use std::time::Duration;

#[test]
#[ignore = "cargo xtask test"]
fn manual_unmount_or_overmount_is_detected_immediately() {
    let name = "manual_unmount_or_overmount_is_detected_immediately";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let mut client = start_monitor(n1);
    let covered = CallVerdict::Failed { failure: Failure::Generic };
    for (manual_command, expected) in [
        (&["umount", MOUNT_POINT][..], CallVerdict::NotRunning),
        // The disk is still mounted underneath, so no other node may mount it.
        (&["mount", "-t", "tmpfs", "none", MOUNT_POINT], covered),
    ] {
        check_done(&client.call(Verb::Online));
        client.watch();
        assert_eq!(client.call(Verb::LooksAlive), Outcome::running());
        run_on(n1, manual_command[0], &manual_command[1..]);
        let (outcome, noticed_by) = client.wait_for_change();
        assert_eq!((outcome.verdict, noticed_by), (expected, NoticedBy::Event), "{outcome}");
    }
    run_on(n1, "umount", &[MOUNT_POINT]);
    check_done(&client.call(Verb::Offline));
}

#[test]
#[ignore = "cargo xtask test"]
fn read_only_remount_is_detected_immediately() {
    let name = "read_only_remount_is_detected_immediately";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let mut client = start_monitor(n1);
    // Inject an error into the file system, which triggers its error behaviour.
    let error = "echo test >/sys/fs/ext4/$(basename $(findmnt -no SOURCE /srv/data))/trigger_fs_error";
    for script in ["mount -o remount,ro /srv/data", error] {
        check_done(&client.call(Verb::Online));
        client.watch();
        assert_eq!(client.call(Verb::LooksAlive), Outcome::running());
        run_on(n1, "sh", &["-c", script]);
        let (outcome, noticed_by) = client.wait_for_change();
        check_failed(&outcome, Failure::Generic, &["/srv/data", "dmesg"]);
        assert_eq!(noticed_by, NoticedBy::Event, "{script}");
        for verb in [Verb::LooksAlive, Verb::IsAlive] {
            check_failed(&client.call(verb), Failure::Generic, &["/srv/data"]);
        }
        check_done(&client.call(Verb::Offline));
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn io_errors_are_detected_by_is_alive() {
    check_io_errors("io_errors_are_detected_by_is_alive", "mkfs.ext4");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn io_errors_of_xfs_and_btrfs_are_detected() {
    for mkfs in ["mkfs.xfs", "mkfs.btrfs"] {
        check_io_errors("io_errors_of_xfs_and_btrfs_are_detected", mkfs);
    }
}

fn check_io_errors(name: &str, mkfs: &str) {
    let Some(lab) = lab(name, 1, &[mkfs, "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 320, &[mkfs, "-q"]);
    let mut client = start_monitor(n1);
    check_done(&client.call(Verb::Online));
    assert_eq!(client.call(Verb::IsAlive), Outcome::running());
    // A loop device returns I/O errors beyond the end of its file.
    run_on(n1, "truncate", &["-s", "0", IMAGE]);
    check_failed(&client.call(Verb::IsAlive), Failure::Generic, &["/srv/data", "failed"]);
    check_done(&client.call(Verb::Offline));
}

#[test]
#[ignore = "cargo xtask test"]
fn corrupt_file_system_is_reported_and_not_mounted() {
    // Corrupt checksummed bytes of the superblock, or the whole superblock.
    let damages = [
        "printf zzzz | dd of=IMAGE bs=1 seek=1200 conv=notrunc",
        "dd if=/dev/zero of=IMAGE bs=1024 seek=1 count=1 conv=notrunc",
    ];
    check_corruption("corrupt_file_system_is_reported_and_not_mounted", "ext4", damages, "e2fsck");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn corrupt_xfs_is_reported_and_not_mounted() {
    // Corrupt checksummed bytes of the superblock, or the structures that it points to.
    let damages = [
        "printf zzzz | dd of=IMAGE bs=1 seek=120 conv=notrunc",
        "dd if=/dev/zero of=IMAGE bs=512 seek=1 count=3 conv=notrunc",
    ];
    check_corruption("corrupt_xfs_is_reported_and_not_mounted", "xfs", damages, "xfs_repair");
}

fn check_corruption(name: &str, kind: &str, damages: [&str; 2], repair_tool: &str) {
    for damage in damages {
        let mkfs = format!("mkfs.{kind}");
        let Some(lab) = lab(name, 1, &[&mkfs, "losetup"]) else { return };
        let n1 = &lab.hosts()[0];
        make_image(n1, 320, &[&mkfs, "-q"]);
        run_on(n1, "sh", &["-c", &damage.replace("IMAGE", IMAGE)]);
        let mut client = Client::start(n1);
        open(&mut client, IMAGE, &[("filesystem", text(kind))]);
        check_failed(&client.call(Verb::Online), Failure::Corrupt, &[repair_tool]);
        assert_eq!(client.call(Verb::Probe), Outcome::not_running(), "{damage}");
        assert_eq!(run_on(n1, "losetup", &["--associated", IMAGE]), "");
    }
}

/// A FUSE mirror of a directory. I/O on its files hangs while the `bindfs` process is stopped.
struct FuseMirror<'h>(&'h Host, String);

impl<'h> FuseMirror<'h> {
    fn mount(host: &'h Host, from: &str, to: &str) -> Self {
        run_on(host, "mkdir", &["-p", from, to]);
        run_on(host, "bindfs", &[from, to]);
        let found = run_on(host, "pgrep", &["-xn", "bindfs"]);
        Self(host, found)
    }

    fn signal(&self, signal: &str) {
        run_on(self.0, "kill", &[signal, &self.1]);
    }
}

impl Drop for FuseMirror<'_> {
    /// Resumes `bindfs`, because a process blocked on it could not even be killed.
    fn drop(&mut self) {
        let _ = self.0.command("kill").args(["-CONT", &self.1]).status();
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn hung_disk_does_not_affect_other_resources() {
    let name = "hung_disk_does_not_affect_other_resources";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    if !std::path::Path::new("/usr/bin/bindfs").exists() || !std::path::Path::new("/dev/fuse").exists() {
        lab::skip(name, "bindfs is not installed, or the kernel has no FUSE");
        return;
    }
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let hanging = FuseMirror::mount(n1, "/var/lib/below", "/var/lib/above");
    run_on(n1, "mv", &[IMAGE, "/var/lib/below/image"]);
    let device = LoopDevice::attach_with(n1, &["--direct-io=on"], "/var/lib/above/image");
    let mut client = Client::start(n1);
    open(&mut client, &device.1, &[]);
    check_done(&client.call(Verb::Online));
    assert_eq!(client.call(Verb::IsAlive), Outcome::running());
    // Rebind it last, so that it is dropped first and resumes `bindfs` before any other destructor waits.
    let hanging = hanging;
    hanging.signal("-STOP");
    // The other threads serve requests until the main thread has been scheduled and has handled the signal.
    let stat = format!("/proc/{}/stat", hanging.1);
    lab::eventually("the stop of bindfs", TEST_TIMEOUT, || run_on(n1, "cat", &[&stat]).contains(") T "));
    let outcome = client.call_within(Verb::IsAlive, Duration::from_millis(500));
    check_failed(&outcome, Failure::TimedOut, &["is-alive"]);
    // Later checks fail immediately instead of hanging too.
    for check_verb in [Verb::LooksAlive, Verb::IsAlive] {
        check_failed(&client.call(check_verb), Failure::Generic, &["is not responding"]);
    }
    // Another resource of the same monitor is unaffected.
    client.open_as("other", "dummy", &[]);
    for verb in [Verb::Online, Verb::IsAlive, Verb::Offline] {
        assert!(client.call_resource("other", verb, TEST_TIMEOUT).is_success(), "{verb}");
    }
    hanging.signal("-CONT");
    lab::eventually("the disk responds again", TEST_TIMEOUT, || client.call(Verb::IsAlive).is_success());
    check_done(&client.call(Verb::Offline));
}

#[test]
#[ignore = "cargo xtask test"]
fn invalid_mount_option_is_not_reported_as_corruption() {
    let name = "invalid_mount_option_is_not_reported_as_corruption";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let mut client = Client::start(n1);
    open(&mut client, IMAGE, &[("options", Value::List(vec!["no-such-option".to_owned()]))]);
    check_failed(
        &client.call(Verb::Online),
        Failure::Generic,
        &["with `no-such-option,errors=remount-ro`", "an option is unknown"],
    );
}

#[test]
#[ignore = "cargo xtask test"]
fn file_as_mount_point_is_rejected() {
    let Some(lab) = lab("file_as_mount_point_is_rejected", 1, &["mkfs.ext4", "losetup"]) else {
        return;
    };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    run_on(n1, "touch", &[MOUNT_POINT]);
    check_failed(
        &start_monitor(n1).call(Verb::Online),
        Failure::Arguments,
        &["`mount_point`: /srv/data is not a directory"],
    );
    assert_eq!(run_on(n1, "losetup", &["--associated", IMAGE]), "");
}

#[test]
#[ignore = "cargo xtask test"]
fn paths_with_spaces_and_newlines_work() {
    let name = "paths_with_spaces_and_newlines_work";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let (image, point) = ("/var/lib/an image;\n$(id)", "/srv/a point\n\\040");
    run_on(n1, "mv", &[IMAGE, image]);
    let mut client = Client::start(n1);
    client.open("physical-disk", &[("device", text(image)), ("mount_point", text(point))]);
    check_done(&client.call(Verb::Online));
    for verb in [Verb::Probe, Verb::LooksAlive, Verb::IsAlive] {
        assert_eq!(client.call(verb), Outcome::running(), "{verb}");
    }
    check_done(&client.call(Verb::Offline));
    assert_eq!(client.call(Verb::Probe), Outcome::not_running());
}
