//! Fetches the descriptions of resource types from any node that has them.

pub(crate) mod availability;

use crate::member::LocalMember;
use crate::peer_endpoints;
use api::endpoint::PeerEndpoint;
use api::endpoint::caller::Peer;
use api::{ParameterInfo, ResourceTypeInfo};
use declaration::TypeDescriptions;
use futures::StreamExt as _;
use model::{AbsolutePath, TypeName};
use monitor_supervisor::Monitors;
use resource_api::{Kind, Parameter, TypeDescription};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of concurrent description requests. Each may run an agent.
pub const CONCURRENT_DESCRIBES_MAX: usize = 4;

/// The timeout for another node's list of types: the timeout of its monitor, plus a margin.
pub const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for another node's description of a type, which may run an agent.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for the description of a plug-in type, whose library may have to be loaded first.
const LIBRARY_DESCRIBE_TIMEOUT: Duration = Duration::from_secs(20);

/// The resource types of this and the other nodes.
pub struct TypeDirectory {
    node: Arc<LocalMember>,
    monitors: Arc<Monitors>,
}

impl TypeDirectory {
    pub(crate) fn new(node: &Arc<LocalMember>, monitors: &Arc<Monitors>) -> Arc<Self> {
        Arc::new(Self { node: node.clone(), monitors: monitors.clone() })
    }
}

/// The description of a type: from this node if it has the type, else from the first of the others that does.
pub async fn find_description(
    type_directory: &Arc<TypeDirectory>,
    kind: &TypeName,
    should_query: impl Fn(&str) -> bool,
) -> Option<TypeDescription> {
    let node = &type_directory.node;
    if should_query(node.name().as_str())
        && let Ok(described) = type_directory.monitors.describe(kind).await
    {
        return Some(described);
    }
    for other in node.other_nodes() {
        if node.is_up(other.id) && should_query(other.name.as_str()) {
            let response = node.call(other.id, peer_endpoints::TYPE, kind, DESCRIBE_TIMEOUT).await;
            if let Ok(described) = response {
                return Some(described);
            }
        }
    }
    None
}

/// The reason why no node can describe a type.
#[derive(Debug, thiserror::Error)]
enum DescribeError {
    #[error("not found on any node")]
    NotFound,
    /// No node could load the library. Each entry is `NODE: REASON`.
    #[error("{}", .0.join("; "))]
    NotLoaded(Vec<String>),
}

/// The description of each type from any node, or the reason why no node has it. Plug-in types come with their library.
pub async fn collect_descriptions(
    type_directory: &Arc<TypeDirectory>,
    kinds: impl IntoIterator<Item = (&TypeName, Option<&AbsolutePath>)>,
) -> TypeDescriptions {
    let requests = kinds.into_iter().map(|(kind, library)| (kind.clone(), library.cloned()));
    let requests = requests.map(|(kind, library)| async move {
        let described = match library {
            Some(library) => description_from_library(type_directory, &kind, &library).await,
            None => find_description(type_directory, &kind, |_| true).await.ok_or(DescribeError::NotFound),
        };
        (kind, described.map_err(|error| error.to_string()))
    });
    let requests: Vec<_> = requests.collect();
    futures::stream::iter(requests).buffer_unordered(CONCURRENT_DESCRIBES_MAX).collect().await
}

/// The description of a plug-in type from the first node that can load the library, or the error of each node.
async fn description_from_library(
    type_directory: &Arc<TypeDirectory>,
    kind: &TypeName,
    library: &AbsolutePath,
) -> Result<TypeDescription, DescribeError> {
    let node = &type_directory.node;
    let mut reasons = Vec::new();
    match type_directory.monitors.describe_in(kind, library).await {
        Ok(described) => return Ok(described),
        Err(error) => reasons.push(format!("{}: {error}", node.name())),
    }
    let request = LibraryType { kind: kind.clone(), library: library.clone() };
    for other in node.other_nodes() {
        if !node.is_up(other.id) {
            reasons.push(format!("{}: the node is down", other.name));
            continue;
        }
        let response = node.call(other.id, LIBRARY_TYPE, &request, LIBRARY_DESCRIBE_TIMEOUT).await;
        match response {
            Ok(described) => return Ok(described),
            Err(error) => reasons.push(format!("{}: {error}", other.name)),
        }
    }
    Err(DescribeError::NotLoaded(reasons))
}

/// A request for the description of a type in a library.
#[derive(Debug, Serialize, Deserialize)]
pub struct LibraryType {
    #[serde(rename = "type")]
    pub kind: TypeName,
    pub library: AbsolutePath,
}

/// Adds a type's description to its API representation.
pub fn with_description(base: ResourceTypeInfo, described: TypeDescription) -> ResourceTypeInfo {
    let text = |text: String| Some(text).filter(|text| !text.is_empty());
    ResourceTypeInfo {
        parameters: Some(described.parameters.into_iter().map(parameter_to_api).collect()),
        summary: text(described.summary),
        description: text(described.description),
        version: text(described.version),
        verbs: described
            .verbs
            .into_iter()
            .map(|(verb, deadline_ms)| (verb.to_string(), deadline_ms))
            .collect(),
        promotable: described.promotable,
        ..base
    }
}

fn parameter_to_api(described: Parameter) -> ParameterInfo {
    let Parameter { name, kind, required, default, unique, reloadable: _, summary, replaced_by } = described;
    let kind = match kind {
        Kind::Text => "text".to_owned(),
        Kind::Number => "number".to_owned(),
        Kind::Flag => "flag".to_owned(),
        Kind::Duration => "duration".to_owned(),
        Kind::OneOf { words } => format!("one of {}", words.join(", ")),
    };
    ParameterInfo { name, kind, required, default, unique, summary, replaced_by }
}

/// Describes a resource type in a plug-in library.
pub const LIBRARY_TYPE: PeerEndpoint<Peer, LibraryType, TypeDescription> =
    PeerEndpoint::new("/peer/v1/library-type");

#[cfg(test)]
crate::golden::formats!("types": LibraryType);
