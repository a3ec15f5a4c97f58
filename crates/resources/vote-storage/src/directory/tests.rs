//! Tests of races, crashes and corruption in real directories.

use super::numbered::NumberedFiles;
use crate::storage::{Backend, VersionKind};
use crate::{Found, Place, Replacement, StorageError, Version, VoteStorage};
use rustix::fs::{Timespec, Timestamps, UTIME_OMIT, utimensat};
use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tokio::time::Instant;

/// Long enough that an event which has not occurred by then never will.
const PATIENCE: Duration = Duration::from_secs(60);

fn soon() -> Instant {
    Instant::now() + PATIENCE
}

fn open(dir: &Path) -> VoteStorage {
    Place::parse(&format!("dir:{}", dir.display())).unwrap().open(None).unwrap()
}

async fn read(storage: &VoteStorage) -> Found {
    storage.read(soon()).await.unwrap()
}

/// Reads the record and replaces it.
async fn change(storage: &VoteStorage, record: &[u8]) -> Replacement {
    let version = read(storage).await.version;
    storage.replace(&version, record, soon()).await.unwrap()
}

fn file(dir: &Path, number: u64) -> std::path::PathBuf {
    dir.join(format!("vote-{number:020}"))
}

/// The file number of a version, or 0 if there is no record.
fn number(version: &Version) -> u64 {
    let VersionKind::File(file) = &version.0 else { panic!("expected a file version") };
    file.map_or(0, |file| file.number)
}

/// The names in a directory, excluding the record's own files.
fn other_names(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| !name.starts_with("vote-0")).collect()
}

#[tokio::test]
async fn a_record_is_read_and_replaced_by_whoever_knows_the_newest() {
    let dir = tempfile::tempdir().unwrap();
    let (writer, other) = (open(dir.path()), open(dir.path()));
    let empty = read(&writer).await;
    assert_eq!((&empty.record, empty.is_latest_change), (&None, false));
    let Replacement::Replaced(first) = writer.replace(&empty.version, b"a", soon()).await.unwrap() else {
        panic!("there is no concurrent writer")
    };
    assert_eq!(other.replace(&empty.version, b"b", soon()).await.unwrap(), Replacement::Changed);
    let found = read(&other).await;
    assert_eq!((&found.version, found.record.as_deref()), (&first, Some(b"a".as_slice())));
    assert!(!found.is_latest_change && read(&writer).await.is_latest_change);
    assert!(matches!(other.replace(&first, b"", soon()).await.unwrap(), Replacement::Replaced(_)));
    let found = read(&writer).await;
    assert_eq!((found.record.as_deref(), found.is_latest_change), (Some(b"".as_slice()), false));
    assert_eq!(other_names(dir.path()), [""; 0]);
    let error = writer.replace(&found.version, &[0; 4097], soon()).await.unwrap_err().to_string();
    assert!(error.contains("4097") && error.contains("4096"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_racing_writers_exactly_one_wins_each_version() {
    const VERSIONS: u64 = 400;
    let dir = tempfile::tempdir().unwrap();
    let race = |name: &'static [u8]| {
        let storage = open(dir.path());
        tokio::spawn(async move {
            let mut won = Vec::new();
            loop {
                let version = read(&storage).await.version;
                if number(&version) == VERSIONS {
                    return won;
                }
                if let Replacement::Replaced(version) = storage.replace(&version, name, soon()).await.unwrap()
                {
                    won.push(number(&version));
                }
            }
        })
    };
    let (first, second) = (race(b"one"), race(b"other"));
    let (first, second) = (first.await.unwrap(), second.await.unwrap());
    for number in 1..=VERSIONS {
        let wins = first.iter().chain(&second).filter(|won| **won == number).count();
        assert_eq!(wins, 1, "{number}");
        let stored = fs::read(file(dir.path(), number)).unwrap();
        let (_, record) = crate::record::decode(&stored).unwrap();
        assert_eq!(record == b"one", first.contains(&number), "{number}");
    }
}

/// A helper process, not a test: updates the record in `$VOTE_STORAGE_FOLDER` until it is killed.
#[tokio::test]
#[ignore = "started as a child process by the next test"]
async fn endless_writer() {
    let Some(dir) = std::env::var_os("VOTE_STORAGE_FOLDER") else { return };
    // Exit even if the parent test is killed.
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL)).unwrap();
    let storage = open(Path::new(&dir));
    let deadline = soon();
    while Instant::now() < deadline {
        change(&storage, b"record of a writer that is killed").await;
    }
}

