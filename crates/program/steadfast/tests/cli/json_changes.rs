//! Commands that change something print exactly one JSON document with `--json`.

use crate::cli::fake::FakeNode;
use crate::cli::reading::STATUS;
use crate::cli::steadfast::{command, command_for, run};
use serde_json::{Value, json};

/// Each command, and the request that it sends.
const CHANGES: [(&str, &str); 25] = [
    ("attribute set a 1", "POST /v1/attributes"),
    ("attribute unset a", "POST /v1/attributes"),
    ("baseline signer add ann --public-key k", "POST /v1/baseline/signers"),
    ("baseline signer remove ann", "DELETE /v1/baseline/signers/ann"),
    ("credential revoke ops", "DELETE /v1/credentials/ops"),
    ("group move web --cancel", "POST /v1/groups/web/move"),
    ("group offline web --no-wait", "POST /v1/groups/web/offline"),
    ("group online web --no-wait", "POST /v1/groups/web/online"),
    ("group promote web --on n1 --no-wait", "POST /v1/groups/web/promote"),
    ("group reclone web --on n1", "POST /v1/groups/web/reclone"),
    ("maintenance on", "POST /v1/maintenance"),
    ("node confirm-down n2", "POST /v1/nodes/n2/confirm-down"),
    ("node drain n2 --no-wait", "POST /v1/nodes/n2/drain"),
    ("node evict n2", "POST /v1/nodes/n2/evict"),
    ("node fence n2", "POST /v1/nodes/n2/fence"),
    ("node pause n2", "POST /v1/nodes/n2/pause"),
    ("node resume n2", "POST /v1/nodes/n2/resume"),
    ("notify test ops", "POST /v1/notify/ops/test"),
    ("quorum clear", "DELETE /v1/quorum/third-vote"),
    ("quorum force --lost n2", "POST /v1/quorum/force"),
    ("quorum set fence", "POST /v1/quorum/third-vote"),
    ("rollout abort", "POST /v1/rollout/abort"),
    ("rollout pause", "POST /v1/rollout/pause"),
    ("rollout resume --no-wait", "POST /v1/rollout/resume"),
    ("session end-all", "DELETE /v1/sessions"),
];

#[track_caller]
fn document_of(fake: &FakeNode, arguments: &str) -> Value {
    let done = run(command_for(fake, &format!("{arguments} --json")));
    assert_eq!(done.code, Some(0), "{arguments}: {done:?}");
    serde_json::from_str(&done.stdout).unwrap_or_else(|error| panic!("{arguments}: {error}: {done:?}"))
}

#[test]
fn changes_print_the_response_of_the_api() {
    let changed = json!({ "revision": 7, "text": "done" });
    let fake =
        CHANGES.iter().fold(FakeNode::new().with_response("GET /v1/status", STATUS), |fake, (_, request)| {
            fake.with_response(request, &changed.to_string())
        });
    for (arguments, _) in CHANGES {
        assert_eq!(document_of(&fake, arguments), changed, "{arguments}");
    }
}

#[test]
fn baseline_and_repair_print_no_table_next_to_the_document() {
    let draft = json!({ "generation": 2, "needless": false, "text": "t", "changes": [], "lowered": [],
        "signers_needed": 1, "signers": [] });
    let started = json!({ "nodes": [], "text": "nothing to repair" });
    let fake = FakeNode::new()
        .with_response("POST /v1/baseline/draft", &draft.to_string())
        .with_response("POST /v1/baseline", r#"{"revision":7,"text":"installed"}"#)
        .with_response("POST /v1/rollout", &started.to_string());
    assert_eq!(document_of(&fake, "baseline capture --dry-run"), draft);
    assert_eq!(document_of(&fake, "baseline raise")["revision"], 7);
    for arguments in ["baseline rollback", "repair", "repair --dry-run"] {
        assert_eq!(document_of(&fake, arguments), started, "{arguments}");
    }
}

#[test]
fn secrets_that_are_written_to_files_are_not_in_the_document() {
    let dir = tempfile::tempdir().unwrap();
    let created = r#"{"name":"ops","token":"sft1_x","certificate":null,"key":null,"ca_certificate":"CA","expires":null}"#;
    let fake = FakeNode::new().with_response("POST /v1/credentials", created);
    assert_eq!(document_of(&fake, "credential create ops")["token"], "sft1_x");
    let written = document_of(&fake, &format!("credential create ops --out {}", dir.path().display()));
    assert!(
        written["files"][1].as_str().unwrap().ends_with("ops.token")
            && !written.to_string().contains("sft1_x")
    );
    let signer = run(command(&format!("baseline signer new ann --json --out {}", dir.path().display())));
    let public_key = std::fs::read_to_string(dir.path().join("ann.pub")).unwrap();
    assert_eq!(serde_json::from_str::<Value>(&signer.stdout).unwrap()["public_key"], public_key.trim());
}

#[test]
fn stale_read_of_a_resource_operation_is_printed_as_a_warning() {
    let response = json!({"revision": 7, "text": "done", "stale_read": "n1 may be out of date"});
    let fake = FakeNode::new()
        .with_response("GET /v1/status", STATUS)
        .with_response("POST /v1/resources/web/ip/clear", &response.to_string());
    let done = run(command_for(&fake, "resource clear web/ip --json"));
    assert_eq!(done.code, Some(0), "{done:?}");
    assert!(done.stderr.ends_with("warning: n1 may be out of date\ndone\n"), "{done:?}");
    assert_eq!(serde_json::from_str::<Value>(&done.stdout).unwrap(), response);
}
