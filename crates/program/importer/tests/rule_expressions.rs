//! A rule matches the nodes that it matches in Pacemaker. The expected nodes are those of `crm_simulate` 2.1.5.

use crate::placement::{live_cluster, planned, primitive, transient};
use crate::{assert_group, imported, remarks};
use importer::Import;
use model::desired::Condition;

/// Imports a ban by an expression, with one node for each value of the attribute `x`.
fn import_ban(values: &[&str], expression: &str) -> Import {
    let nodes: String = values
        .iter()
        .enumerate()
        .map(|(index, value)| format!("node n{index} attributes x={value}\n"))
        .collect();
    imported(&format!("{nodes}primitive a Dummy\nlocation l a rule -inf: {expression}"))
}

fn is_banned(import: &Import, value: &str) -> bool {
    let mut conditions =
        import.file.lines().filter_map(|line| line.strip_prefix("node = { x = \"")?.strip_suffix("\" }"));
    conditions.any(|condition| condition.parse::<Condition>().unwrap().matches(Some(value)))
}

#[test]
fn rule_matches_the_same_known_values_and_reports_the_difference() {
    for (expression, matching, others) in [
        ("x eq berlin", &["Berlin", "BERLIN"][..], &["Paris"][..]),
        ("x ne berlin", &["Paris"], &["Berlin"]),
        ("x ne berlin", &["Paris"], &["Berlin", "berlin"]),
        ("x lt 5", &["1.5", "4"], &["7.5", "abc"]),
        ("x lt 32", &["16G"], &["64G", "128G"]),
        ("x gt 1", &["1.5"], &["1"]),
        ("x integer:gt 1", &["2.5"], &["1.5"]),
        ("x integer:eq 01", &["1"], &["2"]),
        ("x number:eq 1", &["1.0"], &["1.5"]),
        ("x version:eq 2", &["2.0"], &["3.0", "20"]),
        ("x version:gt 2.9", &["2.10-rc"], &["2.9.0"]),
    ] {
        let values = [matching, others].concat();
        let import = import_ban(&values, expression);
        let banned: Vec<_> = values.iter().copied().filter(|value| is_banned(&import, value)).collect();
        assert_eq!(banned, matching, "{expression}: {}", import.file);
        assert!(remarks(&import, "l").concat().contains("current node values"), "{expression}");
    }
}

#[test]
fn exact_comparison_is_not_reported() {
    for expression in ["x eq 1", "x ne 1", "x integer:eq 1", "x lt 2", "defined x"] {
        assert_eq!(remarks(&import_ban(&["1", "2"], expression), "l"), [""; 0], "{expression}");
    }
}

#[test]
fn node_name_is_spelled_as_in_its_attribute() {
    let import = import_ban(&["1", "2"], "#uname eq N1 and x gt 0");
    assert_group(&import, "a", &["node = { uname = 'n1', x = '> 0' }"]);
    assert_eq!(remarks(&import, "l"), [""; 0]);
}

#[test]
fn value_that_looks_like_a_condition_is_lost() {
    assert_eq!(import_ban(&["set", "unset"], "x eq set").losses().count(), 1);
}

#[test]
fn transient_values_are_compared_too() {
    let configuration = format!(
        "<resources>{}</resources><constraints><rsc_location id='l' rsc='a'><rule score='-INFINITY'>\
         <expression attribute='load' operation='gt' value='2'/></rule></rsc_location></constraints>",
        primitive("a", "")
    );
    let import = live_cluster(&configuration, [&transient("load", 7).replace('7', "2.5"), ""]);
    assert_eq!(planned(&import), "a@n2");
}
