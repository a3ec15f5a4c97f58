//! The thread that monitors components.
//!
//! The observer scans immediately when the kernel reports a change, and otherwise every two seconds, at the cost of one
//! `lstat` per file. Changes without a notification (writes through a memory mapping) are detected by rereading some
//! of the files in each scan, so that all are covered within 30 seconds unless their total size exceeds the budget
//! ([`reread`]). If the kernel's event queue overflows, all files are reread immediately. The directories of the
//! dependency closures are compared every 30 seconds and after each mount, because no notification reports that a path
//! leads to another directory.
//!
//! All of its state can be rebuilt, and the thread is restarted if it fails.

use super::closures::Closures;
use super::facts::PackageCache;
use super::reread::{self, RereadSchedule};
use super::{Observation, WatchJob};
use baselines::evaluation::{self, EvaluationInput};
use baselines::inventory::{Inventory, PathContent, Resolution};
use file_dependencies::{Closure, Reason};
use inventory::{FileScanner, ProcessScanner, ScannedState, StaleMapping, Watch, WatchEvent};
use model::AbsolutePath;
use model::stored::Component;
use node_data::clock;
use nonpoison::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The interval between scans. Scanning 100 files takes 0.25 ms.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);

/// The scan interval while packages are being installed. Only the release of a lock shows that an installation is done.
const INSTALLATION_SCAN_INTERVAL: Duration = Duration::from_millis(200);

/// The interval between scans of the files that processes have loaded, unless a file has changed. A scan costs about
/// 50 microseconds per process.
const PROCESS_SCAN_INTERVAL: Duration = Duration::from_secs(30);

/// The scan delay after a change that may be irrelevant. Changes usually come in bursts.
const COALESCE_DELAY: Duration = Duration::from_millis(20);

/// The scan delay after a write to a file that is still open, which gives further writes time to complete.
const WRITE_SETTLE_DELAY: Duration = Duration::from_millis(10);

/// The maximum number of file names for which the modifying process is remembered.
const CHANGED_BY_MAX: usize = 1_024;

/// The channels through which the thread receives its job and publishes its observations.
pub(super) struct Channels {
    pub(super) job: Box<dyn Fn() -> Arc<WatchJob> + Send>,
    pub(super) wake: Arc<OwnedFd>,
    pub(super) publish: Box<dyn Fn(Observation) + Send>,
    pub(super) last_scan: Arc<Mutex<Instant>>,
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
            *channels.last_scan.lock() = Instant::now();
            continue;
        }
        scans = job.scans;
        let observer = observer.get_or_insert_with(Observer::new);
        observer.set_job(&job);
        observer.scan();
        if let Some(observation) = observer.changed_observation() {
            (channels.publish)(observation);
        }
        *channels.last_scan.lock() = Instant::now();
        observer.wait_for_next_scan(&channels.wake);
    }
}

fn wait_for_wake(wake: &OwnedFd) {
    let mut poll_fds = [rustix::event::PollFd::new(wake, rustix::event::PollFlags::IN)];
    let limit = rustix::event::Timespec { tv_sec: 10, tv_nsec: 0 };
    let _ = rustix::event::poll(&mut poll_fds, Some(&limit));
    drain_eventfd(wake);
}

fn drain_eventfd(wake: &OwnedFd) {
    let _ = rustix::io::read(wake, &mut [0_u8; 8]);
}

struct Observer {
    job: Arc<WatchJob>,
    scanner: FileScanner,
    watch: Result<Watch, String>,
    package_cache: PackageCache,
    closures: Closures,
    /// The last observed state of every monitored file.
    files: BTreeMap<AbsolutePath, PathContent>,
    /// The base names of the monitored files.
    names: BTreeSet<OsString>,
    changed_by: HashMap<OsString, String>,
    /// The base names of files that were reported as changed, in any directory.
    changed_names: BTreeSet<OsString>,
    /// Whether an unmonitored file has changed in a watched directory. It may be one that a closure lacks.
    has_other_changes: bool,
    last_problem_resolve: Instant,
    /// Whether the next scan rereads all files, even if their metadata is unchanged.
    force_reread: bool,
    /// Whether the next scan looks up packages and symbols for all files, including those that match the baseline.
    describe_all: bool,
    last_scan: Instant,
    /// The time at which the directories of the closures are compared next.
    next_dir_scan: Instant,
    /// Whether a package manager was running during the scan.
    installing: bool,
    reread: RereadSchedule,
    /// The time of the last process scan.
    last_process_scan: Option<Instant>,
    stale: BTreeMap<String, BTreeSet<StaleMapping>>,
    used: BTreeMap<String, BTreeSet<AbsolutePath>>,
    published: Option<Published>,
}

