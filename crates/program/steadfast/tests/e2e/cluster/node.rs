//! One node of a test cluster: its configuration, its daemon, and the CLI on its host.

use super::{CommandOutput, WAIT_TIMEOUT, eventually, wait_for};
use api::Status;
use lab::{Daemon, Host, HostCommand, Network};
use model::stored::{EventRecord, Identity, Versioned};
use std::io::Write as _;
use std::path::Path;
use std::process::{Child, Stdio};

/// The paths of a node's files. They differ from the defaults, because lab hosts see the disk of the test machine,
/// which may have a real installation.
pub(super) const CONFIG: &str = "/steadfast/steadfast.toml";
const DATA: &str = "/steadfast/data";

/// The binary under test.
pub(super) const PROGRAM: &str = env!("CARGO_BIN_EXE_steadfast");

/// The name under which the lab knows the daemon.
const DAEMON: &str = "steadfast";

/// The port of every node.
pub(crate) const PORT: u16 = 7400;

/// A node on its host.
#[derive(Clone, Copy)]
pub(crate) struct Node<'c> {
    host: &'c Host,
}

impl<'c> Node<'c> {
    pub(super) fn new(host: &'c Host) -> Self {
        Self { host }
    }

    /// The node name, such as `n1`.
    pub(crate) fn name(self) -> &'c str {
        self.host.name()
    }

    pub(crate) fn host(self) -> &'c Host {
        self.host
    }

    /// The node's listen address on the first network.
    pub(crate) fn address(self) -> String {
        format!("{}:{PORT}", self.host.ipv4(Network::First))
    }

    /// Returns the default node configuration for this host.
    pub(crate) fn default_config(self) -> String {
        let [first, second] = Network::ALL.map(|network| self.host.ipv4(network));
        let name = self.name();
        format!(
            "node = \"{name}\"\ndata_dir = \"{DATA}\"\nsocket = \"/run/steadfast/steadfast.sock\"\n\
             listen = \"{first}:{PORT}\"\nnetworks = [\"{first}\", \"{second}\"]\n"
        )
    }

    /// Replaces the node configuration. The daemon reads it at its next start.
    pub(crate) fn configure(self, text: &str) {
        self.write_file(CONFIG, text);
    }

    /// Writes a file on the host's disk.
    pub(crate) fn write_file(self, path: &str, content: impl AsRef<[u8]> + Sync) {
        self.host.write_file(path, content.as_ref()).unwrap();
    }

    /// Reads a file on the host's disk.
    pub(crate) fn read_file(self, path: &str) -> Vec<u8> {
        self.host.read_file(path).unwrap()
    }

    /// Returns the path of a file in the data directory.
    pub(crate) fn data_path(self, file: &str) -> String {
        format!("{DATA}/{file}")
    }

    /// Reads the node's identity, including its certificate and key.
    pub(crate) fn identity(self) -> Identity {
        Versioned::decode(&self.read_file(&self.data_path("identity.json"))).unwrap()
    }

    /// Runs `work` in the host's namespaces.
    pub(crate) fn within<T: Send>(self, work: impl FnOnce() -> T + Send) -> T {
        self.host.within(work).unwrap()
    }

    /// Starts the daemon and waits until it responds.
    pub(crate) fn start(self) -> Daemon {
        self.start_program(Path::new(PROGRAM))
    }

    /// Starts the daemon from `program`, such as an older release, and waits until it responds.
    pub(crate) fn start_program(self, program: &Path) -> Daemon {
        self.start_and_wait(self.host.command(program).args(["--config", CONFIG, "run"]))
    }

    /// Starts the daemon with these log levels (`STEADFAST_LOG`), and waits until it responds.
    pub(crate) fn start_with_log(self, levels: &str) -> Daemon {
        self.start_with_variable("STEADFAST_LOG", levels)
    }

    /// Starts the daemon with an environment variable, and waits until it responds.
    pub(crate) fn start_with_variable(self, name: &str, value: &str) -> Daemon {
        self.start_and_wait(self.host.command(PROGRAM).env(name, value).args(["--config", CONFIG, "run"]))
    }

    /// Starts the daemon without waiting for it to respond.
    pub(crate) fn start_no_wait(self) -> Daemon {
        self.host.command(PROGRAM).args(["--config", CONFIG, "run"]).start_daemon(DAEMON).unwrap()
    }

    /// Starts the daemon without some capabilities, such as `-bpf,-net_admin`, and waits until it responds.
    pub(crate) fn start_without(self, capabilities: &str) -> Daemon {
        let arguments = ["--bounding-set", capabilities, "--", PROGRAM, "--config", CONFIG, "run"];
        self.start_and_wait(self.host.command("setpriv").args(arguments))
    }

    /// Starts a witness as an unprivileged user, and waits until it responds.
    pub(crate) fn start_witness(self) -> Daemon {
        self.start_witness_program(Path::new(PROGRAM))
    }

    /// Starts a witness from `program`, such as an older release, and waits until it responds.
    pub(crate) fn start_witness_program(self, program: &Path) -> Daemon {
        let prepared = self
            .host
            .command("sh")
            .args([
                "-ec",
                "mkdir -p /steadfast /run/steadfast && \
            chown -R 65534 /steadfast /run/steadfast",
            ])
            .status();
        assert!(prepared.unwrap().success());
        let user =
            ["--reuid=65534", "--regid=65534", "--clear-groups", "--no-new-privs", "--bounding-set=-all"];
        let arguments = [program.to_str().unwrap(), "--config", CONFIG, "witness", "run"];
        let witness = self.host.command("setpriv").args(user).args(arguments);
        self.start_and_wait(witness)
    }

    /// Starts `command` as the host's daemon, and waits until it responds.
    fn start_and_wait(self, command: HostCommand<'_>) -> Daemon {
        let daemon = command.start_daemon(DAEMON).unwrap();
        eventually(&format!("{} to respond", self.name()), || {
            assert!(daemon.is_running(), "the daemon of {} has exited:\n{}", self.name(), daemon.log());
            self.try_status().is_some()
        });
        daemon
    }

    /// Returns the daemon, which must have been started.
    pub(crate) fn daemon(self) -> Daemon {
        self.host.daemon(DAEMON).expect("the daemon was started")
    }

    /// Kills the daemon with SIGKILL.
    pub(crate) fn kill(self) {
        self.daemon().kill().unwrap();
    }

    /// Shuts the daemon down gracefully, and asserts that it exits with code 0.
    #[track_caller]
    pub(crate) fn stop(self) {
        self.daemon().terminate().unwrap();
        assert_eq!(self.daemon().wait(WAIT_TIMEOUT).unwrap().code(), Some(0), "{}", self.daemon().log());
    }

    /// Runs the CLI on the host. `arguments` is split at whitespace.
    pub(crate) fn run(self, arguments: &str) -> CommandOutput {
        self.run_with(arguments, "")
    }

    /// Runs the CLI with `input` on its standard input.
    pub(crate) fn run_with(self, arguments: &str, input: &str) -> CommandOutput {
        let mut child = self.spawn(arguments);
        let mut stdin = child.stdin.take().expect("standard input is piped");
        // A command that does not read its input may have exited already.
        let _ = stdin.write_all(input.as_bytes());
        drop(stdin);
        let what = format!("{}$ steadfast {arguments}", self.name());
        CommandOutput::new(what, child.wait_with_output().unwrap())
    }

    /// Runs the CLI on a pseudo-terminal, on which `input` is typed. All its output is in `stdout`.
    pub(crate) fn run_on_terminal(self, arguments: &str, input: &str) -> CommandOutput {
        let line = format!("{PROGRAM} {arguments}");
        let command = self.host.command("script").env("STEADFAST_CONFIG", CONFIG).env("SHELL", "/bin/sh");
        let command = command.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdin.take().expect("standard input is piped").write_all(input.as_bytes()).unwrap();
        CommandOutput::new(
            format!("{}$ steadfast {arguments}", self.name()),
            child.wait_with_output().unwrap(),
        )
    }

    /// Starts the CLI on the host, with all three standard streams piped.
    pub(crate) fn spawn(self, arguments: &str) -> Child {
        let command = self.host.command(PROGRAM).env("STEADFAST_CONFIG", CONFIG);
        let command = command.args(arguments.split_whitespace());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }

    /// Runs the CLI, asserts that it succeeds, and returns its standard output.
    #[track_caller]
    pub(crate) fn ok(self, arguments: &str) -> String {
        self.run(arguments).ok()
    }

    /// Joins the cluster of `member`, with a fresh token.
    #[track_caller]
    pub(crate) fn join(self, member: Node<'_>) {
        let token = member.token("");
        self.join_with(member, &token).ok();
    }

    /// Tries to join through `member` with a token.
    pub(crate) fn join_with(self, member: Node<'_>, token: &str) -> CommandOutput {
        self.run_with(&format!("join {} --token -", member.address()), token)
    }

    /// Creates a join token. `options` are passed to `token create`.
    #[track_caller]
    pub(crate) fn token(self, options: &str) -> String {
        self.ok(&format!("token create {options}")).trim().to_owned()
    }

    /// Returns the cluster status according to this node, or `None` if the node does not respond.
    pub(crate) fn try_status(self) -> Option<Status> {
        let body = self.host.is_up().then(|| self.try_get(api::endpoints::STATUS.path))??;
        Some(serde_json::from_str(&body).unwrap())
    }

    /// Returns the cluster status according to this node.
    #[track_caller]
    pub(crate) fn status(self) -> Status {
        // If the node does not respond, the CLI's error explains why.
        self.try_status().unwrap_or_else(|| serde_json::from_str(&self.ok("status --json")).unwrap())
    }

    /// Waits until this node's status satisfies `holds`, and returns that status.
    #[track_caller]
    pub(crate) fn until(self, what: &str, mut holds: impl FnMut(&Status) -> bool) -> Status {
        let what = format!("{} to report: {what}", self.name());
        wait_for(&what, || self.try_status().filter(|status| holds(status)))
    }

    /// Applies a cluster configuration.
    pub(crate) fn apply(self, text: &str) -> CommandOutput {
        self.run_with("apply --file -", text)
    }

    /// Returns the events that `steadfast events` lists with `options`.
    #[track_caller]
    pub(crate) fn events(self, options: &str) -> Vec<EventRecord> {
        serde_json::from_str(&self.ok(&format!("events --json {options}"))).unwrap()
    }

    /// Returns this node's own events with the given ID.
    #[track_caller]
    pub(crate) fn events_with_id(self, id: u32) -> Vec<EventRecord> {
        let body = self.try_get(&format!("{}?node={}&id={id}", api::endpoints::EVENTS.path, self.name()));
        let found = body.map(|body| serde_json::from_str::<api::Events>(&body).unwrap().events);
        found.unwrap_or_else(|| self.events(&format!("--node {} --id {id}", self.name())))
    }

    /// Waits until this node has logged the event, and returns its latest occurrence.
    #[track_caller]
    pub(crate) fn wait_for_event(self, entry: &events::Entry) -> EventRecord {
        let what = format!("{} to log {} ({})", self.name(), entry.name, entry.id);
        wait_for(&what, || self.events_with_id(entry.id).pop())
    }

    /// Returns the output of `steadfast status`, or the reason why it is unavailable, for the report of a failed test.
    pub(super) fn status_report(self) -> String {
        if !self.host.is_up() || self.host.is_frozen() {
            return "the host is down or frozen\n".to_owned();
        }
        let output = self.host.command(PROGRAM);
        match output.env("STEADFAST_CONFIG", CONFIG).arg("status").output() {
            Ok(output) => String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
            Err(error) => error.to_string(),
        }
    }
}
