//! Detects that a drill ran during a check of a real resource (rule D6).
//!
//! The node sees the processes of a drill, and agents look for their service with `pgrep`. The daemon announces each
//! drill in a file: its cgroup on the first line, which is emptied afterwards, and then the types of its resources.

use model::TypeName;
use process::Cgroup;
use resource_api::drill::{DrillPlan, DrillStep};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const KILL_TIMEOUT: Duration = Duration::from_secs(5);

fn announcement_path(run_dir: &Path) -> PathBuf {
    run_dir.join("drill-cgroup")
}

pub(crate) fn announce(run_dir: &Path, cgroup: Option<&Cgroup>, plan: &DrillPlan) -> std::io::Result<()> {
    let mut text = cgroup.map(|cgroup| cgroup.path().display().to_string()).unwrap_or_default();
    for step in &plan.steps {
        if let DrillStep::Resource { instance, .. } = step {
            text.extend(["\n", instance.kind.as_str()]);
        }
    }
    file_store::write_unsynced(&announcement_path(run_dir), text)
}

/// The period of one check.
#[derive(Debug)]
pub struct Overlap {
    path: PathBuf,
    modified: Option<SystemTime>,
}

impl Overlap {
    /// Begins the period.
    pub fn begin(run_dir: &Path) -> Self {
        let path = announcement_path(run_dir);
        Self { modified: modified(&path), path }
    }

    /// Whether a drill may have falsified the check of a resource of this type. Any drill can cause a failure, but only
    /// one of the same type a success. If the drill still runs, it is killed, so that the check can be repeated.
    pub async fn must_repeat(self, kind: &TypeName, is_success: bool) -> bool {
        // An unreadable announcement may name any type.
        let Ok(announced) = confined::if_found(fs::read_to_string(&self.path)) else { return true };
        let announced = announced.unwrap_or_default();
        if is_success && !announced.lines().any(|line| line == kind.as_str()) {
            return false;
        }
        let running = announced.lines().next().and_then(|path| Cgroup::open(Path::new(path)));
        if let Some(cgroup) = &running {
            cgroup.kill(KILL_TIMEOUT).await;
        }
        running.is_some() || modified(&self.path) != self.modified
    }
}

fn modified(path: &Path) -> Option<SystemTime> {
    path.metadata().ok()?.modified().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_missing_announcement_means_that_no_drill_ran() {
        let (dir, kind) = (tempfile::tempdir().unwrap(), "process".parse().unwrap());
        assert!(!Overlap::begin(dir.path()).must_repeat(&kind, true).await);
        fs::create_dir(announcement_path(dir.path())).unwrap();
        assert!(Overlap::begin(dir.path()).must_repeat(&kind, true).await);
    }
}
