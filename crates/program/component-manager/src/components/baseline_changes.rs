//! Baselines are drafted, checked and installed here.

use super::inventories::cluster_inventories;
use super::verified::verified_baseline;
use crate::{Node, RequestError};
use api::{BaselineKind, BaselineWish, ComponentChange, Silent};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baselines::capture::{self, Maker};
use baselines::change::{self, Needed};
use model::stored::{
    Actor, Baseline, BaselineSignature, ClusterState, Command, Component, Floor, OrderRule, PackageScheme,
    SignedBaseline, SignerRecord, Versioned, Waiver,
};
use model::{AbsolutePath, NodeName, Secret, Timestamp};
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Steps back, and waivers, hold so long unless the request says how long.
const HOLD: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// The name under which the cluster itself signs.
const CLUSTER: &str = "cluster";

/// A baseline that was asked for, to be signed.
#[derive(Debug)]
pub struct Draft {
    /// The baseline.
    pub baseline: Baseline,
    /// The present one.
    pub before: Option<Baseline>,
    /// Whether the present one says the same already, and is in use.
    pub needless: bool,
    /// The signatures that it needs.
    pub needed: Needed,
}

fn refused(text: impl Into<String>) -> RequestError {
    RequestError::conflict(text)
}

/// Drafts the baseline that a request describes.
///
/// # Errors
/// Nodes differ, or do not answer; a file, package or baseline is not there; a reason is missing.
pub async fn draft(node: &Node, actor: &Actor, wish: &BaselineWish) -> Result<Draft, RequestError> {
    let state = node.state();
    let Some(cluster) = state.cluster.as_ref().map(|cluster| cluster.id) else {
        return Err(RequestError::NoCluster(node.why_no_cluster()));
    };
    let made = clock::wall();
    let before = match state.baselines.last() {
        Some(signed) => Some(signed.baseline().map_err(|error| refused(error.to_string()))?),
        None => None,
    };
    let maker = Maker { cluster, made, by: actor.to_string(), reason: wish.reason.clone(), expires: None };
    let mut baseline = match (wish.kind, &before) {
        (BaselineKind::Capture | BaselineKind::Raise, _) => {
            captured(node, wish, before.as_ref(), maker).await?
        }
        (_, None) => return Err(refused("nothing was validated yet").next("steadfast baseline capture")),
        (BaselineKind::Rollback, Some(before)) => {
            capture::rollback(before, &target(&state, before, wish)?, maker)
        }
        (BaselineKind::Rules, Some(before)) => capture::rules(before, maker),
    };
    let until = made.plus(wish.hold_s.map_or(HOLD, Duration::from_secs));
    change_rules(&mut baseline, wish, until)?;
    let needed = change::needed(before.as_ref(), &baseline, valid_signers(&state, made).len(), made);
    if wish.kind == BaselineKind::Raise && !needed.lowered.is_empty() {
        let what = some(&needed.lowered);
        let text =
            format!("this would not only raise it: {what}; if that is right, capture it, with a reason");
        return Err(refused(text).next("steadfast baseline capture --reason WHY"));
    }
    if needed.reason {
        if baseline.reason.as_ref().is_none_or(|reason| reason.trim().is_empty()) {
            let text = format!("this takes something back, and needs a reason: {}", some(&needed.lowered));
            return Err(refused(text).next("the same with `--reason WHY`"));
        }
        baseline.expires = Some(until);
    }
    let is_used = state.baselines.last().is_some_and(|last| verified_baseline(&state, last).is_ok());
    let needless = is_used && before.as_ref().is_some_and(|before| capture::is_needless(before, &baseline));
    Ok(Draft { baseline, before, needless, needed })
}

fn some(all: &[String]) -> String {
    let shown = all.iter().take(5).cloned().collect::<Vec<_>>().join(", ");
    match all.len().saturating_sub(5) {
        0 => shown,
        more => format!("{shown}, and {more} more"),
    }
}

/// The signers whose signatures count at that time.
#[must_use]
pub fn valid_signers(state: &ClusterState, now: Timestamp) -> BTreeMap<String, SignerRecord> {
    let is_valid = |record: &SignerRecord| record.expires.is_none_or(|expires| now < expires);
    let valid = state.signers.iter().filter(|(_, record)| is_valid(record));
    valid.map(|(name, record)| (name.clone(), record.clone())).collect()
}

