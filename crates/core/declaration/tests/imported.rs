//! The settings and checks for imported resources.
#![allow(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

use declaration::{check_initial_attributes, check_placeholders, check_protocol, diff, interruptions, parse};
use model::desired::ClusterSpec;

const START: &str = "[cluster]\nname = 'shop'\n";
const NODE: &str = "[[node]]\nname = 'n2'\ninitial_attributes = { 'pg-data-status' = 'STREAMING|SYNC' }\n";

fn agent(group: &str, settings: &str) -> String {
    format!(
        "[[group]]\nname = '{group}'\n[[group.resource]]\nname = 'r'\ntype = 'ocf:heartbeat:Dummy'\n{settings}\n"
    )
}

fn spec(rest: &str) -> ClusterSpec {
    parse(&format!("{START}{rest}")).unwrap().spec
}

#[test]
fn invalid_settings_are_refused() {
    let unit = agent("a", "instance_name = 'x'").replace("ocf:heartbeat:Dummy", "systemd:a");
    let many: String = (0..101).map(|number| format!("a{number} = '1'\n")).collect();
    for (rest, words) in [
        (agent("a", "check_within = '10ms'"), "from 1s to 1d"),
        (agent("a", "instance_name = ''"), "1 to 255 letters"),
        (agent("a", "instance_name = '../x'"), "1 to 255 letters"),
        (agent("a", "instance_name = 'a b'"), "1 to 255 letters"),
        (unit, "only to OCF agents"),
        (agent("a", "instance_name = 'x'") + &agent("b", "instance_name = 'x'"), "instance name of `a/r`"),
        (agent("a", "instance_name = 'b.r'") + &agent("b", ""), "instance name of `b/r`"),
        ("initial_attributes = { a = \"1\\n2\" }".to_owned(), "of one line"),
        ("initial_attributes = { '' = '1' }".to_owned(), "must have a name"),
        (format!("initial_attributes = {{ a = '{}' }}", "x".repeat(4097)), "4096 bytes"),
        (format!("[cluster.initial_attributes]\n{many}"), "the maximum is 100"),
        (agent("a", "[[group.rule]]\nnode = { '#uname' = 'a' }\nthen = 1"), "invalid name"),
    ] {
        let errors = parse(&format!("{START}{rest}")).unwrap_err();
        assert!(errors.iter().any(|error| error.message.contains(words)), "{rest}: {errors:?}");
    }
}

#[test]
fn settings_require_protocol_3_and_appear_in_the_diff() {
    for (rest, key) in [
        (agent("a", "check_within = '40s'"), "check_within"),
        (agent("a", "instance_name = 'pg:0'"), "instance_name"),
        (agent("a", "[[group.rule]]\nnode = { '#health-cpu' = 'red' }\nthen = 'never'"), "#health"),
        (NODE.to_owned(), "initial_attributes"),
    ] {
        let parsed = parse(&format!("{START}{rest}")).unwrap();
        assert!(check_protocol(&parsed, 2)[0].message.starts_with(&format!("`{key}` requires protocol 3")));
        assert_eq!(check_protocol(&parsed, 3), []);
        let lines = diff(&spec(&agent("a", "")), &parsed.spec, true).lines();
        assert!(lines.iter().any(|line| line.contains(key)), "{lines:?}");
    }
}

#[test]
fn new_instance_name_restarts_the_resource_and_a_new_timeout_does_not() {
    let before = spec(&agent("a", "exclusive = 'process'"));
    let renamed = spec(&agent("a", "exclusive = 'process'\ninstance_name = 'x'"));
    assert_eq!(interruptions(&before, &renamed).len(), 1);
    assert!(before.groups[0].resources[0].is_duplicate_of(&renamed.groups[0].resources[0]));
    assert_eq!(interruptions(&before, &spec(&agent("a", "check_within = '1m'"))).len(), 0);
}

#[test]
fn placeholder_is_refused_in_values_but_not_in_comments() {
    let lines = |rest: &str| -> Vec<u32> {
        check_placeholders(&parse(&format!("{START}{rest}")).unwrap())
            .iter()
            .map(|error| error.line)
            .collect()
    };
    assert_eq!(lines(&agent("a", "parameters = { options = '-p CHANGE-ME' }")), [8]);
    assert_eq!(lines("[[check]]\nname = 'c'\ncommand = ['/bin/true', 'CHANGE-ME']"), [5]);
    assert_eq!(lines("# password=CHANGE-ME\n").len(), 0);
}

#[test]
fn new_initial_attributes_need_their_node() {
    let parsed = parse(&format!("{START}{NODE}")).unwrap();
    let errors = check_initial_attributes(&parsed, &spec(""), &["n1".parse().unwrap()]);
    assert!(errors[0].message.contains("node `n2`, which is not a member"), "{errors:?}");
    assert_eq!(check_initial_attributes(&parsed, &spec(""), &["n2".parse().unwrap()]), []);
    assert_eq!(check_initial_attributes(&parsed, &parsed.spec, &[]), [], "the node was evicted since");
}

#[test]
fn rule_that_tests_an_impossible_result_of_a_check_gets_a_warning() {
    for (condition, count) in
        [("down", 1), ("!= fail", 1), ("> 0", 1), ("failed", 0), ("!= ok", 0), ("set", 0)]
    {
        let rule = format!("[[group.rule]]\nnode = {{ uplink = '{condition}' }}\nthen = 'never'\n");
        let text = format!("{START}[[check]]\nname = 'uplink'\ninterface = 'eth1'\n{}{rule}", agent("a", ""));
        let warnings = parse(&text).unwrap().warnings;
        let found = warnings.iter().filter(|warning| warning.message.contains("`ok` or `failed`"));
        assert_eq!(found.count(), count, "{condition}");
    }
}

#[test]
fn line_copied_from_postgresql_conf_keeps_its_meaning_or_causes_a_warning() {
    let has_warning = |value: &str| {
        let server = "name = 'server'\ntype = 'postgresql'\ndata_directory = '/srv/db'";
        let setting = format!("a.b ={value}");
        parse(&format!(
            "{START}[[group]]\nname = 'db'\n[[group.resource]]\n{server}\nsettings = [{setting:?}]"
        ))
        .unwrap()
        .warnings
        .iter()
        .any(|warning| warning.message.contains("in `settings`"))
    };
    for value in
        ["'cp %p /a'  # keep", "200 # more", "200;", "'a';", "\"a b\"", "'a", "'a' && 'b'", "'a\\tb'"]
    {
        assert!(has_warning(value), "{value}");
    }
    for value in ["", "''", "'it''s # a;'", "'\"a\"'", "\"$user\", \"b\"", "cp '%p' /a", "find -exec a \\;"] {
        assert!(!has_warning(value), "{value}");
    }
}
