//! A host: booting, power loss, and running code in its namespaces.

use nonpoison::Mutex;
use std::fs;
use std::io::Write;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, MutexGuard};

use rustix::process::{Pid, PidfdFlags, pidfd_open};
use rustix::thread::{ThreadNameSpaceType, UnshareFlags, move_into_thread_name_spaces};

use crate::cgroup::Cgroup;
use crate::error::IoContext;
use crate::init::{Init, InitScript};
use crate::kernel::{CgroupEntry, on_own_thread, unshare};
use crate::place::{self, LabResources};
use crate::switch::Switch;
use crate::wait::{KERNEL_TIMEOUT, wait_for};
use crate::{Daemon, Distribution, HostCommand, LabError, Network, network, own_kernel, root, tool};

/// Podman's default storage driver does not work on a host's root, which is an overlay itself. The separate directory
/// hides this machine's images and containers.
const PODMAN_STORAGE: &str = "[storage]\ndriver = \"vfs\"\ngraphroot = \"/var/lib/lab-containers\"\nrunroot = \"/run/containers/storage\"\n";

/// A host of a [`Lab`](crate::Lab).
pub struct Host {
    name: String,
    number: u8,
    pub(crate) context: Arc<LabContext>,
    running: Mutex<Option<Running>>,
    init: Mutex<Init>,
    distribution: Mutex<Distribution>,
    /// Whether the host's own kernel boots with the cgroup controller `cpu`.
    pub(crate) has_cpu_controller: AtomicBool,
    /// The path of `libfaketime`, once a clock offset has been set.
    pub(crate) clock: Mutex<Option<PathBuf>>,
}

/// State shared by all hosts of a lab.
pub(crate) struct LabContext {
    pub(crate) place: LabResources,
    pub(crate) switch: Switch,
    pub(crate) logs: PathBuf,
    pub(crate) names: Vec<String>,
    /// The init processes of powered-off hosts that have not been reaped yet.
    pub(crate) dying: Mutex<Vec<Child>>,
}

struct Running {
    /// PID 1 of the host; see [`Init`].
    init_process: Child,
    pidfd: OwnedFd,
    daemons: Vec<Daemon>,
}

impl Host {
    pub(crate) fn new(number: u8, context: Arc<LabContext>, distribution: Distribution) -> Self {
        let name = host_name(number);
        let (running, init, clock) = (Mutex::default(), Mutex::default(), Mutex::default());
        let (distribution, has_cpu_controller) = (Mutex::new(distribution), AtomicBool::new(false));
        Self { name, number, context, running, init, distribution, has_cpu_controller, clock }
    }

    /// Returns `n1`, `n2`, …. This is also the host name, and is listed in every host's /etc/hosts.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the host number: 1 for `n1`.
    pub fn number(&self) -> u8 {
        self.number
    }

    /// Returns the host's IPv4 address on `network`.
    pub fn ipv4(&self, network: Network) -> Ipv4Addr {
        network.ipv4(self.number)
    }

    /// Returns the host's IPv6 address on `network`.
    pub fn ipv6(&self, network: Network) -> Ipv6Addr {
        network.ipv6(self.number)
    }

    /// Returns whether the host is running. A frozen host counts as running.
    pub fn is_up(&self) -> bool {
        self.running().is_some()
    }

    /// Returns the PID of the host's init on this machine. `nsenter --target PID --all` enters the host.
    pub fn pid(&self) -> Option<u32> {
        self.running().as_ref().map(|running| running.init_process.id())
    }

    /// Sets the init process, with effect from the next boot.
    pub fn set_init(&self, init: Init) {
        *self.init.lock() = init;
    }

    /// Sets the distribution, with effect from the next boot. As in an upgrade, the host keeps the files that it has
    /// written.
    pub fn set_distribution(&self, distribution: Distribution) {
        *self.distribution.lock() = distribution;
    }

    /// Boots the host from its existing disk, with its links up and no daemons. Does nothing if the host
    /// is already running.
    ///
    /// # Errors
    /// If a boot step fails. No process of the host is left running.
    pub fn start(&self) -> Result<(), LabError> {
        {
            let mut running = self.running();
            if running.is_some() {
                return Ok(());
            }
            // Report the boot error, not a cleanup error.
            *running = Some(self.boot().inspect_err(|_| drop(self.power_off()))?);
        }
        if self.has_own_kernel() {
            own_kernel::boot(self).inspect_err(|_| drop(self.kill()))?;
        }
        Ok(())
    }

