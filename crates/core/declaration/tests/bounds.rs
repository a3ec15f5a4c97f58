//! Malicious input is rejected with bounded time, memory and response size.

use declaration::{GROUPS_MAX, NODES_MAX, RESOURCES_MAX, Severity, TEXT_BYTES_MAX, parse};

fn first_error(text: &str) -> String {
    let problems = parse(text).expect_err("malicious input is rejected");
    assert!(problems.len() <= 200, "{} problems", problems.len());
    problems.into_iter().find(|problem| problem.severity == Severity::Error).expect("an error").message
}

#[test]
fn oversized_file_is_rejected_before_parsing() {
    let text = format!("[cluster]\nname = \"shop\"\n#{}", "x".repeat(TEXT_BYTES_MAX));
    assert!(first_error(&text).contains("the maximum is 2097152"));
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    for opening in ["[", "a=[", "a={b=", "{", "a.", "[a.", "[[a."] {
        let deep = opening.repeat(100_000);
        let text = &deep[..deep.len().min(TEXT_BYTES_MAX)];
        assert!(parse(text).is_err(), "{opening}");
        assert!(parse(&format!("x={text}")).is_err(), "{opening}");
    }
    // Closing brackets that do not close the level that the parser is in.
    for opening in ["{a={]", "[{]", "{a=[}", "a={b=[{c=]}", "[{", "{=[", "{a[", "a={b[{c]}"] {
        let deep = opening.repeat(TEXT_BYTES_MAX / 2 / opening.len());
        for head in ["", "x=", "[a]\nb=", "x=[1,"] {
            assert!(parse(&format!("{head}{deep}")).is_err(), "{head}{opening}");
        }
    }
    let deep = format!("[cluster]\nname=\"c\"\nprofile={}{}", "[".repeat(100_000), "]".repeat(100_000));
    assert!(parse(&deep).is_err());
}

const GARBAGE: [&str; 10] = ["=\n", "\0", "a", "\"", "a=[,,", "[[x]]\n", "a=1\n", "'''", "\\", "é=\n"];

