//! Runs each `[[check]]`, and publishes its result as an attribute of this node.

use super::{build_job, run_to_success};
use crate::node::Node;
use crate::running::notes;
use model::desired::CheckSpec;
use resource_api::notes::Note;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The interval at which the cluster configuration is checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the configured checks. Never returns.
pub(crate) async fn run(node: Arc<Node>) {
    let (mut running, mut tasks) = (Vec::<CheckSpec>::new(), JoinSet::new());
    loop {
        node_data::clock::next_tick(POLL_INTERVAL).await;
        let state = node.state();
        if state.cluster.is_none() || state.spec.checks == running {
            continue;
        }
        tasks.shutdown().await;
        for removed in running.iter().filter(|old| state.spec.checks.iter().all(|new| new.name != old.name)) {
            publish_result(&node, removed, None);
        }
        running.clone_from(&state.spec.checks);
        for check in &running {
            tasks.spawn(run_check_loop(node.clone(), check.clone()));
        }
    }
}

/// The verdict of a check, which changes only after `fall` or `rise` consecutive contrary results.
#[derive(Default)]
struct Verdict {
    is_good: Option<bool>,
    contrary: u32,
}

impl Verdict {
    /// Records a result. Returns whether the verdict has changed; the first result sets it.
    fn record(&mut self, is_good: bool, needed: u32) -> bool {
        self.contrary = if self.is_good == Some(is_good) { 0 } else { self.contrary + 1 };
        let changes = self.is_good.is_none() || self.contrary >= needed;
        if changes {
            *self = Self { is_good: Some(is_good), contrary: 0 };
        }
        changes
    }
}

async fn run_check_loop(node: Arc<Node>, check: CheckSpec) {
    let (job, mut verdict) = (build_job(&check.command), Verdict::default());
    loop {
        let result = run_to_success(&job, Duration::from_millis(check.timeout_ms)).await;
        let is_first = verdict.is_good.is_none();
        if verdict.record(result.is_ok(), if result.is_ok() { check.rise } else { check.fall }) {
            publish_result(&node, &check, Some(if result.is_ok() { "ok" } else { "failed" }));
            match result {
                Err(error) => {
                    let problem = error.to_string();
                    node.log.raise(events::NodeCheckFailed { check: check.name.to_string(), problem });
                }
                Ok(()) if is_first => {}
                Ok(()) => node.log.raise(events::NodeCheckRecovered { check: check.name.to_string() }),
            }
        }
        tokio::time::sleep(Duration::from_millis(check.interval_ms)).await;
    }
}

fn publish_result(node: &Arc<Node>, check: &CheckSpec, value: Option<&str>) {
    let (name, value) = (check.name.to_string(), value.map(str::to_owned));
    let note =
        Note::Attribute { node: node.name().to_string(), name, value, lasting: false, dampening: None };
    node.monitors.apply_note(&note);
    notes::broadcast_note(node, &note);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_consecutive_results_change_verdict() {
        let mut verdict = Verdict::default();
        let changes =
            [true, false, true, false, false, false, true, true].map(|result| verdict.record(result, 2));
        assert_eq!(changes, [true, false, false, false, true, false, false, true]);
    }
}
