//! Translates fence devices and fencing levels into the device files of each node.
//!
//! Pacemaker passes the target to a device when it fences. A device file is for one node, so it contains the target.

use super::cib::{Pairs, parse_score};
use super::{Node, Translation};
use crate::draft::quoted;
use crate::report::{Origin, Report};
use crate::secrets::redact_secret;
use crate::words::parse_duration_ms;
use crate::xml::Element;

/// The prefixes of the agents for management controllers, which control exactly one machine and take no plug.
const CONTROLLER_AGENTS: [&str; 11] = [
    "fence_alom",
    "fence_amt",
    "fence_drac",
    "fence_idrac",
    "fence_ilo",
    "fence_imm",
    "fence_ipmilan",
    "fence_rcd_serial",
    "fence_redfish",
    "fence_rsa",
    "fence_rsb",
];

/// Agents that cannot fence by themselves, or cannot report the state of their target.
const AUXILIARY_AGENTS: [&str; 3] = ["fence_heuristics_ping", "fence_kdump", "fence_watchdog"];

/// Parameters for Pacemaker's fencer, which are not passed to the agent.
const FENCER_PARAMETERS: &str = "action priority provides stonith-timeout pcmk_action_limit pcmk_delay_base \
    pcmk_host_argument pcmk_host_check pcmk_host_list pcmk_host_map pcmk_list_retries pcmk_list_timeout \
    pcmk_monitor_action pcmk_monitor_retries pcmk_monitor_timeout pcmk_off_retries pcmk_off_timeout pcmk_reboot_action \
    pcmk_reboot_retries pcmk_reboot_timeout pcmk_status_retries pcmk_status_timeout";

/// The highest values that a device file accepts.
const TIMEOUT_SECONDS_MAX: u64 = 3_600;
const RETRIES_MAX: u64 = 10;

/// The file of a fence device.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct FenceFile {
    /// The path that the cluster configuration refers to.
    pub path: String,
    /// The contents, with placeholders for passwords.
    pub text: String,
}

/// A fence device of the old cluster.
pub(super) struct Device<'c> {
    id: &'c str,
    element: &'c Element,
    origin: Origin,
    agent: &'c str,
    parameters: Pairs<'c>,
    /// Whether a fencing level works without this device.
    is_dispensable: bool,
}

/// Looks up a node in a map of the form `n1:1;n2:2,3`.
fn mapped_value<'m>(map: &'m str, node: &Node) -> Option<&'m str> {
    let mut entries = map.split([';', ' ', '\t']).filter_map(|entry| entry.split_once([':', '=']));
    entries.find(|(name, _)| name.eq_ignore_ascii_case(&node.old_name)).map(|(_, value)| value)
}

impl<'c> Device<'c> {
    fn is_controller(&self) -> bool {
        CONTROLLER_AGENTS.iter().any(|prefix| self.agent.starts_with(prefix))
            && !["port_as_ip", "module_name"].iter().any(|name| self.parameters.get(name).is_some())
    }

    fn has_target_list(&self) -> bool {
        self.parameters.get("pcmk_host_list").or(self.parameters.get("pcmk_host_map")).is_some()
    }

    /// Whether the device acts on the same machine whatever the target is.
    fn has_fixed_target(&self) -> bool {
        self.is_controller() || self.fixed_plug().is_some()
    }

