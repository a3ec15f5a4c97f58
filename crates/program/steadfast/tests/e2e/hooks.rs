//! Notifications, node checks, and attributes that are set on the command line.

// needs-packages: curl

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use std::io::{BufRead as _, BufReader, Write as _};

const WEB: &str = r#"
[cluster]
name = "shop"
[defaults.group]
failback = "immediate"
[[group]]
name = "web"
scores = { n1 = 101, n2 = 100 }
[[group.resource]]
name = "app"
type = "dummy"
"#;

const RECIPIENTS: &str = r#"
[[notify]]
name = "stuck"
command = ["/bin/sleep", "1000"]
[[notify]]
name = "pager"
command = ["/bin/sh", "-c", "! mkdir /run/failed-once && echo $STEADFAST_EVENT:$STEADFAST_GROUP:$STEADFAST_NODE >> /run/paged"]
[[notify]]
name = "ops"
mail = ["ops@example.org"]
groups = ["web"]
"#;

pub(super) fn read_or_empty(node: Node<'_>, path: &str) -> String {
    node.within(|| std::fs::read_to_string(path).unwrap_or_default())
}

/// Installs a `sendmail` that appends its arguments and the email to `/run/mails`. The lock keeps concurrent
/// emails apart.
pub(super) fn install_sendmail(node: Node<'_>) {
    node.write_script("/usr/sbin/sendmail", "#!/bin/sh\n{ flock 1; echo \"$*\"; cat; } >> /run/mails\n");
}

#[test]
#[ignore = "cargo xtask test"]
fn failover_is_notified_although_one_recipient_hangs_and_another_fails_once() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    [n1, n2, n3].into_iter().for_each(install_sendmail);
    n1.apply(&format!("{WEB}{RECIPIENTS}")).ok();
    wait_until_group_on(n2, "web", "n1");
    n1.host().kill().unwrap();
    wait_until_group_on(n2, "web", "n2");
    eventually("the node loss and the new owner are sent to the pager", || {
        ["1135::n1", "20901:web:n2"].iter().all(|line| read_or_empty(n2, "/run/paged").contains(line))
    });
    assert!(n2.wait_for_event(events::NotificationFailed::ENTRY).text.contains("; retrying"));
    eventually("the email is sent", || read_or_empty(n2, "/run/mails").contains(" web on n2\n"));
    let mails = read_or_empty(n2, "/run/mails");
    assert!(mails.starts_with("-i -- ops@example.org\nTo: ops@example.org\nSubject: [shop] "), "{mails}");
    assert!(!mails.contains("NODE_DOWN"), "only events about the group may be sent: {mails}");
}

#[test]
#[ignore = "cargo xtask test"]
fn webhook_test_posts_json_and_reports_an_error_without_the_url() {
    let cluster = formed!(1);
    if !std::path::Path::new("/usr/bin/curl").exists() {
        return lab::skip(test_name!(), "curl is not installed");
    }
    let n1 = cluster.node(1);
    let listener = n1.within(|| std::net::TcpListener::bind("127.0.0.1:8080").unwrap());
    let server = std::thread::spawn(move || {
        ["200 OK", "503 Busy"].map(|status| {
            let ((mut stream, _), mut request) = (listener.accept().unwrap(), Vec::new());
            BufReader::new(&stream).read_until(b'}', &mut request).unwrap();
            write!(stream, "HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n").unwrap();
            String::from_utf8(request).unwrap()
        })
    });
    n1.apply("[cluster]\nname = 'shop'\n[[notify]]\nname = 'chat'\nevents = [1135]\nwebhook = 'http://127.0.0.1:8080/secret'").ok();
    n1.ok("notify test chat");
    let refused = n1.run("notify test chat").exited(1);
    let printed = refused.stdout + &refused.stderr;
    assert!(printed.contains("503") && !printed.contains("secret"), "{printed}");
    n1.run("notify test nobody").refused(&["nobody"]);
    let [request, _] = server.join().unwrap();
    let (head, body) = request.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("POST /secret ") && head.contains("application/json"), "{head}");
    let body: serde_json::Value = serde_json::from_str(body).unwrap();
    assert_eq!([&body["cluster"], &body["node"]], ["shop", "n1"]);
}

#[test]
#[ignore = "cargo xtask test"]
fn checks_and_attributes_lower_a_node_score_without_failing_the_group() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    let rules = "[[group.rule]]\nnode = { uplink = 'failed' }\nthen = -10\n[[group.rule]]\nnode = { busy = 'yes' }\nthen = -50\n";
    let check = "[[check]]\nname = 'uplink'\ncommand = ['/usr/bin/test', '!', '-s', '/run/broken']\ninterval = '1s'\n";
    n1.apply(&format!("{WEB}{rules}{check}")).ok();
    wait_until_group_on(n1, "web", "n1");
    for (node, state, owner) in [(n1, "broken", "n2"), (n2, "broken", "n1"), (n2, "", "n2"), (n1, "", "n1")] {
        node.write_file("/run/broken", state);
        wait_until_group_on(n1, "web", owner);
    }
    n1.wait_for_event(events::NodeCheckRecovered::ENTRY);

    n2.ok("attribute set busy no --node n2");
    n2.ok("attribute set busy yes");
    wait_until_group_on(n1, "web", "n2");
    assert!(n2.ok("attribute list").contains("yes"));
    n1.ok("attribute unset busy");
    wait_until_group_on(n1, "web", "n1");
    n1.run("attribute set busy yes --node n9").refused(&["n9"]);
}

#[test]
fn unreachable_recipient_raises_an_alarm_on_every_node_until_it_works_again() {
    let cluster = in_process!(2);
    let [n1, n2] = cluster.all();
    let flag = n1.local_path("reachable");
    let file = format!(
        "[cluster]\nname = \"shop\"\n[[notify]]\nname = \"pager\"\ncommand = [\"/bin/ls\", \"{flag}\"]\nevents = [20901]\n"
    );
    let wait_for_alarms = |nodes: &[&str]| {
        for node in [n1, n2] {
            node.until(&format!("the recipient fails on {nodes:?}"), |status| {
                let alarms = status.alarms.iter().filter(|it| it.text.contains("notifications for pager"));
                let mut failing: Vec<&str> = alarms.map(|alarm| alarm.node.as_str()).collect();
                failing.sort_unstable();
                failing == nodes
            });
        }
    };
    let group = "[[group]]\nname = \"web\"\n[[group.resource]]\nname = \"d\"\ntype = \"dummy\"\n";
    n1.apply(&format!("{file}{group}")).ok();
    wait_for_alarms(&["n1"]);
    std::fs::write(&flag, "").unwrap();
    wait_for_alarms(&[]);

    std::fs::remove_file(&flag).unwrap();
    n1.run("notify test pager").exited(1);
    wait_for_alarms(&["n1", "n2"]);
    n1.apply(&(file.replace("/bin/ls", "/bin/echo") + group)).ok();
    wait_for_alarms(&[]);
}
