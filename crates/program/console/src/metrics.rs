//! Metrics in the Prometheus text format. They reflect one node's view of the cluster.

use api::{
    GroupCounters, GroupState, NodeState, ProtectionState, ReplicaRole, ReplicaState, ReplicaStatus,
    RolloutNodeState, RolloutState, RolloutStatus, Status, UpDown,
};
use model::stored::ClusterState;
use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};

/// The output so far, and the metric to which samples are currently added.
struct Exposition<'s> {
    text: String,
    cluster: &'s str,
    name: &'static str,
}

impl Exposition<'_> {
    fn gauge(&mut self, name: &'static str, help: &str) -> &mut Self {
        self.begin_metric(name, "gauge", help)
    }

    fn begin_metric(&mut self, name: &'static str, kind: &str, help: &str) -> &mut Self {
        self.name = name;
        let _ = writeln!(self.text, "# HELP steadfast_{name} {help}\n# TYPE steadfast_{name} {kind}");
        self
    }

    fn sample(&mut self, labels: &[(&str, &str)], value: impl Display) {
        let _ = write!(self.text, "steadfast_{}{{cluster=\"{}\"", self.name, self.cluster);
        for (label, text) in labels {
            let escaped = text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            let _ = write!(self.text, ",{label}=\"{escaped}\"");
        }
        let _ = writeln!(self.text, "}} {value}");
    }

    /// Adds one sample per state: 1 for the current state, and 0 for the others.
    fn states<S: Copy + PartialEq + Display>(&mut self, label: (&str, &str), all: &[S], current: S) {
        for state in all {
            self.sample(&[label, ("state", &state.to_string())], u8::from(*state == current));
        }
    }
}

fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

/// Renders all gauges. `rollout` is the rollout in progress, or else the most recent one.
pub fn exposition(status: &Status, state: &ClusterState, rollout: Option<&RolloutStatus>) -> String {
    let mut out =
        Exposition { text: String::new(), cluster: status.cluster.as_deref().unwrap_or_default(), name: "" };
    add_cluster(&mut out, status);
    add_nodes(&mut out, status);
    add_groups(&mut out, status, state);
    add_forecast(&mut out, status, state);
    add_evidence(&mut out, status);
    add_replication(&mut out, status);
    add_components(&mut out, status, state, rollout);
    out.text
}

/// Renders the counters of the groups.
pub fn counter_exposition(status: &Status, counters: &[GroupCounters]) -> String {
    let mut out =
        Exposition { text: String::new(), cluster: status.cluster.as_deref().unwrap_or_default(), name: "" };
    let mut add_counter = |name, help, value: fn(&GroupCounters) -> f64| {
        out.begin_metric(name, "counter", help);
        for group in counters {
            out.sample(&[("group", group.group.as_str())], value(group));
        }
    };
    add_counter("group_failovers_total", "Unplanned outages that ended on another node.", |group| {
        group.failovers as f64
    });
    add_counter("group_failures_total", "Failures of a group's resources.", |group| group.failures as f64);
    add_counter(
        "group_downtime_seconds_total",
        "Time in which a group should have been online and was not.",
        |group| seconds(group.downtime_ms),
    );
    out.text
}

fn add_cluster(out: &mut Exposition<'_>, status: &Status) {
    let quorum = &status.quorum;
    out.gauge("build_info", "The responding node and its version.")
        .sample(&[("node", &status.node), ("version", &status.version)], 1);
    out.gauge("leader", "1 if this node is the leader.")
        .sample(&[], u8::from(status.leader.as_ref() == Some(&status.node)));
    out.gauge("quorum", "1 if this node is part of a majority.").sample(&[], u8::from(quorum.has));
    out.gauge("quorum_votes", "Votes in the cluster.").sample(&[], quorum.votes);
    out.gauge("quorum_votes_present", "Votes reachable from this node.").sample(&[], quorum.present);
    out.gauge("quorum_votes_needed", "Votes required for quorum.").sample(&[], quorum.needed);
    out.gauge("database_revision", "Revision of this node's cluster database.").sample(&[], status.revision);
    out.gauge("database_free_bytes", "Free space on the disk of the data directory.");
    status.database.free_bytes.into_iter().for_each(|bytes| out.sample(&[], bytes));
    out.gauge("alarms", "Active alarms, by event id and affected node.");
    let mut alarms: BTreeMap<_, u32> = BTreeMap::new();
    status.alarms.iter().for_each(|alarm| *alarms.entry((alarm.event, &alarm.node)).or_default() += 1);
    for ((event, node), count) in alarms {
        out.sample(&[("event", &event.to_string()), ("node", node)], count);
    }
}

