//! The member's side of a join: validating the request and admitting the node.
//!
//! Any member can serve the request: each has the key of the cluster CA, and the admission itself is a command of the
//! cluster database. The token is checked first, so that a client without a valid token learns nothing and cannot make
//! this node connect to arbitrary addresses.

use super::Bootstrap;
use crate::problems::internal;
use api::{Problem, ProblemKind};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use events::Draft;
use model::stored::{
    Actor, ClusterRecord, ClusterState, Command, JoinAnswer, JoinRequest, NewNode, Outcome, Proposal,
    Rejection,
};
use model::{Endpoint, NodeName, RequestId, Timestamp, TokenId};
use node_data::clock;
use peer_network::links::source_address_for;
use peer_network::member_directory::members_of;
use peer_network::network::Network;
use peer_network::tls::authority::{self, CertificateAndKey, SigningRequest};
use peer_network::tls::verify::{self, Pin};
use peer_network::tls::{self, connect, secret_hash};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// The timeout for connecting back to one address of the joining node.
const CALLBACK_TIMEOUT: Duration = Duration::from_secs(2);

/// How long to wait for an unknown token, which may just have been created on another member.
const TOKEN_REPLICATION_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of addresses in a request; the node configuration has the same limit.
const ENDPOINTS_MAX: usize = 8;

/// Admits a node or a witness to the cluster.
///
/// Fails if the request is rejected. Invalid tokens, requests and addresses are also logged as events.
pub async fn admit(
    bootstrap: &Arc<Bootstrap>,
    from: SocketAddr,
    request: JoinRequest,
) -> Result<JoinAnswer, Problem> {
    let node = &bootstrap.node;
    let hash = secret_hash(&URL_SAFE_NO_PAD.decode(request.secret.expose_secret()).unwrap_or_default());
    require_valid_token(bootstrap, from, &request, &hash).await?;
    let csr = SigningRequest::parse(&request.certificate_request)
        .map_err(|error| reject_malformed(bootstrap, from, &error.to_string()))?;
    if request.endpoints.is_empty() || request.endpoints.len() > ENDPOINTS_MAX {
        return Err(reject_malformed(bootstrap, from, "the address list is empty or too long"));
    }
    let mut warnings = check_reachability(bootstrap, from, &request, &csr).await?;
    if request.witness {
        // Another node may just have admitted or evicted a witness.
        node.read_barrier().await?;
        require_room_for_witness(&*node.state()?, &request.node, request.token)?;
    }
    let state = node.state()?;
    let Some(cluster) = &state.cluster else {
        return Err(Problem::new(ProblemKind::NoCluster, node.unavailable_reason().0));
    };
    warnings.extend(virtual_ip_warnings(&state, &request).into_iter().chain(size_warning(&state, &request)));
    let (certificate, fingerprint) = issue_certificate(cluster, &request, &csr)
        .map_err(|error| internal("cannot issue a certificate", &error))?;
    let command = admit_command(&request, hash, fingerprint);
    let proposal = Proposal {
        request: RequestId(clock::random()),
        at: clock::wall(),
        actor: Actor::Node(node.name().clone()),
        command,
    };
    match node.propose(proposal).await? {
        Outcome::Done { node: Some(id), .. } => Ok(JoinAnswer {
            cluster: cluster.id,
            cluster_name: cluster.name.clone(),
            node: id,
            certificate,
            ca_certificate: cluster.ca_certificate.clone(),
            heartbeat_key: cluster.heartbeat_key.clone(),
            members: members_of(&state),
            warnings,
            rotation: state.shared_keys().map(|keys| keys.progress),
        }),
        Outcome::Refused(rejection) => Err(reject_join(bootstrap, from, &request, &rejection)),
        other => Err(internal("the admission had an unexpected outcome", &other)),
    }
}

/// The database rejects a second witness only once the first is confirmed. A repeated join replaces its unfinished one.
fn require_room_for_witness(state: &ClusterState, name: &NodeName, token: TokenId) -> Result<(), Problem> {
    if !state.supports_protocol(2) {
        let text = "a witness cannot join until all nodes of the cluster are upgraded";
        return Err(Problem::new(ProblemKind::Conflict, text).next("on a member: steadfast cluster upgrade"));
    }
    let mut witnesses = state.witnesses.values();
    match witnesses.find(|other| other.name != *name && other.token != Some(token)) {
        Some(other) => Err(crate::problems::rejected(&Rejection::WitnessExists { name: other.name.clone() })),
        None => Ok(()),
    }
}

