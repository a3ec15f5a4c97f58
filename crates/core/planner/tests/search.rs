//! The limit on the search that reassigns groups to make room for another.

use crate::support::parse_case;
use planner::check::check_plan;

/// With a node down, every group that may be in the way costs an evaluation of all 64 nodes. That exhausts the budget
/// before the first group is reassigned.
#[test]
fn search_that_exhausts_its_budget_keeps_the_placement() {
    let nodes: Vec<String> = (1..=64).map(|number| format!("n{number}")).collect();
    let slots = 3 * (nodes.len() - 1);
    let mut file = String::new();
    for node in &nodes {
        file += &format!("[[node]]\nname = \"{node}\"\ncapacity = {{ memory = 3 }}\n");
    }
    for number in 0..=slots {
        file += &format!("[[group]]\nname = \"g{number}\"\nuses = {{ memory = 1 }}\n");
        file += "[[group.resource]]\nname = \"r\"\ntype = \"dummy\"\n";
    }
    let case = parse_case(&format!("{file}--- view\nnodes {}\nnode n1 down\n", nodes.join(" ")));
    let plan = planner::plan(&case.spec, &case.view);
    assert_eq!(check_plan(&case.spec, &case.view, &plan), [""; 0]);
    assert_eq!(plan.report.groups.iter().filter(|report| !report.places.is_empty()).count(), slots);
}
