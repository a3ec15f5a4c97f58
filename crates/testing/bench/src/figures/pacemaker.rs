//! Measures when Pacemaker detects a downgraded component on a standby.
//!
//! Two or three hosts run Corosync and Pacemaker (`pacemaker/peer.rs`). The service on `n1` needs version 4 of
//! a library. On standbys, root unpacks version 3 over it with tar (`pacemaker/vendor.rs`). After a minute of
//! monitor operations on every host, Pacemaker's tools are queried (`pacemaker/answers.rs`). Then `n1` fails,
//! and the benchmark records where and when the service starts. The first case downgrades nothing and gives
//! the plain failover time.
//!
//! No figure has a target. All output of Pacemaker's tools is saved in the data directory.
//! docs/compare-components.md discusses one run.

mod answers;
pub(super) mod peer;
mod vendor;

use crate::cluster::BenchSettings;
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::Figure;
use crate::sample::Sample;
use answers::{ask, ask_afterwards, record};
use lab::Host;
use peer::Peer;
use std::time::{Duration, SystemTime};

/// Time from the downgrade until Pacemaker is queried: twelve monitor intervals.
const WATCHED: Duration = Duration::from_secs(60);
/// Time for which a stopped service is observed after Pacemaker has become idle.
const DOWN: Duration = Duration::from_secs(60);
/// Maximum number of rounds for each failover. A round takes half a minute.
const ROUNDS_MAX: usize = 3;
/// File in the data directory for the output of Pacemaker's tools.
const RECORD: &str = "pacemaker-components.txt";

/// The hosts on which the component is downgraded, and the expected outcome.
struct Case {
    name: &'static str,
    members: usize,
    /// Indices of hosts.
    lost: &'static [usize],
    /// The final owner of the service.
    taken_by: Option<usize>,
}

const CASES: [Case; 4] = [
    Case { name: "nothing lost", members: 3, lost: &[], taken_by: Some(1) },
    Case { name: "one standby", members: 3, lost: &[1], taken_by: Some(2) },
    Case { name: "only standby", members: 2, lost: &[1], taken_by: None },
    Case { name: "both standbys", members: 3, lost: &[1, 2], taken_by: None },
];

/// The outcome of the failure of `n1`. Times are relative to the failure.
struct Failover {
    /// Time of the failure, since the Unix epoch.
    lost_at: Duration,
    /// Starts that failed, in the order of their hosts.
    failed: Vec<Duration>,
    /// When it ran again.
    back: Option<Duration>,
}

/// Returns the reason why the benchmark cannot run on this machine, if any.
pub(crate) fn missing() -> Option<String> {
    Peer::missing()
}

/// Runs the benchmark.
pub(crate) fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let versions = Peer::versions();
    let mut text = format!("{versions}\n\n");
    let mut figures = Vec::new();
    for case in &CASES {
        let measured = case.measure(place.rounds.min(ROUNDS_MAX), &mut text);
        // Save the output even on failure, when it is most useful.
        let path = place.dir.join(RECORD);
        std::fs::write(&path, &text).with_context(|| format!("write {}", path.display()))?;
        figures.extend(measured?);
    }
    eprintln!("  {versions}\n  tool output: {}", place.dir.join(RECORD).display());
    Ok(figures)
}

impl Case {
    fn measure(&self, rounds: usize, text: &mut String) -> Result<Vec<Figure>, BenchError> {
        let peer = Peer::form(self.members)?;
        let mut figures = self.watch(&peer, text)?;
        let mut all = vec![self.fail_over(&peer)?];
        let why = self.aftermath(&peer, all[0].lost_at, text)?;
        if let Some(down) = why.still_down {
            let note = format!("after the loss of n1; crm_simulate plans: {}", why.planned);
            figures.extend(self.failed_starts(&all, &why.failure));
            figures.push(self.figure("still down", down.as_secs_f64(), "s").note(note));
            return Ok(figures);
        }
        for _ in 1..rounds {
            peer.restore()?;
            self.lose_components(&peer)?;
            all.push(self.fail_over(&peer)?);
        }
        figures.extend(self.failed_starts(&all, &why.failure));
        let back = Sample::from(all.iter().filter_map(|failover| failover.back).collect::<Vec<_>>());
        let by = self.taken_by.map_or("nobody", |index| peer.host(index).name());
        figures.push(self.times("service again", &back, &format!("on {by}")));
        Ok(figures)
    }

