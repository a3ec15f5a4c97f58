//! The keys of `[[group]]`, `[[group.rule]]`, `[group.clones]` and `[group.drill]`.

use super::ValueKind::{
    self, Alternatives, Either, List, Map, Names, OneOf, Plain, Scalar, Subsection, Subsections, Text,
};
use super::cluster::AMOUNTS;
use super::entries::{inline_table, key_text, quoted};
use super::{COMMAND, FLAG, HOOK, Key, Keyword, RESOURCE, Table, duration_in, field, integer_in};
use model::catalogue::Kind;
use model::desired::{
    Clones, Day, DrillPolicy, Effect, GroupPolicy, GroupSpec, MultipleActivePolicy, Rule, SCORE_MAX,
    SeparationScope, WithoutQuorum,
};
use std::ops::RangeInclusive;

pub(crate) const SCORE_RANGE: RangeInclusive<i64> = -(SCORE_MAX as i64)..=SCORE_MAX as i64;

const SCORE: ValueKind = integer_in(SCORE_RANGE);
const ON_OR_OFF: ValueKind = OneOf(|| vec!["on", "off"]);
const NEVER_OR_ONLY: ValueKind = OneOf(|| vec!["never", "only"]);

/// The maximum number of instances, equal to the maximum number of nodes in a file.
const INSTANCES_MAX: i64 = crate::parse::NODES_MAX as i64;

