//! The hello handshake, with which a daemon claims its node identity from its peers, and the lookup of peers whose
//! certificates are not known yet.

use crate::engine_transport::note_eviction;
use crate::node::Node;
use crate::node::obstacle::Obstacle;
use api::ProblemKind;
use membership::incarnation::Claim;
use model::stored::{ClusterState, Hello, HelloAnswer, MemberHint, PROTOCOL, ProtocolRange, SoftwareVersion};
use model::{NodeId, NodeName};
use node_data::clock;
use peer_network::book::Holder;
use peer_network::links::CallError;
use peer_network::paths;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The timeout for a peer's response.
const LIMIT: Duration = Duration::from_secs(2);

/// The delay between rounds while a peer has responded without accepting the hello.
const AGAIN: Duration = Duration::from_millis(500);

/// The interval between rounds otherwise. Rounds are repeated because a peer that restarts forgets earlier hellos.
const CALM: Duration = Duration::from_secs(5);

/// Sends hellos to all members periodically. Never returns.
pub async fn greet(node: Arc<Node>) {
    let mut reported_versions = BTreeMap::new();
    let mut identities = node.identity.subscribe();
    loop {
        if node.id().is_none() || matches!(*node.obstacle.borrow(), Obstacle::Evicted { .. }) {
            let _ = identities.changed().await;
            continue;
        }
        let mut all_accepted = true;
        let mut welcomed = false;
        let mut unanswered = BTreeSet::new();
        for member in node.other_members() {
            match greet_one(&node, &member, &mut reported_versions).await {
                Greeting::Welcome => {
                    welcomed = true;
                    node.confirmation.is_given.store(true, Ordering::Relaxed);
                }
                Greeting::NotYet => all_accepted = false,
                Greeting::Absent => drop(unanswered.insert(member.id)),
            }
        }
        node.unanswered_greetings.send_replace(unanswered);
        if welcomed && all_accepted {
            node.obstacle.send_if_modified(|obstacle| {
                let is_resolved = matches!(obstacle, Obstacle::Duplicate { .. } | Obstacle::Incompatible { .. });
                if is_resolved {
                    *obstacle = Obstacle::None;
                }
                is_resolved
            });
        }
        tokio::select! {
            () = tokio::time::sleep(if all_accepted { CALM } else { AGAIN }) => {}
            _ = identities.changed() => {}
            () = node.greeting_wanted.notified() => {}
        }
    }
}

enum Greeting {
    Welcome,
    NotYet,
    Absent,
}

async fn greet_one(
    node: &Node,
    member: &MemberHint,
    reported: &mut BTreeMap<NodeId, SoftwareVersion>,
) -> Greeting {
    let Some(id) = node.id() else { return Greeting::Absent };
    let hello = Hello {
        node: id,
        incarnation: node.incarnation(),
        history: node.lives.clone(),
        endpoints: node.config.endpoints.clone(),
        // Advertise all supported protocols, even if a newer one is active. Otherwise older software would tell this
        // node to stop participating; instead, the older node stops when its own hello is rejected.
        protocol: PROTOCOL,
        software: SoftwareVersion::current(),
    };
    let response = node.call_json::<HelloAnswer>(member.id, paths::HELLO, &hello, LIMIT).await;
    match response {
        Ok(HelloAnswer::Welcome { software, .. }) => {
            if software != SoftwareVersion::current() && reported.get(&member.id) != Some(&software) {
                differs(node, &member.name, &software);
                reported.insert(member.id, software);
            }
            Greeting::Welcome
        }
        Ok(HelloAnswer::Contested) => Greeting::NotYet,
        Ok(HelloAnswer::Duplicate { first, seen_at }) => {
            let text = format!("another daemon is running with this node's identity, last seen {seen_at}");
            refused_here(node, id, &member.name, Some(first), seen_at, &text);
            Greeting::NotYet
        }
        Ok(HelloAnswer::Stale) => {
            let text = "the data directory is outdated: the cluster knows a later incarnation of this node than \
                        the directory does (was it restored from a backup, or cloned?)";
            refused_here(node, id, &member.name, None, "a later incarnation".to_owned(), text);
            Greeting::NotYet
        }
        Ok(HelloAnswer::Incompatible { protocol, software }) => {
            incompatible_here(node, id, &member.name, protocol, &software);
            Greeting::NotYet
        }
        Err(CallError::Refused(problem)) if problem.kind == ProblemKind::Evicted => {
            note_eviction(node, id, member.id, &problem.message);
            Greeting::NotYet
        }
        Err(CallError::Refused(_)) => Greeting::NotYet,
        Err(_) => Greeting::Absent,
    }
}

fn differs(node: &Node, other: &NodeName, theirs: &SoftwareVersion) {
    let ours = SoftwareVersion::current();
    node.log.raise(events::VersionDiffers { node: other.clone(), theirs: theirs.clone(), ours });
}

fn refused_here(
    node: &Node,
    asked_as: NodeId,
    told_by: &NodeName,
    first: Option<model::Incarnation>,
    seen_at: String,
    text: &str,
) {
    let found = Obstacle::Duplicate { told_by: told_by.clone(), first, text: text.to_owned() };
    if node.note_obstacle(asked_as, found, |obstacle| {
        matches!(obstacle, Obstacle::Duplicate { .. } | Obstacle::Evicted { .. })
    }) {
        node.log.raise(events::DuplicateIdentityHere { told_by: told_by.clone(), seen_at });
        node.engine_wanted.notify_one();
    }
}

