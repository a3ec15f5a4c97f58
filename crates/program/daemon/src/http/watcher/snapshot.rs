//! Collects a snapshot: all data that the console pages show for one point in time.

use super::{Watcher, unless_leader_is_silent};
use crate::http::compute;
use crate::http::event_tails::TAIL_LEN;
use crate::http::routes::events::merge_events;
use crate::http::routes::plan::{leader_inputs, own_inputs};
use api::{Components, Events, FindingInfo, NodeComponents, Problem};
use console::Snapshot;
use doctor::facts::{Responses, collect_facts};
use model::stored::{ClusterState, EventRecord, FindingRecord, NodeRecord};
use std::collections::BTreeSet;

pub(super) async fn collect(watcher: &Watcher) -> Result<Snapshot, Problem> {
    let (api, node) = (&watcher.api, &watcher.api.node);
    let (status, inputs, tails) = tokio::join!(
        watcher.status(),
        unless_leader_is_silent(node, leader_inputs(api)),
        watcher.tails.current(node)
    );
    let (inputs, state) = (inputs.unwrap_or_else(|| own_inputs(api))?, node.state()?);
    compute::run_short(move || {
        let all = tails.values().flat_map(|tail| tail.iter().map(|event| EventRecord::clone(event)));
        let events = Events {
            events: merge_events(all.collect(), &mut BTreeSet::new()),
            silent: Vec::new(),
            older: None,
        };
        let truncated = tails.values().filter(|tail| tail.len() >= TAIL_LEN as usize);
        let responses = Responses {
            events: Some(events),
            events_begin: truncated.filter_map(|tail| Some(tail.first()?.time)).max(),
            components: Some(reported_components(&state)),
            inputs: Some(inputs.clone()),
        };
        let diagnoses = articles::diagnose(&collect_facts(&status, &responses));
        let (events, components) = (responses.events.unwrap_or_default().events, reported_components(&state));
        Snapshot {
            events,
            diagnoses,
            in_maintenance: state.maintenance,
            ..Snapshot::new(status, inputs, components)
        }
    })
    .await
}

/// Returns the baseline differences that the nodes have recorded in the cluster database, without querying any node.
fn reported_components(state: &ClusterState) -> Components {
    let finding = |record: &FindingRecord| FindingInfo {
        what: record.what.clone(),
        class: record.class.as_str().into(),
        text: record.text.clone(),
    };
    let of_node = |record: &NodeRecord| NodeComponents {
        node: record.name.to_string(),
        subjects: Vec::new(),
        components: Vec::new(),
        findings: record.readiness.findings.iter().map(finding).collect(),
        differ: record.readiness.count,
        maintenance: record.readiness.maintenance,
        unvalidated: Vec::new(),
        troubles: Vec::new(),
        stale: Default::default(),
    };
    Components { baseline: None, nodes: state.nodes.values().map(of_node).collect(), silent: Vec::new() }
}
