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
const PIECE: usize = 256 << 10;

/// A request body.
pub(super) enum Outgoing {
    Whole(Full<Bytes>),
    Piped(Receiver<io::Result<Bytes>>),
}

impl Outgoing {
    /// Creates a body that streams a file of any size.
    pub(super) fn file(path: PathBuf) -> Self {
        let (chunks, piped) = channel(4);
        tokio::task::spawn_blocking(move || {
            if let Err(error) = read(&path, &chunks) {
                // Sending fails only if the receiver was dropped, in which case no one needs the error.
                let _ = chunks.blocking_send(Err(error));
            }
        });
        Self::Piped(piped)
    }
}

fn read(path: &PathBuf, chunks: &Sender<io::Result<Bytes>>) -> io::Result<()> {
    let mut file = File::open(path)?;
    loop {
        let mut chunk = Vec::with_capacity(PIECE);
        let length = (&mut file).take(PIECE as u64).read_to_end(&mut chunk)?;
        if length == 0 || chunks.blocking_send(Ok(chunk.into())).is_err() {
            return Ok(());
        }
    }
}

impl Body for Outgoing {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        match self.get_mut() {
            Self::Whole(bytes) => Pin::new(bytes).poll_frame(context).map_err(|never| match never {}),
            Self::Piped(chunks) => chunks.poll_recv(context).map(|chunk| chunk.map(|bytes| bytes.map(Frame::data))),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Whole(bytes) => bytes.is_end_stream(),
            Self::Piped(_) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => bytes.size_hint(),
            Self::Piped(_) => SizeHint::default(),
        }
    }
}
