//! Time from a power loss until the successor begins to mount a reserved iSCSI disk, without a watchdog or a fence
//! device. The hosts have their own kernel: `n1` and `n2` can own the disk, and `n3` is the storage host.
//!
//! The first thing that a node does with a disk that it has reserved is the file system check, so the benchmark
//! replaces `e2fsck` with a script that records the time. The guests' clocks follow this machine's.

use crate::cluster::BenchSettings;
use crate::problem::BenchError;
use crate::report::Figure;
use cluster_driver::{Installation, Node, SOCKET, shell};
use lab::{Host, Init, Lab, San};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The lease of the default profile, plus 0.5 s.
const LIMIT: Duration = Duration::from_millis(1_900);

/// Each round boots a kernel.
pub(super) const ROUNDS_MAX: usize = 6;

/// Only detects failures and does not affect results.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The time for which nothing is polled after the power loss, because the guests share this machine's CPUs.
pub(super) const QUIET_PERIOD: Duration = Duration::from_secs(3);

const CHECK_TIME_FILE: &str = "/run/check-time";

/// Returns the reason why the benchmark cannot run on this machine, if any.
pub(crate) fn missing() -> Option<String> {
    let is_installed = ["/sbin/iscsiadm", "/sbin/multipathd"].iter().all(|path| Path::new(path).exists());
    let packages =
        || (!is_installed).then(|| "it requires the packages open-iscsi and multipath-tools".to_owned());
    Init::OwnKernel.supported().err().or_else(packages)
}

/// Runs the benchmark.
pub(crate) async fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let lab = Lab::new(3)?;
    Lab::boot_own_kernels(lab.hosts())?;
    let san = form(lab.hosts(), &place.binary).await?;
    let mut delays = Vec::new();
    for round in 0..place.rounds.min(ROUNDS_MAX) {
        let (owner, successor) = (&lab.hosts()[round % 2], &lab.hosts()[1 - round % 2]);
        delays.push(lose(owner, successor).await?);
        owner.start()?;
        san.wait_until_attached(owner)?;
    }
    let note = "until the file system check begins; user-mode Linux, iSCSI with two paths";
    Ok(vec![super::outage_figure("node lost, reserved disk", delays, LIMIT, note)])
}

async fn form(hosts: &[Host], binary: &Path) -> Result<San, BenchError> {
    let (first, storage) = (&hosts[0], &hosts[2]);
    let installation = &Installation::packaged(binary);
    let san = San::serve(storage, 1)?;
    for node in &hosts[..2] {
        lab::hide_shared_storage(node)?;
        san.attach(node)?;
        let check = format!("#!/bin/sh\ndate +%s%N > {CHECK_TIME_FILE}\nexec /sbin/e2fsck.real \"$@\"");
        shell(
            node,
            &format!(
                "mv /sbin/e2fsck /sbin/e2fsck.real; echo '{check}' > /sbin/e2fsck; chmod +x /sbin/e2fsck"
            ),
        )?;
        start(node, installation).await?;
    }
    start(storage, installation).await?;
    shell(first, &format!("mkfs.ext4 -q {}", San::device(0)))?;
    let first = Node::new(first, installation);
    first.form("bench", hosts[1..].iter().map(|host| Node::new(host, installation)))?;
    let disk = format!(
        "[cluster]\nname = \"bench\"\n[[group]]\nname = \"data\"\nfailovers = \"1000 in 15m\"\n\
         possible_owners = [\"n1\", \"n2\"]\npreferred_owners = [\"n1\"]\n\
         [[group.resource]]\nname = \"disk\"\ntype = \"physical-disk\"\n\
         device = \"{}\"\nmount_point = \"/srv/data\"",
        San::device(0)
    );
    first.apply(&disk)?.checked()?;
    Ok(san)
}

/// Starts the daemon, now and after every boot.
pub(super) async fn start(host: &Host, installation: &Installation) -> Result<(), BenchError> {
    let node = Node::new(host, installation);
    node.configure(&format!("{}watchdog = 'off'\n", node.config()))?;
    node.enable_unit()?;
    wait_until(host, &format!("test -S {SOCKET}")).await
}

/// Cuts the owner's power once the forecast promises a takeover, and returns the time until the successor's check.
async fn lose(owner: &Host, successor: &Host) -> Result<Duration, BenchError> {
    let promise = format!("online *{} *protected by {}", owner.name(), successor.name());
    wait_until(successor, &format!("steadfast status | grep -q '{promise}'")).await?;
    shell(successor, &format!("rm -f {CHECK_TIME_FILE}"))?;
    tokio::time::sleep(QUIET_PERIOD).await;
    let lost_at = SystemTime::now();
    owner.kill()?;
    tokio::time::sleep(QUIET_PERIOD).await;
    wait_until(successor, "mountpoint -q /srv/data").await?;
    let command = format!("cat {CHECK_TIME_FILE}");
    let checked_at =
        shell(successor, &command)?.trim().parse().map(|ns| UNIX_EPOCH + Duration::from_nanos(ns));
    let delay = checked_at.ok().and_then(|at| at.duration_since(lost_at).ok());
    delay.ok_or(BenchError::Command { command, why: "it is not a time after the power loss".to_owned() })
}

pub(super) async fn wait_until(host: &Host, condition: &str) -> Result<(), BenchError> {
    let begun = Instant::now();
    while shell(host, condition).is_err() {
        if begun.elapsed() > WAIT_TIMEOUT {
            let last = shell(host, "steadfast status || true")?;
            return Err(BenchError::Timeout { what: condition.to_owned(), waited: WAIT_TIMEOUT, last });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