fn add_nodes(out: &mut Exposition<'_>, status: &Status) {
    out.gauge("node_state", "1 for the current state of each node.");
    status.nodes.iter().for_each(|node| out.states(("node", &node.name), NodeState::ALL, node.state));
    out.gauge("node_network_up", "1 if heartbeats arrive from this address of a node.");
    for node in &status.nodes {
        for network in &node.networks {
            out.sample(
                &[("node", &node.name), ("address", &network.address)],
                u8::from(network.state == UpDown::Up),
            );
        }
    }
    out.gauge("heartbeat_age_seconds", "Time since the latest heartbeat of each other node.");
    for node in &status.nodes {
        node.last_seen_ms.into_iter().for_each(|ms| out.sample(&[("node", &node.name)], seconds(ms)));
    }
    out.gauge("lease_remaining_seconds", "Remaining time of this node's lease.");
    for node in &status.nodes {
        node.lease_remaining_ms.into_iter().for_each(|ms| out.sample(&[("node", &node.name)], seconds(ms)));
    }
}

fn add_groups(out: &mut Exposition<'_>, status: &Status, state: &ClusterState) {
    out.gauge("group_state", "1 for the current state of each group.");
    status.groups.iter().for_each(|group| out.states(("group", &group.name), GroupState::ALL, group.state));
    out.gauge("group_wanted_online", "0 if a group was stopped on request.");
    for group in &state.spec.groups {
        let is_desired_online = !state.is_wanted_offline(&group.name);
        out.sample(&[("group", group.name.as_str())], u8::from(is_desired_online));
    }
    out.gauge("group_failures", "Recent failures of a group's resources that are not cleared.");
    state
        .groups
        .iter()
        .for_each(|(name, record)| out.sample(&[("group", name.as_str())], record.failures.len()));
    out.gauge("group_owner", "1 for each node that owns a group.");
    for group in &status.groups {
        for owner in &group.owners {
            out.sample(&[("group", &group.name), ("node", owner)], 1);
        }
    }
    out.gauge(
        "group_takeover_bound_seconds",
        "Maximum takeover delay; +Inf if a takeover needs fencing or manual confirmation.",
    );
    for group in status.groups.iter().filter(|group| group.owner.is_some()) {
        let bound = group.takeover_bound_ms.map_or_else(|| "+Inf".to_owned(), |ms| seconds(ms).to_string());
        out.sample(&[("group", &group.name)], bound);
    }
}

fn add_evidence(out: &mut Exposition<'_>, status: &Status) {
    let forecasts = status.groups.iter().filter_map(|group| Some((&group.name, group.protection.as_ref()?)));
    let standbys =
        forecasts.flat_map(|(group, it)| it.evidence.iter().map(move |evidence| (group, evidence)));
    out.gauge("group_evidence", "1 for the kind of evidence that a standby can take a group over.");
    for (group, it) in standbys.clone() {
        out.sample(&[("group", group), ("node", &it.node), ("basis", it.basis.as_str())], 1_u8);
    }
    out.gauge("group_drill_age_seconds", "Time since the latest drill of a group on a standby.");
    for (group, it, age_ms) in standbys.filter_map(|(group, it)| Some((group, it, it.drill_age_ms?))) {
        out.sample(&[("group", group), ("node", &it.node)], seconds(age_ms));
    }
}

