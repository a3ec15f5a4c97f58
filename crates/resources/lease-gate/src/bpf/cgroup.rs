//! Cgroup gates: each gated cgroup has a program and a map that holds one deadline.
//!
//! The cgroup references the program, so the program and its map are freed with the cgroup. A cgroup that is recreated
//! at the same path has no gate; it is recognized by its different ID.

use super::call::{self, Beside, Hook, Map, MapKind, Program, ProgramKind};
use super::program::cgroup_gate;
use crate::error::{GateError, is, system};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

const HOOKS: [Hook; 2] = [Hook::CgroupIn, Hook::CgroupOut];

/// The key of the map's only value.
const ONLY: [u8; 4] = [0; 4];

/// The gated cgroups known to this process.
#[derive(Debug)]
pub(super) struct Cgroups {
    /// The name of the programs and maps.
    name: String,
    known: BTreeMap<PathBuf, Gated>,
}

#[derive(Debug)]
struct Gated {
    /// The cgroup ID, which is the inode number of its directory.
    number: u64,
    deadline: Map,
    program: Program,
}

impl Cgroups {
    pub(super) fn new(name: &str) -> Self {
        Self { name: format!("{name}_cg"), known: BTreeMap::new() }
    }

    /// Sets the deadline of a cgroup, and installs its gate first if necessary.
    pub(super) fn set(&mut self, path: &Path, deadline_boot_ns: u64) -> Result<(), GateError> {
        // A renewal must not query the cgroup's programs: the query can block while other processes modify cgroups.
        let (dir, cgroup_id) = folder(path)?;
        if let Some(gated) = self.known.get(path).filter(|gated| gated.number == cgroup_id) {
            let written = gated.deadline.set(&ONLY, deadline_boot_ns);
            return written.map_err(system(format!("set the deadline of the cgroup {}", path.display())));
        }
        has_programs(path, &dir)?;
        let installed = put(&dir, cgroup_id, &self.name, Some(deadline_boot_ns));
        if let Some(gated) = installed.map_err(system(format!("gate the cgroup {}", path.display())))? {
            self.known.insert(path.to_owned(), gated);
        }
        Ok(())
    }

    /// The deadline of a cgroup, or `None` if it is not gated. Adopts a gate that a previous daemon installed.
    pub(super) fn deadline(&mut self, path: &Path) -> Result<Option<u64>, GateError> {
        let (dir, cgroup_id) = open(path)?;
        let read_error = || system(format!("read the gate of the cgroup {}", path.display()));
        if self.known.get(path).is_none_or(|gated| gated.number != cgroup_id) {
            self.known.remove(path);
            if let Some(gated) = put(&dir, cgroup_id, &self.name, None).map_err(read_error())? {
                self.known.insert(path.to_owned(), gated);
            }
        }
        let Some(gated) = self.known.get(path) else { return Ok(None) };
        gated.deadline.get(&ONLY).map_err(read_error())
    }

    /// Removes the gate of a cgroup. A cgroup that no longer exists is not an error.
    pub(super) fn remove(&mut self, path: &Path) -> Result<(), GateError> {
        self.known.remove(path);
        let dir = match open(path) {
            Err(GateError::NoCgroup { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                return Ok(());
            }
            other => other?.0,
        };
        let detach_all = || -> io::Result<()> {
            for hook in HOOKS {
                while let Some(found) = find(&dir, hook, &self.name)? {
                    call::detach(target(&dir), hook, found.descriptor.as_fd())?;
                }
            }
            Ok(())
        };
        detach_all().map_err(system(format!("remove the gate of the cgroup {}", path.display())))
    }

    pub(super) fn remove_all(mut self) -> Result<(), GateError> {
        let paths: Vec<_> = self.known.keys().cloned().collect();
        paths.iter().try_for_each(|path| self.remove(path))
    }

    /// Reattaches programs that were detached externally, and forgets removed cgroups. Returns the number repaired.
    pub(super) fn mend(&mut self) -> usize {
        let mut repaired = 0;
        self.known.retain(|path, gated| {
            let Ok((dir, cgroup_id)) = open(path) else { return false };
            if cgroup_id == gated.number {
                // A failed repair is retried on the next call.
                repaired += usize::from(complete(&dir, &self.name, &gated.program).unwrap_or(false));
            }
            cgroup_id == gated.number
        });
        repaired
    }
}

/// Adopts the cgroup's existing gate. If there is none, creates one, provided that `deadline` is given.
fn put(dir: &OwnedFd, cgroup_id: u64, name: &str, deadline: Option<u64>) -> io::Result<Option<Gated>> {
    let mut found = None;
    for hook in HOOKS {
        found = found.or(find(dir, hook, name)?);
    }
    let map = found.as_ref().and_then(|found| found.maps.first().copied());
    let map = match (map, deadline) {
        (Some(id), _) => call::map(id)?,
        (None, Some(_)) => Map::create(MapKind::Array, 4, 1, name)?,
        (None, None) => return Ok(None),
    };
    // Set the deadline before attaching the program, so that no permitted packet is dropped.
    if let Some(deadline) = deadline {
        map.set(&ONLY, deadline)?;
    }
    let program =
        call::load(ProgramKind::Cgroup, &cgroup_gate(map.descriptor()), name).and_then(call::described)?;
    complete(dir, name, &program)?;
    Ok(Some(Gated { number: cgroup_id, deadline: map, program }))
}

/// Attaches `program` to both hooks, replacing an older program of ours. Returns whether either hook lacked it.
fn complete(dir: &OwnedFd, name: &str, program: &Program) -> io::Result<bool> {
    let mut missing = false;
    for hook in HOOKS {
        let found = find(dir, hook, name)?;
        if found.as_ref().is_some_and(|found| found.id == program.id) {
            continue;
        }
        let position = found.as_ref().map_or(Beside::Others, |old| Beside::InsteadOf(old.descriptor.as_fd()));
        call::attach(target(dir), hook, program.descriptor.as_fd(), position)?;
        missing = true;
    }
    Ok(missing)
}

/// Returns our program on the hook, if one is attached.
fn find(dir: &OwnedFd, hook: Hook, name: &str) -> io::Result<Option<Program>> {
    for id in call::query(target(dir), hook)? {
        if let Some(found) = call::program(id)?.filter(|found| found.name == name) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

fn target(dir: &OwnedFd) -> u32 {
    dir.as_raw_fd().cast_unsigned()
}

fn open(path: &Path) -> Result<(OwnedFd, u64), GateError> {
    let (dir, cgroup_id) = folder(path)?;
    has_programs(path, &dir)?;
    Ok((dir, cgroup_id))
}

/// Opens a directory and returns its inode number, without checking that it is a cgroup.
fn folder(path: &Path) -> Result<(OwnedFd, u64), GateError> {
    let open = || -> io::Result<(OwnedFd, u64)> {
        let dir =
            rustix::fs::open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        let cgroup_id = rustix::fs::fstat(&dir)?.st_ino;
        Ok((dir, cgroup_id))
    };
    open().map_err(|source| GateError::NoCgroup { path: path.to_owned(), source })
}

/// Fails unless the directory is a cgroup v2, which is detected by querying its programs.
fn has_programs(path: &Path, dir: &OwnedFd) -> Result<(), GateError> {
    match call::query(target(dir), Hook::CgroupIn) {
        Err(source) if is(&source, Errno::BADF) || is(&source, Errno::INVAL) => {
            Err(GateError::NoCgroup { path: path.to_owned(), source })
        }
        _ => Ok(()),
    }
}
