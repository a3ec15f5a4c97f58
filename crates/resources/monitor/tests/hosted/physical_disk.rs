//! `physical-disk`, tested with real file systems on loop devices.

// needs-packages: e2fsprogs
// needs-packages-full: resource-agents, kmod, xfsprogs, btrfs-progs, dosfstools

use crate::client::{Client, TEST_TIMEOUT, run_on, text};
use lab::{Host, Lab};
use model::desired::Value;
use resource_api::{CallVerdict, Failure, Outcome, Verb};
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

pub(crate) const IMAGE: &str = "/var/lib/disk.img";
pub(crate) const MOUNT_POINT: &str = "/srv/data";

/// Creates a lab, or skips the test if a required program or file system is missing.
pub(crate) fn lab(test: &str, hosts: usize, programs: &[&str]) -> Option<Lab> {
    for program in programs {
        if !["/usr/sbin", "/sbin"].iter().any(|dir| std::path::Path::new(dir).join(program).exists()) {
            lab::skip(test, &format!("{program} is not installed"));
            return None;
        }
    }
    let known = std::fs::read_to_string("/proc/filesystems").unwrap();
    for kind in programs.iter().filter_map(|program| program.strip_prefix("mkfs.")) {
        if !known.split_whitespace().any(|found| found == kind) {
            lab::kernel_lacks(test, kind);
            return None;
        }
    }
    lab::or_skip(test, hosts)
}

pub(crate) fn make_image(host: &Host, megabytes: u32, mkfs: &[&str]) {
    run_on(host, "truncate", &["-s", &format!("{megabytes}M"), IMAGE]);
    run_on(host, mkfs[0], &[&mkfs[1..], &[IMAGE]].concat());
}

pub(crate) fn open(client: &mut Client, device: &str, more: &[(&str, Value)]) {
    let both = [("device", text(device)), ("mount_point", text(MOUNT_POINT))];
    client.open("physical-disk", &[&both, more].concat());
}

pub(crate) fn start_monitor(host: &Host) -> Client {
    let mut client = Client::start(host);
    open(&mut client, IMAGE, &[]);
    client
}

#[track_caller]
pub(crate) fn check_done(outcome: &Outcome) {
    assert_eq!(outcome.verdict, CallVerdict::Done, "{outcome} {}", outcome.output);
}

#[track_caller]
pub(crate) fn check_failed(outcome: &Outcome, failure: Failure, expected: &[&str]) {
    assert_eq!(outcome.verdict, CallVerdict::Failed { failure }, "{outcome}");
    let all = format!("{}\n{}", outcome.text, outcome.output);
    assert!(expected.iter().all(|part| all.contains(part)), "{expected:?} in: {all}");
}

/// A loop device that is detached on drop, because loop devices are global to the machine.
pub(crate) struct LoopDevice<'h>(&'h Host, pub(crate) String);

impl<'h> LoopDevice<'h> {
    pub(crate) fn attach(host: &'h Host, image: &str) -> Self {
        Self::attach_with(host, &[], image)
    }

    pub(crate) fn attach_with(host: &'h Host, options: &[&str], image: &str) -> Self {
        Self(host, run_on(host, "losetup", &[options, &["--find", "--show", image]].concat()))
    }
}

impl Drop for LoopDevice<'_> {
    fn drop(&mut self) {
        let _ = self.0.command("losetup").args(["--detach", &self.1]).status();
    }
}

/// Lists the loop devices attached to the image.
fn list_loop_devices(host: &Host) -> String {
    run_on(host, "losetup", &["--associated", IMAGE])
}

/// The kernel defers the detachment while any process of the machine has the device open, as `losetup` in another test does.
fn wait_until_detached(host: &Host) {
    let is_detached = || list_loop_devices(host).is_empty().then_some(());
    lab::wait_for("the loop device to be detached", TEST_TIMEOUT, is_detached).unwrap();
}

