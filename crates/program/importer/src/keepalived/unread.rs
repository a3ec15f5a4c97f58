//! The final pass, which reports every statement and every word that the translation has not read.

use super::syntax::Statement;
use super::tracking;
use crate::report::Report;
use std::collections::BTreeSet;

/// VRRP protocol settings, which the cluster's own heartbeats and certificates replace.
const VRRP_SETTINGS: &str = "virtual_router_id advert_int authentication unicast_src_ip unicast_peer mcast_src_ip \
    mcast_dst_ip version vrrp_version router_id enable_script_security vmac_xmit_base accept promote_secondaries \
    vrrp_skip_check_adv_addr skip_check_adv_addr vrrp_gna_interval vrrp_mcast_group4 vrrp_mcast_group6 native_ipv6";

/// Reports the unread parts of a block, and of the blocks in it that were read.
pub(super) fn report_unread(parent: &Statement, report: &mut Report) {
    let read = parent.block.iter().filter(|statement| statement.is_read());
    let read_keywords: BTreeSet<&str> = read.map(|statement| statement.word(0)).collect();
    for statement in &parent.block {
        if !statement.is_read() {
            report_omitted(statement, read_keywords.contains(statement.word(0)), report);
            continue;
        }
        if let Some(last) = statement.word_before_unread() {
            report.differs(&statement.origin(), format!("the words after `{last}` are ignored"));
        }
        report_unread(statement, report);
    }
}

/// `is_repeated` means that another statement with this keyword was translated.
fn report_omitted(statement: &Statement, is_repeated: bool, report: &mut Report) {
    let (keyword, origin) = (statement.word(0), statement.origin());
    match keyword {
        _ if tracking::DEFINITIONS.contains(&keyword) => {
            report.differs(&origin, "not imported for a host on which no instance tracks it");
        }
        "vrrp_instance" => report.lost(&origin, "another instance has this name, or this block is misplaced"),
        _ if is_repeated => report.differs(&origin, "another line with this keyword applies instead"),
        _ if VRRP_SETTINGS.split_whitespace().any(|name| name == keyword) || keyword.contains("garp") => {
            report.differs(&origin, "this setting is not needed without VRRP");
        }
        _ if keyword.starts_with("smtp_") || keyword == "notification_email_from" => {
            report.differs(&origin, "a [[notify]] sends email for all groups, through the node's sendmail");
        }
        "script_user" => report.differs(&origin, "no imported command uses this setting"),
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
