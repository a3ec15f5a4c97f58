//! Write outages of a PostgreSQL database: the built-in type beside Patroni with etcd.
//!
//! Both run a primary and a synchronous replica on `n1` and `n2`, with a tiebreaker on `n3`. A client on `n4` commits
//! 20 rows a second. An outage is the longest time between two acknowledgements, so it includes the 50 ms between rows.
//! A lost node is the Raft leader in some rounds only. The last rounds add the load of pgbench.

mod built_in;
mod by_hand;
mod libpq;
mod patroni;
pub(crate) mod throughput;
mod writer;

use super::pacemaker::peer::until;
use crate::cluster::BenchSettings;
use crate::problem::BenchError;
use crate::report::{Figure, Target, in_ms};
use crate::sample::Sample;
use built_in::BuiltIn;
use lab::{Host, Lab, Network};
use libpq::Libpq;
use patroni::Patroni;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};
use writer::Writer;

pub(crate) use patroni::missing;

/// The index of the client's host.
const CLIENT_HOST: usize = 3;
/// A round with Patroni takes about two minutes.
const PATRONI_ROUNDS_MAX: usize = 3;
const LOADED_ROUNDS_MAX: usize = 3;
/// How long pgbench runs before each fault.
const LOAD_PERIOD: Duration = Duration::from_secs(8);
/// How long the client writes before a fault, and after writes have resumed.
const STEADY_PERIOD: Duration = Duration::from_secs(2);

/// A cluster manager with its database. Nodes are identified by their index, 0 or 1.
trait Manager {
    fn lab(&self) -> &Lab;

    /// The addresses that a client tries.
    fn client_addresses(&self) -> Vec<Ipv4Addr>;

    /// Requests a planned switchover.
    fn switch_over(&self, from: usize, to: usize) -> Result<(), BenchError>;

    /// Starts the manager's daemons on a node that has booted.
    fn start_daemons(&self, node: usize) -> Result<(), BenchError>;

    /// Whether the manager reports a primary and a synchronous replica. The inner `Err` is the current state.
    fn check_protected(&self) -> Result<Result<(), String>, BenchError>;

    fn host(&self, index: usize) -> &Host {
        &self.lab().hosts()[index]
    }
}

/// The results of all rounds with one manager.
#[derive(Default)]
struct Results {
    primary_lost: Vec<Duration>,
    switchover: Vec<Duration>,
    replica_lost: Vec<Duration>,
    /// From the boot of the former primary until it is a synchronous replica, if it became one.
    rejoin: Vec<Duration>,
    /// The switchovers again, as a client sees them that connects with libpq for each row.
    switchover_with_libpq: Vec<Duration>,
    primary_lost_under_load: Vec<Duration>,
    switchover_under_load: Vec<Duration>,
    lost_rows: usize,
}

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let default = run_rounds(&BuiltIn::form(&place.binary, "default").await?, place.rounds, true)?;
    let fast = run_rounds(&BuiltIn::form(&place.binary, "fast").await?, place.rounds, false)?;
    let patroni = match place.only.is_empty() {
        true => Some(run_rounds(&Patroni::form()?, place.rounds.min(PATRONI_ROUNDS_MAX), true)?),
        false => None,
    };
    let patroni = patroni.as_ref();
    let peer = |all: &[Duration]| in_ms(Sample::from(all.to_vec()).median());
    let switchover_target = patroni.map_or(Target::None, |patroni| Target::AtMost(peer(&patroni.switchover)));
    let row = |name, own: &Results, of: fn(&Results) -> &[Duration], target| {
        let theirs =
            patroni.map(of).map(|all| format!("; Patroni {:.0} ms, {}", peer(all), describe_range(all)));
        let note = describe_range(of(own)) + &theirs.unwrap_or_default();
        Figure::time(name, Sample::from(of(own).to_vec()).median()).against(target).note(note)
    };
    let mut figures = vec![
        row("primary's node lost", &default, |all| &all.primary_lost, Target::AtMost(3_000.0)),
        row("primary's node lost, fast", &fast, |all| &all.primary_lost, Target::AtMost(1_000.0)),
        row("planned switchover", &default, |all| &all.switchover, switchover_target),
        row("planned switchover, libpq", &default, |all| &all.switchover_with_libpq, Target::AtMost(600.0)),
        row("primary's node lost, under load", &default, |all| &all.primary_lost_under_load, Target::None),
        row("planned switchover, under load", &default, |all| &all.switchover_under_load, Target::None),
        row("synchronous replica lost", &default, |all| &all.replica_lost, Target::AtMost(3_000.0)),
        row("from its boot until it is in sync", &default, |all| &all.rejoin, Target::None),
    ];
    figures.extend(safety_figures(&default, &fast, patroni));
    Ok(figures)
}

fn safety_figures(default: &Results, fast: &Results, patroni: Option<&Results>) -> [Figure; 2] {
    let percent = |count: usize, total: usize| count as f64 * 100.0 / total.max(1) as f64;
    let (rejoins, losses) =
        (default.rejoin.len() + fast.rejoin.len(), default.primary_lost.len() + fast.primary_lost.len());
    let their_rejoins =
        patroni.map(|it| format!("; Patroni {} of {}", it.rejoin.len(), it.primary_lost.len()));
    [
        Figure::number("old primary rejoins by itself", percent(rejoins, losses), "%")
            .against(Target::AtLeast(100.0))
            .note(format!("{rejoins} of {losses}{}", their_rejoins.unwrap_or_default())),
        Figure::number("acknowledged rows lost", (default.lost_rows + fast.lost_rows) as f64, "rows")
            .against(Target::AtMost(0.0))
            .note(patroni.map(|it| format!("Patroni {}", it.lost_rows)).unwrap_or_default()),
    ]
}

