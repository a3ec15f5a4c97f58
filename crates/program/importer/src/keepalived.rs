//! Translates a `keepalived.conf`. An instance or a sync group becomes a group.
//!
//! A file can have different contents for each host (`@host`). It is therefore read once for every host that it names
//! (`preprocess`, `syntax`), each reading is interpreted (`instance`), and the results are merged (`merge`).
//! `unread` reports the rest of each reading.

mod addresses;
mod command_remarks;
mod commands;
mod includes;
mod instance;
mod mail;
mod merge;
mod numbers;
mod preprocess;
mod syntax;
mod tracking;
mod unread;

use crate::draft::{Draft, Section};
use crate::limits;
use crate::report::{ParseError, Report};
use std::path::Path;
use syntax::Statement;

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

/// Translates the file. Included files and scripts are looked for only if `directory`, the location of the file, is known.
pub(crate) fn translate(
    text: &str,
    directory: Option<&Path>,
    report: &mut Report,
) -> Result<Draft, ParseError> {
    let (mut hosts, mut mail) = (Vec::new(), None);
    for (host, lines) in preprocess::read_for_each_host(text, directory, report)? {
        let file = syntax::parse(&lines)?;
        check_limits(&file)?;
        mail = mail::notify_section(&file, report).or(mail);
        hosts.push((host, instance::read_groups(&file, report)));
        command_remarks::report_commands(&file, directory.is_some(), report);
        unread::report_unread(&file, report);
    }
    let mut sections = vec![Section::named("[cluster]", "cluster", &Statement::default().origin())];
    sections.extend(mail);
    sections.extend(merge::merge_hosts(&hosts, report));
    Ok(Draft(sections))
}

fn check_limits(file: &Statement) -> Result<(), ParseError> {
    let parts = || file.all("vrrp_instance").chain(file.all("vrrp_sync_group"));
    limits::check_groups(parts().map(|part| part.position.line))?;
    let blocks = parts().flat_map(|part| addresses::BLOCKS.into_iter().flat_map(|keyword| part.all(keyword)));
    limits::check_resources(blocks.flat_map(|block| &block.block).map(|line| line.position.line))
}
