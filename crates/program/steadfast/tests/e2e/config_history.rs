//! Versions of the cluster configuration, rollbacks, waiting for a change, and validation on the owner.

// needs-packages-full: nginx-light, resource-agents

use crate::e2e::cluster::ask::{exchange, exchange_with_timeout, request};
use crate::e2e::cluster::{CommandOutput, Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use crate::e2e::reconfiguration::{FILE, starts, systemctl, with_systemd};
use api::{ChangeResult, ChangeState, ConfigVersionInfo};
use events::{ConfigurationRolledBack, ResourceRestarting};
use std::io::Write as _;

fn apply(node: Node<'_>, options: &str, text: &str) -> CommandOutput {
    node.run_with(&format!("apply --file - {options}"), text)
}

fn history(node: Node<'_>) -> Vec<ConfigVersionInfo> {
    serde_json::from_str(&node.ok("config history --json")).unwrap()
}

/// A configuration that passes validation, but whose program exits shortly after its start.
fn crashing() -> String {
    FILE.replace("exec sleep 1000", "sleep 0.3; exit 7")
}

#[test]
#[ignore = "cargo xtask test"]
fn versions_are_listed_compared_and_restored_and_survive_a_crash() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.run("config rollback").refused(&["no version before version 0"]);
    let initial = n1.ok("export");
    let texts = ["a", "b"].map(|group| format!("[cluster]\nname = 'shop'\n[[group]]\nname = '{group}'\n"));
    for text in [&texts[0], &texts[1], &texts[1]] {
        n1.apply(text).ok();
    }
    assert!(n1.ok("config diff").ends_with("-name = 'a'\n+name = 'b'\n"));
    assert!(n1.ok("config diff 2 1").starts_with("--- version 2\n+++ version 1\n"));
    assert!(n1.run("config rollback --dry-run").exited(3).stdout.contains("+ group a"));
    n1.run("config rollback 1 --if-revision 1").refused(&["revision"]);
    for command in ["show 3", "diff 9 1", "rollback 18446744073709551615"] {
        n1.run(&format!("config {command}")).refused(&["the cluster has versions 0 to 2"]);
    }
    assert_eq!(n1.request_locally("GET", "/v1/config/versions/x", "").status, 400);
    assert_eq!(n1.request_locally("POST", "/v1/config/wait", r#"{"timeout_ms": 86400001}"#).status, 400);
    n1.ok("config rollback");
    assert_eq!(n1.run("config diff 1 1").exited(0).stderr, "versions 1 and 1 are identical\n");
    assert_eq!(n1.ok("export"), texts[0]);

    let before = history(n1);
    let [_, _, _, last] = &before[..] else { panic!("{before:?}") };
    assert_eq!((last.version, last.restores, last.author.as_deref()), (3, Some(1), Some("root on n1")));
    assert!(last.current && last.time.is_some());
    let revision = n1.status().revision;
    n1.kill();
    n1.start();
    cluster.wait_until_settled(&[n1]);
    n1.until("the log is applied", |status| status.revision >= revision);
    assert_eq!(
        (history(n1), n1.ok("config show 0"), n1.ok("config show 2")),
        (before, initial, texts[1].clone())
    );
}

#[test]
#[ignore = "cargo xtask test"]
fn changed_resource_that_its_owner_rejects_is_not_stopped() {
    let cluster = formed!(3);
    let [n1, _, n3] = cluster.all();
    n1.apply(FILE).ok();
    wait_until_group_on(n1, "web", "n3");
    // The program exists on the node that receives the request, but not on the owner.
    n1.within(|| std::fs::copy("/bin/sh", "/run/shell")).unwrap();
    let wrong = FILE.replace("/bin/sh", "/run/shell");
    for options in ["", "--dry-run", "--rollback-on-failure"] {
        apply(n1, options, &wrong).refused(&[
            ":13:8: web/app would not start on n3",
            "/run/shell",
            "--skip-validation",
        ]);
    }
    apply(n1, "--dry-run --skip-validation", &wrong).exited(3);
    apply(n1, "", &FILE.replace("/bin/sh", "/bin/sh -e")).refused(&["each argument is a separate item"]);
    assert_eq!((n1.ok("export"), starts(n3), history(n1).len()), (FILE.to_owned(), 1, 2));
}

#[test]
#[ignore = "cargo xtask test"]
fn forecast_of_apply_does_not_count_on_nodes_that_reject_a_new_service() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    let text = FILE.replace("/bin/sh", "/run/shell");
    let preview = |installed_on: &[Node<'_>]| {
        for node in installed_on {
            node.within(|| std::fs::copy("/bin/sh", "/run/shell")).unwrap();
        }
        let output = apply(n1, "--dry-run --json", &text).exited(3);
        let response: api::ApplyResponse = serde_json::from_str(&output.stdout).unwrap();
        (response.protection["web"].state == api::ProtectionState::Protected, output.stderr)
    };
    for (installed_on, rejected_by) in [(&[][..], "n1, n2, n3"), (&[n3], "n1, n2")] {
        let (is_protected, warnings) = preview(installed_on);
        assert!(warnings.contains(&format!("web/app cannot start on {rejected_by}: ")), "{warnings}");
        assert!(!is_protected, "{warnings}");
    }
    eventually("the forecast counts on the standbys", || preview(&[n1, n2]).0);
    assert!(!preview(&[]).1.contains("cannot start"));
}

#[test]
#[ignore = "cargo xtask test"]
fn apply_warns_of_the_services_beyond_its_validation_limit() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let warnings = |count: usize| {
        let service = |number| {
            format!("[[group.resource]]\nname = 's{number}'\ntype = 'process'\ncommand = ['/bin/sh']\n")
        };
        let services: String = (1..=count).map(service).collect();
        apply(n1, "--dry-run", &format!("[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n{services}"))
            .exited(3)
            .stderr
    };
    assert!(!warnings(32).contains("skipped"));
    assert!(warnings(34).contains("(2 skipped, from web/s33 on)"));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn apply_waits_for_the_change_and_rolls_back_a_failure() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    let applied = apply(n1, "--wait", FILE).exited(0);
    assert!(applied.stderr.ends_with("web: online on n3\nversion 1 is in effect\n"), "{applied:?}");
    let second = FILE.replace("1000", "1001");
    apply(n2, "--wait", &second).ok();
    assert_eq!(starts(n3), 2, "the wait ends after the restart");

    let failed = apply(n2, "--rollback-on-failure --skip-validation --json", &crashing()).exited(1);
    assert!(
        failed.stderr.contains("version 3 failed; version 2 was restored and is in effect"),
        "{failed:?}"
    );
    let output: serde_json::Value = serde_json::from_str(&failed.stdout).unwrap();
    let result: ChangeResult = serde_json::from_value(output["wait"].clone()).unwrap();
    assert_eq!((result.state, n2.ok("export")), (ChangeState::Failed, second.clone()));
    assert!(result.groups[0].reason.starts_with("app failed on n3"), "{result:?}");
    assert!(n2.wait_for_event(ConfigurationRolledBack::ENTRY).text.contains("app failed on n3"));

    let missing = second.replace("/bin/sh", "/bin/hs");
    apply(n1, "--wait --skip-validation", &missing).refused(&[
        "version 5 failed",
        "/bin/hs",
        "steadfast logs web",
        "config rollback",
    ]);
    assert_eq!(n1.ok("export"), missing, "--wait alone does not roll back");
    n1.ok("config rollback --wait");
    n1.run("config rollback --dry-run").refused(&["version 5:13:8: ", "restore another version"]);
    let removed = apply(n1, "--wait", "[cluster]\nname = 'shop'\n").exited(0);
    assert!(removed.stderr.contains("web: stopped and removed"), "{removed:?}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn rollback_follows_a_timeout_outlives_the_client_and_spares_a_later_version() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let base = FILE.replace("preferred_owners = [\"n3\"]\n", "");
    apply(n1, "--wait", &base).ok();
    // The check never succeeds, so its start does not finish.
    let slow = format!(
        "{base}[[group.resource]]\nname = 'check'\ntype = 'health-check'\ncommand = ['/bin/false']\n"
    );
    let timed_out = apply(n1, "--rollback-on-failure --timeout 5s", &slow);
    timed_out.refused(&["before the timeout; version 1 was restored", "waiting to start web/check on n1"]);
    let start_waiting = || {
        let mut client = n1.spawn("apply --file - --rollback-on-failure --timeout 8s");
        client.stdin.take().unwrap().write_all(slow.as_bytes()).unwrap();
        let is_starting = |group: &api::GroupStatus| {
            group.resources.get(2).is_some_and(|check| check.state.as_str() == "pending")
        };
        n1.until("the check starts", |status| is_starting(&status.groups[0]));
        client
    };

    let client = start_waiting();
    let later = format!("{slow}[[group]]\nname = 'other'\n");
    n1.apply(&later).ok();
    let output = CommandOutput::new("apply".to_owned(), client.wait_with_output().unwrap());
    output.refused(&["version 3 was not restored: that would also undo version 5"]);
    assert_eq!(n1.ok("export"), later);

    apply(n1, "--wait", &base).ok();
    n1.apply(&slow).ok();
    let request =
        request("POST", "/v1/config/wait", "", r#"{"timeout_ms": 3000, "rollback_on_failure": true}"#);
    let stream =
        n1.within(|| std::os::unix::net::UnixStream::connect("/run/steadfast/steadfast.sock")).unwrap();
    stream.set_read_timeout(Some(std::time::Duration::from_secs(1))).unwrap();
    assert!(exchange_with_timeout(stream, &request).is_err(), "the client gives up");
    eventually("the rollback", || n1.ok("export") == base);
    assert_eq!(starts(n1), 1);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn typo_in_the_root_of_a_web_site_does_not_take_it_down() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    for root in ["site", "next"] {
        n1.within(|| std::fs::create_dir_all(format!("/srv/{root}"))).unwrap();
        n1.write_file(&format!("/srv/{root}/index.html"), root);
    }
    let file = |root: &str| {
        format!(
            "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n[[group.resource]]\nname = 'site'\n\
             type = 'web-site'\nroot = '{root}'\nlisten = '127.0.0.1:8080'\n"
        )
    };
    let fetch = || {
        let stream = n1.within(|| std::net::TcpStream::connect("127.0.0.1:8080")).unwrap();
        exchange(stream, "GET / HTTP/1.0\r\n\r\n").body
    };
    apply(n1, "--wait", &file("/srv/site")).ok();
    n1.apply(&file("/srv/stie")).refused(&["/srv/stie is not a directory"]);
    n1.apply(&file("/srv")).refused(&["/srv/index.html does not exist"]);
    assert_eq!((fetch(), n1.events_with_id(ResourceRestarting::ENTRY.id)), ("site".to_owned(), Vec::new()));
    apply(n1, "--wait", &file("/srv/next")).ok();
    assert_eq!(fetch(), "next");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn validating_another_unit_or_agent_leaves_the_running_one_alone() {
    let Some(cluster) = with_systemd(test_name!()) else { return };
    let n1 = cluster.node(1);
    for unit in ["first", "second"] {
        n1.write_file(
            &format!("{}/{unit}.service", lab::Init::UNITS),
            "[Service]\nExecStart=/bin/sleep 1000\n",
        );
    }
    cluster.form([1]);
    let file = |unit: &str, state: &str| {
        format!(
            "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n[[group.resource]]\nname = 'app'\n\
             type = 'systemd:{unit}'\n[[group.resource]]\nname = 'agent'\ntype = 'ocf:heartbeat:Dummy'\n\
             parameters = {{ state = '{state}' }}\n"
        )
    };
    apply(n1, "--wait", &file("first", "/run/a")).ok();
    let pid = systemctl(n1, "show -P MainPID first");
    n1.apply(&file("frist", "/run/a")).refused(&["web/app would not start on n1", "frist"]);
    n1.apply(&file("first", "/missing/a")).refused(&["web/agent would not start on n1"]);
    let valid = apply(n1, "--dry-run", &file("second", "/run/b")).exited(3);
    assert!(!valid.stderr.contains("validated"), "{valid:?}");
    assert_eq!(systemctl(n1, "show -P MainPID first"), pid);
    assert_eq!(systemctl(n1, "show -P DropInPaths second").trim(), "");
}
