//! The distribution's HAProxy and nginx under systemd, with clients that must not notice a publication.

use super::*;
use lab::Init;

/// Requests the URL until `/run/stop` exists, and counts the responses and the failures.
const CLIENT: &str = "while [ ! -e /run/stop ]; do curl -fsk -m 5 $0 >>/run/bodies || echo >>/run/failures; done; touch /run/stopped";

/// Forms a cluster of two nodes under systemd that have the distribution's `unit`.
fn with_unit(cluster: &Cluster, unit: &str) -> Option<()> {
    let nodes = cluster.all::<2>();
    cluster.form_under_systemd(&nodes)?;
    // The hosts have no /dev/log.
    let text = std::fs::read_to_string(format!("/lib/systemd/system/{unit}"))
        .unwrap()
        .replace("\nBindReadOnlyPaths", "\n#");
    for node in nodes {
        node.write_file(&format!("{}/{unit}", Init::UNITS), &text);
        node.sh("mkdir -p /var/log/nginx /var/lib/nginx; systemctl daemon-reload");
    }
    Some(())
}

/// Runs `work` while a client on the node requests the URL, and asserts that no request failed.
fn without_failed_requests(node: Node<'_>, url: &str, work: impl FnOnce()) {
    node.sh(&format!("setsid sh -c '{CLIENT}' {url} >/dev/null 2>&1 &"));
    work();
    node.sh("touch /run/stop; while [ ! -e /run/stopped ]; do sleep 0.1; done; test -s /run/bodies; test ! -e /run/failures");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn haproxy_example_is_reloaded_without_a_failed_request_and_rejects_what_it_could_not_start_with() {
    const CONFIG: &str = "/etc/haproxy/haproxy.cfg";
    let cluster = hosts!(2);
    let Some(()) = with_unit(&cluster, "haproxy.service") else { return };
    let [n1, n2] = cluster.all();
    let example = |text: &str| text.replace("10.0.0.", "10.99.0.");
    let config = example(include_str!("../../../../../../examples/haproxy/haproxy.cfg"));
    [n1, n2].iter().for_each(|node| node.write_file(CONFIG, &config));
    n1.apply(&example(include_str!("../../../../../../examples/haproxy/cluster.toml"))).ok();
    wait_until_group_on(n1, "web", "n1");
    let with_page = |port: u16| {
        format!(
            "{config}frontend page\n bind :{port}\n http-request return status 200 content-type text/plain string new\n"
        )
    };
    n2.write_file(CONFIG, with_page(81));
    n2.ok(&format!("{PUBLISH} --overwrite"));
    without_failed_requests(n2, "http://10.99.0.100:81/", || {
        n1.write_file(CONFIG, with_page(81).replace("string new", "string newer"));
        assert!(n1.run(PUBLISH).exited(0).stderr.contains("n1: reloaded proxy"));
        assert_eq!(n2.sh("curl -s http://10.99.0.100:81/"), "newer");
        n2.write_file(CONFIG, with_page(81) + "lisen 80\n");
        n2.run(PUBLISH).refused(&["the drill failed", "lisen"]);
        n2.run(&format!("{PUBLISH} --skip-drill"))
            .refused(&["proxy could not be reloaded", "its previous files again"]);
        // The daemon listens there.
        n2.write_file(CONFIG, with_page(7400));
        n2.run(PUBLISH).refused(&["need TCP port 7400"]);
        // The administrator has tried the edit already.
        n1.write_file(CONFIG, with_page(81) + "    bind :82\n");
        n1.sh("systemctl reload haproxy");
        n1.ok(PUBLISH);
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn renewal_in_the_layout_of_certbot_reaches_nginx_and_its_successor() {
    let cluster = hosts!(2);
    let Some(()) = with_unit(&cluster, "nginx.service") else { return };
    let [n1, n2] = cluster.all();
    let renew = |number: u8| {
        n1.sh(&format!(
            "mkdir -p /etc/letsencrypt; cd /etc/letsencrypt; mkdir -p archive/shop live/shop; chmod 700 archive; touch .certbot.lock
             openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=number{number} -days 90 \
               -keyout archive/shop/privkey{number}.pem -out archive/shop/fullchain{number}.pem 2>/dev/null
             for name in privkey fullchain; do ln -sf ../../archive/shop/${{name}}{number}.pem live/shop/$name.pem; done"
        ))
    };
    let served = || n2.sh("openssl s_client -connect 10.99.0.100:443 </dev/null 2>/dev/null | grep subject=");
    renew(1);
    n1.write_file(
        "/etc/nginx/sites-enabled/default",
        "server { listen 443 ssl; return 200 ok; ssl_certificate /etc/letsencrypt/live/shop/fullchain.pem;\n\
         ssl_certificate_key /etc/letsencrypt/live/shop/privkey.pem; }\n",
    );
    n1.apply(
        "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\npreferred_owners = ['n1']\nfiles = ['/etc/nginx', '/etc/letsencrypt']\n\
         [[group.resource]]\nname = 'ip'\ntype = 'ip-address'\naddress = '10.99.0.100/24'\n\
         [[group.resource]]\nname = 'nginx'\ntype = 'systemd:nginx.service'\n",
    )
    .ok();
    wait_until_group_on(n1, "web", "n1");
    n1.ok(PUBLISH);
    without_failed_requests(n2, "https://10.99.0.100/", || {
        renew(2);
        n1.ok(PUBLISH);
    });
    assert!(served().contains("number2"));
    // nginx can start with this, but cannot bind the address while it listens on all, and keeps its old workers.
    n1.sh("sed -i 's/listen 443/listen 10.99.0.100:443/' /etc/nginx/sites-enabled/default");
    n1.run(PUBLISH).refused(&["nginx started no new worker", "its previous files again"]);
    n1.ok("group move web --to n2");
    assert!(served().contains("number2"));
    assert_eq!(
        n2.sh("cd /etc/letsencrypt; ls -A; stat -Lc %a archive live/shop/privkey.pem"),
        "archive\nlive\n700\n600\n"
    );
    assert_eq!(file_status(n2).certificates.len(), 1);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn signal_that_haproxy_answers_by_keeping_its_old_worker_is_no_reload() {
    const CONFIG: &str = "/etc/app/haproxy.cfg";
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    let config = "defaults\n mode http\n timeout client 5s\nfrontend page\n bind :81\n http-request return status 200\n";
    n1.write_file(CONFIG, config);
    let command = format!("'/usr/sbin/haproxy', '-W', '-db', '-f', '{CONFIG}'");
    n1.apply(&configuration("on_publish = 'SIGUSR2'").replace("'/opt/app/run'", &command)).ok();
    wait_until_group_on(n1, "web", "n1");
    n1.ok(&format!("{PUBLISH} --skip-drill"));
    n1.write_file(CONFIG, format!("{config}lisen 80\n"));
    n1.run(&format!("{PUBLISH} --skip-drill"))
        .refused(&["haproxy started no new worker", "its previous files again"]);
    assert_eq!(n2.read_file(CONFIG), config.as_bytes());
}
