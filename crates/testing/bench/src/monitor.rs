//! Runs a resource monitor and implements the daemon's side of its protocol.

use crate::problem::{Doing as _, Problem};
use resource_api::frame::{Decoder, encode};
use resource_api::message::{Hello, MonitorEnvironment};
use resource_api::{Checks, FromMonitor, Instance, Outcome, ResourceId, ToMonitor, Verb};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// Timeout for a call or a message.
const PATIENCE: Duration = Duration::from_secs(30);

/// A monitor that runs.
pub(crate) struct Monitor {
    child: Child,
    socket: UnixStream,
    decoder: Decoder,
    heard: Vec<FromMonitor>,
    calls: u64,
}

impl Monitor {
    /// Starts a monitor. `wrapped` is a command prefix, such as `ip netns exec NAME`.
    pub(crate) async fn start(binary: &Path, run_dir: &Path, wrapped: &[&str]) -> Result<Self, Problem> {
        let (ours, theirs) =
            std::os::unix::net::UnixStream::pair().doing(|| "make a socket pair".to_owned())?;
        ours.set_nonblocking(true).doing(|| "prepare a socket".to_owned())?;
        let mut words = wrapped.iter().map(|word| (*word).into());
        let mut command = match words.next() {
            Some(first) => {
                let first: std::ffi::OsString = first;
                let mut command = Command::new(first);
                command.args(words).arg(binary);
                command
            }
            None => Command::new(binary),
        };
        command.arg("monitor").stdin(Stdio::from(OwnedFd::from(theirs))).stdout(Stdio::null());
        let child = command.spawn().doing(|| format!("start {command:?}"))?;
        let socket = UnixStream::from_std(ours).doing(|| "use a socket".to_owned())?;
        let mut this = Self { child, socket, decoder: Decoder::default(), heard: Vec::new(), calls: 0 };
        let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: run_dir.to_owned(), cgroup: None };
        this.say(&ToMonitor::Hello { hello: Hello::current("bench"), place }).await?;
        this.hear(|message| matches!(message, FromMonitor::Hello { .. }).then_some(())).await?;
        Ok(this)
    }

    /// Returns the monitor's PID.
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends a message.
    pub(crate) async fn say(&mut self, message: &ToMonitor) -> Result<(), Problem> {
        let bytes = encode(message).map_err(io::Error::other).doing(|| "write a message".to_owned())?;
        self.socket.write_all(&bytes).await.doing(|| "talk to the monitor".to_owned())
    }

    /// Returns the first message that `select` accepts. Other messages stay buffered.
    pub(crate) async fn hear<T>(&mut self, select: impl Fn(&FromMonitor) -> Option<T>) -> Result<T, Problem> {
        let receiving = async {
            loop {
                if let Some(at) = self.heard.iter().position(|message| select(message).is_some()) {
                    return select(&self.heard.swap_remove(at)).ok_or_else(|| io::Error::other("it changed"));
                }
                let mut buffer = vec![0; 16 << 10];
                match self.socket.read(&mut buffer).await? {
                    0 => return Err(io::Error::other("the monitor has exited")),
                    count => self.decoder.feed(&buffer[..count]),
                }
                while let Some(message) = self.decoder.next_message().map_err(io::Error::other)? {
                    self.heard.push(message);
                }
            }
        };
        let late = || Err(io::Error::new(io::ErrorKind::TimedOut, "timed out"));
        tokio::time::timeout(PATIENCE, receiving)
            .await
            .unwrap_or_else(|_| late())
            .doing(|| "receive a message from the monitor".to_owned())
    }

    /// Opens a resource.
    pub(crate) async fn open(
        &mut self,
        name: &str,
        kind: &str,
        parameters: serde_json::Value,
        checks: Checks,
    ) -> Result<(), Problem> {
        let wrong = |error: &dyn std::fmt::Display| io::Error::other(error.to_string());
        let doing = || format!("open {name}");
        let kind = kind.parse().map_err(|error| wrong(&error)).doing(doing)?;
        let parameters = serde_json::from_value(parameters).map_err(|error| wrong(&error)).doing(doing)?;
        self.say(&ToMonitor::Open {
            instance: Instance { id: id(name)?, kind, parameters, checks, reserved: false },
        })
        .await
    }

    /// Sends a call and returns its ID.
    pub(crate) async fn ask(&mut self, name: &str, verb: Verb) -> Result<u64, Problem> {
        self.calls += 1;
        let deadline_ms = u64::try_from(PATIENCE.as_millis()).unwrap_or(u64::MAX);
        // As in a planned move: the previous owner has released the address.
        let arguments = BTreeMap::from([("skip-probe".to_owned(), "true".to_owned())]);
        self.say(&ToMonitor::Call { call: self.calls, id: id(name)?, verb, deadline_ms, arguments }).await?;
        Ok(self.calls)
    }

    /// Waits for the outcome of a call.
    pub(crate) async fn answer(&mut self, wanted: u64) -> Result<Outcome, Problem> {
        self.hear(|message| match message {
            FromMonitor::Answer { call, outcome, .. } if *call == wanted => Some(outcome.clone()),
            _ => None,
        })
        .await
    }

    /// Sends a call and waits for it to succeed.
    pub(crate) async fn call(&mut self, name: &str, verb: Verb) -> Result<(), Problem> {
        let call = self.ask(name, verb).await?;
        let outcome = self.answer(call).await?;
        match outcome.is_success() {
            true => Ok(()),
            false => Err(io::Error::other(outcome.to_string())).doing(|| format!("{verb} of {name}")),
        }
    }

    /// Enables monitoring of a resource.
    pub(crate) async fn watch(&mut self, name: &str) -> Result<(), Problem> {
        self.say(&ToMonitor::Watch { id: id(name)?, on: true }).await
    }

    /// Waits for a state change notification for a resource.
    pub(crate) async fn changed(&mut self, name: &str) -> Result<(), Problem> {
        let wanted = id(name)?;
        self.hear(|message| matches!(message, FromMonitor::Changed { id, .. } if *id == wanted).then_some(()))
            .await
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn id(name: &str) -> Result<ResourceId, Problem> {
    let wrong = |error: &dyn std::fmt::Display| io::Error::other(error.to_string());
    let group = "bench".parse().map_err(|error| wrong(&error)).doing(|| "name a group".to_owned())?;
    let resource = name.parse().map_err(|error| wrong(&error)).doing(|| format!("name {name}"))?;
    Ok(ResourceId { group, resource })
}
