//! Fetches missing files from the file store of another node, in chunks, and verifies their hashes locally.

use super::{open_store, retention};
use crate::{Node, peer_endpoints};
use bytes::Bytes;
use file_store::{Store, StoreError};
use model::{ContentHash, NodeId};
use serde::{Deserialize, Serialize};
use std::io::{self, Read};
use std::time::Duration;
use tokio::runtime::Handle;

/// The chunk size in bytes. A heartbeat queued behind one chunk is delayed by a few milliseconds.
const CHUNK_BYTES: usize = 1 << 20;

/// The timeout for one chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);

/// A request for one chunk of a file in a node's file store.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChunkRequest {
    /// The content hash of the file.
    pub content: ContentHash,
    /// The offset of the chunk, in bytes.
    pub offset: u64,
}

/// Fetches a file into the local store, unless the store already has it.
pub(super) async fn fetch_content(node: &Node, content: ContentHash) -> Result<(), String> {
    let here = open_store(node).map_err(|error| error.to_string())?;
    if here.has(&content) {
        return Ok(());
    }
    let mut errors = Vec::new();
    for other in node.others() {
        if !node.is_up(other.id) {
            errors.push(format!("{} is down", other.name));
            continue;
        }
        let mut remote = RemoteReader {
            node: node.clone(),
            from: other.id,
            content,
            offset: 0,
            chunk: Bytes::new(),
            runtime: Handle::current(),
        };
        let into: Store = here.clone();
        let done = scheduling::run_at_normal_priority(move || into.put(&content, &mut remote)).await;
        match done {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => errors.push(format!("{}: {error}", other.name)),
            Err(error) => errors.push(error.to_string()),
        }
    }
    match errors.is_empty() {
        true => Err("the file is not stored on this node, and there is no other node".to_owned()),
        false => Err(format!("no node has the required content ({})", errors.join("; "))),
    }
}

/// A blocking reader for a file in another node's store.
struct RemoteReader {
    node: Node,
    from: NodeId,
    content: ContentHash,
    offset: u64,
    chunk: Bytes,
    runtime: Handle,
}

impl Read for RemoteReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.chunk.is_empty() {
            let request = ChunkRequest { content: self.content, offset: self.offset };
            let call = self.node.call(self.from, peer_endpoints::CONTENT, &request, CHUNK_TIMEOUT);
            self.chunk = self.runtime.block_on(call).map_err(io::Error::other)?;
            self.offset += self.chunk.len() as u64;
        }
        let length = self.chunk.len().min(into.len());
        into[..length].copy_from_slice(&self.chunk.split_to(length));
        Ok(length)
    }
}

/// Reads one chunk of a file that this node retains or is about to retain. The chunk is empty at the end of the file.
pub fn read_chunk(node: &Node, request: &ChunkRequest) -> Result<Vec<u8>, StoreError> {
    let store = open_store(node)?;
    retention::copy_now(node, &store, &request.content);
    store.read_chunk(&request.content, request.offset, CHUNK_BYTES)
}

#[cfg(test)]
crate::golden::formats!("rollouts-fetch": ChunkRequest);
