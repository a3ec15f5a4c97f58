//! Races, crashes and damage in real folders.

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

/// Generous: each state that a test waits for comes within it, or never.
const PATIENCE: Duration = Duration::from_secs(60);

fn soon() -> Instant {
    Instant::now() + PATIENCE
}

fn open(folder: &Path) -> VoteStorage {
    Place::parse(&format!("dir:{}", folder.display())).unwrap().open(None).unwrap()
}

async fn read(storage: &VoteStorage) -> Found {
    storage.read(soon()).await.unwrap()
}

/// Reads the record and replaces it.
async fn change(storage: &VoteStorage, record: &[u8]) -> Replacement {
    let version = read(storage).await.version;
    storage.replace(&version, record, soon()).await.unwrap()
}

fn file(folder: &Path, number: u64) -> std::path::PathBuf {
    folder.join(format!("vote-{number:020}"))
}

/// The number of a version's file, 0 where there is none.
fn number(version: &Version) -> u64 {
    let VersionKind::File(file) = &version.0 else { panic!("it is a directory's") };
    file.map_or(0, |file| file.number)
}

/// The names in a folder without the record's own.
fn other_names(folder: &Path) -> Vec<String> {
    let names = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| !name.starts_with("vote-0")).collect()
}

#[tokio::test]
async fn a_record_is_read_and_replaced_by_whoever_knows_the_newest() {
    let folder = tempfile::tempdir().unwrap();
    let (one, other) = (open(folder.path()), open(folder.path()));
    let empty = read(&one).await;
    assert_eq!((&empty.record, empty.is_latest_change), (&None, false));
    let Replacement::Replaced(first) = one.replace(&empty.version, b"a", soon()).await.unwrap() else {
        panic!("nobody else changes it")
    };
    assert_eq!(other.replace(&empty.version, b"b", soon()).await.unwrap(), Replacement::Changed);
    let found = read(&other).await;
    assert_eq!((&found.version, found.record.as_deref()), (&first, Some(b"a".as_slice())));
    assert!(!found.is_latest_change && read(&one).await.is_latest_change);
    assert!(matches!(other.replace(&first, b"", soon()).await.unwrap(), Replacement::Replaced(_)));
    let found = read(&one).await;
    assert_eq!((found.record.as_deref(), found.is_latest_change), (Some(b"".as_slice()), false));
    assert_eq!(other_names(folder.path()), [""; 0]);
    let error = one.replace(&found.version, &[0; 4097], soon()).await.unwrap_err().to_string();
    assert!(error.contains("4097") && error.contains("4096"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_racing_writers_exactly_one_wins_each_version() {
    const VERSIONS: u64 = 400;
    let folder = tempfile::tempdir().unwrap();
    let race = |name: &'static [u8]| {
        let storage = open(folder.path());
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
    let (one, other) = (race(b"one"), race(b"other"));
    let (one, other) = (one.await.unwrap(), other.await.unwrap());
    for number in 1..=VERSIONS {
        let wins = one.iter().chain(&other).filter(|won| **won == number).count();
        assert_eq!(wins, 1, "{number}");
        let stored = fs::read(file(folder.path(), number)).unwrap();
        let (_, record) = crate::record::decode(&stored).unwrap();
        assert_eq!(record == b"one", one.contains(&number), "{number}");
    }
}

/// Not a test by itself: changes the record in the folder of the variable until it is killed.
#[tokio::test]
#[ignore = "the test below starts it"]
async fn endless_writer() {
    let Some(folder) = std::env::var_os("VOTE_STORAGE_FOLDER") else { return };
    // Also if the test that started it is killed.
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL)).unwrap();
    let storage = open(Path::new(&folder));
    let deadline = soon();
    while Instant::now() < deadline {
        change(&storage, b"record of a writer that is killed").await;
    }
}

#[tokio::test]
async fn a_killed_writer_leaves_a_whole_record() {
    let folder = tempfile::tempdir().unwrap();
    let storage = open(folder.path());
    for _ in 0..20 {
        let before = read(&storage).await.version;
        let mut writer = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "directory::tests::endless_writer", "--ignored"])
            .env("VOTE_STORAGE_FOLDER", folder.path())
            .stdout(std::process::Stdio::null())
            .spawn()
            .unwrap();
        let deadline = soon();
        while read(&storage).await.version == before && Instant::now() < deadline {}
        writer.kill().unwrap();
        assert_eq!(writer.wait().unwrap().signal(), Some(9));
        assert_ne!(read(&storage).await.version, before, "it wrote nothing");
        assert!(matches!(change(&storage, b"after it").await, Replacement::Replaced(_)));
        assert_eq!(read(&storage).await.record.as_deref(), Some(b"after it".as_slice()));
    }
}

#[tokio::test]
async fn a_file_that_never_got_its_number_is_ignored_and_removed_after_a_day() {
    let folder = tempfile::tempdir().unwrap();
    let [young, old, foreign] = ["vote-new-1", "vote-new-2", "notes"].map(|name| folder.path().join(name));
    for path in [&young, &old, &foreign] {
        fs::write(path, b"steadfast vo").unwrap();
    }
    age(&old);
    age(&foreign);
    let storage = open(folder.path());
    assert_eq!(read(&storage).await.record, None);
    change(&storage, b"a").await;
    // The next access begins after the old files were removed.
    assert_eq!(read(&storage).await.record.as_deref(), Some(b"a".as_slice()));
    assert!(young.exists() && foreign.exists() && !old.exists());
}

