//! Responses that the CLI receives from a server that impersonates a node.

use super::talk::runtime;
use super::{Target, ensure};
use crate::{corpus, panics};
use api::EventQuery;
use api::client::{Client, ClientError};
use model::stored::EventRecord;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixListener;
use tokio::runtime::Runtime;

/// The response to `status`.
pub(super) const ANSWER: Target = Target {
    name: "answer",
    description: "the response of a hostile node to `status`",
    run: |bytes| {
        FakeNode::with(|fake_node| {
            match fake_node.request(&[bytes], async |client| client.status().await)? {
                Ok(status) => {
                    let encoded = serde_json::to_vec(&status).map_err(|error| error.to_string())?;
                    let same = serde_json::from_slice(&encoded).is_ok_and(|same: api::Status| same == status);
                    ensure(same, "the status does not round-trip")?;
                    ensure_printable(&cli::fuzzing::status(&status, Some(80)))?;
                    ensure_printable(&cli::fuzzing::status(&status, None))
                }
                Err(error) => ensure_printable(&cli::fuzzing::failure(error)),
            }
        })
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/answer"]),
    dictionary: &[
        "HTTP/1.1 200 OK\r\n",
        "HTTP/1.1 100 Continue\r\n\r\n",
        "Content-Length: ",
        "Transfer-Encoding: chunked\r\n",
        "Connection: upgrade\r\nUpgrade: x\r\n",
        "ffffffffffffffff\r\n",
        "0\r\n\r\n",
        "\u{1b}[2J",
        "\u{1b}]0;x\u{7}",
        "\u{9b}31m",
        "\\u001b[31m",
        "\u{e0101}",
        "\"kind\":\"no-quorum\"",
    ],
};

/// The body of an event stream.
pub(super) const STREAM: Target = Target {
    name: "event-stream",
    description: "the event stream of a hostile node",
    run: |bytes| {
        FakeNode::with(|fake_node| {
            let (events, ended) = fake_node.stream(bytes)?;
            // The shortest event is `data:{}` followed by an empty line.
            ensure(events.len() <= bytes.len() / 8, "more events were decoded than fit in the input")?;
            for event in &events {
                let encoded = serde_json::to_vec(event).map_err(|error| error.to_string())?;
                let same = serde_json::from_slice(&encoded).is_ok_and(|same: EventRecord| same == *event);
                ensure(same, "an event does not round-trip")?;
                ensure_printable(&cli::fuzzing::event(event))?;
            }
            ended.map_or(Ok(()), |error| ensure_printable(&cli::fuzzing::failure(error)))
        })
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/event-stream"]),
    dictionary: &[
        "data:",
        "data: {}",
        "event:",
        "event: message",
        ":",
        "\r",
        "\n\n",
        "\r\r",
        "id",
        "\u{1b}[2J",
        "\\u001b",
    ],
};

/// Rejects control characters other than newline, because a terminal may interpret them.
fn ensure_printable(text: &str) -> Result<(), String> {
    let control = text.chars().find(|char| char.is_control() && *char != '\n');
    control.map_or(Ok(()), |char| Err(format!("{char:?} would reach the terminal in {text:?}")))
}

/// A Unix socket server that responds to each request with the fuzz input.
struct FakeNode {
    runtime: Runtime,
    listener: UnixListener,
    client: Client,
    _dir: TempDir,
}

impl FakeNode {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("create a temporary directory");
        let socket = dir.path().join("socket");
        let runtime = runtime();
        let listener = runtime.block_on(async { UnixListener::bind(&socket) }).expect("bind the socket");
        Self { runtime, listener, client: Client::unix(socket), _dir: dir }
    }

    /// Calls `action` with this thread's instance. There is one per thread because its tasks run on that thread.
    fn with<R>(action: impl FnOnce(&Self) -> R) -> R {
        thread_local! { static NODE: FakeNode = FakeNode::new(); }
        NODE.with(action)
    }

    /// Requests the event stream and responds with `body`. Returns the events received, and the error that ended
    /// the stream, if any.
    fn stream(&self, body: &[u8]) -> Result<(Vec<EventRecord>, Option<ClientError>), String> {
        const HEAD: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n";
        self.request(&[HEAD, body], async |client| {
            let mut events = Vec::new();
            let mut stream = match client.events_stream(&EventQuery::default()).await {
                Ok(stream) => stream,
                Err(error) => return (events, Some(error)),
            };
            loop {
                match stream.next().await {
                    Ok(Some(event)) => events.push(event),
                    Ok(None) => return (events, None),
                    Err(error) => return (events, Some(error)),
                }
            }
        })
    }

    /// Runs one client request and responds with `parts`.
    fn request<R>(&self, parts: &[&[u8]], call: impl AsyncFnOnce(&Client) -> R) -> Result<R, String> {
        let respond = async {
            let Ok((mut stream, _)) = self.listener.accept().await else { return };
            // Read the whole request: closing a socket with unread data would reset the connection.
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                if !matches!(stream.read_buf(&mut request).await, Ok(read) if read > 0) {
                    return;
                }
            }
            for part in parts {
                // The client may disconnect before the end of the response.
                if stream.write_all(part).await.is_err() {
                    return;
                }
            }
        };
        let (result, ()) = self.runtime.block_on(async { tokio::join!(call(&self.client), respond) });
        panics::take_recorded().map_or(Ok(result), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seed(name: &str) -> Vec<u8> {
        std::fs::read(format!("{}/corpus/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    }

    #[test]
    fn response_seeds_are_valid() {
        FakeNode::with(|fake_node| {
            for name in ["status.txt", "chunked.txt", "closed.txt"] {
                let response = seed(&format!("answer/{name}"));
                let status = fake_node.request(&[&response], async |client| client.status().await).unwrap();
                assert_eq!(status.unwrap().groups[0].name, "web", "{name}");
            }
            for (name, count) in [("events.txt", 3), ("comments.txt", 3), ("lines.txt", 1)] {
                let (events, ended) = fake_node.stream(&seed(&format!("event-stream/{name}"))).unwrap();
                assert_eq!((events.len(), ended.is_none()), (count, true), "{name}");
            }
        });
    }
}
