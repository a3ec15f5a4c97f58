//! Debian's services with their own units, from `adopt` through a move, a hang, a power cut, a boot and a stall.

// needs-packages: curl, nginx-light, procps
// needs-packages-full: bind9-dnsutils, busybox-static, haproxy, kea-dhcp4-server, mosquitto, mosquitto-clients, postfix, unbound

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::reconfiguration::{takeover_ms, wait_until_gated};
use crate::e2e::watchdog::signal;
use api::{ProtectionState, Status};
use lab::Init;

struct Service {
    /// The unit that the administrator names comes first.
    units: &'static [&'static str],
    /// Configures the service on each node.
    setup: &'static str,
    /// Succeeds on the client if the service serves it, at 10.99.0.100.
    client: &'static str,
    /// The parts of the group that `adopt` proposes.
    proposal: &'static [&'static str],
    /// The directories with state.
    state: &'static [&'static str],
}

const HTTP_CLIENT: &str = "curl -sf -m 2 --noproxy '*' http://10.99.0.100/";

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

pub(super) fn start_unit(node: Node<'_>, unit: &str) {
    node.sh(&format!("systemctl start {unit} || {{ systemctl status {unit}; cat /run/units.log; false; }}"));
}

fn is_protected_without_alarms(status: &Status) -> bool {
    let protection = status.groups.first().and_then(|group| group.protection.as_ref());
    let has_evidence =
        |it: &api::Protection| it.evidence.iter().all(|it| it.basis == api::EvidenceBasis::Drill);
    status.alarms.is_empty()
        && protection.is_some_and(|it| it.state == ProtectionState::Protected && has_evidence(it))
}

impl Service {
    /// Starts the service on n1, and applies what `adopt` prints. Returns `None` if the test is skipped.
    fn adopt<'c>(&self, test: &str, cluster: &'c Cluster) -> Option<[Node<'c>; 4]> {
        let [n1, n2, n3, client] = cluster.all();
        if !std::path::Path::new("/lib/systemd/system").join(self.units[0]).exists() {
            lab::skip(test, &format!("{} is not installed", self.units[0]));
            return None;
        }
        cluster.form_under_systemd(&[n1, n2, n3])?;
        for node in [n1, n2, n3] {
            node.sh(self.setup);
            install_units(node, self.units);
        }
        let adopt = format!("adopt {} --address 10.99.0.100/24 --name web", self.units[0]);
        n1.run(&adopt).refused(&["it is not running"]);
        start_unit(n1, self.units[0]);
        // A unit is active before its server has opened everything.
        let group = wait_for(&format!("a proposal with {:?}", self.proposal), || {
            let group = n1.ok(&adopt);
            self.proposal.iter().all(|part| group.contains(part)).then_some(group)
        });
        n1.apply(&(n1.ok("export") + &group)).ok();
        wait_until_group_on(n1, "web", "n1");
        n1.ok("files publish web");
        self.wait_until_served(client);
        eventually(&format!("the state {:?}", self.state), || {
            n1.group("web").resources.iter().flat_map(|it| &it.state_left_behind).eq(self.state)
        });
        Some([n1, n2, n3, client])
    }

    fn wait_until_served(&self, client: Node<'_>) {
        eventually("the client to be served", || client.try_sh(self.client).code == Some(0));
    }

    fn check_move(&self, [n1, _, _, client]: [Node<'_>; 4]) {
        n1.until("protection", is_protected_without_alarms);
        n1.ok("group move web --to n2");
        self.wait_until_served(client);
    }

    /// Continues after [`Self::check_move`].
    fn check_faults(&self, [n1, n2, n3, client]: [Node<'_>; 4]) {
        n2.sh("kill -STOP $(find /sys/fs/cgroup -path '*steadfast-web*' -name cgroup.procs | xargs cat)");
        // The health check connects, and so provides the waiting connection.
        let has_alarm =
            || n1.status().alarms.iter().any(|alarm| alarm.text.contains("it hangs")).then_some(());
        crate::e2e::cluster::wait_for_within(std::time::Duration::from_secs(120), "the hang", has_alarm);
        n2.host().kill().unwrap();
        let owner = wait_for("the takeover", || online_on(n1, "web").filter(|owner| owner != "n2"));
        self.wait_until_served(client);

        n2.complete_reboot();
        n1.until("protection after the boot", is_protected_without_alarms);
        wait_until_gated(n1);
        signal(if owner == "n1" { n1 } else { n3 }, "STOP", &["monitor", "run"]);
        wait_for("the takeover from the stalled node", || online_on(n2, "web").filter(|next| *next != owner));
        self.wait_until_served(client);
    }

    fn check_all(&self, test: &str) {
        let Some(cluster) = Cluster::prepare_or_skip(test, 4) else { return };
        let Some(nodes) = self.adopt(test, &cluster) else { return };
        self.check_move(nodes);
        self.check_faults(nodes);
    }
}

const NGINX: Service = Service {
    units: &["nginx.service"],
    setup: "true",
    client: HTTP_CLIENT,
    proposal: &["\"/etc/nginx\"]", "tcp = \"127.0.0.1:80\"", "[group.clones]"],
    state: &[],
};

const HAPROXY: Service = Service {
    units: &["haproxy.service"],
    setup:
        "printf 'frontend web\\n bind :80\\n http-request return status 200\\n' >> /etc/haproxy/haproxy.cfg
            sed -i '/stats socket/d' /etc/haproxy/haproxy.cfg",
    client: HTTP_CLIENT,
    proposal: &["files = [\"/etc/default/haproxy\", \"/etc/haproxy\"]", "tcp = \"127.0.0.1:80\""],
    state: &[],
};

const MOSQUITTO: Service = Service {
    units: &["mosquitto.service"],
    setup: "printf 'listener 1883\\nallow_anonymous true\\n' > /etc/mosquitto/conf.d/open.conf",
    client: "timeout 2 mosquitto_pub -h 10.99.0.100 -q 1 -t test -m hello",
    proposal: &["disposable = [\"/var/lib/mosquitto\"]", "tcp = \"127.0.0.1:1883\""],
    state: &["/var/lib/mosquitto"],
};

const UNBOUND: Service = Service {
    units: &["unbound.service"],
    setup: "printf 'server:\\n interface: 0.0.0.0\\n interface-automatic: yes\\n access-control: 10.99.0.0/24 allow\\n \
            local-data: \"shop.test. A 10.99.0.7\"\\n' > /etc/unbound/unbound.conf.d/open.conf
            rm /etc/unbound/unbound.conf.d/root-auto-trust-anchor-file.conf",
    client: "dig +short +time=1 +tries=1 @10.99.0.100 shop.test | grep -x 10.99.0.7",
    proposal: &["\"/etc/unbound\"", "tcp = \"127.0.0.1:53\""],
    state: &["/var/lib/unbound"],
};

/// The link is what Postfix's generator creates.
const POSTFIX: Service = Service {
    units: &["postfix.service", "postfix@.service"],
    setup: "postconf -e inet_interfaces=all myhostname=mail.test smtpd_peername_lookup=no
            mkdir /etc/systemd/lab/postfix.service.wants
            ln -s ../postfix@.service /etc/systemd/lab/postfix.service.wants/postfix@-.service",
    client: "curl -s -m 2 --noproxy '*' -X NOOP smtp://10.99.0.100/ | grep ^250",
    proposal: &[
        "type = \"systemd:postfix@-.service\"",
        "files = [\"/etc/postfix\"]",
        "tcp = \"127.0.0.1:25\"",
    ],
    state: &["/var/lib/postfix", "/var/spool/postfix"],
};

const KEA: Service = Service {
    units: &["kea-dhcp4-server.service"],
    setup: r#"echo '{"Dhcp4": {"interfaces-config": {"interfaces": ["*"]}, "lease-database": {"type": "memfile"},
              "subnet4": [{"id": 1, "subnet": "10.99.0.0/24", "pools": [{"pool": "10.99.0.150-10.99.0.160"}]}]}}' \
              > /etc/kea/kea-dhcp4.conf"#,
    client: "busybox udhcpc -i eth0 -f -q -n -t 2 -T 1 -s /bin/true",
    proposal: &["It has a packet socket", "files = [\"/etc/kea\"]", "disposable = [\"/var/lib/kea\"]"],
    state: &["/var/lib/kea"],
};

