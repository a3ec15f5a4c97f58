//! Tests of the mask, and of the passwords that it finds in a configuration.

use super::*;
use crate::stored::SecretRecord;
use crate::{Secret, Timestamp};
use serde_json::json;
use std::sync::Arc;

fn mask_for(values: &[&str]) -> SecretMask {
    SecretMask::without_secrets()
        .with_values(&values.iter().map(|&value| value.to_owned()).collect::<Vec<_>>())
}

fn mask(values: &[&str], text: &str) -> String {
    mask_for(values).apply(text)
}

fn state_with(spec: serde_json::Value) -> ClusterState {
    let samples: serde_json::Value =
        serde_json::from_str(include_str!("../../tests/golden/cluster-record.v1.json")).unwrap();
    let cluster = Some(serde_json::from_value(samples[0]["body"].clone()).unwrap());
    ClusterState { cluster, spec: Arc::new(serde_json::from_value(spec).unwrap()), ..ClusterState::default() }
}

fn state_with_parameters(parameters: &serde_json::Value) -> ClusterState {
    let resource = json!({ "name": "app", "type": "dummy", "exclusive": "none", "parameters": parameters });
    state_with(json!({ "groups": [{ "name": "web", "resources": [resource] }] }))
}

#[track_caller]
fn assert_masked(mask: &SecretMask, secrets: &str) {
    for secret in secrets.split('|') {
        assert_eq!(mask.apply(&format!("<{secret}>")), "<(secret)>");
    }
}

#[test]
fn current_and_previous_values_are_masked_and_other_text_is_kept() {
    let (value, previous) = (Secret::new("pässword"), Some(Secret::new("former")));
    let record = SecretRecord { value, previous, changed: Timestamp::default(), by: String::new() };
    let secrets = Arc::new([("db".parse().unwrap(), record)].into());
    let mask = SecretMask::for_state(&ClusterState { secrets, ..state_with(json!({})) });
    assert_eq!(mask.apply("ä pässword, former, päss"), "ä (secret), (secret), päss");
}

#[test]
fn mask_without_a_database_withholds_text_and_one_without_secrets_keeps_it() {
    let unknown = SecretMask::for_state(&ClusterState::default()).with_arguments(&["token=abcd".to_owned()]);
    assert!(!unknown.is_known());
    assert_eq!([unknown.apply("text"), unknown.apply_to_incomplete(b"text")], [SecretMask::WITHHELD; 2]);
    assert_eq!(unknown.apply(""), "");
    assert_eq!(SecretMask::for_state(&state_with(json!({}))).apply("text"), "text");
}

#[test]
fn replaced_passwords_stay_masked_up_to_a_limit_and_after_the_database_closes() {
    let state = |number: usize| state_with_parameters(&json!({ "password": format!("<{number}>-value") }));
    let mask = (0..=FORMER_VALUES_MAX + 1).fold(SecretMask::unknown(), |mask, it| mask.updated(&state(it)));
    let mask = mask.updated(&ClusterState::default());
    assert_eq!(mask.apply("<0>-value <1>-value <257>-value"), "<0>-value (secret) (secret)");
}

#[test]
fn overlapping_and_nested_values_leave_no_part() {
    assert_eq!(mask(&["abcd", "abcdef", "efgh"], "<abcdefgh>"), "<(secret)>");
    assert_eq!(mask(&["secret"], "secret (secret)"), "(secret) (secret)", "masking twice changes nothing");
    assert_eq!(mask(&["et)xyz", "a(secret)b"], "(secret)xyz a(secret)b"), "(secret) (secret)");
}

#[test]
fn beginning_of_a_value_is_masked_at_the_end_of_an_incomplete_text() {
    let mask = mask_for(&["abcd-abcd", "key-€uro"]);
    assert_eq!(
        ["x", "x a", "x abcd-ab"].map(|text| mask.incomplete_value_length(text.as_bytes())),
        [0, 1, 7]
    );
    assert_eq!(mask.apply_to_incomplete(b"data"), "data");
    assert_eq!(mask.apply_to_incomplete(b"x abcd-abcd"), "x (secret)");
    assert_eq!(mask.apply_to_incomplete(b"\xff key-\xe2"), "\u{fffd} (secret)");
}

