//! Tests that node responses match the right articles, and that articles name valid commands.

use super::facts::{Responses, collect_facts, unreachable_facts};
use crate::args::Cli;
use crate::golden::check_screen;
use crate::paint::paint;
use crate::render::doctor as render;
use crate::render::samples;
use ::articles::{Diagnosis, all, diagnose};
use api::client::Client;
use api::{Alarm, Components, Events, FindingInfo, NodeComponents, NodeState, Status};
use clap::Parser;
use model::stored::EventRecord;
use serde_json::json;
use std::collections::BTreeMap;

const LIBRARY: &str = "/usr/lib/helped/libhelper.so.4.0";

fn node(name: &str, findings: Vec<FindingInfo>) -> NodeComponents {
    NodeComponents {
        node: name.to_owned(),
        unvalidated: Vec::new(),
        subjects: Vec::new(),
        components: Vec::new(),
        differ: findings.len() as u64,
        findings,
        maintenance: false,
        troubles: Vec::new(),
        stale: BTreeMap::new(),
    }
}

fn older_library_finding() -> FindingInfo {
    let text = format!("{LIBRARY} is older: baseline 1 expects helped 4.0-1; found helped 3.0-1.");
    FindingInfo { what: LIBRARY.to_owned(), class: api::ComponentState::Older, text }
}

fn event(node: &str, id: u32, fields: &serde_json::Value) -> EventRecord {
    let fields = fields.as_object().cloned().unwrap_or_default();
    EventRecord { id, fields, ..samples::event(node, 1, None) }
}

/// The cluster state after an option pack was unpacked on n2 and n3.
fn option_pack() -> (Status, Responses) {
    let mut status = samples::three_nodes();
    let text = "tape cannot be used: /opt/tape/libtape.so needs the symbol helper_flush".to_owned();
    status.alarms = vec![Alarm { event: 1058, node: "n3".to_owned(), text }];
    let process = json!({ "path": LIBRARY, "process": "process 4711 (tar)" });
    let events = Events { events: vec![event("n2", 21010, &process)], silent: Vec::new(), older: None };
    let nodes = vec![
        node("n1", Vec::new()),
        node("n2", vec![older_library_finding()]),
        node("n3", vec![older_library_finding()]),
    ];
    let components = Components { baseline: Some(1), nodes, silent: Vec::new() };
    (
        status,
        Responses { events_begin: None, events: Some(events), components: Some(components), inputs: None },
    )
}

fn ids(found: &[Diagnosis]) -> Vec<&str> {
    found.iter().map(|diagnosis| diagnosis.article.id.as_str()).collect()
}

#[test]
fn unpacked_option_pack_matches_sf_0001() {
    let (status, responses) = option_pack();
    let found = diagnose(&collect_facts(&status, &responses));
    assert_eq!(ids(&found), ["SF-0001"]);
    check_screen("doctor.txt", &render::matches(&found, None));
    assert_eq!(
        render::advice(&found, false),
        "1 article matches; `steadfast doctor --fix` runs: steadfast repair"
    );
}

#[test]
fn healthy_cluster_matches_no_article() {
    let status = samples::three_nodes();
    let nothing = Events::default();
    let responses = Responses { events: Some(nothing), ..Responses::default() };
    assert_eq!(ids(&diagnose(&collect_facts(&status, &responses))), [""; 0]);
}

#[test]
fn long_drain_is_detected_from_its_start_event() {
    let mut status = samples::three_nodes();
    status.nodes[1].state = NodeState::Draining;
    let drained = |events| {
        let responses = Responses { events, ..Responses::default() };
        ids(&diagnose(&collect_facts(&status, &responses))).contains(&"SF-0029")
    };
    let today = event("n1", 20907, &json!({ "node": "n2" }));
    assert!(
        !drained(Some(Events { events: vec![today], silent: Vec::new(), older: None })),
        "it was drained today"
    );
    assert!(drained(Some(Events::default())), "the drain is older than the last day's events");
    assert!(!drained(None), "without events the start of the drain is unknown");
    let mut serviced = status.clone();
    serviced.baseline.rollout = Some("1 (repair, 0 of 1 nodes done)".to_owned());
    let responses = Responses { events: Some(Events::default()), ..Responses::default() };
    assert_eq!(
        ids(&diagnose(&collect_facts(&serviced, &responses))),
        [""; 0],
        "the drain is part of a rollout"
    );
}

#[test]
fn unreachable_daemon_reports_socket_and_error() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let error = runtime.block_on(Client::unix("/nonexistent/s").status()).unwrap_err();
    let found = diagnose(&unreachable_facts(&error));
    assert_eq!(ids(&found), ["SF-0031"]);
    let text = paint(&render::matches(&found, Some(80)), false);
    assert!(text.contains("/nonexistent/s: no such socket") && text.contains("systemctl"), "{text}");
}

/// Every resolution must parse as a command of this program.
#[test]
fn all_article_commands_parse() {
    let steps = all().iter().flat_map(|article| article.resolution.iter().map(move |step| (article, step)));
    for (article, step) in steps {
        let Some(command) = step.run.as_ref().or(step.decide.as_ref()) else { continue };
        let value = |word: &str| match word {
            "{type}" => "dummy".to_owned(),
            "{resource}" => "web/ip".to_owned(),
            "{node}" | "NODE" => "n1".to_owned(),
            "NAME" => "shop".to_owned(),
            word => word.to_owned(),
        };
        let line: Vec<String> =
            std::iter::once("steadfast".to_owned()).chain(command.split(' ').map(value)).collect();
        assert!(line[1] != "doctor", "{}: a resolution must not run `doctor`", article.id);
        let parsed = Cli::try_parse_from(&line);
        assert!(parsed.is_ok(), "{}: {}: {}", article.id, line.join(" "), parsed.unwrap_err());
    }
}

/// `SF-0026` matches on the text that resource types report for a timeout.
#[test]
fn timeout_message_matches_sf_0026() {
    let outcome = resource_api::Outcome::failed(resource_api::Failure::TimedOut, "monitor, 20 s");
    let failed = |minute: u32| {
        let mut event = event("n2", 1069, &json!({ "resource": "web/site", "problem": outcome.to_string() }));
        event.time = format!("2026-11-22T18:{minute}:00Z").parse().unwrap();
        event
    };
    let events = Some(Events { events: vec![failed(10), failed(20)], silent: Vec::new(), older: None });
    let responses = Responses { events, ..Responses::default() };
    let mut status = samples::three_nodes();
    assert!(diagnose(&collect_facts(&status, &responses)).is_empty(), "the failures were cleared");
    status.groups[0].resources[1].state = api::ResourceState::Failed;
    assert_eq!(ids(&diagnose(&collect_facts(&status, &responses))), ["SF-0026"]);
}
