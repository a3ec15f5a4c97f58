//! `[defaults]`, `[[notify]]` and `[[check]]`.

use declaration::parse;

const START: &str = "[cluster]\nname = \"shop\"\n";

#[test]
fn defaults_fill_only_the_keys_that_a_section_lacks() {
    let group = |name: &str, own: &str, of_resource: &str| {
        format!(
            "[[group]]\nname = \"{name}\"\n{own}\n[[group.resource]]\nname = \"d\"\ntype = \"dummy\"\n{of_resource}\n"
        )
    };
    let (priority, limit) = ("priority = 5", "online_within = \"9s\"");
    let own = group("b", "priority = 0", "online_within = \"1h\"");
    let short = format!(
        "{START}[defaults.group]\n{priority}\n[defaults.resource]\n{limit}\n{}{own}",
        group("a", "", "")
    );
    let long = format!("{START}{}{own}", group("a", priority, limit));
    assert_eq!(parse(&short).unwrap().spec, parse(&long).unwrap().spec);
}

#[test]
fn each_mistake_is_reported_with_its_line() {
    let (notify, check) = ("[[notify]]\nname = \"a\"\n", "[[check]]\nname = \"a\"\n");
    for (text, line, expected) in [
        ("[defaults]\npriority = 1".to_owned(), 4, "group, resource"),
        ("[defaults.group]\nname = \"a\"".to_owned(), 4, "unknown key `name`"),
        ("[defaults.group]\npriority = \"high\"\n[[group]]\nname = \"a\"".to_owned(), 4, "priority"),
        (notify.to_owned(), 3, "exactly one of"),
        (format!("{notify}mail = [\"root\"]\nwebhook = \"http://a\""), 3, "exactly one of"),
        (format!("{notify}mail = [\"-oQ/tmp\"]"), 5, "plain email addresses"),
        (format!("{notify}mail = [\"a\\nBcc: b\"]"), 5, "`mail`"),
        (format!("{notify}webhook = \"file:///etc/passwd\""), 5, "https://"),
        (format!("{notify}webhook = \"http://a\\\"\\noutput=/x\""), 5, "https://"),
        (format!("{notify}command = [\"page\"]"), 5, "absolute path"),
        (format!("{notify}mail = [\"root\"]\nlevel = \"loud\""), 6, "level"),
        (format!("{notify}mail = [\"root\"]\nevents = [\"x\"]"), 6, "event numbers"),
        (format!("{notify}mail = [\"root\"]\ngroups = [\"web\"]"), 6, "no such group"),
        (format!("{notify}mail = [\"root\"]\n").repeat(2), 7, "duplicate notify"),
        (check.to_owned(), 3, "requires `command`"),
        (format!("{check}command = [\"/bin/true\"]\nfall = 0"), 6, "fall"),
    ] {
        let found = parse(&format!("{START}{text}")).unwrap_err();
        assert!(
            found.iter().any(|error| error.line == line && error.message.contains(expected)),
            "{text}: {found:?}"
        );
    }
}

#[test]
fn empty_depends_on_disables_default_order() {
    let file = format!(
        "{START}[[group]]\nname = 'a'\n[[group.resource]]\nname = 'b'\ntype = 'dummy'\ndepends_on = []"
    );
    assert!(parse(&file).unwrap().spec.groups[0].resources[0].policy.unordered);
}
