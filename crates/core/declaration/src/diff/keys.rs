//! Lists a specification's keys and values in the file's notation.
//!
//! Keys with default values are omitted, except for a few that the reader of a diff should see. Every
//! difference between two specs must produce a difference here, or the change would not be reported. The
//! destructuring patterns below name every field so that a new field cannot be forgotten.

use crate::types;
use model::ConfigDuration;
use model::desired::{
    AnyOf, Channel, CheckSpec, Clones, ClusterSpec, Effect, GroupPolicy, GroupSpec, MultipleActivePolicy,
    NodeSpec, NotifySpec, OnFail, ResourcePolicy, ResourceSpec, Rule, SeparationScope, TypeSpec,
    WhenNoneReady,
};
use std::fmt::Display;

/// Keys with their values, in display order.
pub(super) type Keys = Vec<(String, String)>;

pub(super) fn cluster_keys(spec: &ClusterSpec) -> Keys {
    let mut keys =
        vec![key("profile", quoted(&spec.profile)), key("stall_policy", quoted(&spec.stall_policy))];
    keys.extend(spec.assume_pause_below_ms.map(|ms| key("assume_pause_below", quoted(&ConfigDuration(ms)))));
    keys.extend(flag("maintenance", spec.maintenance));
    let when = spec.when_none_ready;
    keys.extend((when != WhenNoneReady::default()).then(|| key("when_none_ready", quoted(&when.as_str()))));
    let lists: Vec<String> = spec.one_at_a_time.iter().map(|list| quoted_list(list)).collect();
    keys.extend((!lists.is_empty()).then(|| key("one_at_a_time", bracketed(&lists))));
    keys.extend(spec.initial_attributes.iter().map(|attribute| {
        let table = attribute.node.as_ref().map_or(String::new(), |node| format!("node.{node}."));
        key(&format!("{table}initial_attributes.{}", attribute.name), quoted(&attribute.value))
    }));
    keys.extend(spec.notify.iter().map(|hook| entry("notify", &hook.name, notify_value(hook))));
    keys.extend(spec.checks.iter().map(|hook| entry("check", &hook.name, check_value(hook))));
    keys
}

fn notify_value(NotifySpec { name: _, channel, level, events, groups }: &NotifySpec) -> String {
    let channel = match channel {
        Channel::Command(command) => format!("command = {}", quoted_list(command)),
        Channel::Mail(addresses) => format!("mail = {}", quoted_list(addresses)),
        Channel::Webhook(url) => format!("webhook = {}", quoted(url)),
        Channel::ExtendedWebhook(webhook) => webhook_value(webhook),
    };
    let level = level.as_ref().map(|level| format!(", level = {}", quoted(level))).unwrap_or_default();
    format!("{{ {channel}{level}, events = {events:?}, groups = {} }}", quoted_list(groups))
}

fn webhook_value(webhook: &model::desired::WebhookSpec) -> String {
    let model::desired::WebhookSpec { url, format, headers, routing_key, proxy } = webhook;
    let mut keys = vec![format!("webhook = {url}"), format!("format = {}", quoted(&format.as_str()))];
    keys.extend(headers.iter().map(|(name, value)| format!("headers.{name} = {value}")));
    keys.extend(routing_key.iter().map(|key| format!("routing_key = {key}")));
    keys.extend(proxy.iter().map(|proxy| format!("proxy = {proxy}")));
    keys.join(", ")
}

fn check_value(check: &CheckSpec) -> String {
    let CheckSpec { name: _, command, builtin, user, nodes, interval_ms, timeout_ms, fall, rise } = check;
    let test = match builtin {
        None => format!("command = {}", quoted_list(command)),
        Some(model::desired::BuiltinCheck::Interface(name)) => format!("interface = {}", quoted(name)),
        Some(model::desired::BuiltinCheck::Process(name)) => format!("process = {}", quoted(name)),
    };
    let (scope, interval, timeout) = (
        user_and_nodes(user.as_ref(), nodes),
        quoted(&ConfigDuration(*interval_ms)),
        quoted(&ConfigDuration(*timeout_ms)),
    );
    format!("{{ {test}{scope}, interval = {interval}, timeout = {timeout}, fall = {fall}, rise = {rise} }}")
}

fn hook_value(hook: &model::desired::GroupHook) -> String {
    let model::desired::GroupHook { on, command, user, nodes, timeout_ms } = hook;
    let on = quoted_list(&on.iter().map(|state| state.as_str()).collect::<Vec<_>>());
    let (command, scope) = (quoted_list(command), user_and_nodes(user.as_ref(), nodes));
    format!("{{ on = {on}, command = {command}{scope}, timeout = {} }}", quoted(&ConfigDuration(*timeout_ms)))
}

