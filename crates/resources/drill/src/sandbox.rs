//! The daemon's handle of a drill: its cgroup, its limits and its supervisor process.

use crate::error::{Context as _, DrillError};
use crate::messages::{OWN_PROGRAM, Request, Role};
use crate::overlap;
use crate::supervisor::limits;
use process::{Cgroup, Job, Termination};
use resource_api::drill::{DrillPlan, DrillResult};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A drill may use this fraction of the available memory for its processes, and as much for its files.
const MEMORY_DIVISOR: u64 = 4;

const MEMORY_BYTES_MIN: u64 = 64 << 20;
const MEMORY_BYTES_MAX: u64 = 2 << 30;

/// The size limit of a result, which lists the paths that the drill used.
const RESULT_BYTES_MAX: usize = 8 << 20;

/// Each step has its own timeout. This one ends a drill whose own processes hang.
const DRILL_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The time in which killed processes exit, unless they are blocked in the kernel.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// The environment of one drill. Creating and dropping it accesses the file system.
pub struct Sandbox {
    cgroup: Cgroup,
    run_dir: PathBuf,
    request: Request,
}

impl Sandbox {
    /// Creates the cgroups. `run_dir` is the directory of the node's resource monitors.
    pub fn create(run_dir: &Path, node: String, plan: DrillPlan) -> Result<Self, DrillError> {
        let base = Cgroup::writable_base().filter(|_| rustix::process::geteuid().is_root());
        let base = base.ok_or("the daemon needs root privileges and cgroup v2").context("create a cgroup")?;
        let memory_bytes = (available_memory() / MEMORY_DIVISOR).min(MEMORY_BYTES_MAX);
        if memory_bytes < MEMORY_BYTES_MIN {
            return Err(DrillError::LowMemory);
        }
        // The daemon's cgroup has processes, so it cannot delegate controllers.
        let has_controllers = |dir: &&Path| {
            fs::read_to_string(dir.join("cgroup.subtree_control")).is_ok_and(|list| list.contains("memory"))
        };
        let parent = base.ancestors().filter(has_controllers).last().unwrap_or(&base);
        let id = blake3::hash(run_dir.as_os_str().as_encoded_bytes()).to_hex();
        let name = format!("steadfast-drill-{}", &id[..8]);
        // A daemon that was killed leaves it behind, with the counters of its last drill.
        remove_cgroup_tree(&parent.join(&name));
        let cgroup = Cgroup::open_or_create(parent, &name).context("create a cgroup")?;
        let (scratch_dir, copy) = (run_dir.join("drill-root"), cgroup.path().join("copy"));
        let request = Request { plan, node, scratch_dir, cgroup: copy, memory_bytes };
        let sandbox = Self { cgroup, run_dir: run_dir.to_owned(), request };
        limits::set_kernel_limits(sandbox.cgroup.path(), memory_bytes)?;
        for dir in [&sandbox.request.scratch_dir, &sandbox.request.cgroup, &sandbox.supervisor_cgroup()] {
            fs::create_dir_all(dir).context(format_args!("create {}", dir.display()))?;
        }
        overlap::announce(run_dir, Some(&sandbox.cgroup), &sandbox.request.plan)
            .context("announce the drill")?;
        Ok(sandbox)
    }

    fn supervisor_cgroup(&self) -> PathBuf {
        self.cgroup.path().join("supervisor")
    }

    /// Runs the drill. Call [`Self::kill`] afterwards, also if the future was dropped.
    pub async fn run(&self) -> Result<DrillResult, DrillError> {
        let job = Job {
            cgroup: Cgroup::open(&self.supervisor_cgroup()),
            input: Some(serde_json::to_vec(&self.request).context("encode the plan")?),
            output_max: RESULT_BYTES_MAX,
            separate_stderr: true,
            ..Job::new(OWN_PROGRAM).arg(Role::Supervisor.argument())
        };
        let ended = process::run(&job, DRILL_TIMEOUT).await.context("start the drill")?;
        limits::check_kernel_limits(self.cgroup.path(), self.request.memory_bytes)?;
        match ended.termination {
            Termination::Exited(0) => serde_json::from_str(&ended.output).context("decode the result")?,
            Termination::Exited(_) => Err(ended.errors.trim()).context("run the drill"),
            Termination::Signalled(_) => Err(DrillError::Interrupted),
            Termination::TimedOut => Err(DrillError::Limit("one hour".to_owned())),
        }
    }

    /// Kills all processes of the drill, and returns the CPU time that they used.
    pub async fn kill(&self) -> Duration {
        self.cgroup.kill(KILL_TIMEOUT).await;
        limits::cpu_time(self.cgroup.path())
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // Whatever remains is killed by the next drill, or by a monitor that finds the announcement.
        let _ = fs::write(self.cgroup.path().join("cgroup.kill"), "1");
        if remove_cgroup_tree(self.cgroup.path()) {
            let _ = overlap::announce(&self.run_dir, None, &self.request.plan);
        }
    }
}

/// Returns whether the cgroup is gone.
fn remove_cgroup_tree(dir: &Path) -> bool {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_cgroup_tree(&entry.path());
        }
    }
    fs::remove_dir(dir).is_ok()
}

fn available_memory() -> u64 {
    limits::read_counter(&fs::read_to_string("/proc/meminfo").unwrap_or_default(), "MemAvailable:") << 10
}
