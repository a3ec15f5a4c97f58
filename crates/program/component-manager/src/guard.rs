//! The guard of package managers on this node: the files that it reads are kept up to date, and what it noted becomes
//! events.
//!
//! The guard never asks this daemon (the crate `package-guard` says why), so nothing here has to be quick.

mod notes;

use crate::Node;
use model::stored::{ClusterState, GuardPolicy, SignerRecord};
use node_data::clock;
use notes::Notes;
use package_guard::folder::Folder;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// Between two looks.
const LOOK: Duration = Duration::from_millis(500);

/// After something could not be written.
const AGAIN: Duration = Duration::from_secs(10);

/// Where apt has its preferences, if this machine has apt and our package is installed.
const HOOKS_OF_APT: &str = "/etc/apt/apt.conf.d/20steadfast";

/// Writes the policy of the guard whenever it changes, and raises events for its notes, for ever.
pub async fn follow(node: Node) {
    let folder = Folder::in_data_dir(node.dir.path());
    let mut notes = Notes::new(folder.clone());
    let (mut written, mut blind): (Option<Option<GuardPolicy>>, bool) = (None, false);
    loop {
        let wanted = policy(&node, &node.state());
        if written.as_ref().is_none_or(|written| !is_same(written.as_ref(), wanted.as_ref())) {
            let (into, what) = (folder.clone(), wanted.clone());
            let done = scheduling::run_ordinary(move || into.set_policy(what.as_ref())).await;
            let problem = match done {
                Ok(Ok(())) => None,
                Ok(Err(error)) => Some(format!("{}: {error}", folder.path().display())),
                Err(error) => Some(error.to_string()),
            };
            match problem {
                None => {
                    if let Some(policy) = &wanted {
                        refresh_pins(policy.clone());
                    }
                    (written, blind) = (Some(wanted), false);
                }
                Some(problem) => {
                    if !std::mem::replace(&mut blind, true) {
                        node.log.raise(events::GuardBlind { problem });
                    }
                    tokio::time::sleep(AGAIN).await;
                    continue;
                }
            }
        }
        let is_written = notes.pass_on(&node.log, node.log.flush()).await;
        tokio::time::sleep(if is_written { LOOK } else { AGAIN }).await;
    }
}

/// The policy that applies to this node; none, if it is no member, or nothing was validated.
fn policy(node: &Node, state: &ClusterState) -> Option<GuardPolicy> {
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

/// Whether two say the same, whenever they were written.
fn is_same(one: Option<&GuardPolicy>, other: Option<&GuardPolicy>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => {
            (&one.cluster, &one.node, &one.baseline, &one.signers)
                == (&other.cluster, &other.node, &other.baseline, &other.signers)
        }
        (one, other) => one.is_none() && other.is_none(),
    }
}

/// Has apt's preferences written anew; asking apt what it knows takes a while.
fn refresh_pins(policy: GuardPolicy) {
    if !Path::new(HOOKS_OF_APT).exists() {
        return;
    }
    scheduling::run_ordinary(move || {
        let Ok(baseline) = policy.baseline.baseline() else { return };
        if let Err(error) = package_guard::pins::refresh(&baseline) {
            tracing::warn!(%error, "apt's preferences were not written");
        }
    });
}
