//! The thread that monitors components.
//!
//! The observer scans immediately when the kernel reports a change, and otherwise every two seconds, at the cost of one
//! `lstat` per file. Changes without a notification (writes through a memory mapping) are detected by rereading some
//! of the files in each scan, so that all are covered within 30 seconds unless their total size exceeds the budget
//! ([`reread`]). If the kernel's event queue overflows, all files are reread immediately.
//!
//! All of its state can be rebuilt, and the thread is restarted if it fails.

use super::facts::Facts;
use super::reread::{self, Reread};
use super::{Observation, WatchJob};
use baselines::inventory::{Inventory, PathContent, Resolution};
use baselines::judge::{self, Question};
use file_dependencies::{Closure, SearchPlaces};
use inventory::{Looker, Processes, Raw, Stale, Watch, WatchEvent};
use model::AbsolutePath;
use model::stored::Component;
use node_data::clock;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The interval between scans. Scanning 100 files takes 0.25 ms.
const LOOK: Duration = Duration::from_secs(2);

/// The scan interval while packages are being installed. Only the release of a lock shows that an installation is done.
const LOOK_AT_INSTALLATION: Duration = Duration::from_millis(200);

/// The interval between scans of the files that processes have loaded, unless a file has changed. A scan costs about
/// 50 microseconds per process.
const PROCESSES: Duration = Duration::from_secs(30);

/// The scan delay after a change that may be irrelevant. Changes usually come in bursts.
const COALESCE: Duration = Duration::from_millis(20);

/// The scan delay after a write to a file that is still open, which gives further writes time to complete.
const SETTLE: Duration = Duration::from_millis(10);

/// The maximum number of file names for which the modifying process is remembered.
const CHANGERS_MAX: usize = 1_024;

/// The channels through which the thread receives its job and publishes its observations.
pub(super) struct Channels {
    pub(super) job: Box<dyn Fn() -> Arc<WatchJob> + Send>,
    pub(super) wake: Arc<OwnedFd>,
    pub(super) publish: Box<dyn Fn(Observation) + Send>,
    pub(super) looked: Arc<Mutex<Instant>>,
}

/// Watches components until `stop` is set.
pub(super) fn run(channels: &Channels, stop: &std::sync::atomic::AtomicBool) {
    // An observer reads the package databases when it is created, so none exists while there is nothing to monitor.
    let (mut observer, mut scans) = (None, 0);
    while !stop.load(std::sync::atomic::Ordering::Relaxed) {
        let job = (channels.job)();
        if job.subjects.is_empty() && job.baseline.is_none() && job.scans == scans {
            // No resource depends on files, which is typical of a cluster that has only virtual IPs.
            observer = None;
            wait_for_wake(&channels.wake);
            *channels.looked.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
            continue;
        }
        scans = job.scans;
        let observer = observer.get_or_insert_with(Observer::new);
        observer.take(&job);
        observer.look();
        if let Some(observation) = observer.observation() {
            (channels.publish)(observation);
        }
        *channels.looked.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        observer.wait(&channels.wake);
    }
}

fn wait_for_wake(wake: &OwnedFd) {
    let mut poll_fds = [rustix::event::PollFd::new(wake, rustix::event::PollFlags::IN)];
    let limit = rustix::event::Timespec { tv_sec: 10, tv_nsec: 0 };
    let _ = rustix::event::poll(&mut poll_fds, Some(&limit));
    drain(wake);
}

fn drain(wake: &OwnedFd) {
    let _ = rustix::io::read(wake, &mut [0_u8; 8]);
}

/// Which dependency closures must be resolved again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Anew {
    Nothing,
    /// The closures that contain a changed file.
    Changed,
    All,
}

