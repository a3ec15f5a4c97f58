//! SCSI and NVMe reservations of a `physical-disk` that two nodes share. Both are hosts on one machine, each with its own path
//! to the disk. Each protocol has one test, because the machine has one target for it.

use crate::client::{Client, run_on, text};
use crate::nvme_target::make_shared_namespace;
use crate::physical_disk::{IMAGE, LoopDevice, check_done, check_failed, lab, make_image, open};
use crate::scsi_target::make_shared_disk;
use ::reservations::{Key, Registrations, SharedDisk};
use lab::Host;
use model::ClusterId;
use resource_api::cluster::ClusterNode;
use resource_api::{CallVerdict, Cluster, Failure, Verb};
use std::path::Path;

const RESERVED: &str = "reserved for this node";

/// A cluster of both nodes that uses reservations.
fn cluster() -> Cluster {
    let nodes = [(1, "n1"), (2, "n2")];
    let nodes = nodes.map(|(number, name)| ClusterNode { name: name.to_owned(), online: true, number });
    let (reserves_disks, disk_users) = (Some(ClusterId([0xab; 16])), Some(Vec::new()));
    Cluster { nodes: nodes.into(), reserves_disks, disk_users, ..Cluster::single_node("n1") }
}

fn start_monitor(host: &Host, device: &str, reservation: &str) -> Client {
    let mut client = Client::start(host);
    client.set_cluster(cluster());
    open(&mut client, device, &[("reservation", text(reservation))]);
    client
}

/// Whether a node can write to the last block of the disk, bypassing the page cache.
fn can_write(host: &Host, device: &str) -> bool {
    let to = format!("of={device}");
    let arguments = ["if=/dev/zero", &to, "bs=4096", "count=1", "seek=16383", "oflag=direct", "conv=notrunc"];
    host.command("dd").args(arguments).output().unwrap().status.success()
}

fn registrations(device: &str) -> Registrations {
    SharedDisk::open(Path::new(device)).unwrap().registrations().unwrap()
}

