//! Hosts whose daemons run on threads of the test process, connected by a network in memory. They need no privileges.

use super::node::PROGRAM;
use super::{PORT, eventually};
use cluster_driver::{Installation, NodeConfig};
use node_runtime::config::Config;
use node_runtime::platform::Platform;
use peer_network::network::{MemoryHost, MemoryNetwork};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::oneshot;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

/// The hosts of one test, with the names and addresses of lab hosts. The fields are dropped in this order.
pub(super) struct InProcessHosts {
    pub(super) hosts: Vec<InProcessHost>,
    _dir: tempfile::TempDir,
}

impl InProcessHosts {
    pub(super) fn new(count: u8) -> Self {
        let levels = Targets::new().with_default(LevelFilter::INFO).with_target("openraft", LevelFilter::OFF);
        let lines = tracing_subscriber::fmt::layer().with_test_writer().with_thread_names(true);
        // Fails if another test of this process was first.
        let _ = tracing_subscriber::registry().with(lines.with_ansi(false)).with(levels).try_init();
        let (network, dir) = (MemoryNetwork::default(), tempfile::tempdir().unwrap());
        let root = dir.path().canonicalize().unwrap();
        let hosts = (1..=count).map(|number| InProcessHost::new(&network, &root, number)).collect();
        Self { hosts, _dir: dir }
    }
}

/// A directory, two addresses and at most one daemon.
pub(super) struct InProcessHost {
    pub(super) name: String,
    pub(super) installation: Installation,
    pub(super) network: MemoryHost,
    addresses: [Ipv4Addr; 2],
    stop: Mutex<Option<oneshot::Sender<()>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl InProcessHost {
    fn new(network: &MemoryNetwork, root: &Path, number: u8) -> Self {
        let dir = format!("{}/n{number}", root.display());
        fs::create_dir(&dir).unwrap();
        let addresses = lab::Network::ALL.map(|network| network.ipv4(number));
        Self {
            name: format!("n{number}"),
            installation: Installation::in_dir(PROGRAM, &dir, &format!("{dir}/run/steadfast.sock")),
            network: network.add_host(&addresses.map(Into::into)),
            addresses,
            stop: Mutex::default(),
            thread: Mutex::default(),
        }
    }

    pub(super) fn default_config(&self) -> NodeConfig<'_> {
        NodeConfig {
            name: &self.name,
            installation: &self.installation,
            networks: self.addresses,
            port: PORT,
        }
    }

    /// Resolves a path in the host's directory. Panics for any other path, which would be a file of this machine.
    #[track_caller]
    pub(super) fn own_path(&self, path: impl AsRef<Path>) -> PathBuf {
        let dir = Path::new(self.installation.config_dir());
        let path = dir.join(path);
        assert!(
            path.starts_with(dir),
            "{} is not a file of {}; use `Node::local_path`",
            path.display(),
            self.name
        );
        path
    }

