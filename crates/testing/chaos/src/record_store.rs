//! The record store: an HTTP backend outside the cluster, in which the stateless workloads keep their data.
//!
//! | Request | Response |
//! |---|---|
//! | `PUT /records/ID` | stores the record; the body is the request's header `X-Instance` |
//! | `GET /records` | all ids, one per line |
//! | `GET /health` | empty |
//!
//! The store also records the order in which instances reach it. One thread reads the connections in the order
//! in which they were accepted, so that scheduling delays cannot reorder requests.

use cluster_driver::successful_body;
use nonpoison::Mutex;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use lab::Host;

use crate::client::{Instance, Worker, lock};
use crate::error::{Context as _, Error};
use crate::workload::Service;

const PORT: u16 = 8080;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// For connections of a node that was lost in the middle of a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Contents {
    records: BTreeSet<u64>,
    /// Without immediate repetitions.
    writers: Vec<Instance>,
}

impl Contents {
    /// The response body for a request head; `None` for an invalid request.
    fn handle(&mut self, head: &str) -> Option<String> {
        let mut headers = head.lines().filter_map(|line| line.split_once(": "));
        let instance = Instance::parse(headers.find(|(name, _)| name.eq_ignore_ascii_case("x-instance"))?.1)?;
        if self.writers.last() != Some(&instance) {
            self.writers.push(instance.clone());
        }
        let mut words = head.split(' ');
        match (words.next()?, words.next()?) {
            ("GET", "/health") => Some(String::new()),
            ("GET", "/records") => Some(self.records.iter().map(|id| format!("{id}\n")).collect()),
            ("PUT", path) => {
                self.records.insert(path.strip_prefix("/records/")?.parse().ok()?);
                Some(instance.to_string())
            }
            _ => None,
        }
    }
}

struct Connection {
    stream: TcpStream,
    request: Vec<u8>,
    accepted: Instant,
}

impl Connection {
    /// Responds if the request is complete. Returns whether the connection stays open.
    fn poll(&mut self, contents: &Mutex<Contents>) -> bool {
        let is_open = self
            .stream
            .read_to_end(&mut self.request)
            .is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        if !self.request.ends_with(b"\r\n\r\n") {
            return is_open && self.accepted.elapsed() < IDLE_TIMEOUT;
        }
        let body = lock(contents).handle(&String::from_utf8_lossy(&self.request));
        let (status, body) = body.map_or(("400 Bad Request", String::new()), |body| ("200 OK", body));
        let response = format!("HTTP/1.0 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        // If this fails, the client gets no acknowledgement, which is allowed.
        let _ = self.stream.set_nonblocking(false).and_then(|()| self.stream.write_all(response.as_bytes()));
        false
    }
}

pub(crate) struct RecordStore {
    contents: Arc<Mutex<Contents>>,
    _worker: Worker,
}

impl RecordStore {
    pub(crate) fn start(host: &Host) -> Result<Self, Error> {
        let listener = host.within(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT)))?;
        let listener = listener.and_then(|listener| listener.set_nonblocking(true).map(|()| listener));
        let listener = listener.context("start the record store")?;
        let contents = Arc::<Mutex<Contents>>::default();
        let (shared, mut connections) = (contents.clone(), Vec::new());
        let serve = move || {
            while let Ok((stream, _)) = listener.accept() {
                if stream.set_nonblocking(true).and(stream.set_write_timeout(Some(RESPONSE_TIMEOUT))).is_ok()
                {
                    connections.push(Connection { stream, request: Vec::new(), accepted: Instant::now() });
                }
            }
            connections.retain_mut(|connection| connection.poll(&shared));
        };
        Ok(Self { contents, _worker: Worker::spawn(host, POLL_INTERVAL, serve)? })
    }

    /// The order in which instances reached the store, without immediate repetitions.
    pub(crate) fn writers(&self) -> Vec<Instance> {
        lock(&self.contents).writers.clone()
    }
}

/// A service on the virtual IP that forwards requests to the record store.
#[derive(Debug)]
pub(crate) struct StoreProxy {
    pub(crate) port: u16,
}

impl StoreProxy {
    fn request(&self, address: Ipv4Addr, method: &str, path: &str) -> io::Result<String> {
        let mut stream =
            TcpStream::connect_timeout(&SocketAddr::from((address, self.port)), CONNECT_TIMEOUT)?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        stream.write_all(format!("{method} {path} HTTP/1.0\r\n\r\n").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        successful_body(&response).map(str::to_owned).ok_or_else(|| io::Error::other(response.clone()))
    }
}

impl Service for StoreProxy {
    fn write(&self, address: Ipv4Addr, id: u64) -> io::Result<Instance> {
        let body = self.request(address, "PUT", &format!("/records/{id}"))?;
        Instance::parse(&body).ok_or_else(|| io::Error::other(body))
    }

    fn read_all(&self, address: Ipv4Addr) -> io::Result<BTreeSet<u64>> {
        self.request(address, "GET", "/records")?
            .lines()
            .map(|line| line.parse().map_err(io::Error::other))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_and_the_order_of_writers_are_kept() {
        let mut contents = Contents::default();
        let mut send = |request, instance| {
            contents.handle(&format!("{request} HTTP/1.1\r\nX-Instance: {instance}\r\n\r\n"))
        };
        assert_eq!(send("PUT /records/7", "n1/a").as_deref(), Some("n1/a"));
        assert_eq!(send("PUT /records/x", "n1/a"), None);
        assert_eq!(send("PUT /records/8", "unknown"), None);
        assert_eq!(send("GET /records", "n2/b").as_deref(), Some("7\n"));
        assert_eq!(contents.writers.iter().map(ToString::to_string).collect::<Vec<_>>(), ["n1/a", "n2/b"]);
    }

    #[test]
    fn error_or_truncated_response_is_no_acknowledgement() {
        assert_eq!(successful_body("HTTP/1.0 200 OK\r\nContent-Length: 4\r\n\r\nn1/a"), Some("n1/a"));
        assert_eq!(successful_body("HTTP/1.0 200 OK\r\nContent-Length: 9\r\n\r\nn1/a"), None);
        assert_eq!(successful_body("HTTP/1.0 503 Unavailable\r\nContent-Length: 0\r\n\r\n"), None);
    }
}
