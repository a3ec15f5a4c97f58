//! The API that the console uses: role, origin and host checks on every route, previews, `if_revision`, assessments and
//! metrics.

use super::{Browser, sign_in_code};
use crate::e2e::cluster::ask::{HttpResponse, exchange, request};
use crate::e2e::cluster::{Node, eventually};
use crate::e2e::witness::{FILE, wait_online_on};
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Write as _};

/// The minimum role for a route, specified independently of the product: 0 viewer, 1 operator, 2 administrator.
fn needed_role(method: &str, path: &str) -> usize {
    let has_any = |parts: &[&str]| parts.iter().any(|part| path.contains(part));
    match method {
        "GET" if has_any(&["backup", "export", "tokens", "credentials", "sessions"]) => 2,
        "GET" if ["/v1/report", "/v1/secrets", "/v1/key-rotation"].contains(&path) => 2,
        "GET" if path == "/v1/files/group/diff" => 2,
        "GET" if path.starts_with("/v1/logs/") => 1,
        "GET" if has_any(&["config/diff", "config/versions/"]) => 2,
        "GET" => 0,
        _ if path == "/v1/console" => 0,
        _ if has_any(&["/promote", "/reclone"]) => 2,
        _ if has_any(&["cluster/stop", "cluster/start", "drills"]) => 1,
        _ if has_any(&["groups/", "resources/", "maintenance", "rollout", "drain", "pause", "resume"]) => 1,
        _ => 2,
    }
}

fn send(node: Node<'_>, text: &str) -> HttpResponse {
    exchange(node.connect(&node.address(), &node.identity().ca_certificate, None), text)
}

fn routes() -> Vec<(String, String)> {
    let document: Value = serde_json::from_str(api::OPENAPI).unwrap();
    let paths = document["paths"].as_object().unwrap().iter();
    let paths = paths.filter(|(path, _)| !path.ends_with("stream") && !path.ends_with("changes"));
    paths
        .flat_map(|(path, methods)| {
            methods
                .as_object()
                .unwrap()
                .keys()
                .map(|method| (method.to_uppercase(), path.replace(['{', '}'], "")))
        })
        .collect()
}

#[test]
#[ignore = "cargo xtask test"]
fn every_route_checks_role_origin_host_and_revision() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.apply(FILE).ok();
    wait_online_on(n1, n1);
    for (rank, role) in ["viewer", "operator", "administrator"].into_iter().enumerate() {
        let token = n1.ok(&format!("credential create {role} --role {role}"));
        for (method, path) in routes() {
            let text = |more: &str| {
                let query = if method == "GET" { "" } else { "?if_revision=0" };
                request(
                    &method,
                    &format!("{path}{query}"),
                    &format!("authorization: Bearer {}\r\n{more}", token.trim()),
                    "",
                )
            };
            let response = send(n1, &text(""));
            assert_eq!(
                response.status == 403,
                rank < needed_role(&method, &path),
                "{role}: {method} {path}: {response:?}"
            );
            assert!(
                rank == 2 || !response.body.contains("open-sesame"),
                "{role} reads a parameter at {path}"
            );
            if method != "GET" {
                assert!(
                    response.status == 403 || response.problem().message.contains("revision"),
                    "{path}: {response:?}"
                );
                assert_eq!(send(n1, &text("origin: https://other.example\r\n")).status, 403, "{path}");
            }
            let rebound =
                text("sec-fetch-site: same-origin\r\n").replace("host: steadfast", "host: other.example");
            assert_eq!(send(n1, &rebound).status, 403, "{path}");
        }
        let mut browser = Browser { node: n1, from: n1, cookie: String::new() };
        assert_eq!(browser.sign_in(token.trim()), 303);
        assert_eq!(browser.get("/console/").contains("Move…"), rank > 0);
        assert_eq!(browser.get("/console/group/web").contains("/console/logs/web"), rank > 0);
        let logs = browser.send("GET", "/console/logs/web?resource=&node=&lines=20&follow=true", "");
        assert_eq!(logs.status, if rank > 0 { 200 } else { 403 }, "{logs:?}");
        assert_eq!(browser.send("GET", "/console/report", "").status, if rank == 2 { 200 } else { 403 });
        for (method, path, needed) in [
            ("GET", "access", 2),
            ("GET", "configuration", 2),
            ("GET", "configuration/text", 2),
            ("GET", "configuration/versions", 2),
            ("GET", "configuration/versions/1", 2),
            ("GET", "configuration/versions/1/rollback", 2),
            ("POST", "configuration/service/redis", 2),
            ("GET", "configuration/adopt", 2),
            ("POST", "configuration/adopt", 2),
            ("GET", "configuration/edit?section=resource&group=web&name=app", 2),
            ("POST", "configuration/text", 2),
            ("POST", "configuration/apply", 2),
            ("POST", "access/token", 2),
            ("POST", "do?verb=evict&subject=n1", 2),
            ("POST", "do?verb=offline&subject=web", 1),
        ] {
            let response = browser.send(
                method,
                &format!("/console/{path}"),
                if method == "GET" { "" } else { "revision=0&text=" },
            );
            assert_eq!(response.status == 403, rank < needed, "{role}: {path}: {response:?}");
        }
    }
}

