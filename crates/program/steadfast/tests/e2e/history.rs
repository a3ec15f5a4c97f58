//! The outage history records causes and phases on every node, and events can be searched.

use crate::e2e::cluster::{Node, eventually, wait_for};
use crate::e2e::failover::{FILE, start_serving, wait_until_group_on};
use crate::e2e::witness::boot;
use api::{Events, History, Incident, IncidentCause, PeriodKind, PhaseKind};

pub(crate) fn history_of_web(node: Node<'_>) -> Option<History> {
    serde_json::from_str(&node.try_get("/v1/history?group=web")?).ok()
}

pub(crate) fn wait_until_online_in_history(node: Node<'_>) {
    eventually("the group to be online in the history", || {
        history_of_web(node)
            .is_some_and(|it| it.groups[0].timeline.iter().any(|period| period.kind.is_online()))
    });
}

/// Waits until an incident of `web` with this cause has ended, and returns the newest.
pub(crate) fn wait_for_incident(node: Node<'_>, cause: IncidentCause) -> Incident {
    wait_for(&format!("{} to record the cause {cause}", node.name()), || {
        let mut incidents = history_of_web(node)?.incidents.into_iter();
        incidents.find(|incident| incident.cause == cause && incident.end.is_some())
    })
}

fn has_phase(incident: &Incident, phase: PhaseKind) -> bool {
    incident.phases.iter().any(|part| part.phase == phase)
}

fn counter_of_web(node: Node<'_>, name: &str) -> f64 {
    let prefix = format!("steadfast_group_{name}_total{{cluster=\"shop\",group=\"web\"}} ");
    let metrics = node.try_get(api::endpoints::METRICS.path).unwrap();
    metrics.lines().find_map(|line| line.strip_prefix(prefix.as_str())).unwrap().parse().unwrap()
}

fn check_event_search(node: Node<'_>) {
    let about = node.events("--about n3 --level warning");
    assert!(about.iter().any(|event| event.node.as_str() != "n3" && event.text.contains("n3")), "{about:?}");
    let all = node.events("--text WEB");
    assert!(all.len() > 2 && all.iter().all(|event| event.text.contains("web")), "{all:?}");
    let (mut paged, mut cursor) = (Vec::new(), Some(String::new()));
    while let Some(before) = cursor {
        let page: Events =
            serde_json::from_str(&node.try_get(&format!("/v1/events?text=web&limit=2{before}")).unwrap())
                .unwrap();
        cursor = page.older.map(|older| format!("&before={older}"));
        paged = [page.events, paged].concat();
    }
    assert_eq!(paged[..all.len()], all[..]);
    assert_eq!(node.events("--until 1d"), []);
    assert_eq!(node.events("--until 2001-01-01"), []);
    for (filter, unknown) in [
        ("--about n9", "node named `n9`"),
        ("--node n9", "node named `n9`"),
        ("--group nope", "group named `nope`"),
    ] {
        let done = node.run(&format!("events {filter}")).exited(0);
        assert!(done.stdout.is_empty() && done.stderr.contains(unknown), "{filter}: {}", done.stderr);
    }
    assert!(!node.run("events --about n3 --group web --until 1d").exited(0).stderr.contains("note:"));
    node.run("events --before 7").refused(&["not a cursor"]);
}

