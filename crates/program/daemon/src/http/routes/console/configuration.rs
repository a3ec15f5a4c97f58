//! The Configuration page: a form edits the cluster configuration, a review shows the result, and `apply` stores it.
//!
//! The node stores no draft. Each form carries the revision that it is based on. If the configuration has changed
//! since, the edit is merged into the current version and reviewed again.

use super::pages::GroupFilter;
use super::{Page, Visitor, html, not_found, redirect, status_of};
use crate::http::compute;
use crate::http::routes::apply::current_text;
use crate::http::routes::config_versions::version_text;
use crate::http::routes::config_wait::wait_for_change;
use crate::http::routes::plan::leader_inputs;
use crate::http::routes::preview::effects::group_effects;
use crate::http::routes::{apply as applying, notifications, types};
use api::{ApplyRequest, GroupEffect, PlanInputs, Problem, ProblemKind, TypeQuery, WaitRequest};
use api_server::body::{Body, Query};
use api_server::problem::ApiError;
use axum::Json;
use axum::extract::{Form, Path};
use axum::http::StatusCode;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use console::configuration::fields::{Field, SectionKind, Target, fields};
use console::configuration::form;
use console::configuration::review::{self, AfterApply, Review};
use declaration::edit::{Document, Section, Shape};
use declaration::merge::{Merged, merge_edit};
use model::Revision;
use model::desired::{ClusterSpec, ResourceSpec};
use model::stored::ClusterState;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const PAGE: &str = "Configuration";

pub(super) fn bad_request(text: impl Into<String>) -> Problem {
    Problem::new(ProblemKind::BadRequest, text)
}

pub(super) async fn list(visitor: Visitor, Query(filter): Query<GroupFilter>) -> Page {
    visitor.as_administrator(PAGE).await?;
    visitor
        .render(move |frame, snapshot| {
            Ok(console::configuration::page(frame, snapshot, filter.groups.trim()))
        })
        .await
}

fn find_resource<'s>(spec: &'s ClusterSpec, group: &str, name: &str) -> Option<&'s ResourceSpec> {
    spec.group(&group.parse().ok()?)?.resources.iter().find(|resource| resource.name.as_str() == name)
}

fn section_exists(state: &ClusterState, section: Section<'_>) -> bool {
    match section {
        Section::Cluster => true,
        Section::Node(name) => state.nodes.values().any(|node| node.name.as_str() == name),
        Section::Group(name) => state.spec.groups.iter().any(|group| group.name.as_str() == name),
        Section::Resource(group, name) => find_resource(&state.spec, group, name).is_some(),
    }
}

/// Returns the empty fields of a form. For an existing resource, also sets the resource type in `target`.
async fn empty_fields(
    visitor: &Visitor,
    state: &ClusterState,
    target: &mut Target,
) -> Result<Vec<Field>, Problem> {
    visitor.as_administrator(PAGE).await?;
    if target.section == SectionKind::Resource && !section_exists(state, Section::Group(&target.group)) {
        return Err(not_found(&format!("group {}", target.group)));
    }
    if !target.is_new() && !section_exists(state, target.section_named(&target.name)) {
        return Err(not_found(&target.name));
    }
    if let Some(known) = find_resource(&state.spec, &target.group, &target.name) {
        target.kind = known.kind.to_string();
    }
    let mut described = None;
    if !target.kind.is_empty() && declaration::resource_type(&target.kind).is_none() {
        // Errors are ignored here, because the review reports a type that no node has.
        described = types::show(visitor.state(), visitor.as_viewer(), Path(target.kind.clone())).await.ok();
    }
    Ok(fields(target, &described.and_then(|response| response.0.parameters).unwrap_or_default()))
}

