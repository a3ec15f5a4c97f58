//! The next step of one replica of a replicated volume. `docs/design/volumes.md` numbers the rules, and
//! `tests/volume_model.rs` checks them against a model of DRBD.

use model::NodeId;
use model::stored::ReplicaRecord;

/// The state of a DRBD disk, from the worst to the best.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Disk {
    /// The disk is being attached, or belongs to a disconnected peer.
    #[default]
    Unknown,
    /// The disk has failed or is detached.
    Diskless,
    /// The disk is new, or a resynchronization has not finished.
    Inconsistent,
    /// The data is intact, and known to be stale.
    Outdated,
    /// The data is intact, but has not been compared with that of the peers since the disk was attached.
    Consistent,
    /// The data is intact, and DRBD knows of none that is newer.
    UpToDate,
}

/// A node's durable knowledge about its own replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Standing {
    /// It has never had data.
    #[default]
    Blank,
    /// It is the first replica, and its file system is not complete. No service has used it.
    Creating,
    /// It was in the in-sync set when the node last knew.
    Current,
    /// It has left the in-sync set.
    Stale,
    /// Its disk has failed while the peer may have continued, so the in-sync set can be wrong about it.
    Suspect,
}

/// The result of the verifications of a replica. Only the standby of a verification records a difference.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Integrity {
    /// No difference is known.
    #[default]
    Intact,
    /// Blocks differ from those of the primary. Either copy may be damaged.
    Differing,
    /// A resynchronization has since made the copies equal, and may have spread the damage.
    Overwritten,
}

/// DRBD's comparison of two connected replicas that are up to date.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// Blocks are marked as differing. Only a resynchronization clears the marks.
    Marked,
    /// No block is marked.
    Unmarked,
    /// No block is marked, and a verification has just ended.
    Verified,
}

impl Integrity {
    /// The integrity after an observation.
    #[must_use]
    pub fn advance(self, role: Role, comparison: Comparison) -> Self {
        match (self, comparison) {
            (_, Comparison::Marked) if role == Role::Secondary => Self::Differing,
            (_, Comparison::Verified) => Self::Intact,
            (Self::Differing, Comparison::Unmarked) => Self::Overwritten,
            (_, Comparison::Marked | Comparison::Unmarked) => self,
        }
    }

    /// Whether the replica on `node` is promoted only with an administrator's consent.
    ///
    /// The latest primary is exempt: the service has run on its data, and it may have the only copy of later writes.
    pub fn requires_consent(self, record: &ReplicaRecord, node: NodeId) -> bool {
        self == Self::Differing && record.primary != Some(node)
    }
}

/// The state of the replication link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Link {
    /// DRBD does not try to connect.
    StandAlone,
    /// DRBD is connected to the right peer, or tries to connect to it.
    Configured,
    /// The peer, its address or the shared secret has changed, or the link has timed out.
    Obsolete,
}

/// The role of a DRBD resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    /// The device cannot be opened.
    Secondary,
    /// The device accepts writes.
    Primary,
    /// A primary that has lost its peer, and completes no write.
    Suspended,
}

/// The place of a node in the replica record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Membership {
    /// The node is designated as primary.
    Designated,
    /// The node's data may be needed: it is in the in-sync set, or no other node is primary.
    Needed,
    /// Another node is primary, and does not count on this one.
    Outside,
}

impl Membership {
    /// `designated` is the node that the cluster has chosen as primary.
    pub fn new(record: &ReplicaRecord, designated: Option<NodeId>, me: NodeId) -> Self {
        match designated {
            Some(node) if node == me => Self::Designated,
            Some(_) if record.primary == designated && !record.in_sync.contains(&me) => Self::Outside,
            // No member of such a record is promoted without consent.
            Some(_) if record.is_distrusted && record.consent.is_none() => Self::Outside,
            _ => Self::Needed,
        }
    }
}

/// The state of a replica whose DRBD resource is up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replica {
    pub membership: Membership,
    pub role: Role,
    pub disk: Disk,
    pub peer_disk: Disk,
    pub link: Link,
    pub standing: Standing,
}

