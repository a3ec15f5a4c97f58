//! Cgroup gates: each gated cgroup has a program and a map that holds one deadline.
//!
//! The cgroup references the program, so the program and its map are freed with the cgroup. A cgroup that is recreated
//! at the same path has no gate; it is recognized by its different ID.

use super::program::cgroup_gate;
use super::syscall::{self, AttachPosition, Hook, Map, MapKind, Program, ProgramKind};
use crate::error::{GateError, is_errno, system_error};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

const HOOKS: [Hook; 2] = [Hook::CgroupInetIngress, Hook::CgroupInetEgress];

/// The key of the map's only value.
const DEADLINE_KEY: [u8; 4] = [0; 4];

/// The gated cgroups known to this process.
#[derive(Debug)]
pub(super) struct CgroupGates {
    /// The name of the programs and maps.
    name: String,
    known: BTreeMap<PathBuf, GatedCgroup>,
}

#[derive(Debug)]
struct GatedCgroup {
    /// The cgroup ID, which is the inode number of its directory.
    cgroup_id: u64,
    deadline: Map,
    program: Program,
}

impl CgroupGates {
    pub(super) fn new(name: &str) -> Self {
        Self { name: format!("{name}_cg"), known: BTreeMap::new() }
    }

    /// Sets the deadline of a cgroup, and installs its gate first if necessary.
    pub(super) fn set_deadline(&mut self, path: &Path, deadline_boot_ns: u64) -> Result<(), GateError> {
        // A renewal must not query the cgroup's programs: the query can block while other processes modify cgroups.
        let (dir, cgroup_id) = open_dir(path)?;
        if let Some(gated) = self.known.get(path).filter(|gated| gated.cgroup_id == cgroup_id) {
            let written = gated.deadline.set(&DEADLINE_KEY, deadline_boot_ns);
            return written
                .map_err(system_error(format!("set the deadline of the cgroup {}", path.display())));
        }
        ensure_cgroup_v2(path, &dir)?;
        let installed = install_or_adopt(&dir, cgroup_id, &self.name, Some(deadline_boot_ns));
        if let Some(gated) = installed.map_err(system_error(format!("gate the cgroup {}", path.display())))? {
            self.known.insert(path.to_owned(), gated);
        }
        Ok(())
    }

    /// The deadline of a cgroup, or `None` if it is not gated. Adopts a gate that a previous daemon installed.
    pub(super) fn deadline(&mut self, path: &Path) -> Result<Option<u64>, GateError> {
        let (dir, cgroup_id) = open_cgroup(path)?;
        let read_error = || system_error(format!("read the gate of the cgroup {}", path.display()));
        if self.known.get(path).is_none_or(|gated| gated.cgroup_id != cgroup_id) {
            self.known.remove(path);
            if let Some(gated) = install_or_adopt(&dir, cgroup_id, &self.name, None).map_err(read_error())? {
                self.known.insert(path.to_owned(), gated);
            }
        }
        let Some(gated) = self.known.get(path) else { return Ok(None) };
        gated.deadline.get(&DEADLINE_KEY).map_err(read_error())
    }