pub(super) async fn section_form(visitor: Visitor, Query(mut target): Query<Target>) -> Page {
    let (state, frame) = (visitor.api.node.state()?, visitor.frame());
    let mut fields = empty_fields(&visitor, &state, &mut target).await?;
    if target.section == SectionKind::Resource && target.kind.is_empty() {
        let Json(found) =
            types::list(visitor.state(), visitor.as_viewer(), Query(TypeQuery { described: None })).await?;
        let names: Vec<String> = found.types.into_iter().map(|kind| kind.name).collect();
        return Ok(html(StatusCode::OK, form::type_choice_page(&frame, &target.group, &names)));
    }
    let page = compute::run_short(move || {
        let mut document =
            Document::parse(&current_text(&state)).map_err(|error| bad_request(error.to_string()))?;
        for field in &mut fields {
            field.value = document.value(target.section_named(&target.name), &field.key, field.shape);
        }
        Ok(html(StatusCode::OK, form::section_form(&frame, &target, &fields, state.revision.0, None)))
    });
    page.await?
}

pub(super) async fn review_section(
    visitor: Visitor,
    Query(mut target): Query<Target>,
    Form(sent): Form<BTreeMap<String, String>>,
) -> Page {
    let state = visitor.api.node.state()?;
    let mut fields = empty_fields(&visitor, &state, &mut target).await?;
    // A key that is missing from the submitted form is left unchanged.
    fields.retain_mut(|field| sent.get(&field.key).map(|value| field.value.clone_from(value)).is_some());
    let revision = sent
        .get(".revision")
        .and_then(|text| text.parse().ok())
        .ok_or_else(|| bad_request("the form has no revision"))?;
    let reviewed = async {
        // The fields have the values of that version, so editing the current text would revert other users' changes.
        let base = base_text(&state, revision).await?;
        let (state, target, fields) = (state.clone(), target.clone(), fields.clone());
        let edit = move || edited_text(&state, &base, &target, &fields, sent.contains_key(".remove"));
        let draft = Draft::new(compute::run_short(edit).await??, revision);
        match rebase_draft(&visitor, draft).await {
            Ok(draft) => review_page(&visitor, &draft).await,
            Err(page) => Ok(*page),
        }
    };
    reviewed.await.or_else(|ApiError(problem)| {
        Ok(html(
            status_of(&problem),
            form::section_form(&visitor.frame(), &target, &fields, revision, Some(&problem)),
        ))
    })
}

fn edited_text(
    state: &ClusterState,
    base: &str,
    target: &Target,
    fields: &[Field],
    removes: bool,
) -> Result<String, Problem> {
    let typed_name = fields.iter().find(|field| field.key == "name").filter(|_| target.is_new());
    let name = typed_name.map_or(target.name.as_str(), |field| field.value.trim());
    let section = target.section_named(name);
    if target.is_new() && section_exists(state, section) {
        return Err(bad_request(format!("`{name}` already exists; choose another name")));
    }
    let mut document = Document::parse(base).map_err(|error| bad_request(error.to_string()))?;
    if target.is_new() {
        document.set(section, "type", Shape::Text, &target.kind);
    }
    match removes {
        true => document.remove(section),
        false => fields.iter().for_each(|field| document.set(section, &field.key, field.shape, &field.value)),
    }
    Ok(document.text())
}

pub(super) async fn text_form(visitor: Visitor) -> Page {
    visitor.as_administrator(PAGE).await?;
    let (state, frame) = (visitor.api.node.state()?, visitor.frame());
    let page = move || form::text_form(&frame, &current_text(&state), state.revision.0, None);
    Ok(html(StatusCode::OK, compute::run_short(page).await?))
}

#[derive(serde::Deserialize)]
pub(super) struct TextForm {
    revision: u64,
    text: String,
    #[serde(default)]
    then: AfterApply,
}

pub(super) async fn review_text(visitor: Visitor, Form(sent): Form<TextForm>) -> Page {
    visitor.as_administrator(PAGE).await?;
    // Browsers send every line end as CR LF.
    let has_crlf = visitor.api.node.state()?.declaration.contains("\r\n");
    let text = if has_crlf { sent.text } else { sent.text.replace("\r\n", "\n") };
    Ok(review_draft(&visitor, Draft::new(text, sent.revision)).await)
}

