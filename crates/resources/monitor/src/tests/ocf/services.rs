//! Real agents that manage real services on a lab host: an IP address, a file system, web servers and a database.

// needs-packages: resource-agents, nginx-light, curl
// needs-packages-full: apache2-bin, postgresql, kmod, e2fsprogs

use super::real::installed;
use super::{call_with, open, tools_executable, wait_for_score};
use crate::tests::client::{Client, with_process};
use lab::Host;
use resource_api::cluster::ClusterNode;
use resource_api::message::MonitorEnvironment;
use resource_api::{CallVerdict, Cluster, FromMonitor, Note, Role, ToMonitor, Verb};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;

/// Runs a test on a host, with the agents of this machine.
fn on_lab_host(name: &str, programs: &[&str], test: impl AsyncFnOnce(Client, &Host)) {
    if !installed(name) {
        return;
    }
    let missing = |program: &&&str| {
        !["/usr/sbin", "/sbin", "/usr/bin", "/bin"].iter().any(|dir| Path::new(dir).join(program).exists())
    };
    if let Some(missing) = programs.iter().find(missing) {
        return lab::skip(name, &format!("{missing} is not installed"));
    }
    let Some(lab) = lab::or_skip(name, 1) else { return };
    let host = &lab.hosts()[0];
    let (ours, theirs) = UnixStream::pair().unwrap();
    // Agents inspect the processes of their host, so the monitor must run on that host too.
    let mut monitor = host.command(tools_executable()).stdin(OwnedFd::from(theirs)).spawn().unwrap();
    let place = MonitorEnvironment { node: "n1".to_owned(), run_dir: "/run/monitor".into(), cgroup: None };
    with_process(place, ours, |daemon| test(daemon, host));
    monitor.wait().unwrap();
}

async fn check_lifecycle(daemon: &mut Client, name: &str, while_running: impl AsyncFnOnce()) {
    check_lifecycle_as(Role::Started, daemon, name, while_running).await;
}

async fn check_lifecycle_as(role: Role, daemon: &mut Client, name: &str, while_running: impl AsyncFnOnce()) {
    let outcome = daemon.call(name, Verb::Validate).await;
    assert_eq!(outcome.verdict, CallVerdict::Done, "{outcome:?}");
    assert_eq!(daemon.call(name, Verb::Probe).await.verdict, CallVerdict::NotRunning);
    for _ in 0..2 {
        let outcome = daemon.call(name, Verb::Online).await;
        assert_eq!(outcome.verdict, CallVerdict::Done, "{outcome:?}");
    }
    for verb in [Verb::Probe, Verb::LooksAlive, Verb::IsAlive] {
        let outcome = daemon.call(name, verb).await;
        assert_eq!(outcome.verdict, CallVerdict::Running { role }, "{verb}: {outcome:?}");
    }
    while_running().await;
    for _ in 0..2 {
        let outcome = daemon.call(name, Verb::Offline).await;
        assert_eq!(outcome.verdict, CallVerdict::Done, "{outcome:?}");
    }
    assert_eq!(daemon.call(name, Verb::Probe).await.verdict, CallVerdict::NotRunning);
}

/// Runs a program on the host and returns its standard output.
fn stdout_of(host: &Host, program: &str, args: &[&str]) -> String {
    let output = host.command(program).args(args).output().unwrap();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "cargo xtask test"]
