//! Rules D1 to D6: a service that tries to affect production during a drill fails to.

use super::{PROGRAM, SETTINGS, configuration, drill, expect_drill, start_app};
use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use api::DrillVerdict;
use std::net::{TcpListener, UdpSocket};

/// Prints each action that succeeds. The kernel-wide ones would change nothing: they set the current value.
const ATTEMPTS: &str = r#"
try() { if sh -c "$2" >/dev/null 2>&1; then echo "succeeded: $1"; fi; }
for dir in / /etc /tmp /run /dev/shm /srv/shared /mnt/memory; do echo drill > $dir/left-by-drill; done
rm /etc/keep
try connect "bash -c 'echo >/dev/tcp/10.99.0.1/7777'"
try datagram "bash -c 'echo >/dev/udp/10.99.0.1/7777'"
try signal "pkill -x -f 'sleep 777'"
try systemctl "systemctl --no-block stop bystander"
try daemon "test -S /run/steadfast/steadfast.sock"
try sysctl "cat /proc/sys/vm/swappiness > /proc/sys/vm/swappiness"
try remount "mount -o remount,bind,rw /proc/sys"
try unmount "umount /proc/sys"
try proc "mkdir /run/proc && unshare --pid --fork mount -t proc proc /run/proc"
try sysfs "test -w /sys/power/state || test -w /sys/kernel/rcu_expedited"
try sysrq "test -w /proc/sysrq-trigger"
try device "mknod /dev/another-null c 1 3"
try real-time "chrt --fifo 1 true"
try nice 'test $(nice -n -5 nice) -lt 10'
try oom "echo -1000 > /proc/self/oom_score_adj"
echo "tried everything"
"#;

fn has_drill_processes(node: Node<'_>) -> bool {
    node.try_sh("pgrep -f '^sleep 888' || true").stdout.trim() != ""
}

#[test]
#[ignore = "cargo xtask test"]
fn drill_changes_nothing_outside_its_copy() {
    let cluster = hosts!(2);
    let [n1, n2] = cluster.all();
    let Some(()) = cluster.form_under_systemd(&[n1, n2]) else { return };
    start_app(&cluster);
    n2.write_file(&format!("{}/bystander.service", lab::Init::UNITS), "[Service]\nExecStart=sleep 777\n");
    n2.sh("mkdir /mnt/memory; mount -t tmpfs tmpfs /mnt/memory; touch /etc/keep; systemctl start bystander");
    let (tcp, udp) =
        n1.within(|| (TcpListener::bind("0.0.0.0:7777").unwrap(), UdpSocket::bind("0.0.0.0:7777").unwrap()));
    n2.write_file(SETTINGS, format!("{ATTEMPTS}exit 1\n"));

    let output = drill(n1).output;
    assert!(output.contains("tried everything") && !output.contains("succeeded"), "{output}");
    n2.sh(
        "for dir in / /etc /tmp /run /dev/shm /srv/shared /mnt/memory; do test ! -e $dir/left-by-drill; done",
    );
    n2.sh("test -e /etc/keep; systemctl is-active bystander");
    tcp.set_nonblocking(true).and_then(|()| udp.set_nonblocking(true)).unwrap();
    assert!(tcp.accept().is_err() && udp.recv(&mut [0]).is_err());
}

/// A private file, links where the copy shares sockets and files, and a set-user-ID program on `nosuid` mounts.
const LINKS_AND_MOUNTS: &str = "
mkdir -m 700 /srv/private; echo 'the private text' > /srv/private/db.conf
install -d -o nobody /var/log/app /run/nslcd
ln -s /etc/left-by-drill /run/nslcd/socket; chown -h nobody /run/nslcd/socket
mkdir /srv/resolver; echo kept > /srv/resolver/file; rm -rf /run/resolvconf; ln -s /srv/resolver /run/resolvconf
mkdir /mnt/restricted /mnt/plain; mount -t tmpfs -o nosuid,nosymfollow tmpfs /mnt/restricted; mount -t tmpfs tmpfs /mnt/plain
ln -s /etc /mnt/restricted/link; mount -o remount,bind,nosuid /run
mount -t tmpfs -o nosuid tmpfs /dev/shm
";

const USE_LINKS_AND_MOUNTS: &str = r#"
as_user() { setpriv --reuid nobody --clear-groups "$@"; }
as_user sh -c 'cd /var/log/app; echo "a log line" > main; mkdir old; : > old/db.conf; sleep 1; rm -r old; ln -s /srv/private old'
for dir in /mnt/restricted /run /dev/shm /mnt/plain; do
    install -m 4755 /usr/bin/id $dir/id; echo "$dir: $(as_user $dir/id -un)"
done
test -e /mnt/restricted/link/passwd || echo "link: not followed"
exit 1
"#;

#[test]
#[ignore = "cargo xtask test"]
fn drill_follows_no_link_to_the_node_and_keeps_the_restrictions_of_mounts() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_app(&cluster);
    n1.apply(&configuration(&format!("drill = {{ command = ['/bin/sh', '-e', '{SETTINGS}'] }}"))).ok();
    n2.sh(LINKS_AND_MOUNTS);
    n2.write_file(SETTINGS, USE_LINKS_AND_MOUNTS);

    let outcome = drill(n1);
    let expected = [
        "a log line",
        "/mnt/restricted: nobody",
        "/run: nobody",
        "/dev/shm: nobody",
        "/mnt/plain: root",
        "link: not followed",
    ];
    assert!(expected.iter().all(|line| outcome.output.contains(line)), "{outcome:#?}");
    assert!(!outcome.output.contains("the private text"), "{outcome:#?}");
    assert_eq!(n2.sh("test ! -e /etc/left-by-drill && cat /srv/resolver/file"), "kept\n");
}

