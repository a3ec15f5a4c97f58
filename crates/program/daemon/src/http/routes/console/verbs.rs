//! Changes made from the console. Each is previewed, rejected if the cluster has changed since the preview, and then
//! executed by the same handlers that serve all other clients.

use super::{Page, Visitor, html, redirect, status_of};
use crate::http::caller::{Administrator, Operator};
use crate::http::routes::preview::{SOAK_S, baseline_draft, repair_request};
use crate::http::routes::{
    baseline, cluster_stop, credentials, groups, nodes, preview as previews, promotion, resources, rollouts,
    sessions, third_vote,
};
use api::verb::Verb;
use api::{
    BaselineInstall, Changed, Intent, MaintenanceRequest, MoveRequest, Problem, ProblemKind, PromoteRequest,
    ResourceVerb, RolloutRequest, SignedText, TiebreakerRequest,
};
use api_server::body::{Body, Query, parse};
use api_server::problem::{ApiError, ApiResult};
use axum::Json;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use model::Revision;
use node_runtime::expected_revision;

/// The form below a preview.
#[derive(serde::Deserialize)]
pub(super) struct Confirmation {
    revision: u64,
    #[serde(default)]
    typed: String,
    #[serde(default)]
    reason: String,
}

pub(super) async fn preview(visitor: Visitor, Query(intent): Query<Intent>) -> Page {
    preview_page(&visitor, &intent, None).await
}

async fn preview_page(visitor: &Visitor, intent: &Intent, problem: Option<&Problem>) -> Page {
    let Json(preview) =
        previews::preview(visitor.state(), visitor.manager(), visitor.as_viewer(), Query(intent.clone()))
            .await?;
    Ok(html(
        problem.map_or(StatusCode::OK, status_of),
        console::verb::page(&visitor.frame(), intent, &preview, problem),
    ))
}

/// Executes a change and redirects to the page that shows the result. On failure, shows a new preview with the error.
pub(super) async fn confirm(
    visitor: Visitor,
    Query(intent): Query<Intent>,
    Form(form): Form<Confirmation>,
) -> Page {
    let (verb, revision) = (intent.verb, Revision(form.revision));
    visitor.require_role(verb.entry().role, &api::json_name(verb)).await?;
    let intent = Intent { reason: form.reason.trim().to_owned(), ..intent };
    let conflict = |text: &str| Problem::new(ProblemKind::Conflict, text);
    let problem = if revision < visitor.api.node.state()?.requested {
        conflict("The cluster changed after the preview, so nothing was done. Review the updated preview.")
    } else if verb.is_irreversible() && form.typed.trim() != intent.subject {
        conflict(&format!("Type {} to continue.", intent.subject))
    } else if verb.needs_reason() && intent.reason.is_empty() {
        conflict("Enter a reason to continue.")
    } else {
        match expected_revision::scope(revision, make_change(&visitor, &intent)).await {
            Ok(changed) => {
                visitor.api.node.catch_up(Revision(changed.revision)).await;
                return Ok(redirect(page_after(verb)));
            }
            Err(ApiError(problem)) => problem,
        }
    };
    preview_page(&visitor, &intent, Some(&problem)).await
}

fn page_after(verb: Verb) -> &'static str {
    match verb {
        Verb::Repair | Verb::Rollback | Verb::RolloutPause | Verb::RolloutResume | Verb::RolloutAbort => {
            "/console/rollout"
        }
        Verb::Capture | Verb::Raise | Verb::Waive => "/console/components",
        Verb::SetThirdVote | Verb::ClearThirdVote => "/console/configuration",
        Verb::Revoke => "/console/access",
        _ => "/console/",
    }
}

