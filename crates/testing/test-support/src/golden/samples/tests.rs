//! Tests that the shared golden check detects missing samples and incompatible changes.

use super::check_samples;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Serialize, Deserialize)]
struct Order {
    action: Action,
    #[serde(default)]
    attempt: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Action {
    Start,
    MoveTo(String),
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "say", rename_all = "kebab-case")]
enum Message {
    Ping,
    Cancel { call: u64 },
}

fn error<T: Serialize + DeserializeOwned>(samples: &[Value], may_add_fields: bool) -> String {
    check_samples::<T>(samples, may_add_fields).err().unwrap_or_default()
}

#[test]
fn every_variant_and_field_needs_a_sample() {
    assert!(error::<Action>(&[], true).contains("no sample"));
    assert!(error::<Action>(&[json!("start")], true).contains("`move-to`"));
    assert_eq!(error::<Action>(&[json!("start"), json!({"move-to": "n2"})], false), "");
    assert!(error::<Message>(&[json!({"say": "ping"})], true).contains("`cancel`"));
    assert_eq!(error::<Message>(&[json!({"say": "ping"}), json!({"say": "cancel", "call": 1})], false), "");
    assert!(error::<Order>(&[json!({"action": "start", "attempt": 1})], true).contains("`reason`"));
}

#[test]
fn update_accepts_a_new_default_field_but_no_incompatible_change() {
    let older = [json!({"action": "start", "reason": "drain"}), json!({"action": "start", "attempt": 1})];
    assert!(error::<Order>(&older, false).contains("UPDATE_GOLDEN"));
    assert_eq!(error::<Order>(&older, true), "");
    assert!(error::<Order>(&[json!({"action": "begin"})], true).contains("cannot read"));
    assert!(error::<Order>(&[json!({"reason": "drain"})], true).contains("cannot read"));
    assert!(error::<Order>(&[json!({"action": "start", "why": "drain"})], true).contains("is lost"));
}