#[test]
fn json_form_single_lines_and_url_paths_are_masked() {
    assert_eq!(mask(&["a\"b\\c"], r#"{"x": "a\"b\\c"}"#), r#"{"x": "(secret)"}"#);
    assert_eq!(mask(&["first line\nsecond line\n}"], "log: second line }"), "log: (secret) }");
    assert_eq!(mask(&["https://chat.example/hooks/abc"], "GET /hooks/abc"), "GET (secret)");
    let mut document = json!({ "events": [{ "text": "login with a\"b\\c failed", "seq": 1 }] });
    mask_for(&["a\"b\\c"]).apply_to_json(&mut document);
    assert_eq!(document, json!({ "events": [{ "text": "login with (secret) failed", "seq": 1 }] }));
}

#[test]
fn quoted_line_of_a_key_is_masked_but_no_path_or_hash() {
    let quoted = format!("keyword '{}' in line 9", "Ab3/xY+z".repeat(8));
    assert_eq!(mask(&[], &quoted), "keyword '(secret)' in line 9");
    let kept = format!("/var/lib/containers/storage/overlay/Shop/{} {}", "0f".repeat(32), "0F".repeat(32));
    assert_eq!(mask(&[], &kept), kept);
}

#[test]
fn secrets_are_recognized_by_name_and_in_urls() {
    let mask = SecretMask::for_state(&state_with_parameters(&json!({
        "replication_passwd": "s-one", "pin_token": 123_456, "ssh_key": "s-two-line\ns-three-line",
        "environment": ["API_KEY=s-four and more", "LEVEL=debug"],
        "command": ["/bin/app", "--password", "s-five", "--token=s-one-longer", "--key-file", "/etc/k"],
        "dsn": "host=db password='s-six'", "url": "https://user:s-seven@db/x?secret=s-eight&user=alice",
        "options": "--user alice --password  's-nine' -H 'Authorization: Bearer s-ten'",
        "password_file": "/etc/p", "pass": "abc", "use_password": true,
    })));
    assert_masked(&mask, "s-one|123456|s-two-line|s-three-line|s-four and more|s-five|s-one-longer");
    assert_masked(&mask, "s-six|s-seven|s-eight|s-nine|s-ten");
    let public = "debug /bin/app /etc/k /etc/p alice abc true";
    assert_eq!(mask.apply(public), public);
}

#[test]
fn secrets_are_recognized_in_nested_listed_and_quoted_assignments() {
    let mask = SecretMask::for_state(&state_with_parameters(&json!({
        "environment": ["JAVA_OPTS=-Ddb.password=s-one -Xmx1g", "DSN=password=s-two host=db", "AUTH=Bearer s-three"],
        "command": ["/bin/app", "--env=DB_PASSWORD=s-four", "-o", "mode=passive,user=alice,password=s-five,vers=3.11"],
        "dsn": "host=db password='s-six more' user='alice'", "options": "--token \"s-seven more\" --key-file '/etc/k'",
    })));
    assert_masked(&mask, "s-one|s-two|s-three|s-four|s-five|s-six more|s-seven more");
    let public = "-Xmx1g host=db alice passive vers=3.11 /etc/k";
    assert_eq!(mask.apply(public), public);
}

#[test]
fn passwords_are_found_in_every_command_and_attribute_of_the_configuration() {
    let command = |value: &str| json!(["/bin/app", "--password", value]);
    let notify =
        |channel| json!({ "name": "to", "channel": channel, "level": null, "events": [], "groups": [] });
    let hook = json!({ "on": ["active"], "command": command("s-hook"), "timeout_ms": 1 });
    let mask = SecretMask::for_state(&state_with(json!({
        "groups": [{ "name": "web", "policy": { "drill": { "command": command("s-drill") }, "hooks": [hook] } }],
        "notify": [notify(json!({ "command": command("s-notify") })), notify(json!({ "webhook": "https://a:s-url@b/" }))],
        "checks": [{ "name": "c", "command": command("s-check"), "interval_ms": 1, "timeout_ms": 1, "fall": 1, "rise": 1 }],
        "initial_attributes": [{ "name": "token", "value": "s-initial" }],
        "nodes": [{ "name": "n1", "attributes": { "bmc_password": "s-node" } }],
    })));
    assert_masked(&mask, "s-hook|s-drill|s-notify|s-url|https://a:s-url@b/|s-check|s-initial|s-node");
}

#[test]
fn command_line_of_a_process_loses_its_passwords() {
    let cmdline = b"apt-get\0-o\0Proxy=http://me:sesame@proxy\0--token\0two words";
    assert_eq!(
        SecretMask::mask_command_line(cmdline),
        "apt-get -o Proxy=http://me:(secret)@proxy --token (secret)"
    );
}
