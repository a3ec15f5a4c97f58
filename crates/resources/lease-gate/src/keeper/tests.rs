//! Runs the keeper on a thread of the test, holding one end of a socket pair instead of a netlink socket.

use super::*;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::thread::JoinHandle;

const LONG_TIMEOUT: Duration = Duration::from_secs(600);

struct Fixture {
    dir: PathBuf,
    keeper: JoinHandle<io::Result<()>>,
    /// The peer of the held socket. It stays connected while any duplicate of the held socket is open.
    other_end: UnixStream,
}

impl Fixture {
    fn new(test: &str, idle_timeout: Duration) -> Self {
        let dir = std::env::temp_dir().join(format!("keeper-{test}-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let (held, other_end) = UnixStream::pair().unwrap();
        let listener = listen(&dir.join("gate")).unwrap();
        let keeper = std::thread::spawn(move || serve(&listener, held.as_fd(), idle_timeout));
        Self { dir, keeper, other_end }
    }

    fn path(&self) -> PathBuf {
        self.dir.join("gate")
    }

    /// Asserts that the keeper exits and that every duplicate of the socket is closed.
    fn assert_exited(self) {
        self.keeper.join().unwrap().unwrap();
        assert_eq!((&self.other_end).read(&mut [0]).unwrap(), 0);
        std::fs::remove_dir_all(self.dir).unwrap();
    }
}

#[test]
fn socket_outlives_daemons_and_each_receives_duplicate() {
    let fixture = Fixture::new("copies", LONG_TIMEOUT);
    for round in 0..3 {
        let (keeper, held) = Keeper::connect(&fixture.path()).expect("the keeper responds");
        assert!(!keeper.has_exited());
        UnixStream::from(held).write_all(&[round]).unwrap();
        let mut received = [9];
        (&fixture.other_end).read_exact(&mut received).unwrap();
        assert_eq!(received, [round], "the duplicate refers to the same socket");
    }
    let (keeper, _) = Keeper::connect(&fixture.path()).expect("the keeper responds");
    let mut notifier = keeper.exit_notifier().unwrap();
    notifier.set_read_timeout(Some(LONG_TIMEOUT)).unwrap();
    keeper.request_exit();
    assert_eq!(notifier.read(&mut [0]).unwrap(), 0, "the exit is detected");
    fixture.assert_exited();
}

#[test]
fn keeper_exits_after_idle_timeout() {
    let fixture = Fixture::new("alone", Duration::from_millis(10));
    fixture.assert_exited();
}

#[test]
fn stale_socket_file_is_ignored_and_replaced() {
    let dir = std::env::temp_dir().join(format!("keeper-none-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let path = dir.join("gate");
    assert!(Keeper::connect(&path).is_none());
    drop(listen(&path).unwrap());
    assert!(path.exists() && Keeper::connect(&path).is_none());
    let listener = listen(&path).unwrap();
    assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
    drop(listener);
    std::fs::remove_dir_all(dir).unwrap();
}

#[test]
fn early_exit_of_keeper_is_reported() {
    let dir = std::env::temp_dir().join(format!("keeper-wrong-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let (held, _other_end) = UnixStream::pair().unwrap();
    let error = Keeper::start(Command::new("true"), &dir.join("gate"), held.into()).unwrap_err();
    assert!(error.to_string().contains("exited during startup"), "{error}");
    std::fs::remove_dir_all(dir).unwrap();
}