/// An action on a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Step {
    /// Store this standing.
    Record(Standing),
    /// Kill the users of the device, detach the disk, and fail all further I/O.
    CutOff,
    /// Take the resource down. It is then brought up again without a connection.
    Restart,
    /// Delete the data. A blank replica is then created.
    Erase,
    /// Disconnect by force, so that the primary suspends its writes and calls its handler.
    Disconnect,
    /// Connect. A secondary first marks its disk as outdated. No side is ever told to discard its data.
    Connect,
}

impl Replica {
    /// Whether the peer may have acknowledged writes that this disk lacks, without a call of the handler (rule V4).
    pub fn has_unrecorded_disk_failure(&self) -> bool {
        let is_only_copy = matches!(self.peer_disk, Disk::Inconsistent | Disk::Outdated);
        self.disk == Disk::Diskless
            && !is_only_copy
            && matches!(self.standing, Standing::Current | Standing::Stale)
    }

    /// Whether the replica's own state allows a promotion. The replica record must allow it too.
    pub fn is_promotable(&self) -> bool {
        self.disk >= Disk::Consistent && self.standing != Standing::Suspect
    }

    /// `None` if there is nothing to do.
    pub fn next_step(&self) -> Option<Step> {
        match self.role {
            _ if self.has_unrecorded_disk_failure() => Some(Step::Record(Standing::Suspect)),
            Role::Suspended if self.membership != Membership::Designated => Some(Step::CutOff),
            Role::Suspended => None,
            Role::Primary => self.next_step_of_primary(),
            Role::Secondary => self.next_step_of_secondary(),
        }
    }

    fn next_step_of_primary(&self) -> Option<Step> {
        // Without a disk, the link is its only access to the data.
        let may_change_link = self.membership == Membership::Designated && self.disk == Disk::UpToDate;
        match self.link {
            _ if !may_change_link || self.standing == Standing::Creating => None,
            Link::StandAlone => Some(Step::Connect),
            Link::Obsolete => Some(Step::Disconnect),
            Link::Configured => None,
        }
    }

    fn next_step_of_secondary(&self) -> Option<Step> {
        match (self.standing, self.link) {
            _ if self.disk == Disk::Diskless => Some(Step::Restart),
            // Rule V3.
            _ if self.membership != Membership::Outside => None,
            (Standing::Creating, _) => Some(Step::Erase),
            (_, Link::StandAlone) => Some(Step::Connect),
            (_, Link::Obsolete) => Some(Step::Disconnect),
            (Standing::Current, Link::Configured) => Some(Step::Record(Standing::Stale)),
            (_, Link::Configured) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn difference_outlasts_a_resynchronization_and_ends_with_a_verification() {
        use Comparison::{Marked, Unmarked, Verified};
        let after = |role, steps: &[Comparison]| {
            steps.iter().fold(Integrity::Intact, |it, step| it.advance(role, *step))
        };
        assert_eq!(after(Role::Secondary, &[Unmarked]), Integrity::Intact);
        assert_eq!(after(Role::Secondary, &[Marked]), Integrity::Differing);
        assert_eq!(after(Role::Secondary, &[Marked, Unmarked, Unmarked]), Integrity::Overwritten);
        assert_eq!(after(Role::Secondary, &[Marked, Unmarked, Verified]), Integrity::Intact);
        assert_eq!(after(Role::Primary, &[Marked]), Integrity::Intact);
        assert_eq!(Integrity::Differing.advance(Role::Primary, Unmarked), Integrity::Overwritten);
    }

    #[test]
    fn differing_replica_requires_consent_unless_it_is_the_latest_primary() {
        let (me, peer) = (NodeId(1), NodeId(2));
        let record = |primary| ReplicaRecord { primary, ..ReplicaRecord::default() };
        assert!(Integrity::Differing.requires_consent(&record(Some(peer)), me));
        assert!(Integrity::Differing.requires_consent(&record(None), me));
        assert!(!Integrity::Differing.requires_consent(&record(Some(me)), me));
        for integrity in [Integrity::Intact, Integrity::Overwritten] {
            assert!(!integrity.requires_consent(&record(Some(peer)), me));
        }
    }
}
