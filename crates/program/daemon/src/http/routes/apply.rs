//! Routes that apply and export the cluster configuration.

pub(in crate::http) mod addresses;
mod check_programs;
pub(super) mod drills;
mod untried;
pub(in crate::http) mod validation;
pub(in crate::http) mod volumes;

use crate::http::caller::Administrator;
use crate::http::problem::ApiError;
use crate::http::state::ConfigState;
use api::{ApplyRequest, ApplyResponse, Diagnostic, Export, Problem, ProblemKind};
use api_server::body::Body;
use api_server::problem::ApiResult;
use api_server::serve::EncodedJson;
use axum::Json;
use axum::extract::State;
use declaration::{Severity, TypeDescriptions};
use execution::forecast::Forecast;
use execution::maintenance::{Maintenance, describe_unmanaged_deferral};
use model::desired::ClusterSpec;
use model::stored::{Actor, ClusterState, Command, Rejection};
use model::{ClusterName, Revision};
use node_runtime::forecast::{self, to_api};
use node_runtime::member::LocalMember;
use node_runtime::problems::internal;
use node_runtime::types;
use std::collections::BTreeMap;
use std::sync::Arc;
use volumes::check_volumes;

pub async fn apply(
    State(api): State<ConfigState>,
    Administrator(actor): Administrator,
    Body(request): Body<ApplyRequest>,
) -> ApiResult<ApplyResponse> {
    let scrutiny = if request.skip_validation { Scrutiny::None } else { Scrutiny::Drill };
    apply_text(api, actor, request, scrutiny).await
}

/// How the resources that a change restarts are tested first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scrutiny {
    None,
    Validation,
    /// Validation, and then a drill.
    Drill,
}

/// Returns the diagnostics, and another forecast if a possible owner rejects a service.
async fn test_change(
    api: &ConfigState,
    (next, before): (&ClusterState, &Arc<ClusterSpec>),
    text: &str,
    scrutiny: Scrutiny,
) -> Result<(Vec<declaration::Diagnostic>, Option<Forecast>), Problem> {
    if scrutiny == Scrutiny::None {
        return Ok((Vec::new(), None));
    }
    let mut found = validation::validate_change(api, next, before, text).await?;
    if scrutiny == Scrutiny::Drill && !has_errors(&found) {
        found.extend(drills::drill_change(api, next, before, text).await?);
    }
    if has_errors(&found) {
        return Ok((found, None));
    }
    let rejections = untried::Rejections::collect(api, next, before).await?;
    found.extend(rejections.to_warnings(text).await?);
    if rejections.is_empty() {
        return Ok((found, None));
    }
    let (state, spec) = (api.node.state()?, next.spec.clone());
    let mut view = super::plan::leader_inputs(api).await?.view;
    rejections.add_to_view(&mut view);
    Ok((found, Some(run_off_thread(move || forecast::after_apply(&state, view, &spec)).await?)))
}

