//! Translates a `keepalived.conf`. An instance or a sync group becomes a group.
//!
//! Each host has its own file, or one file has conditions for several (`@host`). Either way, there is one reading for
//! each host (`preprocess`, `syntax`). Each reading is interpreted (`instance`), and the groups that belong together
//! (`counterparts`) are merged (`merge`). `unread` reports the rest of each reading.

mod addresses;
mod command_remarks;
mod commands;
mod counterparts;
mod daemon_use;
mod includes;
mod instance;
mod location;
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
use instance::HostGroup;
use location::Location;
use model::NodeName;
use preprocess::{Host, Line};
use std::path::Path;
use syntax::Statement;

/// The `keepalived.conf` of one host.
#[derive(Debug, Clone, Copy)]
pub struct HostFile<'f> {
    /// The name of the host in the new cluster.
    pub node: &'f NodeName,
    /// The decoded contents.
    pub text: &'f str,
    /// The location of the file, if included files and scripts are to be read.
    pub directory: Option<&'f Path>,
}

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
    let location = directory.map(|directory| Location::new(Location::Alone, directory));
    let mut readings = Readings::default();
    for (host, lines) in preprocess::read_for_each_host(text, location.as_ref(), report)? {
        readings.add_host(host, &lines, location.as_ref(), report)?;
    }
    Ok(readings.into_draft(report))
}

/// Translates one file for each host. An error has the index of its file.
pub(crate) fn translate_hosts(
    files: &[HostFile<'_>],
    report: &mut Report,
) -> Result<Draft, (usize, ParseError)> {
    let nodes: Vec<&str> = files.iter().map(|file| file.node.as_str()).collect();
    let (mut readings, mut budget) = (Readings::default(), preprocess::Budget::default());
    for (index, file) in files.iter().enumerate() {
        let location = file.directory.map(|directory| Location::new(Location::Copy, directory));
        check_host_file(file.text)
            .and_then(|()| preprocess::read_own_file(file, location.as_ref(), &nodes, &mut budget, report))
            .and_then(|lines| {
                readings.add_host(Some(file.node.to_string()), &lines, location.as_ref(), report)
            })
            .map_err(|error| (index, error))?;
    }
    Ok(readings.into_draft(report))
}

fn check_host_file(text: &str) -> Result<(), ParseError> {
    if !is_keepalived(text) {
        return Err(ParseError::new(
            1,
            "this is not a keepalived.conf, and only those can be imported together",
        ));
    }
    limits::check_plain_text(text)
}

/// The interpreted readings of the hosts so far.
#[derive(Default)]
struct Readings {
    hosts: Vec<(Host, Vec<HostGroup>)>,
    mail: Option<Section>,
}

impl Readings {
    fn add_host(
        &mut self,
        host: Host,
        lines: &[Line],
        location: Option<&Location>,
        report: &mut Report,
    ) -> Result<(), ParseError> {
        let file = syntax::parse(lines)?;
        check_limits(&file)?;
        mail::add_recipients(&mut self.mail, &file, report);
        self.hosts.push((host, instance::read_groups(&file, report)));
        command_remarks::report_commands(&file, location, report);
        unread::report_unread(&file, report);
        Ok(())
    }

    fn into_draft(self, report: &mut Report) -> Draft {
        let mut sections = vec![Section::named("[cluster]", "cluster", &Statement::default().origin())];
        sections.extend(self.mail);
        sections.extend(merge::merge_hosts(&self.hosts, report));
        Draft { sections, without_quorum: model::desired::WithoutQuorum::Run }
    }
}

fn check_limits(file: &Statement) -> Result<(), ParseError> {
    let parts = || file.all("vrrp_instance").chain(file.all("vrrp_sync_group"));
    limits::check_groups(parts().map(|part| part.position.line))?;
    let blocks = parts().flat_map(|part| addresses::BLOCKS.into_iter().flat_map(|keyword| part.all(keyword)));
    limits::check_resources(blocks.flat_map(|block| &block.block).map(|line| line.position.line))
}
