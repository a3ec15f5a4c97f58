//! Reads the `[cluster]` section.

use super::Section;
use super::initial_attributes::read_initial_attributes;
use super::section::parse_or_report;
use crate::findings::Findings;
use crate::keys::CLUSTER;
use crate::place::Located;
use crate::spans::normalize_duration_in;
use model::desired::{ClusterSpec, InitialAttribute, StallPolicy};
use model::{ClusterName, GroupName};

/// A successfully parsed `[cluster]` section.
pub(crate) struct LocatedCluster {
    pub(crate) name: Located<ClusterName>,
    /// The values of the scalar keys, in an otherwise empty specification.
    pub(crate) settings: ClusterSpec,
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
    section.check_keys(&CLUSTER.key_names(), findings);
    let name = section.required("name", "the cluster's name, such as name = \"shop\"", findings);
    let mut settings = ClusterSpec::default();
    CLUSTER.read_fields(&section, &mut settings, findings);
    let one_at_a_time = section.lists("one_at_a_time", findings);
    let initial_attributes = read_initial_attributes(&section, None, findings);
    Some(LocatedCluster { name: name?, settings, one_at_a_time, initial_attributes })
}

pub(crate) fn read_stall_policy(
    section: &Section<'_>,
    key: &str,
    findings: &mut Findings<'_>,
) -> Option<StallPolicy> {
    let text = section.text_with_hint(key, |text| text.parse::<StallPolicy>().is_ok(), findings)?;
    let read = normalize_duration_in(text.value);
    parse_or_report(&Located { value: read.as_str(), span: text.span }, findings).map(|at| at.value)
}
