//! The parameters of the type `container` that the cluster interprets: the image, published ports and volumes. Since
//! protocol 3.

use super::{GroupSpec, ResourceSpec, Value};
use std::fmt;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::num::NonZeroU16;
use std::path::Path;
use std::str::FromStr;

/// The Podman mount options that a volume may have.
const VOLUME_OPTIONS: [&str; 5] = ["ro", "rw", "z", "Z", "U"];

/// Host directories through which a container can reach devices, cgroups, or services that act on its behalf.
const HOST_CONTROL_DIRS: [&str; 5] = ["/dev", "/proc", "/run", "/sys", "/var/run"];

/// The reason why a value is not a valid image, port or volume. The text follows the value in a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ContainerValueError {
    /// The image name is invalid or incomplete.
    #[error(
        "is not a full image name with a registry and a tag or digest, such as \"registry.example.com/shop:1.4\" or \
         \"localhost/shop:1.4\""
    )]
    Image,
    /// The port mapping is invalid.
    #[error("is not [IPV4_ADDRESS:]HOST_PORT:CONTAINER_PORT[/udp], such as \"80:8080\"")]
    Port,
    /// The volume is invalid.
    #[error(
        "is not SOURCE:CONTAINER_PATH[:OPTIONS], such as \"/srv/data:/data\"; the source is an absolute path or the \
         name of a Podman volume, and paths contain no `.` or `..`"
    )]
    Volume,
    /// The volume has an unsupported option.
    #[error("has an unsupported option; the options are ro or rw, z, Z and U, separated by commas")]
    VolumeOption,
}

/// A fully qualified image name. A short name could resolve to a different image on each node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageName(String);

impl FromStr for ImageName {
    type Err = ContainerValueError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_word = |word: &str, extra: &str| {
            word.starts_with(|c: char| c.is_ascii_alphanumeric())
                && word.chars().all(|c| c.is_ascii_alphanumeric() || extra.contains(c))
        };
        let (registry, rest) = text.split_once('/').ok_or(ContainerValueError::Image)?;
        let (rest, digest) =
            rest.split_once("@sha256:").map_or((rest, None), |(rest, hex)| (rest, Some(hex)));
        let (path, tag) = rest.split_once(':').map_or((rest, None), |(path, tag)| (path, Some(tag)));
        let (host, port) = registry.split_once(':').unwrap_or((registry, "443"));
        let is_valid = text.len() <= 400
            && is_word(host, ".-")
            && port.parse::<NonZeroU16>().is_ok()
            && (registry == "localhost" || registry.contains(['.', ':']))
            && path.split('/').all(|part| is_word(part, "._-") && !part.contains(char::is_uppercase))
            && tag.is_none_or(|tag| is_word(tag, "._-"))
            && digest.is_none_or(|hex| hex.len() == 64 && hex.bytes().all(|byte| byte.is_ascii_hexdigit()))
            && tag.or(digest).is_some();
        if is_valid { Ok(Self(text.to_owned())) } else { Err(ContainerValueError::Image) }
    }
}

impl fmt::Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A port of the node that is forwarded to the container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PublishedPort {
    /// The address and port on the node. The unspecified address means all IPv4 addresses.
    pub host: SocketAddrV4,
    /// The port in the container.
    pub container: NonZeroU16,
    /// Whether the protocol is UDP instead of TCP.
    pub is_udp: bool,
}

impl FromStr for PublishedPort {
    type Err = ContainerValueError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (mapping, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
            let (host, container) = mapping.rsplit_once(':')?;
            let (address, port) = host.split_once(':').unwrap_or(("0.0.0.0", host));
            let address = address.parse::<Ipv4Addr>().ok().filter(|address| !address.is_multicast())?;
            let host = SocketAddrV4::new(address, port.parse::<NonZeroU16>().ok()?.get());
            let port = Self { host, container: container.parse().ok()?, is_udp: protocol == "udp" };
            matches!(protocol, "tcp" | "udp").then_some(port)
        };
        parse().ok_or(ContainerValueError::Port)
    }
}

/// Formats the port as the value of Podman's `--publish`.
impl fmt::Display for PublishedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.host.ip().is_unspecified() {
            write!(f, "{}:", self.host.ip())?;
        }
        write!(f, "{}:{}/{}", self.host.port(), self.container, if self.is_udp { "udp" } else { "tcp" })
    }
}

