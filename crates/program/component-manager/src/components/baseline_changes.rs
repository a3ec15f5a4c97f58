//! Drafts, verifies and installs baselines.

use super::extensions::require_extensions;
use super::inventories::cluster_inventories;
use super::verified::verified_baseline;
use crate::{Node, RequestError};
use api::{BaselineDraftRequest, BaselineKind, ComponentChange, UnresponsiveNode};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baselines::capture::{self, Provenance};
use baselines::change::{self, Direction, RequiredApproval};
use baselines::signature::InvalidKeyError;
use model::stored::{
    Actor, Baseline, BaselineSignature, ClusterState, Command, Component, Floor, NewSigningKey, OrderRule,
    SignedBaseline, SignerRecord, Versioned, Waiver,
};
use model::{AbsolutePath, NodeName, Secret, Timestamp};
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a lowered baseline or a waiver is valid, unless the request specifies a duration.
const DEFAULT_EXCEPTION_DURATION: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// The signer name of the cluster's own key.
const CLUSTER_SIGNER: &str = "cluster";

/// A requested baseline that has not been signed yet.
#[derive(Debug)]
pub struct Draft {
    /// The drafted baseline.
    pub baseline: Baseline,
    /// The current baseline, if one exists.
    pub before: Option<Baseline>,
    /// Whether the current baseline is equivalent to the draft and is in effect.
    pub is_redundant: bool,
    /// The signatures and the reason that the change requires.
    pub needed: RequiredApproval,
}

fn conflict(text: impl Into<String>) -> RequestError {
    RequestError::conflict(text)
}

/// Drafts the baseline that a request describes.
///
/// # Errors
/// Nodes differ or do not respond; a file, package or baseline does not exist; or a required reason is missing.
pub async fn draft(
    node: &Node,
    actor: &Actor,
    request: &BaselineDraftRequest,
) -> Result<Draft, RequestError> {
    let state = node.state()?;
    let Some(cluster) = state.cluster.as_ref().map(|cluster| cluster.id) else {
        return Err(RequestError::NoCluster(node.why_no_cluster()));
    };
    let made = clock::wall();
    let before = match state.baselines.last() {
        Some(signed) => Some(signed.baseline().map_err(|error| conflict(error.to_string()))?),
        None => None,
    };
    let maker =
        Provenance { cluster, made, by: actor.to_string(), reason: request.reason.clone(), expires: None };
    let mut baseline = match (request.kind, &before) {
        (BaselineKind::Capture | BaselineKind::Raise, _) => {
            capture_baseline(node, request, before.as_ref(), maker).await?
        }
        (_, None) => return Err(conflict("no baseline has been captured").next("steadfast baseline capture")),
        (BaselineKind::Rollback, Some(before)) => {
            capture::rollback(before, &rollback_target(&state, before, request)?, maker)
        }
        (BaselineKind::Rules, Some(before)) => capture::for_rule_change(before, maker),
    };
    let until = made.plus(request.hold_s.map_or(DEFAULT_EXCEPTION_DURATION, Duration::from_secs));
    change_rules(&mut baseline, request, until)?;
    let needed =
        change::required_approval(before.as_ref(), &baseline, valid_signers(&state, made).len(), made);
    if request.kind == BaselineKind::Raise && !needed.lowered.is_empty() {
        let what = abbreviate_list(&needed.lowered);
        let text =
            format!("the change would lower the baseline ({what}); if intended, capture it with a reason");
        return Err(conflict(text).next("steadfast baseline capture --reason WHY"));
    }
    if needed.reason {
        if baseline.reason.as_ref().is_none_or(|reason| reason.trim().is_empty()) {
            let text =
                format!("a reason is required to lower the baseline: {}", abbreviate_list(&needed.lowered));
            return Err(conflict(text).next("repeat the command with `--reason WHY`"));
        }
        baseline.expires = Some(until);
    }
    let is_used = state.baselines.last().is_some_and(|last| verified_baseline(&state, last).is_ok());
    let needless = is_used && before.as_ref().is_some_and(|before| capture::is_redundant(before, &baseline));
    Ok(Draft { baseline, before, is_redundant: needless, needed })
}

fn abbreviate_list(all: &[String]) -> String {
    let listed = all.iter().take(5).cloned().collect::<Vec<_>>().join(", ");
    match all.len().saturating_sub(5) {
        0 => listed,
        more => format!("{listed}, and {more} more"),
    }
}

/// Returns the signers that have not expired at `now`.
pub fn valid_signers(state: &ClusterState, now: Timestamp) -> BTreeMap<String, SignerRecord> {
    let is_valid = |record: &SignerRecord| record.expires.is_none_or(|expires| now < expires);
    let valid = state.signers.iter().filter(|(_, record)| is_valid(record));
    valid.map(|(name, record)| (name.clone(), record.clone())).collect()
}

