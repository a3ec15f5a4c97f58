//! The daemon's side of the monitor protocol, for tests.

use crate::types::Registry;
use model::desired::Value;
use resource_api::frame::{Decoder, encode};
use resource_api::message::{Hello, MonitorEnvironment};
use resource_api::{Checks, FromMonitor, Instance, Outcome, ResourceId, ToMonitor, Verb};
use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// Generous, so that only a condition that never becomes true times out.
pub(super) const TEST_TIMEOUT: Duration = Duration::from_secs(20);

/// A connection to a monitor.
pub(super) struct Client {
    socket: UnixStream,
    decoder: Decoder,
    received: Vec<FromMonitor>,
    next_call: u64,
}

/// Runs a test against a monitor with these types.
pub(super) fn with_monitor<F: Future<Output = ()>>(types: Registry, test: impl FnOnce(Client) -> F) {
    let dir = tempfile::tempdir().unwrap();
    let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: dir.path().to_owned(), cgroup: None };
    with_monitor_at(place, types, test);
}

/// Like [`with_monitor`], with a runtime directory that outlives the monitor, so that a successor can use it.
pub(super) fn with_monitor_at<F: Future<Output = ()>>(
    place: MonitorEnvironment,
    types: Registry,
    test: impl FnOnce(Client) -> F,
) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let (ours, theirs) = UnixStream::pair().unwrap();
        scheduling::spawn(async move { crate::serve(theirs, types).await });
        handshake_and_run(ours, place, test).await;
    });
}

/// Runs a test against a separate monitor process at the other end of this socket.
pub(super) fn with_process<F: Future<Output = ()>>(
    place: MonitorEnvironment,
    socket: std::os::unix::net::UnixStream,
    test: impl FnOnce(Client) -> F,
) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        socket.set_nonblocking(true).unwrap();
        handshake_and_run(UnixStream::from_std(socket).unwrap(), place, test).await;
    });
}

async fn handshake_and_run<F: Future<Output = ()>>(
    socket: UnixStream,
    place: MonitorEnvironment,
    test: impl FnOnce(Client) -> F,
) {
    let mut client = Client { socket, decoder: Decoder::default(), received: vec![], next_call: 0 };
    client.send(&ToMonitor::Hello { hello: Hello::current("test"), place }).await;
    client.recv_matching(|received| matches!(received, FromMonitor::Hello { .. }).then_some(())).await;
    test(client).await;
}

pub(super) async fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let waited = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, waited)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting until {what}"));
}

/// The ID of the named resource in group `g`.
pub(super) fn id(name: &str) -> ResourceId {
    ResourceId { group: "g".parse().unwrap(), resource: name.parse().unwrap() }
}

impl Client {
    pub(super) async fn send(&mut self, message: &ToMonitor) {
        self.socket.write_all(&encode(message).unwrap()).await.unwrap();
    }

    /// Waits for the first matching message, which may already have arrived. Other messages stay buffered.
    pub(super) async fn recv_matching<T>(&mut self, select: impl Fn(&FromMonitor) -> Option<T>) -> T {
        tokio::time::timeout(TEST_TIMEOUT, async {
            loop {
                if let Some(at) = self.received.iter().position(|received| select(received).is_some()) {
                    return select(&self.received.remove(at)).unwrap();
                }
                let mut buffer = [0; 4096];
                let count = self.socket.read(&mut buffer).await.unwrap();
                assert_ne!(count, 0, "the monitor has exited");
                self.decoder.feed(&buffer[..count]);
                while let Some(message) = self.decoder.next_message().unwrap() {
                    self.received.push(message);
                }
            }
        })
        .await
        .expect("the monitor sends the expected message")
    }

    pub(super) async fn open(&mut self, name: &str, kind: &str, checks: Checks) {
        self.open_with(name, kind, [], checks).await;
    }

    pub(super) async fn open_with<const N: usize>(
        &mut self,
        name: &str,
        kind: &str,
        parameters: [(&str, Value); N],
        checks: Checks,
    ) {
        let parameters = parameters.map(|(name, value)| (name.to_owned(), value)).into();
        let instance =
            Instance { id: id(name), kind: kind.parse().unwrap(), parameters, checks, reserved: false };
        self.send(&ToMonitor::Open { instance }).await;
    }

    /// Sends a call without waiting for the response, and returns its ID.
    pub(super) async fn start_call(&mut self, name: &str, verb: Verb, deadline: Duration) -> u64 {
        self.next_call += 1;
        let (call, id) = (self.next_call, id(name));
        let deadline_ms = u64::try_from(deadline.as_millis()).unwrap();
        self.send(&ToMonitor::Call { call, id, verb, deadline_ms, arguments: BTreeMap::new() }).await;
        call
    }

    pub(super) async fn wait_for_outcome(&mut self, call_id: u64) -> Outcome {
        self.recv_matching(|received| match received {
            FromMonitor::Answer { call, outcome, .. } if *call == call_id => Some(outcome.clone()),
            _ => None,
        })
        .await
    }

    pub(super) async fn call(&mut self, name: &str, verb: Verb) -> Outcome {
        let call = self.start_call(name, verb, TEST_TIMEOUT).await;
        self.wait_for_outcome(call).await
    }

    pub(super) async fn wait_for_change(&mut self, name: &str) -> Outcome {
        let resource_id = id(name);
        self.recv_matching(|received| match received {
            FromMonitor::Changed { id, outcome, .. } if *id == resource_id => Some(outcome.clone()),
            _ => None,
        })
        .await
    }
}
