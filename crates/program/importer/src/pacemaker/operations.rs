//! The operations of a primitive: their timeouts, the interval of the monitor, and `on-fail`.
//!
//! Several operations share one key of a resource. Only the values that the key ends up with are marked as read, so the
//! report names the others.

use super::Translation;
use super::cib::{is_promoted, is_unpromoted, parse_flag};
use super::defaults::Subject;
use super::primitive::Primitive;
use crate::draft::Section;
use crate::words::{format_duration, parse_duration_ms, parse_timeout_ms};
use crate::xml::{Element, find_keyword};

/// Pacemaker's default timeout.
const DEFAULT_TIMEOUT_MS: u64 = 20_000;

/// The keys for timeouts, each with the operation that always runs, and the other operations that it covers.
const TIMEOUT_KEYS: [(&str, &str, &[&str]); 3] = [
    ("online_within", "start", &["promote", "migrate_to", "migrate_from"]),
    ("offline_within", "stop", &["demote"]),
    ("check_within", "monitor", &[]),
];

/// The values of `on-fail`. If the monitors differ, the earliest applies, so that failures are still recovered.
const FAILURE_ACTIONS: [&str; 7] = ["demote", "fence", "standby", "restart", "stop", "block", "ignore"];

/// A value, with the element and the attribute that it comes from.
#[derive(Clone, Copy)]
struct Setting<'c, T> {
    value: T,
    source: (&'c Element, &'static str),
}

/// Marks the settings that have the chosen value as read.
fn mark_chosen<'c, T: PartialEq>(settings: impl IntoIterator<Item = Setting<'c, T>>, chosen: &T) {
    for Setting { source: (element, name), .. } in
        settings.into_iter().filter(|setting| setting.value == *chosen)
    {
        element.mark_read(name);
    }
}

fn operation_name(operation: &Element) -> &str {
    operation.peek_text("name")
}

/// The interval of a recurring monitor.
fn monitor_interval(operation: &Element) -> Option<Setting<'_, u64>> {
    let value = operation.peek_as("interval", parse_duration_ms).filter(|ms| *ms > 0)?;
    (operation_name(operation) == "monitor").then_some(Setting { value, source: (operation, "interval") })
}

