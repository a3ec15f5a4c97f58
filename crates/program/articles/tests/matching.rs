//! Checks that every article matches the symptoms of its failure, and that none matches a healthy cluster.

use articles::{Fact, Facts, Kind, Rule, all, diagnose};
use model::Timestamp;
use proptest::prelude::*;
use std::collections::BTreeSet;

const DAY_MS: u64 = 86_400_000;
const NOW_MS: u64 = 100 * DAY_MS;

fn ago(ms: u64) -> Option<Timestamp> {
    Some(Timestamp::from_unix_ms(NOW_MS - ms))
}

fn facts(all: Vec<Fact>) -> Facts {
    Facts { now: Some(Timestamp::from_unix_ms(NOW_MS)), all }
}

/// An event that occurred on n2 the given number of minutes ago.
fn event(id: u32, minutes: u64) -> Fact {
    Fact::new(Kind::Event, Some("n2"), format!("event {id}"))
        .with_field("id", id)
        .with_since(ago(minutes * 60_000))
}

fn alarm(id: u32) -> Fact {
    Fact::new(Kind::Alarm, Some("n2"), format!("alarm {id}")).with_field("event", id)
}

fn finding(class: &str) -> Fact {
    let file = "/usr/lib/libhelper.so.4";
    Fact::new(Kind::Finding, Some("n2"), format!("{file} is {class}"))
        .with_field("class", class)
        .with_field("file", file)
}

fn node(name: &str, state: &str, version: &str) -> Fact {
    let fact = Fact::new(Kind::Node, Some(name), state).with_field("node", name);
    fact.with_field("state", state).with_field("version", version)
}

fn resource(name: &str, is_failed: bool) -> Fact {
    let fact = Fact::new(Kind::Resource, Some("n1"), name).with_field("resource", name);
    fact.with_field("failed", is_failed).with_field("online", !is_failed)
}

/// A healthy cluster with three nodes and one group, whose failures of the last day are all resolved.
fn healthy_cluster() -> Vec<Fact> {
    let group = |maintenance| {
        Fact::new(Kind::Group, Some("n1"), "web")
            .with_field("group", "web")
            .with_field("maintenance", maintenance)
    };
    let monitor = |minutes| event(1146, minutes).with_field("monitor", "ocf");
    vec![
        Fact::new(Kind::Cluster, Some("n1"), "")
            .with_field("phase", "member")
            .with_field("votes", 3)
            .with_field("nodes", 3)
            .with_field("witness", "none"),
        node("n1", "up", "0.1.0"),
        node("n2", "up", "0.1.0"),
        node("n3", "up", "0.1.0"),
        group(false).with_field("state", "online"),
        Fact::new(Kind::Resource, Some("n1"), "")
            .with_field("resource", "web/ip")
            .with_field("failed", false)
            .with_field("group_state", "online"),
        event(1058, 300).with_field("plugin", "/opt/tape.so"),
        event(20803, 299).with_field("plugin", "/opt/tape.so"),
        event(21010, 200),
        event(21012, 190),
        event(1127, 180).with_field("address", "10.0.0.1:7400"),
        event(20401, 170).with_field("address", "10.0.0.1:7400"),
        event(1049, 160),
        event(1135, 150),
        event(20201, 149),
        monitor(500),
        monitor(400),
        monitor(30),
        event(1069, 20).with_field("problem", "it ended"),
        // An update that was installed today.
        finding("newer").with_since(ago(15 * 60_000)),
    ]
}

#[test]
fn healthy_cluster_matches_no_article() {
    let found = diagnose(&facts(healthy_cluster()));
    assert!(found.is_empty(), "{found:#?}");
}

