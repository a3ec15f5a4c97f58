//! Bundles: taken in, checked against the present baseline, rolled out.
//!
//! ```text
//!   bytes --> signed by whom? --> fits here? --> into the store of this node --> the next baseline, to be signed
//!                                                          |
//!                                 other nodes fetch it from there, by hash, in their turn (crate::rollouts)
//! ```
//!
//! A bundle is refused before anything is taken in, as far as the manifest tells; and before anything is changed on any
//! node in every case.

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

/// So much of the disk is left to others.
const LEFT_FREE: u64 = 4 * disk_space::NEARLY_FULL;

/// So long another node may take to fetch what a bundle brings.
const PROVIDE_MAX: Duration = Duration::from_secs(600);

fn refused(text: impl Into<String>) -> RequestError {
    RequestError::conflict(text)
}

/// The present baseline.
fn present(node: &Node) -> Result<Baseline, RequestError> {
    let state = node.state();
    let last = state.baselines.last().and_then(|signed| signed.baseline().ok());
    last.ok_or_else(|| {
        refused("a bundle changes what was validated, and nothing was yet").next("steadfast baseline capture")
    })
}

/// A body that arrives, read by a thread that may wait.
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

/// Takes in a bundle as it arrives, and says what it would change.
///
/// # Errors
/// It is refused, and why.
pub async fn offer(
    node: &Node,
    actor: &Actor,
    mut body: impl Stream<Item = io::Result<Bytes>> + Unpin,
) -> Result<BundleOffered, RequestError> {
    let (pieces, arriving) = channel(4);
    let here = node.clone();
    let taken =
        scheduling::run_ordinary(move || take(&here, Arriving { pieces: arriving, piece: Bytes::new() }));
    let mut is_wanted = true;
    // Clients read the answer only after everything was sent: a refused bundle is read to its end and thrown away.
    while let Some(piece) = body.next().await {
        let is_broken = piece.is_err();
        is_wanted = is_wanted && pieces.send(piece).await.is_ok();
        if is_broken {
            break;
        }
    }
    drop(pieces);
    let taken = taken.await.map_err(|error| refused(format!("a defect: {error}")))??;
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
    let signature = |it: BaselineSignature| SignatureShown { signer: it.signer, signature: it.signature };
    Ok(BundleOffered {
        name: bundle.name,
        version: bundle.version,
        reason: bundle.reason,
        files: bundle.files.len() as u64,
        packages: bundle
            .packages
            .iter()
            .map(|it| format!("{} {}", it.package.name, it.package.version))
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

/// A bundle whose bytes are in the store of this node.
struct Taken {
    signed: SignedBundle,
    bundle: Bundle,
    signers: BTreeSet<String>,
    contents: Contents,
}

fn refused_bundle(error: &BundleError) -> RequestError {
    let problem = refused(format!("the bundle is refused: {error}"));
    match error {
        BundleError::Refused(RefusedBundle::NotSigned(_)) => problem.next("steadfast baseline signer list"),
        _ => problem.next("steadfast bundle verify FILE"),
    }
}

fn take(node: &Node, from: impl Read) -> Result<Taken, RequestError> {
    let opened = read::open(from).map_err(|error| refused_bundle(&error))?;
    // All signers are known here, so that an expired one is named as such.
    let known = opened.manifest(&node.state().signers, clock::wall());
    let (bundle, signers) = known.map_err(|error| refused_bundle(&error))?;
    fits(node, &bundle)?;
    let size: u64 = bundle.blobs().iter().map(|(_, size)| size).sum();
    let free = disk_space::free_bytes(node.dir.path()).unwrap_or(u64::MAX);
    // Packages are kept beside what is in them.
    if free < size.saturating_mul(2).saturating_add(LEFT_FREE) {
        let folder = node.dir.path().display();
        return Err(refused(format!(
            "the bundle has {} MiB, and {folder} has {} MiB free",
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
    let is_lost = |path: &AbsolutePath| led_elsewhere(path.as_path()).map(|to| (path.clone(), to));
    match bundle.files.keys().find_map(is_lost) {
        None => Ok(()),
        Some((path, to)) => Err(refused(format!(
            "the bundle is refused: on {} {path} stands below a link; say {} instead",
            node.name(),
            to.display()
        ))),
    }
}

/// The kinds of its packages.
fn schemes(bundle: &Bundle) -> impl Iterator<Item = PackageScheme> {
    bundle.packages.iter().map(|it| it.package.scheme)
}

/// Where a path is in truth, if a link of this system stands above it.
fn led_elsewhere(path: &Path) -> Option<PathBuf> {
    let above = path.ancestors().skip(1).find(|folder| folder.exists())?;
    let real = above.canonicalize().ok()?;
    (real != above).then(|| real.join(path.strip_prefix(above).unwrap_or(path)))
}

fn refused_by_rule(bundle: &Bundle, error: &baselines::bundle::Refused) -> RequestError {
    use baselines::bundle::Refused;
    let problem = refused(format!("{} {} is refused: {error}", bundle.name, bundle.version));
    match error {
        Refused::Replayed { .. } | Refused::TooEarly { .. } => problem.next("steadfast baseline history"),
        Refused::OutOfOrder { then, .. } => problem.next(format!(
            "steadfast baseline rollback, then install {} and {then} in this order",
            bundle.name
        )),
        Refused::Older { .. } => {
            problem.next("`lowers` in bundle.toml, if that is what is wanted, and sign it anew")
        }
        _ => problem.next("steadfast baseline show"),
    }
}

/// The files and packages of a bundle, with the packages to which its files belong on this node.
fn contents(node: &Node, bundle: &Bundle) -> Result<Contents, RequestError> {
    let store = store(node).map_err(|error| refused(error.to_string()))?;
    let system = System::read(Path::new("/"));
    let read = bundle::contents::contents(bundle, &store, &system);
    let mut contents = read.map_err(|error| refused(format!("the bundle is refused: {error}")))?;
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

/// Rolls out a bundle that was taken in, one node after the other.
///
/// # Errors
/// It is refused, and why.
pub async fn install(
    node: &Node,
    actor: Actor,
    request: &BundleInstall,
) -> Result<RolloutStarted, RequestError> {
    let signature = |it: &SignatureShown| BaselineSignature {
        signer: it.signer.clone(),
        signature: it.signature.clone(),
    };
    let signatures = request.bundle.signatures.iter().map(signature).collect();
    let signed = SignedBundle { text: request.bundle.text.clone(), signatures };
    let known = baselines::signature::verify_bundle(&signed, &node.state().signers, clock::wall());
    let (bundle, signers) = known.map_err(|error| refused_bundle(&error.into()))?;
    bundle::check::check(&bundle).map_err(|error| refused_bundle(&error.into()))?;
    let draft = signed_baseline(&request.target.signed);
    let wanted = draft.baseline().map_err(|error| refused(format!("this is no baseline: {error}")))?;
    let here = node.clone();
    let checked = scheduling::run_ordinary(move || check_result(&here, signed, bundle, signers, &wanted));
    let taken = checked.await.map_err(|error| refused(format!("a defect: {error}")))??;
    let cluster_signs = request.target.cluster_signs;
    let before = present(node)?;
    let (signed, baseline) = check_signed_with(node, &actor, draft, cluster_signs, &taken.signers).await?;
    let packages: Vec<BundledPackage> = taken.bundle.packages.into_iter().map(|it| it.package).collect();
    let contents = new_contents(&before, &baseline);
    provided(node, &Provision { contents, packages: packages.clone(), ..Provision::default() }).await?;
    let purpose = RolloutPurpose::Bundle { name: taken.bundle.name, version: taken.bundle.version, packages };
    let rollout = RolloutRequest { soak_s: request.soak_s, ..RolloutRequest::default() };
    rollouts::begin(node, actor, purpose, Some(Arc::new(signed)), &rollout).await
}

/// Checks that a baseline is the one that results from the bundle: only then do the signers of the bundle count for it.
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
        let text = "what was validated has changed since the bundle was looked at";
        return Err(refused(text).next("the same command again"));
    }
    let store = store(node).map_err(|error| refused(error.to_string()))?;
    let system = System::read(Path::new("/"));
    let kept = bundle::contents::store_packaged_files(&taken.bundle, &store, &system, &next.components);
    kept.map_err(|error| refused(error.to_string()))?;
    Ok(taken)
}

/// The contents that no file of the baseline before had.
fn new_contents(before: &Baseline, next: &Baseline) -> Vec<ContentHash> {
    let of = |baseline: &Baseline| -> BTreeSet<ContentHash> {
        let contents = baseline.components.values().filter_map(|it| match it.content {
            Content::Blake3(hash) => Some(hash),
            Content::Link(_) => None,
        });
        contents.collect()
    };
    of(next).difference(&of(before)).copied().collect()
}

fn cannot_have(node: &NodeName, why: &dyn std::fmt::Display) -> RequestError {
    refused(format!("{node} cannot have what the bundle brings: {why}"))
}

/// All nodes that are there have everything before the first of them is out of use.
async fn provided(node: &Node, wanted: &Provision) -> Result<(), RequestError> {
    provide(node, wanted).await.map_err(|why| cannot_have(node.name(), &why))?;
    let others: Vec<_> = node.others().into_iter().filter(|other| node.is_up(other.id)).collect();
    let asked = others.iter().map(|other| async move {
        let done: Result<(), _> = node.call_json(other.id, peer_requests::PROVIDE, wanted, PROVIDE_MAX).await;
        done.map_err(|error| cannot_have(&other.name, &error))
    });
    futures::future::join_all(asked).await.into_iter().collect()
}
