//! Finds the processes that a resource started, using a marker in their environment.
//!
//! Without cgroup v2, a program that leaves its process group (`setsid`, a double fork) could not be tracked. It cannot
//! lose its environment by accident, however: the kernel exposes the environment that a process was started with, and
//! children inherit it. Every process started for a resource therefore has variables that identify the resource.
//!
//! Only processes in this process's PID namespace match. A machine that hosts containers also sees their processes,
//! and their resources may have the same names.
//!
//! This is not a containment mechanism: a program that deliberately clears its environment is not found. Only a cgroup
//! can track such a program.

use crate::watched::ProcessIdentity;
use rustix::process::Signal;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt as _;

/// A set of environment variables that together identify the processes started for one purpose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnvironmentMarker(Vec<(OsString, OsString)>);

impl EnvironmentMarker {
    /// Creates a marker from `variables`. An empty marker matches no process.
    pub fn new(variables: impl IntoIterator<Item = (OsString, OsString)>) -> Self {
        Self(variables.into_iter().collect())
    }

    /// The variables to add to the environment of started programs.
    pub fn variables(&self) -> &[(OsString, OsString)] {
        &self.0
    }

    /// Returns all running processes that have the marker. Reads one file for every process on the machine, which takes
    /// several milliseconds, so it is unsuitable for frequent checks.
    pub fn find(&self) -> Vec<ProcessIdentity> {
        let own_namespace = fs::read_link("/proc/self/ns/pid").ok();
        let pids = fs::read_dir("/proc").into_iter().flatten().flatten();
        pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
            // The environment of an exiting process reads as empty.
            .filter(|pid: &i32| {
                fs::read(format!("/proc/{pid}/environ")).is_ok_and(|found| self.matches_environment(&found))
            })
            .filter(|pid| fs::read_link(format!("/proc/{pid}/ns/pid")).ok() == own_namespace)
            .filter_map(ProcessIdentity::from_pid)
            .collect()
    }

    /// Signals all processes that have the marker, and returns their number. Safe against PID reuse.
    pub fn signal(&self, signal: Signal) -> usize {
        let found = self.find();
        for identity in &found {
            // A process that has exited in the meantime needs no signal.
            let _ = identity.signal(signal);
        }
        found.len()
    }

    fn matches_environment(&self, environment: &[u8]) -> bool {
        let has = |name: &OsStr, value: &OsStr| {
            let variable = [name.as_bytes(), b"=", value.as_bytes()].concat();
            environment.split(|byte| *byte == 0).any(|found| found == variable)
        };
        !self.0.is_empty() && self.0.iter().all(|(name, value)| has(name, value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marker_matches_only_if_all_variables_match_exactly() {
        let mark = EnvironmentMarker::new([("A".into(), "1".into()), ("B".into(), "x y\n".into())]);
        assert!(mark.matches_environment(b"PATH=/bin\0B=x y\n\0A=1\0"));
        for other in [&b"A=1\0"[..], b"A=1\0B=x y\n2\0", b"AA=1\0B=x y\n\0", b"A=11\0B=x y\n\0", b""] {
            assert!(!mark.matches_environment(other), "{other:?}");
        }
        assert!(!EnvironmentMarker::new([]).matches_environment(b"A=1\0"));
    }
}
