//! Fence devices, through the fence agents that Debian and others package for Pacemaker, unmodified.
//!
//! A device is a file on the nodes that names the agent and its options, a `name=value` on each line, as the agent reads
//! them from its standard input. It holds passwords, so nobody but its owner may read it. Each line `agent=` begins another
//! outlet of the same node: a machine with two power supplies is off only when both are.
//!
//! A node counts as fenced only if the agents have switched it off and then say that it is off. Everything else, a time-out
//! too, is no answer.

mod agents;
mod file;
mod metadata;

use metadata::Metadata;
use process::{Ended, Job, RunEnd};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::sync::OnceCell;

/// The folder of the agents.
const AGENTS: &str = "/usr/sbin";

/// Default timeout of `off`, `on` and `reboot`: some devices wait until a machine has shut down.
const POWER_TIMEOUT: Duration = Duration::from_secs(120);

/// Timeout of `status` and `metadata`.
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);

/// [`Device::timeout`] of a device with one outlet and default settings.
pub const DEFAULT_TIMEOUT: Duration = POWER_TIMEOUT.saturating_add(QUERY_TIMEOUT);

/// The options with which a file keeps an agent's own timeouts in force.
const TIMEOUT_OPTIONS: [&str; 4] = ["disable_timeout", "login_timeout", "power_timeout", "shell_timeout"];

/// The reasons for which a device is of no use now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FenceError {
    /// Its file.
    #[error("{}: {problem}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong, and what to do.
        problem: String,
    },
    /// The agent has failed.
    #[error("`{agent}` with action `{action}` {problem}")]
    Agent {
        /// The agent.
        agent: String,
        /// What it was asked for.
        action: &'static str,
        /// What became of it.
        problem: String,
    },
}

/// Whether a node has power.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    /// It has.
    On,
    /// It has none.
    Off,
}

/// A device that can switch one node off.
#[derive(Debug, Clone)]
pub struct Device {
    folder: PathBuf,
    /// Never empty.
    outlets: Vec<Outlet>,
    /// The file sets `pcmk_reboot_action=off`.
    stays_off: bool,
    /// The modification time of the file, if the device was read from one.
    modified: Option<SystemTime>,
}

/// One outlet of a device, or a controller.
#[derive(Debug, Clone)]
struct Outlet {
    agent: String,
    /// One on each line.
    options: String,
    /// How long one `off` or `on` may take, with the agent's own `delay`.
    off_limit: Duration,
    /// How often a failed `off` is repeated at once.
    off_retries: u32,
    metadata: OnceCell<Option<Metadata>>,
}

impl Device {
    /// Reads the file of a device on a blocking thread, so that a slow disk delays no heartbeat.
    ///
    /// # Errors
    /// [`FenceError::File`].
    pub async fn read(path: &Path) -> Result<Self, FenceError> {
        let owned = path.to_owned();
        let read = tokio::task::spawn_blocking(move || file::read(&owned, Path::new(AGENTS))).await;
        read.map_err(|error| FenceError::File { path: path.to_owned(), problem: error.to_string() })?
    }

    /// Parses the text of a device's file.
    ///
    /// # Errors
    /// The reason, without any value of the file.
    pub fn parse(text: &str) -> Result<Self, String> {
        file::parse(text, Path::new(AGENTS))
    }

    /// Ends everything that runs on the node. [`Self::restore_power`] then lets it boot.
    ///
    /// # Errors
    /// [`FenceError::Agent`].
    pub async fn fence(&self) -> Result<(), FenceError> {
        match self.resetting_outlet() {
            // `sbd` returns after the node must have reset. The node may have booted and cleared its slot by then, so
            // `status` would prove nothing.
            Some(outlet) => self.change_with_retries(outlet, "reboot").await,
            None => self.switch_off().await,
        }
    }

    /// Lets the node boot after [`Self::fence`], unless it [stays off](Self::stays_off) or was reset.
    ///
    /// # Errors
    /// [`FenceError::Agent`].
    pub async fn restore_power(&self) -> Result<(), FenceError> {
        if self.stays_off() || self.resetting_outlet().is_some() {
            return Ok(());
        }
        self.switch_on().await
    }

