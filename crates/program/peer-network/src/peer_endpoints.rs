//! The peer endpoints for membership and consensus. Other crates declare theirs in a module of the same name.

use api::endpoint::caller::{AnyIncarnation, Peer};
use api::endpoint::{PeerEndpoint, RawBody};
use model::stored::{Hello, HelloAnswer, JoinAnswer, JoinRequest, MemberHint, WitnessBriefing};

/// Carries Raft messages.
pub const RAFT: PeerEndpoint<Peer, RawBody, RawBody> = PeerEndpoint::new("/peer/v1/raft");

/// Announces a daemon's incarnation.
pub const HELLO: PeerEndpoint<AnyIncarnation, Hello, HelloAnswer> = PeerEndpoint::new("/peer/v1/hello");

/// Returns the members that the peer knows.
pub const MEMBERS: PeerEndpoint<AnyIncarnation, (), Vec<MemberHint>> = PeerEndpoint::new("/peer/v1/members");

/// Returns the cluster data that a witness may read. Since protocol 2.
pub const WITNESS: PeerEndpoint<AnyIncarnation, (), WitnessBriefing> = PeerEndpoint::new("/peer/v1/witness");

/// Issues a certificate for a witness during a rotation. The request and the response are PEM. Since protocol 4.
pub const SIGN_WITNESS_KEY: PeerEndpoint<AnyIncarnation, String, String> =
    PeerEndpoint::new("/peer/v1/witness/sign");

/// Records the certificate with which a witness sends this request as its new one. Since protocol 4.
pub const RECORD_WITNESS_KEY: PeerEndpoint<AnyIncarnation, (), ()> =
    PeerEndpoint::new("/peer/v1/witness/record");

/// Tells a witness that the cluster continues without it. The witness responds after it has left the cluster
/// permanently. Since protocol 2.
pub const RETIRE: PeerEndpoint<AnyIncarnation, (), ()> = PeerEndpoint::new("/peer/v1/retire");

/// Returns the request's body, to prove that full-size packets pass in both directions. Since protocol 5.
pub const ECHO: PeerEndpoint<AnyIncarnation, RawBody, RawBody> = PeerEndpoint::new("/peer/v1/echo");

/// The only endpoint that is open to a node without a certificate.
pub const JOIN_REQUEST: PeerEndpoint<(), JoinRequest, JoinAnswer> = PeerEndpoint::new("/join/v1/request");

/// The paths that a witness may use. It needs these in order to vote, and may not read anything else.
pub const OPEN_TO_WITNESSES: [&str; 5] =
    [RAFT.path, HELLO.path, WITNESS.path, SIGN_WITNESS_KEY.path, RECORD_WITNESS_KEY.path];

/// The request header that carries the incarnation of the calling node.
pub const INCARNATION: &str = "x-steadfast-incarnation";
