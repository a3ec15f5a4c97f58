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

use crate::components::{changed_components, check_signed_with, signed_baseline, signed_text, valid_signers};
use crate::rollouts::{self, Provision, check_package_managers, provide, store};
use crate::{Node, RequestError, peer_requests};
use api::{BundleInstall, BundleOffered, RolloutRequest, RolloutStarted, SignatureShown, SignedText};
use baselines::bundle::Contents;
use baselines::capture::Maker;
use baselines::signature::RefusedBundle;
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
const LEFT_FREE: u64 = 4 * disk_space::NEARLY_FULL;

/// The time that another node has to fetch the contents of a bundle.
const PROVIDE_MAX: Duration = Duration::from_secs(600);

fn refused(text: impl Into<String>) -> RequestError {
    RequestError::conflict(text)
}

/// Returns the current baseline, or a conflict if none exists.
fn present(node: &Node) -> Result<Baseline, RequestError> {
    let state = node.state();
    let last = state.baselines.last().and_then(|signed| signed.baseline().ok());
    last.ok_or_else(|| {
        refused("cannot install a bundle before a baseline has been captured").next("steadfast baseline capture")
    })
}

/// A blocking reader for a request body that arrives through a channel.
struct Arriving {
    pieces: Receiver<io::Result<Bytes>>,
    piece: Bytes,
}

impl Read for Arriving {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.pieces.blocking_recv() {
                None => return Ok(0),
                Some(piece) => self.piece = piece?,
            }
        }
        let length = self.piece.len().min(into.len());
        into[..length].copy_from_slice(&self.piece.split_to(length));
        Ok(length)
    }
}

/// Stores an uploaded bundle, and returns a draft of the baseline that would result from it.
///
/// # Errors
/// The bundle is invalid, is not signed by a valid signer, or cannot be installed on this cluster.
pub async fn offer(
    node: &Node,
    actor: &Actor,
    mut body: impl Stream<Item = io::Result<Bytes>> + Unpin,
) -> Result<BundleOffered, RequestError> {
    let (sender, receiver) = channel(4);
    let here = node.clone();
    let taken =
        scheduling::run_ordinary(move || take(&here, Arriving { pieces: receiver, piece: Bytes::new() }));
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
    let taken = taken.await.map_err(|error| refused(format!("internal error: {error}")))??;
    let schemes: BTreeSet<PackageScheme> = schemes(&taken.bundle).collect();
    if !schemes.is_empty() {
        provided(node, &Provision { schemes, ..Provision::default() }).await?;
    }
    let before = present(node)?;
    let maker = Maker {
        cluster: before.cluster,
        made: clock::wall(),
        by: actor.to_string(),
        reason: None,
        expires: None,
    };
    let next = target(&before, &taken, maker)?;
    let may_sign = valid_signers(&node.state(), clock::wall());
    let needed = baselines::change::needed(Some(&before), &next, may_sign.len(), next.made);
    let Taken { signed, bundle, signers, .. } = taken;
    let signature = |entry: BaselineSignature| SignatureShown { signer: entry.signer, signature: entry.signature };
    Ok(BundleOffered {
        name: bundle.name,
        version: bundle.version,
        reason: bundle.reason,
        files: bundle.files.len() as u64,
        packages: bundle
            .packages
            .iter()
            .map(|bundled| format!("{} {}", bundled.package.name, bundled.package.version))
            .collect(),
        signers: signers.into_iter().collect(),
        signed: SignedText {
            text: signed.text,
            signatures: signed.signatures.into_iter().map(signature).collect(),
        },
        draft: api::BaselineDraft {
            generation: next.generation.0,
            needless: false,
            text: signed_text(&next),
            changes: changed_components(&before.components, &next.components),
            lowered: needed.lowered,
            signers_needed: needed.signers as u64,
            signers: may_sign.into_keys().collect(),
        },
    })
}

/// A bundle whose contents are in the local file store.
struct Taken {
    signed: SignedBundle,
    bundle: Bundle,
    signers: BTreeSet<String>,
    contents: Contents,
}

