//! Runs a resource monitor and implements the daemon's side of its protocol.

use crate::problem::{BenchError, ErrorContext as _};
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
const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A monitor that runs.
pub(crate) struct Monitor {
    child: Child,
    socket: UnixStream,
    decoder: Decoder,
    received: Vec<FromMonitor>,
    calls: u64,
}

impl Monitor {
    /// Starts a monitor. `wrapped` is a command prefix, such as `ip netns exec NAME`.
    pub(crate) async fn start(binary: &Path, run_dir: &Path, wrapped: &[&str]) -> Result<Self, BenchError> {
        let (ours, theirs) =
            std::os::unix::net::UnixStream::pair().with_context(|| "make a socket pair".to_owned())?;
        ours.set_nonblocking(true).with_context(|| "prepare a socket".to_owned())?;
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
        let child = command.spawn().with_context(|| format!("start {command:?}"))?;
        let socket = UnixStream::from_std(ours).with_context(|| "use a socket".to_owned())?;
        let mut this = Self { child, socket, decoder: Decoder::default(), received: Vec::new(), calls: 0 };
        let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: run_dir.to_owned(), cgroup: None };
        this.send(&ToMonitor::Hello { hello: Hello::current("bench"), place }).await?;
        this.recv(|message| matches!(message, FromMonitor::Hello { .. }).then_some(())).await?;
        Ok(this)
    }

    /// Returns the monitor's PID.
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) async fn send(&mut self, message: &ToMonitor) -> Result<(), BenchError> {
        let bytes =
            encode(message).map_err(io::Error::other).with_context(|| "write a message".to_owned())?;
        self.socket.write_all(&bytes).await.with_context(|| "talk to the monitor".to_owned())
    }

    /// Returns the first message that `select` accepts. Other messages stay buffered.
    pub(crate) async fn recv<T>(
        &mut self,
        select: impl Fn(&FromMonitor) -> Option<T>,
    ) -> Result<T, BenchError> {
        let receiving = async {
            loop {
                if let Some(at) = self.received.iter().position(|message| select(message).is_some()) {
                    return select(&self.received.swap_remove(at))
                        .ok_or_else(|| io::Error::other("it changed"));
                }
                let mut buffer = vec![0; 16 << 10];
                match self.socket.read(&mut buffer).await? {
                    0 => return Err(io::Error::other("the monitor has exited")),
                    count => self.decoder.feed(&buffer[..count]),
                }
                while let Some(message) = self.decoder.next_message().map_err(io::Error::other)? {
                    self.received.push(message);
                }
            }
        };
        let late = || Err(io::Error::new(io::ErrorKind::TimedOut, "timed out"));
        tokio::time::timeout(CALL_TIMEOUT, receiving)
            .await
            .unwrap_or_else(|_| late())
            .with_context(|| "receive a message from the monitor".to_owned())
    }

    /// Opens a resource.
    pub(crate) async fn open(
        &mut self,
        name: &str,
        kind: &str,
        parameters: serde_json::Value,
        checks: Checks,
    ) -> Result<(), BenchError> {
        let wrong = |error: &dyn std::fmt::Display| io::Error::other(error.to_string());
        let doing = || format!("open {name}");
        let kind = kind.parse().map_err(|error| wrong(&error)).with_context(doing)?;
        let parameters =
            serde_json::from_value(parameters).map_err(|error| wrong(&error)).with_context(doing)?;
        self.send(&ToMonitor::Open {
            instance: Instance { id: id(name)?, kind, parameters, checks, reserved: false },
        })
        .await
    }

    /// Sends a call and returns its ID.
    pub(crate) async fn send_call(&mut self, name: &str, verb: Verb) -> Result<u64, BenchError> {
        self.calls += 1;
        let deadline_ms = u64::try_from(CALL_TIMEOUT.as_millis()).unwrap_or(u64::MAX);
        // As in a planned move: the previous owner has released the address.
        let arguments = BTreeMap::from([("skip-probe".to_owned(), "true".to_owned())]);
        self.send(&ToMonitor::Call { call: self.calls, id: id(name)?, verb, deadline_ms, arguments }).await?;
        Ok(self.calls)
    }

    /// Waits for the outcome of a call.
    pub(crate) async fn wait_for_outcome(&mut self, wanted: u64) -> Result<Outcome, BenchError> {
        self.recv(|message| match message {
            FromMonitor::Answer { call, outcome, .. } if *call == wanted => Some(outcome.clone()),
            _ => None,
        })
        .await
    }

    /// Sends a call and waits for it to succeed.
    pub(crate) async fn call(&mut self, name: &str, verb: Verb) -> Result<(), BenchError> {
        let call = self.send_call(name, verb).await?;
        let outcome = self.wait_for_outcome(call).await?;
        match outcome.is_success() {
            true => Ok(()),
            false => Err(io::Error::other(outcome.to_string())).with_context(|| format!("{verb} of {name}")),
        }
    }

    /// Enables monitoring of a resource.
    pub(crate) async fn watch(&mut self, name: &str) -> Result<(), BenchError> {
        self.send(&ToMonitor::Watch { id: id(name)?, on: true }).await
    }

    /// Waits for a state change notification for a resource.
    pub(crate) async fn changed(&mut self, name: &str) -> Result<(), BenchError> {
        let wanted = id(name)?;
        self.recv(|message| matches!(message, FromMonitor::Changed { id, .. } if *id == wanted).then_some(()))
            .await
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn id(name: &str) -> Result<ResourceId, BenchError> {
    let wrong = |error: &dyn std::fmt::Display| io::Error::other(error.to_string());
    let group = "bench".parse().map_err(|error| wrong(&error)).with_context(|| "name a group".to_owned())?;
    let resource = name.parse().map_err(|error| wrong(&error)).with_context(|| format!("name {name}"))?;
    Ok(ResourceId { group, resource })
}
