//! The dead man's switch: enforces the deadline of each group on this node, independently of the daemon.
//!
//! The daemon sends the deadline of each group, and extends it whenever the lease is renewed. When a deadline passes,
//! this process stops the group by itself, because the daemon may have exited, stalled or lost quorum. It acts
//! within 100 ms of the deadline (`resource_api::deadline`). It also reads CLOCK_BOOTTIME at least every 200 ms, so an
//! expiry is detected soon after this process, or the whole machine, resumes from a suspension.
//!
//! The daemon's lease may still be valid, if only this process was stalled. The session therefore reads the queued
//! renewals before it enforces a deadline, and reports every stop to the daemon.
//!
//! If the daemon exits while there are deadlines, this process keeps running until the last of them. A daemon that
//! restarts before then has its own monitor, which receives the deadlines from the first grant on. That monitor records
//! its PID and start time in `guards/GROUP` in the runtime directory. The old monitor reads this file before it stops
//! anything, and leaves the group to its successor. Once the group has stopped, the file says `closed`.
//!
//! A removed group whose ownership was revoked gets no new deadline, and its resources may start in another group.
//! The new monitor therefore writes the old monitor's identity to `guards/GROUP+RESOURCE` for each resource that its
//! daemon has removed, and the old monitor skips those.
//!
//! This module does not handle lease gates: the kernel closes those by itself.

use model::{GroupName, Moment, ResourceName};
use resource_api::ResourceId;
use resource_api::deadline::enforcement_time;
use rustix::process::{Pid, getppid};
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The longest time between two comparisons of the deadlines with the clock. Renewals usually arrive more often, so
/// that no timer has to wake this process.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The time that a whole group has to stop gracefully after its lease has expired. The next owner waits for less than
/// a second beyond the lease, so a slower graceful stop would finish too late.
pub(crate) const GRACEFUL_STOP_TIMEOUT: Duration = Duration::from_millis(500);

/// In a guard file: a daemon has confirmed that the group is stopped.
const CLOSED: &str = "closed";

/// The deadlines of the groups on this node.
#[derive(Debug)]
pub(crate) struct Deadlines {
    guard_dir: PathBuf,
    /// The parent of this process at its start.
    daemon: Option<Pid>,
    own_identity: String,
    groups: BTreeMap<GroupName, Deadline>,
    /// No deadline that has yet to be enforced is earlier. Until then, a message needs no search of all groups.
    lower_bound_ns: u64,
}

#[derive(Debug)]
struct Deadline {
    until_ns: u64,
    plan: StopPlan,
    /// The deadline has passed, and the stop of the group has begun.
    expired: bool,
}

impl Deadline {
    fn is_due(&self, now: Moment, is_exact: bool) -> bool {
        let until = to_moment(self.until_ns);
        !self.expired && now >= if is_exact { until } else { enforcement_time(until) }
    }
}

/// How a group is stopped at its deadline.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StopPlan {
    /// The resources whose processes are killed first.
    pub(crate) kills: Vec<ResourceName>,
    /// The stop order. The resources of one inner list are stopped in parallel.
    pub(crate) stops: Vec<Vec<ResourceName>>,
}

/// A group whose deadline has passed.
pub(crate) type ExpiredGroup = (GroupName, StopPlan);

impl Deadlines {
    pub(crate) fn new(run_dir: &Path) -> Self {
        Self {
            guard_dir: run_dir.join("guards"),
            daemon: getppid(),
            own_identity: process_identity(std::process::id()),
            groups: BTreeMap::new(),
            lower_bound_ns: u64::MAX,
        }
    }

    /// Sets the deadline of a group, and records this process in the group's guard file.
    pub(crate) fn set_lease(&mut self, group: GroupName, until_ns: u64, plan: StopPlan) {
        let recorded = match self.is_superseded(&group) {
            true => Ok(()),
            false => std::fs::create_dir_all(&self.guard_dir)
                .and_then(|()| std::fs::write(self.guard_dir.join(group.as_str()), &self.own_identity)),
        };
        if let Err(error) = recorded {
            // A predecessor that is still running may stop the group needlessly.
            tracing::warn!(%error, %group, "could not record this monitor in the guard file of the group");
        }
        self.lower_bound_ns = self.lower_bound_ns.min(until_ns);
        self.groups.insert(group, Deadline { until_ns, plan, expired: false });
    }