struct Observer {
    job: Arc<WatchJob>,
    looker: Looker,
    watch: Result<Watch, String>,
    facts: Facts,
    closures: BTreeMap<String, Arc<Closure>>,
    /// The last observed state of every monitored file.
    files: BTreeMap<AbsolutePath, PathContent>,
    /// The base names of the monitored files.
    names: BTreeSet<OsString>,
    changers: HashMap<OsString, String>,
    /// The base names of files that were reported as changed, in any directory.
    changed_names: BTreeSet<OsString>,
    anew: Anew,
    /// Whether the next scan rereads all files, even if their metadata is unchanged.
    closely: bool,
    /// Whether the next scan looks up packages and symbols for all files, including those that match the baseline.
    thoroughly: bool,
    looked: Instant,
    /// The time at which all closures were last resolved.
    resolved: Instant,
    /// Whether a package manager was running during the scan.
    installing: bool,
    reread: Reread,
    /// The time of the last process scan.
    processes: Option<Instant>,
    stale: BTreeMap<String, BTreeSet<Stale>>,
    used: BTreeMap<String, BTreeSet<AbsolutePath>>,
    published: Option<Published>,
}

/// The last published state, used to suppress unchanged observations.
#[derive(PartialEq)]
struct Published {
    job: Arc<WatchJob>,
    files: BTreeMap<AbsolutePath, PathContent>,
    closures: BTreeMap<String, Arc<Closure>>,
    stale: BTreeMap<String, BTreeSet<Stale>>,
    used: BTreeMap<String, BTreeSet<AbsolutePath>>,
    judgement: Option<judge::Judgement>,
    troubles: Vec<String>,
}

impl Observer {
    fn new() -> Self {
        Self {
            job: Arc::default(),
            looker: Looker::default(),
            watch: Watch::new().map_err(|error| error.to_string()),
            facts: Facts::read(),
            closures: BTreeMap::new(),
            files: BTreeMap::new(),
            names: BTreeSet::new(),
            changers: HashMap::new(),
            changed_names: BTreeSet::new(),
            anew: Anew::All,
            closely: false,
            thoroughly: true,
            looked: Instant::now(),
            resolved: Instant::now(),
            installing: false,
            reread: Reread::default(),
            processes: None,
            stale: BTreeMap::new(),
            used: BTreeMap::new(),
            published: None,
        }
    }

    /// Switches to `job`, and invalidates the state that the change affects.
    fn take(&mut self, job: &Arc<WatchJob>) {
        if *self.job == **job {
            return;
        }
        if self.job.subjects != job.subjects {
            self.closures.retain(|name, _| self.job.subjects.get(name) == job.subjects.get(name));
            self.anew = self.anew.max(Anew::Changed);
        }
        if self.job.scans != job.scans {
            (self.anew, self.closely, self.thoroughly) = (Anew::All, true, true);
        }
        if self.job.cgroups != job.cgroups {
            self.processes = None;
        }
        self.job = job.clone();
    }

    /// Runs one scan of files, dependency closures and processes.
    fn look(&mut self) {
        self.looked = Instant::now();
        // Checked before the scan and again before the comparison. An installer that finishes in between has changed
        // the scanned files, and has made the databases that were read earlier stale.
        self.installing = self.facts.is_installing();
        if self.facts.refresh(self.installing) {
            // Newly installed programs can be found now, and new files have an owning package.
            (self.anew, self.thoroughly) = (Anew::All, true);
        }
        let force_reread = std::mem::take(&mut self.closely);
        let mut changed = self.look_at_files(force_reread);
        let loader = Path::new("/etc/ld.so.cache");
        if self.looker.look(loader).is_new {
            self.anew = Anew::All;
        }
        if !changed.is_empty() {
            self.anew = self.anew.max(Anew::Changed);
        }
        // An unmonitored file with the name of a monitored one has changed. It may shadow that file in a search path.
        let changed_here =
            |name: &OsString| changed.iter().any(|path| path.as_path().file_name() == Some(name));
        let is_elsewhere = std::mem::take(&mut self.changed_names).iter().any(|name| !changed_here(name));
        let lacks_notifications = self.watch.as_ref().map_or(true, Watch::is_partial);
        let is_resolve_due = lacks_notifications && self.resolved.elapsed() >= reread::PERIOD;
        if is_elsewhere || is_resolve_due {
            self.anew = Anew::All;
        }
        if self.resolve(&changed) {
            changed.extend(self.look_at_files(false));
        }
        self.find_out(&changed);
        let is_due = self.processes.is_none_or(|looked| looked.elapsed() >= PROCESSES);
        if is_due || !changed.is_empty() || !self.stale.is_empty() {
            self.look_at_processes();
        }
    }

