//! Parses the metadata of an agent: versions 1.0 and 1.1 of the OCF resource agent API.

use super::xml::{self, Element};
use resource_api::{Kind, Parameter, TypeDescription, Verb};
use std::collections::{BTreeMap, BTreeSet};

/// The largest known metadata has 13 KB.
pub(super) const METADATA_MAX_BYTES: usize = 256 << 10;
/// Descriptions are truncated to this many bytes. The longest known has 3 KB.
const TEXT_MAX: usize = 16 << 10;
/// Single-line texts are truncated to this many bytes.
const LINE_MAX: usize = 400;
/// The agent with the most parameters has 60.
const PARAMETERS_MAX: usize = 500;

/// An agent's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Metadata {
    /// The metadata in the form that is common to all resource types.
    pub(super) description: TypeDescription,
    /// The names of its actions.
    actions: BTreeSet<String>,
    /// The check levels of `monitor`, deepest first. Always includes level 0.
    pub(super) levels: Vec<u32>,
}

impl Metadata {
    /// Parses the metadata of the type `name`.
    pub(super) fn parse(name: &str, text: &str) -> Result<Self, String> {
        let root = xml::parse(text)?;
        if root.name != "resource-agent" {
            let found: String = root.name.chars().take(40).flat_map(char::escape_debug).collect();
            return Err(format!("the root element is <{found}>, not <resource-agent>"));
        }
        let mut parameters: Vec<Parameter> = match root.first_child("parameters") {
            Some(all) if all.children_named("parameter").count() > PARAMETERS_MAX => {
                return Err(format!("the agent declares more than {PARAMETERS_MAX} parameters"));
            }
            Some(all) => all.children_named("parameter").map(parse_parameter).collect::<Result<_, _>>()?,
            None => Vec::new(),
        };
        let actions: Vec<Action> = root
            .first_child("actions")
            .map(|all| all.children_named("action").filter_map(Action::from_element).collect())
            .unwrap_or_default();
        let monitors = actions.iter().filter(|action| action.name == "monitor");
        let levels: BTreeSet<u32> = monitors.map(|action| action.depth).chain([0]).collect();
        let levels: Vec<u32> = levels.into_iter().rev().collect();
        let deepest = levels.first().copied().unwrap_or(0);
        let names: BTreeSet<String> = actions.iter().map(|action| action.name.clone()).collect();
        // `reload` is for the service's own files; only `reload-agent` applies a changed parameter.
        if !names.contains("reload-agent") {
            parameters.iter_mut().for_each(|parameter| parameter.reloadable = false);
        }
        let description = TypeDescription {
            name: name.to_owned(),
            version: first_line(root.attribute("version").unwrap_or_default()),
            summary: root.first_child("shortdesc").map(|text| first_line(&text.text)).unwrap_or_default(),
            description: root
                .first_child("longdesc")
                .map(|text| sanitize_text(&text.text, TEXT_MAX))
                .unwrap_or_default(),
            parameters,
            verbs: supported_verbs(&actions, deepest),
            promotable: names.contains("promote"),
            unanswered: Vec::new(),
        };
        Ok(Self { description, actions: names, levels })
    }

    /// Whether the agent has this action.
    pub(super) fn has_action(&self, action: &str) -> bool {
        self.actions.contains(action)
    }
}

fn supported_verbs(actions: &[Action], deepest: u32) -> BTreeMap<Verb, Option<u64>> {
    let mut verbs = BTreeMap::from([(Verb::Terminate, None)]);
    for action in actions {
        let found: &[Verb] = match action.name.as_str() {
            "start" => &[Verb::Online],
            "stop" => &[Verb::Offline],
            "monitor" if action.depth != 0 && action.depth == deepest => &[Verb::IsAlive],
            "monitor" if deepest != 0 && action.depth == 0 => &[Verb::Probe, Verb::LooksAlive],
            "monitor" if action.depth == 0 => &[Verb::Probe, Verb::LooksAlive, Verb::IsAlive],
            "promote" => &[Verb::Promote],
            "demote" => &[Verb::Demote],
            "notify" => &[Verb::Notify],
            "migrate_to" => &[Verb::MigrateTo],
            "migrate_from" => &[Verb::MigrateFrom],
            "reload" | "reload-agent" => &[Verb::Reload],
            "validate-all" => &[Verb::Validate],
            _ => &[],
        };
        for verb in found {
            // `monitor` may be listed once per role; use the longest timeout.
            let known = verbs.entry(*verb).or_insert(None);
            *known = (*known).max(action.timeout_ms);
        }
    }
    verbs
}