/// A path on the node, or a named Podman volume, that is mounted in the container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Volume {
    source: String,
    target: String,
    options: Vec<String>,
}

impl Volume {
    /// The path on the node; `None` for a named volume.
    pub fn host_path(&self) -> Option<&Path> {
        self.source.starts_with('/').then(|| Path::new(&self.source))
    }

    /// The path in the container.
    pub fn target(&self) -> &Path {
        Path::new(&self.target)
    }

    /// The path on the node, or the name of the volume.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Whether the container can write to the volume.
    pub fn is_writable(&self) -> bool {
        !self.options.iter().any(|option| option == "ro")
    }

    /// Whether the volume exposes devices, cgroups or sockets of the node. A read-only mount does not prevent their use.
    pub fn exposes_host(&self) -> bool {
        self.host_path().is_some_and(|path| {
            let overlaps = |dir: &&str| path.starts_with(dir) || Path::new(dir).starts_with(path);
            HOST_CONTROL_DIRS.iter().any(overlaps) || path.extension().is_some_and(|suffix| suffix == "sock")
        })
    }
}

impl FromStr for Volume {
    type Err = ContainerValueError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_path =
            |path: &str| path.starts_with('/') && !path.split('/').any(|part| part == "." || part == "..");
        let is_name = |name: &str| {
            name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
        };
        let mut parts = text.splitn(3, ':');
        let source = parts.next().filter(|source| is_path(source) || is_name(source));
        let target = parts.next().filter(|target| is_path(target) && !target.trim_matches('/').is_empty());
        let (source, target) = source.zip(target).ok_or(ContainerValueError::Volume)?;
        let options: Vec<&str> = parts.flat_map(|options| options.split(',')).collect();
        if !options.iter().all(|option| VOLUME_OPTIONS.contains(option))
            || options.contains(&"ro") && options.contains(&"rw")
        {
            return Err(ContainerValueError::VolumeOption);
        }
        let options = options.into_iter().map(str::to_owned).collect();
        Ok(Self { source: source.to_owned(), target: target.to_owned(), options })
    }
}

/// Formats the volume as the value of Podman's `--volume`.
impl fmt::Display for Volume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.source, self.target)?;
        if !self.options.is_empty() {
            write!(f, ":{}", self.options.join(","))?;
        }
        Ok(())
    }
}

/// Podman's name for a resource, from its runtime names. Doubling the hyphens of the group makes it unique, because no
/// resource name begins with a hyphen.
pub fn container_name(group: &str, resource: &str) -> String {
    format!("steadfast-{}-{resource}", group.replace('-', "--"))
}

impl ResourceSpec {
    /// Whether the resource runs in a container.
    pub fn is_container(&self) -> bool {
        self.kind.facts().container.is_some()
    }

    /// The image name, if the resource is a container.
    pub fn container_image(&self) -> Option<&str> {
        self.text_parameter(self.kind.facts().container?.image)
    }

    /// The volumes, if the resource is a container.
    pub fn container_volumes(&self) -> impl Iterator<Item = Volume> {
        let items = match self.kind.facts().container.and_then(|keys| self.parameters.get(keys.volumes)) {
            Some(Value::List(items)) => items.as_slice(),
            _ => &[],
        };
        items.iter().filter_map(|item| item.parse().ok())
    }

    /// The directories on which the resource mounts a file system.
    pub fn mounted_directories(&self) -> impl Iterator<Item = &Path> {
        let facts = self.kind.facts();
        let others = match facts.other_mount_points.and_then(|key| self.parameters.get(key)) {
            Some(Value::List(paths)) => paths.as_slice(),
            _ => &[],
        };
        let first = facts.mount_point.and_then(|key| self.text_parameter(key));
        first.into_iter().chain(others.iter().map(String::as_str)).map(Path::new)
    }
}

