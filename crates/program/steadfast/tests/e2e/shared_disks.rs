//! Reservations on multipath devices, LVM volume groups and partitioned disks, and the disk witness on a multipath device.
//! The target is LIO, and the nodes run open-iscsi, multipathd and LVM on their own kernels.

// needs-packages-full: lvm2, fdisk, kpartx, iptables

use crate::e2e::cluster::{Cluster, Node};
use crate::e2e::failover::wait_until_group_on;
use api::{ProtectionState, Status};
use events::{DiskNotReserved, GroupUnprotected};
use lab::{Network, San, Traffic};
use std::time::Duration;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/shared-disk");

fn attach(cluster: &Cluster, luns: u8) -> San {
    let san = San::serve(cluster.node(3).host(), luns).unwrap();
    for number in [1, 2] {
        san.attach(cluster.node(number).host()).unwrap();
    }
    san
}

/// Polls once a second, because starting a program is expensive in user-mode Linux.
#[track_caller]
fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    crate::e2e::cluster::eventually(what, || {
        std::thread::sleep(Duration::from_secs(1));
        holds()
    });
}

/// The node numbers in the keys of a disk, one for each registered path, sorted.
fn registered(observer: Node<'_>, lun: u8) -> String {
    // The first commands may only collect unit attentions.
    let device = San::device(lun);
    let keys = observer.sh(&format!(
        "for _ in 1 2 3; do sg_turs {device} >/dev/null 2>&1 || :; done; sg_persist -n -i -k {device}"
    ));
    let mut numbers: Vec<char> =
        keys.lines().filter_map(|line| line.trim().strip_prefix("0x")?.chars().last()).collect();
    numbers.sort_unstable();
    numbers.into_iter().collect()
}

/// Whether the disk accepts a write to its last block, which no file system of these tests uses.
fn can_write(node: Node<'_>, device: &str) -> bool {
    let write =
        format!("dd if=/dev/zero of={device} bs=4096 count=1 seek=65535 oflag=direct conv=notrunc,nocreat");
    node.sh(&format!("{write} 2>/dev/null && echo written || :")).contains("written")
}

fn write_synced(node: Node<'_>, file: &str) {
    node.sh(&format!("echo kept >{file}; sync {file}; sync -f {file}"));
}

fn has_alarm(status: &Status, event: u32, words: &str) -> bool {
    status.alarms.iter().any(|alarm| alarm.event == event && alarm.text.contains(words))
}

fn wait_until_protected(observer: Node<'_>) {
    observer.until("a protected group without alarms", |status| {
        let state = status.groups[0].protection.as_ref().map(|forecast| forecast.state);
        state == Some(ProtectionState::Protected) && status.alarms.is_empty()
    });
}

fn wait_until_not_ready(observer: Node<'_>, words: &str) {
    observer.until("a standby that is not ready", |status| {
        let state = status.groups[0].protection.as_ref().map(|forecast| forecast.state);
        state == Some(ProtectionState::Unprotected) && has_alarm(status, GroupUnprotected::ENTRY.id, words)
    });
}

fn move_group(observer: Node<'_>, group: &str, to: &str) {
    observer.ok(&format!("group move {group} --to {to}"));
    wait_until_group_on(observer, group, to);
}

/// A group that prefers n1, with one disk for each pair of a name and parameters.
fn group(name: &str, disks: &[(&str, String)]) -> String {
    let resources = disks.iter().map(|(disk, parameters)| {
        format!("[[group.resource]]\nname = '{disk}'\ntype = 'physical-disk'\nmount_point = '/srv/{disk}'\n{parameters}\n")
    });
    format!("[[group]]\nname = '{name}'\npreferred_owners = ['n1']\n{}", resources.collect::<String>())
}

