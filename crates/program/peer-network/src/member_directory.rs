//! The member directory: the name, addresses and single valid certificate of each cluster member.
//!
//! Every request is checked against this directory. There are four special cases:
//!
//! * The certificate of an *evicted* node is rejected permanently. The node is given the reason, so that it can stop.
//! * A node that was offline does not know the members that joined in the meantime. One of them may now be the leader,
//!   and thus the only node that could send the update. Such a certificate is *unknown*: the node queries the members
//!   that it knows, and if one of them lists the certificate, its owner is *introduced* and accepted.
//! * A joining node has no cluster database yet. It starts with the member list from the join response.
//! * During a rotation, a member presents a *successor* of the listed certificate, which is accepted in its place.
//!
//! A member may also *move* to other addresses. It announces them in its hello request, because it can record them in
//! the cluster database only after it is reachable there.

use crate::tls::{self, succession};
use model::stored::{ClusterState, MemberHint};
use model::{Endpoint, NodeId, NodeName};
use nonpoison::RwLock;
use rustls::pki_types::CertificateDer;
use std::collections::BTreeMap;
use std::sync::{Arc, RwLockReadGuard, RwLockWriteGuard};

/// The owner of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CertificateOwner {
    /// A current member.
    Member(NodeId, NodeName),
    /// A former member that was evicted.
    Evicted(NodeName),
    /// This node does not know the certificate.
    Unknown,
}

#[derive(Debug, Default)]
struct Entries {
    members: BTreeMap<NodeId, MemberHint>,
    introduced: BTreeMap<NodeId, MemberHint>,
    evicted: BTreeMap<String, NodeName>,
    moved: BTreeMap<NodeId, AddressChange>,
    /// The fingerprint of the latest successor that was presented for a listed or evicted certificate.
    successors: BTreeMap<String, String>,
    /// The rotation during which the directory was reset.
    rotation: u32,
}

/// An address change that a member has announced and that is not recorded yet.
#[derive(Debug)]
struct AddressChange {
    from: Vec<Endpoint>,
    to: Vec<Endpoint>,
}

impl Entries {
    fn all(&self) -> impl Iterator<Item = &MemberHint> {
        self.members.values().chain(self.introduced.values())
    }

    fn listed_owner(&self, fingerprint: &str) -> Option<CertificateOwner> {
        let evicted = self.evicted.get(fingerprint).map(|name| CertificateOwner::Evicted(name.clone()));
        let member = || self.all().find(|member| member.certificate == fingerprint);
        evicted.or_else(|| member().map(|member| CertificateOwner::Member(member.id, member.name.clone())))
    }

    /// Returns the member with its announced addresses, if they replace the listed ones.
    fn with_current_endpoints(&self, listed: &MemberHint) -> MemberHint {
        MemberHint { endpoints: self.current_endpoints(listed).to_vec(), ..listed.clone() }
    }

    fn current_endpoints<'a>(&'a self, listed: &'a MemberHint) -> &'a [Endpoint] {
        let moved = self.moved.get(&listed.id).filter(|moved| moved.from == listed.endpoints);
        moved.map_or(&listed.endpoints[..], |moved| &moved.to[..])
    }
}

/// The member directory. Clones share the same data.
#[derive(Debug, Clone, Default)]
pub struct MemberDirectory(Arc<RwLock<Entries>>);

impl MemberDirectory {
    fn read(&self) -> RwLockReadGuard<'_, Entries> {
        self.0.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, Entries> {
        self.0.write()
    }

    /// Replaces the contents with `members`, for example those from a join response. `rotation` is the number of the
    /// latest rotation that this member knows.
    pub fn reset(&self, members: &[MemberHint], rotation: u32) {
        let members = members.iter().map(|member| (member.id, member.clone())).collect();
        *self.write() = Entries { members, rotation, ..Entries::default() };
    }

    /// Updates the directory from the cluster database. A state in which no cluster has been formed is ignored.
    pub fn update_from_state(&self, state: &ClusterState) {
        let mut entries = self.write();
        // A joining node replays earlier rotations, whose certificates the members no longer use.
        if state.cluster.is_none() || state.rotation_number() < entries.rotation {
            return;
        }
        let known_until = state.last_node;
        let listed = members_of(state).into_iter().map(|member| (member.id, member)).collect();
        // A joining node replays the log from the start. Meanwhile it must still accept the later members, which it
        // knows from the join response: one of them may be the leader that sends the rest of the log.
        let previous = std::mem::replace(&mut entries.members, listed);
        entries.introduced.extend(previous);
        // Once the database has reached an introduced node's id, that node is either a member or evicted.
        entries.introduced.retain(|id, _| *id > known_until);
        let Entries { members, moved, .. } = &mut *entries;
        moved.retain(|id, moved| members.get(id).is_some_and(|listed| listed.endpoints == moved.from));
        entries.evicted = state
            .evicted
            .values()
            .map(|evicted| (evicted.certificate.clone(), evicted.name.clone()))
            .collect();
    }

