//! Routes for baselines, against which nodes are validated, and for their signers.

use super::components::component_to_api;
use crate::http::caller::{Administrator, Viewer};
use api::{
    BaselineDiff, BaselineDiffQuery, BaselineDraft, BaselineDraftRequest, BaselineInfo, BaselineInstall,
    BaselineQuery, BaselineSummary, Changed, FileInfo, FloorInfo, OrderInfo, Problem, ProblemKind,
    SignatureInfo, SignedText, SignerInfo, SignerRequest, SubjectInfo, WaiverInfo,
};
use api_server::body::{Body, Query};
use api_server::problem::{ApiError, ApiResult};
use axum::extract::{Path, State};
use axum::{Extension, Json};
use component_manager::components::{
    changed_components, remove_obsolete_uses, signed_baseline, signed_text, valid_signers,
};
use component_manager::{components as management, rollouts};
use model::stored::{Baseline, BaselineOrigin, ClusterState, Command, SignedBaseline};
use node_data::clock;
use node_runtime::member::LocalMember;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The maximum length of a signer name. Names are printed and appear in paths.
const SIGNER_NAME_LEN_MAX: usize = 64;

fn no_baseline() -> ApiError {
    Problem::new(ProblemKind::NotFound, "no baseline has been captured yet")
        .next("steadfast baseline capture")
        .into()
}

/// Returns the baseline with the given generation, or the current baseline if none is given.
fn find_baseline(
    state: &ClusterState,
    requested: Option<u64>,
) -> Result<(Arc<SignedBaseline>, Baseline), ApiError> {
    let read = |signed: &Arc<SignedBaseline>| Some((signed.clone(), signed.baseline().ok()?));
    let mut retained: Vec<_> = state.baselines.iter().filter_map(read).collect();
    let Some(requested) = requested else { return retained.pop().ok_or_else(no_baseline) };
    let available: Vec<String> =
        retained.iter().map(|(_, baseline)| baseline.generation.to_string()).collect();
    retained.into_iter().find(|(_, baseline)| baseline.generation.0 == requested).ok_or_else(|| {
        let text = format!("baseline {requested} does not exist (available: {})", available.join(", "));
        Problem::new(ProblemKind::NotFound, text).next("steadfast baseline history").into()
    })
}

pub async fn show(
    State(node): State<Arc<LocalMember>>,
    _: Viewer,
    Query(query): Query<BaselineQuery>,
) -> ApiResult<BaselineInfo> {
    let state = node.state()?;
    let (signed, baseline) = find_baseline(&state, query.generation)?;
    let subject = |(name, subject): (&String, &model::stored::Subject)| SubjectInfo {
        name: name.clone(),
        resources: Vec::new(),
        files: subject
            .files
            .iter()
            .map(|path| FileInfo { path: path.to_string(), why: String::new() })
            .collect(),
        problems: subject.problems.iter().cloned().collect(),
    };
    let waiver = |waiver: &model::stored::Waiver| WaiverInfo {
        path: waiver.path.to_string(),
        node: waiver.node.as_ref().map(ToString::to_string),
        until: waiver.until.to_string(),
        reason: waiver.reason.clone(),
    };
    let floor = |(package, floor): (&String, &model::stored::Floor)| FloorInfo {
        package: package.clone(),
        version: floor.version.clone(),
    };
    let files = baseline
        .components
        .iter()
        .map(|(path, file)| component_to_api(path, file, api::ComponentState::Validated));
    Ok(Json(BaselineInfo {
        summary: summarize(&state, &signed, &baseline),
        components: files.collect(),
        subjects: baseline.subjects.iter().map(subject).collect(),
        floors: baseline.floors.iter().map(floor).collect(),
        order: baseline
            .order
            .iter()
            .map(|rule| OrderInfo { first: rule.first.clone(), then: rule.then.clone() })
            .collect(),
        waivers: baseline.waivers.iter().map(waiver).collect(),
        signed: signed_to_api(&signed),
    }))
}

fn signed_to_api(signed: &SignedBaseline) -> SignedText {
    let signatures = signed
        .signatures
        .iter()
        .map(|entry| SignatureInfo { signer: entry.signer.clone(), signature: entry.signature.clone() });
    SignedText { text: signed.text.clone(), signatures: signatures.collect() }
}

fn summarize(state: &ClusterState, signed: &Arc<SignedBaseline>, baseline: &Baseline) -> BaselineSummary {
    let verified = baselines::signature::verify(signed, &state.signers);
    let (signers, problem) = match verified {
        Ok((_, signers)) => (signers.into_iter().collect(), None),
        Err(error) => (Vec::new(), Some(error.to_string())),
    };
    BaselineSummary {
        generation: baseline.generation.0,
        made: baseline.made.to_string(),
        by: baseline.by.clone(),
        origin: match &baseline.origin {
            BaselineOrigin::Capture { nodes } => {
                let names: Vec<&str> = nodes.iter().map(model::NodeName::as_str).collect();
                format!("captured from {}", names.join(", "))
            }
            BaselineOrigin::Rollback { to } => format!("rollback to {to}"),
            BaselineOrigin::Rules => "rules".to_owned(),
            BaselineOrigin::Bundle { name, version } => format!("{name} {version}"),
        },
        reason: baseline.reason.clone(),
        expires: baseline.expires.map(|at| at.to_string()),
        signers,
        files: baseline.components.len() as u64,
        present: state.baselines.last().is_some_and(|last| Arc::ptr_eq(last, signed)),
        problem,
    }
}

