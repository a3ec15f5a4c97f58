//! Sends one request to a server over TCP and reads the start of the response.

use std::net::SocketAddr;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Sends `message` and returns the first `count` bytes of the response. The caller must apply a timeout.
pub(super) async fn send_request(
    server: SocketAddr,
    message: &[u8],
    count: usize,
) -> Result<Vec<u8>, String> {
    let mut stream =
        TcpStream::connect(server).await.map_err(|error| format!("cannot connect to {server}: {error}"))?;
    let mut response = vec![0; count];
    let exchanged = async {
        stream.write_all(message).await?;
        stream.read_exact(&mut response).await
    };
    exchanged.await.map_err(|error| format!("{server} did not respond: {error}"))?;
    Ok(response)
}
