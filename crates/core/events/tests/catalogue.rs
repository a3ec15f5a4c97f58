//! Checks the rules that every catalogue entry must follow.

use events::{Entry, Level, entries};
use std::collections::BTreeSet;

/// The ids borrowed from Microsoft's cluster service, each with its meaning there and the source that
/// verifies it. An id is borrowed only if the meaning is the same and verified; other events get native
/// ids. The only exception is marked as unverified.
const BORROWED_IDS: &[(u32, &str, &str)] = &[
    (1000, "the service hit an unexpected fatal error", WSFC),
    (1009, "the service could neither join an existing cluster nor form one", "KB Q218922, Q171451, Q251284"),
    (1011, "a node was evicted", WSFC),
    (1021, "too little disk space for the cluster's log", "KB Q251284"),
    (1049, "an address is in use on the network", WSFC),
    (1057, "the cluster database could not be loaded: missing or corrupt", WSFC),
    (1058, "the library of a resource type could not be loaded", "KB Q218922"),
    (1059, "the library of a resource type failed to initialise", UNVERIFIED),
    (1063, "the service was shut down gracefully", "KB Q251284"),
    (1066, "a disk's data is corrupt", WSFC),
    (1069, "a resource failed", WSFC),
    (1070, "a node failed to join", WSFC),
    (1080, "the cluster database could not be written: disk full or damaged", WSFC),
    (1092, "forming the cluster failed", WSFC),
    (1093, "this computer is not recognised as a member", WSFC),
    (1122, "communication with a node on a network is restored", "KB 892422"),
    (1123, "communication with a node on a network is lost", "KB 892422"),
    (1127, "a cluster network interface failed", WSFC),
    (1135, "a node was removed from the active membership", WSFC),
    (1146, "the process that hosts resource code exited and is restarted", WSFC),
    (1177, "quorum was lost", WSFC),
    (1205, "a group could not be brought fully online or offline", WSFC),
    (1547, "a join failed because versions are incompatible", WSFC),
    (1548, "nodes run different but compatible versions", WSFC),
];

/// Microsoft's documentation, "Failover clustering system log events".
const WSFC: &str = "failover clustering system log events";

/// Marks an id that is borrowed without a verified source, because the design requires it: 1059 is the
/// companion of 1058, and administrators who know one will search for the other.
const UNVERIFIED: &str = "not verified in Microsoft's documentation";

fn placeholders(entry: &Entry) -> Vec<&'static str> {
    let after_brace = entry.message.split('{').skip(1);
    after_brace.map(|rest| rest.split_once('}').expect("every placeholder has a closing brace").0).collect()
}

#[test]
fn message_cause_and_remedy_are_complete_sentences() {
    for entry in entries() {
        for (part, text) in [("message", entry.message), ("cause", entry.cause), ("remedy", entry.remedy)] {
            assert!(text.len() >= 12, "{} {part}: {text:?}", entry.name);
            assert!(!text.contains("  ") && !text.contains('\n'), "{} {part}: stray white space", entry.name);
            assert!(text.ends_with(['.', '}', ']']), "{} {part} is not a sentence: {text:?}", entry.name);
            assert!(text.matches('`').count() % 2 == 0, "{} {part}: unpaired backtick", entry.name);
        }
    }
}

#[test]
fn remedy_above_information_level_names_command_or_setting() {
    for entry in entries().iter().filter(|entry| entry.level > Level::Information) {
        assert!(entry.remedy.contains('`'), "{}: {}", entry.name, entry.remedy);
    }
}

#[test]
fn message_uses_each_field_exactly_once() {
    for entry in entries() {
        let mut used = placeholders(entry);
        let mut fields: Vec<&str> = entry.fields.iter().map(|field| field.name).collect();
        used.sort_unstable();
        fields.sort_unstable();
        assert_eq!(used, fields, "{}", entry.name);
    }
}

#[test]
fn fields_are_described_and_optional_fields_have_fallback_text() {
    for entry in entries() {
        for field in entry.fields {
            assert!(!field.meaning.is_empty(), "{}.{}", entry.name, field.name);
            let optional = field.kind.starts_with("Option");
            assert_eq!(optional, field.absent.is_some(), "{}.{}", entry.name, field.name);
        }
    }
}

#[test]
fn ids_and_names_are_unique() {
    let ids: BTreeSet<u32> = entries().iter().map(|entry| entry.id).collect();
    let names: BTreeSet<&str> = entries().iter().map(|entry| entry.name).collect();
    assert_eq!(ids.len(), entries().len());
    assert_eq!(names.len(), entries().len());
}

#[test]
fn names_are_upper_snake_case() {
    let is_allowed = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
    for entry in entries() {
        assert!(entry.name.chars().all(is_allowed), "{}", entry.name);
    }
}

#[test]
fn ids_below_20000_match_borrowed_id_list() {
    let borrowed: BTreeSet<u32> = BORROWED_IDS.iter().map(|(id, _, _)| *id).collect();
    let used: BTreeSet<u32> = entries().iter().map(|entry| entry.id).filter(|id| *id < 20_000).collect();
    assert_eq!(used, borrowed);
    assert!(BORROWED_IDS.iter().all(|(_, meaning, evidence)| !meaning.is_empty() && !evidence.is_empty()));
}
