//! Webhook formats, headers, statuses and proxies, and the alert rules for Prometheus.

// needs-packages: curl
// needs-packages-full: prometheus, prometheus-alertmanager

use crate::e2e::cluster::{Node, WAIT_TIMEOUT, eventually, wait_for};
use crate::e2e::fencing::install_fence_devices;
use crate::e2e::hooks::read_or_empty;
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};

const START: &str = "[cluster]\nname = 'shop'\n";

/// Serves one request for each status on port 8080 of the node. Returns the head and the body of each request.
fn serve_statuses(node: Node<'_>, statuses: &'static [u16]) -> mpsc::Receiver<(String, Value)> {
    let listener = node.within(|| std::net::TcpListener::bind("127.0.0.1:8080").unwrap());
    let (sender, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for status in statuses {
            let ((mut stream, _), mut head) = (listener.accept().unwrap(), String::new());
            let mut reader = BufReader::new(&stream);
            while reader.read_line(&mut head).unwrap() > 2 {}
            let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
            let mut body = vec![0; length.unwrap_or(0)];
            reader.read_exact(&mut body).unwrap();
            sender.send((head, serde_json::from_slice(&body).unwrap_or_default())).unwrap();
            let headers = "Location: /moved\r\nRetry-After: 4\r\nContent-Length: 0";
            write!(stream, "HTTP/1.1 {status} X\r\n{headers}\r\n\r\n").unwrap();
        }
    });
    requests
}

fn recipient(name: &str, url: &str, keys: &str) -> String {
    format!("[[notify]]\nname = '{name}'\nwebhook = '{url}'\n{keys}\nevents = [1135]\n")
}

