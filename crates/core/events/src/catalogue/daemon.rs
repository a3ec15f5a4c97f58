//! Events about the daemon's startup and shutdown, its event log and the clock. Native ids 20001 to 20099.

use model::stored::SoftwareVersion;
use model::{Incarnation, NodeName};

catalogue! {
    20001 DaemonStarted "DAEMON_STARTED" Information {
        /// the software version
        software: SoftwareVersion,
        /// the daemon's incarnation, generated at every start
        incarnation: Incarnation,
    } => "The node daemon started (version {software}, incarnation {incarnation})."
    cause: "The service was started, or the machine booted.",
    remedy: "No action is needed. `steadfast status` shows this node's view of the cluster.";

    1063 DaemonStopped "DAEMON_STOPPED" Information {
        /// the reason for the shutdown
        reason: String,
    } => "The node daemon shut down gracefully: {reason}."
    cause: "The service was stopped, or the machine is shutting down.",
    remedy: "No action is needed. To start the daemon again, run `systemctl start steadfast`.";

    20002 UncleanStop "UNCLEAN_STOP" Warning {
        /// the sequence number of the last event of the previous run
        last_seq: u64,
    } => "The previous run of the daemon ended without a graceful shutdown, some time after event {last_seq}."
    cause: "The daemon was killed or crashed, or the machine lost power. Acknowledged changes are preserved.",
    remedy: "Find the cause in the logs. `journalctl -b -1 -e` shows the end of the previous boot, and `journalctl -u \
             steadfast -e` shows the daemon's log.";

    20009 RealTimeRefused "REAL_TIME_REFUSED" Warning {
        /// the error from the kernel
        reason: String,
    } => "The daemon could not get real-time priority ({reason}). Under heavy load, this node may miss heartbeats and \
          lose its groups."
    cause: "The daemon does not run as root or lacks CAP_SYS_NICE, as in many containers; or its cgroup has no \
            real-time budget, as with older Red Hat kernels.",
    remedy: "Start the daemon from its systemd unit (`systemctl start steadfast`), or grant it CAP_SYS_NICE. If its \
             cgroup has no real-time budget, set one in `cpu.rt_runtime_us`. Until then, `profile = \"patient\"` in \
             the cluster configuration tolerates longer pauses.";

    1000 UnexpectedError "UNEXPECTED_ERROR" Critical {
        /// the task of the daemon that failed
        part: String,
        /// the error
        problem: String,
    } => "A task of the daemon failed unexpectedly ({part}): {problem}"
    cause: "This is a bug in Steadfast.",
    remedy: "Restart the daemon with `systemctl restart steadfast`, and report this message together with the output \
             of `journalctl -u steadfast -e`.";

    20003 EventLogDamaged "EVENT_LOG_DAMAGED" Error {
        /// the path of the event log
        path: String,
        /// the new path of the damaged file
        aside: String,
        /// the error
        problem: String,
    } => "The event log {path} is damaged ({problem}). It was moved to {aside}, and a new log was created."
    cause: "The disk is failing, or the file was modified manually. The cluster database is a separate file and is not \
            affected.",
    remedy: "Check for disk errors with `dmesg | tail`. The old events that are still readable are stored as text in \
             the moved file.";

    20004 EventsLost "EVENTS_LOST" Error {
        /// the number of lost events, as far as known
        count: u64,
        /// why the events were lost
        reason: String,
    } => "{count} events of this node could not be stored: {reason}."
    cause: "The disk was full or failing when the events occurred, or the event log was damaged.",
    remedy: "`journalctl -u steadfast` may still show the events. Check the disk with `df -h` and `dmesg | tail`.";

    20007 PlanRecordDamaged "PLAN_RECORD_DAMAGED" Warning {
        /// the path of the plan history
        path: String,
        /// the new path of the damaged file
        aside: String,
        /// the error
        problem: String,
    } => "The plan history {path} is damaged ({problem}). It was moved to {aside}, and a new history was created."
    cause: "The disk is failing, or the file was modified manually. Planning continues, but this node's past plans can \
            no longer be replayed. The cluster database is a separate file and is not affected.",
    remedy: "Check for disk errors with `dmesg | tail`.";

    20008 PlansNotRecorded "PLANS_NOT_RECORDED" Warning {
        /// the number of unrecorded plans, as far as known
        count: u64,
        /// the error
        problem: String,
    } => "{count} plans of this node were not recorded: {problem}."
    cause: "The disk was full, slow or failing. Plans are still computed and executed, but these plans cannot be \
            replayed.",
    remedy: "Check the disk with `df -h` and `dmesg | tail`.";

    20005 ClockDiffers "CLOCK_DIFFERS" Warning {
        /// the peer
        node: NodeName,
        /// the offset of the peer's clock in milliseconds (positive: ahead of this node)
        difference_ms: i64,
    } => "The clock of node {node} differs from this node's clock by {difference_ms} ms."
    cause: "One of the two clocks is not synchronized, or an administrator set it manually. The cluster does not rely \
            on the wall clock, but event timestamps and token expiry do.",
    remedy: "Run `timedatectl` on both nodes to find the unsynchronized clock, and fix it with `timedatectl set-ntp \
             true`.";

    20006 ClockAgrees "CLOCK_AGREES" Information {
        /// the peer
        node: NodeName,
    } => "The clock of node {node} agrees with this node's clock again."
    cause: "The incorrect clock was corrected.",
    remedy: "No action is needed.";
}
