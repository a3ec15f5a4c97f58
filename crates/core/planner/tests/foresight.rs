//! Tests of hypotheses and failure analysis.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use planner::foresight::{FailureLoss, analyze_pairs, find_losses, single_failures};
use planner::hypothesis::{Hypothesis, UnknownSubjectError};

const SHOP: &str = "
[[group]]
name = \"web\"
[[group.resource]]
name = \"ip\"
type = \"dummy\"

[[group]]
name = \"data\"
possible_owners = [\"n1\", \"n2\"]
[[group.resource]]
name = \"disk\"
type = \"process\"
command = [\"/usr/bin/sleep\", \"60\"]
[[group.resource]]
name = \"ip\"
type = \"dummy\"
--- view
nodes n1 n2 n3
";

#[test]
fn no_single_failure_takes_group_down_with_spare_nodes() {
    let case = crate::support::parse_case(&format!("{SHOP}web on n1\ndata on n2\n"));
    let scenarios: Vec<_> =
        single_failures(&case.spec, &case.view).into_iter().map(|failure| vec![failure]).collect();
    assert_eq!(scenarios.len(), 3 + 3 + 2 * 3, "nodes, resources, and types on nodes");
    assert_eq!(find_losses(&case.spec, &case.view, &scenarios), Vec::new());
}

#[test]
fn owner_loss_takes_group_down_if_only_standby_is_not_ready() {
    let view = "node n1 not ready: process the library is too old\nweb on n1\ndata on n2\n";
    let case = crate::support::parse_case(&format!("{SHOP}{view}"));
    let scenarios: Vec<_> =
        single_failures(&case.spec, &case.view).into_iter().map(|failure| vec![failure]).collect();
    let found = find_losses(&case.spec, &case.view, &scenarios);
    let of = |failure: &str| {
        let loss = found.iter().find(|loss| loss.failures == [failure]);
        loss.map(|loss| loss.down.iter().map(|lost| lost.group.as_str()).collect::<Vec<_>>())
    };
    assert_eq!(of("node:n2=down"), Some(vec!["data"]), "{found:?}");
    assert_eq!(of("resource:data/disk=failed"), Some(vec!["data"]));
    assert_eq!(of("type:process@n2=broken"), Some(vec!["data"]));
    assert_eq!(of("node:n1=down"), None);
}

#[test]
fn simultaneous_failures_are_combined() {
    let case = crate::support::parse_case(&format!("{SHOP}web on n1\ndata on n2\n"));
    let both: Vec<Hypothesis> = ["node:n1=down", "node:n2=down"].map(|text| text.parse().unwrap()).into();
    let found = find_losses(&case.spec, &case.view, &[both]);
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].failures, ["node:n1=down", "node:n2=down"]);
    let down: Vec<_> = found[0].down.iter().map(|lost| lost.group.as_str()).collect();
    assert_eq!(down, ["data"]);
}

#[test]
fn hypotheses_round_trip_and_invalid_ones_are_rejected() {
    for text in [
        "node:n1=down",
        "node:n1=drained",
        "node:n1=paused",
        "node:n1=up",
        "resource:ip=failed",
        "resource:web/ip=failed",
        "type:ip-address@n2=broken",
        "type:ocf:heartbeat:IPaddr2@n2=broken",
        "network:2=down",
        "domain:rack1=down",
        "network:10.0.0.1=down",
        "network:fd00::1=down",
    ] {
        assert_eq!(text.parse::<Hypothesis>().unwrap().to_string(), text);
    }
    for bad in [
        "network:=down",
        "domain:=down",
        "domain:rack1=up",
        "network:2=up",
        "network:a b=down",
        "",
        "node:n1",
        "node:=down",
        "node:n1=gone",
        "resource:a/b/c=failed",
        "type:x=broken",
        "x:y=z",
    ] {
        assert!(bad.parse::<Hypothesis>().is_err(), "{bad}");
    }
}

#[test]
fn unknown_subject_error_lists_alternatives() {
    let case = crate::support::parse_case(&format!("{SHOP}web on n1\ndata on n2\n"));
    let apply = |text: &str| {
        text.parse::<Hypothesis>().unwrap().apply(&case.spec, &mut case.view.clone()).unwrap_err()
    };
    assert!(matches!(apply("node:n9=down"), UnknownSubjectError::Node(_, there) if there == "n1, n2, n3"));
    assert!(matches!(apply("resource:nothing=failed"), UnknownSubjectError::Resource(_)));
    let both = apply("resource:ip=failed").to_string();
    assert!(both.contains("`web/ip`") && both.contains("`data/ip`"), "{both}");
}

/// Three nodes on network 1, two of which are also on network 2. The virtual IP of `web` is on network 1.
const NETWORKS: &str = "
[[group]]
name = \"web\"
[[group.resource]]
name = \"ip\"
type = \"ip-address\"
address = \"10.0.0.100/24\"

