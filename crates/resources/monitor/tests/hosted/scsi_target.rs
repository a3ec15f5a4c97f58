//! A shared disk on the kernel's iSCSI target, with one session for each of two initiators, all over loopback.
//!
//! Nothing is torn down, so only disposable guests may run this: `cargo xtask kernels`. The `tcm_loop` target needs no
//! sessions, but hangs forever on PREEMPT AND ABORT (seen with Linux 6.1).

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const TARGET_CONFIG_DIR: &str = "/sys/kernel/config/target";

/// The directory in which the target persists registrations across a power loss. Registration fails without it.
const REGISTRATIONS_DIR: &str = "/var/target/pr";

/// The names of the two initiators. `iscsistart` starts only one session per target, so each initiator has a target of
/// the same name, and both targets export the same disk.
const INITIATOR_NAMES: [&str; 2] = ["iqn.2026-01.test.steadfast:n1", "iqn.2026-01.test.steadfast:n2"];

/// Creates a disk of `size_mib` MiB that two nodes share, and returns its path on each, such as `/dev/sda`.
pub(crate) fn make_shared_disk(size_mib: u64) -> [String; 2] {
    fs::create_dir_all(REGISTRATIONS_DIR).unwrap();
    let store = Path::new(TARGET_CONFIG_DIR).join("core/fileio_0/disk");
    fs::create_dir_all(&store).unwrap();
    let file = "/var/lib/shared-disk";
    fs::File::create(file).unwrap().set_len(size_mib << 20).unwrap();
    fs::write(store.join("control"), format!("fd_dev_name={file},fd_dev_size={}", size_mib << 20)).unwrap();
    fs::write(store.join("enable"), "1").unwrap();
    INITIATOR_NAMES.map(|name| {
        export(&store, name);
        log_in(name)
    })
}

/// Exports the disk to the named initiator only.
fn export(store: &Path, name: &str) {
    let group = Path::new(TARGET_CONFIG_DIR).join("iscsi").join(name).join("tpgt_1");
    let unit = group.join("lun/lun_0");
    fs::create_dir_all(&unit).unwrap();
    symlink(store, unit.join("store")).unwrap();
    fs::create_dir(group.join("np/127.0.0.1:3260")).unwrap();
    fs::write(group.join("attrib/authentication"), "0").unwrap();
    let mapped = group.join("acls").join(name).join("lun_0");
    fs::create_dir_all(&mapped).unwrap();
    symlink(&unit, mapped.join("unit")).unwrap();
    fs::write(group.join("enable"), "1").unwrap();
}

/// Starts a session, and returns the path of the disk that appears.
fn log_in(name: &str) -> String {
    let before = scsi_disks();
    let mut command = Command::new("iscsistart");
    command.args(["-i", name, "-t", name, "-g", "1", "-a", "127.0.0.1", "-p", "3260"]);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let mut path = None;
    lab::eventually("the disk", Duration::from_secs(60), || {
        path = scsi_disks().difference(&before).next().map(|name| format!("/dev/{name}"));
        path.as_ref().is_some_and(|path| fs::File::open(path).is_ok())
    });
    path.unwrap()
}

fn scsi_disks() -> BTreeSet<String> {
    let all =
        fs::read_dir("/sys/block").unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    all.filter(|name| name.starts_with("sd")).collect()
}
