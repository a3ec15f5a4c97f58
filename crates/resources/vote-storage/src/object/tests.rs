//! Tests against a mock store that is correct, misbehaves or fails.

use super::mock::{Fault, MockStore};
use crate::{
    INVALIDATED_RECORD, RecordSnapshot, ReplaceOutcome, Server, StorageError, VoteLocation, VoteStorage,
};
use std::io::Write as _;
use std::time::Duration;
use tokio::time::Instant;

const SECRET: &str = "hunter2/hunter2";

pub(super) fn test_deadline() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

pub(super) fn open(location: &str) -> Result<VoteStorage, StorageError> {
    // The temporary file is created with mode 0600.
    let mut credentials = tempfile::NamedTempFile::new().unwrap();
    write!(credentials, "access_key = AKIA\nsecret_key = {SECRET}\n").unwrap();
    VoteLocation::parse(location).unwrap().open(Some(credentials.path()))
}

pub(super) fn open_mock(mock: &MockStore) -> VoteStorage {
    open(&format!("s3:http://{}/bucket/vote", mock.address)).unwrap()
}

pub(super) async fn read(storage: &VoteStorage) -> RecordSnapshot {
    storage.read(test_deadline()).await.unwrap()
}

#[tokio::test]
async fn replace_succeeds_only_with_newest_version() {
    let mock = MockStore::start(None).await;
    let (writer, other) = (open_mock(&mock), open_mock(&mock));
    let empty = read(&writer).await;
    assert_eq!(empty.record, None);
    let ReplaceOutcome::Replaced(first) =
        writer.replace(&empty.version, b"a", test_deadline()).await.unwrap()
    else {
        panic!("there is no concurrent writer")
    };
    assert_eq!(other.replace(&empty.version, b"b", test_deadline()).await.unwrap(), ReplaceOutcome::Conflict);
    let found = read(&other).await;
    assert_eq!((&found.version, found.record.as_deref()), (&first, Some(b"a".as_slice())));
    assert!(!found.is_own_write && read(&writer).await.is_own_write);
    // Equal records have different versions, although the store derives the ETag from the content.
    let ReplaceOutcome::Replaced(second) = other.replace(&first, b"a", test_deadline()).await.unwrap() else {
        panic!("there is no concurrent writer")
    };
    assert_ne!(first, second);
    assert_eq!(writer.replace(&first, b"c", test_deadline()).await.unwrap(), ReplaceOutcome::Conflict);
}

#[tokio::test]
async fn exactly_one_racing_writer_wins_each_version() {
    let mock = MockStore::start(None).await;
    let (writer, other) = (open_mock(&mock), open_mock(&mock));
    for round in 0..100 {
        let version = read(&writer).await.version;
        let (first, second) = tokio::join!(
            writer.replace(&version, b"one", test_deadline()),
            other.replace(&version, b"other", test_deadline())
        );
        let wins =
            [first.unwrap(), second.unwrap()].iter().filter(|won| **won != ReplaceOutcome::Conflict).count();
        assert_eq!(wins, 1, "round {round}");
    }
}

#[tokio::test]
async fn read_after_lost_response_identifies_own_write() {
    let mock = MockStore::start(None).await;
    let (writer, other) = (open_mock(&mock), open_mock(&mock));
    let version = read(&writer).await.version;
    mock.set_fault(Fault::DropsResponses);
    let error = writer.replace(&version, b"a", test_deadline()).await.unwrap_err();
    assert!(matches!(error, StorageError::Failed { .. }), "{error}");
    mock.set_fault(Fault::None);
    let found = read(&writer).await;
    assert_eq!((found.record.as_deref(), found.is_own_write), (Some(b"a".as_slice()), true));
    assert!(matches!(
        other.replace(&found.version, b"b", test_deadline()).await.unwrap(),
        ReplaceOutcome::Replaced(_)
    ));
    assert!(!read(&writer).await.is_own_write);
}

