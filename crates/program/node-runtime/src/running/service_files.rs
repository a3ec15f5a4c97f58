//! Describes the files that this node's services use, and adds them to their footprints. That reads files and the
//! package database, so it is separate from the observer, whose rounds must be short.

use super::file_inspection::{FileCache, FilePass, find_named_paths};
use super::linked_paths::LinkedPaths;
use super::{LocalResources, footprints};
use crate::tasks::off_thread;
use execution::observation::files::{FileContent, FootprintGap, UsedFile};
use execution::observation::network::{find_named_backends, select_backends};
use execution::observation::{ServiceFootprint, footprint_version};
use model::Timestamp;
use model::stored::ClusterState;
use node_data::clock;
use resource_api::ResourceId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The interval at which new files are described.
const POLL_INTERVAL: Duration = Duration::from_secs(4);

/// The interval at which the known files are checked for changes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(20);

/// The findings of the observer about one run of a service.
#[derive(Debug)]
pub(super) struct ServiceUsage {
    /// The version of the footprint.
    pub(super) version: u64,
    pub(super) started_at: Option<Timestamp>,
    pub(super) user: Option<ServiceUser>,
    pub(super) paths: BTreeSet<PathBuf>,
    pub(super) backends: BTreeSet<SocketAddr>,
    pub(super) command_lines: Arc<str>,
    pub(super) gap: Option<FootprintGap>,
}

/// The user of a service's unprivileged processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ServiceUser {
    pub(super) id: u32,
    /// Whether another of its processes runs as root. That is the one which reads the configuration.
    pub(super) has_root_parent: bool,
}

type UsageByResource = BTreeMap<ResourceId, Arc<ServiceUsage>>;

/// Never returns.
pub(crate) async fn describe_files_periodically(running: Arc<LocalResources>) {
    let (mut cache, mut links) = (FileCache::default(), LinkedPaths::default());
    let (mut described, mut next_refresh) = (Arc::default(), clock::moment());
    loop {
        clock::next_tick(POLL_INTERVAL).await;
        let usage = running.footprints.usage.lock().clone();
        let is_due = !Arc::ptr_eq(&usage, &described) || !usage.is_empty() && next_refresh <= clock::moment();
        let Some(state) = running.node.runtime_state().ok().filter(|_| is_due) else { continue };
        // While a package manager runs, a file and the version of its package do not match.
        if off_thread(|| packages::lock::find_holder(Path::new("/")).is_some()).await {
            continue;
        }
        (described, next_refresh) = (usage.clone(), clock::moment().plus(REFRESH_INTERVAL));
        let (known, mut changes);
        known = running.footprints.snapshot();
        (cache, links, changes) = off_thread(move || {
            let changes =
                describe_changes(FilePass::new(&mut cache, &state), &mut links, &state, &usage, &known);
            (cache, links, changes)
        })
        .await;
        // A service may have stopped meanwhile, and its next owner may have sent its own footprint.
        let current = running.footprints.usage.lock().clone();
        changes.retain(|(id, version, _)| current.get(id).is_some_and(|usage| usage.version == *version));
        footprints::amend_footprints(&running, changes, |footprint, new| {
            *footprint = ServiceFootprint { listeners: std::mem::take(&mut footprint.listeners), ..new };
        });
    }
}

/// The footprints that differ from the known ones, with their versions.
fn describe_changes(
    mut pass: FilePass<'_>,
    links: &mut LinkedPaths,
    state: &ClusterState,
    usage: &UsageByResource,
    known: &footprints::Snapshot,
) -> Vec<(ResourceId, u64, ServiceFootprint)> {
    let package_gap = pass.look_up_packages(usage.values().flat_map(|it| &it.paths)).err().map(|error| {
        tracing::warn!(%error, "cannot find the packages of the files that services use");
        FootprintGap::PackageDatabase
    });
    let arguments = usage.values().flat_map(|it| find_named_paths(&it.command_lines));
    links.update(&mut pass, usage.values().flat_map(|it| &it.paths), arguments.collect());
    let mut user_names = BTreeMap::new();
    let mut changes = Vec::new();
    for (id, usage) in usage {
        let user = usage.user.and_then(|ServiceUser { id: uid, .. }| {
            user_names.entry(uid).or_insert_with(|| process::find_local_user_name(uid)).clone()
        });
        let listeners = known.get(id).map(|it| it.listeners.clone()).unwrap_or_default();
        let gap = usage.gap.or(package_gap);
        let footprint = ServiceFootprint { listeners, gap, ..describe_usage(&mut pass, links, usage, user) };
        if known.get(id).map(Arc::as_ref) != Some(&footprint)
            && footprint_version(state, id) == Some(usage.version)
        {
            changes.push((id.clone(), usage.version, footprint));
        }
    }
    changes
}

fn describe_usage(
    pass: &mut FilePass<'_>,
    links: &LinkedPaths,
    usage: &ServiceUsage,
    user: Option<String>,
) -> ServiceFootprint {
    let (mut files, mut named) = (BTreeMap::new(), find_named_backends(&usage.command_lines));
    for path in usage.paths.iter().map(|path| links.to_named_path(path)) {
        // A file that cannot be examined here is not required of the standbys.
        let Ok(Some(facts)) = pass.inspect_file(path) else { continue };
        let is_configuration = path.starts_with("/etc");
        if facts.is_dir && !is_configuration {
            continue;
        }
        // A trust store has packaged certificates, and `component diff` compares the other packaged files.
        let content = match is_configuration || facts.package.is_none() {
            true => pass.read_content(path).unwrap_or_default(),
            false => Arc::default(),
        };
        named.extend(&content.backends);
        let is_read_by_root = is_configuration && usage.user.is_some_and(|user| user.has_root_parent);
        let is_readable = !is_read_by_root && pass.is_readable(path, user.as_deref());
        let content = content.compared.clone().unwrap_or(FileContent::Other);
        files.insert(path.to_owned(), UsedFile { content, package: facts.package, is_readable });
    }
    let backends = &usage.backends | &select_backends(named.into_iter());
    let ServiceUsage { version, started_at, .. } = *usage;
    ServiceFootprint { version, started_at, user, files, backends, ..ServiceFootprint::default() }
}
