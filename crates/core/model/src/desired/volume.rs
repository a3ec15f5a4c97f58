//! Replicated volumes: their settings, and the link between a service's group and the group of its replicas.
//!
//! The administrator declares only the resource that mounts the volume. The parser derives a clone with one primary for
//! the replicas, so that promotions, the in-sync set and the forecast work as for any other replicated group.

use super::{ByteSize, ClusterSpec, GroupSpec, Value, normalize_path, parse_duration};
use crate::catalogue::{ParameterError, VolumeRole, excerpt};
use crate::stored::DataIdentity;
use crate::{AbsolutePath, NodeName, VolumeName};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A volume must not hide one of these.
const SYSTEM_DIRECTORIES: [&str; 8] =
    ["/bin", "/boot", "/etc/steadfast", "/lib", "/sbin", "/tmp", "/usr/bin", "/usr/lib"];

/// A volume must neither hide one of these nor be inside it.
const RESERVED_DIRECTORIES: [&str; 6] =
    ["/dev", "/proc", "/run", "/sys", "/var/lib/steadfast", VolumeSettings::DIRECTORY];

/// The storage of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Backing {
    /// Preallocated files in this directory.
    Directory(PathBuf),
    /// Logical volumes in this LVM volume group.
    VolumeGroup(String),
    /// A block device.
    Device(PathBuf),
}

/// The parameters of a replicated volume, with their defaults.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeSettings {
    /// Identifies the data, regardless of the names of the group and the resource.
    pub name: VolumeName,
    /// The main directory.
    pub mount_point: PathBuf,
    /// The further directories. No two directories of a volume overlap.
    pub other_directories: Vec<PathBuf>,
    /// A multiple of 1 MiB.
    pub size_bytes: u64,
    /// The node whose existing files are copied in.
    pub source: Option<NodeName>,
    /// The storage of a new replica. An existing one keeps its own.
    pub backing: Backing,
    /// The TCP port of the replication.
    pub port: u16,
    /// The cluster network of the replication, counted from 0.
    pub network_index: usize,
    /// `None` if the replicas are never compared.
    pub verify_interval: Option<Duration>,
}

impl VolumeSettings {
    /// The directory with the state of all volumes of a node, and by default their data. It outlasts a purge.
    pub const DIRECTORY: &str = "/var/lib/steadfast-volumes";
    /// The ports that are assigned automatically.
    pub const PORTS: RangeInclusive<u16> = 7800..=7999;
    /// The minor numbers of the DRBD devices.
    pub const MINORS: RangeInclusive<u32> = 780_000..=789_999;
    /// From the smallest useful ext4 file system to below the largest file that ext4 can hold.
    const SIZES: RangeInclusive<u64> = 32 << 20..=15 << 40;
    pub(crate) const DEFAULT_VERIFY_INTERVAL: &str = "7d";

    /// Validates the parameters of a volume. The message of the error follows the name of the parameter.
    pub fn parse(parameters: &BTreeMap<String, Value>) -> Result<Self, ParameterError> {
        let text = |key: &str| match parameters.get(key) {
            Some(Value::Text(text)) => Some(text.as_str()),
            _ => None,
        };
        let number = |key: &str| match parameters.get(key) {
            Some(Value::Number(number)) => u16::try_from(*number).ok(),
            _ => None,
        };
        let backing = parse_backing(text)?;
        let mut directories = Vec::new();
        add_directory(&mut directories, "mount_point", text("mount_point").unwrap_or_default(), &backing)?;
        if let Some(Value::List(paths)) = parameters.get("other_directories") {
            paths
                .iter()
                .try_for_each(|path| add_directory(&mut directories, "other_directories", path, &backing))?;
        }
        let mount_point = directories.remove(0);
        let name = match text("volume_name") {
            Some(name) => {
                name.parse().map_err(|error| invalid("volume_name", format!("is invalid: {error}")))?
            }
            None => derive_name(&mount_point)?,
        };
        let source = text("source").map(str::parse).transpose();
        let port_offset = name.to_number() % u32::from(Self::PORTS.end() - Self::PORTS.start() + 1);
        Ok(Self {
            size_bytes: parse_size(text("size").unwrap_or_default())?,
            source: source.map_err(|error| invalid("source", format!("is invalid: {error}")))?,
            port: number("port").unwrap_or(Self::PORTS.start() + u16::try_from(port_offset).unwrap_or(0)),
            network_index: usize::from(number("network").unwrap_or(1).saturating_sub(1)),
            verify_interval: parse_interval(
                text("verify_interval").unwrap_or(Self::DEFAULT_VERIFY_INTERVAL),
            )?,
            other_directories: directories,
            name,
            mount_point,
            backing,
        })
    }

    /// The mount point, then the other directories.
    pub fn directories(&self) -> impl Iterator<Item = &Path> {
        std::iter::once(&self.mount_point).chain(&self.other_directories).map(PathBuf::as_path)
    }
}

impl VolumeName {
    /// The name of the DRBD resource.
    pub fn to_drbd_resource(&self) -> String {
        format!("steadfast-{self}")
    }

