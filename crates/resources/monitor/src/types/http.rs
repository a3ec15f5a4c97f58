//! The HTTP/1.1 client of health checks: sends one GET request on a new connection and checks the response.
//!
//! It does not follow redirects (any status below 400 counts as success), and reads the body only if a text is expected
//! in it.

mod status_line;
mod tls;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, CONNECTION, HOST, USER_AGENT};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use status_line::StatusLineRecorder;
use std::error::Error as _;
use std::future::pending;
use std::net::SocketAddr;
pub(super) use tls::Trust;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// A parsed `http` or `https` URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Url {
    /// The certificates to accept; `None` for an `http` URL.
    pub(super) trust: Option<Trust>,
    /// Host name or IP address, without brackets.
    host: String,
    port: u16,
    /// The value of the `Host` header.
    authority: String,
    /// Path and query.
    path: String,
}

/// Maximum number of body bytes that are searched for the expected text.
const BODY_MAX: usize = 1 << 20;

/// The criteria for a successful response.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ExpectedResponse {
    /// The required status code; `None` accepts any code below 400.
    pub(super) status: Option<u16>,
    /// Text that must occur in the first MiB of the body.
    pub(super) text: Option<String>,
}

impl Url {
    /// Parses `http[s]://host[:port][/path]`. The error is a phrase that follows the parameter name.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let (trust, default_port, rest) = match text.split_once("://") {
            Some(("http", rest)) => (None, 80, rest),
            Some(("https", rest)) => (Some(Trust::SystemRoots), 443, rest),
            _ => return Err("must start with http:// or https://"),
        };
        let rest = rest.split('#').next().unwrap_or_default();
        let at = rest.find(['/', '?']).unwrap_or(rest.len());
        let (authority, path) = rest.split_at(at);
        let (host, port) = match authority.strip_prefix('[') {
            Some(v6) => {
                let (host, port) = v6.split_once(']').ok_or("has an unclosed bracket")?;
                host.parse::<std::net::Ipv6Addr>().map_err(|_| "has an invalid IPv6 address in brackets")?;
                (host, port.strip_prefix(':'))
            }
            None => authority.split_once(':').map_or((authority, None), |(host, port)| (host, Some(port))),
        };
        let port = port.map_or(Ok(default_port), str::parse).map_err(|_| "has an invalid port number")?;
        if host.is_empty() || authority.contains('@') {
            return Err("must have a host and must not have a user name");
        }
        if trust.is_some() && !tls::is_server_name(host) {
            return Err("must have a valid host name or IP address");
        }
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
        let url = Self { trust, host: host.to_owned(), port, authority: authority.to_owned(), path };
        if url.has_valid_characters() {
            Ok(url)
        } else {
            Err("must not contain spaces or control characters")
        }
    }

    /// Builds the URL of `path` on the server at `address`, with `name` as the `Host` header if given.
    pub(super) fn from_parts(
        address: SocketAddr,
        name: Option<&str>,
        path: &str,
    ) -> Result<Self, &'static str> {
        let authority = name.map_or_else(|| address.to_string(), str::to_owned);
        let url = Self {
            trust: None,
            host: address.ip().to_string(),
            port: address.port(),
            authority,
            path: path.to_owned(),
        };
        match path.starts_with('/') && url.has_valid_characters() {
            true => Ok(url),
            false => Err("must start with a slash and must not contain spaces or control characters"),
        }
    }

    /// Sends the request and returns the status code and, if `with_body` is set, the start of the body.
    async fn get(&self, with_body: bool) -> Result<(u16, Vec<u8>), String> {
        let Some(trust) = &self.trust else { return self.exchange(self.connect().await?, with_body).await };
        let connector = trust.load().await?;
        let stream = tls::handshake(&connector, &self.host, self.connect().await?).await;
        let stream =
            stream.map_err(|why| format!("the TLS handshake with {} failed: {why}", self.authority))?;
        self.exchange(stream, with_body).await
    }

    /// Performs the request on an open connection. Spawns no task, so cancellation closes the connection.
    async fn exchange(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        with_body: bool,
    ) -> Result<(u16, Vec<u8>), String> {
        let request = self.request().map_err(|error| format!("cannot request {self}: {error}"))?;
        let (stream, status_line) = StatusLineRecorder::new(stream);
        let handshake = http1::Builder::new().title_case_headers(true).handshake(TokioIo::new(stream));
        let (mut sender, connection) = handshake.await.map_err(|error| self.describe_error(&error))?;
        let receive = async {
            match sender.send_request(request).await {
                Ok(response) if with_body => {
                    Ok((response.status().as_u16(), read_body(response.into_body()).await))
                }
                Ok(response) => Ok((response.status().as_u16(), Vec::new())),
                Err(error) => match status_line.status() {
                    Some(status) => Ok((status, Vec::new())),
                    None => Err(self.describe_error(&error)),
                },
            }
        };
        let drive_connection = async {
            // An error of the connection is also returned to the request.
            let _ = connection.await;
            pending().await
        };
        tokio::select! {
            result = receive => result,
            status = status_line.final_status(), if !with_body => Ok((status, Vec::new())),
            never = drive_connection => never,
        }
    }

    fn request(&self) -> Result<Request<Empty<Bytes>>, hyper::http::Error> {
        let target = self.path.parse::<Uri>().or_else(|_| percent_encode(&self.path).parse())?;
        Request::get(target)
            .header(HOST, self.authority.as_bytes())
            .header(USER_AGENT, "steadfast")
            .header(ACCEPT, "*/*")
            .header(CONNECTION, "close")
            .body(Empty::new())
    }

    fn describe_error(&self, error: &hyper::Error) -> String {
        match error.source().and_then(|cause| cause.downcast_ref::<std::io::Error>()) {
            Some(cause) => format!("the connection to {} failed: {cause}", self.authority),
            None => format!("the response from {} is not HTTP", self.authority),
        }
    }

    /// Fetches the URL and compares the response with `expected`. The caller must apply a timeout.
    pub(super) async fn check(&self, expected: &ExpectedResponse) -> Result<(), String> {
        let (status, body) = self.get(expected.text.is_some()).await?;
        let summary = || format!("{self} returned status {status}");
        match expected.status {
            Some(expected) if expected != status => {
                return Err(format!("{}, expected {expected}", summary()));
            }
            None if status >= 400 => return Err(summary()),
            _ => {}
        }
        match &expected.text {
            Some(text) if !body.windows(text.len().max(1)).any(|part| part == text.as_bytes()) => {
                Err(format!("{}, but the body does not contain {text:?}", summary()))
            }
            _ => Ok(()),
        }
    }

    async fn connect(&self) -> Result<TcpStream, String> {
        let refused = |error| format!("cannot connect to {} port {}: {error}", self.host, self.port);
        super::connect::connect_to_host(&self.host, self.port).await.map_err(refused)
    }

    fn has_valid_characters(&self) -> bool {
        let clean = |text: &str| !text.chars().any(|c| c.is_whitespace() || c.is_control());
        clean(&self.authority) && clean(&self.path)
    }
}

