//! Reads the `[[group.resource]]` sections.

use super::parameters::{self, AgentParameters, Parameters};
use super::placing::strip_spans;
use super::resource_policy::{LocatedResourcePolicy, read_resource_policy};
use super::section::Section;
use crate::agent_names::find_known_agent;
use crate::findings::Findings;
use crate::invisible::{describe_invisible, strip_invisible};
use crate::keys::Keyword;
use crate::nearest::nearest;
use crate::parse::RESOURCES_MAX;
use crate::place::{Located, Span, excerpt};
use crate::types;
use model::catalogue::Layer;
use model::desired::{AnyOf, Exclusive, ResourceSpec, Value};
use model::{ResourceName, TypeName};
use std::collections::BTreeSet;

/// The valid parts of a `[[group.resource]]`, with their spans.
pub(crate) struct LocatedResource {
    /// The span of the section header.
    pub(crate) span: Span,
    pub(crate) name: Option<Located<ResourceName>>,
    pub(crate) depends_on: Vec<AnyOf<Located<ResourceName>>>,
    pub(crate) care: LocatedResourcePolicy,
    /// The parameters with the spans of their values.
    pub(crate) parameters: Vec<(String, Located<Value>)>,
    /// Present if the type is not built in.
    pub(crate) agent: Option<LocatedAgent>,
    /// `None` if an error was reported.
    pub(crate) spec: Option<ResourceSpec>,
}

impl LocatedResource {
    /// Returns the name of the resource in messages, such as "resource `ip`".
    pub(crate) fn label(&self) -> String {
        self.name.as_ref().map_or("this resource".to_owned(), |name| format!("resource `{}`", name.value))
    }
}

/// The parts of a resource that can be validated only with the metadata of its type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LocatedAgent {
    /// The name of the resource in messages.
    pub(crate) label: String,
    pub(crate) kind: Located<TypeName>,
    pub(crate) parameters: AgentParameters,
    /// The span of `live_migration`, if it is enabled.
    pub(crate) live_migration: Option<Span>,
}

/// The plug-in types that the file registers.
pub(crate) type RegisteredTypes<'a> = BTreeSet<&'a TypeName>;

/// Reads the resources of a group. `so_far` counts the resources of the whole file.
pub(crate) fn read_resources(
    group: &Section<'_>,
    registered: &RegisteredTypes<'_>,
    so_far: &mut usize,
    findings: &mut Findings<'_>,
) -> Vec<LocatedResource> {
    let tables = group.tables("resource", "group.resource", findings);
    let remaining = RESOURCES_MAX - *so_far;
    *so_far += tables.len().min(remaining);
    if let Some((_, span)) = tables.get(remaining) {
        findings.error(span, format!("the file has too many resources; the maximum is {RESOURCES_MAX}"));
    }
    let sections =
        tables.into_iter().take(remaining).map(|(table, span)| Section::named(table, span, "resource"));
    sections.map(|section| read_resource(&section, registered, findings)).collect()
}

/// Warns if `exclusive = "none"` is set for a type that is unsafe to run on two nodes at once.
fn warn_of_non_exclusive(section: &Section<'_>, kind: &TypeName, findings: &mut Findings<'_>) {
    let is_single_instance = kind.built_in().is_some_and(|entry| entry.facts.is_single_instance);
    if is_single_instance || kind.facts().layer == Layer::Probe {
        let message = format!(
            "exclusive = \"none\" declares that {} can safely run on two nodes at once, which is not true for \
             type `{kind}`",
            section.label
        );
        findings.warning(&section.span, message);
    }
}

/// Warns if a resource that writes to disks has `exclusive = "gate"`. This is not an error, because earlier
/// versions accepted it.
fn warn_of_unsafe_gate(section: &Section<'_>, spec: Option<&ResourceSpec>, findings: &mut Findings<'_>) {
    if let Some((problem, value)) = spec.and_then(ResourceSpec::unsafe_gate).zip(section.get("exclusive")) {
        findings.warning(&value.span(), format!("RISK OF DATA CORRUPTION in {}: {problem}", section.label));
    }
}

