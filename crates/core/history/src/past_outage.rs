//! Inserts an outage that was reported only after its end into the spans of the local instances.

use crate::observation::{Fact, StopCause};
use crate::spans::{Span, build_spans};
use crate::store::Store;
use crate::{ms_after, to_ms};
use model::desired::ClusterSpec;
use model::{GroupName, NodeName, ResourceName, Timestamp};
use std::collections::BTreeMap;

/// A shorter overlap with a span is a rounding error: an outage can be reported twice, and its times are converted to
/// the wall clock each time.
const OVERLAP_MIN_MS: u64 = 5;

/// The latest reported outage of each resource, until it is inserted.
#[derive(Debug, Default)]
pub(crate) struct PendingOutages(BTreeMap<GroupName, BTreeMap<ResourceName, Downtime>>);

impl PendingOutages {
    pub(crate) fn add(&mut self, group: &GroupName, resource: &ResourceName, downtime: &Downtime) {
        self.0.entry(group.clone()).or_default().insert(resource.clone(), downtime.clone());
    }

    /// Removes the outages of a group, and returns those of its required resources, oldest first. The group serves
    /// without its optional resources.
    pub(crate) fn take_required(&mut self, group: &GroupName, spec: &ClusterSpec) -> Vec<Downtime> {
        let Some(mut reported) = self.0.remove(group) else { return Vec::new() };
        let resources = spec.group(group).into_iter().flat_map(|group| &group.resources);
        let required = resources.filter(|resource| !resource.policy.optional);
        let mut outages: Vec<_> = required.filter_map(|resource| reported.remove(&resource.name)).collect();
        outages.sort_by_key(|outage| outage.began);
        outages
    }
}

/// A past time in which a resource did not run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Downtime {
    pub(crate) began: Timestamp,
    pub(crate) ended: Timestamp,
    pub(crate) cause: StopCause,
    pub(crate) detail: String,
}

impl Downtime {
    /// Removes this time from the spans in which `node` served `group`. A second call adds nothing.
    pub(crate) fn insert(&self, store: &mut Store, group: &GroupName, node: &NodeName) {
        let spans = build_spans(store.observations_of(Some(group)));
        let own = spans.iter().filter(|span| span.instance.node == *node);
        let facts: Vec<(Timestamp, Fact)> = own.flat_map(|span| self.interrupt(span)).collect();
        for (at, fact) in facts {
            store.add_backdated(Some(group), at, fact);
        }
    }

    /// The facts that end a span at the start of this time, and continue it afterwards if it lasted longer.
    fn interrupt(&self, span: &Span<'_>) -> Vec<(Timestamp, Fact)> {
        let began = self.began.max(ms_after(span.start, 1));
        let stopped = span.stopped.map(|(at, ..)| at).filter(|at| *at <= self.ended);
        if to_ms(stopped.unwrap_or(self.ended).since(began)) < OVERLAP_MIN_MS {
            return Vec::new();
        }
        let Span { instance, primary, exclusive, .. } = *span;
        let stop =
            Fact::Stopped { instance: instance.clone(), cause: self.cause, detail: self.detail.clone() };
        let mut facts = vec![(began, stop)];
        if stopped.is_none() {
            facts.push((
                self.ended,
                Fact::Serving { instance: instance.clone(), start_ms: 0, primary, exclusive },
            ));
        }
        facts
    }
}