/// The last published state, used to suppress unchanged observations.
#[derive(PartialEq)]
struct Published {
    job: Arc<WatchJob>,
    files: BTreeMap<AbsolutePath, PathContent>,
    closures: BTreeMap<String, Arc<Closure>>,
    stale: BTreeMap<String, BTreeSet<StaleMapping>>,
    used: BTreeMap<String, BTreeSet<AbsolutePath>>,
    judgement: Option<evaluation::Evaluation>,
    package_errors: Vec<String>,
    installing: bool,
}

impl Observer {
    fn new() -> Self {
        Self {
            job: Arc::default(),
            scanner: FileScanner::default(),
            watch: Watch::new().map_err(|error| error.to_string()),
            package_cache: PackageCache::read(),
            closures: Closures::default(),
            files: BTreeMap::new(),
            names: BTreeSet::new(),
            changed_by: HashMap::new(),
            changed_names: BTreeSet::new(),
            has_other_changes: false,
            last_problem_resolve: Instant::now(),
            force_reread: false,
            describe_all: true,
            last_scan: Instant::now(),
            next_dir_scan: Instant::now(),
            installing: false,
            reread: RereadSchedule::default(),
            last_process_scan: None,
            stale: BTreeMap::new(),
            used: BTreeMap::new(),
            published: None,
        }
    }

    /// Switches to `job`, and invalidates the state that the change affects.
    fn set_job(&mut self, job: &Arc<WatchJob>) {
        if *self.job == **job {
            return;
        }
        self.closures.retain_subjects(|name| self.job.subjects.get(name) == job.subjects.get(name));
        if self.job.scans != job.scans {
            self.closures.invalidate_all();
            (self.force_reread, self.describe_all) = (true, true);
        }
        if self.job.cgroups != job.cgroups {
            self.last_process_scan = None;
        }
        self.job = job.clone();
    }

    /// Runs one scan of files, dependency closures and processes.
    fn scan(&mut self) {
        self.last_scan = Instant::now();
        // Checked before the scan and again before the comparison. An installer that finishes in between has changed
        // the scanned files, and has made the databases that were read earlier stale.
        self.installing = self.package_cache.is_installing();
        if self.package_cache.refresh(self.installing) {
            // Newly installed programs can be found now, and new files have an owning package.
            self.closures.invalidate_all();
            self.describe_all = true;
        }
        let force_reread = std::mem::take(&mut self.force_reread);
        let mut changed = self.scan_files(force_reread);
        self.invalidate_closures(&changed);
        let was_resolved = self.closures.resolve(&self.job.subjects);
        if was_resolved {
            changed.extend(self.scan_files(false));
        }
        if was_resolved || !changed.is_empty() {
            self.add_watches();
        }
        self.describe_files(&changed);
        let is_due =
            self.last_process_scan.is_none_or(|scanned_at| scanned_at.elapsed() >= PROCESS_SCAN_INTERVAL);
        if is_due || !changed.is_empty() || !self.stale.is_empty() {
            self.scan_processes();
        }
    }

    /// Returns the files to monitor: those in the baseline for resources that can run here, and their current
    /// dependencies.
    fn monitored_paths(&self) -> BTreeSet<AbsolutePath> {
        let mut monitored = BTreeSet::new();
        if let Some(present) = &self.job.baseline {
            for name in self.job.resources.values() {
                let subject = present.baseline.subjects.get(name);
                monitored.extend(subject.into_iter().flat_map(|subject| subject.files.iter().cloned()));
            }
            monitored
                .extend(baselines::evaluation::unreferenced_files(&present.baseline).into_iter().cloned());
        }
        for closure in self.closures.by_subject().values() {
            monitored.extend(closure.files.keys().filter_map(|path| path.to_str()?.parse().ok()));
        }
        monitored
    }

