//! A service that fails repeatedly has an alarm until it is stable, and failed starts are cleared by a successful one.

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use api::{ProtectionState, Status};
use events::{FailedStartsCleared, GroupAlarmCleared, GroupDegraded};

fn service(group_keys: &str, script: &str) -> String {
    format!(
        "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n{group_keys}\n[[group.resource]]\nname = 'app'\n\
         type = 'process'\nexclusive = 'none'\ncommand = ['/bin/sh', '-c', '{script}']\n"
    )
}

fn has_alarm(status: &Status) -> bool {
    status
        .alarms
        .iter()
        .any(|alarm| alarm.event == GroupDegraded::ENTRY.id && alarm.text.contains("`app` is unstable"))
}

fn count_lines(node: Node<'_>, file: &str) -> usize {
    std::fs::read_to_string(node.local_path(file)).map_or(0, |text| text.lines().count())
}

#[test]
#[ignore = "cargo xtask test --full"]
fn service_that_crashes_every_few_seconds_has_one_alarm_until_it_is_stable() {
    let cluster = in_process!(1);
    let [n1] = cluster.all();
    let [starts, repaired] = ["starts", "repaired"].map(|file| n1.local_path(file));
    let script = format!("echo >> {starts}; [ -e {repaired} ] && exec sleep 1000; sleep 4; exit 1");
    n1.apply(&service("restarts = '50 in 15m'", &script)).ok();
    n1.until("the alarm", has_alarm);
    let before = count_lines(n1, "starts");
    eventually("two more crashes", || {
        let status = n1.status();
        assert!(has_alarm(&status) && status.groups[0].degraded.is_some(), "{status:?}");
        count_lines(n1, "starts") >= before + 2
    });
    assert!(n1.ok("status").contains("`app` is unstable"));

    std::fs::write(repaired, "").unwrap();
    // The stable period is as long as the timeout of a wait, so its first part is awaited separately.
    let repaired_at = std::time::Instant::now();
    eventually("half of the stable period", || {
        assert!(has_alarm(&n1.status()));
        repaired_at.elapsed().as_secs() >= 30
    });
    n1.until("no alarm", |status| !has_alarm(status) && status.groups[0].degraded.is_none());
    n1.wait_for_event(GroupAlarmCleared::ENTRY);
    assert_eq!(n1.events_with_id(GroupDegraded::ENTRY.id).len(), 1);
}

#[test]
#[ignore = "cargo xtask test"]
fn healthy_start_clears_the_failed_starts_on_its_node() {
    let cluster = formed!(3);
    let [n1, n2, _] = cluster.all();
    n1.write_file("/run/broken", "");
    let keys = "possible_owners = ['n1', 'n2']\npreferred_owners = ['n1']";
    n2.ok("node pause n2");
    n1.apply(&service(keys, "[ ! -e /run/broken ] && exec sleep 1000"));
    n1.until("the restart limit", |status| status.groups[0].reason.contains("recently failed"));
    n1.sh("rm /run/broken");
    wait_until_group_on(n1, "web", "n1");
    n1.wait_for_event(FailedStartsCleared::ENTRY);
    n2.ok("node resume n2");
    n1.ok("group move web --to n2");
    n1.until("protection by n1", |status| {
        let protection = status.groups[0].protection.as_ref();
        protection
            .is_some_and(|it| it.state == ProtectionState::Protected && it.successor.as_deref() == Some("n1"))
    });
}
