//! Property tests: invariants that hold for arbitrary input.

use declaration::{Severity, check_against, default_configuration, diff, parse, render};
use model::desired::{
    Clones, ClusterSpec, GroupPolicy, GroupSpec, MultipleActivePolicy, NodeSpec, ResourceSpec,
    SeparationScope,
};
use model::{ClusterName, NodeName};
use proptest::prelude::*;

const FULL: &str = include_str!("cases/accepted_everything_that_can_be_said.toml");
const POLICIES: &str = include_str!("cases/accepted_every_policy.toml");
const CONTRACT: &str = include_str!("cases/accepted_the_example_of_the_contract.toml");

/// Checks that parsing does not panic, that a rejection has an error, and that all locations are valid.
fn check(text: &str) {
    match parse(text) {
        Ok(parsed) => {
            assert_eq!(parsed.spec.groups.len(), count(text, "group"), "no group is dropped: {text}");
            let reparsed: Option<ClusterSpec> =
                serde_json::to_string(&parsed.spec).ok().and_then(|json| serde_json::from_str(&json).ok());
            assert_eq!(reparsed.as_ref(), Some(&parsed.spec), "an accepted spec can be stored");
            let _ = check_against(&parsed, &parsed.cluster, &[]);
        }
        Err(problems) => {
            assert!(
                problems.iter().any(|problem| problem.severity == Severity::Error),
                "rejected without an error"
            );
            let lines = text.split('\n').count();
            for problem in &problems {
                assert!(
                    (1..=lines).contains(&(problem.line as usize))
                        && problem.column >= 1
                        && problem.length >= 1
                );
            }
            let rendered = render(&problems, "f.toml");
            assert!(!rendered.contains(|c: char| c.is_control() && c != '\n'), "{rendered:?}");
        }
    }
}

/// An independent count of the sections of a valid text.
fn count(text: &str, key: &str) -> usize {
    let table: toml::Table = toml::from_str(text).expect("valid TOML");
    table.get(key).and_then(toml::Value::as_array).map_or(0, Vec::len)
}

fn valid_file() -> impl Strategy<Value = &'static str> {
    prop_oneof![Just(FULL), Just(POLICIES)]
}

/// Generates a valid configuration with random pieces deleted, inserted or replaced.
fn mutated() -> impl Strategy<Value = String> {
    let piece = prop_oneof![
        "[\\[\\]{}=\",.'#\\n\\\\a-z0-9 ]{0,6}",
        any::<char>().prop_map(String::from),
        Just("[[group.resource]]\n".to_owned()),
        Just("name = \"web\"\n".to_owned()),
        Just("depends_on = [\"disk\"]\n".to_owned()),
        Just("1.5".to_owned()),
        Just("\"\"".to_owned()),
        Just("[]".to_owned()),
    ];
    let edit = (any::<prop::sample::Index>(), 0_usize..40, piece);
    (valid_file(), prop::collection::vec(edit, 1..6)).prop_map(|(valid, edits)| {
        let mut text: Vec<char> = valid.chars().collect();
        for (at, length, piece) in edits {
            let from = at.index(text.len() + 1).min(text.len());
            let to = (from + length).min(text.len());
            text.splice(from..to, piece.chars());
            if text.is_empty() {
                break;
            }
        }
        text.into_iter().collect()
    })
}

