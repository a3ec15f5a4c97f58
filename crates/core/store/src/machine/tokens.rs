//! Join tokens.

use super::{Accepted, CommandContext, CommandResult};
use events::TokenCreated;
use model::stored::{ClusterState, Rejection, TokenRecord};
use model::{NodeName, Timestamp, TokenId};

/// The maximum number of stored tokens, including used and expired ones. More would indicate a runaway script. Each
/// token adds about 200 bytes to every snapshot.
pub(super) const TOKENS_MAX: usize = 1_000;

/// How long a token is retained after it expires, in milliseconds, so that its rejection can be explained.
pub(super) const EXPIRED_TOKEN_RETENTION_MS: u64 = 7 * 86_400_000;

/// The parameters of a new token.
pub(super) struct NewToken<'a> {
    pub(super) id: TokenId,
    pub(super) secret_hash: &'a str,
    pub(super) node: Option<&'a NodeName>,
    pub(super) expires: Timestamp,
    pub(super) witness: bool,
}

pub(super) fn create(state: &mut ClusterState, ctx: &CommandContext, new: &NewToken) -> CommandResult {
    let NewToken { id: token, secret_hash, node, expires, witness } = *new;
    let is_obsolete = |token: &TokenRecord| {
        token.expires.unix_ms().saturating_add(EXPIRED_TOKEN_RETENTION_MS) < ctx.at.unix_ms()
    };
    let retained = state.tokens.values().filter(|token| !is_obsolete(token)).count();
    if retained >= TOKENS_MAX {
        return Err(Rejection::TooMany { what: "join tokens".to_owned(), most: TOKENS_MAX as u64 });
    }
    if state.tokens.get(&token).is_some_and(|existing| !is_obsolete(existing)) {
        return Err(Rejection::TokenExists);
    }
    state.tokens.retain(|_, token| !is_obsolete(token));
    let record = TokenRecord {
        secret_hash: secret_hash.to_owned(),
        node: node.cloned(),
        created: ctx.at,
        by: ctx.actor_name(),
        expires,
        used: None,
        witness,
    };
    state.tokens.insert(token, record);
    Ok(Accepted::changed(TokenCreated { token, node: node.cloned(), expires, by: ctx.actor_name() }))
}
