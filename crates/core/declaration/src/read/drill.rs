//! Reads the key `drill` of a `[[group]]`.

use super::Section;
use super::hooks::read_list;
use crate::findings::Findings;
use crate::keys::DRILL;
use crate::types::Kind;
use model::desired::DrillPolicy;
use toml::de::DeValue;

pub(super) fn read_drill(group: &Section<'_>, findings: &mut Findings<'_>) -> DrillPolicy {
    let Some(value) = group.get("drill") else { return DrillPolicy::Start };
    let DeValue::Table(table) = value.get_ref() else {
        return match value.get_ref().as_str() {
            Some("on") => DrillPolicy::Start,
            Some("off") => DrillPolicy::Off,
            _ => {
                let expected = r#""on", "off" or a table such as { command = ["/usr/sbin/nginx", "-t"] }"#;
                findings.error(&value.span(), format!("`drill` of {} must be {expected}", group.label));
                DrillPolicy::Start
            }
        };
    };
    let section = Section::new(table, value.span(), format!("the drill of {}", group.label));
    section.check_keys(&DRILL.key_names(), findings);
    if section.get("command").is_none() {
        findings.error(&value.span(), format!("{} has no `command`", section.label));
    }
    read_list(&section, "command", Kind::Command, findings).map_or(DrillPolicy::Start, DrillPolicy::Command)
}
