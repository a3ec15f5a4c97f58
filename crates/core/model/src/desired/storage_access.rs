//! Resources that write to disks outside their own processes: volumes, file systems, virtual machines and containers.
//!
//! A lease gate drops network packets. It does not stop the kernel, a hypervisor or a container runtime from writing to a
//! disk, so it cannot protect these resources.

use super::{ClusterSpec, Exclusive, GroupSpec, ResourceSpec, Value, programs_of_command};
use crate::catalogue::ProgramName;
use std::fmt;

/// The way in which a resource writes to disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StorageAccess {
    /// It activates, mounts, replicates or exports storage.
    Storage,
    /// It runs a virtual machine, which writes to its disk images.
    VirtualMachine,
    /// It runs a container, which writes to its volumes.
    Container,
}

impl ResourceSpec {
    /// How the resource writes to disks outside its own processes, as far as its type and command show.
    pub fn storage_access(&self) -> Option<StorageAccess> {
        if self.is_disk() {
            return Some(StorageAccess::Storage);
        }
        if let Some((_, agent)) = self.kind.agent() {
            // What a live migration delivers is started by a hypervisor, outside the processes of the agent.
            let migrated = self.policy.live_migration.then_some(StorageAccess::VirtualMachine);
            return agent.storage_access().or(migrated);
        }
        match (self.kind.unit(), self.parameters.get("command")) {
            (Some(unit), _) => ProgramName(unit).storage_access(),
            // The processes of the built-in type stay in its cgroup, and cannot mount or activate storage.
            (None, _) if self.is_container() => None,
            // A word with a dot is more likely a file, such as `zfs.conf`, than a program.
            (None, Some(Value::List(command))) => programs_of_command(command)
                .into_iter()
                .filter(|word| !word.contains('.'))
                .find_map(|word| ProgramName(word).storage_access()),
            (None, _) => None,
        }
    }

    /// The problem, if the resource has `exclusive = "gate"` although a gate cannot protect it.
    pub fn unsafe_gate(&self) -> Option<UnsafeGate> {
        self.storage_access().filter(|_| self.exclusive == Exclusive::Gate).map(UnsafeGate)
    }
}

impl ClusterSpec {
    /// The resources with an [`UnsafeGate`].
    pub fn unsafe_gates(&self) -> impl Iterator<Item = (&GroupSpec, &ResourceSpec, UnsafeGate)> {
        let resources = self
            .groups
            .iter()
            .flat_map(|group| group.resources.iter().map(move |resource| (group, resource)));
        resources.filter_map(|(group, resource)| Some((group, resource, resource.unsafe_gate()?)))
    }
}

/// `exclusive = "gate"` on a resource that writes to disks. It is displayed as the risk and the remedy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnsafeGate(pub StorageAccess);

impl fmt::Display for UnsafeGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let writer = match self.0 {
            StorageAccess::Storage => "a volume or file system",
            StorageAccess::VirtualMachine => "a virtual machine",
            StorageAccess::Container => "a container",
        };
        write!(
            f,
            "`exclusive = \"gate\"` does not stop the disk writes of {writer}, and two nodes that write at once \
             corrupt the data; remove the setting, and configure a fence device or a watchdog"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::StorageAccess::{Container, Storage, VirtualMachine};
    use super::*;

    fn resource(kind: &str, exclusive: &str, command: &[&str]) -> ResourceSpec {
        let json = serde_json::json!({
            "name": "r", "type": kind, "exclusive": exclusive, "parameters": {"command": command}
        });
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn agents_and_units_that_write_to_disks_are_recognized() {
        for (kind, access) in [
            ("physical-disk", Some(Storage)),
            ("ocf:heartbeat:LVM-activate", Some(Storage)),
            ("ocf:heartbeat:Filesystem", Some(Storage)),
            ("ocf:custom:ZFS", Some(Storage)),
            ("ocf:linbit:drbd", Some(Storage)),
            ("ocf:heartbeat:mdraid", Some(Storage)),
            ("ocf:heartbeat:iSCSILogicalUnit", Some(Storage)),
            ("systemd:srv.mount", Some(Storage)),
            ("systemd:drbd@r0.service", Some(Storage)),
            ("systemd:nfs-server", Some(Storage)),
            ("ocf:heartbeat:VirtualDomain", Some(VirtualMachine)),
            ("ocf:heartbeat:podman", Some(Container)),
            ("systemd:container-shop.service", Some(Container)),
            ("systemd:mountain", None),
            ("systemd:haproxy", None),
            ("ocf:heartbeat:IPaddr2", None),
        ] {
            assert_eq!(resource(kind, "gate", &[]).storage_access(), access, "{kind}");
        }
    }

    #[test]
    fn commands_are_recognized_by_their_programs() {
        let access = |command| resource("process", "gate", command).storage_access();
        assert_eq!(access(&["/usr/bin/qemu-system-x86_64", "-hda", "/dev/sdb"]), Some(VirtualMachine));
        assert_eq!(access(&["/bin/sh", "-c", "exec docker run -v /srv:/srv shop"]), Some(Container));
        assert_eq!(access(&["/usr/bin/shop", "--config", "/etc/docker.conf"]), None);
    }

    #[test]
    fn only_declared_gate_is_unsafe() {
        let problem = |exclusive| resource("ocf:heartbeat:ZFS", exclusive, &[]).unsafe_gate();
        assert_eq!((problem("gate"), problem("process")), (Some(UnsafeGate(Storage)), None));
    }
}