    /// Scans all files, and returns those that have changed.
    fn scan_files(&mut self, force_reread: bool) -> BTreeSet<AbsolutePath> {
        let monitored = self.monitored_paths();
        self.scanner
            .retain_paths(|path| path == Path::new("/etc/ld.so.cache") || contains_path(&monitored, path));
        self.files.retain(|path, _| monitored.contains(path));
        let reread = if force_reread { BTreeSet::new() } else { self.paths_to_reread(&monitored) };
        let mut changed = BTreeSet::new();
        for path in &monitored {
            let scan_result = if force_reread || reread.contains(path) {
                self.scanner.scan_uncached(path.as_path())
            } else {
                self.scanner.scan(path.as_path())
            };
            if scan_result.has_changed {
                changed.insert(path.clone());
            }
        }
        changed
    }

    /// Returns the files to reread in this scan even if their metadata is unchanged.
    fn paths_to_reread(&mut self, monitored: &BTreeSet<AbsolutePath>) -> BTreeSet<AbsolutePath> {
        let size = |path| self.scanner.size(AbsolutePath::as_path(path));
        let files: Vec<(&AbsolutePath, u64)> = monitored.iter().map(|path| (path, size(path))).collect();
        self.reread.due_files(&files, reread::REREAD_PERIOD.as_secs() / SCAN_INTERVAL.as_secs())
    }

    fn add_watches(&mut self) {
        let monitored = self.monitored_paths();
        self.names =
            monitored.iter().filter_map(|path| path.as_path().file_name()).map(OsString::from).collect();
        let Ok(watch) = &mut self.watch else { return };
        let dirs: BTreeSet<&Path> = self
            .closures
            .dirs()
            .into_iter()
            .chain(monitored.iter().filter_map(|path| path.as_path().parent()))
            .chain([Path::new("/etc"), Path::new("/var/lib/dpkg"), Path::new("/var/lib/rpm")])
            .collect();
        watch.add(dirs, monitored.iter().map(AbsolutePath::as_path));
    }

    /// Invalidates the closures that the `changed` files, or other changes since the last scan, can affect.
    fn invalidate_closures(&mut self, changed: &BTreeSet<AbsolutePath>) {
        for path in changed {
            self.closures.invalidate_file(path.as_path());
        }
        // An unmonitored file with the name of a monitored one has changed. It may shadow that file in a search path.
        let changed_here =
            |name: &OsString| changed.iter().any(|path| path.as_path().file_name() == Some(name));
        let is_elsewhere = std::mem::take(&mut self.changed_names).iter().any(|name| !changed_here(name));
        if self.scanner.scan(Path::new("/etc/ld.so.cache")).has_changed || is_elsewhere {
            self.closures.invalidate_all();
        }
        if self.last_scan >= self.next_dir_scan {
            self.next_dir_scan = self.last_scan + reread::REREAD_PERIOD;
            self.closures.invalidate_changed_dirs();
            self.has_other_changes |= self.watch.as_ref().map_or(true, Watch::is_partial);
        }
        let may_be_repaired = self.has_other_changes && self.last_problem_resolve.elapsed() >= SCAN_INTERVAL;
        if may_be_repaired || !changed.is_empty() {
            (self.has_other_changes, self.last_problem_resolve) = (false, Instant::now());
            self.closures.invalidate_incomplete();
        }
    }

