//! A test client that plays the daemon's side of the monitor protocol.

use model::desired::Value;
use resource_api::frame::{Decoder, FrameError, encode};
use resource_api::message::{Hello, LoadStage, MonitorEnvironment};
use resource_api::{
    CallVerdict, Checks, Failure, FromMonitor, Instance, Outcome, ResourceId, ToMonitor, Verb,
};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tempfile::{NamedTempFile, tempfile};

/// The upper bound for every wait. It is generous, so that only a real failure exceeds it.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The deadline for calls that a test expects to hang.
pub(crate) const HANG_TIMEOUT: Duration = Duration::from_millis(200);

/// A plug-in host process and the connection to it.
pub(crate) struct Host {
    child: Child,
    socket: UnixStream,
    decoder: Decoder,
    buffered: Vec<FromMonitor>,
    next_call: u64,
    stdout: File,
    stderr: NamedTempFile,
}

impl Drop for Host {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The ID of the resource with this name in group `g`.
pub(crate) fn id(name: &str) -> ResourceId {
    ResourceId { group: "g".parse().unwrap(), resource: name.parse().unwrap() }
}

pub(crate) fn failure(outcome: &Outcome) -> Option<Failure> {
    match outcome.verdict {
        CallVerdict::Failed { failure } => Some(failure),
        _ => None,
    }
}

impl Host {
    /// Starts a host for this library.
    pub(crate) fn start(library: &Path) -> Self {
        Self::start_with(library, &[])
    }

    /// Starts a host with additional environment variables.
    pub(crate) fn start_with(library: &Path, variables: &[(&str, &str)]) -> Self {
        let (socket, theirs) = UnixStream::pair().unwrap();
        socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        let (stdout, stderr) = (tempfile().unwrap(), NamedTempFile::new().unwrap());
        let child = Command::new(env!("CARGO_BIN_EXE_steadfast-plugin-host"))
            .arg(library)
            .envs(variables.iter().copied())
            .stdin(Stdio::from(OwnedFd::from(theirs)))
            .stdout(stdout.try_clone().unwrap())
            .stderr(stderr.reopen().unwrap())
            .spawn()
            .unwrap();
        let (decoder, buffered) = (Decoder::default(), Vec::new());
        let mut host = Self { child, socket, decoder, buffered, next_call: 0, stdout, stderr };
        let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: "/nowhere".into(), cgroup: None };
        host.send(&ToMonitor::Hello { hello: Hello::current("test"), place });
        host.wait_for_message(|message| matches!(message, FromMonitor::Hello { .. }).then_some(()));
        host
    }

    pub(crate) fn send(&mut self, message: &ToMonitor) {
        // A write fails if the host has exited. The test detects that when it waits for the response.
        let _ = self.socket.write_all(&encode(message).unwrap());
    }

    /// Reads the next message. Returns `None` when the connection is closed.
    fn read_message(&mut self) -> Result<Option<FromMonitor>, FrameError> {
        loop {
            if let Some(message) = self.decoder.next_message()? {
                return Ok(Some(message));
            }
            let mut buffer = [0; 4096];
            match self.socket.read(&mut buffer) {
                Ok(0) => return Ok(None),
                Ok(count) => self.decoder.feed(&buffer[..count]),
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => return Ok(None),
                Err(error) => panic!("could not read from the host: {error}; {}", self.stderr_text()),
            }
        }
    }

    /// Waits for the first message that `select` accepts, including buffered ones. Other messages are buffered.
    #[track_caller]
    pub(crate) fn wait_for_message<T>(&mut self, select: impl Fn(&FromMonitor) -> Option<T>) -> T {
        if let Some(index) = self.buffered.iter().position(|message| select(message).is_some()) {
            return select(&self.buffered.remove(index)).unwrap();
        }
        loop {
            match self.read_message().unwrap() {
                None => panic!("the host has exited; {}", self.stderr_text()),
                Some(message) => match select(&message) {
                    Some(value) => return value,
                    None => self.buffered.push(message),
                },
            }
        }
    }