#[tokio::test]
async fn a_killed_writer_leaves_a_whole_record() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(dir.path());
    for _ in 0..20 {
        let before = read(&storage).await.version;
        let mut writer = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "directory::tests::endless_writer", "--ignored"])
            .env("VOTE_STORAGE_FOLDER", dir.path())
            .stdout(std::process::Stdio::null())
            .spawn()
            .unwrap();
        let deadline = soon();
        while read(&storage).await.version == before && Instant::now() < deadline {}
        writer.kill().unwrap();
        assert_eq!(writer.wait().unwrap().signal(), Some(9));
        assert_ne!(read(&storage).await.version, before, "the writer wrote nothing");
        assert!(matches!(change(&storage, b"after it").await, Replacement::Replaced(_)));
        assert_eq!(read(&storage).await.record.as_deref(), Some(b"after it".as_slice()));
    }
}

#[tokio::test]
async fn a_file_that_never_got_its_number_is_ignored_and_removed_after_a_day() {
    let dir = tempfile::tempdir().unwrap();
    let [young, old, foreign] = ["vote-new-1", "vote-new-2", "notes"].map(|name| dir.path().join(name));
    for path in [&young, &old, &foreign] {
        fs::write(path, b"steadfast vo").unwrap();
    }
    age(&old);
    age(&foreign);
    let storage = open(dir.path());
    assert_eq!(read(&storage).await.record, None);
    change(&storage, b"a").await;
    // The next access is queued behind the removal of old files.
    assert_eq!(read(&storage).await.record.as_deref(), Some(b"a".as_slice()));
    assert!(young.exists() && foreign.exists() && !old.exists());
}

/// Sets a file's modification time to two days ago.
fn age(path: &Path) {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
    let modified = Timespec { tv_sec: i64::try_from(now).unwrap() - 2 * 24 * 60 * 60, tv_nsec: 0 };
    let times =
        Timestamps { last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT }, last_modification: modified };
    utimensat(rustix::fs::CWD, path, &times, rustix::fs::AtFlags::empty()).unwrap();
}

#[tokio::test]
async fn old_files_are_removed_and_requests_from_their_time_do_not_succeed() {
    let dir = tempfile::tempdir().unwrap();
    let (late, storage) = (open(dir.path()), open(dir.path()));
    let empty = read(&late).await.version;
    change(&late, b"a").await;
    let first = read(&late).await.version;
    for number in 2..=1010 {
        fs::copy(file(dir.path(), 1), file(dir.path(), number)).unwrap();
    }
    for number in 1..=8 {
        age(&file(dir.path(), number));
    }
    for _ in 0..5 {
        assert!(matches!(change(&storage, b"b").await, Replacement::Replaced(_)));
    }
    read(&storage).await;
    let left: Vec<_> = (1..=1015).filter(|number| file(dir.path(), *number).exists()).collect();
    assert_eq!(left, (9..=1015).collect::<Vec<_>>(), "file 9 is more than 1000 versions behind, but recent");
    for old in [&empty, &first] {
        assert_eq!(late.replace(old, b"late", soon()).await.unwrap(), Replacement::Changed);
    }
    assert!(!file(dir.path(), 1).exists() && !file(dir.path(), 2).exists());
    assert_eq!(read(&late).await.record.as_deref(), Some(b"b".as_slice()), "the newest version is found");
}

#[tokio::test]
async fn a_folder_with_another_history_is_not_changed_by_its_numbers() {
    let dir = tempfile::tempdir().unwrap();
    let (first, second) = (open(dir.path()), open(dir.path()));
    change(&first, b"a").await;
    let before = read(&first).await.version;
    fs::remove_file(file(dir.path(), 1)).unwrap();
    assert_eq!(read(&first).await.record, None);
    change(&second, b"b").await;
    assert_eq!(first.replace(&before, b"c", soon()).await.unwrap(), Replacement::Changed);
    assert_eq!(read(&first).await.record.as_deref(), Some(b"b".as_slice()));
}

#[tokio::test]
async fn a_damaged_newest_record_is_an_error_and_no_older_one_is_taken() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(dir.path());
    change(&storage, b"a").await;
    let whole = fs::read(file(dir.path(), 1)).unwrap();
    let newest = file(dir.path(), 2);
    for content in [&whole[..whole.len() - 1], &whole[..20], b"", b"garbage", &vec![b'x'; 1 << 20]] {
        fs::write(&newest, content).unwrap();
        let error = storage.read(soon()).await.unwrap_err();
        assert!(matches!(error, StorageError::Damaged { .. }), "{error}");
        fs::remove_file(&newest).unwrap();
    }
    fs::create_dir(&newest).unwrap();
    assert!(storage.read(soon()).await.is_err(), "the newest file is a directory");
    fs::remove_dir(&newest).unwrap();
    std::os::unix::fs::symlink(file(dir.path(), 1), &newest).unwrap();
    assert!(storage.read(soon()).await.is_err(), "the newest file is a symbolic link");
    fs::remove_file(&newest).unwrap();
    assert_eq!(read(&storage).await.record.as_deref(), Some(b"a".as_slice()));
}