/// Pacemaker needs a separate monitor with its own interval for the primary. Marks the shortest monitor of each role as
/// read, and describes the result; `None` unless both roles have one.
fn describe_role_monitors(intervals: &[Setting<'_, u64>], shortest_ms: u64) -> Option<String> {
    let shortest_of = |has_role: fn(&str) -> bool| {
        let of_role = intervals.iter().filter(|interval| has_role(interval.source.0.peek_text("role")));
        of_role.min_by_key(|interval| interval.value)
    };
    let primary = shortest_of(is_promoted)?;
    let replica =
        shortest_of(|role| is_unpromoted(role) || role.is_empty() || role.eq_ignore_ascii_case("started"))?;
    for (operation, interval) in [primary.source, replica.source] {
        operation.mark_read(interval);
        operation.mark_read("role");
    }
    let [both, primary, replica] = [shortest_ms, primary.value, replica.value].map(format_duration);
    Some(format!(
        "both roles are checked every {both}, instead of {primary} for a primary and {replica} for a replica"
    ))
}

/// Marks the settings that only state how Steadfast treats the operation anyway.
fn mark_implied(operation: &Element) {
    let name = operation_name(operation);
    let usual_action = if name == "stop" { "fence" } else { "restart" };
    let implied = [
        ("interval", operation.peek_as("interval", parse_duration_ms) == Some(0)),
        ("role", operation.peek_text("role").eq_ignore_ascii_case("started")),
        ("enabled", true),
        ("on-fail", name != "monitor" && operation.peek("on-fail") == Some(usual_action)),
    ];
    implied.into_iter().filter(|(_, is_implied)| *is_implied).for_each(|(key, _)| operation.mark_read(key));
}

impl<'c> Translation<'c> {
    pub(super) fn add_operations(&mut self, primitive: &Primitive<'c>, section: &mut Section) {
        let operations = self.effective_operations(primitive);
        operations.iter().copied().for_each(mark_implied);
        for (key, main, others) in TIMEOUT_KEYS {
            if let Some(timeout_ms) = self.longest_timeout_ms(primitive, &operations, main, others) {
                section.set_text(key, &format_duration(timeout_ms));
            }
        }
        let intervals: Vec<_> = operations.iter().copied().filter_map(monitor_interval).collect();
        if let Some(shortest_ms) = intervals.iter().map(|interval| interval.value).min() {
            if let Some(text) = describe_role_monitors(&intervals, shortest_ms) {
                self.report.differs(&section.origin(), text);
            }
            mark_chosen(intervals, &shortest_ms);
            section.set_text("looks_alive", &format_duration(shortest_ms));
            if shortest_ms > 60_000 {
                section.set_text("is_alive", &format_duration(shortest_ms));
            }
        } else {
            self.report
                .differs(&section.origin(), "the resource was not monitored; it is now checked every 5 s");
        }
        let action = self.choose_failure_action(primitive, &operations);
        self.ignored_failures.extend((action == "ignore").then_some(primitive.id));
        self.set_on_fail(primitive, action, section);
    }

    /// The enabled operations for a running resource. One of the primitive replaces that of its template.
    fn effective_operations(&mut self, primitive: &Primitive<'c>) -> Vec<&'c Element> {
        let identity = |operation: &'c Element| {
            let role = operation.peek_text("role");
            (operation_name(operation), is_promoted(role), is_unpromoted(role))
        };
        let mut all: Vec<&'c Element> = Vec::new();
        for source in &primitive.sources {
            let replaced: std::collections::BTreeSet<_> = all.iter().copied().map(identity).collect();
            for set in source.children_named("operations") {
                let operations = self.cib.resolve_or_report(set, self.report).into_iter();
                let operations = operations.flat_map(|set| set.children_named("op"));
                all.extend(operations.filter(|operation| !replaced.contains(&identity(operation))));
            }
        }
        all.retain(|operation| {
            operation.peek_as("enabled", parse_flag) != Some(false)
                && !operation.peek_text("role").eq_ignore_ascii_case("stopped")
        });
        all
    }

    /// A setting of the operation `name`, or else its value in `op_defaults`. The primitive need not list the operation.
    fn find_setting<T>(
        &self,
        primitive: &Primitive<'c>,
        (name, operation): (&str, Option<&'c Element>),
        key: &'static str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<Setting<'c, T>> {
        let read = |source: (&'c Element, &'static str)| {
            Some(Setting { value: source.0.peek_as(source.1, &parse)?, source })
        };
        // Even an invalid value overrides `op_defaults`.
        if let Some(operation) = operation.filter(|operation| !operation.peek_text(key).is_empty()) {
            return read((operation, key));
        }
        let agent = primitive.sources.iter().copied().rfind(|source| source.peek("type").is_some());
        let interval = operation.and_then(|operation| operation.peek("interval")).unwrap_or("0");
        let defaults = self.defaults_for("op_defaults", Subject { agent, operation: Some((name, interval)) });
        read((*defaults.0.get(key)?, "value"))
    }

    /// The longest timeout of the operations; `None` if none of them has one.
    fn longest_timeout_ms(
        &self,
        primitive: &Primitive<'c>,
        operations: &[&'c Element],
        main: &str,
        others: &[&str],
    ) -> Option<u64> {
        let listed = operations.iter().map(|operation| (operation_name(operation), Some(*operation)));
        let mut covered: Vec<_> = listed.filter(|(name, _)| *name == main || others.contains(name)).collect();
        if covered.iter().all(|(name, _)| *name != main) {
            covered.push((main, None));
        }
        let find = |operation| self.find_setting(primitive, operation, "timeout", parse_timeout_ms);
        let timeouts: Vec<_> = covered.into_iter().map(find).collect();
        let all_ms =
            timeouts.iter().map(|timeout| timeout.map_or(DEFAULT_TIMEOUT_MS, |timeout| timeout.value));
        let longest_ms = all_ms.max().filter(|_| timeouts.iter().any(Option::is_some))?;
        mark_chosen(timeouts.into_iter().flatten(), &longest_ms);
        Some(longest_ms)
    }

    /// The `on-fail` of the recurring monitors. Without one, only a start can fail.
    fn choose_failure_action(
        &mut self,
        primitive: &Primitive<'c>,
        operations: &[&'c Element],
    ) -> &'static str {
        let find = |name, operation| {
            self.find_setting(primitive, (name, operation), "on-fail", |value| {
                find_keyword(value, &FAILURE_ACTIONS)
            })
        };
        let monitors = operations.iter().copied().filter(|operation| monitor_interval(operation).is_some());
        let mut actions: Vec<_> = monitors.map(|monitor| find("monitor", Some(monitor))).collect();
        if actions.is_empty() {
            let named = |name| operations.iter().copied().find(|operation| operation_name(operation) == name);
            let of_start =
                find("start", named("start")).filter(|action| ["stop", "block"].contains(&action.value));
            actions.push(of_start.or_else(|| find("monitor", named("monitor"))));
        }
        let values: Vec<_> =
            actions.iter().map(|action| action.map_or("restart", |action| action.value)).collect();
        let chosen = FAILURE_ACTIONS.into_iter().find(|action| values.contains(action)).unwrap_or("restart");
        mark_chosen(actions.into_iter().flatten(), &chosen);
        if values.iter().any(|value| *value != chosen) {
            let text = format!("the monitors differ in `on-fail`, so `{chosen}` applies to every failure");
            self.report.differs(&primitive.sources[0].origin(), text);
        }
        chosen
    }

    fn set_on_fail(&mut self, primitive: &Primitive<'c>, action: &str, section: &mut Section) {
        match action {
            // In a globally unique clone, Pacemaker stops only the failed instance. `"stop"` would stop all of them.
            "stop" if primitive.instance.is_none() && primitive.is_in_unique_clone() => {
                section.set_text("on_fail", "failover");
                self.report.differs(
                    &section.origin(),
                    "a failed instance is stopped, but it can be replaced on another node, and is retried later",
                );
            }
            "stop" if primitive.is_later_member() => {
                section.set_text("on_fail", action);
                self.report.differs(
                    &section.origin(),
                    "a failure stops the whole group, including the members before this resource",
                );
            }
            "ignore" | "block" | "stop" | "demote" => section.set_text("on_fail", action),
            "standby" => section.set_text("on_fail", "drain"),
            "fence" => {
                section.set_text("on_fail", "drain");
                self.report.differs(
                    &section.origin(),
                    "a failure drains the node, which is fenced only if the resource cannot be stopped",
                );
            }
            _ => {}
        }
    }
}
