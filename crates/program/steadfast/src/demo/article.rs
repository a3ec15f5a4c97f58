//! Knowledge Base Q218922, replayed: an option pack puts an older library over a newer one on every node.
//!
//! What took Microsoft Cluster Server down in 1999 is tried with a real plug-in of a third party's, real packages and
//! real power cuts: by an installer that can be stopped, by one that cannot, on one node, then on all of them before
//! all are restarted. In the end one command repairs the cluster, though its power is cut in the middle.
//!
//! Read next: `demo/vendor.rs`, where the packages come from; `demo/article/repaired.rs`, the end.

mod repaired;

use super::Failed;
use super::failover::{all_up, host, online_of};
use super::machines::{COUNT, name};
use super::stage::Stage;
use super::vendor::{self, HELPER, PLUGIN, quietly};
use api::{NodeStatus, Status};
use std::time::Instant;

/// What the cluster shall run.
const DECLARATION: &str = include_str!("article.toml");

/// The resource type that stands for Physical Disk, and the group that has one.
const TYPE: &str = "vendor-disk";
const GROUP: &str = "data";

/// What stands for the disk. It is gone with the power, and with it who had it, as a reservation is.
const DISK: &str = "/run/vendor-disk";

const OPTION_PACK: &str = "tar -xf option-pack.tar -C /";

pub(super) fn run(stage: &mut Stage) -> Result<(), Failed> {
    stage.teller.title("Knowledge Base Q218922, replayed")?;
    if let Some(missing) = vendor::missing()? {
        return stage.teller.say(&format!("SKIPPED q218922: {missing}."));
    }
    stage.teller.say(
        "March 1999: the setup of an option pack puts older components over newer ones, on both nodes of a \
         cluster, which can neither join nor form any more when it starts. The same is done here.",
    )?;
    vendor::deliver(stage)?;
    [validated, refused, seen, lost, everywhere, repaired::repair_cluster]
        .into_iter()
        .try_for_each(|chapter| chapter(stage))
}

/// The vendor's type serves, and that is what nodes are measured by from now on.
fn validated(stage: &mut Stage) -> Result<(), Failed> {
    stage.teller.step(
        "A vendor delivers the resource type `vendor-disk`: a plug-in, and a helper library that it needs at \
         version 4. Each node installs both.",
    )?;
    let install = "dpkg -i libvendor.deb vendor-disk.deb";
    stage.types(1, install)?;
    for node in 1..=COUNT {
        if node > 1 {
            quietly(stage, node, install)?;
        }
        plug_in_the_disk(stage, node)?;
    }
    stage.machines.write(1, "article.toml", DECLARATION)?;
    stage.types(1, "cat article.toml")?;
    stage.types(1, "steadfast apply -f article.toml")?;
    let owner = online_of(stage, GROUP, 1, None)?;
    stage.expects(owner == 1, || "the group is on n1, which it prefers".to_owned())?;

    stage.teller.step("Everything works. That is written down and signed: the baseline.")?;
    stage.types(1, "steadfast baseline capture")?;
    for node in 1..=COUNT {
        stage.until_said(node, "steadfast guard status", "baseline 1")?;
        stage.until_said(1, &format!("steadfast component diff {} --json", name(node)), "[]")?;
    }
    Ok(())
}

/// By a package manager.
fn refused(stage: &mut Stage) -> Result<(), Failed> {
    stage.teller.step(
        "On n2, where the group would go next, somebody installs an option pack. It brings the helper library \
         too, at version 3.",
    )?;
    let sum = format!("cksum {HELPER}");
    let before = quietly(stage, 2, &sum)?;
    let said = stage.is_refused(2, "dpkg -i option-pack.deb")?;
    for part in ["option-pack", HELPER, "VENDOR_3", "VENDOR_4", "root on n2: steadfast guard allow"] {
        stage.expects(said.contains(part), || format!("the refusal names {part}"))?;
    }
    let after = quietly(stage, 2, &sum)?;
    stage.expects(after == before, || "the library is as it was".to_owned())?;
    stage.teller.held("dpkg ended with an error, and the library is as it was")
}

/// By something that asks nobody.
fn seen(stage: &mut Stage) -> Result<(), Failed> {
    stage.teller.step(
        "Now by a setup program that asks no package manager: it unpacks an archive, as root. Nobody can stop \
         that; but it is seen.",
    )?;
    let generation =
        |status: &Status| status.groups.iter().find(|it| it.name == GROUP).map(|it| it.generation);
    let before = stage.until(1, "it answers", |_| true)?;
    let begun = Instant::now();
    stage.types(2, OPTION_PACK)?;
    let status = stage.until(1, "n2 is not ready for the disk", |status| lacks_the_type(status, 2))?;
    let known = begun.elapsed().as_millis();
    stage
        .expects([1, 3].iter().all(|node| is_ready(&status, *node)), || "n2 alone is not ready".to_owned())?;
    stage.types(1, "steadfast status")?;
    show_latest_event(stage, 2, events::ComponentBroken::ENTRY.id)?;
    stage.expects(generation(&status) == generation(&before), || "what runs was left alone".to_owned())?;
    stage.teller.held(&format!(
        "{known} ms later n1 knew that n2 is not ready for `{TYPE}`, and for nothing else; what runs was left alone"
    ))?;
    stage.teller.step("What if n1 were lost now?")?;
    let plan = stage.types(1, "steadfast plan --if node:n1=down || true")?;
    stage.expects(plan.contains("n3"), || "the group would go to n3".to_owned())
}

