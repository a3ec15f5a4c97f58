//! Events about networks, peer links and rejected traffic. Native ids 20400 to 20499.

use model::{Endpoint, GroupName, NodeName, ResourceName};

catalogue! {
    1123 PeerNetworkLost "PEER_NETWORK_LOST" Warning {
        /// the peer
        node: NodeName,
        /// the peer's address on that network
        address: Endpoint,
    } => "Heartbeats from node {node} at {address} have stopped; this network path is considered down."
    cause: "The peer's cable, port, address or firewall on that network is faulty, or the network itself has failed. \
            There is no further effect while the peer is reachable on another network.",
    remedy: "`steadfast status` shows whether one peer or all peers are unreachable on that network. If all are, the \
             fault is this node's cable or the switch. Repair it before the remaining network fails too.";

    1122 PeerNetworkBack "PEER_NETWORK_BACK" Information {
        /// the peer
        node: NodeName,
        /// the peer's address on that network
        address: Endpoint,
    } => "Heartbeats from node {node} at {address} have resumed."
    cause: "The network has recovered.",
    remedy: "No action is needed. If the link is flapping, check the cables and switch ports.";

    20410 NodeUnreachable "NODE_UNREACHABLE" Error {
        /// the node
        node: NodeName,
        /// what fails, and in which direction
        problem: String,
    } => "Node {node} sends heartbeats but cannot be used: {problem}."
    cause: "A firewall rule, a route or a switch drops packets in one direction or for one protocol, or the node's \
            disk has stalled. No groups are placed on the node. Its groups are taken over when its lease expires or \
            when the leader needs to send it an order.",
    remedy: "Allow TCP and UDP on the cluster port in both directions between all members (`nft list ruleset`), and \
             check the disk of `data_dir` on that node. The node is used again automatically.";

    20411 NodeReachable "NODE_REACHABLE" Information {
        /// the node
        node: NodeName,
    } => "Node {node} exchanges requests with the leader and replicates the database again."
    cause: "The fault reported by event 20410 has cleared.",
    remedy: "No action is needed. `steadfast status` shows where the groups run now.";

    20412 PeerLinkBroken "PEER_LINK_BROKEN" Warning {
        /// the node that reports the fault
        node: NodeName,
        /// what fails, and in which direction
        problem: String,
    } => "Node {node} has a broken link to a member that is up: {problem}."
    cause: "A firewall rule, a route or a switch drops traffic between two members. The cluster works while the leader \
            reaches both, but they may be unable to form a quorum when the leader is lost.",
    remedy: "Allow TCP and UDP on the cluster port in both directions between all members, including the witness (`nft \
             list ruleset`).";

    20430 PathProbeFailed "PATH_PROBE_FAILED" Error {
        /// the node that sent the probe
        node: NodeName,
        /// what fails, with the path MTU if it was measured
        problem: String,
    } => "Node {node} cannot send full-size messages on a new connection: {problem}."
    cause: "A switch, a tunnel or an interface drops packets above its MTU without an ICMP error, or a firewall \
            rejects new connections. Heartbeats are small, so the member is still up, but an election would fail.",
    remedy: "Raise the MTU of that path, or lower the MTU of both interfaces to the measured size with `ip link set \
             DEVICE mtu BYTES`. `ping -M do -s BYTES ADDRESS` tests a size. If no size was measured, also check the \
             firewall (`nft list ruleset`). The alarm clears within seconds of the repair.";

    20431 PathProbePassed "PATH_PROBE_PASSED" Information {
        /// the address of the other member
        address: Endpoint,
    } => "Full-size messages reach {address} on new connections again."
    cause: "The fault reported by event 20430 has cleared.",
    remedy: "No action is needed.";

    20432 PeerRefuses "PEER_REFUSES" Error {
        /// the node whose address responds
        node: NodeName,
        /// the reason for the refusal
        reason: String,
    } => "Node {node} responds, but refuses this node: {reason}."
    cause: "One of the two machines was restored from a snapshot that is older than a rotation of the keys, this node \
            was evicted or has an incompatible version, or the address now belongs to another cluster. The other \
            machine is running, and may be running the groups.",
    remedy: "Do not force quorum. Run `steadfast status` on both machines. On the side that has quorum, evict the \
             outdated node and create a token; then run `steadfast join` on the outdated node.";

    20420 ContainerNetworkRepaired "CONTAINER_NETWORK_REPAIRED" Warning {
        /// the group
        group: GroupName,
        /// the container
        resource: ResourceName,
    } => "The packet forwarding of container {group}/{resource} was removed from this node, and has been restored \
          without a restart."
    cause: "The firewall was reloaded or flushed, which deletes Podman's rules, or `net.ipv4.ip_forward` was turned \
            off. Published ports and outgoing connections did not work until the repair.",
    remedy: "No action is needed. To avoid the interruption, let the firewall's configuration replace only its own \
             tables instead of running `flush ruleset`, or run `podman network reload --all` after each reload.";

    1127 InterfaceFailed "INTERFACE_FAILED" Error {
        /// the address
        address: Endpoint,
        /// the error
        problem: String,
    } => "This node cannot listen on its address {address}: {problem}. The daemon keeps retrying."
    cause: "The address in `networks` is not (yet) assigned to this machine, its interface is down, or another program \
            uses the port.",
    remedy: "`ip address` lists the machine's addresses, and `ss -lntup` shows which process uses the port. If the \
             address is wrong, correct `listen` and `networks` in steadfast.toml and restart the daemon.";

    20401 InterfaceServed "INTERFACE_SERVED" Information {
        /// the address
        address: Endpoint,
    } => "This node is listening on its address {address} again."
    cause: "The fault that prevented listening on the address has cleared.",
    remedy: "No action is needed.";

    20402 ConnectionsRefused "CONNECTIONS_REFUSED" Warning {
        /// the most frequent source address
        from: String,
        /// the number of connections since the previous such event
        count: u64,
        /// why the connections were refused
        problem: String,
    } => "{count} connections were refused, most of them from {from}: {problem}."
    cause: "A client opens too many connections, sends no data, or sends invalid data. It may be a port scan, a \
            monitoring probe, a faulty client or an attack. Heartbeats and peer connections are not affected.",
    remedy: "Identify the host with that address (`ss -tn` lists the current connections). Restrict access to the port \
             to the cluster's nodes and administrators.";

    20403 HeartbeatRejected "HEARTBEAT_REJECTED" Warning {
        /// the source address
        from: String,
        /// the number of heartbeats since the previous such event
        count: u64,
        /// why the heartbeats were rejected
        problem: String,
    } => "{count} heartbeats from {from} were rejected: {problem}."
    cause: "The heartbeats are not authenticated with this cluster's key, or are replays. Another cluster uses the \
            same addresses and port, an evicted node is still sending, a member is catching up with a rotation of the \
            keys, or the packets are forged.",
    remedy: "Identify the host with that address. If `steadfast node list` does not show it as a member, stop its \
             daemon.";
}
