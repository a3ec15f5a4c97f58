//! Tests with real programs, including badly behaved ones.

mod dead_disk;

use crate::{Cgroup, Job, ProcessIdentity, Termination, WatchedProcess, run};
use std::time::Duration;

/// Long enough that an event which has not occurred by then never will.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

fn shell(script: &str) -> Job {
    Job::new("/bin/sh").arg("-c").arg(script).env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
}

fn with_runtime<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test)
}

fn run_script(script: &str, deadline: Duration) -> (Termination, String) {
    let ended = with_runtime(run(&shell(script), deadline)).unwrap();
    (ended.termination, ended.output)
}

#[test]
fn exit_code_signal_and_output_are_returned() {
    assert_eq!(
        run_script("echo out; echo err >&2; exit 7", TEST_TIMEOUT),
        (Termination::Exited(7), "out\nerr\n".to_owned())
    );
    assert_eq!(run_script("kill -SEGV $$", TEST_TIMEOUT).0, Termination::Signalled(11));
    assert_eq!(run_script("echo x > /dev/stderr", TEST_TIMEOUT), (Termination::Exited(0), "x\n".to_owned()));
}

#[test]
fn program_gets_only_given_environment_and_empty_stdin() {
    let (how, output) = run_script("env; pwd; cat", TEST_TIMEOUT);
    assert_eq!(how, Termination::Exited(0));
    assert!(
        !output.contains("CARGO") && output.contains("PATH=/usr/sbin") && output.ends_with("/\n"),
        "{output}"
    );
}

#[test]
fn arguments_are_passed_verbatim() {
    let odd = "a b;$(touch /tmp/steadfast-never)\n`id`\\'\"";
    let job = Job::new("/bin/echo").arg("-n").arg(odd);
    assert_eq!(with_runtime(run(&job, TEST_TIMEOUT)).unwrap().output, odd);
}

