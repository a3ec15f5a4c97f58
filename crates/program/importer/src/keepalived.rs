//! Translates a `keepalived.conf`. An instance or a sync group becomes a group.
//!
//! A file can have different contents for each host (`@host`). It is therefore read once for every host that it names
//! (`preprocess`, `syntax`), each reading is interpreted (`instance`), and the results are merged (`merge`).

mod addresses;
mod commands;
mod includes;
mod instance;
mod merge;
mod preprocess;
mod syntax;
mod tracking;

use crate::draft::{Draft, Section, quoted_list};
use crate::report::{ParseError, Report};
use std::path::Path;
use syntax::Statement;

/// VRRP protocol settings, which the cluster's own heartbeats and certificates replace.
const VRRP_SETTINGS: &str = "virtual_router_id advert_int authentication unicast_src_ip unicast_peer mcast_src_ip \
    mcast_dst_ip version vrrp_version router_id enable_script_security vmac_xmit_base accept promote_secondaries \
    vrrp_skip_check_adv_addr skip_check_adv_addr vrrp_gna_interval vrrp_mcast_group4 vrrp_mcast_group6 native_ipv6";

/// Whether the text looks like a `keepalived.conf`.
pub(crate) fn is_keepalived(text: &str) -> bool {
    const KEYWORDS: [&str; 5] =
        ["vrrp_instance", "vrrp_script", "vrrp_sync_group", "virtual_server", "global_defs"];
    let keywords =
        text.lines().filter_map(|line| line.split_whitespace().find(|word| !word.starts_with('@')));
    keywords
        .map(|word| word.trim_end_matches('{'))
        .any(|word| KEYWORDS.contains(&word) || includes::is_keyword(word))
}

/// Translates the file. Included files are read only if `directory`, the location of the file, is known.
pub(crate) fn translate(
    text: &str,
    directory: Option<&Path>,
    report: &mut Report,
) -> Result<Draft, ParseError> {
    let (mut hosts, mut mail) = (Vec::new(), None);
    for (host, lines) in preprocess::read_for_each_host(text, directory, report)? {
        let file = syntax::parse(&lines)?;
        mail = email_section(&file, report).or(mail);
        hosts.push((host, instance::read_groups(&file, report)));
    }
    let mut sections = vec![Section::named("[cluster]", "cluster", &Statement::default().origin())];
    sections.extend(mail);
    sections.extend(merge::merge_hosts(&hosts, report));
    Ok(Draft(sections))
}

fn email_section(file: &Statement, report: &mut Report) -> Option<Section> {
    let settings = || file.all("global_defs").flat_map(|globals| &globals.block);
    for setting in
        settings().filter(|setting| !["notification_email", "script_user"].contains(&setting.word(0)))
    {
        report_omitted(setting, report);
    }
    let list = settings().find(|setting| setting.word(0) == "notification_email")?;
    let mut section = Section::named("[[notify]]", "mail", &list.origin());
    section.set("mail", quoted_list(&list.block.iter().flat_map(|line| &line.words).collect::<Vec<_>>()));
    report.same(&list.origin());
    Some(section)
}

fn report_omitted(statement: &Statement, report: &mut Report) {
    let (keyword, origin) = (statement.word(0), statement.origin());
    match keyword {
        _ if VRRP_SETTINGS.split_whitespace().any(|name| name == keyword) || keyword.contains("garp") => {
            report.differs(&origin, "this setting is not needed without VRRP");
        }
        _ if keyword.starts_with("smtp_") || keyword == "notification_email_from" => {
            report.differs(&origin, "email for all groups is sent through the node's sendmail");
        }
        "virtual_server" | "virtual_server_group" => report.lost(
            &origin,
            "Steadfast is not a load balancer; keep keepalived for this block, or add HAProxy to the group",
        ),
        "static_ipaddress" | "static_routes" | "static_rules" => {
            report.lost(&origin, "move these entries to the network configuration of the node");
        }
        "virtual_rules" => report.lost(&origin, "add and remove the routing rules with a [[group.hook]]"),
        "track_bfd" => {
            report.lost(&origin, "add a [[check]] that queries a BFD daemon, and a rule to the group");
        }
        "vrrp_strict" | "strict_mode" | "no_accept" => {
            report.differs(&origin, "the owner always accepts packets that are addressed to the virtual IP");
        }
        _ if keyword.starts_with(['$', '~']) => report.lost(&origin, "this line cannot be expanded"),
        _ => report.no_equivalent(&origin, "Steadfast has no equivalent setting"),
    }
}
