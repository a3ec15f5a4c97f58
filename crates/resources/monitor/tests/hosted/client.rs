//! The daemon's side of the monitor protocol, for a monitor process on a lab host.

use lab::Host;
use model::desired::Value;
use resource_api::frame::{Decoder, encode};
use resource_api::message::{Hello, MonitorEnvironment, NoticedBy};
use resource_api::{Checks, Cluster, FromMonitor, Instance, Outcome, ResourceId, ToMonitor, Verb};
use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::time::Duration;

/// Generous, so that only a condition that never becomes true times out.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Not a test: runs this executable as the monitor of a host, with the daemon on its standard input.
#[test]
#[ignore = "started by the other tests on their hosts"]
fn monitor_process_on_lab_host() {
    let _ = monitor::run();
}

pub(crate) struct Client {
    child: Child,
    socket: UnixStream,
    decoder: Decoder,
    received: Vec<FromMonitor>,
    calls: u64,
}

impl Drop for Client {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Client {
    pub(crate) fn start(host: &Host) -> Self {
        let (socket, theirs) = UnixStream::pair().unwrap();
        socket.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        let child = host
            .command(std::env::current_exe().unwrap())
            .args(["--exact", "client::monitor_process_on_lab_host", "--ignored", "--nocapture"])
            .stdin(OwnedFd::from(theirs))
            .stdout(std::process::Stdio::null())
            .spawn()
            .unwrap();
        let mut client = Self { child, socket, decoder: Decoder::default(), received: vec![], calls: 0 };
        let place = MonitorEnvironment {
            node: host.name().to_owned(),
            run_dir: "/run/steadfast".into(),
            cgroup: None,
        };
        client.send(&ToMonitor::Hello { hello: Hello::current("test"), place });
        client.recv_matching(|received| matches!(received, FromMonitor::Hello { .. }).then_some(()));
        client
    }

    /// Opens the resource `r`, without periodic checks.
    pub(crate) fn open(&mut self, kind: &str, parameters: &[(&str, Value)]) {
        self.open_as("r", kind, parameters);
    }

    /// Opens the named resource, without periodic checks.
    pub(crate) fn open_as(&mut self, name: &str, kind: &str, parameters: &[(&str, Value)]) {
        let parameters = parameters.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
        let checks = Checks { looks_alive_ms: 0, is_alive_ms: 0, ..Checks::default() };
        let (kind, parameters) = (kind.parse().unwrap(), parameters.collect());
        self.send(&ToMonitor::Open {
            instance: Instance { id: id(name), kind, parameters, checks, reserved: false },
        });
    }

    /// Opens the resource `r`, which only the cluster may start.
    pub(crate) fn open_reserved(&mut self, kind: &str) {
        let (kind, parameters) = (kind.parse().unwrap(), BTreeMap::new());
        let checks = Checks { looks_alive_ms: 0, is_alive_ms: 0, ..Checks::default() };
        let instance = Instance { id: id("r"), kind, parameters, checks, reserved: true };
        self.send(&ToMonitor::Open { instance });
    }

    /// Sends the cluster status to the monitor.
    pub(crate) fn set_cluster(&mut self, cluster: Cluster) {
        self.send(&ToMonitor::Cluster { cluster });
    }

    pub(crate) fn close(&mut self) {
        self.send(&ToMonitor::Close { id: id("r") });
    }

    pub(crate) fn watch(&mut self) {
        self.send(&ToMonitor::Watch { id: id("r"), on: true });
    }

    pub(crate) fn call(&mut self, verb: Verb) -> Outcome {
        self.call_with(verb, &[]).0
    }

    /// Calls with arguments. Also returns the duration that the monitor reports.
    pub(crate) fn call_with(&mut self, verb: Verb, arguments: &[(&str, &str)]) -> (Outcome, Duration) {
        self.send_call("r", verb, TEST_TIMEOUT.saturating_sub(Duration::from_secs(5)), arguments)
    }

    /// Calls with this deadline.
    pub(crate) fn call_within(&mut self, verb: Verb, deadline: Duration) -> Outcome {
        self.send_call("r", verb, deadline, &[]).0
    }

    /// Calls the named resource with this deadline.
    pub(crate) fn call_resource(&mut self, name: &str, verb: Verb, deadline: Duration) -> Outcome {
        self.send_call(name, verb, deadline, &[]).0
    }

    fn send_call(
        &mut self,
        name: &str,
        verb: Verb,
        deadline: Duration,
        arguments: &[(&str, &str)],
    ) -> (Outcome, Duration) {
        self.calls += 1;
        self.socket.set_read_timeout(Some(TEST_TIMEOUT.max(deadline + Duration::from_secs(5)))).unwrap();
        let call_id = self.calls;
        let arguments = arguments.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let arguments: BTreeMap<_, _> = arguments.collect();
        let deadline_ms = u64::try_from(deadline.as_millis()).unwrap();
        self.send(&ToMonitor::Call { call: call_id, id: id(name), verb, deadline_ms, arguments });
        self.recv_matching(|received| match received {
            FromMonitor::Answer { call, outcome, took_us } if *call == call_id => {
                Some((outcome.clone(), Duration::from_micros(*took_us)))
            }
            _ => None,
        })
    }

    /// Waits for the next reported change.
    pub(crate) fn wait_for_change(&mut self) -> (Outcome, NoticedBy) {
        self.recv_matching(|received| match received {
            FromMonitor::Changed { outcome, noticed_by, .. } => Some((outcome.clone(), *noticed_by)),
            _ => None,
        })
    }

    fn send(&mut self, message: &ToMonitor) {
        self.socket.write_all(&encode(message).unwrap()).unwrap();
    }

    fn recv_matching<T>(&mut self, select: impl Fn(&FromMonitor) -> Option<T>) -> T {
        loop {
            if let Some(at) = self.received.iter().position(|received| select(received).is_some()) {
                return select(&self.received.remove(at)).unwrap();
            }
            let mut buffer = [0; 4096];
            let count = self.socket.read(&mut buffer).expect("the monitor sends the expected message");
            assert_ne!(count, 0, "the monitor has exited");
            self.decoder.feed(&buffer[..count]);
            while let Some(message) = self.decoder.next_message().unwrap() {
                self.received.push(message);
            }
        }
    }
}

fn id(name: &str) -> ResourceId {
    ResourceId { group: "g".parse().unwrap(), resource: name.parse().unwrap() }
}

pub(crate) fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

/// Runs a program on a host, asserts that it succeeds, and returns its trimmed standard output.
#[track_caller]
pub(crate) fn run_on(host: &Host, program: &str, args: &[&str]) -> String {
    let output = host.command(program).args(args).output().unwrap();
    assert!(output.status.success(), "{program} {args:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
