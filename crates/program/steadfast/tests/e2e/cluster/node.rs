//! One node of a test cluster: [`cluster_driver::Node`] with assertions, waits and the types of the API.

use super::in_process::InProcessHost;
use super::{CommandOutput, NAME, WAIT_TIMEOUT, eventually, wait_for};
use api::{GroupStatus, Status};
use cluster_driver::{CompletedCommand, Installation, NodeConfig, SOCKET};
use lab::{Daemon, Host, HostCommand};
use model::stored::{EventRecord, Identity, Versioned};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::LazyLock;

/// The directory with a node's configuration and data.
const DIR: &str = "/steadfast";

/// The binary under test.
pub(super) const PROGRAM: &str = env!("CARGO_BIN_EXE_steadfast");

static INSTALLATION: LazyLock<Installation> = LazyLock::new(|| Installation::in_dir(PROGRAM, DIR, SOCKET));

/// A node on its host.
#[derive(Clone, Copy)]
pub(crate) struct Node<'c>(Place<'c>);

#[derive(Clone, Copy)]
enum Place<'c> {
    Lab(&'c Host),
    InProcess(&'c InProcessHost),
}

impl<'c> Node<'c> {
    pub(super) fn new(host: &'c Host) -> Self {
        Self(Place::Lab(host))
    }

    pub(super) fn new_in_process(host: &'c InProcessHost) -> Self {
        Self(Place::InProcess(host))
    }

    pub(super) fn in_process(self) -> Option<&'c InProcessHost> {
        match self.0 {
            Place::Lab(_) => None,
            Place::InProcess(host) => Some(host),
        }
    }

    /// The node name, such as `n1`.
    pub(crate) fn name(self) -> &'c str {
        match self.0 {
            Place::Lab(host) => host.name(),
            Place::InProcess(host) => &host.name,
        }
    }

    /// The lab host. Panics for an in-process node, and so does every method that needs the host.
    #[track_caller]
    pub(crate) fn host(self) -> &'c Host {
        match self.0 {
            Place::Lab(host) => host,
            Place::InProcess(host) => panic!("{} runs in process, and has no lab host", host.name),
        }
    }

    pub(crate) fn driver(self) -> cluster_driver::Node<'c> {
        cluster_driver::Node::new(self.host(), &INSTALLATION)
    }

    fn node_config(self) -> NodeConfig<'c> {
        match self.0 {
            Place::Lab(_) => self.driver().config(),
            Place::InProcess(host) => host.default_config(),
        }
    }

    /// The node's listen address on the first network.
    pub(crate) fn address(self) -> String {
        self.node_config().address().to_string()
    }

    /// Returns the default node configuration for this host.
    pub(crate) fn default_config(self) -> String {
        self.node_config().to_string()
    }

    /// Replaces the node configuration. The daemon reads it at its next start.
    pub(crate) fn configure(self, text: &str) {
        self.write_file(&self.node_config().installation.config_path(), text);
    }

    /// Writes a file on the host's disk.
    pub(crate) fn write_file(self, path: &str, content: impl AsRef<[u8]> + Sync) {
        match self.0 {
            Place::Lab(host) => host.write_file(path, content.as_ref()).unwrap(),
            Place::InProcess(host) => fs::write(host.own_path(path), content).unwrap(),
        }
    }

    /// Writes an executable file on the host's disk.
    pub(crate) fn write_script(self, path: &str, script: &str) {
        self.write_file(path, script);
        if self.host().has_own_kernel() {
            return drop(self.sh(&format!("chmod 755 {path}")));
        }
        self.within(|| fs::set_permissions(path, fs::Permissions::from_mode(0o755))).unwrap();
    }

    /// Reads a file on the host's disk.
    pub(crate) fn read_file(self, path: &str) -> Vec<u8> {
        match self.0 {
            Place::Lab(host) => host.read_file(path).unwrap(),
            Place::InProcess(host) => fs::read(host.own_path(path)).unwrap(),
        }
    }

    /// Returns the path of a file in the data directory.
    pub(crate) fn data_path(self, file: &str) -> String {
        self.local_path(&format!("data/{file}"))
    }

    /// Returns the path of a file next to the node configuration.
    pub(crate) fn local_path(self, file: &str) -> String {
        format!("{}/{file}", self.node_config().installation.config_dir())
    }

    /// Reads the node's identity, including its certificate and key.
    pub(crate) fn identity(self) -> Identity {
        Versioned::decode(&self.read_file(&self.data_path("identity.json"))).unwrap()
    }

    /// Runs `work` in the host's namespaces.
    pub(crate) fn within<T: Send>(self, work: impl FnOnce() -> T + Send) -> T {
        self.host().within(work).unwrap()
    }

    /// Runs a script with `sh -e`.
    pub(crate) fn try_sh(self, script: &str) -> CommandOutput {
        CommandOutput::of(self.driver().shell(script))
    }

    /// Runs a script with `sh -e`, asserts that it succeeds, and returns its standard output.
    #[track_caller]
    pub(crate) fn sh(self, script: &str) -> String {
        self.try_sh(script).ok()
    }

    /// Starts the daemon and waits until it responds.
    pub(crate) fn start(self) {
        match self.0 {
            Place::Lab(_) => drop(self.start_program(Path::new(PROGRAM))),
            Place::InProcess(host) => {
                host.start_thread(daemon::run_in_process, || self.try_status().is_some());
            }
        }
    }

    /// Starts the daemon from `program`, such as an older release, and waits until it responds.
    pub(crate) fn start_program(self, program: &Path) -> Daemon {
        self.start_and_wait(self.host().command(program), &["run"])
    }

    /// Starts the daemon with these log levels (`STEADFAST_LOG`), and waits until it responds.
    pub(crate) fn start_with_log(self, levels: &str) -> Daemon {
        self.start_with_variable("STEADFAST_LOG", levels)
    }

    /// Starts the daemon with an environment variable, and waits until it responds.
    pub(crate) fn start_with_variable(self, name: &str, value: &str) -> Daemon {
        self.start_and_wait(self.host().command(PROGRAM).env(name, value), &["run"])
    }

    /// Starts the daemon without waiting for it to respond.
    pub(crate) fn start_no_wait(self) -> Daemon {
        self.driver().start().unwrap()
    }

    /// Starts the daemon without some capabilities, such as `-bpf,-net_admin`, and waits until it responds.
    pub(crate) fn start_without(self, capabilities: &str) -> Daemon {
        let arguments = ["--bounding-set", capabilities, "--", PROGRAM];
        self.start_and_wait(self.host().command("setpriv").args(arguments), &["run"])
    }

    /// Starts a witness as an unprivileged user, and waits until it responds.
    pub(crate) fn start_witness(self) {
        match self.0 {
            Place::Lab(_) => drop(self.start_witness_program(Path::new(PROGRAM))),
            Place::InProcess(host) => {
                host.start_thread(witness::run_in_process, || self.try_status().is_some());
            }
        }
    }

    /// Starts a witness from `program`, such as an older release, and waits until it responds.
    pub(crate) fn start_witness_program(self, program: &Path) -> Daemon {
        self.sh("mkdir -p /steadfast /run/steadfast && chown -R 65534 /steadfast /run/steadfast");
        let user =
            ["--reuid=65534", "--regid=65534", "--clear-groups", "--no-new-privs", "--bounding-set=-all"];
        self.start_and_wait(self.host().command("setpriv").args(user).arg(program), &["witness", "run"])
    }

    /// Starts `program` as the host's daemon, and waits until it responds.
    fn start_and_wait(self, program: HostCommand<'_>, subcommand: &[&str]) -> Daemon {
        let daemon = self.driver().start_with(program, subcommand).unwrap();
        eventually(&format!("{} to respond", self.name()), || {
            assert!(daemon.is_running(), "the daemon of {} has exited:\n{}", self.name(), daemon.log());
            self.try_status().is_some()
        });
        daemon
    }

    /// Returns the daemon, which must have been started.
    pub(crate) fn daemon(self) -> Daemon {
        self.driver().daemon().expect("the daemon was started")
    }

    pub(crate) fn is_running(self) -> bool {
        match self.0 {
            Place::Lab(_) => self.daemon().is_running(),
            Place::InProcess(host) => host.is_running(),
        }
    }

    /// Kills the daemon with SIGKILL, or drops the runtime of an in-process node.
    pub(crate) fn kill(self) {
        match self.0 {
            Place::Lab(_) => _ = self.daemon().kill().unwrap(),
            Place::InProcess(host) => host.kill_daemon(),
        }
    }

    /// Cuts the host's power.
    pub(crate) fn power_off(self) {
        match self.0 {
            Place::Lab(host) => host.kill().unwrap(),
            Place::InProcess(host) => host.power_off(),
        }
    }

    /// Powers the host on, without starting its daemon.
    pub(crate) fn power_on(self) {
        match self.0 {
            Place::Lab(host) => host.start().unwrap(),
            Place::InProcess(host) => host.network.set_isolated(false),
        }
    }

    /// Shuts the daemon down gracefully, and asserts that it exits with code 0.
    #[track_caller]
    pub(crate) fn stop(self) {
        if let Some(host) = self.in_process() {
            return host.stop_daemon();
        }
        self.daemon().terminate().unwrap();
        assert_eq!(self.daemon().wait(WAIT_TIMEOUT).unwrap().code(), Some(0), "{}", self.daemon().log());
    }

    /// Runs the CLI on the host. `arguments` is split at whitespace.
    pub(crate) fn run(self, arguments: &str) -> CommandOutput {
        self.run_with(arguments, "")
    }

    /// Runs the CLI with `input` on its standard input.
    pub(crate) fn run_with(self, arguments: &str, input: &str) -> CommandOutput {
        let command = format!("{}$ steadfast {arguments}", self.name());
        CommandOutput::of(CompletedCommand::wait(command, self.spawn(arguments), input))
    }

    /// Types the command, and then `input`, into an interactive shell on a pseudo-terminal. All output is in `stdout`.
    pub(crate) fn run_on_terminal(self, arguments: &str, input: &str) -> CommandOutput {
        self.type_into_shell(&format!("{PROGRAM} {arguments}"), input)
    }

    /// As [`Self::run_on_terminal`], but the shell starts a script that runs the command.
    pub(crate) fn run_in_script_on_terminal(self, arguments: &str) -> CommandOutput {
        self.type_into_shell(&format!("/bin/sh -c '{PROGRAM} {arguments}; exit $?'"), "")
    }

    fn type_into_shell(self, line: &str, input: &str) -> CommandOutput {
        let command = self.driver().client_command("script").env("SHELL", "/bin/sh");
        let command = command.args(["--quiet", "--return", "--command", "exec /bin/sh -i", "/dev/null"]);
        let child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let command = format!("{}$ {line}", self.name());
        CommandOutput::of(CompletedCommand::wait(command, child, &format!("{line}; exit $?\n{input}")))
    }

    /// Starts the CLI on the host, with all three standard streams piped.
    pub(crate) fn spawn(self, arguments: &str) -> Child {
        match self.0 {
            Place::Lab(_) => self.driver().spawn(&words(arguments)).unwrap(),
            Place::InProcess(host) => host.spawn_cli(&words(arguments)),
        }
    }

    /// Runs the CLI, asserts that it succeeds, and returns its standard output.
    #[track_caller]
    pub(crate) fn ok(self, arguments: &str) -> String {
        self.run(arguments).ok()
    }

    /// Joins the cluster of `member`, with a fresh token.
    #[track_caller]
    pub(crate) fn join(self, member: Node<'_>) {
        self.join_with(member, &member.token("")).ok();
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
        let is_up = self.in_process().is_some() || self.host().is_up();
        let body = is_up.then(|| self.try_get(api::endpoints::STATUS.path))??;
        Some(serde_json::from_str(&body).unwrap())
    }

    /// Returns the cluster status according to this node.
    #[track_caller]
    pub(crate) fn status(self) -> Status {
        // If the node does not respond, the CLI's error explains why.
        self.try_status().unwrap_or_else(|| serde_json::from_str(&self.ok("status --json")).unwrap())
    }

    /// Returns a group's status, or `None` if the node does not respond or does not know the group.
    pub(crate) fn try_group(self, name: &str) -> Option<GroupStatus> {
        self.try_status()?.groups.into_iter().find(|group| group.name == name)
    }

    /// Returns the status of a group that must exist.
    #[track_caller]
    pub(crate) fn group(self, name: &str) -> GroupStatus {
        self.status().groups.into_iter().find(|group| group.name == name).expect("the group exists")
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

    /// Selects a profile in a cluster without groups, and waits for the election that follows a few seconds later.
    pub(crate) fn change_profile(self, profile: &str) {
        let count_elections = || self.events(&format!("--id {}", events::LeaderChanged::ENTRY.id)).len();
        let earlier_elections = count_elections();
        self.apply(&format!("[cluster]\nname = \"{NAME}\"\nprofile = \"{profile}\"\n")).ok();
        eventually("the election after the change of profile", || count_elections() > earlier_elections);
        self.until("a leader", |status| status.quorum.has && status.leader.is_some());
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

    /// Returns the output of a command, or the reason why it is unavailable, for the report of a failed test.
    pub(super) fn output_for_report(self, arguments: &str) -> String {
        if self.in_process().is_some() {
            let output = self.run(arguments);
            return output.stdout + &output.stderr;
        }
        if !self.host().is_up() || self.host().is_frozen() {
            return "the host is down or frozen\n".to_owned();
        }
        match self.driver().client_command(PROGRAM).args(words(arguments)).output() {
            Ok(output) => String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
            Err(error) => error.to_string(),
        }
    }
}

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}
