//! Joins of nodes with other versions, and joins that are never completed. The joining node is a fake, and the tests
//! observe the member that receives its requests.

use crate::e2e::cluster::ask::{ClientCertificate, HttpResponse, exchange, request};
use crate::e2e::cluster::{Node, wait_for};
use api::{NodeState, ProblemKind};
use events::{JoinTokenBound, VersionDiffers, VersionIncompatible};
use model::stored::{
    Hello, HelloAnswer, JoinAnswer, JoinRequest, JoinToken, PROTOCOL, ProtocolRange, SoftwareVersion,
};
use model::{Incarnation, NodeName, Secret};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A fake node that implements only the join protocol. Until it is dropped, it accepts TLS connections at its address
/// with its key, as a joining node must.
struct FakeJoiner<'c> {
    host: Node<'c>,
    key: rcgen::KeyPair,
    stop: Arc<AtomicBool>,
}

impl<'c> FakeJoiner<'c> {
    fn new(host: Node<'c>) -> Self {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = params().self_signed(&key).unwrap();
        let private = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let provider = tls_provider::crypto_provider();
        let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = config.unwrap().with_no_client_auth();
        let config = Arc::new(config.with_single_cert(vec![certificate.der().clone()], private).unwrap());
        let listener = host.within(|| TcpListener::bind(host.address())).unwrap();
        listener.set_nonblocking(true).unwrap();
        let ended = Arc::new(AtomicBool::new(false));
        let until = ended.clone();
        std::thread::spawn(move || {
            while !until.load(Ordering::Relaxed) {
                match listener.accept() {
                    Ok((mut stream, _)) => {
                        stream.set_nonblocking(false).unwrap();
                        let mut tls = ServerConnection::new(config.clone()).unwrap();
                        // The caller checks the certificate and disconnects.
                        while tls.is_handshaking() && tls.complete_io(&mut stream).is_ok() {}
                    }
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {
                        std::thread::sleep(Duration::from_millis(5));
                    }
                    Err(error) => panic!("accept failed: {error}"),
                }
            }
        });
        Self { host, key, stop: ended }
    }

    /// The join request that the current version would send.
    fn request(&self, token: &str) -> JoinRequest {
        let token: JoinToken = token.parse().unwrap();
        let secret = serde_json::to_value(token.to_string()).unwrap();
        assert!(secret.is_string());
        JoinRequest {
            token: token.id,
            secret: Secret::new(base64url(&token.secret)),
            node: NodeName::new(self.host.name()).unwrap(),
            endpoints: vec![self.host.address().parse().unwrap()],
            certificate_request: params().serialize_request(&self.key).unwrap().pem().unwrap(),
            protocol: PROTOCOL,
            software: SoftwareVersion::current(),
            witness: false,
        }
    }

    /// Sends a join request to `member`.
    fn send_join(&self, member: Node<'_>, join_request: &JoinRequest) -> HttpResponse {
        // A real node verifies the cluster CA with the fingerprint in the token. Here it is read from the member.
        let stream = self.host.connect(&member.address(), &member.identity().ca_certificate, None);
        exchange(
            stream,
            &request("POST", "/join/v1/request", "", &serde_json::to_string(join_request).unwrap()),
        )
    }

    /// Sends `hello` to `member`, with the certificate that was issued at admission.
    fn send_hello(&self, member: Node<'_>, admitted: &JoinAnswer, hello: &Hello) -> HttpResponse {
        let key = self.key.serialize_pem();
        let proof = ClientCertificate { certificate: &admitted.certificate, key: &key };
        let stream = self.host.connect(&member.address(), &admitted.ca_certificate, Some(&proof));
        exchange(stream, &request("POST", "/peer/v1/hello", "", &serde_json::to_string(hello).unwrap()))
    }

    fn hello(&self, admitted: &JoinAnswer, join_request: &JoinRequest) -> Hello {
        let incarnation = Incarnation([9; 8]);
        Hello {
            node: admitted.node,
            incarnation,
            history: vec![incarnation],
            endpoints: join_request.endpoints.clone(),
            protocol: join_request.protocol,
            software: join_request.software.clone(),
        }
    }
}

impl Drop for FakeJoiner<'_> {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

fn params() -> rcgen::CertificateParams {
    rcgen::CertificateParams::new(vec![api::client::SERVER_NAME.to_owned()]).unwrap()
}

fn base64url(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let sextets = |group: &[u8]| {
        let bits =
            group.iter().fold(0_u32, |bits, byte| bits << 8 | u32::from(*byte)) << (8 * (3 - group.len()));
        (0..=group.len())
            .map(|at| char::from(DIGITS[(bits >> (18 - 6 * at)) as usize & 63]))
            .collect::<String>()
    };
    bytes.chunks(3).map(sextets).collect()
}

const UNKNOWN_PROTOCOL: ProtocolRange = ProtocolRange { min: PROTOCOL.max + 1, max: PROTOCOL.max + 2 };