    /// Returns the files to monitor: those in the baseline for resources that can run here, and their current
    /// dependencies.
    fn wanted(&self) -> BTreeSet<AbsolutePath> {
        let mut wanted = BTreeSet::new();
        if let Some(present) = &self.job.baseline {
            for name in self.job.resources.values() {
                let subject = present.baseline.subjects.get(name);
                wanted.extend(subject.into_iter().flat_map(|subject| subject.files.iter().cloned()));
            }
            wanted.extend(baselines::judge::loose(&present.baseline).into_iter().cloned());
        }
        for closure in self.closures.values() {
            wanted.extend(closure.files.keys().filter_map(|path| path.to_str()?.parse().ok()));
        }
        wanted
    }

    /// Scans all files, and returns those that have changed.
    fn look_at_files(&mut self, force_reread: bool) -> BTreeSet<AbsolutePath> {
        let wanted = self.wanted();
        self.looker.retain_paths(|path| path == Path::new("/etc/ld.so.cache") || is_in(&wanted, path));
        self.files.retain(|path, _| wanted.contains(path));
        let reread = if force_reread { BTreeSet::new() } else { self.due(&wanted) };
        let mut changed = BTreeSet::new();
        for path in &wanted {
            let look = if force_reread || reread.contains(path) {
                self.looker.look_closely(path.as_path())
            } else {
                self.looker.look(path.as_path())
            };
            if look.is_new {
                changed.insert(path.clone());
            }
        }
        if !changed.is_empty() {
            self.names =
                wanted.iter().filter_map(|path| path.as_path().file_name()).map(OsString::from).collect();
            self.mark(&wanted);
        }
        changed
    }

    /// Returns the files to reread in this scan even if their metadata is unchanged.
    fn due(&mut self, wanted: &BTreeSet<AbsolutePath>) -> BTreeSet<AbsolutePath> {
        let size = |path| self.looker.size(AbsolutePath::as_path(path));
        let files: Vec<(&AbsolutePath, u64)> = wanted.iter().map(|path| (path, size(path))).collect();
        self.reread.due(&files, reread::PERIOD.as_secs() / LOOK.as_secs())
    }

    fn mark(&mut self, wanted: &BTreeSet<AbsolutePath>) {
        let Ok(watch) = &mut self.watch else { return };
        let dirs: BTreeSet<&Path> = self
            .closures
            .values()
            .flat_map(|closure| closure.folders.iter().map(PathBuf::as_path))
            .chain(wanted.iter().filter_map(|path| path.as_path().parent()))
            .chain([Path::new("/etc"), Path::new("/var/lib/dpkg"), Path::new("/var/lib/rpm")])
            .collect();
        watch.add(dirs, wanted.iter().map(AbsolutePath::as_path));
    }

    /// Resolves the outdated dependency closures again. Returns whether any closure has changed.
    fn resolve(&mut self, changed: &BTreeSet<AbsolutePath>) -> bool {
        let scope = std::mem::replace(&mut self.anew, Anew::Nothing);
        let before = self.closures.clone();
        self.closures.retain(|name, _| self.job.subjects.contains_key(name));
        let is_touched = |closure: &Closure| {
            changed.iter().any(|path| closure.files.contains_key(path.as_path()))
                || !closure.problems.is_empty() && !changed.is_empty()
        };
        let todo: Vec<&String> = self
            .job
            .subjects
            .keys()
            .filter(|name| match self.closures.get(*name) {
                None => true,
                Some(closure) => scope == Anew::All || (scope == Anew::Changed && is_touched(closure)),
            })
            .collect();
        if todo.is_empty() {
            return before.len() != self.closures.len();
        }
        if scope == Anew::All {
            self.resolved = Instant::now();
        }
        let (search_paths, images) = (SearchPlaces::of_this_machine(), elf::Images::default());
        for name in todo {
            let closure = file_dependencies::collect_files_with(&search_paths, &images, &self.job.subjects[name]);
            if self.closures.get(name).is_none_or(|known| **known != closure) {
                self.closures.insert(name.clone(), Arc::new(closure));
            }
        }
        before != self.closures
    }

