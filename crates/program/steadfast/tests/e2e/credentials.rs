//! Authentication and authorization of local and remote clients.

use crate::e2e::cluster::ask::{ClientCertificate, exchange, request};
use crate::e2e::cluster::{Cluster, Node, eventually};
use api::NodeState;
use events::{CallerNotAuthenticated, CallerNotAuthorized};

/// Creates a credential on `node`, and copies its files to `/tmp/NAME` on `client`.
pub(super) fn issue_credential(node: Node<'_>, client: Node<'_>, name: &str, options: &str) {
    let dir = format!("/tmp/{name}");
    node.ok(&format!("credential create {name} --out {dir} {options}"));
    let files = node.within(|| -> Vec<String> {
        let entries = std::fs::read_dir(&dir).unwrap().flatten();
        entries.map(|entry| entry.path().to_str().unwrap().to_owned()).collect()
    });
    for file in files {
        client.write_file(&file, node.read_file(&file));
    }
}

pub(super) fn token_options(name: &str) -> String {
    format!("--ca /tmp/{name}/ca.pem --api-token-file /tmp/{name}/{name}.token")
}

pub(super) fn certificate_options(name: &str) -> String {
    format!(
        "--ca /tmp/{name}/ca.pem --client-cert /tmp/{name}/{name}.crt --client-key /tmp/{name}/{name}.key"
    )
}

/// Returns the two cluster members and the host of the remote administrator.
fn nodes_and_client(cluster: &Cluster) -> [Node<'_>; 3] {
    cluster.all()
}

#[test]
#[ignore = "cargo xtask test"]
fn token_and_certificate_allow_remote_administration_through_any_node() {
    let cluster = formed!(2 of 3);
    let [n1, n2, client] = nodes_and_client(&cluster);
    issue_credential(n1, client, "alice", "");
    issue_credential(n1, client, "bob", "--certificate");
    for (name, proof) in [("alice", token_options("alice")), ("bob", certificate_options("bob"))] {
        for node in [n1, n2] {
            let server = format!("--server {} {proof}", node.address());
            let file = format!("[cluster]\nname = \"shop\"\n# {name} at {}\n", node.name());
            client.run_with(&format!("apply --file - {server}"), &file).ok();
            assert_eq!(client.ok(&format!("export {server}")), file);
        }
    }
    let applied = n1.events(&format!("--id {}", events::ConfigurationApplied::ENTRY.id));
    assert!(
        applied.iter().any(|event| event.text.contains("alice")),
        "the event names the actor: {applied:?}"
    );
    assert!(applied.iter().any(|event| event.text.contains("bob")), "{applied:?}");

    // The CLI uses the first server that responds. An address on the second network works as well.
    n1.kill();
    let servers = format!("--server {} --server 10.99.1.2", n1.address());
    let status = client.ok(&format!("status --json {servers} {}", token_options("alice")));
    assert!(status.contains("\"node\": \"n2\""), "{status}");
}

#[test]
#[ignore = "cargo xtask test"]
fn unauthorized_requests_to_one_node() {
    formed!(1 of 2).run_cases(cases! {
        unprivileged_local_user_is_rejected_by_uid,
        wrong_expired_and_revoked_credentials_are_rejected,
        init_is_permitted_only_on_local_socket,
        cross_site_request_with_client_certificate_is_rejected,
    });
}

fn wrong_expired_and_revoked_credentials_are_rejected(cluster: &Cluster) {
    let [n1, client] = cluster.all();
    issue_credential(n1, client, "alice", "");
    issue_credential(n1, client, "bob", "--certificate");
    issue_credential(n1, client, "short", "--ttl 1s");
    let server = format!("status --server {}", n1.address());

    client.write_file("/tmp/wrong", "sfa1_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA");
    let wrong = format!("{server} --ca /tmp/alice/ca.pem --api-token-file /tmp/wrong");
    client.run(&wrong).refused(&["unknown API token", "steadfast credential create"]);
    let event = n1.wait_for_event(CallerNotAuthenticated::ENTRY);
    assert_eq!(event.fields["from"], "10.99.0.2");

    eventually("the short-lived token to expire", || {
        let output = client.run(&format!("{server} {}", token_options("short")));
        output.code == Some(1) && output.stderr.contains("credential short has expired")
    });
    for (name, proof, error) in [
        ("alice", token_options("alice"), "unknown API token"),
        ("bob", certificate_options("bob"), "unknown client certificate"),
    ] {
        client.ok(&format!("{server} {proof}"));
        n1.ok(&format!("credential revoke {name}"));
        client.run(&format!("{server} {proof}")).refused(&[error]);
    }
    let anonymous = client.connect(&n1.address(), &n1.identity().ca_certificate, None);
    assert_eq!(exchange(anonymous, &request("GET", api::endpoints::STATUS.path, "", "")).status, 401);
}

