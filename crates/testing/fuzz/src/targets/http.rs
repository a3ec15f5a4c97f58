//! The API and peer routes, as a client without a certificate reaches them, and the event query parser.

use super::talk::{exchange, exchange_until_closed, runtime};
use super::{Target, ensure};
use crate::{corpus, panics};
use daemon::fuzzing::{InProcessNode, Routes};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// A daemon's routes behind the daemon's HTTP server.
pub(super) const HTTP: Target = Target {
    name: "http",
    description: "HTTP/1 and HTTP/2 requests of an unauthenticated client",
    run: |bytes| {
        TestNodes::with(|test_nodes| {
            let before = test_nodes.member.revision();
            // Test both kinds of node, because only a member can admit joining nodes.
            for node in [&test_nodes.non_member, &test_nodes.member] {
                let response = test_nodes.request(node.unauthenticated_routes(), bytes)?;
                let contains = |status: &[u8]| response.windows(status.len()).any(|window| window == status);
                ensure(!contains(b"HTTP/1.1 500 "), "an unauthenticated request caused an internal error")?;
                ensure(!contains(b"HTTP/1.1 200 OK\r\n"), "an unauthenticated request succeeded")?;
            }
            ensure(test_nodes.member.revision() == before, "an unauthenticated request changed the cluster")
        })
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/http"]),
    dictionary: &[
        "GET ",
        "POST ",
        "/v1/status",
        "/peer/v1/raft",
        "/join/v1/request",
        "/v1/events/stream?",
        " HTTP/1.1\r\n",
        "Content-Length: ",
        "Transfer-Encoding: chunked\r\n",
        "Expect: 100-continue\r\n",
        "Connection: close\r\n",
        "Authorization: Bearer ",
        "x-steadfast-incarnation: ",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        "%00",
        "%2e%2e",
        "ffffffffffffffff\r\n",
        "0\r\n\r\n",
    ],
};

/// The query string of a request for events, passed through the routes.
pub(super) const QUERY: Target = Target {
    name: "event-query",
    description: "the query string of a request for events",
    run: |bytes| {
        TestNodes::with(|test_nodes| {
            let query = percent_encode(bytes);
            let request = format!("GET /v1/events?{query} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
            let response =
                test_nodes.request_until_closed(test_nodes.member.root_routes(), request.as_bytes())?;
            let status = response.get(9..12).unwrap_or_default();
            // hyper returns 414 if the URI is too long, and 431 if the request head is too large.
            let expected = [b"200".as_slice(), b"400", b"414", b"431"];
            ensure(
                expected.contains(&status),
                &format!("bad response: {}", String::from_utf8_lossy(&response)),
            )
        })
    },
    seeds: || corpus::read_files(&["testing/fuzz/corpus/event-query"]),
    dictionary: &[
        "&",
        "=",
        "+",
        "%00",
        "%ff",
        "%25",
        "since=",
        "id=",
        "node=",
        "level=",
        "limit=",
        "after=",
        "warning",
        "15m",
        "99999999999d",
        "9999-12-31T23:59:59Z",
    ],
};

/// Percent-encodes `#` and every byte that is not a graphic ASCII character.
fn percent_encode(bytes: &[u8]) -> String {
    let mut path = String::new();
    for byte in bytes {
        if byte.is_ascii_graphic() && *byte != b'#' {
            path.push(char::from(*byte));
        } else {
            path.push_str(&format!("%{byte:02x}"));
        }
    }
    path
}

/// A node that is not a cluster member, the only member of a cluster, and the runtime for both.
struct TestNodes {
    non_member: InProcessNode,
    member: InProcessNode,
    runtime: Runtime,
    _dirs: [TempDir; 2],
}

impl TestNodes {
    fn new() -> Self {
        let dirs = [(); 2].map(|()| tempfile::tempdir().expect("create a temporary directory"));
        let runtime = runtime();
        let (alone, member) = runtime.block_on(async {
            let [alone, member] =
                [0, 1].map(|at| InProcessNode::new(dirs[at].path()).expect("create a node"));
            member.form_cluster().await.unwrap_or_else(|error| panic!("cannot form a cluster: {error}"));
            (alone, member)
        });
        Self { non_member: alone, member, runtime, _dirs: dirs }
    }

    /// Calls `action` with this thread's instance. There is one per thread because its tasks run on that thread.
    fn with<R>(action: impl FnOnce(&Self) -> R) -> R {
        thread_local! { static NODES: TestNodes = TestNodes::new(); }
        NODES.with(action)
    }

    /// Sends `bytes` on a new connection and returns the response.
    fn request(&self, routes: Routes, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let response = self.runtime.block_on(exchange(bytes, |stream| routes.serve(stream)));
        panics::take_recorded().map_or(Ok(response), Err)
    }

    /// Sends a complete request that closes the connection, and waits for the whole response.
    fn request_until_closed(&self, routes: Routes, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let response = self.runtime.block_on(exchange_until_closed(bytes, |stream| routes.serve(stream)));
        panics::take_recorded().map_or(Ok(response), Err)
    }
}
