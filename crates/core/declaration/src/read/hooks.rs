//! Reads the `[[notify]]` and `[[check]]` sections.

use super::group::values;
use super::{LocatedGroup, Section, webhook};
use crate::findings::Findings;
use crate::keys::{CHECK, EVENT_ID, LEVELS, NOTIFY};
use crate::place::Located;
use crate::types::Kind;
use crate::types::ReadValue as _;
use model::desired::{BuiltinCheck, Channel, CheckSpec, NotifySpec, Value, WebhookFormat};
use model::{GroupName, HookName};
use std::collections::BTreeSet;

/// The maximum number of sections of each kind. Each one runs a process on every node.
pub(super) const HOOKS_MAX: usize = 64;

/// The ID of the event that reports a group's new owner.
const GROUP_OWNED_EVENT: u32 = 20_901;

/// The keys of a check of which exactly one is required.
const CHECK_KINDS: [&str; 3] = ["command", "interface", "process"];

const CHANNELS: [&str; 3] = ["command", "mail", "webhook"];

/// Returns the sections of one kind that have a valid name, and reports unknown keys and duplicate names.
fn named_sections<'a>(
    root: &Section<'a>,
    kind: &str,
    keys: &[&str],
    findings: &mut Findings<'_>,
) -> Vec<(HookName, Section<'a>)> {
    let (mut names, mut sections) = (BTreeSet::new(), Vec::new());
    for (table, span) in root.tables(kind, kind, findings) {
        let section = Section::named(table, span, kind);
        section.check_keys(keys, findings);
        let Some(name) = section.required::<HookName>("name", "a name, such as name = \"web\"", findings)
        else {
            continue;
        };
        if !names.insert(name.value.clone()) {
            findings.error(&name.span, format!("duplicate {kind} `{}`", name.value));
        } else if names.len() > HOOKS_MAX {
            findings.error(&name.span, format!("too many `[[{kind}]]` sections; the maximum is {HOOKS_MAX}"));
        }
        sections.push((name.value, section));
    }
    sections
}

fn read_value(section: &Section<'_>, key: &str, kind: Kind, findings: &mut Findings<'_>) -> Option<Value> {
    let report = |error: crate::types::ValueError| {
        let message = format!("`{key}` of {} must be {kind}", section.label);
        findings.error_with(&error.span, message, error.suggestion);
    };
    kind.read(section.get(key)?).map_err(report).ok()
}

pub(crate) fn read_list(
    section: &Section<'_>,
    key: &str,
    kind: Kind,
    findings: &mut Findings<'_>,
) -> Option<Vec<String>> {
    let Value::List(items) = read_value(section, key, kind, findings)? else { return None };
    Some(items)
}

pub(crate) fn read_text(
    section: &Section<'_>,
    key: &str,
    kind: Kind,
    findings: &mut Findings<'_>,
) -> Option<String> {
    let Value::Text(text) = read_value(section, key, kind, findings)? else { return None };
    Some(text)
}

/// Reads the checks, and adds the nodes that they name to `mentions`.
pub(crate) fn checks(
    root: &Section<'_>,
    mentions: &mut Vec<Located<model::NodeName>>,
    findings: &mut Findings<'_>,
) -> Vec<CheckSpec> {
    let sections = named_sections(root, "check", &CHECK.key_names(), findings);
    let check = |(name, section): (HookName, Section<'_>)| {
        let builtin = read_builtin_check(&section, findings);
        let interval_ms = if builtin.is_some() { 1_000 } else { 5_000 };
        let named: Vec<Located<model::NodeName>> = section.names("nodes", findings);
        let nodes = values(&named);
        mentions.extend(named);
        let mut check = CheckSpec {
            name,
            command: Vec::new(),
            builtin,
            user: None,
            nodes,
            interval_ms,
            timeout_ms: 10_000,
            fall: 1,
            rise: 1,
        };
        CHECK.read_fields(&section, &mut check, findings);
        check
    };
    sections.into_iter().map(check).collect()
}

