//! Tests the crate's guarantees against real object stores. `STEADFAST_S3_SERVER=/path/to/minio` or `…/weed` selects
//! one; otherwise they are searched for on PATH.

// needs-packages-full: iproute2, nftables

use crate::storage::Backend;
use crate::{ReplaceOutcome, VoteLocation, VoteStorage};
use bytes::Bytes;
use hyper::Method;
use lab::{Host, eventually};
use rusty_s3::S3Action as _;
use rusty_s3::actions::CreateBucket;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;

/// Long enough that an event which has not occurred by then never will.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The server programs that this test knows how to start.
const SERVERS: [&str; 2] = ["minio", "weed"];

/// The servers installed on this machine.
fn find_servers() -> Vec<PathBuf> {
    if let Some(path) = std::env::var_os("STEADFAST_S3_SERVER") {
        return vec![path.into()];
    }
    let search_path = std::env::var_os("PATH").unwrap_or_default();
    let dirs: Vec<_> = std::env::split_paths(&search_path).collect();
    let find = |name: &&str| dirs.iter().map(|dir| dir.join(name)).find(|path| path.is_file());
    SERVERS.iter().filter_map(find).collect()
}

/// Starts a server on port 9000 of an isolated lab host.
fn start_server(host: &Host, program: &Path) {
    let command = host.command(program).env("HOME", "/srv/s3");
    let command = match program.file_name().and_then(|name| name.to_str()) {
        Some("minio") => command
            .args(["server", "--address", "127.0.0.1:9000", "--console-address", "127.0.0.1:9001", "/srv/s3"])
            .env("MINIO_ROOT_USER", "voter")
            .env("MINIO_ROOT_PASSWORD", "a-long-secret")
            .env("MINIO_UPDATE", "off"),
        Some("weed") => command
            .args(["server", "-s3", "-s3.port=9000", "-ip=127.0.0.1", "-dir=/srv/s3", "-volume.max=20"])
            .env("AWS_ACCESS_KEY_ID", "voter")
            .env("AWS_SECRET_ACCESS_KEY", "a-long-secret"),
        _ => panic!("STEADFAST_S3_SERVER is {}, which is not one of {SERVERS:?}", program.display()),
    };
    host.within(|| std::fs::create_dir_all("/srv/s3")).unwrap().unwrap();
    command.start_daemon("s3").unwrap();
}

fn open() -> VoteStorage {
    let mut credentials = tempfile::NamedTempFile::new().unwrap();
    credentials.write_all(b"access_key = voter\nsecret_key = a-long-secret\n").unwrap();
    VoteLocation::parse("s3:http://127.0.0.1:9000/bucket/vote")
        .unwrap()
        .open(Some(credentials.path()))
        .unwrap()
}

fn test_deadline() -> Instant {
    Instant::now() + TEST_TIMEOUT
}

/// Creates the bucket, and returns whether the store accepts an update within a second. SeaweedFS can create buckets
/// before it can store objects.
async fn accepts_writes(storage: &VoteStorage) -> bool {
    let Backend::Object(store) = &storage.backend else { panic!("expected an object store backend") };
    let deadline = Instant::now() + Duration::from_secs(1);
    let url = CreateBucket::new(&store.bucket, &store.session().credentials).sign(Duration::from_secs(60));
    let created = store.send(Method::PUT, url.as_str(), &[], Bytes::new());
    let _ = tokio::time::timeout_at(deadline, created).await;
    let Ok(found) = storage.read(deadline).await else { return false };
    matches!(storage.replace(&found.version, b"", deadline).await, Ok(ReplaceOutcome::Replaced(_)))
}

async fn check_guarantees() {
    let (writer, other) = (open(), open());
    let trial = writer.run_trial(test_deadline()).await.unwrap();
    println!("a vote takes {} ms, the slowest of 5 {} ms", trial.median_ms, trial.slowest_ms);
    for storage in [&writer, &other] {
        let before = storage.read(test_deadline()).await.unwrap().version;
        println!("{:?}", storage.probe(test_deadline()).await.unwrap().latency);
        assert_eq!(
            storage.read(test_deadline()).await.unwrap().version,
            before,
            "a probe does not change the record"
        );
    }
    super::tests::race(&writer, &other).await.unwrap();
    // SeaweedFS delays the losing request by a second.
    for round in 0..10 {
        let version = writer.read(test_deadline()).await.unwrap().version;
        let (first, second) = tokio::join!(
            writer.replace(&version, b"one", test_deadline()),
            other.replace(&version, b"other", test_deadline())
        );
        let (first, second) = (first.unwrap(), second.unwrap());
        let found = other.read(test_deadline()).await.unwrap();
        let (winner, record) = match (first, second) {
            (ReplaceOutcome::Replaced(version), ReplaceOutcome::Conflict) => (version, b"one".as_slice()),
            (ReplaceOutcome::Conflict, ReplaceOutcome::Replaced(version)) => (version, b"other".as_slice()),
            both => panic!("round {round}: {both:?}"),
        };
        assert_eq!((found.version, found.record.as_deref()), (winner, Some(record)), "round {round}");
        assert_eq!(found.is_own_write, record == b"other");
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn real_stores_provide_compare_and_swap() {
    let test = "real_stores_provide_compare_and_swap";
    let servers = find_servers();
    if servers.is_empty() {
        lab::machine_lacks(test, "object store (minio or weed on PATH, or its path in STEADFAST_S3_SERVER)");
    }
    for server in servers {
        let Some(lab) = lab::or_skip(test, 1) else { return };
        let host = &lab.hosts()[0];
        start_server(host, &server);
        let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        println!("{}", server.display());
        eventually("the store accepts writes", TEST_TIMEOUT, || {
            host.within(|| runtime().block_on(accepts_writes(&open()))).unwrap()
        });
        host.within(|| runtime().block_on(check_guarantees())).unwrap();
    }
}
