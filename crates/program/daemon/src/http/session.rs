//! Console sessions. A session is stored in a signed cookie, which every node of the cluster accepts.
//!
//! The signing key is derived from the key of the cluster CA, so nodes store nothing. A session ends when it expires,
//! when its credential is revoked or expires, or when all sessions are terminated.
//!
//! Cookies are not isolated by port, so the browser sends them to every service at the node's address. A session is
//! therefore also bound to the browser's address.

use super::caller::role_of;
use api_server::Connection;
use axum::http::header::COOKIE;
use axum::http::{HeaderMap, HeaderValue};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::Timestamp;
use model::stored::{Actor, ClusterState, Role};
use nonpoison::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The lifetime of a session.
pub(super) const SESSION_LIFETIME_MS: u64 = 12 * 3600 * 1000;

/// The lifetime of the code in a sign-in link.
const CODE_LIFETIME: Duration = Duration::from_secs(120);

/// The maximum number of unused sign-in codes.
const CODES_MAX: usize = 64;

/// The lifetime of the hand-off code in a link to another node. Open pages renew their codes every minute.
const HAND_OFF_LIFETIME_MS: u64 = 30 * 60 * 1000;

/// For this long after the sign-in, a session from root's link counts as root on the node that created the link.
const LOCAL_ROOT_MS: u64 = 15 * 60 * 1000;

/// The payload of a session cookie or a hand-off code.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) actor: Actor,
    expires_ms: u64,
    /// The browser's address.
    from: String,
    /// The `session_epoch` of the cluster database at sign-in.
    epoch: u64,
    /// The creation time of the credential. It distinguishes the credential from a later one with the same name.
    credential_made: Option<Timestamp>,
    /// Set only in a hand-off code: the deadline for exchanging the code for a cookie.
    hand_off_until_ms: Option<u64>,
}

fn signing_key(state: &ClusterState) -> Option<[u8; 32]> {
    let ca_key = state.cluster.as_ref()?.ca_key.expose_secret();
    Some(blake3::derive_key("steadfast: sessions of browsers", ca_key.as_bytes()))
}

fn credential_created_at(state: &ClusterState, actor: &Actor) -> Option<Timestamp> {
    let Actor::Credential(name) = actor else { return None };
    state.credentials.get(name).map(|credential| credential.created)
}

impl Session {
    /// Creates the session of a user who has just signed in.
    pub(super) fn begin(state: &ClusterState, now: Timestamp, actor: Actor, connection: &Connection) -> Self {
        Self {
            credential_made: credential_created_at(state, &actor),
            actor,
            expires_ms: now.unix_ms() + SESSION_LIFETIME_MS,
            from: client_address(connection),
            epoch: state.session_epoch,
            hand_off_until_ms: None,
        }
    }

    /// Returns the session in a request's cookie, if it is valid.
    pub(super) fn from_cookie(
        state: &ClusterState,
        now: Timestamp,
        headers: &HeaderMap,
        connection: &Connection,
    ) -> Option<Self> {
        let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut cookies =
            cookies.flat_map(|all| all.split(';')).filter_map(|cookie| cookie.trim().split_once('='));
        let (_, value) = cookies.find(|(key, _)| *key == cookie_name(connection))?;
        Self::unseal(state, now, value, connection).filter(|session| session.hand_off_until_ms.is_none())
    }

    /// Returns the session in a hand-off code from another node, if it is valid.
    pub(super) fn from_hand_off(
        state: &ClusterState,
        now: Timestamp,
        code: &str,
        connection: &Connection,
    ) -> Option<Self> {
        let mut session = Self::unseal(state, now, code, connection)?;
        (now.unix_ms() < session.hand_off_until_ms.take()?).then_some(session)
    }

    /// Returns the user's role, or `None` if the session has ended.
    pub(super) fn role(&self, state: &ClusterState, now: Timestamp) -> Option<Role> {
        let is_open = now.unix_ms() < self.expires_ms
            && self.epoch == state.session_epoch
            && self.credential_made == credential_created_at(state, &self.actor);
        role_of(state, now, &self.actor).filter(|_| is_open)
    }

    /// Whether root on `node` has just started this session. Only such a session is trusted without quorum, because the
    /// other nodes may have terminated all sessions.
    pub(super) fn is_recent_root_of(&self, node: &model::NodeName, now: Timestamp) -> bool {
        let began_ms = self.expires_ms.saturating_sub(SESSION_LIFETIME_MS);
        matches!(&self.actor, Actor::Local { node: origin, .. } if origin == node)
            && now.unix_ms().abs_diff(began_ms) < LOCAL_ROOT_MS
    }