pub(super) async fn apply_text(
    api: ConfigState,
    actor: Actor,
    request: ApplyRequest,
    scrutiny: Scrutiny,
) -> ApiResult<ApplyResponse> {
    let node = &api.node;
    node.state()?.cluster.as_ref().ok_or_else(|| no_cluster(node))?;
    let parsed = parse_configuration(&request.text)
        .await?
        .map_err(|found| reject_invalid(node, &actor, &request, &found))?;
    let agents = types::collect_descriptions(&api.type_directory, parsed.types_to_describe()).await;
    let (state, view) = current_state(&api).await?;
    let cluster = state.cluster.as_ref().ok_or_else(|| no_cluster(node))?;
    let compared = {
        let (state, here, text) = (state.clone(), cluster.name.clone(), request.text.clone());
        run_off_thread(move || Comparison::new(&state, &here, &agents, parsed, &text, view)).await?
    };
    let Comparison { cluster, spec, changed, cluster_diagnostics: mut against, forecast, .. } = compared;
    against.extend(addresses::check_new_addresses(&api, &state, &spec, &request).await?);
    against.extend(check_programs::warn_of_missing(node.name(), &spec, &request.text).await?);
    let reject_errors = |found: &[_]| {
        if has_errors(found) { Err(reject_invalid(node, &actor, &request, found)) } else { Ok(()) }
    };
    reject_errors(&against)?;
    let (next, before) = compared.edited.map_err(|rejection| node_runtime::problems::rejected(&rejection))?;
    let (expected, writes) = (request.if_revision.map(Revision), changed && !request.dry_run);
    check_expected_revision(&state, expected, writes)?;
    let scrutiny = if changed { scrutiny } else { Scrutiny::None };
    let (inspected, announcements) = check_volumes(node, (&next, &before), &request.text, scrutiny).await?;
    reject_errors(&inspected)?;
    let (validated, corrected) = test_change(&api, (&next, &before), &request.text, scrutiny).await?;
    reject_errors(&validated).map_err(|problem| problem.next(validation::NEXT_STEP))?;
    let diagnostics = [compared.warnings, against, inspected, validated];
    let warnings = diagnostics.iter().flatten().map(diagnostic_to_api).collect();
    let mut revision = state.revision;
    if writes {
        // The diff refers to the state that was read above. If the state has changed since, the write applies to the
        // later revision, unless the caller has set `if_revision`.
        let command = Command::Configure { cluster, spec, text: request.text, if_revision: expected };
        revision = node.write(actor, command).await?.revision;
        node.catch_up(revision).await;
    }
    let interrupts = [compared.interrupts, announcements].concat();
    let (revision, diff, stale_read) = (revision.0, compared.diff, None);
    let (takeovers, protection) = summarize_forecast(corrected.unwrap_or(forecast)).await?;
    let response =
        ApplyResponse { revision, changed, diff, interrupts, takeovers, protection, warnings, stale_read };
    Ok(Json(response))
}

/// The leader's view, and the database as of at least that view. A comparison with an older configuration could find
/// no change, and leave a later one in force.
async fn current_state(api: &ConfigState) -> Result<(Arc<ClusterState>, planner::View), Problem> {
    let inputs = super::plan::leader_inputs(api).await?;
    api.node.catch_up(Revision(inputs.revision)).await;
    Ok((api.node.state()?, inputs.view))
}

fn has_errors(diagnostics: &[declaration::Diagnostic]) -> bool {
    diagnostics.iter().any(|found| found.severity == Severity::Error)
}

pub(super) fn no_cluster(node: &LocalMember) -> Problem {
    let (text, next) = node.unavailable_reason();
    Problem { next, ..Problem::new(ProblemKind::NoCluster, text) }
}

fn check_expected_revision(
    state: &ClusterState,
    expected: Option<Revision>,
    writes: bool,
) -> Result<(), Problem> {
    if let Some(expected) = expected.filter(|expected| has_revision_moved(state, *expected, writes)) {
        let moved = Rejection::RevisionMoved { expected, current: state.revision };
        return Err(node_runtime::problems::rejected(&moved));
    }
    Ok(())
}

/// Whether the local state shows a change since revision `expected`. The local state may lag. It can show that the
/// revision has moved, but only the write itself can confirm that it has not.
fn has_revision_moved(state: &ClusterState, expected: Revision, writes: bool) -> bool {
    if writes { expected < state.requested } else { !state.unchanged_since(expected) }
}

/// Stores the settings of the cluster configuration that were omitted because older members would have dropped them.
/// Called after the cluster has been upgraded.
pub async fn complete_declaration(node: &LocalMember, actor: Actor) -> Result<(), Problem> {
    let state = node.state()?;
    let Ok(parsed) = parse_configuration(&state.declaration).await? else { return Ok(()) };
    // If this version interprets the text differently in any other respect, the stored interpretation is kept.
    let is_reduced = |version| parsed.spec.clone().for_protocol(version) == *state.spec;
    let is_same = (is_reduced(1) || is_reduced(3)) && parsed.spec != *state.spec;
    if is_same {
        let (cluster, spec, text) = (parsed.cluster, parsed.spec, state.declaration.to_string());
        let if_revision = Some(state.requested);
        node.write(actor, Command::Configure { cluster, spec, text, if_revision }).await?;
    }
    Ok(())
}