struct Action {
    name: String,
    timeout_ms: Option<u64>,
    depth: u32,
}

impl Action {
    fn from_element(element: &Element) -> Option<Self> {
        let depth = element.attribute("depth").and_then(|depth| depth.trim().parse().ok()).unwrap_or(0);
        let timeout_ms = element.attribute("timeout").and_then(parse_duration_ms);
        Some(Self { name: element.attribute("name")?.to_owned(), timeout_ms, depth })
    }
}

fn parse_parameter(element: &Element) -> Result<Parameter, String> {
    let name = element.attribute("name").ok_or("a parameter has no name")?;
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | ':');
    if name.is_empty() || name.len() > 128 || !name.chars().all(good) {
        let displayed: String = name.chars().take(40).flat_map(char::escape_debug).collect();
        return Err(format!("`{displayed}` is not a valid parameter name"));
    }
    let content = element.first_child("content");
    let default = content.and_then(|content| content.attribute("default"));
    let words = content.into_iter().flat_map(|content| content.children_named("option"));
    let words: Vec<String> = words.filter_map(|word| word.attribute("value")).map(first_line).collect();
    let kind = match content.and_then(|content| content.attribute("type")).unwrap_or_default() {
        "integer" => Kind::Number,
        "boolean" => Kind::Flag,
        "time" | "duration" => Kind::Duration,
        "select" if !words.is_empty() => Kind::OneOf { words },
        _ => Kind::Text,
    };
    // Trust the default over the declared type: `ocf:pacemaker:ping` declares an integer with the default "5s".
    let contradicts = |text: &&str| !text.trim().is_empty() && !kind.accepts(text);
    let kind = match default.filter(contradicts) {
        Some(text) if Kind::Duration.accepts(text) => Kind::Duration,
        Some(_) => Kind::Text,
        None => kind,
    };
    let described = ["shortdesc", "longdesc"].iter().filter_map(|name| element.first_child(name));
    let summary = described.map(|text| first_line(&text.text)).find(|text| !text.is_empty());
    let replaced_by = element
        .first_child("deprecated")
        .and_then(|old| old.first_child("replaced-with")?.attribute("name"))
        .map(first_line);
    Ok(Parameter {
        name: name.to_owned(),
        kind,
        required: is_true(element.attribute("required")),
        default: default.map(|text| sanitize_text(text, TEXT_MAX)),
        // In OCF 1.1, only the combination of a `unique-group` is unique. Flagging each member suffices for a warning.
        unique: is_true(element.attribute("unique")) || element.attribute("unique-group").is_some(),
        reloadable: is_true(element.attribute("reloadable")),
        summary: summary.unwrap_or_default(),
        replaced_by,
    })
}

fn is_true(text: Option<&str>) -> bool {
    text.is_some_and(|text| matches!(text.trim(), "1" | "true" | "yes"))
}

/// Parses a duration into milliseconds. The default unit is seconds.
fn parse_duration_ms(text: &str) -> Option<u64> {
    let text = text.trim();
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let number: u64 = text[..digits].parse().ok()?;
    let factor = match text[digits..].trim() {
        "ms" | "msec" => 1,
        "" | "s" | "sec" => 1_000,
        "m" | "min" => 60_000,
        "h" | "hr" => 3_600_000,
        _ => return None,
    };
    number.checked_mul(factor)
}

/// Returns the first non-empty line, with whitespace collapsed.
fn first_line(text: &str) -> String {
    let first = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
    sanitize_text(&first.split_whitespace().collect::<Vec<_>>().join(" "), LINE_MAX)
}

