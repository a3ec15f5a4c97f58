//! Reads the `[[group.hook]]` sections.

use super::Section;
use super::group::values;
use super::hooks::HOOKS_MAX;
use crate::findings::Findings;
use crate::keys::{HOOK, Keyword};
use crate::place::Located;
use crate::types::Kind;
use model::NodeName;
use model::desired::{GroupHook, HookState};

const DEFAULT_TIMEOUT_MS: u64 = 30_000;

/// Reads the hooks of a group, and returns them with the nodes that they name.
pub(super) fn read_hooks(
    group: &Section<'_>,
    findings: &mut Findings<'_>,
) -> (Vec<GroupHook>, Vec<Located<NodeName>>) {
    let (mut hooks, mut mentions) = (Vec::new(), Vec::new());
    for (number, (table, span)) in (1..).zip(group.tables("hook", "group.hook", findings)) {
        let section = Section::new(table, span, format!("hook {number} of {}", group.label));
        section.check_keys(&HOOK.key_names(), findings);
        if number == HOOKS_MAX + 1 {
            findings.error(
                &section.span,
                format!("{} has too many hooks; the maximum is {HOOKS_MAX}", group.label),
            );
        }
        if section.get("command").is_none() {
            findings.error(&section.span, format!("{} requires `command`: {}", section.label, Kind::Command));
        }
        let nodes: Vec<Located<NodeName>> = section.names("nodes", findings);
        let mut hook = GroupHook {
            on: read_states(&section, findings),
            command: Vec::new(),
            user: None,
            nodes: values(&nodes),
            timeout_ms: DEFAULT_TIMEOUT_MS,
        };
        HOOK.read_fields(&section, &mut hook, findings);
        hooks.push(hook);
        mentions.extend(nodes);
    }
    (hooks, mentions)
}

fn read_states(section: &Section<'_>, findings: &mut Findings<'_>) -> Vec<HookState> {
    let value = section.get("on");
    let parse = |word: Option<&str>| HookState::ALL.into_iter().find(|state| Some(state.as_str()) == word);
    let items = value.and_then(|value| value.get_ref().as_array());
    let states: Option<Vec<HookState>> =
        items.and_then(|items| items.iter().map(|item| parse(item.get_ref().as_str())).collect());
    let states = states.unwrap_or_default();
    if states.is_empty() {
        let words = HookState::keywords().join("\", \"");
        let message = format!("`on` of {} must be a list of one or more of \"{words}\"", section.label);
        findings.error(&value.map_or(section.span.clone(), |value| value.span()), message);
    }
    states
}