async fn parse_configuration(
    text: &str,
) -> Result<Result<declaration::Parsed, Vec<declaration::Diagnostic>>, Problem> {
    let text = text.to_owned();
    run_off_thread(move || declaration::parse(&text)).await
}

/// Runs `work` on another thread. A large file takes about 100 ms, which must not delay other requests.
async fn run_off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
    scheduling::run_at_normal_priority(work)
        .await
        .map_err(|error| internal("could not process the configuration", &error))
}

/// The result of comparing a cluster configuration with the current cluster.
struct Comparison {
    /// The cluster that the file names.
    cluster: ClusterName,
    /// The desired state, reduced to the protocol version that all members support.
    spec: ClusterSpec,
    changed: bool,
    /// The database after the change, and the previous configuration under the new names.
    edited: Result<(ClusterState, Arc<ClusterSpec>), Rejection>,
    /// The diagnostics from validation against this cluster and its agents.
    cluster_diagnostics: Vec<declaration::Diagnostic>,
    warnings: Vec<declaration::Diagnostic>,
    diff: Vec<String>,
    interrupts: Vec<String>,
    forecast: Forecast,
}

impl Comparison {
    fn new(
        state: &ClusterState,
        cluster: &ClusterName,
        agents: &TypeDescriptions,
        parsed: declaration::Parsed,
        text: &str,
        view: planner::View,
    ) -> Self {
        let against = check_against_cluster(state, cluster, agents, &parsed);
        let changed = text != current_text(state);
        let requested_spec = parsed.spec.for_protocol(state.version());
        // An unchanged text is not written again, even if this version interprets it differently.
        let spec = if changed { &requested_spec } else { &*state.spec };
        let edited = continuity::follow_edit(state, spec);
        let is_valid = against.iter().all(|found| found.severity != Severity::Error);
        let (mut diff, mut interrupts) = (Vec::new(), Vec::new());
        if let Ok((next, edit)) = &edited {
            diff = declaration::diff(&edit.before, spec, changed).with_renames(&edit.renames).lines();
            let lines = declaration::interruptions(&edit.before, spec);
            interrupts = lines.into_iter().filter_map(|line| adapt_interruption(next, line)).collect();
            interrupts.extend(execution::config_change::describe_moves_to_data(next));
            if changed && is_valid {
                interrupts.extend(execution::config_change::describe_outages(view.clone(), edit, next));
            }
        }
        let forecast = if is_valid { forecast::after_apply(state, view, spec) } else { Default::default() };
        let (given, warnings) = (parsed.cluster, parsed.warnings);
        Self {
            cluster: given,
            spec: requested_spec,
            changed,
            edited: edited.map(|(next, edit)| (next, edit.before)),
            cluster_diagnostics: against,
            warnings,
            diff,
            interrupts,
            forecast,
        }
    }
}

/// Adapts a line that begins with `GROUP/RESOURCE` to the state of the group. `None` if nothing is interrupted.
fn adapt_interruption(state: &ClusterState, line: String) -> Option<String> {
    let Some((group, _)) = line.split_once('/') else { return Some(line) };
    if validation::is_stopped_on_request(state, group) {
        return None;
    }
    // A group that is removed stops at once, also in maintenance mode.
    let Some(spec) = group.parse().ok().and_then(|name| state.spec.group(&name)) else { return Some(line) };
    Some(match Maintenance::of_group(state, spec) {
        Some(Maintenance::Unmanaged) => format!("{line} (deferred while the group is unmanaged)"),
        Some(_) => format!("{line} (deferred until maintenance mode ends)"),
        None => {
            describe_unmanaged_deferral(spec).map(|deferral| format!("{line} ({deferral})")).unwrap_or(line)
        }
    })
}