    /// Downgrades the components, and compares the output of Pacemaker's tools before and after.
    fn watch(&self, peer: &Peer, text: &mut String) -> Result<Vec<Figure>, BenchError> {
        if self.lost.is_empty() {
            return Ok(Vec::new());
        }
        let asked = peer.host(1);
        let before = ask(peer, asked)?;
        record(text, &format!("{}: before", self.name), &before);
        let begun = now();
        self.lose_components(peer)?;
        std::thread::sleep(WATCHED);
        let after = ask(peer, asked)?;
        record(text, &format!("{}: {} s after the loss", self.name, WATCHED.as_secs()), &after);
        let signs = answers::signs(&before, &after);
        let looks = |host: &Host| Ok::<_, BenchError>(monitors(&vendor::calls(host, begun)?));
        let looks = peer.hosts().iter().map(looks).collect::<Result<Vec<_>, _>>()?;
        let note = format!(
            "of {} answers, {} s after the loss: {}; monitors meanwhile: {}; if n1 were lost: {}",
            after.len(),
            WATCHED.as_secs(),
            if signs.is_empty() { "none has changed".to_owned() } else { signs.join(", ") },
            looks.join(", "),
            answers::planned(&after).unwrap_or_else(|| "no plan was reported".to_owned())
        );
        #[expect(clippy::cast_precision_loss, reason = "there are some questions")]
        Ok(vec![self.figure("signs before n1 is lost", signs.len() as f64, "").note(note)])
    }

    fn lose_components(&self, peer: &Peer) -> Result<(), BenchError> {
        self.lost.iter().try_for_each(|index| vendor::overwrite(peer.host(*index), 3))
    }

    /// Fails `n1`, and waits until the service runs again or has failed to start on every standby.
    fn fail_over(&self, peer: &Peer) -> Result<Failover, BenchError> {
        let lost_at = now();
        peer.fail_first_node()?;
        let mut seen = Failover { lost_at, failed: Vec::new(), back: None };
        peer::until("the outcome of the failover", || {
            seen = outcome(peer, lost_at)?;
            let is_over = seen.back.is_some() || seen.failed.len() + 1 == self.members;
            Ok(if is_over { Ok(()) } else { Err(format!("starts failed on {} hosts", seen.failed.len())) })
        })?;
        Ok(seen)
    }

    /// Queries Pacemaker after the failover, and checks whether a stopped service stays down.
    fn aftermath(&self, peer: &Peer, lost_at: Duration, text: &mut String) -> Result<Aftermath, BenchError> {
        let asked = peer.host(1);
        peer.settled(asked)?;
        let mut still_down = None;
        if self.taken_by.is_none() {
            std::thread::sleep(DOWN);
            let back = outcome(peer, lost_at)?.back;
            still_down = back.is_none().then(|| now().saturating_sub(lost_at));
        }
        let outputs = ask_afterwards(asked)?;
        record(text, &format!("{}: after the loss of n1", self.name), &outputs);
        let failure = answers::failure(&outputs).unwrap_or_default();
        Ok(Aftermath { still_down, planned: answers::planned(&outputs).unwrap_or_default(), failure })
    }

    /// Reports the time of the failed start on each host that attempted one.
    fn failed_starts(&self, all: &[Failover], why: &str) -> Vec<Figure> {
        let of = |number: usize| {
            let times = all.iter().filter_map(|failover| failover.failed.get(number).copied());
            self.times(&format!("failed start {}", number + 1), &Sample::from(times.collect::<Vec<_>>()), why)
        };
        let most = all.iter().map(|failover| failover.failed.len()).max().unwrap_or_default();
        (0..most).map(of).collect()
    }

    fn figure(&self, what: &str, measured: f64, unit: &'static str) -> Figure {
        Figure::number(format!("{}: {what}", self.name), measured, unit)
    }

    /// Reports the median, in seconds since the failure of `n1`.
    fn times(&self, what: &str, all: &Sample, note: &str) -> Figure {
        let [least, most] = [all.minimum(), all.maximum()].map(|time| time.as_secs_f64());
        let note = format!("after the loss of n1; {least:.1} to {most:.1}, {} times; {note}", all.count());
        self.figure(what, all.median().as_secs_f64(), "s").note(note)
    }
}

/// The state after a failover.
struct Aftermath {
    /// Downtime since the failure of `n1`; `None` if the service is running.
    still_down: Option<Duration>,
    planned: String,
    failure: String,
}

/// Reads the start attempts after `since` from the agents' journals.
fn outcome(peer: &Peer, since: Duration) -> Result<Failover, BenchError> {
    let mut found = Failover { lost_at: since, failed: Vec::new(), back: None };
    for host in peer.hosts().iter().filter(|host| host.is_up()) {
        let calls = vendor::calls(host, since)?;
        let starts = |good: bool| {
            let mut starts = calls.iter().filter(|call| call.action == "start");
            starts.find(|call| (call.answer == 0) == good).map(|call| call.at.saturating_sub(since))
        };
        found.failed.extend(starts(false));
        found.back = found.back.or_else(|| starts(true));
    }
    Ok(found)
}

/// Formats the number of monitor operations and their exit codes.
fn monitors(calls: &[vendor::Call]) -> String {
    let mut answers: Vec<_> =
        calls.iter().filter(|call| call.action == "monitor").map(|call| call.answer).collect();
    let count = answers.len();
    answers.sort_unstable();
    answers.dedup();
    let answers: Vec<_> = answers.iter().map(u8::to_string).collect();
    format!("{count} (exit code {})", answers.join(" and "))
}

/// Returns the time since the Unix epoch, as used in the agents' journals.
fn now() -> Duration {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}
