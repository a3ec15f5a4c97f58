//! Finds the ports that the drilled services need.

use crate::messages::Request;
use observation::{ServiceCgroups, sockets};
use resource_api::drill::DrillStep;
use resource_api::listener::{Listener, Transport};
use std::io;
use std::path::{Path, PathBuf};

/// The TCP listeners in the copy. A unit that a service merely depends on may already run on the node, where its port
/// is then no obstacle. Programs share UDP ports, and only the real service shows whether it can.
pub(super) fn list_own(proc_dir: &Path, request: &Request) -> Vec<Listener> {
    let list = || -> io::Result<Vec<Listener>> {
        let dependencies = ServiceCgroups::read(find_other_units(request)?)?;
        let mut bound = observation::run_in_network(proc_dir, sockets::list_bound)?;
        bound.retain(|socket| {
            socket.listener.transport == Transport::Tcp && !dependencies.owns_socket(socket)
        });
        Ok(bound.into_iter().map(|socket| socket.listener).collect())
    };
    // The copy may have exited. As in the static checks, a port that cannot be checked counts as free.
    list().unwrap_or_default()
}

/// The cgroups of the services in the copy that are no step of the drill.
fn find_other_units(request: &Request) -> io::Result<Vec<PathBuf>> {
    let is_own = |name: &str| {
        request.plan.steps.iter().any(|step| {
            let DrillStep::Resource { instance, .. } = step else { return false };
            instance.kind.unit().is_some_and(|unit| unit.strip_suffix(".service").unwrap_or(unit) == name)
        })
    };
    let (mut pending, mut others) = (vec![request.cgroup.clone()], Vec::new());
    while let Some(slice) = pending.pop() {
        for child in optional_fs::kernel::list_subdirs(&slice)? {
            match child.file_name().and_then(|name| name.to_str()?.rsplit_once('.')) {
                Some((_, "slice")) => pending.push(child),
                Some((name, "service")) if !is_own(name) => others.push(child),
                _ => {}
            }
        }
    }
    Ok(others)
}
