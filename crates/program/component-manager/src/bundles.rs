//! Receives bundles, checks them against the current baseline, and starts their rollout.
//!
//! ```text
//!   upload --> verify signatures --> check applicability --> local file store --> draft of the next baseline
//!                                                                   |
//!                                                   other nodes fetch the contents by hash (crate::rollouts)
//! ```
//!
//! Problems that the manifest reveals reject a bundle before any content is stored. Every rejection happens before any
//! node is modified.

mod access;

pub use access::existing_access;
pub use bundle::access::AccessByPath;

use crate::components::{changed_components, check_signed_with, signed_baseline, signed_text, valid_signers};
use crate::rollouts::{self, Provision, check_package_managers, open_store, provide};
use crate::{Node, RequestError, peer_endpoints};
use api::{BundleInfo, BundleInstall, RolloutRequest, RolloutStarted, SignatureInfo, SignedText};
use baselines::bundle::Contents;
use baselines::capture::Provenance;
use baselines::signature::BundleVerifyError;
use bundle::{BundleError, read};
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use model::stored::{
    Actor, Baseline, BaselineSignature, Bundle, BundledPackage, Content, PackageScheme, RolloutPurpose,
    SignedBundle,
};
use model::{AbsolutePath, ContentHash, NodeName};
use node_data::{clock, disk_space};
use packages::{Packages, System};
use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, channel};

/// The disk space that must remain free after a bundle is stored, in bytes.
const RESERVED_FREE_BYTES: u64 = 4 * disk_space::NEARLY_FULL_BYTES;

/// The time that another node has to fetch the contents of a bundle.
const PROVIDE_TIMEOUT: Duration = Duration::from_secs(600);

fn conflict(text: impl Into<String>) -> RequestError {
    RequestError::conflict(text)
}

/// Returns the current baseline, or a conflict if none exists.
fn current_baseline(node: &Node) -> Result<Baseline, RequestError> {
    let state = node.state()?;
    let last = state.baselines.last().and_then(|signed| signed.baseline().ok());
    last.ok_or_else(|| {
        conflict("cannot install a bundle before a baseline has been captured")
            .next("steadfast baseline capture")
    })
}

/// A blocking reader for a request body that arrives through a channel.
struct BodyReader {
    chunks: Receiver<io::Result<Bytes>>,
    chunk: Bytes,
}

impl Read for BodyReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            match self.chunks.blocking_recv() {
                None => return Ok(0),
                Some(piece) => self.chunk = piece?,
            }
        }
        let length = self.chunk.len().min(into.len());
        into[..length].copy_from_slice(&self.chunk.split_to(length));
        Ok(length)
    }
}

/// Stores an uploaded bundle, and returns a draft of the baseline that would result from it.
///
/// # Errors
/// The bundle is invalid, is not signed by a valid signer, or cannot be installed on this cluster.
pub async fn receive_bundle(
    node: &Node,
    actor: &Actor,
    body: impl Stream<Item = io::Result<Bytes>> + Unpin,
) -> Result<BundleInfo, RequestError> {
    let mut taken = store_upload(node, body).await?;
    let schemes: BTreeSet<PackageScheme> = package_schemes(&taken.bundle).collect();
    if !schemes.is_empty() {
        provision_all_nodes(node, &Provision { schemes, ..Provision::default() }).await?;
    }
    let before = current_baseline(node)?;
    let maker = Provenance {
        // After a restore, the current baseline still has the ID of the old cluster.
        cluster: node.state()?.cluster.as_ref().map_or(before.cluster, |cluster| cluster.id),
        made: clock::wall(),
        by: actor.to_string(),
        reason: None,
        expires: None,
    };
    let resolved = access::resolve(node, &taken.signed, before.clone()).await?;
    access::apply(&resolved, &mut taken.contents);
    let next = target_baseline(&before, &taken, maker)?;
    let StoredBundle { signed, bundle, signers, .. } = taken;
    let signature =
        |entry: BaselineSignature| SignatureInfo { signer: entry.signer, signature: entry.signature };
    let packages = bundle.packages.iter().map(|bundled| &bundled.package);
    Ok(BundleInfo {
        name: bundle.name,
        version: bundle.version,
        reason: bundle.reason,
        files: bundle.files.len() as u64,
        packages: packages.map(|package| format!("{} {}", package.name, package.version)).collect(),
        signers: signers.into_iter().collect(),
        signed: SignedText {
            text: signed.text,
            signatures: signed.signatures.into_iter().map(signature).collect(),
        },
        draft: draft(&*node.state()?, &before, &next, &resolved),
    })
}

