//! Tests of what the report requires of the new cluster.

use crate::{KEEPALIVED, imported, two_nodes};
use importer::Import;

const GROUPS: &str = "primitive front IPaddr2 params ip=192.0.2.1
    primitive back IPaddr2 params ip=192.0.2.2
    primitive app ocf:vendor:app
    group shop back app";

fn requires(import: &Import, words: &str) -> bool {
    import.requirements.iter().any(|text| text.contains(words))
}

#[test]
fn tiebreaker_is_required_unless_three_nodes_are_known() {
    assert!(requires(&two_nodes(GROUPS), "needs a tiebreaker"));
    assert!(!requires(&two_nodes(&format!("node 3: n3\n{GROUPS}")), "tiebreaker"));
}

#[test]
fn group_that_no_gate_covers_is_named_unless_every_node_has_a_fence_device() {
    let device =
        |node| format!("primitive bmc-{node} stonith:fence_ipmilan params ip=bmc pcmk_host_list={node}");
    for others in [String::new(), "property stonith-enabled=false".to_owned(), device("n1")] {
        let import = two_nodes(&format!("{GROUPS}\n{others}"));
        assert!(requires(&import, "or a watchdog: shop (resource `app`);"), "{:?}", import.requirements);
    }
    assert!(!requires(&two_nodes(&format!("{GROUPS}\n{}\n{}", device("n1"), device("n2"))), "watchdog"));
    assert!(!requires(&imported(KEEPALIVED), "watchdog"));
}

#[test]
fn addresses_of_keepalived_run_without_quorum_and_address_agents_need_a_tiebreaker() {
    let pair = imported(KEEPALIVED);
    assert!(pair.file.contains("without_quorum = \"run\"") && !requires(&pair, "needs a tiebreaker"));
    assert!(requires(&pair, "on both sides"));
    let agents = two_nodes(&format!("{GROUPS}\nproperty no-quorum-policy=ignore"));
    assert!(!agents.file.contains("without_quorum =") && requires(&agents, "needs a tiebreaker"));
}
