//! Tests of the errors and faults of the network in memory.

use super::*;
use std::io::ErrorKind;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

fn address_of(host: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, host], 7400))
}

fn two_hosts() -> [MemoryHost; 2] {
    let network = MemoryNetwork::default();
    [1, 2].map(|host| network.add_host(&[address_of(host).ip()]))
}

#[tokio::test]
async fn errors_match_those_of_the_kernel() {
    let [a, b] = two_hosts().map(Network::Memory);
    assert_eq!(a.bind_sockets(address_of(2)).await.err().unwrap().kind(), ErrorKind::AddrNotAvailable);
    assert_eq!(a.connect_to(address_of(3), None).await.unwrap_err().kind(), ErrorKind::HostUnreachable);
    for _ in 0..2 {
        assert_eq!(a.connect_to(address_of(2), None).await.unwrap_err().kind(), ErrorKind::ConnectionRefused);
        let _bound = b.bind_sockets(address_of(2)).await.unwrap();
        assert_eq!(b.bind_sockets(address_of(2)).await.err().unwrap().kind(), ErrorKind::AddrInUse);
    }
}

#[tokio::test]
async fn fault_drops_datagrams_and_stalls_streams_until_it_is_healed() {
    let hosts = two_hosts();
    let [a, b] = hosts.clone().map(Network::Memory);
    let (_, sender) = a.bind_sockets(address_of(1)).await.unwrap();
    let (mut listener, receiver) = b.bind_sockets(address_of(2)).await.unwrap();
    let faults: [&dyn Fn(bool); 2] = [&|on| hosts[1].set_cut(&hosts[0], on), &|on| hosts[1].set_isolated(on)];
    for set_fault in faults {
        a.connect_to(address_of(2), None).await.unwrap().write_u8(7).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        set_fault(true);
        sender.send_to(b"lost", address_of(2));
        let read = tokio::spawn(async move { server.read_u8().await.unwrap() });
        tokio::task::yield_now().await;
        assert!(!read.is_finished());

        set_fault(false);
        assert_eq!(read.await.unwrap(), 7);
        sender.send_to(b"truncated", address_of(2));
        let mut buffer = [0; 5];
        assert_eq!(receiver.recv_from(&mut buffer).await.unwrap(), (5, address_of(1)));
        assert_eq!(&buffer, b"trunc");
    }
}
