//! `examples/nfs` with the Linux NFS client: writes and locks survive moves and power failures.
//!
//! n1 and n2 are the servers. n3 mounts the share once for each NFS version, and holds two locks through each mount: one
//! on a file that it writes continuously, and one on a file that it does not touch. n4 competes for the first.

// needs-packages-full: gcc, libc6-dev, nfs-ganesha, nfs-ganesha-vfs, nfs-kernel-server, psmisc, resource-agents

use crate::e2e::cluster::{Cluster, Node};
use crate::e2e::failover::online_on;
use lab::Network;
use std::time::{Duration, Instant};

const SOURCE_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

/// A step can include the watchdog's timeout, a client's reconnection delay and a grace period.
const STEP_TIMEOUT: Duration = Duration::from_secs(240);

/// A cluster that serves one of the examples.
struct FileServer<'c> {
    cluster: &'c Cluster,
    /// The argument for `mount` with NFSv4.
    export: String,
    versions: &'static [&'static str],
}

impl<'c> FileServer<'c> {
    /// Follows the instructions of the example, and waits until the share is online on n1.
    fn start(cluster: &'c Cluster, example: &str, path: &str, versions: &'static [&'static str]) -> Self {
        let [n1, n2, _, _, witness] = cluster.all();
        let (dir, disk) = (format!("{SOURCE_DIR}/examples/nfs/{example}"), lab::SHARED_DISK);
        format_disk(n1, versions);
        let [a, b, c, _] = n1.host().ipv4(Network::First).octets();
        for node in [n1, n2] {
            node.sh(&format!(
                "echo softdog > /etc/modules-load.d/softdog.conf; modprobe softdog; sh {dir}/install.sh {a}.{b}.{c}.100; sync"
            ));
            node.configure(
                &(node.default_config() + "watchdog = \"/dev/watchdog1\"\nwatchdog_timeout = \"15s\"\n"),
            );
        }
        if example == "kernel" {
            // On these hosts, the agents that run after the server's start can take longer than the example's 40 s.
            for node in [n1, n2] {
                node.sh("sed -i 's/^grace-time.*/grace-time = 75/' /etc/nfs.conf.d/cluster.conf");
            }
        }
        cluster.form_services(&[n1, n2], Some(witness));
        let text = std::fs::read_to_string(format!("{dir}/cluster.toml")).unwrap();
        let text =
            text.replace("10.0.0.", &format!("{a}.{b}.{c}.")).replace("/dev/disk/by-id/scsi-36001405", disk);
        // The hosts are much slower than real machines, most of all for shell scripts.
        let limits = "looks_alive = '5m'\nis_alive = '5m'\ncheck_within = '2m'\nonline_within = '2m'\noffline_within = '2m'";
        let text = text
            .replace("\n[group.resource.parameters]", &format!("\n{limits}\n[group.resource.parameters]"));
        n1.apply(&text.replace("[cluster]\n", "[cluster]\nprofile = \"patient\"\n")).ok();
        let server = Self { cluster, export: format!("{a}.{b}.{c}.100:{path}"), versions };
        let owner = server.wait("the share to be online", || online_on(n1, "files"));
        if owner != "n1" {
            server.move_to(n1);
        }
        n1.sh("grep ' /srv/data .*dirsync' /proc/mounts; sync");
        n2.sh("sync");
        server
    }

    fn holder(&self) -> Node<'c> {
        self.cluster.node(3)
    }