    /// Starts the daemon or the witness, and waits until `responds` returns `true`.
    pub(super) fn start_thread<E: std::fmt::Debug + 'static>(
        &self,
        run: fn(Config, oneshot::Receiver<()>) -> Result<(), E>,
        responds: impl Fn() -> bool,
    ) {
        assert!(!self.is_running(), "{} is already running", self.name);
        let config = Config::load(self.installation.config_path().as_ref()).unwrap();
        let config = Config {
            platform: Platform::InProcess { host: self.network.clone(), program: PROGRAM.into() },
            data_dir: self.own_path(config.data_dir),
            socket: self.own_path(config.socket),
            ..config
        };
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new().name(self.name.clone()).stack_size(8 << 20);
        *self.thread.lock().unwrap() = Some(thread.spawn(move || run(config, stopped).unwrap()).unwrap());
        *self.stop.lock().unwrap() = Some(stop);
        eventually(&format!("{} to respond", self.name), || {
            assert!(self.is_running(), "the daemon of {} has exited", self.name);
            responds()
        });
    }

    pub(super) fn is_running(&self) -> bool {
        self.thread.lock().unwrap().as_ref().is_some_and(|thread| !thread.is_finished())
    }

    /// Shuts the daemon down gracefully.
    pub(super) fn stop_daemon(&self) {
        let stop = self.stop.lock().unwrap().take();
        stop.expect("the daemon was started").send(()).expect("the daemon is running");
        self.wait_for_exit();
    }

    /// Drops the daemon's runtime, which also kills its monitor. Unlike SIGKILL, this closes the files cleanly.
    pub(super) fn kill_daemon(&self) {
        self.stop.lock().unwrap().take();
        self.wait_for_exit();
    }

    /// Kills the daemon and its resources, and erases their runtime state. Peers see no connection close.
    pub(super) fn power_off(&self) {
        self.network.set_isolated(true);
        self.kill_daemon();
        self.kill_resources();
        let run_dir = self.own_path("run");
        // A monitor that has been sent SIGKILL may still complete a write.
        eventually("the runtime state to be erased", || {
            !run_dir.exists() || fs::remove_dir_all(&run_dir).is_ok()
        });
    }

    /// Waits until another daemon can use the data directory and the socket.
    fn wait_for_exit(&self) {
        eventually(&format!("{} to exit", self.name), || !self.is_running());
        let Some(thread) = self.thread.lock().unwrap().take() else { return };
        thread.join().expect("the daemon did not panic");
        let data_dir = self.own_path("data");
        eventually(&format!("{} to close its files", self.name), || {
            !list_dir("/proc/self/fd").flat_map(fs::read_link).any(|file| file.starts_with(&data_dir))
        });
        // A child of another thread shares the locks and the socket until its `exec`.
        for lock in list_dir(data_dir.clone()).chain([data_dir]).flat_map(|dir| File::open(dir.join("lock")))
        {
            lock.lock().and_then(|()| lock.unlock()).unwrap();
        }
        let _ = fs::remove_file(self.installation.socket_path());
    }

    /// Kills the processes that the monitor has marked with this host's runtime directory.
    fn kill_resources(&self) {
        let marker = format!("STEADFAST_RUN_DIR={}/", self.installation.config_dir());
        let is_marked = |process: &PathBuf| {
            let environment = fs::read(process.join("environ")).unwrap_or_default();
            environment.split(|byte| *byte == 0).any(|variable| variable.starts_with(marker.as_bytes()))
        };
        let pid_of = |process: PathBuf| Pid::from_raw(process.file_name()?.to_str()?.parse().ok()?);
        for pid in list_dir("/proc").filter(is_marked).filter_map(pid_of) {
            // The process may have exited.
            let _ = kill_process(pid, Signal::KILL);
        }
    }

    pub(super) fn connect_locally(&self, read_timeout: Duration) -> std::io::Result<UnixStream> {
        let stream = UnixStream::connect(self.installation.socket_path())?;
        stream.set_read_timeout(Some(read_timeout))?;
        Ok(stream)
    }

    /// Starts the command line, with all three standard streams piped.
    pub(super) fn spawn_cli(&self, arguments: &[&str]) -> Child {
        assert!(
            !arguments.iter().any(|word| word.starts_with("--server")),
            "the CLI would use the machine's network"
        );
        let mut command = Command::new(PROGRAM);
        command.args(arguments).env_clear().env("STEADFAST_CONFIG", self.installation.config_path());
        command.current_dir(self.installation.config_dir());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }
}

impl Drop for InProcessHost {
    fn drop(&mut self) {
        // A daemon that has not stopped in time must not block the report of the failure.
        let is_cancelled = self.stop.get_mut().unwrap().take().is_some();
        let result = self.thread.get_mut().unwrap().take().filter(|_| is_cancelled).map(JoinHandle::join);
        self.kill_resources();
        assert!(std::thread::panicking() || !matches!(result, Some(Err(_))), "{} panicked", self.name);
    }
}

fn list_dir(dir: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir).unwrap().flatten().map(|entry| entry.path())
}