    /// The data set in the replica record.
    pub fn to_identity(&self) -> DataIdentity {
        DataIdentity::of_drbd_resource(&self.to_drbd_resource())
    }

    /// The FNV-1a hash of the name. Default ports are derived from it, so it must never change.
    pub fn to_number(&self) -> u32 {
        self.as_str()
            .bytes()
            .fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
    }
}

fn invalid(parameter: &str, message: impl Into<String>) -> ParameterError {
    ParameterError { parameter: parameter.to_owned(), message: message.into() }
}

fn derive_name(mount_point: &Path) -> Result<VolumeName, ParameterError> {
    let path = mount_point.to_string_lossy();
    let words: Vec<&str> =
        path.split(|c: char| !c.is_ascii_alphanumeric()).filter(|it| !it.is_empty()).collect();
    words
        .join("-")
        .parse()
        .map_err(|_| invalid("mount_point", "yields no name for the volume; set `volume_name`"))
}

fn parse_size(text: &str) -> Result<u64, ParameterError> {
    let bytes = text.parse().ok().map(|ByteSize(bytes)| bytes.next_multiple_of(1 << 20));
    bytes.filter(|bytes| VolumeSettings::SIZES.contains(bytes)).ok_or_else(|| {
        invalid("size", "must be a whole number with a unit, from 32MiB to 15TiB, such as \"10GiB\"")
    })
}

fn parse_interval(text: &str) -> Result<Option<Duration>, ParameterError> {
    match parse_duration(text).filter(|interval| interval.as_secs() >= 10) {
        None if text != "never" => Err(invalid(
            "verify_interval",
            "must be \"never\", or a duration of at least 10s, such as \"7d\"",
        )),
        interval => Ok(interval),
    }
}

fn parse_backing<'p>(text: impl Fn(&str) -> Option<&'p str>) -> Result<Backing, ParameterError> {
    let is_lvm_name = |name: &str| {
        !name.starts_with(['-', '.']) && name.chars().all(|c| c.is_ascii_alphanumeric() || "+_.-".contains(c))
    };
    match ["backing_directory", "backing_volume_group", "backing_device"].map(text) {
        [path, None, None] => Ok(Backing::Directory(path.unwrap_or(VolumeSettings::DIRECTORY).into())),
        [None, Some(name), None] if is_lvm_name(name) => Ok(Backing::VolumeGroup(name.to_owned())),
        [None, Some(_), None] => Err(invalid("backing_volume_group", "is not the name of a volume group")),
        [None, None, Some(path)] if path.starts_with("/dev/") => Ok(Backing::Device(path.into())),
        [None, None, Some(_)] => {
            Err(invalid("backing_device", "must be in /dev; for files, set `backing_directory`"))
        }
        [Some(_), ..] => {
            Err(invalid("backing_directory", "excludes `backing_volume_group` and `backing_device`"))
        }
        [None, ..] => Err(invalid("backing_device", "excludes `backing_volume_group`")),
    }
    .and_then(check_backing_directory)
}

fn check_backing_directory(backing: Backing) -> Result<Backing, ParameterError> {
    let mut erased =
        RESERVED_DIRECTORIES.iter().chain(&["/tmp"]).filter(|it| **it != VolumeSettings::DIRECTORY);
    match &backing {
        Backing::Directory(path) if erased.any(|directory| path.starts_with(directory)) => Err(invalid(
            "backing_directory",
            "would be erased by a reboot or a purge; choose another directory",
        )),
        _ => Ok(backing),
    }
}

fn add_directory(
    all: &mut Vec<PathBuf>,
    key: &str,
    text: &str,
    backing: &Backing,
) -> Result<(), ParameterError> {
    let refused = |problem: &str| Err(invalid(key, format!("has `{}`, which {problem}", excerpt(text))));
    let path = normalize_path(text);
    if !text.starts_with('/') || (path != "/" && path.parse::<AbsolutePath>().is_err()) {
        return refused("is not an absolute path without `.` or `..`");
    }
    let path = PathBuf::from(path);
    let overlaps = |other: &Path| path.starts_with(other) || other.starts_with(&path);
    if SYSTEM_DIRECTORIES.iter().any(|system| Path::new(system).starts_with(&path))
        || RESERVED_DIRECTORIES.iter().any(|reserved| overlaps(Path::new(reserved)))
    {
        return refused("belongs to the system; name the directory of the service");
    }
    if matches!(backing, Backing::Directory(directory) if directory.starts_with(&path)) {
        return refused("contains `backing_directory`");
    }
    if let Some(other) = all.iter().find(|other| overlaps(other)) {
        return refused(&format!("overlaps {}", other.display()));
    }
    all.push(path);
    Ok(())
}

impl ClusterSpec {
    /// The group with the replicas of the volume that `group` mounts. Its primary decides where `group` runs.
    pub fn volume_replicas_of(&self, group: &crate::GroupName) -> Option<&GroupSpec> {
        let service = self.group(group).filter(|spec| spec.volume_resource(VolumeRole::Mount).is_some())?;
        self.group(&service.policy.runs_with.last()?.group)
    }
}