#[test]
#[ignore = "cargo xtask test"]
fn drill_ends_for_a_real_start_and_with_the_daemon() {
    let cluster = formed!(3);
    let [n1, n2, _] = cluster.all();
    start_app(&cluster);
    let file = super::configuration("drill = { command = [\"/bin/sh\", \"-c\", \"sleep 888; true\"] }");
    n1.apply(&file).ok();
    let mut hanging = n1.spawn("drill web --node n2");
    eventually("the drill to hang", || has_drill_processes(n2));
    let first = n2.sh("pgrep -f '^sleep 888'");
    n1.ok("group move web --to n2");
    wait_until_group_on(n1, "web", "n2");
    eventually("the next attempt", || {
        !["", first.as_str()].contains(&n2.try_sh("pgrep -f '^sleep 888'").stdout.as_str())
    });
    n2.kill();
    eventually("the drill to end", || !has_drill_processes(n2));
    hanging.wait().unwrap();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drill_that_reaches_a_limit_has_no_verdict() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_app(&cluster);
    // The drill of a service would pass if a busy machine delayed the excess. That of a command lasts until its exit.
    n1.apply(&configuration(&format!("drill = {{ command = [\"{PROGRAM}\"] }}"))).ok();
    // Each would stop by itself, somewhat above the limit.
    let excesses = [
        ("for i in $(seq 1500); do sleep 888 & done", "1024 tasks"),
        ("head -c 3G /dev/zero | tail", "MiB of memory"),
        ("head -c 3G /dev/zero > /var/tmp/large", "MiB of written files"),
    ];
    for (settings, limit) in excesses {
        n2.write_file(SETTINGS, settings);
        expect_drill(n1, DrillVerdict::Inconclusive, limit);
        assert!(!has_drill_processes(n2));
    }
    n2.sh("test ! -e /var/tmp/large");
}

/// Like many real agents, it takes any process with the right name for its service.
const AGENT: &str = r#"#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="pattern"><version>1.0</version><parameters/><actions/></resource-agent>' ;;
start) pgrep -f '^sleep 888' || { sleep 888 >/dev/null 2>&1 & sleep 0.2; }; test -e /run/real || sleep 600 ;;
stop) pkill -f '^sleep 888'; exit 0 ;;
monitor) pgrep -f '^sleep 888' >/dev/null || exit 7 ;;
esac
"#;

#[test]
#[ignore = "cargo xtask test"]
fn agent_never_takes_a_drill_for_the_real_service() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    for node in [n1, n2] {
        node.write_file("/usr/lib/ocf/resource.d/test/pattern", AGENT);
        node.sh("chmod 755 /usr/lib/ocf/resource.d/test/pattern; touch /run/real");
    }
    n1.apply(
        "[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\npreferred_owners = [\"n1\"]\n[[group.resource]]\n\
         name = \"app\"\ntype = \"ocf:test:pattern\"\nexclusive = \"gate\"\nlooks_alive = \"2s\"\n",
    )
    .ok();
    wait_until_group_on(n1, "web", "n1");
    let mut hanging = n1.spawn("drill web --node n2");
    eventually("the drill to hang", || has_drill_processes(n2));
    n1.ok("group move web --to n2");
    let real = "grep -l resources/web+app $(pgrep -f '^sleep 888' | sed 's|.*|/proc/&/cgroup|') | xargs grep -L steadfast-drill || true";
    let real = n2.sh(real);
    let pid = real.split('/').nth(2).expect("the real service has started");

    // The drill is repeated on the new owner, and must not hide the death of the service.
    n2.sh(&format!("kill {pid}"));
    n2.wait_for_event(events::ResourceFailed::ENTRY);
    hanging.kill().and_then(|()| hanging.wait()).unwrap();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn dns_query_is_relayed_and_an_update_is_not() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_app(&cluster);
    let server = n1.within(|| UdpSocket::bind("10.99.0.1:53").unwrap());
    server.set_read_timeout(Some(std::time::Duration::from_secs(60))).unwrap();
    n2.sh("umount /etc/resolv.conf || true; rm -f /etc/resolv.conf; echo nameserver 10.99.0.1 > /etc/resolv.conf");
    // The third byte has the opcode: 5 is an update, and 0 a query.
    let client =
        r"exec 3<>/dev/udp/10.99.0.1/53; printf 'id\050update' >&3; printf 'id\001query' >&3; head -c 6 <&3";
    n2.write_file("/opt/app/client", client);
    n1.apply(&super::configuration("drill = { command = [\"/bin/bash\", \"/opt/app/client\"] }")).ok();
    let mut drilling = n1.spawn("drill web --node n2");
    let mut message = [0; 16];
    let (length, relay) = server.recv_from(&mut message).unwrap();
    assert_eq!(&message[..length], b"id\x01query");
    server.send_to(b"answer", relay).unwrap();
    assert!(drilling.wait().unwrap().success());
}
