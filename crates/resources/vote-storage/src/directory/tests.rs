//! Tests of races, crashes and corruption in real directories.

use super::numbered::NumberedFiles;
use crate::storage::{Backend, VersionKind};
use crate::{RecordSnapshot, ReplaceOutcome, StorageError, Version, VoteLocation, VoteStorage};
use rustix::fs::{Timespec, Timestamps, UTIME_OMIT, utimensat};
use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tokio::time::Instant;

/// Long enough that an event which has not occurred by then never will.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

fn test_deadline() -> Instant {
    Instant::now() + TEST_TIMEOUT
}

fn open(dir: &Path) -> VoteStorage {
    VoteLocation::parse(&format!("dir:{}", dir.display())).unwrap().open(None).unwrap()
}

async fn read(storage: &VoteStorage) -> RecordSnapshot {
    storage.read(test_deadline()).await.unwrap()
}

/// Reads the record and replaces it.
async fn update_record(storage: &VoteStorage, record: &[u8]) -> ReplaceOutcome {
    let version = read(storage).await.version;
    storage.replace(&version, record, test_deadline()).await.unwrap()
}

fn version_path(dir: &Path, number: u64) -> std::path::PathBuf {
    dir.join(format!("vote-{number:020}"))
}

/// The file number of a version, or 0 if there is no record.
fn version_number(version: &Version) -> u64 {
    let VersionKind::File(file) = &version.0 else { panic!("expected a file version") };
    file.map_or(0, |file| file.number)
}

/// The names in a directory, excluding the record's own files.
fn other_names(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| !name.starts_with("vote-0")).collect()
}

#[tokio::test]
async fn replace_succeeds_only_with_newest_version() {
    let dir = tempfile::tempdir().unwrap();
    let (writer, other) = (open(dir.path()), open(dir.path()));
    let empty = read(&writer).await;
    assert_eq!((&empty.record, empty.is_own_write), (&None, false));
    let ReplaceOutcome::Replaced(first) =
        writer.replace(&empty.version, b"a", test_deadline()).await.unwrap()
    else {
        panic!("there is no concurrent writer")
    };
    assert_eq!(other.replace(&empty.version, b"b", test_deadline()).await.unwrap(), ReplaceOutcome::Conflict);
    let found = read(&other).await;
    assert_eq!((&found.version, found.record.as_deref()), (&first, Some(b"a".as_slice())));
    assert!(!found.is_own_write && read(&writer).await.is_own_write);
    assert!(matches!(
        other.replace(&first, b"", test_deadline()).await.unwrap(),
        ReplaceOutcome::Replaced(_)
    ));
    let found = read(&writer).await;
    assert_eq!((found.record.as_deref(), found.is_own_write), (Some(b"".as_slice()), false));
    assert_eq!(other_names(dir.path()), [""; 0]);
    let error = writer.replace(&found.version, &[0; 4097], test_deadline()).await.unwrap_err().to_string();
    assert!(error.contains("4097") && error.contains("4096"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_one_racing_writer_wins_each_version() {
    const VERSIONS: u64 = 400;
    let dir = tempfile::tempdir().unwrap();
    let race = |name: &'static [u8]| {
        let storage = open(dir.path());
        scheduling::spawn(async move {
            let mut won = Vec::new();
            loop {
                let version = read(&storage).await.version;
                if version_number(&version) == VERSIONS {
                    return won;
                }
                if let ReplaceOutcome::Replaced(version) =
                    storage.replace(&version, name, test_deadline()).await.unwrap()
                {
                    won.push(version_number(&version));
                }
            }
        })
    };
    let (first, second) = (race(b"one"), race(b"other"));
    let (first, second) = (first.await.unwrap(), second.await.unwrap());
    for number in 1..=VERSIONS {
        let wins = first.iter().chain(&second).filter(|won| **won == number).count();
        assert_eq!(wins, 1, "{number}");
        let stored = fs::read(version_path(dir.path(), number)).unwrap();
        let (_, record) = crate::record::decode(&stored).unwrap();
        assert_eq!(record == b"one", first.contains(&number), "{number}");
    }
}

/// A helper process, not a test: updates the record in `$VOTE_STORAGE_DIR` until it is killed.
#[tokio::test]
#[ignore = "started as a child process by the next test"]
async fn endless_writer() {
    let dir = std::env::var_os("VOTE_STORAGE_DIR").expect("the parent test sets VOTE_STORAGE_DIR");
    // Exit even if the parent test is killed.
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL)).unwrap();
    let storage = open(Path::new(&dir));
    let deadline = test_deadline();
    while Instant::now() < deadline {
        update_record(&storage, b"record of a writer that is killed").await;
    }
}

