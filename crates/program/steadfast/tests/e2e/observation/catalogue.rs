//! The recipes of the manual: Debian's services with their own units, from `adopt` through a move, a hang, a power cut, a
//! boot and a stall.

// needs-packages: curl, haproxy, nginx-light, procps, python3
// needs-packages-full: bind9-dnsutils, dnsmasq, mosquitto, mosquitto-clients, unbound
// needs-packages-full: apache2, bind9, busybox-static, conntrackd, gunicorn, kea-dhcp4-server, mariadb-server, memcached
// needs-packages-full: nftables, openssl, openvpn, pgbouncer, php-fpm, postfix, postgresql, python3-psycopg2, redis-server
// needs-packages-full: resource-agents, rsyslog, samba, smbclient, squid, tomcat10

mod recipe;

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for, wait_for_within};
use crate::e2e::failover::online_on;
use crate::e2e::reconfiguration::{takeover_ms, wait_until_gated};
use crate::e2e::watchdog::signal;
use api::{EvidenceBasis, ProtectionState, Status};
use lab::Init;
use recipe::Recipe;
use std::time::Duration;

const HOSTS_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/observation/catalogue/hosts.sh");

/// For the waits that include a drill, a hang or the start of a large server.
const SLOW_TIMEOUT: Duration = Duration::from_secs(180);

/// The groups of a recipe. The group `web` always has the virtual IP.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    /// `web` also has the service, and the standbys pass their drills.
    Drilled,
    /// The same, but the service needs a backend.
    Compared,
    /// The same as `Drilled`, but the gate does not cover the service.
    Ungated,
    /// The service is the clone `server`.
    Clone,
    /// It is that clone, and has a primary.
    Primary,
    /// The same, and only its agent chooses the next primary.
    ElectedPrimary,
}

impl Layout {
    fn has_primary(self) -> bool {
        matches!(self, Self::Primary | Self::ElectedPrimary)
    }
}

struct Service {
    heading: &'static str,
    /// The packaged units.
    units: &'static [&'static str],
    layout: Layout,
    /// The parts of the group that `adopt` proposes.
    proposal: &'static [&'static str],
    /// The directories with state.
    state: &'static [&'static str],
}

/// The hosts load no units of the machine, and have neither `/dev/log` nor a journal.
pub(super) fn install_units(node: Node<'_>, units: &[&str]) {
    for unit in units {
        let text = node.sh(&format!("grep -v BindReadOnlyPaths /lib/systemd/system/{unit}"));
        node.write_file(
            &format!("{}/{unit}", Init::UNITS),
            text + "[Service]\nStandardOutput=append:/run/units.log\n",
        );
    }
    node.sh("systemctl daemon-reload");
}

pub(super) fn run_or_show_log(node: Node<'_>, script: &str) {
    let output = node.try_sh(&format!("set -e\n{script}"));
    let log = || node.try_sh("systemctl status --failed; tail -n 40 /run/units.log").stdout;
    assert_eq!(output.code, Some(0), "{script}\n{}\n{}", output.stderr, log());
}

/// A service on three nodes, and its client.
struct Deployment<'c> {
    service: &'static Service,
    recipe: Recipe,
    nodes: [Node<'c>; 3],
    client: Node<'c>,
}