/// Each article's id, with one set of sample facts per rule that makes the rule match.
fn sample_failures() -> Vec<(&'static str, Vec<Vec<Fact>>)> {
    let cluster = |phase: &str, votes: u32| {
        Fact::new(Kind::Cluster, Some("n1"), phase)
            .with_field("phase", phase)
            .with_field("votes", votes)
            .with_field("nodes", votes)
            .with_field("witness", "none")
    };
    let failed = |minutes| event(1069, minutes).with_field("resource", "web/site");
    let slow = |minutes| failed(minutes).with_field("problem", "it took longer than its deadline: monitor");
    let site = || resource("web/site", true);
    let crash = |minutes| event(1146, minutes).with_field("monitor", "plug-in /opt/tape.so");
    let stale = Fact::new(Kind::Stale, Some("n2"), "")
        .with_field("resource", "db/data")
        .with_field("file", "/usr/lib/a");
    let given_up = Fact::new(Kind::Resource, Some("n2"), "").with_field("resource", "web/site");
    let maintenance =
        Fact::new(Kind::Group, None, "web").with_field("group", "web").with_field("maintenance", true);
    let alarms = |ids: &[u32]| ids.iter().map(|id| vec![alarm(*id)]).collect::<Vec<_>>();
    let unable = Fact::new(Kind::NotReady, Some("n3"), "")
        .with_field("degree", "unable")
        .with_field("type", "ocf:heartbeat:x");
    vec![
        ("SF-0001", vec![vec![finding("older")], vec![alarm(1058)]]),
        ("SF-0002", vec![vec![finding("newer").with_since(ago(DAY_MS / 2)), failed(5), site()]]),
        ("SF-0003", vec![vec![finding("withdrawn")]]),
        ("SF-0004", vec![vec![finding("foreign")]]),
        ("SF-0005", vec![vec![stale]]),
        ("SF-0006", vec![vec![event(21032, 9), finding("older").with_since(ago(60_000))]]),
        ("SF-0007", alarms(&[21022])),
        ("SF-0008", alarms(&[21018])),
        ("SF-0009", alarms(&[21016])),
        ("SF-0010", vec![vec![finding("newer")]]),
        ("SF-0011", vec![vec![unable]]),
        ("SF-0012", alarms(&[1059])),
        ("SF-0013", vec![vec![crash(50), crash(30), crash(1)]]),
        ("SF-0014", alarms(&[1177])),
        ("SF-0015", vec![vec![cluster("member", 2)]]),
        ("SF-0016", alarms(&[1135])),
        ("SF-0017", vec![vec![alarm(1123)], vec![event(1127, 700).with_field("address", "10.0.0.1:7400")]]),
        ("SF-0018", alarms(&[20909])),
        ("SF-0019", alarms(&[1021])),
        ("SF-0020", alarms(&[1057])),
        ("SF-0021", alarms(&[20005])),
        ("SF-0022", vec![vec![node("n1", "up", "0.2.0"), node("n2", "up", "0.1.0")]]),
        ("SF-0023", vec![vec![alarm(1547)], vec![event(1547, 3).with_field("node", "n4")]]),
        ("SF-0024", alarms(&[20208])),
        ("SF-0025", vec![vec![event(1049, 3).with_field("resource", "web/ip"), resource("web/ip", true)]]),
        ("SF-0026", vec![vec![slow(30), slow(10), site()]]),
        ("SF-0027", vec![vec![given_up.with_field("failed", true).with_field("group_state", "failed")]]),
        ("SF-0028", vec![vec![maintenance]]),
        ("SF-0029", vec![vec![node("n2", "draining", "0.1.0").with_since(ago(2 * DAY_MS))]]),
        ("SF-0030", vec![vec![event(20004, 900), alarm(1021)], vec![event(20003, 2)]]),
        ("SF-0031", vec![vec![Fact::new(Kind::Silence, None, "/run/s: no such socket")]]),
        ("SF-0032", vec![vec![cluster("no-cluster", 0)]]),
        ("SF-0033", alarms(&[20912])),
        ("SF-0034", vec![vec![Fact::new(Kind::Trouble, Some("n2"), "dpkg was interrupted")]]),
        ("SF-0035", alarms(&[21043])),
        ("SF-0036", alarms(&[20410, 20412])),
        ("SF-0037", alarms(&[20229])),
        ("SF-0038", alarms(&[20139])),
        ("SF-0039", alarms(&[20954, 20956, 20825])),
        ("SF-0040", alarms(&[20430])),
        ("SF-0041", alarms(&[20432])),
        ("SF-0042", alarms(&[20310])),
        ("SF-0043", alarms(&[20399])),
    ]
}

#[test]
fn every_rule_matches_its_sample_failure() {
    let failures = sample_failures();
    let ids: Vec<&str> = failures.iter().map(|(id, _)| *id).collect();
    let known: Vec<&str> = all().iter().map(|article| article.id.as_str()).collect();
    assert_eq!(ids, known, "every article needs a sample failure");
    for ((id, samples), article) in failures.into_iter().zip(all()) {
        assert_eq!(samples.len(), article.when.len(), "{id}: expected one sample per rule, in rule order");
        for (rule, sample) in article.when.iter().zip(samples) {
            assert!(
                !rule.find_evidence(&facts(sample.clone())).is_empty(),
                "{id}: {rule:?} does not match {sample:?}"
            );
            let found = diagnose(&facts(sample));
            assert!(found.iter().any(|diagnosis| diagnosis.article.id == id), "{id}: {found:?}");
        }
    }
}

/// The facts right after the repair of a sample failure: its events are still in the log, and everything else is healthy.
/// A failure whose end cannot be observed has not recurred for the period of its rule.
fn facts_after_repair(id: &str, rule: &Rule, sample: Vec<Fact>) -> Facts {
    let mut all: Vec<Fact> = sample.into_iter().filter(|fact| fact.kind == Kind::Event).collect();
    all.extend(healthy_cluster().into_iter().filter(|fact| fact.kind != Kind::Event));
    all.extend([resource("web/site", false), resource("web/ip", false), node("n4", "up", "0.1.0")]);
    all.push(finding("newer").with_since(ago(DAY_MS / 2)));
    // The daemon is restarted with a corrected address.
    all.push(event(20001, 0));
    let waited_ms = match (id, rule.quiet) {
        ("SF-0013" | "SF-0030", Some(quiet)) => u64::try_from(quiet.as_millis()).unwrap_or(0),
        _ => 0,
    };
    Facts { now: Some(Timestamp::from_unix_ms(NOW_MS + waited_ms)), all }
}