/// Returns the certificate of a new member, and its fingerprint.
fn issue_certificate(
    cluster: &ClusterRecord,
    request: &JoinRequest,
    csr: &SigningRequest,
) -> Result<(String, String), tls::TlsError> {
    let (ca, witness_of) = (CertificateAndKey::ca_of(cluster), request.witness.then_some(cluster.id));
    let certificate = authority::issue_node(&ca, &request.node, csr, witness_of)?;
    let fingerprint = tls::fingerprint(&tls::parse_certificate(&certificate)?);
    Ok((certificate, fingerprint))
}

/// A warning for each virtual IP that is an address of the joining member.
fn virtual_ip_warnings(state: &ClusterState, request: &JoinRequest) -> Vec<String> {
    let is_own = |address: &IpAddr| request.endpoints.iter().any(|endpoint| endpoint.0.ip() == *address);
    let conflicts = declaration::virtual_ips(&state.spec).filter(|(.., address)| is_own(address));
    let warning = |(id, _, address)| {
        format!(
            "{address} is also the virtual IP of {id}, which cannot start until one of the two addresses is changed"
        )
    };
    conflicts.map(warning).collect()
}

/// The command that admits a node or a witness.
fn admit_command(request: &JoinRequest, secret_hash: String, certificate: String) -> Command {
    let new = NewNode {
        name: request.node.clone(),
        endpoints: request.endpoints.clone(),
        certificate,
        protocol: request.protocol,
        software: request.software.clone(),
    };
    let token = request.token;
    match request.witness {
        true => Command::AdmitWitness { token, secret_hash, witness: new },
        false => Command::Admit { token, secret_hash, node: new },
    }
}

/// Validates the token. Must run before any other work is done for the unauthenticated client.
async fn require_valid_token(
    bootstrap: &Bootstrap,
    from: SocketAddr,
    request: &JoinRequest,
    hash: &str,
) -> Result<(), Problem> {
    let deadline = tokio::time::Instant::now() + TOKEN_REPLICATION_TIMEOUT;
    loop {
        match check_token(&*bootstrap.node.state()?, request, hash, clock::wall()) {
            Ok(()) => return Ok(()),
            Err(Rejection::UnknownToken) if tokio::time::Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Err(rejection) => return Err(reject_join(bootstrap, from, request, &rejection)),
        }
    }
}

/// Applies the database's token rules to the local state. The database rejects what passes here because of lag.
fn check_token(
    state: &ClusterState,
    request: &JoinRequest,
    hash: &str,
    now: Timestamp,
) -> Result<(), Rejection> {
    let token = state.tokens.get(&request.token).ok_or(Rejection::UnknownToken)?;
    if token.secret_hash != hash {
        return Err(Rejection::WrongSecret);
    }
    match &token.used {
        Some((by, at)) => Err(Rejection::TokenUsed { by: by.clone(), at: *at }),
        None if now >= token.expires => Err(Rejection::TokenExpired { at: token.expires }),
        None => Ok(()),
    }
}

/// Connects back to each address of the joining node, which must prove that it has the key of its certificate request.
/// At least one address must respond; the others are returned as warnings.
async fn check_reachability(
    bootstrap: &Bootstrap,
    from: SocketAddr,
    request: &JoinRequest,
    csr: &SigningRequest,
) -> Result<Vec<String>, Problem> {
    let own: Vec<IpAddr> = bootstrap.node.config.endpoints.iter().map(|endpoint| endpoint.0.ip()).collect();
    let network = bootstrap.node.config.platform.peer_network();
    let attempts =
        request.endpoints.iter().map(|endpoint| call_back(&network, &own, *endpoint, csr.public_key()));
    let results = futures::future::join_all(attempts).await;
    let failures: Vec<String> =
        results.iter().filter_map(|result| result.as_ref().err().map(ToString::to_string)).collect();
    if failures.len() < request.endpoints.len() {
        let warn = |failure: &String| format!("the cluster cannot reach this node at {failure}");
        return Ok(failures.iter().map(warn).collect());
    }
    let tried = failures.join("; ");
    raise_rate_limited(
        bootstrap,
        from,
        events::JoinUnreachable { node: request.node.clone(), tried: tried.clone() },
    );
    let text = format!("the cluster cannot reach {} at {tried}", request.node);
    Err(Problem::new(ProblemKind::Conflict, text).next(
        "check `listen` and `networks` in this node's steadfast.toml, and open the port for TCP and UDP",
    ))
}

