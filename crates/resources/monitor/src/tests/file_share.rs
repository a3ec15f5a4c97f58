//! `file-share`, tested with real servers and real clients.

// needs-packages-full: nfs-ganesha, nfs-ganesha-vfs, libnfs-utils, samba, smbclient

use super::client::{Client, id, with_monitor_at};
use super::ports::ReservedPort;
use crate::types::Registry;
use model::desired::Value;
use resource_api::message::MonitorEnvironment;
use resource_api::{CallVerdict, Checks, Failure, Outcome, ToMonitor, Verb};
use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const NFS: [&str; 3] = ["/usr/bin/ganesha.nfsd", "/usr/bin/nfs-ls", "/usr/bin/nfs-cp"];
const SMB: [&str; 3] = ["/usr/sbin/smbd", "/usr/bin/smbpasswd", "/usr/bin/smbclient"];

/// A directory to share, with one file in it, and a port.
struct Fixture {
    dir: tempfile::TempDir,
    path: PathBuf,
    listen: SocketAddr,
    _port: ReservedPort,
    protocol: &'static str,
    name: String,
}

impl Fixture {
    /// Skips the test without root or if a program is missing. `name` is the prefix of the resource name.
    fn new(test: &str, name: &str, protocol: &'static str) -> Option<Self> {
        let programs = if protocol == "nfs" { NFS } else { SMB };
        if let Some(missing) = programs.into_iter().find(|path| !Path::new(path).exists()) {
            lab::skip(test, &format!("{missing} is not installed"));
            return None;
        }
        if !rustix::process::geteuid().is_root() {
            lab::skip(test, "file servers require root");
            return None;
        }
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("my projects");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("greeting"), "hello\n").unwrap();
        for (path, mode) in [(dir.path(), 0o755), (&path, 0o777)] {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        }
        let port = ReservedPort::new();
        let name = format!("{name}-{}", std::process::id());
        Some(Self { dir, path, listen: port.on_loopback(), _port: port, protocol, name })
    }

    /// Runs a test against a monitor of the named node.
    fn with_monitor<F: Future<Output = ()>>(&self, node: &str, test: impl FnOnce(Client) -> F) {
        let place =
            MonitorEnvironment { node: node.to_owned(), run_dir: self.dir.path().join(node), cgroup: None };
        with_monitor_at(place, Registry::for_this_machine(), test);
    }

    async fn open(&self, daemon: &mut Client, changed: &[(&str, Value)]) {
        let mut parameters = BTreeMap::from([
            ("path".to_owned(), text(self.path.to_str().unwrap())),
            ("protocol".to_owned(), text(self.protocol)),
            ("listen".to_owned(), text(&self.listen.to_string())),
            (
                "clients".to_owned(),
                Value::List(["127.0.0.0/8", "fd00::1", "fd00::/64", "::/0"].map(str::to_owned).into()),
            ),
            ("share".to_owned(), text("projects")),
        ]);
        for (name, value) in changed {
            parameters.insert((*name).to_owned(), value.clone());
        }
        let checks = Checks { looks_alive_ms: 0, is_alive_ms: 0, ..Checks::default() };
        let (id, kind) = (id(&self.name), "file-share".parse().unwrap());
        let instance = resource_api::Instance { id, kind, parameters, checks, reserved: false };
        daemon.send(&ToMonitor::Open { instance }).await;
    }

    fn state_dir(&self) -> PathBuf {
        self.dir.path().join(".steadfast-shares").join(format!("{}-projects", self.protocol))
    }

    fn pid(&self, node: &str) -> i32 {
        let file = self.dir.path().join(node).join("file-share").join(id(&self.name).file_name());
        fs::read_to_string(file).unwrap().split(' ').next().unwrap().parse().unwrap()
    }

    /// Runs an NFS client program on this file and returns its output; `None` if it fails.
    fn run_nfs_client(&self, program: &str, before: &[&str], file: &str) -> Option<String> {
        let port = self.listen.port();
        let file = if file.is_empty() { String::new() } else { format!("/{file}") };
        let url = format!("nfs://127.0.0.1/projects{file}?version=4&nfsport={port}");
        let output = Command::new(program).args(before).arg(url).stdin(Stdio::null()).output().unwrap();
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    }

    /// Runs commands in `smbclient` and returns its output.
    fn run_smbclient(&self, user: &str, commands: &str) -> String {
        let port = self.listen.port().to_string();
        let mut client = Command::new("/usr/bin/smbclient");
        client.args(["-s", "/dev/null", "-p", &port, "-U", user, "//127.0.0.1/projects", "-c", commands]);
        let output = client.current_dir(self.dir.path()).stdin(Stdio::null()).output().unwrap();
        String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap()
    }

    fn set_password(&self) {
        let config = self.state_dir().join("smb.conf");
        let give = "printf 'secret\\nsecret\\n' | smbpasswd -c \"$0\" -s -a nobody";
        let done = Command::new("/bin/sh").arg("-c").arg(give).arg(config).output().unwrap();
        assert!(done.status.success(), "{done:?}");
    }
}