/// `private` marks each value that is not harmless. Only the drill's password has a name by which it can be masked.
const PRIVATE_VALUES: &str = r#"
[cluster]
name = "shop"
initial_attributes = { site = "private-initial" }
[[node]]
name = "n1"
attributes = { note = "private-attribute" }
initial_attributes = { slot = "private-slot" }
[[notify]]
name = "pager"
command = ["/bin/false", "private-notify"]
[[check]]
name = "login"
command = ["/bin/false", "private-check"]
[[group]]
name = "web"
drill = { command = ["/bin/sh", "-c", "echo denied $1; exit 1", "--password", "private-password", "private-drill"] }
hook = [{ on = ["active"], command = ["/bin/false", "private-hook"] }]
[[group.resource]]
name = "app"
type = "process"
command = ["/bin/sh", "-c", "exec sleep 1000", "private-argument"]
environment = ["MODE=private-variable"]
[[group]]
name = "broken"
[[group.resource]]
name = "app"
type = "process"
command = ["/bin/false", "private-failure"]
"#;

#[test]
#[ignore = "cargo xtask test"]
fn viewer_reads_only_harmless_fields_on_every_route_and_page() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.run_with("apply --file - --skip-validation", PRIVATE_VALUES).exited(0);
    eventually("web is online", || n1.try_group("web").is_some_and(|it| it.state == api::GroupState::Online));
    n1.wait_for_event(events::GroupHookFailed::ENTRY);
    let drill = n1.run("drill web --node n1 --json");
    assert!(drill.stdout.contains("denied (secret)") && !drill.stdout.contains("private-"), "{drill:?}");

    let get = |token: &str, path: &str| {
        send(n1, &request("GET", path, &format!("authorization: Bearer {}\r\n", token.trim()), ""))
    };
    let (viewer, administrator) =
        (n1.ok("credential create wall --role viewer"), n1.ok("credential create ops"));
    let recorded = format!("/v1/plan/inputs?at={}", {
        let plans: api::PlanHistory = serde_json::from_str(&get(&viewer, "/v1/plans").body).unwrap();
        plans.plans.last().unwrap().seq
    });
    let declared = routes().into_iter().filter(|(method, _)| method == "GET");
    let declared = declared.map(|(_, path)| path.replace("/group", "/web").replace("nodes/name", "nodes/n1"));
    for path in declared.chain([recorded.clone(), "/v1/preview?verb=restart&subject=web/app".to_owned()]) {
        let body = get(&viewer, &path).body;
        assert!(!body.contains("private-"), "{path}: {body}");
    }
    for (path, value) in [("/v1/plan/inputs", "drill"), (&recorded, "drill"), ("/v1/attributes", "initial")] {
        assert!(get(&viewer, path).body.contains("(hidden)"), "{path}");
        assert!(get(&administrator, path).body.contains(&format!("private-{value}")), "{path}");
    }
    let mut browser = Browser { node: n1, from: n1, cookie: String::new() };
    browser.sign_in(viewer.trim());
    for page in
        ["", "group/web", "group/broken", "node/n1", "components", "rollout", "events", "history", "what-if"]
    {
        let body = browser.get(&format!("/console/{page}"));
        assert!(!body.contains("private-"), "{page}: {body}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn node_without_quorum_gives_a_revoked_credential_no_more_than_a_viewer_gets() {
    let cluster = formed!(3);
    let nodes @ [n1, n2, n3] = cluster.all();
    n1.apply(FILE).ok();
    let token = n1.ok("credential create ops");
    cluster.wait_until_settled(&nodes);
    let bearer = format!("authorization: Bearer {}\r\n", token.trim());
    let call = |method: &str, path: &str| send(n3, &request(method, path, &bearer, ""));
    assert_eq!(call("GET", "/v1/backup?allow_stale=true").status, 200);
    assert!(call("GET", "/v1/plan/inputs").body.contains("open-sesame"));
    let browsers = [(token.trim().to_owned(), 503), (sign_in_code(n3), 200)].map(|(secret, status)| {
        let mut browser = Browser { node: n3, from: n3, cookie: String::new() };
        assert_eq!(browser.sign_in(&secret), 303);
        (browser, status)
    });

    cluster.cut_between(n1, n3);
    cluster.cut_between(n2, n3);
    n3.until("quorum is lost", |status| status.quorum.present == 1);
    cluster.wait_for_leader_among(&[n1, n2]);
    n1.ok("credential revoke ops");
    for (method, path) in routes() {
        let response =
            call(&method, &format!("{path}{}", if path == "/v1/backup" { "?allow_stale=true" } else { "" }));
        let is_refused = response.status == 503 && response.body.contains("has not been revoked");
        assert_eq!(is_refused, needed_role(&method, &path) > 0, "{method} {path}: {response:?}");
        assert!(!response.body.contains("open-sesame"), "{path}");
    }
    for (browser, status) in browsers {
        browser.get("/console/");
        for page in ["configuration/text", "configuration/versions/1", "logs/web", "access"] {
            assert_eq!(browser.send("GET", &format!("/console/{page}"), "").status, status, "{page}");
        }
        assert_eq!(browser.send("POST", "/console/configuration/backup", "allow_stale=true").status, status);
    }
    assert!(n3.ok("backup - --allow-stale").contains("open-sesame"));
}

#[test]
#[ignore = "cargo xtask test"]
fn change_stream_ends_when_credential_is_revoked() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let bearer =
        format!("authorization: Bearer {}\r\n", n1.ok("credential create wall --role viewer").trim());
    let mut stream = n1.connect(&n1.address(), &n1.identity().ca_certificate, None);
    stream.write_all(request("GET", "/v1/changes", &bearer, "").as_bytes()).unwrap();
    let mut lines = BufReader::new(stream)
        .lines()
        .map_while(Result::ok)
        .filter(|line| line.starts_with("data:"))
        .take(100);
    assert!(lines.any(|line| line == "data: here"));
    n1.ok("node pause n1");
    assert!(lines.any(|line| line == "data: changed"));
    n1.ok("credential revoke wall");
    assert_eq!(lines.last().unwrap(), "data: refused");
}