async fn capture_baseline(
    node: &Node,
    request: &BaselineDraftRequest,
    before: Option<&Baseline>,
    maker: Provenance,
) -> Result<Baseline, RequestError> {
    let (mut nodes, silent) = cluster_inventories(node, true).await;
    let members = node.state()?;
    let is_in_maintenance =
        |name: &NodeName| members.node_named(name).is_some_and(|(_, record)| record.readiness.maintenance);
    if request.nodes.is_empty() {
        if let Some(UnresponsiveNode { node, reason }) = silent.first() {
            let text =
                format!("{node} did not report its components ({reason}); a baseline covers all nodes");
            return Err(conflict(text).next("steadfast baseline capture --node N1 --node N2"));
        }
        nodes.retain(|name, _| !is_in_maintenance(name));
    } else {
        for name in &request.nodes {
            if !nodes.keys().any(|other| other.as_str() == name) {
                let why =
                    silent.iter().find(|s| s.node == *name).map_or("no such node", |s| s.reason.as_str());
                return Err(conflict(format!("cannot query node {name}: {why}")).next("steadfast node list"));
            }
        }
        nodes.retain(|name, _| request.nodes.iter().any(|requested| requested == name.as_str()));
    }
    let find_reference = |name: &String| {
        let found = nodes.keys().find(|node| node.as_str() == name).cloned();
        found.ok_or_else(|| conflict(format!("{name} is not one of the captured nodes")))
    };
    let reference_node = request.right.as_ref().map(find_reference).transpose()?;
    if nodes.values().all(|node| node.subjects.is_empty()) {
        let text = "there is nothing to capture because no resource depends on any file";
        return Err(conflict(text).next("steadfast apply -f FILE"));
    }
    if let Some(error) = nodes.values().flat_map(|node| &node.troubles).next() {
        return Err(conflict(format!(
            "cannot capture package versions because a package database is unreadable: {error}"
        )));
    }
    let mut baseline = capture::capture(before, &nodes, reference_node.as_ref(), maker).map_err(|error| {
        conflict(format!("{error}; repair the incorrect nodes, or specify the node to capture from"))
            .next("steadfast baseline capture --from NODE")
    })?;
    require_extensions(&mut baseline, &nodes, reference_node.as_ref());
    Ok(baseline)
}

/// Returns the baseline that a rollback restores.
fn rollback_target(
    state: &ClusterState,
    before: &Baseline,
    request: &BaselineDraftRequest,
) -> Result<Baseline, RequestError> {
    let earlier = state.baselines.iter().filter_map(|signed| signed.baseline().ok());
    let earlier: Vec<Baseline> = earlier.filter(|baseline| baseline.generation < before.generation).collect();
    let present = before.generation;
    let found = match request.to {
        None => capture::default_rollback_target(&earlier, before).ok_or_else(|| {
            format!("cannot roll back: no retained baseline before {present} has different files")
        }),
        Some(to) if to == present.0 => Err(format!(
            "baseline {to} is the current baseline; run `steadfast repair` to restore nodes to it"
        )),
        Some(to) => earlier.iter().find(|old| old.generation.0 == to).ok_or_else(|| {
            let generations: Vec<String> = earlier.iter().map(|old| old.generation.to_string()).collect();
            let retained = if generations.is_empty() { "none".to_owned() } else { generations.join(", ") };
            format!("cannot roll back to baseline {to}; retained baselines before {present}: {retained}")
        }),
    };
    found.cloned().map_err(|why| conflict(why).next("steadfast baseline history"))
}

fn change_rules(
    baseline: &mut Baseline,
    request: &BaselineDraftRequest,
    until: Timestamp,
) -> Result<(), RequestError> {
    for package in &request.drop_floors {
        if baseline.floors.remove(package).is_none() {
            return Err(conflict(format!("there is no floor for {package}")).next("steadfast baseline show"));
        }
    }
    let reason = request.reason.clone().unwrap_or_default();
    for floor in &request.floors {
        let mut packages = baseline.components.values().filter_map(|file| file.package.as_ref());
        let scheme = packages.find(|package| package.name == floor.package).map(|package| package.scheme);
        let scheme = scheme.unwrap_or_else(|| packages::native_scheme(std::path::Path::new("/")));
        let parsed =
            baselines::version::Version::parse(baselines::compare::version_scheme(scheme), &floor.version);
        parsed.map_err(|error| RequestError::Invalid(error.to_string()))?;
        let new = Floor { version: floor.version.clone(), scheme, reason: reason.clone() };
        baseline.floors.insert(floor.package.clone(), new);
    }
    change_order(baseline, request)?;
    let node = match &request.waive_on {
        Some(name) => Some(name.parse::<NodeName>().map_err(|error| conflict(error.to_string()))?),
        None => None,
    };
    for path in &request.waive {
        let path =
            path.parse().map_err(|error: model::address::ParseAddressError| conflict(error.to_string()))?;
        baseline.waivers.push(Waiver {
            path,
            content: None,
            node: node.clone(),
            until,
            reason: reason.clone(),
        });
    }
    Ok(())
}

