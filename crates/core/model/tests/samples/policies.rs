//! Samples of policies that cover every field and every kind of condition and effect.

use model::desired::{
    AnyOf, Clones, Date, Day, Effect, FailureLimit, GroupPolicy, MultipleActivePolicy, OnFail,
    ResourcePolicy, Rule, SeparationScope, Target, TimeWindow,
};
use std::collections::BTreeMap;

fn target(text: &str) -> Target {
    text.parse().unwrap()
}

fn limit(text: &str) -> Option<FailureLimit> {
    Some(text.parse().unwrap())
}

/// No field of protocol 2 is at its default.
pub(super) fn group_policy() -> GroupPolicy {
    GroupPolicy {
        drill: Default::default(),
        files: Vec::new(),
        disposable: Vec::new(),
        network_probes: None,
        reads_from: None,
        priority: -3,
        stickiness: 100,
        scores: BTreeMap::from([("n1".parse().unwrap(), 100), ("n2".parse().unwrap(), -50)]),
        rules: rules(),
        runs_with: vec![target("db"), target("web:primary")],
        never_with: vec![target("mail")],
        near: BTreeMap::from([(target("db"), 100), (target("web:primary"), -50)]),
        apart_by: SeparationScope::FailureDomain,
        start_after: vec![AnyOf::One(target("db")), AnyOf::Any(vec![target("web"), target("mail:primary")])],
        prefer_after: vec!["web".parse().unwrap()],
        uses: BTreeMap::from([("memory".to_owned(), 4096)]),
        unmanaged: true,
        restarts: limit("3 in 15m"),
        failovers: limit("never"),
        found_twice: MultipleActivePolicy::KeepOwner,
        renamed_from: None,
        clones: Some(Clones {
            max: Some(3),
            min: 2,
            interleave: true,
            one_by_one: true,
            primaries: 1,
            promote_stale: false,
        }),
        failback_delay_ms: None,
        without_quorum: Default::default(),
        hooks: Vec::new(),
    }
}

fn rules() -> Vec<Rule> {
    let parse_all = |texts: &[&str]| {
        let numbered = ('a'..).zip(texts);
        numbered.map(|(name, text)| (name.to_string(), text.parse().unwrap())).collect()
    };
    let date = |text: &str| Some(text.parse::<Date>().unwrap());
    let when = TimeWindow {
        hours: Some((22, 4)),
        days: Day::ALL.to_vec(),
        from: date("2026-12-24"),
        until: date("2027-01-06"),
    };
    let every = parse_all(&["a", "!= a", "< 8", "<= 8", ">= -8", "> 8", "set", "not set"]);
    vec![
        Rule { node: every, when, primary: true, then: Effect::Score(-7) },
        Rule { node: BTreeMap::new(), when: TimeWindow::default(), primary: false, then: Effect::Only },
        Rule { node: parse_all(&["x"]), when: TimeWindow::default(), primary: false, then: Effect::Never },
    ]
}

/// No field is at its default.
pub(super) fn resource_policy() -> ResourcePolicy {
    ResourcePolicy {
        on_fail: OnFail::Demote,
        on_publish: Default::default(),
        optional: true,
        restarts: limit("5 in 1h"),
        unmanaged: true,
        unordered: true,
        default_exclusive: true,
        live_migration: true,
        looks_alive_ms: Some(5_000),
        is_alive_ms: Some(60_000),
        // The samples of protocol 1 must not change.
        check_within_ms: None,
        instance_name: None,
        renamed_from: None,
        online_within_ms: Some(180_000),
        offline_within_ms: Some(90_000),
    }
}
