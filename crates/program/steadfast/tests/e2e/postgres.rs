//! PostgreSQL with the unmodified OCF agents, set up from `examples/` on hosts that run the packaged systemd unit
//! and logind.
//!
//! With `STEADFAST_OCF_ROOT`, the hosts use that release of resource-agents.

// needs-packages-full: dbus, libpam-systemd, postgresql, systemd

mod paf;
mod pgsql;

use crate::e2e::cluster::{Cluster, Node, eventually, init_and_join, wait_for};
use lab::Init;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const ADDRESS: &str = "10.99.0.100";
const PASSWORD: &str = "secret";
const SOURCE_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

/// The number of rows that the client writes before and after a fault.
const ROWS_PER_PHASE: usize = 20;

/// A cluster of three nodes that runs one of the examples.
struct Database {
    cluster: Cluster,
    /// The major version of PostgreSQL.
    version: String,
}

impl Database {
    /// Follows the instructions in `examples/EXAMPLE/cluster.toml` on the first `instances` nodes, and waits for a
    /// primary. Returns `None` if the test is skipped.
    fn set_up(test: &str, example: &str, agent: &str, instances: usize) -> Option<Self> {
        let is_installed = Path::new("/usr/lib/ocf/resource.d/heartbeat").join(agent).exists();
        let Some(version) = find_version().filter(|_| is_installed && Init::Systemd.supported().is_ok())
        else {
            lab::skip(test, &format!("systemd, PostgreSQL or the agent `{agent}` is not installed"));
            return None;
        };
        let database = Self { cluster: Cluster::prepare_or_skip(test, 3)?, version };
        let nodes = database.cluster.all::<3>();
        nodes.into_iter().for_each(install_daemon);
        init_and_join(&nodes);
        nodes[..instances].iter().for_each(|node| database.install_example(*node, example));
        let role =
            format!("SET synchronous_commit = local; CREATE ROLE shop SUPERUSER LOGIN PASSWORD '{PASSWORD}'");
        nodes[0].sh(&format!("runuser -u postgres -- psql -c \"{role}\""));
        for node in &nodes[1..instances] {
            node.sh("sh /root/example/clone.sh 10.99.0.1");
        }
        nodes[0].sh(&format!("pg_ctlcluster --skip-systemctl-redirect {} main stop", database.version));
        database.cluster.wait_until_settled(&nodes);
        nodes[0].ok("apply -f /root/example/cluster.toml");
        database.wait_for_replicas(instances - 1);
        database
            .query(nodes[2], "CREATE TABLE paid (token uuid DEFAULT gen_random_uuid())")
            .expect("the primary accepts writes");
        Some(database)
    }

    /// Replaces the PostgreSQL cluster that the host has inherited from this machine, and runs `install.sh`.
    fn install_example(&self, node: Node<'_>, example: &str) {
        let version = &self.version;
        for entry in std::fs::read_dir(format!("{SOURCE_DIR}/examples/{example}")).unwrap().flatten() {
            let text = std::fs::read_to_string(entry.path()).unwrap().replace("10.0.0.", "10.99.0.");
            let text =
                text.replace("/15/", &format!("/{version}/")).replace("=15\n", &format!("={version}\n"));
            node.write_file(&format!("/root/example/{}", entry.file_name().display()), text);
        }
        if let Ok(root) = std::env::var("STEADFAST_OCF_ROOT") {
            node.sh(&format!("cp -a {root}/. /usr/lib/ocf"));
        }
        let script = format!(
            "rm -rf /etc/postgresql/* /var/lib/postgresql/{version}
             pg_createcluster {version} main -o fsync=off -o shared_buffers=8MB -- --no-sync --wal-segsize=1
             cd /root/example; REPLICATION_PASSWORD={PASSWORD} sh install.sh"
        );
        node.sh(&script);
    }

    /// Runs `sql` on the server at the virtual IP. Returns `None` if the connection or the statement fails.
    fn query(&self, from: Node<'_>, sql: &str) -> Option<String> {
        let psql = from.host().command(format!("/usr/lib/postgresql/{}/bin/psql", self.version));
        let server = format!("host={ADDRESS} user=shop password={PASSWORD} dbname=postgres sslmode=disable");
        let timeouts = "connect_timeout=2 tcp_user_timeout=2000 keepalives_idle=1 keepalives_interval=1";
        let output = psql.args([&format!("{server} {timeouts}"), "-XAtqc", sql]).output().unwrap();
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Waits until a primary has the virtual IP, and returns its node.
    fn wait_for_primary(&self) -> Node<'_> {
        wait_for("a primary has the virtual IP", || {
            self.cluster.nodes().find(|node| {
                let mut groups = node.try_status().into_iter().flat_map(|status| status.groups);
                groups.any(|group| {
                    let is_here = group.owner.as_deref() == Some(node.name());
                    group.name == "db-address" && is_here && group.state.as_str() == "online"
                })
            })
        })
    }

