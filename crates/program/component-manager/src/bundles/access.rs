//! Queries the nodes for the access of the files that a bundle replaces, and applies the result to its contents.

use super::conflict;
use crate::rollouts::open_store;
use crate::{Node, RequestError, peer_endpoints};
use baselines::bundle::Contents;
use bundle::access::{self, AccessByPath, AccessError, FileAccess};
use bundle::manifest::Manifest;
use model::stored::{Baseline, SignedBundle};
use model::{AbsolutePath, NodeName};
use std::collections::BTreeMap;
use std::time::Duration;

/// The first protocol version that serves [`peer_endpoints::FILE_ACCESS`].
const FIRST_PROTOCOL: u32 = 4;

/// The time that a node has to read the metadata of up to 10,000 files.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the access of those paths that are files on this node.
///
/// # Errors
/// The task that reads them did not finish.
pub async fn existing_access(paths: Vec<AbsolutePath>) -> Result<AccessByPath, RequestError> {
    let found = scheduling::run_at_normal_priority(move || access::read_existing(paths)).await;
    found.map_err(|error| conflict(format!("internal error: {error}")))
}

/// Determines the access of the regular files of a bundle whose contents are in the local file store.
pub(super) async fn resolve(
    node: &Node,
    signed: &SignedBundle,
    before: Baseline,
) -> Result<AccessByPath, RequestError> {
    let rejected = |error: &dyn std::fmt::Display| conflict(format!("the bundle was rejected: {error}"));
    let manifest = Manifest::parse(signed).map_err(|error| rejected(&error))?;
    let nodes = query_nodes(node, manifest.bundle.files.keys().cloned().collect()).await?;
    let here = node.clone();
    let resolved = scheduling::run_at_normal_priority(move || {
        access::resolve(&manifest, &nodes, &before.components, &open_store(&here)?)
    });
    let resolved = resolved.await.map_err(|error| conflict(format!("internal error: {error}")))?;
    resolved.map_err(|error| match &error {
        AccessError::NodesDiffer { path, .. } => rejected(&error).next(format!(
            "make them equal with `chown` and `chmod`, or set `uid`, `gid` and `mode` in [access.\"{path}\"] of \
             bundle.toml and build the bundle again"
        )),
        AccessError::Store(_) => rejected(&error).next("steadfast bundle install FILE"),
    })
}

/// Queries this node, and the others that are up and support the request.
async fn query_nodes(
    node: &Node,
    paths: Vec<AbsolutePath>,
) -> Result<BTreeMap<NodeName, AccessByPath>, RequestError> {
    let (state, paths) = (node.state()?, &paths);
    let others = state.nodes.iter().filter(|(id, record)| {
        Some(**id) != node.id() && node.is_up(**id) && record.protocol.max >= FIRST_PROTOCOL
    });
    let requests = others.map(|(id, record)| async move {
        let found = node.call(*id, peer_endpoints::FILE_ACCESS, paths, REQUEST_TIMEOUT).await;
        found.map(|found| (record.name.clone(), found)).map_err(|error| {
            conflict(format!("cannot read the owners and modes of the files on {}: {error}", record.name))
                .next("steadfast node list")
        })
    });
    let requests: Vec<_> = requests.collect();
    let mut nodes: BTreeMap<_, _> = futures::future::try_join_all(requests).await?.into_iter().collect();
    nodes.insert(node.name().clone(), existing_access(paths.clone()).await?);
    Ok(nodes)
}

/// Replaces the access that the manifest lists with the resolved one.
pub(super) fn apply(resolved: &AccessByPath, contents: &mut Contents) {
    for (path, file) in &mut contents.files {
        if let Some(&FileAccess { mode, uid, gid }) = resolved.get(path) {
            (file.component.mode, file.component.uid, file.component.gid) = (mode, uid, gid);
        }
    }
}

/// Adds the resolved access to the description of each new or replaced file.
pub(super) fn describe(resolved: &AccessByPath, changes: &mut [api::ComponentChange]) {
    for change in changes.iter_mut().filter(|change| change.direction != api::ChangeDirection::Permissions) {
        if let Some(access) = change.path.parse::<AbsolutePath>().ok().and_then(|path| resolved.get(&path)) {
            change.to = format!("{}, {access}", change.to);
        }
    }
}