#[test]
fn every_finding_ends_with_its_cause() {
    for ((id, samples), article) in sample_failures().into_iter().zip(all()) {
        for (rule, sample) in article.when.iter().zip(samples) {
            let found = diagnose(&facts_after_repair(id, rule, sample));
            assert!(found.is_empty(), "{id} was repaired, but these articles match: {found:#?}");
        }
    }
}

#[test]
fn finding_does_not_end_with_the_repair_of_another_resource() {
    let conflict = event(1049, 3).with_field("resource", "web/ip");
    let found = diagnose(&facts(vec![conflict, resource("web/ip", true), resource("mail/ip", false)]));
    assert_eq!(found.iter().map(|it| it.article.id.as_str()).collect::<Vec<_>>(), ["SF-0025"]);
}

#[test]
fn refusal_is_not_diagnosed_as_a_lost_node_or_a_lost_majority() {
    let refused = Fact::new(Kind::Cluster, Some("n2"), "").with_field("phase", "refused");
    let found = diagnose(&facts(vec![refused, alarm(1177), alarm(1135), alarm(20432)]));
    assert_eq!(found.iter().map(|it| it.article.id.as_str()).collect::<Vec<_>>(), ["SF-0041"]);
}

/// Simulates an option pack that was unpacked on two of three nodes.
#[test]
fn older_components_article_lists_each_node_and_one_repair_command() {
    let on = |fact: Fact, node: &str| Fact { node: Some(node.to_owned()), ..fact };
    let older = finding("older");
    let observed =
        vec![on(older.clone(), "n3"), on(alarm(1058), "n3"), on(older.clone(), "n1"), on(older, "n1")];
    let found = diagnose(&facts(observed));
    assert_eq!(found.len(), 1, "{found:?}");
    let first = &found[0];
    assert_eq!(first.article.microsoft.as_deref(), Some("Q218922"));
    let nodes: Vec<_> =
        first.evidence.iter().map(|evidence| (evidence.fact.node.as_deref(), evidence.times)).collect();
    assert_eq!(nodes, [(Some("n1"), 2), (Some("n3"), 1), (Some("n3"), 1)]);
    let commands: Vec<String> = first.actions[0].commands.iter().map(ToString::to_string).collect();
    assert_eq!((commands, first.actions[0].needs_decision), (vec!["steadfast repair".to_owned()], false));
}

#[test]
fn reported_values_cannot_inject_command_options() {
    let failed = |name: &str| {
        let fact = Fact::new(Kind::Resource, Some("n1"), name).with_field("resource", name);
        facts(vec![fact.with_field("failed", true).with_field("group_state", "failed")])
    };
    let commands = |name: &str| diagnose(&failed(name))[0].actions[0].commands.len();
    assert_eq!(commands("web/site"), 1);
    for name in ["--server=evil", "a b", "a\nb", ""] {
        assert_eq!(commands(name), 0, "{name:?}");
    }
}

fn any_fact() -> impl Strategy<Value = Fact> {
    let words: Vec<&str> =
        Kind::ALL.iter().flat_map(|kind| kind.field_names()).copied().chain(["monitor"]).collect();
    let values = [
        "", "1058", "1146", "1069", "20908", "older", "newer", "unable", "draining", "true", "2", "none",
        "x y", "-x",
    ];
    let word = (proptest::sample::select(words), proptest::sample::select(values.to_vec()));
    let words = proptest::collection::vec(word, 0..5);
    let (kind, node) = (proptest::sample::select(Kind::ALL.to_vec()), proptest::option::of("n[1-3]"));
    (kind, node, proptest::option::of(0..NOW_MS * 2), words).prop_map(|(kind, node, since, words)| {
        let fact = Fact::new(kind, node.as_deref(), "").with_since(since.map(Timestamp::from_unix_ms));
        words.into_iter().fold(fact, |fact, (word, value)| fact.with_field(word, value))
    })
}

proptest! {
    /// For any facts, the diagnosis is deterministic, and its evidence comes from those facts.
    #[test]
    fn any_facts_have_one_answer(all in proptest::collection::vec(any_fact(), 0..30)) {
        let given = facts(all);
        let found = diagnose(&given);
        prop_assert_eq!(&found, &diagnose(&given));
        for diagnosis in &found {
            prop_assert!(!diagnosis.evidence.is_empty());
            prop_assert!(diagnosis.evidence.iter().all(|evidence| evidence.times > 0 && given.all.contains(&evidence.fact)));
            let rules: BTreeSet<_> = diagnosis.article.when.iter().map(|rule: &Rule| rule.fact).collect();
            prop_assert!(diagnosis.evidence.iter().all(|evidence| rules.contains(&evidence.fact.kind)));
        }
    }
}
