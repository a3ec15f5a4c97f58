//! The daemon inhibits system sleep while groups run on its node.

use crate::e2e::cluster::eventually;
use crate::e2e::failover::{FILE, wait_until_group_on};

/// Replaces `systemd-inhibit`, because lab hosts have no logind. The lock is a file that exists until the inhibited
/// program exits.
const INHIBIT: &str = "#!/bin/sh\necho \"$*\" >/run/inhibited\ncat\nrm /run/inhibited\n";

#[test]
#[ignore = "cargo xtask test"]
fn sleep_is_inhibited_only_while_groups_and_daemon_run() {
    let cluster = hosts!(1);
    let [n1] = cluster.all();
    n1.write_file("/usr/local/sbin/systemd-inhibit", INHIBIT);
    assert!(
        n1.host()
            .command("chmod")
            .args(["755", "/usr/local/sbin/systemd-inhibit"])
            .status()
            .unwrap()
            .success()
    );
    cluster.form(1..=1);
    let lock = || n1.within(|| std::fs::read_to_string("/run/inhibited").unwrap_or_default());
    assert_eq!(lock(), "", "no group runs yet");
    n1.apply(&FILE.replace("possible_owners = [\"n1\", \"n2\", \"n3\"]\n", "")).ok();
    wait_until_group_on(n1, "web", "n1");
    eventually("the inhibitor lock", || lock().starts_with("--what=sleep --mode=block --who=Steadfast"));
    n1.run("group offline web").ok();
    n1.run("group offline batch").ok();
    eventually("the lock to be released", || lock().is_empty());
    n1.run("group online web").ok();
    eventually("the lock to be taken again", || !lock().is_empty());
    n1.kill();
    eventually("the lock of the killed daemon to be released", || lock().is_empty());
}
