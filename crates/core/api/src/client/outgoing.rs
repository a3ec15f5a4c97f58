//! Request bodies: a byte buffer, or a file that is streamed as it is read.

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, SizeHint};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::PathBuf;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc::{Receiver, Sender, channel};

/// The size of each read from the file. A few chunks are buffered while the network catches up.
const CHUNK_BYTES: usize = 256 << 10;

/// A request body.
pub(super) enum RequestBody {
    Buffered(Full<Bytes>),
    Streamed(Receiver<io::Result<Bytes>>),
}

impl RequestBody {
    /// Creates a body that streams a file of any size.
    pub(super) fn file(path: PathBuf) -> Self {
        let (chunks, piped) = channel(4);
        tokio::task::spawn_blocking(move || {
            if let Err(error) = send_file_chunks(&path, &chunks) {
                // Sending fails only if the receiver was dropped, in which case no one needs the error.
                let _ = chunks.blocking_send(Err(error));
            }
        });
        Self::Streamed(piped)
    }
}

fn send_file_chunks(path: &PathBuf, chunks: &Sender<io::Result<Bytes>>) -> io::Result<()> {
    let mut file = File::open(path)?;
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let length = (&mut file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
        if length == 0 || chunks.blocking_send(Ok(chunk.into())).is_err() {
            return Ok(());
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        match self.get_mut() {
            Self::Buffered(bytes) => Pin::new(bytes).poll_frame(context).map_err(|never| match never {}),
            Self::Streamed(chunks) => {
                chunks.poll_recv(context).map(|chunk| chunk.map(|bytes| bytes.map(Frame::data)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Buffered(bytes) => bytes.is_end_stream(),
            Self::Streamed(_) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Buffered(bytes) => bytes.size_hint(),
            Self::Streamed(_) => SizeHint::default(),
        }
    }
}
