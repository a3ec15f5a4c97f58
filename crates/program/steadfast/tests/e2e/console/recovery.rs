//! The console's backup download, its form for new addresses, and the confirmation of old nodes after a restore.

use super::{Browser, sign_in_code};
use crate::e2e::backups::wipe_node;
use crate::e2e::cluster::eventually;
use crate::e2e::witness::{FILE, wait_online_on};

#[test]
#[ignore = "cargo xtask test --full"]
fn console_downloads_a_backup_and_confirms_the_old_nodes_of_the_restored_cluster() {
    let cluster = formed!(1 of 2);
    let [n1, n2] = cluster.all();
    n1.apply(FILE).ok();
    let mut browser = Browser { node: n1, from: n2, cookie: String::new() };
    browser.sign_in(n1.ok("credential create ops --role operator").trim());
    for path in ["/console/configuration/backup", "/console/configuration/discover"] {
        assert_eq!(browser.send("POST", path, "addresses=10.99.0.1:7400").status, 403, "{path}");
    }
    browser.sign_in(&sign_in_code(n1));
    assert!(browser.get("/console/configuration").contains("Download a backup"));
    let found =
        browser.send("POST", "/console/configuration/discover", "addresses=10.99.0.1:7400,+10.99.0.2:7400");
    assert!(
        found.body.contains("connected") && found.body.contains("no member of this cluster"),
        "{found:?}"
    );
    let download = browser.send("POST", "/console/configuration/backup", "");
    assert!(download.head.contains("attachment; filename=\"shop-"), "{download:?}");
    wipe_node(n1);

    n2.start();
    n2.run_with("restore -", &download.body).ok();
    browser.node = n2;
    browser.sign_in(&sign_in_code(n2));
    eventually("the button", || browser.get("/console/").contains("subject=n1&amp;verb=confirm-down"));
    let form = format!("revision={}&typed=n1", n2.status().revision);
    assert_eq!(browser.send("POST", "/console/do?verb=confirm-down&subject=n1", &form).status, 303);
    wait_online_on(n2, n2);
}