    fn fixed_plug(&self) -> Option<&'c str> {
        let names =
            ["plug", "port", "domain", "uuid"].into_iter().chain(self.parameters.get("pcmk_host_argument"));
        names.filter_map(|name| self.parameters.get(name)).find(|plug| *plug != "dynamic")
    }

    /// Whether Pacemaker would use the device for this node. Without a list, it asks the device for its plugs.
    fn can_fence(&self, node: &Node) -> bool {
        let is_node = |name: &str| name.eq_ignore_ascii_case(&node.old_name);
        if self.has_target_list() {
            self.parameters
                .get("pcmk_host_list")
                .is_some_and(|list| list.split([' ', ',', ';', '\t']).any(is_node))
                || self.parameters.get("pcmk_host_map").and_then(|map| mapped_value(map, node)).is_some()
        } else {
            !self.has_fixed_target() || self.fixed_plug().is_some_and(is_node)
        }
    }

    /// The agent's own options, without passwords.
    fn agent_options(&self, report: &mut Report) -> Vec<(String, String)> {
        let mut options = Vec::new();
        for (name, pair) in &self.parameters.0 {
            if FENCER_PARAMETERS.split_whitespace().any(|known| known == name) {
                continue;
            }
            let value = pair.text("value");
            if value == "dynamic" {
                continue;
            }
            if name.starts_with("pcmk_")
                || name == "agent"
                || format!("{name}{value}").contains(char::is_control)
            {
                report.differs(&self.origin, format!("`{name}` has no equivalent and is ignored"));
            } else if name == "key" && ["fence_scsi", "fence_mpath"].contains(&self.agent) {
                // A reservation key is not a secret.
                options.push((name.clone(), value.to_owned()));
            } else {
                options.push((name.clone(), redact_secret(name, value, &self.origin, report).to_owned()));
            }
        }
        options
    }

    /// The options that name the target. `number` identifies the node, starting at 1.
    fn target_options(&self, node: &Node, number: usize) -> Vec<(&'c str, String)> {
        let mut options = Vec::new();
        let default = if ["fence_xvm", "fence_virt"].contains(&self.agent) { "port" } else { "plug" };
        let argument = self.parameters.get("pcmk_host_argument").unwrap_or(default);
        if argument != "none" && !self.has_fixed_target() {
            let mapped = self.parameters.get("pcmk_host_map").and_then(|map| mapped_value(map, node));
            options.push((argument, mapped.unwrap_or(&node.old_name).to_owned()));
        }
        options.push(("nodename", node.old_name.clone()));
        if self.agent == "fence_scsi" {
            // The agent would ask Corosync for the node's ID.
            options.push(("key", format!("{number:x}")));
        }
        options
    }

    /// The options that replace those of Pacemaker's fencer.
    fn fencer_options(
        &self,
        node: &Node,
        properties: &Pairs<'c>,
        report: &mut Report,
    ) -> Vec<(&'c str, String)> {
        let own = &self.parameters;
        let seconds = |text: &str| parse_duration_ms(text).map(|ms| ms.div_ceil(1000));
        let first_timeout =
            |pairs: &Pairs<'c>, names: &[&str]| names.iter().find_map(|name| pairs.get_as(name, seconds));
        // A map has no delay for the nodes that it omits.
        let delay_of_node = |text: &str| match mapped_value(text, node) {
            None if text.contains(':') => Some(0),
            mapped => seconds(mapped.unwrap_or(text)),
        };
        let delay = own.get_as("pcmk_delay_base", delay_of_node).filter(|delay| *delay > 0);
        let timeout = first_timeout(own, &["pcmk_reboot_timeout", "pcmk_off_timeout", "stonith-timeout"])
            .or_else(|| first_timeout(properties, &["fencing-timeout", "stonith-timeout"]))
            .filter(|timeout| *timeout > 0)
            .map(|timeout| timeout.saturating_add(delay.unwrap_or(0)));
        // Pacemaker counts attempts, not retries.
        let retries = ["pcmk_reboot_retries", "pcmk_off_retries"]
            .iter()
            .find_map(|name| own.get_as(name, |attempts| attempts.parse::<u64>().ok()))
            .map(|attempts| attempts.saturating_sub(1));
        if timeout > Some(TIMEOUT_SECONDS_MAX) || retries > Some(RETRIES_MAX) {
            let text = format!(
                "the timeout is limited to {TIMEOUT_SECONDS_MAX} s, and the retries to {RETRIES_MAX}"
            );
            report.differs(&self.origin, text);
        }
        let timeout = timeout.map(|timeout| timeout.min(TIMEOUT_SECONDS_MAX));
        let retries = retries.map(|retries| retries.min(RETRIES_MAX));
        let numbers = [("delay", delay), ("pcmk_off_timeout", timeout), ("pcmk_off_retries", retries)];
        let mut options: Vec<_> =
            numbers.into_iter().filter_map(|(name, number)| Some((name, number?.to_string()))).collect();
        let first_action = |pairs: &Pairs<'c>, names: [&str; 2]| {
            names.iter().find_map(|name| pairs.get_keyword(name, &["reboot", "off", "poweroff"]))
        };
        let actions = [
            first_action(own, ["pcmk_reboot_action", "action"]),
            first_action(properties, ["fencing-action", "stonith-action"]),
        ];
        if actions.into_iter().flatten().any(|action| ["off", "poweroff"].contains(&action)) {
            options.push(("pcmk_reboot_action", "off".to_owned()));
        }
        options
    }

    /// The lines of the device in the file of a node.
    fn lines(&self, node: &Node, number: usize, properties: &Pairs<'c>, report: &mut Report) -> String {
        let mut options = self.agent_options(report);
        for (name, value) in
            self.target_options(node, number).into_iter().chain(self.fencer_options(node, properties, report))
        {
            if options.iter().all(|(known, _)| known != name) {
                options.push((name.to_owned(), value));
            }
        }
        let lines = options
            .iter()
            .map(|(name, value)| format!("{name}={value}").replace(char::is_control, " ") + "\n");
        format!("agent={}\n{}", self.agent, lines.collect::<String>())
    }
}

