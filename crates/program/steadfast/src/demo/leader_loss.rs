//! The scenario `leader-loss`: the leader is killed, and the cluster continues without losing a change.

use super::machines::{NODES, node_name, other_nodes};
use super::runner::{Demo, check, find_node};
use super::{DemoError, form};
use api::NodeState;

/// The cluster configuration that is applied while the old leader is down.
const CHANGED_CONFIG: &str = "[cluster]\nname = \"demo\"\n# applied while the old leader was down\n";

/// The ID of the event that a daemon logs when it starts after an unclean shutdown.
const UNCLEAN_STOP: &str = "20002";

pub(super) fn run(demo: &mut Demo) -> Result<(), DemoError> {
    demo.narrator.title("Loss of the leader")?;
    let old = demo.wait_for_leader(&NODES)?;
    let [first, second] = other_nodes(old);
    let old_name = node_name(old);

    demo.narrator.step(&format!("{old_name} is the leader. Its daemon is killed."))?;
    demo.run(old, "kill -9 $(cat data/lock)")?;

    demo.narrator.step("The other two nodes detect the failure and elect a new leader.")?;
    let new = demo.wait_for_leader(&[first, second])?;
    let new_name = node_name(new);
    demo.wait_for_status(first, &format!("{old_name} is down"), |status| {
        find_node(status, old).is_some_and(|node| node.state == NodeState::Down)
    })?;
    demo.run(first, "steadfast status")?;
    demo.narrator.checked(&format!("{new_name} is the leader, {old_name} is down, and there is quorum"))?;

    demo.narrator.step("No acknowledged change is lost.")?;
    check(demo.run(second, "steadfast export")? == form::CONFIG, "the export equals the applied file")?;
    demo.narrator.checked("the export equals the applied file, byte for byte")?;

    demo.narrator.step("The two nodes continue to accept changes.")?;
    demo.machines.write_file(second, "demo.toml", CHANGED_CONFIG)?;
    demo.run(second, "steadfast apply -f demo.toml")?;
    let revision = demo.wait_for_status(new, "it has quorum", |status| status.quorum.has)?.revision;

    demo.narrator.step(&format!("{old_name} is started again and catches up."))?;
    demo.start_daemon(old)?;
    demo.wait_for_all_nodes()?;
    demo.wait_for_status(old, "it has caught up", |status| status.revision >= revision)?;
    check(demo.wait_for_leader(&NODES)? == new, &format!("{new_name} remains the leader"))?;
    demo.run(old, "steadfast status")?;
    check(demo.run(old, "steadfast export")? == CHANGED_CONFIG, "the old leader has the change")?;
    demo.narrator
        .checked(&format!("{old_name} has the change that it missed; {new_name} remains the leader"))?;

    show_events(demo, first)
}

fn show_events(demo: &mut Demo, node: u8) -> Result<(), DemoError> {
    demo.narrator.step("The event logs record the failure. Each event ID has an explanation.")?;
    let node_down = events::NodeDown::ENTRY.id.to_string();
    let log = demo.run(node, "steadfast events --level warning --since 10m")?;
    check(log.contains(&node_down) && log.contains(UNCLEAN_STOP), "the failure of the daemon is logged")?;
    demo.run(node, &format!("steadfast explain {node_down}")).map(drop)
}
