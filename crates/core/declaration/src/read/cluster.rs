//! Reads the `[cluster]` section.

use super::initial_attributes::read_initial_attributes;
use super::section::parse_or_report;
use super::{Section, keys};
use crate::findings::Findings;
use crate::place::Located;
use crate::spans::normalize_duration_in;
use model::desired::{InitialAttribute, Profile, StallPolicy, WhenNoneReady};
use model::{ClusterName, GroupName};
use std::ops::RangeInclusive;

/// The allowed values of `assume_pause_below`. A takeover delay above an hour is impractical (`lease::Settings`).
const PAUSE_RANGE_MS: RangeInclusive<u64> = 1..=3_600_000;

/// A successfully parsed `[cluster]` section.
pub(crate) struct LocatedCluster {
    pub(crate) name: Located<ClusterName>,
    pub(crate) profile: Profile,
    pub(crate) stall_policy: StallPolicy,
    pub(crate) assume_pause_below_ms: Option<u64>,
    pub(crate) maintenance: bool,
    pub(crate) when_none_ready: WhenNoneReady,
    pub(crate) one_at_a_time: Vec<Vec<Located<GroupName>>>,
    pub(crate) initial_attributes: Vec<InitialAttribute>,
}

/// Reads the `[cluster]` section. Returns `None` only if an error was reported.
pub(crate) fn cluster(root: &Section<'_>, findings: &mut Findings<'_>) -> Option<LocatedCluster> {
    if root.get("cluster").is_none() {
        let message = "the `[cluster]` section is missing: it is required and must contain the cluster name";
        findings.error(&(0..0), message);
    }
    let (table, span) = root.table("cluster", "cluster", findings)?;
    let section = Section::new(table, span, "`[cluster]`".to_owned());
    section.check_keys(&keys::CLUSTER, findings);
    let name = section.required("name", "the cluster's name, such as name = \"shop\"", findings);
    let words = Profile::ALL.map(|profile| (profile.as_str(), profile));
    let profile = section.one_of("profile", &words, findings).unwrap_or_default();
    let stall_policy = read_stall_policy(&section, findings);
    let assume_pause_below_ms =
        section.duration("assume_pause_below", PAUSE_RANGE_MS, findings).map(|at| at.value);
    let maintenance = section.flag("maintenance", findings).is_some_and(|at| at.value);
    let words = WhenNoneReady::ALL.map(|word| (word.as_str(), word));
    let when_none_ready = section.one_of("when_none_ready", &words, findings).unwrap_or_default();
    let one_at_a_time = section.lists("one_at_a_time", findings);
    let initial_attributes = read_initial_attributes(&section, None, findings);
    let name = name?;
    Some(LocatedCluster {
        name,
        profile,
        stall_policy,
        assume_pause_below_ms,
        maintenance,
        when_none_ready,
        one_at_a_time,
        initial_attributes,
    })
}

fn read_stall_policy(section: &Section<'_>, findings: &mut Findings<'_>) -> StallPolicy {
    let is_policy = |text: &str| text.parse::<StallPolicy>().is_ok();
    let Some(text) = section.text_with_hint("stall_policy", is_policy, findings) else {
        return StallPolicy::default();
    };
    let read = normalize_duration_in(text.value);
    parse_or_report(&Located { value: read.as_str(), span: text.span }, findings)
        .map(|at| at.value)
        .unwrap_or_default()
}