#[tokio::test]
async fn killed_writer_leaves_intact_record() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(dir.path());
    for _ in 0..20 {
        let before = read(&storage).await.version;
        let mut writer = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "directory::tests::endless_writer", "--ignored"])
            .env("VOTE_STORAGE_DIR", dir.path())
            .stdout(std::process::Stdio::null())
            .spawn()
            .unwrap();
        let deadline = test_deadline();
        while read(&storage).await.version == before && Instant::now() < deadline {}
        writer.kill().unwrap();
        assert_eq!(writer.wait().unwrap().signal(), Some(9));
        assert_ne!(read(&storage).await.version, before, "the writer wrote nothing");
        assert!(matches!(update_record(&storage, b"after it").await, ReplaceOutcome::Replaced(_)));
        assert_eq!(read(&storage).await.record.as_deref(), Some(b"after it".as_slice()));
    }
}

#[tokio::test]
async fn unpublished_file_is_ignored_and_removed_after_one_day() {
    let dir = tempfile::tempdir().unwrap();
    let [young, old, foreign] = ["vote-new-1", "vote-new-2", "notes"].map(|name| dir.path().join(name));
    for path in [&young, &old, &foreign] {
        fs::write(path, b"steadfast vo").unwrap();
    }
    backdate_file(&old);
    backdate_file(&foreign);
    let storage = open(dir.path());
    assert_eq!(read(&storage).await.record, None);
    update_record(&storage, b"a").await;
    // The next access is queued behind the removal of old files.
    assert_eq!(read(&storage).await.record.as_deref(), Some(b"a".as_slice()));
    assert!(young.exists() && foreign.exists() && !old.exists());
}

/// Sets a file's modification time to two days ago.
fn backdate_file(path: &Path) {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
    let modified = Timespec { tv_sec: i64::try_from(now).unwrap() - 2 * 24 * 60 * 60, tv_nsec: 0 };
    let times =
        Timestamps { last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT }, last_modification: modified };
    utimensat(rustix::fs::CWD, path, &times, rustix::fs::AtFlags::empty()).unwrap();
}

#[tokio::test]
async fn old_files_are_removed_and_their_versions_stay_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (late, storage) = (open(dir.path()), open(dir.path()));
    let empty = read(&late).await.version;
    update_record(&late, b"a").await;
    let first = read(&late).await.version;
    for number in 2..=1010 {
        fs::copy(version_path(dir.path(), 1), version_path(dir.path(), number)).unwrap();
    }
    for number in 1..=8 {
        backdate_file(&version_path(dir.path(), number));
    }
    for _ in 0..5 {
        assert!(matches!(update_record(&storage, b"b").await, ReplaceOutcome::Replaced(_)));
    }
    read(&storage).await;
    let left: Vec<_> = (1..=1015).filter(|number| version_path(dir.path(), *number).exists()).collect();
    assert_eq!(left, (9..=1015).collect::<Vec<_>>(), "file 9 is more than 1000 versions behind, but recent");
    for old in [&empty, &first] {
        assert_eq!(late.replace(old, b"late", test_deadline()).await.unwrap(), ReplaceOutcome::Conflict);
    }
    assert!(!version_path(dir.path(), 1).exists() && !version_path(dir.path(), 2).exists());
    assert_eq!(read(&late).await.record.as_deref(), Some(b"b".as_slice()), "the newest version is found");
}

#[tokio::test]
async fn version_from_before_directory_was_emptied_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (first, second) = (open(dir.path()), open(dir.path()));
    update_record(&first, b"a").await;
    let before = read(&first).await.version;
    fs::remove_file(version_path(dir.path(), 1)).unwrap();
    assert_eq!(read(&first).await.record, None);
    update_record(&second, b"b").await;
    assert_eq!(first.replace(&before, b"c", test_deadline()).await.unwrap(), ReplaceOutcome::Conflict);
    assert_eq!(read(&first).await.record.as_deref(), Some(b"b".as_slice()));
}

