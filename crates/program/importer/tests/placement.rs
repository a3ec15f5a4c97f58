//! The imported cluster chooses the nodes that Pacemaker's scheduler would choose.

use crate::{assert_group, imported, remarks, two_nodes};
use importer::Import;

/// Imports a CIB whose nodes `n1` and `n2` are online. `states` is the content of their `<node_state>` elements.
pub(crate) fn live_cluster(configuration: &str, states: [&str; 2]) -> Import {
    let state = |(name, content)| {
        format!("<node_state uname='{name}' in_ccm='true' crmd='online' join='member'>{content}</node_state>")
    };
    let status: String = ["n1", "n2"].into_iter().zip(states).map(state).collect();
    imported(&format!(
        "<cib have-quorum='1' execution-date='5000'><configuration>\n\
         <nodes><node id='1' uname='n1'/><node id='2' uname='n2'/></nodes>\n\
         {configuration}</configuration><status>{status}</status></cib>"
    ))
}

pub(crate) fn primitive(id: &str, content: &str) -> String {
    format!("<primitive id='{id}' class='ocf' provider='heartbeat' type='Dummy'>{content}</primitive>\n")
}

pub(crate) fn meta(name: &str, value: &str) -> String {
    format!("<meta_attributes><nvpair name='{name}' value='{value}'/></meta_attributes>")
}

/// The history of resources that were started, each followed by the `later` operations.
pub(crate) fn started(ids: &[&str], later: &str) -> String {
    let history = |id| {
        format!(
            "<lrm_resource id='{id}'><lrm_rsc_op operation='start' call-id='1' rc-code='0'/>{later}</lrm_resource>"
        )
    };
    format!("<lrm><lrm_resources>{}</lrm_resources></lrm>", ids.iter().map(history).collect::<String>())
}

pub(crate) fn transient(name: &str, value: i64) -> String {
    format!(
        "<transient_attributes><instance_attributes><nvpair name='{name}' value='{value}'/></instance_attributes>\
         </transient_attributes>"
    )
}

/// The planned placement as `ID@NODE`, with `*` for a primary.
pub(crate) fn planned(import: &Import) -> String {
    let (state, spec) = (import.state.as_ref().unwrap(), import.spec.as_ref().unwrap());
    let mut places = Vec::new();
    for (id, nodes) in state.planned_placement(spec, planner::Now::at(1_800_000_000_000, 0)) {
        places.extend(
            nodes
                .iter()
                .map(|(node, is_primary)| format!("{id}@{node}{}", if *is_primary { "*" } else { "" })),
        );
    }
    places.join(" ")
}

#[test]
fn ties_follow_the_position_and_count_members_and_fence_devices() {
    let [a, b, c, z] = ["a", "b", "c", "z"].map(|id| primitive(id, ""));
    let fence = "<primitive id='f' class='stonith' type='fence_xvm'/>";
    for (resources, expected) in [
        (format!("{z}{a}"), "a@n2 z@n1"),
        (format!("{fence}{a}"), "a@n2"),
        (format!("<group id='all'>{a}{b}</group>{c}{z}"), "a@n1 b@n1 c@n2 z@n2"),
        (format!("{fence}<clone id='one'>{}{a}</clone>", meta("clone-max", "1")), "a@n2"),
    ] {
        assert_eq!(
            planned(&live_cluster(&format!("<resources>{resources}</resources>"), ["", ""])),
            expected
        );
    }
}

#[test]
fn only_groups_without_stickiness_are_rebalanced() {
    let resources = format!("<resources>{}{}</resources>", primitive("a", ""), primitive("b", ""));
    let running = started(&["a", "b"], "");
    let import = live_cluster(&resources, [&running, ""]);
    assert_eq!(planned(&import), "a@n1 b@n2");
    assert!(remarks(&import, "b").iter().any(|text| text.contains("the score of n2 is raised by 1")));

    let defaults = format!("<rsc_defaults>{}</rsc_defaults>", meta("resource-stickiness", "1"));
    let import = live_cluster(&(resources + &defaults), [&running, ""]);
    assert_eq!(planned(&import), "a@n1 b@n1");
    assert!(!import.file.contains("scores"), "{}", import.file);
}

#[test]
fn stickiness_of_followers_holds_the_group_that_they_follow() {
    let import = two_nodes(
        "primitive a Dummy\nprimitive b Dummy meta resource-stickiness=30\nprimitive c Dummy meta resource-stickiness=4\n\
         colocation x inf: b a\ncolocation y inf: c b",
    );
    assert_group(&import, "a", &["stickiness = 34"]);
    assert_group(&import, "c", &["stickiness = 4"]);
}

