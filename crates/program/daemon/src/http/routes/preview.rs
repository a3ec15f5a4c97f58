//! Previews: the effect that a change would have, and the equivalent command.

pub(super) mod effects;
#[cfg(test)]
mod tests;

use super::plan::leader_inputs;
use super::{baseline, groups, nodes, promotion, rollouts};
use crate::http::caller::{Administrator, Operator, Viewer, require_role};
use crate::http::{ApiState, compute};
use api::verb::{SubjectKind, Verb};
use api::{
    BaselineDraft, BaselineDraftRequest, BaselineKind, Intent, Preview, Problem, ProblemKind, PromoteRequest,
    RolloutRequest,
};
use api_server::body::{Body, Query, parse};
use api_server::problem::{ApiError, ApiResult};
use axum::extract::{Path, State};
use axum::{Extension, Json};
use model::stored::{Actor, Role};
use node_runtime::confirm_down;
use node_runtime::member::LocalMember;
use std::sync::Arc;

/// The soak time for each node in a rollout, in seconds. It equals the default of the CLI.
pub(super) const SOAK_S: u64 = 5;

pub async fn preview(
    State(api): State<ApiState>,
    Extension(components): Extension<component_manager::Node>,
    Viewer(actor): Viewer,
    Query(mut intent): Query<Intent>,
) -> ApiResult<Preview> {
    let entry = intent.verb.entry();
    if entry.role == Role::Administrator {
        require_role(&api.node, &actor, entry.role, &api::json_name(intent.verb)).await?;
    }
    check_subject(&api.node, &intent)?;
    let inputs = leader_inputs(&api).await?;
    let subject = if intent.subject.is_empty() { "the cluster" } else { &intent.subject };
    let mut preview = Preview {
        revision: inputs.revision,
        title: entry.title.replace("{subject}", subject),
        meaning: entry.meaning.to_owned(),
        command: command_line(&intent),
        refusal: None,
        to: None,
        destinations: Vec::new(),
        groups: Vec::new(),
        outages: Vec::new(),
        notes: Vec::new(),
    };
    let mut drained = Vec::new();
    match other_effects(&api, components, actor, &intent, &mut drained).await {
        Ok(notes) => preview.notes = notes,
        Err(ApiError(problem)) => preview.refusal = Some(problem.message),
    }
    if let Some(Ok(target)) = confirmed_member(&api.node, &intent) {
        intent.subject = target.to_string();
    }
    let state = api.node.state()?;
    Ok(Json(
        compute::run_short(move || effects::with_group_effects(preview, &state, inputs, &intent, &drained))
            .await?,
    ))
}

fn check_subject(node: &LocalMember, intent: &Intent) -> Result<(), Problem> {
    let (state, subject, verb) = (node.state()?, intent.subject.as_str(), api::json_name(intent.verb));
    let bad =
        |text: String| Err(Problem::new(ProblemKind::BadRequest, text).next("steadfast preview --help"));
    let missing = |kind: &str| {
        Problem::new(ProblemKind::NotFound, format!("no {kind} named `{subject}`"))
            .next(format!("steadfast {kind} list"))
    };
    match intent.verb.entry().subject {
        SubjectKind::Nothing | SubjectKind::GroupOrAll | SubjectKind::NodeOrAll if subject.is_empty() => {
            Ok(())
        }
        SubjectKind::Nothing => bad(format!("`{verb}` takes no subject")),
        _ if subject.is_empty() => bad(format!("`{verb}` requires a subject")),
        _ if intent.verb == Verb::Promote && intent.to.is_empty() => {
            bad(format!("`{verb}` requires a target node"))
        }
        _ if confirmed_member(node, intent).is_some_and(|found| found.is_ok()) => Ok(()),
        SubjectKind::Group | SubjectKind::GroupOrAll => groups::existing_group(node, subject).map(drop),
        SubjectKind::Node | SubjectKind::NodeOrAll => {
            state.member_named(&parse(subject)?).map(drop).ok_or_else(|| missing("node"))
        }
        SubjectKind::Resource => {
            let Some((group, name)) = subject.split_once('/') else {
                return bad(format!("`{verb}` requires GROUP/RESOURCE"));
            };
            let mut resources =
                state.spec.group(&parse(group)?).into_iter().flat_map(|group| &group.resources);
            resources
                .find(|resource| resource.name.as_str() == name)
                .map(drop)
                .ok_or_else(|| missing("resource"))
        }
        SubjectKind::Text => Ok(()),
    }
}

/// For `confirm-down`, returns the target member, which may already be evicted.
fn confirmed_member(node: &LocalMember, intent: &Intent) -> Option<Result<model::NodeName, Problem>> {
    (intent.verb == Verb::ConfirmDown).then(|| confirm_down::resolve_target(node, &parse(&intent.subject)?))
}

