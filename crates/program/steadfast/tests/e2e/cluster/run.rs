//! The result of a command that ran on a host.

use cluster_driver::{CompletedCommand, DriverError};
use std::process::Output;

/// The exit code and output of a command.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    /// Host and arguments, for the messages of failed tests.
    pub(crate) command: String,
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl CommandOutput {
    pub(crate) fn new(what: String, output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).expect("the CLI writes UTF-8");
        Self {
            command: what,
            code: output.status.code(),
            stdout: text(output.stdout),
            stderr: text(output.stderr),
        }
    }

    /// Asserts that the driver could run the command.
    #[track_caller]
    pub(super) fn of(result: Result<CompletedCommand, DriverError>) -> Self {
        let CompletedCommand { command, output } = result.unwrap();
        Self::new(command, output)
    }

    /// Asserts that the command exited with `code`.
    #[track_caller]
    pub(crate) fn exited(self, code: i32) -> Self {
        let Self { command: what, stdout, stderr, .. } = &self;
        assert_eq!(self.code, Some(code), "{what}\n-- stdout\n{stdout}-- stderr\n{stderr}");
        self
    }

    /// Asserts that the command succeeded, and returns its standard output.
    #[track_caller]
    pub(crate) fn ok(self) -> String {
        self.exited(0).stdout
    }

    /// Asserts that the command exited with code 1 and that its standard error contains all `words`. Returns the
    /// standard error.
    #[track_caller]
    pub(crate) fn refused(self, words: &[&str]) -> String {
        let output = self.exited(1);
        for word in words {
            assert!(output.stderr.contains(word), "{}: no {word:?} in\n{}", output.command, output.stderr);
        }
        output.stderr
    }
}
