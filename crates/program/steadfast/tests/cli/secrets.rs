//! Commands that handle secrets: where the secrets are written, and where they must not appear.

use crate::cli::fake::FakeNode;
use crate::cli::steadfast::{command_for, run, run_with_stdin};
use std::os::unix::fs::PermissionsExt;

const JOINED: &str =
    r#"{"cluster":"shop","node":"n2","voter":true,"warnings":["10.99.1.2 does not answer"]}"#;

#[test]
fn init_prints_the_join_command() {
    let response = r#"{"cluster":"shop","node":"n1","address":"10.99.0.1:7400","token":"sfj1_x","token_expires":"2026-11-22T19:30:00.000Z"}"#;
    let fake = FakeNode::new().with_response("POST /v1/init", response);
    let done = run(command_for(&fake, "init --name shop"));
    assert_eq!(
        (done.code, done.stdout.as_str()),
        (Some(0), "steadfast join 10.99.0.1:7400 --token sfj1_x\n")
    );
    assert!(done.stderr.contains("created cluster shop with n1 as its first node"), "{done:?}");
    assert_eq!(fake.requests()[0].body, r#"{"name":"shop"}"#);
}

#[test]
fn token_create_prints_the_token_and_nothing_else() {
    let response = r#"{"token":"sfj1_x","expires":"2026-11-22T19:30:00.000Z","address":"10.99.0.1:7400"}"#;
    let fake = FakeNode::new().with_response("POST /v1/tokens", response);
    let done = run(command_for(&fake, "token create --node n2 --ttl 90m"));
    assert_eq!((done.code, done.stdout.as_str()), (Some(0), "sfj1_x\n"));
    assert!(done.stderr.contains("steadfast join 10.99.0.1:7400 --token -"), "{done:?}");
    assert_eq!(fake.requests()[0].body, r#"{"node":"n2","ttl_s":5400}"#);
}

#[test]
fn join_takes_the_token_from_standard_input() {
    let fake = FakeNode::new().with_response("POST /v1/join", JOINED);
    let done = run_with_stdin(command_for(&fake, "join 10.99.0.1 --token -"), " sfj1_x\n");
    assert_eq!((done.code, done.stdout.as_str()), (Some(0), ""));
    assert_eq!(done.stderr, "n2 joined cluster shop as a voter\nwarning: 10.99.1.2 does not answer\n");
    assert_eq!(fake.requests()[0].body, r#"{"address":"10.99.0.1:7400","token":"sfj1_x"}"#);
    let done = run(command_for(&fake, "join 10.99.0.1:7400 --token sfj1_y"));
    assert_eq!(done.code, Some(0));
    assert!(fake.requests()[1].body.contains("sfj1_y"));
}

#[test]
fn join_without_a_token_sends_no_request() {
    let fake = FakeNode::new().with_response("POST /v1/join", JOINED);
    let done = run_with_stdin(command_for(&fake, "join 10.99.0.1 --token -"), "\n");
    assert_eq!(done.code, Some(2));
    assert!(done.stderr.contains("no join token was found on standard input"), "{done:?}");
    assert!(fake.requests().is_empty());
}

#[test]
fn lists_show_no_secrets_and_report_when_empty() {
    let token = r#"[{"id":"0101010101010101","node":null,"state":"used","by":"root on n1","expires":"2026-11-22T19:30:00.000Z","used_by":"n2"}]"#;
    let credential = r#"[{"name":"ops","form":"token","role":"administrator","by":"root on n1","created":"2026-11-22T18:30:00.000Z","expires":null}]"#;
    let fake = FakeNode::new()
        .with_response("GET /v1/tokens", token)
        .with_response("GET /v1/tokens", "[]")
        .with_response("GET /v1/credentials", credential)
        .with_response("GET /v1/credentials", "[]");
    assert!(run(command_for(&fake, "token list")).stdout.contains("0101010101010101  any   used by n2"));
    assert_eq!(run(command_for(&fake, "token list")).stdout, "no join tokens\n");
    assert!(run(command_for(&fake, "credential list")).stdout.contains("ops   token  administrator  never"));
    assert_eq!(run(command_for(&fake, "credential list --json")).stdout, "[]\n");
}

#[test]
fn certificate_key_is_readable_only_by_its_owner() {
    let response = r#"{"name":"ops","token":null,"certificate":"CERT\n","key":"KEY\n","ca_certificate":"CA\n","expires":null}"#;
    let fake = FakeNode::new().with_response("POST /v1/credentials", response);
    let dir = fake.socket().with_file_name("out");
    let create = format!("credential create ops --certificate --out {}", dir.display());
    let done = run(command_for(&fake, &create));
    assert_eq!((done.code, done.stdout.as_str()), (Some(0), ""), "{done:?}");
    assert_eq!(std::fs::read_to_string(dir.join("ca.pem")).unwrap(), "CA\n");
    assert_eq!(std::fs::read_to_string(dir.join("ops.key")).unwrap(), "KEY\n");
    assert_eq!(dir.join("ops.key").metadata().unwrap().permissions().mode() & 0o777, 0o600);

    let again = run(command_for(&fake, &create));
    assert_eq!(again.code, Some(1));
    assert!(again.stderr.contains("ca.pem"), "{again:?}");
    assert_eq!(fake.requests().len(), 1, "no credential may be created if its files cannot be written");
}

#[test]
fn rejected_credential_leaves_no_file_behind() {
    let refusal = r#"{"kind":"conflict","message":"a credential named `ops` exists"}"#;
    let fake = FakeNode::new().with_problem("POST /v1/credentials", 409, refusal);
    let dir = fake.socket().with_file_name("out");
    let done = run(command_for(&fake, &format!("credential create ops --out {}", dir.display())));
    assert_eq!(done.code, Some(1));
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);
}

#[test]
fn api_token_is_the_only_output_on_stdout() {
    let response = r#"{"name":"ops","token":"sfa1_x","certificate":null,"key":null,"ca_certificate":"CA\n","expires":null}"#;
    let fake = FakeNode::new().with_response("POST /v1/credentials", response);
    let done = run(command_for(&fake, "credential create ops --ttl 90d"));
    assert_eq!((done.code, done.stdout.as_str()), (Some(0), "sfa1_x\n"));
    assert_eq!(fake.requests()[0].body, r#"{"name":"ops","form":"token","ttl_s":7776000}"#);
}