/// Has a file look two days old.
fn age(path: &Path) {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
    let modified = Timespec { tv_sec: i64::try_from(now).unwrap() - 2 * 24 * 60 * 60, tv_nsec: 0 };
    let times =
        Timestamps { last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT }, last_modification: modified };
    utimensat(rustix::fs::CWD, path, &times, rustix::fs::AtFlags::empty()).unwrap();
}

#[tokio::test]
async fn old_files_are_removed_and_requests_from_their_time_do_not_succeed() {
    let folder = tempfile::tempdir().unwrap();
    let (late, storage) = (open(folder.path()), open(folder.path()));
    let empty = read(&late).await.version;
    change(&late, b"a").await;
    let first = read(&late).await.version;
    for number in 2..=1010 {
        fs::copy(file(folder.path(), 1), file(folder.path(), number)).unwrap();
    }
    for number in 1..=8 {
        age(&file(folder.path(), number));
    }
    for _ in 0..5 {
        assert!(matches!(change(&storage, b"b").await, Replacement::Replaced(_)));
    }
    read(&storage).await;
    let left: Vec<_> = (1..=1015).filter(|number| file(folder.path(), *number).exists()).collect();
    assert_eq!(left, (9..=1015).collect::<Vec<_>>(), "number 9 is more than 1000 behind, but young");
    for old in [&empty, &first] {
        assert_eq!(late.replace(old, b"late", soon()).await.unwrap(), Replacement::Changed);
    }
    assert!(!file(folder.path(), 1).exists() && !file(folder.path(), 2).exists());
    assert_eq!(read(&late).await.record.as_deref(), Some(b"b".as_slice()), "it finds the newest again");
}

#[tokio::test]
async fn a_folder_with_another_history_is_not_changed_by_its_numbers() {
    let folder = tempfile::tempdir().unwrap();
    let (one, other) = (open(folder.path()), open(folder.path()));
    change(&one, b"a").await;
    let before = read(&one).await.version;
    fs::remove_file(file(folder.path(), 1)).unwrap();
    assert_eq!(read(&one).await.record, None);
    change(&other, b"b").await;
    assert_eq!(one.replace(&before, b"c", soon()).await.unwrap(), Replacement::Changed);
    assert_eq!(read(&one).await.record.as_deref(), Some(b"b".as_slice()));
}

#[tokio::test]
async fn a_damaged_newest_record_is_an_error_and_no_older_one_is_taken() {
    let folder = tempfile::tempdir().unwrap();
    let storage = open(folder.path());
    change(&storage, b"a").await;
    let whole = fs::read(file(folder.path(), 1)).unwrap();
    let newest = file(folder.path(), 2);
    for content in [&whole[..whole.len() - 1], &whole[..20], b"", b"garbage", &vec![b'x'; 1 << 20]] {
        fs::write(&newest, content).unwrap();
        let error = storage.read(soon()).await.unwrap_err();
        assert!(matches!(error, StorageError::Damaged { .. }), "{error}");
        fs::remove_file(&newest).unwrap();
    }
    fs::create_dir(&newest).unwrap();
    assert!(storage.read(soon()).await.is_err(), "a folder in its place");
    fs::remove_dir(&newest).unwrap();
    std::os::unix::fs::symlink(file(folder.path(), 1), &newest).unwrap();
    assert!(storage.read(soon()).await.is_err(), "a link in its place");
    fs::remove_file(&newest).unwrap();
    assert_eq!(read(&storage).await.record.as_deref(), Some(b"a".as_slice()));
}

#[tokio::test]
async fn a_missing_folder_and_a_file_in_its_place_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("votes");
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
    assert!(error.contains("is not a folder"), "{error}");
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    assert!(matches!(change(&storage, b"a").await, Replacement::Replaced(_)), "it is there now");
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
        assert!(error.contains("it is full") && error.contains("df -h"), "{error}");
        let error = block_on(storage.probe(soon())).unwrap_err().to_string();
        assert!(error.contains("it is full"), "{error}");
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
    let folder = tempfile::tempdir().unwrap();
    let storage = open(folder.path());
    let Backend::Directory(directory) = &storage.backend else { panic!("it is one") };
    let (end_hang, hangs) = std::sync::mpsc::channel::<()>();
    let turn = storage.turn().await.unwrap();
    let hang = directory.run(turn, move |_: &mut NumberedFiles| Ok(hangs.recv().is_err()));
    let short = || Instant::now() + Duration::from_millis(20);
    assert!(tokio::time::timeout_at(short(), hang).await.is_err());
    for _ in 0..3 {
        let (one, other) = tokio::join!(storage.read(short()), storage.read(short()));
        assert!(matches!(one, Err(StorageError::TimedOut { .. })), "{one:?}");
        assert!(matches!(other, Err(StorageError::Busy { .. })), "{other:?}");
    }
    drop(end_hang);
    assert_eq!(read(&storage).await.record, None);
}

#[tokio::test]
async fn after_its_deadline_nothing_is_written() {
    let folder = tempfile::tempdir().unwrap();
    let mut files = NumberedFiles::new(folder.path().to_owned(), "vote-");
    let problem = files.replace(None, b"a", std::time::Instant::now()).unwrap_err();
    assert_eq!(problem.errno, rustix::io::Errno::TIMEDOUT);
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn a_trial_measures_and_leaves_nothing_behind() {
    let folder = tempfile::tempdir().unwrap();
    let storage = open(folder.path());
    change(&storage, b"a").await;
    let trial = storage.try_out(soon()).await.unwrap();
    assert!(trial.median_ms >= 1 && trial.slowest_ms >= trial.median_ms, "{trial:?}");
    assert_eq!(read(&storage).await.record.as_deref(), Some(b"a".as_slice()));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}