#[test]
#[ignore = "cargo xtask test"]
fn nginx_is_adopted_without_a_restart_and_moves() {
    let cluster = hosts!(4);
    let Some(nodes) = NGINX.adopt(test_name!(), &cluster) else { return };
    assert!(nodes[0].sh("systemctl show -P ControlGroup nginx").contains("system.slice"));
    for (arguments, words) in [
        ("none --address 10.99.0.100/24", "there is no unit of that name"),
        ("basic.target --address 10.99.0.100/24", "it is not a service"),
        ("nginx --address 10.99.0.100", "prefix length"),
        ("nginx --address 10.99.0.100/24 --name a/b", "--name"),
    ] {
        let refused = nodes[0].run(&format!("adopt {arguments}"));
        assert!(refused.code != Some(0) && refused.stderr.contains(words), "{}", refused.stderr);
    }
    NGINX.check_move(nodes);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn nginx_survives_the_faults() {
    NGINX.check_all(test_name!());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn haproxy_survives_the_faults() {
    HAPROXY.check_all(test_name!());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn mosquitto_survives_the_faults() {
    MOSQUITTO.check_all(test_name!());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn unbound_survives_the_faults() {
    UNBOUND.check_all(test_name!());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn postfix_survives_the_faults() {
    POSTFIX.check_all(test_name!());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn wrapper_unit_is_degraded_until_its_instance_is_configured() {
    let cluster = hosts!(4);
    let Some([n1, _, _, client]) = POSTFIX.adopt(test_name!(), &cluster) else { return };
    let file = n1.ok("export");
    let (without_check, _) = file.rsplit_once("[[group.resource]]").unwrap();
    n1.apply(&without_check.replace("systemd:postfix@-.service", "systemd:postfix")).ok();
    let reason = wait_for("the degradation", || n1.try_group("web")?.degraded);
    assert!(reason.contains("use `type = \"systemd:postfix@-.service\"`"), "{reason}");
    n1.apply(&file).ok();
    n1.until("protection", is_protected_without_alarms);
    POSTFIX.wait_until_served(client);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn kea_is_not_taken_over_from_a_stalled_node_that_still_serves() {
    let cluster = hosts!(4);
    let Some([n1, n2, n3, client]) = KEA.adopt(test_name!(), &cluster) else { return };
    n1.ok("group move web --to n2");
    KEA.wait_until_served(client);
    wait_for("the packet socket", || n1.try_group("web")?.takeover.filter(|it| it.contains("packet socket")));
    assert_eq!(takeover_ms(n1), None);
    signal(n2, "STOP", &["monitor", "run"]);
    n1.until("the takeover to wait", |status| {
        status.alarms.iter().any(|alarm| alarm.event == events::TakeoverNotSafe::ENTRY.id)
    });
    KEA.wait_until_served(client);
    for standby in [n1, n3] {
        assert_eq!(standby.try_sh("pgrep -x kea-dhcp4").code, Some(1));
    }
    n2.host().kill().unwrap();
    n1.ok("node confirm-down n2 ");
    wait_for("the takeover", || online_on(n1, "web").filter(|owner| owner != "n2"));
    KEA.wait_until_served(client);
}
