//! Sessions of browsers: who is signed in stands in a signed cookie, which every node of the cluster accepts.
//!
//! The key is derived from that of the cluster's authority, so nothing is stored. A session ends after some hours, with
//! the credential that it began with, and when all sessions are ended.
//! Cookies know no ports: every service at the node's address is sent them. So a session
//! is bound to the browser's address too.

use super::caller::{Connection, role_of};
use axum::http::header::COOKIE;
use axum::http::{HeaderMap, HeaderValue};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::Timestamp;
use model::stored::{Actor, ClusterState, Role};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// How long somebody stays signed in.
pub(super) const LIFE_MS: u64 = 12 * 3600 * 1000;

/// How long the code of a link is good.
const CODE_LIFE: Duration = Duration::from_secs(120);

/// More codes than that are not waited for.
const CODES_MAX: usize = 64;

/// How long the code in a link to another node is good. Open pages renew theirs every minute.
const HAND_OFF_MS: u64 = 30 * 60 * 1000;

/// The contents of a cookie, or of the code in a link to another node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) actor: Actor,
    expires_ms: u64,
    /// The browser's address.
    from: String,
    /// `session_epoch` of the database.
    epoch: u64,
    /// When its credential was made: a later one of the same name is another one.
    credential_made: Option<Timestamp>,
    /// Only in the code of a link: until when that can be exchanged for a cookie.
    hand_off_until_ms: Option<u64>,
}

fn key(state: &ClusterState) -> Option<[u8; 32]> {
    let authority = state.cluster.as_ref()?.ca_key.expose_secret();
    Some(blake3::derive_key("steadfast: sessions of browsers", authority.as_bytes()))
}

fn credential_made(state: &ClusterState, actor: &Actor) -> Option<Timestamp> {
    let Actor::Credential(name) = actor else { return None };
    state.credentials.get(name).map(|credential| credential.created)
}

impl Session {
    /// The session of somebody who has just signed in.
    pub(super) fn begin(state: &ClusterState, now: Timestamp, actor: Actor, connection: &Connection) -> Self {
        Self {
            credential_made: credential_made(state, &actor),
            actor,
            expires_ms: now.unix_ms() + LIFE_MS,
            from: address(connection),
            epoch: state.session_epoch,
            hand_off_until_ms: None,
        }
    }

    /// The session in the cookie of a request, unless it has ended.
    pub(super) fn from_cookie(
        state: &ClusterState,
        now: Timestamp,
        headers: &HeaderMap,
        connection: &Connection,
    ) -> Option<Self> {
        let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut cookies = cookies.flat_map(|all| all.split(';')).filter_map(|one| one.trim().split_once('='));
        let (_, value) = cookies.find(|(of, _)| *of == name(connection))?;
        Self::unseal(state, now, value, connection).filter(|session| session.hand_off_until_ms.is_none())
    }

    /// The session that another node has handed off by a link.
    pub(super) fn from_hand_off(
        state: &ClusterState,
        now: Timestamp,
        code: &str,
        connection: &Connection,
    ) -> Option<Self> {
        let mut session = Self::unseal(state, now, code, connection)?;
        (now.unix_ms() < session.hand_off_until_ms.take()?).then_some(session)
    }

    /// The user's role; none once the session has ended.
    pub(super) fn role(&self, state: &ClusterState, now: Timestamp) -> Option<Role> {
        let is_open = now.unix_ms() < self.expires_ms
            && self.epoch == state.session_epoch
            && self.credential_made == credential_made(state, &self.actor);
        role_of(state, now, &self.actor).filter(|_| is_open)
    }

    pub(super) fn cookie(&self, state: &ClusterState, connection: &Connection) -> Option<HeaderValue> {
        HeaderValue::from_str(&format!(
            "{}={}; {}",
            name(connection),
            self.seal(state)?,
            attributes(connection)
        ))
        .ok()
    }

    /// A code that continues this session at another node, to which the browser sends no cookie of this one.
    pub(super) fn hand_off_code(&self, state: &ClusterState, now: Timestamp) -> Option<String> {
        let code = Self { hand_off_until_ms: Some(now.unix_ms() + HAND_OFF_MS), ..self.clone() }.seal(state);
        code.filter(|_| self.from != LOCAL)
    }

