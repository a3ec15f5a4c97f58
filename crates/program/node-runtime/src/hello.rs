//! The hello handshake, with which a daemon claims its node identity from its peers, and the lookup of peers whose
//! certificates are not known yet.

pub mod discovery;

use crate::engine_transport::record_eviction;
use crate::member::LocalMember;
use crate::member::obstacle::MembershipObstacle;
use crate::peer_endpoints;
use crate::rate_limit::SourceRateLimiter;
use api::ProblemKind;
use membership::incarnation::Claim;
use model::stored::{ClusterState, Hello, HelloAnswer, MemberHint, PROTOCOL, ProtocolRange, SoftwareVersion};
use model::{NodeId, NodeName};
use node_data::clock;
use nonpoison::Mutex;
use peer_network::links::CallError;
use peer_network::member_directory::CertificateOwner;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// The timeout for a peer's response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay between rounds while a peer has responded without accepting the hello.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The interval between rounds otherwise. Rounds are repeated because a peer that restarts forgets earlier hellos.
const HELLO_INTERVAL: Duration = Duration::from_secs(5);

/// The state of the hello handshake.
pub struct Hellos {
    node: Arc<LocalMember>,
    /// The latest hello from the witness.
    pub(crate) of_witness: watch::Sender<Option<Hello>>,
    /// Notified when a member may not have received this node's hello yet.
    pub(crate) wakeup: Notify,
    /// The members that did not respond to the latest round of hellos.
    pub(crate) unanswered: watch::Sender<BTreeSet<NodeId>>,
    /// Whether a member has accepted this daemon since it started.
    is_accepted: watch::Sender<bool>,
    /// The logged findings about the hellos of each member.
    reported: Mutex<BTreeMap<NodeId, BTreeSet<String>>>,
    /// The time of the latest accepted hello to each member, unless the member may need another.
    accepted_at: Mutex<BTreeMap<NodeId, Instant>>,
    last_lookup: Mutex<Option<Instant>>,
    unknown_certificates: SourceRateLimiter,
}

impl Hellos {
    pub(crate) fn new(node: &Arc<LocalMember>) -> Arc<Self> {
        Arc::new(Self {
            node: node.clone(),
            of_witness: watch::Sender::default(),
            wakeup: Notify::default(),
            unanswered: watch::Sender::default(),
            is_accepted: watch::Sender::default(),
            reported: Mutex::default(),
            accepted_at: Mutex::default(),
            last_lookup: Mutex::default(),
            unknown_certificates: SourceRateLimiter::default(),
        })
    }

    /// Sends a hello to a member that may not have received one yet.
    pub(crate) fn repeat_hello(&self, to: NodeId) {
        self.accepted_at.lock().remove(&to);
        self.wakeup.notify_one();
    }

    /// Waits until a member has accepted this daemon.
    pub(crate) async fn wait_until_accepted(&self) {
        // The sender is a field of `self`, so the channel stays open.
        let _ = self.is_accepted.subscribe().wait_for(|is_accepted| *is_accepted).await;
    }

    /// Sends a hello to each node now, and returns whether one responds without accepting it.
    pub(crate) async fn meets_objection(&self) -> bool {
        let Some(id) = self.node.id() else { return false };
        let hello = own_hello(&self.node, id);
        for member in self.node.other_nodes() {
            match self.node.call(member.id, peer_endpoints::HELLO, &hello, REQUEST_TIMEOUT).await {
                Ok(HelloAnswer::Welcome { .. }) => return false,
                Ok(_) | Err(CallError::Refused(_)) => return true,
                Err(_) => {}
            }
        }
        false
    }

    /// Whether a member gets a hello in this round. All distant peers together get as many as one other member. Only a
    /// daemon that has restarted must announce itself to them at once, because they accept the first incarnation anyway.
    fn is_due(&self, to: NodeId, has_restarted: bool) -> bool {
        if !self.node.is_in_large_cluster() || !self.node.is_up(to) {
            return true;
        }
        let distant: Vec<NodeId> = self.node.peers(|peers| peers.distant_peers().collect());
        let turns = if distant.contains(&to) { u32::try_from(distant.len()).unwrap_or(1) } else { 1 };
        let mut accepted_at = self.accepted_at.lock();
        if distant.contains(&to) && !has_restarted {
            accepted_at.entry(to).or_insert_with(Instant::now);
        }
        accepted_at.get(&to).is_none_or(|at| at.elapsed() >= HELLO_INTERVAL * turns)
    }
}

