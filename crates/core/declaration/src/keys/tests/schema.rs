//! Generates the JSON Schema of the cluster configuration, `packaging/cluster.schema.json`, and checks that it is current.
//!
//! The schema serves editors: it accepts every valid file, and leaves names, references and ranges of durations to
//! `apply`.

// needs-packages: python3-jsonschema

use crate::keys::{
    Key, KeyTable, PARAMETERS, RESOURCE, SECRET_REFERENCE, TOP_LEVEL, VARIABLE_NAME, ValueKind,
};
use crate::types::{Kind, ResourceType, types};
use serde_json::{Map, Value, json};
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

const SCHEMA_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../packaging/cluster.schema.json");

fn string() -> Value {
    json!({ "type": "string" })
}

fn one_of(words: &[&str]) -> Value {
    json!({ "enum": words })
}

fn list(items: &Value) -> Value {
    json!({ "type": "array", "items": items })
}

fn described(mut schema: Value, description: &str) -> Value {
    schema["description"] = description.into();
    schema
}

fn key_schema(key: &Key) -> (&'static str, Value) {
    (key.name, described(kind_schema(key.kind), key.summary))
}

fn table_schema(keys: &[&Key]) -> Value {
    let properties: Map<_, _> = keys.iter().map(|key| (key.name.to_owned(), key_schema(key).1)).collect();
    let required: Vec<_> = keys.iter().filter(|key| key.is_required).map(|key| key.name).collect();
    json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false })
}

fn string_or_secret(additional_keys: &[&Key]) -> Value {
    json!({ "anyOf": [string(), table_schema(&[&SECRET_REFERENCE.keys(), additional_keys].concat())] })
}

fn kind_schema(kind: ValueKind) -> Value {
    match kind {
        ValueKind::Plain(kind) => value_schema(kind),
        ValueKind::Text => string(),
        ValueKind::TextOrSecret => string_or_secret(&[]),
        ValueKind::OneOf(words) => one_of(&words()),
        ValueKind::Scalar => json!({ "type": ["string", "integer", "boolean"] }),
        ValueKind::Names => list(&string()),
        ValueKind::Alternatives => list(&json!({ "anyOf": [string(), list(&string())] })),
        ValueKind::List(item) => list(&kind_schema(*item)),
        ValueKind::Map(value) => json!({ "type": "object", "additionalProperties": kind_schema(*value) }),
        ValueKind::Either(first, second) => {
            let keyword = if second.subsection_table().is_some() { "oneOf" } else { "anyOf" };
            json!({ keyword: [kind_schema(*first), kind_schema(*second)] })
        }
        ValueKind::Parameters => json!({ "type": "object" }),
        ValueKind::Subsection(table) => table_schema(&table.keys()),
        ValueKind::Subsections(table) if table.header() == RESOURCE.header() => list(&resource_schema()),
        ValueKind::Subsections(table) => list(&table_schema(&table.keys())),
        ValueKind::DefaultsOf(table, names) => {
            let keys: Vec<_> = table.keys().into_iter().filter(|key| names.contains(&key.name)).collect();
            assert_eq!(keys.len(), names.len(), "{} lacks one of {names:?}", table.header());
            table_schema(&keys)
        }
    }
}

/// The common keys, and for each type the further keys that it allows.
fn resource_schema() -> Value {
    let common = table_schema(&RESOURCE.keys());
    let has_type = |kind: Value| json!({ "properties": { "type": kind }, "required": ["type"] });
    let built_in = |kind: &ResourceType| {
        let own =
            kind.parameters.iter().map(|own| (own.name, described(value_schema(own.kind), own.description)));
        let required: Vec<_> =
            kind.parameters.iter().filter(|own| own.required).map(|own| own.name).collect();
        json!({ "if": has_type(json!({ "const": kind.name })), "then": only_keys(own, &required) })
    };
    let mut cases: Vec<_> = types().iter().map(built_in).collect();
    cases.push(json!({
        "if": has_type(one_of(&types().iter().map(|kind| kind.name).collect::<Vec<_>>())),
        "else": only_keys([key_schema(&PARAMETERS)].into_iter(), &[]),
    }));
    json!({ "type": "object", "properties": common["properties"], "required": common["required"], "allOf": cases })
}

/// Allows the common keys of a resource and `own`, and no others.
fn only_keys(own: impl Iterator<Item = (&'static str, Value)>, required: &[&str]) -> Value {
    let keys = RESOURCE.key_names().into_iter().map(|key| (key, Value::Bool(true))).chain(own);
    let properties: Map<_, _> = keys.map(|(key, schema)| (key.to_owned(), schema)).collect();
    json!({ "properties": properties, "required": required, "additionalProperties": false })
}

fn value_schema(kind: Kind) -> Value {
    match kind {
        Kind::Flag => json!({ "type": "boolean" }),
        Kind::Number { min, max } => json!({ "type": "integer", "minimum": min, "maximum": max }),
        Kind::OneOf { words } => one_of(words),
        Kind::Texts | Kind::Command | Kind::Arguments => list(&string()),
        Kind::Variables => list(&string_or_secret(&[&VARIABLE_NAME])),
        Kind::Url | Kind::Password => string_or_secret(&[]),
        _ => string(),
    }
}

#[test]
fn schema_file_is_current() {
    let mut schema = table_schema(&TOP_LEVEL.keys());
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema["title"] = "Steadfast cluster configuration".into();
    super::assert_current(SCHEMA_FILE, &format!("{schema:#}\n"));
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