#[tokio::test]
async fn a_missing_folder_and_a_file_in_its_place_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("votes");
    let storage = open(&path);
    let version = Version(VersionKind::File(None));
    for _ in 0..2 {
        let error = storage.read(soon()).await.unwrap_err().to_string();
        assert!(error.contains("does not exist") && error.contains("mkdir"), "{error}");
        let error = storage.replace(&version, b"a", soon()).await.unwrap_err().to_string();
        assert!(error.contains("does not exist"), "{error}");
    }
    fs::write(&path, b"").unwrap();
    let error = storage.read(soon()).await.unwrap_err().to_string();
    assert!(error.contains("is not a directory"), "{error}");
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    assert!(matches!(change(&storage, b"a").await, Replacement::Replaced(_)), "the directory exists now");
}

#[test]
fn read_only_and_full_folders_are_named() {
    let Some(lab) = lab::or_skip("read_only_and_full_folders_are_named", 1) else { return };
    let host = &lab.hosts()[0];
    let disk = host.small_disk("/mnt/votes", 64 << 10).unwrap();
    let with_storage = |check: fn(VoteStorage)| host.within(|| check(open(Path::new("/mnt/votes")))).unwrap();
    with_storage(|storage| {
        assert!(matches!(block_on(change(&storage, b"a")), Replacement::Replaced(_)));
    });
    disk.fill().unwrap();
    with_storage(|storage| {
        let version = block_on(read(&storage)).version;
        let error = block_on(storage.replace(&version, b"b", soon())).unwrap_err().to_string();
        assert!(error.contains("is full") && error.contains("df -h"), "{error}");
        let error = block_on(storage.probe(soon())).unwrap_err().to_string();
        assert!(error.contains("is full"), "{error}");
        assert_eq!(block_on(read(&storage)).record.as_deref(), Some(b"a".as_slice()));
    });
    disk.free().unwrap();
    with_storage(|storage| {
        let flags = rustix::mount::MountFlags::RDONLY;
        rustix::mount::mount_remount("/mnt/votes", flags, "").unwrap();
        let version = block_on(read(&storage)).version;
        let error = block_on(storage.replace(&version, b"b", soon())).unwrap_err().to_string();
        assert!(error.contains("read-only"), "{error}");
        let error = block_on(storage.probe(soon())).unwrap_err().to_string();
        assert!(error.contains("read-only"), "{error}");
    });
}

#[tokio::test]
async fn a_probe_changes_no_version_and_leaves_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(dir.path());
    change(&storage, b"a").await;
    let before = read(&storage).await;
    assert!(!storage.probe(soon()).await.unwrap().shares_disk);
    assert_eq!(read(&storage).await, before);
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

#[tokio::test]
async fn a_folder_that_hangs_holds_up_one_thread_and_nobody_past_the_deadline() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(dir.path());
    let Backend::Directory(directory) = &storage.backend else { panic!("expected a directory backend") };
    let (end_hang, hangs) = std::sync::mpsc::channel::<()>();
    let permit = storage.turn().await.unwrap();
    let hang = directory.run(permit, move |_: &mut NumberedFiles| Ok(hangs.recv().is_err()));
    let short = || Instant::now() + Duration::from_millis(20);
    assert!(tokio::time::timeout_at(short(), hang).await.is_err());
    for _ in 0..3 {
        let (first, second) = tokio::join!(storage.read(short()), storage.read(short()));
        assert!(matches!(first, Err(StorageError::TimedOut { .. })), "{first:?}");
        assert!(matches!(second, Err(StorageError::Busy { .. })), "{second:?}");
    }
    drop(end_hang);
    assert_eq!(read(&storage).await.record, None);
}

#[tokio::test]
async fn after_its_deadline_nothing_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let mut files = NumberedFiles::new(dir.path().to_owned(), "vote-");
    let problem = files.replace(None, b"a", std::time::Instant::now()).unwrap_err();
    assert_eq!(problem.errno, rustix::io::Errno::TIMEDOUT);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn a_trial_measures_and_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(dir.path());
    change(&storage, b"a").await;
    let trial = storage.try_out(soon()).await.unwrap();
    assert!(trial.median_ms >= 1 && trial.slowest_ms >= trial.median_ms, "{trial:?}");
    assert_eq!(read(&storage).await.record.as_deref(), Some(b"a".as_slice()));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}
