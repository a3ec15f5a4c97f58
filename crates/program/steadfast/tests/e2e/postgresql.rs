//! The built-in type `postgresql`, with real servers. The chaos test runs it under systemd.
// needs-packages: postgresql

mod archive;
mod bad_data;
mod deadlines;
mod failover;
mod logical_slots;
mod major_upgrade;
mod migration;
mod newer_version;
mod os_update;
mod pgbackrest;
mod reads;
mod rejoin;
mod renames;
mod restored_cluster;
mod risks;
mod rotation;
mod serving;
mod settings;
mod shutdown;
mod stalls;
mod standby_site;
mod storage;
mod truncated_wal;

use crate::e2e::cluster::{Cluster, Node, eventually, wait_for, wait_for_within};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const EXAMPLE: &str = include_str!("../../../../../examples/postgresql/cluster.toml");
const DATA_DIR: &str = "/var/lib/postgresql/shop";
/// Makes the client notice a lost server.
const TIMEOUTS: &str = "tcp_user_timeout=3000 keepalives_idle=1 keepalives_interval=1";
/// The time for `initdb`, the first promotion and a clone together.
const FIRST_START_TIMEOUT: Duration = Duration::from_secs(180);
/// The number of rows that the client writes before and after a fault.
const ROWS_PER_PHASE: usize = 5;

/// A cluster that runs the example. The third host is a node or the witness, and runs the client.
struct Shop {
    cluster: Cluster,
    instances: u8,
    /// The tokens of all rows that the client has seen acknowledged.
    acknowledged: Mutex<Vec<String>>,
    /// The key that selects the tested version; empty for that of the distribution.
    version_key: &'static str,
}

/// Runs `scenario` on two nodes and a witness, for each version in `STEADFAST_POSTGRESQL_BINS`, or else for that of the
/// distribution. No configuration has been applied.
fn for_each_version(test: &str, scenario: impl Fn(&Shop)) {
    let listed = std::env::var_os("STEADFAST_POSTGRESQL_BINS");
    let dirs = listed.map_or(vec![None], |dirs| std::env::split_paths(&dirs).map(Some).collect());
    for dir in dirs {
        let Some(mut shop) = Shop::form(test, 2) else { return };
        if let Some(dir) = dir {
            // The server's user may have no access to the original.
            for node in shop.cluster.nodes() {
                node.sh(&format!("mkdir -p /opt/pg; cd {}/..; cp -a bin lib share /opt/pg", dir.display()));
            }
            shop.version_key = "bin_directory = '/opt/pg/bin'";
        }
        scenario(&shop);
    }
}

/// The example's configuration, with more keys for the resource.
fn configuration(keys: &str) -> String {
    let text = EXAMPLE.replace("10.0.0.", "10.99.0.").replace("scram-sha-256", "trust");
    text.replace("data_directory =", &format!("{keys}\ndata_directory ="))
}

/// Runs a script as the server's user, with the programs of the tested version in `PATH`.
#[track_caller]
fn run_as_postgres(node: Node<'_>, script: &str) -> String {
    node.write_file(
        "/tmp/script",
        format!("PATH=/opt/pg/bin:$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH\nexport PGHOST=$(echo /run/steadfast-postgresql/*/socket)\n{script}"),
    );
    node.sh("setpriv --reuid postgres --regid postgres --init-groups sh -e /tmp/script")
}

impl Shop {
    /// Forms a cluster of `instances` nodes, with a witness if there are two. Returns `None` if the test is skipped.
    fn form(test: &str, instances: u8) -> Option<Self> {
        if !Path::new("/usr/lib/postgresql").exists() {
            lab::skip(test, "PostgreSQL is not installed");
            return None;
        }
        Some(Self::form_on(Cluster::prepare_or_skip(test, 3)?, instances))
    }

    fn form_on(cluster: Cluster, instances: u8) -> Self {
        cluster.form(1..=instances);
        if instances == 2 {
            super::witness::add_witness(&cluster);
        }
        Self { cluster, instances, acknowledged: Mutex::default(), version_key: "" }
    }