/// Sends hellos to all members periodically. Never returns.
pub async fn send_hellos(hellos: Arc<Hellos>) {
    let node = &hellos.node;
    let (mut reported_versions, has_restarted) = (BTreeMap::new(), node.id().is_some());
    let mut identities = node.identity.subscribe();
    loop {
        if node.id().is_none() || matches!(*node.obstacle.borrow(), MembershipObstacle::Evicted { .. }) {
            let _ = identities.changed().await;
            hellos.accepted_at.lock().clear();
            continue;
        }
        let mut all_accepted = true;
        let mut welcomed = false;
        let mut unanswered = BTreeSet::new();
        for member in
            node.other_members().into_iter().filter(|member| hellos.is_due(member.id, has_restarted))
        {
            match send_hello(node, &member, &mut reported_versions).await {
                HelloOutcome::Accepted => {
                    welcomed = true;
                    hellos.is_accepted.send_replace(true);
                    hellos.accepted_at.lock().insert(member.id, Instant::now());
                    node.confirmation.is_given.store(true, Ordering::Relaxed);
                }
                HelloOutcome::Rejected => all_accepted = false,
                HelloOutcome::NoResponse => drop(unanswered.insert(member.id)),
            }
        }
        hellos.unanswered.send_replace(unanswered);
        if welcomed && all_accepted {
            clear_rejection(node);
        }
        tokio::select! {
            () = tokio::time::sleep(if all_accepted { HELLO_INTERVAL } else { RETRY_DELAY }) => {}
            _ = identities.changed() => hellos.accepted_at.lock().clear(),
            () = hellos.wakeup.notified() => {}
        }
    }
}

/// Removes an obstacle that an earlier response to a hello has caused.
fn clear_rejection(node: &LocalMember) {
    node.obstacle.send_if_modified(|obstacle| {
        let is_resolved = matches!(
            obstacle,
            MembershipObstacle::Duplicate { .. } | MembershipObstacle::Incompatible { .. }
        );
        if is_resolved {
            *obstacle = MembershipObstacle::None;
        }
        is_resolved
    });
}

enum HelloOutcome {
    Accepted,
    Rejected,
    NoResponse,
}

/// The hello with which this daemon claims to be the node `id`.
pub(crate) fn own_hello(node: &LocalMember, id: NodeId) -> Hello {
    Hello {
        node: id,
        incarnation: node.incarnation(),
        history: node.incarnation_history.clone(),
        endpoints: node.config.endpoints.clone(),
        // Advertise all supported protocols, even if a newer one is active. Otherwise older software would tell this
        // node to stop participating; instead, the older node stops when its own hello is rejected.
        protocol: PROTOCOL,
        software: SoftwareVersion::current(),
    }
}

async fn send_hello(
    node: &LocalMember,
    member: &MemberHint,
    reported: &mut BTreeMap<NodeId, SoftwareVersion>,
) -> HelloOutcome {
    let Some(id) = node.id() else { return HelloOutcome::NoResponse };
    let hello = own_hello(node, id);
    let response = node.call(member.id, peer_endpoints::HELLO, &hello, REQUEST_TIMEOUT).await;
    match response {
        Ok(HelloAnswer::Welcome { software, .. }) => {
            if software != SoftwareVersion::current() && reported.get(&member.id) != Some(&software) {
                report_version_mismatch(node, &member.name, &software);
                reported.insert(member.id, software);
            }
            HelloOutcome::Accepted
        }
        Ok(HelloAnswer::Contested) => HelloOutcome::Rejected,
        Ok(HelloAnswer::Duplicate { first, seen_at }) => {
            let text = format!("another daemon is running with this node's identity, last seen {seen_at}");
            let event = events::DuplicateIdentityHere { told_by: member.name.clone(), seen_at };
            record_duplicate_identity(node, id, &member.name, Some(first), event.into(), &text);
            HelloOutcome::Rejected
        }
        Ok(HelloAnswer::Stale) => {
            record_outdated_directory(node, id, &member.name, "a later incarnation");
            HelloOutcome::Rejected
        }
        Ok(HelloAnswer::Incompatible { protocol, software }) => {
            record_incompatibility(node, id, &member.name, protocol, &software);
            HelloOutcome::Rejected
        }
        Err(CallError::Refused(problem)) if problem.kind == ProblemKind::Evicted => {
            record_eviction(node, id, member.id, &problem.message);
            HelloOutcome::Rejected
        }
        Err(CallError::Refused(_)) => HelloOutcome::Rejected,
        Err(_) => HelloOutcome::NoResponse,
    }
}

