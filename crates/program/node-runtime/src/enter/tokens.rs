//! Join tokens.

use crate::member::LocalMember;
use crate::problems::internal;
use api::{Problem, ProblemKind, TokenInfo, TokenResponse, TokenState};
use model::stored::{Actor, Command, JoinToken};
use model::{NodeName, TokenId};
use node_data::clock;
use peer_network::tls::{self, secret_hash};
use std::time::Duration;

/// The default lifetime of a token, which is long enough to install a node.
pub const DEFAULT_TOKEN_TTL: Duration = Duration::from_secs(3_600);

/// The maximum lifetime, so that a token in a forgotten file eventually expires.
const TOKEN_TTL_MAX: Duration = Duration::from_secs(7 * 86_400);

/// The options of a new token.
#[derive(Debug, Clone)]
pub struct TokenOptions {
    /// The only node that may use the token. If `None`, the token is bound to the first node that uses it.
    pub node: Option<NodeName>,
    /// The lifetime of the token.
    pub ttl: Duration,
    /// The token admits only a witness.
    pub witness: bool,
}

impl Default for TokenOptions {
    fn default() -> Self {
        Self { node: None, ttl: DEFAULT_TOKEN_TTL, witness: false }
    }
}

/// Creates a token. Only the response contains the secret; the database stores its hash.
pub async fn create(
    node: &LocalMember,
    actor: Actor,
    options: TokenOptions,
) -> Result<TokenResponse, Problem> {
    let TokenOptions { node: for_node, ttl, witness } = options;
    if ttl < Duration::from_secs(1) || ttl > TOKEN_TTL_MAX {
        let text = "the token lifetime must be between 1 second and 7 days";
        return Err(Problem::new(ProblemKind::BadRequest, text).next("steadfast token create --ttl 1h"));
    }
    let state = node.state()?;
    let Some(cluster) = &state.cluster else {
        let (text, next) = node.unavailable_reason();
        let problem = Problem::new(ProblemKind::NoCluster, text);
        return Err(next.map_or_else(|| problem.clone(), |next| problem.clone().next(next)));
    };
    let authority = tls::parse_certificate(&cluster.ca_certificate)
        .map_err(|error| internal("cannot read the certificate of the cluster CA", &error))?;
    let token = JoinToken {
        id: TokenId(clock::random()),
        secret: clock::random(),
        ca_pin: tls::sha256(authority.as_ref()),
    };
    let expires = clock::wall().plus(ttl);
    let command = Command::CreateToken {
        token: token.id,
        secret_hash: secret_hash(&token.secret),
        node: for_node,
        expires,
        witness,
    };
    node.write(actor, command).await?;
    let address = node.config.endpoints.first().map(ToString::to_string).unwrap_or_default();
    Ok(TokenResponse { token: token.to_string(), expires: expires.to_string(), address })
}

/// Lists the tokens in the cluster database.
pub fn list(state: &model::stored::ClusterState) -> Vec<TokenInfo> {
    let now = clock::wall();
    let to_api = |(id, token): (&TokenId, &model::stored::TokenRecord)| TokenInfo {
        id: id.to_string(),
        node: token.node.as_ref().map(ToString::to_string),
        state: match &token.used {
            Some(_) => TokenState::Used,
            None if now >= token.expires => TokenState::Expired,
            None => TokenState::Open,
        },
        witness: token.witness,
        by: token.by.clone(),
        expires: token.expires.to_string(),
        used_by: token.used.as_ref().map(|(name, _)| name.to_string()),
    };
    state.tokens.iter().map(to_api).collect()
}
