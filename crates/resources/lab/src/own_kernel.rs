//! Hosts with their own kernel: user-mode Linux, as a process inside a namespace host.
//!
//! The namespaces around the guest connect it to the switch, and their cgroup freezes or kills it, so all faults work
//! as for other hosts. The guest's disks are files; a power loss keeps what it has written to them, and loses its page
//! cache. It boots the distribution's systemd with udev, the journal and D-Bus, and with no service enabled. Its
//! console, which includes the journal, is the log `HOST.console.log`. Its programs get a cheap monotonic clock from
//! `own_kernel/clock.c`.

// needs-packages-full: user-mode-linux, systemd, udev, dbus, kmod, e2fsprogs, gcc, libc6-dev

use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{env, thread};

use rustix::thread::{CpuSet, sched_getaffinity};

use crate::agent::{self, GUEST_ADDRESS, OUTSIDE_ADDRESS};
use crate::error::IoContext;
use crate::{Distribution, Host, HostCommand, Init, Lab, LabError, Network, network, tool, wait_for};

/// An empty disk of 1 GiB that belongs to one host with its own kernel.
pub const LOCAL_DISK: &str = "/dev/ubdb";
/// An empty disk of 1 GiB that all hosts with their own kernel see. It is no SCSI disk.
pub const SHARED_DISK: &str = "/dev/ubdc";
/// Another disk like [`LOCAL_DISK`].
pub const SECOND_LOCAL_DISK: &str = "/dev/ubdd";

const KERNEL: &str = "/usr/bin/linux.uml";

/// A directory that is not under a host's overlay, so that writes do not copy the images.
const DISKS_DIR: &str = "/srv/shared/.disks";
const DISK_BYTES: u64 = 1 << 30;
const ROOT_DISK_BYTES: u64 = 8 << 30;

/// The files of one boot, outside the guest.
const BOOT_DIR: &str = "/run/lab";

/// A boot takes a few seconds. The margin is for heavily loaded machines.
const BOOT_TIMEOUT: Duration = Duration::from_secs(180);

/// The watchdog panics, because an emergency restart makes this kernel hang.
const KERNEL_OPTIONS: &str = "mem=1G rootfstype=hostfs ro quiet con=null ssl=null con0=null,fd:1 \
    net.ifnames=0 pty.legacy_count=0 softdog.soft_panic=1 \
    systemd.show_status=0 systemd.journald.forward_to_console=1";

/// This kernel has `RT_GROUP_SCHED`, so real-time priority works only without the CPU controller.
const NO_CPU_CONTROLLER: &str = "cgroup_disable=cpu";

/// Units that only cost time in a test host.
const MASKED_UNITS: [&str; 10] = [
    "getty.target",
    "ldconfig.service",
    "systemd-binfmt.service",
    "systemd-firstboot.service",
    "systemd-journal-flush.service",
    "systemd-logind.service",
    "systemd-sysusers.service",
    "systemd-update-utmp-runlevel.service",
    "systemd-update-utmp.service",
    "timers.target",
];

impl Lab {
    /// Reboots `hosts` in parallel with [`Init::OwnKernel`].
    pub fn boot_own_kernels(hosts: &[Host]) -> Result<(), LabError> {
        let reboot = |host: &Host| {
            host.kill()?;
            host.set_init(Init::OwnKernel);
            host.start()
        };
        thread::scope(|scope| {
            let boots: Vec<_> = hosts.iter().map(|host| scope.spawn(move || reboot(host))).collect();
            boots
                .into_iter()
                .try_for_each(|boot| boot.join().unwrap_or_else(|it| std::panic::resume_unwind(it)))
        })
    }
}

impl Host {
    /// Gives the host's own kernel the cgroup controller `cpu` from the next boot, at the cost of real-time priority.
    pub fn enable_cpu_controller(&self) {
        self.has_cpu_controller.store(true, Ordering::Relaxed);
    }

    /// Returns the kernel's messages and the journal of all boots, or `None` if the host has no kernel of its own.
    pub fn console_log(&self) -> Option<String> {
        fs::read(self.log_path("console")).ok().map(|log| String::from_utf8_lossy(&log).into_owned())
    }

    /// Returns the file behind this host's [`SECOND_LOCAL_DISK`], as a host without its own kernel sees it.
    pub fn second_local_disk_image(&self) -> String {
        format!("{DISKS_DIR}/{}.second", self.name())
    }
}

/// Returns the path of `lab-agent`, which is built next to the programs, in a directory above the tests.
pub(crate) fn agent_program() -> PathBuf {
    let this_program = env::current_exe().unwrap_or_default();
    let mut candidates = this_program.ancestors().skip(1).map(|dir| dir.join("lab-agent"));
    candidates.find(|path| path.is_file()).unwrap_or_default()
}