/// Describes the baseline that results from a bundle, and the signatures that it requires.
fn draft(
    state: &model::stored::ClusterState,
    before: &Baseline,
    next: &Baseline,
    resolved: &AccessByPath,
) -> api::BaselineDraft {
    let may_sign = valid_signers(state, clock::wall());
    let needed = baselines::change::required_approval(Some(before), next, may_sign.len(), next.made);
    let mut changes = changed_components(&before.components, &next.components);
    access::describe(resolved, &mut changes);
    api::BaselineDraft {
        generation: next.generation.0,
        needless: false,
        text: signed_text(next),
        changes,
        lowered: needed.lowered,
        signers_needed: needed.signers as u64,
        signers: may_sign.into_keys().collect(),
    }
}

/// Streams a request body to [`store_bundle`], which runs on another thread.
async fn store_upload(
    node: &Node,
    mut body: impl Stream<Item = io::Result<Bytes>> + Unpin,
) -> Result<StoredBundle, RequestError> {
    let (sender, receiver) = channel(4);
    let here = node.clone();
    let taken = scheduling::run_at_normal_priority(move || {
        store_bundle(&here, BodyReader { chunks: receiver, chunk: Bytes::new() })
    });
    let mut is_receiving = true;
    // Clients read the response only after sending the whole body, so a rejected bundle is drained and discarded.
    while let Some(piece) = body.next().await {
        let is_error = piece.is_err();
        is_receiving = is_receiving && sender.send(piece).await.is_ok();
        if is_error {
            break;
        }
    }
    drop(sender);
    taken.await.map_err(|error| conflict(format!("internal error: {error}")))?
}

/// A bundle whose contents are in the local file store.
struct StoredBundle {
    signed: SignedBundle,
    bundle: Bundle,
    signers: BTreeSet<String>,
    contents: Contents,
}

fn bundle_rejection(error: &BundleError) -> RequestError {
    let problem = conflict(format!("the bundle was rejected: {error}"));
    match error {
        BundleError::Refused(BundleVerifyError::NotSigned(_)) => {
            problem.next("steadfast baseline signer list")
        }
        _ => problem.next("steadfast bundle verify FILE"),
    }
}

fn store_bundle(node: &Node, from: impl Read) -> Result<StoredBundle, RequestError> {
    let opened = read::open(from).map_err(|error| bundle_rejection(&error))?;
    // Expired signers are passed too, so that the error can report the expiry.
    let known = opened.verified_manifest(&node.state()?.signers, clock::wall());
    let (bundle, signers) = known.map_err(|error| bundle_rejection(&error))?;
    check_applicable(node, &bundle)?;
    let size: u64 = bundle.blobs().iter().map(|(_, size)| size).sum();
    let free = disk_space::free_bytes(node.dir.path()).unwrap_or(u64::MAX);
    // Twice the size, because both the packages and their extracted files are stored.
    if free < size.saturating_mul(2).saturating_add(RESERVED_FREE_BYTES) {
        let dir = node.dir.path().display();
        return Err(conflict(format!(
            "not enough disk space for the bundle ({} MiB): {dir} has {} MiB free",
            size >> 20,
            free >> 20
        )));
    }
    let store = open_store(node).map_err(|error| conflict(error.to_string()))?;
    let signed = opened.signed().clone();
    opened
        .read_blobs(&bundle, &mut |hash, from| store.put(hash, from))
        .map_err(|error| bundle_rejection(&error))?;
    let contents = read_contents(node, &bundle)?;
    Ok(StoredBundle { signed, bundle, signers, contents })
}