impl Drop for Fixture {
    /// Kills any server left by a failed test. A server that was stopped has no PID file.
    fn drop(&mut self) {
        for node in ["n1", "n2"] {
            let file = self.dir.path().join(node).join("file-share").join(id(&self.name).file_name());
            let output = fs::read_to_string(file).unwrap_or_default();
            let mut fields = output.split(' ').map(str::parse::<u64>);
            let (Some(Ok(pid)), Some(Ok(started))) = (fields.next(), fields.next()) else { continue };
            let server = i32::try_from(pid).ok().and_then(::process::ProcessIdentity::from_pid);
            if let Some(server) = server.filter(|server| server.start_ticks == started) {
                let group = rustix::process::Pid::from_raw(server.pid).unwrap();
                let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
            }
        }
    }
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn kill(pid: i32) {
    rustix::process::kill_process(
        rustix::process::Pid::from_raw(pid).unwrap(),
        rustix::process::Signal::KILL,
    )
    .unwrap();
}

fn check_lifecycle(fixture: &Fixture) {
    let name = fixture.name.as_str();
    fixture.with_monitor("n1", async |mut daemon| {
        fixture.open(&mut daemon, &[]).await;
        assert_eq!(daemon.call(name, Verb::Validate).await, Outcome::done());
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
        assert!(!fixture.state_dir().exists(), "a probe has no side effects");
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
        for _ in 0..2 {
            assert_eq!(daemon.call(name, Verb::Online).await.verdict, Outcome::done().verdict);
        }
        assert_eq!(daemon.call(name, Verb::LooksAlive).await, Outcome::running());
        assert_eq!(daemon.call(name, Verb::IsAlive).await, Outcome::running());
    });
    let pid = fixture.pid("n1");
    fixture.with_monitor("n1", async |mut daemon| {
        fixture.open(&mut daemon, &[]).await;
        assert_eq!(daemon.call(name, Verb::Probe).await.verdict, Outcome::running().verdict);
        assert_eq!(fixture.pid("n1"), pid);
        daemon.send(&ToMonitor::Watch { id: id(name), on: true }).await;
        kill(pid);
        assert!(!daemon.wait_for_change(name).await.is_success());
        assert_eq!(daemon.call(name, Verb::Online).await.verdict, Outcome::done().verdict);
    });
    let mode = fs::metadata(fixture.state_dir()).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode, 0o700, "{mode:o}");
}

