//! A publication is compared with the files that the owner has now, and whatever is replaced can be restored.

// needs-packages-full: dbus, procps, redis-server, systemd

use super::*;
use crate::e2e::cluster::CommandOutput;
use crate::e2e::mixed_versions::Released;
use lab::Init;

const QUICK: &str = "files publish web --skip-drill";

/// Runs the group on n1, which has a site and a key. The other nodes have the package's defaults.
fn start_unpublished_site(cluster: &Cluster) {
    for node in cluster.nodes() {
        install_app(node);
        node.write_file(SETTINGS, "version=default\n");
        node.write_file("/etc/app/default.site", "welcome\n");
    }
    let n1 = cluster.node(1);
    n1.sh("cd /etc/app; rm default.site; echo version=site >settings; mkdir -m 710 keys; echo secret >keys/site.key
           chmod 640 keys/site.key; chown -R daemon:adm keys; ln -s keys/site.key key");
    n1.apply(&configuration("on_publish = 'SIGHUP'")).ok();
    wait_until_group_on(n1, "web", "n1");
}

/// Runs the `files restore` command that a message quotes.
fn run_quoted_restore(node: Node<'_>, message: &str) {
    let command = message.split('`').find_map(|it| it.strip_prefix("steadfast files restore "));
    node.ok(&format!("files restore {}", command.unwrap_or_else(|| panic!("{message}"))));
}

#[test]
#[ignore = "cargo xtask test"]
fn first_publication_from_a_standby_needs_an_option_and_is_undone_by_one_command() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_unpublished_site(&cluster);
    let site = describe_files(n1);
    n1.run("files restore web").refused(&["no copies"]);
    let dry_run = n2.run(&format!("{QUICK} --dry-run")).exited(1);
    assert!(dry_run.stdout.contains("-version=site\n+version=default"), "{dry_run:?}");
    assert!(dry_run.stderr.contains("risk: on n1, contents that no version has"), "{dry_run:?}");
    n2.run(QUICK).refused(&["/etc/app/keys/site.key", "--overwrite", "--node n1"]);
    assert_eq!((describe_files(n1), file_status(n1).version), (site.clone(), None));

    let output = n2.run(&format!("{QUICK} --overwrite")).exited(0).stderr;
    assert_eq!((describe_files(n1), loaded_version(n1)), (describe_files(n2), "default".into()));
    n2.run("files restore web ../archives --node n1").refused(&["no copies are named", "web-"]);
    n2.run("files restore web --node n9").refused(&["n9"]);
    run_quoted_restore(n2, &output);
    assert_eq!((describe_files(n1), loaded_version(n1)), (site.clone(), "site".into()));

    // A publication from the owner needs no option.
    n1.ok(QUICK);
    assert_eq!(describe_files(n2), site);
    n1.write_file(SETTINGS, "version=emergency\n");
    n2.run("files rollback web --skip-drill").refused(&["contents that no version has", SETTINGS]);
    n1.ok("files reset web");
    n1.ok("files restore web");
    assert_eq!(loaded_version(n1), "emergency");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn last_owner_of_an_offline_group_is_protected_and_keeps_its_edit() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_unpublished_site(&cluster);
    n1.ok("group offline web");
    n2.run(QUICK).refused(&["on n1, contents that no version has"]);
    n1.ok(QUICK);
    assert_eq!(describe_files(n2), describe_files(n1));
    n1.write_file(SETTINGS, "version=edited\n");
    n1.stop();
    n1.start();
    cluster.wait_until_settled(&[n1, n2]);
    n1.ok("group online web");
    eventually("the start", || loaded_version(n1) == "edited");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn owner_of_the_previous_release_is_compared_too() {
    let Some(released) = Released::find(test_name!()) else { return };
    let cluster = hosts!(2);
    let [n1, n2] = cluster.all();
    n1.start_program(&released.program);
    n2.start();
    n1.ok("init --name shop");
    n2.join(n1);
    cluster.wait_until_settled(&[n1, n2]);
    start_unpublished_site(&cluster);
    n2.run(QUICK).refused(&["on n1, contents that no version has"]);
    n2.run("files restore web --node n1").refused(&["protocol 5"]);
    n2.ok(&format!("{QUICK} --node n1"));
    assert_eq!(describe_files(n2), describe_files(n1));
    n2.ok("files restore web");
    assert_eq!(n2.read_file(SETTINGS), b"version=default\n");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn live_data_of_redis_is_not_replaced_from_any_node() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    n1.write_file("/etc/app/redis.conf", "dir /etc/app\nappendonly yes\nappendfsync always\n");
    let command = "'/usr/bin/redis-server', '/etc/app/redis.conf'";
    n1.apply(&configuration("on_publish = 'ignore'").replace("'/opt/app/run'", command)).ok();
    let set = |key: &str| n1.try_sh(&format!("redis-cli set {key} 1")).stdout == "OK\n";
    eventually("Redis", || set("first"));
    wait_until_group_on(n1, "web", "n1");
    assert!(n1.run(QUICK).exited(0).stderr.contains("move live data out"));

    assert!(set("second"));
    n2.sh("echo 'timeout 0' >>/etc/app/redis.conf");
    n2.run(QUICK).refused(&["contents that no version has", "incr.aof"]);
    // The data changes between the capture and the trial.
    n1.sh("setsid redis-cli -r -1 -i 0.01 incr counter >/dev/null 2>&1 </dev/null & echo $! >/run/writer");
    n1.ok(PUBLISH);
    n1.sh("kill $(cat /run/writer)");
    assert!(set("third"));
    n1.ok(QUICK);
    n1.run("files rollback web 1 --skip-drill").refused(&["open for writing", "incr.aof"]);
    n1.ok("resource restart web/app");
    eventually("all keys", || n1.try_sh("redis-cli exists first second third").stdout == "3\n");
}

/// Starts the program with a health check that blocks while `/run/hold` exists and version `held` is loaded.
fn start_app_with_held_trial(cluster: &Cluster) {
    let check = "[[group.resource]]\nname = 'check'\ntype = 'health-check'\ntimeout = '9s'\nexclusive = 'none'\n\
                 command = ['/bin/sh', '-c', 'while test -e /run/hold && tail -n 1 /run/app.log | grep -q held; do sleep 0.1; done']";
    start_app(cluster, &format!("on_publish = 'SIGHUP'\n{check}"));
}

/// Publishes `version` from n2. During its trial, n3 captures the result of `edit` and publishes that too.
fn publish_concurrently(cluster: &Cluster, version: &str, edit: &str) -> CommandOutput {
    let [n1, n2, n3] = cluster.all();
    n1.sh("touch /run/hold");
    n2.write_file(SETTINGS, format!("version={version}\n"));
    let mut first = n2.spawn(QUICK);
    eventually("the trial", || loaded_version(n1) == version);
    // The capture adds an archive. The comparison then waits for the trial.
    let archives =
        || n3.sh(&format!("find {} -type f -printf '%p %T@\\n' | sort", n3.data_path("files/archives")));
    let before = archives();
    n3.sh(edit);
    let second = n3.spawn(QUICK);
    eventually("the capture", || archives() != before);
    n1.sh("rm /run/hold");
    assert!(first.wait().unwrap().success());
    CommandOutput::new(QUICK.to_owned(), second.wait_with_output().unwrap())
}

#[test]
#[ignore = "cargo xtask test --full"]
fn simultaneous_publications_are_merged_or_name_their_conflict() {
    let cluster = formed!(3);
    let [n1, n2, n3] = cluster.all();
    start_app_with_held_trial(&cluster);
    publish_concurrently(&cluster, "held1", "echo n3 >/etc/app/other").exited(0);
    for node in cluster.nodes() {
        assert_eq!(node.sh("cat /etc/app/settings /etc/app/other"), "version=held1\nn3\n");
    }
    let error = publish_concurrently(&cluster, "held2", "echo version=n3 >/etc/app/settings")
        .refused(&["published in the meantime", SETTINGS]);
    run_quoted_restore(n2, &error);
    n2.ok(&format!("{QUICK} --node n3"));
    assert_eq!((loaded_version(n1), describe_files(n2)), ("n3".into(), describe_files(n3)));
}

#[test]
#[ignore = "cargo xtask test"]
fn same_change_from_all_nodes_is_one_version() {
    let cluster = formed!(3);
    start_app(&cluster, "on_publish = 'SIGHUP'");
    cluster.nodes().for_each(|node| node.write_file(SETTINGS, "version=2\n"));
    let commands: Vec<_> = cluster.nodes().map(|node| node.spawn(QUICK)).collect();
    for command in commands {
        CommandOutput::new(QUICK.to_owned(), command.wait_with_output().unwrap()).exited(0);
    }
    let n1 = cluster.node(1);
    assert_eq!((file_status(n1).version, loaded_version(n1)), (Some(2), "2".into()));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn edit_on_the_owner_during_the_drill_stops_the_publication() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_app(&cluster, "on_publish = 'SIGHUP'");
    n2.write_file(SETTINGS, "version=2\nsleep 4.321\n");
    let command = n2.spawn(PUBLISH);
    eventually("the drill", || n1.try_sh("pgrep -f 'sleep 4[.]321'").code == Some(0));
    n1.write_file("/etc/app/urgent", "edit");
    CommandOutput::new(PUBLISH.to_owned(), command.wait_with_output().unwrap())
        .refused(&["changed during the publication", "/etc/app/urgent"]);
    assert_eq!(n1.sh("cat /etc/app/settings /etc/app/urgent"), "version=1\nedit");
    assert_eq!((loaded_version(n1), file_status(n1).version), ("1".into(), Some(1)));
}

#[test]
#[ignore = "cargo xtask test --full"]
fn group_that_is_added_again_keeps_the_newer_files() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_app(&cluster, "on_publish = 'SIGHUP'");
    n1.ok("group offline web");
    n1.apply("[cluster]\nname = 'shop'\n").ok();
    cluster.nodes().for_each(|node| node.write_file(SETTINGS, "version=newer\n"));
    // n2 has never been the owner.
    n1.apply(&configuration("on_publish = 'SIGHUP'").replace("'n1', 'n2'", "'n2', 'n1'")).ok();
    wait_until_group_on(n1, "web", "n2");
    wait_for_alarm(n1, FilesUnpublished::ENTRY, "/etc/app");
    eventually("the start", || loaded_version(n2) == "newer");
    n1.run("files rollback web 1 --skip-drill").refused(&["on n2, contents that no version has"]);
    n1.ok("files rollback web 1 --skip-drill --overwrite");
    assert_eq!((loaded_version(n2), describe_files(n1)), ("1".into(), describe_files(n2)));
}

