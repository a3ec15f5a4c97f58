//! Outages as seen by clients.
//!
//! A host outside the cluster (`lab`'s referee) probes the virtual IP every 5 ms. Outages therefore have a
//! resolution of 5 ms, and two owners appear as two replies to one probe. Each figure is the median of
//! `--rounds` rounds (default 10).
//!
//! * `lost`: a node fails abruptly. `services`, `stored`, `fenced`: the same with a web server, shared storage,
//!   or a fence device.
//! * `reserved`: the owner of a reserved disk loses power. It uses no referee.
//! * `volume`: the same for a replicated volume, beside Pacemaker.
//! * `owners`: the owner is partitioned, or frozen and thawed.
//! * `moved`, `failed`, `daemon`, `stall`, `repaired`, `large_edit`: no node fails.
//! * `tickle`: clients that wait on open TCP connections. It uses no referee.
//! * `routed`: a routed address beside one on a single segment. It probes with TCP instead of ARP.
//! * `drill`: a broken standby, and a takeover while drills run. `publish`: the files of a group.
//! * `observation`: many broken groups, and the cost for a saturated proxy.
//! * `cold`: all nodes lose power.
//! * `peers`: a takeover and a planned move beside keepalived and Pacemaker.
//! * `switch`: migration from Pacemaker or keepalived, and rollback.

pub(crate) mod cold;
pub(crate) mod container;
pub(crate) mod daemon;
pub(crate) mod drill;
pub(crate) mod failed;
pub(crate) mod fenced;
pub(crate) mod history;
pub(crate) mod large_edit;
pub(crate) mod lost;
pub(crate) mod moved;
pub(crate) mod observation;
pub(crate) mod owners;
pub(crate) mod pair;
pub(crate) mod peers;
pub(crate) mod publish;
pub(crate) mod repaired;
pub(crate) mod reserved;
pub(crate) mod routed;
pub(crate) mod services;
pub(crate) mod stall;
pub(crate) mod stored;
pub(crate) mod switch;
pub(crate) mod tickle;
pub(crate) mod volume;

use crate::hosts::Hosts;
use crate::problem::BenchError;
use crate::report::{Figure, Target, in_ms};
use crate::sample::Sample;
use lab::RefereeReport;
use std::time::Duration;

/// Interval between the referee's probes.
const PROBE_INTERVAL_MS: f64 = 5.0;
/// Time for which the referee probes before a fault and after recovery.
const MARGIN: Duration = Duration::from_millis(200);

/// `membership::timers::TRANSITION_PERIOD`.
const PROFILE_TRANSITION: Duration = Duration::from_secs(10);

/// Returns the reason why lab hosts cannot be created on this machine, if any.
pub(crate) fn no_hosts() -> Option<String> {
    lab::Lab::supported().err()
}

/// Returns a cluster configuration with one group: a virtual IP and a resource that depends on it.
pub(crate) fn file(profile: &str, app: &str) -> String {
    format!(
        "[cluster]\nname = \"bench\"\nprofile = \"{profile}\"\n\n\
         [[group]]\nname = \"web\"\nrestarts = \"1000 in 15m\"\nfailovers = \"1000 in 15m\"\n\
         possible_owners = [\"n1\", \"n2\", \"n3\"]\n\
         [[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\naddress = \"{}/24\"\n\
         [[group.resource]]\nname = \"app\"\n{app}\ndepends_on = [\"ip\"]\n",
        crate::hosts::ADDRESS
    )
}

/// A program that does nothing.
pub(crate) const DUMMY: &str = "type = \"dummy\"";

/// Returns the total time without a reply.
pub(crate) fn outage(verdict: &RefereeReport) -> Duration {
    verdict.outages().iter().map(|outage| outage.lasted).sum()
}

/// Reports the median, with the minimum and maximum in the note.
fn outage_figure(name: &str, all: Vec<Duration>, limit: Duration, note: &str) -> Figure {
    let all = Sample::from(all);
    let (least, most) = (in_ms(all.minimum()), in_ms(all.maximum()));
    let note = format!("{least:.0} to {most:.0}, {} times; {note}", all.count());
    Figure::time(name, all.median()).against(Target::AtMost(in_ms(limit))).note(note)
}

/// Reports the total time for which two hosts answered for one address. The target is zero.
fn two_owners(name: &str, verdicts: &[RefereeReport], note: &str) -> Figure {
    let questions: usize = verdicts.iter().map(|verdict| verdict.multiple_owners().len()).sum();
    let note = format!("{questions} probes with two replies, {} rounds; {note}", verdicts.len());
    #[expect(clippy::cast_precision_loss, reason = "there are only thousands of probes")]
    let time = questions as f64 * PROBE_INTERVAL_MS;
    Figure::number(name, time, "ms").against(Target::AtMost(0.0)).note(note)
}

/// Returns the upper bound on the group's takeover delay, as reported by the cluster.
fn takeover_bound(all: &[Option<api::Status>]) -> Option<Duration> {
    let shown = all.iter().flatten().flat_map(|status| &status.groups);
    let mut bounds = shown.filter(|shown| shown.name == crate::hosts::GROUP);
    bounds.find_map(|shown| shown.takeover_bound_ms).map(Duration::from_millis)
}

/// Waits until the timers of a newly applied profile are fully in force: the previous profile's leases have expired, and
/// its failure detection timeout no longer applies.
pub(crate) async fn wait_for_profile(hosts: &Hosts, profile: &str) -> Result<(), BenchError> {
    if profile != "default" {
        tokio::time::sleep(PROFILE_TRANSITION).await;
    }
    hosts.wait_until_stable().await.map(drop)
}

/// Lets the referee probe for [`MARGIN`] while the machine is otherwise idle.
async fn pause() {
    tokio::time::sleep(MARGIN).await;
}

/// Waits until the group is online on another member than `lost`.
async fn wait_for_failover(hosts: &Hosts, lost: usize) -> Result<(), BenchError> {
    let name = hosts.host(lost).name();
    let taken = |status: &api::Status| {
        status.node != name
            && crate::hosts::owner(status, crate::hosts::GROUP).is_some_and(|owner| owner != name)
    };
    hosts.wait_until("the group to fail over", |all| all.iter().flatten().any(taken).then_some(())).await
}
