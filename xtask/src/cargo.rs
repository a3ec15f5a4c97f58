//! Runs Cargo and the programs that it builds, and passes on their output and exit codes.

use std::env;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Failure;

/// The configuration of the build that the tests, the demo and the chaos test share.
pub(crate) const BUILD_CONFIG: &str = ".config/tests.toml";

/// Runs `cargo ARGS`.
pub(crate) fn run(args: &[&str]) -> Result<(), Failure> {
    run_with(args, &[])
}

/// Runs `cargo ARGS` with additional environment variables.
pub(crate) fn run_with(args: &[&str], variables: &[(&str, &OsStr)]) -> Result<(), Failure> {
    eprintln!("$ cargo {}", args.join(" "));
    pass_through(command().args(args).envs(variables.iter().copied()))
}

/// A Cargo command.
pub(crate) fn command() -> Command {
    build_command(cargo())
}

/// A command without the variables that describe the `xtask` package, for Cargo or a script that calls it. Build scripts
/// such as that of `ring` watch these variables, so inheriting them would rebuild half of the workspace.
pub(crate) fn build_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os().filter(|(name, _)| is_package_variable(name)) {
        command.env_remove(name);
    }
    command
}

fn is_package_variable(variable: &OsStr) -> bool {
    let name = variable.to_string_lossy();
    name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
}

/// Whether a Cargo subcommand such as `nextest` is installed.
pub(crate) fn has_subcommand(subcommand: &str) -> bool {
    let output = Command::new(cargo()).args([subcommand, "--version"]).output();
    output.is_ok_and(|output| output.status.success())
}

/// Builds the program `name` and other `targets` exactly as the tests build them, and runs the program.
///
/// Cargo derives the features of dependencies from the selected packages, hence `--workspace`. It includes their
/// dev-dependencies only if tests or examples are selected, hence `--examples`.
pub(crate) fn run_program(name: &str, targets: &[&str], args: &[&str]) -> Result<(), Failure> {
    run(
        &[&["build", "--config", BUILD_CONFIG, "--workspace", "--examples", "--bin", name], targets].concat()
    )?;
    run_built(&target_dir().join("debug").join(name), args)
}

/// Builds a package with the release profile, and runs its program.
pub(crate) fn run_optimised(name: &str, args: &[&str]) -> Result<(), Failure> {
    run(&["build", "--release", "--package", name])?;
    run_built(&target_dir().join("release").join(name), args)
}

fn run_built(program: &Path, args: &[&str]) -> Result<(), Failure> {
    eprintln!("$ {} {}", program.display(), args.join(" "));
    pass_through(Command::new(program).args(args))
}

/// The root of the workspace.
pub(crate) fn workspace() -> PathBuf {
    let mut root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    root.pop();
    root
}

/// Cargo's target directory, derived from this program's path `TARGET/debug/xtask`.
pub(crate) fn target_dir() -> PathBuf {
    let own = env::current_exe().ok();
    let own = own.as_deref().and_then(|path| path.parent()?.parent()).map(PathBuf::from);
    own.unwrap_or_else(|| workspace().join("target"))
}

/// The Cargo that started this program, so that the toolchain stays the same.
fn cargo() -> OsString {
    env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

/// Runs a program in the workspace root, and passes on its output and exit code.
pub(crate) fn pass_through(command: &mut Command) -> Result<(), Failure> {
    command.current_dir(workspace());
    let status = command.status().map_err(|error| format!("could not start {command:?}: {error}"))?;
    if status.success() {
        return Ok(());
    }
    // A program that was killed by a signal has no exit code and has printed no error.
    match status.code() {
        Some(code) => Err(Failure { message: None, code: u8::try_from(code).unwrap_or(1) }),
        None => Err(format!("{command:?} was killed: {status}").into()),
    }
}
