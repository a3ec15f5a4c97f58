//! PostgreSQL's own clients: psql, which connects for each row, and pgbench.

use super::patroni::find_bin_dir;
use crate::figures::pacemaker::peer::run;
use crate::problem::{BenchError, ErrorContext as _};
use lab::Host;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const RECONNECT_INTERVAL: Duration = Duration::from_millis(50);
/// The timeout of a connection and its statement, in seconds. Before version 17, libpq's own is at least two.
const ATTEMPT_TIMEOUT_SECS: &str = "1";
/// The options of pgbench. Four unthrottled sessions saturate two cores.
const SCALE: &str = "--scale=4";
const SESSIONS: &str = "--client=4";
const THROUGHPUT_TIME: &str = "--time=10";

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
    pub(super) fn start_load(&self) -> Result<(), BenchError> {
        self.create_tables()?;
        let script = format!("while :; do \"$0\" --no-vacuum {SESSIONS} --time=3600 \"$1\"; sleep 0.2; done");
        self.host
            .command("sh")
            .args(["-c", &script, &program_path("pgbench"), &self.connection])
            .start_daemon("pgbench")?;
        Ok(())
    }

    /// The transactions per second.
    pub(super) fn measure_throughput(&self) -> Result<f64, BenchError> {
        self.create_tables()?;
        run(self.host, &program_path("psql"), &[&self.connection, "-Xc", "CHECKPOINT"])?;
        let output =
            run(self.host, &program_path("pgbench"), &[SESSIONS, THROUGHPUT_TIME, &self.connection])?;
        let rate = output.split_once("tps = ").and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
        rate.ok_or_else(|| std::io::Error::other(output))
            .with_context(|| "parse the output of pgbench".to_owned())
    }
}
