//! MariaDB with the unmodified `mariadb` agent. Replicas follow the primary; after the loss of its node, one of them is
//! promoted and has every acknowledged row.

// needs-packages-full: mariadb-server, resource-agents

use crate::e2e::cluster::{Node, eventually, wait_for};

const FILE: &str = r#"
[cluster]
name = "shop"

[[group]]
name = "db"
[group.clones]
primaries = 1
[[group.resource]]
name = "data"
type = "ocf:heartbeat:mariadb"
exclusive = "none"
looks_alive = "2s"
[group.resource.parameters]
binary = "/usr/sbin/mariadbd"
client_binary = "mariadb"
config = "/srv/my/my.cnf"
datadir = "/srv/my/data"
user = "mysql"
group = "mysql"
log = "/srv/my/log"
pid = "/run/mysqld/my.pid"
socket = "/run/mysqld/my.sock"
replication_user = "repl"
replication_passwd = "x"
node_list = "n1 n2 n3"
"#;

/// Creates and archives a database, so that all instances start at the same replication position.
const CREATE_DATABASE: &str = "
mkdir -p /srv/my/data; chown -R mysql /srv/my; cd /srv/my
mariadb-install-db --no-defaults --user=mysql --datadir=/srv/my/data --skip-test-db >/dev/null
mariadbd --no-defaults --user=mysql --datadir=/srv/my/data --socket=/srv/my/s --skip-networking --log-bin=bin \
  --server-id=1 --innodb-log-file-size=8M >/dev/null 2>&1 &
until mariadb -S /srv/my/s -e 'select 1' >/dev/null 2>&1; do sleep 0.1; done
mariadb -S /srv/my/s -e \"
  create user repl@'%' identified by 'x'; grant all on *.* to repl@'%';
  create user repl@localhost identified by 'x'; grant all on *.* to repl@localhost;
  create database shop; create table shop.paid (id int primary key);
  reset master; set global gtid_binlog_state='0-1-6'; set global gtid_slave_pos='0-1-6'\"
mariadb-admin -S /srv/my/s shutdown; wait
tar -C /srv -cf /srv/my.tar my";

fn query(node: Node<'_>, sql: &str) -> Option<String> {
    let command = node.host().command("mariadb");
    let command = command.args(["-S", "/run/mysqld/my.sock", "-urepl", "-px", "-N", "-e", sql]);
    let output = command.output().unwrap();
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The writable host, once all others replicate from it.
fn primary<'c>(nodes: &[Node<'c>]) -> Option<Node<'c>> {
    let is_writable = |node: &&Node<'_>| query(**node, "select @@read_only").as_deref() == Some("0");
    let found = nodes.iter().copied().find(|node| is_writable(&node))?;
    let follows = |node: &Node<'_>| {
        let status = query(*node, "show all slaves status").unwrap_or_default();
        status.split('\t').filter(|word| *word == "Yes").count() >= 2
    };
    nodes.iter().filter(|node| node.name() != found.name()).all(follows).then_some(found)
}

#[test]
#[ignore = "cargo xtask test --full"]
fn agents_mariadb_replicates_and_promotes_a_replica_after_the_loss_of_the_primary() {
    let cluster = hosts!(3);
    if !std::path::Path::new("/usr/sbin/mariadbd").exists() {
        return lab::skip(test_name!(), "MariaDB is not installed");
    }
    let nodes = cluster.all::<3>();
    nodes[0].sh(CREATE_DATABASE);
    let archive = nodes[0].read_file("/srv/my.tar");
    for (number, node) in (1..).zip(nodes) {
        node.write_file("/srv/my.tar", &archive);
        node.sh("tar -C /srv -xpf /srv/my.tar; mkdir -p /run/mysqld; chown mysql /run/mysqld");
        let config = "log_bin=bin\nlog_slave_updates=1\nbind_address=*\ninnodb_log_file_size=8M\n\
                      innodb_buffer_pool_size=16M\nperformance_schema=0\n";
        node.write_file("/srv/my/my.cnf", format!("[mysqld]\nserver_id={number}\n{config}"));
    }
    cluster.form(1..=3);
    nodes[0].apply(FILE).ok();
    let first = wait_for("a primary has two replicas", || primary(&nodes));
    for id in 0..20 {
        query(first, &format!("insert into shop.paid values ({id})")).expect("the primary accepts writes");
    }
    let rows = |node| query(node, "select count(*) from shop.paid");
    eventually("all instances have the rows", || {
        nodes.iter().all(|node| rows(*node).as_deref() == Some("20"))
    });

    let evidence = wait_for("the evidence", || first.try_group("db")?.protection?.evidence.pop());
    assert!(evidence.description().contains("it is unknown whether it replicates"), "{evidence:?}");

    first.host().kill().unwrap();
    let rest: Vec<Node<'_>> = nodes.into_iter().filter(|node| node.name() != first.name()).collect();
    let second = wait_for("a replica is promoted and the other replicates from it", || primary(&rest));
    assert_eq!(rows(second).as_deref(), Some("20"));
    second.wait_for_event(events::UntrackedPrimaryLost::ENTRY);
    query(second, "insert into shop.paid values (20)").expect("the new primary accepts writes");
    eventually("the remaining replica has the new row", || {
        rest.iter().all(|node| rows(*node).as_deref() == Some("21"))
    });
}
