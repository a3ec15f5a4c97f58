//! Tests with new connections that every database accepts clients (rule 10). It runs beside the supervision loop.
//!
//! One connection is open at a time, and it has no timeout: a backend that waits for a lock would outlast its client, and
//! many of them would take all connections.

use super::connection::{Connection, QueryError, Row};
use super::host::Host;
use super::names::REPLICATION_ROLE;
use super::operation::OperationResult;
use super::server::Server;
use nonpoison::Mutex;
use replica_supervision::Probe;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// The databases without a good result that are probed in one round, in addition to one in rotation.
const DOUBTFUL_PER_ROUND_MAX: usize = 25;
/// How long a connection may take before it counts as blocked.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval for a database that denies access. The server logs each denial.
const DENIAL_RETRY_DELAY: Duration = Duration::from_secs(300);

/// The latest result for one database.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Verdict {
    /// It has not been probed, or the server was overloaded or restarting.
    Unknown,
    Passed,
    Denied,
    /// A timeout of the server has ended the connection while it waited for a lock.
    Locked,
    /// It has failed once. It may have been dropped, unless it `is_listed` again since.
    Suspect {
        is_listed: bool,
    },
    Failed(String),
}

impl Verdict {
    fn with_result(&self, result: Result<(), QueryError>) -> Self {
        match (result, self) {
            (Ok(()), _) => Self::Passed,
            (Err(error), _) if error.is_lock_timeout() => Self::Locked,
            (Err(error), Self::Passed) if error.is_transient() || error.is_overload() => Self::Passed,
            (Err(error), _) if error.is_transient() || error.is_overload() => Self::Unknown,
            (Err(error), _) if error.is_denial() => Self::Denied,
            (Err(error), Self::Suspect { is_listed: true } | Self::Failed(_)) => {
                Self::Failed(error.to_string())
            }
            (Err(_), _) => Self::Suspect { is_listed: false },
        }
    }
}

#[derive(Debug)]
struct Database {
    /// The replication role if that may connect, and otherwise the superuser, under the administrator's access rules.
    role: String,
    verdict: Verdict,
    probed_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct State {
    /// The installation and the socket; `None` until the databases of the running server have been listed.
    target: Option<(Host, PathBuf)>,
    databases: BTreeMap<String, Database>,
    /// The database to which a connection is open, and since when.
    pending: Option<(String, Instant)>,
    is_primary_failing: bool,
}

impl State {
    fn set_databases<'a>(&mut self, listed: impl Iterator<Item = (&'a str, &'a str)>) {
        let mut known = std::mem::take(&mut self.databases);
        for (name, role) in listed {
            let new = Database { role: role.to_owned(), verdict: Verdict::Unknown, probed_at: None };
            let mut database = known.remove(name).filter(|known| known.role == role).unwrap_or(new);
            if let Verdict::Suspect { is_listed } = &mut database.verdict {
                *is_listed = true;
            }
            self.databases.insert(name.to_owned(), database);
        }
    }

