//! Checks that the groups with `without_quorum` tolerate two instances, and need no group that stops without quorum.

use crate::findings::Findings;
use crate::read::LocatedGroup;
use model::GroupName;
use model::desired::{GroupSpec, OnLinkAddress, QuorumNeed, WithoutQuorum};

pub(super) fn check(groups: &[LocatedGroup], findings: &mut Findings<'_>) {
    let specs = || groups.iter().filter_map(|group| Some((group, group.spec.as_ref()?)));
    let needs_quorum =
        |name: &GroupName| specs().any(|(_, it)| it.name == *name && !it.runs_without_quorum());
    let opted_in = specs().filter(|(_, spec)| spec.runs_without_quorum());
    for (index, (group, spec)) in opted_in.enumerate().take(WithoutQuorum::GROUPS_MAX + 1) {
        let problem = match index {
            WithoutQuorum::GROUPS_MAX => {
                Some(format!("at most {index} groups can; put addresses that move together into one group"))
            }
            _ => find_problem(spec, needs_quorum),
        };
        if let Some(problem) = problem {
            let span = group.policy.without_quorum.as_ref().unwrap_or(&group.span);
            findings.error(span, format!("{} cannot run without quorum: {problem}", group.label()));
        }
    }
}

fn find_problem(group: &GroupSpec, needs_quorum: impl Fn(&GroupName) -> bool) -> Option<String> {
    if let Some(need) = QuorumNeed::of_group(group) {
        let alternative = match need {
            QuorumNeed::Fencing(..) => {
                ", or set `exclusive = \"none\"` if two instances of the resource do no harm"
            }
            _ => "",
        };
        return Some(format!("{need}; remove `without_quorum` and add a tiebreaker{alternative}"));
    }
    if let Some(other) = group.policy.prerequisites().find(|name| needs_quorum(name)) {
        return Some(format!(
            "it depends on group `{other}`, which needs quorum; set `without_quorum` there too"
        ));
    }
    (OnLinkAddress::is_missing_in(group) && group.policy.without_quorum == WithoutQuorum::Run).then(|| {
        "it has no required, on-link `ip-address`, so blocked cluster traffic would start it on every node; add an \
         address, or accept that with `without_quorum = \"run_unchecked\"`"
            .to_owned()
    })
}