/// Drops and adds the ordering rules of a request.
fn change_order(baseline: &mut Baseline, request: &BaselineDraftRequest) -> Result<(), RequestError> {
    let rule = |order: &api::OrderInfo| OrderRule { first: order.first.clone(), then: order.then.clone() };
    let dropped: Vec<OrderRule> = request.drop_order.iter().map(rule).collect();
    baseline.order.retain(|rule| !dropped.contains(rule));
    for rule in request.order.iter().map(rule) {
        let opposite = OrderRule { first: rule.then.clone(), then: rule.first.clone() };
        if baseline.order.contains(&opposite) || rule.first == rule.then {
            let text = format!(
                "`{}` cannot be ordered before `{}`: that contradicts an ordering rule",
                rule.first, rule.then
            );
            return Err(conflict(text));
        }
        if !baseline.order.contains(&rule) {
            baseline.order.push(rule);
        }
    }
    Ok(())
}

/// Returns the serialized form of a baseline, which signatures cover.
pub fn signed_text(baseline: &Baseline) -> String {
    String::from_utf8_lossy(&Versioned::encode(baseline)).into_owned()
}

/// Installs a baseline. With `cluster_signs`, the cluster adds its own signature.
///
/// # Errors
/// The baseline is invalid, has too few signatures, or another baseline was installed concurrently.
pub async fn install(
    node: &Node,
    actor: Actor,
    signed: SignedBaseline,
    cluster_signs: bool,
) -> Result<Baseline, RequestError> {
    let (signed, baseline) = check_signed(node, &actor, signed, cluster_signs).await?;
    node.write(actor, Command::InstallBaseline { baseline: Arc::new(signed) }).await?;
    Ok(baseline)
}

/// Checks that enough valid signers have signed a baseline. With `cluster_signs`, the cluster adds its own signature.
///
/// # Errors
/// The baseline is invalid, belongs to another cluster, or has too few signatures.
pub async fn check_signed(
    node: &Node,
    actor: &Actor,
    signed: SignedBaseline,
    cluster_signs: bool,
) -> Result<(SignedBaseline, Baseline), RequestError> {
    check_signed_with(node, actor, signed, cluster_signs, &BTreeSet::new()).await
}

/// Like [`check_signed`], but also counts `extra_signers`, who signed the bundle that the baseline results from.
pub(crate) async fn check_signed_with(
    node: &Node,
    actor: &Actor,
    mut signed: SignedBaseline,
    cluster_signs: bool,
    extra_signers: &BTreeSet<String>,
) -> Result<(SignedBaseline, Baseline), RequestError> {
    let baseline = signed.baseline().map_err(|error| conflict(format!("invalid baseline: {error}")))?;
    let state = node.state()?;
    let here = state.cluster.as_ref().map(|cluster| cluster.id);
    if here != Some(baseline.cluster) {
        let text = "this baseline belongs to another cluster and does not apply to these nodes";
        return Err(conflict(text).next("steadfast baseline capture"));
    }
    // Checked before `cluster_key`, which enrols a signer for the first baseline.
    let bad = baselines::signature::invalid_signatures(&signed, &state.signers, CLUSTER_SIGNER);
    if !bad.is_empty() {
        let text = format!("invalid signature: {}", bad.join("; "));
        return Err(conflict(text).next("steadfast baseline signer list"));
    }
    if cluster_signs {
        let seed = cluster_key(node, actor).await?;
        signed.signatures.retain(|signature| signature.signer != CLUSTER_SIGNER);
        let own = baselines::signature::sign(CLUSTER_SIGNER, seed.expose_secret(), &signed.text);
        signed.signatures.push(own.map_err(|error| conflict(format!("invalid cluster key: {error}")))?);
    }
    let state = node.state()?;
    let now = clock::wall();
    let signers = valid_signers(&state, now);
    let (baseline, mut good) =
        baselines::signature::verify(&signed, &signers).map_err(|error| conflict(error.to_string()))?;
    good.extend(extra_signers.iter().filter(|name| signers.contains_key(*name)).cloned());
    let before = state.baselines.last().and_then(|signed| signed.baseline().ok());
    let needed = change::required_approval(before.as_ref(), &baseline, signers.len(), now);
    if good.len() < needed.signers {
        let names: Vec<&str> = signers.keys().map(String::as_str).collect();
        let text = format!(
            "this change lowers the baseline ({}) and requires {} of the signers ({}); signed by: {}",
            abbreviate_list(&needed.lowered),
            needed.signers,
            names.join(", "),
            good.iter().next().map_or("none", String::as_str),
        );
        return Err(conflict(text).next("repeat the command with `--key FILE` of another signer"));
    }
    if needed.reason && baseline.reason.as_ref().is_none_or(|reason| reason.trim().is_empty()) {
        return Err(conflict("this change lowers the baseline but has no reason"));
    }
    Ok((signed, baseline))
}

