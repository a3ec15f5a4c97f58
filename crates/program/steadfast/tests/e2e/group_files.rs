//! The files of a group: publishing, drift, history, and the faults in between.

// needs-packages-full: curl, haproxy, nginx-light, openssl, procps

mod faults;
mod owner;
mod proxies;

use crate::e2e::cluster::{Cluster, Node, eventually};
use crate::e2e::failover::{online_on, wait_until_group_on};
use crate::e2e::witness::add_witness;
use api::FileStatus;
use events::{Entry, FilesDrifted, FilesUnpublished};

const SETTINGS: &str = "/etc/app/settings";
const PUBLISH: &str = "files publish web";

/// Runs its settings at the start and at each SIGHUP, and logs the `version` that they set.
const SCRIPT: &str = "#!/bin/sh -e\nload() { . /etc/app/settings; echo $version >>/run/app.log; }\ntrap load HUP\nload\n\
                      while :; do sleep 9999 & wait $! || :; done\n";

/// `keys` are added to the resource.
fn configuration(keys: &str) -> String {
    format!(
        "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\npreferred_owners = ['n1', 'n2']\nfiles = ['/etc/app']\n\
         [[group.resource]]\nname = 'app'\ntype = 'process'\ncommand = ['/opt/app/run']\n{keys}\n"
    )
}

/// Runs the program on n1, which alone has its settings, and publishes them.
fn start_app(cluster: &Cluster, keys: &str) {
    cluster.nodes().for_each(install_app);
    let n1 = cluster.node(1);
    n1.write_file(SETTINGS, "version=1\n");
    n1.apply(&configuration(keys)).ok();
    wait_until_group_on(n1, "web", "n1");
    wait_for_alarm(n1, FilesUnpublished::ENTRY, "/etc/app");
    n1.ok(&format!("{PUBLISH} --skip-drill"));
}

fn install_app(node: Node<'_>) {
    node.write_file("/opt/app/run", SCRIPT);
    node.sh("chmod 755 /opt/app/run");
}

fn wait_for_alarm(node: Node<'_>, entry: &Entry, words: &str) {
    node.until(entry.name, |status| {
        status.alarms.iter().any(|it| it.event == entry.id && it.text.contains(words))
    });
}

fn file_status(node: Node<'_>) -> FileStatus {
    serde_json::from_str::<Vec<FileStatus>>(&node.ok("files status --json")).unwrap().remove(0)
}

/// The version that the program on the node has loaded last.
fn loaded_version(node: Node<'_>) -> String {
    node.try_sh("tail -n 1 /run/app.log").stdout.trim().to_owned()
}

fn service_pid(node: Node<'_>) -> String {
    node.sh("head -n 1 /sys/fs/cgroup/*/steadfast-*/resources/web+app/cgroup.procs")
}

/// The type, owner, mode, link target and contents of everything in the directory.
fn describe_files(node: Node<'_>) -> String {
    node.sh("cd /etc/app; find . -printf '%p %y %u:%g %m %l\\n' | sort; find . -type f | sort | xargs cat")
}