    /// Adds the members that a known member has listed. Existing members and evicted certificates are skipped.
    pub fn introduce(&self, members: Vec<MemberHint>) {
        let mut entries = self.write();
        for member in members {
            if !entries.members.contains_key(&member.id) && !entries.evicted.contains_key(&member.certificate)
            {
                entries.introduced.insert(member.id, member);
            }
        }
    }

    /// Records the addresses that a member with an accepted incarnation has announced. The next change of its addresses
    /// in the cluster database takes precedence.
    pub fn set_announced_endpoints(&self, id: NodeId, endpoints: &[Endpoint]) {
        let mut entries = self.write();
        let Some(listed) = entries.members.get(&id).or_else(|| entries.introduced.get(&id)) else { return };
        let moved = AddressChange { from: listed.endpoints.clone(), to: endpoints.to_vec() };
        if moved.from == moved.to || moved.to.is_empty() {
            entries.moved.remove(&id);
        } else {
            entries.moved.insert(id, moved);
        }
    }

    /// Returns every address of the selected members. Unlike [`Self::members`], it copies no names or certificates.
    pub fn all_endpoints(&self, is_selected: impl Fn(NodeId) -> bool) -> Vec<(NodeId, Endpoint)> {
        let entries = self.read();
        let mut all = Vec::new();
        for member in entries.all().filter(|member| is_selected(member.id)) {
            all.extend(entries.current_endpoints(member).iter().map(|endpoint| (member.id, *endpoint)));
        }
        all
    }

    /// Returns whether a member has this address.
    pub fn has_endpoint(&self, endpoint: Endpoint) -> bool {
        let entries = self.read();
        entries.all().any(|member| entries.current_endpoints(member).contains(&endpoint))
    }

    /// Returns the owner of the certificate with this fingerprint.
    pub fn certificate_owner(&self, fingerprint: &str) -> CertificateOwner {
        let entries = self.read();
        let predecessors = entries.successors.iter().filter(|(_, successor)| *successor == fingerprint);
        let mut known_as = [fingerprint].into_iter().chain(predecessors.map(|(listed, _)| listed.as_str()));
        known_as
            .find_map(|fingerprint| entries.listed_owner(fingerprint))
            .unwrap_or(CertificateOwner::Unknown)
    }

