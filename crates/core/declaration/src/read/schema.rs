//! Generates the JSON Schema of the cluster configuration, `packaging/cluster.schema.json`, and checks that it is current.
//!
//! The keys come from the tables that the parser uses, so a new key fails the test until it is described here. The
//! schema serves editors: it accepts every valid file, and leaves names, references and ranges of durations to `apply`.
#![allow(clippy::disallowed_methods, reason = "this test reads its cases and writes the schema")]

// needs-packages: python3-jsonschema

use super::{defaults, hooks, keys, resource};
use crate::types::{Kind, ResourceType, types};
use model::desired::{Day, OnFail, Profile, SCORE_MAX, WebhookFormat, WhenNoneReady};
use serde_json::{Map, Value, json};
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

const SCHEMA_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../packaging/cluster.schema.json");

/// Returns the schema and the description of a key.
type Describe = fn(&str) -> (Value, &'static str);

fn string() -> Value {
    json!({ "type": "string" })
}

fn boolean() -> Value {
    json!({ "type": "boolean" })
}

fn integer(min: i64, max: i64) -> Value {
    json!({ "type": "integer", "minimum": min, "maximum": max })
}

fn score() -> Value {
    integer((-SCORE_MAX).into(), SCORE_MAX.into())
}

fn one_of(words: &[&str]) -> Value {
    json!({ "enum": words })
}

fn list(items: &Value) -> Value {
    json!({ "type": "array", "items": items })
}

/// A reference to a secret. `required` are its keys besides `secret`, `prefix` and `suffix`.
fn reference(required: &[&str]) -> Value {
    let required = [&["secret"], required].concat();
    table(required.iter().copied().chain(["prefix", "suffix"]), &required, |key| match key {
        "secret" => (string(), "The name given to `steadfast secret set`."),
        "prefix" => (string(), "Text before the secret's value."),
        "suffix" => (string(), "Text after the secret's value."),
        _ => (string(), "The name of the environment variable."),
    })
}

fn string_or_secret() -> Value {
    json!({ "anyOf": [string(), reference(&[])] })
}

fn names() -> Value {
    list(&string())
}

fn alternatives() -> Value {
    list(&json!({ "anyOf": [string(), names()] }))
}

fn map(values: &Value) -> Value {
    json!({ "type": "object", "additionalProperties": values })
}

fn amounts() -> Value {
    map(&integer(*super::node::AMOUNT_RANGE.start(), *super::node::AMOUNT_RANGE.end()))
}

fn scalars() -> Value {
    map(&json!({ "type": ["string", "integer", "boolean"] }))
}

fn described(mut schema: Value, description: &str) -> Value {
    schema["description"] = description.into();
    schema
}

fn table<'k>(keys: impl IntoIterator<Item = &'k str>, required: &[&str], describe: Describe) -> Value {
    let property = |key: &str| {
        let (schema, description) = describe(key);
        (key.to_owned(), described(schema, description))
    };
    let properties: Map<_, _> = keys.into_iter().map(property).collect();
    json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false })
}

fn top_level_key(key: &str) -> (Value, &'static str) {
    match key {
        "cluster" => (table(keys::CLUSTER, &["name"], cluster_key), "Settings of the whole cluster."),
        "node" => (list(&table(keys::NODE, &["name"], node_key)), "Optional settings of nodes."),
        "type" => (list(&table(keys::TYPE, &keys::TYPE, type_key)), "Resource types of native plug-ins."),
        "group" => (
            list(&table(keys::group_keys(), &["name"], group_key)),
            "Sets of resources that fail over together.",
        ),
        "defaults" => (table(["group", "resource"], &[], defaults_key), "Values for keys that are not set."),
        "notify" => (list(&table(hooks::NOTIFY_KEYS, &["name"], notify_key)), "Recipients of events."),
        "check" => (
            list(&table(hooks::CHECK_KEYS, &["name"], check_key)),
            "Tests that run on the nodes and set an attribute for rules.",
        ),
        other => panic!("describe the key `{other}`"),
    }
}

