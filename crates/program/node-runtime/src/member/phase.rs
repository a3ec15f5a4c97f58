//! The membership status of this node: a phase, an explanation and the next command.

use super::LocalMember;
use super::obstacle::MembershipObstacle;
use super::quorum::Quorum;
use super::sightings::{
    MISSING_ADDRESS_ADVICE, current_sightings, describe_missing_addresses, describe_silence,
    lacks_all_addresses,
};
use api::{MembershipStatus, Phase};
use model::{ClusterName, NodeId};
use peer_network::links::refusal::Refusal;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::engine::EngineStopReason;

/// A phase, its explanation and the next command.
type Description = (Phase, String, Option<String>);

/// The membership status for the API.
pub(crate) fn membership_status(node: &LocalMember, quorum: &Quorum) -> MembershipStatus {
    let (phase, text, next) = describe(node, quorum);
    MembershipStatus { phase, text, next }
}

fn describe(node: &LocalMember, quorum: &Quorum) -> Description {
    let Some(identity) = node.identity.borrow().clone() else {
        if let MembershipObstacle::Unusable { problem, next } = &*node.obstacle.borrow() {
            return (Phase::DatabaseUnusable, problem.clone(), Some(next.clone()));
        }
        let next = "steadfast init --name CLUSTER, or steadfast join ADDRESS --token -";
        return (
            Phase::NoCluster,
            "this node is not a member of a cluster yet".to_owned(),
            Some(next.to_owned()),
        );
    };
    let cluster = &identity.cluster_name;
    if let Some(description) = describe_obstacle(node, cluster) {
        return description;
    }
    let own = node.state().ok().and_then(|state| state.nodes.get(&identity.node).cloned());
    let confirmed = own.as_ref().is_some_and(|record| record.confirmed);
    if quorum.has && confirmed {
        let leader = quorum.leader.filter(|leader| *leader != identity.node);
        let text = match leader {
            Some(leader) => {
                format!("member of cluster {cluster}; the leader is {}", node.members.name(leader))
            }
            None => format!("member of cluster {cluster}; this node is the leader"),
        };
        return (Phase::Member, text, None);
    }
    if let Some(description) = describe_refused(node, quorum) {
        return description;
    }
    let (phase, text, next) = describe_waiting(node, quorum, cluster);
    let known_cause = if phase == Phase::NoQuorum { describe_known_cause(node, quorum, &text) } else { None };
    if let Some(description) = known_cause {
        return description;
    }
    let has_moved = own.is_some_and(|own| own.endpoints != node.config.endpoints);
    let next = next.map(|next| match has_moved {
        true => format!(
            "if the other members have new addresses too: steadfast node discover ADDRESS...; otherwise {next}"
        ),
        false => next,
    });
    (phase, text, next)
}

/// Why a node has no state of the cluster, and the next command. `None` if it belongs to no cluster.
pub(super) fn describe_closed_database(node: &LocalMember) -> Option<(String, Option<String>)> {
    let Some(identity) = node.identity.borrow().clone() else {
        return match &*node.obstacle.borrow() {
            MembershipObstacle::Unusable { problem, next } => Some((problem.clone(), Some(next.clone()))),
            _ => None,
        };
    };
    Some(match describe_obstacle(node, &identity.cluster_name) {
        Some((_, text, next)) => (text, next),
        None => {
            let text = "this node has not opened or received the cluster database yet".to_owned();
            (text, Some("steadfast status".to_owned()))
        }
    })
}

