//! The output writer: data goes to standard output and messages go to standard error.
//!
//! All client commands print through it. A broken pipe ends the command silently. Any other write error is a
//! failure, so that a script does not mistake truncated output for complete output.

use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::{Tone, paint, sanitize, tone};
use crate::settings::{self, Color};
use serde::Serialize;
use std::io::{self, IsTerminal, Write};

/// The minimum layout width. Narrower output would be unreadable, so a smaller terminal width is ignored.
const COLUMNS_MIN: u16 = 40;

/// The writer of a command's output.
pub(crate) struct Out {
    stdout: Box<dyn Write>,
    stderr: Box<dyn Write>,
    /// Whether standard output is coloured.
    colour: bool,
    /// Whether standard error is coloured.
    stderr_colour: bool,
    /// The width for data in columns; `None` if there is neither a terminal nor `COLUMNS`.
    width: Option<u16>,
    /// Whether standard output is a terminal.
    terminal: bool,
    /// Whether standard error is a terminal.
    stderr_terminal: bool,
}

impl Out {
    /// Creates a writer for the standard streams of this process.
    pub(crate) fn from_stdio(color: Color) -> Self {
        let (stdout, stderr) = (io::stdout(), io::stderr());
        let (terminal, stderr_terminal) = (stdout.is_terminal(), stderr.is_terminal());
        Self {
            colour: color.is_enabled(terminal, &settings::process_env),
            stderr_colour: color.is_enabled(stderr_terminal, &settings::process_env),
            width: settings::columns(&settings::process_env).or_else(|| terminal_columns(&stdout)),
            terminal,
            stderr_terminal,
            stdout: Box::new(stdout),
            stderr: Box::new(stderr),
        }
    }

    /// The width for data in columns; `None` if there is neither a terminal nor `COLUMNS`.
    pub(crate) fn width(&self) -> Option<u16> {
        self.width.map(|columns| columns.max(COLUMNS_MIN))
    }

    /// Whether standard output is a terminal.
    pub(crate) fn is_terminal(&self) -> bool {
        self.terminal
    }

    /// Whether standard error is a terminal.
    pub(crate) fn stderr_is_terminal(&self) -> bool {
        self.stderr_terminal
    }

    /// Prints rendered text to standard output, converting its tone markers to colours.
    pub(crate) fn data(&mut self, text: &str) -> Result<(), CliError> {
        let text = paint(text, self.colour);
        self.bytes(text.as_bytes())
    }

    /// Prints data byte for byte.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        match self.stdout.write_all(bytes).and_then(|()| self.stdout.flush()) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(CliError::BrokenPipe),
            Err(error) => Err(CliError::new("cannot write to standard output").because(error)),
        }
    }

    /// Prints a pretty-printed JSON document.
    pub(crate) fn json<T: Serialize>(&mut self, value: &T) -> Result<(), CliError> {
        self.print_json(serde_json::to_string_pretty(value))
    }

    /// Prints a JSON document on one line, as part of a stream.
    pub(crate) fn json_line<T: Serialize>(&mut self, value: &T) -> Result<(), CliError> {
        self.print_json(serde_json::to_string(value))
    }

    fn print_json(&mut self, text: serde_json::Result<String>) -> Result<(), CliError> {
        let text =
            text.map_err(|error| CliError::new("cannot serialize the output as JSON").because(error))?;
        self.bytes(format!("{text}\n").as_bytes())
    }

    /// Prints a line to standard error. Write errors are ignored.
    pub(crate) fn message(&mut self, line: &str) {
        self.write_stderr(&format!("{line}\n"));
    }

    /// Prints a warning from a node to standard error.
    pub(crate) fn print_warning(&mut self, text: &str) {
        self.message(&format!("{} {}", tone("warning:", Tone::Warning), sanitize(text)));
    }

    /// Prints newline-terminated lines to standard error, if there are any.
    pub(crate) fn message_block(&mut self, lines: &str) {
        if !lines.is_empty() {
            self.write_stderr(lines);
        }
    }

    /// Overwrites the progress line on standard error. Use it only on a terminal.
    pub(crate) fn progress(&mut self, line: &str) {
        // Erase the line, and leave the cursor in the first column so that the next output overwrites it.
        let _ = write!(self.stderr, "\r\x1b[K{line}\r").and_then(|()| self.stderr.flush());
    }

    /// Prints an error and returns its exit code.
    pub(crate) fn report_error(&mut self, failure: &CliError) -> Exit {
        self.write_stderr(&failure.render());
        failure.exit()
    }

    fn write_stderr(&mut self, text: &str) {
        let text = paint(text, self.stderr_colour);
        let _ = self.stderr.write_all(text.as_bytes()).and_then(|()| self.stderr.flush());
    }
}

fn terminal_columns(stdout: &io::Stdout) -> Option<u16> {
    let size = rustix::termios::tcgetwinsize(stdout).ok()?;
    (size.ws_col > 0).then_some(size.ws_col)
}
