//! Checks the virtual IPs that a change adds against the addresses that the nodes have.

use super::run_off_thread;
use crate::http::caller::Peer;
use crate::http::peer_endpoints;
use crate::http::state::ConfigState;
use api::Problem;
use api_server::problem::ApiResult;
use axum::Json;
use axum::extract::State;
use declaration::{Diagnostic, ResourceFinding, Severity, virtual_ips};
use model::NodeId;
use model::desired::{ClusterSpec, ResourceSpec};
use model::stored::ClusterState;
use node_runtime::problems::internal;
use node_runtime::running::LocalResources;
use node_runtime::running::own_addresses::{AddressUse, find_uses};
use resource_api::cluster::ignores_loopback;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of the request to a node.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);

pub(in crate::http) type AddressUses = BTreeMap<IpAddr, AddressUse>;

/// Returns an error or a warning for each new virtual IP that a reachable node has already. The addresses of the
/// current configuration are not checked, because the cluster itself assigns them. Before protocol 4, only this node
/// is checked.
pub(super) async fn check_new_addresses(
    api: &ConfigState,
    state: &ClusterState,
    spec: &ClusterSpec,
    request: &api::ApplyRequest,
) -> Result<Vec<Diagnostic>, Problem> {
    // `declaration::check_member_addresses` reports the addresses of the daemons.
    let endpoints = state.members().flat_map(|(_, member)| &member.endpoints).map(|endpoint| endpoint.0.ip());
    let current: BTreeSet<IpAddr> =
        virtual_ips(&state.spec).map(|(.., address)| address).chain(endpoints).collect();
    let added: Vec<_> = virtual_ips(spec).filter(|(.., address)| !current.contains(address)).collect();
    let Some((first, ..)) = added.first() else { return Ok(Vec::new()) };
    let is_queried =
        |id: &NodeId| api.node.id() == Some(*id) || (api.node.is_up(*id) && state.supports_protocol(4));
    let queries = state.nodes.keys().copied().filter(is_queried).map(|id| query_uses(api, id));
    let mut findings = Vec::new();
    for (name, uses) in futures::future::join_all(queries).await {
        match uses {
            Ok(uses) => findings.extend(added.iter().filter_map(|(id, resource, address)| {
                let (severity, problem) =
                    evaluate_use(uses.get(address)?, resource, &name, request.skip_validation)?;
                Some(ResourceFinding {
                    id: id.clone(),
                    severity,
                    message: format!("{id} uses {address}, {problem}"),
                })
            })),
            Err(error) => {
                let message = format!(
                    "the new virtual IPs could not be compared with the addresses of {name}: {error}"
                );
                findings.push(ResourceFinding { id: first.clone(), severity: Severity::Warning, message });
            }
        }
    }
    if findings.is_empty() {
        return Ok(Vec::new());
    }
    let text = request.text.clone();
    run_off_thread(move || declaration::locate_findings(&text, findings)).await
}

async fn query_uses(api: &ConfigState, id: NodeId) -> (String, Result<AddressUses, String>) {
    let node = &api.node;
    let uses = match node.id() == Some(id) {
        true => find_uses(&api.running).await.map_err(|error| error.to_string()),
        false => node
            .call(id, peer_endpoints::ADDRESS_USES, &(), PEER_TIMEOUT)
            .await
            .map_err(|error| error.to_string()),
    };
    (node.members.name(id), uses)
}

/// The severity of using an address of `node` for `resource`, and the rest of the message.
fn evaluate_use(
    used: &AddressUse,
    resource: &ResourceSpec,
    node: &str,
    skip_validation: bool,
) -> Option<(Severity, String)> {
    Some(match used {
        AddressUse::Loopback(_) if ignores_loopback(&resource.parameters) => return None,
        AddressUse::Configured(file) | AddressUse::Loopback(file) => (
            Severity::Error,
            format!(
                "which is a static address of {node}; choose an unused address, or remove it from {file}"
            ),
        ),
        AddressUse::Primary(interface) if !skip_validation => (
            Severity::Error,
            format!(
                "which is the primary address of {interface} on {node}; choose an unused address or, if it is the \
                 virtual IP of another cluster manager, adopt it with --skip-validation"
            ),
        ),
        AddressUse::Primary(interface) | AddressUse::Additional(interface) => (
            Severity::Warning,
            format!(
                "which is already on {interface} of {node}; the cluster adopts it, and removes it when the group \
                 stops or moves"
            ),
        ),
    })
}

/// Returns how this node uses each of its addresses.
pub(in crate::http) async fn list_address_uses(
    State(running): State<Arc<LocalResources>>,
    _: Peer,
) -> ApiResult<AddressUses> {
    Ok(Json(find_uses(&running).await.map_err(|error| internal("cannot list the addresses", &error))?))
}
