//! `systemd:UNIT`, with a real systemd.

// needs-packages: systemd

use crate::client::{Client, TEST_TIMEOUT, run_on};
use lab::{Host, Init, Lab};
use resource_api::message::NoticedBy;
use resource_api::{CallVerdict, Failure, Outcome, Verb};
use std::process::Stdio;
use std::time::Duration;

/// A host that has booted systemd, with these units.
fn lab(test: &str, units: &[(&str, &str)]) -> Option<Lab> {
    if let Err(reason) = Init::Systemd.supported() {
        lab::skip(test, &reason);
        return None;
    }
    let lab = lab::or_skip(test, 1)?;
    let n1 = &lab.hosts()[0];
    n1.kill().unwrap();
    n1.set_init(Init::Systemd);
    n1.start().unwrap();
    n1.within(|| {
        for (name, text) in units {
            std::fs::write(format!("{}/{name}", Init::UNITS), text).unwrap();
        }
    })
    .unwrap();
    Some(lab)
}

fn start_monitor(host: &Host, unit: &str) -> Client {
    let mut client = Client::start(host);
    client.open(&format!("systemd:{unit}"), &[]);
    client
}

#[track_caller]
fn check_failed(outcome: &Outcome, failure: Failure, expected: &[&str]) {
    assert_eq!(outcome.verdict, CallVerdict::Failed { failure }, "{outcome}");
    assert!(expected.iter().all(|part| outcome.text.contains(part)), "{expected:?} in: {}", outcome.text);
}

const SLEEPER: &str = "[Service]\nExecStart=/bin/sleep infinity\n";