impl std::fmt::Display for Url {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let scheme = if self.trust.is_some() { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.authority, self.path)
    }
}

/// Percent-encodes the bytes that RFC 3986 does not allow in a path or query.
fn percent_encode(path: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/?%".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    path.bytes().map(encode).collect()
}

/// Reads up to [`BODY_MAX`] bytes. If the body ends prematurely, returns the part that was received.
async fn read_body(mut body: Incoming) -> Vec<u8> {
    let mut bytes = Vec::new();
    while bytes.len() < BODY_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    bytes.truncate(BODY_MAX);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[test]
    fn parses_all_url_components() {
        let read = |text: &str| Url::parse(text).map(|url| (url.host, url.port, url.authority, url.path));
        let is = |host: &str, port, authority: &str, path: &str| {
            Ok((host.to_owned(), port, authority.to_owned(), path.to_owned()))
        };
        assert_eq!(read("http://a"), is("a", 80, "a", "/"));
        assert_eq!(read("http://a:8080/b?c#d"), is("a", 8080, "a:8080", "/b?c"));
        assert_eq!(read("http://[fd00::1]:81?q"), is("fd00::1", 81, "[fd00::1]:81", "/?q"));
        for bad in [
            "",
            "http://",
            "http:///x",
            "http://a:x",
            "http://[::1",
            "http://[a]",
            "http://u@a",
            "http://a/ b",
            "http://a/\r\nX: y",
        ] {
            assert!(read(bad).is_err(), "{bad}");
        }
        assert_eq!(read("https://a"), is("a", 443, "a", "/"));
        assert!(read("https://a..b").is_err() && read("ftp://a").is_err());
        let address = "127.0.0.1:80".parse().unwrap();
        assert!(
            Url::from_parts(address, Some("shop"), "/a\nb").is_err()
                && Url::from_parts(address, None, "a").is_err()
        );
        assert_eq!(Url::from_parts(address, Some("shop"), "/").unwrap().authority, "shop");
    }

    /// Performs a request on a connection on which `response` is already waiting. Returns the result and the request.
    async fn exchange(
        url: &str,
        response: &[u8],
        with_body: bool,
    ) -> (Result<(u16, Vec<u8>), String>, String) {
        let (client, mut server) = tokio::io::duplex(4 * BODY_MAX);
        server.write_all(response).await.unwrap();
        server.shutdown().await.unwrap();
        let result = Url::parse(url).unwrap().exchange(client, with_body).await;
        let mut request = String::new();
        server.read_to_string(&mut request).await.unwrap();
        (result, request)
    }

    #[tokio::test]
    async fn request_has_fixed_headers_and_unchanged_target() {
        for (path, target) in [
            ("/a/../b%20c?d=[1]|{2}", "/a/../b%20c?d=[1]|{2}"),
            ("//a", "//a"),
            ("/ü?é", "/ü?é"),
            ("/a?b=<c>%20", "/a?b=%3Cc%3E%20"),
        ] {
            let (_, request) =
                exchange(&format!("http://Shop:80{path}"), b"HTTP/1.1 200 OK\r\n\r\n", false).await;
            let headers =
                "Host: Shop:80\r\nUser-Agent: steadfast\r\nAccept: */*\r\nConnection: close\r\n\r\n";
            assert_eq!(request, format!("GET {target} HTTP/1.1\r\n{headers}"));
        }
    }

    #[tokio::test]
    async fn status_of_incomplete_or_malformed_response_is_used() {
        for (response, status) in [
            ("HTTP/1.1 200 OK", 200),
            ("HTTP/1.0 404\n", 404),
            ("HTTP/1.1  204  No Content\r\n\r\n", 204),
            ("HTTP/1.1 200 OK\r\nContent-Length: x\r\nno header\r\n\r\n", 200),
            ("HTTP/1.1 100 Continue\r\n\r\n", 100),
            ("HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 503 No\r\n\r\n", 503),
        ] {
            assert_eq!(
                exchange("http://a", response.as_bytes(), false).await.0,
                Ok((status, vec![])),
                "{response}"
            );
        }
        for response in
            [&b""[..], b"SSH-2.0-OpenSSH", b"HTTP/1.1", b"HTTP/1.1 x", b"HTTP/1.1 99", b"\xff\xfe"]
        {
            let error = exchange("http://a", response, false).await.0.unwrap_err();
            assert_eq!(error, "the response from a is not HTTP", "{response:?}");
        }
    }

    #[tokio::test]
    async fn body_is_decoded_and_limited() {
        for response in [
            &b"HTTP/1.0 200 OK\r\nX: shop\r\n\r\nall \xff well"[..],
            b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\nall \xff well",
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n8\r\nall \xff we\r\n2\r\nll\r\n0\r\n\r\n",
        ] {
            assert_eq!(exchange("http://a", response, true).await.0, Ok((200, b"all \xff well".to_vec())));
        }
        let long = [&b"HTTP/1.1 200 OK\r\n\r\n"[..], &vec![b'x'; 2 * BODY_MAX]].concat();
        assert_eq!(exchange("http://a", &long, true).await.0.unwrap().1.len(), BODY_MAX);
    }
}