#[test]
#[ignore = "cargo xtask test"]
fn previews_and_assessments_match_cli_and_outcome() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    n1.apply(FILE).ok();
    wait_online_on(n2, n1);
    // The status of a group comes from the leader, but the takeover delay is computed from the database of n2.
    cluster.wait_until_settled(&[n1, n2, n3]);
    let get = |path: &str| serde_json::from_str::<Value>(&n2.try_get(path).expect(path)).unwrap();
    let printed = |command: &str| serde_json::from_str::<Value>(&n2.run(command).stdout).unwrap();
    let outlook = get("/v1/verdicts");
    assert_eq!(
        (&outlook[0]["nodes"][1]["part"], &outlook[0]["takeover"][0]["terms"][0]["name"]),
        (&"takes-over".into(), &"lease".into())
    );
    assert_eq!(get("/v1/check")["tried"], printed("check --json")["tried"]);
    assert_eq!(get("/v1/doctor")["matches"], printed("doctor --json")["matches"]);
    for (intent, words) in [
        ("drain n1", "web moves to n2, and is down while its resources stop and start"),
        ("evict n1", "to n2"),
        ("offline web", "web stops"),
        ("restart web/app", "web restarts on n1"),
        ("maintenance-on", "no group moves"),
    ] {
        let preview = n2.ok(&format!("preview {intent}"));
        assert!(preview.contains(words), "{intent}: {preview}");
    }
    n2.run("preview confirm-down n1").refused(&["it is sending heartbeats"]);
    n2.run("preview move none").refused(&["no group named `none`"]);

    // Of two changes that require the same revision, only one succeeds, even if different nodes receive them.
    let preview = n2.ok("preview move web --to n3");
    let command = preview.lines().last().unwrap().trim_start_matches("steadfast ");
    let racing = [n2.spawn(command), n3.spawn(&command.replace("n3", "n2"))];
    assert_eq!(racing.map(|mut child| u8::from(child.wait().unwrap().success())).iter().sum::<u8>(), 1);
    assert!(
        n2.events("--group web").iter().all(|event| event.text.contains("web"))
            && n2.events("--group none").is_empty()
    );
    let metrics = n3.try_get("/metrics").unwrap();
    assert!(
        metrics.contains("steadfast_group_state{cluster=\"shop\",group=\"web\",state=\"online\"} 1\n"),
        "{metrics}"
    );
}
