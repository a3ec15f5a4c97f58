//! Supports the package manager guard on this node: keeps its policy files up to date, and turns its notes into events.
//!
//! The guard never queries the daemon (see the crate `package-guard` for the reason), so nothing here is time-critical.

mod notes;

use crate::Node;
use model::stored::{ClusterState, GuardPolicy, SignerRecord};
use node_data::clock;
use notes::NoteForwarder;
use package_guard::guard_dir::GuardDir;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// The interval between checks for policy changes and new notes.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The delay after a failed write.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(10);

/// The apt hook configuration. It exists if this machine has apt and the Steadfast package is installed.
const APT_HOOKS_PATH: &str = "/etc/apt/apt.conf.d/20steadfast";

/// Writes the guard policy whenever it changes, and raises events for the guard's notes. Never returns.
pub async fn sync_guard(node: Node) {
    let dir = GuardDir::in_data_dir(node.dir.path());
    let mut notes = NoteForwarder::new(dir.clone());
    let (mut written, mut write_failed): (Option<Option<GuardPolicy>>, bool) = (None, false);
    loop {
        // The policy stays in force while the database is not open, as at a start or after a disk failure.
        let known = match node.state() {
            Ok(state) => Some(current_policy(&node, &state)),
            Err(_) if node.is_evicted() => Some(None),
            Err(_) => None,
        };
        if let Some(desired) = known
            && written.as_ref().is_none_or(|written| !is_same_policy(written.as_ref(), desired.as_ref()))
        {
            let (into, what) = (dir.clone(), desired.clone());
            let done = scheduling::run_at_normal_priority(move || into.set_policy(what.as_ref())).await;
            let problem = match done {
                Ok(Ok(())) => None,
                Ok(Err(error)) => Some(format!("{}: {error}", dir.path().display())),
                Err(error) => Some(error.to_string()),
            };
            match problem {
                None => {
                    if let Some(policy) = &desired {
                        refresh_pins(policy.clone());
                    }
                    (written, write_failed) = (Some(desired), false);
                }
                Some(problem) => {
                    if !std::mem::replace(&mut write_failed, true) {
                        node.log.raise(events::GuardBlind { problem });
                    }
                    tokio::time::sleep(WRITE_RETRY_DELAY).await;
                    continue;
                }
            }
        }
        let is_written = notes.forward(&node.log, node.log.flush()).await;
        if is_written {
            clock::next_tick(POLL_INTERVAL).await;
        } else {
            tokio::time::sleep(WRITE_RETRY_DELAY).await;
        }
    }
}

/// Returns the policy for this node; `None` if the node is not a member or has no valid baseline.
fn current_policy(node: &Node, state: &ClusterState) -> Option<GuardPolicy> {
    let cluster = state.cluster.as_ref()?.name.clone();
    let baseline = state.baseline_of(node.id()?)?;
    baselines::signature::verify(baseline, &state.signers).ok()?;
    let public = |(name, record): (&String, &SignerRecord)| {
        (name.clone(), SignerRecord { private_key: None, ..record.clone() })
    };
    let signers: BTreeMap<String, SignerRecord> = state.signers.iter().map(public).collect();
    Some(GuardPolicy {
        cluster,
        node: node.name().clone(),
        baseline: (**baseline).clone(),
        signers,
        written: clock::wall(),
    })
}

/// Whether two policies are equal apart from their timestamps.
fn is_same_policy(first: Option<&GuardPolicy>, other: Option<&GuardPolicy>) -> bool {
    match (first, other) {
        (Some(first), Some(other)) => {
            (&first.cluster, &first.node, &first.baseline, &first.signers)
                == (&other.cluster, &other.node, &other.baseline, &other.signers)
        }
        (first, other) => first.is_none() && other.is_none(),
    }
}

/// Rewrites apt's preferences in the background, because querying apt is slow.
fn refresh_pins(policy: GuardPolicy) {
    if !Path::new(APT_HOOKS_PATH).exists() {
        return;
    }
    scheduling::run_at_normal_priority(move || {
        let Ok(baseline) = policy.baseline.baseline() else { return };
        if let Err(error) = package_guard::pins::refresh(&baseline) {
            tracing::warn!(%error, "could not write the apt preferences");
        }
    });
}