    /// Whether a fenced node stays off until an administrator starts it.
    #[must_use]
    pub fn stays_off(&self) -> bool {
        self.stays_off || self.outlets.iter().any(|outlet| agents::cannot_power_on(&outlet.agent))
    }

    /// `fence_sbd` cannot power a node on: after `off`, its `on` only clears the message slot.
    fn resetting_outlet(&self) -> Option<&Outlet> {
        match self.outlets.as_slice() {
            [outlet] if self.needs_sbd() && !self.stays_off => Some(outlet),
            _ => None,
        }
    }

    /// The longest time that [`Self::fence`] can take.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        // After a failure, a device with several outlets switches each of them on again.
        let rollbacks = u32::from(self.outlets.len() > 1);
        let of_outlet =
            |outlet: &Outlet| outlet.off_limit * (1 + outlet.off_retries + rollbacks) + QUERY_TIMEOUT;
        self.outlets.iter().map(of_outlet).sum()
    }

    /// The modification time of the device's file.
    #[must_use]
    pub fn modified(&self) -> Option<SystemTime> {
        self.modified
    }

    /// Switches the node off. Good only if every outlet then says that it is off.
    ///
    /// # Errors
    /// [`FenceError::Agent`].
    pub async fn switch_off(&self) -> Result<(), FenceError> {
        let switched = self.switch_all_off().await;
        if switched.is_err() && self.outlets.len() > 1 && !self.needs_unfencing().await {
            // The node runs on, and must not be left with one power supply.
            let _ = self.switch_on().await;
        }
        switched
    }

    async fn switch_all_off(&self) -> Result<(), FenceError> {
        for outlet in &self.outlets {
            self.change_with_retries(outlet, "off").await?;
        }
        for outlet in &self.outlets {
            if self.power_of(outlet).await? == Power::On {
                return Err(outlet.failed("status", "says that the node is still on".to_owned()));
            }
        }
        Ok(())
    }

    async fn change_with_retries(&self, outlet: &Outlet, action: &'static str) -> Result<(), FenceError> {
        let mut retries = 0..outlet.off_retries;
        while let Err(error) = self.change(outlet, action).await {
            retries.next().ok_or(error)?;
        }
        Ok(())
    }

    /// Switches the node on.
    ///
    /// # Errors
    /// [`FenceError::Agent`].
    pub async fn switch_on(&self) -> Result<(), FenceError> {
        let mut result = Ok(());
        for outlet in &self.outlets {
            result = result.and(self.change(outlet, "on").await);
        }
        result
    }

    /// Compares the options with the metadata of their agents.
    ///
    /// # Errors
    /// [`FenceError::Agent`], with the first option or action that an agent lacks.
    pub async fn check_options(&self) -> Result<(), FenceError> {
        for outlet in &self.outlets {
            let metadata = self.metadata(outlet).await;
            if let Some(problem) = metadata.and_then(|it| it.objection(&outlet.agent, &outlet.options)) {
                return Err(outlet.failed("metadata", problem));
            }
        }
        Ok(())
    }

    /// Whether it only cuts the node off from its storage. The node runs on then, and has to unfence itself.
    pub async fn needs_unfencing(&self) -> bool {
        for outlet in &self.outlets {
            let is_known = agents::fences_storage(&outlet.agent);
            if is_known || self.metadata(outlet).await.is_some_and(|it| it.needs_unfencing) {
                return true;
            }
        }
        false
    }

    /// Whether it works only while `sbd` runs on the node.
    #[must_use]
    pub fn needs_sbd(&self) -> bool {
        self.outlets.iter().any(|outlet| outlet.agent == "fence_sbd")
    }

    async fn metadata<'o>(&self, outlet: &'o Outlet) -> Option<&'o Metadata> {
        outlet.metadata.get_or_init(|| self.load_metadata(outlet)).await.as_ref()
    }

    /// An agent is queried once for each version of its file, so that a fence does not wait for the response.
    async fn load_metadata(&self, outlet: &Outlet) -> Option<Metadata> {
        static KNOWN: Mutex<BTreeMap<(PathBuf, SystemTime), Option<Metadata>>> = Mutex::new(BTreeMap::new());
        let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        let program = self.folder.join(&outlet.agent);
        let version = (program.clone(), tokio::fs::metadata(&program).await.ok()?.modified().ok()?);
        if let Some(metadata) = known().get(&version) {
            return metadata.clone();
        }
        let mut job = self.job(outlet, "action=metadata\n".to_owned());
        (job.errors_apart, job.output_max) = (true, 256 << 10);
        let ended =
            process::run(&job, QUERY_TIMEOUT).await.ok().filter(|it| matches!(it.how, RunEnd::Exited(0)))?;
        known().entry(version).or_insert(Metadata::parse(&ended.output)).clone()
    }

    fn job(&self, outlet: &Outlet, input: String) -> Job {
        let mut job = Job::new(self.folder.join(&outlet.agent)).env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        job.input = Some(input.into_bytes());
        job
    }

    /// Asks whether the node has power, from any outlet. All of them have to answer.
    ///
    /// # Errors
    /// [`FenceError::Agent`].
    pub async fn power(&self) -> Result<Power, FenceError> {
        let mut power = Power::Off;
        for outlet in &self.outlets {
            if self.power_of(outlet).await? == Power::On {
                power = Power::On;
            }
        }
        Ok(power)
    }

    /// The agent's name.
    #[must_use]
    pub fn agent(&self) -> &str {
        self.outlets.first().map_or("", |outlet| &outlet.agent)
    }

    /// Whether it is of no use when the node itself has lost its power.
    #[must_use]
    pub fn shares_power(&self) -> bool {
        self.outlets.iter().any(|outlet| agents::shares_power(&outlet.agent))
    }

    async fn power_of(&self, outlet: &Outlet) -> Result<Power, FenceError> {
        let ended = self.run(outlet, "status", QUERY_TIMEOUT).await?;
        match ended.how {
            RunEnd::Exited(0) => Ok(Power::On),
            RunEnd::Exited(2) => Ok(Power::Off),
            _ => Err(outlet.failed("status", outcome(&ended))),
        }
    }

    async fn change(&self, outlet: &Outlet, action: &'static str) -> Result<(), FenceError> {
        let ended = self.run(outlet, action, outlet.off_limit).await?;
        match ended.how {
            RunEnd::Exited(0) => Ok(()),
            _ => Err(outlet.failed(action, outcome(&ended))),
        }
    }

    async fn run(&self, outlet: &Outlet, action: &'static str, limit: Duration) -> Result<Ended, FenceError> {
        let mut input = outlet.options.clone();
        // Agents give up after their own 20 s unless Pacemaker runs them. `limit` takes the place of that timeout.
        let sets_timeout = TIMEOUT_OPTIONS.iter().any(|name| outlet.option(name).is_some());
        if !sets_timeout && self.metadata(outlet).await.is_some_and(|it| it.has_option("disable_timeout")) {
            input.push_str("disable_timeout=true\n");
        }
        if action == "reboot" {
            // `method=onoff` would leave the node off.
            input.push_str("method=cycle\n");
        }
        let job = self.job(outlet, format!("{input}action={action}\n"));
        let ended = process::run(&job, limit).await;
        ended.map_err(|error| outlet.failed(action, format!("was not run: {error}")))
    }
}

impl Outlet {
    /// The value of an option, given with `_`. Agents accept `-` too, and use the last line that sets it.
    fn option(&self, name: &str) -> Option<&str> {
        let mut options = self.options.lines().rev().filter_map(|line| line.split_once('='));
        options.find(|(given, _)| given.replace('-', "_") == name).map(|(_, value)| value)
    }

    fn failed(&self, action: &'static str, mut problem: String) -> FenceError {
        // Agents repeat lines of their input in their messages.
        for (name, value) in self.options.lines().filter_map(|line| line.split_once('=')) {
            if ["pas", "secret", "token"].iter().any(|word| name.contains(word)) && value.len() > 3 {
                problem = problem.replace(value, "***");
            }
        }
        FenceError::Agent { agent: self.agent.clone(), action, problem }
    }
}

fn outcome(ended: &Ended) -> String {
    let how = match ended.how {
        RunEnd::Exited(code) => format!("exited with {code}"),
        RunEnd::Signalled(signal) => format!("was killed by signal {signal}"),
        RunEnd::TimedOut => "timed out".to_owned(),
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
