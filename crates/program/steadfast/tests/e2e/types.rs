//! Resource types and resource monitors: which types each node can run, and what happens if a monitor is killed, hangs
//! or reports wrong results.

use crate::e2e::cluster::{Node, eventually, wait_for};
use api::ResourceTypeInfo;
use std::fs;

fn types(node: Node<'_>) -> Vec<ResourceTypeInfo> {
    serde_json::from_str(&node.ok("type list --json")).unwrap()
}

/// The PID of the daemon's monitor process, in this machine's PID namespace.
pub(crate) fn monitor_pid(node: Node<'_>) -> Option<i32> {
    let daemon = node.daemon().pid();
    let children = fs::read_to_string(format!("/proc/{daemon}/task/{daemon}/children")).ok()?;
    let of_others = fs::read_dir(format!("/proc/{daemon}/task"))
        .ok()?
        .flatten()
        .filter_map(|task| fs::read_to_string(task.path().join("children")).ok());
    let all: String = of_others.chain([children]).collect::<Vec<_>>().join(" ");
    all.split_whitespace().filter_map(|pid| pid.parse().ok()).find(|pid: &i32| {
        fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.ends_with(b"\0monitor\0"))
    })
}

/// Whether the process is gone or a zombie, which has an empty command line.
pub(crate) fn has_exited(pid: i32) -> bool {
    fs::read(format!("/proc/{pid}/cmdline")).map_or(true, |line| line.is_empty())
}

pub(crate) fn signal(pid: i32, signal: rustix::process::Signal) {
    rustix::process::kill_process(rustix::process::Pid::from_raw(pid).unwrap(), signal).unwrap();
}

#[test]
#[ignore = "cargo xtask test"]
fn type_test_leaves_nothing_running_after_a_closed_pipe_or_sigterm() {
    let cluster = hosts!(1);
    let n1 = cluster.node(1);
    let test = r#""$0" type test process --set 'command=["/usr/bin/sleep", "98765"]'"#;
    let runs = || {
        let found = n1.host().command("pgrep").args(["-fx", "/usr/bin/sleep 98765"]).output().unwrap();
        found.status.success()
    };
    for interruption in
        ["| head -n 7", "& until pgrep -fx '/usr/bin/sleep 98765'; do sleep 0.01; done; kill $!; wait"]
    {
        let script = format!("{test} {interruption}");
        let shell = n1.host().command("sh").args(["-c", &script]).arg(env!("CARGO_BIN_EXE_steadfast"));
        assert!(shell.output().unwrap().stdout.len() > 20, "{interruption}");
        eventually(&format!("nothing runs after {interruption}"), || !runs());
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn any_node_lists_the_types_of_all_nodes_and_names_unresponsive_ones() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        let all = types(node);
        let dummy = all.iter().find(|shown| shown.name == "dummy").expect("dummy is listed");
        let loadable: Vec<_> = dummy.nodes.iter().map(|(name, on)| (name.as_str(), on.loadable)).collect();
        assert_eq!(loadable, [("n1", Some(true)), ("n2", Some(true)), ("n3", Some(true))]);
        assert_eq!(dummy.parameters.as_deref(), Some(&[][..]), "the type reports its parameters");
    }
    n3.kill();
    let listed = n1.run("type list").exited(0);
    assert!(listed.stdout.contains("dummy"), "{listed:?}");
    assert!(
        listed.stderr.contains("warning: the resource types of n3 are unknown because it did not respond"),
        "{listed:?}"
    );
    let dummy = types(n2).into_iter().find(|shown| shown.name == "dummy").unwrap();
    assert_eq!(dummy.nodes["n1"].loadable, Some(true));
    assert_eq!(dummy.nodes["n3"].loadable, None, "the availability is unknown");
    assert!(dummy.nodes["n3"].reason.is_some());

    assert!(n1.ok("type show dummy").contains("A resource that does nothing"));
    n1.run("type show ocf:nobody:Nothing").refused(&["ocf:nobody:Nothing"]);
    n3.start();
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.run("type show dumy").refused(&["no resource type named `dumy`", "`dummy`"]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn killed_monitor_is_reported_and_replaced() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let first = wait_for("a monitor", || monitor_pid(n1));
    signal(first, rustix::process::Signal::KILL);
    let reported = n1.wait_for_event(events::MonitorDied::ENTRY);
    assert!(reported.text.contains("was killed by signal 9"), "{}", reported.text);
    assert!(reported.text.contains("Affected resources: none."), "{}", reported.text);
    let second = wait_for("another monitor", || monitor_pid(n1).filter(|pid| *pid != first));
    assert!(types(n1).iter().any(|shown| shown.name == "dummy"));
    n1.wait_for_event(events::MonitorReplaced::ENTRY);

    // A monitor that hangs is detected and killed.
    signal(second, rustix::process::Signal::STOP);
    eventually("the hanging monitor is replaced", || {
        monitor_pid(n1).is_some_and(|pid| pid != second && pid != first)
    });
    let reported = n1.events_with_id(events::MonitorDied::ENTRY.id);
    assert!(reported.last().unwrap().text.contains("did not respond for"), "{reported:?}");
    assert_eq!(n1.status().nodes.len(), 1, "the daemon must keep responding");
}

#[test]
#[ignore = "cargo xtask test"]
fn monitor_exits_with_its_daemon_and_the_next_daemon_starts_a_new_one() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    let first = wait_for("a monitor", || monitor_pid(n1));
    n1.stop();
    eventually("the monitor has exited", || has_exited(first));
    n1.start();
    let second = wait_for("a monitor", || monitor_pid(n1));
    n1.kill();
    eventually("the monitor has exited", || has_exited(second));
    n1.start();
    wait_for("a monitor", || monitor_pid(n1));
    assert!(
        n1.events_with_id(events::MonitorDied::ENTRY.id).is_empty(),
        "these exits are expected and must not be reported"
    );
}

