//! The throughput of the built-in type, compared with the same replication without a cluster manager.
//!
//! The speed of a shared machine varies by far more than the difference, within seconds. Both databases therefore exist
//! at once, and their clients run in alternating time slices. The cluster cannot be paused without losing its leases, so
//! it also slows down the other database. The result is reduced by the share of the CPUs that it uses in those slices.

use super::built_in::BuiltIn;
use super::libpq::Libpq;
use super::patroni::find_bin_dir;
use super::{CLIENT_HOST, Manager as _, by_hand};
use crate::cluster::BenchSettings;
use crate::figures::failover::peers::usage::cpu_time;
use crate::figures::pacemaker::peer::until;
use crate::machine;
use crate::problem::BenchError;
use crate::report::{Figure, Target};
use crate::sample::median;
use lab::{Daemon, Lab, Network};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

const SLICE: Duration = Duration::from_millis(200);
/// The number of slices of each database in a round, before the measurement and during it.
const WARM_UP_SLICES: usize = 10;
const MEASURED_SLICES: usize = 100;

/// A database whose pgbench is frozen outside its slices.
struct Contender<'a> {
    lab: &'a Lab,
    libpq: Libpq<'a>,
    pgbench: Daemon,
}

/// The totals of one database's slices.
#[derive(Default)]
struct Slices {
    elapsed: Duration,
    /// The CPU time that the hosts of the other database have used meanwhile.
    other_cpu_time: Duration,
}

struct Round {
    /// The transactions per second of the built-in type, and by hand.
    rates: [f64; 2],
    /// The cores that all members of the cluster use together, beyond the background work of a database.
    cluster_cores: f64,
}

impl Round {
    fn uncorrected_percent(&self) -> f64 {
        100.0 * self.rates[0] / self.rates[1]
    }

    fn percent(&self) -> f64 {
        self.uncorrected_percent() * (1.0 - self.cluster_cores / machine::processors() as f64)
    }
}

/// Returns the reason why the benchmark cannot run on this machine, if any.
pub(crate) fn missing() -> Option<String> {
    find_bin_dir().is_none().then(|| "not installed: postgresql".to_owned())
}

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let mut rounds = Vec::new();
    for _ in 0..place.rounds {
        let cluster = BuiltIn::form(&place.binary, "default").await?;
        until("a synchronous replica", || cluster.check_protected())?;
        let lab = by_hand::start_replication()?;
        rounds.push(run_round(&[
            Contender::prepare(cluster.lab(), &cluster.client_addresses())?,
            Contender::prepare(&lab, &[lab.hosts()[0].ipv4(Network::First)])?,
        ])?);
    }
    let figure = |name, unit, of: fn(&Round) -> f64| {
        let all: Vec<f64> = rounds.iter().map(of).collect();
        Figure::number(name, median(all.clone()), unit).note(format!("{all:.1?}"))
    };
    Ok(vec![
        figure("throughput, of replication set up by hand", "%", Round::percent)
            .against(Target::AtLeast(97.0)),
        figure("the same without the cluster's CPU time", "%", Round::uncorrected_percent),
        figure("CPU of the three members, of one core", "%", |round| 100.0 * round.cluster_cores),
        figure("transactions by hand", "/s", |round| round.rates[1]),
    ])
}

impl<'a> Contender<'a> {
    fn prepare(lab: &'a Lab, addresses: &[Ipv4Addr]) -> Result<Self, BenchError> {
        let libpq = Libpq::new(&lab.hosts()[CLIENT_HOST], addresses);
        libpq.wait_for_encrypted_replica()?;
        let pgbench = libpq.start_load()?;
        pgbench.freeze()?;
        libpq.query("CHECKPOINT")?;
        Ok(Self { lab, libpq, pgbench })
    }

    fn cpu_time(&self) -> Result<Duration, BenchError> {
        self.lab.hosts().iter().map(cpu_time).sum()
    }
}

fn run_round(both: &[Contender<'_>; 2]) -> Result<Round, BenchError> {
    let count =
        || Ok::<_, BenchError>([both[0].libpq.count_transactions()?, both[1].libpq.count_transactions()?]);
    alternate(both, WARM_UP_SLICES)?;
    let before = count()?;
    let slices = alternate(both, MEASURED_SLICES)?;
    let after = count()?;
    let rates = [0, 1].map(|index| (after[index] - before[index]) / slices[index].elapsed.as_secs_f64());
    let [by_hand, own] = slices.map(|slices| slices.other_cpu_time.div_duration_f64(slices.elapsed));
    Ok(Round { rates, cluster_cores: own - by_hand })
}

fn alternate(both: &[Contender<'_>; 2], count: usize) -> Result<[Slices; 2], BenchError> {
    let mut totals: [Slices; 2] = Default::default();
    for index in [0, 1].repeat(count) {
        let (active, other) = (&both[index], &both[1 - index]);
        let (cpu_before, start) = (other.cpu_time()?, Instant::now());
        active.pgbench.thaw()?;
        std::thread::sleep(SLICE);
        totals[index].elapsed += start.elapsed();
        totals[index].other_cpu_time += other.cpu_time()?.saturating_sub(cpu_before);
        active.pgbench.freeze()?;
    }
    Ok(totals)
}