pub async fn history(State(node): State<Arc<LocalMember>>, _: Viewer) -> ApiResult<Vec<BaselineSummary>> {
    let state = node.state()?;
    let read = |signed: &Arc<SignedBaseline>| Some(summarize(&state, signed, &signed.baseline().ok()?));
    Ok(Json(state.baselines.iter().filter_map(read).collect()))
}

pub async fn diff(
    State(node): State<Arc<LocalMember>>,
    _: Viewer,
    Query(query): Query<BaselineDiffQuery>,
) -> ApiResult<BaselineDiff> {
    let state = node.state()?;
    let (_, to) = find_baseline(&state, query.to)?;
    let before = query.from.unwrap_or(to.generation.0.saturating_sub(1));
    let from = match before {
        0 => BTreeMap::new(),
        before => find_baseline(&state, Some(before))?.1.components,
    };
    let changes = changed_components(&from, &to.components);
    Ok(Json(BaselineDiff { from: before, to: to.generation.0, changes }))
}

pub async fn draft(
    State(node): State<Arc<LocalMember>>,
    Extension(components): Extension<component_manager::Node>,
    Administrator(actor): Administrator,
    Body(request): Body<BaselineDraftRequest>,
) -> ApiResult<BaselineDraft> {
    let draft = management::draft(&components, &actor, &request).await?;
    let nothing = BTreeMap::new();
    let before = draft.before.as_ref().map_or(&nothing, |before| &before.components);
    Ok(Json(BaselineDraft {
        generation: draft.baseline.generation.0,
        needless: draft.is_redundant,
        text: signed_text(&draft.baseline),
        changes: changed_components(before, &draft.baseline.components),
        lowered: draft.needed.lowered,
        signers_needed: draft.needed.signers as u64,
        signers: valid_signers(&*node.state()?, clock::wall()).into_keys().collect(),
    }))
}

pub async fn install(
    Extension(components): Extension<component_manager::Node>,
    Administrator(actor): Administrator,
    Body(request): Body<BaselineInstall>,
) -> ApiResult<Changed> {
    let signed = signed_baseline(&request.signed);
    let baseline = management::install(&components, actor.clone(), signed, request.cluster_signs).await?;
    rollouts::retain_now(&components, &baseline).await;
    remove_obsolete_uses(&components, &actor, &baseline).await;
    let text =
        format!("baseline {} with {} files is now active", baseline.generation, baseline.components.len());
    Ok(Json(Changed { revision: components.last_revision().0, text }))
}

pub async fn signers(State(node): State<Arc<LocalMember>>, _: Viewer) -> ApiResult<Vec<SignerInfo>> {
    let to_api = |(name, signer): (&String, &model::stored::SignerRecord)| SignerInfo {
        name: name.clone(),
        public_key: signer.public_key.clone(),
        added: signer.added.to_string(),
        by: signer.by.clone(),
        expires: signer.expires.map(|at| at.to_string()),
        held_by_cluster: signer.private_key.is_some(),
    };
    Ok(Json(node.state()?.signers.iter().map(to_api).collect()))
}

pub async fn add_signer(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
    Body(request): Body<SignerRequest>,
) -> ApiResult<Changed> {
    let bad = |text: String| ApiError::from(Problem::new(ProblemKind::BadRequest, text));
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '@');
    if request.name.is_empty()
        || request.name.len() > SIGNER_NAME_LEN_MAX
        || !request.name.chars().all(is_plain)
    {
        let text = format!(
            "invalid signer name `{}`: expected 1 to 64 letters, digits, `.`, `_`, `-` or `@`",
            request.name
        );
        return Err(bad(text.chars().take(200).collect()));
    }
    baselines::signature::check_public_key(&request.public_key).map_err(|error| bad(error.to_string()))?;
    let expires = request.ttl_s.map(|seconds| clock::wall().plus(Duration::from_secs(seconds)));
    let (name, public_key) = (request.name, request.public_key);
    let text = format!("{name} was added as a baseline signer");
    let written =
        node.write(actor, Command::AddSigner { name, public_key, private_key: None, expires }).await?;
    Ok(Json(Changed { revision: written.revision.0, text }))
}

pub async fn remove_signer(
    State(node): State<Arc<LocalMember>>,
    Administrator(actor): Administrator,
    Path(name): Path<String>,
) -> ApiResult<Changed> {
    let state = node.state()?;
    let mut rest = state.signers.clone();
    rest.remove(&name);
    if let Some(present) = state.baselines.last()
        && baselines::signature::verify(present, &state.signers).is_ok()
        && baselines::signature::verify(present, &rest).is_err()
    {
        let text = format!(
            "cannot remove `{name}`: the current baseline has no other valid signature and would be unusable"
        );
        let problem = Problem::new(ProblemKind::Conflict, text);
        return Err(problem.next("steadfast baseline raise --key FILE (of another signer)").into());
    }
    let text = format!("{name} was removed as a baseline signer");
    let written = node.write(actor, Command::RemoveSigner { name }).await?;
    Ok(Json(Changed { revision: written.revision.0, text }))
}
