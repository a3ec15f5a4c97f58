//! A node on a lab host: its configuration, its daemon, its command line and its local socket.

use crate::command::run_script;
use crate::{CompletedCommand, DriverError, Installation, NodeConfig, PORT};
use lab::{Daemon, Host, HostCommand, Network};
use std::ffi::OsStr;
use std::io::{ErrorKind, Read, Write};
use std::process::{Child, Stdio};
use std::time::Duration;

/// The name under which the lab knows the daemon.
pub const DAEMON: &str = "steadfast";

/// A node or a witness on its host.
#[derive(Clone, Copy)]
pub struct Node<'a> {
    pub(crate) host: &'a Host,
    pub(crate) installation: &'a Installation,
    timeout: Option<Duration>,
}

impl<'a> Node<'a> {
    pub fn new(host: &'a Host, installation: &'a Installation) -> Self {
        Self { host, installation, timeout: None }
    }

    /// Returns a handle whose commands are terminated after `timeout`.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// Returns the default node configuration, which uses both networks of the lab.
    pub fn config(self) -> NodeConfig<'a> {
        let networks = Network::ALL.map(|network| self.host.ipv4(network));
        NodeConfig { name: self.host.name(), installation: self.installation, networks, port: PORT }
    }

    /// Replaces the node configuration. The daemon reads it at its next start.
    pub fn configure(self, text: &str) -> Result<(), DriverError> {
        Ok(self.host.write_file(&self.installation.config_path(), text.as_bytes())?)
    }

    /// Builds a command with the environment and the working directory of the installation.
    pub fn command(self, program: impl AsRef<OsStr>) -> HostCommand<'a> {
        let mut command = match self.timeout {
            Some(timeout) => self.host.command("timeout").arg(timeout.as_secs_f64().to_string()).arg(program),
            None => self.host.command(program),
        };
        if let Some(dir) = &self.installation.working_dir {
            command = command.current_dir(dir);
        }
        self.installation.environment.iter().fold(command, |command, (name, value)| command.env(name, value))
    }

    /// Like [`Self::command`], for the command line or a program that runs it. Sets the path of the node configuration.
    pub fn client_command(self, program: impl AsRef<OsStr>) -> HostCommand<'a> {
        match self.installation.dir {
            Some(_) => self.command(program).env("STEADFAST_CONFIG", self.installation.config_path()),
            None => self.command(program),
        }
    }

    /// Runs a script with `sh -e`.
    pub fn shell(self, script: &str) -> Result<CompletedCommand, DriverError> {
        run_script(self.host, self.command("sh"), script)
    }

    /// Starts the daemon without waiting for it to respond.
    pub fn start(self) -> Result<Daemon, DriverError> {
        self.start_with(self.command(&self.installation.program), &["run"])
    }

    /// Starts a witness without waiting for it to respond.
    pub fn start_witness(self) -> Result<Daemon, DriverError> {
        self.start_with(self.command(&self.installation.program), &["witness", "run"])
    }

    /// Starts `program`, such as an older release or a wrapper, as the daemon. Appends `--config` and `subcommand`.
    pub fn start_with(self, program: HostCommand<'_>, subcommand: &[&str]) -> Result<Daemon, DriverError> {
        Ok(program
            .arg("--config")
            .arg(self.installation.config_path())
            .args(subcommand)
            .start_daemon(DAEMON)?)
    }

    /// Returns the daemon that was started last since the host booted.
    pub fn daemon(self) -> Option<Daemon> {
        self.host.daemon(DAEMON)
    }

    /// Returns the log of [`Self::daemon`], which is empty if there is none.
    pub fn log(self) -> String {
        self.daemon().map(|daemon| daemon.log()).unwrap_or_default()
    }

    /// Starts the command line, with all three standard streams piped.
    pub fn spawn(self, arguments: &[&str]) -> Result<Child, DriverError> {
        let command = self.client_command(&self.installation.program).args(arguments);
        Ok(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
    }

    /// Runs the command line with `input` on its standard input.
    pub fn run(self, arguments: &[&str], input: &str) -> Result<CompletedCommand, DriverError> {
        let command = format!("{}$ steadfast {}", self.host.name(), arguments.join(" "));
        CompletedCommand::wait(command, self.spawn(arguments)?, input)
    }

    /// Creates a cluster on this node, and joins `others` in order. All daemons must respond already.
    pub fn form(self, name: &str, others: impl IntoIterator<Item = Self>) -> Result<(), DriverError> {
        self.run(&["init", "--name", name], "")?.checked()?;
        others.into_iter().try_for_each(|other| other.join(self, &[]).map(drop))
    }

    /// Creates a join token. `options` are passed to `token create`.
    pub fn token(self, options: &[&str]) -> Result<String, DriverError> {
        Ok(self.run(&[&["token", "create"], options].concat(), "")?.checked()?.trim().to_owned())
    }

    /// Joins the cluster of `member` with a new token, and returns the output of `join`.
    pub fn join(self, member: Node<'_>, token_options: &[&str]) -> Result<String, DriverError> {
        self.join_with(member, &member.token(token_options)?)?.checked()
    }

    /// Tries to join the cluster of `member` with `token`.
    pub fn join_with(self, member: Node<'_>, token: &str) -> Result<CompletedCommand, DriverError> {
        self.run(&["join", &member.config().address().to_string(), "--token", "-"], token)
    }

    /// Applies a cluster configuration.
    pub fn apply(self, text: &str) -> Result<CompletedCommand, DriverError> {
        self.run(&["apply", "--file", "-"], text)
    }

    /// Sends a GET request over the local socket, and returns the body of a complete response with status 200. Use this
    /// for polling, where a process for each request would take more CPU time than the daemons.
    pub fn get(self, path: &str, read_timeout: Duration) -> Option<String> {
        get_over(self.host.connect_unix(self.installation.socket_path(), read_timeout).ok()?, path)
    }
}

/// Like [`Node::get`], over an open connection.
pub fn get_over(mut socket: impl Read + Write, path: &str) -> Option<String> {
    let request = format!("GET {path} HTTP/1.1\r\nhost: steadfast\r\nconnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).ok()?;
    let mut response = Vec::new();
    match socket.read_to_end(&mut response) {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => None,
        // A reset may follow a complete response.
        _ => successful_body(&String::from_utf8_lossy(&response)).map(str::to_owned),
    }
}

/// Returns the body of an HTTP response if it is complete and its status is 200.
pub fn successful_body(response: &str) -> Option<&str> {
    let (head, body) = response.split_once("\r\n\r\n")?;
    let length = format!("content-length: {}", body.len());
    let is_complete = head.lines().any(|line| line.eq_ignore_ascii_case(&length));
    (head.split(' ').nth(1) == Some("200") && is_complete).then_some(body)
}