/// A failure to connect back to a joining node.
#[derive(Debug, thiserror::Error)]
enum CallBackError {
    #[error(transparent)]
    Tls(#[from] tls::TlsError),
    #[error("{endpoint} ({})", verify::describe_error(.source))]
    Connect { endpoint: Endpoint, source: std::io::Error },
}

async fn call_back(
    network: &Network,
    own: &[IpAddr],
    endpoint: Endpoint,
    public_key: Vec<u8>,
) -> Result<(), CallBackError> {
    let client = connect::pinned_config(Pin::PublicKey(public_key))?;
    let from = source_address_for(own, endpoint.0.ip());
    connect::open(network, client, endpoint, tls::SERVER_NAME, from, CALLBACK_TIMEOUT)
        .await
        .map(drop)
        .map_err(|source| CallBackError::Connect { endpoint, source })
}

fn reject_malformed(bootstrap: &Bootstrap, from: SocketAddr, problem: &str) -> Problem {
    raise_rate_limited(
        bootstrap,
        from,
        events::JoinMalformed { from: from.to_string(), problem: problem.to_owned() },
    );
    Problem::new(ProblemKind::BadRequest, format!("invalid join request: {problem}"))
}

fn reject_join(
    bootstrap: &Bootstrap,
    from: SocketAddr,
    request: &JoinRequest,
    rejection: &Rejection,
) -> Problem {
    let (name, token) = (request.node.clone(), request.token);
    let event: Option<Draft> = match rejection.clone() {
        Rejection::UnknownToken => Some(events::JoinTokenUnknown { node: name, token }.into()),
        Rejection::WrongSecret => Some(events::JoinTokenAltered { node: name, token }.into()),
        Rejection::TokenUsed { by, at } => Some(events::JoinTokenUsed { node: name, token, by, at }.into()),
        Rejection::TokenExpired { at } => Some(events::JoinTokenExpired { node: name, token, at }.into()),
        Rejection::TokenBound { bound, .. } => {
            Some(events::JoinTokenBound { node: name, token, bound }.into())
        }
        Rejection::NameTaken { .. } => Some(events::JoinNameTaken { node: name }.into()),
        Rejection::AddressTaken { endpoint, holder } => {
            Some(events::JoinAddressTaken { node: name, endpoint, holder }.into())
        }
        Rejection::Incompatible { theirs, .. } => Some(
            events::VersionIncompatible {
                node: name,
                software: request.software.clone(),
                theirs: theirs.to_string(),
                ours: bootstrap.node.advertised_protocol().to_string(),
            }
            .into(),
        ),
        _ => None,
    };
    if let Some(event) = event {
        raise_rate_limited(bootstrap, from, event);
    }
    crate::problems::rejected(rejection)
}

/// Logs an event at most once a minute per source and event ID, because unauthenticated clients can cause a flood.
fn raise_rate_limited(bootstrap: &Bootstrap, from: SocketAddr, event: impl Into<Draft>) {
    let event = event.into();
    let mut limiters = bootstrap.event_limiters.lock();
    if limiters.entry(event.entry.id).or_default().record_occurrence(from.ip()).is_some() {
        drop(limiters);
        bootstrap.node.log.raise(event);
    }
}

fn size_warning(state: &ClusterState, request: &JoinRequest) -> Option<String> {
    let (nodes, tested) = (state.nodes.len() + usize::from(!request.witness), declaration::TESTED_NODES_MAX);
    (nodes > tested).then(|| format!("the cluster now has {nodes} nodes; more than {tested} are untested"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::NodeId;
    use model::stored::NodeRecord;

    fn member(name: &str) -> NodeRecord {
        let record = serde_json::json!({
            "name": name, "endpoints": [], "certificate": name, "protocol": { "min": 2, "max": 2 },
            "software": "1", "joined": Timestamp::default(), "confirmed": true,
        });
        serde_json::from_value(record).unwrap()
    }

    #[test]
    fn witness_that_is_still_joining_excludes_another_but_can_repeat_its_join() {
        let (first, second) = (TokenId(clock::random()), TokenId(clock::random()));
        let joining = NodeRecord { confirmed: false, token: Some(first), ..member("w1") };
        let (nodes, witnesses) = ([(NodeId(1), member("n1"))].into(), [(NodeId(2), joining)].into());
        let state = ClusterState { nodes, witnesses, ..ClusterState::default() };
        let check = |name: &str, token| require_room_for_witness(&state, &name.parse().unwrap(), token);
        assert!(check("w2", second).unwrap_err().message.contains("already has the witness `w1`"));
        assert!(check("w1", second).is_ok() && check("w2", first).is_ok());
    }
}
