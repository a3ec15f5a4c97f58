//! Offline planning from files, without a daemon.

use crate::cli::steadfast::{CommandResult, command, run, run_with_stdin};
use serde_json::Value;

const FILE: &str = r#"
[cluster]
name = "shop"
[[group]]
name = "web"
preferred_owners = ["n1", "n2"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "10.99.0.100/24"
"#;

const STATUS: &str = r#"{ "cluster": "shop", "as_of": "2026-11-22T18:30:00Z",
    "nodes": [{ "name": "n1", "state": "up" }, { "name": "n2", "state": "up" }],
    "groups": [{ "name": "web", "state": "online", "owner": "n1",
                 "resources": [{ "name": "ip", "type": "ip-address", "state": "online" }] }] }"#;

/// Runs the command in a directory that contains `shop.toml` and `status.json`.
fn run_with_files(arguments: &str) -> CommandResult {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("shop.toml"), FILE).unwrap();
    std::fs::write(dir.path().join("status.json"), STATUS).unwrap();
    let mut command = command(arguments);
    command.current_dir(dir.path());
    run(command)
}

fn json(done: &CommandResult) -> Value {
    serde_json::from_str(&done.stdout).unwrap()
}

#[test]
fn plan_from_a_file_has_placement_roles_and_steps_and_exits_with_3() {
    let done = run_with_files("plan --file shop.toml --nodes n1,n2 --json");
    assert_eq!((done.code, done.stderr.as_str()), (Some(3), ""));
    let plan = json(&done);
    assert_eq!(
        (&plan["placement"]["web"]["node"], &plan["placement"]["web"]["role"]),
        (&"n1".into(), &"online".into())
    );
    assert_eq!(plan["resources"]["web/ip"]["node"], "n1");
    let last = plan["steps"].as_array().unwrap().last().unwrap();
    assert_eq!(
        (&last["action"], &last["resource"], &last["node"]),
        (&"start".into(), &"ip".into(), &"n1".into())
    );
    assert_eq!(last["after"], serde_json::json!([0]));
}

#[test]
fn converged_status_exits_with_0_and_hypothetical_loss_with_3() {
    let done = run_with_files("plan --file shop.toml --state status.json");
    assert_eq!(done.code, Some(0), "{done:?}");
    assert!(done.stdout.ends_with("nothing would change: 1 group stays\n"), "{done:?}");
    let done = run_with_files("plan --file shop.toml --state status.json --if node:n1=down --json");
    assert_eq!(done.code, Some(3));
    assert_eq!(json(&done)["placement"]["web"]["node"], "n2");
}

#[test]
fn explain_and_check_need_no_daemon() {
    let done = run_with_files("explain web --file shop.toml --state status.json");
    assert_eq!(done.code, Some(0), "{done:?}");
    assert!(done.stdout.contains("chosen"), "{done:?}");
    let done = run_with_files("check --file shop.toml");
    assert_eq!(done.code, Some(0), "{done:?}");
    assert!(done.stdout.contains("5 failures checked: none would leave a group down"), "{done:?}");
    let done = run_with_files("check --file shop.toml --if node:n2=down --json");
    assert_eq!(done.code, Some(3), "{done:?}");
    assert_eq!(json(&done)["losses"][0]["failures"][0], "node:n1=down");
}

#[test]
fn fatal_failure_domain_is_reported_and_changes_the_exit_code_only_on_request() {
    let domains =
        ["n1", "n2"].map(|node| format!("[[node]]\nname = \"{node}\"\nfailure_domain = \"rack\"\n"));
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("shop.toml"), format!("{FILE}{}", domains.concat())).unwrap();
    let check = |options: &str| {
        let mut command = command(&format!("check --file shop.toml {options}"));
        command.current_dir(dir.path());
        run(command)
    };
    let done = check("");
    assert!(done.code == Some(0) && done.stdout.contains("if failure domain rack is lost:"), "{done:?}");
    let done = check("--domains --json");
    assert_eq!(
        (done.code, &json(&done)["domain_losses"][0]["failures"][0]),
        (Some(3), &"domain:rack=down".into())
    );
    let done = check("--if domain:rakc=down");
    assert!(done.code == Some(1) && done.stderr.contains("there is no failure domain `rakc`"), "{done:?}");
}

#[test]
fn invalid_input_exits_with_1_and_invalid_usage_with_2() {
    let wrong = run_with_files("plan --file status.json");
    assert_eq!(wrong.code, Some(1));
    assert!(wrong.stderr.contains("status.json:1:") && wrong.stdout.is_empty(), "{wrong:?}");
    let wrong = run_with_files("plan --file shop.toml --state shop.toml");
    assert_eq!(wrong.code, Some(1));
    assert!(wrong.stderr.contains("shop.toml:2:") && wrong.stderr.contains("next: "), "{wrong:?}");
    assert_eq!(run_with_files("plan --file shop.toml --if node:n3=down").code, Some(1));
    let no_daemon = run_with_files("plan");
    assert_eq!(no_daemon.code, Some(4), "without --file, the command queries a node: {no_daemon:?}");
    for line in ["plan --nodes n1", "plan --file shop.toml --if n1", "plan --file shop.toml --nodes n1,n1"] {
        assert_eq!(run_with_files(line).code, Some(2), "{line}");
    }
    let piped = run_with_stdin(command("plan --file - --json"), FILE);
    assert_eq!(piped.code, Some(3), "{piped:?}");
}
