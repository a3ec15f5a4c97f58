//! Compares each page with its golden HTML, and checks escaping. `UPDATE_GOLDEN=1` regenerates the golden files.

use crate::configuration::fields::{SectionKind, Target, fields};
use crate::frame::Frame;
use crate::*;
use api::verb::Verb;
use api::{NodeState, Phase, PlanInputs, Problem, ProblemKind, Status};
use model::stored::{ClusterState, EventRecord, Role};
use planner::{NodeAvailability, NodeView, Takeover, View};
use serde_json::json;

/// A three-node cluster with one group on its second node.
const STATUS: &str = r#"{"cluster":"shop","revision":42,"node":"n1","leader":"n1","as_of":"2026-11-22T18:30:05.000Z",
"profile":"default","version":"0.1.0","standing":{"phase":"member","text":"member of cluster shop","next":null},
"quorum":{"has":true,"votes":3,"needed":2,"present":3,"missing":[],"witness":null},
"database":{"state":"ok","reason":null,"free_bytes":1},"baseline":{"generation":null,"rollout":null},
"nodes":[NODES],"groups":[{"name":"web","state":"online","owner":"n2","generation":3,"reason":"REASON",
"protected_by":"gate","takeover_bound_ms":1450,"protection":{"state":"protected","successor":"n1","after_ms":1450,
"reason":"FORECAST","losses":[{"node":"n2","outcome":"takeover","successor":"n1","after_ms":1450,"reason":"FORECAST"}]},
"resources":[{"name":"ip","type":"ip-address","state":"online"}]}],
"alarms":[{"event":1177,"node":"n3","text":"ALARM"}]}"#;

const NODE: &str = r#"{"name":"N","id":1,"state":"up","voter":true,"lease_remaining_ms":null,"last_seen_ms":null,
"networks":[{"address":"10.0.0.1","state":"up"}],"not_ready":[],"version":"0.1.0","failure_domain":null,
"joined":"2026-11-22T18:00:00.000Z"}"#;

fn status() -> Status {
    let nodes = ["n1", "n2", "n3"].map(|name| NODE.replace("\"N\"", &format!("\"{name}\""))).join(",");
    serde_json::from_str(&STATUS.replace("NODES", &nodes)).unwrap()
}

fn event() -> EventRecord {
    EventRecord {
        seq: 1,
        node: "n1".parse().unwrap(),
        time: "2026-11-22T18:30:00.000Z".parse().unwrap(),
        id: 1177,
        name: "QUORUM_LOST".to_owned(),
        level: "critical".to_owned(),
        text: "EVENT".to_owned(),
        fields: Default::default(),
        revision: None,
    }
}

/// Two nodes, one of which has an older library.
const COMPONENTS: &str = r#"{"baseline":4,"silent":[{"node":"n3","reason":"it is down"}],"nodes":[
{"node":"n1","subjects":[],"components":[],"findings":[],"differ":0,"maintenance":false,"troubles":[]},
{"node":"n2","subjects":[],"components":[],"differ":3,"maintenance":false,"troubles":["TROUBLE"],
"findings":[{"what":"/usr/lib/libweb.so.1","class":"older","text":"FINDING"}]}]}"#;

const ROLLOUT: &str = r#"{"id":3,"purpose":"repair","by":"alice","started":"2026-11-22T18:30:00.000Z","state":"running",
"at":"AT","nodes":[{"name":"n2","state":"draining"}]}"#;

const FILE: &str = "[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\npreferred_owners = [\"n2\"]\n\
                    [[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\naddress = \"10.0.0.9/24\"\n";

fn frame() -> Frame {
    Frame {
        cluster: Some("shop".to_owned()),
        node: "n1".to_owned(),
        as_of: "2026-11-22T18:30:05.000Z".to_owned(),
        user: Some("night".to_owned()),
        role: Some(Role::Administrator),
        has_quorum: true,
        ..Frame::default()
    }
}

/// Returns the cluster of [`STATUS`] with `change` applied.
fn snapshot(change: impl FnOnce(&mut Status, &mut PlanInputs)) -> Snapshot {
    let (spec, mut status) = (declaration::parse(FILE).unwrap().spec, status());
    let nodes = status
        .nodes
        .iter()
        .map(|node| NodeView::new(node.name.parse().unwrap(), NodeAvailability::Up))
        .collect();
    let view = planner::foresight::settled_view(&spec, &View { nodes, ..View::default() });
    let (node, steps, remarks) = Default::default();
    let mut inputs = PlanInputs { made: None, node, leads: true, revision: 42, spec, view, steps, remarks };
    change(&mut status, &mut inputs);
    Snapshot {
        events: vec![event()],
        ..Snapshot::new(status, inputs, serde_json::from_str(COMPONENTS).unwrap())
    }
}

