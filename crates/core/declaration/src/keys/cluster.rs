//! The keys at the top level of the cluster configuration, and of `[cluster]`, `[[node]]`, `[[type]]` and `[defaults]`.

use super::ValueKind::{
    self, DefaultsOf, List, Map, Names, OneOf, Plain, Scalar, Subsection, Subsections, Text,
};
use super::entries::{bracketed, inline_table, quoted, quoted_list};
use super::{
    CHECK, Entries, FLAG, GROUP, Key, Keyword, NOTIFY, RESOURCE, Table, duration_in, field, integer_in,
};
use crate::types::Kind;
use model::desired::{ClusterSpec, NodeSpec, Profile, TypeSpec, WhenNoneReady};
use std::ops::RangeInclusive;

/// The allowed amounts in `capacity` and `uses`. The sum over all groups in a file fits in 64 bits, and a
/// petabyte of memory can be expressed in bytes.
pub(crate) const AMOUNT_RANGE: RangeInclusive<i64> = 0..=1_000_000_000_000_000;

pub(super) const AMOUNTS: ValueKind = Map(&integer_in(AMOUNT_RANGE));

/// Its diff entries are those of the cluster as a whole. Nodes, types and groups are compared as objects of their own.
pub(crate) static TOP_LEVEL: Table<ClusterSpec> = Table {
    header: "",
    rows: &[
        Key::new("cluster", Subsection(&CLUSTER), "Settings of the whole cluster.")
            .required()
            .diff_with(|spec, _| CLUSTER.diff_entries(spec)),
        Key::new("node", Subsections(&NODE), "Optional settings of nodes.").without_diff(),
        Key::new("type", Subsections(&TYPE), "Resource types of native plug-ins.")
            .details("See [Registering a plug-in](writing-a-plugin.md#registering-a-plug-in).")
            .without_diff(),
        Key::new("group", Subsections(&GROUP), "Sets of resources that fail over together.").without_diff(),
        Key::new("defaults", Subsection(&DEFAULTS), "Values for keys that are not set.").without_diff(),
        Key::new("notify", Subsections(&NOTIFY), "Recipients of events.")
            .details("Each [recipient](notifications.md) has exactly one of `command`, `mail` and `webhook`.")
            .diff_with(|spec, key| {
                key.dotted_entries(
                    spec.notify.iter().map(|to| (&to.name, inline_table(NOTIFY.diff_entries(to)))),
                )
            }),
        Key::new("check", Subsections(&CHECK), "Tests that run on the nodes and set an attribute for rules.")
            .details(
                "Each [check](checks.md#checks) has exactly one of `command`, `interface` and `process`.",
            )
            .diff_with(|spec, key| {
                key.dotted_entries(
                    spec.checks.iter().map(|check| (&check.name, inline_table(CHECK.diff_entries(check)))),
                )
            }),
    ],
};

pub static CLUSTER: Table<ClusterSpec> = Table {
    header: "[cluster]",
    rows: &[
        Key::new("name", Text, "The cluster's name, as given to `steadfast init`.").required().without_diff(),
        Key::new("profile", OneOf(Profile::keywords), "How quickly a silent node is considered lost.")
            .details("See the [profiles](policies.md#the-cluster).")
            .defaults_to("`\"default\"`")
            .in_form_with(
                1,
                "A node is considered lost after 1.4 s, 0.3 s, 10 s or 70 ms without a heartbeat, \
                 respectively.",
            )
            .always_in_diff()
            .bind(field!(profile)),
        Key::new(
            "stall_policy",
            Text,
            "\"strict\", or the longest stall of a node, such as \"assume_below 10s\".",
        )
        .details(
            "It determines when to take over a group that is safe to start only after its processes on the \
             lost node have exited. `strict`: after [manual \
             confirmation](takeover-safety.md#confirming-that-a-node-is-down). `assume_below`: after the \
             lease plus twice the duration (1ms to 1h). With this setting, you guarantee that no machine \
             stalls for longer and then resumes.",
        )
        .defaults_to("`\"strict\"`")
        .always_in_diff()
        .bind(field!(stall_policy)),
        // A takeover delay above an hour is impractical (`lease::Settings`).
        Key::new(
            "assume_pause_below",
            duration_in(1..=3_600_000),
            "The longest time for which a hypervisor may pause a node.",
        )
        .details("Takeovers [wait that much longer](takeover-safety.md#clocks-pauses-and-suspend).")
        .in_form_with(3, "The longest expected pause of a virtual machine, such as `5s`.")
        .bind(field!(assume_pause_below_ms)),
        Key::new("maintenance", FLAG, "If true, nothing is started, stopped or moved.")
            .details("All groups are in [maintenance mode](maintenance.md#maintenance-mode).")
            .defaults_to("`false`")
            .bind(field!(maintenance)),
        Key::new(
            "when_none_ready",
            OneOf(WhenNoneReady::keywords),
            "What to do if no node has a group's validated components.",
        )
        .details(
            "`best_effort` starts the group on the node with the least severe [differences](components.md); \
             `stay` leaves it offline.",
        )
        .defaults_to("`\"best_effort\"`")
        .in_form_with(2, "Whether a group starts if no node has its validated components.")
        .bind(field!(when_none_ready)),
        Key::new("one_at_a_time", List(&Names), "Lists of groups of which only one starts at a time.")
            .details(
                "For example, `[[\"db\", \"mail\"]]` avoids overloading a disk or a licence server. A group \
                 that waits for a lost node's lease starts last.",
            )
            .diff_with(|spec, key| {
                let lists = spec.one_at_a_time.iter().map(|list| quoted_list(list));
                key.raw_entry((!spec.one_at_a_time.is_empty()).then(|| bracketed(lists)))
            }),
        Key::new(
            "initial_attributes",
            Map(&Text),
            "Initial values of the cluster attributes that agents store.",
        )
        .details("See [Initial attributes](ocf-agents.md#initial-attributes).")
        .requires_protocol(3)
        .diff_with(initial_attribute_entries),
    ],
};