#[test]
fn higher_value_of_a_score_attribute_wins() {
    let configuration = format!(
        "<resources>{}</resources><constraints><rsc_location id='l' rsc='a'><rule score-attribute='reach'>\
         <expression attribute='reach' operation='defined'/></rule></rsc_location></constraints>",
        primitive("a", "")
    );
    let import = live_cluster(&configuration, [&transient("reach", 10), &transient("reach", 30)]);
    assert_group(
        &import,
        "a",
        &["node = { reach = '> 0' }\nthen = 10", "node = { reach = '> 10' }\nthen = 20"],
    );
    assert_eq!(planned(&import), "a@n2");
}

#[test]
fn location_score_of_a_clone_counts_for_its_promotion() {
    let configuration = format!(
        "<resources><master id='m'>{}</master></resources>\
         <constraints><rsc_location id='l' rsc='m' node='n2' score='7'/></constraints>",
        primitive("db", "")
    );
    let state = started(&["db"], "") + &transient("master-db", 5);
    assert_eq!(planned(&live_cluster(&configuration, [&state, &state])), "db@n1 db@n2*");
}

#[test]
fn defaults_apply_to_the_agents_and_operations_that_their_rules_select() {
    let set = |rule: &str, name: &str, value: &str| {
        format!(
            "<meta_attributes id='{name}'><rule>{rule}</rule><nvpair name='{name}' value='{value}'/></meta_attributes>"
        )
    };
    let monitor = "<operations><op name='monitor' interval='7s'/></operations>";
    let configuration = format!(
        "<resources>{}<primitive id='b' class='systemd' type='cron'>{monitor}</primitive></resources>\n\
         <rsc_defaults>{}\n{}</rsc_defaults><op_defaults>{}</op_defaults>",
        primitive("a", monitor),
        set("<rsc_expression class='ocf' type='Dummy'/>", "resource-stickiness", "9"),
        set("<date_expression operation='gt' start='2001-01-01'/>", "priority", "3"),
        set(
            "<rsc_expression class='systemd'/><op_expression name='monitor' interval='7000ms'/>",
            "timeout",
            "44s"
        ),
    );
    let import = live_cluster(&configuration, ["", ""]);
    assert_group(&import, "a", &["stickiness = 9"]);
    assert_group(&import, "b", &["check_within = '44s'"]);
    assert_eq!(["stickiness", "44s", "priority"].map(|text| import.file.matches(text).count()), [1, 1, 0]);
    assert!(remarks(&import, "priority")[0].contains("cannot depend on a rule"));
}

#[test]
fn hard_error_bans_a_node_unless_it_is_ignored_or_has_expired() {
    let ignored = "<operations><op name='monitor' interval='5s' on-fail='ignore'/></operations>";
    for (settings, result, expected) in [
        ("", "rc-code='5'", "a@n2"),
        ("", "rc-code='3'", "a@n1"),
        (ignored, "rc-code='5'", "a@n1"),
        (ignored, "rc-code='5' op-status='7'", "a@n2"),
        (&meta("failure-timeout", "60s"), "rc-code='5'", "a@n1"),
        (&meta("failure-timeout", "1h"), "rc-code='5'", "a@n2"),
    ] {
        let failure = format!(
            "<lrm_rsc_op operation='monitor' interval='5000' call-id='2' last-rc-change='4000' {result}/>"
        );
        let resources = format!("<resources>{}</resources>", primitive("a", settings));
        let import = live_cluster(&resources, [&started(&["a"], &failure), ""]);
        assert_eq!(planned(&import), expected, "{settings} {result}");
    }
}

#[test]
fn failed_instance_stops_the_whole_clone_unless_it_is_globally_unique() {
    let clone = "primitive a Dummy op monitor interval=5 on-fail=stop\nclone c a";
    let anonymous = two_nodes(clone);
    assert_group(&anonymous, "c", &["on_fail = 'stop'"]);
    assert_eq!(remarks(&anonymous, "a"), [""; 0]);
    let unique = two_nodes(&format!("{clone} meta globally-unique=true"));
    assert_group(&unique, "c", &["on_fail = 'failover'"]);
    assert!(remarks(&unique, "a").iter().any(|text| text.contains("a failed instance")));
}

#[test]
fn optional_order_does_not_prevent_splitting_a_unique_clone() {
    let import = two_nodes(
        "primitive a Dummy\nprimitive b Dummy\nclone c a meta globally-unique=true clone-max=3 clone-node-max=2\n\
         order o Optional: c b",
    );
    assert_group(&import, "b", &["prefer_after = ['c-2', 'c-1', 'c-0']"]);
}

#[test]
fn designated_controller_and_shutdown_lock_are_reported() {
    let import =
        two_nodes("primitive a Dummy\nlocation l a rule 5: #is_dc eq true\nproperty shutdown-lock=true");
    assert!(remarks(&import, "l").iter().any(|text| text.contains("built-in attribute")));
    assert!(remarks(&import, "shutdown-lock")[0].contains("maintenance on"));
}

fn cpu(amount: u32) -> String {
    format!("<utilization><nvpair name='cpu' value='{amount}'/></utilization>")
}

