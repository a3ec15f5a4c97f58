//! Looks up the images of the containers that this node may run, and raises alarms for nodes with the wrong images.
//!
//! The results reach the database with the node's capabilities (`gates`). `execution::images` compares them.

use crate::node::Node;
use api::Alarm;
use execution::images::{containers_of_node, image_verdicts};
use model::stored::{ClusterState, ImageRecord, NodeRecord};
use node_data::clock;
use process::{Job, Termination};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which the configuration is checked for new images.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// All images are looked up again after this many polls. A lookup takes about 50 ms of CPU time.
const POLLS_PER_LOOKUP: u32 = 10;

/// Podman waits for the lock of its storage, which a concurrent `podman load` can hold for a long time.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);

const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The maximum length of an error in the database, in characters.
const ERROR_CHARS_MAX: usize = 200;

/// Keeps the images in this node's capabilities current. Never returns.
pub async fn watch_images(node: Arc<Node>) {
    let mut reported = BTreeSet::new();
    let mut known: Option<BTreeMap<String, ImageRecord>> = None;
    for poll in (0..POLLS_PER_LOOKUP).cycle() {
        let state = node.state();
        if let Some(member) = node.id().and_then(|id| state.nodes.get(&id)) {
            let cached = known.take().filter(|_| poll > 0).unwrap_or_default();
            let images = look_up_all(&state, member, cached).await;
            node.running.lock().gates.set_images(images.clone());
            known = Some(images);
            reported = log_new_problems(&node, &reported);
        }
        clock::next_tick(POLL_INTERVAL).await;
    }
}

/// Looks up the images that are not in `cached`. Without Podman there are none, and the type is reported as unusable.
async fn look_up_all(
    state: &ClusterState,
    member: &NodeRecord,
    mut cached: BTreeMap<String, ImageRecord>,
) -> BTreeMap<String, ImageRecord> {
    let names: BTreeSet<&str> =
        containers_of_node(state, member).filter_map(|(_, resource)| resource.container_image()).collect();
    cached.retain(|name, _| names.contains(name.as_str()));
    for name in names {
        if !cached.contains_key(name)
            && let Ok(Some(podman)) = scheduling::run_at_normal_priority(find_podman).await
        {
            cached.insert(name.to_owned(), look_up(&podman, name).await);
        }
    }
    cached
}

fn find_podman() -> Option<PathBuf> {
    SEARCH_PATH.split(':').map(|dir| Path::new(dir).join("podman")).find(|path| path.is_file())
}

async fn look_up(podman: &Path, image: &str) -> ImageRecord {
    let job = Job { separate_stderr: true, ..Job::new(podman) }.env("PATH", SEARCH_PATH);
    let job = ["image", "inspect", "--format={{.Id}}", "--", image].into_iter().fold(job, Job::arg);
    match process::run(&job, LOOKUP_TIMEOUT).await {
        Ok(result) => parse_lookup(result.termination, &result.output, &result.errors),
        Err(error) => ImageRecord::Unreadable(error.to_string()),
    }
}

fn parse_lookup(termination: Termination, output: &str, errors: &str) -> ImageRecord {
    let id = output.trim();
    let is_id = id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    match termination {
        Termination::Exited(0) if is_id => ImageRecord::Id(id.to_owned()),
        Termination::Exited(_) if errors.contains("image not known") => ImageRecord::Missing,
        Termination::TimedOut => ImageRecord::Unreadable("Podman did not respond".to_owned()),
        _ => {
            let last_line = errors.trim().lines().next_back().unwrap_or("Podman printed no image ID");
            ImageRecord::Unreadable(last_line.chars().take(ERROR_CHARS_MAX).collect())
        }
    }
}

/// Logs an event for each problem of this node that is not in `reported`. Returns the current problems.
fn log_new_problems(node: &Node, reported: &BTreeSet<(String, String)>) -> BTreeSet<(String, String)> {
    let state = node.state();
    let member = node.id().and_then(|id| state.nodes.get(&id));
    let verdicts = member.map(|member| image_verdicts(&state, member)).unwrap_or_default();
    let problems: BTreeSet<_> = verdicts.into_iter().map(|(path, verdict)| (path, verdict.reason)).collect();
    for (resource, problem) in problems.difference(reported).cloned() {
        node.log.raise(events::ImageNotReady { resource, problem });
    }
    problems
}

/// One alarm for each container for which a node lacks the right image.
#[must_use]
pub fn image_alarms(state: &ClusterState, member: &NodeRecord) -> Vec<Alarm> {
    let alarms = image_verdicts(state, member).into_iter().map(|(path, verdict)| Alarm {
        event: events::ImageNotReady::ENTRY.id,
        node: member.name.to_string(),
        text: format!("not ready for {path}: {}", verdict.reason),
    });
    alarms.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_image_is_distinguished_from_a_failure_of_podman() {
        let id = "0f".repeat(32);
        assert_eq!(
            parse_lookup(Termination::Exited(0), &format!("{id}\n"), "a warning"),
            ImageRecord::Id(id)
        );
        let missing = "Error: inspecting object: localhost/a:1: image not known\n";
        assert_eq!(parse_lookup(Termination::Exited(125), "[]\n", missing), ImageRecord::Missing);
        let unreadable = |error: &str| ImageRecord::Unreadable(error.to_owned());
        assert_eq!(parse_lookup(Termination::Exited(125), "", "a\nError: b\n"), unreadable("Error: b"));
        assert_eq!(parse_lookup(Termination::Exited(0), "", ""), unreadable("Podman printed no image ID"));
        assert_eq!(parse_lookup(Termination::TimedOut, "", ""), unreadable("Podman did not respond"));
    }
}
