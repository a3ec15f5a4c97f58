//! The sizes, capabilities and limits of the type `container`. Since protocol 4.

use super::ResourceSpec;
use std::fmt;
use std::str::FromStr;

/// The capabilities that no container has, whatever containers.conf says. The lease gate sees only the packets of IP
/// sockets. These would allow packet sockets, kernel forwarding and tunnels, and access to devices, which no device
/// cgroup restricts.
pub const DENIED_CAPABILITIES: [&str; 5] = ["NET_RAW", "NET_ADMIN", "SYS_ADMIN", "SYS_MODULE", "MKNOD"];

/// The capabilities that are no default of Podman, and give access to the node's kernel, devices or files.
const HOST_CAPABILITIES: [&str; 4] = ["BPF", "DAC_READ_SEARCH", "SYS_BOOT", "SYS_RAWIO"];

/// The remaining capabilities of Linux.
const OTHER_CAPABILITIES: [&str; 32] = [
    "AUDIT_CONTROL",
    "AUDIT_READ",
    "AUDIT_WRITE",
    "BLOCK_SUSPEND",
    "CHECKPOINT_RESTORE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "IPC_OWNER",
    "KILL",
    "LEASE",
    "LINUX_IMMUTABLE",
    "MAC_ADMIN",
    "MAC_OVERRIDE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "PERFMON",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYSLOG",
    "SYS_CHROOT",
    "SYS_NICE",
    "SYS_PACCT",
    "SYS_PTRACE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "WAKE_ALARM",
];

/// The process limits that Podman accepts.
const ULIMIT_NAMES: [&str; 15] = [
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// The reason why a value is not a valid size, capability or limit. The text follows the value in a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ContainerOptionError {
    /// The size is invalid.
    #[error("is not a positive whole number with the unit KiB, MiB, GiB or TiB, such as \"512MiB\"")]
    Size,
    /// The memory limit leaves too little for Podman.
    #[error("is less than 64MiB; the limit includes Podman's own processes")]
    LowMemory,
    /// The CPU limit is invalid.
    #[error("is not a number of CPUs from 0.1 to 4096 with at most three decimals, such as \"1.5\"")]
    Cpus,
    /// The capability is unknown.
    #[error("is not a Linux capability, such as \"IPC_LOCK\"; `man 7 capabilities` lists them")]
    Capability,
    /// The capability must not be added.
    #[error(
        "would let the container bypass the lease gate; run it as a systemd unit instead, with a watchdog or a fence \
         device"
    )]
    UnsafeCapability,
    /// The process limit is invalid.
    #[error("is not NAME=SOFT[:HARD] with numbers or `unlimited`, such as \"nofile=1024:65536\"")]
    Ulimit,
    /// The name of the process limit is unknown.
    #[error("has an unknown name; the names are {}", ULIMIT_NAMES.join(", "))]
    UlimitName,
    /// The soft limit exceeds the hard limit.
    #[error("has a soft limit above its hard limit")]
    UlimitOrder,
    /// The number of open files is unlimited.
    #[error(
        "is not supported by Linux; use a number up to the sysctl `fs.nr_open`, such as \"nofile=1048576\""
    )]
    UnlimitedFiles,
}

/// A size in bytes. As in Podman, `m`, `MB` and `MiB` all mean 2^20 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ByteSize(pub u64);

impl ByteSize {
    /// Parses the value of `memory_limit`.
    pub fn parse_memory_limit(text: &str) -> Result<Self, ContainerOptionError> {
        let size: Self = text.parse()?;
        if size.0 < 64 << 20 { Err(ContainerOptionError::LowMemory) } else { Ok(size) }
    }
}

impl FromStr for ByteSize {
    type Err = ContainerOptionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit())?);
            let unit = unit.trim_start().to_ascii_lowercase();
            let (prefix, suffix) = unit.split_at_checked(1)?;
            let shift = 10 * ("kmgt".find(prefix)? + 1);
            let bytes = number.parse::<i64>().ok()?.checked_mul(1 << shift)?;
            (bytes > 0 && matches!(suffix, "" | "b" | "i" | "ib")).then(|| Self(bytes.unsigned_abs()))
        };
        parse().ok_or(ContainerOptionError::Size)
    }
}

/// A limit of CPU time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CpuLimit {
    /// The limit in thousandths of a CPU.
    pub millicpus: u64,
}

impl FromStr for CpuLimit {
    type Err = ContainerOptionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (whole, decimals) = text.split_once('.').unwrap_or((text, ""));
        let millicpus = format!("{whole}{decimals:0<3}").parse().ok();
        let valid =
            millicpus.filter(|millicpus| decimals.len() <= 3 && (100..=4_096_000).contains(millicpus));
        valid.map(|millicpus| Self { millicpus }).ok_or(ContainerOptionError::Cpus)
    }
}

/// A Linux capability, or `ALL`. The prefix `CAP_` is optional, and case does not matter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capability(&'static str);

impl Capability {
    /// Parses an item of `cap_add`.
    pub fn parse_added(text: &str) -> Result<Self, ContainerOptionError> {
        let capability: Self = text.parse()?;
        let is_safe = OTHER_CAPABILITIES.contains(&capability.0);
        is_safe.then_some(capability).ok_or(ContainerOptionError::UnsafeCapability)
    }
}

