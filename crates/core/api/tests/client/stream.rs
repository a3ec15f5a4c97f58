//! The live event stream.

use crate::server::{json_response, serve_on_socket};
use api::EventQuery;
use api::client::{Client, ClientError};
use tempfile::tempdir;

const EVENT: &str = r#"{"seq":17,"node":"n2","time":"2026-11-22T18:30:00.000Z","id":1011,"name":"NODE_EVICTED","level":"warning","text":"gone","fields":{}}"#;

fn stream(body: &str) -> Vec<u8> {
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\n";
    format!("{head}{body}").into_bytes()
}

#[tokio::test]
async fn events_are_delivered_until_stream_ends() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("s");
    let body = format!(": alive\n\ndata: {EVENT}\n\nevent: later-invention\ndata: 1\n\ndata: {EVENT}\n\n");
    let requests = serve_on_socket(&path, stream(&body));
    let query = EventQuery { since: Some("15m".to_owned()), ..EventQuery::default() };
    let mut stream = Client::unix(&path).events_stream(&query).await.unwrap();
    assert_eq!(stream.next().await.unwrap().unwrap().seq, 17);
    assert_eq!(stream.next().await.unwrap().unwrap().id, 1011);
    assert!(stream.next().await.unwrap().is_none());
    let requests = requests.lock().unwrap().remove(0);
    assert!(requests.starts_with("GET /v1/events/stream?since=15m HTTP/1.1\r\n"), "{requests}");
}

#[tokio::test]
async fn truncated_stream_is_error() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("s");
    serve_on_socket(&path, json_response("200 OK", EVENT).iter().take(120).copied().collect());
    let mut stream = Client::unix(&path).events_stream(&EventQuery::default()).await.unwrap();
    assert!(matches!(stream.next().await, Err(ClientError::Unreachable { .. })));
}

#[tokio::test]
async fn invalid_event_and_rejected_request_are_errors() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("s");
    serve_on_socket(&path, stream("data: {}\n\n"));
    let mut stream = Client::unix(&path).events_stream(&EventQuery::default()).await.unwrap();
    assert!(matches!(stream.next().await, Err(ClientError::InvalidResponse { .. })));

    let path = dir.path().join("t");
    serve_on_socket(&path, json_response("403 Forbidden", r#"{"kind":"forbidden","message":"you may not"}"#));
    let refused = Client::unix(&path).events_stream(&EventQuery::default()).await.err().unwrap();
    assert!(matches!(refused, ClientError::Problem(_)), "{refused:?}");
}
