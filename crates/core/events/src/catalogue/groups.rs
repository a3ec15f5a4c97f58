//! Groups: their owners, their wanted state, moves and failures. Own ids 20900 to 20999.

use model::{GroupName, NodeName, ResourceName};

catalogue! {
    1205 GroupFailed "GROUP_FAILED" Error {
        /// which group
        group: GroupName,
        /// how it is
        state: String,
        /// why
        reason: String,
    } => "Group {group} is {state}, and the cluster does no more about it by itself: {reason}."
    cause: "It could not be started or stopped anywhere that it may be, or it failed more often than its \
            `failovers` allow, or what could not be stopped keeps it where it is.",
    remedy: "`steadfast explain GROUP` says what is in the way on each node, and `steadfast group show GROUP` why \
             a resource failed. Once that is mended: `steadfast resource clear RESOURCE`.";

    20950 GroupDown "GROUP_DOWN" Error {
        /// the group
        group: GroupName,
        /// the planner's reason
        reason: String,
    } => "Group {group} is down: {reason}."
    cause: "The group should run, and has not run for more than 12 seconds. No node can start it, its start is slow, \
            or it stopped while in maintenance mode.",
    remedy: "`steadfast explain GROUP` shows the obstacle on each node. If the group should not run, use \
             `steadfast group offline GROUP`. The alarm clears when the group runs.";

    20951 GroupDegraded "GROUP_DEGRADED" Warning {
        /// the group
        group: GroupName,
        /// what is missing
        reason: String,
    } => "Group {group} is degraded: {reason}."
    cause: "A clone has no primary, or runs on fewer nodes than its configuration allows: an instance fails to start, \
            no instance has a promotion score, or a node is down or drained.",
    remedy: "`steadfast group show GROUP` shows the failures, and `steadfast explain GROUP` the obstacle on each node. \
             After a repair, `steadfast resource clear RESOURCE` retries at once.";

    20952 GroupUnprotected "GROUP_UNPROTECTED" Warning {
        /// the group
        group: GroupName,
        /// the loss that it would not survive
        reason: String,
    } => "Group {group} is unprotected: {reason}."
    cause: "The group runs, but would not survive the loss of one more node. A standby, a voter, a watchdog or a fence \
            device is unavailable, or maintenance mode is on.",
    remedy: "`steadfast explain GROUP` shows the forecast for each node. The alarm clears when the protection returns. \
             If equipment was removed on purpose, apply any change of the configuration, even a comment: the group \
             then counts as unprotected by design.";

    20953 GroupAlarmCleared "GROUP_ALARM_CLEARED" Information {
        /// the group
        group: GroupName,
        /// `down`, `degraded` or `unprotected`
        condition: String,
    } => "The alarm that group {group} is {condition} has cleared."
    cause: "The cause of event 20950, 20951 or 20952 has ended, or the group was stopped or reconfigured.",
    remedy: "No action is needed. `steadfast status` shows the current forecast.";

    20901 GroupOwned "GROUP_OWNED" Information {
        /// which group
        group: GroupName,
        /// who has it now
        node: NodeName,
        /// its ownership generation
        generation: u64,
    } => "Group {group} is {node}'s now, in generation {generation}."
    cause: "It is to run there: it was started, moved by hand, moved back, or taken over from a node or a \
            resource that failed.",
    remedy: "Nothing is wrong. `steadfast explain GROUP` says why it is there, and `steadfast plan --history` \
             what was decided when.";

    20902 OwnershipRevoked "OWNERSHIP_REVOKED" Warning {
        /// the lost node
        node: NodeName,
        /// what it had
        groups: String,
    } => "{node} is lost; what it had may be taken over once its lease has ended: {groups}."
    cause: "No heartbeat of the node arrived on any network for longer than the profile's silence, or it was \
            evicted.",
    remedy: "`steadfast explain GROUP` says how long the takeover of a group waits and why. For one that \
             nothing protects, make sure that the node is off, then `steadfast node confirm-down NODE`.";

    20903 NodeConfirmedDown "NODE_CONFIRMED_DOWN" Warning {
        /// which node
        node: NodeName,
        /// what it had
        groups: String,
        /// who asked
        by: String,
    } => "{by} has confirmed that {node} is down; what it had is free: {groups}."
    cause: "`steadfast node confirm-down` was run: a person vouches that nothing runs on that node.",
    remedy: "If the node was not down, its groups may run twice now: power it off at once. `steadfast status` \
             shows where they are.";

    20904 GroupWanted "GROUP_WANTED" Information {
        /// which group
        group: GroupName,
        /// how it is wanted
        wanted: String,
        /// who asked
        by: String,
    } => "{by} wants group {group} {wanted}."
    cause: "`steadfast group online` or `steadfast group offline` was run.",
    remedy: "Nothing is wrong. A group that is wanted offline stays so until `steadfast group online GROUP`.";

    20905 GroupMoveRequested "GROUP_MOVE_REQUESTED" Information {
        /// which group
        group: GroupName,
        /// where to
        to: String,
        /// who asked
        by: String,
    } => "{by} wants group {group} to be moved: {to}."
    cause: "`steadfast group move` was run.",
    remedy: "Nothing is wrong. The group stays where it was moved to until something else is asked for, or it \
             cannot be there.";

    20906 MaintenanceChanged "MAINTENANCE_CHANGED" Warning {
        /// what it is about
        what: String,
        /// whether it is in maintenance now
        on: bool,
        /// who asked
        by: String,
    } => "{by} changed the maintenance of {what}; in maintenance: {on}."
    cause: "`steadfast maintenance` was run. What is in maintenance is looked at, and nothing is done with it.",
    remedy: "While it is true, nothing is restarted or taken over: end it with `steadfast maintenance off`.";

    20907 NodeIntentChanged "NODE_INTENT_CHANGED" Information {
        /// which node
        node: NodeName,
        /// what it is to be
        wanted: String,
        /// who asked
        by: String,
    } => "{by} wants node {node} to be {wanted}."
    cause: "`steadfast node drain`, `steadfast node pause` or `steadfast node resume` was run.",
    remedy: "Nothing is wrong. A node that is drained or paused gets no groups until `steadfast node resume NODE`.";

    20908 FailuresCleared "FAILURES_CLEARED" Information {
        /// of what
        what: String,
        /// who asked
        by: String,
    } => "{by} cleared the failures of {what}."
    cause: "`steadfast resource clear` was run.",
    remedy: "Nothing is wrong. It is tried again wherever it may be.";

    20909 TakeoverNotSafe "TAKEOVER_NOT_SAFE" Critical {
        /// which group
        group: GroupName,
        /// whose it is
        node: NodeName,
        /// why
        reason: String,
    } => "Group {group} stays down: {node}, which has it, is lost, and may still run it: {reason}."
    cause: "What the group runs is exclusive by its processes, and nothing ends those on a node that has stalled: \
            no gate, no watchdog, no fence.",
    remedy: "Make sure that the node is powered off, then `steadfast node confirm-down NODE`. So that it is taken \
             over by itself the next time, `steadfast explain GROUP` names what would make that safe.";

    20910 GuestPausesNotCovered "GUEST_PAUSES_NOT_COVERED" Warning {
        /// how long a pause may be
        limit_ms: u64,
    } => "This node is a virtual machine; leases do not cover a hypervisor that pauses it for longer than {limit_ms} ms."
    cause: "A hypervisor that pauses a guest stops all of its clocks, so its leases seem to it to go on. It notices \
            the pause with its next grant, and stops everything then; until then two nodes may have a group.",
    remedy: "Do not suspend or live-migrate this machine while it has groups: `steadfast node drain NODE` before. If \
             its hypervisor pauses it for no longer than, say, a second, say so in the file (`assume_pause_below = \"1s\"` \
             in `[cluster]`): takeovers from it wait for so much longer, and such pauses are covered.";

    20911 WatchdogArmed "WATCHDOG_ARMED" Information {
        /// its device
        device: String,
        /// what its driver calls it
        identity: String,
        /// its time-out
        timeout_s: u64,
    } => "The watchdog {device} ({identity}) is armed: it restarts this node {timeout_s} s after it was last fed."
    cause: "`watchdog` in steadfast.toml names it, and nothing runs here that the daemon does not know of.",
    remedy: "Nothing is wrong. What is exclusive by its processes is taken over from this node by itself from now on; \
             `steadfast explain GROUP` says after how long.";

    20912 WatchdogNotArmed "WATCHDOG_NOT_ARMED" Error {
        /// its device
        device: String,
        /// why
        problem: String,
    } => "This node goes on without its watchdog {device}: {problem}."
    cause: "The device is missing, in use by another program (systemd's RuntimeWatchdogSec=, the package watchdog), \
            cannot be disarmed or fed, or does not take the time-out.",
    remedy: "Until it is armed, what is exclusive by its processes is not taken over from this node by itself: somebody \
             has to confirm that the node is down. `wdctl` shows the watchdogs of the machine, `fuser -v DEVICE` who \
             has one. It is tried again every few seconds; a change of steadfast.toml needs \
             `systemctl restart steadfast`.";

    20230 WatchdogUnreliable "WATCHDOG_UNRELIABLE" Warning {
        /// its device
        device: String,
    } => "The watchdog {device} is the emulated iTCO_wdt of a virtual machine, and may never reset this node."
    cause: "`watchdog` in steadfast.toml names the chipset watchdog that QEMU emulates in q35 machines. With machine \
            types up to 7.2 it does not reset the guest by default, and the guest cannot detect that. With newer types \
            it resets the guest after twice its timeout, which takeovers from this node wait for.",
    remedy: "Set `watchdog = \"auto\"` in steadfast.toml, which skips this device, and run \
             `systemctl restart steadfast`. For a watchdog outside the guest's kernel, add an i6300esb device to the \
             virtual machine.";

    20913 WatchdogUnfed "WATCHDOG_UNFED" Critical {
        /// which group
        group: GroupName,
        /// within how long the node is restarted
        within_s: u64,
    } => "Group {group} may still run here, its lease has ended, and so the watchdog is not fed any more: this node is \
          restarted within {within_s} s unless the group is stopped before."
    cause: "A resource of the group did not stop, or its monitor does not answer, and nothing but the watchdog keeps it \
            from running on two nodes.",
    remedy: "The group is taken over by another node. `steadfast events --id 1069` says what did not stop; \
             `journalctl -b -1 -e` shows the end of the machine's life before.";

    20914 StrayAddress "STRAY_ADDRESS" Warning {
        /// the node that has it by mistake
        node: NodeName,
        /// which address
        address: String,
        /// the group that it belongs to
        group: GroupName,
        /// its resource
        resource: ResourceName,
    } => "{node} has the address {address} of {group}/{resource}, and does not own the group. Clients may reach the wrong node \
          until the cluster has taken it away."
    cause: "Somebody added the address to that node (`ip address add`), or a network configuration of the machine has it.",
    remedy: "Take the address out of the node's network configuration: the cluster gives it to the owner of the group, \
             which `steadfast status` shows. The owner keeps it, and announces it again.";

    20915 StorageShared "STORAGE_SHARED" Warning {
        /// the storage, in words
        storage: String,
    } => "If this node is lost, its services may wait for a person: {storage}."
    cause: "A service whose packets the kernel stops can still write to its storage. While other machines have the same \
            storage, another node starts the service only once it is certain that this one has ended it.",
    remedy: "`steadfast explain GROUP` says how long a takeover waits. If the service does not write to that storage, \
             give its resource `exclusive = \"gate\"` in the cluster's file, or unmount the storage. A watchdog protects \
             every service.";

    20940 GateUnsafeForStorage "GATE_UNSAFE_FOR_STORAGE" Critical {
        /// the group
        group: GroupName,
        /// the resource
        resource: ResourceName,
        /// the risk and its remedy
        problem: String,
    } => "The configuration of {group}/{resource} is unsafe: {problem}."
    cause: "The resource writes to disks and has `exclusive = \"gate\"`. A lease gate drops only network packets, so a \
            stalled node can still write after another node has started the group.",
    remedy: "Remove `exclusive = \"gate\"` from the resource and run `steadfast apply`; this restarts nothing. For automatic \
             failover, configure a fence device (`fence` in `[[node]]`) or a watchdog (`watchdog` in steadfast.toml).";

    20941 ResourceRestarting "RESOURCE_RESTARTING" Warning {
        /// the group
        group: GroupName,
        /// the resource
        resource: ResourceName,
        /// why it was stopped
        reason: String,
    } => "Resource {group}/{resource} is being restarted on this node: {reason}."
    cause: "The resource failed, its parameters changed, a dependency was restarted, it was found on several nodes, or an \
            administrator ran `steadfast resource restart`.",
    remedy: "No action is needed if the restart was intended. `steadfast events --id 1069` lists failures, and \
             `steadfast plan --history` lists the plans.";

    20942 GroupLeaseExpired "GROUP_LEASE_EXPIRED" Warning {
        /// the group
        group: GroupName,
    } => "Group {group} is being stopped on this node, because its lease expired or its ownership was revoked."
    cause: "The node lost the leader or the quorum, stalled, or had no running daemon for longer than the lease.",
    remedy: "The cluster starts the group again, unless it is in maintenance mode: then run `steadfast maintenance off`. \
             `steadfast status` shows its state.";

    20943 ResourceStoppedWithoutDaemon "RESOURCE_STOPPED_WITHOUT_DAEMON" Warning {
        /// the group
        group: GroupName,
        /// the resource
        resource: ResourceName,
    } => "Resource {group}/{resource} stopped while no daemon was running on this node."
    cause: "The daemon was down for longer than the lease or the restart grace period, so the resource monitor stopped the \
            resource. Or the resource exited in that time.",
    remedy: "The cluster starts the group again, unless it is in maintenance mode: then run `steadfast maintenance off`. \
             `journalctl -u steadfast` shows why the daemon was down.";

    20944 GroupsLeftRunning "GROUPS_LEFT_RUNNING" Warning {
        /// the groups
        groups: String,
        /// the grace period in seconds
        grace_s: u64,
    } => "The daemon exits and leaves groups in maintenance mode running for at most {grace_s} s: {groups}."
    cause: "The daemon was stopped or restarted while these groups were in maintenance mode.",
    remedy: "No action is needed for a restart. Otherwise run `systemctl start steadfast` within the grace period; after it, \
             the resource monitor stops the groups.";

    20945 GroupsNotLeftRunning "GROUPS_NOT_LEFT_RUNNING" Warning {
        /// the groups
        groups: String,
        /// why they cannot keep running
        reason: String,
    } => "The daemon stops groups that are in maintenance mode before it exits: {groups}. Reason: {reason}."
    cause: "A group can outlast its daemon only after the cluster has recorded that. This needs a quorum and protocol 3, and \
            the machine must not be shutting down.",
    remedy: "The groups stay offline until `steadfast maintenance off`. If the cluster uses an older protocol, run \
             `steadfast cluster upgrade` before the next restart.";

    20916 NodePausedAfterRestarts "NODE_PAUSED_AFTER_RESTARTS" Error {
        /// which node
        node: NodeName,
        /// how often it was restarted
        restarts: usize,
    } => "{node} is paused, because its watchdog has restarted it {restarts} times within an hour."
    cause: "A resource could not be stopped there before its lease ended, more than once. Without the pause, the node would \
            get the same group again.",
    remedy: "`steadfast events --id 20913` names the group, and `steadfast events --id 1069` says what did not stop. When \
             that is mended: `steadfast node resume NODE`.";

    20918 NodeFenced "NODE_FENCED" Warning {
        /// the node
        node: NodeName,
        /// the agent that did it
        agent: String,
        /// the reason
        reason: String,
    } => "The agent {agent} switched node {node} off: {reason}. Its groups can start elsewhere."
    cause: "The node was lost, and its groups would have waited for a person or for long; a resource could not be \
            stopped there, not even by force; or an administrator ran `steadfast node fence`.",
    remedy: "The node is powered on again automatically, unless its device is set to leave it off. `steadfast events \
             --node` with its name shows what happened before.";

    20919 FenceFailed "FENCE_FAILED" Critical {
        /// the node
        node: NodeName,
        /// the reason
        problem: String,
    } => "Node {node} was not fenced: {problem}."
    cause: "The fence device or its file cannot be used. Other devices of the node are tried next, and all of them again \
            after 30 seconds.",
    remedy: "Correct the device's file, or mend the device. If the node is off for certain: `steadfast node confirm-down`.";

    20920 FenceDeviceUnusable "FENCE_DEVICE_UNUSABLE" Error {
        /// the node that it would switch off
        node: NodeName,
        /// the reason
        problem: String,
    } => "The fence device of {node} cannot be relied on: {problem}."
    cause: "The device, its network or its file cannot be used, or it switches another machine. Every node asks each \
            device every 5 minutes.",
    remedy: "Mend it before the node is lost: `steadfast status` shows the alarm until the device answers.";

    20930 FenceDeferred "FENCE_DEFERRED" Warning {
        /// the node
        node: NodeName,
        /// why it would be fenced
        reason: String,
    } => "Node {node} is not fenced although {reason}: no other node would start its groups."
    cause: "The groups are in maintenance mode, are wanted offline, or have no other node that can run them.",
    remedy: "The node is fenced as soon as another node would start one of them. `steadfast explain GROUP` shows what \
             prevents that.";

    20931 FenceDeviceDistrusted "FENCE_DEVICE_DISTRUSTED" Critical {
        /// the node that it should switch off
        node: NodeName,
        /// the device's file
        device: String,
        /// the evidence
        reason: String,
    } => "The fence device {device} of {node} is no longer used: {reason}."
    cause: "The device controls another outlet or machine, or only one of two power supplies. Another machine may have \
            been power-cycled, and groups that were taken over may have run on two nodes.",
    remedy: "Check the data of those groups. Correct the device's file on all nodes, then run `steadfast node fence NODE \
             --device FILE`: a verified reboot restores the trust.";

    20932 PowerOnFailed "POWER_ON_FAILED" Error {
        /// the node
        node: NodeName,
        /// the device's file
        device: String,
        /// the agent's error
        problem: String,
    } => "Node {node} was fenced, and {device} failed to power it on again: {problem}."
    cause: "The device became unreachable, or its account may only switch the power off.",
    remedy: "Power the node on yourself. `steadfast status` shows an alarm until it is back.";

    20933 FenceVerified "FENCE_VERIFIED" Information {
        /// the node
        node: NodeName,
        /// the device's file
        device: String,
    } => "Node {node} has rebooted after it was fenced by {device}."
    cause: "The node is back, and reports another boot than before the fence.",
    remedy: "Nothing is wrong. If the device was distrusted, it is used again; `steadfast status` shows no alarm for it.";

    20921 StorageFenced "STORAGE_FENCED" Warning {
        /// the node
        node: NodeName,
        /// the agent that did it
        agent: String,
    } => "The agent {agent} cut node {node} off from its storage. Its groups can start elsewhere."
    cause: "The node was lost, and its groups would have waited for a person or for long.",
    remedy: "The node unfences itself when it is back and has stopped its former groups. `steadfast events --node` with \
             its name shows what happened before.";

    20917 DuplicateAddress "DUPLICATE_ADDRESS" Warning {
        /// which address
        address: String,
        /// the group that it belongs to
        group: GroupName,
        /// its resource
        resource: ResourceName,
        /// the interface on whose network the other host is
        interface: String,
        /// the hardware address of the other host
        host: Option<String> = "unknown",
    } => "Another host uses the address {address} of {group}/{resource}, which is online on this node. Clients may reach that \
          host instead. It is on the network of {interface}, and its hardware address is {host}."
    cause: "Somebody gave the address to a machine outside the cluster: by hand, by DHCP, or with a copy of a virtual \
            machine.",
    remedy: "Find the machine by its hardware address in the switch's tables or the DHCP server's leases, and take the \
             address from it (`ip address del ADDRESS dev INTERFACE`). `arping -c 3 ADDRESS` from a third host shows who \
             answers. The group stays online here, and the address is announced every 10 s.";
}