    /// Returns whether the host's init is [`Init::OwnKernel`].
    pub fn has_own_kernel(&self) -> bool {
        *self.init.lock() == Init::OwnKernel
    }

    /// Simulates a power loss: all processes are killed at once, and peers see no connection close.
    /// Written data survives, except in /run, on small disks, and in the page cache of a host's own kernel.
    /// Does nothing if the host is already down.
    pub fn kill(&self) -> Result<(), LabError> {
        let Some(running) = self.running().take() else { return Ok(()) };
        self.power_off()?;
        self.context.reap(running);
        Ok(())
    }

    /// Powers the host off, and boots it with another init process.
    pub fn reboot_with(&self, init: Init) -> Result<(), LabError> {
        self.kill()?;
        self.set_init(init);
        self.start()
    }

    /// Freezes all processes of the host until [`Host::thaw`]. This machine's kernel keeps running, so it
    /// still responds to pings and accepts connections.
    pub fn freeze(&self) -> Result<(), LabError> {
        self.clone_pidfd()?;
        self.cgroup().set_frozen(true)
    }

    /// Resumes a frozen host.
    pub fn thaw(&self) -> Result<(), LabError> {
        self.clone_pidfd()?;
        self.cgroup().set_frozen(false)
    }

    /// Returns whether the host is frozen.
    pub fn is_frozen(&self) -> bool {
        self.cgroup().is_frozen()
    }