    /// Extends the deadlines of these groups, except those that have already expired.
    pub(crate) fn renew(&mut self, groups: &[GroupName], until_ns: u64) {
        for group in groups {
            if let Some(deadline) = self.groups.get_mut(group).filter(|deadline| !deadline.expired) {
                deadline.until_ns = until_ns;
            }
        }
        self.lower_bound_ns = self.earliest_ns();
    }

    /// As [`Self::renew`], for all groups.
    pub(crate) fn renew_all(&mut self, until_ns: u64) {
        self.lower_bound_ns = u64::MAX;
        for deadline in self.groups.values_mut().filter(|deadline| !deadline.expired) {
            (deadline.until_ns, self.lower_bound_ns) = (until_ns, until_ns);
        }
    }

    /// The earliest deadline that has yet to be enforced, or `u64::MAX`.
    fn earliest_ns(&self) -> u64 {
        let pending = self.groups.values().filter(|deadline| !deadline.expired);
        pending.map(|deadline| deadline.until_ns).min().unwrap_or(u64::MAX)
    }

    /// Removes the deadline of a group that has stopped completely on this node.
    pub(crate) fn remove_lease(&mut self, group: &GroupName) {
        self.groups.remove(group);
        let file = self.guard_dir.join(group.as_str());
        // The file is kept, because a predecessor may not have seen this process in it.
        if file.exists() && !self.is_superseded(group) {
            // If this fails, a predecessor stops the group once more.
            let _ = std::fs::write(file, CLOSED);
        }
    }

    /// Keeps a predecessor from stopping a resource that the daemon has found stopped, and has removed.
    pub(crate) fn record_removal(&self, id: &ResourceId) {
        // For an orphan, the other monitor is its successor.
        if getppid() != self.daemon {
            return;
        }
        let Some(predecessor) = self.read_guard(&id.group).filter(|it| self.is_other_monitor(it)) else {
            return;
        };
        let file = self.removal_file(&id.group, &id.resource);
        if let Err(error) = std::fs::write(&file, predecessor) {
            tracing::warn!(
                %error, %id, file = %file.display(),
                "could not record the removal; the previous monitor may stop the resource again; \
                 check the file system with `df`, and the groups with `steadfast status`"
            );
        }
    }

    /// Whether the group was stopped at its deadline, so that none of its resources may be started.
    pub(crate) fn has_expired(&self, group: &GroupName) -> bool {
        self.groups.get(group).is_some_and(|deadline| deadline.expired)
    }

    /// Whether the group of a resource was stopped at its deadline, and the resource is in its stop order.
    pub(crate) fn has_stopped(&self, id: &ResourceId) -> bool {
        let expired = self.groups.get(&id.group).filter(|deadline| deadline.expired);
        expired.is_some_and(|deadline| deadline.plan.stops.iter().flatten().any(|name| *name == id.resource))
    }

    /// Whether the exact deadline of a group has passed at `now`.
    pub(crate) fn has_passed(&self, group: &GroupName, now: Moment) -> bool {
        self.groups.get(group).is_some_and(|deadline| deadline.is_due(now, true))
    }

    /// Whether [`Self::take_expired`] would return a group.
    pub(crate) fn is_any_due(&self, now: Moment, called: Option<&GroupName>) -> bool {
        now >= to_moment(self.lower_bound_ns)
            && self.groups.iter().any(|(group, deadline)| deadline.is_due(now, called == Some(group)))
    }

    /// Whether there are no deadlines to enforce.
    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// The time until [`Self::take_expired`] must be called again.
    pub(crate) fn poll_delay(&self) -> Duration {
        let next_ns = if now_ns() < self.lower_bound_ns { self.lower_bound_ns } else { self.earliest_ns() };
        enforcement_time(to_moment(next_ns)).since(now()).min(POLL_INTERVAL)
    }

