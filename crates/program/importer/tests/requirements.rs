//! Tests of what the report requires of the new cluster.

use crate::{KEEPALIVED, imported, two_nodes};
use importer::Import;

const GROUPS: &str = "primitive front IPaddr2 params ip=192.0.2.1 cidr_netmask=24
    primitive back IPaddr2 params ip=192.0.2.2 cidr_netmask=24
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
fn groups_that_qualify_run_without_quorum_if_the_source_needed_none() {
    let pair = imported(KEEPALIVED);
    assert!(pair.file.contains("without_quorum = \"run\"") && !requires(&pair, "needs a tiebreaker"));
    assert!(!two_nodes(GROUPS).file.contains("without_quorum"));
    let ignoring = format!("{GROUPS}\nproperty no-quorum-policy=ignore");
    let mixed = two_nodes(&ignoring);
    assert!(requires(&mixed, "on both sides: front;") && requires(&mixed, "needs a tiebreaker"));
    for constraint in
        ["colocation c inf: front shop", "colocation c inf: shop front", "order o Mandatory: shop front"]
    {
        assert!(
            !two_nodes(&format!("{ignoring}\n{constraint}")).file.contains("without_quorum ="),
            "{constraint}"
        );
    }
}
