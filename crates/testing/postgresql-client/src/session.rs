//! A session with the simple query protocol, without authentication.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use bytes::BytesMut;
use fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::backend::{ErrorResponseBody, Message};
use postgres_protocol::message::frontend;

use crate::Timeouts;

/// The SQLSTATE with which a server rejects an unknown role.
const INVALID_AUTHORIZATION: &str = "28000";

/// After an error, the session must be dropped.
#[derive(Debug)]
pub(crate) struct Session {
    stream: TcpStream,
    received: BytesMut,
}

impl Session {
    /// Connects to the database `postgres`. An unknown role is [`ErrorKind::PermissionDenied`].
    pub(crate) fn open(address: SocketAddr, user: &str, timeouts: Timeouts) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, timeouts.connect)?;
        stream.set_read_timeout(Some(timeouts.response))?;
        let mut session = Self { stream, received: BytesMut::new() };
        let mut request = BytesMut::new();
        frontend::startup_message([("user", user), ("database", "postgres")], &mut request)?;
        session.exchange_messages(&request)?;
        Ok(session)
    }

    /// Returns the first column of each row, once the server has reported the end of the transaction.
    pub(crate) fn run_query(&mut self, sql: &str) -> io::Result<Vec<String>> {
        let mut request = BytesMut::new();
        frontend::query(sql, &mut request)?;
        self.exchange_messages(&request)
    }

    fn exchange_messages(&mut self, request: &[u8]) -> io::Result<Vec<String>> {
        self.stream.write_all(request)?;
        let mut rows = Vec::new();
        loop {
            match self.receive_message()? {
                Message::DataRow(row) => {
                    let value = row.ranges().next()?.flatten().and_then(|range| row.buffer().get(range));
                    rows.push(String::from_utf8_lossy(value.unwrap_or_default()).into_owned());
                }
                Message::ErrorResponse(body) => return Err(parse_error(&body)?),
                Message::ReadyForQuery(_) => return Ok(rows),
                _ => {}
            }
        }
    }

    fn receive_message(&mut self) -> io::Result<Message> {
        let mut chunk = [0; 8192];
        loop {
            if let Some(message) = Message::parse(&mut self.received)? {
                return Ok(message);
            }
            match self.stream.read(&mut chunk)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                length => self.received.extend_from_slice(&chunk[..length]),
            }
        }
    }
}

fn parse_error(body: &ErrorResponseBody) -> io::Result<io::Error> {
    let field = |kind: u8| -> io::Result<String> {
        let found = body.fields().find(|field| Ok(field.type_() == kind))?;
        Ok(found.map(|field| String::from_utf8_lossy(field.value_bytes()).into_owned()).unwrap_or_default())
    };
    let kind =
        if field(b'C')? == INVALID_AUTHORIZATION { ErrorKind::PermissionDenied } else { ErrorKind::Other };
    Ok(io::Error::new(kind, field(b'M')?))
}