/// Formats the keys `user` and `nodes` of an inline table, each preceded by a comma.
fn user_and_nodes(user: Option<&String>, nodes: &[model::NodeName]) -> String {
    let keys = user.map(|user| key("user", quoted(user))).into_iter().chain(list("nodes", nodes));
    keys.map(|(name, value)| format!(", {name} = {value}")).collect::<Vec<_>>().concat()
}

pub(super) fn type_keys(plugin: &TypeSpec) -> Keys {
    vec![key("library", quoted(&plugin.library))]
}

pub(super) fn node_keys(node: &NodeSpec) -> Keys {
    let NodeSpec { name: _, failure_domain, attributes, capacity, fence } = node;
    let mut keys: Keys = failure_domain.iter().map(|domain| key("failure_domain", quoted(domain))).collect();
    keys.extend(attributes.iter().map(|(name, value)| entry("attributes", name, quoted(value))));
    keys.extend(capacity.iter().map(|(name, amount)| entry("capacity", name, amount.to_string())));
    keys.extend(list("fence", fence));
    keys
}

pub(super) fn group_keys(group: &GroupSpec) -> Keys {
    let mut keys: Keys = Vec::new();
    keys.extend(group.description.iter().map(|text| key("description", quoted(text))));
    keys.extend(list("preferred_owners", &group.preferred_owners));
    keys.extend(list("possible_owners", &group.possible_owners));
    keys.extend(list("anti_affinity", &group.anti_affinity));
    keys.push(key("failback", quoted(&group.failback)));
    keys.extend(group.policy.failback_delay_ms.map(|ms| key("failback_delay", quoted(&ConfigDuration(ms)))));
    keys.extend(group.policy.renamed_from.iter().map(|name| key("renamed_from", quoted(name))));
    let drill = Some(&group.policy.drill).filter(|drill| **drill != model::desired::DrillPolicy::Start);
    keys.extend(drill.map(|drill| key("drill", drill.to_string())));
    policy_keys(&group.policy, &mut keys);
    keys.extend(
        (1..).zip(&group.policy.hooks).map(|(number, hook)| (format!("hook {number}"), hook_value(hook))),
    );
    keys
}

fn policy_keys(policy: &GroupPolicy, keys: &mut Keys) {
    let GroupPolicy {
        priority,
        stickiness,
        scores,
        rules,
        runs_with,
        never_with,
        near,
        apart_by,
        start_after,
        prefer_after,
        uses,
        unmanaged,
        restarts,
        failovers,
        found_twice,
        clones,
        // Listed by `group_keys`.
        failback_delay_ms: _,
        hooks: _,
        drill: _,
        renamed_from: _,
    } = policy;
    keys.extend((*priority != 0).then(|| key("priority", priority.to_string())));
    keys.extend((*stickiness != 0).then(|| key("stickiness", stickiness.to_string())));
    keys.extend(scores.iter().map(|(node, score)| entry("scores", node, score.to_string())));
    keys.extend(list("runs_with", runs_with));
    keys.extend(list("never_with", never_with));
    keys.extend(near.iter().map(|(target, score)| entry("near", target, score.to_string())));
    keys.extend(
        (*apart_by == SeparationScope::FailureDomain).then(|| key("apart_by", quoted(&"failure_domain"))),
    );
    keys.extend(choices("start_after", start_after));
    keys.extend(list("prefer_after", prefer_after));
    keys.extend(uses.iter().map(|(name, amount)| entry("uses", name, amount.to_string())));
    keys.extend(flag("unmanaged", *unmanaged));
    keys.extend(restarts.iter().map(|limit| key("restarts", quoted(limit))));
    keys.extend(failovers.iter().map(|limit| key("failovers", quoted(limit))));
    let found_twice = match found_twice {
        MultipleActivePolicy::ByResources => None,
        MultipleActivePolicy::StopAll => Some("stop_all"),
        MultipleActivePolicy::KeepOwner => Some("keep_owner"),
        MultipleActivePolicy::Block => Some("block"),
    };
    keys.extend(found_twice.map(|word| key("found_twice", quoted(&word))));
    keys.extend(clones.iter().flat_map(clone_keys));
    // Rules have no names. Their order is not significant, but users refer to them by position.
    keys.extend((1..).zip(rules).map(|(number, rule)| (format!("rule {number}"), rule_text(rule))));
}

fn clone_keys(clones: &Clones) -> Keys {
    let Clones { max, min, interleave, one_by_one, primaries, promote_stale } = clones;
    // Always list `min`, so that even an empty `[group.clones]` appears in the diff.
    let mut keys = vec![key("clones.min", min.to_string())];
    keys.extend(max.iter().map(|max| key("clones.max", max.to_string())));
    keys.extend((*primaries != 0).then(|| key("clones.primaries", primaries.to_string())));
    keys.extend(flag("clones.interleave", *interleave));
    keys.extend(flag("clones.one_by_one", *one_by_one));
    keys.extend(flag("clones.promote_stale", *promote_stale));
    keys
}

