//! Examines the parts of the real node that a drill used: whether they have changed, and whether the copy hid a problem.

use model::Timestamp;
use observation::sockets::BoundSocket;
use resource_api::drill::Footprint;
use resource_api::listener::Listener;
use rustix::fs::StatVfsMountFlags;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// A file system with less free space is considered full.
const FREE_BYTES_MIN: u64 = 64 << 10;

/// The owner and mode of a file, and its inode number and change time.
type FileState = Option<([u32; 3], (u64, i64, i64))>;

/// One look at the node. Paths that several footprints share are examined once.
#[derive(Debug, Default)]
pub struct Scan {
    files: HashMap<PathBuf, FileState>,
    listeners: Option<Vec<BoundSocket>>,
    settings: Option<Vec<(&'static str, String)>>,
}

impl Scan {
    /// The current value for [`Footprint::stamp`]. It is comparable only within one version of this program.
    pub fn stamp(&mut self, footprint: &Footprint) -> u64 {
        let mut hasher = DefaultHasher::new();
        footprint.read.iter().for_each(|path| self.file_state(path).hash(&mut hasher));
        for path in &footprint.traversed {
            self.file_state(path).map(|(access, _)| access).hash(&mut hasher);
        }
        self.settings.get_or_insert_with(crate::supervisor::network::read_settings).hash(&mut hasher);
        self.hidden_obstacle(footprint).hash(&mut hasher);
        hasher.finish()
    }

    /// Whether a path that was read has changed between two Unix times, as seconds and nanoseconds.
    pub(crate) fn has_changed_within(&mut self, footprint: &Footprint, period: [(i64, i64); 2]) -> bool {
        let mut states = footprint.read.iter().filter_map(|path| self.file_state(path));
        states.any(|(_, (_, seconds, nanos))| (period[0]..=period[1]).contains(&(seconds, nanos)))
    }

    /// The latest change of a path that was read, or of a directory above it.
    pub fn find_latest_change(&mut self, footprint: &Footprint) -> Option<Timestamp> {
        let states = footprint.read.iter().filter_map(|path| self.file_state(path));
        let seconds = states.map(|(_, (_, seconds, _))| seconds).max()?;
        Some(Timestamp::from_unix_ms(u64::try_from(seconds).ok()?.saturating_mul(1_000)))
    }

    fn file_state(&mut self, path: &Path) -> FileState {
        if let Some(known) = self.files.get(path) {
            return *known;
        }
        let state = path.symlink_metadata().ok().map(|file| {
            ([file.mode(), file.uid(), file.gid()], (file.ino(), file.ctime(), file.ctime_nsec()))
        });
        *self.files.entry(path.to_owned()).or_insert(state)
    }

    pub(crate) fn hidden_obstacle(&mut self, footprint: &Footprint) -> Option<String> {
        let taken = footprint.listeners.iter().find_map(|needed| self.port_obstacle(*needed));
        taken.or_else(|| footprint.written.iter().find_map(|dir| write_obstacle(dir)))
    }

    pub(crate) fn port_obstacle(&mut self, needed: Listener) -> Option<String> {
        let used = self.listeners.get_or_insert_with(list_node_sockets);
        let is_taken = used.iter().any(|used| used.listener.conflicts_with(&needed));
        is_taken.then(|| format!("another program listens on {needed}"))
    }
}

fn write_obstacle(dir: &Path) -> Option<String> {
    let usage = rustix::fs::statvfs(dir).ok()?;
    let has_no_inodes = usage.f_files > 0 && usage.f_favail == 0;
    let has_no_blocks = usage.f_blocks > 0 && usage.f_bavail.saturating_mul(usage.f_frsize) < FREE_BYTES_MIN;
    let problem = match usage.f_flag.contains(StatVfsMountFlags::RDONLY) {
        true => "read-only",
        false if has_no_blocks || has_no_inodes => "full",
        false => return None,
    };
    Some(format!("the service writes to {}, whose file system is {problem}", dir.display()))
}

/// The listeners of the node. If the kernel cannot list them, no port counts as taken, and the evidence says so.
fn list_node_sockets() -> Vec<BoundSocket> {
    observation::sockets::list_bound().unwrap_or_default()
}

/// The first port that only `new` listens on, and that a program outside its footprint uses on this node. The service
/// itself may use it already, if an administrator has reloaded it.
pub fn find_added_port_in_use(current: &Footprint, new: &Footprint) -> Option<u16> {
    let is_added =
        |added: &&Listener| current.listeners.iter().all(|it| it.address.port() != added.address.port());
    let mut used = list_node_sockets();
    used.retain(|used| {
        new.listeners.iter().filter(is_added).any(|needed| used.listener.conflicts_with(needed))
    });
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten().map(|entry| entry.path());
    for process in
        processes.filter(|dir| dir.join("exe").read_link().is_ok_and(|exe| new.read.contains(&exe)))
    {
        let files = process.join("fd").read_dir().into_iter().flatten().flatten();
        let mut files = files.filter_map(|entry| entry.path().read_link().ok());
        while let Some(file) = files.next().filter(|_| !used.is_empty()) {
            used.retain(|used| file.as_os_str() != format!("socket:[{}]", used.inode).as_str());
        }
    }
    used.first().map(|used| used.listener.address.port())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn port_of_another_program_is_an_obstacle_while_it_listens() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let obstacle = |ip: [u8; 4]| {
            let footprint = Footprint {
                listeners: vec![Listener::from_tcp_address((ip, port).into())],
                ..Footprint::default()
            };
            Scan::default().hidden_obstacle(&footprint)
        };
        assert_eq!(obstacle([0; 4]), Some(format!("another program listens on TCP port {port}")));
        assert_eq!(obstacle([127, 0, 0, 2]), None);
    }

    #[test]
    fn stamp_follows_content_of_read_files_and_only_access_of_others() {
        let dir = tempfile::tempdir().unwrap();
        let (config, log) = (dir.path().join("config"), dir.path().join("log"));
        [&config, &log].into_iter().for_each(|path| std::fs::write(path, "a").unwrap());
        let footprint =
            Footprint { read: vec![config.clone()], traversed: vec![log.clone()], ..Footprint::default() };
        let stamp = || Scan::default().stamp(&footprint);
        let first = stamp();
        std::fs::write(&log, "more").unwrap();
        assert_eq!(stamp(), first);
        std::fs::set_permissions(&log, std::fs::Permissions::from_mode(0o400)).unwrap();
        let second = stamp();
        assert_ne!(second, first);
        std::fs::rename(&log, &config).unwrap();
        assert_ne!(stamp(), second);
    }
}