#[test]
#[ignore = "cargo xtask test"]
fn webhook_uses_its_format_headers_and_proxy_and_requires_a_2xx_status() {
    let cluster = formed!(1);
    if !Path::new("/usr/bin/curl").exists() {
        return lab::skip(test_name!(), "curl is not installed");
    }
    let n1 = cluster.node(1);
    let requests = serve_statuses(n1, &[308, 204, 200, 202, 202, 202, 200]);
    n1.run_with("secret set token", "t0k\"en\\").ok();
    let url = "http://127.0.0.1:8080/hook";
    let recipients = [
        recipient("plain", url, "headers.Authorization = { prefix = 'Bearer ', secret = 'token' }"),
        recipient("slack", url, "format = 'slack'"),
        recipient("teams", url, "format = 'teams'"),
        recipient("pager", url, "format = 'pagerduty'\nrouting_key = { secret = 'token' }"),
        recipient("proxied", "http://127.0.0.1:8081/hook", "proxy = 'http://127.0.0.1:8080'"),
    ];
    n1.apply(&format!("{START}{}", recipients.concat())).ok();
    n1.run("notify test plain").refused(&["308", "redirects are not followed"]);
    for name in ["plain", "slack", "teams", "pager", "proxied"] {
        n1.ok(&format!("notify test {name}"));
    }
    let received: Vec<_> = requests.try_iter().collect();
    let [_, plain, slack, teams, trigger, resolve, proxied] = received.try_into().unwrap();
    assert!(plain.0.contains("\r\nAuthorization: Bearer t0k\"en\\\r\n"), "{}", plain.0);
    assert_eq!(plain.1["name"], "NOTIFICATION_TEST");
    assert_eq!(slack.1["blocks"][0]["text"]["type"], "plain_text");
    assert_eq!(teams.1["attachments"][0]["content"]["type"], "AdaptiveCard");
    assert_eq!([&trigger.1["routing_key"], &resolve.1["event_action"]], ["t0k\"en\\", "resolve"]);
    assert!(proxied.0.starts_with("POST http://127.0.0.1:8081/hook "), "{}", proxied.0);

    n1.run_with("secret set token", "first\r\nInjected: second").ok();
    n1.run("notify test plain").refused(&["headers.Authorization", "one line"]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn webhook_uses_the_proxy_in_the_environment_of_the_daemon() {
    let cluster = formed!(1);
    let n1 = cluster.node(1);
    n1.apply(&format!("{START}{}", recipient("chat", "https://127.0.0.1:8443/hook", ""))).ok();
    n1.stop();
    n1.start_with_variable("https_proxy", "http://127.0.0.1:8080");
    cluster.wait_until_settled(&[n1]);
    let requests = serve_statuses(n1, &[403]);
    n1.run("notify test chat").refused(&["403"]);
    assert!(requests.try_recv().unwrap().0.starts_with("CONNECT 127.0.0.1:8443 "));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn fence_agents_and_notification_commands_do_not_inherit_the_proxy_of_the_daemon() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    n1.stop();
    n1.start_with_variable("https_proxy", "http://127.0.0.1:8080");
    cluster.wait_until_settled(&[n1, n2]);
    install_fence_devices(&cluster, true);
    n1.write_script("/usr/sbin/fence_lab", "#!/bin/sh\necho \"proxy=$https_proxy\" >> /run/fence\n");
    let node = "[[node]]\nname = 'n2'\nfence = ['/root/plug']\n";
    let command = "command = ['/bin/sh', '-c', 'echo \"proxy=$https_proxy\" >> /run/command']";
    n1.apply(&format!("{START}{node}[[notify]]\nname = 'script'\n{command}\n")).ok();
    n1.ok("notify test script");
    for path in ["/run/fence", "/run/command"] {
        eventually("the program has run", || !read_or_empty(n1, path).is_empty());
        assert_eq!(read_or_empty(n1, path).lines().next(), Some("proxy="), "{path}");
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn rate_limited_message_is_delayed_and_not_relayed() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    let (requests, relayed) = (serve_statuses(n1, &[429, 200]), serve_statuses(n2, &[200]));
    n1.apply(&format!("{START}{}", recipient("chat", "http://127.0.0.1:8080/hook", "format = 'slack'"))).ok();
    n3.kill();
    requests.recv_timeout(WAIT_TIMEOUT).unwrap();
    let limited = Instant::now();
    requests.recv_timeout(WAIT_TIMEOUT).unwrap();
    assert!(limited.elapsed() >= Duration::from_secs(4) && relayed.try_recv().is_err());
    assert!(n1.wait_for_event(events::NotificationFailed::ENTRY).text.contains("status 429; wait 4"));
}

/// The active alerts, once Alertmanager responds.
fn active_alerts(node: Node<'_>) -> Option<Vec<Value>> {
    let arguments = ["--silent", "--fail", "http://127.0.0.1:9093/api/v2/alerts"];
    serde_json::from_slice(&node.host().command("curl").args(arguments).output().unwrap().stdout).ok()
}

#[test]
#[ignore = "cargo xtask test --full"]
fn alertmanager_shows_a_lost_node_until_it_is_back() {
    let program = "/usr/bin/prometheus-alertmanager";
    if !Path::new(program).exists() {
        return lab::skip(test_name!(), "prometheus-alertmanager is not installed");
    }
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    // The wait exceeds the duration of the incident, as the default `group_interval` does.
    let config = "route: { receiver: hook, group_wait: 100s }\n\
                  receivers: [{ name: hook, webhook_configs: [{ url: 'http://127.0.0.1:8080/' }] }]\n";
    n1.write_file("/run/alertmanager.yml", config);
    let forwarded = serve_statuses(n1, &[200]);
    let arguments = "--config.file=/run/alertmanager.yml --storage.path=/run/alertmanager \
                     --web.listen-address=127.0.0.1:9093 --cluster.listen-address=";
    let _server = n1.host().command(program).args(arguments.split(' ')).start_daemon("alertmanager").unwrap();
    wait_for("Alertmanager responds", || active_alerts(n1));
    let keys = "name = 'am'\nformat = 'alertmanager'\nwebhook = 'http://127.0.0.1:9093/api/v2/alerts'";
    n1.apply(&format!("{START}[[notify]]\n{keys}\n")).ok();

    n3.kill();
    let find_alert = || active_alerts(n1).unwrap().into_iter().find(|alert| alert["labels"]["node"] == "n3");
    let labels = wait_for("the alert fires", find_alert)["labels"].take();
    assert_eq!(
        [&labels["alertname"], &labels["severity"], &labels["cluster"]],
        ["NODE_DOWN", "critical", "shop"]
    );
    n3.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    let (_, notification) = forwarded.recv_timeout(Duration::from_secs(100) + WAIT_TIMEOUT).unwrap();
    assert_eq!([&notification["status"], &notification["alerts"][0]["labels"]["node"]], ["firing", "n3"]);
    lab::eventually("the alert is resolved", Duration::from_secs(6 * 60), || {
        std::thread::sleep(Duration::from_secs(2));
        find_alert().is_none()
    });
    assert!(n1.events_with_id(events::NotificationFailed::ENTRY.id).is_empty());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn promtool_accepts_the_alert_rules_and_their_tests() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../packaging");
    for arguments in
        [["check", "rules", "prometheus-rules.yml"], ["test", "rules", "prometheus-rules.test.yml"]]
    {
        let Ok(output) =
            std::process::Command::new("promtool").args(arguments).current_dir(&directory).output()
        else {
            return lab::skip(test_name!(), "promtool is not installed");
        };
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
        );
    }
}
