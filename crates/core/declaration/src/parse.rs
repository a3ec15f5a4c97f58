//! Parses the cluster configuration into the desired state, or returns all of its errors.

use crate::agents::LocatedRoles;
use crate::check;
use crate::diagnostic::Diagnostic;
use crate::findings::Findings;
use crate::keys::TOP_LEVEL;
use crate::nesting::find_excessive_nesting;
use crate::place::{Located, Span};
use crate::read::{self, LocatedAgent, LocatedGroup, LocatedNode, LocatedType, Section};
use crate::syntax::{SyntaxDiagnosis, diagnose};
use crate::volumes::add_replica_groups;
use model::desired::{ClusterSpec, GroupSpec, TypeSpec, Value};
use model::{AbsolutePath, ClusterName, GroupName, NodeName, TypeName};
use std::collections::BTreeSet;
use toml::de::DeTable;

/// The maximum file size in bytes. The maximum number of groups, each with a virtual IP, takes about 1.2 MiB. The
/// database keeps the text in memory on every node.
pub const TEXT_BYTES_MAX: usize = 2 << 20;

/// The maximum number of groups: more than twice the planner's target of 4000 resources, one per group.
pub const GROUPS_MAX: usize = 10_000;

/// The maximum number of resources across all groups: five times the planner's target.
pub const RESOURCES_MAX: usize = 20_000;

/// The maximum number of `[[node]]` sections: five times the largest cluster in the planner's benchmarks.
pub const NODES_MAX: usize = 1_000;

/// The largest cluster that the benchmarks form. A larger one gets a warning.
pub const TESTED_NODES_MAX: usize = 64;

/// The maximum number of plug-in types. A vendor's library typically provides only a few.
pub const TYPES_MAX: usize = 1_000;

/// The maximum number of plug-in libraries. Each needs a process of several megabytes on every node.
pub const LIBRARIES_MAX: usize = 64;

/// The maximum count in a failure limit. Each failure is stored with its time for as long as it counts, and
/// more than one failure per second over 15 minutes is effectively no limit.
pub const FAILURES_MAX: u32 = 1_000;

/// The largest file for which all syntax errors are listed; for a larger one, only the first is. Garbage can
/// produce one error per byte, and each error takes several hundred bytes of memory.
const ALL_SYNTAX_ERRORS_BYTES_MAX: usize = 64 << 10;

/// A configuration that was parsed without errors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parsed {
    /// The name of the target cluster.
    pub cluster: ClusterName,
    /// The desired state.
    pub spec: ClusterSpec,
    pub warnings: Vec<Diagnostic>,
    pub(crate) text: String,
    pub(crate) cluster_span: Span,
    /// Every reference to a node, in file order.
    pub(crate) mentions: Vec<Located<NodeName>>,
    /// Every `renamed_from`, with the group and the resource that have the key.
    pub(crate) former_names: Vec<Located<(GroupName, Option<model::ResourceName>)>>,
    /// Every reference to a secret.
    pub(crate) secrets: Vec<Located<model::SecretName>>,
    /// Every reference to a secret in a webhook.
    pub(crate) webhook_secrets: Vec<Located<read::WebhookSecret>>,
    /// Every resource whose parameters can be validated only with the metadata of its type.
    pub(crate) agents: Vec<LocatedAgent>,
    /// Every group that has primaries.
    pub(crate) roles: Vec<LocatedRoles>,
    /// Every value of the parameter `synchronous_replicas`, with the index of its group.
    pub(crate) synchronous_replicas: Vec<(usize, Located<Value>)>,
    /// Every plug-in type with its library path.
    pub(crate) types: Vec<(Located<TypeName>, AbsolutePath)>,
}

impl Parsed {
    /// Returns the distinct nodes that the file refers to, in file order.
    pub fn nodes(&self) -> Vec<&NodeName> {
        let mut seen = BTreeSet::new();
        self.mentions.iter().map(|mention| &mention.value).filter(|name| seen.insert(*name)).collect()
    }
}

/// Parses and validates a cluster configuration.
///
/// Returns all errors and warnings in file order; the list is never empty. If there are syntax errors, only
/// those are returned, because any further diagnostics would be unreliable.
pub fn parse(text: &str) -> Result<Parsed, Vec<Diagnostic>> {
    if text.len() > TEXT_BYTES_MAX {
        let mut findings = Findings::new("");
        let size = text.len();
        findings.error(&(0..0), format!("the file has {size} bytes; the maximum is {TEXT_BYTES_MAX}"));
        return Err(findings.into_list());
    }
    let mut findings = Findings::new(text);
    let Some(mut table) = parse_toml(text, &mut findings) else { return Err(findings.into_list()) };
    read::apply_defaults(&mut table, &mut findings);
    match read_document(text, &table, &mut findings) {
        Some(parsed) if !findings.has_errors() => Ok(Parsed { warnings: findings.into_list(), ..parsed }),
        _ => Err(findings.into_list()),
    }
}