fn defaults_key(key: &str) -> (Value, &'static str) {
    match key {
        "group" => (table(defaults::GROUP_KEYS, &[], group_key), "Defaults of every group."),
        _ => (table(defaults::RESOURCE_KEYS, &[], resource_key), "Defaults of every resource."),
    }
}

fn cluster_key(key: &str) -> (Value, &'static str) {
    match key {
        "name" => (string(), "The cluster's name, as given to `steadfast init`."),
        "profile" => {
            (one_of(&Profile::ALL.map(Profile::as_str)), "How quickly a silent node is considered lost.")
        }
        "stall_policy" => {
            (string(), "\"strict\", or the longest stall of a node, such as \"assume_below 10s\".")
        }
        "assume_pause_below" => (string(), "The longest time for which a hypervisor may pause a node."),
        "maintenance" => (boolean(), "If true, nothing is started, stopped or moved."),
        "when_none_ready" => (
            one_of(&WhenNoneReady::ALL.map(WhenNoneReady::as_str)),
            "What to do if no node has a group's validated components.",
        ),
        "initial_attributes" => {
            (map(&string()), "Initial values of the cluster attributes that agents store.")
        }
        "one_at_a_time" => (list(&names()), "Lists of groups of which only one starts at a time."),
        other => panic!("describe the key `{other}`"),
    }
}

fn node_key(key: &str) -> (Value, &'static str) {
    match key {
        "name" => (string(), "The node's name."),
        "failure_domain" => (string(), "The rack, room or hypervisor that the node fails with."),
        "attributes" => (scalars(), "Properties that rules can test."),
        "initial_attributes" => (map(&string()), "Initial values of the node attributes that agents store."),
        "capacity" => (amounts(), "Named quantities against which the `uses` of groups are counted."),
        "fence" => (names(), "Paths of the files that describe the node's fence devices."),
        other => panic!("describe the key `{other}`"),
    }
}

fn type_key(key: &str) -> (Value, &'static str) {
    match key {
        "name" => (string(), "The type's name, as the plug-in declares it."),
        "library" => (string(), "The absolute path of the plug-in's library."),
        other => panic!("describe the key `{other}`"),
    }
}

fn group_key(key: &str) -> (Value, &'static str) {
    match key {
        "name" => (string(), "The group's name."),
        "description" => (string(), "A description for administrators."),
        "renamed_from" => (string(), "The group's name in the previous configuration."),
        "drill" => (
            json!({ "oneOf": [{ "enum": ["on", "off"] }, table(super::drill::KEYS, &["command"], hook_key)] }),
            "How standbys verify that they can start the group.",
        ),
        "preferred_owners" => (names(), "The preferred nodes, best first."),
        "possible_owners" => (names(), "The only nodes on which the group may run."),
        "anti_affinity" => (names(), "Groups to avoid, unless the group would otherwise stay offline."),
        "failback" => (string(), "When to move back: \"never\", \"immediate\", or hours such as \"22-04\"."),
        "failback_delay" => (string(), "The time for which a node must be better before a failback."),
        "hook" => (
            list(&table(super::group_hooks::KEYS, &["on", "command"], hook_key)),
            "Commands that run on a node that gains or loses the group.",
        ),
        "priority" => (score(), "Groups with a higher priority are placed first."),
        "stickiness" => (integer(0, SCORE_MAX.into()), "A score for the node on which the group is running."),
        "scores" => (map(&score()), "A score for each node."),
        "rule" => (list(&table(keys::RULE, &["then"], rule_key)), "Conditions on node attributes and time."),
        "runs_with" => (names(), "Groups that must run on the same node."),
        "never_with" => (names(), "Groups that must not run on the same node."),
        "near" => (map(&score()), "A score for the node on which another group runs."),
        "apart_by" => {
            (one_of(&["node", "failure_domain"]), "The level at which groups and instances are separated.")
        }
        "start_after" => (alternatives(), "Groups that must be online; a nested list gives alternatives."),
        "prefer_after" => (names(), "Groups that start first if they start at the same time."),
        "uses" => (amounts(), "The node capacity that the group consumes."),
        "unmanaged" => (boolean(), "If true, the group is monitored but never started, stopped or moved."),
        "restarts" => (string(), "How often a failed resource is restarted: \"3 in 15m\", or \"never\"."),
        "failovers" => (string(), "How often the group may move because of failures, such as \"2 in 6h\"."),
        "found_twice" => (
            one_of(&["stop_all", "keep_owner", "block"]),
            "The action if the group is online on too many nodes.",
        ),
        "clones" => (table(keys::CLONES, &[], clones_key), "Runs the group on several nodes."),
        "resource" => (list(&resource_schema()), "The group's resources."),
        other => panic!("describe the key `{other}`"),
    }
}