async fn captured(
    node: &Node,
    wish: &BaselineWish,
    before: Option<&Baseline>,
    maker: Maker,
) -> Result<Baseline, RequestError> {
    let (mut nodes, silent) = cluster_inventories(node, true).await;
    let members = node.state();
    let is_in_maintenance =
        |name: &NodeName| members.node_named(name).is_some_and(|(_, record)| record.readiness.maintenance);
    if wish.nodes.is_empty() {
        if let Some(Silent { node, reason }) = silent.first() {
            let text = format!("{node} does not say what it has ({reason}), and a baseline is for all nodes");
            return Err(refused(text).next("steadfast baseline capture --node N1 --node N2"));
        }
        nodes.retain(|name, _| !is_in_maintenance(name));
    } else {
        for name in &wish.nodes {
            if !nodes.keys().any(|other| other.as_str() == name) {
                let why =
                    silent.iter().find(|it| it.node == *name).map_or("no such node", |it| it.reason.as_str());
                return Err(refused(format!("{name} cannot be asked: {why}")).next("steadfast node list"));
            }
        }
        nodes.retain(|name, _| wish.nodes.iter().any(|wanted| wanted == name.as_str()));
    }
    let right = match &wish.right {
        Some(name) => match nodes.keys().find(|node| node.as_str() == name) {
            Some(node) => Some(node.clone()),
            None => return Err(refused(format!("{name} is none of the nodes that are captured"))),
        },
        None => None,
    };
    if nodes.values().all(|node| node.subjects.is_empty()) {
        let text = "no resource stands on any file: there is nothing to validate";
        return Err(refused(text).next("steadfast apply -f FILE"));
    }
    let told: Vec<String> = nodes.values().flat_map(|node| node.troubles.iter().cloned()).collect();
    if let Some(trouble) = told.first() {
        return Err(refused(format!(
            "the packages cannot be told, so no version could be validated: {trouble}"
        )));
    }
    capture::capture(before, &nodes, right.as_ref(), maker).map_err(|error| {
        refused(format!("{error}; mend the ones that are wrong, or say whose are right"))
            .next("steadfast baseline capture --from NODE")
    })
}

/// The baseline that is gone back to.
fn target(state: &ClusterState, before: &Baseline, wish: &BaselineWish) -> Result<Baseline, RequestError> {
    let kept = state.baselines.iter().filter_map(|signed| signed.baseline().ok());
    let kept: Vec<Baseline> = kept.filter(|it| it.generation < before.generation).collect();
    let present = before.generation;
    let found = match wish.to {
        None => capture::former(&kept, before).ok_or_else(|| {
            format!(
                "there is nothing to go back to: no baseline before {present} is kept that had other files"
            )
        }),
        Some(to) if to == present.0 => {
            Err(format!("baseline {to} is the present one; `steadfast repair` brings nodes to it"))
        }
        Some(to) => kept.iter().find(|it| it.generation.0 == to).ok_or_else(|| {
            let have: Vec<String> = kept.iter().map(|it| it.generation.to_string()).collect();
            let there = if have.is_empty() { "none".to_owned() } else { have.join(", ") };
            format!("there is no baseline {to} to go back to; kept before {present} are: {there}")
        }),
    };
    found.cloned().map_err(|why| refused(why).next("steadfast baseline history"))
}