impl FromStr for Capability {
    type Err = ContainerOptionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.to_ascii_uppercase();
        let name = text.strip_prefix("CAP_").unwrap_or(&text);
        let mut all =
            OTHER_CAPABILITIES.into_iter().chain(DENIED_CAPABILITIES).chain(HOST_CAPABILITIES).chain(["ALL"]);
        all.find(|known| *known == name).map(Self).ok_or(ContainerOptionError::Capability)
    }
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

/// A limit of each process in a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ulimit {
    /// The name, such as `nofile`.
    pub name: &'static str,
    /// The soft limit; `u64::MAX` means unlimited.
    pub soft: u64,
    /// The hard limit; `u64::MAX` means unlimited.
    pub hard: u64,
}

impl FromStr for Ulimit {
    type Err = ContainerOptionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse_limit = |text: &str| match text {
            "unlimited" | "-1" => Some(u64::MAX),
            _ => u64::try_from(text.parse::<i64>().ok()?).ok(),
        };
        let (name, limits) = text.split_once('=').ok_or(ContainerOptionError::Ulimit)?;
        let name =
            ULIMIT_NAMES.into_iter().find(|known| *known == name).ok_or(ContainerOptionError::UlimitName)?;
        let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
        match parse_limit(soft).zip(parse_limit(hard)).ok_or(ContainerOptionError::Ulimit)? {
            (soft, hard) if soft > hard => Err(ContainerOptionError::UlimitOrder),
            (_, u64::MAX) if name == "nofile" => Err(ContainerOptionError::UnlimitedFiles),
            (soft, hard) => Ok(Self { name, soft, hard }),
        }
    }
}

/// Formats the limit as the value of Podman's `--ulimit`.
impl fmt::Display for Ulimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [soft, hard] = [self.soft, self.hard].map(|limit| i64::try_from(limit).unwrap_or(-1));
        write!(f, "{}={soft}:{hard}", self.name)
    }
}

impl ResourceSpec {
    /// Whether the resource is a container that needs a cgroup with controllers.
    pub fn has_cgroup_limits(&self) -> bool {
        let limits = self.kind.facts().container.map_or(&[][..], |keys| keys.cgroup_limits);
        limits.iter().any(|name| self.parameters.contains_key(*name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ContainerOptionError as Error;

    #[test]
    fn sizes_have_binary_units() {
        for text in ["2GiB", "2g", "2 GB", "2Gi", "2048m", "2097152KiB"] {
            assert_eq!(text.parse(), Ok(ByteSize(2 << 30)), "{text}");
        }
        for text in ["", "512", "g", "0m", "-1g", "1.5g", "1x", "1gig", "1ü", "1 ", "9999999999t"] {
            assert_eq!(text.parse::<ByteSize>(), Err(Error::Size), "{text}");
        }
        assert_eq!(ByteSize::parse_memory_limit("64m"), Ok(ByteSize(64 << 20)));
        assert_eq!(ByteSize::parse_memory_limit("63m"), Err(Error::LowMemory));
    }

    #[test]
    fn cpus_are_decimal_numbers() {
        for (text, millicpus) in [("2", 2_000), ("1.5", 1_500), ("0.1", 100), ("0.125", 125)] {
            assert_eq!(text.parse(), Ok(CpuLimit { millicpus }), "{text}");
        }
        for text in ["", ".", "0", "0.09", "0.1234", "-1", "1,5", "1.2.3", "4097", "50%", "500m", "inf"] {
            assert_eq!(text.parse::<CpuLimit>(), Err(Error::Cpus), "{text}");
        }
    }

    #[test]
    fn capabilities_that_bypass_the_gate_can_only_be_dropped() {
        assert_eq!(Capability::parse_added("cap_ipc_lock").unwrap().to_string(), "IPC_LOCK");
        for name in DENIED_CAPABILITIES.into_iter().chain(HOST_CAPABILITIES).chain(["ALL", "cap_net_raw"]) {
            assert!(name.parse::<Capability>().is_ok(), "{name}");
            assert_eq!(Capability::parse_added(name), Err(Error::UnsafeCapability), "{name}");
        }
        for text in ["", "CAP_", "IPC_LOCKS", "KILL,NET_RAW"] {
            assert_eq!(Capability::parse_added(text), Err(Error::Capability), "{text}");
        }
    }

    #[test]
    fn ulimits_are_parsed_and_formatted_for_podman() {
        let format = |text: &str| text.parse::<Ulimit>().map(|limit| limit.to_string());
        assert_eq!(format("nofile=4096").unwrap(), "nofile=4096:4096");
        assert_eq!(format("core=0:unlimited").unwrap(), "core=0:-1");
        assert_eq!(format("memlock=-1:-1").unwrap(), "memlock=-1:-1");
        for text in ["", "nofile", "nofile=", "nofile=1:", "nofile=1:2:3", "core=-2", "stack=8m"] {
            assert_eq!(format(text), Err(Error::Ulimit), "{text}");
        }
        assert_eq!(format("files=1"), Err(Error::UlimitName));
        assert_eq!(format("core=unlimited:1"), Err(Error::UlimitOrder));
        assert_eq!(format("nofile=1:unlimited"), Err(Error::UnlimitedFiles));
    }
}
