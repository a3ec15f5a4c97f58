//! Translates `notification_email`.

use super::syntax::Statement;
use crate::draft::{Section, quoted};
use crate::report::Report;

/// Adds the recipients of one host to the `[[notify]]` of all hosts, unless keepalived sent them no email.
pub(super) fn add_recipients(notify: &mut Option<Section>, file: &Statement, report: &mut Report) {
    let globals = || file.all("global_defs");
    let lists: Vec<_> = globals().flat_map(|globals| globals.all("notification_email")).collect();
    let Some(origin) = lists.first().map(|list| list.origin()) else { return };
    let lines = globals().flat_map(|globals| globals.read_entries("notification_email"));
    let recipients: Vec<&String> = lines.flat_map(|line| line.read_words_from(0)).collect();
    if !sends_email(file) {
        report.differs(
            &origin,
            "not imported, because keepalived sends no email without `smtp_server` and `smtp_alert`",
        );
        return;
    }
    let section = notify.get_or_insert_with(|| Section::named("[[notify]]", "mail", &origin));
    recipients.iter().for_each(|recipient| section.push("mail", quoted(recipient), &origin));
    report.same(&origin);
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