fn is_level_of(level: &Element, node: &Node) -> bool {
    match (level.get("target"), level.get("target-pattern"), level.get("target-attribute")) {
        (Some(name), ..) => name.eq_ignore_ascii_case(&node.old_name),
        (_, Some(pattern), _) => {
            regex_lite::Regex::new(pattern).is_ok_and(|pattern| pattern.is_match(&node.old_name))
        }
        (.., Some(name)) => {
            node.attributes.get(name).is_some_and(|value| value == level.text("target-value"))
        }
        _ => false,
    }
}

/// The devices of each file of a node, in the order in which the files are tried.
fn device_sets<'d, 'c>(
    node: &Node,
    devices: &'d [Device<'c>],
    levels: &[&Element],
    report: &mut Report,
) -> Vec<Vec<&'d Device<'c>>> {
    // Levels for the node's name take precedence over those for a pattern, and then over those for an attribute.
    let of_kind = |kind: &str| -> Vec<&Element> {
        levels.iter().copied().filter(|level| level.get(kind).is_some() && is_level_of(level, node)).collect()
    };
    let own =
        ["target", "target-pattern", "target-attribute"].map(of_kind).into_iter().find(|own| !own.is_empty());
    let Some(own) = own else {
        let usable = devices.iter().filter(|device| !device.is_dispensable && device.can_fence(node));
        return usable.map(|device| vec![device]).collect();
    };
    let mut sets = Vec::new();
    for level in own {
        let find = |id: &str| {
            let device = devices.iter().find(|device| device.id == id.trim())?;
            (device.is_dispensable || !device.has_target_list() || device.can_fence(node)).then_some(device)
        };
        // All devices of a level must succeed, so a part of a level would confirm a fence that has not happened.
        match level.text("devices").split(',').map(find).collect::<Option<Vec<_>>>() {
            Some(mut set) => {
                set.retain(|device| !device.is_dispensable);
                sets.extend((!set.is_empty()).then_some(set));
                report.same(&level.origin());
            }
            None => report.no_equivalent(
                &level.origin(),
                format!(
                    "a level of {} is omitted: one of its devices was not imported for that node",
                    node.name
                ),
            ),
        }
    }
    sets
}

