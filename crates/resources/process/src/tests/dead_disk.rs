//! Tests that a program on an unresponsive disk delays only the caller that starts it.

use super::{TEST_TIMEOUT, shell, wait_for_pids, with_runtime};
use crate::{Job, RunResult, SpawnError, Termination, run};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::mkfifo;
use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;

const SHORT_TIMEOUT: Duration = Duration::from_millis(50);

/// A FUSE mount whose server never responds. It is visible only to this test, and unmounted on drop.
struct HungMount {
    mount_point: TempDir,
    _server: File,
}

impl HungMount {
    fn new() -> Result<Self, String> {
        let refused = |what: &str, error: &dyn std::fmt::Display| format!("cannot {what}: {error}");
        unshare(CloneFlags::CLONE_NEWNS).map_err(|error| refused("create a mount namespace", &error))?;
        let (none, private) = (None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE);
        mount(none, "/", none, private, none).map_err(|error| refused("keep mounts private", &error))?;
        let server = File::options().read(true).write(true).open("/dev/fuse");
        let server = server.map_err(|error| refused("open /dev/fuse", &error))?;
        let at = tempfile::tempdir().unwrap();
        let options = format!("fd={},rootmode=40000,user_id=0,group_id=0", server.as_raw_fd());
        mount(Some("dead"), at.path(), Some("fuse"), MsFlags::empty(), Some(options.as_str()))
            .map_err(|error| refused("mount the FUSE file system", &error))?;
        Ok(Self { mount_point: at, _server: server })
    }

    /// Makes all pending and future accesses fail immediately.
    fn abort(&self) {
        // Closing `/dev/fuse` is not enough, because the blocked children have inherited the descriptor.
        umount2(self.mount_point.path(), MntFlags::MNT_FORCE | MntFlags::MNT_DETACH).unwrap();
    }
}

impl Drop for HungMount {
    fn drop(&mut self) {
        let _ = umount2(self.mount_point.path(), MntFlags::MNT_FORCE | MntFlags::MNT_DETACH);
    }
}

fn thread_count() -> usize {
    fs::read_dir("/proc/self/task").unwrap().count()
}

async fn assert_start_hangs(job: &Job) {
    match run(job, SHORT_TIMEOUT).await {
        Ok(RunResult { termination: Termination::TimedOut, output, .. })
            if output.contains("may be unresponsive") => {}
        other => panic!("{other:?}"),
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn hung_disk_blocks_no_other_job_and_retries_share_one_thread() {
    let dead = match HungMount::new() {
        Ok(dead) => dead,
        Err(reason) => {
            return lab::skip("hung_disk_blocks_no_other_job_and_retries_share_one_thread", &reason);
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let hung_path = dead.mount_point.path().join("program");
        let (program, working_dir) = (
            Job::new(&hung_path),
            Job { working_dir: Some(dead.mount_point.path().to_owned()), ..shell("exit 3") },
        );
        let log = Job { output_file: Some(hung_path), ..shell("exit 3") };
        let recorded = tempfile::tempdir().unwrap();
        let recorded = Job { pid_file: Some(recorded.path().join("record")), ..program.clone() };
        for job in [&program, &working_dir, &log] {
            assert_start_hangs(job).await;
            assert_eq!(
                run(&shell("exit 3"), TEST_TIMEOUT).await.unwrap().termination,
                Termination::Exited(3)
            );
        }
        let before = thread_count();
        for _ in 0..10 {
            for job in [&program, &working_dir, &log, &recorded] {
                assert_start_hangs(job).await;
            }
        }
        // Allow two more threads for the spawns that completed in between.
        assert!(thread_count() <= before + 2, "{before}, now {}", thread_count());
        dead.abort();
        let error = run(&program, TEST_TIMEOUT).await.unwrap_err();
        assert!(matches!(error, SpawnError::Run { .. }), "after the hung spawn has returned: {error}");
    });
    runtime.shutdown_background();
}

#[test]
fn program_that_starts_after_timeout_is_killed() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    // Opening a FIFO for writing blocks until it has a reader.
    mkfifo(&at("log"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    let job = |script: &str| Job {
        output_file: Some(at("log")),
        working_dir: Some(dir.path().to_owned()),
        ..shell(script)
    };
    with_runtime(async {
        assert_start_hangs(&job("echo $$ >never; exec sleep 1000")).await;
        assert_start_hangs(&job("echo $$ >never; exec sleep 1000")).await;
        let _reader = open_fifo_reader(&at("log"));
        // The hung spawn has returned, so the next one proceeds.
        assert_eq!(
            run(&job("echo $$ >next; exit 4"), TEST_TIMEOUT).await.unwrap().termination,
            Termination::Exited(4)
        );
        wait_for_pids(dir.path(), &["next"]).await;
        // The abandoned program may have been killed before it ran, or between creating the file and writing to it.
        let began = fs::read_to_string(at("never")).unwrap_or_default();
        if !began.is_empty() {
            super::wait_for_exit(began.trim().parse().unwrap()).await;
        }
    });
}

fn open_fifo_reader(fifo: &Path) -> File {
    use std::os::unix::fs::OpenOptionsExt as _;
    let nonblocking = i32::try_from(rustix::fs::OFlags::NONBLOCK.bits()).unwrap();
    File::options().read(true).custom_flags(nonblocking).open(fifo).unwrap()
}
