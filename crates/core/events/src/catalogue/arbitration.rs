//! Events of the groups that run without quorum. Native ids 21100 to 21119.

use model::GroupName;

catalogue! {
    21100 GroupRunsWithoutQuorum "GROUP_RUNS_WITHOUT_QUORUM" Warning {
        /// the group
        group: GroupName,
    } => "Group {group} runs on this node without quorum."
    cause: "The group has `without_quorum`, and this node has no contact with a leader. Other nodes are down, or the \
            cluster's traffic is blocked.",
    remedy: "`steadfast status` names the missing nodes. Start them, or repair the network. The configuration cannot be \
             changed on this node until then.";

    21101 GroupHadTwoOwners "GROUP_HAD_TWO_OWNERS" Error {
        /// the group
        group: GroupName,
        /// the other owner
        other: String,
        /// the node that keeps the group
        remaining: String,
    } => "Group {group} was running both on this node and on {other}; it stays on {remaining}."
    cause: "The group has `without_quorum`, and its network was partitioned. No gateway showed which side was cut off.",
    remedy: "The conflict is resolved automatically, and `steadfast history GROUP` shows its duration. A default gateway \
             on the group's network, or a second cluster network, prevents most such conflicts.";

    21102 OwnerUndetectable "OWNER_UNDETECTABLE" Warning {
        /// the group
        group: GroupName,
        /// the result of the probes
        problem: String,
    } => "This node cannot detect the owner of group {group} by its address: {problem}."
    cause: "The nodes are not on the same link, a filter drops ARP or neighbour discovery, or a router, a switch or a \
            cloud network answers in place of the owner. Blocked cluster traffic may then cause two owners, and a node \
            that boots alone may not start the group.",
    remedy: "Repair the link, or turn off proxy ARP and ARP suppression for the address. Otherwise remove \
             `without_quorum` and add a tiebreaker with `steadfast quorum set`, or accept the risk with \
             `without_quorum = \"run_unchecked\"`.";

    21103 GroupBlockedWithoutQuorum "GROUP_BLOCKED_WITHOUT_QUORUM" Error {
        /// the group
        group: GroupName,
        /// why the group does not run here
        reason: String,
    } => "Group {group} needs no quorum, but cannot run on this node: {reason}."
    cause: "The node's link is down, the node has lost its gateway together with another node, a host answers for the \
            group's address, or the group has failed here.",
    remedy: "Run `steadfast status` on the other nodes, because one of them may run the group. This node takes part again \
             when the cause is gone.";

    21104 WithdrawalPending "WITHDRAWAL_PENDING" Information {
        /// the group
        group: GroupName,
        /// the nodes
        nodes: String,
    } => "A removal that concerns group {group} takes effect when these nodes have stored it or are confirmed down: \
          {nodes}."
    cause: "The group had `without_quorum`, and that key, the group, a resource or a possible owner was removed. A node \
            with the old database could still run the group as it was.",
    remedy: "Nothing is needed for a member that is up. Start one that is down. For a node that is evicted or will not \
             return, delete its data directory or keep it powered off, and run `steadfast node confirm-down NODE`.";
}