    pub(super) fn cookie(&self, state: &ClusterState, connection: &Connection) -> Option<HeaderValue> {
        HeaderValue::from_str(&format!(
            "{}={}; {}",
            cookie_name(connection),
            self.seal(state)?,
            cookie_attributes(connection)
        ))
        .ok()
    }

    /// Creates a code that continues this session on another node, to which the browser does not send this cookie.
    pub(super) fn hand_off_code(&self, state: &ClusterState, now: Timestamp) -> Option<String> {
        let code = Self { hand_off_until_ms: Some(now.unix_ms() + HAND_OFF_LIFETIME_MS), ..self.clone() }
            .seal(state);
        code.filter(|_| self.from != LOCAL)
    }

    fn seal(&self, state: &ClusterState) -> Option<String> {
        let contents = URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).ok()?);
        Some(format!("{contents}.{}", blake3::keyed_hash(&signing_key(state)?, contents.as_bytes())))
    }

    fn unseal(state: &ClusterState, now: Timestamp, text: &str, connection: &Connection) -> Option<Self> {
        let (contents, seal) = text.rsplit_once('.')?;
        // Hashes are compared in constant time.
        if blake3::Hash::from_hex(seal).ok()? != blake3::keyed_hash(&signing_key(state)?, contents.as_bytes())
        {
            return None;
        }
        let session: Self = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(contents).ok()?).ok()?;
        (session.from == client_address(connection) && session.role(state, now).is_some()).then_some(session)
    }
}

/// Returns the cookie name. The local socket is reached as `http://localhost` through `ssh -L`, where some browsers
/// drop HTTPS-only cookies.
fn cookie_name(connection: &Connection) -> &'static str {
    match connection {
        Connection::Local { .. } => "steadfast",
        Connection::Tls { .. } => "__Host-steadfast",
    }
}

/// The placeholder for the address of a browser that uses the local socket.
const LOCAL: &str = "local";

pub(super) fn client_address(connection: &Connection) -> String {
    match connection {
        Connection::Local { .. } => LOCAL.to_owned(),
        Connection::Tls { from, .. } => from.ip().to_string(),
    }
}

fn cookie_attributes(connection: &Connection) -> &'static str {
    match connection {
        Connection::Local { .. } => "Path=/; HttpOnly; SameSite=Strict",
        Connection::Tls { .. } => "Path=/; HttpOnly; SameSite=Strict; Secure",
    }
}

/// Returns the `Set-Cookie` value that deletes the session cookie.
pub(super) fn removal_cookie(connection: &Connection) -> HeaderValue {
    let cookie = format!("{}=; Max-Age=0; {}", cookie_name(connection), cookie_attributes(connection));
    HeaderValue::from_str(&cookie).unwrap_or(HeaderValue::from_static(""))
}

/// The single-use codes of the sign-in links that `steadfast console` has printed.
#[derive(Debug, Default)]
pub struct SignInCodes(Mutex<BTreeMap<String, (Actor, Instant)>>);

impl SignInCodes {
    /// Creates a code for `actor`.
    pub(super) fn create(&self, actor: Actor) -> String {
        let code = URL_SAFE_NO_PAD.encode(node_data::clock::random::<24>());
        let mut codes = self.0.lock();
        codes.retain(|_, (_, created)| created.elapsed() < CODE_LIFETIME);
        if codes.len() >= CODES_MAX {
            codes.pop_first();
        }
        codes.insert(peer_network::tls::secret_hash(code.as_bytes()), (actor, Instant::now()));
        code
    }

    /// Consumes a code. Returns its actor, or `None` if the code is unknown or has expired.
    pub(super) fn redeem(&self, code: &str) -> Option<Actor> {
        let mut codes = self.0.lock();
        let (actor, created) = codes.remove(&peer_network::tls::secret_hash(code.as_bytes()))?;
        (created.elapsed() < CODE_LIFETIME).then_some(actor)
    }
}

