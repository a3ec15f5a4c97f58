//! Health checks when a published port is closed, or when the container, the command or Podman hangs.

use super::lifecycle::{STATELESS, wait_for_replacement};
use super::{CONTAINER, configuration, containers, prepare, sh};
use crate::e2e::cluster::eventually;
use events::{GroupDegraded, ResourceFailed};

#[test]
#[ignore = "cargo xtask test --full"]
fn wrong_published_port_raises_an_alarm_although_the_health_command_succeeds() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, client] = cluster.all();
    prepare(&[n1, n2]);
    let correct = configuration(&format!(
        "{STATELESS}\nhealth_command = [\"sh\", \"-c\", \":\"]\nstop_timeout = \"1s\""
    ));
    n1.apply(&correct.replace("8080:8080", "8080:80")).ok();
    let reason =
        "`app` on n2: published port 8080:80/tcp is closed: the container listens on 8080, but not on 80";
    let has_alarm = |status: &api::Status| {
        status.alarms.iter().any(|it| it.event == GroupDegraded::ENTRY.id && it.text.contains(reason))
    };
    n1.until("the closed port is reported", has_alarm);
    assert!(n2.events_with_id(ResourceFailed::ENTRY.id).is_empty());

    let first = containers(n2);
    n1.apply(&correct).ok();
    wait_for_replacement(n2, client, &first);
    n1.until("the alarm has cleared", |status| !has_alarm(status) && status.groups[0].degraded.is_none());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn exit_is_detected_without_a_health_command_after_conmon_was_killed() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, client] = cluster.all();
    prepare(&[n1, n2]);
    n1.apply(&configuration(STATELESS)).ok();
    let first = wait_for_replacement(n2, client, "");
    // A stopped `podman run` misses the exit in every version.
    let podman = sh(n2, "pgrep -f '^/usr/bin/podman run'");
    n2.sh(&format!("kill -STOP {podman}"));
    // The other threads keep running until one thread has handled the signal.
    let thread_states = format!("ps -L -o state= -p {podman} | sort -u");
    eventually("every thread of `podman run` is stopped", || sh(n2, &thread_states) == "T");
    n2.sh("pkill -KILL -x conmon; pkill -KILL -x httpd");
    wait_for_replacement(n2, client, &first);
    let failure = n2.wait_for_event(ResourceFailed::ENTRY).text;
    assert!(failure.contains("the container has exited"), "{failure}");
}

/// A stopped process accepts connections, never responds, and does not react to its stop signal.
#[test]
#[ignore = "cargo xtask test --full"]
fn container_that_hangs_is_restarted_by_its_health_check() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, client] = cluster.all();
    prepare(&[n1, n2]);
    let check = "health_command = [\"wget\", \"-q\", \"-O\", \"/dev/null\", \"http://127.0.0.1:8080/\"]\n\
        health_interval = \"1s\"\nhealth_failures = 2\nstop_timeout = \"1s\"";
    n1.apply(&configuration(&format!("{STATELESS}\n{check}"))).ok();
    let first = wait_for_replacement(n2, client, "");
    n2.sh("pkill -STOP -x httpd");
    wait_for_replacement(n2, client, &first);
    let failure = n2.wait_for_event(ResourceFailed::ENTRY).text;
    assert!(failure.contains("`health_command` failed"), "{failure}");
    assert_eq!(sh(n2, "pgrep -x httpd -r T || true"), "");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn health_command_is_killed_at_its_timeout_and_a_stalled_podman_is_no_failure() {
    let cluster = formed!(3 of 4);
    let [n1, n2, _, client] = cluster.all();
    prepare(&[n1, n2]);
    let check = r#"
health_command = ["sh", "-c", "echo >>/data/checks; ! busybox rm /data/hang || busybox sleep 1000"]
health_interval = "1s"
stop_timeout = "1s""#;
    n1.apply(&configuration(&format!("{STATELESS}{check}"))).ok();
    let first = wait_for_replacement(n2, client, "");
    let is_sleeping = || n2.try_sh("pgrep -f '^busybox sleep 1000'").code == Some(0);
    n2.sh("touch /srv/data/hang");
    eventually("the command hangs", is_sleeping);
    eventually("the command is killed", || !is_sleeping());
    let wait_for_checks = || {
        n2.sh("rm -f /srv/data/checks");
        eventually("two more checks", || sh(n2, "cat /srv/data/checks | wc -l").parse::<u32>().unwrap() >= 2);
    };
    wait_for_checks();

    // Three timeouts of 5 s would be a failure.
    let hold_lock = "import fcntl, time; file = open('/var/lib/lab-containers/storage.lock', 'r+'); \
        fcntl.lockf(file, fcntl.LOCK_EX); time.sleep(25)";
    n2.sh(&format!(
        "python3 -c \"{hold_lock}\" & sleep 2; timeout 2 podman exec {CONTAINER} sh -c : && exit 1; wait"
    ));
    wait_for_checks();
    assert_eq!((containers(n2), n2.events_with_id(ResourceFailed::ENTRY.id)), (first, vec![]));
}