fn refused_bundle(error: &BundleError) -> RequestError {
    let problem = refused(format!("the bundle was rejected: {error}"));
    match error {
        BundleError::Refused(RefusedBundle::NotSigned(_)) => problem.next("steadfast baseline signer list"),
        _ => problem.next("steadfast bundle verify FILE"),
    }
}

fn take(node: &Node, from: impl Read) -> Result<Taken, RequestError> {
    let opened = read::open(from).map_err(|error| refused_bundle(&error))?;
    // Expired signers are passed too, so that the error can report the expiry.
    let known = opened.manifest(&node.state().signers, clock::wall());
    let (bundle, signers) = known.map_err(|error| refused_bundle(&error))?;
    fits(node, &bundle)?;
    let size: u64 = bundle.blobs().iter().map(|(_, size)| size).sum();
    let free = disk_space::free_bytes(node.dir.path()).unwrap_or(u64::MAX);
    // Twice the size, because both the packages and their extracted files are stored.
    if free < size.saturating_mul(2).saturating_add(LEFT_FREE) {
        let dir = node.dir.path().display();
        return Err(refused(format!(
            "not enough disk space for the bundle ({} MiB): {dir} has {} MiB free",
            size >> 20,
            free >> 20
        )));
    }
    let store = store(node).map_err(|error| refused(error.to_string()))?;
    let signed = opened.signed().clone();
    opened.take(&bundle, &mut |hash, from| store.put(hash, from)).map_err(|error| refused_bundle(&error))?;
    let contents = contents(node, &bundle)?;
    Ok(Taken { signed, bundle, signers, contents })
}

fn fits(node: &Node, bundle: &Bundle) -> Result<(), RequestError> {
    let before = present(node)?;
    baselines::bundle::fits(&before, bundle).map_err(|error| refused_by_rule(bundle, &error))?;
    check_package_managers(schemes(bundle)).map_err(|why| cannot_have(node.name(), &why))?;
    let is_below_symlink = |path: &AbsolutePath| led_elsewhere(path.as_path()).map(|to| (path.clone(), to));
    match bundle.files.keys().find_map(is_below_symlink) {
        None => Ok(()),
        Some((path, to)) => Err(refused(format!(
            "the bundle was rejected: on {}, {path} is below a symbolic link; use the path {} instead",
            node.name(),
            to.display()
        ))),
    }
}

/// Returns the package format of each package in the bundle.
fn schemes(bundle: &Bundle) -> impl Iterator<Item = PackageScheme> {
    bundle.packages.iter().map(|bundled| bundled.package.scheme)
}

/// Returns the resolved path if one of its ancestors is a symbolic link on this system.
fn led_elsewhere(path: &Path) -> Option<PathBuf> {
    let above = path.ancestors().skip(1).find(|dir| dir.exists())?;
    let real = above.canonicalize().ok()?;
    (real != above).then(|| real.join(path.strip_prefix(above).unwrap_or(path)))
}

fn refused_by_rule(bundle: &Bundle, error: &baselines::bundle::Refused) -> RequestError {
    use baselines::bundle::Refused;
    let problem = refused(format!("{} {} was rejected: {error}", bundle.name, bundle.version));
    match error {
        Refused::Replayed { .. } | Refused::TooEarly { .. } => problem.next("steadfast baseline history"),
        Refused::OutOfOrder { then, .. } => problem.next(format!(
            "steadfast baseline rollback, then install {} and {then} in this order",
            bundle.name
        )),
        Refused::Older { .. } => {
            problem.next("if the downgrade is intended, set `lowers` in bundle.toml and sign the bundle again")
        }
        _ => problem.next("steadfast baseline show"),
    }
}

/// Reads the files and packages of a bundle, and looks up the package that owns each file on this node.
fn contents(node: &Node, bundle: &Bundle) -> Result<Contents, RequestError> {
    let store = store(node).map_err(|error| refused(error.to_string()))?;
    let system = System::read(Path::new("/"));
    let read = bundle::contents::contents(bundle, &store, &system);
    let mut contents = read.map_err(|error| refused(format!("the bundle was rejected: {error}")))?;
    let paths = contents.files.keys().map(AbsolutePath::to_path_buf).collect();
    let owners =
        Packages::read(Path::new("/")).0.file_owners(&paths).map_err(|error| refused(error.to_string()))?;
    for (path, file) in &mut contents.files {
        file.component.package = owners.get(path.as_path()).map(|known| known.package.clone());
    }
    Ok(contents)
}