fn lose_protection(status: &mut Status, state: api::ProtectionState) {
    let protection = status.groups[0].protection.as_mut().unwrap();
    (protection.state, protection.losses[0].outcome) = (state, api::LossOutcome::Down);
}

fn lose_owner(status: &mut Status, inputs: &mut PlanInputs, takeover: Takeover) {
    (status.nodes[1].state, status.groups[0].state) = (NodeState::Down, api::GroupState::Pending);
    status.groups[0].protection.as_mut().unwrap().state = api::ProtectionState::Inactive;
    inputs.view.nodes[1].availability = NodeAvailability::Down;
    inputs.view.groups.values_mut().next().unwrap().instances[0].takeover = takeover;
}

/// Compares the page's `main` element with its golden file, and checks that the page contains each of `words`.
#[track_caller]
fn check_page(name: &str, page: Html, words: &[&str]) {
    let page = page.into_string();
    for word in words {
        assert!(page.contains(word), "{word}: {page}");
    }
    let main = page[page.find("<main").unwrap()..page.find("</main>").unwrap()].to_owned();
    let main = ["<section", "<tr", "<td", "<th ", "<li", "<p", "<div"]
        .iter()
        .fold(main, |text, tag| text.replace(tag, &format!("\n{tag}")));
    let path = format!("{}/tests/golden/{name}.html", env!("CARGO_MANIFEST_DIR"));
    test_support::golden::assert_current(path, &(main + "\n"));
}

#[track_caller]
fn check_overview(name: &str, words: &[&str], change: impl FnOnce(&mut Status, &mut PlanInputs)) {
    let snapshot = snapshot(change);
    check_page(
        name,
        overview::page(&Frame { has_quorum: snapshot.status.quorum.has, ..frame() }, &snapshot, ""),
        words,
    );
}

#[test]
fn overview_shows_group_states_and_forecast() {
    check_overview(
        "healthy",
        &["All groups are online.", "would survive the loss of any one node", "takes over", "1.5 s"],
        |_, _| {},
    );
    check_overview("one-owner", &["if n2 is lost, web stays down.", "not allowed"], |status, inputs| {
        lose_protection(status, api::ProtectionState::ByDesign);
        inputs.spec.groups[0].possible_owners = vec!["n2".parse().unwrap()];
    });
    check_overview("maintenance", &["if n2 is lost, web stays down.", "unprotected"], |status, inputs| {
        lose_protection(status, api::ProtectionState::Unprotected);
        inputs.view.groups.values_mut().for_each(|group| group.maintenance = true);
    });
    check_overview("degraded", &["web is degraded."], |status, _| {
        status.groups[0].degraded = Some("1 of 2 instances running".to_owned());
    });
    check_overview(
        "failed",
        &["web is down.", "no forecast until a group is running", "failed here"],
        |status, _| {
            status.groups[0].state = api::GroupState::Failed;
        },
    );
    check_overview("stopped", &["web was stopped on request.", "Start…"], |status, inputs| {
        status.groups[0].state = api::GroupState::Offline;
        inputs.view.groups.values_mut().for_each(|group| group.wanted_offline = true);
    });
    check_overview("no-groups", &["No groups are configured yet.", "steadfast apply"], |status, _| {
        status.groups.clear();
    });
    check_overview("nine-nodes", &["Runs on", "Also ready", "/console/node/n9"], |status, _| {
        let first = status.nodes[0].clone();
        status
            .nodes
            .extend((4..=9).map(|number| api::NodeStatus { name: format!("n{number}"), ..first.clone() }));
    });
}

