//! The end of the scenario `q218922`: one command repairs all nodes, while one of them loses power.

use super::power_on;
use crate::demo::machines::{NODES, node_name};
use crate::demo::runner::{Demo, check};
use crate::demo::{DemoError, vendor};

/// The rollout stages in which a node's files have been or are being changed.
const ACTIVE_STAGES: [&str; 4] = ["applying", "restarting", "probing", "soaking"];

/// The outcome in 1999, according to the article.
const ORIGINAL_OUTCOME: &str = "\
For comparison, Microsoft Cluster Server 1.0 logged event 1009 on each node: \"could not join an existing cluster and \
could not form a new cluster. Microsoft Cluster Server has terminated\". Event 1058, \"could not load the DLL \
clusres.dll for resource type Physical Disk\", did not identify the faulty file. Failover did not work, and Cluster \
Administrator reported an \"End-point Mapper\" error. The resolution was to restart both nodes, apply the service pack \
to both again, and restart them once more.";

pub(super) fn repair_cluster(demo: &mut Demo) -> Result<(), DemoError> {
    demo.narrator.step("`doctor` diagnoses the problem and suggests a fix.")?;
    let diagnosis = demo.run(1, "steadfast doctor || true")?;
    check(diagnosis.contains("steadfast repair"), "`doctor` suggests `steadfast repair`")?;
    // The command runs on the leader, and a follower loses power. `leader-loss` covers the loss of the leader.
    let leader = demo.wait_for_leader(&NODES)?;
    demo.narrator.step(
        "One command repairs the nodes one at a time, from their stored copies of the files. One node loses power \
         while it is being repaired.",
    )?;
    let mut power_cut = PowerCut::Pending;
    demo.run_streamed(leader, "steadfast repair", |demo, line| {
        power_cut = power_cut.advance(demo, leader, line)?;
        Ok(())
    })?;
    check(power_cut == PowerCut::Finished, "a node lost power during the repair and came back")?;
    demo.wait_for_all_nodes()?;
    let owner = demo.wait_for_owner(vendor::GROUP, leader, None)?;
    demo.wait_for_status(leader, "every node is ready", vendor::are_all_ready)?;
    demo.run(leader, "steadfast rollout status")?;
    demo.run(leader, "steadfast status")?;
    let checksum = vendor::library_checksum(demo, leader)?;
    for node in NODES {
        check(vendor::library_checksum(demo, node)? == checksum, "all nodes have the same library")?;
    }
    demo.narrator.checked(&format!(
        "the group is online on {}; every node is ready and has the validated library",
        node_name(owner)
    ))?;
    demo.narrator.paragraph(ORIGINAL_OUTCOME)
}

/// The progress of the power failure during the repair.
#[derive(Clone, Copy, PartialEq)]
enum PowerCut {
    Pending,
    /// This node is powered off.
    Active(u8),
    Finished,
}

impl PowerCut {
    /// Powers a node off or on in response to a line that `steadfast repair` printed.
    fn advance(self, demo: &mut Demo, leader: u8, line: &str) -> Result<Self, DemoError> {
        let subject = NODES.into_iter().find(|node| line.starts_with(&format!("{}:", node_name(*node))));
        let is_active = ACTIVE_STAGES.iter().any(|stage| line.contains(stage));
        match (self, subject) {
            (Self::Pending, Some(node)) if node != leader && is_active => {
                demo.host(node)?.kill()?;
                demo.narrator.text(&format!("    ({} loses power.)", node_name(node)))?;
                Ok(Self::Active(node))
            }
            (Self::Active(node), _) if line.contains("is not responding") => {
                demo.narrator.text(&format!("    ({} is powered on again.)", node_name(node)))?;
                power_on(demo, node)?;
                Ok(Self::Finished)
            }
            _ => Ok(self),
        }
    }
}
