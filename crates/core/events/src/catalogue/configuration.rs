//! Changes of the configuration. Own ids 20600 to 20699.

catalogue! {
    20601 ConfigurationApplied "CONFIGURATION_APPLIED" Information {
        /// who asked
        by: String,
        /// what it changed
        summary: String,
    } => "The declaration was changed by {by}: {summary}."
    cause: "`steadfast apply` was run, or its equivalent over the API.",
    remedy: "Nothing is wrong. `steadfast export` prints the declaration; applying an older file undoes it.";

    20602 ConfigurationRefused "CONFIGURATION_REFUSED" Warning {
        /// who asked
        by: String,
        /// why
        problem: String,
    } => "A declaration by {by} was refused, and nothing was changed: {problem}"
    cause: "The file has errors, names another cluster, or was made for a state that has changed since.",
    remedy: "The command that was refused printed every error with its line. Correct them and look at the \
             result first: `steadfast apply -f FILE --dry-run`.";

    20603 NotificationFailed "NOTIFICATION_FAILED" Warning {
        /// the name of the `[[notify]]`
        recipient: String,
        /// why
        problem: String,
    } => "A notification for {recipient} was not delivered: {problem}."
    cause: "Its command, sendmail or curl has failed on this node, or more events came than it could take. A delivery \
            is tried six times in about 13 minutes.",
    remedy: "Mend the cause, and try it with `steadfast notify test NAME`. `steadfast events` has every event.";

    20604 NotificationTest "NOTIFICATION_TEST" Information {
        /// who asked
        by: String,
    } => "This is a test of notifications by {by}."
    cause: "`steadfast notify test` was run, or its button in the console was pressed.",
    remedy: "Nothing is wrong. `steadfast export` shows who is notified of which events.";

    20605 NodeCheckFailed "NODE_CHECK_FAILED" Warning {
        /// the name of the `[[check]]`
        check: String,
        /// why
        problem: String,
    } => "The check {check} fails on this node: {problem}."
    cause: "Its command has failed as often in a row as `fall` says. Rules that ask for it may move groups away.",
    remedy: "Run its command by hand on this node. `steadfast explain GROUP` shows the effect on a group.";

    20606 NodeCheckRecovered "NODE_CHECK_RECOVERED" Information {
        /// the name of the `[[check]]`
        check: String,
    } => "The check {check} succeeds again on this node."
    cause: "Its command has succeeded as often in a row as `rise` says.",
    remedy: "Nothing is wrong. `steadfast plan` shows whether a group returns.";

    20607 AttributeChanged "ATTRIBUTE_CHANGED" Information {
        /// its name
        attribute: String,
        /// the node, or the cluster
        holder: String,
        /// who asked
        by: String,
    } => "The attribute {attribute} of {holder} was changed by {by}."
    cause: "`steadfast attribute set` or `unset` was run. Rules that ask for it may move groups.",
    remedy: "Nothing is wrong. `steadfast attribute list` shows the present values.";
}
