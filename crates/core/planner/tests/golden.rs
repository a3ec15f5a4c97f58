//! Views are stored in plan records, and are sent between nodes and to the command line. A view written by this
//! version must be readable by the next.
//!
//! `UPDATE_GOLDEN=1` rewrites the file. Fields may be added if they have a default. Renaming or removing a field, or
//! changing its meaning, makes existing records impossible to replay.

#![allow(clippy::disallowed_methods, reason = "this test reads its file")]
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use planner::{
    Degree, Failure, GroupView, InstanceView, NodeAvailability, NodeView, NotReady, Now, State, Takeover,
    View,
};
use std::collections::BTreeMap;

/// A view that uses the optional fields and every enum variant.
fn sample() -> View {
    let node = |name: &str, availability| NodeView::new(name.parse().unwrap(), availability);
    let mut n1 = node("n1", NodeAvailability::Up);
    n1.attributes.insert("rack".to_owned(), "a".to_owned());
    n1.networks.insert("1".to_owned(), "10.0.0.1".parse().unwrap());
    n1.not_ready.push(NotReady {
        kind: "ip-address".parse().unwrap(),
        resource: Some("web/ip".to_owned()),
        reason: "no such interface".to_owned(),
        degree: Degree::Unable,
    });
    for degree in [Degree::NotReady, Degree::Lowered] {
        let (kind, reason) = ("dummy".parse().unwrap(), "older".to_owned());
        n1.not_ready.push(NotReady { kind, resource: None, reason, degree });
    }
    let standings = [
        NodeAvailability::Paused,
        NodeAvailability::Draining,
        NodeAvailability::Maintenance,
        NodeAvailability::Joining,
        NodeAvailability::Isolated,
        NodeAvailability::Down,
    ];
    let others = standings
        .into_iter()
        .enumerate()
        .map(|(index, availability)| node(&format!("n{}", index + 2), availability));
    let states = [
        State::Offline,
        State::Starting,
        State::Online,
        State::Changed,
        State::Stopping,
        State::Failed,
        State::StopFailed,
        State::Unknown,
    ];
    let resources: BTreeMap<_, _> = states
        .into_iter()
        .enumerate()
        .map(|(index, state)| (format!("r{index}").parse().unwrap(), state))
        .collect();
    let instance = |name: &str, takeover| InstanceView {
        node: name.parse().unwrap(),
        owned: true,
        takeover,
        primary: name == "n1",
        chosen: false,
        promotion: Some(-5),
        resources: resources.clone(),
    };
    let web = GroupView {
        migration: Default::default(),
        replication: planner::ReplicaFacts::EMPTY,
        wanted_offline: true,
        maintenance: true,
        asked: Some("n2".parse().unwrap()),
        copies: vec![
            instance("n1", Takeover::Now),
            instance("n2", Takeover::At(1_795_348_801_400)),
            instance("n3", Takeover::Never("no watchdog".to_owned())),
        ],
        failures: vec![Failure {
            resource: "r1".parse().unwrap(),
            node: "n1".parse().unwrap(),
            at_ms: 1_795_348_800_000,
            at_start: true,
        }],
        failovers: vec![1_795_348_700_000],
        kept_if_lost: [("n3".parse().unwrap(), "no watchdog".to_owned())].into(),
        data_on: Some("n1".parse().unwrap()),
        added: BTreeMap::new(),
    };
    View {
        stopped: false,
        only_voter: None,
        unconfirmed_old_nodes: Vec::new(),
        conditions: Default::default(),
        failback_due: Default::default(),
        now: Now::at(1_795_348_800_000, 3_600),
        nodes: std::iter::once(n1).chain(others).collect(),
        groups: [("web".parse().unwrap(), web), ("db".parse().unwrap(), GroupView::default())].into(),
        old_defaults: true,
        witness: BTreeMap::from([("1".to_owned(), "10.0.0.9".parse().unwrap())]),
    }
}

#[test]
fn stored_view_format_is_stable() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/view.v1.json");
    let written = serde_json::to_string_pretty(&sample()).unwrap() + "\n";
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::create_dir_all(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden")).unwrap();
        std::fs::write(path, &written).unwrap();
    }
    let committed = std::fs::read_to_string(path).unwrap_or_default();
    assert_eq!(serde_json::from_str::<View>(&committed).unwrap(), sample(), "an old record cannot be read");
    assert!(
        committed == written,
        "the stored format changed; if fields were only added, set UPDATE_GOLDEN=1"
    );
}