/// The phase, its description and the next command for a member with an obstacle.
fn describe_obstacle(node: &LocalMember, cluster: &ClusterName) -> Option<Description> {
    let command = |text: &str| Some(text.to_owned());
    Some(match &*node.obstacle.borrow() {
        MembershipObstacle::Evicted { reported_by } => {
            let text = format!("this node was evicted from cluster {cluster}, according to {reported_by}");
            let next = "on a member: steadfast token create; on this node: steadfast join ADDRESS --token -";
            (Phase::Evicted, text, command(next))
        }
        MembershipObstacle::Duplicate { reported_by, text, first } => {
            let text = format!("this daemon was rejected by {reported_by}: {text}");
            let next = match first {
                Some(_) => "stop this daemon, or give it another name and data directory".to_owned(),
                None => format!(
                    "{}; if this machine is a copy and the original still exists, stop this daemon instead",
                    rejoin_advice(node)
                ),
            };
            (Phase::Duplicate, text, Some(next))
        }
        MembershipObstacle::Incompatible { reported_by, theirs, software } => {
            let ours = model::stored::PROTOCOL;
            let text = format!(
                "incompatible versions: {reported_by} ({software}) supports protocol {theirs}, this node supports {ours}"
            );
            (Phase::Incompatible, text, command("install the cluster's version of Steadfast on this node"))
        }
        MembershipObstacle::Unusable { problem, next } => {
            (Phase::DatabaseUnusable, problem.clone(), Some(next.clone()))
        }
        MembershipObstacle::Diverged { next } => {
            let text =
                format!("the cluster database on this node is unusable: {}", EngineStopReason::Diverged);
            (Phase::DatabaseUnusable, text, Some(next.clone()))
        }
        MembershipObstacle::Stopped { problem } => {
            let text = format!(
                "the cluster database has stopped: {problem}; it restarts automatically when possible"
            );
            (
                Phase::DatabaseUnusable,
                text,
                command("free space on the disk of `data_dir`, or make it writable again"),
            )
        }
        MembershipObstacle::None => return None,
    })
}

/// The status of a member without quorum that another node refuses.
fn describe_refused(node: &LocalMember, quorum: &Quorum) -> Option<Description> {
    let (by, refusal) = node.current_refusals().pop_first().filter(|_| !quorum.has)?;
    let text = format!("no quorum: {}", node.describe_refusal(by, refusal));
    Some(match node.lasting_refusals().contains_key(&by) {
        true => (Phase::Refused, text, Some(refusal_advice(node, by, refusal))),
        false if !quorum.knows_voters() => return None,
        false => (Phase::NoQuorum, text, Some("steadfast status, again in a few seconds".to_owned())),
    })
}

/// The status of a member without quorum that knows why heartbeats are missing. `general` is its text otherwise.
fn describe_known_cause(node: &LocalMember, quorum: &Quorum, general: &str) -> Option<Description> {
    if let Some(cause) = describe_missing_addresses(node).filter(|_| lacks_all_addresses(node)) {
        return Some((
            Phase::NoQuorum,
            format!("no quorum: {cause}"),
            Some(MISSING_ADDRESS_ADVICE.to_owned()),
        ));
    }
    // If a voter is missing for an unknown reason, the general advice still applies.
    let causes =
        quorum.missing.iter().map(|id| describe_silence(node, *id)).collect::<Option<Vec<String>>>()?;
    let first = node.members.name(*quorum.missing.first()?);
    let next =
        format!("on {first}: steadfast status; if it cannot be repaired: steadfast quorum force --help");
    Some((Phase::NoQuorum, format!("{general}; {}", causes.join("; ")), Some(next)))
}

/// The commands that end a refusal by another node.
pub(crate) fn refusal_advice(node: &LocalMember, by: NodeId, refusal: Refusal) -> String {
    let (by, rejoin) = (node.members.name(by), rejoin_advice(node));
    match refusal {
        Refusal::RotatedKeys | Refusal::Evicted | Refusal::Outdated => rejoin,
        Refusal::UnknownClient => {
            format!(
                "start the other members, which introduce this node to {by}; if they refuse it too, {rejoin}"
            )
        }
        Refusal::UnknownServer => format!(
            "run `steadfast status` at the address of {by}. If that machine is an outdated copy or belongs to another \
             cluster, stop its daemon. If this node is the outdated one, {rejoin}"
        ),
        Refusal::Duplicate => "stop this daemon, or give it another name and data directory".to_owned(),
        Refusal::Incompatible => "install the cluster's version of Steadfast on this node".to_owned(),
    }
}

