//! PostgreSQL with the `pgsqlms` agent (PostgreSQL Automatic Failover), which promotes the most advanced replica.

// needs-packages-full: postgresql, resource-agents-paf

use super::{ADDRESS, HOME, assert_acknowledged_rows_survive, find_bin_dir, primary, query, shell};
use crate::e2e::cluster::{Node, eventually, wait_for};
use std::path::Path;

fn file(bin: &Path) -> String {
    let bin = bin.display();
    format!(
        r#"
[cluster]
name = "shop"

[[group]]
name = "db"
[group.clones]
primaries = 1
[[group.resource]]
name = "data"
type = "ocf:heartbeat:pgsqlms"
exclusive = "none"
looks_alive = "1s"
[group.resource.parameters]
bindir = "{bin}"
pgdata = "{HOME}/data"
pghost = "{HOME}/socket"

[[group]]
name = "db-address"
runs_with = ["db:primary"]
[[group.resource]]
name = "ip"
type = "ip-address"
address = "{ADDRESS}/24"
"#
    )
}

/// Installs the same database on all hosts, without starting it. Each instance replicates from the virtual IP, and a
/// transaction waits for one replica.
fn prepare_database(bin: &Path, nodes: &[Node<'_>]) {
    let make = format!(
        "mkdir -p {HOME}/socket; chown -R postgres {HOME}; cd {HOME}
         runuser -u postgres -- {}/initdb --auth=trust --no-sync --wal-segsize=1 --pgdata={HOME}/data
         cat >>{HOME}/data/postgresql.conf <<END
unix_socket_directories='{HOME}/socket'
listen_addresses='*'
shared_buffers=8MB
fsync=off
synchronous_standby_names='ANY 1 (*)'
wal_receiver_timeout=5s
wal_retrieve_retry_interval=200ms
END
         printf 'host all all 10.99.0.0/24 trust\\nhost replication all 10.99.0.0/24 trust\\n' \
           >>{HOME}/data/pg_hba.conf
         tar -C /tmp -cf /tmp/pg.tar pg",
        bin.display()
    );
    shell(nodes[0], &make);
    let archive = nodes[0].read_file("/tmp/pg.tar");
    for node in nodes {
        node.write_file("/tmp/pg.tar", &archive);
        let name = node.name();
        let follow = format!("primary_conninfo='host={ADDRESS} user=postgres application_name={name}'");
        shell(
            *node,
            &format!("tar -C /tmp -xpf /tmp/pg.tar; echo \"{follow}\" >>{HOME}/data/postgresql.conf"),
        );
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn agents_paf_promotes_a_replica_that_has_every_acknowledged_row() {
    let cluster = hosts!(3);
    let Some(bin) = find_bin_dir() else { return lab::skip(test_name!(), "PostgreSQL is not installed") };
    if !Path::new("/usr/lib/ocf/resource.d/heartbeat/pgsqlms").exists() {
        return lab::skip(test_name!(), "the agent `pgsqlms` is not installed");
    }
    let nodes = cluster.all::<3>();
    prepare_database(&bin, &nodes);
    cluster.form(1..=3);
    nodes[0].apply(&file(&bin)).ok();
    let first = wait_for("a primary has the virtual IP", || primary(nodes[0]));
    let returns = |sql, expected| query(&bin, nodes[0], sql).as_deref() == Some(expected);
    eventually("the primary has left recovery", || returns("select pg_is_in_recovery()", "f"));
    let following = "select count(*) from pg_stat_replication where sync_state = 'quorum'";
    eventually("both replicas are replicating", || returns(following, "2"));
    let what_if = format!("plan --if node:{first}=down");
    eventually("the plan promotes a replica", || nodes[0].run(&what_if).stdout.contains("promote db"));
    let victim = nodes.into_iter().find(|node| node.name() == first).unwrap();
    let client = nodes.into_iter().find(|node| node.name() != first).unwrap();
    assert_acknowledged_rows_survive(&bin, client, victim);
}
