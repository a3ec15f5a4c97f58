//! `web-site`, tested with a real nginx.

// needs-packages: nginx-light

use super::client::{Client, TEST_TIMEOUT, id, with_monitor_at};
use super::ports::ReservedPort;
use crate::types::Registry;
use model::desired::Value;
use resource_api::message::MonitorEnvironment;
use resource_api::{CallVerdict, Checks, Failure, Outcome, ToMonitor, Verb};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

const NO_CHECKS: Checks = Checks {
    looks_alive_ms: 0,
    looks_alive_deadline_ms: 10_000,
    is_alive_ms: 0,
    is_alive_deadline_ms: 10_000,
};

/// A directory for the monitor, a page, and a free port.
struct Fixture {
    dir: tempfile::TempDir,
    root: PathBuf,
    listen: SocketAddr,
    _port: ReservedPort,
    name: String,
    cgroup: Option<PathBuf>,
}

impl Fixture {
    /// Skips the test if nginx is not installed. `name` is the prefix of the resource name.
    fn new(test: &str, name: &str) -> Option<Self> {
        if !Path::new("/usr/sbin/nginx").exists() {
            lab::skip(test, "nginx is not installed");
            return None;
        }
        let dir = tempfile::tempdir().unwrap();
        make_world_readable(dir.path());
        let root = dir.path().join("my site;{}'\"\\#");
        std::fs::create_dir(&root).unwrap();
        std::fs::write(root.join("index.html"), "hello\n").unwrap();
        let port = ReservedPort::new();
        let name = format!("{name}-{}", std::process::id());
        Some(Self { dir, root, listen: port.on_loopback(), _port: port, name, cgroup: None })
    }

    fn with_monitor<F: Future<Output = ()>>(&self, test: impl FnOnce(Client) -> F) {
        let run_dir = self.dir.path().join("run");
        let place = MonitorEnvironment { node: "n1".to_owned(), run_dir, cgroup: self.cgroup.clone() };
        with_monitor_at(place, Registry::for_this_machine(), test);
    }

    async fn open<const N: usize>(&self, daemon: &mut Client, more: [(&str, &str); N]) {
        self.open_at(daemon, self.listen, more).await;
    }

    async fn open_at<const N: usize>(
        &self,
        daemon: &mut Client,
        listen: SocketAddr,
        more: [(&str, &str); N],
    ) {
        let (root, listen) = (self.root.to_str().unwrap().to_owned(), listen.to_string());
        let mut parameters: std::collections::BTreeMap<String, Value> =
            [("root".to_owned(), Value::Text(root)), ("listen".to_owned(), Value::Text(listen))].into();
        for (name, value) in more {
            let value = match name {
                "health_status" => Value::Number(value.parse().unwrap()),
                _ => Value::Text(value.to_owned()),
            };
            parameters.insert(name.to_owned(), value);
        }
        let instance = resource_api::Instance {
            id: id(&self.name),
            kind: "web-site".parse().unwrap(),
            parameters,
            checks: NO_CHECKS,
            reserved: false,
        };
        daemon.send(&ToMonitor::Open { instance }).await;
    }

    /// Creates another document root with its own page.
    fn create_root(&self, page: &str) -> String {
        let root = self.dir.path().join(page);
        std::fs::create_dir(&root).unwrap();
        std::fs::write(root.join("index.html"), page).unwrap();
        root.to_str().unwrap().to_owned()
    }

    /// The PIDs of the nginx workers.
    fn workers(&self) -> Vec<i32> {
        let pid = self.pid();
        let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap();
        children.split_whitespace().map(|pid| pid.parse().unwrap()).collect()
    }

    fn pid(&self) -> i32 {
        let file = self.dir.path().join("run/web-site").join(id(&self.name).file_name());
        std::fs::read_to_string(file).unwrap().split(' ').next().unwrap().parse().unwrap()
    }
}

/// Makes the directory readable for the workers, which run as another user.
fn make_world_readable(dir: &Path) {
    use std::os::unix::fs::PermissionsExt as _;
    std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o755)).unwrap();
}

