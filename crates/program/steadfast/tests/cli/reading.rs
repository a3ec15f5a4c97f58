//! Read-only commands.

use crate::cli::fake::FakeNode;
use crate::cli::steadfast::{command, command_for, run};
use std::io::Read;
use std::process::Stdio;

/// A status response, on one line.
pub(crate) const STATUS: &str = r#"{"cluster":"shop","revision":42,"node":"n1","leader":"n1","as_of":"2026-11-22T18:30:00.000Z","profile":"default","version":"0.1.0","standing":{"phase":"member","text":"a member, and the cluster has quorum","next":null},"quorum":{"has":true,"votes":1,"needed":1,"present":1,"missing":[],"witness":null},"database":{"state":"ok","reason":null,"free_bytes":1073741824},"baseline":{"generation":null,"rollout":null},"nodes":[{"name":"n1","id":1,"state":"up","voter":true,"lease_remaining_ms":null,"last_seen_ms":null,"networks":[{"address":"10.99.0.1","state":"up"}],"not_ready":[],"version":"0.1.0","failure_domain":null,"joined":"2026-11-22T18:00:00.000Z"}],"groups":[{"name":"web","state":"offline","owner":null,"owners":[],"generation":0,"reason":"not run by this version","protected_by":null,"takeover_bound_ms":null,"resources":[{"name":"ip","type":"ip-address","state":"offline"}]}],"alarms":[]}"#;

const EVENTS: &str = r#"{"events":[{"seq":17,"node":"n2","time":"2026-11-22T18:30:00.000Z","id":1011,"name":"NODE_EVICTED","level":"warning","text":"Node n3 was evicted.","fields":{}}],"silent":[{"node":"n3","reason":"it is down"}]}"#;

/// Removes the formatting from pretty-printed `json`. Each line may contain at most one key.
fn compact(json: &str) -> String {
    json.lines().map(|line| line.trim_start().replacen("\": ", "\":", 1)).collect()
}

#[test]
fn json_output_is_the_response_in_its_original_order() {
    let fake =
        FakeNode::new().with_response("GET /v1/status", STATUS).with_response("GET /v1/events", EVENTS);
    let done = run(command_for(&fake, "status --json"));
    assert_eq!(done.code, Some(0), "{done:?}");
    assert_eq!(compact(&done.stdout), STATUS);
    let done = run(command_for(&fake, "events --json"));
    // Standard output has only the events. Unresponsive nodes are reported on standard error.
    let events = EVENTS.trim_start_matches(r#"{"events":"#).split(r#","silent""#).next().unwrap();
    assert_eq!(compact(&done.stdout), events);
    assert_eq!(done.stderr, "warning: the events of n3 are missing because it did not respond: it is down\n");
}

#[test]
fn component_list_in_json_names_unresponsive_nodes() {
    let components = r#"{"baseline":null,"nodes":[],"silent":[{"node":"n3","reason":"it is down"}]}"#;
    let fake = FakeNode::new().with_response("GET /v1/components", components);
    let done = run(command_for(&fake, "component list --json"));
    assert_eq!(done.code, Some(0), "{done:?}");
    assert_eq!(compact(&done.stdout), components);
    assert_eq!(done.stderr, "n3 did not respond: it is down\n");
}

#[test]
fn group_and_resource_commands_show_parts_of_the_status() {
    let fake = FakeNode::new().with_response("GET /v1/status", STATUS);
    for (arguments, word) in [
        ("status", "node     n1: a member"),
        ("group list", "web    offline"),
        ("group show web", "ip-address"),
        ("resource list", "web    ip"),
        ("resource show web/ip", "type      ip-address"),
    ] {
        let done = run(command_for(&fake, arguments));
        assert_eq!(done.code, Some(0), "{arguments}: {done:?}");
        assert!(done.stdout.contains(word), "{arguments}: {done:?}");
    }
    let done = run(command_for(&fake, "group show wbe"));
    assert_eq!(done.code, Some(1));
    assert!(done.stderr.contains("did you mean `web`?"), "{done:?}");
    let done = run(command_for(&fake, "resource show ip --json"));
    assert!(done.stdout.contains("\"group\": \"web\""), "{done:?}");
}

#[test]
fn event_filters_are_sent_to_the_node() {
    let fake = FakeNode::new().with_response("GET /v1/events", EVENTS);
    let done = run(command_for(&fake, "events --since 15m --id node_evicted --node n2 --level warning -n 5"));
    assert_eq!(done.stdout, "2026-11-22T18:30:00.000Z  n2        warning    1011  Node n3 was evicted.\n");
    let request_line = &fake.requests()[0].line;
    assert_eq!(request_line, "GET /v1/events?id=1011&level=warning&limit=5&node=n2&since=15m");
}

#[test]
fn export_is_byte_exact() {
    let text = "# Grüße\r\n[cluster]\n\nname = \"shop\"   # no line end after this";
    let response = serde_json::json!({ "revision": 7, "text": text }).to_string();
    let fake = FakeNode::new().with_response("GET /v1/export", &response);
    let done = run(command_for(&fake, "export"));
    assert_eq!((done.code, done.stdout.as_str(), done.stderr.as_str()), (Some(0), text, ""));
}

#[test]
fn closed_pipe_is_not_an_error() {
    let response = serde_json::json!({ "revision": 7, "text": "x".repeat(1 << 20) }).to_string();
    let fake = FakeNode::new().with_response("GET /v1/export", &response);
    let mut child =
        command_for(&fake, "export").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stdout = child.stdout.take().unwrap();
    stdout.read_exact(&mut [0; 1]).unwrap();
    drop(stdout);
    let done = child.wait_with_output().unwrap();
    assert_eq!((done.status.code(), done.stderr.as_slice()), (Some(0), b"".as_slice()));
}

#[test]
fn write_error_on_stdout_exits_with_1() {
    let fake = FakeNode::new().with_response("GET /v1/status", STATUS);
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    let done = command_for(&fake, "status").stdout(full).stderr(Stdio::piped()).output().unwrap();
    assert_eq!(done.status.code(), Some(1));
    let stderr = String::from_utf8(done.stderr).unwrap();
    assert!(stderr.contains("cannot write to standard output"), "{stderr}");
}

#[test]
fn output_to_a_pipe_is_coloured_only_on_request() {
    let fake = FakeNode::new().with_response("GET /v1/status", STATUS);
    assert!(!run(command_for(&fake, "status")).stdout.contains('\u{1b}'));
    assert!(run(command_for(&fake, "status --color always")).stdout.contains("\u{1b}[32mup\u{1b}[0m"));
}

#[test]
fn columns_variable_limits_the_line_width() {
    let fake = FakeNode::new().with_response("GET /v1/status", STATUS);
    let mut narrow = command_for(&fake, "status");
    narrow.env("COLUMNS", "40");
    let done = run(narrow);
    assert!(done.stdout.lines().all(|line| line.chars().count() <= 40), "{}", done.stdout);
}

#[test]
fn help_and_version_go_to_standard_output() {
    for arguments in ["--help", "--version", "apply --help", "help token create"] {
        let done = run(command(arguments));
        assert_eq!((done.code, done.stderr.as_str()), (Some(0), ""), "{arguments}");
        assert!(!done.stdout.is_empty());
    }
    let help = run(command("--help")).stdout;
    assert!(help.contains("Exit codes: 0 success, 1 the request was rejected or failed"), "{help}");
}
