//! Runs the binary on a pseudo-terminal, and types at its prompts.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

/// Types the next of `inputs` after each line that begins with "enter". Returns the exit code and all that was shown.
pub(crate) fn run_on_terminal(arguments: &str, inputs: &[&str]) -> (Option<i32>, String) {
    let line = format!("{} {arguments}", env!("CARGO_BIN_EXE_steadfast"));
    let mut command = Command::new("script");
    command.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
    command.env_clear().env("SHELL", "/bin/sh").env("NO_COLOR", "1");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut keyboard, mut inputs, mut shown) = (child.stdin.take().unwrap(), inputs.iter(), String::new());
    for line in BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap) {
        if line.starts_with("enter") {
            keyboard.write_all(inputs.next().expect("an unexpected prompt").as_bytes()).unwrap();
        }
        shown += &(line + "\n");
    }
    (child.wait().unwrap().code(), shown)
}
