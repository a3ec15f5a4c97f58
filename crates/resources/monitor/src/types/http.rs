//! A minimal HTTP/1.1 client for health checks: sends one GET request and checks the response.
//!
//! It does not follow redirects (any status below 400 counts as success), reads the body only if a text is expected in
//! it, and does not support TLS. To check an `https` URL, the administrator uses a `curl` command, which can specify
//! the trusted certificates.

use std::net::{IpAddr, SocketAddr};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// A parsed `http` URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Url {
    /// Host name or IP address, without brackets.
    host: String,
    port: u16,
    /// The value of the `Host` header.
    authority: String,
    /// Path and query.
    path: String,
}

/// Limit in bytes. A status line has a few dozen, so a longer first line belongs to another protocol.
const STATUS_LINE_MAX: u64 = 1 << 10;

/// Maximum number of response bytes that are searched for the expected text.
const BODY_MAX: u64 = 1 << 20;

/// The criteria for a successful response.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ExpectedResponse {
    /// The required status code; `None` accepts any code below 400.
    pub(super) status: Option<u16>,
    /// Text that must occur in the first MiB of the body.
    pub(super) text: Option<String>,
}

impl Url {
    /// Parses `http://host[:port][/path]`. The error is a phrase that follows the parameter name.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let Some(rest) = text.strip_prefix("http://") else {
            return Err(match text.starts_with("https://") {
                true => {
                    "is an https URL, which is not supported directly; use \
                     command = [\"/usr/bin/curl\", \"-fsS\", \"--max-time\", \"5\", \"https://…\"]"
                }
                false => "must start with http://",
            });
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
        let port = port.map_or(Ok(80), str::parse).map_err(|_| "has an invalid port number")?;
        if host.is_empty() || authority.contains('@') {
            return Err("must have a host and must not have a user name");
        }
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
        let url = Self { host: host.to_owned(), port, authority: authority.to_owned(), path };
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
        let url =
            Self { host: address.ip().to_string(), port: address.port(), authority, path: path.to_owned() };
        match path.starts_with('/') && url.has_valid_characters() {
            true => Ok(url),
            false => Err("must start with a slash and must not contain spaces or control characters"),
        }
    }

    /// Sends the request and returns the status code and the raw response, which includes the body if `with_body` is
    /// set. The caller must apply a timeout.
    async fn get(&self, with_body: bool) -> Result<(u16, Vec<u8>), String> {
        let mut stream = self.connect().await?;
        // In HTTP/1.0 the body is not chunked and ends when the connection closes.
        let version = if with_body { "1.0" } else { "1.1" };
        let request = format!(
            "GET {} HTTP/{version}\r\nHost: {}\r\nUser-Agent: steadfast\r\nAccept: */*\r\nConnection: close\r\n\r\n",
            self.path, self.authority
        );
        let broken = |error: std::io::Error| format!("the connection to {} failed: {error}", self.authority);
        stream.write_all(request.as_bytes()).await.map_err(broken)?;
        let max_bytes = if with_body { BODY_MAX } else { STATUS_LINE_MAX };
        let (mut response, mut stream) = (Vec::new(), stream.take(max_bytes));
        while with_body || !response.contains(&b'\n') {
            if stream.read_buf(&mut response).await.map_err(broken)? == 0 {
                break;
            }
        }
        let status = parse_status(&response)
            .ok_or_else(|| format!("the response from {} is not HTTP", self.authority))?;
        Ok((status, response))
    }

    /// Fetches the URL and compares the response with `expected`.
    pub(super) async fn check(&self, expected: &ExpectedResponse) -> Result<(), String> {
        let (status, response) = self.get(expected.text.is_some()).await?;
        let summary = || format!("http://{}{} returned status {status}", self.authority, self.path);
        match expected.status {
            Some(wanted) if wanted != status => return Err(format!("{}, expected {wanted}", summary())),
            None if status >= 400 => return Err(summary()),
            _ => {}
        }
        match &expected.text {
            Some(text) if !body_contains(&response, text) => {
                Err(format!("{}, but the body does not contain {text:?}", summary()))
            }
            _ => Ok(()),
        }
    }

    async fn connect(&self) -> Result<TcpStream, String> {
        let refused = |error| format!("cannot connect to {} port {}: {error}", self.host, self.port);
        match self.host.parse::<IpAddr>() {
            Ok(address) => TcpStream::connect((address, self.port)).await.map_err(refused),
            Err(_) => TcpStream::connect((self.host.as_str(), self.port)).await.map_err(refused),
        }
    }

    fn has_valid_characters(&self) -> bool {
        let clean = |text: &str| !text.chars().any(|c| c.is_whitespace() || c.is_control());
        clean(&self.authority) && clean(&self.path)
    }
}

/// Whether the body of the response contains `text`.
fn body_contains(response: &[u8], text: &str) -> bool {
    let end_of_head = response.windows(4).position(|four| four == b"\r\n\r\n");
    let body = end_of_head.map_or(&[][..], |at| &response[at + 4..]);
    body.windows(text.len().max(1)).any(|part| part == text.as_bytes())
}

/// Parses the status code from the first line of a response.
fn parse_status(response: &[u8]) -> Option<u16> {
    let line = std::str::from_utf8(response.split(|byte| *byte == b'\n').next()?).ok()?;
    let mut words = line.strip_prefix("HTTP/1.")?.split_ascii_whitespace();
    words.next()?;
    words.next()?.parse().ok().filter(|status| (100..1000).contains(status))
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert!(read("https://a").unwrap_err().contains("curl"));
        let address = "127.0.0.1:80".parse().unwrap();
        assert!(
            Url::from_parts(address, Some("shop"), "/a\nb").is_err()
                && Url::from_parts(address, None, "a").is_err()
        );
        assert_eq!(Url::from_parts(address, Some("shop"), "/").unwrap().authority, "shop");
    }

    #[test]
    fn text_is_searched_only_in_body() {
        let response = b"HTTP/1.1 200 OK\r\nX: shop\r\n\r\nall \xff well\n";
        assert!(body_contains(response, "well") && body_contains(response, "all "));
        assert!(
            !body_contains(response, "shop")
                && !body_contains(response, "ill")
                && !body_contains(b"HTTP/1.1 200 OK\r\n", "OK")
        );
    }

    #[test]
    fn status_requires_valid_status_line() {
        assert_eq!(parse_status(b"HTTP/1.1 204 No Content\r\n"), Some(204));
        assert_eq!(parse_status(b"HTTP/1.0 404\n"), Some(404));
        for odd in [&b""[..], b"SSH-2.0-OpenSSH", b"HTTP/1.1", b"HTTP/1.1 x", b"HTTP/1.1 99", b"\xff\xfe"] {
            assert_eq!(parse_status(odd), None, "{odd:?}");
        }
    }
}
