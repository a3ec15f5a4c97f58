//! Messages that the database engine receives from another member.

use super::talk::runtime;
use super::{Target, ensure};
use crate::corpus;
use events::Draft;
use model::{NodeId, Revision, Timestamp};
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;
use store::engine::{
    BoxFuture, DedicatedThread, Engine, EngineSettings, NoticeSink, Tokio, Transport, TransportError,
};
use tokio::runtime::Runtime;

/// The node that sends the messages.
const MEMBER: NodeId = NodeId(2);

/// The timeout for a response. It is generous because the machine may be busy.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// A message from another member's engine. The sender is authenticated, but the content is untrusted.
pub(super) const PEER: Target = Target {
    name: "peer",
    description: "a message from another member's database engine",
    run: |message| {
        Follower::with(|follower| {
            let before = follower.observable_state();
            let Some(response) = follower.request(message) else {
                return Err("the request timed out".to_owned());
            };
            let Ok(response) = response else {
                return ensure(
                    follower.observable_state() == before,
                    "a rejected message changed the state of the engine",
                );
            };
            follower.reset();
            let text = String::from_utf8_lossy(&response);
            ensure(!text.contains("\"stopped\""), &format!("one message stopped the engine: {text}"))
        })
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/peer"]),
    dictionary: &[
        "\"version\":1",
        "\"append\":{",
        "\"vote\":{",
        "\"pre-vote\":{",
        "\"snapshot\":{",
        "\"entries\":[",
        "null",
        "\"term\":",
    ],
};

/// A follower that has not accepted any message yet.
struct Follower {
    runtime: Runtime,
    engine: Engine<Tokio>,
}

impl Follower {
    fn new() -> Self {
        let runtime = runtime();
        let engine = runtime.block_on(start_engine());
        Self { runtime, engine }
    }

    /// The state that a message can change.
    fn observable_state(&self) -> (u64, Option<u64>, Option<u64>, Revision) {
        let status = self.engine.raft_status();
        (status.term, status.last_log, status.applied, self.engine.state().revision)
    }

    fn request(&self, message: &[u8]) -> Option<Result<Vec<u8>, String>> {
        self.runtime.block_on(async {
            let response =
                tokio::time::timeout(RESPONSE_TIMEOUT, self.engine.handle(MEMBER, message)).await.ok()?;
            Some(response.map_err(|refused| refused.to_string()))
        })
    }

    /// Replaces the engine with a new one. An accepted message may have changed its state, and a failure must be
    /// reproducible from a single message.
    fn reset(&mut self) {
        self.engine = self.runtime.block_on(async {
            self.engine.shutdown().await;
            start_engine().await
        });
    }

    fn with<R>(action: impl FnOnce(&mut Self) -> R) -> R {
        thread_local! { static FOLLOWER: RefCell<Follower> = RefCell::new(Follower::new()); }
        FOLLOWER.with_borrow_mut(action)
    }
}

async fn start_engine() -> Engine<Tokio> {
    let memory = crate::targets::database::open_new_store(NodeId(1));
    let ms = Duration::from_millis;
    // The election timeout is at least a minute, so only the message changes the state of the engine.
    let settings = EngineSettings::with_timers(ms(10_000), ms(60_000), ms(90_000));
    let started =
        Engine::start(settings, memory, Arc::new(DedicatedThread), Arc::new(NullPeer), Arc::new(NullPeer));
    started.await.unwrap_or_else(|error| panic!("cannot start an engine on an empty database: {error}"))
}

/// A transport that reaches no peer, and a sink that discards all notices.
struct NullPeer;

impl Transport for NullPeer {
    fn send(&self, _: NodeId, _: Vec<u8>, _: Duration) -> BoxFuture<Result<Vec<u8>, TransportError>> {
        Box::pin(async { Err(TransportError::Unreachable("the test has no peers".to_owned())) })
    }
}

impl NoticeSink for NullPeer {
    fn deliver(&self, _: Revision, _: Timestamp, _: Vec<Draft>) {}

    fn wait_until_durable(&self) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }
}
