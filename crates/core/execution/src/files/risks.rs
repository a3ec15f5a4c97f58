//! Decides whose files a publication is compared with, and which of its effects need `--overwrite`.

use super::list_paths;
use model::desired::GroupSpec;
use model::stored::{CertificateValidity, ClusterState, OwnershipStage};
use model::{AbsolutePath, NodeId, Timestamp};
use std::fmt;

/// An effect of a publication on an owner that would lose contents, or break the service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Risk {
    /// These files would be replaced or removed, and no retained version has their contents.
    Unpublished(Vec<AbsolutePath>),
    /// These files would be replaced or removed while a process has them open for writing.
    OpenForWriting(Vec<AbsolutePath>),
    /// No file would remain in this listed path.
    Emptied(AbsolutePath),
    /// This expired certificate would take the place of a valid one.
    Expired(CertificateValidity),
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unpublished(paths) => {
                write!(f, "contents that no version has would be replaced or removed: {}", list_paths(paths))
            }
            Self::OpenForWriting(paths) => {
                write!(
                    f,
                    "files that are open for writing would be replaced or removed: {}",
                    list_paths(paths)
                )
            }
            Self::Emptied(root) => write!(f, "all files in {root} would be removed"),
            Self::Expired(it) => {
                write!(
                    f,
                    "a valid certificate would be replaced with {}, which expired at {}",
                    it.path, it.not_after
                )
            }
        }
    }
}

/// The expired certificates that `new` adds, if it also drops a valid one of `own`.
pub fn find_expired_replacements(
    own: &[CertificateValidity],
    new: &[CertificateValidity],
    now: Timestamp,
) -> Vec<Risk> {
    let drops_valid = own.iter().any(|it| it.not_after > now && !new.contains(it));
    let added = new.iter().filter(|it| drops_valid && it.not_after <= now && !own.contains(it));
    added.cloned().map(Risk::Expired).collect()
}

/// The nodes that hold an ownership of the group.
pub fn holding_nodes<'s>(
    state: &'s ClusterState,
    group: &GroupSpec,
) -> impl Iterator<Item = NodeId> + use<'s> {
    let ownerships = state.groups.get(&group.name).into_iter().flat_map(|record| &record.ownerships);
    ownerships.filter(|(_, it)| it.stage == OwnershipStage::Held).map(|(id, _)| *id)
}

/// Whether the group runs elsewhere, so that a start on `node` would be a takeover. An instance of a clone replaces no other.
pub fn runs_elsewhere(state: &ClusterState, group: &GroupSpec, node: NodeId) -> bool {
    let holders: Vec<_> = holding_nodes(state, group).collect();
    group.policy.clones.is_none() && !holders.is_empty() && !holders.contains(&node)
}

/// A node's relation to the group, in ascending order of the authority of its files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileAuthority {
    /// The group has never run on the node, or has run elsewhere since.
    Standby,
    /// The group has run on the node last.
    LastOwner,
    /// The node holds an ownership.
    Owner,
}

/// Whether the risks on a node count, if `highest` is the highest authority of all nodes. Without any owner, those of a
/// standby count before the first version, because each node may then have the only copy of its files.
pub fn is_protected(own: FileAuthority, highest: FileAuthority, is_published: bool) -> bool {
    own == highest && (own != FileAuthority::Standby || !is_published)
}

#[cfg(test)]
mod tests {
    use super::FileAuthority::{LastOwner, Owner, Standby};
    use super::*;

    #[test]
    fn expired_certificate_is_a_risk_only_in_place_of_a_valid_one() {
        let at = Timestamp::from_unix_ms;
        let until = |ms| CertificateValidity {
            path: "/a.pem".parse().unwrap(),
            not_before: at(0),
            not_after: at(ms),
        };
        let count = |own: &[u64], new: &[u64]| {
            let [own, new] = [own, new].map(|all| all.iter().copied().map(until).collect::<Vec<_>>());
            find_expired_replacements(&own, &new, at(10)).len()
        };
        assert_eq!(count(&[20], &[5]), 1);
        assert_eq!(
            [count(&[], &[5]), count(&[20], &[15]), count(&[20], &[5, 20]), count(&[5, 20], &[5, 30])],
            [0; 4]
        );
    }

    #[test]
    fn files_of_the_owner_are_protected_or_else_those_of_the_last_owner() {
        assert!(is_protected(Owner, Owner, true) && is_protected(LastOwner, LastOwner, true));
        assert!(!is_protected(LastOwner, Owner, true) && !is_protected(Standby, LastOwner, false));
        assert!(is_protected(Standby, Standby, false) && !is_protected(Standby, Standby, true));
    }
}
