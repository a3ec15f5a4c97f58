//! Dependencies that static analysis does not find, shadowed libraries, and the state of the package manager.

use super::shelf::{FILE, LIBRARY, PROGRAM, SHELF, Shelf, findings_on, not_ready, set_up_validated, sh};
use crate::e2e::cluster::{Node, eventually, wait_for};
use crate::e2e::failover::wait_until_group_on;
use api::{Components, ReadinessLevel};

/// Returns the path and the reason of every file that the node's resources depend on, according to that node.
fn dependency_files(node: Node<'_>) -> Vec<(String, String)> {
    let text = node.ok(&format!("component list --node {} --json", node.name()));
    let components: Components = serde_json::from_str(&text).unwrap();
    let subjects = components.nodes.into_iter().flat_map(|node| node.subjects);
    subjects.flat_map(|subject| subject.files).map(|file| (file.path, file.why)).collect()
}

/// The dynamic loader's default library directory.
const SYSTEM_LIBRARY_DIR: &str = "/usr/lib/$(cc -dumpmachine)";

#[test]
#[ignore = "cargo xtask test"]
fn shadowed_library_is_detected_and_failover_avoids_node() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        shelf.install_on(node);
        // Build the same program against a library in the default directory.
        let line = format!(
            "cp libhelper.so.4.0 {SYSTEM_LIBRARY_DIR}/libhelper.so.4; ldconfig; \
             cc -o /usr/bin/plain helped.c -L. -l:libhelper.so.4"
        );
        sh(node, &line);
    }
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.apply(&FILE.replace(PROGRAM, "/usr/bin/plain")).ok();
    wait_until_group_on(n2, "db", "n1");
    n1.ok("baseline capture");
    eventually("n3 to use baseline 1", || n3.status().baseline.generation == Some(1));

    sh(n2, "cp libhelper.so.3.0 /usr/local/lib/libhelper.so.4");
    let shadowed =
        |(class, path): &(String, String)| class == "shadowed" && path.ends_with("/libhelper.so.4");
    eventually("the finding before ldconfig runs", || findings_on(n1, "n2").iter().any(shadowed));
    sh(n2, "ldconfig");
    eventually("the finding after ldconfig ran", || findings_on(n1, "n2").iter().any(shadowed));
    eventually("the node to be not ready", || !not_ready(n3, "n2").is_empty());
    let known = not_ready(n3, "n2").remove(0);
    assert!(known.reason.contains("/usr/local/lib/libhelper.so.4"), "{}", known.reason);
    n1.host().kill().unwrap();
    wait_until_group_on(n3, "db", "n3");
}

#[test]
#[ignore = "cargo xtask test"]
fn module_loaded_at_run_time_is_monitored_on_standby() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    for node in [n1, n2, n3] {
        shelf.install_on(node);
        sh(node, "cp module.so /usr/lib/helped/module.so");
    }
    cluster.wait_until_settled(&[n1, n2, n3]);
    n1.apply(FILE).ok();
    wait_until_group_on(n2, "db", "n1");
    let module = ("/usr/lib/helped/module.so".to_owned(), "used at run time".to_owned());
    eventually("the standby node to list the module", || dependency_files(n2).contains(&module));
    n1.ok("baseline capture");
    eventually("n2 to use baseline 1", || n2.status().baseline.generation == Some(1));
    sh(n2, "rm /usr/lib/helped/module.so");
    let missing = ("missing".to_owned(), module.0);
    eventually("the module to be reported as missing", || findings_on(n3, "n2").contains(&missing));
    // The findings come from n2, and n3 may not have applied its report yet.
    let known = wait_for("n2 to be not ready", || not_ready(n3, "n2").into_iter().next());
    assert_eq!(known.degree, ReadinessLevel::NotReady);
}