    /// Builds a command that runs on the host, where `program` is also resolved. The command inherits the
    /// environment of this process, with a complete `PATH`.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> HostCommand<'_> {
        HostCommand::new(self, program.as_ref())
    }

    /// Returns the most recently started daemon with this name, whether or not it is running.
    pub fn daemon(&self, name: &str) -> Option<Daemon> {
        let running = self.running();
        running.as_ref()?.daemons.iter().rev().find(|daemon| daemon.name() == name).cloned()
    }

    /// Runs `work` on a thread of this process that sees the host's files, networks and host name.
    /// Sockets created there stay in the host's network namespace wherever they are used later. The thread
    /// is not in the host's PID namespace and is not frozen or killed with the host.
    ///
    /// # Panics
    /// If `work` panics.
    pub fn within<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T, LabError> {
        if self.has_own_kernel() {
            return Err(LabError::OwnKernel { host: self.name.clone() });
        }
        self.within_namespaces(work)
    }

    /// Like [`Host::within`]. For a host with its own kernel, these are the namespaces around that kernel.
    pub(crate) fn within_namespaces<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T, LabError> {
        let handle = self.clone_pidfd()?;
        on_own_thread(|| {
            self.enter_namespaces(&handle, ThreadNameSpaceType::empty())?;
            Ok(work())
        })
    }

    /// Starts a process on the host, in its child cgroup `leaf`.
    pub(crate) fn spawn(&self, mut command: Command, leaf: &str) -> Result<Child, LabError> {
        let handle = self.clone_pidfd()?;
        if self.is_frozen() {
            return Err(LabError::Frozen { host: self.name.clone() });
        }
        let leaf = self.cgroup().child(leaf);
        leaf.create()?;
        let init_process = handle.try_clone().with_context(|| "duplicate a pidfd".to_owned())?;
        CgroupEntry::Join { leaf: leaf.open_procs()?, first: init_process }.install_pre_exec(&mut command);
        on_own_thread(|| {
            self.enter_namespaces(&handle, ThreadNameSpaceType::PROCESS_ID)?;
            command.spawn().with_context(|| format!("start {:?} on {}", command.get_program(), self.name))
        })
    }

    /// Registers a daemon, so that it can be looked up by name and is reaped after a power loss.
    pub(crate) fn register_daemon(&self, daemon: &Daemon) {
        if let Some(running) = self.running().as_mut() {
            running.daemons.push(daemon.clone());
        }
    }

    /// Returns the cgroup that contains all processes of the host.
    pub(crate) fn cgroup(&self) -> Cgroup {
        self.context.place.cgroup.child(&self.name)
    }

    pub(crate) fn log_path(&self, daemon: &str) -> PathBuf {
        self.context.logs.join(format!("{}.{daemon}.log", self.name))
    }

    /// Reaps the host's processes after the reaper has killed them, so that no zombies remain.
    pub(crate) fn reap(&self) {
        if let Some(running) = self.running().take() {
            self.context.reap(running);
        }
    }

    fn running(&self) -> MutexGuard<'_, Option<Running>> {
        self.running.lock()
    }

    fn clone_pidfd(&self) -> Result<OwnedFd, LabError> {
        let running = self.running();
        let running = running.as_ref().ok_or_else(|| LabError::Down { host: self.name.clone() })?;
        running.pidfd.try_clone().with_context(|| "duplicate a pidfd".to_owned())
    }

    /// Moves the calling thread into the host's namespaces. `extra` adds those that only a child can enter.
    fn enter_namespaces(&self, handle: &OwnedFd, extra: ThreadNameSpaceType) -> Result<(), LabError> {
        let what = || format!("enter host {}", self.name);
        // A thread that shares its working directory with others cannot change mount namespaces.
        unshare(UnshareFlags::FS).with_context(what)?;
        let namespaces = ThreadNameSpaceType::MOUNT
            | ThreadNameSpaceType::NETWORK
            | ThreadNameSpaceType::HOST_NAME_AND_NIS_DOMAIN_NAME
            | ThreadNameSpaceType::INTER_PROCESS_COMMUNICATION;
        move_into_thread_name_spaces(handle.as_fd(), namespaces | extra).with_context(what)
    }

    fn power_off(&self) -> Result<(), LabError> {
        // Disconnect first: the kernel closes the connections of killed processes, but the peers of a
        // host that lost power must receive nothing. Remove the links last, or the processes could react to that.
        self.context.switch.disconnect(&self.name);
        let cgroup = self.cgroup();
        let killed = if cgroup.path().exists() { cgroup.kill() } else { Ok(()) };
        self.context.switch.unplug(&self.name);
        killed.and_then(|()| cgroup.remove())
    }

    /// Returns a closure that simulates a watchdog reset: it disconnects and kills the host, which stays down.
    pub(crate) fn reset_action(&self) -> impl Fn() + Send + 'static {
        let (context, name, cgroup) = (self.context.clone(), self.name.clone(), self.cgroup());
        move || {
            context.switch.disconnect(&name);
            // This fails harmlessly if the host is already down.
            let _ = cgroup.kill();
        }
    }

    fn boot(&self) -> Result<Running, LabError> {
        let start = self.init.lock().start()?;
        let distribution = self.distribution.lock().clone();
        let mut init_process = self.spawn_init(&start)?;
        let configured = open_pidfd(&init_process).and_then(|handle| {
            self.context.switch.plug(&self.name, self.number, init_process.id())?;
            if !distribution.is_of_machine() {
                wait_until_loaded(&init_process)?;
            }
            on_own_thread(|| {
                let extra = ThreadNameSpaceType::PROCESS_ID | ThreadNameSpaceType::CONTROL_GROUP;
                self.enter_namespaces(&handle, extra)?;
                self.configure(&start, &distribution)
            })?;
            self.await_init(&mut init_process, &handle, &start)?;
            Ok(handle)
        });
        match configured {
            Ok(handle) => Ok(Running { init_process, pidfd: handle, daemons: Vec::new() }),
            Err(error) => {
                // Fails only if the process has already exited. The caller kills its cgroup in any case.
                let _ = init_process.kill().and_then(|()| init_process.wait());
                Err(error)
            }
        }
    }

    /// Creates the namespaces and starts PID 1, which keeps them alive.
    fn spawn_init(&self, start: &InitScript) -> Result<Child, LabError> {
        let init = self.cgroup().child("init");
        init.create()?;
        let admission = CgroupEntry::Create { host: self.cgroup().open_procs()?, leaf: init.open_procs()? };
        let mut command = Command::new("sh");
        // Start in `/`, so that `pivot_root` also changes the working directory.
        command.args(["-c", start.script]).env("PATH", tool::SEARCH_PATH).current_dir("/");
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        admission.install_pre_exec(&mut command);
        on_own_thread(|| {
            let namespaces = UnshareFlags::NEWNS
                | UnshareFlags::NEWNET
                | UnshareFlags::NEWPID
                | UnshareFlags::NEWUTS
                | UnshareFlags::NEWIPC;
            unshare(namespaces).with_context(|| format!("create the namespaces of {}", self.name))?;
            root::make_mounts_private()?;
            configure_ipv6()?;
            command.spawn().map_err(|error| tool::spawn_error("sh", error))
        })
    }

    /// Tells a PID 1 that is waiting for its root file system to exec init, and waits until init is ready.
    fn await_init(
        &self,
        init_process: &mut Child,
        handle: &OwnedFd,
        start: &InitScript,
    ) -> Result<(), LabError> {
        let Some(ready_path) = start.ready_path else { return Ok(()) };
        if let Some(mut input) = init_process.stdin.take() {
            input.write_all(b"\n").with_context(|| format!("start PID 1 of {}", self.name))?;
        }
        on_own_thread(|| {
            self.enter_namespaces(handle, ThreadNameSpaceType::empty())?;
            let what = format!("{ready_path} of {}", self.name);
            wait_for(&what, KERNEL_TIMEOUT, || fs::exists(ready_path).unwrap_or_default().then_some(()))
        })
    }

    /// Configures the network, root file system and identity of a new host, from a thread in its namespaces.
    fn configure(&self, start: &InitScript, distribution: &Distribution) -> Result<(), LabError> {
        tool::run_with_input("ip", &["-batch", "-"], &network::host_batch(self.number))?;
        root::enter(&self.context.place.dir.join(&self.name), &place::base_dir(), distribution)?;
        rustix::system::sethostname(self.name.as_bytes())
            .with_context(|| format!("set the host name {}", self.name))?;
        let hosts = (1..).zip(&self.context.names).map(|(number, name)| {
            let (v4, v6) = (Network::First.ipv4(number), Network::First.ipv6(number));
            format!("{v4} {name}\n{v6} {name}\n")
        });
        let files = [
            ("/etc/hostname", format!("{}\n", self.name)),
            ("/etc/hosts", format!("127.0.0.1 localhost\n::1 localhost\n{}", hosts.collect::<String>())),
            ("/etc/machine-id", format!("{:032x}\n", self.number)),
            ("/etc/containers/storage.conf", PODMAN_STORAGE.to_owned()),
        ];
        start.write_units()?;
        fs::create_dir_all("/etc/containers")
            .with_context(|| format!("create /etc/containers on {}", self.name))?;
        for (path, text) in files {
            fs::write(path, text).with_context(|| format!("write {path} on {}", self.name))?;
        }
        Ok(())
    }
}

