//! Tests in which the leader gets no responses after a change of the configuration, with the default timers.

use super::stalls::{default_profile, terms_and_leaders};
use super::{WAIT_TIMEOUT, cut_links, has_other_leader, run_situation_with, wait_until};
use crate::client::proposal;
use crate::nemesis::leader;
use crate::simulation::{Simulation, sleep};
use model::NodeId;
use model::desired::{ClusterSpec, GroupSpec};
use model::stored::{Command, Outcome};
use std::time::Duration;

/// Longer than the ordinary quorum timeout.
const RESPONSE_GAP: Duration = Duration::from_millis(450);

/// Configures this many groups, and then drops the responses to the leader, which it returns.
async fn configure_and_drop_responses(simulation: &Simulation, groups: usize) -> NodeId {
    let text = "[cluster]\nname = \"sim\"\n[[group]]\nname = \"g\"\n[[group.resource]]\nname = \"d\"\ntype = \"dummy\"\n";
    let template = declaration::parse(text).unwrap().spec;
    let group =
        |number| GroupSpec { name: format!("g{number}").parse().unwrap(), ..template.groups[0].clone() };
    let spec = ClusterSpec { groups: (0..groups).map(group).collect(), ..template };
    let command = Command::Configure {
        cluster: "sim".parse().unwrap(),
        spec,
        text: text.to_owned(),
        if_revision: None,
    };
    let engine = leader(simulation).unwrap();
    let outcome = engine.propose(proposal(u64::from(u32::MAX), command), WAIT_TIMEOUT).await;
    assert!(matches!(outcome, Ok(Outcome::Done { .. })), "{outcome:?}");
    let node = engine.raft_status().node;
    cut_links(simulation, |_, to| to == node);
    node
}

#[test]
#[ignore = "cargo xtask test"]
fn gap_in_responses_causes_no_election_after_a_large_change() {
    for (groups, keeps_leader) in [(1, false), (4_000, true)] {
        run_situation_with(default_profile(), 3, |simulation| async move {
            configure_and_drop_responses(&simulation, groups).await;
            let before = terms_and_leaders(&simulation);
            sleep(RESPONSE_GAP).await;
            cut_links(&simulation, |_, _| false);
            sleep(WAIT_TIMEOUT).await;
            assert_eq!(terms_and_leaders(&simulation) == before, keeps_leader, "{groups} groups");
        });
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn leader_without_responses_is_replaced_after_a_large_change() {
    run_situation_with(default_profile(), 3, |simulation| async move {
        let node = configure_and_drop_responses(&simulation, 4_000).await;
        wait_until("a new leader", || has_other_leader(&simulation, node)).await;
    });
}
