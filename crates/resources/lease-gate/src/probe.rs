//! Detects which gate backends this machine permits by trying each one, and explains every failure.
//!
//! A probe leaves nothing behind: programs and maps are freed with their descriptors, and the nftables table is created
//! and deleted in one transaction.

use crate::bpf::program::{Direction, Framing, address_gate, cgroup_gate};
use crate::bpf::syscall::{self, Hook, Map, MapKind, ProgramKind};
use crate::{clock, nft};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;
use std::{fmt, fs, io};

/// The first kernel in which eBPF programs can read `CLOCK_BOOTTIME`.
const KERNEL_MIN: (u32, u32) = (5, 8);

/// Before this kernel, maps count against `RLIMIT_MEMLOCK`, which is usually small.
const KERNEL_WITHOUT_MEMLOCK_LIMIT: (u32, u32) = (5, 11);

/// The result of probing each kind of gate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// eBPF gates for addresses, with absolute deadlines.
    pub addresses: ProbeResult,
    /// eBPF gates for the processes in a cgroup.
    pub cgroups: ProbeResult,
    /// nftables gates for addresses, with timeouts relative to the write.
    pub nftables: ProbeResult,
}

/// `Ok` if a kind of gate is permitted.
pub type ProbeResult = Result<(), ProbeError>;

/// The reason why a kind of gate is not permitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbeError {
    /// The reason, for display.
    pub reason: String,
    /// The remedy, if one is known.
    pub remedy: Option<String>,
}

impl fmt::Display for ProbeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.remedy {
            Some(next) => write!(f, "{}; {next}", self.reason),
            None => f.write_str(&self.reason),
        }
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |permit: &ProbeResult| match permit {
            Ok(()) => "permitted".to_owned(),
            Err(refusal) => format!("not permitted: {refusal}"),
        };
        writeln!(f, "eBPF on interfaces: {}", describe(&self.addresses))?;
        writeln!(f, "eBPF on cgroups: {}", describe(&self.cgroups))?;
        write!(f, "nftables: {}", describe(&self.nftables))
    }
}

/// Probes which gates this process may use in the network namespace of the calling thread.
pub fn probe() -> Probe {
    let environment = Environment::current();
    let explain = |error: &io::Error| environment.explain_error(error);
    let bpf = |try_out: fn() -> io::Result<()>| match clock::time_namespace_offset() {
        Err(error) => Err(ProbeError { reason: error.to_string(), remedy: None }),
        Ok(Some(offset)) => Err(ProbeError {
            reason: format!("this process is in a time namespace with a clock offset of {offset}"),
            remedy: Some("run the daemon outside the time namespace".to_owned()),
        }),
        Ok(None) => try_out().map_err(|error| explain(&error)),
    };
    let cgroups = match cgroup_mount() {
        None => Err(ProbeError {
            reason: "no cgroup v2 file system is mounted".to_owned(),
            remedy: Some(
                "run `mount -t cgroup2 none /sys/fs/cgroup/unified`, or boot with systemd.unified_cgroup_hierarchy=1"
                    .to_owned(),
            ),
        }),
        Some(_) => bpf(probe_cgroup_gate),
    };
    Probe {
        addresses: bpf(probe_address_gate),
        cgroups,
        nftables: nft::probe_support().map_err(|error| explain(&error)),
    }
}

fn probe_address_gate() -> io::Result<()> {
    let map = Map::create(MapKind::Hash, 16, 1, "sf_probe")?;
    let code = address_gate(Direction::Egress, Framing::Ethernet, map.descriptor());
    let program =
        syscall::describe_program(syscall::load_program(ProgramKind::SchedCls, &code, "sf_probe")?)?;
    // A restarted daemon must be able to open its predecessor's programs by ID.
    syscall::open_program(program.id).map(drop)
}

fn probe_cgroup_gate() -> io::Result<()> {
    let map = Map::create(MapKind::Array, 4, 1, "sf_probe")?;
    syscall::load_program(ProgramKind::CgroupSkb, &cgroup_gate(map.descriptor()), "sf_probe")?;
    let mount = cgroup_mount().ok_or(io::ErrorKind::NotFound)?;
    let dir = rustix::fs::open(mount, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    syscall::query_program_ids(dir.as_raw_fd().cast_unsigned(), Hook::CgroupInetIngress).map(drop)
}

fn cgroup_mount() -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mounts").ok()?;
    mounts.lines().find_map(|line| {
        let mut fields = line.split(' ').skip(1);
        let (point, kind) = (fields.next()?, fields.next()?);
        (kind == "cgroup2").then(|| PathBuf::from(point))
    })
}

/// The properties of the kernel and the process that can explain a failed probe.
#[derive(Debug, Clone)]
struct Environment {
    release: String,
    /// The effective capabilities, as a bit mask.
    capabilities: u64,
    in_user_namespace: bool,
    /// `RLIMIT_MEMLOCK` in bytes; `None` if unlimited.
    locked_memory_max: Option<u64>,
}

