//! OCF agents: scripted ones that misbehave, and the real ones installed on this machine.

mod hostile;
mod real;
mod scripts;
mod services;

use super::client::{Client, TEST_TIMEOUT, id};
use crate::types::Registry;
use crate::types::ocf::Ocf;
use model::desired::Value;
use resource_api::{
    CallVerdict, Checks, Failure, FromMonitor, Instance, Note, Outcome, ToMonitor, TypeDescription, Verb,
};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A registry with only the agents below this root.
fn registry(ocf_root: &Path, state: &Path) -> Registry {
    let ocf = Ocf::with_paths(ocf_root.to_owned(), state.to_owned(), tools_executable());
    Registry::with_types([]).with_family("ocf", Arc::new(ocf))
}

/// The executable that emulates the Pacemaker tools: this crate's example.
fn tools_executable() -> PathBuf {
    test_support::built_example("monitor")
}

async fn open(daemon: &mut Client, name: &str, kind: &str, parameters: &[(&str, &str)]) {
    let parameters: BTreeMap<_, _> = parameters
        .iter()
        .map(|(name, value)| ((*name).to_owned(), Value::Text((*value).to_owned())))
        .collect();
    let instance = Instance {
        id: id(name),
        kind: kind.parse().unwrap(),
        parameters,
        checks: Checks::default(),
        reserved: false,
    };
    daemon.send(&ToMonitor::Open { instance }).await;
}

/// A call with arguments.
async fn call_with(daemon: &mut Client, name: &str, verb: Verb, arguments: &[(&str, &str)]) -> Outcome {
    let arguments = arguments.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    // An ID that cannot collide with those that the client assigns.
    let (call, deadline_ms) = (u64::MAX, u64::try_from(TEST_TIMEOUT.as_millis()).unwrap());
    daemon.send(&ToMonitor::Call { call, id: id(name), verb, deadline_ms, arguments }).await;
    daemon.wait_for_outcome(call).await
}

async fn describe(daemon: &mut Client, kind: &str) -> Result<TypeDescription, String> {
    let type_name: model::TypeName = kind.parse().unwrap();
    daemon.send(&ToMonitor::Describe { kind: type_name.clone() }).await;
    daemon
        .recv_matching(|message| match message {
            FromMonitor::Described { kind, description, reason } if *kind == type_name => {
                Some(description.clone().ok_or_else(|| reason.clone()))
            }
            _ => None,
        })
        .await
}

/// Waits for the next promotion score that this resource sets.
async fn wait_for_score(daemon: &mut Client, name: &str) -> Option<i64> {
    let resource_id = id(name);
    daemon
        .recv_matching(|message| match message {
            FromMonitor::Note { note: Note::Score { id, score, .. } } if *id == resource_id => Some(*score),
            _ => None,
        })
        .await
}

fn failure(outcome: &Outcome) -> Option<Failure> {
    match outcome.verdict {
        CallVerdict::Failed { failure } => Some(failure),
        _ => None,
    }
}
