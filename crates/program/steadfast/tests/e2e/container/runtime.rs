//! A node whose Podman cannot start containers is no successor.

use super::{configuration, prepare};
use crate::e2e::failover::wait_until_group_on;
use api::Status;

/// Podman decides by the name of a runtime whether it supports `--cgroups=disabled`.
const USE_RUNC: &str = "cp /usr/bin/crun /usr/local/bin/runc
    printf '[engine]\nruntime = \"/usr/local/bin/runc\"\n' >/etc/containers/containers.conf";

fn is_reported(status: &Status) -> bool {
    status.nodes[0].not_ready.iter().any(|entry| entry.reason.contains("uses the runtime runc"))
}

#[test]
#[ignore = "cargo xtask test --full"]
fn standby_without_crun_is_not_ready_until_it_is_repaired() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    prepare(&[n1, n2]);
    n1.sh(USE_RUNC);
    n2.apply(&configuration("stop_timeout = \"1s\"")).ok();
    wait_until_group_on(n3, "web", "n2");
    n3.until("n1 reports its runtime", is_reported);
    n3.run("group move web --to n1").refused(&["crun"]);

    n1.sh("rm /etc/containers/containers.conf");
    n3.until("n1 is ready", |status| status.nodes[0].not_ready.is_empty());
    n3.ok("group move web --to n1");
}