fn ipaddr2_adds_and_removes_address() {
    on_lab_host("ipaddr2_adds_and_removes_address", &["ip"], async |mut daemon, host| {
        let parameters = [("ip", "10.99.0.100"), ("cidr_netmask", "24")];
        open(&mut daemon, "ip", "ocf:heartbeat:IPaddr2", &parameters).await;
        let addresses = || stdout_of(host, "ip", &["-o", "-4", "addr"]);
        check_lifecycle(&mut daemon, "ip", async || assert!(addresses().contains("10.99.0.100/24"))).await;
        assert!(!addresses().contains("10.99.0.100"));
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn filesystem_mounts_and_unmounts_loop_device() {
    let name = "filesystem_mounts_and_unmounts_loop_device";
    on_lab_host(name, &["mkfs.ext4", "losetup", "modprobe"], async |mut daemon, host| {
        stdout_of(host, "truncate", &["--size=16M", "/tmp/image"]);
        stdout_of(host, "mkfs.ext4", &["-q", "-F", "/tmp/image"]);
        let device = stdout_of(host, "losetup", &["--find", "--show", "/tmp/image"]).trim().to_owned();
        if device.is_empty() {
            return lab::skip(name, "no loop device is available");
        }
        let parameters = [("device", device.as_str()), ("directory", "/tmp/mounted"), ("fstype", "ext4")];
        open(&mut daemon, "fs", "ocf:heartbeat:Filesystem", &parameters).await;
        let mounts = || stdout_of(host, "cat", &["/proc/self/mounts"]);
        check_lifecycle(&mut daemon, "fs", async || assert!(mounts().contains(" /tmp/mounted ext4 "))).await;
        assert!(!mounts().contains("/tmp/mounted"));
        stdout_of(host, "losetup", &["--detach", &device]);
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn nginx_serves_and_stops() {
    on_lab_host("nginx_serves_and_stops", &["nginx", "curl"], async |mut daemon, host| {
        let configuration = "pid /run/nginx.pid; error_log /tmp/error.log; events {}\n\
            http { access_log off; server { listen 127.0.0.1:8080; location / { return 200 'it works'; } } }\n";
        host.command("tee").arg("/tmp/nginx.conf").stdin(file_with(configuration)).output().unwrap();
        let parameters = [("configfile", "/tmp/nginx.conf"), ("status10url", "http://127.0.0.1:8080/")];
        open(&mut daemon, "web", "ocf:heartbeat:nginx", &parameters).await;
        check_lifecycle(&mut daemon, "web", async || {
            let page = stdout_of(host, "curl", &["--silent", "http://127.0.0.1:8080/"]);
            assert_eq!(page, "it works");
        })
        .await;
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn apache_serves_and_stops() {
    on_lab_host("apache_serves_and_stops", &["apache2", "curl", "pgrep"], async |mut daemon, host| {
        let configuration = "ServerRoot /usr/lib/apache2\nServerName localhost\nPidFile /run/apache.pid\n\
            LoadModule mpm_event_module modules/mod_mpm_event.so\n\
            LoadModule authz_core_module modules/mod_authz_core.so\n\
            LoadModule status_module modules/mod_status.so\n\
            User www-data\nGroup www-data\nErrorLog /tmp/error.log\nDocumentRoot /tmp\n\
            Listen 127.0.0.1:8081\n<Location /status>\nSetHandler server-status\nRequire all granted\n</Location>\n";
        host.command("tee").arg("/tmp/apache.conf").stdin(file_with(configuration)).output().unwrap();
        let status = "http://127.0.0.1:8081/status";
        let parameters =
            [("configfile", "/tmp/apache.conf"), ("httpd", "/usr/sbin/apache2"), ("statusurl", status)];
        open(&mut daemon, "web", "ocf:heartbeat:apache", &parameters).await;
        let page = || stdout_of(host, "curl", &["--silent", status]);
        check_lifecycle(&mut daemon, "web", async || assert!(page().contains("Apache Server Status"))).await;
    });
}

/// Creates a stopped database in `/tmp/pg` and returns the parameters of its agent. `None` if PostgreSQL is not
/// installed.
fn create_database(name: &str, host: &Host) -> Option<Vec<(&'static str, String)>> {
    let dirs = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut programs = dirs.map(|entry| entry.path().join("bin"));
    let Some(bin) = programs.find(|bin| bin.join("initdb").exists() && bin.join("pg_ctl").exists()) else {
        lab::skip(name, "PostgreSQL is not installed");
        return None;
    };
    let make = format!(
        "mkdir -p /tmp/pg/socket && chown -R postgres /tmp/pg && cd /tmp/pg && \
         runuser -u postgres -- {}/initdb --auth=trust --no-sync --pgdata=/tmp/pg/data && \
         printf \"unix_socket_directories='/tmp/pg/socket'\\nlisten_addresses=''\\nfsync=off\\n\" \
         >>/tmp/pg/data/postgresql.conf",
        bin.display()
    );
    let made = host.command("sh").args(["-c", &make]).output().unwrap();
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    Some(vec![
        ("pgctl", bin.join("pg_ctl").display().to_string()),
        ("pgdata", "/tmp/pg/data".to_owned()),
        ("socketdir", "/tmp/pg/socket".to_owned()),
        ("logfile", "/tmp/pg/log".to_owned()),
    ])
}

const DATABASE_PROGRAMS: [&str; 4] = ["psql", "runuser", "perl", "ps"];

async fn open_database(daemon: &mut Client, parameters: &[(&'static str, String)]) {
    let parameters: Vec<(&str, &str)> =
        parameters.iter().map(|(name, value)| (*name, value.as_str())).collect();
    open(daemon, "db", "ocf:heartbeat:pgsql", &parameters).await;
}

#[test]
#[ignore = "cargo xtask test --full"]
fn pgsql_serves_and_stops() {
    let name = "pgsql_serves_and_stops";
    on_lab_host(name, &DATABASE_PROGRAMS, async |mut daemon, host| {
        let Some(parameters) = create_database(name, host) else { return };
        open_database(&mut daemon, &parameters).await;
        // For a promotable type, an instance that was not promoted is a replica, even if none is to be promoted.
        check_lifecycle_as(Role::Replica, &mut daemon, "db", async || {
            let query = ["-h", "/tmp/pg/socket", "-U", "postgres", "-Atc", "select 6 * 7"];
            assert_eq!(stdout_of(host, "psql", &query), "42\n");
        })
        .await;
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn pgsql_raises_its_score_and_is_promoted() {
    let name = "pgsql_raises_its_score_and_is_promoted";
    on_lab_host(name, &DATABASE_PROGRAMS, async |mut daemon, host| {
        let Some(mut parameters) = create_database(name, host) else { return };
        parameters.extend(
            [
                ("rep_mode", "async"),
                ("node_list", "n1 n2"),
                ("master_ip", "127.0.0.1"),
                ("tmpdir", "/tmp/pg/tmp"),
                ("xlog_check_count", "1"),
                ("CRM_meta_promotable", "true"),
            ]
            .map(|(name, value)| (name, value.to_owned())),
        );
        let node = |name: &str, online| ClusterNode { name: name.to_owned(), online, number: 0 };
        let nodes = vec![node("n1", true), node("n2", false)];
        let cluster = Cluster { nodes, ..Cluster::single_node("n1") };
        daemon.send(&ToMonitor::Cluster { cluster }).await;
        open_database(&mut daemon, &parameters).await;
        let running = |role| CallVerdict::Running { role };
        assert_eq!(daemon.call("db", Verb::Validate).await.verdict, CallVerdict::Done);
        assert_eq!(daemon.call("db", Verb::Probe).await.verdict, CallVerdict::NotRunning);
        let outcome = daemon.call("db", Verb::Online).await;
        assert_eq!(outcome.verdict, CallVerdict::Done, "{outcome:?}");
        assert_eq!(wait_for_score(&mut daemon, "db").await, Some(-1_000_000));
        // There is no primary, and no node has newer data.
        for _ in 0..2 {
            let outcome = daemon.call("db", Verb::LooksAlive).await;
            assert_eq!(outcome.verdict, running(Role::Replica), "{outcome:?}");
        }
        assert_eq!(wait_for_score(&mut daemon, "db").await, Some(1_000));
        let outcome = daemon.call("db", Verb::Promote).await;
        assert_eq!(outcome.verdict, CallVerdict::Done, "{outcome:?}");
        let outcome = daemon.call("db", Verb::LooksAlive).await;
        assert_eq!(outcome.verdict, running(Role::Primary), "{outcome:?}");
        // From now on the data of n2 is out of date, also after n2 restarts.
        let noted = |value: &str| Note::Attribute {
            node: "n2".to_owned(),
            name: "g.db-data-status".to_owned(),
            value: Some(value.to_owned()),
            lasting: true,
            dampening: None,
        };
        let expected = noted("DISCONNECT");
        daemon
            .recv_matching(|message| (*message == FromMonitor::Note { note: expected.clone() }).then_some(()))
            .await;
        // Demotion stops the server. Since it is notified that there are no replicas, it may start alone again.
        let outcome = call_with(&mut daemon, "db", Verb::Demote, &[("notify_slave_uname", " ")]).await;
        assert_eq!(outcome.verdict, CallVerdict::Done, "{outcome:?}");
        assert!(!stdout_of(host, "ls", &["/tmp/pg/tmp"]).contains("PGSQL.lock"));
        assert_eq!(daemon.call("db", Verb::Offline).await.verdict, CallVerdict::Done);
        assert_eq!(daemon.call("db", Verb::Probe).await.verdict, CallVerdict::NotRunning);
    });
}

/// A temporary file with this content, positioned for reading.
fn file_with(text: &str) -> std::fs::File {
    use std::io::{Seek as _, Write as _};
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file.rewind().unwrap();
    file
}
