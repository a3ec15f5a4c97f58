//! Validates new and changed services on the possible owners that do not run them, so that the forecast of a change does
//! not count on a node that lacks a program, a unit or an image.
//!
//! A rejection is only a warning. It interrupts nothing, and the software may be installed after the change.

use super::run_off_thread;
use super::validation::{Validation, ValidationRequest, is_stopped_on_request, send_request};
use crate::http::state::ConfigState;
use api::Problem;
use declaration::{Diagnostic, ResourceFinding, Severity};
use execution::config_change::find_untried_services;
use execution::drill::ledger::is_possible_owner;
use model::desired::{ClusterSpec, ResourceSpec};
use model::stored::ClusterState;
use model::{NodeId, NodeName, TypeName};
use planner::{Degree, NotReady, View};
use resource_api::ResourceId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of services that are validated. The nodes check the others after the change.
const SERVICES_MAX: usize = 32;

/// The time for which a node may delay the change.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Rejections {
    /// The nodes that reject a service, by service, type and reason.
    nodes: BTreeMap<(ResourceId, TypeName, String), Vec<NodeName>>,
    /// The services beyond [`SERVICES_MAX`].
    skipped: Vec<ResourceId>,
}

impl Rejections {
    /// `state` is the database after the change, and `before` the previous configuration under the new names.
    pub(super) async fn collect(
        api: &ConfigState,
        state: &ClusterState,
        before: &Arc<ClusterSpec>,
    ) -> Result<Self, Problem> {
        let is_up = |id: &NodeId| api.node.id() == Some(*id) || api.node.is_up(*id);
        let withheld = execution::arbitrated::predict_withheld(state, before, |id| !is_up(id));
        let (before, after) = (before.clone(), state.spec.clone());
        let mut services = run_off_thread(move || find_untried_services(&before, &after)).await?;
        services.retain(|(id, _)| !is_stopped_on_request(state, id.group.as_str()));
        let skipped = services.split_off(services.len().min(SERVICES_MAX)).into_iter().map(|(id, _)| id);
        let mut rejections = Self { skipped: skipped.collect(), ..Self::default() };
        let nodes: Vec<_> = state.nodes.iter().filter(|(id, _)| is_up(id)).collect();
        for key in withheld {
            rejections.nodes.insert(key, nodes.iter().map(|(_, node)| node.name.clone()).collect());
        }
        let requests: Vec<_> = nodes.iter().map(|(id, _)| validate_on(api, state, **id, &services)).collect();
        for ((_, node), rejected) in nodes.iter().zip(futures::future::join_all(requests).await) {
            for key in rejected {
                rejections.nodes.entry(key).or_default().push(node.name.clone());
            }
        }
        Ok(rejections)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub(super) async fn to_warnings(&self, text: &str) -> Result<Vec<Diagnostic>, Problem> {
        let rejected = self.nodes.iter().map(|((id, _, reason), nodes)| {
            let nodes = nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ");
            let next = format!("after the change, check with `steadfast explain {}`", id.group);
            (id, format!("{id} cannot start on {nodes}: {reason}; {next}"))
        });
        let skipped = self.skipped.first().map(|id| {
            let count = self.skipped.len();
            let message = format!(
                "only {SERVICES_MAX} services per change are validated on their standbys ({count} skipped, from \
                 {id} on); after the change, check with `steadfast status`"
            );
            (id, message)
        });
        let to_finding = |(id, message): (&ResourceId, _)| ResourceFinding {
            id: id.clone(),
            severity: Severity::Warning,
            message,
        };
        let findings: Vec<_> = rejected.chain(skipped).map(to_finding).collect();
        if findings.is_empty() {
            return Ok(Vec::new());
        }
        let text = text.to_owned();
        run_off_thread(move || declaration::locate_findings(&text, findings)).await
    }

    /// Marks the nodes as unable to run the services that they have rejected.
    pub(super) fn add_to_view(&self, view: &mut View) {
        for ((id, kind, reason), nodes) in &self.nodes {
            for node in view.nodes.iter_mut().filter(|node| nodes.contains(&node.name)) {
                let (kind, resource, reason) = (kind.clone(), Some(id.to_string()), reason.clone());
                node.not_ready.push(NotReady { kind, resource, reason, degree: Degree::Unable });
            }
        }
    }
}

async fn validate_on(
    api: &ConfigState,
    state: &ClusterState,
    node: NodeId,
    services: &[(ResourceId, ResourceSpec)],
) -> Vec<(ResourceId, TypeName, String)> {
    let may_own =
        |id: &ResourceId| state.spec.group(&id.group).is_some_and(|it| is_possible_owner(state, it, node));
    let own: Vec<_> = services.iter().filter(|(id, _)| may_own(id)).collect();
    if own.is_empty() {
        return Vec::new();
    }
    let resources =
        own.iter().map(|(id, spec)| (id.to_runtime(&state.runtime_names), spec.clone())).collect();
    let response = send_request(api, node, ValidationRequest { resources, is_for_stopped: true });
    let results = tokio::time::timeout(NODE_TIMEOUT, response).await.unwrap_or_default();
    let mut rejected = Vec::new();
    for ((id, spec), result) in own.into_iter().zip(results) {
        if let Validation::Rejected(reason) = result {
            rejected.push((id.clone(), spec.kind.clone(), reason));
        }
    }
    rejected
}
