//! The entries of OCF agents, and what the name of an agent shows regardless of its provider.

use super::facts::{ClaimRule, Confinement, DrillSupport, GateScope, Layer, Prerequisite, TypeFacts};
use super::network_facts::NfsRole;
use super::replica_facts::{ReplicaFacts, ReplicatedDevices};
use crate::desired::{Exclusive, ReplicaTracking, StorageAccess};

/// The name of the agent that runs DRBD, to which the monitor adds its own supervision.
pub const DRBD_AGENT: &str = "ocf:linbit:drbd";

const AGENT: TypeFacts =
    TypeFacts { gate: GateScope::Processes, drill: DrillSupport::StartedIfConfined, ..TypeFacts::UNKNOWN };

/// These parameters have the same meaning in all agents of the provider `heartbeat` that have them.
const HEARTBEAT: TypeFacts = TypeFacts {
    prerequisites: &[
        ("user", Prerequisite::User),
        ("pgdba", Prerequisite::User),
        ("binary", Prerequisite::ProgramOrCommandLine),
        ("binfile", Prerequisite::ProgramOrCommandLine),
        ("configfile", Prerequisite::Path),
    ],
    ..AGENT
};

const ADDRESS: TypeFacts = TypeFacts { layer: Layer::Address, ..HEARTBEAT };
const CONFINED: TypeFacts = TypeFacts { confinement: Confinement::Confined, ..HEARTBEAT };
const VOLUME: TypeFacts = TypeFacts { layer: Layer::Volume, ..HEARTBEAT };

/// Sorted by name.
pub(super) static ENTRIES: &[(&str, TypeFacts)] = &[
    ("ocf:heartbeat:Delay", CONFINED),
    ("ocf:heartbeat:Dummy", TypeFacts { default_exclusive: Exclusive::None, ..HEARTBEAT }),
    (
        "ocf:heartbeat:Filesystem",
        TypeFacts {
            layer: Layer::FileSystem,
            claim: Some(ClaimRule::DiskUnlessShared("device")),
            mount_point: Some("directory"),
            ..HEARTBEAT
        },
    ),
    ("ocf:heartbeat:IPaddr", TypeFacts { claim: Some(ClaimRule::Address("ip")), ..ADDRESS }),
    (
        "ocf:heartbeat:IPaddr2",
        TypeFacts {
            default_exclusive: Exclusive::Gate,
            gate: GateScope::Address,
            claim: Some(ClaimRule::Address("ip")),
            is_single_instance: true,
            ..ADDRESS
        },
    ),
    ("ocf:heartbeat:IPv6addr", TypeFacts { claim: Some(ClaimRule::Address("ipv6addr")), ..ADDRESS }),
    ("ocf:heartbeat:LVM", VOLUME),
    ("ocf:heartbeat:LVM-activate", VOLUME),
    ("ocf:heartbeat:Pure-FTPd", CONFINED),
    ("ocf:heartbeat:Raid1", VOLUME),
    ("ocf:heartbeat:Squid", CONFINED),
    ("ocf:heartbeat:Stateful", CONFINED),
    ("ocf:heartbeat:SysInfo", CONFINED),
    ("ocf:heartbeat:VirtualDomain", TypeFacts { has_unclaimed_disks: true, ..HEARTBEAT }),
    ("ocf:heartbeat:ZFS", VOLUME),
    ("ocf:heartbeat:apache", CONFINED),
    ("ocf:heartbeat:aws-vpc-move-ip", ADDRESS),
    ("ocf:heartbeat:awsvip", ADDRESS),
    (
        "ocf:heartbeat:exportfs",
        TypeFacts { nfs: Some(NfsRole::Export), shared_directories: &["directory"], ..HEARTBEAT },
    ),
    ("ocf:heartbeat:gcp-vpc-move-route", ADDRESS),
    ("ocf:heartbeat:gcp-vpc-move-vip", ADDRESS),
    ("ocf:heartbeat:iscsi", VOLUME),
    ("ocf:heartbeat:machine-info", CONFINED),
    ("ocf:heartbeat:mdraid", VOLUME),
    ("ocf:heartbeat:named", CONFINED),
    (
        "ocf:heartbeat:nfsserver",
        TypeFacts {
            nfs: Some(NfsRole::Server {
                reclaim_parameters: &[
                    ("nfs_shared_infodir", "a directory on the group's disk"),
                    ("nfs_server_scope", "the group's virtual IP"),
                ],
            }),
            shared_directories: &["nfs_shared_infodir"],
            ..HEARTBEAT
        },
    ),
    ("ocf:heartbeat:nginx", CONFINED),
    ("ocf:heartbeat:proftpd", CONFINED),
    (
        "ocf:heartbeat:redis",
        TypeFacts {
            confinement: Confinement::NeedsConfirmation,
            replica_tracking: Some(ReplicaTracking::Agent),
            ..HEARTBEAT
        },
    ),
    ("ocf:heartbeat:rsyncd", CONFINED),
    ("ocf:heartbeat:sfex", VOLUME),
    ("ocf:heartbeat:symlink", CONFINED),
    ("ocf:heartbeat:syslog-ng", CONFINED),
    ("ocf:heartbeat:vsftpd", CONFINED),
    (
        DRBD_AGENT,
        TypeFacts {
            layer: Layer::Volume,
            replica_tracking: Some(ReplicaTracking::BuiltIn),
            replicas: ReplicaFacts {
                devices: Some(ReplicatedDevices { software: "DRBD", path_prefix: "/dev/drbd" }),
                ..ReplicaFacts::NONE
            },
            ..AGENT
        },
    ),
];

