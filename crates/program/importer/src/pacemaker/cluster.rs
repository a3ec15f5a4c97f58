//! The cluster's properties, its nodes, and the sections that are neither resources nor constraints.

use super::attributes::Attribute;
use super::{Node, Translation};
use crate::draft::Section;
use crate::words::dns_label;
use crate::xml::Element;
use std::collections::BTreeMap;

/// Properties that Pacemaker writes itself.
const GENERATED_PROPERTIES: [&str; 5] =
    ["dc-version", "cluster-infrastructure", "last-lrm-refresh", "have-watchdog", "expected-quorum-votes"];

/// The other cluster options of all Pacemaker versions. A property that is not listed is an attribute of an agent.
const UNSUPPORTED_OPTIONS: &str = "batch-limit cluster-delay cluster-ipc-limit cluster-recheck-interval \
    concurrent-fencing crmd-finalization-timeout crmd-integration-timeout crmd-transition-delay dc-deadtime \
    default-action-timeout default-migration-threshold default-resource-failure-stickiness election-timeout enable-acl \
    enable-startup-probes fence-reaction fence-remote-without-quorum is-managed-default join-finalization-timeout \
    join-integration-timeout load-threshold migration-limit node-action-limit node-pending-timeout notification-agent \
    notification-recipient priority-fencing-delay remove-after-stop shutdown-escalation \
    shutdown-lock-limit start-failure-is-fatal startup-fencing stop-orphan-actions stop-orphan-resources \
    stop-removed-actions stop-removed-resources transition-delay transition-idle-timeout";

fn is_pacemaker_option(name: &str) -> bool {
    UNSUPPORTED_OPTIONS.split_whitespace().any(|option| option == name)
        || ["stonith-", "fencing-", "pe-", "node-health-"].iter().any(|prefix| name.starts_with(prefix))
}

/// The finding for a cluster option that is not imported.
fn option_advice(name: &str) -> &'static str {
    match name {
        "cluster-delay" | "dc-deadtime" | "election-timeout" => {
            "unsupported property; `profile` sets the timers of the cluster"
        }
        "start-failure-is-fatal" => {
            "unsupported property; after a failed start, other nodes are preferred, but the node is not banned"
        }
        "default-action-timeout" => {
            "unsupported property; set `online_within`, `offline_within` and `check_within`"
        }
        _ => "Steadfast has no equivalent cluster setting",
    }
}

impl<'c> Translation<'c> {
    /// Sets the name and the maintenance mode of the cluster.
    fn set_cluster_keys(&mut self) {
        let name = self.properties.get("cluster-name").map(dns_label).filter(|name| !name.is_empty());
        let name = name.as_deref().unwrap_or("cluster");
        self.cluster.set_text("name", name);
        if let Some(pair) = self.properties.0.get("cluster-name").filter(|pair| pair.text("value") != name) {
            self.report.differs(&pair.origin(), format!("renamed to {name}"));
        }
        if self.properties.flag("maintenance-mode") == Some(true) {
            self.cluster.set("maintenance", true);
        }
    }

    pub(super) fn add_properties(&mut self) {
        self.set_cluster_keys();
        GENERATED_PROPERTIES.iter().for_each(|name| self.properties.mark_read(name));
        let properties = self.properties.clone();
        for (name, pair) in
            properties.0.iter().filter(|(name, _)| !GENERATED_PROPERTIES.contains(&name.as_str()))
        {
            let origin = pair.origin();
            match (name.as_str(), pair.peek_text("value")) {
                ("cluster-name" | "maintenance-mode" | "symmetric-cluster" | "stop-all-resources", _)
                | ("default-resource-stickiness" | "stonith-action" | "fencing-action", _)
                | ("stonith-timeout" | "fencing-timeout", _)
                | ("node-health-strategy" | "node-health-red" | "node-health-yellow" | "node-health-green", _) => {
                    self.report.same(&origin);
                }
                ("no-quorum-policy", "stop") | ("placement-strategy", "default" | "balanced") => {
                    pair.mark_read("value");
                    self.report.same(&origin);
                }
                ("no-quorum-policy", _) => {
                    self.report.differs(
                        &origin,
                        "a node without quorum stops its groups; add a tiebreaker to a two-node cluster, or give each stateless \
                         group an `ip-address` and `without_quorum`",
                    );
                }
                ("shutdown-lock", _) if properties.flag(name) != Some(true) => self.report.same(&origin),
                ("shutdown-lock", _) => self.report.no_equivalent(
                    &origin,
                    "groups fail over when their node shuts down; run `steadfast maintenance on GROUP` before a reboot",
                ),
                ("placement-strategy", _) => {
                    self.report.differs(&origin, "among equal nodes, the one with the most free capacity is chosen");
                }
                ("stonith-enabled" | "fencing-enabled", _) => self.report.differs(
                    &origin,
                    "there is no such switch; a takeover waits for fencing or a watchdog whenever its group needs one",
                ),
                _ if is_pacemaker_option(name) => self.report.no_equivalent(&origin, option_advice(name)),
                _ => self.add_cluster_attribute(pair),
            }
        }
        self.report_unsupported_meta(&self.resource_defaults.clone());
    }

