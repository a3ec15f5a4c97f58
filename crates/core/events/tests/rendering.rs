//! Checks that a message renders as one safe line of bounded length for any field values.

use events::{Draft, entries};
use model::{NodeName, Revision, Timestamp};
use proptest::prelude::*;
use serde_json::{Map, Value, json};

fn node(name: &str) -> NodeName {
    NodeName::new(name).expect("a valid node name")
}

#[test]
fn draft_converts_to_record_with_rendered_message() {
    let draft: Draft = events::NodeEvicted { node: node("n3"), by: "root on n1".to_owned() }.into();
    let record = draft.at_revision(Revision(7)).into_record(17, node("n1"), Timestamp::from_unix_ms(0));
    assert_eq!(record.text, "Node n3 was evicted from the cluster by root on n1.");
    assert_eq!((record.seq, record.id, record.revision), (17, 1011, Some(Revision(7))));
    assert_eq!((record.name.as_str(), record.level.as_str()), ("NODE_EVICTED", "warning"));
    assert_eq!(Value::Object(record.fields), json!({ "node": "n3", "by": "root on n1" }));
}

#[test]
fn lists_and_absent_values_render_as_text() {
    let lost = |missing: &[&str], obstacle: Option<&str>| {
        let missing = missing.iter().map(|name| node(name)).collect();
        Draft::from(events::QuorumLost {
            votes: 1,
            needed: 2,
            missing,
            obstacle: obstacle.map(str::to_owned),
        })
        .text()
    };
    let counts = "Quorum is lost (voters reachable: 1, required: 2).";
    assert_eq!(lost(&["n2", "n3"], None), format!("{counts} Missing: n2, n3."));
    assert_eq!(lost(&[], Some("No leader.")), format!("{counts} No leader."), "an empty list is omitted");
    let token = events::TokenCreated {
        token: model::TokenId([1; 8]),
        node: None,
        expires: Timestamp::from_unix_ms(0),
        by: "root on n1".to_owned(),
    };
    assert_eq!(
        Draft::from(token).text(),
        "Join token 0101010101010101 for the first node that uses it was created by root on n1; \
         it expires at 1970-01-01T00:00:00.000Z."
    );
}

#[test]
fn placeholders_in_values_are_not_substituted() {
    let evicted = events::NodeEvicted { node: node("n3"), by: "{node} {by}".to_owned() };
    assert_eq!(Draft::from(evicted).text(), "Node n3 was evicted from the cluster by {node} {by}.");
}

#[test]
fn long_values_are_truncated_in_record() {
    let hostile = events::JoinMalformed { from: "x".repeat(10_000), problem: "y".repeat(10_000) };
    let record = Draft::from(hostile).into_record(1, node("n1"), Timestamp::from_unix_ms(0));
    assert!(serde_json::to_string(&record).unwrap().len() < 4_000);
}

#[test]
fn failure_event_keeps_the_end_of_the_output() {
    let failed = events::ResourceFailed {
        resource: "web/app".to_owned(),
        kind: "process".parse().expect("a valid type name"),
        occasion: "online".to_owned(),
        problem: "exited".to_owned(),
        output: Some(format!("{}FATAL: no space left", "é\n".repeat(2_000))),
    };
    let record = Draft::from(failed).into_record(1, node("n1"), Timestamp::from_unix_ms(0));
    let output = record.fields["output"].as_str().expect("a string");
    assert!(output.starts_with('…') && output.ends_with("é\nFATAL: no space left"), "{output}");
    assert_eq!(output.chars().count(), 501);
    assert!(
        record.text.contains("exited; output: …") && record.text.ends_with("é\\nFATAL: no space left"),
        "{}",
        record.text
    );
}

fn hostile_value() -> impl Strategy<Value = Value> {
    let text = prop_oneof![
        "\\PC*",
        any::<String>(),
        "[\\x00-\\x1f\\x7f\\u{80}-\\u{9f}\\u{2028}-\\u{202e}\\u{feff}]{0,2000}",
        (0_usize..20_000).prop_map(|n| "é".repeat(n)),
    ];
    prop_oneof![
        text.clone().prop_map(Value::String),
        any::<i64>().prop_map(Value::from),
        Just(Value::Null),
        prop::collection::vec(text.prop_map(Value::String), 0..20).prop_map(Value::Array),
    ]
}

fn case_count() -> u32 {
    if std::env::var_os("STEADFAST_FULL_TESTS").is_some() { 64 } else { 6 }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: case_count(), ..ProptestConfig::default() })]

    #[test]
    fn every_message_stays_one_short_line_without_control_characters(value in hostile_value()) {
        for entry in entries() {
            let fields: Map<String, Value> =
                entry.fields.iter().map(|field| (field.name.to_owned(), value.clone())).collect();
            let text = Draft { entry, fields, revision: None }.text();
            let moves = |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{feff}');
            prop_assert!(!text.contains(moves), "{text:?}");
            prop_assert!(text.chars().count() <= entry.message.len() + 501 * entry.fields.len());
        }
    }
}