impl LabContext {
    /// Reaps the killed processes of a host, so that no zombies remain.
    fn reap(&self, running: Running) {
        for daemon in &running.daemons {
            daemon.reap();
        }
        // PID 1 cannot exit until all processes of its host are reaped, and the caller owns those from
        // `HostCommand::spawn`. So do not block; reap only the init processes that have already exited.
        let mut dying = self.dying.lock();
        dying.push(running.init_process);
        dying.retain_mut(|init_process| matches!(init_process.try_wait(), Ok(None)));
    }
}

/// Returns the name of host number `number`.
pub(crate) fn host_name(number: u8) -> String {
    format!("n{number}")
}

/// Enables IPv6 without duplicate address detection or router advertisements, so that addresses are usable
/// immediately and none is autoconfigured. Must run before the interfaces are created, which inherit the settings.
fn configure_ipv6() -> Result<(), LabError> {
    for (setting, value) in [
        ("all/disable_ipv6", "0"),
        ("default/disable_ipv6", "0"),
        ("default/accept_dad", "0"),
        ("default/accept_ra", "0"),
    ] {
        let path = format!("/proc/sys/net/ipv6/conf/{setting}");
        fs::write(&path, value)
            .with_context(|| format!("write {value} to {path} (the kernel must support IPv6)"))?;
    }
    Ok(())
}

/// Waits until PID 1 sleeps. It is a program of this machine, and must not load the libraries of another distribution.
fn wait_until_loaded(init_process: &Child) -> Result<(), LabError> {
    let path = format!("/proc/{}/stat", init_process.id());
    wait_for("PID 1 to sleep", KERNEL_TIMEOUT, || {
        fs::read_to_string(&path).ok()?.contains(") S ").then_some(())
    })
}

fn open_pidfd(child: &Child) -> Result<OwnedFd, LabError> {
    let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
    let pid = pid.ok_or_else(|| LabError::System {
        what: "get the PID of the init process".to_owned(),
        source: std::io::ErrorKind::InvalidData.into(),
    })?;
    pidfd_open(pid, PidfdFlags::empty()).with_context(|| "open a pidfd for the init process".to_owned())
}