#[test]
fn ties_follow_the_placement_strategy() {
    let resources = ["a", "b"].map(|id| primitive(id, &cpu(1))).concat();
    for (strategy, expected) in
        [("minimal", "a@n1 b@n1"), ("utilization", "a@n1 b@n2"), ("balanced", "a@n2 b@n2")]
    {
        let import = imported(&format!(
            "<cib have-quorum='1'><configuration><crm_config><cluster_property_set>\
             <nvpair name='placement-strategy' value='{strategy}'/></cluster_property_set></crm_config>\
             <nodes><node id='1' uname='n1'>{}</node><node id='2' uname='n2'>{}</node></nodes>\
             <resources>{resources}</resources></configuration><status>\
             <node_state uname='n1' in_ccm='true' crmd='online' join='member'/>\
             <node_state uname='n2' in_ccm='true' crmd='online' join='member'/></status></cib>",
            cpu(3),
            cpu(7)
        ));
        assert_eq!(planned(&import), expected, "{strategy}");
    }
}

#[test]
fn instances_of_a_split_clone_without_stickiness_are_spread() {
    let settings = meta("clone-node-max", "2") + &meta("resource-stickiness", "0");
    let resources = format!("<resources><clone id='c'>{settings}{}</clone></resources>", primitive("a", ""));
    assert_eq!(planned(&live_cluster(&resources, [&started(&["a:0", "a:1"], ""), ""])), "a@n1 a@n2");
}

#[test]
fn stopped_unmanaged_resource_is_no_load() {
    let resources = primitive("a", &meta("is-managed", "false")) + &primitive("b", "");
    assert_eq!(planned(&live_cluster(&format!("<resources>{resources}</resources>"), ["", ""])), "b@n1");
}

#[test]
fn group_starts_where_its_sticky_follower_runs() {
    let configuration = format!(
        "<resources>{}{}</resources>\
         <constraints><rsc_colocation id='c' rsc='b' with-rsc='a' score='INFINITY'/></constraints>",
        primitive("a", ""),
        primitive("b", &meta("resource-stickiness", "20"))
    );
    assert_eq!(planned(&live_cluster(&configuration, ["", &started(&["b"], "")])), "a@n2 b@n2");
}

#[test]
fn avoided_group_leaves_the_preferred_node_to_the_other() {
    let statements = "primitive a Dummy\nprimitive b Dummy\nlocation l b 80: n1\ncolocation c -inf: b a";
    assert_group(&two_nodes(statements), "a", &["scores = { n2 = 80 }"]);
    let sticky = two_nodes(&format!("{statements}\nrsc_defaults resource-stickiness=200"));
    assert!(!sticky.file.contains("n2 = 80"), "{}", sticky.file);
}

#[test]
fn anti_colocation_of_sequential_sets_relates_only_their_ends() {
    let configuration = format!(
        "<resources>{}</resources><constraints><rsc_colocation id='x' score='-INFINITY'>\
         <resource_set><resource_ref id='a'/><resource_ref id='b'/></resource_set>\
         <resource_set><resource_ref id='c'/></resource_set></rsc_colocation></constraints>",
        ["a", "b", "c"].map(|id| primitive(id, "")).concat()
    );
    let import = live_cluster(&configuration, ["", ""]);
    assert_group(&import, "a", &["never_with = ['c']"]);
    assert_group(&import, "b", &["never_with = ['a']"]);
}

#[test]
fn stickiness_outweighs_a_negative_score_only_on_the_current_node() {
    let configuration = format!(
        "<resources>{}</resources><constraints><rsc_location id='l' rsc='a' node='n1' score='-15'/></constraints>",
        primitive("a", &meta("resource-stickiness", "60"))
    );
    let import = live_cluster(&configuration, [&started(&["a"], ""), ""]);
    assert_eq!(planned(&import), "a@n1");
    assert_group(&import, "a", &["scores = { n1 = -15 }"]);
    assert_group(&live_cluster(&configuration, ["", ""]), "a", &["possible_owners = ['n2']"]);
}

#[test]
fn later_clone_decides_about_interleaving() {
    let interleaves = |earlier: &str, later: &str| {
        let import = two_nodes(&format!(
            "primitive a Dummy\nprimitive b Dummy\nclone ca a meta {earlier}\nclone cb b meta {later}\n\
             order o Mandatory: ca cb"
        ));
        import.spec.unwrap().group(&"ca".parse().unwrap()).unwrap().policy.clones.unwrap().interleave
    };
    assert!(interleaves("interleave=false", "interleave=true"));
    assert!(!interleaves("interleave=true", "interleave=false"));
    assert!(!interleaves("interleave=true clone-min=2", "interleave=true"));
}

#[test]
fn start_failure_policy_applies_to_a_resource_without_a_monitor() {
    let start = "primitive a Dummy op start interval=0 on-fail=stop";
    assert_group(&two_nodes(start), "a", &["on_fail = 'stop'"]);
    assert!(!two_nodes(&format!("{start} op monitor interval=5")).file.contains("on_fail"));
}