impl<'c> Translation<'c> {
    pub(super) fn add_fence_device(
        &mut self,
        element: &'c Element,
        template: Option<&'c Element>,
        meta: &Pairs<'c>,
    ) {
        let (origin, agent) = (element.origin(), template.unwrap_or(element).text("type"));
        let is_enabled =
            ["fencing-enabled", "stonith-enabled"].iter().find_map(|name| self.properties.flag(name));
        let is_stopped = meta.target_role() == Some("stopped");
        if is_stopped || is_enabled == Some(false) {
            element.mark_omitted();
            return self
                .report
                .differs(&origin, "omitted because the fence device, or fencing, was disabled");
        }
        if !agent.starts_with("fence_") || !agent.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            let advice = "only fence_* agents are supported, not the plug-ins of cluster-glue; describe the device in \
                          a file, and list that file in the node's `fence`";
            element.mark_omitted();
            return self.report.lost(&origin, advice);
        }
        let parameters =
            self.cib.pairs([element].into_iter().chain(template), "instance_attributes", self.report);
        // Old configurations switch redundant power supplies back on with separate devices.
        let powers_on =
            ["action", "pcmk_reboot_action"].iter().any(|name| parameters.peek_as(name, Some) == Some("on"));
        let is_dispensable = powers_on || AUXILIARY_AGENTS.contains(&agent);
        if is_dispensable {
            element.mark_omitted();
            self.report.no_equivalent(&origin, "omitted because the device does not power a node off");
        }
        self.fence_devices.push(Device {
            id: element.text("id"),
            element,
            origin,
            agent,
            parameters,
            is_dispensable,
        });
    }

    /// Sets `fence` of every node, and returns the files.
    pub(super) fn add_fencing(&mut self, configuration: &'c Element) -> Vec<FenceFile> {
        let mut devices = std::mem::take(&mut self.fence_devices);
        devices.sort_by_key(|device| -device.parameters.score("priority").unwrap_or(0));
        let levels = configuration.grandchildren("fencing-topology");
        let mut levels: Vec<_> = levels.map(|level| (level.get_as("index", parse_score), level)).collect();
        levels.sort_by_key(|(index, _)| *index);
        let levels: Vec<&Element> = levels.into_iter().map(|(_, level)| level).collect();
        let (mut files, mut used) = (Vec::new(), std::collections::BTreeSet::new());
        for (number, node) in (1..).zip(&mut self.nodes) {
            for (index, set) in device_sets(node, &devices, &levels, self.report).into_iter().enumerate() {
                let suffix = if index == 0 { String::new() } else { format!(".{}", index + 1) };
                let path = format!("/etc/steadfast/fence-{}{suffix}", node.name);
                let text = set
                    .iter()
                    .map(|device| device.lines(node, number, &self.properties, self.report))
                    .collect();
                node.section.push("fence", quoted(&path), &set[0].origin);
                used.extend(set.iter().map(|device| device.id));
                files.push(FenceFile { path, text });
            }
        }
        for device in devices.iter().filter(|device| !device.is_dispensable) {
            report_device(device, used.contains(device.id), &self.nodes, self.report);
        }
        files
    }
}

fn report_device(device: &Device<'_>, is_used: bool, nodes: &[Node], report: &mut Report) {
    let Device { origin, agent, .. } = device;
    if !is_used {
        let text = format!(
            "no imported node is known to be a target of this device; write `agent={agent}` and its options to a file, \
             and list that file in the node's `fence`"
        );
        device.element.mark_omitted();
        return report.lost(origin, text);
    }
    let listed = device.parameters.get("pcmk_host_list").unwrap_or_default().split([' ', ',', ';', '\t']);
    let mapped = device.parameters.get("pcmk_host_map").unwrap_or_default().split([';', ' ', '\t']);
    for name in listed.chain(mapped.filter_map(|entry| entry.split([':', '=']).next())) {
        if !name.is_empty() && !nodes.iter().any(|node| node.old_name.eq_ignore_ascii_case(name)) {
            report.differs(origin, format!("the target `{name}` is not an imported node, so it has no file"));
        }
    }
    report.differs(
        origin,
        "install the device files that are listed at the end of the configuration (`--fence-dir` writes them), and \
         test each with `steadfast node fence`",
    );
    if !device.has_target_list() && !device.has_fixed_target() {
        report.differs(
            origin,
            "the device has no list of hosts, so the old name of each node is used as its plug",
        );
    }
}