fn check_applicable(node: &Node, bundle: &Bundle) -> Result<(), RequestError> {
    let before = current_baseline(node)?;
    baselines::bundle::check_applicable(&before, bundle).map_err(|error| rule_rejection(bundle, &error))?;
    check_package_managers(package_schemes(bundle)).map_err(|why| provision_error(node.name(), &why))?;
    let is_below_symlink =
        |path: &AbsolutePath| resolve_symlinked_ancestor(path.as_path()).map(|to| (path.clone(), to));
    match bundle.files.keys().find_map(is_below_symlink) {
        None => Ok(()),
        Some((path, to)) => Err(conflict(format!(
            "the bundle was rejected: on {}, {path} is below a symbolic link; use the path {} instead",
            node.name(),
            to.display()
        ))),
    }
}

/// Returns the package format of each package in the bundle.
fn package_schemes(bundle: &Bundle) -> impl Iterator<Item = PackageScheme> {
    bundle.packages.iter().map(|bundled| bundled.package.scheme)
}

/// Returns the resolved path if one of its ancestors is a symbolic link on this system.
fn resolve_symlinked_ancestor(path: &Path) -> Option<PathBuf> {
    let above = path.ancestors().skip(1).find(|dir| dir.exists())?;
    let real = above.canonicalize().ok()?;
    (real != above).then(|| real.join(path.strip_prefix(above).unwrap_or(path)))
}

fn rule_rejection(bundle: &Bundle, error: &baselines::bundle::BundleRuleError) -> RequestError {
    use baselines::bundle::BundleRuleError;
    let problem = conflict(format!("{} {} was rejected: {error}", bundle.name, bundle.version));
    match error {
        BundleRuleError::Replayed { .. } | BundleRuleError::TooEarly { .. } => {
            problem.next("steadfast baseline history")
        }
        BundleRuleError::OutOfOrder { then, .. } => problem.next(format!(
            "steadfast baseline rollback, then install {} and {then} in this order",
            bundle.name
        )),
        BundleRuleError::Downgrade { .. } => problem
            .next("if the downgrade is intended, set `lowers` in bundle.toml and sign the bundle again"),
        _ => problem.next("steadfast baseline show"),
    }
}

/// Reads the files and packages of a bundle, and looks up the package that owns each file on this node.
fn read_contents(node: &Node, bundle: &Bundle) -> Result<Contents, RequestError> {
    let store = open_store(node).map_err(|error| conflict(error.to_string()))?;
    let system = System::read(Path::new("/"));
    let read = bundle::contents::contents(bundle, &store, &system);
    let mut contents = read.map_err(|error| conflict(format!("the bundle was rejected: {error}")))?;
    let paths = contents.files.keys().map(AbsolutePath::to_path_buf).collect();
    let owners =
        Packages::read(Path::new("/")).0.file_owners(&paths).map_err(|error| conflict(error.to_string()))?;
    for (path, file) in &mut contents.files {
        file.component.package = owners.get(path.as_path()).map(|known| known.package.clone());
    }
    Ok(contents)
}

fn target_baseline(
    before: &Baseline,
    taken: &StoredBundle,
    maker: Provenance,
) -> Result<Baseline, RequestError> {
    let next = baselines::bundle::next_baseline(before, &taken.bundle, &taken.contents, maker);
    next.map_err(|error| rule_rejection(&taken.bundle, &error))
}

