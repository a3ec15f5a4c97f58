//! The operations that scenarios share: run a command and print its output, wait for a state, check a condition.

use super::DemoError;
use super::interrupt::Interrupt;
use super::machines::{CLIENT, Machines, NODES, node_name};
use super::narrator::{Narrator, excerpt};
use api::{GroupState, GroupStatus, NodeState, NodeStatus, Status};
use lab::{Host, Lab};
use std::io::{BufRead as _, BufReader};
use std::process::Child;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The maximum wait for a state. States are reached within seconds unless the machine is overloaded.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The interval at which states and the interrupt flag are polled.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The maximum time without output from a streamed command.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(120);

/// The number of lines of each daemon's log that are printed after a failure.
const LOG_TAIL_LINES: usize = 15;

/// A running demo. Nodes are identified by their numbers, starting at 1.
pub(super) struct Demo {
    pub(super) machines: Machines,
    pub(super) narrator: Narrator,
    pub(super) interrupt: Interrupt,
}

impl Demo {
    /// Creates the machines, runs `scenario` on them, and removes them.
    pub(super) fn with_machines(
        interrupt: &Interrupt,
        scenario: impl FnOnce(&mut Self) -> Result<(), DemoError>,
    ) -> Result<(), DemoError> {
        let (machines, description) = Machines::create()?;
        let mut demo = Self { machines, narrator: Narrator::default(), interrupt: interrupt.clone() };
        demo.narrator.title("Steadfast demo")?;
        demo.narrator.text(&description)?;
        // Ctrl-C also reaches child processes, whose failure is then not the cause.
        let result = scenario(&mut demo).or_else(|error| interrupt.check().and(Err(error)));
        let Self { machines, narrator, .. } = demo;
        if !matches!(result, Ok(()) | Err(DemoError::Interrupted)) {
            for node in NODES {
                let log = machines.log(node);
                let lines: Vec<_> = log.lines().collect();
                narrator.paragraph(&format!("Last lines of the log of {}:", node_name(node)))?;
                narrator.output(&lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n"))?;
            }
        }
        drop(machines);
        narrator.paragraph("The nodes and all their files have been removed.")?;
        result
    }

    /// Returns the lab, or an error if the nodes are loopback daemons.
    pub(super) fn lab(&self) -> Result<&Lab, DemoError> {
        self.machines.lab().ok_or_else(|| DemoError::Check("the nodes have network namespaces".to_owned()))
    }

    /// Returns the host of a node.
    pub(super) fn host(&self, node: u8) -> Result<&Host, DemoError> {
        Ok(&self.lab()?.hosts()[usize::from(node) - 1])
    }

    /// Returns the client host, which is not a cluster member.
    pub(super) fn client(&self) -> Result<&Host, DemoError> {
        self.host(CLIENT)
    }

    /// Runs a command that must succeed, and prints it with its output.
    pub(super) fn run(&self, node: u8, command: &str) -> Result<String, DemoError> {
        self.run_with_input(node, command, "")
    }

    /// Like [`Self::run`], with text on standard input.
    pub(super) fn run_with_input(&self, node: u8, command: &str, input: &str) -> Result<String, DemoError> {
        self.narrator.command(&node_name(node), command)?;
        let output = self.run_hidden_with_input(node, command, input)?;
        self.narrator.output(&output)?;
        Ok(output)
    }

    /// Like [`Self::run`], but prints only the lines that `is_shown` accepts, and marks the omissions.
    pub(super) fn run_excerpt(
        &self,
        node: u8,
        command: &str,
        is_shown: impl Fn(&str) -> bool,
    ) -> Result<(), DemoError> {
        self.narrator.command(&node_name(node), command)?;
        self.narrator.output(&excerpt(&self.run_hidden(node, command)?, is_shown))
    }

    /// Runs a command that must fail, and prints it with its output.
    pub(super) fn run_rejected(&self, node: u8, command: &str) -> Result<String, DemoError> {
        self.narrator.command(&node_name(node), command)?;
        match self.run_hidden(node, command) {
            Err(DemoError::Command { output, .. }) => self.narrator.output(&output).map(|()| output),
            Err(error) => Err(error),
            Ok(_) => Err(DemoError::Check(format!("`{command}` is rejected on {}", node_name(node)))),
        }
    }

    /// Runs a command that must succeed, without printing anything.
    pub(super) fn run_hidden(&self, node: u8, command: &str) -> Result<String, DemoError> {
        self.run_hidden_with_input(node, command, "")
    }

    /// Like [`Self::run_hidden`], with text on standard input.
    pub(super) fn run_hidden_with_input(
        &self,
        node: u8,
        command: &str,
        input: &str,
    ) -> Result<String, DemoError> {
        self.interrupt.check()?;
        let result = self.machines.shell(node, command, input)?;
        self.interrupt.check()?;
        let output = String::from_utf8_lossy(&result.stdout).into_owned();
        if result.status.success() {
            return Ok(output);
        }
        Err(DemoError::Command { node: node_name(node), command: command.to_owned(), output })
    }

    /// Runs a long command that must succeed. Prints each line of output as it arrives, and passes it to `on_line`.
    pub(super) fn run_streamed(
        &mut self,
        node: u8,
        command: &str,
        mut on_line: impl FnMut(&mut Self, &str) -> Result<(), DemoError>,
    ) -> Result<(), DemoError> {
        self.narrator.command(&node_name(node), command)?;
        let mut child = self.machines.spawn_shell(node, command)?;
        let lines = stream_lines(&mut child);
        let (mut last_output, mut output) = (Instant::now(), String::new());
        loop {
            self.interrupt.check()?;
            match lines.recv_timeout(POLL_INTERVAL) {
                Ok(line) => {
                    self.narrator.output(&line)?;
                    on_line(self, &line)?;
                    output += &format!("{line}\n");
                    last_output = Instant::now();
                }
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => check(
                    last_output.elapsed() <= OUTPUT_TIMEOUT,
                    &format!("`{command}` prints a line within {} s", OUTPUT_TIMEOUT.as_secs()),
                )?,
            }
        }
        if child.wait().map_err(DemoError::system("wait for a command"))?.success() {
            return Ok(());
        }
        Err(DemoError::Command { node: node_name(node), command: command.to_owned(), output })
    }

    /// Prints `steadfast run &`, starts the node's daemon, and waits until it responds.
    pub(super) fn start_daemon(&mut self, node: u8) -> Result<(), DemoError> {
        self.narrator.command(&node_name(node), "steadfast run &")?;
        self.start_daemon_hidden(node)
    }

    /// Starts the node's daemon and waits until it responds.
    pub(super) fn start_daemon_hidden(&mut self, node: u8) -> Result<(), DemoError> {
        self.machines.start_daemon(node)?;
        self.status(node).map(drop)
    }

    /// Prints the node's latest event with this ID, waiting for one if necessary.
    pub(super) fn show_latest_event(&self, node: u8, id: u32) -> Result<String, DemoError> {
        let command = format!("steadfast events --node {} --id {id} -n 1", node_name(node));
        self.wait_for_output(node, &command, &id.to_string())?;
        self.run(node, &command)
    }

    /// Repeats a hidden command until its output contains `expected`.
    pub(super) fn wait_for_output(&self, node: u8, command: &str, expected: &str) -> Result<(), DemoError> {
        self.wait_for(&format!("`{command}` prints {expected:?} on {}", node_name(node)), || {
            let output = self.machines.shell(node, command, "")?;
            Ok(String::from_utf8_lossy(&output.stdout).contains(expected).then_some(()))
        })
    }

    /// Returns the status that a node reports, waiting for its daemon if necessary.
    pub(super) fn status(&self, node: u8) -> Result<Status, DemoError> {
        self.wait_for_status(node, "the daemon responds", |_| true)
    }

    fn try_status(&self, node: u8) -> Result<Option<Status>, DemoError> {
        let output = self.machines.shell(node, "steadfast status --json", "")?;
        Ok(serde_json::from_slice(&output.stdout).ok().filter(|_| output.status.success()))
    }

    /// Waits until the status that a node reports satisfies `predicate`.
    pub(super) fn wait_for_status(
        &self,
        node: u8,
        condition: &str,
        predicate: impl Fn(&Status) -> bool,
    ) -> Result<Status, DemoError> {
        let condition = format!("{} reports that {condition}", node_name(node));
        let result = self.wait_for(&condition, || Ok(self.try_status(node)?.filter(&predicate)));
        result.map_err(|error| match (error, self.try_status(node)) {
            (DemoError::Check(text), Ok(Some(status))) => {
                let describe =
                    |group: &GroupStatus| format!("; {} is {}: {}", group.name, group.state, group.reason);
                DemoError::Check(text + &status.groups.iter().map(describe).collect::<String>())
            }
            (error, _) => error,
        })
    }

    /// Calls `poll` until it returns a value.
    pub(super) fn wait_for<T>(
        &self,
        condition: &str,
        poll: impl Fn() -> Result<Option<T>, DemoError>,
    ) -> Result<T, DemoError> {
        let started = Instant::now();
        loop {
            self.interrupt.check()?;
            if let Some(value) = poll()? {
                return Ok(value);
            }
            if started.elapsed() > WAIT_TIMEOUT {
                return Err(DemoError::Check(format!(
                    "{condition} (timed out after {} s)",
                    WAIT_TIMEOUT.as_secs()
                )));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until `nodes` agree on a leader among them, and returns it.
    pub(super) fn wait_for_leader(&self, nodes: &[u8]) -> Result<u8, DemoError> {
        self.wait_for("the nodes agree on a leader", || {
            let mut leaders = Vec::new();
            for node in nodes {
                let status = self.try_status(*node)?.filter(|status| status.quorum.has);
                leaders.push(status.and_then(|status| status.leader));
            }
            let is_leader = |node: &u8| leaders.iter().all(|leader| *leader == Some(node_name(*node)));
            Ok(nodes.iter().copied().find(is_leader))
        })
    }

    /// Waits until `observer` reports a group online on a node other than `excluded`, and returns that node.
    pub(super) fn wait_for_owner(
        &self,
        group: &str,
        observer: u8,
        excluded: Option<u8>,
    ) -> Result<u8, DemoError> {
        let find_owner =
            |status: &Status| online_owner(status, group).filter(|owner| Some(*owner) != excluded);
        let condition = format!("`{group}` is online");
        let status = self.wait_for_status(observer, &condition, |status| find_owner(status).is_some())?;
        find_owner(&status).ok_or(DemoError::Check(condition))
    }

    /// Waits until every node reports quorum and three voters that are up.
    pub(super) fn wait_for_all_nodes(&self) -> Result<(), DemoError> {
        for node in NODES {
            self.wait_for_status(node, "three voters are up", |status| {
                let voters = status.nodes.iter().filter(|node| node.voter && node.state == NodeState::Up);
                status.quorum.has && voters.count() == NODES.len()
            })?;
        }
        Ok(())
    }
}

/// Fails the demo unless `passed` is true. `condition` describes what was expected.
pub(super) fn check(passed: bool, condition: &str) -> Result<(), DemoError> {
    if passed { Ok(()) } else { Err(DemoError::Check(condition.to_owned())) }
}

/// Returns a group's entry in a status.
pub(super) fn find_group<'s>(status: &'s Status, group: &str) -> Option<&'s GroupStatus> {
    status.groups.iter().find(|entry| entry.name == group)
}

/// Returns a node's entry in a status.
pub(super) fn find_node(status: &Status, node: u8) -> Option<&NodeStatus> {
    status.nodes.iter().find(|entry| entry.name == node_name(node))
}

/// Returns the owner of a group if the group is online.
pub(super) fn online_owner(status: &Status, group: &str) -> Option<u8> {
    let group = find_group(status, group).filter(|group| group.state == GroupState::Online)?;
    NODES.into_iter().find(|node| group.owners.contains(&node_name(*node)))
}

/// Returns a channel that receives the child's output line by line.
fn stream_lines(child: &mut Child) -> Receiver<String> {
    let (sender, lines) = channel();
    if let Some(stdout) = child.stdout.take() {
        // The thread exits at the end of the output, or when the receiver is dropped.
        std::thread::spawn(move || {
            BufReader::new(stdout).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
    }
    lines
}