pub(super) fn facts(type_name: &str) -> &'static TypeFacts {
    match ENTRIES.binary_search_by_key(&type_name, |(name, _)| name) {
        Ok(index) => &ENTRIES[index].1,
        Err(_) if type_name.starts_with("ocf:heartbeat:") => &HEARTBEAT,
        Err(_) => &AGENT,
    }
}

/// OCF agents of any provider, in addition to those in the layers of disks.
const STORAGE_AGENTS: [&str; 32] = [
    "AoEtarget",
    "CTDB",
    "EvmsSCC",
    "Evmsd",
    "Filesystem",
    "ICP",
    "LVM",
    "LVM-activate",
    "LinuxSCSI",
    "Lustre",
    "ManageRAID",
    "ServeRAID",
    "ZFS",
    "clvm",
    "crypt",
    "drbd",
    "exportfs",
    "gcp-pd-move",
    "iSCSILogicalUnit",
    "iSCSITarget",
    "lvmlockd",
    "mpathpersist",
    "nfsserver",
    "nvmet-namespace",
    "nvmet-port",
    "nvmet-subsystem",
    "openstack-cinder-volume",
    "oraasm",
    "rbd",
    "scsi2reservation",
    "sg_persist",
    "vdo-vol",
];
const VIRTUAL_MACHINE_AGENTS: [&str; 3] = ["VirtualDomain", "Xen", "vmware"];
const CONTAINER_AGENTS: [&str; 6] = ["ManageVE", "docker", "docker-compose", "lxc", "podman", "rkt"];

/// OCF agents that run databases.
const DATABASE_AGENTS: [&str; 12] = [
    "SAPDatabase",
    "db2",
    "mariadb",
    "minio",
    "mysql",
    "oracle",
    "pgsql",
    "pgsqlms",
    "rabbitmq-cluster",
    "redis",
    "slapd",
    "sybaseASE",
];

/// The OCF agents that make files appear at paths which their parameters do not show.
const FILE_PROVIDING_AGENTS: [&str; 4] = ["Lustre", "ZFS", "oraasm", "symlink"];

/// The name of an OCF agent, without its provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AgentName<'n>(pub &'n str);

impl AgentName<'_> {
    /// How the agent writes to disks outside its own processes.
    pub fn storage_access(self) -> Option<StorageAccess> {
        match self.0 {
            agent if STORAGE_AGENTS.contains(&agent) => Some(StorageAccess::Storage),
            agent if VIRTUAL_MACHINE_AGENTS.contains(&agent) => Some(StorageAccess::VirtualMachine),
            agent if CONTAINER_AGENTS.contains(&agent) => Some(StorageAccess::Container),
            _ => None,
        }
    }

    /// Whether the agent runs a database.
    pub fn is_database(self) -> bool {
        DATABASE_AGENTS.contains(&self.0)
    }

    /// Whether the agent gives a replica its promotion score only after the primary is gone.
    pub fn elects_after_loss(self) -> bool {
        self.0 == "mariadb"
    }

    /// Whether the agent makes files appear at paths that its parameters do not show.
    pub fn provides_files(self) -> bool {
        FILE_PROVIDING_AGENTS.contains(&self.0)
    }
}
