//! Host names, and the names under which the containers of a group reach each other.

use super::{IMAGE, configuration, containers, prepare, sh};
use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::{restart_and_wait, wait_until_group_on};

/// `app` exits unless it reaches `db` at its start.
fn two_containers(db: &str, more: &str) -> String {
    configuration(&format!(
        "depends_on = [\"{db}\"]\n\
         command = [\"sh\", \"-c\", \"wget -q -O- http://{db}:8080/ && trap exit TERM && {{ httpd -f -p 8080 -h /www & wait; }}\"]\n\
         [[group.resource]]\nname = \"{db}\"\ntype = \"container\"\nimage = \"{IMAGE}\"\nhost_name = \"store.example\"\n\
         health_command = [\"wget\", \"-q\", \"-O-\", \"http://127.0.0.1:8080/\"]\n{more}"
    ))
}

fn reaches(node: Node<'_>, from: &str, name: &str) -> bool {
    node.try_sh(&format!("timeout 5 podman exec steadfast-web-{from} wget -q -O- http://{name}:8080/")).code
        == Some(0)
}

fn read_in(node: Node<'_>, container: &str, path: &str) -> String {
    sh(node, &format!("podman exec steadfast-{container} cat {path}"))
}

#[test]
#[ignore = "cargo xtask test --full"]
fn containers_of_a_group_reach_each_other_by_name() {
    let cluster = formed!(3);
    let [n1, n2, _] = cluster.all();
    prepare(&[n1, n2]);
    let clone = format!(
        "[[group]]\nname = \"other\"\npossible_owners = [\"n1\", \"n2\"]\n[group.clones]\nmax = 2\n\
         [[group.resource]]\nname = \"cache\"\ntype = \"container\"\nimage = \"{IMAGE}\"\n"
    );
    n1.apply(&two_containers("db", &clone)).ok();
    wait_until_group_on(n1, "web", "n2");
    assert_eq!(read_in(n2, "web-app", "/etc/hostname"), "web-app");
    assert_eq!(read_in(n2, "web-db", "/etc/hostname"), "store.example");
    assert!(reaches(n2, "app", "store.example") && reaches(n2, "db", "app") && reaches(n2, "db", "web-app"));
    eventually("the clone runs on n1", || {
        n1.try_sh("podman exec steadfast-other-cache cat /etc/hosts").code == Some(0)
    });
    eventually("the clone runs on n2", || containers(n2).lines().count() == 3);
    assert_eq!(read_in(n1, "other-cache", "/etc/hostname"), "other-cache-n1");
    assert!(!read_in(n2, "web-app", "/etc/hosts").contains("cache"));

    // `app` gets a new address, and `db` keeps running.
    let hosts = read_in(n2, "web-db", "/etc/hosts");
    restart_and_wait(n1, "app", n2);
    assert_ne!(read_in(n2, "web-db", "/etc/hosts"), hosts);
    assert!(reaches(n2, "db", "app"));

    n1.apply(&two_containers("store", &format!("renamed_from = \"db\"\n{clone}"))).ok();
    eventually("both names resolve", || reaches(n2, "app", "store") && reaches(n2, "app", "db"));
    wait_until_group_on(n1, "web", "n2");
    assert!(n1.ok("drill web --node n1").contains("passed"));
    n1.ok("group move web --to n1");
    wait_until_group_on(n1, "web", "n1");
    assert_eq!(read_in(n1, "web-app", "/etc/hostname"), "web-app");
    assert!(reaches(n1, "db", "app"));
}
