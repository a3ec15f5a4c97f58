//! Looks up the images of the containers that this node may run, and raises alarms for nodes with the wrong images.
//!
//! The results reach the database with the node's capabilities (`gates`). `execution::images` compares them.

use super::LocalResources;
use crate::member::LocalMember;
use crate::used_types::UsedTypes;
use api::Alarm;
use execution::images::{containers_of_node, image_verdicts, reference_containers, replaced_images};
use model::stored::{ClusterState, ImageRecord, NodeRecord, StartedImage};
use node_data::clock;
use process::{Job, RunResult, SEARCH_PATH, SpawnError, Termination};
use resource_api::drill::ImageStore;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The interval at which the configuration and Podman's image index are checked for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The age at which results are discarded although the index is unchanged, to cover additional image stores. Running
/// Podman more often would fill the journal, because it mounts its storage each time.
const RESULT_AGE_MAX: Duration = Duration::from_secs(600);

/// The same age if the location of the index is unknown, or Podman has failed.
const UNCERTAIN_RESULT_AGE_MAX: Duration = Duration::from_secs(10);

/// Podman waits for the lock of its storage, which a concurrent `podman load` can hold for a long time.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);

/// How often the containers are listed after their index has changed. Podman adds one to its database a little later.
const LISTS_PER_CHANGE: u32 = 3;

/// While a container starts from a new image, the previous one is still the reference.
const POLLS_BEFORE_EVENT: u32 = 5;

/// The maximum length of an error in the database, in characters.
const ERROR_CHARS_MAX: usize = 200;

/// Keeps the images in this node's capabilities current. Never returns.
pub async fn watch_images(running: Arc<LocalResources>) {
    let node = &running.node;
    let (mut problems, mut started) = (BTreeMap::new(), BTreeMap::new());
    let (mut cache, mut types) = (ImageCache::default(), UsedTypes::default());
    loop {
        let Ok(state) = node.state() else {
            clock::next_tick(POLL_INTERVAL).await;
            continue;
        };
        let member = node.id().and_then(|id| state.nodes.get(&id));
        if member.is_some() && !types.get(&state.spec).any(|kind| kind.facts().container.is_some()) {
            (cache, problems, started) = Default::default();
            running.lock().gates.set_images(BTreeMap::new(), BTreeMap::new());
        } else if let Some(member) = member {
            let containers = containers_of_node(&state, member);
            let names = containers.filter_map(|(_, resource)| resource.container_image()).map(str::to_owned);
            let names: BTreeSet<String> = names.collect();
            cache.refresh(names).await;
            // The image of a container that has stopped remains the reference until another node owns its group.
            let own = reference_containers(&state, member);
            started.extend(cache.containers.iter().cloned());
            started.retain(|container, _| own.contains(container));
            running.image_store.send_replace(cache.store.clone());
            running.lock().gates.set_images(cache.images.clone(), started.clone());
            problems = log_new_problems(node, &state, &problems);
        }
        clock::next_tick(POLL_INTERVAL).await;
    }
}

/// The results of the lookups, which stay valid while Podman's image index is unchanged.
#[derive(Default)]
struct ImageCache {
    images: BTreeMap<String, ImageRecord>,
    /// The containers of the cluster that exist on this node.
    containers: Vec<(String, StartedImage)>,
    store: Option<ImageStore>,
    /// The modification times of the indexes of images and containers before the lookups.
    modified: [Option<SystemTime>; 2],
    lists_due: u32,
    /// The number of polls since the results were discarded.
    polls: u32,
}

