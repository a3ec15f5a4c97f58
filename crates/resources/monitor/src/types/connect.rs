//! Opens a TCP connection to a host name or an IP address, without calling `getaddrinfo` in this process.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::TcpStream;

/// Tries the addresses of `host` in order. The error is that of the last one.
pub(super) async fn connect_to_host(host: &str, port: u16) -> io::Result<TcpStream> {
    let addresses = match host.parse::<IpAddr>() {
        Ok(address) => vec![address],
        // A frequent health check should start no process. `getent` also omits ::1 on a node that has only IPv4.
        Err(_) if host == "localhost" => vec![Ipv6Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()],
        Err(_) => process::lookup_host(host).await?,
    };
    let sockets: Vec<_> = addresses.into_iter().map(|address| SocketAddr::new(address, port)).collect();
    TcpStream::connect(sockets.as_slice()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_resolved_with_getent() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        for host in ["127.0.0.1", "localhost", "LOCALHOST"] {
            runtime.block_on(connect_to_host(host, port)).unwrap();
        }
        let error = runtime.block_on(connect_to_host("", port)).unwrap_err();
        assert!(error.to_string().contains("getent ahosts"), "{error}");
    }
}