/// Some stores close the connection after an error response.
#[tokio::test]
async fn connections_are_reused_except_after_error_response() {
    let mock = MockStore::start(None).await;
    let storage = open_mock(&mock);
    mock.put("/bucket/vote", &crate::record::encode(&[1; 16], b"a"));
    let old = read(&storage).await.version;
    for _ in 0..3 {
        let version = read(&storage).await.version;
        assert!(matches!(
            storage.replace(&version, b"b", test_deadline()).await.unwrap(),
            ReplaceOutcome::Replaced(_)
        ));
    }
    assert_eq!(mock.connections(), 1);
    assert_eq!(storage.replace(&old, b"late", test_deadline()).await.unwrap(), ReplaceOutcome::Conflict);
    read(&storage).await;
    assert_eq!(mock.connections(), 2);
}

#[tokio::test]
async fn requests_to_hung_store_time_out() {
    let mock = MockStore::start(None).await;
    let storage = open_mock(&mock);
    let version = read(&storage).await.version;
    mock.set_fault(Fault::Hangs);
    for _ in 0..3 {
        let short = Instant::now() + Duration::from_millis(20);
        let (first, second) = tokio::join!(storage.read(short), storage.replace(&version, b"a", short));
        assert!(matches!(first, Err(StorageError::TimedOut { .. })), "{first:?}");
        assert!(matches!(second, Err(StorageError::TimedOut { .. })), "{second:?}");
    }
    mock.set_fault(Fault::None);
    assert_eq!(read(&storage).await.record, None);
}

