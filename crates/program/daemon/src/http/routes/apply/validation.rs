//! Validates the resources that a change would restart, on the nodes that run them, before the change is stored.
//!
//! A rejected change never reaches the cluster database, so neither the running resource nor a later failover gets the
//! wrong parameters. A node validates a temporary resource, which does not disturb the running one.
//! The module `untried` sends the same request for services that do not run on the node.

use super::run_off_thread;
use crate::http::caller::Peer;
use crate::http::peer_endpoints;
use crate::http::state::ConfigState;
use api::Problem;
use api_server::body::Body;
use axum::Json;
use axum::extract::State;
use declaration::{Diagnostic, ResourceFinding, Severity};
use execution::config_change::{Candidate, find_candidates};
use futures::StreamExt as _;
use model::desired::{ClusterSpec, ResourceSpec};
use model::stored::ClusterState;
use model::{GroupName, NodeId};
use monitor_supervisor::Monitors;
use resource_api::{CallVerdict, Checks, Failure, Instance, Outcome, ResourceId, Verb};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The advice after a rejection.
pub(in crate::http) const NEXT_STEP: &str = "correct the file, or repeat the command with --skip-validation";

/// The time that a node has for all its resources. It must leave room for the write within the client's timeout.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of the request to a node: its own timeout, plus a margin.
const PEER_TIMEOUT: Duration = Duration::from_secs(12);

/// The maximum number of concurrent validations on a node. Each may run an agent.
const CONCURRENT_VALIDATIONS_MAX: usize = 4;

/// New configurations of resources, by their runtime names, sent to a node that may run them.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::http) struct ValidationRequest {
    pub(super) resources: Vec<(ResourceId, ResourceSpec)>,
    /// Selects the resources that are not running on the node, instead of those that are. Protocol 3 ignores it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_for_stopped: bool,
}

/// The result for one resource.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::http) enum Validation {
    /// The configuration is valid, or the request does not select the resource.
    Accepted,
    /// The resource type rejects the new configuration.
    Rejected(String),
    /// There is no result, for this reason.
    Unknown(String),
}

/// Returns an error or warning for each changed resource that a node that runs it does not accept. `state` is the
/// database after the change, and `before` the previous configuration under the new names.
pub(super) async fn validate_change(
    api: &ConfigState,
    state: &ClusterState,
    before: &Arc<ClusterSpec>,
    text: &str,
) -> Result<Vec<Diagnostic>, Problem> {
    let (before, after) = (before.clone(), state.spec.clone());
    let candidates = run_off_thread(move || find_candidates(&before, &after)).await?;
    let mut by_owner: BTreeMap<NodeId, Vec<&Candidate>> = BTreeMap::new();
    let mut findings = Vec::new();
    for candidate in &candidates {
        let group = &candidate.id.group;
        if is_stopped_on_request(state, group.as_str()) {
            findings.push(stopped_warning(candidate, state.stopped));
        }
        let owners = state.groups.get(group).into_iter().flat_map(|record| record.ownerships.keys());
        for owner in owners.filter(|owner| api.node.id() == Some(**owner) || api.node.is_up(**owner)) {
            by_owner.entry(*owner).or_default().push(candidate);
        }
    }
    let requests = by_owner.iter().map(|(owner, candidates)| validate_on(api, state, *owner, candidates));
    findings.extend(futures::future::join_all(requests).await.into_iter().flatten());
    if findings.is_empty() {
        return Ok(Vec::new());
    }
    let text = text.to_owned();
    run_off_thread(move || declaration::locate_findings(&text, findings)).await
}

/// Whether a group has no owner because it is set offline or the cluster is stopped.
pub(super) fn is_stopped_on_request(state: &ClusterState, group: &str) -> bool {
    group.parse::<GroupName>().is_ok_and(|group| {
        state.is_wanted_offline(&group)
            && state.groups.get(&group).is_none_or(|record| record.ownerships.is_empty())
    })
}

fn stopped_warning(candidate: &Candidate, is_cluster_stopped: bool) -> ResourceFinding {
    let id = candidate.id.clone();
    let cause = if is_cluster_stopped { "the cluster is stopped" } else { "its group is set offline" };
    let message = format!("{id} is neither validated nor started, because {cause}");
    ResourceFinding { id, severity: Severity::Warning, message }
}

async fn validate_on(
    api: &ConfigState,
    state: &ClusterState,
    owner: NodeId,
    candidates: &[&Candidate],
) -> Vec<ResourceFinding> {
    let resources = candidates
        .iter()
        .map(|candidate| (candidate.id.to_runtime(&state.runtime_names), candidate.spec.clone()))
        .collect();
    let results = send_request(api, owner, ValidationRequest { resources, is_for_stopped: false }).await;
    let owner = api.node.members.name(owner);
    candidates
        .iter()
        .zip(results)
        .filter_map(|(candidate, result)| to_finding(candidate, &owner, result))
        .collect()
}

/// Validates resources on a node, which may be this one. The results are in the order of the request.
pub(super) async fn send_request(
    api: &ConfigState,
    to: NodeId,
    request: ValidationRequest,
) -> Vec<Validation> {
    if api.node.id() == Some(to) {
        return validate_locally(api, request).await;
    }
    api.node.call(to, peer_endpoints::VALIDATE_CHANGE, &request, PEER_TIMEOUT).await.unwrap_or_else(|error| {
        let reason = format!("the node did not respond, or runs an older version ({error})");
        vec![Validation::Unknown(reason); request.resources.len()]
    })
}