const REQUIRED_CAPABILITIES: [(u32, &str); 3] =
    [(12, "CAP_NET_ADMIN"), (39, "CAP_BPF"), (21, "CAP_SYS_ADMIN")];

impl Environment {
    fn current() -> Self {
        let status = fs::read_to_string("/proc/thread-self/status").unwrap_or_default();
        let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
        let capabilities = effective.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok()).unwrap_or(0);
        let map = fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
        let uid_range: Vec<_> = map.split_whitespace().collect();
        Self {
            release: rustix::system::uname().release().to_string_lossy().into_owned(),
            capabilities,
            in_user_namespace: !uid_range.is_empty() && uid_range != ["0", "0", "4294967295"],
            locked_memory_max: getrlimit(Resource::Memlock).current,
        }
    }

    fn is_older_than(&self, (major, minor): (u32, u32)) -> bool {
        let mut numbers = self.release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok());
        (numbers.next().unwrap_or(major), numbers.next().unwrap_or(minor)) < (major, minor)
    }

    fn explain_error(&self, error: &io::Error) -> ProbeError {
        let refusal =
            |why: String, next: Option<&str>| ProbeError { reason: why, remedy: next.map(str::to_owned) };
        let known = Errno::from_io_error(error);
        if self.is_older_than(KERNEL_MIN) {
            let why = format!("kernel {} is too old", self.release);
            return refusal(why, Some("install kernel 5.8 or newer"));
        }
        if matches!(known, Some(Errno::PERM | Errno::ACCESS)) {
            let missing = |(bit, _): &&(u32, &str)| self.capabilities & (1 << bit) == 0;
            let missing: Vec<_> =
                REQUIRED_CAPABILITIES.iter().filter(missing).map(|(_, name)| *name).collect();
            if !missing.is_empty() {
                let next = "run the daemon as root, or add them to AmbientCapabilities= in its systemd unit";
                return refusal(format!("the process lacks {}", missing.join(", ")), Some(next));
            }
            if self.in_user_namespace {
                let why = "this process is in a user namespace (an unprivileged container)".to_owned();
                return refusal(why, Some("run the daemon on the host, or in a privileged container"));
            }
            if self.is_older_than(KERNEL_WITHOUT_MEMLOCK_LIMIT)
                && let Some(limit) = self.locked_memory_max
            {
                let why =
                    format!("kernel {} limits this process to {limit} bytes of locked memory", self.release);
                return refusal(why, Some("set LimitMEMLOCK=infinity in the daemon's systemd unit"));
            }
            let why = format!(
                "the kernel denied access ({error}) although the process has all required capabilities"
            );
            return refusal(why, Some("check `journalctl -k` for a denial by a security module"));
        }
        let unknown =
            [Errno::NOSYS, Errno::OPNOTSUPP, Errno::AFNOSUPPORT, Errno::PROTONOSUPPORT, Errno::NOENT];
        if known.is_some_and(|errno| unknown.contains(&errno)) {
            let why = format!("kernel {} lacks the required feature ({error})", self.release);
            return refusal(why, Some("load the kernel module, or install the distribution's full kernel"));
        }
        refusal(error.to_string(), None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explanation(environment: &Environment, errno: Errno) -> String {
        environment.explain_error(&io::Error::from(errno)).to_string()
    }

    #[test]
    fn probe_error_states_cause_and_remedy() {
        let all = Environment {
            release: "6.1.0-13-amd64".into(),
            capabilities: u64::MAX,
            in_user_namespace: false,
            locked_memory_max: Some(65536),
        };
        let few = Environment { capabilities: 1 << 12, ..all.clone() };
        let text = "the process lacks CAP_BPF, CAP_SYS_ADMIN; run the daemon as root, or add them to \
                    AmbientCapabilities= in its systemd unit";
        assert_eq!(explanation(&few, Errno::PERM), text);
        let inside = Environment { in_user_namespace: true, ..all.clone() };
        assert!(explanation(&inside, Errno::PERM).starts_with("this process is in a user namespace"));
        assert!(explanation(&all, Errno::PERM).contains("journalctl -k"));
        assert!(
            explanation(&all, Errno::NOSYS).starts_with("kernel 6.1.0-13-amd64 lacks the required feature")
        );
        assert_eq!(explanation(&all, Errno::INVAL), "Invalid argument (os error 22)");
        let with = |release: &str| Environment { release: release.to_owned(), ..all.clone() };
        assert_eq!(
            explanation(&with("5.4.0"), Errno::INVAL),
            "kernel 5.4.0 is too old; install kernel 5.8 or newer"
        );
        let text = "kernel 5.10.0-9 limits this process to 65536 bytes of locked memory; set LimitMEMLOCK=infinity \
                    in the daemon's systemd unit";
        assert_eq!(explanation(&with("5.10.0-9"), Errno::PERM), text);
    }
}