fn report_version_mismatch(node: &LocalMember, other: &NodeName, theirs: &SoftwareVersion) {
    let ours = SoftwareVersion::current();
    node.log.raise(events::VersionDiffers { node: other.clone(), theirs: theirs.clone(), ours });
}

/// Records that the data directory is an outdated copy. `evidence` is what the cluster knows and the copy lacks.
pub(crate) fn record_outdated_directory(
    node: &LocalMember,
    requester_id: NodeId,
    by: &NodeName,
    evidence: &str,
) {
    let text = format!(
        "the data directory is outdated: the cluster knows {evidence} of this node than the directory does (was it \
         restored from a snapshot or a backup, or cloned?)"
    );
    let event = events::DataDirectoryOutdated { told_by: by.clone() };
    record_duplicate_identity(node, requester_id, by, None, event.into(), &text);
}

fn record_duplicate_identity(
    node: &LocalMember,
    requester_id: NodeId,
    reported_by: &NodeName,
    first: Option<model::Incarnation>,
    event: events::Draft,
    text: &str,
) {
    let found =
        MembershipObstacle::Duplicate { reported_by: reported_by.clone(), first, text: text.to_owned() };
    if node.record_obstacle(requester_id, found, |obstacle| {
        matches!(obstacle, MembershipObstacle::Duplicate { .. } | MembershipObstacle::Evicted { .. })
    }) {
        node.log.raise(event);
        node.engine_wakeup.notify_one();
    }
}

fn record_incompatibility(
    node: &LocalMember,
    requester_id: NodeId,
    reported_by: &NodeName,
    theirs: ProtocolRange,
    software: &SoftwareVersion,
) {
    let found = MembershipObstacle::Incompatible {
        reported_by: reported_by.clone(),
        theirs,
        software: software.to_string(),
    };
    if node.record_obstacle(requester_id, found, |obstacle| *obstacle != MembershipObstacle::None) {
        node.log.raise(events::VersionIncompatible {
            node: reported_by.clone(),
            software: software.clone(),
            theirs: theirs.to_string(),
            ours: PROTOCOL.to_string(),
        });
        node.engine_wakeup.notify_one();
    }
}

/// Handles a peer's hello, and returns the response.
pub fn handle_hello(hellos: &Hellos, from: IpAddr, name: &NodeName, hello: &Hello) -> HelloAnswer {
    let node = &hellos.node;
    let ours = SoftwareVersion::current();
    let protocol = node.advertised_protocol();
    if protocol.newest_common(hello.protocol).is_none() {
        let text = format!("the node is rejected: it supports protocol {}, not {protocol}", hello.protocol);
        node.refusals.record_rejected_hello(hello.node, events::VersionIncompatible::ENTRY.id, text);
        if is_first_report(hellos, hello.node, &format!("incompatible {}", hello.software)) {
            node.log.raise(events::VersionIncompatible {
                node: name.clone(),
                software: hello.software.clone(),
                theirs: hello.protocol.to_string(),
                ours: protocol.to_string(),
            });
        }
        return HelloAnswer::Incompatible { protocol, software: ours };
    }
    // A joining node has no state yet, and must accept the leader to receive one.
    let state = node.state().unwrap_or_default();
    if is_older_copy(hellos, &state, from, name, hello) {
        return HelloAnswer::Stale;
    }
    // Without its database, this node cannot know whether the peer was evicted.
    if node.engine().is_none() || awaits_leader(node, &state, hello) {
        return HelloAnswer::Contested;
    }
    let now = clock::moment();
    match node.incarnations(|incarnations| incarnations.claim(now, hello.node, hello.incarnation)) {
        Claim::Accepted => {
            record_endpoints(hellos, hello);
            if hello.software != ours
                && is_first_report(hellos, hello.node, &format!("version {}", hello.software))
            {
                report_version_mismatch(node, name, &hello.software);
            }
            if state.witnesses.contains_key(&hello.node) {
                hellos.of_witness.send_replace(Some(hello.clone()));
            }
            HelloAnswer::Welcome { protocol, software: ours }
        }
        Claim::Contested { .. } => HelloAnswer::Contested,
        Claim::Duplicate { first } => {
            report_duplicate(hellos, from, name, hello, first);
            let ago = model::HumanDuration(node.last_seen(hello.node).unwrap_or_default());
            let at = node.members.endpoints(hello.node);
            let at = at.first().map(ToString::to_string).unwrap_or_default();
            HelloAnswer::Duplicate { first, seen_at: format!("{ago} ago at {at}") }
        }
    }
}

