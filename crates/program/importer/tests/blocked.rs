//! A resource that cannot run stops the same resources as in Pacemaker.

use crate::placement::{live_cluster, meta, planned, primitive, started};
use crate::{assert_group, remarks, two_nodes};
use importer::{Import, lost_parts};

/// Imports the group `g` of `a`, `b` and `c`, and the stopped resource `off`.
fn group_with(constraints: &str, state: &str) -> Import {
    let members = ["a", "b", "c"].map(|id| primitive(id, "")).concat();
    let off = primitive("off", &meta("target-role", "Stopped"));
    live_cluster(
        &format!(
            "<resources><group id='g'>{members}</group>{off}</resources><constraints>{constraints}</constraints>"
        ),
        [state, ""],
    )
}

#[test]
fn members_before_a_blocked_member_keep_running() {
    for constraints in [
        "<rsc_colocation id='x' rsc='b' with-rsc='off' score='INFINITY'/>",
        "<rsc_order id='x' first='off' then='b'/>",
        "<rsc_location id='x' rsc='b' node='n1' score='-INFINITY'/>\
         <rsc_location id='y' rsc='b' node='n2' score='-INFINITY'/>",
    ] {
        let import = group_with(constraints, "");
        assert_eq!(planned(&import), "a@n1", "{constraints}");
        assert_eq!(lost_parts(&import.findings).len(), 2, "{:?}", import.findings);
        assert!(remarks(&import, "x").iter().any(|text| text.contains("restore both")));
    }
    assert_eq!(planned(&group_with("<rsc_order id='x' first='off' then='a'/>", "")), "");
}

#[test]
fn asymmetrical_order_does_not_stop_a_running_group() {
    let order = "<rsc_order id='x' first='off' then='g' symmetrical='false'/>";
    let import = group_with(order, &started(&["a", "b", "c"], ""));
    assert_eq!(planned(&import), "a@n1 b@n1 c@n1");
    assert_eq!(lost_parts(&import.findings).len(), 1);
    assert_eq!(planned(&group_with(order, "")), "");
}

#[test]
fn group_without_a_common_owner_does_not_start() {
    let import = two_nodes(
        "primitive a Dummy\nprimitive b Dummy\nlocation l a -inf: n1\nlocation m b -inf: n2\ncolocation c inf: b a",
    );
    assert_group(&import, "b", &["then = 'never'"]);
}

#[test]
fn promotion_after_a_stopped_resource_is_banned() {
    let import = two_nodes(
        "primitive a Dummy meta target-role=Stopped\nprimitive db Stateful\nms m db\n\
         order o Mandatory: a:start m:promote",
    );
    assert_group(&import, "m", &["primary = true", "then = 'never'"]);
}

#[test]
fn stopped_clone_does_not_stop_the_group_that_its_primary_followed() {
    let import = two_nodes(
        "primitive a Dummy\nprimitive db Stateful\nms m db meta target-role=Stopped\ncolocation c inf: m:Master a",
    );
    assert!(!import.file.contains("runs_with"), "{}", import.file);
    assert_eq!(lost_parts(&import.findings).len(), 1);
}
