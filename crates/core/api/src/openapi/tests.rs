//! Checks the rules that OpenAPI validators and client generators enforce, on every route.

use serde_json::Value;
use std::collections::BTreeSet;

fn document() -> Value {
    serde_json::to_value(super::build_document()).unwrap()
}

/// Returns the method, the path and the description of each operation.
fn operations(document: &Value) -> impl Iterator<Item = (&str, &str, &Value)> {
    document["paths"].as_object().unwrap().iter().flat_map(|(path, item)| {
        item.as_object()
            .unwrap()
            .iter()
            .map(move |(method, operation)| (method.as_str(), path.as_str(), operation))
    })
}

#[test]
fn every_openapi_reference_resolves() {
    let document = document();
    let text = document.to_string();
    let references = text.split("\"$ref\":\"#").skip(1).map(|rest| rest.split('"').next().unwrap());
    let references: BTreeSet<_> = references.collect();
    assert!(references.len() > 50);
    let missing: Vec<_> = references.iter().filter(|pointer| document.pointer(pointer).is_none()).collect();
    assert!(missing.is_empty(), "no schema for {missing:?}");
}

#[test]
fn every_openapi_operation_has_a_unique_id_described_responses_and_its_path_parameters() {
    let (document, mut ids) = (document(), BTreeSet::new());
    for (method, path, operation) in operations(&document) {
        assert!(
            ids.insert(operation["operationId"].as_str().unwrap()),
            "{method} {path}: the ID is not unique"
        );
        let responses = operation["responses"].as_object().unwrap();
        assert!(responses.contains_key("default") && responses.len() > 1, "{method} {path}");
        assert!(responses.values().all(|response| response["description"].is_string()), "{method} {path}");
        let parameters = operation["parameters"].as_array().map_or(&[][..], Vec::as_slice);
        let names_in = |place: &str| {
            let found = parameters.iter().filter(|parameter| parameter["in"] == place);
            found.map(|parameter| parameter["name"].as_str().unwrap()).collect::<BTreeSet<_>>()
        };
        let placeholders = path.split('{').skip(1).map(|rest| rest.split('}').next().unwrap());
        assert_eq!(names_in("path"), placeholders.collect(), "{method} {path}");
        let distinct: usize = ["path", "query", "header"].map(|place| names_in(place).len()).iter().sum();
        assert_eq!(distinct, parameters.len(), "{method} {path}: a parameter is declared twice");
    }
    assert!(ids.contains("post_groups_by_name_move"));
}

#[test]
fn every_openapi_operation_requires_a_token_or_a_certificate() {
    let document = document();
    let schemes = &document["components"]["securitySchemes"];
    assert!(
        schemes["token"]["scheme"] == "bearer" && schemes["certificate"]["type"] == "mutualTLS",
        "{schemes}"
    );
    assert_eq!(document["security"], serde_json::json!([{ "token": [] }, { "certificate": [] }]));
    assert!(operations(&document).all(|(_, _, operation)| operation.get("security").is_none()));
}

/// A router cannot list its routes, so this test reads them from the source.
#[test]
fn openapi_document_lists_exactly_the_routes_of_the_router() {
    let router = include_str!("../../../../program/daemon/src/http/routes.rs");
    assert!(!router.contains(".route("), "declare the endpoint, and route it with `serve`");
    let calls = router.split(".serve(endpoints::").skip(1);
    let mut routed: Vec<_> = calls.map(|call| call.split(',').next().unwrap()).collect();
    let mut declared = crate::endpoints::NAMES.to_vec();
    routed.sort_unstable();
    declared.sort_unstable();
    assert_eq!(routed, declared);
    assert_eq!(operations(&document()).count(), declared.len(), "two endpoints share a method and a path");
}
