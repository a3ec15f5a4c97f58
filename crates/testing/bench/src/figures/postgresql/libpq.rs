//! PostgreSQL's own clients: psql, which connects for each row, and pgbench.

use super::patroni::find_bin_dir;
use crate::figures::pacemaker::peer::{run, until};
use crate::problem::{BenchError, ErrorContext as _};
use lab::{Daemon, Host};
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const RECONNECT_INTERVAL: Duration = Duration::from_millis(50);
/// The timeout of a connection and its statement, in seconds. Before version 17, libpq's own is at least two.
const ATTEMPT_TIMEOUT_SECS: &str = "1";
/// The options of pgbench. Four unthrottled sessions saturate two cores.
const SCALE: &str = "--scale=4";
const SESSIONS: &str = "--client=4";

pub(super) struct Libpq<'a> {
    host: &'a Host,
    connection: String,
}

/// The path of a program. Debian's wrappers take longer to start than a connection does.
fn program_path(name: &str) -> String {
    find_bin_dir().unwrap_or_default().join(name).display().to_string()
}

impl<'a> Libpq<'a> {
    /// The clients on `host`. They use whichever of `addresses` has the primary.
    pub(super) fn new(host: &'a Host, addresses: &[Ipv4Addr]) -> Self {
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        let connection = format!(
            "host={} user=postgres target_session_attrs=read-write sslmode=disable connect_timeout=2 tcp_user_timeout=2000 \
             keepalives_idle=1 keepalives_interval=1",
            addresses.join(",")
        );
        Self { host, connection }
    }

    /// Runs `action` while psql writes. Returns its result, and the longest time between two commits.
    pub(super) fn observe_outage<T>(
        &self,
        action: impl FnOnce() -> Result<T, BenchError>,
    ) -> Result<(T, Duration), BenchError> {
        let (is_over, psql) = (AtomicBool::new(false), program_path("psql"));
        let write_until_over = || {
            let (mut last, mut longest) = (Instant::now(), Duration::ZERO);
            while !is_over.load(Ordering::Relaxed) {
                let sql = "INSERT INTO records VALUES ((random() * 1e15)::bigint + 1e15)";
                if run(self.host, "timeout", &[ATTEMPT_TIMEOUT_SECS, &psql, &self.connection, "-Xc", sql])
                    .is_ok()
                {
                    longest = longest.max(std::mem::replace(&mut last, Instant::now()).elapsed());
                }
                std::thread::sleep(RECONNECT_INTERVAL);
            }
            longest.max(last.elapsed())
        };
        std::thread::scope(|scope| {
            let writing = scope.spawn(write_until_over);
            let result = action();
            is_over.store(true, Ordering::Relaxed);
            Ok((result?, writing.join().unwrap_or(Duration::MAX)))
        })
    }

    fn create_tables(&self) -> Result<(), BenchError> {
        run(self.host, &program_path("pgbench"), &["--initialize", "--quiet", SCALE, &self.connection])
            .map(drop)
    }

    /// Runs pgbench until the host is destroyed. It starts again when it loses its connections.
    pub(super) fn start_load(&self) -> Result<Daemon, BenchError> {
        self.create_tables()?;
        let script = format!("while :; do \"$0\" --no-vacuum {SESSIONS} --time=3600 \"$1\"; sleep 0.2; done");
        let shell = self.host.command("sh").args(["-c", &script, &program_path("pgbench"), &self.connection]);
        Ok(shell.start_daemon("pgbench")?)
    }

    /// The number of transactions that pgbench has committed.
    pub(super) fn count_transactions(&self) -> Result<f64, BenchError> {
        let count = self.query("SELECT count(*) FROM pgbench_history")?;
        count.parse().map_err(std::io::Error::other).with_context(|| format!("parse the count {count:?}"))
    }

    /// libpq silently falls back to a connection without TLS, which would be measurably faster.
    pub(super) fn wait_for_encrypted_replica(&self) -> Result<(), BenchError> {
        until("a synchronous replica with TLS", || {
            let found =
                self.query("SELECT sync_state, ssl FROM pg_stat_replication JOIN pg_stat_ssl USING (pid)")?;
            Ok(if found == "sync|t" { Ok(()) } else { Err(found) })
        })
    }

    pub(super) fn query(&self, sql: &str) -> Result<String, BenchError> {
        Ok(run(self.host, &program_path("psql"), &[&self.connection, "-XAtc", sql])?.trim().to_owned())
    }
}
