//! The facts about a resource type that other crates query. A `&str` in these types is the name of a parameter, unless
//! stated otherwise.

use super::ParameterCheck;
use super::network_facts::{AddressParameters, NfsRole, TlsParameters, WildcardPort};
use super::replica_facts::{FindRestartSettings, ReplicaFacts};
use crate::desired::{Exclusive, ReplicaTracking};
use std::ops::RangeInclusive;

/// The facts about a resource type.
#[derive(Debug, Clone, Copy)]
pub struct TypeFacts {
    /// The first protocol version in which the type may be used.
    pub since_protocol: u32,
    /// Checks the values that have their own syntax, and their combinations.
    pub check_parameters: Option<ParameterCheck>,
    /// Finds values that are probably mistakes. They are only warnings, because a release has accepted and run them.
    pub find_suspect_parameters: Option<ParameterCheck>,
    /// The position in the implied start order.
    pub layer: Layer,
    /// The value of `exclusive` if the cluster configuration omits it.
    pub default_exclusive: Exclusive,
    /// The target of the lease gate.
    pub gate: GateScope,
    /// Whether a gate on its processes covers all effects of a resource.
    pub confinement: Confinement,
    /// The address or disk that only one resource in the cluster may use.
    pub claim: Option<ClaimRule>,
    /// The directory on which a resource mounts a file system.
    pub mount_point: Option<&'static str>,
    /// The list of further directories on which it mounts parts of that file system.
    pub other_mount_points: Option<&'static str>,
    /// The part that a resource has in a replicated volume.
    pub volume: Option<super::VolumeRole>,
    /// The list of mount options, to which the cluster may add.
    pub mount_options: Option<&'static str>,
    /// The device that a resource mounts. The resource needs nothing else, and provides nothing but its file system.
    pub device: Option<&'static str>,
    /// A resource reserves its disk and preempts a former owner, unless this parameter is `off`.
    pub reservation: Option<&'static str>,
    /// The LVM volume group that a resource reserves and activates.
    pub volume_group: Option<&'static str>,
    /// A resource writes to disks that no parameter names, as a virtual machine does.
    pub has_unclaimed_disks: bool,
    /// The address and port on which a resource listens.
    pub listen: Option<&'static str>,
    /// The TCP port on which a resource listens on every address of its node.
    pub port: Option<WildcardPort>,
    /// The monitor itself adds an address to an interface, so a start needs nothing but the network.
    pub virtual_ip: Option<AddressParameters>,
    /// A start fails with a conflict if another host has the resource's address.
    pub detects_address_conflicts: bool,
    /// A resource is a client of a URL that may use TLS.
    pub tls: Option<TlsParameters>,
    /// The part that a resource has in serving NFS clients.
    pub nfs: Option<NfsRole>,
    /// A resource runs in a Podman container.
    pub container: Option<ContainerParameters>,
    /// The directory in which a database stores its data.
    pub data_directory: Option<&'static str>,
    /// The directories of a file server whose contents must move with the group.
    pub shared_directories: &'static [&'static str],
    /// A resource starts only if nothing else holds its claim, so a second instance never works.
    pub is_single_instance: bool,
    /// A resource is a service that can also run on a standby.
    pub is_service: bool,
    /// A resource only checks or advertises a service, and keeps no process running.
    pub is_passive: bool,
    /// A resource checks the services in its `depends_on`. Its start waits for them, and a reload repeats the check.
    pub checks_services: bool,
    /// A resource has a main process to which `on_publish` can send a signal.
    pub receives_signals: bool,
    /// `None` if the cluster cannot see the replication state.
    pub replica_tracking: Option<ReplicaTracking>,
    /// The abilities of the replicas, and the parameters that control replication.
    pub replicas: ReplicaFacts,
    /// The monitor carries out a restart that the replica record requests: the replicas one at a time, then the primary.
    /// For any other type, the leader stops and starts the resource.
    pub has_rolling_restart: bool,
    /// Finds the changed settings that a resource applies with a rolling restart of its own.
    pub find_restart_settings: Option<FindRestartSettings>,
    /// How a drill treats a resource that is neither storage nor an address nor a load balancer probe.
    pub drill: DrillSupport,
    /// The type finds its resources without a list of the node's processes, and unmounts nothing, so a drill may run
    /// during its operations.
    pub ignores_drills: bool,
    /// The parameters that name something without which a start fails.
    pub prerequisites: &'static [(&'static str, Prerequisite)],
    /// The programs that a built-in type runs. A baseline covers their files.
    pub programs: Programs,
}