/// Takes the share offline on one node and brings it online on another, using the same disk.
fn check_move(fixture: &Fixture) {
    let name = fixture.name.as_str();
    fixture.with_monitor("n1", async |mut daemon| {
        fixture.open(&mut daemon, &[]).await;
        assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
        TcpListener::bind(fixture.listen).expect("the port is free again");
    });
    fixture.with_monitor("n2", async |mut daemon| {
        fixture.open(&mut daemon, &[]).await;
        assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
        assert_eq!(daemon.call(name, Verb::Online).await.verdict, Outcome::done().verdict);
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn nfs_share_completes_lifecycle() {
    let Some(fixture) = Fixture::new("nfs_share_completes_lifecycle", "nfs", "nfs") else { return };
    check_lifecycle(&fixture);
    assert!(fixture.run_nfs_client("/usr/bin/nfs-ls", &[], "").is_some_and(|list| list.contains("greeting")));
    assert_eq!(fixture.run_nfs_client("/usr/bin/nfs-cat", &[], "greeting").as_deref(), Some("hello\n"));
    let local = fixture.path.join("greeting");
    fixture
        .run_nfs_client("/usr/bin/nfs-cp", &[local.to_str().unwrap()], "copy")
        .expect("the write succeeds");
    let written = fs::metadata(fixture.path.join("copy")).unwrap();
    assert_eq!((written.len(), std::os::unix::fs::MetadataExt::uid(&written)), (6, 65_534), "root is nobody");
    check_move(&fixture);
    assert!(fixture.state_dir().join("v4recov").is_dir(), "client recovery state is stored with the data");
    // During the grace period clients may reclaim their state, and nobody else can open a file. These clients do not
    // retry, so they can only list the directory.
    assert!(fixture.run_nfs_client("/usr/bin/nfs-ls", &[], "").is_some_and(|list| list.contains("copy")));
    assert!(fixture.run_nfs_client("/usr/bin/nfs-cat", &[], "copy").is_none(), "the grace period is on");
    fixture.with_monitor("n2", async |mut daemon| {
        let name = fixture.name.as_str();
        for (changed, value) in [("read_only", Value::Flag(true)), ("clients", list(&["192.0.2.0/24"]))] {
            fixture.open(&mut daemon, &[]).await;
            assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
            let state = fixture.dir.path().join(changed);
            fixture
                .open(&mut daemon, &[(changed, value), ("state_directory", text(state.to_str().unwrap()))])
                .await;
            assert_eq!(daemon.call(name, Verb::Online).await.verdict, Outcome::done().verdict);
            let read = fixture.run_nfs_client("/usr/bin/nfs-cat", &[], "greeting");
            assert_eq!(read.is_some(), changed == "read_only");
            assert!(
                fixture.run_nfs_client("/usr/bin/nfs-cp", &[local.to_str().unwrap()], "denied").is_none(),
                "{changed}"
            );
        }
        assert_eq!(daemon.call(name, Verb::Terminate).await, Outcome::done());
    });
    assert!(!fixture.path.join("denied").exists());
}

fn list(texts: &[&str]) -> Value {
    Value::List(texts.iter().map(|text| (*text).to_owned()).collect())
}

#[test]
#[ignore = "cargo xtask test --full"]
fn smb_share_completes_lifecycle_and_requires_password() {
    let Some(fixture) = Fixture::new("smb_share_completes_lifecycle_and_requires_password", "smb", "smb")
    else {
        return;
    };
    check_lifecycle(&fixture);
    for credentials in ["nobody%secret", "%", "root%"] {
        let output = fixture.run_smbclient(credentials, "ls");
        assert!(output.contains("NT_STATUS_"), "{credentials}: {output}");
    }
    fixture.set_password();
    let output = fixture.run_smbclient("nobody%secret", "put \"my projects/greeting\" copy; ls");
    assert!(output.contains("greeting") && output.contains("copy"), "{output}");
    assert_eq!(fs::read_to_string(fixture.path.join("copy")).unwrap(), "hello\n");
    check_move(&fixture);
    // The password moved with the share.
    assert!(fixture.run_smbclient("nobody%secret", "ls").contains("greeting"));
    assert!(fixture.run_smbclient("nobody%wrong", "ls").contains("NT_STATUS_LOGON_FAILURE"));
    fixture.with_monitor("n2", async |mut daemon| {
        let name = fixture.name.as_str();
        for (changed, value) in [("read_only", Value::Flag(true)), ("clients", list(&["192.0.2.0/24"]))] {
            fixture.open(&mut daemon, &[]).await;
            assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
            fixture.open(&mut daemon, &[(changed, value)]).await;
            assert_eq!(daemon.call(name, Verb::Online).await.verdict, Outcome::done().verdict);
            assert_eq!(daemon.call(name, Verb::IsAlive).await, Outcome::running());
            let output = fixture.run_smbclient("nobody%secret", "del copy");
            assert_eq!(output.contains("NT_STATUS_"), changed == "read_only", "{output}");
        }
        assert_eq!(daemon.call(name, Verb::Terminate).await, Outcome::done());
    });
}

#[test]
#[ignore = "cargo xtask test --full"]
fn invalid_share_is_rejected_with_remedy() {
    for protocol in ["nfs", "smb"] {
        let Some(fixture) = Fixture::new("invalid_share_is_rejected_with_remedy", "refused", protocol) else {
            continue;
        };
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let inside = fixture.path.join("state");
        let cases = [
            (("path", text("/no/such/folder")), Failure::Arguments, "is not a directory on this node"),
            (("path", text("/sys")), Failure::Arguments, "set `state_directory`"),
            (("path", text("/")), Failure::NotConfigured, "`path`"),
            (("path", text("/srv/%u")), Failure::NotConfigured, "`%`"),
            (("path", text("/srv/a\nb")), Failure::NotConfigured, "`\\n`"),
            (
                ("state_directory", text(inside.to_str().unwrap())),
                Failure::Arguments,
                "clients could modify it",
            ),
            (("share", text("homes")), Failure::NotConfigured, "`share`"),
            (("share", text("a b]")), Failure::NotConfigured, "`share`"),
            (("clients", list(&[])), Failure::NotConfigured, "all clients"),
            (("clients", list(&["shop.example.org"])), Failure::NotConfigured, "`shop.example.org`"),
            (("clients", list(&["10.0.0.0/33"])), Failure::NotConfigured, "`10.0.0.0/33`"),
            (("clients", list(&["x/24"])), Failure::NotConfigured, "`x/24`"),
            (("protocol", text("ftp")), Failure::NotConfigured, "`protocol`"),
            (("listen", text("2049")), Failure::NotConfigured, "`listen`"),
            (("listen", text(&taken.local_addr().unwrap().to_string())), Failure::Generic, "`ss -ltnp"),
            (("listen", text("192.0.2.1:2049")), Failure::Generic, "`ip-address` resource"),
            // The state directory already exists and is accessible to other users.
            (("share", text("projects")), Failure::Generic, ".steadfast-shares"),
        ];
        let name = fixture.name.as_str();
        fixture.with_monitor("n1", async |mut daemon| {
            for (wrong, failure, expected_text) in cases {
                if wrong.0 == "share" && wrong.1 == text("projects") {
                    let open = fs::Permissions::from_mode(0o755);
                    fs::create_dir_all(fixture.state_dir()).unwrap();
                    fs::set_permissions(fixture.state_dir(), open).unwrap();
                }
                fixture.open(&mut daemon, std::slice::from_ref(&wrong)).await;
                let outcome = daemon.call(name, Verb::Online).await;
                assert_eq!(outcome.verdict, CallVerdict::Failed { failure }, "{wrong:?}: {outcome}");
                assert!(outcome.text.contains(expected_text), "{outcome}");
                if failure != Failure::NotConfigured {
                    assert_eq!(daemon.call(name, Verb::Probe).await, Outcome::not_running());
                }
            }
        });
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn custom_state_directory_is_used() {
    for protocol in ["nfs", "smb"] {
        let Some(fixture) = Fixture::new("custom_state_directory_is_used", "state", protocol) else {
            continue;
        };
        let state = fixture.dir.path().join("state of it");
        let at = [("state_directory", text(state.to_str().unwrap()))];
        let name = fixture.name.as_str();
        fixture.with_monitor("n1", async |mut daemon| {
            fixture.open(&mut daemon, &at).await;
            assert_eq!(daemon.call(name, Verb::Online).await.verdict, Outcome::done().verdict);
            assert!(fs::read_dir(&state).unwrap().count() > 1 && !fixture.state_dir().exists());
            assert_eq!(daemon.call(name, Verb::Offline).await, Outcome::done());
            let deep = fixture.dir.path().join("x".repeat(90));
            fixture.open(&mut daemon, &[("state_directory", text(deep.to_str().unwrap()))]).await;
            let outcome = daemon.call(name, Verb::Validate).await;
            assert_eq!(outcome.is_success(), protocol == "nfs", "sockets need short paths: {outcome}");
        });
    }
}
