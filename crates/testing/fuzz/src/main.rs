//! Runs one fuzz target for a given time, or replays one input file.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this is a command-line program")]

use fuzz::drive::{Limits, drive, run_input};
use fuzz::{TARGETS, Target, find_target};
use std::process::ExitCode;
use std::time::Duration;

const USAGE: &str =
    "usage: fuzz TARGET [--seconds N] [--first NUMBER] [--inputs N]\n       fuzz TARGET --replay FILE";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(text) => {
            println!("{text}");
            ExitCode::SUCCESS
        }
        Err(text) => {
            eprintln!("{text}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[String]) -> Result<String, String> {
    let Some((target, options)) =
        arguments.split_first().and_then(|(name, rest)| Some((find_target(name)?, rest)))
    else {
        let list: Vec<_> =
            TARGETS.iter().map(|target| format!("  {:16} {}", target.name, target.description)).collect();
        return Err(format!("{USAGE}\ntargets:\n{}", list.join("\n")));
    };
    let mut limits = Limits { first: 0, inputs: u64::MAX, time: Duration::from_secs(60) };
    for option in options.chunks(2) {
        let [name, value] = option else { return Err(USAGE.to_owned()) };
        let number =
            || value.parse::<u64>().map_err(|_| format!("{name}: `{value}` is not a number\n{USAGE}"));
        match name.as_str() {
            "--seconds" => limits.time = Duration::from_secs(number()?),
            "--first" => limits.first = number()?,
            "--inputs" => limits.inputs = number()?,
            "--replay" => return replay(target, value),
            _ => return Err(USAGE.to_owned()),
        }
    }
    let stats = drive(target, limits).map_err(|failure| failure.to_string())?;
    let (inputs, slowest) = (stats.inputs, stats.slowest);
    Ok(format!(
        "{}: {inputs} inputs passed, starting at number {}; the slowest took {slowest:.1?}",
        target.name, limits.first
    ))
}

fn replay(target: &Target, file: &str) -> Result<String, String> {
    let bytes = std::fs::read(file).map_err(|error| format!("{file}: {error}"))?;
    let took = run_input(target, &bytes).map_err(|why| format!("{}: {why}", target.name))?;
    Ok(format!("{}: {file} passed in {took:.1?}", target.name))
}
