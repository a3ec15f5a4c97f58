//! Events about the cluster configuration, notifications, health checks and attributes. Ids 20600 to 20699.

catalogue! {
    20601 ConfigurationApplied "CONFIGURATION_APPLIED" Information {
        /// the user who applied the configuration
        by: String,
        /// a summary of the changes
        summary: String,
    } => "The cluster configuration was changed by {by}: {summary}."
    cause: "`steadfast apply` was run, or the equivalent API request was made.",
    remedy: "No action is needed. `steadfast config history` lists the versions of the cluster configuration, and \
             `steadfast config rollback` undoes the latest change.";

    20616 ConfigurationRolledBack "CONFIGURATION_ROLLED_BACK" Warning {
        /// the version that failed
        version: u64,
        /// the version that was restored
        restored: u64,
        /// why the change failed
        problem: String,
    } => "Version {version} of the cluster configuration failed, and version {restored} was restored: {problem}"
    cause: "The change was applied with `--rollback-on-failure`, and a group that it affects failed or did not start \
            before the timeout.",
    remedy: "`steadfast config diff VERSION` shows the change that failed. Correct the file, and apply it again.";

    20602 ConfigurationRefused "CONFIGURATION_REFUSED" Warning {
        /// the user who submitted the configuration
        by: String,
        /// why the configuration was rejected
        problem: String,
    } => "A cluster configuration submitted by {by} was rejected, and nothing was changed: {problem}"
    cause: "The file has errors, names another cluster, or is based on a cluster state that has since changed.",
    remedy: "The rejected command printed every error with its line number. Correct the errors, and preview the result \
             with `steadfast apply -f FILE --dry-run`.";

    20603 NotificationFailed "NOTIFICATION_FAILED" Warning {
        /// the name of the `[[notify]]` section
        recipient: String,
        /// the error
        problem: String,
    } => "A notification for {recipient} was not delivered: {problem}."
    cause: "The recipient's command, sendmail or curl failed on this node, or events arrived faster than they could be \
            delivered. A webhook must respond with a 2xx status. The delivery is retried.",
    remedy: "Fix the cause, then run `steadfast notify test NAME`. The alarm clears with the next successful delivery. \
             `steadfast events` still lists every event.";

    20604 NotificationTest "NOTIFICATION_TEST" Information {
        /// the user who requested the test
        by: String,
    } => "This is a test notification, requested by {by}."
    cause: "`steadfast notify test` was run, or a test was sent from the web console.",
    remedy: "No action is needed. `steadfast export` shows which recipients are notified of which events.";

    20605 NodeCheckFailed "NODE_CHECK_FAILED" Warning {
        /// the name of the `[[check]]` section
        check: String,
        /// the error
        problem: String,
    } => "Health check {check} is failing on this node: {problem}."
    cause: "The check's command failed `fall` times in a row. Rules that refer to the check may move groups off this \
            node.",
    remedy: "Run the check's command manually on this node. `steadfast explain GROUP` shows the effect on a group.";

    20606 NodeCheckRecovered "NODE_CHECK_RECOVERED" Information {
        /// the name of the `[[check]]` section
        check: String,
    } => "Health check {check} is passing again on this node."
    cause: "The check's command succeeded `rise` times in a row.",
    remedy: "No action is needed. `steadfast plan` shows whether a group moves back.";

    20607 AttributeChanged "ATTRIBUTE_CHANGED" Information {
        /// the name of the attribute
        attribute: String,
        /// the node or cluster that the attribute belongs to
        holder: String,
        /// the user who made the change
        by: String,
    } => "Attribute {attribute} of {holder} was changed by {by}."
    cause: "`steadfast attribute set` or `unset` was run. Rules that refer to the attribute may move groups.",
    remedy: "No action is needed. `steadfast attribute list` shows the current values.";
}
