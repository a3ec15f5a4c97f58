//! Checks that the node's Podman and its OCI runtime can start a container in the resource's cgroup.
//!
//! `podman info` takes up to seconds, so it runs in the background and its result is cached.

use super::podman::{podman_job, run};
use nonpoison::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const INFO_FORMAT: &str = "--format={{.Version.Version}} {{.Host.OCIRuntime.Path}}";

/// Earlier versions lack `podman rm --time`.
const MAJOR_VERSION_MIN: u32 = 4;

/// The runtimes with which Podman accepts `--cgroups=disabled`.
const RUNTIMES: [&str; 2] = ["crun", "krun"];

/// The age at which a result is refreshed. Each Podman command mounts the storage, which the journal records.
const RESULT_AGE_MAX: Duration = Duration::from_secs(600);

/// The same age for a problem, whose repair should be noticed soon.
const PROBLEM_AGE_MAX: Duration = Duration::from_secs(10);

/// The cached result of the check.
#[derive(Clone, Default)]
pub(super) struct RuntimeCheck(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    is_running: bool,
    finished_at: Option<Instant>,
    /// The program of a suitable runtime.
    runtime: Option<PathBuf>,
    problem: Option<String>,
}

impl State {
    fn is_outdated(&self) -> bool {
        let age_max = if self.problem.is_some() { PROBLEM_AGE_MAX } else { RESULT_AGE_MAX };
        self.finished_at.is_none_or(|finished_at| finished_at.elapsed() >= age_max)
            || self.runtime.as_ref().is_some_and(|runtime| !runtime.exists())
    }
}

impl RuntimeCheck {
    /// Returns the problem that the last check found, and starts another check if that one is outdated.
    pub(super) fn problem(&self) -> Option<String> {
        let mut state = self.0.lock();
        if !state.is_running && state.is_outdated() {
            state.is_running = true;
            scheduling::spawn(self.clone().refresh());
        }
        state.problem.clone()
    }

    /// A failure of Podman itself is no problem here, because the lookup of the images reports it.
    async fn refresh(self) {
        let info = match podman_job(&["info", INFO_FORMAT]) {
            Ok(job) => run(job).await.ok(),
            Err(_) => None,
        };
        let result = info.as_deref().and_then(evaluate);
        let (runtime, problem) = (result.clone().and_then(Result::ok), result.and_then(Result::err));
        *self.0.lock() = State { is_running: false, finished_at: Some(Instant::now()), runtime, problem };
    }
}

/// Returns the program of the runtime, or the problem; `None` if the output is not understood.
fn evaluate(info: &str) -> Option<Result<PathBuf, String>> {
    let (version, path) = info.trim().split_once(' ')?;
    let name = path.rsplit('/').next()?;
    if version.split('.').next()?.parse::<u32>().ok()? < MAJOR_VERSION_MIN {
        return Some(Err(format!(
            "Podman {version} is too old; upgrade it to version {MAJOR_VERSION_MIN} or later"
        )));
    }
    if !RUNTIMES.iter().any(|runtime| name.starts_with(runtime)) {
        return Some(Err(format!(
            "Podman uses the runtime {name}, but containers require crun; run `apt install crun` or `dnf install crun`, \
             and check `runtime` in containers.conf"
        )));
    }
    Some(Ok(path.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn podman_4_with_crun_is_required() {
        for version in ["4.3.1", "5.4.2", "10.0.0-dev"] {
            assert_eq!(evaluate(&format!("{version} /usr/bin/crun\n")), Some(Ok("/usr/bin/crun".into())));
        }
        let problem = |info| evaluate(info).unwrap().unwrap_err();
        assert!(problem("3.4.4 /usr/bin/crun").starts_with("Podman 3.4.4 is too old"));
        assert!(problem("5.4.2 /usr/sbin/runc").contains("the runtime runc"));
        assert_eq!(["", "unknown /usr/bin/runc"].map(evaluate), [None, None]);
    }
}