fn report_duplicate(
    hellos: &Hellos,
    from: IpAddr,
    name: &NodeName,
    hello: &Hello,
    first: model::Incarnation,
) {
    let text = format!("a second daemon at {from} claims to be this node, and is rejected");
    hellos.node.refusals.record_rejected_hello(hello.node, events::DuplicateIdentity::ENTRY.id, text);
    if is_first_report(hellos, hello.node, &format!("duplicate {}", hello.incarnation)) {
        let (second, from) = (hello.incarnation, from.to_string());
        hellos.node.log.raise(events::DuplicateIdentity { node: name.clone(), first, second, from });
    }
}

fn record_endpoints(hellos: &Hellos, hello: &Hello) {
    let node = &hellos.node;
    let has_moved = node.members.endpoints(hello.node) != hello.endpoints;
    node.members.set_announced_endpoints(hello.node, &hello.endpoints);
    if has_moved {
        // If this node has moved too, the peer cannot reach it until it receives a hello.
        hellos.repeat_hello(hello.node);
    }
    node.sync_peer_table();
}

/// Whether the cluster has accepted an incarnation that is not in the peer's history, which means that the peer's data
/// directory is an outdated copy. Logs an event if so.
fn is_older_copy(
    hellos: &Hellos,
    state: &ClusterState,
    from: IpAddr,
    name: &NodeName,
    hello: &Hello,
) -> bool {
    let record = state.members().find(|(id, _)| *id == hello.node).map(|(_, record)| record);
    let accepted = record.and_then(|record| record.incarnation);
    if accepted.is_none_or(|accepted| hello.history.contains(&accepted)) {
        return false;
    }
    let text = format!("the daemon at {from} is rejected, because its data directory is outdated");
    hellos.node.refusals.record_rejected_hello(hello.node, events::OutdatedNodeRejected::ENTRY.id, text);
    if is_first_report(hellos, hello.node, &format!("stale {}", hello.incarnation)) {
        hellos.node.log.raise(events::OutdatedNodeRejected { member: name.clone(), from: from.to_string() });
    }
    true
}

/// Records `what` for this node, and returns whether it is new. Suppresses duplicate events from repeated hellos.
fn is_first_report(hellos: &Hellos, peer: NodeId, what: &str) -> bool {
    let mut reported = hellos.reported.lock();
    let keys = reported.entry(peer).or_default();
    if keys.len() > 64 {
        keys.clear();
    }
    keys.insert(what.to_owned())
}

/// Queries the known members about a certificate that is not in the member directory, at most once a second. The peer
/// that presented the certificate is rejected in the meantime, and retries.
pub fn look_up_certificate(hellos: &Arc<Hellos>, certificate: &str, from: IpAddr) {
    {
        let mut last_lookup = hellos.last_lookup.lock();
        if last_lookup.is_some_and(|at| at.elapsed() < Duration::from_secs(1)) {
            return;
        }
        *last_lookup = Some(Instant::now());
    }
    let (hellos, certificate) = (hellos.clone(), certificate.to_owned());
    scheduling::spawn(async move {
        let mut no_response = true;
        for member in hellos.node.other_nodes() {
            let known = hellos.node.call(member.id, peer_endpoints::MEMBERS, &(), REQUEST_TIMEOUT).await;
            if let Ok(members) = known {
                no_response = false;
                hellos.node.members.introduce(members);
            }
        }
        hellos.node.sync_peer_table();
        if hellos.node.members.certificate_owner(&certificate) == CertificateOwner::Unknown
            && !no_response
            && hellos.unknown_certificates.record_occurrence(from).is_some()
        {
            let reason = "it belongs to no member".to_owned();
            let (from, fingerprint) = (from.to_string(), Some(certificate));
            hellos.node.log.raise(events::UnknownCertificateRefused { from, fingerprint, reason });
        }
    });
}

/// A distant peer sends too few heartbeats to tell its restart from a clone. While it is up, a new incarnation is
/// therefore accepted only once the leader has recorded it.
fn awaits_leader(node: &LocalMember, state: &ClusterState, hello: &Hello) -> bool {
    let is_other = |known: Option<model::Incarnation>| known.is_some_and(|known| known != hello.incarnation);
    is_other(node.incarnations(|table| table.current(hello.node)))
        && is_other(state.nodes.get(&hello.node).and_then(|record| record.incarnation))
        && node.peers(|peers| peers.is_up(hello.node) && peers.distant_peers().any(|id| id == hello.node))
}
