//! A PostgreSQL client that writes numbered rows, for the chaos test and the benchmarks.
//!
//! It behaves like an application: it uses an unprivileged role, keeps its session open, and reconnects after an error
//! or a timeout. The server must trust its host. The role and the table are created on first use.

mod session;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use session::Session;

const PORT: u16 = 5432;
const SUPERUSER: &str = "postgres";

/// Not a superuser: sessions that are abandoned while they wait for a replica must not take the reserved connections.
const ROLE: &str = "application";

/// One transaction. The timeline in `instance()` distinguishes the periods in which one server was the primary.
const CREATE_SCHEMA: &str = "CREATE ROLE application LOGIN; \
    CREATE TABLE records (id bigint PRIMARY KEY); GRANT SELECT, INSERT ON records TO application; \
    CREATE FUNCTION instance() RETURNS text SECURITY DEFINER LANGUAGE sql AS $$ \
    SELECT format('%s/%s-timeline-%s', rtrim(pg_read_file('/etc/hostname'), chr(10)), \
    to_char(pg_postmaster_start_time(), 'HH24:MI:SS.MS'), \
    ltrim(left(pg_walfile_name(pg_current_wal_lsn()), 8), '0')) $$";

/// The limits after which a client gives up a request.
#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    /// For the TCP handshake.
    pub connect: Duration,
    /// For each response of the server.
    pub response: Duration,
}

/// A client of the server at one address. It connects from the network namespace of the calling thread.
#[derive(Debug)]
pub struct Client {
    address: SocketAddr,
    timeouts: Timeouts,
    session: Option<Session>,
}

impl Client {
    /// Creates a client. It connects with its first request.
    pub fn new(address: Ipv4Addr, timeouts: Timeouts) -> Self {
        Self { address: (address, PORT).into(), timeouts, session: None }
    }

    /// Commits a row. Returns the primary that acknowledged it, as `HOST/ID`.
    ///
    /// # Errors
    /// If the server is a replica or did not acknowledge the row. The row may be stored nevertheless.
    pub fn insert_row(&mut self, id: u64) -> io::Result<String> {
        // A replica would log every rejected INSERT.
        if self.run_query("SELECT pg_is_in_recovery()")? != ["f"] {
            return Err(io::Error::other("the server is a replica"));
        }
        let mut rows = self.run_query(&format!("INSERT INTO records VALUES ({id}) RETURNING instance()"))?;
        rows.pop().ok_or_else(|| io::Error::other("the INSERT returned no row"))
    }

    /// Reads the ids of all rows, from a primary or a replica.
    pub fn read_rows(&mut self) -> io::Result<BTreeSet<u64>> {
        let rows = self.run_query("SELECT id FROM records")?;
        rows.iter().map(|id| id.parse().map_err(io::Error::other)).collect()
    }

    /// Opens a session as `user`, and closes it.
    ///
    /// # Errors
    /// [`ErrorKind::PermissionDenied`] if the access rules reject the user, or if it does not exist.
    pub fn log_in(&self, user: &str) -> io::Result<()> {
        Session::open(self.address, user, self.timeouts).map(drop)
    }

    fn run_query(&mut self, sql: &str) -> io::Result<Vec<String>> {
        let mut session = self.session.take().map_or_else(|| self.open_session(), Ok)?;
        let rows = session.run_query(sql)?;
        self.session = Some(session);
        Ok(rows)
    }

    fn open_session(&self) -> io::Result<Session> {
        let open = |user| Session::open(self.address, user, self.timeouts);
        match open(ROLE) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                open(SUPERUSER)?.run_query(CREATE_SCHEMA)?;
                open(ROLE)
            }
            session => session,
        }
    }
}