    /// Returns the groups that must be stopped at `now`. Each expiry is returned only once. `called` is a group whose
    /// state a call is about to change; its deadline is not rounded up.
    pub(crate) fn take_expired(&mut self, now: Moment, called: Option<&GroupName>) -> Vec<ExpiredGroup> {
        if getppid() != self.daemon {
            // A monitor that resumes after a stall has not read the end of its session yet.
            self.drop_groups_of_successor();
        }
        let due =
            self.groups.iter_mut().filter(|(group, deadline)| deadline.is_due(now, called == Some(group)));
        let passed = due.map(|(group, deadline)| {
            deadline.expired = true;
            (group.clone(), deadline.plan.clone())
        });
        let mut passed: Vec<ExpiredGroup> = passed.collect();
        for (group, plan) in &mut passed {
            for resources in plan.stops.iter_mut().chain([&mut plan.kills]) {
                resources.retain(|resource| !self.is_removed_by_successor(group, resource));
            }
        }
        passed
    }

    /// Like [`Self::take_expired`], for a monitor whose daemon is gone. Drops the groups that a successor has taken
    /// over, and forgets the groups that it returns.
    pub(crate) fn take_expired_as_orphan(&mut self) -> Vec<ExpiredGroup> {
        // Not only at the deadline: after a restart grace period, the successor may be long done with the group.
        self.drop_groups_of_successor();
        let passed = self.take_expired(now(), None);
        self.groups.retain(|_, deadline| !deadline.expired);
        passed
    }

    fn drop_groups_of_successor(&mut self) {
        let taken: Vec<GroupName> =
            self.groups.keys().filter(|group| self.has_successor(group)).cloned().collect();
        for group in taken {
            self.groups.remove(&group);
        }
    }

    /// Whether this is an orphan that reads a request late, and must not overwrite the entry of its successor.
    fn is_superseded(&self, group: &GroupName) -> bool {
        getppid() != self.daemon && self.has_successor(group)
    }

    /// Whether the guard file names another running monitor, or marks the group as closed.
    fn has_successor(&self, group: &GroupName) -> bool {
        self.read_guard(group).is_some_and(|guard| guard == CLOSED || self.is_other_monitor(&guard))
    }

    fn read_guard(&self, group: &GroupName) -> Option<String> {
        std::fs::read_to_string(self.guard_dir.join(group.as_str())).ok()
    }

    /// Whether `identity` is that of another running process.
    fn is_other_monitor(&self, identity: &str) -> bool {
        let pid = identity.split(' ').next().and_then(|pid| pid.parse().ok());
        identity != self.own_identity && pid.is_some_and(|pid| process_identity(pid) == identity)
    }

    fn is_removed_by_successor(&self, group: &GroupName, resource: &ResourceName) -> bool {
        std::fs::read_to_string(self.removal_file(group, resource)).is_ok_and(|it| it == self.own_identity)
    }

    /// A name cannot contain `+`, so this is not the guard file of a group.
    fn removal_file(&self, group: &GroupName, resource: &ResourceName) -> PathBuf {
        self.guard_dir.join(format!("{group}+{resource}"))
    }
}

/// Identifies a process by PID and start time, so that a reused PID does not match.
fn process_identity(pid: u32) -> String {
    match i32::try_from(pid).ok().and_then(process::ProcessStat::read) {
        Some(stat) => format!("{pid} {}", stat.start_ticks),
        None => format!("{pid} gone"),
    }
}

fn to_moment(boot_ns: u64) -> Moment {
    Moment(Duration::from_nanos(boot_ns))
}

/// The current time on CLOCK_BOOTTIME.
pub(crate) fn now() -> Moment {
    to_moment(now_ns())
}

