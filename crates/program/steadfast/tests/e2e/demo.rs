//! `steadfast demo`. The demo checks its own statements and exits with 0 only if all checks passed.

// needs-packages: nginx-light
// needs-packages-full: e2fsprogs

use crate::e2e::cluster::ask::{exchange, request, tls_client};
use lab::{Lab, Slot};
use model::stored::{Identity, Versioned};
use rustix::process::{Pid, Signal, kill_process};
use rustls::{ClientConnection, StreamOwned};
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

const LAST_LINE: &str = "The nodes and all their files have been removed.\n";

/// The tour has about 120 lines. The number of progress lines from `steadfast repair` varies.
const TOUR_LINES_MAX: usize = 150;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A running demo and its output so far. Dropping it kills the demo.
struct RunningDemo {
    child: Child,
    stdout: BufReader<ChildStdout>,
    output: String,
}

impl RunningDemo {
    fn spawn(command: &mut Command) -> Self {
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        Self { child, stdout, output: String::new() }
    }

    fn read_until(&mut self, text: &str) {
        while !self.output.contains(text) {
            assert!(self.stdout.read_line(&mut self.output).unwrap() > 0, "no {text:?} in\n{}", self.output);
        }
    }

    fn interrupt(&self) {
        kill_process(Pid::from_child(&self.child), Signal::INT).unwrap();
    }

    /// Waits for the exit, and checks the exit code and that the lab is gone.
    fn finish(&mut self, exit_code: i32) {
        self.stdout.read_to_string(&mut self.output).unwrap();
        assert_eq!(self.child.wait().unwrap().code(), Some(exit_code), "{}", self.output);
        assert!(self.output.ends_with(LAST_LINE), "{}", self.output);
        // The name of a lab's directory starts with the ID of the process that created it.
        let base = std::env::var_os("STEADFAST_LAB_DIR").unwrap_or("/var/lib/steadfast-lab".into());
        let prefix = format!("{}-", self.child.id());
        lab::eventually("the lab is removed", TIMEOUT, || {
            let mut entries = std::fs::read_dir(&base).into_iter().flatten().flatten();
            entries.all(|entry| !entry.file_name().to_string_lossy().starts_with(&prefix))
        });
    }

    /// Asserts that the output contains these phrases, regardless of line breaks.
    #[track_caller]
    fn assert_contains(&self, phrases: &[&str]) {
        let unwrapped = self.output.split_whitespace().collect::<Vec<_>>().join(" ");
        for phrase in phrases {
            assert!(unwrapped.contains(phrase), "no {phrase:?} in\n{}", self.output);
        }
    }

    /// Returns the first word of the output that satisfies `predicate`.
    #[track_caller]
    fn find_word(&self, predicate: impl Fn(&str) -> bool) -> String {
        self.output.split_whitespace().find(|word| predicate(word)).expect(&self.output).to_owned()
    }

    /// Checks the size of the tour, then uses the kept cluster as a visitor would. Returns the path of n1's script.
    fn visit_kept_cluster(&mut self) -> String {
        self.read_until("Press Ctrl-C");
        let (tour, _) = self.output.split_once("The cluster is still running").unwrap();
        assert!(tour.lines().count() <= TOUR_LINES_MAX, "{} lines:\n{tour}", tour.lines().count());
        assert!(tour.lines().all(|line| line.chars().count() <= 80), "wider than 80 columns:\n{tour}");

        let script = self.find_word(|word| word.ends_with("/n1"));
        assert!(run_script(&script, &["steadfast", "node", "list"]).contains("n3"));
        let identity = run_script(&script, &["cat", "data/identity.json"]);
        let identity: Identity = Versioned::decode(identity.as_bytes()).unwrap();
        let link = self.find_word(|word| word.starts_with("https://"));
        let (_, code) = link.split_once('#').unwrap();
        let send = |request: String| exchange(connect_tls(&link, &identity.ca_certificate), &request);
        assert_eq!(send(request("GET", "/console/", "", "")).status, 401);
        let form = "content-type: application/x-www-form-urlencoded\r\n";
        let response = send(request("POST", "/console/sign-in", form, &format!("secret={code}")));
        let cookie = response.head.lines().find_map(|line| line.strip_prefix("set-cookie: "));
        let cookie = cookie.and_then(|cookie| cookie.split(';').next()).expect("a session cookie");
        let overview = send(request("GET", "/console/", &format!("cookie: {cookie}\r\n"), ""));
        assert!(overview.status == 200 && overview.body.contains("group/web"), "{overview:?}");
        script
    }
}