/// Reads `interface` or `process`, and reports a check that does not have exactly one thing to test.
fn read_builtin_check(section: &Section<'_>, findings: &mut Findings<'_>) -> Option<BuiltinCheck> {
    if CHECK_KINDS.iter().filter(|key| section.get(key).is_some()).count() != 1 {
        let message =
            format!("{} requires exactly one of `command`, `interface` and `process`", section.label);
        findings.error(&section.span, message);
    } else if let Some(user) = section.get("user").filter(|_| section.get("command").is_none()) {
        findings.error(&user.span(), format!("`user` of {} requires `command`", section.label));
    }
    let interface = read_text(section, "interface", Kind::Interface, findings).map(BuiltinCheck::Interface);
    interface.or(read_text(section, "process", Kind::Text, findings).map(BuiltinCheck::Process))
}

pub(crate) fn notify(
    root: &Section<'_>,
    groups: &[LocatedGroup],
    findings: &mut Findings<'_>,
) -> Vec<NotifySpec> {
    let sections = named_sections(root, "notify", &NOTIFY.key_names(), findings);
    let known = || groups.iter().filter_map(|group| Some(group.name.as_ref()?.value.as_str()));
    let group_names: BTreeSet<&str> = known().collect();
    let recipient = |(name, section): (HookName, Section<'_>)| {
        let levels = LEVELS.map(|word| (word, word));
        let channel = read_channel(&section, findings);
        let is_pager = matches!(&channel, Some(Channel::ExtendedWebhook(webhook))
            if matches!(webhook.format, WebhookFormat::Alertmanager | WebhookFormat::Pagerduty));
        let (level, events) =
            match (section.one_of("level", &levels, findings), read_event_ids(&section, findings)) {
                // A planned move must not page anyone.
                (None, None) if is_pager => (Some("warning"), Vec::new()),
                (None, None) => (Some("warning"), vec![GROUP_OWNED_EVENT]),
                (level, events) => (level, events.unwrap_or_default()),
            };
        let named: Vec<Located<GroupName>> = section.names("groups", findings);
        for name in named.iter().filter(|name| !group_names.contains(name.value.as_str())) {
            let message = format!(
                "`groups` of {} refers to `{}`, but there is no such group in the file",
                section.label, name.value
            );
            findings.error_near(&name.span, message, name.value.as_str(), known());
        }
        let groups = named.into_iter().map(|name| name.value).collect();
        Some(NotifySpec { name, channel: channel?, level: level.map(str::to_owned), events, groups })
    };
    sections.into_iter().filter_map(recipient).collect()
}

fn read_event_ids(section: &Section<'_>, findings: &mut Findings<'_>) -> Option<Vec<u32>> {
    let value = section.get("events")?;
    let number = |item| match EVENT_ID.read(item) {
        Ok(Value::Number(number)) => u32::try_from(number).ok(),
        _ => None,
    };
    let numbers: Option<Vec<u32>> =
        value.get_ref().as_array().and_then(|items| items.iter().map(number).collect());
    if numbers.is_none() {
        findings.error(
            &value.span(),
            format!("`events` of {} must be a list of event numbers, such as [1135, 1205]", section.label),
        );
    }
    numbers
}

fn read_channel(section: &Section<'_>, findings: &mut Findings<'_>) -> Option<Channel> {
    let given: Vec<_> =
        CHANNELS.into_iter().filter_map(|key| Some((key, section.get(key)?.span()))).collect();
    let [(key, span)] = given.as_slice() else {
        findings.error(
            &section.span,
            format!("{} requires exactly one of `command`, `mail` and `webhook`", section.label),
        );
        return None;
    };
    if *key == "webhook" {
        return webhook::read_webhook(section, findings);
    }
    webhook::reject_webhook_keys(section, findings);
    if *key == "command" {
        return read_list(section, key, Kind::Command, findings).map(Channel::Command);
    }
    let is_plain =
        |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic() && !"\"\\<>".contains(c));
    let addresses = read_list(section, key, Kind::Texts, findings)?;
    if !addresses.is_empty()
        && addresses.iter().all(|address| is_plain(address) && !address.starts_with(['-', '|', '/']))
    {
        return Some(Channel::Mail(addresses));
    }
    let expected = "a list of plain email addresses, such as [\"ops@example.org\"]";
    findings.error(span, format!("`{key}` of {} must be {expected}", section.label));
    None
}
