//! Reads the policy keys of a `[[group]]` that control where and when it runs, except its owners and failback.

use super::group::values;
use super::node::read_amounts;
use super::rule::{LocatedRule, read_rules};
use super::values::CustomName;
use super::{Section, clones};
use crate::findings::Findings;
use crate::keys::{GROUP, SCORE_RANGE};
use crate::place::{Located, Span};
use model::desired::{AnyOf, GroupPolicy, Score, SeparationScope, Target};
use model::{AbsolutePath, GroupName, NodeName};

/// The policy of a group, with the spans of the keys that later checks report on.
pub(crate) struct LocatedGroupPolicy {
    pub(crate) value: GroupPolicy,
    pub(crate) renamed_from: Option<Span>,
    pub(crate) without_quorum: Option<Span>,
    pub(crate) scores: Vec<Located<NodeName>>,
    pub(crate) rules: Vec<LocatedRule>,
    /// The nodes that the hooks name.
    pub(crate) hook_nodes: Vec<Located<NodeName>>,
    pub(crate) runs_with: Vec<Located<Target>>,
    pub(crate) reads_from: Option<Located<GroupName>>,
    pub(crate) never_with: Vec<Located<Target>>,
    pub(crate) near: Vec<Located<Target>>,
    pub(crate) apart_by: Option<Located<SeparationScope>>,
    pub(crate) start_after: Vec<AnyOf<Located<Target>>>,
    pub(crate) prefer_after: Vec<Located<GroupName>>,
    pub(crate) uses: Vec<(Located<CustomName>, u64)>,
    pub(crate) clones: Option<clones::LocatedClones>,
    pub(crate) files: Vec<Located<AbsolutePath>>,
}

pub(super) fn read_group_policy(section: &Section<'_>, findings: &mut Findings<'_>) -> LocatedGroupPolicy {
    let scores: Vec<(Located<NodeName>, Score)> =
        section.numbers("scores", SCORE_RANGE, "{ n1 = 100, n2 = -50 }", findings);
    let near: Vec<(Located<Target>, Score)> =
        section.numbers("near", SCORE_RANGE, "{ db = 100, \"cache:primary\" = -50 }", findings);
    let (hooks, hook_nodes) = super::group_hooks::read_hooks(section, findings);
    let mut value =
        GroupPolicy { drill: super::drill::read_drill(section, findings), ..GroupPolicy::default() };
    let mut spans = GROUP.read_fields(section, &mut value, findings);
    let apart_by = spans.remove("apart_by").map(|span| Located { value: value.apart_by, span });
    let reads_from = spans.remove("reads_from").zip(value.reads_from.clone());
    let mut located = LocatedGroupPolicy {
        reads_from: reads_from.map(|(span, value)| Located { value, span }),
        without_quorum: spans.remove("without_quorum"),
        hook_nodes,
        value,
        rules: read_rules(section, findings),
        renamed_from: section.get("renamed_from").map(|value| value.span()),
        runs_with: section.names("runs_with", findings),
        never_with: section.names("never_with", findings),
        apart_by,
        start_after: section.choices("start_after", findings),
        prefer_after: section.names("prefer_after", findings),
        uses: read_amounts(section, "uses", findings),
        clones: clones::read_clones(section, findings),
        files: super::files::read_files(section, findings),
        scores: scores.iter().map(|(node, _)| node.clone()).collect(),
        near: near.iter().map(|(target, _)| target.clone()).collect(),
    };
    located.value = GroupPolicy {
        scores: scores.into_iter().map(|(node, score)| (node.value, score)).collect(),
        near: near.into_iter().map(|(target, score)| (target.value, score)).collect(),
        rules: located.rules.iter().map(|rule| rule.at.value.clone()).collect(),
        runs_with: values(&located.runs_with),
        never_with: values(&located.never_with),
        start_after: located.start_after.iter().map(strip_spans).collect(),
        prefer_after: values(&located.prefer_after),
        uses: located.uses.iter().map(|(name, amount)| (name.value.0.clone(), *amount)).collect(),
        clones: located.clones.as_ref().map(|clones| clones.value),
        hooks,
        files: values(&located.files),
        disposable: values(&section.absolute_paths("disposable", findings)),
        ..located.value
    };
    located
}

/// Removes the spans from a list entry and its alternatives.
pub(super) fn strip_spans<T: Clone>(located: &AnyOf<Located<T>>) -> AnyOf<T> {
    match located {
        AnyOf::One(item) => AnyOf::One(item.value.clone()),
        AnyOf::Any(any) => AnyOf::Any(values(any)),
    }
}