/// Parses the TOML syntax. Returns `None` only if an error was reported.
pub(crate) fn parse_toml<'t>(text: &'t str, findings: &mut Findings<'t>) -> Option<DeTable<'t>> {
    if let Some(at) = find_excessive_nesting(text) {
        findings.error(&(at..at + 1), "invalid TOML: brackets are nested too deeply");
        return None;
    }
    let first = match DeTable::parse(text) {
        Ok(table) => return Some(table.into_inner()),
        Err(first) => first,
    };
    let errors = if text.len() <= ALL_SYNTAX_ERRORS_BYTES_MAX {
        DeTable::parse_recoverable(text).1
    } else {
        vec![first]
    };
    let mut reported_lines = BTreeSet::new();
    for error in errors {
        let span = error.span().unwrap_or(0..0);
        // Further errors on the same line are usually caused by the first one.
        if !reported_lines.insert(findings.line(&span)) {
            continue;
        }
        // Finding the cause rescans the text, so skip it once further errors are only counted.
        let cause = if findings.is_full() { None } else { diagnose(text, &span, error.message()) };
        match cause {
            Some(SyntaxDiagnosis { span: at, message, suggestion: instead }) => {
                let line = findings.line(&at);
                if line == findings.line(&span) || reported_lines.insert(line) {
                    findings.error_with(&at, message, instead);
                }
            }
            None => findings.error(&span, format!("invalid TOML: {}", error.message())),
        }
    }
    None
}

/// Reads and checks all sections. Returns `None` only if an error was reported.
fn read_document(text: &str, table: &DeTable<'_>, findings: &mut Findings<'_>) -> Option<Parsed> {
    let root = Section::new(table, 0..0, "the file".to_owned());
    root.check_keys(&TOP_LEVEL.key_names(), findings);
    let cluster = read::cluster(&root, findings);
    let nodes = read::nodes(&root, findings);
    let types = read::types(&root, findings);
    let registered = types.iter().filter_map(|plugin| Some(&plugin.name.as_ref()?.value)).collect();
    let groups = read::groups(&root, &registered, findings);
    let mut check_nodes = Vec::new();
    let checks = read::checks(&root, &mut check_nodes, findings);
    let apart = check::sections(cluster.as_ref(), &groups, &nodes, &types, &checks, findings);
    let notify = read::notify(&root, &groups, findings);
    let mentions = node_references(&nodes, &groups, &check_nodes);
    let former_names = check::former_names::locate_keys(&groups);
    let agents = groups.iter().flat_map(|group| &group.resources).filter_map(|it| it.agent.clone()).collect();
    let roles = groups.iter().filter_map(LocatedRoles::from_group).collect();
    let synchronous_replicas = read::find_synchronous_replicas(&groups);
    let (cluster, types) = (cluster?, types.into_iter().map(name_and_library).collect::<Option<Vec<_>>>()?);
    let groups = groups.into_iter().map(|group| group.spec).collect::<Option<_>>()?;
    let spec = ClusterSpec {
        one_at_a_time: cluster.one_at_a_time.iter().map(|list| names(list)).collect(),
        initial_attributes: initial_attributes(&cluster.initial_attributes, &nodes),
        nodes: nodes.into_iter().map(|node| node.spec).collect(),
        types: types.iter().map(type_spec).collect(),
        groups: add_replica_groups(keep_apart(groups, &apart)),
        notify,
        checks,
        ..cluster.settings
    };
    Some(Parsed {
        cluster: cluster.name.value,
        spec,
        warnings: Vec::new(),
        text: text.to_owned(),
        cluster_span: cluster.name.span,
        mentions,
        former_names,
        secrets: std::mem::take(&mut findings.secrets),
        webhook_secrets: std::mem::take(&mut findings.webhook_secrets),
        agents,
        roles,
        synchronous_replicas,
        types,
    })
}

fn initial_attributes(
    of_cluster: &[model::desired::InitialAttribute],
    nodes: &[read::LocatedNode],
) -> Vec<model::desired::InitialAttribute> {
    of_cluster.iter().chain(nodes.iter().flat_map(|node| &node.initial_attributes)).cloned().collect()
}

/// Adds mutual anti-affinity between the groups of each pair.
fn keep_apart(mut groups: Vec<GroupSpec>, pairs: &[(usize, usize)]) -> Vec<GroupSpec> {
    let mut listed: Vec<BTreeSet<GroupName>> =
        groups.iter().map(|group| group.anti_affinity.iter().cloned().collect()).collect();
    for (this, other) in pairs.iter().flat_map(|(this, other)| [(*this, *other), (*other, *this)]) {
        let name = groups[other].name.clone();
        if listed[this].insert(name.clone()) {
            groups[this].anti_affinity.push(name);
        }
    }
    groups
}

/// Returns every reference to a node, in file order.
fn node_references(
    nodes: &[LocatedNode],
    groups: &[LocatedGroup],
    of_checks: &[Located<NodeName>],
) -> Vec<Located<NodeName>> {
    let named = groups
        .iter()
        .flat_map(|group| group.preferred.iter().chain(&group.possible).chain(&group.policy.scores))
        .chain(groups.iter().flat_map(|group| &group.policy.hook_nodes))
        .chain(of_checks);
    let mut mentions: Vec<_> = nodes.iter().map(|node| &node.name).chain(named).cloned().collect();
    mentions.sort_by_key(|mention| mention.span.start);
    mentions
}

fn names(located: &[Located<GroupName>]) -> Vec<GroupName> {
    located.iter().map(|name| name.value.clone()).collect()
}

fn name_and_library(plugin: LocatedType) -> Option<(Located<TypeName>, AbsolutePath)> {
    Some((plugin.name?, plugin.library?.value))
}

fn type_spec((name, library): &(Located<TypeName>, AbsolutePath)) -> TypeSpec {
    TypeSpec { name: name.value.clone(), library: library.clone() }
}
