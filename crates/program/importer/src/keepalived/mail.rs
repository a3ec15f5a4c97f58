//! Translates `notification_email`.

use super::syntax::Statement;
use crate::draft::{Section, quoted_list};
use crate::report::Report;

/// The `[[notify]]` for the recipients; `None` if keepalived sent them no email.
pub(super) fn notify_section(file: &Statement, report: &mut Report) -> Option<Section> {
    let globals = || file.all("global_defs");
    let lists: Vec<_> = globals().flat_map(|globals| globals.all("notification_email")).collect();
    let origin = lists.first()?.origin();
    let lines = globals().flat_map(|globals| globals.read_entries("notification_email"));
    let recipients: Vec<&String> = lines.flat_map(|line| line.read_words_from(0)).collect();
    if !sends_email(file) {
        report.differs(
            &origin,
            "not imported, because keepalived sends no email without `smtp_server` and `smtp_alert`",
        );
        return None;
    }
    let mut section = Section::named("[[notify]]", "mail", &origin);
    section.set("mail", quoted_list(&recipients));
    report.same(&origin);
    Some(section)
}

fn sends_email(file: &Statement) -> bool {
    let global = |keyword| file.all("global_defs").filter_map(|globals| globals.peek_setting(keyword)).last();
    let default = global("smtp_alert_vrrp").or_else(|| global("smtp_alert"));
    let alerts = |part: &Statement| {
        part.peek_setting("smtp_alert")
            .or(default)
            .is_some_and(|flag| ["", "true", "on", "yes"].contains(&flag))
    };
    global("smtp_server").is_some()
        && file.all("vrrp_instance").chain(file.all("vrrp_sync_group")).any(alerts)
}