    /// Looks up the package and symbols of files that are new or changed.
    fn find_out(&mut self, changed: &BTreeSet<AbsolutePath>) {
        let describe_all = std::mem::take(&mut self.thoroughly);
        let wanted = self.wanted();
        let baseline = self.job.baseline.clone();
        let validated =
            |path: &AbsolutePath| baseline.as_ref().and_then(|verified| verified.baseline.components.get(path));
        for path in changed {
            self.facts.has_changed_file(path.as_path());
        }
        let is_validated = |looker: &Looker, path: &AbsolutePath, validated: Option<&Component>| {
            let content = match looker.last_seen(path.as_path()) {
                Some(Raw::There { content, .. }) => Some(content),
                _ => None,
            };
            validated.is_some_and(|validated| Some(&validated.content) == content)
        };
        let todo: Vec<&AbsolutePath> = wanted
            .iter()
            .filter(|path| describe_all || changed.contains(*path) || !self.files.contains_key(*path))
            .collect();
        let unknown =
            todo.iter().filter(|path| describe_all || !is_validated(&self.looker, path, validated(path)));
        self.facts.learn(unknown.map(|path| path.as_path()));
        for path in todo {
            let Some(raw) = self.looker.last_seen(path.as_path()) else { continue };
            let known = validated(path).filter(|_| !describe_all);
            let found = self.facts.found(path, raw, known);
            self.files.insert(path.clone(), found);
        }
    }

    /// Finds the files that processes of resources have loaded, and the processes that still use replaced files.
    fn look_at_processes(&mut self) {
        self.processes = Some(Instant::now());
        let mut processes = Processes::new();
        self.stale.clear();
        self.used.clear();
        for (resource, dir) in &self.job.cgroups {
            let Some(subject) = self.job.resources.get(resource) else { continue };
            let Some(closure) = self.closures.get(subject) else { continue };
            let pids = std::fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
            for pid in pids.lines().filter_map(|line| line.parse().ok()) {
                let loaded = processes.loaded(pid, |path| closure.files.contains_key(path));
                if !loaded.stale.is_empty() {
                    self.stale.entry(resource.clone()).or_default().extend(loaded.stale);
                }
                let is_unresolved = |path: &&PathBuf| {
                    let known = closure.files.get(*path);
                    known.is_none_or(|reason| *reason == file_dependencies::Reason::Used)
                        && inventory::is_installed(path)
                };
                let used = loaded.files.iter().filter(is_unresolved).filter_map(|path| path.to_str()?.parse().ok());
                self.used.entry(subject.clone()).or_default().extend(used);
            }
        }
    }

    /// Returns the current observation if it differs from the last published one.
    fn observation(&mut self) -> Option<Observation> {
        self.installing |= self.facts.is_installing() || self.facts.has_changed();
        let inventory = self.inventory();
        let judgement = match (&self.job.baseline, &self.job.node) {
            (Some(present), Some(node)) => Some(judge::judge(&Question {
                baseline: &present.baseline,
                inventory: &inventory,
                resources: &self.job.resources,
                node,
                now: clock::wall(),
                installing: self.installing,
            })),
            _ => None,
        };
        let published = Published {
            job: self.job.clone(),
            files: self.files.clone(),
            closures: self.closures.clone(),
            stale: self.stale.clone(),
            used: self.used.clone(),
            judgement: judgement.clone(),
            troubles: self.troubles(),
        };
        if self.published.as_ref() == Some(&published) {
            return None;
        }
        self.published = Some(published);
        let changer = |path: &AbsolutePath| {
            let who = self.changers.get(path.as_path().file_name()?)?;
            Some((path.to_string(), who.clone()))
        };
        Some(Observation {
            job: self.job.clone(),
            closures: self.closures.clone(),
            judgement,
            changers: self.files.keys().filter_map(changer).collect(),
            stale: self.stale.clone(),
            used: self.used.clone(),
            troubles: self.troubles(),
            unwatched: self.watch.as_ref().err().cloned(),
            inventory,
        })
    }

    /// Returns the package database errors, except during an installation, when a database can be inconsistent briefly.
    fn troubles(&self) -> Vec<String> {
        if self.installing { Vec::new() } else { self.facts.troubles.clone() }
    }

