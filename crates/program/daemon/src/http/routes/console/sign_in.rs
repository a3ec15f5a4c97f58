//! Signing in and out.

use super::{html, public_frame, redirect};
use crate::http::caller::reject_unauthenticated;
use crate::http::session::{self, Session, SignInCodes};
use api_server::Connection;
use axum::Extension;
use axum::extract::{Form, State};
use axum::http::StatusCode;
use axum::http::header::SET_COOKIE;
use axum::response::{IntoResponse, Response};
use model::stored::{Actor, CredentialKind};
use node_data::clock;
use node_runtime::member::LocalMember;
use nonpoison::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The number of failed attempts within [`LOCKOUT_WINDOW`] after which an address is locked out.
const FAILURES_MAX: usize = 10;
const LOCKOUT_WINDOW: Duration = Duration::from_secs(60);

/// The maximum number of failed attempts that are tracked, across all addresses.
const TRACKED_MAX: usize = 4_096;

/// The latest failed attempts with their addresses, oldest first.
#[derive(Default)]
pub(super) struct FailedAttempts(Mutex<VecDeque<(Instant, String)>>);

impl FailedAttempts {
    fn is_locked_out(&self, address: &str, now: Instant) -> bool {
        let mut failed = self.0.lock();
        while failed.len() > TRACKED_MAX || failed.front().is_some_and(|(at, _)| now - *at >= LOCKOUT_WINDOW)
        {
            failed.pop_front();
        }
        failed.iter().filter(|(_, from)| from == address).count() >= FAILURES_MAX
    }

    fn add(&self, address: String, now: Instant) {
        self.0.lock().push_back((now, address));
    }
}

#[derive(serde::Deserialize)]
pub(super) struct SignInForm {
    secret: String,
}

/// Signs in with the code from a link, a hand-off code from another node, or an API token.
pub(super) async fn sign_in(
    State(node): State<Arc<LocalMember>>,
    Extension(connection): Extension<Connection>,
    Extension(codes): Extension<Arc<SignInCodes>>,
    Extension(failed): Extension<Arc<FailedAttempts>>,
    Form(form): Form<SignInForm>,
) -> Response {
    let refused = |status, text| html(status, console::sign_in::page(&public_frame(&node), Some(text)));
    let Ok(state) = node.state() else {
        let text = "The cluster database of this node is not open. Sign in on another node.";
        return refused(StatusCode::SERVICE_UNAVAILABLE, text);
    };
    let (now, secret, from) = (clock::wall(), form.secret.trim(), session::client_address(&connection));
    if failed.is_locked_out(&from, Instant::now()) {
        return refused(
            StatusCode::TOO_MANY_REQUESTS,
            "Too many attempts from this address. Try again in a minute.",
        );
    }
    let token = CredentialKind::Token { hash: peer_network::tls::secret_hash(secret.as_bytes()) };
    let holder = state.credentials.iter().find(|(_, known)| known.kind == token);
    let actor = codes.redeem(secret).or_else(|| holder.map(|(name, _)| Actor::Credential(name.clone())));
    let session = actor.map(|actor| Session::begin(&state, now, actor, &connection));
    let session = session.or_else(|| Session::from_hand_off(&state, now, secret, &connection));
    let session = session.filter(|session| session.role(&state, now).is_some());
    let Some((cookie, session)) =
        session.and_then(|session| Some((session.cookie(&state, &connection)?, session)))
    else {
        failed.add(from, Instant::now());
        if let Connection::Tls { from, .. } = connection {
            reject_unauthenticated(&node, from, "sign-in with an unknown code or token");
        }
        return refused(StatusCode::UNAUTHORIZED, "This code or token is invalid, already used or expired.");
    };
    node.log.raise(events::SignedIn { by: session.actor.to_string(), from });
    ([(SET_COOKIE, cookie)], redirect("/console/")).into_response()
}

pub(super) async fn sign_out(Extension(connection): Extension<Connection>) -> Response {
    ([(SET_COOKIE, session::removal_cookie(&connection))], redirect("/console/")).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lockout_applies_to_one_address_for_one_minute() {
        let (failed, now) = (FailedAttempts::default(), Instant::now());
        for _ in 0..FAILURES_MAX {
            assert!(!failed.is_locked_out("a", now));
            failed.add("a".to_owned(), now);
        }
        assert!(failed.is_locked_out("a", now) && !failed.is_locked_out("b", now));
        assert!(!failed.is_locked_out("a", now + LOCKOUT_WINDOW));
    }
}
