//! Reads the policy keys of a `[[group.resource]]`: health checks, operation timeouts and failure handling.

use super::Section;
use crate::findings::Findings;
use crate::keys::RESOURCE;
use crate::place::{Located, Span};
use model::desired::ResourcePolicy;

/// The policy of a resource, with the spans of the keys that later checks report on.
#[derive(Debug, Default)]
pub(crate) struct LocatedResourcePolicy {
    pub(crate) value: ResourcePolicy,
    pub(crate) on_fail: Option<Span>,
    pub(crate) optional: Option<Span>,
    pub(crate) restarts: Option<Span>,
    pub(crate) unmanaged: Option<Located<bool>>,
    pub(crate) live_migration: Option<Span>,
    pub(crate) looks_alive: Option<Span>,
    pub(crate) is_alive: Option<Span>,
    pub(crate) instance_name: Option<Span>,
    pub(crate) renamed_from: Option<Span>,
}

pub(super) fn read_resource_policy(
    section: &Section<'_>,
    findings: &mut Findings<'_>,
) -> LocatedResourcePolicy {
    let span_of = |key: &str| section.get(key).map(|value| value.span());
    // The caller sets `unordered` and `default_exclusive`, from `depends_on` and `exclusive`.
    let mut value =
        ResourcePolicy { instance_name: read_instance_name(section, findings), ..ResourcePolicy::default() };
    let mut spans = RESOURCE.read_fields(section, &mut value, findings);
    let unmanaged = spans.remove("unmanaged").map(|span| Located { value: value.unmanaged, span });
    LocatedResourcePolicy {
        value,
        on_fail: span_of("on_fail"),
        optional: span_of("optional"),
        restarts: span_of("restarts"),
        unmanaged,
        live_migration: span_of("live_migration"),
        looks_alive: span_of("looks_alive"),
        is_alive: span_of("is_alive"),
        instance_name: span_of("instance_name"),
        renamed_from: span_of("renamed_from"),
    }
}

/// Reads `instance_name`. Agents use it unquoted in file names, regular expressions and commands.
fn read_instance_name(section: &Section<'_>, findings: &mut Findings<'_>) -> Option<String> {
    let name = section.text("instance_name", findings)?;
    let is_valid = (1..=255).contains(&name.value.len())
        && !name.value.starts_with(['.', '-', ':'])
        && name.value.chars().all(|c| c.is_ascii_alphanumeric() || "_.-:".contains(c));
    if !is_valid {
        let message = format!(
            "`instance_name` of {} must be 1 to 255 letters, digits, `_`, `.`, `-` and `:`, beginning with a letter, a \
             digit or `_`",
            section.label
        );
        findings.error(&name.span, message);
    }
    is_valid.then(|| name.value.to_owned())
}
