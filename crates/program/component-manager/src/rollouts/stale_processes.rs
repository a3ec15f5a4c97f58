//! Processes that still use a file that was replaced.
//!
//! By this stage the node has been drained, so the only remaining cluster processes are resource monitors, which are
//! replaced. The cluster does not restart other processes. It reports each one with the command that restarts it.

use crate::Node;
use inventory::{ProcessScanner, StaleMapping};
use model::AbsolutePath;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Finds the processes that still use an old version of one of these files.
pub(super) fn find(replaced: &BTreeSet<AbsolutePath>) -> Vec<StaleMapping> {
    let is_replaced = |path: &Path| {
        path.to_str().and_then(|path| path.parse().ok()).is_some_and(|parsed| replaced.contains(&parsed))
    };
    let mut processes = ProcessScanner::new();
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let mut all: Vec<StaleMapping> =
        pids.flat_map(|pid| processes.loaded_files(pid, is_replaced).stale).collect();
    all.sort();
    all
}

/// Returns one remark per service, which tells the administrator how to restart it.
pub(super) fn remarks(node: &Node, stale: &[StaleMapping]) -> BTreeSet<String> {
    let mut files: BTreeMap<String, (&StaleMapping, usize)> = BTreeMap::new();
    for process in stale {
        files.entry(restart_advice(node, process)).or_insert((process, 0)).1 += 1;
    }
    let sentence = |(remedy, (first, count)): (String, (&StaleMapping, usize))| {
        let more = if count > 1 { format!(" (and {} more)", count - 1) } else { String::new() };
        format!(
            "{} on {} still uses the old version of {}{more}; {remedy}",
            first.name,
            node.name(),
            first.path.display()
        )
    };
    files.into_iter().map(sentence).collect()
}

fn restart_advice(node: &Node, stale: &StaleMapping) -> String {
    if stale.process == 1 {
        return format!("reboot {} when convenient", node.name());
    }
    match systemd_unit(stale.process) {
        Some(unit) => format!("run `systemctl restart {unit}`"),
        None => format!("terminate process {}, or restart the program that started it", stale.process),
    }
}

/// Returns the systemd service that a process belongs to.
fn systemd_unit(process: u32) -> Option<String> {
    let cgroup = std::fs::read_to_string(format!("/proc/{process}/cgroup")).ok()?;
    let is_service = |part: &&str| part.ends_with(".service") && !part.starts_with("user@");
    cgroup.trim_end().split('/').rev().find(is_service).map(str::to_owned)
}
