//! The memory, CPU and task limits of a container.
//!
//! Podman creates no cgroup, so the monitor sets the limits on the resource's cgroup, in [`Cgroup::limited_dir`]. They
//! also cover `podman run`, conmon and `health_command`.

use crate::types::params;
use model::desired::{ByteSize, CpuLimit};
use process::Cgroup;
use resource_api::{Failure, Instance, Outcome};
use std::fs;
use std::path::{Path, PathBuf};

/// The kernel's default period of the CPU quota, in microseconds.
const CPU_PERIOD_US: u64 = 100_000;

/// One limit, in the terms of cgroup v2.
struct Limit {
    parameter: &'static str,
    controller: &'static str,
    /// The content of the file `CONTROLLER.max`; `None` if the parameter is not set.
    value: Option<String>,
}

/// The limits of a container that has at least one.
pub(super) struct CgroupLimits {
    limits: [Limit; 3],
    /// The parent of the container's cgroup.
    pub(super) dir: PathBuf,
    name: String,
}

impl CgroupLimits {
    /// `resources_dir` is the parent of the cgroups without limits.
    pub(super) fn from_instance(instance: &Instance, resources_dir: &Path) -> Result<Option<Self>, Outcome> {
        let memory = super::spec::parse_optional(instance, "memory_limit", ByteSize::parse_memory_limit)?;
        let cpus = super::spec::parse_optional(instance, "cpus", str::parse::<CpuLimit>)?;
        let has_pids = instance.parameters.contains_key("pids_limit");
        let pids = has_pids.then(|| params::number_with_minimum(instance, "pids_limit")).transpose()?;
        let quota = cpus.map(|cpus| format!("{} {CPU_PERIOD_US}", cpus.millicpus * CPU_PERIOD_US / 1_000));
        let limits = [
            Limit {
                parameter: "memory_limit",
                controller: "memory",
                value: memory.map(|size| size.0.to_string()),
            },
            Limit { parameter: "cpus", controller: "cpu", value: quota },
            Limit { parameter: "pids_limit", controller: "pids", value: pids.map(|pids| pids.to_string()) },
        ];
        let is_limited = limits.iter().any(|limit| limit.value.is_some());
        let name = instance.id.file_name();
        Ok(is_limited.then(|| Self { limits, dir: Cgroup::limited_dir(resources_dir), name }))
    }

    /// Enables the controllers that the limits need.
    pub(super) fn enable_controllers(&self) -> Result<(), Outcome> {
        let root = self.dir.parent().unwrap_or(&self.dir);
        for Limit { parameter, controller, .. } in self.limits.iter().filter(|limit| limit.value.is_some()) {
            let enable = |dir: &Path| fs::write(dir.join("cgroup.subtree_control"), format!("+{controller}"));
            let enabled =
                enable(root).and_then(|()| fs::create_dir_all(&self.dir)).and_then(|()| enable(&self.dir));
            enabled.map_err(|error| {
                let why = format!(
                    "`{parameter}` requires the cgroup v2 controller `{controller}`, which cannot be enabled in {}: \
                     {error}; check that `cat /proc/cmdline` has neither `cgroup_disable` nor \
                     `systemd.unified_cgroup_hierarchy=0`, or remove the parameter",
                    root.display()
                );
                Outcome::failed(Failure::NotInstalled, why)
            })?;
        }
        Ok(())
    }

    /// Sets the limits before a start. The controllers must be enabled.
    pub(super) fn apply(&self) -> Result<(), Outcome> {
        let failed = |why| Outcome::failed(Failure::Generic, why);
        let cgroup =
            Cgroup::open_or_create(&self.dir, &self.name).map_err(|error| failed(error.to_string()))?;
        for Limit { parameter, controller, value } in &self.limits {
            let file = cgroup.path().join(format!("{controller}.max"));
            // The cgroup may still have the limits of an earlier configuration.
            if value.is_some() || file.exists() {
                fs::write(&file, value.as_deref().unwrap_or("max")).map_err(|error| {
                    failed(format!("cannot write `{parameter}` to {}: {error}", file.display()))
                })?;
            }
            if *controller == "memory" {
                // Otherwise the container would swap instead of reaching its limit. Without swap, the file is absent.
                let _ = fs::write(
                    cgroup.path().join("memory.swap.max"),
                    if value.is_some() { "0" } else { "max" },
                );
            }
        }
        Ok(())
    }

    /// Adds to a failure that the container has reached its memory limit, if it has.
    pub(super) fn explain(&self, outcome: Outcome) -> Outcome {
        if outcome.is_success() {
            return outcome;
        }
        let events = fs::read_to_string(self.dir.join(&self.name).join("memory.events")).unwrap_or_default();
        match events.lines().find_map(|line| line.strip_prefix("oom ")) {
            None | Some("0") => outcome,
            Some(_) => Outcome {
                text: format!("{}; the container has reached its `memory_limit`", outcome.text),
                ..outcome
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn limits_are_written_in_the_format_of_the_kernel() {
        let root = tempfile::tempdir().unwrap();
        let cgroup = root.path().join("node-limited/web+app");
        fs::create_dir_all(&cgroup).unwrap();
        for file in [root.path().join("cgroup.procs"), cgroup.join("cgroup.procs"), cgroup.join("pids.max")] {
            fs::write(file, "").unwrap();
        }
        let instance = json!({"id": {"group": "web", "resource": "app"}, "type": "container",
            "parameters": {"cpus": "1.5", "memory_limit": "1GiB"}});
        let resources_dir = root.path().join("unit/node/resources");
        let limits = CgroupLimits::from_instance(&serde_json::from_value(instance).unwrap(), &resources_dir);
        limits.unwrap().unwrap().apply().unwrap();
        let read = |file| fs::read_to_string(cgroup.join(file)).unwrap();
        let files = ["cpu.max", "memory.max", "memory.swap.max", "pids.max"];
        assert_eq!(files.map(read), ["150000 100000", "1073741824", "0", "max"]);
    }
}