/// An edited configuration that has not been applied.
pub(super) struct Draft {
    text: String,
    /// The revision whose configuration was edited.
    revision: u64,
    /// The edit was made to an earlier version, and merged into the one at `revision`.
    is_reapplied: bool,
    /// The user's choice in an earlier review of this edit.
    after_apply: AfterApply,
}

impl Draft {
    pub(super) fn new(text: String, revision: u64) -> Self {
        Self { text, revision, is_reapplied: false, after_apply: AfterApply::default() }
    }
}

/// Returns the configuration as of `revision`.
async fn base_text(state: &Arc<ClusterState>, revision: u64) -> Result<String, Problem> {
    let version = state.config_version_at(Revision(revision)).ok_or_else(|| {
        let text = format!(
            "the cluster has changed since revision {revision}, and the configuration of that time is not retained; \
             copy your change, and make it again from the Configuration page"
        );
        Problem::new(ProblemKind::Conflict, text)
    })?;
    version_text(state, version.number).await
}

/// Merges a draft into the current version. If that fails, returns the editor with the reason.
async fn rebase_draft(visitor: &Visitor, draft: Draft) -> Result<Draft, Box<Response>> {
    // Without the database, the review of the draft fails next, and names the cause.
    let Ok(state) = visitor.api.node.state() else { return Ok(draft) };
    if draft.revision >= state.requested.0 {
        return Ok(draft);
    }
    let merged = async {
        let (base, edited, current) =
            (base_text(&state, draft.revision).await?, draft.text.clone(), current_text(&state));
        compute::run_short(move || (base != current).then(|| merge_edit(&base, &edited, &current))).await
    };
    let revision = state.revision.0;
    match merged.await {
        Ok(None) => Ok(Draft { revision, ..draft }),
        Ok(Some(Ok(Merged { text, conflicts }))) if conflicts.is_empty() => {
            Ok(Draft { text, revision, is_reapplied: true, ..draft })
        }
        Ok(Some(Ok(merged))) => Err(Box::new(html(
            StatusCode::CONFLICT,
            form::conflict_form(&visitor.frame(), &merged, revision),
        ))),
        // The review reports the syntax error with its position.
        Ok(Some(Err(_))) => Ok(draft),
        Err(problem) => Err(Box::new(rejected_text_page(visitor, &draft, &problem))),
    }
}

/// Shows the review of a draft, or the editor if the draft is rejected.
pub(super) async fn review_draft(visitor: &Visitor, draft: Draft) -> Response {
    let draft = match rebase_draft(visitor, draft).await {
        Ok(draft) => draft,
        Err(page) => return *page,
    };
    let reviewed = review_page(visitor, &draft).await;
    reviewed.unwrap_or_else(|ApiError(problem)| rejected_text_page(visitor, &draft, &problem))
}

/// Shows the editor with a rejected text, so that no edits are lost. The form keeps the draft's revision: with a later
/// one, the text would revert the changes in between.
fn rejected_text_page(visitor: &Visitor, draft: &Draft, problem: &Problem) -> Response {
    html(status_of(problem), form::text_form(&visitor.frame(), &draft.text, draft.revision, Some(problem)))
}

pub(super) async fn review_page(visitor: &Visitor, draft: &Draft) -> Page {
    let state = visitor.api.node.state()?;
    let (before, text, can_wait) = (current_text(&state), draft.text.clone(), state.supports_protocol(3));
    let if_revision = Some(draft.revision);
    let request = ApplyRequest { text: text.clone(), dry_run: true, if_revision, skip_validation: false };
    let Json(response) =
        applying::apply(visitor.state(), visitor.as_administrator(PAGE).await?, Body(request)).await?;
    let (inputs, frame) = (leader_inputs(&visitor.api).await?, visitor.frame());
    let Draft { is_reapplied, after_apply, .. } = *draft;
    let page = move || {
        let (effects, encoded) = (file_effects(&state, inputs, &text), URL_SAFE_NO_PAD.encode(&text));
        review::page(
            &frame,
            &Review { before, after: text, encoded, response, effects, is_reapplied, can_wait, after_apply },
        )
    };
    Ok(html(StatusCode::OK, compute::run_short(page).await?))
}