    /// Looks up the package and symbols of files that are new or changed.
    fn describe_files(&mut self, changed: &BTreeSet<AbsolutePath>) {
        let describe_all = std::mem::take(&mut self.describe_all);
        let monitored = self.monitored_paths();
        let baseline = self.job.baseline.clone();
        let validated = |path: &AbsolutePath| {
            baseline.as_ref().and_then(|verified| verified.baseline.components.get(path))
        };
        for path in changed {
            self.package_cache.mark_changed(path.as_path());
        }
        let is_validated = |looker: &FileScanner, path: &AbsolutePath, validated: Option<&Component>| {
            let content = match looker.last_seen(path.as_path()) {
                Some(ScannedState::Present { content, .. }) => Some(content),
                _ => None,
            };
            validated.is_some_and(|validated| Some(&validated.content) == content)
        };
        let todo: Vec<&AbsolutePath> = monitored
            .iter()
            .filter(|path| describe_all || changed.contains(*path) || !self.files.contains_key(*path))
            .collect();
        let unknown =
            todo.iter().filter(|path| describe_all || !is_validated(&self.scanner, path, validated(path)));
        self.package_cache.look_up_owners(unknown.map(|path| path.as_path()));
        for path in todo {
            let Some(raw) = self.scanner.last_seen(path.as_path()) else { continue };
            let known = validated(path).filter(|_| !describe_all);
            let found = self.package_cache.describe_file(path, raw, known);
            self.files.insert(path.clone(), found);
        }
    }

    /// Finds the files that processes of resources have loaded, and the processes that still use replaced files.
    fn scan_processes(&mut self) {
        self.last_process_scan = Some(Instant::now());
        let mut processes = ProcessScanner::new();
        self.stale.clear();
        self.used.clear();
        for (resource, dir) in &self.job.cgroups {
            let Some(subject) = self.job.resources.get(resource) else { continue };
            let Some(closure) = self.closures.by_subject().get(subject) else { continue };
            let pids = std::fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
            for pid in pids.lines().filter_map(|line| line.parse().ok()) {
                let loaded = processes.loaded_files(pid, |path| closure.files.contains_key(path));
                if !loaded.stale.is_empty() {
                    self.stale.entry(resource.clone()).or_default().extend(loaded.stale);
                }
                let is_unresolved = |path: &&PathBuf| {
                    let known = closure.files.get(*path);
                    // A loaded extension is recorded too, so that the nodes that lack it notice.
                    known.is_none_or(|reason| matches!(reason, Reason::Used | Reason::Extension))
                        && inventory::is_installed(path)
                };
                let used =
                    loaded.files.iter().filter(is_unresolved).filter_map(|path| path.to_str()?.parse().ok());
                self.used.entry(subject.clone()).or_default().extend(used);
            }
        }
    }

