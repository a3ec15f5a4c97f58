//! Tests of each node's role for a group.

use planner::verdicts::{PlacementRole, verdicts};

#[test]
fn nodes_are_classified_by_role_for_group() {
    let case = crate::support::parse_case(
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
    let parts: Vec<PlacementRole> = found[0].nodes.iter().map(|node| node.part).collect();
    assert_eq!(
        parts,
        [
            PlacementRole::TakesOver,
            PlacementRole::Has,
            PlacementRole::Ready,
            PlacementRole::NotReady,
            PlacementRole::Barred
        ],
        "{found:#?}"
    );
    assert_eq!(found[0].nodes[3].reason, "the library is too old");
}