/// Generates a configuration with one wrong value. Random mutation rarely keeps the syntax valid.
fn wrong_value() -> impl Strategy<Value = String> {
    let value = prop_oneof![
        Just("1"),
        Just("-1"),
        Just("1.5"),
        Just("true"),
        Just("\"\""),
        Just("\"x\""),
        Just("[]"),
        Just("[\"n1\", 1]"),
        Just("[[]]"),
        Just("{}"),
        Just("{ a = 1 }"),
        Just("1979-05-27"),
        Just("{ a = \"x\", \"b:primary\" = [] }"),
        Just("[[\"db\"], [\"db\", 1]]"),
        Just("\"3 in 15m\""),
        Just("\"250ms\""),
        Just("\"db:primary\""),
        Just("9223372036854775807"),
        Just("\"10.99.0.7/24\""),
        Just("\"disk\""),
        Just("\"../x\""),
        Just("\"dummy\""),
        Just("\"\\u0000\""),
    ];
    (valid_file(), any::<prop::sample::Index>(), value).prop_map(|(valid, which, value)| {
        let mut lines: Vec<&str> = valid.lines().collect();
        let which = which.index(lines.len());
        let key = lines[which].split('=').next().unwrap_or_default().to_owned();
        let changed = format!("{key}= {value}");
        if lines[which].contains('=') {
            lines[which] = &changed;
        }
        lines.join("\n")
    })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_text_is_handled(text in any::<String>()) {
        check(&text);
    }

    #[test]
    fn mutated_configuration_is_handled(text in mutated()) {
        check(&text);
    }

    #[test]
    fn configuration_with_wrong_value_is_handled(text in wrong_value()) {
        check(&text);
    }

    #[test]
    fn default_configuration_parses_to_default_spec(name in "[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?") {
        let name = ClusterName::new(name).unwrap();
        let parsed = parse(&default_configuration(&name)).unwrap();
        prop_assert_eq!(parsed.cluster, name);
        prop_assert_eq!(parsed.spec, ClusterSpec::default());
        prop_assert_eq!(parsed.warnings, vec![]);
    }

    #[test]
    fn diff_is_empty_only_for_equal_specs(old in any_spec(), new in any_spec()) {
        prop_assert!(diff(&old, &old, false).is_empty());
        let found = diff(&old, &new, true);
        prop_assert_eq!(found.changes.is_empty(), old == new, "{}", found);
        prop_assert!(!found.lines().is_empty() && !found.summary().is_empty());
        prop_assert!(!found.to_string().contains(|c: char| c.is_control() && c != '\n'));
    }
}

/// Generates a spec from a random selection and order of parts of the examples, with some parts modified.
fn any_spec() -> impl Strategy<Value = ClusterSpec> {
    let full = [FULL, POLICIES, CONTRACT].map(|text| parse(text).expect("a valid file").spec);
    let resources: Vec<ResourceSpec> =
        full.iter().flat_map(|spec| &spec.groups).flat_map(|group| group.resources.clone()).collect();
    let groups: Vec<GroupSpec> = full.iter().flat_map(|spec| spec.groups.clone()).collect();
    let nodes: Vec<NodeSpec> = full.iter().flat_map(|spec| spec.nodes.clone()).collect();
    let some = |count: usize| prop::collection::vec((0..count, any::<u8>()), 0..5);
    (some(groups.len()), some(nodes.len()), some(resources.len()), any::<bool>()).prop_map(
        move |(chosen, named, held, patient)| {
            let source = &full[usize::from(patient)];
            let mut spec = ClusterSpec {
                profile: source.profile,
                maintenance: source.maintenance,
                one_at_a_time: source.one_at_a_time.clone(),
                ..ClusterSpec::default()
            };
            for (which, change) in chosen {
                let mut group = groups[which].clone();
                group.resources = unique(&held, &resources, |resource| resource.name.to_string());
                if change % 3 == 0 {
                    group.description = Some(format!("\n{change}"));
                }
                if change % 5 == 0 {
                    group.preferred_owners.reverse();
                }
                modify_policy(&mut group.policy, change);
                if spec.group(&group.name).is_none() {
                    spec.groups.push(group);
                }
            }
            spec.types = unique(&named, &full[0].types, |plugin| plugin.name.to_string());
            spec.nodes = unique(&named, &nodes, |node| node.name.to_string());
            spec
        },
    )
}

