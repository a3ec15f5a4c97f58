//! Nodes that run as children of this process, each with two loopback addresses that represent two networks.

use crate::keeper::Keeper;
use crate::{DriverError, Installation, NodeConfig};
use rustix::process::{Pid, Signal, kill_process};
use rustix::thread::{CapabilitySet, remove_capability_from_bounding_set};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;

/// A node on loopback addresses. Dropping it kills its daemon.
pub struct LoopbackNode {
    name: String,
    number: u8,
    port: u16,
    installation: Installation,
    daemon: Option<Child>,
    keeper: Arc<Keeper>,
}

impl LoopbackNode {
    /// Creates and configures the nodes `n1`, `n2`, …. `installation` maps a name to an [`Installation::in_dir`].
    /// `temporary_dirs` are created, and are removed when the last node is dropped or this process exits.
    pub fn create_all(
        count: usize,
        temporary_dirs: &[&Path],
        installation: impl Fn(&str) -> Installation,
    ) -> Result<Vec<Self>, DriverError> {
        let keeper = Arc::new(Keeper::new(temporary_dirs)?);
        temporary_dirs.iter().try_for_each(|dir| create_dir(dir))?;
        let port = free_port()?;
        let create = |number| {
            let name = format!("n{number}");
            let installation = installation(&name);
            create_dir(Path::new(installation.dir.as_ref().expect("a loopback node has its own directory")))?;
            let path = installation.config_path();
            let node = Self { name, number, port, installation, daemon: None, keeper: keeper.clone() };
            fs::write(&path, node.config().to_string())
                .map_err(DriverError::system(format!("write {path}")))?;
            Ok(node)
        };
        (1..=u8::MAX).take(count).map(create).collect()
    }

    pub fn config(&self) -> NodeConfig<'_> {
        let networks = [0, 1].map(|network| Ipv4Addr::new(127, 99, network, self.number));
        NodeConfig { name: &self.name, installation: &self.installation, networks, port: self.port }
    }

    /// Builds a command with the environment and the working directory of the installation. It has its own process
    /// group, so that only this process receives Ctrl-C.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.envs(self.installation.environment.iter().cloned()).process_group(0);
        if let Some(dir) = &self.installation.working_dir {
            command.current_dir(dir);
        }
        command
    }

    /// Starts the daemon without waiting for it to respond, after killing the previous one. `adjust` may change the
    /// command.
    pub fn start(&mut self, adjust: fn(&mut Command) -> &mut Command) -> Result<(), DriverError> {
        self.kill()?;
        let path = self.log_path();
        let log = File::options().create(true).append(true).open(&path);
        let log = log.and_then(|log| Ok((log.try_clone()?, log)));
        let (stdout, stderr) = log.map_err(DriverError::system(format!("open {path}")))?;
        let mut command = self.command(&self.installation.program);
        command.args(["--config", &self.installation.config_path(), "run"]);
        let daemon = spawn_without_gate(adjust(command.stdin(Stdio::null()).stdout(stdout).stderr(stderr)));
        let daemon = daemon.map_err(DriverError::system(format!("start the daemon of {}", self.name)))?;
        self.keeper.register(self.daemon.insert(daemon).id())
    }

    /// Returns the daemon's PID, from its start until it is reaped.
    pub fn pid(&self) -> Option<u32> {
        self.daemon.as_ref().map(Child::id)
    }

    /// Sends SIGTERM to the daemon and returns immediately; see [`Self::wait`].
    pub fn terminate(&self) -> Result<(), DriverError> {
        self.signal(Signal::TERM)
    }

    /// Kills the daemon with SIGKILL, and reaps it.
    pub fn kill(&mut self) -> Result<(), DriverError> {
        self.signal(Signal::KILL)?;
        self.wait()
    }

    /// Waits for the daemon to exit, and reaps it.
    pub fn wait(&mut self) -> Result<(), DriverError> {
        let Some(mut daemon) = self.daemon.take() else { return Ok(()) };
        daemon.wait().map_err(DriverError::system(format!("wait for {}", self.name)))?;
        self.keeper.unregister(daemon.id())
    }

    /// Reaps the daemon and returns its exit status, if it has exited.
    pub fn try_wait(&mut self) -> Result<Option<ExitStatus>, DriverError> {
        let Some(Ok(Some(status))) = self.daemon.as_mut().map(Child::try_wait) else { return Ok(None) };
        self.wait().map(|()| Some(status))
    }

    /// Returns the output of all daemons that this node has run.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    fn log_path(&self) -> String {
        format!("{}/log", self.installation.config_dir())
    }

    fn signal(&self, signal: Signal) -> Result<(), DriverError> {
        let Some(daemon) = &self.daemon else { return Ok(()) };
        let sent = kill_process(Pid::from_child(daemon), signal).map_err(Into::into);
        sent.map_err(DriverError::system(format!("send {signal:?} to {}", self.name)))
    }
}

impl Drop for LoopbackNode {
    fn drop(&mut self) {
        // The keeper would kill the daemon too, but it cannot reap it.
        let _ = self.kill();
    }
}

/// Starts a daemon that cannot install a lease gate. All loopback nodes share this machine's interfaces, so each gate
/// would filter the traffic of all nodes, and would stay attached after its daemon was killed.
fn spawn_without_gate(command: &mut Command) -> std::io::Result<Child> {
    // The bounding set belongs to a thread, and its children inherit it.
    let spawn = || {
        for capability in [CapabilitySet::NET_ADMIN, CapabilitySet::SYS_ADMIN, CapabilitySet::BPF] {
            // This fails for a user other than root, who has none of them.
            let _ = remove_capability_from_bounding_set(capability);
        }
        command.spawn()
    };
    std::thread::scope(|scope| scope.spawn(spawn).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn create_dir(dir: &Path) -> Result<(), DriverError> {
    fs::create_dir_all(dir).map_err(DriverError::system(format!("create {}", dir.display())))
}

/// Returns a port that is free on every address. If another program binds it first, the daemon logs the error and the
/// cluster does not form.
fn free_port() -> Result<u16, DriverError> {
    let bound = TcpListener::bind("0.0.0.0:0").and_then(|listener| listener.local_addr());
    Ok(bound.map_err(DriverError::system("find a free port"))?.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daemon_lacks_the_capabilities_for_a_gate() {
        let mut command = Command::new("grep");
        let child = spawn_without_gate(command.args(["CapEff", "/proc/self/status"]).stdout(Stdio::piped()));
        let line = String::from_utf8(child.unwrap().wait_with_output().unwrap().stdout).unwrap();
        let effective = u64::from_str_radix(line.trim_start_matches("CapEff:").trim(), 16).unwrap();
        assert_eq!(effective & (CapabilitySet::NET_ADMIN | CapabilitySet::BPF).bits(), 0);
    }
}