/// Returns the planned effects of a valid new configuration, including the stop of the groups that it removes.
fn file_effects(
    state: &ClusterState,
    PlanInputs { mut view, .. }: PlanInputs,
    text: &str,
) -> Vec<GroupEffect> {
    let Ok(parsed) = declaration::parse(text) else { return Vec::new() };
    let Ok((next, edit)) = continuity::follow_edit(state, &parsed.spec) else { return Vec::new() };
    execution::config_change::follow_edit_in_view(&mut view, &edit, &next);
    let (before, after) = (edit.before, parsed.spec);
    for group in &after.groups {
        for new in &group.resources {
            let old = find_resource(&before, group.name.as_str(), new.name.as_str());
            if old.is_some_and(|old| {
                old.kind != new.kind || old.parameters != new.parameters || !old.runs_like(new)
            }) {
                planner::request::Request::Restart(group.name.clone(), new.name.clone())
                    .apply(&after, &mut view);
            }
        }
    }
    let removed =
        before.groups.iter().filter(|group| after.group(&group.name).is_none()).map(|group| GroupEffect {
            group: group.name.to_string(),
            outcome: api::GroupOutcome::Stops,
            nodes: Vec::new(),
            reason: "the group was removed from the configuration".to_owned(),
            interruption_limit_ms: None,
        });
    removed.chain(group_effects(&after, &view, |name| before.group(name) != after.group(name))).collect()
}

pub(super) async fn apply(visitor: Visitor, Form(sent): Form<TextForm>) -> Page {
    let user = visitor.as_administrator(PAGE).await?;
    let text = URL_SAFE_NO_PAD.decode(&sent.text).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let text =
        text.ok_or_else(|| bad_request("the form contains no valid text; reopen the Configuration page"))?;
    let draft = Draft { after_apply: sent.then, ..Draft::new(text.clone(), sent.revision) };
    let request = ApplyRequest { text, if_revision: Some(sent.revision), ..ApplyRequest::default() };
    let response = match applying::apply(visitor.state(), user, Body(request)).await {
        Ok(Json(response)) => response,
        Err(ApiError(problem)) if problem.kind == ProblemKind::Conflict => {
            // The other change may not have reached this node yet.
            visitor.api.node.catch_up(Revision(leader_inputs(&visitor.api).await?.revision)).await;
            let mut page = review_draft(&visitor, Draft { is_reapplied: true, ..draft }).await;
            *page.status_mut() = StatusCode::CONFLICT;
            return Ok(page);
        }
        Err(ApiError(problem)) => return Ok(rejected_text_page(&visitor, &draft, &problem)),
    };
    if sent.then == AfterApply::Return || !response.changed {
        return Ok(redirect("/console/configuration"));
    }
    let rollback_on_failure = sent.then == AfterApply::RollBack;
    let request = WaitRequest { revision: Some(response.revision), timeout_ms: None, rollback_on_failure };
    let Json(result) =
        wait_for_change(visitor.state(), visitor.as_administrator(PAGE).await?, Body(request)).await?;
    Ok(html(StatusCode::OK, console::configuration::versions::result_page(&visitor.frame(), &result)))
}

pub(super) async fn test_notification(visitor: Visitor, name: Path<String>) -> Page {
    let Json(sent) =
        notifications::test_notification(visitor.state(), visitor.as_administrator(PAGE).await?, name)
            .await?;
    Ok(html(StatusCode::OK, console::configuration::test_sent_page(&visitor.frame(), &sent.text)))
}
