//! The binary is replaced under running daemons, and `cluster upgrade` restarts them one at a time.

// needs-packages: resource-agents

use crate::e2e::cluster::{NAME, Node, eventually};
use crate::e2e::failover::{FILE, start_serving, wait_until_group_on};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

const INSTALLED: &str = "/steadfast/bin/steadfast";

/// This agent is promoted only if the tool that sets its promotion score works.
const ROLES: &str = "[[group]]\nname = 'db'\n[group.clones]\nprimaries = 1\n[[group.resource]]\nname = 'data'\ntype = 'ocf:heartbeat:Stateful'\n";

/// Replaces the file as package managers do.
fn install(node: Node<'_>, program: &[u8]) {
    node.write_file("/steadfast/bin/new", program);
    node.within(|| {
        std::fs::set_permissions("/steadfast/bin/new", std::fs::Permissions::from_mode(0o755)).unwrap();
        std::fs::rename("/steadfast/bin/new", INSTALLED).unwrap();
    });
}

fn replaced_programs(node: Node<'_>) -> usize {
    let programs: Vec<api::NodeProgram> =
        serde_json::from_str(&node.try_get("/v1/upgrade").unwrap()).unwrap();
    programs.iter().filter(|program| program.replaced).count()
}

#[test]
#[ignore = "cargo xtask test"]
fn daemons_keep_running_with_a_replaced_binary_and_restart_only_when_it_is_safe() {
    let cluster = hosts!(4);
    if !Path::new("/usr/lib/ocf/resource.d/heartbeat/Stateful").exists() {
        return lab::skip(test_name!(), "resource-agents is not installed");
    }
    let ([n1, n2, n3, _], program) = (cluster.all(), std::fs::read(env!("CARGO_BIN_EXE_steadfast")).unwrap());
    for node in [n1, n2, n3] {
        install(node, &program);
        node.start_program(Path::new(INSTALLED));
        install(node, &program);
    }
    n1.ok(&format!("init --name {NAME}"));
    n2.join(n1);
    n3.join(n1);
    let file = format!("{FILE}{ROLES}");
    let referee = start_serving(&cluster, &file);
    for name in ["n3", "n2"] {
        eventually("the primary can be moved", || {
            n1.run(&format!("group move db --to {name}")).code == Some(0)
        });
        assert_eq!(n1.group("db").primaries, Some(vec![name.to_owned()]));
    }

    n1.apply(&file.replace("\"batch\"", "\"batch\"\npossible_owners = ['n2']")).ok();
    wait_until_group_on(n1, "batch", "n2");
    n1.run("cluster upgrade").refused(&["no other node can take over batch", "--interrupt"]);
    n1.apply(&file).ok();
    install(n2, b"#!/bin/false\n");
    n1.run("cluster upgrade").refused(&["its new program failed to run"]);
    install(n2, &program);
    assert_eq!(replaced_programs(n1), 3);
    n3.stop();
    n1.run("cluster upgrade").refused(&["while n3 is down"]);
    n3.start_program(Path::new(INSTALLED));
    cluster.wait_until_settled(&[n1, n2, n3]);

    n1.ok("cluster upgrade");
    assert_eq!(replaced_programs(n1), 0);
    n1.until("all groups run", |status| status.groups.iter().all(|group| group.state.as_str() == "online"));
    assert_eq!(referee.end().multiple_owners(), [], "several hosts responded for one address");

    n3.stop();
    let repeated = n1.run("cluster upgrade").exited(0).stderr;
    assert!(repeated.contains("n3 was not checked") && !repeated.contains("n2"), "{repeated}");
}
