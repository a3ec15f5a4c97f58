//! Reads the `[[group]]` sections.

use super::hours::{parse_hours, suggest_hours};
use super::placing::{LocatedGroupPolicy, read_group_policy};
use super::resource::{LocatedResource, RegisteredTypes, read_resources};
use super::section::Section;
use crate::findings::Findings;
use crate::keys::GROUP;
use crate::nearest::nearest;
use crate::parse::GROUPS_MAX;
use crate::place::{Located, Span, excerpt};
use crate::value::describe_type;
use model::desired::{Failback, GroupSpec};
use model::{GroupName, NodeName};
use toml::de::DeValue;

/// The valid parts of a `[[group]]`, with their spans.
pub(crate) struct LocatedGroup {
    pub(crate) span: Span,
    pub(crate) name: Option<Located<GroupName>>,
    pub(crate) preferred: Vec<Located<NodeName>>,
    pub(crate) possible: Vec<Located<NodeName>>,
    pub(crate) anti_affinity: Vec<Located<GroupName>>,
    pub(crate) policy: LocatedGroupPolicy,
    pub(crate) resources: Vec<LocatedResource>,
    /// `None` if an error was reported.
    pub(crate) spec: Option<GroupSpec>,
}

impl LocatedGroup {
    /// Returns the name of the group in messages, such as "group `web`".
    pub(crate) fn label(&self) -> String {
        self.name.as_ref().map_or("this group".to_owned(), |name| format!("group `{}`", name.value))
    }
}

/// Reads the `[[group]]` sections. `registered` lists the plug-in types that their resources may use.
pub(crate) fn groups(
    root: &Section<'_>,
    registered: &RegisteredTypes<'_>,
    findings: &mut Findings<'_>,
) -> Vec<LocatedGroup> {
    if let Some(first) = root.get("group").filter(|group| group.get_ref().is_table())
        && let Some(header) = findings.dotted_header(&first.span())
    {
        let message = format!(
            "`{header}` must belong to a group but appears before the first `[[group]]`: add `[[group]]` and \
             its `name` above it"
        );
        findings.error(&first.span(), message);
        return Vec::new();
    }
    let tables = root.tables("group", "group", findings);
    if let Some((_, span)) = tables.get(GROUPS_MAX) {
        let count = tables.len();
        findings.error(span, format!("the file has {count} groups; the maximum is {GROUPS_MAX}"));
        return Vec::new();
    }
    let mut resources_so_far = 0;
    let sections = tables.into_iter().map(|(table, span)| Section::named(table, span, "group"));
    sections.map(|section| read_group(&section, registered, &mut resources_so_far, findings)).collect()
}

fn read_group(
    section: &Section<'_>,
    registered: &RegisteredTypes<'_>,
    resources_so_far: &mut usize,
    findings: &mut Findings<'_>,
) -> LocatedGroup {
    section.check_keys(&GROUP.key_names(), findings);
    let name: Option<Located<GroupName>> =
        section.required("name", "the group's name, such as name = \"web\"", findings);
    let description = section.text("description", findings).map(|at| at.value.to_owned());
    let preferred = section.names("preferred_owners", findings);
    let possible = section.names("possible_owners", findings);
    let anti_affinity = section.names("anti_affinity", findings);
    let failback = read_failback(section, findings);
    let mut policy = read_group_policy(section, findings);
    if let Some(delay) = section.get("failback_delay").filter(|_| failback == Failback::Never) {
        let message =
            format!("`failback_delay` of {} has no effect, because `failback` is \"never\"", section.label);
        findings.warning(&delay.span(), message);
    }
    let resources = read_resources(section, registered, resources_so_far, findings);
    super::databases::complete_group(&mut policy, &resources, findings);
    let specs = resources.iter().map(|resource| resource.spec.clone()).collect::<Option<Vec<_>>>();
    let spec = name.as_ref().zip(specs).map(|(name, resources)| GroupSpec {
        name: name.value.clone(),
        description,
        preferred_owners: values(&preferred),
        possible_owners: values(&possible),
        anti_affinity: values(&anti_affinity),
        failback,
        policy: policy.value.clone(),
        resources,
    });
    let span = section.span.clone();
    LocatedGroup { span, name, preferred, possible, anti_affinity, policy, resources, spec }
}

pub(super) fn values<T: Clone>(located: &[Located<T>]) -> Vec<T> {
    located.iter().map(|at| at.value.clone()).collect()
}

fn read_failback(section: &Section<'_>, findings: &mut Findings<'_>) -> Failback {
    let Some(value) = section.get("failback") else { return Failback::default() };
    let read = value.get_ref().as_str().and_then(|text| match text {
        "never" => Some(Failback::Never),
        "immediate" => Some(Failback::Immediate),
        other => parse_hours(other).map(|(first, until)| Failback::Window { first, until }),
    });
    if read.is_none() {
        let (given, suggestion) = match value.get_ref() {
            DeValue::String(text) => {
                let word = || nearest(text, ["never", "immediate"]).map(str::to_owned);
                (format!("`{}`", excerpt(text)), suggest_hours(text).or_else(word))
            }
            DeValue::Boolean(flag) => {
                let word = if *flag { "\"immediate\"" } else { "\"never\"" };
                (format!("`{flag}`"), Some(word.to_owned()))
            }
            other => (describe_type(other).to_owned(), None),
        };
        let message = format!(
            "`failback` of {} cannot be {given}; expected \"never\", \"immediate\", or two different hours \
             of the day such as \"22-04\"",
            section.label
        );
        findings.error_with(&value.span(), message, suggestion);
    }
    read.unwrap_or_default()
}