    fn seal(&self, state: &ClusterState) -> Option<String> {
        let contents = URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).ok()?);
        Some(format!("{contents}.{}", blake3::keyed_hash(&key(state)?, contents.as_bytes())))
    }

    fn unseal(state: &ClusterState, now: Timestamp, text: &str, connection: &Connection) -> Option<Self> {
        let (contents, seal) = text.rsplit_once('.')?;
        // Hashes are compared in constant time.
        if blake3::Hash::from_hex(seal).ok()? != blake3::keyed_hash(&key(state)?, contents.as_bytes()) {
            return None;
        }
        let session: Self = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(contents).ok()?).ok()?;
        (session.from == address(connection) && session.role(state, now).is_some()).then_some(session)
    }
}

/// The cookie's name. Over the local socket, which `ssh -L` makes http://localhost, some browsers drop cookies that are for
/// HTTPS alone.
fn name(connection: &Connection) -> &'static str {
    match connection {
        Connection::Local { .. } => "steadfast",
        Connection::Tls { .. } => "__Host-steadfast",
    }
}

/// Stands for the address of a browser behind the local socket.
const LOCAL: &str = "local";

pub(super) fn address(connection: &Connection) -> String {
    match connection {
        Connection::Local { .. } => LOCAL.to_owned(),
        Connection::Tls { from, .. } => from.ip().to_string(),
    }
}

fn attributes(connection: &Connection) -> &'static str {
    match connection {
        Connection::Local { .. } => "Path=/; HttpOnly; SameSite=Strict",
        Connection::Tls { .. } => "Path=/; HttpOnly; SameSite=Strict; Secure",
    }
}

/// The cookie that ends a session in its browser.
pub(super) fn end(connection: &Connection) -> HeaderValue {
    let cookie = format!("{}=; Max-Age=0; {}", name(connection), attributes(connection));
    HeaderValue::from_str(&cookie).unwrap_or(HeaderValue::from_static(""))
}

/// The codes of links that `steadfast console` has printed. Each is good once.
#[derive(Debug, Default)]
pub struct Codes(Mutex<BTreeMap<String, (Actor, Instant)>>);

impl Codes {
    /// A new code for this user.
    pub(super) fn make(&self, actor: Actor) -> String {
        let code = URL_SAFE_NO_PAD.encode(node_data::clock::random::<24>());
        let mut codes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        codes.retain(|_, (_, made)| made.elapsed() < CODE_LIFE);
        if codes.len() >= CODES_MAX {
            codes.pop_first();
        }
        codes.insert(peer_network::tls::secret_hash(code.as_bytes()), (actor, Instant::now()));
        code
    }