fn read_resource(
    section: &Section<'_>,
    registered: &RegisteredTypes<'_>,
    findings: &mut Findings<'_>,
) -> LocatedResource {
    let name: Option<Located<ResourceName>> =
        section.required("name", "the resource's name, such as name = \"ip\"", findings);
    let kind = read_type(section, registered, findings);
    let mut care = read_resource_policy(section, findings);
    let given = section.get("depends_on").and_then(|value| value.get_ref().as_array());
    care.value.unordered = given.is_some_and(|list| list.is_empty());
    let depends_on = if care.value.unordered { Vec::new() } else { section.choices("depends_on", findings) };
    let exclusive = section.one_of("exclusive", &Exclusive::keyword_values(), findings);
    let (parameters, agent) = match &kind {
        None => (None, None),
        Some(kind) => match kind.value.built_in() {
            Some(builtin) => (Some(parameters::read_builtin(section, builtin, findings)), None),
            None => {
                let free = parameters::read_agent(section, &kind.value, findings);
                let bare = free.iter().map(|(name, value)| (name.value.clone(), value.clone())).collect();
                let label = section.label.clone();
                let live_migration = care.live_migration.clone().filter(|_| care.value.live_migration);
                let agent = LocatedAgent { label, kind: kind.clone(), parameters: free, live_migration };
                (Some(bare), Some(agent))
            }
        },
    };
    let kind = kind.map(|kind| kind.value);
    let usual = kind.as_ref().map(|kind| kind.facts().default_exclusive);
    care.value.default_exclusive = exclusive.is_none() && usual == Some(Exclusive::Process);
    if let (Some(kind), Some(Exclusive::None)) = (&kind, exclusive) {
        warn_of_non_exclusive(section, kind, findings);
    }
    let mut spec = name.as_ref().zip(kind).map(|(name, kind)| ResourceSpec {
        name: name.value.clone(),
        depends_on: depends_on.iter().map(strip_spans).collect(),
        policy: care.value.clone(),
        exclusive: exclusive.unwrap_or_else(|| kind.facts().default_exclusive),
        parameters: parameters.iter().flatten().map(|(key, at)| (key.clone(), at.value.clone())).collect(),
        kind,
    });
    if let Some(spec) = spec.as_mut().filter(|spec| exclusive.is_none() && spec.allows_concurrent_instances())
    {
        spec.exclusive = Exclusive::None;
    }
    warn_of_unsafe_gate(section, spec.as_ref(), findings);
    let parameters: Parameters = parameters.unwrap_or_default();
    LocatedResource { span: section.span.clone(), name, depends_on, care, parameters, agent, spec }
}

fn read_type(
    section: &Section<'_>,
    registered: &RegisteredTypes<'_>,
    findings: &mut Findings<'_>,
) -> Option<Located<TypeName>> {
    let example = "its type, such as type = \"ip-address\" or type = \"ocf:heartbeat:IPaddr2\"";
    let given = section.required_text("type", example, findings)?;
    resolve_type(&given, registered, findings).map(|value| Located { value, span: given.span })
}

/// Validates a type name: it must be built in, registered in the file, an OCF agent or a systemd unit. Each node
/// determines later whether the type is installed.
fn resolve_type(
    given: &Located<&str>,
    registered: &RegisteredTypes<'_>,
    findings: &mut Findings<'_>,
) -> Option<TypeName> {
    let is_known = |kind: &TypeName| {
        let is_listed = types::types().iter().any(|known| known.name == kind.as_str());
        kind.is_agent() || kind.unit().is_some() || is_listed || registered.contains(kind)
    };
    let kind = TypeName::new(given.value).ok().filter(is_known);
    if kind.is_none() {
        let builtin = types::types().iter().map(|known| known.name);
        let words: Vec<&str> = builtin.chain(registered.iter().map(|known| known.as_str())).collect();
        let suggestion =
            suggest_type(given.value).filter(|candidate| TypeName::new(candidate.as_str()).is_ok());
        let near = || nearest(&strip_invisible(given.value), words.iter().copied()).map(str::to_owned);
        let unseen = describe_invisible(given.value).map(|unseen| format!(", which {unseen}"));
        let message = format!(
            "unknown resource type `{}`{}; expected `ocf:PROVIDER:AGENT`, `systemd:UNIT`, a type registered \
             with `[[type]]`, or one of: {}",
            excerpt(given.value),
            unseen.unwrap_or_default(),
            words.join(", ")
        );
        let suggestion = if findings.is_full() { None } else { suggestion.or_else(near) };
        findings.error_with(&given.span, message, suggestion);
    }
    kind
}

/// Suggests the agent or unit for a name that uses another program's notation or omits the class prefix.
fn suggest_type(given: &str) -> Option<String> {
    // Matching takes time proportional to the length, and no type name is this long.
    let given = Some(strip_invisible(given)).filter(|given| given.len() <= 200)?.replace("::", ":");
    let unit = |name: &str| format!("systemd:{name}");
    match given.split(':').collect::<Vec<_>>().as_slice() {
        ["ocf", _, _] | ["systemd", _] => Some(given),
        ["ocf", agent] => find_known_agent(agent),
        ["service" | "lsb" | "upstart", name] => Some(unit(name)),
        [provider @ ("heartbeat" | "pacemaker" | "linbit"), agent] => Some(format!("ocf:{provider}:{agent}")),
        [name] if name.ends_with(".service") => Some(unit(name)),
        [agent] => find_known_agent(agent),
        _ => None,
    }
}