    fn inventory(&self) -> Inventory {
        let resolution = |(name, closure): (&String, &Arc<Closure>)| {
            let files = closure.files.keys().filter_map(|path| path.to_str()?.parse().ok()).collect();
            (name.clone(), Resolution { files, problems: closure.problems.clone() })
        };
        let baseline = self.job.baseline.as_ref().map(|present| &present.baseline);
        let of_files = baseline.iter().flat_map(|baseline| baseline.components.values());
        let of_rules =
            baseline.iter().flat_map(|baseline| baseline.order.iter().flat_map(|rule| [&rule.first, &rule.then]));
        let ruled: BTreeSet<&str> = of_rules.map(String::as_str).collect();
        let mut names: BTreeSet<&str> =
            of_files.filter_map(|component| component.package.as_ref()).map(|package| package.name.as_str()).collect();
        names.extend(&ruled);
        // Needed only where files are missing.
        let has_missing_files = self.files.values().any(|found| *found == PathContent::Missing);
        Inventory {
            files: self.files.clone(),
            resolutions: self.closures.iter().map(resolution).collect(),
            packages: if has_missing_files { self.facts.installed(&names) } else { BTreeMap::new() },
            installed: self.facts.unpacked(&ruled),
        }
    }

    /// Waits until the next scan is due.
    fn wait(&mut self, wake: &OwnedFd) {
        let mut until = self.looked + if self.installing { LOOK_AT_INSTALLATION } else { LOOK };
        loop {
            let now = Instant::now();
            let Some(left) = until.checked_duration_since(now).filter(|left| !left.is_zero()) else { return };
            let Ok(watch) = &mut self.watch else {
                wait_at_most(wake, left);
                return;
            };
            let events = match watch.wait(left, wake) {
                Ok(events) => events,
                Err(error) => {
                    self.watch = Err(error.to_string());
                    return;
                }
            };
            if is_woken(wake) {
                return;
            }
            for event in events {
                let after = self.take_event(event);
                until = until.min(now + after);
            }
        }
    }

    /// Records a kernel event, and returns the delay until the next scan.
    fn take_event(&mut self, event: WatchEvent) -> Duration {
        match event {
            WatchEvent::Overflow | WatchEvent::Mounts => {
                (self.anew, self.closely) = (Anew::All, true);
                Duration::ZERO
            }
            WatchEvent::Change(change) => {
                let Some(name) = change.name else { return COALESCE };
                if !self.names.contains(&name) {
                    // Either a hard link to a monitored file, or an unrelated file.
                    return COALESCE;
                }
                self.changed_names.insert(name.clone());
                if self.changers.len() >= CHANGERS_MAX {
                    self.changers.clear();
                }
                if let Some(who) = process(change.process) {
                    self.changers.insert(name, who);
                }
                if change.goes_on { SETTLE } else { Duration::ZERO }
            }
        }
    }
}

fn is_in(wanted: &BTreeSet<AbsolutePath>, path: &Path) -> bool {
    path.to_str().and_then(|text| text.parse().ok()).is_some_and(|path: AbsolutePath| wanted.contains(&path))
}

fn wait_at_most(wake: &OwnedFd, limit: Duration) {
    let mut poll_fds = [rustix::event::PollFd::new(wake, rustix::event::PollFlags::IN)];
    let limit = rustix::event::Timespec {
        tv_sec: i64::try_from(limit.as_secs()).unwrap_or(2),
        tv_nsec: i64::from(limit.subsec_nanos()),
    };
    let _ = rustix::event::poll(&mut poll_fds, Some(&limit));
    drain(wake);
}

fn is_woken(wake: &OwnedFd) -> bool {
    rustix::io::read(wake, &mut [0_u8; 8]).is_ok()
}

/// Describes a process by its PID and command line. Returns `None` for this process and for invalid PIDs.
fn process(pid: i32) -> Option<String> {
    if pid <= 0 || u32::try_from(pid).ok() == Some(std::process::id()) {
        return None;
    }
    let cmdline = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let text = String::from_utf8_lossy(&cmdline).replace('\0', " ");
    let text: String = text.trim().chars().filter(|c| !c.is_control()).take(120).collect();
    Some(if text.is_empty() {
        format!("process {pid} (exited)")
    } else {
        format!("process {pid} ({text})")
    })
}