#[tokio::test]
async fn damaged_newest_record_is_error_without_fallback() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(dir.path());
    update_record(&storage, b"a").await;
    let whole = fs::read(version_path(dir.path(), 1)).unwrap();
    let newest = version_path(dir.path(), 2);
    for content in [&whole[..whole.len() - 1], &whole[..20], b"", b"garbage", &vec![b'x'; 1 << 20]] {
        fs::write(&newest, content).unwrap();
        let error = storage.read(test_deadline()).await.unwrap_err();
        assert!(matches!(error, StorageError::Damaged { .. }), "{error}");
        fs::remove_file(&newest).unwrap();
    }
    fs::create_dir(&newest).unwrap();
    assert!(storage.read(test_deadline()).await.is_err(), "the newest file is a directory");
    fs::remove_dir(&newest).unwrap();
    std::os::unix::fs::symlink(version_path(dir.path(), 1), &newest).unwrap();
    assert!(storage.read(test_deadline()).await.is_err(), "the newest file is a symbolic link");
    fs::remove_file(&newest).unwrap();
    assert_eq!(read(&storage).await.record.as_deref(), Some(b"a".as_slice()));
}

#[tokio::test]
async fn missing_directory_and_non_directory_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("votes");
    let storage = open(&path);
    let version = Version(VersionKind::File(None));
    for _ in 0..2 {
        let error = storage.read(test_deadline()).await.unwrap_err().to_string();
        assert!(error.contains("does not exist") && error.contains("mkdir"), "{error}");
        let error = storage.replace(&version, b"a", test_deadline()).await.unwrap_err().to_string();
        assert!(error.contains("does not exist"), "{error}");
    }
    fs::write(&path, b"").unwrap();
    let error = storage.read(test_deadline()).await.unwrap_err().to_string();
    assert!(error.contains("is not a directory"), "{error}");
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    assert!(
        matches!(update_record(&storage, b"a").await, ReplaceOutcome::Replaced(_)),
        "the directory exists now"
    );
}

#[test]
#[ignore = "cargo xtask test"]
fn read_only_and_full_file_systems_are_reported() {
    let Some(lab) = lab::or_skip("read_only_and_full_file_systems_are_reported", 1) else { return };
    let host = &lab.hosts()[0];
    let disk = host.small_disk("/mnt/votes", 64 << 10).unwrap();
    let with_storage = |check: fn(VoteStorage)| host.within(|| check(open(Path::new("/mnt/votes")))).unwrap();
    with_storage(|storage| {
        assert!(matches!(block_on(update_record(&storage, b"a")), ReplaceOutcome::Replaced(_)));
    });
    disk.fill().unwrap();
    with_storage(|storage| {
        let version = block_on(read(&storage)).version;
        let error = block_on(storage.replace(&version, b"b", test_deadline())).unwrap_err().to_string();
        assert!(error.contains("is full") && error.contains("df -h"), "{error}");
        let error = block_on(storage.probe(test_deadline())).unwrap_err().to_string();
        assert!(error.contains("is full"), "{error}");
        assert_eq!(block_on(read(&storage)).record.as_deref(), Some(b"a".as_slice()));
    });
    disk.free().unwrap();
    with_storage(|storage| {
        let flags = rustix::mount::MountFlags::RDONLY;
        rustix::mount::mount_remount("/mnt/votes", flags, "").unwrap();
        let version = block_on(read(&storage)).version;
        let error = block_on(storage.replace(&version, b"b", test_deadline())).unwrap_err().to_string();
        assert!(error.contains("read-only"), "{error}");
        let error = block_on(storage.probe(test_deadline())).unwrap_err().to_string();
        assert!(error.contains("read-only"), "{error}");
    });
}

#[tokio::test]
async fn probe_keeps_version_and_leaves_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(dir.path());
    update_record(&storage, b"a").await;
    let before = read(&storage).await;
    assert!(!storage.probe(test_deadline()).await.unwrap().shares_disk);
    assert_eq!(read(&storage).await, before);
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

#[tokio::test]
async fn hung_directory_blocks_one_thread_and_callers_time_out() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(dir.path());
    let Backend::Directory(directory) = &storage.backend else { panic!("expected a directory backend") };
    let (end_hang, hangs) = std::sync::mpsc::channel::<()>();
    let permit = storage.acquire_permit().await.unwrap();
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
async fn nothing_is_published_after_deadline() {
    let dir = tempfile::tempdir().unwrap();
    let mut files = NumberedFiles::new(dir.path().to_owned(), "vote-");
    let problem = files.replace(None, b"a", std::time::Instant::now()).unwrap_err();
    assert_eq!(problem.errno, rustix::io::Errno::TIMEDOUT);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn trial_measures_latency_and_leaves_no_files() {
    let dir = tempfile::tempdir().unwrap();
    let storage = open(dir.path());
    update_record(&storage, b"a").await;
    let trial = storage.run_trial(test_deadline()).await.unwrap();
    assert!(trial.median_ms >= 1 && trial.slowest_ms >= trial.median_ms, "{trial:?}");
    assert_eq!(read(&storage).await.record.as_deref(), Some(b"a".as_slice()));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}
