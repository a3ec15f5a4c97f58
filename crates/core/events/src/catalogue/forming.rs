//! Events about forming and joining a cluster. Native ids 20100 to 20199.

use model::{ClusterId, ClusterName, Endpoint, NodeId, NodeName, Timestamp, TokenId};

catalogue! {
    1009 NeitherJoinNorForm "NEITHER_JOIN_NOR_FORM" Error {
        /// the obstacle
        cause: String,
        /// the next step
        next: String,
    } => "This node can neither join nor form a cluster: {cause}. Next: {next}"
    cause: "The node does not belong to a cluster yet, or it is a member that cannot participate because its peers do \
            not respond, its files cannot be read, or its identity is rejected. The message states which. The daemon \
            keeps retrying and responds to requests.",
    remedy: "Follow the step after `Next` in the message. `steadfast status` shows this node's view of its peers, and \
             `steadfast events` shows the preceding events.";

    20101 ClusterFormed "CLUSTER_FORMED" Information {
        /// the cluster name
        cluster: ClusterName,
        /// the cluster ID
        cluster_id: ClusterId,
        /// the first node
        node: NodeName,
        /// the user who formed the cluster
        by: String,
    } => "Cluster {cluster} ({cluster_id}) was formed on node {node} by {by}."
    cause: "`steadfast init` was run.",
    remedy: "No action is needed. To add a node, run `steadfast token create`, then `steadfast join` on the new node.";

    20109 ClusterRestored "CLUSTER_RESTORED" Information {
        /// the cluster name
        cluster: ClusterName,
        /// the new cluster ID
        cluster_id: ClusterId,
        /// the first node
        node: NodeName,
        /// the user who restored the cluster
        by: String,
        /// the creation time of the backup
        created: Timestamp,
    } => "Cluster {cluster} ({cluster_id}) was restored on node {node} by {by}, from a backup created at {created}."
    cause: "`steadfast restore` was run. The cluster has a new identity, and this node is its only member.",
    remedy: "Join the other nodes, restore the application data, and confirm that the old nodes are down with \
             `steadfast node confirm-down NODE`.";

    20139 OldNodeUnconfirmed "OLD_NODE_UNCONFIRMED" Warning {
        /// the old node
        node: NodeName,
    } => "The restored cluster starts no group until the old node {node} is confirmed down."
    cause: "The node was a member when the backup was created. It may still be running the groups, and the restored \
            cluster cannot detect or stop that.",
    remedy: "Power off the old machine, and make sure that its daemon cannot start again. Then run `steadfast node \
             confirm-down NODE`. The command applies to the old machine, even if a new node has the same name.";

    20149 RestoreCompleted "RESTORE_COMPLETED" Information {
        /// the user who confirmed the last old node
        by: String,
    } => "The last old node was confirmed down by {by}, so the restored cluster may start its groups."
    cause: "`steadfast node confirm-down` was run for the last node of the cluster that was backed up.",
    remedy: "No action is needed. `steadfast status` shows the groups.";

    1092 FormFailed "FORM_FAILED" Critical {
        /// the requested cluster name
        cluster: ClusterName,
        /// the error
        problem: String,
    } => "Cluster {cluster} could not be formed: {problem}."
    cause: "The files of the new cluster could not be written, or the cluster database could not be started.",
    remedy: "No cluster was formed. Fix the problem in the message, then run `steadfast init` again.";

    20102 NodeAdmitted "NODE_ADMITTED" Information {
        /// the new node
        node: NodeName,
        /// the node ID, which is never reused
        node_id: NodeId,
        /// the node's addresses
        endpoints: Vec<Endpoint>,
        /// the join token that the node presented
        token: TokenId,
    } => "Node {node} (ID {node_id}, at {endpoints}) was admitted with token {token}."
    cause: "A node presented a valid join token, and the cluster issued it a node ID and a certificate.",
    remedy: "No action is needed. NODE_JOINED follows when the node has replicated the cluster database. If it does \
             not, run the same `steadfast join` command again on the new node: the token is not consumed until then.";

    20103 NodeJoined "NODE_JOINED" Information {
        /// the node
        node: NodeName,
    } => "Node {node} is now a full member; its join token has been consumed."
    cause: "The node has confirmed that it has replicated the cluster database.",
    remedy: "No action is needed. `steadfast node list` shows the new node.";

    1070 JoinFailed "JOIN_FAILED" Error {
        /// the address of the member that was contacted
        address: Endpoint,
        /// the error
        problem: String,
    } => "This node could not join the cluster at {address}: {problem}"
    cause: "The member at that address was unreachable, could not prove that it belongs to the token's cluster, or \
            rejected the request.",
    remedy: "Fix the problem in the message, then run `steadfast join` again. A failed join does not consume the \
             token.";

    20110 JoinTokenUsed "JOIN_TOKEN_USED" Warning {
        /// the node that tried to join
        node: NodeName,
        /// the token ID
        token: TokenId,
        /// the node that consumed the token
        by: NodeName,
        /// when the token was consumed
        at: Timestamp,
    } => "Node {node} was not admitted: token {token} was already used by node {by} at {at}."
    cause: "A join token admits one node, once. An old join command was run again, or the token was disclosed.",
    remedy: "Create a new token with `steadfast token create`. If you do not recognize the node, find out who had \
             access to the token. The token is no longer valid.";

    20111 JoinTokenExpired "JOIN_TOKEN_EXPIRED" Warning {
        /// the node that tried to join
        node: NodeName,
        /// the token ID
        token: TokenId,
        /// when the token expired
        at: Timestamp,
    } => "Node {node} was not admitted: token {token} expired at {at}."
    cause: "The token was not used within its lifetime, or the clock of the contacted member is ahead.",
    remedy: "Create a new token with `steadfast token create`; add `--ttl 4h` for a longer lifetime. If the token \
             expired too early, compare the clocks with `date` on both nodes.";

    20112 JoinTokenUnknown "JOIN_TOKEN_UNKNOWN" Warning {
        /// the node that tried to join
        node: NodeName,
        /// the token ID
        token: TokenId,
    } => "Node {node} was not admitted: token {token} is unknown to the cluster."
    cause: "The token is so old that its record was deleted, or it was forged.",
    remedy: "Create a new token with `steadfast token create`. Many such events from an unknown node indicate a \
             guessing attack. It is not feasible (a token has 128 random bits), but should be investigated.";

    20113 JoinTokenAltered "JOIN_TOKEN_ALTERED" Warning {
        /// the node that tried to join
        node: NodeName,
        /// the token ID
        token: TokenId,
    } => "Node {node} was not admitted: the secret of token {token} does not match."
    cause: "A client presented a known token ID with the wrong secret. The token was altered deliberately, because \
            typing errors are detected before a token is sent.",
    remedy: "If the attempt was yours, copy the token again or create a new one with `steadfast token create`. \
             Otherwise find out who operates that node.";

    20114 JoinTokenForeign "JOIN_TOKEN_FOREIGN" Error {
        /// the address of the member that was contacted
        address: Endpoint,
        /// the token ID
        token: TokenId,
    } => "This node did not join: {address} does not belong to the cluster that issued token {token}."
    cause: "The address and the token belong to different clusters, or another host is impersonating a member. The \
            token's secret was not sent.",
    remedy: "Run `steadfast token create` on the cluster that this node should join, and use the complete `join` \
             command that it prints, including the address and the token.";

    20115 JoinTokenDamaged "JOIN_TOKEN_DAMAGED" Warning {
        /// why the token is invalid
        problem: String,
    } => "This node did not join: {problem}"
    cause: "The token was truncated or mistyped, or the value is not a join token.",
    remedy: "Copy the complete token again: it begins with sfj1_ and contains no spaces. To create a new token, run \
             `steadfast token create`.";

    20116 JoinTokenBound "JOIN_TOKEN_BOUND" Warning {
        /// the node that tried to join
        node: NodeName,
        /// the token ID
        token: TokenId,
        /// the only node that may use the token
        bound: NodeName,
    } => "Node {node} was not admitted: token {token} is valid only for node {bound}."
    cause: "The token was created for another node, or another node has already started to join with it.",
    remedy: "Create a token for this node with `steadfast token create --node NAME`, or correct `node` in its \
             steadfast.toml.";

    20117 JoinNameTaken "JOIN_NAME_TAKEN" Warning {
        /// the node name
        node: NodeName,
    } => "A new node named {node} was not admitted: a member already has this name."
    cause: "Two nodes have the same name. The node configuration was copied, or the previous machine with that name \
            was replaced without being evicted.",
    remedy: "Give the new node another name (`node` in its steadfast.toml). If it replaces a failed node, run \
             `steadfast node evict NAME` first.";

    20118 JoinAddressTaken "JOIN_ADDRESS_TAKEN" Warning {
        /// the node that tried to join
        node: NodeName,
        /// the conflicting address
        endpoint: Endpoint,
        /// the member that has the address
        holder: NodeName,
    } => "Node {node} was not admitted: {endpoint} is the address of node {holder}."
    cause: "The node configuration was copied from that member, or the member's address was assigned to the new \
            machine.",
    remedy: "Correct `listen` and `networks` in the new node's steadfast.toml. If the old node is permanently gone, \
             run `steadfast node evict NAME` first.";

    20119 JoinUnreachable "JOIN_UNREACHABLE" Warning {
        /// the node that tried to join
        node: NodeName,
        /// each address of the node, with the result of the connection attempt
        tried: String,
    } => "Node {node} was not admitted: the cluster cannot reach it. Tried: {tried}"
    cause: "The node can connect to the cluster, but the cluster cannot connect to the node. A firewall blocks the \
            port, the configured address is not the node's own, or another program uses the port.",
    remedy: "Check `listen` and `networks` in the new node's steadfast.toml and the firewall rules for that port (TCP \
             and UDP), then run `steadfast join` again.";

    20120 JoinMalformed "JOIN_MALFORMED" Warning {
        /// the source address
        from: String,
        /// why the request is invalid
        problem: String,
    } => "A join request from {from} was refused: {problem}"
    cause: "This version cannot parse the request. Another program connected to this port, or the joining node runs a \
            much newer version.",
    remedy: "If a node was meant to join from that address, compare `steadfast --version` on both sides.";
}