    /// Removes the gate of a cgroup. A cgroup that no longer exists is not an error.
    pub(super) fn remove(&mut self, path: &Path) -> Result<(), GateError> {
        self.known.remove(path);
        let dir = match open_cgroup(path) {
            Err(GateError::NoCgroup { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                return Ok(());
            }
            other => other?.0,
        };
        let detach_all = || -> io::Result<()> {
            for hook in HOOKS {
                while let Some(found) = find_own_program(&dir, hook, &self.name)? {
                    syscall::detach(attach_target(&dir), hook, found.descriptor.as_fd())?;
                }
            }
            Ok(())
        };
        detach_all().map_err(system_error(format!("remove the gate of the cgroup {}", path.display())))
    }

    pub(super) fn remove_all(mut self) -> Result<(), GateError> {
        let paths: Vec<_> = self.known.keys().cloned().collect();
        paths.iter().try_for_each(|path| self.remove(path))
    }

    /// Reattaches programs that were detached externally, and forgets removed cgroups. Returns the number repaired.
    pub(super) fn repair(&mut self) -> usize {
        let mut repaired = 0;
        self.known.retain(|path, gated| {
            let Ok((dir, cgroup_id)) = open_cgroup(path) else { return false };
            if cgroup_id == gated.cgroup_id {
                // A failed repair is retried on the next call.
                repaired += usize::from(ensure_attached(&dir, &self.name, &gated.program).unwrap_or(false));
            }
            cgroup_id == gated.cgroup_id
        });
        repaired
    }
}

/// Adopts the cgroup's existing gate. If there is none, creates one, provided that `deadline` is given.
fn install_or_adopt(
    dir: &OwnedFd,
    cgroup_id: u64,
    name: &str,
    deadline: Option<u64>,
) -> io::Result<Option<GatedCgroup>> {
    let mut found = None;
    for hook in HOOKS {
        found = found.or(find_own_program(dir, hook, name)?);
    }
    let map = found.as_ref().and_then(|found| found.maps.first().copied());
    let map = match (map, deadline) {
        (Some(id), _) => syscall::open_map(id)?,
        (None, Some(_)) => Map::create(MapKind::Array, 4, 1, name)?,
        (None, None) => return Ok(None),
    };
    // Set the deadline before attaching the program, so that no permitted packet is dropped.
    if let Some(deadline) = deadline {
        map.set(&DEADLINE_KEY, deadline)?;
    }
    let program = syscall::load_program(ProgramKind::CgroupSkb, &cgroup_gate(map.descriptor()), name)
        .and_then(syscall::describe_program)?;
    ensure_attached(dir, name, &program)?;
    Ok(Some(GatedCgroup { cgroup_id, deadline: map, program }))
}

/// Attaches `program` to both hooks, replacing an older program of ours. Returns whether either hook lacked it.
fn ensure_attached(dir: &OwnedFd, name: &str, program: &Program) -> io::Result<bool> {
    let mut missing = false;
    for hook in HOOKS {
        let found = find_own_program(dir, hook, name)?;
        if found.as_ref().is_some_and(|found| found.id == program.id) {
            continue;
        }
        let position =
            found.as_ref().map_or(AttachPosition::Any, |old| AttachPosition::Replace(old.descriptor.as_fd()));
        syscall::attach(attach_target(dir), hook, program.descriptor.as_fd(), position)?;
        missing = true;
    }
    Ok(missing)
}

/// Returns our program on the hook, if one is attached.
fn find_own_program(dir: &OwnedFd, hook: Hook, name: &str) -> io::Result<Option<Program>> {
    for id in syscall::query_program_ids(attach_target(dir), hook)? {
        if let Some(found) = syscall::open_program(id)?.filter(|found| found.name == name) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

fn attach_target(dir: &OwnedFd) -> u32 {
    dir.as_raw_fd().cast_unsigned()
}

fn open_cgroup(path: &Path) -> Result<(OwnedFd, u64), GateError> {
    let (dir, cgroup_id) = open_dir(path)?;
    ensure_cgroup_v2(path, &dir)?;
    Ok((dir, cgroup_id))
}

/// Opens a directory and returns its inode number, without checking that it is a cgroup.
fn open_dir(path: &Path) -> Result<(OwnedFd, u64), GateError> {
    let open = || -> io::Result<(OwnedFd, u64)> {
        let dir =
            rustix::fs::open(path, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        let cgroup_id = rustix::fs::fstat(&dir)?.st_ino;
        Ok((dir, cgroup_id))
    };
    open().map_err(|source| GateError::NoCgroup { path: path.to_owned(), source })
}

/// Fails unless the directory is a cgroup v2, which is detected by querying its programs.
fn ensure_cgroup_v2(path: &Path, dir: &OwnedFd) -> Result<(), GateError> {
    match syscall::query_program_ids(attach_target(dir), Hook::CgroupInetIngress) {
        Err(source) if is_errno(&source, Errno::BADF) || is_errno(&source, Errno::INVAL) => {
            Err(GateError::NoCgroup { path: path.to_owned(), source })
        }
        _ => Ok(()),
    }
}
