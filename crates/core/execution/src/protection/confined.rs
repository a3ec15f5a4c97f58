//! Tells for which resources the gate of their processes is enough.
//!
//! A gate drops the packets of the processes in a resource's cgroup. It does nothing about a process that another
//! program starts for the resource, such as a container or a login session, because that one is in another cgroup.
//! `exclusive = "gate"` in the file says that there is none.

use model::desired::{ResourceSpec, Value, programs_of_command};
use std::fmt;

/// Agents whose processes all stay in their cgroup. `cargo xtask agents` runs each of them and looks. An agent that calls
/// `su` is not among them: systemd moves what that starts into a session of its own.
pub const CONFINED_AGENTS: [&str; 14] = [
    "Delay",
    "Pure-FTPd",
    "Squid",
    "Stateful",
    "SysInfo",
    "apache",
    "machine-info",
    "named",
    "nginx",
    "proftpd",
    "rsyncd",
    "symlink",
    "syslog-ng",
    "vsftpd",
];

/// Programs that have others do their work: containers, virtual machines, login sessions, other machines.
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

/// The same for units, by the beginning of their names.
const UNITS_OF_LAUNCHERS: [&str; 9] =
    ["containerd", "cron", "docker", "libvirt", "lxc", "podman", "snapd", "supervisor", "systemd-"];

/// The reason for which the gate of a resource's processes is not enough.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GateGap {
    /// This program starts others in cgroups of their own.
    Launcher(String),
    /// Nobody has looked where the processes of this type are.
    Unknown,
    /// The file demands that its processes have ended.
    Declared,
    /// Its unit runs outside the cgroups that have a gate.
    Unit,
    /// A socket unit starts it, so its listening socket belongs to systemd's cgroup.
    Socket,
    /// It writes to disks outside its own processes.
    DiskWrites,
    /// Its node may still run it as an earlier configuration defined it.
    Outdated,
    /// Other machines can write to the same storage, in words.
    Storage(String),
}

impl fmt::Display for GateGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Launcher(program) => {
                write!(f, "its gate does not cover what `{program}` starts")
            }
            Self::Unknown => f.write_str("its gate may not cover all that it starts"),
            Self::Declared => f.write_str("`exclusive = \"process\"` demands that its processes have ended"),
            Self::Unit => f.write_str("its unit has not been seen behind its gate yet"),
            Self::Socket => {
                f.write_str("a systemd socket starts it, and its gate does not cover that socket")
            }
            Self::DiskWrites => f.write_str("a gate does not stop its disk writes"),
            Self::Outdated => f.write_str("its node may still run it with the previous configuration"),
            Self::Storage(why) => f.write_str(why),
        }
    }
}

/// Why the gate of a resource's processes does not keep all that it does on its node, whatever storage the node has.
#[must_use]
pub fn gate_gap(spec: &ResourceSpec) -> Option<GateGap> {
    if !spec.policy.default_exclusive {
        return Some(GateGap::Declared);
    }
    let disk_writes = spec.storage_access().map(|_| GateGap::DiskWrites);
    match gap_of_type(spec) {
        Some(GateGap::Unknown) => disk_writes.or(Some(GateGap::Unknown)),
        gap => gap.or(disk_writes),
    }
}

fn gap_of_type(spec: &ResourceSpec) -> Option<GateGap> {
    match spec.kind.as_str() {
        "process" => match spec.parameters.get("command") {
            Some(Value::List(command)) => gap_of_command(command),
            _ => Some(GateGap::Unknown),
        },
        // A unit that starts containers is one of its own kind.
        unit if unit.starts_with("systemd:") => {
            let name = unit.trim_start_matches("systemd:");
            let launcher = UNITS_OF_LAUNCHERS.iter().find(|launcher| name.starts_with(**launcher));
            launcher.map(|_| GateGap::Launcher(name.to_owned()))
        }
        kind => {
            let agent = kind.strip_prefix("ocf:heartbeat:");
            let is_confined = agent.is_some_and(|agent| CONFINED_AGENTS.contains(&agent));
            (!is_confined).then_some(GateGap::Unknown)
        }
    }
}

fn gap_of_command(command: &[String]) -> Option<GateGap> {
    let is_launcher = |program: &&str| program.starts_with("qemu-system") || LAUNCHERS.contains(program);
    let launcher = programs_of_command(command).find(is_launcher);
    launcher.map(|program| GateGap::Launcher(program.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gap(kind: &str, rest: &str) -> Option<GateGap> {
        let text = format!(r#"{{"name": "r", "type": "{kind}", "exclusive": "process", {rest}}}"#);
        gate_gap(&serde_json::from_str(&text).unwrap())
    }

    fn gap_of(command: &str) -> Option<GateGap> {
        let policy = r#""policy": {"default_exclusive": true}"#;
        gap("process", &format!(r#"{policy}, "parameters": {{"command": {command}}}"#))
    }

    #[test]
    fn a_plain_program_stays_behind_its_gate() {
        assert_eq!(gap_of(r#"["/usr/bin/python3", "-m", "http.server", "80"]"#), None);
        assert_eq!(gap_of(r#"["/opt/shop/bin/suggest", "--service-name=x"]"#), None);
    }

    #[test]
    fn containers_sessions_and_virtual_machines_are_found_in_arguments_too() {
        let launcher = |name: &str| Some(GateGap::Launcher(name.to_owned()));
        assert_eq!(gap_of(r#"["/usr/bin/docker", "run", "shop"]"#), launcher("docker"));
        assert_eq!(gap_of(r#"["/bin/sh", "-c", "cd /srv;su app -c ./run"]"#), launcher("su"));
        assert_eq!(gap_of(r#"["/usr/bin/qemu-system-x86_64"]"#), launcher("qemu-system-x86_64"));
    }

    #[test]
    fn an_agent_that_nobody_has_looked_at_waits_as_before() {
        let policy = r#""policy": {"default_exclusive": true}"#;
        assert_eq!(gap("ocf:heartbeat:nginx", policy), None);
        assert_eq!(gap("systemd:nginx.service", policy), None);
        assert_eq!(gap("systemd:docker", policy), Some(GateGap::Launcher("docker".to_owned())));
        assert_eq!(gap("ocf:heartbeat:pgsql", policy), Some(GateGap::Unknown));
        assert_eq!(gap("ocf:custom:nginx", policy), Some(GateGap::Unknown));
    }

    #[test]
    fn a_file_that_says_process_means_it() {
        let parameters = r#""parameters": {"command": ["/bin/sleep", "9"]}"#;
        assert_eq!(gap("process", parameters), Some(GateGap::Declared));
    }
}