    /// The names and roles for the next round.
    fn select_round(&self) -> Vec<(String, String)> {
        let mut all: Vec<(&String, &Database)> = self.databases.iter().collect();
        all.sort_by_key(|(_, database)| database.probed_at);
        all.retain(|(_, it)| {
            it.verdict != Verdict::Denied || it.probed_at.is_none_or(|at| at.elapsed() >= DENIAL_RETRY_DELAY)
        });
        let (passed, doubtful): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|(_, it)| it.verdict == Verdict::Passed);
        let selected = doubtful.into_iter().take(DOUBTFUL_PER_ROUND_MAX).chain(passed.into_iter().take(1));
        selected.map(|(name, database)| (name.clone(), database.role.clone())).collect()
    }

    fn summarize_results(&self) -> Probe {
        let is_late = |(_, since): &&(String, Instant)| since.elapsed() >= CONNECTION_TIMEOUT;
        if let Some((name, _)) = self.pending.as_ref().filter(is_late) {
            return describe_blockage(name);
        }
        let failure = self.databases.iter().find_map(|(name, database)| match &database.verdict {
            Verdict::Failed(error) => Some(format!("database {name} accepts no connections: {error}")),
            _ => None,
        });
        let verdicts = || self.databases.values().map(|database| &database.verdict);
        let has_passed = verdicts().any(|it| *it == Verdict::Passed)
            && verdicts().all(|it| matches!(it, Verdict::Passed | Verdict::Denied));
        let locked = self.databases.iter().find(|(_, database)| database.verdict == Verdict::Locked);
        match (failure, locked) {
            (Some(cause), _) => Probe::Failed(cause),
            (None, Some((name, _))) => describe_blockage(name),
            (None, None) if has_passed => Probe::Passed,
            (None, None) => Probe::Pending,
        }
    }

    /// When the primary begins to fail, the cause may have been replicated since a database last passed here.
    fn watch_primary(&mut self, is_failing: bool) {
        if !std::mem::replace(&mut self.is_primary_failing, is_failing) && is_failing {
            let passed = self.databases.values_mut().filter(|database| database.verdict == Verdict::Passed);
            passed.for_each(|database| database.verdict = Verdict::Unknown);
        }
    }
}

fn describe_blockage(database: &str) -> Probe {
    Probe::Blocked(format!(
        "a new connection to database {database} does not complete; look for a lock in `pg_stat_activity`"
    ))
}

/// The probe of one instance.
#[derive(Debug, Default)]
pub(super) struct ServiceProbe(Mutex<State>);

impl ServiceProbe {
    pub(super) fn forget_results(&self) {
        *self.0.lock() = State::default();
    }

    /// On a standby.
    pub(super) fn watch_primary(&self, is_failing: bool) {
        self.0.lock().watch_primary(is_failing);
    }

    pub(super) fn current_result(&self) -> Probe {
        self.0.lock().summarize_results()
    }

    /// Lists the databases that allow connections. The catalog does not record the encoding of a name, so one that is not
    /// ASCII is listed only if it is valid UTF-8.
    pub(super) async fn list_databases(&self, server: &mut Server) -> OperationResult<()> {
        let sql = format!(
            "SELECT datname, coalesce((SELECT rolname FROM pg_roles AS role WHERE rolname = '{REPLICATION_ROLE}' \
             AND rolcanlogin AND has_database_privilege(role.oid, db.oid, 'CONNECT')), session_user) FROM pg_database AS db \
             WHERE datallowconn AND datconnlimit NOT IN (-2, 0) AND (getdatabaseencoding() = 'UTF8' OR datname ~ '^[ -~]*$')"
        );
        let rows = server.poll_rows(&sql).await?;
        let is_valid = |row: &&Row| !row.text_at(0).contains(char::REPLACEMENT_CHARACTER);
        let mut state = self.0.lock();
        state.target = Some((server.host.clone(), server.socket_path()));
        state.set_databases(rows.iter().filter(is_valid).map(|row| (row.text_at(0), row.text_at(1))));
        Ok(())
    }

    pub(super) async fn probe_databases(&self) -> std::convert::Infallible {
        loop {
            sleep(ROUND_INTERVAL).await;
            let round = self.0.lock().select_round();
            for (name, role) in round {
                let Some((host, socket)) = self.0.lock().target.clone() else { break };
                self.0.lock().pending = Some((name.clone(), Instant::now()));
                let result = connect_to_database(&host, socket, &name, &role).await;
                let mut state = self.0.lock();
                // Without it, the server has been restarted meanwhile.
                let is_current = state.pending.take().is_some();
                if let Some(database) = state.databases.get_mut(&name).filter(|_| is_current) {
                    database.verdict = database.verdict.with_result(result);
                    database.probed_at = Some(Instant::now());
                }
            }
        }
    }
}