/// The timer and its service stand in for those of certbot, which would need a CA.
#[test]
#[ignore = "cargo xtask test --full"]
fn timer_runs_its_hook_only_on_the_owner_and_drop_ins_reach_systemd() {
    let cluster = hosts!(2);
    let [n1, n2] = cluster.all();
    let Some(()) = cluster.form_under_systemd(&[n1, n2]) else { return };
    let (units, renewal) = (Init::UNITS, "/etc/letsencrypt/renewal/shop.conf");
    for node in [n1, n2] {
        node.write_file(&format!("{units}/certbot.timer"), "[Timer]\nOnCalendar=2099-01-01\n");
        let (program, config) = (env!("CARGO_BIN_EXE_steadfast"), node.local_path("steadfast.toml"));
        let service =
            format!("[Service]\nType=oneshot\nExecStart={program} --config {config} files publish web\n");
        node.write_file(&format!("{units}/certbot.service"), service);
        node.sh("systemctl daemon-reload");
    }
    let drop_in = format!("{units}/certbot.service.d");
    n1.write_file(&format!("{drop_in}/a.conf"), "[Service]\nEnvironment=A=1\n");
    n1.write_file(renewal, "[renewalparams]\n");
    n1.apply(&format!(
        "[cluster]\nname = 'shop'\n[[group]]\nname = 'web'\npreferred_owners = ['n1']\nfiles = ['/etc/letsencrypt', '{drop_in}']\n\
         [[group.resource]]\nname = 'renewal'\ntype = 'systemd:certbot.timer'\n"
    ))
    .ok();
    wait_until_group_on(n1, "web", "n1");
    let is_active = |node: Node<'_>| node.try_sh("systemctl is-active certbot.timer").code == Some(0);
    assert_eq!([n1, n2].map(is_active), [true, false]);
    n1.sh("systemctl start certbot.service");
    assert_eq!(n2.read_file(renewal), b"[renewalparams]\n");

    n1.sh(&format!("printf '[acme_renewal_info]\\nari_retry_after = 2026-01-01T06:00:00\\n' >>{renewal}"));
    assert_eq!(n2.ok("files diff web"), "");
    n2.write_file(&format!("{drop_in}/a.conf"), "[Service]\nEnvironment=A=2\n");
    n2.ok(QUICK);
    for node in [n1, n2] {
        let shown = node.sh("systemctl show certbot.service -p Environment -p NeedDaemonReload | sort");
        assert_eq!(shown, "Environment=A=2\nNeedDaemonReload=no\n");
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn equal_files_from_an_earlier_dry_run_do_not_make_the_owner_the_source() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_unpublished_site(&cluster);
    n1.ok(QUICK);
    for node in [n1, n2] {
        node.write_file(SETTINGS, "version=next\n");
    }
    n1.ok(&format!("{QUICK} --dry-run"));
    n1.write_file(SETTINGS, "version=emergency\n");
    n2.run(QUICK).refused(&["contents that no version has", SETTINGS]);
    n2.ok(&format!("{QUICK} --overwrite"));
    assert_eq!(loaded_version(n1), "next");

    n1.write_file(SETTINGS, "version=discarded\n");
    n1.ok("files reset web");
    let unchanged = n1.run(QUICK).exited(0);
    assert!(!unchanged.stderr.contains("were replaced"), "{unchanged:?}");
}

#[test]
#[ignore = "cargo xtask test --full"]
fn standby_that_could_not_install_the_files_is_no_successor_until_the_repair() {
    let cluster = formed!(2);
    let [n1, n2] = cluster.all();
    start_unpublished_site(&cluster);
    n1.ok(QUICK);
    let journal = n2.data_path("files/web.json");
    n2.stop();
    n2.write_file(&journal, "");
    n2.start();
    let is_reported =
        |status: &api::Status| status.alarms.iter().any(|alarm| alarm.text.contains("web.json is damaged"));
    n1.until("the alarm", is_reported);
    n2.sh(&format!("rm {journal}"));
    n1.until("the end of the alarm", |status| !is_reported(status));

    let is_excluded =
        |status: &api::Status| status.alarms.iter().any(|alarm| alarm.text.contains("cannot be compared"));
    n2.sh("mkdir /etc/app/cache; cd /etc/app/cache; seq 20100 | xargs touch");
    n1.until("the alarm", is_excluded);
    n1.run("group move web --to n2").refused(&["cannot be compared"]);
    n2.sh("rm -r /etc/app/cache");
    n1.until("the end of the alarms", |status| !is_excluded(status));

    let is_stuck =
        |status: &api::Status| status.alarms.iter().any(|alarm| alarm.text.contains("cannot be replaced"));
    n2.sh("echo version=stale >/etc/app/settings; mount --bind /etc/app /etc/app; mount -o remount,bind,ro /etc/app");
    n1.until("the alarm for the read-only edit", is_stuck);
    n2.sh("umount /etc/app");
    n1.until("the end of that alarm", |status| !is_stuck(status));
    n2.sh("cp -a /etc/app /root/app; mount -t tmpfs -o size=1m small /etc/app; cp -a /root/app/. /etc/app
           mkdir /etc/app/.git; head -c 2M /dev/zero >/etc/app/.git/filler || true");
    n1.until("the alarm for the full file system", is_stuck);
    n2.sh("umount /etc/app");
    n1.until("the end of that alarm", |status| !is_stuck(status));
    n1.ok("group move web --to n2");
}