#[test]
fn garbage_produces_bounded_diagnostics() {
    for garbage in GARBAGE {
        first_error(&garbage.repeat(10_000));
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn garbage_of_maximum_size_produces_bounded_diagnostics() {
    for garbage in GARBAGE {
        first_error(&garbage.repeat(TEXT_BYTES_MAX / garbage.len()));
    }
}

#[test]
fn too_many_groups_or_resources_are_rejected() {
    let head = "[cluster]\nname = \"shop\"\n";
    let groups: String = (0..=GROUPS_MAX).map(|i| format!("[[group]]\nname=\"{i}\"\n")).collect();
    assert!(first_error(&format!("{head}{groups}")).contains("groups; the maximum is 10000"));
    let resources: String =
        (0..=RESOURCES_MAX).map(|i| format!("{{name=\"{i}\",type=\"dummy\"}},")).collect();
    let group = format!("[[group]]\nname=\"g\"\nresource=[{resources}]\n");
    assert!(first_error(&format!("{head}{group}")).contains("resources; the maximum is 20000"));
}

#[test]
fn maximum_length_dependency_chain_is_accepted() {
    let chain: String = (1..RESOURCES_MAX)
        .map(|i| format!("{{name=\"{i}\",type=\"dummy\",depends_on=[\"{}\"]}},", i - 1))
        .collect();
    let text = format!(
        "cluster.name=\"c\"\n[[group]]\nname=\"g\"\nresource=[{{name=\"0\",type=\"dummy\"}},{chain}]\n"
    );
    assert!(text.len() <= TEXT_BYTES_MAX);
    let parsed = parse(&text).expect("a long chain is not a cycle");
    assert_eq!(parsed.spec.groups[0].resources.len(), RESOURCES_MAX);
}

#[test]
fn errors_are_capped_at_one_hundred() {
    let head = "[cluster]\nname = \"shop\"\n[[group]]\nname=\"g\"\n";
    let wrong: String =
        (0..8_000).map(|i| format!("{{name=\"r{i}\",type=\"dummy\",depends_on=[\"x{i}\"]}},")).collect();
    let problems = parse(&format!("{head}resource=[{wrong}]\n")).expect_err("wrong references");
    assert_eq!(problems.len(), 100);
    assert!(problems.iter().any(|problem| problem.message.contains("and 7900 more errors")));

    let pairs: String = (0..8_000)
        .map(|i| format!("{{name=\"r{i}\",type=\"dummy\",depends_on=[\"r{}\"]}},", i ^ 1))
        .collect();
    let problems = parse(&format!("{head}resource=[{pairs}]\n")).expect_err("cycles");
    assert_eq!(problems.len(), 100);
}

/// Builds a file with `count` groups that are named by their indexes.
fn groups(count: usize, keys: impl Fn(usize) -> String) -> String {
    let groups: String = (0..count).map(|i| format!("{{name=\"{i}\",resource=[],{}}},", keys(i))).collect();
    format!("cluster.name=\"c\"\ngroup=[{groups}]\n")
}

#[test]
fn long_group_chains_are_accepted_and_long_cycles_rejected() {
    let count = if std::env::var_os("STEADFAST_FULL_TESTS").is_some() { GROUPS_MAX } else { GROUPS_MAX / 5 };
    for key in ["start_after", "prefer_after", "runs_with"] {
        let chain = |i: usize| if i == 0 { String::new() } else { format!("{key}=[\"{}\"]", i - 1) };
        let parsed = parse(&groups(count, chain)).expect("a chain is not a cycle");
        assert_eq!(parsed.spec.groups.len(), count);
        let cycle = |i: usize| format!("{key}=[\"{}\"]", (i + count - 1) % count);
        let message = first_error(&groups(count, cycle));
        assert!(message.contains("cycle between groups: ") && message.len() < 1_000, "{message}");
    }
}

#[test]
fn large_colocation_conflicts_are_rejected() {
    // Use clones, so that the chain is not merged into a single vertex.
    let clones = |i: usize| {
        let before = i.saturating_sub(1);
        let chain = if i == 0 { String::new() } else { format!("runs_with=[\"{before}\"],") };
        format!("clones={{}},possible_owners=[\"n{}\"],{chain}never_with=[\"{}\"]", i % 3, i ^ 1)
    };
    assert!(parse(&groups(8_000, clones)).is_err());
    let ring = |i: usize| format!("runs_with=[\"{}\"],uses={{a=1}},never_with=[\"{}\"]", i ^ 1, i ^ 1);
    assert!(parse(&groups(8_000, ring)).is_err());
}

#[test]
fn too_many_nodes_rules_or_entries_are_rejected() {
    let head = "[cluster]\nname = \"c\"\n";
    let nodes: String = (0..=NODES_MAX).map(|i| format!("[[node]]\nname=\"n{i}\"\n")).collect();
    assert!(first_error(&format!("{head}{nodes}")).contains("nodes; the maximum is 1000"));
    let rules = "{then=5},".repeat(101);
    assert!(first_error(&groups(1, |_| format!("rule=[{rules}]"))).contains("rules; the maximum is 100"));
    let uses: String = (0..17).map(|i| format!("u{i}=1,")).collect();
    let message = first_error(&groups(1, |_| format!("uses={{{}}}", uses.trim_end_matches(','))));
    assert!(message.contains("entries; the maximum is 16"), "{message}");
    let attributes: String = (0..101).map(|i| format!("a{i}=1,")).collect();
    let node = format!("{head}[[node]]\nname=\"n\"\nattributes={{{}}}\n", attributes.trim_end_matches(','));
    assert!(first_error(&node).contains("entries; the maximum is 100"));
}

/// Each group depends on the next one in the file, which is the worst order for a search that restarts after each stop.
#[test]
fn interruption_propagates_through_a_chain_of_the_maximum_length() {
    let groups = (0..GROUPS_MAX).map(|index| {
        let next =
            if index + 1 < GROUPS_MAX { format!("start_after=['{}']", index + 1) } else { String::new() };
        format!("[[group]]\nname='{index}'\n{next}\nresource=[{{name='r',type='dummy'}}]\n")
    });
    let before = parse(&format!("[cluster]\nname='c'\n{}", groups.collect::<String>())).unwrap().spec;
    let mut after = before.clone();
    after.groups[GROUPS_MAX - 1].resources[0].kind = "systemd:a".parse().unwrap();
    let lines = declaration::interruptions(&before, &after);
    assert_eq!((lines.len(), lines[0].as_str()), (GROUPS_MAX, "0/r is restarted: its group starts after 1"));
}

#[test]
fn more_nodes_than_were_tested_cause_a_warning() {
    let warnings = |count| {
        let nodes: String = (0..count).map(|i| format!("[[node]]\nname=\"n{i}\"\n")).collect();
        declaration::render(&parse(&format!("[cluster]\nname = \"c\"\n{nodes}")).unwrap().warnings, "file")
    };
    assert_eq!(warnings(64), "");
    assert!(warnings(65).contains("65 nodes; more than 64 are untested"));
}

#[test]
fn maximum_number_of_groups_fits_with_an_address_each() {
    let resource = "[[group.resource]]\nname = \"address\"\ntype = \"ip-address\"";
    let address = |i| format!("address = \"10.100.{}.{}/16\"", i / 250, i % 250 + 1);
    let all: String = (0..GROUPS_MAX)
        .map(|i| format!("[[group]]\nname = \"web-{i}\"\n\n{resource}\n{}\n\n", address(i)))
        .collect();
    let text = format!("[cluster]\nname = \"c\"\n{all}");
    assert!(text.len() > 1 << 20);
    assert_eq!(parse(&text).unwrap().spec.groups.len(), GROUPS_MAX);
}

#[test]
fn group_beyond_the_resource_limit_is_not_called_empty() {
    let resources: String = (0..RESOURCES_MAX).map(|i| format!("{{name=\"{i}\",type=\"dummy\"}},")).collect();
    let text = format!(
        "[cluster]\nname = \"c\"\n[[group]]\nname = \"full\"\nresource = [{resources}]\n\
         [[group]]\nname = \"last\"\nresource = [{{name = \"r\", type = \"dummy\"}}]\n"
    );
    let messages = Vec::from_iter(parse(&text).unwrap_err().into_iter().map(|found| found.message));
    assert_eq!(messages, [format!("the file has too many resources; the maximum is {RESOURCES_MAX}")]);
}
