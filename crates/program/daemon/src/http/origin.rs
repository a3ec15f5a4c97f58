//! Protects against cross-site request forgery and DNS rebinding through an administrator's browser.
//!
//! A browser makes such requests with its own access to this node: a client certificate, or the local socket forwarded
//! by `ssh -L`. Other clients send neither `Origin` nor `Sec-Fetch-Site`, so the browser checks do not affect them.

use api::{Problem, ProblemKind};
use api_server::Connection;
use api_server::problem::ApiError;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use node_runtime::member::LocalMember;
use std::net::IpAddr;
use std::sync::Arc;

/// The header in which a browser reports the relation between the requesting page and this site.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Middleware that rejects cross-site changes and requests for a foreign host name.
pub(super) async fn check_origin(
    State(node): State<Arc<LocalMember>>,
    request: Request,
    next: Next,
) -> Response {
    let headers = request.headers();
    let host = request.uri().authority().map(axum::http::uri::Authority::as_str);
    let host = host.or_else(|| header_text(headers, &header::HOST)).unwrap_or_default();
    let is_local = matches!(request.extensions().get(), Some(Connection::Local { .. }));
    let is_browser = headers.contains_key(&FETCH_SITE) || headers.contains_key(header::ORIGIN);
    let problem = match is_cross_site_write(request.method(), headers, host) {
        true => Some("cross-site requests may not change the cluster".to_owned()),
        false if is_local && !is_local_name(host) => {
            Some(format!("host name `{host}` is not accepted on the local socket; use http://localhost"))
        }
        false if !is_local && is_browser && !is_own_name(host, &node.config.console_names) => Some(format!(
            "host name `{host}` is not accepted by this node; use the node's address, or add the name to \
             `console_names` in steadfast.toml"
        )),
        false => None,
    };
    match problem {
        Some(text) => ApiError(Problem::new(ProblemKind::Forbidden, text)).into_response(),
        None => next.run(request).await,
    }
}

fn header_text<'h>(headers: &'h HeaderMap, name: &HeaderName) -> Option<&'h str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

/// Returns whether the request is a modifying request from a page of another site.
fn is_cross_site_write(method: &Method, headers: &HeaderMap, host: &str) -> bool {
    if method.is_safe() {
        return false;
    }
    if headers.contains_key(&FETCH_SITE) {
        return !matches!(header_text(headers, &FETCH_SITE), Some("same-origin" | "none"));
    }
    // Older browsers and pages served over plain HTTP do not send `Sec-Fetch-Site`.
    let own =
        |origin: &str| origin.split_once("://").is_some_and(|(_, site)| site.eq_ignore_ascii_case(host));
    headers.contains_key(header::ORIGIN) && !header_text(headers, &header::ORIGIN).is_some_and(own)
}

/// Returns whether `host` is acceptable on the local socket. An attacker can register a name that contains a dot and
/// point it at the port forwarded by `ssh -L`; a page under that name would then count as same-origin.
fn is_local_name(host: &str) -> bool {
    let name = without_port(host);
    !name.contains('.')
        || name == api::client::SERVER_NAME
        || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Returns whether a browser may use `host` for this node. Every IP address is accepted, because NAT can change the
/// address and DNS rebinding cannot.
fn is_own_name(host: &str, names: &[String]) -> bool {
    let name = without_port(host);
    is_local_name(host)
        || name.parse::<IpAddr>().is_ok()
        || names.iter().any(|own| own.eq_ignore_ascii_case(name))
}

fn without_port(host: &str) -> &str {
    match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, _)) => address,
        None => host.rsplit_once(':').map_or(host, |(name, _)| name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    fn headers(pairs: &[(HeaderName, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.clone(), HeaderValue::from_str(value).unwrap())).collect()
    }

    #[test]
    fn only_same_origin_pages_and_non_browsers_may_write() {
        let host = "10.0.0.1:7400";
        let foreign = |pairs: &[_]| is_cross_site_write(&Method::POST, &headers(pairs), host);
        assert!(!foreign(&[]));
        assert!(!foreign(&[(FETCH_SITE, "same-origin"), (header::ORIGIN, "https://10.0.0.1:7400")]));
        assert!(!foreign(&[(FETCH_SITE, "none")]));
        assert!(foreign(&[(FETCH_SITE, "same-site"), (header::ORIGIN, "https://10.0.0.1:7400")]));
        assert!(foreign(&[(FETCH_SITE, "cross-site")]));
        assert!(!foreign(&[(header::ORIGIN, "https://10.0.0.1:7400")]));
        assert!(foreign(&[(header::ORIGIN, "https://10.0.0.1:7401")]));
        assert!(foreign(&[(header::ORIGIN, "https://evil.example")]));
        assert!(foreign(&[(header::ORIGIN, "null")]));
        let read = headers(&[(FETCH_SITE, "cross-site")]);
        assert!(
            !is_cross_site_write(&Method::GET, &read, host),
            "the browser hides the response from that page"
        );
    }

    #[test]
    fn local_socket_rejects_registrable_host_names() {
        for host in [
            "",
            "localhost",
            "localhost:7480",
            "127.0.0.1:7480",
            "[::1]:7480",
            "node",
            api::client::SERVER_NAME,
        ] {
            assert!(is_local_name(host), "{host}");
        }
        for host in
            ["evil.example", "evil.example:7480", "10.0.0.1", "steadfast.internal", "127.0.0.1.evil.example"]
        {
            assert!(!is_local_name(host), "{host}");
        }
    }
}