/// Returns the cluster's signing key, and generates it on first use.
async fn cluster_key(node: &Node, actor: &Actor) -> Result<Secret, RequestError> {
    if let Some(record) = node.state()?.signers.get(CLUSTER_SIGNER) {
        let none = || {
            conflict("the cluster has no signing key: the signer `cluster` belongs to a user")
                .next("steadfast baseline signer list")
        };
        return record.private_key.clone().ok_or_else(none);
    }
    // Before the first baseline, the key has not been generated yet, even if other signers are enrolled.
    if !node.state()?.signers.is_empty() && !node.state()?.baselines.is_empty() {
        let text = "the cluster can no longer sign baselines because its key was removed";
        return Err(conflict(text).next("repeat the command with `--key FILE` and `--without-cluster`"));
    }
    let seed = STANDARD.encode(clock::random::<32>());
    let public_key = baselines::signature::public_key(&seed).map_err(|error| conflict(error.to_string()))?;
    let command = Command::AddSigner {
        name: CLUSTER_SIGNER.to_owned(),
        public_key,
        private_key: Some(Secret::new(seed.clone())),
        expires: None,
    };
    match node.write(actor.clone(), command).await {
        Ok(revision) => {
            // Signatures are verified against the local copy of the signers, which must include the new key.
            node.catch_up(revision).await;
            Ok(Secret::new(seed))
        }
        // A concurrent request may have added the key first.
        Err(problem) => {
            let there =
                node.state()?.signers.get(CLUSTER_SIGNER).and_then(|record| record.private_key.clone());
            there.ok_or_else(|| problem.into())
        }
    }
}

/// Generates a successor of the cluster's signing key, with its signatures on the stored baselines. Returns `None` if
/// the cluster has no such key.
pub fn next_signing_key(state: &ClusterState) -> Result<Option<NewSigningKey>, InvalidKeyError> {
    if state.signers.get(CLUSTER_SIGNER).is_none_or(|signer| signer.private_key.is_none()) {
        return Ok(None);
    }
    let (seed, mut signatures) = (STANDARD.encode(clock::random::<32>()), BTreeMap::new());
    for signed in &state.baselines {
        let verified = baselines::signature::verify(signed, &state.signers);
        // A signature of an earlier key with this name must stay invalid.
        let is_valid = verified.is_ok_and(|(_, signers)| signers.contains(CLUSTER_SIGNER));
        for old in signed.signatures.iter().filter(|signature| signature.signer == CLUSTER_SIGNER) {
            let new = if is_valid {
                baselines::signature::sign(CLUSTER_SIGNER, &seed, &signed.text)?
            } else {
                old.clone()
            };
            signatures.insert(old.signature.clone(), new.signature);
        }
    }
    let (signer, public_key) = (CLUSTER_SIGNER.to_owned(), baselines::signature::public_key(&seed)?);
    Ok(Some(NewSigningKey { signer, public_key, private_key: Secret::new(seed), signatures }))
}

/// Converts a signed baseline from its API representation.
pub fn signed_baseline(text: &api::SignedText) -> SignedBaseline {
    let convert = |entry: &api::SignatureInfo| BaselineSignature {
        signer: entry.signer.clone(),
        signature: entry.signature.clone(),
    };
    SignedBaseline { text: text.text.clone(), signatures: text.signatures.iter().map(convert).collect() }
}

/// Returns the components that differ between two baselines, in their API representation.
pub fn changed_components(
    from: &BTreeMap<AbsolutePath, Component>,
    to: &BTreeMap<AbsolutePath, Component>,
) -> Vec<ComponentChange> {
    let to_api = |difference: change::Change| ComponentChange {
        path: difference.path.to_string(),
        direction: match difference.direction {
            Direction::Lowered => api::ChangeDirection::Older,
            Direction::Raised => api::ChangeDirection::Newer,
            Direction::Replaced => api::ChangeDirection::Replaced,
            Direction::Added => api::ChangeDirection::Added,
            Direction::Removed => api::ChangeDirection::Removed,
            Direction::Access => api::ChangeDirection::Permissions,
        },
        from: difference.from,
        to: difference.to,
    };
    change::between(from, to).into_iter().map(to_api).collect()
}
