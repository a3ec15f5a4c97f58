//! Sends TSIG-signed DNS requests and accepts only signed responses (RFC 8945).
//!
//! Requests are sent over UDP with retries, and over TCP if the response is truncated. Every attempt is signed again,
//! because the signature includes the time. The signature proves that a response belongs to its request; the message
//! ID only filters out late responses.

use super::message::{Response, UnsignedRequest};
use domain::base::iana::{Rtype, TsigRcode};
use domain::base::message_builder::PushError;
use domain::rdata::tsig::Time48;
use domain::tsig::{ClientTransaction, Key, ValidationError};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{Instant, timeout_at};

/// Timeout of the first attempt, doubled for each retry. A server in the same data centre responds within
/// milliseconds, and a lost packet must not delay a failover by much.
const FIRST_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);

/// Upper limit on the timeout of one attempt, so that a recovered server is reached soon.
const ATTEMPT_TIMEOUT_MAX: Duration = Duration::from_secs(4);

/// Servers send larger UDP responses only to clients that request them.
const DATAGRAM_MAX_BYTES: usize = 4096;

/// A DNS server and the TSIG key that is shared with it.
pub(super) struct Server {
    pub(super) address: SocketAddr,
    pub(super) key: Key,
}

/// The reason why no authenticated response was received.
#[derive(Debug, thiserror::Error)]
pub(super) enum ExchangeError {
    #[error(
        "{server} did not respond ({why}); test it with `dig @{} -p {} +norec . SOA`",
        server.ip(),
        server.port()
    )]
    NoResponse { server: SocketAddr, why: String },
    #[error(
        "the clocks of this node and {server} are {seconds} s apart, which invalidates TSIG signatures; \
         check and correct both with `timedatectl`"
    )]
    ClockSkew { server: SocketAddr, seconds: u64 },
    #[error(
        "{server} does not know the key `{key}` or uses another algorithm for it; include the key file in the \
         server configuration, then run `rndc reconfig`"
    )]
    UnknownKey { server: SocketAddr, key: String },
    #[error("{server} has a different secret for the key `{key}`; copy the key file from the server")]
    SecretMismatch { server: SocketAddr, key: String },
    #[error("cannot authenticate the response from {server} ({code}): {why}")]
    NotSigned { server: SocketAddr, code: String, why: String },
    #[error("{server} rejected the query ({code}); check `allow-query` and the server log")]
    Refused { server: SocketAddr, code: String },
    #[error("cannot build the DNS message because the names are too long")]
    TooLong,
}

impl Server {
    /// Sends a request, retrying until a signed response arrives or the deadline passes.
    pub(super) async fn request(
        &self,
        build_request: impl Fn(u16) -> Result<UnsignedRequest, PushError>,
        until: Instant,
    ) -> Result<Response, ExchangeError> {
        let mut wait = FIRST_ATTEMPT_TIMEOUT;
        loop {
            let why = match self.request_over_udp(&build_request, until.min(Instant::now() + wait)).await? {
                Ok(response) if response.header().tc() => {
                    match self.request_over_tcp(&build_request, until).await? {
                        Ok(response) => return Ok(response),
                        Err(why) => why,
                    }
                }
                Ok(response) => return Ok(response),
                Err(why) => why,
            };
            if Instant::now() + FIRST_ATTEMPT_TIMEOUT >= until {
                let why = match why.kind() {
                    io::ErrorKind::TimedOut => "timed out".to_owned(),
                    _ => why.to_string(),
                };
                return Err(ExchangeError::NoResponse { server: self.address, why });
            }
            // Errors such as "connection refused" return immediately, so wait before retrying.
            tokio::time::sleep(if why.kind() == io::ErrorKind::TimedOut {
                Duration::ZERO
            } else {
                FIRST_ATTEMPT_TIMEOUT
            })
            .await;
            wait = (wait * 2).min(ATTEMPT_TIMEOUT_MAX);
        }
    }

