//! `process`, with real programs: they are found after a monitor restart, and stopped completely however they behave.

// needs-packages: python3

use super::client::{Client, TEST_TIMEOUT, id, wait_until, with_monitor_at};
use crate::types::Registry;
use ::process::{Cgroup, EnvironmentMarker, ProcessIdentity};
use model::desired::Value;
use resource_api::message::{MonitorEnvironment, NoticedBy};
use resource_api::{CallVerdict, Checks, Failure, FromMonitor, Outcome, ToMonitor, Verb};
use rustix::process::Signal;
use std::path::{Path, PathBuf};

/// No periodic checks, so every detected change comes from a kernel notification.
const NO_CHECKS: Checks = Checks {
    looks_alive_ms: 0,
    looks_alive_deadline_ms: 10_000,
    is_alive_ms: 0,
    is_alive_deadline_ms: 10_000,
};

/// A runtime directory for monitors, and a resource name that is unique to the test, because process marks are visible
/// to all tests on the machine.
struct Fixture {
    dir: tempfile::TempDir,
    cgroup: Option<PathBuf>,
    name: String,
}

impl Fixture {
    fn new(name: &str) -> Self {
        let name = format!("{name}-{}", std::process::id());
        Self { dir: tempfile::tempdir().unwrap(), cgroup: None, name }
    }

    /// A fixture that tracks processes with cgroups instead of marks. Skips the test if cgroups are unavailable.
    fn with_cgroup(test: &str, name: &str) -> Option<Self> {
        let Some(base) = Cgroup::writable_base() else {
            lab::skip(test, "no writable cgroup v2 hierarchy");
            return None;
        };
        let mut fixture = Self::new(&format!("{name}-c"));
        fixture.cgroup = Some(base);
        Some(fixture)
    }

    fn with_monitor<F: Future<Output = ()>>(&self, test: impl FnOnce(Client) -> F) {
        let run_dir = self.dir.path().to_owned();
        let place = MonitorEnvironment { node: "n1".to_owned(), run_dir, cgroup: self.cgroup.clone() };
        with_monitor_at(place, Registry::for_this_machine(), test);
    }

    fn log_path(&self) -> PathBuf {
        self.dir.path().join("log").join(id(&self.name).file_name())
    }

    fn pid(&self) -> i32 {
        let file = self.dir.path().join("process").join(id(&self.name).file_name());
        std::fs::read_to_string(file).unwrap().split(' ').next().unwrap().parse().unwrap()
    }
}

impl Drop for Fixture {
    /// Kills any process left by a failed test.
    fn drop(&mut self) {
        let mark = EnvironmentMarker::new([("STEADFAST_RUN_DIR".into(), self.dir.path().into())]);
        drop(mark.signal(Signal::KILL));
    }
}

fn command(words: &[&str]) -> (&'static str, Value) {
    ("command", Value::List(words.iter().map(|word| (*word).to_owned()).collect()))
}

fn script(text: &str) -> (&'static str, Value) {
    command(&["/bin/sh", "-c", text])
}

fn failure(outcome: &Outcome) -> Option<Failure> {
    match outcome.verdict {
        CallVerdict::Failed { failure } => Some(failure),
        _ => None,
    }
}

fn kill(pid: i32, signal: Signal) {
    rustix::process::kill_process(rustix::process::Pid::from_raw(pid).unwrap(), signal).unwrap();
}

/// The PIDs that a script wrote to a file, one per line.
fn read_pids(file: &Path) -> Vec<i32> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    text.lines().filter_map(|line| line.parse().ok()).collect()
}

