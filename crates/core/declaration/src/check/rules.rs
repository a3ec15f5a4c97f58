//! Reports rules that have no effect or contradict each other, and preferences for nodes that are not possible owners.

use crate::findings::Findings;
use crate::place::Located;
use crate::read::{LocatedGroup, LocatedNode, LocatedRule};
use model::NodeName;
use model::desired::{CheckSpec, Condition, Effect, Rule, TimeWindow};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn check(
    groups: &[LocatedGroup],
    nodes: &[LocatedNode],
    checks: &[CheckSpec],
    findings: &mut Findings<'_>,
) {
    let of_nodes = nodes.iter().flat_map(|node| node.spec.attributes.keys().map(String::as_str));
    let check_names: BTreeSet<&str> = checks.iter().map(|check| check.name.as_str()).collect();
    let attributes: BTreeSet<&str> = of_nodes.chain(check_names.iter().copied()).collect();
    let capacities: BTreeSet<&str> =
        nodes.iter().flat_map(|node| node.spec.capacity.keys().map(String::as_str)).collect();
    let mut resources = groups.iter().flat_map(|group| &group.resources);
    let set_by_agents =
        resources.any(|resource| resource.spec.as_ref().is_some_and(|spec| spec.kind.is_agent()));
    for group in groups {
        check_owner_preferences(group, findings);
        for rule in &group.policy.rules {
            check_rule_has_effect(rule, group, findings);
            check_tested_results(rule, &check_names, findings);
            let unknown = rule.attributes.iter().filter(|name| !attributes.contains(name.value.as_str()));
            // Agents can set attributes at run time. If there are agents, warn only about likely typos.
            let is_suspicious =
                |name: &&Located<String>| !set_by_agents || resembles_attribute(&name.value, &attributes);
            for name in unknown.filter(is_suspicious) {
                let message =
                    format!("{} tests attribute `{}`, which no `[[node]]` defines", rule.label, name.value);
                findings.warning_near(&name.span, message, &name.value, attributes.iter().copied());
            }
        }
        for (name, _) in &group.policy.uses {
            if !capacities.contains(name.value.0.as_str()) {
                let message = format!(
                    "{} uses `{}`, but no `[[node]]` defines a capacity for it, so it is unlimited",
                    group.label(),
                    name.value.0
                );
                findings.warning_near(&name.span, message, &name.value.0, capacities.iter().copied());
            }
        }
        check_contradictions(&group.policy.rules, group, findings);
    }
}

/// Warns about conditions that compare a check with a value that it never has.
fn check_tested_results(rule: &LocatedRule, checks: &BTreeSet<&str>, findings: &mut Findings<'_>) {
    const RESULTS: [&str; 2] = [CheckSpec::OK, CheckSpec::FAILED];
    for name in rule.attributes.iter().filter(|name| checks.contains(name.value.as_str())) {
        match rule.at.value.node.get(&name.value) {
            None | Some(Condition::Set | Condition::NotSet) => {}
            Some(Condition::Is(value) | Condition::IsNot(value)) if RESULTS.contains(&value.as_str()) => {}
            Some(_) => {
                let message = format!(
                    "{} does not depend on the result of check `{}`, which is always `ok` or `failed`; test one of \
                     these values",
                    rule.label, name.value
                );
                findings.warning(&name.span, message);
            }
        }
    }
}

/// Returns whether `name` is within two edits of a known attribute.
fn resembles_attribute(name: &str, attributes: &BTreeSet<&str>) -> bool {
    attributes.iter().any(|known| strsim::osa_distance(known, name) <= 2)
}

/// Warns about preferences and scores for nodes that are not possible owners of the group.
fn check_owner_preferences(group: &LocatedGroup, findings: &mut Findings<'_>) {
    if group.possible.is_empty() {
        return;
    }
    let possible: BTreeSet<&NodeName> = group.possible.iter().map(|possible| &possible.value).collect();
    let preferred = group.preferred.iter().map(|at| (at, "is a preferred owner of"));
    let scored = group.policy.scores.iter().map(|at| (at, "has a score for"));
    for (Located { value, span }, relation) in preferred.chain(scored) {
        if !possible.contains(value) {
            let message = format!(
                "`{value}` {relation} {} but is not one of its possible owners, so the group never runs there",
                group.label()
            );
            findings.warning(span, message);
        }
    }
}

fn check_rule_has_effect(rule: &LocatedRule, group: &LocatedGroup, findings: &mut Findings<'_>) {
    let Rule { node, when, primary, then } = &rule.at.value;
    let always = *when == TimeWindow::default();
    let (label, span) = (&rule.label, &rule.at.span);
    match then {
        Effect::Score(0) => findings.warning(span, format!("{label} has no effect: its score is 0")),
        Effect::Score(_) if node.is_empty() => {
            let message = format!("{label} has no effect: it changes the score of every node equally");
            findings.warning(span, message);
        }
        Effect::Only if node.is_empty() && always => {
            findings.warning(span, format!("{label} has no effect: it matches every node at all times"));
        }
        Effect::Never if node.is_empty() && always => {
            let role_prefix = if *primary { "the primary of " } else { "" };
            let message = format!(
                "{label} excludes every node at all times, so {role_prefix}{} can never run",
                group.label()
            );
            findings.error(span, message);
        }
        Effect::Score(_) | Effect::Only | Effect::Never => {}
    }
}

/// Reports pairs of rules that apply at the same times and that no node can satisfy together.
fn check_contradictions(rules: &[LocatedRule], group: &LocatedGroup, findings: &mut Findings<'_>) {
    for (index, rule) in rules.iter().enumerate() {
        let mut earlier = (1..).zip(&rules[..index]);
        let opposite =
            earlier.find_map(|(number, other)| Some((number, other, find_contradiction(rule, other)?)));
        if let Some((number, other, why)) = opposite {
            let line = findings.line(&other.at.span);
            let message = format!(
                "{} and rule {number} (line {line}) exclude every node for {}: {why}",
                rule.label,
                group.label()
            );
            findings.error(&rule.at.span, message);
        }
    }
}

fn find_contradiction(this: &LocatedRule, other: &LocatedRule) -> Option<String> {
    let (this, other) = (&this.at.value, &other.at.value);
    if this.when != other.when || this.primary != other.primary {
        return None;
    }
    match (this.then, other.then) {
        (Effect::Only, Effect::Never) | (Effect::Never, Effect::Only) if this.node == other.node => {
            Some("one is \"only\" and the other is \"never\" for the same nodes".to_owned())
        }
        (Effect::Only, Effect::Only) => find_conflicting_values(&this.node, &other.node),
        _ => None,
    }
}

fn find_conflicting_values(
    this: &BTreeMap<String, Condition>,
    other: &BTreeMap<String, Condition>,
) -> Option<String> {
    this.iter().find_map(|(name, condition)| match (condition, other.get(name)?) {
        (Condition::Is(this), Condition::Is(other)) if this != other => {
            Some(format!("`{name}` cannot be both `{this}` and `{other}`"))
        }
        _ => None,
    })
}
