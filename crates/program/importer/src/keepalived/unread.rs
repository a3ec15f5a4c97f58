//! The final pass, which reports every statement and every word that the translation has not read.

use super::addresses::{self, is_address};
use super::syntax::Statement;
use super::tracking;
use crate::report::Report;
use std::collections::BTreeSet;

/// VRRP protocol settings, which the cluster's own heartbeats and certificates replace.
const VRRP_SETTINGS: &str = "virtual_router_id advert_int authentication unicast_src_ip unicast_peer mcast_src_ip \
    mcast_dst_ip version vrrp_version router_id vmac_xmit_base accept vrrp_skip_check_adv_addr skip_check_adv_addr \
    vrrp_mcast_group4 vrrp_mcast_group6 native_ipv6";

/// The blocks that are valid only at the top level.
const TOP_LEVEL_BLOCKS: [&str; 6] = [
    "global_defs",
    "vrrp_instance",
    "vrrp_sync_group",
    "vrrp_script",
    "vrrp_track_process",
    "virtual_server",
];

/// The blocks that define resources, or decide where they may run.
const ESSENTIAL_BLOCKS: [&str; 10] = [
    "vrrp_instance",
    "vrrp_sync_group",
    "virtual_server",
    "virtual_ipaddress",
    "virtual_ipaddress_excluded",
    "virtual_routes",
    "track_script",
    "track_process",
    "track_interface",
    "track_file",
];

/// Other keywords whose misspellings are recognized.
const COMMON_SETTINGS: [&str; 4] = ["unicast_peer", "priority", "nopreempt", "preempt_delay"];

/// The greatest edit distance between a keyword and a misspelling of it.
const TYPO_EDITS_MAX: usize = 2;

/// Reports the unread parts of a file.
pub(super) fn report_unread(file: &Statement, report: &mut Report) {
    file.block.iter().for_each(|statement| report_nested_blocks(statement, report));
    report_unread_in(file, report);
}

/// Reports the top-level blocks inside another block, whether or not that block was read.
fn report_nested_blocks(parent: &Statement, report: &mut Report) {
    for statement in &parent.block {
        if is_nested(statement, parent) {
            let text = format!(
                "this block is nested in `{}`, where a closing brace is probably missing",
                parent.origin().subject
            );
            report.lost(&statement.origin(), text);
        }
        report_nested_blocks(statement, report);
    }
}

fn is_nested(statement: &Statement, parent: &Statement) -> bool {
    !parent.words.is_empty() && !statement.block.is_empty() && TOP_LEVEL_BLOCKS.contains(&statement.word(0))
}

/// Reports the unread parts of a block, and of the blocks in it that were read.
fn report_unread_in(parent: &Statement, report: &mut Report) {
    let read = parent.block.iter().filter(|statement| statement.is_read());
    let read_keywords: BTreeSet<&str> = read.map(|statement| statement.word(0)).collect();
    // A definition becomes one check, which a substitution in any of its settings changes.
    let definition = Some(parent)
        .filter(|parent| parent.words.len() > 1 && tracking::DEFINITIONS.contains(&parent.word(0)));
    for statement in parent.block.iter().filter(|statement| !is_nested(statement, parent)) {
        for parameter in &statement.position.runtime_parameters {
            report.differs(&definition.unwrap_or(statement).origin(), parameter.remark());
        }
        if !statement.is_read() {
            report_omitted(statement, read_keywords.contains(statement.word(0)), report);
            continue;
        }
        if let Some(last) = statement.word_before_unread() {
            let text = format!("the words after `{last}` are ignored");
            if addresses::BLOCKS.contains(&last) {
                report.lost(&statement.origin(), format!("{text}; put the addresses between braces"));
            } else {
                report.differs(&statement.origin(), text);
            }
        }
        report_unread_in(statement, report);
    }
}

/// `is_repeated` means that another statement with this keyword was translated.
fn report_omitted(statement: &Statement, is_repeated: bool, report: &mut Report) {
    let (keyword, origin) = (statement.word(0), statement.origin());
    match keyword {
        _ if tracking::DEFINITIONS.contains(&keyword) => {
            report.differs(&origin, "not imported for a host on which no instance tracks it");
        }
        "vrrp_instance" => report.lost(&origin, "another instance has this name"),
        _ if is_repeated => report.differs(&origin, "another line with this keyword applies instead"),
        _ if VRRP_SETTINGS.split_whitespace().any(|name| name == keyword) => {
            report.differs(&origin, "this setting is not needed without VRRP");
        }
        _ if keyword.contains("garp") || keyword == "vrrp_gna_interval" => {
            report.differs(&origin, "the owner announces its addresses on Steadfast's own schedule");
        }
        "promote_secondaries" => report.differs(&origin, "Steadfast always enables this kernel setting"),
        "enable_script_security" => report.no_equivalent(
            &origin,
            "Steadfast runs a script as root even if other users can modify it; check the permissions of each script \
             and of its directories",
        ),
        _ if keyword.starts_with("smtp_") || keyword == "notification_email_from" => {
            report.differs(&origin, "a [[notify]] sends email for all groups, through the node's sendmail");
        }
        "script_user" => report.differs(&origin, "no imported command uses this setting"),
        "virtual_server" | "virtual_server_group" => report.lost(
            &origin,
            "Steadfast is not a load balancer; add HAProxy to the group, or keep running keepalived with the \
             `vrrp_instance` and `vrrp_sync_group` blocks removed from its file",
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
        _ => report_unknown(statement, report),
    }
}

/// An unknown statement is a loss if it resembles an essential block or lists addresses.
fn report_unknown(statement: &Statement, report: &mut Report) {
    let (keyword, origin) = (statement.word(0), statement.origin());
    let has_contents = !statement.block.is_empty() || is_address(statement.word(1));
    let is_similar = |known: &&str| {
        known.len().abs_diff(keyword.len()) <= TYPO_EDITS_MAX
            && strsim::osa_distance(known, keyword) <= TYPO_EDITS_MAX
    };
    if let Some(known) = COMMON_SETTINGS.into_iter().filter(|known| *known != keyword).find(is_similar) {
        return report.no_equivalent(&origin, format!("unknown keyword; did you mean `{known}`?"));
    }
    match ESSENTIAL_BLOCKS.into_iter().filter(|_| has_contents).find(is_similar) {
        Some(known) if known == keyword => {
            report.lost(&origin, "this block is not valid here; check the braces");
        }
        Some(known) => report.lost(&origin, format!("unknown keyword; did you mean `{known}`?")),
        None if lists_addresses(statement) => {
            report.lost(
                &origin,
                "an address is imported only from the `virtual_ipaddress` block of an instance",
            );
        }
        None => report.no_equivalent(&origin, "Steadfast has no equivalent setting"),
    }
}

fn lists_addresses(statement: &Statement) -> bool {
    is_address(statement.word(0)) || statement.block.iter().any(lists_addresses)
}
