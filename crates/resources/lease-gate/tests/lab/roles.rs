//! Helper processes that tests can stop and kill. Each is this test binary, with its role set in the environment.

use crate::common::*;
use lab::Host;
use lease_gate::{BackendChoice, Gate, boot_now_ns};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::UdpSocket;
use std::process::{Child, ChildStdout, Stdio};

const ROLE_ENV: &str = "STEADFAST_GATE_ROLE";
const CHOICE_ENV: &str = "STEADFAST_GATE_CHOICE";

/// The step at which a writer stalls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// The writer has a grant, but has not created the gate.
    Granted,
    /// The writer has created the gate, but has not set a deadline.
    GateOpened,
    /// The writer has opened the first address only.
    OneWritten,
    /// The writer has opened both addresses.
    Written,
    /// The writer has renewed the addresses once, and has a third grant.
    GrantedAgain,
    /// The writer has renewed the addresses twice.
    Renewed,
}

impl Step {
    pub(crate) const ALL: [Self; 6] =
        [Self::Granted, Self::GateOpened, Self::OneWritten, Self::Written, Self::GrantedAgain, Self::Renewed];

    /// Whether both addresses are open at this step.
    pub(crate) fn is_open(self) -> bool {
        matches!(self, Self::Written | Self::GrantedAgain | Self::Renewed)
    }
}

/// A helper process on a lab host.
pub(crate) struct Helper {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Helper {
    /// Starts a helper with the given role.
    pub(crate) fn start(host: &Host, role: &str, choice: BackendChoice) -> Self {
        Self::start_with_prefix(host, "exec", role, choice)
    }

    /// Starts a helper through a shell, with `prefix` in front of its command line.
    pub(crate) fn start_with_prefix(host: &Host, prefix: &str, role: &str, choice: BackendChoice) -> Self {
        let own = std::env::current_exe().expect("the process is running");
        let line = format!(
            "{prefix} {} --exact roles::helper_process_main --include-ignored --nocapture",
            own.display()
        );
        let command = host.command("sh").args(["-c", &line]);
        let command = command.env(ROLE_ENV, role).env(CHOICE_ENV, format!("{choice:?}"));
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the command starts");
        let output = BufReader::new(child.stdout.take().expect("stdout is piped"));
        Self { child, output }
    }

    pub(crate) fn start_writer(host: &Host, choice: BackendChoice, step: Step) -> Self {
        Self::start(host, &format!("{step:?}"), choice)
    }

    /// Waits for an output line that contains `word`, and returns the rest of that line.
    pub(crate) fn wait_for_line(&mut self, word: &str) -> String {
        let mut line = String::new();
        loop {
            line.clear();
            let count = self.output.read_line(&mut line).expect("stdout is readable");
            assert!(count > 0, "the helper exited before it printed {word}");
            // The test harness may have printed a prefix on the same line.
            if let Some((_, rest)) = line.split_once(word) {
                return rest.trim().to_owned();
            }
        }
    }

    /// Waits until the writer reaches its step, stops it with SIGSTOP, and sends the line that it is waiting for.
    /// Returns the deadline of its last grant.
    pub(crate) fn stop_at_step(&mut self) -> u64 {
        let deadline = self.wait_for_line("DEADLINE").parse().expect("a number");
        self.signal(Signal::STOP);
        let stat = format!("/proc/{}/stat", self.child.id());
        let stopped = || std::fs::read_to_string(&stat).is_ok_and(|stat| stat.contains(") T "));
        lab::eventually("the writer is stopped", WAIT_TIMEOUT, stopped);
        // The writer waits for a line before its next step, so that it cannot be stopped at a different step.
        self.child.stdin.take().expect("stdin is piped").write_all(b"go on\n").expect("stdin is writable");
        deadline
    }

    /// Resumes the writer and waits until it exits.
    pub(crate) fn resume_and_wait(mut self) {
        self.signal(Signal::CONT);
        self.wait_for_line("DONE");
        self.child.wait().expect("the process exits");
    }