/// Checks that the programs are installed.
pub(crate) fn supported() -> Result<(), String> {
    let programs = [(KERNEL, "user-mode-linux"), ("/lib/systemd/systemd-udevd", "udev")];
    if let Some((program, package)) =
        programs.iter().find(|(program, _)| !Distribution::selected().path(program).exists())
    {
        return Err(format!("{program} is not installed (package {package})"));
    }
    if !agent_program().is_file() {
        return Err("lab-agent is not built; run `cargo build --package lab`".to_owned());
    }
    Ok(())
}

/// Boots the guest in the running namespaces of `host`, and waits until its agent responds.
pub(crate) fn boot(host: &Host) -> Result<(), LabError> {
    let (name, agent, clock) = (host.name(), agent_program(), compile_clock(host)?);
    host.within_namespaces(|| {
        tool::run_with_input("ip", &["-batch", "-"], &outside_network(host.number()))?;
        write_boot_files(host.number(), &clock).with_context(|| format!("prepare the boot of {name}"))?;
        install(name, &agent)
    })??;
    let [first, second] = Network::ALL.map(|network| network.mac(host.number()));
    // The kernel needs a pipe for its console. `ubdcc` is `ubdc` without a lock on the file. A reset by the watchdog
    // aborts the kernel, so the loop starts it again.
    let cpu = select_cpu(host.number());
    let cgroups = if host.has_cpu_controller.load(Ordering::Relaxed) { "" } else { NO_CPU_CONTROLLER };
    let script = format!(
        "while taskset --cpu-list {cpu} {KERNEL} {KERNEL_OPTIONS} {cgroups} init={BOOT_DIR}/init uml_dir={BOOT_DIR} \
         ubda={DISKS_DIR}/{name}.root ubdb={DISKS_DIR}/{name}.first ubdcc={DISKS_DIR}/shared \
         ubdd={DISKS_DIR}/{name}.second eth0=tuntap,tap0,{first} eth1=tuntap,tap1,{second} \
         eth2=tuntap,control,02:97:00:00:00:02 2>&1 | cat; [ -e {BOOT_DIR}/booted ]; do :; done"
    );
    let kernel = HostCommand::in_namespaces(host, "setsid".as_ref()).args(["--wait", "sh", "-c", &script]);
    let console = kernel.env("TMPDIR", "/dev/shm").start_daemon("console")?;
    let is_serving = host.within_namespaces(|| {
        wait_for(&format!("the kernel of {name} to boot"), BOOT_TIMEOUT, || {
            let is_serving = agent::is_serving();
            (is_serving || !console.is_running()).then_some(is_serving)
        })
    })??;
    if is_serving {
        let marked = host.within_namespaces(|| fs::write(format!("{BOOT_DIR}/booted"), ""))?;
        return marked.with_context(|| format!("record the boot of {name}"));
    }
    let (program, status) = (KERNEL.to_owned(), "it exited during the boot".to_owned());
    Err(LabError::Tool { program, status, stderr: console.log(), stdin: script })
}

/// Returns the library of `own_kernel/clock.c`. This machine compiles it, because another distribution may have no compiler.
fn compile_clock(host: &Host) -> Result<Vec<u8>, LabError> {
    let path = host.context.place.dir.join(format!("{}.clock.so", host.name()));
    if !path.exists() {
        let arguments =
            ["-O2", "-shared", "-fPIC", "-nostartfiles", "-xc", "-", "-o", &path.to_string_lossy()];
        tool::run_with_input("cc", &arguments, include_str!("own_kernel/clock.c"))?;
    }
    fs::read(&path).with_context(|| format!("read {}", path.display()))
}

/// Spreads the guests over the CPUs. Each system call of a guest switches between two processes, which is several
/// times faster on one CPU.
fn select_cpu(number: u8) -> usize {
    let allowed = sched_getaffinity(None).unwrap_or_default();
    let cpus = (0..CpuSet::MAX_CPU).filter(|cpu| allowed.is_set(*cpu));
    cpus.cycle().nth(usize::from(number)).unwrap_or_default()
}

/// The `ip -batch` lines that bridge the host's interfaces to the guest, which takes over their MAC addresses.
fn outside_network(number: u8) -> String {
    let mut batch = format!(
        "tuntap add control mode tap\naddr add {OUTSIDE_ADDRESS}/30 dev control\nlink set control up\n"
    );
    for network in Network::ALL {
        let (eth, index) = (network.interface(), network.index());
        batch += &format!(
            "addr flush dev {eth}\nlink set {eth} address 02:98:{index:02x}:00:00:{number:02x}\n\
             tuntap add tap{index} mode tap\nlink add br{index} type bridge mcast_snooping 0\n\
             link set {eth} master br{index}\nlink set tap{index} master br{index} up\n\
             link set br{index} arp off addrgenmode none\nlink set br{index} up\n"
        );
    }
    batch
}

/// The `ip -batch` lines that configure the guest; `agent/carrier.rs` gives the reason for macvlan.
fn guest_network(number: u8) -> String {
    let mut batch = format!("link set eth2 name control up\naddr add {GUEST_ADDRESS}/30 dev control\n");
    for network in Network::ALL {
        let (eth, wire) = (network.interface(), format!("wire{}", network.index()));
        batch += &format!(
            "link set {eth} name {wire} arp off addrgenmode none\nlink set {wire} up\n\
             link add {eth} link {wire} type macvlan mode passthru\n"
        );
    }
    batch + &network::host_batch(number)
}

