//! The type `container`, with real Podman and the image of `examples/container`.

// needs-packages-full: podman, crun, containernetworking-plugins, iptables, busybox-static, nftables, python3
// needs-packages-full: netavark, user-mode-linux

mod database;
mod drills;
mod firewall;
mod gate;
mod health;
mod images;
mod lifecycle;
mod names;
mod options;
mod runtime;
mod udp;

use crate::e2e::cluster::{Node, eventually};
use std::time::{Duration, Instant};

const EXAMPLE_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/container");

const IMAGE: &str = "localhost/records:1";

/// The name that Podman knows the resource `web/app` by.
const CONTAINER: &str = "steadfast-web-app";

const NETAVARK: &str = "/usr/lib/podman/netavark";

/// A group that prefers n2 and cannot run on other nodes than n1 and n2. `parameters` completes its container.
fn configuration(parameters: &str) -> String {
    format!(
        "[cluster]\nname = \"shop\"\nprofile = \"patient\"\n\n\
         [[group]]\nname = \"web\"\npreferred_owners = [\"n2\"]\npossible_owners = [\"n1\", \"n2\"]\n\
         restarts = \"100 in 15m\"\n\
         [[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\naddress = \"10.99.0.200/24\"\n\
         [[group.resource]]\nname = \"app\"\ntype = \"container\"\nimage = \"{IMAGE}\"\n{parameters}\n"
    )
}

/// Runs a shell script that must succeed, and returns its output without surrounding whitespace.
fn sh(node: Node<'_>, script: &str) -> String {
    node.sh(script).trim().to_owned()
}

/// Builds the example's image on each node.
fn install(nodes: &[Node<'_>]) {
    for node in nodes {
        node.sh(&format!("cd {EXAMPLE_DIR}; ./install.sh"));
    }
}

/// Prepares nodes of a formed cluster for [`configuration`], so that applying it causes no election during the test.
fn prepare(nodes: &[Node<'_>]) {
    nodes[0].change_profile("patient");
    install(nodes);
}

/// Selects `cni` or `netavark` on a node, before Podman has run there.
fn select_backend(node: Node<'_>, backend: &str) {
    node.write_file(
        "/etc/containers/containers.conf",
        format!("[network]\nnetwork_backend = \"{backend}\"\n"),
    );
}

/// Whether the node's Podman supports CNI, which version 5 has dropped. Records a skip otherwise.
fn has_cni_or_skip(test: &str, node: Node<'_>) -> bool {
    let has_cni = sh(node, "podman --version").starts_with("podman version 4.");
    if !has_cni {
        lab::machine_lacks(test, "Podman with CNI on its hosts");
    }
    has_cni
}

/// Replaces a program on a node with a shell script, in which `$real` is the original.
fn wrap_program(node: Node<'_>, path: &str, script: &str) {
    node.sh(&format!("mv {path} /root/wrapped"));
    node.write_script(path, &format!("#!/bin/sh\nreal=/root/wrapped\n{script}\n"));
}

/// The IDs of all containers on a node, running or not.
fn containers(node: Node<'_>) -> String {
    sh(node, "podman ps --all --quiet")
}

/// Requests a URL of the example's service. `None` if the request fails.
fn request(client: Node<'_>, query: &str) -> Option<String> {
    let url = format!("http://10.99.0.200:8080/cgi-bin/records{query}");
    let output =
        client.host().command("timeout").args(["5", "busybox", "wget", "-q", "-O-", &url]).output().unwrap();
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}

fn wait_until_gated(node: Node<'_>) {
    eventually("the gate protects the container", || {
        let explained = node.ok("explain web");
        explained.contains("the kernel closes its gate") && !explained.contains("no automatic takeover")
    });
}

/// Polls once a second for ten minutes. Each Podman command takes seconds on user-mode Linux.
fn wait_patiently(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(600);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_secs(1));
    }
}