/// Formats the equivalent command, quoted for a shell.
fn command_line(intent: &Intent) -> String {
    let quoted = |text: &str| match text.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:".contains(c)) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', "'\\''")),
    };
    let arguments = intent.verb.entry().command.replace("{subject}", &quoted(&intent.subject));
    let mut line = format!("steadfast {}", arguments.trim_end().trim_end_matches(" --node"));
    if intent.verb.needs_reason() {
        line += &format!(" --reason {}", quoted(reason_or_placeholder(intent)));
    }
    if !intent.credentials.is_empty() {
        line += &format!(" --credentials {}", quoted(&intent.credentials));
    }
    line
}

fn reason_or_placeholder(intent: &Intent) -> &str {
    if intent.reason.is_empty() { "WHY" } else { &intent.reason }
}

/// Returns the effects that are not plan steps, or the reason why the change would be rejected. Appends to `drained`
/// the nodes that a rollout would drain in turn.
async fn other_effects(
    api: &ApiState,
    components: component_manager::Node,
    actor: Actor,
    intent: &Intent,
    drained: &mut Vec<String>,
) -> Result<Vec<String>, ApiError> {
    let node = &api.node;
    let (quorum, state) = (node.quorum_after_restart().await, node.state()?);
    let conflict = |text: String| Err(Problem::new(ProblemKind::Conflict, text).into());
    match intent.verb {
        _ if !quorum.is_reachable() => Err(node.no_quorum(&quorum, false).into()),
        Verb::Online => Ok(super::cluster_stop::require_started(node, &intent.subject).map(|()| Vec::new())?),
        Verb::Promote => Ok(vec![describe_promotion_loss(api, actor, intent).await?]),
        Verb::Evict => {
            Ok(nodes::require_quorum_after_eviction(node, &parse(&intent.subject)?).map(|()| Vec::new())?)
        }
        Verb::ConfirmDown => {
            Ok(confirm_down::check_target(node, &parse(&intent.subject)?).await.map(|()| Vec::new())?)
        }
        Verb::RolloutPause | Verb::RolloutResume | Verb::RolloutAbort
            if state.rollout.as_ref().is_none_or(|rollout| rollout.has_ended()) =>
        {
            conflict("no rollout is in progress".to_owned())
        }
        Verb::Repair => {
            let request = RolloutRequest { dry_run: true, ..repair_request(intent) };
            let Json(rollout) =
                rollouts::start(State(node.clone()), Extension(components), Operator(actor), Body(request))
                    .await?;
            drained.extend(rollout.nodes.into_iter().map(|node| node.name));
            Ok(vec![rollout.text])
        }
        Verb::Capture | Verb::Raise | Verb::Waive | Verb::Rollback => {
            let draft = baseline_draft(node, components, actor, intent).await?;
            let restored = state.nodes.values().filter(|_| intent.verb == Verb::Rollback);
            drained.extend(restored.map(|record| record.name.to_string()));
            let changes = draft.changes.iter().map(|change| {
                format!("{}: {} ({} → {})", change.path, change.direction, change.from, change.to)
            });
            Ok([format!("baseline {} is signed by the cluster", draft.generation)]
                .into_iter()
                .chain(changes)
                .collect())
        }
        _ => Ok(Vec::new()),
    }
}

async fn describe_promotion_loss(api: &ApiState, actor: Actor, intent: &Intent) -> Result<String, ApiError> {
    let request = PromoteRequest { on: parse(&intent.to)?, accept_data_loss: false, dry_run: true };
    let (state, group) = (api.extract(), Path(intent.subject.clone()));
    let Json(loss) = promotion::promote(state, Administrator(actor), group, Body(request)).await?;
    Ok(loss.text)
}

pub(super) fn repair_request(intent: &Intent) -> RolloutRequest {
    let nodes = Some(intent.subject.clone()).filter(|name| !name.is_empty()).into_iter().collect();
    RolloutRequest { nodes, soak_s: SOAK_S, ..RolloutRequest::default() }
}

/// Drafts the next baseline. Fails if it changes nothing or needs more than the cluster's own signature.
pub(super) async fn baseline_draft(
    node: &Arc<LocalMember>,
    components: component_manager::Node,
    actor: Actor,
    intent: &Intent,
) -> Result<BaselineDraft, ApiError> {
    let mut request = match intent.verb {
        Verb::Capture => BaselineDraftRequest::new(BaselineKind::Capture),
        Verb::Raise => BaselineDraftRequest::new(BaselineKind::Raise),
        Verb::Rollback => BaselineDraftRequest::new(BaselineKind::Rollback),
        _ => BaselineDraftRequest {
            waive: vec![intent.subject.clone()],
            hold_s: Some(86_400),
            ..BaselineDraftRequest::new(BaselineKind::Rules)
        },
    };
    request.reason = intent.verb.needs_reason().then(|| reason_or_placeholder(intent).to_owned());
    let Json(draft) =
        baseline::draft(State(node.clone()), Extension(components), Administrator(actor), Body(request))
            .await?;
    let refusal = match draft.signers_needed {
        _ if draft.needless => "the current baseline would not change".to_owned(),
        0 | 1 => return Ok(draft),
        count => format!("this baseline requires {count} signatures; sign it with the command line"),
    };
    Err(Problem::new(ProblemKind::Conflict, refusal).into())
}