/// Connects as the server's user, whom the default access rules admit.
async fn connect_to_database(host: &Host, socket: PathBuf, name: &str, role: &str) -> Result<(), QueryError> {
    let connected = host.with_data_dir(|_| std::os::unix::net::UnixStream::connect(socket)).await;
    let stream = connected.map_err(|error| std::io::Error::other(error.text))?;
    stream.set_nonblocking(true)?;
    let parameters = [
        ("user", role),
        ("database", name),
        ("application_name", "steadfast_probe"),
        // A standby has no serializable transactions, and the commit of a login trigger must not wait for replicas.
        ("default_transaction_isolation", "read committed"),
        ("statement_timeout", "0"),
        ("synchronous_commit", "local"),
    ];
    let mut session = Connection::log_in(tokio::net::UnixStream::from_std(stream)?, &parameters).await?;
    session.run_query("SELECT 1").await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::super::connection::Origin;
    use super::*;

    fn record(state: &mut State, name: &str, code: &str) -> Probe {
        let (code, origin) = match code.split_once(' ') {
            Some((code, "admission")) => (code, Origin::Admission),
            Some((code, _)) => (code, Origin::Function),
            None => (code, Origin::Other),
        };
        let error = QueryError::Server { code: code.to_owned(), message: "no locale".to_owned(), origin };
        let database = state.databases.get_mut(name).unwrap();
        database.verdict = database.verdict.with_result(if code.is_empty() { Ok(()) } else { Err(error) });
        database.probed_at = Some(Instant::now());
        state.summarize_results()
    }

    fn list(state: &mut State, names: &[&str]) {
        state.set_databases(names.iter().map(|name| (*name, "role")));
    }

    #[test]
    fn database_fails_only_twice_in_a_row_while_it_exists() {
        let mut state = State::default();
        assert_eq!(state.summarize_results(), Probe::Pending);
        list(&mut state, &["postgres", "shop"]);
        assert_eq!(record(&mut state, "postgres", ""), Probe::Pending);
        assert_eq!([(); 2].map(|()| record(&mut state, "shop", "22023")), [Probe::Pending, Probe::Pending]);
        list(&mut state, &["postgres", "shop"]);
        let failed = Probe::Failed("database shop accepts no connections: no locale".to_owned());
        assert_eq!(record(&mut state, "shop", "22023"), failed);
        list(&mut state, &["postgres"]);
        assert_eq!(state.summarize_results(), Probe::Passed);
    }

    #[test]
    fn overload_and_denied_access_are_no_failure() {
        let mut state = State::default();
        for code in ["", "53300", "53300", "57P03", "40001", "28000", "42501 admission", "23502 trigger"] {
            list(&mut state, &["postgres", "shop"]);
            record(&mut state, "postgres", "");
            assert_eq!(record(&mut state, "shop", code), Probe::Passed, "{code}");
        }
        assert_eq!(state.select_round().len(), 1);
    }

    #[test]
    fn unreadable_file_is_a_failure_and_a_lock_timeout_is_not() {
        let mut state = State::default();
        let mut repeat = |code| {
            let results = [(); 2].map(|()| {
                list(&mut state, &["shop"]);
                record(&mut state, "shop", code)
            });
            results[1].clone()
        };
        assert!(matches!(repeat("42501"), Probe::Failed(_)));
        assert!(matches!(repeat("55P03"), Probe::Blocked(_)));
    }

    #[test]
    fn standby_passes_again_once_its_primary_fails() {
        let mut state = State::default();
        list(&mut state, &["shop"]);
        for expected in [Probe::Pending, Probe::Passed] {
            record(&mut state, "shop", "");
            state.watch_primary(true);
            assert_eq!(state.summarize_results(), expected);
        }
    }

    #[test]
    fn databases_that_have_passed_are_probed_in_rotation() {
        let mut state = State::default();
        list(&mut state, &["a", "b", "c"]);
        let mut probe_round = || {
            let names = Vec::from_iter(state.select_round().into_iter().map(|(name, _)| name));
            names.iter().for_each(|name| drop(record(&mut state, name, "")));
            names.concat()
        };
        assert_eq!([(); 5].map(|()| probe_round()), ["abc", "a", "b", "c", "a"]);
    }
}
