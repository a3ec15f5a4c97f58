//! Detects whether this is a virtual machine. A hypervisor can pause a guest's clocks, which delays every deadline.
//!
//! On x86, a CPU flag indicates a hypervisor. Elsewhere the firmware does, in the SMBIOS (DMI) tables or the device
//! tree. All sources are checked on every machine, because a hypervisor can hide any of them. Mistaking a physical
//! machine for a guest only delays takeovers, whereas a guest mistaken for a physical machine may act after its lease
//! has expired. A machine for which no source is available therefore counts as a guest.

use std::fs;
use std::path::Path;

/// DMI vendor and product names of virtual machines.
const VIRTUAL_DMI_NAMES: [&str; 16] = [
    "Alibaba Cloud ECS",
    "Amazon EC2",
    "Apple Virtualization",
    "BHYVE",
    "Bochs",
    "Google Compute Engine",
    "Hyper-V",
    "KVM",
    "KubeVirt",
    "OpenStack",
    "Parallels",
    "QEMU",
    "VMware",
    "Virtual Machine",
    "VirtualBox",
    "Xen",
];

/// Prefixes of device tree `compatible` strings that only virtual boards have.
const VIRTUAL_BOARDS: [&str; 3] = ["linux,dummy-virt", "qemu,", "xen,xenvm"];

/// Whether this machine runs under a hypervisor.
pub fn is_guest() -> bool {
    is_guest_at(Path::new("/"))
}

fn is_guest_at(root: &Path) -> bool {
    if root.join("sys/hypervisor/type").exists() {
        return true;
    }
    let known = [check_cpu_flag(root), check_smbios(root), check_device_tree(root), check_s390_sysinfo(root)];
    known.contains(&Some(true)) || known.iter().all(Option::is_none)
}

/// Checks the x86 CPU flag `hypervisor`. Like the other checks, returns `None` if its source is unavailable.
fn check_cpu_flag(root: &Path) -> Option<bool> {
    let cpuinfo = fs::read_to_string(root.join("proc/cpuinfo")).ok()?;
    let flags = cpuinfo.lines().find(|line| line.starts_with("flags"))?;
    Some(flags.split_whitespace().any(|flag| flag == "hypervisor"))
}

fn check_smbios(root: &Path) -> Option<bool> {
    // BIOS Characteristics Extension Byte 2 of the SMBIOS type 0 structure has a "virtual machine" bit.
    const CHARACTERISTICS: usize = 0x13;
    const IS_VIRTUAL: u8 = 1 << 4;
    let bios = fs::read(root.join("sys/firmware/dmi/entries/0-0/raw")).unwrap_or_default();
    // Byte 1 is the length of the formatted area, which is followed by strings.
    let has_extension_byte = bios.get(1).is_some_and(|length| usize::from(*length) > CHARACTERISTICS);
    if has_extension_byte && bios.get(CHARACTERISTICS).is_some_and(|byte| byte & IS_VIRTUAL != 0) {
        return Some(true);
    }
    let names = ["product_name", "sys_vendor", "board_vendor", "bios_vendor"];
    let names = names.map(|name| fs::read_to_string(root.join("sys/class/dmi/id").join(name)).ok());
    if names.iter().all(Option::is_none) {
        return None;
    }
    let [product, ..] = &names;
    // Amazon EC2 also offers bare-metal instances.
    let is_bare_metal = product.as_ref().is_some_and(|name| name.trim_end().ends_with(".metal"));
    let is_virtual = |name: &String| VIRTUAL_DMI_NAMES.iter().any(|product| name.contains(product));
    Some(!is_bare_metal && names.iter().flatten().any(is_virtual))
}

fn check_device_tree(root: &Path) -> Option<bool> {
    let tree = root.join("proc/device-tree");
    let board = fs::read(tree.join("compatible")).ok()?;
    let board = String::from_utf8_lossy(&board);
    let is_virtual = board.split('\0').any(|name| VIRTUAL_BOARDS.iter().any(|board| name.starts_with(board)));
    let has_hypervisor = ["hypervisor", "ibm,partition-name"].iter().any(|name| tree.join(name).exists());
    Some(is_virtual || has_hypervisor)
}

/// On s390, `/proc/sysinfo` lists the virtualization layers that this system runs on.
fn check_s390_sysinfo(root: &Path) -> Option<bool> {
    let levels = fs::read_to_string(root.join("proc/sysinfo")).ok()?;
    Some(levels.lines().any(|line| line.starts_with("VM00") || line.starts_with("LPAR")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_guest_with_files(files: &[(&str, &[u8])]) -> bool {
        let root = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        is_guest_at(root.path())
    }

    const ARM: (&str, &[u8]) = ("proc/cpuinfo", b"processor\t: 0\nFeatures\t: fp asimd\n");
    const PRODUCT: &str = "sys/class/dmi/id/product_name";
    const VENDOR: &str = "sys/class/dmi/id/sys_vendor";
    const BOARD: &str = "proc/device-tree/compatible";
    const BIOS: &str = "sys/firmware/dmi/entries/0-0/raw";

    #[test]
    fn guests_are_recognised_on_every_architecture() {
        let guests: [&[(&str, &[u8])]; 12] = [
            &[("proc/cpuinfo", b"flags\t\t: fpu hypervisor lahf_lm\n")],
            &[("proc/cpuinfo", b"flags\t\t: fpu\n"), (VENDOR, b"QEMU\n")],
            &[ARM, (PRODUCT, b"KVM Virtual Machine\n"), (VENDOR, b"QEMU\n")],
            &[ARM, (PRODUCT, b"t4g.small\n"), (VENDOR, b"Amazon EC2\n")],
            &[ARM, (PRODUCT, b"Virtual Machine\n"), (VENDOR, b"Microsoft Corporation\n")],
            &[ARM, (BOARD, b"linux,dummy-virt\0")],
            &[ARM, (BOARD, b"vendor,board\0"), ("proc/device-tree/hypervisor/compatible", b"xen,xen\0")],
            &[
                ARM,
                (PRODUCT, b"Server\n"),
                (BIOS, &[0, 0x18, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x1c]),
            ],
            &[("proc/cpuinfo", b"vendor_id : IBM/S390\n"), ("proc/sysinfo", b"VM00 Name: GUEST\n")],
            &[("proc/cpuinfo", b"flags : fpu\n"), ("sys/hypervisor/type", b"xen\n")],
            &[ARM],
            &[],
        ];
        for files in guests {
            assert!(is_guest_with_files(files), "{files:?}");
        }
    }

    #[test]
    fn physical_machines_are_not_guests() {
        let machines: [&[(&str, &[u8])]; 4] = [
            &[("proc/cpuinfo", b"flags\t\t: fpu vmx\n"), (VENDOR, b"Oracle Corporation\n")],
            &[ARM, (PRODUCT, b"m6g.metal\n"), (VENDOR, b"Amazon EC2\n")],
            &[ARM, (BOARD, b"raspberrypi,4-model-b\0brcm,bcm2711\0")],
            &[ARM, (PRODUCT, b"Mt. Jade\n"), (BIOS, &[0, 0x12, 0, 0])],
        ];
        for files in machines {
            assert!(!is_guest_with_files(files), "{files:?}");
        }
    }
}