#[test]
#[ignore = "cargo xtask test"]
fn edit_on_any_node_is_drilled_reloaded_and_installed_everywhere_but_on_the_witness() {
    let cluster = formed!(2 of 3);
    let [n1, n2, witness] = add_witness(&cluster);
    start_app(&cluster, "on_publish = 'SIGHUP'");
    let pid = service_pid(n1);
    n2.sh("cd /etc/app; echo version=2 >settings; mkdir -m 710 keys; echo '-----BEGIN PRIVATE KEY----- hunter2' >keys/key1.pem
           chmod 640 keys/key1.pem; chown -R daemon:adm keys; ln -s keys/key1.pem key.pem");
    let diff = n1.ok("files diff web");
    assert!(diff.contains("-version=1\n+version=2") && !diff.contains("hunter2"), "{diff}");

    let output = n2.run(PUBLISH).exited(0).stderr;
    assert!(
        ["n1: the drill passed", "n1: reloaded app", "n2: installed", "published version 2"]
            .iter()
            .all(|it| output.contains(it)),
        "{output}"
    );
    assert_eq!(
        (loaded_version(n1), service_pid(n1), describe_files(n1)),
        ("2".into(), pid.clone(), describe_files(n2))
    );
    assert!(n1.run(PUBLISH).exited(0).stderr.contains("no changes"));
    assert_eq!(witness.try_sh(&format!("grep -rl hunter2 {} /etc/app", witness.data_path(""))).stdout, "");
    assert!(!n1.ok("events").contains("hunter2"));

    n1.write_file(SETTINGS, "version=3\nlisen 80\n");
    n1.run(PUBLISH).refused(&["the drill failed", "lisen: not found", "steadfast files reset web"]);
    assert_eq!((loaded_version(n1), n2.read_file(SETTINGS)), ("2".into(), b"version=2\n".into()));

    n2.ok("files rollback web --skip-drill --overwrite");
    assert_eq!(
        (loaded_version(n1), service_pid(n1), describe_files(n1)),
        ("1".into(), pid, describe_files(n2))
    );
    assert!(!describe_files(n2).contains("key") && n2.ok("files history web").contains("restores version 1"));
    assert_eq!(n1.sh(&format!("cat {}/*{SETTINGS}", n1.data_path("files/edits"))), "version=3\nlisen 80\n");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn drift_is_an_alarm_and_survives_a_restart_but_not_a_takeover() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    start_app(&cluster, "");
    [n1, n2].iter().for_each(|node| node.write_file(SETTINGS, "version=edited\n"));
    wait_for_alarm(n3, FilesDrifted::ENTRY, SETTINGS);
    n3.until("both alarms", |status| {
        status.alarms.iter().filter(|it| it.event == FilesDrifted::ENTRY.id).count() == 2
    });
    assert!(n3.run(PUBLISH).exited(0).stderr.contains("steadfast files publish web --node n2"));
    n1.ok("resource restart web/app");
    eventually("the restart", || loaded_version(n1) == "edited");
    n1.ok("group move web --to n2");
    eventually("the start", || loaded_version(n2) == "1");
    n2.wait_for_event(events::LocalEditsSaved::ENTRY);
    n3.ok("files reset web");
    assert_eq!(describe_files(n1), describe_files(n3));
    n3.until("no alarm", |status| status.alarms.is_empty());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn files_that_fail_only_in_the_real_service_are_replaced_with_the_previous_version() {
    for keys in ["on_publish = 'SIGHUP'", "on_publish = 'restart'"] {
        let cluster = formed!(3);
        let [n1, n2, n3] = cluster.all();
        let check = "[[group.resource]]\nname = 'check'\ntype = 'health-check'\ndepends_on = ['app']\nonline_within = '3s'\n\
                     command = ['/bin/sh', '-c', 'tail -n 1 /run/app.log | grep -qv sick']";
        start_app(&cluster, &format!("{keys}\n{check}"));
        for settings in ["version=sick\n", "exit 3\n"] {
            n3.write_file(SETTINGS, settings);
            let error = n3.run(&format!("{PUBLISH} --skip-drill")).refused(&[
                "were not published",
                "its previous files again",
                "rejected contents of",
            ]);
            assert!(!error.contains("unpublished contents"), "{error}");
            eventually("the previous version", || {
                online_on(n3, "web").is_some_and(|it| loaded_version(if it == "n1" { n1 } else { n2 }) == "1")
            });
            assert_eq!((describe_files(n1), file_status(n1).version), (describe_files(n2), Some(1)));
        }
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn failed_publication_of_a_new_path_leaves_the_owner_its_own_files() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_app(&cluster, "on_publish = 'SIGHUP'");
    n1.apply(&configuration("on_publish = 'SIGHUP'").replace("'/etc/app'", "'/etc/app', '/etc/extra'")).ok();
    [n1, n2].iter().for_each(|node| node.write_file("/etc/extra", node.name()));
    n2.write_file(SETTINGS, "exit 3\n");
    n1.write_file(SETTINGS, "version=edited\n");
    n2.run(&format!("{PUBLISH} --skip-drill --overwrite"))
        .refused(&["were not published", "its previous files again"]);
    assert_eq!(n1.sh("cat /etc/app/settings /etc/extra"), "version=edited\nn1");
    eventually("the report", || file_status(n2).nodes.iter().all(|node| node.version == Some(1)));
    assert_eq!(n1.read_file("/etc/extra"), b"n1");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn mistakes_are_refused_with_the_next_step() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    start_app(&cluster, "on_publish = 'ignore'");
    n1.run("files publish wbe").refused(&["no group named"]);
    n1.run(&format!("{PUBLISH} --node n9")).refused(&["n9"]);
    n1.run("files rollback web").refused(&["no earlier version"]);
    n1.run("files diff web 7").refused(&["no version 7"]);
    n1.run(&format!("{PUBLISH} --from /root")).refused(&["none of the listed paths", "/root/etc/app"]);
    n1.sh("head -c 17M /dev/zero >/etc/app/large");
    n1.run(PUBLISH).refused(&["more than 16 MiB"]);
    n1.sh("rm /etc/app/large; touch /root/only-here; ln -s /root/only-here /etc/app/link");
    n1.run(PUBLISH).refused(&["would point to /root/only-here"]);
    n1.sh(
        "rm /etc/app/link; echo shop:x:4711:4711::/:/bin/false >>/etc/passwd; chown shop /etc/app/settings",
    );
    n1.run(PUBLISH).refused(&["user `shop`, which does not exist"]);
    [n2, n3].iter().for_each(|node| drop(node.sh("echo shop:x:4712:4712::/:/bin/false >>/etc/passwd")));
    n1.ok("maintenance on");
    n1.run(PUBLISH).refused(&["maintenance mode"]);
    n1.ok("maintenance off");
    n1.ok(PUBLISH);
    assert_eq!(n2.sh("stat -c %u /etc/app/settings"), "4712\n");
    n1.apply(&configuration("").replace("'/etc/app'", "'/etc/app', '/etc/ap'")).ok();
    n1.run(PUBLISH).refused(&["/etc/ap is in `files`", "does not exist"]);
}

#[test]
#[ignore = "cargo xtask test --full"]
fn source_tree_renames_and_certificates() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    start_app(&cluster, "on_publish = 'SIGHUP'");
    n1.apply(&configuration("on_publish = 'SIGHUP'").replace("'web'", "'shop'")).ok();
    n3.write_file("/root/git/etc/app/settings", "version=git\n");
    let mut parameters = rcgen::CertificateParams::default();
    parameters.not_after = rcgen::date_time_ymd(2021, 1, 1);
    let key = rcgen::KeyPair::generate().unwrap();
    n3.write_file(
        "/root/git/etc/app/site.pem",
        parameters.self_signed(&key).unwrap().pem() + &key.serialize_pem(),
    );
    assert!(n3.ok("files publish shop --from /root/git --dry-run").contains("+version=git"));
    assert_eq!(file_status(n3).version, Some(1));
    n3.run("files publish shop --from /root/missing").refused(&["/root/missing is a directory"]);
    assert!(
        n3.run("files publish shop --from /root/git").exited(0).stderr.contains("site.pem expired at 2021")
    );
    assert_eq!((loaded_version(n1), n2.sh("stat -c %a /etc/app/site.pem")), ("git".into(), "600\n".into()));
    wait_for_alarm(
        n2,
        events::PublishedCertificateExpiring::ENTRY,
        "/etc/app/site.pem expired at 2021-01-01",
    );
    n2.ok("files rollback shop");
    n2.until("no alarm", |status| status.alarms.is_empty());
}
