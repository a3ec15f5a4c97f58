//! Records which files the processes of each cgroup open, with fanotify on the node's system disks.
//!
//! The kernel queues the events without waiting for this thread, and drops them if the queue is full. The trace is
//! therefore incomplete under load, and never delays a service.

use crate::used_files::{FILES_MAX, FileUse, UseTime, replace_bytecode_with_source};
use nix::errno::Errno;
use nix::sys::fanotify::{EventFFlags, Fanotify, FanotifyEvent, InitFlags, MarkFlags, MaskFlags};
use nonpoison::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::fs::FileType;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::ops::Bound;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::thread::Thread;
use std::time::{Duration, Instant, UNIX_EPOCH};

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// After this many events, the trace pauses for the rest of the period. An event takes about 10 µs.
const EVENTS_PER_PERIOD_MAX: usize = 50_000;
const BUDGET_PERIOD: Duration = Duration::from_secs(60);

/// The uses that are kept for all cgroups together. Most belong to no service, and are never taken.
const USES_MAX: usize = 20_000;

/// How long the uses of a cgroup are kept after its latest one. A service takes them when its start has ended.
const RETENTION: Duration = Duration::from_secs(600);

/// Collects the events of a burst, so that the thread is not woken for each.
const BATCH_DELAY: Duration = Duration::from_millis(2);

/// The time after which an idle thread notices that the trace has been dropped.
const IDLE_TIMEOUT: Timespec = Timespec { tv_sec: 30, tv_nsec: 0 };

/// The time of the latest use of each path, by the directory of the cgroup.
type UsesByCgroup = BTreeMap<PathBuf, HashMap<(PathBuf, FileUse), UseTime>>;

/// A running trace. Its reader has normal priority, so a real-time thread must not take its uses.
#[derive(Debug)]
pub struct FileTrace {
    uses: Arc<Mutex<UsesByCgroup>>,
    /// The events of the current period.
    event_count: Arc<AtomicUsize>,
    thread: Thread,
}

struct TraceReader {
    events: Fanotify,
    dirs: Vec<PathBuf>,
    uses: Weak<Mutex<UsesByCgroup>>,
    event_count: Arc<AtomicUsize>,
    /// The last known cgroup of each process, for the events that are read after its exit.
    cgroups: HashMap<i32, PathBuf>,
}

impl FileTrace {
    /// Traces the file systems of these directories, which must be local and never be unmounted.
    pub fn start(dirs: Vec<PathBuf>) -> io::Result<Self> {
        let flags = InitFlags::FAN_CLASS_NOTIF | InitFlags::FAN_CLOEXEC | InitFlags::FAN_NONBLOCK;
        let access = EventFFlags::O_RDONLY
            | EventFFlags::O_NONBLOCK
            | EventFFlags::O_LARGEFILE
            | EventFFlags::O_CLOEXEC;
        let (events, uses) = (Fanotify::init(flags, access)?, Arc::default());
        let (event_count, cgroups) = (Arc::<AtomicUsize>::default(), HashMap::new());
        let reader = TraceReader {
            events,
            dirs,
            uses: Arc::downgrade(&uses),
            event_count: event_count.clone(),
            cgroups,
        };
        reader.change_marks(MarkFlags::FAN_MARK_ADD)?;
        let thread = std::thread::Builder::new().name("file-trace".to_owned()).spawn(|| reader.run())?;
        Ok(Self { uses, event_count, thread: thread.thread().clone() })
    }

    /// Whether the thread has ended after an error.
    pub fn has_failed(&self) -> bool {
        Arc::weak_count(&self.uses) == 0
    }

    /// Renews the budget and ends a pause, because a service may be about to read its files. Takes no lock.
    pub fn resume(&self) {
        self.event_count.store(0, Ordering::Relaxed);
        self.thread.unpark();
    }

    /// Removes the uses in these cgroups and below them, and returns those that are not older than `since`.
    pub fn take_uses(&self, roots: &[PathBuf], since: Instant) -> Vec<(PathBuf, FileUse, UseTime)> {
        let (mut all, mut taken) = (self.uses.lock(), Vec::new());
        for root in roots {
            let from_root = all.range::<Path, _>((Bound::Included(root.as_path()), Bound::Unbounded));
            let cgroups: Vec<PathBuf> =
                from_root.map(|(cgroup, _)| cgroup).take_while(|it| it.starts_with(root)).cloned().collect();
            let uses = cgroups.iter().filter_map(|cgroup| all.remove(cgroup)).flatten();
            taken.extend(
                uses.filter(|(_, time)| time.at >= since).map(|((path, how), time)| (path, how, time)),
            );
        }
        taken
    }
}

