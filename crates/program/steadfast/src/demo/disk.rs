//! The last part of the scenario `failover`: a shared disk is moved, and then its owner loses power.
//!
//! A virtual IP has a lease gate, but a file system has none. The cluster cannot know whether an unresponsive node
//! still writes to the disk, so it mounts the disk elsewhere only after an administrator confirms that the node is down.

use super::machines::{CLIENT, next_node, node_name};
use super::runner::{Demo, check};
use super::{DemoError, web};
use std::fs::File;

const MOUNT_POINT: &str = "/srv/demo-files";

/// Creates an image with a file system, attaches it to a loop device, and prints the device.
const CREATE_DISK: &str = "truncate --size=32M /srv/demo-disk && mkfs.ext4 -q -F /srv/demo-disk && \
                           losetup --find --show /srv/demo-disk";

pub(super) fn run(demo: &mut Demo) -> Result<(), DemoError> {
    let Some((device, handle)) = create_device(demo)? else {
        return demo.narrator.paragraph("SKIPPED the shared disk: requires loop devices and mkfs.ext4.");
    };
    demo.narrator.step(
        "A shared disk is added, here a loop device. Only the cluster prevents two nodes from mounting it at once.",
    )?;
    let group = format!(
        "\n[[group]]\nname = \"files\"\n[[group.resource]]\nname = \"disk\"\ntype = \"physical-disk\"\n\
         device = \"{device}\"\nmount_point = \"{MOUNT_POINT}\"\n"
    );
    demo.machines.write_file(1, "disk.toml", &[web::ADDRESS_CONFIG, web::SITE_CONFIG, &group].concat())?;
    demo.machines.retain_device(handle);
    demo.run(1, "steadfast apply -f disk.toml")?;
    let writer = demo.wait_for_owner("files", 1, None)?;
    demo.run(writer, &format!("echo 'written on {}' >{MOUNT_POINT}/note", node_name(writer)))?;
    let target = next_node(writer);
    demo.run(1, &format!("steadfast group move files --to {}", node_name(target)))?;
    check_note(demo, target, writer)?;
    cut_power(demo, target, writer)
}

fn cut_power(demo: &mut Demo, owner: u8, writer: u8) -> Result<(), DemoError> {
    let (name, observer) = (node_name(owner), next_node(owner));
    demo.narrator.step(&format!(
        "{name} loses power. The cluster cannot rule out that the node still writes to the disk, so the takeover \
         waits."
    ))?;
    demo.host(owner)?.kill()?;
    let alarms = [events::TakeoverNotSafe::ENTRY.id, events::NodeDown::ENTRY.id];
    // `confirm-down` is rejected until both the leader and the observer have lost contact with the node.
    demo.wait_for_status(observer, "the takeover is not safe", |status| {
        alarms.iter().all(|id| status.alarms.iter().any(|alarm| alarm.event == *id))
    })?;
    demo.run(observer, "steadfast explain files")?;
    demo.narrator.step(&format!("An administrator confirms that {name} is powered off."))?;
    demo.run(observer, &format!("steadfast node confirm-down {name}"))?;
    let successor = demo.wait_for_owner("files", observer, Some(owner))?;
    check_note(demo, successor, writer)?;
    demo.narrator.checked("the disk was taken over after the confirmation, and the file is intact")?;
    demo.host(owner)?.start()?;
    demo.start_daemon(owner)?;
    demo.wait_for_all_nodes()
}

/// Checks that `reader` sees the file that `writer` created.
fn check_note(demo: &Demo, reader: u8, writer: u8) -> Result<(), DemoError> {
    let note = demo.run(reader, &format!("cat {MOUNT_POINT}/note"))?;
    let expected = format!("written on {}", node_name(writer));
    check(note.trim() == expected, &format!("the file contains `{expected}`"))
}

/// Returns the loop device and a handle that keeps it attached, or `None` if it cannot be created.
fn create_device(demo: &Demo) -> Result<Option<(String, File)>, DemoError> {
    let result = demo.machines.shell(CLIENT, CREATE_DISK, "")?;
    let output = String::from_utf8_lossy(&result.stdout).into_owned();
    let device = output.lines().last().unwrap_or_default().trim().to_owned();
    if !result.status.success() || !device.starts_with("/dev/loop") {
        return Ok(None);
    }
    // The kernel defers the detach until the last close, so the device is released however the demo exits.
    let handle = demo.client()?.within(|| File::open(&device))?;
    demo.machines.shell(CLIENT, &format!("losetup --detach {device}"), "")?;
    Ok(handle.ok().map(|handle| (device, handle)))
}