    /// Pacemaker ignores utilization unless a strategy is set.
    pub(super) fn counts_utilization(&self) -> bool {
        self.properties.get("placement-strategy").is_some_and(|strategy| strategy != "default")
    }

    pub(super) fn add_nodes(&mut self, configuration: &'c Element) {
        let short_name = |node: &Element| dns_label(node.text("uname").split('.').next().unwrap_or_default());
        let mut short_names: BTreeMap<String, usize> = BTreeMap::new();
        configuration
            .grandchildren("nodes")
            .for_each(|node| *short_names.entry(short_name(node)).or_default() += 1);
        for node in configuration.grandchildren("nodes") {
            let (short, origin) = (short_name(node), node.origin());
            let name = if short_names[&short] == 1 { short } else { dns_label(node.text("uname")) };
            if matches!(
                node.get_keyword("type", &["member", "normal", "remote", "ping"]),
                Some("remote" | "ping")
            ) {
                node.mark_omitted();
                self.report.lost(&origin, "remote nodes are not supported; make the machine a full member");
            } else if self.nodes.len() == declaration::NODES_MAX
                || self.nodes.iter().any(|known| known.name == name)
            {
                node.mark_omitted();
                self.report.lost(&origin, "duplicate node name, or too many nodes");
            } else {
                self.add_node(node, name);
            }
        }
    }

    fn add_node(&mut self, node: &'c Element, name: String) {
        let (origin, old_name) = (node.origin(), node.text("uname").to_owned());
        let mut section = Section::named("[[node]]", &name, &origin);
        self.report.same(&origin);
        if name != old_name {
            self.report
                .differs(&origin, format!("renamed to {name} because a node name must be one DNS label; agents see the new name, and some connect to it"));
        }
        let built_in = [("#uname", old_name.as_str()), ("#id", node.text("id")), ("#kind", "cluster")];
        let mut attributes = BTreeMap::from(built_in.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let pairs = self.cib.pairs([node], "instance_attributes", self.report);
        let mut exported = Vec::new();
        for (key, pair) in &pairs.0 {
            attributes.insert(key.clone(), pair.text("value").to_owned());
            match key.as_str() {
                "standby" if pairs.flag(key) == Some(true) => self
                    .report
                    .differs(&origin, format!("the node is in standby; run `steadfast node drain {name}`")),
                "maintenance" if pairs.flag(key) == Some(true) => {
                    let advice =
                        format!("run `steadfast node pause {name}`, and `maintenance on` for its groups");
                    self.report.differs(&origin, format!("the node is in maintenance mode; {advice}"));
                }
                "standby" | "maintenance" => {}
                _ if key.starts_with("master-") => self.report.differs(
                    &origin,
                    format!("`{key}` is not imported; the agent sets promotion scores again when its instances start"),
                ),
                _ => exported.push(Attribute { name: key.clone(), value: pair.text("value").to_owned(), origin: pair.origin() }),
            }
        }
        let capacity = self.utilization(&[node]);
        for (key, amount) in &capacity {
            section.insert("capacity", key, amount, &origin);
        }
        self.nodes.push(Node { old_name, name, attributes, exported, capacity, section });
    }

    pub(super) fn utilization(&mut self, parents: &[&'c Element]) -> BTreeMap<String, u64> {
        let mut amounts = BTreeMap::new();
        for (key, pair) in self.cib.pairs(parents.iter().copied(), "utilization", self.report).0 {
            match pair.text("value").parse::<u32>() {
                Ok(amount) if self.counts_utilization() => drop(amounts.insert(key, amount.into())),
                Ok(_) => self
                    .report
                    .differs(&pair.origin(), "omitted because it had no effect without `placement-strategy`"),
                Err(_) => self.report.no_equivalent(&pair.origin(), "the amount is not an integer"),
            }
        }
        amounts
    }

    pub(super) fn add_other_sections(&mut self, configuration: &'c Element) {
        for tag in configuration.grandchildren("tags") {
            let groups =
                tag.children.iter().flat_map(|child| self.groups_of(child.text("id"), &tag.origin()));
            let mut seen = std::collections::BTreeSet::new();
            let groups = groups.filter(|group| seen.insert(*group)).collect();
            self.by_id.insert(tag.text("id").to_owned(), groups);
        }
        for section in &configuration.children {
            let advice = match section.name.as_str() {
                "crm_config" | "nodes" | "resources" | "constraints" | "rsc_defaults" | "op_defaults"
                | "tags" | "fencing-topology" => continue,
                "alerts" => {
                    "alert agents expect different variables; add a [[notify]] for email, a webhook or a command"
                }
                "acls" => "use the roles viewer and operator: `steadfast credential create NAME --role ROLE`",
                _ => {
                    section.mark_omitted();
                    self.report.no_equivalent(&section.origin(), "unknown section");
                    continue;
                }
            };
            section.mark_omitted();
            section.children.iter().for_each(|child| self.report.no_equivalent(&child.origin(), advice));
        }
    }
}
