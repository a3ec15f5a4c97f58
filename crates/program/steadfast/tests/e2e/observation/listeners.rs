//! Online means that a service listens and accepts, and a standby needs the ports that the service has on its owner.

use super::{SETTINGS, start_app};
use crate::e2e::cluster::{Node, eventually, wait_for};
use crate::e2e::history::wait_for_incident;
use api::IncidentCause;
use events::{GroupDegraded, ResourceFailed, StandbyCheckFailed};

/// Listens on a TCP and a UDP port unless `/run/closed` exists.
const SERVER: &str = "while True:
    while os.path.exists('/run/closed'): time.sleep(0.05)
    with create_server(('', 8080)), socket(AF_INET, SOCK_DGRAM) as udp:
        udp.bind(('', 5300))
        while not os.path.exists('/run/closed'): time.sleep(0.05)
";

fn wait_for_alarm(node: Node<'_>, entry: &events::Entry, words: &str) {
    node.until(words, |status| {
        status.alarms.iter().any(|it| it.event == entry.id && it.text.contains(words))
    });
}

fn degradation(node: Node<'_>) -> Option<String> {
    node.try_group("web")?.degraded
}

/// Runs Python code, which keeps its sockets open, outside the cluster.
fn start_other_program(node: Node<'_>, name: &str, code: &str) -> lab::Daemon {
    let code = format!("import signal\nfrom socket import *\n{code}\nsignal.pause()");
    node.host().command("/usr/bin/python3").args(["-c", &code]).start_daemon(name).unwrap()
}

#[test]
#[ignore = "cargo xtask test"]
fn service_is_starting_or_degraded_without_its_listeners_and_its_standbys_need_them_too() {
    let cluster = formed!(3);
    let [n1, n2, n3] = start_app(&cluster, SERVER, "drill = \"off\"");
    let dual_stack =
        start_other_program(n2, "tcp", "s = create_server(('', 8080), family=AF_INET6, dualstack_ipv6=True)");
    start_other_program(n3, "udp", "s = socket(AF_INET, SOCK_DGRAM); s.bind(('127.0.0.1', 5300))");
    wait_for_alarm(n1, StandbyCheckFailed::ENTRY, "another program listens on TCP port 8080");
    wait_for_alarm(n1, StandbyCheckFailed::ENTRY, "another program listens on UDP port 5300");
    dual_stack.kill().unwrap();

    n2.sh("touch /run/closed");
    n1.ok("group move web --to n2");
    assert!(n1.group("web").is_starting());
    assert!(n1.ok("group list").contains("starting"));
    n2.sh("rm /run/closed");
    eventually("the service to listen", || !n1.group("web").is_starting());

    n2.sh("touch /run/closed");
    let reason = wait_for("the loss of the listeners", || degradation(n1));
    assert!(reason.contains("no longer listens on TCP port 8080"), "{reason}");
    n2.sh("rm /run/closed");
    eventually("the recovery", || degradation(n1).is_none());
    let incident = wait_for_incident(n1, IncidentCause::Failure);
    assert!(incident.reason.contains("no longer listens"), "{incident:?}");
    assert_eq!(n2.events_with_id(ResourceFailed::ENTRY.id), []);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn missing_listeners_outlast_a_publication_and_a_daemon_restart_until_the_group_is_taken_offline() {
    let cluster = formed!(3);
    let [n1, n2, _] = start_app(&cluster, SERVER, &format!("drill = \"off\"\nfiles = [\"{SETTINGS}\"]"));
    // The alarm shows that the listeners have been learned, on both nodes.
    let other = start_other_program(n2, "tcp", "s = create_server(('', 8080))");
    wait_for_alarm(n1, StandbyCheckFailed::ENTRY, "TCP port 8080");
    other.kill().unwrap();
    n1.write_file(SETTINGS, "");
    n1.ok("files publish web");
    eventually("the service to be starting", || n1.group("web").is_starting());
    n1.ok("maintenance on");
    n1.stop();
    n1.start();
    n1.until("the next daemon to miss the listeners", |status| {
        status.quorum.has && status.groups[0].is_starting()
    });
    n1.ok("maintenance off");
    eventually("the service to be starting still", || n2.group("web").is_starting());
    n1.ok("group offline web");
    n1.ok("group online web");
    n1.until("no alarm", |status| status.alarms.is_empty() && !status.groups[0].is_starting());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn server_at_its_connection_limit_is_healthy_and_one_that_accepts_nothing_hangs() {
    let cluster = formed!(3);
    // It serves one client at a time, and blocks forever after the first.
    let [n1, n2, n3] = start_app(&cluster, "", "drill = \"off\"");
    n1.write_file(SETTINGS, "s = create_server(('', 8080))\nwith s.accept()[0] as c: c.recv(1)");
    n1.ok("resource restart web/app");
    eventually("the listener", || n1.sh("ss -Hltn sport 8080").contains("8080"));
    let served = start_other_program(n2, "first", "c = create_connection(('10.99.0.1', 8080))");
    eventually("the first client", || n1.sh("ss -Htnp sport 8080").contains("users:"));
    start_other_program(n3, "second", "c = create_connection(('10.99.0.1', 8080))");
    // No state marks the absence of an alarm. A hang is reported after 30 s.
    for _ in 0..40 {
        assert_eq!(degradation(n2), None);
        std::thread::sleep(std::time::Duration::from_secs(1));
    }
    served.kill().unwrap();
    wait_for_alarm(n2, GroupDegraded::ENTRY, "it hangs: connections wait on TCP port 8080");
    assert_eq!(n1.events_with_id(ResourceFailed::ENTRY.id), []);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn hang_behind_a_socket_unit_is_found_and_its_full_queue_is_no_firewall() {
    let cluster = hosts!(3);
    let nodes @ [n1, n2, _] = cluster.all();
    let Some(()) = cluster.form_under_systemd(&nodes) else { return };
    for node in nodes {
        node.write_file(
            &format!("{}/app.service", lab::Init::UNITS),
            "[Service]\nExecStart=/bin/sleep 1000\n",
        );
        node.write_file(&format!("{}/app.socket", lab::Init::UNITS), "[Socket]\nListenStream=8080\n");
        node.write_file(
            "/opt/app/run",
            "import signal, socket\ns = socket.create_server(('', 8081), backlog=1)\nsignal.pause()",
        );
    }
    n1.sh("systemctl start app.socket && systemctl start app");
    let group = |name: &str, keys: &str| {
        format!(
            "[[group]]\nname = \"{name}\"\npreferred_owners = [\"n1\"]\ndrill = \"off\"\n[[group.resource]]\nname = \"app\"\n{keys}\n"
        )
    };
    let plain = group("plain", "type = \"process\"\ncommand = [\"/usr/bin/python3\", \"/opt/app/run\"]");
    n1.apply(&format!("[cluster]\nname = \"shop\"\n{}{plain}", group("web", "type = \"systemd:app\""))).ok();
    eventually("the listener", || n1.sh("ss -Hltn sport 8081").contains("8081"));
    let clients = "all = [socket() for _ in range(8)]\n\
                   for n, s in enumerate(all): s.setblocking(False); s.connect_ex(('10.99.0.1', 8080 + n % 2))";
    start_other_program(n2, "clients", clients);
    for port in [8080, 8081] {
        wait_for_alarm(n2, GroupDegraded::ENTRY, &format!("it hangs: connections wait on TCP port {port}"));
    }
    n1.run("drill plain");
    nodes.iter().for_each(|node| assert_eq!(node.events_with_id(events::OwnerBlocked::ENTRY.id), []));
}