pub static GROUP: Table<GroupSpec, GroupPolicy> = Table {
    header: "[[group]]",
    rows: &[
        Key::new("name", Text, "The group's name.").required().without_diff(),
        Key::new("description", Text, "A description for administrators.")
            .details("One line of text.")
            .in_form_with(1, "A one-line description of the group.")
            .diff_with(|group, key| key.quoted_entry(group.description.as_ref())),
        Key::new("preferred_owners", Names, "The preferred nodes, best first.")
            .details(
                "Each position in the list is worth a score of 10000, so the list outweighs typical \
                 `scores`.",
            )
            .in_form_with(2, "The preferred nodes, most preferred first.")
            .diff_with(|group, key| key.list_entry(&group.preferred_owners)),
        Key::new("possible_owners", Names, "The only nodes on which the group may run.")
            .defaults_to("all nodes")
            .in_form_with(3, "The only nodes that may run the group. Default: all.")
            .diff_with(|group, key| key.list_entry(&group.possible_owners)),
        Key::new("anti_affinity", Names, "Groups to avoid, unless the group would otherwise stay offline.")
            .diff_with(|group, key| key.list_entry(&group.anti_affinity)),
        Key::new(
            "failback",
            Text,
            "When to move back: \"never\", \"immediate\", or hours such as \"22-04\".",
        )
        .details("It applies when a better node has returned.")
        .defaults_to("`\"never\"`")
        .in_form_with(
            4,
            "When the group returns to a preferred node: `never`, `immediate`, or hours such as `22-04`.",
        )
        .diff_with(|group, key| key.quoted_entry(Some(&group.failback))),
        Key::new(
            "failback_delay",
            duration_in(100..=86_400_000),
            "The time for which a node must be better before a failback.",
        )
        .details(
            "The same node must be better without interruption. The delay does not apply to a failover or a \
             requested move, starts again if the leader changes, and is not predicted by `plan` and \
             `explain`.",
        )
        .requires_protocol(3)
        .bind(field!(policy.failback_delay_ms)),
        Key::new("priority", SCORE, "Groups with a higher priority are placed first.")
            .details(
                "They can displace other groups. A group has at least the priority of the groups that depend \
                 on it.",
            )
            .defaults_to("0")
            .in_form(5)
            .bind(field!(policy.priority)),
        // Negative stickiness would make a group leave its current node again and again.
        Key::new(
            "stickiness",
            integer_in(0..=SCORE_MAX as i64),
            "A score for the node on which the group is running.",
        )
        .details("It applies when `failback` allows the group to move to a better node.")
        .defaults_to("0")
        .bind(field!(policy.stickiness)),
        Key::new("scores", Map(&SCORE), "A score for each node.")
            .defaults_to("0 each")
            .diff_with(|group, key| key.dotted_entries(&group.policy.scores)),
        Key::new("rule", Subsections(&RULE), "Conditions on node attributes and time.")
            .details("See [Rules](policies.md#rules).")
            .diff_after("clones")
            .diff_with(|group, key| key.numbered_entries(&RULE, &group.policy.rules)),
        Key::new("runs_with", Names, "Groups that must run on the same node.")
            .details(
                "The group runs only on a node on which all of them run. If two groups depend on each other, \
                 merge them into one group.",
            )
            .in_form(6)
            .diff_with(|group, key| key.list_entry(&group.policy.runs_with)),
        Key::new("reads_from", Text, "A PostgreSQL group with whose in-sync replica this group runs.")
            .details("Without one, it runs with the primary. See [An address for reads](postgresql.md#an-address-for-reads).")
            .requires_protocol(5)
            .bind(field!(policy.reads_from)),
        Key::new("never_with", Names, "Groups that must not run on the same node.")
            .details("It is sufficient to set this on one of the two groups.")
            .in_form(7)
            .diff_with(|group, key| key.list_entry(&group.policy.never_with)),
        Key::new("near", Map(&SCORE), "A score for the node on which another group runs.")
            .details("An example is `{ \"db:primary\" = 100 }`. A negative score avoids that node.")
            .defaults_to("0 each")
            .diff_with(|group, key| key.dotted_entries(&group.policy.near)),
        Key::new(
            "apart_by",
            OneOf(SeparationScope::keywords),
            "The level at which groups and instances are separated.",
        )
        .details("It applies to `never_with`, `anti_affinity` and the instances of a clone.")
        .defaults_to("`\"node\"`")
        .bind(field!(policy.apart_by)),
        Key::new(
            "start_after",
            Alternatives,
            "Groups that must be online; a nested list gives alternatives.",
        )
        .details(
            "The group is online only while they are. `[\"net\", [\"db-a\", \"db-b\"]]` requires `net` and \
             either database.",
        )
        .in_form_with(8, "Groups that must be online first; `a or b` accepts either.")
        .diff_with(|group, key| key.alternatives_entry(&group.policy.start_after)),
        Key::new("prefer_after", Names, "Groups that start first if they start at the same time.")
            .details(
                "This creates no dependency, and the group does not wait for a group that is waiting for a \
                 lost node's lease.",
            )
            .diff_with(|group, key| key.list_entry(&group.policy.prefer_after)),
        Key::new("uses", AMOUNTS, "The node capacity that the group consumes.")
            .diff_with(|group, key| key.dotted_entries(&group.policy.uses)),
        Key::new("unmanaged", FLAG, "If true, the group is monitored but never started, stopped or moved.")
            .details("This is equivalent to [maintenance mode](maintenance.md#maintenance-mode).")
            .defaults_to("`false`")
            .bind(field!(policy.unmanaged)),
        Key::new("restarts", Text, "How often a failed resource is restarted: \"3 in 15m\", or \"never\".")
            .details("After these restarts on its node, the group moves.")
            .defaults_to(
                "`\"3 in 15m\"`, followed by [retries with \
                 backoff](failures.md#after-failures-on-every-node)",
            )
            .in_form_with(9, "Restarts on the same node before a failover. Default: `3 in 15m`.")
            .bind(field!(policy.restarts)),
        Key::new("failovers", Text, "How often the group may move because of failures, such as \"2 in 6h\".")
            .details("After that, the cluster stops recovery and reports it.")
            .defaults_to("unlimited")
            .bind(field!(policy.failovers)),
        Key::new(
            "found_twice",
            OneOf(MultipleActivePolicy::keywords),
            "The action if the group is online on too many nodes.",
        )
        .details(
            "`stop_all`: stop it everywhere, then start it on one node. `keep_owner`: stop it everywhere \
             except on the owner. `block`: change nothing and raise an alarm.",
        )
        .defaults_to(
            "`\"stop_all\"` if a disk of the group is active on more than one node, otherwise \
             `\"keep_owner\"`",
        )
        .bind(field!(policy.found_twice)),
        // `check_renames` checks the protocol version, and reports it at the key.
        Key::new("renamed_from", Text, "The group's name in the previous configuration.")
            .details("See [Ambiguous renames](renaming.md#ambiguous-renames). Requires protocol 4.")
            .diff_after("failback_delay")
            .bind(field!(policy.renamed_from)),
        Key::new(
            "drill",
            Either(&ON_OR_OFF, &Subsection(&DRILL)),
            "How standbys verify that they can start the group.",
        )
        .details(
            "`{ command = [...] }` sets a command for the [drill](drills.md#what-is-drilled). Takes effect \
             with protocol 4.",
        )
        .defaults_to("`\"on\"`")
        .diff_after("failback_delay")
        .diff_with(|group, key| {
            key.raw_entry(Some(&group.policy.drill).filter(|drill| **drill != DrillPolicy::Start))
        }),
        Key::new(
            "files",
            List(&Plain(Kind::Path)),
            "The files and directories that are the same on all nodes.",
        )
        .details("See [Files](files.md).")
        .requires_protocol(4)
        .diff_after("failback_delay")
        .diff_with(|group, key| key.list_entry(&group.policy.files)),
        Key::new(
            "disposable",
            List(&Plain(Kind::Path)),
            "The directories whose contents a move or a takeover may leave behind.",
        )
        .details("See [State that stays behind](observation.md#state-that-stays-behind).")
        .requires_protocol(5)
        .diff_after("failback_delay")
        .diff_with(|group, key| key.list_entry(&group.policy.disposable)),
        Key::new("network_probes", FLAG, "If false, standbys do not probe the group's ports and backends.")
            .details("See [Firewalls and routes](comparison.md#firewalls-and-routes).")
            .defaults_to("`true`")
            .requires_protocol(5)
            .diff_after("failback_delay")
            .bind(field!(policy.network_probes)),
        Key::new("without_quorum", OneOf(WithoutQuorum::keywords), "Whether the group runs on a node without quorum.")
            .details("Only for addresses and stateless services. See [Running without quorum](without-quorum.md).")
            .defaults_to("`\"stop\"`")
            .requires_protocol(5)
            .diff_after("failback_delay")
            .bind(field!(policy.without_quorum)),
        Key::new("clones", Subsection(&CLONES), "Runs the group on several nodes.")
            .details("See [Clones](clones.md).")
            .diff_with(|group, key| {
                key.dotted_entries(group.policy.clones.iter().flat_map(|clones| CLONES.diff_entries(clones)))
            }),
        Key::new("hook", Subsections(&HOOK), "Commands that run on a node that gains or loses the group.")
            .details("See [Hooks](checks.md#hooks).")
            .requires_protocol(3)
            .diff_with(|group, key| key.numbered_entries(&HOOK, &group.policy.hooks)),
        Key::new("resource", Subsections(&RESOURCE), "The group's resources.")
            .details("Each also has the [parameters](policies.md#resources) of its type.")
            .without_diff(),
    ],
};

