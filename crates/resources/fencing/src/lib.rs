//! Fence devices, driven by the unmodified fence agents that Debian and other distributions package for Pacemaker.
//!
//! A device is defined by a file on the nodes that names the agent and its options, one `name=value` per line, in the
//! format that the agent reads from standard input. The file contains passwords, so it must be accessible only to its
//! owner. Each `agent=` line starts another outlet of the same node: a machine with two power supplies is off only
//! when both outlets are off.
//!
//! A node counts as fenced only if the agents powered it off and then report that it is off. Any other result,
//! including a timeout, leaves its state unknown.

mod agents;
mod file;
mod identity;
mod metadata;

pub use identity::OutletIdentity;

use metadata::Metadata;
use nonpoison::Mutex;
use process::{Job, RunResult, Termination};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use tokio::sync::OnceCell;

/// Directory that contains the fence agents.
const AGENT_DIR: &str = "/usr/sbin";

/// Default timeout of `off`, `on` and `reboot`: some devices wait until a machine has shut down.
const POWER_TIMEOUT: Duration = Duration::from_secs(120);

/// Timeout of `status` and `metadata`.
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);

/// [`Device::timeout`] of a device with one outlet and default settings.
pub const DEFAULT_TIMEOUT: Duration = POWER_TIMEOUT.saturating_add(QUERY_TIMEOUT);

/// If the device file sets one of these options, the agent's own timeouts stay enabled.
const TIMEOUT_OPTIONS: [&str; 4] = ["disable_timeout", "login_timeout", "power_timeout", "shell_timeout"];

/// A problem in the contents of a device file. It never quotes an agent's option values, which may be passwords.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ParseDeviceError(String);

/// An error in the configuration or operation of a fence device.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FenceError {
    /// The device file is missing, unreadable, insecure or invalid.
    #[error("{}: {problem}", path.display())]
    File {
        /// Path of the device file.
        path: PathBuf,
        /// The problem and its remedy.
        problem: String,
    },
    /// The fence agent failed.
    #[error("`{agent}` with action `{action}` {problem}")]
    Agent {
        /// Name of the agent.
        agent: String,
        /// The requested action.
        action: &'static str,
        /// The outcome, phrased as a predicate, such as "timed out".
        problem: String,
    },
}

/// The power state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    /// The node is powered on.
    On,
    /// The node is powered off.
    Off,
}

/// A fence device that can power off one node.
#[derive(Debug, Clone)]
pub struct Device {
    agent_dir: PathBuf,
    /// Never empty.
    outlets: Vec<Outlet>,
    /// The file sets `pcmk_reboot_action=off`.
    stays_off: bool,
    /// The modification time of the file, if the device was read from one.
    modified: Option<SystemTime>,
    /// The PID file of an agent that cuts the power.
    pid_file: Option<PathBuf>,
}

/// One power outlet or management controller of a device.
#[derive(Debug, Clone)]
struct Outlet {
    agent: String,
    /// The agent's options, one `name=value` per line.
    options: String,
    /// Timeout of one `off`, `on` or `reboot` action, including the agent's own `delay`.
    power_timeout: Duration,
    /// Number of immediate retries after a failed `off` or `reboot`.
    off_retries: u32,
    /// Whether the outlet can still be switched and queried after the node has lost power.
    has_independent_power: bool,
    metadata: OnceCell<Option<Metadata>>,
}

impl Device {
    /// Reads a device file on a blocking thread, so that a slow disk does not delay heartbeats.
    pub async fn read(path: &Path) -> Result<Self, FenceError> {
        let owned = path.to_owned();
        let read = tokio::task::spawn_blocking(move || Self::read_blocking(&owned)).await;
        read.map_err(|error| FenceError::File { path: path.to_owned(), problem: error.to_string() })?
    }

    /// Reads a device file on the calling thread.
    pub fn read_blocking(path: &Path) -> Result<Self, FenceError> {
        file::read_device(path, Path::new(AGENT_DIR))
    }

