//! The imported cluster promotes the instances that Pacemaker would promote.

use crate::placement::{live_cluster, meta, planned, primitive, started, transient};
use crate::{assert_group, remarks};
use importer::Import;

const PROMOTED: &str = "<lrm_rsc_op operation='promote' call-id='2' rc-code='0'/>";
const FOLLOWS_PRIMARY: &str =
    "<rsc_colocation id='c' rsc='ip' with-rsc='m' with-rsc-role='Promoted' score='INFINITY'/>";

/// Imports the promotable clone `m` of `db`, and the resource `ip`.
fn cluster(stickiness: &str, constraints: &str, states: [&str; 2]) -> Import {
    let configuration = format!(
        "<resources><master id='m'>{}</master>{}</resources><constraints>{constraints}</constraints>\
         <rsc_defaults>{}</rsc_defaults>",
        primitive("db", ""),
        primitive("ip", ""),
        meta("resource-stickiness", stickiness)
    );
    live_cluster(&configuration, states)
}

fn replica(score: i64) -> String {
    started(&["db"], "") + &transient("master-db", score)
}

fn primary(score: i64) -> String {
    started(&["db"], PROMOTED) + &transient("master-db", score)
}

#[test]
fn only_the_stickiness_of_followers_keeps_the_primary() {
    let location = "<rsc_location id='l' rsc='m' role='Promoted' node='n2' score='50'/>";
    let both = format!("{location}{FOLLOWS_PRIMARY}");
    for (stickiness, constraints, expected) in [
        ("100", &*both, "db@n1* db@n2"),
        ("20", &both, "db@n1 db@n2*"),
        ("INFINITY", location, "db@n1 db@n2*"),
    ] {
        let placement = planned(&cluster(stickiness, constraints, [&primary(900), &replica(900)]));
        assert!(placement.starts_with(&format!("{expected} ")), "{stickiness}: {placement}");
    }
}

#[test]
fn tie_between_replicas_gets_a_score_only_if_the_primary_does_not_fail_back() {
    let import = cluster("100", FOLLOWS_PRIMARY, [&replica(5), &replica(5)]);
    assert_group(&import, "m", &["node = { uname = 'n1' }\nprimary = true\nthen = 1"]);
    assert!(!cluster("0", FOLLOWS_PRIMARY, [&replica(5), &replica(5)]).file.contains("primary = true"));
}

#[test]
fn primary_joins_the_resource_that_it_follows() {
    let colocation = "<rsc_colocation id='c' rsc='m' rsc-role='Promoted' with-rsc='ip' score='INFINITY'/>";
    let with_address = started(&["db", "ip"], "") + &transient("master-db", 3);
    let import = cluster("100", colocation, [&replica(8), &with_address]);
    assert_eq!(planned(&import), "db@n1 db@n2* ip@n2");
    assert!(remarks(&import, "m").iter().any(|text| text.contains("a rule adds 6")));
}

#[test]
fn primary_prefers_or_avoids_the_usual_node_of_a_resource() {
    for (score, node) in [("40", "n2"), ("-INFINITY", "n1")] {
        let constraints = format!(
            "<rsc_colocation id='c' rsc='m' rsc-role='Promoted' with-rsc='ip' score='{score}'/>\
             <rsc_location id='l' rsc='ip' node='{node}' score='10'/>"
        );
        let import = cluster("0", &constraints, [&primary(9), &replica(2)]);
        assert_eq!(planned(&import), format!("db@n1 db@n2* ip@{node}"));
    }
}

#[test]
fn split_promotable_clone_keeps_its_instances_and_its_primary() {
    let settings = meta("globally-unique", "true") + &meta("clone-max", "3") + &meta("clone-node-max", "2");
    let configuration =
        format!("<resources><master id='m'>{settings}{}</master></resources>", primitive("db", ""));
    let import =
        live_cluster(&configuration, [&started(&["db:0", "db:1"], ""), &started(&["db:2"], PROMOTED)]);
    assert_eq!(planned(&import), "db@n1 db@n1 db@n2*");
    assert_group(&import, "m-2", &["primaries = 1", "instance_name = 'db:2'", "priority = 1"]);
    assert_eq!(import.file.matches("primaries = ").count(), 1);
}

#[test]
fn monitors_of_both_roles_become_one_check_at_the_shorter_interval() {
    for replica_role in ["role=Unpromoted", "role=Slave", ""] {
        let import = crate::two_nodes(&format!(
            "primitive db ocf:pacemaker:Stateful op monitor interval=11s role=Promoted op monitor interval=10s \
             {replica_role}\nclone dbs db meta promotable=true"
        ));
        assert_group(&import, "dbs", &["looks_alive = '10s'"]);
        let text = "both roles are checked every 10s, instead of 11s for a primary and 10s for a replica";
        assert_eq!(remarks(&import, "db"), [text]);
    }
}
