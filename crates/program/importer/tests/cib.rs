//! Tests of individual CIB features.

use crate::{CIB, assert_finding, assert_group, imported};
use importer::{Fidelity, Import};

/// Imports a CIB with three nodes and the primitives `a` to `d`. The arguments appear on lines 2, 3 and 4.
fn cluster(properties: &str, resources: &str, constraints: &str) -> Import {
    let nodes = [1, 2, 3].map(|n| format!("<node id='{n}' uname='n{n}'/>")).concat();
    let plain =
        ["a", "b", "c", "d"].map(|id| format!("<primitive id='{id}' class='ocf' type='Dummy'/>")).concat();
    imported(&format!(
        "<cib><configuration><nodes>{nodes}</nodes>
         <crm_config><cluster_property_set id='o'>{properties}</cluster_property_set></crm_config>
         <resources>{plain}{resources}</resources>
         <constraints>{constraints}</constraints></configuration></cib>"
    ))
}

fn set(options: &str, ids: [&str; 2]) -> String {
    format!(
        "<resource_set {options}>{}</resource_set>",
        ids.map(|id| format!("<resource_ref id='{id}'/>")).concat()
    )
}

#[test]
fn template_provides_agent_parameters_and_constraints() {
    let import = cluster(
        "",
        "<template id='t' class='ocf' provider='x' type='Y'><instance_attributes><nvpair name='p' value='1'/>\
         <nvpair name='q' value='1'/></instance_attributes></template>\
         <primitive id='e' template='t'><instance_attributes><nvpair name='q' value='2'/></instance_attributes></primitive>",
        "<rsc_location id='l' rsc='t' node='n2' score='7'/>",
    );
    assert_group(&import, "e", &["type = 'ocf:x:Y'", "p = '1'", "q = '2'", "scores = { n2 = 7 }"]);
}

#[test]
fn id_refs_are_followed() {
    let import = cluster(
        "",
        "<primitive id='e' class='ocf' type='Y'><instance_attributes id='s'><nvpair name='p' value='1'/></instance_attributes>\
         <operations id='o'><op name='monitor' interval='7'/></operations></primitive>\
         <primitive id='f' class='ocf' type='Y'><instance_attributes id-ref='s'/><operations id-ref='o'/></primitive>",
        "<rsc_location id='l' rsc='e'><rule id='r' score='5'><expression attribute='rack' operation='eq' value='a'/></rule></rsc_location>\
         <rsc_location id='m' rsc='f'><rule id-ref='r'/></rsc_location>",
    );
    assert_group(&import, "f", &["p = '1'", "looks_alive = '7s'", "node = { rack = 'a' }\nthen = 5"]);
}

#[test]
fn resource_sets_become_relations_between_groups() {
    let (any, chain) = (set("sequential='false' require-all='false'", ["a", "b"]), set("", ["c", "d"]));
    let import = cluster(
        "",
        "",
        &format!(
            "<rsc_order id='o'>{any}{chain}</rsc_order><rsc_colocation id='c' score='INFINITY'>{chain}</rsc_colocation>"
        ),
    );
    assert_group(&import, "c", &["start_after = [['a', 'b']]"]);
    assert_group(&import, "d", &["start_after = ['c']", "runs_with = ['c']"]);
}

#[test]
fn dated_rules_keep_their_hours_days_and_dates() {
    let import = cluster(
        "",
        "",
        "<rsc_location id='l' rsc='a'><rule score='-INFINITY'><date_expression operation='date_spec'>\
         <date_spec hours='9-16' weekdays='6-7'/></date_expression>\
         <date_expression operation='in_range' start='2030-01-01' end='2030-02-01 12:00:00'/></rule></rsc_location>",
    );
    assert_group(
        &import,
        "a",
        &[
            "hours = '09-17'",
            "days = ['sat', 'sun']",
            "from = '2030-01-01'",
            "until = '2030-02-01'",
            "then = 'never'",
        ],
    );
    assert_finding(&import, 4, Fidelity::Differs, "whole days");
}

#[test]
fn finite_scores_add_up_and_a_negative_sum_bans() {
    let locations = [(1, 50), (1, -20), (2, -1)]
        .map(|(n, score)| format!("<rsc_location rsc='a' node='n{n}' score='{score}'/>"));
    let import =
        cluster("", "", &(locations.concat() + "<rsc_colocation rsc='a' with-rsc='b' score='-500'/>"));
    assert_group(
        &import,
        "a",
        &["scores = { n1 = 30 }", "possible_owners = ['n1', 'n3']", "near = { b = -500 }"],
    );
}