#[test]
#[ignore = "cargo xtask test"]
fn files_recorded_by_type_test_are_monitored_on_all_nodes() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    let script = "#!/bin/sh\nwhere=/usr/lib\n. \"$where/$(echo script-parts)/settings\"\nexec sleep 1000\n";
    for node in [n1, n2] {
        shelf.install_on(node);
        node.write_file("/usr/bin/scripted", script);
        sh(
            node,
            "chmod 755 /usr/bin/scripted; mkdir -p /usr/lib/script-parts; echo a=1 > /usr/lib/script-parts/settings",
        );
    }
    let test = "type test process --set command=[\"/usr/bin/scripted\"] --record";
    cluster.wait_until_settled(&[n1, n2]);
    n2.run(test).refused(&["no resource in this cluster", "steadfast apply"]);
    n1.apply(&FILE.replace(PROGRAM, "/usr/bin/scripted").replace(", \"n3\"", "")).ok();
    wait_until_group_on(n2, "db", "n1");
    let wanted = "/usr/lib/script-parts/settings";
    eventually("the script to be monitored", || {
        dependency_files(n2).iter().any(|(path, _)| path == "/usr/bin/scripted")
    });
    assert!(
        dependency_files(n1).iter().all(|(path, _)| path != wanted),
        "static analysis must not find the file"
    );
    let output = n2.run(test);
    assert_eq!(output.code, Some(0), "{}{}", output.stdout, output.stderr);
    assert!(output.stderr.contains("static analysis did not find"), "{}", output.stderr);
    for node in [n1, n2] {
        eventually("the file to be monitored", || {
            dependency_files(node).iter().any(|(path, _)| path == wanted)
        });
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn process_using_replaced_library_is_reported() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, _, _] = cluster.all();
    set_up_validated(&cluster, &shelf);
    sh(n1, "dpkg -i helped-5.0-1.deb");
    // dpkg also replaces the program, whose event comes first.
    let event = wait_for("the event about the library", || {
        let logged = n1.events_with_id(events::ProcessStale::ENTRY.id);
        logged.into_iter().find(|event| event.fields["path"] == LIBRARY)
    });
    assert_eq!(event.fields["resources"], "db/data");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn damaged_package_database_is_reported_and_blocks_capture() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, _] = cluster.all();
    set_up_validated(&cluster, &shelf);
    sh(n2, "cp /var/lib/dpkg/status status; head -c 10 /dev/zero > /var/lib/dpkg/status");
    let event = n2.wait_for_event(events::PackagesUnreadable::ENTRY);
    assert!(event.fields["problem"].as_str().unwrap().contains("/var/lib/dpkg/status"), "{}", event.text);
    n1.run("baseline capture --reason x").refused(&["a package database is unreadable"]);
    assert!(not_ready(n1, "n2").is_empty(), "files that match the baseline need no package database");
    sh(n2, "cp status /var/lib/dpkg/status");
    eventually("the capture to work again", || n1.run("baseline capture --dry-run").code != Some(1));
}

#[test]
#[ignore = "cargo xtask test"]
fn node_stays_ready_while_package_manager_runs() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, _] = cluster.all();
    set_up_validated(&cluster, &shelf);
    // The postinst script blocks, so dpkg keeps running after it has unpacked the package.
    let script = "#!/bin/sh\nwhile [ ! -e /steadfast/shelf/go ]; do sleep 0.1; done\n";
    n2.write_file(&format!("{SHELF}/postinst"), script);
    sh(
        n2,
        "chmod 755 postinst; dpkg-deb -R helped-3.0-1.deb slow; cp postinst slow/DEBIAN/; \
         dpkg-deb --root-owner-group -b slow slow.deb; dpkg -i slow.deb >/dev/null 2>&1 </dev/null &",
    );
    let installing = ("installing".to_owned(), LIBRARY.to_owned());
    eventually("the installation to be detected", || findings_on(n1, "n2").contains(&installing));
    assert!(not_ready(n1, "n2").is_empty(), "{:?}", not_ready(n1, "n2"));
    n2.write_file(&format!("{SHELF}/go"), "");
    eventually("n2 to be not ready after dpkg exits", || !not_ready(n1, "n2").is_empty());
}

#[test]
#[ignore = "cargo xtask test"]
fn no_ready_standby_raises_alarm_and_plan_still_places_group() {
    let Some(shelf) = Shelf::or_skip(test_name!()) else { return };
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    set_up_validated(&cluster, &shelf);
    for node in [n2, n3] {
        sh(node, "dpkg -i helped-3.0-1.deb");
    }
    eventually("both standby nodes to be not ready", || {
        [n2, n3].into_iter().all(|node| !not_ready(n1, node.name()).is_empty())
    });
    let id = events::NobodyElseReady::ENTRY.id;
    // The leader logs the event, so query all nodes.
    let event = wait_for("the event", || n1.events(&format!("--id {id}")).pop());
    assert_eq!(event.fields["group"], "db");
    let alarm = wait_for("the alarm", || n2.status().alarms.into_iter().find(|alarm| alarm.event == id));
    assert!(alarm.text.contains("db") && alarm.text.contains("n2, n3"), "{}", alarm.text);
    let plan = n1.run("plan --if node:n1=down").exited(3).stdout;
    assert!(plan.contains("n2"), "{plan}");
}