impl<'c> Deployment<'c> {
    /// Follows the recipe. Returns `None` if the test is skipped.
    fn install(service: &'static Service, test: &str, cluster: &'c Cluster) -> Option<Self> {
        let ([n1, n2, n3, client], recipe) = (cluster.all(), Recipe::read(service.heading));
        let has_units =
            service.units.iter().all(|it| std::path::Path::new("/lib/systemd/system").join(it).exists());
        if !has_units
            || client.try_sh(&format!("dpkg --status {}", recipe.packages.join(" "))).code != Some(0)
        {
            lab::skip(test, &format!("Debian 12's {} is not installed", recipe.packages.join(" or ")));
            return None;
        }
        cluster.form_under_systemd(&[n1, n2, n3])?;
        let it = Self { service, recipe, nodes: [n1, n2, n3], client };
        it.run_stage(client, "backend");
        for node in it.nodes {
            ["boot", "prepare"].into_iter().for_each(|stage| it.run_stage(node, stage));
            install_units(node, service.units);
            run_or_show_log(node, &it.recipe.each_node);
        }
        run_or_show_log(n1, &it.recipe.first_node);
        it.run_stage(n1, "share");
        let groups = it
            .recipe
            .adopt
            .as_ref()
            .map_or_else(|| it.recipe.groups.clone(), |adopt| it.propose_group(adopt));
        n1.apply(&(n1.ok("export") + &groups)).ok();
        it.wait_for_owner(n1, "");
        if groups.contains("\nfiles = ") {
            n1.ok("files publish web");
        }
        it.run_stage(client, "connect");
        it.wait_until_served();
        Some(it)
    }

    /// A unit is active before its server has opened everything.
    fn propose_group(&self, adopt: &str) -> String {
        let mut group = String::new();
        let deadline = std::time::Instant::now() + SLOW_TIMEOUT;
        while !self.service.proposal.iter().all(|part| group.contains(part)) {
            assert!(std::time::Instant::now() < deadline, "expected {:?} in {group}", self.service.proposal);
            std::thread::sleep(Duration::from_millis(200));
            group = self.nodes[0].ok(adopt);
        }
        group
    }

    fn stage_command(&self, stage: &str) -> String {
        format!("sh '{HOSTS_SCRIPT}' {stage} '{}'", self.service.heading)
    }

    fn run_stage(&self, node: Node<'_>, stage: &str) {
        run_or_show_log(node, &self.stage_command(stage));
    }

    fn wait_until_served(&self) {
        let request = format!(
            "set -e; unset http_proxy no_proxy NO_PROXY\n{}{}",
            self.recipe.client,
            self.stage_command("served")
        );
        wait_for_within(SLOW_TIMEOUT, "the client to be served", || {
            self.client.try_sh(&request).code.filter(|it| *it == 0)
        });
    }

    /// The status does not show a service's own replication. A takeover could hide a standby that receives nothing.
    fn wait_until_copied(&self, owner: Node<'_>) {
        self.run_stage(self.client, "change");
        for standby in self.nodes.into_iter().filter(|node| node.name() != owner.name()) {
            eventually(&format!("{} to receive the state", standby.name()), || {
                standby.try_sh(&self.stage_command("copied")).code == Some(0)
            });
        }
    }