/// The status of a member that has no obstacle but is not operational yet.
fn describe_waiting(node: &LocalMember, quorum: &Quorum, cluster: &ClusterName) -> Description {
    if let Some(sighting) = current_sightings(node).first().filter(|_| !quorum.has && quorum.knows_voters()) {
        let (name, evidence) = sighting.describe(node);
        let text = format!("no quorum: {name} is alive ({evidence}), but this node cannot reach it");
        let next = format!("repair the network between {} and {name}; do not force quorum", node.name());
        return (Phase::NoQuorum, text, Some(next));
    }
    if node.confirmation.is_awaited.load(Ordering::Relaxed) && node.engine().is_some() {
        return describe_unconfirmed_voter(node);
    }
    if !quorum.knows_voters() || quorum.has || node.state().is_err() {
        let text = format!("joining cluster {cluster}: waiting for its database{}", last_seen_suffix(node));
        return (Phase::Joining, text, None);
    }
    if let [other] = node.other_nodes().as_slice()
        && !node.is_up(other.id)
        && (quorum.votes == 1 || quorum.is_reachable())
    {
        let name = &other.name;
        let why = if quorum.votes == 1 { "is the only voter" } else { "may have newer changes" };
        let text = format!("no quorum: waiting for {name}, which {why}{}", last_seen_suffix(node));
        let next = format!("start {name}; if it is permanently lost: steadfast quorum force --lost {name}");
        return (Phase::NoQuorum, text, Some(next));
    }
    let text = format!(
        "no quorum: {} of {} votes present, {} needed{}",
        quorum.present,
        quorum.votes,
        quorum.needed,
        if quorum.is_reachable() {
            "; an election is in progress, or the leader cannot reach this node".to_owned()
        } else {
            last_seen_suffix(node)
        }
    );
    let next = if quorum.present == quorum.votes {
        "if this lasts more than a few seconds, run `steadfast status` on another node"
    } else {
        "start the missing nodes, or repair the network; if they are permanently lost: steadfast quorum force --help"
    };
    (Phase::NoQuorum, text, Some(next.to_owned()))
}

fn describe_unconfirmed_voter(node: &LocalMember) -> Description {
    let others: Vec<String> = node.other_members().iter().map(|other| other.name.to_string()).collect();
    let lost: Vec<String> = node.other_nodes().iter().map(|other| other.name.to_string()).collect();
    let text = format!(
        "this node was the only voter before it rebooted; it has no quorum until {} confirms that it was not \
             replaced",
        others.join(" or ")
    );
    let next = format!(
        "start {}; after a permanent loss: steadfast quorum force --lost {}",
        others.join(" or "),
        lost.join(",")
    );
    (Phase::NoQuorum, text, Some(next))
}

/// Lists the members that are down, such as `; n2 last seen 12 s ago, n3 not seen since this daemon started`.
fn last_seen_suffix(node: &LocalMember) -> String {
    let silent: Vec<String> = node
        .other_members()
        .iter()
        .filter(|other| !node.is_up(other.id))
        .map(|other| match node.last_seen(other.id) {
            Some(ago) => format!("{} last seen {} ago", other.name, format_age(ago)),
            None => format!("{} not seen since this daemon started", other.name),
        })
        .collect();
    if silent.is_empty() { String::new() } else { format!("; {}", silent.join(", ")) }
}

fn format_age(ago: Duration) -> String {
    match ago.as_secs() {
        s @ 0..120 => format!("{s} s"),
        s @ 120..7_200 => format!("{} min", s / 60),
        s => format!("{} h", s / 3_600),
    }
}

impl LocalMember {
    /// The reason why this node cannot serve a request, and the next command.
    pub fn unavailable_reason(&self) -> (String, Option<String>) {
        let (_, text, next) = describe(self, &self.quorum());
        (text, next)
    }
}

/// The commands with which a node rejoins after its database has become unusable.
pub(crate) fn rejoin_advice(node: &LocalMember) -> String {
    let name = node.name();
    format!(
        "on a healthy member: `steadfast node evict {name}` and `steadfast token create --node {name}`; \
         then on this node: `steadfast join ADDRESS --token -` (the old files are kept)"
    )
}