fn write_boot_files(number: u8, clock_library: &[u8]) -> std::io::Result<()> {
    let dir = Path::new(BOOT_DIR);
    fs::create_dir_all(dir)?;
    fs::write(dir.join("clock.so"), clock_library)?;
    fs::write(dir.join("network"), guest_network(number))?;
    fs::write(dir.join("init"), include_str!("own_kernel/init.sh"))?;
    fs::set_permissions(dir.join("init"), Permissions::from_mode(0o755))
}

/// Creates the disks and the units before the first boot.
fn install(name: &str, agent: &Path) -> Result<(), LabError> {
    let root = format!("{DISKS_DIR}/{name}.root");
    if Path::new(&root).exists() {
        return Ok(());
    }
    write_units(agent).with_context(|| format!("write the units of {name}"))?;
    fs::create_dir_all(DISKS_DIR).with_context(|| format!("create {DISKS_DIR}"))?;
    let disks = ["shared".to_owned(), format!("{name}.first"), format!("{name}.second")];
    let disks = disks.map(|disk| (format!("{DISKS_DIR}/{disk}"), DISK_BYTES));
    for (path, bytes) in disks.into_iter().chain([(root.clone(), ROOT_DISK_BYTES)]) {
        let file = File::options().create(true).truncate(false).write(true).open(&path);
        file.and_then(|file| file.set_len(bytes)).with_context(|| format!("create {path}"))?;
    }
    tool::run_with_input("mkfs.ext4", &["-q", "-E", "lazy_itable_init=1,lazy_journal_init=1", &root], "")
}

/// Replaces this machine's enabled units and mounts, which the guest would otherwise inherit.
fn write_units(agent: &Path) -> std::io::Result<()> {
    let units = Path::new("/etc/systemd/system");
    for inherited in [units, Path::new(Init::UNITS)].into_iter().filter(|dir| dir.exists()) {
        fs::remove_dir_all(inherited)?;
    }
    fs::create_dir_all(units.join("multi-user.target.wants"))?;
    symlink(units, Init::UNITS)?;
    symlink("/lib/systemd/system/multi-user.target", units.join("default.target"))?;
    // The generator for init scripts would enable this machine's services again.
    fs::create_dir_all("/etc/systemd/system-generators")?;
    let generator = PathBuf::from("/etc/systemd/system-generators/systemd-sysv-generator");
    for masked in MASKED_UNITS.map(|unit| units.join(unit)).into_iter().chain([generator]) {
        symlink("/dev/null", masked)?;
    }
    let unit = format!(
        "[Unit]\nAfter=dbus.service\n\
         [Service]\nExecStart=\"{}\" serve\nKillMode=process\nTasksMax=infinity\nIgnoreSIGPIPE=no\n",
        agent.display()
    );
    fs::write(units.join("lab-agent.service"), unit)?;
    symlink("../lab-agent.service", units.join("multi-user.target.wants/lab-agent.service"))?;
    // The programs under test may be in /tmp, which systemd would empty or, since Debian 13, mount over.
    symlink("/dev/null", units.join("tmp.mount"))?;
    fs::create_dir_all("/etc/tmpfiles.d")?;
    fs::write("/etc/tmpfiles.d/tmp.conf", "")?;
    // Events for the hundreds of terminals would take most of the boot.
    let trigger = units.join("systemd-udev-trigger.service.d");
    fs::create_dir_all(&trigger)?;
    let command = "ExecStart=\nExecStart=udevadm trigger --settle --action=add -s block -s misc";
    fs::write(trigger.join("lab.conf"), format!("[Service]\n{command}\n"))?;
    // With the marker of a container image, systemd would start no udev.
    if fs::exists("/.dockerenv")? {
        fs::remove_file("/.dockerenv")?;
    }
    select_legacy_iptables()?;
    fs::write("/etc/fstab", "")
}

/// The kernel lacks the IPv4 tables of nftables, which Podman's networks would use.
fn select_legacy_iptables() -> std::io::Result<()> {
    for program in ["iptables", "iptables-restore", "iptables-save"] {
        let link = Path::new("/etc/alternatives").join(program);
        if fs::remove_file(&link).is_ok() {
            symlink(format!("/usr/sbin/{}", program.replace("iptables", "iptables-legacy")), link)?;
        }
    }
    fs::create_dir_all("/etc/containers/containers.conf.d")?;
    fs::write("/etc/containers/containers.conf.d/lab.conf", "[network]\nfirewall_driver = \"iptables\"\n")
}

#[cfg(test)]
mod tests {
    /// Otherwise all tests with their own kernel would be skipped.
    #[test]
    fn agent_is_found_from_a_test_program() {
        assert!(super::agent_program().is_file(), "lab-agent is not built; run `cargo xtask test`");
    }
}
