//! Determines for which resources the process gate is sufficient.
//!
//! A gate drops the packets of the processes in a resource's cgroup. It does not cover a process that another program
//! starts on the resource's behalf, such as a Docker container or a login session, because that process is in another cgroup.
//! With `exclusive = "gate"`, the administrator declares that there is no such process.

use crate::catalogue::{Confinement, ProgramName};
use crate::desired::{ResourceSpec, Value, Volume, programs_of_command};
use crate::stored::GateHole;
use std::fmt;

/// Whether the resource's agent calls `su`, and each node confirms that the server is in the resource's cgroup. It is
/// not if version 0.2.0 started it, or if the PAM service `runuser` opens a login session.
pub fn needs_confirmation(spec: &ResourceSpec) -> bool {
    spec.kind.facts().confinement == Confinement::NeedsConfirmation
}

/// The reason why the process gate of a resource is not sufficient.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GateGap {
    /// This program starts processes in other cgroups.
    Launcher(String),
    /// This volume gives a container access to devices or services of its node.
    Volume(String),
    /// The processes of this resource type have not been verified to stay in their cgroup.
    Unknown,
    /// The configuration explicitly requires the resource's processes to have exited.
    Declared,
    /// The resource's unit runs outside the gated cgroups.
    Unit,
    /// The node has not confirmed that the agent's server is in the resource's cgroup.
    Session,
    /// The service is socket-activated, so its listening socket belongs to systemd's cgroup.
    Socket,
    /// The service has been observed to escape the gate.
    Hole(GateHole),
    /// The resource causes disk writes outside its own processes.
    DiskWrites,
    /// The node may still run the resource with an earlier configuration.
    Outdated,
    /// The resource is a disk whose reservation is not a fence. Contains the reason.
    Reservation(String),
    /// Other machines can write to the same storage. Contains the description.
    Storage(String),
}

impl GateGap {
    /// Whether the node has seen the gap, so that `exclusive = "gate"` cannot overrule it.
    pub fn is_observed(&self) -> bool {
        matches!(self, Self::Unit | Self::Socket | Self::Hole(_))
    }

    /// Whether an instance that the cluster starts would have this observed gap too.
    pub fn outlasts_restart(&self) -> bool {
        !matches!(self, Self::Unit | Self::Hole(GateHole::Adopted))
    }
}

impl fmt::Display for GateGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Launcher(program) => {
                write!(f, "the gate does not cover processes started by `{program}`")
            }
            Self::Volume(volume) => {
                write!(f, "the gate does not cover the devices and services that volume `{volume}` exposes")
            }
            Self::Unknown => f.write_str("the gate may not cover all processes that the resource starts"),
            Self::Declared => f.write_str("`exclusive = \"process\"` requires all processes to have exited"),
            Self::Unit => f.write_str("the systemd unit is not yet confirmed to be behind the gate, or has a drop-in with `Slice=`, which must be removed"),
            Self::Session => f.write_str("the server is not confirmed to be behind the gate"),
            Self::Socket => {
                f.write_str("the service is socket-activated, and the gate does not cover the systemd socket")
            }
            Self::Hole(hole) => f.write_str(match hole {
                GateHole::PacketSocket => "the service has a packet socket, which the gate does not filter",
                GateHole::Adopted => {
                    "the service was started outside the cluster, and is not behind the gate"
                }
                GateHole::ServerOutside => "the agent has started its server outside the gate",
            }),
            Self::DiskWrites => f.write_str("the gate does not block disk writes"),
            Self::Outdated => f.write_str("the resource may still be running with its old configuration"),
            Self::Storage(why) | Self::Reservation(why) => f.write_str(why),
        }
    }
}

/// Why the process gate cannot contain all effects of a resource, regardless of the node's storage.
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

/// Whether an OCF agent is known or declared to act only through its own processes.
pub fn is_confined_agent(spec: &ResourceSpec) -> bool {
    spec.exclusive == crate::desired::Exclusive::Gate || gap_of_type(spec).is_none()
}

fn gap_of_type(spec: &ResourceSpec) -> Option<GateGap> {
    match spec.kind.facts().confinement {
        Confinement::DependsOnCommand => match spec.parameters.get("command") {
            Some(Value::List(command)) => gap_of_command(command),
            _ => Some(GateGap::Unknown),
        },
        Confinement::DependsOnVolumes => spec
            .container_volumes()
            .find(Volume::exposes_host)
            .map(|volume| GateGap::Volume(volume.to_string())),
        Confinement::DependsOnUnit => {
            let is_launcher = |unit: &&str| ProgramName(unit).is_launcher_unit();
            spec.kind.unit().filter(is_launcher).map(|unit| GateGap::Launcher(unit.to_owned()))
        }
        Confinement::Confined | Confinement::NeedsConfirmation => None,
        Confinement::Unknown => Some(GateGap::Unknown),
    }
}

fn gap_of_command(command: &[String]) -> Option<GateGap> {
    let launcher =
        programs_of_command(command).into_iter().find(|program| ProgramName(program).is_launcher());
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
    fn plain_program_is_covered_by_gate() {
        assert_eq!(gap_of(r#"["/usr/bin/python3", "-m", "http.server", "80"]"#), None);
        assert_eq!(gap_of(r#"["/opt/shop/bin/suggest", "--service-name=x"]"#), None);
    }

    #[test]
    fn launchers_are_detected_in_program_and_arguments() {
        let launcher = |name: &str| Some(GateGap::Launcher(name.to_owned()));
        assert_eq!(gap_of(r#"["/usr/bin/docker", "run", "shop"]"#), launcher("docker"));
        assert_eq!(gap_of(r#"["/bin/sh", "-c", "cd /srv;su app -c ./run"]"#), launcher("su"));
        assert_eq!(gap_of(r#"["/usr/bin/qemu-system-x86_64"]"#), launcher("qemu-system-x86_64"));
    }

    #[test]
    fn unverified_agent_has_gate_gap() {
        let policy = r#""policy": {"default_exclusive": true}"#;
        assert_eq!(gap("ocf:heartbeat:nginx", policy), None);
        assert_eq!(gap("systemd:nginx.service", policy), None);
        assert_eq!(gap("systemd:docker", policy), Some(GateGap::Launcher("docker".to_owned())));
        assert_eq!(gap("ocf:heartbeat:pgsql", policy), Some(GateGap::Unknown));
        assert_eq!(gap("ocf:custom:nginx", policy), Some(GateGap::Unknown));
    }

    #[test]
    fn explicit_exclusive_process_is_honored() {
        let parameters = r#""parameters": {"command": ["/bin/sleep", "9"]}"#;
        assert_eq!(gap("process", parameters), Some(GateGap::Declared));
    }
}
