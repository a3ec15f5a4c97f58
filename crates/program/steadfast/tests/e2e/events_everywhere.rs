//! Events are numbered and durable, are collected from all nodes, and are shown once.

use crate::e2e::cluster::{Node, eventually, wait_for};
use api::Phase;
use events::{DaemonStarted, DaemonStopped, LeaderChanged, NodeJoined, NodeUp, TokenCreated, UncleanStop};
use model::stored::EventRecord;
use std::io::{BufRead, BufReader};
use std::os::unix::net::UnixDatagram;
use std::sync::mpsc;

/// Returns all of a node's own events.
fn own_events(node: Node<'_>) -> Vec<EventRecord> {
    node.events(&format!("--node {} --limit 10000", node.name()))
}

/// Waits until `node` has logged the event about the node `about`. Events are written asynchronously.
#[track_caller]
fn wait_for_event_about(node: Node<'_>, entry: &events::Entry, about: &str) {
    eventually(&format!("{} to log {} for {about}", node.name(), entry.name), || {
        node.events_with_id(entry.id).iter().any(|event| event.fields["node"] == about)
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn events_of_all_nodes_are_merged_and_cluster_changes_shown_once() {
    let cluster = in_process!(3);
    let nodes = cluster.all::<3>();
    cluster.wait_until_settled(&nodes);
    for observer in nodes {
        let all = observer.events("");
        let starts: Vec<_> = all
            .iter()
            .filter(|event| event.id == DaemonStarted::ENTRY.id)
            .map(|event| event.node.as_str())
            .collect();
        assert_eq!(starts.len(), 3, "each node started once: {starts:?}");
        let joins =
            all.iter().filter(|event| event.id == NodeJoined::ENTRY.id && event.fields["node"] == "n2");
        assert_eq!(joins.count(), 1, "every node logs the join, but it is shown once");
        assert!(all.is_sorted_by_key(|event| event.time), "oldest first");
    }
    for node in nodes {
        wait_for_event_about(node, NodeJoined::ENTRY, "n3");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn events_are_filtered_by_id_name_node_level_time_and_count() {
    let cluster = in_process!(2);
    let [n1, n2] = cluster.all();
    // The comparisons below require that all events of the cluster's formation have been written.
    n1.wait_for_event(LeaderChanged::ENTRY);
    for (node, peer) in [(n1, "n2"), (n2, "n1")] {
        wait_for_event_about(node, NodeUp::ENTRY, peer);
        wait_for_event_about(node, NodeJoined::ENTRY, "n2");
    }
    let all = n1.events("");
    let same = |options: &str, keep: &dyn Fn(&EventRecord) -> bool| {
        let kept: Vec<_> = all.iter().filter(|event| keep(event)).map(|event| &event.text).collect();
        let found = n1.events(options);
        let found: Vec<_> = found.iter().map(|event| &event.text).collect();
        assert_eq!(found, kept, "{options}");
        assert!(!found.is_empty(), "{options}");
    };
    same("--id 20001", &|event| event.id == 20001);
    same("--id daemon_started", &|event| event.id == 20001);
    same("--level information", &|_| true);
    same("--since 1h", &|_| true);
    let middle = all[all.len() / 2].time;
    same(&format!("--since {middle}"), &|event| event.time >= middle);
    assert_eq!(n1.events("--limit 2").len(), 2);
    assert_eq!(n1.events("--limit 2").last(), all.last(), "the latest");
    assert!(n1.events("--node n2").iter().all(|event| event.node.as_str() == "n2"));
    n2.kill();
    n2.start();
    n2.wait_for_event(UncleanStop::ENTRY);
    // The events of n2 are missing on n1 until n2 serves its peers again.
    cluster.wait_until_settled(&[n1, n2]);
    let warnings = n1.events("--level warning");
    assert!(warnings.iter().any(|event| event.id == UncleanStop::ENTRY.id), "{warnings:?}");
    assert!(warnings.iter().all(|event| event.level != "information"), "{warnings:?}");
    n1.run("events --level grave").exited(2);
    n1.run("events --since yesterday").exited(2);
}

#[test]
#[ignore = "cargo xtask test"]
fn follow_shows_events_of_every_node_once() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    let mut follow = n1.spawn("events --follow --json");
    let (sender, receiver) = mpsc::channel();
    let lines = BufReader::new(follow.stdout.take().unwrap()).lines();
    let reader = std::thread::spawn(move || {
        for line in lines.map_while(Result::ok) {
            let event: EventRecord = serde_json::from_str(&line).expect("one document per line");
            if sender.send(event).is_err() {
                return;
            }
        }
    });
    let mut seen = Vec::new();
    // The stream starts with the most recent events, so the first line proves that it is connected.
    seen.push(receiver.recv().unwrap());
    n2.token("--node n8");
    n3.kill();
    n3.start();
    n3.until("a member again", |status| status.membership.phase == Phase::Member);
    n3.token("--node n9");
    let tokens = |seen: &[EventRecord]| -> Vec<String> {
        let made = seen.iter().filter(|event| event.id == TokenCreated::ENTRY.id);
        made.filter_map(|event| event.fields["node"].as_str().map(str::to_owned)).collect()
    };
    let unclean =
        |seen: &[EventRecord]| seen.iter().filter(|event| event.id == UncleanStop::ENTRY.id).count();
    eventually("both tokens and the restart to be shown", || {
        seen.extend(receiver.try_iter());
        tokens(&seen).len() >= 2 && unclean(&seen) >= 1
    });
    // Wait for one more event from another node, so that duplicates of the earlier events have time to appear.
    n1.token("--node n7");
    eventually("the last token to be shown", || {
        seen.extend(receiver.try_iter());
        tokens(&seen).contains(&"n7".to_owned())
    });
    assert_eq!(tokens(&seen), ["n8", "n9", "n7"]);
    assert_eq!(unclean(&seen), 1);
    follow.kill().unwrap();
    follow.wait().unwrap();
    drop(receiver);
    reader.join().unwrap();
}

#[test]
#[ignore = "cargo xtask test"]
fn events_survive_sigkill_without_sequence_gaps() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let mut last = Vec::new();
    for round in 1..=6 {
        // Kill the daemon while it writes events. Every event that was visible before must survive.
        std::thread::scope(|scope| {
            let busy = scope.spawn(move || {
                for number in 0..8 {
                    drop(n1.run(&format!("credential create r{round}-{number}")));
                }
            });
            eventually("a few writes", || n1.run("credential list").stdout.contains(&format!("r{round}-2")));
            let seen = own_events(n1);
            n1.kill();
            busy.join().unwrap();
            last = seen;
        });
        n1.start();
        // The daemon responds before it has written its first events, and before it accepts the next round's writes.
        cluster.wait_until_settled(&[n1]);
        eventually("the unclean stop to be logged", || {
            n1.events_with_id(UncleanStop::ENTRY.id).len() >= round
        });
        let now = own_events(n1);
        let numbers: Vec<u64> = now.iter().map(|event| event.seq).collect();
        assert_eq!(numbers, (1..=now.len() as u64).collect::<Vec<_>>(), "round {round}");
        assert_eq!(now[..last.len()], last[..], "earlier events are unchanged, round {round}");
        assert_eq!(now.iter().filter(|event| event.id == UncleanStop::ENTRY.id).count(), round);
        // A change is logged once, even if its log entry is applied again at each start.
        let changes: Vec<_> =
            now.iter().filter_map(|event| event.revision.map(|of| (of, event.id, &event.text))).collect();
        let mut once = changes.clone();
        once.dedup();
        assert_eq!(changes, once);
    }
    n1.stop();
    n1.start();
    let ids = wait_for("the first event after the restart", || {
        let ids: Vec<u32> = own_events(n1).iter().map(|event| event.id).collect();
        (ids.last() != Some(&DaemonStopped::ENTRY.id)).then_some(ids)
    });
    let stopped = ids.iter().rposition(|id| *id == DaemonStopped::ENTRY.id).expect("a stop event");
    assert_eq!(ids[stopped + 1], DaemonStarted::ENTRY.id, "no unclean stop is logged: {ids:?}");
}

#[test]
#[ignore = "cargo xtask test"]
fn events_reach_the_journal_with_their_fields() {
    let cluster = hosts!(1);
    let [n1] = cluster.all();
    let journal = n1.within(|| {
        std::fs::create_dir_all("/run/systemd/journal").unwrap();
        UnixDatagram::bind("/run/systemd/journal/socket").unwrap()
    });
    journal.set_read_timeout(Some(crate::e2e::cluster::WAIT_TIMEOUT)).unwrap();
    n1.start();
    n1.ok("init --name shop");
    let expected = n1.wait_for_event(events::ClusterFormed::ENTRY);
    let mut buffer = vec![0; 1 << 16];
    let entry = loop {
        let length = journal.recv(&mut buffer).unwrap();
        let text = String::from_utf8(buffer[..length].to_vec()).unwrap();
        if text.contains("STEADFAST_EVENT_NAME=CLUSTER_FORMED\n") {
            break text;
        }
    };
    for line in [
        format!("MESSAGE={}", expected.text),
        "PRIORITY=6".to_owned(),
        "SYSLOG_IDENTIFIER=steadfast".to_owned(),
        format!("STEADFAST_EVENT={}", expected.id),
        format!("STEADFAST_SEQ={}", expected.seq),
        "STEADFAST_NODE=n1".to_owned(),
        "STEADFAST_FIELD_CLUSTER=shop".to_owned(),
        "STEADFAST_FIELD_NODE=n1".to_owned(),
    ] {
        assert!(entry.lines().any(|field| field == line), "no {line} in\n{entry}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn every_logged_event_can_be_explained() {
    let cluster = in_process!(2);
    let [n1, _] = cluster.all();
    for event in n1.events("") {
        let text = n1.ok(&format!("explain {}", event.id));
        assert!(text.contains(&event.name), "{text}");
        assert_eq!(n1.ok(&format!("explain {}", event.name)), text);
    }
    n1.run("explain 9999999").exited(1);
}