/// Starts a script that exits by itself, and returns the outcome of `online`.
///
/// The monitor waits only 50 ms for an early exit, which a busy machine can exceed. It runs on this thread, so blocking
/// the thread until the script has exited makes it observe the exit before that timeout.
async fn start_exiting_script(fixture: &Fixture, daemon: &mut Client, text: &str) -> Outcome {
    let (name, file) = (fixture.name.as_str(), fixture.dir.path().join("main"));
    let text = format!("echo $$ > {}; {text}", file.display());
    daemon.open_with(name, "process", [script(&text)], NO_CHECKS).await;
    let call = daemon.start_call(name, Verb::Online, TEST_TIMEOUT).await;
    // Another thread creates the log, and then starts the script.
    wait_until("the log exists", || fixture.log_path().exists()).await;
    lab::eventually("the exit of the script", TEST_TIMEOUT, || {
        read_pids(&file).first().is_some_and(|pid| ProcessIdentity::from_pid(*pid).is_none())
    });
    daemon.wait_for_outcome(call).await
}

#[test]
fn process_completes_lifecycle() {
    check_lifecycle(&Fixture::new("life"));
}

#[test]
#[ignore = "cargo xtask test"]
fn process_completes_lifecycle_with_cgroup() {
    let test = "process_completes_lifecycle_with_cgroup";
    let Some(fixture) = Fixture::with_cgroup(test, "life") else { return };
    check_lifecycle(&fixture);
}

#[test]
fn unreadable_pid_file_is_not_a_stopped_program() {
    let fixture = Fixture::new("unreadable");
    fixture.with_monitor(async |mut daemon| {
        let name = fixture.name.as_str();
        daemon.open_with(name, "process", [script("exec sleep 1000")], NO_CHECKS).await;
        std::fs::create_dir_all(fixture.dir.path().join("process").join(id(name).file_name())).unwrap();
        for verb in [Verb::Probe, Verb::IsAlive] {
            let outcome = daemon.call(name, verb).await;
            assert!(failure(&outcome).is_some() && outcome.text.contains("cannot read"), "{outcome}");
        }
    });
}

#[test]
fn unreadable_cgroup_fails_the_probe_and_the_stop() {
    let mut fixture = Fixture::new("unknown");
    fixture.cgroup = Some(fixture.dir.path().join("cgroups"));
    let cgroup = fixture.dir.path().join("cgroups").join(id(&fixture.name).file_name());
    std::fs::create_dir_all(cgroup.join("cgroup.procs")).unwrap();
    fixture.with_monitor(async |mut daemon| {
        let name = fixture.name.as_str();
        daemon.open_with(name, "process", [script("exec sleep 1000")], NO_CHECKS).await;
        for verb in [Verb::Probe, Verb::Terminate] {
            let outcome = daemon.call(name, verb).await;
            assert!(failure(&outcome).is_some() && outcome.text.contains("cgroup.procs"), "{outcome}");
        }
        std::fs::remove_dir_all(&cgroup).unwrap();
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
    });
}