    fn competitor(&self) -> Node<'c> {
        self.cluster.node(4)
    }

    /// Mounts the share on both clients and starts their applications.
    fn start_clients(&self) {
        let source = format!("{SOURCE_DIR}/crates/program/steadfast/tests/e2e/file_servers/client.c");
        self.holder().sh(&format!("cc -o /srv/shared/client {source}"));
        for client in [self.holder(), self.competitor()] {
            client.sh("modprobe nfsv4; modprobe nfsv3; systemctl start rpcbind.socket rpc-statd.service");
            for version in self.versions {
                let export = self.export.clone() + if *version == "3" { "srv/data/projects" } else { "" };
                client.sh(&format!(
                    "mkdir /mnt/{version}; mount -t nfs -o vers={version} {export} /mnt/{version}"
                ));
            }
        }
        for version in self.versions {
            for role in ["write", "hold"] {
                run_client(self.holder(), role, version, "");
                self.wait("the lock", || log(self.holder(), role, version).contains("locked").then_some(()));
            }
            run_client(self.competitor(), "compete", version, "/data");
        }
        self.wait_for_clients("the start");
    }

    /// Polls until `poll` returns a value, at intervals that suit these slow hosts.
    fn wait<T>(&self, what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
        let started = Instant::now();
        loop {
            if let Some(found) = poll() {
                return found;
            }
            assert!(started.elapsed() < STEP_TIMEOUT, "timed out waiting for {what}");
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    fn wait_until_on(&self, node: Node<'_>) {
        let what = format!("the share to be online on {}", node.name());
        self.wait(&what, || online_on(node, "files").filter(|owner| owner == node.name()));
    }

    fn move_to(&self, node: Node<'_>) {
        node.ok(&format!("group move files --to {}", node.name()));
        self.wait_until_on(node);
    }

    /// Waits until every writer has made progress, and every competitor has been denied the lock. The server denies a
    /// lock only after the grace period; until then the request blocks.
    fn wait_for_clients(&self, after: &str) {
        let lines = |client: Node<'_>, role: &str, version: &str| {
            let log = log(client, role, version);
            let is_granted = role == "compete" && log.contains("locked");
            let last = log.lines().last().unwrap_or_default();
            assert!(
                !log.contains("error") && !is_granted,
                "after {after}: {role} with NFS {version}: {last}"
            );
            log.lines().count()
        };
        let counts = || -> Vec<usize> {
            let of = |version: &&str| {
                [lines(self.holder(), "write", version), lines(self.competitor(), "compete", version)]
            };
            self.versions.iter().flat_map(of).collect()
        };
        let before = counts();
        // One line may stem from a request that the previous server answered.
        self.wait(&format!("the clients to continue after {after}"), || {
            counts().iter().zip(&before).all(|(now, before)| *now > before + 2).then_some(())
        });
        let losses =
            self.holder().sh("dmesg | grep -i -E 'lost [0-9]+ locks|reclaim.*fail|fail.*reclaim' || true");
        assert_eq!(losses, "", "after {after}");
    }

    /// Stops the applications, and compares the files on the owner's disk with what they have synced.
    fn finish(&self, owner: Node<'_>) {
        for version in self.versions {
            let idle = format!("timeout 3 /srv/shared/client compete /mnt/{version}/{version}/idle");
            let idle = self.competitor().try_sh(&idle.replace("timeout", "timeout -s KILL")).stdout;
            assert!(idle.contains("denied") && !idle.contains("locked"), "idle lock, NFS {version}: {idle}");
            self.holder().sh(&format!("systemctl stop write-{version} hold-{version}"));
            assert_eq!(log(self.holder(), "hold", version), "locked\nclosed\n", "NFS {version}");
            let written = owner.sh(&format!("cat /srv/data/projects/{version}/data"));
            assert_eq!(
                log(self.holder(), "write", version),
                format!("locked\n{written}closed\n"),
                "NFS {version}"
            );
            let is_granted = || log(self.competitor(), "compete", version).ends_with("locked\n");
            self.wait("the released lock to be granted", || is_granted().then_some(()));
        }
    }

    /// Moves the share to n2 and back, cuts the power of n1, and moves the share back after n1 has booted.
    fn check_failovers(&self) {
        let [n1, n2, ..] = self.cluster.all::<5>();
        self.start_clients();
        self.move_to(n2);
        self.wait_for_clients("a move");
        self.move_to(n1);
        self.wait_for_clients("a move back");

        // Nothing syncs this rename, unless the server does.
        let (version, holder) = (self.versions[0], self.holder());
        holder.sh(&format!(
            "cd /mnt/{version}; echo synced > new; sync new; systemctl kill -s STOP 'write-*'; mv new renamed"
        ));
        n1.host().kill().unwrap();
        holder.sh("systemctl kill -s CONT 'write-*'");
        self.wait_until_on(n2);
        self.wait_for_clients("a power failure");
        assert_eq!(n2.sh("cat /srv/data/projects/renamed"), "synced\n");

        n1.host().start().unwrap();
        let is_up = |status: api::Status| status.nodes.iter().all(|node| node.state == api::NodeState::Up);
        self.wait("n1 to rejoin", || n1.try_status().is_some_and(is_up).then_some(()));
        // Each move interrupts the grace period of the previous one.
        for node in [n1, n2, n1] {
            self.move_to(node);
        }
        self.wait_for_clients("three moves in a row");
        self.finish(n1);
        assert_eq!(n1.events(&format!("--id {}", events::ResourceFailed::ENTRY.id)).len(), 0);
    }
}

