//! The status and the responses to commands name the current cause, also in maintenance mode and after earlier failures.

use crate::e2e::cluster::{Node, eventually};
use crate::e2e::failover::wait_until_group_on;
use api::GroupState;

const CHAIN: &str = "[cluster]\nname = 'shop'\n\
    [[group]]\nname = 'db'\nresource = [{ name = 'r', type = 'dummy' }]\n\
    [[group]]\nname = 'web'\nstart_after = ['db']\nresource = [{ name = 'r', type = 'dummy' }]\n";

fn wait_for_state(node: Node<'_>, state: GroupState) {
    eventually(&format!("web to be {state}"), || node.group("web").state == state);
}

#[test]
#[ignore = "cargo xtask test"]
fn earlier_failure_does_not_turn_a_planned_stop_into_an_outage() {
    let cluster = in_process!(1);
    let [n1] = cluster.all();
    n1.apply(CHAIN).ok();
    wait_until_group_on(n1, "web", "n1");
    n1.ok("resource fail web/r");
    eventually("the recovery", || {
        let web = n1.group("web");
        web.state == GroupState::Online && web.resources[0].last_failure.is_some()
    });
    n1.ok("group offline db");
    wait_for_state(n1, GroupState::Offline);
    eventually("a status without problems", || n1.ok("status").starts_with("NOTE: no alarms"));
}

#[test]
#[ignore = "cargo xtask test"]
fn commands_name_the_unmanaged_resource_that_defers_a_restart() {
    let file = |command: &str, is_unmanaged: bool| {
        format!(
            "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\nresource = [\
             {{ name = 'app', type = 'process', command = {command}, exclusive = 'none' }},\
             {{ name = 'legacy', type = 'dummy', unmanaged = {is_unmanaged} }}]\n"
        )
    };
    let (first, second) = ("['/bin/sleep', '1000']", "['/bin/sleep', '2000']");
    let deferral = "deferred while the unmanaged resource `legacy` runs";
    let cluster = in_process!(1);
    let [n1] = cluster.all();
    n1.apply(&file(first, false)).ok();
    wait_until_group_on(n1, "web", "n1");
    n1.apply(&file(first, true)).ok();
    eventually("the planner to leave the group alone", || n1.group("web").reason.contains("`legacy`"));
    let response = n1.run("resource restart web/app").exited(0).stderr;
    assert!(response.contains(deferral), "{response}");
    let applied = n1.apply(&file(second, true)).ok();
    assert!(applied.contains(deferral), "{applied}");
    let restarts = || n1.events_with_id(events::ResourceRestarting::ENTRY.id).len();
    assert_eq!(restarts(), 0);
    n1.apply(&file(second, false)).ok();
    eventually("the deferred restart", || restarts() > 0);
}

#[test]
#[ignore = "cargo xtask test"]
fn commands_name_the_maintenance_mode_that_defers_them() {
    let cluster = in_process!(1);
    let [n1] = cluster.all();
    n1.apply(CHAIN).ok();
    wait_until_group_on(n1, "web", "n1");
    n1.ok("maintenance on");
    for command in ["resource restart web/r", "maintenance off web"] {
        let response = n1.run(command).exited(0).stderr;
        assert!(response.contains("until `steadfast maintenance off`"), "{command}: {response}");
    }
    n1.ok("resource fail web/r");
    wait_for_state(n1, GroupState::Failed);
    let status = n1.ok("status");
    assert!(status.contains("the cluster recovers it after `steadfast maintenance off`"), "{status}");
    n1.run("resource restart web/r").refused(&["web/r is failed", "`steadfast maintenance off`"]);
    n1.ok("maintenance off");
    wait_for_state(n1, GroupState::Online);
}

#[test]
#[ignore = "cargo xtask test"]
fn end_of_cluster_maintenance_names_the_setting_that_remains() {
    let cluster = in_process!(1);
    let [n1] = cluster.all();
    let assert_response = |expected: &str| {
        let response = n1.run("maintenance off").exited(0).stderr;
        assert!(response.contains(expected), "{response}");
    };
    n1.apply(CHAIN).ok();
    assert_response("no longer in maintenance mode (revision");
    n1.ok("maintenance on web");
    assert_response("some groups are until `steadfast maintenance off GROUP`");
    n1.apply(&CHAIN.replace("[cluster]", "[cluster]\nmaintenance = true")).ok();
    assert_response("stays in maintenance mode until `maintenance = false`");
}

#[test]
#[ignore = "cargo xtask test"]
fn health_check_that_recovers_in_maintenance_mode_ends_the_outage() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    n1.apply(
        "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n[[group.resource]]\nname = 'check'\ntype = 'health-check'\n\
         command = ['/usr/bin/test', '!', '-e', '/run/broken']\ninterval = '1s'\n",
    )
    .ok();
    wait_until_group_on(n1, "web", "n1");
    n1.ok("maintenance on web");
    for _ in 0..2 {
        n1.sh("touch /run/broken");
        wait_for_state(n1, GroupState::Failed);
        n1.sh("rm /run/broken");
        wait_for_state(n1, GroupState::Online);
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn outage_names_the_unmanaged_resource_that_is_not_started() {
    let file = "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n\
                resource = [{ name = 'app', type = 'dummy' }, { name = 'legacy', type = 'dummy', unmanaged = true }]\n";
    let cluster = in_process!(1);
    let [n1] = cluster.all();
    n1.apply(file).ok();
    n1.until("an alarm with the cause", |status| {
        status
            .alarms
            .iter()
            .any(|alarm| alarm.text.contains("does not start the unmanaged resource `legacy`"))
    });
    n1.apply(&file.replace("true", "false")).ok();
    wait_until_group_on(n1, "web", "n1");
}