#[test]
#[ignore = "cargo xtask test"]
fn incompatible_version_is_rejected_and_the_token_stays_valid() {
    let cluster = formed!(2 of 3);
    let [n1, _, n3] = cluster.all();
    let token = n1.token("");
    let joiner = FakeJoiner::new(n3);
    let join_request = JoinRequest {
        protocol: UNKNOWN_PROTOCOL,
        software: SoftwareVersion("99.0.0".to_owned()),
        ..joiner.request(&token)
    };
    let response = joiner.send_join(n1, &join_request);
    assert_eq!(response.status, 409, "{response:?}");
    let problem = response.problem();
    assert_eq!(problem.kind, ProblemKind::Conflict);
    assert!(problem.message.contains(&format!("supports protocol {UNKNOWN_PROTOCOL}")), "{problem:?}");
    let event = n1.wait_for_event(VersionIncompatible::ENTRY);
    assert_eq!(
        (event.id, &event.fields["node"], &event.fields["software"]),
        (1547, &"n3".into(), &"99.0.0".into())
    );
    drop(joiner);
    start_and_join(n3, n1, &token);
}

#[test]
#[ignore = "cargo xtask test"]
fn witness_of_an_older_version_is_rejected() {
    let cluster = formed!(1 of 2);
    let [n1, n2] = cluster.all();
    let old = FakeJoiner::new(n2);
    let join_request = old.request(&n1.token("--witness"));
    let response = old.send_join(
        n1,
        &JoinRequest { witness: true, protocol: ProtocolRange { min: 1, max: 1 }, ..join_request },
    );
    assert!(response.status >= 400 && response.body.contains("protocol"), "{response:?}");
    assert_eq!(n1.status().quorum.witness, None);
}

#[test]
#[ignore = "cargo xtask test"]
fn other_compatible_version_is_admitted_and_the_difference_is_logged() {
    let cluster = formed!(1 of 2);
    let [n1, n2] = cluster.all();
    let joiner = FakeJoiner::new(n2);
    let join_request = JoinRequest {
        protocol: ProtocolRange { min: PROTOCOL.min, max: PROTOCOL.max + 1 },
        software: SoftwareVersion("99.0.0".to_owned()),
        ..joiner.request(&n1.token(""))
    };
    let response = joiner.send_join(n1, &join_request);
    assert_eq!(response.status, 200, "{response:?}");
    let admitted: JoinAnswer = serde_json::from_str(&response.body).unwrap();
    assert_eq!(admitted.cluster_name.as_str(), "shop");
    assert!(admitted.members.iter().any(|member| member.name.as_str() == "n1"));

    let hello = joiner.hello(&admitted, &join_request);
    let hello_response: HelloAnswer =
        serde_json::from_str(&joiner.send_hello(n1, &admitted, &hello).body).unwrap();
    assert!(matches!(hello_response, HelloAnswer::Welcome { .. }), "{hello_response:?}");
    let event = n1.wait_for_event(VersionDiffers::ENTRY);
    assert_eq!(
        (event.id, &event.fields["node"], &event.fields["theirs"]),
        (1548, &"n2".into(), &"99.0.0".into())
    );
    assert!(n1.ok("node list").contains("99.0.0"));

    // A member that returns with an incompatible version is rejected with the reason.
    let upgraded = Hello { protocol: UNKNOWN_PROTOCOL, ..hello };
    let hello_response: HelloAnswer =
        serde_json::from_str(&joiner.send_hello(n1, &admitted, &upgraded).body).unwrap();
    assert!(matches!(hello_response, HelloAnswer::Incompatible { .. }), "{hello_response:?}");
    n1.wait_for_event(VersionIncompatible::ENTRY);
}

#[test]
#[ignore = "cargo xtask test"]
fn incomplete_join_does_not_consume_the_token_or_block_other_nodes() {
    let cluster = formed!(2 of 4);
    let [n1, n2, n3, n4] = cluster.all();
    let token = n1.token("");
    let joiner = FakeJoiner::new(n3);
    assert_eq!(joiner.send_join(n1, &joiner.request(&token)).status, 200);
    // n3 was admitted and then disappears. The cluster does not wait for it.
    drop(joiner);
    n2.until("n3 joins", |status| status.nodes.iter().any(|node| node.state == NodeState::Joining));
    n2.apply("[cluster]\nname = \"shop\"\n# in spite of it\n").ok();
    n4.start();
    n4.join(n2);
    assert_eq!(n4.status().quorum.votes, 3, "n3 must not be a voter");

    // The real n3 starts over with the same token.
    start_and_join(n3, n2, &token);
    cluster.wait_until_settled(&[n1, n2, n3, n4]);
}

#[test]
#[ignore = "cargo xtask test"]
fn first_node_that_completes_its_join_consumes_the_token() {
    let cluster = formed!(1 of 3);
    let [n1, n2, n3] = cluster.all();
    let token = n1.token("");
    let joiner = FakeJoiner::new(n2);
    assert_eq!(joiner.send_join(n1, &joiner.request(&token)).status, 200);
    start_and_join(n3, n1, &token);
    // The incomplete join is void: its certificate belongs to no member, and n3 has used the token.
    let late = joiner.send_join(n1, &joiner.request(&token));
    assert_eq!(late.status, 409, "{late:?}");
    assert!(late.problem().message.contains("was used by node `n3`"), "{late:?}");
    assert!(n1.events_with_id(JoinTokenBound::ENTRY.id).is_empty());
    let names = |node: Node<'_>| -> Vec<String> { node.status().nodes.into_iter().map(|n| n.name).collect() };
    wait_for("n2 is removed", || (names(n1) == ["n1", "n3"]).then_some(()));
}

#[track_caller]
fn start_and_join(node: Node<'_>, member: Node<'_>, token: &str) {
    node.start();
    node.join_with(member, token).ok();
}
