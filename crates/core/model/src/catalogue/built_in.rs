//! The entries of the built-in types.

use super::facts::{
    ClaimRule, Confinement, ContainerParameters, DrillSupport, GateScope, Installation, InstallationLayout,
    Layer, Prerequisite, Programs, TypeFacts,
};
use super::network_facts::{AddressParameters, NfsRole, TlsParameters, WildcardPort};
use super::parameter::{optional, optional_without_default, required};
use super::replica_facts::ReplicaFacts;
use super::{Kind, ResourceType, container_checks, postgresql_checks};
use crate::desired::{Exclusive, ReplicaTracking, postgresql_bin_dirs};

/// The name of the built-in type that runs a Podman container.
pub const CONTAINER: &str = "container";

/// The name of the built-in type that answers the health probes of load balancers.
pub const LOAD_BALANCER_PROBE: &str = "load-balancer-probe";

/// The name of the built-in PostgreSQL type.
pub const POSTGRESQL: &str = "postgresql";

/// The allowed intervals and timeouts: from 100 ms (below that, a node would do nothing but run checks) to one hour.
const INTERVAL_KIND: Kind = Kind::Duration { min_ms: 100, max_ms: 3_600_000 };

/// Sorted by name.
pub(super) static TYPES: &[ResourceType] = &[
    ResourceType {
        name: CONTAINER,
        summary: "A Podman container.",
        parameters: &[
            required("image", Kind::Text, "The full name of the image. It is never pulled."),
            optional(
                "command",
                Kind::Arguments,
                "from the image",
                "The arguments that replace the image's CMD.",
            ),
            optional("user", Kind::Text, "from the image", "The user in the container, as USER or UID:GID."),
            optional("ports", Kind::Texts, "[]", "Published ports, each as [IP:]HOST:CONTAINER[/udp]."),
            optional("volumes", Kind::Texts, "[]", "Volumes, each as SOURCE:CONTAINER_PATH[:OPTIONS]."),
            optional(
                "stay_with_volumes",
                Kind::Flag,
                "true",
                "Whether writable local volumes prevent failover.",
            ),
            optional("environment", Kind::Variables, "[]", "Environment variables, each as NAME=value."),
            optional_without_default(
                "health_command",
                Kind::Arguments,
                "A command in the container; exit code 0 is a success.",
            ),
            optional("health_interval", INTERVAL_KIND, "10s", "The interval between health checks."),
            optional("health_timeout", INTERVAL_KIND, "5s", "The timeout of each health check."),
            optional(
                "health_failures",
                Kind::Number { min: 1, max: 100 },
                "3",
                "Consecutive failed checks after which the resource fails.",
            ),
            optional("stop_timeout", INTERVAL_KIND, "10s", "The time between the stop signal and SIGKILL."),
            optional("host_name", Kind::HostName, "GROUP-RESOURCE", "The host name in the container.")
                .since(4),
            optional_without_default("shm_size", Kind::Text, "The size of /dev/shm, such as 256MiB.")
                .since(4),
            optional("cap_add", Kind::Texts, "[]", "Capabilities in addition to Podman's defaults.").since(4),
            optional("cap_drop", Kind::Texts, "[]", "Capabilities to remove, or ALL.").since(4),
            optional("ulimits", Kind::Texts, "[]", "Process limits, each as NAME=SOFT[:HARD].").since(4),
            optional_without_default("memory_limit", Kind::Text, "The memory limit, such as 2GiB.").since(4),
            optional_without_default("cpus", Kind::Text, "The CPU limit as a number of CPUs, such as 1.5.")
                .since(4),
            optional_without_default(
                "pids_limit",
                Kind::Number { min: 64, max: 4_194_304 },
                "The maximum number of processes and threads.",
            )
            .since(4),
        ],
        exactly_one: &[],
        facts: TypeFacts {
            since_protocol: 3,
            check_parameters: Some(container_checks::check_parameters),
            container: Some(ContainerParameters {
                image: "image",
                ports: "ports",
                volumes: "volumes",
                stay_with_volumes: "stay_with_volumes",
                health_command: "health_command",
                ulimits: "ulimits",
                cgroup_limits: &["memory_limit", "cpus", "pids_limit"],
            }),
            gate: GateScope::Processes,
            confinement: Confinement::DependsOnVolumes,
            drill: DrillSupport::Started,
            programs: Programs::Fixed(&["podman", "conmon"]),
            receives_signals: true,
            ..TypeFacts::UNKNOWN
        },
    },
    ResourceType {
        name: "dummy",
        summary: "A resource that does nothing, for testing groups and policies.",
        parameters: &[],
        exactly_one: &[],
        facts: TypeFacts {
            default_exclusive: Exclusive::None,
            drill: DrillSupport::Omitted,
            ignores_drills: true,
            ..TypeFacts::UNKNOWN
        },
    },
    ResourceType {
        name: "file-share",
        summary: "Exports a directory over NFS or SMB.",
        parameters: &[
            required("path", Kind::Path, "The directory to export."),
            required("protocol", Kind::OneOf { words: &["nfs", "smb"] }, "The file sharing protocol."),
            required("listen", Kind::Listen, "The virtual IP and port: 2049 for NFS, 445 for SMB."),
            required("clients", Kind::Texts, "The addresses and networks that may connect."),
            optional("share", Kind::Text, "the directory name", "The share name that clients use."),
            optional("read_only", Kind::Flag, "false", "Whether the share is read-only."),
            optional(
                "state_directory",
                Kind::Path,
                "next to the shared directory",
                "The directory for locks or passwords, on the same disk.",
            ),
        ],
        exactly_one: &[],
        facts: TypeFacts {
            listen: Some("listen"),
            nfs: Some(NfsRole::ServerIf("protocol", "nfs")),
            shared_directories: &["path", "state_directory"],
            prerequisites: &[("path", Prerequisite::Path)],
            programs: Programs::ByValue("protocol", &[("nfs", "ganesha.nfsd"), ("smb", "smbd")]),
            ..TypeFacts::UNKNOWN
        },
    },
    ResourceType {
        name: "health-check",
        summary: "Fails when a URL, TCP port or command stops responding.",
        parameters: &[
            optional_without_default("url", Kind::Url, "The URL to fetch; a status below 400 is a success."),
            optional(
                "ca_file",
                Kind::Path,
                "the system's CAs",
                "The CA certificates for an https URL, in PEM format.",
            ),
            optional(
                "tls_verify",
                Kind::Flag,
                "true",
                "Whether the certificate of an https URL is verified.",
            ),
            optional_without_default("tcp", Kind::Endpoint, "The address and port to connect to."),
            optional_without_default(
                "command",
                Kind::Command,
                "The command to run; exit code 0 is a success.",
            ),
            optional("interval", INTERVAL_KIND, "10s", "The interval between checks."),
            optional("timeout", INTERVAL_KIND, "5s", "The timeout of each check."),
            optional(
                "failures",
                Kind::Number { min: 1, max: 100 },
                "3",
                "Consecutive failed checks after which the resource fails.",
            ),
        ],
        exactly_one: &["url", "tcp", "command"],
        facts: TypeFacts {
            tls: Some(TlsParameters { url: "url", ca_file: "ca_file", verify: "tls_verify" }),
            checks_services: true,
            is_passive: true,
            drill: DrillSupport::Started,
            prerequisites: &[("command", Prerequisite::Program), ("ca_file", Prerequisite::Path)],
            programs: Programs::Command("command"),
            ..TypeFacts::UNKNOWN
        },
    },
    ResourceType {
        name: "ip-address",
        summary: "A virtual IP on the node that owns the group.",
        parameters: &[
            required("address", Kind::Network, "The IP address with its prefix length.").unique(),
            optional(
                "interface",
                Kind::Interface,
                "the interface with an address in the same network",
                "The network interface for the address.",
            ),
            optional("routes", Kind::Texts, "[]", "Routes that move with the address.").since(3),
            optional_without_default("virtual_mac", Kind::Text, "A MAC address that moves with the address.")
                .since(3),
            optional(
                "routed",
                Kind::Flag,
                "false",
                "Whether the node's routing daemon announces the address.",
            )
            .since(3),
        ],
        exactly_one: &[],
        facts: TypeFacts {
            virtual_ip: Some(AddressParameters {
                address: "address",
                interface: "interface",
                routes: "routes",
                virtual_mac: "virtual_mac",
                routed: "routed",
            }),
            detects_address_conflicts: true,
            layer: Layer::Address,
            default_exclusive: Exclusive::Gate,
            gate: GateScope::Address,
            claim: Some(ClaimRule::Address("address")),
            is_single_instance: true,
            ignores_drills: true,
            ..TypeFacts::UNKNOWN
        },
    },
    ResourceType {
        name: LOAD_BALANCER_PROBE,
        summary: "A TCP and HTTP port that tells load balancers where the group is online.",
        parameters: &[
            required(
                "port",
                Kind::Number { min: 1, max: 65_535 },
                "The TCP port, on all addresses of the node.",
            ),
            optional_without_default(
                "replica_of",
                Kind::Text,
                "A PostgreSQL group; the port is then open only on its current replicas.",
            ),
        ],
        exactly_one: &[],
        facts: TypeFacts {
            since_protocol: 3,
            port: Some(WildcardPort { parameter: "port", needs_ipv6: true }),
            layer: Layer::Probe,
            default_exclusive: Exclusive::Gate,
            gate: GateScope::Port,
            ignores_drills: true,
            ..TypeFacts::UNKNOWN
        },
    },
    ResourceType {
        name: "network-name",
        summary: "A DNS name that points to the group's virtual IP.",
        parameters: &[
            required("host_name", Kind::HostName, "The fully qualified domain name."),
            required("address", Kind::Address, "The address to publish: a virtual IP of the group."),
            required("server", Kind::Endpoint, "The zone's primary DNS server, which accepts updates."),
            required("key_file", Kind::Path, "The TSIG key file, in tsig-keygen format."),
            optional("zone", Kind::HostName, "from the server", "The zone that contains the name."),
            // The address moves with the group, so the record is rarely wrong. One minute limits how long clients use
            // the old address after a configuration change, and costs at most one query per minute from each resolver.
            optional(
                "ttl",
                Kind::Duration { min_ms: 1_000, max_ms: 86_400_000 },
                "60s",
                "How long resolvers may cache the record.",
            ),
        ],
        exactly_one: &[],
        facts: TypeFacts {
            is_passive: true,
            drill: DrillSupport::Omitted,
            ignores_drills: true,
            ..TypeFacts::UNKNOWN
        },
    },
    ResourceType {
        name: "physical-disk",
        summary: "A disk that is checked and mounted on the node that owns the group.",
        parameters: &[
            required("device", Kind::Path, "The block device, preferably a path in /dev/disk/by-id.")
                .unique(),
            required("mount_point", Kind::Path, "The directory on which the disk is mounted.").unique(),
            optional("filesystem", Kind::Text, "detected automatically", "The file system type."),
            optional("options", Kind::Texts, "[]", "The mount options."),
            optional("check", Kind::Flag, "true", "Whether the file system is checked before it is mounted."),
            optional(
                "reservation",
                Kind::OneOf { words: &["auto", "off"] },
                "auto",
                "Whether to reserve the disk for its owner, if supported.",
            ),
            optional_without_default(
                "volume_group",
                Kind::Text,
                "The LVM volume group of the device, which is then reserved and activated.",
            ),
        ],
        exactly_one: &[],
        facts: TypeFacts {
            layer: Layer::FileSystem,
            claim: Some(ClaimRule::Disk("device")),
            mount_point: Some("mount_point"),
            mount_options: Some("options"),
            device: Some("device"),
            reservation: Some("reservation"),
            volume_group: Some("volume_group"),
            is_single_instance: true,
            programs: Programs::Fixed(&["mount", "umount", "fsck", "blkid"]),
            ..TypeFacts::UNKNOWN
        },
    },
    ResourceType {
        name: POSTGRESQL,
        summary: "A PostgreSQL database with a primary and replicas.",
        parameters: &[
            required("data_directory", Kind::Path, "The data directory on each node."),
            optional("port", Kind::Number { min: 1, max: 65_535 }, "5432", "The TCP port."),
            optional("settings", Kind::Texts, "[]", "Server settings, each as NAME = VALUE.").live(),
            optional("pg_hba", Kind::Texts, "[]", "Records for pg_hba.conf.").live(),
            optional(
                "synchronous_replicas",
                Kind::Number { min: 0, max: 8 },
                "1",
                "The number of replicas that a commit waits for.",
            )
            .live(),
            optional(
                "synchronous_strict",
                Kind::Flag,
                "false",
                "Whether commits block while no replica is in sync.",
            )
            .live(),
            optional(
                "flush_timeout",
                Kind::Duration { min_ms: 3_000, max_ms: 3_600_000 },
                "15s",
                "How long the primary may be unable to flush WAL before a replica takes over.",
            )
            .live(),
            optional(
                "service_timeout",
                Kind::Duration { min_ms: 3_000, max_ms: 3_600_000 },
                "15s",
                "How long the primary may refuse clients before a replica takes over.",
            )
            .live()
            .since(5),
            optional(
                "bin_directory",
                Kind::Path,
                "detected automatically",
                "The directory of the server's programs.",
            ),
            optional("user", Kind::User, "postgres", "The user that the server runs as, and its superuser."),
            optional_without_default("wal_directory", Kind::Path, "The directory of the WAL on each node.")
                .since(4),
            optional_without_default(
                "clone_command",
                Kind::Text,
                "A shell command that restores a backup into $PGDATA.",
            )
            .live()
            .since(4),
            optional(
                "source",
                Kind::Texts,
                "[]",
                "The servers of an outside primary to follow, each as HOST:PORT.",
            )
            .live()
            .since(4),
            optional("source_user", Kind::Text, "replicator", "The replication role on `source`.")
                .live()
                .since(4),
            optional_without_default("source_password", Kind::Password, "The password of `source_user`.")
                .live()
                .since(4),
        ],
        exactly_one: &[],
        facts: TypeFacts {
            since_protocol: 3,
            check_parameters: Some(postgresql_checks::check_parameters),
            find_suspect_parameters: Some(postgresql_checks::find_ambiguous_settings),
            gate: GateScope::Processes,
            confinement: Confinement::Confined,
            // Replicas connect to the node's address, and clients to a virtual IP.
            port: Some(WildcardPort { parameter: "port", needs_ipv6: false }),
            data_directory: Some("data_directory"),
            replica_tracking: Some(ReplicaTracking::BuiltIn),
            replicas: ReplicaFacts {
                implies_clone: true,
                are_readable: true,
                can_reclone: true,
                synchronous_count: Some("synchronous_replicas"),
                synchronous_strict: Some("synchronous_strict"),
                outside_source: Some("source"),
                devices: None,
            },
            has_rolling_restart: true,
            find_restart_settings: Some(postgresql_checks::find_restart_settings),
            programs: Programs::Installation(Installation {
                bin_directory: "bin_directory",
                versions: &(14..=40),
                bin_dirs: postgresql_bin_dirs,
                layout: InstallationLayout::Postgresql,
            }),
            ..TypeFacts::UNKNOWN
        },
    },
    ResourceType {
        name: "process",
        summary: "A program that runs in the foreground, in its own cgroup.",
        parameters: &[
            required("command", Kind::Command, "The program and its arguments, run without a shell."),
            optional("user", Kind::User, "root", "The user that the program runs as."),
            optional("working_directory", Kind::Path, "/", "The working directory of the program."),
            optional("environment", Kind::Variables, "[]", "Environment variables, each as NAME=value."),
            optional("stop_timeout", INTERVAL_KIND, "30s", "The time between SIGTERM and SIGKILL."),
        ],
        exactly_one: &[],
        facts: TypeFacts {
            gate: GateScope::Processes,
            confinement: Confinement::DependsOnCommand,
            is_service: true,
            drill: DrillSupport::Started,
            ignores_drills: true,
            prerequisites: &[
                ("command", Prerequisite::Program),
                ("user", Prerequisite::User),
                ("working_directory", Prerequisite::Path),
            ],
            programs: Programs::Command("command"),
            receives_signals: true,
            ..TypeFacts::UNKNOWN
        },
    },
    super::volumes::REPLICATED_VOLUME,
    ResourceType {
        name: "web-site",
        summary: "A directory served over HTTP.",
        parameters: &[
            required("root", Kind::Path, "The directory to serve.").reloadable(),
            required("listen", Kind::Listen, "The address and port to listen on.").reloadable(),
            optional("server_name", Kind::HostName, "any name", "The host name of the site.").reloadable(),
            optional("health_path", Kind::Text, "/", "The path that the health check requests.").reloadable(),
            optional(
                "health_status",
                Kind::Number { min: 100, max: 599 },
                "below 400",
                "The expected HTTP status code.",
            )
            .reloadable(),
            optional_without_default("health_text", Kind::Text, "Text that the response body must contain.")
                .reloadable(),
        ],
        exactly_one: &[],
        facts: TypeFacts {
            default_exclusive: Exclusive::None,
            listen: Some("listen"),
            is_service: true,
            drill: DrillSupport::Started,
            ignores_drills: true,
            prerequisites: &[("root", Prerequisite::Path), ("listen", Prerequisite::Port)],
            programs: Programs::Fixed(&["nginx"]),
            ..TypeFacts::UNKNOWN
        },
    },
];
