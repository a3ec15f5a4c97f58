//! Reads the `[[group.rule]]` sections.

use super::Section;
use super::hours::{parse_hours, suggest_hours};
use super::section::parse_or_report;
use super::values::{CustomName, read_custom_value};
use crate::findings::Findings;
use crate::invisible::strip_invisible;
use crate::keys::RULE;
use crate::nearest::nearest;
use crate::place::{Located, excerpt};
use crate::types::format_list;
use crate::value::{TomlValue, describe_type, to_i64};
use model::desired::{Condition, Date, Day, Effect, Rule, SCORE_MAX, TimeWindow};
use std::collections::{BTreeMap, BTreeSet};
use toml::de::DeValue;

/// The maximum number of rules per group. Each rule is evaluated for every node whenever the group is placed,
/// and more rules than this are unmanageable.
const RULES_MAX: usize = 100;

/// A rule, with the spans of the attribute names that it tests.
pub(crate) struct LocatedRule {
    pub(crate) at: Located<Rule>,
    /// The name of the rule in messages.
    pub(crate) label: String,
    pub(crate) attributes: Vec<Located<String>>,
}

/// Reads the rules of a group, skipping invalid ones.
pub(super) fn read_rules(group: &Section<'_>, findings: &mut Findings<'_>) -> Vec<LocatedRule> {
    let tables = group.tables("rule", "group.rule", findings);
    if let Some((_, span)) = tables.get(RULES_MAX) {
        let message = format!("{} has too many rules; the maximum is {RULES_MAX}", group.label);
        findings.error(span, message);
        return Vec::new();
    }
    let mut rules = Vec::new();
    for (number, (table, span)) in (1..).zip(tables) {
        let section = Section::new(table, span, format!("rule {number} of {}", group.label));
        rules.extend(read_rule(&section, findings));
    }
    rules
}

/// Reads one rule. Returns `None` after any error, because a partial rule would have a different meaning.
fn read_rule(section: &Section<'_>, findings: &mut Findings<'_>) -> Option<LocatedRule> {
    let errors_before = findings.error_count();
    section.check_keys(&RULE.key_names(), findings);
    let conditions = read_conditions(section, findings);
    let when = read_schedule(section, findings);
    let primary = section.flag("primary", findings).is_some_and(|at| at.value);
    let then = read_effect(section, findings);
    let attributes = conditions.iter().map(|(name, _)| name.clone()).collect();
    let node: BTreeMap<_, _> =
        conditions.into_iter().map(|(name, condition)| (name.value, condition)).collect();
    let rule = Rule { node, when, primary, then: then? };
    (findings.error_count() == errors_before).then(|| LocatedRule {
        at: Located { value: rule, span: section.span.clone() },
        label: section.label.clone(),
        attributes,
    })
}

fn read_conditions(section: &Section<'_>, findings: &mut Findings<'_>) -> Vec<(Located<String>, Condition)> {
    let example = "{ rack = \"a\", memory = \">= 64\" }";
    let Some(table) = section.free_form_table("node", example, findings) else { return Vec::new() };
    let mut conditions = Vec::new();
    for (name, value) in table.entries() {
        let label = format!("the condition on `{}` in {}", excerpt(name.value), section.label);
        let condition = read_custom_value(value, &label, findings).and_then(|text| {
            match text.value.parse::<Condition>() {
                Ok(condition) => Some(condition),
                Err(error) => {
                    findings.error(&text.span, error.to_string());
                    None
                }
            }
        });
        let name = read_attribute_name(&name, findings);
        conditions.extend(name.zip(condition).map(|(name, condition)| {
            let name = Located { value: name.value.0, span: name.span };
            (name, condition)
        }));
    }
    conditions
}

/// Reads the name of a tested attribute. The names of the attributes that health agents set begin with `#health`.
fn read_attribute_name(name: &Located<&str>, findings: &mut Findings<'_>) -> Option<Located<CustomName>> {
    if name.value.starts_with("#health") && name.value[1..].parse::<CustomName>().is_ok() {
        return Some(Located { value: CustomName(name.value.to_owned()), span: name.span.clone() });
    }
    parse_or_report(name, findings)
}