    /// Waits until `count` replicas are synchronous, and the agent allows the promotion of one.
    fn wait_for_replicas(&self, count: usize) {
        let synchronous = "SELECT count(*) FROM pg_stat_replication WHERE sync_state IN ('sync', 'quorum')";
        // With a node down, the loss of another one would cost the quorum, so no plan shows a promotion.
        let is_node_down = self.cluster.nodes().any(|node| !node.host().is_up());
        eventually(&format!("{count} replicas are synchronous, and one can be promoted"), || {
            std::thread::sleep(Duration::from_millis(200));
            let primary = self.wait_for_primary();
            let what_if = format!("plan --if node:{}=down", primary.name());
            self.query(primary, synchronous) == Some(count.to_string())
                && (is_node_down || primary.run(&what_if).stdout.contains("promote db"))
        });
    }

    /// Runs `fault` while `client` writes. Checks that writes resume and that every acknowledged row survives.
    #[allow(clippy::print_stderr, reason = "`--nocapture` shows the outage")]
    fn assert_no_row_is_lost(&self, client: Node<'_>, name: &str, fault: impl FnOnce()) {
        let (stop, acknowledged) = (AtomicBool::new(false), Mutex::new(Vec::new()));
        let count = || acknowledged.lock().unwrap().len();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    // Unlike a sequence, a random token is not repeated by a replica that has lost rows.
                    let token = self.query(client, "INSERT INTO paid DEFAULT VALUES RETURNING token");
                    acknowledged.lock().unwrap().extend(token.map(|token| (token, Instant::now())));
                    std::thread::sleep(Duration::from_millis(50));
                }
            });
            let _stop_client = StopOnDrop(&stop);
            eventually("rows are acknowledged", || count() >= ROWS_PER_PHASE);
            fault();
            let before = count();
            eventually("rows are acknowledged again", || count() >= before + ROWS_PER_PHASE);
        });
        let found = self.query(client, "SELECT token FROM paid").unwrap();
        let (found, acknowledged) =
            (found.lines().collect::<BTreeSet<_>>(), acknowledged.into_inner().unwrap());
        let lost = acknowledged.iter().filter(|(token, _)| !found.contains(token.as_str())).count();
        assert_eq!(lost, 0, "{name}: rows lost, of {}", acknowledged.len());
        let outage = acknowledged.windows(2).map(|pair| pair[1].1 - pair[0].1).max().unwrap();
        eprintln!("{name}: no write was acknowledged for {outage:.1?}");
    }

    /// Rebuilds the instance of a former primary as the documentation describes.
    fn rebuild(&self, node: Node<'_>) {
        node.sh(&format!("sh /root/example/clone.sh {ADDRESS}"));
        self.wait_for_primary().ok("resource clear db/data");
    }
}

/// Stops the client on drop, also if the test panics.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The newest major version of PostgreSQL whose server is installed.
fn find_version() -> Option<String> {
    let dirs = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    dirs.filter(|dir| dir.path().join("bin/initdb").exists())
        .filter_map(|dir| dir.file_name().into_string().ok())
        .max()
}

/// Reboots a host with systemd, and starts the daemon in the packaged unit.
fn install_daemon(node: Node<'_>) {
    node.install_unit();
    start_services(node);
}

/// Does what the boot of a complete distribution would do.
fn start_services(node: Node<'_>) {
    let logind = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/redis/start-logind.sh");
    node.sh(&format!("install -d -o postgres /run/postgresql; sh -e {logind}; systemctl start steadfast"));
}

fn power_on(node: Node<'_>) {
    node.host().start().unwrap();
    start_services(node);
}

/// Waits until the cluster has recorded a failure of the database on `node` whose reason contains `reason`.
fn wait_for_failure(node: Node<'_>, reason: &str) {
    eventually(&format!("the failure {reason:?} on {}", node.name()), || {
        node.run(&format!("events --node {}", node.name())).stdout.contains(reason)
    });
}

impl Drop for Database {
    /// Prints the events and the server logs if the test has failed.
    #[allow(clippy::print_stderr, reason = "a failed test shows the logs")]
    fn drop(&mut self) {
        for node in self.cluster.nodes().filter(|node| std::thread::panicking() && node.host().is_up()) {
            let script = "tail -n 40 /steadfast/log /var/log/postgresql/*.log";
            if let Ok(output) = node.host().command("sh").args(["-c", script]).output() {
                eprintln!("--- logs of {}\n{}", node.name(), String::from_utf8_lossy(&output.stdout));
            }
        }
    }
}
