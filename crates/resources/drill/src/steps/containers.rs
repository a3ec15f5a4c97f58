//! Adapts the limits of a container to the copy, which has no cgroup controllers and cannot raise a hard limit.

use model::desired::{Ulimit, Value};
use resource_api::Instance;
use rustix::process::{Resource, getrlimit};

/// The number of open files and of processes that Podman allows by default.
const PODMAN_DEFAULT_LIMIT: u64 = 1 << 20;

/// Removes the cgroup limits of a container, and caps its `ulimits` at the hard limits of this process.
pub(super) fn within_own_limits(mut instance: Instance) -> Instance {
    let Some(keys) = instance.kind.facts().container else { return instance };
    instance.parameters.retain(|name, _| !keys.cgroup_limits.contains(&name.as_str()));
    if let Some(Value::List(items)) =
        instance.parameters.get_mut(keys.ulimits).filter(|list| **list != Value::List(Vec::new()))
    {
        // Given any limit, Podman raises these two as well.
        for name in ["nofile=", "nproc="] {
            if !items.iter().any(|item| item.starts_with(name)) {
                items.push(format!("{name}{PODMAN_DEFAULT_LIMIT}"));
            }
        }
        for item in items {
            if let Ok(limit) = item.parse::<Ulimit>()
                && let Some(maximum) =
                    resource_of(limit.name).and_then(|resource| getrlimit(resource).maximum)
            {
                *item = Ulimit { soft: limit.soft.min(maximum), hard: limit.hard.min(maximum), ..limit }
                    .to_string();
            }
        }
    }
    instance
}

fn resource_of(name: &str) -> Option<Resource> {
    Some(match name {
        "core" => Resource::Core,
        "cpu" => Resource::Cpu,
        "data" => Resource::Data,
        "fsize" => Resource::Fsize,
        "locks" => Resource::Locks,
        "memlock" => Resource::Memlock,
        "msgqueue" => Resource::Msgqueue,
        "nice" => Resource::Nice,
        "nofile" => Resource::Nofile,
        "nproc" => Resource::Nproc,
        "rss" => Resource::Rss,
        "rtprio" => Resource::Rtprio,
        "rttime" => Resource::Rttime,
        "sigpending" => Resource::Sigpending,
        "stack" => Resource::Stack,
        _ => return None,
    })
}
