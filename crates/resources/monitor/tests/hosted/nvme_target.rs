//! A shared namespace on the kernel's NVMe target, with one controller for each of two hosts, all over loopback TCP.
//!
//! Nothing is torn down, so only disposable guests may run this: `cargo xtask kernels`. They boot with
//! `nvme_core.multipath=N`, because the kernel would otherwise use both controllers as paths of one device.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

const TARGET_CONFIG_DIR: &str = "/sys/kernel/config/nvmet";
const SUBSYSTEM: &str = "nqn.2026-01.test.steadfast:disk";

/// Creates a namespace of `size_mib` MiB, and returns its device for each host. `None` before Linux 6.13, whose target
/// has no reservations.
pub(crate) fn make_shared_namespace(size_mib: u64) -> Option<[String; 2]> {
    let subsystem = Path::new(TARGET_CONFIG_DIR).join("subsystems").join(SUBSYSTEM);
    let (namespace, port) = (subsystem.join("namespaces/1"), Path::new(TARGET_CONFIG_DIR).join("ports/1"));
    if fs::create_dir_all(&namespace).is_err() || !namespace.join("resv_enable").exists() {
        return None;
    }
    let file = "/var/lib/shared-namespace";
    fs::File::create(file).unwrap().set_len(size_mib << 20).unwrap();
    fs::create_dir(&port).unwrap();
    for (dir, attribute, value) in [
        (&subsystem, "attr_allow_any_host", "1"),
        (&namespace, "device_path", file),
        (&namespace, "resv_enable", "1"),
        (&namespace, "enable", "1"),
        (&port, "addr_trtype", "tcp"),
        (&port, "addr_adrfam", "ipv4"),
        (&port, "addr_traddr", "127.0.0.1"),
        (&port, "addr_trsvcid", "4420"),
    ] {
        fs::write(dir.join(attribute), value).unwrap();
    }
    symlink(&subsystem, port.join("subsystems").join(SUBSYSTEM)).unwrap();
    Some([0, 1].map(connect))
}

/// Creates the controller with this number, for a host of its own.
fn connect(number: u8) -> String {
    let options = format!(
        "transport=tcp,traddr=127.0.0.1,trsvcid=4420,nqn={SUBSYSTEM},hostnqn=nqn.2026-01.test.steadfast:host{number},\
         hostid=5afe0000-0000-4000-8000-00000000000{number}"
    );
    fs::File::options().write(true).open("/dev/nvme-fabrics").unwrap().write_all(options.as_bytes()).unwrap();
    let device = format!("/dev/nvme{number}n1");
    lab::eventually("the namespace", Duration::from_secs(60), || fs::File::open(&device).is_ok());
    device
}
