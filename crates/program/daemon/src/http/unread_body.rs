//! Reads the rest of an HTTP/2 request body before the response is sent.
//!
//! A request is rejected before its body is read. If the response is complete while the client is still sending, the
//! server resets the stream. RFC 9113, section 8.1, requires clients to keep the response, but curl and browsers may
//! report a stream error instead. The unread data is therefore discarded first, within limits.

use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::Version;
use axum::middleware::Next;
use axum::response::Response;
use futures::StreamExt as _;
use nonpoison::Mutex;
use std::sync::Arc;
use std::time::Duration;

/// The amount that is discarded: twice the limit of an API request, so that an oversized one also gets its error.
const DISCARD_BYTES_MAX: usize = 8 << 20;

/// The time for which a response waits for the rest of the request.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

/// Middleware that discards the part of the body that the handler has not read.
pub(super) async fn discard_unread_body(request: Request, next: Next) -> Response {
    if request.version() != Version::HTTP_2 || request.body().is_end_stream() {
        return next.run(request).await;
    }
    let (parts, body) = request.into_parts();
    let body = Arc::new(Mutex::new(body.into_data_stream().fuse()));
    let create_reader = || {
        let body = body.clone();
        futures::stream::poll_fn(move |cx| body.lock().poll_next_unpin(cx))
    };
    let (for_handler, mut rest) = (create_reader(), create_reader());
    let response = next.run(Request::from_parts(parts, Body::from_stream(for_handler))).await;
    let discard = async {
        let mut discarded = 0;
        while discarded <= DISCARD_BYTES_MAX
            && let Some(Ok(data)) = rest.next().await
        {
            discarded += data.len();
        }
    };
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, discard).await;
    response
}
