//! Reads the policy keys of a `[[group.resource]]`: health checks, operation timeouts and failure handling.

use super::Section;
use crate::findings::Findings;
use crate::place::{Located, Span};
use model::desired::{OnFail, ResourcePolicy};
use std::ops::RangeInclusive;

/// Keys of every resource besides its name, type and dependencies.
pub(super) const KEYS: [&str; 12] = [
    "on_fail",
    "optional",
    "restarts",
    "unmanaged",
    "live_migration",
    "looks_alive",
    "is_alive",
    "online_within",
    "offline_within",
    "check_within",
    "instance_name",
    "renamed_from",
];

/// The allowed health check intervals: from 100 ms (below that, a node would do nothing but run checks) to
/// one hour (above that, the resource is effectively unmonitored).
const CHECK_INTERVAL_RANGE_MS: RangeInclusive<u64> = 100..=3_600_000;

/// The allowed start and stop timeouts: at least one second, which a busy machine may need just to launch a
/// program, and at most one day, after which an operation has clearly hung.
const TIMEOUT_RANGE_MS: RangeInclusive<u64> = 1_000..=86_400_000;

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
    let words = OnFail::ALL.map(|word| (word.as_str(), word));
    let flag = |at: &Option<Located<bool>>| at.as_ref().is_some_and(|at| at.value);
    let span_of = |key: &str| section.get(key).map(|value| value.span());
    let unmanaged = section.flag("unmanaged", findings);
    let mut timeout = |key| section.duration(key, TIMEOUT_RANGE_MS, findings).map(|at| at.value);
    let (online_within_ms, offline_within_ms) = (timeout("online_within"), timeout("offline_within"));
    let check_within_ms = timeout("check_within");
    let mut interval = |key| section.duration(key, CHECK_INTERVAL_RANGE_MS, findings).map(|at| at.value);
    let (looks_alive_ms, is_alive_ms) = (interval("looks_alive"), interval("is_alive"));
    let value = ResourcePolicy {
        on_fail: section.one_of("on_fail", &words, findings).unwrap_or_default(),
        optional: flag(&section.flag("optional", findings)),
        restarts: section.limit("restarts", findings).map(|at| at.value),
        unmanaged: flag(&unmanaged),
        // The caller sets these two fields, from `depends_on` and `exclusive`.
        unordered: false,
        default_exclusive: false,
        live_migration: flag(&section.flag("live_migration", findings)),
        looks_alive_ms,
        is_alive_ms,
        check_within_ms,
        instance_name: read_instance_name(section, findings),
        online_within_ms,
        offline_within_ms,
        renamed_from: section.parsed("renamed_from", findings).map(|at| at.value),
    };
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