impl Drop for FileServer<'_> {
    /// Prints the logs of the clients and the resources if the test failed. A client that stalls logs nothing, so this
    /// also prints the connections, the kernel's timers, and where each client waits.
    fn drop(&mut self) {
        let script = "tail -n 3 /run/client-*; steadfast logs files | tail -n 60
                      date; ss -Htnoi 'sport 2049 or dport 2049'; ip neighbour; dmesg | tail -n 20
                      grep -E 'now at|expires_next' /proc/timer_list
                      for pid in $(pgrep '^client$'); do head -n 12 /proc/$pid/stack | xargs; done";
        for node in (1..=4).map(|number| self.cluster.node(number)) {
            if std::thread::panicking() && node.host().is_up() {
                let logs = node.try_sh(&format!("set +e; {script}")).stdout;
                let _ = std::io::Write::write_all(
                    &mut std::io::stderr(),
                    format!("--- {}\n{logs}", node.name()).as_bytes(),
                );
            }
        }
    }
}

/// Creates the file system, with a directory and two files for each NFS version.
fn format_disk(node: Node<'_>, versions: &[&str]) {
    let disk = lab::SHARED_DISK;
    node.sh(&format!(
        "mkfs.ext4 -q {disk}; mount {disk} /mnt; cd /mnt; mkdir -m 777 projects
         for version in {}; do
             mkdir -m 777 projects/$version; install -m 666 /dev/null projects/$version/data
             install -m 666 /dev/null projects/$version/idle
         done
         cd /; umount /mnt",
        versions.join(" ")
    ));
}

/// Starts `client.c` as a service, on the directory of this version or on a file in it.
fn run_client(client: Node<'_>, role: &str, version: &str, file: &str) {
    client.sh(&format!(
        "touch /run/client-{role}-{version}
         systemd-run --unit {role}-{version}.service -p DefaultDependencies=no \
             -p StandardOutput=append:/run/client-{role}-{version} /srv/shared/client {role} /mnt/{version}/{version}{file}"
    ));
}

fn log(client: Node<'_>, role: &str, version: &str) -> String {
    String::from_utf8(client.read_file(&format!("/run/client-{role}-{version}"))).unwrap()
}

#[test]
#[ignore = "cargo xtask test --full"]
fn file_share_keeps_writes_and_locks_through_moves_and_a_power_failure() {
    let cluster = own_kernels!(4 of 5);
    FileServer::start(&cluster, "file-share", "/projects", &["4.2", "4.1", "4.0"]).check_failovers();
}

#[test]
#[ignore = "cargo xtask test --full"]
fn kernel_server_keeps_writes_and_locks_through_moves_and_a_power_failure() {
    let cluster = own_kernels!(4 of 5);
    FileServer::start(&cluster, "kernel", "/", &["4.2", "4.1", "3"]).check_failovers();
}