/// Modifies a group policy. Each bit of `change` selects a different modification.
fn modify_policy(policy: &mut GroupPolicy, change: u8) {
    let bit = |which: u8| change & (1 << which) != 0;
    if bit(0) {
        policy.priority += 1;
        policy.scores.pop_first();
    }
    if bit(1) {
        policy.rules.reverse();
        policy.never_with.clear();
    }
    if bit(2) {
        policy.near.pop_last();
        policy.uses.insert("a.b".to_owned(), 7);
    }
    if bit(3) {
        policy.clones = policy.clones.map(|clones| Clones { min: clones.min + 1, max: None, ..clones });
    }
    if bit(4) {
        policy.start_after.pop();
        policy.unmanaged = !policy.unmanaged;
    }
    if bit(5) {
        policy.found_twice = MultipleActivePolicy::default();
        policy.restarts = Some("never".parse().expect("a limit"));
    }
    if bit(6) {
        policy.clones = policy.clones.is_none().then(Clones::default);
    }
    if bit(7) {
        policy.apart_by = SeparationScope::default();
        policy.stickiness += 1;
    }
}

fn unique<T: Clone>(chosen: &[(usize, u8)], from: &[T], name: impl Fn(&T) -> String) -> Vec<T> {
    let mut seen = std::collections::BTreeSet::new();
    let picked = chosen.iter().map(|(which, _)| from[*which % from.len()].clone());
    picked.filter(|item| seen.insert(name(item))).collect()
}

#[test]
fn full_examples_do_not_differ_from_themselves() {
    for text in [FULL, POLICIES] {
        let (first, other) = (parse(text).unwrap(), parse(text).unwrap());
        assert_eq!(first.warnings, []);
        assert!(diff(&first.spec, &other.spec, false).is_empty());
    }
}

/// Ensures that a new policy key is also added to the example file.
#[test]
fn policy_example_covers_every_key() {
    let spec = parse(POLICIES).unwrap().spec;
    let json = serde_json::to_value(&spec).unwrap();
    let keys_of = |value: &serde_json::Value| -> std::collections::BTreeSet<String> {
        value.as_object().into_iter().flatten().map(|(key, _)| key.clone()).collect()
    };
    let groups = json["groups"].as_array().unwrap();
    let group: std::collections::BTreeSet<String> =
        groups.iter().flat_map(|group| keys_of(&group["policy"])).collect();
    assert_eq!(group.len(), 16, "{group:?}");
    let resources = groups.iter().flat_map(|group| group["resources"].as_array().unwrap());
    let resource_keys: std::collections::BTreeSet<String> =
        resources.flat_map(|resource| keys_of(&resource["policy"])).collect();
    assert_eq!(resource_keys.len(), 10, "{resource_keys:?}");
}

#[test]
fn example_in_default_configuration_is_valid() {
    let name = ClusterName::new("shop").unwrap();
    let text = default_configuration(&name);
    let (head, example) = text.split_once("# [[group]]").unwrap();
    let example = format!("# [[group]]{example}").replace("\n# ", "\n").replace("# [[", "[[");
    let parsed =
        parse(&format!("{head}\n{example}")).unwrap_or_else(|problems| panic!("{}", render(&problems, "f")));
    assert_eq!(parsed.spec.groups.len(), 1);
    assert_eq!(parsed.spec.groups[0].resources.len(), 2);
}

#[test]
fn wrong_cluster_is_error_and_unknown_node_is_warning() {
    let parsed = parse(CONTRACT).unwrap();
    let node = |name: &str| NodeName::new(name).unwrap();
    let shop = ClusterName::new("shop").unwrap();
    assert_eq!(check_against(&parsed, &shop, &[node("n1"), node("n2")]), vec![]);

    let found = check_against(&parsed, &ClusterName::new("shop2").unwrap(), &[node("n1"), node("m2")]);
    let output = render(&found, "cluster.toml");
    let expected = "\
error: cluster.toml:2:8: the file is for cluster `shop`, but this is cluster `shop2`
  |
2 | name = \"shop\"
  |        ^^^^^^
  = did you mean `shop2`?

warning: cluster.toml:8:27: node `n2` is not a member of this cluster
  |
8 | preferred_owners = [\"n1\", \"n2\"]      # possible_owners, failback, anti_affinity, … as the docs say
  |                           ^^^^
  = did you mean `n1`?
";
    assert_eq!(output, expected);
}
