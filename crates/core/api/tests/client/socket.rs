//! Requests over the local Unix socket.

use crate::server::{json_response, serve_on_socket};
use api::client::{Client, ClientError, ConnectionError};
use api::{Problem, ProblemKind, TokenRequest};
use tempfile::tempdir;

#[tokio::test]
async fn missing_socket_error_names_path_and_next_command() {
    let error = Client::unix("/nonexistent/steadfast.sock").export().await.unwrap_err();
    let ClientError::Unreachable { tried } = &error else { panic!("{error:?}") };
    assert_eq!(tried[0].cause, ConnectionError::SocketMissing);
    assert_eq!(error.summary(), "the local Steadfast daemon cannot be reached");
    assert!(error.causes()[0].starts_with("/nonexistent/steadfast.sock: no such socket"), "{error}");
    assert!(error.next_command().unwrap().contains("systemctl status steadfast"));
}

#[tokio::test]
async fn stale_socket_is_distinguished_from_missing_socket() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("s");
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    let error = Client::unix(&path).export().await.unwrap_err();
    assert!(error.to_string().contains("no longer running"), "{error}");
}

#[tokio::test]
async fn request_is_encoded_and_response_is_decoded() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("s");
    let body = r#"{"token":"sfj1_x","expires":"2026-11-22T18:30:00.000Z","address":"10.0.0.1:7400"}"#;
    let requests = serve_on_socket(&path, json_response("200 OK", body));
    let request = TokenRequest { node: Some("n2".to_owned()), ttl_s: None, witness: false };
    assert_eq!(Client::unix(&path).token_create(&request).await.unwrap().token, "sfj1_x");
    let requests = requests.lock().unwrap().remove(0);
    assert!(requests.starts_with("POST /v1/tokens HTTP/1.1\r\n"), "{requests}");
    assert!(requests.ends_with(r#"{"node":"n2","ttl_s":null}"#), "{requests}");
    assert!(!requests.to_lowercase().contains("authorization"), "{requests}");
}

#[tokio::test]
async fn problem_is_returned_unchanged() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("s");
    let sent =
        Problem::new(ProblemKind::NoQuorum, "no quorum: n2 and n3 are missing").next("steadfast status");
    serve_on_socket(&path, json_response("503 Service Unavailable", &serde_json::to_string(&sent).unwrap()));
    let node = "n2".parse().unwrap();
    match Client::unix(&path).evict(&node).await.unwrap_err() {
        ClientError::Problem(problem) => assert_eq!(*problem, sent),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn other_servers_cause_invalid_response_error() {
    let page = "<html>Welcome to nginx</html>";
    for response in [
        json_response("200 OK", page),
        json_response("404 Not Found", page),
        json_response("200 OK", r#"{"revision":"x"}"#),
        b"SSH-2.0-OpenSSH_9.2\r\n".to_vec(),
    ] {
        let dir = tempdir().unwrap();
        let path = dir.path().join("s");
        serve_on_socket(&path, response);
        let error = Client::unix(&path).export().await.unwrap_err();
        assert!(matches!(error, ClientError::InvalidResponse { .. }), "{error:?}");
    }
}

#[tokio::test]
async fn oversized_response_is_rejected() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("s");
    let size = 65 << 20;
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {size}\r\n\r\n");
    serve_on_socket(&path, [head.into_bytes(), vec![b' '; size]].concat());
    let error = Client::unix(&path).export().await.unwrap_err();
    assert!(error.to_string().contains("larger than 64 MiB"), "{error}");
}

#[tokio::test]
async fn write_without_response_has_unknown_outcome() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("s");
    serve_on_socket(&path, Vec::new());
    let node = "n2".parse().unwrap();
    let error = Client::unix(&path).evict(&node).await.unwrap_err();
    assert!(matches!(error, ClientError::NoResponse(_)), "{error:?}");
    assert!(error.to_string().contains("outcome is unknown"), "{error}");
    let error = Client::unix(&path).export().await.unwrap_err();
    assert!(matches!(error, ClientError::Unreachable { .. }), "a read changed nothing: {error:?}");
}