#[tokio::test]
async fn errors_give_remedy_and_omit_secret() {
    let mock = MockStore::start(None).await;
    let storage = open_mock(&mock);
    let version = read(&storage).await.version;
    for (status, body, text) in [
        (403, "<Error><Code>SignatureDoesNotMatch</Code></Error>", "correct access_key and secret_key"),
        (403, "<Error><Code>RequestTimeTooSkewed</Code></Error>", "timedatectl"),
        (404, "<Error><Code>NoSuchBucket</Code></Error>", "create the bucket"),
        (404, "not here", "status 404"),
        (301, "", "?region=eu-west-1"),
        (501, "<Error><Code>NotImplemented</Code></Error>", "conditional writes"),
        (503, "<html>", "the store's log"),
    ] {
        mock.set_fault(Fault::ReturnsError(status, body));
        for error in [
            storage.read(test_deadline()).await.unwrap_err().to_string(),
            storage.replace(&version, b"a", test_deadline()).await.unwrap_err().to_string(),
        ] {
            assert!(
                error.contains(text) && error.contains("s3:http://127.0.0.1:"),
                "{status} {body}: {error}"
            );
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
    assert!(!format!("{storage:?}").contains("hunter2"));
}

#[tokio::test]
async fn damaged_objects_are_errors() {
    let mock = MockStore::start(None).await;
    let storage = open_mock(&mock);
    for content in [b"".as_slice(), b"garbage", &vec![b'x'; 60_000]] {
        mock.put("/bucket/vote", content);
        let error = storage.read(test_deadline()).await.unwrap_err();
        assert!(matches!(error, StorageError::Damaged { .. }), "{error}");
    }
    mock.put("/bucket/vote", &vec![b'x'; 1 << 20]);
    let error = storage.read(test_deadline()).await.unwrap_err().to_string();
    assert!(error.contains("more than 65536 bytes") && error.contains("key"), "{error}");
}

#[tokio::test]
async fn trial_accepts_correct_store_and_rejects_faulty_ones() {
    let mock = MockStore::start(None).await;
    let storage = open_mock(&mock);
    let trial = storage.run_trial(test_deadline()).await.unwrap();
    assert!(trial.median_ms >= 1 && trial.slowest_ms >= trial.median_ms, "{trial:?}");
    for (fault, reason) in [
        (Fault::IgnoresConditions, "ignores If-Match"),
        (Fault::ReadsOldRecords, "stale record"),
        (Fault::HasNoETags, "without an ETag"),
        (Fault::RejectsUpdates, "update was rejected"),
    ] {
        mock.set_fault(fault);
        let error = storage.run_trial(test_deadline()).await.unwrap_err();
        assert!(matches!(error, StorageError::Unsuitable { .. }), "{fault:?}: {error}");
        assert!(error.to_string().contains(reason), "{fault:?}: {error}");
    }
    assert_eq!(mock.keys(), [""; 0], "scratch records are removed");
}

#[tokio::test]
async fn missing_credentials_or_server_is_reported() {
    let error =
        VoteLocation::parse("s3:http://127.0.0.1/bucket/vote").unwrap().open(None).unwrap_err().to_string();
    assert!(error.contains("requires credentials"), "{error}");
    let mock = MockStore::start(None).await;
    let storage = open_mock(&mock);
    drop(mock);
    let error = storage.read(test_deadline()).await.unwrap_err().to_string();
    assert!(error.contains("no response") && error.contains("check that the store is running"), "{error}");
}

#[tokio::test]
async fn probe_detects_unwritable_store() {
    let mock = MockStore::start(None).await;
    let storage = open_mock(&mock);
    mock.put("/bucket/vote", &crate::record::encode(&[1; 16], b"a"));
    let before = read(&storage).await;
    storage.probe(test_deadline()).await.unwrap();
    mock.set_fault(Fault::DeniesWrites);
    let error = storage.probe(test_deadline()).await.unwrap_err().to_string();
    assert!(error.contains("s3:PutObject"), "{error}");
    mock.set_fault(Fault::RejectsUpdates);
    assert!(matches!(storage.probe(test_deadline()).await, Err(StorageError::Unsuitable { .. })));
    mock.set_fault(Fault::None);
    storage.probe(test_deadline()).await.unwrap();
    assert_eq!(read(&storage).await, before);
    assert_eq!(mock.keys(), ["/bucket/vote", "/bucket/vote.trial-probe"]);
}

#[tokio::test]
async fn store_that_expects_unquoted_etags_is_usable() {
    let mock = MockStore::start(None).await;
    mock.set_fault(Fault::ExpectsUnquotedETags);
    open_mock(&mock).run_trial(test_deadline()).await.unwrap();
    // A restarted daemon learns the form from its first probe.
    let storage = open_mock(&mock);
    mock.put("/bucket/vote", &crate::record::encode(&[1; 16], b"a"));
    // The store is upgraded in the second round.
    for fault in [Fault::ExpectsUnquotedETags, Fault::None] {
        mock.set_fault(fault);
        storage.probe(test_deadline()).await.unwrap();
        let version = read(&storage).await.version;
        assert!(matches!(
            storage.replace(&version, b"b", test_deadline()).await.unwrap(),
            ReplaceOutcome::Replaced(_)
        ));
        assert_eq!(
            storage.replace(&version, b"late", test_deadline()).await.unwrap(),
            ReplaceOutcome::Conflict
        );
    }
}

#[tokio::test]
async fn ignored_etag_form_is_never_used_for_record() {
    let mock = MockStore::start(None).await;
    mock.set_fault(Fault::IgnoresUnquotedETags);
    let storage = open_mock(&mock);
    mock.put("/bucket/vote", &crate::record::encode(&[1; 16], b"a"));
    let outdated = read(&storage).await.version;
    mock.put("/bucket/vote", &crate::record::encode(&[2; 16], b"b"));
    assert!(matches!(storage.run_trial(test_deadline()).await, Err(StorageError::Unsuitable { .. })));
    let error = storage.probe(test_deadline()).await.unwrap_err().to_string();
    assert!(error.contains("ignores it"), "{error}");
    assert_eq!(storage.replace(&outdated, b"late", test_deadline()).await.unwrap(), ReplaceOutcome::Conflict);
}

#[tokio::test]
async fn rotated_session_token_is_used_after_reload() {
    let mock = MockStore::start(None).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let write = |token: &str| {
        std::fs::write(file.path(), format!("access_key = ASIA\nsecret_key = s\nsession_token = {token}\n"))
            .unwrap();
    };
    write("first");
    let location = VoteLocation::parse(&format!("s3:http://{}/bucket/vote", mock.address)).unwrap();
    let storage = location.open(Some(file.path())).unwrap();
    for (written, is_valid, sent) in
        [("first", true, "first"), ("second", true, "second"), ("", false, "second")]
    {
        write(written);
        assert_eq!(storage.reload_credentials().is_ok(), is_valid);
        read(&storage).await;
        assert!(
            mock.latest_uri().contains(&format!("X-Amz-Security-Token={sent}&")),
            "{}",
            mock.latest_uri()
        );
    }
}

#[tokio::test]
async fn probe_invalidates_the_record_in_a_store_that_has_begun_to_ignore_if_match() {
    let mock = MockStore::start(None).await;
    let (storage, other) = (open_mock(&mock), open_mock(&mock));
    mock.put("/bucket/vote", &crate::record::encode(&[1; 16], b"a"));
    storage.probe(test_deadline()).await.unwrap();
    assert_eq!(read(&other).await.record.as_deref(), Some(b"a".as_slice()));
    mock.set_fault(Fault::IgnoresConditions);
    let error = storage.probe(test_deadline()).await.unwrap_err().to_string();
    assert!(error.contains("ignores If-Match"), "{error}");
    mock.set_fault(Fault::None);
    assert_eq!(read(&other).await.record.as_deref(), Some(INVALIDATED_RECORD));
}

pub(super) async fn race(first: &VoteStorage, second: &VoteStorage) -> Result<(), StorageError> {
    let race = first.begin_race(test_deadline()).await?;
    let written = tokio::try_join!(race.run(test_deadline()), second.join_race(race.id(), test_deadline()));
    let result = written.and_then(|(own, other)| race.evaluate(&own, &other));
    race.remove(test_deadline()).await.and(result)
}

#[tokio::test]
async fn race_rejects_a_store_that_serializes_writes_only_within_a_gateway() {
    let mock = MockStore::start(None).await;
    let (gateway, unrelated) = (mock.add_gateway().await, MockStore::start(None).await);
    let (first, second) = (open_mock(&mock), open_mock(&gateway));
    race(&first, &second).await.unwrap();
    let error = race(&first, &open_mock(&unrelated)).await.unwrap_err().to_string();
    assert!(error.contains("different storage"), "{error}");
    mock.set_fault(Fault::LocksPerGateway);
    first.run_trial(test_deadline()).await.unwrap();
    let error = race(&first, &second).await.unwrap_err().to_string();
    assert!(error.contains("from two nodes were both accepted"), "{error}");
    assert_eq!(mock.keys(), [""; 0], "scratch records are removed");
}

#[tokio::test]
async fn only_the_own_write_is_undone() {
    let mock = MockStore::start(None).await;
    let (storage, other) = (open_mock(&mock), open_mock(&mock));
    for previous in [None, Some(b"a".as_slice())] {
        storage.replace(&read(&storage).await.version, b"b", test_deadline()).await.unwrap();
        other.undo_replace(previous, test_deadline()).await.unwrap();
        assert_eq!(read(&other).await.record.as_deref(), Some(b"b".as_slice()));
        storage.undo_replace(previous, test_deadline()).await.unwrap();
        assert_eq!(read(&other).await.record.as_deref(), previous);
    }
}

#[tokio::test]
async fn server_has_the_address_in_the_url_or_those_of_its_name() {
    let mock = MockStore::start(None).await;
    for host in ["127.0.0.1", "localhost"] {
        let storage = open(&format!("s3:http://{host}:{}/bucket/vote", mock.address.port())).unwrap();
        read(&storage).await;
        let server = storage.server(test_deadline()).await.unwrap();
        assert!(matches!(&server, Server::Addresses(all) if all.contains(&mock.address.ip())), "{server:?}");
    }
}
