//! Kills a process tree: the started process, its process group, and all its descendants.
//!
//! While a program runs, every process that it waits for is its descendant, even outside its process group: `su`, for
//! example, runs its command in a new session. A process that it has daemonised has already been reparented. That
//! process is a service and is left running.
//!
//! This does not work for a program that has exited, because the processes that it left behind no longer have a common
//! ancestor. Use a cgroup or an environment marker for those.

use crate::{ProcessIdentity, ProcessStat};
use rustix::process::Signal;
use std::collections::BTreeSet;

/// A tree that keeps forking is frozen with `SIGSTOP` from the root down. More rounds than this are needed only if
/// another process resumes it.
const ROUNDS_MAX: usize = 32;

/// Kills the process tree of `leader` and returns its members. Returns an empty list if `leader` has exited.
pub(crate) fn kill(leader: ProcessIdentity) -> Vec<ProcessIdentity> {
    if !leader.signal(Signal::STOP) {
        return Vec::new();
    }
    let (mut found, mut known) = (vec![leader], BTreeSet::from([leader.pid]));
    for _ in 0..ROUNDS_MAX {
        let more = find_new_members(leader.pid, &known);
        if more.is_empty() {
            break;
        }
        for identity in more {
            known.insert(identity.pid);
            // A stopped process cannot fork, so a round that finds no new process is the last.
            if identity.signal(Signal::STOP) {
                found.push(identity);
            }
        }
    }
    for identity in &found {
        // SIGKILL cannot be ignored. Sending fails if the process has already been killed.
        let _ = identity.signal(Signal::KILL);
    }
    found
}

/// Returns the processes not yet in `known` that are in the leader's process group or have a parent in `known`.
fn find_new_members(leader: i32, known: &BTreeSet<i32>) -> Vec<ProcessIdentity> {
    ProcessStat::list_running()
        .filter(|stat| !known.contains(&stat.pid) && (stat.group == leader || known.contains(&stat.parent)))
        .map(ProcessIdentity::from)
        .collect()
}