    /// Returns the current observation if it differs from the last published one.
    fn changed_observation(&mut self) -> Option<Observation> {
        self.installing |= self.package_cache.is_installing() || self.package_cache.has_changed();
        let inventory = self.inventory();
        let judgement = match (&self.job.baseline, &self.job.node) {
            (Some(present), Some(node)) => Some(evaluation::evaluate(&EvaluationInput {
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
            closures: self.closures.by_subject().clone(),
            stale: self.stale.clone(),
            used: self.used.clone(),
            judgement: judgement.clone(),
            package_errors: self.package_errors(),
            installing: self.installing,
        };
        if self.published.as_ref() == Some(&published) {
            return None;
        }
        self.published = Some(published);
        let changer = |path: &AbsolutePath| {
            let who = self.changed_by.get(path.as_path().file_name()?)?;
            Some((path.to_string(), who.clone()))
        };
        Some(Observation {
            job: self.job.clone(),
            closures: self.closures.by_subject().clone(),
            judgement,
            installing: self.installing,
            changed_by: self.files.keys().filter_map(changer).collect(),
            stale: self.stale.clone(),
            used: self.used.clone(),
            package_errors: self.package_errors(),
            watch_error: self.watch.as_ref().err().cloned(),
            inventory,
        })
    }

    /// Returns the package database errors, except during an installation, when a database can be inconsistent briefly.
    fn package_errors(&self) -> Vec<String> {
        if self.installing { Vec::new() } else { self.package_cache.errors.clone() }
    }

    fn inventory(&self) -> Inventory {
        let resolution = |(name, closure): (&String, &Arc<Closure>)| {
            let files = closure.files.keys().filter_map(|path| path.to_str()?.parse().ok()).collect();
            (name.clone(), Resolution { files, problems: closure.problems.clone() })
        };
        let baseline = self.job.baseline.as_ref().map(|present| &present.baseline);
        let of_files = baseline.iter().flat_map(|baseline| baseline.components.values());
        let of_rules = baseline
            .iter()
            .flat_map(|baseline| baseline.order.iter().flat_map(|rule| [&rule.first, &rule.then]));
        let ruled: BTreeSet<&str> = of_rules.map(String::as_str).collect();
        let mut names: BTreeSet<&str> = of_files
            .filter_map(|component| component.package.as_ref())
            .map(|package| package.name.as_str())
            .collect();
        names.extend(&ruled);
        // Needed only where files are missing.
        let has_missing_files = self.files.values().any(|found| *found == PathContent::Missing);
        Inventory {
            files: self.files.clone(),
            resolutions: self.closures.by_subject().iter().map(resolution).collect(),
            packages: if has_missing_files {
                self.package_cache.installed_versions(&names)
            } else {
                BTreeMap::new()
            },
            renamed: self.package_cache.renamed_packages(&names),
            installed: self.package_cache.unpack_times(&ruled),
        }
    }

    /// Waits until the next scan is due.
    fn wait_for_next_scan(&mut self, wake: &OwnedFd) {
        let mut until =
            self.last_scan + if self.installing { INSTALLATION_SCAN_INTERVAL } else { SCAN_INTERVAL };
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
            for event in events {
                let after = self.handle_event(event);
                until = until.min(now + after);
            }
            if consume_wakeup(wake) {
                return;
            }
        }
    }

    /// Records a kernel event, and returns the delay until the next scan.
    fn handle_event(&mut self, event: WatchEvent) -> Duration {
        match event {
            WatchEvent::Overflow => {
                self.closures.invalidate_all();
                self.force_reread = true;
                Duration::ZERO
            }
            // A file or directory that a mount replaces has another device or inode number, which the scan notices.
            WatchEvent::Mounts => {
                self.closures.invalidate_incomplete();
                self.next_dir_scan = self.last_scan;
                Duration::ZERO
            }
            WatchEvent::Change(change) => {
                let Some(name) = change.name else { return COALESCE_DELAY };
                if !self.names.contains(&name) {
                    // Either a hard link to a monitored file, or an unrelated file.
                    self.has_other_changes = true;
                    return COALESCE_DELAY;
                }
                self.changed_names.insert(name.clone());
                if self.changed_by.len() >= CHANGED_BY_MAX {
                    self.changed_by.clear();
                }
                if let Some(who) = describe_process(change.process) {
                    self.changed_by.insert(name, who);
                }
                if change.is_in_progress { WRITE_SETTLE_DELAY } else { Duration::ZERO }
            }
        }
    }
}

fn contains_path(monitored: &BTreeSet<AbsolutePath>, path: &Path) -> bool {
    path.to_str()
        .and_then(|text| text.parse().ok())
        .is_some_and(|path: AbsolutePath| monitored.contains(&path))
}

fn wait_at_most(wake: &OwnedFd, limit: Duration) {
    let mut poll_fds = [rustix::event::PollFd::new(wake, rustix::event::PollFlags::IN)];
    let limit = rustix::event::Timespec {
        tv_sec: i64::try_from(limit.as_secs()).unwrap_or(2),
        tv_nsec: i64::from(limit.subsec_nanos()),
    };
    let _ = rustix::event::poll(&mut poll_fds, Some(&limit));
    drain_eventfd(wake);
}

fn consume_wakeup(wake: &OwnedFd) -> bool {
    rustix::io::read(wake, &mut [0_u8; 8]).is_ok()
}

/// Describes a process by its PID and command line. Returns `None` for this process and for invalid PIDs.
fn describe_process(pid: i32) -> Option<String> {
    if pid <= 0 || u32::try_from(pid).ok() == Some(std::process::id()) {
        return None;
    }
    let cmdline = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let text = model::SecretMask::mask_command_line(&cmdline);
    let text: String = text.trim().chars().filter(|c| !c.is_control()).take(120).collect();
    Some(if text.is_empty() { format!("process {pid} (exited)") } else { format!("process {pid} ({text})") })
}