fn rule_key(key: &str) -> (Value, &'static str) {
    match key {
        "node" => (scalars(), "Conditions on node attributes, such as \"a\", \">= 8\" or \"not set\"."),
        "hours" => (string(), "A range of hours, such as \"22-04\"."),
        "days" => (list(&one_of(&Day::ALL.map(Day::as_str))), "The days on which the rule applies."),
        "from" => (string(), "The first day, such as \"2026-12-24\"."),
        "until" => (string(), "The last day, inclusive."),
        "primary" => (boolean(), "If true, the rule applies only to the group's primary."),
        "then" => {
            (json!({ "anyOf": [score(), one_of(&["never", "only"])] }), "The effect on matching nodes.")
        }
        other => panic!("describe the key `{other}`"),
    }
}

fn clones_key(key: &str) -> (Value, &'static str) {
    let count = |min| integer(min, crate::NODES_MAX as i64);
    match key {
        "max" => (count(1), "The maximum number of instances."),
        "min" => (count(1), "The number of running instances that dependent groups require."),
        "primaries" => (count(0), "The number of instances that are primaries."),
        "interleave" => {
            (boolean(), "If true, a dependent clone waits only for the instance on its own node.")
        }
        "promote_stale" => {
            (boolean(), "If true, a replica that lacks writes is promoted when no current one is available.")
        }
        "one_by_one" => (boolean(), "If true, instances start and stop sequentially."),
        other => panic!("describe the key `{other}`"),
    }
}

fn resource_key(key: &str) -> (Value, &'static str) {
    match key {
        "name" => (string(), "The resource's name."),
        "type" => (
            json!({ "anyOf": [one_of(&types().iter().map(|kind| kind.name).collect::<Vec<_>>()), string()] }),
            "A built-in type, \"ocf:PROVIDER:AGENT\", \"systemd:UNIT\", or the type of a plug-in.",
        ),
        "depends_on" => (alternatives(), "Resources of this group that must be online first."),
        "exclusive" => (one_of(&["gate", "process", "none"]), "The guarantee required before a takeover."),
        "on_fail" => (one_of(&OnFail::ALL.map(OnFail::as_str)), "The action after a failure."),
        "optional" => (boolean(), "If true, the group keeps running without this resource."),
        "restarts" => (string(), "How often the resource is restarted: \"3 in 15m\", or \"never\"."),
        "unmanaged" => (boolean(), "If true, the resource is monitored but never started or stopped."),
        "live_migration" => {
            (boolean(), "Move the resource with `migrate_to` and `migrate_from`, without stopping it.")
        }
        "looks_alive" => (string(), "The interval between quick health checks, such as \"5s\"."),
        "is_alive" => (string(), "The interval between thorough health checks, such as \"60s\"."),
        "online_within" => (string(), "The start timeout, such as \"3m\"."),
        "offline_within" => (string(), "The stop timeout, such as \"1m\"."),
        "check_within" => (string(), "The timeout of a health check, such as \"40s\"."),
        "renamed_from" => (string(), "The previous name of the resource: RESOURCE or GROUP/RESOURCE."),
        "instance_name" => (string(), "The name by which an OCF agent knows the resource."),
        "parameters" => (json!({ "type": "object" }), "The parameters of an OCF agent or plug-in."),
        other => panic!("describe the key `{other}`"),
    }
}

