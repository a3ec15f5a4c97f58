//! Fence devices, through the fence agents that Debian and others package for Pacemaker, unmodified.
//!
//! A device is a file on the nodes that names the agent and its options, a `name=value` on each line, as the agent reads
//! them from its standard input. It holds passwords, so nobody but its owner may read it. Each line `agent=` begins another
//! outlet of the same node: a machine with two power supplies is off only when both are.
//!
//! A node counts as fenced only if the agents have switched it off and then say that it is off. Everything else, a time-out
//! too, is no answer.

mod file;
mod metadata;

use metadata::Metadata;
use process::{Ended, Job, RunEnd};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

/// The folder of the agents.
const AGENTS: &str = "/usr/sbin";

/// How long a change of the power may take: some devices wait until a machine has gone down.
const CHANGE: Duration = Duration::from_secs(120);

/// How long a question may take.
const QUESTION: Duration = Duration::from_secs(30);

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

/// Agents that talk to a controller inside the node, which has no power if the node has none.
const INSIDE: [&str; 14] = [
    "fence_amt",
    "fence_drac",
    "fence_drac5",
    "fence_idrac",
    "fence_ilo",
    "fence_ilo2",
    "fence_ilo3",
    "fence_ilo4",
    "fence_ilo5",
    "fence_imm",
    "fence_ipmilan",
    "fence_ipmilanplus",
    "fence_redfish",
    "fence_rsa",
];

/// A device that can switch one node off.
#[derive(Debug, Clone)]
pub struct Device {
    folder: PathBuf,
    /// Never empty.
    outlets: Vec<Outlet>,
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
    off_retries: u64,
}

impl Device {
    /// Reads the file of a device.
    ///
    /// # Errors
    /// [`FenceError::File`].
    pub fn read(path: &Path) -> Result<Self, FenceError> {
        file::read(path, Path::new(AGENTS))
    }

    /// Parses the text of a device's file.
    ///
    /// # Errors
    /// The reason, without any value of the file.
    pub fn parse(text: &str) -> Result<Self, String> {
        file::parse(text, Path::new(AGENTS))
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
            let mut retries = 0..outlet.off_retries;
            while let Err(error) = self.change(outlet, "off").await {
                retries.next().ok_or(error)?;
            }
        }
        for outlet in &self.outlets {
            if self.power_of(outlet).await? == Power::On {
                return Err(outlet.failed("status", "says that the node is still on".to_owned()));
            }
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
            let is_known = ["fence_scsi", "fence_mpath"].contains(&outlet.agent.as_str());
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

    /// An agent is asked once for each version of its file, so that a fence does not wait for the answer.
    async fn metadata(&self, outlet: &Outlet) -> Option<Metadata> {
        static KNOWN: Mutex<BTreeMap<(PathBuf, SystemTime), Option<Metadata>>> = Mutex::new(BTreeMap::new());
        let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        let program = self.folder.join(&outlet.agent);
        let version = (program.clone(), program.metadata().ok()?.modified().ok()?);
        if let Some(metadata) = known().get(&version) {
            return metadata.clone();
        }
        let mut job = self.job(outlet, "action=metadata\n".to_owned());
        (job.errors_apart, job.output_max) = (true, 256 << 10);
        let ended =
            process::run(&job, QUESTION).await.ok().filter(|it| matches!(it.how, RunEnd::Exited(0)))?;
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
        self.outlets.iter().any(|outlet| INSIDE.contains(&outlet.agent.as_str()))
    }

    async fn power_of(&self, outlet: &Outlet) -> Result<Power, FenceError> {
        let ended = self.run(outlet, "status", QUESTION).await?;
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
        let job = self.job(outlet, format!("{}action={action}\n", outlet.options));
        let ended = process::run(&job, limit).await;
        ended.map_err(|error| outlet.failed(action, format!("was not run: {error}")))
    }
}

impl Outlet {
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
        RunEnd::Exited(code) => format!("ended with {code}"),
        RunEnd::Signalled(signal) => format!("was ended by signal {signal}"),
        RunEnd::TimedOut => "did not end in time".to_owned(),
    };
    match ended.output.trim().lines().next_back() {
        Some(last) => format!("{how}: {last}"),
        None => how,
    }
}

#[cfg(test)]
mod tests;
