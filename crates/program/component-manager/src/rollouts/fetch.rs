//! Validated files that this node lacks are fetched from another node's store, in pieces, and hashed when they are here.

use super::{retention, store};
use crate::{Node, peer_requests};
use bytes::Bytes;
use file_store::Store;
use model::{ContentHash, NodeId};
use serde::{Deserialize, Serialize};
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::time::Duration;
use tokio::runtime::Handle;

/// So much is sent at once: a heartbeat behind it waits for some milliseconds.
const PIECE: usize = 1 << 20;

/// So long a piece may take.
const PIECE_MAX: Duration = Duration::from_secs(10);

/// A request for a piece of a file in a node's store.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PieceRequest {
    /// The content of the file.
    pub content: ContentHash,
    /// The offset of the piece, in bytes.
    pub offset: u64,
}

/// Fetches a content into the store, unless it is there.
///
/// # Errors
/// No node has it, in words.
pub(super) async fn fetch(node: &Node, content: ContentHash) -> Result<(), String> {
    let here = store(node).map_err(|error| error.to_string())?;
    if here.has(&content) {
        return Ok(());
    }
    let mut said = Vec::new();
    for other in node.others() {
        if !node.is_up(other.id) {
            said.push(format!("{} is down", other.name));
            continue;
        }
        let mut remote = Remote {
            node: node.clone(),
            from: other.id,
            content,
            offset: 0,
            piece: Bytes::new(),
            runtime: Handle::current(),
        };
        let into: Store = here.clone();
        let done = scheduling::run_ordinary(move || into.put(&content, &mut remote)).await;
        match done {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => said.push(format!("{}: {error}", other.name)),
            Err(error) => said.push(error.to_string()),
        }
    }
    match said.is_empty() {
        true => Err("it is not kept here, and there is no other node".to_owned()),
        false => Err(format!("no node has what it should hold ({})", said.join("; "))),
    }
}

/// A content in another node's store, read within a thread that may wait.
struct Remote {
    node: Node,
    from: NodeId,
    content: ContentHash,
    offset: u64,
    piece: Bytes,
    runtime: Handle,
}

impl Read for Remote {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.piece.is_empty() {
            let wanted = PieceRequest { content: self.content, offset: self.offset };
            let body = serde_json::to_vec(&wanted)?;
            let call = self.node.call(self.from, peer_requests::CONTENT, body.into(), PIECE_MAX);
            self.piece = self.runtime.block_on(call).map_err(io::Error::other)?;
            self.offset += self.piece.len() as u64;
        }
        let length = self.piece.len().min(into.len());
        into[..length].copy_from_slice(&self.piece.split_to(length));
        Ok(length)
    }
}

/// Reads a piece of a file that is kept here, or is about to be; it is empty after the end of the file.
///
/// # Errors
/// It is not kept here.
pub fn read_piece(node: &Node, wanted: &PieceRequest) -> Result<Vec<u8>, String> {
    let store = store(node).map_err(|error| error.to_string())?;
    retention::copy_now(node, &store, &wanted.content);
    let file = store.open_file(&wanted.content).map_err(|error| error.to_string())?;
    let (mut piece, mut length) = (vec![0; PIECE], 0);
    while length < PIECE {
        match file.read_at(&mut piece[length..], wanted.offset + length as u64) {
            Ok(0) => break,
            Ok(read) => length += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error.to_string()),
        }
    }
    piece.truncate(length);
    Ok(piece)
}
