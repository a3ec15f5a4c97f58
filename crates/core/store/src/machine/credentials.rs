//! Credentials of administrators.

use super::{Accepted, CommandContext, CommandResult};
use events::{CredentialCreated, CredentialRevoked};
use model::stored::{ClusterState, CredentialKind, CredentialRecord, Rejection, Role};
use model::{CredentialName, Timestamp};

/// The maximum number of credentials. Each person or program needs one, so more would indicate a runaway script.
pub(super) const CREDENTIALS_MAX: usize = 1_000;

pub(super) fn create(
    state: &mut ClusterState,
    ctx: &CommandContext,
    name: &CredentialName,
    kind: &CredentialKind,
    role: Role,
    expires: Option<Timestamp>,
) -> CommandResult {
    if state.credentials.contains_key(name) {
        return Err(Rejection::CredentialExists { name: name.clone() });
    }
    if state.credentials.len() >= CREDENTIALS_MAX {
        return Err(Rejection::TooMany { what: "credentials".to_owned(), most: CREDENTIALS_MAX as u64 });
    }
    let record =
        CredentialRecord { kind: kind.clone(), role, created: ctx.at, by: ctx.actor_name(), expires };
    state.credentials.insert(name.clone(), record);
    let kind = match kind {
        CredentialKind::Token { .. } => "token",
        CredentialKind::Certificate { .. } => "certificate",
    };
    Ok(Accepted::changed(CredentialCreated {
        credential: name.clone(),
        kind: kind.to_owned(),
        role: role.as_str().to_owned(),
        expires,
        by: ctx.actor_name(),
    }))
}

pub(super) fn revoke(state: &mut ClusterState, ctx: &CommandContext, name: &CredentialName) -> CommandResult {
    if state.credentials.remove(name).is_none() {
        return Err(Rejection::UnknownCredential { name: name.clone() });
    }
    Ok(Accepted::changed(CredentialRevoked { credential: name.clone(), by: ctx.actor_name() }))
}

pub(super) fn end_sessions(state: &mut ClusterState, ctx: &CommandContext) -> Accepted {
    state.session_epoch += 1;
    Accepted::changed(events::SessionsEnded { by: ctx.actor_name() })
}