impl ImageCache {
    /// Updates the results for `names`. Without Podman there are none, and the type is reported as unusable.
    async fn refresh(&mut self, names: BTreeSet<String>) {
        self.images.retain(|name, _| names.contains(name));
        if names.is_empty() {
            return;
        }
        let Ok(Some(podman)) = scheduling::run_at_normal_priority(find_podman).await else { return };
        let has_failed = self.images.values().any(|image| matches!(image, ImageRecord::Unreadable(_)));
        let age_max =
            if has_failed || self.store.is_none() { UNCERTAIN_RESULT_AGE_MAX } else { RESULT_AGE_MAX };
        self.polls += 1;
        if self.images.is_empty() || POLL_INTERVAL * self.polls >= age_max {
            (self.store, self.polls) = (find_store(&podman).await, 0);
            self.images.clear();
        }
        // Newer versions of Podman list `--rm` containers in a second file, so the directory of both is watched.
        let indexes = self
            .store
            .as_ref()
            .map(|store| [store.image_index(), store.container_index().with_file_name("")]);
        let modified = scheduling::run_at_normal_priority(move || {
            indexes.map(|paths| paths.map(|path| path.metadata().ok()?.modified().ok()))
        });
        let modified = modified.await.ok().flatten().unwrap_or_default();
        let previous = std::mem::replace(&mut self.modified, modified);
        if previous[0] != modified[0] {
            self.images.clear();
        }
        if previous[1] != modified[1] {
            self.lists_due = LISTS_PER_CHANGE;
        }
        if self.images.is_empty() || self.lists_due > 0 {
            self.lists_due = self.lists_due.saturating_sub(1);
            self.containers = list_containers(&podman).await;
        }
        for name in names {
            if let Entry::Vacant(entry) = self.images.entry(name) {
                let found = look_up(&podman, entry.key()).await;
                entry.insert(found);
            }
        }
    }
}

fn find_podman() -> Option<PathBuf> {
    SEARCH_PATH.split(':').map(|dir| Path::new(dir).join("podman")).find(|path| path.is_file())
}

async fn run_podman(podman: &Path, args: &[&str]) -> Result<RunResult, SpawnError> {
    let job = Job { separate_stderr: true, ..Job::new(podman) }.env("PATH", SEARCH_PATH);
    let job = args.iter().fold(job, Job::arg);
    process::run(&job, LOOKUP_TIMEOUT).await
}

async fn find_store(podman: &Path) -> Option<ImageStore> {
    let format = "--format={{.Store.GraphDriverName}} {{.Store.GraphRoot}}";
    let result = run_podman(podman, &["info", format]).await.ok()?;
    let (driver, root) = result.output.trim().split_once(' ')?;
    (result.termination == Termination::Exited(0))
        .then(|| ImageStore { driver: driver.into(), root: root.into() })
}

async fn list_containers(podman: &Path) -> Vec<(String, StartedImage)> {
    let format = "--format={{.Names}} {{.Image}} {{.ImageID}}";
    let result =
        run_podman(podman, &["ps", "--all", "--no-trunc", "--filter=name=^steadfast-", format]).await;
    let parse = |line: &str| {
        let [container, name, id] = line.split(' ').collect::<Vec<_>>().try_into().ok()?;
        let id = id.trim_start_matches("sha256:").to_owned();
        Some((container.to_owned(), StartedImage { name: name.to_owned(), id }))
    };
    result.iter().flat_map(|result| result.output.lines()).filter_map(parse).collect()
}

async fn look_up(podman: &Path, image: &str) -> ImageRecord {
    match run_podman(podman, &["image", "inspect", "--format={{.Id}}", "--", image]).await {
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

/// The number of polls for which each problem has existed, by `GROUP/RESOURCE` and reason.
type ProblemAges = BTreeMap<(String, String), u32>;

/// Logs an event for each problem of this node that has now lasted long enough. Returns the current problems.
fn log_new_problems(
    node: &LocalMember,
    state: &model::stored::ClusterState,
    previous: &ProblemAges,
) -> ProblemAges {
    let member = node.id().and_then(|id| state.nodes.get(&id));
    let with_age = |key: (String, String)| {
        let age = previous.get(&key).map_or(1, |age| age.saturating_add(1));
        if age == POLLS_BEFORE_EVENT {
            let (resource, problem) = key.clone();
            node.log.raise(events::ImageNotReady { resource, problem });
        }
        (key, age)
    };
    member.into_iter().flat_map(|member| image_problems(state, member)).map(with_age).collect()
}

/// Each as `GROUP/RESOURCE` and the reason.
fn image_problems<'s>(
    state: &'s ClusterState,
    member: &'s NodeRecord,
) -> impl Iterator<Item = (String, String)> {
    let replaced = replaced_images(state, member)
        .map(|it| (format!("{}/{}", it.group.name, it.resource.name), it.reason));
    image_verdicts(state, member).into_iter().map(|(path, verdict)| (path, verdict.reason)).chain(replaced)
}

/// One alarm for each container for which a node lacks the right image.
pub fn image_alarms(state: &ClusterState, member: &NodeRecord) -> Vec<Alarm> {
    let alarms = image_problems(state, member).map(|(path, reason)| Alarm {
        event: events::ImageNotReady::ENTRY.id,
        node: member.name.to_string(),
        text: format!("not ready for {path}: {reason}"),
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
