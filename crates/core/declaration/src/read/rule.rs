//! Reads the `[[group.rule]]` sections.

use super::hours::{hours, hours_meant};
use super::section::checked;
use super::values::{Word, own_text};
use super::{Section, keys};
use crate::findings::Findings;
use crate::invisible::visible;
use crate::nearest::nearest;
use crate::place::{At, quoted};
use crate::types::list_of;
use crate::value::{Node, kind_of, whole_number};
use model::desired::{Condition, Date, Day, Effect, Rule, SCORE_MAX, When};
use std::collections::{BTreeMap, BTreeSet};
use toml::de::DeValue;

/// The maximum number of rules per group. Each rule is evaluated for every node whenever the group is placed,
/// and more rules than this are unmanageable.
const RULES_MAX: usize = 100;

/// A rule, with the spans of the attribute names that it tests.
pub(crate) struct PlacedRule {
    pub(crate) at: At<Rule>,
    /// The name of the rule in messages.
    pub(crate) what: String,
    pub(crate) attributes: Vec<At<String>>,
}

/// Reads the rules of a group, skipping invalid ones.
pub(super) fn rules(group: &Section<'_>, findings: &mut Findings<'_>) -> Vec<PlacedRule> {
    let tables = group.tables("rule", "group.rule", findings);
    if let Some((_, span)) = tables.get(RULES_MAX) {
        let message = format!("{} has too many rules; the maximum is {RULES_MAX}", group.what);
        findings.error(span, message);
        return Vec::new();
    }
    let mut rules = Vec::new();
    for (number, (table, span)) in (1..).zip(tables) {
        let section = Section::new(table, span, format!("rule {number} of {}", group.what));
        rules.extend(rule(&section, findings));
    }
    rules
}

/// Reads one rule. Returns `None` after any error, because a partial rule would have a different meaning.
fn rule(section: &Section<'_>, findings: &mut Findings<'_>) -> Option<PlacedRule> {
    let errors_before = findings.error_count();
    section.only_keys(&keys::RULE, findings);
    let conditions = conditions(section, findings);
    let when = when(section, findings);
    let primary = section.flag("primary", findings).is_some_and(|at| at.value);
    let then = effect(section, findings);
    let attributes = conditions.iter().map(|(name, _)| name.clone()).collect();
    let node: BTreeMap<_, _> = conditions.into_iter().map(|(name, condition)| (name.value, condition)).collect();
    let rule = Rule { node, when, primary, then: then? };
    (findings.error_count() == errors_before).then(|| PlacedRule {
        at: At { value: rule, span: section.span.clone() },
        what: section.what.clone(),
        attributes,
    })
}

fn conditions(section: &Section<'_>, findings: &mut Findings<'_>) -> Vec<(At<String>, Condition)> {
    let example = "{ rack = \"a\", memory = \">= 64\" }";
    let Some(table) = section.small_table("node", example, findings) else { return Vec::new() };
    let mut conditions = Vec::new();
    for (name, value) in table.entries() {
        let label = format!("the condition on `{}` in {}", quoted(name.value), section.what);
        let condition = own_text(value, &label, findings).and_then(|text| match text.value.parse::<Condition>() {
            Ok(condition) => Some(condition),
            Err(error) => {
                findings.error(&text.span, error.to_string());
                None
            }
        });
        let name = checked::<Word>(&name, findings);
        conditions.extend(name.zip(condition).map(|(name, condition)| {
            let name = At { value: name.value.0, span: name.span };
            (name, condition)
        }));
    }
    conditions
}