fn change_rules(baseline: &mut Baseline, wish: &BaselineWish, until: Timestamp) -> Result<(), RequestError> {
    for package in &wish.drop_floors {
        if baseline.floors.remove(package).is_none() {
            return Err(refused(format!("there is no floor for {package}")).next("steadfast baseline show"));
        }
    }
    let reason = wish.reason.clone().unwrap_or_default();
    for floor in &wish.floors {
        let of_it = baseline.components.values().filter_map(|it| it.package.as_ref());
        let scheme = of_it.clone().find(|it| it.name == floor.package).map(|it| it.scheme);
        let scheme = scheme.unwrap_or(PackageScheme::Dpkg);
        let parsed = baselines::version::Version::parse(baselines::compare::scheme(scheme), &floor.version);
        parsed.map_err(|error| RequestError::Invalid(error.to_string()))?;
        let new = Floor { version: floor.version.clone(), scheme, reason: reason.clone() };
        baseline.floors.insert(floor.package.clone(), new);
    }
    let rule = |it: &api::OrderShown| OrderRule { first: it.first.clone(), then: it.then.clone() };
    let dropped: Vec<OrderRule> = wish.drop_order.iter().map(rule).collect();
    baseline.order.retain(|rule| !dropped.contains(rule));
    for rule in wish.order.iter().map(rule) {
        let opposite = OrderRule { first: rule.then.clone(), then: rule.first.clone() };
        if baseline.order.contains(&opposite) || rule.first == rule.then {
            let text = format!(
                "`{}` cannot come before `{}`: there is a rule to the contrary",
                rule.first, rule.then
            );
            return Err(refused(text));
        }
        if !baseline.order.contains(&rule) {
            baseline.order.push(rule);
        }
    }
    let node = match &wish.waive_on {
        Some(name) => Some(name.parse::<NodeName>().map_err(|error| refused(error.to_string()))?),
        None => None,
    };
    for path in &wish.waive {
        let path =
            path.parse().map_err(|error: model::address::InvalidAddress| refused(error.to_string()))?;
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

/// The text of a baseline, as it is signed.
#[must_use]
pub fn signed_text(baseline: &Baseline) -> String {
    String::from_utf8_lossy(&Versioned::encode(baseline)).into_owned()
}

/// Installs a baseline. The cluster signs it too, if so wanted.
///
/// # Errors
/// It is none, or too few have signed it, or somebody was faster.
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

/// Checks that enough valid signers have signed a baseline. The cluster signs it too, if so wanted.
///
/// # Errors
/// It is none, is another cluster's, or too few have signed it.
pub async fn check_signed(
    node: &Node,
    actor: &Actor,
    signed: SignedBaseline,
    cluster_signs: bool,
) -> Result<(SignedBaseline, Baseline), RequestError> {
    check_signed_with(node, actor, signed, cluster_signs, &BTreeSet::new()).await
}

/// The same, where the signers of its source count besides.
///
/// # Errors
/// As [`check_signed`].
pub(crate) async fn check_signed_with(
    node: &Node,
    actor: &Actor,
    mut signed: SignedBaseline,
    cluster_signs: bool,
    besides: &BTreeSet<String>,
) -> Result<(SignedBaseline, Baseline), RequestError> {
    let read = |signed: &SignedBaseline| {
        signed.baseline().map_err(|error| refused(format!("this is no baseline: {error}")))
    };
    let baseline = read(&signed)?;
    let state = node.state();
    let here = state.cluster.as_ref().map(|cluster| cluster.id);
    if here != Some(baseline.cluster) {
        let text = "this baseline is of another cluster: what is validated there says nothing of these nodes";
        return Err(refused(text).next("steadfast baseline capture"));
    }
    if cluster_signs {
        let seed = cluster_key(node, actor).await?;
        signed.signatures.retain(|one| one.signer != CLUSTER);
        let own = baselines::signature::sign(CLUSTER, seed.expose_secret(), &signed.text);
        signed.signatures.push(own.map_err(|error| refused(format!("the cluster's key: {error}")))?);
    }
    let state = node.state();
    let now = clock::wall();
    let signers = valid_signers(&state, now);
    let bad = baselines::signature::refused(&signed, &state.signers, CLUSTER);
    if !bad.is_empty() {
        let text = format!("a signature is no good: {}", bad.join("; "));
        return Err(refused(text).next("steadfast baseline signer list"));
    }
    let (baseline, mut good) =
        baselines::signature::verify(&signed, &signers).map_err(|error| refused(error.to_string()))?;
    good.extend(besides.iter().filter(|name| signers.contains_key(*name)).cloned());
    let before = state.baselines.last().and_then(|signed| signed.baseline().ok());
    let needed = change::needed(before.as_ref(), &baseline, signers.len(), now);
    if good.len() < needed.signers {
        let names: Vec<&str> = signers.keys().map(String::as_str).collect();
        let text = format!(
            "this takes something back ({}), so {} of those who may sign have to ({}); {} has",
            some(&needed.lowered),
            needed.signers,
            names.join(", "),
            good.iter().next().map_or("nobody", String::as_str),
        );
        return Err(refused(text).next("the same with `--key FILE` of another signer"));
    }
    if needed.reason && baseline.reason.as_ref().is_none_or(|reason| reason.trim().is_empty()) {
        return Err(refused("this takes something back, and carries no reason"));
    }
    Ok((signed, baseline))
}

/// The cluster's own key, which is made when it is needed first.
async fn cluster_key(node: &Node, actor: &Actor) -> Result<Secret, RequestError> {
    if let Some(record) = node.state().signers.get(CLUSTER) {
        let none = || {
            refused("the signer `cluster` is a person's: the cluster has no key")
                .next("steadfast baseline signer list")
        };
        return record.private_key.clone().ok_or_else(none);
    }
    // Before the first baseline it has no key yet, whoever else may sign.
    if !node.state().signers.is_empty() && !node.state().baselines.is_empty() {
        let text = "the cluster itself may not sign any more: somebody removed its key";
        return Err(refused(text).next("the same with `--key FILE` and `--without-cluster`"));
    }
    let seed = STANDARD.encode(clock::random::<32>());
    let public_key = baselines::signature::public_key(&seed).map_err(|error| refused(error.to_string()))?;
    let command = Command::AddSigner {
        name: CLUSTER.to_owned(),
        public_key,
        private_key: Some(Secret::new(seed.clone())),
        expires: None,
    };
    match node.write(actor.clone(), command).await {
        Ok(revision) => {
            // What it signs is checked against the signers that this node knows.
            node.catch_up(revision).await;
            Ok(Secret::new(seed))
        }
        // Another was faster.
        Err(problem) => {
            let there = node.state().signers.get(CLUSTER).and_then(|record| record.private_key.clone());
            there.ok_or_else(|| problem.into())
        }
    }
}

/// A baseline as clients send it.
#[must_use]
pub fn signed_baseline(text: &api::SignedText) -> SignedBaseline {
    let one = |it: &api::SignatureShown| BaselineSignature {
        signer: it.signer.clone(),
        signature: it.signature.clone(),
    };
    SignedBaseline { text: text.text.clone(), signatures: text.signatures.iter().map(one).collect() }
}

/// The components that differ between two baselines, as they are shown.
#[must_use]
pub fn changed_components(
    from: &BTreeMap<AbsolutePath, Component>,
    to: &BTreeMap<AbsolutePath, Component>,
) -> Vec<ComponentChange> {
    let shown = |it: change::Change| ComponentChange {
        path: it.path.to_string(),
        direction: it.direction.to_string(),
        from: it.from,
        to: it.to,
    };
    change::between(from, to).into_iter().map(shown).collect()
}