    /// Also applies the configuration, and waits until the database has a table and a replica in sync.
    fn start(test: &str, instances: u8, keys: &str) -> Option<Self> {
        let shop = Self::form(test, instances)?;
        shop.start_database(keys);
        Some(shop)
    }

    fn apply_on(&self, node: Node<'_>, keys: &str) {
        node.apply(&configuration(&format!("{}\n{keys}", self.version_key))).ok();
    }

    /// Applies the configuration and creates the table. Returns the primary and a replica that is in sync.
    fn start_database(&self, keys: &str) -> (Node<'_>, Node<'_>) {
        self.apply_on(self.cluster.node(1), keys);
        self.create_table();
        self.wait_until_protected()
    }

    /// Opens a session on `node` that runs `sql`, and stays idle until its server ends it.
    fn open_session(&self, node: Node<'_>, sql: &str) {
        node.write_file("/tmp/session.sql", format!("{sql}; SET application_name = opened;\n"));
        run_as_postgres(node, "(cat /tmp/session.sql; sleep 600) 2>&- | psql -X >/dev/null 2>&1 &");
        let is_open = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'opened'";
        eventually("the session", || self.query_node(node, is_open).as_deref() == Some("1"));
    }

    fn create_table(&self) {
        let has_replica =
            |status: Value| Self::instances_of(&status).any(|instance| instance["state"] == "streaming");
        wait_for_within(FIRST_START_TIMEOUT, "the first replica", || {
            std::thread::sleep(Duration::from_millis(200));
            has_replica(self.group_status()).then_some(())
        });

        self.wait_until_protected();
        let sql = "CREATE TABLE paid (token uuid DEFAULT gen_random_uuid())";
        self.query(sql).expect("the primary accepts writes");
    }