fn when(section: &Section<'_>, findings: &mut Findings<'_>) -> When {
    let hours = section.text_that("hours", |text| hours(text).is_some(), findings).and_then(|text| {
        let read = hours(text.value);
        if read.is_none() {
            let message = format!(
                "`hours` of {} cannot be `{}`; expected two different hours of the day such as \"22-04\"",
                section.what,
                quoted(text.value)
            );
            findings.error_with(&text.span, message, hours_meant(text.value));
        }
        read
    });
    let days = days(section, findings);
    let from: Option<At<Date>> = section.parsed("from", findings);
    let until: Option<At<Date>> = section.parsed("until", findings);
    if let (Some(from), Some(until)) = (&from, &until)
        && from.value > until.value
    {
        let message =
            format!("{} ends before it begins: until {}, from {}", section.what, until.value, from.value);
        findings.error(&until.span, message);
    }
    When { hours, days, from: from.map(|at| at.value), until: until.map(|at| at.value) }
}

fn days(section: &Section<'_>, findings: &mut Findings<'_>) -> Vec<Day> {
    let expected = "a list of days, such as [\"sat\", \"sun\"]";
    let words = Day::ALL.map(Day::as_str);
    let mut days = Vec::new();
    let mut seen = BTreeSet::new();
    for item in section.list("days", expected, days_in, findings).unwrap_or_default() {
        let Some(text) = section.text_in("days", item, expected, |_| false, &mut seen, findings) else {
            continue;
        };
        match Day::ALL.into_iter().find(|day| day.as_str() == text.value) {
            Some(day) => days.push(day),
            None => {
                let message = format!(
                    "`days` of {} cannot contain `{}`; expected any of: \"{}\"",
                    section.what,
                    quoted(text.value),
                    words.join("\", \"")
                );
                let suggestion = day_meant(text.value).map(|day| day.as_str().to_owned());
                findings.error_with(&text.span, message, suggestion);
            }
        }
    }
    days
}

/// Converts a string of days such as `Sat, Sun` to a TOML list, for use as a suggestion.
fn days_in(text: &str) -> Option<String> {
    let names = text.split([',', ' ']).filter(|name| !name.is_empty());
    let days = names.map(day_meant).collect::<Option<Vec<_>>>()?;
    list_of(days.into_iter().map(Day::as_str))
}

/// Recognizes a full or abbreviated English day name, such as `Sat` or `saturday`.
fn day_meant(text: &str) -> Option<Day> {
    let name = visible(text).to_lowercase();
    let full = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
    let is_start = |full: &str| name.len() >= 3 && full.starts_with(name.trim_end_matches('.'));
    Day::ALL.into_iter().zip(full).find(|(_, full)| is_start(full)).map(|(day, _)| day)
}

fn effect(section: &Section<'_>, findings: &mut Findings<'_>) -> Option<Effect> {
    let expected = format!("a score from -{SCORE_MAX} to {SCORE_MAX}, \"never\" or \"only\"");
    let Some(value) = section.get("then") else {
        findings.error(&section.span, format!("{} is missing `then`: expected {expected}", section.what));
        return None;
    };
    let read = match value.get_ref() {
        DeValue::String(text) if text == "never" => Some(Effect::Never),
        DeValue::String(text) if text == "only" => Some(Effect::Only),
        DeValue::Integer(number) => whole_number(number)
            .and_then(|number| i32::try_from(number).ok())
            .filter(|score| score.unsigned_abs() <= SCORE_MAX.unsigned_abs())
            .map(Effect::Score),
        _ => None,
    };
    if read.is_none() {
        let message = format!("`then` of {} must be {expected}, not {}", section.what, shown(value));
        findings.error_with(&value.span(), message, effect_meant(value));
    }
    read
}

fn shown(value: &Node<'_>) -> String {
    match value.get_ref() {
        DeValue::String(text) => format!("`{}`", quoted(text)),
        DeValue::Integer(number) => quoted(&number.to_string()),
        other => kind_of(other).to_owned(),
    }
}

fn effect_meant(value: &Node<'_>) -> Option<String> {
    let text = value.get_ref().as_str()?;
    let bare = text.parse::<i32>().ok().map(|score| score.to_string());
    bare.or_else(|| nearest(text, ["never", "only"]).map(|word| format!("\"{word}\"")))
}
