//! Cgroup gates: each gated cgroup has a program and a map that holds one deadline.
//!
//! The cgroup references the program, so the program and its map are freed with the cgroup. A cgroup that is recreated
//! at the same path has no gate; it is recognized by its different ID.
//!
//! A socket outlives its process while it has unsent data. Such an orphaned socket must not transmit after a successor
//! has started, so a gate is never simply detached (see [`CgroupGates::remove`]).

use super::cgroup_tree::CgroupTree;
use super::cgroup_watch::CgroupWatch;
use super::program::cgroup_gate;
use super::syscall::{self, AttachPosition, Hook, Map, MapKind, Program, ProgramKind};
use crate::error::{GateError, is_errno, system_error};
use crate::{clock, sockets};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use std::collections::HashMap;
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
    known: HashMap<PathBuf, GatedCgroup>,
    watch: CgroupWatch,
    /// The gates of removed cgroups, until their deadlines pass. They still apply to orphaned sockets.
    retired: Vec<(PathBuf, Map)>,
}

#[derive(Debug)]
struct GatedCgroup {
    /// The cgroup ID, which is the inode number of its directory.
    cgroup_id: u64,
    /// The [`CgroupWatch::epoch`] in which the path was last found to have this ID. `None` if it is not watched.
    verified_in: Option<u64>,
    deadline: Map,
    program: Program,
}

impl GatedCgroup {
    fn set_deadline(&self, path: &Path, deadline_boot_ns: u64) -> Result<(), GateError> {
        let written = self.deadline.set(&DEADLINE_KEY, deadline_boot_ns);
        written.map_err(|error| {
            system_error(format!("set the deadline of the cgroup {}", path.display()))(error)
        })
    }
}

impl CgroupGates {
    pub(super) fn new(name: &str) -> Self {
        Self {
            name: format!("{name}_cg"),
            known: HashMap::new(),
            watch: CgroupWatch::default(),
            retired: Vec::new(),
        }
    }

    /// Records that the cgroup which was known at `path` no longer exists.
    fn retire(&mut self, path: &Path) {
        self.retired.extend(self.known.remove_entry(path).map(|(path, gated)| (path, gated.deadline)));
    }

    /// Sets the deadline of a cgroup, and installs its gate first if necessary.
    pub(super) fn set_deadline(&mut self, path: &Path, deadline_boot_ns: u64) -> Result<(), GateError> {
        let epoch = self.watch.epoch();
        if let Some(gated) = self.known.get(path).filter(|gated| gated.verified_in == Some(epoch)) {
            return gated.set_deadline(path, deadline_boot_ns);
        }
        // The watch precedes the lookup, so that no removal falls between them.
        let verified_in = self.watch.add(path).then_some(epoch);
        // A renewal must not query the cgroup's programs: the query can block while other processes modify cgroups.
        let (dir, cgroup_id) = open_dir(path)?;
        if let Some(gated) = self.known.get_mut(path).filter(|gated| gated.cgroup_id == cgroup_id) {
            gated.verified_in = verified_in;
            return gated.set_deadline(path, deadline_boot_ns);
        }
        self.retire(path);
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
            self.retire(path);
            if let Some(gated) = install_or_adopt(&dir, cgroup_id, &self.name, None).map_err(read_error())? {
                self.known.insert(path.to_owned(), gated);
            }
        }
        let Some(gated) = self.known.get(path) else { return Ok(None) };
        gated.deadline.get(&DEADLINE_KEY).map_err(read_error())
    }

    /// Stops gating `path`, without releasing the data that its sockets have buffered. A cgroup that no longer exists is
    /// not an error.
    pub(super) fn remove(&mut self, path: &Path) -> Result<(), GateError> {
        let removed = match self.deadline(path) {
            Ok(Some(deadline)) => self.replace_or_detach(path, deadline),
            Ok(None) => Ok(()),
            Err(GateError::NoCgroup { source, .. }) if source.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        };
        self.retire(path);
        for (_, deadline) in self.retired.extract_if(.., |(retired, _)| retired == path) {
            let closed = deadline.set(&DEADLINE_KEY, 0);
            closed.map_err(system_error(format!("close the gate of the cgroup {}", path.display())))?;
        }
        removed
    }

    /// An empty cgroup is replaced, and its gate stays with its sockets. The gate of one that still has processes is
    /// detached, after the connections that may hold stale data have been destroyed.
    fn replace_or_detach(&self, path: &Path, deadline_boot_ns: u64) -> Result<(), GateError> {
        let tree =
            CgroupTree::read(path).map_err(system_error(format!("list the cgroup {}", path.display())))?;
        if tree.replace_if_empty().map_err(system_error(format!("replace the cgroup {}", path.display())))? {
            return Ok(());
        }
        let is_open = deadline_boot_ns > clock::boot_now_ns();
        sockets::destroy_cgroup_sockets(&tree.ids, is_open)
            .map_err(system_error(format!("terminate the connections of the cgroup {}", path.display())))?;
        let (dir, _) = open_cgroup(path)?;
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
        let (mut repaired, mut removed) = (0, Vec::new());
        for (path, gated) in &self.known {
            match open_dir(path) {
                // A failed repair is retried on the next call.
                Ok((dir, cgroup_id)) if cgroup_id == gated.cgroup_id => {
                    repaired +=
                        usize::from(ensure_attached(&dir, &self.name, &gated.program).unwrap_or(false));
                }
                Err(GateError::NoCgroup { source, .. }) if source.kind() != io::ErrorKind::NotFound => {}
                _ => removed.push(path.clone()),
            }
        }
        removed.iter().for_each(|path| self.retire(path));
        let now = clock::boot_now_ns();
        self.retired.retain(|(_, map)| !map.get(&DEADLINE_KEY).is_ok_and(|deadline| deadline <= Some(now)));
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
    Ok(Some(GatedCgroup { cgroup_id, verified_in: None, deadline: map, program }))
}

/// Attaches `program` to both hooks, replacing an older program of ours. Returns whether either hook lacked it.
fn ensure_attached(dir: &OwnedFd, name: &str, program: &Program) -> io::Result<bool> {
    let mut missing = false;
    for hook in HOOKS {
        if syscall::query_program_ids(attach_target(dir), hook)?.contains(&program.id) {
            continue;
        }
        let found = find_own_program(dir, hook, name)?;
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
