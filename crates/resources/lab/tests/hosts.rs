//! Tests of the host lifecycle: boot, commands, daemons, freezing and power loss.

use std::fs;
use std::io::{ErrorKind, Read};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use crate::common::{WAIT_TIMEOUT, assert_reachable};
use lab::{LabError, Network};

/// Writes an increasing counter to a file and to standard output.
const COUNT: &str = "i=0; while :; do i=$((i+1)); echo $i; echo $i >/tmp/count; sleep 0.01; done";

#[test]
#[ignore = "cargo xtask test"]
fn host_has_own_namespaces_and_disk() {
    let Some(lab) = lab::or_skip("host_has_own_namespaces_and_disk", 2) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let run = |program: &str, args: &[&str]| {
        let output = n1.command(program).args(args).output().expect("spawn");
        assert!(output.status.success(), "{program} {args:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    };
    assert_eq!(run("hostname", &[]), "n1");
    assert_eq!(run("cat", &["/etc/hostname"]), "n1");
    assert!(run("getent", &["ahostsv4", "n2"]).starts_with("10.99.0.2 "));
    assert_eq!(run("cat", &["/proc/1/comm"]), "sleep", "the host has its own PID namespace");
    assert_eq!(
        run("cat", &["/proc/self/cgroup"]).lines().last(),
        Some("0::/init"),
        "the host has its own cgroup namespace"
    );
    assert!(run("ls", &["/sys/fs/cgroup"]).contains("cgroup.freeze"));
    assert_eq!(run("ls", &["/run"]), "", "a fresh boot");

    // The disk is private: neither the other host nor this machine sees the write.
    run("sh", &["-c", "echo mine >/etc/mine"]);
    assert!(!n2.within(|| fs::exists("/etc/mine").expect("readable")).expect("n2 is up"));
    assert!(!fs::exists("/etc/mine").expect("readable"));
}

#[test]
#[ignore = "cargo xtask test"]
fn command_behaves_like_child_process() {
    let Some(lab) = lab::or_skip("command_behaves_like_child_process", 1) else { return };
    let n1 = &lab.hosts()[0];
    let status = n1.command("sh").args(["-c", "exit 7"]).status().expect("spawn");
    assert_eq!(status.code(), Some(7));
    let output =
        n1.command("sh").args(["-c", "pwd; echo $HELLO"]).env("HELLO", "there").current_dir("/etc").output();
    assert_eq!(output.expect("spawn").stdout, b"/etc\nthere\n");
    let mut child = n1.command("sleep").arg("1000").spawn().expect("spawn");
    child.kill().expect("own child process");
    assert!(!child.wait().expect("own child process").success());
    let error = n1.command("no-such-program").spawn().expect_err("missing program");
    assert!(error.to_string().contains("start \"no-such-program\" on n1"), "{error}");
}

#[test]
#[ignore = "cargo xtask test"]
fn exited_orphans_are_reaped() {
    let Some(lab) = lab::or_skip("exited_orphans_are_reaped", 1) else { return };
    let n1 = &lab.hosts()[0];
    let orphan = |script: &str| {
        let output = n1.command("sh").args(["-c", script]).output().expect("spawn");
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    };
    // An orphan that is still running when its parent exits, and one that is already a zombie.
    for script in ["sleep 0.1 >/dev/null & echo $!", "true & echo $!; exec sleep 0.1"] {
        let proc_path = format!("/proc/{}", orphan(script));
        let gone = || !n1.within(|| fs::exists(&proc_path).expect("readable")).expect("n1 is up");
        lab::eventually(&format!("exit of `{script}`"), WAIT_TIMEOUT, gone);
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn daemon_is_found_by_name_and_exits_on_signal() {
    let Some(lab) = lab::or_skip("daemon_is_found_by_name_and_exits_on_signal", 1) else { return };
    let n1 = &lab.hosts()[0];
    let polite = "trap 'echo bye; exit 3' TERM; echo ready; while :; do sleep 0.01; done";
    let start = || n1.command("sh").args(["-c", polite]).start_daemon("polite");
    let first = start().expect("spawn");
    lab::eventually("the first log line", WAIT_TIMEOUT, || first.log() == "ready\n");
    assert!(matches!(start(), Err(LabError::AlreadyRunning { .. })));
    assert!(n1.daemon("polite").expect("it was started").is_running());

    first.terminate().expect("terminate");
    assert_eq!(first.wait(WAIT_TIMEOUT).expect("daemon exits").code(), Some(3));
    assert_eq!(first.log(), "ready\nbye\n");

    let second = start().expect("respawn");
    assert!(!second.kill().expect("kill").success());
    assert!(!second.is_running());
    second.terminate().expect("terminating an exited daemon succeeds");
    assert!(second.log().starts_with("ready\nbye\n"), "the log is appended to: {}", second.log());
}

#[test]
#[ignore = "cargo xtask test"]
fn frozen_host_and_daemon_stall_until_thawed() {
    let Some(lab) = lab::or_skip("frozen_host_and_daemon_stall_until_thawed", 2) else {
        return;
    };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let start_counter = |host: &lab::Host| {
        let daemon = host.command("sh").args(["-c", COUNT]).start_daemon("counter").expect("spawn");
        lab::eventually("the first number", WAIT_TIMEOUT, || !daemon.log().is_empty());
        daemon
    };
    let (counter1, counter2) = (start_counter(n1), start_counter(n2));
    let assert_stalled = |daemon: &lab::Daemon| {
        let before = daemon.log();
        // Give the daemon time to make progress if it can. The exact duration does not matter.
        std::thread::sleep(Duration::from_millis(200));
        assert_eq!(before, daemon.log());
    };
    let assert_progresses = |daemon: &lab::Daemon| {
        let before = daemon.log().len();
        lab::eventually("the next number", WAIT_TIMEOUT, || daemon.log().len() > before);
    };

    n1.freeze().expect("freeze");
    assert!(n1.is_frozen());
    assert!(matches!(n1.command("true").status(), Err(LabError::Frozen { .. })));
    assert_stalled(&counter1);
    assert_progresses(&counter2);
    assert_reachable(n2, n1, n1.ipv4(Network::First));
    n1.thaw().expect("thaw");
    assert_progresses(&counter1);

    counter2.freeze().expect("freeze");
    assert_stalled(&counter2);
    assert!(n2.command("true").status().expect("the host itself runs").success());
    counter2.thaw().expect("thaw");
    assert_progresses(&counter2);
    counter2.freeze().expect("freeze");
    counter2.kill().expect("a frozen daemon can be killed");
    assert_progresses(&start_counter(n2));
}

#[test]
#[ignore = "cargo xtask test"]
fn killed_host_keeps_disk_and_restarts() {
    let Some(lab) = lab::or_skip("killed_host_keeps_disk_and_restarts", 2) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let daemon = n1.command("sh").args(["-c", COUNT]).start_daemon("counter").expect("spawn");
    n1.within(|| fs::write("/etc/kept", "kept")).expect("n1 is up").expect("written");
    n1.within(|| fs::write("/run/lost", "lost")).expect("n1 is up").expect("written");

    for _ in 0..3 {
        n1.kill().expect("kill");
        n1.kill().expect("kill is idempotent");
        assert!(!n1.is_up());
        assert!(!daemon.is_running());
        assert!(matches!(n1.command("true").status(), Err(LabError::Down { .. })));
        n1.start().expect("start");
        n1.start().expect("start is idempotent");
        assert_eq!(n1.within(|| fs::read("/etc/kept")).expect("n1 is up").expect("kept"), b"kept");
        assert!(!n1.within(|| fs::exists("/run/lost").expect("readable")).expect("n1 is up"));
        assert!(n1.daemon("counter").is_none(), "daemons are not restarted");
        assert_reachable(n2, n1, n1.ipv4(Network::First));
        assert_reachable(n1, n2, n2.ipv6(Network::Second));
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn processes_of_killed_host_cannot_react_to_the_loss_of_its_links() {
    let Some(lab) = lab::or_skip("processes_of_killed_host_cannot_react_to_the_loss_of_its_links", 1) else {
        return;
    };
    let n1 = &lab.hosts()[0];
    let exists = |path| n1.within(|| fs::exists(path).expect("readable")).expect("n1 is up");
    let script = ": >/run/ready; while [ -e /proc/sys/net/ipv4/conf/eth0 ]; do :; done; : >/etc/reacted";
    for _ in 0..5 {
        n1.command("sh").args(["-c", script]).start_daemon("observer").expect("spawn");
        let is_ready = || exists("/run/ready").then_some(());
        lab::wait_for("the observer", Duration::from_secs(20), is_ready).expect("started");
        n1.kill().expect("kill");
        n1.start().expect("start");
        assert!(!exists("/etc/reacted"));
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn peers_of_killed_host_see_no_connection_close() {
    let Some(lab) = lab::or_skip("peers_of_killed_host_see_no_connection_close", 2) else {
        return;
    };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let listener = n1.within(|| TcpListener::bind((n1.ipv4(Network::First), 5000)).expect("free port"));
    let listener = listener.expect("n1 is up");
    // A process on n1 holds the connection, so that the power loss closes it.
    let mut client = n2
        .within(|| TcpStream::connect((n1.ipv4(Network::First), 5000)))
        .expect("n2 is up")
        .expect("connect");
    let (server, _) = listener.accept().expect("accept");
    let holder = n1.command("sleep").arg("1000").stdin(std::os::fd::OwnedFd::from(server)).spawn();
    let mut holder = holder.expect("spawn");

    n1.kill().expect("kill");
    holder.wait().expect("wait");
    client.set_read_timeout(Some(Duration::from_millis(300))).expect("not zero");
    let error = client.read(&mut [0]).expect_err("the peer must not see EOF");
    assert!(matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "{error}");
}

#[test]
#[ignore = "cargo xtask test"]
fn small_disk_can_be_filled_and_freed() {
    let Some(lab) = lab::or_skip("small_disk_can_be_filled_and_freed", 1) else { return };
    let n1 = &lab.hosts()[0];
    let disk = n1.small_disk("/var/lib/small", 1 << 20).expect("mounted");
    let write = || n1.within(|| fs::write("/var/lib/small/data", [1; 8192])).expect("n1 is up");
    write().expect("there is room");
    fs_remove(n1, "/var/lib/small/data");
    disk.fill().expect("fill");
    assert_eq!(write().expect_err("there is no room").kind(), ErrorKind::StorageFull);
    disk.free().expect("free");
    write().expect("there is room again");
    assert!(n1.command("test").args(["-s", "/var/lib/small/data"]).status().expect("spawn").success());
}

fn fs_remove(host: &lab::Host, path: &str) {
    host.within(|| fs::remove_file(path)).expect("host is up").expect("removed");
}

#[test]
#[ignore = "cargo xtask test"]
fn clock_offset_changes_for_running_program() {
    let name = "clock_offset_changes_for_running_program";
    let Some(lab) = lab::or_skip(name, 1) else { return };
    let n1 = &lab.hosts()[0];
    let day = 86_400;
    match n1.set_clock_offset(day) {
        Err(error @ LabError::Missing { .. }) => return lab::skip(name, &error.to_string()),
        other => other.expect("n1 is up"),
    }
    let ticking = "while :; do date +%s; sleep 0.01; done";
    let clock = n1.command("sh").args(["-c", ticking]).start_daemon("clock").expect("spawn");
    let now = || {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970");
        i64::try_from(since.as_secs()).expect("before the year 292277026596")
    };
    // The tolerance is one hour, because precision is not under test.
    let assert_offset = |offset: i64| {
        lab::eventually(&format!("an offset of {offset} s"), WAIT_TIMEOUT, || {
            let log = clock.log();
            let last = log.lines().last().and_then(|line| line.parse::<i64>().ok());
            last.is_some_and(|reported| (reported - now() - offset).abs() < 3600)
        });
    };
    assert_offset(day);
    n1.set_clock_offset(-7 * day).expect("n1 is up");
    assert_offset(-7 * day);
}

#[test]
#[ignore = "cargo xtask test"]
fn lab_supports_sixteen_hosts() {
    let Some(lab) = lab::or_skip("lab_supports_sixteen_hosts", 16) else { return };
    let (first, last) = (&lab.hosts()[0], &lab.hosts()[15]);
    assert_reachable(first, last, last.ipv4(Network::Second));
    assert_reachable(last, first, first.ipv6(Network::First));
}

#[test]
#[ignore = "cargo xtask test"]
fn attached_disk_survives_power_loss() {
    let Some(lab) = lab::or_skip("attached_disk_survives_power_loss", 2) else { return };
    let [n1, n2] = lab.hosts() else { unreachable!("the lab has two hosts") };
    let disk = n2.small_disk("/srv/disk", 1 << 20).expect("mounted");
    disk.attach(n1, "/srv/data").expect("attached");
    n1.within(|| fs::write("/srv/data/file", "kept")).expect("n1 is up").expect("written");
    n1.kill().expect("killed");
    n1.start().expect("started");
    let read = || n1.within(|| fs::read_to_string("/srv/data/file").ok()).expect("n1 is up");
    assert_eq!(read(), None);
    disk.attach(n1, "/srv/data").expect("attached");
    assert_eq!(read().as_deref(), Some("kept"));
}