fn notify_key(key: &str) -> (Value, &'static str) {
    match key {
        "name" => (string(), "The recipient's name."),
        "command" => (names(), "A program and its arguments; it receives the event as JSON."),
        "mail" => (names(), "Email addresses."),
        "webhook" => (string_or_secret(), "A URL to which notifications are posted as JSON."),
        "format" => (one_of(&WebhookFormat::ALL.map(WebhookFormat::as_str)), "The format of the webhook."),
        "headers" => (map(&string_or_secret()), "Additional HTTP headers of the webhook."),
        "routing_key" => (string_or_secret(), "The integration key for the format `pagerduty`."),
        "proxy" => (string_or_secret(), "The URL of an HTTP proxy for the webhook."),
        "level" => {
            (one_of(&["information", "warning", "error", "critical"]), "The lowest level that is sent.")
        }
        "events" => (list(&integer(1_000, 99_999)), "The IDs of events that are sent."),
        "groups" => (names(), "Send only events about these groups."),
        other => panic!("describe the key `{other}`"),
    }
}

fn hook_key(key: &str) -> (Value, &'static str) {
    let states = model::desired::HookState::ALL.map(model::desired::HookState::as_str);
    match key {
        "on" => (list(&one_of(&states)), "The command runs when the node enters one of these states."),
        "command" => (names(), "A program and its arguments."),
        "user" => (string(), "The user that the command runs as."),
        "nodes" => (names(), "The only nodes on which the command runs."),
        "timeout" => (string(), "The time after which the command is killed, such as \"30s\"."),
        other => panic!("describe the key `{other}`"),
    }
}

fn check_key(key: &str) -> (Value, &'static str) {
    match key {
        "name" => (string(), "The name of the check and of its attribute."),
        "command" => (names(), "A program and its arguments; exit code 0 is a success."),
        "interface" => (string(), "A network interface that must be up and have a carrier."),
        "process" => (string(), "The name of a process that must be running."),
        "user" => (string(), "The user that the command runs as."),
        "nodes" => (names(), "The only nodes on which the check runs."),
        "interval" => (string(), "The delay between two runs, such as \"5s\"."),
        "timeout" => (string(), "The time after which a run has failed, such as \"10s\"."),
        "fall" => (integer(1, 100), "Consecutive failures after which the result is `failed`."),
        "rise" => (integer(1, 100), "Consecutive successes after which the result is `ok`."),
        other => panic!("describe the key `{other}`"),
    }
}

/// The common keys, and for each type the further keys that it allows.
fn resource_schema() -> Value {
    let common = table(resource::common_keys(), &["name", "type"], resource_key);
    let has_type = |kind: Value| json!({ "properties": { "type": kind }, "required": ["type"] });
    let built_in = |kind: &ResourceType| {
        let own =
            kind.parameters.iter().map(|own| (own.name, described(value_schema(own.kind), own.description)));
        let required: Vec<_> =
            kind.parameters.iter().filter(|own| own.required).map(|own| own.name).collect();
        json!({ "if": has_type(json!({ "const": kind.name })), "then": only_keys(own, &required) })
    };
    let mut cases: Vec<_> = types().iter().map(built_in).collect();
    let (parameters, description) = resource_key("parameters");
    cases.push(json!({
        "if": has_type(one_of(&types().iter().map(|kind| kind.name).collect::<Vec<_>>())),
        "else": only_keys([("parameters", described(parameters, description))].into_iter(), &[]),
    }));
    json!({ "type": "object", "properties": common["properties"], "required": common["required"], "allOf": cases })
}