/// Groups have samples only while a leader provides their forecast.
fn add_forecast(out: &mut Exposition<'_>, status: &Status, state: &ClusterState) {
    let forecasts = || status.groups.iter().filter_map(|group| Some((group, group.protection.as_ref()?)));
    let in_maintenance = state.maintenance || state.spec.maintenance;
    out.gauge("maintenance", "1 if the whole cluster is in maintenance mode.")
        .sample(&[], u8::from(in_maintenance));
    out.gauge("group_maintenance", "1 if a group, or the whole cluster, is in maintenance mode.");
    for group in &state.spec.groups {
        let is_on = in_maintenance || state.groups.get(&group.name).is_some_and(|record| record.maintenance);
        out.sample(&[("group", group.name.as_str())], u8::from(is_on));
    }
    out.gauge(
        "group_protection",
        "1 for the forecast of each group: whether it would survive the loss of any one node.",
    );
    for (group, protection) in forecasts() {
        out.states(("group", &group.name), ProtectionState::ALL, protection.state);
    }
    out.gauge("group_successor_wait_seconds", "Delay before the successor node may start a group.");
    for (group, protection) in forecasts() {
        if let Some((successor, ms)) = protection.successor.as_ref().zip(protection.after_ms) {
            out.sample(&[("group", &group.name), ("node", successor)], seconds(ms));
        }
    }
    out.gauge(
        "group_degraded",
        "1 if a running clone lacks a primary or an instance, or its replication is broken.",
    );
    forecasts()
        .for_each(|(group, _)| out.sample(&[("group", &group.name)], u8::from(group.degraded.is_some())));
}

fn add_replication(out: &mut Exposition<'_>, status: &Status) {
    let replicas: Vec<(&str, &ReplicaStatus)> = (status.groups.iter())
        .flat_map(|group| group.replication.iter().flatten().map(|replica| (group.name.as_str(), replica)))
        .collect();
    out.gauge("instance_role", "1 for the current role of each instance of a group with primaries.");
    for (group, replica) in &replicas {
        for role in ReplicaRole::ALL {
            let labels = [("group", *group), ("node", &replica.node), ("role", role.as_str())];
            out.sample(&labels, u8::from(*role == replica.role));
        }
    }
    out.gauge("replication_state", "1 for the current replication state of each instance.");
    for (group, replica) in &replicas {
        for state in ReplicaState::ALL {
            let labels = [("group", *group), ("node", &replica.node), ("state", state.as_str())];
            out.sample(&labels, u8::from(*state == replica.state));
        }
    }
    let mut add_optional = |name, help, value: fn(&ReplicaStatus) -> Option<u64>| {
        out.gauge(name, help);
        for (group, replica) in &replicas {
            let labels = [("group", *group), ("node", &replica.node)];
            value(replica).into_iter().for_each(|value| out.sample(&labels, value));
        }
    };
    add_optional("replication_in_sync", "1 if a node has every acknowledged write.", |replica| {
        replica.in_sync.map(u64::from)
    });
    add_optional("replication_lag_bytes", "Log that a streaming replica has not flushed yet.", |replica| {
        replica.lag_bytes
    });
    add_optional("replication_clone_percent", "Progress of a replica that is being cloned.", |replica| {
        replica.percent_done.map(u64::from)
    });
}

fn add_components(
    out: &mut Exposition<'_>,
    status: &Status,
    state: &ClusterState,
    rollout: Option<&RolloutStatus>,
) {
    out.gauge("baseline_generation", "Generation of the baseline; 0 if there is none.")
        .sample(&[], status.baseline.generation.unwrap_or(0));
    out.gauge("components_differing", "Files of a node that differ from the baseline.");
    state.nodes.values().for_each(|node| out.sample(&[("node", node.name.as_str())], node.readiness.count));
    out.gauge("resources_not_ready", "Resources for which a node is not ready.");
    status.nodes.iter().for_each(|node| out.sample(&[("node", &node.name)], node.not_ready.len()));
    out.gauge("rollout_state", "1 for the current state of the latest rollout.");
    rollout
        .into_iter()
        .for_each(|latest| out.states(("purpose", &latest.purpose), RolloutState::ALL, latest.state));
    let nodes = rollout.map_or(&[][..], |latest| &latest.nodes);
    out.gauge("rollout_nodes", "Nodes of the latest rollout.").sample(&[], nodes.len());
    out.gauge("rollout_nodes_done", "Nodes that the latest rollout has finished.")
        .sample(&[], nodes.iter().filter(|node| node.state == RolloutNodeState::Done).count());
}
