//! Minimal test servers that read one request per connection and send a fixed response.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::{Arc, Mutex};

/// The requests that a server has received, headers and body.
pub(crate) type RequestLog = Arc<Mutex<Vec<String>>>;

/// Builds an HTTP response with a JSON body and a `Content-Length` header.
pub(crate) fn json_response(status: &str, body: &str) -> Vec<u8> {
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .into_bytes()
}

/// Listens on a new Unix socket at `path` and sends `response` on every connection.
pub(crate) fn serve_on_socket(path: &Path, response: Vec<u8>) -> RequestLog {
    let listener = UnixListener::bind(path).unwrap();
    let requests = RequestLog::default();
    let record = Arc::clone(&requests);
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            serve(stream, &response, &record);
        }
    });
    requests
}

/// Listens on a new TCP port and sends `response` on every connection, over TLS if `tls` is given.
pub(crate) fn serve_on_port(
    tls: Option<rustls::ServerConfig>,
    response: Vec<u8>,
) -> (model::Endpoint, RequestLog) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = model::Endpoint(listener.local_addr().unwrap());
    let requests = RequestLog::default();
    let record = Arc::clone(&requests);
    let tls = tls.map(Arc::new);
    std::thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            match &tls {
                None => serve(stream, &response, &record),
                Some(config) => {
                    let session = rustls::ServerConnection::new(Arc::clone(config)).unwrap();
                    serve(rustls::StreamOwned::new(session, stream), &response, &record);
                }
            }
        }
    });
    (address, requests)
}

/// Serves one connection. An error ends only that connection.
fn serve(mut stream: impl Read + Write, response: &[u8], requests: &RequestLog) {
    if let Some(request) = read_request(&mut stream) {
        requests.lock().unwrap().push(request);
        let _ = stream.write_all(response).and_then(|()| stream.flush());
    }
}

fn read_request(stream: &mut impl Read) -> Option<String> {
    let mut bytes = Vec::new();
    let mut chunk = [0; 4096];
    loop {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        // Respond immediately to input that cannot be HTTP, as web servers do.
        if bytes.first().is_some_and(|first| !first.is_ascii_uppercase()) {
            return Some(text);
        }
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            if body.len() >= length.map_or(0, |length| length.parse().unwrap()) {
                return Some(text);
            }
        }
        match stream.read(&mut chunk) {
            Ok(0) | Err(_) => return None,
            Ok(read) => bytes.extend_from_slice(&chunk[..read]),
        }
    }
}
