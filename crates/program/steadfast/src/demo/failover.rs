//! The scenario `failover`: a web service is moved, and its owner is powered off, partitioned, frozen and drained,
//! while a client measures the outages.

use super::machines::{next_node, node_name, other_nodes};
use super::runner::Demo;
use super::web::{self, GROUP};
use super::{DemoError, disk};
use api::ResourceState;
use lab::Referee;

pub(super) fn run(demo: &mut Demo) -> Result<(), DemoError> {
    demo.narrator.title("Failover of a web service")?;
    if !web::is_nginx_installed() {
        return demo
            .narrator
            .text("SKIPPED failover: nginx is not installed; run `apt-get install nginx-light`.");
    }
    start_service(demo)?;
    for fault in [move_group, cut_power, partition_owner, freeze_owner, drain_owner] {
        let owner = demo.wait_for_owner(GROUP, 1, None)?;
        fault(demo, owner)?;
    }
    disk::run(demo)?;
    demo.narrator.step("The cluster explains the placement of the group and its takeover delay.")?;
    demo.run(1, "steadfast explain web")?;
    demo.run(1, "steadfast events --since 10m --level warning").map(drop)
}

fn start_service(demo: &mut Demo) -> Result<(), DemoError> {
    demo.narrator.step("Each node has a page with its own name. The owner of the group serves it.")?;
    web::create_pages(demo)?;
    demo.machines.write_file(1, "site.toml", &[web::ADDRESS_CONFIG, web::SITE_CONFIG].concat())?;
    demo.run(1, "cat site.toml")?;
    demo.run(1, "steadfast apply -f site.toml")?;
    let owner = demo.wait_for_owner(GROUP, 1, None)?;
    let page = web::wait_for_page(demo, |page| page == web::page_of(owner))?;
    demo.run(2, "steadfast status")?;
    demo.narrator.checked(&format!("http://{}/ returns \"{page}\"", web::ADDRESS))?;
    demo.narrator.step("The planner predicts what happens if the owner fails.")?;
    // `plan` exits with a non-zero code if the plan has steps.
    demo.run(1, &format!("steadfast plan --if node:{}=down || true", node_name(owner))).map(drop)
}

fn move_group(demo: &mut Demo, owner: u8) -> Result<(), DemoError> {
    let target = next_node(owner);
    demo.narrator.step(&format!("An administrator moves the group to {}.", node_name(target)))?;
    let referee = web::watch_address(demo)?;
    demo.run(1, &format!("steadfast group move web --to {}", node_name(target)))?;
    report_outage(demo, referee, target)
}

fn cut_power(demo: &mut Demo, owner: u8) -> Result<(), DemoError> {
    demo.narrator.step(&format!("{} loses power.", node_name(owner)))?;
    let referee = web::watch_address(demo)?;
    demo.host(owner)?.kill()?;
    let successor = demo.wait_for_owner(GROUP, next_node(owner), Some(owner))?;
    demo.run(next_node(owner), "steadfast status")?;
    report_outage(demo, referee, successor)?;
    demo.narrator.step(&format!("{} is powered on again.", node_name(owner)))?;
    demo.host(owner)?.start()?;
    demo.start_daemon(owner)?;
    demo.wait_for_all_nodes()
}

fn partition_owner(demo: &mut Demo, owner: u8) -> Result<(), DemoError> {
    let [first, second] = other_nodes(owner);
    demo.narrator.step(&format!(
        "{} is partitioned from the other nodes, but not from the client. To prevent a split brain, it must stop \
         serving before another node takes over.",
        node_name(owner)
    ))?;
    let referee = web::watch_address(demo)?;
    demo.lab()?.split(&[demo.host(owner)?], &[demo.host(first)?, demo.host(second)?])?;
    let successor = demo.wait_for_owner(GROUP, first, Some(owner))?;
    demo.wait_for_status(owner, "all its resources are offline", |status| {
        status
            .groups
            .iter()
            .flat_map(|group| &group.resources)
            .all(|resource| resource.state == ResourceState::Offline)
    })?;
    demo.run(owner, "steadfast status")?;
    report_outage(demo, referee, successor)?;
    demo.lab()?.heal()?;
    demo.wait_for_all_nodes()
}

fn freeze_owner(demo: &mut Demo, owner: u8) -> Result<(), DemoError> {
    demo.narrator.step(&format!(
        "{} hangs, as after a disk failure or on a swapping hypervisor. The lease gate in its kernel blocks the \
         virtual IP. The node then resumes, unaware at first that it has lost the group.",
        node_name(owner)
    ))?;
    let referee = web::watch_address(demo)?;
    demo.host(owner)?.freeze()?;
    let successor = demo.wait_for_owner(GROUP, next_node(owner), Some(owner))?;
    demo.host(owner)?.thaw()?;
    demo.wait_for_all_nodes()?;
    report_outage(demo, referee, successor)
}

fn drain_owner(demo: &mut Demo, owner: u8) -> Result<(), DemoError> {
    demo.narrator.step(&format!("{} is drained for maintenance.", node_name(owner)))?;
    let referee = web::watch_address(demo)?;
    demo.run(1, &format!("steadfast node drain {}", node_name(owner)))?;
    let successor = demo.wait_for_owner(GROUP, 1, Some(owner))?;
    report_outage(demo, referee, successor)?;
    demo.run(1, &format!("steadfast node resume {}", node_name(owner))).map(drop)
}

/// Checks that `owner` serves the page and that there was no split brain, and prints the outage.
fn report_outage(demo: &Demo, referee: Referee, owner: u8) -> Result<(), DemoError> {
    let page = web::wait_for_page(demo, |page| page == web::page_of(owner))?;
    let outage_ms = web::finish_watch(demo, referee, owner)?.as_millis();
    demo.narrator.checked(&format!(
        "the virtual IP was unreachable for {outage_ms} ms and never on two nodes; the page is now \"{page}\""
    ))
}
