//! Tests for `steadfast apply`.

use crate::cli::fake::FakeNode;
use crate::cli::steadfast::{command_for, run, run_with_stdin};

const CHANGED: &str = r#"{"revision":42,"changed":true,"diff":["+ group web"],"warnings":[]}"#;
const SAME: &str = r#"{"revision":42,"changed":false,"diff":[],"warnings":[]}"#;
const INVALID: &str = r#"{"kind":"invalid-file","message":"unknown resource type `ip-adress`","diagnostics":[{"line":2,"column":8,"length":11,"message":"unknown resource type `ip-adress`","suggestion":"ip-address","source_line":"type = \"ip-adress\""}]}"#;

fn write_file(fake: &FakeNode, name: &str, contents: &[u8]) -> String {
    let path = fake.socket().with_file_name(name);
    std::fs::write(&path, contents).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn change_exits_with_0_and_dry_run_with_changes_exits_with_3() {
    let fake = FakeNode::new().with_response("POST /v1/apply", CHANGED);
    let path = write_file(&fake, "cluster.toml", b"[cluster]\nname = \"shop\"\n");
    let done = run(command_for(&fake, &format!("apply -f {path}")));
    assert_eq!((done.code, done.stdout.as_str()), (Some(0), "+ group web\n"));
    assert_eq!(done.stderr, "applied: the cluster is at revision 42\n");
    let done = run(command_for(&fake, &format!("apply -f {path} --dry-run --if-revision 41")));
    assert_eq!(done.code, Some(3));
    assert!(done.stderr.starts_with("nothing was changed"), "{done:?}");
    let request_body = &fake.requests()[1].body;
    assert_eq!(request_body, r#"{"text":"[cluster]\nname = \"shop\"\n","dry_run":true,"if_revision":41}"#);
    let done = run(command_for(&fake, &format!("apply -f {path} --dry-run --json")));
    assert_eq!(done.code, Some(3));
    assert!(done.stdout.contains("\"changed\": true"), "{done:?}");
}

#[test]
fn dry_run_from_stdin_without_changes_exits_with_0() {
    let fake = FakeNode::new().with_response("POST /v1/apply", SAME);
    let done = run_with_stdin(command_for(&fake, "apply -f - --dry-run"), "[cluster]\n");
    assert_eq!((done.code, done.stdout.as_str()), (Some(0), ""));
    assert!(fake.requests()[0].body.starts_with(r#"{"text":"[cluster]\n""#));
}

#[test]
fn errors_are_shown_with_their_source_line() {
    let fake = FakeNode::new().with_problem("POST /v1/apply", 422, INVALID);
    let path = write_file(&fake, "cluster.toml", b"[cluster]\ntype = \"ip-adress\"\n");
    let done = run(command_for(&fake, &format!("apply -f {path}")));
    assert_eq!((done.code, done.stdout.as_str()), (Some(1), ""));
    let expected = format!(
        "error: {path}:2:8: unknown resource type `ip-adress`\n  |\n2 | type = \"ip-adress\"\n  |        \
         ^^^^^^^^^^^\n  = try: ip-address\nerror: {path} has 1 error; nothing was changed\n"
    );
    assert_eq!(done.stderr, expected);
}

#[test]
fn unreadable_file_is_named_and_no_request_is_sent() {
    let fake = FakeNode::new().with_response("POST /v1/apply", CHANGED);
    let missing = "/nonexistent/cluster.toml".to_owned();
    for path in [missing, write_file(&fake, "binary", b"a\n\xff"), "/dev/zero".to_owned(), "/".to_owned()] {
        let done = run(command_for(&fake, &format!("apply -f {path}")));
        assert_eq!(done.code, Some(1), "{done:?}");
        assert!(done.stderr.contains(&path), "{done:?}");
    }
    assert!(fake.requests().is_empty());
}