#[test]
fn overview_shows_node_loss_and_quorum_loss() {
    check_overview(
        "takeover",
        &["web is being taken over.", "1.3 s at most", "ran here"],
        |status, inputs| {
            lose_owner(status, inputs, Takeover::At(inputs.view.now.unix_ms + 1_250));
        },
    );
    check_overview("waits", &["web needs confirmation.", "Confirm down…"], |status, inputs| {
        lose_owner(status, inputs, Takeover::Never("it has a disk".to_owned()));
        (status.alarms[0].event, status.alarms[0].text) = (20909, "group web stays down".to_owned());
    });
    check_overview("no-leader", &["n1 cannot reach a leader."], |_, inputs| inputs.leads = false);
    check_overview(
        "no-quorum",
        &["n1 has no quorum (1 of 3 votes)", "The state of n2 and n3 is unknown", "last known here"],
        |status, inputs| {
            (status.membership.phase, status.quorum.has, inputs.leads) = (Phase::NoQuorum, false, false);
            (status.quorum.present, status.quorum.missing) = (1, vec!["n2".to_owned(), "n3".to_owned()]);
        },
    );
    check_page("no-cluster", sign_in::page(&Frame::default(), None), &["steadfast init", "steadfast join"]);
}

#[test]
fn overview_shows_the_tiebreaker_and_its_state() {
    for (summary, mark) in [
        ("w at 10.0.0.3:7400: up, votes", crate::marks::Mark::Good),
        ("w at 10.0.0.3:7400: no heartbeat, votes", crate::marks::Mark::Bad),
        ("vote in dir:/mnt/nas: uploads: not responding, votes when needed", crate::marks::Mark::Bad),
    ] {
        let now = snapshot(|status, _| status.quorum.witness = Some(summary.to_owned()));
        let page = overview::page(&frame(), &now, "").into_string();
        let expected = format!("<h2>Tiebreaker</h2><p>{}{summary}</p>", mark.icon().into_string());
        assert!(page.contains(&expected), "{page}");
    }
}

/// One hour, of which web was down for the second quarter.
fn outage_history(reason: &str) -> api::History {
    let time = |minute: u32| format!("2026-11-22T17:{minute:02}:00.000Z");
    let online = json!({"kind": "moved", "start": time(30), "duration_ms": 1_800_000, "node": "n2"});
    let down =
        json!({"kind": "down", "start": time(15), "end": time(30), "duration_ms": 900_000, "node": "n1"});
    let group = json!({"name": "web", "addresses": ["10.0.0.9"], "current": online, "availability_percent": 66.6,
        "uptime_ms": 1_800_000, "downtime_ms": 900_000, "incidents": 1, "failovers": 1, "timeline": [down, online]});
    let incident = json!({"group": "web", "start": time(15), "end": time(30), "duration_ms": 900_000,
        "cause": "failure", "reason": reason, "node": "n1", "recovered_on": "n2", "is_failover": true,
        "is_unconfirmed": false, "phases": [{"phase": "recovery", "duration_ms": 900_000}]});
    let history = json!({"since": time(0), "until": "2026-11-22T18:00:00.000Z", "is_recording": true,
        "groups": [group], "incidents": [incident], "incident_count": 51});
    serde_json::from_value(history).unwrap()
}

/// Renders all pages with `text` in every position where a node, an agent or a user supplies the content.
fn pages_with(text: &str) -> Vec<(&'static str, Html)> {
    let mut now = snapshot(|status, _| {
        (status.groups[0].reason, status.alarms[0].text) = (text.to_owned(), text.to_owned());
    });
    (now.events[0].text, now.components.nodes[1].findings[0].text) = (text.to_owned(), text.to_owned());
    now.status.quorum.witness = Some(text.to_owned());
    let running = api::RolloutStatus { at: Some(text.to_owned()), ..serde_json::from_str(ROLLOUT).unwrap() };
    let frame = &Frame { rollout: Some(running.clone()), ..frame() };
    let outlook = api::GroupOutlook {
        group: "web".to_owned(),
        nodes: now.verdicts[0].nodes.clone(),
        takeover: Vec::new(),
    };
    let intent = serde_json::from_value(json!({"verb": Verb::Evict, "subject": text})).unwrap();
    let preview = json!({"revision": 1, "title": text, "meaning": text, "command": text, "destinations": [], "groups": [], "notes": [text]});
    let problem = Problem::new(ProblemKind::Conflict, text);
    let target = Target {
        section: SectionKind::Node,
        group: String::new(),
        name: text.to_owned(),
        kind: String::new(),
    };
    let mut fields = fields(&target, &[]);
    fields.iter_mut().for_each(|field| field.value = text.to_owned());
    let sessions =
        serde_json::from_value(json!([{"user": text, "from": text, "node": text, "began": ""}])).unwrap();
    let found = api::Events { events: now.events.clone(), silent: Vec::new(), older: Some(text.to_owned()) };
    let (history, only_web) =
        (outage_history(text), api::HistoryQuery { group: Some("web".to_owned()), ..Default::default() });
    vec![
        ("history", crate::history::page(frame, &only_web, Default::default(), &history)),
        ("filter", overview::page(frame, &now, text)),
        ("group", group::page(frame, &now, &now.status.groups[0], &outlook, &history)),
        ("node", node::page(frame, &now, &now.status.nodes[0])),
        ("components", components::page(frame, &now, &now.components)),
        ("rollout", rollout::page(frame, Some(&running))),
        ("events", crate::events::page(frame, &api::EventQuery::default(), &found)),
        ("preview", verb::page(frame, &intent, &serde_json::from_value(preview).unwrap(), Some(&problem))),
        ("what-if-refused", what_if::page(frame, &now, &[text.to_owned()])),
        (
            "access",
            access::page(
                frame,
                &now,
                &access::Access {
                    credentials: Vec::new(),
                    tokens: Vec::new(),
                    secrets: Vec::new(),
                    sessions,
                },
            ),
        ),
        ("configuration", configuration::page(frame, &now, "")),
        ("form", configuration::form::section_form(frame, &target, &fields, 1, Some(&problem))),
        ("text", configuration::form::text_form(frame, text, 1, None)),
        ("sign-in", sign_in::page(frame, Some(text))),
    ]
}