/// Lists the initial attributes of the cluster and of all nodes, which the specification keeps in one list.
fn initial_attribute_entries(spec: &ClusterSpec, key: &Key) -> Entries {
    let entries = spec.initial_attributes.iter().map(|attribute| {
        let table = attribute.node.as_ref().map_or(String::new(), |node| format!("node.{node}."));
        (format!("{table}{}.{}", key.name, attribute.name), quoted(&attribute.value))
    });
    entries.collect()
}

pub static NODE: Table<NodeSpec> = Table {
    header: "[[node]]",
    rows: &[
        Key::new("name", Text, "The node's name.").required().without_diff(),
        Key::new("failure_domain", Text, "The rack, room or hypervisor that the node fails with.")
            .details("Used by `apart_by` and to distribute votes.")
            .defaults_to("a separate domain for each node")
            .in_form_with(2, "The rack, room or hypervisor whose failure takes this node down.")
            .diff_with(|node, key| key.quoted_entry(node.failure_domain.as_ref())),
        Key::new("attributes", Map(&Scalar), "Properties that rules can test.")
            .details("Integers, `true` and `false` are converted to strings.")
            .diff_with(|node, key| {
                key.dotted_entries(node.attributes.iter().map(|(name, value)| (name, quoted(value))))
            }),
        Key::new("capacity", AMOUNTS, "Named quantities against which the `uses` of groups are counted.")
            .details("The units are your choice.")
            .defaults_to("unlimited")
            .diff_with(|node, key| key.dotted_entries(&node.capacity)),
        Key::new("fence", Plain(Kind::Texts), "Paths of the files that describe the node's fence devices.")
            .details("The first [device](fencing.md) that works is used.")
            .in_form_with(1, "The files of the node's fence devices, created by root on the other nodes.")
            .diff_with(|node, key| key.list_entry(&node.fence)),
        Key::new(
            "initial_attributes",
            Map(&Text),
            "Initial values of the node attributes that agents store.",
        )
        .details("These [attributes](ocf-agents.md#initial-attributes) are permanent.")
        .requires_protocol(3)
        .without_diff(),
    ],
};

pub(crate) static TYPE: Table<TypeSpec> = Table {
    header: "[[type]]",
    rows: &[
        Key::new("name", Text, "The type's name, as the plug-in declares it.").required().without_diff(),
        Key::new("library", Plain(Kind::Path), "The absolute path of the plug-in's library.")
            .required()
            .diff_with(|plugin, key| key.quoted_entry(Some(&plugin.library))),
    ],
};

pub(crate) static DEFAULTS: Table<()> = Table {
    header: "[defaults]",
    rows: &[
        Key::new("group", DefaultsOf(&GROUP, &GROUP_DEFAULTS), "Defaults of every group.").without_diff(),
        Key::new("resource", DefaultsOf(&RESOURCE, &RESOURCE_DEFAULTS), "Defaults of every resource.")
            .without_diff(),
    ],
};

pub(crate) const GROUP_DEFAULTS: [&str; 11] = [
    "preferred_owners",
    "possible_owners",
    "scores",
    "stickiness",
    "failback",
    "failback_delay",
    "priority",
    "apart_by",
    "restarts",
    "failovers",
    "found_twice",
];

pub(crate) const RESOURCE_DEFAULTS: [&str; 6] =
    ["on_fail", "looks_alive", "is_alive", "online_within", "offline_within", "check_within"];
