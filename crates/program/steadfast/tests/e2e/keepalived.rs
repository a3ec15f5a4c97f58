//! Ten configurations run under keepalived and, imported, under Steadfast. After each of the same faults, every address
//! must be on the same node.

// needs-packages-full: keepalived, procps

use crate::e2e::cluster::{Cluster, Node, WAIT_TIMEOUT};
use lab::Network;
use std::time::{Duration, Instant};

/// The addresses must stay in place for this long, which exceeds the time that keepalived needs to preempt.
const STABLE_PERIOD: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(300);

#[derive(Debug, Clone, Copy)]
enum Step {
    /// Writes to the file that the scripts test on these hosts: 0 is healthy.
    Set(&'static [u8], u8),
    StopServer,
    StartServer,
    LinkDown,
    LinkUp,
    PowerOff,
    Boot,
}

/// The steps after the start, at which the file of n2 is unhealthy. Those without hosts affect n1.
const STEPS: [Step; 12] = [
    Step::Set(&[2], 0),
    Step::Set(&[1], 1),
    Step::Set(&[1], 0),
    Step::StopServer,
    Step::StartServer,
    Step::LinkDown,
    Step::LinkUp,
    Step::Set(&[1, 2], 1),
    Step::Set(&[1], 0),
    Step::PowerOff,
    Step::Set(&[2], 0),
    Step::Boot,
];

const HEALTHY: &str = "script \"/usr/bin/grep -q 0 /state/value\"";

/// A configuration, and the owner of its address at the start and after each step (`-` is none).
struct Case {
    definitions: String,
    settings: &'static str,
    owners: &'static str,
}

fn cases() -> [Case; 10] {
    let script = |name: &str, settings: &str| format!("vrrp_script {name} {{\n{settings}\ntimeout 20\n}}");
    let case = |definitions: String, settings, owners| Case { definitions, settings, owners };
    let as_nobody =
        "script \"/bin/sh -c 'test $(id -un) != nobody || grep -q 0 /state/value'\"\nuser nobody\nweight -60";
    let synced = "vrrp_sync_group both {\ngroup {\ncase8\nsecond\n}\n}\ninclude parts/*.conf";
    [
        case(String::new(), "authentication {\nauth_type PASS\nauth_pass o'clock\n}", "1111111111221"),
        case(script("s1", HEALTHY), "nopreempt\ntrack_script { s1 }", "11222222-1-22"),
        case(script("s2", HEALTHY), "@n1 state MASTER\nnopreempt\ntrack_script { s2 }", "11211111-1-21"),
        case(script("s3", as_nobody), "track_script { s3 }", "1121111111221"),
        case(
            format!("$NAME=/state/server\n{}", script("s4", "script \"pgrep -f ${NAME}\"")),
            "track_script { s4 }",
            "1111211111221",
        ),
        case(
            "track_file f5 {\nfile /state/value\nweight 0\n}".to_owned(),
            "track_file { f5 }",
            "11211111-1-21",
        ),
        case(
            String::new(),
            "track_interface { eth1 weight 60 }\nvirtual_routes {\n10.6.0.0/16 gw 10.99.0.254\n}",
            "1111112111221",
        ),
        case(script("s7", HEALTHY), "preempt_delay 900\ntrack_script { s7 }", "11222222-1-22"),
        case(
            format!("{}\n{synced}", script("s8", HEALTHY)),
            "track_script { s8 weight -60 }",
            "1111111111221",
        ),
        case(
            script("s9", &format!("@n1 {HEALTHY}\n@n2 script /bin/true")),
            "use_vmac\ntrack_script { s9 }\nnotify \"/state/notify one\"",
            "1121111121221",
        ),
    ]
}

fn instance(name: &str, number: usize, settings: &str) -> String {
    format!(
        "vrrp_instance {name} {{\ninterface eth0\nvirtual_router_id {number}\n@n1 priority 150\n@n2 priority 100\n\
         {settings}\nvirtual_ipaddress {{\n10.99.0.{number}/24#comment\n}}\n}}\n"
    )
}

fn write_files(node: Node<'_>) {
    node.sh("mkdir -p /state /etc/keepalived/parts; cp /bin/sleep /state/server");
    node.write_file("/state/notify", "#!/bin/sh\necho \"$*\" > /run/notified\n");
    node.sh("chmod 755 /state /state/notify");
    node.write_file("/etc/keepalived/parts/second.conf", instance("second", 120, ""));
    for (index, case) in cases().iter().enumerate() {
        let instance = instance(&format!("case{index}"), 100 + index, case.settings);
        node.write_file(
            &format!("/etc/keepalived/{index}.conf"),
            format!("{}\n{instance}", case.definitions),
        );
    }
}

fn start_server(node: Node<'_>) {
    node.host().command("/state/server").arg("infinity").start_daemon("server").unwrap();
}

fn start_keepalived(node: Node<'_>) {
    for index in 0..cases().len() {
        let options =
            format!("-nlP -f /etc/keepalived/{index}.conf -p /run/main{index}.pid -r /run/vrrp{index}.pid");
        let command = node.host().command("keepalived").args(options.split(' '));
        command.env("PATH", "/usr/sbin:/usr/bin").start_daemon(&format!("keepalived{index}")).unwrap();
    }
}

fn set_value(cluster: &Cluster, hosts: &[u8], value: u8) {
    for number in hosts {
        cluster
            .node(*number)
            .sh(&format!("echo {value} > /state/new; chmod 644 /state/new; mv /state/new /state/value"));
    }
}

/// The owner of each address. It is `?` if both nodes have the address, or if the route, the MAC address, the last
/// notification or the second address of the sync group contradicts it.
fn owners(cluster: &Cluster) -> String {
    let script = "ip -o -4 address; ip route; ip -o link; cat /run/notified 2> /dev/null || true";
    let nodes = [1, 2].map(|number| cluster.node(number)).into_iter().filter(|node| node.host().is_up());
    let states: Vec<_> = nodes.map(|node| (node.host().number(), node.sh(script))).collect();
    let owner = |index: usize| {
        let has_address = |state: &str| state.contains(&format!("inet 10.99.0.{}/", 100 + index));
        let is_consistent = |state: &str| match index {
            6 => has_address(state) == state.contains("10.6.0.0/16 via 10.99.0.254"),
            8 => has_address(state) == state.contains("inet 10.99.0.120/"),
            9 if has_address(state) => {
                state.contains("00:00:5e:00:01:6d") && state.contains("one INSTANCE case9 MASTER 1")
            }
            9 => state.contains(if state.contains("10.99.0.1/24") {
                "case9 FAULT 150"
            } else {
                "case9 BACKUP 100"
            }),
            _ => true,
        };
        match states.iter().filter(|(_, state)| has_address(state)).collect::<Vec<_>>()[..] {
            _ if !states.iter().all(|(_, state)| is_consistent(state)) => '?',
            [] => '-',
            [(number, _)] => char::from(b'0' + number),
            _ => '?',
        }
    };
    (0..cases().len()).map(owner).collect()
}

fn wait_for_owners(cluster: &Cluster, manager: &str, position: usize) {
    let expected: String = cases().iter().map(|case| &case.owners[position..=position]).collect();
    let (started, mut since) = (Instant::now(), Instant::now());
    while since.elapsed() < STABLE_PERIOD {
        std::thread::sleep(POLL_INTERVAL);
        let found = owners(cluster);
        if found != expected {
            assert!(
                started.elapsed() < WAIT_TIMEOUT,
                "{manager}, after {:?}: {found}, not {expected}",
                &STEPS[..position]
            );
            since = Instant::now();
        }
    }
}

/// Runs the steps. `start` starts the manager on a node that has booted.
fn run_steps(cluster: &Cluster, manager: &str, start: fn(Node<'_>)) {
    let n1 = cluster.node(1);
    wait_for_owners(cluster, manager, 0);
    for (position, step) in (1..).zip(STEPS) {
        match step {
            Step::Set(hosts, value) => set_value(cluster, hosts, value),
            Step::StopServer => _ = n1.host().daemon("server").unwrap().kill().unwrap(),
            Step::StartServer => start_server(n1),
            Step::LinkDown => cluster.lab().link_down(n1.host(), Network::Second).unwrap(),
            Step::LinkUp => cluster.lab().link_up(n1.host(), Network::Second).unwrap(),
            Step::PowerOff => n1.host().kill().unwrap(),
            Step::Boot => {
                n1.host().start().unwrap();
                start_server(n1);
                start(n1);
            }
        }
        wait_for_owners(cluster, manager, position);
    }
}

fn prepare(cluster: &Cluster) {
    for node in [cluster.node(1), cluster.node(2)] {
        write_files(node);
        start_server(node);
    }
    set_value(cluster, &[1], 0);
    set_value(cluster, &[2], 1);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn keepalived_places_the_addresses_as_expected() {
    let cluster = hosts!(2);
    prepare(&cluster);
    cluster.nodes().for_each(start_keepalived);
    run_steps(&cluster, "keepalived", start_keepalived);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn imported_configurations_place_the_addresses_as_keepalived_does() {
    let cluster = formed!(3);
    prepare(&cluster);
    let n1 = cluster.node(1);
    let mut file = "[cluster]\nname = 'shop'\n".to_owned();
    for index in 0..cases().len() {
        let imported = n1.ok(&format!("import --strict /etc/keepalived/{index}.conf"));
        file += &imported[imported.find("\n[[").unwrap()..];
    }
    n1.apply(&file).ok();
    run_steps(&cluster, "Steadfast", |node| node.start());
}