fn target(before: &Baseline, taken: &Taken, maker: Maker) -> Result<Baseline, RequestError> {
    let next = baselines::bundle::target(before, &taken.bundle, &taken.contents, maker);
    next.map_err(|error| refused_by_rule(&taken.bundle, &error))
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
    let signature = |entry: &SignatureShown| BaselineSignature {
        signer: entry.signer.clone(),
        signature: entry.signature.clone(),
    };
    let signatures = request.bundle.signatures.iter().map(signature).collect();
    let signed = SignedBundle { text: request.bundle.text.clone(), signatures };
    let known = baselines::signature::verify_bundle(&signed, &node.state().signers, clock::wall());
    let (bundle, signers) = known.map_err(|error| refused_bundle(&error.into()))?;
    bundle::check::check(&bundle).map_err(|error| refused_bundle(&error.into()))?;
    let draft = signed_baseline(&request.target.signed);
    let wanted = draft.baseline().map_err(|error| refused(format!("invalid baseline: {error}")))?;
    let here = node.clone();
    let checked = scheduling::run_ordinary(move || check_result(&here, signed, bundle, signers, &wanted));
    let taken = checked.await.map_err(|error| refused(format!("internal error: {error}")))??;
    let cluster_signs = request.target.cluster_signs;
    let before = present(node)?;
    let (signed, baseline) = check_signed_with(node, &actor, draft, cluster_signs, &taken.signers).await?;
    let packages: Vec<BundledPackage> = taken.bundle.packages.into_iter().map(|bundled| bundled.package).collect();
    let contents = new_contents(&before, &baseline);
    provided(node, &Provision { contents, packages: packages.clone(), ..Provision::default() }).await?;
    let purpose = RolloutPurpose::Bundle { name: taken.bundle.name, version: taken.bundle.version, packages };
    let rollout = RolloutRequest { soak_s: request.soak_s, ..RolloutRequest::default() };
    rollouts::begin(node, actor, purpose, Some(Arc::new(signed)), &rollout).await
}

/// Checks that `wanted` is exactly the baseline that results from the bundle. Only then do the bundle's signers count
/// as signers of that baseline.
fn check_result(
    node: &Node,
    signed: SignedBundle,
    bundle: Bundle,
    signers: BTreeSet<String>,
    wanted: &Baseline,
) -> Result<Taken, RequestError> {
    let contents = contents(node, &bundle)?;
    let taken = Taken { signed, bundle, signers, contents };
    let (by, reason) = (wanted.by.clone(), wanted.reason.clone());
    let maker = Maker { cluster: wanted.cluster, made: wanted.made, by, reason, expires: wanted.expires };
    let next = target(&present(node)?, &taken, maker)?;
    if next != *wanted {
        let text = "the baseline has changed since the bundle was checked";
        return Err(refused(text).next("run the same command again"));
    }
    let store = store(node).map_err(|error| refused(error.to_string()))?;
    let system = System::read(Path::new("/"));
    let kept = bundle::contents::store_packaged_files(&taken.bundle, &store, &system, &next.components);
    kept.map_err(|error| refused(error.to_string()))?;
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

fn cannot_have(node: &NodeName, why: &dyn std::fmt::Display) -> RequestError {
    refused(format!("{node} cannot receive the contents of the bundle: {why}"))
}

/// Makes every node that is up fetch the contents, so that all have them before the first node is drained.
async fn provided(node: &Node, wanted: &Provision) -> Result<(), RequestError> {
    provide(node, wanted).await.map_err(|why| cannot_have(node.name(), &why))?;
    let others: Vec<_> = node.others().into_iter().filter(|other| node.is_up(other.id)).collect();
    let requests = others.iter().map(|other| async move {
        let done: Result<(), _> = node.call_json(other.id, peer_requests::PROVIDE, wanted, PROVIDE_MAX).await;
        done.map_err(|error| cannot_have(&other.name, &error))
    });
    futures::future::join_all(requests).await.into_iter().collect()
}
