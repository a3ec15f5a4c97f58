//! Reads a secret from the terminal.

use crate::failure::CliError;
use crate::out::Out;
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};
use std::io;

/// The character that Ctrl-C produces.
const INTERRUPT: u8 = 3;

/// Prints `prompt`, and reads one line from standard input, which must be a terminal, without showing it. Returns the
/// line with its line feed, or `None` if the input was interrupted or is not UTF-8.
pub(crate) fn read_without_echo(prompt: &str, out: &mut Out) -> Result<Option<String>, CliError> {
    let failure = |error| CliError::new("cannot turn off the echo of the terminal").because(error);
    let original = tcgetattr(io::stdin()).map_err(failure)?;
    let mut hidden = original.clone();
    // Ctrl-C ends the line instead of killing this process, which would leave the echo off.
    hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    hidden.special_codes[SpecialCodeIndex::VEOL] = INTERRUPT;
    tcsetattr(io::stdin(), OptionalActions::Flush, &hidden).map_err(failure)?;
    out.message(prompt);
    let mut line = vec![0; model::stored::SECRET_BYTES_MAX];
    // In canonical mode, one read returns one line.
    let length = rustix::io::read(io::stdin(), &mut line[..]);
    // Flushing discards further pasted lines, which the shell would otherwise execute.
    let _ = tcsetattr(io::stdin(), OptionalActions::Flush, &original);
    line.truncate(length.map_err(|error| CliError::new("cannot read from the terminal").because(error))?);
    Ok(String::from_utf8(line).ok().filter(|line| line.ends_with('\n')))
}
