//! Lease grants across the terms of a node, and the takeover times that follow from them.
//!
//! [`lease::Authority`] implements the rules. This module creates one for each term that the node leads, passes it the
//! ownerships from the database, and translates its results for the planner.

use super::lease_revisions::LeaseRevisions;
use crate::Clock;
use lease::authority::AppliedOwnerships;
use lease::{Authority, Ownership, PeerClocks, RoundMark, Stage, Takeover, TakeoverObstacle, Voter, Wait};
use membership::timers::Timers;
use model::stored::{ClusterState, LeaseGrant, LeaseRequest, OwnershipStage};
use model::{GroupName, Moment, NodeId, Revision};
use std::collections::BTreeSet;
use std::time::Duration;

/// Identifies an instance by the runtime name of its group. Each instance of a clone has its own owner and its own takeover wait.
type InstanceKey = (GroupName, NodeId);

/// The leader's side of leases.
#[derive(Debug, Default)]
pub struct Grantor(Option<Term>);

#[derive(Debug)]
struct Term {
    number: u64,
    authority: Authority<InstanceKey>,
    /// The entry term and revision last passed to the authority. Passing a thousand groups again would be slow.
    applied: Option<(u64, Revision)>,
    revisions: LeaseRevisions,
}

impl Grantor {
    /// Records that node `me` leads `term`, whose voters are `electorates`. Read `now` after the election was won.
    pub fn begin_term(
        &mut self,
        now: Moment,
        me: NodeId,
        term: u64,
        electorates: Vec<BTreeSet<NodeId>>,
        voter: &mut Voter,
    ) {
        if self.term() != Some(term) {
            let authority = Authority::new(now, me, term, electorates, voter);
            self.0 =
                Some(Term { number: term, authority, applied: None, revisions: LeaseRevisions::default() });
        }
    }

    /// Discards the state of the term, because this node is not the leader.
    pub fn step_down(&mut self) {
        self.0 = None;
    }

    /// The term that this node leads.
    pub fn term(&self) -> Option<u64> {
        self.0.as_ref().map(|term| term.number)
    }

    /// The term that this node leads, once it has applied an entry of that term and so knows all owners.
    pub fn known_term(&self) -> Option<u64> {
        self.0.as_ref().filter(|term| term.authority.knows_ownerships()).map(|term| term.number)
    }

    /// Records a voter's statement, in a response in `term`, that it last responded to an older leader `age` ago.
    pub fn record_evidence(&mut self, now: Moment, term: u64, voter: NodeId, age: Duration) {
        if let Some(current) = self.0.as_mut().filter(|current| current.number == term) {
            current.authority.record_evidence(now, voter, age);
        }
    }

    /// Passes the locally applied database to the authority. `entry_term` is the term of its latest entry.
    pub fn apply_database(&mut self, state: &ClusterState, entry_term: u64) {
        // Before the cluster exists, its profile is unknown. A lease of the default profile would outlast the takeover
        // wait of a backup with a faster one.
        let Some(term) = self.0.as_mut().filter(|_| state.cluster.is_some()) else { return };
        let latest = (entry_term, state.revision);
        if term.applied.replace(latest) != Some(latest) {
            let lease = Timers::for_profile(state.spec.profile).lease;
            term.revisions.track(state);
            let groups = &iter_ownerships(state).collect();
            term.authority.apply_ownerships(AppliedOwnerships {
                entry_term,
                as_of: state.owned_as_of,
                lease,
                groups,
            });
        }
    }

    /// Queues a request. Read `now` and `mark` after it arrived. Returns false if this node is not the leader.
    pub fn queue_request(&mut self, now: Moment, mark: RoundMark, request: LeaseRequest) -> bool {
        self.0.as_mut().map(|term| term.authority.enqueue_request(now, mark, request)).is_some()
    }

    /// Grants the requests that arrived before `quorum`, the start of a round that a majority has acknowledged.
    pub fn grant(&mut self, now: Moment, quorum: RoundMark, voter: &mut Voter) -> Vec<LeaseGrant> {
        let Some(term) = &mut self.0 else { return Vec::new() };
        let mut grants = term.authority.issue_grants(now, quorum, voter);
        for grant in &mut grants {
            grant.as_of = term.revisions.required_by(grant.request.node).unwrap_or(grant.as_of);
        }
        grants
    }

    /// When another node may take over an instance whose bound is `wait`. The clock of one of `peers` must confirm that
    /// the wait has elapsed. `group` is the runtime name.
    pub fn earliest_takeover(
        &self,
        clock: Clock,
        (group, owner): (&GroupName, NodeId),
        wait: Wait,
        clocks: &PeerClocks,
        peers: &[NodeId],
    ) -> planner::Takeover {
        let Some(term) = &self.0 else {
            return planner::Takeover::Never(TakeoverObstacle::NotYetKnown.to_string());
        };
        let after = |span: Duration| {
            let ms = u64::try_from(span.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
            planner::Takeover::At(clock.wall.unix_ms().saturating_add(ms))
        };
        match (
            term.authority.earliest_takeover(clock.boot, &(group.clone(), owner), wait, clocks, peers),
            wait,
        ) {
            (Takeover::Now, _) => planner::Takeover::Now,
            (Takeover::At(at), _) => after(at.since(clock.boot)),
            // The ownership is about to be revoked, and the wait lasts at most this long from then.
            (Takeover::Never(TakeoverObstacle::StillHeld(_)), Wait::For(span)) => after(span),
            (Takeover::Never(TakeoverObstacle::StillHeld(_)), Wait::Never(lack)) => {
                planner::Takeover::Never(lack.to_string())
            }
            (Takeover::Never(why), _) => planner::Takeover::Never(why.to_string()),
        }
    }
}

fn iter_ownerships(state: &ClusterState) -> impl Iterator<Item = (InstanceKey, Ownership)> + '_ {
    state.groups.iter().flat_map(|(group, record)| {
        let group = state.runtime_names.runtime_group(group);
        record.ownerships.iter().map(|(node, copy)| {
            let stage = match copy.stage {
                OwnershipStage::Held => Stage::Held,
                OwnershipStage::Revoked => Stage::Revoked,
            };
            ((group.clone(), *node), Ownership { owner: *node, generation: copy.generation, stage })
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::stored::ClusterRecord;
    use model::{ClusterId, Incarnation, Secret, Timestamp};

    #[test]
    fn no_lease_is_granted_before_the_cluster_exists() {
        let (me, now) = (NodeId(1), Moment(Duration::ZERO));
        let (mut grantor, mut voter) = (Grantor::default(), Voter::new(now));
        grantor.begin_term(now, me, 1, vec![[me].into()], &mut voter);
        let mut grant_with = |state: &ClusterState, round| {
            grantor.apply_database(state, 1);
            let request = LeaseRequest { node: me, incarnation: Incarnation([1; 8]), number: round };
            grantor.queue_request(now, RoundMark(round), request);
            grantor.grant(now, RoundMark(round + 1), &mut voter).last().map(|grant| grant.lease_ns)
        };
        assert_eq!(grant_with(&ClusterState::default(), 1), None);
        let cluster = ClusterRecord {
            id: ClusterId([1; 16]),
            name: "shop".parse().unwrap(),
            formed: Timestamp::default(),
            ca_certificate: String::new(),
            ca_key: Secret::new(""),
            heartbeat_key: Secret::new(""),
        };
        let spec = serde_json::from_str(r#"{"profile": "fast", "groups": []}"#).unwrap();
        let restored = ClusterState { cluster: Some(cluster), spec, ..ClusterState::default() };
        assert_eq!(grant_with(&restored, 2), Some(300_000_000));
    }
}