/// CLOCK_BOOTTIME in nanoseconds.
pub(crate) fn now_ns() -> u64 {
    let now = clock_gettime(ClockId::Boottime);
    let (secs, nanos) = (u64::try_from(now.tv_sec).unwrap_or(0), u64::try_from(now.tv_nsec).unwrap_or(0));
    secs.saturating_mul(1_000_000_000).saturating_add(nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(name: &str) -> GroupName {
        GroupName::new(name).unwrap()
    }

    #[test]
    fn expired_deadline_is_returned_once_and_cannot_be_renewed() {
        let dir = tempfile::tempdir().unwrap();
        let mut deadlines = Deadlines::new(dir.path());
        deadlines.set_lease(group("a"), now_ns() + 60_000_000_000, StopPlan::default());
        assert!(deadlines.take_expired(now(), None).is_empty());
        deadlines.renew(&[group("a"), group("stranger")], now_ns() - 100_000_000);
        assert_eq!(deadlines.take_expired(now(), None), [(group("a"), StopPlan::default())]);
        assert!(deadlines.take_expired(now(), None).is_empty() && deadlines.has_expired(&group("a")));
        deadlines.renew(&[group("a")], u64::MAX);
        assert!(deadlines.has_expired(&group("a")), "an expired group needs a new lease");
        deadlines.set_lease(group("a"), u64::MAX, StopPlan::default());
        assert!(!deadlines.has_expired(&group("a")));
    }

    #[test]
    fn earliest_deadline_is_due_after_any_sequence_of_changes() {
        let dir = tempfile::tempdir().unwrap();
        let mut deadlines = Deadlines::new(dir.path());
        let first_due = |deadlines: &Deadlines| {
            (0..10).find(|secs| deadlines.is_any_due(Moment::from_ms(secs * 1_000), None))
        };
        deadlines.set_lease(group("a"), 3_000_000_000, StopPlan::default());
        deadlines.set_lease(group("b"), 5_000_000_000, StopPlan::default());
        assert_eq!(first_due(&deadlines), Some(3));
        deadlines.renew(&[group("a")], 7_000_000_000);
        assert_eq!(first_due(&deadlines), Some(5));
        deadlines.renew(&[group("a")], 2_000_000_000);
        assert_eq!(first_due(&deadlines), Some(2));
        deadlines.remove_lease(&group("a"));
        assert_eq!(first_due(&deadlines), Some(5));
        deadlines.remove_lease(&group("b"));
        assert_eq!(deadlines.poll_delay(), POLL_INTERVAL);
    }

    #[test]
    fn only_running_successor_takes_over_group() {
        let dir = tempfile::tempdir().unwrap();
        let mut orphan = Deadlines::new(dir.path());
        for name in ["kept", "taken", "abandoned"] {
            orphan.set_lease(group(name), 0, StopPlan::default());
        }
        let mut sleeper = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let guards = dir.path().join("guards");
        std::fs::write(guards.join("taken"), process_identity(sleeper.id())).unwrap();
        std::fs::write(guards.join("abandoned"), "1 0").unwrap();
        let stopped: Vec<GroupName> =
            orphan.take_expired_as_orphan().into_iter().map(|(group, _)| group).collect();
        sleeper.kill().unwrap();
        sleeper.wait().unwrap();
        assert_eq!(stopped, [group("abandoned"), group("kept")]);
        assert!(orphan.is_empty());
    }

    #[test]
    fn monitor_that_has_not_noticed_the_exit_of_its_daemon_leaves_the_group_to_its_successor() {
        let dir = tempfile::tempdir().unwrap();
        let mut stalled = Deadlines { daemon: Pid::from_raw(1 << 22), ..Deadlines::new(dir.path()) };
        stalled.set_lease(group("a"), 0, StopPlan::default());
        std::fs::write(dir.path().join("guards/a"), CLOSED).unwrap();
        assert!(stalled.take_expired(now(), None).is_empty());
    }

    #[test]
    fn orphan_that_reads_a_lease_late_leaves_the_group_to_its_successor() {
        let dir = tempfile::tempdir().unwrap();
        let mut orphan = Deadlines { daemon: Pid::from_raw(1 << 22), ..Deadlines::new(dir.path()) };
        std::fs::create_dir(dir.path().join("guards")).unwrap();
        std::fs::write(dir.path().join("guards/a"), process_identity(std::os::unix::process::parent_id()))
            .unwrap();
        orphan.set_lease(group("a"), 0, StopPlan::default());
        assert!(orphan.take_expired_as_orphan().is_empty());
    }

    #[test]
    fn orphan_drops_group_that_its_successor_opened_and_closed_between_two_polls() {
        let dir = tempfile::tempdir().unwrap();
        let mut orphan = Deadlines::new(dir.path());
        orphan.set_lease(group("a"), 0, StopPlan::default());
        let mut successor = Deadlines { own_identity: "successor".to_owned(), ..Deadlines::new(dir.path()) };
        successor.set_lease(group("a"), u64::MAX, StopPlan::default());
        successor.remove_lease(&group("a"));
        assert_eq!(orphan.take_expired_as_orphan(), []);
    }

    #[test]
    fn late_removal_by_an_orphan_keeps_the_deadline_of_its_successor() {
        let dir = tempfile::tempdir().unwrap();
        let own_identity = "orphan".to_owned();
        let mut orphan =
            Deadlines { own_identity, daemon: Pid::from_raw(i32::MAX), ..Deadlines::new(dir.path()) };
        orphan.set_lease(group("a"), u64::MAX, StopPlan::default());
        let mut successor = Deadlines::new(dir.path());
        successor.set_lease(group("a"), 0, StopPlan::default());
        orphan.remove_lease(&group("a"));
        assert_eq!(successor.take_expired_as_orphan(), [(group("a"), StopPlan::default())]);
    }

    fn plan_of(names: &[&str]) -> StopPlan {
        let names: Vec<ResourceName> = names.iter().map(|name| name.parse().unwrap()).collect();
        StopPlan { kills: names.clone(), stops: vec![names] }
    }

    fn moved_resource() -> ResourceId {
        ResourceId { group: group("a"), resource: "moved".parse().unwrap() }
    }

    #[test]
    fn orphan_skips_only_the_resource_that_its_successor_has_removed() {
        let dir = tempfile::tempdir().unwrap();
        let mut orphan = Deadlines::new(dir.path());
        orphan.set_lease(group("a"), 0, plan_of(&["moved", "stopping"]));
        let mut successor = Deadlines { own_identity: "successor".to_owned(), ..Deadlines::new(dir.path()) };
        successor.record_removal(&moved_resource());
        assert_eq!(orphan.take_expired_as_orphan(), [(group("a"), plan_of(&["stopping"]))]);
        // A later edit restores the resource.
        successor.set_lease(group("a"), 0, plan_of(&["moved"]));
        assert_eq!(successor.take_expired(now(), None), [(group("a"), plan_of(&["moved"]))]);
    }

    #[test]
    fn removal_that_an_orphan_reads_late_does_not_affect_its_successor() {
        let dir = tempfile::tempdir().unwrap();
        let own_identity = "orphan".to_owned();
        let orphan =
            Deadlines { own_identity, daemon: Pid::from_raw(i32::MAX), ..Deadlines::new(dir.path()) };
        let mut successor = Deadlines::new(dir.path());
        successor.set_lease(group("a"), 0, plan_of(&["moved"]));
        orphan.record_removal(&moved_resource());
        assert_eq!(successor.take_expired(now(), None), [(group("a"), plan_of(&["moved"]))]);
    }

    #[test]
    fn orphan_drops_group_closed_by_successor() {
        let dir = tempfile::tempdir().unwrap();
        let mut orphan = Deadlines::new(dir.path());
        orphan.set_lease(group("a"), u64::MAX, StopPlan::default());
        assert!(orphan.take_expired_as_orphan().is_empty() && !orphan.is_empty());
        Deadlines { own_identity: "successor".to_owned(), ..Deadlines::new(dir.path()) }
            .remove_lease(&group("a"));
        assert!(orphan.take_expired_as_orphan().is_empty() && orphan.is_empty());
    }
}