    /// Waits until the virtual IP is on another node than `previous`, and returns that node.
    fn wait_for_owner(&self, observer: Node<'_>, previous: &str) -> Node<'c> {
        let name = wait_for_within(SLOW_TIMEOUT, "an owner", || {
            online_on(observer, "web").filter(|it| it != previous)
        });
        self.nodes.into_iter().find(|node| node.name() == name).unwrap()
    }

    fn other_than(&self, node: Node<'_>) -> Node<'c> {
        self.nodes.into_iter().find(|other| other.name() != node.name()).unwrap()
    }

    fn is_settled(&self, status: &Status) -> bool {
        let has_evidence = |evidence: &api::Evidence| match self.service.layout {
            _ if !evidence.notes.is_empty() => false,
            Layout::Drilled | Layout::Ungated => evidence.basis == EvidenceBasis::Drill,
            Layout::Compared => evidence.drill_age_ms.is_some(),
            Layout::Clone | Layout::Primary | Layout::ElectedPrimary => true,
        };
        let expected = if self.service.layout == Layout::Ungated {
            ProtectionState::ByDesign
        } else {
            ProtectionState::Protected
        };
        let is_protected = |group: &api::GroupStatus| {
            let protection =
                group.protection.as_ref().filter(|_| group.degraded.is_none() && !group.is_starting());
            protection.is_some_and(|it| it.state == expected && it.evidence.iter().all(has_evidence))
        };
        status.alarms.is_empty() && status.groups.iter().all(is_protected)
    }

    fn wait_until_settled(&self) {
        wait_for_within(SLOW_TIMEOUT, "protection", || {
            self.nodes[0].try_status().filter(|it| self.is_settled(it))
        });
        for event in [events::DrillFailed::ENTRY, events::StandbyCheckFailed::ENTRY] {
            self.nodes.iter().for_each(|node| assert_eq!(node.events_with_id(event.id), [], "a false alarm"));
        }
    }

    /// Follows the remedy that `status` prints for the state.
    fn accept_state(&self) {
        let n1 = self.nodes[0];
        let list_state =
            || Vec::from_iter(n1.group("web").resources.into_iter().flat_map(|it| it.state_left_behind));
        eventually(&format!("the state {:?}", self.service.state), || list_state() == self.service.state);
        let Some(note) = n1.group("web").describe_state_left_behind() else { return };
        let key = note.rsplit('`').nth(1).unwrap();
        n1.apply(&n1.ok("export").replace("\n[[group]]\n", &format!("\n[[group]]\n{key}\n"))).ok();
        eventually("the remedy to work", || list_state().is_empty());
    }

    /// Returns the new owner.
    fn check_move(&self) -> Node<'c> {
        self.wait_until_settled();
        let owner = self.wait_for_owner(self.nodes[0], "");
        owner.ok(&match self.service.layout {
            Layout::ElectedPrimary => format!("node drain {}", owner.name()),
            Layout::Primary => format!("group move server --to {}", self.other_than(owner).name()),
            _ => format!("group move web --to {}", self.other_than(owner).name()),
        });
        let next = self.wait_for_owner(owner, owner.name());
        if self.service.layout == Layout::ElectedPrimary {
            owner.ok(&format!("node resume {}", owner.name()));
        }
        self.wait_until_served();
        next
    }

    /// Returns the owner afterwards. An agent's check notices the hang, and the cluster then recovers the instance.
    fn check_hang(&self, owner: Node<'c>) -> Node<'c> {
        let group = if self.recipe.adopt.is_none() { "server" } else { "web" };
        let pids = format!(
            "find /sys/fs/cgroup -name cgroup.procs \\( -path '*[/-]{group}*' -o -path '*/rsyslog*' \\) -exec cat {{}} +"
        );
        // The processes of an agent's check may exit meanwhile.
        owner.try_sh(&format!("kill -STOP $({pids})"));
        let observer = self.other_than(owner);
        if self.service.layout.has_primary() {
            wait_for_within(SLOW_TIMEOUT, "the failure", || {
                owner.events_with_id(events::ResourceFailed::ENTRY.id).pop()
            });
            self.wait_until_served();
            self.wait_until_settled();
            return self.wait_for_owner(observer, "");
        }
        self.run_stage(self.client, "request");
        let find_alarm =
            || observer.status().alarms.into_iter().find(|alarm| alarm.text.contains("it hangs"));
        wait_for_within(SLOW_TIMEOUT, "the hang", find_alarm);
        owner
    }

    /// Returns the new owner. Without the gate, the takeover waits for the remedy that `status` names.
    fn check_takeover(&self, owner: Node<'c>) -> Node<'c> {
        let observer = self.other_than(owner);
        if self.service.layout == Layout::Ungated {
            let remedy = format!("node confirm-down {}", owner.name());
            observer.until("the takeover to wait", |status| {
                !status.alarms.is_empty() && status.groups[0].reason.contains(&remedy)
            });
            assert_eq!(observer.try_sh("pgrep -x kea-dhcp4").code, Some(1));
            owner.host().kill().unwrap();
            observer.ok(&remedy);
        }
        let next = self.wait_for_owner(observer, owner.name());
        self.wait_until_served();
        next
    }

    fn check_faults(&self) {
        self.accept_state();
        let owner = self.check_move();
        self.wait_until_settled();
        self.wait_until_copied(owner);
        let lost = self.check_hang(owner);
        self.wait_until_copied(lost);
        lost.host().kill().unwrap();
        self.check_takeover(lost);

        lost.complete_reboot();
        self.run_stage(lost, "boot");
        self.wait_until_settled();
        let owner = self.wait_for_owner(lost, "");
        match self.service.layout {
            Layout::Ungated => assert_eq!(takeover_ms(lost), None),
            _ => wait_until_gated(lost),
        }
        self.wait_until_copied(owner);
        signal(owner, "STOP", &["monitor", "run"]);
        self.check_takeover(owner);
    }
}

const fn drilled(
    heading: &'static str,
    units: &'static [&'static str],
    proposal: &'static [&'static str],
) -> Service {
    Service { heading, units, layout: Layout::Drilled, proposal, state: &[] }
}

const NGINX: Service =
    drilled("nginx", &["nginx.service"], &["\"/etc/nginx\"]", "tcp = \"127.0.0.1:80\"", "[group.clones]"]);

const HAPROXY: Service = drilled(
    "HAProxy",
    &["haproxy.service"],
    &["[\"/etc/default/haproxy\", \"/etc/haproxy\"]", "127.0.0.1:80"],
);

const APACHE: Service = drilled(
    "Apache with PHP-FPM",
    &["php8.2-fpm.service", "apache2.service"],
    &["\"/etc/apache2\"", "\"/etc/php\"", "127.0.0.1:80"],
);

const TOMCAT: Service = Service {
    state: &["/var/lib/tomcat10"],
    ..drilled("Tomcat", &["tomcat10.service"], &["\"/etc/tomcat10\"", "127.0.0.1:8080"])
};

const SQUID: Service = Service {
    state: &["/var/spool/squid"],
    ..drilled("Squid", &["squid.service"], &["\"/etc/squid\"", "127.0.0.1:3128"])
};

const UNBOUND: Service = Service {
    state: &["/var/lib/unbound"],
    ..drilled("Unbound", &["unbound.service"], &["\"/etc/unbound\"", "127.0.0.1:53"])
};

const BIND: Service = drilled("BIND", &["named.service"], &["\"/etc/bind\"", "127.0.0.1:53"]);

const DNSMASQ: Service = drilled("dnsmasq", &["dnsmasq.service"], &["\"/etc/dnsmasq.d\"", "127.0.0.1:53"]);

const KEA: Service = Service {
    layout: Layout::Ungated,
    state: &["/var/lib/kea"],
    ..drilled("Kea", &["kea-dhcp4-server.service"], &["It has a packet socket", "files = [\"/etc/kea\"]"])
};

const POSTFIX: Service = Service {
    state: &["/var/lib/postfix", "/var/spool/postfix"],
    ..drilled(
        "Postfix",
        &["postfix.service", "postfix@.service"],
        &["type = \"systemd:postfix@-.service\"", "files = [\"/etc/postfix\"]", "127.0.0.1:25"],
    )
};

const MOSQUITTO: Service = Service {
    state: &["/var/lib/mosquitto"],
    ..drilled(
        "Mosquitto",
        &["mosquitto.service"],
        &["disposable = [\"/var/lib/mosquitto\"]", "127.0.0.1:1883"],
    )
};

const SAMBA: Service = Service {
    state: &["/var/lib/samba"],
    ..drilled("Samba", &["smbd.service"], &["\"/etc/samba\"", "tcp = "])
};

const MEMCACHED: Service =
    drilled("Memcached", &["memcached.service"], &["\"/etc/memcached.conf\"", "127.0.0.1:11211"]);

const OPENVPN: Service =
    drilled("OpenVPN", &["openvpn-server@.service"], &["\"/etc/openvpn\"", "no TCP port"]);

const PGBOUNCER: Service =
    drilled("PgBouncer", &["pgbouncer.service"], &["\"/etc/pgbouncer\"", "127.0.0.1:6432"]);

const SHOP: Service = Service {
    layout: Layout::Compared,
    ..drilled("An application with a database", &[], &["127.0.0.1:8080"])
};

const COUNTER: Service =
    drilled("An application with a local Redis", &["redis-server.service"], &["127.0.0.1:8080"]);

const RSYSLOG: Service = Service { layout: Layout::Clone, ..drilled("rsyslog", &["rsyslog.service"], &[]) };

const MARIADB: Service =
    Service { layout: Layout::ElectedPrimary, ..drilled("MariaDB", &["mariadb.service"], &[]) };

const FIREWALL: Service = Service { layout: Layout::Primary, ..drilled("A NAT firewall", &[], &[]) };

fn check_recipe(test: &str, service: &'static Service) {
    let Some(cluster) = Cluster::prepare_or_skip(test, 4) else { return };
    Deployment::install(service, test, &cluster).inspect(Deployment::check_faults);
}

#[test]
fn every_recipe_is_tested() {
    let tested = [
        NGINX, HAPROXY, APACHE, TOMCAT, SQUID, UNBOUND, BIND, DNSMASQ, KEA, POSTFIX, MOSQUITTO, SAMBA,
        MEMCACHED, OPENVPN, PGBOUNCER, SHOP, COUNTER, RSYSLOG, MARIADB, FIREWALL,
    ];
    assert_eq!(recipe::list_headings(), tested.map(|service| service.heading));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn nginx_survives_the_faults() {
    check_recipe(test_name!(), &NGINX);
}

/// The other recipes take the same steps in the third tier.
#[test]
#[ignore = "cargo xtask test"]
fn haproxy_survives_the_faults() {
    check_recipe(test_name!(), &HAPROXY);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn apache_survives_the_faults() {
    check_recipe(test_name!(), &APACHE);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn tomcat_survives_the_faults() {
    check_recipe(test_name!(), &TOMCAT);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn squid_survives_the_faults() {
    check_recipe(test_name!(), &SQUID);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn unbound_survives_the_faults() {
    check_recipe(test_name!(), &UNBOUND);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn bind_survives_the_faults() {
    check_recipe(test_name!(), &BIND);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn dnsmasq_survives_the_faults() {
    check_recipe(test_name!(), &DNSMASQ);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn kea_survives_the_faults() {
    check_recipe(test_name!(), &KEA);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn postfix_survives_the_faults() {
    check_recipe(test_name!(), &POSTFIX);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn mosquitto_survives_the_faults() {
    check_recipe(test_name!(), &MOSQUITTO);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn samba_survives_the_faults() {
    check_recipe(test_name!(), &SAMBA);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn memcached_survives_the_faults() {
    check_recipe(test_name!(), &MEMCACHED);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn openvpn_survives_the_faults() {
    check_recipe(test_name!(), &OPENVPN);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn pgbouncer_survives_the_faults() {
    check_recipe(test_name!(), &PGBOUNCER);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn application_with_a_database_survives_the_faults() {
    check_recipe(test_name!(), &SHOP);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn application_with_a_local_redis_survives_the_faults() {
    check_recipe(test_name!(), &COUNTER);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn rsyslog_survives_the_faults() {
    check_recipe(test_name!(), &RSYSLOG);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn mariadb_survives_the_faults() {
    check_recipe(test_name!(), &MARIADB);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn nat_firewall_keeps_its_connections_through_the_faults() {
    check_recipe(test_name!(), &FIREWALL);
}

#[test]
#[ignore = "cargo xtask test"]
fn adoption_restarts_nothing_and_refuses_bad_input() {
    let cluster = hosts!(4);
    let Some(Deployment { nodes: [n1, n2, _], .. }) = Deployment::install(&NGINX, test_name!(), &cluster)
    else {
        return;
    };
    assert!(n1.sh("systemctl show -P ControlGroup nginx").contains("system.slice"));
    n1.sh(&format!("rm -r {}/nginx.service.d; systemctl daemon-reload", Init::UNITS));
    n1.ok("resource restart web/nginx");
    eventually("the start to restore the drop-in", || {
        n1.sh("systemctl show -P ControlGroup nginx").contains("steadfast")
    });
    n2.run("adopt nginx --address 10.99.0.100/24").refused(&["it is not running"]);
    for (arguments, words) in [
        ("none --address 10.99.0.100/24", "there is no unit of that name"),
        ("basic.target --address 10.99.0.100/24", "it is not a service"),
        ("nginx --address 10.99.0.100", "prefix length"),
        ("nginx --address 10.99.0.255/24", "broadcast address"),
        ("nginx --address 10.98.0.100/24", "no interface of this node has an address in that network"),
        ("nginx --address 10.99.0.100/24 --name a/b", "--name"),
    ] {
        let refused = n1.run(&format!("adopt {arguments}"));
        assert!(refused.code != Some(0) && refused.stderr.contains(words), "{}", refused.stderr);
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn wrapper_unit_is_degraded_until_its_instance_is_configured() {
    let cluster = hosts!(4);
    let Some(postfix) = Deployment::install(&POSTFIX, test_name!(), &cluster) else { return };
    let n1 = postfix.nodes[0];
    let file = n1.ok("export");
    let (without_check, _) = file.rsplit_once("[[group.resource]]").unwrap();
    n1.apply(&without_check.replace("systemd:postfix@-.service", "systemd:postfix")).ok();
    let reason = wait_for("the degradation", || n1.try_group("web")?.degraded);
    assert!(reason.contains("use `type = \"systemd:postfix@-.service\"`"), "{reason}");
    n1.apply(&file).ok();
    n1.until("protection", |status| postfix.is_settled(status));
    postfix.wait_until_served();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn conntrackd_recovers_from_an_outage_of_the_switch_and_is_removed_without_an_alarm() {
    let cluster = hosts!(4);
    let Some(firewall) = Deployment::install(&FIREWALL, test_name!(), &cluster) else { return };
    let [n1, ..] = firewall.nodes;
    firewall.wait_until_settled();
    firewall.nodes.iter().for_each(|node| drop(node.sh("ip link set eth0 down; ip link set eth1 down")));
    eventually("the servers to end", || {
        firewall.nodes.iter().all(|node| node.try_sh("pgrep -x conntrackd").code == Some(1))
    });
    firewall.nodes.iter().for_each(|node| drop(node.sh("ip link set eth0 up; ip link set eth1 up")));
    firewall.wait_for_owner(n1, "");
    n1.until("protection", |status| firewall.is_settled(status));
    n1.apply(n1.ok("export").split("[[group]]").next().unwrap()).ok();
    eventually("the servers to stop", || {
        firewall.nodes.iter().all(|node| node.try_sh("pgrep -x conntrackd").code == Some(1))
    });
    n1.until("no alarm", |status| status.alarms.is_empty() && status.groups.is_empty());
    // A demotion removes this file. Without one, the agent's `stop` loops until it is killed at its timeout.
    for node in firewall.nodes {
        assert_eq!(node.try_sh("ls /run/resource-agents/conntrackd.*.master").stdout, "", "{}", node.name());
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn many_services_are_adopted_at_once_although_a_reload_of_systemd_is_slow() {
    let cluster = hosts!(3);
    let nodes @ [n1, ..] = cluster.all::<3>();
    let Some(()) = cluster.form_under_systemd(&nodes) else { return };
    let units = Vec::from_iter((0..20).map(|number| format!("app{number}")));
    for node in nodes {
        let write = |unit| {
            node.write_file(
                &format!("{}/{unit}.service", Init::UNITS),
                "[Service]\nExecStart=/bin/sleep 1000\n",
            );
        };
        units.iter().for_each(write);
    }
    n1.sh(&format!("systemctl start {}; mkdir -p /run/systemd/system-generators", units.join(" ")));
    n1.write_script("/run/systemd/system-generators/slow", "#!/bin/sh\nsleep 3\n");
    let list_pids = || n1.sh(&format!("systemctl show -P MainPID {}", units.join(" ")));
    let (before, mut file) = (list_pids(), n1.ok("export"));
    for (number, unit) in (100..).zip(&units) {
        file += &n1.ok(&format!("adopt {unit} --address 10.99.0.{number}/24"));
    }
    n1.apply(&file).ok();
    n1.until("all groups", |status| {
        status.groups.iter().filter(|it| it.state.as_str() == "online").count() == units.len()
    });
    assert_eq!(list_pids(), before);
}
