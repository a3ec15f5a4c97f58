//! Simple queries to the local server, over its private Unix socket with peer authentication.

use bytes::BytesMut;
use fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::backend::{DataRowBody, ErrorResponseBody, Message};
use postgres_protocol::message::frontend;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::path::Path;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// The limit for one message. The largest expected one is a row with a connection string.
const MESSAGE_MAX_BYTES: usize = 1 << 20;

/// Session settings that override whatever the database and the role define. Commits do not wait for replicas, because
/// this session must repair replication, and statements are not logged, because one contains a password verifier.
const SESSION_SETTINGS: [(&str, &str); 15] = [
    ("application_name", "steadfast"),
    ("client_encoding", "UTF8"),
    ("default_transaction_isolation", "read committed"),
    ("default_transaction_read_only", "off"),
    ("idle_session_timeout", "0"),
    ("lock_timeout", "0"),
    ("log_min_duration_sample", "-1"),
    ("log_min_duration_statement", "-1"),
    ("log_min_error_statement", "panic"),
    ("log_statement", "none"),
    ("log_transaction_sample_rate", "0"),
    ("pg_stat_statements.track_utility", "off"),
    ("search_path", "pg_catalog"),
    ("statement_timeout", "0"),
    ("synchronous_commit", "local"),
];

/// The first version with the setting `transaction_timeout`. Earlier ones refuse a connection that sets it.
pub(super) const TRANSACTION_TIMEOUT_VERSION_MIN: u32 = 17;

/// A failed connection or query.
#[derive(Debug, thiserror::Error)]
pub(super) enum QueryError {
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The server's error, with its SQLSTATE.
    #[error("{message}")]
    Server { code: String, message: String, origin: Origin },
}

/// The part of the server that has raised an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The checks of a new session. The SQLSTATE of a missing privilege is also that of an unreadable file.
    Admission,
    /// A function, such as that of a login trigger.
    Function,
    Other,
}

impl QueryError {
    /// Whether the server is starting, stopping or recovering from a crash.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Io(_) => true,
            Self::Server { code, .. } => code.starts_with("57P"),
        }
    }

    /// Whether the server works, but does not admit this role: its authentication, privileges or a login trigger fail.
    pub(super) fn is_denial(&self) -> bool {
        let Self::Server { code, origin, .. } = self else { return false };
        let is_refused_session = *origin == Origin::Admission && matches!(code.as_str(), "42501" | "55000");
        code.starts_with("28") || is_refused_session || *origin == Origin::Function
    }

    /// Whether a timeout has ended the wait for a lock.
    pub(super) fn is_lock_timeout(&self) -> bool {
        matches!(self, Self::Server { code, .. } if code == "55P03" || code == "57014")
    }

    /// Whether the server lacks a resource, such as a free connection, or has lost a conflict.
    pub(super) fn is_overload(&self) -> bool {
        matches!(self, Self::Server { code, .. } if code.starts_with("53") || code.starts_with("40"))
    }
}

/// A row of a result. NULL is an empty string.
#[derive(Debug, Clone, Default)]
pub(super) struct Row(Vec<String>);

impl Row {
    pub(super) fn text_at(&self, column: usize) -> &str {
        self.0.get(column).map_or("", String::as_str)
    }

    pub(super) fn number_at(&self, column: usize) -> Option<u64> {
        self.text_at(column).parse().ok()
    }

    pub(super) fn is_true(&self, column: usize) -> bool {
        self.text_at(column) == "t"
    }
}

/// A session. If a query fails or is cancelled, the session must be dropped.
pub(super) struct Connection {
    socket: UnixStream,
    buffer: BytesMut,
    /// The major version of the server.
    major: u32,
    /// The commands that execute the prepared statements, by the text of their query.
    prepared: BTreeMap<String, String>,
}

impl Connection {
    /// Connects to the database `postgres`, or for replication commands.
    pub(super) async fn open(socket: &Path, user: &str, is_replication: bool) -> Result<Self, QueryError> {
        let mode = if is_replication { ("replication", "true") } else { ("database", "postgres") };
        let parameters = [&[("user", user), mode][..], &SESSION_SETTINGS].concat();
        let mut connection = Self::log_in(UnixStream::connect(socket).await?, &parameters).await?;
        if !is_replication && connection.major >= TRANSACTION_TIMEOUT_VERSION_MIN {
            connection.run_query("SET transaction_timeout = 0").await?;
        }
        Ok(connection)
    }

    /// Begins a session with these startup parameters.
    pub(super) async fn log_in(socket: UnixStream, parameters: &[(&str, &str)]) -> Result<Self, QueryError> {
        let mut connection = Self { socket, buffer: BytesMut::new(), major: 0, prepared: BTreeMap::new() };
        let mut request = BytesMut::new();
        frontend::startup_message(parameters.iter().copied(), &mut request)?;
        connection.exchange_messages(&request).await?;
        Ok(connection)
    }