fn to_finding(candidate: &Candidate, owner: &str, result: Validation) -> Option<ResourceFinding> {
    let id = candidate.id.clone();
    let (severity, message) = match result {
        Validation::Accepted => return None,
        Validation::Rejected(reason) if candidate.is_conclusive => {
            (Severity::Error, format!("{id} would not start on {owner} with the new configuration: {reason}"))
        }
        Validation::Rejected(reason) => (
            Severity::Warning,
            format!("{id} starts on {owner} only if the other changed resources resolve this: {reason}"),
        ),
        Validation::Unknown(reason) => {
            (Severity::Warning, format!("{id} could not be validated on {owner}: {reason}"))
        }
    };
    Some(ResourceFinding { id, severity, message })
}

/// Validates resources for another node. The results are in the order of the request.
pub(in crate::http) async fn handle_validation(
    State(api): State<ConfigState>,
    _: Peer,
    Body(request): Body<ValidationRequest>,
) -> Json<Vec<Validation>> {
    Json(validate_locally(&api, request).await)
}

async fn validate_locally(api: &ConfigState, request: ValidationRequest) -> Vec<Validation> {
    let (deadline, report) = (Instant::now() + NODE_TIMEOUT, api.running.report(0));
    let validations = request.resources.into_iter().map(|(id, spec)| {
        let reported =
            report.as_ref().and_then(|report| report.groups.get(&id.group)?.resources.get(&id.resource));
        let is_running = reported.is_some_and(|resource| resource.state.is_serving());
        let is_selected = is_running != request.is_for_stopped;
        async move {
            if is_selected {
                validate_resource(api, &id, &spec, deadline).await
            } else {
                Validation::Accepted
            }
        }
    });
    let validations: Vec<_> = validations.collect();
    futures::stream::iter(validations).buffered(CONCURRENT_VALIDATIONS_MAX).collect().await
}

async fn validate_resource(
    api: &ConfigState,
    id: &ResourceId,
    spec: &ResourceSpec,
    deadline: Instant,
) -> Validation {
    let outcome = call_validate(&api.monitors, id, spec, deadline).await;
    match outcome.verdict {
        CallVerdict::Failed { failure: Failure::Unimplemented } => return Validation::Accepted,
        CallVerdict::Failed { failure: Failure::TimedOut | Failure::Cancelled | Failure::NotLoadable } => {
            return Validation::Unknown(outcome.to_string());
        }
        CallVerdict::Failed { .. } => {}
        CallVerdict::Done | CallVerdict::Running { .. } | CallVerdict::NotRunning => {
            return Validation::Accepted;
        }
    }
    // Some agents fail every validation while their service runs, for example because its port is in use.
    let state = api.node.runtime_state().ok();
    let spec_now = state.as_ref().map(|state| &state.spec);
    let resources =
        spec_now.and_then(|now| now.group(&id.group)).map_or(&[][..], |group| &group.resources[..]);
    let current = resources.iter().find(|current| current.name == id.resource && current.kind == spec.kind);
    let is_agent = spec.kind.is_agent() || spec_now.is_some_and(|now| now.library(&spec.kind).is_some());
    if let Some(current) = current
        && is_agent
        && call_validate(&api.monitors, id, current, deadline).await.verdict == outcome.verdict
    {
        return Validation::Unknown(format!("the current configuration fails validation too: {outcome}"));
    }
    Validation::Rejected(outcome.to_string())
}

/// Validates `spec` as a temporary resource in the group of `id`.
async fn call_validate(
    monitors: &Monitors,
    id: &ResourceId,
    spec: &ResourceSpec,
    deadline: Instant,
) -> Outcome {
    let timeout = deadline.saturating_duration_since(Instant::now());
    if timeout.is_zero() {
        return Outcome::failed(Failure::TimedOut, "the time for all changed resources was used up");
    }
    let name = format!("validate-{:016x}", u64::from_ne_bytes(node_data::clock::random()));
    let resource = name.parse().expect("a word and hexadecimal digits form a resource name");
    let temporary = TemporaryResource { monitors, id: ResourceId { group: id.group.clone(), resource } };
    monitors.open(Instance {
        id: temporary.id.clone(),
        kind: spec.kind.clone(),
        parameters: spec.parameters.clone(),
        checks: Checks::default(),
        // Otherwise validating a systemd unit would install its drop-in.
        reserved: false,
    });
    let arguments = BTreeMap::from([(Verb::CANDIDATE_ARGUMENT.to_owned(), "true".to_owned())]);
    let mut outcome = monitors.call(&temporary.id, Verb::Validate, timeout, arguments).await;
    // The supervisor has masked the secrets of the database, which lacks these parameters.
    outcome.mask_secrets(&model::SecretMask::without_secrets().with_parameters(&spec.parameters));
    outcome
}

/// Closes a resource when dropped, which also happens if the client disconnects.
struct TemporaryResource<'n> {
    monitors: &'n Monitors,
    id: ResourceId,
}

impl Drop for TemporaryResource<'_> {
    fn drop(&mut self) {
        self.monitors.close(&self.id);
        // Only an agent's validation is logged.
        let _ = std::fs::remove_file(self.id.log_file(self.monitors.run_dir()));
        if let Some(parent) = self.monitors.resources_cgroup() {
            // An agent ran in this cgroup. Other types create none, and the kernel keeps one that has processes.
            let _ = std::fs::remove_dir(parent.join(self.id.file_name()));
        }
    }
}

#[cfg(test)]
crate::golden::formats!("apply-validation": ValidationRequest, Validation);
