//! Tests of the choice between redundant networks.

use super::*;
use crate::network::{MemoryNetwork, StreamListener};
use crate::tls::{authority, serve};
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsAcceptor;

const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(90);

#[test]
fn source_address_is_on_destination_network() {
    let own: Vec<IpAddr> = ["10.99.0.1", "10.99.1.1", "fd99::1"].map(|ip| ip.parse().unwrap()).into();
    let from = |to: &str| source_address_for(&own, to.parse().unwrap()).map(|ip| ip.to_string());
    assert_eq!(from("10.99.0.2").as_deref(), Some("10.99.0.1"));
    assert_eq!(from("10.99.1.2").as_deref(), Some("10.99.1.1"));
    assert_eq!(from("fd99::2").as_deref(), Some("fd99::1"));
    assert_eq!(from("127.0.0.1"), None);
}

async fn respond_once(mut listener: StreamListener, acceptor: TlsAcceptor, delay: Duration) {
    let (stream, _) = listener.accept().await.unwrap();
    let mut stream = acceptor.accept(stream).await.unwrap();
    stream.read_u8().await.unwrap();
    tokio::time::sleep(delay).await;
    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok").await.unwrap();
    stream.flush().await.unwrap();
    std::future::pending::<()>().await;
}

/// Sends a Raft message to a peer that responds on its two networks after these delays.
async fn send_heartbeat(delays_ms: [u64; 2]) -> Result<Bytes, CallError> {
    let ca = authority::create_ca(&"shop".parse().unwrap()).unwrap();
    let (name, key) = ("n2".parse().unwrap(), authority::generate_key().unwrap());
    let certificate = authority::issue_own(&ca, &name, &key).unwrap();
    let acceptor = TlsAcceptor::from(serve::member_config(&certificate, &key, &ca.certificate).unwrap());

    let network = MemoryNetwork::default();
    let [own_ips, peer_ips] = [1, 2].map(|host| [0, 1].map(|net| IpAddr::from([10, 99, net, host])));
    let peer = Network::Memory(network.add_host(&peer_ips));
    let endpoints = peer_ips.map(|ip| Endpoint(SocketAddr::new(ip, 7400)));
    for (endpoint, delay_ms) in endpoints.iter().zip(delays_ms) {
        let (listener, _) = peer.bind_sockets(endpoint.0).await.unwrap();
        tokio::spawn(respond_once(listener, acceptor.clone(), Duration::from_millis(delay_ms)));
    }

    let links = Links::new(Network::Memory(network.add_host(&own_ips)), own_ips.into(), Incarnation([1; 8]));
    let client = Some((connect::member_config(&certificate, &key).unwrap(), ClusterId([1; 16])));
    *links.0.membership.write() = Arc::new(Membership { client, ..Membership::default() });
    let certificate = tls::fingerprint(&tls::parse_certificate(&certificate).unwrap());
    let to = MemberHint { id: NodeId(2), name, endpoints: endpoints.into(), certificate, witness: false };
    links.post(&to, &|_| true, RAFT.path, Bytes::new(), HEARTBEAT_TIMEOUT).await
}

#[tokio::test(start_paused = true)]
async fn busy_peer_has_the_whole_timeout_despite_a_second_network() {
    assert_eq!(send_heartbeat([70, 70]).await.unwrap(), "ok");
    assert!(matches!(send_heartbeat([100, 100]).await, Err(CallError::NoResponse(_))));
}

#[tokio::test(start_paused = true)]
async fn second_network_responds_within_the_timeout_if_the_first_is_lost() {
    assert_eq!(send_heartbeat([60_000, 10]).await.unwrap(), "ok");
}
