//! The entries of a replicated volume and of its replicas.

use super::facts::{Layer, Programs, TypeFacts};
use super::parameter::{optional, optional_without_default, required};
use super::parameter_check::find_value;
use super::{GivenParameters, Kind, Parameter, ParameterError, ReplicaFacts, ResourceType};
use crate::desired::{Exclusive, ReplicaTracking, VolumeSettings};

/// The part that a resource has in a replicated volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumeRole {
    /// It mounts the volume in the service's group.
    Mount,
    /// It keeps one replica. Only the parser creates such a resource.
    Replica,
}

/// The parameters of the mount. A replica has the same ones.
const PARAMETERS: [Parameter; 12] = [
    required("mount_point", Kind::Path, "The directory whose contents move with the group.").unique(),
    required("size", Kind::Text, "The size, such as 10GiB. It can grow while the volume is in use.").live(),
    optional("other_directories", Kind::Texts, "[]", "Further directories on the same volume."),
    optional(
        "source",
        Kind::Text,
        "the only node with files",
        "The node whose existing files are copied in.",
    )
    .live(),
    optional("options", Kind::Texts, "[]", "The mount options."),
    optional(
        "backing_directory",
        Kind::Path,
        VolumeSettings::DIRECTORY,
        "The directory of a new replica's files.",
    )
    .live(),
    optional_without_default("backing_volume_group", Kind::Text, "The LVM volume group of a new replica.")
        .live(),
    optional_without_default("backing_device", Kind::Path, "The empty block device of a new replica.").live(),
    optional(
        "port",
        Kind::Number { min: 1, max: 65_535 },
        "one of 7800 to 7999",
        "The TCP port of the replication.",
    )
    .live(),
    optional("network", Kind::Number { min: 1, max: 8 }, "1", "The cluster network of the replication.")
        .live(),
    optional(
        "verify_interval",
        Kind::Text,
        VolumeSettings::DEFAULT_VERIFY_INTERVAL,
        "How often the replicas are compared, or never.",
    )
    .live(),
    optional("volume_name", Kind::Text, "derived from the mount point", "The name that identifies the data."),
];

/// Only another `volume_name`, the last parameter, restarts a replica.
const REPLICA_PARAMETERS: [Parameter; PARAMETERS.len()] = {
    let (mut parameters, mut index) = (PARAMETERS, 0);
    while index + 1 < parameters.len() {
        parameters[index] = parameters[index].live();
        index += 1;
    }
    parameters
};

/// Neither resource delays a takeover: a replaced primary can complete no write (`docs/design/volumes.md`).
const FACTS: TypeFacts =
    TypeFacts { since_protocol: 5, default_exclusive: Exclusive::None, ..TypeFacts::UNKNOWN };

pub(super) const REPLICATED_VOLUME: ResourceType = ResourceType {
    name: "replicated-volume",
    summary: "A directory whose contents are replicated synchronously between two nodes.",
    parameters: &PARAMETERS,
    exactly_one: &[],
    facts: TypeFacts {
        check_parameters: Some(check_parameters),
        layer: Layer::FileSystem,
        mount_point: Some("mount_point"),
        other_mount_points: Some("other_directories"),
        mount_options: Some("options"),
        volume: Some(VolumeRole::Mount),
        programs: Programs::Fixed(&["e2fsck", "resize2fs"]),
        ..FACTS
    },
};

/// The type of the derived resource. It is not among the [`types`](super::types) that a file can use.
pub static VOLUME_REPLICA: ResourceType = ResourceType {
    name: "volume-replica",
    summary: "One replica of a replicated-volume. The cluster creates it.",
    parameters: &REPLICA_PARAMETERS,
    exactly_one: &[],
    facts: TypeFacts {
        volume: Some(VolumeRole::Replica),
        replica_tracking: Some(ReplicaTracking::BuiltIn),
        replicas: ReplicaFacts { can_reclone: true, ..ReplicaFacts::NONE },
        programs: Programs::Fixed(&["drbdadm", "drbdmeta", "drbdsetup"]),
        ..FACTS
    },
};

fn check_parameters(label: &str, given: &GivenParameters<'_>) -> Vec<ParameterError> {
    let parameters = given.iter().map(|(name, value)| ((*name).to_owned(), (*value).clone())).collect();
    // A missing parameter has been reported already.
    let error =
        VolumeSettings::parse(&parameters).err().filter(|it| find_value(given, &it.parameter).is_some());
    let complete = |ParameterError { parameter, message }| ParameterError {
        message: format!("`{parameter}` of {label} {message}"),
        parameter,
    };
    error.map(complete).into_iter().collect()
}