fn failure(outcome: &Outcome) -> Option<Failure> {
    match outcome.verdict {
        CallVerdict::Failed { failure } => Some(failure),
        _ => None,
    }
}

impl Drop for Fixture {
    /// Kills any server left by a failed test. A server that was stopped has no PID file.
    fn drop(&mut self) {
        let file = self.dir.path().join("run/web-site").join(id(&self.name).file_name());
        let text = std::fs::read_to_string(file).unwrap_or_default();
        let mut words = text.split(' ').map(str::parse::<u64>);
        let (Some(Ok(pid)), Some(Ok(started))) = (words.next(), words.next()) else { return };
        let master = i32::try_from(pid).ok().and_then(::process::ProcessIdentity::from_pid);
        if let Some(master) = master.filter(|master| master.start_ticks == started) {
            let group = rustix::process::Pid::from_raw(master.pid).unwrap();
            let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
        }
    }
}

fn kill(pid: i32) {
    rustix::process::kill_process(
        rustix::process::Pid::from_raw(pid).unwrap(),
        rustix::process::Signal::KILL,
    )
    .unwrap();
}

#[test]
#[ignore = "cargo xtask test"]
fn site_completes_lifecycle_and_exit_is_detected() {
    let test = "site_completes_lifecycle_and_exit_is_detected";
    let Some(fixture) = Fixture::new(test, "served") else { return };
    let name = fixture.name.as_str();
    fixture.with_monitor(async |mut daemon| {
        fixture.open(&mut daemon, [("server_name", "shop.example.org")]).await;
        assert_eq!(daemon.call(name, Verb::Validate).await, Outcome::done());
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        assert_eq!(daemon.call(name, Verb::LooksAlive).await, Outcome::running());
        assert_eq!(daemon.call(name, Verb::IsAlive).await, Outcome::running());
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
    });
    let pid = fixture.pid();
    fixture.with_monitor(async |mut daemon| {
        fixture.open(&mut daemon, [("server_name", "shop.example.org")]).await;
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::running());
        assert_eq!(fixture.pid(), pid);
        daemon.send(&ToMonitor::Watch { id: id(name), on: true }).await;
        kill(pid);
        assert!(!daemon.wait_for_change(name).await.is_success());
        // The workers may still hold the port; `online` kills them first.
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
        TcpListener::bind(fixture.listen).expect("the port is free again");
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn site_with_error_status_fails_start_and_is_cleaned_up() {
    let test = "site_with_error_status_fails_start_and_is_cleaned_up";
    let Some(fixture) = Fixture::new(test, "error") else { return };
    let name = fixture.name.as_str();
    fixture.with_monitor(async |mut daemon| {
        fixture.open(&mut daemon, [("health_path", "/no/such?page")]).await;
        let call = daemon.start_call(name, Verb::Online, std::time::Duration::from_secs(2)).await;
        let outcome = daemon.wait_for_outcome(call).await;
        assert!(outcome.text.contains("/no/such?page returned status 404"), "{outcome}");
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
        fixture.open(&mut daemon, []).await;
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        std::fs::remove_file(fixture.root.join("index.html")).unwrap();
        let outcome = daemon.call(name, Verb::IsAlive).await;
        assert!(outcome.text.contains("returned status 403"), "{outcome}");
        assert_eq!(daemon.call(name, Verb::LooksAlive).await, Outcome::running());
        assert_eq!(daemon.call(name, Verb::Terminate).await, Outcome::done());
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn invalid_site_is_rejected_with_remedy() {
    let test = "invalid_site_is_rejected_with_remedy";
    let Some(fixture) = Fixture::new(test, "cannot") else { return };
    let name = fixture.name.as_str();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = (taken.local_addr().unwrap().to_string(), taken);
    let holder = format!(
        "(process {}) is already listening on {}; find it with `ss -ltnp",
        std::process::id(),
        taken.0
    );
    let cases = [
        (("root", "/no/such/folder"), Failure::Arguments, "is not a directory on this node"),
        (("root", "/srv/$host"), Failure::NotConfigured, "nginx does not allow `$`"),
        (("root", "/srv/a\nb"), Failure::NotConfigured, "nginx does not allow `\\n`"),
        (("listen", taken.0.as_str()), Failure::Generic, holder.as_str()),
        (("listen", "192.0.2.1:80"), Failure::Generic, "`ip-address` resource"),
        (("listen", "80"), Failure::NotConfigured, "must be an address and port"),
        (("health_path", "/a\r\nX: y"), Failure::NotConfigured, "`health_path`"),
        (("server_name", "a b;"), Failure::NotConfigured, "`server_name` must be a host name"),
    ];
    fixture.with_monitor(async |mut daemon| {
        for (wrong, expected, reason) in cases {
            fixture.open(&mut daemon, [wrong]).await;
            let outcome = daemon.call(name, Verb::Online).await;
            assert_eq!(failure(&outcome), Some(expected), "{wrong:?}: {outcome}");
            assert!(outcome.text.contains(reason), "{outcome}");
        }
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn cancelled_start_is_cleaned_up() {
    let test = "cancelled_start_is_cleaned_up";
    let Some(fixture) = Fixture::new(test, "late") else { return };
    let name = fixture.name.as_str();
    fixture.with_monitor(async |mut daemon| {
        for superseded in [false, true] {
            fixture.open(&mut daemon, [("health_path", "/no")]).await;
            let call = daemon.start_call(name, Verb::Online, std::time::Duration::from_secs(60)).await;
            wait_until(async || tokio::net::TcpStream::connect(fixture.listen).await.is_ok()).await;
            match superseded {
                true => assert_eq!(daemon.call(name, Verb::Terminate).await, Outcome::done()),
                false => daemon.send(&ToMonitor::Cancel { call }).await,
            }
            assert_eq!(failure(&daemon.wait_for_outcome(call).await), Some(Failure::Cancelled));
            if !superseded {
                // A cancellation only sends SIGKILL, and a process closes its port before it has exited.
                wait_until(async || daemon.call(name, Verb::Probe).await.verdict == CallVerdict::NotRunning)
                    .await;
            }
            wait_until(async || tokio::net::TcpStream::connect(fixture.listen).await.is_err()).await;
            let outcome = daemon.call(name, Verb::Probe).await;
            assert_eq!(outcome.verdict, CallVerdict::NotRunning, "{outcome}");
        }
    });
}

async fn wait_until(mut condition: impl AsyncFnMut() -> bool) {
    let waited = async {
        while !condition().await {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, waited).await.expect("the condition becomes true");
}

/// Fetches the page served at this address.
async fn fetch_page(at: SocketAddr) -> String {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let mut stream = tokio::net::TcpStream::connect(at).await.unwrap();
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response.split_once("\r\n\r\n").unwrap().1.to_owned()
}

#[test]
#[ignore = "cargo xtask test"]
fn reload_applies_new_parameters_without_restart() {
    let test = "reload_applies_new_parameters_without_restart";
    let Some(fixture) = Fixture::new(test, "reload") else { return };
    let name = fixture.name.as_str();
    let new = fixture.create_root("new");
    let other_port = ReservedPort::new();
    let free = other_port.on_loopback();
    fixture.with_monitor(async |mut daemon| {
        fixture.open(&mut daemon, []).await;
        assert!(daemon.call(name, Verb::Reload).await.text.contains("is not running"));
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        let (master, workers) = (fixture.pid(), fixture.workers());
        fixture.open(&mut daemon, [("root", &new), ("health_text", "new")]).await;
        assert_eq!(daemon.call(name, Verb::Reload).await, Outcome::done());
        assert_eq!((fixture.pid(), fetch_page(fixture.listen).await.as_str()), (master, "new"));
        wait_until(async || fixture.workers().iter().all(|pid| !workers.contains(pid))).await;
        // Move to another port; the old one is released.
        fixture.open_at(&mut daemon, free, [("root", &new)]).await;
        assert_eq!(daemon.call(name, Verb::Reload).await, Outcome::done());
        assert_eq!((fixture.pid(), fetch_page(free).await.as_str()), (master, "new"));
        wait_until(async || tokio::net::TcpStream::connect(fixture.listen).await.is_err()).await;
        assert_eq!(daemon.call(name, Verb::IsAlive).await, Outcome::running());
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn failed_reload_keeps_site_and_reports_reason() {
    let test = "failed_reload_keeps_site_and_reports_reason";
    let Some(fixture) = Fixture::new(test, "refused") else { return };
    let name = fixture.name.as_str();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = (taken.local_addr().unwrap(), taken);
    // The same port on the wildcard address passes the configuration test, but cannot be bound while the site runs.
    let wildcard: SocketAddr = format!("0.0.0.0:{}", fixture.listen.port()).parse().unwrap();
    let new = fixture.create_root("new");
    fixture.with_monitor(async |mut daemon| {
        fixture.open(&mut daemon, []).await;
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        let check = async |daemon: &mut Client, reason: &str| {
            let outcome = daemon.call(name, Verb::Reload).await;
            assert!(failure(&outcome).is_some() && outcome.text.contains(reason), "{reason}: {outcome}");
            assert_eq!(fetch_page(fixture.listen).await, "hello\n", "{reason}");
            let config = fixture.dir.path().join("run/nginx").join(id(name).file_name()).join("nginx.conf");
            let config = std::fs::read_to_string(config).unwrap();
            assert!(config.contains("my site") && config.contains(&fixture.listen.to_string()), "{reason}");
        };
        fixture.open(&mut daemon, [("root", "/no/such/folder")]).await;
        check(&mut daemon, "is not a directory on this node").await;
        fixture.open_at(&mut daemon, taken.0, []).await;
        check(&mut daemon, "is already listening on").await;
        fixture.open_at(&mut daemon, wildcard, []).await;
        check(&mut daemon, "nginx rejected the new configuration").await;
        fixture.open(&mut daemon, [("root", &new), ("health_text", "old")]).await;
        check(&mut daemon, "does not contain \"old\"; the previous configuration remains in use").await;
        fixture.open(&mut daemon, []).await;
        assert_eq!(daemon.call(name, Verb::IsAlive).await, Outcome::running());
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn health_check_requires_expected_status_and_text() {
    let test = "health_check_requires_expected_status_and_text";
    let Some(fixture) = Fixture::new(test, "expected") else { return };
    let name = fixture.name.as_str();
    fixture.with_monitor(async |mut daemon| {
        fixture.open(&mut daemon, [("health_status", "200"), ("health_text", "ell")]).await;
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        assert_eq!(daemon.call(name, Verb::IsAlive).await, Outcome::running());
        std::fs::write(fixture.root.join("index.html"), "sorry\n").unwrap();
        let outcome = daemon.call(name, Verb::IsAlive).await;
        assert!(outcome.text.contains("200, but the body does not contain \"ell\""), "{outcome}");
        fixture.open(&mut daemon, [("health_status", "404"), ("health_path", "/none")]).await;
        assert_eq!(daemon.call(name, Verb::IsAlive).await, Outcome::running());
        fixture.open(&mut daemon, [("health_status", "204")]).await;
        let outcome = daemon.call(name, Verb::IsAlive).await;
        assert!(outcome.text.contains("returned status 200, expected 204"), "{outcome}");
        for wrong in ["99", "600", "-1"] {
            fixture.open(&mut daemon, [("health_status", wrong)]).await;
            let outcome = daemon.call(name, Verb::Validate).await;
            assert_eq!(failure(&outcome), Some(Failure::NotConfigured), "{outcome}");
        }
        fixture.open(&mut daemon, []).await;
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn site_listens_on_ipv6_and_wildcard_addresses() {
    let test = "site_listens_on_ipv6_and_wildcard_addresses";
    let Some(fixture) = Fixture::new(test, "addresses") else { return };
    let name = fixture.name.as_str();
    let mut cases = vec![("0.0.0.0", "127.0.0.1")];
    match TcpListener::bind("[::1]:0") {
        Ok(_) => cases.extend([("::1", "::1"), ("::", "::1")]),
        Err(_) => lab::machine_lacks(test, "IPv6 loopback address"),
    }
    for (at, from) in cases {
        let port = ReservedPort::new();
        let listen = SocketAddr::new(at.parse().unwrap(), port.number);
        fixture.with_monitor(async |mut daemon| {
            fixture.open_at(&mut daemon, listen, [("server_name", "shop")]).await;
            assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
            assert_eq!(daemon.call(name, Verb::LooksAlive).await, Outcome::running());
            let reached = SocketAddr::new(from.parse().unwrap(), listen.port());
            tokio::net::TcpStream::connect(reached).await.unwrap();
            assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
        });
    }
}

#[test]
#[ignore = "cargo xtask test"]
fn killed_worker_is_not_a_failure() {
    let test = "killed_worker_is_not_a_failure";
    let Some(fixture) = Fixture::new(test, "worker") else { return };
    let name = fixture.name.as_str();
    fixture.with_monitor(async |mut daemon| {
        fixture.open(&mut daemon, []).await;
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        let (master, workers) = (fixture.pid(), fixture.workers());
        kill(workers[0]);
        wait_until(async || fixture.workers().first().is_some_and(|pid| *pid != workers[0])).await;
        assert_eq!(daemon.call(name, Verb::IsAlive).await, Outcome::running());
        assert_eq!(fixture.pid(), master);
        assert_eq!(daemon.call(name, Verb::Terminate).await, Outcome::done());
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn nginx_processes_run_in_cgroup_and_are_killed_with_it() {
    let test = "nginx_processes_run_in_cgroup_and_are_killed_with_it";
    let Some(mut fixture) = Fixture::new(test, "held") else { return };
    let Some(base) = ::process::Cgroup::writable_base() else {
        return lab::skip(test, "no writable cgroup v2 hierarchy");
    };
    let name = fixture.name.clone();
    let cgroup = base.join(id(&name).file_name());
    fixture.cgroup = Some(base);
    fixture.with_monitor(async |mut daemon| {
        fixture.open(&mut daemon, []).await;
        assert_eq!(daemon.call(&name, Verb::Online).await, Outcome::done());
        let mut all = fixture.workers();
        all.push(fixture.pid());
        let inside = std::fs::read_to_string(cgroup.join("cgroup.procs")).unwrap();
        let inside: Vec<i32> = inside.lines().map(|pid| pid.parse().unwrap()).collect();
        assert!(all.len() > 1 && all.iter().all(|pid| inside.contains(pid)), "{all:?} in {inside:?}");
        assert_eq!(daemon.call(&name, Verb::Terminate).await, Outcome::done());
        assert!(all.iter().all(|pid| ::process::ProcessIdentity::from_pid(*pid).is_none()));
        assert!(!cgroup.exists());
    });
}

#[test]
#[ignore = "cargo xtask test"]
fn inaccessible_root_is_reported_with_worker_user() {
    let test = "inaccessible_root_is_reported_with_worker_user";
    let Some(fixture) = Fixture::new(test, "locked") else { return };
    if !rustix::process::geteuid().is_root() || !Path::new("/usr/bin/setpriv").exists() {
        return lab::skip(test, "switching users requires root and setpriv");
    }
    let name = fixture.name.as_str();
    let locked = fixture.dir.path().join("locked");
    let root = locked.join("pages");
    std::fs::create_dir_all(&root).unwrap();
    std::fs::write(root.join("index.html"), "").unwrap();
    let mode = |mode| {
        use std::os::unix::fs::PermissionsExt as _;
        std::fs::set_permissions(&locked, std::fs::Permissions::from_mode(mode)).unwrap();
    };
    fixture.with_monitor(async |mut daemon| {
        fixture.open(&mut daemon, [("root", root.to_str().unwrap())]).await;
        mode(0o700);
        for verb in [Verb::Validate, Verb::Online] {
            let outcome = daemon.call(name, verb).await;
            assert_eq!(failure(&outcome), Some(Failure::Arguments), "{outcome}");
            let reason =
                format!("who cannot enter {0}; allow all users with `chmod o+x {0}`", locked.display());
            assert!(outcome.text.contains("`www-data`") && outcome.text.contains(&reason), "{outcome}");
        }
        mode(0o711);
        assert_eq!(daemon.call(name, Verb::Online).await, Outcome::done());
        assert_eq!(daemon.call(name, Verb::Terminate).await, Outcome::done());
    });
}
