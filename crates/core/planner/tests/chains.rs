//! Chains of `runs_with`: the last group of a chain of any length influences where its head runs.

use crate::support::{parse_case, plan_text};
use planner::check::{check_plan, simulate_plan};
use std::collections::BTreeSet;

const DUMMY: &str = "[[group.resource]]\nname = \"r\"\ntype = \"dummy\"\n";

/// The groups `head`, `link1` to `linkN`, and `service`. Each runs with and starts after the one before it.
#[derive(Debug, Clone, Copy)]
struct Chain {
    has_primary: bool,
    links: usize,
}

/// Chains with and without a primary. The longest has more followers than are ranked individually.
fn chains() -> impl Iterator<Item = Chain> {
    [0, 1, 2, 70].into_iter().flat_map(|links| [true, false].map(|has_primary| Chain { has_primary, links }))
}

impl Chain {
    /// The text of a case in which the chain runs on n1. `service_keys` precede the resource of `service`.
    fn text(self, service_keys: &str, facts: &str) -> String {
        let (clones, mut target, mut view) = match self.has_primary {
            true => (
                "[group.clones]\nprimaries = 1\n",
                "head:primary".to_owned(),
                "head on n1 primary promotion 10\nhead on n2 promotion 10\n".to_owned(),
            ),
            false => ("", "head".to_owned(), "head on n1\n".to_owned()),
        };
        let mut file = String::new();
        for node in ["n1", "n2"] {
            file += &format!("[[node]]\nname = \"{node}\"\ncapacity = {{ memory = {} }}\n", &node[1..]);
        }
        file += &format!("[[group]]\nname = \"head\"\n{clones}{DUMMY}");
        let follower = |name: &str, target: &str| {
            format!(
                "[[group]]\nname = \"{name}\"\nruns_with = [\"{target}\"]\nstart_after = [\"{target}\"]\n"
            )
        };
        for link in (1..=self.links).map(|number| format!("link{number}")) {
            file += &(follower(&link, &target) + DUMMY);
            view += &format!("{link} on n1\n");
            target = link;
        }
        let service = "[[group.resource]]\nname = \"app\"\ntype = \"process\"\ncommand = [\"/usr/bin/app\"]";
        let file = file + &follower("service", &target);
        format!("{file}{service_keys}\n{service}\n--- view\nnodes n1 n2\n{view}{facts}\n")
    }

    fn assert_runs_on(self, node: &str, service_keys: &str, facts: &str) {
        let expected = BTreeSet::from([node.to_owned()]);
        assert_eq!(nodes_after_plan(&self.text(service_keys, facts)), expected, "{self:?}: {facts}");
    }
}

/// The nodes of all groups, or of their primaries; `nowhere` for a group without one. The plan must be valid and final.
fn nodes_after_plan(text: &str) -> BTreeSet<String> {
    let case = parse_case(text);
    let plan = planner::plan(&case.spec, &case.view);
    assert_eq!(check_plan(&case.spec, &case.view, &plan), [""; 0]);
    let replanned = planner::plan(&case.spec, &simulate_plan(&case.spec, &case.view, &plan));
    let has_probe = plan.steps.iter().any(|step| step.action == planner::Action::Probe);
    assert!(has_probe || replanned.steps.is_empty(), "{}", plan_text(&replanned));
    let node = |report: &planner::GroupReport| {
        let place = report.places.iter().max_by_key(|place| place.primary);
        place.map_or_else(|| "nowhere".to_owned(), |place| place.node.to_string())
    };
    plan.report.groups.iter().map(node).collect()
}

const FAILED: &str = "service on n1: app failed\nservice failed app n1 4 times";

#[test]
fn failed_service_moves_the_whole_chain() {
    chains().for_each(|chain| chain.assert_runs_on("n2", "", FAILED));
}

#[test]
fn chain_stays_while_the_service_is_within_its_restart_limit() {
    let facts = "service on n1: app failed\nservice failed app n1 3 times";
    chains().for_each(|chain| chain.assert_runs_on("n1", "", facts));
}

#[test]
fn move_of_the_chain_continues_when_a_retry_becomes_due() {
    chains().for_each(|chain| chain.assert_runs_on("n2", "", "service failed app n1 4 times 60s ago"));
}

#[test]
fn chain_does_not_move_for_a_retry_on_a_node_where_the_service_has_failed_too() {
    let facts = "service failed app n1 4 times\nservice failed app n2 4 times 60s ago";
    for chain in chains() {
        let case = parse_case(&chain.text("", facts));
        let plan = planner::plan(&case.spec, &case.view);
        assert!(plan.steps.is_empty(), "{}", plan_text(&plan));
    }
}

#[test]
fn past_failures_of_a_running_or_unprobed_service_move_nothing() {
    for instance in ["service on n1", "service on n1: app unknown"] {
        let facts = format!("{instance}\nservice failed app n1 4 times 60s ago");
        chains().for_each(|chain| chain.assert_runs_on("n1", "", &facts));
    }
}

#[test]
fn service_that_waits_for_another_group_does_not_pull_the_chain_to_its_node() {
    let facts = "service on n2: app changed\nservice occupied app\n\
                 node n1 not ready: process service/app its data is still held\n\
                 node n2 not ready: process service/app its data is still held";
    for chain in chains() {
        let case = parse_case(&chain.text("", facts));
        let plan = planner::plan(&case.spec, &case.view);
        assert!(plan.steps.iter().all(|step| step.group.as_str() == "service"), "{}", plan_text(&plan));
    }
}

#[test]
fn service_that_cannot_run_on_the_node_moves_the_whole_chain() {
    let rule = "[[group.rule]]\nnode = { zone = \"dmz\" }\nthen = \"never\"";
    for (keys, facts) in [
        ("", "node n1 not ready: process the program is missing"),
        ("", "service data n2"),
        ("possible_owners = [\"n2\"]", "service on n1"),
        ("uses = { memory = 2 }", ""),
        (rule, "service on n1\nnode n1 attribute zone=dmz"),
    ] {
        chains().for_each(|chain| chain.assert_runs_on("n2", keys, facts));
    }
}

#[test]
fn requested_move_of_the_head_is_made_only_if_the_service_can_follow() {
    for chain in chains() {
        chain.assert_runs_on("n2", "", "service on n1\nhead asked n2");
        chain.assert_runs_on("n1", "possible_owners = [\"n1\"]", "service on n1\nhead asked n2");
    }
}

#[test]
fn preference_of_the_service_decides_where_the_chain_starts() {
    let text = Chain { has_primary: false, links: 1 }.text("preferred_owners = [\"n2\"]", "");
    let stopped = text.replace("head on n1\nlink1 on n1\n", "");
    assert_eq!(nodes_after_plan(&stopped), ["n2".to_owned()].into());
}

#[test]
fn service_moves_nothing_through_a_link_that_cannot_follow() {
    let stays = BTreeSet::from(["n1", "nowhere"].map(str::to_owned));
    for chain in chains().filter(|chain| chain.links > 0) {
        for link in ["link1 offline", "link1 maintenance", "link1 data n1"] {
            assert_eq!(nodes_after_plan(&chain.text("", &format!("{FAILED}\n{link}"))), stays, "{link}");
        }
    }
}

#[test]
fn follower_of_a_replica_does_not_move_the_primary() {
    let text = Chain { has_primary: true, links: 0 }.text("", FAILED).replace("head:primary", "head");
    assert_eq!(nodes_after_plan(&text), ["n1", "n2"].map(str::to_owned).into());
}
