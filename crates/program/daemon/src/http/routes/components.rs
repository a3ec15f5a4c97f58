//! Routes for components: the files that resources depend on, on every node.

use crate::http::caller::{Administrator, Viewer};
use api::{
    Changed, ComponentInfo, ComponentState, Components, ComponentsQuery, FileInfo, FindingInfo,
    NodeComponents, ObservedUsage, SubjectInfo,
};
use api_server::body::{Body, Query};
use api_server::problem::ApiResult;
use axum::extract::State;
use axum::{Extension, Json};
use component_manager::components::{add_used_files, cluster_inventories};
use model::AbsolutePath;
use model::stored::{Baseline, Component, Content, NodeInventory};
use node_runtime::member::LocalMember;
use std::collections::BTreeMap;
use std::sync::Arc;

pub async fn list(
    State(node): State<Arc<LocalMember>>,
    Extension(components): Extension<component_manager::Node>,
    _: Viewer,
    Query(query): Query<ComponentsQuery>,
) -> ApiResult<Components> {
    let (nodes, silent) = cluster_inventories(&components, query.fresh == Some(true)).await;
    let baseline = node.state()?.baselines.last().and_then(|signed| signed.baseline().ok());
    let listed = nodes
        .into_iter()
        .map(|(name, inventory)| node_components(name.as_str(), inventory, baseline.as_ref()));
    let (nodes, baseline) = (listed.collect(), baseline.as_ref().map(|baseline| baseline.generation.0));
    Ok(Json(Components { baseline, nodes, silent }))
}

pub async fn used(
    Extension(components): Extension<component_manager::Node>,
    Administrator(actor): Administrator,
    Body(used): Body<ObservedUsage>,
) -> ApiResult<Changed> {
    let (subject, count) =
        add_used_files(&components, actor, &used.kind, &used.parameters, &used.files).await?;
    let text = format!("{subject} depends on {count} additional files that static analysis did not find");
    Ok(Json(Changed { revision: components.last_revision().0, text }))
}

fn node_components(node: &str, inventory: NodeInventory, baseline: Option<&Baseline>) -> NodeComponents {
    let readiness = &inventory.readiness;
    let classes: BTreeMap<&str, &str> =
        readiness.findings.iter().map(|finding| (finding.what.as_str(), finding.class.as_str())).collect();
    let state = |path: &AbsolutePath, component: Option<&Component>| match classes
        .get(path.to_string().as_str())
    {
        Some(class) => ComponentState::from(*class),
        None => match (baseline.and_then(|baseline| baseline.components.get(path)), component) {
            (Some(expected), Some(actual)) if expected.content == actual.content => ComponentState::Validated,
            (Some(_), Some(_)) => ComponentState::Differs,
            (Some(_), None) => ComponentState::Missing,
            (None, _) => ComponentState::Unvalidated,
        },
    };
    let mut components: Vec<ComponentInfo> = inventory
        .components
        .iter()
        .map(|(path, file)| component_to_api(path, file, state(path, Some(file))))
        .collect();
    components.extend(inventory.absent.keys().map(|path| absent_component(path, state(path, None))));
    components.sort_by(|left, right| left.path.cmp(&right.path));
    let finding = |record: &model::stored::FindingRecord| FindingInfo {
        what: record.what.clone(),
        class: record.class.as_str().into(),
        text: record.text.clone(),
    };
    let is_new = |name: &String| baseline.is_none_or(|baseline| !baseline.subjects.contains_key(name));
    let unvalidated = inventory.subjects.iter().filter(|(name, _)| is_new(name));
    NodeComponents {
        node: node.to_owned(),
        unvalidated: unvalidated.flat_map(|(_, subject)| subject.resources.iter().cloned()).collect(),
        findings: readiness.findings.iter().map(finding).collect(),
        differ: readiness.count,
        maintenance: readiness.maintenance,
        components,
        subjects: inventory.subjects.into_iter().map(subject_to_api).collect(),
        troubles: inventory.troubles,
        stale: inventory
            .stale
            .into_iter()
            .map(|(resource, files)| (resource, files.into_iter().collect()))
            .collect(),
    }
}

fn subject_to_api((name, subject): (String, model::stored::NodeSubject)) -> SubjectInfo {
    let file = |(path, why): (AbsolutePath, String)| FileInfo { path: path.to_string(), why };
    SubjectInfo {
        name,
        resources: subject.resources.into_iter().collect(),
        files: subject.files.into_iter().map(file).collect(),
        problems: subject.problems.into_iter().collect(),
    }
}

fn absent_component(path: &AbsolutePath, state: ComponentState) -> ComponentInfo {
    let (content, mode) = (String::new(), String::new());
    ComponentInfo {
        path: path.to_string(),
        state,
        content,
        mode,
        uid: 0,
        gid: 0,
        package: None,
        version: None,
    }
}

/// Converts a component to its API representation.
pub(super) fn component_to_api(
    path: &AbsolutePath,
    file: &Component,
    state: ComponentState,
) -> ComponentInfo {
    ComponentInfo {
        path: path.to_string(),
        state,
        content: match &file.content {
            Content::Blake3(hash) => hash.to_string(),
            Content::Link(target) => format!("-> {target}"),
        },
        mode: format!("{:04o}", file.mode),
        uid: file.uid,
        gid: file.gid,
        package: file.package.as_ref().map(|package| package.name.clone()),
        version: file.package.as_ref().map(|package| package.version.clone()),
    }
}
