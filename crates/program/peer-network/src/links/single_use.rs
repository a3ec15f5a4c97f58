//! Connections that carry one request and bypass the pools. The caller sets the timeout.

use super::{Links, server_name, source_address_for};
use crate::network::Stream;
use crate::tls::connect;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::StatusCode;
use hyper_util::rt::TokioIo;
use model::Endpoint;
use model::stored::MemberHint;
use std::io;
use tokio_rustls::client::TlsStream;

/// The size limit of a response. The largest is the echo on a loopback interface.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

impl Links {
    pub(super) async fn connect_tcp(&self, to: Endpoint, mss: Option<u32>) -> io::Result<Stream> {
        self.0.network.connect_with_mss(to.0, source_address_for(&self.0.local_ips, to.0.ip()), mss).await
    }

    /// The caller must check the server's certificate before it sends a request.
    pub(super) async fn start_tls(&self, stream: Stream, to: &MemberHint) -> io::Result<TlsStream<Stream>> {
        let client = self.0.membership.read().client.clone();
        let (client, cluster) = client.ok_or_else(|| io::Error::other("this node is not a member yet"))?;
        connect::start_tls(stream, client, &server_name(to, cluster)).await
    }

    /// Sends a request, returns the response, and closes the connection.
    pub(super) async fn post_once(
        &self,
        stream: TlsStream<Stream>,
        path: &str,
        body: Bytes,
    ) -> io::Result<(StatusCode, Bytes)> {
        let request = self.build_request(path, body).map_err(io::Error::other)?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        let exchange = async move {
            let response = sender.send_request(request).await.map_err(io::Error::other)?;
            let status = response.status();
            let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
            Ok((status, body.map_err(io::Error::other)?.to_bytes()))
        };
        // The connection ends once the sender is dropped. Its errors also fail the request.
        tokio::join!(exchange, connection).0
    }
}