pub(crate) static RULE: Table<Rule> = Table {
    header: "[[group.rule]]",
    rows: &[
        Key::new(
            "node",
            Map(&Scalar),
            "Conditions on node attributes, such as \"a\", \">= 8\" or \"not set\".",
        )
        .details(
            "The forms are `\"a\"` (equal), `\"!= a\"` (different or not set), `\"< 8\"`, `\"<= 8\"`, `\"> \
             8\"`, `\">= 8\"` (integer comparison), `\"set\"` and `\"not set\"`.",
        )
        .diff_with(|rule, key| {
            let conditions = rule.node.iter().map(|(name, test)| (key_text(name), quoted(test)));
            key.raw_entry((!rule.node.is_empty()).then(|| inline_table(conditions)))
        }),
        Key::new("hours", Text, "A range of hours, such as \"22-04\".")
            .details("It includes the start, excludes the end, and may span midnight.")
            .defaults_to("all hours")
            .diff_with(|rule, key| {
                key.quoted_entry(rule.when.hours.map(|(first, until)| format!("{first:02}-{until:02}")))
            }),
        Key::new("days", List(&OneOf(Day::keywords)), "The days on which the rule applies.")
            .defaults_to("all days")
            .diff_with(|rule, key| {
                key.list_entry(&rule.when.days.iter().map(|day| day.as_str()).collect::<Vec<_>>())
            }),
        Key::new("from", Text, "The first day, such as \"2026-12-24\".")
            .diff_with(|rule, key| key.quoted_entry(rule.when.from)),
        Key::new("until", Text, "The last day, inclusive.")
            .diff_with(|rule, key| key.quoted_entry(rule.when.until)),
        Key::new("primary", FLAG, "If true, the rule applies only to the group's primary.")
            .defaults_to("`false`")
            .diff_with(|rule, key| key.raw_entry(rule.primary.then_some(true))),
        Key::new("then", Either(&SCORE, &NEVER_OR_ONLY), "The effect on matching nodes.")
            .details(
                "A score is added for them, `\"never\"` excludes them, and `\"only\"` excludes all other \
                 nodes.",
            )
            .required()
            .diff_with(|rule, key| match rule.then {
                Effect::Score(score) => key.raw_entry(Some(score)),
                Effect::Never => key.quoted_entry(Some("never")),
                Effect::Only => key.quoted_entry(Some("only")),
            }),
    ],
};

pub(crate) static CLONES: Table<Clones> = Table {
    header: "[group.clones]",
    rows: &[
        Key::new("max", integer_in(1..=INSTANCES_MAX), "The maximum number of instances.")
            .defaults_to("one on every eligible node")
            .diff_after("min")
            .bind(field!(max)),
        // Always listed, so that even an empty `[group.clones]` appears in the diff.
        Key::new(
            "min",
            integer_in(1..=INSTANCES_MAX),
            "The number of running instances that dependent groups require.",
        )
        .defaults_to("1")
        .always_in_diff()
        .bind(field!(min)),
        Key::new(
            "interleave",
            FLAG,
            "If true, a dependent clone waits only for the instance on its own node.",
        )
        .defaults_to("`false`")
        .bind(field!(interleave)),
        Key::new("one_by_one", FLAG, "If true, instances start and stop sequentially.")
            .defaults_to("`false`")
            .bind(field!(one_by_one)),
        Key::new("primaries", integer_in(0..=INSTANCES_MAX), "The number of instances that are primaries.")
            .details("The other instances are replicas. The resource type must support these roles.")
            .defaults_to("0 (no roles)")
            .diff_after("min")
            .bind(field!(primaries)),
        Key::new(
            "promote_stale",
            FLAG,
            "If true, a replica that lacks writes is promoted when no current one is available.",
        )
        .details(
            "The promotion of a [stale replica](clones.md#stale-replicas) can lose acknowledged writes. \
             Requires protocol 3.",
        )
        .defaults_to("`false`")
        .bind(field!(promote_stale)),
    ],
};

pub(crate) static DRILL: Table<()> = Table {
    header: "[group.drill]",
    rows: &[Key::new("command", COMMAND, "A program and its arguments.").required().without_diff()],
};