fn check_lifecycle(fixture: &Fixture) {
    fixture.with_monitor(async |mut daemon| {
        let name = fixture.name.as_str();
        let settings = [script("echo hello; exec sleep 1000")];
        daemon.open_with(name, "process", settings, NO_CHECKS).await;
        assert_eq!(daemon.call(name, Verb::Validate).await, Outcome::done());
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done(), "it does not run");
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        let pid = fixture.pid();
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        assert_eq!(fixture.pid(), pid, "a running process is not started again");
        for verb in [Verb::Probe, Verb::LooksAlive, Verb::IsAlive] {
            assert_eq!(daemon.call(name, verb).await, Outcome::running());
        }
        wait_until("it prints", || std::fs::read_to_string(fixture.log_path()).unwrap() == "hello\n").await;
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
        assert_eq!(ProcessIdentity::from_pid(pid), None);
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
        assert_eq!(failure(&daemon.call(name, Verb::Promote).await), Some(Failure::Unimplemented));
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn arguments_environment_directory_and_user_are_passed_verbatim() {
    if !rustix::process::geteuid().is_root() {
        let test = "arguments_environment_directory_and_user_are_passed_verbatim";
        return lab::skip(test, "switching users requires root");
    }
    let fixture = Fixture::new("given");
    let odd = "a b;$(id)\n`id`\\'\"*";
    fixture.with_monitor(async |mut daemon| {
        let name = fixture.name.as_str();
        let text = "printf '%s|' \"$@\" \"$ODD\" \"$PWD\" \"$(id -un)\" \"$HOME\" \"${CARGO_HOME-none}\"; exec sleep 1000";
        let settings = [
            command(&["/bin/sh", "-c", text, "sh", odd, "", "--"]),
            ("environment", Value::List(vec![format!("ODD={odd}"), "HOME=/elsewhere".to_owned()])),
            ("working_directory", Value::Text("/usr".to_owned())),
            ("user", Value::Text("nobody".to_owned())),
        ];
        daemon.open_with(name, "process", settings, NO_CHECKS).await;
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        let expected = format!("{odd}||--|{odd}|/usr|nobody|/elsewhere|none|");
        wait_until("it prints", || std::fs::read_to_string(fixture.log_path()).unwrap() == expected).await;
        assert_eq!(daemon.call(name, Verb::Terminate).await, Outcome::done());
    });
}

#[test]
fn unrunnable_command_is_rejected_with_reason() {
    let fixture = Fixture::new("cannot");
    let dir = fixture.dir.path().to_owned();
    // A shell writes the files: a child of another test could inherit our descriptor, which causes `ETXTBSY`.
    let write = |name: &str, text: &str, mode: u32| {
        let path = dir.join(name);
        let mut shell = std::process::Command::new("/bin/sh");
        shell
            .args(["-c", &format!("printf %s \"$1\" >\"$0\" && chmod {mode:o} \"$0\"")])
            .arg(&path)
            .arg(text);
        assert!(shell.status().unwrap().success());
        path.to_str().unwrap().to_owned()
    };
    let text = |text: &str| Value::Text(text.to_owned());
    let cases = [
        (vec![command(&["/no/such/program"])], Failure::NotInstalled, "`/no/such/program` is not installed"),
        (vec![command(&["relative"])], Failure::NotConfigured, "absolute path, not `relative`"),
        (vec![command(&[])], Failure::NotConfigured, "`command` is missing"),
        (vec![("command", text("/bin/true"))], Failure::NotConfigured, "`command` must be a list"),
        (vec![command(&[&write("plain", "x", 0o644)])], Failure::Permission, "`root` cannot execute"),
        (vec![command(&["/usr"])], Failure::Permission, "/usr is not a regular file"),
        (vec![command(&[&write("odd", "#!/no/such/shell\n", 0o755)])], Failure::NotInstalled, "interpreter"),
        (vec![command(&[&write("garbage", "\u{1}\u{2}", 0o755)])], Failure::Arguments, "`#!/bin/sh`"),
        (vec![command(&["/bin/true"]), ("user", text("no-such-user"))], Failure::Arguments, "getent passwd"),
        (
            vec![command(&["/bin/true"]), ("working_directory", text("/no/folder"))],
            Failure::Arguments,
            "/no/folder is not a directory",
        ),
        (vec![command(&["/bin/true"]), ("stop_timeout", text("soon"))], Failure::NotConfigured, "duration"),
    ];
    fixture.with_monitor(async |mut daemon| {
        for (settings, expected, reason) in cases {
            let settings: std::collections::BTreeMap<_, _> =
                settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
            let instance = resource_api::Instance {
                id: id(&fixture.name),
                kind: "process".parse().unwrap(),
                parameters: settings,
                checks: NO_CHECKS,
                reserved: false,
            };
            daemon.send(&ToMonitor::Open { instance }).await;
            let outcome = daemon.call(&fixture.name, Verb::Online).await;
            assert_eq!(failure(&outcome), Some(expected), "{outcome}");
            assert!(outcome.text.contains(reason), "{outcome}");
        }
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn permission_error_names_user_and_path() {
    use std::os::unix::fs::PermissionsExt as _;
    if !rustix::process::geteuid().is_root() || !Path::new("/usr/bin/setpriv").exists() {
        return lab::skip(
            "permission_error_names_user_and_path",
            "switching users requires root and setpriv",
        );
    }
    let fixture = Fixture::new("denied");
    let (name, dir) = (fixture.name.as_str(), fixture.dir.path());
    let mode = |path: &Path, mode| {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    };
    let (locked, program) = (dir.join("locked"), dir.join("program"));
    std::fs::create_dir_all(locked.join("in")).unwrap();
    std::fs::write(&program, "#!/bin/sh\n").unwrap();
    mode(dir, 0o755);
    mode(&locked, 0o700);
    mode(&program, 0o744);
    let inside = locked.join("in").to_str().unwrap().to_owned();
    let cases = [
        (command(&["/bin/true"]), inside, format!("cannot enter {}, a parent directory", locked.display())),
        (command(&[program.to_str().unwrap()]), "/".to_owned(), "cannot execute".to_owned()),
    ];
    fixture.with_monitor(async |mut daemon| {
        for (command, dir, reason) in cases {
            let user = ("user", Value::Text("nobody".to_owned()));
            let settings = [command, user, ("working_directory", Value::Text(dir))];
            daemon.open_with(name, "process", settings, NO_CHECKS).await;
            for verb in [Verb::Validate, Verb::Online] {
                let outcome = daemon.call(name, verb).await;
                assert_eq!(failure(&outcome), Some(Failure::Permission), "{verb}: {outcome}");
                assert!(outcome.text.contains("`nobody`") && outcome.text.contains(&reason), "{outcome}");
            }
        }
    });
}

#[test]
fn immediate_exit_fails_start_with_output() {
    let fixture = Fixture::new("at-once");
    fixture.with_monitor(async |mut daemon| {
        let name = fixture.name.as_str();
        let outcome = start_exiting_script(&fixture, &mut daemon, "echo no configuration >&2; exit 3").await;
        assert!(outcome.text.ends_with("exited with code 3"), "{outcome}");
        assert_eq!(
            (failure(&outcome), outcome.output.as_str()),
            (Some(Failure::Generic), "no configuration\n")
        );
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
    });
}

#[test]
fn daemonizing_program_fails_start_and_children_are_killed() {
    check_daemonizing_program(&Fixture::new("forget"));
}

#[test]
#[ignore = "cargo xtask test"]
fn daemonizing_program_fails_start_and_children_are_killed_with_cgroup() {
    let test = "daemonizing_program_fails_start_and_children_are_killed_with_cgroup";
    let Some(fixture) = Fixture::with_cgroup(test, "forget") else { return };
    check_daemonizing_program(&fixture);
}

fn check_daemonizing_program(fixture: &Fixture) {
    let file = fixture.dir.path().join("child");
    fixture.with_monitor(async |mut daemon| {
        let name = fixture.name.as_str();
        let text = format!(
            "setsid sh -c 'echo $$ > {0}; exec sleep 1000' & while [ ! -s {0} ]; do :; done",
            file.display()
        );
        let outcome = start_exiting_script(fixture, &mut daemon, &text).await;
        assert!(outcome.text.contains("stay in the foreground"), "{outcome}");
        let child = read_pids(&file)[0];
        wait_until("its child is gone", || ProcessIdentity::from_pid(child).is_none()).await;
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
    });
}

#[test]
fn child_outside_process_group_that_ignores_sigterm_is_killed() {
    check_child_that_ignores_sigterm(&Fixture::new("stubborn"));
}

#[test]
#[ignore = "cargo xtask test"]
fn child_outside_process_group_that_ignores_sigterm_is_killed_with_cgroup() {
    let test = "child_outside_process_group_that_ignores_sigterm_is_killed_with_cgroup";
    let Some(fixture) = Fixture::with_cgroup(test, "stubborn") else { return };
    check_child_that_ignores_sigterm(&fixture);
}

fn check_child_that_ignores_sigterm(fixture: &Fixture) {
    let file = fixture.dir.path().join("pids");
    fixture.with_monitor(async |mut daemon| {
        let name = fixture.name.as_str();
        let text = format!(
            "trap '' TERM; echo $$ >> {0}; setsid sh -c 'echo $$ >> {0}; while :; do sleep 1000; done' & while :; do sleep 1000; done",
            file.display()
        );
        let settings = [script(&text), ("stop_timeout", Value::Text("300ms".to_owned()))];
        daemon.open_with(name, "process", settings, NO_CHECKS).await;
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        wait_until("both run", || read_pids(&file).len() == 2).await;
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
        for pid in read_pids(&file) {
            assert_eq!(ProcessIdentity::from_pid(pid), None, "{pid} is still running");
        }
    });
}

#[test]
fn leftover_children_fail_probe_until_offline() {
    check_leftover_children(&Fixture::new("behind"));
}

#[test]
#[ignore = "cargo xtask test"]
fn leftover_children_fail_probe_until_offline_with_cgroup() {
    let test = "leftover_children_fail_probe_until_offline_with_cgroup";
    let Some(fixture) = Fixture::with_cgroup(test, "behind") else { return };
    check_leftover_children(&fixture);
}

fn check_leftover_children(fixture: &Fixture) {
    let file = fixture.dir.path().join("child");
    fixture.with_monitor(async |mut daemon| {
        let name = fixture.name.as_str();
        let text = format!("setsid sh -c 'echo $$ > {}; exec sleep 1000' & wait", file.display());
        daemon.open_with(name, "process", [script(&text)], NO_CHECKS).await;
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        wait_until("its child runs", || read_pids(&file).len() == 1).await;
        kill(fixture.pid(), Signal::KILL);
        wait_until("it is gone", || ProcessIdentity::from_pid(fixture.pid()).is_none()).await;
        let outcome = daemon.call(name, Verb::Probe).await;
        assert_eq!(failure(&outcome), Some(Failure::Generic));
        assert!(outcome.text.contains(&read_pids(&file)[0].to_string()), "{outcome}");
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
        assert_eq!(ProcessIdentity::from_pid(read_pids(&file)[0]), None);
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
    });
}

#[test]
fn exit_is_detected_immediately_with_signal_and_output() {
    let fixture = Fixture::new("noticed");
    fixture.with_monitor(async |mut daemon| {
        let name = fixture.name.as_str();
        daemon.open_with(name, "process", [script("echo last; exec sleep 1000")], NO_CHECKS).await;
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        wait_until("it prints", || std::fs::read_to_string(fixture.log_path()).unwrap() == "last\n").await;
        daemon.send(&ToMonitor::Watch { id: id(name), on: true }).await;
        kill(fixture.pid(), Signal::KILL);
        let (outcome, noticed_by) = daemon
            .recv_matching(|message| match message {
                FromMonitor::Changed { outcome, noticed_by, .. } => Some((outcome.clone(), *noticed_by)),
                _ => None,
            })
            .await;
        assert_eq!((outcome.verdict, noticed_by), (CallVerdict::NotRunning, NoticedBy::Event));
        assert!(outcome.text.contains("was killed by signal 9 (SIGKILL)"), "{outcome}");
        assert_eq!(outcome.output, "last\n");
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done(), "and it can be started again");
        daemon.send(&ToMonitor::Watch { id: id(name), on: true }).await;
        kill(fixture.pid(), Signal::SEGV);
        assert!(daemon.wait_for_change(name).await.text.contains("SIGSEGV"));
    });
}

#[test]
fn restarted_monitor_adopts_watches_and_stops_process() {
    check_monitor_restart(&Fixture::new("again"));
}

#[test]
#[ignore = "cargo xtask test"]
fn restarted_monitor_adopts_watches_and_stops_process_with_cgroup() {
    let test = "restarted_monitor_adopts_watches_and_stops_process_with_cgroup";
    let Some(fixture) = Fixture::with_cgroup(test, "again") else { return };
    check_monitor_restart(&fixture);
}

fn check_monitor_restart(fixture: &Fixture) {
    let name = fixture.name.as_str();
    let settings = || [script("while :; do echo tick; sleep 0.01; done")];
    fixture.with_monitor(async |mut daemon| {
        daemon.open_with(name, "process", settings(), NO_CHECKS).await;
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
    });
    let pid = fixture.pid();
    fixture.with_monitor(async |mut daemon| {
        daemon.open_with(name, "process", settings(), NO_CHECKS).await;
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::running());
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        assert_eq!(fixture.pid(), pid, "it is the same process");
        let before = std::fs::metadata(fixture.log_path()).unwrap().len();
        wait_until("it still prints", || std::fs::metadata(fixture.log_path()).unwrap().len() > before).await;
        daemon.send(&ToMonitor::Watch { id: id(name), on: true }).await;
        kill(pid, Signal::KILL);
        let outcome = daemon.wait_for_change(name).await;
        assert!(outcome.text.contains("the exit status is unknown"), "{outcome}");
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
    });
    fixture.with_monitor(async |mut daemon| {
        daemon.open_with(name, "process", settings(), NO_CHECKS).await;
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
    });
}

#[test]
fn large_log_is_rotated_while_process_runs() {
    let fixture = Fixture::new("flood");
    fixture.with_monitor(async |mut daemon| {
        let name = fixture.name.as_str();
        daemon
            .open_with(
                name,
                "process",
                [script("head -c 20000000 /dev/zero; echo end; exec sleep 1000")],
                NO_CHECKS,
            )
            .await;
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        daemon.send(&ToMonitor::Watch { id: id(name), on: true }).await;
        let length = |path: &Path| std::fs::metadata(path).map_or(0, |found| found.len());
        let earlier = fixture.log_path().with_added_extension("1");
        wait_until("the log is rotated", || length(&earlier) > 0 && length(&fixture.log_path()) < 2 << 20)
            .await;
        assert!(length(&earlier) < 1 << 20);
        assert_eq!(daemon.call(name, Verb::IsAlive).await, Outcome::running(), "the process keeps running");
        assert_eq!(daemon.call(name, Verb::Terminate).await, Outcome::done());
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn stop_waits_until_exiting_child_has_closed_its_files() {
    check_slowly_exiting_child(&Fixture::new("dying"));
}

#[test]
#[ignore = "cargo xtask test"]
fn stop_waits_until_exiting_child_has_closed_its_files_with_cgroup() {
    let test = "stop_waits_until_exiting_child_has_closed_its_files_with_cgroup";
    let Some(fixture) = Fixture::with_cgroup(test, "dying") else { return };
    check_slowly_exiting_child(&fixture);
}

fn check_slowly_exiting_child(fixture: &Fixture) {
    let [lock, ready] = ["lock", "ready"].map(|name| fixture.dir.path().join(name));
    // The first thread exits immediately. The last one frees the memory, and only then closes the files.
    let child = "import sys, threading, time; memory = b'x' * (256 << 20); \
        [threading.Thread(target=time.sleep, args=[1000]).start() for _ in range(16)]; open(sys.argv[1], 'w')";
    let text =
        format!("(flock 9; exec python3 -c \"{child}\" {}) 9>{} & wait", ready.display(), lock.display());
    fixture.with_monitor(async |mut daemon| {
        let name = fixture.name.as_str();
        daemon.open_with(name, "process", [script(&text)], NO_CHECKS).await;
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        wait_until("the child has its memory", || ready.exists()).await;
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
        assert!(std::fs::File::open(&lock).unwrap().try_lock().is_ok(), "{name}: it is still open");
    });
}