fn incompatible_here(
    node: &Node,
    asked_as: NodeId,
    told_by: &NodeName,
    theirs: ProtocolRange,
    software: &SoftwareVersion,
) {
    let found = Obstacle::Incompatible { told_by: told_by.clone(), theirs, software: software.to_string() };
    if node.note_obstacle(asked_as, found, |obstacle| *obstacle != Obstacle::None) {
        node.log.raise(events::VersionIncompatible {
            node: told_by.clone(),
            software: software.clone(),
            theirs: theirs.to_string(),
            ours: PROTOCOL.to_string(),
        });
        node.engine_wanted.notify_one();
    }
}

/// Handles a peer's hello, and returns the response.
pub fn answer(node: &Node, from: IpAddr, name: &NodeName, hello: &Hello) -> HelloAnswer {
    let ours = SoftwareVersion::current();
    let protocol = node.state().spoken();
    if protocol.common(hello.protocol).is_none() {
        if told_now(hello.node, &format!("incompatible {}", hello.software)) {
            node.log.raise(events::VersionIncompatible {
                node: name.clone(),
                software: hello.software.clone(),
                theirs: hello.protocol.to_string(),
                ours: protocol.to_string(),
            });
        }
        return HelloAnswer::Incompatible { protocol, software: ours };
    }
    let state = node.state();
    if is_older_copy(node, &state, from, name, hello) {
        return HelloAnswer::Stale;
    }
    if node.engine().is_none() {
        // Without its database, this node cannot know whether the peer was evicted.
        return HelloAnswer::Contested;
    }
    let now = clock::moment();
    match node.incarnations(|incarnations| incarnations.claim(now, hello.node, hello.incarnation)) {
        Claim::Accepted => {
            node.book.serves_at(hello.node, &hello.endpoints);
            node.follow_members();
            if hello.software != ours && told_now(hello.node, &format!("version {}", hello.software)) {
                differs(node, name, &hello.software);
            }
            if state.witnesses.contains_key(&hello.node) {
                node.witness_hello.send_replace(Some(hello.clone()));
            }
            HelloAnswer::Welcome { protocol, software: ours }
        }
        Claim::Contested { .. } => HelloAnswer::Contested,
        Claim::Duplicate { first } => {
            if told_now(hello.node, &format!("duplicate {}", hello.incarnation)) {
                duplicate(node, from, name, first, hello.incarnation);
            }
            let ago = model::HumanDuration(node.last_seen(hello.node).unwrap_or_default());
            let at = node.book.endpoints(hello.node);
            let at = at.first().map(ToString::to_string).unwrap_or_default();
            HelloAnswer::Duplicate { first, seen_at: format!("{ago} ago at {at}") }
        }
    }
}

/// Whether the cluster has accepted an incarnation that is not in the peer's history, which means that the peer's data
/// directory is an outdated copy. Logs an event if so.
fn is_older_copy(node: &Node, state: &ClusterState, from: IpAddr, name: &NodeName, hello: &Hello) -> bool {
    let record = state.members().find(|(id, _)| *id == hello.node).map(|(_, record)| record);
    let accepted = record.and_then(|record| record.incarnation);
    let Some(first) = accepted.filter(|accepted| !hello.history.contains(accepted)) else { return false };
    if told_now(hello.node, &format!("stale {}", hello.incarnation)) {
        duplicate(node, from, name, first, hello.incarnation);
    }
    true
}

fn duplicate(
    node: &Node,
    from: IpAddr,
    name: &NodeName,
    first: model::Incarnation,
    second: model::Incarnation,
) {
    node.log.raise(events::DuplicateIdentity { node: name.clone(), first, second, from: from.to_string() });
}

/// Records `what` for this node, and returns whether it is new. Suppresses duplicate events from repeated hellos.
fn told_now(node: NodeId, what: &str) -> bool {
    static TOLD: LazyLock<Mutex<BTreeMap<NodeId, BTreeSet<String>>>> = LazyLock::new(Mutex::default);
    let mut reported = TOLD.lock().unwrap_or_else(PoisonError::into_inner);
    let keys = reported.entry(node).or_default();
    if keys.len() > 64 {
        keys.clear();
    }
    keys.insert(what.to_owned())
}

/// Queries the known members about a certificate that is not in the member directory, at most once a second. The peer
/// that presented the certificate is rejected in the meantime, and retries.
pub fn introduce(node: &Arc<Node>, certificate: &str, from: IpAddr) {
    static ASKED: Mutex<Option<Instant>> = Mutex::new(None);
    {
        let mut last_lookup = ASKED.lock().unwrap_or_else(PoisonError::into_inner);
        if last_lookup.is_some_and(|at| at.elapsed() < Duration::from_secs(1)) {
            return;
        }
        *last_lookup = Some(Instant::now());
    }
    let (node, certificate) = (node.clone(), certificate.to_owned());
    tokio::spawn(async move {
        let mut no_response = true;
        for member in node.others() {
            let known = node.call_json::<Vec<MemberHint>>(member.id, paths::MEMBERS, &(), LIMIT).await;
            if let Ok(members) = known {
                no_response = false;
                node.book.introduce(members);
            }
        }
        node.follow_members();
        if node.book.holder(&certificate) == Holder::Unknown && !no_response {
            static TOLD: LazyLock<crate::rate::PerSource> = LazyLock::new(Default::default);
            if TOLD.count(from).is_some() {
                let reason = "it was issued by the cluster CA but belongs to no member".to_owned();
                let (from, fingerprint) = (from.to_string(), Some(certificate));
                node.log.raise(events::UnknownCertificateRefused { from, fingerprint, reason });
            }
        }
    });
}
