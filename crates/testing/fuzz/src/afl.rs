//! Runs one fuzz target under AFL++, or writes its seeds and dictionary. `xtask/fuzz/run` builds and starts it.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "this is a command-line program")]

use fuzz::drive::run_input;
use fuzz::{TARGETS, Target, find_target};
use std::path::Path;
use std::process::ExitCode;
use std::{fs, io};

fn main() -> io::Result<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match (arguments.first().map(|name| find_target(name)), arguments.get(1)) {
        (None, _) => TARGETS.iter().for_each(|target| println!("{}", target.name)),
        (Some(None), _) => {
            eprintln!("usage: fuzz-afl [TARGET [SEED_DIRECTORY]]; without arguments, it lists the targets");
            return Ok(ExitCode::FAILURE);
        }
        (Some(Some(target)), Some(dir)) => write_seeds(target, Path::new(dir))?,
        (Some(Some(target)), None) => afl::fuzz(false, |bytes| {
            if let Err(why) = run_input(target, bytes) {
                eprintln!("{}: {why}", target.name);
                std::process::abort();
            }
        }),
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes each seed and each token to a file of its own, in the subdirectories `seeds` and `tokens`.
fn write_seeds(target: &Target, dir: &Path) -> io::Result<()> {
    let tokens = target.dictionary.iter().map(|token| token.as_bytes().to_vec()).collect();
    for (name, contents) in [("seeds", (target.seeds)()), ("tokens", tokens)] {
        fs::create_dir_all(dir.join(name))?;
        for (number, bytes) in contents.iter().enumerate().filter(|(_, bytes)| !bytes.is_empty()) {
            fs::write(dir.join(name).join(number.to_string()), bytes)?;
        }
    }
    Ok(())
}