fn apply(node: Node<'_>, groups: &str) {
    node.apply(&format!("[cluster]\nname = 'shop'\nprofile = 'patient'\n{groups}")).ok();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn multipath_disk_is_reserved_on_all_paths() {
    let cluster = own_kernels!(3 of 4);
    let [n1, n2, _, witness] = cluster.all();
    let san = attach(&cluster, 1);
    for node in [n1, n2] {
        node.sh(&format!(
            "cd {EXAMPLE}; sh install.sh {}; udevadm wait -t 60 /dev/mapper/shop-data",
            San::wwid(0)
        ));
    }
    n1.sh("mkfs.ext4 -q /dev/mapper/shop-data 200M");
    cluster.form_services(&[n1, n2], Some(witness));
    apply(n1, &group("data", &[("data", "device = '/dev/mapper/shop-data'".to_owned())]));
    wait_until_group_on(n1, "data", "n1");
    wait_until_protected(n1);
    assert_eq!(registered(n2, 0), "11");
    for network in Network::ALL {
        assert!(can_write(n1, &san.path(0, network)) && !can_write(n2, &san.path(0, network)));
    }

    check_new_and_failed_paths(&cluster, &san);
    check_unready_standby(n1, n2, &san);
    check_failed_takeover(&cluster);
    check_reservation_of_fence_scsi(n1, &san);

    // The survivor has only one path left.
    write_synced(n1, "/srv/data/last");
    cluster.lab().cut(Traffic::between(n2.host(), cluster.node(3).host()).on(Network::First)).unwrap();
    eventually("the path to fail", || n2.sh("multipathd show paths format %t").contains("failed"));
    n1.host().kill().unwrap();
    wait_until_group_on(n2, "data", "n2");
    assert_eq!(n2.sh("cat /srv/data/first /srv/data/last"), "kept\nkept\n");
    cluster.lab().heal().unwrap();
    eventually("the returning path to be registered", || registered(n2, 0) == "22");
}

fn check_new_and_failed_paths(cluster: &Cluster, san: &San) {
    let [n1, n2, storage, _] = cluster.all();
    let mount_id = || {
        n1.sh("findmnt -no ID /srv/data; dumpe2fs -h /dev/mapper/shop-data 2>/dev/null | grep '^Mount count'")
    };
    let mounted = mount_id();
    // The disk keeps the registration of the old session.
    san.log_out(n1.host(), Network::Second).unwrap();
    san.log_in(n1.host(), Network::Second).unwrap();
    san.wait_until_attached(n1.host()).unwrap();
    eventually("the new path to be registered", || registered(n2, 0) == "111");
    cluster.lab().cut(Traffic::between(n1.host(), storage.host()).on(Network::First)).unwrap();
    write_synced(n1, "/srv/data/first");
    eventually("the path to fail", || n1.sh("multipathd show paths format %t").contains("failed"));
    assert_eq!(mount_id(), mounted, "the resource was not restarted");

    // The stop also removes the registrations of the paths that are down or gone.
    n1.ok("group offline data");
    eventually("the release", || registered(n2, 0).is_empty());
    cluster.lab().heal().unwrap();
    n1.ok("group online data");
    wait_until_group_on(n1, "data", "n1");
    eventually("both paths to be registered", || registered(n2, 0) == "11");
    wait_until_protected(n1);
}

/// An evicted node holds the reservation, and the disk rejects the commands that would replace it.
fn check_failed_takeover(cluster: &Cluster) {
    let [n1, n2, storage, _] = cluster.all();
    let persist = format!("sg_persist -n {}", San::device(0));
    let evicted = n1.sh(&format!("{persist} -i -k | sed -n '$s/.$/9/p'"));
    n1.ok("group offline data");
    eventually("the release", || registered(n2, 0).is_empty());
    let key = evicted.trim();
    n2.sh(&format!("{persist} -o --register-ignore -S {key}; {persist} -o --reserve -K {key} -T 5"));
    // LIO fails these commands if it cannot save their result.
    storage.sh("for root in /var/target /etc/target; do mv $root/pr $root/away; done");
    n1.ok("group online data --no-wait");
    eventually("a failed start", || {
        let failures = n1.events_with_id(events::ResourceFailed::ENTRY.id);
        failures.iter().any(|failure| failure.text.contains("rejected the command"))
    });
    n1.ok("group offline data");
    for node in [n1, n2] {
        assert_eq!(node.sh("grep -c /srv/data /proc/mounts || :"), "0\n");
    }
    storage.sh("for root in /var/target /etc/target; do mv $root/away $root/pr; done");
    n1.ok("resource clear data/data");
    n1.ok("group online data");
    move_group(n1, "data", "n1");
    assert_eq!(registered(n2, 0), "11");
    wait_until_protected(n1);
}

/// A configuration of version 0.2.0 in which `fence_scsi` reserves a multipath disk still starts.
fn check_reservation_of_fence_scsi(n1: Node<'_>, san: &San) {
    n1.ok("group offline data");
    eventually("the release", || registered(n1, 0).is_empty());
    let [first, second] = Network::ALL.map(|network| san.path(0, network));
    n1.sh(&format!(
        "for path in {first} {second}; do sg_turs $path || :; sg_persist -n -o --register-ignore -S 0x77 $path; done
         sg_persist -n -o --reserve -K 0x77 -T 5 {first}"
    ));
    n1.ok("group online data");
    n1.until("an alarm", |status| has_alarm(status, DiskNotReserved::ENTRY.id, "another cluster or program"));
    n1.wait_for_event(DiskNotReserved::ENTRY);
    write_synced(n1, "/srv/data/foreign");
    n1.ok("group offline data");
    assert_eq!(registered(n1, 0), "77");
    n1.sh(&format!("sg_persist -n -o --clear -K 0x77 {first}"));
    n1.ok("group online data");
    wait_until_protected(n1);
}

fn check_unready_standby(n1: Node<'_>, n2: Node<'_>, san: &San) {
    n2.sh("printf 'defaults {\\nreservation_key 0x7\\n}\\n' >/etc/multipath/conf.d/key.conf");
    wait_until_not_ready(n1, "reservation_key");
    n2.sh("rm /etc/multipath/conf.d/key.conf");
    wait_until_protected(n1);

    n2.sh("mkdir -p /srv/data; mount -t tmpfs none /srv/data");
    wait_until_not_ready(n1, "is mounted at /srv/data");
    n2.sh("umount /srv/data; mount -o ro,noload /dev/mapper/shop-data /mnt");
    wait_until_not_ready(n1, "is already mounted at /mnt");
    n2.sh("umount /mnt");
    wait_until_protected(n1);

    let paths =
        Network::ALL.map(|network| n2.sh(&format!("basename $(readlink -e {})", san.path(0, network))));
    let set_state = |state: &str| {
        for path in &paths {
            n2.sh(&format!("echo {state} >/sys/block/{}/device/state", path.trim()));
        }
    };
    set_state("offline");
    wait_until_not_ready(n1, "no working path");
    set_state("running");
    wait_until_protected(n1);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn disk_witness_votes_through_the_remaining_path() {
    let cluster = own_kernels!(2 of 2);
    let [n1, n2] = cluster.all();
    let san = San::serve(n2.host(), 1).unwrap();
    for node in [n1, n2] {
        san.attach(node.host()).unwrap();
    }
    cluster.form_services(&[n1, n2], None);
    apply(
        n1,
        "[[group]]\nname = 'web'\npreferred_owners = ['n1']\n[[group.resource]]\nname = 'd'\ntype = 'dummy'\n",
    );
    wait_until_group_on(n1, "web", "n1");
    n1.ok(&format!("quorum set disk:{}", San::device(0)));
    n2.until("three votes", |status| status.quorum.present == 3);

    // The path does not fail at once: its commands hang until the session times out.
    let portal = n2.host().ipv4(Network::First);
    n2.sh(&format!("iptables-legacy -I INPUT -d {portal} -p tcp --dport 3260 -j DROP"));
    n1.host().kill().unwrap();
    wait_until_group_on(n2, "web", "n2");
    eventually("the path to fail", || n2.sh("multipathd show paths format %t").contains("failed"));
    n2.ok("group offline web");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn volume_group_and_partitioned_disk_are_reserved_for_one_group() {
    let cluster = own_kernels!(3 of 4);
    let [n1, n2, _, witness] = cluster.all();
    attach(&cluster, 3);
    let [first, second, third] = [0, 1, 2].map(San::device);
    let partition = |number: u8| format!("/dev/disk/by-id/dm-uuid-part{number}-mpath-{}", San::wwid(2));
    n1.sh(&format!(
        "vgcreate --setautoactivation n my-shop {first} {second}
         for name in a b; do lvcreate -y -L 32M -n $name my-shop {first}; mkfs.ext4 -q /dev/my-shop/$name; done
         printf ',32M\\n,32M\\n' | sfdisk -q --no-reread --no-tell-kernel {third}"
    ));
    for node in [n1, n2] {
        node.sh(&format!("kpartx -as -p -part $(readlink -e {third}); udevadm wait -t 60 {}", partition(2)));
    }
    n1.sh(&format!("mkfs.ext4 -q {}; mkfs.ext4 -q {}; vgchange -an my-shop", partition(1), partition(2)));
    // As after a boot with autoactivation.
    n2.sh("vgchange -ay my-shop");
    cluster.form_services(&[n1, n2], Some(witness));
    let volume = |name| (name, format!("device = '/dev/my-shop/{name}'\nvolume_group = 'my-shop'"));
    let part = |name, number| (name, format!("device = '{}'", partition(number)));
    apply(n1, &group("data", &[volume("a"), volume("b"), part("c", 1), part("d", 2)]));
    wait_until_group_on(n1, "data", "n1");
    let active = |node: Node<'_>| node.sh("dmsetup ls | grep -c ^my--shop- || :");
    assert_eq!([active(n1), active(n2)], ["2\n", "0\n"]);
    assert_eq!([0, 1, 2].map(|lun| registered(n2, lun)), ["11"; 3]);

    move_group(n1, "data", "n2");
    assert_eq!([active(n1), active(n2)], ["0\n", "2\n"]);
    assert_eq!([0, 1, 2].map(|lun| registered(n1, lun)), ["22"; 3]);
    wait_until_protected(n1);
    for disk in ["a", "d"] {
        write_synced(n2, &format!("/srv/{disk}/file"));
    }
    n2.host().freeze().unwrap();
    wait_until_group_on(n1, "data", "n1");
    assert_eq!(n1.sh("cat /srv/a/file /srv/d/file"), "kept\nkept\n");
    n2.host().thaw().unwrap();
    eventually("the former owner to deactivate the volumes", || active(n2) == "0\n");
    assert_eq!([0, 1, 2].map(|lun| registered(n1, lun)), ["11"; 3]);
    assert!(!can_write(n2, &second));
    wait_until_protected(n1);

    check_foreign_reservation(n1, n2);
    apply(n1, &(group("data", &[part("c", 1)]) + &group("logs", &[part("d", 2)])));
    n1.ok("group online data");
    n1.until("an alarm", |status| has_alarm(status, DiskNotReserved::ENTRY.id, "is also used by group logs"));
    move_group(n1, "logs", "n2");
    write_synced(n1, "/srv/c/file");
    write_synced(n2, "/srv/d/file");
}

/// If one physical volume cannot be reserved, no logical volume is activated, even one that does not use it.
fn check_foreign_reservation(n1: Node<'_>, n2: Node<'_>) {
    n1.ok("group offline data");
    eventually("the release", || (0..3).all(|lun| registered(n2, lun).is_empty()));
    let persist = format!("sg_persist -n -o {}", San::device(1));
    n2.sh(&format!("{persist} --register-ignore -S 9; {persist} --reserve -K 9 -T 5"));
    n1.until("the foreign key in the status", |status| {
        let mut reasons = status.groups[0].resources.iter().filter_map(|resource| resource.reason.as_ref());
        reasons.any(|reason| reason.contains("with the key 0x9"))
    });
    let start = n1.run("group online data");
    assert_eq!(n1.sh("dmsetup ls | grep -c ^my--shop- || :"), "0\n", "{}", start.stderr);
    assert_eq!(registered(n2, 1), "9");
    n1.ok("group offline data");
    n2.sh(&format!("{persist} --clear -K 9"));
}

/// The defaults of newer distributions: LVM has a devices file, multipathd puts all paths into one group, and LIO has no
/// directory for its registrations.
#[test]
#[ignore = "cargo xtask test --full"]
fn unsuitable_defaults_of_lvm_multipathd_and_lio_are_reported() {
    let cluster = own_kernels!(2 of 2);
    let [n1, storage] = cluster.all();
    let san = San::serve(storage.host(), 1).unwrap();
    let config = "defaults {\nfind_multipaths greedy\n}\nblacklist {\ndevnode \"^ubd\"\n}\n\
                  overrides {\npath_grouping_policy multibus\ndetect_pgpolicy no\n}\n";
    n1.write_file("/etc/multipath.conf", config);
    san.attach(n1.host()).unwrap();
    n1.sh(&format!(
        "vgcreate --setautoactivation n shop {}; lvcreate -y -L 32M -n a shop; mkfs.ext4 -q /dev/shop/a
         vgchange -an shop; printf 'devices {{\\nuse_devicesfile = 1\\n}}\\n' >/etc/lvm/lvmlocal.conf
         mkdir -p /etc/lvm/devices; touch /etc/lvm/devices/system.devices",
        San::device(0)
    ));
    storage.sh("rm -r /var/target/pr /etc/target/pr");
    cluster.form_services(&[n1], None);
    let wait_for_text = |text: &str| eventually(text, || n1.ok("group show data").contains(text));
    let disk = group("data", &[("a", "device = '/dev/shop/a'\nvolume_group = 'shop'".to_owned())]);
    n1.apply(&format!("[cluster]\nname = 'shop'\nprofile = 'patient'\n{disk}"));
    wait_for_text("`lvm vgimportdevices shop`");
    n1.sh("lvm vgimportdevices shop");
    n1.ok("resource clear data/a");

    wait_until_group_on(n1, "data", "n1");
    wait_for_text("dbroot)/pr`");
    assert_eq!(registered(n1, 0), "", "a key would make the start fail on the next owner");
    n1.ok("group offline data");
    storage.sh("mkdir -p $(cat /sys/kernel/config/target/dbroot)/pr");
    n1.ok("group online data");
    wait_for_text("has several paths in one group");
    assert_eq!(registered(n1, 0), "11");
}