impl GroupSpec {
    /// Whether a container must stay on its node: it has a writable volume that is not on a file system that the group
    /// mounts before the container starts.
    pub(super) fn has_local_volume(&self, container: &ResourceSpec) -> bool {
        let is_mounted_first = |path: &Path| self.mounts_before(container, path);
        let is_local =
            |volume: Volume| volume.is_writable() && !volume.host_path().is_some_and(is_mounted_first);
        let stays = container
            .kind
            .facts()
            .container
            .and_then(|keys| container.parameters.get(keys.stay_with_volumes));
        stays != Some(&Value::Flag(false)) && container.container_volumes().any(is_local)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn image_name_must_be_fully_qualified() {
        let by_digest = format!("registry.example.com/a/b@sha256:{}", "0f".repeat(32));
        for valid in ["localhost/shop:1.4", "registry.example.com:5000/team/shop:v1_RC", &by_digest] {
            assert_eq!(valid.parse::<ImageName>().unwrap().to_string(), valid);
        }
        let invalid = ["", "shop:1", "team/shop:1", "localhost/shop", "localhost/Shop:1", "localhost//a:1"];
        let hostile =
            ["-x.y/a:1", "localhost/a:1 b", "oci:/tmp/a:1", "localhost/a@sha256:0f", "localhost/a:"];
        for text in invalid.into_iter().chain(hostile) {
            assert_eq!(text.parse::<ImageName>(), Err(ContainerValueError::Image), "{text}");
        }
    }

    #[test]
    fn ports_are_parsed_and_formatted_for_podman() {
        let format = |text: &str| text.parse::<PublishedPort>().map(|port| port.to_string());
        assert_eq!(format("80:8080").unwrap(), "80:8080/tcp");
        assert_eq!(format("10.0.0.1:53:5353/udp").unwrap(), "10.0.0.1:53:5353/udp");
        for text in
            ["", "80", "0:80", "80:0", "80:65536", "80:80/sctp", "host:80:80", "[::1]:80:80", "1-2:1-2"]
        {
            assert_eq!(format(text), Err(ContainerValueError::Port), "{text}");
        }
    }

    #[test]
    fn volumes_are_parsed_and_formatted_for_podman() {
        for valid in ["/srv/a b:/data", "cache:/var/cache:rw,Z", "/etc/app.conf:/app.conf:ro"] {
            assert_eq!(valid.parse::<Volume>().unwrap().to_string(), valid);
        }
        for text in ["", "/data", "./a:/a", "/a:b", "/a:/", "/srv/data/../x:/a", "-v:/a"] {
            assert_eq!(text.parse::<Volume>(), Err(ContainerValueError::Volume), "{text}");
        }
        for text in ["/a:/a:", "/a:/a:O", "/a:/a:rshared", "/a:/a:ro,rw", "/a:/a:ro:z"] {
            assert_eq!(text.parse::<Volume>(), Err(ContainerValueError::VolumeOption), "{text}");
        }
    }

    #[test]
    fn sockets_and_devices_expose_the_host() {
        let exposes = |source: &str| format!("{source}:/a:ro").parse::<Volume>().unwrap().exposes_host();
        assert!(["/", "/var", "/run/podman", "//dev/sdb", "/srv/api.sock"].into_iter().all(exposes));
        assert!(!["/srv/data", "/var/lib/app", "/running", "run"].into_iter().any(exposes));
    }

    fn stays(container: &serde_json::Value) -> bool {
        let mut resource = json!({"name": "app", "type": "container", "exclusive": "process"});
        resource.as_object_mut().unwrap().extend(container.as_object().unwrap().clone());
        let disk = json!({"name": "disk", "type": "physical-disk", "exclusive": "process",
            "parameters": {"mount_point": "/srv/data"}});
        let address = json!({"name": "ip", "type": "ip-address", "exclusive": "gate"});
        let group: GroupSpec =
            serde_json::from_value(json!({"name": "web", "resources": [disk, address, resource]})).unwrap();
        group.local_database().is_some()
    }

    #[test]
    fn container_stays_with_writable_volumes_that_its_group_does_not_mount() {
        let with_volume = |volume: &str| stays(&json!({"parameters": {"volumes": [volume]}}));
        assert!(["/var/lib/app:/a", "/srv/database:/a", "named:/a"].into_iter().all(with_volume));
        assert!(!["/srv/data:/a", "/srv/data/app:/a", "/etc/app:/a:ro"].into_iter().any(with_volume));
        assert!(!stays(&json!({"parameters": {"command": ["postgres"]}})));
        assert!(!stays(&json!({"parameters": {"volumes": ["named:/a"], "stay_with_volumes": false}})));
        let before_the_disk = json!({"depends_on": ["ip"], "parameters": {"volumes": ["/srv/data:/a"]}});
        assert!(stays(&before_the_disk));
    }
}
