//! The facts that follow from the name of a program or a systemd unit.

use crate::desired::StorageAccess;

/// Names of programs and systemd units. A name also matches if `-`, `@` or `.` and more text follow it.
const STORAGE_PROGRAMS: [&str; 22] = [
    "cryptsetup",
    "drbd",
    "drbdadm",
    "exportfs",
    "iscsi",
    "iscsiadm",
    "lvchange",
    "lvm2",
    "mdadm",
    "mount",
    "nfs-kernel-server",
    "nfs-server",
    "nvmet",
    "open-iscsi",
    "rbdmap",
    "rtslib-fb-targetctl",
    "systemd-cryptsetup",
    "targetcli",
    "tgt",
    "vgchange",
    "zfs",
    "zpool",
];
const VIRTUAL_MACHINE_PROGRAMS: [&str; 9] = [
    "cloud-hypervisor",
    "firecracker",
    "kvm",
    "libvirt-guests",
    "libvirtd",
    "qemu-kvm",
    "qemu-system",
    "virsh",
    "xendomains",
];
const CONTAINER_PROGRAMS: [&str; 9] = [
    "container",
    "containerd",
    "docker",
    "incus",
    "lxc",
    "machinectl",
    "nerdctl",
    "podman",
    "systemd-nspawn",
];

/// Name prefixes of database programs and systemd units.
const DATABASE_PROGRAMS: [&str; 25] = [
    "arangod",
    "cassandra",
    "clickhouse",
    "couchdb",
    "elasticsearch",
    "etcd",
    "influxd",
    "keydb",
    "mariadb",
    "minio",
    "mongod",
    "mssql-server",
    "mysql",
    "neo4j",
    "opensearch",
    "postgres",
    "prometheus",
    "rabbitmq-server",
    "redis-server",
    "redis.service",
    "redis@",
    "slapd",
    "valkey-server",
    "victoria",
    "zookeeper",
];

/// Programs that run their workload elsewhere: in containers, virtual machines, login sessions or on other machines.
const LAUNCHERS: [&str; 28] = [
    "at",
    "batch",
    "cgexec",
    "crictl",
    "ctr",
    "docker",
    "docker-compose",
    "doas",
    "flatpak",
    "kubectl",
    "kvm",
    "login",
    "lxc",
    "lxc-start",
    "machinectl",
    "nerdctl",
    "podman",
    "runuser",
    "service",
    "snap",
    "ssh",
    "su",
    "sudo",
    "supervisorctl",
    "systemctl",
    "systemd-nspawn",
    "systemd-run",
    "virsh",
];

/// Name prefixes of the systemd units that do the same.
const LAUNCHER_UNIT_PREFIXES: [&str; 9] =
    ["containerd", "cron", "docker", "libvirt", "lxc", "podman", "snapd", "supervisor", "systemd-"];

/// The base name of a program, or the name of a systemd unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProgramName<'n>(pub &'n str);

impl ProgramName<'_> {
    /// How the program or unit writes to disks outside its own processes.
    pub fn storage_access(self) -> Option<StorageAccess> {
        let is_in = |names: &[&str]| {
            let mut suffixes = names.iter().filter_map(|name| self.0.strip_prefix(name));
            suffixes.any(|suffix| suffix.is_empty() || suffix.starts_with(['-', '@', '.']))
        };
        match self.0 {
            _ if is_in(&STORAGE_PROGRAMS) => Some(StorageAccess::Storage),
            _ if is_in(&VIRTUAL_MACHINE_PROGRAMS) => Some(StorageAccess::VirtualMachine),
            _ if is_in(&CONTAINER_PROGRAMS) => Some(StorageAccess::Container),
            _ => None,
        }
    }

    /// Whether the program or unit runs a database.
    pub fn is_database(self) -> bool {
        DATABASE_PROGRAMS.iter().any(|prefix| self.0.starts_with(prefix))
    }

    /// Whether the program runs its workload outside its own cgroup.
    pub fn is_launcher(self) -> bool {
        self.0.starts_with("qemu-system") || LAUNCHERS.contains(&self.0)
    }

    /// Whether the unit runs its workload outside its own cgroup.
    pub fn is_launcher_unit(self) -> bool {
        LAUNCHER_UNIT_PREFIXES.iter().any(|prefix| self.0.starts_with(prefix))
    }
}