[[group]]
name = \"data\"
possible_owners = [\"n3\"]
[[group.resource]]
name = \"d\"
type = \"dummy\"
--- view
nodes n1 n2 n3
web on n1
data on n3
node n1 network 1 10.0.0.1
node n2 network 1 10.0.0.2
node n3 network 1 10.0.0.3
node n1 network 2 10.99.0.1
node n2 network 2 10.99.0.2
";

fn loss_of(text: &str, network: &str) -> Option<FailureLoss> {
    let case = crate::support::parse_case(text);
    find_losses(&case.spec, &case.view, &[vec![network.parse().unwrap()]]).pop()
}

fn group_names(of: &[planner::foresight::AffectedGroup]) -> Vec<&str> {
    of.iter().map(|lost| lost.group.as_str()).collect()
}

#[test]
fn network_loss_isolates_single_homed_node_and_makes_addresses_unreachable() {
    let loss = loss_of(NETWORKS, "network:1=down").unwrap();
    assert_eq!(group_names(&loss.down), ["data"], "{loss:?}");
    assert_eq!(group_names(&loss.unreachable), ["web"]);
    let leaves = loss.leaves.unwrap();
    assert_eq!(leaves, "n3 is cut off from the majority, which continues over network `2`");
    assert_eq!(loss_of(NETWORKS, "network:2=down"), None, "all nodes remain connected over network 1");
    assert_eq!(loss_of(NETWORKS, "network:10.0.0.2=down").unwrap().down, loss.down, "selected by address");
}

#[test]
fn losing_one_of_two_networks_moves_nothing() {
    let loss = loss_of(&format!("{NETWORKS}node n3 network 2 10.99.0.3\n"), "network:1=down").unwrap();
    assert_eq!(loss.down, []);
    assert_eq!(group_names(&loss.unreachable), ["web"]);
    assert_eq!(loss.leaves.unwrap(), "the nodes can still reach each other over network `2`");
}

#[test]
fn network_loss_affects_checks_and_addresses_that_name_its_interface() {
    let lines = ["n1", "n2", "n3"]
        .map(|node| format!("node {node} interface 1 eth0\nnode {node} interface 2 eth1\n"));
    let text = format!("{NETWORKS}node n3 network 2 10.99.0.3\n{}", lines.concat());
    let text = text.replace("100/24\"", "100/32\"\ninterface = \"eth0\"");
    let rule = "[[group.rule]]\nnode = { link = \"failed\" }\nthen = \"never\"";
    let text = text.replace("[\"n3\"]", &format!("[\"n3\"]\n{rule}"));
    let text = text.replace("--- view", "[[check]]\nname = \"link\"\ninterface = \"eth1\"\n--- view");
    let first = loss_of(&text, "network:1=down").unwrap();
    assert_eq!((group_names(&first.down), group_names(&first.unreachable)), (vec![], vec!["web"]));
    let second = loss_of(&text, "network:2=down").unwrap();
    assert_eq!((group_names(&second.down), group_names(&second.unreachable)), (vec!["data"], vec![]));
    assert!(
        second.down[0].reason.contains("n3 is excluded by rule 1 of the group (link = failed)"),
        "{second:?}"
    );
}

#[test]
fn losing_only_network_stops_all_groups() {
    let text = NETWORKS.replace("node n1 network 2 10.99.0.1\nnode n2 network 2 10.99.0.2\n", "");
    let loss = loss_of(&text, "network:1=down").unwrap();
    assert_eq!(group_names(&loss.down), ["data", "web"]);
    assert!(loss.leaves.unwrap().starts_with("no node can reach a majority"));
    assert!(loss.down[1].reason.contains("n1 is cut off from the majority"), "{:?}", loss.down);
    let case = crate::support::parse_case(&text);
    assert!(single_failures(&case.spec, &case.view).contains(&"network:1=down".parse().unwrap()));
    let plan = {
        let mut view = case.view.clone();
        "network:1=down".parse::<Hypothesis>().unwrap().apply(&case.spec, &mut view).unwrap();
        planner::plan(&case.spec, &view)
    };
    assert_eq!(plan.steps, [], "no node is available to execute steps; each stops its own groups");
}

#[test]
fn one_of_two_nodes_keeps_quorum_only_with_witness() {
    let text = NETWORKS.replace("nodes n1 n2 n3", "nodes n1 n2").replace("data on n3\n", "");
    let text = text.replace("node n3 network 1 10.0.0.3\n", "");
    let mut case = crate::support::parse_case(&text);
    let lost = |case: &crate::support::Case, what: &str| {
        let found = find_losses(&case.spec, &case.view, &[vec![what.parse().unwrap()]]).pop();
        found.map(|loss| loss.down.iter().map(|lost| lost.reason.clone()).collect::<Vec<_>>())
    };
    let alone = lost(&case, "node:n1=down").unwrap();
    assert!(alone[0].contains("n2 is cut off from the majority"), "{alone:?}");
    assert!(lost(&case, "node:n2=down").is_some(), "the owner loses quorum too");
    case.view.witness = std::collections::BTreeMap::from([("1".to_owned(), "10.0.0.9".parse().unwrap())]);
    assert_eq!(lost(&case, "node:n1=down"), None);
    assert_eq!(lost(&case, "node:n2=down"), None);
    // A sole voter needs no other node.
    case.view.witness.clear();
    case.view.nodes[1].availability = planner::NodeAvailability::Down;
    assert_eq!(lost(&case, "network:1=down"), Some(Vec::new()), "only the address is unreachable");
}

#[test]
fn unknown_network_error_lists_known_networks() {
    let case = crate::support::parse_case(NETWORKS);
    let apply = |text: &str, view: &planner::View| {
        text.parse::<Hypothesis>().unwrap().apply(&case.spec, &mut view.clone())
    };
    let error = apply("network:3=down", &case.view).unwrap_err().to_string();
    assert!(error.contains("known networks: 1, 2"), "{error}");
    let nothing = crate::support::parse_case(&format!("{SHOP}web on n1\n")).view;
    let error = apply("network:1=down", &nothing).unwrap_err().to_string();
    assert!(error.contains("no information about the nodes' networks"), "{error}");
}

#[test]
fn pairs_are_bounded_and_omit_single_failure_losses() {
    let case = crate::support::parse_case(&format!("{SHOP}web on n1\ndata on n2\n"));
    let all = single_failures(&case.spec, &case.view);
    let scenarios: Vec<_> = all.iter().map(|failure| vec![failure.clone()]).collect();
    let alone = find_losses(&case.spec, &case.view, &scenarios);
    let try_some = |most| analyze_pairs(&case.spec, &case.view, &all, &alone, most, &mut |_| {});
    let few = try_some(3);
    assert_eq!((few.tried, few.of), (3, 66), "the three pairs of nodes come first");
    assert_eq!(few.losses.len(), 1);
    assert_eq!(few.losses[0].failures, ["node:n1=down", "node:n2=down"]);
    let whole = try_some(usize::MAX);
    assert_eq!(whole.tried, 66);
    assert!(
        whole
            .losses
            .iter()
            .all(|loss| group_names(&loss.down) == ["data"] || group_names(&loss.down).contains(&"web"))
    );
}

#[test]
fn group_in_maintenance_mode_is_not_taken_over() {
    let text = format!("{SHOP}web on n1\nweb maintenance\ndata on n2\n");
    let loss = loss_of(&text, "node:n1=down").unwrap();
    assert_eq!(group_names(&loss.down), ["web"]);
    assert!(loss.down[0].reason.ends_with("n1 is down, and no node takes over"), "{loss:?}");
    assert_eq!(loss_of(&text, "node:n3=down"), None);
}

#[test]
fn isolated_node_blocks_takeover_like_lost_node() {
    let mut case = crate::support::parse_case(&NETWORKS.replace("web on n1", "web on n3"));
    let web = case.view.groups.get_mut(&"web".parse().unwrap()).unwrap();
    web.kept_if_lost.insert("n3".parse().unwrap(), "no watchdog".to_owned());
    let found = find_losses(&case.spec, &case.view, &[vec!["network:1=down".parse().unwrap()]]);
    assert_eq!(group_names(&found[0].down), ["data", "web"]);
}

#[test]
fn half_of_voters_survive_domain_loss_only_with_outside_tiebreaker() {
    let mut text = String::new();
    for (node, domain) in [("n1", "a"), ("n2", "a"), ("n3", "b"), ("n4", "b"), ("w", "b")] {
        text += &format!("[[node]]\nname = \"{node}\"\nfailure_domain = \"{domain}\"\n");
    }
    text += "[[group]]\nname = \"web\"\n[[group.resource]]\nname = \"d\"\ntype = \"dummy\"\n--- view\n";
    text += "nodes n1 n2 n3 n4\nweb on n1\n";
    (1..=4).for_each(|number| text += &format!("node n{number} network 1 10.0.0.{number}\n"));
    let mut case = crate::support::parse_case(&text);
    case.view.conditions.voters = case.view.nodes.iter().map(|node| node.name.clone()).collect();
    case.view.witness.insert("1".to_owned(), "10.0.0.9".parse().unwrap());
    let mut fatal = |tiebreaker: Option<&str>| {
        case.view.conditions.tiebreaker = tiebreaker.map(|name| name.parse().unwrap());
        let result = planner::resilience::check_failures(&case.spec, &case.view, false, &mut |_, _| {});
        assert_eq!(result.domains_tried, 2);
        result.domain_losses.iter().map(|loss| loss.failures.concat()).collect::<Vec<_>>()
    };
    assert_eq!(fatal(None), ["domain:a=down", "domain:b=down"]);
    assert_eq!(fatal(Some("w")), ["domain:b=down"]);
    assert_eq!(fatal(Some("elsewhere")), [""; 0]);
    let unknown = "domain:c=down".parse::<Hypothesis>().unwrap().apply(&case.spec, &mut case.view);
    assert!(matches!(unknown, Err(UnknownSubjectError::Domain(_))));
}
