//! Reports the commands that are imported unchanged, but will not have the same effect.

use super::addresses;
use super::commands::{SHELL_KEYWORDS, is_notify_keyword};
use super::daemon_use::{DaemonSearch, has_script_extension, is_executable};
use super::location::Location;
use super::syntax::{Statement, split_command};
use crate::report::Report;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The `PATH` of a systemd service.
const SEARCH_PATH: [&str; 6] =
    ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/// Inspects the commands that were translated. Files are read only if their `location` is known.
pub(super) fn report_commands(file: &Statement, location: Option<&Location>, report: &mut Report) {
    let mut daemon_search = DaemonSearch::new(location);
    let changed_words = find_changed_words(file);
    for part in file.block.iter().filter(|part| part.is_read()) {
        for setting in part.block.iter().filter(|setting| setting.is_read()) {
            let (origin, consequence) = match setting.word(0) {
                "script" => (part.origin(), "the check fails even where keepalived disabled the script"),
                keyword if is_notify_keyword(keyword) => (setting.origin(), "the hook fails"),
                _ => continue,
            };
            let command = setting.word(1);
            for word in split_into_names(command) {
                if let Some(remark) = changed_words.get(word) {
                    report.differs(&origin, format!("the command contains `{word}`, {remark}"));
                }
            }
            daemon_search.check_command(command, &origin, report);
            if let Some(problem) = location.and_then(|location| find_missing_file(command, location)) {
                let text = format!(
                    "{problem}; {consequence}, so install it on every node or remove it from the file"
                );
                report.differs(&origin, text);
            }
        }
    }
    // A virtual server is not imported, but its scripts may have been the only cause of a failover.
    let servers = file.all("virtual_server").flat_map(|server| server.all("real_server").chain([server]));
    for setting in servers.flat_map(|server| server.all("notify_down").chain(server.all("quorum_down"))) {
        daemon_search.check_command(setting.word(1), &setting.origin(), report);
    }
}

/// The words whose meaning depends on the host or on keepalived, each with an explanation.
fn find_changed_words(file: &Statement) -> BTreeMap<String, &'static str> {
    const ADDRESS: &str =
        "the address of one host; check that the command is right on every node that runs it";
    let mut words = BTreeMap::new();
    for instance in file.all("vrrp_instance") {
        let peers = instance.all("unicast_peer").flat_map(|list| &list.block).map(|line| line.word(0));
        let own = ["unicast_src_ip", "mcast_src_ip"].map(|keyword| instance.peek_setting(keyword));
        words.extend(peers.chain(own.into_iter().flatten()).map(|address| (address.to_owned(), ADDRESS)));
        words.extend(addresses::vmac_name(instance).map(|name| (name, "an interface that no longer exists")));
    }
    words
}

/// The names and addresses in a command, with and without a port.
fn split_into_names(command: &str) -> BTreeSet<&str> {
    let words = command.split(|c: char| !c.is_alphanumeric() && !".:_-".contains(c));
    words.flat_map(|word| word.split(':').chain([word])).filter(|word| !word.is_empty()).collect()
}

/// Describes the program of a command, or the script in its first argument, if that is missing.
fn find_missing_file(command: &str, location: &Location) -> Option<String> {
    let words = split_command(command)?;
    let (program, _) = words.first()?;
    let is_plain_name = program.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
        && !SHELL_KEYWORDS.contains(&program.as_str());
    let mapped = location.map_path(program);
    // Joining an absolute path replaces the directory.
    if (program.starts_with('/') || is_plain_name)
        && !SEARCH_PATH.iter().any(|directory| is_executable(&Path::new(directory).join(&mapped)))
    {
        return Some(format!("{} is missing or not executable on this machine", mapped.display()));
    }
    let script = location.map_path(&words.get(1)?.0);
    (script.is_absolute() && has_script_extension(&script) && !script.exists())
        .then(|| format!("{} is missing on this machine", script.display()))
}
