//! The monitor client against a hostile monitor. Every caller must receive either the response that is addressed
//! to it or the report that the monitor exited.

use super::frames::decode_messages;
use super::talk::runtime;
use super::{Target, ensure};
use crate::panics;
use model::TypeName;
use monitor_client::{MonitorEvent, MonitorExit, MonitorLostError, NoDescriptionError, PluginLoadFailure};
use resource_api::frame::encode;
use resource_api::message::{LoadStage, NoticedBy, TypeAvailability};
use resource_api::{
    CallVerdict, Checks, Failure, FromMonitor, Instance, Note, Outcome, ResourceId, TypeDescription, Verb,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::net::UnixStream;

/// Far longer than it takes to reach the end of the input, at which point all requests complete.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The monitor client, with requests in flight.
pub(super) const CLIENT: Target = Target {
    name: "monitor-client",
    description: "the responses of a hostile resource monitor",
    run: |bytes| {
        let sent = decode_messages(&[bytes]);
        let results = runtime().block_on(async {
            tokio::time::timeout(REQUEST_TIMEOUT, CallerResults::after_input(bytes)).await
        });
        let results = results.map_err(|_| "a request never completed".to_owned())?;
        panics::take_recorded().map_or(Ok(()), Err)?;
        results.verify(&sent)
    },
    seeds: || {
        let outcome = Outcome::failed(Failure::Generic, "why").with_output("out\n");
        let answer = |call| FromMonitor::Answer { call, outcome: outcome.clone(), took_us: 8 };
        let types = || FromMonitor::Types { types: vec![TypeAvailability { name: kind(), problem: None }] };
        let described =
            || FromMonitor::Described { kind: kind(), description: None, reason: "why".to_owned() };
        let note = |score| {
            let note = Note::Score { id: id(), node: "n1".to_owned(), score: Some(score) };
            FromMonitor::Note { note }
        };
        let failed = |stage| FromMonitor::LoadFailed {
            library: "/x.so".into(),
            stage,
            problems: vec!["broken".to_owned()],
        };
        let changed = || FromMonitor::Changed {
            id: id(),
            outcome: Outcome::not_running(),
            noticed_by: NoticedBy::Event,
            left_out: 0,
        };
        let sessions = [
            vec![answer(1), answer(2), types(), described()],
            vec![answer(2), answer(2), answer(1), answer(0), answer(u64::MAX)],
            vec![types(), types(), described(), described(), FromMonitor::Pong { nonce: 9 }],
            vec![failed(LoadStage::Startup), answer(1), failed(LoadStage::Startup), changed(), note(0)],
            (0..50).map(note).collect(),
            vec![changed(), note(1), changed(), note(2), note(1), changed()],
        ];
        let bytes = |session: &Vec<FromMonitor>| {
            session.iter().filter_map(|message| encode(message).ok()).flatten().collect()
        };
        sessions.iter().map(bytes).collect()
    },
    dictionary: &[
        "\"call\":1",
        "\"call\":2",
        "\"say\":\"answer\"",
        "\"type\":\"dummy\"",
        "null",
        "\\u001b[2J",
    ],
};

fn id() -> ResourceId {
    ResourceId { group: "g".parse().expect("valid name"), resource: "r".parse().expect("valid name") }
}

fn kind() -> TypeName {
    "dummy".parse().expect("valid name")
}

/// The results that the callers received.
struct CallerResults {
    calls: [Outcome; 2],
    types: Result<Vec<TypeAvailability>, MonitorLostError>,
    described: Result<Result<TypeDescription, NoDescriptionError>, MonitorLostError>,
    events: Vec<MonitorEvent>,
    exit: Arc<MonitorExit>,
}

impl CallerResults {
    /// Starts two calls and two queries, lets the monitor send `input` and exit, and collects the results.
    async fn after_input(input: &[u8]) -> Self {
        let (ours, mut theirs) = UnixStream::pair().expect("create a socket pair");
        let (sender, mut receiver) = monitor_client::event_channel();
        let monitor = monitor_client::fuzzing::monitor(ours, sender);
        let (id, kind) = (id(), kind());
        let checks = Checks::default();
        monitor.open(Instance {
            id: id.clone(),
            kind: kind.clone(),
            parameters: BTreeMap::new(),
            checks,
            reserved: false,
        });
        let send_input = async {
            // The client may disconnect before the end of the input.
            let _ = theirs.write_all(input).await;
            drop(theirs);
        };
        // Polled in order, so the calls get the ids 1 and 2, and all requests are sent before any input arrives.
        let (first, second, types, described, (), end) = tokio::join!(
            biased;
            monitor.call(&id, Verb::Online, REQUEST_TIMEOUT, BTreeMap::new()),
            monitor.call(&id, Verb::IsAlive, REQUEST_TIMEOUT, BTreeMap::new()),
            monitor.types(REQUEST_TIMEOUT),
            monitor.describe(&kind, REQUEST_TIMEOUT),
            send_input,
            monitor.wait_for_exit(),
        );
        let (news, _) = receiver.drain();
        Self { calls: [first, second], types, described, events: news, exit: end }
    }

    /// Checks that each caller received exactly the message in `sent` that was addressed to it.
    fn verify(&self, sent: &[FromMonitor]) -> Result<(), String> {
        for (number, got) in (1..).zip(&self.calls) {
            let answer = sent.iter().find_map(|message| match message {
                FromMonitor::Answer { call, outcome, .. } if *call == number => Some(outcome),
                _ => None,
            });
            let crashed = got.verdict == CallVerdict::Failed { failure: Failure::Crashed };
            ensure(answer.map_or(crashed, |answer| answer == got), "a call received the wrong response")?;
        }
        let types = sent.iter().find_map(|message| match message {
            FromMonitor::Types { types } => Some(types),
            _ => None,
        });
        ensure(types == self.types.as_ref().ok(), "the list of types differs")?;
        let described = sent.iter().find_map(|message| match message {
            FromMonitor::Described { kind: named, description, reason } if *named == kind() => {
                Some(description.clone().ok_or_else(|| NoDescriptionError(reason.clone())))
            }
            _ => None,
        });
        ensure(described.as_ref() == self.described.as_ref().ok(), "the type description differs")?;
        let news = expected_events(sent);
        ensure(news == self.events, "the monitor events differ")?;
        let not_loaded = sent.iter().rev().find_map(|message| match message {
            FromMonitor::LoadFailed { library, stage, problems } => Some(PluginLoadFailure {
                library: library.clone(),
                stage: *stage,
                problems: problems.clone(),
            }),
            _ => None,
        });
        ensure(not_loaded == self.exit.load_failure, "the plug-in load failure differs")?;
        let exit_reason = &self.exit.reason;
        ensure(
            exit_reason.chars().count() < 300 && !exit_reason.chars().any(char::is_control),
            &format!("the exit reason is too long or has control characters: {exit_reason:?}"),
        )
    }
}

/// The events that a receiver gets if it reads only at the end: the latest for each key, in order of arrival.
fn expected_events(sent: &[FromMonitor]) -> Vec<MonitorEvent> {
    let mut events: Vec<MonitorEvent> = Vec::new();
    for message in sent {
        match message.clone() {
            FromMonitor::Changed { id: of, outcome, noticed_by, left_out } if of == id() => {
                let before = events.iter().position(|known| matches!(known, MonitorEvent::Changed { .. }));
                let before = match before.map(|at| events.remove(at)) {
                    Some(MonitorEvent::Changed { left_out, .. }) => left_out.saturating_add(1),
                    _ => 0,
                };
                let left_out = left_out.saturating_add(before);
                events.push(MonitorEvent::Changed { id: of, outcome, noticed_by, left_out });
            }
            FromMonitor::Note { note } if !note.is_too_long() => {
                events
                    .retain(|known| !matches!(known, MonitorEvent::Note(known) if known.key() == note.key()));
                events.push(MonitorEvent::Note(note));
            }
            FromMonitor::Replication { id: of, message } if of == id() => {
                let kind = message.kind();
                events.retain(
                    |known| !matches!(known, MonitorEvent::Replication(_, known) if known.kind() == kind),
                );
                events.push(MonitorEvent::Replication(of, message));
            }
            FromMonitor::NetworkRepaired { id: of } if of == id() => {
                events.retain(|known| !matches!(known, MonitorEvent::NetworkRepaired(_)));
                events.push(MonitorEvent::NetworkRepaired(of));
            }
            FromMonitor::PastOutage { outage } if outage.id == id() => {
                events.retain(|known| !matches!(known, MonitorEvent::PastOutage(_)));
                events.push(MonitorEvent::PastOutage(outage));
            }
            FromMonitor::DuplicateAddress { found } if found.id == id() => {
                events.retain(|known| !matches!(known, MonitorEvent::DuplicateAddress(_)));
                events.push(MonitorEvent::DuplicateAddress(found));
            }
            _ => {}
        }
    }
    events
}