impl Drop for RunningDemo {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

fn demo_command(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_steadfast"));
    command.arg("demo").args(args);
    command
}

/// Returns whether hosts can be created here. Otherwise records the test as skipped.
fn has_hosts(test: &str) -> bool {
    Lab::supported().map_err(|reason| lab::skip(test, &reason)).is_ok()
}

fn run_script(script: &str, args: &[&str]) -> String {
    let output = Command::new(script).args(args).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the address in a URL, which must be a loopback address.
fn loopback_address(url: &str) -> SocketAddr {
    let address: SocketAddr = url.split('/').nth(2).unwrap().parse().unwrap();
    assert!(address.ip().is_loopback(), "{url}");
    address
}

fn connect(url: &str) -> TcpStream {
    let stream = TcpStream::connect(loopback_address(url)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream
}

fn connect_tls(url: &str, ca: &str) -> StreamOwned<ClientConnection, TcpStream> {
    StreamOwned::new(tls_client(ca, None), connect(url))
}

#[test]
#[ignore = "cargo xtask test"]
fn tour_is_short_and_keeps_cluster_with_console() {
    if !has_hosts("tour_is_short_and_keeps_cluster_with_console") {
        return;
    }
    let _slot = Slot::shared().unwrap();
    let mut demo = RunningDemo::spawn(&mut demo_command(&["--keep"]));
    let script = demo.visit_kept_cluster();
    demo.assert_contains(&[
        "n1# steadfast init --name demo",
        "/srv/demo-site/index.html is missing",
        "-> checked: http://10.99.0.100/ was down for",
        "has the validated library again, and every node is ready",
    ]);
    let site = demo.find_word(|word| word.starts_with("http://127."));
    assert!(exchange(connect(&site), &request("GET", "/", "", "")).body.contains("hello from n"));
    demo.interrupt();
    demo.finish(0);
    assert!(!Path::new(&script).exists());
}

#[test]
#[ignore = "cargo xtask test"]
fn unprivileged_tour_runs_on_loopback_and_reports_omissions() {
    let _slot = Slot::shared().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut command = demo_command(&["--keep"]);
    if rustix::process::geteuid().is_root() {
        // Other users may have no access to the build directory.
        std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
        let program = dir.path().join("steadfast");
        std::fs::copy(env!("CARGO_BIN_EXE_steadfast"), &program).unwrap();
        command = Command::new("setpriv");
        command.args(["--reuid=65534", "--regid=65534", "--clear-groups"]).arg(program);
        command.args(["demo", "--keep"]).current_dir("/");
    }
    let mut demo = RunningDemo::spawn(&mut command);
    demo.visit_kept_cluster();
    demo.assert_contains(&["-> checked: web was online on n", "Left out: the web server"]);
    let files = demo.find_word(|word| word.contains("/steadfast-demo-"));
    let files = Path::new(files.trim_end_matches('.'));
    assert!(files.exists());
    demo.interrupt();
    demo.finish(0);
    assert!(!files.exists());
}

#[test]
#[ignore = "cargo xtask test"]
fn interrupted_demo_removes_everything() {
    let _slot = Slot::shared().unwrap();
    let mut demo = RunningDemo::spawn(&mut demo_command(&[]));
    demo.read_until("n2# steadfast join");
    demo.interrupt();
    demo.finish(130);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn all_scenarios_pass_their_checks() {
    if !has_hosts("all_scenarios_pass_their_checks") {
        return;
    }
    let _slot = Slot::shared().unwrap();
    let mut demo = RunningDemo::spawn(&mut demo_command(&["--scenario", "all"]));
    demo.finish(0);
    assert!(demo.output.lines().all(|line| line.chars().count() <= 80), "{}", demo.output);
    demo.assert_contains(&[
        "has the validated library again",
        "-> checked: the export equals the applied file",
        "is disconnected from both networks",
        "-> checked: the disk was taken over after the confirmation",
        "every node is ready and has the validated library",
    ]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn q218922_is_replayed_from_downgrade_to_repair() {
    if !has_hosts("q218922_is_replayed_from_downgrade_to_repair") {
        return;
    }
    let _slot = Slot::shared().unwrap();
    let mut demo = RunningDemo::spawn(&mut demo_command(&["--scenario", "q218922"]));
    demo.finish(0);
    demo.assert_contains(&[
        "-> checked: dpkg failed, and the library is unchanged",
        "-> checked: the group is on n3; n2 was never tried",
        "only `vendor-disk` is unavailable, and event 1009 was not logged",
        "is powered on again.)",
        "every node is ready and has the validated library",
    ]);
}

#[test]
fn unknown_scenario_is_usage_error_that_lists_scenarios() {
    let output = demo_command(&["--scenario", "leader-los"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(error.contains("tour, leader-loss, network-cut, failover, q218922, all"), "{error}");
    assert!(output.stdout.is_empty());
}
