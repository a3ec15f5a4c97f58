//! Members, their reachability, and leaders. Own ids 20200 to 20299.

use model::stored::SoftwareVersion;
use model::{ClusterName, Endpoint, Incarnation, NodeName};

catalogue! {
    1135 NodeDown "NODE_DOWN" Critical {
        /// the node
        node: NodeName,
        /// how it was noticed
        reason: String,
    } => "Node {node} was removed from the active membership: {reason}."
    cause: "The node was stopped, has crashed, hangs, or cannot be reached on any network.",
    remedy: "Look whether the machine runs and whether `steadfast status` answers on it. If it does, the \
             network between is the fault: `steadfast status` shows each network. If it will never come \
             back, run `steadfast node evict NAME`.";

    20201 NodeUp "NODE_UP" Information {
        /// the node
        node: NodeName,
    } => "Node {node} is back in the active membership."
    cause: "The node answers again, after a restart or after a network fault has healed.",
    remedy: "Nothing is wrong. `steadfast events --node NAME` shows what it did in between.";

    1011 NodeEvicted "NODE_EVICTED" Warning {
        /// the node
        node: NodeName,
        /// who asked
        by: String,
    } => "Node {node} was evicted from the cluster by {by}."
    cause: "`steadfast node evict` was run. The node's certificate is refused from now on, for ever.",
    remedy: "Nothing, if it was meant. To have the machine back: empty its `data_dir`, start its daemon, \
             and let it join with a new token from `steadfast token create`.";

    1093 NotAMember "NOT_A_MEMBER" Critical {
        /// the cluster
        cluster: ClusterName,
        /// the member that said so
        told_by: NodeName,
        /// what it said
        reason: String,
    } => "This node is not a member of cluster {cluster}, says node {told_by}: {reason}."
    cause: "The node was evicted while it was away, or its data_dir is an old copy.",
    remedy: "If it was evicted on purpose, stop the daemon. To let it join again: stop the daemon, move its \
             `data_dir` away, start it, and run `steadfast join` with a token from `steadfast token create`.";

    1177 QuorumLost "QUORUM_LOST" Critical {
        /// voters that answer, this node included
        votes: u64,
        /// voters that must answer
        needed: u64,
        /// voters that do not answer
        missing: Vec<NodeName>,
        /// what else stands in the way, where enough voters answer
        obstacle: Option<String> = "nothing",
    } => "Quorum is lost: {votes} voters answer, {needed} are needed.[ Missing: {missing}.][ {obstacle}]"
    cause: "Too many voters are down or cut off from this node. It can read what it knows, and change \
            nothing; the other side of a cut may well have quorum and go on.",
    remedy: "Bring the missing nodes or the network back; nothing else is needed, the cluster goes on by \
             itself. `steadfast status` on each node shows whom it reaches.";

    20202 QuorumRegained "QUORUM_REGAINED" Information {
        /// voters that answer, this node included
        votes: u64,
        /// voters that must answer
        needed: u64,
    } => "Quorum is back: {votes} voters answer, {needed} are needed."
    cause: "Enough voters answer again.",
    remedy: "Nothing is wrong. `steadfast events` shows how long it was away, and why.";

    20203 LeaderChanged "LEADER_CHANGED" Information {
        /// the new leader
        leader: NodeName,
        /// the election's number
        term: u64,
    } => "Node {leader} leads the cluster (term {term})."
    cause: "The former leader stopped, stalled or was cut off, or handed over; the voters elected another.",
    remedy: "One change needs nothing. Many in a short time mean that a node stalls or a network loses \
             packets: `steadfast events --id 20203` shows how often.";

    20204 LeadershipTransferred "LEADERSHIP_TRANSFERRED" Information {
        /// the former leader
        from: NodeName,
        /// the new leader
        to: NodeName,
        /// why
        reason: String,
    } => "Node {from} hands the leadership to node {to}: {reason}."
    cause: "The leader is shutting down, is being evicted, or is low on disk space, and spares the cluster an election.",
    remedy: "Nothing is wrong.";

    20205 VoterPromoted "VOTER_PROMOTED" Information {
        /// the node
        node: NodeName,
        /// voters there are now
        voters: u64,
    } => "Node {node} became a voter; there are {voters} voters."
    cause: "The node has caught up with the cluster database, and a voter's place was free. Up to seven \
            nodes vote, spread over failure domains; the others follow without a vote.",
    remedy: "Nothing is wrong. `steadfast node list` shows who votes.";

    20206 QuorumForced "QUORUM_FORCED" Warning {
        /// the node that goes on
        node: NodeName,
        /// the nodes that it goes on without
        lost: String,
    } => "Node {node} was forced to go on without {lost}."
    cause: "Somebody ran `steadfast quorum force`, because the majority was lost for good.",
    remedy: "Let new nodes join: `steadfast token create`. Wipe the data directories of the lost nodes before they start \
             again.";

    20207 NodeConfigurationChanged "NODE_CONFIGURATION_CHANGED" Information {
        /// the node
        node: NodeName,
        /// where it serves now
        endpoints: Vec<Endpoint>,
        /// what it runs now
        software: SoftwareVersion,
    } => "Node {node} came back at {endpoints} with version {software}."
    cause: "The node's addresses or its software changed, and it told the cluster at its start.",
    remedy: "Nothing is wrong, if it was meant. Else correct `listen` and `networks` in the node's \
             steadfast.toml and restart its daemon.";

    20208 DuplicateIdentity "DUPLICATE_IDENTITY" Error {
        /// the node
        node: NodeName,
        /// the daemon that was there first
        first: Incarnation,
        /// the daemon that is refused
        second: Incarnation,
        /// where the refused one calls from
        from: String,
    } => "A second daemon claims to be node {node} (from {from}, life {second}) and is refused; life {first} is there."
    cause: "The machine or its data_dir was cloned, and both copies run.",
    remedy: "Stop the clone. To make a node of its own out of it: empty its `data_dir`, give it its own \
             name and addresses in steadfast.toml, and let it join with a new token.";

    20209 DuplicateIdentityHere "DUPLICATE_IDENTITY_HERE" Critical {
        /// the member that refused this daemon
        told_by: NodeName,
        /// where the other daemon was heard from
        seen_at: String,
    } => "This daemon takes no part: node {told_by} says that another daemon has this node's identity, at {seen_at}."
    cause: "This machine or its data_dir is a clone of a node that runs elsewhere. The daemon that was \
            there first is kept, this one is refused, and it goes on asking.",
    remedy: "Stop one of the two. To make a node of its own out of this one: stop the daemon, empty its \
             `data_dir`, give it its own name and addresses in steadfast.toml, and let it join.";

    20210 ConfirmationAwaited "CONFIRMATION_AWAITED" Critical {
        /// this node
        node: NodeName,
        /// the members that could confirm it
        others: String,
    } => "Node {node} runs nothing until {others} confirms that it was not replaced."
    cause: "The node had the only vote when its machine went down, and no other member answers since it was booted. \
            Somebody may have forced another node to go on without it.",
    remedy: "Start one of the others. If they are lost for good: `steadfast quorum force`.";

    20211 ThirdVoteSet "THIRD_VOTE_SET" Information {
        /// the place
        place: String,
        /// who asked
        by: String,
    } => "{place} has the third vote now, set by {by}."
    cause: "`steadfast quorum set` was run. Of two nodes, either can fail from now on.",
    remedy: "Nothing is wrong. `steadfast quorum show` says how the place answers.";

    20212 ThirdVoteCleared "THIRD_VOTE_CLEARED" Warning {
        /// the place
        place: String,
        /// who asked
        by: String,
    } => "{place} has no vote any more, says {by}."
    cause: "`steadfast quorum clear` was run. Of two nodes, one votes alone now. If that one is lost, the other stops too.",
    remedy: "To have a third vote again: `steadfast quorum set`, or a witness with `steadfast token create --witness`.";

    20213 ThirdVoteUnusable "THIRD_VOTE_UNUSABLE" Error {
        /// the place
        place: String,
        /// the reason
        problem: String,
    } => "{place} cannot vote: {problem}."
    cause: "This node cannot read or write the directory, object or disk with the third vote, access to it is too slow \
            for the cluster's profile, or its record was lost. While both nodes are up, nothing depends on it. If the \
            other node is lost meanwhile, this one stops too.",
    remedy: "Repair it before a node is lost; `steadfast quorum show` shows the cause, and the alarm clears by itself. If \
             it is too slow, use a nearer one or `profile = \"patient\"`. If the record was lost, or its disk holds \
             other partitions, run `steadfast quorum set` again.";
}
