//! Processes that still use a file that was replaced.
//!
//! The resources of the cluster have left the node by then, so of its own processes only monitors remain, which are
//! replaced. Other processes are not the cluster's to restart: each is named, with the command that restarts it.

use crate::Node;
use inventory::{Processes, Stale};
use model::AbsolutePath;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The processes that have one of these files in another state than it is in now.
pub(super) fn find(replaced: &BTreeSet<AbsolutePath>) -> Vec<Stale> {
    let is_one = |path: &Path| {
        path.to_str().and_then(|path| path.parse().ok()).is_some_and(|it| replaced.contains(&it))
    };
    let mut processes = Processes::new();
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let mut all: Vec<Stale> = pids.flat_map(|pid| processes.loaded(pid, is_one).stale).collect();
    all.sort();
    all
}

/// Advice for people about such processes, a sentence for each service.
pub(super) fn remarks(node: &Node, stale: &[Stale]) -> BTreeSet<String> {
    let mut files: BTreeMap<String, (&Stale, usize)> = BTreeMap::new();
    for one in stale {
        files.entry(remedy(node, one)).or_insert((one, 0)).1 += 1;
    }
    let sentence = |(remedy, (first, count)): (String, (&Stale, usize))| {
        let more = if count > 1 { format!(" (and {} more)", count - 1) } else { String::new() };
        format!(
            "{} on {} goes on with the former {}{more}: {remedy}",
            first.name,
            node.name(),
            first.path.display()
        )
    };
    files.into_iter().map(sentence).collect()
}

fn remedy(node: &Node, stale: &Stale) -> String {
    if stale.process == 1 {
        return format!("restart {} when it suits you", node.name());
    }
    match unit(stale.process) {
        Some(unit) => format!("`systemctl restart {unit}`"),
        None => format!("end process {}, or restart what started it", stale.process),
    }
}

/// The service of systemd to which a process belongs.
fn unit(process: u32) -> Option<String> {
    let cgroup = std::fs::read_to_string(format!("/proc/{process}/cgroup")).ok()?;
    let is_service = |part: &&str| part.ends_with(".service") && !part.starts_with("user@");
    cgroup.trim_end().split('/').rev().find(is_service).map(str::to_owned)
}