fn read_schedule(section: &Section<'_>, findings: &mut Findings<'_>) -> TimeWindow {
    let hours =
        section.text_with_hint("hours", |text| parse_hours(text).is_some(), findings).and_then(|text| {
            let read = parse_hours(text.value);
            if read.is_none() {
                let message = format!(
                    "`hours` of {} cannot be `{}`; expected two different hours of the day such as \"22-04\"",
                    section.label,
                    excerpt(text.value)
                );
                findings.error_with(&text.span, message, suggest_hours(text.value));
            }
            read
        });
    let days = read_days(section, findings);
    let from: Option<Located<Date>> = section.parsed("from", findings);
    let until: Option<Located<Date>> = section.parsed("until", findings);
    if let (Some(from), Some(until)) = (&from, &until)
        && from.value > until.value
    {
        let message =
            format!("{} ends before it begins: until {}, from {}", section.label, until.value, from.value);
        findings.error(&until.span, message);
    }
    TimeWindow { hours, days, from: from.map(|at| at.value), until: until.map(|at| at.value) }
}

fn read_days(section: &Section<'_>, findings: &mut Findings<'_>) -> Vec<Day> {
    let expected = "a list of days, such as [\"sat\", \"sun\"]";
    let words = Day::ALL.map(Day::as_str);
    let mut days = Vec::new();
    let mut seen = BTreeSet::new();
    for item in section.list("days", expected, suggest_days, findings).unwrap_or_default() {
        let Some(text) = section.item_text("days", item, expected, |_| false, &mut seen, findings) else {
            continue;
        };
        match Day::ALL.into_iter().find(|day| day.as_str() == text.value) {
            Some(day) => days.push(day),
            None => {
                let message = format!(
                    "`days` of {} cannot contain `{}`; expected any of: \"{}\"",
                    section.label,
                    excerpt(text.value),
                    words.join("\", \"")
                );
                let suggestion = suggest_day(text.value).map(|day| day.as_str().to_owned());
                findings.error_with(&text.span, message, suggestion);
            }
        }
    }
    days
}

/// Converts a string of days such as `Sat, Sun` to a TOML list, for use as a suggestion.
fn suggest_days(text: &str) -> Option<String> {
    let names = text.split([',', ' ']).filter(|name| !name.is_empty());
    let days = names.map(suggest_day).collect::<Option<Vec<_>>>()?;
    format_list(days.into_iter().map(Day::as_str))
}

/// Recognizes a full or abbreviated English day name, such as `Sat` or `saturday`.
fn suggest_day(text: &str) -> Option<Day> {
    let name = strip_invisible(text).to_lowercase();
    let full = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
    let is_start = |full: &str| name.len() >= 3 && full.starts_with(name.trim_end_matches('.'));
    Day::ALL.into_iter().zip(full).find(|(_, full)| is_start(full)).map(|(day, _)| day)
}

fn read_effect(section: &Section<'_>, findings: &mut Findings<'_>) -> Option<Effect> {
    let expected = format!("a score from -{SCORE_MAX} to {SCORE_MAX}, \"never\" or \"only\"");
    let Some(value) = section.get("then") else {
        findings.error(&section.span, format!("{} is missing `then`: expected {expected}", section.label));
        return None;
    };
    let read = match value.get_ref() {
        DeValue::String(text) if text == "never" => Some(Effect::Never),
        DeValue::String(text) if text == "only" => Some(Effect::Only),
        DeValue::Integer(number) => to_i64(number)
            .and_then(|number| i32::try_from(number).ok())
            .filter(|score| score.unsigned_abs() <= SCORE_MAX.unsigned_abs())
            .map(Effect::Score),
        _ => None,
    };
    if read.is_none() {
        let message =
            format!("`then` of {} must be {expected}, not {}", section.label, describe_value(value));
        findings.error_with(&value.span(), message, suggest_effect(value));
    }
    read
}

fn describe_value(value: &TomlValue<'_>) -> String {
    match value.get_ref() {
        DeValue::String(text) => format!("`{}`", excerpt(text)),
        DeValue::Integer(number) => excerpt(&number.to_string()),
        other => describe_type(other).to_owned(),
    }
}

fn suggest_effect(value: &TomlValue<'_>) -> Option<String> {
    let text = value.get_ref().as_str()?;
    let bare = text.parse::<i32>().ok().map(|score| score.to_string());
    bare.or_else(|| nearest(text, ["never", "only"]).map(|word| format!("\"{word}\"")))
}
