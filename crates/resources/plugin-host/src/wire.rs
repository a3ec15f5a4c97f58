//! Blocking I/O of protocol messages on the socket to the daemon.

use resource_api::frame::{Decoder, encode};
use resource_api::{FromMonitor, ToMonitor};
use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::net::UnixStream;

pub(crate) struct Reader {
    socket: UnixStream,
    decoder: Decoder,
}

impl Reader {
    pub(crate) fn new(from: UnixStream) -> Self {
        Self { socket: from, decoder: Decoder::default() }
    }

    /// Reads the next message. Returns `None` if the daemon has closed the connection.
    pub(crate) fn read_message(&mut self) -> Result<Option<ToMonitor>, String> {
        let mut buffer = [0; 16 << 10];
        loop {
            if let Some(message) =
                self.decoder.next_message().map_err(|error| format!("the daemon sent {error}"))?
            {
                return Ok(Some(message));
            }
            match self.socket.read(&mut buffer) {
                Ok(0) => return Ok(None),
                Ok(count) => self.decoder.feed(&buffer[..count]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return Ok(None),
                Err(error) => return Err(format!("could not read from the daemon: {error}")),
            }
        }
    }
}

pub(crate) struct Writer {
    socket: UnixStream,
}

impl Writer {
    pub(crate) fn new(to: UnixStream) -> Self {
        Self { socket: to }
    }

    /// Sends a message. Write errors are ignored, because the reader also detects a closed connection.
    pub(crate) fn send(&mut self, message: &FromMonitor) {
        match encode(message) {
            Ok(bytes) => {
                let _ = self.socket.write_all(&bytes);
            }
            Err(error) => {
                let _ =
                    writeln!(std::io::stderr(), "steadfast-plugin-host: could not encode a message: {error}");
            }
        }
    }
}