#[test]
#[ignore = "cargo xtask test"]
fn history_records_node_loss_and_events_are_searchable() {
    let cluster = formed!(3 of 4);
    let _referee = start_serving(&cluster, FILE);
    let [n1, n2, n3, _] = cluster.all();
    for node in [n1, n2] {
        let owner = || history_of_web(node)?.groups.pop()?.current.filter(|now| now.kind.is_online())?.node;
        eventually("the history to show web on n3", || owner().as_deref() == Some("n3"));
    }
    cluster.lab().isolate(n3.host()).unwrap();
    n3.host().kill().unwrap();
    let incident = wait_for_incident(n1, IncidentCause::NodeLost);
    assert!(incident.is_failover && has_phase(&incident, PhaseKind::Detection), "{incident:?}");
    assert_eq!(incident.phases.iter().map(|part| part.duration_ms).sum::<u64>(), incident.duration_ms);
    let text = n1.ok("history web --since 1h");
    assert!(text.contains("node n3 was lost") && text.contains("failed over to"), "{text}");
    assert!(counter_of_web(n1, "failovers") >= 1.0 && counter_of_web(n1, "downtime_seconds") > 0.0);
    n1.run("history wbe").refused(&["no group named `wbe`"]);
    n1.run("history --since 1h --until 2h").refused(&["the period is empty"]);
    check_event_search(n1);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn history_survives_loss_of_quorum_and_of_all_nodes() {
    let cluster = formed!(3 of 4);
    let _referee = start_serving(&cluster, FILE);
    let [n1, n2, n3, _] = cluster.all();
    wait_until_group_on(n3, "web", "n3");
    [n1, n2].iter().for_each(|node| node.host().kill().unwrap());
    wait_for("n3 to show the outage without quorum", || {
        let newest = history_of_web(n3)?.incidents.into_iter().next()?;
        (newest.end.is_none() && newest.cause == IncidentCause::NoQuorum).then_some(())
    });
    // A loss of quorum that ends before the nodes count as down is recorded like an election.
    eventually("n3 to count both nodes as down", || n3.events_with_id(events::NodeDown::ENTRY.id).len() >= 2);
    boot(n1);
    boot(n2);
    let no_quorum = wait_for_incident(n1, IncidentCause::NoQuorum);
    assert!(has_phase(&no_quorum, PhaseKind::NoQuorum), "{no_quorum:?}");

    // A shutdown makes the history durable.
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.stop();
    n1.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.ok("group move web --to n3");
    wait_for("n1 to show web on n3", || {
        history_of_web(n1)?
            .groups
            .pop()?
            .current
            .filter(|now| now.kind.is_online() && now.node.as_deref() == Some("n3"))
    });
    eventually("n1 to save the history", || {
        let saved = String::from_utf8_lossy(&n1.read_file(&n1.data_path("history.jsonl"))).into_owned();
        saved.lines().rfind(|line| line.contains("\"web\"")).is_some_and(|line| line.contains("serving"))
    });
    // Daemons first: killing a host removes its links, which a daemon would record as a failure of the virtual IP.
    [n1, n2, n3].iter().for_each(|node| node.kill());
    [n1, n2, n3].iter().for_each(|node| node.host().kill().unwrap());
    for node in [n1, n2, n3] {
        boot(node);
    }
    wait_for_incident(n2, IncidentCause::NodeLost);
    assert!(history_of_web(n1).unwrap().incidents.iter().any(|incident| incident.start == no_quorum.start));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn history_does_not_blame_owner_when_both_other_nodes_are_cut_off() {
    let cluster = formed!(3 of 4);
    let _referee = start_serving(&cluster, FILE);
    let [n1, n2, n3, _] = cluster.all();
    for node in [n1, n2] {
        eventually("the history to show web", || {
            history_of_web(node).is_some_and(|found| found.groups[0].uptime_ms > 0)
        });
    }
    [n1, n2].iter().for_each(|node| cluster.lab().isolate(node.host()).unwrap());
    let during = wait_for("n3 to show a long outage without quorum", || {
        let newest = history_of_web(n3)?.incidents.into_iter().next()?;
        (newest.cause == IncidentCause::NoQuorum && newest.duration_ms > 4_000).then_some(newest)
    });
    cluster.lab().heal().unwrap();
    for node in [n1, n2, n3] {
        assert_eq!(wait_for_incident(node, IncidentCause::NoQuorum).start, during.start);
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn history_records_failed_start_before_rollback() {
    let cluster = formed!(3 of 4);
    let with_command = |command: &str| {
        let process = format!("type = \"process\"\ncommand = [\"/bin/sh\", \"-c\", \"{command}\"]");
        FILE.replacen("type = \"dummy\"", &process, 1)
    };
    let _referee = start_serving(&cluster, &with_command("exec sleep 1000"));
    let [n1, ..] = cluster.all::<4>();
    n1.run_with("apply --file - --skip-validation --rollback-on-failure", &with_command("exit 7")).exited(1);
    let incident = wait_for_incident(n1, IncidentCause::Stopped);
    assert!(
        incident.reason.contains("then a failure on n3: app: ") && incident.reason.contains("code 7"),
        "{incident:?}"
    );
    assert!(has_phase(&incident, PhaseKind::Recovery), "{incident:?}");

    // The resource type rejects this start.
    wait_until_group_on(n1, "web", "n3");
    let missing = with_command("exit 7").replace("/bin/sh", "/missing");
    n1.run_with("apply --file - --skip-validation --rollback-on-failure", &missing).exited(1);
    let rejected = wait_for("the second incident to end", || {
        let newest = history_of_web(n1)?.incidents.into_iter().next()?;
        (newest.start != incident.start && newest.end.is_some()).then_some(newest)
    });
    assert!(
        rejected.reason.contains("/missing") && has_phase(&rejected, PhaseKind::Recovery),
        "{rejected:?}"
    );
}

#[test]
#[ignore = "cargo xtask test --full"]
fn history_records_resource_failure_and_stop_on_request() {
    let cluster = formed!(3 of 4);
    let process = r#"type = "process"
command = ["/bin/sh", "-c", "until rm /run/fail 2>/dev/null; do sleep 0.1; done; exit 1"]"#;
    let _referee = start_serving(&cluster, &FILE.replacen("type = \"dummy\"", process, 1));
    let [n1, _, n3, _] = cluster.all();
    n3.write_file("/run/fail", "");
    let incident = wait_for_incident(n1, IncidentCause::Failure);
    assert!(incident.reason.starts_with("failure on n3: app: "), "{incident:?}");
    assert!(incident.reason.contains("exited with code 1"), "{incident:?}");
    eventually("the failure to be counted", || counter_of_web(n1, "failures") >= 1.0);
    n1.ok("group offline web");
    let history = wait_for("web to be recorded as offline", || {
        let history = history_of_web(n1)?;
        (history.groups[0].current.as_ref()?.kind == PeriodKind::Offline).then_some(history)
    });
    assert_eq!(history.incidents[0].start, incident.start, "a stop on request is not an incident");
}
