//! Tests one address of a member with a new connection and full-size packets, and measures the MTU if they are dropped.
//!
//! The measurement limits the TCP segment size of further connections. It thus needs no ICMP, which a path that drops
//! packets silently does not deliver, and it covers both directions.

use super::{Links, Presented};
use crate::peer_endpoints::ECHO;
use crate::tls::connect;
use bytes::Bytes;
use hyper::StatusCode;
use model::stored::MemberHint;
use model::{Endpoint, HumanDuration};
use std::io;
use std::time::Duration;
use tokio::time::Instant;

/// The segment size that every IPv4 path must carry (RFC 879).
const MSS_MIN: u32 = 536;

/// The largest value that Linux accepts for `TCP_MAXSEG`.
const MSS_MAX: u32 = 32_767;

/// The size of the TCP timestamp option, which the kernel subtracts from the segment size that it reports.
const TCP_OPTION_BYTES: u32 = 12;

/// The shortest timeout of a step of the measurement. It allows for one retransmission.
const STEP_TIMEOUT_MIN: Duration = Duration::from_millis(400);

/// A step may take this many times as long as the probe with the smallest segments.
const STEP_TIMEOUT_FACTOR: u32 = 4;

/// The reason why a path fails. The text continues "new connections to ADDRESS".
#[derive(Debug, thiserror::Error)]
pub enum PathError {
    /// The TCP handshake or the request failed.
    #[error("fail: {0}")]
    Failed(io::Error),
    /// The TCP handshake succeeded, but no complete response arrived.
    #[error(
        "are established, but a full-size message gets no response within {}; check the MTU of the path",
        HumanDuration(*timeout)
    )]
    Stalled {
        /// The segment size of the connection.
        mss: u32,
        /// The time that was allowed.
        timeout: Duration,
    },
    /// The probe passes with smaller packets.
    #[error(
        "lose packets above {passing_bytes} bytes: the MTU of the path is smaller than that of the interfaces"
    )]
    Mtu {
        /// The size of the largest IP packet that passes.
        passing_bytes: u32,
    },
}

impl Links {
    /// Sends a message of two full segments on a new connection, and reads its echo.
    pub async fn probe_path(
        &self,
        to: &MemberHint,
        at: Endpoint,
        timeout: Duration,
    ) -> Result<(), PathError> {
        self.echo_with_mss(to, at, None, timeout).await
    }

    /// As [`Self::probe_path`], but measures the MTU if the probe stalls. Succeeds if the path works by the end of the
    /// measurement, because smaller packets then passed only because an overload has ended.
    pub async fn diagnose_path(
        &self,
        to: &MemberHint,
        at: Endpoint,
        timeout: Duration,
    ) -> Result<(), PathError> {
        let mss = match self.probe_path(to, at, timeout).await {
            Err(PathError::Stalled { mss, .. }) => mss,
            result => return result,
        };
        let started = Instant::now();
        if self.echo_with_mss(to, at, Some(MSS_MIN), timeout).await.is_err() {
            return self.probe_path(to, at, timeout).await;
        }
        let step_timeout = (started.elapsed() * STEP_TIMEOUT_FACTOR).max(STEP_TIMEOUT_MIN).min(timeout);
        let (mut passing, mut failing) = (MSS_MIN, mss.saturating_add(TCP_OPTION_BYTES).min(MSS_MAX));
        while passing + 1 < failing {
            let middle = passing.midpoint(failing);
            match self.echo_with_mss(to, at, Some(middle), step_timeout).await {
                Ok(()) => passing = middle,
                Err(_) => failing = middle,
            }
        }
        let header_bytes = if at.0.is_ipv4() { 40 } else { 60 };
        self.probe_path(to, at, timeout).await.map_err(|error| match error {
            PathError::Stalled { .. } => PathError::Mtu { passing_bytes: passing + header_bytes },
            other => other,
        })
    }

    async fn echo_with_mss(
        &self,
        to: &MemberHint,
        at: Endpoint,
        mss: Option<u32>,
        timeout: Duration,
    ) -> Result<(), PathError> {
        let deadline = Instant::now() + timeout;
        let connected = tokio::time::timeout_at(deadline, self.connect_tcp(at, mss)).await;
        let stream = connected.map_err(io::Error::from).flatten().map_err(PathError::Failed)?;
        let mss = stream.segment_bytes().map_err(PathError::Failed)?;
        let exchange = async {
            let stream = self.start_tls(stream.without_offload(mss as usize), to).await?;
            if Presented::compare(connect::server_chain(&stream), to) == Presented::Other {
                return Err(io::Error::other(format!("the server's certificate is not that of {}", to.name)));
            }
            match self.post_once(stream, ECHO.path, Bytes::from(vec![0; 2 * mss as usize])).await?.0 {
                StatusCode::OK => Ok(()),
                status => Err(io::Error::other(format!("the response has HTTP status {status}"))),
            }
        };
        let result = tokio::time::timeout_at(deadline, exchange).await;
        result.map_err(|_| PathError::Stalled { mss, timeout })?.map_err(PathError::Failed)
    }
}