    /// Makes one attempt. The inner error is a transport failure, which can be retried; the outer one is final.
    async fn request_over_udp(
        &self,
        build_request: impl Fn(u16) -> Result<UnsignedRequest, PushError>,
        until: Instant,
    ) -> Result<io::Result<Response>, ExchangeError> {
        let (message, transaction, id) = self.sign_request(build_request)?;
        let exchanged = timeout_at(until, async {
            let any: IpAddr = match self.address {
                SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
            };
            let socket = UdpSocket::bind((any, 0)).await?;
            socket.connect(self.address).await?;
            socket.send(&message).await?;
            let mut buffer = vec![0; DATAGRAM_MAX_BYTES];
            loop {
                let count = socket.recv(&mut buffer).await?;
                if let Some(response) = parse_response(buffer[..count].to_vec(), id) {
                    return Ok(response);
                }
            }
        });
        self.verify_response(
            exchanged.await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())),
            &transaction,
        )
    }

    async fn request_over_tcp(
        &self,
        build_request: impl Fn(u16) -> Result<UnsignedRequest, PushError>,
        until: Instant,
    ) -> Result<io::Result<Response>, ExchangeError> {
        let (message, transaction, id) = self.sign_request(build_request)?;
        let length = u16::try_from(message.len()).map_err(|_| ExchangeError::TooLong)?;
        let exchanged = timeout_at(until, async {
            let mut stream = TcpStream::connect(self.address).await?;
            stream.write_all(&[&length.to_be_bytes()[..], &message].concat()).await?;
            let mut bytes = vec![0; usize::from(stream.read_u16().await?)];
            stream.read_exact(&mut bytes).await?;
            parse_response(bytes, id).ok_or_else(|| io::Error::other("invalid response over TCP"))
        });
        self.verify_response(
            exchanged.await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())),
            &transaction,
        )
    }

    fn sign_request(
        &self,
        build_request: impl Fn(u16) -> Result<UnsignedRequest, PushError>,
    ) -> Result<(Vec<u8>, ClientTransaction<&Key>, u16), ExchangeError> {
        static NEXT: AtomicU16 = AtomicU16::new(0);
        let id = NEXT.fetch_add(1, Ordering::Relaxed);
        let mut message = build_request(id).map_err(|_| ExchangeError::TooLong)?;
        let transaction = ClientTransaction::request(&self.key, &mut message, Time48::now())
            .map_err(|_| ExchangeError::TooLong)?;
        Ok((message.finish(), transaction, id))
    }

    fn verify_response(
        &self,
        response: io::Result<Response>,
        transaction: &ClientTransaction<&Key>,
    ) -> Result<io::Result<Response>, ExchangeError> {
        let mut response = match response {
            Ok(response) => response,
            Err(error) => return Ok(Err(error)),
        };
        let (server, key) = (self.address, self.key.name().to_string());
        let (code, now) = (response.header().rcode().to_string(), Time48::now());
        // Read before the signature is verified, and used only for the error message: BIND signs its BADTIME
        // responses in a non-standard way.
        let their_clock = read_server_time(&response);
        Err(match transaction.answer(&mut response, now) {
            Ok(()) => return Ok(Ok(response)),
            Err(error)
                if let Some(theirs) = their_clock
                    && (theirs.is_bad_time || matches!(error, ValidationError::BadTime)) =>
            {
                ExchangeError::ClockSkew { server, seconds: unix_seconds(now).abs_diff(theirs.seconds) }
            }
            Err(ValidationError::ServerBadKey) => ExchangeError::UnknownKey { server, key },
            Err(ValidationError::ServerBadSig) => ExchangeError::SecretMismatch { server, key },
            Err(other) => ExchangeError::NotSigned { server, code, why: other.to_string() },
        })
    }
}

/// Parses `bytes` if they are the response to the request with this ID.
fn parse_response(bytes: Vec<u8>, id: u16) -> Option<Response> {
    let response = Response::from_octets(bytes).ok()?;
    (response.header().qr() && response.header().id() == id).then_some(response)
}

/// The server's time, according to its response.
struct ServerTime {
    seconds: u64,
    /// Whether the server rejected the request with BADTIME.
    is_bad_time: bool,
}

fn read_server_time(response: &Response) -> Option<ServerTime> {
    let mut records = response.additional().ok()?.flatten();
    let last = records.find(|record| record.rtype() == Rtype::TSIG)?;
    let record = last.to_record::<domain::rdata::Tsig<_, _>>().ok()??;
    let tsig = record.data();
    Some(match (tsig.error(), tsig.other_time()) {
        (TsigRcode::BADTIME, Some(time)) => ServerTime { seconds: unix_seconds(time), is_bad_time: true },
        _ => ServerTime { seconds: unix_seconds(tsig.time_signed()), is_bad_time: false },
    })
}

fn unix_seconds(time: Time48) -> u64 {
    time.into_octets().into_iter().fold(0, |seconds, byte| seconds << 8 | u64::from(byte))
}