    /// Kills the helper to simulate a crash.
    pub(crate) fn kill(mut self) {
        self.child.kill().expect("the process is running");
        self.child.wait().expect("the process exits");
    }

    fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw).expect("a valid PID");
        kill_process(pid, signal).expect("the process is running");
    }
}

/// The entry point of a helper process. Does nothing if no role is set, as in a normal test run.
#[test]
#[ignore = "cargo xtask test"]
fn helper_process_main() {
    let Ok(role) = std::env::var(ROLE_ENV) else { return };
    let choice = std::env::var(CHOICE_ENV).expect("the backend is set together with the role");
    let choice = CHOICES.into_iter().find(|known| format!("{known:?}") == choice).expect("a known backend");
    match role.as_str() {
        "holds" => run_gate_holder(choice),
        "serves" => run_echo_server(),
        "probes" => print_line(&format!("PROBED {:?}", lease_gate::probe())),
        step => {
            let step = Step::ALL.into_iter().find(|known| format!("{known:?}") == step);
            run_writer(step.expect("a step"), choice);
        }
    }
    print_line("DONE");
}

/// Prints a line for the parent process.
fn print_line(line: &str) {
    writeln!(std::io::stdout(), "{line}").expect("the parent reads stdout");
}

/// Opens both addresses with a long lease, and holds the gate until the process is killed.
fn run_gate_holder(choice: BackendChoice) {
    let (mut gate, _) = Gate::open_or_adopt("n1", choice, None).expect("permitted");
    let deadline = deadline_after(LONG_LEASE);
    for own in ADDRESSES {
        gate.set_deadline(address(own), deadline).expect("set");
    }
    print_line(&format!("DEADLINE {deadline}"));
    std::thread::sleep(LONG_LEASE);
}

/// Runs a UDP echo server on the wildcard address and an ephemeral port.
fn run_echo_server() {
    // An IPv6 wildcard socket also receives IPv4.
    let socket = UdpSocket::bind("[::]:0").expect("any port");
    print_line(&format!("PORT {}", socket.local_addr().expect("bound").port()));
    let mut buffer = [0; 64];
    loop {
        if let Ok((count, from)) = socket.recv_from(&mut buffer) {
            // Sending fails if the gate drops the datagram.
            let _ = socket.send_to(&buffer[..count], from);
        }
    }
}

/// Simulates a daemon that receives grants and writes their deadlines, and that stalls at the step `stall_at`.
fn run_writer(stall_at: Step, choice: BackendChoice) {
    let lease = u64::try_from(LEASE.as_nanos()).expect("fits in a u64");
    let mut deadline = boot_now_ns() + lease;
    let pause = |step: Step, deadline: u64| {
        if step == stall_at {
            print_line(&format!("DEADLINE {deadline}"));
            std::io::stdin().read_line(&mut String::new()).expect("stdin is readable");
        }
    };
    pause(Step::Granted, deadline);
    let (mut gate, _) = Gate::open_or_adopt("n1", choice, None).expect("permitted");
    pause(Step::GateOpened, deadline);
    // Errors are expected for late writes.
    let _ = gate.set_deadline(address(ADDRESSES[0]), deadline);
    pause(Step::OneWritten, deadline);
    let _ = gate.set_deadline(address(ADDRESSES[1]), deadline);
    pause(Step::Written, deadline);
    if stall_at == Step::GrantedAgain || stall_at == Step::Renewed {
        deadline = boot_now_ns() + lease;
        ADDRESSES.iter().for_each(|own| gate.set_deadline(address(own), deadline).expect("renewed"));
        deadline = boot_now_ns() + lease;
        pause(Step::GrantedAgain, deadline);
        let _ = ADDRESSES.map(|own| gate.set_deadline(address(own), deadline));
        pause(Step::Renewed, deadline);
    }
}
