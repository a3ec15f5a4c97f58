//! This node's view of the quorum.

use super::LocalMember;
use model::NodeId;

/// The quorum as currently seen from this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// Whether there is a leader with a majority, and this node is that leader or is in contact with it.
    pub has: bool,
    /// The number of voters.
    pub votes: usize,
    /// The number of votes that form a majority.
    pub needed: usize,
    /// The number of voters that are up, including this node.
    pub present: usize,
    /// The voters that are not up.
    pub missing: Vec<NodeId>,
    /// The leader, if there is quorum.
    pub leader: Option<NodeId>,
}

impl Quorum {
    /// Whether the voters are known. They are not while the database is closed, or its engine restarts.
    pub fn knows_voters(&self) -> bool {
        self.votes > 0
    }

    /// Whether enough voters are up to elect a leader.
    pub fn is_reachable(&self) -> bool {
        self.knows_voters() && self.present >= self.needed
    }

    /// Whether quorum would survive the loss of one more voter.
    pub fn can_lose_one(&self) -> bool {
        self.has && self.present > self.needed
    }

    /// A sentence that explains why there is no quorum although enough voters are up.
    pub fn obstacle(&self) -> Option<&'static str> {
        (!self.has && self.is_reachable()).then_some(
            "No leader has been elected yet. If this lasts more than a few seconds, this node lacks changes that \
             only a missing node has, it cannot reach the leader, or a disk or CPU is overloaded.",
        )
    }
}

impl LocalMember {
    /// The quorum as currently seen from this node.
    pub fn quorum(&self) -> Quorum {
        let no_quorum =
            Quorum { has: false, votes: 0, needed: 0, present: 0, missing: Vec::new(), leader: None };
        let (Some(raft_status), Some(own)) = (self.raft_status(), self.id()) else { return no_quorum };
        let is_present = |id: NodeId| if id == own { raft_status.stopped.is_none() } else { self.is_up(id) };
        let votes = raft_status.voters.len();
        let missing: Vec<NodeId> = raft_status.voters.iter().copied().filter(|id| !is_present(*id)).collect();
        let needed = if votes == 0 { 0 } else { votes / 2 + 1 };
        let present = votes - missing.len();
        // An isolated leader still considers itself the leader, so check how long ago a majority responded to it, or
        // how long ago this node heard from it. The learners of a large cluster hear from it less often.
        let is_sparse = !raft_status.voters.contains(&own) && self.is_in_large_cluster();
        let has_recent_quorum =
            raft_status.has_quorum_within(self.timers().election_max * if is_sparse { 4 } else { 2 });
        let leader = raft_status.leader.filter(|_| has_recent_quorum);
        let has = leader.is_some() && present >= needed;
        Quorum { has, votes, needed, present, missing, leader: leader.filter(|_| has) }
    }

    /// The quorum for the decision to refuse a request. Waits for a restart of the engine, during which no voter is known.
    pub async fn quorum_after_restart(&self) -> Quorum {
        let quorum = self.quorum();
        if quorum.knows_voters() {
            return quorum;
        }
        self.wait_for_engine_restart().await;
        self.quorum()
    }
}

impl LocalMember {
    /// Whether this node is the leader and has quorum.
    pub fn is_leader(&self) -> bool {
        let own = self.id();
        // Called many times a second, so the more expensive quorum check runs only on the leader.
        own.is_some() && self.leader() == own && self.quorum().leader == own
    }
}