    /// Records the PID of each agent that runs `off` or `reboot` in `path`, for [`kill_orphaned_agent`].
    #[must_use]
    pub fn with_pid_file(self, path: PathBuf) -> Self {
        Self { pid_file: Some(path), ..self }
    }

    /// Parses the contents of a device file.
    pub fn parse(text: &str) -> Result<Self, ParseDeviceError> {
        file::parse(text, Path::new(AGENT_DIR)).map_err(ParseDeviceError)
    }

    /// Fences the node by powering it off or resetting it. Call [`Self::restore_power`] afterwards to let it boot.
    ///
    /// # Errors
    /// [`FenceError::Agent`] if the fence was not confirmed.
    pub async fn fence(&self) -> Result<(), FenceError> {
        match self.resetting_outlet() {
            // `sbd` returns after the node must have reset. The node may have booted and cleared its slot by then, so
            // `status` would prove nothing.
            Some(outlet) => self.run_power_action_with_retries(outlet, "reboot").await,
            None => self.switch_off().await,
        }
    }

    /// Lets the node boot after [`Self::fence`], unless it [stays off](Self::stays_off) or was reset.
    pub async fn restore_power(&self) -> Result<(), FenceError> {
        if self.stays_off() || self.resetting_outlet().is_some() {
            return Ok(());
        }
        self.switch_on().await
    }

    /// Whether a fenced node stays off until an administrator starts it.
    pub fn stays_off(&self) -> bool {
        self.stays_off || self.outlets.iter().any(|outlet| agents::cannot_power_on(&outlet.agent))
    }

    /// Whether [`Self::switch_on`] undoes a fence by restoring power, and does nothing else.
    pub async fn can_power_on(&self) -> bool {
        !self.needs_sbd()
            && !self.outlets.iter().any(|outlet| agents::cannot_power_on(&outlet.agent))
            && !self.needs_unfencing().await
    }

    /// The outlet to reset instead of powering it off. `fence_sbd` cannot power a node on: after `off`, its `on` only
    /// clears the message slot.
    fn resetting_outlet(&self) -> Option<&Outlet> {
        match self.outlets.as_slice() {
            [outlet] if self.needs_sbd() && !self.stays_off => Some(outlet),
            _ => None,
        }
    }

    /// The longest time that [`Self::fence`] can take.
    pub fn timeout(&self) -> Duration {
        // After a failure, a device with several outlets switches each of them on again.
        let rollbacks = u32::from(self.outlets.len() > 1);
        let outlet_timeout =
            |outlet: &Outlet| outlet.power_timeout * (1 + outlet.off_retries + rollbacks) + QUERY_TIMEOUT;
        self.outlets.iter().map(outlet_timeout).sum()
    }

    /// The modification time of the device's file.
    pub fn modified(&self) -> Option<SystemTime> {
        self.modified
    }

    /// Powers off the node. Succeeds only if every outlet then reports that it is off.
    ///
    /// # Errors
    /// [`FenceError::Agent`] if an action fails or an outlet is still on.
    pub async fn switch_off(&self) -> Result<(), FenceError> {
        let switched = self.switch_all_off().await;
        if switched.is_err() && self.outlets.len() > 1 && !self.needs_unfencing().await {
            // The node may still be running, and must not be left on a single power supply.
            let _ = self.switch_on().await;
        }
        switched
    }

    async fn switch_all_off(&self) -> Result<(), FenceError> {
        for outlet in &self.outlets {
            self.run_power_action_with_retries(outlet, "off").await?;
        }
        for outlet in &self.outlets {
            if self.query_outlet_power(outlet).await? == Power::On {
                return Err(outlet.agent_error("status", "reports that the node is still on".to_owned()));
            }
        }
        Ok(())
    }

    async fn run_power_action_with_retries(
        &self,
        outlet: &Outlet,
        action: &'static str,
    ) -> Result<(), FenceError> {
        let mut retries = 0..outlet.off_retries;
        while let Err(error) = self.run_power_action(outlet, action).await {
            retries.next().ok_or(error)?;
        }
        Ok(())
    }