    /// Runs one or more statements, and returns all their rows.
    pub(super) async fn run_query(&mut self, sql: &str) -> Result<Vec<Row>, QueryError> {
        let mut request = BytesMut::new();
        frontend::query(sql, &mut request)?;
        self.exchange_messages(&request).await
    }

    /// Like [`Self::run_query`], but the server plans the statements only once in this session. They must be `SELECT`
    /// statements, separated by `; `.
    pub(super) async fn run_prepared(&mut self, sql: &str) -> Result<Vec<Row>, QueryError> {
        if let Some(execute) = self.prepared.get(sql).cloned() {
            return self.run_query(&execute).await;
        }
        let (mut prepare, mut execute) = (String::new(), String::new());
        for (index, statement) in sql.split("; ").enumerate() {
            let name = format!("steadfast_{}_{index}", self.prepared.len());
            let _ = write!(prepare, "PREPARE {name} AS {statement};");
            let _ = write!(execute, "EXECUTE {name};");
        }
        prepare.push_str(&execute);
        self.prepared.insert(sql.to_owned(), execute);
        self.run_query(&prepare).await
    }

    /// In a replication session: makes an inactive physical slot release its `xmin`, and keep its WAL. No function does
    /// that, so this sends the feedback of a standby that has no snapshot. `position` is the end of the server's WAL.
    pub(super) async fn clear_slot_xmin(mut self, slot: &str, position: &str) -> io::Result<()> {
        // The tag, the time, and the two transaction IDs with their epochs.
        let feedback = [&b"h"[..], &[0; 24]].concat();
        let mut request = BytesMut::new();
        frontend::query(&format!("START_REPLICATION SLOT {slot} PHYSICAL {position}"), &mut request)?;
        frontend::CopyData::new(&feedback[..])?.write(&mut request);
        frontend::terminate(&mut request);
        self.socket.write_all(&request).await?;
        tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await.map(drop)
    }

    async fn exchange_messages(&mut self, request: &[u8]) -> Result<Vec<Row>, QueryError> {
        self.socket.write_all(request).await?;
        let mut rows = Vec::new();
        loop {
            match self.next_message().await? {
                Message::DataRow(body) => rows.push(parse_row(&body)?),
                Message::ErrorResponse(body) => return Err(parse_error(&body)?),
                Message::ParameterStatus(body) if body.name()? == "server_version" => {
                    let major = body.value()?.split(|c: char| !c.is_ascii_digit()).next();
                    self.major = major.and_then(|digits| digits.parse().ok()).unwrap_or(0);
                }
                Message::AuthenticationCleartextPassword
                | Message::AuthenticationMd5Password(_)
                | Message::AuthenticationSasl(_) => {
                    let message = "the server asks for a password".to_owned();
                    return Err(QueryError::Server {
                        code: "28000".to_owned(),
                        message,
                        origin: Origin::Admission,
                    });
                }
                Message::ReadyForQuery(_) => return Ok(rows),
                _ => {}
            }
        }
    }

    async fn next_message(&mut self) -> io::Result<Message> {
        loop {
            let length =
                self.buffer.get(1..5).and_then(|bytes| bytes.try_into().ok()).map(u32::from_be_bytes);
            if length.is_some_and(|length| length as usize > MESSAGE_MAX_BYTES) {
                return Err(io::Error::other("the server sent an oversized message"));
            }
            if let Some(message) = Message::parse(&mut self.buffer)? {
                return Ok(message);
            }
            self.buffer.reserve(4096);
            if self.socket.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::Error::other("the server closed the connection"));
            }
        }
    }
}

impl Drop for Connection {
    /// Without a Terminate message, the server would log a lost connection.
    fn drop(&mut self) {
        let mut request = BytesMut::new();
        frontend::terminate(&mut request);
        drop(self.socket.try_write(&request));
    }
}

fn parse_row(body: &DataRowBody) -> io::Result<Row> {
    let text = |range: Option<std::ops::Range<usize>>| {
        Ok(String::from_utf8_lossy(range.and_then(|range| body.buffer().get(range)).unwrap_or_default())
            .into_owned())
    };
    body.ranges().map(text).collect().map(Row)
}

fn parse_error(body: &ErrorResponseBody) -> io::Result<QueryError> {
    let field = |kind: u8| -> io::Result<String> {
        let found = body.fields().find(|field| Ok(field.type_() == kind))?;
        Ok(found.map(|field| String::from_utf8_lossy(field.value_bytes()).into_owned()).unwrap_or_default())
    };
    // The routine in the server's source, and the call stack of functions.
    let origin = match (field(b'R')?.as_str(), field(b'W')?.is_empty()) {
        ("CheckMyDatabase" | "InitPostgres", _) => Origin::Admission,
        (_, false) => Origin::Function,
        (_, true) => Origin::Other,
    };
    Ok(QueryError::Server { code: field(b'C')?, message: field(b'M')?, origin })
}