#[test]
fn rollout_page_shows_the_command_and_output_of_an_os_update_as_text() {
    let update = api::RolloutStatus {
        command: Some("sh -c '<i>'".to_owned()),
        reason: Some("the output ends with: `<u>`".to_owned()),
        ..serde_json::from_str(ROLLOUT).unwrap()
    };
    let page = rollout::page(&frame(), Some(&update)).into_string();
    assert!(page.contains("<code>sh -c '&lt;i&gt;'</code>") && page.contains("&lt;u&gt;"), "{page}");
}

#[test]
fn every_page_shows_rollout_progress() {
    for (name, page) in pages_with("TEXT") {
        check_page(name, page, &["Rolling repair: running", "n2 draining"]);
    }
}

/// The primary on n1 is lost, and neither replica is in sync.
fn stale_replicas() -> Option<Vec<api::ReplicaStatus>> {
    serde_json::from_value(json!([
        {"node": "n1", "role": "down", "state": "unknown", "in_sync": true},
        {"node": "n2", "role": "replica", "state": "disconnected", "in_sync": false, "position": "0/60 on timeline 2"},
        {"node": "n3", "role": "replica", "state": "cloning", "in_sync": false, "percent_done": 42, "problem": "<b>"},
    ]))
    .unwrap()
}

#[test]
fn group_page_shows_replication_and_offers_promotion_to_administrators() {
    let now = snapshot(|status, _| status.groups[0].replication = stale_replicas());
    let outlook = api::GroupOutlook { group: "web".to_owned(), nodes: Vec::new(), takeover: Vec::new() };
    let page = |role| {
        group::page(
            &Frame { role: Some(role), ..frame() },
            &now,
            &now.status.groups[0],
            &outlook,
            &outage_history(""),
        )
    };
    let words = ["at 0/60 on timeline 2", "42% done", "&lt;b&gt;", "to=n2&amp;verb=promote"];
    check_page("group-replication", page(Role::Administrator), &words);
    assert!(!page(Role::Operator).into_string().contains("promote"));
}

