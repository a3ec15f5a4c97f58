//! Recognizes a crashed server of the `pgsqlms` agent (PostgreSQL Automatic Failover).
//!
//! The agent reports a server as stopped only after a clean shutdown. After a crash, every `monitor` and `stop` fails,
//! and Pacemaker fences the node. A server consists only of processes, so it is stopped once these are gone.

use resource_api::{Instance, Outcome};

/// The end of the exit reason with which the agent reports that the control file shows a running server, although
/// nothing accepts connections and no postmaster exists.
const CRASH_REASON: &str = "the instance has probably crashed";

/// Whether a failed probe shows that the server has crashed and has no postmaster.
pub(super) fn has_crashed(instance: &Instance, probe: &Outcome) -> bool {
    instance.kind.as_str() == "ocf:heartbeat:pgsqlms" && probe.text.ends_with(CRASH_REASON)
}
