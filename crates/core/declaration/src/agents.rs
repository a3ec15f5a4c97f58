//! Checks resources of agent and plug-in types, especially their parameters, against the types' metadata.
//!
//! The tables in `types` cover only the built-in types. The metadata of other types is available only on
//! the nodes, so the caller must fetch it from them first and pass it in.

use crate::agent_names::{AgentSuggestion, suggest_agent};
use crate::diagnostic::Diagnostic;
use crate::findings::Findings;
use crate::keys::RESOURCE;
use crate::parse::Parsed;
use crate::place::{Located, Span, excerpt};
use crate::read::{LocatedAgent, LocatedGroup, report_key_under_parameters};
use model::desired::Value;
use model::{AbsolutePath, TypeName};
use resource_api::check::ParameterProblem;
use resource_api::{TypeDescription, Verb};
use std::collections::{BTreeMap, BTreeSet};

/// The metadata of each resource type, or the reason why it is unavailable.
pub type TypeDescriptions = BTreeMap<TypeName, Result<TypeDescription, String>>;

impl Parsed {
    /// Returns the types whose metadata [`check_agents`] needs, with the library path for plug-in types.
    /// systemd units are omitted, because they have no parameters.
    pub fn types_to_describe(&self) -> BTreeMap<&TypeName, Option<&AbsolutePath>> {
        let kinds = self.agents.iter().map(|agent| &agent.kind.value);
        let agents = kinds.filter(|kind| kind.is_agent()).map(|kind| (kind, None));
        agents.chain(self.types.iter().map(|(name, library)| (&name.value, Some(library)))).collect()
    }
}

/// Checks agent and plug-in resources against the metadata of their types. A type that no node has is only a
/// warning, because its agent or library may be installed later.
pub fn check_agents(parsed: &Parsed, descriptions: &TypeDescriptions) -> Vec<Diagnostic> {
    let mut findings = Findings::new(&parsed.text);
    let mut reported = BTreeSet::new();
    for (Located { value: kind, span }, _) in &parsed.types {
        if let Some(Err(why)) = descriptions.get(kind) {
            let message = format!(
                "no node can load type `{kind}`, so its resources are stored without validation: {why}"
            );
            findings.warning(span, message);
            reported.insert(kind);
        }
    }
    for agent in &parsed.agents {
        let Located { value: kind, span } = &agent.kind;
        match descriptions.get(kind) {
            Some(Ok(description)) => check_agent(agent, description, &mut findings),
            unknown => {
                let not_installed = unknown.is_some();
                report_misplaced_keys(agent, &mut findings);
                if reported.insert(kind)
                    && !report_misspelt_agent(agent, not_installed, &mut findings)
                    && not_installed
                {
                    let message = format!(
                        "agent `{kind}` is not installed on any responding node, so the parameters of {} are \
                         stored without validation",
                        agent.label
                    );
                    findings.warning(span, message);
                }
            }
        }
    }
    for roles in &parsed.roles {
        check_roles(roles, descriptions, &mut findings);
    }
    findings.into_list()
}

/// Reports an agent name that looks like a misspelling of a well-known one, and returns whether it did. If the
/// name could be that of a different agent, it is an error only when no node has that agent.
fn report_misspelt_agent(agent: &LocatedAgent, not_installed: bool, findings: &mut Findings<'_>) -> bool {
    let Located { value: kind, span } = &agent.kind;
    let Some(AgentSuggestion { name, differs_only_in_style: is_same_word }) = suggest_agent(kind) else {
        return false;
    };
    let why = if is_same_word { ": agent names are sensitive to case and hyphens" } else { "" };
    if is_same_word || not_installed {
        let message = format!("unknown agent `{kind}`{why}");
        findings.error_with(span, message, Some(name));
    } else {
        findings.warning_with(span, format!("`{kind}` is not an agent that distributions ship"), Some(name));
    }
    true
}

/// Resource keys that are also plausible names of agent parameters.
const AMBIGUOUS_KEYS: [&str; 6] = ["name", "type", "exclusive", "optional", "restarts", "unmanaged"];

/// Reports resource keys among the parameters of an agent whose metadata is unavailable.
fn report_misplaced_keys(agent: &LocatedAgent, findings: &mut Findings<'_>) {
    for (name, _) in &agent.parameters {
        if RESOURCE.has_key(&name.value) && !AMBIGUOUS_KEYS.contains(&name.value.as_str()) {
            report_key_under_parameters(&agent.label, name, findings);
        }
    }
}

