//! Real services with their distribution's units, each with one defect on the standby. Wherever the real failover fails,
//! the status was not green.

// needs-packages-full: apache2, bind9, busybox-static, containernetworking-plugins, crun, haproxy, iptables, podman, nginx-light, python3, redis-server, resource-agents

use super::{drill, has_evidence, protection};
use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::{online_on, wait_until_group_on};
use api::{DrillVerdict, EvidenceBasis, ProtectionState};

struct Service {
    /// The keys of the resource, besides its name.
    resource: &'static str,
    /// The distribution's unit, if the resource is one.
    unit: Option<&'static str>,
    program: &'static str,
    /// The beginning of the name of a library that the program needs.
    library: &'static str,
    config: (&'static str, &'static str),
    user: &'static str,
    /// The directory in which it writes.
    dir: &'static str,
}

/// Every service listens on port 8080, and where it can, with this certificate on port 8443.
const CERTIFICATE: &str = "mkdir -p /etc/tls; cd /etc/tls
    for name in key other; do openssl ecparam -name prime256v1 -genkey -noout -out $name.pem; done
    openssl req -x509 -key key.pem -subj /CN=shop -out cert.pem; ln -s key.pem cert.pem.key; chmod 644 *";

const IMAGE: &str = "mkdir /root/image; cd /root/image; cp /bin/busybox .
    printf 'FROM scratch\\nCOPY busybox /\\n' | podman build --timestamp 0 -t localhost/app:1 -f - .";

/// Each defect with its repair. `hide` moves a file away and puts a copy in its place, and `back` undoes that.
const DEFECTS: [(&str, &str, &str); 13] = [
    ("missing program", "hide $program; rm $program", "back $program"),
    ("program not executable", "hide $program; chmod a-x $program", "back $program"),
    ("missing library", "hide $library; rm $library", "back $library"),
    ("library without the symbols", "hide $library; cp /lib/*/libutil.so.1 $library", "back $library"),
    ("typo in the configuration", "hide $config; echo 'lisen 80;' >> $config", "back $config"),
    ("missing configuration", "hide $config; rm $config", "back $config"),
    ("missing certificate", "hide /etc/tls/cert.pem; rm /etc/tls/cert.pem", "back /etc/tls/cert.pem"),
    (
        "key of another certificate",
        "hide /etc/tls/key.pem; cp /etc/tls/other.pem /etc/tls/key.pem",
        "back /etc/tls/key.pem",
    ),
    ("missing user", "hide /etc/passwd; sed -i \"/^$user:/d\" /etc/passwd", "back /etc/passwd"),
    ("missing directory", "mv $dir $dir.saved", "rm -rf $dir; mv $dir.saved $dir"),
    ("full disk", "mount -t tmpfs -o size=4k,nr_inodes=1,uid=$user tmpfs $dir", "umount -l $dir"),
    (
        "port in use",
        "systemd-run -q -u squatter python3 -m http.server 8080; until ss -Hltn sport 8080 | grep -q .; do sleep 0.1; done",
        "systemctl stop squatter",
    ),
    ("start that hangs", "hide $program; printf '#!/bin/sh\\nexec sleep 600\\n' > $program", "back $program"),
];