/// Formats a rule as an inline table.
fn rule_text(rule: &Rule) -> String {
    let Rule { node, when, primary, then } = rule;
    let mut parts: Vec<String> = Vec::new();
    if !node.is_empty() {
        let condition =
            node.iter().map(|(name, condition)| format!("{} = {}", key_text(name), quoted(condition)));
        let condition: Vec<String> = condition.collect();
        parts.push(format!("node = {{ {} }}", condition.join(", ")));
    }
    parts.extend(when.hours.map(|(first, until)| format!("hours = \"{first:02}-{until:02}\"")));
    if !when.days.is_empty() {
        let days: Vec<&str> = when.days.iter().map(|day| day.as_str()).collect();
        parts.push(format!("days = {days:?}"));
    }
    parts.extend(when.from.map(|date| format!("from = \"{date}\"")));
    parts.extend(when.until.map(|date| format!("until = \"{date}\"")));
    parts.extend(primary.then(|| "primary = true".to_owned()));
    parts.push(match then {
        Effect::Score(score) => format!("then = {score}"),
        Effect::Never => "then = \"never\"".to_owned(),
        Effect::Only => "then = \"only\"".to_owned(),
    });
    format!("{{ {} }}", parts.join(", "))
}

pub(super) fn resource_keys(resource: &ResourceSpec) -> Keys {
    let mut keys = vec![key("type", quoted(&resource.kind))];
    keys.extend(choices("depends_on", &resource.depends_on));
    if !resource.policy.default_exclusive {
        keys.push(key("exclusive", quoted(&resource.exclusive.as_str())));
    }
    resource_policy_keys(&resource.policy, &mut keys);
    let prefix = if types::resource_type(resource.kind.as_str()).is_some() { "" } else { "parameters." };
    keys.extend(
        resource.parameters.iter().map(|(name, value)| key(&format!("{prefix}{name}"), value.to_string())),
    );
    keys
}

fn resource_policy_keys(policy: &ResourcePolicy, keys: &mut Keys) {
    let ResourcePolicy {
        on_fail,
        optional,
        restarts,
        unmanaged,
        unordered,
        // Shown with `exclusive`.
        default_exclusive: _,
        live_migration,
        looks_alive_ms,
        is_alive_ms,
        check_within_ms,
        instance_name,
        online_within_ms,
        offline_within_ms,
        renamed_from,
    } = policy;
    keys.extend(renamed_from.iter().map(|name| key("renamed_from", quoted(name))));
    keys.extend((*on_fail != OnFail::default()).then(|| key("on_fail", quoted(&on_fail.as_str()))));
    keys.extend(flag("optional", *optional));
    keys.extend(restarts.iter().map(|limit| key("restarts", quoted(limit))));
    keys.extend(flag("unmanaged", *unmanaged));
    keys.extend(unordered.then(|| key("depends_on", "[]".to_owned())));
    keys.extend(flag("live_migration", *live_migration));
    keys.extend(instance_name.iter().map(|name| key("instance_name", quoted(name))));
    let times = [
        ("looks_alive", looks_alive_ms),
        ("is_alive", is_alive_ms),
        ("online_within", online_within_ms),
        ("offline_within", offline_within_ms),
        ("check_within", check_within_ms),
    ];
    keys.extend(
        times.into_iter().filter_map(|(name, ms)| ms.map(|ms| key(name, quoted(&ConfigDuration(ms))))),
    );
}

fn key(name: &str, value: String) -> (String, String) {
    (name.to_owned(), value)
}

fn entry(table: &str, name: &impl Display, value: String) -> (String, String) {
    (format!("{table}.{}", key_text(&name.to_string())), value)
}

/// Formats a TOML key, with quotes if needed: `db` or `"db:primary"`.
fn key_text(name: &str) -> String {
    let bare = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'));
    if bare { name.to_owned() } else { quoted(&name) }
}

fn flag(name: &str, set: bool) -> Option<(String, String)> {
    set.then(|| key(name, "true".to_owned()))
}

fn list<T: Display>(name: &str, items: &[T]) -> Option<(String, String)> {
    (!items.is_empty()).then(|| key(name, quoted_list(items)))
}

fn choices<T: Display>(name: &str, entries: &[AnyOf<T>]) -> Option<(String, String)> {
    let formatted: Vec<String> = entries
        .iter()
        .map(|entry| match entry {
            AnyOf::One(item) => quoted(item),
            AnyOf::Any(any) => quoted_list(any),
        })
        .collect();
    (!formatted.is_empty()).then(|| key(name, bracketed(&formatted)))
}

fn quoted_list<T: Display>(items: &[T]) -> String {
    bracketed(&items.iter().map(quoted).collect::<Vec<_>>())
}

fn bracketed(items: &[String]) -> String {
    format!("[{}]", items.join(", "))
}

fn quoted(value: &impl Display) -> String {
    format!("{:?}", value.to_string())
}