/// Installs an OCF agent script on the host. `$1` is the action, and a state file exists while the resource runs.
fn install_agent(node: Node<'_>, name: &str, monitor: &str) {
    let script = format!(
        "#!/bin/sh\nstate=/run/{name}.state\ncase \"$1\" in\n\
         meta-data) cat <<END\n<?xml version=\"1.0\"?>\n<resource-agent name=\"{name}\" version=\"1\">\n\
         <version>1.0</version><longdesc lang=\"en\">For a test.</longdesc>\
         <shortdesc lang=\"en\">For a test</shortdesc>\n\
         <parameters><parameter name=\"address\" required=\"1\"><longdesc lang=\"en\">x</longdesc>\
         <shortdesc lang=\"en\">x</shortdesc><content type=\"string\"/></parameter>\
         <parameter name=\"count\"><longdesc lang=\"en\">x</longdesc><shortdesc lang=\"en\">x</shortdesc>\
         <content type=\"integer\" default=\"1\"/></parameter></parameters>\n\
         <actions><action name=\"start\" timeout=\"20s\"/><action name=\"stop\" timeout=\"20s\"/>\
         <action name=\"monitor\" timeout=\"20s\" interval=\"10s\"/><action name=\"validate-all\" timeout=\"5s\"/>\
         <action name=\"meta-data\" timeout=\"5s\"/></actions></resource-agent>\nEND\n;;\n\
         start) touch $state ;;\nstop) rm -f $state ;;\nmonitor) {monitor} ;;\n\
         validate-all) [ -n \"$OCF_RESKEY_address\" ] || exit 6 ;;\n*) exit 3 ;;\nesac\nexit 0\n"
    );
    node.write_script(&format!("{AGENT_DIR}/{name}"), &script);
}

const AGENT_DIR: &str = "/usr/lib/ocf/resource.d/e2e";
const HONEST: &str = "[ -e $state ] || exit 7";