impl Service {
    fn run(&self, node: Node<'_>, script: &str) {
        let Self { program, library, config: (config, _), user, dir, .. } = self;
        node.sh(&format!(
            "hide() {{ mv $1 $1.saved; cp -a $1.saved $1; }}; back() {{ mv -f $1.saved $1; }}
             program=$(readlink -f {program}) config={config} user={user} dir={dir}
             test -e /root/library || readlink -f $(ls /lib/*/{library}* | head -n 1) > /root/library
             library=$(cat /root/library)
             {script}"
        ));
    }

    fn install(&self, node: Node<'_>) {
        node.sh(CERTIFICATE);
        node.write_file(self.config.0, self.config.1);
        self.run(node, "mkdir -p $dir; chown $user $dir");
        if self.resource.contains("container") {
            node.sh(IMAGE);
        }
        if let Some(unit) = self.unit {
            // The hosts have no /dev/log.
            let units = lab::Init::UNITS;
            node.sh(&format!(
                "grep -v /dev/log /lib/systemd/system/{unit} > {units}/{unit}; systemctl daemon-reload"
            ));
        }
    }

    fn configuration(&self) -> String {
        let is_container = self.resource.contains("container");
        let timeouts = if is_container { ("15s", "10s") } else { ("6s", "4s") };
        let policy = format!(
            "on_fail = \"failover\"\nonline_within = {:?}\noffline_within = {:?}",
            timeouts.0, timeouts.1
        );
        format!(
            "[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\npreferred_owners = [\"n1\"]\n\
             [[group.resource]]\nname = \"app\"\nexclusive = \"gate\"\n{policy}\n{}\n\
             [[group.resource]]\nname = \"check\"\ntype = \"health-check\"\ndepends_on = [\"app\"]\n{policy}\n\
             exclusive = \"none\"\ntcp = \"127.0.0.1:8080\"\n",
            self.resource
        )
    }
}

/// Returns whether the group came online on n2, and brings it back to n1. An agent may need the repair to stop there.
fn try_failover(n1: Node<'_>, repair: impl FnOnce()) -> bool {
    let failures = |node: Node<'_>| node.events_with_id(events::ResourceFailed::ENTRY.id).len();
    let before = failures(n1);
    n1.run("group move web --to n2");
    let is_online = online_on(n1, "web").as_deref() == Some("n2") && failures(n1) == before;
    repair();
    eventually("the group to return", || {
        n1.run("resource clear web/app");
        n1.run("resource clear web/check");
        n1.run("group move web --to n1");
        online_on(n1, "web").as_deref() == Some("n1")
    });
    is_online
}

/// Updates one node after the other, with a package that replaces the service's library and takes its time. In between,
/// the service could not start.
fn update_packages(nodes: [Node<'_>; 2], service: &Service) {
    let update = "mkdir -p /root/p/DEBIAN /root/p$(dirname $library); cd /root/p; cp -a $library .$library
        printf 'Package: update\\nVersion: 2\\nArchitecture: all\\nMaintainer: none\\nDescription: none\\n' > DEBIAN/control
        printf '#!/bin/sh\\nmv %s /root/away; sleep 14; mv /root/away %s\\n' $away $away > DEBIAN/postinst
        chmod 755 DEBIAN/postinst; dpkg-deb --build . ../update.deb; dpkg --force-overwrite -i ../update.deb";
    // The agent's health check reads the configuration file, so without it the running service would fail too.
    let away = if service.resource.contains("ocf:") { "/etc/tls/key.pem" } else { service.config.0 };
    for node in nodes.into_iter().rev() {
        drill(nodes[0]);
        service.run(node, &format!("away={away}\n{update}"));
        nodes[0].until("a drill after the update", |status| {
            status.alarms.is_empty() && has_evidence(status, ProtectionState::Protected, EvidenceBasis::Drill)
        });
    }
    for event in [events::DrillFailed::ENTRY, events::StandbyCheckFailed::ENTRY] {
        let raised = nodes[1].events_with_id(event.id);
        assert!(raised.is_empty(), "{raised:#?}");
    }
}

#[allow(clippy::print_stderr, reason = "the output lists the result of each defect")]
fn cross_with_defects(test: &str, service: &Service) {
    let Some(cluster) = crate::e2e::cluster::Cluster::prepare_or_skip(test, 3) else { return };
    let [n1, n2, witness] = cluster.all();
    let Some(()) = cluster.form_under_systemd(&[n1, n2]) else { return };
    witness.start_witness();
    witness.join_with(n1, &n1.token("--witness")).ok();
    [n1, n2].into_iter().for_each(|node| service.install(node));
    n1.apply(&service.configuration()).ok();
    wait_until_group_on(n1, "web", "n1");
    assert!(try_failover(n1, || ()), "the intact service fails over");
    update_packages([n1, n2], service);
    let (mut missed, mut failed) = (Vec::new(), 0);
    for (name, defect, repair) in DEFECTS {
        let intact = drill(n1);
        assert_eq!(intact.verdict, DrillVerdict::Passed, "before {name}: {intact:#?}");
        n1.until("protection", |status| {
            has_evidence(status, ProtectionState::Protected, EvidenceBasis::Drill)
        });
        service.run(n2, defect);
        let outcome = drill(n1);
        let is_green = outcome.verdict != DrillVerdict::Failed;
        let expected = if is_green { ProtectionState::Protected } else { ProtectionState::Unprotected };
        n1.until("the verdict in the status", |status| {
            protection(status).is_some_and(|it| it.state == expected)
        });
        let works = try_failover(n1, || service.run(n2, repair));
        eprintln!("{name}: failover works: {works}; drill {}: {}", outcome.verdict, outcome.reason);
        failed += usize::from(!works);
        missed.extend((is_green && !works).then_some(name));
        n1.run("resource clear web/app");
        n1.run("resource clear web/check");
    }
    assert!(
        missed.is_empty() && failed >= 6,
        "{failed} failovers failed; the status was green for {missed:?}"
    );
}

const NGINX: Service = Service {
    resource: "type = \"systemd:nginx\"",
    unit: Some("nginx.service"),
    program: "/usr/sbin/nginx",
    library: "libcrypt.so.1",
    config: (
        "/etc/nginx/nginx.conf",
        "user www-data; pid /run/nginx.pid; error_log /srv/state/error.log; events {}\nhttp { access_log off; server { \
         listen 8080; listen 8443 ssl; ssl_certificate /etc/tls/cert.pem; ssl_certificate_key /etc/tls/key.pem; } }\n",
    ),
    user: "www-data",
    dir: "/srv/state",
};

#[test]
#[ignore = "cargo xtask test --full"]
fn no_defect_of_nginx_is_missed() {
    let service = NGINX;
    cross_with_defects(test_name!(), &service);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn no_defect_of_ocf_agent_is_missed() {
    let service = Service {
        resource: "type = \"ocf:heartbeat:nginx\"\nparameters = { configfile = \"/etc/nginx/nginx.conf\", \
                   port = \"8080\", status10url = \"http://localhost:8080/status\" }",
        unit: None,
        ..NGINX
    };
    cross_with_defects(test_name!(), &service);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn no_defect_of_haproxy_is_missed() {
    let service = Service {
        resource: "type = \"systemd:haproxy\"",
        unit: Some("haproxy.service"),
        program: "/usr/sbin/haproxy",
        library: "liblua5.3.so",
        config: (
            "/etc/haproxy/haproxy.cfg",
            "global\n user haproxy\n stats socket /srv/state/admin.sock\nfrontend web\n mode http\n bind :8080\n \
             bind :8443 ssl crt /etc/tls/cert.pem\n timeout client 1s\n http-request deny\n",
        ),
        user: "haproxy",
        dir: "/srv/state",
    };
    cross_with_defects(test_name!(), &service);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn no_defect_of_apache_is_missed() {
    let service = Service {
        resource: "type = \"systemd:apache2\"",
        unit: Some("apache2.service"),
        program: "/usr/sbin/apache2",
        library: "libaprutil-1.so",
        config: (
            "/etc/apache2/ports.conf",
            "Listen 0.0.0.0:8080\nListen 8443\nLoadModule ssl_module /usr/lib/apache2/modules/mod_ssl.so\n\
             <VirtualHost *:8443>\nSSLEngine on\nSSLCertificateFile /etc/tls/cert.pem\n\
             SSLCertificateKeyFile /etc/tls/key.pem\nErrorLog /srv/state/error.log\n</VirtualHost>\n",
        ),
        user: "www-data",
        dir: "/srv/state",
    };
    cross_with_defects(test_name!(), &service);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn no_defect_of_redis_is_missed() {
    let service = Service {
        resource: "type = \"systemd:redis-server\"",
        unit: Some("redis-server.service"),
        program: "/usr/bin/redis-server",
        library: "libjemalloc.so",
        config: (
            "/etc/redis/redis.conf",
            "bind 127.0.0.1\nport 8080\ntls-port 8443\ntls-cert-file /etc/tls/cert.pem\ntls-key-file /etc/tls/key.pem\n\
             tls-auth-clients no\ndir /var/lib/redis\nappendonly yes\nlogfile /var/log/redis/redis-server.log\n",
        ),
        user: "redis",
        dir: "/var/lib/redis",
    };
    cross_with_defects(test_name!(), &service);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn no_defect_of_bind_is_missed() {
    let service = Service {
        resource: "type = \"systemd:named\"",
        unit: Some("named.service"),
        program: "/usr/sbin/named",
        library: "libuv.so",
        config: (
            "/etc/bind/named.conf",
            "tls own { key-file \"/etc/tls/key.pem\"; cert-file \"/etc/tls/cert.pem\"; };\ncontrols { };\n\
             options { directory \"/var/cache/bind\"; recursion no; dnssec-validation no; listen-on-v6 { none; };\n\
             listen-on port 8080 { 127.0.0.1; }; listen-on port 8443 tls own { 127.0.0.1; }; };\n",
        ),
        user: "bind",
        dir: "/var/cache/bind",
    };
    cross_with_defects(test_name!(), &service);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn no_defect_of_python_is_missed() {
    let service = Service {
        resource: "type = \"process\"\nuser = \"www-data\"\ncommand = [\"/usr/bin/python3\", \"/opt/app/main.py\"]",
        unit: None,
        program: "/usr/bin/python3",
        library: "libexpat.so",
        config: (
            "/opt/app/main.py",
            "import http.server, ssl\nssl.create_default_context().load_cert_chain('/etc/tls/cert.pem', '/etc/tls/key.pem')\n\
             open('/srv/state/started', 'w').close()\n\
             http.server.HTTPServer(('', 8080), http.server.BaseHTTPRequestHandler).serve_forever()\n",
        ),
        user: "www-data",
        dir: "/srv/state",
    };
    cross_with_defects(test_name!(), &service);
}

/// The program is the container runtime, and the service's files are volumes.
#[test]
#[ignore = "cargo xtask test --full"]
fn no_defect_of_container_is_missed() {
    let service = Service {
        resource: "type = \"container\"\nimage = \"localhost/app:1\"\ncommand = [\"/busybox\", \"sh\", \"-e\", \"/app\"]\n\
                   ports = [\"8080:8080\"]\nstay_with_volumes = false\nstop_timeout = \"100ms\"\n\
                   volumes = [\"/opt/app/run:/app:ro\", \"/etc/tls:/tls:ro\", \"/srv/state:/state\"]\n\
                   health_command = [\"/busybox\", \"nc\", \"127.0.0.1\", \"8080\", \"-e\", \"/busybox\", \"true\"]",
        unit: None,
        program: "/usr/bin/crun",
        library: "libyajl.so",
        config: (
            "/opt/app/run",
            "/busybox cp /tls/cert.pem /state\ntrap '[ $? = 0 ] && /busybox httpd -f -p 8080' EXIT\n",
        ),
        user: "www-data",
        dir: "/srv/state",
    };
    cross_with_defects(test_name!(), &service);
}
