//! Events about resource monitors, resource types and resource failures. Native ids 20800 to 20899.

use model::TypeName;

catalogue! {
    1049 AddressInUse "ADDRESS_IN_USE" Error {
        /// the resource
        resource: String,
        /// the resource type
        kind: TypeName,
        /// a description of the conflicting host
        problem: String,
    } => "Resource {resource} of type {kind} has an address conflict on this node: {problem}"
    cause: "Another host on the network responds for the address. The address was assigned manually or by another \
            cluster, or a previous owner of the group could not release it.",
    remedy: "Find the host by the MAC address in the message (`ip neigh`, or the switch's tables), and remove the \
             address from it. Then check `steadfast status`.";

    1058 PluginNotLoadable "PLUGIN_NOT_LOADABLE" Error {
        /// the resource types that are unavailable on this node
        types: String,
        /// the plug-in's library
        plugin: String,
        /// the library that must be repaired
        library: String,
        /// the missing symbol
        symbol: Option<String> = "none",
        /// the expected file or version
        expected: String,
        /// the file or version found
        found: String,
        /// any further problems
        more: Option<String> = "none",
        /// the command that fixes the problem
        command: String,
    } => "The resource types {types} cannot be used on this node, because the plug-in {plugin} cannot be loaded. \
          Library: {library}. Missing symbol: {symbol}. Expected: {expected}. Found: {found}.[ Other problems: \
          {more}.] Fix: {command}."
    cause: "A file that the plug-in depends on is missing, damaged or has the wrong version, usually because an \
            installer overwrote it with an older one. This was detected without executing the plug-in. The rest of the \
            node is not affected.",
    remedy: "Apply the fix in the message. The plug-in is retried automatically within seconds, and event 20803 \
             reports success. Until then, `steadfast type list` shows on which nodes it can be used.";

    1059 PluginStartupFailed "PLUGIN_STARTUP_FAILED" Error {
        /// the resource types that are unavailable on this node
        types: String,
        /// the plug-in's library
        plugin: String,
        /// the startup error, or how the process exited
        problem: String,
        /// the last output of the plug-in
        printed: Option<String> = "none",
    } => "The resource types {types} cannot be used on this node, because the plug-in {plugin} failed to start: \
          {problem}[; output: {printed}]"
    cause: "The library was loaded, but its startup function returned an error, crashed or hung, or it implements \
            another version of the plug-in interface.",
    remedy: "The error comes from the plug-in itself: contact its vendor. `steadfast type test TYPE --library FILE` \
             tests the plug-in in isolation. It is retried once a minute, and whenever one of its files changes.";

    1066 DataDamaged "DATA_DAMAGED" Warning {
        /// the resource
        resource: String,
        /// the resource type
        kind: TypeName,
        /// a description of the damage
        problem: String,
        /// the last output of the file system check
        output: Option<String> = "none",
    } => "The data of resource {resource} of type {kind} is damaged: {problem}[; output: {output}]"
    cause: "The file system check found errors that it does not repair automatically. The disk, its cable or its \
            controller may be failing, or two hosts wrote to the disk at the same time.",
    remedy: "Keep the group offline, make a copy of the device, and repair the file system manually (`fsck`). Then \
             check `steadfast status`.";

    1069 ResourceFailed "RESOURCE_FAILED" Error {
        /// the resource
        resource: String,
        /// the resource type
        kind: TypeName,
        /// the operation that failed, or how the failure was detected
        occasion: String,
        /// the error
        problem: String,
        /// the last output of the resource
        output: Option<String> = "none",
    } => "Resource {resource} of type {kind} failed ({occasion}): {problem}[; output: {output}]"
    cause: "The resource's service exited, does not respond, or could not be brought online or offline. The error and \
            the output come from the resource type.",
    remedy: "`steadfast logs GROUP/RESOURCE` shows more output, and `steadfast status` the current state of the group. \
             `steadfast type test TYPE` tests the resource type in isolation.";

    1146 MonitorDied "MONITOR_DIED" Error {
        /// the resource types or plug-in that the monitor runs
        monitor: String,
        /// the process ID
        pid: u32,
        /// how the process exited
        how: String,
        /// the resources that the monitor managed
        resources: String,
        /// the last output of the monitor
        printed: Option<String> = "none",
    } => "The resource monitor for {monitor} (process {pid}) {how}; it is being restarted. Affected resources: \
          {resources}.[ Output: {printed}]"
    cause: "A resource type or an agent caused the monitor to crash or hang, or the process was killed. Running \
            resources keep running.",
    remedy: "A single occurrence needs no action: the new monitor adopts the running resources. If it recurs, \
             `journalctl -u steadfast -e` shows the monitor's output, and `steadfast type test TYPE` tests a resource \
             type in isolation.";

    20801 MonitorReplaced "MONITOR_REPLACED" Information {
        /// the resource types or plug-in that the monitor runs
        monitor: String,
        /// the number of resources assigned to the monitor
        resources: u64,
    } => "A new resource monitor for {monitor} is running, and is probing the resources of the previous monitor \
          (count: {resources})."
    cause: "The previous monitor exited, as reported by event 1146.",
    remedy: "No action is needed.";

    20802 MonitorNotStarted "MONITOR_NOT_STARTED" Error {
        /// the resource types or plug-in that the monitor should run
        monitor: String,
        /// the error
        problem: String,
    } => "The resource monitor for {monitor} could not be started on this node: {problem}"
    cause: "The monitor's executable is missing, damaged or has the wrong version, or the machine has run out of \
            memory or processes. The daemon keeps retrying.",
    remedy: "`steadfast type list` shows which resource types this node cannot run in the meantime. `journalctl -u \
             steadfast -e` shows the monitor's output.";

    20835 GroupHookFailed "GROUP_HOOK_FAILED" Warning {
        /// the group that the hook belongs to
        group: model::GroupName,
        /// the state that this node entered
        state: String,
        /// the error
        problem: String,
    } => "A hook of group {group} for the state {state} failed on this node: {problem}."
    cause: "The command of a `[[group.hook]]` could not be started, exited with a status other than 0, or exceeded its \
            timeout. The group is not affected, and the command is not repeated.",
    remedy: "Run the command manually on this node. `steadfast export` shows the hooks of the group.";

    20803 PluginLoadable "PLUGIN_LOADABLE" Information {
        /// the resource types that are available again
        types: String,
        /// the plug-in's library
        plugin: String,
    } => "The plug-in {plugin} can be loaded again: the resource types {types} can be used on this node."
    cause: "The problem reported by event 1058 or 1059 was fixed.",
    remedy: "No action is needed.";

    20810 DiskNotReserved "DISK_NOT_RESERVED" Warning {
        /// the resource
        resource: String,
        /// what prevents the reservation
        problem: String,
    } => "The disk of {resource} is not reserved: {problem}."
    cause: "The disk supports persistent reservations, but it has a partition that the group does not use, another group \
            or the disk witness uses it, or multipathd or another program registers a key. The disk may accept \
            writes from other nodes, and a takeover requires a watchdog or a fence device.",
    remedy: "Remove the cause that the message names, and restart the resource. To use the disk without a reservation, \
             for example with `fence_mpath`, set `reservation = \"off\"`.";

    20825 ImageNotReady "IMAGE_NOT_READY" Error {
        /// the container, as GROUP/RESOURCE
        resource: String,
        /// the problem and the command that fixes it
        problem: String,
    } => "This node is not ready for the container {resource}: {problem}."
    cause: "The node lacks the image, or has a different image under that name than the owner of the group. Images are \
            never pulled during a start, because a failover must not depend on a registry.",
    remedy: "Run the command in the message; the node is ready again within seconds. To update a container, load the \
             new image under a new tag on all nodes, and then change `image` in the cluster configuration.";

    20840 ProbePortInUse "PROBE_PORT_IN_USE" Error {
        /// the load balancer probe, as GROUP/RESOURCE
        resource: String,
        /// the program that uses the port
        problem: String,
    } => "The port of the load balancer probe {resource} is not available on this node: {problem}."
    cause: "Another program listens on the port. A load balancer may take it for the probe and send clients to this \
            node, and the node cannot take over the group.",
    remedy: "Stop that program, or change `port` in the cluster configuration and in the load balancer. `ss -ltnp` lists \
             the listening programs.";
}