    /// Returns the owner of the first certificate of a peer's TLS chain. If that is the successor of a known
    /// certificate, [`Self::certificate_owner`] accepts it too, until the database lists another one.
    pub fn chain_owner(&self, chain: &[CertificateDer<'_>]) -> CertificateOwner {
        let Some(fingerprint) = chain.first().map(tls::fingerprint) else { return CertificateOwner::Unknown };
        let is_listed = |fingerprint: &String| self.read().listed_owner(fingerprint).is_some();
        if !is_listed(&fingerprint)
            && let Some(listed) = succession::predecessors(chain).find(is_listed)
        {
            self.write().successors.insert(listed, fingerprint.clone());
        }
        self.certificate_owner(&fingerprint)
    }

    /// Returns the member with this id, which may be an introduced one.
    pub fn member(&self, id: NodeId) -> Option<MemberHint> {
        let entries = self.read();
        let listed = entries.members.get(&id).or_else(|| entries.introduced.get(&id))?;
        Some(entries.with_current_endpoints(listed))
    }

    /// Returns whether a member is a witness.
    pub fn is_witness(&self, id: NodeId) -> bool {
        self.member(id).is_some_and(|member| member.witness)
    }

    /// Returns all members, including introduced ones.
    pub fn members(&self) -> Vec<MemberHint> {
        let entries = self.read();
        entries.all().map(|listed| entries.with_current_endpoints(listed)).collect()
    }

    /// Returns a member's name, or its node id if the name is unknown.
    pub fn name(&self, id: NodeId) -> String {
        self.member(id).map_or_else(|| format!("node number {id}"), |member| member.name.to_string())
    }

    /// Returns a member's addresses, or none if the member is unknown.
    pub fn endpoints(&self, id: NodeId) -> Vec<Endpoint> {
        self.member(id).map(|member| member.endpoints).unwrap_or_default()
    }
}

/// Returns the members that the cluster database lists.
pub fn members_of(state: &ClusterState) -> Vec<MemberHint> {
    let hint = |(id, node): (NodeId, &model::stored::NodeRecord)| MemberHint {
        id,
        name: node.name.clone(),
        endpoints: node.endpoints.clone(),
        certificate: node.certificate.clone(),
        witness: state.witnesses.contains_key(&id),
    };
    state.members().map(hint).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(id: u64, certificate: &str) -> MemberHint {
        MemberHint {
            id: NodeId(id),
            name: NodeName::new(format!("n{id}")).unwrap(),
            endpoints: vec!["10.0.0.1:7400".parse().unwrap()],
            certificate: certificate.to_owned(),
            witness: false,
        }
    }

    #[test]
    fn announced_endpoints_replace_listed_ones() {
        let directory = MemberDirectory::default();
        directory.reset(&[hint(1, "aa"), hint(2, "bb")], 0);
        let elsewhere: Vec<Endpoint> = vec!["10.0.0.9:7400".parse().unwrap()];
        directory.set_announced_endpoints(NodeId(2), &elsewhere);
        assert_eq!(directory.endpoints(NodeId(2)), elsewhere);
        assert_eq!(directory.members()[1].endpoints, elsewhere);
        assert_eq!(directory.endpoints(NodeId(1)), hint(1, "aa").endpoints, "other members are unaffected");
        directory.set_announced_endpoints(NodeId(2), &hint(2, "bb").endpoints);
        assert_eq!(directory.endpoints(NodeId(2)), hint(2, "bb").endpoints, "the member has moved back");
        directory.set_announced_endpoints(NodeId(9), &elsewhere);
        assert!(directory.member(NodeId(9)).is_none());
    }

    #[test]
    fn joining_node_keeps_later_members_during_log_replay() {
        let cluster = model::stored::ClusterRecord {
            id: model::ClusterId([1; 16]),
            name: "shop".parse().unwrap(),
            formed: model::Timestamp::from_unix_ms(1),
            ca_certificate: String::new(),
            ca_key: model::Secret::new(""),
            heartbeat_key: model::Secret::new(""),
        };
        let mut state =
            ClusterState { cluster: Some(cluster), last_node: NodeId(2), ..ClusterState::default() };
        let directory = MemberDirectory::default();
        directory.reset(&[hint(5, "leader")], 0);
        directory.update_from_state(&state);
        assert!(matches!(directory.certificate_owner("leader"), CertificateOwner::Member(NodeId(5), _)));
        state.last_node = NodeId(5);
        directory.update_from_state(&state);
        assert_eq!(
            directory.certificate_owner("leader"),
            CertificateOwner::Unknown,
            "the database has reached this node id and does not list the node"
        );
    }

    #[test]
    fn successor_is_accepted_only_while_its_predecessor_is_listed() {
        let [old, new] =
            ["n1", "n1"].map(|name| tls::authority::generate_self_signed(&name.parse().unwrap()).unwrap());
        let pem = succession::extend_chain(&old.certificate, &old.key, &new.certificate, &new.key).unwrap();
        let chain = tls::parse_chain(&pem).unwrap();
        let (directory, n1) =
            (MemberDirectory::default(), CertificateOwner::Member(NodeId(1), hint(1, "").name));
        directory.reset(&[hint(1, &tls::fingerprint(&chain[2]))], 0);
        assert_eq!(directory.chain_owner(&chain[..1]), CertificateOwner::Unknown);
        assert_eq!(directory.chain_owner(&chain), n1);
        assert_eq!(directory.certificate_owner(&tls::fingerprint(&chain[0])), n1);
        directory.write().members.insert(NodeId(1), hint(1, "another successor"));
        assert_eq!(directory.chain_owner(&chain), CertificateOwner::Unknown);
        assert_eq!(directory.chain_owner(&chain[2..]), CertificateOwner::Unknown);
    }

    #[test]
    fn introduction_adds_members_but_does_not_replace_certificates() {
        let directory = MemberDirectory::default();
        directory.reset(&[hint(1, "aa")], 0);
        assert_eq!(directory.certificate_owner("bb"), CertificateOwner::Unknown);
        directory.introduce(vec![hint(1, "zz"), hint(2, "bb")]);
        assert_eq!(
            directory.certificate_owner("zz"),
            CertificateOwner::Unknown,
            "an introduction must not replace a certificate"
        );
        assert_eq!(
            directory.certificate_owner("bb"),
            CertificateOwner::Member(NodeId(2), NodeName::new("n2").unwrap())
        );
    }
}