    /// Powers on the node. Tries every outlet, even if one fails.
    pub async fn switch_on(&self) -> Result<(), FenceError> {
        let mut result = Ok(());
        for outlet in &self.outlets {
            result = result.and(self.run_power_action(outlet, "on").await);
        }
        result
    }

    /// Validates the options against the metadata of their agents.
    ///
    /// # Errors
    /// [`FenceError::Agent`], with the first option or action that an agent lacks.
    pub async fn check_options(&self) -> Result<(), FenceError> {
        for outlet in &self.outlets {
            let metadata = self.metadata(outlet).await;
            if let Some(problem) =
                metadata.and_then(|metadata| metadata.find_problem(&outlet.agent, &outlet.options))
            {
                return Err(outlet.agent_error("metadata", problem));
            }
        }
        Ok(())
    }

    /// Whether the device only cuts the node off from its storage. The node then keeps running and must unfence itself.
    pub async fn needs_unfencing(&self) -> bool {
        for outlet in &self.outlets {
            let is_known = agents::fences_storage(&outlet.agent);
            if is_known || self.metadata(outlet).await.is_some_and(|metadata| metadata.needs_unfencing) {
                return true;
            }
        }
        false
    }

    /// Whether the device works only while `sbd` runs on the node.
    pub fn needs_sbd(&self) -> bool {
        self.outlets.iter().any(|outlet| outlet.agent == "fence_sbd")
    }