fn describe_range(all: &[Duration]) -> String {
    let all = Sample::from(all.to_vec());
    format!("{:.0} to {:.0}, {} times", in_ms(all.minimum()), in_ms(all.maximum()), all.count())
}

fn run_rounds(manager: &impl Manager, rounds: usize, has_load: bool) -> Result<Results, BenchError> {
    let writer = Writer::start(manager.host(CLIENT_HOST), &manager.client_addresses())?;
    let (database, mut results) = (Database { manager, writer }, Results::default());
    let libpq = Libpq::new(manager.host(CLIENT_HOST), &manager.client_addresses());
    database.wait_until_protected()?;
    for _ in 0..rounds {
        let (outage, with_libpq) = libpq.observe_outage(|| database.measure_switchover())?;
        results.switchover.push(outage);
        results.switchover_with_libpq.push(with_libpq);
        let replica = 1 - database.writer.wait_for_write(Instant::now())?;
        results.replica_lost.push(database.measure_power_loss(replica)?);
        database.measure_rejoin(replica)?;
        results.primary_lost.push(database.measure_power_loss(1 - replica)?);
        match database.measure_rejoin(1 - replica) {
            Ok(time) => results.rejoin.push(time),
            // That is a result, but no further round is possible.
            Err(BenchError::Timeout { .. }) => break,
            Err(error) => return Err(error),
        }
    }
    if has_load && results.rejoin.len() == rounds {
        libpq.start_load()?;
        for _ in 0..rounds.min(LOADED_ROUNDS_MAX) {
            std::thread::sleep(LOAD_PERIOD);
            results.switchover_under_load.push(database.measure_switchover()?);
            std::thread::sleep(LOAD_PERIOD);
            let primary = database.writer.wait_for_write(Instant::now())?;
            results.primary_lost_under_load.push(database.measure_power_loss(primary)?);
            database.measure_rejoin(primary)?;
        }
    }
    let primary = database.writer.wait_for_write(Instant::now())?;
    results.lost_rows = database.count_missing_rows(primary)?;
    Ok(results)
}

/// A database with its client.
struct Database<'a, M> {
    manager: &'a M,
    writer: Writer,
}

impl<M: Manager> Database<'_, M> {
    /// Includes any stall while the former primary becomes the synchronous replica.
    fn measure_switchover(&self) -> Result<Duration, BenchError> {
        std::thread::sleep(STEADY_PERIOD);
        let start = Instant::now();
        let primary = self.writer.wait_for_write(start)?;
        self.manager.switch_over(primary, 1 - primary)?;
        until("the new primary", || {
            let has_moved = self.writer.wait_for_write(Instant::now())? != primary;
            Ok(if has_moved { Ok(()) } else { Err("the former primary acknowledges writes".to_owned()) })
        })?;
        self.wait_until_protected()?;
        Ok(self.writer.longest_outage(start))
    }

    fn measure_power_loss(&self, node: usize) -> Result<Duration, BenchError> {
        std::thread::sleep(STEADY_PERIOD);
        let (start, host) = (Instant::now(), self.manager.host(node));
        // A host that is killed closes its connections, which a host that loses power cannot do.
        self.manager.lab().isolate(host)?;
        host.kill()?;
        self.writer.wait_for_write(Instant::now())?;
        std::thread::sleep(STEADY_PERIOD);
        Ok(self.writer.longest_outage(start))
    }

    fn measure_rejoin(&self, node: usize) -> Result<Duration, BenchError> {
        self.manager.lab().heal()?;
        self.manager.host(node).start()?;
        let start = Instant::now();
        self.manager.start_daemons(node)?;
        self.wait_until_protected()?;
        Ok(start.elapsed())
    }

    /// The manager's report may be out of date, so the replica must also have a new row.
    fn wait_until_protected(&self) -> Result<(), BenchError> {
        until("a synchronous replica", || {
            let replica = 1 - self.writer.wait_for_write(Instant::now())?;
            let latest = self.writer.acknowledged_rows().pop().unwrap_or_default();
            let state = self.manager.check_protected()?;
            Ok(state.and_then(|()| match self.read_rows(replica) {
                Ok(rows) if rows.contains(&latest) => Ok(()),
                Ok(_) => Err("the replica lacks the latest row".to_owned()),
                Err(error) => Err(error.to_string()),
            }))
        })
    }

    fn count_missing_rows(&self, node: usize) -> Result<usize, BenchError> {
        let acknowledged = self.writer.acknowledged_rows();
        let stored = self.read_rows(node)?;
        Ok(acknowledged.iter().filter(|id| !stored.contains(id)).count())
    }

    fn read_rows(&self, node: usize) -> Result<std::collections::BTreeSet<u64>, BenchError> {
        writer::read_rows(self.manager.host(CLIENT_HOST), self.manager.host(node).ipv4(Network::First))
    }
}
