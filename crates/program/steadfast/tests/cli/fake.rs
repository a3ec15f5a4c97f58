//! A minimal fake node that sends canned responses and records the requests.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use tempfile::TempDir;

/// A fake node on a private socket. Its thread runs until the test process exits.
pub(crate) struct FakeNode {
    dir: TempDir,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// Responses by method and path. Each is sent once, except for the last, which is repeated.
    responses: Mutex<HashMap<String, Vec<Vec<u8>>>>,
    requests: Mutex<Vec<RecordedRequest>>,
}

#[derive(Debug, Clone)]
pub(crate) struct RecordedRequest {
    /// The request line without the HTTP version, such as `GET /v1/status?x=y`.
    pub(crate) line: String,
    /// The request body.
    pub(crate) body: String,
}

impl FakeNode {
    pub(crate) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("s")).unwrap();
        let shared = Arc::new(Shared::default());
        let served = Arc::clone(&shared);
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                // Some tests disconnect in the middle of a response.
                let _ = serve(&stream, &served);
            }
        });
        Self { dir, shared }
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.dir.path().join("s")
    }

    /// Queues a JSON response for `line` (method and path).
    pub(crate) fn with_response(self, line: &str, body: &str) -> Self {
        self.with_raw_response(line, http_response("200 OK", body))
    }

    /// Queues a problem response for `line`.
    pub(crate) fn with_problem(self, line: &str, status: u16, body: &str) -> Self {
        self.with_raw_response(line, http_response(&format!("{status} Problem"), body))
    }

    /// Queues a response for `line` that sends `events` as server-sent events and then closes the stream.
    pub(crate) fn with_stream(self, line: &str, events: &[String]) -> Self {
        let events: String = events.iter().map(|event| format!("data: {event}\n\n")).collect();
        let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n";
        self.with_raw_response(line, format!("{head}: alive\n\n{events}").into_bytes())
    }

    fn with_raw_response(self, line: &str, response: Vec<u8>) -> Self {
        self.shared.responses.lock().unwrap().entry(line.to_owned()).or_default().push(response);
        self
    }

    /// The requests received so far.
    pub(crate) fn requests(&self) -> Vec<RecordedRequest> {
        self.shared.requests.lock().unwrap().clone()
    }
}

fn http_response(status: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!("HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}")
        .into_bytes()
}

fn serve(stream: &UnixStream, shared: &Shared) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut first = String::new();
    reader.read_line(&mut first)?;
    let line = first.trim_end().trim_end_matches(" HTTP/1.1").to_owned();
    let mut length = 0;
    loop {
        let mut header = String::new();
        reader.read_line(&mut header)?;
        if header.trim().is_empty() {
            break;
        }
        if let Some(value) = header.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let path = line.split('?').next().unwrap_or_default().to_owned();
    shared.requests.lock().unwrap().push(RecordedRequest { line, body: String::from_utf8(body).unwrap() });
    let response = match shared.responses.lock().unwrap().get_mut(&path) {
        Some(responses) if responses.len() > 1 => responses.remove(0),
        Some(responses) => responses[0].clone(),
        None => http_response(
            "404 Not Found",
            r#"{"kind":"not-found","message":"the test defines no response for this request"}"#,
        ),
    };
    let mut stream = stream;
    stream.write_all(&response)
}
