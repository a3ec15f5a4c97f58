//! PostgreSQL with a replica, managed by the unmodified standard agent. The primary's node is killed while a client
//! writes, and no acknowledged row is lost.

// needs-packages-full: postgresql, resource-agents

mod paf;

use crate::e2e::cluster::{Node, eventually, wait_for};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

const ADDRESS: &str = "10.99.0.201";

/// The database directory on each host.
const HOME: &str = "/tmp/pg";

/// The directory with the PostgreSQL binaries, if they are installed.
fn find_bin_dir() -> Option<PathBuf> {
    let dirs = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut programs = dirs.map(|entry| entry.path().join("bin"));
    programs.find(|bin| bin.join("initdb").exists() && bin.join("psql").exists())
}

fn file(bin: &Path) -> String {
    let pg_ctl = bin.join("pg_ctl").display().to_string();
    let psql = bin.join("psql").display().to_string();
    format!(
        r#"
[cluster]
name = "shop"

[[group]]
name = "db"
possible_owners = ["n1", "n2"]
[group.clones]
primaries = 1
[[group.resource]]
name = "data"
type = "ocf:heartbeat:pgsql"
exclusive = "none"
looks_alive = "1s"
[group.resource.parameters]
pgctl = "{pg_ctl}"
psql = "{psql}"
pgdata = "{HOME}/data"
socketdir = "{HOME}/socket"
logfile = "{HOME}/log"
tmpdir = "{HOME}/tmp"
rep_mode = "sync"
node_list = "n1 n2"
master_ip = "{ADDRESS}"
repuser = "postgres"
restart_on_promote = "false"
xlog_check_count = 1

[[group]]
name = "db-address"
possible_owners = ["n1", "n2"]
runs_with = ["db:primary"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "{ADDRESS}/24"
"#
    )
}

fn shell(node: Node<'_>, script: &str) {
    let done = node.host().command("sh").args(["-ec", script]).output().unwrap();
    assert!(done.status.success(), "{}: {script}: {}", node.name(), String::from_utf8_lossy(&done.stderr));
}

/// Installs the same database on both hosts, without starting it.
fn prepare_database(bin: &Path, n1: Node<'_>, n2: Node<'_>) {
    let settings = format!(
        "unix_socket_directories='{HOME}/socket'\\nlisten_addresses='*'\\nshared_buffers=8MB\\nfsync=off\\n"
    );
    let make = format!(
        "mkdir -p {HOME}/socket; chown -R postgres {HOME}; cd {HOME}
         runuser -u postgres -- {}/initdb --auth=trust --no-sync --wal-segsize=1 --pgdata={HOME}/data
         printf \"{settings}\" >>{HOME}/data/postgresql.conf
         printf 'host all all 10.99.0.0/24 trust\\nhost replication all 10.99.0.0/24 trust\\n' \
           >>{HOME}/data/pg_hba.conf
         tar -C /tmp -cf /tmp/pg.tar pg",
        bin.display()
    );
    shell(n1, &make);
    n2.write_file("/tmp/pg.tar", n1.read_file("/tmp/pg.tar"));
    shell(n2, "tar -C /tmp -xpf /tmp/pg.tar");
}

/// Stops the client on drop, also if the test panics.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs `sql` on the database at the virtual IP. Returns `None` if the connection or the statement fails.
fn query(bin: &Path, from: Node<'_>, sql: &str) -> Option<String> {
    let mut command = from.host().command(bin.join("psql"));
    command = command.env("PGCONNECT_TIMEOUT", "2").env("HOME", "/tmp");
    let output = command.args(["-h", ADDRESS, "-U", "postgres", "-XAtqc", sql]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    output.status.success().then_some(text)
}

/// The node of the primary instance.
fn primary(node: Node<'_>) -> Option<String> {
    let group = node.try_status()?.groups.into_iter().find(|group| group.name == "db-address")?;
    group.owner.filter(|_| group.state.as_str() == "online")
}

/// Kills the primary's node while a client writes, and checks that every acknowledged row survives.
fn assert_acknowledged_rows_survive(bin: &Path, client: Node<'_>, victim: Node<'_>) {
    query(bin, client, "create table paid (id int primary key)").expect("the primary accepts writes");
    let (stop, acknowledged) = (AtomicBool::new(false), Mutex::new(BTreeSet::new()));
    let count = || acknowledged.lock().unwrap_or_else(PoisonError::into_inner).len();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for id in (0_u32..).take_while(|_| !stop.load(Ordering::Relaxed)) {
                if query(bin, client, &format!("insert into paid values ({id})")).is_some() {
                    acknowledged.lock().unwrap_or_else(PoisonError::into_inner).insert(id);
                }
            }
        });
        let _stop_client = StopOnDrop(&stop);
        eventually("rows are acknowledged", || count() >= 20);
        victim.host().kill().unwrap();
        let before = count();
        wait_for("a replica is promoted", || primary(client).filter(|owner| owner != victim.name()));
        eventually("rows are acknowledged again", || count() >= before + 20);
    });
    let found = query(bin, client, "select id from paid").unwrap();
    let found: BTreeSet<u32> = found.lines().map(|line| line.parse().unwrap()).collect();
    let acknowledged = acknowledged.into_inner().unwrap_or_else(PoisonError::into_inner);
    assert_eq!(acknowledged.difference(&found).count(), 0, "of {} rows", acknowledged.len());
}

#[test]
#[ignore = "cargo xtask test --full"]
fn postgres_replica_is_promoted_after_node_loss_and_no_acknowledged_row_is_lost() {
    let cluster = hosts!(3);
    let Some(bin) = find_bin_dir() else { return lab::skip(test_name!(), "PostgreSQL is not installed") };
    let [n1, n2, n3] = cluster.all();
    prepare_database(&bin, n1, n2);
    cluster.form(1..=3);
    n1.apply(&file(&bin)).ok();
    let lost = wait_for("a primary has the virtual IP", || primary(n3));
    eventually("the other instance is a synchronous replica", || {
        let state = query(&bin, n3, "select sync_state from pg_stat_replication");
        state.as_deref() == Some("sync")
    });
    // The agent allows the promotion of the replica only after it has seen that state. A hypothetical plan shows when.
    let what_if = format!("plan --if node:{lost}=down");
    eventually("the plan promotes the replica", || n3.run(&what_if).stdout.contains("promote db"));
    let victim = if lost == "n1" { n1 } else { n2 };
    assert_acknowledged_rows_survive(&bin, n3, victim);
}