#[test]
#[ignore = "cargo xtask test"]
fn disk_completes_lifecycle() {
    check_lifecycle("disk_completes_lifecycle", &["mkfs.ext4", "-q"]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn xfs_btrfs_and_vfat_complete_lifecycle() {
    for mkfs in [&["mkfs.xfs", "-q"][..], &["mkfs.btrfs", "-q"], &["mkfs.vfat"]] {
        check_lifecycle("xfs_btrfs_and_vfat_complete_lifecycle", mkfs);
    }
}

fn check_lifecycle(name: &str, mkfs: &[&str]) {
    let Some(lab) = lab(name, 1, &[mkfs[0], "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 320, mkfs);
    let mut client = start_monitor(n1);
    assert_eq!(client.call(Verb::Validate), Outcome::done());
    assert_eq!(client.call(Verb::Probe), Outcome::not_running());
    assert_eq!(client.call(Verb::Offline), Outcome::done());
    let outcome = client.call(Verb::Online);
    check_done(&outcome);
    assert!(outcome.text.contains("another machine"), "the limitation is reported: {outcome:?}");
    run_on(n1, "sh", &["-c", "echo kept >/srv/data/file"]);
    check_done(&client.call(Verb::Online));
    assert_eq!(list_loop_devices(n1).lines().count(), 1, "online is idempotent");
    drop(client);
    let mut client = start_monitor(n1);
    for verb in [Verb::Probe, Verb::LooksAlive, Verb::IsAlive] {
        assert_eq!(client.call(verb), Outcome::running(), "{verb}");
    }
    assert_eq!(client.call(Verb::Offline), Outcome::done());
    assert_eq!(client.call(Verb::Probe), Outcome::not_running());
    wait_until_detached(n1);
    check_done(&client.call(Verb::Online));
    assert_eq!(run_on(n1, "cat", &["/srv/data/file"]), "kept");
    assert_eq!(client.call(Verb::Terminate), Outcome::done());
}

#[test]
#[ignore = "cargo xtask test"]
fn mount_options_are_applied() {
    let name = "mount_options_are_applied";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let mut client = Client::start(n1);
    let options = Value::List(["ro", "noexec", "errors=panic"].map(str::to_owned).to_vec());
    open(&mut client, IMAGE, &[("options", options), ("filesystem", text("ext4"))]);
    check_done(&client.call(Verb::Online));
    let mount_options = run_on(n1, "findmnt", &["-no", "OPTIONS", MOUNT_POINT]);
    assert!(
        ["ro", "noexec", "errors=panic"].iter().all(|option| mount_options.contains(option)),
        "{mount_options}"
    );
    assert_eq!(client.call(Verb::IsAlive), Outcome::running(), "read-only is configured");
    check_done(&client.call(Verb::Offline));
    // Read-only although it is configured as writable.
    open(&mut client, IMAGE, &[]);
    check_done(&client.call(Verb::Online));
    run_on(n1, "mount", &["-o", "remount,ro", MOUNT_POINT]);
    check_failed(&client.call(Verb::IsAlive), Failure::Generic, &["is read-only"]);
    check_done(&client.call(Verb::Offline));
}

#[test]
#[ignore = "cargo xtask test"]
fn invalid_device_file_system_or_mount_point_is_rejected() {
    let name = "invalid_device_file_system_or_mount_point_is_rejected";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    let mut client = Client::start(n1);
    for (device, why) in [("/dev/disk/by-id/none", "cannot find"), ("/dev/null", "neither a block device")] {
        open(&mut client, device, &[]);
        for verb in [Verb::Validate, Verb::Online] {
            check_failed(&client.call(verb), Failure::Arguments, &[why]);
        }
    }
    run_on(n1, "truncate", &["-s", "1M", IMAGE]);
    open(&mut client, IMAGE, &[]);
    check_failed(&client.call(Verb::Online), Failure::Arguments, &["unknown file system"]);
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    open(&mut client, IMAGE, &[("filesystem", text("xfs"))]);
    check_failed(&client.call(Verb::Online), Failure::Arguments, &["contains ext4, not xfs"]);
    // Something else is mounted there.
    open(&mut client, IMAGE, &[]);
    run_on(n1, "mkdir", &["-p", MOUNT_POINT]);
    run_on(n1, "mount", &["-t", "tmpfs", "none", MOUNT_POINT]);
    check_failed(&client.call(Verb::Online), Failure::Arguments, &["is mounted at /srv/data"]);
    assert_eq!(client.call(Verb::Probe).verdict, CallVerdict::NotRunning);
    assert_eq!(client.call(Verb::Offline), Outcome::done(), "a foreign mount is left alone");
    run_on(n1, "mountpoint", &["-q", MOUNT_POINT]);
    wait_until_detached(n1);
}

#[test]
#[ignore = "cargo xtask test"]
fn dirty_file_system_is_repaired_and_corrupt_one_rejected() {
    let name = "dirty_file_system_is_repaired_and_corrupt_one_rejected";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "debugfs", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    // A wrong free block count and the error flag are repaired automatically.
    run_on(n1, "debugfs", &["-w", "-R", "ssv free_blocks_count 1", IMAGE]);
    run_on(n1, "debugfs", &["-w", "-R", "ssv state 2", IMAGE]);
    let mut client = start_monitor(n1);
    let outcome = client.call(Verb::Online);
    check_done(&outcome);
    assert!(outcome.text.contains("`e2fsck` repaired"), "the repair is reported: {outcome:?}");
    check_done(&client.call(Verb::Offline));
    run_on(n1, "e2fsck", &["-f", "-n", IMAGE]);
    // An inode that two directories claim, or a root that is not a directory, is not.
    run_on(n1, "debugfs", &["-w", "-R", "clri <2>", IMAGE]);
    run_on(n1, "debugfs", &["-w", "-R", "ssv state 2", IMAGE]);
    let outcome = client.call(Verb::Online);
    check_failed(&outcome, Failure::Corrupt, &["check of", "exit code", "e2fsck", "UNEXPECTED"]);
    assert_eq!(client.call(Verb::Probe), Outcome::not_running());
}

#[test]
#[ignore = "cargo xtask test"]
fn node_without_the_fsck_program_fails_validation() {
    let name = "node_without_the_fsck_program_fails_validation";
    let Some(lab) = lab(name, 1, &["mkfs.ext4"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    run_on(n1, "rm", &["-f", "/sbin/e2fsck", "/usr/sbin/e2fsck"]);
    check_failed(
        &start_monitor(n1).call(Verb::Validate),
        Failure::NotInstalled,
        &["`e2fsck` is not installed"],
    );
}

#[test]
#[ignore = "cargo xtask test"]
fn disk_mounted_elsewhere_is_rejected() {
    let name = "disk_mounted_elsewhere_is_rejected";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let loop_device = LoopDevice::attach(n1, IMAGE);
    run_on(n1, "mkdir", &["-p", "/mnt/other"]);
    run_on(n1, "mount", &[&loop_device.1, "/mnt/other"]);
    let mut client = Client::start(n1);
    // By its image, and by its device.
    for device in [IMAGE, &loop_device.1] {
        open(&mut client, device, &[]);
        for verb in [Verb::Validate, Verb::Online] {
            check_failed(&client.call(verb), Failure::Generic, &["is already mounted at /mnt/other"]);
        }
    }
    // Mounted only in another mount namespace.
    run_on(n1, "umount", &["/mnt/other"]);
    let private =
        format!("mount --make-rprivate / && mount {} /mnt/other && echo && sleep 1000", loop_device.1);
    let private = n1.command("unshare").args(["-m", "sh", "-c", &private]).stdout(Stdio::piped());
    let mut private = KillOnDrop(private.spawn().unwrap());
    std::io::Read::read_exact(private.0.stdout.as_mut().unwrap(), &mut [0]).unwrap();
    check_failed(
        &client.call(Verb::Online),
        Failure::Generic,
        &["already mounted at /mnt/other in the mount namespace of process"],
    );
}

/// A child process that is killed on drop.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn processes_using_disk_are_killed_and_reported() {
    let Some(lab) = lab("processes_using_disk_are_killed_and_reported", 1, &["mkfs.ext4", "losetup"]) else {
        return;
    };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let mut client = start_monitor(n1);
    check_done(&client.call(Verb::Online));
    run_on(n1, "cp", &["/bin/sleep", "/srv/data/runs"]);
    let start = |script: &str| {
        let child = n1.command("sh").args(["-c", script]).stdout(Stdio::null()).spawn();
        KillOnDrop(child.unwrap())
    };
    let _in_dir = start("cd /srv/data && exec sleep 1000");
    let _open = start("exec sleep 1001 3>/srv/data/open");
    let _program = start("exec /srv/data/runs 1002");
    let _stubborn = start("trap '' TERM; exec 3>/srv/data/held; while :; do sleep 0.1; done");
    lab::eventually("the programs", TEST_TIMEOUT, || {
        let files =
            run_on(n1, "sh", &["-c", "ls /srv/data; readlink /proc/[0-9]*/exe /proc/[0-9]*/cwd; true"]);
        ["held", "open", "/srv/data/runs", "/srv/data\n"].iter().all(|part| files.contains(part))
    });
    let outcome = client.call(Verb::Offline);
    check_done(&outcome);
    assert!(["(sleep)", "(runs)", "(sh)"].iter().all(|user| outcome.text.contains(user)), "{outcome:?}");
    assert_eq!(client.call(Verb::Probe), Outcome::not_running());
}

/// Starts a script on the host that prints its process ID, and returns when that process has become `sleep`.
fn start_sleeper(host: &Host, script: &str) -> KillOnDrop {
    let mut child =
        KillOnDrop(host.command("sh").args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap());
    let mut pid = String::new();
    BufReader::new(child.0.stdout.as_mut().unwrap()).read_line(&mut pid).unwrap();
    let comm = format!("/proc/{}/comm", pid.trim());
    lab::eventually("the script has run exec", TEST_TIMEOUT, || {
        run_on(host, "cat", &[&comm]).trim() == "sleep"
    });
    child
}

#[test]
#[ignore = "cargo xtask test"]
fn a_disk_that_was_detached_while_in_use_is_stopped_only_when_its_users_have_ended() {
    let name = "a_disk_that_was_detached_while_in_use_is_stopped_only_when_its_users_have_ended";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let mut client = Client::start(n1);
    for is_image in [true, false] {
        let loop_device = (!is_image).then(|| LoopDevice::attach(n1, IMAGE));
        open(&mut client, loop_device.as_ref().map_or(IMAGE, |loop_device| &loop_device.1), &[]);
        check_done(&client.call(Verb::Online));
        let _user = start_sleeper(n1, "exec 3>/srv/data/log; echo $$; exec sleep 1000");
        run_on(n1, "umount", &["--lazy", MOUNT_POINT]);
        for verb in [Verb::Probe, Verb::LooksAlive] {
            check_failed(&client.call(verb), Failure::Generic, &["is no longer mounted", "(sleep)"]);
        }
        let outcome = client.call(Verb::Offline);
        check_done(&outcome);
        assert!(outcome.text.contains("(sleep)"), "{outcome}");
        assert_eq!(client.call(Verb::Probe), Outcome::not_running());
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn filesystem_agent_stop_fails_while_container_has_disk_mounted() {
    let name = "filesystem_agent_stop_fails_while_container_has_disk_mounted";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let disk = LoopDevice::attach(n1, IMAGE);
    let mut client = Client::start(n1);
    let parameters = [("device", text(&disk.1)), ("directory", text(MOUNT_POINT)), ("fstype", text("ext4"))];
    client.open("ocf:heartbeat:Filesystem", &parameters);
    check_done(&client.call(Verb::Online));
    let container =
        start_sleeper(n1, "exec unshare --mount --propagation private sh -c 'echo $$; exec sleep 1000'");
    for call in [Verb::Offline, Verb::Probe] {
        check_failed(
            &client.call(call),
            Failure::Generic,
            &["still mounted at /srv/data", "nsenter --mount"],
        );
    }
    drop(container);
    check_done(&client.call(Verb::Offline));
    assert_eq!(client.call(Verb::Probe).verdict, CallVerdict::NotRunning);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn a_disk_that_a_container_still_has_mounted_is_not_stopped_at_any_try() {
    let name = "a_disk_that_a_container_still_has_mounted_is_not_stopped_at_any_try";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let mut client = start_monitor(n1);
    check_done(&client.call(Verb::Online));
    let container =
        start_sleeper(n1, "exec unshare --mount --propagation private sh -c 'echo $$; exec sleep 1000'");
    for call in [Verb::Offline, Verb::Offline, Verb::Terminate, Verb::Probe] {
        let why = ["still mounted at /srv/data", "(sleep)", "nsenter --mount"];
        check_failed(&client.call(call), Failure::Generic, &why);
    }
    drop(container);
    check_done(&client.call(Verb::Offline));
    assert_eq!(client.call(Verb::Probe), Outcome::not_running());
}

#[test]
#[ignore = "cargo xtask test"]
fn a_disk_that_a_program_writes_to_directly_is_not_stopped() {
    let name = "a_disk_that_a_program_writes_to_directly_is_not_stopped";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let loop_device = LoopDevice::attach(n1, IMAGE);
    let mut client = Client::start(n1);
    open(&mut client, &loop_device.1, &[]);
    let reader = start_sleeper(n1, &format!("exec 3<{}; echo $$; exec sleep 1000", loop_device.1));
    assert_eq!(client.call(Verb::Probe), Outcome::not_running(), "a reader is harmless");
    let writer = start_sleeper(n1, &format!("exec 3<>{}; echo $$; exec sleep 1000", loop_device.1));
    for call in [Verb::Probe, Verb::Offline] {
        check_failed(&client.call(call), Failure::Generic, &["open for writing", "(sleep)"]);
    }
    drop(writer);
    check_done(&client.call(Verb::Offline));
    drop(reader);
}

#[test]
#[ignore = "cargo xtask test"]
fn nested_mount_is_reported_and_left_mounted() {
    let name = "nested_mount_is_reported_and_left_mounted";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    let mut client = start_monitor(n1);
    check_done(&client.call(Verb::Online));
    run_on(n1, "mkdir", &["/srv/data/inner"]);
    run_on(n1, "mount", &["-t", "tmpfs", "none", "/srv/data/inner"]);
    check_failed(
        &client.call(Verb::Offline),
        Failure::Generic,
        &["/srv/data/inner is mounted below /srv/data"],
    );
    run_on(n1, "umount", &["/srv/data/inner"]);
    check_done(&client.call(Verb::Offline));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn mmp_rejects_file_system_mounted_by_another_machine() {
    let name = "mmp_rejects_file_system_mounted_by_another_machine";
    let Some(lab) = lab(name, 2, &["mkfs.ext4", "losetup"]) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("two were asked for") };
    let dir = tempfile::tempdir().unwrap();
    let image = dir.path().join("image");
    let image = image.to_str().unwrap();
    std::fs::File::create(image).unwrap().set_len(16 << 20).unwrap();
    let mkfs = ["-q", "-O", "mmp", "-E", "mmp_update_interval=1", image];
    assert!(std::process::Command::new("mkfs.ext4").args(mkfs).status().unwrap().success());
    // One loop device per host, like machines that share a disk: the kernel sees separate file systems.
    let [one, two, three] = [(); 3].map(|()| SharedLoopDevice::attach(image));
    let unchecked = [("check", Value::Flag(false))];
    let (mut first, mut second) = (Client::start(n1), Client::start(n2));
    open(&mut first, &one.0, &unchecked);
    let outcome = first.call(Verb::Online);
    check_done(&outcome);
    assert_eq!(outcome.text, "", "no warning, because MMP detects other machines");
    // Detecting whether the other machine is alive takes 11 s, the kernel's minimum.
    std::thread::scope(|scope| {
        scope.spawn(|| {
            open(&mut second, &two.0, &[]);
            let both = ["another machine has it mounted", "MMP"];
            check_failed(&second.call(Verb::Online), Failure::Generic, &both);
        });
        let mut third = Client::start(n2);
        open(&mut third, &three.0, &unchecked);
        check_failed(&third.call(Verb::Online), Failure::Generic, &["another machine has it mounted"]);
    });
    check_done(&first.call(Verb::Offline));
    open(&mut second, &two.0, &unchecked);
    check_done(&second.call(Verb::Online));
    check_done(&second.call(Verb::Offline));
}

/// A loop device that stands for one host's path to a shared disk.
struct SharedLoopDevice(String);

impl SharedLoopDevice {
    fn attach(image: &str) -> Self {
        let output =
            std::process::Command::new("losetup").args(["--find", "--show", image]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        Self(String::from_utf8(output.stdout).unwrap().trim().to_owned())
    }
}

impl Drop for SharedLoopDevice {
    fn drop(&mut self) {
        let _ = std::process::Command::new("losetup").args(["--detach", &self.0]).status();
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn disk_is_mounted_through_a_link_only_if_it_is_roots() {
    let Some(lab) = lab("disk_is_mounted_through_a_link_only_if_it_is_roots", 1, &["mkfs.ext4"]) else {
        return;
    };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    run_on(n1, "sh", &["-c", "mkdir /srv/other && ln -s other /srv/data && chown -h nobody /srv/data"]);
    let mut client = start_monitor(n1);
    check_failed(&client.call(Verb::Online), Failure::Generic, &["/srv/data is a symbolic link that user"]);
    assert_eq!(run_on(n1, "ls", &["/srv/other"]), "");
    run_on(n1, "chown", &["-h", "root", MOUNT_POINT]);
    check_done(&client.call(Verb::Online));
    assert_eq!(run_on(n1, "ls", &["/srv/other"]), "lost+found");
    assert_eq!(client.call(Verb::Offline), Outcome::done());
}
