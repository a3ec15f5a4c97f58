//! Looks into the network namespace of a container or a drill.

use optional_fs::kernel;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};

/// The directory in `/proc` of the first of these processes that has another network namespace than this one.
pub fn find_private_network(pids: &[i32]) -> io::Result<Option<PathBuf>> {
    let own = kernel::link_target("/proc/thread-self/ns/net")?;
    let mut dirs = pids.iter().map(|pid| Path::new("/proc").join(pid.to_string()));
    // The link of a process that is exiting cannot be read.
    Ok(dirs.find(|dir| dir.join("ns/net").read_link().is_ok_and(|namespace| Some(namespace) != own)))
}

/// Runs `work` on a thread in the network namespace of a process.
pub fn run_in_network<T: Send>(
    proc_dir: &Path,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    let namespace = File::open(proc_dir.join("ns/net"))?;
    let inside = || {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        work()
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, inside)?;
        thread.join().map_err(|_| io::Error::other("the thread panicked"))?
    })
}