/// Executes a change. The caller must have checked the role that the verb requires.
async fn make_change(visitor: &Visitor, intent: &Intent) -> ApiResult<Changed> {
    let (actor, subject) = (&visitor.session.actor, Path(intent.subject.clone()));
    let (operator, administrator) = (Operator(actor.clone()), Administrator(actor.clone()));
    let maintenance = Body(MaintenanceRequest { on: intent.verb == Verb::MaintenanceOn });
    match intent.verb {
        Verb::Move => {
            let request = MoveRequest { to: Some(parse(&intent.to)?), ..MoveRequest::default() };
            groups::relocate(visitor.state(), operator, subject, Body(request)).await
        }
        Verb::Promote => {
            let request = PromoteRequest { on: parse(&intent.to)?, accept_data_loss: true, dry_run: false };
            promotion::promote(visitor.state(), administrator, subject, Body(request)).await
        }
        Verb::Online => groups::online(visitor.state(), operator, subject).await,
        Verb::Offline => groups::offline(visitor.state(), operator, subject).await,
        Verb::MaintenanceOn | Verb::MaintenanceOff => match subject.is_empty() {
            true => groups::maintenance_of_all(visitor.state(), operator, maintenance).await,
            false => groups::maintenance(visitor.state(), operator, subject, maintenance).await,
        },
        Verb::ClusterStop => cluster_stop::stop_cluster(visitor.state(), operator).await,
        Verb::ClusterStart => cluster_stop::start_cluster(visitor.state(), operator).await,
        Verb::Clear => act_on_resource(visitor, operator, intent, ResourceVerb::Clear).await,
        Verb::Restart => act_on_resource(visitor, operator, intent, ResourceVerb::Restart).await,
        Verb::Fail => act_on_resource(visitor, operator, intent, ResourceVerb::Fail).await,
        Verb::Drain => nodes::drain(visitor.state(), operator, subject).await,
        Verb::Pause => nodes::pause(visitor.state(), operator, subject).await,
        Verb::Resume => nodes::resume(visitor.state(), operator, subject).await,
        Verb::ConfirmDown => nodes::confirm_down(visitor.state(), administrator, subject).await,
        Verb::Evict => nodes::evict(visitor.state(), administrator, subject).await,
        Verb::Repair => start_rollout(visitor, repair_request(intent)).await,
        Verb::RolloutPause => rollouts::control(visitor.state(), operator, Path("pause".to_owned())).await,
        Verb::RolloutResume => rollouts::control(visitor.state(), operator, Path("resume".to_owned())).await,
        Verb::RolloutAbort => rollouts::control(visitor.state(), operator, Path("abort".to_owned())).await,
        Verb::Capture | Verb::Raise | Verb::Waive | Verb::Rollback => change_baseline(visitor, intent).await,
        Verb::SetThirdVote => {
            let credentials = Some(intent.credentials.clone()).filter(|path| !path.is_empty());
            third_vote::set(
                visitor.state(),
                administrator,
                Body(TiebreakerRequest { place: subject.0, credentials }),
            )
            .await
        }
        Verb::ClearThirdVote => third_vote::clear(visitor.state(), administrator).await,
        Verb::Revoke => credentials::revoke(visitor.state(), administrator, subject).await,
        Verb::EndSessions => sessions::end_sessions(visitor.state(), administrator).await,
    }
}

async fn act_on_resource(
    visitor: &Visitor,
    operator: Operator,
    intent: &Intent,
    verb: ResourceVerb,
) -> ApiResult<Changed> {
    let (group, name) = intent.subject.split_once('/').unwrap_or_default();
    let Json(result) =
        resources::act(visitor.state(), operator, Path((group.to_owned(), name.to_owned(), verb))).await?;
    Ok(Json(Changed { revision: result.revision, text: result.text }))
}

async fn start_rollout(visitor: &Visitor, request: RolloutRequest) -> ApiResult<Changed> {
    let operator = Operator(visitor.session.actor.clone());
    let Json(started) = rollouts::start(visitor.state(), visitor.manager(), operator, Body(request)).await?;
    Ok(Json(Changed { revision: visitor.api.node.last_revision().0, text: started.text }))
}

async fn change_baseline(visitor: &Visitor, intent: &Intent) -> ApiResult<Changed> {
    let actor = &visitor.session.actor;
    let draft = baseline_draft(&visitor.api.node, visitor.components.clone(), actor.clone(), intent).await?;
    let install = BaselineInstall {
        signed: SignedText { text: draft.text, signatures: Vec::new() },
        cluster_signs: true,
    };
    if intent.verb == Verb::Rollback {
        return start_rollout(
            visitor,
            RolloutRequest { target: Some(install), soak_s: SOAK_S, ..RolloutRequest::default() },
        )
        .await;
    }
    baseline::install(visitor.manager(), Administrator(actor.clone()), Body(install)).await
}
