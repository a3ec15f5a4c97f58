//! The keys of `[[group.resource]]` and of references to secrets. [`model::catalogue`] has the parameters of the types.

use super::ValueKind::{self, Alternatives, Either, OneOf, Text};
use super::{Entries, FLAG, Key, Keyword, Table, duration_in, field};
use crate::types::types;
use model::desired::{Exclusive, OnFail, OnPublish, ResourcePolicy, ResourceSpec};

/// A health check interval: from 100 ms (below that, a node would do nothing but run checks) to one hour (above that,
/// the resource is effectively unmonitored).
const INTERVAL: ValueKind = duration_in(100..=3_600_000);

/// An operation timeout: at least one second, which a busy machine may need just to launch a program, and at most one
/// day, after which an operation has clearly hung.
const TIMEOUT: ValueKind = duration_in(1_000..=86_400_000);

const BUILT_IN_TYPE: ValueKind = OneOf(|| types().iter().map(|kind| kind.name).collect());

/// The keys that every resource has. No built-in type has a parameter with one of these names.
pub static RESOURCE: Table<ResourceSpec, ResourcePolicy> = Table {
    header: "[[group.resource]]",
    rows: &[
        Key::new("name", Text, "The resource's name.").required().without_diff(),
        Key::new(
            "type",
            Either(&BUILT_IN_TYPE, &Text),
            "A built-in type, \"ocf:PROVIDER:AGENT\", \"systemd:UNIT\", or the type of a plug-in.",
        )
        .details("See [Resource types](resource-types.md).")
        .required()
        .diff_with(|resource, key| key.quoted_entry(Some(&resource.kind))),
        Key::new("depends_on", Alternatives, "Resources of this group that must be online first.")
            .details("It works like `start_after` of a group, including alternatives.")
            .defaults_to("the group's [disks and addresses](policies.md#start-order)")
            .in_form_with(
                1,
                "Resources in the same group that must start first. Default: the disks and addresses.",
            )
            .diff_with(|resource, key| key.alternatives_entry(&resource.depends_on)),
        Key::new("exclusive", OneOf(Exclusive::keywords), "The guarantee required before a takeover.")
            .details("See [Overriding the protection](takeover-safety.md#overriding-the-protection).")
            .defaults_to("depends on the type")
            .diff_with(|resource, key| {
                key.quoted_entry((!resource.policy.default_exclusive).then(|| resource.exclusive.as_str()))
            }),
        Key::new("on_fail", OneOf(OnFail::keywords), "The action after a failure.")
            .details("See [Failures](policies.md#failures).")
            .defaults_to("`\"restart\"`")
            .in_form_with(2, "The action on failure.")
            .bind(field!(policy.on_fail)),
        Key::new(
            "on_publish",
            OneOf(OnPublish::keywords),
            "The action after the group's files have changed.",
        )
        .details("See [Reloading](files.md#reloading).")
        .defaults_to("`\"auto\"`")
        .requires_protocol(4)
        .bind(field!(policy.on_publish)),
        Key::new("optional", FLAG, "If true, the group keeps running without this resource.")
            .details("This applies if the resource cannot be kept online.")
            .defaults_to("`false`")
            .in_form_with(3, "Whether the group keeps running without this resource.")
            .bind(field!(policy.optional)),
        Key::new("restarts", Text, "How often the resource is restarted: \"3 in 15m\", or \"never\".")
            .defaults_to("`restarts` of the group")
            .bind(field!(policy.restarts)),
        Key::new("unmanaged", FLAG, "If true, the resource is monitored but never started or stopped.")
            .details(
                "While it runs, the cluster takes no action on its group: **no resource is restarted, even after a \
                 failure,** and the group moves only if its node is lost. Otherwise the group runs without it. \
                 A daemon that [shuts down](maintenance.md#stopping-the-daemon) does stop it.",
            )
            .defaults_to("`false`")
            .bind(field!(policy.unmanaged)),
        Key::diff_only("depends_on")
            .diff_with(|resource, key| key.raw_entry(resource.policy.unordered.then_some("[]"))),
        Key::new(
            "live_migration",
            FLAG,
            "Move the resource with `migrate_to` and `migrate_from`, without stopping it.",
        )
        .details("Its type must support [migration](virtual-machines.md#live-migration).")
        .defaults_to("`false`")
        .bind(field!(policy.live_migration)),
        Key::new("looks_alive", INTERVAL, "The interval between quick health checks, such as \"5s\".")
            .details("This check is called *LooksAlive*.")
            .defaults_to("`\"5s\"`")
            .bind(field!(policy.looks_alive_ms)),
        Key::new("is_alive", INTERVAL, "The interval between thorough health checks, such as \"60s\".")
            .details("It must be at least `looks_alive`. This check is called *IsAlive*.")
            .defaults_to("`\"60s\"`")
            .bind(field!(policy.is_alive_ms)),
        Key::new("online_within", TIMEOUT, "The start timeout, such as \"3m\".")
            .defaults_to("`\"3m\"`")
            .in_form_with(4, "The start timeout. Default: `3m`.")
            .bind(field!(policy.online_within_ms)),
        Key::new("offline_within", TIMEOUT, "The stop timeout, such as \"1m\".")
            .details("When it expires, the resource is terminated forcibly.")
            .defaults_to("`\"1m\"`")
            .in_form_with(5, "The stop timeout. Default: `1m`.")
            .bind(field!(policy.offline_within_ms)),
        Key::new("check_within", TIMEOUT, "The timeout of a health check, such as \"40s\".")
            .details(
                "It also applies to probes. A health check that times out is retried immediately; a second \
                 consecutive timeout is a failure.",
            )
            .defaults_to("20 s for `looks_alive`, otherwise 30 s")
            .requires_protocol(3)
            .bind(field!(policy.check_within_ms)),
        Key::new("instance_name", Text, "The name by which an OCF agent knows the resource.")
            .details("See [Instance names](ocf-agents.md#instance-names).")
            .defaults_to("`GROUP.RESOURCE`")
            .requires_protocol(3)
            .diff_after("live_migration")
            .diff_with(|resource, key| key.quoted_entry(resource.policy.instance_name.as_ref())),
        Key::new("renamed_from", Text, "The previous name of the resource: RESOURCE or GROUP/RESOURCE.")
            .details("See [Ambiguous renames](renaming.md#ambiguous-renames). Requires protocol 4.")
            .diff_after("exclusive")
            .bind(field!(policy.renamed_from)),
        Key::diff_only(PARAMETERS.name).diff_with(parameter_entries),
    ],
};

/// The additional key of a resource whose type is not built in.
pub(crate) const PARAMETERS: Key =
    Key::new("parameters", ValueKind::Parameters, "The parameters of an OCF agent or plug-in.");

fn parameter_entries(resource: &ResourceSpec, key: &Key) -> Entries {
    let is_built_in = resource.kind.built_in().is_some();
    let prefix = if is_built_in { String::new() } else { format!("{}.", key.name) };
    resource.parameters.iter().map(|(name, value)| (format!("{prefix}{name}"), value.to_string())).collect()
}

pub(crate) static SECRET_REFERENCE: Table<()> = Table {
    header: "",
    rows: &[
        Key::new("secret", Text, "The name given to `steadfast secret set`.").required().without_diff(),
        Key::new("prefix", Text, "Text before the secret's value.").without_diff(),
        Key::new("suffix", Text, "Text after the secret's value.").without_diff(),
    ],
};

/// The additional key of a reference in a list of environment variables.
pub(crate) const VARIABLE_NAME: Key = Key::new("name", Text, "The name of the environment variable.")
    .details("Only a reference in `environment` has this key.")
    .required();
