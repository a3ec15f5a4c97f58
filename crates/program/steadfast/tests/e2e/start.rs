//! Daemon startup: notifications to the service manager, and errors in the node configuration.

use crate::e2e::cluster::{Node, WAIT_TIMEOUT, eventually};
use std::os::unix::net::UnixDatagram;

/// Starts the daemon with an invalid node configuration, and returns its log.
fn start_with_invalid_config(node: Node<'_>, config: &str) -> String {
    node.configure(config);
    let daemon = node.start_no_wait();
    assert_eq!(daemon.wait(WAIT_TIMEOUT).unwrap().code(), Some(1), "{}", daemon.log());
    daemon.log()
}

#[test]
#[ignore = "cargo xtask test"]
fn node_configuration_error_is_reported_with_line_and_column() {
    let cluster = hosts!(1);
    let [n1] = cluster.all();
    let usual = n1.default_config();
    let cases = [
        (usual.replace("\"n1\"", "\"N_1\""), "steadfast.toml:1:8: `N_1` is not a node name"),
        (usual.replace("\"/steadfast/data\"", "\"data\""), "steadfast.toml:2:12: "),
        (usual.replace(":7400\"", "\""), "steadfast.toml:4:10: `10.99.0.1` is not an address"),
        (usual.replace("networks", "netwroks"), "steadfast.toml:5:1: unknown key `netwroks`"),
        (usual.replace("\"10.99.0.1\", ", ""), "must include the address of `listen`"),
        (format!("{usual}= 1\n"), "steadfast.toml:6:1: "),
    ];
    for (config, words) in cases {
        let log = start_with_invalid_config(n1, &config);
        assert!(log.contains(words), "no {words:?} in {log}");
    }
    // The CLI reads only what it needs from the node configuration, and validates its own options.
    n1.configure(&usual);
    n1.start();
    n1.run("init --name Not_A_Name").exited(2);
    n1.run("join nowhere --token x").exited(2);
    n1.run("token create --ttl never").exited(2);
    n1.run("node evict -1").exited(2);
    assert!(n1.status().cluster.is_none());
}

#[test]
#[ignore = "cargo xtask test"]
fn service_manager_is_notified_of_readiness_and_shutdown() {
    let cluster = hosts!(1);
    let [n1] = cluster.all();
    let manager = n1.within(|| UnixDatagram::bind("/run/notify").unwrap());
    manager.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let expect_notification = |word: &str| {
        let mut buffer = [0; 1024];
        eventually(word, || {
            let length = manager.recv(&mut buffer).unwrap();
            String::from_utf8_lossy(&buffer[..length]).lines().any(|line| line == word)
        });
    };
    let command = n1.host().command(env!("CARGO_BIN_EXE_steadfast")).env("NOTIFY_SOCKET", "/run/notify");
    let daemon =
        command.args(["--config", "/steadfast/steadfast.toml", "run"]).start_daemon("notifying").unwrap();
    expect_notification("READY=1");
    // A daemon that has reported readiness responds to requests.
    assert!(n1.status().cluster.is_none());
    daemon.terminate().unwrap();
    expect_notification("STOPPING=1");
    assert_eq!(daemon.wait(WAIT_TIMEOUT).unwrap().code(), Some(0));
}

#[test]
#[ignore = "cargo xtask test"]
fn node_killed_at_each_join_step_resumes_or_remains_a_non_member() {
    let cluster = formed!(2 of 3);
    let [n1, n2, n3] = cluster.all();
    // The file that each step of the join creates.
    for file in ["incarnations.json", "cluster.redb", "identity.json"] {
        let token = n1.token("");
        n3.start();
        let path = n3.data_path(file);
        let mut join = n3.spawn(&format!("join {} --token {token}", n1.address()));
        eventually(file, || n3.within(|| std::fs::exists(&path)).unwrap());
        n3.kill();
        join.wait().unwrap();

        n3.start();
        if n3.status().cluster.is_none() {
            n3.join_with(n1, &token).ok();
        }
        cluster.wait_until_settled(&[n1, n2, n3]);
        n3.apply(&format!("[cluster]\nname = \"shop\"\n# killed at {file}\n")).ok();

        // Reset n3 for the next step.
        n1.ok("node evict n3");
        n3.kill();
        n3.within(|| std::fs::remove_dir_all("/steadfast/data")).unwrap();
    }
}