    async fn metadata<'o>(&self, outlet: &'o Outlet) -> Option<&'o Metadata> {
        outlet.metadata.get_or_init(|| self.load_metadata(outlet)).await.as_ref()
    }

    /// Caches the metadata by the agent's path and modification time, so that a fence does not wait for the query.
    async fn load_metadata(&self, outlet: &Outlet) -> Option<Metadata> {
        static CACHE: Mutex<BTreeMap<(PathBuf, SystemTime), Option<Metadata>>> = Mutex::new(BTreeMap::new());
        let cache = || CACHE.lock();
        let program = self.agent_dir.join(&outlet.agent);
        let version = (program.clone(), tokio::fs::metadata(&program).await.ok()?.modified().ok()?);
        if let Some(metadata) = cache().get(&version) {
            return metadata.clone();
        }
        let mut job = self.build_job(outlet, "action=metadata\n".to_owned());
        (job.separate_stderr, job.output_max) = (true, 256 << 10);
        let ended = process::run(&job, QUERY_TIMEOUT)
            .await
            .ok()
            .filter(|ended| matches!(ended.termination, Termination::Exited(0)))?;
        cache().entry(version).or_insert(Metadata::parse(&ended.output)).clone()
    }

    fn build_job(&self, outlet: &Outlet, input: String) -> Job {
        let mut job =
            Job::new(self.agent_dir.join(&outlet.agent)).env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        job.input = Some(input.into_bytes());
        job
    }

    /// Queries the power state. The node is on if any outlet is on. Every outlet must respond.
    pub async fn query_power(&self) -> Result<Power, FenceError> {
        let mut power = Power::Off;
        for outlet in &self.outlets {
            if self.query_outlet_power(outlet).await? == Power::On {
                power = Power::On;
            }
        }
        Ok(power)
    }

    /// Whether any outlet is off. An outlet that does not respond is an error only if all others are on.
    pub async fn has_outlet_off(&self) -> Result<bool, FenceError> {
        let mut result = Ok(false);
        for outlet in &self.outlets {
            match self.query_outlet_power(outlet).await {
                Ok(Power::Off) => return Ok(true),
                Ok(Power::On) => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// The machines that the outlets switch, as far as their options show it.
    pub fn outlet_identities(&self) -> Vec<OutletIdentity> {
        self.outlets.iter().filter_map(identity::identify).collect()
    }

    /// The name of the first outlet's agent.
    pub fn agent(&self) -> &str {
        self.outlets.first().map_or("", |outlet| &outlet.agent)
    }

    /// Whether the device must be assumed to lose power together with the node, which it then cannot fence.
    pub fn shares_power(&self) -> bool {
        self.outlets.iter().any(|outlet| !outlet.has_independent_power)
    }

    async fn query_outlet_power(&self, outlet: &Outlet) -> Result<Power, FenceError> {
        let ended = self.run_agent(outlet, "status", QUERY_TIMEOUT).await?;
        match ended.termination {
            Termination::Exited(0) => Ok(Power::On),
            Termination::Exited(2) => Ok(Power::Off),
            _ => Err(outlet.agent_error("status", describe_exit(&ended))),
        }
    }

    async fn run_power_action(&self, outlet: &Outlet, action: &'static str) -> Result<(), FenceError> {
        let ended = self.run_agent(outlet, action, outlet.power_timeout).await?;
        match ended.termination {
            Termination::Exited(0) => Ok(()),
            _ => Err(outlet.agent_error(action, describe_exit(&ended))),
        }
    }

    async fn run_agent(
        &self,
        outlet: &Outlet,
        action: &'static str,
        timeout: Duration,
    ) -> Result<RunResult, FenceError> {
        let mut input = outlet.options.clone();
        // Agents time out after 20 s unless Pacemaker runs them. `timeout` replaces that limit.
        let sets_timeout = TIMEOUT_OPTIONS.iter().any(|name| outlet.option(name).is_some());
        if !sets_timeout
            && self.metadata(outlet).await.is_some_and(|metadata| metadata.has_option("disable_timeout"))
        {
            input.push_str("disable_timeout=true\n");
        }
        if action == "reboot" {
            // `method=onoff` would leave the node off.
            input.push_str("method=cycle\n");
        }
        let mut job = self.build_job(outlet, format!("{input}action={action}\n"));
        job.pid_file = self.pid_file.clone().filter(|_| matches!(action, "off" | "reboot"));
        let ended = process::run(&job, timeout).await;
        ended.map_err(|error| outlet.agent_error(action, format!("could not be started: {error}")))
    }
}

impl Outlet {
    /// The value of the option `name`, spelled with `_`. Agents also accept `-`, and the last occurrence wins.
    fn option(&self, name: &str) -> Option<&str> {
        let mut options = self.options.lines().rev().filter_map(|line| line.split_once('='));
        options.find(|(given, _)| given.replace('-', "_") == name).map(|(_, value)| value)
    }

    #[allow(clippy::needless_pass_by_value, reason = "the callers format the text for this call")]
    fn agent_error(&self, action: &'static str, problem: String) -> FenceError {
        // Agents echo lines of their input in error messages. They receive no other secrets.
        let options: Vec<String> = self.options.lines().map(str::to_owned).collect();
        let problem = model::SecretMask::without_secrets().with_arguments(&options).apply(&problem);
        FenceError::Agent { agent: self.agent.clone(), action, problem }
    }
}

/// Kills the agent that a former daemon has left running under this [PID file](Device::with_pid_file).
pub async fn kill_orphaned_agent(pid_file: PathBuf) -> Result<(), process::SpawnError> {
    process::kill_orphan(&Job { pid_file: Some(pid_file), ..Job::new(AGENT_DIR) }, QUERY_TIMEOUT).await
}

fn describe_exit(ended: &RunResult) -> String {
    let how = match ended.termination {
        Termination::Exited(code) => format!("exited with code {code}"),
        Termination::Signalled(signal) => format!("was killed by signal {signal}"),
        Termination::TimedOut => "timed out".to_owned(),
    };
    // Agents print this hint after the line with the cause.
    let is_cause = |line: &&str| !line.is_empty() && !line.ends_with("Please use '-h' for usage");
    match ended.output.lines().map(str::trim).rfind(is_cause) {
        Some(last) => format!("{how}: {last}"),
        None => how,
    }
}

#[cfg(test)]
mod tests;
