//! Ends the processes that an agent leaves running although its `stop` succeeds.
//!
//! Agents such as `nginx` and `apache` report success without stopping anything if the configuration file or the PID
//! file is missing. The server would then keep running while another node starts it.
//!
//! This applies only to agents whose processes are known to be the resource itself. Other agents may start a daemon
//! that the whole node shares, such as `rpcbind` or `iscsid`.

use model::TypeName;
use model::catalogue::Confinement;
use process::Cgroup;
use resource_api::{Failure, Outcome};
use rustix::process::{Pid, Signal, kill_process};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The longest time between SIGTERM and SIGKILL.
const GRACE_PERIOD_MAX: Duration = Duration::from_secs(10);

/// Ends the remaining processes of a stopped resource before `until`, and removes its cgroup.
pub(super) async fn end(kind: &TypeName, cgroup: &Cgroup, until: Instant) -> Result<(), Outcome> {
    let is_confined =
        matches!(kind.facts().confinement, Confinement::Confined | Confinement::NeedsConfirmation);
    if is_confined && !matches!(cgroup.is_empty(), Ok(true)) && !terminate(cgroup, until).await {
        let text = match cgroup.is_empty() {
            Ok(_) => "`stop` succeeded, but processes of the resource survive SIGKILL".to_owned(),
            Err(error) => format!("`stop` succeeded, but processes of the resource may remain: {error}"),
        };
        return Err(Outcome::failed(Failure::Generic, text));
    }
    // Removal fails while the cgroup still contains processes.
    let _ = cgroup.remove();
    Ok(())
}

/// SIGTERM comes first, so that a database can save its data. Returns whether the cgroup is known to be empty.
async fn terminate(cgroup: &Cgroup, until: Instant) -> bool {
    for pid in cgroup.pids().unwrap_or_default().into_iter().filter_map(Pid::from_raw) {
        // The process may have exited since it was listed.
        let _ = kill_process(pid, Signal::TERM);
    }
    let time_left = || until.saturating_duration_since(Instant::now());
    let kill_at = Instant::now() + GRACE_PERIOD_MAX.min(time_left() / 2);
    while !matches!(cgroup.is_empty(), Ok(true)) && Instant::now() < kill_at {
        sleep(POLL_INTERVAL).await;
    }
    cgroup.kill(time_left()).await
}
