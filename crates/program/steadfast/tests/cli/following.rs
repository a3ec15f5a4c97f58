//! Commands that run until they are interrupted.

use crate::cli::fake::FakeNode;
use crate::cli::reading::STATUS;
use crate::cli::steadfast::command_for;
use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Command, Stdio};

/// A running command, which is killed on drop.
struct Running {
    child: Child,
    lines: std::io::Lines<BufReader<ChildStdout>>,
}

impl Running {
    fn start(mut command: Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines }
    }

    /// Reads the next line. If the command prints nothing, the test runner's timeout ends the test.
    fn next_line(&mut self) -> String {
        self.lines.next().unwrap().unwrap()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn event(node: &str, seq: u64, text: &str) -> String {
    let time = "2026-11-22T18:30:00.000Z";
    serde_json::json!({ "seq": seq, "node": node, "time": time, "id": 1011, "name": "NODE_EVICTED",
        "level": "warning", "text": text, "fields": {} })
    .to_string()
}

#[test]
fn followed_events_start_with_the_latest_and_survive_a_lost_connection() {
    let old = event("n2", 9, "old");
    let (one, two, three) = (event("n1", 1, "one"), event("n1", 2, "two"), event("n1", 3, "three"));
    let fake = FakeNode::new()
        .with_response("GET /v1/events", &format!(r#"{{"events":[{old},{one}],"silent":[]}}"#))
        .with_stream("GET /v1/events/stream", &[one.clone(), two.clone()])
        .with_stream("GET /v1/events/stream", &[old, one, two, three]);
    let mut running = Running::start(command_for(&fake, "events --follow -n 1"));
    let texts: Vec<String> =
        (0..3).map(|_| running.next_line().rsplit(' ').next().unwrap().to_owned()).collect();
    assert_eq!(texts, ["one", "two", "three"]);
    let lines: Vec<String> = fake.requests().into_iter().map(|request| request.line).collect();
    assert_eq!(lines[0], "GET /v1/events/stream");
    assert_eq!(lines[1], "GET /v1/events");
    assert_eq!(lines[2], "GET /v1/events/stream?since=2026-11-22T18%3A29%3A00.000Z");
}

#[test]
fn followed_events_in_json_are_one_document_per_line() {
    let fake =
        FakeNode::new().with_stream("GET /v1/events/stream", &[event("n1", 1, "one"), event("n2", 1, "two")]);
    let mut running = Running::start(command_for(&fake, "events --follow --since 1h --json"));
    let seen: Vec<serde_json::Value> =
        (0..2).map(|_| serde_json::from_str(&running.next_line()).unwrap()).collect();
    assert_eq!(seen[1]["node"], "n2");
}

#[test]
fn watched_status_is_printed_once_per_change() {
    let later = STATUS.replace("18:30:00.000Z", "18:30:01.000Z");
    let changed = later.replace("\"revision\":42", "\"revision\":43");
    let fake = FakeNode::new()
        .with_response("GET /v1/status", STATUS)
        .with_response("GET /v1/status", &later)
        .with_response("GET /v1/status", &changed);
    let mut running = Running::start(command_for(&fake, "status --watch --json"));
    assert_eq!(running.next_line(), STATUS);
    assert_eq!(
        running.next_line(),
        changed,
        "a status that differs only in its timestamp must not be printed"
    );
}

#[test]
fn follow_without_a_daemon_exits_with_4() {
    for arguments in ["events --follow", "status --watch"] {
        let done = crate::cli::steadfast::run(crate::cli::steadfast::command(&format!(
            "{arguments} --socket /nonexistent/s"
        )));
        assert_eq!(done.code, Some(4), "{done:?}");
    }
}