#[test]
fn metrics_show_role_replication_state_and_lag() {
    let mut status = status();
    status.groups[0].replication = stale_replicas();
    status.groups[0].replication.as_mut().unwrap()[1].lag_bytes = Some(512);
    let text = metrics::exposition(&status, &ClusterState::default(), None);
    let text = text.replace("cluster=\"shop\",group=\"web\",", "");
    for sample in [
        r#"instance_role{node="n1",role="down"} 1"#,
        r#"instance_role{node="n1",role="primary"} 0"#,
        r#"replication_state{node="n3",state="cloning"} 1"#,
        r#"replication_in_sync{node="n2"} 0"#,
        r#"replication_lag_bytes{node="n2"} 512"#,
        r#"replication_clone_percent{node="n3"} 42"#,
    ] {
        assert!(text.contains(&format!("steadfast_{sample}\n")), "{sample}: {text}");
    }
    assert!(!text.contains(r#"lag_bytes{node="n1"}"#), "an unknown lag is not zero");
}

#[test]
fn what_if_page_shows_simulated_placement() {
    let page = what_if::page(&frame(), &snapshot(|_, _| {}), &["node:n2=down".to_owned()]);
    check_page(
        "what-if",
        page,
        &["nothing would stay down", "web would move", "?if=node:n2=down,node:n1=down"],
    );
}

#[test]
fn markup_in_text_is_escaped() {
    for (name, page) in pages_with("<script>alert(1)</script>`<script>`\" onload=\"alert(2)") {
        let page = page.into_string();
        assert!(
            !page.contains("<script>") && !page.contains("\" onload=\"") && page.contains("&lt;script&gt;"),
            "{name}: {page}"
        );
    }
    let unescaped = ["Pre", "Escaped"].concat();
    let found = std::process::Command::new("grep").args(["-rl", &unescaped, "src"]).output().unwrap();
    assert_eq!(found.status.code(), Some(1), "{found:?}");
}

#[test]
fn dashboard_and_docs_match_exported_metrics() {
    let text = metrics::exposition(&status(), &ClusterState::default(), None);
    assert!(text.contains("steadfast_group_takeover_bound_seconds{cluster=\"shop\",group=\"web\"} 1.45\n"));
    assert!(
        text.contains("steadfast_group_protection{cluster=\"shop\",group=\"web\",state=\"protected\"} 1\n")
    );
    assert!(text.contains(
        "steadfast_group_successor_wait_seconds{cluster=\"shop\",group=\"web\",node=\"n1\"} 1.45\n"
    ));
    let in_maintenance = ClusterState { maintenance: true, ..ClusterState::default() };
    assert!(
        metrics::exposition(&status(), &in_maintenance, None)
            .contains("steadfast_maintenance{cluster=\"shop\"} 1\n")
    );
    let counters =
        api::GroupCounters { group: "web".to_owned(), failovers: 1, failures: 2, downtime_ms: 1_500 };
    let text = text + metrics::counter_exposition(&status(), &[counters]).as_str();
    assert!(text.contains("steadfast_group_downtime_seconds_total{cluster=\"shop\",group=\"web\"} 1.5\n"));
    let names: Vec<&str> =
        text.lines().filter_map(|line| line.strip_prefix("# HELP steadfast_")?.split(' ').next()).collect();
    for used in include_str!("../../../../packaging/grafana-dashboard.json").split("steadfast_").skip(1) {
        assert!(names.contains(&used.split(['{', ',']).next().unwrap()), "{used}");
    }
    for name in names {
        assert!(include_str!("../../../../docs/metrics.md").contains(&format!("`{name}`")), "{name}");
    }
}

#[test]
fn no_page_promises_a_takeover_that_the_forecast_does_not() {
    type Change = fn(&mut Status);
    let cases: [(&str, Change); 3] = [
        ("if n2 is lost, web stays down.", |status| {
            lose_protection(status, api::ProtectionState::Unprotected);
        }),
        ("if n2 is lost, web may stay down.", |status| {
            status.groups[0].protection.as_mut().unwrap().state = api::ProtectionState::Unprotected;
        }),
        ("There is no forecast until a group is running.", |status| {
            status.groups[0].state = api::GroupState::Failed;
        }),
    ];
    for (summary, change) in cases {
        let snapshot = snapshot(|status, _| change(status));
        let page = overview::page(&frame(), &snapshot, "").into_string();
        assert!(page.contains(summary), "{page}");
        assert!(!["takes over", "would survive", "1.5 s"].iter().any(|text| page.contains(text)), "{page}");
        let simulated = what_if::page(&frame(), &snapshot, &["node:n2=down".to_owned()]).into_string();
        assert_eq!(simulated.contains("web may stay down."), summary.contains("may stay"), "{simulated}");
    }
}

#[test]
fn forecast_summary_does_not_cover_groups_that_are_down() {
    let snapshot = snapshot(|status, _| {
        let failed = api::GroupStatus {
            name: "db".to_owned(),
            state: api::GroupState::Failed,
            ..status.groups[0].clone()
        };
        status.groups.push(failed);
    });
    let expected = ("db is down.", "The running groups would survive the loss of any one node.");
    assert_eq!(headline::headline(&snapshot), (expected.0.to_owned(), expected.1.to_owned()));
}
