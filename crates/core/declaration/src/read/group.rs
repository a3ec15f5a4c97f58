//! Reads the `[[group]]` sections.

use super::hours::{hours, hours_meant};
use super::keys;
use super::placing::{PlacedPolicy, placing};
use super::resource::{PlacedResource, Registered, resources};
use super::section::Section;
use crate::findings::Findings;
use crate::nearest::nearest;
use crate::parse::GROUPS_MAX;
use crate::place::{At, Span, quoted};
use crate::value::kind_of;
use model::desired::{Failback, GroupSpec};
use model::{GroupName, NodeName};
use toml::de::DeValue;

/// The valid parts of a `[[group]]`, with their spans.
pub(crate) struct PlacedGroup {
    pub(crate) span: Span,
    pub(crate) name: Option<At<GroupName>>,
    pub(crate) preferred: Vec<At<NodeName>>,
    pub(crate) possible: Vec<At<NodeName>>,
    pub(crate) anti_affinity: Vec<At<GroupName>>,
    pub(crate) policy: PlacedPolicy,
    pub(crate) resources: Vec<PlacedResource>,
    /// `None` if an error was reported.
    pub(crate) spec: Option<GroupSpec>,
}

impl PlacedGroup {
    /// Returns the name of the group in messages, such as "group `web`".
    pub(crate) fn what(&self) -> String {
        self.name.as_ref().map_or("this group".to_owned(), |name| format!("group `{}`", name.value))
    }
}

pub(super) const KEYS: [&str; 6] =
    ["name", "description", "preferred_owners", "possible_owners", "anti_affinity", "failback"];

/// Reads the `[[group]]` sections. `registered` lists the plug-in types that their resources may use.
pub(crate) fn groups(
    root: &Section<'_>,
    registered: &Registered<'_>,
    findings: &mut Findings<'_>,
) -> Vec<PlacedGroup> {
    if let Some(first) = root.get("group").filter(|group| group.get_ref().is_table())
        && let Some(header) = findings.header_of_part(&first.span())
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
    sections.map(|section| group(&section, registered, &mut resources_so_far, findings)).collect()
}

fn group(
    section: &Section<'_>,
    registered: &Registered<'_>,
    resources_so_far: &mut usize,
    findings: &mut Findings<'_>,
) -> PlacedGroup {
    let known: Vec<&str> = keys::of_group().collect();
    section.only_keys(&known, findings);
    let name: Option<At<GroupName>> =
        section.required("name", "the group's name, such as name = \"web\"", findings);
    let description = section.text("description", findings).map(|at| at.value.to_owned());
    let preferred = section.names("preferred_owners", findings);
    let possible = section.names("possible_owners", findings);
    let anti_affinity = section.names("anti_affinity", findings);
    let failback = failback(section, findings);
    let policy = placing(section, findings);
    let resources = resources(section, registered, resources_so_far, findings);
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
    PlacedGroup { span, name, preferred, possible, anti_affinity, policy, resources, spec }
}

pub(super) fn values<T: Clone>(located: &[At<T>]) -> Vec<T> {
    located.iter().map(|at| at.value.clone()).collect()
}

fn failback(section: &Section<'_>, findings: &mut Findings<'_>) -> Failback {
    let Some(value) = section.get("failback") else { return Failback::default() };
    let read = value.get_ref().as_str().and_then(|text| match text {
        "never" => Some(Failback::Never),
        "immediate" => Some(Failback::Immediate),
        other => hours(other).map(|(first, until)| Failback::Window { first, until }),
    });
    if read.is_none() {
        let (given, suggestion) = match value.get_ref() {
            DeValue::String(text) => {
                let word = || nearest(text, ["never", "immediate"]).map(str::to_owned);
                (format!("`{}`", quoted(text)), hours_meant(text).or_else(word))
            }
            DeValue::Boolean(flag) => {
                let word = if *flag { "\"immediate\"" } else { "\"never\"" };
                (format!("`{flag}`"), Some(word.to_owned()))
            }
            other => (kind_of(other).to_owned(), None),
        };
        let message = format!(
            "`failback` of {} cannot be {given}; expected \"never\", \"immediate\", or two different hours \
             of the day such as \"22-04\"",
            section.what
        );
        findings.error_with(&value.span(), message, suggestion);
    }
    read.unwrap_or_default()
}