fn check_against_cluster(
    state: &ClusterState,
    cluster: &ClusterName,
    agents: &TypeDescriptions,
    parsed: &declaration::Parsed,
) -> Vec<declaration::Diagnostic> {
    let members: Vec<_> = state.nodes.values().map(|record| record.name.clone()).collect();
    let mut against = declaration::check_against(parsed, cluster, &members);
    against.extend(declaration::check_agents(parsed, agents));
    against.extend(declaration::check_protocol(parsed, state.version()));
    against.extend(declaration::check_renames(parsed, &state.spec, state.version()));
    against.extend(declaration::check_secrets(parsed, &state.secrets));
    against.extend(declaration::check_placeholders(parsed));
    against.extend(declaration::check_unchecked_services(parsed, &state.spec));
    let daemon_ports = state
        .nodes
        .values()
        .flat_map(|record| record.endpoints.iter().map(move |endpoint| (&record.name, endpoint.0.port())));
    against.extend(declaration::check_probe_ports(parsed, &daemon_ports.collect::<Vec<_>>()));
    let addresses = state
        .members()
        .flat_map(|(_, record)| record.endpoints.iter().map(move |endpoint| (&record.name, endpoint.0.ip())));
    against.extend(declaration::check_member_addresses(parsed, &addresses.collect::<Vec<_>>()));
    against.extend(declaration::check_initial_attributes(parsed, &state.spec, &members));
    against
}

/// Returns the text that `export` prints: the last applied configuration, or the initial one of a new cluster.
pub(super) fn current_text(state: &ClusterState) -> String {
    match &state.cluster {
        Some(cluster) if state.declaration.is_empty() => declaration::default_configuration(&cluster.name),
        _ => state.declaration.to_string(),
    }
}

fn reject_invalid(
    node: &LocalMember,
    actor: &Actor,
    request: &ApplyRequest,
    found: &[declaration::Diagnostic],
) -> Problem {
    let errors = found.iter().filter(|diagnostic| diagnostic.severity == Severity::Error).count();
    let first = found.iter().find(|diagnostic| diagnostic.severity == Severity::Error);
    let text = match (errors, first) {
        (1, Some(first)) => first.message.clone(),
        (_, Some(first)) => format!("{errors} errors; the first is: {}", first.message),
        (_, None) => "the cluster configuration is invalid".to_owned(),
    };
    if !request.dry_run {
        node.log.raise(events::ConfigurationRefused { by: actor.to_string(), problem: text.clone() });
    }
    let mut problem = Problem::new(ProblemKind::InvalidFile, text);
    problem.diagnostics = found.iter().map(diagnostic_to_api).collect();
    problem
}

fn diagnostic_to_api(found: &declaration::Diagnostic) -> Diagnostic {
    Diagnostic {
        line: found.line,
        column: found.column,
        length: found.length,
        message: found.message.clone(),
        suggestion: found.suggestion.clone(),
        source_line: found.source_line.clone(),
    }
}

pub async fn export(State(node): State<Arc<LocalMember>>, _: Administrator) -> ApiResult<Export> {
    let state = node.state()?;
    if state.cluster.is_none() {
        let (text, _) = node.unavailable_reason();
        return Err(Problem::new(ProblemKind::NoCluster, text).next("steadfast status").into());
    }
    Ok(Json(Export { revision: state.revision.0, text: current_text(&state) }))
}

async fn summarize_forecast(
    forecast: Forecast,
) -> Result<(Vec<api::ExpectedTakeover>, BTreeMap<String, api::Protection>), Problem> {
    let summarized = scheduling::run_at_low_real_time(move || {
        let takeovers = forecast.iter().filter_map(|(name, group)| to_api::expected_takeover(name, group));
        let protection =
            forecast.iter().map(|(name, group)| (name.to_string(), to_api::protection_to_api(group)));
        (takeovers.collect(), protection.collect())
    });
    summarized
        .await
        .map_err(|error| node_runtime::problems::internal("could not summarize the forecast", &error))
}

/// Serves [`apply`]. The response lists every group, and is encoded while the nodes load the new configuration.
pub(super) async fn serve_apply(
    api: State<ConfigState>,
    caller: Administrator,
    request: Body<ApplyRequest>,
) -> Result<EncodedJson<ApplyResponse>, ApiError> {
    Ok(EncodedJson::off_thread(apply(api, caller, request).await?.0).await)
}