#[test]
fn opt_in_cluster_runs_groups_only_on_admitted_nodes() {
    let import = cluster(
        "<nvpair name='symmetric-cluster' value='false'/>",
        "",
        "<rsc_location rsc='a' node='n3' score='0'/>",
    );
    assert_group(&import, "a", &["possible_owners = ['n3']"]);
    assert_group(&import, "b", &["then = 'never'"]);
}

#[test]
fn unmanaged_and_stopped_states_are_preserved() {
    let with = |id: &str, name: &str, value: &str| {
        format!(
            "<primitive id='{id}' class='ocf' type='Y'><meta_attributes><nvpair name='{name}' value='{value}'/></meta_attributes></primitive>"
        )
    };
    let import = cluster("", &(with("e", "is-managed", "false") + &with("f", "target-role", "Stopped")), "");
    assert_group(&import, "e", &["unmanaged = true"]);
    assert_group(&import, "f", &["then = 'never'"]);
    assert_eq!(import.file.matches("unmanaged").count(), 1);
}

#[test]
fn legacy_master_element_becomes_clone_with_primary() {
    let import = cluster("", "<master id='m'><primitive id='e' class='ocf' type='Y'/></master>", "");
    assert_group(&import, "m", &["[group.clones]\nprimaries = 1"]);
}

#[test]
fn omitted_constraint_is_reported_with_line() {
    for (constraint, words) in [
        ("<rsc_ticket rsc='a' ticket='t'/>", "tickets are not supported"),
        ("<rsc_wish rsc='a'/>", "unknown constraint type"),
        ("<rsc_order first='a' then='z'/>", "`z`"),
        ("<rsc_order first='a' then='b'/><rsc_order first='b' then='a'/>", "only a comment"),
        ("<rsc_location rsc='a' node='n9' score='1'/>", "`n9`"),
        ("<rsc_location rsc='a' node='n1' score='much'/>", "not a number"),
        ("<rsc_location rsc='a'><rule id-ref='gone'/></rsc_location>", "`gone`"),
        (
            "<rsc_location rsc='a'><rule id='r' score='1'><rule id-ref='r'/></rule></rsc_location>",
            "refers to itself",
        ),
        ("<rsc_colocation rsc='a' with-rsc='b' score='1' node-attribute='rack'/>", "not an attribute"),
    ] {
        assert_finding(&cluster("", "", constraint), 4, Fidelity::NoEquivalent, words);
    }
}

#[test]
fn every_single_failure_is_planned_from_the_recorded_state() {
    let import = imported(CIB);
    let (state, spec) = (import.state.unwrap(), import.spec.unwrap());
    assert_eq!(state.recorded_placement()["web"], [("n2".to_owned(), false)]);
    let outcomes: Vec<_> = state
        .single_failures()
        .map(|failure| {
            format!(
                "{}: {}",
                failure.title,
                failure.state.planned_placement(&spec, planner::Now::at(0, 0))["web"][0].0
            )
        })
        .collect();
    assert_eq!(outcomes, ["n1 is lost: n2", "n2 is lost: n1", "web fails on n2: n1"]);
}

#[test]
fn implicit_colocation_effects_become_explicit() {
    let colocations = [("a", "b", ""), ("b", "c", ""), ("d", "c", "-")].map(|(id, with, sign)| {
        format!("<rsc_colocation rsc='{id}' with-rsc='{with}' score='{sign}INFINITY'/>")
    });
    let import = cluster("", "", &(colocations.concat() + "<rsc_location rsc='a' node='n2' score='5.0'/>"));
    assert_group(&import, "a", &["runs_with = ['b', 'c']", "scores = { n2 = 5 }"]);
    assert_group(&import, "d", &["never_with = ['c']", "priority = -1"]);
}

#[test]
fn group_can_follow_replicas() {
    let colocation = "<rsc_colocation rsc='a' with-rsc='m' with-rsc-role='Slave' score='INFINITY'/>";
    let import = cluster("", "<master id='m'><primitive id='e' class='ocf' type='Y'/></master>", colocation);
    assert_group(&import, "a", &["runs_with = ['m']", "never_with = ['m:primary']"]);
}

#[test]
fn monitor_failure_persists_until_recovery() {
    let history = [(3, 7), (4, 0)].map(|(call, code)| {
        format!("<lrm_rsc_op operation='monitor' interval='10000' call-id='{call}' rc-code='{code}'/>")
    });
    let import = imported(
        &CIB.replace("<op ", "<op on-fail='stop' ")
            .replace("</lrm_resource>", &(history.concat() + "</lrm_resource>")),
    );
    assert!(
        import.state.unwrap().planned_placement(&import.spec.unwrap(), planner::Now::at(0, 0)).is_empty()
    );
}