#[cfg(test)]
crate::golden::formats!("session": Session);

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
            ca_key: Secret::new("CA key"),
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

    fn connection_from(address: &str) -> Connection {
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
    fn hand_off_code_expires_is_bound_to_address_and_is_not_a_cookie() {
        let (state, now, browser) =
            (state(), Timestamp::from_unix_ms(1_000), connection_from("10.0.0.9:4000"));
        let session = Session::begin(&state, now, Actor::Credential("alice".parse().unwrap()), &browser);
        let code = session.hand_off_code(&state, now).unwrap();
        assert_eq!(
            Session::from_hand_off(&state, now, &code, &browser).unwrap().expires_ms,
            session.expires_ms
        );
        assert!(Session::from_hand_off(&state, now, &code, &connection_from("10.0.0.8:4000")).is_none());
        assert!(
            Session::from_hand_off(
                &state,
                Timestamp::from_unix_ms(1_000 + HAND_OFF_LIFETIME_MS),
                &code,
                &browser
            )
            .is_none()
        );
        let as_cookie = HeaderValue::from_str(&format!("__Host-steadfast={code}")).unwrap();
        assert_eq!(user(&state, now, &headers(&as_cookie), &browser), None);
    }

    #[test]
    fn recreated_credential_does_not_revive_session() {
        let (mut state, now) = (state(), Timestamp::from_unix_ms(1_000));
        let session = Session::begin(
            &state,
            now,
            Actor::Credential("alice".parse().unwrap()),
            &connection_from("10.0.0.9:4000"),
        );
        state.credentials.values_mut().for_each(|credential| credential.created = now);
        assert_eq!(session.role(&state, now), None);
    }

    #[test]
    fn session_is_bound_to_address_lifetime_and_credential() {
        let (mut state, now) = (state(), Timestamp::from_unix_ms(1_000));
        let alice = Actor::Credential("alice".parse().unwrap());
        let browser = connection_from("10.0.0.9:4000");
        let cookie = begin(&state, now, alice.clone(), &browser).unwrap();
        assert!(cookie.to_str().unwrap().ends_with("HttpOnly; SameSite=Strict; Secure"));
        let sent = headers(&cookie);
        assert_eq!(user(&state, now, &sent, &connection_from("10.0.0.9:4001")), Some(alice));
        assert_eq!(user(&state, now, &sent, &connection_from("10.0.0.8:4000")), None);
        assert_eq!(user(&state, Timestamp::from_unix_ms(1_000 + SESSION_LIFETIME_MS), &sent, &browser), None);
        assert_eq!(user(&state, now, &sent, &Connection::Local { uid: 0 }), None);
        state.credentials.clear();
        assert_eq!(user(&state, now, &sent, &browser), None);
    }

    #[test]
    fn modified_or_foreign_cookie_is_rejected() {
        let (mut state, now, browser) =
            (state(), Timestamp::from_unix_ms(1_000), connection_from("10.0.0.9:4000"));
        let root = Actor::Local { node: "n1".parse().unwrap(), uid: 0 };
        let cookie = begin(&state, now, root, &browser).unwrap().to_str().unwrap().to_owned();
        let changed = HeaderValue::from_str(&cookie.replacen("ey", "eY", 1)).unwrap();
        assert_eq!(user(&state, now, &headers(&changed), &browser), None);
        state.cluster.as_mut().unwrap().ca_key = Secret::new("another");
        assert_eq!(user(&state, now, &headers(&HeaderValue::from_str(&cookie).unwrap()), &browser), None);
    }

    #[test]
    fn sign_in_code_is_single_use() {
        let (codes, root) = (SignInCodes::default(), Actor::Local { node: "n1".parse().unwrap(), uid: 0 });
        let code = codes.create(root.clone());
        assert_eq!(codes.redeem("wrong"), None);
        assert_eq!((codes.redeem(&code), codes.redeem(&code)), (Some(root), None));
    }

    #[test]
    fn only_a_recent_session_from_the_link_of_this_node_counts_as_local_root() {
        let (n1, n2): (model::NodeName, model::NodeName) = ("n1".parse().unwrap(), "n2".parse().unwrap());
        let at = |ms| Timestamp::from_unix_ms(1_000 + ms);
        let begin =
            |actor| Session::begin(&ClusterState::default(), at(0), actor, &Connection::Local { uid: 0 });
        let root = begin(Actor::Local { node: n1.clone(), uid: 0 });
        assert!(root.is_recent_root_of(&n1, at(LOCAL_ROOT_MS - 1)));
        assert!(!root.is_recent_root_of(&n1, at(LOCAL_ROOT_MS)) && !root.is_recent_root_of(&n2, at(0)));
        assert!(!begin(Actor::Credential("ops".parse().unwrap())).is_recent_root_of(&n1, at(0)));
    }
}