/// The failover that would have failed.
fn lost(stage: &mut Stage) -> Result<(), Failed> {
    stage.teller.step("n1 is lost: its power fails.")?;
    let before = generation(&stage.until(1, "it answers", |_| true)?);
    host(stage, 1)?.kill()?;
    let owner = online_of(stage, GROUP, 2, Some(1))?;
    stage.types(2, "steadfast group list")?;
    let owned = all_of(stage, 3, events::GroupOwned::ENTRY.id)?;
    let since = owned.iter().map(|it| &it["fields"]).filter(|it| it["generation"].as_u64() > before);
    let was_on_n2 = since.into_iter().any(|it| it["group"] == GROUP && it["node"] == "n2");
    stage.expects(owner == 3 && !was_on_n2, || "the group went to n3, and never to n2".to_owned())?;
    stage.teller.held("the group is on n3; n2 was never tried")?;
    stage.teller.step("n1 has its power again.")?;
    boot(stage, 1)?;
    all_up(stage)
}

/// The article itself.
fn everywhere(stage: &mut Stage) -> Result<(), Failed> {
    stage.teller.step(
        "Nobody looked at the alarm, and the other nodes get their option pack too. Then all three are restarted.",
    )?;
    for node in [1, 3] {
        stage.types(node, OPTION_PACK)?;
    }
    let all_lost = |status: &Status| (1..=COUNT).all(|node| has_lost_the_type(status, node));
    stage.until(2, "no node can load the type", all_lost)?;
    for node in 1..=COUNT {
        host(stage, node)?.kill()?;
    }
    for node in 1..=COUNT {
        boot(stage, node)?;
    }
    all_up(stage)?;
    stage.until(1, "it is said on every node that the type is lost, and the rest runs", |status| {
        let is =
            |name: &str, state: &str| status.groups.iter().any(|it| it.name == name && it.state == state);
        is("web", "online") && is(GROUP, "offline") && all_lost(status)
    })?;
    stage.types(1, "steadfast node list")?;
    stage.types(1, "steadfast group list")?;
    let id = events::PluginNotLoadable::ENTRY.id;
    let told = show_latest_event(stage, 1, id)?;
    for part in [PLUGIN, HELPER, "vendor_is_claimed", "VENDOR_4", "VENDOR_3", "steadfast repair"] {
        stage.expects(told.contains(part), || format!("event {id} names {part}"))?;
    }
    let id = events::NeitherJoinNorForm::ENTRY.id;
    stage.expects(all_of(stage, 1, id)?.is_empty(), || format!("there is no event {id}"))?;
    stage.teller.held(&format!(
        "the cluster formed and answers on every node; only `{TYPE}` is lost, and event {id} never came"
    ))
}

/// Switches a node on.
fn boot(stage: &mut Stage, node: u8) -> Result<(), Failed> {
    host(stage, node)?.start()?;
    plug_in_the_disk(stage, node)?;
    stage.starts(node)
}

fn plug_in_the_disk(stage: &Stage, node: u8) -> Result<(), Failed> {
    quietly(stage, node, &format!("touch {DISK}")).map(drop)
}

/// Shows the latest event of this kind on a node.
fn show_latest_event(stage: &mut Stage, node: u8, id: u32) -> Result<String, Failed> {
    let line = format!("steadfast events --node {} --id {id} -n 1", name(node));
    stage.until_said(node, &line, &id.to_string())?;
    stage.types(node, &line)
}

/// All events of this kind that the nodes know which answer.
fn all_of(stage: &Stage, node: u8, id: u32) -> Result<Vec<serde_json::Value>, Failed> {
    let said = quietly(stage, node, &format!("steadfast events --json --id {id} 2>/dev/null"))?;
    serde_json::from_str(&said).map_err(|error| Failed::Expectation(format!("events as JSON: {error}")))
}

/// How often the group was given to a node.
fn generation(status: &Status) -> Option<u64> {
    status.groups.iter().find(|group| group.name == GROUP).map(|group| group.generation)
}

fn shown(status: &Status, node: u8) -> Option<&NodeStatus> {
    status.nodes.iter().find(|shown| shown.name == name(node))
}

/// Whether a node is not ready for the vendor's type, and ready for all else.
fn lacks_the_type(status: &Status, node: u8) -> bool {
    let lacks = shown(status, node).map(|shown| shown.not_ready.as_slice()).unwrap_or_default();
    !lacks.is_empty() && lacks.iter().all(|one| one.kind == TYPE)
}

/// Whether a node has found out, and every node knows, that the library cannot even be loaded there.
fn has_lost_the_type(status: &Status, node: u8) -> bool {
    let id = events::PluginNotLoadable::ENTRY.id;
    lacks_the_type(status, node) && status.alarms.iter().any(|it| it.event == id && it.node == name(node))
}

fn is_ready(status: &Status, node: u8) -> bool {
    shown(status, node).is_some_and(|shown| shown.not_ready.is_empty())
}
