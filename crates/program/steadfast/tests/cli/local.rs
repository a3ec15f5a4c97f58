//! Commands that need no daemon.

use crate::cli::steadfast::{command, run};

#[test]
fn event_is_explained_by_id_and_by_name_without_a_daemon() {
    let by_number = run(command("explain 1011"));
    assert_eq!(by_number.code, Some(0), "{by_number:?}");
    assert!(by_number.stdout.contains("NODE_EVICTED") && by_number.stdout.contains("Remedy"));
    assert_eq!(run(command("explain node_evicted")).stdout, by_number.stdout);
    let json: serde_json::Value = serde_json::from_str(&run(command("explain 1011 --json")).stdout).unwrap();
    assert_eq!(json["name"], "NODE_EVICTED");
    let done = run(command("explain node_evictde"));
    assert_eq!(done.code, Some(1));
    assert!(done.stderr.contains("next: steadfast explain 1011"), "{done:?}");
    let resource = run(command("explain web/ip"));
    assert!(resource.stderr.contains("next: steadfast explain web\n"), "{resource:?}");
}

#[test]
fn article_is_explained_by_either_id_and_a_typo_gets_a_suggestion() {
    let known = run(command("explain Q218922"));
    assert!(known.stdout.contains("SF-0001"), "{known:?}");
    assert_eq!(run(command("explain sf-0001")).stdout, known.stdout);
    for (mistyped, nearest) in [("Q218922x", "Q218922"), ("SF-001", "SF-0001")] {
        let done = run(command(&format!("explain {mistyped}")));
        assert_eq!(done.code, Some(1));
        assert!(done.stderr.contains(&format!("did you mean `{nearest}`?")), "{done:?}");
        assert!(done.stderr.contains("next: steadfast doctor --list"), "{done:?}");
    }
}

#[test]
fn completion_and_manual_pages_cover_every_command() {
    let script = run(command("completion bash"));
    assert_eq!(script.code, Some(0));
    assert!(script.stdout.contains("if-revision"));
    let dir = tempfile::tempdir().unwrap();
    let mut man = command("man");
    man.arg(dir.path().join("man1"));
    assert_eq!(run(man).code, Some(0));
    let page = std::fs::read_to_string(dir.path().join("man1/steadfast-token-create.1")).unwrap();
    assert!(page.contains(".TH steadfast-token-create 1"), "{page}");
    let done = run(command("man /dev/null/x"));
    assert_eq!(done.code, Some(1));
    assert!(done.stderr.contains("/dev/null/x"), "{done:?}");
}

#[test]
fn incomplete_or_unknown_command_exits_with_2() {
    for word in ["witness", "fence"] {
        assert_eq!(run(command(word)).code, Some(2), "{word}");
    }
}
