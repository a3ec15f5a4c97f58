//! The number of emails for one incident, and the all-clear.

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use crate::e2e::hooks::{install_sendmail, read_or_empty};

const RECIPIENTS: &str = "[cluster]\nname = 'shop'\n\
    [[notify]]\nname = 'ops'\nmail = ['ops@example.org']\n\
    [[notify]]\nname = 'web'\nmail = ['web@example.org']\nlevel = 'warning'\ngroups = ['web']\n";

/// An agent whose resource fails, and cannot be started, while `/run/broken` is not empty.
const AGENT: &str = r#"#!/bin/sh
case $1 in
meta-data) echo '<resource-agent name="Fragile"><version>1.0</version><parameters/><actions>
<action name="start" timeout="20s"/><action name="stop" timeout="20s"/><action name="monitor" timeout="20s"/>
<action name="meta-data" timeout="5s"/></actions></resource-agent>' ;;
start) [ -s /run/broken ] && { echo 'FATAL: broken' >&2; exit 1; }; touch /run/fragile ;;
stop) rm -f /run/fragile ;;
monitor) [ -e /run/fragile ] || exit 7; [ ! -s /run/broken ] ;;
esac
"#;

fn dummy_group(name: &str, preferred: &str) -> String {
    format!(
        "[[group]]\nname = '{name}'\nscores = {{ {preferred} = 100 }}\n[[group.resource]]\nname = 'r'\ntype = 'dummy'\n"
    )
}

/// The emails that the nodes have sent to `user`.
fn emails_to(user: &str, nodes: &[Node<'_>]) -> Vec<String> {
    let all: String = nodes.iter().map(|node| read_or_empty(*node, "/run/mails")).collect();
    all.split("-i -- ").filter(|email| email.starts_with(user)).map(str::to_owned).collect()
}

fn wait_for_email(user: &str, nodes: &[Node<'_>], text: &str) {
    eventually(&format!("{user} receives an email with `{text}`"), || {
        emails_to(user, nodes).iter().any(|email| email.contains(text))
    });
}

/// Waits for the all-clear, and checks that it is the only one and at most the third email.
fn assert_one_all_clear(user: &str, nodes: &[Node<'_>]) {
    wait_for_email(user, nodes, "] resolved: ");
    let emails = emails_to(user, nodes);
    assert!((2..=3).contains(&emails.len()), "{}", emails.concat());
    assert_eq!(emails.iter().filter(|email| email.contains("] resolved: ")).count(), 1);
}

/// Applies the groups, and then adds the recipients, which therefore receive nothing about the initial placement.
fn apply_with_recipients(nodes: &[Node<'_>], groups: &str) {
    nodes.iter().copied().for_each(install_sendmail);
    nodes[0].apply(&format!("[cluster]\nname = 'shop'\n{groups}")).ok();
    wait_until_all_online(nodes[0]);
    nodes[0].apply(&format!("{RECIPIENTS}{groups}")).ok();
    let revision = nodes[0].status().revision;
    for node in nodes {
        node.until("the node has the recipients", |status| status.revision >= revision);
    }
}

fn wait_until_all_online(observer: Node<'_>) {
    observer.until("all groups are online", |status| {
        !status.groups.is_empty() && status.groups.iter().all(|group| group.state == api::GroupState::Online)
    });
}

fn apply_fragile_group(nodes: &[Node<'_>]) {
    for node in nodes {
        node.write_script("/usr/lib/ocf/resource.d/e2e/Fragile", AGENT);
    }
    let group = "[[group]]\nname = 'web'\n[[group.resource]]\nname = 'app'\ntype = 'ocf:e2e:Fragile'\n\
                 exclusive = 'none'\nlooks_alive = '1s'\n";
    apply_with_recipients(nodes, group);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn failure_soon_after_its_all_clear_is_reported_as_flapping() {
    let cluster = formed!(1);
    let n1 = cluster.node(1);
    apply_fragile_group(&[n1]);
    let crash = || n1.within(|| std::fs::remove_file("/run/fragile").unwrap());
    crash();
    assert_one_all_clear("ops", &[n1]);
    crash();
    wait_for_email("ops", &[n1], "This failure has recurred");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn failing_agent_causes_at_most_three_emails_including_the_all_clear() {
    let cluster = formed!(3);
    let nodes: [Node<'_>; 3] = cluster.all();
    apply_fragile_group(&nodes);
    for node in nodes {
        node.write_file("/run/broken", "yes");
    }
    wait_for_email("ops", &nodes, "RESOURCE_FAILED");
    wait_for_email("ops", &nodes, "GROUP_FAILED");
    eventually("the group is reported as down", || {
        nodes.iter().any(|node| !node.events_with_id(events::GroupDown::ENTRY.id).is_empty())
    });
    for node in nodes {
        node.write_file("/run/broken", "");
    }
    nodes[0].ok("resource clear web/app");
    wait_until_all_online(nodes[0]);
    assert_one_all_clear("ops", &nodes);
    assert_one_all_clear("web", &nodes);
    for event in nodes.iter().flat_map(|node| node.events_with_id(events::GroupFailed::ENTRY.id)) {
        assert!(!event.text.contains("no change needed"), "{}", event.text);
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn loss_of_the_sending_node_with_many_groups_causes_at_most_three_emails() {
    let cluster = formed!(3);
    let nodes = cluster.all();
    let [n1, n2, _] = nodes;
    let groups: String = (0..30).map(|number| dummy_group(&format!("g{number}"), "n1")).collect();
    apply_with_recipients(&nodes, &(groups + &dummy_group("web", "n2")));
    n1.kill();
    wait_for_email("ops", &nodes, "Subject: [shop] critical: NODE_DOWN n1\n");
    wait_until_all_online(n2);
    n1.start();
    cluster.wait_until_settled(&nodes);
    assert_one_all_clear("ops", &nodes);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn recipient_of_one_group_is_told_of_a_lost_quorum_and_of_the_recovery() {
    let cluster = formed!(3);
    let nodes = cluster.all();
    let [n1, n2, n3] = nodes;
    apply_with_recipients(&nodes, &dummy_group("web", "n1"));
    wait_until_group_on(n3, "web", "n1");
    n1.kill();
    n2.kill();
    wait_for_email("web", &[n3], "Group web is down");
    n1.start();
    n2.start();
    cluster.wait_until_settled(&nodes);
    wait_until_all_online(n3);
    assert_one_all_clear("web", &nodes);
    assert_one_all_clear("ops", &nodes);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn another_node_delivers_an_email_that_the_sender_cannot() {
    let cluster = formed!(2);
    let nodes = cluster.all();
    let [n1, n2] = nodes;
    apply_with_recipients(&nodes, &dummy_group("web", "n1"));
    n1.write_script("/usr/sbin/sendmail", "#!/bin/sh\nexit 75\n");
    n1.ok("group move web --to n2");
    wait_for_email("ops", &[n2], "GROUP_OWNED web on n2\n");
    assert!(n1.wait_for_event(events::NotificationFailed::ENTRY).text.contains("n2 delivered it instead"));
}