/// Mounts an empty, private agent directory over the machine's.
fn mount_agent_dir(node: Node<'_>) {
    node.within(|| {
        let own = "/tmp/ocf";
        fs::create_dir_all(own).unwrap();
        fs::create_dir_all("/usr/lib/ocf/resource.d").unwrap();
        rustix::mount::mount(
            "tmpfs",
            "/usr/lib/ocf/resource.d",
            "tmpfs",
            rustix::mount::MountFlags::empty(),
            None,
        )
        .unwrap();
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn agent_parameters_are_validated_on_apply() {
    let cluster = hosts!(1);
    let [n1] = cluster.all();
    mount_agent_dir(n1);
    install_agent(n1, "Honest", HONEST);
    cluster.form(1..=1);
    let file = |kind: &str, parameters: &str| {
        format!(
            "[cluster]\nname = \"shop\"\n[[group]]\nname = \"web\"\n[[group.resource]]\nname = \"a\"\n\
             type = \"ocf:e2e:{kind}\"\n[group.resource.parameters]\n{parameters}\n"
        )
    };
    n1.apply(&file("Honest", "adress = \"x\"\ncount = \"many\"")).refused(&[
        "standard input:9:1: unknown parameter `adress`",
        "= try: address",
        "standard input:10:9: `count` of resource `a` must be an integer, not `many`",
        "standard input:7:8: resource `a` (type `ocf:e2e:Honest`) is missing the required parameter `address`",
        "3 errors; nothing was changed",
    ]);
    let unvalidated = n1.apply(&file("Missing", "x = \"y\"")).exited(0);
    assert!(
        unvalidated
            .stderr
            .contains("standard input:7:8: agent `ocf:e2e:Missing` is not installed on any responding node"),
        "{unvalidated:?}"
    );
    let lacks =
        |status: &api::Status| status.nodes[0].not_ready.iter().any(|entry| entry.kind == "ocf:e2e:Missing");
    let status = n1.until("the missing agent is reported", lacks);
    let reason = &status.nodes[0].not_ready[0].reason;
    assert!(reason.contains("there is no agent `ocf:e2e:Missing` on this node"), "{reason}");
    n1.apply(&file("Honest", "address = \"x\"\ncount = 3")).ok();
    n1.until("the node is ready", |status| status.nodes[0].not_ready.is_empty());
    assert!(n1.ok("type show ocf:e2e:Honest").contains("address"));
}

#[test]
#[ignore = "cargo xtask test"]
fn type_test_needs_no_daemon_and_detects_a_lying_agent() {
    let cluster = hosts!(1);
    let [n1] = cluster.all();
    mount_agent_dir(n1);
    install_agent(n1, "Honest", HONEST);
    install_agent(n1, "Liar", "exit 0");
    let passed = n1.run("type test dummy").exited(0);
    assert!(passed.stdout.contains("ok     online\n") && passed.stderr.contains(" 0 failed"), "{passed:?}");
    let passed = n1.run("type test ocf:e2e:Honest --set address=x").exited(0);
    assert!(passed.stdout.contains("ok     validation fails without `address`"), "{passed:?}");
    let failed = n1.run("type test ocf:e2e:Liar --set address=x").exited(1);
    assert!(failed.stdout.contains("FAILED not running before the test"), "{failed:?}");

    let usage = n1.run("type test ocf:e2e:Honest --set adress=x").exited(2);
    assert!(usage.stderr.contains("did you mean `address`?"), "{usage:?}");
    n1.run("type test ocf:e2e:Honest --set address=x --set count=many").exited(2);
    let unknown = n1.run("type test ocf:e2e:Honst").exited(2);
    assert!(unknown.stderr.contains("did you mean `ocf:e2e:Honest`?"), "{unknown:?}");
    let unknown = n1.run("type test nosuch").exited(2);
    assert_eq!(unknown.stderr.matches("unknown resource type").count(), 1, "printed once: {unknown:?}");
    let json: serde_json::Value = serde_json::from_str(&n1.ok("type test dummy --json")).unwrap();
    assert!(json.as_array().unwrap().iter().all(|step| step["result"] != "failed"), "{json}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn group_status_and_alarm_name_the_affected_node() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    cluster.nodes().for_each(mount_agent_dir);
    install_agent(n1, "Honest", HONEST);
    let file = "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n[[group.resource]]\nname = 'a'\n\
                type = 'ocf:e2e:Honest'\nexclusive = 'none'\n[group.resource.parameters]\naddress = 'x'\n";
    n1.apply(file).ok();
    crate::e2e::failover::wait_until_group_on(n2, "web", "n1");
    n1.ok("group offline web");
    let reason = wait_for("the obstacle on n2", || n1.status().groups[0].resources[0].reason.clone());
    assert!(reason.starts_with("on n2: ") && reason.contains("there is no agent"), "{reason}");
    assert!(n1.ok("group show web").contains("on n2: "));

    let file = "[cluster]\nname = 'shop'\n[[group]]\nname = 'batch'\npossible_owners = ['n2']\n\
                [[group.resource]]\nname = 'a'\ntype = 'process'\ncommand = ['/bin/false']\n";
    n1.apply(file).ok();
    for node in [n1, n2] {
        let alarm = wait_for("alarm 1205 for a group without an owner", || {
            let status = node.status();
            let is_unowned = status.groups.iter().all(|group| group.owner.is_none());
            status.alarms.into_iter().find(|alarm| is_unowned && alarm.event == events::GroupFailed::ENTRY.id)
        });
        assert_eq!(alarm.node, "n2", "{alarm:?}");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn degraded_agent_raises_an_alarm_and_is_not_restarted() {
    let cluster = formed!(1);
    let [n1] = cluster.all();
    mount_agent_dir(n1);
    let monitor = "[ ! -e /run/degraded ] || { echo ocf-exit-reason:slow mirror >&2; exit 190; }";
    install_agent(n1, "Mirror", &format!("{HONEST}; {monitor}"));
    let file = "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\n[[group.resource]]\nname = 'a'\n\
                type = 'ocf:e2e:Mirror'\nlooks_alive = '1s'\n[group.resource.parameters]\naddress = 'x'\n";
    n1.apply(file).ok();
    crate::e2e::failover::wait_until_group_on(n1, "web", "n1");
    let has_alarm = |status: &api::Status| {
        status
            .alarms
            .iter()
            .any(|it| it.event == events::GroupDegraded::ENTRY.id && it.text.contains("slow mirror"))
    };
    n1.write_file("/run/degraded", "");
    n1.until("the degradation is reported", has_alarm);
    n1.sh("rm /run/degraded");
    n1.until("the alarm has ended", |status| !has_alarm(status));
    assert_eq!(n1.events_with_id(events::ResourceFailed::ENTRY.id), []);
}