#[test]
#[ignore = "cargo xtask test"]
fn client_rejects_server_with_different_ca() {
    let cluster = hosts!(2);
    let [n1, n2] = cluster.all();
    cluster.form([1]);
    n2.start();
    n2.ok("init --name bakery");
    issue_credential(n1, n2, "alice", "");
    let output = n2.run(&format!("status --server {} {}", n2.address(), token_options("alice"))).exited(4);
    assert!(output.stderr.contains("10.99.0.2:7400"), "{}", output.stderr);
}

#[test]
#[ignore = "cargo xtask test"]
fn node_and_administrator_certificates_are_not_interchangeable() {
    let cluster = formed!(2 of 3);
    let [n1, n2, client] = nodes_and_client(&cluster);
    let identity = n2.identity();
    let ca = &identity.ca_certificate;
    let proof = ClientCertificate { certificate: &identity.certificate, key: identity.key.expose_secret() };
    for (method, path) in [
        ("GET", api::endpoints::STATUS.path),
        ("POST", api::endpoints::TOKEN_CREATE.path),
        ("GET", api::endpoints::EXPORT.path),
    ] {
        let response =
            exchange(client.connect(&n1.address(), ca, Some(&proof)), &request(method, path, "", "{}"));
        assert_eq!(response.status, 403, "{method} {path}: {response:?}");
    }
    assert!(n1.wait_for_event(CallerNotAuthorized::ENTRY).text.contains("a node certificate"));

    issue_credential(n1, client, "bob", "--certificate");
    let [certificate, key] = ["crt", "key"]
        .map(|end| String::from_utf8(client.read_file(&format!("/tmp/bob/bob.{end}"))).unwrap());
    let proof = ClientCertificate { certificate: &certificate, key: &key };
    for path in ["/peer/v1/members", "/peer/v1/events", "/peer/v1/raft", "/peer/v1/propose", "/peer/v1/hello"]
    {
        let response =
            exchange(client.connect(&n1.address(), ca, Some(&proof)), &request("POST", path, "", "null"));
        assert_eq!(response.status, 401, "{path}: {response:?}");
    }
}

fn init_is_permitted_only_on_local_socket(cluster: &Cluster) {
    let [n1, client] = cluster.all();
    issue_credential(n1, client, "remote", "");
    let server = format!("--server {} {}", n1.address(), token_options("remote"));
    client
        .run(&format!("init --name other {server}"))
        .refused(&["only permitted on the node's local socket"]);
}

fn unprivileged_local_user_is_rejected_by_uid(cluster: &Cluster) {
    let n1 = cluster.node(1);
    // The build directory may be inaccessible to other users.
    n1.within(|| std::fs::copy(env!("CARGO_BIN_EXE_steadfast"), "/usr/local/bin/steadfast-e2e")).unwrap();
    let as_nobody = |arguments: &[&str]| {
        let command = n1.host().command("setpriv").args(["--reuid=65534", "--regid=65534", "--clear-groups"]);
        let command = command.args(["/usr/local/bin/steadfast-e2e", "--config", "/steadfast/steadfast.toml"]);
        command.args(arguments).output().unwrap()
    };
    for arguments in [&["status"][..], &["token", "create"], &["export"]] {
        let output = as_nobody(arguments);
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{arguments:?}: {stderr}");
        assert!(stderr.contains("permission denied for uid 65534") && output.stdout.is_empty(), "{stderr}");
    }
    assert!(n1.wait_for_event(CallerNotAuthorized::ENTRY).text.contains("uid 65534"));
}

fn cross_site_request_with_client_certificate_is_rejected(cluster: &Cluster) {
    let [n1, client] = cluster.all();
    issue_credential(n1, client, "browser", "--certificate");
    let read = |file: &str| String::from_utf8(client.read_file(&format!("/tmp/browser/{file}"))).unwrap();
    let (ca, certificate, key) = (read("ca.pem"), read("browser.crt"), read("browser.key"));
    let pause = |headers: &str| {
        let proof = ClientCertificate { certificate: &certificate, key: &key };
        let stream = client.connect(&n1.address(), &ca, Some(&proof));
        exchange(stream, &request("POST", "/v1/nodes/n1/pause", headers, "")).status
    };
    assert_eq!(pause("sec-fetch-site: cross-site\r\ncontent-type: text/plain\r\n"), 403);
    assert_eq!(pause("origin: https://evil.example\r\n"), 403);
    assert_eq!(n1.status().nodes[0].state, NodeState::Up);
    assert_eq!(pause("sec-fetch-site: same-origin\r\n"), 200);
    n1.until("the node paused", |status| status.nodes[0].state == NodeState::Paused);
}
