//! Checks that decide placement, delayed failback, group hooks, and routes and MAC addresses that move with an address.

// needs-packages-full: busybox-static

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::{ADDRESS, online_on, wait_until_group_on};
use std::time::{Duration, Instant};

const WEB: &str = "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\npossible_owners = ['n1', 'n2']\n\
    scores = { n1 = 2, n2 = 1 }\nfailback = 'immediate'\n";

const APP: &str = "[[group.resource]]\nname = 'app'\ntype = 'dummy'\n";

#[test]
#[ignore = "cargo xtask test --full"]
fn booted_node_gets_no_group_before_its_check_has_a_result() {
    let cluster = formed!(3);
    let [n1, n2, _] = cluster.all();
    let check = "[[group.rule]]\nnode = { ready = 'failed' }\nthen = 'never'\n[[check]]\nname = 'ready'\ntimeout = '1h'\n\
        command = ['/bin/sh', '-c', 'until test -e /run/result; do sleep 0.2; done; grep -q ok /run/result']\ninterval = '1s'\n";
    cluster.nodes().for_each(|node| node.write_file("/run/result", "ok"));
    n1.apply(&format!("{WEB}{APP}{check}")).ok();
    wait_until_group_on(n2, "web", "n1");
    n1.host().kill().unwrap();
    wait_until_group_on(n2, "web", "n2");
    let generation = n2.status().groups[0].generation;
    n1.host().start().unwrap();
    n1.start();
    eventually("n1 to wait for its check", || n2.ok("explain web").contains("first result of check `ready`"));
    n1.write_file("/run/result", "down");
    eventually("n1 to be excluded", || n2.ok("explain web").contains("rule 1 of the group (ready = failed)"));
    assert_eq!(n2.status().groups[0].generation, generation, "the group has not moved");
    n1.write_file("/run/result", "ok");
    wait_until_group_on(n2, "web", "n1");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn check_predicts_the_outage_of_a_group_that_tracks_the_interface_of_a_network() {
    let cluster = formed!(3);
    let n1 = cluster.node(1);
    let check = "[[group.rule]]\nnode = { link = 'failed' }\nthen = 'never'\n[[check]]\nname = 'link'\ninterface = 'eth1'\n";
    n1.apply(&format!("{WEB}{APP}{check}")).ok();
    wait_until_group_on(n1, "web", "n1");
    let is_excluded = |reason: &str| {
        ["n1", "n2"].iter().all(|node| {
            reason.contains(&format!("{node} is excluded by rule 1 of the group (link = failed)"))
        })
    };
    eventually("the prediction", || is_excluded(&n1.run("check --json").stdout));
    for node in cluster.nodes() {
        cluster.lab().link_down(node.host(), lab::Network::Second).unwrap();
    }
    n1.until("the outage", |status| {
        status.groups[0].owner.is_none() && is_excluded(&status.groups[0].reason)
    });
}

#[track_caller]
fn wait_for_states(node: Node<'_>, expected: &str) {
    let script = "cat /tmp/states 2> /dev/null | tr '\\n' ' '";
    eventually(&format!("the hooks of {} to log {expected}", node.name()), || {
        node.sh(script).trim() == expected
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn hooks_follow_a_process_check_and_failback_waits() {
    const DELAY: Duration = Duration::from_secs(6);
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    let start_server =
        |node: Node<'_>| node.host().command("/my-server").arg("infinity").start_daemon("server").unwrap();
    cluster.nodes().for_each(|node| _ = node.sh("cp /bin/sleep /my-server; rm -f /tmp/states"));
    let (server, _) = (start_server(n1), start_server(n2));
    let rest = "[[group.rule]]\nnode = { server = 'ok' }\nthen = 'only'\n\
        [[group.hook]]\non = ['active', 'standby', 'fault', 'shutdown']\nuser = 'nobody'\n\
        command = ['/bin/sh', '-c', 'test $(id -un) = nobody && echo $STEADFAST_STATE >> /tmp/states']\n\
        [[group.hook]]\non = ['fault']\nnodes = ['n3']\ncommand = ['/bin/sleep', '600']\ntimeout = '1s'\n\
        [[group.hook]]\non = ['fault']\nnodes = ['n1']\ntimeout = '1h'\n\
        command = ['/bin/sh', '-c', 'until test -e /run/continue; do sleep 0.2; done']\n\
        [[check]]\nname = 'server'\nprocess = 'my-server'\n";
    n1.apply(&format!("{WEB}failback_delay = '{}s'\n{APP}{rest}", DELAY.as_secs())).ok();
    wait_for_states(n1, "standby active");
    assert!(n3.wait_for_event(events::GroupHookFailed::ENTRY).text.contains("timed out"));
    server.kill().unwrap();
    wait_for_states(n1, "standby active fault");
    // The second hook of n1 is still running, and does not delay the takeover.
    wait_for_states(n2, "standby active");
    n1.write_file("/run/continue", "");
    let recovered = Instant::now();
    start_server(n1);
    eventually("the failback", || online_on(n2, "web").as_deref() == Some("n1"));
    assert!(recovered.elapsed() >= DELAY);
    wait_for_states(n1, "standby active fault standby active");
    wait_for_states(n2, "standby active standby");
    n2.kill();
    n2.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.stop();
    wait_for_states(n1, "standby active fault standby active shutdown");
    wait_for_states(n2, "standby active standby active");
    n2.apply("[cluster]\nname = 'shop'\n").ok();
    wait_for_states(n2, "standby active standby active standby");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn routes_and_virtual_mac_move_and_a_frozen_owner_is_silent() {
    const MAC: &str = "00:00:5e:00:01:07";
    let cluster = formed!(3 of 4);
    let [n1, n2, n3, client] = cluster.all();
    cluster.nodes().for_each(|node| _ = node.sh("echo 1 > /proc/sys/net/ipv4/conf/all/rp_filter"));
    let address = format!(
        "[[group.resource]]\nname = 'ip'\ntype = 'ip-address'\naddress = '{ADDRESS}/24'\nvirtual_mac = '{MAC}'\n\
         routes = ['10.6.0.0/16 via 10.99.0.4 src {ADDRESS}', 'blackhole 10.7.0.0/16 table 700', 'fd06::/64 dev eth1 metric 9']\n\
         [[group.resource]]\nname = 'other'\ntype = 'ip-address'\naddress = '10.8.0.1/24'\ninterface = 'eth0'\nvirtual_mac = '{MAC}'\n"
    );
    n1.apply(&format!("{WEB}{address}")).ok();
    let routes = |node: Node<'_>| {
        node.sh("ip -4 route show table all proto 83; ip -6 route show table all proto 83").lines().count()
    };
    let assert_reachable = || {
        eventually("a response", || {
            client.try_sh(&format!("busybox ping -c1 -W1 {ADDRESS}")).code == Some(0)
        });
        assert!(client.sh(&format!("ip neighbour show {ADDRESS}")).contains(MAC));
    };
    wait_until_group_on(n3, "web", "n1");
    assert_reachable();
    assert_eq!((routes(n1), routes(n2)), (4, 0));
    n1.sh("ip route del 10.6.0.0/16");
    eventually("the route to be restored", || routes(n1) == 4);

    n1.host().freeze().unwrap();
    wait_until_group_on(n3, "web", "n2");
    assert_reachable();
    // The frozen node still has the interface, but the switch must not learn the MAC address from it again.
    client.sh(&format!(
        "for i in 1 2 3 4 5; do ip neighbour flush all; busybox ping -c1 -W5 10.99.0.1; busybox ping -c1 -W5 {ADDRESS}; done"
    ));
    n1.host().thaw().unwrap();
    wait_until_group_on(n3, "web", "n1");
    assert_reachable();
    eventually("n2 to clean up", || routes(n2) == 0 && !n2.sh("ip -o link").contains(MAC));
    assert_eq!(routes(n1), 4);
}
