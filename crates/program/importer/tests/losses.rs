//! An import that drops a resource or a mandatory constraint says so.

use crate::{remarks, two_nodes};

const RESOURCES: &str = "primitive a Dummy\nprimitive b Dummy\nprimitive s Stateful\nms db s\n";

#[test]
fn dropped_resources_and_mandatory_constraints_head_the_file() {
    for (statements, subject) in [
        ("primitive x ocf:pacemaker:remote", "x"),
        ("primitive x nagios:check_http", "x"),
        ("bundle x docker image=a", "x"),
        ("primitive x stonith:external/ssh", "x"),
        ("primitive y Dummy\nprimitive x Dummy meta target-role=Stopped\ngroup g y x", "x"),
        ("group x a gone", "x"),
        ("primitive y IPaddr2 params ip=10.0.0.1\nprimitive x IPaddr2 params ip=10.0.0.1", "x"),
        ("colocation x inf: a gone", "x"),
        ("colocation x -inf: a b node-attribute=rack", "x"),
        ("order x Mandatory: a:stop b:start", "x"),
        ("order x Mandatory: a:start db:promote", "x"),
        ("order x Mandatory: a b\norder y Mandatory: b a", "y"),
        ("location x a rule -inf: date spec moon=4", "x"),
        ("rsc_ticket x site: a", "x"),
        ("colocation x inf:", "x"),
        ("unknown words", "this statement"),
    ] {
        let import = two_nodes(&format!("{RESOURCES}{statements}"));
        let lost: Vec<_> = import.losses().map(|finding| finding.subject.as_str()).collect();
        assert_eq!(lost, [subject], "{statements}: {:?}", import.findings);
        assert!(import.file.starts_with("# INCOMPLETE"), "{}", import.file);
        assert!(import.file.lines().nth(1).unwrap().starts_with(&format!("#   {subject} (line ")));
    }
}

#[test]
fn dropped_preferences_and_settings_are_no_losses() {
    for statements in [
        "colocation x 50: a gone",
        "order x Optional: a:stop b:start",
        "order y Mandatory: a b\norder x Optional: b a",
        "location x a rule 5: date spec moon=4",
        "property x=1 batch-limit=3",
        "alert x /bin/true",
    ] {
        let import = two_nodes(&format!("{RESOURCES}{statements}"));
        assert_eq!(import.losses().count(), 0, "{statements}: {:?}", import.findings);
        assert!(import.file.starts_with("# Generated"));
    }
}

#[test]
fn rejected_setting_is_named() {
    let import = two_nodes("primitive a Dummy op monitor interval=10 op start timeout=48h");
    assert!(
        remarks(&import, "a")[0].starts_with("`online_within` is only a comment"),
        "{:?}",
        import.findings
    );
    assert_eq!(import.losses().count(), 0);
}

#[test]
fn unparsable_statement_is_named_with_the_unexpected_word_but_no_password() {
    for (statement, subject, words) in [
        ("primitive x IPaddr2 parms ip=192.0.2.1", "x", "at `parms`"),
        ("primitive x Dummy params a=1 metta priority=1", "x", "at `metta`"),
        ("primitve x Dummy params password=hunter", "x", "unknown keyword `primitve`"),
        ("primitive x Dummy params password=my hunter", "x", "after the value of `password`"),
        ("password hunter", "this statement", "the statement;"),
        ("hunter", "this statement", "the statement;"),
    ] {
        let import = two_nodes(statement);
        assert!(remarks(&import, subject).concat().contains(words), "{statement}: {:?}", import.findings);
        assert!(!format!("{import:?}").contains("hunter"), "{statement}");
    }
}