#[test]
fn timeout_kills_process_group_that_ignores_sigterm() {
    // Long enough for a busy machine to start the shell, which prints the PID of its child.
    let (how, output) = run_script("trap '' TERM; sleep 1000 & echo $!; wait", Duration::from_secs(2));
    assert_eq!(how, Termination::TimedOut);
    let child: i32 = output.trim().parse().unwrap();
    let deadline = std::time::Instant::now() + TEST_TIMEOUT;
    while ProcessIdentity::from_pid(child).is_some() {
        assert!(std::time::Instant::now() < deadline, "child process {child} is still running");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn output_is_bounded_and_child_holding_pipe_is_not_awaited() {
    let (how, output) = run_script("yes | head -c 10000000; sleep 5 & echo end", TEST_TIMEOUT);
    assert_eq!(how, Termination::Exited(0));
    assert!(output.len() < 70 << 10 && output.starts_with('[') && output.ends_with("end\n"));
}

#[test]
#[ignore = "cargo xtask test"]
fn child_does_not_inherit_oom_protection() {
    if std::fs::write("/proc/self/oom_score_adj", "-900").is_err() {
        return lab::machine_lacks("child_does_not_inherit_oom_protection", "CAP_SYS_RESOURCE for tests");
    }
    // The parent may reset the value shortly after the program has started.
    let script =
        "until grep -qx 0 /proc/self/oom_score_adj; do sleep 0.01; done; (cat /proc/self/oom_score_adj)";
    for user in [None, Some(crate::User { uid: 65534, gid: 65534 })] {
        let job = Job { user, ..shell(script) };
        assert_eq!(with_runtime(run(&job, TEST_TIMEOUT)).unwrap().output, "0\n");
    }
    std::fs::write("/proc/self/oom_score_adj", "0").unwrap();
}

#[test]
fn error_names_missing_program() {
    let error = with_runtime(run(&Job::new("/no/such/program"), TEST_TIMEOUT)).unwrap_err();
    assert!(error.to_string().starts_with("cannot run /no/such/program: No such file"), "{error}");
}

#[test]
fn exit_is_detected_and_reused_pid_does_not_match() {
    with_runtime(async {
        let mut started = shell("exec sleep 1000").start().await.unwrap();
        let watched = started.watch().unwrap();
        let reopened = WatchedProcess::from_identity(watched.identity()).unwrap();
        let other = ProcessIdentity { start_ticks: watched.identity().start_ticks + 1, ..watched.identity() };
        assert!(WatchedProcess::from_identity(other).is_none());
        assert!(!reopened.has_exited());
        reopened.signal(rustix::process::Signal::TERM).unwrap();
        tokio::time::timeout(TEST_TIMEOUT, watched.wait_for_exit()).await.unwrap();
        started.wait().await.unwrap();
        assert!(reopened.has_exited() && WatchedProcess::from_identity(watched.identity()).is_none());
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn cgroup_tracks_process_that_leaves_process_group() {
    let configured = std::env::var_os("STEADFAST_TEST_CGROUP").map(std::path::PathBuf::from);
    let Some(base) = configured.or_else(Cgroup::writable_base) else {
        return lab::skip(
            "cgroup_tracks_process_that_leaves_process_group",
            "no writable cgroup v2 hierarchy",
        );
    };
    with_runtime(async {
        let cgroup =
            Cgroup::open_or_create(&base, &format!("steadfast-test-{}", std::process::id())).unwrap();
        let job = Job { cgroup: Some(cgroup.clone()), ..shell("setsid sleep 1000 & exit 0") };
        assert_eq!(run(&job, TEST_TIMEOUT).await.unwrap().termination, Termination::Exited(0));
        let threaded = Cgroup::open_or_create(cgroup.path(), "threads").unwrap();
        std::fs::write(threaded.path().join("cgroup.type"), "threaded").unwrap();
        let pids = cgroup.pids();
        threaded.remove().unwrap();
        assert!(!cgroup.is_empty().unwrap() && pids.unwrap().len() == 1);
        assert!(cgroup.remove().is_err(), "the cgroup is not empty");
        assert!(cgroup.kill(TEST_TIMEOUT).await);
        cgroup.remove().unwrap();
    });
}

#[test]
fn stderr_is_captured_separately_on_request() {
    let job = Job { separate_stderr: true, output_max: 8, ..shell("echo out; echo err >&2") };
    let ended = with_runtime(run(&job, TEST_TIMEOUT)).unwrap();
    assert_eq!((ended.output.as_str(), ended.errors.as_str(), ended.overflowed), ("out\n", "err\n", false));
    let job = Job { separate_stderr: true, output_max: 8, ..shell("echo more than eight") };
    assert!(with_runtime(run(&job, TEST_TIMEOUT)).unwrap().overflowed);
}

#[test]
fn output_file_is_appended_to_and_can_be_truncated() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("log");
    std::fs::write(&log, "before\n").unwrap();
    let script = "echo one; while [ -s \"$0\" ]; do sleep 0.01; done; echo two >&2";
    let job = Job { output_file: Some(log.clone()), ..shell(script).arg(&log) };
    with_runtime(async {
        let mut started = job.start().await.unwrap();
        while std::fs::read(&log).unwrap() != b"before\none\n" {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        std::fs::write(&log, "").unwrap();
        assert!(tokio::time::timeout(TEST_TIMEOUT, started.wait()).await.unwrap().unwrap().success());
    });
    assert_eq!(std::fs::read(&log).unwrap(), b"two\n");
    let job = Job { output_file: Some(dir.path().to_owned()), ..shell("") };
    let error = with_runtime(job.start()).unwrap_err();
    assert!(error.to_string().contains("cannot open the output file"), "{error}");
}

/// Waits until a script has written a PID to each of `files` in `dir`, and returns the PIDs.
async fn wait_for_pids(dir: &std::path::Path, files: &[&str]) -> Vec<i32> {
    let read = |name: &&str| std::fs::read_to_string(dir.join(name)).ok()?.trim().parse().ok();
    loop {
        let found: Vec<i32> = files.iter().filter_map(read).collect();
        if found.len() == files.len() {
            return found;
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

async fn wait_for_exit(pid: i32) {
    let gone = async {
        while ProcessIdentity::from_pid(pid).is_some() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, gone)
        .await
        .unwrap_or_else(|_| panic!("process {pid} is still running"));
}

/// A script that starts a double-forked daemon, then waits for a child that loops in a separate session.
const PROCESS_TREE_SCRIPT: &str = "setsid sh -c 'sleep 1000 & echo $! >daemon'\n\
                   setsid sh -c 'echo $$ >session; while :; do sleep 1000; done' &\n\
                   echo $$ >leader; wait";

#[test]
fn cancelled_run_kills_descendants_but_not_daemons() {
    let dir = tempfile::tempdir().unwrap();
    let job = Job { working_dir: Some(dir.path().to_owned()), ..shell(PROCESS_TREE_SCRIPT) };
    with_runtime(async {
        let running = tokio::spawn(async move { run(&job, TEST_TIMEOUT).await });
        let pids = wait_for_pids(dir.path(), &["daemon", "session", "leader"]).await;
        running.abort();
        wait_for_exit(pids[1]).await;
        wait_for_exit(pids[2]).await;
        let daemon = ProcessIdentity::from_pid(pids[0]).expect("the daemon is still running");
        assert!(daemon.signal(rustix::process::Signal::KILL));
        assert!(
            !ProcessIdentity { start_ticks: daemon.start_ticks + 1, ..daemon }
                .signal(rustix::process::Signal::KILL)
        );
    });
}

#[test]
fn start_that_is_cancelled_after_its_spawn_has_returned_kills_the_program() {
    let dir = tempfile::tempdir().unwrap();
    let job = Job { working_dir: Some(dir.path().to_owned()), ..shell("echo $$ >leader; exec sleep 1000") };
    // A single thread runs the blocking tasks in the order of their creation.
    let runtime = tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build();
    runtime.unwrap().block_on(async {
        let (release, released) = std::sync::mpsc::channel::<()>();
        let delay = tokio::task::spawn_blocking(move || released.recv());
        let mut starting = Box::pin(job.start());
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(starting.as_mut().poll(&mut context).is_pending());
        release.send(()).unwrap();
        delay.await.unwrap().unwrap();
        tokio::task::spawn_blocking(|| ()).await.unwrap();
        let pids = wait_for_pids(dir.path(), &["leader"]).await;
        drop(starting);
        wait_for_exit(pids[0]).await;
    });
}

#[test]
fn orphaned_run_is_killed_before_next_run() {
    let dir = tempfile::tempdir().unwrap();
    let record = dir.path().join("record");
    let job = |script: &str| Job {
        working_dir: Some(dir.path().to_owned()),
        pid_file: Some(record.clone()),
        ..shell(script)
    };
    with_runtime(async {
        // Simulate that this process was killed: the run is neither awaited nor killed.
        let orphan = job(PROCESS_TREE_SCRIPT).start().await.unwrap();
        let pids = wait_for_pids(dir.path(), &["daemon", "session", "leader"]).await;
        let named = std::fs::read_to_string(&record).unwrap();
        assert_eq!(named.parse::<i32>().unwrap(), orphan.pid().as_raw_nonzero().get());
        let ended = run(&job("echo \"$STEADFAST_RUN\""), TEST_TIMEOUT).await.unwrap();
        assert_eq!(ended.output.trim(), record.to_str().unwrap());
        assert_eq!([ProcessIdentity::from_pid(pids[1]), ProcessIdentity::from_pid(pids[2])], [None, None]);
        assert!(!record.exists(), "the PID file is removed after the run");
        assert!(
            ProcessIdentity::from_pid(pids[0])
                .expect("the daemon survives")
                .signal(rustix::process::Signal::KILL)
        );
    });
}

#[test]
fn stale_pid_file_does_not_kill_unrelated_process() {
    let dir = tempfile::tempdir().unwrap();
    let record = dir.path().join("record");
    with_runtime(async {
        let mut other = shell("exec sleep 1000").start().await.unwrap();
        for named in [other.pid().as_raw_nonzero().to_string(), "nonsense".to_owned(), "1".to_owned()] {
            std::fs::write(&record, named).unwrap();
            let job = Job { pid_file: Some(record.clone()), ..shell("exit 3") };
            assert_eq!(run(&job, TEST_TIMEOUT).await.unwrap().termination, Termination::Exited(3));
        }
        assert!(
            !WatchedProcess::open(other.pid()).expect("the unrelated process is still running").has_exited()
        );
        other.signal(rustix::process::Signal::KILL);
        other.wait().await.unwrap();
    });
}

#[test]
fn unreadable_pid_file_prevents_a_second_run() {
    let dir = tempfile::tempdir().unwrap();
    let job = Job { pid_file: Some(dir.path().to_owned()), ..shell("exit 0") };
    let error = with_runtime(run(&job, TEST_TIMEOUT)).unwrap_err();
    assert!(matches!(error, crate::SpawnError::OrphanUnknown(_)), "{error}");
}

#[test]
#[ignore = "cargo xtask test"]
fn cgroups_and_processes_that_disappear_during_a_scan_are_not_errors() {
    let Some(base) = Cgroup::writable_base() else {
        let test = "cgroups_and_processes_that_disappear_during_a_scan_are_not_errors";
        return lab::skip(test, "no writable cgroup v2 hierarchy");
    };
    let parent = Cgroup::open_or_create(&base, &format!("steadfast-race-{}", std::process::id())).unwrap();
    let child = Cgroup::from_path(parent.path().join("child"));
    let mark = crate::EnvironmentMarker::new([("STEADFAST_UNUSED".into(), "1".into())]);
    let mut errors = Vec::new();
    std::thread::scope(|scope| {
        let cgroups = scope.spawn(|| {
            (0..2_000)
                .for_each(|_| Cgroup::open_or_create(parent.path(), "child").unwrap().remove().unwrap());
        });
        while !cgroups.is_finished() {
            errors.extend(parent.pids().and_then(|_| child.is_empty()).err());
        }
        let processes = scope.spawn(|| (0..100).for_each(|_| drop(run_script("exit 0", TEST_TIMEOUT))));
        while !processes.is_finished() {
            errors.extend(mark.find().and_then(|_| crate::ProcessStat::try_list_running()).err());
        }
    });
    parent.remove().unwrap();
    assert!(errors.is_empty(), "{errors:?}");
}

#[test]
fn script_without_shebang_is_not_executed() {
    let dir = tempfile::tempdir().unwrap();
    let text = dir.path().join("text");
    let write = format!("echo 'exit 0' >{0}; chmod 755 {0}", text.display());
    assert_eq!(run_script(&write, TEST_TIMEOUT).0, Termination::Exited(0));
    for record in [None, Some(dir.path().join("record"))] {
        let error =
            with_runtime(run(&Job { pid_file: record, ..Job::new(&text) }, TEST_TIMEOUT)).unwrap_err();
        assert!(error.to_string().contains("Exec format error"), "{error}");
    }
}