    /// Waits for the host to exit. Returns its status, and all unconsumed messages or the first decoding error.
    pub(crate) fn wait_for_exit(&mut self) -> (ExitStatus, Result<Vec<FromMonitor>, FrameError>) {
        let mut messages = std::mem::take(&mut self.buffered);
        let result = loop {
            match self.read_message() {
                Ok(Some(message)) => messages.push(message),
                Ok(None) => break Ok(messages),
                Err(error) => break Err(error),
            }
        };
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return (status, result);
            }
            assert!(Instant::now() < deadline, "the host did not exit; {}", self.stderr_text());
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Reads until an invalid frame (true) or end of file (false). A daemon kills a host that sends one.
    pub(crate) fn receives_invalid_frame(&mut self) -> bool {
        loop {
            match self.read_message() {
                Ok(Some(_)) => {}
                Ok(None) => return false,
                Err(_) => return true,
            }
        }
    }

    /// Closes the connection as a crashed daemon would, and waits for the host to exit.
    pub(crate) fn disconnect(&mut self) -> ExitStatus {
        self.socket.shutdown(std::net::Shutdown::Both).unwrap();
        self.child.wait().unwrap()
    }

    /// Waits for `LoadFailed` and the exit. Returns the stage, all problems in one line, and the exit code.
    pub(crate) fn wait_for_load_failure(&mut self) -> (LoadStage, String, Option<i32>) {
        let failed = self.wait_for_message(|message| match message {
            FromMonitor::LoadFailed { stage, problems, .. } => Some((*stage, problems.join("; "))),
            _ => None,
        });
        (failed.0, failed.1, self.wait_for_exit().0.code())
    }

    pub(crate) fn list_types(&mut self) -> BTreeMap<String, Option<String>> {
        self.send(&ToMonitor::List);
        self.wait_for_message(|message| match message {
            FromMonitor::Types { types } => {
                Some(types.iter().map(|entry| (entry.name.to_string(), entry.problem.clone())).collect())
            }
            _ => None,
        })
    }

    pub(crate) fn open(&mut self, name: &str, kind: &str, parameters: &[(&str, &str)]) {
        self.open_with_checks(name, kind, parameters, Checks::default());
    }

    pub(crate) fn open_with_checks(
        &mut self,
        name: &str,
        kind: &str,
        given: &[(&str, &str)],
        checks: Checks,
    ) {
        let parameters = given
            .iter()
            .map(|(name, value)| ((*name).to_owned(), Value::Text((*value).to_owned())))
            .collect();
        let instance =
            Instance { id: id(name), kind: kind.parse().unwrap(), parameters, checks, reserved: false };
        self.send(&ToMonitor::Open { instance });
    }

    /// Sends a call without waiting for the response, and returns its ID.
    pub(crate) fn send_call(&mut self, name: &str, verb: Verb, deadline: Duration) -> u64 {
        self.send_call_with(name, verb, deadline, BTreeMap::new())
    }

    fn send_call_with(
        &mut self,
        name: &str,
        verb: Verb,
        timeout: Duration,
        arguments: BTreeMap<String, String>,
    ) -> u64 {
        self.next_call += 1;
        let deadline_ms = u64::try_from(timeout.as_millis()).unwrap();
        self.send(&ToMonitor::Call { call: self.next_call, id: id(name), verb, deadline_ms, arguments });
        self.next_call
    }

    #[track_caller]
    pub(crate) fn wait_for_response(&mut self, call_id: u64) -> Outcome {
        self.wait_for_message(|message| match message {
            FromMonitor::Answer { call, outcome, .. } if *call == call_id => Some(outcome.clone()),
            _ => None,
        })
    }

    #[track_caller]
    pub(crate) fn call(&mut self, name: &str, verb: Verb) -> Outcome {
        let call = self.send_call(name, verb, WAIT_TIMEOUT);
        self.wait_for_response(call)
    }

    pub(crate) fn control(&mut self, name: &str, request: &str) -> Outcome {
        let arguments = BTreeMap::from([("request".to_owned(), request.to_owned())]);
        let call = self.send_call_with(name, Verb::Control, WAIT_TIMEOUT, arguments);
        self.wait_for_response(call)
    }

    /// Waits until the host's standard error contains this text.
    pub(crate) fn wait_for_output(&self, text: &str) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !self.stderr_text().contains(text) {
            assert!(Instant::now() < deadline, "{text}: {}", self.stderr_text());
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// The host's standard error so far. Also asserts that nothing was written to standard output.
    pub(crate) fn stderr_text(&self) -> String {
        assert_eq!(self.stdout.metadata().unwrap().len(), 0, "standard output must stay empty");
        String::from_utf8_lossy(&std::fs::read(self.stderr.path()).unwrap()).into_owned()
    }
}
