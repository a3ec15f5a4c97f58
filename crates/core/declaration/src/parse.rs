//! Parses the cluster configuration into the desired state, or returns all of its errors.

use crate::agents::PlacedRoles;
use crate::check;
use crate::diagnostic::Diagnostic;
use crate::findings::Findings;
use crate::nesting::too_deep;
use crate::place::{At, Span};
use crate::read::{self, PlacedAgent, PlacedGroup, PlacedNode, PlacedType, Section};
use crate::syntax::{Cause, cause};
use model::desired::{ClusterSpec, GroupSpec, TypeSpec};
use model::{AbsolutePath, ClusterName, GroupName, NodeName, TypeName};
use std::collections::BTreeSet;
use toml::de::DeTable;

/// The maximum file size in bytes. A configuration with 4000 resources takes about a tenth of this. The
/// database keeps the text in memory on every node.
pub const TEXT_BYTES_MAX: usize = 1 << 20;

/// The maximum number of groups: more than twice the planner's target of 4000 resources, one per group.
pub const GROUPS_MAX: usize = 10_000;

/// The maximum number of resources across all groups: five times the planner's target.
pub const RESOURCES_MAX: usize = 20_000;

/// The maximum number of `[[node]]` sections: five times the largest cluster in the planner's benchmarks.
pub const NODES_MAX: usize = 1_000;

/// The maximum number of plug-in types. A vendor's library typically provides only a few.
pub const TYPES_MAX: usize = 1_000;

/// The maximum number of plug-in libraries. Each needs a process of several megabytes on every node.
pub const LIBRARIES_MAX: usize = 64;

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
    /// The warnings.
    pub warnings: Vec<Diagnostic>,
    pub(crate) text: String,
    pub(crate) cluster_at: Span,
    /// Every reference to a node, in file order.
    pub(crate) mentions: Vec<At<NodeName>>,
    /// Every resource whose parameters can be validated only with the metadata of its type.
    pub(crate) agents: Vec<PlacedAgent>,
    /// Every group that has primaries.
    pub(crate) roles: Vec<PlacedRoles>,
    /// Every plug-in type with its library path.
    pub(crate) types: Vec<(At<TypeName>, AbsolutePath)>,
}

impl Parsed {
    /// Returns the distinct nodes that the file refers to, in file order.
    #[must_use]
    pub fn nodes(&self) -> Vec<&NodeName> {
        let mut seen = BTreeSet::new();
        self.mentions.iter().map(|mention| &mention.value).filter(|name| seen.insert(*name)).collect()
    }
}

/// Parses and validates a cluster configuration.
///
/// # Errors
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
    if let Some(at) = too_deep(text) {
        findings.error(&(at..at + 1), "invalid TOML: brackets are nested too deeply");
        return Err(findings.into_list());
    }
    let Some(mut table) = syntax(text, &mut findings) else { return Err(findings.into_list()) };
    read::apply_defaults(&mut table, &mut findings);
    match document(text, &table, &mut findings) {
        Some(parsed) if !findings.has_errors() => Ok(Parsed { warnings: findings.into_list(), ..parsed }),
        _ => Err(findings.into_list()),
    }
}

fn syntax<'t>(text: &'t str, findings: &mut Findings<'t>) -> Option<DeTable<'t>> {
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
        let cause = if findings.full() { None } else { cause(text, &span, error.message()) };
        match cause {
            Some(Cause { span: at, message, instead }) => {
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
fn document(text: &str, table: &DeTable<'_>, findings: &mut Findings<'_>) -> Option<Parsed> {
    let root = Section::new(table, 0..0, "the file".to_owned());
    root.only_keys(&["cluster", "node", "type", "group", "defaults", "notify", "check"], findings);
    let cluster = read::cluster(&root, findings);
    let nodes = read::nodes(&root, findings);
    let types = read::types(&root, findings);
    let registered = types.iter().filter_map(|plugin| Some(&plugin.name.as_ref()?.value)).collect();
    let groups = read::groups(&root, &registered, findings);
    let apart = check::groups(&groups, &nodes, findings);
    check::nodes(&nodes, findings);
    check::types(&types, findings);
    check::cluster(cluster.as_ref(), &groups, findings);
    let (notify, checks) = (read::notify(&root, &groups, findings), read::checks(&root, findings));
    let mentions = mentions(&nodes, &groups);
    let agents =
        groups.iter().flat_map(|group| &group.resources).filter_map(|resource| resource.agent.clone());
    let agents = agents.collect();
    let roles = groups.iter().filter_map(PlacedRoles::from_group).collect();
    let cluster = cluster?;
    let types = types.into_iter().map(placed).collect::<Option<Vec<_>>>()?;
    let spec = ClusterSpec {
        profile: cluster.profile,
        stall_policy: cluster.stall_policy,
        when_none_ready: cluster.when_none_ready,
        assume_pause_below_ms: cluster.assume_pause_below_ms,
        maintenance: cluster.maintenance,
        one_at_a_time: cluster.one_at_a_time.iter().map(|list| names(list)).collect(),
        nodes: nodes.into_iter().map(|node| node.spec).collect(),
        types: types.iter().map(type_spec).collect(),
        groups: kept_apart(groups.into_iter().map(|group| group.spec).collect::<Option<_>>()?, &apart),
        notify,
        checks,
        places: Default::default(),
    };
    Some(Parsed {
        cluster: cluster.name.value,
        spec,
        warnings: Vec::new(),
        text: text.to_owned(),
        cluster_at: cluster.name.span,
        mentions,
        agents,
        roles,
        types,
    })
}

/// Adds mutual anti-affinity between the groups of each pair.
fn kept_apart(mut groups: Vec<GroupSpec>, pairs: &[(usize, usize)]) -> Vec<GroupSpec> {
    for (one, other) in pairs.iter().flat_map(|(one, other)| [(*one, *other), (*other, *one)]) {
        let name = groups[other].name.clone();
        if !groups[one].anti_affinity.contains(&name) {
            groups[one].anti_affinity.push(name);
        }
    }
    groups
}

/// Returns every reference to a node, in file order.
fn mentions(nodes: &[PlacedNode], groups: &[PlacedGroup]) -> Vec<At<NodeName>> {
    let named = groups
        .iter()
        .flat_map(|group| group.preferred.iter().chain(&group.possible).chain(&group.policy.scores));
    let mut mentions: Vec<_> = nodes.iter().map(|node| &node.name).chain(named).cloned().collect();
    mentions.sort_by_key(|mention| mention.span.start);
    mentions
}

fn names(located: &[At<GroupName>]) -> Vec<GroupName> {
    located.iter().map(|name| name.value.clone()).collect()
}

fn placed(plugin: PlacedType) -> Option<(At<TypeName>, AbsolutePath)> {
    Some((plugin.name?, plugin.library?.value))
}

fn type_spec((name, library): &(At<TypeName>, AbsolutePath)) -> TypeSpec {
    TypeSpec { name: name.value.clone(), library: library.clone() }
}