/// Removes terminal control characters and truncates the text to `max_bytes`.
fn sanitize_text(text: &str, max_bytes: usize) -> String {
    let mut out = String::new();
    for character in text.trim().chars().filter(|c| !c.is_control() || matches!(c, '\n' | '\t')) {
        if out.len() + character.len_utf8() > max_bytes {
            break;
        }
        out.push(character);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const METADATA_1_1: &str = r#"<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="x" version="2.1">
  <version>1.1</version>
  <longdesc lang="en">
Long,
  and more.
</longdesc>
  <shortdesc lang="en">Short  one</shortdesc>
  <parameters>
    <parameter name="addr" unique-group="address" required="1" reloadable="0">
      <longdesc lang="en">The
address.</longdesc>
      <content type="string"/>
    </parameter>
    <parameter name="mode"><shortdesc>Mode</shortdesc>
      <content type="select" default="fast"><option value="fast"/><option value="slow"/></content>
    </parameter>
    <parameter name="wait" unique="1" reloadable="1"><content type="time" default="20s"/></parameter>
    <parameter name="old"><deprecated><replaced-with name="addr"/><desc>gone</desc></deprecated>
      <content type="integer"/></parameter>
    <parameter name="flag"><content type="boolean" default="false"/></parameter>
    <parameter name="dampen"><content type="integer" default="5s"/></parameter>
    <parameter name="size"><content type="integer" default="10%"/></parameter>
    <parameter name="score"><content type="integer" default=""/></parameter>
  </parameters>
  <actions>
    <action name="start" timeout="20s"/><action name="stop" timeout="1min"/>
    <action name="monitor" timeout="20" interval="10s" depth="0"/>
    <action name="monitor" timeout="30s" interval="11s" depth="0" role="Promoted"/>
    <action name="monitor" timeout="40s" interval="60s" depth="10"/>
    <action name="promote" timeout="10s"/><action name="demote"/>
    <action name="reload-agent" timeout="20s"/><action name="meta-data" timeout="5s"/>
  </actions>
</resource-agent>"#;

    #[test]
    fn parses_version_1_1() {
        let metadata = Metadata::parse("ocf:p:x", METADATA_1_1).unwrap();
        let description = &metadata.description;
        assert_eq!((description.name.as_str(), description.version.as_str()), ("ocf:p:x", "2.1"));
        assert_eq!(
            (description.summary.as_str(), description.description.as_str()),
            ("Short one", "Long,\n  and more.")
        );
        let [addr, mode, wait, old, flag, rest @ ..] = description.parameters.as_slice() else {
            panic!("eight")
        };
        let kinds: Vec<_> = rest.iter().map(|parameter| &parameter.kind).collect();
        assert_eq!(kinds, [&Kind::Duration, &Kind::Text, &Kind::Number], "the defaults determine the kinds");
        assert!(addr.required && addr.unique && addr.summary == "The" && addr.kind == Kind::Text);
        assert_eq!(mode.kind, Kind::OneOf { words: vec!["fast".to_owned(), "slow".to_owned()] });
        assert!(wait.reloadable && !addr.reloadable);
        assert!(wait.unique && wait.kind == Kind::Duration && wait.default.as_deref() == Some("20s"));
        assert_eq!(old.replaced_by.as_deref(), Some("addr"));
        assert_eq!((&flag.kind, flag.required), (&Kind::Flag, false));
        let verbs: Vec<_> = description.verbs.iter().map(|(verb, time)| (verb.as_str(), *time)).collect();
        assert_eq!(
            verbs,
            [
                ("probe", Some(30_000)),
                ("online", Some(20_000)),
                ("offline", Some(60_000)),
                ("terminate", None),
                ("looks-alive", Some(30_000)),
                ("is-alive", Some(40_000)),
                ("promote", Some(10_000)),
                ("demote", None),
                ("reload", Some(20_000)),
            ]
        );
        assert!(description.promotable && metadata.levels == [10, 0]);
        assert!(metadata.has_action("reload-agent") && !metadata.has_action("reload"));
        // Without `reload-agent`, no parameter is reloadable.
        let older = Metadata::parse("ocf:p:x", &METADATA_1_1.replace("reload-agent", "reload")).unwrap();
        assert!(
            older.has_action("reload")
                && older.description.parameters.iter().all(|parameter| !parameter.reloadable)
        );
    }

    #[test]
    fn invalid_metadata_is_rejected() {
        for (text, why) in [
            ("<html/>", "the root element is <html>, not <resource-agent>"),
            ("<resource-agent><parameters><parameter/></parameters></resource-agent>", "has no name"),
            (
                "<resource-agent><parameters><parameter name='a&#10;b'/></parameters></resource-agent>",
                "is not a valid parameter name",
            ),
            ("usage: agent {start|stop}", "is outside the root element"),
        ] {
            let error = Metadata::parse("ocf:p:x", text).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
        let many = "<parameter name='a'/>".repeat(501);
        let text = format!("<resource-agent><parameters>{many}</parameters></resource-agent>");
        assert!(Metadata::parse("ocf:p:x", &text).unwrap_err().contains("more than 500"));
    }
}
