//! The D-Bus authentication handshake.
//!
//! Uses SASL EXTERNAL with the user ID, which the peer already knows from the kernel. File descriptor passing is not
//! needed and not negotiated.
//!
//! The whole handshake, including `BEGIN`, is sent at once, and nothing else before the response. If systemd read a
//! call together with `BEGIN`, it would not process the call until more data arrived.

use std::io::{Error, ErrorKind};
use std::path::Path;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// The expected response is `OK` and 32 hexadecimal digits.
const LINE_MAX: usize = 512;

/// Connects and authenticates. The returned stream is ready for messages.
pub(super) async fn connect(socket: &Path) -> std::io::Result<UnixStream> {
    let mut stream = UnixStream::connect(socket).await?;
    stream.write_all(auth_request(rustix::process::geteuid().as_raw()).as_bytes()).await?;
    let mut line = Vec::new();
    // Read byte by byte, so that no data after the line is consumed.
    while !line.ends_with(b"\r\n") {
        if line.len() == LINE_MAX {
            return Err(Error::new(ErrorKind::InvalidData, "the authentication response is too long"));
        }
        line.push(stream.read_u8().await?);
    }
    if !line.starts_with(b"OK ") {
        let response = String::from_utf8_lossy(&line);
        return Err(Error::new(
            ErrorKind::PermissionDenied,
            format!("authentication failed: {}", response.trim_end()),
        ));
    }
    Ok(stream)
}

/// Builds the handshake. The user ID is sent as hex-encoded decimal digits.
fn auth_request(uid: u32) -> String {
    let digits = uid.to_string().bytes().map(|digit| format!("{digit:02x}")).collect::<String>();
    format!("\0AUTH EXTERNAL {digits}\r\nBEGIN\r\n")
}

#[cfg(test)]
mod tests {
    #[test]
    fn auth_request_encodes_user_id() {
        assert_eq!(super::auth_request(0), "\0AUTH EXTERNAL 30\r\nBEGIN\r\n");
        assert_eq!(super::auth_request(1000), "\0AUTH EXTERNAL 31303030\r\nBEGIN\r\n");
    }
}