/// Starts the rollout of a bundle that has been uploaded. Nodes are updated one at a time.
///
/// # Errors
/// The bundle or the baseline is rejected, a node cannot fetch the contents, or the rollout cannot start.
pub async fn install(
    node: &Node,
    actor: Actor,
    request: &BundleInstall,
) -> Result<RolloutStarted, RequestError> {
    let signature = |entry: &SignatureInfo| BaselineSignature {
        signer: entry.signer.clone(),
        signature: entry.signature.clone(),
    };
    let signatures = request.bundle.signatures.iter().map(signature).collect();
    let signed = SignedBundle { text: request.bundle.text.clone(), signatures };
    let known = baselines::signature::verify_bundle(&signed, &node.state()?.signers, clock::wall());
    let (bundle, signers) = known.map_err(|error| bundle_rejection(&error.into()))?;
    bundle::check::check(&bundle).map_err(|error| bundle_rejection(&error.into()))?;
    let draft = signed_baseline(&request.target.signed);
    let target_baseline = draft.baseline().map_err(|error| conflict(format!("invalid baseline: {error}")))?;
    let resolved = access::resolve(node, &signed, current_baseline(node)?).await?;
    let here = node.clone();
    let checked = scheduling::run_at_normal_priority(move || {
        verify_target_baseline(&here, signed, bundle, signers, &resolved, &target_baseline)
    });
    let taken = checked.await.map_err(|error| conflict(format!("internal error: {error}")))??;
    let cluster_signs = request.target.cluster_signs;
    let before = current_baseline(node)?;
    let (signed, baseline) = check_signed_with(node, &actor, draft, cluster_signs, &taken.signers).await?;
    let packages: Vec<BundledPackage> =
        taken.bundle.packages.into_iter().map(|bundled| bundled.package).collect();
    let contents = new_contents(&before, &baseline);
    provision_all_nodes(node, &Provision { contents, packages: packages.clone(), ..Provision::default() })
        .await?;
    let purpose = RolloutPurpose::Bundle { name: taken.bundle.name, version: taken.bundle.version, packages };
    let rollout = RolloutRequest { soak_s: request.soak_s, ..RolloutRequest::default() };
    rollouts::begin(node, actor, purpose, Some(Arc::new(signed)), &rollout).await
}

/// Checks that `wanted` is exactly the baseline that results from the bundle. Only then do the bundle's signers count
/// as signers of that baseline.
fn verify_target_baseline(
    node: &Node,
    signed: SignedBundle,
    bundle: Bundle,
    signers: BTreeSet<String>,
    resolved: &AccessByPath,
    requested_baseline: &Baseline,
) -> Result<StoredBundle, RequestError> {
    let mut contents = read_contents(node, &bundle)?;
    access::apply(resolved, &mut contents);
    let taken = StoredBundle { signed, bundle, signers, contents };
    let (by, reason) = (requested_baseline.by.clone(), requested_baseline.reason.clone());
    let maker = Provenance {
        cluster: requested_baseline.cluster,
        made: requested_baseline.made,
        by,
        reason,
        expires: requested_baseline.expires,
    };
    let next = target_baseline(&current_baseline(node)?, &taken, maker)?;
    if next != *requested_baseline {
        let text = "the baseline, or the owner or mode of a file, has changed since the bundle was checked";
        return Err(conflict(text).next("run the same command again"));
    }
    let store = open_store(node).map_err(|error| conflict(error.to_string()))?;
    let system = System::read(Path::new("/"));
    let stored = bundle::contents::store_packaged_files(&taken.bundle, &store, &system, &next.components);
    stored.map_err(|error| conflict(error.to_string()))?;
    Ok(taken)
}

/// Returns the content hashes that occur in `next` but not in `before`.
fn new_contents(before: &Baseline, next: &Baseline) -> Vec<ContentHash> {
    let hashes_of = |baseline: &Baseline| -> BTreeSet<ContentHash> {
        let contents = baseline.components.values().filter_map(|component| match component.content {
            Content::Blake3(hash) => Some(hash),
            Content::Link(_) => None,
        });
        contents.collect()
    };
    hashes_of(next).difference(&hashes_of(before)).copied().collect()
}

fn provision_error(node: &NodeName, why: &dyn std::fmt::Display) -> RequestError {
    conflict(format!("{node} cannot receive the contents of the bundle: {why}"))
}

/// Makes every node that is up fetch the contents, so that all have them before the first node is drained.
async fn provision_all_nodes(node: &Node, provision: &Provision) -> Result<(), RequestError> {
    provide(node, provision).await.map_err(|why| provision_error(node.name(), &why))?;
    let others: Vec<_> = node.others().into_iter().filter(|other| node.is_up(other.id)).collect();
    let requests = others.iter().map(|other| async move {
        let done: Result<(), _> =
            node.call(other.id, peer_endpoints::PROVIDE, provision, PROVIDE_TIMEOUT).await;
        done.map_err(|error| provision_error(&other.name, &error))
    });
    futures::future::join_all(requests).await.into_iter().collect()
}