impl TraceReader {
    fn change_marks(&self, action: MarkFlags) -> io::Result<()> {
        let mask = MaskFlags::FAN_OPEN | MaskFlags::FAN_CLOSE_WRITE | MaskFlags::FAN_ONDIR;
        for dir in &self.dirs {
            match self.events.mark(action | MarkFlags::FAN_MARK_FILESYSTEM, mask, rustix::fs::CWD, Some(dir))
            {
                // The directory does not exist, or the mark of its file system has been removed already.
                Ok(()) | Err(Errno::ENOENT) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Returns when the trace is dropped. [`FileTrace::has_failed`] shows an earlier end.
    fn run(mut self) -> io::Result<()> {
        while self.uses.strong_count() > 0 {
            let (end, count) = (Instant::now() + BUDGET_PERIOD, self.event_count.clone());
            let is_exhausted = || count.load(Ordering::Relaxed) >= EVENTS_PER_PERIOD_MAX;
            count.store(0, Ordering::Relaxed);
            while !is_exhausted() && Instant::now() < end && self.uses.strong_count() > 0 {
                count.fetch_add(self.read_batch()?, Ordering::Relaxed);
            }
            if is_exhausted() {
                self.change_marks(MarkFlags::FAN_MARK_REMOVE)?;
                // A queued event keeps its file and its mount in use.
                while self.record_queued() > 0 {}
                while is_exhausted()
                    && let Some(left) = end.checked_duration_since(Instant::now())
                {
                    std::thread::park_timeout(left);
                }
                self.change_marks(MarkFlags::FAN_MARK_ADD)?;
            }
            self.cgroups = HashMap::new();
            if let Some(uses) = self.uses.upgrade() {
                uses.lock().retain(|_, uses| uses.values().any(|time| time.at.elapsed() < RETENTION));
            }
        }
        Ok(())
    }

    /// Waits for events, and returns their number.
    fn read_batch(&mut self) -> io::Result<usize> {
        let count = self.record_queued();
        if count == 0 {
            std::thread::sleep(BATCH_DELAY);
            let descriptor = self.events.as_fd();
            match rustix::event::poll(&mut [PollFd::new(&descriptor, PollFlags::IN)], Some(&IDLE_TIMEOUT)) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(count)
    }

    fn record_queued(&mut self) -> usize {
        let batch = match self.events.read_events() {
            Ok(batch) => batch,
            Err(Errno::EAGAIN) => return 0,
            // The kernel could not open the file of an event, and has dropped that.
            Err(_) => return 1,
        };
        let own_pid = std::process::id().cast_signed();
        let mut by_process: BTreeMap<i32, Vec<(PathBuf, FileUse, UseTime)>> = BTreeMap::new();
        // The PID is 0 if the process is in an outer PID namespace.
        for event in batch.iter().filter(|event| ![0, own_pid].contains(&event.pid())) {
            if let Some(used) = parse_event(event) {
                by_process.entry(event.pid()).or_default().push(used);
            }
        }
        let count = batch.len();
        drop(batch);
        by_process.into_iter().for_each(|(pid, uses)| self.record_uses(pid, uses));
        count
    }

    fn record_uses(&mut self, pid: i32, new: Vec<(PathBuf, FileUse, UseTime)>) {
        self.cgroups.extend(find_cgroup(pid).map(|cgroup| (pid, cgroup)));
        let Some((cgroup, shared)) = self.cgroups.get(&pid).zip(self.uses.upgrade()) else { return };
        let mut all = shared.lock();
        if !all.contains_key(cgroup) && all.values().map(HashMap::len).sum::<usize>() >= USES_MAX {
            let largest = all.iter().max_by_key(|(_, uses)| uses.len()).map(|(cgroup, _)| cgroup.clone());
            largest.and_then(|cgroup| all.remove(&cgroup));
        }
        let known = all.entry(cgroup.clone()).or_default();
        for (path, how, time) in new {
            let used = (path, how);
            if known.len() < FILES_MAX || known.contains_key(&used) {
                known.insert(used, time);
            }
        }
    }
}

fn parse_event(event: &FanotifyEvent) -> Option<(PathBuf, FileUse, UseTime)> {
    let (descriptor, at) = (event.fd()?, Instant::now());
    let opened = Path::new("/proc/self/fd").join(descriptor.as_raw_fd().to_string()).read_link().ok()?;
    if event.mask().contains(MaskFlags::FAN_CLOSE_WRITE) {
        let time = UseTime { at, file_changed_at: None };
        return FileUse::Written.is_relevant(&opened).then_some((opened, FileUse::Written, time));
    }
    let path = replace_bytecode_with_source(opened.clone()).filter(|path| FileUse::Read.is_relevant(path))?;
    let file = rustix::fs::fstat(descriptor).ok()?;
    let how = if FileType::from_raw_mode(file.st_mode).is_dir() { FileUse::Listed } else { FileUse::Read };
    // The kernel's timestamps are coarse, and whole seconds keep a change from appearing later than it was.
    let changed = u64::try_from(file.st_ctime)
        .ok()
        .and_then(|seconds| UNIX_EPOCH.checked_add(Duration::from_secs(seconds)));
    let file_changed_at =
        changed.filter(|_| path == opened).and_then(|changed| at.checked_sub(changed.elapsed().ok()?));
    how.is_relevant(&path).then_some((path, how, UseTime { at, file_changed_at }))
}

/// `None` if the process has exited.
fn find_cgroup(pid: i32) -> Option<PathBuf> {
    let table = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    Some(Path::new(CGROUP_ROOT).join(table.lines().find_map(|line| line.strip_prefix("0::/"))?))
}
