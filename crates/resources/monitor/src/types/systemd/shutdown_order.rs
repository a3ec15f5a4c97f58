//! Keeps a unit running during a system shutdown until the cluster stops it.
//!
//! Each unit is ordered before [`TARGET`], and that target before the daemon, so at shutdown the units' stop jobs wait
//! until the daemon has exited. The daemon's own stop requests must then bypass that order.
//!
//! An order applies only between units that both have a job, and the target has one only at shutdown. A direct
//! `Before=steadfast.service` would also apply to `systemctl stop steadfast`, and would delay the start of the daemon
//! until the unit's job has finished: at boot, and after a crash, when the lease is running out.

use super::bus::{Arg, BusError, Connection};
use std::path::Path;
use std::{fs, io};

const TARGET: &str = "steadfast-units.target";
const DAEMON: &str = "steadfast.service";

/// The target does not exist at boot, where it would order enabled units before the daemon.
const RUNTIME_UNIT_DIR: &str = "/run/systemd/system";

/// Units that are ordered after the daemon. A unit that follows one of them would form an ordering cycle, which systemd
/// resolves by dropping an arbitrary job.
const AFTER_DAEMON: [&str; 4] = [DAEMON, "multi-user.target", "graphical.target", "default.target"];

/// The drop-in's line for a unit that is ordered after the units `after`; empty if it would form a cycle.
pub(super) fn drop_in_line(after: &[String]) -> String {
    let forms_cycle = after.iter().any(|unit| AFTER_DAEMON.contains(&unit.as_str()));
    if forms_cycle { String::new() } else { format!("Before={TARGET}\n") }
}

/// Writes the unit file of the target. Returns whether systemd must be reloaded.
pub(super) fn install_target() -> io::Result<bool> {
    let path = Path::new(RUNTIME_UNIT_DIR).join(TARGET);
    let text = format!(
        "# Written by Steadfast. At shutdown, it keeps the cluster's units running until the cluster has moved them.\n\
         [Unit]\nDescription=Units managed by Steadfast\nBefore={DAEMON}\nIgnoreOnIsolate=yes\n"
    );
    if fs::read_to_string(&path).is_ok_and(|known| known == text) {
        return Ok(false);
    }
    fs::write(path, text).map(|()| true)
}

/// Activates the target, so that a shutdown gives it a stop job.
pub(super) async fn start_target(connection: &Connection) -> Result<(), BusError> {
    connection.call_manager("StartUnit", &[Arg::Text(TARGET), Arg::Text("ignore-dependencies")]).await
}

/// Lets the pending stop job of `unit` run now, if it would otherwise wait for the exit of the daemon that requested
/// it. `before` is the unit's `Before` property, in which an administrator may have named the daemon directly.
pub(super) async fn unblock_stop(
    connection: &Connection,
    unit: &str,
    before: &[String],
) -> Result<(), BusError> {
    for blocker in before.iter().filter(|other| [TARGET, DAEMON].contains(&other.as_str())) {
        if matches!(connection.unit_state(blocker).await?.job.as_str(), "stop" | "restart") {
            // systemd merges this request into the pending job. The jobs for dependent units remain.
            return connection
                .call_manager("StopUnit", &[Arg::Text(unit), Arg::Text("ignore-dependencies")])
                .await;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_that_follows_the_daemon_is_not_ordered_before_it() {
        assert_eq!(drop_in_line(&["network.target".to_owned()]), "Before=steadfast-units.target\n");
        assert_eq!(drop_in_line(&["multi-user.target".to_owned()]), "");
    }
}