/// Allows the common keys of a resource and `own`, and no others.
fn only_keys(own: impl Iterator<Item = (&'static str, Value)>, required: &[&str]) -> Value {
    let keys = resource::common_keys().map(|key| (key, Value::Bool(true))).chain(own);
    let properties: Map<_, _> = keys.map(|(key, schema)| (key.to_owned(), schema)).collect();
    json!({ "properties": properties, "required": required, "additionalProperties": false })
}

fn value_schema(kind: Kind) -> Value {
    match kind {
        Kind::Flag => boolean(),
        Kind::Number { min, max } => integer(min, max),
        Kind::OneOf { words } => one_of(words),
        Kind::Texts | Kind::Command | Kind::Arguments => names(),
        Kind::Variables => list(&json!({ "anyOf": [string(), reference(&["name"])] })),
        Kind::Url => string_or_secret(),
        _ => string(),
    }
}

#[test]
fn schema_file_is_current() {
    let mut schema = table(keys::TOP_LEVEL, &["cluster"], top_level_key);
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema["title"] = "Steadfast cluster configuration".into();
    let text = format!("{schema:#}\n");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(SCHEMA_FILE, &text).unwrap();
    }
    let is_current = std::fs::read_to_string(SCHEMA_FILE).is_ok_and(|stored| stored == text);
    assert!(is_current, "regenerate the schema: UPDATE_GOLDEN=1 cargo test -p declaration schema");
}

/// Returns the errors that Python's validator finds in each of the TOML documents.
fn validate(documents: &[String]) -> Vec<Vec<String>> {
    const SCRIPT: &str = "import json, sys; from jsonschema import Draft7Validator as V\n\
        schema = json.load(open(sys.argv[1])); V.check_schema(schema)\n\
        print(json.dumps([[e.message for e in V(schema).iter_errors(d)] for d in json.load(sys.stdin)]))";
    let documents: Vec<toml::Table> = documents.iter().map(|text| toml::from_str(text).unwrap()).collect();
    let mut python = Command::new("/usr/bin/python3");
    python.args(["-c", SCRIPT, SCHEMA_FILE]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut python = python.spawn().unwrap();
    python.stdin.take().unwrap().write_all(&serde_json::to_vec(&documents).unwrap()).unwrap();
    serde_json::from_slice(&python.wait_with_output().unwrap().stdout)
        .expect("python3-jsonschema is installed")
}

#[test]
#[ignore = "cargo xtask test"]
fn schema_accepts_every_valid_case() {
    let cases = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases")).unwrap();
    let texts = cases.map(|case| std::fs::read_to_string(case.unwrap().path()).unwrap());
    let valid: Vec<_> = texts.filter(|text| crate::parse(text).is_ok()).collect();
    assert!(valid.len() >= 8, "only {} valid cases", valid.len());
    assert_eq!(validate(&valid).concat(), Vec::<String>::new());
}

#[test]
#[ignore = "cargo xtask test"]
fn schema_rejects_common_mistakes_as_the_parser_does() {
    let resource = "[[group]]\nname = 'web'\n[[group.resource]]\nname = 'a'\n";
    let mistakes = [
        "profile = 'quick'".to_owned(),
        "[[groups]]\nname = 'web'".to_owned(),
        "[[group]]\nname = 'web'\npreferred_owners = 'n1'".to_owned(),
        format!("{resource}type = 'ip-address'"),
        format!("{resource}type = 'ip-address'\naddress = '10.0.0.1/24'\nroot = '/srv'"),
        format!("{resource}type = 'ocf:heartbeat:IPaddr2'\nip = '10.0.0.1'"),
    ];
    let files = mistakes.map(|mistake| format!("[cluster]\nname = 'shop'\n{mistake}\n"));
    for (file, errors) in files.iter().zip(validate(&files)) {
        assert!(crate::parse(file).is_err() && errors.len() == 1, "{file}{errors:?}");
    }
}