/// Runs the agent checks that need no metadata from the nodes: misspelt agent names, and resource keys among
/// the parameters.
pub fn check_agents_offline(parsed: &Parsed) -> Vec<Diagnostic> {
    let mut findings = Findings::new(&parsed.text);
    let mut reported = BTreeSet::new();
    for agent in &parsed.agents {
        report_misplaced_keys(agent, &mut findings);
        if reported.insert(&agent.kind.value) {
            report_misspelt_agent(agent, false, &mut findings);
        }
    }
    findings.into_list()
}

/// A clone with primaries, and the resource types that could provide the primary role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LocatedRoles {
    /// The name of the group in messages.
    pub(crate) label: String,
    /// The span of the `primaries` value.
    pub(crate) span: Span,
    /// The types of its resources.
    pub(crate) kinds: Vec<TypeName>,
}

impl LocatedRoles {
    /// Returns `None` if the group has no primaries or one of its resources is invalid.
    pub(crate) fn from_group(group: &LocatedGroup) -> Option<Self> {
        let clones = group.policy.clones.as_ref().filter(|clones| clones.value.primaries > 0)?;
        let specs = group.resources.iter().map(|resource| resource.spec.as_ref());
        let kinds = specs.map(|spec| spec.map(|spec| spec.kind.clone())).collect::<Option<Vec<_>>>()?;
        Some(Self { label: group.label(), span: clones.primaries.clone()?, kinds })
    }
}

/// Checks that at least one resource is promotable; otherwise the primary would not differ from the replicas.
/// A systemd unit is never promotable, and a built-in type only if it replicates data.
fn check_roles(roles: &LocatedRoles, descriptions: &TypeDescriptions, findings: &mut Findings<'_>) {
    let is_not_promotable = |kind: &TypeName| match descriptions.get(kind) {
        Some(Ok(description)) => !description.promotable,
        Some(Err(_)) => false,
        None => {
            (kind.built_in().is_some() && kind.facts().replica_tracking.is_none()) || kind.unit().is_some()
        }
    };
    if !roles.kinds.is_empty() && roles.kinds.iter().all(is_not_promotable) {
        let message = format!(
            "{} has `primaries` but no promotable resource: at least one resource must use an agent or plug-in \
             that supports promotion",
            roles.label
        );
        findings.error(&roles.span, message);
    }
}

fn check_agent(agent: &LocatedAgent, description: &TypeDescription, findings: &mut Findings<'_>) {
    let given: BTreeMap<String, Value> =
        agent.parameters.iter().map(|(name, value)| (name.value.clone(), value.value.clone())).collect();
    let find_parameter =
        |parameter_name: &str| agent.parameters.iter().find(|(name, _)| name.value == parameter_name);
    let (label, kind) = (&agent.label, &agent.kind.value);
    if let Some(span) = &agent.live_migration
        && !(description.verbs.contains_key(&Verb::MigrateTo)
            && description.verbs.contains_key(&Verb::MigrateFrom))
    {
        let message = format!("{label} cannot use live migration: type `{kind}` does not support it");
        findings.error(span, message);
    }
    if !description.unanswered.is_empty() {
        let calls: Vec<_> =
            description.unanswered.iter().map(|call| format!("`{}`", excerpt(call))).collect();
        let message = format!(
            "{label} cannot run under Steadfast: agent `{kind}` calls {}, which only Pacemaker provides",
            calls.join(", ")
        );
        findings.error(&agent.kind.span, message);
    }
    for problem in description.check(&given) {
        match (&problem, find_parameter(problem.name())) {
            (ParameterProblem::Unknown { name, .. }, Some((at, _))) if RESOURCE.has_key(name) => {
                report_key_under_parameters(label, at, findings);
            }
            (ParameterProblem::Unknown { name, nearest }, Some((at, _))) => {
                let message = format!("unknown parameter `{}` in {label} (type `{kind}`)", excerpt(name));
                findings.error_with(&at.span, message, nearest.clone());
            }
            (ParameterProblem::Invalid { name, given, expected }, Some((_, at))) => {
                let message = format!("`{name}` of {label} must be {expected}, not `{}`", excerpt(given));
                findings.error(&at.span, message);
            }
            // A missing parameter has no span, so it is reported at the resource's type.
            (ParameterProblem::Missing { name }, _) => {
                let message = format!("{label} (type `{kind}`) is missing the required parameter `{name}`");
                findings.error(&agent.kind.span, message);
            }
            (other, None) => findings.error(&agent.kind.span, format!("{label}: {other}")),
        }
    }
}