#[test]
#[ignore = "cargo xtask test"]
fn unit_completes_lifecycle_across_monitor_restart() {
    let name = "unit_completes_lifecycle_across_monitor_restart";
    let oneshot = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n";
    let units = [("sleeper.service", SLEEPER), ("once.service", oneshot), ("at@.service", SLEEPER)];
    let Some(lab) = lab(name, &units) else { return };
    let n1 = &lab.hosts()[0];
    for unit in ["sleeper", "once.service", "at@1.service"] {
        let mut client = start_monitor(n1, unit);
        assert_eq!(client.call(Verb::Validate), Outcome::done());
        assert_eq!(client.call(Verb::Probe), Outcome::not_running());
        assert_eq!(client.call(Verb::Offline), Outcome::done(), "offline succeeds if already stopped");
        assert_eq!(client.call(Verb::Online), Outcome::done());
        assert_eq!(client.call(Verb::Online), Outcome::done(), "online is idempotent");
        drop(client);
        let mut client = start_monitor(n1, unit);
        for verb in [Verb::Probe, Verb::LooksAlive, Verb::IsAlive] {
            assert_eq!(client.call(verb), Outcome::running());
        }
        assert_eq!(client.call(Verb::Offline), Outcome::done());
        assert_eq!(client.call(Verb::Probe), Outcome::not_running());
        run_on(n1, "systemctl", &["start", unit]);
        assert_eq!(client.call(Verb::Probe), Outcome::running(), "a manual start is detected");
        assert_eq!(client.call(Verb::Terminate), Outcome::done());
        assert_eq!(client.call(Verb::Probe).verdict, CallVerdict::NotRunning);
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn unusable_unit_is_reported_with_name_and_reason() {
    let name = "unusable_unit_is_reported_with_name_and_reason";
    let units = [
        ("fails.service", "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sh -c 'exit 7'\n"),
        ("over.service", "[Service]\nType=oneshot\nExecStart=/bin/true\n"),
        ("bad.service", "[Service]\nType=simple\n"),
        ("hidden.service", SLEEPER),
    ];
    let Some(lab) = lab(name, &units) else { return };
    let n1 = &lab.hosts()[0];
    n1.within(|| {
        let hidden = format!("{}/hidden.service", Init::UNITS);
        std::fs::remove_file(&hidden).unwrap();
        std::os::unix::fs::symlink("/dev/null", &hidden).unwrap();
    })
    .unwrap();
    run_on(n1, "systemctl", &["daemon-reload"]);
    for (unit, failure, expected) in [
        ("nowhere", Failure::NotInstalled, ["nowhere.service", "does not exist"]),
        ("hidden", Failure::Arguments, ["hidden.service", "masked"]),
        ("bad", Failure::Arguments, ["bad.service", "bad-setting"]),
        ("over", Failure::Arguments, ["over.service", "RemainAfterExit"]),
    ] {
        let mut client = start_monitor(n1, unit);
        check_failed(&client.call(Verb::Validate), failure, &expected);
        assert!(!client.call(Verb::Online).is_success(), "{unit}");
    }
    let mut client = start_monitor(n1, "fails");
    check_failed(&client.call(Verb::Online), Failure::Generic, &["code 7", "journalctl -u fails.service"]);
    assert_eq!(client.call(Verb::Probe).verdict, CallVerdict::NotRunning);
    assert_eq!(client.call(Verb::Offline), Outcome::done());
}

#[test]
#[ignore = "cargo xtask test"]
fn other_activators_are_reported_without_failing_validation() {
    let name = "other_activators_are_reported_without_failing_validation";
    let puller = "[Unit]\nWants=pulled.service\n[Service]\nExecStart=/bin/sleep infinity\n";
    let units = [
        ("alone.service", SLEEPER),
        ("pulled.service", SLEEPER),
        ("puller.service", puller),
        ("asked.service", SLEEPER),
        ("asked.socket", "[Socket]\nListenStream=/run/asked\n"),
    ];
    let Some(lab) = lab(name, &units) else { return };
    let n1 = &lab.hosts()[0];
    assert_eq!(start_monitor(n1, "alone").call(Verb::Validate), Outcome::done());
    run_on(n1, "systemctl", &["start", "puller.service", "asked.socket"]);
    for (unit, expected) in [
        ("pulled", ["pulled.service is also started with puller.service", "list-dependencies --reverse"]),
        (
            "asked",
            ["asked.service is also started by asked.socket", "`systemctl disable --now asked.socket`"],
        ),
    ] {
        let outcome = start_monitor(n1, unit).call(Verb::Validate);
        assert_eq!(outcome.verdict, CallVerdict::Done, "{outcome}");
        assert!(expected.iter().all(|part| outcome.text.contains(part)), "{unit}: {outcome:?}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn clean_exit_of_unit_is_detected_immediately() {
    let name = "clean_exit_of_unit_is_detected_immediately";
    let until = "[Service]\nExecStart=/bin/sh -c 'until test -e /run/enough; do sleep 0.02; done'\n";
    let Some(lab) = lab(name, &[("until.service", until)]) else { return };
    let n1 = &lab.hosts()[0];
    let mut client = start_monitor(n1, "until");
    assert_eq!(client.call(Verb::Online), Outcome::done());
    client.watch();
    assert_eq!(client.call(Verb::LooksAlive), Outcome::running());
    run_on(n1, "touch", &["/run/enough"]);
    let (outcome, noticed_by) = client.wait_for_change();
    assert_eq!((outcome.verdict, noticed_by), (CallVerdict::NotRunning, NoticedBy::Event), "{outcome}");
    assert!(outcome.text.contains("until.service is inactive (dead)"), "{outcome}");
}

#[test]
#[ignore = "cargo xtask test"]
fn killed_unit_is_detected_after_systemd_reexec() {
    let name = "killed_unit_is_detected_after_systemd_reexec";
    let restarting_unit = "[Service]\nExecStart=/bin/sleep infinity\nRestart=always\nRestartSec=1h\n";
    let Some(lab) = lab(name, &[("sleeper.service", SLEEPER), ("again.service", restarting_unit)]) else {
        return;
    };
    let n1 = &lab.hosts()[0];
    for unit in ["sleeper.service", "again.service"] {
        let mut client = start_monitor(n1, unit);
        assert_eq!(client.call(Verb::Online), Outcome::done());
        client.watch();
        run_on(n1, "systemctl", &["daemon-reexec"]);
        assert_eq!(client.call(Verb::LooksAlive), Outcome::running());
        assert_eq!(client.call(Verb::IsAlive), Outcome::running());
        run_on(n1, "systemctl", &["kill", "--signal=KILL", unit]);
        let (outcome, noticed_by) = client.wait_for_change();
        assert_eq!(noticed_by, NoticedBy::Event);
        check_failed(&outcome, Failure::Generic, &[unit, "signal 9"]);
        assert_eq!(client.call(Verb::Online), Outcome::done(), "the unit can be started again");
        assert_eq!(client.call(Verb::Offline), Outcome::done());
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn hung_unit_times_out_and_is_killed_by_terminate() {
    let name = "hung_unit_times_out_and_is_killed_by_terminate";
    let stuck = "[Service]\nExecStart=/bin/sh -c 'trap \"\" TERM; while :; do sleep 1; done'\n";
    let slow = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/sleep infinity\n";
    let Some(lab) = lab(name, &[("stuck.service", stuck), ("slow.service", slow)]) else { return };
    let n1 = &lab.hosts()[0];
    let soon = Duration::from_secs(1);
    let mut client = start_monitor(n1, "stuck");
    assert_eq!(client.call(Verb::Online), Outcome::done());
    // Wait until the shell ignores SIGTERM.
    lab::eventually("the shell's child", TEST_TIMEOUT, || {
        // Only the exit status is needed, not the PID that `pgrep` prints.
        let pgrep = n1.command("pgrep").args(["-x", "sleep"]).stdout(Stdio::null()).status();
        pgrep.is_ok_and(|status| status.success())
    });
    check_failed(&client.call_within(Verb::Offline, soon), Failure::TimedOut, &["stuck.service"]);
    assert_eq!(client.call(Verb::Terminate), Outcome::done());
    assert_eq!(client.call(Verb::Probe).verdict, CallVerdict::NotRunning);

    let mut client = start_monitor(n1, "slow");
    check_failed(&client.call_within(Verb::Online, soon), Failure::TimedOut, &["slow.service"]);
    // A start that timed out does not complete later.
    assert_eq!(client.call(Verb::Probe).verdict, CallVerdict::NotRunning);
}

#[test]
#[ignore = "cargo xtask test"]
fn only_cluster_starts_unit_until_resource_is_closed() {
    let name = "only_cluster_starts_unit_until_resource_is_closed";
    let puller = "[Unit]\nWants=sleeper.service\n[Service]\nExecStart=/bin/sleep infinity\n";
    let units = [("sleeper.service", SLEEPER), ("puller.service", puller)];
    let Some(lab) = lab(name, &units) else { return };
    let n1 = &lab.hosts()[0];
    let mut client = Client::start(n1);
    client.open_reserved("systemd:sleeper");
    assert_eq!(client.call(Verb::Probe), Outcome::not_running());
    // Start it as a dependency of another unit, as at boot, and manually.
    run_on(n1, "systemctl", &["start", "puller.service", "sleeper.service"]);
    assert_eq!(client.call(Verb::Probe), Outcome::not_running(), "the cluster did not permit the start");
    assert_eq!(client.call(Verb::Validate), Outcome::done());
    assert_eq!(client.call(Verb::Online), Outcome::done());
    assert_eq!(client.call(Verb::Probe), Outcome::running());
    assert_eq!(client.call(Verb::Offline), Outcome::done());
    run_on(n1, "systemctl", &["start", "sleeper.service"]);
    assert_eq!(client.call(Verb::Probe), Outcome::not_running(), "the permission was revoked");

    client.close();
    lab::eventually("systemd starts the unit without permission", TEST_TIMEOUT, || {
        run_on(n1, "systemctl", &["start", "sleeper.service"]);
        let active = n1.command("systemctl").args(["is-active", "--quiet", "sleeper.service"]).status();
        active.is_ok_and(|status| status.success())
    });
}
