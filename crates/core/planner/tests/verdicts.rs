//! Tests of each node's role for a group.

use planner::verdicts::{Part, verdicts};

#[test]
fn one_node_has_a_group_one_takes_over_and_the_others_are_ready_or_not() {
    let case = crate::support::case(
        "
[[group]]
name = \"data\"
possible_owners = [\"n1\", \"n2\", \"n3\", \"n4\"]
preferred_owners = [\"n2\", \"n1\"]
[[group.resource]]
name = \"disk\"
type = \"process\"
command = [\"/usr/bin/sleep\", \"60\"]
--- view
nodes n1 n2 n3 n4 n5
node n4 not ready: process the library is too old
data on n2
",
    );
    let groups = ["data".parse().unwrap(), "none".parse().unwrap()];
    let found = verdicts(&case.spec, &case.view, &groups);
    assert_eq!(found.len(), 1, "{found:?}");
    let parts: Vec<Part> = found[0].nodes.iter().map(|node| node.part).collect();
    assert_eq!(parts, [Part::TakesOver, Part::Has, Part::Ready, Part::NotReady, Part::Barred], "{found:#?}");
    assert_eq!(found[0].nodes[3].reason, "the library is too old");
}