    /// Whose code it is. It is used up.
    pub(super) fn take(&self, code: &str) -> Option<Actor> {
        let mut codes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (actor, made) = codes.remove(&peer_network::tls::secret_hash(code.as_bytes()))?;
        (made.elapsed() < CODE_LIFE).then_some(actor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::stored::{ClusterRecord, CredentialKind, CredentialRecord};
    use model::{ClusterId, CredentialName, Secret};

    fn state() -> ClusterState {
        let cluster = ClusterRecord {
            id: ClusterId([1; 16]),
            name: "shop".parse().unwrap(),
            formed: Timestamp::from_unix_ms(1),
            ca_certificate: String::new(),
            ca_key: Secret::new("the authority's"),
            heartbeat_key: Secret::new(""),
        };
        let credential = CredentialRecord {
            kind: CredentialKind::Token { hash: String::new() },
            role: Role::Administrator,
            created: Timestamp::from_unix_ms(1),
            by: String::new(),
            expires: None,
        };
        let credentials = [(CredentialName::new("alice").unwrap(), credential)];
        ClusterState { cluster: Some(cluster), credentials: credentials.into(), ..ClusterState::default() }
    }

    fn from(address: &str) -> Connection {
        Connection::Tls { certificate: None, from: address.parse().unwrap() }
    }

    fn headers(cookie: &HeaderValue) -> HeaderMap {
        let pair = cookie.to_str().unwrap().split(';').next().unwrap();
        [(COOKIE, HeaderValue::from_str(&format!("other=1; {pair}")).unwrap())].into_iter().collect()
    }

    fn begin(
        state: &ClusterState,
        now: Timestamp,
        actor: Actor,
        connection: &Connection,
    ) -> Option<HeaderValue> {
        Session::begin(state, now, actor, connection).cookie(state, connection)
    }

    fn user(
        state: &ClusterState,
        now: Timestamp,
        headers: &HeaderMap,
        connection: &Connection,
    ) -> Option<Actor> {
        Session::from_cookie(state, now, headers, connection).map(|session| session.actor)
    }

    #[test]
    fn a_hand_off_is_short_lived_bound_to_its_browser_and_no_cookie() {
        let (state, now, browser) = (state(), Timestamp::from_unix_ms(1_000), from("10.0.0.9:4000"));
        let session = Session::begin(&state, now, Actor::Credential("alice".parse().unwrap()), &browser);
        let code = session.hand_off_code(&state, now).unwrap();
        assert_eq!(
            Session::from_hand_off(&state, now, &code, &browser).unwrap().expires_ms,
            session.expires_ms
        );
        assert!(Session::from_hand_off(&state, now, &code, &from("10.0.0.8:4000")).is_none());
        assert!(
            Session::from_hand_off(&state, Timestamp::from_unix_ms(1_000 + HAND_OFF_MS), &code, &browser)
                .is_none()
        );
        let as_cookie = HeaderValue::from_str(&format!("__Host-steadfast={code}")).unwrap();
        assert_eq!(user(&state, now, &headers(&as_cookie), &browser), None);
    }

    #[test]
    fn a_new_credential_of_the_same_name_revives_no_session() {
        let (mut state, now) = (state(), Timestamp::from_unix_ms(1_000));
        let session =
            Session::begin(&state, now, Actor::Credential("alice".parse().unwrap()), &from("10.0.0.9:4000"));
        state.credentials.values_mut().for_each(|credential| credential.created = now);
        assert_eq!(session.role(&state, now), None);
    }

    #[test]
    fn a_session_is_good_at_its_address_until_its_credential_ends() {
        let (mut state, now) = (state(), Timestamp::from_unix_ms(1_000));
        let alice = Actor::Credential("alice".parse().unwrap());
        let browser = from("10.0.0.9:4000");
        let cookie = begin(&state, now, alice.clone(), &browser).unwrap();
        assert!(cookie.to_str().unwrap().ends_with("HttpOnly; SameSite=Strict; Secure"));
        let sent = headers(&cookie);
        assert_eq!(user(&state, now, &sent, &from("10.0.0.9:4001")), Some(alice));
        assert_eq!(user(&state, now, &sent, &from("10.0.0.8:4000")), None);
        assert_eq!(user(&state, Timestamp::from_unix_ms(1_000 + LIFE_MS), &sent, &browser), None);
        assert_eq!(user(&state, now, &sent, &Connection::Local { uid: 0 }), None);
        state.credentials.clear();
        assert_eq!(user(&state, now, &sent, &browser), None);
    }

    #[test]
    fn a_cookie_that_was_changed_or_made_elsewhere_is_nobodys() {
        let (mut state, now, browser) = (state(), Timestamp::from_unix_ms(1_000), from("10.0.0.9:4000"));
        let root = Actor::Local { node: "n1".parse().unwrap(), uid: 0 };
        let cookie = begin(&state, now, root, &browser).unwrap().to_str().unwrap().to_owned();
        let changed = HeaderValue::from_str(&cookie.replacen("ey", "eY", 1)).unwrap();
        assert_eq!(user(&state, now, &headers(&changed), &browser), None);
        state.cluster.as_mut().unwrap().ca_key = Secret::new("another");
        assert_eq!(user(&state, now, &headers(&HeaderValue::from_str(&cookie).unwrap()), &browser), None);
    }

    #[test]
    fn a_code_is_good_once() {
        let (codes, root) = (Codes::default(), Actor::Local { node: "n1".parse().unwrap(), uid: 0 });
        let code = codes.make(root.clone());
        assert_eq!(codes.take("wrong"), None);
        assert_eq!((codes.take(&code), codes.take(&code)), (Some(root), None));
    }
}