    fn instance_nodes(&self) -> impl Iterator<Item = Node<'_>> {
        (1..=self.instances).map(|number| self.cluster.node(number))
    }

    /// Runs `sql` on the server at `address`. Returns `None` if the connection or the statement fails.
    fn query_at(&self, address: &str, sql: &str) -> Option<String> {
        let server = format!("host={address} user=postgres sslmode=disable connect_timeout=5 {TIMEOUTS}");
        let mut clients = self.cluster.nodes().filter(|node| node.host().is_up() && !node.host().is_frozen());
        let client =
            if self.cluster.node(3).host().is_up() { self.cluster.node(3) } else { clients.next()? };
        let psql = client.host().command("timeout").args(["30", "psql", &server, "-XAtqc", sql]);
        let output = psql.output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    fn query(&self, sql: &str) -> Option<String> {
        self.query_at("10.99.0.100", sql)
    }

    fn query_node(&self, node: Node<'_>, sql: &str) -> Option<String> {
        self.query_at(&node.host().ipv4(lab::Network::First).to_string(), sql)
    }

    /// The status of group `db`, from the first node that has quorum.
    fn group_status(&self) -> Value {
        let running = self.instance_nodes().filter(|node| node.host().is_up() && !node.host().is_frozen());
        let status = running.filter_map(Node::try_status).find(|status| status.quorum.has);
        let group = status.and_then(|status| status.groups.into_iter().find(|group| group.name == "db"));
        serde_json::to_value(group).unwrap()
    }

    fn instances_of(status: &Value) -> impl Iterator<Item = &Value> {
        status["replication"].as_array().into_iter().flatten()
    }

    fn find_node(&self, status: &Value, holds: impl Fn(&Value) -> bool) -> Option<Node<'_>> {
        let name = Self::instances_of(status).find(|instance| holds(instance))?["node"].as_str()?;
        self.cluster.nodes().find(|node| node.name() == name)
    }

    fn major_version(&self) -> u32 {
        self.query("SHOW server_version_num").unwrap().parse::<u32>().unwrap() / 10_000
    }

    /// Waits until the status of the group contains `text`.
    fn wait_for_text(&self, text: &str) {
        eventually(&format!("the status to say {text:?}"), || self.group_status().to_string().contains(text));
    }

    fn wait_until_text_is_gone(&self, text: &str) {
        eventually(&format!("the status not to say {text:?}"), || {
            let status = self.group_status();
            status.is_object() && !status.to_string().contains(text)
        });
    }

    /// Waits until every instance replicates. Returns the primary and a replica that is in sync.
    fn wait_until_protected(&self) -> (Node<'_>, Node<'_>) {
        wait_for("all replicas to stream, and one to be in sync", || {
            std::thread::sleep(Duration::from_millis(100));
            let status = self.group_status();
            let streaming = Self::instances_of(&status).filter(|instance| instance["state"] == "streaming");
            let is_complete =
                streaming.count() + 1 == usize::from(self.instances) && self.query("SELECT 1").is_some();
            let primary = self.find_node(&status, |instance| instance["state"] == "primary")?;
            let replica = self.find_node(&status, |instance| {
                instance["state"] == "streaming" && instance["in_sync"] == true
            })?;
            is_complete.then_some((primary, replica))
        })
    }

    /// Waits until the record no longer lists `node` as in sync.
    fn wait_until_stale(&self, node: Node<'_>) {
        eventually(&format!("{} to leave the in-sync set", node.name()), || {
            let status = self.group_status();
            let is_member = |instance: &Value| instance["node"] == node.name() && instance["in_sync"] == true;
            status.is_object() && self.find_node(&status, is_member).is_none()
        });
    }

    fn insert_row(&self) -> bool {
        // Unlike a sequence, a random token is not repeated by a replica that has lost rows.
        let token = self.query("INSERT INTO paid DEFAULT VALUES RETURNING token");
        token.map(|token| self.acknowledged.lock().unwrap().push(token)).is_some()
    }

    /// Waits until a row is acknowledged, and checks that all earlier ones exist.
    fn assert_no_row_is_lost(&self) {
        eventually("a row to be acknowledged", || self.insert_row());
        let found = wait_for("the rows", || self.query("SELECT token FROM paid"));
        let (found, acknowledged) =
            (found.lines().collect::<BTreeSet<_>>(), self.acknowledged.lock().unwrap().clone());
        let lost = acknowledged.iter().filter(|token| !found.contains(token.as_str())).count();
        assert_eq!(lost, 0, "rows lost, of {}", acknowledged.len());
    }

    /// Runs `fault` while the client writes. Writes must resume, and every acknowledged row must survive.
    fn write_during(&self, fault: impl FnOnce()) {
        let (is_over, count) = (AtomicBool::new(false), || self.acknowledged.lock().unwrap().len());
        let wait_for_rows = || {
            let before = count();
            eventually("rows to be acknowledged", || count() >= before + ROWS_PER_PHASE);
        };
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    self.insert_row();
                    std::thread::sleep(Duration::from_millis(50));
                }
            });
            let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                wait_for_rows();
                fault();
                wait_for_rows();
            }));
            is_over.store(true, Ordering::Relaxed);
            outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        });
        self.assert_no_row_is_lost();
    }
}

fn power_on(node: Node<'_>) {
    node.host().start().unwrap();
    node.start();
}

/// The directories next to the data directory, such as `shop.replaced-1`.
fn kept_dirs(node: Node<'_>) -> String {
    node.sh(&format!("ls -d {DATA_DIR}.* 2>/dev/null || true"))
}

impl Drop for Shop {
    /// Prints the server logs if the test has failed.
    #[allow(clippy::print_stderr, reason = "a failed test shows the logs")]
    fn drop(&mut self) {
        let is_running = |node: &Node<'_>| node.host().is_up() && !node.host().is_frozen();
        for node in self.instance_nodes().filter(|node| std::thread::panicking() && is_running(node)) {
            let script = "tail -n 25 /run/steadfast/*/log/db+postgres* /run/steadfast-postgresql/*/copy.log";
            if let Ok(output) = node.host().command("sh").args(["-c", script]).output() {
                eprintln!("--- server log of {}\n{}", node.name(), String::from_utf8_lossy(&output.stdout));
            }
        }
        if std::thread::panicking() {
            eprintln!("--- group db: {}", self.group_status());
        }
    }
}