impl TypeFacts {
    /// The cautious assumptions for a type about which nothing is known, such as that of a plug-in.
    pub(super) const UNKNOWN: Self = Self {
        since_protocol: 1,
        check_parameters: None,
        find_suspect_parameters: None,
        layer: Layer::Service,
        default_exclusive: Exclusive::Process,
        gate: GateScope::Nothing,
        confinement: Confinement::Unknown,
        claim: None,
        mount_point: None,
        other_mount_points: None,
        volume: None,
        mount_options: None,
        device: None,
        reservation: None,
        volume_group: None,
        has_unclaimed_disks: false,
        listen: None,
        port: None,
        virtual_ip: None,
        detects_address_conflicts: false,
        tls: None,
        nfs: None,
        container: None,
        data_directory: None,
        shared_directories: &[],
        is_single_instance: false,
        is_service: false,
        is_passive: false,
        checks_services: false,
        receives_signals: false,
        replica_tracking: None,
        replicas: ReplicaFacts::NONE,
        has_rolling_restart: false,
        find_restart_settings: None,
        drill: DrillSupport::Unsupported,
        ignores_drills: false,
        prerequisites: &[],
        programs: Programs::None,
    };
}

/// The parameters of a resource that runs in a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContainerParameters {
    /// The name of the image.
    pub image: &'static str,
    /// The list of published ports.
    pub ports: &'static str,
    /// The list of volumes.
    pub volumes: &'static str,
    /// The flag that, if `false`, allows a failover despite writable local volumes.
    pub stay_with_volumes: &'static str,
    /// The command that checks the service in the container.
    pub health_command: &'static str,
    /// The list of process limits.
    pub ulimits: &'static str,
    /// The limits that need a cgroup with controllers.
    pub cgroup_limits: &'static [&'static str],
}

/// The layer of a resource in the implied order. Lower layers start first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Layer {
    /// It activates a volume or a set of disks.
    Volume,
    /// It mounts a file system.
    FileSystem,
    /// It assigns an IP address to a node.
    Address,
    /// Any other resource.
    Service,
    /// It answers the health probes of load balancers.
    Probe,
}

/// The target of a resource's gate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GateScope {
    /// A virtual IP address.
    Address,
    /// The resource's processes, in a dedicated cgroup.
    Processes,
    /// The port of a load balancer probe: by its cgroup with eBPF, and by its number with nftables.
    Port,
    /// A systemd service, in a dedicated slice.
    Unit,
    /// Nothing can be gated: a plug-in runs in its host's cgroup, and other systemd unit types have no processes.
    Nothing,
}

/// Whether all processes of a resource stay in its cgroup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Confinement {
    /// This has not been verified.
    Unknown,
    /// They do. `cargo xtask agents` verifies this for each agent.
    Confined,
    /// The agent calls `su`, which can open a login session, so each node must confirm it.
    NeedsConfirmation,
    /// They do unless `command` names a program that runs its workload elsewhere.
    DependsOnCommand,
    /// They do unless a volume exposes the devices or services of the node.
    DependsOnVolumes,
    /// They do unless the unit is a known launcher, such as a container runtime.
    DependsOnUnit,
}

/// The parameter that names what only one resource in the cluster may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClaimRule {
    /// An IP address.
    Address(&'static str),
    /// A disk.
    Disk(&'static str),
    /// A block device, unless `fstype` or `options` allow several mounts.
    DiskUnlessShared(&'static str),
}

/// How a drill treats the resources of a type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DrillSupport {
    /// The drill starts them.
    Started,
    /// The drill starts those that are known or declared to act only through their own processes.
    StartedIfConfined,
    /// The services do not need them.
    Omitted,
    /// They cannot run in a drill.
    Unsupported,
}

/// Something that a parameter names and a node must provide.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Prerequisite {
    /// A file or directory.
    Path,
    /// A program.
    Program,
    /// A program, unless the value contains a space and so may be a command line.
    ProgramOrCommandLine,
    /// A user, unless the value is a number.
    User,
    /// A free address and port.
    Port,
}

/// The programs that the resources of a type run.
#[derive(Debug, Clone, Copy)]
pub enum Programs {
    /// None that the entry can name.
    None,
    /// The programs with these names.
    Fixed(&'static [&'static str]),
    /// The first word of this parameter.
    Command(&'static str),
    /// One program for each value of this parameter. The first is the default.
    ByValue(&'static str, &'static [(&'static str, &'static str)]),
    /// Those of one installation of a database server.
    Installation(Installation),
}

/// Where the installations of a database server are. A node may have one for each major version.
#[derive(Debug, Clone, Copy)]
pub struct Installation {
    /// The directory of the programs, which replaces the search.
    pub bin_directory: &'static str,
    /// The major versions that are searched for until the cluster has recorded the format of the data.
    pub versions: &'static RangeInclusive<u32>,
    /// The directories in which distributions install the programs of a major version, most specific first.
    pub bin_dirs: fn(u32) -> Vec<String>,
    /// How the other files are found from the directory of the programs.
    pub layout: InstallationLayout,
}

/// The layouts of installations that the search for dependencies can follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InstallationLayout {
    /// The server and tools of PostgreSQL, and the libraries of its extensions.
    Postgresql,
}
