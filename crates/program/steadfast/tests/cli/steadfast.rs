//! Helpers that run the binary.

use crate::cli::fake::FakeNode;
use std::io::Write;
use std::process::{Command, Output, Stdio};

/// The result of a command.
#[derive(Debug)]
pub(crate) struct CommandResult {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl From<Output> for CommandResult {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

/// Builds a command from space-separated `arguments`, with an empty environment.
pub(crate) fn command(arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_steadfast"));
    command.env_clear().stdin(Stdio::null()).args(arguments.split(' ').filter(|word| !word.is_empty()));
    command
}

/// Like [`command`], but connects to `fake`.
pub(crate) fn command_for(fake: &FakeNode, arguments: &str) -> Command {
    let mut command = command(arguments);
    command.arg("--socket").arg(fake.socket());
    command
}

/// Runs `command` to completion.
pub(crate) fn run(mut command: Command) -> CommandResult {
    command.output().unwrap().into()
}

/// Runs `command` to completion with `input` on its standard input.
pub(crate) fn run_with_stdin(mut command: Command, input: &str) -> CommandResult {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap().into()
}