#[track_caller]
fn check_reserved(client: &mut Client) {
    for verb in [Verb::Online, Verb::Probe, Verb::LooksAlive, Verb::IsAlive] {
        let outcome = client.call(verb);
        assert!(outcome.is_success() && outcome.text == RESERVED, "{verb}: {outcome:?}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn unreservable_disk_is_mounted_with_notice() {
    let name = "unreservable_disk_is_mounted_with_notice";
    let Some(lab) = lab(name, 1, &["mkfs.ext4", "losetup"]) else { return };
    let n1 = &lab.hosts()[0];
    make_image(n1, 16, &["mkfs.ext4", "-q"]);
    for (is_image, why) in
        [(true, "the device is an image file"), (false, "the device driver does not support SCSI")]
    {
        let loop_device = (!is_image).then(|| LoopDevice::attach(n1, IMAGE));
        let mut client =
            start_monitor(n1, loop_device.as_ref().map_or(IMAGE, |loop_device| &loop_device.1), "auto");
        for verb in [Verb::Online, Verb::Probe] {
            let outcome = client.call(verb);
            assert!(outcome.is_success(), "{outcome:?}");
            assert!(outcome.text.contains(&format!("not reserved: {why}")), "{outcome:?}");
        }
        check_done(&client.call(Verb::Offline));
    }
    let mut client = start_monitor(n1, IMAGE, "always");
    check_failed(&client.call(Verb::Online), Failure::NotConfigured, &["must be \"auto\" or \"off\""]);
}

#[test]
#[ignore = "leaves iSCSI sessions behind: `cargo xtask kernels` runs it in guests"]
fn only_the_node_that_has_a_shared_disk_mounted_can_write_to_it() {
    let name = "only_the_node_that_has_a_shared_disk_mounted_can_write_to_it";
    let Some(lab) = lab(name, 2, &["mkfs.ext4"]) else { return };
    let (n1, n2) = (&lab.hosts()[0], &lab.hosts()[1]);
    let disk = make_shared_disk(64);
    let [at_n1, at_n2] = disk.each_ref().map(String::as_str);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(check_compare_and_swap([at_n1, at_n2]));
    let mut first = check_exclusive_writes([n1, n2], [at_n1, at_n2]);
    check_late_reservation(n1, at_n1);
    check_lost_reservation(&mut first, at_n1);
    check_foreign_reservation_is_kept(&mut first, at_n1, at_n2);
    check_stale_reservation_is_removed_when_off(&mut first, n2, at_n1, at_n2);
}

#[test]
#[ignore = "leaves NVMe controllers behind: `cargo xtask kernels` runs it in guests"]
fn only_the_node_that_has_an_nvme_namespace_mounted_can_write_to_it() {
    let name = "only_the_node_that_has_an_nvme_namespace_mounted_can_write_to_it";
    let Some(lab) = lab(name, 2, &["mkfs.ext4"]) else { return };
    let (n1, n2) = (&lab.hosts()[0], &lab.hosts()[1]);
    let Some(disk) = make_shared_namespace(64) else {
        return lab::skip(name, "the kernel's NVMe target has no reservations");
    };
    let [at_n1, at_n2] = disk.each_ref().map(String::as_str);
    let mut first = check_exclusive_writes([n1, n2], [at_n1, at_n2]);
    check_lost_reservation(&mut first, at_n1);

    // A key of a current member on this host means that two nodes have the same host ID.
    let (key, on_n1) = (|number| Key::new(0xabab_abab, number), SharedDisk::open(Path::new(at_n1)).unwrap());
    on_n1.reserve(key(2), |_| false).unwrap();
    check_failed(&first.call(Verb::Online), Failure::Generic, &["/etc/nvme/hostid"]);
    on_n1.release(key(2)).unwrap();
    // The node held the disk under another number, before it was evicted and joined again.
    on_n1.reserve(key(7), |_| false).unwrap();
    check_reserved(&mut first);
    assert_eq!(registrations(at_n2).keys, [key(1)].into());
    check_done(&first.call(Verb::Offline));
    check_stale_reservation_is_removed_when_off(&mut first, n2, at_n1, at_n2);
}

/// Formats the disk, and lets the second node take it from the first and release it. Returns the first monitor.
fn check_exclusive_writes([n1, n2]: [&Host; 2], [at_n1, at_n2]: [&str; 2]) -> Client {
    // The file system excludes the last block, so that writing to it is harmless.
    run_on(n1, "mkfs.ext4", &["-q", at_n1, "60M"]);
    let (mut first, mut second) = (start_monitor(n1, at_n1, "auto"), start_monitor(n2, at_n2, "auto"));
    assert!(can_write(n1, at_n1) && can_write(n2, at_n2));
    check_reserved(&mut first);
    assert!(can_write(n1, at_n1) && !can_write(n2, at_n2));
    run_on(n1, "sh", &["-c", "echo kept >/srv/data/file && sync"]);
    check_takeover(&mut first, &mut second, n1, at_n1);
    assert!(!can_write(n1, at_n1) && can_write(n2, at_n2));
    assert_eq!(run_on(n2, "cat", &["/srv/data/file"]), "kept");
    // The former owner stops, and the new owner keeps the disk.
    assert!(first.call(Verb::Terminate).is_success());
    check_reserved(&mut second);
    check_done(&second.call(Verb::Offline));
    assert_eq!(registrations(at_n1), Registrations::default());
    assert!(can_write(n1, at_n1) && can_write(n2, at_n2));
    first
}

/// The first node is not notified, as if it were partitioned: it learns of the takeover only from the disk.
fn check_takeover(first: &mut Client, second: &mut Client, n1: &Host, at_n1: &str) {
    check_reserved(second);
    for verb in [Verb::LooksAlive, Verb::IsAlive] {
        check_failed(&first.call(verb), Failure::Generic, &[at_n1, "n2 has taken it"]);
    }
    let write = "echo lost >/srv/data/file && sync /srv/data/file";
    assert!(!n1.command("sh").args(["-c", write]).output().unwrap().status.success());
}

/// The disk was mounted while a member still ran version 0.1.0, which does not use reservations.
fn check_late_reservation(n1: &Host, at_n1: &str) {
    let mut client = Client::start(n1);
    open(&mut client, at_n1, &[]);
    check_done(&client.call(Verb::Online));
    assert_eq!(registrations(at_n1), Registrations::default());
    client.set_cluster(cluster());
    assert_eq!(client.call(Verb::LooksAlive).text, RESERVED);
    assert!(registrations(at_n1).holder.is_some());
    check_done(&client.call(Verb::Offline));
}

/// Another node has taken and released the disk meanwhile, or an administrator has removed the reservation.
fn check_lost_reservation(first: &mut Client, at_n1: &str) {
    check_reserved(first);
    let own = registrations(at_n1).holder.unwrap().key;
    SharedDisk::open(Path::new(at_n1)).unwrap().release(own).unwrap();
    check_failed(&first.call(Verb::LooksAlive), Failure::Generic, &["no longer reserved for this node"]);
    check_done(&first.call(Verb::Offline));
    check_reserved(first);
    check_done(&first.call(Verb::Offline));
}

fn check_foreign_reservation_is_kept(first: &mut Client, at_n1: &str, at_n2: &str) {
    let (foreign, elsewhere) = (Key(9), SharedDisk::open(Path::new(at_n2)).unwrap());
    elsewhere.reserve(foreign, |_| false).unwrap();
    check_failed(
        &first.call(Verb::Online),
        Failure::Generic,
        &["with the key 0x9", "does not belong to this cluster"],
    );
    assert_eq!(first.call(Verb::Probe).verdict, CallVerdict::NotRunning);
    assert_eq!(registrations(at_n1).holder.map(|holder| holder.key), Some(foreign));
    elsewhere.release(foreign).unwrap();
}

/// A node that crashed without stopping its resources leaves its reservation behind.
fn check_stale_reservation_is_removed_when_off(first: &mut Client, n2: &Host, at_n1: &str, at_n2: &str) {
    check_reserved(first);
    assert!(!can_write(n2, at_n2));
    let mut second = start_monitor(n2, at_n2, "off");
    let outcome = second.call(Verb::Online);
    assert!(outcome.is_success() && outcome.text.contains("`reservation` is \"off\""), "{outcome:?}");
    run_on(n2, "sh", &["-c", "echo written >/srv/data/file && sync /srv/data/file"]);
    assert_eq!(registrations(at_n1), Registrations::default());
    check_done(&second.call(Verb::Offline));
    assert!(first.call(Verb::Terminate).is_success());
}

/// Two nodes take turns at updating a record on their shared disk with compare-and-swap.
async fn check_compare_and_swap(devices: [&str; 2]) {
    let deadline = || tokio::time::Instant::now() + std::time::Duration::from_secs(30);
    let open = |device: &str| {
        vote_storage::VoteLocation::parse(&format!("disk:{device}")).unwrap().open(None).unwrap()
    };
    let [first, second] = devices.map(open);
    first.run_trial(deadline()).await.unwrap();
    let [at_first, at_second] =
        [first.read(deadline()).await.unwrap(), second.read(deadline()).await.unwrap()];
    assert_eq!((&at_first.record, &at_second.record), (&None, &None));
    let replaced = first.replace(&at_first.version, b"one", deadline()).await.unwrap();
    assert!(matches!(replaced, vote_storage::ReplaceOutcome::Replaced(_)));
    let refused = second.replace(&at_second.version, b"two", deadline()).await.unwrap();
    assert_eq!(refused, vote_storage::ReplaceOutcome::Conflict);
    assert!(!second.probe(deadline()).await.unwrap().shares_disk);
    assert_eq!(second.read(deadline()).await.unwrap().record.as_deref(), Some(&b"one"[..]));
}
